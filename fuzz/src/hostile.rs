//! Honest writers among liars.
//!
//! The input is a list of steps. Writers write, exchange states, fork, and are saved and resumed.
//! Liars forge deltas, states and plain values that are well-formed and otherwise arbitrary. All of
//! these are joined, split, merged and applied.
//!
//! Replicas accept such lies, as documented: false events may hide those of others, and keep
//! replicas apart. The conditions are: no panic, no endless loop, and bounded memory; each operation
//! reports its changes correctly; no dot is used twice; an accepted state can be saved and loaded;
//! and a writer reads its own writes.

mod causal;
mod plain;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rejoin::ReplicaId;

use crate::MEMORY;
use crate::roots::{Everything, Nested, Set, Settings};
use crate::source::Source;

/// The most steps of an input, so that an execution is fast.
const MAX_STEPS: usize = 40;

/// The most memory that an execution may take, whatever the liars send.
const MAX_MEMORY: usize = 4 << 20;

/// Runs the steps of an input. The first byte chooses the replicated type.
///
/// # Panics
///
/// If a condition is violated.
pub fn run(bytes: &[u8]) {
    let before = MEMORY.current_usage();
    MEMORY.reset_peak_usage();
    let mut source = Source::new(bytes);
    match source.below(8) {
        0 | 1 => causal::run::<Everything>(&mut source),
        2 | 3 => causal::run::<Nested>(&mut source),
        4 => causal::run::<Set>(&mut source),
        5 => causal::run::<Settings>(&mut source),
        _ => plain::run(&mut source),
    }
    let taken = MEMORY.peak_usage().saturating_sub(before);
    assert!(taken < MAX_MEMORY, "{} bytes of lies took {taken}", bytes.len());
}

/// Returns a source of ids that liars can predict.
fn ids() -> impl Fn() -> ReplicaId + Clone + Send + Sync + 'static {
    let given = Arc::new(AtomicU64::new(0));
    move || ReplicaId::from_u128(u128::from(given.fetch_add(1, Ordering::Relaxed)) + 1)
}
