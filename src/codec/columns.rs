//! Stores in columns, with similar data side by side.
//!
//! ```text
//! two maps     { milk: A2 A5, tea: A1 }   { rum: B1 }
//!
//! sizes        2 1                how many keys each map has
//! keys         milk tea rum
//! sizes        2 1 1              how many facts each key has
//! dots         A2 A5 A1 B1        in one row, with the values after them
//! ```

use alloc::vec::Vec;

use smallvec::SmallVec;

use super::collection::read_few;
use super::facts::{FactReader, FactWriter, read_runs, runs};
use super::places::{self, Places, Visit};
use super::range::{self, Changing, Copying, Range};
use super::rows::{self, RowReader, RowWriter};
use super::text_keys::MIN_PACKED_KEYS;
use super::{
    BLOCK, DecodeError, DecodeErrorKind, Element, FactList, Few, Input, Output, Shape, event, few, shape,
};
use crate::blocks::Blocks;
use crate::causality::{Dot, Tag};
use crate::kernel::{Change, DotMap, DotMapChange, DotStore, Dots, DotsChange, Event, Newtype, Settled};
use crate::sorted_map::SortedMap;

/// A store that can be encoded, many at once, with similar data side by side.
///
/// A column of maps has the numbers of their keys, then the keys, then a column of the values. So a
/// set of a million members is a column of one, which contains a column of a million, with all dots
/// in one row.
///
/// [`Newtype`]s are written as their inner store. For structs, `#[derive(Codec)]` inside
/// [`record!`](crate::record) writes the implementation. The functions are hidden, because only
/// this module calls them; the trait serves as a bound.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no binary format",
    label = "`{Self}` cannot be encoded",
    note = "for a record, write `#[derive(Codec)]` on it, inside `record!`",
    note = "for keys and values of a type of your own, declare the type inside `rejoin::element!`",
    note = "`&str` can be encoded but not decoded: write `String`"
)]
pub trait Columns: DotStore {
    /// Describes the type.
    #[doc(hidden)]
    fn shape(shape: &mut Shape);

    /// Writes some stores, at most 1,024.
    #[doc(hidden)]
    fn write_column(stores: &[&Self], writer: &mut FactWriter<'_, '_>);

    /// Reads `n` stores, and passes them on one by one.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not what `write_column` writes.
    #[doc(hidden)]
    fn read_column(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self),
    ) -> Result<(), DecodeError>;

    /// Writes some changes, at most 1,024.
    #[doc(hidden)]
    fn write_changes(changes: &[&Self::Change], writer: &mut FactWriter<'_, '_>);

    /// Reads `n` changes, and passes them on one by one.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not what `write_changes` writes.
    #[doc(hidden)]
    fn read_changes(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self::Change),
    ) -> Result<(), DecodeError>;

    /// Writes the change of a single event.
    #[doc(hidden)]
    fn write_event(change: &Self::Change, out: &mut Output<'_>);

    /// Reads the change of the event `dot`.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not what `write_event` writes.
    #[doc(hidden)]
    fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<Self::Change, DecodeError>;

    /// Adds all live facts to a list.
    #[doc(hidden)]
    fn list_facts(&self, list: &mut FactList);

    /// Returns true if the store can be cut into ranges: it has no sequences, trees or unknown
    /// fields, and at most `depth` levels of records. The next seven functions require that.
    #[doc(hidden)]
    fn has_ranges(_depth: u32) -> bool {
        false
    }

    /// Returns a copy of the selected facts in a range.
    #[doc(hidden)]
    fn copy_range(&self, _: Range<'_>, _: &mut Copying<'_>) -> Self {
        unreachable!("the store has no ranges")
    }

    /// Changes the facts in a range. `other` has no facts outside of it.
    #[doc(hidden)]
    fn merge_range(&mut self, _other: Self, _: Range<'_>, _: &mut Changing<'_>) {
        unreachable!("the store has no ranges")
    }

    /// Writes the store as a [row](super::rows).
    #[doc(hidden)]
    fn write_row(&self, _: &mut RowWriter) {
        unreachable!("the store has no ranges")
    }

    /// Reads a row.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if a key or value refuses the bytes that it has written.
    #[doc(hidden)]
    fn read_row(_: &mut RowReader<'_>) -> Result<Self, DecodeError> {
        unreachable!("the store has no ranges")
    }

    /// Adds the places that a change touches, and at which settling combines or drops facts.
    #[doc(hidden)]
    #[inline]
    fn find_places(_: &Self::Change, _: &mut Places) {}

    /// Returns false if settling cannot change one of those places as it is now.
    #[doc(hidden)]
    fn may_settle_place(&self, _: &mut Input<'_>) -> bool {
        true
    }

    /// Settles one of those places.
    #[doc(hidden)]
    fn settle_place(&mut self, _: &mut Visit<'_>) {}
}

/// Writes the number of parts of each whole, and then all parts, block by block.
fn write_parts<'a, T: 'a>(
    wholes: impl ExactSizeIterator<Item = &'a Blocks<T>> + Clone,
    writer: &mut FactWriter<'_, '_>,
    mut write: impl FnMut(&[&'a T], &mut FactWriter<'_, '_>),
) {
    runs(wholes.clone().map(|parts| parts.len() as u64), writer.out);
    let mut block = Few::new();
    let mut push = |part| {
        block.push(part);
        if block.len() == BLOCK {
            write(&block, writer);
            block.clear();
        }
    };
    for whole in wholes {
        // The usual case, which needs no iterator.
        match whole.only() {
            Some(part) => push(part),
            None => whole.iter().for_each(&mut push),
        }
    }
    if !block.is_empty() {
        write(&block, writer);
    }
}

/// The parts of a whole: nearly always one.
type Parts<T> = SmallVec<T, 1>;

/// A single part gets no spare room.
fn into_vec<T>(parts: Parts<T>) -> Vec<T> {
    if parts.spilled() {
        return parts.into_vec();
    }
    let mut one = Vec::with_capacity(1);
    one.extend(parts);
    one
}

/// Assembles wholes from parts as they are read.
struct Wholes<'a, T> {
    /// The number of parts of the present whole, and of those after it.
    size: Option<u64>,
    sizes: core::slice::Iter<'a, u64>,
    parts: Parts<T>,
    take: &'a mut dyn FnMut(Parts<T>),
}

impl<'a, T> Wholes<'a, T> {
    fn new(sizes: &'a [u64], take: &'a mut dyn FnMut(Parts<T>)) -> Self {
        let mut sizes = sizes.iter();
        let size = sizes.next().copied();
        let mut wholes = Wholes { size: None, sizes, parts: Parts::new(), take };
        wholes.begin(size);
        wholes.hand_on();
        wholes
    }

    #[inline]
    fn begin(&mut self, size: Option<u64>) {
        self.size = size;
        // The exact size, because that is what was charged.
        if let Some(size @ 2..) = size {
            self.parts.reserve_exact(in_memory(size));
        }
    }

    /// Returns the part before the next one, unless that is the first of its whole.
    fn last(&self) -> Option<&T> {
        self.parts.last()
    }

    fn push(&mut self, part: T) {
        self.parts.push(part);
        self.hand_on();
    }

    fn hand_on(&mut self) {
        // Wholes without parts are complete as soon as they begin.
        while self.size == Some(self.parts.len() as u64) {
            (self.take)(core::mem::take(&mut self.parts));
            let next = self.sizes.next().copied();
            self.begin(next);
        }
    }
}

/// Reads the number of parts of each of `n` wholes.
fn read_sizes(n: usize, input: &mut Input<'_>) -> Result<Few<u64>, DecodeError> {
    let sizes: Few<u64> = read_runs(n, input)?;
    sizes.iter().try_for_each(|size| input.allow(*size))?;
    Ok(sizes)
}

/// Charges the memory of wholes with several parts; a single part is stored inline.
fn room_for_more<T>(sizes: &[u64], input: &mut Input<'_>) -> Result<(), DecodeError> {
    sizes
        .iter()
        .filter(|size| **size > 1)
        .try_for_each(|size| input.room::<T>(in_memory(*size).saturating_add(1)))
}

/// Returns the size as a length, which is too large to allocate if it does not fit.
fn in_memory(size: u64) -> usize {
    usize::try_from(size).unwrap_or(usize::MAX)
}

/// Returns the number of parts in each block.
fn blocks(sizes: &[u64]) -> impl Iterator<Item = usize> {
    // `read_sizes` has counted these against `Limits::elements`, so their sum cannot overflow.
    let mut left: u64 = sizes.iter().sum();
    core::iter::from_fn(move || {
        let block = usize::try_from(left).map_or(BLOCK, |left| left.min(BLOCK));
        left -= block as u64;
        (block > 0).then_some(block)
    })
}

/// Writes keys and their values.
fn write_entries<'a, K: Element + 'a, C: 'a, I: ExactSizeIterator<Item = (&'a K, &'a C)>>(
    maps: impl ExactSizeIterator<Item = I> + Clone,
    writer: &mut FactWriter<'_, '_>,
    write: fn(&[&C], &mut FactWriter<'_, '_>),
) {
    runs(maps.clone().map(|map| map.len() as u64), writer.out);
    let is_packed =
        !writer.out.is_compact() && maps.clone().map(|map| map.len() as u64).sum::<u64>() >= MIN_PACKED_KEYS;
    let (mut keys, mut children) = (Few::new(), Few::new());
    for map in maps {
        let mut previous = None;
        for (key, child) in map {
            keys.push((previous.replace(key), key));
            children.push(child);
            if children.len() == BLOCK {
                write_keys(&keys, is_packed, writer.out);
                write(&children, writer);
                keys.clear();
                children.clear();
                // The reader drops the keys of a block once it has their values.
                previous = None;
            }
        }
    }
    if !children.is_empty() {
        write_keys(&keys, is_packed, writer.out);
        write(&children, writer);
    }
}

/// Writes the keys of a block. Each has the previous one of its map beside it.
fn write_keys<K: Element>(keys: &[(Option<&K>, &K)], is_packed: bool, out: &mut Output<'_>) {
    if !is_packed || !K::write_packed_keys(&mut keys.iter().map(|(_, key)| *key), out) {
        for (previous, key) in keys {
            key.write_key(*previous, out);
        }
    }
}

/// Reads the keys of a block, and checks that those of each map ascend.
fn read_keys<K: Element + Ord>(
    n: usize,
    is_packed: bool,
    are_first: &mut dyn Iterator<Item = bool>,
    input: &mut Input<'_>,
) -> Result<Few<K>, DecodeError> {
    let packed = if is_packed { K::read_packed_keys(n, input)? } else { Vec::new() };
    let mut keys = if packed.is_empty() { Few::with_capacity(n) } else { Few::from_vec(packed) };
    for (at, is_first) in (0..n).zip(are_first) {
        let previous = at.checked_sub(1).filter(|_| !is_first);
        if at == keys.len() {
            keys.push(K::read_key(previous.map(|previous| &keys[previous]), input)?);
        }
        input.check(previous.is_none_or(|previous| keys[previous] < keys[at]), DecodeErrorKind::Order)?;
    }
    Ok(keys)
}

/// Reads stores or changes, and passes them on.
type Read<C> = fn(usize, &mut FactReader<'_, '_>, &mut dyn FnMut(C)) -> Result<(), DecodeError>;

/// Reads keys and their values, none of which may be empty. Their memory has been charged.
fn read_entries<K: Element + Ord + Clone, C>(
    sizes: &[u64],
    reader: &mut FactReader<'_, '_>,
    read: Read<C>,
    is_empty: fn(&C) -> bool,
    take: &mut dyn FnMut(Vec<(K, C)>),
) -> Result<(), DecodeError> {
    let is_packed = !reader.input.is_compact() && sizes.iter().sum::<u64>() >= MIN_PACKED_KEYS;
    let mut are_first = sizes.iter().flat_map(|size| (0..*size).map(|n| n == 0));
    let mut take = |pairs| take(into_vec(pairs));
    let mut wholes = Wholes::new(sizes, &mut take);
    for block in blocks(sizes) {
        reader.input.room::<K>(block)?;
        let keys: Few<K> = read_keys(block, is_packed, &mut are_first, reader.input)?;
        // The first key may belong to the same map as the last one of the previous block.
        let is_ascending = wholes.last().zip(keys.first()).is_none_or(|((last, _), first)| last < first);
        reader.input.check(is_ascending, DecodeErrorKind::Order)?;
        let mut keys = keys.into_iter();
        // The callback of a column cannot fail, so it records an error for the check after it.
        let mut is_sound = true;
        read(block, reader, &mut |child| {
            // A key with an empty store means the same as no key, and would be a second form.
            is_sound &= !is_empty(&child);
            wholes.push((keys.next().expect("a child for each key"), child));
        })?;
        reader.input.check(is_sound, DecodeErrorKind::Empty)?;
        // The keys are in their maps now, whose memory was charged before.
        reader.input.release::<K>(block);
    }
    Ok(())
}

impl<V: Element + Clone + Eq> Columns for Dots<V> {
    fn has_ranges(_: u32) -> bool {
        true
    }

    fn copy_range(&self, range: Range<'_>, walk: &mut Copying<'_>) -> Self {
        range::copy_dots(self, range, walk)
    }

    fn merge_range(&mut self, other: Self, range: Range<'_>, walk: &mut Changing<'_>) {
        range::merge_dots(self, other, range, walk);
    }

    fn write_row(&self, writer: &mut RowWriter) {
        rows::write_dots(self, writer);
    }

    fn read_row(reader: &mut RowReader<'_>) -> Result<Self, DecodeError> {
        rows::read_dots(reader)
    }

    fn may_settle_place(&self, _: &mut Input<'_>) -> bool {
        self.len() > 1
    }

    fn list_facts(&self, list: &mut FactList) {
        self.facts.iter().for_each(|(tag, value)| list.push(*tag, |out| value.write(out)));
    }

    fn shape(shape: &mut Shape) {
        shape.code(shape::DOTS);
        V::shape(shape);
    }

    fn write_column(stores: &[&Self], writer: &mut FactWriter<'_, '_>) {
        write_parts(stores.iter().map(|dots| &dots.facts), writer, |block, writer| {
            let dots = few(block.iter().map(|(tag, _)| writer.tag(*tag)));
            writer.dots(&dots);
            V::write_column(block.iter().map(|(_, value)| value), writer.out);
        });
    }

    fn read_column(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self),
    ) -> Result<(), DecodeError> {
        let sizes = read_sizes(n, reader.input)?;
        room_for_more::<(Tag, V)>(&sizes, reader.input)?;
        let mut take = |facts: Parts<(Tag, V)>| take(Dots { facts: facts.into() });
        let mut wholes = Wholes::new(&sizes, &mut take);
        for block in blocks(&sizes) {
            let mut tags = reader.events(block)?.into_iter();
            // The receiver below cannot return an error, so the order is checked after it.
            let mut is_sorted = true;
            V::read_column(block, reader.input, &mut |value| {
                let tag = tags.next().expect("a value for each tag");
                is_sorted &= wholes.last().is_none_or(|(before, _)| *before < tag);
                wholes.push((tag, value));
            })?;
            reader.input.check(is_sorted, DecodeErrorKind::Order)?;
        }
        Ok(())
    }

    fn write_changes(changes: &[&DotsChange<V>], writer: &mut FactWriter<'_, '_>) {
        write_parts(changes.iter().map(|change| &change.events), writer, |events, writer| {
            let dots = few(events.iter().map(|event| writer.dot(event.dot)));
            writer.dots(&dots);
            bool::write_column(
                events.iter().map(|event| if event.add.is_some() { &true } else { &false }),
                writer.out,
            );
            V::write_column(events.iter().filter_map(|event| event.add.as_ref()), writer.out);
            runs(events.iter().map(|event| event.kills.len() as u64), writer.out);
            let mut kills = Few::with_capacity(events.iter().map(|event| event.kills.len()).sum());
            events.iter().flat_map(|event| &event.kills).for_each(|dot| kills.push(writer.dot(*dot)));
            kills.chunks(BLOCK).for_each(|block| writer.dots(block));
        });
    }

    fn read_changes(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(DotsChange<V>),
    ) -> Result<(), DecodeError> {
        let sizes = read_sizes(n, reader.input)?;
        room_for_more::<Event<V>>(&sizes, reader.input)?;
        let mut take = |events: Parts<Event<V>>| take(DotsChange::new(events.into()));
        let mut wholes = Wholes::new(&sizes, &mut take);
        for block in blocks(&sizes) {
            // The events of a block are collected here before they move into their wholes.
            reader.input.room::<Event<V>>(block)?;
            let dots = reader.events(block)?.into_iter().map(|tag| reader.full(tag));
            let mut events: Few<Event<V>> =
                few(dots.map(|dot| Event { dot, add: None, kills: SmallVec::new() }));
            let adds = read_few::<bool>(block, reader.input)?;
            // The column of values has no gaps for events that add nothing.
            let mut adding = events.iter_mut().zip(&adds).filter(|(_, adds)| **adds);
            let values = adds.iter().filter(|adds| **adds).count();
            V::read_column(values, reader.input, &mut |value| {
                adding.next().expect("a value for each that adds").0.add = Some(value);
            })?;
            reader.input.release::<bool>(block);
            read_kills(&mut events, reader)?;
            reader.input.release::<Event<V>>(block);
            for event in events {
                let is_sorted = wholes.last().is_none_or(|before: &Event<V>| before.dot < event.dot);
                reader.input.check(is_sorted, DecodeErrorKind::Order)?;
                wholes.push(event);
            }
        }
        Ok(())
    }

    fn write_event(change: &DotsChange<V>, out: &mut Output<'_>) {
        debug_assert_eq!(change.events.len(), 1);
        change.events().for_each(|event| event::write(event, out));
    }

    fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<DotsChange<V>, DecodeError> {
        Ok(DotsChange::new(Blocks::one(event::read(dot, input)?)))
    }
}

/// Reads the kills of a block of events.
fn read_kills<V>(events: &mut [Event<V>], reader: &mut FactReader<'_, '_>) -> Result<(), DecodeError> {
    let sizes = read_sizes(events.len(), reader.input)?;
    // A single kill is stored inline, so only longer lists take memory of their own.
    room_for_more::<Dot>(&sizes, reader.input)?;
    for (event, size) in events.iter_mut().zip(&sizes).filter(|(_, size)| **size > 1) {
        event.kills.reserve_exact(in_memory(*size));
    }
    // The kills of all events are in one row, so each is assigned to its event again.
    let mut killers = (0..).zip(&sizes).flat_map(|(at, size)| (0..*size).map(move |_| at));
    for block in blocks(&sizes) {
        // An event can kill a fact that has not arrived yet, so these dots need not have been seen.
        for (tag, killer) in reader.dots(block)?.into_iter().zip(killers.by_ref()) {
            let (dot, event) = (reader.full(tag), &mut events[killer]);
            reader.input.check(event.kills.last().is_none_or(|last| *last < dot), DecodeErrorKind::Order)?;
            reader.input.check(dot != event.dot, DecodeErrorKind::Twice)?;
            event.kills.push(dot);
        }
    }
    Ok(())
}

impl<K: Element + Ord + Clone, S: Columns> Columns for DotMap<K, S> {
    fn has_ranges(depth: u32) -> bool {
        S::has_ranges(depth)
    }

    fn copy_range(&self, range: Range<'_>, walk: &mut Copying<'_>) -> Self {
        range::copy_map(self, range, walk)
    }

    fn merge_range(&mut self, other: Self, range: Range<'_>, walk: &mut Changing<'_>) {
        range::merge_map(self, other, range, walk);
    }

    fn write_row(&self, writer: &mut RowWriter) {
        rows::write_map(self, writer);
    }

    fn read_row(reader: &mut RowReader<'_>) -> Result<Self, DecodeError> {
        rows::read_map(reader)
    }

    #[inline]
    fn find_places(change: &Self::Change, found: &mut Places) {
        places::find_in_map::<K, S>(change, found);
    }

    fn may_settle_place(&self, place: &mut Input<'_>) -> bool {
        // The place ends here if this map is within a type that combines its own facts.
        let Ok(key) = K::read(place) else { return true };
        self.get(&key).is_some_and(|child| child.may_settle_place(place))
    }

    fn settle_place(&mut self, visit: &mut Visit<'_>) {
        if let Ok(key) = K::read(&mut visit.place) {
            places::settle_child(self, &key, visit);
        }
    }

    fn list_facts(&self, list: &mut FactList) {
        self.children.values().for_each(|child| child.list_facts(list));
    }

    fn shape(shape: &mut Shape) {
        shape.code(shape::DOT_MAP);
        K::shape(shape);
        S::shape(shape);
    }

    fn write_column(stores: &[&Self], writer: &mut FactWriter<'_, '_>) {
        write_entries(stores.iter().map(|map| map.children.iter()), writer, S::write_column);
    }

    fn read_column(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self),
    ) -> Result<(), DecodeError> {
        let sizes = read_sizes(n, reader.input)?;
        sizes.iter().try_for_each(|size| reader.input.hold(SortedMap::<K, S>::bytes_of(in_memory(*size))))?;
        // The pairs of one map at a time are held beside the tree that is built from them.
        let largest = in_memory(sizes.iter().copied().max().unwrap_or(0));
        reader.input.room::<(K, S)>(largest)?;
        read_entries(&sizes, reader, S::read_column, S::is_empty, &mut |pairs| {
            take(DotMap { children: SortedMap::from_sorted(pairs) });
        })?;
        reader.input.release::<(K, S)>(largest);
        Ok(())
    }

    fn write_changes(changes: &[&Self::Change], writer: &mut FactWriter<'_, '_>) {
        write_entries(changes.iter().map(|change| change.keys.iter()), writer, S::write_changes);
    }

    fn read_changes(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self::Change),
    ) -> Result<(), DecodeError> {
        let sizes = read_sizes(n, reader.input)?;
        sizes.iter().try_for_each(|size| reader.input.room::<(K, S::Change)>(in_memory(*size)))?;
        read_entries(&sizes, reader, S::read_changes, <S::Change as Change>::is_empty, &mut |pairs| {
            take(DotMapChange::new(pairs.into()));
        })
    }

    fn write_event(change: &Self::Change, out: &mut Output<'_>) {
        // An event changes one place, so each map on the way there has one key.
        debug_assert_eq!(change.keys.iter().len(), 1);
        for (key, change) in change.keys.iter() {
            key.write(out);
            S::write_event(change, out);
        }
    }

    fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<Self::Change, DecodeError> {
        let (key, change) = (K::read(input)?, S::read_event(dot, input)?);
        Ok(DotMapChange::of_one(key, change))
    }
}

#[diagnostic::do_not_recommend]
impl<T: Newtype<Inner: Columns>> Columns for T {
    fn has_ranges(depth: u32) -> bool {
        T::Inner::has_ranges(depth)
    }

    fn copy_range(&self, range: Range<'_>, walk: &mut Copying<'_>) -> Self {
        range::copy_newtype(self, range, walk)
    }

    fn merge_range(&mut self, other: Self, range: Range<'_>, walk: &mut Changing<'_>) {
        range::merge_newtype(self, other, range, walk);
    }

    fn write_row(&self, writer: &mut RowWriter) {
        rows::write_newtype(self, writer);
    }

    fn read_row(reader: &mut RowReader<'_>) -> Result<Self, DecodeError> {
        rows::read_newtype(reader)
    }

    #[inline]
    fn find_places(change: &Self::Change, found: &mut Places) {
        places::find_in_newtype::<T>(change, found);
    }

    fn may_settle_place(&self, place: &mut Input<'_>) -> bool {
        T::SETTLED == Settled::Dropped || self.inner().may_settle_place(place)
    }

    fn settle_place(&mut self, visit: &mut Visit<'_>) {
        places::settle_newtype(self, visit);
    }

    fn list_facts(&self, list: &mut FactList) {
        match T::SETTLED {
            Settled::Kept => self.inner().list_facts(list),
            Settled::Combined | Settled::Dropped => list.push_settled(self),
        }
    }

    fn shape(shape: &mut Shape) {
        T::Inner::shape(shape);
    }

    fn write_column(stores: &[&Self], writer: &mut FactWriter<'_, '_>) {
        T::Inner::write_column(&few(stores.iter().map(|store| store.inner())), writer);
    }

    fn read_column(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self),
    ) -> Result<(), DecodeError> {
        T::Inner::read_column(n, reader, &mut |inner| {
            let mut store = T::default();
            *store.inner_mut() = inner;
            take(store);
        })
    }

    fn write_changes(changes: &[&Self::Change], writer: &mut FactWriter<'_, '_>) {
        T::Inner::write_changes(changes, writer);
    }

    fn read_changes(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self::Change),
    ) -> Result<(), DecodeError> {
        T::Inner::read_changes(n, reader, take)
    }

    fn write_event(change: &Self::Change, out: &mut Output<'_>) {
        T::Inner::write_event(change, out);
    }

    fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<Self::Change, DecodeError> {
        T::Inner::read_event(dot, input)
    }
}
