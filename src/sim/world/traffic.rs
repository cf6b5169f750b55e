//! The frames of nodes and adversaries.

use super::{Event, World};
use crate::causality::Version;
use crate::kernel::Events;
use crate::sim::adversary::{self, Letter, Sight, is_adversary};
use crate::sim::journal::Violation;
use crate::sim::{Workload, mix};
use crate::sync::{Config, LinkError, Membership};

impl<W: Workload> World<W> {
    pub(super) fn arrive(&mut self, from: usize, to: usize, frame: &[u8]) {
        let now = self.now;
        if is_adversary(to) {
            let sight = self.sight();
            let letters = self.adversaries.handle_frame(to, from, frame, &sight);
            return self.post(letters);
        }
        let node = &mut self.nodes[to];
        // Either side may have started again since the frame was sent; the links find that out.
        let Some(replica) = &mut node.replica else { return };
        let mut was_notified = false;
        let before = replica.version().clone();
        let result = node.swarm.handle_frame(replica, now, from, frame);
        self.note_writes(to, &before);
        match result {
            Ok(true) => {
                self.report.last_change = now;
                if self.options.random_saves && mix(self.digest).is_multiple_of(4) {
                    self.save(to);
                }
                self.check_order(to);
            }
            Ok(false) => {}
            // Frames of adversaries are not authenticated.
            Err(_) if is_adversary(from) => self.report.lies_refused += 1,
            Err(LinkError::Left) if W::IS_GROUP => {
                self.report.turned_away += 1;
                was_notified = true;
            }
            Err(LinkError::Stranger(_) | LinkError::HasLeft(_) | LinkError::Outside) if W::IS_GROUP => {
                self.report.turned_away += 1
            }
            Err(_) if self.adversaries.middle.is_there() => self.report.lies_refused += 1,
            Err(because) => self.violation(Violation::Refused { node: to, because }),
        }
        if W::IS_GROUP && mix(self.digest ^ 2).is_multiple_of(4) {
            self.settle_at(to);
        }
        // A node that others have removed begins with an empty state.
        let is_out = was_notified || self.membership(to) == Some(Membership::Left);
        // A node that leaves on purpose must not lose its state before others have its events.
        let leaves = self.nodes[to].is_leaving && !self.is_expelled(to);
        if is_out && !leaves {
            self.replace(to, None);
        }
        self.save_soon(to);
        self.pump(to);
    }

    /// Sends all frames that a node has ready.
    pub(super) fn pump(&mut self, from: usize) {
        let now = self.now;
        loop {
            let node = &mut self.nodes[from];
            let Some(replica) = &mut node.replica else { return };
            let Some((to, frame)) = node.swarm.poll_frame(replica, now) else { break };
            node.sent += frame.len() as u64;
            self.report.frames += 1;
            self.report.bytes += frame.len() as u64;
            if is_adversary(to) {
                self.count_with_adversaries(from, 0);
                self.carry(from, to, &frame);
            } else {
                let frames = self.adversaries.middle.pass(from, to, frame);
                frames.into_iter().for_each(|frame| self.carry(from, to, &frame));
            }
        }
        self.check_identity(from);
        if self.options.check_bounds {
            // A link may hold a full window in each direction, and a whole state.
            let bound = 2 * (self.options.config.window + self.options.config.max_frame)
                + self.options.largest_message;
            if self.nodes[from].swarm.links().any(|(_, link)| link.buffered() > bound) {
                self.violation(Violation::Unbounded { node: from, what: "a link" });
            }
        }
        if let Some(at) = self.nodes[from].swarm.poll_timeout() {
            // Frames wait until the replica's changes are stored.
            let must_store = self.nodes[from].replica.as_ref().is_some_and(|replica| !replica.is_stored());
            debug_assert!(
                at > now || must_store,
                "node {from} has nothing to send at {now}, and asks to be polled at {at}"
            );
            self.wake(from, at.max(now + 1));
        }
        if self.nodes[from].is_leaving {
            self.try_leave(from);
        }
    }

    pub(super) fn carry(&mut self, from: usize, to: usize, frame: &[u8]) {
        let slow = self.nodes.get(to).map_or(0, |node| node.slow);
        for delay in self.wires.carry(from, to) {
            // Time must pass between a frame and its answer, or two nodes could answer each other
            // forever at one moment.
            let number = self.push(self.now + delay.max(1) + slow, Event::Arrival { from, to });
            self.frames.insert(number, frame.to_vec());
        }
    }

    pub(super) fn wake(&mut self, node: usize, at: u64) {
        if self.nodes[node].wake.is_none_or(|earlier| at < earlier) {
            self.nodes[node].wake = Some(at);
            self.push(at, Event::Wake { node });
        }
    }

    /// Admits adversaries, which no careful operator would do.
    pub(super) fn let_adversaries_in(&mut self, config: &Config) {
        let (count, is_mute) = (self.options.adversaries, self.options.mute_adversaries);
        let (adversaries, written) =
            adversary::adversaries(&mut self.workload, self.seed, count, is_mute, config, self.options.epoch);
        self.adversaries = adversaries;
        for delta in written {
            // Adversaries send these events to some nodes only, or to none, so none is lost.
            self.journal.excuse(delta.events());
            if let Err(violation) = self.journal.write(delta, Version::new()) {
                self.violation(violation);
            }
        }
        (0..count).for_each(|adversary| {
            self.push(1, Event::Lie { adversary });
        });
    }

    pub(super) fn sight(&self) -> Sight {
        let up = self.nodes.iter().enumerate();
        let up = up.filter_map(|(at, node)| Some((at, node.replica.as_ref()?.id())));
        Sight {
            now: self.now,
            nodes: up.collect(),
            events: self.journal.events().clone(),
            is_group: W::IS_GROUP,
            is_over: self.is_healed,
        }
    }

    /// Sends the frames of adversaries.
    pub(super) fn post(&mut self, letters: Vec<Letter>) {
        for Letter { from, to, frame } in letters {
            self.count_with_adversaries(to, 1);
            self.report.lies += 1;
            self.carry(from, to, &frame);
        }
    }

    /// Counts a frame to an adversary (0) or from one (1). An honest node sends adversaries no more
    /// than they have asked for, and what it would send to peers that do not answer.
    pub(super) fn count_with_adversaries(&mut self, at: usize, way: usize) {
        let minute = self.now / 60_000;
        let node = &mut self.nodes[at];
        if minute != node.minute {
            (node.minute, node.with_adversaries) = (minute, [0; 2]);
        }
        node.with_adversaries[way] += 1;
        let [frames_to, frames_from] = node.with_adversaries;
        self.report.frames_to_adversaries += u64::from(way == 0);
        let limit = 4 * frames_from + 200 * self.adversaries.addresses() as u64;
        if self.options.check_bounds && frames_to > limit {
            self.violation(Violation::Unbounded { node: at, what: "the traffic to adversaries" });
        }
    }
}
