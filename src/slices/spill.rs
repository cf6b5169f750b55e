//! Staged slices that wait on a disk.
//!
//! A replica keeps its old facts until the join. With the slices in memory too, one that has missed
//! writes to all of its keys would double in size. Its records have the slices anyway, so it
//! *spills* them: it drops them once they are durable, and reads them back for their merge.

use alloc::vec::Vec;
use core::fmt::Debug;

use super::Slice;

/// A slice is spilled if it has this many times the bytes of its end. The end stays in memory, twice.
const MIN_END_RATIO: usize = 4;

/// The facts of a slice, in a record on a disk.
pub(crate) trait Spilled: Debug + Send + Sync {
    /// Returns their bytes; `None` if the disk has lost or changed them.
    fn read(&self) -> Option<Vec<u8>>;
}

impl Slice {
    /// Returns true if spilling the facts frees most of the memory.
    pub(crate) fn is_worth_spilling(&self) -> bool {
        let end = self.end.as_ref().map(|end| end.iter().map(Vec::len).sum::<usize>());
        end.is_some_and(|end| end * MIN_END_RATIO < self.facts.len())
    }
}
