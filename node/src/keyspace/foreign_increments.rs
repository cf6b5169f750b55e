//! Finds the increments of other writers, which a node must not reset until it has [caught up](crate::cluster::catch_up).
//!
//! The catch-up lasts as long as a member is away, and each pop or script checks its whole key. [`ForeignIncrements`]
//! therefore caches the answers for large keys. Local writes add no such increments, and after
//! those of other nodes only their members are searched.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use rejoin::kernel::Newtype;
use rejoin::{ReplicaId, Version};

use super::Keyspace;
use super::database::Database;
use super::entry::{Added, Blob, View, changed_counters};

/// The number of members from which on an answer is cached, and the maximum number of answers.
const MIN_CACHED_MEMBERS: usize = 128;
const MAX_CACHED_KEYS: usize = 10_000;
/// The number of changed members after which all are searched again.
const MAX_SUSPECTS: usize = 64;

pub(super) type ForeignIncrements = RefCell<BTreeMap<Blob, Answer>>;

/// Whether a key has such increments.
pub(super) enum Answer {
    Yes,
    /// It has none, except possibly in these members.
    AtMost(BTreeSet<Blob>),
}

impl Keyspace {
    /// Returns true if a key, or one of its members, has increments of other writers than `own`.
    pub(crate) fn has_foreign_increments(
        &self,
        key: &[u8],
        member: Option<&[u8]>,
        own: &BTreeSet<u128>,
    ) -> bool {
        let Some(view) = self.view(key) else { return false };
        let search = || self.search_increments(key, view, member, own);
        if member.is_some() || view.len() < MIN_CACHED_MEMBERS || self.is_merging() {
            return search();
        }
        let cached = self.foreign_increments.borrow_mut().get_mut(key).map(|answer| match answer {
            Answer::Yes => true,
            Answer::AtMost(suspects) => {
                suspects.retain(|member| self.search_increments(key, view, Some(member), own));
                !suspects.is_empty()
            }
        });
        cached.unwrap_or_else(|| self.cache_increments(key, search()))
    }

    /// Does the same for all keys of a database. A held flush asks at each tick, and finds the same key again.
    pub(crate) fn has_foreign_increments_in(&self, database: Database, own: &BTreeSet<u128>) -> bool {
        let is_known =
            |(key, answer): (&Blob, &Answer)| matches!(answer, Answer::Yes) && Database::of(key) == database;
        if self.foreign_increments.borrow().iter().any(is_known) {
            return true;
        }
        let mut all = self.all.iter().flat_map(|shard| database.entries(shard, None));
        let found = all.find(|(key, entry)| self.search_increments(key, entry.peek().view(), None, own));
        found.is_some_and(|(key, _)| self.cache_increments(key, true))
    }

    fn search_increments(
        &self,
        key: &[u8],
        view: View<'_>,
        member: Option<&[u8]>,
        own: &BTreeSet<u128>,
    ) -> bool {
        let shard = &self.all[self.of(key)];
        let is_foreign = |id: ReplicaId| id != shard.id() && !own.contains(&id.as_u128());
        view.increments(member).any(|added: &Added| {
            let parts = added.parts.get().into_iter().flat_map(|parts| shard.writers_of(parts.inner()));
            shard.writers_of(added.whole.inner()).chain(parts).any(is_foreign)
        })
    }

    fn cache_increments(&self, key: &[u8], has_foreign: bool) -> bool {
        let mut all = self.foreign_increments.borrow_mut();
        if all.len() >= MAX_CACHED_KEYS {
            all.clear();
        }
        all.insert(key.into(), if has_foreign { Answer::Yes } else { Answer::AtMost(BTreeSet::new()) });
        has_foreign
    }

    /// Updates or drops the answers that the writes of other nodes since `before` may have changed.
    pub(super) fn invalidate_increments_since(&mut self, shard: usize, before: &Version) {
        let all = self.foreign_increments.get_mut();
        let Some(delta) = (!all.is_empty()).then(|| self.all[shard].since(before)).flatten() else {
            return all.clear();
        };
        for (key, change) in delta.change().iter() {
            let stays = changed_counters(change).all(|member| match (all.get_mut(key), member) {
                (Some(Answer::AtMost(suspects)), Some(member)) => {
                    suspects.insert(member.clone());
                    suspects.len() <= MAX_SUSPECTS
                }
                _ => false,
            });
            if !stays {
                all.remove(key);
            }
        }
    }

    pub(crate) fn invalidate_increments(&mut self) {
        self.foreign_increments.get_mut().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::sharding::Sharding;
    use crate::keyspace::types::zset::Condition;

    #[test]
    fn a_hot_counter_is_searched_by_its_writers() {
        let mut nodes = [(); 4].map(|()| Keyspace::new(Sharding::default()));
        for (at, keys) in nodes.iter_mut().enumerate() {
            (0..5_000).for_each(|_| _ = keys.increment_float(b"hits", if at < 3 { b"1" } else { b"0.5" }));
            _ = keys.increment(b"hits", 1);
        }
        let [here, others @ ..] = &mut nodes;
        others.iter().for_each(|other| _ = here.all[0].join_ref(other.all[0].state()));
        let ids = || others.iter().map(|other| other.all[0].id().as_u128());
        let allocated = allocation_counter::measure(|| {
            assert!(!here.has_foreign_increments(b"hits", None, &ids().collect()));
            for foreign in ids() {
                assert!(here.has_foreign_increments(
                    b"hits",
                    None,
                    &ids().filter(|id| *id != foreign).collect()
                ));
            }
        });
        assert!(allocated.bytes_total < 5_000, "{allocated:?}");
    }

    #[test]
    fn an_answer_stays_cached_while_another_node_changes_few_increments() {
        let [mut oslo, mut lima] = [(); 2].map(|()| Keyspace::new(Sharding::default()));
        [&mut oslo, &mut lima].into_iter().for_each(Keyspace::keep_logs);
        let mut after = |write: fn(&mut Keyspace)| {
            write(&mut lima);
            let before = oslo.watch(0);
            oslo.all[0].apply(lima.all[0].since(&before).unwrap());
            oslo.merged(0, &before);
            let is_cached = !oslo.foreign_increments.get_mut().is_empty();
            let has = oslo.has_foreign_increments(b"top", None, &BTreeSet::new());
            let found = Database::all().filter(|it| oslo.has_foreign_increments_in(*it, &BTreeSet::new()));
            assert_eq!(found.count(), usize::from(has));
            (is_cached, has)
        };
        let fill = |keys: &mut Keyspace| {
            (0..200).for_each(|n| _ = keys.set_scores(b"top", &[(1.0, &[n])], Condition::default()))
        };
        assert_eq!([after(fill), after(fill)], [(false, false), (true, false)]);
        assert_eq!(
            after(|keys| _ = keys.increment_score(b"top", b"new", 0.5, Condition::default())),
            (true, true)
        );
        assert_eq!(after(|keys| keys.expire(b"top", keys.now + 1_000)), (true, true));
        assert_eq!(after(|keys| _ = keys.remove_scores(b"top", &[b"new"], "zrem")), (false, false));
        let add_and_remove = |keys: &mut Keyspace| {
            _ = keys.increment_score(b"top", b"new", 0.5, Condition::default());
            _ = keys.remove_scores(b"top", &[b"new"], "zrem");
        };
        assert_eq!(after(add_and_remove), (true, false));
        let add_to_all = |keys: &mut Keyspace| {
            (0..200).for_each(|n| _ = keys.increment_score(b"top", &[n], 1.0, Condition::default()))
        };
        assert_eq!(after(add_to_all), (false, true));
    }
}
