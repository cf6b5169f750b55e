//! Changes of the list that people ask for: `rejoin retire`, `admit` and `replace`. Each is planned
//! and explained first, and executed only if it is confirmed.

use std::collections::BTreeSet;

use rejoin::Version;
use serde::{Deserialize, Serialize};

use super::{ALIASES, MEMBERS, MemberState, NODES};
use crate::config::Address;
use crate::db::Db;
use crate::storage::identity::NodeId;

/// A request to retire a node, to admit one, or both. Each is named by its address or its id.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Change {
    pub(crate) retire: Option<String>,
    pub(crate) admit: Option<String>,
    /// False if the change is only explained.
    pub(crate) yes: bool,
}

/// The answer to a [`Change`].
#[derive(Debug, Serialize, Deserialize, utoipa::ToSchema)]
pub(crate) struct Plan {
    /// True if the list is now as requested.
    pub(crate) done: bool,
    /// The number of members after the change, and the size of their quorum.
    pub(crate) members: usize,
    pub(crate) quorum: usize,
    /// The effects of the change, in sentences.
    pub(crate) effects: Vec<String>,
}

/// The state of the node that answers at the address that is to be admitted.
pub(crate) struct Applicant {
    pub(crate) id: NodeId,
    /// True if the node knows that it is retired. Its versions do not change then.
    pub(crate) is_retired: bool,
    pub(crate) versions: Vec<Version>,
}

impl Db {
    /// Returns the id and the address of a node that is named by one of them.
    pub(crate) fn find_node(&self, name: &str) -> Result<(NodeId, String), String> {
        if let Ok(address) = name.parse::<Address>().map(|address| address.to_string()) {
            let id = if address == self.node.name { Some(self.id()) } else { self.id_at(&address) };
            let owners: BTreeSet<_> =
                self.owners().filter(|(_, at)| *at == address).map(|(id, _)| id).collect();
            if owners.len() > 1 && (self.is_lazy() || id.is_none()) {
                let ids: Vec<String> = owners.iter().map(NodeId::to_string).collect();
                return Err(format!("several nodes have had {address}: name one of {}", ids.join(", ")));
            }
            // The successor of a node without links has its address, and can retire it.
            let id = id.filter(|_| !self.is_lazy()).or(owners.first().copied()).or(id);
            return Ok((id.unwrap_or_else(|| NodeId::of(&address)), address));
        }
        let me = self.id();
        let all = self.cluster.members.iter().chain(&self.cluster.retired).chain([(&me, &self.node.name)]);
        let mut all = all.map(|(id, address)| (*id, &**address)).chain(self.owners());
        let found = all.find(|(id, _)| Some(*id) == NodeId::parse(name));
        found.map(|(id, address)| (id, address.into())).ok_or_else(|| unknown(name))
    }

    /// Returns the other nodes that may have rights to bounded counters. Those without links are on
    /// no other list.
    fn owners(&self) -> impl Iterator<Item = (NodeId, &str)> {
        let owners = self.keys.holders().map(|(_, id, address)| (id, address));
        owners.filter(|(id, address)| *id != self.id() && !address.is_empty() && !self.keys.is_retired(*id))
    }

    /// Plans a change, and executes it if it is confirmed. After an error, nothing has changed.
    pub(crate) fn change(&mut self, change: &Change, applicant: Option<&Applicant>) -> Result<Plan, String> {
        if self.is_lazy() && change.admit.is_some() {
            return Err("this node holds only some shards, and is no member: ask a member".into());
        }
        self.may_write().map_err(|problem| format!("ask another node: {problem}"))?;
        let find = |name: &Option<String>| name.as_deref().map(|name| self.find_node(name)).transpose();
        let (mut old, mut new, mut effects) = (find(&change.retire)?, find(&change.admit)?, Vec::new());
        // Several nodes may have been retired at one address. It names the one that runs there.
        if let (Some((id, _)), Some(applicant)) = (&mut new, applicant)
            && (self.keys.is_retired(applicant.id) || self.keys.is_retired(*id))
            && change.admit.as_deref().and_then(NodeId::parse).is_none()
        {
            *id = applicant.id;
        }
        if old.is_some() && old == new {
            effects.push("A new node at the address of a member replaces that member by itself.".into());
            old = None;
        }
        if let Some((id, address)) = &old
            && !self.plan_retirement(*id, address, &mut effects)?
        {
            old = None;
        }
        if let Some((id, address)) = &new
            && !self.plan_admission(*id, address, applicant, &mut effects)?
        {
            new = None;
        }
        let leaves = old.as_ref().is_some_and(|(id, _)| self.cluster.members.contains_key(id));
        let members = self.cluster.members.len() + 1 + usize::from(new.is_some()) - usize::from(leaves);
        let done = change.yes || old.is_none() && new.is_none();
        if change.yes {
            old.into_iter().for_each(|(id, address)| self.retire(id, &address));
            new.into_iter().for_each(|(id, address)| self.admit(id, &address));
            self.read_list();
        }
        Ok(Plan { done, members, quorum: members / 2 + 1, effects })
    }

    /// Explains a retirement. Returns false if there is nothing to do.
    fn plan_retirement(&self, id: NodeId, address: &str, effects: &mut Vec<String>) -> Result<bool, String> {
        if self.keys.is_retired(id) {
            effects.push(format!("{address} is retired already."));
            return Ok(false);
        }
        // A running node would confirm writes that never reach the others.
        if id == self.id() || self.peers.iter().any(|peer| peer.id == id && peer.answers) {
            return Err(format!("{address} is running: stop it first, and ask another node"));
        }
        if !self.cluster.members.contains_key(&id) && !self.owners().any(|(owner, _)| owner == id) {
            let advice = "has no rights to bounded counters here. If it is a member, ask a node with links";
            return Err(if self.is_lazy() { format!("{address} {advice}") } else { unknown(address) });
        }
        effects.push(format!("Retiring {address} ({id}): it stops counting, and is refused if it returns."));
        effects.push(
            "Writes that only this node has are lost, including its sales from bounded counters.".into(),
        );
        effects
            .push("Another node inherits its rights. If it still runs, its units can be sold twice.".into());
        if self.liveness.answers(id) {
            effects
                .push("Careful: it has answered within the last seconds, and may still be running.".into());
        }
        if self.peers.len() < self.cluster.members.len().div_ceil(2) {
            effects.push("Careful: the asked node reaches no quorum, and may itself be cut off.".into());
        }
        Ok(true)
    }

    /// Explains an admission. Returns false if there is nothing to do.
    fn plan_admission(
        &self,
        id: NodeId,
        address: &str,
        applicant: Option<&Applicant>,
        effects: &mut Vec<String>,
    ) -> Result<bool, String> {
        if id == self.id() || self.cluster.members.contains_key(&id) {
            effects.push(format!("{address} is a member already."));
            return Ok(false);
        }
        if !self.keys.is_retired(id) {
            effects.push(format!("Admitting {address}: it counts at once, and the members connect to it."));
            effects.push("Any data that it has is merged with theirs, which cannot be undone.".into());
            return Ok(true);
        }
        let Some(applicant) = applicant.filter(|applicant| applicant.id != id || applicant.is_retired) else {
            return Err(format!(
                "{address} was retired, and its data must be checked: start it, wait until it prints that \
                 it was retired, and try again"
            ));
        };
        if applicant.id != id {
            effects
                .push(format!("A new node runs at {address}. It joins once it has the address of a member."));
            return Ok(false);
        }
        // The members have settled counters without this node. One of its deletions may name only
        // some of the increments that are now combined, and deleted increments would count again.
        let mut shards = self.keys.all.iter().zip(&applicant.versions);
        if applicant.versions.len() != self.keys.all.len()
            || !shards.all(|(shard, theirs)| shard.version().covers(theirs))
        {
            return Err(format!(
                "{address} was retired, and has writes that the members lack. Merging them could corrupt \
                 counters. Read the values that you need from it, and start it with an empty data directory"
            ));
        }
        effects.push(format!("Admitting {address} ({id}) again: it takes writes once it has caught up."));
        Ok(true)
    }

    /// Retires a new node that has a copy of a retired node's data, so that `admit` checks it.
    pub(crate) fn check_copy(&mut self, id: NodeId, original: NodeId, address: &str) {
        if self.keys.is_retired(original) && !self.keys.pairs(MEMBERS).any(|(other, _)| other == id) {
            self.retire(id, address);
        }
    }

    fn retire(&mut self, id: NodeId, address: &str) {
        // A node without links is no member, and may have the address of one.
        if self.cluster.members.contains_key(&id) || !self.owners().any(|(owner, _)| owner == id) {
            // The node may never have added itself.
            self.keys.set_line(MEMBERS, &format!("{id} {address}"), true);
            self.release_address(address);
        }
        self.set_member_state(id, MemberState::Retired);
    }

    fn admit(&mut self, id: NodeId, address: &str) {
        self.keys.set_line(NODES, address, true);
        self.keys.set_line(ALIASES, address, false);
        if self.keys.is_retired(id) {
            self.set_member_state(id, MemberState::Returning);
        }
    }
}

fn unknown(name: &str) -> String {
    format!("there is no node {name}: `rejoin status` shows their addresses and ids")
}
