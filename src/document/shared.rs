//! Records that keep the fields which they do not know.

use core::fmt;

use super::{Document, DocumentChange};
use crate::codec::Columns;
use crate::kernel::observe::Observe;
use crate::kernel::{Applying, Boxed, BoxedChange, Comparison, DotStore, Newtype};

/// A [`record!`](crate::record) that old code, new code and a [`Document`] can merge together.
///
/// `#[derive(Shared)]` inside `record!` implements it, and so does [`Json`](crate::Json). The derive
/// is that of [`Codec`](crate::Codec), with two additions:
///
/// * The record keeps the fields that it does not know, and known names with another type. It merges
///   them, passes them on byte for byte, and removes them with their entry.
/// * The compiler checks that a [`Document`] can read every field. So nested records derive `Shared`
///   too, and keys and values are those of this crate, of `std`, or of [`element!`](crate::element).
///
/// ```
/// use rejoin::{Causal, Codec, Replica};
///
/// mod old {
///     rejoin::record! {
///         #[derive(Shared)]
///         pub struct Cart {
///             pub items: rejoin::OrSet<String>,
///         }
///     }
/// }
/// mod new {
///     rejoin::record! {
///         #[derive(Shared)]
///         pub struct Cart {
///             pub items: rejoin::OrSet<String>,
///             pub note: rejoin::Text,
///         }
///     }
/// }
///
/// let mut laptop = Replica::<new::Cart>::new();
/// laptop.edit(|cart| cart.note.push("ring twice"));
///
/// let mut phone = Replica::<old::Cart>::new();
/// phone.join(Causal::decode(&laptop.state().encode())?);
/// phone.edit(|cart| cart.items.insert("tea".into()));
///
/// let tablet = Causal::<new::Cart>::decode(&phone.state().encode())?;
/// assert_eq!(tablet.note.to_string(), "ring twice"); // the phone has passed it on
/// # Ok::<(), rejoin::codec::DecodeError>(())
/// ```
///
/// An entry with only unknown fields is present, and reads as empty. Watchers report no change
/// within unknown fields. Undoing a removal brings them back, except for the marks of a rich text.
///
/// # Limits
///
/// * A replica of such a record does not [settle](crate::Causal::settle), like a [`Document`], and
///   it cannot be the data of a group. Do not settle other data that contains one, if its code may
///   lack fields.
/// * It cannot derive `Serialize` and `Deserialize`, which would lose the unknown fields.
/// * Unknown variants of an enum are still refused, and so is a [`RichText`](crate::RichText) with
///   other types of marks: see [the guide](crate::guide::evolution).
///
/// # Cost
///
/// 8 bytes for each record, in a private field `__unknown`. Unknown fields cost as in a [`Document`].
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a shared record",
    label = "expected a `record!` with `#[derive(Shared)]`",
    note = "a document is a record: `record! {{ #[derive(Shared)] struct Cart {{ items: OrSet<String> }} }}`"
)]
pub trait Shared: Columns + 'static {
    /// Returns the fields that this code does not know.
    #[doc(hidden)]
    fn unknown(&self) -> &Unknown;
}

/// The hidden field of a [`Shared`] record.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Unknown(Boxed<Document>);

impl Unknown {
    /// Returns the fields, if there are any.
    pub fn get(&self) -> Option<&Document> {
        self.0.get()
    }

    /// Replaces the fields by some that were read.
    pub fn set(&mut self, fields: Document) {
        self.0.content = Some(fields.into());
    }
}

#[doc(hidden)]
impl Newtype for Unknown {
    type Inner = Boxed<Document>;

    fn inner(&self) -> &Self::Inner {
        &self.0
    }

    fn inner_mut(&mut self) -> &mut Self::Inner {
        &mut self.0
    }

    fn into_inner(self) -> Self::Inner {
        self.0
    }
}

#[doc(hidden)]
impl Observe for Unknown {
    type Diff = ();

    fn diff(_: Comparison<'_, Self>) {}

    fn apply_observed(&mut self, change: BoxedChange<DocumentChange>, applying: &mut Applying<'_>) {
        self.apply(change, applying);
    }
}

impl fmt::Debug for Unknown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
