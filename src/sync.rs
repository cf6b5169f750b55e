//! Replication without I/O: links keep [replicas](crate::Replica) in step, over any transport that
//! carries bytes.
//!
//! | item | use |
//! |---|---|
//! | [`Link`] | one side of a conversation with one peer |
//! | [`Swarm`] | links to many peers, and [gossip](Gossip) |
//! | [`Group`] | replicas that know each other, and therefore settle what all of them have seen |
//! | [`Transfer`], [`Snapshot`], [`PendingJoin`] | large states, [in slices](crate::Replica::use_slices) |
//!
//! [The guide](crate::guide::replicas) has examples for sockets, message buses and shared folders.

mod error;
pub(crate) mod fingerprint;
mod group;
mod hash;
pub(crate) mod link;
pub(crate) mod message;
pub(crate) mod peer;
pub(crate) mod reconcile;
pub(crate) mod shared;
mod slices;
mod swarm;
#[cfg(test)]
mod tests;
pub(crate) mod transport;

pub use error::LinkError;
pub use group::identity::{claimed, trust};
pub use group::membership::Membership;
pub use group::{Group, Unchanged};
pub use link::{Link, Stats};
pub use shared::id_quota::PeerName;
pub use slices::{PendingJoin, Snapshot, Transfer};
#[cfg(feature = "sim")]
pub(crate) use swarm::choose;
pub use swarm::{Gossip, Swarm};

use crate::codec::Limits;

/// The kind of transport that carries frames between two replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Transport {
    /// Frames may be lost, duplicated, damaged or delayed: datagrams, a message bus, a radio. Each
    /// frame is numbered, checked, and retransmitted until it is acknowledged.
    #[default]
    Datagrams,
    /// Each frame arrives once, whole and in order, or the connection breaks, and the link must be
    /// replaced: TCP, a pipe, a WebSocket. Frames are up to 8 bytes smaller, and nothing is
    /// retransmitted. Both sides must use the same transport: otherwise nothing arrives, and the
    /// ordered side returns [`LinkError::OtherTransport`].
    Ordered,
}

/// The settings of a [`Link`]. The defaults suit replicas that meet over the internet; begin with
/// [`Config::default()`] and change a field if its description applies.
///
/// Times are durations in milliseconds, on any clock that does not run backwards. A 0 that would
/// stop the link or keep it busy forever is read as 1.
///
/// ```
/// use rejoin::sync::{Transport, Config};
///
/// let mut config = Config::default();
/// config.transport = Transport::Ordered; // both sides use TCP
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// The transport that carries the frames. Default: [`Transport::Datagrams`], which works
    /// everywhere.
    ///
    /// Change it on both sides if the transport is a byte stream, such as TCP.
    pub transport: Transport,
    /// The maximum size of a frame, in bytes. Default: 16 KiB.
    ///
    /// Lower it to what one message of the transport can hold, such as 1,200 bytes in a UDP
    /// datagram.
    pub max_frame: usize,
    /// The maximum number of bytes that may be unacknowledged at once, and that are buffered if
    /// they arrive out of order. Default: 256 KiB.
    ///
    /// Raise it on fast networks with long round trips: a link sends at most one window in each
    /// round trip. Lower it to save memory.
    pub window: usize,
    /// The minimum retransmission timeout, in milliseconds. The timeout doubles with each
    /// retransmission (exponential backoff), and adapts to longer round trips. Default: 200.
    ///
    /// Lower it in a local network that loses frames.
    pub retry: u64,
    /// The maximum retransmission timeout, in milliseconds. Default: 20,000.
    ///
    /// Lower it if peers come back after a long silence and must be in step at once; raise it to
    /// send less while they are away.
    pub retry_at_most: u64,
    /// The minimum time before a call that has no answer is repeated, in milliseconds. Default: 0,
    /// so that only [`retry`](Self::retry) counts.
    ///
    /// Raise it if many links share an ordered connection, where a call may wait long and is not
    /// lost.
    pub retry_calls: u64,
    /// The interval at which an idle link reports this replica's version, in milliseconds. Peers
    /// learn from it which events are durable here, and whether their records are right. Default:
    /// 5,000.
    ///
    /// Raise it if idle links must send little, as on a battery. Groups then settle later.
    pub probe: u64,
    /// The time after which a reconciliation or transfer without progress is aborted, in
    /// milliseconds. Default: 60,000.
    ///
    /// Raise it if the network fails for minutes and large states must still pass.
    pub stall_timeout: u64,
    /// The time for which one link may pull a state while the replica's other links wait, in
    /// milliseconds. If many wait, each turn is shorter. Default: 10,000.
    ///
    /// Raise it if states take longer to arrive: two that arrive at the same time share the
    /// bandwidth and mostly duplicate each other.
    pub turn: u64,
    /// The rate limit of a peer: the work per second that it may cause here beyond reading its own
    /// bytes, counted in facts and version intervals that are visited: some 50 ns each. A peer's
    /// first request is served at once, whatever it costs. Default: 200,000, a hundredth of a core.
    /// Moves in trees that the peer's late ones overtake count, too, apart from its requests.
    ///
    /// Lower it if thousands of unknown peers may call; raise it for few peers with large states.
    pub max_work_rate: u64,
    /// The memory in bytes that a replica holds for all its peers together: facts to reconcile, and
    /// long messages that are not acknowledged yet. At least four copies of the state may always be
    /// held. Over the limit, one more peer is served in each [turn](Self::turn), and peers that
    /// have read nothing for a turn are disconnected. One copy of the present state, shared by all
    /// that ask for it, is not counted. Default: 64 MiB.
    ///
    /// Raise it on a server on which many peers depend; lower it on a small device.
    pub max_buffered: usize,
    /// The maximum number of version intervals that are held for the peer: 32 bytes each. An honest
    /// version has one for each replica and one for each gap. Default: 4 Mi, which takes 128 MiB.
    ///
    /// Lower it if peers are not trusted and memory is scarce, but not below the number of replicas
    /// that have ever written.
    pub intervals: usize,
    /// The number of unknown replica ids that a peer may bring at once, and again in each hour. Ids
    /// stay in the state forever, and a state has room for a million. An event that follows a gap
    /// counts as an id, because it takes as much room in each version. A peer that is
    /// [authenticated](Link::authenticated_as) may bring any number, and so may the peer that an
    /// empty replica begins with. Two replicas that have not authenticated each other and differ by
    /// more ids become equal in the course of hours. Default: 65,536.
    ///
    /// Lower it if anybody may connect.
    pub max_new_ids: usize,
    /// The limits of a message. Whole states are messages too. Default: 256 MiB of bytes, and 64
    /// MiB of [memory](Limits::memory) beside those.
    ///
    /// Lower them if your states are small and peers are not trusted; raise them if a state is
    /// larger.
    pub limits: Limits,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            transport: Transport::Datagrams,
            max_frame: 16 << 10,
            window: 256 << 10,
            retry: 200,
            retry_at_most: 20_000,
            retry_calls: 0,
            probe: 5_000,
            stall_timeout: 60_000,
            turn: 10_000,
            max_work_rate: 200_000,
            max_buffered: 64 << 20,
            intervals: 4 << 20,
            max_new_ids: 1 << 16,
            limits: Limits { bytes: 256 << 20, memory: 64 << 20, ..Limits::default() },
        }
    }
}

impl Config {
    /// Returns the settings with 1 for each 0 that would stop the link or keep it busy.
    fn sound(mut self) -> Self {
        // With an interval of 0, something would always be due.
        for least in [
            &mut self.retry,
            &mut self.probe,
            &mut self.stall_timeout,
            &mut self.turn,
            &mut self.max_work_rate,
        ] {
            *least = (*least).max(1);
        }
        // Without room for a byte, no message would ever be sent.
        self.max_frame = self.max_frame.max(1);
        self.window = self.window.max(1);
        self
    }
}

/// Returns the bytes of a random number that distinguishes conversations.
#[cfg(feature = "std")]
pub(crate) fn random<const N: usize>() -> [u8; N] {
    // All but two bits in the lower half of a random id are random.
    let bytes = crate::ReplicaId::random().as_u128().to_le_bytes();
    core::array::from_fn(|at| bytes[at])
}

/// Returns the earliest of some times.
#[inline]
fn first_of<const N: usize>(times: [Option<u64>; N]) -> Option<u64> {
    let first = times.iter().fold(u64::MAX, |first, at| first.min(at.unwrap_or(u64::MAX)));
    (first < u64::MAX).then_some(first)
}
