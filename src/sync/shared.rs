//! The data that all links of a replica share. It is the one field of a [`Replica`] that belongs to
//! this layer.

pub(crate) mod batch;
pub(super) mod cache;
pub(super) mod id_quota;
pub(super) mod presence;
pub(super) mod transfers;
pub(super) mod turn;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use self::batch::Batch;
use self::cache::Cache;
use self::id_quota::IdQuota;
use self::presence::Presence;
use self::transfers::Transfers;
use self::turn::Turn;
use super::group::identity::GroupData;
use super::reconcile::Scan;
use crate::causality::{ReplicaId, Version};
use crate::kernel::{Data, Events};
use crate::replica::log::Entry;
use crate::replica::{Replica, Replicated};

#[derive(Default)]
pub(crate) struct Shared<D: Data> {
    /// The data about its group, if the replica is in one.
    pub(super) group_data: Option<Box<GroupData<D>>>,
    /// The replica ids that peers have used up.
    pub(super) id_quota: IdQuota,
    /// The greatest untrusted report of the replica's own writes: the id, and the number of writes.
    pub(super) claimed: Option<(ReplicaId, u64)>,
    pub(super) presence: Presence,
    pub(super) cache: Cache,
    batch: Batch,
    /// The turns of the links that pull a state.
    pub(super) turn: Turn,
    pub(super) transfers: Transfers,
}

impl<D: Data> Shared<D> {
    /// Puts a fork with a new id into the group of its parent, if there is one.
    pub(crate) fn follow(&mut self, parent: &Self, id: ReplicaId) {
        self.group_data =
            parent.group_data.as_ref().map(|group_data| Box::new(GroupData::new(group_data.rules, id)));
    }
}

/// Changes each time that there is something new to send: the state has grown, or the replica has
/// another id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Revision {
    changes: u64,
    /// The number of changes that links may send.
    limit: u64,
    id: ReplicaId,
    next_id: Option<ReplicaId>,
    announcements: u64,
}

impl<D: Replicated> Replica<D> {
    /// Returns a message of about `max_bytes` bytes with the deltas from an entry of the log on.
    pub(super) fn next_batch(&mut self, first: u64, max_bytes: usize) -> &mut Batch {
        self.shared.batch.get_or_build(&mut self.log, first, max_bytes)
    }

    /// Returns the part of a delta in the log that is not in `peer_version`.
    pub(super) fn part_for(&mut self, number: u64, peer_version: &Version) -> Option<Entry> {
        let part = self.log.read(self.log.get(number)?).without(peer_version);
        Some(self.log.prepare(&part).0)
    }

    pub(super) fn revision(&self) -> Revision {
        let (changes, limit) = (self.changes(), self.durable.limit());
        Revision {
            changes,
            limit,
            id: self.id(),
            next_id: self.writer.reserved(),
            announcements: self.shared.presence.changes(),
        }
    }

    /// Returns the facts of the present state, shared by all links that compare them with peers at
    /// the horizon `peer_horizon`.
    pub(super) fn scan(&mut self, peer_horizon: &Version) -> Arc<Scan> {
        self.finish_slices();
        self.shared.cache.scan(self.writer.state(), peer_horizon)
    }

    /// Returns the present state as a message, shared by all links that send it.
    pub(super) fn state_message(&mut self) -> Arc<Vec<u8>> {
        self.finish_slices();
        self.shared.cache.state_message(self.writer.state())
    }

    /// Returns the present state as a message, if another link is sending it.
    pub(super) fn shared_state(&self) -> Option<Arc<Vec<u8>>> {
        self.shared.cache.shared_state(self.state())
    }
}
