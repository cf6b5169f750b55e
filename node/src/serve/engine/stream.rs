//! The operations that shards need of an engine, and the pointer to a snapshot.
//!
//! ```text
//! subjects of a shard    delta      the events that a node has published together
//!                        pointer    the latest snapshot: its last part, and the sequence numbers of the others
//!                        part       the other parts, if the snapshot is large
//!
//! sequence number        1       2       3      4      5         6       7
//!                        delta   delta   part   part   pointer   delta   delta
//!                        <------------>  <----------------->
//!                        covers = 2      the snapshot
//! ```

use std::fmt;
use std::future::Future;

use rejoin::Version;
use rejoin::codec::{Codec, DecodeError};
use tokio::sync::mpsc;

/// The largest message, in bytes. JetStream accepts a megabyte by default, with headers.
pub(super) const MOST_BYTES: usize = 512 << 10;
/// The largest part of a snapshot that a pointer contains. All nodes that have the shard open
/// receive each pointer.
const MOST_INLINE: usize = 64 << 10;
/// The reason why an operation has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::serve) enum Error {
    /// The message was removed, because a newer snapshot covers it.
    Gone,
    Other(String),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Gone => f.write_str("a message was removed"),
            Error::Other(text) => f.write_str(text),
        }
    }
}

/// A connection with an engine.
pub(in crate::serve) trait Engine: Clone + Send + Sync + 'static {
    type Stream: Stream;

    /// Returns the stream, and creates it if there is none. A stream that was deleted gets another
    /// name: under the old one, JetStream 2.9 may not find a leader again.
    fn stream(&self) -> impl Future<Output = Result<Self::Stream, Error>> + Send;

    /// Sends bytes to the other nodes, without any guarantee.
    fn announce(&self, bytes: Vec<u8>) -> impl Future<Output = Result<(), Error>> + Send;

    /// Passes on what other nodes announce, until that fails.
    fn listen(&self, announcements: mpsc::Sender<Vec<u8>>) -> impl Future<Output = Error> + Send;
}

/// The log with the messages of all shards.
pub(in crate::serve) trait Stream: Clone + Send + Sync + 'static {
    type Tail: Tail;

    /// Returns the name of the stream and its last sequence number. Both show whether it is still
    /// the same one.
    fn identity(&self) -> impl Future<Output = Result<(String, u64), Error>> + Send;

    /// Returns the last message of a subject, with its sequence number, from the leader. Other
    /// servers may have an older one.
    fn last(
        &self,
        shard: usize,
        subject: Subject,
    ) -> impl Future<Output = Result<Option<(u64, Vec<u8>)>, Error>> + Send;

    /// Returns the deltas and pointers of a shard from a sequence number on.
    fn follow(&self, shard: usize, from: u64) -> impl Future<Output = Result<Self::Tail, Error>> + Send;

    /// Appends a message, and returns its sequence number once a majority of the servers has it.
    /// Fails if the engine has another stream now.
    fn publish(
        &self,
        shard: usize,
        subject: Subject,
        payload: Vec<u8>,
    ) -> impl Future<Output = Result<u64, Error>> + Send;

    /// Replaces the pointer of a shard if it still has the given sequence number; 0 stands for no
    /// pointer. Returns false if it has not.
    fn replace_pointer(
        &self,
        shard: usize,
        last: u64,
        payload: Vec<u8>,
    ) -> impl Future<Output = Result<bool, Error>> + Send;

    /// Returns the part of a snapshot with the given sequence number.
    fn part(&self, sequence: u64) -> impl Future<Output = Result<Vec<u8>, Error>> + Send;

    /// Removes all messages of a shard up to a sequence number.
    fn purge(&self, shard: usize, last: u64) -> impl Future<Output = Result<(), Error>> + Send;
}

/// The kinds of messages of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::serve) enum Subject {
    Delta,
    Pointer,
    Part,
}

/// The messages of a shard, in order. Those that were removed are skipped without notice.
pub(in crate::serve) trait Tail: Send {
    /// Waits for the next messages.
    fn next(&mut self) -> impl Future<Output = Result<Vec<Message>, Error>> + Send;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::serve) struct Message {
    pub(super) sequence: u64,
    pub(super) subject: Subject,
    pub(super) payload: Vec<u8>,
}

/// The content of a pointer: where the latest snapshot of a shard is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::serve) struct Pointer {
    /// The sequence number of the last delta that the snapshot includes.
    pub(super) covers: u64,
    pub(super) version: Version,
    /// The sequence numbers of the parts, without the last one.
    pub(super) parts: Vec<u64>,
    /// The last part.
    pub(super) rest: Vec<u8>,
    /// The time of the snapshot, in milliseconds since the Unix epoch.
    pub(super) time: u64,
    /// The times of earlier snapshots, and the sequence numbers that they cover. The servers may
    /// not have written the later ones to their disks yet.
    pub(super) earlier: Vec<(u64, u64)>,
}

impl Pointer {
    /// Creates the pointer to a snapshot that follows `before`.
    pub(super) fn new(covers: u64, version: Version, now: u64, before: Option<&Pointer>) -> Self {
        let mut earlier = before.map(|before| before.earlier.clone()).unwrap_or_default();
        earlier.extend(before.map(|before| (before.time, before.covers)));
        Pointer { covers, version, time: now, earlier, ..Pointer::default() }
    }

    /// Returns the sequence number up to which the messages of the shard are of no use any more: a
    /// snapshot covers them that is older than `sync`, so the disks of the servers have it. Forgets
    /// the snapshots before that one.
    pub(super) fn obsolete(&mut self, now: u64, sync: u64) -> Option<u64> {
        let synced = self.earlier.partition_point(|(time, _)| time + sync <= now);
        self.earlier.drain(..synced.saturating_sub(1));
        self.earlier.first().filter(|_| synced > 0).map(|(_, covers)| *covers)
    }

    /// Splits an encoded state into the parts that are sent before the pointer, and the rest.
    pub(super) fn split(mut state: Vec<u8>) -> (Vec<Vec<u8>>, Vec<u8>) {
        let mut parts = Vec::new();
        while state.len() > MOST_INLINE {
            let rest = state.split_off(state.len().min(MOST_BYTES));
            parts.push(std::mem::replace(&mut state, rest));
        }
        (parts, state)
    }

    pub(super) fn encode(self) -> Vec<u8> {
        let Pointer { covers, version, parts, rest, time, earlier } = self;
        (covers, version, parts, super::Blob::from(rest), time, earlier).encode()
    }

    /// Decodes the pointer in the message with the given sequence number.
    pub(super) fn decode(payload: &[u8], sequence: u64) -> Result<Self, DecodeError> {
        let (covers, version, parts, rest, time, earlier) =
            <(u64, Version, Vec<u64>, super::Blob, u64, Vec<(u64, u64)>)>::decode(payload)?;
        // A stream that was restored from an older copy counts again from there. A later number than
        // the pointer's own is from before, and the whole tail must be read.
        let covers = if covers < sequence { covers } else { 0 };
        Ok(Pointer { covers, version, parts, rest: rest.to_vec(), time, earlier })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pointer_is_decoded_as_it_was_encoded() {
        let pointer = Pointer {
            covers: 7,
            version: Version::new(),
            parts: vec![8, 9],
            rest: b"state".to_vec(),
            time: 5,
            earlier: vec![(1, 2), (3, 4)],
        };
        assert_eq!(Pointer::decode(&pointer.clone().encode(), 10), Ok(pointer.clone()));
        assert_eq!(Pointer::decode(&pointer.clone().encode(), 7).unwrap().covers, 0, "the stream was reset");
        assert!(Pointer::decode(&pointer.encode()[1..], 10).is_err());
    }

    #[test]
    fn a_state_is_split_into_parts_that_the_engine_accepts() {
        for len in [0, 1, MOST_INLINE, MOST_INLINE + 1, MOST_BYTES + 1, 3 * MOST_BYTES] {
            let state: Vec<u8> = (0..len).map(|at| at as u8).collect();
            let (parts, rest) = Pointer::split(state.clone());
            assert!(rest.len() <= MOST_INLINE && parts.iter().all(|part| part.len() <= MOST_BYTES));
            assert_eq!([parts.concat(), rest].concat(), state);
        }
    }

    #[test]
    fn only_what_a_stored_snapshot_covers_is_obsolete() {
        let next = |before: &Pointer, covers, now| {
            let mut pointer = Pointer::new(covers, Version::new(), now, Some(before));
            let obsolete = pointer.obsolete(now, 100);
            (pointer, obsolete)
        };
        let first = Pointer::new(10, Version::new(), 0, None);
        let (second, obsolete) = next(&first, 20, 99);
        assert_eq!(obsolete, None, "the servers may still forget the first one");
        let (third, obsolete) = next(&second, 30, 100);
        assert_eq!(obsolete, Some(10));
        let (fourth, obsolete) = next(&third, 40, 300);
        assert_eq!((obsolete, fourth.earlier.len()), (Some(30), 1));
    }
}
