//! Events that delete elements.
//!
//! ```text
//! together     A7 deletes A1..=A3 and B1       one event
//! forwards     A7 A8 A9 delete A1 A2 A3        the delete key, three times
//! backwards    A7 A8 A9 delete A3 A2 A1        the backspace key, three times
//! ```

use alloc::vec::Vec;

use smallvec::SmallVec;

use crate::causality::{Dot, Version};

/// The first dots of runs of elements, and their lengths: sorted, and apart from each other.
pub(crate) type Victims = SmallVec<(Dot, u64), 1>;

/// An event that deletes elements. In a state, also consecutive events that delete one each.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct Deletion {
    /// The first event.
    pub(crate) dot: Dot,
    pub(crate) victims: Victims,
    /// Unless this is `Together`, the victims are one run of at least two elements.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) direction: Direction,
    /// Only a single event has one.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) hold: Option<Hold>,
}

/// The effect of a deletion on the [holds](super::holds) of its sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub(crate) enum Hold {
    /// Settling keeps this deletion and the later ones of its writer. Days count from the Unix epoch.
    Begin { day: u32 },
    /// Ends the holds that the writer of each victim has begun up to that victim.
    End,
}

/// The order in which the events of a [`Deletion`] delete its victims.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) enum Direction {
    #[default]
    Together,
    Forwards,
    Backwards,
}

impl Deletion {
    /// Creates the deletion by one event.
    pub(crate) fn new(dot: Dot, victims: Victims) -> Self {
        Deletion { dot, victims, direction: Direction::Together, hold: None }
    }

    /// Returns the number of events.
    pub(crate) fn events(&self) -> u64 {
        if self.direction == Direction::Together { 1 } else { self.victims[0].1 }
    }

    /// Returns the last event.
    pub(crate) fn last(&self) -> Dot {
        self.dot.plus(self.events() - 1)
    }

    /// Returns `len` of several events, from the one at `at` on.
    fn part(&self, at: u64, len: u64) -> Self {
        let (first, all) = self.victims[0];
        let skipped = if self.direction == Direction::Backwards { all - at - len } else { at };
        Deletion {
            dot: self.dot.plus(at),
            victims: SmallVec::from([(first.plus(skipped), len)]),
            direction: if len == 1 { Direction::Together } else { self.direction },
            hold: None,
        }
    }

    /// Splits the events by `version`, and passes on the parts in order, each with true if
    /// `version` has it.
    pub(crate) fn split_by(self, version: &Version, mut take: impl FnMut(Self, bool)) {
        if self.direction == Direction::Together {
            let is_in = version.contains(self.dot);
            return take(self, is_in);
        }
        for (from, to, is_in) in version.parts(self.dot.replica(), self.dot.counter(), self.last().counter())
        {
            take(self.part(from - self.dot.counter(), to - from + 1), is_in);
        }
    }

    /// Returns the victims of the first and of the last event, if each event has only one.
    pub(crate) fn ends(&self) -> Option<[Dot; 2]> {
        let [(first, len)] = self.victims[..] else { return None };
        match self.direction {
            Direction::Together => (len == 1 && self.hold.is_none()).then_some([first, first]),
            Direction::Forwards => Some([first, first.plus(len - 1)]),
            Direction::Backwards => Some([first.plus(len - 1), first]),
        }
    }

    /// Returns the direction in which the first event of `next` continues these events, if it does.
    pub(crate) fn continued_by(&self, next: &Self) -> Option<Direction> {
        if self.last().next() != Some(next.dot) {
            return None;
        }
        let ([_, last], [victim, _]) = (self.ends()?, next.ends()?);
        let direction = match () {
            () if last.next() == Some(victim) => Direction::Forwards,
            () if victim.next() == Some(last) => Direction::Backwards,
            () => return None,
        };
        [Direction::Together, direction].contains(&self.direction).then_some(direction)
    }

    /// Adds these events to earlier ones. Each deletion becomes as long as possible, so the result
    /// does not depend on how the events were grouped.
    pub(super) fn push_to(self, all: &mut Vec<Deletion>) {
        let Some((direction, last)) = all.last_mut().and_then(|last| Some((last.continued_by(&self)?, last)))
        else {
            return all.push(self);
        };
        let taken = if self.direction == direction { self.events() } else { 1 };
        let (first, len) = &mut last.victims[0];
        if direction == Direction::Backwards {
            *first = Dot::trusted(first.replica(), first.counter() - taken);
        }
        (*len, last.direction) = (*len + taken, direction);
        if taken < self.events() {
            all.push(self.part(taken, self.events() - taken));
        }
    }
}
