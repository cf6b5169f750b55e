//! One-way links: a peer runs newer code, and this side cannot read all that it has written.
//!
//! Skipping the unknown data would make its events read as removals, and later events depend on
//! them. So a link that receives such data accepts nothing more. This side has a closed prefix of
//! the peer's events, and keeps sending its own.
//!
//! The conversation starts anew, once, and its first message notifies the peer. From then on the
//! peer sends reports of its version but no events, and asks for what it lacks as before.

use super::{Link, Phase};
use crate::codec::DecodeError;
use crate::replica::{Replica, Replicated};

/// The time after which a link tries again to accept the peer's events, in milliseconds: the newer
/// data may be gone, or the claim was false.
const TRIES_AFTER: u64 = 3_600_000;

/// The newer data that a link has met.
#[derive(Clone, Debug)]
pub(in crate::sync) struct Outdated {
    error: DecodeError,
    /// The time when the link tries again in any case.
    until: u64,
    /// True if the peer has reported its version since it was last compared with this side's.
    has_report: bool,
    /// The earliest time for the next check of the peer's version.
    checks_from: u64,
    /// True if the peer has been notified, in this conversation.
    is_notified: bool,
}

impl Outdated {
    pub(in crate::sync) fn error(&self) -> &DecodeError {
        &self.error
    }

    /// Records that the peer has reported its version.
    pub(super) fn handle_report(&mut self) {
        self.has_report = true;
    }
}

impl<T: Replicated> Link<T> {
    /// Returns what newer code has written that this code cannot read, if the link has therefore
    /// stopped accepting the peer's events. Ask the user to update: "Update to see newer edits.
    /// Yours still reach others."
    ///
    /// Until then the link sends this replica's events as before, and the state stays without gaps.
    /// The link tries again after an hour, and once nothing is missing any more. The guide shows
    /// [how to change a type later](crate::guide::evolution).
    ///
    /// Any peer can claim to be newer, and so withholds only its own events.
    pub fn outdated(&self) -> Option<&DecodeError> {
        self.state.outdated.as_ref().map(Outdated::error)
    }

    /// Handles newer data of the peer, of which nothing was applied.
    pub(super) fn meet_newer(&mut self, error: DecodeError, now: u64) {
        // A peer that does not know it yet may still send events.
        if self.state.outdated.is_none() {
            let until = now.saturating_add(TRIES_AFTER);
            self.state.outdated =
                Some(Outdated { error, until, has_report: false, checks_from: now, is_notified: false });
            self.fail(now);
        }
    }

    /// Returns true if it is time to try again to accept the peer's events.
    pub(super) fn must_try_newer(&mut self, replica: &Replica<T>, now: u64) -> bool {
        let (Some(outdated), Phase::Open(open)) = (&mut self.state.outdated, &self.phase) else {
            return false;
        };
        let mut must_try = now >= outdated.until;
        if outdated.has_report && now >= outdated.checks_from {
            // Comparing versions costs as much as they are long, so a peer can cause it only now
            // and then.
            (outdated.has_report, outdated.checks_from) =
                (false, now.saturating_add(self.state.config.probe));
            // The unreadable events may have been removed, and the others have come from elsewhere.
            must_try |= replica.has(open.known.peer_version());
        }
        if must_try {
            self.state.outdated = None;
        }
        must_try
    }

    /// Returns true once in each conversation in which this side accepts no events.
    pub(super) fn must_notify_outdated(&mut self) -> bool {
        let pending = self.state.outdated.as_mut().filter(|outdated| !outdated.is_notified);
        pending.map(|outdated| outdated.is_notified = true).is_some()
            || self.state.peer.must_notify_read_only()
    }

    /// Records that another conversation begins.
    pub(super) fn begin_outdated(&mut self) {
        if let Some(outdated) = &mut self.state.outdated {
            // The peer may have restarted, so it is notified again in each conversation.
            (outdated.is_notified, outdated.has_report) = (false, false);
        }
    }

    /// Removes what is known about newer data, for the next link to the same peer.
    pub(in crate::sync) fn take_outdated(&mut self) -> Option<Outdated> {
        self.state.outdated.take()
    }

    /// Begins with what an earlier link to the same peer has met.
    pub(in crate::sync) fn set_outdated(&mut self, outdated: Option<Outdated>) {
        self.state.outdated = outdated;
        self.begin_outdated();
    }
}
