//! Requests that [wait for members](crate::db::Db::block) of a key, such as `BLPOP`.

use super::client::{Blocked, Clients, Session};
use super::commands::{Call, Command, Flags, StreamWait, deliver, find, would_reset};
use super::error::ErrorReply;
use super::parser::{borrowed, owned};
use super::reply::Reply;
use crate::db::Db;
use crate::db::blocking::Queue;
use crate::error::Error;
use crate::keyspace::database::Database;
use crate::ticket::Ticket;

impl Session {
    /// Lets the client wait until one of the keys has members, at most until a time of the keys. A request that
    /// is tried again keeps its rank and its timeout.
    pub(super) fn block(&mut self, db: &mut Db, args: &[&[u8]], keys: &[&[u8]], deadline: u64) {
        let Some(command) = find(args[0]) else { return };
        let deadline = deadline.saturating_sub(db.keys.now()).saturating_add(db.cluster.uptime());
        let (rank, deadline) =
            self.tried.take().map_or((None, deadline), |(rank, deadline)| (Some(rank), deadline));
        let streams = command.has(Flags::AWAITS_STREAM).then(|| StreamWait::of(args));
        let group = streams.as_ref().and_then(StreamWait::group);
        let queues = keys.iter().map(|key| Queue { key: (*key).into(), group: group.cloned() });
        let wait = db.block(self.ticket(), queues.collect(), deadline, rank);
        let pin = db.pin(&command.shards_of(db.keys.sharding(), args));
        // Strong keys may expire meanwhile.
        self.is_current = false;
        self.blocked = Some(Blocked { command, args: owned(args), streams, wait, _pin: pin });
    }

    /// Signals the keys that have the members for which the client waits. A signal visits all queues of its key.
    pub(super) fn signal_filled_keys(&self, db: &mut Db) {
        let Some(Blocked { command, streams, wait, .. }) = &self.blocked else { return };
        for Queue { key, .. } in &wait.queues {
            if has_members(db, command, streams.as_ref(), key, 0) {
                db.keys.signal_ready(key);
            }
        }
    }

    /// Ends the wait of the client, and returns it.
    pub(super) fn unblock(&mut self, db: &mut Db) -> Option<Blocked> {
        self.blocked.take().inspect(|blocked| db.unblock(&blocked.wait))
    }
}

impl Blocked {
    /// Returns true if a key of the request meets a condition, also one for which it does not wait.
    fn has_key(&self, condition: impl FnMut(&[u8]) -> bool) -> bool {
        let args = borrowed(&self.args);
        self.command.all_keys_of(&args).into_iter().flatten().any(condition)
    }

    /// Returns true if a new request of this kind would be [held](crate::cluster::catch_up). The target of a `BLMOVE` may only look expired.
    fn must_catch_up(&self, db: &Db, database: Database) -> bool {
        db.cluster.is_starting() || db.holds_resets() && would_reset(db, database, &borrowed(&self.args))
    }
}

/// Returns true if a key has the members for which a request waits. Reads of its group that travel to the leader are
/// about to take `taken` entries.
fn has_members(db: &Db, command: &Command, streams: Option<&StreamWait>, key: &[u8], taken: usize) -> bool {
    if let Some(streams) = streams {
        streams.is_over(db, key, taken)
    } else if command.has(Flags::AWAITS_SORTED) {
        matches!(db.keys.sorted(key), Ok(Some(_)))
    } else {
        matches!(db.keys.list(key), Ok(Some(_)))
    }
}

impl Clients {
    /// Serves the clients that wait for keys which now have members. Those that have waited longest
    /// come first. `own` is the slot and the reply of a client that is taken out, and may get notifications.
    pub(super) fn serve_blocked(&mut self, db: &mut Db, mut own: Option<(usize, &mut Reply)>) {
        // Serving a client may write to other keys for which clients wait.
        while db.keys.has_ready() {
            for queue in db.take_ready_queues() {
                let (key, group) = (&queue.key, queue.group.clone().map(StreamWait::Group));
                // The requests that travel to the leader have taken no members yet.
                let view = db.keys.get(key).map(|entry| entry.view()).filter(|view| view.stream().is_none());
                let members = view.map_or(usize::MAX, |view| view.len());
                let (mut taken, mut last) = (0, 0);
                while let Some((rank, ticket)) = db.next_blocked(&queue, last) {
                    last = rank;
                    // An earlier client may have taken the last member. The end of its stream concerns a group too.
                    let has_more = match &group {
                        Some(group) => group.is_over(db, key, taken),
                        None => db.keys.has(key) && (taken < members || !db.is_strong()),
                    };
                    if !has_more {
                        break;
                    }
                    taken += usize::from(self.try_again(db, ticket, key, taken));
                    deliver(db, self, own.as_mut().map(|(slot, reply)| (*slot, &mut **reply)));
                }
            }
        }
    }

    /// Tries the request of a client again, if it waits for a key of this type. Returns true if it has sent the
    /// request to the leader of the strong keyspace.
    fn try_again(&mut self, db: &mut Db, ticket: Ticket, key: &[u8], taken: usize) -> bool {
        let Some(mut client) = self.take_waiting(ticket) else { return false };
        // Such a client stays in the queue until the end of the iteration, and an item for it would be lost.
        let is_gone = client.has_left || client.is_broken || client.session.is_over || db.is_stopping;
        let (session, reply) = (&mut client.session, &mut client.reply);
        let is_postponed = session.blocked.as_ref().is_some_and(|blocked| {
            db.keys.has_trims() && blocked.has_key(|key| db.awaits_trim(key))
                || blocked.must_catch_up(db, session.database)
        });
        if is_postponed {
            db.keys.postpone_signal(key);
        }
        let is_due = session.blocked.as_ref().is_some_and(|blocked @ Blocked { command, streams, .. }| {
            let are_usable = || !db.keys.may_delay() || !blocked.has_key(|key| !db.keys.is_usable(key));
            !is_gone
                && !is_postponed
                && has_members(db, command, streams.as_ref(), key, taken)
                && are_usable()
        });
        let must_propose = db.is_strong() && session.blocked.as_ref().is_some_and(|it| it.command.is_write());
        if must_propose {
            // Until its answer, the client is not blocked. So no timeout can hide an item that it has popped.
            if let Some(blocked) = is_due.then(|| session.unblock(db)).flatten() {
                session.tried = Some((blocked.wait.rank, blocked.wait.deadline));
                self.replied.push(session.slot);
                let before = reply.bytes.len();
                Call { db, clients: self, session, reply, args: &borrowed(&blocked.args) }.begin_strong();
                session.silence(reply, before);
            }
        } else if is_due && let Some(Blocked { command, args, streams, wait, _pin }) = session.unblock(db) {
            session.tried = Some((wait.rank, wait.deadline));
            let (args, before) = (borrowed(&args), reply.bytes.len());
            // Another key of the request may be in the middle of a replacement.
            command.all_keys_of(&args).into_iter().flatten().for_each(|key| db.keys.make_readable(key));
            if let Err(error) = (Call { db, clients: self, session, reply, args: &args }).execute(command) {
                reply.bytes.truncate(before);
                // The key may still have another type than the command expects. Then the client
                // continues to wait.
                let keys: Vec<&[u8]> = wait.queues.iter().map(|queue| &*queue.key).collect();
                if keys.iter().any(|key| has_members(db, command, streams.as_ref(), key, taken)) {
                    reply.error(&error);
                } else {
                    session.block(db, &args, &keys, wait.deadline);
                }
            } else if reply.is_too_long {
                reply.discard(before);
                reply.error(&ErrorReply::from(Error::RequestTooLarge));
            } else if session.blocked.is_none() && !db.is_strong() {
                let shards = command.shards_of(db.keys.sharding(), &args);
                session.confirm(db, shards, reply, before);
            }
            db.keys.end_request();
            session.tried = None;
            session.silence(reply, before);
            // An answer means that members were removed, and must wait for the fsync.
            session.has_written |= session.blocked.is_none();
            self.replied.push(session.slot);
        }
        self.put(client);
        must_propose && is_due
    }

    /// Answers the clients whose timeout has passed.
    pub(super) fn time_out_blocked(&mut self, db: &mut Db) {
        for ticket in db.timed_out() {
            let Some(mut client) = self.take_waiting(ticket) else { continue };
            // A client that is passed over may have its answer already.
            if client.session.blocked.as_ref().is_some_and(|it| !it.has_key(|key| db.awaits_trim(key))) {
                // A wait without keys is a pause, which does not fail.
                let has_slept = client.session.unblock(db).is_some_and(|it| it.wait.queues.is_empty());
                let before = client.reply.bytes.len();
                if has_slept {
                    client.reply.ok()
                } else {
                    client.reply.no_list()
                }
                client.session.silence(&mut client.reply, before);
                self.replied.push(client.session.slot);
            }
            self.put(client);
        }
    }
}
