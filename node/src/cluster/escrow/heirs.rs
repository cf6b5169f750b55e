//! Passes on the rights of holders that the store has given up.
//!
//! A *holder* is an id of the cluster's replica. A node takes a new one whenever it may have
//! forgotten writes, so an older copy begins without rights. The old holder is then an *orphan*, as
//! is that of a retired or replaced node. Its *heir* counts its accounts as its own, so a transfer
//! that arrives late is not lost.
//!
//! ```text
//! holders  "node holder address"   the owner of each holder that may have rights
//! heirs    "orphan heir"
//! claims   "node version"          the node is about to inherit, and has this version
//! acks     "node version"          a version of a member that covers the claims so far
//! ```
//!
//! A node inherits once each member has acknowledged its claim, it has the events in these
//! acknowledgements, and no other claim is left. It then has every sale of the orphan that any
//! member has. Of two nodes that claim concurrently, at least one sees the other's claim, and the
//! greater id withdraws. With JetStream, the node also publishes its claim, and then reads the
//! stream to its end.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rejoin::{Codec, ReplicaId, Version};
use tracing::info;

use crate::cluster::{Cluster, Streams};
use crate::keyspace::Keyspace;
use crate::keyspace::sharding::CLUSTER;
use crate::storage::identity::NodeId;

const HOLDERS: &[u8] = b"holders";
const HEIRS: &[u8] = b"heirs";
const CLAIMS: &[u8] = b"claims";
const ACKS: &[u8] = b"acks";

/// The owner of the holders in a restored backup. It counts as given up. If the old store still
/// runs, its list has the real owners beside it, and these keep their rights.
const RESTORED: NodeId = NodeId(0);

/// This node's attempt to inherit.
#[derive(Debug)]
pub(crate) struct Claim {
    orphans: BTreeSet<ReplicaId>,
    /// A version that has an event of this attempt, so that no earlier acknowledgement covers it.
    version: Version,
    /// The number of the question to JetStream, once it is asked.
    question: Option<u64>,
}

fn hex(holder: ReplicaId) -> String {
    format!("{:032x}", holder.as_u128())
}

fn parse(holder: &str) -> Option<ReplicaId> {
    u128::from_str_radix(holder, 16).ok().map(ReplicaId::from_u128)
}

impl Keyspace {
    /// Returns each holder with the id and the address of its owner.
    pub(crate) fn holders(&self) -> impl Iterator<Item = (ReplicaId, NodeId, &str)> {
        self.pairs(HOLDERS).filter_map(|(node, rest)| {
            let (holder, address) = rest.split_once(' ')?;
            Some((parse(holder)?, node, address))
        })
    }

    /// Returns the heir of each orphan. There are two only if a retired node went on running; then
    /// the least one counts.
    fn heirs(&self) -> BTreeMap<ReplicaId, ReplicaId> {
        let pairs = self.lines(HEIRS).filter_map(|line| line.split_once(' '));
        let pairs: BTreeSet<_> = pairs.filter_map(|(old, heir)| parse(old).zip(parse(heir))).collect();
        pairs.into_iter().rev().fold(BTreeMap::new(), |mut heirs, (old, heir)| {
            heirs.insert(old, heir);
            heirs
        })
    }

    /// Returns the claims, or the acknowledgements.
    fn versions(&self, set: &[u8]) -> impl Iterator<Item = (NodeId, Version)> {
        let decode = |text: &str| Version::decode(&STANDARD.decode(text).ok()?).ok();
        self.pairs(set).filter_map(move |(node, text)| Some((node, decode(text)?)))
    }

    /// Copies the holders and heirs of a backup.
    pub(super) fn restore_holders(&mut self, backup: &Keyspace) {
        for (holder, ..) in backup.holders() {
            self.set_line(HOLDERS, &format!("{RESTORED} {} ", hex(holder)), true);
        }
        backup.lines(HEIRS).for_each(|line| self.set_line(HEIRS, line, true));
    }
}

impl Cluster {
    /// Returns the holder under which this node writes from now on.
    pub(super) fn holder(&mut self, keys: &mut Keyspace) -> ReplicaId {
        if self.has_lost_holder(keys) {
            keys.replica_mut(CLUSTER).renew_at_next_write();
        }
        keys.replica_mut(CLUSTER).renew_identity();
        keys.cluster().id()
    }

    /// Returns true if the present holder has an heir, or belongs to an earlier id of this node.
    fn has_lost_holder(&self, keys: &Keyspace) -> bool {
        let id = keys.cluster().id();
        keys.heirs().contains_key(&id)
            || keys.holders().any(|(holder, node, _)| holder == id && ![self.id(), RESTORED].contains(&node))
    }

    /// Records the owner of a holder, before the holder gets rights.
    pub(super) fn record_owner(keys: &mut Keyspace, holder: ReplicaId, node: NodeId, address: &str) {
        keys.set_line(HOLDERS, &format!("{node} {} {address}", hex(holder)), true);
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

    fn is_alone(&self, keys: &Keyspace) -> bool {
        self.members.is_empty() && !self.store_has_jetstream(keys) && !self.may_have_members(0)
    }

    /// Returns true if another node will not sell again.
    fn is_given_up(&self, keys: &Keyspace, node: NodeId) -> bool {
        // Nodes without links are on no list, and need no addresses of their own.
        let is_replaced = || {
            let is_here = |(_, owner, address): (_, _, &str)| owner == node && address == self.name;
            let is_copied = self.identity.original == Some(node) && !self.store_has_jetstream(keys);
            !self.is_unlinked()
                && !self.members.contains_key(&node)
                && (is_copied || self.is_alone(keys) && !keys.has_list() || keys.holders().any(is_here))
        };
        node == RESTORED || keys.is_retired(node) || is_replaced()
    }

    fn orphans(&self, keys: &Keyspace) -> BTreeSet<ReplicaId> {
        let (mut orphans, mut kept) = (BTreeSet::new(), keys.heirs().into_keys().collect::<BTreeSet<_>>());
        if !self.has_lost_holder(keys) {
            kept.insert(keys.cluster().id());
        }
        for (holder, node, _) in keys.holders() {
            if node == self.id() || self.is_given_up(keys, node) { &mut orphans } else { &mut kept }
                .insert(holder);
        }
        &orphans - &kept
    }

    fn inherit(keys: &mut Keyspace, orphans: &BTreeSet<ReplicaId>) {
        let heir = keys.cluster().id();
        for orphan in orphans {
            info!(%orphan, %heir, "inherited the rights to bounded counters");
            keys.set_line(HEIRS, &format!("{} {}", hex(*orphan), hex(heir)), true);
            keys.remove_lines(HOLDERS, |_, rest| rest.starts_with(&hex(*orphan)));
        }
    }

    /// Acknowledges the claims of others, and takes the next step to inherit. It runs at each tick.
    pub(crate) fn pass_on_rights(&mut self, keys: &mut Keyspace, streams: Option<&dyn Streams>) {
        if self.may_write(keys).is_err() || self.is_alone(keys) || self.may_have_members(0) {
            return;
        }
        let me = self.id();
        let claimants: BTreeSet<NodeId> = keys.pairs(CLAIMS).map(|(node, _)| node).collect();
        let (gone, rivals): (Vec<_>, Vec<_>) = claimants
            .iter()
            .copied()
            .filter(|node| *node != me)
            .partition(|node| self.is_given_up(keys, *node));
        keys.remove_lines(CLAIMS, |node, _| gone.contains(&node));
        self.acknowledge_claims(keys);
        let orphans = self.orphans(keys);
        if orphans.is_empty() || rivals.iter().any(|rival| *rival < me) {
            self.claim = None;
            return keys.remove_lines(CLAIMS, |node, _| node == me);
        }
        let is_valid = |claim: &Claim| claim.orphans == orphans && claimants.contains(&me);
        let Some(mut claim) = self.claim.take().filter(is_valid) else {
            self.begin_booking(keys);
            // This is the event that no earlier acknowledgement has.
            self.publish_version(keys, CLAIMS);
            self.claim = Some(Claim { orphans, version: self.publish_version(keys, CLAIMS), question: None });
            return;
        };
        let has_read = |streams: &dyn Streams| streams.has_read(CLUSTER, &claim.version, &mut claim.question);
        if streams.is_none_or(has_read) && rivals.is_empty() && self.is_acknowledged(keys, &claim) {
            self.begin_booking(keys);
            Self::inherit(keys, &orphans);
            keys.remove_lines(CLAIMS, |node, _| node == me);
        } else {
            self.claim = Some(claim);
        }
    }

    fn acknowledge_claims(&mut self, keys: &mut Keyspace) {
        let me = self.id();
        let is_due = |(node, claim): (NodeId, Version)| {
            node != me
                && keys.cluster().version().covers(&claim)
                && !keys.versions(ACKS).any(|(node, ack)| node == me && ack.covers(&claim))
        };
        if keys.versions(CLAIMS).any(is_due) && keys.listed().any(|node| node == me) {
            self.publish_version(keys, ACKS);
        }
    }

    fn is_acknowledged(&self, keys: &Keyspace, claim: &Claim) -> bool {
        let is_good = |ack: &Version| ack.covers(&claim.version) && keys.cluster().version().covers(ack);
        let good: Vec<_> =
            keys.versions(ACKS).filter(|(_, ack)| is_good(ack)).map(|(node, _)| node).collect();
        // A node without links has no members of its own, but its store may have some.
        let mut members = self.members.keys().copied().chain(keys.listed());
        members.all(|node| node == self.id() || good.contains(&node))
    }

    /// Replaces this node's claim or acknowledgement by its present version, and returns that.
    fn publish_version(&mut self, keys: &mut Keyspace, set: &[u8]) -> Version {
        let (me, version) = (self.id(), keys.cluster().version().clone());
        let members: Vec<NodeId> = keys.listed().collect();
        // Only the acknowledgements of members are read.
        keys.remove_lines(set, |node, _| node == me || set == ACKS && !members.contains(&node));
        keys.set_line(set, &format!("{me} {}", STANDARD.encode(version.encode())), true);
        version
    }
}
