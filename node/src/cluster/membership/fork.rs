//! A fork: a store that was restored with `--alone`. It shares its past with the original store, so each of its
//! deletions would also delete the key there.
//!
//! Two nodes are linked only while they have the same fork, or none. A node that has nothing from the original takes
//! the fork in the handshake. That is in the identity, which survives a salvage, and in the list, which backups have.

use std::collections::BTreeSet;

use rejoin::sync::Link;
use rejoin::{Replica, Version};

use super::Refusal;
use crate::cluster::{Cluster, Event};
use crate::keyspace::Keyspace;
use crate::keyspace::members::Fork;

/// The maximum number of writers that a fork remembers. They are sent in one frame.
const MAX_WRITERS: usize = 1_000;

fn writers(version: &Version) -> impl Iterator<Item = u64> {
    version.replicas().map(|id| id.as_u128() as u64)
}

impl Keyspace {
    fn fork(&self) -> Option<&Fork> {
        self.members().fork.iter().next()
    }

    fn set_fork(&mut self, fork: &Fork) {
        self.edit_members(&|members| _ = members.fork.insert(fork.clone()));
    }

    /// Makes restored data a new fork, or a part of the same store as their backup, whose shards have a version.
    pub(crate) fn restore_fork(&mut self, backup: &Keyspace, is_alone: bool, version: &Version) {
        if is_alone {
            // The fork of a fork must recognise the first store as well.
            let earlier = backup.fork().into_iter().flat_map(|fork| fork.writers.iter().copied());
            let all: BTreeSet<u64> =
                writers(version).chain(writers(backup.cluster().version())).chain(earlier).collect();
            self.set_fork(&Fork {
                id: fastrand::u64(..),
                writers: all.into_iter().take(MAX_WRITERS).collect(),
            });
        } else if let Some(fork) = backup.fork() {
            self.set_fork(fork);
        }
    }
}

impl Cluster {
    /// Copies the fork from the list to the identity, or back.
    pub(crate) fn record_fork(&mut self, keys: &mut Keyspace) {
        match (&self.identity.fork, keys.fork()) {
            (Some(fork), None) => keys.set_fork(fork),
            (None, Some(fork)) => self.join_fork(fork.clone()),
            _ => {}
        }
    }

    /// Handles the fork that a peer has named in the handshake. If it has named none, the peer decides.
    pub(crate) fn check_fork(&mut self, keys: &Keyspace, theirs: Option<Fork>) -> Result<(), Refusal> {
        let Some(theirs) = theirs.filter(|theirs| Some(theirs) != self.identity.fork.as_ref()) else {
            return Ok(());
        };
        // The data of the original may still be on its way.
        let reported = self.links.all.values().flat_map(|open| &open.links).map(Link::peer_version);
        let versions = keys.shards().iter().chain([keys.cluster()]).map(Replica::version).chain(reported);
        let is_original =
            versions.flat_map(writers).any(|writer| theirs.writers.binary_search(&writer).is_ok());
        if is_original || self.identity.fork.is_some() {
            return Err(Refusal::OtherStore);
        }
        self.join_fork(theirs);
        Ok(())
    }

    fn join_fork(&mut self, fork: Fork) {
        self.identity.fork = Some(fork);
        self.events.push_back(Event::IdentityChanged);
        self.links.all.clear();
        self.links.is_surveyed = false;
    }
}
