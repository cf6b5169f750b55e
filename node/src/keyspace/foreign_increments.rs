//! Finds the increments of other writers, which a node must not reset until it has [caught up](crate::cluster::catch_up).
//!
//! The catch-up lasts as long as a member is away, and each pop or script checks its whole key. So a large key, or a
//! database, is searched only once. Local writes add no such increments, and those of other nodes name their places.
//!
//! ```text
//! members   a  b  c  d  e  f  g  h
//!              ^        |-> not visited yet
//!              a suspect: another node has incremented it since
//! ```
//!
//! Millions of members would be a pause, so a caller that can wait [searches in steps](Keyspace::search_in_steps).

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use rejoin::Version;
use rejoin::kernel::Newtype;

use super::database::Database;
use super::entry::{Added, Blob, Field, View, has_new_increments, incremented_members};
use super::{Keyspace, Position, after};

/// The number of members from which on the search of a key is kept, and the maximum number of the short ones that are.
const MIN_CACHED_MEMBERS: usize = 128;
const MAX_CACHED_KEYS: usize = 10_000;
/// The maximum number of suspects. With more, the search begins again. A long one would then never end, so it has room
/// for far more than arrive between two steps.
const MAX_SUSPECTS: usize = 64;
const MAX_LONG_SUSPECTS: usize = STEP_COST / 2;
/// The cost of the searches in an iteration, in members: a few milliseconds of work.
const STEP_COST: usize = if cfg!(test) { 1_000 } else { 100_000 };
/// The additional cost of a counter, of a key, and of unpacking one.
const COUNTER_COST: usize = 8;
const KEY_COST: usize = 4;
const PACKED_COST: usize = 128;
/// The number of members from which on the search of a key may be interrupted.
const MIN_INTERRUPTED_MEMBERS: usize = STEP_COST / COUNTER_COST;

#[derive(Default)]
pub(super) struct ForeignIncrements {
    in_keys: RefCell<BTreeMap<Blob, Search>>,
    in_databases: RefCell<BTreeMap<Database, Search>>,
    /// The cost of the searches in this iteration.
    spent: Cell<usize>,
    mode: Cell<Mode>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Mode {
    #[default]
    ToTheEnd,
    InSteps,
    Interrupted,
}

/// A search among the fields and scores of a key, or among the keys of a database in all shards.
#[derive(Default)]
struct Search {
    /// The map in which it continues, and the last name there without such increments.
    next: Position,
    suspects: BTreeSet<Blob>,
    /// True if it takes several steps. It would never end if shorter ones could displace it.
    is_long: bool,
}

/// Whether there are such increments; `None` if the search was interrupted.
type Finding = Option<bool>;

impl Search {
    fn check_suspects(&mut self, check: impl Fn(&Blob) -> Finding) -> Finding {
        while let Some(name) = self.suspects.first() {
            if check(name)? {
                return Some(true);
            }
            self.suspects.pop_first();
        }
        Some(false)
    }

    /// Checks the remaining entries of some maps. It stops before one with increments, so the next call finds that at once.
    fn resume<'a, T: 'a, I: Iterator<Item = (&'a Blob, &'a T)>>(
        &mut self,
        maps: usize,
        entries_after: impl Fn(usize, Option<&Blob>) -> I,
        check: impl Fn(&Blob, &T) -> Finding,
    ) -> Finding {
        while self.next.0 < maps {
            let mut last: Option<&Blob> = None;
            for (name, value) in entries_after(self.next.0, self.next.1.as_ref()) {
                let finding = check(name, value);
                if finding != Some(false) {
                    self.next.1 = last.cloned().or(self.next.1.take());
                    return finding;
                }
                last = Some(name);
            }
            self.next = (self.next.0 + 1, None);
        }
        Some(false)
    }

    fn suspect(&mut self, name: &Blob) {
        if self.suspects.len() < if self.is_long { MAX_LONG_SUSPECTS } else { MAX_SUSPECTS } {
            self.suspects.insert(name.clone());
        } else if !self.suspects.contains(name) {
            self.next = (0, None);
        }
    }
}

impl ForeignIncrements {
    /// Returns `None` if the caller can wait. Its search is interrupted then.
    fn interrupt(&self) -> Option<()> {
        if self.mode.get() == Mode::ToTheEnd {
            return Some(());
        }
        self.mode.set(Mode::Interrupted);
        None
    }

    /// Does the same once this iteration has done its step, and otherwise adds to that.
    fn spend(&self, cost: usize) -> Option<()> {
        if self.spent.get() >= STEP_COST {
            return self.interrupt();
        }
        self.spent.update(|spent| spent + cost);
        Some(())
    }
}

impl Keyspace {
    /// Runs a function that looks for such increments. Returns `None` if that takes further iterations.
    pub(crate) fn search_in_steps(&self, search: impl FnOnce() -> bool) -> Option<bool> {
        let mode = &self.foreign_increments.mode;
        mode.set(Mode::InSteps);
        let has_found = search();
        (mode.take() != Mode::Interrupted).then_some(has_found)
    }

    /// Returns true if no search can take a further step in this iteration.
    pub(crate) fn is_search_paused(&self) -> bool {
        self.foreign_increments.spent.get() >= STEP_COST
    }

    pub(super) fn allow_search_step(&mut self) {
        self.foreign_increments.spent.set(0);
    }

    /// Returns true if a key, or one of its members, has increments of other writers than `own`.
    pub(crate) fn has_foreign_increments(
        &self,
        key: &[u8],
        member: Option<&[u8]>,
        own: &BTreeSet<u128>,
    ) -> bool {
        let Some(view) = self.view(key) else { return false };
        if member.is_some() || view.len() < MIN_CACHED_MEMBERS {
            return view.increments(member).any(|added| self.is_foreign(key, added, own));
        }
        self.search_key(key, view, own) != Some(false)
    }

    /// Does the same for all keys of a database.
    pub(crate) fn has_foreign_increments_in(&self, database: Database, own: &BTreeSet<u128>) -> bool {
        self.search_database(database, own) != Some(false)
    }

    fn search_key(&self, key: &[u8], view: View<'_>, own: &BTreeSet<u128>) -> Finding {
        let is_foreign = |added: &Added| self.is_foreign(key, added, own);
        if view.added().is_some_and(is_foreign) {
            return Some(true);
        }
        let (all, maps) = (&self.foreign_increments, [view.hash(), view.sorted()]);
        let is_long =
            maps.iter().flatten().map(|fields| fields.len()).sum::<usize>() >= MIN_INTERRUPTED_MEMBERS;
        // The rest of the merge may add increments anywhere.
        if !self.is_merged(key) {
            if is_long {
                all.interrupt()?;
            }
            return Some(view.increments(None).any(is_foreign));
        }
        let mut searches = all.in_keys.borrow_mut();
        if searches.len() >= MAX_CACHED_KEYS {
            searches.retain(|_, search| search.is_long);
        }
        let search = searches.entry(key.into()).or_default();
        search.is_long = is_long;
        let spend = |cost| if is_long { all.spend(cost) } else { Some(()) };
        let check_suspect = |member: &Blob| {
            spend(COUNTER_COST)?;
            Some(view.increments(Some(member)).any(is_foreign))
        };
        let check = |_: &Blob, field: &Field| {
            spend(1 + field.added.get().map_or(0, |_| COUNTER_COST))?;
            Some(field.added.get().is_some_and(is_foreign))
        };
        let fields_after =
            |at: usize, last: Option<&Blob>| maps[at].map(|it| after(it, last)).into_iter().flatten();
        Some(search.check_suspects(check_suspect)? || search.resume(maps.len(), fields_after, check)?)
    }

    fn search_database(&self, database: Database, own: &BTreeSet<u128>) -> Finding {
        let all = &self.foreign_increments;
        let check = |key: &Blob, view: View<'_>| {
            if view.len() >= MIN_INTERRUPTED_MEMBERS {
                return self.search_key(key, view, own);
            }
            all.spend(KEY_COST + view.len() * COUNTER_COST)?;
            Some(view.increments(None).any(|added| self.is_foreign(key, added, own)))
        };
        let (mut searches, mut unsaved) = (all.in_databases.borrow_mut(), Search::default());
        let search = if self.is_merging() {
            all.interrupt().map(|()| &mut unsaved)?
        } else {
            searches.entry(database).or_default()
        };
        search.is_long = true;
        let check_suspect = |key: &Blob| {
            all.spend(COUNTER_COST)?;
            self.view(key).map_or(Some(false), |view| check(key, view))
        };
        let keys_after = |shard: usize, last: Option<&Blob>| database.entries(&self.all[shard], last);
        Some(
            search.check_suspects(check_suspect)?
                || search.resume(self.all.len(), keys_after, |key, entry| {
                    let finding = check(key, entry.peek().view())?;
                    all.spent.update(|spent| spent + usize::from(entry.is_packed()) * PACKED_COST);
                    Some(finding)
                })?,
        )
    }

    fn is_foreign(&self, key: &[u8], added: &Added, own: &BTreeSet<u128>) -> bool {
        let shard = &self.all[self.of(key)];
        let parts = added.parts.get().into_iter().flat_map(|parts| shard.writers_of(parts.inner()));
        let mut writers = shard.writers_of(added.whole.inner()).chain(parts);
        writers.any(|id| id != shard.id() && !own.contains(&id.as_u128()))
    }

    /// Adds the keys and members to which other nodes have added since `before` to the suspects.
    pub(super) fn note_increments_since(&mut self, shard: usize, before: &Version) {
        let ForeignIncrements { in_keys, in_databases, .. } = &mut self.foreign_increments;
        let (in_keys, in_databases) = (in_keys.get_mut(), in_databases.get_mut());
        if in_keys.is_empty() && in_databases.is_empty() {
            return;
        }
        let Some(delta) = self.all[shard].since(before) else { return self.invalidate_increments() };
        for (key, change) in delta.change().iter() {
            if let Some(search) = in_keys.get_mut(key) {
                incremented_members(change).for_each(|member| search.suspect(member));
            }
            if let Some(search) = in_databases.get_mut(&Database::of(key))
                && has_new_increments(change)
            {
                search.suspect(key);
            }
        }
    }

    /// Sets whether this node is catching up. One that was alone begins that when its first peer connects.
    pub(crate) fn set_catching_up(&mut self, is_catching_up: bool) {
        if !is_catching_up {
            self.invalidate_increments();
        }
        self.is_catching_up = is_catching_up;
    }

    /// Forgets all searches, since any key may have changed.
    pub(super) fn invalidate_increments(&mut self) {
        self.foreign_increments.in_keys.get_mut().clear();
        self.foreign_increments.in_databases.get_mut().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::sharding::Sharding;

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
    fn a_large_key_is_searched_again_only_after_more_increments_than_it_has_suspects() {
        use crate::keyspace::types::zset::Condition;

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
        assert_eq!([after(add, 7_000..7_700), after(remove, 7_000..7_600)], [(false, true), (true, true)]);
        assert_eq!([after(add, 7_600..7_601), after(remove, 7_600..7_700)], [(false, true), (false, false)]);
    }

    /// Returns the result of a search in steps, and their number.
    fn in_steps(keys: &mut Keyspace, search: impl Fn(&Keyspace) -> bool) -> (bool, usize) {
        let found = (1..10_000).find_map(|steps| {
            keys.reset_pace();
            Some((keys.search_in_steps(|| search(keys))?, steps))
        });
        found.expect("the search ends")
    }

    #[test]
    fn long_searches_take_several_steps_and_are_not_repeated() {
        let (keys, own) = (&mut Keyspace::new(Sharding::SIXTEEN), &BTreeSet::new());
        for name in (0..5 * STEP_COST).map(usize::to_be_bytes) {
            keys.set_fields(b"large", &[[&name, b"1"]]).unwrap();
            keys.increment(&name, 1).unwrap();
        }
        let in_key = |keys: &Keyspace| keys.has_foreign_increments(b"large", None, own);
        let in_database = |keys: &Keyspace| keys.has_foreign_increments_in(Database::default(), own);
        assert_eq!([(); 2].map(|()| in_steps(keys, in_key)), [(false, 5), (false, 1)]);
        assert_eq!([(); 2].map(|()| in_steps(keys, in_database)), [(false, 5 * KEY_COST), (false, 1)]);
    }

    #[test]
    fn a_search_ends_while_another_node_creates_and_removes_counters() {
        let [mut oslo, mut lima] = [(); 2].map(|()| Keyspace::new(Sharding::default()));
        [&mut oslo, &mut lima].into_iter().for_each(Keyspace::keep_logs);
        (0..3 * STEP_COST).for_each(|n| _ = oslo.set_fields(b"large", &[[&n.to_be_bytes(), b"1"]]));
        let finding = (0..20).find_map(|_| {
            for adds in [true, false] {
                let before = oslo.watch(0);
                for name in (0..=MAX_SUSPECTS).map(usize::to_le_bytes) {
                    if adds {
                        lima.increment_field(b"large", &name, 1).unwrap();
                    } else {
                        lima.remove_fields(b"large", &[&name]).unwrap();
                    }
                }
                oslo.all[0].apply(lima.all[0].since(&before).unwrap());
                oslo.merged(0, &before);
            }
            oslo.reset_pace();
            oslo.search_in_steps(|| oslo.has_foreign_increments(b"large", None, &BTreeSet::new()))
        });
        assert_eq!(finding, Some(false));
    }

    #[test]
    fn interrupted_searches_agree_with_a_visit_of_all_members() {
        let (own, mut findings) = (&BTreeSet::new(), BTreeSet::new());
        for seed in 0..8 {
            let mut random = fastrand::Rng::with_seed(seed);
            let [mut oslo, mut lima] = [(); 2].map(|()| Keyspace::new(Sharding::default()));
            [&mut oslo, &mut lima].into_iter().for_each(Keyspace::keep_logs);
            for name in (0..1_500_u16).map(u16::to_be_bytes) {
                oslo.set_fields(b"large", &[[&name, b"1"]]).unwrap();
            }
            (0..500_u16).for_each(|name| _ = oslo.increment(&name.to_be_bytes(), 1));
            let mut incremented = Vec::new();
            for _ in 0..60 {
                let before = oslo.watch(0);
                let count = if random.u8(..12) == 0 { 2 * MAX_LONG_SUSPECTS } else { 1 };
                let action = random.u8(..12);
                for name in std::iter::repeat_with(|| random.u16(..1_500).to_be_bytes()).take(count) {
                    match action {
                        0 => _ = lima.increment_field(b"large", &name, 1),
                        1 => _ = lima.increment_float(&name, b"0.5"),
                        2 => _ = lima.increment_field(&name, b"small", 1),
                        _ => break,
                    }
                    incremented.push(name);
                }
                // The last one may be no suspect, so only a further search finds it.
                let removed = match action {
                    3..6 => incremented.len().saturating_sub(1),
                    6..9 => incremented.len(),
                    _ => 0,
                };
                for name in incremented.drain(..removed) {
                    _ = lima.remove_fields(b"large", &[&name]);
                    lima.delete(&name);
                }
                oslo.all[0].apply(lima.all[0].since(&before).unwrap());
                oslo.merged(0, &before);

                let has = |key: &Blob| {
                    oslo.view(key).unwrap().increments(None).any(|added| oslo.is_foreign(key, added, own))
                };
                let expected = [has(&b"large"[..].into()), oslo.all[0].iter().any(|(key, _)| has(key))];
                let at = random.usize(..2);
                oslo.reset_pace();
                let finding = oslo.search_in_steps(|| match at {
                    0 => oslo.has_foreign_increments(b"large", None, own),
                    _ => oslo.has_foreign_increments_in(Database::default(), own),
                });
                assert!(finding.is_none_or(|has| has == expected[at]), "seed {seed}");
                findings.insert((at, finding));
            }
        }
        assert_eq!(findings.len(), 6, "{findings:?}");
    }
}
