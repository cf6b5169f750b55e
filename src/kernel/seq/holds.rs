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

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::deletion::{Deletion, Hold, Victims};
use super::{Seq, SeqChange, Values};
use crate::causality::{Dot, Names, Tag, Version};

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
    fn open_until(&self, names: &Names, event: Tag) -> impl DoubleEndedIterator<Item = u32> {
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
    pub(super) fn holds(&self) -> Option<&Holds> {
        self.removed.as_ref()?.holds.as_deref()
    }

    fn begun<'a>(&'a self, names: &'a Names) -> impl Iterator<Item = (Dot, u32)> {
        self.holds().into_iter().flat_map(|holds| &holds.days).map(|(tag, day)| (names.dot(*tag), *day))
    }

    /// Returns the day of the latest hold that keeps the victims of a deletion on all replicas.
    pub(super) fn held_since(&self, names: &Names, deletion: Dot) -> Option<u32> {
        self.holds()?.open_until(names, names.tag(deletion)?).next_back()
    }

    /// Returns the events of a horizon that settling may forget.
    pub(super) fn unheld(&self, names: &Names, horizon: &Version) -> Version {
        let (mut unheld, mut ended) = (horizon.clone(), Version::new());
        let ends = self.holds().into_iter().flat_map(|_| self.deletions(names));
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
        unheld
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
        // An end also covers the earlier holds of a writer, whose clock may have been set back.
        let last =
            |holds: &[(Dot, u32)]| Some((holds.iter().take_while(|(_, day)| *day < before).last()?.0, 1));
        let last = open.chunk_by(|(a, _), (b, _)| a.replica() == b.replica()).filter_map(last);
        let mut inverse = SeqChange::naming(&Version::from_runs(last));
        inverse.deletions.iter_mut().for_each(|deletion| deletion.hold = Some(Hold::End));
        inverse
    }
}
