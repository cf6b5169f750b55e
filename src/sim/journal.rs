//! The reference for all checks: every write of a world, and what its writer knew.
//!
//! ```text
//! writes   [ delta | context ]   [ delta | context ]   ...     in the order of the writes
//!               ^                     ^
//! places   (replica, first counter) ---> index in `writes`
//! ```

use std::collections::BTreeMap;
use std::fmt;

use crate::causality::{Dot, ReplicaId, Version};
use crate::kernel::{DeltaOf, Events, Root};
use crate::replica::Replicated;
use crate::sync::LinkError;

/// A violated condition.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Violation {
    /// Nodes still differ long after the faults have ended.
    NotConverged {
        /// The events that each node lacks of those that any has.
        lacks: Vec<(usize, Version)>,
    },
    /// Nodes have the same events and different states.
    Differs {
        /// The node whose state is not what its events yield.
        node: usize,
        /// The time when it was noticed.
        at: u64,
    },
    /// Acknowledged writes are gone, although a disk or another node had them.
    Lost {
        /// The lost events.
        events: Version,
    },
    /// A node has a write, but not everything that its writer knew.
    OutOfOrder {
        /// The node.
        node: usize,
        /// The time.
        at: u64,
        /// The events that it lacks.
        lacks: Version,
    },
    /// Two writes have the same dot.
    Twice {
        /// The dot.
        event: Dot,
    },
    /// A client read a value that it had read or written before, and it was gone.
    Session {
        /// The client.
        session: usize,
        /// The node.
        node: usize,
    },
    /// A log, or the memory of a link, exceeds its bounds.
    Unbounded {
        /// The node.
        node: usize,
        /// The exceeded bound.
        what: &'static str,
    },
    /// A node has refused a message of an honest node.
    Refused {
        /// The node.
        node: usize,
        /// The reason.
        because: LinkError,
    },
    /// A member has started with another state or id than it had stored.
    Forgotten {
        /// The node.
        node: usize,
    },
    /// A node has taken another id because of an adversary's message.
    Evicted {
        /// The node.
        node: usize,
    },
    /// The workload's own check has failed.
    Workload {
        /// The node.
        node: usize,
        /// The workload's message.
        message: String,
    },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Violation::NotConverged { lacks } => {
                write!(f, "nodes still differ long after all faults have ended:")?;
                lacks.iter().try_for_each(|(node, lacks)| write!(f, " node {node} lacks {lacks:?};"))
            }
            Violation::Differs { node, at } => {
                write!(f, "node {node} at {at} ms: the state is not what its events yield")
            }
            Violation::Lost { events } => write!(f, "writes are lost: {events:?}"),
            Violation::OutOfOrder { node, at, lacks } => {
                write!(f, "node {node} at {at} ms has a write, and lacks {lacks:?}, which its writer knew")
            }
            Violation::Twice { event } => write!(f, "two writes have the dot {event:?}"),
            Violation::Session { session, node } => {
                write!(f, "client {session} reads at node {node}, and misses something that it has seen")
            }
            Violation::Unbounded { node, what } => {
                write!(f, "{what} of node {node} exceeds its bounds")
            }
            Violation::Refused { node, because } => {
                write!(f, "node {node} refused an honest frame: {because}")
            }
            Violation::Forgotten { node } => {
                write!(f, "node {node} has started with another state or id than it had stored")
            }
            Violation::Evicted { node } => {
                write!(f, "node {node} has taken another id because of a false message")
            }
            Violation::Workload { node, message } => write!(f, "at node {node}: {message}"),
        }
    }
}

/// All writes, and the events that their writers knew.
#[derive(Default)]
pub(super) struct Journal<T: Replicated> {
    writes: Vec<Written<DeltaOf<T>>>,
    /// The index in `writes`, by replica and first counter.
    places: BTreeMap<(ReplicaId, u64), usize>,
    events: Version,
    /// The events that were lost with the only disk or memory that had them.
    excused: Version,
}

struct Written<D> {
    delta: D,
    /// The events that the writer knew before.
    context: Version,
}

impl<T: Replicated> Journal<T> {
    pub(super) fn events(&self) -> &Version {
        &self.events
    }

    pub(super) fn write(&mut self, delta: DeltaOf<T>, context: Version) -> Result<(), Violation> {
        if let Some(event) = delta.events().dots().find(|dot| self.events.contains(*dot)) {
            return Err(Violation::Twice { event });
        }
        for (replica, first, _) in delta.events().intervals() {
            self.places.insert((replica, first), self.writes.len());
        }
        self.events.union(delta.events());
        self.writes.push(Written { delta, context });
        Ok(())
    }

    pub(super) fn excuse(&mut self, lost: &Version) {
        self.excused.union(lost);
    }

    /// Forgets writes that were lost before they were stored, and so before they were sent: their
    /// dots are used again.
    pub(super) fn forget(&mut self, events: &Version) {
        // This is the usual case: the journal stays as it is.
        if !self.events.intersects(events) {
            return;
        }
        self.writes.retain(|written| !events.covers(written.delta.events()));
        self.events.subtract(events);
        let places = self.writes.iter().enumerate().flat_map(|(place, written)| {
            written.delta.events().intervals().map(move |(replica, first, _)| ((replica, first), place))
        });
        self.places = places.collect();
    }

    /// Returns the version of a replica after its first write.
    pub(super) fn beginning(&self, id: ReplicaId) -> Option<Version> {
        // The counters of a replica begin at 1.
        let Written { delta, context } = &self.writes[*self.places.get(&(id, 1))?];
        let mut beginning = context.clone();
        beginning.union(delta.events());
        Some(beginning)
    }

    /// Returns the events that must exist somewhere and are not in `version`.
    pub(super) fn lost(&self, version: &Version) -> Version {
        let mut lost = self.events.difference(version);
        lost.subtract(&self.excused);
        lost
    }

    /// Returns the events that the writers of `new_events` knew and that are not in `version`.
    pub(super) fn unknown_causes(&self, new_events: &Version, version: &Version) -> Version {
        let mut unknown = Version::new();
        for (replica, first, last) in new_events.intervals() {
            // An interval of `new_events` can begin inside of a write, so the search starts at the
            // last write before it.
            let before =
                self.places.range(..=(replica, first)).next_back().filter(|((id, _), _)| *id == replica);
            let from = before.map_or(first, |((_, counter), _)| *counter);
            for place in self.places.range((replica, from)..=(replica, last)).map(|(_, place)| *place) {
                let context = &self.writes[place].context;
                // Most versions lack nothing here, and this check is cheaper than a difference.
                if !version.covers(context) {
                    unknown.union(&context.difference(version));
                }
            }
        }
        unknown
    }

    /// Returns the state that these events yield.
    pub(super) fn replay(&self, version: &Version) -> T::State {
        let mut state = T::State::default();
        for Written { delta, .. } in &self.writes {
            let unknown = delta.events().difference(version);
            if unknown != *delta.events() {
                let taken = state.try_apply(delta.without(&unknown));
                debug_assert!(taken.is_ok(), "the state of its writer has taken it in");
            }
        }
        state
    }
}
