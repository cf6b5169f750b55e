//! The members of a sorted set in the order of their scores. The set itself is in the order of its
//! members, so that equal nodes have equal bytes.

use std::ops::Range;

use rejoin::Total;
use rejoin::kernel::SortedMap;

use super::blob::Blob;

/// A score and a member. Members with equal scores are in the order of their bytes.
pub(crate) type Row = (Total<f64>, Blob);

/// Sorted rows. Finding or changing one is `O(log n)`.
#[derive(Debug, Default)]
pub(crate) struct Ranks(SortedMap<Row, ()>);

impl Ranks {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Moves a member from one score to another. Empty ranks stand for unknown ones, and stay empty.
    pub(super) fn update(&mut self, member: &Blob, old: Option<f64>, new: Option<f64>) {
        if self.0.is_empty() || old == new {
            return;
        }
        let row = |score| (Total::new(score), member.clone());
        if old.is_some_and(|old| self.0.remove(&row(old)).is_none()) {
            // Settling can change the rounding of a sum that is too large to be exact.
            *self = Ranks::default();
        } else if let Some(new) = new {
            self.0.insert(row(new), ());
        }
    }

    /// Returns the number of rows for which `is_before` returns true. They must precede all others.
    pub(crate) fn count(&self, is_before: impl Fn(&Row) -> bool) -> usize {
        self.0.partition_point(is_before)
    }

    /// Returns the rows with these ranks.
    pub(crate) fn rows(&self, ranks: Range<usize>) -> impl DoubleEndedIterator<Item = &Row> {
        self.0.iter().take(ranks.end).skip(ranks.start).map(|(row, ())| row)
    }
}

impl FromIterator<Row> for Ranks {
    fn from_iter<I: IntoIterator<Item = Row>>(rows: I) -> Self {
        Ranks(rows.into_iter().map(|row| (row, ())).collect())
    }
}
