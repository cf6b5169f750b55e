//! Holds keep the tombstones that an undo needs.
//!
//! ```text
//! A4 deletes, and begins a hold      A's deletions from A4 on are not settled away
//! A9 deletes                         held
//! B7 names A4, and ends holds        those of A up to A4; once B7 is settled, both tombstones go
//! ```
//!
//! An undo log begins one hold a day in each sequence in which it deletes, and ends the holds of all
//! writers after 30 days. The end is an event, because replicas must agree whether an undo has come
//! in time: a writer uses only holds whose end it has not seen, so that end is settled nowhere.

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::deletion::{Deletion, Hold, Victims};
use super::{Seq, SeqChange, Values};
use crate::causality::{Dot, Names, Tag, Version};
use crate::kernel::reverting::UNDO_DAYS;

/// The holds of a sequence, as an index of its deletions.
#[derive(Clone, Default)]
pub(super) struct Holds {
    /// The events that have begun holds, with their days.
    days: BTreeMap<Tag, u32>,
    /// The holds among these events have ended. A prefix for each replica.
    ended: Version,
}

impl Holds {
    pub(super) fn add(&mut self, event: Tag, hold: Hold, victims: &Victims) {
        match hold {
            Hold::Begin { day } => _ = self.days.insert(event, day),
            Hold::End => end(&mut self.ended, victims),
        }
    }

    /// Returns the holds of the writer of `event` up to that event, unless they have ended.
    pub(super) fn open_until(&self, names: &Names, event: Tag) -> impl DoubleEndedIterator<Item = u32> {
        let ended = self.ended.last(names.id(event.slot()));
        let open = (ended < event.counter()).then(|| Tag::new(event.slot(), ended + 1)..=event);
        open.into_iter().flat_map(|open| self.days.range(open)).map(|(_, day)| *day)
    }
}

fn end(ended: &mut Version, victims: &Victims) {
    for (first, len) in victims {
        ended.insert_run(first.replica(), 1, first.counter() + (len - 1));
    }
}

impl<V: Values> Seq<V> {
    fn holds(&self) -> Option<&Holds> {
        self.removed.as_ref()?.holds.as_deref()
    }

    fn begun<'a>(&'a self, names: &'a Names) -> impl Iterator<Item = (Dot, u32)> {
        self.holds().into_iter().flat_map(|holds| &holds.days).map(|(tag, day)| (names.dot(*tag), *day))
    }

    /// Returns the day of the latest hold that keeps the victims of a deletion on all replicas.
    pub(super) fn held_since(&self, names: &Names, deletion: Dot) -> Option<u32> {
        self.holds()?.open_until(names, names.tag(deletion)?).next_back()
    }

    /// Returns the held victims of some events; `None` if all of them are held.
    pub(super) fn held_victims(&self, names: &Names, events: &Version) -> Option<Version> {
        let is_held = |dot| self.held_since(names, dot).is_some();
        // Only the step that has begun a hold, and those whose hold has ended, need a search.
        (!events.intervals().all(|(replica, first, _)| is_held(Dot::trusted(replica, first)))).then(|| {
            let mut held = Vec::new();
            for deletion in self.deletions(names) {
                deletion.split_by(events, |part, is_in| {
                    held.extend(part.victims.into_iter().filter(|_| is_in && is_held(part.dot)))
                });
            }
            Version::from_runs(held)
        })
    }

    /// Returns the events of a horizon that settling may forget.
    pub(super) fn unheld<'a>(&self, names: &Names, horizon: &'a Version) -> Cow<'a, Version> {
        if self.holds().is_none() {
            return Cow::Borrowed(horizon);
        }
        let (mut unheld, mut ended) = (horizon.clone(), Version::new());
        let ends = self.deletions(names);
        for Deletion { dot, victims, .. } in ends.filter(|deletion| deletion.hold == Some(Hold::End)) {
            // A forged end may name holds that have not arrived, and must still be known when they do.
            if !horizon.covers(&Version::from_runs(victims.iter().copied())) {
                unheld.subtract(&Version::of_one(dot));
            }
            if horizon.contains(dot) {
                end(&mut ended, &victims);
            }
        }
        let open = self.begun(names).filter(|(dot, _)| !ended.contains(*dot));
        unheld
            .subtract(&Version::from_runs(open.map(|(dot, _)| (dot, Dot::MAX_COUNTER + 1 - dot.counter()))));
        Cow::Owned(unheld)
    }

    /// Forgets the holds that another state has settled away, together with their ends.
    pub(super) fn drop_holds(&mut self, names: &Names, other: &Self, theirs: &Names, horizon: &Version) {
        let has = |dot| Some(other.holds()?.days.contains_key(&theirs.tag(dot)?));
        let gone = self.begun(names).filter(|(dot, _)| horizon.contains(*dot) && has(*dot) != Some(true));
        let gone = Version::from_runs(gone.map(|(dot, _)| (dot, 1)));
        if !gone.is_empty() {
            self.unpack_without(names, &gone);
        }
    }

    /// Returns an inverse that ends the holds from before a day.
    pub(super) fn expired_holds(&self, names: &Names, before: u32) -> SeqChange<V> {
        let Some(Holds { ended, .. }) = self.holds() else { return SeqChange::default() };
        let open: Vec<_> = self.begun(names).filter(|(dot, _)| !ended.contains(*dot)).collect();
        // An end also covers the earlier holds of a writer. None of these may be recent, unless its
        // clock was far ahead.
        let recent = before..=before.saturating_add(2 * UNDO_DAYS);
        let last = |holds: &[(Dot, u32)]| {
            let old = holds.iter().take_while(|(_, day)| !recent.contains(day));
            old.filter(|(_, day)| *day < before).last().map(|(dot, _)| (*dot, 1))
        };
        let last = open.chunk_by(|(a, _), (b, _)| a.replica() == b.replica()).filter_map(last);
        let mut inverse = SeqChange::naming(&Version::from_runs(last));
        inverse.deletions.iter_mut().for_each(|deletion| deletion.hold = Some(Hold::End));
        inverse
    }
}
