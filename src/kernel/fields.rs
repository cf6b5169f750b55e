//! Serde for the changes of records: the fields that changed, by name.
//!
//! A record may contain itself, by way of a map, and the bytes determine its depth. So
//! [`ReadChange`] passes the number of records that may still be nested from change to change.

use alloc::collections::BTreeSet;
use alloc::string::String;
use core::fmt;
use core::marker::PhantomData;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, Visitor};

/// The maximum nesting depth of records, as in the binary format.
const MAX_RECORD_DEPTH: u32 = 64;

/// A change that may contain records.
pub trait ReadChange<'de>: Sized {
    /// Reads the change, if at most `records` records are nested.
    #[allow(clippy::missing_errors_doc, reason = "only called within the crate")]
    fn read_change<D: Deserializer<'de>>(deserializer: D, records: u32) -> Result<Self, D::Error>;
}

/// Reads a change in which at most a given number of records are nested.
#[derive(Debug)]
pub struct Within<C>(u32, PhantomData<C>);

impl<C> Within<C> {
    /// Creates a reader for at most `records` nested records.
    pub fn new(records: u32) -> Self {
        Within(records, PhantomData)
    }
}

impl<C> Clone for Within<C> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<C> Copy for Within<C> {}

impl<'de, C: ReadChange<'de>> DeserializeSeed<'de> for Within<C> {
    type Value = C;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<C, D::Error> {
        C::read_change(deserializer, self.0)
    }
}

/// Reads a change that is in no record.
#[allow(clippy::missing_errors_doc, reason = "only called by code that `record!` writes")]
pub fn read_whole<'de, D: Deserializer<'de>, C: ReadChange<'de>>(deserializer: D) -> Result<C, D::Error> {
    C::read_change(deserializer, MAX_RECORD_DEPTH)
}

/// The implementation that `record!` writes for each record.
pub trait ReadFields<'de>: Default {
    /// The names of the fields.
    const NAMES: &'static [&'static str];

    /// Reads the value of the field `name`, which is one of `NAMES`.
    #[allow(clippy::missing_errors_doc, reason = "only called in this file")]
    fn read<A: MapAccess<'de>>(&mut self, name: &str, map: &mut A, records: u32) -> Result<(), A::Error>;
}

/// Reads fields in any order. Missing fields stay empty, and unknown ones are refused.
impl<'de, C: ReadFields<'de>> ReadChange<'de> for C {
    fn read_change<D: Deserializer<'de>>(deserializer: D, records: u32) -> Result<C, D::Error> {
        struct Fields<C>(u32, PhantomData<C>);

        impl<'de, C: ReadFields<'de>> Visitor<'de> for Fields<C> {
            type Value = C;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the changed fields of a record")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<C, A::Error> {
                let (mut fields, mut read) = (C::default(), BTreeSet::new());
                while let Some(name) = map.next_key::<String>()? {
                    // A skipped field would lose its facts, and a missing fact with a known event
                    // means that it was removed.
                    if !C::NAMES.contains(&name.as_str()) {
                        return Err(A::Error::unknown_field(&name, C::NAMES));
                    }
                    fields.read(&name, &mut map, self.0)?;
                    // The second value would replace the facts of the first one.
                    if !read.insert(name) {
                        return Err(A::Error::custom("a field comes twice"));
                    }
                }
                Ok(fields)
            }
        }

        // A few bytes for each level could exhaust the stack.
        let Some(inside) = records.checked_sub(1) else {
            return Err(D::Error::custom("records are nested too deep"));
        };
        deserializer.deserialize_map(Fields(inside, PhantomData))
    }
}
