//! The reasons why a link refuses a frame, sorted by what an application should do about them.

use core::fmt;

use crate::causality::ReplicaId;
use crate::codec::DecodeError;
use crate::kernel::{self, Full};

/// The reason why the content of a frame was refused. Nothing has changed, and the conversation
/// starts anew.
///
/// # What to do about it
///
/// | | variants | do |
/// |---|---|---|
/// | [`is_fault`](Self::is_fault) | `Malformed`, `Protocol` | no honest replica of this version sends such a frame. A network may have damaged a frame once; close the link if it repeats |
/// | [`is_fatal`](Self::is_fatal) | `OtherTransport`, `OtherType`, `Full`, `HasLeft`, `Left` | close: this link carries nothing more as long as both sides are what they are |
/// | [`should_wait`](Self::should_wait) | `Stranger`, `Forbidden`, `Outside`, `Behind`, `TooManyNames`, `TooMuchWork` | keep the link: it resumes once a member has admitted the replica, a state has arrived, or time has passed |
///
/// Each variant is in one of the three rows. [`is_ours`](Self::is_ours) returns true if the reason
/// is this replica and not the peer: it has `Left`, or is `Outside`. Data that newer code has
/// written is not an error: see [`Link::outdated`](super::Link::outdated).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkError {
    /// The frame does not follow the protocol of this version, or exceeds the limits.
    Malformed(DecodeError),
    /// The peer has another [`Transport`](super::Transport) in its [`Config`](super::Config). Only
    /// the side with an ordered one notices.
    OtherTransport,
    /// The peer's state is of another type.
    OtherType,
    /// The state cannot name the replicas that the message brings.
    Full,
    /// The peer brings more new replica ids than it may so far: see
    /// [`Config::max_new_ids`](super::Config::max_new_ids).
    TooManyNames,
    /// The peer's moves in a tree have caused more work than it may so far: see
    /// [`Config::max_work_rate`](super::Config::max_work_rate).
    TooMuchWork,
    /// The message depends on events that the peer has settled and this replica has not seen: a
    /// state must come first.
    Behind,
    /// The replica with this id is not a member, as far as is known here, so its writes are
    /// refused: a member must [admit](crate::replica::Replica::admit) it first. It is the peer, or
    /// the writer of an event that the peer brings.
    Stranger(ReplicaId),
    /// The peer brings new events of the replica with this id, and [may not](super::Link::only_from).
    /// An honest peer is accepted once these have arrived by another link.
    Forbidden(ReplicaId),
    /// The peer has left the group. It must take a new id, and be admitted under that.
    HasLeft(ReplicaId),
    /// The other members do not know this replica as a member. If it was admitted, it was by a
    /// member that they have removed. It must begin with an empty state, under a new id.
    Outside,
    /// This replica has left the group, so the peer refuses its writes. It must take a new id, and
    /// be admitted under that.
    Left,
    /// The message contradicts itself or the protocol.
    Protocol(&'static str),
}

impl LinkError {
    /// Returns true if no honest replica of this version sends such a frame. Close the link if it
    /// happens again.
    pub fn is_fault(&self) -> bool {
        matches!(self, LinkError::Malformed(_) | LinkError::Protocol(_))
    }

    /// Returns true if the link cannot continue: close it, and connect again once one of the two
    /// replicas is another one or has another id.
    pub fn is_fatal(&self) -> bool {
        matches!(
            self,
            LinkError::OtherTransport
                | LinkError::OtherType
                | LinkError::Full
                | LinkError::HasLeft(_)
                | LinkError::Left
        )
    }

    /// Returns true if the link resumes by itself later: once a member admits a replica, a state
    /// arrives, or time has passed. Keep it open.
    pub fn should_wait(&self) -> bool {
        matches!(
            self,
            LinkError::Stranger(_)
                | LinkError::Forbidden(_)
                | LinkError::Outside
                | LinkError::Behind
                | LinkError::TooManyNames
                | LinkError::TooMuchWork
        )
    }

    /// Returns true if the reason is this replica's own membership, and not the peer.
    pub fn is_ours(&self) -> bool {
        matches!(self, LinkError::Outside | LinkError::Left)
    }
}

impl fmt::Display for LinkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LinkError::Malformed(error) => write!(f, "a frame is malformed: {error}"),
            LinkError::OtherTransport => {
                f.write_str("the peer's link is set to datagrams, and this one to an ordered transport")
            }
            LinkError::OtherType => f.write_str("the other replica's state is of another type"),
            LinkError::Full => Full.fmt(f),
            LinkError::TooManyNames => f.write_str("the peer brings more new replicas than it may so far"),
            LinkError::TooMuchWork => f.write_str("the peer's moves cause more work than it may so far"),
            LinkError::Behind => kernel::ApplyError::Behind.fmt(f),
            LinkError::Stranger(id) => write!(f, "{id} is not in the group: a member must admit it"),
            LinkError::Forbidden(id) => write!(f, "the peer may not bring new events of {id}"),
            LinkError::HasLeft(id) => write!(f, "{id} has left the group: it must take a new id"),
            LinkError::Outside => f.write_str("this replica is not in the group: a member must admit it"),
            LinkError::Left => f.write_str("this replica has left the group: it must take a new id"),
            LinkError::Protocol(what) => write!(f, "a frame contradicts the protocol: {what}"),
        }
    }
}

impl core::error::Error for LinkError {}

impl From<DecodeError> for LinkError {
    fn from(error: DecodeError) -> Self {
        LinkError::Malformed(error)
    }
}

impl From<Full> for LinkError {
    fn from(_: Full) -> Self {
        LinkError::Full
    }
}

impl From<kernel::ApplyError> for LinkError {
    fn from(refused: kernel::ApplyError) -> Self {
        match refused {
            kernel::ApplyError::Full => LinkError::Full,
            kernel::ApplyError::Behind => LinkError::Behind,
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;
    use crate::codec::DecodeErrorKind;

    #[test]
    fn each_error_calls_for_one_reaction() {
        let id = ReplicaId::from_u128(1);
        let reasons = [
            (LinkError::Malformed(DecodeError { at: 0, kind: DecodeErrorKind::Type }), [true, false, false]),
            (LinkError::Protocol("a test"), [true, false, false]),
            (LinkError::OtherTransport, [false, true, false]),
            (LinkError::OtherType, [false, true, false]),
            (LinkError::Full, [false, true, false]),
            (LinkError::HasLeft(id), [false, true, false]),
            (LinkError::Left, [false, true, false]),
            (LinkError::Stranger(id), [false, false, true]),
            (LinkError::Forbidden(id), [false, false, true]),
            (LinkError::Outside, [false, false, true]),
            (LinkError::Behind, [false, false, true]),
            (LinkError::TooManyNames, [false, false, true]),
            (LinkError::TooMuchWork, [false, false, true]),
        ];
        for (refused, expected) in reasons {
            let asks = [refused.is_fault(), refused.is_fatal(), refused.should_wait()];
            assert_eq!(asks, expected, "{refused}");
            assert_eq!(refused.is_ours(), matches!(refused, LinkError::Left | LinkError::Outside));
            assert!(refused.to_string().len() > 10);
        }
    }
}
