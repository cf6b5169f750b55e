//! The members of a sorted set in the order of their scores. The set itself is in the order of its
//! members, so that equal nodes have equal bytes.
//!
//! ```text
//! blocks   [ (1, ada) (2, ben) ... ] [ (7, eve) ... ] ...      at most 256 rows in each
//! ```

use std::ops::Range;

use rejoin::Total;
use rejoin::kernel::DotMap;

use super::entry::{Blob, Field};

/// A score and a member. Members with equal scores are in the order of their bytes.
pub(crate) type Row = (Total<f64>, Blob);

/// The maximum number of rows in a block. An insertion moves the rows of one block, and a rank adds
/// up the lengths of the blocks before it.
const MAX_BLOCK_ROWS: usize = 256;

/// Sorted rows, in blocks. No block is empty.
#[derive(Clone, Default)]
pub(crate) struct Ranks {
    blocks: Vec<Vec<Row>>,
}

impl Ranks {
    /// Sorts the members of a set. `O(n log n)`.
    pub(crate) fn of(members: &DotMap<Blob, Field>) -> Self {
        members.iter().map(|(member, score)| (Total::new(score.score()), member.clone())).collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.blocks.iter().map(Vec::len).sum()
    }

    pub(crate) fn insert(&mut self, row: Row) {
        // The last block whose first row is not greater, or the first block.
        let at = self.blocks.partition_point(|block| block[0] <= row).saturating_sub(1);
        let Some(block) = self.blocks.get_mut(at) else { return self.blocks.push(vec![row]) };
        let place = block.partition_point(|other| *other < row);
        block.insert(place, row);
        if block.len() > MAX_BLOCK_ROWS {
            // Both halves have room for the next insertions.
            let rest = block.split_off(MAX_BLOCK_ROWS / 2);
            self.blocks.insert(at + 1, rest);
        }
    }

    pub(crate) fn remove(&mut self, row: &Row) {
        let at = self.blocks.partition_point(|block| block[0] <= *row).saturating_sub(1);
        let Some(block) = self.blocks.get_mut(at) else { return };
        if let Ok(place) = block.binary_search(row) {
            block.remove(place);
            // The searches look at the first row of each block.
            if block.is_empty() {
                self.blocks.remove(at);
            }
        }
    }

    /// Returns the number of rows for which `is_before` returns true. They must precede all others.
    pub(crate) fn count(&self, is_before: impl Fn(&Row) -> bool) -> usize {
        let at = self.blocks.partition_point(|block| is_before(&block[0]));
        let Some(last) = at.checked_sub(1) else { return 0 };
        let whole: usize = self.blocks[..last].iter().map(Vec::len).sum();
        whole + self.blocks[last].partition_point(is_before)
    }

    /// Returns the rows with these ranks, all of which must exist.
    pub(crate) fn rows(&self, ranks: Range<usize>) -> impl DoubleEndedIterator<Item = &Row> {
        let (first, from) = self.place(ranks.start);
        let (last, to) = self.place(ranks.end);
        (first..self.blocks.len().min(last + 1)).flat_map(move |at| {
            let rows = &self.blocks[at];
            let begin = if at == first { from } else { 0 };
            rows[begin..if at == last { to } else { rows.len() }].iter()
        })
    }

    /// Returns the block of a rank, and the index in that block.
    fn place(&self, rank: usize) -> (usize, usize) {
        let mut left = rank;
        for (at, block) in self.blocks.iter().enumerate() {
            if left < block.len() {
                return (at, left);
            }
            left -= block.len();
        }
        (self.blocks.len(), 0)
    }
}

impl FromIterator<Row> for Ranks {
    fn from_iter<I: IntoIterator<Item = Row>>(rows: I) -> Self {
        let mut rows: Vec<Row> = rows.into_iter().collect();
        rows.sort_unstable();
        // Blocks begin half full, so that the next insertions do not split them.
        let mut blocks = Vec::with_capacity(rows.len().div_ceil(MAX_BLOCK_ROWS / 2));
        while !rows.is_empty() {
            blocks.push(rows.split_off(rows.len().saturating_sub(MAX_BLOCK_ROWS / 2)));
        }
        blocks.reverse();
        Ranks { blocks }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn behaves_as_a_sorted_list() {
        let mut random = fastrand::Rng::with_seed(7);
        let row = |n: u32| (Total::new(f64::from(n / 3)), Blob::from(&n.to_be_bytes()[..]));
        let (mut rows, mut ranks) = (Vec::new(), Ranks::default());
        for step in 0..5_000 {
            let new = row(random.u32(..2_000));
            match rows.binary_search(&new) {
                Ok(at) => {
                    rows.remove(at);
                    ranks.remove(&new);
                }
                Err(at) => {
                    rows.insert(at, new.clone());
                    ranks.insert(new);
                }
            }
            if step % 50 == 0 {
                let (a, b) = (random.usize(..=rows.len()), random.usize(..=rows.len()));
                let range = a.min(b)..a.max(b);
                assert!(ranks.rows(range.clone()).eq(&rows[range.clone()]));
                assert!(ranks.rows(range.clone()).rev().eq(rows[range].iter().rev()));
                let some = row(random.u32(..2_000));
                assert_eq!(ranks.count(|row| *row < some), rows.partition_point(|row| *row < some));
                assert_eq!(ranks.len(), rows.len());
            }
        }
        assert!(rows.iter().cloned().collect::<Ranks>().rows(0..rows.len()).eq(&rows));
    }
}
