//! The clients, and the state of each connection.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Instant;

use rejoin::Codec;

use super::commands::{Command, Cursors, Flags, StreamWait};
use super::lua::Deadline;
use super::multi_shard::MultiShard;
use super::parser::{Reader, owned};
use super::reply::Reply;
use super::scripts::Scripts;
use super::statistics::Statistics;
use super::stream::Stream;
use crate::cluster::quorum::Consistency;
use crate::db::blocking::Wait;
use crate::db::budget::{ELEMENT_BYTES, FREE_BYTES, Lease, size_of_value};
use crate::db::request::{Request, ShardList};
use crate::error::Error;
use crate::jetstream::ShardPin;
use crate::keyspace::Keyspace;
use crate::keyspace::changes::{End, Watch};
use crate::keyspace::database::Database;
use crate::keyspace::entry::{Added, Blob, View};
use crate::ticket::Ticket;

/// A connection.
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Client {
    pub(super) stream: Stream,
    pub(super) reader: Reader,
    pub(super) reply: Reply,
    pub(super) session: Session,
    /// The number of bytes of the reply that have been sent.
    pub(super) sent: usize,
    /// The number of bytes of the reply that belong to earlier iterations, and may be sent whatever
    /// happens to the disk.
    pub(super) answered: usize,
    /// True if the connection may have bytes that have not been read.
    pub(super) has_input: bool,
    /// True if the input may contain requests that have not been executed.
    pub(super) has_request: bool,
    /// True if the client has closed its side of the connection.
    pub(super) has_left: bool,
    /// True if the connection has failed, or was killed.
    pub(super) is_broken: bool,
    /// The time since which the connection has accepted nothing of the reply.
    pub(super) stalled_at: Option<Instant>,
    /// The beginning of the iteration with the first request that has no reply, and the number of
    /// such requests.
    pub(super) unanswered: Option<(Instant, u64)>,
    /// The mean length of the last requests.
    pub(super) request_bytes: usize,
    pub(super) share: Share,
}

/// A client's part of the memory for [large writes](super::large_writes).
#[derive(Default)]
pub(super) struct Share {
    pub(super) bytes: usize,
    /// The time since which it has had bytes and completed no request, and the time when it was last served.
    pub(super) times: Option<[Instant; 2]>,
    pub(super) is_postponed: bool,
}

/// The state of a conversation with a client.
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
#[derive(Default)]
pub(super) struct Session {
    /// The number of the connection. It is never used again.
    pub(super) id: u64,
    /// The index of the client in [`Clients`].
    pub(super) slot: usize,
    pub(super) address: String,
    /// The address to which the client has connected.
    pub(super) local_address: Option<SocketAddr>,
    pub(super) name: String,
    /// The library that the client uses, and its version.
    pub(super) library: [String; 2],
    /// The monotonic time of the connection, and that of the last request or answer.
    pub(super) times: [u64; 2],
    /// The last command.
    pub(super) command: Option<&'static Command>,
    /// The command that was looked up last. Most requests use the same command as the previous one,
    /// and skip the lookup.
    pub(super) found: Option<&'static Command>,
    /// True if there is no password, or the client has sent it.
    pub(super) is_authenticated: bool,
    pub(super) database: Database,
    pub(super) transaction: Option<Transaction>,
    /// True while the requests of a transaction are executed.
    pub(super) is_in_transaction: bool,
    /// The timeout of the running script. A script counts as a transaction too.
    pub(super) script_deadline: Option<Deadline>,
    /// The bytes that the scripts of the running request have written and published.
    pub(super) script_bytes: usize,
    /// The sorted shards that the pipeline has prepared for the running request.
    pub(super) prepared: ShardList,
    /// The shards with which its script must run again, if those were too few. It has had no effect then.
    pub(super) needed: ShardList,
    /// The keys that a script has not declared, and for which it waits to run again. `None` stands for all keys.
    pub(super) undeclared: Vec<Option<Blob>>,
    pub(super) watched: Watched,
    pub(super) channels: BTreeSet<Blob>,
    pub(super) patterns: BTreeSet<Blob>,
    pub(super) shard_channels: BTreeSet<Blob>,
    pub(super) blocked: Option<Blocked>,
    /// The rank and the timeout of the wait whose request is being tried again.
    pub(super) tried: Option<(u64, u64)>,
    /// The rank that the leader of the strong keyspace has given to the last wait.
    pub(super) leader_rank: u64,
    /// The number of nodes that take part in each request, and the timeout for their answers, in
    /// milliseconds.
    pub(super) level: Consistency,
    pub(super) max_wait: u64,
    /// The request for which the client waits, for other nodes or for a slow removal.
    pub(super) step: Option<Step>,
    /// The monotonic time until which the last request was held.
    pub(super) held_until: Option<u64>,
    pub(super) multi_shard: Option<Box<MultiShard>>,
    /// On the strong port: the writes that travel with the present one.
    pub(super) batch: Vec<Vec<Vec<u8>>>,
    /// The writes of a batch that was too large or too slow. They travel before further requests, each with at most
    /// `max_batch` others.
    pub(super) unbatched: VecDeque<Vec<Vec<u8>>>,
    pub(super) max_batch: usize,
    /// True if no bytes have been read since the last read quorum began, or a request was sent to the leader.
    pub(super) is_current: bool,
    /// The answers in the reply whose writes [wait for a quorum](super::quorum). Nothing is sent meanwhile.
    pub(super) unconfirmed: Vec<Range<usize>>,
    /// The answers that `CLIENT REPLY` suppresses.
    pub(super) silence: Silence,
    /// True if the client has written since the last time that all data was stored.
    pub(super) has_written: bool,
    /// True if the client has left while its requests waited. An item that a blocking pop took now would be lost.
    pub(super) is_abandoned: bool,
    /// True if the connection ends after the reply.
    pub(super) is_over: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Silence {
    #[default]
    Off,
    Next,
    This,
    On,
}

/// The rest of a request, which is executed once other nodes have answered or a large key is
/// removed.
pub(super) enum Step {
    Request(Box<Pending>),
    /// Send the number of nodes that have answered. `WAITAOF` first says whether this node has a disk.
    Wait(Option<bool>),
    /// Send an error instead, because of `CLIENT UNBLOCK`.
    Unblocked,
    /// Send the answers of a pipeline.
    Confirm,
    Strong(Box<Proposed>),
}

/// A request that waits for the log of the strong keyspace, at most until a monotonic time.
pub(super) struct Proposed {
    pub(super) args: Vec<Vec<u8>>,
    pub(super) deadline: u64,
}

/// A request that waits in the pipeline.
pub(super) struct Pending {
    pub(super) request: Request,
    pub(super) args: Vec<Vec<u8>>,
    /// The answer, which is withheld until other nodes have confirmed the write.
    pub(super) answer: Vec<u8>,
}

/// The maximum number of bytes of a transaction. A larger one fails.
const MAX_TRANSACTION_BYTES: usize = 256 << 20;

/// The requests between `MULTI` and `EXEC`.
#[derive(Default)]
pub(super) struct Transaction {
    pub(super) requests: Vec<Vec<Vec<u8>>>,
    /// The database of the next request, if one of them selects it.
    pub(super) database: Option<Database>,
    /// The memory of the requests.
    lease: Lease,
    /// True if one of the requests cannot be executed. Then none of them is.
    pub(super) is_aborted: bool,
}

/// The keys of `WATCH`. `EXEC` fails if one has changed, or has found no memory.
#[derive(Default)]
pub(super) struct Watched {
    keys: BTreeMap<Blob, Seen>,
    lease: Lease,
}

/// The state of a key when it was watched.
enum Seen {
    Nothing(Watch),
    /// With the digest of the token of a small value. It decides if the watch cannot, as after a snapshot.
    Small(Watch, u128),
    Large(Watch),
}

impl Watched {
    pub(super) fn insert(&mut self, keys: &mut Keyspace, key: &[u8]) -> Result<(), Error> {
        // A key that is watched again keeps its first state, so a write in between is noticed.
        if !self.keys.contains_key(key) {
            self.lease.add(key.len() + ELEMENT_BYTES)?;
            // The clones of a long key share its bytes.
            let key = &Blob::from(key);
            let seen = match keys.get(key) {
                None => Seen::Nothing(keys.changes_mut().watch_absent(key)),
                Some(entry) if is_small(entry.view()) => {
                    Seen::Small(keys.changes_mut().watch(key), keys.token(key).digest())
                }
                Some(_) => Seen::Large(keys.changes_mut().watch(key)),
            };
            self.keys.insert(key.clone(), seen);
            keys.pack_batch();
        }
        Ok(())
    }

    pub(super) fn clear(&mut self) {
        *self = Watched::default();
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Blob> {
        self.keys.keys()
    }

    pub(super) fn is_unchanged(&self, keys: &Keyspace) -> bool {
        let is_same = |(key, seen): (&Blob, &Seen)| match (seen, keys.peek(key)) {
            (Seen::Small(watch, digest), Some(entry)) => match watch.end() {
                None => true,
                // The token would be the same again after a push and a pop.
                Some(End::Changed) => false,
                Some(End::Unknown) => is_small(entry.view()) && keys.token(key).digest() == *digest,
            },
            (Seen::Nothing(watch), None) | (Seen::Large(watch), Some(_)) => watch.end().is_none(),
            _ => false,
        };
        !self.lease.is_short() && self.keys.iter().all(is_same)
    }
}

/// Returns true if the token of a value, which costs as much as a copy, takes only microseconds.
fn is_small(view: View<'_>) -> bool {
    const MAX_FACTS: usize = 32;
    const MAX_BYTES: usize = 32 << 10;

    // The length of a stream takes a step for each group.
    view.stream_parts().is_none_or(|stream| stream.groups.len() <= MAX_FACTS)
        && view.len() <= MAX_FACTS
        && view.increments(None).map(Added::len).sum::<usize>() <= MAX_FACTS
        && size_of_value(view) <= MAX_BYTES
}

/// A request that waits for members of a key.
pub(super) struct Blocked {
    pub(super) command: &'static Command,
    pub(super) args: Vec<Vec<u8>>,
    pub(super) streams: Option<StreamWait>,
    pub(super) wait: Wait,
    /// Only open shards receive the writes of other nodes.
    pub(super) _pin: ShardPin,
}

impl Session {
    pub(super) fn ticket(&self) -> Ticket {
        Ticket::Client { slot: self.slot, id: self.id }
    }

    /// Returns a request for some shards, at the level of this connection.
    pub(super) fn request(&self, shards: ShardList) -> Request {
        Request::new(shards, self.level, self.max_wait)
    }

    /// Returns the database in which the next request will run.
    pub(super) fn next_database(&self) -> Database {
        self.transaction.as_ref().and_then(|transaction| transaction.database).unwrap_or(self.database)
    }

    /// Returns true if the last command has a flag.
    pub(super) fn ran(&self, flag: Flags) -> bool {
        self.command.is_some_and(|command| command.has(flag))
    }

    /// Adds a request to the transaction. Returns false if the client has not begun one.
    pub(super) fn queue(&mut self, args: &[&[u8]]) -> bool {
        let Some(transaction) = self.transaction.as_mut().filter(|_| !self.is_in_transaction) else {
            return false;
        };
        // The vectors count as well. Otherwise, empty arguments could take any amount of memory.
        let size = args.iter().map(|argument| argument.len() + 2 * size_of::<Vec<u8>>()).sum();
        // The queued requests are dropped at once, since they only take memory now.
        if transaction.is_aborted
            || transaction.lease.add(size).is_err()
            || transaction.lease.added() > MAX_TRANSACTION_BYTES
        {
            // The rest of the requests is still answered with `QUEUED`, and `EXEC` fails.
            *transaction = Transaction { is_aborted: true, ..Transaction::default() };
        } else {
            transaction.requests.push(owned(args));
        }
        true
    }

    /// Returns the size of the requests in the transaction.
    pub(super) fn queued_bytes(&self) -> usize {
        self.transaction.as_ref().map_or(0, |transaction| transaction.lease.added())
    }

    /// Makes the transaction fail, if there is one.
    pub(super) fn abort_transaction(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.is_aborted = true;
        }
    }

    /// Aborts a large transaction and frees its requests, if the client has been idle since a time.
    pub(super) fn abort_if_idle(&mut self, since: u64) {
        let is_idle = self.times[1] < since && !self.must_wait();
        if let Some(transaction) =
            self.transaction.as_mut().filter(|it| is_idle && it.lease.added() > FREE_BYTES)
        {
            *transaction = Transaction { is_aborted: true, ..Transaction::default() };
        }
    }

    /// Removes the answer that begins at `before`, if `CLIENT REPLY` suppresses it.
    pub(super) fn silence(&mut self, reply: &mut Reply, before: usize) {
        self.silence = match self.silence {
            Silence::Off => Silence::Off,
            // The answer is still to come.
            silence if self.must_wait() => silence,
            // This request was `CLIENT REPLY SKIP` itself, which silences the next one.
            Silence::Next => Silence::This,
            silence => {
                // Published messages and confirmations of subscriptions are sent nevertheless.
                if !self.ran(Flags::SUBSCRIPTION) {
                    reply.bytes.truncate(before);
                }
                if silence == Silence::On { Silence::On } else { Silence::Off }
            }
        };
    }

    /// Returns the shard to which the present request is limited, as a part of a multi-shard
    /// request.
    pub(super) fn only_shard(&self) -> Option<usize> {
        self.multi_shard.as_ref()?.shard()
    }

    /// Returns true for a blocking pop of a client that has left.
    pub(super) fn would_lose_item(&self, command: &Command) -> bool {
        self.is_abandoned && !self.is_in_transaction && command.is_blocking_pop()
    }

    /// Returns true if the next request has to wait.
    pub(super) fn must_wait(&self) -> bool {
        self.blocked.is_some() || self.step.is_some()
    }

    pub(super) fn subscriptions(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }

    /// Returns true if the client can only wait for messages. With RESP2, a client could not
    /// distinguish messages from answers.
    pub(super) fn only_listens(&self, is_resp3: bool) -> bool {
        !is_resp3 && self.is_subscribed()
    }

    pub(super) fn is_subscribed(&self) -> bool {
        self.subscriptions() > 0 || !self.shard_channels.is_empty()
    }
}

/// The size of the idle buffers for one direction, which all clients share.
const MAX_SPARE_BYTES: usize = 2 << 20;

/// All clients, and the state that they share. Each one is taken out while its requests are executed,
/// so that these can change the others.
#[derive(Default)]
pub(super) struct Clients {
    all: Vec<Option<Box<Client>>>,
    free: Vec<usize>,
    /// The slot of each client, by its id.
    pub(super) slots: BTreeMap<u64, usize>,
    /// The clients with something to send.
    pub(super) replied: Vec<usize>,
    /// The values of `CONFIG SET`.
    pub(super) settings: BTreeMap<&'static str, String>,
    /// The setting `timeout`: the milliseconds after which an idle client is disconnected, or 0.
    pub(super) idle_timeout: u64,
    pub(super) cursors: Cursors,
    pub(super) scripts: Scripts,
    pub(super) statistics: Statistics,
}

impl Clients {
    /// Returns a free slot.
    pub(super) fn reserve(&mut self) -> usize {
        self.free.pop().unwrap_or_else(|| {
            self.all.push(None);
            self.all.len() - 1
        })
    }

    pub(super) fn put(&mut self, client: Box<Client>) {
        let slot = client.session.slot;
        self.all[slot] = Some(client);
    }

    pub(super) fn get(&self, slot: usize) -> Option<&Client> {
        self.all.get(slot)?.as_deref()
    }

    pub(super) fn with_id(&mut self, id: u64) -> Option<&mut Client> {
        self.all[*self.slots.get(&id)?].as_deref_mut()
    }

    pub(super) fn take(&mut self, slot: usize) -> Option<Box<Client>> {
        self.all.get_mut(slot)?.take()
    }

    /// Takes out the client that has a ticket, unless it has left.
    pub(super) fn take_waiting(&mut self, ticket: Ticket) -> Option<Box<Client>> {
        let Ticket::Client { slot, id } = ticket else { return None };
        self.all.get_mut(slot)?.take_if(|client| client.session.id == id)
    }

    /// Returns a client, unless it has left or has sent the password.
    pub(super) fn stranger(&mut self, slot: usize, id: u64) -> Option<&mut Client> {
        let client = self.all.get_mut(slot)?.as_deref_mut();
        client.filter(|client| client.session.id == id && !client.session.is_authenticated)
    }

    /// Frees the slot of a client that was taken out.
    pub(super) fn free(&mut self, slot: usize) {
        self.free.push(slot);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Client> {
        self.all.iter().flatten().map(|client| &**client)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Client> {
        self.all.iter_mut().flatten().map(|client| &mut **client)
    }

    pub(super) fn len(&self) -> usize {
        // A client that is taken out keeps its slot, and is counted.
        self.all.len() - self.free.len()
    }

    /// Returns the size of the buffers that a client may keep between requests. The pools of applications have
    /// thousands of idle connections.
    pub(super) fn spare_bytes(&self) -> usize {
        (MAX_SPARE_BYTES / self.len().max(1)).clamp(1 << 10, 1 << 16)
    }

    /// Returns the reply of a client, to append a message that no request has asked for.
    pub(super) fn reply(&mut self, slot: usize) -> Option<&mut Reply> {
        let client = self.all.get_mut(slot)?.as_mut()?;
        // The client may be idle, and would not be visited at the end of this iteration.
        if client.reply.bytes.len() <= client.answered {
            self.replied.push(slot);
        }
        Some(&mut client.reply)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_without_an_end_keeps_no_memory() {
        let mut session = Session { transaction: Some(Transaction::default()), ..Session::default() };
        let text = vec![b'x'; 1 << 20];
        assert!((0..1_000).all(|_| session.queue(&[b"set", b"a", &text])));
        assert!(session.transaction.is_some_and(|all| all.is_aborted && all.requests.is_empty()));
    }
}
