//! Passes on the rights of holders that the store has given up.
//!
//! A *holder* is an id of the cluster's replica. A node takes a new one whenever it may have
//! forgotten writes, so an older copy begins without rights. The old holder is then an *orphan*, as
//! is that of a retired or replaced node. Its *heir* counts its accounts as its own, so a transfer
//! that arrives late is not lost.
//!
//! A node inherits once each member has acknowledged its claim, it has the events in these
//! acknowledgements, and no other claim is left. It then has every sale of the orphan that any
//! member has. Of two nodes that claim concurrently, at least one sees the other's claim, and the
//! greater id withdraws. With JetStream, the node also publishes its claim, and then reads the
//! stream to its end.

use std::collections::{BTreeMap, BTreeSet};

use rejoin::{ReplicaId, Version};
use tracing::{info, warn};

use crate::cluster::{Cluster, Streams};
use crate::keyspace::Keyspace;
use crate::keyspace::members::{Members, NodeId, Topic};
use crate::keyspace::sharding::CLUSTER;

/// The owner of the holders in a restored backup. It counts as given up. If the old store still
/// runs, its list has the real owners beside it, and these keep their rights.
const RESTORED: NodeId = NodeId(0);

/// This node's attempt to inherit.
pub(crate) struct Claim {
    orphans: BTreeSet<ReplicaId>,
    /// A version that has an event of this attempt, so that no earlier acknowledgement covers it.
    version: Version,
    /// The number of the question to JetStream, once it is asked.
    question: Option<u64>,
}

impl Keyspace {
    /// Returns the heir of each orphan. There are two only if a retired node went on running; then
    /// the least one counts.
    fn heirs(&self) -> BTreeMap<ReplicaId, ReplicaId> {
        self.members().heirs.iter().rev().copied().fold(BTreeMap::new(), |mut heirs, (old, heir)| {
            heirs.insert(old, heir);
            heirs
        })
    }

    /// Returns a holder of each cycle of heirs. Clones of one node can inherit from each other.
    fn holders_in_cycles(&self) -> Vec<ReplicaId> {
        let (heirs, mut starts) = (self.heirs(), BTreeMap::new());
        let cycle_from = |&start: &ReplicaId| {
            let mut at = start;
            while let Some(heir) = heirs.get(&at).filter(|_| !starts.contains_key(&at)) {
                starts.insert(std::mem::replace(&mut at, *heir), start);
            }
            (starts.get(&at) == Some(&start)).then_some(at)
        };
        heirs.keys().filter_map(cycle_from).collect()
    }

    /// Copies the holders and heirs of a backup.
    pub(super) fn restore_holders(&mut self, backup: &Keyspace) {
        let Members { holders, heirs, .. } = backup.members();
        self.edit_members(&|members| {
            members.holders.extend(holders.iter().map(|(holder, ..)| (*holder, RESTORED, String::new())));
            members.heirs.extend(heirs.iter().copied());
        });
    }
}

impl Cluster {
    /// Returns the holder under which this node writes from now on.
    pub(super) fn holder(&mut self, keys: &mut Keyspace) -> ReplicaId {
        if self.has_lost_holder(keys) {
            if keys.heirs().contains_key(&keys.cluster().id()) {
                warn!("another node has inherited the rights of this one: does a copy of its directory run?");
            }
            keys.replica_mut(CLUSTER).renew_at_next_write();
        }
        keys.replica_mut(CLUSTER).renew_identity();
        keys.cluster().id()
    }

    /// Returns true if the present holder has an heir, or belongs to an earlier id of this node.
    fn has_lost_holder(&self, keys: &Keyspace) -> bool {
        let id = keys.cluster().id();
        keys.heirs().contains_key(&id)
            || keys
                .members()
                .holders
                .iter()
                .any(|(holder, node, _)| *holder == id && ![self.id(), RESTORED].contains(node))
    }

    /// Records the owner of a holder, before the holder gets rights.
    pub(super) fn record_owner(keys: &mut Keyspace, holder: ReplicaId, node: NodeId, address: &str) {
        let entry = (holder, node, address.to_owned());
        if !keys.members().holders.contains(&entry) {
            keys.edit_members(&|members| _ = members.holders.insert(entry.clone()));
        }
    }

    /// Returns this node's holder, and all that it has inherited from.
    pub(super) fn own_holders(&self, keys: &Keyspace) -> BTreeSet<ReplicaId> {
        let mut next: Vec<_> =
            (!self.has_lost_holder(keys)).then(|| keys.cluster().id()).into_iter().collect();
        if self.is_alone(keys) {
            next.extend(self.orphans(keys));
        }
        let orphans: BTreeSet<_> = keys.heirs().into_iter().map(|(old, heir)| (heir, old)).collect();
        let mut own = BTreeSet::new();
        while let Some(heir) = next.pop() {
            if own.insert(heir) {
                let from = orphans.range((heir, ReplicaId::from_u128(0))..);
                next.extend(from.take_while(|(other, _)| *other == heir).map(|(_, old)| *old));
            }
        }
        own
    }

    /// Prepares a write to an account, and returns this node's holder. A node that is alone records
    /// its inheritance only now: a copy that was merely read takes nothing from a store that it joins.
    pub(super) fn begin_booking(&mut self, keys: &mut Keyspace) -> ReplicaId {
        let holder = self.holder(keys);
        Self::record_owner(keys, holder, self.id(), &self.name);
        if self.is_alone(keys) {
            Self::inherit(keys, &self.orphans(keys));
        }
        holder
    }

    /// Returns true if no other node can write to the store, as far as this one knows.
    pub(crate) fn is_alone(&self, keys: &Keyspace) -> bool {
        self.members.is_empty() && !self.store_has_jetstream(keys) && !self.may_have_members(0)
    }

    /// Returns true if another node will not sell again.
    fn is_given_up(&self, keys: &Keyspace, node: NodeId) -> bool {
        // Nodes without links are on no list, and need no addresses of their own.
        let is_replaced = || {
            let is_here = |(_, owner, address): &(_, NodeId, String)| *owner == node && *address == self.name;
            let is_copied = self.identity.original == Some(node) && !self.store_has_jetstream(keys);
            !self.is_unlinked()
                && !self.members.contains_key(&node)
                && (is_copied
                    || self.is_alone(keys) && !keys.has_list()
                    || keys.members().holders.iter().any(is_here))
        };
        node == RESTORED || keys.is_retired(node) || is_replaced()
    }

    fn orphans(&self, keys: &Keyspace) -> BTreeSet<ReplicaId> {
        let (mut orphans, mut kept) = (BTreeSet::new(), keys.heirs().into_keys().collect::<BTreeSet<_>>());
        if !self.has_lost_holder(keys) {
            kept.insert(keys.cluster().id());
        }
        for &(holder, node, _) in &keys.members().holders {
            if node == self.id() || self.is_given_up(keys, node) { &mut orphans } else { &mut kept }
                .insert(holder);
        }
        orphans.difference(&kept).copied().chain(keys.holders_in_cycles()).collect()
    }

    fn inherit(keys: &mut Keyspace, orphans: &BTreeSet<ReplicaId>) {
        let heir = keys.cluster().id();
        for orphan in orphans {
            info!(%orphan, %heir, "inherited the rights to bounded counters");
            keys.edit_members(&|members| {
                members.heirs.retain(|(old, _)| old != orphan);
                members.heirs.insert((*orphan, heir));
                members.holders.retain(|(holder, ..)| holder != orphan);
            });
        }
    }

    /// Acknowledges the claims of others, and takes the next step to inherit. It runs at each tick.
    pub(crate) fn pass_on_rights(&mut self, keys: &mut Keyspace, streams: Option<&dyn Streams>) {
        if self.may_write(keys).is_err() || self.is_alone(keys) || self.may_have_members(0) {
            return;
        }
        let me = self.id();
        let claimants: BTreeSet<NodeId> =
            keys.notices::<Version>(Topic::Claim).map(|(node, _)| node).collect();
        let (gone, rivals): (Vec<_>, Vec<_>) = claimants
            .iter()
            .copied()
            .filter(|node| *node != me)
            .partition(|node| self.is_given_up(keys, *node));
        keys.withdraw(Topic::Claim, |node| gone.contains(&node));
        self.acknowledge_claims(keys);
        let orphans = self.orphans(keys);
        if orphans.is_empty() || rivals.iter().any(|rival| *rival < me) {
            self.claim = None;
            return keys.withdraw(Topic::Claim, |node| node == me);
        }
        let is_valid = |claim: &Claim| claim.orphans == orphans && claimants.contains(&me);
        let Some(mut claim) = self.claim.take().filter(is_valid) else {
            self.begin_booking(keys);
            // This is the event that no earlier acknowledgement has.
            self.publish_version(keys, Topic::Claim);
            self.claim =
                Some(Claim { orphans, version: self.publish_version(keys, Topic::Claim), question: None });
            return;
        };
        let has_read = |streams: &dyn Streams| streams.has_read(CLUSTER, &claim.version, &mut claim.question);
        if streams.is_none_or(has_read) && rivals.is_empty() && self.is_acknowledged(keys, &claim) {
            self.begin_booking(keys);
            Self::inherit(keys, &orphans);
            keys.withdraw(Topic::Claim, |node| node == me);
        } else {
            self.claim = Some(claim);
        }
    }

    fn acknowledge_claims(&mut self, keys: &mut Keyspace) {
        let me = self.id();
        let is_due = |(node, claim): (NodeId, Version)| {
            node != me
                && keys.cluster().version().covers(&claim)
                && !keys.notices::<Version>(Topic::Ack).any(|(node, ack)| node == me && ack.covers(&claim))
        };
        if keys.notices::<Version>(Topic::Claim).any(is_due) && keys.listed().any(|node| node == me) {
            self.publish_version(keys, Topic::Ack);
        }
    }

    fn is_acknowledged(&self, keys: &Keyspace, claim: &Claim) -> bool {
        let is_good = |ack: &Version| ack.covers(&claim.version) && keys.cluster().version().covers(ack);
        let good: Vec<_> = keys
            .notices::<Version>(Topic::Ack)
            .filter(|(_, ack)| is_good(ack))
            .map(|(node, _)| node)
            .collect();
        // A node without links has no members of its own, but its store may have some.
        let mut members = self.members.keys().copied().chain(keys.listed());
        members.all(|node| node == self.id() || good.contains(&node))
    }

    /// Replaces this node's claim or acknowledgement by its present version, and returns that.
    fn publish_version(&mut self, keys: &mut Keyspace, topic: Topic) -> Version {
        let (me, version) = (self.id(), keys.cluster().version().clone());
        let members: Vec<NodeId> = keys.listed().collect();
        // Only the acknowledgements of members are read.
        keys.withdraw(topic, |node| topic == Topic::Ack && !members.contains(&node));
        keys.post(topic, me, Some(&version));
        version
    }
}
