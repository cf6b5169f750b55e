//! The strong keyspace, apart from Raft itself. Each node has a second [`Db`] for it, on an event loop of its own.
//!
//! ```text
//!  any node                     the leader                        every node
//!  submit --- request, epoch --> draft: execute --- Raft log ---> committed keys: apply the delta,
//!                                a turn, one entry                answer the node's own clients
//! ```
//!
//! The log holds deltas and answers, so commands need not be deterministic. A read has no answer there:
//! its node reads its own keys once the entry is applied.
//!
//! A leader appends `Begin`, whose index names an *epoch*, and forks the committed keys into its draft. An
//! entry counts only with the present epoch and the next number, since its delta holds for one state only.
//! So a write that has no answer when the next epoch begins was not done, and is sent again.

mod draft;
mod requests;
#[cfg(test)]
mod tests;

use rejoin::sync::Snapshot;
use rejoin::{Codec, Delta, Replica};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use self::draft::{Draft, Execute};
use self::requests::Requests;
use super::proposal::{Answer, Batch, Head, Protocol, Record, Request, Turn, Watch, Write, decode, encode};
use super::pubsub::Message;
use super::waits::Wake;
use super::{Db, Node};
use crate::cluster::Settings;
use crate::cluster::subscribers::MAX_REPORTS;
use crate::config::EventClasses;
use crate::error::{Cause, Error};
use crate::keyspace::Keyspace;
use crate::keyspace::entry::{Blob, Keys};
use crate::keyspace::indexing::Indexed;
use crate::storage::disk::Disk;
use crate::system::free_aside;
use crate::ticket::Ticket;

/// The default timeout of a request, in milliseconds. It outlasts several elections.
pub(crate) const TIMEOUT: u64 = 5_000;
/// The time without an entry after which requests are held back, in milliseconds. They then fail with
/// the certainty that nothing was done.
const MAX_SILENCE: u64 = 1_200;

/// The keys that a [`Db`] has.
pub(crate) enum Role {
    Eventual,
    /// The committed strong keys. Only entries of the log write to them.
    Committed(Box<Strong>),
    /// The leader's copy of those, which is ahead of the log. It keeps the messages that are published.
    Draft(Vec<Message>),
}

pub(crate) struct Strong {
    /// The answer to all requests, while there is no group or after an entry could not be applied.
    refusal: Option<Error>,
    head: Head,
    /// The index of the next entry.
    next_index: u64,
    /// The monotonic time of the last entry of an epoch.
    heard_at: Option<u64>,
    /// This node's id in Raft, and the way to the leader.
    route: Option<(u64, UnboundedSender<Batch>)>,
    voters: usize,
    requests: Requests,
    draft: Option<Box<Draft>>,
}

/// The reason why a node has stopped serving the strong keyspace. It never skips an entry.
#[derive(Debug, thiserror::Error)]
#[error("entry {0} of the log cannot be applied ({1}): upgrade this node, or remove its directory `strong`")]
struct BadEntry(u64, String);

impl Db {
    /// Returns the empty committed keys of a node.
    pub(crate) fn committed(node: Node, refusal: Option<Error>) -> Self {
        let (head, next_index, heard_at, route, voters, draft) = Default::default();
        let requests = Requests::new();
        let strong = Strong { refusal, head, next_index, heard_at, route, voters, requests, draft };
        Db::in_role(Role::Committed(Box::new(strong)), Replica::new(), node)
    }

    fn in_role(role: Role, replica: Replica<Keys>, node: Node) -> Self {
        let keys = Keyspace::sequential();
        let mut db = Db { role, ..Db::new(Disk::none(), keys, None, Settings::default(), node) };
        db.keys.replace_all(Indexed::new(replica));
        db.check_memory();
        db
    }

    pub(crate) fn is_strong(&self) -> bool {
        !matches!(self.role, Role::Eventual)
    }

    pub(crate) fn is_committed(&self) -> bool {
        matches!(self.role, Role::Committed(_))
    }

    pub(crate) fn strong(&self) -> Option<&Strong> {
        if let Role::Committed(strong) = &self.role { Some(strong) } else { None }
    }

    pub(crate) fn has_leader(&self) -> bool {
        self.strong().is_some_and(|strong| strong.has_leader(self.cluster.uptime()))
    }

    /// Returns the index of the last entry of the log that was applied.
    pub(crate) fn applied_index(&self) -> u64 {
        self.strong().map_or(0, |strong| strong.next_index.saturating_sub(1))
    }

    /// Returns true while there is no group, and so no periodic work.
    pub(crate) fn is_dormant(&self) -> bool {
        self.strong().is_some_and(|strong| strong.refusal.is_some())
    }

    /// Sends a write to the leader, or a read without one. [`Wake::Decided`] ends the wait, at the latest at
    /// a monotonic time.
    pub(crate) fn submit(
        &mut self,
        ticket: Ticket,
        write: Option<Write>,
        deadline: u64,
    ) -> Result<(), Error> {
        let (is_closed, strong) = (self.is_closed_to(ticket), self.role.strong());
        strong.refusal.clone().or(is_closed.then_some(Error::Stopping)).map_or(Ok(()), Err)?;
        strong.requests.add(ticket, write, deadline)
    }

    /// Returns the condition that some keys stay as they are now.
    pub(crate) fn watch<'a>(&self, keys: impl Iterator<Item = &'a Blob>) -> Option<Watch> {
        let Head { epoch, number, .. } = self.strong()?.head;
        let keys: Vec<_> = keys.map(|key| (key.clone(), self.keys.has(key))).collect();
        (!keys.is_empty()).then_some(Watch { epoch, number, keys })
    }

    /// Keeps the request of a client that has left from waiting for another leader. It might pop an item for
    /// nobody, or repeat what the client does on a new connection.
    pub(crate) fn withdraw(&mut self, ticket: Ticket) {
        if let Role::Committed(strong) = &mut self.role {
            strong.requests.withdraw(ticket);
        }
    }

    /// Lets requests wait for a leader from now on.
    pub(crate) fn join_group(&mut self) {
        self.role.strong().refusal.take_if(|refusal| *refusal == Error::NoGroup);
    }

    /// Begins to send requests. Returns those for other nodes.
    pub(crate) fn connect(&mut self, id: u64) -> UnboundedReceiver<Batch> {
        let (strong, (sender, batches)) = (self.role.strong(), unbounded_channel());
        // The entries that were read from the disk do not show that their leader is there.
        (strong.route, strong.heard_at) = (Some((id, sender)), None);
        self.cluster.set_raft_id(id);
        batches
    }

    /// Applies a committed entry. Those of Raft itself have no record.
    pub(crate) fn apply(&mut self, index: u64, record: Option<&[u8]>) -> Result<(), Error> {
        let strong = self.role.strong();
        if let Some(error @ Error::StrongStopped(_)) = &strong.refusal {
            return Err(error.clone());
        }
        // Raft begins at its snapshot again after an error of the disk.
        if index < strong.next_index {
            return Ok(());
        }
        let applied =
            record.map_or(Ok(()), |record| match decode(record).map_err(|error| error.to_string())? {
                Record::Begin { leader } => {
                    self.begin_epoch(index, leader);
                    Ok(())
                }
                Record::Turn(turn) => self.apply_turn(turn),
            });
        let strong = self.role.strong();
        let Err(reason) = applied else {
            strong.next_index = index + 1;
            return Ok(());
        };
        let error = Error::StrongStopped(Cause::new(BadEntry(index, reason)));
        (strong.refusal, strong.draft) = (Some(error.clone()), None);
        strong.requests.expire(u64::MAX, &mut self.waits);
        Err(error)
    }

    fn begin_epoch(&mut self, epoch: u64, leader: u64) {
        let strong = self.role.strong();
        strong.head = Head { epoch, leader, number: 0, ..strong.head };
        (strong.draft, strong.heard_at) = (None, Some(self.cluster.uptime()));
        strong.requests.begin_epoch(&mut self.waits);
    }

    fn apply_turn(&mut self, turn: Turn) -> Result<(), String> {
        let strong = self.role.strong();
        if (turn.epoch, turn.number) != (strong.head.epoch, strong.head.number + 1) {
            strong.draft.take_if(|draft| draft.epoch() == turn.epoch);
            return Ok(());
        }
        self.keys.set_now(turn.now);
        self.keys.set_lag(turn.lag);
        if !turn.delta.is_empty() {
            let delta = Delta::<Keys>::decode(&turn.delta).map_err(|error| error.to_string())?;
            let before = self.keys.watch(0);
            self.keys.replica_mut(0).try_apply(delta).map_err(|error| error.to_string())?;
            self.keys.merged(0, &before);
        }
        self.keys.add_notifications(turn.notifications);
        debug_assert_eq!(self.keys.replica(0).version().last(self.keys.replica(0).id()), 0, "a local write");
        settle(&mut self.keys, turn.number, self.cluster.uptime());
        strong.head = Head { number: turn.number, now: turn.now, lag: turn.lag, ..strong.head };
        strong.heard_at = Some(self.cluster.uptime());
        turn.reports.iter().for_each(|report| self.cluster.handle_logged_report(report));
        let own =
            turn.answers.into_iter().filter_map(|(id, answer)| Some((strong.requests.remove(id)?, answer)));
        // Clients publish without waiting for the confirmation of their subscription, so the reads come first.
        let (reads, writes): (Vec<_>, Vec<_>) = own.partition(|(_, answer)| matches!(answer, Answer::Read));
        reads.into_iter().for_each(|(ticket, answer)| self.waits.wake(ticket, Wake::Decided(Ok(answer))));
        if self.waits.woken.is_empty() {
            self.pubsub.messages.extend(turn.messages);
        } else if !turn.messages.is_empty() {
            self.waits.woken.push((Ticket::Node, Wake::Published(turn.messages)));
        }
        writes.into_iter().for_each(|(ticket, answer)| self.waits.wake(ticket, Wake::Decided(Ok(answer))));
        Ok(())
    }

    /// Replaces the keys by a snapshot that ends before an index, unless they are that far already.
    pub(crate) fn install(&mut self, next_index: u64, head: Head, keys: Indexed) {
        let strong = self.role.strong();
        if next_index > strong.next_index {
            (strong.next_index, strong.head, strong.draft, strong.heard_at) = (next_index, head, None, None);
            strong.requests.skip_entries(&mut self.waits);
            // A subscription that is about to begin must not get messages from before the gap.
            self.waits.woken.retain(|(_, wake)| !matches!(wake, Wake::Published(_)));
            self.pubsub.has_gap = true;
            self.keys.replace_all(keys);
            self.keys.set_now(head.now);
            self.keys.set_lag(head.lag);
        } else {
            free_aside(keys);
        }
    }

    /// Begins a snapshot of the committed keys. Returns it with the index of the next entry.
    pub(crate) fn capture(&mut self) -> Option<(u64, Head, Snapshot)> {
        let Strong { next_index, head, .. } = *self.role.strong();
        Some((next_index, head, self.keys.replica_mut(0).snapshot()?))
    }

    pub(crate) fn set_voters(&mut self, voters: usize) {
        self.role.strong().voters = voters;
    }

    /// Forks the draft of an epoch that this node has begun, unless that is over. Returns the records to
    /// append. If either side drops the channel, the leader begins another epoch.
    pub(crate) fn lead(&mut self, epoch: u64) -> UnboundedReceiver<Blob> {
        let (strong, (sender, records)) = (self.role.strong(), unbounded_channel());
        if (strong.head.epoch, strong.head.number) == (epoch, 0) {
            let mut db = Db::in_role(Role::Draft(Vec::new()), self.keys.replica(0).fork(), self.node.clone());
            db.keys.set_notified_classes(EventClasses::all().0);
            db.cluster.fork_subscribers(&self.cluster);
            strong.draft = Some(Box::new(Draft::new(db, strong.head, self.cluster.uptime(), sender)));
        }
        records
    }

    /// Queues the numbered requests of another node, once. Returns false if it must send them again.
    pub(crate) fn receive(&mut self, epoch: u64, batch: [u64; 2], requests: Vec<Request>) -> bool {
        let strong = self.role.strong();
        match strong.draft.as_mut().filter(|draft| draft.epoch() == epoch) {
            Some(draft) => draft.receive(batch, requests),
            None => epoch < strong.head.epoch,
        }
    }

    /// Passes the requests of this iteration to the leader. There, it executes those of all nodes.
    pub(crate) fn propose(&mut self, system_clock: fn() -> u64, execute: &mut Execute<'_>) {
        let Role::Committed(strong) = &mut self.role else { return };
        let (now, Head { epoch, leader, number, .. }) = (self.cluster.uptime(), strong.head);
        if strong.has_leader(now) {
            for content in std::iter::from_fn(|| self.cluster.poll_logged_report()).take(MAX_REPORTS) {
                // The others notice a lost report, and ask for all counts.
                let report = Write { protocol: Protocol::Subscribers, content, watch: None };
                _ = strong.requests.add(Ticket::Node, Some(report), now + TIMEOUT);
            }
        }
        match (strong.has_leader(now), &strong.route, &mut strong.draft) {
            (true, _, Some(draft)) if draft.has_room() => draft.extend(strong.requests.send(now)),
            (true, Some((id, route)), None) if *id != leader => {
                let requests = strong.requests.send(now);
                // If Raft is restarting, they time out.
                _ = (!requests.is_empty()).then(|| route.send(Batch { epoch, leader, requests }));
            }
            _ => strong.requests.drop_withdrawn(&mut self.waits),
        }
        strong.draft.take_if(|draft| !draft.take_turn(number, now, system_clock(), execute));
    }

    /// Lets the requests wait for some more milliseconds.
    pub(super) fn postpone_strong(&mut self, millis: u64) {
        self.role.strong().requests.postpone(millis);
    }

    /// Does the periodic work of the committed keys.
    pub(super) fn tick_strong(&mut self) {
        let (strong, now) = (self.role.strong(), self.cluster.uptime());
        strong.requests.expire(now, &mut self.waits);
        strong.draft.iter_mut().for_each(|draft| draft.tick(now));
        // A client may have left with the turn to pop an item.
        self.keys.signal_all_ready();
    }
}

impl Role {
    fn strong(&mut self) -> &mut Strong {
        let Role::Committed(strong) = self else { unreachable!("only the committed keys take part in Raft") };
        strong
    }
}

impl Strong {
    /// Returns true if a leader has lately committed an entry.
    pub(crate) fn has_leader(&self, uptime: u64) -> bool {
        self.heard_at.is_some_and(|at| uptime < at + MAX_SILENCE)
    }

    /// Returns the number of other nodes that have each committed write, at least.
    pub(crate) fn replicas(&self) -> usize {
        self.voters / 2
    }

    pub(super) fn has_work(&self) -> bool {
        self.draft.as_ref().is_some_and(|draft| draft.has_work(self.head.number))
    }
}

/// Returns the record with which a leader begins an epoch.
pub(crate) fn begin(leader: u64) -> Blob {
    encode(&Record::Begin { leader }).into()
}

/// Combines increments. No event is concurrent, so all are stable. Each node does this at the same entries,
/// and so gives a counter the same `ETag`.
fn settle(keys: &mut Keyspace, number: u64, uptime: u64) {
    if number.is_multiple_of(16) {
        let all = keys.replica(0).version().clone();
        keys.replica_mut(0).settle(&all);
        keys.review(0);
        while keys.has_work() {
            keys.work(uptime, false);
        }
    }
}
