//! The input of a reader: bytes of a slice or of a stream, and the limits on what they may cost.
//!
//! ```text
//! before  [ read | available ]  more          `window` is the part in brackets
//! ```
//!
//! Input is hostile until it has been read. So memory is charged before it is allocated, against a
//! budget that grows with the bytes that have arrived; and a number, a text or a list has only one
//! valid form.

use alloc::vec::Vec;
use core::fmt;

use super::described::Field;
use super::name_table::Directory;
use super::{Codec, DecodeError, DecodeErrorKind, Limits, number};

/// The input of a reader.
pub struct Input<'a> {
    /// The available bytes, of which the first `read` were read.
    window: Window<'a>,
    read: usize,
    /// The number of bytes before the window.
    before: u64,
    bytes_left: u64,
    elements_left: u64,
    depth_left: u32,
    /// The levels of described types that may still be [nested](Self::below).
    pub(super) levels_left: u32,
    /// The type of the store that is being read without its Rust type: a field, and a node in it.
    pub(crate) store: Option<(Field, usize)>,
    /// The bytes of memory that may still be taken: those that the limits grant, and some for each
    /// byte of input so far.
    memory_left: u64,
    pub(super) limits: Limits,
    /// The meanings of numbers, in a conversation.
    pub(super) directory: Option<&'a mut Directory>,
    /// The base in milliseconds of the times in a delta in format 2.
    pub(super) base: Option<u64>,
    /// True while a part of a state is read in the form of a delta.
    pub(super) is_of_state: bool,
}

/// The bytes of memory that values may take for each byte of input. The buffers beside them take at
/// most 32 more, so the total is less than 256.
const MEMORY_PER_BYTE: u64 = 224;

/// The levels of described types for each level of [`Limits::depth`]: a record, a list or an enum,
/// and three maps, collections or tuples around the next one.
const LEVELS_PER_DEPTH: u32 = 4;

enum Window<'a> {
    All(&'a [u8]),
    /// The available bytes, and the source of more.
    Some(Vec<u8>, &'a mut dyn FnMut(&mut Vec<u8>)),
}

/// The number of bytes that are fetched at once.
pub(super) const CHUNK: usize = 1 << 15;

impl fmt::Debug for Input<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Input").field("at", &self.at()).finish_non_exhaustive()
    }
}

impl<'a> Input<'a> {
    #[inline]
    pub(crate) fn of(bytes: &'a [u8], limits: &Limits) -> Self {
        Input::new(Window::All(bytes), limits)
    }

    /// Creates an input from `more`, which appends some bytes, or none at the end.
    pub(super) fn from(more: &'a mut dyn FnMut(&mut Vec<u8>), limits: &Limits) -> Self {
        Input::new(Window::Some(Vec::new(), more), limits)
    }

    #[inline]
    fn new(window: Window<'a>, limits: &Limits) -> Self {
        // A slice pays for memory with all its bytes at once, and a stream as they arrive.
        let at_hand = match &window {
            Window::All(bytes) => bytes.len() as u64,
            Window::Some(..) => 0,
        };
        Input {
            memory_left: limits.memory.saturating_add(at_hand.saturating_mul(MEMORY_PER_BYTE)),
            window,
            read: 0,
            before: 0,
            bytes_left: limits.bytes,
            elements_left: limits.elements,
            depth_left: limits.depth,
            levels_left: limits.depth.saturating_mul(LEVELS_PER_DEPTH),
            store: None,
            limits: limits.clone(),
            directory: None,
            base: None,
            is_of_state: false,
        }
    }

    /// Returns an error at this position, for [`Element::read`](super::Element::read).
    #[cold]
    pub fn error(&self, kind: DecodeErrorKind) -> DecodeError {
        DecodeError { at: self.at(), kind }
    }

    /// Returns the value, or an error at this position.
    #[inline]
    pub(crate) fn ok<T>(&self, value: Option<T>, kind: DecodeErrorKind) -> Result<T, DecodeError> {
        match value {
            Some(value) => Ok(value),
            None => Err(self.error(kind)),
        }
    }

    /// Returns an error at this position unless `is_sound`.
    #[inline]
    pub(crate) fn check(&self, is_sound: bool, kind: DecodeErrorKind) -> Result<(), DecodeError> {
        if is_sound { Ok(()) } else { Err(self.error(kind)) }
    }

    pub(super) fn at(&self) -> u64 {
        self.before + self.read as u64
    }

    /// Reads the next byte if it is the expected one. Returns true if it is.
    pub(crate) fn skips(&mut self, expected: u8) -> bool {
        !self.is_at_end() && self.at_hand().get(self.read) == Some(&expected) && self.byte().is_ok()
    }

    /// Makes `n` bytes available, which must be few.
    #[inline]
    pub(crate) fn fetch(&mut self, n: usize) -> Result<&[u8], DecodeError> {
        debug_assert!(n <= CHUNK);
        // The limit comes first, so that a stream is not read beyond it.
        self.bytes_left = self.ok(self.bytes_left.checked_sub(n as u64), DecodeErrorKind::Limit("bytes"))?;
        if self.at_hand().len() - self.read < n {
            self.refill(n)?;
        }
        self.read += n;
        Ok(&self.at_hand()[self.read - n..self.read])
    }

    /// Gets more bytes until `n` are available.
    #[cold]
    fn refill(&mut self, n: usize) -> Result<(), DecodeError> {
        if let Window::Some(bytes, _) = &mut self.window {
            self.before += self.read as u64;
            bytes.drain(..self.read);
            self.read = 0;
            while self.at_hand().len() < n && self.more() {}
        }
        self.check(self.at_hand().len() - self.read >= n, DecodeErrorKind::Truncated)
    }

    /// Fetches more bytes, if there are any.
    fn more(&mut self) -> bool {
        let Window::Some(bytes, more) = &mut self.window else { return false };
        let before = bytes.len();
        more(bytes);
        let more = (bytes.len() - before) as u64;
        self.memory_left = self.memory_left.saturating_add(more.saturating_mul(MEMORY_PER_BYTE));
        more > 0
    }

    #[inline]
    fn at_hand(&self) -> &[u8] {
        match &self.window {
            Window::All(bytes) => bytes,
            Window::Some(bytes, _) => bytes,
        }
    }

    /// Returns the next byte if it is available and may be read.
    #[inline]
    fn next_at_hand(&self) -> Option<u8> {
        self.at_hand().get(self.read).copied().filter(|_| self.bytes_left > 0)
    }

    /// Reads a byte.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if there is none.
    #[inline]
    pub fn byte(&mut self) -> Result<u8, DecodeError> {
        if let Some(byte) = self.next_at_hand() {
            self.read += 1;
            self.bytes_left -= 1;
            return Ok(byte);
        }
        self.fetch(1).map(|bytes| bytes[0])
    }

    /// Reads an array of bytes.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if there are too few.
    #[inline]
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        // Nearly always they are available.
        if let Some(array) = self.at_hand()[self.read..].first_chunk().copied()
            && let Some(left) = self.bytes_left.checked_sub(N as u64)
        {
            (self.read, self.bytes_left) = (self.read + N, left);
            return Ok(array);
        }
        let mut array = [0; N];
        array.copy_from_slice(self.fetch(N)?);
        Ok(array)
    }

    /// Fills a buffer, without an allocation.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if there are too few bytes.
    #[inline]
    pub fn fill(&mut self, buffer: &mut [u8]) -> Result<(), DecodeError> {
        for part in buffer.chunks_mut(CHUNK) {
            part.copy_from_slice(self.fetch(part.len())?);
        }
        Ok(())
    }

    /// Reads `n` bytes. Memory is allocated as they arrive, not as they are announced.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if there are too few.
    pub fn bytes(&mut self, n: usize) -> Result<Vec<u8>, DecodeError> {
        if n <= CHUNK {
            return self.fetch(n).map(<[u8]>::to_vec);
        }
        // A vector that grows by doubling may end up twice as large as its bytes.
        let mut bytes = Vec::with_capacity(n.min(self.at_hand().len() - self.read));
        self.append(n, &mut bytes)?;
        Ok(bytes)
    }

    /// Reads bytes like [`bytes`](Self::bytes), and appends them.
    pub(super) fn append(&mut self, n: usize, bytes: &mut Vec<u8>) -> Result<(), DecodeError> {
        let end = bytes.len().saturating_add(n);
        while bytes.len() < end {
            bytes.extend_from_slice(self.fetch(CHUNK.min(end - bytes.len()))?);
        }
        Ok(())
    }

    /// Returns true if the next bytes are the expected ones.
    pub(super) fn is_next(&mut self, expected: &[u8]) -> Result<bool, DecodeError> {
        let mut is_same = true;
        for part in expected.chunks(CHUNK) {
            is_same &= self.fetch(part.len())? == part;
        }
        Ok(is_same)
    }

    /// Reads a number that was written by [`Output::number`](super::Output::number).
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if it does not fit a `T`, or is not in its shortest form.
    #[inline]
    pub fn number<T: TryFrom<u128>>(&mut self) -> Result<T, DecodeError> {
        if let Some(byte @ ..0x80) = self.next_at_hand() {
            self.read += 1;
            self.bytes_left -= 1;
            return self.ok(T::try_from(byte.into()).ok(), DecodeErrorKind::Number);
        }
        self.long_number()
    }

    #[inline(never)]
    fn long_number<T: TryFrom<u128>>(&mut self) -> Result<T, DecodeError> {
        let n = match self.word() {
            Some(n) => n.into(),
            None => self.number_by_bytes()?,
        };
        self.ok(T::try_from(n).ok(), DecodeErrorKind::Number)
    }

    /// Reads a number of up to eight bytes, if these are available and valid.
    fn word(&mut self) -> Option<u64> {
        let bytes = self.at_hand();
        let rest = &bytes[self.read..];
        let word = match rest.first_chunk() {
            Some(word) => *word,
            None if rest.is_empty() => return None,
            // If the number continues after the end, it may not be in its shortest form, because
            // zeroes follow.
            None => {
                let last = u64::from_le_bytes(*bytes.last_chunk()?);
                (last >> (8 * (8 - rest.len()))).to_le_bytes()
            }
        };
        let (n, len) = number::get(word)?;
        self.bytes_left = self.bytes_left.checked_sub(len as u64)?;
        self.read += len;
        Some(n)
    }

    #[inline(never)]
    fn number_by_bytes(&mut self) -> Result<u128, DecodeError> {
        let (mut n, mut shift) = (0_u128, 0);
        // Eight continuation bytes are read at once.
        if let Some(word) = self.at_hand()[self.read..].first_chunk()
            && let Some(first) = number::get_open(*word)
            && let Some(left) = self.bytes_left.checked_sub(8)
        {
            (n, shift) = (first.into(), number::BITS);
            (self.read, self.bytes_left) = (self.read + 8, left);
        }
        loop {
            let byte = self.byte()?;
            let bits = u128::from(byte & 0x7F);
            // Zeroes at the end would be a second form of the same number.
            let fits = shift < 128 && bits << shift >> shift == bits && (byte != 0 || shift == 0);
            self.check(fits, DecodeErrorKind::Number)?;
            n |= bits << shift;
            if byte < 0x80 {
                return Ok(n);
            }
            shift += 7;
        }
    }

    /// Reads a number that was written by [`Output::signed`](super::Output::signed).
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if it does not fit a `T`, or is not in its shortest form.
    pub fn signed<T: TryFrom<i128>>(&mut self) -> Result<T, DecodeError> {
        let n: u128 = self.number()?;
        let n = (n >> 1).cast_signed() ^ -(n & 1).cast_signed();
        self.ok(T::try_from(n).ok(), DecodeErrorKind::Number)
    }

    /// Reads a number of elements.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if there are more than [`Limits::elements`](super::Limits::elements).
    #[inline]
    pub fn count(&mut self) -> Result<usize, DecodeError> {
        let count = self.number()?;
        self.allow(count)?;
        self.ok(usize::try_from(count).ok(), DecodeErrorKind::Limit("elements"))
    }

    /// Counts elements that follow.
    #[inline]
    pub(super) fn allow(&mut self, elements: u64) -> Result<(), DecodeError> {
        self.elements_left =
            self.ok(self.elements_left.checked_sub(elements), DecodeErrorKind::Limit("elements"))?;
        Ok(())
    }

    /// Charges the memory for `n` values. Call it before you allocate.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the input is too short for so much memory: see
    /// [`Limits::memory`](super::Limits::memory).
    #[inline]
    pub fn room<T>(&mut self, n: usize) -> Result<(), DecodeError> {
        self.hold((n as u64).saturating_mul(size_of::<T>() as u64))
    }

    /// Charges a number of bytes of memory, like [`room`](Self::room).
    #[inline]
    pub(super) fn hold(&mut self, bytes: u64) -> Result<(), DecodeError> {
        if bytes > self.memory_left {
            self.afford(bytes)?;
        }
        self.memory_left -= bytes;
        Ok(())
    }

    /// Returns the bytes of memory that may still be taken.
    #[cfg(feature = "sync")]
    pub(crate) fn memory_left(&self) -> u64 {
        self.memory_left
    }

    /// Refunds the memory for `n` values.
    #[inline]
    pub(crate) fn release<T>(&mut self, n: usize) {
        self.memory_left = self.memory_left.saturating_add((n as u64).saturating_mul(size_of::<T>() as u64));
    }

    /// Reads ahead in a stream until its bytes pay for the memory.
    #[cold]
    fn afford(&mut self, bytes: u64) -> Result<(), DecodeError> {
        // A slice has paid for all of its bytes at once. A stream is read ahead here, so that both
        // accept the same values.
        while bytes > self.memory_left {
            let unread = (self.at_hand().len() - self.read) as u64;
            let is_more = unread < self.bytes_left && self.more();
            self.check(is_more, DecodeErrorKind::Limit("memory"))?;
        }
        Ok(())
    }

    /// Enters a nested level, for values that can contain others of their type. Call
    /// [`leave`](Self::leave) afterwards, and do the same when the value is
    /// [written](super::Output::enter).
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if there are too many levels.
    #[inline]
    pub fn enter(&mut self) -> Result<(), DecodeError> {
        // Each level takes room on the stack of the reader, and may take a single byte.
        self.depth_left = self.ok(self.depth_left.checked_sub(1), DecodeErrorKind::Limit("levels"))?;
        Ok(())
    }

    /// Leaves a nested level.
    pub fn leave(&mut self) {
        self.depth_left += 1;
    }

    /// Reads a part of a state in the form of a delta, which may have tombstones.
    pub(crate) fn part_of_state<D: Codec>(&mut self) -> Result<D, DecodeError> {
        self.is_of_state = true;
        let part = D::read_part(self);
        self.is_of_state = false;
        part
    }

    /// Returns the number of available bytes that were read.
    pub(crate) fn position(&self) -> usize {
        self.read
    }

    /// Returns true if nothing is left.
    pub(crate) fn is_at_end(&mut self) -> bool {
        // A stream shows its end only when it is asked for more.
        if self.at_hand().len() == self.read {
            self.more();
        }
        self.at_hand().len() == self.read
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each chunk of ten bytes pays for 2,240 bytes of memory.
    #[test]
    fn long_bytes_take_no_more_memory_than_they_need() {
        let (bytes, limits) = (alloc::vec![7; 20 * CHUNK], Limits::default());
        assert_eq!(Input::of(&bytes, &limits).bytes(9 * CHUNK).unwrap().capacity(), 9 * CHUNK);
        assert!(Input::of(&bytes, &limits).bytes(usize::MAX).is_err());
    }

    #[test]
    fn a_stream_is_read_ahead_as_far_as_the_limit_of_bytes() {
        let mut chunks = 0;
        let mut more = |bytes: &mut Vec<u8>| {
            chunks += 1;
            bytes.extend([0; 10]);
        };
        let limits = Limits { bytes: 30, memory: 0, ..Limits::default() };
        let mut input = Input::from(&mut more, &limits);
        input.bytes(10).unwrap();
        input.hold(3 * 2_240).unwrap();
        let refused = input.hold(1).unwrap_err();
        assert_eq!((refused.at, refused.kind), (10, DecodeErrorKind::Limit("memory")));
        assert_eq!(chunks, 3);
    }
}
