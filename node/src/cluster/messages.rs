//! Published messages on their way to the other nodes.
//!
//! ```text
//! the messages of an iteration -> a batch -> its parts, each a frame -> the batch -> its writes are here -> subscribers
//! ```
//!
//! A batch names the last writes of its sender, and waits for them. So a subscriber that is told of a
//! change can read it, as on a replica of Redis.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rejoin::Codec;
use rejoin::causality::Dot;

use super::wire::{Frame, MAX_PAYLOAD_BYTES, Message, Part};
use super::{Cluster, Event};
use crate::keyspace::Keyspace;
use crate::keyspace::members::NodeId;

/// The size beyond which a batch takes no further message.
const BATCH_BYTES: usize = 1 << 20;
/// The maximum size of the messages that wait for a connection, or for their writes.
const MAX_BACKLOG_BYTES: usize = 64 << 20;
/// The longest time for which a batch waits for its writes, and for its next part, in milliseconds.
const MAX_DELAY: u64 = 1_000;
const PART_TIMEOUT: u64 = 15_000;
/// The time and the number of parts within which a repeated one is recognised.
const REPEAT_TIMEOUT: u64 = 600_000;
const MAX_REPEATED_PARTS: u64 = 1 << 20;

/// The last writes of the sender, each with its shard, and the messages that came after them.
type Batch = (Vec<(u16, Dot)>, Vec<Message>);

#[derive(Default)]
pub(super) struct Messages {
    unsent: VecDeque<Message>,
    /// The number of the next part. Each run begins far from the numbers of earlier ones.
    next: Option<u64>,
    senders: BTreeMap<NodeId, Sender>,
}

/// The parts and batches of another node that are not delivered yet.
#[derive(Default)]
struct Sender {
    /// The number of the latest part, and the monotonic time of its arrival.
    latest: Option<(u64, u64)>,
    /// The beginning of a batch: its bytes, the number of the next part, and the monotonic time of the last one.
    partial: Option<(Vec<u8>, u64, u64)>,
    /// Whole batches, each with its size and the monotonic time of its arrival.
    held: VecDeque<(Batch, usize, u64)>,
    held_bytes: usize,
}

impl Sender {
    fn handle_part(&mut self, part: &Part, now: u64) {
        // A part comes by a link and by JetStream, and the link may end between the two.
        if self.latest.is_some_and(|(latest, _)| latest.wrapping_sub(part.number) < MAX_REPEATED_PARTS) {
            return;
        }
        self.latest = Some((part.number, now));
        let mut bytes = match self.partial.take() {
            _ if part.is_first => Vec::new(),
            // One message can be as large as the whole backlog.
            Some((bytes, next, _)) if next == part.number && bytes.len() < 2 * MAX_BACKLOG_BYTES => bytes,
            // A part was lost.
            _ => return,
        };
        bytes.extend_from_slice(&part.bytes);
        if !part.is_last {
            self.partial = Some((bytes, part.number.wrapping_add(1), now));
        } else if let Ok(batch) = Batch::decode(&bytes) {
            self.held.push_back((batch, bytes.len(), now));
            self.held_bytes += bytes.len();
        }
    }

    fn poll_messages(&mut self, keys: &Keyspace, now: u64) -> Option<Vec<Message>> {
        let ((writes, _), _, arrived_at) = self.held.front()?;
        // A closed shard receives no writes.
        let is_missing = |(shard, write): &(u16, Dot)| {
            let shard = usize::from(*shard);
            keys.shards().get(shard).is_some_and(|replica| !replica.version().contains(*write))
                && keys.loaded().contains(shard)
        };
        if writes.iter().any(is_missing)
            && now < arrived_at + MAX_DELAY
            && self.held_bytes < MAX_BACKLOG_BYTES
        {
            return None;
        }
        let ((_, messages), bytes, _) = self.held.pop_front()?;
        self.held_bytes -= bytes;
        Some(messages)
    }
}

/// The [broadcasts](Cluster::broadcasts) that wait for a connection, or for JetStream.
#[derive(Default)]
pub(crate) struct Backlog {
    frames: VecDeque<Arc<[u8]>>,
    bytes: usize,
    /// True if messages were dropped since the backlog was last empty.
    has_dropped: bool,
}

impl Backlog {
    /// Queues frames, unless the peer is too far behind.
    pub(crate) fn extend(&mut self, frames: &[Arc<[u8]>], peer: &str) {
        self.has_dropped &= self.bytes > 0;
        if self.bytes < MAX_BACKLOG_BYTES {
            self.frames.extend(frames.iter().cloned());
            self.bytes += frames.iter().map(|frame| frame.len()).sum::<usize>();
        } else if !frames.is_empty() && !std::mem::replace(&mut self.has_dropped, true) {
            tracing::warn!(%peer, "messages are dropped: the peer reads them too slowly");
        }
    }

    pub(crate) fn pop(&mut self) -> Option<Vec<u8>> {
        let frame = self.frames.pop_front()?;
        self.bytes -= frame.len();
        Some(frame.to_vec())
    }
}

impl Cluster {
    /// Queues a message for the other nodes, if there are any.
    pub(crate) fn broadcast(&mut self, message: &Message) {
        if !self.peers.is_empty() || self.has_jetstream() {
            self.messages.unsent.push_back(message.clone());
        }
    }

    /// Queues the messages of this iteration as [broadcasts](Self::broadcasts).
    pub(crate) fn batch_messages(&mut self, keys: &mut Keyspace) {
        while !self.messages.unsent.is_empty() {
            let (mut batch, mut size): (Batch, _) = ((keys.take_last_writes(), Vec::new()), 0);
            while size < BATCH_BYTES
                && let Some(message) = self.messages.unsent.pop_front()
            {
                size += size_of::<Message>() + message.channel.len() + message.text.len();
                batch.1.push(message);
            }
            let (sender, encoded) = (self.id(), batch.encode());
            let parts = encoded.chunks(MAX_PAYLOAD_BYTES);
            let last = parts.len() - 1;
            for (at, bytes) in parts.enumerate() {
                let number = self.messages.next.unwrap_or(keys.now().wrapping_mul(MAX_REPEATED_PARTS));
                let (is_first, is_last) = (at == 0, at == last);
                self.broadcasts.push(Frame::Published(Part {
                    sender,
                    number,
                    is_first,
                    is_last,
                    bytes: bytes.into(),
                }));
                self.messages.next = Some(number.wrapping_add(1));
            }
        }
    }

    pub(super) fn handle_part(&mut self, part: &Part) {
        self.messages.senders.entry(part.sender).or_default().handle_part(part, self.uptime);
    }

    /// Passes on the messages of other nodes whose writes have arrived.
    pub(super) fn release_messages(&mut self, keys: &Keyspace) {
        self.messages.senders.retain(|_, sender| {
            while let Some(messages) = sender.poll_messages(keys, self.uptime) {
                self.events.extend(messages.into_iter().map(Event::Published));
            }
            sender.partial.take_if(|(.., at)| self.uptime > *at + PART_TIMEOUT);
            sender.latest.is_some_and(|(_, at)| self.uptime < at + REPEAT_TIMEOUT) || !sender.held.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_part_is_dropped_and_those_of_another_run_are_not() {
        let (mut sender, bytes) = (Sender::default(), Batch::default().encode());
        let run = |millis: u64| millis * MAX_REPEATED_PARTS;
        let numbers = [run(5), run(5) + 1, run(5), run(5) + 1, run(9), run(2)];
        let batches = numbers.map(|number| {
            let bytes = bytes[..].into();
            sender.handle_part(&Part { sender: NodeId(1), number, is_first: true, is_last: true, bytes }, 0);
            sender.held.len()
        });
        assert_eq!(batches, [1, 2, 2, 2, 3, 4]);
    }
}
