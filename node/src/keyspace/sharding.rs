//! The number of shards of a store, and the shard of each key.

use std::ops::Range;

pub(crate) use crate::config::Sharding;

/// The index of the replica with the list of nodes and the bounded counters. It follows the indices
/// of all shards that a store can have.
pub(crate) const CLUSTER: usize = Sharding::MAX as usize;

impl Sharding {
    /// The maximum number of shards of nodes that are linked. Each iteration visits the links of
    /// all shards, and a frame names its shard in one byte.
    pub(crate) const MAX_LINKED: usize = 128;

    pub(crate) fn all(self) -> Range<usize> {
        0..self.count()
    }

    /// Returns the shard of a key. Keys with the same part in braces are in the same shard, as in
    /// Redis Cluster.
    pub(crate) fn of(self, key: &[u8]) -> usize {
        if self.count() == 1 {
            return 0;
        }
        // FNV-1a, and a multiplication that spreads the last byte.
        let hash = tag_of(key).unwrap_or(key).iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
        });
        (((hash ^ hash >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32 % self.count() as u32)
            as usize
    }
}

/// Returns the part of a key in its first braces, unless that is empty.
pub(crate) fn tag_of(key: &[u8]) -> Option<&[u8]> {
    let tag = &key[key.iter().position(|byte| *byte == b'{')? + 1..];
    tag.iter().position(|byte| *byte == b'}').filter(|len| *len > 0).map(|len| &tag[..len])
}

/// A set of shards, which may also contain [`CLUSTER`]. Each write inserts into one, so that takes
/// constant time, and so does finding an empty set.
pub(crate) struct Roots {
    members: Vec<usize>,
    is_member: Vec<bool>,
}

impl Roots {
    pub(crate) fn insert(&mut self, root: usize) {
        if !std::mem::replace(&mut self.is_member[root], true) {
            self.members.push(root);
        }
    }

    /// Removes a root. Returns true if it was a member; only then does this take a search.
    pub(crate) fn remove(&mut self, root: usize) -> bool {
        let was_member = std::mem::take(&mut self.is_member[root]);
        if was_member && let Some(at) = self.members.iter().rposition(|member| *member == root) {
            self.members.swap_remove(at);
        }
        was_member
    }

    pub(crate) fn contains(&self, root: usize) -> bool {
        self.is_member[root]
    }

    /// Returns the members, in no particular order.
    pub(crate) fn members(&self) -> &[usize] {
        &self.members
    }
}

impl FromIterator<usize> for Roots {
    fn from_iter<I: IntoIterator<Item = usize>>(roots: I) -> Self {
        let mut all = Roots::default();
        roots.into_iter().for_each(|root| all.insert(root));
        all
    }
}

impl Default for Roots {
    fn default() -> Self {
        Roots { members: Vec::new(), is_member: vec![false; CLUSTER + 1] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_with_a_common_tag_are_in_one_shard() {
        let sharding = Sharding::SIXTEEN;
        assert_eq!(sharding.of(b"a{user}"), sharding.of(b"{user}b"));
        assert_ne!(sharding.of(b"{}a"), sharding.of(b"{}b"), "an empty tag is none");
        let all: Roots = (0..500_u32).map(|n| sharding.of(&n.to_le_bytes())).collect();
        assert_eq!(all.members().len(), sharding.count());
    }

    #[test]
    fn the_number_has_bounds() {
        assert_eq!("10000".parse().map(Sharding::count), Ok(10_000));
        assert!(["0", "16385", "-1", "tea"].iter().all(|text| text.parse::<Sharding>().is_err()));
    }
}
