//! Finds the increments of other writers, which a node must not reset until it has [caught up](crate::cluster::catch_up).
//!
//! The catch-up lasts as long as a member is away, and each pop or script checks its whole key. [`ForeignIncrements`]
//! therefore caches the answers for large keys. Local writes add no such increments, and after
//! those of other nodes only their members are searched.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use rejoin::Version;
use rejoin::kernel::Newtype;

use super::Keyspace;
use super::database::Database;
use super::entry::{Added, Blob, incremented_members};

/// The number of members from which on an answer is cached, and the maximum number of answers.
const MIN_CACHED_MEMBERS: usize = 128;
const MAX_CACHED_KEYS: usize = 10_000;
/// The maximum number of members in an answer.
const MAX_FOUND_MEMBERS: usize = 64;

#[derive(Default)]
pub(super) struct ForeignIncrements {
    answers: RefCell<BTreeMap<Blob, Answer>>,
    /// The key that has held the last flush of a database.
    found: RefCell<BTreeMap<Database, Blob>>,
}

/// Members of a key that had increments, possibly of other writers. Each use checks them again.
struct Answer {
    members: BTreeSet<Blob>,
    /// True if no other member has any of those.
    is_complete: bool,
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
        let is_foreign = |added: &Added| self.is_foreign(key, added, own);
        if member.is_some() || view.len() < MIN_CACHED_MEMBERS || self.is_merging() {
            return view.increments(member).any(is_foreign);
        }
        if view.added().is_some_and(is_foreign) {
            return true;
        }
        let mut answers = self.foreign_increments.answers.borrow_mut();
        if let Some(Answer { members, is_complete }) = answers.get_mut(key) {
            members.retain(|member| view.increments(Some(member)).any(is_foreign));
            if *is_complete || !members.is_empty() {
                return !members.is_empty();
            }
        }
        let mut fields = [view.hash(), view.sorted()].into_iter().flatten().flatten();
        let found = fields.find(|(_, field)| field.added.get().is_some_and(is_foreign));
        if answers.len() >= MAX_CACHED_KEYS {
            answers.clear();
        }
        let members = found.iter().map(|(member, _)| Blob::clone(member)).collect();
        answers.insert(key.into(), Answer { members, is_complete: found.is_none() });
        found.is_some()
    }

    /// Does the same for all keys of a database. A held flush asks at each tick, and finds the same key again.
    pub(crate) fn has_foreign_increments_in(&self, database: Database, own: &BTreeSet<u128>) -> bool {
        let mut found = self.foreign_increments.found.borrow_mut();
        if found.get(&database).is_some_and(|key| self.has_foreign_increments(key, None, own)) {
            return true;
        }
        let mut all = self.all.iter().flat_map(|shard| database.entries(shard, None));
        let first = all.find(|(key, entry)| {
            entry.peek().view().increments(None).any(|added| self.is_foreign(key, added, own))
        });
        found.extend(first.map(|(key, _)| (database, key.clone())));
        first.is_some()
    }

    fn is_foreign(&self, key: &[u8], added: &Added, own: &BTreeSet<u128>) -> bool {
        let shard = &self.all[self.of(key)];
        let parts = added.parts.get().into_iter().flat_map(|parts| shard.writers_of(parts.inner()));
        let mut writers = shard.writers_of(added.whole.inner()).chain(parts);
        writers.any(|id| id != shard.id() && !own.contains(&id.as_u128()))
    }

    /// Adds the members to which other nodes have added since `before` to the answers.
    pub(super) fn note_increments_since(&mut self, shard: usize, before: &Version) {
        let answers = self.foreign_increments.answers.get_mut();
        let Some(delta) = (!answers.is_empty()).then(|| self.all[shard].since(before)).flatten() else {
            return answers.clear();
        };
        for (key, change) in delta.change().iter() {
            let Some(answer) = answers.get_mut(key) else { continue };
            for member in incremented_members(change) {
                if answer.members.len() >= MAX_FOUND_MEMBERS {
                    answer.is_complete = false;
                    break;
                }
                answer.members.insert(member.clone());
            }
        }
    }

    /// Sets whether this node is catching up. One that was alone begins that when its first peer connects.
    pub(crate) fn set_catching_up(&mut self, is_catching_up: bool) {
        if !is_catching_up {
            self.invalidate_increments();
        } else if !self.is_catching_up {
            self.write_successors();
        }
        self.is_catching_up = is_catching_up;
    }

    pub(super) fn invalidate_increments(&mut self) {
        self.foreign_increments.answers.get_mut().clear();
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

    // Only debug builds count visits.
    #[cfg(debug_assertions)]
    #[test]
    fn a_large_key_is_searched_again_only_if_the_members_that_were_found_have_no_increments_left() {
        let [mut oslo, mut lima] = [(); 2].map(|()| Keyspace::new(Sharding::default()));
        [&mut oslo, &mut lima].into_iter().for_each(Keyspace::keep_logs);
        let mut after = |write: fn(&mut Keyspace, &[u8]), members: std::ops::Range<u16>| {
            members.for_each(|n| write(&mut lima, &n.to_be_bytes()));
            let before = oslo.watch(0);
            oslo.all[0].apply(lima.all[0].since(&before).unwrap());
            oslo.merged(0, &before);
            let visits = rejoin::sim::visits();
            let has = oslo.has_foreign_increments(b"top", None, &BTreeSet::new());
            let has_searched = rejoin::sim::visits() - visits > 5_000;
            let found = Database::all().filter(|it| oslo.has_foreign_increments_in(*it, &BTreeSet::new()));
            assert_eq!(found.count(), usize::from(has));
            (has_searched, has)
        };
        let set = |keys: &mut Keyspace, name: &[u8]| {
            _ = keys.set_scores(b"top", &[(1.0, name)], Condition::default())
        };
        let add = |keys: &mut Keyspace, name: &[u8]| {
            _ = keys.increment_score(b"top", name, 0.5, Condition::default())
        };
        let remove = |keys: &mut Keyspace, name: &[u8]| _ = keys.remove_scores(b"top", &[name], "zrem");
        assert_eq!([after(set, 0..8_000), after(set, 0..200)], [(true, false), (false, false)]);
        assert_eq!([after(add, 7_999..8_000), after(remove, 7_900..8_000)], [(false, true), (false, false)]);
        assert_eq!([after(add, 7_000..7_200), after(remove, 7_000..7_100)], [(false, true), (true, true)]);
        assert_eq!([after(add, 7_100..7_101), after(remove, 7_100..7_200)], [(false, true), (true, false)]);
    }
}
