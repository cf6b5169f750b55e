//! The events that two replicas have in common, numbered.
//!
//! A fact of an event that only one side knows is new to the other, so only the facts of common
//! events are compared. Both sides can refer to these events by number: the first event of the
//! first replica is 0, and so on in the order of dots. A number takes as few bytes as the number of
//! common events allows.

use alloc::vec::Vec;
use core::ops::Range;

use crate::causality::{Dot, ReplicaId, Version};
use crate::codec::FactList;
use crate::codec::digest::mix;

#[derive(Debug)]
pub(in crate::sync) struct Common {
    /// The runs, in the order of their dots.
    runs: Vec<Run>,
    total: u64,
}

/// Consecutive events of one replica.
#[derive(Clone, Copy, Debug)]
struct Run {
    replica: ReplicaId,
    /// A salted hash of the replica.
    key: u64,
    first: u64,
    last: u64,
    /// The number of the first event.
    number: u64,
}

impl Run {
    fn has(&self, counter: u64) -> bool {
        self.first <= counter && counter <= self.last
    }
}

/// A live fact of a common event.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fact {
    pub(super) number: u64,
    /// A salted hash of the dot.
    pub(super) hash: u64,
    /// A salted hash of the dot and the value.
    pub(super) value: u64,
}

/// The maximum number of events that are numbered.
const MAX_EVENTS: u64 = 1 << 56;

impl Common {
    /// Returns the events in both versions; `None` if there are too many to number them. Without
    /// knowing `salt`, nobody can choose events with matching hashes.
    pub(in crate::sync) fn new(a: &Version, b: &Version, salt: u64) -> Option<Self> {
        let (mut runs, mut total) = (Vec::new(), 0_u64);
        for (replica, first, last) in a.intersection(b).intervals() {
            let id = replica.as_u128().to_le_bytes();
            let (halves, _) = id.as_chunks();
            let key = halves.iter().fold(salt, |key, half| mix(key ^ u64::from_le_bytes(*half)));
            runs.push(Run { replica, key, first, last, number: total });
            // Both sides number the common events in the same order, so a number stands for the
            // same event on both.
            total = total.checked_add(last - first + 1).filter(|total| *total <= MAX_EVENTS)?;
        }
        Some(Common { runs, total })
    }

    /// Returns the number of events.
    pub(super) fn total(&self) -> u64 {
        self.total
    }

    /// Returns the number of bytes that a number takes.
    pub(in crate::sync) fn width(&self) -> usize {
        // Numbers of common events are small, so a cell takes few bytes for them.
        let bits = self.total.saturating_sub(1).bit_width();
        bits.div_ceil(8).max(1) as usize
    }

    /// Returns the event with a number, if there is one, and its hash.
    pub(in crate::sync) fn event(&self, number: u64) -> Option<(Dot, u64)> {
        if number >= self.total {
            return None;
        }
        let run = self.runs.get(self.runs.partition_point(|run| run.number <= number).checked_sub(1)?)?;
        let counter = run.first + (number - run.number);
        Some((Dot::trusted(run.replica, counter), mix(run.key ^ counter)))
    }

    /// Returns the events with the given sorted numbers, if there is one for each.
    pub(super) fn events(&self, numbers: &[u64]) -> Option<Version> {
        numbers.iter().map(|number| self.event(*number).map(|(dot, _)| dot)).collect()
    }

    /// Returns the runs of one replica.
    fn runs_of(&self, replica: ReplicaId) -> Range<usize> {
        let from = self.runs.partition_point(|run| run.replica < replica);
        let len = self.runs[from..].partition_point(|run| run.replica == replica);
        from..from + len
    }

    /// Visits the facts of common events.
    #[inline]
    pub(super) fn each(&self, list: &FactList, mut visit: impl FnMut(Fact)) {
        let by_slot: Vec<&[Run]> = list.replicas.iter().map(|id| &self.runs[self.runs_of(*id)]).collect();
        for (tag, value) in &list.facts {
            let counter = tag.counter();
            let run = match by_slot[tag.slot() as usize] {
                // The usual case.
                [run] => run,
                runs => match runs.get(runs.partition_point(|run| run.last < counter)) {
                    Some(run) => run,
                    None => continue,
                },
            };
            if run.has(counter) {
                let hash = mix(run.key ^ counter);
                let number = run.number + (counter - run.first);
                visit(Fact { number, hash, value: mix(hash ^ value) });
            }
        }
    }

    /// Returns the numbers of the facts of common events, sorted, each with the hash of its value.
    pub(super) fn sorted(&self, list: &FactList) -> Vec<(u64, u64)> {
        let mut facts = Vec::new();
        self.each(list, |fact| facts.push((fact.number, fact.value)));
        facts.sort_unstable();
        facts
    }

    /// Returns those of some sorted numbers that are live facts here; and the sum of the hashes of
    /// all other facts, with their values.
    pub(super) fn live(&self, list: &FactList, numbers: &[u64]) -> (Vec<u64>, u64) {
        let (mut live, mut others) = (Vec::new(), 0_u64);
        // Nearly all facts are none of these. A bit set over the lowest bits of the numbers
        // excludes most of them.
        let mask = numbers.len().next_power_of_two() as u64 * 64 - 1;
        let mut bits = alloc::vec![0_u64; numbers.len().next_power_of_two()];
        let place = |number: u64| (((number & mask) / 64) as usize, 1 << (number % 64));
        for number in numbers {
            let (word, bit) = place(*number);
            bits[word] |= bit;
        }
        self.each(list, |fact| {
            let (word, bit) = place(fact.number);
            if bits[word] & bit != 0 && numbers.binary_search(&fact.number).is_ok() {
                live.push(fact.number);
            } else {
                others = others.wrapping_add(fact.value);
            }
        });
        live.sort_unstable();
        (live, others)
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::causality::{Names, Tag};

    fn version(dots: &BTreeSet<(u8, u64)>) -> Version {
        dots.iter()
            .map(|(id, counter)| Dot::new(ReplicaId::from_u128((*id).into()), *counter).unwrap())
            .collect()
    }

    fn dots() -> impl Strategy<Value = BTreeSet<(u8, u64)>> {
        prop::collection::btree_set((0..4_u8, 1..20_u64), 0..50)
    }

    proptest! {
        #![proptest_config(crate::proptest_config())]

        /// The oracle uses std's sets of pairs, which are in the order of dots.
        #[test]
        fn events_that_both_know_are_numbered_in_order(a in dots(), b in dots(), live in dots(), salt: u64) {
            let common = Common::new(&version(&a), &version(&b), salt).unwrap();
            let both: Vec<_> = a.intersection(&b).copied().collect();
            for (number, dot) in (0..).zip(&both) {
                let (event, _) = common.event(number).unwrap();
                prop_assert_eq!((event.replica().as_u128(), event.counter()), (u128::from(dot.0), dot.1));
            }
            prop_assert!(common.event(both.len() as u64).is_none());

            // The slots are in another order.
            let mut names = Names::new();
            for id in [2_u8, 0, 3, 1] {
                names.intern(ReplicaId::from_u128(id.into()));
            }
            let mut list = FactList::new(&names);
            let tag = |(id, counter): &(u8, u64)| Tag::new([1, 3, 0, 2][usize::from(*id)], *counter);
            list.facts = live.iter().map(|dot| (tag(dot), dot.1 % 3)).collect();
            let mut shown = Vec::new();
            common.each(&list, |fact| shown.push((fact.number, fact.hash)));
            let place = |dot: &(u8, u64)| both.binary_search(dot).ok().map(|at| at as u64);
            let expected: Vec<_> = live.iter().filter_map(place).map(|n| (n, common.event(n).unwrap().1)).collect();
            prop_assert_eq!(shown, expected.clone());

            let numbers: Vec<u64> = (0..both.len() as u64).filter(|n| n % 3 != salt % 3).collect();
            let (found, others) = common.live(&list, &numbers);
            let (chosen, rest): (Vec<_>, Vec<_>) = common.sorted(&list).into_iter().partition(|(n, _)| n % 3 != salt % 3);
            prop_assert_eq!(found, chosen.into_iter().map(|(n, _)| n).collect::<Vec<_>>());
            prop_assert_eq!(others, rest.into_iter().fold(0_u64, |sum, (_, value)| sum.wrapping_add(value)));
            let events = common.events(&numbers).unwrap();
            prop_assert_eq!(events, version(&both.iter().zip(0..).filter(|(_, n)| n % 3 != salt % 3).map(|(dot, _)| *dot).collect()));
        }
    }

    /// Otherwise two values of one event could pass for one.
    #[test]
    fn each_bit_of_a_value_counts() {
        let id = ReplicaId::from_u128(1);
        let mut seen = Version::new();
        seen.insert_run(id, 1, 3);
        let common = Common::new(&seen, &seen, 7).unwrap();
        let hashes = (0..64).map(|bit| {
            let mut list = FactList::default();
            list.replicas.push(id);
            list.facts.push((Tag::new(0, 2), 1_u64 << bit));
            let mut hash = 0;
            common.each(&list, |fact| hash = fact.value);
            hash
        });
        assert_eq!(hashes.collect::<BTreeSet<u64>>().len(), 64);
    }

    #[test]
    fn the_numbers_of_events_take_as_many_bytes_as_the_greatest_one() {
        for (last, width) in [(1, 1), (256, 1), (257, 2), (65_536, 2), (65_537, 3), (Dot::MAX_COUNTER, 6)] {
            let mut version = Version::new();
            version.insert_run(ReplicaId::from_u128(1), 1, last);
            assert_eq!(Common::new(&version, &version, 1).unwrap().width(), width, "{last} events");
        }
        assert_eq!(Common::new(&Version::new(), &Version::new(), 1).unwrap().width(), 1);
    }

    #[test]
    fn too_many_events_are_not_numbered() {
        let mut version = Version::new();
        for id in 0..4_096 {
            version.insert_run(ReplicaId::from_u128(id), 1, Dot::MAX_COUNTER);
        }
        assert!(Common::new(&version, &version, 1).is_some());
        version.insert_run(ReplicaId::from_u128(5_000), 1, Dot::MAX_COUNTER);
        version.insert_run(ReplicaId::from_u128(5_001), 1, Dot::MAX_COUNTER);
        assert!(Common::new(&version, &version, 1).is_none());
    }

    /// Without the salt, nobody can predict the place of a fact.
    #[test]
    fn hashes_depend_on_the_salt() {
        let mut version = Version::new();
        version.insert_run(ReplicaId::from_u128(1), 1, 9);
        let [a, b] = [1, 2].map(|salt| Common::new(&version, &version, salt).unwrap());
        assert!((0..9).all(|n| a.event(n).unwrap().1 != b.event(n).unwrap().1));
    }
}
