//! The list of members. It is replicated as the keys are, so a node that has met one member knows
//! all of them, also after a restart.
//!
//! A node stays a member while it is away, until it is retired. A quorum is more than half of the
//! members, and [`Links::settle`](super::replication::Links::settle) waits for all of them.
//!
//! ```text
//! members  "id address"   written by each node about itself
//! terms    "id number"    the highest number counts: see `Term`
//! nodes    "address"      of all members, also of those whose id is unknown
//! aliases  "address"      former addresses of members, and other names for them
//! backup   "shared"       if the data was restored from a store with several members
//! calls    the roll calls of older copies, and `replies`: see `catch_up`
//! =key     a bounded counter: see `bounded`, which has some sets of its own
//! ~id      the checkpoints of tokens: see `http::seen`
//! ```

pub(crate) mod change;

use std::collections::{BTreeMap, BTreeSet};

use rejoin::OrSet;
use rejoin::kernel::Boxed;

use crate::db::Db;
use crate::error::WAY_BACK;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::Entry;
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

/// The list, as of the last call of [`Db::read_list`].
#[derive(Debug, Default)]
pub(crate) struct Cluster {
    /// The other members, with their addresses.
    pub(crate) members: BTreeMap<NodeId, String>,
    /// The other nodes that are retired, with their last addresses.
    pub(crate) retired: BTreeMap<NodeId, String>,
    /// The term of this node.
    term: Term,
    /// The entries that this node has removed since its start.
    removed: BTreeSet<(NodeId, String)>,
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

    pub(crate) fn lines(&self, set: &[u8]) -> impl Iterator<Item = &str> {
        let set = self.cluster.get(set).and_then(Boxed::get).and_then(|entry| entry.view().set());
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

    /// Writes to the replica that holds the list.
    pub(crate) fn edit_cluster<R>(
        &mut self,
        name: &[u8],
        write: impl FnOnce(&mut rejoin::kernel::Handle<'_, Entry>) -> R,
    ) -> R {
        self.changed(CLUSTER);
        self.cluster.edit_at(self.now, |keys| keys.entry(name.into()).edit(write)).value
    }
}

impl Db {
    pub(crate) fn id(&self) -> NodeId {
        self.node.identity.id
    }

    pub(crate) fn member_state(&self) -> MemberState {
        self.cluster.term.member_state()
    }

    /// Returns the addresses of the other members.
    pub(crate) fn nodes(&self) -> BTreeSet<String> {
        self.cluster.members.values().cloned().collect()
    }

    /// Returns the id of the other node that has an address. A member precedes a retired node.
    pub(crate) fn id_at(&self, address: &str) -> Option<NodeId> {
        let all = self.cluster.members.iter().chain(&self.cluster.retired);
        // A node may have moved to the address of a lost member, which is then the one to retire.
        let rank = |id: &NodeId| {
            (self.cluster.retired.contains_key(id), self.peers.iter().any(|peer| peer.id == *id))
        };
        all.filter(|(_, at)| *at == address).map(|(id, _)| *id).min_by_key(rank)
    }

    /// Derives the members from the replicated list, the connections and the options.
    pub(crate) fn read_list(&mut self) {
        self.cluster.term = self.keys.term(self.id());
        // A node that holds only some shards is no member: it neither registers nor connects.
        if self.is_lazy() {
            return;
        }
        let keys = &self.keys;
        let connected = self.peers.iter().map(|peer| (peer.id, &*peer.name));
        let mut all: BTreeMap<NodeId, &str> = keys.pairs(MEMBERS).chain(connected).collect();
        all.remove(&self.id());
        let taken = all.iter().filter(|(id, _)| !keys.is_retired(**id)).map(|(_, address)| *address);
        let taken: BTreeSet<&str> = taken.chain(keys.lines(ALIASES)).chain([&*self.node.name]).collect();
        // A new node has not received the list yet, and must not take itself for the only one: its
        // quorum would be too small.
        for address in keys.lines(NODES).chain(self.node.peers.iter().map(String::as_str)) {
            if !taken.contains(address) {
                all.entry(NodeId::of(address)).or_insert(address);
            }
        }
        let all = all.into_iter().map(|(id, address)| (id, address.to_owned()));
        (self.cluster.retired, self.cluster.members) = all.partition(|(id, _)| keys.is_retired(*id));
    }

    /// Adds this node to the list, or updates its address, if there are other nodes.
    pub(crate) fn register(&mut self) {
        if self.cluster.members.is_empty() || self.keys.is_retired(self.id()) {
            return;
        }
        let (me, name) = (self.id(), self.node.name.clone());
        let outdated = self.keys.pairs(MEMBERS).filter(|(id, address)| (*id == me) != (*address == name));
        for (id, address) in outdated.map(|(id, at)| (id, at.to_owned())).collect::<Vec<_>>() {
            // A node that has moved here replaces no other one, which may have moved as well.
            let is_obsolete = id == me || !self.node.identity.has_moved && !self.keys.is_retired(id);
            // An entry that returns belongs to a running node. The two would remove each other forever.
            if !is_obsolete || !self.cluster.removed.insert((id, address.clone())) {
                continue;
            }
            if id != me && !id.is_diskless() && !self.store_has_engine() {
                // Counters will be settled without the replaced node, so its disk must not return unchecked.
                self.set_member_state(id, MemberState::Retired);
            } else {
                self.keys.set_line(MEMBERS, &format!("{id} {address}"), false);
                if id == me {
                    self.release_address(&address);
                }
            }
        }
        self.keys.set_line(MEMBERS, &format!("{me} {name}"), true);
        self.keys.set_line(NODES, &name, true);
    }

    /// Records that an address stands for no member of its own, although options may name it.
    pub(crate) fn release_address(&mut self, address: &str) {
        self.keys.set_line(NODES, address, false);
        self.keys.set_line(ALIASES, address, true);
    }

    /// Records the term of a node, unless a later one is known.
    pub(crate) fn learn_term(&mut self, id: NodeId, term: Term) {
        let before = self.keys.term(id);
        if term > before {
            if id == self.id() && term.member_state() == MemberState::Member {
                // Since the retirement, another node may have inherited the rights of the present id.
                self.keys.cluster.renew_at_next_write();
            }
            self.keys.set_line(TERMS, &format!("{id} {}", before.0), false);
            self.keys.set_line(TERMS, &format!("{id} {}", term.0), true);
            self.read_list();
        }
    }

    pub(crate) fn set_member_state(&mut self, id: NodeId, member_state: MemberState) {
        self.learn_term(id, self.keys.term(id).next(member_state));
    }

    /// Applies the terms that a peer has reported in the handshake: its own, and that of this node.
    /// Fails if one of the two is retired.
    pub(crate) fn meet(&mut self, id: NodeId, [theirs, ours]: [Term; 2]) -> Result<(), String> {
        self.learn_term(id, theirs);
        // This comes first. Two nodes that have retired each other would otherwise both stop.
        if self.keys.is_retired(id) {
            return Err(format!("it was retired, and is refused: {WAY_BACK}"));
        }
        self.learn_term(self.id(), ours);
        if self.keys.is_retired(self.id()) {
            return Err(format!("this node was retired, and refuses writes: {WAY_BACK}"));
        }
        Ok(())
    }
}
