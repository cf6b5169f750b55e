//! Hashes. Each field is merged like a string, or a counter, of its own.
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | sets `f` | sets `g` | both fields |
//! | sets `f` | removes `f`, or deletes the key | `f` |
//! | adds 1 to `f` | adds 2 to `f` | 3 more |

use rejoin::kernel::Handle;

use super::parts;
use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::decimal::{float, respelled};
use crate::keyspace::entry::{Collections, Field, Part, Value, View, add, set_field, view};

impl Keyspace {
    /// Returns the value of a field.
    pub(crate) fn field(&self, key: &[u8], field: &[u8]) -> Result<Option<Value<'_>>, Error> {
        Ok(self.hash(key)?.and_then(|hash| hash.get(field)).map(Field::value))
    }

    /// Sets fields to values. Returns the number of new ones.
    pub(crate) fn set_fields(&mut self, key: &[u8], pairs: &[[&[u8]; 2]]) -> Result<usize, Error> {
        let (is_hash, mut new) = (|old: View<'_>| old.hash().is_some(), 0);
        for pairs in parts(key, pairs) {
            new += self.update_collection(key, is_hash, |more| {
                let before = more.hash.len();
                pairs.iter().for_each(|[field, value]| set_field(&mut more.hash, field, *value));
                more.hash.len() - before
            })?;
        }
        self.notify(b'h', "hset", key);
        Ok(new)
    }

    /// Removes fields. Returns the number of those that were in the hash.
    pub(crate) fn remove_fields(&mut self, key: &[u8], fields: &[&[u8]]) -> Result<usize, Error> {
        if self.hash(key)?.is_none() {
            return Ok(0);
        }
        let count =
            self.change_members(key, |more| fields.iter().filter(|field| more.hash.remove(**field)).count());
        if count > 0 {
            self.notify_removal(b'h', "hdel", key);
        }
        Ok(count)
    }

    /// Adds an integer to a field. Returns the sum.
    pub(crate) fn increment_field(&mut self, key: &[u8], field: &[u8], by: i64) -> Result<i64, Error> {
        let sum = self.try_update(key, |entry| {
            let hash = view(entry).hash();
            if hash.is_none() && view(entry).kind().is_some() {
                return Err(Error::WrongType);
            }
            let old = hash.and_then(|hash| hash.get(field));
            let sum = old.map_or(Some(0), Field::whole).ok_or(Error::FieldNotInteger)?.checked_add(by);
            let (sum, is_new) = (sum.ok_or(Error::Overflow)?, old.is_none());
            entry.more.edit(|more| add_to_field(more, field, (by, None), is_new));
            Ok(sum)
        })?;
        self.note_increment(key, Some(field));
        self.notify(b'h', "hincrby", key);
        Ok(sum)
    }

    /// Adds a decimal number to a field. Returns the sum, which is exact where a float would be rounded.
    pub(crate) fn increment_field_float(
        &mut self,
        key: &[u8],
        field: &[u8],
        by: &[u8],
    ) -> Result<Value<'_>, Error> {
        let old = self.field(key, field)?;
        if !(old.as_ref().map_or(Some(0.0), |old| float(old.start())).ok_or(Error::FieldNotNumber)?
            + float(by).ok_or(Error::NotNumber)?)
        .is_finite()
        {
            return Err(Error::NotFinite);
        }
        let (by, is_new) = (Part::parse(by), old.is_none());
        match old.filter(|_| by.is_none()).and_then(|old| respelled(old.start())) {
            Some(text) => {
                self.update_members(key, |more| set_field(&mut more.hash, field, text.into_bytes()))
            }
            None => self.update_members(key, |more| add_to_field(more, field, (0, by), is_new)),
        }
        self.note_increment(key, Some(field));
        self.notify(b'h', "hincrbyfloat", key);
        Ok(self.field(key, field)?.unwrap_or_default())
    }
}

fn add_to_field(
    more: &mut Handle<'_, Collections>,
    field: &[u8],
    (whole, part): (i64, Option<Part>),
    is_new: bool,
) {
    if whole != 0 || part.is_some() || is_new {
        more.hash.entry(field.into()).added.edit(|added| add(added, whole, part));
    }
}
