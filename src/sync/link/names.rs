//! Short names: small numbers in place of replica ids, in both directions.

use alloc::vec::Vec;

use crate::codec::Output;
use crate::codec::name_table::{Directory, NameTable, Numbers};
use crate::sync::message::NAMES;

/// The names of this side's name table that the peer knows, and the names that the peer has
/// defined.
#[derive(Debug, Default)]
pub(super) struct Names {
    /// The numbers that the peer knows, as bits.
    defined: Vec<u64>,
    /// The peer knows all numbers below this one.
    all_below: u16,
    /// The numbers that must be defined ahead of the present message.
    pending: Numbers,
    /// The names that the peer has defined.
    pub(super) directory: Directory,
}

impl Names {
    /// Returns the number of bytes that it holds.
    pub(super) fn held(&self) -> usize {
        self.defined.len() * 8 + self.directory.len() * 24
    }

    /// Records that the present message uses these numbers.
    #[inline]
    pub(super) fn uses(&mut self, numbers: &[u16]) {
        for number in numbers {
            if !self.is_defined(*number) {
                self.define(*number);
            }
        }
    }

    /// Inserts the names that the message uses and the peer does not know ahead of it.
    #[inline]
    pub(super) fn put_ahead(&mut self, name_table: &NameTable, message: &mut Vec<u8>) {
        if !self.pending.is_empty() {
            self.put_pending_ahead(name_table, message);
        }
    }

    fn put_pending_ahead(&mut self, name_table: &NameTable, message: &mut Vec<u8>) {
        let mut pending = core::mem::take(&mut self.pending);
        pending.sort_unstable();
        let mut out = Output::after(alloc::vec![NAMES]);
        name_table.write_names(&pending, &mut out);
        out.put(message);
        *message = out.finish();
    }

    /// Returns true if the peer knows all these numbers, which are sorted.
    #[inline]
    pub(super) fn are_defined(&self, numbers: &[u16]) -> bool {
        // The name table gives numbers in the order of first use, so a link that has been open for
        // long has sent all names below the latest ones.
        numbers.last().is_none_or(|last| *last < self.all_below)
            || numbers.iter().all(|number| self.is_defined(*number))
    }

    #[inline]
    fn is_defined(&self, number: u16) -> bool {
        let (word, bit) = place(number);
        self.defined.get(word).is_some_and(|defined| defined & bit != 0)
    }

    fn define(&mut self, number: u16) {
        let (word, bit) = place(number);
        if self.defined.len() <= word {
            self.defined.resize(word + 1, 0);
        }
        self.defined[word] |= bit;
        while self.is_defined(self.all_below) {
            self.all_below += 1;
        }
        self.pending.push(number);
    }
}

/// Returns the word and the bit that stand for a number.
fn place(number: u16) -> (usize, u64) {
    (usize::from(number) / 64, 1 << (number % 64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_known_once_they_were_used() {
        let mut names = Names::default();
        assert!(names.are_defined(&[]) && !names.are_defined(&[0]));
        names.uses(&[0, 2]);
        assert!(names.are_defined(&[0, 2]));
        assert!([&[1][..], &[0, 1, 2], &[3]].iter().all(|numbers| !names.are_defined(numbers)));
        names.uses(&[1]);
        assert!(names.are_defined(&[0, 1, 2]) && !names.are_defined(&[2, 3]));
    }
}
