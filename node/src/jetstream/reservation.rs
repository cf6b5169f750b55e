//! Reservations of the next snapshot, against starvation (rule 18).
//!
//! ```text
//! a small copy    pointer     pointer     pointer                              pointer
//! a large copy    parts ....................... lost, reserves, parts ... pointer
//! ```
//!
//! Some writes reach the stream only in a snapshot, and a long upload would always lose against short ones. So the loser
//! appends a reservation to the deltas, and other nodes write no snapshot until the stream has its events.
//! It is a lease that its node renews. Only progress depends on it: pointers are still written by compare-and-set.

use std::collections::BTreeMap;
use std::time::Duration;

use rejoin::{Codec, Version};
use tokio::sync::watch;
use tokio::time::timeout;

use super::breaker::Session;
use super::local::Local;
use super::stream::{Stream, Subject};

/// The time for which a message reserves, in milliseconds, and the time between two of them.
pub(super) const LEASE: u64 = 10_000;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);

/// The position in the queue: a number above all that the node has seen, as in Lamport's bakery, and a random one.
type Rank = (u64, u64);
/// A rank, JetStream's time of the message, and the events that the stream lacks.
type Message = (Rank, u64, Version);

/// The reservation of this node for a shard, if it has one.
#[derive(Default)]
pub(super) struct Reservation(watch::Sender<Option<(Rank, Version)>>);

impl Reservation {
    /// Reserves for the events that an audit has left unpublished. An earlier reservation stays until its own are published.
    pub(super) fn update(&self, unpublished: Version, queue: &Queue) {
        if !self.0.borrow().as_ref().is_some_and(|(_, events)| events.intersects(&unpublished)) {
            self.0.send_replace((!unpublished.is_empty()).then(|| (queue.next_rank(), unpublished)));
        }
    }

    pub(super) fn is_pending(&self) -> bool {
        self.0.borrow().is_some()
    }

    pub(super) fn cancel(&self) {
        self.0.send_replace(None);
    }

    /// Appends the messages, also between two rounds of the sync task.
    pub(super) async fn renew(&self, session: &Session<impl Stream>, shard: usize, local: &impl Local) -> ! {
        let mut changes = self.0.subscribe();
        loop {
            let Some((rank, events)) = changes.borrow_and_update().clone() else {
                _ = changes.changed().await;
                continue;
            };
            // A node whose event loop or disk hangs must lose its turn.
            if local.stored(|_| ()).await.is_ok() {
                let message: Message = (rank, session.now(), events);
                // The sync task meets the same failures, and reports them.
                _ = session.stream.append(shard, Subject::Delta, message.encode()).await;
            }
            _ = timeout(RENEWAL_INTERVAL, changes.changed()).await;
        }
    }
}

/// The reservations in a tail, each with the time of its last message.
#[derive(Default)]
pub(super) struct Queue(BTreeMap<Rank, (u64, Version)>);

impl Queue {
    /// Takes the next message. Returns false if it is no reservation.
    pub(super) fn push(&mut self, message: &[u8]) -> bool {
        Message::decode(message).map(|(rank, time, events)| self.0.insert(rank, (time, events))).is_ok()
    }

    fn next_rank(&self) -> Rank {
        (self.0.last_key_value().map_or(0, |((last, _), _)| last.saturating_add(1)), fastrand::u64(..))
    }

    /// Returns the events of the first reservation that has neither expired nor been fulfilled.
    pub(super) fn first(&self, held: &Version, now: u64) -> Option<&Version> {
        let is_live = |(time, events): &&(u64, Version)| time.abs_diff(now) < LEASE && !held.covers(events);
        self.0.values().find(is_live).map(|(_, events)| events)
    }
}
