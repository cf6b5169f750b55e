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
//! that is disconnected or stalled slows nobody. A node without a connection to the receiver gets no
//! reports. The node that relays its writes gives it as much credit, and does not count them against its own.
//!
//! A node that evicts keeps a backlog for each peer at all times. Its log is short, and a transfer would
//! take more memory than it may have. While its eviction is behind, it also pauses the writers of its peers.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use rejoin::Version;
use rejoin::sync::Link;

use super::Cluster;
use super::breaker::GRACE;
use super::relays::Relays;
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
    /// The weight of all writes that other nodes have sent.
    received: u64,
}

/// The last [`Frame::Pause`] in each direction of a connection.
#[derive(Default)]
pub(super) struct Pauses {
    sent: bool,
    pub(super) received: bool,
}

/// The last [`Frame::Credit`] in each direction of a connection.
#[derive(Default)]
pub(super) struct Credit {
    sent: u64,
    received: u64,
    /// The weight of this node's own writes when the received one began.
    start: u64,
}

impl Credit {
    pub(super) fn handle(&mut self, credit: u64, own_weight: u64) {
        if !(1..=credit).contains(&std::mem::replace(&mut self.received, credit)) {
            self.start = own_weight;
        }
    }
}

/// The writes that a peer lacks.
struct Backlog {
    /// The versions of all shards, each time with the [position in the logs](Keyspace::log_weight). The backlog
    /// begins at the first one.
    checkpoints: VecDeque<(Vec<Version>, u64)>,
    steps: u64,
    credit: u64,
    /// The weight of all writes that the peer's progress has permitted.
    granted: u64,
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
                backlog.granted = backlog.granted.saturating_add(credit);
            }
            // Another transfer has begun, which brings the earlier writes.
            _ => _ = self.backlogs.insert(peer, Backlog { steps, ..Backlog::new(keys, now) }),
        }
    }

    /// Handles writes that a peer has sent. Unless it is meshed, it may lack a connection to a receiver.
    pub(super) fn handle_writes(&mut self, writer: NodeId, weight: u64, is_meshed: bool) {
        self.received += weight;
        let others = self.backlogs.iter_mut().filter(|(peer, backlog)| **peer != writer && backlog.steps > 0);
        others.filter(|_| !is_meshed).for_each(|(_, backlog)| backlog.unthrottled += weight);
    }

    pub(super) fn own_weight(&self, keys: &Keyspace) -> u64 {
        keys.log_weight().saturating_sub(self.received)
    }
}

impl Backlog {
    fn new(keys: &Keyspace, now: u64) -> Self {
        Backlog {
            checkpoints: [checkpoint(keys)].into(),
            steps: 0,
            credit: 0,
            granted: 0,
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
            (self.granted, self.progress_at) =
                (self.granted.saturating_add((self.start() - before) / 2), now);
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
        backlogs.retain(|_, backlog| now < backlog.progress_at + STALL_TIMEOUT);
        let (end, mut limit, mut granted) = (keys.log_weight(), u64::MAX, 0);
        for (peer, backlog) in backlogs.iter_mut() {
            if is_due && backlog.checkpoints.back().is_some_and(|(_, last)| *last < end) {
                backlog.checkpoints.push_back(checkpoint(keys));
            }
            let open = self.links.all.values().find(|open| open.peer.id == *peer);
            if let Some(open) = open.filter(|open| backlog.steps > 0 || open.silence < MAX_SILENCE) {
                backlog.shorten(&open.links, end, now);
                limit = limit.min((backlog.start() + backlog.unthrottled).saturating_add(backlog.credit));
                granted = if backlog.credit > 0 { backlog.granted } else { granted };
            }
        }
        let extra =
            |backlog: &Backlog| backlog.credit.saturating_add(backlog.unthrottled.min(backlog.credit));
        let extra = backlogs.values().map(extra).max().unwrap_or(0);
        keys.limit_writers(if granted > 0 { limit } else { limit.min(self.limit_from_relays()) }, extra);
        if is_due {
            self.share_credit(granted);
        }
    }

    /// Divides the credit of a transfer among the peers that may get no reports.
    fn share_credit(&mut self, granted: u64) {
        let is_far = |peer: &NodeId, relays: &Relays| {
            !relays.is_peer_meshed() && self.backpressure.backlogs.get(peer).is_none_or(|it| it.steps == 0)
        };
        let count = self.links.all.values().filter(|open| is_far(&open.peer.id, &open.relays)).count() as u64;
        for open in self.links.all.values_mut().filter(|open| open.has_room()) {
            let credit = if is_far(&open.peer.id, &open.relays) { granted.div_ceil(count) } else { 0 };
            if std::mem::replace(&mut open.credit.sent, credit) != credit {
                open.push(&Frame::Credit(credit));
            }
        }
    }

    /// Returns the weight of the log that the credit from other nodes permits.
    fn limit_from_relays(&self) -> u64 {
        let relays = self.links.all.values().filter(|open| open.credit.received > 0 && open.silence < GRACE);
        let own = relays.map(|open| open.credit.start.saturating_add(open.credit.received)).min();
        own.map_or(u64::MAX, |own| own.saturating_add(self.backpressure.received))
    }
}

fn checkpoint(keys: &Keyspace) -> (Vec<Version>, u64) {
    (keys.shards().iter().map(|shard| shard.version().clone()).collect(), keys.log_weight())
}
