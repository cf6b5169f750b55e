//! The intervals of a version, in order.
//!
//! ```text
//! One    A 1..=7                                      as in most deltas: nothing is allocated
//! Many   [[A 1..=7, B 1..=3, ..], [B 99..=99, ..]]    blocks of up to 512 intervals
//! ```
//!
//! Inserting or removing an interval moves those after it in its block, and no others. Clones share
//! blocks until one of them is changed, so a clone copies a pointer for each block.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::iter::{Peekable, zip};
use core::ops::Range;
use core::slice;

use crate::causality::ReplicaId;
use crate::counts::{compared, moved};

/// The maximum number of intervals in one block. It is small in tests, so that they use many
/// blocks.
pub(super) const MAX_BLOCK_RUNS: usize = if cfg!(test) { 1 << 4 } else { 1 << 9 };

/// An event, or the position before the first one.
pub(super) type Place = (ReplicaId, u64);

/// The events of a replica from `first` to `last`, inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Run {
    pub(super) replica: ReplicaId,
    pub(super) first: u64,
    pub(super) last: u64,
}

impl Run {
    pub(super) fn start(&self) -> Place {
        compared();
        (self.replica, self.first)
    }

    pub(super) fn end(&self) -> Place {
        compared();
        (self.replica, self.last)
    }

    fn ends_before(&self, place: Place) -> bool {
        is_before(self.end(), place)
    }

    fn starts_after(&self, place: Place) -> bool {
        is_before(place, self.start())
    }

    #[inline]
    pub(super) fn covers(&self, other: &Run) -> bool {
        compared();
        self.replica == other.replica && self.first <= other.first && other.last <= self.last
    }

    /// Returns true if the runs have a common event.
    #[inline]
    pub(super) fn meets(&self, other: &Run) -> bool {
        compared();
        self.replica == other.replica && self.first <= other.last && other.first <= self.last
    }

    /// Returns true if `other` starts in this run or right after it.
    #[inline]
    pub(super) fn leads_to(&self, other: &Run) -> bool {
        compared();
        self.replica == other.replica && self.first <= other.first && other.first <= self.last + 1
    }

    /// Extends the run to the end of `other`, which must start in it or right after it. Returns
    /// true if it has grown.
    #[inline]
    pub(super) fn extend(&mut self, other: &Run) -> bool {
        let grows = self.last < other.last;
        self.last = self.last.max(other.last);
        grows
    }
}

/// Compares ids as numbers, which saves 2 % of an applied insertion.
fn is_before(a: Place, b: Place) -> bool {
    (a.0.as_u128(), a.1) < (b.0.as_u128(), b.1)
}

type Block = Arc<Vec<Run>>;

#[derive(Clone)]
pub(super) enum Runs {
    None,
    One(Run),
    /// At least two runs. No block is empty.
    Many(Vec<Block>),
}

impl Runs {
    #[inline]
    pub(super) fn iter(&self) -> Iter<'_> {
        let (block, others): (&[Run], &[Block]) = match self {
            Runs::None => (&[], &[]),
            Runs::One(run) => (slice::from_ref(run), &[]),
            Runs::Many(blocks) => (&blocks[0], &blocks[1..]),
        };
        Iter { block: block.iter(), others: others.iter() }
    }

    /// Returns the runs from the first that ends at `place` or later.
    #[inline(never)]
    pub(super) fn from(&self, place: Place) -> Iter<'_> {
        let mut runs = self.iter();
        if let Runs::Many(blocks) = self {
            let at = find_block(blocks, place);
            (runs.block, runs.others) = (blocks[at].iter(), blocks[at + 1..].iter());
        }
        let block = runs.block.as_slice();
        runs.block = block[block.partition_point(|run| run.ends_before(place))..].iter();
        runs
    }

    pub(super) fn cursor(&self) -> Cursor<'_> {
        Cursor { runs: self, near: self.iter().peekable() }
    }

    /// Returns the only run that may contain the event at `place`, if there is one.
    #[inline]
    pub(super) fn at(&self, place: Place) -> Option<&Run> {
        match self {
            Runs::None => None,
            // The caller compares it with the event.
            Runs::One(run) => Some(run),
            Runs::Many(_) => self.from(place).next(),
        }
    }

    /// Returns the last run that starts at `place` or earlier.
    pub(super) fn up_to(&self, place: Place) -> Option<&Run> {
        let runs = self.iter();
        let (first, others) = (runs.block.as_slice(), runs.others.as_slice());
        let next = others.partition_point(|block| !block[0].starts_after(place));
        let block = next.checked_sub(1).map_or(first, |at| &others[at]);
        block[..block.partition_point(|run| !run.starts_after(place))].last()
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Runs::None => 0,
            Runs::One(_) => 1,
            Runs::Many(blocks) => blocks.iter().map(|block| block.len()).sum(),
        }
    }

    /// Appends a run that comes after all others, with a gap between them.
    pub(super) fn push(&mut self, run: Run) {
        match self {
            Runs::None => *self = Runs::One(run),
            Runs::One(first) => *self = alloc::vec![*first, run].into(),
            Runs::Many(blocks) => match blocks.last_mut() {
                // A clone may share the last block, which is copied then.
                Some(block) if block.len() < MAX_BLOCK_RUNS => Arc::make_mut(block).push(run),
                _ => blocks.push(Arc::new(alloc::vec![run])),
            },
        }
    }

    /// Returns true if both have blocks of the same lengths, and `is_alike` accepts each run of
    /// `other` with the one beside it, as in versions of the same replicas without gaps.
    pub(super) fn are_alike(&self, other: &Runs, is_alike: impl Fn(&Run, &Run) -> bool) -> bool {
        let (Runs::Many(mine), Runs::Many(theirs)) = (self, other) else { return false };
        let are_alike = |(a, b): (&Block, &Block)| {
            a.len() == b.len() && zip(&**a, &**b).all(|(mine, run)| is_alike(mine, run))
        };
        mine.len() == theirs.len() && zip(mine, theirs).all(are_alike)
    }

    /// Extends each run to the end of the one beside it in `other`, which has the same start.
    /// Returns true if any has grown.
    pub(super) fn extend_alike(&mut self, other: &Runs) -> bool {
        let (Runs::Many(mine), Runs::Many(theirs)) = (self, other) else { return false };
        let extend = |grew, (mine, run): (&mut Run, &Run)| mine.extend(run) | grew;
        zip(mine, theirs)
            .fold(false, |grew, (mine, theirs)| zip(Arc::make_mut(mine), &**theirs).fold(grew, extend))
    }

    /// Calls `change` with a block, and the range in it of all runs that end at `from` or later and
    /// start at `to` or earlier.
    pub(super) fn change<R>(
        &mut self,
        from: Place,
        to: Place,
        change: impl FnOnce(&mut Vec<Run>, Range<usize>) -> R,
    ) -> R {
        // Short lists take the path of long ones, and get their own form back at the end.
        if !matches!(self, Runs::Many(_)) {
            *self = Runs::Many(alloc::vec![Arc::new(self.iter().copied().collect())]);
        }
        let Runs::Many(blocks) = self else { unreachable!("it was replaced") };
        let mut at = find_block(blocks, from);
        // `change` needs all of these runs in one block. Blocks with few runs together become one,
        // so that removals do not leave many short blocks behind.
        let are_short = |a: &Block, b: &Block| a.len() + b.len() <= MAX_BLOCK_RUNS / 2;
        if at > 0 && are_short(&blocks[at - 1], &blocks[at]) {
            at -= 1;
        }
        while let Some(next) = blocks.get(at + 1)
            && (!next[0].starts_after(to) || are_short(&blocks[at], next))
        {
            let next = blocks.remove(at + 1);
            moved(next.len());
            Arc::make_mut(&mut blocks[at]).extend_from_slice(&next);
        }
        let block = Arc::make_mut(&mut blocks[at]);
        let start = block.partition_point(|run| run.ends_before(from));
        let mut end = start;
        while block.get(end).is_some_and(|run| !run.starts_after(to)) {
            end += 1;
        }
        let result = change(block, start..end);
        match block.len() {
            0 => _ = blocks.remove(at),
            // Both halves have room for many insertions before the next split.
            len if len > MAX_BLOCK_RUNS => {
                let next = block.split_off(len / 2);
                moved(next.len());
                // The first half has the capacity for both.
                block.shrink_to_fit();
                blocks.insert(at + 1, Arc::new(next));
            }
            // A block that has lost most of its intervals gives back their memory.
            len if block.capacity() > 64.max(4 * len) => block.shrink_to(2 * len),
            _ => {}
        }
        match &blocks[..] {
            [] => *self = Runs::None,
            // A single interval has a form of its own, which `only` and `append` look for.
            [only] if only.len() == 1 => *self = Runs::One(only[0]),
            _ => {}
        }
        result
    }
}

/// Returns the index of the first block with a run that ends at `place` or later, or of the last.
fn find_block(blocks: &[Block], place: Place) -> usize {
    blocks[..blocks.len() - 1].partition_point(|block| block.last().is_some_and(|run| run.ends_before(place)))
}

/// The runs must be in order, with gaps between them.
impl From<Vec<Run>> for Runs {
    fn from(runs: Vec<Run>) -> Self {
        match runs[..] {
            [] => Runs::None,
            [run] => Runs::One(run),
            _ => Runs::Many(runs.chunks(MAX_BLOCK_RUNS).map(|block| Arc::new(block.to_vec())).collect()),
        }
    }
}

/// The blocks may be split differently.
impl PartialEq for Runs {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Runs::One(a), Runs::One(b)) => a == b,
            _ => self.iter().eq(other.iter()),
        }
    }
}

impl Eq for Runs {}

impl Hash for Runs {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // Run by run and not by block, since equal lists may be split differently.
        state.write_usize(self.len());
        self.iter().for_each(|run| run.hash(state));
    }
}

#[derive(Clone)]
pub(super) struct Iter<'a> {
    block: slice::Iter<'a, Run>,
    others: slice::Iter<'a, Block>,
}

impl<'a> Iterator for Iter<'a> {
    type Item = &'a Run;

    #[inline]
    fn next(&mut self) -> Option<&'a Run> {
        loop {
            if let Some(run) = self.block.next() {
                return Some(run);
            }
            self.block = self.others.next()?.iter();
        }
    }
}

/// A position among runs that only moves forward.
pub(super) struct Cursor<'a> {
    runs: &'a Runs,
    near: Peekable<Iter<'a>>,
}

impl<'a> Cursor<'a> {
    /// Returns the first run that ends at `place` or later; `place` must not decrease.
    pub(super) fn seek(&mut self, place: Place) -> Option<&'a Run> {
        // The next run is usually close. After four steps a search is faster.
        if (0..4).all(|_| self.near.next_if(|run| run.ends_before(place)).is_some()) {
            self.near = self.runs.from(place).peekable();
        }
        self.near.peek().copied()
    }
}
