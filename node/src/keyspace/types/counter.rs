//! Strings that are added to. Each increment is an event of its own.
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | adds 1 | adds 2 | 3 more |
//! | sets 100 | adds 5 | 105 |
//! | deletes the key | adds 5 | 5 |

use std::borrow::Cow;

use rejoin::kernel::Handle;

use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::decimal::respelled;
use crate::keyspace::entry::{Entry, Kind, Part, add, rewrite, view};

impl Keyspace {
    /// Adds an integer. Returns the sum.
    pub(crate) fn increment(&mut self, key: &[u8], by: i64) -> Result<i64, Error> {
        let sum = self.try_update(key, |entry| {
            let old = match view(entry).kind() {
                None => 0,
                Some(Kind::Text) => view(entry).whole().ok_or(Error::NotInteger)?,
                Some(_) => return Err(Error::WrongType),
            };
            let sum = old.checked_add(by).ok_or(Error::Overflow)?;
            add_to_string(entry, by, None);
            Ok(sum)
        })?;
        self.note_increment(key, None);
        self.notify(b'$', "incrby", key);
        Ok(sum)
    }

    /// Adds a decimal number. Returns the sum, which is exact where a float would be rounded.
    pub(crate) fn increment_float(&mut self, key: &[u8], by: &[u8]) -> Result<Cow<'_, [u8]>, Error> {
        let old = self.text(key)?;
        let by = Part::for_sum(old.as_deref().unwrap_or(b"0"), by)?;
        match old.filter(|_| by.is_none()).and_then(|old| respelled(&old)) {
            Some(text) => self.write(key, |entry| rewrite(entry, text.into_bytes())),
            None => self.update(key, |entry| add_to_string(entry, 0, by)),
        }
        self.note_increment(key, None);
        self.notify(b'$', "incrbyfloat", key);
        Ok(self.text(key)?.unwrap_or_default())
    }
}

fn add_to_string(entry: &mut Handle<'_, Entry>, whole: i64, part: Option<Part>) {
    if whole != 0 || part.is_some() || view(entry).kind().is_none() {
        entry.extras.edit(|extras| add(&mut extras.added, whole, part));
    }
}
