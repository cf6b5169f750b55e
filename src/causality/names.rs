//! Short names for dots inside one state.
//!
//! A full dot is 24 bytes; a live fact carries 8:
//!
//! ```text
//! tag     slot (20 bits) | counter (44 bits)
//! names   slot -> replica id, in order of arrival
//! ```
//!
//! Slots differ from state to state, so a tag has a meaning only together with its [`Names`].
//! Everything observable (order, equality, encoded bytes) uses full dots.

use alloc::vec::Vec;
use core::num::NonZeroU64;

use crate::blocks::{Blocks, Place};
use crate::causality::{Dot, ReplicaId};

/// The short form of a dot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
// Never 0, so that an optional tag takes no more room.
pub(crate) struct Tag(NonZeroU64);

const COUNTER_BITS: u32 = 44;

impl Tag {
    #[inline]
    pub(crate) fn new(slot: u32, counter: u64) -> Self {
        debug_assert!(slot < Names::SLOTS && (1..=Dot::MAX_COUNTER).contains(&counter));
        Tag(NonZeroU64::new(u64::from(slot) << COUNTER_BITS | counter).expect("counters begin at 1"))
    }

    pub(crate) fn from_bits(bits: u64) -> Option<Self> {
        NonZeroU64::new(bits).map(Tag)
    }

    pub(crate) fn bits(self) -> u64 {
        self.0.get()
    }

    pub(crate) fn slot(self) -> u32 {
        (self.0.get() >> COUNTER_BITS) as u32
    }

    pub(crate) fn counter(self) -> u64 {
        self.0.get() & Dot::MAX_COUNTER
    }
}

/// The replicas that the tags of a state refer to.
///
/// Each fact of a state has a tag in place of a dot. Names are never removed, and may include
/// replicas that no fact refers to any more. They are not part of the state's value.
#[derive(Clone, Debug, Default)]
pub struct Names {
    ids: Vec<ReplicaId>,
    /// The slots, ordered by their ids.
    sorted: Blocks<u32>,
}

impl Names {
    /// The number of slots that a tag can distinguish.
    pub(crate) const SLOTS: u32 = 1 << 20;
    /// The number of names that other replicas may add, so they cannot lock out this state's own
    /// writers.
    pub(crate) const FOR_OTHERS: u32 = Self::SLOTS - (1 << 10);
    /// The maximum number of names of a state that replaces this one in a join: it may name writers
    /// of its own, and must leave room for those here.
    pub(crate) const FOR_STATES: u32 = Self::SLOTS - (3 << 8);
    /// The maximum number of names in a decoded state, and therefore of one that is encoded.
    pub(crate) const FOR_SAVED: u32 = Self::SLOTS - (1 << 9);

    /// Creates the names of replicas that are sorted already.
    pub(crate) fn sorted(ids: Vec<ReplicaId>) -> Self {
        debug_assert!(ids.is_sorted() && ids.len() <= Self::SLOTS as usize);
        Names { sorted: (0..Self::SLOTS).take(ids.len()).collect(), ids }
    }

    pub(crate) const fn new() -> Self {
        Names { ids: Vec::new(), sorted: Blocks::NONE }
    }

    pub(crate) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(crate) fn id(&self, slot: u32) -> ReplicaId {
        self.ids[slot as usize]
    }

    pub(crate) fn ids(&self) -> &[ReplicaId] {
        &self.ids
    }

    #[inline]
    pub(crate) fn slot(&self, id: ReplicaId) -> Option<u32> {
        // Comparing with a few ids costs less than a search: 10 % of an applied insertion.
        if self.ids.len() <= 4 {
            return (0..).zip(&self.ids).find(|(_, other)| **other == id).map(|(slot, _)| slot);
        }
        self.place(id).ok().and_then(|place| self.sorted.get(place).copied())
    }

    #[inline]
    pub(crate) fn dot(&self, tag: Tag) -> Dot {
        Dot::trusted(self.id(tag.slot()), tag.counter())
    }

    #[inline]
    pub(crate) fn tag(&self, dot: Dot) -> Option<Tag> {
        self.slot(dot.replica()).map(|slot| Tag::new(slot, dot.counter()))
    }

    /// Returns the slot of `id`, and assigns one if it has none. Returns `None` if no slot is left.
    /// `O(log n)`.
    pub(crate) fn intern(&mut self, id: ReplicaId) -> Option<u32> {
        match self.place(id) {
            Ok(place) => self.sorted.get(place).copied(),
            Err(place) => {
                let slot = u32::try_from(self.len()).ok().filter(|slot| *slot < Self::SLOTS)?;
                self.ids.push(id);
                self.sorted.insert(place, slot);
                Some(slot)
            }
        }
    }

    /// Gives a slot to each of `ids` that has none, and returns true; if that would take more than
    /// `limit` slots, gives none and returns false. No id may occur twice.
    pub(crate) fn intern_all(&mut self, ids: impl Iterator<Item = ReplicaId>, limit: u32) -> bool {
        // All are counted first, so that a refused delta leaves no names behind.
        let new: Vec<_> = ids.filter(|id| self.slot(*id).is_none()).collect();
        if !new.is_empty() && self.len() + new.len() > limit as usize {
            return false;
        }
        new.into_iter().all(|id| self.intern(id).is_some())
    }

    /// Removes the last name, if it is this one.
    pub(crate) fn give_back(&mut self, id: ReplicaId) {
        // Removing an earlier name would change the slots that tags refer to.
        if self.ids.last() == Some(&id)
            && let Ok(place) = self.place(id)
        {
            self.sorted.remove(place);
            self.ids.pop();
        }
    }

    fn place(&self, id: ReplicaId) -> Result<Place, Place> {
        self.sorted.find(|slot| self.id(*slot).cmp(&id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(n: u32) -> ReplicaId {
        ReplicaId::from_u128(u128::from(n.reverse_bits()))
    }

    #[test]
    fn a_tag_holds_the_last_slot_and_the_last_counter() {
        let tag = Tag::new(Names::SLOTS - 1, Dot::MAX_COUNTER);
        assert_eq!((tag.slot(), tag.counter()), (Names::SLOTS - 1, Dot::MAX_COUNTER));
    }

    #[test]
    fn the_limits_are_those_that_are_written_down() {
        use crate::causality::Ticks;
        use crate::replica::identity::MAX_MADE;

        assert_eq!(Dot::MAX_COUNTER, 17_592_186_044_415, "seventeen million million events of a replica");
        let left = Dot::MAX_COUNTER - MAX_MADE;
        assert_eq!(
            left, 1_099_511_627_776,
            "a million million for the transaction in which the others run out"
        );
        assert_eq!(Names::SLOTS, 1_048_576, "a million replicas");
        assert_eq!(Names::SLOTS - Names::FOR_OTHERS, 1_024, "a thousand of them for local writers");
        #[cfg(feature = "serde")]
        assert_eq!(Names::SLOTS - Names::FOR_SAVED, 512, "some of those also after a restart");
        assert_eq!(Ticks::MAX.get(), u64::MAX - 1, "all times but one");
    }

    #[test]
    fn slots_follow_arrival_and_names_are_found_again() {
        let mut names = Names::new();
        for n in 0..100 {
            assert_eq!(names.intern(id(n)), Some(n));
        }
        for n in (0..100).rev() {
            assert_eq!(names.intern(id(n)), Some(n));
            assert_eq!(names.slot(id(n)), Some(n));
            let dot = Dot::trusted(id(n), 9);
            assert_eq!(names.tag(dot).map(|tag| names.dot(tag)), Some(dot));
        }
        assert_eq!(names.slot(id(100)), None);
    }

    #[test]
    fn many_get_their_slots_at_once() {
        let mut names = Names::new();
        let mut ids: Vec<_> = (0..100).map(id).collect();
        ids.sort_unstable();
        let (some, others) = (ids.iter().copied().step_by(3), ids.iter().copied());
        assert!(names.intern_all(some.clone(), Names::FOR_OTHERS));
        assert!((0..).zip(some).all(|(slot, id)| names.slot(id) == Some(slot)));
        assert!(
            names.intern_all(others.clone(), 100) && names.intern_all(others, 0),
            "a second time no room is needed"
        );
        assert!(names.sorted.iter().is_sorted_by_key(|slot| names.id(*slot)));
        assert!(ids.iter().all(|id| names.slot(*id).is_some_and(|slot| names.id(slot) == *id)));
        assert_eq!(names.len(), 100);
    }

    /// A million unknown names in one message took 21 seconds.
    #[test]
    fn a_name_moves_the_slots_of_one_block() {
        let mut ids: Vec<_> = (0..20_000).map(id).collect();
        ids.sort_unstable();
        let mut names = Names::new();
        let (known, new) = (ids.iter().copied().step_by(2), ids.iter().copied().skip(1).step_by(2));
        assert!(names.intern_all(known, Names::FOR_OTHERS));
        let (is_done, work) = crate::counts::of(|| names.intern_all(new, Names::FOR_OTHERS));
        assert!(is_done && work.moved <= 10_000 * 128, "{work:?}");
    }

    #[test]
    fn other_replicas_cannot_take_the_last_slots() {
        let full = Names::FOR_OTHERS;
        let ids: Vec<_> = (0..full).map(|n| ReplicaId::from_u128(n.into())).collect();
        let mut names = Names { ids, sorted: (0..full).collect() };
        let other = ReplicaId::from_u128(u128::MAX);
        assert!(!names.intern_all([other].into_iter(), full));
        assert!(names.intern_all([ReplicaId::from_u128(5)].into_iter(), full));
        assert_eq!(names.intern(other), Some(full));
        let known = [ReplicaId::from_u128(5), other];
        assert!(names.intern_all(known.into_iter(), full), "a replica with a name needs no more room");
        let half_known = [ReplicaId::from_u128(5), ReplicaId::from_u128(u128::MAX - 1)];
        assert!(!names.intern_all(half_known.into_iter(), full + 1));
        assert_eq!(names.len(), full as usize + 1, "no name was added");
        assert!(names.intern_all(half_known.into_iter(), full + 2));
    }

    #[test]
    fn the_last_slot_is_given_and_no_other() {
        let all_but_one = Names::SLOTS - 1;
        let ids: Vec<_> = (0..all_but_one).map(|n| ReplicaId::from_u128(n.into())).collect();
        let mut names = Names { ids, sorted: (0..all_but_one).collect() };
        assert_eq!(names.intern(ReplicaId::from_u128(u128::MAX - 1)), Some(all_but_one));
        assert_eq!(names.intern(ReplicaId::from_u128(u128::MAX)), None);
    }
}
