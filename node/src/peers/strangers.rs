//! Connections that have not authenticated yet. Each may hold some kilobytes for some seconds.
//!
//! If there are too many, the oldest one is closed. Refusing the newest one instead would let
//! strangers lock out the clients that know the password.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::timeout;

/// The maximum number of bytes of a TLS handshake, and of the input that waits for authentication.
pub(crate) const MAX_BYTES: usize = 16 << 10;
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of connections that are accepted before the earlier ones are served. A burst
/// of real clients thus authenticates before it displaces itself.
pub(crate) const MAX_BURST: usize = 32;
/// The maximum number of strangers on one port.
const MAX_STRANGERS: u64 = 512;

/// The strangers on a port, the oldest first.
pub(crate) struct Strangers<T> {
    queue: VecDeque<T>,
    max: usize,
}

impl<T> Strangers<T> {
    pub(crate) fn new() -> Self {
        // There are four ports, and the disk and the other connections need file descriptors too.
        let max = MAX_STRANGERS.min(crate::system::file_limit() / 16);
        Strangers { queue: VecDeque::new(), max: max as usize }
    }

    /// Adds a connection. Returns the one that must be closed for it.
    pub(crate) fn push(&mut self, new: T, is_stranger: impl FnMut(&T) -> bool) -> Option<T> {
        // The others may have authenticated or left since they were added.
        if self.queue.len() >= self.max {
            self.queue.retain(is_stranger);
        }
        self.queue.push_back(new);
        if self.queue.len() > self.max { self.queue.pop_front() } else { None }
    }

    /// Removes the oldest connection, if it is overdue.
    pub(crate) fn pop_if(&mut self, is_overdue: impl FnOnce(&T) -> bool) -> Option<T> {
        self.queue.pop_front_if(|oldest| is_overdue(oldest))
    }
}

/// A permit that a handler may leave with the connection of its request. It is released when that ends.
pub(crate) type ConnectionPermit = Arc<OnceLock<OwnedSemaphorePermit>>;

/// The authentication of a connection with the HTTP port, which may become a link.
#[derive(Clone)]
pub(crate) struct Visitor(Arc<watch::Sender<State>>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Stranger,
    Authenticated,
    Displaced,
}

impl Visitor {
    pub(crate) fn new() -> Self {
        Visitor(Arc::new(watch::Sender::new(State::Stranger)))
    }

    pub(crate) fn is_authenticated(&self) -> bool {
        *self.0.borrow() == State::Authenticated
    }

    pub(crate) fn authenticate(&self) {
        if !self.is_authenticated() {
            self.0.send_replace(State::Authenticated);
        }
    }

    /// Queues the visitor, and ends the connection that it displaces.
    pub(crate) fn queue(&self, strangers: &mut Strangers<Visitor>) {
        // The queue has the last handle of a connection that has ended.
        let is_stranger = |other: &Visitor| Arc::strong_count(&other.0) > 1 && !other.is_authenticated();
        if let Some(oldest) = strangers.push(self.clone(), is_stranger) {
            oldest.0.send_replace(State::Displaced);
        }
    }

    /// Runs the task of the connection, unless the visitor is displaced or fails to authenticate in
    /// time. The task is polled again after the authentication.
    pub(crate) async fn supervise(&self, task: impl Future<Output = ()>) {
        let expel = async {
            _ = timeout(TIMEOUT, self.0.subscribe().wait_for(|state| *state != State::Stranger)).await;
            if self.is_authenticated() {
                std::future::pending().await
            }
        };
        tokio::select! {
            biased;
            () = task => {}
            () = expel => {}
        }
    }
}
