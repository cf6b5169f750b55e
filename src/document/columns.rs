//! The encoding of a store of any type: that of its variant.
//!
//! The kernel's shapes read their keys, values and children through traits whose functions take no
//! type. So the input has the type of the store that is being read: a field, and a node of its type.

use super::record::{self, Part};
use super::store::{
    Leaf, List, ListOf, Map, Store, StoreChange, Text, Tree, Variant, by_variant, with_content,
};
use super::{Document, DocumentChange};
use crate::causality::Dot;
use crate::codec::described::Field;
use crate::codec::{
    Columns, DecodeError, DecodeErrorKind, FactList, FactReader, FactWriter, Input, Output, Shape, few, shape,
};

type Result<T = ()> = core::result::Result<T, DecodeError>;

impl Columns for Document {
    fn shape(shape: &mut Shape) {
        crate::codec::record::shape(shape);
    }

    fn write_column(records: &[&Self], writer: &mut FactWriter<'_, '_>) {
        record::write(records, &[], |record| Some(record), writer);
    }

    fn read_column(n: usize, reader: &mut FactReader<'_, '_>, take: &mut dyn FnMut(Self)) -> Result {
        record::read(n, &[], |record, fields| *record = fields, reader, take)
    }

    fn write_changes(changes: &[&DocumentChange], writer: &mut FactWriter<'_, '_>) {
        record::write(changes, &[], |change| Some(change), writer);
    }

    fn read_changes(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(DocumentChange),
    ) -> Result {
        record::read(n, &[], |change, fields| *change = fields, reader, take)
    }

    fn write_event(change: &DocumentChange, out: &mut Output<'_>) {
        out.enter();
        record::write_event(change, out);
        out.leave();
    }

    fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<DocumentChange> {
        let mut change = DocumentChange::default();
        input.enter()?;
        record::read_event(&[], &mut |read| change = read, dot, input)?;
        input.leave();
        Ok(change)
    }

    fn list_facts(&self, list: &mut FactList) {
        self.fields.iter().for_each(|(_, store)| store.list_facts(list));
    }
}

/// Calls a function that is generic over the variant of the store that the input expects.
macro_rules! by_type {
    ($input:expr, $call:ident($($argument:expr),*)) => {
        match $input.store.as_ref().map(|(field, node)| field.types().at(*node).code()) {
            Some(shape::DOTS) => $call::<Leaf>($($argument),*),
            Some(shape::DOT_MAP) => $call::<Map>($($argument),*),
            Some(shape::RECORD) => $call::<Document>($($argument),*),
            Some(shape::TEXT) => $call::<Text>($($argument),*),
            Some(shape::SEQ) => $call::<List>($($argument),*),
            Some(shape::LIST_OF) => $call::<ListOf>($($argument),*),
            Some(shape::TREE) => $call::<Tree>($($argument),*),
            _ => Err($input.error(DecodeErrorKind::Type)),
        }
    };
}

/// The type that the input expected before it entered a field.
pub(super) struct Outer(Option<(Field, usize)>);

/// Makes the input expect the store of a field.
pub(super) fn enter_field(field: &Field, input: &mut Input<'_>) -> Result<Outer> {
    input.descend(field.types())?;
    Ok(Outer(input.store.replace((field.clone(), 0))))
}

pub(super) fn leave_field(field: &Field, outer: Outer, input: &mut Input<'_>) {
    input.ascend(field.types());
    input.store = outer.0;
}

/// Makes the input expect the children of a map, a list or a tree. Returns the node of that parent.
fn enter_child(input: &mut Input<'_>) -> usize {
    let Some((field, node)) = &mut input.store else { return 0 };
    let parent = field.types().at(*node);
    // The type of the children is the last part.
    let child = *node + parent.size() - parent.parts().last().map_or(0, |child| child.size());
    core::mem::replace(node, child)
}

fn leave_child(parent: usize, input: &mut Input<'_>) {
    input.store.iter_mut().for_each(|(_, node)| *node = parent);
}

impl Part for Store {
    fn write(stores: &[&Self], writer: &mut FactWriter<'_, '_>) {
        fn write<S: Variant + Columns>(stores: &[&Store], writer: &mut FactWriter<'_, '_>) {
            let nothing = S::default();
            S::write_column(&few(stores.iter().map(|store| S::of(store).unwrap_or(&nothing))), writer);
        }
        // No column of empty stores is written.
        let first = stores.iter().find(|store| !matches!(store, Store::Empty)).unwrap_or(&&Store::Empty);
        by_variant!(Store, first, write(stores, writer), ());
    }

    fn read(n: usize, reader: &mut FactReader<'_, '_>, take: &mut dyn FnMut(Self)) -> Result {
        fn read<S: Variant + Columns>(
            n: usize,
            reader: &mut FactReader<'_, '_>,
            take: &mut dyn FnMut(Store),
        ) -> Result {
            let mut boxed = 0;
            S::read_column(n, reader, &mut |store| {
                let store = store.into_store();
                boxed += usize::from(matches!(store, Store::ListOf(_) | Store::Tree(_)));
                take(store);
            })?;
            reader.input.room::<S>(boxed)
        }
        by_type!(reader.input, read(n, reader, take))
    }

    fn is_nothing(&self) -> bool {
        matches!(self, Store::Empty)
    }
}

impl Part for StoreChange {
    fn write(changes: &[&Self], writer: &mut FactWriter<'_, '_>) {
        fn write<S: Variant + Columns>(changes: &[&StoreChange], writer: &mut FactWriter<'_, '_>) {
            let nothing = S::Change::default();
            S::write_changes(
                &few(changes.iter().map(|change| S::change_of(change).unwrap_or(&nothing))),
                writer,
            );
        }
        let first = changes.iter().find(|change| !change.is_nothing()).unwrap_or(&&StoreChange::Empty);
        by_variant!(StoreChange, first, write(changes, writer), ());
    }

    fn read(n: usize, reader: &mut FactReader<'_, '_>, take: &mut dyn FnMut(Self)) -> Result {
        fn read<S: Variant + Columns>(
            n: usize,
            reader: &mut FactReader<'_, '_>,
            take: &mut dyn FnMut(StoreChange),
        ) -> Result {
            let mut boxed = 0;
            S::read_changes(n, reader, &mut |change| {
                let change = S::into_change(change);
                boxed += usize::from(matches!(change, StoreChange::ListOf(_) | StoreChange::Tree(_)));
                take(change);
            })?;
            reader.input.room::<S::Change>(boxed)
        }
        by_type!(reader.input, read(n, reader, take))
    }

    fn is_nothing(&self) -> bool {
        matches!(self, StoreChange::Empty)
    }
}

/// Reads the change of a single event in the store that the input expects.
pub(super) fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<StoreChange> {
    fn read<S: Variant + Columns>(dot: Dot, input: &mut Input<'_>) -> Result<StoreChange> {
        S::read_event(dot, input).map(S::into_change)
    }
    by_type!(input, read(dot, input))
}

/// A store as the child of a map, a list or a tree.
impl Columns for Store {
    // A field describes its whole type.
    fn shape(_: &mut Shape) {}

    fn write_column(stores: &[&Self], writer: &mut FactWriter<'_, '_>) {
        Store::write(stores, writer);
    }

    fn read_column(n: usize, reader: &mut FactReader<'_, '_>, take: &mut dyn FnMut(Self)) -> Result {
        let parent = enter_child(reader.input);
        Store::read(n, reader, take).map(|()| leave_child(parent, reader.input))
    }

    fn write_changes(changes: &[&StoreChange], writer: &mut FactWriter<'_, '_>) {
        StoreChange::write(changes, writer);
    }

    fn read_changes(n: usize, reader: &mut FactReader<'_, '_>, take: &mut dyn FnMut(StoreChange)) -> Result {
        let parent = enter_child(reader.input);
        StoreChange::read(n, reader, take).map(|()| leave_child(parent, reader.input))
    }

    fn write_event(change: &StoreChange, out: &mut Output<'_>) {
        fn write<S: Variant + Columns>(change: &StoreChange, out: &mut Output<'_>) {
            S::change_of(change).into_iter().for_each(|change| S::write_event(change, out));
        }
        by_variant!(StoreChange, change, write(change, out), ());
    }

    fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<StoreChange> {
        let parent = enter_child(input);
        let change = read_event(dot, input);
        leave_child(parent, input);
        change
    }

    fn list_facts(&self, list: &mut FactList) {
        with_content!(Store, self, store => store.list_facts(list), ());
    }
}
