//! Documents in NATS JetStream: the state that the hub shares with the thread of [`tasks`].
//!
//! ```text
//! hub ------ changed, deleted ----+
//! stream --- notices -------------+---> slot of a document ---> its task, until both sides are equal
//! catalogue --- comparison -------+
//! ```
//!
//! The disk of each node has all documents. A document has a slot only while it may differ from the stream.

#[cfg(feature = "nats")]
pub(super) mod tasks;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rejoin::Version;
use rejoin_net::hub::Mirror;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

/// The maximum number of announcements that wait for NATS.
const MAX_ANNOUNCEMENTS: usize = 1_024;
/// The longest wait of a request for the stream.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Engine {
    slots: Mutex<HashMap<Arc<str>, Slot>>,
    state: watch::Sender<State>,
    begun: mpsc::UnboundedSender<Arc<str>>,
    announced: mpsc::Sender<(String, Vec<u8>)>,
}

/// The names of new slots, and the presence for other nodes.
pub(super) struct Queues {
    begun: mpsc::UnboundedReceiver<Arc<str>>,
    announced: mpsc::Receiver<(String, Vec<u8>)>,
}

#[derive(Clone, Copy, Default)]
struct State {
    /// True while the stream cannot be used.
    is_away: bool,
    /// True if all documents were compared since the last sign of a loss, and since the start.
    is_compared: bool,
    was_compared: bool,
}

#[derive(Default)]
struct Slot {
    /// The number of the latest request to read the stream. It is sent again after each change here.
    question: watch::Sender<u64>,
    answered: watch::Sender<u64>,
    /// True if anything has happened since the task's round began; if that was an edit; or a deletion.
    is_dirty: bool,
    is_active: bool,
    is_deleted: bool,
    /// Events that the stream may lack. The version is empty if they are not known.
    unpublished: Option<Version>,
}

impl Engine {
    pub(super) fn new() -> (Arc<Self>, Queues) {
        let (begun, announced) = (mpsc::unbounded_channel(), mpsc::channel(MAX_ANNOUNCEMENTS));
        let (slots, state) = Default::default();
        let engine = Engine { slots, state, begun: begun.0, announced: announced.0 };
        (Arc::new(engine), Queues { begun: begun.1, announced: announced.1 })
    }

    /// Returns the number of documents with changes that the stream may lack.
    pub(crate) fn unpublished(&self) -> usize {
        self.slots().values().filter(|slot| slot.unpublished.is_some()).count()
    }

    /// Returns true if the stream may have documents that this node has not heard of.
    pub(crate) fn is_behind(&self) -> bool {
        !self.state.borrow().is_compared
    }

    /// Waits until a document has what the stream has, if this node is behind. While the stream is away
    /// or slow, the node serves its own copy.
    pub(super) async fn fetch(&self, name: &str) {
        let mut states = self.state.subscribe();
        let read = async {
            tokio::select! {
                biased;
                _ = states.wait_for(|state| state.is_compared || state.is_away) => {}
                () = self.read(name) => {}
            }
        };
        _ = timeout(READ_TIMEOUT, read).await;
    }

    /// Returns false if the node is still reading the stream's documents for the first time.
    pub(crate) async fn has_all(&self) -> bool {
        let mut states = self.state.subscribe();
        timeout(READ_TIMEOUT, states.wait_for(|state| state.was_compared || state.is_away)).await.is_ok()
    }

    /// Returns once the task of a document has read the stream, or has failed.
    async fn read(&self, name: &str) {
        let (question, mut answered) = self.touch(name, |slot| (slot.ask(), slot.answered.subscribe()));
        // The slot ends when both sides are equal.
        _ = answered.wait_for(|answered| *answered >= question).await;
    }

    /// Changes the slot of a document, and makes sure that its task has another round.
    fn touch<R>(&self, name: &str, change: impl FnOnce(&mut Slot) -> R) -> R {
        let mut slots = self.slots();
        let slot = slots.entry(name.into()).or_insert_with_key(|name| {
            _ = self.begun.send(name.clone());
            Slot::default()
        });
        slot.is_dirty = true;
        change(slot)
    }

    fn slots(&self) -> MutexGuard<'_, HashMap<Arc<str>, Slot>> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Slot {
    /// Asks the task to read the stream. Returns the number of the question.
    fn ask(&mut self) -> u64 {
        self.question.send_modify(|question| *question += 1);
        *self.question.borrow()
    }

    fn delete(&mut self) {
        self.is_deleted = true;
        self.question.send_modify(|_| {});
    }
}

impl Mirror for Engine {
    fn changed(&self, name: &str, version: &Version) {
        self.touch(name, |slot| {
            (slot.is_active, slot.unpublished) = (true, Some(version.clone()));
            slot.question.send_modify(|_| {});
        });
    }

    fn deleted(&self, name: &str) {
        self.touch(name, |slot| {
            slot.unpublished.get_or_insert_default();
            slot.delete();
        });
    }

    fn announced(&self, name: &str, bytes: Vec<u8>) {
        _ = self.announced.try_send((name.into(), bytes));
    }
}
