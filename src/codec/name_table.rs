//! Small numbers in place of repeated names, for bytes that are read within one conversation.
//!
//! ```text
//! writer   NameTable   name -> number, in order of first use; one for all peers
//! reader   Directory   number -> name, as far as the peer has defined them; one for each peer
//! name     the id of a replica; or a field of a record, with its type
//! number   from 1 on; 0 is the base of times: the first time that was written
//! ```
//!
//! The bytes do not depend on the peer: a link sends each peer the [names](NameTable::write_names)
//! that it does not know yet, and then the same bytes to all. A name without a number is written in
//! full, after a 0. So a full table costs bytes, and has no other effect.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use smallvec::SmallVec;

use super::described::{Field, Types};
use super::element::{read_text, write_text};
use super::{DecodeError, DecodeErrorKind, Input, Limits, Output, Shape};
use crate::causality::ReplicaId;

/// The numbers of a name table that some bytes need, sorted. Those of a write to nested records fit inline.
pub(crate) type Numbers = SmallVec<u16, 8>;

/// The maximum numbers of numbered names, of fields among them, and of bytes in a field. They bound
/// the memory that a peer can make a reader use.
const MAX_NAMES: usize = 1 << 14;
const MAX_FIELDS: usize = 1 << 9;
const MAX_FIELD_BYTES: usize = 1 << 8;
/// The maximum number of characters of an unknown field in an error.
const MAX_SHOWN: usize = 64;

/// The number of the base of times.
const BASE: u32 = 0;
/// The latest base, in the year 2039, so that one wrong clock does not make all other times long.
const LATEST_BASE: u64 = 1 << 41;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Name {
    Replica(ReplicaId),
    Field(Box<(Box<str>, Shape)>),
}

/// The addresses of the name of a declared field, and of the function that describes its type. Equal
/// addresses mean equal fields, which saves describing and comparing the type in each delta.
type Address = (usize, usize, usize);

fn address(name: &'static str, shape: fn(&mut Shape)) -> Address {
    (name.as_ptr().addr(), name.len(), shape as usize)
}

/// The writer's side: the numbers of names, and the base of times in milliseconds.
#[derive(Debug, Default)]
pub(crate) struct NameTable {
    /// The names with the numbers from 1 on.
    names: Vec<Name>,
    replicas: BTreeMap<ReplicaId, u32>,
    /// The last replica that was looked up, which is usually the one that writes here, and its
    /// number.
    last: Option<(ReplicaId, u32)>,
    /// The numbers of the fields, sorted by name and type.
    fields: Vec<u32>,
    /// The numbers of the declared fields among them, sorted by address.
    declared: Vec<(Address, u32)>,
    base: Option<u64>,
}

impl NameTable {
    /// Returns the number of names with a number.
    pub(crate) fn len(&self) -> usize {
        self.names.len()
    }

    /// Returns true if the base of times is set.
    pub(crate) fn has_base(&self) -> bool {
        self.base.is_some()
    }

    /// Removes the numbers that were given after there were `len`, for bytes that were discarded.
    pub(crate) fn truncate(&mut self, len: usize) {
        // The last replica may be one whose number is removed.
        self.last = None;
        self.fields.retain(|number| *number as usize <= len);
        self.declared.retain(|(_, number)| *number as usize <= len);
        for name in self.names.drain(len..) {
            if let Name::Replica(id) = name {
                self.replicas.remove(&id);
            }
        }
    }

    /// Returns the number of a replica, which gets one if it has none; `None` when all are taken.
    #[inline]
    fn replica(&mut self, id: ReplicaId) -> Option<u32> {
        match self.last {
            Some((last, number)) if last == id => Some(number),
            _ => self.find(id),
        }
    }

    fn find(&mut self, id: ReplicaId) -> Option<u32> {
        let number = if let Some(number) = self.replicas.get(&id) {
            *number
        } else {
            let number = self.give(|| Name::Replica(id))?;
            self.replicas.insert(id, number);
            number
        };
        self.last = Some((id, number));
        Some(number)
    }

    /// Returns the number of a field, as of a replica.
    fn field(&mut self, name: &str, codes: &[u8]) -> Option<u32> {
        let key = |number: &u32| match self.name(*number) {
            Some(Name::Field(field)) => Some((&*field.0, field.1.bytes())),
            _ => None,
        };
        let at = match self.fields.binary_search_by_key(&Some((name, codes)), key) {
            Ok(at) => return Some(self.fields[at]),
            Err(at) => at,
        };
        // A field beyond the bounds of a reader is written in full.
        if self.fields.len() == MAX_FIELDS || name.len() + codes.len() > MAX_FIELD_BYTES {
            return None;
        }
        let mut shape = Shape::default();
        shape.codes(codes);
        let number = self.give(|| Name::Field(Box::new((name.into(), shape))))?;
        self.fields.insert(at, number);
        Some(number)
    }

    /// Returns the number of a field that `record!` has declared.
    fn declared_field(&mut self, name: &'static str, shape: fn(&mut Shape)) -> Option<u32> {
        let address = address(name, shape);
        let at = match self.declared.binary_search_by_key(&address, |(address, _)| *address) {
            Ok(at) => return Some(self.declared[at].1),
            Err(at) => at,
        };
        let number = self.field(name, Shape::of(shape).bytes())?;
        self.declared.insert(at, (address, number));
        Some(number)
    }

    fn give(&mut self, name: impl FnOnce() -> Name) -> Option<u32> {
        // A name without a number costs bytes, and nothing else: it is written in full each time.
        if self.names.len() == MAX_NAMES {
            return None;
        }
        self.names.push(name());
        u32::try_from(self.names.len()).ok()
    }

    fn name(&self, number: u32) -> Option<&Name> {
        self.names.get((number as usize).checked_sub(1)?)
    }

    /// Returns the meanings of these numbers, to read the bytes again that were written here.
    pub(crate) fn directory(&self, numbers: &[u16]) -> Directory {
        // A few names suffice to read one delta, and the table may have thousands.
        let mut directory = Directory { base: self.base, ..Directory::default() };
        for number in numbers.iter().copied().map(u32::from) {
            let Some(name) = self.name(number).cloned() else { continue };
            directory.insert(number, name);
        }
        directory
    }

    /// Writes the meanings of these numbers, for [`Input::read_names`]. Numbers that were never
    /// given are left out.
    pub(crate) fn write_names(&self, numbers: &[impl Copy + Into<u32>], out: &mut Output<'_>) {
        let numbers = numbers.iter().map(|number| (*number).into());
        let is_given = |number: &u32| {
            if *number == BASE { self.base.is_some() } else { self.name(*number).is_some() }
        };
        out.count(numbers.clone().filter(is_given).count());
        for number in numbers {
            match self.name(number) {
                Some(Name::Replica(id)) => {
                    out.number(number << 1);
                    out.put(&id.as_u128().to_be_bytes());
                }
                Some(Name::Field(field)) => {
                    out.number(number << 1 | 1);
                    write_text(&field.0, out);
                    field.1.write(out);
                }
                None => {
                    if let Some(base) = self.base.filter(|_| number == BASE) {
                        out.number(BASE);
                        out.number(base);
                    }
                }
            }
        }
    }
}

/// The reader's side: the names that the peer has defined.
#[derive(Clone, Debug, Default)]
pub(crate) struct Directory {
    names: BTreeMap<u32, Name>,
    fields: usize,
    /// The fields that were read without their Rust types. All records that they occur in share them.
    described: BTreeMap<u32, Field>,
    /// The declared fields that numbers were found to mean, sorted.
    declared: Vec<(u32, Address)>,
    base: Option<u64>,
}

impl Directory {
    /// Returns the number of defined names.
    pub(crate) fn len(&self) -> usize {
        self.names.len()
    }

    /// Defines a number. Returns false if no name table gives such a number, or if it is already
    /// defined.
    fn insert(&mut self, number: u32, name: Name) -> bool {
        if let Name::Field(field) = &name {
            // A name table has the same bounds, so an honest peer never exceeds them.
            if self.fields == MAX_FIELDS || field.0.len() + field.1.bytes().len() > MAX_FIELD_BYTES {
                return false;
            }
            self.fields += 1;
        }
        (1..=MAX_NAMES).contains(&(number as usize)) && self.names.insert(number, name).is_none()
    }

    /// Returns the index of the field that a number means.
    fn declared_field(
        &mut self,
        number: u32,
        fields: impl Iterator<Item = (&'static str, fn(&mut Shape))> + Clone,
    ) -> Result<usize, DecodeErrorKind> {
        let first = self.declared.partition_point(|(other, _)| *other < number);
        // Several types of records may have the same field.
        let mut known = self.declared[first..].iter().take_while(|(other, _)| *other == number);
        let addresses = fields.clone().map(|(name, shape)| address(name, shape));
        if let Some(at) = known.find_map(|(_, known)| addresses.clone().position(|it| it == *known)) {
            return Ok(at);
        }
        let Some(Name::Field(field)) = self.names.get(&number) else { return Err(DecodeErrorKind::Name) };
        let (name, defined) = &**field;
        // The peer has defined the name for a field that this code may not have.
        let found = fields.enumerate().find(|(_, (known, _))| *known == &**name);
        let (at, (name, shape)) = found.ok_or_else(|| unknown_field(name))?;
        if Shape::of(shape) != *defined {
            return Err(DecodeErrorKind::Type);
        }
        self.declared.insert(first, (number, address(name, shape)));
        Ok(at)
    }
}

impl<'a> Output<'a> {
    /// Creates an output that continues after `bytes`. Names are written as their numbers in
    /// `name_table`, and times relative to its base.
    pub(crate) fn within(bytes: Vec<u8>, name_table: &'a mut NameTable) -> Self {
        Output { name_table: Some(name_table), ..Output::after(bytes) }
    }

    /// Returns the numbers that were written since the last call.
    pub(crate) fn used(&mut self) -> Numbers {
        let mut used = core::mem::take(&mut self.used);
        // Most writes name their own replica, and nothing else.
        if used.len() > 1 {
            used.sort_unstable();
            used.dedup();
        }
        used
    }

    /// Records that the following bytes name a replica.
    pub(crate) fn will_name(&mut self, id: ReplicaId) {
        if let Some(number) = self.name_table.as_mut().and_then(|name_table| name_table.replica(id)) {
            self.uses(number);
        }
    }

    /// Writes a number, or 0 if the name follows in full. Returns true for a number.
    fn name(&mut self, number: Option<u32>) -> bool {
        self.number(number.unwrap_or(0));
        number.map(|number| self.uses(number)).is_some()
    }

    fn uses(&mut self, number: u32) {
        let number = u16::try_from(number).expect("there are at most `MAX_NAMES`");
        // This skips repetitions in a row. `used` removes the others.
        if self.used.last() != Some(&number) {
            self.used.push(number);
        }
    }

    /// Returns the base in milliseconds for a time, if a difference is short.
    pub(super) fn base_of(&mut self, millis: u64) -> Option<u64> {
        // Outside of a conversation, a delta has a fixed base, and a state has none.
        let Some(name_table) = &mut self.name_table else { return self.base };
        let base = *name_table.base.get_or_insert(millis.min(LATEST_BASE));
        self.uses(BASE);
        Some(base)
    }

    /// Returns true for a delta in format 2, and within a conversation.
    pub(super) fn is_compact(&self) -> bool {
        self.base.is_some() || self.name_table.is_some()
    }

    pub(super) fn replica(&mut self, id: ReplicaId) {
        // Outside of a conversation nothing precedes the id. In one, a 0 does if the id has no
        // number.
        let number = self.name_table.as_mut().map(|name_table| name_table.replica(id));
        if !number.is_some_and(|number| self.name(number)) {
            self.put(&id.as_u128().to_be_bytes());
        }
    }

    /// Writes the name and the type of the next field of a record.
    pub(crate) fn field(&mut self, name: &str, codes: &[u8]) {
        let number = self.name_table.as_mut().map(|name_table| name_table.field(name, codes));
        if !number.is_some_and(|number| self.name(number)) {
            write_text(name, self);
            Types::write(codes, self);
        }
    }

    /// Does the same for a field that `record!` has declared.
    pub(crate) fn declared_field(&mut self, name: &'static str, shape: fn(&mut Shape)) {
        match self.name_table.as_mut().and_then(|name_table| name_table.declared_field(name, shape)) {
            Some(number) => _ = self.name(Some(number)),
            None => self.field(name, Shape::of(shape).bytes()),
        }
    }
}

/// Returns the error for an unknown field. Links keep it, so it has only the beginning of a long
/// name.
#[cold]
fn unknown_field(name: &str) -> DecodeErrorKind {
    let name: String = name.chars().take(MAX_SHOWN).collect();
    DecodeErrorKind::Newer(format!("the field `{name}`"))
}

impl<'a> Input<'a> {
    /// Creates an input like [`of`](Self::of), for bytes that were written [within](Output::within)
    /// the name table that `directory` describes.
    pub(crate) fn within(bytes: &'a [u8], limits: &Limits, directory: &'a mut Directory) -> Self {
        let mut input = Input::of(bytes, limits);
        input.directory = Some(directory);
        input
    }

    /// Reads [names](NameTable::write_names) for the following bytes.
    pub(crate) fn read_names(&mut self) -> Result<(), DecodeError> {
        for _ in 0..self.count()? {
            let number: u32 = self.number()?;
            if number == BASE {
                let base: u64 = self.number()?;
                // With another base, all times that follow would change their meaning.
                let is_new = self.directory.as_mut().is_some_and(|names| names.base.replace(base).is_none());
                self.check(is_new, DecodeErrorKind::Name)?;
                continue;
            }
            let name = if number & 1 == 0 {
                Name::Replica(ReplicaId::from_u128(u128::from_be_bytes(self.array()?)))
            } else {
                Name::Field(Box::new((
                    read_text(self)?.into_boxed_str(),
                    Shape::read(MAX_FIELD_BYTES, self)?,
                )))
            };
            let is_new = self.directory.as_mut().is_some_and(|names| names.insert(number >> 1, name));
            self.check(is_new, DecodeErrorKind::Name)?;
        }
        Ok(())
    }

    /// Returns the base of times in milliseconds, if they are written as differences.
    pub(super) fn base(&self) -> Result<Option<u64>, DecodeError> {
        match &self.directory {
            None => Ok(self.base),
            Some(directory) => self.ok(directory.base, DecodeErrorKind::Name).map(Some),
        }
    }

    /// Returns true for a delta in format 2, and within a conversation.
    pub(super) fn is_compact(&self) -> bool {
        self.base.is_some() || self.directory.is_some()
    }

    /// Reads a number, and returns its meaning; nothing if the name follows in full.
    #[inline]
    fn name(&mut self) -> Result<Option<&Name>, DecodeError> {
        if self.directory.is_none() { Ok(None) } else { self.known_name() }
    }

    fn known_name(&mut self) -> Result<Option<&Name>, DecodeError> {
        let number: u32 = self.number()?;
        if number == 0 {
            return Ok(None);
        }
        let name = self.directory.as_ref().and_then(|directory| directory.names.get(&number));
        self.ok(name, DecodeErrorKind::Name).map(Some)
    }

    #[inline]
    pub(super) fn replica(&mut self) -> Result<ReplicaId, DecodeError> {
        match self.name()? {
            None => self.array().map(u128::from_be_bytes).map(ReplicaId::from_u128),
            Some(Name::Replica(id)) => Ok(*id),
            Some(Name::Field(_)) => Err(self.error(DecodeErrorKind::Name)),
        }
    }

    /// Reads the next field of a record, whatever its name and type.
    pub(crate) fn any_field(&mut self) -> Result<Field, DecodeError> {
        let number: u32 = if self.directory.is_some() { self.number()? } else { 0 };
        let Some(directory) = self.directory.as_mut().filter(|_| number > 0) else {
            return Field::read(self);
        };
        if let Some(field) = directory.described.get(&number) {
            return Ok(field.clone());
        }
        let field = match directory.names.get(&number) {
            Some(Name::Field(field)) => Field::new(field.0.clone(), field.1.bytes()),
            _ => Err(DecodeErrorKind::Name),
        };
        let field = field.inspect(|field| _ = directory.described.insert(number, field.clone()));
        field.map_err(|kind| self.error(kind))
    }

    /// Reads which of these fields of a record comes next. Returns its index.
    pub(super) fn field(
        &mut self,
        fields: impl Iterator<Item = (&'static str, fn(&mut Shape))> + Clone,
    ) -> Result<usize, DecodeError> {
        let number: u32 = if self.directory.is_some() { self.number()? } else { 0 };
        if let Some(directory) = self.directory.as_mut().filter(|_| number > 0) {
            return directory.declared_field(number, fields).map_err(|kind| self.error(kind));
        }
        // The field has no number, or these bytes are not part of a conversation.
        let name = read_text(self)?;
        let Some((at, (_, shape))) = fields.enumerate().find(|(_, (known, _))| *known == name) else {
            return Err(self.error(unknown_field(&name)));
        };
        Shape::of(shape).check(self).map(|()| at)
    }
}

#[cfg(test)]
mod tests;
