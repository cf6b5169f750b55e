//! Causal delivery from a stream that may lose messages (rule 17).
//!
//! ```text
//! the deltas of a shard    a     (b)     c, after b    request    b    c
//!                                lost    withheld                 published again
//! ```
//!
//! A node that applied `c` without `b` would show a state that no writer has seen, and act on it: a consumer group would
//! pass the entry `b`. So each delta names the events that it follows, and a node without these withholds it, as if it
//! were cut off from that writer. It also appends an empty message, which requests an audit from all nodes. An audit
//! counts no delta after the gap, so a node that has them publishes them again, in order.

use std::collections::BTreeMap;
use std::time::Duration;

use rejoin::{Codec, Delta, Version};
use tokio::time::Instant;
use tracing::warn;

use super::local::Content;
use super::stream::{StreamError, describe};
use crate::keyspace::entry::Blob;

/// The number of audits after which a lost write is given up, and the later ones are applied without it.
const MAX_AUDITS: u32 = 5;
/// The number of waits that may begin within that time. Deltas that are found shortly after others share theirs.
const MAX_WAITS: u32 = 16;

/// A delta in a message. One message may have several, which a follower applies in separate steps.
pub(super) struct Published<D: Content> {
    /// The events of the delta before it in the message. For the first one, those of the publisher's previous message, and
    /// those that it has found in the stream since.
    pub(super) after: Version,
    pub(super) delta: Delta<D>,
}

impl<D: Content> Published<D> {
    pub(super) fn encode<'a>(after: Version, deltas: impl IntoIterator<Item = &'a Delta<D>>) -> Vec<u8> {
        (after, Vec::from_iter(deltas.into_iter().map(|delta| Blob::from(delta.encode())))).encode()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Vec<Self>> {
        let (mut after, deltas) = <(Version, Vec<Blob>)>::decode(bytes).ok()?;
        let parse = |bytes: &Blob| {
            let delta: Delta<D> = D::parse(bytes)?;
            let own = if D::NEEDS_CAUSAL_ORDER { delta.events().clone() } else { Version::new() };
            Some(Published { after: std::mem::replace(&mut after, own), delta })
        };
        deltas.iter().map(parse).collect()
    }
}

/// The deltas that a sync task has withheld.
#[derive(Default)]
pub(super) struct Gap {
    withheld: Version,
    /// The other events that they wait for.
    missing: Version,
    /// The sequence number of the delta that has revealed the latest loss.
    found_at: u64,
    /// The sequence number of the latest request for an audit.
    pub(super) request: u64,
}

impl Gap {
    pub(super) fn is_open(&self) -> bool {
        !self.withheld.is_empty()
    }

    /// Returns true if a node has to request the repair.
    pub(super) fn needs_request(&self) -> bool {
        self.is_open() && self.request < self.found_at
    }

    /// Returns true if an event has arrived for which deltas wait. Perhaps no node is left to publish those again.
    pub(super) fn needs_reread(&self, held: &Version) -> bool {
        self.missing.intersects(held)
    }

    /// Records a delta, and those of its predecessors that the copy lacks.
    pub(super) fn withhold(&mut self, sequence: u64, events: &Version, lacking: &Version) {
        let missing = lacking.difference(&self.withheld);
        if self.missing.union(&missing) {
            self.found_at = sequence;
        }
        self.withheld.union(events);
    }

    /// Forgets the events that the stream has in order now.
    pub(super) fn fill(&mut self, held: &Version) {
        if self.is_open() {
            self.withheld.subtract(held);
            if !self.is_open() {
                self.missing = Version::new();
            }
        }
    }
}

/// The times since which deltas are withheld. They outlast the sync tasks and the sessions.
pub(super) struct RepairWaits {
    timeout: Duration,
    /// The beginning of the present session.
    resumed_at: Instant,
    /// For each shard with a gap, the withheld events in the order in which they were found.
    shards: BTreeMap<usize, Vec<(Instant, Version)>>,
}

impl RepairWaits {
    pub(super) fn new(audit: Duration) -> Self {
        RepairWaits { timeout: MAX_AUDITS * audit, resumed_at: Instant::now(), shards: BTreeMap::new() }
    }

    /// Begins a session. The other nodes may have been unable to publish until now, and get the time of one more audit.
    pub(super) fn resume(&mut self) {
        self.resumed_at = Instant::now();
    }

    /// Records the gap of a shard whose tail was read to its end.
    pub(super) fn update(&mut self, shard: usize, gap: &Gap) {
        if !gap.is_open() {
            self.shards.remove(&shard);
            return;
        }
        let waits = self.shards.entry(shard).or_insert_with(|| {
            warn!("{} waits for up to {} s: {}", describe(shard), self.timeout.as_secs(), StreamError::Gap);
            Vec::new()
        });
        let new = waits.iter().fold(gap.withheld.clone(), |new, (_, known)| new.difference(known));
        match waits.last_mut() {
            _ if new.is_empty() => {}
            Some((since, events)) if since.elapsed() < self.timeout / MAX_WAITS => _ = events.union(&new),
            _ => waits.push((Instant::now(), new)),
        }
    }

    /// Returns the events that have waited in vain.
    pub(super) fn overdue(&self, shard: usize) -> Version {
        let mut overdue = Version::new();
        let waits =
            self.shards.get(&shard).filter(|_| self.resumed_at.elapsed() >= self.timeout / MAX_AUDITS);
        let waits = waits.into_iter().flatten();
        waits
            .filter(|(since, _)| since.elapsed() >= self.timeout)
            .for_each(|(_, events)| _ = overdue.union(events));
        overdue
    }
}
