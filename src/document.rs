//! Records whose type is known only at run time, and records that keep the fields they do not know.
//!
//! | item | use it for |
//! |---|---|
//! | [`Document`] | a server that stores and merges any record, without being compiled with it |
//! | [`Shared`] | the record of an application that has such a server, or peers with newer code |
//! | [`Json`] | a part of such a record that has no schema |
//!
//! ```text
//! Document      (name, type) -> Store          each field describes its type in the bytes
//!   Store       a leaf, a map, a Document, a text, a list, a ListOf or a tree: the kernel's shapes
//!     Value     a key or value of any type
//! ```

mod columns;
mod fields;
mod json;
#[cfg(feature = "serde")]
mod reading;
#[doc(hidden)]
pub mod record;
#[doc(hidden)]
pub mod shareable;
mod shared;
mod store;
mod value;

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::fmt;

use self::fields::Fields;
pub use self::json::{Json, JsonRef, Scalar};
pub use self::shared::Shared;
#[doc(hidden)]
pub use self::shared::Unknown;
use self::store::{Store, StoreChange, present};
use crate::causality::{Names, Version};
use crate::codec::described::Field;
use crate::kernel::{
    Applying, Capturing, Change, DotMapChange, DotStore, Earlier, Edit, EditContext, Editable, Merging,
    Reverting, Selection, Settled, Settling, Translation,
};

/// Any [`record!`](crate::record), for code that does not know its type.
///
/// A `Replica<Document>` decodes, applies, joins and encodes to the same bytes as the replica of
/// the record itself. It links with that replica, and is stored like it. It only passes on the
/// writes of others, and has none of its own.
///
/// # When replicas disagree
///
/// | concurrent | result |
/// |---|---|
/// | any two writes to a field | that of the field's type |
/// | writes to one name, with two types | two fields; each [`Shared`] record reads its own |
/// | values of one variant of an enum, with different parts | both are kept; typed code refuses the other one |
///
/// ```
/// use rejoin::{Causal, Codec, Counter, Delta, Document, OrSet, Replica, record};
///
/// record! {
///     #[derive(Shared)]
///     struct Cart {
///         items: OrSet<String>,
///         visits: Counter,
///     }
/// }
///
/// let mut phone = Replica::<Cart>::new();
/// let mut laptop = Replica::<Cart>::new();
/// let tea = phone.edit(|cart| cart.items.insert("tea".into())).delta;
/// let visit = laptop.edit(|cart| cart.visits.add(1)).delta;
///
/// let mut server = Replica::<Document>::new(); // it knows no `Cart`
/// server.try_apply(Delta::decode(&tea.encode())?)?;
/// server.try_apply(Delta::decode(&visit.encode())?)?;
///
/// phone.join(Causal::decode(&server.state().encode())?);
/// assert_eq!(phone.visits.get(), 1);
/// assert_eq!(phone.state().digest(), server.state().digest());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Limits
///
/// * It cannot [settle](crate::Causal::settle), because the bytes of a `Counter` are those of a
///   `Highest<i64>`. `settle` returns false, and a state with settled events is refused.
/// * It refuses keys and values that do not describe their bytes: plain lattices, and
///   [`Element`](crate::codec::Element)s by hand. The compiler checks that for a [`Shared`] record.
/// * Records, lists and enums count against [`Limits::depth`](crate::codec::Limits::depth) as in
///   typed code. All levels together, with maps, collections and tuples, may be four times as many.
///   The type of one field has at most 64 levels and 4,096 bytes, and its name 256 bytes.
///
/// # Cost
///
/// The operations have the complexity of the typed ones, and the same bytes. A key or value takes 16
/// bytes, and an allocation if it is larger than a number or a string of 14 bytes. A field of a
/// record takes 40 bytes if it is in use. So small keys and values take several times the memory
/// of typed ones, which counts against [`Limits::memory`](crate::codec::Limits::memory).
///
/// # Origin
///
/// The format describes its types, as that of Avro does. Unknown fields are kept, as in Protocol
/// Buffers; here they are merged too.
#[derive(Clone, Default)]
pub struct Document {
    fields: Fields,
}

/// The change of a [`Document`], by field.
#[doc(hidden)]
pub type DocumentChange = DotMapChange<Field, StoreChange>;

impl Document {
    /// Returns a change with the parts that are not empty.
    fn change_by(&self, part: impl Fn(&Store) -> StoreChange) -> DocumentChange {
        let parts = self.fields.iter().map(|(field, store)| (field, part(store)));
        let used = parts.filter(|(_, part)| !part.is_empty());
        DocumentChange::new(used.map(|(field, part)| (field.clone(), part)).collect())
    }

    fn store(&self, field: &Field) -> &Store {
        self.fields.get(field).unwrap_or(&Store::Empty)
    }
}

/// Compares the live values, without dots.
impl PartialEq for Document {
    fn eq(&self, other: &Self) -> bool {
        present(self.fields.iter()).eq(present(other.fields.iter()))
    }
}

impl Eq for Document {}

impl fmt::Debug for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(present(self.fields.iter())).finish()
    }
}

impl Editable for Document {
    type Change = DocumentChange;
    type Edit<'a> = Edit<'a, Self>;

    fn edit<'a>(&'a mut self, change: &'a mut DocumentChange, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

// Each field is on its own, as in `record!`. A `DotMap` would undo a field only as a whole.
impl DotStore for Document {
    const CAN_SETTLE: bool = false;

    fn is_empty(&self) -> bool {
        self.fields.len() == 0
    }

    fn is_present(&self) -> bool {
        self.fields.iter().any(|(_, store)| store.is_present())
    }

    fn clear(&mut self, change: &mut DocumentChange, cx: &EditContext<'_>) {
        self.fields.update_all(|field, store| store.clear(change.keys.entry(field.clone()), cx));
    }

    fn apply(&mut self, change: DocumentChange, applying: &mut Applying<'_>) {
        for (field, change) in change.keys {
            self.fields.update(&field, |store| store.apply(change, applying));
        }
    }

    fn merge(&mut self, other: Cow<'_, Self>, merging: &Merging<'_>, dead: &mut DocumentChange) {
        let mut merge = |field: &Field, mine: &mut Store, theirs: Cow<'_, Store>| {
            let mut part = StoreChange::Empty;
            mine.merge(theirs, merging, &mut part);
            if !part.is_empty() {
                *dead.keys.entry(field.clone()) = part;
            }
        };
        self.fields.update_all(|field, mine| {
            // The other side may have seen the facts here, and killed them.
            if other.fields.get(field).is_none() {
                merge(field, mine, Cow::Borrowed(&Store::Empty));
            }
        });
        match other {
            Cow::Borrowed(other) => {
                for (field, theirs) in other.fields.iter() {
                    self.fields.update(field, |mine| merge(field, mine, Cow::Borrowed(theirs)));
                }
            }
            Cow::Owned(other) => {
                for (field, theirs) in other.fields.into_vec() {
                    self.fields.update(&field, |mine| merge(&field, mine, Cow::Owned(theirs)));
                }
            }
        }
    }

    fn same(&self, other: &Self, naming: &Translation<'_>) -> bool {
        self.fields.len() == other.fields.len()
            && self.fields.iter().zip(other.fields.iter()).all(|((f, a), (g, b))| f == g && a.same(b, naming))
    }

    fn export(&self, names: &Names, wanted: &Selection<'_>) -> DocumentChange {
        self.change_by(|store| store.export(names, wanted))
    }

    fn prune(&mut self, gone: &Selection<'_>) {
        self.fields.update_all(|_, store| store.prune(gone));
    }

    fn settle(&mut self, _: &Settling) {}

    fn keeps_rule(_: &DocumentChange, _: &EditContext<'_>, _: Settled) -> bool {
        true
    }

    fn undo(&mut self, change: &mut DocumentChange, cx: &EditContext<'_>) {
        while let Some((field, part)) = change.keys.last_mut() {
            self.fields.update(field, |store| store.undo(part, cx));
            change.keys.pop();
        }
    }

    fn before(&self, change: &DocumentChange, earlier: &Earlier<'_>) -> Self {
        let stores =
            change.iter().map(|(field, part)| (field.clone(), self.store(field).before(part, earlier)));
        Document { fields: Fields::new(stores.filter(|(_, store)| !store.is_empty()).collect::<Vec<_>>()) }
    }

    fn tidy(&mut self, change: &mut DocumentChange, cx: &EditContext<'_>) {
        change.keys.sort();
        change.keys.retain(|field, part| {
            self.fields.update(field, |store| store.tidy(part, cx));
            !part.is_empty()
        });
    }

    fn capture(&self, change: &mut DocumentChange, inverse: &mut DocumentChange, capturing: Capturing<'_>) {
        change.keys.retain(|field, part| {
            self.store(field).capture(part, inverse.keys.entry(field.clone()), capturing);
            true
        });
        inverse.keys.retain(|_, part| !part.is_empty());
    }

    fn witness(&self, names: &Names, own: &Version) -> Option<DocumentChange> {
        let mut fields = self.fields.iter();
        fields.find_map(|(field, store)| {
            Some(DocumentChange::of_one(field.clone(), store.witness(names, own)?))
        })
    }

    fn expired(&self, names: &Names, before: u32) -> DocumentChange {
        self.change_by(|store| store.expired(names, before))
    }

    fn revert(edit: &mut Edit<'_, Self>, inverse: DocumentChange, reverting: &mut Reverting<'_>) {
        for (field, part) in inverse.keys {
            let change = edit.change.keys.entry(field.clone());
            edit.state.fields.update(&field, |store| {
                Store::revert(&mut store.edit(change, edit.cx), part, reverting);
            });
        }
    }
}

#[cfg(test)]
#[cfg(target_pointer_width = "64")]
mod tests {
    use super::value::Value;
    use super::*;

    #[test]
    fn values_and_stores_are_small() {
        let sizes = [size_of::<Value>(), size_of::<Store>(), size_of::<Document>(), size_of::<Unknown>()];
        assert_eq!(sizes, [16, 32, 16, 8]);
    }
}
