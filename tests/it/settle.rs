//! Settling: which facts are combined and dropped, and why only stable events may be.

use rejoin::kernel::{ApplyError, Newtype};
use rejoin::*;

mod bytes;
mod random;
mod rules;

fn id(n: u128) -> ReplicaId {
    ReplicaId::from_u128(n)
}

fn writer<S: DotStore + 'static>(n: u128) -> Replica<S> {
    Replica::<S>::with_id(id(n))
}

fn dot(replica: u128, counter: u64) -> Dot {
    Dot::new(id(replica), counter).unwrap()
}

/// Returns all events of the given replicas up to the given counters.
fn up_to(ends: &[(u128, u64)]) -> Version {
    ends.iter().flat_map(|(replica, last)| (1..=*last).map(|counter| dot(*replica, counter))).collect()
}

/// Returns the increments of a counter, as (replica, counter, amount).
fn increments(state: &Causal<Counter>) -> Vec<(u128, u64, i64)> {
    let facts = state.facts(|counter| Some(counter.inner()));
    facts.map(|(dot, n)| (dot.replica().as_u128(), dot.counter(), *n)).collect()
}

/// Returns the events that are stable at a state: those in an acknowledgement of each member. The
/// state must have all events of that member that the acknowledgement includes.
fn stable<S>(here: &Causal<S>, acknowledged: &[Vec<(ReplicaId, Version)>]) -> Version {
    let of_member = |given: &Vec<(ReplicaId, Version)>| -> Version {
        let is_known = |(member, version): &&(ReplicaId, Version)| {
            version.dots().filter(|dot| dot.replica() == *member).all(|dot| here.version().contains(dot))
        };
        given.iter().filter(is_known).flat_map(|(_, version)| version.dots()).collect()
    };
    let of_members: Vec<Version> = acknowledged.iter().map(of_member).collect();
    here.version().dots().filter(|dot| of_members.iter().all(|version| version.contains(*dot))).collect()
}
