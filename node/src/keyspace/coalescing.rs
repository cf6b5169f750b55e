//! Small writes share a delta in the log: see [`Replica::try_edit_coalesced`](rejoin::Replica::try_edit_coalesced).
//! It ends between two requests, and at the latest with the commit of the iteration, so no write waits for it.
//!
//! Only a node with one log coalesces. The strong keyspace must know the size of each request, and JetStream
//! gets joined deltas anyway.

use rejoin::EditError;
use rejoin::kernel::Handle;

use super::Keyspace;
use super::entry::{Keys, View, clear};

/// The size of a command's arguments up to which its writes are coalesced. Larger ones gain nothing.
pub(crate) const MAX_COALESCED_BYTES: usize = 512;
/// The number of events from which on a delta takes no further request. A longer one needs an index of its keys.
const MAX_EVENTS: usize = 32;
/// The same for the further writes of a long request. Deltas take less memory once they are encoded.
const MAX_REQUEST_EVENTS: usize = 1_024;

#[derive(Default)]
pub(super) struct Coalescing {
    pub(super) is_on: bool,
    /// The events since the last flush.
    events: usize,
    /// The number of all writes that have joined the delta of an earlier one.
    pub(super) joined: u64,
}

impl Keyspace {
    /// Sets whether the following writes are small enough to be coalesced.
    pub(crate) fn coalesce(&mut self, are_small: bool) {
        self.coalescing.is_on = are_small && self.logs.is_some() && self.has_one_log() && !self.is_sequential;
    }

    /// Ends the coalescing if the next write has many bytes that are not among its arguments.
    pub(crate) fn coalesce_if_small(&mut self, bytes: usize) {
        self.coalescing.is_on &= bytes <= MAX_COALESCED_BYTES;
    }

    /// Runs a transaction on a shard. Returns its value, and the number of its events.
    pub(super) fn edit_shard<R, E>(
        &mut self,
        shard: usize,
        write: impl FnOnce(&mut Handle<'_, Keys>) -> Result<R, E>,
    ) -> Result<(R, usize), EditError<E>> {
        let now = self.now;
        let (value, events) = self.writer_of(shard).try_edit_coalesced(now, write)?;
        let (coalescing, events) = (&mut self.coalescing, events.dot_count() as usize);
        if coalescing.is_on {
            coalescing.joined += u64::from(coalescing.events > 0 && events > 0);
            coalescing.events += events;
            self.flush_from(MAX_REQUEST_EVENTS);
        } else {
            self.all[shard].flush_log();
        }
        Ok((value, events))
    }

    /// Removes an entry for eviction. Small removals share a delta, and only their bytes count for backpressure:
    /// nothing slows eviction, so it would take all room from the writers of this node.
    pub(super) fn clear_coalesced(&mut self, shard: usize, key: &[u8]) {
        let bytes = |view: View<'_>| key.len() + view.removal_bytes(MAX_EVENTS);
        self.coalesce(
            self.view(key).is_some_and(|it| it.len() <= MAX_EVENTS && bytes(it) <= MAX_COALESCED_BYTES),
        );
        let joined = self.coalescing.joined;
        let cleared = self.edit_shard(shard, |keys| {
            clear(&mut keys.entry(key.into()));
            Ok::<(), !>(())
        });
        cleared.unwrap_or_else(|refused| panic!("{refused}"));
        self.coalescing.joined = joined;
        self.coalesce(false);
        self.flush_full_delta();
    }

    /// Appends the coalesced writes to the log.
    #[inline]
    pub(crate) fn flush_log(&mut self) {
        if std::mem::take(&mut self.coalescing.events) > 0 {
            self.all[0].flush_log();
        }
    }

    /// Does the same unless the next write may join them.
    #[inline]
    pub(super) fn flush_for_large_write(&mut self) {
        if !self.coalescing.is_on {
            self.flush_log();
        }
    }

    /// Does the same if there are enough of them.
    #[inline]
    pub(super) fn flush_full_delta(&mut self) {
        self.flush_from(MAX_EVENTS);
    }

    #[inline]
    fn flush_from(&mut self, events: usize) {
        if self.coalescing.events >= events {
            self.flush_log();
        }
    }
}

#[cfg(test)]
mod tests {
    use rejoin::{Codec, Replica, Version};

    use super::*;
    use crate::keyspace::entry::{NEVER, StringValue};
    use crate::keyspace::sharding::Sharding;
    use crate::keyspace::types::list::End;
    use crate::keyspace::types::zset::Condition;

    /// Returns the number of deltas after some requests, which write three keys each.
    fn deltas(mut keys: Keyspace, are_small: impl Fn(u8) -> bool) -> u64 {
        keys.use_slices();
        keys.keep_logs();
        for request in 0..110 {
            keys.coalesce(are_small(request));
            (0..3).for_each(|n| keys.set_string(&[request, n], StringValue::new(&b"v"[..], NEVER)));
            keys.coalesce(false);
            keys.end_request();
        }
        keys.flush_log();
        for shard in &keys.all {
            let mut other = Replica::<Keys>::new();
            other.apply(shard.since(&Version::new()).unwrap());
            assert_eq!(other.state().encode(), shard.state().encode());
        }
        let deltas = keys.all.iter().map(Replica::log_position).sum();
        assert_eq!(deltas + keys.coalescing.joined, 330, "each write counts for backpressure");
        deltas
    }

    /// Returns the deltas and the bytes that one request logs.
    fn logged(request: impl FnOnce(&mut Keyspace)) -> (u64, u64) {
        let mut keys = Keyspace::new(Sharding::default());
        keys.use_slices();
        keys.keep_logs();
        request(&mut keys);
        keys.end_request();
        keys.flush_log();
        (keys.all[0].log_position(), keys.logged_bytes())
    }

    #[test]
    fn a_long_request_is_encoded_as_it_goes() {
        let (deltas, _) = logged(|keys| {
            keys.coalesce(true);
            (0..5_000_u32)
                .for_each(|n| keys.set_string(&n.to_be_bytes(), StringValue::new(&b"v"[..], NEVER)));
        });
        assert_eq!(deltas, 5);
    }

    #[test]
    fn many_members_are_encoded_as_they_are_added() {
        let names: Vec<[u8; 4]> = (0..4_096_u32).map(u32::to_be_bytes).collect();
        let names: Vec<&[u8]> = names.iter().map(|name| &name[..]).collect();
        let scores: Vec<(f64, &[u8])> = names.iter().map(|name| (1.0, *name)).collect();
        let (deltas, _) = logged(|keys| {
            assert_eq!(keys.push(b"list", End::Left, &names).unwrap(), 4_096);
            assert_eq!(keys.add_members(b"set", &names).unwrap(), 4_096);
            assert_eq!(keys.set_fields(b"hash", names.as_chunks().0).unwrap(), 2_048);
            assert_eq!(keys.set_scores(b"sorted", &scores, Condition::default()).unwrap(), (4_096, 0));
        });
        assert_eq!(deltas, 14);
        let (_, bytes) = logged(|keys| _ = keys.push(&b"k".repeat(100_000), End::Left, &names).unwrap());
        assert!(bytes < 200_000, "a long key is logged once: {bytes}");
    }

    #[test]
    fn small_evictions_share_deltas_and_count_only_as_those() {
        let mut keys = Keyspace::new(Sharding::default());
        keys.use_slices();
        (0..64).for_each(|n| keys.set_string(&[n], StringValue::new(&b"v"[..], NEVER)));
        let mut other = keys.all[0].fork();
        keys.keep_logs();
        (0..64).for_each(|n| keys.evict(&[n]));
        assert_eq!((keys.all[0].log_position(), keys.coalescing.joined), (2, 0));
        other.apply(keys.all[0].since(other.version()).unwrap());
        assert!(other.is_empty());
    }

    #[test]
    fn small_rewrites_are_still_compacted() {
        let (_, bytes) = logged(|keys| {
            for n in 0..250 {
                keys.coalesce(true);
                keys.rewrite_string(b"key", vec![n; 400], "set");
            }
        });
        assert!(bytes < 250 * 100, "{bytes}");
    }

    #[test]
    fn small_requests_share_deltas_and_are_not_split() {
        assert_eq!(deltas(Keyspace::new(Sharding::default()), |_| true), 10);
        assert_eq!(deltas(Keyspace::new(Sharding::default()), |request| request % 2 == 0), 55 + 3 * 55);
        assert_eq!(deltas(Keyspace::new(Sharding::SIXTEEN), |_| true), 330);
        assert_eq!(deltas(Keyspace::sequential(), |_| true), 330);
    }
}
