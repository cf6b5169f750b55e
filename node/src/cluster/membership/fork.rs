//! A fork: a store that was restored with `--alone`. It shares its past with the original store, so each of its
//! deletions would also delete the key there. The two never link.
//!
//! | a node has            | it meets a node of a fork |
//! |-----------------------|---------------------------|
//! | this fork's id        | they link                 |
//! | another fork's id     | it refuses                |
//! | data of the original  | it refuses                |
//! | any other data        | it takes the fork's id    |

use rejoin::{ReplicaId, Version};

use super::Refusal;
use crate::cluster::Cluster;
use crate::keyspace::Keyspace;
use crate::keyspace::members::Fork;

impl Keyspace {
    pub(crate) fn fork(&self) -> Option<Fork> {
        self.members().fork.iter().next().copied()
    }

    /// Makes restored data a fork, or a part of the same store as their backup. `writer` has written some of them.
    pub(crate) fn restore_fork(&mut self, backup: &Keyspace, is_alone: bool, writer: Option<ReplicaId>) {
        // The fork of a fork must recognise the first store as well.
        let writer = backup.fork().map(|fork| fork.writer).or(writer);
        let new = writer.map(|writer| Fork { id: ReplicaId::random(), writer });
        if let Some(fork) = if is_alone { new } else { backup.fork() } {
            self.join_fork(fork);
        }
    }

    fn join_fork(&mut self, fork: Fork) {
        self.edit_members(&|members| _ = members.fork.insert(fork));
    }
}

impl Cluster {
    /// Handles the fork that a peer has named in the handshake. If it has named none, the peer decides.
    pub(crate) fn check_fork(&self, keys: &mut Keyspace, theirs: Option<Fork>) -> Result<(), Refusal> {
        let Some(theirs) = theirs.filter(|theirs| Some(*theirs) != keys.fork()) else { return Ok(()) };
        // A new node may still be receiving the data of the original.
        let reported = self.links.all.values().flat_map(|open| &open.links).map(|link| link.peer_version());
        let mut versions = keys.shards().iter().map(|shard| shard.version()).chain(reported);
        if keys.fork().is_some() || versions.any(|version: &Version| version.last(theirs.writer) > 0) {
            return Err(Refusal::OtherStore);
        }
        drop(versions);
        keys.join_fork(theirs);
        Ok(())
    }
}
