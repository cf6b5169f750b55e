//! The type of a value, in a few bytes.

use smallvec::SmallVec;

use super::{DecodeError, DecodeErrorKind, Input, Output};

/// A description of a type: see [`Element::shape`](super::Element::shape).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shape {
    bytes: SmallVec<u8, 32>,
    /// FNV-1a in 64 bits. Each delta needs it, and reading new bytes again would take longer.
    hash: u64,
}

impl Default for Shape {
    fn default() -> Self {
        Shape { bytes: SmallVec::new(), hash: 0xCBF2_9CE4_8422_2325 }
    }
}

impl Shape {
    pub(crate) fn of(write: fn(&mut Shape)) -> Self {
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

    pub(super) fn codes(&mut self, codes: &[u8]) {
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
pub(crate) const UNIT: u8 = 0x01;
pub(crate) const BOOL: u8 = 0x02;
pub(crate) const U8: u8 = 0x03;
pub(crate) const U16: u8 = 0x04;
pub(crate) const U32: u8 = 0x05;
pub(crate) const U64: u8 = 0x06;
pub(crate) const U128: u8 = 0x07;
pub(crate) const I8: u8 = 0x08;
pub(crate) const I16: u8 = 0x09;
pub(crate) const I32: u8 = 0x0A;
pub(crate) const I64: u8 = 0x0B;
pub(crate) const I128: u8 = 0x0C;
pub(crate) const F32: u8 = 0x0D;
pub(crate) const F64: u8 = 0x0E;
pub(crate) const CHAR: u8 = 0x0F;
pub(crate) const STRING: u8 = 0x10;
pub(crate) const ARRAY: u8 = 0x11;
pub(crate) const UUID: u8 = 0x12;
pub(crate) const OPTION: u8 = 0x13;
pub(crate) const TUPLE: u8 = 0x14;
pub(crate) const VEC: u8 = 0x15;
pub(crate) const SET: u8 = 0x16;
pub(crate) const MAP: u8 = 0x17;
pub(crate) const ENUM: u8 = 0x18;
pub(crate) const NAMED: u8 = 0x1F;
pub(crate) const REPLICA: u8 = 0x20;
pub(crate) const DOT: u8 = 0x21;
pub(crate) const TICKS: u8 = 0x22;
pub(crate) const STAMP: u8 = 0x23;
pub(crate) const VERSION: u8 = 0x24;
pub(crate) const PLACE: u8 = 0x25;
pub(crate) const ANCHOR: u8 = 0x26;
pub(crate) const DOTS: u8 = 0x30;
pub(crate) const DOT_MAP: u8 = 0x31;
pub(crate) const RECORD: u8 = 0x32;
pub(crate) const SEQ: u8 = 0x33;
pub(crate) const TEXT: u8 = 0x34;
pub(crate) const LIST_OF: u8 = 0x35;
pub(crate) const TREE: u8 = 0x36;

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
