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

use crate::db::Db;
use crate::storage::identity::NodeId;

const CALLS: &[u8] = b"calls";
const REPLIES: &[u8] = b"replies";

/// The number of a call, and whether the member is connected to the caller or to its address.
type Heard = (u64, bool);
type Reply = (u64, Vec<Heard>, Vec<Version>);

#[derive(Debug)]
pub(super) struct RollCall {
    /// A number that differs at each start of this node.
    run: u64,
    /// The number of this node's call, and the run of each member in the replies to the one before.
    call: Option<(u64, BTreeMap<NodeId, u64>)>,
    /// The calls of other nodes, and this node's reply to them.
    reply: Option<(Vec<Heard>, String)>,
}

impl Default for RollCall {
    fn default() -> Self {
        RollCall { run: fastrand::u64(..), call: None, reply: None }
    }
}

impl Db {
    /// Takes the next step of this node's call, and replies to those of others. Returns true if this
    /// node has caught up. `connected` are the peers that have delivered their list of members.
    pub(super) fn call_the_roll(&mut self, connected: &BTreeSet<NodeId>) -> bool {
        if self.is_lazy() {
            return false;
        }
        let is_done = self.update_call(connected);
        self.update_reply();
        let RollCall { call, reply, .. } = &self.catch_up.roll_call;
        let own = [call.as_ref().map(|(number, _)| number.to_string()), reply.clone().map(|(_, line)| line)];
        let (me, members) = (self.id(), &self.cluster.members);
        for (set, own) in [CALLS, REPLIES].into_iter().zip(own) {
            self.keys.remove_lines(set, |node, line| {
                if node == me { Some(line) != own.as_deref() } else { !members.contains_key(&node) }
            });
            own.into_iter().for_each(|line| self.keys.set_line(set, &format!("{me} {line}"), true));
        }
        is_done
    }

    fn update_call(&mut self, connected: &BTreeSet<NodeId>) -> bool {
        let call = self.catch_up.roll_call.call.take();
        if !self.is_older_copy() || connected.is_empty() {
            return false;
        }
        let (number, before) = call.unwrap_or_else(|| (fastrand::u64(..), BTreeMap::new()));
        let (mut runs, mut has_all_events) = (BTreeMap::new(), true);
        for (member, line) in self.keys.pairs(REPLIES).filter(|(id, _)| self.cluster.members.contains_key(id))
        {
            let reply = STANDARD.decode(line).ok().and_then(|bytes| Reply::decode(&bytes).ok());
            // A connection that this node does not have is one with its predecessor.
            let is_valid = |(call, is_connected): &Heard| {
                *call == number && (!is_connected || connected.contains(&member))
            };
            if let Some((run, _, versions)) = reply.filter(|(_, heard, _)| heard.iter().any(is_valid)) {
                runs.insert(member, run);
                has_all_events &=
                    self.keys.all.iter().zip(&versions).all(|(shard, theirs)| shard.has(theirs));
            }
        }
        let has_all = runs.len() == self.cluster.members.len();
        let is_done = has_all && runs == before && has_all_events;
        self.catch_up.roll_call.call =
            Some(if has_all && runs != before { (fastrand::u64(..), runs) } else { (number, before) });
        is_done
    }

    fn update_reply(&mut self) {
        let hear = |(caller, number): (NodeId, &str)| {
            let address = self.cluster.members.get(&caller)?;
            let is_connected = self.peers.iter().any(|peer| peer.id == caller || peer.name == *address);
            Some((number.parse().ok()?, is_connected))
        };
        let heard: Vec<Heard> = self.keys.pairs(CALLS).filter_map(hear).collect();
        let RollCall { run, reply, .. } = &mut self.catch_up.roll_call;
        reply.take_if(|(before, _)| *before != heard);
        if reply.is_none() && !heard.is_empty() {
            let versions = self.keys.all.iter().map(|shard| shard.version().clone()).collect();
            let content: Reply = (*run, heard.clone(), versions);
            *reply = Some((heard, STANDARD.encode(content.encode())));
        }
    }
}
