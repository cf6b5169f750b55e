//! Backpressure while a peer receives a transfer. The peer needs the later writes from the logs of the
//! other nodes. If these overflowed, it would need another transfer, and might never catch up.
//!
//! ```text
//! log      | the peer has these | backlog                     |
//! limit                         | a fifth of the log | credit |    beyond it, writers wait
//! ```
//!
//! The receiver reports its steps to all peers. Each step is credit for some writes, and lengthens the log
//! by as much. After the join the peer reads the backlog, and writers get half of what it has read. A peer
//! that is disconnected or stalled slows nobody. Neither does a node without a connection to the receiver
//! get reports, so its writes do not count against the credit of the node that relays them.
//!
//! A node that evicts keeps a backlog for each peer at all times. Its log is short, and a transfer would
//! take more memory than it may have. While its eviction is behind, it also pauses the writers of its peers.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use rejoin::Version;
use rejoin::sync::Link;

use super::Cluster;
use super::wire::Frame;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::Keys;
use crate::keyspace::members::NodeId;

/// The time without progress after which a peer's backlog is given up, in milliseconds.
const STALL_TIMEOUT: u64 = 5_000;
/// The silence after which a peer without a transfer no longer slows the writers.
const MAX_SILENCE: Duration = Duration::from_secs(1);
/// The minimum time between two reports, and between two checkpoints, in milliseconds.
const MIN_INTERVAL: u64 = 10;

#[derive(Default)]
pub(super) struct Backpressure {
    backlogs: BTreeMap<NodeId, Backlog>,
    /// The steps that this node has last reported.
    reported: u64,
    /// The monotonic time of the next report and the next checkpoints.
    next_at: u64,
    /// The monotonic time since which some peer has asked for a pause in each iteration.
    paused_since: Option<u64>,
}

/// The last [`Frame::Pause`] in each direction of a connection.
#[derive(Default)]
pub(super) struct Pauses {
    sent: bool,
    pub(super) received: bool,
}

/// The writes that a peer lacks.
struct Backlog {
    /// The versions of all shards, each time with the [position in the logs](Keyspace::log_weight). The backlog
    /// begins at the first one.
    checkpoints: VecDeque<(Vec<Version>, u64)>,
    steps: u64,
    credit: u64,
    /// The weight of the writes in it whose nodes get no reports.
    unthrottled: u64,
    progress_at: u64,
}

impl Backpressure {
    /// Handles a peer's report of its steps since its transfer began.
    pub(super) fn handle_steps(&mut self, keys: &Keyspace, peer: NodeId, steps: u64, now: u64) {
        match self.backlogs.get_mut(&peer) {
            Some(backlog) if steps > backlog.steps => {
                let credit = (steps - backlog.steps).saturating_mul(keys.credit_per_step());
                (backlog.steps, backlog.progress_at) = (steps, now);
                backlog.credit = backlog.credit.saturating_add(credit);
            }
            // Another transfer has begun, which brings the earlier writes.
            _ => _ = self.backlogs.insert(peer, Backlog { steps, ..Backlog::new(keys, now) }),
        }
    }

    /// Handles writes of a peer that may lack a connection to a receiver.
    pub(super) fn handle_unthrottled(&mut self, writer: NodeId, weight: u64) {
        let others = self.backlogs.iter_mut().filter(|(peer, backlog)| **peer != writer && backlog.steps > 0);
        others.for_each(|(_, backlog)| backlog.unthrottled += weight);
    }
}

impl Backlog {
    fn new(keys: &Keyspace, now: u64) -> Self {
        Backlog {
            checkpoints: [checkpoint(keys)].into(),
            steps: 0,
            credit: 0,
            unthrottled: 0,
            progress_at: now,
        }
    }

    fn start(&self) -> u64 {
        self.checkpoints[0].1
    }

    /// Drops the writes that the peer has confirmed, from a log that ends at `end`.
    fn shorten(&mut self, links: &[Link<Keys>], end: u64, now: u64) {
        let before = self.start();
        let is_confirmed = |versions: &[Version]| {
            links.iter().zip(versions).all(|(link, version)| link.peer_version().covers(version))
        };
        while self.checkpoints.get(1).is_some_and(|(versions, _)| is_confirmed(versions)) {
            self.checkpoints.pop_front();
        }
        self.unthrottled = self.unthrottled.saturating_sub(self.start() - before);
        // Without credit the peer has caught up, so the timeout ends the backpressure.
        if self.start() > before && self.credit > 0 {
            self.credit = self.credit.saturating_sub((self.start() - before) / 2).min(end - self.start());
            self.progress_at = now;
        }
    }
}

impl Cluster {
    /// Returns the number of members for which the log grows without backpressure: those that are away, or silent.
    pub(crate) fn absent_members(&self) -> usize {
        let heard = self.links.all.values().filter(|open| open.silence < MAX_SILENCE);
        self.members().len().saturating_sub(heard.count())
    }

    /// Returns true while the log is kept for a peer that receives a transfer, from this node or from another one.
    pub(crate) fn has_receiving_peer(&self) -> bool {
        self.backpressure.backlogs.values().any(|backlog| backlog.credit > 0)
    }

    /// Asks the peers to let their writers wait, or to go on.
    pub(crate) fn pause_peers(&mut self, is_on: bool) {
        for open in self.links.all.values_mut().filter(|open| open.has_room()) {
            if std::mem::replace(&mut open.pauses.sent, is_on) != is_on {
                open.push(&Frame::Pause(is_on));
            }
        }
    }

    /// Returns true while peers ask for that, but only for the first seconds. Call it in each iteration.
    pub(crate) fn poll_pause(&mut self) -> bool {
        let is_on = self.links.all.values().any(|open| open.pauses.received && open.silence < MAX_SILENCE);
        let since = &mut self.backpressure.paused_since;
        *since = is_on.then(|| since.unwrap_or(self.uptime));
        since.is_some_and(|since| self.uptime < since + STALL_TIMEOUT)
    }

    /// Reports the steps of an incoming transfer, and limits the writers for those of the peers.
    pub(super) fn apply_backpressure(&mut self, keys: &mut Keyspace) {
        // A node with JetStream finds the later writes there.
        let steps = if self.has_jetstream() { 0 } else { keys.received_steps() };
        let (Backpressure { backlogs, reported, next_at, .. }, now) = (&mut self.backpressure, self.uptime);
        let is_due = now >= *next_at;
        if is_due {
            *next_at = now + MIN_INTERVAL;
            if std::mem::replace(reported, steps) != steps && steps > 0 {
                self.links.all.values_mut().for_each(|open| open.push(&Frame::Steps(steps)));
            }
        }
        if keys.is_cache() && keys.has_one_log() {
            for open in self.links.all.values() {
                backlogs.entry(open.peer.id).or_insert_with(|| Backlog::new(keys, now));
            }
        }
        if backlogs.is_empty() {
            return;
        }
        backlogs.retain(|_, backlog| now < backlog.progress_at + STALL_TIMEOUT);
        let (end, mut limit) = (keys.log_weight(), u64::MAX);
        for (peer, backlog) in backlogs.iter_mut() {
            if is_due && backlog.checkpoints.back().is_some_and(|(_, last)| *last < end) {
                backlog.checkpoints.push_back(checkpoint(keys));
            }
            let open = self.links.all.values().find(|open| open.peer.id == *peer);
            if let Some(open) = open.filter(|open| backlog.steps > 0 || open.silence < MAX_SILENCE) {
                backlog.shorten(&open.links, end, now);
                limit = limit.min((backlog.start() + backlog.unthrottled).saturating_add(backlog.credit));
            }
        }
        keys.limit_writers(limit, backlogs.values().map(|backlog| backlog.credit).max().unwrap_or(0));
    }
}

fn checkpoint(keys: &Keyspace) -> (Vec<Version>, u64) {
    (keys.shards().iter().map(|shard| shard.version().clone()).collect(), keys.log_weight())
}
