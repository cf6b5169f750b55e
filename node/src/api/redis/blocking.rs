//! Clients that wait for members of a key, such as those with `BLPOP`.
//!
//! ```text
//! awaited    queue -> (7, slot 2), (9, slot 0)      the waits for each key, the longest first
//! ready      queue                                  keys to which somebody has written
//! ```

use super::client::{Clients, Session, Waiting};
use super::commands::{Call, find};
use super::consistency::{borrowed, confirm, shards_of_request};
use crate::cluster::quorum::Consistency;
use crate::db::Db;
use crate::keyspace::entry::Blob;

impl Db {
    /// Lets a client wait until one of the keys has members. A request that is tried again keeps
    /// its rank and its timeout.
    pub(super) fn wait(&mut self, session: &mut Session, request: &[&[u8]], keys: &[&[u8]], until: u64) {
        let (number, until) = session.tried.take().unwrap_or_else(|| {
            self.last_wait += 1;
            (self.last_wait, until)
        });
        let keys: Vec<Blob> = keys.iter().map(|key| (*key).into()).collect();
        for key in &keys {
            self.awaited.entry(key.clone()).or_default().insert((number, session.slot));
        }
        let hold = self.hold(&shards_of_request(self.keys.sharding, request).unwrap_or_default());
        let request = request.iter().map(|argument| argument.to_vec()).collect();
        self.waits += 1;
        self.keys.events.has_waiters = !self.awaited.is_empty();
        session.waiting = Some(Waiting { request, keys, until, number, _hold: hold });
    }

    /// Ends the wait of a client. Returns the wait.
    pub(super) fn give_up(&mut self, session: &mut Session) -> Option<Waiting> {
        let waiting = session.waiting.take()?;
        self.waits -= 1;
        for key in &waiting.keys {
            if let Some(clients) = self.awaited.get_mut(key) {
                clients.remove(&(waiting.number, session.slot));
                if clients.is_empty() {
                    self.awaited.remove(key);
                }
            }
        }
        self.keys.events.has_waiters = !self.awaited.is_empty();
        Some(waiting)
    }

    /// Serves the clients that wait for keys which now have members. Those that have waited longest
    /// come first.
    pub(super) fn serve_waiting(&mut self, clients: &mut Clients) {
        while !self.keys.events.ready.is_empty() {
            // Serving a client may write to other keys for which clients wait.
            for key in std::mem::take(&mut self.keys.events.ready) {
                if !self.awaited.contains_key(&key) {
                    continue;
                }
                let is_sorted = matches!(self.keys.sorted(&key), Ok(Some(_)));
                // The key may be gone again, or have a type for which no client waits.
                if !is_sorted && !matches!(self.keys.list(&key), Ok(Some(_))) {
                    continue;
                }
                let slots: Vec<usize> =
                    self.awaited.get(&key).into_iter().flatten().map(|(_, slot)| *slot).collect();
                for slot in slots {
                    // An earlier client has taken the last member.
                    if !self.keys.has(&key) {
                        break;
                    }
                    self.try_again(clients, slot, is_sorted);
                }
            }
        }
    }

    /// Tries the request of a client again, if it waits for a key of this type.
    fn try_again(&mut self, clients: &mut Clients, slot: usize, is_sorted: bool) {
        let Some(mut client) = clients.take(slot) else { return };
        let command = client.session.waiting.as_ref().and_then(|waiting| find(&waiting.request[0]));
        let would_reset = |waiting: &Waiting| super::commands::would_reset(self, &borrowed(&waiting.request));
        if command.is_some_and(|command| command.name.starts_with("bz") != is_sorted)
            || is_sorted && client.session.waiting.as_ref().is_some_and(would_reset)
        {
            clients.put(client);
            return;
        }
        if let Some(waiting) = self.give_up(&mut client.session)
            && let Some(command) = find(&waiting.request[0])
        {
            client.session.tried = Some((waiting.number, waiting.until));
            let args: Vec<&[u8]> = waiting.request.iter().map(Vec::as_slice).collect();
            let (session, reply) = (&mut client.session, &mut client.reply);
            let before = reply.bytes.len();
            let mut call = Call { db: self, others: clients, session, reply, args: &args };
            if let Err(error) = call.execute(command) {
                reply.bytes.truncate(before);
                // The key may still have another type than the command expects. Then the client
                // continues to wait.
                let is_sorted = command.name.starts_with("bz");
                let has_members = |key: &Blob| {
                    let (list, sorted) = (self.keys.list(key), self.keys.sorted(key));
                    if is_sorted { matches!(sorted, Ok(Some(_))) } else { matches!(list, Ok(Some(_))) }
                };
                if waiting.keys.iter().any(has_members) {
                    reply.error(&error);
                } else {
                    let keys: Vec<&[u8]> = waiting.keys.iter().map(|key| &**key).collect();
                    self.wait(session, &args, &keys, waiting.until);
                }
            } else if session.level != Consistency::One && session.waiting.is_none() {
                let shards = shards_of_request(self.keys.sharding, &args).unwrap_or_default();
                confirm(self, session, &shards, reply.bytes.split_off(before));
            }
            session.tried = None;
            // An answer means that members were removed, and must wait for the fsync.
            session.has_written |= session.waiting.is_none();
            self.deliver(clients, &client.session, &mut client.reply);
        }
        clients.replied.push(slot);
        clients.put(client);
    }

    /// Answers the clients whose timeout has passed. Returns the next timeout.
    pub(super) fn end_waits(&mut self, clients: &mut Clients) -> Option<u64> {
        // This runs in every iteration, and a visit to all clients takes time.
        if self.waits == 0 {
            return None;
        }
        let (now, mut next, mut over) = (self.keys.now, None, Vec::new());
        for client in clients.iter_mut() {
            let Some(until) = client.session.waiting.as_ref().map(|waiting| waiting.until) else { continue };
            if until <= now {
                let waiting = self.give_up(&mut client.session);
                // A wait without keys is a pause, which does not fail.
                let has_slept = waiting.is_some_and(|waiting| waiting.keys.is_empty());
                if has_slept {
                    client.reply.ok()
                } else {
                    client.reply.no_list()
                }
                over.push(client.session.slot);
            } else {
                next = Some(next.map_or(until, |next: u64| next.min(until)));
            }
        }
        clients.replied.extend(over);
        // This value stands for a wait without a timeout.
        next.filter(|next| *next != u64::MAX)
    }
}
