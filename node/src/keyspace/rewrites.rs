//! Some commands log far more than their client has sent: `SETBIT` a whole page, and `COPY` a whole value.
//! A transaction or a script often repeats them on one key, as for a Bloom filter. Other nodes see only its
//! result, so the values in between are dropped from the log.

use super::Keyspace;

/// The logged bytes after which a request's writes are compacted although it goes on.
const MAX_BYTES: u64 = 4 << 20;
/// The least number of rewrites, and their least average size, for which decoding them is worth its time.
const MIN_COUNT: u64 = 8;
const MIN_AVERAGE_BYTES: u64 = 256;

/// The rewrites of the present request that are not compacted yet.
#[derive(Clone, Copy)]
pub(super) struct Rewrites {
    shard: usize,
    count: u64,
    /// The position and the bytes of the shard's log before the first one.
    position: u64,
    logged: u64,
}

impl Keyspace {
    /// Counts a rewrite of a key, before it is written.
    pub(super) fn begin_rewrite(&mut self, key: &[u8]) {
        let shard = self.of(key);
        if self.rewrites.is_some_and(|it| it.shard != shard || self.logged_since(it) > MAX_BYTES) {
            self.compact_rewrites();
        }
        let (position, logged) = (self.all[shard].log_position(), self.all[shard].logged_bytes());
        self.rewrites.get_or_insert(Rewrites { shard, count: 0, position, logged }).count += 1;
    }

    #[inline]
    pub(super) fn compact_rewrites(&mut self) {
        if let Some(rewrites @ Rewrites { shard, count, position, .. }) = self.rewrites.take()
            && count >= MIN_COUNT
            && self.logged_since(rewrites) >= count * MIN_AVERAGE_BYTES
        {
            self.all[shard].compact_since(position);
        }
    }

    fn logged_since(&self, rewrites: Rewrites) -> u64 {
        self.all[rewrites.shard].logged_bytes().saturating_sub(rewrites.logged)
    }
}

#[cfg(test)]
mod tests {
    use rejoin::{Codec, Version};

    use super::*;
    use crate::keyspace::sharding::Sharding;

    #[test]
    fn a_request_logs_only_the_last_form_of_a_value() {
        // A short string is rewritten as a whole, and a long one by pages.
        for len in [2_000, 9_000] {
            let [mut keys, mut other] = [(); 2].map(|()| Keyspace::new(Sharding::default()));
            keys.keep_logs();
            let mut random = fastrand::Rng::with_seed(1);
            for _ in 0..20_000 {
                keys.patch_string(b"filter", &[(random.usize(..len), &[random.u8(..)])], "setbit");
            }
            for _ in 0..100 {
                keys.copy(b"filter", b"copy");
                keys.delete(b"copy");
            }
            keys.end_request();
            let logged = keys.all[0].logged_bytes();
            assert!(logged < 20_000 * 50, "{logged} bytes");

            other.all[0].apply(keys.all[0].since(&Version::new()).unwrap());
            assert_eq!(other.all[0].state().encode(), keys.all[0].state().encode());
        }
    }
}
