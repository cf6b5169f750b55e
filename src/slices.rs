//! A large state in slices, each of which takes little time and memory to send, store and merge.
//!
//! ```text
//! capture    the state at one version, slice by slice, while the replica goes on writing
//! join       the slices of a peer: staged, joined at once, and then merged range by range
//! spill      staged slices that wait on a disk
//! settling   a horizon that has advanced, and the facts that are still to be settled
//! unsettled  an index of their places; after a join or a recovery, one settling visits all facts instead
//! ```
//!
//! A slice is a state with the context of the whole, and the facts of one [range](crate::codec::range).
//! The cost of a step is bounded by a number of bytes, in which each visited fact counts for some.

mod capture;
mod join;
mod spill;
mod unsettled;

use alloc::borrow::ToOwned;
use alloc::sync::Arc;
use alloc::vec::Vec;

pub(crate) use self::capture::Capture;
#[cfg(feature = "sync")]
pub(crate) use self::join::Comparison;
pub(crate) use self::join::{Merge, Staged};
pub(crate) use self::spill::Spilled;
pub(crate) use self::unsettled::{Unsettled, follows_gap, places_in};
use crate::causality::{Dot, Names, Version};
use crate::codec::digest::mix;
use crate::codec::range::{Changing, Copying, Path, Range, Rule};
use crate::codec::{Codec, Columns, DecodeError, DecodeErrorKind, Element, Input, Limits, Output};
use crate::kernel::Causal;

/// The maximum number of levels of records in a store with slices. One that contains itself has more.
pub(crate) const MAX_RECORDS: u32 = 16;

/// The version and the horizon of a receiver, at the time when it asks for slices.
#[derive(Clone, Debug, Default)]
pub struct Base {
    pub(crate) version: Version,
    pub(crate) horizon: Version,
}

/// A part of a state.
#[derive(Clone, Debug, Default)]
pub struct Slice {
    /// An encoded state with the facts. It is empty if there are none, except in the first slice. A
    /// sender shares it with its link, and a receiver with its next record.
    pub(crate) facts: Arc<Vec<u8>>,
    /// The same bytes instead, once a recovery has [spilled](spill) them.
    pub(crate) spilled: Option<Arc<dyn Spilled>>,
    /// The end of its range, which begins where the last one has ended. A slice without a range has
    /// facts that the sender has killed ahead of its cursor.
    pub(crate) end: Option<Path>,
    /// The live facts of the range that were [omitted](Omitted); `None` if the receiver has the same.
    pub(crate) omitted: Option<Version>,
}

impl Slice {
    pub(crate) fn is_last(&self) -> bool {
        self.end.as_ref().is_some_and(Vec::is_empty)
    }

    pub(crate) fn write(&self, out: &mut Output<'_>) {
        self.write_head(out);
        out.put(&self.facts);
    }

    /// Writes everything that precedes the facts.
    pub(crate) fn write_head(&self, out: &mut Output<'_>) {
        self.end.write(out);
        self.omitted.write(out);
        out.count(self.facts.len());
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let (end, omitted, len) = (Option::read(input)?, Option::read(input)?, input.number()?);
        Ok(Slice { facts: Arc::new(input.bytes(len)?), spilled: None, end, omitted })
    }

    /// Decodes a slice of a [`Snapshot`](crate::sync::Snapshot).
    #[cfg(feature = "sync")]
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut input = Input::of(bytes, &Limits::default());
        let slice = Slice::read(&mut input)?;
        let is_whole = input.is_at_end();
        input.check(is_whole, DecodeErrorKind::Value("one slice")).map(|()| slice)
    }
}

/// The facts that slices leave out, because their receiver has seen them.
#[derive(Debug)]
struct Omitted {
    common: Version,
    /// The events that only the sender has settled. It may have combined others into their facts.
    settled: Version,
}

impl Omitted {
    fn new<S>(base: &Base, sender: &Causal<S>) -> Self {
        let settled = sender.horizon().difference(&base.horizon);
        Omitted { common: base.version.intersection(sender.version()), settled }
    }

    fn has(&self, dot: Dot, is_combined: bool) -> bool {
        self.common.contains(dot) && !(is_combined && self.settled.contains(dot))
    }
}

/// Returns the hash of a dot. The digest of a set of dots is the sum of their hashes.
#[allow(clippy::cast_possible_truncation, reason = "both halves of the id are used")]
pub(crate) fn hash(dot: Dot, salt: u64) -> u64 {
    let id = dot.replica().as_u128();
    mix(mix(mix(salt ^ id as u64) ^ (id >> 64) as u64) ^ dot.counter())
}

/// A horizon that has advanced, and the position up to which the facts are settled.
#[derive(Debug)]
pub(crate) struct Settlement {
    before: Arc<Version>,
    cursor: Path,
}

impl Settlement {
    pub(crate) fn since(before: Arc<Version>) -> Self {
        Settlement { before, cursor: Path::new() }
    }

    /// Settles the next range. Returns true if it was the last one.
    pub(crate) fn step<S: Columns>(&mut self, state: &mut Causal<S>, budget: usize) -> bool {
        let settling = state.settling_since(&self.before);
        let (store, names) = state.store_mut();
        let end = end_within(store, names, Range { from: &self.cursor, to: &[] }, budget);
        let range = Range { from: &self.cursor, to: &end };
        store.merge_range(S::default(), range, &mut Changing::new(names, Rule::Settle(&settling), None));
        self.cursor = end;
        self.cursor.is_empty()
    }
}

/// Decodes the facts of a slice, which must have the context of `whole`.
pub(crate) fn decode<S: Columns>(facts: &[u8], whole: Option<&Causal<S>>) -> Result<Causal<S>, DecodeError> {
    // Slices come from the replica's own disk, or from an authenticated peer.
    let slice = Causal::decode_within(facts, &Limits { memory: u64::MAX, ..Limits::default() })?;
    let belongs = S::has_ranges(MAX_RECORDS) && whole.is_none_or(|whole| whole.same_context(&slice));
    belongs
        .then_some(slice)
        .ok_or(DecodeError { at: 0, kind: DecodeErrorKind::Value("a slice of this state") })
}

/// Adds the facts of a slice to a state that was decoded from another slice of the same snapshot.
pub(crate) fn add_slice<S: Columns>(state: &mut Causal<S>, facts: &[u8]) -> Result<(), DecodeError> {
    let slice = decode(facts, Some(state))?.into_store();
    let (store, names) = state.store_mut();
    add(store, slice, names);
    Ok(())
}

/// Returns the end of the part of a range that can be visited within a budget.
fn end_within<S: Columns>(store: &S, names: &Names, range: Range<'_>, budget: usize) -> Path {
    let mut nothing = |_, _| false;
    let mut walk = Copying::new(names, budget, &mut nothing);
    store.copy_range(range, &mut walk);
    walk.into_stop().unwrap_or_else(|| range.to.to_owned())
}

/// Returns a copy of the facts in a range.
fn copy<S: Columns>(store: &S, names: &Names, range: Range<'_>) -> S {
    store.copy_range(range, &mut Copying::new(names, usize::MAX, &mut |_, _| true))
}

fn add<S: Columns>(store: &mut S, facts: S, names: &Names) {
    store.merge_range(facts, Range::ALL, &mut Changing::new(names, Rule::Add, None));
}

fn remove<S: Columns>(store: &mut S, names: &Names, range: Range<'_>) {
    store.merge_range(S::default(), range, &mut Changing::new(names, Rule::Remove, None));
}
