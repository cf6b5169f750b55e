//! A node passes on the writes of other nodes, so they reach a member that has no connection to their
//! writer. With all connections up, each write would arrive once from each node. So a node says when it
//! is connected with all members. Its peers then relay only what it has not reported after some ticks.

use rejoin::sync::Link;

use super::wire::Frame;
use crate::keyspace::entry::Keys;

/// The number of ticks for which writes are held back. A report takes up to a tick, and an fsync.
pub(super) const DELAY_TICKS: usize = 3;

/// The relays on one connection.
#[derive(Default)]
pub(super) struct Relays {
    /// True if the last message to the peer said that this node is connected with all members.
    is_meshed: bool,
    /// The positions of the log at the last ticks, the oldest first; `None` unless the peer has said so.
    positions: Option<[u64; DELAY_TICKS]>,
}

impl Relays {
    /// Handles the peer's message. `position` is the end of the log.
    pub(super) fn handle_meshed(&mut self, link: &mut Link<Keys>, position: u64, is_meshed: bool) {
        self.positions = is_meshed.then_some([position; DELAY_TICKS]);
        link.hold_relays(if is_meshed { position } else { u64::MAX });
    }

    /// Returns true if the peer has said that it is connected with all members.
    pub(super) fn is_peer_meshed(&self) -> bool {
        self.positions.is_some()
    }

    /// Releases the writes so far, since a client of the peer may wait for them.
    pub(super) fn release(&mut self, link: &mut Link<Keys>, position: u64) {
        self.handle_meshed(link, position, self.is_peer_meshed());
    }

    /// Releases the oldest writes. Returns a message for the peer if `is_meshed` has changed.
    pub(super) fn tick(
        &mut self,
        link: &mut Link<Keys>,
        position: u64,
        is_meshed: bool,
    ) -> Option<Frame<'static>> {
        if let Some(positions) = &mut self.positions {
            link.hold_relays(std::mem::replace(&mut positions[0], position));
            positions.rotate_left(1);
        }
        (std::mem::replace(&mut self.is_meshed, is_meshed) != is_meshed).then_some(Frame::Meshed(is_meshed))
    }
}
