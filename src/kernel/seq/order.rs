//! The order of the leaves of a sequence, with the number of visible elements in each.
//!
//! ```text
//! groups    [ 7 0 3 ... ]  [ 9 1 ... ]  ...     at most 128 leaves in each, with their sum
//! ```
//!
//! Finding a position adds up the groups before it, and then the leaves of one group. A million
//! leaves are 16,000 groups, which takes some microseconds, and there are no deeper levels to keep
//! in step.

use alloc::vec::Vec;

use super::content::small;

/// The maximum number of leaves in a group.
const MAX_GROUP_LEAVES: usize = 128;

#[derive(Clone, Debug)]
pub(super) struct Order {
    groups: Vec<Group>,
    /// The group of each leaf.
    of: Vec<u32>,
    last: Last,
}

/// The leaf that was changed last. The next write is nearly always there, and needs no search.
#[derive(Clone, Copy, Debug)]
struct Last {
    leaf: u32,
    group: usize,
    /// Its place in the group.
    place: usize,
    /// The number of visible elements before it, or `UNKNOWN`.
    before: usize,
}

const UNKNOWN: usize = usize::MAX;

#[derive(Clone, Debug, Default)]
struct Group {
    leaves: Vec<u32>,
    counts: Vec<u32>,
    total: usize,
}

impl Order {
    /// Creates the order of some leaves with these counts, of which there must be one.
    pub(super) fn of(counts: &[usize]) -> Self {
        // New groups are half full, so the next insertions split none.
        const SIZE: usize = MAX_GROUP_LEAVES / 2;
        let group = |(group, counts): (usize, &[usize])| Group {
            leaves: (small(group * SIZE)..).take(counts.len()).collect(),
            counts: counts.iter().map(|count| small(*count)).collect(),
            total: counts.iter().sum(),
        };
        Order {
            groups: counts.chunks(SIZE).enumerate().map(group).collect(),
            of: (0..counts.len()).map(|leaf| small(leaf / SIZE)).collect(),
            last: Last { leaf: 0, group: 0, place: 0, before: 0 },
        }
    }

    /// Returns the group of a leaf, and its place there. These are greater for later leaves.
    pub(super) fn place(&self, leaf: u32) -> (usize, usize) {
        // Nearly always it is the leaf that was changed last.
        if leaf == self.last.leaf {
            return (self.last.group, self.last.place);
        }
        let group = self.of[leaf as usize] as usize;
        let place = self.groups[group].leaves.iter().position(|other| *other == leaf);
        (group, place.expect("each leaf is in its group"))
    }

    /// Changes the count of a leaf.
    #[inline]
    pub(super) fn count(&mut self, leaf: u32, count: usize) {
        let (group, place) = self.place(leaf);
        if leaf != self.last.leaf {
            // The elements before the leaf are counted only when a position is looked up.
            self.last = Last { leaf, group, place, before: UNKNOWN };
        }
        let group = &mut self.groups[group];
        let before = core::mem::replace(&mut group.counts[place], small(count));
        group.total = group.total + count - before as usize;
    }

    /// Adds the next leaf, without elements, after another one.
    pub(super) fn insert_after(&mut self, leaf: u32) -> u32 {
        let (mut at, mut place) = self.place(leaf);
        if self.groups[at].leaves.len() == MAX_GROUP_LEAVES {
            // A sequence that grows at its end leaves full groups behind.
            let is_end = at + 1 == self.groups.len() && place + 1 == MAX_GROUP_LEAVES;
            let middle = if is_end { MAX_GROUP_LEAVES - 1 } else { MAX_GROUP_LEAVES / 2 };
            let full = &mut self.groups[at];
            let (leaves, counts) = (full.leaves.split_off(middle), full.counts.split_off(middle));
            let total = counts.iter().map(|count| *count as usize).sum();
            full.total -= total;
            self.groups.insert(at + 1, Group { leaves, counts, total });
            for (group, Group { leaves, .. }) in (0..).zip(&self.groups).skip(at + 1) {
                // The groups behind the new one have moved up.
                leaves.iter().for_each(|leaf| self.of[*leaf as usize] = group);
            }
            if place >= middle {
                (at, place) = (at + 1, place - middle);
            }
        }
        let new = small(self.of.len());
        self.of.push(small(at));
        self.groups[at].leaves.insert(place + 1, new);
        self.groups[at].counts.insert(place + 1, 0);
        self.last = Last { leaf, group: at, place, before: UNKNOWN };
        new
    }

    /// Returns the leaf with a visible element, and its place among those there.
    pub(super) fn find(&self, at: usize) -> (u32, usize) {
        let leaf = self.seek(at);
        (leaf.leaf, at - leaf.before)
    }

    /// Prepares for writes near a visible element.
    pub(super) fn go_to(&mut self, at: usize) {
        self.last = self.seek(at);
    }

    /// Returns true if `at` is the position `rest` in a leaf. May return false although it is, if
    /// the leaf was not the last one to be changed.
    pub(super) fn is_at(&self, at: usize, leaf: u32, rest: usize) -> bool {
        self.last.leaf == leaf && self.last.before != UNKNOWN && self.last.before + rest == at
    }

    fn seek(&self, at: usize) -> Last {
        let Last { group, place, before, .. } = self.last;
        // Writes and reads are usually near the last one.
        if at >= before && at - before < self.groups[group].counts[place] as usize {
            return self.last;
        }
        let mut before = 0;
        for (group, Group { leaves, counts, total }) in self.groups.iter().enumerate() {
            if at - before >= *total {
                before += total;
                continue;
            }
            for (place, count) in counts.iter().enumerate() {
                if at - before < *count as usize {
                    return Last { leaf: leaves[place], group, place, before };
                }
                before += *count as usize;
            }
        }
        unreachable!("the counts add up to the number of elements")
    }

    /// Returns the number of visible elements before a leaf.
    pub(super) fn before(&self, leaf: u32) -> usize {
        let (group, place) = self.place(leaf);
        let groups: usize = self.groups[..group].iter().map(|group| group.total).sum();
        groups + self.groups[group].counts[..place].iter().map(|count| *count as usize).sum::<usize>()
    }

    /// Returns the leaf that comes `by` leaves later.
    pub(super) fn ahead(&self, leaf: u32, by: usize) -> Option<u32> {
        let (group, place) = self.place(leaf);
        let mut left = place + by;
        for Group { leaves, .. } in &self.groups[group..] {
            match leaves.get(left) {
                None => left -= leaves.len(),
                found => return found.copied(),
            }
        }
        None
    }

    /// Returns the leaf that comes `by` leaves earlier.
    pub(super) fn back(&self, leaf: u32, by: usize) -> Option<u32> {
        let (group, place) = self.place(leaf);
        let mut left = by.saturating_sub(place);
        if left == 0 {
            return Some(self.groups[group].leaves[place - by]);
        }
        for Group { leaves, .. } in self.groups[..group].iter().rev() {
            match leaves.len().checked_sub(left) {
                None => left -= leaves.len(),
                Some(place) => return Some(leaves[place]),
            }
        }
        None
    }

    /// Returns the leaves, in order.
    pub(super) fn leaves(&self) -> impl DoubleEndedIterator<Item = u32> + '_ {
        self.groups.iter().flat_map(|group| group.leaves.iter().copied())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(crate::proptest_config())]

        #[test]
        fn leaves_are_in_the_order_of_a_list(
            steps in prop::collection::vec((any::<prop::sample::Index>(), 0..5_usize), 1..800),
            is_appending: bool,
        ) {
            let (mut order, mut model) = (Order::of(&[0]), Vec::from([(0_u32, 0_usize)]));
            for (at, count) in steps {
                let at = if is_appending { model.len() - 1 } else { at.index(model.len()) };
                let new = order.insert_after(model[at].0);
                order.count(new, count);
                model.insert(at + 1, (new, count));
            }
            prop_assert!(order.leaves().eq(model.iter().map(|(leaf, _)| *leaf)));
            let mut before = 0;
            for (at, (leaf, count)) in model.iter().enumerate() {
                prop_assert_eq!(order.before(*leaf), before);
                prop_assert_eq!(order.ahead(*leaf, 1), model.get(at + 1).map(|(leaf, _)| *leaf));
                prop_assert_eq!(order.back(*leaf, 1), at.checked_sub(1).map(|at| model[at].0));
                for by in [1, 2, at / 2, model.len() / 2] {
                    prop_assert_eq!(order.ahead(*leaf, by), model.get(at + by).map(|(leaf, _)| *leaf));
                    prop_assert_eq!(order.back(*leaf, by), at.checked_sub(by).map(|at| model[at].0));
                }
                for rest in 0..*count {
                    prop_assert_eq!(order.find(before + rest), (*leaf, rest));
                }
                before += count;
            }
        }
    }
}
