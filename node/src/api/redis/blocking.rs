//! Requests that [wait for members](crate::db::Db::block) of a key, such as `BLPOP`.

use std::collections::HashMap;

use super::client::{Blocked, Clients, Session};
use super::commands::{Call, Command, Flags, StreamWait, deliver, find, would_reset};
use super::error::ErrorReply;
use super::parser::{borrowed, owned};
use super::reply::Reply;
use crate::db::Db;
use crate::error::Error;
use crate::keyspace::entry::Blob;
use crate::ticket::Ticket;

impl Session {
    /// Lets the client wait until one of the keys has members, at most until a time of the keys. A request that
    /// is tried again keeps its rank and its timeout.
    pub(super) fn block(&mut self, db: &mut Db, args: &[&[u8]], keys: &[&[u8]], deadline: u64) {
        let Some(command) = find(args[0]) else { return };
        let deadline = deadline.saturating_sub(db.keys.now()).saturating_add(db.cluster.uptime());
        let (rank, deadline) =
            self.tried.take().map_or((None, deadline), |(rank, deadline)| (Some(rank), deadline));
        let keys: Vec<Blob> = keys.iter().map(|key| (*key).into()).collect();
        let rank = db.block(self.ticket(), &keys, rank);
        db.record_deadline(deadline);
        let pin = db.pin(&command.shards_of(db.keys.sharding(), args));
        let streams = command.has(Flags::AWAITS_STREAM).then(|| StreamWait::of(args));
        // Strong keys may expire meanwhile.
        self.is_current = false;
        self.blocked = Some(Blocked { command, args: owned(args), keys, streams, deadline, rank, _pin: pin });
    }

    /// Ends the wait of the client, and returns it.
    pub(super) fn unblock(&mut self, db: &mut Db) -> Option<Blocked> {
        self.blocked.take().inspect(|blocked| db.unblock(&blocked.keys, blocked.rank))
    }
}

impl Blocked {
    /// Returns true if a key of the request meets a condition, also one for which it does not wait.
    fn has_key(&self, condition: impl FnMut(&[u8]) -> bool) -> bool {
        let args = borrowed(&self.args);
        self.command.all_keys_of(&args).into_iter().flatten().any(condition)
    }
}

/// For each consumer group of one stream, the number of reads that travel to the leader and have taken no entries yet.
type GroupReads = HashMap<Blob, usize>;

/// Returns true if a key has the members for which a request waits.
fn has_members(
    db: &Db,
    command: &Command,
    streams: Option<&StreamWait>,
    key: &[u8],
    reads: &GroupReads,
) -> bool {
    if let Some(streams) = streams {
        streams.is_over(db, key, streams.group().and_then(|name| reads.get(name)).map_or(0, |count| *count))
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
        while let keys = db.take_ready_keys()
            && !keys.is_empty()
        {
            for key in keys {
                // A key that is gone already concerns the readers of its consumer groups.
                let mut was_there = false;
                // The pops that travel to the leader take no members from these keys yet.
                let view = db.keys.get(&key).map(|entry| entry.view()).filter(|view| view.stream().is_none());
                let mut members = view.map_or(usize::MAX, |view| view.len());
                let (mut reads, mut last) = (GroupReads::new(), 0);
                while let Some((rank, ticket)) = db.next_blocked(&key, last) {
                    last = rank;
                    // An earlier client may have taken the last member.
                    let is_there = db.keys.has(&key);
                    if std::mem::replace(&mut was_there, is_there) && !is_there
                        || members == 0 && is_there && db.is_strong()
                    {
                        break;
                    }
                    members = members.saturating_sub(self.try_again(db, ticket, &key, &mut reads).into());
                    deliver(db, self, own.as_mut().map(|(slot, reply)| (*slot, &mut **reply)));
                }
            }
        }
    }

    /// Tries the request of a client again, if it waits for a key of this type. Returns true if it has sent a pop
    /// to the leader of the strong keyspace.
    fn try_again(&mut self, db: &mut Db, ticket: Ticket, key: &[u8], reads: &mut GroupReads) -> bool {
        let Some(mut client) = self.take_waiting(ticket) else { return false };
        // Such a client stays in the queue until the end of the iteration, and an item for it would be lost.
        let is_gone = client.has_left || client.is_broken || client.session.is_over || db.is_stopping;
        let (session, reply) = (&mut client.session, &mut client.reply);
        let is_due =
            session.blocked.as_ref().is_some_and(|blocked @ Blocked { command, args, streams, .. }| {
                let is_unusable = |key: &[u8]| !db.keys.is_usable(key) || db.keys.is_trimming(key);
                let are_usable = || !db.keys.may_delay() || !blocked.has_key(is_unusable);
                !is_gone
                    && has_members(db, command, streams.as_ref(), key, reads)
                    && are_usable()
                    && !(command.has(Flags::AWAITS_SORTED)
                        && would_reset(db, session.database, &borrowed(args)))
            });
        let must_propose = db.is_strong() && session.blocked.as_ref().is_some_and(|it| it.command.is_write());
        let mut is_popping = false;
        if must_propose {
            // Until its answer, the client is not blocked. So no timeout can hide an item that it has popped.
            if let Some(blocked) = is_due.then(|| session.unblock(db)).flatten() {
                (session.tried, is_popping) =
                    (Some((blocked.rank, blocked.deadline)), blocked.streams.is_none());
                if let Some(group) = blocked.streams.as_ref().and_then(StreamWait::group) {
                    *reads.entry(group.clone()).or_default() += 1;
                }
                self.replied.push(session.slot);
                let before = reply.bytes.len();
                Call { db, clients: self, session, reply, args: &borrowed(&blocked.args) }.begin_strong();
                session.silence(reply, before);
            }
        } else if is_due
            && let Some(Blocked { command, args, keys, streams, deadline, rank, _pin }) = session.unblock(db)
        {
            session.tried = Some((rank, deadline));
            let (args, before) = (borrowed(&args), reply.bytes.len());
            // Another key of the request may be in the middle of a replacement.
            command.all_keys_of(&args).into_iter().flatten().for_each(|key| db.keys.make_readable(key));
            if let Err(error) = (Call { db, clients: self, session, reply, args: &args }).execute(command) {
                reply.bytes.truncate(before);
                // The key may still have another type than the command expects. Then the client
                // continues to wait.
                if keys.iter().any(|key| has_members(db, command, streams.as_ref(), key, reads)) {
                    reply.error(&error);
                } else {
                    session.block(db, &args, &keys.iter().map(|key| &**key).collect::<Vec<_>>(), deadline);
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
        is_popping
    }

    /// Answers the clients whose timeout has passed.
    pub(super) fn time_out_blocked(&mut self, db: &mut Db) {
        // This runs in every iteration, and a visit to all clients takes time.
        if !db.take_due_deadline() {
            return;
        }
        let mut over = Vec::new();
        for client in self.iter_mut() {
            let Some(blocked) = &client.session.blocked else { continue };
            // A client that is passed over may have its answer already.
            if blocked.deadline > db.cluster.uptime() || blocked.has_key(|key| db.keys.is_trimming(key)) {
                db.record_deadline(blocked.deadline);
            } else {
                // A wait without keys is a pause, which does not fail.
                let has_slept = client.session.unblock(db).is_some_and(|blocked| blocked.keys.is_empty());
                let before = client.reply.bytes.len();
                if has_slept {
                    client.reply.ok()
                } else {
                    client.reply.no_list()
                }
                client.session.silence(&mut client.reply, before);
                over.push(client.session.slot);
            }
        }
        self.replied.extend(over);
    }
}
