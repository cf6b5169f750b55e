//! Types that are read from their descriptions, for a reader without the Rust type.
//!
//! ```text
//! LwwMap<String, u32>    codes    31       10       30     14 02   22      05
//!                        nodes    DOT_MAP  STRING   DOTS   TUPLE   TICKS   U32
//!                        sizes    6        1        4      3       1       1      the nodes of each type
//! ```
//!
//! The nodes leave out what changes no byte: parts of tuples that take no bytes, and tuples of one
//! part. Otherwise one bit could stand for a value of any size.

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use core::cmp::Ordering;
use core::fmt;

use smallvec::SmallVec;

use super::shape::{
    ANCHOR, ARRAY, DOT_MAP, DOTS, ENUM, LIST_OF, MAP, NAMED, OPTION, RECORD, REPLICA, SEQ, SET, STRING, TEXT,
    TREE, TUPLE, UNIT, UUID, VEC,
};
use super::{DecodeError, DecodeErrorKind, Input, Limits, Output};

/// The maximum lengths of a description and of a name. They bound the cost of comparing fields.
const MAX_TYPE_BYTES: usize = 1 << 12;
const MAX_NAME_BYTES: usize = 1 << 8;

/// The maximum number of nested levels in one description.
const MAX_HEIGHT: u32 = 64;

/// A field of a record: its name *and* its type. Writers that disagree about a type write to two
/// fields, so their data never meets.
#[derive(Clone)]
pub struct Field(Arc<(Box<str>, Types)>);

impl Field {
    pub(super) fn new(name: Box<str>, codes: &[u8]) -> Result<Self, DecodeErrorKind> {
        if name.len() > MAX_NAME_BYTES {
            return Err(DecodeErrorKind::Limit("bytes in the name of a field"));
        }
        Ok(Field(Arc::new((name, Types::parse(codes, Position::Store)?))))
    }

    /// Reads a name and a type that are written in full.
    pub(super) fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let name = super::element::read_text(input)?.into_boxed_str();
        let field = Field::new(name, &read_codes(input)?);
        field.map_err(|kind| input.error(kind))
    }

    pub(crate) fn name(&self) -> &str {
        &self.0.0
    }

    /// Returns the type of the field, as a list of one.
    pub(crate) fn types(&self) -> &Types {
        &self.0.1
    }

    /// Returns the name and the codes of the type, by which fields are sorted.
    pub(crate) fn key(&self) -> (&str, &[u8]) {
        (self.name(), self.types().codes())
    }
}

impl Ord for Field {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        // The records of a column share their fields, and so do the deltas of a conversation.
        if Arc::ptr_eq(&self.0, &other.0) { Ordering::Equal } else { self.key().cmp(&other.key()) }
    }
}

impl PartialOrd for Field {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Field {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Field {}

impl fmt::Debug for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name().fmt(f)
    }
}

/// Types in a row: that of a field, or those of the parts of a variant.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Types {
    codes: Codes,
    nodes: SmallVec<Node, 4>,
    /// The number of nested levels.
    height: u32,
}

type Codes = SmallVec<u8, 16>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Node {
    code: u8,
    /// The number of nodes of this type, which follow one another.
    size: u16,
    /// The length of an array, or the number of parts of a tuple.
    len: u32,
}

/// The place of a type in a description.
#[derive(Clone, Copy, PartialEq)]
enum Position {
    Store,
    Key,
    Value,
}

impl Types {
    /// Reads the types of the parts of a variant.
    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let types = Types::parse(&read_codes(input)?, Position::Value);
        types.map_err(|kind| input.error(kind))
    }

    pub(crate) fn write(codes: &[u8], out: &mut Output<'_>) {
        out.count(codes.len());
        out.put(codes);
    }

    pub(crate) fn codes(&self) -> &[u8] {
        &self.codes
    }

    /// Returns the type that begins with a node.
    pub(crate) fn at(&self, node: usize) -> Type<'_> {
        Type(&self.nodes[node..])
    }

    /// Returns the types whose values take bytes.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Type<'_>> + Clone {
        row(&self.nodes)
    }

    /// Parses one store, or any number of values.
    fn parse(codes: &[u8], position: Position) -> Result<Self, DecodeErrorKind> {
        let mut types = Types { codes: Codes::from(codes), nodes: SmallVec::new(), height: 0 };
        let mut input = Input::of(codes, &Limits::DEFAULT);
        if position == Position::Store {
            types.push(position, 1, &mut input)?;
            return if input.is_at_end() { Ok(types) } else { Err(DecodeErrorKind::Type) };
        }
        while !input.is_at_end() {
            types.push_part(1, &mut input)?;
        }
        Ok(types)
    }

    /// Parses a type, and appends its nodes.
    fn push(&mut self, position: Position, level: u32, input: &mut Input<'_>) -> Result<(), DecodeErrorKind> {
        use Position::{Key, Store, Value};

        if level > MAX_HEIGHT {
            return Err(DecodeErrorKind::Limit("levels"));
        }
        self.height = self.height.max(level);
        let code = input.byte().map_err(|_| DecodeErrorKind::Type)?;
        let parts: &[Position] = match code {
            UNIT..=STRING | ARRAY | UUID | TUPLE | ENUM | REPLICA..=ANCHOR | RECORD | TEXT => &[],
            OPTION | VEC | DOTS | SEQ => &[Value],
            SET => &[Key],
            MAP => &[Key, Value],
            DOT_MAP => &[Key, Store],
            LIST_OF | TREE => &[Store],
            NAMED => return Err(DecodeErrorKind::Value("a type that describes its bytes")),
            _ => return Err(DecodeErrorKind::Newer(format!("the type with the code {code:#04X}"))),
        };
        if (code >= DOTS) != (position == Store) {
            return Err(DecodeErrorKind::Type);
        }
        let has_len = matches!(code, ARRAY | TUPLE);
        let mut len: u32 = if has_len { input.number().map_err(|_| DecodeErrorKind::Type)? } else { 0 };
        let first = self.nodes.len();
        self.nodes.push(Node { code, size: 1, len });
        for part in parts {
            self.push(*part, level + 1, input)?;
        }
        if code == TUPLE {
            len = (0..len).try_fold(0, |kept, _| Ok(kept + u32::from(self.push_part(level + 1, input)?)))?;
        }
        let size = u16::try_from(self.nodes.len() - first).map_err(|_| DecodeErrorKind::Type)?;
        self.nodes[first] = Node { code: if has_len && len == 0 { UNIT } else { code }, size, len };
        // A key in a tuple is written in full, and not relative to the previous one.
        if code == TUPLE && len == 1 && position != Key {
            self.nodes.remove(first);
        }
        Ok(())
    }

    /// Parses a part of a tuple or a variant. Returns true if it takes bytes.
    fn push_part(&mut self, level: u32, input: &mut Input<'_>) -> Result<bool, DecodeErrorKind> {
        let first = self.nodes.len();
        self.push(Position::Value, level, input)?;
        let has_bytes = self.nodes[first].code != UNIT;
        if !has_bytes {
            self.nodes.truncate(first);
        }
        Ok(has_bytes)
    }
}

/// Reads a description, and charges the memory that it takes when it is parsed.
fn read_codes(input: &mut Input<'_>) -> Result<Codes, DecodeError> {
    let n: usize = input.number()?;
    input.check(n <= MAX_TYPE_BYTES, DecodeErrorKind::Limit("bytes in a type"))?;
    input.room::<([usize; 2], Box<str>, Types)>(1)?;
    input.room::<[Node; 2]>(n)?;
    input.fetch(n).map(Codes::from)
}

/// A type: its first node, and all that follow.
#[derive(Clone, Copy)]
pub(crate) struct Type<'a>(&'a [Node]);

impl<'a> Type<'a> {
    pub(crate) fn code(self) -> u8 {
        self.0[0].code
    }

    /// Returns the length of an array, or the number of parts of a tuple.
    pub(crate) fn len(self) -> usize {
        self.0[0].len as usize
    }

    /// Returns the number of nodes.
    pub(crate) fn size(self) -> usize {
        self.0[0].size.into()
    }

    /// Returns the first inner type.
    pub(crate) fn first(self) -> Type<'a> {
        Type(&self.0[1..])
    }

    /// Returns the inner types.
    pub(crate) fn parts(self) -> impl Iterator<Item = Type<'a>> + Clone {
        row(&self.0[1..self.size()])
    }
}

fn row(mut nodes: &[Node]) -> impl Iterator<Item = Type<'_>> + Clone {
    core::iter::from_fn(move || nodes.split_off(..nodes.first()?.size.into()).map(Type))
}

impl Input<'_> {
    /// Runs `read` for data of these types, and counts all their levels.
    ///
    /// Compiled types bound the levels between two records, lists or enums, so only these count as
    /// [entered](Self::enter). A description can have any number of maps and collections there.
    pub(crate) fn below<T>(
        &mut self,
        types: &Types,
        read: impl FnOnce(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<T, DecodeError> {
        self.descend(types)?;
        let value = read(self);
        self.ascend(types);
        value
    }

    /// Counts the levels of some types, like [`below`](Self::below), until [`ascend`](Self::ascend).
    pub(crate) fn descend(&mut self, types: &Types) -> Result<(), DecodeError> {
        let left = self.levels_left.checked_sub(types.height);
        self.levels_left = self.ok(left, DecodeErrorKind::Limit("levels"))?;
        Ok(())
    }

    pub(crate) fn ascend(&mut self, types: &Types) {
        self.levels_left += types.height;
    }
}
