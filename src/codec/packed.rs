//! Values that are kept as bytes while nobody uses them.
//!
//! ```text
//!                 a handle                       get
//! Open(value)  <-------------  Closed(row)  ------------->  Closed(row, value)
//!              ------------->               <-------------
//!                   pack                         pack
//! ```

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;
use std::sync::OnceLock;

use super::places::{Places, Visit};
use super::range::{Changing, Copying, Range};
use super::rows::{self, RowReader, RowWriter};
use super::{Columns, DecodeError, FactList, FactReader, FactWriter, Input, Output, Shape, few};
use crate::causality::{Dot, Names, Version};
use crate::kernel::observe::Observe;
use crate::kernel::{
    Applying, Capturing, Comparison, DotStore, Earlier, EditContext, Editable, MAX_DEPTH, Merging, Reverting,
    Selection, Settled, Settling, Translation,
};

/// A store that can be [`Packed`], or a value of a [`PackedMap`](super::PackedMap).
pub trait Pack: Columns {
    /// Returns true if this value should be packed. Each use of a packed value decodes all of it, so
    /// it should be small.
    fn is_worth_packing(&self) -> bool;

    /// Returns a property of the value that [`Packed::is_flagged`] answers without unpacking it, such as
    /// whether it belongs in an index.
    fn is_flagged(&self) -> bool {
        false
    }
}

/// A value of a large map that is kept in one string of bytes while it is not in use.
///
/// A small record takes an allocation for each of its collections, and 24 bytes or more for each
/// string. Packed, it takes about as much as its encoding.
///
/// ```
/// use rejoin::codec::{Pack, Packed};
/// use rejoin::kernel::DotMap;
/// use rejoin::{OrSet, Replica, record};
///
/// record! {
///     #[derive(Codec)]
///     struct User {
///         roles: OrSet<String>,
///     }
/// }
///
/// impl Pack for User {
///     fn is_worth_packing(&self) -> bool {
///         self.roles.len() <= 16
///     }
/// }
///
/// let mut users = Replica::<DotMap<u32, Packed<User>>>::new();
/// users.edit(|users| users.entry(7).roles.insert("admin".into()));
/// users.pack(&7);
///
/// let user = users.get(&7).unwrap();
/// assert!(user.peek().roles.contains("admin") && user.is_packed());
/// ```
///
/// | after | the value is |
/// |---|---|
/// | a write in a transaction, or [`get`](Self::get) | unpacked, until [`Replica::pack`](crate::Replica::pack) |
/// | [`peek`](Self::peek), encoding, a delta of another replica, a join, settling | as before |
/// | its arrival in a delta or in a decoded state | packed |
///
/// It has the handle and the bytes of its content, and merges as that does. So a value can be packed on
/// some replicas and not on others.
///
/// # Cost
///
/// 32 bytes, or the size of the content and at most 8 more. Packing and unpacking are `O(size)`.
///
/// # Not for
///
/// Contents with sequences, trees or unknown fields, or that contain themselves: these are never packed.
///
/// # Panics
///
/// Unpacking panics if [`Element::read`](super::Element::read) of a key or value refuses what its `write`
/// has written.
pub struct Packed<S>(Form<S>);

enum Form<S> {
    Open(S),
    /// The row of a content that is not empty, and the content once `get` has needed it.
    Closed(Box<[u8]>, OnceLock<Box<S>>),
}

impl<S: Pack> Packed<S> {
    /// Returns the content. A packed one is unpacked, and takes memory in both forms until
    /// [`Replica::pack`](crate::Replica::pack).
    #[inline]
    pub fn get(&self) -> &S {
        match &self.0 {
            Form::Open(content) => content,
            Form::Closed(row, content) => content.get_or_init(|| Box::new(unpack(row))),
        }
    }

    /// Returns the content, or a copy of a packed one. Use it to visit many values.
    #[inline]
    pub fn peek(&self) -> Cow<'_, S> {
        match &self.0 {
            Form::Closed(row, content) if content.get().is_none() => Cow::Owned(unpack(row)),
            _ => Cow::Borrowed(self.get()),
        }
    }

    /// Returns true if only the bytes are in memory.
    pub fn is_packed(&self) -> bool {
        matches!(&self.0, Form::Closed(_, content) if content.get().is_none())
    }

    /// Returns [`Pack::is_flagged`] of the content. For a packed one that is `O(1)`.
    pub fn is_flagged(&self) -> bool {
        match &self.0 {
            Form::Open(content) => content.is_flagged(),
            Form::Closed(row, _) => rows::has(row, rows::FLAGGED),
        }
    }

    pub(crate) fn pack(&mut self) {
        match &mut self.0 {
            Form::Closed(_, content) => drop(content.take()),
            Form::Open(content) => {
                if content.is_worth_packing() && !content.is_empty() && S::has_ranges(MAX_DEPTH) {
                    self.0 = Form::Closed(rows::write(content, content.is_flagged()), OnceLock::new());
                }
            }
        }
    }

    #[inline]
    fn open(&mut self) -> &mut S {
        if let Form::Closed(row, content) = &mut self.0 {
            self.0 = Form::Open(content.take().map_or_else(|| unpack(row), |content| *content));
        }
        let Form::Open(content) = &mut self.0 else { unreachable!("it was opened above") };
        content
    }

    /// Changes the content outside of a transaction. It is packed afterwards if it was packed, or is new.
    #[inline]
    fn modify<R>(&mut self, modify: impl FnOnce(&mut S) -> R) -> R {
        let is_unused = self.is_packed() || self.is_empty();
        let result = modify(self.open());
        if is_unused {
            self.pack();
        }
        result
    }

    fn may_settle(&self) -> bool {
        !matches!(&self.0, Form::Closed(row, _) if !rows::has(row, rows::MAY_SETTLE))
    }

    fn into_content(mut self) -> S {
        core::mem::take(self.open())
    }
}

#[inline(never)]
fn unpack<S: Columns>(row: &[u8]) -> S {
    rows::read_after(0, row).expect("keys and values can read what they have written")
}

/// Calls `compare` with the contents.
fn contents<S: Pack, R>(data: Comparison<'_, Packed<S>>, compare: impl FnOnce(Comparison<'_, S>) -> R) -> R {
    let (before, after) = (data.before.peek(), data.after.peek());
    compare(Comparison { before: &*before, after: &*after, change: data.change, names: data.names })
}

impl<S: Default> Default for Packed<S> {
    fn default() -> Self {
        Packed(Form::Open(S::default()))
    }
}

impl<S: Clone> Clone for Packed<S> {
    fn clone(&self) -> Self {
        Packed(match &self.0 {
            Form::Open(content) => Form::Open(content.clone()),
            Form::Closed(row, _) => Form::Closed(row.clone(), OnceLock::new()),
        })
    }
}

impl<S: Pack + PartialEq> PartialEq for Packed<S> {
    fn eq(&self, other: &Self) -> bool {
        self.peek() == other.peek()
    }
}

impl<S: Pack + Eq> Eq for Packed<S> {}

impl<S: Pack + fmt::Debug> fmt::Debug for Packed<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.peek().fmt(f)
    }
}

impl<S: Pack> Editable for Packed<S> {
    type Change = S::Change;
    type Edit<'a>
        = S::Edit<'a>
    where
        S: 'a;

    #[inline]
    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> S::Edit<'a> {
        self.open().edit(change, cx)
    }
}

impl<S: Pack> DotStore for Packed<S> {
    const CAN_SETTLE: bool = S::CAN_SETTLE;

    #[inline]
    fn is_empty(&self) -> bool {
        matches!(&self.0, Form::Open(content) if content.is_empty())
    }

    fn is_present(&self) -> bool {
        self.peek().is_present()
    }

    fn clear(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        self.open().clear(change, cx);
    }

    fn apply(&mut self, change: Self::Change, applying: &mut Applying<'_>) {
        self.modify(|content| content.apply(change, applying));
    }

    fn merge(&mut self, other: Cow<'_, Self>, merging: &Merging<'_>, dead: &mut Self::Change) {
        let other = match other {
            Cow::Borrowed(other) => other.peek(),
            Cow::Owned(other) => Cow::Owned(other.into_content()),
        };
        self.modify(|content| content.merge(other, merging, dead));
    }

    fn same(&self, other: &Self, naming: &Translation<'_>) -> bool {
        self.peek().same(&other.peek(), naming)
    }

    fn export(&self, names: &Names, wanted: &Selection<'_>) -> Self::Change {
        self.peek().export(names, wanted)
    }

    fn prune(&mut self, gone: &Selection<'_>) {
        self.modify(|content| content.prune(gone));
    }

    fn settle(&mut self, settling: &Settling) {
        if self.may_settle() {
            self.modify(|content| content.settle(settling));
        }
    }

    fn keeps_rule(change: &Self::Change, cx: &EditContext<'_>, settled: Settled) -> bool {
        S::keeps_rule(change, cx, settled)
    }

    fn undo(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        self.open().undo(change, cx);
    }

    fn before(&self, change: &Self::Change, earlier: &Earlier<'_>) -> Self {
        Packed(Form::Open(self.peek().before(change, earlier)))
    }

    fn note_presence(&self, change: &mut Self::Change) {
        self.peek().note_presence(change);
    }

    fn was_present(stores: Comparison<'_, Self>) -> bool {
        contents(stores, S::was_present)
    }

    #[inline]
    fn tidy(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        self.open().tidy(change, cx);
    }

    fn capture(&self, change: &mut Self::Change, inverse: &mut Self::Change, capturing: Capturing<'_>) {
        self.peek().capture(change, inverse, capturing);
    }

    fn witness(&self, names: &Names, own: &Version) -> Option<Self::Change> {
        self.peek().witness(names, own)
    }

    fn expired(&self, names: &Names, before: u32) -> Self::Change {
        self.peek().expired(names, before)
    }

    fn revert(edit: &mut S::Edit<'_>, inverse: Self::Change, reverting: &mut Reverting<'_>) {
        S::revert(edit, inverse, reverting);
    }
}

impl<S: Pack + Observe> Observe for Packed<S> {
    type Diff = S::Diff;

    fn diff(data: Comparison<'_, Self>) -> Self::Diff {
        contents(data, S::diff)
    }

    fn apply_observed(&mut self, change: Self::Change, applying: &mut Applying<'_>) -> Self::Diff {
        self.modify(|content| content.apply_observed(change, applying))
    }
}

impl<S: Pack> Columns for Packed<S> {
    fn shape(shape: &mut Shape) {
        S::shape(shape);
    }

    fn write_column(stores: &[&Self], writer: &mut FactWriter<'_, '_>) {
        let contents: Vec<_> = stores.iter().map(|store| store.peek()).collect();
        S::write_column(&few(contents.iter().map(|content| &**content)), writer);
    }

    fn read_column(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self),
    ) -> Result<(), DecodeError> {
        S::read_column(n, reader, &mut |content| {
            let mut store = Packed(Form::Open(content));
            store.pack();
            take(store);
        })
    }

    fn write_changes(changes: &[&Self::Change], writer: &mut FactWriter<'_, '_>) {
        S::write_changes(changes, writer);
    }

    fn read_changes(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self::Change),
    ) -> Result<(), DecodeError> {
        S::read_changes(n, reader, take)
    }

    fn write_event(change: &Self::Change, out: &mut Output<'_>) {
        S::write_event(change, out);
    }

    fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<Self::Change, DecodeError> {
        S::read_event(dot, input)
    }

    fn list_facts(&self, list: &mut FactList) {
        self.peek().list_facts(list);
    }

    fn has_ranges(depth: u32) -> bool {
        S::has_ranges(depth)
    }

    fn copy_range(&self, range: Range<'_>, walk: &mut Copying<'_>) -> Self {
        Packed(Form::Open(self.peek().copy_range(range, walk)))
    }

    fn merge_range(&mut self, other: Self, range: Range<'_>, walk: &mut Changing<'_>) {
        if !walk.only_settles() || self.may_settle() {
            self.modify(|content| content.merge_range(other.into_content(), range, walk));
        }
    }

    fn write_row(&self, writer: &mut RowWriter) {
        self.peek().write_row(writer);
    }

    fn read_row(reader: &mut RowReader<'_>) -> Result<Self, DecodeError> {
        S::read_row(reader).map(|content| Packed(Form::Open(content)))
    }

    #[inline]
    fn find_places(change: &Self::Change, found: &mut Places) {
        S::find_places(change, found);
    }

    fn may_settle_place(&self, place: &mut Input<'_>) -> bool {
        // Unpacking would cost as much as the settling.
        self.may_settle() && (self.is_packed() || self.get().may_settle_place(place))
    }

    fn settle_place(&mut self, visit: &mut Visit<'_>) {
        if self.may_settle() {
            self.modify(|content| content.settle_place(visit));
        }
    }
}
