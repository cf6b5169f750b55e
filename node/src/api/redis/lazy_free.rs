//! The removal of keys with many members, in several turns. Other clients are served in between,
//! and no longer see the key. The client that removes it waits, since after a crash the remaining
//! members would be back.

use super::Connections;
use super::client::{Client, Step};
use super::commands::Call;
use crate::cluster::quorum::Consistency;
use crate::db::Db;

impl Call<'_> {
    /// Starts to remove a key with many members. Returns false if the key can be removed at once.
    pub(super) fn remove_lazily(&mut self, key: &[u8]) -> bool {
        let begins = self.may_free_lazily() && self.db.keys.hide(key);
        if begins {
            self.db.removals.push_back((key.into(), self.session.slot, self.session.id));
        }
        begins
    }

    /// Starts to remove all keys. Returns false if they can be removed at once.
    pub(super) fn flush_lazily(&mut self) -> bool {
        let begins = self.may_free_lazily() && self.db.keys.hide_all();
        if begins {
            self.db.flushing.push((self.session.slot, self.session.id));
            self.session.step = Some(Step::Flush);
        }
        begins
    }

    fn may_free_lazily(&self) -> bool {
        // A transaction and a walk cannot wait, and a quorum confirms only complete requests.
        !self.session.is_in_transaction
            && self.session.walk.is_none()
            && self.session.level == Consistency::One
    }
}

impl Connections {
    /// Removes the next members. Answers the client when the last of its keys is gone.
    pub(crate) fn resume_lazy_free(&mut self, db: &mut Db) {
        if !db.flushing.is_empty() && db.keys.flush_some() {
            for (slot, id) in std::mem::take(&mut db.flushing) {
                self.end_step(slot, id, |client| client.reply.ok());
            }
        }
        // One key at a time, so that the work of a turn stays bounded.
        let Some((key, slot, id)) = db.removals.front().cloned() else { return };
        if !db.keys.remove_some(&key) {
            return;
        }
        db.removals.pop_front();
        // A client that has left gets no answer, but its keys are still removed.
        let is_last = self.clients.get_mut(slot, id).is_some_and(|client| match &mut client.session.step {
            Some(Step::Remove { large, .. }) => {
                *large -= 1;
                *large == 0
            }
            _ => false,
        });
        if is_last {
            self.end_step(slot, id, |client| {
                if let Some(Step::Remove { count, .. }) = client.session.step {
                    client.reply.number(count);
                }
            });
        }
    }

    /// Answers a client that has waited, and continues with its requests.
    fn end_step(&mut self, slot: usize, id: u64, answer: impl FnOnce(&mut Client)) {
        if let Some(client) = self.clients.get_mut(slot, id) {
            answer(client);
            client.session.step = None;
            // The answer must wait until the last part is on the disk.
            client.session.has_written = true;
            self.clients.replied.push(slot);
            self.unfinished.push(slot);
        }
    }
}
