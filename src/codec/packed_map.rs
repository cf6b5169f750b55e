//! A map that keeps most of its entries in compressed [blocks](block).
//!
//! ```text
//! open                     a b          q r s
//! blocks    [ 32 entries ]     [ 32 ][ 32 ]
//! gaps     0                1      2     3          the open entries before each block, and after the last one
//! ```
//!
//! No open key lies within a block. All blocks have the same length, and a removal leaves a *hole*. So counting
//! blocks and holes gives the index of a key.
//!
//! The rules of a map are those of [`DotMap`]: each change unpacks the entries that it concerns, is made to a plain
//! map, and packs the gaps that have grown long.

mod block;
mod keys;
mod store;

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Bound::Unbounded;
use core::ops::{Range, RangeBounds};

pub use self::block::PackedValue;
use self::block::{Block, LEN};
pub use self::keys::PackedKey;
use super::Pack;
use crate::kernel::unwinding::guarded;
use crate::kernel::{DotMap, DotMapChange, Edit};
use crate::sorted_map::SortedMap;

/// The number of holes at which a block is unpacked, since its entries then take less memory.
const MAX_HOLES: u32 = 24;
/// The length from which on a queue is packed. The entries of a shorter one are soon removed again.
const MIN_QUEUE_LEN: usize = 4_096;

/// A [`DotMap`] for many small values that are written in the order of their [numeric keys](PackedKey), such as a log.
///
/// It keeps the entries around its last writes as they are, and packs the others in blocks of 32. Each value
/// there is compressed against the first one. It has the deltas and the bytes of a `DotMap`, and merges as that does.
///
/// ```
/// use rejoin::codec::{Pack, PackedMap};
/// use rejoin::{LwwRegister, Replica, record};
///
/// record! {
///     #[derive(Codec)]
///     struct Reading {
///         text: LwwRegister<String>,
///     }
/// }
///
/// impl Pack for Reading {
///     fn is_worth_packing(&self) -> bool {
///         self.text.get().is_none_or(|text| text.len() < 500)
///     }
/// }
///
/// let mut log = Replica::<PackedMap<u64, Reading>>::new();
/// for second in 0..1_000 {
///     log.edit(|log| log.entry(second).text.set(format!("temperature: {}", second % 30)));
/// }
///
/// let reading = log.get(&50).unwrap();
/// assert!(reading.is_packed());
/// assert_eq!(reading.peek().text.get().unwrap(), "temperature: 20");
/// ```
///
/// # Cost
///
/// A packed entry takes the bytes in which its key and its value differ from the first ones, and about 15 more.
/// A write is `O(log n)`, amortized. One to a packed key, other than its removal, unpacks its block. Values of more than 1,900 bytes stay as they are, and so
/// do the new entries of a map with fewer than 4,096 from which any was removed.
///
/// # Not for
///
/// Writes in random order, and values that settle, such as counters: most entries would stay unpacked. An operation
/// on the whole map, such as a join or an encoding that is not in slices, unpacks all of it for a moment.
#[derive(Clone)]
pub struct PackedMap<K, S> {
    open: DotMap<K, S>,
    /// The blocks, by their last keys.
    blocks: SortedMap<K, Block<K, S>>,
    holes: SortedMap<K, ()>,
    /// The greatest key that a block has had.
    max_packed: Option<K>,
    /// True once an entry was removed.
    is_queue: bool,
    /// True once a block had a value that settling may change.
    may_settle: bool,
}

impl<K: PackedKey, S: Pack> PackedMap<K, S> {
    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.open.len() + LEN * self.blocks.len() - self.holes.len()
    }

    /// Returns true if there are no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the value of a key. `O(log n)`.
    pub fn get(&self, key: &K) -> Option<PackedValue<'_, S>> {
        self.open.get(key).map(PackedValue::open).or_else(|| Some(self.find(key)?.1))
    }

    /// Returns the keys within `range` and their values, in order. `O(log n)` to begin, and for each block.
    pub fn range(
        &self,
        range: impl RangeBounds<K>,
    ) -> impl DoubleEndedIterator<Item = (K, PackedValue<'_, S>)> {
        let open = self.open.children.indices_of(&range);
        let blocks = self.blocks.indices_of(&range);
        // The block after those whose last keys are in the range may begin in it.
        (blocks.start..=blocks.end).flat_map(move |at| {
            let gap = self.gap(at);
            let before = self.open.children.at(gap.start.max(open.start)..gap.end.min(open.end));
            let packed = self.blocks.iter().nth(at).map(|(_, block)| {
                let start =
                    block.keys().partition_point(|key| !(range.start_bound(), Unbounded).contains(key));
                let end = block.keys().partition_point(|key| (Unbounded, range.end_bound()).contains(key));
                (start..end).filter_map(|at| Some((block.keys().get(at), block.value(at)?)))
            });
            before.map(|(key, value)| (*key, PackedValue::open(value))).chain(packed.into_iter().flatten())
        })
    }

    /// Returns the number of keys for which `is_before` returns true. They must precede all others. `O(log n)`.
    pub fn partition_point(&self, is_before: impl Fn(&K) -> bool) -> usize {
        let blocks = self.blocks.partition_point(&is_before);
        let within =
            self.blocks.iter().nth(blocks).map_or(0, |(_, block)| block.keys().partition_point(&is_before));
        self.open.children.partition_point(&is_before) + LEN * blocks + within
            - self.holes.partition_point(&is_before)
    }

    /// Returns the index of the block with a key and the index in it, and the value.
    fn find(&self, key: &K) -> Option<([usize; 2], PackedValue<'_, S>)> {
        if self.is_after_blocks(key) {
            return None;
        }
        let at = self.blocks.partition_point(|last| last < key);
        let (_, block) = self.blocks.iter().nth(at)?;
        let within = block.keys().partition_point(|other| other < key);
        Some(([at, within], block.value(within).filter(|_| block.keys().get(within) == *key)?))
    }

    /// Returns true if a key follows all that were ever packed. An append then needs no search in the blocks.
    fn is_after_blocks(&self, key: &K) -> bool {
        self.max_packed < Some(*key)
    }

    /// Returns the indices of the open entries in a gap.
    fn gap(&self, at: usize) -> Range<usize> {
        let before = |at: usize| match self.blocks.iter().nth(at) {
            Some((last, _)) => self.open.children.partition_point(|key| key < last),
            None => self.open.len(),
        };
        at.checked_sub(1).map_or(0, before)..before(at)
    }

    /// Returns all entries as a plain map.
    fn whole(&self) -> Cow<'_, DotMap<K, S>> {
        if self.blocks.is_empty() {
            return Cow::Borrowed(&self.open);
        }
        let entries = self.range(..).map(|(key, value)| (key, value.peek().into_owned()));
        Cow::Owned(DotMap { children: SortedMap::from_sorted(entries.collect()) })
    }

    fn into_whole(mut self) -> DotMap<K, S> {
        self.unpack([None, None]);
        self.open
    }

    /// Returns a plain map that has at least the keys of a change.
    fn part<C>(&self, change: &DotMapChange<K, C>) -> Cow<'_, DotMap<K, S>> {
        let keys = change.keys.unordered().iter().map(|(key, _)| key);
        if keys.clone().all(|key| self.find(key).is_none()) {
            return Cow::Borrowed(&self.open);
        }
        let mut children = SortedMap::default();
        for (key, value) in keys.filter_map(|key| Some((key, self.get(key)?))) {
            children.insert(*key, value.peek().into_owned());
        }
        Cow::Owned(DotMap { children })
    }

    /// Changes the entries from one key to another, both included.
    fn modify(&mut self, bounds: [Option<&K>; 2], modify: impl FnOnce(&mut DotMap<K, S>)) {
        let at = self.unpack(bounds);
        modify(&mut self.open);
        self.pack_gap(at);
    }

    /// Changes the entry of a key, in a map that may lack the others. A removal leaves its block packed.
    fn modify_one<R>(&mut self, key: &K, modify: impl FnOnce(&mut DotMap<K, S>) -> R) -> R {
        let len = self.len();
        let result = if let Some((place, value)) = self.find(key).filter(|(_, value)| value.is_packed()) {
            let one = SortedMap::from_sorted(Vec::from([(*key, value.peek().into_owned())]));
            self.punch(key, place);
            let mut maps = (&mut *self, DotMap { children: one });
            // If a part of the value panics, the rest must be in the map.
            let result = guarded(&mut maps, |(_, one)| modify(one), Self::put_back);
            Self::put_back(&mut maps);
            result
        } else {
            modify(self.open_at(key))
        };
        self.is_queue |= self.len() < len;
        result
    }

    fn put_back((map, taken): &mut (&mut Self, DotMap<K, S>)) {
        for (key, value) in core::mem::take(taken).children.into_entries() {
            map.open_at(&key).children.insert(key, value);
        }
    }

    /// Turns a packed entry into a hole.
    fn punch(&mut self, key: &K, [at, within]: [usize; 2]) {
        self.holes.insert(*key, ());
        let mut holes = 0;
        self.blocks.for_each_mut_at(at..at + 1, |_, block| {
            block.holes |= 1 << within;
            holes = block.holes.count_ones();
        });
        if holes >= MAX_HOLES {
            self.unpack([Some(key); 2]);
        }
    }

    fn unpack_keys<C>(&mut self, change: &DotMapChange<K, C>) {
        change.keys.unordered().iter().for_each(|(key, _)| _ = self.unpack([Some(key); 2]));
    }

    /// Unpacks the blocks that reach from one key to another. Returns the gap in which these are then.
    fn unpack(&mut self, [first, last]: [Option<&K>; 2]) -> usize {
        let at = first.map_or(0, |first| self.blocks.partition_point(|last| last < first));
        while let Some((_, block)) = self.blocks.iter().nth(at)
            && last.is_none_or(|last| block.first <= *last)
        {
            let mut index = self.open.children.partition_point(|key| *key < block.first);
            let first_hole = self.holes.partition_point(|key| *key < block.first);
            let unpacked = |value: PackedValue<'_, S>| value.is_packed().then(|| value.peek().into_owned());
            let values: Vec<_> = (0..LEN).map(|at| block.value(at).map(unpacked)).collect();
            let keys: [K; LEN] = core::array::from_fn(|at| block.keys().get(at));
            let mut kept = self.blocks.remove_at(at).1.kept.into_iter();
            for (key, value) in keys.into_iter().zip(values) {
                if let Some(value) = value.and_then(|unpacked| unpacked.or_else(|| kept.next())) {
                    self.open.children.insert_at(index, key, value);
                    index += 1;
                } else {
                    self.holes.remove_at(first_hole);
                }
            }
        }
        at
    }

    /// Packs the far ends of the gap around a key. The next write is likely to be
    /// near, so at least the length of a block stays open on each side.
    fn pack_around(&mut self, key: &K) {
        if self.open.len() < 2 * LEN || self.is_queue && self.len() < MIN_QUEUE_LEN {
            return;
        }
        let index = self.open.children.partition_point(|other| other < key);
        if index < 2 * LEN && self.open.len() - index <= 2 * LEN {
            return;
        }
        let at = self.blocks.partition_point(|last| last < key);
        let gap = self.gap(at);
        let [before, after] = [index - gap.start, gap.end.saturating_sub(index + 1)].map(|len| len / LEN);
        (1..after).for_each(|n| self.pack(gap.end - n * LEN, at));
        (1..before).for_each(|n| self.pack(gap.start, at + n - 1));
    }

    fn pack_gap(&mut self, at: usize) {
        let gap = self.gap(at);
        (0..gap.len() / LEN).for_each(|n| self.pack(gap.start, at + n));
    }

    /// Turns the open entries from an index on into the block with another index.
    fn pack(&mut self, start: usize, at: usize) {
        let (mut block, may_settle) = Block::new(self.open.children.at(start..start + LEN));
        let last = block.keys().get(LEN - 1);
        let (mut kept, mut packed) = (Vec::new(), Vec::with_capacity(LEN));
        // Nothing is dropped before the block is in place, since that may panic. Backwards, few entries move.
        for within in (0..LEN).rev() {
            let (_, value) = self.open.children.remove_at(start + within);
            if block.is_kept(within) { &mut kept } else { &mut packed }.push(value);
        }
        block.kept = kept.into_iter().rev().collect();
        self.max_packed = self.max_packed.max(Some(last));
        self.blocks.insert_at(at, last, block);
        self.may_settle |= may_settle;
    }

    /// Returns the open entries, among which a key belongs then.
    fn open_at(&mut self, key: &K) -> &mut DotMap<K, S> {
        if !self.is_after_blocks(key) {
            self.unpack([Some(key); 2]);
        }
        self.pack_around(key);
        &mut self.open
    }

    fn of(open: DotMap<K, S>) -> Self {
        let mut map = PackedMap { open, ..PackedMap::default() };
        map.pack_gap(0);
        map
    }
}

impl<K: PackedKey, S: Pack> Edit<'_, PackedMap<K, S>> {
    /// Returns a handle to the store under `key`. If there is none, the first write creates it.
    pub fn entry(&mut self, key: K) -> S::Edit<'_> {
        Edit::new(self.state.open_at(&key), &mut *self.change, self.cx).into_entry(key)
    }

    /// Removes everything under `key`. Returns true if there was anything.
    pub fn remove(&mut self, key: &K) -> bool {
        self.state.modify_one(key, |map| Edit::new(map, &mut *self.change, self.cx).remove(key))
    }
}

impl<K, S> Default for PackedMap<K, S> {
    fn default() -> Self {
        PackedMap {
            open: DotMap::default(),
            blocks: SortedMap::default(),
            holes: SortedMap::default(),
            max_packed: None,
            is_queue: false,
            may_settle: false,
        }
    }
}

impl<K: PackedKey, S: Pack + PartialEq> PartialEq for PackedMap<K, S> {
    fn eq(&self, other: &Self) -> bool {
        let [mine, theirs] = [self, other].map(|map| map.range(..).map(|(key, value)| (key, value.peek())));
        self.len() == other.len() && mine.eq(theirs)
    }
}

impl<K: PackedKey, S: Pack + Eq> Eq for PackedMap<K, S> {}

impl<K: PackedKey + fmt::Debug, S: Pack + fmt::Debug> fmt::Debug for PackedMap<K, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.range(..)).finish()
    }
}
