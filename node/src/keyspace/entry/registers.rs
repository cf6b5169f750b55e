//! The registers that `PFADD` has raised. A HyperLogLog is a string, so its entry has a text, which is
//! [implicit](super::StringValue::implicit) unless a client has set it. Readers see the maximum of each register.
//!
//! ```text
//! first    [ a list ]                         up to 127 registers, so that a small value has one part
//! blocks   [ 0 ]     [ 2 ] [ 3 ]      [ 31 ]  512 registers each: a list, or packed once that is shorter
//! text     [ the string that was set       ]  or a list of the few registers with which it was created
//! ```
//!
//! A write replaces one part of at most 384 bytes. Concurrent versions of a part all stay until the next
//! write to it. A part also has earlier elements, so it applies only while the text that its writer has seen
//! is there. Otherwise a concurrent write would bring back some elements of a deleted key.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rejoin::causality::Ticks;
use rejoin::kernel::{Boxed, DotMap, Dots, Newtype};
use rejoin::observe::{Comparison, Diff, Observe};
use rejoin::{Edit, record};
use smallvec::SmallVec;

use super::hyperloglog::{
    DENSE_BYTES, Histogram, HyperLogLog, REGISTERS, Register, Run, entries, list, pack, raise, raise_listed,
    raise_packed, sparse, used,
};
use super::pages::PAGE_BYTES;
use super::{Blob, View};
use crate::error::Error;

const BLOCK_REGISTERS: u16 = 512;
const BLOCKS: u8 = 32;
/// The length of a packed block. Lists are shorter.
const PACKED_BYTES: usize = BLOCK_REGISTERS as usize / 4 * 3;

record! {
    /// The parts, each with the time of its text.
    #[derive(Clone, Debug, Codec, Observe)]
    pub(crate) struct Parts {
        /// It is behind no further pointer: with many small values, each one is a cache miss.
        first: Dots<(Ticks, Blob)>,
        blocks: Boxed<DotMap<(Ticks, u8), Dots<Blob>>>,
    }
}

/// Some registers. Most writes have few, and need no allocation.
pub(crate) type RegisterList = SmallVec<Register, 16>;

/// The [times](super::name_of) of concurrent texts. Each node that creates a key writes one.
pub(super) type Times = SmallVec<Ticks, 2>;

#[derive(Debug, Default)]
pub(crate) struct Registers {
    parts: Parts,
    /// Any change of the parts drops it.
    count: Mutex<Option<Box<CachedCount>>>,
}

/// The result of the last `PFCOUNT`.
#[derive(Debug)]
pub(crate) struct CachedCount {
    times: Times,
    histogram: Histogram,
    estimate: Option<i64>,
}

impl Registers {
    pub(crate) fn clear(registers: &mut Edit<'_, Registers>) {
        let mut parts = registers.inner();
        parts.first.clear();
        parts.blocks.clear();
    }

    /// Raises some registers, which are in order, of the text with a time. `texts` has the times of all texts.
    pub(crate) fn raise(registers: &mut Edit<'_, Registers>, time: Ticks, texts: &[Ticks], new: &[Register]) {
        if registers.first(time).map(|list| list.len()).sum::<usize>() + 3 * new.len() < PACKED_BYTES {
            let own = (time, registers.merged_first(time, new));
            // The write replaces the lists of other texts too, so it repeats them, unless their text is gone.
            let mut times = BTreeSet::new();
            let all = registers.parts.first.values().map(|(other, _)| *other);
            times.extend(all.filter(|other| *other != time && texts.contains(other)));
            let others: Vec<_> =
                times.into_iter().map(|time| (time, registers.merged_first(time, &[]))).collect();
            let first = &mut registers.inner().first;
            first.write(own);
            return others.into_iter().for_each(|other| first.add(other));
        }
        for new in new.chunk_by(|a, b| block_of(a.0) == block_of(b.0)) {
            let block = block_of(new[0].0);
            let start = u16::from(block) * BLOCK_REGISTERS;
            // Nearly always a block has one version, which is copied rather than unpacked.
            let versions: SmallVec<&Blob, 2> = registers.versions(time, block).collect();
            let copy = match versions[..] {
                [part] if part.len() == PACKED_BYTES => Some(raise_packed(part, start, new)),
                _ => None,
            };
            let bytes = copy.unwrap_or_else(|| {
                let mut values = [0; BLOCK_REGISTERS as usize];
                versions.iter().for_each(|part| run(block, part).raise(&mut values, start));
                raise(&mut values, start, new.iter().copied());
                let is_sparse = 3 * used(&values, start).count() < PACKED_BYTES;
                if is_sparse { list(used(&values, start)) } else { pack(&values) }
            });
            drop(versions);
            registers.inner().blocks.edit(|blocks| blocks.entry((time, block)).write(bytes.into()));
        }
    }

    /// Puts back a count that was [taken](Sketch::take_count_with) before the last change.
    pub(crate) fn restore_count(&self, count: Box<CachedCount>) {
        *self.cache() = Some(count);
    }

    fn cache(&self) -> MutexGuard<'_, Option<Box<CachedCount>>> {
        self.count.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn block_count(&self) -> usize {
        self.parts.blocks.get().map_or(0, DotMap::len)
    }

    /// Returns true if the registers are in few parts, so that [`size`](Self::size) is fast.
    pub(crate) fn is_small(&self) -> bool {
        self.block_count() <= 1
    }

    /// Returns the bytes of all parts.
    pub(crate) fn size(&self) -> usize {
        let blocks = self.blocks().flat_map(|(_, versions)| versions.values());
        self.parts.first.values().map(|(_, list)| list).chain(blocks).map(|part| part.len()).sum()
    }

    /// Returns the versions of the first list of a text.
    fn first(&self, time: Ticks) -> impl Iterator<Item = &Blob> {
        self.parts.first.values().filter(move |(own, _)| *own == time).map(|(_, list)| list)
    }

    /// Returns one list with all of them, and with further registers.
    fn merged_first(&self, time: Ticks, new: &[Register]) -> Blob {
        // Nearly always there is at most one version, and a single register finds its place without a sort.
        let mut versions = self.first(time);
        if let ([new], only, None) = (new, versions.next(), versions.next()) {
            return raise_listed(only.map_or(&[], |list| list), *new);
        }
        let mut all = RegisterList::from(new);
        self.first(time).for_each(|list| all.extend(entries(list)));
        keep_highest(&mut all);
        list(all)
    }

    fn blocks(&self) -> impl Iterator<Item = (&(Ticks, u8), &Dots<Blob>)> {
        self.parts.blocks.get().into_iter().flatten()
    }

    fn versions(&self, time: Ticks, block: u8) -> impl Iterator<Item = &Blob> {
        self.parts.blocks.get().and_then(|all| all.get(&(time, block))).into_iter().flat_map(Dots::values)
    }
}

fn block_of(index: u16) -> u8 {
    (index / BLOCK_REGISTERS) as u8
}

fn run(index: u8, part: &[u8]) -> Run<'_> {
    if index < BLOCKS && part.len() == PACKED_BYTES {
        Run::Packed(u16::from(index) * BLOCK_REGISTERS, part.into())
    } else {
        Run::Listed(part.into())
    }
}

/// Keeps the highest value of each register, in order.
pub(crate) fn keep_highest(registers: &mut RegisterList) {
    registers.sort_unstable_by_key(|(index, value)| (*index, Reverse(*value)));
    registers.dedup_by_key(|(index, _)| *index);
}

/// A HyperLogLog as readers see it.
pub(crate) struct Sketch<'a> {
    text: Run<'a>,
    times: Times,
    view: View<'a>,
    registers: Option<&'a Registers>,
    has_changed_text: bool,
}

impl<'a> Sketch<'a> {
    /// Fails if the value is no string, or not that of a HyperLogLog.
    pub(crate) fn of(view: View<'a>) -> Result<Self, Error> {
        let Some(written) = view.written() else {
            return Err(if view.has_increments() { Error::NotHyperLogLog } else { Error::WrongType });
        };
        let paged = view.in_pages();
        let has_changed_text = paged.is_some();
        // A sparse string has at most two bytes for each register, so more of a long text need not be copied.
        let bytes = paged.map_or(written.base().into(), |text| text.get(0..3 * DENSE_BYTES).to_vec().into());
        let times = view.names().collect();
        Ok(Sketch { text: Run::decode(bytes)?, times, view, registers: view.registers(), has_changed_text })
    }

    /// Returns the value of a register. `O(log n)`.
    pub(crate) fn get(&self, index: u16) -> u8 {
        let created = self.created().map(|bytes| Run::Listed(bytes.into()).get(index));
        let mut value = created.fold(self.text.get(index), u8::max);
        let Some(registers) = self.registers else { return value };
        let block = block_of(index);
        for time in &self.times {
            let first = registers.first(*time).map(|list| Run::Listed(list[..].into()));
            let versions = registers.versions(*time, block).map(|bytes| run(block, bytes));
            value = first.chain(versions).map(|run| run.get(index)).fold(value, u8::max);
        }
        value
    }

    /// Adds all elements to another HyperLogLog.
    pub(crate) fn add_to(&self, union: &mut HyperLogLog) {
        union.is_dense |= matches!(self.text, Run::Packed(..));
        union.merge(&self.text);
        self.runs().for_each(|run| union.merge(&run));
    }

    pub(crate) fn read(&self) -> HyperLogLog {
        let mut all = HyperLogLog::default();
        self.add_to(&mut all);
        all
    }

    /// Estimates the number of different elements. `O(1)` if only this node's `PFADD` has changed it since the last call.
    pub(crate) fn count(&self) -> i64 {
        let histogram = || self.listed().map_or_else(|| self.read().histogram(), |few| Histogram::of(&few));
        let Some(mut cache) = self.cache() else { return histogram().estimate() };
        let count = cache.get_or_insert_with(|| {
            Box::new(CachedCount { times: self.times.clone(), histogram: histogram(), estimate: None })
        });
        *count.estimate.get_or_insert_with(|| count.histogram.estimate())
    }

    /// Takes the cached count, and changes it for registers that are about to be raised. Each occurs once.
    pub(crate) fn take_count_with(&self, raised: &[Register]) -> Option<Box<CachedCount>> {
        let mut count = self.cache()?.take()?;
        raised.iter().for_each(|(index, value)| count.histogram.change(self.get(*index), *value));
        count.estimate = None;
        Some(count)
    }

    fn cache(&self) -> Option<MutexGuard<'a, Option<Box<CachedCount>>>> {
        let mut cache = self.registers.filter(|_| !self.has_changed_text)?.cache();
        cache.take_if(|count| count.times != self.times);
        Some(cache)
    }

    /// Returns the string; `None` if it is still the one that was set.
    pub(super) fn changed_string(&self) -> Option<Vec<u8>> {
        self.runs().next()?;
        self.listed().and_then(|few| sparse(few.into_iter())).or_else(|| Some(self.read().encode()))
    }

    /// Returns the registers that are not 0, in order, if sorting them is faster than visiting all.
    fn listed(&self) -> Option<RegisterList> {
        let Run::Listed(text) = &self.text else { return None };
        if self.registers.is_some_and(|registers| !registers.is_small()) {
            return None;
        }
        let mut all: RegisterList = entries(text).collect();
        for run in self.runs() {
            let Run::Listed(list) = run else { return None };
            all.extend(entries(&list));
        }
        // The lists may come from a peer.
        all.retain(|(index, value)| usize::from(*index) < REGISTERS && *value > 0);
        keep_highest(&mut all);
        Some(all)
    }

    /// Returns the lists of the registers with which nodes have created the key.
    fn created(&self) -> impl Iterator<Item = &[u8]> {
        self.view.implicit_texts().map(|(_, text)| &*text.bytes).filter(|list| !list.is_empty())
    }

    fn runs(&self) -> impl Iterator<Item = Run<'_>> {
        let first = self.registers.into_iter().flat_map(|registers| registers.parts.first.values());
        let first = first.filter(|(time, _)| self.times.contains(time)).map(|(_, list)| &list[..]);
        let blocks = self.registers.into_iter().flat_map(Registers::blocks);
        let blocks = blocks.filter(|((time, _), _)| self.times.contains(time));
        let raised =
            blocks.flat_map(|((_, index), versions)| versions.values().map(|part| run(*index, part)));
        self.created().chain(first).map(|list| Run::Listed(list.into())).chain(raised)
    }
}

impl View<'_> {
    /// Returns the length of the text. That of a HyperLogLog is estimated, since its string would have to be encoded.
    pub(crate) fn text_size(self) -> usize {
        match self.written().filter(|text| text.is_implicit() && self.large().is_none()) {
            Some(text) => {
                let size = text.base().len() + text.bytes.len() + self.registers().map_or(0, Registers::size);
                size.min(DENSE_BYTES)
            }
            // Pages outlast their text while they are removed in parts.
            None => self.text().map_or(PAGE_BYTES * self.pages().map_or(0, DotMap::len), |text| text.len()),
        }
    }
}

impl Clone for Registers {
    fn clone(&self) -> Self {
        Registers { parts: self.parts.clone(), count: Mutex::default() }
    }
}

impl Newtype for Registers {
    type Inner = Parts;

    fn inner(&self) -> &Parts {
        &self.parts
    }

    fn inner_mut(&mut self) -> &mut Parts {
        self.count = Mutex::default();
        &mut self.parts
    }

    fn into_inner(self) -> Parts {
        self.parts
    }
}

impl Observe for Registers {
    type Diff = Diff<Parts>;

    fn diff(registers: Comparison<'_, Self>) -> Self::Diff {
        Parts::diff(registers.inner())
    }
}
