//! The client's side of the channel of one document.
//!
//! ```text
//! Closed --- Open is sent ---> Opening --- Opened arrives ---> Open
//!    ^                            |                             |
//!    +------ Refused arrives, or the connection breaks ---------+
//! ```

use std::collections::BTreeMap;

use rejoin::replica::Replicated;
use rejoin::sync::{Link, LinkError, PeerName};
use rejoin::{Replica, ReplicaId};

use super::{Access, Device, Message, link_config};
use crate::{Error, Refusal};

/// The wait after the first refusal, and the longest one, in milliseconds.
const MIN_BACKOFF: u64 = 100;
const MAX_BACKOFF: u64 = 30_000;
/// The number of temporary failures in a row that are not reported: about three seconds.
const SILENT_FAILURES: u32 = 5;

/// The state machine that keeps one replica in step with a hub.
///
/// Call [`poll_message`](Self::poll_message) until it returns `None`: after connecting, after each
/// [`handle_message`](Self::handle_message) and [`handle_edit`](Self::handle_edit), after changes were
/// [stored](Replica::stored), and at [`poll_timeout`](Self::poll_timeout). Times are milliseconds on a
/// monotonic clock.
#[derive(Debug)]
pub struct Channel<T: Replicated> {
    number: u32,
    name: String,
    /// The link, unless the channel is closed.
    link: Option<Link<T>>,
    /// The hub's latest answer to `Open`.
    access: Option<Access>,
    /// The time at which a closed channel is opened again.
    retry_at: u64,
    /// The number of failures since the channel was last in step, and the latest one.
    failures: u32,
    error: Option<Error>,
    /// The last event of each id of this device, unless the hub has confirmed it.
    unconfirmed: BTreeMap<ReplicaId, u64>,
    /// True if frames were sent since the last `Confirm`.
    has_sent: bool,
    /// True if the replica has everything that the hub had when the channel was opened.
    is_caught_up: bool,
}

impl<T: Replicated> Channel<T> {
    /// Creates a closed channel. No other channel of the connection may ever have the same number, and the
    /// name must be [valid](super::is_name). The ids of the replica must be [those of the
    /// device](Device::new_id).
    pub fn new(number: u32, name: &str, device: &Device, replica: &Replica<T>) -> Self {
        let version = replica.version();
        let own_ids = version.replicas().filter(|id| device.owns(*id));
        Channel {
            number,
            name: name.into(),
            link: None,
            access: None,
            retry_at: 0,
            failures: 0,
            error: None,
            unconfirmed: own_ids.map(|id| (id, version.last(id))).collect(),
            has_sent: false,
            is_caught_up: false,
        }
    }

    /// Returns the permission that the hub has given on this connection.
    pub fn access(&self) -> Option<Access> {
        self.access
    }

    /// Returns the reason why edits of others do not arrive, if retrying has not helped or cannot.
    pub fn error(&self) -> Option<Error> {
        let outdated = self.link.as_ref().and_then(Link::outdated);
        outdated.map(|error| Error::Outdated(error.clone())).or_else(|| self.error.clone())
    }

    /// Returns the last event of each id of this device that the hub has not confirmed yet.
    pub fn unconfirmed(&self) -> &BTreeMap<ReplicaId, u64> {
        &self.unconfirmed
    }

    /// Returns `Ok` once the hub has stored `edits`, an earlier value of [`unconfirmed`](Self::unconfirmed),
    /// and the replica has caught up with the hub. Returns `None` while that is still to come.
    pub fn poll_synced(&self, edits: &BTreeMap<ReplicaId, u64>) -> Option<Result<(), Error>> {
        if let Some(error) = self.error() {
            return Some(Err(error));
        }
        let link = self.link.as_ref().filter(|_| self.is_caught_up)?;
        if edits.iter().all(|(id, last)| link.peer_version().last(*id) >= *last) {
            return Some(Ok(()));
        }
        (self.access == Some(Access::Read)).then_some(Err(Refusal::ReadOnly.into()))
    }

    /// Records that the replica was edited.
    pub fn handle_edit(&mut self, replica: &mut Replica<T>) {
        if let last @ 1.. = replica.version().last(replica.id()) {
            self.unconfirmed.insert(replica.id(), last);
        }
        if matches!(self.error, Some(Error::Refused(Refusal::TooLarge))) {
            // The edit may have removed enough.
            (self.error, self.retry_at) = (None, 0);
        }
    }

    /// Records that the connection has ended. The next poll opens the channel on the new one.
    pub fn handle_disconnect(&mut self) {
        (self.link, self.access, self.error) = (None, None, None);
        (self.retry_at, self.failures, self.is_caught_up) = (0, 0, false);
    }

    /// Handles a message of this channel. Returns true if the data or the presence of others has changed.
    pub fn handle_message(&mut self, replica: &mut Replica<T>, now: u64, message: Message<'_>) -> bool {
        match message {
            Message::Opened(_, access) => (self.access, self.error) = (Some(access), None),
            Message::Frame(_, frame) => return self.handle_frame(replica, now, frame),
            Message::Refused(_, refusal) => {
                (self.link, self.is_caught_up) = (None, false);
                let doublings = match refusal {
                    // Only an edit makes a document smaller, and each attempt disturbs its other clients.
                    Refusal::TooLarge => 16,
                    // The hub needs some seconds to forget the excess.
                    Refusal::TooFast => self.failures.clamp(5, 16),
                    _ => self.failures.min(16),
                };
                self.retry_at = now + (MIN_BACKOFF << doublings).min(MAX_BACKOFF);
                self.fail(refusal.into(), refusal.is_temporary());
            }
            _ => {}
        }
        false
    }

    fn handle_frame(&mut self, replica: &mut Replica<T>, now: u64, frame: &[u8]) -> bool {
        let Some(link) = &mut self.link else { return false };
        match link.handle_frame(replica, now, frame) {
            Ok(has_changed) => {
                let hub = link.peer_version();
                self.unconfirmed.retain(|id, last| hub.last(*id) < *last);
                if !self.is_caught_up && link.has_peer_version() && replica.has(hub) {
                    (self.is_caught_up, self.error) = (true, None);
                }
                if self.is_caught_up && self.unconfirmed.is_empty() {
                    self.failures = 0;
                }
                has_changed
            }
            Err(error) => {
                // The link restarts its conversation. Its own backoff waits at most until the next probe.
                self.is_caught_up = false;
                let is_temporary = LinkError::should_wait(&error);
                self.fail(Error::Link(error), is_temporary);
                // Earlier messages of the frame may have been applied.
                true
            }
        }
    }

    fn fail(&mut self, error: Error, is_temporary: bool) {
        self.failures = self.failures.saturating_add(1);
        self.error = (!is_temporary || self.failures > SILENT_FAILURES).then_some(error);
    }

    /// Returns the next encoded message for the hub.
    #[must_use = "the channel assumes that each message arrives"]
    pub fn poll_message(&mut self, replica: &mut Replica<T>, now: u64) -> Option<Vec<u8>> {
        let Some(link) = &mut self.link else { return (now >= self.retry_at).then(|| self.open(replica)) };
        if let Some(frame) = link.poll_frame(replica, now) {
            self.has_sent = true;
            return Some(Message::Frame(self.number, &frame).encode());
        }
        let must_ask =
            std::mem::take(&mut self.has_sent) && link.has_peer_version() && !self.unconfirmed.is_empty();
        (must_ask && self.access == Some(Access::Write)).then(|| Message::Confirm(self.number).encode())
    }

    fn open(&mut self, replica: &mut Replica<T>) -> Vec<u8> {
        if self.failures > 0 {
            // The hub may have refused the size of a state between two deltas. Without the log, a
            // reconciliation brings only their result.
            replica.forget(&replica.version().clone());
        }
        self.link = Some(Link::random(link_config()).authenticated_as(PeerName::from_u128(0)));
        Message::Open(self.number, &self.name).encode()
    }

    /// Returns the time of the next poll, if nothing happens before.
    pub fn poll_timeout(&self) -> Option<u64> {
        self.link.as_ref().map_or(Some(self.retry_at), Link::poll_timeout)
    }
}
