//! Some commands log far more than their client has sent: `SETBIT` a whole page, and `COPY` a whole value.
//! A transaction or a script often repeats them on one key, as for a Bloom filter. Other nodes see only its
//! result, so the values in between are dropped from the log.

use std::collections::BTreeSet;

use rejoin::Replica;

use super::Keyspace;
use super::entry::{Blob, Keys};

/// The logged bytes after which a request's writes are compacted although it goes on.
const MAX_BYTES: u64 = 4 << 20;
/// Compaction decodes each delta. That is worth its time only for this many bytes, in all and for each
/// delta, and if enough of the deltas rewrite a key again.
const MIN_BYTES: u64 = 32 << 10;
const MIN_BYTES_PER_DELTA: u64 = 256;
const MAX_DELTAS_PER_REPEAT: u64 = 8;

/// The rewrites of the present request in one shard that are not compacted yet.
pub(super) struct Rewrites {
    keys: BTreeSet<Blob>,
    /// The number of rewrites whose key was rewritten before.
    repeats: u64,
    /// The position and the bytes of the shard's log before the first one.
    position: u64,
    logged: u64,
}

impl Rewrites {
    fn new(shard: &Replica<Keys>) -> Self {
        let (position, logged) = (shard.log_position(), shard.logged_bytes());
        Rewrites { keys: BTreeSet::new(), repeats: 0, position, logged }
    }

    fn bytes(&self, shard: &Replica<Keys>) -> u64 {
        shard.logged_bytes().saturating_sub(self.logged)
    }

    fn compact(&self, shard: &mut Replica<Keys>) {
        let deltas = shard.log_position().saturating_sub(self.position);
        if self.bytes(shard) >= MIN_BYTES.max(deltas * MIN_BYTES_PER_DELTA)
            && deltas <= self.repeats * MAX_DELTAS_PER_REPEAT
        {
            shard.compact_since(self.position);
        }
    }
}

impl Keyspace {
    /// Counts a rewrite of a key, before it is written.
    pub(super) fn begin_rewrite(&mut self, key: &[u8]) {
        // Most requests have one write. A small one gains more from coalescing.
        if self.logs.is_none() || self.coalescing.is_on && self.written.is_empty() {
            return;
        }
        // Compaction drops only the values that later entries of the log replace.
        self.coalesce(false);
        self.flush_log();
        let at = self.of(key);
        let shard = &mut self.all[at];
        let rewrites = self.rewrites.entry(at).or_insert_with(|| Rewrites::new(shard));
        if rewrites.bytes(shard) > MAX_BYTES {
            rewrites.compact(shard);
            *rewrites = Rewrites::new(shard);
        }
        rewrites.repeats += u64::from(!rewrites.keys.insert(key.into()));
    }

    #[inline]
    pub(super) fn compact_rewrites(&mut self) {
        while let Some((shard, rewrites)) = self.rewrites.pop_first() {
            rewrites.compact(&mut self.all[shard]);
        }
    }
}

#[cfg(test)]
mod tests {
    use rejoin::{Codec, Version};

    use super::*;
    use crate::keyspace::entry::pages::Granularity;
    use crate::keyspace::entry::{NEVER, StringValue};
    use crate::keyspace::sharding::Sharding;

    /// Returns the bytes that a request logs, after checking that they give another node the same keys.
    fn logged(sharding: Sharding, request: impl FnOnce(&mut Keyspace)) -> u64 {
        let mut keys = Keyspace::new(sharding);
        keys.keep_logs();
        request(&mut keys);
        keys.end_request();
        for shard in &keys.all {
            let mut other = Replica::<Keys>::new();
            other.apply(shard.since(&Version::new()).unwrap());
            assert_eq!(other.state().encode(), shard.state().encode());
        }
        keys.all.iter().map(Replica::logged_bytes).sum()
    }

    fn set_bits(keys: &mut Keyspace, len: usize, count: usize) {
        let mut random = fastrand::Rng::with_seed(1);
        for key in [b"a", b"b", b"c"].into_iter().cycle().take(count) {
            keys.patch_string(key, &[(random.usize(..len), &[random.u8(..)])], Granularity::Bytes, "setbit");
        }
    }

    #[test]
    fn a_request_logs_few_bytes_for_each_bit() {
        // A short string is rewritten as a whole, and a long one by pages.
        for len in [2_000, 9_000] {
            let bytes = logged(Sharding::default(), |keys| set_bits(keys, len, 6_000));
            assert!(bytes < 6_000 * 50, "{bytes}");
        }
        let bytes = logged(Sharding::SIXTEEN, |keys| set_bits(keys, 9_000, 2_000));
        assert!(bytes < 2_000 * 50, "{bytes}");
    }

    #[test]
    fn a_request_logs_few_of_its_replaced_copies() {
        let bytes = logged(Sharding::default(), |keys| {
            keys.set_string(b"a", StringValue::new(vec![7; 700_000], NEVER));
            (0..40).for_each(|_| keys.copy(b"a", b"b"));
        });
        assert!(bytes < 10 * 700_000, "{bytes}");
    }
}
