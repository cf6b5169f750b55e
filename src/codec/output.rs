//! The output of a writer: bytes that are kept, or passed on in pieces.

use alloc::vec::Vec;
use core::fmt;

use super::name_table::{NameTable, Numbers};
use super::{append, number};

/// The output of a writer.
///
/// [`Element::write`](super::Element::write) writes values that `read` reads in the same order.
#[derive(Default)]
pub struct Output<'a> {
    pub(super) bytes: Vec<u8>,
    pub(super) drain: Option<&'a mut Drain<'a>>,
    /// The numbers of names, in a conversation.
    pub(super) name_table: Option<&'a mut NameTable>,
    /// The numbers from the name table that were written.
    pub(super) used: Numbers,
    /// The base in milliseconds of the times in a delta in format 2.
    pub(super) base: Option<u64>,
    pub(super) depth: u32,
    /// The greatest depth so far.
    pub(super) deepest: u32,
}

/// A receiver of finished bytes.
pub(super) struct Drain<'a>(pub(super) &'a mut dyn FnMut(&[u8]));

impl fmt::Debug for Output<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Output").field("waiting", &self.bytes.len()).finish_non_exhaustive()
    }
}

/// The maximum number of bytes that are buffered for the receiver.
pub(super) const ENOUGH: usize = 1 << 15;

impl<'a> Output<'a> {
    /// Creates an output that continues after `bytes`, and keeps everything.
    pub(crate) fn after(bytes: Vec<u8>) -> Self {
        Output { bytes, ..Output::default() }
    }

    /// Creates an output that passes its bytes on.
    pub(super) fn draining(drain: &'a mut Drain<'a>) -> Self {
        Output { drain: Some(drain), ..Output::default() }
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        // With a receiver, it gets all remaining bytes, and none are returned.
        self.drain_from(1);
        self.bytes
    }

    /// Writes bytes as they are.
    pub fn put(&mut self, bytes: &[u8]) {
        // A long value is passed on without a copy.
        if bytes.len() >= ENOUGH && self.drain.is_some() {
            self.drain_from(1);
            return self.drain.iter_mut().for_each(|drain| bytes.chunks(ENOUGH).for_each(&mut drain.0));
        }
        if bytes.len() > self.bytes.capacity() - self.bytes.len() {
            // Without some spare room, the few bytes after a long value would move all of it.
            self.bytes.reserve(bytes.len() + bytes.len() / 64);
        }
        append(&mut self.bytes, bytes);
        self.drain_from(ENOUGH);
    }

    /// Writes a number in as few bytes as possible: seven bits to a byte, the lowest first.
    #[inline]
    pub fn number(&mut self, n: impl Into<u128>) {
        let n: u128 = n.into();
        if n < 0x80 {
            self.bytes.push(n.to_le_bytes()[0]);
            self.drain_from(ENOUGH);
        } else {
            self.long_number(n);
        }
    }

    fn long_number(&mut self, mut n: u128) {
        // Nearly all numbers have at most 56 bits. Those are written at once.
        while n >> number::BITS != 0 {
            self.bytes.push(n.to_le_bytes()[0] | 0x80);
            n >>= 7;
        }
        number::put(u64::try_from(n).unwrap_or_default(), &mut self.bytes);
        self.drain_from(ENOUGH);
    }

    /// Writes a signed number. Those close to 0 are short: 0, −1, 1, −2 are written as 0, 1, 2, 3.
    #[inline]
    pub fn signed(&mut self, n: impl Into<i128>) {
        let n: i128 = n.into();
        match i64::try_from(n) {
            Ok(n) => self.number(number::fold(n)),
            Err(_) => self.long_number(((n << 1) ^ (n >> 127)).cast_unsigned()),
        }
    }

    /// Writes a number of elements.
    #[inline]
    pub fn count(&mut self, n: usize) {
        self.number(n as u128);
    }

    /// Enters a nested level, for values that can contain others of their type. Call
    /// [`leave`](Self::leave) afterwards, and do the same when the value is
    /// [read](super::Input::enter).
    pub fn enter(&mut self) {
        self.depth += 1;
        self.deepest = self.deepest.max(self.depth);
    }

    /// Leaves a nested level.
    pub fn leave(&mut self) {
        self.depth -= 1;
    }

    /// Returns the number of nested levels.
    pub(crate) fn deepest(&self) -> u32 {
        self.deepest
    }

    #[inline]
    fn drain_from(&mut self, enough: usize) {
        if self.bytes.len() >= enough {
            self.drain();
        }
    }

    #[cold]
    fn drain(&mut self) {
        if let Some(drain) = &mut self.drain {
            (drain.0)(&self.bytes);
            self.bytes.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_value_is_passed_on_in_order_without_a_copy() {
        let (value, mut passed, mut uncopied) = (alloc::vec![7; 3 * ENOUGH + 1], Vec::new(), 0);
        let mut pass = |bytes: &[u8]| {
            uncopied += if value.as_ptr_range().contains(&bytes.as_ptr()) { bytes.len() } else { 0 };
            passed.extend_from_slice(bytes);
        };
        let mut drain = Drain(&mut pass);
        let mut out = Output::draining(&mut drain);
        [&[1][..], &value, &[2]].into_iter().for_each(|bytes| out.put(bytes));
        out.finish();
        assert!(passed == [&[1][..], &value, &[2]].concat() && uncopied == value.len());
    }

    #[test]
    fn nested_levels_do_not_add_up_across_values() {
        let mut out = Output::default();
        for levels in [2, 1, 3, 1] {
            (0..levels).for_each(|_| out.enter());
            (0..levels).for_each(|_| out.leave());
        }
        assert_eq!(out.deepest(), 3);
    }
}
