//! The numbers of subscribers on the other nodes, for `PUBSUB`.
//!
//! Each node broadcasts the counts that have changed, in numbered reports. Broadcasts can be lost, so a node
//! with subscribers also sends a heartbeat. A receiver that misses a report asks for all counts again, and
//! forgets a node that has fallen silent. Nodes without subscribers send nothing.
//!
//! On the strong port, the reports travel through the log. There a node also receives its own.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use rejoin::Codec;

use super::Cluster;
use super::wire::{Frame, MAX_PAYLOAD_BYTES, SubscriberCounts, Subscription, Topic};
use crate::keyspace::entry::Blob;
use crate::keyspace::members::NodeId;
use crate::system::free_aside;

/// The time between two heartbeats, and that after which a silent node is forgotten, in milliseconds.
const HEARTBEAT: u64 = 1_000;
const TIMEOUT: u64 = 5_000;
/// The bytes from which on a report takes no further count, and the reports of one iteration.
const REPORT_BYTES: usize = 4_000;
pub(crate) const MAX_REPORTS: usize = 16;
/// The number of counts that the event loop frees itself, in about a millisecond.
const MAX_FREED_COUNTS: usize = 20_000;

#[derive(Default)]
pub(super) struct Subscribers {
    /// This node's id in Raft, if the reports travel through its log.
    raft_id: Option<NodeId>,
    own: BTreeMap<Topic, u32>,
    unreported: BTreeSet<Topic>,
    /// The next topic, while all counts are sent again.
    resent: Option<Topic>,
    /// The number of the next report. Receivers drop their former counts at 0.
    next: u64,
    /// The monotonic times of the next heartbeat, and from which on all counts may be sent again.
    heartbeat_at: u64,
    restart_at: u64,
    /// True if a node has asked for all counts.
    is_wanted: bool,
    /// The nodes that this one is about to ask.
    wanted: Vec<NodeId>,
    others: BTreeMap<NodeId, Other>,
    /// The number of patterns for each group of nodes that has them. `PUBSUB NUMPAT` counts a common one once.
    patterns: BTreeMap<Holders, usize>,
}

/// Whether this node has subscribers of a pattern, and the other nodes that have.
type Holders = (bool, Vec<NodeId>);

#[derive(Clone, Default)]
struct Other {
    counts: BTreeMap<Topic, u32>,
    next: u64,
    /// The monotonic time of the last report, and from which on the node may be asked again.
    reported_at: u64,
    ask_at: u64,
    is_incomplete: bool,
}

impl Subscribers {
    fn set(&mut self, topic: Topic, count: u32) {
        self.set_count(None, &topic, count);
        self.unreported.insert(topic);
    }

    /// Records a count of another node, or of this one.
    fn set_count(&mut self, node: Option<NodeId>, topic: &Topic, count: u32) {
        if let Some(Entry::Occupied(mut len)) = self.holders(topic).map(|before| self.patterns.entry(before))
        {
            *len.get_mut() -= 1;
            if *len.get() == 0 {
                len.remove();
            }
        }
        let counts = node.map_or(&mut self.own, |node| &mut self.others.entry(node).or_default().counts);
        if count == 0 {
            counts.remove(topic)
        } else {
            counts.insert(topic.clone(), count)
        };
        if let Some(after) = self.holders(topic) {
            *self.patterns.entry(after).or_default() += 1;
        }
    }

    /// Returns `None` unless the topic is a pattern of another node.
    fn holders(&self, topic: &Topic) -> Option<Holders> {
        let others = self
            .others
            .iter()
            .filter(|(_, other)| topic.0 == Subscription::Pattern && other.counts.contains_key(topic));
        let others: Vec<NodeId> = others.map(|(node, _)| *node).collect();
        (!others.is_empty()).then(|| (self.own.contains_key(topic), others))
    }

    fn forget(&mut self, node: NodeId) {
        if let Some(other) = self.others.remove(&node)
            && other.counts.len() > MAX_FREED_COUNTS
        {
            free_aside(other);
        }
        for ((is_own, mut others), len) in std::mem::take(&mut self.patterns) {
            others.retain(|other| *other != node);
            if !others.is_empty() {
                *self.patterns.entry((is_own, others)).or_default() += len;
            }
        }
    }

    fn forget_silent(&mut self, now: u64) {
        while let Some((node, _)) = self.others.iter().find(|(_, other)| now >= other.reported_at + TIMEOUT) {
            self.forget(*node);
        }
    }

    fn next_resent(&mut self) -> Option<Topic> {
        let topic = self.resent.take()?;
        self.resent = self.own.range((Excluded(&topic), Unbounded)).next().map(|(next, _)| next.clone());
        Some(topic)
    }

    fn poll_report(&mut self, node: NodeId, now: u64) -> Option<SubscriberCounts> {
        self.forget_silent(now);
        let restarts = self.is_wanted && now >= self.restart_at;
        if restarts {
            (self.is_wanted, self.restart_at, self.next) = (false, now + HEARTBEAT, 0);
            self.resent = self.own.keys().next().cloned();
        }
        let is_due = restarts || !self.own.is_empty() && now >= self.heartbeat_at;
        if !is_due && self.unreported.is_empty() && self.resent.is_none() && self.wanted.is_empty() {
            return None;
        }
        let (mut counts, mut bytes) = (Vec::new(), 0);
        while bytes < REPORT_BYTES
            && let Some(topic) = self.unreported.pop_first().or_else(|| self.next_resent())
        {
            bytes += topic.1.len() + 10;
            counts.push((self.own.get(&topic).copied().unwrap_or(0), topic));
        }
        (self.next, self.heartbeat_at) = (self.next + 1, now + HEARTBEAT);
        Some((node, self.next - 1, counts, std::mem::take(&mut self.wanted)))
    }

    fn handle_report(&mut self, own: NodeId, (node, number, counts, wanted): SubscriberCounts, now: u64) {
        self.is_wanted |= wanted.contains(&own);
        self.forget_silent(now);
        if number == 0 {
            self.forget(node);
        }
        counts.into_iter().for_each(|(count, topic)| self.set_count(Some(node), &topic, count));
        let other = self.others.entry(node).or_default();
        other.is_incomplete |= number != other.next;
        (other.next, other.reported_at) = (number.wrapping_add(1), now);
        if other.is_incomplete && now >= other.ask_at {
            other.ask_at = now + HEARTBEAT;
            self.wanted.push(node);
        }
    }
}

impl Cluster {
    /// Records the number of this node's subscribers of a channel or a pattern.
    pub(crate) fn set_subscribers(&mut self, kind: Subscription, name: &Blob, count: usize) {
        // Reports stay small.
        if name.len() <= MAX_PAYLOAD_BYTES {
            self.subscribers.set((kind, name.clone()), count as u32);
        }
    }

    /// Returns the number of subscribers on the other nodes.
    pub(crate) fn other_subscribers(&self, kind: Subscription, name: &[u8]) -> usize {
        let topic = (kind, name.into());
        self.other_counts().filter_map(|counts| counts.get(&topic)).map(|count| *count as usize).sum()
    }

    /// Returns the channels or patterns with a prefix that have subscribers on other nodes, with their number on each node.
    pub(crate) fn other_subscriptions(
        &self,
        kind: Subscription,
        prefix: Blob,
    ) -> impl Iterator<Item = (&Blob, usize)> {
        self.other_counts().flat_map(move |counts| {
            let prefix = prefix.clone();
            counts.range((kind, prefix.clone())..).map_while(move |((other, name), count)| {
                (*other == kind && name.starts_with(&prefix)).then_some((name, *count as usize))
            })
        })
    }

    /// Returns the number of patterns that have subscribers only on other nodes.
    pub(crate) fn other_patterns(&self) -> usize {
        let is_reached = |nodes: &[NodeId]| self.reached().any(|(node, _)| nodes.contains(node));
        let groups = self.subscribers.patterns.iter();
        groups.filter(|((is_own, nodes), _)| !is_own && is_reached(nodes)).map(|(_, len)| len).sum()
    }

    fn other_counts(&self) -> impl Iterator<Item = &BTreeMap<Topic, u32>> {
        self.reached().map(|(_, other)| &other.counts)
    }

    fn reached(&self) -> impl Iterator<Item = (&NodeId, &Other)> {
        let is_reached = |id: NodeId| match self.subscribers.raft_id {
            Some(own) => id != own,
            None => self.has_jetstream() || self.peers.iter().any(|peer| peer.id == id),
        };
        let others = self.subscribers.others.iter();
        others.filter(move |(id, other)| self.uptime < other.reported_at + TIMEOUT && is_reached(**id))
    }

    /// Queues the reports of this iteration as [broadcasts](Self::broadcasts).
    pub(crate) fn report_subscribers(&mut self) {
        let (id, now) = (self.id(), self.uptime);
        let reports = std::iter::from_fn(|| self.subscribers.poll_report(id, now));
        self.broadcasts.extend(reports.take(MAX_REPORTS).map(Frame::Subscribers));
    }

    pub(super) fn handle_subscribers(&mut self, report: SubscriberCounts) {
        if report.0 != self.id() {
            self.subscribers.handle_report(self.id(), report, self.uptime);
        }
    }

    /// Returns the next report for the log of the strong keyspace.
    pub(crate) fn poll_logged_report(&mut self) -> Option<Blob> {
        let report = self.subscribers.poll_report(self.subscribers.raft_id?, self.uptime)?;
        Some(report.encode().into())
    }

    pub(crate) fn handle_logged_report(&mut self, report: &[u8]) {
        if let Some((own, report)) = self.subscribers.raft_id.zip(Codec::decode(report).ok()) {
            self.subscribers.handle_report(own, report, self.uptime);
        }
    }

    pub(crate) fn set_raft_id(&mut self, id: u64) {
        self.subscribers.raft_id = Some(NodeId(id));
    }

    /// Takes the counts of the committed keys into a draft. It has no clients, so all nodes are others.
    pub(crate) fn fork_subscribers(&mut self, committed: &Cluster) {
        self.subscribers.others = committed.subscribers.others.clone();
        self.subscribers.patterns.clear();
        for ((_, others), len) in &committed.subscribers.patterns {
            *self.subscribers.patterns.entry((false, others.clone())).or_default() += len;
        }
        self.subscribers.raft_id = Some(NodeId::random());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_groups_count_each_pattern_of_other_nodes_once() {
        let (mut node, mut random) = (Subscribers::default(), fastrand::Rng::with_seed(1));
        for now in (0..500_000).step_by(500) {
            let kind = [Subscription::Channel, Subscription::Pattern][random.usize(..2)];
            let (topic, count) = ((kind, vec![random.u8(..5)].into()), random.u32(..3));
            match random.u64(..4) {
                0 => node.set(topic, count),
                id => node.handle_report(
                    NodeId(0),
                    (NodeId(id), random.u64(..20), vec![(count, topic)], vec![]),
                    now,
                ),
            }
            let mut expected = BTreeMap::new();
            for holders in (0..5).filter_map(|n| node.holders(&(Subscription::Pattern, vec![n].into()))) {
                *expected.entry(holders).or_default() += 1;
            }
            assert_eq!(node.patterns, expected);
        }
    }

    #[test]
    fn the_counts_of_another_node_are_repaired_after_lost_reports() {
        let (mut nodes, mut random) = (<[Subscribers; 2]>::default(), fastrand::Rng::with_seed(1));
        let ids = [NodeId(1), NodeId(2)];
        for now in (0..20_000).step_by(10) {
            let is_busy = now < 16_000;
            if is_busy {
                let name = vec![random.u8(..); 100].into();
                nodes[0].set((Subscription::Channel, name), random.u32(..3));
            }
            for (from, to) in [(0, 1), (1, 0)] {
                while let Some(report) = nodes[from].poll_report(ids[from], now) {
                    if !is_busy || random.u8(..10) > 0 {
                        nodes[to].handle_report(ids[to], report, now);
                    }
                }
            }
        }
        assert!(nodes[0].own.len() > 100 && nodes[1].others[&ids[0]].counts == nodes[0].own);
        assert!(nodes[1].poll_report(ids[1], 99_000).is_none(), "a node without subscribers is silent");
        assert!(nodes[1].others.is_empty(), "the counts of a silent node take no memory");
    }
}
