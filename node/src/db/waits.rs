//! The clients that wait, by their tickets, and the events that wake them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::oneshot;

use super::Db;
use super::proposal::Answer;
use crate::cluster::quorum::{MAX_WAITING, Outcome};
use crate::db::pubsub::Message;
use crate::error::Error;
use crate::jetstream::ShardPin;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::Blob;
use crate::ticket::Ticket;

/// The end of a wait.
#[derive(Debug)]
pub(crate) enum Wake {
    /// The request may be able to continue.
    Retry,
    Loaded(Result<ShardPin, Error>),
    Quorum(Outcome),
    /// A large removal is complete.
    Removed,
    /// The log of the strong keyspace has an answer, or has none in time.
    Decided(Result<Answer, Error>),
    /// The messages of an entry of that log. They are for the subscriptions that were decided before it.
    Published(Vec<Message>),
}

/// Returns true once a request can continue. Unlike a retry, this needs no message to the thread of the request.
pub(crate) type Condition = Box<dyn Fn(&Db) -> bool + Send>;

/// A request waits for a moment in which none of its keys is being removed. While it has a copy of this,
/// clients get no answer to a removal, since they would begin another one. The removal of an expired value does not begin.
pub(super) type RemovalHold = Arc<()>;

#[derive(Default)]
pub(super) struct Waits {
    /// The tasks on other threads, which are woken through a channel, and the number of the last one.
    tasks: BTreeMap<Ticket, oneshot::Sender<Wake>>,
    last_task: u64,
    /// The connections of the event loop that were woken.
    pub(super) woken: Vec<(Ticket, Wake)>,
    /// The requests that wait until the node has caught up. They retry at each tick.
    pub(super) held: Vec<Ticket>,
    /// The requests that wait for events of other nodes. They also retry when those have arrived.
    pub(super) behind: Vec<(Ticket, Condition)>,
    /// The number of those events at the last check of the conditions.
    received: u64,
    /// The requests that wait until their keys are merged or removed. They retry in each iteration.
    pub(super) unready: Vec<Ticket>,
    /// The same for those that know the key, by that and by whether they write. Thousands may wait for one, so only the key is checked.
    pub(super) parked: BTreeMap<(Blob, bool), Vec<Ticket>>,
    /// The writes that wait for a transfer or a snapshot (backpressure).
    pub(super) writers: Vec<Ticket>,
    /// The large keys that are being removed for each request. One may stand for all keys of a flush in its shard.
    pub(super) removing: Vec<(Vec<Blob>, Ticket)>,
    pub(super) removal_hold: RemovalHold,
    /// The clients that have left since the last tick.
    abandoned: BTreeSet<Ticket>,
}

impl Waits {
    pub(super) fn wake(&mut self, ticket: Ticket, wake: Wake) {
        match ticket {
            Ticket::Client { .. } => self.woken.push((ticket, wake)),
            Ticket::Task(_) => _ = self.tasks.remove(&ticket).map(|task| task.send(wake)),
            Ticket::Node => {}
        }
    }

    pub(super) fn wake_held(&mut self) {
        std::mem::take(&mut self.held).into_iter().for_each(|ticket| self.wake(ticket, Wake::Retry));
    }

    pub(super) fn wake_behind(&mut self) {
        std::mem::take(&mut self.behind).into_iter().for_each(|(ticket, _)| self.wake(ticket, Wake::Retry));
    }

    pub(super) fn wake_unready(&mut self, keys: &mut Keyspace) {
        if self.unready.is_empty() && self.parked.is_empty() {
            return;
        }
        let mut ready = std::mem::take(&mut self.unready);
        let unparked = self.parked.extract_if(.., |(key, is_write), _| keys.prepare(key, *is_write));
        ready.extend(unparked.flat_map(|(_, tickets)| tickets));
        ready.into_iter().for_each(|ticket| self.wake(ticket, Wake::Retry));
    }

    pub(super) fn wake_writers(&mut self) {
        std::mem::take(&mut self.writers).into_iter().for_each(|ticket| self.wake(ticket, Wake::Retry));
    }

    pub(super) fn holds_removals(&self) -> bool {
        Arc::strong_count(&self.removal_hold) > 1
    }

    pub(super) fn has_writers(&self) -> bool {
        !self.writers.is_empty()
    }

    /// Fails if too many tasks wait. A connection of the event loop has one request at a time.
    pub(super) fn check_room(&self, ticket: Ticket) -> Result<(), Error> {
        if matches!(ticket, Ticket::Task(_)) && self.tasks.len() >= MAX_WAITING {
            Err(Error::Busy)
        } else {
            Ok(())
        }
    }

    pub(super) fn has_work(&self) -> bool {
        !self.woken.is_empty()
    }

    /// Returns true if requests wait for work that takes several iterations.
    pub(super) fn need_steps(&self) -> bool {
        !(self.unready.is_empty() && self.parked.is_empty() && self.removing.is_empty())
    }
}

impl Db {
    /// Returns a ticket for one wait of a task on another thread.
    pub(crate) fn task_ticket(&mut self) -> Ticket {
        self.waits.last_task += 1;
        Ticket::Task(self.waits.last_task)
    }

    /// Returns the channel that wakes a task. Call it in the iteration in which the wait begins. Dropping
    /// the receiver cancels the wait.
    pub(crate) fn subscribe(&mut self, ticket: Ticket) -> oneshot::Receiver<Wake> {
        let (sender, receiver) = oneshot::channel();
        self.waits.tasks.insert(ticket, sender);
        receiver
    }

    /// Takes the connections whose waits have ended. Some of them may have left.
    pub(crate) fn take_woken(&mut self) -> Vec<(Ticket, Wake)> {
        std::mem::take(&mut self.waits.woken)
    }

    /// Wakes a connection again, after other clients have been served.
    pub(crate) fn retry(&mut self, ticket: Ticket) {
        self.waits.wake(ticket, Wake::Retry);
    }

    /// Wakes the requests whose awaited events have arrived.
    pub(super) fn wake_caught_up(&mut self) {
        if self.waits.behind.is_empty() {
            return;
        }
        let received = self.keys.foreign_events();
        if std::mem::replace(&mut self.waits.received, received) != received {
            let mut behind = std::mem::take(&mut self.waits.behind);
            for (ticket, _) in behind.extract_if(.., |(_, is_met)| is_met(self)).collect::<Vec<_>>() {
                self.waits.wake(ticket, Wake::Retry);
            }
            self.waits.behind = behind;
        }
    }

    /// Ends the wait of a connection that has left, at the next tick.
    pub(crate) fn cancel(&mut self, ticket: Ticket) {
        self.waits.abandoned.insert(ticket);
    }

    pub(super) fn cancel_abandoned(&mut self) {
        let mut abandoned = std::mem::take(&mut self.waits.abandoned);
        self.waits.tasks.retain(|ticket, task| {
            let is_closed = task.is_closed();
            abandoned.extend(is_closed.then_some(*ticket));
            !is_closed
        });
        abandoned.iter().for_each(|ticket| self.withdraw(*ticket));
        self.cluster.cancel(&abandoned);
        self.cache.iter_mut().for_each(|cache| cache.cancel(&abandoned));
    }
}
