//! The roll call, by which an older copy finds out that it has the events of all members. Calls and
//! replies are in the cluster's replica, so they also reach members that have no connection to the copy.
//!
//! The first call shows that no member is connected to the predecessor of the copy any more. The copy then
//! calls again, and waits until it has the versions in the replies. A member that has restarted in
//! between may have passed on an event and forgotten it, so then the copy calls once more.

use std::collections::{BTreeMap, BTreeSet};

use rejoin::Version;

use crate::cluster::Cluster;
use crate::keyspace::Keyspace;
use crate::keyspace::members::{NodeId, Topic};

/// The number of a call, and whether the member is connected to the caller or to its address.
type Call = (u64, bool);
/// The member's run, the calls that it knows, and its versions of all shards.
pub(crate) type Reply = (u64, Vec<Call>, Vec<Version>);

pub(super) struct RollCall {
    /// A number that differs at each start of this node.
    run: u64,
    /// The number of this node's call, and the run of each member in the replies to the one before.
    call: Option<(u64, BTreeMap<NodeId, u64>)>,
    /// This node's reply to the calls of others.
    reply: Option<Reply>,
}

impl Default for RollCall {
    fn default() -> Self {
        RollCall { run: fastrand::u64(..), call: None, reply: None }
    }
}

impl Cluster {
    /// Takes the next step of this node's call, and replies to those of others. Returns true if this
    /// node has caught up. `connected` are the peers that have delivered their list of members.
    pub(super) fn call_the_roll(&mut self, keys: &mut Keyspace, connected: &BTreeSet<NodeId>) -> bool {
        if self.is_unlinked() {
            return false;
        }
        let is_done = self.update_call(keys, connected);
        self.update_reply(keys);
        let RollCall { call, reply, .. } = &self.catch_up.roll_call;
        for topic in [Topic::Call, Topic::Reply] {
            keys.withdraw(topic, |node| node != self.id() && !self.members.contains_key(&node));
        }
        keys.post(Topic::Call, self.id(), call.as_ref().map(|(number, _)| number));
        keys.post(Topic::Reply, self.id(), reply.as_ref());
        is_done
    }

    fn update_call(&mut self, keys: &Keyspace, connected: &BTreeSet<NodeId>) -> bool {
        let call = self.catch_up.roll_call.call.take();
        if !self.is_older_copy(keys) || connected.is_empty() {
            return false;
        }
        let (number, before) = call.unwrap_or_else(|| (fastrand::u64(..), BTreeMap::new()));
        let (mut runs, mut has_all_events) = (BTreeMap::new(), true);
        for (member, (run, calls, versions)) in keys.notices::<Reply>(Topic::Reply) {
            // A connection that this node does not have is one with its predecessor.
            let is_valid = |(call, is_connected): &Call| {
                *call == number && (!is_connected || connected.contains(&member))
            };
            if self.members.contains_key(&member) && calls.iter().any(is_valid) {
                runs.insert(member, run);
                has_all_events &=
                    keys.shards().iter().zip(&versions).all(|(shard, theirs)| shard.has(theirs));
            }
        }
        let has_all = runs.len() == self.members.len();
        let is_done = has_all && runs == before && has_all_events;
        self.catch_up.roll_call.call =
            Some(if has_all && runs != before { (fastrand::u64(..), runs) } else { (number, before) });
        is_done
    }

    fn update_reply(&mut self, keys: &Keyspace) {
        let call = |(caller, number): (NodeId, u64)| {
            let address = self.members.get(&caller)?;
            let is_connected = self.peers.iter().any(|peer| peer.id == caller || peer.name == *address);
            Some((number, is_connected))
        };
        let calls: Vec<Call> = keys.notices(Topic::Call).filter_map(call).collect();
        let RollCall { run, reply, .. } = &mut self.catch_up.roll_call;
        reply.take_if(|(_, before, _)| *before != calls);
        if reply.is_none() && !calls.is_empty() {
            let versions = keys.shards().iter().map(|shard| shard.version().clone()).collect();
            *reply = Some((*run, calls, versions));
        }
    }
}
