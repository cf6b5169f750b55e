//! A store of any type: one of the kernel's shapes, which does all the work.
//!
//! The type of a field determines the variant of each store in it. So the stores and changes that
//! meet in one place are of the same variant, or empty.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use super::value::{Item, Value};
use super::{Document, DocumentChange};
use crate::causality::{Names, Version};
use crate::kernel::arranged::{Arranged, ArrangedChange, ListRules, Rules, TreeRules};
use crate::kernel::{
    Applying, Capturing, Change, Chars, DotMap, DotMapChange, DotStore, Dots, DotsChange, Earlier, Edit,
    EditContext, Editable, Merging, Reverting, Selection, Seq, SeqChange, Settled, Settling, Step,
    Translation,
};

pub(super) type Leaf = Dots<Value>;
pub(super) type Map = DotMap<Value, Store>;
pub(super) type Text = Seq<Chars>;
pub(super) type List = Seq<Vec<Item>>;
pub(super) type ListOf = Arranged<ListRules, Store>;
pub(super) type Tree = Arranged<TreeRules, Store>;

/// A store of any type, in four words.
#[derive(Clone, Default)]
pub enum Store {
    #[default]
    Empty,
    Leaf(Leaf),
    Map(Map),
    Record(Document),
    Text(Text),
    List(List),
    ListOf(Box<ListOf>),
    Tree(Box<Tree>),
}

/// The change of a [`Store`].
#[derive(Clone, Debug, Default)]
pub enum StoreChange {
    #[default]
    Empty,
    Leaf(DotsChange<Value>),
    Map(DotMapChange<Value, StoreChange>),
    Record(DocumentChange),
    Text(SeqChange<Chars>),
    List(SeqChange<Vec<Item>>),
    ListOf(Box<ArrangedChange<StoreChange>>),
    Tree(Box<ArrangedChange<StoreChange>>),
}

/// A shape of the kernel as a variant of [`Store`], with its change as one of [`StoreChange`].
pub(super) trait Variant: DotStore {
    fn of(store: &Store) -> Option<&Self>;

    fn change_of(change: &StoreChange) -> Option<&Self::Change>;

    /// Returns the content of a store, which becomes this variant if it is empty.
    fn within(store: &mut Store) -> &mut Self;

    /// Returns the content of a change, which becomes this variant if it is empty.
    fn change_within(change: &mut StoreChange) -> &mut Self::Change;

    fn into_store(self) -> Store;

    fn into_change(change: Self::Change) -> StoreChange;

    fn take_change(change: StoreChange) -> Self::Change;
}

macro_rules! variants {
    ($($variant:ident $store:ident $([$unbox:tt])?,)+) => {$(
        #[allow(clippy::useless_conversion, reason = "only some variants are boxed")]
        impl Variant for $store {
            #[inline]
            fn of(store: &Store) -> Option<&Self> {
                if let Store::$variant(store) = store { Some(store) } else { None }
            }

            #[inline]
            fn change_of(change: &StoreChange) -> Option<&Self::Change> {
                if let StoreChange::$variant(change) = change { Some(change) } else { None }
            }

            #[inline]
            fn within(store: &mut Store) -> &mut Self {
                if let Store::Empty = store {
                    *store = Store::$variant(Self::default().into());
                }
                let Store::$variant(store) = store else { unreachable!("a field has one type") };
                store
            }

            #[inline]
            fn change_within(change: &mut StoreChange) -> &mut Self::Change {
                if let StoreChange::Empty = change {
                    *change = StoreChange::$variant(Self::Change::default().into());
                }
                let StoreChange::$variant(change) = change else { unreachable!("a field has one type") };
                change
            }

            #[inline]
            fn into_store(self) -> Store {
                if DotStore::is_empty(&self) { Store::Empty } else { Store::$variant(self.into()) }
            }

            #[inline]
            fn into_change(change: Self::Change) -> StoreChange {
                if change.is_empty() { StoreChange::Empty } else { StoreChange::$variant(change.into()) }
            }

            #[inline]
            fn take_change(change: StoreChange) -> Self::Change {
                if let StoreChange::$variant(change) = change { $($unbox)? change } else { Self::Change::default() }
            }
        }
    )+};
}

variants! { Leaf Leaf, Map Map, Record Document, Text Text, List List, ListOf ListOf [*], Tree Tree [*], }

/// Calls a function that is generic over the variant of a store or a change, unless that is empty.
///
/// Each variant has a function of its own, since stores nest deeply: in a debug build, one frame
/// with the variables of all variants would be several times as large.
macro_rules! by_variant {
    ($enum:ident, $value:expr, $call:ident($($argument:expr),*), $empty:expr) => {
        match $value {
            $enum::Empty => $empty,
            $enum::Leaf(_) => $call::<super::store::Leaf>($($argument),*),
            $enum::Map(_) => $call::<super::store::Map>($($argument),*),
            $enum::Record(_) => $call::<super::Document>($($argument),*),
            $enum::Text(_) => $call::<super::store::Text>($($argument),*),
            $enum::List(_) => $call::<super::store::List>($($argument),*),
            $enum::ListOf(_) => $call::<super::store::ListOf>($($argument),*),
            $enum::Tree(_) => $call::<super::store::Tree>($($argument),*),
        }
    };
}
pub(super) use by_variant;

/// Evaluates an expression with the content of a store or a change, unless that is empty.
macro_rules! with_content {
    ($enum:ident, $value:expr, $content:ident => $body:expr, $empty:expr) => {
        match $value {
            $enum::Empty => $empty,
            $enum::Leaf($content) => $body,
            $enum::Map($content) => $body,
            $enum::Record($content) => $body,
            $enum::Text($content) => $body,
            $enum::List($content) => $body,
            $enum::ListOf($content) => $body,
            $enum::Tree($content) => $body,
        }
    };
}
pub(super) use with_content;

impl Editable for Store {
    type Change = StoreChange;
    type Edit<'a> = Edit<'a, Self>;

    fn edit<'a>(&'a mut self, change: &'a mut StoreChange, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

impl DotStore for Store {
    fn is_empty(&self) -> bool {
        fn is_empty<S: Variant>(store: &Store) -> bool {
            S::of(store).is_none_or(S::is_empty)
        }
        by_variant!(Store, self, is_empty(self), true)
    }

    fn is_present(&self) -> bool {
        with_content!(Store, self, store => store.is_present(), false)
    }

    fn clear(&mut self, change: &mut StoreChange, cx: &EditContext<'_>) {
        fn clear<S: Variant>(store: &mut Store, change: &mut StoreChange, cx: &EditContext<'_>) {
            S::within(store).clear(S::change_within(change), cx);
        }
        by_variant!(Store, self, clear(self, change, cx), ());
    }

    fn apply(&mut self, change: StoreChange, applying: &mut Applying<'_>) {
        fn apply<S: Variant>(store: &mut Store, change: StoreChange, applying: &mut Applying<'_>) {
            S::within(store).apply(S::take_change(change), applying);
        }
        by_variant!(StoreChange, &change, apply(self, change, applying), ());
    }

    fn merge(&mut self, other: Cow<'_, Self>, merging: &Merging<'_>, dead: &mut StoreChange) {
        fn merge<S: Variant>(store: &mut Store, other: Cow<'_, Store>, merging: &Merging<'_>) -> StoreChange {
            let other = match other {
                Cow::Borrowed(other) => S::of(other).map_or_else(|| Cow::Owned(S::default()), Cow::Borrowed),
                Cow::Owned(Store::Empty) => Cow::Owned(S::default()),
                Cow::Owned(mut other) => Cow::Owned(core::mem::take(S::within(&mut other))),
            };
            let mut dead = S::Change::default();
            S::within(store).merge(other, merging, &mut dead);
            S::into_change(dead)
        }
        let either = if let Store::Empty = self { &*other } else { &*self };
        *dead = by_variant!(Store, either, merge(self, other, merging), StoreChange::Empty);
    }

    fn same(&self, other: &Self, naming: &Translation<'_>) -> bool {
        fn same<S: Variant>(a: &Store, b: &Store, naming: &Translation<'_>) -> bool {
            S::of(a).zip(S::of(b)).map_or_else(|| a.is_empty() && b.is_empty(), |(a, b)| a.same(b, naming))
        }
        by_variant!(Store, self, same(self, other, naming), other.is_empty())
    }

    fn export(&self, names: &Names, wanted: &Selection<'_>) -> StoreChange {
        fn export<S: Variant>(store: &Store, names: &Names, wanted: &Selection<'_>) -> StoreChange {
            S::of(store).map_or(StoreChange::Empty, |store| S::into_change(store.export(names, wanted)))
        }
        by_variant!(Store, self, export(self, names, wanted), StoreChange::Empty)
    }

    fn prune(&mut self, gone: &Selection<'_>) {
        with_content!(Store, self, store => store.prune(gone), ());
    }

    // The type does not tell what settling means: a `Counter` has that of a `Highest<i64>`.
    fn settle(&mut self, _: &Settling) {}

    fn keeps_rule(_: &StoreChange, _: &EditContext<'_>, _: Settled) -> bool {
        true
    }

    fn undo(&mut self, change: &mut StoreChange, cx: &EditContext<'_>) {
        fn undo<S: Variant>(store: &mut Store, change: &mut StoreChange, cx: &EditContext<'_>) {
            S::within(store).undo(S::change_within(change), cx);
        }
        by_variant!(StoreChange, change, undo(self, change, cx), ());
    }

    fn before(&self, change: &StoreChange, earlier: &Earlier<'_>) -> Self {
        fn before<S: Variant>(store: &Store, change: &StoreChange, earlier: &Earlier<'_>) -> Store {
            let Some(change) = S::change_of(change) else { return Store::Empty };
            S::of(store).unwrap_or(&S::default()).before(change, earlier).into_store()
        }
        by_variant!(StoreChange, change, before(self, change, earlier), Store::Empty)
    }

    fn tidy(&mut self, change: &mut StoreChange, cx: &EditContext<'_>) {
        fn tidy<S: Variant>(store: &mut Store, change: &mut StoreChange, cx: &EditContext<'_>) {
            S::within(store).tidy(S::change_within(change), cx);
        }
        by_variant!(StoreChange, change, tidy(self, change, cx), ());
    }

    fn capture(&self, change: &mut StoreChange, inverse: &mut StoreChange, capturing: Capturing<'_>) {
        fn capture<S: Variant>(store: &Store, changes: [&mut StoreChange; 2], capturing: Capturing<'_>) {
            let [change, inverse] = changes.map(S::change_within);
            S::of(store).unwrap_or(&S::default()).capture(change, inverse, capturing);
        }
        by_variant!(StoreChange, change, capture(self, [change, inverse], capturing), ());
    }

    fn witness(&self, names: &Names, own: &Version) -> Option<StoreChange> {
        fn witness<S: Variant>(store: &Store, names: &Names, own: &Version) -> Option<StoreChange> {
            S::of(store)?.witness(names, own).map(S::into_change)
        }
        by_variant!(Store, self, witness(self, names, own), None)
    }

    fn expired(&self, names: &Names, before: u32) -> StoreChange {
        fn expired<S: Variant>(store: &Store, names: &Names, before: u32) -> StoreChange {
            S::of(store).map_or(StoreChange::Empty, |store| S::into_change(store.expired(names, before)))
        }
        by_variant!(Store, self, expired(self, names, before), StoreChange::Empty)
    }

    fn revert(edit: &mut Edit<'_, Self>, inverse: StoreChange, reverting: &mut Reverting<'_>) {
        fn revert<S: Variant>(
            edit: &mut Edit<'_, Store>,
            inverse: StoreChange,
            reverting: &mut Reverting<'_>,
        ) {
            let mut edit = S::within(edit.state).edit(S::change_within(edit.change), edit.cx);
            S::revert(&mut edit, S::take_change(inverse), reverting);
        }
        by_variant!(StoreChange, &inverse, revert(edit, inverse, reverting), ());
    }
}

/// Returns the keys that a reader sees, with their stores.
pub(super) fn present<'a, K>(
    stores: impl Iterator<Item = (K, &'a Store)>,
) -> impl Iterator<Item = (K, &'a Store)> {
    stores.filter(|(_, store)| store.is_present())
}

/// Returns the contents of the items in order, each with its depth.
pub(super) fn items<R: Rules>(store: &Arranged<R, Store>) -> impl Iterator<Item = (usize, &Store)> {
    store.walk(None).filter_map(|(depth, item)| Some((depth, store.content(item)?)))
}

/// Compares what a reader sees, without dots.
impl PartialEq for Store {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Store::Leaf(a), Store::Leaf(b)) => a == b,
            (Store::Map(a), Store::Map(b)) => present(a.iter()).eq(present(b.iter())),
            (Store::Record(a), Store::Record(b)) => a == b,
            (Store::Text(a), Store::Text(b)) => a == b,
            (Store::List(a), Store::List(b)) => a == b,
            (Store::ListOf(a), Store::ListOf(b)) => items(a).eq(items(b)),
            (Store::Tree(a), Store::Tree(b)) => items(a).eq(items(b)),
            _ => !self.is_present() && !other.is_present(),
        }
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Store::Empty => f.write_str("Empty"),
            Store::Leaf(leaf) => leaf.fmt(f),
            Store::Map(map) => f.debug_map().entries(present(map.iter())).finish(),
            Store::Record(record) => record.fmt(f),
            Store::Text(text) => text.fmt(f),
            Store::List(list) => list.fmt(f),
            Store::ListOf(list) => f.debug_list().entries(items(list).map(|(_, item)| item)).finish(),
            Store::Tree(tree) => f.debug_list().entries(items(tree)).finish(),
        }
    }
}

impl Change for StoreChange {
    fn union(&mut self, other: Self) {
        fn union<S: Variant>(change: &mut StoreChange, other: StoreChange) {
            S::change_within(change).union(S::take_change(other));
        }
        by_variant!(StoreChange, &other, union(self, other), ());
    }

    fn is_empty(&self) -> bool {
        with_content!(StoreChange, self, change => change.is_empty(), true)
    }

    fn is_solid(&self) -> bool {
        with_content!(StoreChange, self, change => change.is_solid(), false)
    }

    fn append(&mut self, other: Self) {
        fn append<S: Variant>(change: &mut StoreChange, other: StoreChange) {
            S::change_within(change).append(S::take_change(other));
        }
        by_variant!(StoreChange, &other, append(self, other), ());
    }

    fn forget(&mut self) {
        with_content!(StoreChange, self, change => change.forget(), ());
    }

    fn keep_lost(&mut self) {
        with_content!(StoreChange, self, change => change.keep_lost(), ());
    }

    const IS_FLAT: bool = false;

    fn depth(&self) -> u32 {
        u32::from(matches!(self, StoreChange::Record(_)))
            + with_content!(StoreChange, self, change => change.depth(), 0)
    }

    fn select(&self, wanted: &Version) -> Self {
        fn select<S: Variant>(change: &StoreChange, wanted: &Version) -> StoreChange {
            S::change_of(change).map_or(StoreChange::Empty, |change| S::into_change(change.select(wanted)))
        }
        by_variant!(StoreChange, self, select(self, wanted), StoreChange::Empty)
    }

    fn visit(&self, visit: &mut dyn FnMut(Step<'_>)) {
        with_content!(StoreChange, self, change => change.visit(visit), ());
    }
}

impl PartialEq for StoreChange {
    fn eq(&self, other: &Self) -> bool {
        fn eq<S: Variant<Change: PartialEq>>(a: &StoreChange, b: &StoreChange) -> bool {
            S::change_of(a) == S::change_of(b)
        }
        self.is_empty() && other.is_empty() || by_variant!(StoreChange, self, eq(self, other), false)
    }
}

impl Eq for StoreChange {}
