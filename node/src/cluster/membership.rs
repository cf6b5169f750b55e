//! The [list of members](crate::keyspace::members). It is replicated as the keys are, so a node that has
//! met one member knows all of them, also after a restart.
//!
//! A node stays a member while it is away, until it is retired. A quorum is more than half of the
//! members, and [settling](super::stability) waits for all of them.

pub(crate) mod change;
mod fork;

use std::collections::{BTreeMap, BTreeSet};

use rejoin::Highest;

use crate::cluster::Cluster;
use crate::error::RETIRED_ADVICE;
use crate::keyspace::Keyspace;
use crate::keyspace::members::{Fork, NodeId, Topic};
use crate::keyspace::sharding::CLUSTER;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberState {
    Member,
    Retired,
    /// Admitted again. The node is a member, and takes writes once it has caught up.
    Returning,
}

impl MemberState {
    pub(crate) fn name(self) -> &'static str {
        match self {
            MemberState::Member => "member",
            MemberState::Retired => "retired",
            MemberState::Returning => "returning",
        }
    }
}

/// A number that grows with each change of a member's state. Two nodes that disagree about that
/// state compare their terms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Term(pub(crate) u32);

impl Term {
    pub(crate) fn member_state(self) -> MemberState {
        match self.0 {
            // No term follows this one. A node could claim it, and never be retired.
            u32::MAX => MemberState::Retired,
            term => [MemberState::Member, MemberState::Retired, MemberState::Returning][term as usize % 3],
        }
    }

    /// Returns the first term from this one on that stands for a state.
    fn next(self, member_state: MemberState) -> Term {
        (self.0..=u32::MAX).map(Term).find(|term| term.member_state() == member_state).unwrap_or(self)
    }
}

/// Another node, as it has introduced itself on a connection.
pub(crate) struct Handshake {
    pub(crate) id: NodeId,
    /// The terms of that node and of this one, as that node knows them.
    pub(crate) terms: [Term; 2],
    pub(crate) fork: Option<Fork>,
    /// The address that the node advertises.
    pub(crate) name: String,
    /// True if that node has opened the connection.
    pub(crate) is_incoming: bool,
}

/// The reason why a node may not connect.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("it was retired, and is refused: {RETIRED_ADVICE}")]
    PeerRetired,
    #[error("this node was retired, and refuses writes: {RETIRED_ADVICE}")]
    Retired,
    #[error(
        "it has the identity of {0}. If both are running, a disk was cloned: start the clone with an empty \
         data directory"
    )]
    SameIdentity(String),
    #[error("it has the address of {0}: give each its own --advertise")]
    SameAddress(&'static str),
    #[error(
        "it belongs to another store: one of the two was restored with --alone. To join that, start with an empty \
         data directory"
    )]
    OtherStore,
    #[error(
        "it is no member, and calls this node retired. If it should be one, add its address to the options"
    )]
    Stranger,
}

impl Keyspace {
    /// Returns true if this data has belonged to one of several nodes.
    pub(crate) fn has_list(&self) -> bool {
        !self.members().nodes.is_empty()
    }

    /// Returns true if this data was restored from a store with several members.
    pub(crate) fn is_from_shared_store(&self) -> bool {
        self.members().is_from_shared_store.is_enabled()
    }

    /// Records whether the store of a backup has had several members. They may still be running.
    pub(crate) fn restore_origin(&mut self, backup: &Keyspace) {
        if backup.is_from_shared_store() || backup.listed().count() > 1 {
            self.edit_members(&|members| members.is_from_shared_store.enable());
        }
    }

    /// Returns the members that have added themselves to the list.
    pub(crate) fn listed(&self) -> impl Iterator<Item = NodeId> {
        self.members().addresses.iter().map(|(id, _)| *id).filter(|id| !self.is_retired(*id))
    }

    pub(crate) fn term(&self, id: NodeId) -> Term {
        Term(self.members().terms.get(&id).and_then(Highest::get).copied().unwrap_or_default())
    }

    pub(crate) fn is_retired(&self, id: NodeId) -> bool {
        self.term(id).member_state() == MemberState::Retired
    }

    /// Records that an address stands for no member of its own, although options may name it.
    pub(crate) fn release_address(&mut self, address: &str) {
        if self.members().nodes.contains(address) || !self.members().aliases.contains(address) {
            self.edit_members(&|members| {
                members.nodes.remove(address);
                members.aliases.insert(address.into());
            });
        }
    }
}

impl Cluster {
    pub(crate) fn id(&self) -> NodeId {
        self.identity.id
    }

    /// Returns the id of this node's log in each stream. The entries of one log must arrive in the order of their ids.
    pub(crate) fn stream_writer(&self) -> NodeId {
        self.identity.stream_writer.filter(|_| self.identity.copy_writers.is_some()).unwrap_or(self.id())
    }

    pub(crate) fn member_state(&self) -> MemberState {
        self.term.member_state()
    }

    /// Returns the addresses of the other members.
    pub(crate) fn nodes(&self) -> BTreeSet<String> {
        self.members.values().cloned().collect()
    }

    /// Returns the id of the other node that has an address. A member precedes a retired node.
    pub(crate) fn id_at(&self, address: &str) -> Option<NodeId> {
        let all = self.members.iter().chain(&self.retired);
        // A node may have moved to the address of a lost member, which is then the one to retire.
        let rank =
            |id: &NodeId| (self.retired.contains_key(id), self.peers.iter().any(|peer| peer.id == *id));
        all.filter(|(_, at)| *at == address).map(|(id, _)| *id).min_by_key(rank)
    }

    /// Derives the members from the replicated list, the connections and the options.
    pub(crate) fn read_list(&mut self, keys: &Keyspace) {
        self.term = keys.term(self.id());
        if self.is_unlinked() {
            return;
        }
        let list = keys.members();
        let connected = self.peers.iter().map(|peer| (peer.id, &*peer.name));
        let mut all: BTreeMap<NodeId, &str> =
            list.addresses.iter().map(|(id, at)| (*id, &**at)).chain(connected).collect();
        all.remove(&self.id());
        let taken = all.iter().filter(|(id, _)| !keys.is_retired(**id)).map(|(_, address)| *address);
        let taken: BTreeSet<&str> =
            taken.chain(list.aliases.iter().map(String::as_str)).chain([&*self.name]).collect();
        // A new node has not received the list yet, and must not take itself for the only one: its
        // quorum would be too small.
        for address in list.nodes.iter().chain(&self.seeds).map(String::as_str) {
            if !taken.contains(address) {
                all.entry(NodeId::of(address)).or_insert(address);
            }
        }
        let all = all.into_iter().map(|(id, address)| (id, address.to_owned()));
        (self.retired, self.members) = all.partition(|(id, _)| keys.is_retired(*id));
    }

    /// Adds this node to the list, or updates its address, if there are other nodes.
    pub(crate) fn register(&mut self, keys: &mut Keyspace) {
        if self.members.is_empty() || keys.is_retired(self.id()) {
            return;
        }
        let (me, name) = (self.id(), self.name.clone());
        let outdated =
            keys.members().addresses.iter().filter(|(id, address)| (*id == me) != (*address == name));
        for (id, address) in outdated.cloned().collect::<Vec<_>>() {
            // A node that has moved here replaces no other one, which may have moved as well.
            // Nor is it replaced by a member that was here before it.
            let is_later = || {
                keys.notices::<Vec<NodeId>>(Topic::Moved)
                    .any(|(node, first)| node == id && first.contains(&me))
            };
            let is_obsolete = id == me || !self.identity.has_moved && !keys.is_retired(id) && !is_later();
            // An entry that returns belongs to a running node. The two would remove each other forever.
            if !is_obsolete || !self.removed.insert((id, address.clone())) {
                continue;
            }
            if id != me && !id.is_diskless() && !self.store_has_jetstream(keys) {
                // Counters will be settled without the replaced node, so its disk must not return unchecked.
                self.set_member_state(keys, id, MemberState::Retired);
            } else {
                keys.edit_members(&|members| _ = members.addresses.remove(&(id, address.clone())));
                if id == me {
                    keys.release_address(&address);
                }
            }
        }
        if self.identity.has_moved {
            let first = self.members.iter().filter(|(_, address)| **address == name).map(|(id, _)| *id);
            keys.post(
                Topic::Moved,
                me,
                Some(first.collect::<Vec<_>>()).filter(|first| !first.is_empty()).as_ref(),
            );
        }
        // This runs at each tick. Another insertion of the same entry would be another event.
        if !keys.members().addresses.contains(&(me, name.clone())) {
            keys.edit_members(&|members| _ = members.addresses.insert((me, name.clone())));
        }
        if !keys.members().nodes.contains(&name) {
            keys.edit_members(&|members| _ = members.nodes.insert(name.clone()));
        }
    }

    /// Records the term of a node, unless a later one is known.
    pub(crate) fn learn_term(&mut self, keys: &mut Keyspace, id: NodeId, term: Term) {
        if term > keys.term(id) {
            if id == self.id() && term.member_state() == MemberState::Member {
                // Since the retirement, another node may have inherited the rights of the present id.
                keys.replica_mut(CLUSTER).renew_at_next_write();
            }
            keys.edit_members(&|members| members.terms.entry(id).offer(term.0));
            self.read_list(keys);
        }
    }

    pub(crate) fn set_member_state(&mut self, keys: &mut Keyspace, id: NodeId, member_state: MemberState) {
        self.learn_term(keys, id, keys.term(id).next(member_state));
    }

    /// Applies the terms that a peer has reported in the handshake: its own, and that of this node.
    /// Fails if one of the two is retired.
    pub(crate) fn meet(&mut self, keys: &mut Keyspace, peer: &Handshake) -> Result<(), Refusal> {
        let Handshake { id, terms: [theirs, ours], .. } = *peer;
        // This node may have joined a fork during the handshake.
        if peer.fork != self.identity.fork {
            return Err(Refusal::OtherStore);
        }
        self.learn_term(keys, id, theirs);
        // This comes first. Two nodes that have retired each other would otherwise both stop.
        if keys.is_retired(id) {
            return Err(Refusal::PeerRetired);
        }
        // In a copy for a trial, somebody may have retired all nodes of the real store.
        let is_known = self.members.iter().any(|(member, address)| *member == id || *address == peer.name);
        let is_news = ours > keys.term(self.id()) && ours.member_state() == MemberState::Retired;
        if is_news && peer.is_incoming && !is_known && !self.members.is_empty() {
            return Err(Refusal::Stranger);
        }
        self.learn_term(keys, self.id(), ours);
        if keys.is_retired(self.id()) {
            return Err(Refusal::Retired);
        }
        Ok(())
    }
}
