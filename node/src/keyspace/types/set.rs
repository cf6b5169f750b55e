//! Sets of strings.
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | adds `a` | adds `b` | `a` and `b` |
//! | adds `a` | removes `a`, or deletes the key | `a` |

use super::parts;
use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::Blob;

impl Keyspace {
    /// Adds members. Returns the number of new ones.
    pub(crate) fn add_members(&mut self, key: &[u8], members: &[&[u8]]) -> Result<usize, Error> {
        let old = self.set(key)?.filter(|_| self.is_sequential);
        if old.is_some_and(|old| members.iter().all(|member| old.contains(*member))) {
            return Ok(0);
        }
        // Members that are already present are added again. Otherwise a concurrent removal on another
        // node would remove them.
        let mut new = 0;
        for members in parts(key, members) {
            new += self.change_members(key, |more| {
                let before = more.set.len();
                more.set.extend(members.iter().map(|member| Blob::from(*member)));
                more.set.len() - before
            });
        }
        if new > 0 {
            self.notify(b's', "sadd", key);
        }
        Ok(new)
    }

    /// Removes members. Returns the number of those that were in the set.
    pub(crate) fn remove_members(
        &mut self,
        key: &[u8],
        members: &[&[u8]],
        event: &'static str,
    ) -> Result<usize, Error> {
        if self.set(key)?.is_none() || members.is_empty() {
            return Ok(0);
        }
        let count = self
            .change_members(key, |more| members.iter().filter(|member| more.set.remove(**member)).count());
        if count > 0 {
            self.notify_removal(b's', event, key);
        }
        Ok(count)
    }

    /// Replaces a value of any type by a set. There are no empty sets, so the key may be deleted.
    pub(crate) fn store_set(&mut self, key: &[u8], members: Vec<Blob>, event: &'static str) {
        if members.is_empty() {
            return self.store_nothing(key);
        }
        self.store(key, move |keys, key, seen| {
            keys.replace_seen(key, seen, |entry| entry.more.edit(|more| more.set.extend(members)));
            keys.notify(b's', event, key);
        });
    }
}
