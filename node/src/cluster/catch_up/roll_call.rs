//! The roll call, by which an older copy finds out that it has the events of all members. Calls and
//! replies are in the cluster's replica, so they also reach members that have no connection to the copy.
//!
//! ```text
//! calls     "node number"
//! replies   "node reply"    the node's run, the calls that it knows, and its versions of all shards
//! ```
//!
//! The first call shows that no member is connected to the predecessor of the copy any more. The copy then
//! calls again, and waits until it has the versions in the replies. A member that has restarted in
//! between may have passed on an event and forgotten it, so then the copy calls once more.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rejoin::{Codec, Version};

use crate::cluster::Cluster;
use crate::keyspace::Keyspace;
use crate::storage::identity::NodeId;

const CALLS: &[u8] = b"calls";
const REPLIES: &[u8] = b"replies";

/// The number of a call, and whether the member is connected to the caller or to its address.
type Call = (u64, bool);
type Reply = (u64, Vec<Call>, Vec<Version>);

#[derive(Debug)]
pub(super) struct RollCall {
    /// A number that differs at each start of this node.
    run: u64,
    /// The number of this node's call, and the run of each member in the replies to the one before.
    call: Option<(u64, BTreeMap<NodeId, u64>)>,
    /// The calls of other nodes, and this node's reply to them.
    reply: Option<(Vec<Call>, String)>,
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
        let own = [call.as_ref().map(|(number, _)| number.to_string()), reply.clone().map(|(_, line)| line)];
        let (me, members) = (self.id(), &self.members);
        for (set, own) in [CALLS, REPLIES].into_iter().zip(own) {
            keys.remove_lines(set, |node, line| {
                if node == me { Some(line) != own.as_deref() } else { !members.contains_key(&node) }
            });
            own.into_iter().for_each(|line| keys.set_line(set, &format!("{me} {line}"), true));
        }
        is_done
    }

    fn update_call(&mut self, keys: &Keyspace, connected: &BTreeSet<NodeId>) -> bool {
        let call = self.catch_up.roll_call.call.take();
        if !self.is_older_copy(keys) || connected.is_empty() {
            return false;
        }
        let (number, before) = call.unwrap_or_else(|| (fastrand::u64(..), BTreeMap::new()));
        let (mut runs, mut has_all_events) = (BTreeMap::new(), true);
        for (member, line) in keys.pairs(REPLIES).filter(|(id, _)| self.members.contains_key(id)) {
            let reply = STANDARD.decode(line).ok().and_then(|bytes| Reply::decode(&bytes).ok());
            // A connection that this node does not have is one with its predecessor.
            let is_valid = |(call, is_connected): &Call| {
                *call == number && (!is_connected || connected.contains(&member))
            };
            if let Some((run, _, versions)) = reply.filter(|(_, calls, _)| calls.iter().any(is_valid)) {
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
        let call = |(caller, number): (NodeId, &str)| {
            let address = self.members.get(&caller)?;
            let is_connected = self.peers.iter().any(|peer| peer.id == caller || peer.name == *address);
            Some((number.parse().ok()?, is_connected))
        };
        let calls: Vec<Call> = keys.pairs(CALLS).filter_map(call).collect();
        let RollCall { run, reply, .. } = &mut self.catch_up.roll_call;
        reply.take_if(|(before, _)| *before != calls);
        if reply.is_none() && !calls.is_empty() {
            let versions = keys.shards().iter().map(|shard| shard.version().clone()).collect();
            let content: Reply = (*run, calls.clone(), versions);
            *reply = Some((calls, STANDARD.encode(content.encode())));
        }
    }
}
