//! Plain lattices in transactions: the delta so far, and the data to undo it.

use super::Editable;
use crate::lattice::Crdt;

/// A plain value that can be written to in a transaction. Its delta is a small value of the same
/// type. A [`Replica`](crate::Replica) holds it [with a version](super::Versioned).
///
/// Maps and pairs of plain values are plain values: the handle to a `BTreeMap` has an `entry`, and
/// the handle to a pair is a pair of handles.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a plain lattice",
    label = "expected a plain lattice, such as `GCounter` or `Max`",
    note = "causal types, such as `Counter`, are in a `Map` and not in a `BTreeMap`"
)]
pub trait Plain: Editable<Change: Draft<Self>> + Crdt<Delta = Self> + Clone + PartialEq {}

/// The writes of a transaction on a plain value: the delta so far, and the data to undo it.
///
/// Use [`Kept`] for your own types.
pub trait Draft<T>: Default {
    /// Returns an empty delta with a place for each written part. It may compare and clone keys.
    fn outline(&self) -> T;

    /// Exchanges the delta so far with `outline`. It must not panic.
    fn swap(&mut self, outline: &mut T);

    /// Undoes the writes, part by part. If the code of a key or value panics, this is called again,
    /// and undoes the rest.
    fn undo(&mut self, value: &mut T);
}

/// The draft of a value that is small enough to be kept as a whole.
#[derive(Clone, Debug, Default)]
pub struct Kept<T> {
    delta: T,
    /// The value before the transaction changed it.
    before: Option<T>,
}

impl<T: Crdt<Delta = T> + Clone> Kept<T> {
    /// Joins `incoming` into `value` and into the delta. Returns true if the value has grown.
    pub fn join(&mut self, value: &mut T, incoming: T) -> bool {
        // Only the first write of a transaction copies the value.
        self.before.get_or_insert_with(|| value.clone());
        let grew = value.join(incoming.clone());
        // A value that changes nothing need not be sent.
        if grew {
            self.delta.join(incoming);
        }
        grew
    }
}

impl<T> Kept<T> {
    /// Replaces `value` by `incoming`, which is greater, and the delta by `copy`, which equals it.
    pub(crate) fn replace(&mut self, value: &mut T, incoming: T, copy: T) {
        let old = core::mem::replace(value, incoming);
        let sent = core::mem::replace(&mut self.delta, copy);
        // Dropping a value may panic, so this comes last.
        let _dropped = (sent, if self.before.is_none() { self.before.replace(old) } else { Some(old) });
    }
}

impl<T: Default> Draft<T> for Kept<T> {
    fn outline(&self) -> T {
        T::default()
    }

    fn swap(&mut self, outline: &mut T) {
        core::mem::swap(&mut self.delta, outline);
    }

    fn undo(&mut self, value: &mut T) {
        if let Some(before) = self.before.take() {
            *value = before;
        }
    }
}

/// A value of which a transaction changes only a part, such as the share of one replica.
pub trait Partial: Crdt<Delta = Self> {
    /// The previous value of the changed part; the default stands for no change.
    type Part: Default;

    /// Restores a part.
    fn put_back(&mut self, part: Self::Part);
}

/// The draft of a value of which one part is kept.
#[derive(Clone, Debug, Default)]
pub struct KeptPart<T: Partial> {
    delta: T,
    before: T::Part,
}

impl<T: Partial> KeptPart<T> {
    /// Returns the previous value of the part, to be recorded before it changes.
    pub(crate) fn before(&mut self) -> &mut T::Part {
        &mut self.before
    }

    /// Joins `incoming`, which the value has already, into the delta.
    pub(crate) fn join(&mut self, incoming: T) {
        self.delta.join(incoming);
    }
}

impl<T: Partial> Draft<T> for KeptPart<T> {
    fn outline(&self) -> T {
        T::default()
    }

    fn swap(&mut self, outline: &mut T) {
        core::mem::swap(&mut self.delta, outline);
    }

    fn undo(&mut self, value: &mut T) {
        value.put_back(core::mem::take(&mut self.before));
    }
}
