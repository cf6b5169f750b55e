//! The integration tests, in one binary. The tests of the laws and of the simulator have binaries
//! of their own, since they build and run for longer.
#![allow(missing_docs, reason = "tests explain themselves by their names")]

mod boxed;
mod codec;
mod costs;
mod document;
mod documented;
mod folder;
#[cfg(feature = "serde")]
mod forgeries;
#[cfg(feature = "serde")]
mod formats;
mod fuzz_regressions;
mod history;
mod horizons;
#[cfg(feature = "serde")]
mod hostile;
mod identity;
mod inbox;
mod join_result;
mod large;
mod listed;
mod marks;
mod moves;
mod packed;
mod packed_map;
mod pitfalls;
mod reading;
mod record;
mod records;
mod scattered;
mod semantics;
mod sequences;
mod settle;
mod sync;
mod tokens;
mod tombstones;
mod undo;
mod undo_marks;
mod undo_order;
mod watchers;
mod whole;

/// Returns the number of random cases of a test. `REJOIN_CASES` replaces the moderate default.
fn cases<N: std::str::FromStr>(moderate: N) -> N {
    std::env::var("REJOIN_CASES").ok().and_then(|cases| cases.parse().ok()).unwrap_or(moderate)
}

/// Returns a configuration of proptest with that many random cases.
fn random(moderate: u32) -> proptest::test_runner::Config {
    let cases = cases(moderate);
    proptest::test_runner::Config { cases, failure_persistence: None, ..Default::default() }
}
