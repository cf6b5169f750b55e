//! The places at which settling combines or drops facts: finding them in a change, and settling one.
//!
//! ```text
//! shop.visits { home: Counter, .. }       [the number of the field `visits`, home]
//! ```
//!
//! A `Place` leads to the outermost type that settles its own facts. It is never stored or sent.

use alloc::vec::Vec;

use smallvec::SmallVec;

use super::range::{Copying, Path, Range};
use super::{Columns, Element, Input, Output};
use crate::causality::{Names, Version};
use crate::kernel::{
    Boxed, Change, DotMap, DotMapChange, DotStore, Editable, Newtype, Selection, Settled, Settling,
};

/// The encoded keys and the numbers of the fields on the way to a part of a store.
pub(crate) type Place = SmallVec<u8, 16>;

/// The places that were found so far.
pub type Places = SmallVec<Place, 1>;

/// The settling of one place.
#[allow(missing_debug_implementations, reason = "never seen but by what `record!` writes")]
pub struct Visit<'a> {
    /// The rest of the way.
    pub(crate) place: Input<'a>,
    pub(crate) names: &'a Names,
    pub(crate) horizon: &'a Version,
    pub(crate) settling: &'a Settling,
    /// The part of the place that is settled now; `to` is found within the budget.
    pub(crate) from: Path,
    pub(crate) to: Path,
    pub(crate) budget: usize,
    /// The cost of the facts in that part, as in a [`Copying`].
    pub(crate) cost: usize,
    /// True if some of them are beyond the horizon.
    pub(crate) has_unsettled: bool,
}

impl Visit<'_> {
    /// Returns the number of the next field on the way.
    pub fn field(&mut self) -> Option<usize> {
        self.place.number().ok()
    }
}

/// Puts a step before some places. Most changes have none, and write no step.
fn prepend(places: &mut [Place], step: impl FnOnce(&mut Output<'_>)) {
    let mut out = Output::after(Vec::with_capacity(32));
    step(&mut out);
    places.iter_mut().for_each(|place| place.insert_from_slice_copy(0, &out.bytes));
}

/// Finds the places in the change of a record's field.
#[inline]
pub fn find_in_field<S: Columns>(number: usize, change: &S::Change, found: &mut Places) {
    let known = found.len();
    S::find_places(change, found);
    // Nothing else depends on the change, so the compiler drops the walk through a type that never settles.
    if found.len() > known {
        prepend_field(&mut found[known..], number);
    }
}

fn prepend_field(places: &mut [Place], number: usize) {
    match u8::try_from(number) {
        // A small number is encoded as itself, which needs no buffer.
        Ok(byte @ ..0x80) => places.iter_mut().for_each(|place| place.insert(0, byte)),
        _ => prepend(places, |out| out.count(number)),
    }
}

#[inline]
pub(super) fn find_in_map<K: Element + Ord + Clone, S: Columns>(
    change: &DotMapChange<K, S::Change>,
    found: &mut Places,
) {
    for (key, change) in change.keys.unordered() {
        let known = found.len();
        S::find_places(change, found);
        if found.len() > known {
            prepend(&mut found[known..], |out| key.write(out));
        }
    }
}

#[inline]
pub(super) fn find_in_newtype<T: Newtype<Inner: Columns>>(
    change: &<T::Inner as Editable>::Change,
    found: &mut Places,
) {
    match T::SETTLED {
        Settled::Kept => T::Inner::find_places(change, found),
        _ if change.is_empty() => {}
        Settled::Combined | Settled::Dropped => found.push(Place::new()),
    }
}

/// Settles a place in the child of a key.
pub(crate) fn settle_child<K: Ord, S: Columns>(map: &mut DotMap<K, S>, key: &K, visit: &mut Visit<'_>) {
    if let Some(mut entry) = map.children.occupied(key) {
        let child = entry.get_mut();
        child.settle_place(visit);
        if child.is_empty() {
            entry.remove();
        }
    }
}

pub(super) fn settle_boxed<S: Columns>(boxed: &mut Boxed<S>, visit: &mut Visit<'_>) {
    boxed.content.take_if(|content| {
        content.settle_place(visit);
        content.is_empty()
    });
}

pub(super) fn settle_newtype<T: Newtype<Inner: Columns>>(store: &mut T, visit: &mut Visit<'_>) {
    if T::SETTLED == Settled::Kept {
        // Settling changes no reading.
        store.inner_keeping_caches().settle_place(visit);
    } else {
        let mut note = |dot, _| {
            visit.has_unsettled |= !visit.horizon.contains(dot);
            false
        };
        let mut walk = Copying::new(visit.names, visit.budget, &mut note);
        store.inner().copy_range(Range { from: &visit.from, to: &[] }, &mut walk);
        visit.cost += walk.cost;
        visit.to = walk.into_stop().unwrap_or_default();
        settle_range(store, Range { from: &visit.from, to: &visit.to }, visit.settling, visit.names);
    }
    store.follow();
}

/// Settles a range of a type that combines or drops its own facts. A counter is folded range by range, and
/// any other type as a whole, with the range that has its end.
pub(super) fn settle_range<T: Newtype>(store: &mut T, range: Range<'_>, settling: &Settling, names: &Names) {
    // Only in a leaf does a path consist of a dot alone.
    let is_part_of_leaf = range.from.len().max(range.to.len()) == 1;
    if T::SETTLED == Settled::Combined && is_part_of_leaf {
        store.settle_facts(&settling.of_part(range.bounds()));
    } else if range.to.is_empty() {
        store.settle_facts(settling);
        if T::SETTLED == Settled::Dropped {
            // Pruning nothing removes empty places.
            store.prune(&Selection::new(names, Version::EMPTY));
        }
    }
}
