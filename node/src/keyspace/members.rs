//! The record of the nodes of a store, in the cluster's replica. `cluster` has the rules for it.
//!
//! The cluster's replica has the type of a shard, so that the disk, the links and the streams need code
//! for one type only. These are its keys:
//!
//! ```text
//! members   the record below
//! =key      a bounded counter
//! ~id       the checkpoints of session tokens
//! engine    present if a node of the store uses JetStream
//! ```

use std::sync::LazyLock;

use rejoin::kernel::Handle;
use rejoin::{Codec, EwFlag, Highest, Map, OrSet, ReplicaId, element, record};
use serde::{Deserialize, Serialize};

use super::Keyspace;
use super::blob::Blob;

pub(super) const MEMBERS: &[u8] = b"members";
pub(crate) const HAS_JETSTREAM: &[u8] = b"engine";

pub(crate) fn checkpoints_key(writer: ReplicaId) -> Vec<u8> {
    [&b"~"[..], &writer.as_u128().to_be_bytes()].concat()
}

record! {
    #[derive(Clone, Debug, Codec, Observe)]
    pub(crate) struct Members {
        /// The address of each node that has registered. An old entry stays until its node removes it.
        pub(crate) addresses: OrSet<(NodeId, String)>,
        pub(crate) terms: Map<NodeId, Highest<u32>>,
        /// The addresses of all members, also of those whose id is unknown.
        pub(crate) nodes: OrSet<String>,
        /// Former addresses of members, and other names for them.
        pub(crate) aliases: OrSet<String>,
        /// Enabled if the data was restored from a store with several members.
        pub(crate) is_from_shared_store: EwFlag,
        /// One element if the data was restored with `--alone`.
        pub(crate) fork: OrSet<Fork>,
        /// Each holder that may have rights to bounded counters, with the id and the address of its owner.
        pub(crate) holders: OrSet<(ReplicaId, NodeId, String)>,
        /// Each holder that was given up, with the one that has inherited its rights.
        pub(crate) heirs: OrSet<(ReplicaId, ReplicaId)>,
        /// Encoded messages of nodes, which also reach the members that have no connection to them.
        notices: OrSet<(Topic, NodeId, Blob)>,
    }
}

element! {
    /// The id of a node. It is written as 16 hexadecimal digits.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    pub(crate) struct NodeId(pub(crate) u64);

    /// The id of a store that was restored with `--alone`, and the writers by which its original is recognised.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    pub(crate) struct Fork {
        pub(crate) id: u64,
        /// The lower halves of their ids, in order.
        pub(crate) writers: Vec<u64>,
    }

    /// The subject of a notice.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub(crate) enum Topic {
        /// The roll call of an older copy, and the reply to the calls that a member knows.
        Call = 0,
        Reply = 1,
        /// The version of a node that is about to inherit rights, and one that covers the claims so far.
        Claim = 2,
        Ack = 3,
        /// The members that had the address of a node when it moved there.
        Moved = 4,
        /// The versions of a member, for those that are not linked to it.
        Report = 5,
    }
}

impl NodeId {
    pub(crate) fn random() -> Self {
        // `ReplicaId` has the randomness of the system, which differs between cloned machines.
        NodeId(ReplicaId::random().digest() as u64 | 1 << 48)
    }

    /// Returns true if the node has no disk, so that it cannot return with old data.
    pub(crate) fn is_diskless(self) -> bool {
        self.0 >> 48 == 0
    }

    /// Returns the id that stands for a node of which only the address is known.
    pub(crate) fn of(address: &str) -> Self {
        NodeId(address.to_owned().digest() as u64)
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        u64::from_str_radix(text, 16).ok().filter(|_| text.len() == 16).map(NodeId)
    }
}

impl std::fmt::Display for NodeId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Keyspace {
    pub(crate) fn members(&self) -> &Members {
        static EMPTY: LazyLock<Members> = LazyLock::new(Members::default);
        let rare = self.cluster.get(MEMBERS).and_then(|entry| entry.get().view().rare());
        rare.and_then(|rare| rare.members.get()?.get(&())).unwrap_or(&EMPTY)
    }

    /// Writes to the record. Each call causes an fsync, so periodic work first checks that it is needed.
    pub(crate) fn edit_members(&mut self, write: &dyn Fn(&mut Handle<'_, Members>)) {
        self.edit_cluster(MEMBERS, |entry| {
            entry
                .more
                .edit(|more| more.rare.edit(|rare| rare.members.edit(|only| write(&mut only.entry(())))))
        });
    }

    /// Returns the notices on a topic, with their nodes.
    pub(crate) fn notices<T: Codec>(&self, topic: Topic) -> impl Iterator<Item = (NodeId, T)> {
        let notices = self.members().notices.iter().filter(move |notice| notice.0 == topic);
        notices.filter_map(|(_, node, content)| Some((*node, T::decode(content).ok()?)))
    }

    /// Replaces the notices of a node on a topic, unless it has exactly this one.
    pub(crate) fn post(&mut self, topic: Topic, node: NodeId, content: Option<&impl Codec>) {
        let new = content.map(|content| (topic, node, Blob::from(content.encode())));
        let is_own = |notice: &(Topic, NodeId, Blob)| (notice.0, notice.1) == (topic, node);
        if self.members().notices.iter().filter(|notice| is_own(notice)).ne(&new) {
            self.edit_members(&|members| {
                members.notices.retain(|notice| !is_own(notice));
                members.notices.extend(new.clone());
            });
        }
    }

    /// Removes the notices of some nodes on a topic.
    pub(crate) fn withdraw(&mut self, topic: Topic, is_gone: impl Fn(NodeId) -> bool) {
        let is_gone = |notice: &(Topic, NodeId, Blob)| notice.0 == topic && is_gone(notice.1);
        if self.members().notices.iter().any(is_gone) {
            self.edit_members(&|members| members.notices.retain(|notice| !is_gone(notice)));
        }
    }
}
