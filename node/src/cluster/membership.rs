//! The list of members. It is replicated as the keys are, so a node that has met one member knows
//! all of them, also after a restart.
//!
//! A node stays a member while it is away, until it is retired. A quorum is more than half of the
//! members, and [settling](super::stability) waits for all of them.
//!
//! ```text
//! members  "id address"   written by each node about itself
//! terms    "id number"    the highest number counts: see `Term`
//! nodes    "address"      of all members, also of those whose id is unknown
//! aliases  "address"      former addresses of members, and other names for them
//! backup   "shared"       if the data was restored from a store with several members
//! calls    the roll calls of older copies, and `replies`: see `catch_up`
//! =key     a bounded counter: see `escrow`, which has some sets of its own
//! ~id      the checkpoints of tokens: see `session_token`
//! ```

pub(crate) mod change;

use std::collections::{BTreeMap, BTreeSet};

use rejoin::OrSet;
use rejoin::kernel::Boxed;

use super::replication::Refusal;
use crate::cluster::Cluster;
use crate::keyspace::Keyspace;
use crate::keyspace::sharding::CLUSTER;
use crate::storage::identity::NodeId;

const MEMBERS: &[u8] = b"members";
const TERMS: &[u8] = b"terms";
const NODES: &[u8] = b"nodes";
const ALIASES: &[u8] = b"aliases";
const BACKUP: &[u8] = b"backup";
const SHARED: &str = "shared";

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
/// state can therefore tell which of them is right.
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

impl Keyspace {
    /// Returns true if this data has belonged to one of several nodes.
    pub(crate) fn has_list(&self) -> bool {
        self.lines(NODES).next().is_some()
    }

    /// Returns true if this data was restored from a store with several members.
    pub(crate) fn is_from_shared_store(&self) -> bool {
        self.has_line(BACKUP, SHARED)
    }

    /// Records whether the store of a backup has had several members. They may still be running.
    pub(crate) fn restore_origin(&mut self, backup: &Keyspace) {
        let is_shared = backup.is_from_shared_store() || backup.listed().count() > 1;
        self.set_line(BACKUP, SHARED, is_shared);
    }

    /// Returns the members that have added themselves to the list.
    pub(crate) fn listed(&self) -> impl Iterator<Item = NodeId> {
        self.pairs(MEMBERS).map(|(id, _)| id).filter(|id| !self.is_retired(*id))
    }

    pub(crate) fn term(&self, id: NodeId) -> Term {
        let terms = self.pairs(TERMS).filter(|(other, _)| *other == id);
        Term(terms.filter_map(|(_, term)| term.parse().ok()).max().unwrap_or_default())
    }

    pub(crate) fn is_retired(&self, id: NodeId) -> bool {
        self.term(id).member_state() == MemberState::Retired
    }

    /// Records that an address stands for no member of its own, although options may name it.
    pub(crate) fn release_address(&mut self, address: &str) {
        self.set_line(NODES, address, false);
        self.set_line(ALIASES, address, true);
    }

    pub(crate) fn lines(&self, set: &[u8]) -> impl Iterator<Item = &str> {
        let set = self.cluster().get(set).and_then(Boxed::get).and_then(|entry| entry.view().set());
        set.into_iter().flat_map(OrSet::iter).filter_map(|line| str::from_utf8(line).ok())
    }

    fn has_line(&self, set: &[u8], line: &str) -> bool {
        self.lines(set).any(|other| other == line)
    }

    pub(crate) fn pairs(&self, set: &[u8]) -> impl Iterator<Item = (NodeId, &str)> {
        let pairs = self.lines(set).filter_map(|line| line.split_once(' '));
        pairs.filter_map(|(id, value)| Some((NodeId::parse(id)?, value)))
    }

    /// Inserts a line into a set of the list, or removes it.
    pub(crate) fn set_line(&mut self, set: &[u8], line: &str, is_in: bool) {
        // This runs at each tick. Another insertion of the same line would be another event.
        if self.has_line(set, line) == is_in {
            return;
        }
        let line = line.as_bytes();
        self.edit_cluster(set, |entry| {
            entry.more.edit(
                |more| if is_in { _ = more.set.insert(line.into()) } else { _ = more.set.remove(line) },
            );
        });
    }

    /// Removes the lines of a set that `is_gone` selects by their node and their rest.
    pub(crate) fn remove_lines(&mut self, set: &[u8], is_gone: impl Fn(NodeId, &str) -> bool) {
        let gone = self.pairs(set).filter(|(id, rest)| is_gone(*id, rest));
        for line in gone.map(|(id, rest)| format!("{id} {rest}")).collect::<Vec<_>>() {
            self.set_line(set, &line, false);
        }
    }
}

impl Cluster {
    pub(crate) fn id(&self) -> NodeId {
        self.identity.id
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
        let connected = self.peers.iter().map(|peer| (peer.id, &*peer.name));
        let mut all: BTreeMap<NodeId, &str> = keys.pairs(MEMBERS).chain(connected).collect();
        all.remove(&self.id());
        let taken = all.iter().filter(|(id, _)| !keys.is_retired(**id)).map(|(_, address)| *address);
        let taken: BTreeSet<&str> = taken.chain(keys.lines(ALIASES)).chain([&*self.name]).collect();
        // A new node has not received the list yet, and must not take itself for the only one: its
        // quorum would be too small.
        for address in keys.lines(NODES).chain(self.seeds.iter().map(String::as_str)) {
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
        let outdated = keys.pairs(MEMBERS).filter(|(id, address)| (*id == me) != (*address == name));
        for (id, address) in outdated.map(|(id, at)| (id, at.to_owned())).collect::<Vec<_>>() {
            // A node that has moved here replaces no other one, which may have moved as well.
            let is_obsolete = id == me || !self.identity.has_moved && !keys.is_retired(id);
            // An entry that returns belongs to a running node. The two would remove each other forever.
            if !is_obsolete || !self.removed.insert((id, address.clone())) {
                continue;
            }
            if id != me && !id.is_diskless() && !self.store_has_jetstream(keys) {
                // Counters will be settled without the replaced node, so its disk must not return unchecked.
                self.set_member_state(keys, id, MemberState::Retired);
            } else {
                keys.set_line(MEMBERS, &format!("{id} {address}"), false);
                if id == me {
                    keys.release_address(&address);
                }
            }
        }
        keys.set_line(MEMBERS, &format!("{me} {name}"), true);
        keys.set_line(NODES, &name, true);
    }

    /// Records the term of a node, unless a later one is known.
    pub(crate) fn learn_term(&mut self, keys: &mut Keyspace, id: NodeId, term: Term) {
        let before = keys.term(id);
        if term > before {
            if id == self.id() && term.member_state() == MemberState::Member {
                // Since the retirement, another node may have inherited the rights of the present id.
                keys.replica_mut(CLUSTER).renew_at_next_write();
            }
            keys.set_line(TERMS, &format!("{id} {}", before.0), false);
            keys.set_line(TERMS, &format!("{id} {}", term.0), true);
            self.read_list(keys);
        }
    }

    pub(crate) fn set_member_state(&mut self, keys: &mut Keyspace, id: NodeId, member_state: MemberState) {
        self.learn_term(keys, id, keys.term(id).next(member_state));
    }

    /// Applies the terms that a peer has reported in the handshake: its own, and that of this node.
    /// Fails if one of the two is retired.
    pub(crate) fn meet(
        &mut self,
        keys: &mut Keyspace,
        id: NodeId,
        [theirs, ours]: [Term; 2],
    ) -> Result<(), Refusal> {
        self.learn_term(keys, id, theirs);
        // This comes first. Two nodes that have retired each other would otherwise both stop.
        if keys.is_retired(id) {
            return Err(Refusal::PeerRetired);
        }
        self.learn_term(keys, self.id(), ours);
        if keys.is_retired(self.id()) {
            return Err(Refusal::Retired);
        }
        Ok(())
    }
}
