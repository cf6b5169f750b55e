//! Groups: the operator, which admits and removes nodes, and the writes that nodes make by
//! themselves.

use super::{World, kept};
use crate::causality::{ReplicaId, Version};
use crate::kernel::{DeltaOf, Events, Root};
use crate::replica::Portable;
use crate::sim::{StateOf, Workload};
use crate::sync::Membership;

impl<W: Workload> World<W> {
    /// Records the events that a node has written by itself as a member of a group, such as
    /// admissions.
    pub(super) fn note_writes(&mut self, at: usize, before: &Version) {
        let Some(replica) = self.nodes[at].replica.as_ref().filter(|_| W::IS_GROUP) else { return };
        let written = replica.written_since(before);
        // The deltas are in order: the context of each includes the ones before it.
        let mut context = replica.version().clone();
        written.iter().for_each(|delta| context.subtract(delta.events()));
        for delta in written {
            let events = delta.events().clone();
            self.note_admissions(&delta);
            if let Err(violation) = self.journal.write(delta, context.clone()) {
                self.violation(violation);
            }
            context.union(&events);
        }
    }

    /// Records the admissions in a delta.
    pub(super) fn note_admissions(&mut self, delta: &DeltaOf<W::Data>) {
        // A state of this delta alone has no members but those that the delta admits.
        let mut alone = StateOf::<W>::default();
        if alone.try_apply(delta.clone()).is_ok() {
            let ids: Vec<ReplicaId> = self.nodes.iter().filter_map(|node| node.id).collect();
            let admitted =
                ids.into_iter().filter(|id| self.workload.membership(&alone, *id) == Membership::Member);
            let admitted: Vec<_> = admitted.map(|id| (id, delta.events().clone())).collect();
            self.admissions.extend(admitted);
        }
    }

    pub(super) fn settle_at(&mut self, node: usize) {
        if let Some(replica) = &mut self.nodes[node].replica {
            let before = replica.state().horizon();
            self.workload.settle(replica);
            self.report.settled += u64::from(before != replica.state().horizon());
        }
    }

    /// Returns true if a node is running and a member.
    pub(super) fn may_write(&self, at: usize) -> bool {
        let node = &self.nodes[at];
        node.replica.as_ref().is_some_and(|replica| {
            !node.is_leaving && self.workload.membership(replica.state(), replica.id()) == Membership::Member
        })
    }

    /// Returns the state in a node's memory, or the one that it would start with.
    pub(super) fn state(&self, at: usize) -> Option<&StateOf<W>> {
        let node = &self.nodes[at];
        let saved = node.disk.as_ref().map(|saved| &saved.state);
        node.replica.as_ref().map(|replica| replica.state()).or(saved)
    }

    /// Returns true if a node is a member, as far as it knows, and is right about it.
    pub(super) fn is_member(&self, at: usize) -> bool {
        self.membership(at) == Some(Membership::Member) && !self.is_expelled(at)
    }

    pub(super) fn is_expelled(&self, at: usize) -> bool {
        self.nodes[at].id.is_some_and(|id| self.expelled.contains(&id))
    }

    /// Returns the membership of a node in the group, as far as it knows.
    pub(super) fn membership(&self, at: usize) -> Option<Membership> {
        self.state(at).zip(self.nodes[at].id).map(|(state, id)| self.workload.membership(state, id))
    }

    /// Returns true if the group would end with this node: no other one would remain a member.
    pub(super) fn is_last(&self, at: usize) -> bool {
        // A member whose disk does not have its admission would start as a stranger after a crash.
        let is_safe = |other: &usize| {
            let node = &self.nodes[*other];
            let saved = node.disk.as_ref().map(|saved| &saved.state).zip(node.id);
            !self.options.disks
                || saved.is_some_and(|(state, id)| self.workload.membership(state, id) == Membership::Member)
        };
        let stays = |other: &usize| !self.nodes[*other].is_leaving && self.is_member(*other);
        // Nodes that began with the state of a removed member are in another group, and do not know
        // it.
        let mut others = self.inside(at).into_iter().filter(|other| *other != at);
        W::IS_GROUP && !others.any(|other| stays(&other) && is_safe(&other))
    }

    pub(super) fn admit(&mut self, sponsor: usize, id: ReplicaId) {
        let before = kept(&self.nodes[sponsor]);
        let mut workload = std::mem::take(&mut self.workload);
        self.edit(sponsor, |edit| workload.admit(edit, id));
        self.workload = workload;
        self.admissions.push((id, kept(&self.nodes[sponsor]).difference(&before)));
    }

    /// Does the work of the group's operator: admits new nodes, and removes those that are gone.
    /// All nodes settle.
    pub(super) fn tend(&mut self) {
        // The operator works through a node that all others know as a member. A node that only
        // removed members have admitted is not one.
        let able = (0..self.nodes.len()).filter(|at| self.may_write(*at) && self.is_member(*at));
        let Some(sponsor) = able.min_by_key(|at| self.inside(*at).len()) else { return };
        self.admit_all(sponsor);
        for id in std::mem::take(&mut self.gone) {
            self.retire(sponsor, id);
        }
        for at in 0..self.nodes.len() {
            self.settle_at(at);
            self.save_soon(at);
            self.pump(at);
        }
    }

    /// Admits all nodes that are not members yet.
    pub(super) fn admit_all(&mut self, sponsor: usize) {
        let inside = self.inside(sponsor);
        for at in (0..self.nodes.len()).filter(|at| *at != sponsor) {
            let (Some(node), Some(here)) = (self.replica(at), self.replica(sponsor)) else { continue };
            let (id, version) = (node.id(), node.version());
            let membership = self.workload.membership(here.state(), id);
            if version.is_empty() {
                if membership == Membership::Stranger && !self.nodes[at].is_leaving {
                    self.admit(sponsor, id);
                }
                continue;
            }
            if !inside.contains(&at) && membership != Membership::Left {
                // The member that admitted it was removed meanwhile, so no other member knows of
                // it.
                self.replace(at, None);
            }
        }
    }

    /// Returns the nodes that `sponsor` knows as members, directly or through others: they began
    /// with an admission that is known there.
    pub(super) fn inside(&self, sponsor: usize) -> Vec<usize> {
        let mut inside = vec![sponsor];
        let mut known = vec![kept(&self.nodes[sponsor])];
        let mut next = 0;
        while next < known.len() {
            for other in (0..self.nodes.len()).filter(|other| !inside.contains(other)).collect::<Vec<_>>() {
                let (id, has) = (self.nodes[other].id, kept(&self.nodes[other]));
                let beginning = id.and_then(|id| self.journal.beginning(id));
                let beginning = beginning.as_ref().unwrap_or(&has);
                let is_in = |(admitted, by): &(ReplicaId, Version)| {
                    id == Some(*admitted) && beginning.covers(by) && known[next].covers(by)
                };
                if self.admissions.iter().any(is_in) {
                    // Admissions by a node that was removed itself do not count.
                    known.push(if self.is_expelled(other) { Version::new() } else { has });
                    inside.push(other);
                }
            }
            next += 1;
        }
        inside
    }

    pub(super) fn retire(&mut self, by: usize, id: ReplicaId) {
        let mut workload = std::mem::take(&mut self.workload);
        self.edit(by, |edit| workload.retire(edit, id));
        self.workload = workload;
    }

    /// Removes a node through another member, although it may still be running.
    pub(super) fn expel(&mut self, at: usize) {
        let is_able = |by: &usize| *by != at && self.may_write(*by) && self.is_member(*by);
        let (Some(id), Some(by)) = (self.nodes[at].id, (0..self.nodes.len()).find(is_able)) else { return };
        if W::IS_GROUP && !self.is_last(at) && !self.nodes[at].is_leaving {
            self.expelled.push(id);
            self.retire(by, id);
        }
    }
}
