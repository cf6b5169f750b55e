//! Clients that wait for [large removals](crate::db::lazy_free).

use super::Connections;
use super::client::Step;
use super::commands::Call;
use crate::cluster::quorum::Consistency;
use crate::db::Db;
use crate::db::lazy_free::Waiter;

impl Call<'_> {
    /// Returns this client, if it can wait for a removal.
    pub(super) fn waiter(&self) -> Option<Waiter> {
        // Transactions and requests in parts cannot wait, and a quorum confirms only complete ones.
        let session = &self.session;
        let can_wait =
            !session.is_in_transaction && session.walk.is_none() && session.level == Consistency::One;
        can_wait.then_some(Waiter::Client(session.slot, session.id))
    }
}

impl Connections {
    /// Answers the clients whose last large key is gone, and continues with their requests.
    pub(crate) fn resume_lazy_free(&mut self, db: &mut Db) {
        for (slot, id) in std::mem::take(&mut db.lazy_free.finished) {
            let Some(client) = self.clients.get_mut(slot, id) else { continue };
            match &mut client.session.step {
                Some(Step::Remove { large: large @ 2.., .. }) => {
                    *large -= 1;
                    continue;
                }
                Some(Step::Remove { count, .. }) => client.reply.number(*count),
                Some(Step::Flush) => client.reply.ok(),
                _ => continue,
            }
            client.session.step = None;
            // The answer must wait until the last part is on the disk.
            client.session.has_written = true;
            self.clients.replied.push(slot);
            self.unfinished.push(slot);
        }
    }
}
