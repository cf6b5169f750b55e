//! The conditions that must hold at each moment.

use super::{ENOUGH, World};
use crate::codec::Codec;
use crate::kernel::Root;
use crate::replica::Portable;
use crate::sim::Workload;
use crate::sim::journal::Violation;

impl<W: Workload> World<W> {
    /// Checks that a node still has its identity.
    pub(super) fn check_identity(&mut self, at: usize) {
        let node = &self.nodes[at];
        let id = node.replica.as_ref().map(|replica| replica.id());
        if self.adversaries.len() > 0 && id.is_some() && node.id.is_some() && id != node.id {
            self.nodes[at].id = id;
            self.violation(Violation::Evicted { node: at });
        }
    }

    pub(super) fn violation(&mut self, violation: Violation) {
        if self.report.violations.len() < ENOUGH {
            self.report.violations.push(violation);
        }
    }

    pub(super) fn check_order(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let Some(replica) = &node.replica else { return };
        let version = replica.version();
        let new_events = version.difference(&node.checked);
        let lacks = self.journal.unknown_causes(&new_events, version);
        node.checked = version.clone();
        if self.options.check_bounds {
            let (entries, bytes) = replica.log_len();
            // Deltas that are not stored stay in the log.
            let is_long = entries > self.options.log.entries || bytes > self.options.log.bytes;
            if is_long && replica.is_stored() {
                self.violation(Violation::Unbounded { node: at, what: "the log" });
            }
        }
        if !lacks.is_empty() {
            self.violation(Violation::OutOfOrder { node: at, at: self.now, lacks });
        }
    }

    /// Checks that the state of a node is what its events yield.
    pub(super) fn check_state(&mut self, at: usize) {
        let Some(replica) = &self.nodes[at].replica else { return };
        let says = self.workload.check(replica.state());
        let mut expected = self.journal.replay(replica.version());
        // The journal has no settled state, so the expected one settles up to the same horizon.
        expected.settle(&replica.state().horizon());
        if expected.encode() != replica.state().encode() {
            self.violation(Violation::Differs { node: at, at: self.now });
        }
        if let Err(message) = says {
            self.violation(Violation::Workload { node: at, message });
        }
    }

    pub(super) fn read(&mut self, session: usize, node: usize) {
        let session = session % self.sessions.len();
        let Some(replica) = self.replica(node) else {
            self.report.unavailable += 1;
            return;
        };
        if !replica.has(&self.sessions[session]) {
            self.report.waits += 1;
            return;
        }
        let version = replica.version().clone();
        self.report.reads += 1;
        // Applications rely on `has`, so its answer is checked too.
        if !version.covers(&self.sessions[session]) {
            self.violation(Violation::Session { session, node });
        }
        self.sessions[session] = version;
        self.check_state(node);
    }
}
