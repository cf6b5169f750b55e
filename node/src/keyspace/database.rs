//! The databases that `SELECT` names. Each is a range of the keys, so replication and storage know
//! nothing of them, and a transaction may span several.
//!
//! ```text
//! database   name       key
//! 0          cart       cart              most keys have no prefix, and are not copied
//! 0          ff a       ff 00 ff a        unless they could be taken for one with a prefix
//! 1          cart       ff 01 cart
//! objects               ff 10 ..          no client can select this one
//! ```

use std::borrow::Cow;
use std::fmt;
use std::ops::Bound::{Excluded, Included, Unbounded};

use rejoin::codec::Packed;

use super::entry::{Blob, Entry, Keys};

/// The first byte of a prefix. It does not occur in UTF-8.
const ESCAPE: u8 = 0xff;

/// A range of the entries of a shard. `len` and `nth` are `O(log n)`.
pub(crate) trait Entries<'a>: ExactSizeIterator<Item = (&'a Blob, &'a Packed<Entry>)> + Clone {}

impl<'a, I: ExactSizeIterator<Item = (&'a Blob, &'a Packed<Entry>)> + Clone> Entries<'a> for I {}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Database(u8);

impl Database {
    pub(crate) const OBJECTS: Self = Database(Self::LAST + 1);
    const LAST: u8 = 15;

    pub(crate) fn new(number: i64) -> Option<Self> {
        u8::try_from(number).ok().filter(|number| *number <= Self::LAST).map(Database)
    }

    /// Returns the databases that clients can select.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (0..=Self::LAST).map(Database)
    }

    /// Returns the database of a key.
    pub(crate) fn of(key: &[u8]) -> Self {
        if let [ESCAPE, number, ..] = key { Self::OBJECTS.min(Database(*number)) } else { Database(0) }
    }

    pub(crate) fn index(self) -> usize {
        self.0.into()
    }

    /// Returns true if the key of a name in this database has a prefix.
    pub(crate) fn has_prefix(self, name: &[u8]) -> bool {
        self.0 != 0 || name.first() == Some(&ESCAPE)
    }

    /// Returns the key of a name in this database.
    pub(crate) fn key(self, name: &[u8]) -> Cow<'_, [u8]> {
        if self.has_prefix(name) { [&[ESCAPE, self.0], name].concat().into() } else { name.into() }
    }

    /// Returns the entries of this database in a shard, after `last` if that is one of its keys.
    pub(crate) fn entries<'a>(self, shard: &'a Keys, last: Option<&Blob>) -> impl Entries<'a> + use<'a> {
        let (first, end) = ([ESCAPE, self.0], [ESCAPE, self.0 + 1]);
        let first = if self.0 == 0 { Unbounded } else { Included(&first[..]) };
        let first = last.filter(|last| Database::of(last) == self).map_or(first, |last| Excluded(&**last));
        shard.range::<[u8]>((first, if self == Self::OBJECTS { Unbounded } else { Excluded(&end[..]) }))
    }
}

/// Returns the entries of a shard in the databases that clients can select.
pub(super) fn selectable(shard: &Keys) -> impl Entries<'_> {
    shard.range::<[u8]>((Unbounded, Excluded(&[ESCAPE, Database::OBJECTS.0][..])))
}

impl fmt::Display for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Returns the name by which clients know a key.
pub(crate) fn name_of(key: &[u8]) -> &[u8] {
    if let [ESCAPE, _, name @ ..] = key { name } else { key }
}
