//! Boxed parts, encoded as their content. A missing one is encoded as an empty store.

use alloc::boxed::Box;

use super::places::{self, Places, Visit};
use super::range::{self, Changing, Copying, Range};
use super::rows::{self, RowReader, RowWriter};
use super::{Columns, DecodeError, FactList, FactReader, FactWriter, Input, Output, Shape, few};
use crate::causality::Dot;
use crate::kernel::{Boxed, BoxedChange, Change};

impl<S: Columns> Columns for Boxed<S> {
    fn has_ranges(depth: u32) -> bool {
        S::has_ranges(depth)
    }

    fn copy_range(&self, range: Range<'_>, walk: &mut Copying<'_>) -> Self {
        range::copy_boxed(self, range, walk)
    }

    fn merge_range(&mut self, other: Self, range: Range<'_>, walk: &mut Changing<'_>) {
        range::merge_boxed(self, other, range, walk);
    }

    fn write_row(&self, writer: &mut RowWriter) {
        rows::write_boxed(self, writer);
    }

    fn read_row(reader: &mut RowReader<'_>) -> Result<Self, DecodeError> {
        rows::read_boxed(reader)
    }

    #[inline]
    fn find_places(change: &Self::Change, found: &mut Places) {
        if let Some(change) = change.get() {
            S::find_places(change, found);
        }
    }

    fn may_settle_place(&self, place: &mut Input<'_>) -> bool {
        self.get().is_some_and(|content| content.may_settle_place(place))
    }

    fn settle_place(&mut self, visit: &mut Visit<'_>) {
        places::settle_boxed(self, visit);
    }

    fn list_facts(&self, list: &mut FactList) {
        self.get().into_iter().for_each(|content| content.list_facts(list));
    }

    fn shape(shape: &mut Shape) {
        S::shape(shape);
    }

    fn write_column(stores: &[&Self], writer: &mut FactWriter<'_, '_>) {
        // A missing part is written as an empty one, so the bytes are those of the content alone.
        let nothing = S::default();
        S::write_column(&few(stores.iter().map(|boxed| boxed.get().unwrap_or(&nothing))), writer);
    }

    fn read_column(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self),
    ) -> Result<(), DecodeError> {
        // Each content has a box of its own. The room for empty ones is refunded below.
        reader.input.room::<S>(n)?;
        let mut empty = 0;
        S::read_column(n, reader, &mut |content| {
            let is_empty = content.is_empty();
            empty += usize::from(is_empty);
            // An empty content takes no memory, as in a replica that has never written it.
            take(Boxed { content: (!is_empty).then(|| Box::new(content)) });
        })?;
        reader.input.release::<S>(empty);
        Ok(())
    }

    fn write_changes(changes: &[&Self::Change], writer: &mut FactWriter<'_, '_>) {
        if let [only] = changes
            && let Some(change) = only.get()
        {
            return S::write_changes(&[change], writer);
        }
        let nothing = S::Change::default();
        S::write_changes(&few(changes.iter().map(|change| change.get().unwrap_or(&nothing))), writer);
    }

    fn read_changes(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self::Change),
    ) -> Result<(), DecodeError> {
        reader.input.room::<S::Change>(n)?;
        let mut empty = 0;
        S::read_changes(n, reader, &mut |change| {
            empty += usize::from(change.is_empty());
            take(BoxedChange::new(change));
        })?;
        reader.input.release::<S::Change>(empty);
        Ok(())
    }

    fn write_event(change: &Self::Change, out: &mut Output<'_>) {
        if let Some(change) = change.get() {
            S::write_event(change, out);
        }
    }

    fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<Self::Change, DecodeError> {
        S::read_event(dot, input).map(BoxedChange::new)
    }
}
