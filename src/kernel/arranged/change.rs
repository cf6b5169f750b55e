//! The changes of a list or a tree: facts about the order, and changes within items.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use super::layout::Trail;
use super::{Done, Fact, Place};
use crate::blocks::Blocks;
use crate::causality::{Dot, Version};
use crate::kernel::{Change, DotMapChange, Step};

/// The changes of an [`Arranged`](super::Arranged). `C` is the change of an item's content.
#[derive(Clone, Default)]
pub struct ArrangedChange<C> {
    /// Sorted by dot.
    pub(crate) facts: Blocks<(Dot, Fact)>,
    pub(crate) contents: DotMapChange<Place, C>,
    /// `None` outside of transactions, and in those that no watcher and no undo log follows.
    pub(super) journal: Option<Box<Journal>>,
}

/// The effects of a transaction's events, in any order.
#[derive(Clone, Default)]
pub(super) struct Journal {
    pub(super) trails: Vec<(Dot, Trail)>,
    pub(super) done: Vec<(Dot, Done)>,
}

/// Returns the trail of a transaction.
pub(super) fn trail_of(journal: Option<&Journal>) -> Trail {
    let mut trails: Vec<_> = journal.iter().flat_map(|journal| &journal.trails).collect();
    trails.sort_by_key(|(dot, _)| *dot);
    trails.into_iter().flat_map(|(_, trail)| trail).copied().collect()
}

impl<C> ArrangedChange<C> {
    pub(crate) fn new(facts: Blocks<(Dot, Fact)>, contents: DotMapChange<Place, C>) -> Self {
        ArrangedChange { facts, contents, journal: None }
    }

    /// Adds a fact, unless its event is there already.
    pub(super) fn insert(&mut self, dot: Dot, fact: Fact) {
        if self.facts.is_empty() {
            self.facts = Blocks::one((dot, fact));
        } else if let Err(place) = self.facts.find(|(other, _)| other.cmp(&dot)) {
            self.facts.insert(place, (dot, fact));
        }
    }

    fn unite_facts(&mut self, mut facts: Blocks<(Dot, Fact)>) {
        // The facts of the smaller group are looked up.
        if self.facts.len() < facts.len() {
            core::mem::swap(&mut self.facts, &mut facts);
        }
        facts.into_few().into_iter().for_each(|(dot, fact)| self.insert(dot, fact));
    }
}

impl<C: PartialEq> PartialEq for ArrangedChange<C> {
    fn eq(&self, other: &Self) -> bool {
        self.facts == other.facts && self.contents == other.contents
    }
}

impl<C: Eq> Eq for ArrangedChange<C> {}

#[allow(clippy::missing_fields_in_debug, reason = "there is no journal outside of transactions")]
impl<C: fmt::Debug> fmt::Debug for ArrangedChange<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ArrangedChange")
            .field("facts", &self.facts)
            .field("contents", &self.contents)
            .finish()
    }
}

impl<C: Change> Change for ArrangedChange<C> {
    fn union(&mut self, other: Self) {
        self.unite_facts(other.facts);
        self.contents.union(other.contents);
    }

    fn is_empty(&self) -> bool {
        self.facts.is_empty() && self.contents.is_empty()
    }

    fn is_solid(&self) -> bool {
        if self.contents.is_empty() { !self.facts.is_empty() } else { self.contents.is_solid() }
    }

    fn append(&mut self, other: Self) {
        if let Some(theirs) = other.journal {
            let journal = self.journal.get_or_insert_default();
            journal.trails.extend(theirs.trails);
            journal.done.extend(theirs.done);
        }
        self.unite_facts(other.facts);
        self.contents.append(other.contents);
    }

    fn forget(&mut self) {
        self.journal = None;
        self.contents.forget();
    }

    fn keep_lost(&mut self) {
        (self.facts, self.journal) = (Blocks::default(), None);
        self.contents.keep_lost();
    }

    // A list counts as a level, like a record.
    const IS_FLAT: bool = false;

    fn depth(&self) -> u32 {
        1 + self.contents.depth()
    }

    fn select(&self, wanted: &Version) -> Self {
        let facts = self.facts.iter().filter(|(dot, _)| wanted.contains(*dot));
        ArrangedChange::new(facts.cloned().collect(), self.contents.select(wanted))
    }

    fn visit(&self, visit: &mut dyn FnMut(Step<'_>)) {
        // An inverse names facts that were there afterwards, but an empty list or tree shows none of
        // them. Otherwise a map would conclude that others have removed the entry.
        let has_emptied = self.facts.iter().fold(false, |has_emptied, (_, fact)| match fact {
            Fact::Undo(Some(done)) => done.has_emptied,
            _ => has_emptied,
        });
        for (dot, fact) in self.facts.iter() {
            let adds = has_emptied || *fact != Fact::Undo(None);
            visit(Step { dot: *dot, len: 1, adds, kills: &[], names: &[], is_of_state: false });
        }
        if has_emptied {
            self.contents.visit(&mut |step| visit(Step { adds: true, ..step }));
        } else {
            self.contents.visit(visit);
        }
    }
}

#[cfg(feature = "serde")]
mod wire {
    use alloc::vec::Vec;

    use serde::de::{Error, MapAccess};
    use serde::ser::SerializeMap;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{ArrangedChange, Change, Dot, Fact};
    use crate::kernel::fields::{ReadChange, ReadFields, Within, read_whole};

    /// Written like the change of a record: the parts that are not empty, by name.
    impl<C: Serialize + Change> Serialize for ArrangedChange<C> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            let (has_facts, has_contents) = (!self.facts.is_empty(), !self.contents.is_empty());
            let mut map =
                serializer.serialize_map(Some(usize::from(has_facts) + usize::from(has_contents)))?;
            if has_facts {
                map.serialize_entry("facts", &self.facts.iter().collect::<Vec<_>>())?;
            }
            if has_contents {
                map.serialize_entry("contents", &self.contents)?;
            }
            map.end()
        }
    }

    impl<'de, C: ReadChange<'de> + Change> Deserialize<'de> for ArrangedChange<C> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            read_whole(deserializer)
        }
    }

    impl<'de, C: ReadChange<'de> + Change> ReadFields<'de> for ArrangedChange<C> {
        const NAMES: &'static [&'static str] = &["facts", "contents"];

        fn read<A: MapAccess<'de>>(&mut self, name: &str, map: &mut A, records: u32) -> Result<(), A::Error> {
            if name == "contents" {
                self.contents = map.next_value_seed(Within::new(records))?;
                return Ok(());
            }
            let facts: Vec<(Dot, Fact)> = map.next_value()?;
            if !facts.is_sorted_by(|(a, _), (b, _)| a < b) {
                return Err(A::Error::custom("the facts are not in the order of their events"));
            }
            self.facts = facts.into_iter().collect();
            Ok(())
        }
    }
}
