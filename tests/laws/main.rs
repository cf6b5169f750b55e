//! The law kit on the types of this crate, each with its specification: the reading as a function
//! of the known events and their causal order. The specifications share no code with the kernel.
#![allow(missing_docs, reason = "tests explain themselves by their names")]

mod broken;
pub(crate) mod bytes;
mod causal;
mod clocks;
mod greatest;
mod histories;
mod kit;
mod lists;
mod mirrors;
mod nested;
mod observe;
mod ops;
mod plain;
mod seeds;
mod subject;
mod undo;

use rejoin::laws::{self, History, Scope, Subject};

/// Runs random histories, and all histories up to a scope. `REJOIN_DEEP` selects a larger scope,
/// which takes minutes.
fn keeps_the_laws<S: Subject>(subject: &S) {
    laws::check(subject);
    let is_deep = std::env::var_os("REJOIN_DEEP").is_some();
    let kinds = subject.mutations().len();
    let (most_by_states, most_by_deltas) = match (is_deep, std::any::type_name::<S::State>().contains("Map<"))
    {
        (false, _) => (700, 160),
        (true, true) => (150_000, 20_000),
        (true, false) => (1_100_000, 60_000),
    };
    let scopes = [
        Scope {
            replicas: 3,
            updates: updates(kinds, &[1, 3, 16, 102, 694, 4_961], most_by_states),
            deltas: false,
        },
        Scope { replicas: 3, updates: updates(kinds, &[1, 3, 18, 158, 1_825], most_by_deltas), deltas: true },
    ];
    for scope in scopes {
        let start = std::time::Instant::now();
        let explored = laws::exhaust(subject, scope).unwrap_or_else(|failure| panic!("{failure}"));
        let (name, time) = (std::any::type_name::<S::State>().replace("rejoin::", ""), start.elapsed());
        println!("{explored:?} of {name} in {scope:?}: {time:.1?}");
        assert!(explored.meetings > explored.histories && explored.histories > 10);
    }
}

/// Returns the number of updates for which there are at most `most` histories. `shapes` has the
/// number of histories with one kind of mutation.
fn updates(kinds: usize, shapes: &[usize], most: usize) -> usize {
    let histories = (1..).zip(shapes).map(|(updates, shapes)| shapes * kinds.pow(updates));
    histories.take_while(|histories| *histories <= most).count()
}

/// Any bytes are a history, so a fuzzer can search for one that breaks a law. This test runs a long
/// history for each type.
#[test]
fn bytes_are_histories() {
    for (seed, (name, run)) in (0_u32..).zip(bytes::all()) {
        let bytes: Vec<u8> = (0..600)
            .scan(seed, |x, _| {
                *x = x.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                Some((*x >> 24) as u8)
            })
            .collect();
        let history = History::from_bytes(&bytes);
        assert_eq!(history.steps.len(), 149);
        run(&history).unwrap_or_else(|failure| panic!("{name}: {failure}"));
    }
}
