//! The handshake. Each side opens with the type of its state and a fingerprint of its version, so
//! replicas that are equal need no further messages.

use super::known::{Known, Reported};
use super::open::Open;
use super::{FREE, Hello, Link, Phase};
use crate::causality::Version;
use crate::replica::{Replica, Replicated};
use crate::sync::LinkError;
use crate::sync::fingerprint::Fingerprint;
use crate::sync::message::shape;
use crate::sync::transport::Payload;

/// The handshake of a side: a hash of the type of its state (4 bytes), and a fingerprint of its
/// version (12 bytes), salted with its own session number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Handshake {
    shape: u32,
    print: [u8; 12],
}

/// The relation of two replicas at the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meeting {
    Equal,
    Different {
        /// The peer's state is empty.
        is_new: bool,
    },
}

impl Handshake {
    pub(crate) fn of<T: Replicated>(version: &Version, session: u32) -> Self {
        Handshake { shape: shape::<T>(), print: Fingerprint::of(version, session).long() }
    }

    pub(super) fn read(payload: Payload) -> Self {
        let [a, b, c, d, print @ ..] = payload;
        Handshake { shape: u32::from_le_bytes([a, b, c, d]), print }
    }

    pub(crate) fn write(self) -> Payload {
        let mut payload = Payload::default();
        payload[..4].copy_from_slice(&self.shape.to_le_bytes());
        payload[4..].copy_from_slice(&self.print);
        payload
    }

    /// Compares a replica at `version` with the handshake of the peer. `session` is the peer's
    /// session number.
    pub(super) fn meets<T: Replicated>(self, version: &Version, session: u32) -> Result<Meeting, LinkError> {
        // Fingerprints can only be compared for data of one type, so the type comes first.
        if self.shape != shape::<T>() {
            return Err(LinkError::OtherType);
        }
        Ok(if self.print == Fingerprint::of(version, session).long() {
            Meeting::Equal
        } else {
            Meeting::Different { is_new: self.print == Fingerprint::new(session).long() }
        })
    }
}

impl<T: Replicated> Link<T> {
    /// Sets the handshake before anything is sent.
    pub(super) fn set_handshake(&mut self, replica: &Replica<T>) -> &Version {
        let (stream, hello) = (&mut self.stream, &mut self.hello);
        // Both sides compare this version, so it must stay the same during the whole handshake.
        let hello = hello.get_or_insert_with(|| {
            let version = replica.version().clone();
            stream.set_handshake(Handshake::of::<T>(&version, stream.sessions().0).write());
            Hello { version, changes: replica.changes() }
        });
        &hello.version
    }

    /// Handles the peer's answer.
    pub(super) fn meet(&mut self, replica: &Replica<T>, now: u64) -> Result<(), LinkError> {
        let (Some(session), Some(payload)) = (self.stream.sessions().1, self.stream.handshake()) else {
            return Ok(());
        };
        let hello = self.set_handshake(replica).clone();
        // Each time that a peer starts anew, this side hashes its version.
        self.state.rate_limit.charge((hello.interval_count() as u64).saturating_sub(FREE), now);
        let has_reported = matches!(self.phase, Phase::Calling { has_reported: true });
        self.phase = match Handshake::read(payload).meets::<T>(&hello, session)? {
            Meeting::Equal => {
                self.state.peer.handle_handshake(hello.is_empty());
                self.backoff.failures = 0;
                // Equal fingerprints stand for the reports of both versions.
                self.state.reported = Reported::equal(hello.clone());
                Phase::Open(Open::new(Known::equal(&hello, session), now, &self.state.config))
            }
            Meeting::Different { is_new } => {
                self.state.peer.handle_handshake(is_new);
                Phase::Differing { has_reported }
            }
        };
        Ok(())
    }
}
