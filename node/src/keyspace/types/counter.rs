//! Strings that are added to. Each increment is an event of its own.
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | adds 1 | adds 2 | 3 more |
//! | sets 100 | adds 5 | 105 |
//! | deletes the key | adds 5 | 5 |

use std::borrow::Cow;

use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::decimal::{float, respelled};
use crate::keyspace::entry::{Entry, Kind, NEVER, Part, StringValue, View, add, rewrite, set};

impl Keyspace {
    /// Adds an integer. Returns the sum.
    pub(crate) fn increment(&mut self, key: &[u8], by: i64) -> Result<i64, Error> {
        let old = self.get(key).map(Entry::view);
        if old.is_some_and(|view| view.kind() != Some(Kind::Text)) {
            return Err(Error::WrongType);
        }
        let sum = old.map_or(Some(0), View::whole).ok_or(Error::NotInteger)?.checked_add(by);
        let sum = sum.ok_or(Error::Overflow)?;
        self.add_to_string(key, (by, None), old.is_none());
        self.notify(b'$', "incrby", key);
        Ok(sum)
    }

    /// Adds a decimal number. Returns the sum, which is exact where a float would be rounded.
    pub(crate) fn increment_float(&mut self, key: &[u8], by: &[u8]) -> Result<Cow<'_, [u8]>, Error> {
        let old = self.text(key)?;
        if !(old.as_deref().map_or(Some(0.0), float).ok_or(Error::NotNumber)?
            + float(by).ok_or(Error::NotNumber)?)
        .is_finite()
        {
            return Err(Error::NotFinite);
        }
        let (by, is_new) = (Part::parse(by), old.is_none());
        match old.filter(|_| by.is_none()).and_then(|old| respelled(&old)) {
            Some(text) => self.write(key, |entry| rewrite(entry, text.into_bytes())),
            None => self.add_to_string(key, (0, by), is_new),
        }
        self.notify(b'$', "incrbyfloat", key);
        Ok(self.text(key)?.unwrap_or_default())
    }

    fn add_to_string(&mut self, key: &[u8], (whole, part): (i64, Option<Part>), is_new: bool) {
        self.update(key, |entry| {
            if whole != 0 || part.is_some() {
                entry.extras.edit(|extras| add(&mut extras.added, whole, part));
            } else if is_new {
                // Adding 0 creates no event, but must create the key.
                set(entry, StringValue::new(&b"0"[..], NEVER));
            }
        });
    }
}
