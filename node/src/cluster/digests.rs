//! A check that nodes with equal versions have equal data. They may differ after a disk was rolled
//! back unnoticed, and replication cannot find that: it compares versions.
//!
//! Each second a node sends digests of the next slices of its keys. A peer at the same version compares
//! them with its own. The digests cover what clients read, since nodes settle at different moments.

use std::collections::BTreeMap;

use rejoin::Codec;
use tracing::{error, info};

use crate::cluster::Cluster;
use crate::keyspace::Keyspace;
use crate::keyspace::after;
use crate::keyspace::entry::stream::Stream;
use crate::keyspace::entry::{Blob, Keys, Value, View};
use crate::keyspace::members::NodeId;

/// The maximum number of keys and members that are digested each second.
const MAX_ITEMS: usize = 2_000;
/// The maximum number of bytes of one text that are digested, and the bytes that count as one item.
const MAX_TEXT_BYTES: usize = 16 << 10;
const ITEM_BYTES: usize = 128;
/// The further items that a HyperLogLog counts for. Even a short one may be assembled from all its registers.
const HYPERLOGLOG_ITEMS: usize = 32;
/// The least time between two passes over the keys, in milliseconds.
const MIN_PASS: u64 = 3_000;

/// A shard, the digest of its version, the key before the slice, and the digest of the slice.
pub(crate) type Probe = (u16, u128, Option<Blob>, u128);

#[derive(Default)]
pub(super) struct Digests {
    /// The position of the next slice.
    next: (usize, Option<Blob>),
    /// The earliest time for the next pass.
    pass_at: u64,
    /// The shards that differ from those of a peer, each with the start of the next slice if the
    /// present pass has matched so far.
    differences: BTreeMap<(NodeId, usize), Option<Blob>>,
    mismatches: u64,
}

/// The readings of some entries.
#[derive(Default)]
struct Slice {
    bytes: Vec<u8>,
    items: usize,
    /// The last key, unless the slice reaches the end of the shard.
    last: Option<Blob>,
}

impl Slice {
    fn of(keys: &Keys, before: Option<&Blob>) -> Self {
        let mut slice = Slice::default();
        for (key, entry) in after(keys, before) {
            slice.add(key);
            slice.add_value(entry.peek().view());
            if slice.items >= 2 * MAX_ITEMS {
                slice.last = Some(key.clone());
                break;
            }
        }
        slice
    }

    fn digest(&self) -> u128 {
        Blob::from(&self.bytes[..]).digest()
    }

    fn add_value(&mut self, value: View<'_>) {
        self.bytes.extend([value.expires_at(), value.len() as u64].map(u64::to_le_bytes).as_flattened());
        if let Some(text) = value.text() {
            self.bytes.extend((text.len() as u32).to_le_bytes());
            let start = text.get(0..MAX_TEXT_BYTES);
            self.add(&start);
            self.items += if start.starts_with(b"HYLL") { HYPERLOGLOG_ITEMS } else { 0 };
        }
        value
            .set()
            .into_iter()
            .flat_map(|set| set.iter())
            .take(MAX_ITEMS)
            .for_each(|member| self.add(member));
        let fields = [value.hash(), value.sorted()].into_iter().flatten().flat_map(|fields| fields.iter());
        for (name, field) in fields.take(MAX_ITEMS) {
            self.add(name);
            self.add_chunked(&field.value());
        }
        let items = value.list().into_iter().flat_map(|list| list.iter()).map(|(_, item)| item.value());
        items.take(MAX_ITEMS).for_each(|item| self.add_chunked(&item));
        let end = self.items + MAX_ITEMS;
        for entry in value.stream().into_iter().flat_map(Stream::iter) {
            if self.items >= end {
                break;
            }
            self.add(&u128::from(entry.id).to_le_bytes());
            self.add_chunked(&entry.body.peek().block());
        }
    }

    fn add_chunked(&mut self, value: &Value<'_>) {
        self.bytes.extend((value.len() as u32).to_le_bytes());
        self.add(value.start());
    }

    fn add(&mut self, bytes: &[u8]) {
        // A collection of long members must not make the slice large.
        let part =
            &bytes[..bytes.len().min(if self.items < 4 * MAX_ITEMS { MAX_TEXT_BYTES } else { ITEM_BYTES })];
        self.bytes.extend((bytes.len() as u32).to_le_bytes());
        self.bytes.extend(part);
        self.items += 1 + part.len() / ITEM_BYTES;
    }
}

impl Digests {
    /// Returns the probes of this second.
    pub(super) fn poll_probes(&mut self, keys: &Keyspace, uptime: u64) -> Vec<Probe> {
        let (Digests { next, pass_at, .. }, mut probes, mut items) = (self, Vec::new(), 0);
        while items < MAX_ITEMS && uptime >= *pass_at && !keys.is_merging() {
            let (shard, before) = std::mem::take(next);
            let replica = &keys.replica(shard);
            let slice = Slice::of(replica, before.as_ref());
            // The key must fit in a frame.
            if before.as_ref().is_none_or(|key| key.len() <= MAX_TEXT_BYTES) {
                probes.push((shard as u16, replica.version().digest(), before, slice.digest()));
            }
            items += slice.items;
            match slice.last {
                Some(last) => *next = (shard, Some(last)),
                None if shard + 1 < keys.shards().len() => *next = (shard + 1, None),
                None => *pass_at = uptime + MIN_PASS,
            }
        }
        probes
    }

    pub(super) fn handle_probe(
        &mut self,
        keys: &Keyspace,
        peer: NodeId,
        name: &str,
        (shard, version, before, digest): Probe,
    ) {
        let shard = usize::from(shard);
        let Some(replica) = keys
            .shards()
            .get(shard)
            .filter(|replica| replica.version().digest() == version && !replica.is_merging())
        else {
            return;
        };
        let (slice, Digests { differences, mismatches, .. }) = (Slice::of(replica, before.as_ref()), self);
        if slice.digest() != digest {
            *mismatches += 1;
            if differences.insert((peer, shard), None).is_none() {
                error!(peer = %name, shard, "the data differs at equal versions: see \"Nodes that differ\" in docs/operations.md");
            }
        } else if let Some(next) = differences.get_mut(&(peer, shard))
            && (before.is_none() || before == *next)
        {
            *next = slice.last;
            if next.is_none() {
                differences.remove(&(peer, shard));
                info!(peer = %name, shard, "the data is equal again");
            }
        }
    }
}

impl Cluster {
    /// Returns the number of digests that have differed from a peer's at equal versions.
    pub(crate) fn digest_mismatches(&self) -> u64 {
        self.digests.mismatches
    }

    /// Returns the addresses of the members whose data differs from that of this node.
    pub(crate) fn differing(&self) -> impl Iterator<Item = &String> {
        let differs =
            |id: NodeId| self.digests.differences.range((id, 0)..=(id, usize::MAX)).next().is_some();
        self.members.iter().filter(move |(id, _)| differs(**id)).map(|(_, address)| address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::sharding::Sharding;

    #[test]
    fn a_slice_has_few_hyperloglogs() {
        let mut keys = Keyspace::new(Sharding::default());
        (0..=u8::MAX).for_each(|key| _ = keys.raise(&[key], [(7, 1)].into_iter()).unwrap());
        let last = Slice::of(keys.replica(0), None).last.unwrap();
        assert!(usize::from(last[0]) < 2 * MAX_ITEMS / HYPERLOGLOG_ITEMS);
    }
}
