//! The index and the ranks of a shard that comes into memory.
//!
//! A shard that is opened while clients are served gets its index and its ranks in steps. Its requests wait for the
//! last one. Writes of other nodes need not: they update the index for their own keys.

use rejoin::Replica;

use super::entry::{Blob, Keys, Sorted};
use super::expiry::{Index, deadline_of};
use super::{Keyspace, after};
use crate::system::free_aside;

/// The number of keys, and of members of their sorted sets, that a step visits: a few milliseconds of work.
const STEP_BUDGET: usize = if cfg!(test) { 16 } else { 4_096 };

/// The most deadlines that the event loop frees itself: about a millisecond of work.
pub(super) const MAX_FREED: usize = 10_000;

/// A shard with its index and its ranks. Any thread can build them.
pub(crate) struct Indexed(Replica<Keys>, Index);

impl Indexed {
    pub(crate) fn new(replica: Replica<Keys>) -> Self {
        let unpacked = replica.iter().filter(|(_, entry)| !entry.is_packed());
        unpacked.filter_map(|(_, entry)| entry.get().view().ranked()).for_each(Sorted::prepare_ranks);
        let index = Index::of(&replica);
        Indexed(replica, index)
    }
}

impl Keyspace {
    pub(super) fn load_indexed(&mut self, shard: usize, Indexed(replica, index): Indexed) {
        self.put(shard, replica);
        self.indexes[shard] = index;
    }

    /// Replaces the only shard. Any key may have changed then.
    pub(crate) fn replace_all(&mut self, keys: Indexed) {
        self.keep_logs();
        self.discard();
        self.load_indexed(0, keys);
        self.use_slices();
        self.bound_buffers(None, 0);
        self.changes.end_all();
        self.signal_all_ready();
    }

    /// Frees the only shard, on another thread.
    pub(crate) fn discard(&mut self) {
        Some(self.unload(0)).filter(|keys| !keys.is_empty()).into_iter().for_each(free_aside);
    }

    /// Does what [`load`](Self::load) does, in steps if the shard is large.
    pub(crate) fn open(&mut self, shard: usize, replica: Replica<Keys>) {
        self.put(shard, replica);
        self.indexes[shard] = Index::default();
        self.index_after(shard, None);
    }

    /// Takes a step for one of the shards that were opened.
    pub(super) fn index_some(&mut self) {
        if let Some((shard, last)) = self.unindexed.pop_first() {
            self.index_after(shard, Some(&last));
            self.signal_usable();
        }
    }

    fn index_after(&mut self, shard: usize, last: Option<&Blob>) {
        let (mut spent, mut large) = (0, Vec::new());
        for (key, entry) in after(&self.all[shard], last) {
            let entry = entry.peek();
            if let Some(deadline) = deadline_of(entry.view()) {
                self.indexes[shard].set(key, Some(deadline));
            }
            match entry.view().ranked() {
                Some(sorted) if sorted.needs_ranks(STEP_BUDGET) => large.push(key.clone()),
                Some(sorted) => sorted.prepare_ranks(),
                None => {}
            }
            spent += 1 + entry.view().sorted().map_or(0, |members| members.len());
            if spent >= STEP_BUDGET {
                self.unindexed.insert(shard, key.clone());
                break;
            }
        }
        self.rank_later(large);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::entry::StringValue;
    use crate::keyspace::sharding::Sharding;
    use crate::keyspace::types::zset::Condition;

    #[test]
    fn an_opened_shard_is_indexed_in_steps_while_other_nodes_write() {
        let [mut oslo, mut lima] = [(); 2].map(|()| Keyspace::new(Sharding::default()));
        let set = |keys: &mut Keyspace, key: u8, seconds: u64| {
            keys.set_string(&[key], StringValue::new(&b"1"[..], keys.now + 1_000 * seconds))
        };
        (0..100).for_each(|key| set(&mut lima, key, 60));
        let members: Vec<[u8; 1]> = (0..100).map(|member| [member]).collect();
        let scores: Vec<(f64, &[u8])> = members.iter().map(|member| (1.0, &member[..])).collect();
        lima.set_scores(b"top", &scores, Condition::default()).unwrap();
        oslo.use_slices();
        [&mut oslo, &mut lima].into_iter().for_each(Keyspace::keep_logs);
        oslo.open(0, Replica::over(lima.all[0].state().clone()));

        let mut steps = 0;
        while !oslo.is_usable(&[0]) {
            assert!(oslo.is_busy(0) && oslo.has_work() && !oslo.merge(&[0]));
            set(&mut lima, steps, 90);
            lima.delete(&[99 - steps]);
            let before = oslo.watch(0);
            oslo.all[0].apply(lima.all[0].since(&before).unwrap());
            oslo.merged(0, &before);
            oslo.work(0, false);
            steps += 1;
        }
        assert!(steps > 3 && !oslo.is_usable(b"top"), "{steps}");
        oslo.assert_invariants();
        assert!((0..100).any(|_| {
            oslo.work(0, false);
            oslo.are_all_usable()
        }));
    }
}
