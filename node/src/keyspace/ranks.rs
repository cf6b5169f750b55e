//! The members of a sorted set in the order of their scores. The set itself is in the order of its
//! members, so that equal nodes have equal bytes.

use std::ops::Range;

use rejoin::Total;
use rejoin::kernel::SortedMap;

use super::blob::Blob;
use crate::system::free_aside;

/// The most members of a set that has no ranks until they are read. Sorting them takes microseconds.
pub(super) const MAX_UNRANKED: usize = 64;
/// The most rows that the event loop frees itself: about a millisecond of work.
const MAX_FREED_ROWS: usize = 20_000;

/// A score and a member. Members with equal scores are in the order of their bytes.
pub(crate) type Row = (Total<f64>, Blob);

/// Sorted rows. Finding or changing one is `O(log n)`.
#[derive(Debug, Default)]
pub(crate) struct Ranks {
    /// Without a rebuild, there is a row for each member, or none at all.
    rows: SortedMap<Row, ()>,
    rebuild: Option<Box<Rebuild>>,
}

/// Ranks that are built in steps, in the order of the members.
#[derive(Debug, Default)]
struct Rebuild {
    /// The last member that has a row.
    last: Option<Blob>,
}

impl Ranks {
    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.rebuild.is_none() && !self.rows.is_empty()
    }

    pub(super) fn is_rebuilding(&self) -> bool {
        self.rebuild.is_some()
    }

    /// Returns true if the row of a member is kept up to date.
    pub(super) fn covers(&self, member: &Blob) -> bool {
        self.rebuild.as_ref().map_or(!self.rows.is_empty(), |rebuild| Some(member) <= rebuild.last.as_ref())
    }

    /// Gives up all rows. Another thread frees many of them, since millions take a tenth of a second.
    pub(super) fn invalidate(&mut self) {
        let Ranks { rows, .. } = std::mem::take(self);
        if rows.len() > MAX_FREED_ROWS {
            free_aside(rows);
        }
    }

    /// Adds `count` of the rows that `after` returns for a member. Returns true if that was the last step.
    pub(super) fn rebuild_some<I>(&mut self, count: usize, after: impl FnOnce(Option<&Blob>) -> I) -> bool
    where
        I: Iterator<Item = Row>,
    {
        let Rebuild { last } = &mut **self.rebuild.get_or_insert_default();
        let mut rows = after(last.as_ref());
        for row in rows.by_ref().take(count) {
            *last = Some(row.1.clone());
            self.rows.insert(row, ());
        }
        self.rebuild.take_if(|_| rows.next().is_none()).is_some()
    }

    /// Moves a member from one score to another, if the ranks [cover](Self::covers) it.
    pub(super) fn update(&mut self, member: &Blob, old: Option<f64>, new: Option<f64>) {
        if !self.covers(member) || old == new {
            return;
        }
        let row = |score| (Total::new(score), member.clone());
        if old.is_some_and(|old| self.rows.remove(&row(old)).is_none()) {
            // Settling can change the rounding of a sum that is too large to be exact.
            self.invalidate();
        } else if let Some(new) = new {
            self.rows.insert(row(new), ());
        }
    }

    /// Returns the number of rows for which `is_before` returns true. They must precede all others.
    pub(crate) fn count(&self, is_before: impl Fn(&Row) -> bool) -> usize {
        self.rows.partition_point(is_before)
    }

    /// Returns the rows with these ranks.
    pub(crate) fn rows(&self, ranks: Range<usize>) -> impl DoubleEndedIterator<Item = &Row> {
        self.rows.iter().take(ranks.end).skip(ranks.start).map(|(row, ())| row)
    }
}

impl FromIterator<Row> for Ranks {
    fn from_iter<I: IntoIterator<Item = Row>>(rows: I) -> Self {
        Ranks { rows: rows.into_iter().map(|row| (row, ())).collect(), rebuild: None }
    }
}
