//! The join with a state that arrives in slices.
//!
//! ```text
//! stage    slices wait; readers see nothing of them, and the replica goes on writing
//! join     after the last slice, the two contexts are joined in one step
//! merge    the ranges are merged in any order, with both contexts as they were before that step
//! ```
//!
//! A range must be merged before it is read or written. Then readers see the whole join or none of it.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Base, Omitted, Settlement, Slice, Spilled, add, copy, decode, end_within, hash, remove};
use crate::causality::Version;
use crate::codec::range::{Changing, Copying, FACT_COST, Path, Range, Rule};
use crate::codec::{Columns, DecodeError, DecodeErrorKind, Element};
use crate::kernel::{Causal, DotMap, Full};

/// A slice with this many times more bytes than it costs to visit its facts is staged in decoded form. That
/// takes little more memory, and its values are then moved into the store without another copy. They also fit
/// into the memory of values that the replica removes meanwhile.
const MIN_DECODED_RATIO: usize = 3;
/// A part is extended until it has this many times the bytes of its end, or the maximum. Each end repeats a key,
/// and a slice may have only one long key.
const MIN_END_RATIO: usize = 32;
const MAX_EXTENDED_BYTES: usize = 32 << 20;
/// The number of parts that a step frees. One of the maximum size counts as all.
const FREED_PER_STEP: usize = 8;

/// The slices of a state that have arrived.
pub(crate) struct Staged<S> {
    base: Base,
    /// The sender's context, with the facts that have no range yet; `None` before the first slice.
    theirs: Option<Causal<S>>,
    parts: Vec<Part<S>>,
    /// The indexes of those that will be spilled, by the numbers of their jumps.
    unspilled: BTreeMap<u64, usize>,
    /// The end of the last range.
    cursor: Path,
    is_complete: bool,
}

/// A range that is to be merged.
struct Part<S> {
    from: Path,
    to: Path,
    /// Its facts, in one of the three forms.
    encoded: Arc<Vec<u8>>,
    spilled: Option<Arc<dyn Spilled>>,
    decoded: S,
    /// The length of the slices that the decoded facts have come from.
    decoded_bytes: usize,
    omitted: Option<Version>,
    /// The cost of copying its facts, as a measure of their memory, if it also removes some.
    weight: usize,
    /// True if both sides had the same facts here when they were compared.
    is_equal: bool,
}

impl<S> Part<S> {
    /// Returns true if the next part should become a part of this one.
    fn takes(&self, next: &Self) -> bool {
        // A merge moves the inner keys, but copies those of the root. Many long ones would make a long step.
        let end: usize = self.to.iter().skip(1).map(Vec::len).sum();
        (1..end.saturating_mul(MIN_END_RATIO).min(MAX_EXTENDED_BYTES)).contains(&self.decoded_bytes)
            && next.decoded_bytes > 0
            && (&self.omitted, self.is_equal) == (&next.omitted, next.is_equal)
    }
}

/// The comparison of the omitted facts of one range with those of the receiver.
#[derive(Debug, Default)]
pub(crate) struct Comparison {
    /// The position in the range; at its end, the start of the next one.
    pub(crate) cursor: Path,
    /// The digest of the receiver's facts that the sender would omit.
    pub(crate) digest: u64,
    /// True if the receiver has other facts that the sender knows.
    pub(crate) has_others: bool,
}

impl<S: Columns> Staged<S> {
    pub(crate) fn new(base: Base) -> Self {
        let (parts, unspilled, cursor) = Default::default();
        Staged { base, theirs: None, parts, unspilled, cursor, is_complete: false }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the sender's version, once all slices have arrived.
    pub(crate) fn version(&self) -> Option<&Version> {
        self.theirs.as_ref().filter(|_| self.is_complete).map(Causal::version)
    }

    /// Returns the start of the next range.
    pub(crate) fn cursor(&self) -> &Path {
        &self.cursor
    }

    /// Compares the next facts before `end`. Returns true if they were the last ones.
    pub(crate) fn compare(
        &self,
        state: &Causal<S>,
        comparison: &mut Comparison,
        (end, salt): (&Path, u64),
        budget: usize,
    ) -> bool {
        let Some(theirs) = &self.theirs else { return true };
        let (omitted, Comparison { cursor, digest, has_others }) =
            (Omitted::new(&self.base, theirs), comparison);
        let mut visit = |dot, is_combined| {
            if omitted.has(dot, is_combined) {
                *digest = digest.wrapping_add(hash(dot, salt));
            } else {
                *has_others |= theirs.version().contains(dot) || theirs.ahead().contains(dot);
            }
            false
        };
        let mut walk = Copying::new(state.names(), budget, &mut visit);
        state.copy_range(Range { from: cursor, to: end }, &mut walk);
        let stop = walk.into_stop();
        let is_done = stop.is_none();
        *cursor = stop.unwrap_or_else(|| end.clone());
        is_done
    }

    /// Adds the next slice. Its facts are decoded now, because nothing may fail after the join. One that
    /// will be [spilled](Self::spill) has the number of its jump.
    pub(crate) fn add(&mut self, slice: Slice, is_equal: bool, jump: Option<u64>) -> Result<(), DecodeError> {
        let refusal = |expected| DecodeError { at: 0, kind: DecodeErrorKind::Value(expected) };
        let read = slice.spilled.as_ref().map(|it| it.read().ok_or_else(|| refusal("a readable slice")));
        let read = read.transpose()?;
        let facts = read.as_ref().unwrap_or(&slice.facts);
        if self.is_complete || self.theirs.is_none() && facts.is_empty() {
            return Err(refusal("the next slice"));
        }
        let decoded = (!facts.is_empty()).then(|| decode(facts, self.theirs.as_ref())).transpose()?;
        self.is_complete = slice.is_last();
        match (slice.end, &mut self.theirs) {
            (Some(to), theirs) => {
                if theirs.is_none() {
                    *theirs = decoded.as_ref().map(|first| first.with_store(S::default()));
                }
                let from = core::mem::replace(&mut self.cursor, to.clone());
                let weight = slice.omitted.as_ref().and(decoded.as_ref()).map_or(0, |facts| {
                    let mut all = |_, _| true;
                    let mut walk = Copying::new(facts.names(), usize::MAX, &mut all);
                    facts.copy_range(Range::ALL, &mut walk);
                    walk.cost
                });
                self.unspilled.extend(jump.map(|jump| (jump, self.parts.len())));
                let budget = slice.facts.len() / MIN_DECODED_RATIO;
                let few = decoded
                    .filter(|_| slice.spilled.is_none() && jump.is_none())
                    .filter(|facts| end_within(&**facts, facts.names(), Range::ALL, budget).is_empty());
                let (encoded, decoded_bytes) =
                    if few.is_some() { (Arc::default(), slice.facts.len()) } else { (slice.facts, 0) };
                let decoded = few.map_or_default(Causal::into_store);
                let Slice { spilled, omitted, .. } = slice;
                let part =
                    Part { from, to, encoded, spilled, decoded, decoded_bytes, omitted, weight, is_equal };
                match (self.parts.last_mut(), theirs) {
                    (Some(last), Some(theirs)) if last.takes(&part) => {
                        add(&mut last.decoded, part.decoded, theirs.names());
                        (last.to, last.decoded_bytes) = (part.to, last.decoded_bytes + decoded_bytes);
                        last.weight += weight;
                    }
                    _ => self.parts.push(part),
                }
            }
            (None, None) => self.theirs = decoded,
            (None, Some(theirs)) => {
                let (store, names) = theirs.store_mut();
                decoded.into_iter().for_each(|early| add(store, early.into_store(), names));
            }
        }
        Ok(())
    }

    /// Drops the slice of a jump from the memory, unless it belongs to another transfer.
    pub(crate) fn spill(&mut self, jump: u64, facts: Arc<dyn Spilled>) {
        if let Some(part) = self.unspilled.remove(&jump).and_then(|at| self.parts.get_mut(at)) {
            (part.encoded, part.spilled) = (Arc::default(), Some(facts));
        }
    }

    /// Frees some slices of a transfer that was given up. Returns true if none is left.
    pub(crate) fn free_some(&mut self) -> bool {
        let mut freed = 0;
        while freed < FREED_PER_STEP
            && let Some(part) = self.parts.pop()
        {
            freed += 1 + part.decoded_bytes / (MAX_EXTENDED_BYTES / FREED_PER_STEP);
        }
        self.parts.is_empty()
    }

    /// Joins the contexts, once the last slice was added.
    pub(crate) fn join(self, state: &mut Causal<S>) -> Result<Merge<S>, Full> {
        let (base, parts, theirs) = (self.base, self.parts, self.theirs.unwrap_or_default());
        let before = state.join_context(&theirs)?;
        // Events of the sender's version that have come by another way may be in any range.
        let since = before.version().difference(&base.version);
        let are_comparisons_valid =
            theirs.is_empty() && !since.intersects(theirs.version()) && !since.intersects(theirs.ahead());
        let parts = parts.into_iter().filter(|part| !(part.is_equal && are_comparisons_valid)).collect();
        Ok(Merge { omitted: Omitted::new(&base, &theirs), before, theirs, parts, additions: 0 })
    }
}

/// A join whose contexts are joined, and whose facts are still to be merged.
pub(crate) struct Merge<S> {
    /// The context of this side before the join.
    before: Causal<S>,
    /// The sender's context, with the facts that are in no part.
    theirs: Causal<S>,
    omitted: Omitted,
    parts: VecDeque<Part<S>>,
    /// The number of parts at the front that were passed over, because they add more than they remove.
    additions: usize,
}

impl<S: Columns> Merge<S> {
    pub(crate) fn is_done(&self) -> bool {
        self.parts.is_empty()
    }

    /// Returns the part to merge next. Those that shrink the state come first, and make room for the others.
    /// Returns `None` if this step has only passed over one of these.
    pub(crate) fn next_part(&mut self, state: &Causal<S>) -> Option<usize> {
        self.additions += self.parts.range(self.additions..).take_while(|it| it.omitted.is_none()).count();
        let Some(part) = self.parts.get(self.additions) else { return Some(0) };
        let shrinks = part.weight == 0 || self.may_shrink(state, part);
        self.additions += usize::from(!shrinks);
        shrinks.then_some(self.additions)
    }

    /// Returns false if a part adds more than it removes. It visits only as many facts as a slice has, so one with
    /// many newer facts of this side is taken to shrink.
    fn may_shrink(&self, state: &Causal<S>, part: &Part<S>) -> bool {
        let Some(live) = &part.omitted else { return false };
        let live_facts = usize::try_from(live.dot_count()).unwrap_or(usize::MAX);
        let budget = part.weight.saturating_add(live_facts.saturating_mul(FACT_COST));
        let mut is_dead = |dot, is_combined| self.omitted.has(dot, is_combined) && !live.contains(dot);
        let mut walk = Copying::new(state.names(), budget, &mut is_dead);
        state.copy_range(Range { from: &part.from, to: &part.to }, &mut walk);
        walk.cost >= budget
    }

    /// Merges a part, or its beginning, and appends the encoded keys of the root that have changed.
    pub(crate) fn step(
        &mut self,
        state: &mut Causal<S>,
        at: usize,
        budget: usize,
        keys: Option<&mut Vec<Vec<u8>>>,
    ) {
        let Some(part) = self.parts.get_mut(at) else { return };
        let (encoded, decoded) = (core::mem::take(&mut part.encoded), core::mem::take(&mut part.decoded));
        // The version has these facts already. Without them, peers would take them for removed.
        let read = part.spilled.take().map(|it| it.read().expect("the disk has lost a staged slice"));
        let mut facts =
            decode::<S>(read.as_ref().unwrap_or(&encoded), None).map_or(decoded, Causal::into_store);
        let ((store, names), (early, their_names)) = (state.store_mut(), self.theirs.store_mut());
        // A range with few facts of the sender may have millions here.
        let end = end_within(store, names, Range { from: &part.from, to: &part.to }, 2 * budget);
        let end = end_within(early, their_names, Range { from: &part.from, to: &end }, 2 * budget);
        let range = Range { from: &part.from, to: &end };
        if end != part.to {
            add(early, core::mem::take(&mut facts), their_names);
        }
        add(&mut facts, copy(early, their_names, range), their_names);
        remove(early, their_names, range);
        let is_omitted = |dot, is_combined| {
            self.omitted.has(dot, is_combined) && part.omitted.as_ref().is_none_or(|live| live.contains(dot))
        };
        let merging = self.before.merging(&self.theirs);
        let rule =
            if self.before.version().is_empty() { Rule::Add } else { Rule::Join(&merging, &is_omitted) };
        store.merge_range(facts, range, &mut Changing::new(names, rule, keys));
        if end == part.to {
            self.parts.remove(at);
            self.additions -= usize::from(at < self.additions);
        } else {
            (part.from, part.weight) = (end, 0);
        }
    }

    /// Returns the work that is left after the last part. Each side may have settled a part of a
    /// remove-wins place, which can be dropped now.
    pub(crate) fn settlement(&self, state: &Causal<S>) -> Option<Settlement> {
        let differ = self.before.horizon() != self.theirs.horizon() && !self.before.version().is_empty();
        differ.then(|| Settlement::since(Arc::new(state.horizon().clone())))
    }
}

impl<K: Element + Ord, S> Part<DotMap<K, S>> {
    fn bounds(&self) -> [Option<K>; 2] {
        Range { from: &self.from, to: &self.to }.bounds()
    }

    fn is_before(&self, key: &K) -> bool {
        matches!(self.bounds(), [_, Some(last)] if last < *key)
    }

    fn is_after(&self, key: &K) -> bool {
        matches!(self.bounds(), [Some(first), _] if first > *key)
    }
}

impl<K: Element + Ord, S> Staged<DotMap<K, S>> {
    /// Returns true if it is certain that the sender has none of some facts of a key; `None` until its part is complete.
    pub(crate) fn lacks(&self, key: &K, dots: &Version) -> Option<bool> {
        let theirs = self.theirs.as_ref()?;
        if !dots.intersects(theirs.version()) && !dots.intersects(theirs.ahead()) {
            return Some(true);
        }
        if !self.is_complete && !self.parts.last()?.is_after(key) {
            return None;
        }
        // Other facts would be in the slice, which is not decoded for this.
        let Omitted { common, settled } = Omitted::new(&self.base, theirs);
        let would_be_omitted = common.covers(dots) && !dots.intersects(&settled);
        let later = &self.parts[self.parts.partition_point(|part| part.is_before(key))..];
        let mut parts = later.iter().take_while(|part| !part.is_after(key));
        Some(
            would_be_omitted
                && parts.all(|part| part.omitted.as_ref().is_some_and(|live| !live.intersects(dots))),
        )
    }
}

impl<K: Element + Ord, S> Merge<DotMap<K, S>> {
    /// Returns the keys that a part may share with others.
    pub(crate) fn bounds(&self, at: usize) -> [Option<K>; 2] {
        self.parts.get(at).map_or_default(Part::bounds)
    }

    /// Returns the first part that may have facts of a key.
    pub(crate) fn part_of(&self, key: &K) -> Option<usize> {
        let at = self.parts.partition_point(|part| part.is_before(key));
        (!self.parts.get(at)?.is_after(key)).then_some(at)
    }
}
