//! The type of a value, in a few bytes.

use smallvec::SmallVec;

use super::{DecodeError, DecodeErrorKind, Input, Output};

/// A description of a type: see [`Element::shape`](super::Element::shape).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shape {
    bytes: SmallVec<[u8; 32]>,
    /// FNV-1a in 64 bits. Each delta needs it, and reading new bytes again would take longer.
    hash: u64,
}

impl Default for Shape {
    fn default() -> Self {
        Shape { bytes: SmallVec::new(), hash: 0xCBF2_9CE4_8422_2325 }
    }
}

impl Shape {
    pub(super) fn of(write: fn(&mut Shape)) -> Self {
        let mut shape = Shape::default();
        write(&mut shape);
        shape
    }

    /// Adds the name of your own type. Variable parts, such as type parameters, come after it.
    pub fn name(&mut self, name: &str) {
        self.code(NAMED);
        self.number(name.len() as u64);
        self.codes(name.as_bytes());
    }

    pub(crate) fn code(&mut self, code: u8) {
        self.bytes.push(code);
        self.hash = (self.hash ^ u64::from(code)).wrapping_mul(0x0100_0000_01B3);
    }

    fn codes(&mut self, codes: &[u8]) {
        codes.iter().for_each(|code| self.code(*code));
    }

    pub(super) fn number(&mut self, mut n: u64) {
        while n >= 0x80 {
            self.code(n.to_le_bytes()[0] | 0x80);
            n >>= 7;
        }
        self.code(n.to_le_bytes()[0]);
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns a hash of a description, where that is too long, with both halves combined.
    pub(super) fn hash_of(write: fn(&mut Shape)) -> [u8; 4] {
        let mut shape = Shape::default();
        write(&mut shape);
        let [a, b, c, d, ..] = (shape.hash >> 32 ^ shape.hash).to_le_bytes();
        [a, b, c, d]
    }

    pub(super) fn write(&self, out: &mut Output<'_>) {
        out.count(self.bytes.len());
        out.put(&self.bytes);
    }

    /// Reads the description of any type, of at most `max_bytes` bytes.
    pub(super) fn read(max_bytes: usize, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let n: usize = input.number()?;
        input.check(n <= max_bytes, DecodeErrorKind::Type)?;
        let mut shape = Shape::default();
        shape.codes(&input.bytes(n)?);
        Ok(shape)
    }

    /// Checks that the input has this type.
    pub(super) fn check(&self, input: &mut Input<'_>) -> Result<(), DecodeError> {
        let n: usize = input.number()?;
        // A type of another length is refused before its bytes are read.
        let is_same = n == self.bytes.len() && input.is_next(&self.bytes)?;
        input.check(is_same, DecodeErrorKind::Type)
    }
}

// These codes are stored with each state, so none of them may ever change. Each stands for one
// encoding: types that share a code have the same bytes, also as keys and in columns.
pub(super) const UNIT: u8 = 0x01;
pub(super) const BOOL: u8 = 0x02;
pub(super) const U8: u8 = 0x03;
pub(super) const U16: u8 = 0x04;
pub(super) const U32: u8 = 0x05;
pub(super) const U64: u8 = 0x06;
pub(super) const U128: u8 = 0x07;
pub(super) const I8: u8 = 0x08;
pub(super) const I16: u8 = 0x09;
pub(super) const I32: u8 = 0x0A;
pub(super) const I64: u8 = 0x0B;
pub(super) const I128: u8 = 0x0C;
pub(super) const F32: u8 = 0x0D;
pub(super) const F64: u8 = 0x0E;
pub(super) const CHAR: u8 = 0x0F;
pub(super) const STRING: u8 = 0x10;
pub(super) const ARRAY: u8 = 0x11;
pub(super) const UUID: u8 = 0x12;
pub(super) const OPTION: u8 = 0x13;
pub(super) const TUPLE: u8 = 0x14;
pub(super) const VEC: u8 = 0x15;
pub(super) const SET: u8 = 0x16;
pub(super) const MAP: u8 = 0x17;
pub(super) const ENUM: u8 = 0x18;
pub(super) const NAMED: u8 = 0x1F;
pub(super) const REPLICA: u8 = 0x20;
pub(super) const DOT: u8 = 0x21;
pub(super) const TICKS: u8 = 0x22;
pub(super) const STAMP: u8 = 0x23;
pub(super) const VERSION: u8 = 0x24;
pub(super) const PLACE: u8 = 0x25;
pub(super) const ANCHOR: u8 = 0x26;
pub(super) const DOTS: u8 = 0x30;
pub(super) const DOT_MAP: u8 = 0x31;
pub(super) const RECORD: u8 = 0x32;
pub(super) const SEQ: u8 = 0x33;
pub(super) const TEXT: u8 = 0x34;
pub(super) const LIST_OF: u8 = 0x35;
pub(super) const TREE: u8 = 0x36;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_seven_bits_in_a_byte() {
        for (n, bytes) in [(0x7F, &[0x7F][..]), (0x80, &[0x80, 1]), (0x1FF, &[0xFF, 3])] {
            let mut shape = Shape::default();
            shape.number(n);
            assert_eq!(shape.bytes(), bytes, "{n:#x}");
        }
    }
}
