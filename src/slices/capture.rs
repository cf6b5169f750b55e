//! The state at one version, slice by slice, while the replica goes on writing (copy-on-write).
//!
//! ```text
//! store    a b c d | e . g . i j      facts of later events are passed over
//! saved            |   f   h          facts that were killed ahead of the cursor
//!               cursor
//! ```
//!
//! Each fact of the version is sent once, so no writer can outrun the cursor. The replica must not
//! settle or join meanwhile, because that changes facts without a delta.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Base, Omitted, Slice, add, remove};
use crate::causality::Dot;
use crate::codec::range::{Copying, Path, Range};
use crate::codec::{Codec, Columns, Element};
use crate::kernel::{Causal, Delta, DotMap};

/// The saved facts get slices of their own while they would fill more than this many.
const MAX_SAVED_SLICES: usize = 4;

pub(crate) struct Capture<S> {
    /// The context at the start, without facts.
    context: Causal<S>,
    omitted: Omitted,
    /// The start of the next range; `None` before the first slice.
    cursor: Option<Path>,
    saved: S,
    /// The cost of copying the saved facts.
    pub(crate) backlog: usize,
    /// The number of keys of the root that the cursor has passed, and of those at the start.
    keys: u64,
    total_keys: u64,
}

impl<K: Element + Ord + Clone, S: Columns> Capture<DotMap<K, S>> {
    pub(crate) fn new(state: &Causal<DotMap<K, S>>, base: &Base) -> Self {
        let (context, omitted) = (state.with_store(DotMap::default()), Omitted::new(base, state));
        let (saved, total_keys) = (DotMap::default(), state.len() as u64);
        Capture { context, omitted, cursor: None, saved, backlog: 0, keys: 0, total_keys }
    }

    /// Estimates the number of keys that were sent. The cursor does not pass those that were removed
    /// since the start, so the remaining ones are counted too.
    pub(crate) fn keys_done(&self, state: &Causal<DotMap<K, S>>) -> u64 {
        let [first, _] = Range { from: self.cursor.as_deref().unwrap_or_default(), to: &[] }.bounds::<K>();
        let passed = first.map_or(0, |first| state.children.partition_point(|key| *key < first));
        let left = (state.len() - passed + self.saved.len()) as u64;
        self.keys.max(self.total_keys.saturating_sub(left))
    }
}

impl<S: Columns> Capture<S> {
    /// Saves the facts that a delta kills: see [`Causal::killed_by`].
    pub(crate) fn save(&mut self, state: &Causal<S>, delta: &Delta<S>, is_written: bool) {
        let killed = state.killed_by(delta, is_written);
        if killed.is_empty() {
            return;
        }
        let mut is_captured = |dot, _| self.context.version().contains(dot);
        let ahead = Range { from: self.cursor.as_deref().unwrap_or_default(), to: &[] };
        let mut walk = Copying::new(state.names(), usize::MAX, &mut is_captured);
        let facts = killed.copy_range(ahead, &mut walk);
        if !facts.is_empty() {
            self.backlog += walk.cost;
            add(&mut self.saved, facts, state.names());
        }
    }

    /// Returns the next slice, and the dots of the live facts that it omits.
    pub(crate) fn next_slice(&mut self, state: &Causal<S>, budget: usize) -> (Slice, Vec<Dot>) {
        let Some(from) = self.cursor.replace(Path::new()) else {
            return (Slice { facts: Arc::new(self.context.encode()), ..Slice::default() }, Vec::new());
        };
        let (names, mut all) = (state.names(), |_, _| true);
        let mut walk = Copying::new(names, budget, &mut all);
        let saved = self.saved.copy_range(Range::ALL, &mut walk);
        let (mut cost, mut end) = (walk.cost, walk.into_stop().unwrap_or_default());
        if self.backlog > MAX_SAVED_SLICES * budget {
            self.drop_saved(&end, cost);
            self.cursor = Some(from);
            return (Slice { facts: self.encode(saved), ..Slice::default() }, Vec::new());
        }
        let mut omitted = Vec::new();
        let mut select = |dot, is_combined| {
            let is_omitted = self.omitted.has(dot, is_combined);
            omitted.extend(is_omitted.then_some(dot));
            !is_omitted && self.context.version().contains(dot)
        };
        let mut walk = Copying::new(names, budget, &mut select);
        let mut facts = state.copy_range(Range { from: &from, to: &end }, &mut walk);
        self.keys += walk.keys;
        end = walk.into_stop().unwrap_or(end);
        // The saved facts are compared with those of the receiver as if they were still in the store.
        let mut walk = Copying::new(names, usize::MAX, &mut select);
        add(&mut facts, saved.copy_range(Range { from: &[], to: &end }, &mut walk), names);
        cost = walk.cost;
        self.drop_saved(&end, cost);
        self.cursor = Some(end.clone());
        // A delta that was refused has saved facts that are alive.
        omitted.sort_unstable();
        omitted.dedup();
        (Slice { facts: self.encode(facts), end: Some(end), ..Slice::default() }, omitted)
    }

    /// Frees a slice of the saved facts of a capture that was given up. Returns true if none is left.
    pub(crate) fn free_some(&mut self, budget: usize) -> bool {
        let mut all = |_, _| true;
        let mut walk = Copying::new(self.context.names(), budget, &mut all);
        self.saved.copy_range(Range::ALL, &mut walk);
        let (cost, end) = (walk.cost, walk.into_stop().unwrap_or_default());
        self.drop_saved(&end, cost);
        end.is_empty()
    }

    fn drop_saved(&mut self, end: &Path, cost: usize) {
        remove(&mut self.saved, self.context.names(), Range { from: &[], to: end });
        self.backlog = if self.saved.is_empty() { 0 } else { self.backlog.saturating_sub(cost) };
    }

    fn encode(&self, facts: S) -> Arc<Vec<u8>> {
        Arc::new(if facts.is_empty() { Vec::new() } else { self.context.with_store(facts).encode() })
    }
}
