//! Eviction: the choice of keys, and their removal. It is a replicated deletion, and needs no round.
//!
//! Invisible entries go first. After them, as in Redis, go the worst of some random keys.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Bound;

use rejoin::codec::Packed;

use super::accesses::Accesses;
use super::database::{Database, selectable};
use super::entry::{Blob, EVICTED_AT, Entry, NEVER, expire_for_eviction};
use super::expiry::{Index, Slot, TOMBSTONE, deadline_in};
use super::lazy_free::Removal;
use super::murmur::murmur;
use super::scan::draws;
use super::{Keyspace, after};
use crate::config::Policy;

/// The number of keys that are compared for each one that is evicted, and at least.
const SAMPLES: usize = 5;
const MIN_SAMPLES: usize = 16;
/// The maximum number of keys that are visited for each candidate.
const DRAWS: usize = 4;

impl Keyspace {
    pub(crate) fn policy(&self) -> Policy {
        self.policy
    }

    /// Returns true if keys may be evicted.
    pub(crate) fn is_cache(&self) -> bool {
        self.policy != Policy::Noeviction
    }

    pub(crate) fn set_policy(&mut self, policy: Policy) {
        if std::mem::replace(&mut self.policy, policy) != policy {
            self.accesses = match policy {
                Policy::AllkeysLru | Policy::VolatileLru => Some(Accesses::new(false)),
                Policy::AllkeysLfu | Policy::VolatileLfu => Some(Accesses::new(true)),
                _ => None,
            };
        }
    }

    /// Returns how often a key was used lately, if the policy counts that.
    pub(crate) fn frequency(&self, key: &[u8]) -> Option<u64> {
        self.accesses.as_ref()?.frequency(key)
    }

    /// Records no uses of keys until the [end of the command](Self::end_command).
    pub(crate) fn ignore_uses(&mut self) {
        self.accesses.iter_mut().for_each(|accesses| accesses.is_paused = true);
    }

    /// Lets the table of accesses follow the number of keys.
    pub(crate) fn reserve_accesses(&mut self) {
        if let Some(accesses) = &mut self.accesses {
            accesses.reserve(self.all.iter().map(|shard| shard.len()).sum());
        }
    }

    /// Returns the number of entries that the policy may evict.
    pub(crate) fn evictable(&self) -> usize {
        if self.policy.is_volatile() { self.indexes.iter().map(Index::len).sum() } else { self.stored() }
    }

    /// Returns true unless a key is that of an object, or lacks an expiry that the policy needs.
    pub(super) fn policy_permits(&self, key: &[u8]) -> bool {
        Database::of(key) != Database::OBJECTS
            && (!self.policy.is_volatile() || self.indexes[self.of(key)].deadline(key).is_some())
    }

    /// Returns at most `n` entries that may go and that the policy would evict, the worst one first.
    pub(crate) fn victims(&self, n: usize, may_go: impl Fn(&Blob) -> bool) -> Vec<(&Blob, Cow<'_, Entry>)> {
        let expiring_until = |time, n: usize| {
            let due = self.indexes.iter().map(|index| index.due(Bound::Unbounded, time).take(DRAWS * n));
            let mut due: Vec<&Slot> =
                due.flat_map(|due| due.filter(|(_, key)| may_go(key)).take(n)).collect();
            due.sort_unstable();
            due.into_iter().take(n).filter_map(|(_, key)| Some((key, self.all[self.of(key)].get(key)?)))
        };
        let mut found: Vec<_> = match self.policy {
            Policy::Noeviction => return Vec::new(),
            Policy::VolatileTtl => expiring_until(NEVER, n).collect(),
            _ => expiring_until(self.now, n).collect(),
        };
        let samples = if self.accesses.is_some() { MIN_SAMPLES.max(SAMPLES * n) } else { n };
        // Most samples are not evicted, and stay packed.
        let is_live = |entry: &Packed<Entry>| {
            entry.is_packed() && !entry.is_flagged() || entry.peek().view().is_live(self.now)
        };
        let is_candidate =
            |entry| deadline_in(entry).is_some() || !self.policy.is_volatile() && is_live(entry);
        // Keys with an expiry may be too rare to be drawn from all.
        let drawn: &mut dyn Iterator<Item = _> = if self.policy.is_volatile() {
            let keys = draws(self.indexes.iter().map(Index::deadlines)).take(DRAWS * samples);
            &mut keys.filter_map(|(key, _)| Some((key, self.find(self.of(key), key)?)))
        } else {
            &mut self.draws(selectable).take(DRAWS * samples)
        };
        let drawn = drawn.filter(|(key, entry)| is_candidate(entry) && may_go(key));
        // Most of the drawn keys may have to stay.
        let soonest = std::iter::once_with(|| expiring_until(NEVER, samples)).flatten();
        let rank = |key| self.accesses.as_ref().map_or(0, |accesses| accesses.rank(key));
        let mut ranked: Vec<_> = drawn
            .chain(soonest)
            .filter(|(key, _)| found.iter().all(|(other, _)| other != key))
            .take(if found.len() < n { samples } else { 0 })
            .map(|(key, entry)| ((is_live(entry), rank(key)), key, entry))
            .collect();
        // Often only the first victims go, so their names must not decide among equal ranks.
        let salt = fastrand::u64(..) | 1;
        ranked.sort_by_cached_key(|(rank, key, _)| (*rank, murmur(key).wrapping_mul(salt), *key));
        ranked.dedup_by_key(|(_, key, _)| *key);
        // If there are few candidates, only the worst of these go.
        let wanted = if self.accesses.is_some() { ranked.len().div_ceil(SAMPLES) } else { n };
        found
            .extend(ranked.into_iter().take(wanted.min(n - found.len())).map(|(_, key, entry)| (key, entry)));
        found.into_iter().map(|(key, entry)| (key, entry.peek())).collect()
    }

    /// Returns at most `n` entries that the sender of the incoming transfer lacks. The search follows the slices from
    /// `last` on. With a `volatile-` policy, random keys come next, since clients create keys behind it. Any other
    /// policy takes only keys whose uses are unknown, as after a start.
    pub(crate) fn victims_for_transfer(
        &self,
        n: usize,
        last: &mut Blob,
        visits: &mut usize,
    ) -> Vec<(&Blob, Cow<'_, Entry>)> {
        let is_volatile = self.policy.is_volatile();
        let is_victim = |key: &Blob, entry: &Packed<Entry>| {
            let is_unranked = || self.accesses.as_ref().is_some_and(|accesses| accesses.rank(key) == 0);
            let is_candidate = self.policy_permits(key) && (is_volatile || is_unranked());
            if !is_candidate || entry.peek().view().is_large() {
                return Some(false);
            }
            let is_lacking = self.all[self.of(key)].sender_lacks(key)?;
            // The others have kept it, so it may be hot.
            if !is_lacking && is_unranked() {
                self.record_use(key);
            }
            Some(is_lacking)
        };
        let start = last.clone();
        let receiving = self.busy().find(|keys| keys.transfers().any(|transfer| transfer.is_incoming));
        let in_order =
            receiving.into_iter().flat_map(|keys| after(keys, Some(&start))).map_while(|(key, entry)| {
                is_victim(key, entry).inspect(|_| last.clone_from(key)).map(|is| (is, key, entry))
            });
        let drawn = self.draws(selectable).take(if is_volatile { SAMPLES * n } else { 0 });
        let drawn = drawn.map(|(key, entry)| (is_victim(key, entry) == Some(true), key, entry));
        let visited = in_order.chain(drawn).take(*visits).inspect(|_| *visits -= 1);
        let found: BTreeMap<_, _> =
            visited.filter(|(is, ..)| *is).take(n).map(|(_, key, entry)| (key, entry.peek())).collect();
        found.into_iter().collect()
    }

    /// Removes an entry with its deadline, whether it is visible or not. A large one is only hidden, and
    /// removed a part at a time.
    pub(crate) fn evict(&mut self, key: &[u8]) {
        let (shard, now) = (self.of(key), self.now);
        let deadline = if self.is_last_part(key, 0) {
            self.clear_coalesced(shard, key);
            self.index(shard, key)
        } else {
            // No client waits for the end of this removal. So other nodes, and this one after a crash, must
            // not take the remaining members for the value.
            self.writer_of(shard).edit_at(now, |keys| expire_for_eviction(&mut keys.entry(key.into()), now));
            self.index(shard, key);
            self.hidden.entry(key.into()).or_default();
            None
        };
        self.changes.add(key);
        self.signal_ready(key);
        match deadline {
            Some(TOMBSTONE) => {}
            Some(deadline) if deadline <= now => self.notify_expired(key),
            _ => {
                self.stats.evicted += 1;
                self.notify(b'e', "evicted", key);
            }
        }
    }

    /// Continues the evictions that a crash has interrupted. Their members would show in a value that another node
    /// creates concurrently.
    pub(crate) fn resume_evictions(&mut self) {
        let first = (EVICTED_AT, Blob::EMPTY);
        let evicted = self.indexes.iter().flat_map(|index| index.due(Bound::Included(&first), EVICTED_AT));
        self.hidden.extend(evicted.map(|(_, key)| (key.clone(), Removal::default())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::entry::StringValue;
    use crate::keyspace::sharding::Sharding;

    /// Runs a cache of 200 keys, of which 50 are read again and again. Returns how many of these stay.
    /// Only they have no expiry.
    fn hot_keys_left(policy: Policy, reads_every: usize) -> usize {
        let mut keys = Keyspace::new(Sharding::default());
        keys.set_policy(policy);
        let hot = |keys: &Keyspace| (0..50_usize).filter(|n| keys.has(&n.to_be_bytes())).count();
        for n in 0..2_000_usize {
            let expires_at = if n < 50 { NEVER } else { keys.now + 1_000 };
            keys.set_string(&n.to_be_bytes(), StringValue::new(&b"x"[..], expires_at));
            if n < 150 || n % reads_every == 0 {
                hot(&keys);
            }
            if keys.stored() > 200 {
                let victim = keys.victims(1, |_| true)[0].0.clone();
                keys.evict(&victim);
            }
        }
        keys.assert_invariants();
        assert_eq!((keys.len(), keys.stats().evicted), (200, 1_800));
        hot(&keys)
    }

    #[test]
    fn each_policy_keeps_its_keys() {
        assert!(hot_keys_left(Policy::AllkeysLru, 10) >= 45);
        assert!(hot_keys_left(Policy::AllkeysLru, 5_000) < 10);
        assert!(hot_keys_left(Policy::AllkeysLfu, 5_000) >= 45);
        assert!(hot_keys_left(Policy::AllkeysRandom, 10) < 10);
        for policy in [Policy::VolatileLru, Policy::VolatileLfu, Policy::VolatileRandom, Policy::VolatileTtl]
        {
            assert_eq!(hot_keys_left(policy, 5_000), 50);
        }
    }

    #[test]
    fn only_lfu_has_frequencies() {
        for (policy, frequencies) in
            [(Policy::AllkeysLfu, [Some(5), Some(0)]), (Policy::AllkeysLru, [None; 2])]
        {
            let mut keys = Keyspace::new(Sharding::default());
            keys.set_policy(policy);
            for key in [b"a", b"b"].repeat(5) {
                keys.set_string(key, StringValue::new(&b"x"[..], NEVER));
            }
            assert_eq!([b"a", b"c"].map(|key| keys.frequency(key)), frequencies);
        }
    }

    #[test]
    fn keys_that_must_stay_do_not_stop_the_eviction_of_others() {
        for policy in [Policy::AllkeysLru, Policy::VolatileTtl, Policy::VolatileRandom] {
            let mut keys = Keyspace::new(Sharding::default());
            keys.set_policy(policy);
            for n in 0..=255 {
                keys.set_string(&[n], StringValue::new(&b"x"[..], keys.now + 1 + u64::from(n)));
            }
            keys.now += 50;
            let victims = keys.victims(8, |key| key[0] >= 50);
            assert!(!victims.is_empty() && victims.iter().all(|(key, _)| key[0] >= 50), "{policy:?}");
        }
    }

    #[test]
    fn a_rare_key_with_an_expiry_stays_while_it_is_in_use() {
        let mut keys = Keyspace::new(Sharding::default());
        keys.set_policy(Policy::VolatileLru);
        for n in 0..2_000_u64 {
            let expires_at = if n < 10 { keys.now + 1_000 + n } else { NEVER };
            keys.set_string(&n.to_be_bytes(), StringValue::new(&b"x"[..], expires_at));
        }
        let hot = 0_u64.to_be_bytes();
        assert!(keys.has(&hot) && (0..50).all(|_| **keys.victims(1, |_| true)[0].0 != hot));
    }

    #[test]
    fn a_random_victim_depends_neither_on_its_deadline_nor_on_its_name() {
        let mut keys = Keyspace::new(Sharding::default());
        keys.set_policy(Policy::VolatileRandom);
        for n in 0..2_000_u16 {
            let expires_at = if n < 100 { keys.now + 1_000 + u64::from(n) } else { NEVER };
            keys.set_string(&n.to_be_bytes(), StringValue::new(&b"x"[..], expires_at));
        }
        let early = (0..400).filter(|_| keys.victims(8, |_| true)[0].0[1] < 50).count();
        assert!((130..270).contains(&early), "{early}");
    }

    #[test]
    fn no_policy_permits_an_object() {
        let mut keys = Keyspace::new(Sharding::default());
        keys.set_policy(Policy::AllkeysLru);
        assert!(keys.policy_permits(b"photo") && !keys.policy_permits(&Database::OBJECTS.key(b"photo")));
    }

    #[test]
    fn an_expired_key_goes_before_any_other() {
        let mut keys = Keyspace::new(Sharding::SIXTEEN);
        keys.set_policy(Policy::AllkeysLru);
        (0..100_u8)
            .for_each(|n| keys.set_string(&[n], StringValue::new(&b"x"[..], keys.now + 1 + u64::from(n))));
        keys.now += 2;
        assert!(keys.victims(2, |_| true).iter().map(|(key, _)| key[0]).eq([0, 1]));
    }
}
