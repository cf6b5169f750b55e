//! Strings: a text or bytes.
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | sets `a` | sets `b` | the later one, by clock |
//! | sets `a` | deletes the key | `a` |

use rejoin::Version;

use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::{NEVER, StringValue, rewrite, set};

impl Keyspace {
    /// Replaces a value of any type by a string.
    pub(crate) fn set_string(&mut self, key: &[u8], value: StringValue) {
        let expires_at = value.expires_at();
        self.write(key, |entry| set(entry, value));
        self.notify_set(key, expires_at);
    }

    /// Sets a string in place of the values that a token covers. Others stay as its siblings.
    pub(crate) fn set_string_over(
        &mut self,
        key: &[u8],
        value: StringValue,
        token: &Version,
    ) -> Result<(), Error> {
        // No client has read what is left of an invisible value, and it must not become visible again.
        if !self.has(key) {
            self.set_string(key, value);
            return Ok(());
        }
        let expires_at = value.expires_at();
        self.write_within(key, token, |entry| set(entry, value))?;
        self.notify_set(key, expires_at);
        Ok(())
    }

    fn notify_set(&mut self, key: &[u8], expires_at: u64) {
        self.notify(b'$', "set", key);
        if expires_at != NEVER {
            self.notify(b'g', "expire", key);
        }
    }

    /// Replaces a string by one that was made from it. The expiry stays.
    pub(crate) fn rewrite_string(&mut self, key: &[u8], bytes: Vec<u8>, event: &'static str) {
        self.write(key, |entry| rewrite(entry, bytes));
        self.notify(b'$', event, key);
    }
}
