//! The macro `record!`, which declares a struct of stores.
//!
//! ```text
//! @attributes, @derives   assign each attribute to the struct or to its change
//! @params                 sorts the parameters: for keys and values, or for stores
//! @fields                 reads the fields, and writes the struct, its change and its handle
//! @faces                  writes the other traits of the change: Debug, serde's, Codec, Shared, Observe
//! @fit                    requires a bound of all fields
//! @name                   the name of a field when it is stored
//! ```

mod codec;
mod dot_store;
mod observe;
mod serde;
mod shared;
mod std_traits;

/// Declares a struct of stores as a store: a record whose fields are merged independently.
///
/// ```
/// use rejoin::{Counter, LwwRegister, OrSet, Replica, record};
///
/// record! {
///     /// A customer's cart.
///     #[derive(Debug, PartialEq)]
///     pub struct Cart {
///         /// What is in it.
///         pub items: OrSet<String>,
///         pub note: LwwRegister<String>,
///         pub visits: Counter,
///     }
/// }
///
/// let mut phone = Replica::<Cart>::new();
/// let mut laptop = Replica::<Cart>::new();
/// phone.edit(|cart| {
///     cart.items.insert("milk".into());
///     cart.visits.add(1);
/// });
/// laptop.edit(|cart| {
///     cart.note.set("ring twice".into());
///     cart.visits.add(1);
/// });
///
/// phone.join_ref(laptop.state());
/// assert_eq!(phone.visits.get(), 2);
/// assert_eq!(phone.note.get().map(String::as_str), Some("ring twice"));
/// ```
///
/// The struct stays as you wrote it, with `Clone` and `Default`. In a transaction there is a handle
/// for each field, with the same name and visibility.
///
/// * Fields are causal types of this crate, your own [`Newtype`](crate::kernel::Newtype)s, or other
///   records. A record may contain itself by way of a map, by its name and not as `Self`.
/// * Generics have their bounds on the struct: `struct Tagged<T: Ord + Clone>`; a `where` clause
///   may follow. They stand for keys and values, except for those with `DotStore` as their only bound,
///   as in `struct Shelf<S: DotStore>`.
/// * Derives and attributes apply to the struct, except for `derive(Serialize, Deserialize)`, which
///   applies to its change: the fields that changed, by name. `#[serde(rename = "...")]` on a field
///   sets the name there. `Debug`, `PartialEq` and `Eq` apply to both. All of them may be in
///   `cfg_attr`.
/// * `derive(Codec)` gives it [the binary format](crate::codec). `derive(Shared)` does that too, and
///   [keeps unknown fields](crate::Shared).
/// * As a [`Map`](crate::Map) value a record is present as long as any of its fields is.
///
/// # Changing a record later
///
/// *Adding* a field is safe for old data, in which the field is empty. New and old code can still
/// exchange changes of the common fields, because a delta contains only fields that changed. Old
/// code refuses a delta with an unknown field unless the record is [`Shared`](crate::Shared), so deploy
/// code that reads the field before code that writes it.
///
/// To *rename* a field, use `#[serde(rename = "...")]` with its old name. To remove one,
/// stop writing it, and keep the declaration. Never change its type. The guide explains [how to do
/// the rest](crate::guide::evolution).
///
/// A record that contains itself can be read up to a depth of 64 records, by serde and by the
/// binary format. Some formats of serde stop earlier: `serde_json` at about 40.
///
/// # Errors at compile time
///
/// The error for a field that is not a store names it:
///
/// ```compile_fail
/// rejoin::record! {
///     struct Cart {
///         likes: rejoin::GCounter, // a plain lattice: use `Counter`
///     }
/// }
/// ```
///
/// Two fields with the same stored name are an error:
///
/// ```compile_fail
/// rejoin::record! {
///     struct Cart {
///         #[serde(rename = "total")]
///         sum: rejoin::Counter,
///         total: rejoin::Counter,
///     }
/// }
/// ```
///
/// So is anything but a struct with named fields:
///
/// ```compile_fail
/// rejoin::record! { enum Cart { Empty } }
/// ```
///
/// ```compile_fail
/// rejoin::record! { struct Pair(rejoin::Counter, rejoin::Counter); }
/// ```
#[macro_export]
macro_rules! record {
    ($($record:tt)*) => {
        $crate::__record! { @attributes { [] [] } $($record)* }
    };
}

/// Writes code that needs serde, if the crate has that feature.
#[cfg(feature = "serde")]
#[doc(hidden)]
#[macro_export]
macro_rules! __with_serde {
    ($($code:tt)*) => { $($code)* };
}

#[cfg(not(feature = "serde"))]
#[doc(hidden)]
#[macro_export]
macro_rules! __with_serde {
    ($($code:tt)*) => {};
}

/// Parses the input of [`record!`]. First the attributes are assigned to the struct, and to its
/// change. Then the fields are read, one by one.
#[doc(hidden)]
#[macro_export]
macro_rules! __record {
    (@attributes { $state:tt $change:tt }) => {};

    // Derives are assigned one by one, each with its condition.
    (@attributes $dealt:tt #[derive($($derives:tt)*)] $($rest:tt)*) => {
        $crate::__record! { @derives $dealt [all()] [$($derives)*] $($rest)* }
    };
    (@attributes $dealt:tt #[cfg_attr($on:meta, derive($($derives:tt)*))] $($rest:tt)*) => {
        $crate::__record! { @derives $dealt [$on] [$($derives)*] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [] $($rest:tt)*) => {
        $crate::__record! { @attributes $dealt $($rest)* }
    };
    // `Clone` and `Default` are written for every record, so these derives are dropped.
    (@derives $dealt:tt $on:tt [Clone $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @derives $dealt $on [$($($more)*)?] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [Default $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @derives $dealt $on [$($($more)*)?] $($rest)* }
    };
    // The struct derives these, and its change gets an implementation of its own.
    (@derives $dealt:tt $on:tt [Debug $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @both $dealt $on [Debug] __record_debug [$($($more)*)?] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [PartialEq $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @both $dealt $on [PartialEq] __record_partial_eq [$($($more)*)?] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [Eq $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @both $dealt $on [Eq] __record_eq [$($($more)*)?] $($rest)* }
    };
    // These are for the change, and not for the struct.
    (@derives $dealt:tt $on:tt [Serialize $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @face $dealt $on __record_serialize [$($($more)*)?] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [serde::Serialize $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @face $dealt $on __record_serialize [$($($more)*)?] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [Deserialize $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @face $dealt $on __record_deserialize [$($($more)*)?] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [serde::Deserialize $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @face $dealt $on __record_deserialize [$($($more)*)?] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [Codec $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @face $dealt $on __record_codec [$($($more)*)?] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [Observe $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @face $dealt $on __record_observe [$($($more)*)?] $($rest)* }
    };
    // This one adds a field, so it comes first, where `@fields` looks for it.
    (@derives { $s:tt [$($c:tt)*] } [$on:meta] [Shared $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @derives { $s [[__record_shared $on] $($c)*] } [$on] [$($($more)*)?] $($rest)* }
    };
    // All others are for the struct.
    (@derives { [$($s:tt)*] $c:tt } [$on:meta] [$other:path $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! {
            @derives { [$($s)* #[cfg_attr($on, derive($other))]] $c } [$on] [$($($more)*)?] $($rest)*
        }
    };
    (@both { [$($s:tt)*] $c:tt } [$on:meta] [$derive:path] $face:ident $more:tt $($rest:tt)*) => {
        $crate::__record! { @face { [$($s)* #[cfg_attr($on, derive($derive))]] $c } [$on] $face $more $($rest)* }
    };
    (@face { $s:tt [$($c:tt)*] } [$on:meta] $face:ident $more:tt $($rest:tt)*) => {
        $crate::__record! { @derives { $s [$($c)* [$face $on]] } [$on] $more $($rest)* }
    };

    // Other attributes.
    (@attributes $dealt:tt #[serde $($attribute:tt)*] $($rest:tt)*) => {
        compile_error!("`record!` accepts one attribute of serde, `#[serde(rename = \"...\")]` on fields");
    };
    (@attributes { [$($s:tt)*] $c:tt } #[$($attribute:tt)*] $($rest:tt)*) => {
        $crate::__record! { @attributes { [$($s)* #[$($attribute)*]] $c } $($rest)* }
    };

    // The head of the struct.
    (@attributes $dealt:tt $vis:vis struct $name:ident
        $(< $($param:ident $(: $bound:tt $(+ $bounds:tt)*)?),+ $(,)? >)?
        $(where $($subject:ty : $must:tt $(+ $musts:tt)*),+ $(,)?)?
        { $($fields:tt)* } $($rest:tt)*
    ) => {
        $crate::__record! {
            @params { $dealt $vis $name
                [$($($param),+)?] [$($($param $(: $bound $(+ $bounds)*)?),+)?] [$($($subject : $must $(+ $musts)*),+)?] }
            [] [] [$($({ $param $($bound $($bounds)*)? })+)?] $($fields)*
        }
        $crate::__record! { @attributes { [] [] } $($rest)* }
    };
    (@attributes $dealt:tt $($other:tt)+) => {
        compile_error!("`record!` takes structs with named fields, each of which is a store");
    };

    // The parameters are sorted into those that stand for keys and values, and those that stand for
    // stores.
    (@params $head:tt $values:tt [$($stores:ident)*] [{ $param:ident DotStore } $($more:tt)*] $($fields:tt)*) => {
        $crate::__record! { @params $head $values [$($stores)* $param] [$($more)*] $($fields)* }
    };
    (@params $head:tt [$($values:ident)*] $stores:tt [{ $param:ident $($bounds:tt)* } $($more:tt)*] $($fields:tt)*) => {
        $crate::__record! { @params $head [$($values)* $param] $stores [$($more)*] $($fields)* }
    };
    (@params { $($head:tt)* } $values:tt $stores:tt [] $($fields:tt)*) => {
        $crate::__record! { @fields { $($head)* { $values $stores } } [] [] [] $($fields)* }
    };

    // A field: its attributes, then the field itself.
    (@fields $head:tt $done:tt [$($s:tt)*] [$($c:tt)*] #[serde $($attribute:tt)*] $($rest:tt)*) => {
        $crate::__record! { @fields $head $done [$($s)*] [$($c)* #[serde $($attribute)*]] $($rest)* }
    };
    (@fields $head:tt $done:tt [$($s:tt)*] [$($c:tt)*] #[cfg_attr($on:meta, serde $($attribute:tt)*)] $($rest:tt)*) => {
        $crate::__record! { @fields $head $done [$($s)*] [$($c)* #[cfg_attr($on, serde $($attribute)*)]] $($rest)* }
    };
    (@fields $head:tt $done:tt [$($s:tt)*] [$($c:tt)*] #[$($attribute:tt)*] $($rest:tt)*) => {
        $crate::__record! { @fields $head $done [$($s)* #[$($attribute)*]] [$($c)*] $($rest)* }
    };
    (@fields $head:tt [$($done:tt)*] $s:tt $c:tt $vis:vis $field:ident : $store:ty $(, $($rest:tt)*)?) => {
        $crate::__record! { @fields $head [$($done)* { $s $c [$vis] $field [$store] }] [] [] $($($rest)*)? }
    };
    (@fields { { $state:tt [[__record_shared $on:meta] $([$face:ident $also:meta])*] } $($head:tt)* }
        [$({ $s:tt $c:tt $vis:tt $field:ident $store:tt })*] [] []
    ) => {
        $crate::__record_store! {
            {
                {
                    $state
                    [[__record_shared $on, [$({ $field $c $store })*]] $([__record_beside_shared $also, $face])*]
                }
                $($head)*
            }
            [
                $({ $s $c $vis $field $store })*
                {
                    [] [] [pub(self)] __unknown [$crate::document::Unknown]
                    $crate::kernel::Editable<Change = $crate::kernel::BoxedChange<$crate::document::DocumentChange>>
                }
            ]
        }
    };
    (@fields $head:tt $fields:tt [] []) => {
        $crate::__record_store! { $head $fields }
    };

    // The other traits, each by its macro and in a scope of its own. A macro gets the input for
    // `@fit`, the fields with their serde attributes, and the head of the struct.
    (@faces [] $($record:tt)*) => {};
    (@faces [[$face:ident $on:meta $(, $first:tt)?] $($faces:tt)*] $($record:tt)*) => {
        // A derive within `cfg_attr` applies only under its condition.
        #[cfg($on)]
        const _: () = { $crate::$face! { $($first)? $($record)* } };
        $crate::__record! { @faces [$($faces)*] $($record)* }
    };
    // Declares `__Fit`, a trait of records whose fields meet another bound, and implements it for
    // this one. A field that does not meet the bound causes one error, which points to the field.
    // The bounds are those of the fields, of the parameters for keys and values, and of those for
    // stores.
    (@fit $life:lifetime
        { [$($record:tt)*] { [$($value:ident)*] [$($part:ident)*] } [$($bounded:tt)*] [$($must:tt)*]
            [$({ $field:ident [$store:ty] })*] }
        [$bound:path] [$of_values:path] [$of_parts:path]
    ) => {
        trait __Types<$life> {
            $(type $field: $bound;)*
        }

        impl<$life, $($bounded)*> __Types<$life> for $($record)*
        where $($value: $of_values,)* $($part: $of_parts,)* $($must)*
        {
            $(type $field = $store;)*
        }

        trait __Fit<$life>:
            __Types<$life> + for<'any> __Fields<'any, $($field = <Self as __Types<$life>>::$field),*>
        {
        }

        impl<$life, $($bounded)*> __Fit<$life> for $($record)*
        where $($value: $of_values,)* $($part: $of_parts,)* $($must)* {}
    };
    // Whether a root with this field can settle.
    (@can_settle __unknown) => { false };
    (@can_settle $field:ident) => { true };

    // The name of a field when it is stored: its own, or that of `#[serde(rename)]`.
    (@name $field:ident []) => { $crate::codec::record::name(::core::stringify!($field)) };
    (@name $field:ident [#[serde(rename = $name:literal)]]) => { $name };
    (@name $field:ident [#[cfg_attr($on:meta, serde(rename = $name:literal))]]) => { $name };
    (@name $field:ident [$($other:tt)*]) => {
        compile_error!("`record!` accepts one attribute of serde, `#[serde(rename = \"...\")]` on fields")
    };

    (@fields $($other:tt)*) => {
        compile_error!("`record!` takes structs with named fields, each of which is a store");
    };
}
