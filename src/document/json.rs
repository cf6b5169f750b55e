//! Data without a schema.
//!
//! ```text
//! Json     scalar    a register: null, a boolean, a number, a string; or which of the others is read
//!          members   a map of Json
//!          items     a list of Json
//!          text      a text
//! ```

#[cfg(feature = "json")]
mod convert;

use alloc::boxed::Box;
use alloc::string::String;
use core::fmt;

use super::{Shared, Unknown};
use crate::kernel::observe::{Diff, Observe};
use crate::kernel::{Applying, Comparison, DotStore, Edit, Newtype};
use crate::types::{ListOf, LwwRegister, Map, Text, Total};
use crate::{element, record};

/// A JSON value, whose objects, arrays and texts are merged: for data without a schema.
///
/// It can be a field of any record, also of a [`Shared`] one. With the feature `json`, it converts
/// from and to `serde_json::Value`.
///
/// # When replicas disagree
///
/// | concurrent | result |
/// |---|---|
/// | two scalars, or two kinds of value | the later one |
/// | writes within one object, array or text, even if both have begun it | those of a [`Map`], a [`ListOf`], a [`Text`] |
/// | a new value, and a write within the old one | the new value |
/// | the removal of a member or item, and a write within it | it stays, with only that write |
///
/// ```
/// use rejoin::document::JsonRef;
/// use rejoin::{Json, Replica};
///
/// let mut phone = Replica::<Json>::new();
/// let mut laptop = Replica::<Json>::new();
/// phone.edit(|settings| settings.members().entry("size".into()).set(12));
/// laptop.edit(|settings| settings.members().entry("fonts".into()).items().push().set("serif"));
///
/// phone.join_ref(laptop.state());
/// assert_eq!(phone.member("size").map(Json::get), Some(JsonRef::Integer(12)));
/// assert_eq!(format!("{:?}", **phone.state()), r#"{"fonts": ["serif"], "size": 12}"#);
/// ```
///
/// # Cost
///
/// A value costs what the types above do, and about 130 bytes of memory. An object counts as one
/// of the 64 [levels](crate::codec::Limits::depth), and an array as two. A watcher learns only
/// whether the value has changed.
///
/// # Not for
///
/// Data with a schema: a [`record!`](crate::record) is smaller, and can have sets and counters.
///
/// # Origin
///
/// Kleppmann and Beresford, *A Conflict-Free Replicated JSON Datatype* (2017). Their readers see
/// concurrent values side by side; here the latest one wins.
#[derive(Clone, Default)]
pub struct Json {
    parts: Parts,
}

record! {
    #[doc(hidden)]
    #[derive(Debug, PartialEq, Eq, Shared, Observe)]
    pub struct Parts {
        scalar: LwwRegister<Kind>,
        members: Map<String, Json>,
        items: ListOf<Json>,
        text: Text,
    }
}

element! {
    /// A scalar, or the field that has the value.
    #[derive(Clone, Debug, PartialEq, Eq)]
    enum Kind {
        Null = 0,
        Bool(bool) = 1,
        Integer(i64) = 2,
        /// An integer beyond `i64::MAX`.
        Large(u64) = 3,
        Float(Total<f64>) = 4,
        String(Box<str>) = 5,
        Object = 6,
        Array = 7,
        Text = 8,
    }
}

/// The reading of a [`Json`].
// With a variant `String` or `Text`, the compiler would print the paths of these types in all errors.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum JsonRef<'a> {
    /// `null`, or nothing was written.
    Null,
    /// A boolean.
    Bool(bool),
    /// An `i64` or a `u64`.
    Integer(i128),
    /// Any other number.
    Float(f64),
    /// A string that is replaced as a whole.
    Str(&'a str),
    /// An object.
    Object(&'a Map<String, Json>),
    /// An array.
    Array(&'a ListOf<Json>),
    /// A string that is merged character by character.
    MergedText(&'a Text),
}

/// A value of a [`Json`] without parts. Booleans, numbers and strings convert to it, and `()` to
/// `null`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scalar(Kind);

impl Json {
    /// Returns the value. `O(1)`.
    pub fn get(&self) -> JsonRef<'_> {
        match self.kind() {
            Kind::Null => JsonRef::Null,
            Kind::Bool(value) => JsonRef::Bool(*value),
            Kind::Integer(n) => JsonRef::Integer((*n).into()),
            Kind::Large(n) => JsonRef::Integer((*n).into()),
            Kind::Float(n) => JsonRef::Float(n.get()),
            Kind::String(text) => JsonRef::Str(text),
            Kind::Object => JsonRef::Object(&self.parts.members),
            Kind::Array => JsonRef::Array(&self.parts.items),
            Kind::Text => JsonRef::MergedText(&self.parts.text),
        }
    }

    /// Returns a member, if this is an object that has it. `O(log n)`.
    pub fn member(&self, name: &str) -> Option<&Json> {
        if let JsonRef::Object(members) = self.get() { members.get(name) } else { None }
    }

    fn kind(&self) -> &Kind {
        let Parts { scalar, members, items, text, .. } = &self.parts;
        // A removal kills the kind, and leaves a concurrent write within the value.
        scalar.get().unwrap_or_else(|| match () {
            () if members.is_present() => &Kind::Object,
            () if items.is_present() => &Kind::Array,
            () if text.is_present() => &Kind::Text,
            () => &Kind::Null,
        })
    }
}

impl Edit<'_, Json> {
    /// Replaces the value by a scalar. `O(n)` in the size of the old value.
    pub fn set(&mut self, value: impl Into<Scalar>) {
        self.start_over(value.into().0);
    }

    /// Returns a handle to the members. Any value but an object is replaced by an empty one first.
    pub fn members(&mut self) -> Edit<'_, Map<String, Json>> {
        self.turn_into(Kind::Object);
        self.inner().members
    }

    /// Returns a handle to the items. Any value but an array is replaced by an empty one first.
    pub fn items(&mut self) -> Edit<'_, ListOf<Json>> {
        self.turn_into(Kind::Array);
        self.inner().items
    }

    /// Returns a handle to the text. A string becomes a text first, and any other value an empty one.
    pub fn text(&mut self) -> Edit<'_, Text> {
        let before = if let Kind::String(text) = self.kind() { text.clone() } else { Box::default() };
        self.turn_into(Kind::Text);
        let mut text = self.inner().text;
        text.push(&before);
        text
    }

    fn turn_into(&mut self, kind: Kind) {
        if *self.kind() != kind {
            self.start_over(kind);
        } else if self.parts.scalar.is_empty() {
            // Otherwise the value would vanish with its last part.
            self.inner().scalar.set(kind);
        }
    }

    fn start_over(&mut self, kind: Kind) {
        let mut parts = self.inner();
        parts.members.clear();
        parts.items.clear();
        parts.text.clear();
        parts.scalar.set(kind);
    }
}

impl Newtype for Json {
    type Inner = Parts;

    fn inner(&self) -> &Parts {
        &self.parts
    }

    fn inner_mut(&mut self) -> &mut Parts {
        &mut self.parts
    }

    fn into_inner(self) -> Parts {
        self.parts
    }
}

impl Shared for Json {
    fn unknown(&self) -> &Unknown {
        self.parts.unknown()
    }
}

/// The difference is true if the value may read differently.
impl Observe for Json {
    type Diff = bool;

    fn diff(json: Comparison<'_, Self>) -> bool {
        Parts::diff(json.inner()) != Diff::<Parts>::default()
    }

    fn apply_observed(&mut self, change: Self::Change, applying: &mut Applying<'_>) -> bool {
        self.parts.apply_observed(change, applying) != Diff::<Parts>::default()
    }
}

impl PartialEq for Json {
    fn eq(&self, other: &Self) -> bool {
        self.kind() == other.kind()
            && (!matches!(self.kind(), Kind::Object | Kind::Array | Kind::Text) || self.get() == other.get())
    }
}

impl Eq for Json {}

impl fmt::Debug for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.get() {
            JsonRef::Null => f.write_str("null"),
            JsonRef::Bool(value) => value.fmt(f),
            JsonRef::Integer(n) => n.fmt(f),
            JsonRef::Float(n) => n.fmt(f),
            JsonRef::Str(text) => text.fmt(f),
            JsonRef::Object(members) => f.debug_map().entries(members.iter()).finish(),
            JsonRef::Array(items) => f.debug_list().entries(items.iter()).finish(),
            JsonRef::MergedText(text) => text.fmt(f),
        }
    }
}

macro_rules! scalars {
    ($($value:tt: $type:ty => $kind:expr,)+) => {$(
        impl From<$type> for Scalar {
            fn from($value: $type) -> Self {
                Scalar($kind)
            }
        }
    )+};
}

scalars! {
    (): () => Kind::Null,
    value: bool => Kind::Bool(value),
    n: i32 => Kind::Integer(n.into()),
    n: u32 => Kind::Integer(n.into()),
    n: i64 => Kind::Integer(n),
    n: u64 => i64::try_from(n).map_or(Kind::Large(n), Kind::Integer),
    n: f64 => Kind::Float(Total::new(n)),
    text: &str => Kind::String(text.into()),
    text: String => Kind::String(text.into()),
}
