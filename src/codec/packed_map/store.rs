//! A [`PackedMap`] as a store. Each function passes the entries that it needs to that of [`DotMap`].

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::ops::Bound;

use super::{PackedKey, PackedMap};
use crate::causality::{Dot, Names, Version};
use crate::codec::places::{self, Places, Visit};
use crate::codec::range::{self, Changing, Copying, Range};
use crate::codec::{
    Columns, DecodeError, Element, FactList, FactReader, FactWriter, Input, Output, Pack, RowReader,
    RowWriter, Shape, few,
};
use crate::kernel::observe::{Observe, Shown};
use crate::kernel::{
    Applying, Capturing, Change, Comparison, DotMap, DotMapChange, DotStore, Earlier, Edit, EditContext,
    Editable, Merging, Reverting, Selection, Settled, Settling, Translation,
};

impl<K, S: Editable> Editable for PackedMap<K, S> {
    type Change = DotMapChange<K, S::Change>;
    type Edit<'a>
        = Edit<'a, Self>
    where
        K: 'a,
        S: 'a;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

impl<K: PackedKey, S: Pack> DotStore for PackedMap<K, S> {
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn is_present(&self) -> bool {
        self.open.is_present() || self.range(..).any(|(_, value)| value.peek().is_present())
    }

    fn clear(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        self.modify([None, None], |all| all.clear(change, cx));
    }

    fn apply(&mut self, change: Self::Change, applying: &mut Applying<'_>) {
        for (key, change) in change.keys {
            self.modify_one(&key, |map| map.apply(DotMapChange::of_one(key, change), applying));
        }
    }

    fn merge(&mut self, other: Cow<'_, Self>, merging: &Merging<'_>, dead: &mut Self::Change) {
        let other = match other {
            Cow::Borrowed(other) => other.whole(),
            Cow::Owned(other) => Cow::Owned(other.into_whole()),
        };
        self.modify([None, None], |all| all.merge(other, merging, dead));
    }

    fn same(&self, other: &Self, naming: &Translation<'_>) -> bool {
        let mut pairs = self.range(..).zip(other.range(..));
        self.len() == other.len() && pairs.all(|((k, a), (q, b))| k == q && a.peek().same(&b.peek(), naming))
    }

    fn export(&self, names: &Names, wanted: &Selection<'_>) -> Self::Change {
        let changes = self.range(..).map(|(key, value)| (key, value.peek().export(names, wanted)));
        let changes = changes.filter(|(_, change)| !change.is_empty());
        DotMapChange::new(changes.collect())
    }

    fn prune(&mut self, gone: &Selection<'_>) {
        // Each settling ends with this, to remove the values that it has emptied.
        if gone.is_empty() && !self.may_settle {
            return self.open.prune(gone);
        }
        self.modify([None, None], |all| all.prune(gone));
    }

    fn settle(&mut self, settling: &Settling) {
        if !self.may_settle {
            return self.open.settle(settling);
        }
        self.modify([None, None], |all| all.settle(settling));
    }

    fn keeps_rule(change: &Self::Change, cx: &EditContext<'_>, settled: Settled) -> bool {
        DotMap::<K, S>::keeps_rule(change, cx, settled)
    }

    fn undo(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        self.unpack_keys(change);
        self.open.undo(change, cx);
    }

    fn before(&self, change: &Self::Change, earlier: &Earlier<'_>) -> Self {
        PackedMap { open: self.part(change).before(change, earlier), ..PackedMap::default() }
    }

    fn note_presence(&self, change: &mut Self::Change) {
        self.part(change).note_presence(change);
    }

    fn tidy(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        // A handle that has written nothing may have left an empty place, which a later write has packed.
        for (key, _) in change.keys.unordered().iter().filter(|(_, change)| !change.is_solid()) {
            if self.find(key).is_some() {
                self.unpack([Some(key); 2]);
            }
        }
        self.open.tidy(change, cx);
    }

    fn capture(&self, change: &mut Self::Change, inverse: &mut Self::Change, capturing: Capturing<'_>) {
        self.part(change).capture(change, inverse, capturing);
    }

    fn witness(&self, names: &Names, own: &Version) -> Option<Self::Change> {
        self.whole().witness(names, own)
    }

    fn expired(&self, names: &Names, before: u32) -> Self::Change {
        self.whole().expired(names, before)
    }

    fn revert(edit: &mut Edit<'_, Self>, inverse: Self::Change, reverting: &mut Reverting<'_>) {
        edit.state.unpack_keys(&inverse);
        DotMap::revert(&mut Edit::new(&mut edit.state.open, &mut *edit.change, edit.cx), inverse, reverting);
    }
}

impl<K: PackedKey + Shown, S: Pack + Observe> Observe for PackedMap<K, S> {
    type Diff = <DotMap<K, S> as Observe>::Diff;

    fn diff(data: Comparison<'_, Self>) -> Self::Diff {
        let Comparison { before, after, change, names } = data;
        let [before, after] =
            [before, after].map(|map| change.map_or_else(|| map.whole(), |it| map.part(it)));
        DotMap::diff(Comparison { before: &*before, after: &*after, change, names })
    }

    fn apply_observed(&mut self, change: Self::Change, applying: &mut Applying<'_>) -> Self::Diff {
        let apply = |(key, change): (K, _)| {
            self.modify_one(&key, |map| map.apply_observed(DotMapChange::of_one(key, change), applying))
        };
        change.keys.into_iter().flat_map(apply).collect()
    }
}

impl<K: Element + PackedKey, S: Pack> Columns for PackedMap<K, S> {
    fn shape(shape: &mut Shape) {
        DotMap::<K, S>::shape(shape);
    }

    fn write_column(stores: &[&Self], writer: &mut FactWriter<'_, '_>) {
        let maps: Vec<_> = stores.iter().map(|store| store.whole()).collect();
        DotMap::write_column(&few(maps.iter().map(|map| &**map)), writer);
    }

    fn read_column(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self),
    ) -> Result<(), DecodeError> {
        DotMap::read_column(n, reader, &mut |map| take(PackedMap::of(map)))
    }

    fn write_changes(changes: &[&Self::Change], writer: &mut FactWriter<'_, '_>) {
        DotMap::<K, S>::write_changes(changes, writer);
    }

    fn read_changes(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self::Change),
    ) -> Result<(), DecodeError> {
        DotMap::<K, S>::read_changes(n, reader, take)
    }

    fn write_event(change: &Self::Change, out: &mut Output<'_>) {
        DotMap::<K, S>::write_event(change, out);
    }

    fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<Self::Change, DecodeError> {
        DotMap::<K, S>::read_event(dot, input)
    }

    fn list_facts(&self, list: &mut FactList) {
        self.range(..).for_each(|(_, value)| value.peek().list_facts(list));
    }

    fn has_ranges(depth: u32) -> bool {
        S::has_ranges(depth)
    }

    fn copy_range(&self, range: Range<'_>, walk: &mut Copying<'_>) -> Self {
        let bounds = range.bounds::<K>();
        let entries = self.range((bounds[0].map_or(Bound::Unbounded, Bound::Included), Bound::Unbounded));
        let open = range::copy_entries(entries.map(|(key, value)| (key, value.peek())), &bounds, range, walk);
        PackedMap { open, ..PackedMap::default() }
    }

    fn merge_range(&mut self, other: Self, range: Range<'_>, walk: &mut Changing<'_>) {
        let other = other.into_whole();
        if other.is_empty() && (walk.only_adds() || walk.only_settles() && !self.may_settle) {
            return self.open.merge_range(other, range, walk);
        }
        // The range of an addition may be everything, and a hostile slice may have keys outside of its range.
        let mut bounds = [other.iter().next(), other.iter().next_back()].map(|end| Some(*end?.0));
        if !walk.only_adds() {
            let ([first, last], [min, max]) = (range.bounds::<K>(), bounds);
            let first = first.map(|first| min.into_iter().fold(first, K::min));
            bounds = [first, last.map(|last| max.into_iter().fold(last, K::max))];
        }
        self.modify(bounds.each_ref().map(Option::as_ref), |open| open.merge_range(other, range, walk));
    }

    fn write_row(&self, writer: &mut RowWriter) {
        self.whole().write_row(writer);
    }

    fn read_row(reader: &mut RowReader<'_>) -> Result<Self, DecodeError> {
        DotMap::read_row(reader).map(PackedMap::of)
    }

    #[inline]
    fn find_places(change: &Self::Change, found: &mut Places) {
        DotMap::<K, S>::find_places(change, found);
    }

    fn settle_place(&mut self, visit: &mut Visit<'_>) {
        if let Ok(key) = K::read(&mut visit.place) {
            places::settle_child(self.open_at(&key), &key, visit);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::range::Rule;
    use crate::{Codec, MvRegister, Replica, record};

    record! {
        #[derive(Codec)]
        struct Line {
            text: MvRegister<u16>,
        }
    }

    impl Pack for Line {
        fn is_worth_packing(&self) -> bool {
            !self.text.values().eq(&[7])
        }
    }

    #[test]
    fn a_key_outside_of_the_range_of_its_slice_keeps_the_order() {
        let mut log = Replica::<PackedMap<u16, Line>>::new();
        log.edit(|log| (0..300).for_each(|key| log.entry(key).text.set(key)));
        let (mut mine, names) = (PackedMap::clone(&log), log.state().names());
        let mut slice = PackedMap::default();
        slice.open.children.insert(150, log.get(&299).unwrap().peek().into_owned());
        let range = Range { from: &[], to: &[10_u16.encode()] };
        let mut plain = mine.whole().into_owned();
        plain.merge_range(slice.open.clone(), range, &mut Changing::new(names, Rule::Remove, None));
        mine.merge_range(slice, range, &mut Changing::new(names, Rule::Remove, None));
        assert!(mine.range(..).map(|(key, _)| key).eq(plain.iter().map(|(key, _)| *key)));
        assert_eq!(mine.len(), plain.len());
        assert!(!mine.may_settle, "a value that is kept does not settle either");
    }
}
