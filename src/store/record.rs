//! The macro `record!`, which declares a struct of stores.
//!
//! ```text
//! @attributes, @derives   assign each attribute to the struct or to its change
//! @params                 sorts the parameters: for keys and values, or for stores
//! @fields                 reads the fields, and writes the struct, its change and its handle
//! @faces                  writes the other traits of the change: Debug, serde's, Codec, Observe
//! @fit                    requires a bound of all fields
//! @name                   the name of a field when it is stored
//! ```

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
/// * Fields are causal types of this crate, your own [`Newtype`](crate::Newtype)s, or other
///   records. A record may contain itself by way of a map, by its name and not as `Self`.
/// * Generics have their bounds on the struct: `struct Tagged<T: Ord + Clone>`; a `where` clause
///   may follow. They stand for keys and values, except for those with `Store` as their only bound,
///   as in `struct Shelf<S: Store>`.
/// * Derives and attributes apply to the struct, except for `derive(Serialize, Deserialize)`, which
///   applies to its change: the fields that changed, by name. `#[serde(rename = "...")]` on a field
///   sets the name there. `Debug`, `PartialEq` and `Eq` apply to both. All of them may be in
///   `cfg_attr`.
/// * As a [`Map`](crate::Map) value a record is present as long as any of its fields is.
///
/// # Changing a record later
///
/// *Adding* a field is safe for old data, in which the field is empty. New and old code can still
/// exchange changes of the common fields, because a delta contains only fields that changed. Old
/// code takes in no delta with an unknown field, so deploy code that reads the field before code
/// that writes it. To *rename* a field, use `#[serde(rename = "...")]` with its old name. To remove
/// one, stop writing it, and keep the declaration. Never change its type. The guide explains [how
/// to do the rest](crate::guide::evolution).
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

/// The steps of [`record!`]. First the attributes are assigned to the struct, and to its change.
/// Then the fields are read, one by one, and everything is written.
///
/// A field that is not a store must cause one error, and not one for each use of its type. So the
/// types of the fields are in the trait `__Fields`, which requires that they are stores, and all
/// other code is generic over that trait. The error is in its only implementation, and points to
/// the field.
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
        $crate::__record! { @both $dealt $on [Debug] debug [$($($more)*)?] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [PartialEq $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @both $dealt $on [PartialEq] partial_eq [$($($more)*)?] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [Eq $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @both $dealt $on [Eq] eq [$($($more)*)?] $($rest)* }
    };
    // These are for the change, and not for the struct.
    (@derives $dealt:tt $on:tt [Serialize $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @face $dealt $on serialize [$($($more)*)?] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [serde::Serialize $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @face $dealt $on serialize [$($($more)*)?] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [Deserialize $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @face $dealt $on deserialize [$($($more)*)?] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [serde::Deserialize $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @face $dealt $on deserialize [$($($more)*)?] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [Codec $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @face $dealt $on codec [$($($more)*)?] $($rest)* }
    };
    (@derives $dealt:tt $on:tt [Observe $(, $($more:tt)*)?] $($rest:tt)*) => {
        $crate::__record! { @face $dealt $on observe [$($($more)*)?] $($rest)* }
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
    (@params $head:tt $values:tt [$($stores:ident)*] [{ $param:ident Store } $($more:tt)*] $($fields:tt)*) => {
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
    (@fields
        { { [$($state:tt)*] [$($faces:tt)*] } $vis:vis $name:ident
            [$($param:ident),*] [$($bounded:tt)*] [$($must:tt)*] $sorts:tt }
        [$({ [$($s:tt)*] [$($c:tt)*] [$fvis:vis] $field:ident [$store:ty] })*] [] []
    ) => {
        $($state)*
        $vis struct $name<$($bounded)*> where $($must)* {
            $($($s)* $fvis $field: $store,)*
        }

        #[allow(
            missing_docs,
            missing_debug_implementations,
            nonstandard_style,
            private_bounds,
            private_interfaces,
            unreachable_pub,
            unused_qualifications,
            clippy::all,
            clippy::pedantic,
            reason = "written by a macro"
        )]
        // A scope of its own, so that several records in one module can use the same names. Paths
        // are written in full, since that module may have a `Vec` or an `Option` of its own.
        const _: () = {
            const _: () = ::core::assert!(
                // A reader could not tell two fields with one name apart, and would lose the facts
                // of one.
                $crate::codec::record::are_distinct(&[$($crate::__record! { @name $field [$($c)*] }),*]),
                "two fields of this record have one name when they are stored",
            );

            /// A record, and the types of its fields, under the names of the fields.
            ///
            /// The lifetime has no meaning, but it makes a difference to the compiler. In an
            /// implementation for `Self: for<'any> __Fields<'any>` it relies on that bound, and
            /// does not check again whether the fields are stores.
            trait __Fields<'any>: ::core::marker::Sized {
                $(type $field: $crate::store::Store;)*

                fn __fields(&self) -> __Parts<$(&Self::$field),*>;

                fn __fields_mut(&mut self) -> __Parts<$(&mut Self::$field),*>;

                fn __into_fields(self) -> __Parts<$(Self::$field),*>;

                fn __of_fields(fields: __Parts<$(Self::$field),*>) -> Self;
            }

            /// This comes first, so that a field that is not a store causes the first error here,
            /// which points to the field.
            impl<'any, $($bounded)*> __Fields<'any> for $name<$($param),*> where $($must)* {
                $(type $field = $store;)*

                #[inline]
                fn __fields(&self) -> __Parts<$(&Self::$field),*> {
                    __Parts { $($field: &self.$field,)* }
                }

                #[inline]
                fn __fields_mut(&mut self) -> __Parts<$(&mut Self::$field),*> {
                    __Parts { $($field: &mut self.$field,)* }
                }

                #[inline]
                fn __into_fields(self) -> __Parts<$(Self::$field),*> {
                    __Parts { $($field: self.$field,)* }
                }

                #[inline]
                fn __of_fields(fields: __Parts<$(Self::$field),*>) -> Self {
                    $name { $($field: fields.$field,)* }
                }
            }

            /// A value for each field.
            // Each field has a type parameter, so one struct serves for values and for references.
            struct __Parts<$($field),*> {
                $($field: $field,)*
            }

            /// The changes of transactions on a record, field by field.
            pub struct __RecordChange<R: __Fields<'static>> {
                $($field: <<R as __Fields<'static>>::$field as $crate::store::Editable>::Change,)*
                /// This comes last, so that the struct has a size even if a field is not a store.
                __record: ::core::marker::PhantomData<fn() -> R>,
            }

            /// The handles to the fields of a record.
            pub struct __RecordEdit<'edit, R: __Fields<'static> + 'edit> {
                $(
                    /// The handle to the field with this name.
                    $fvis $field: <<R as __Fields<'static>>::$field as $crate::store::Editable>::Edit<'edit>,
                )*
                __record: ::core::marker::PhantomData<&'edit mut R>,
            }

            impl<$($bounded)*> ::core::clone::Clone for $name<$($param),*>
            where for<'any> Self: __Fields<'any>, $($must)*
            {
                fn clone(&self) -> Self {
                    let fields = self.__fields();
                    Self::__of_fields(__Parts { $($field: ::core::clone::Clone::clone(fields.$field),)* })
                }
            }

            // A derive would also require `Default` of keys and values.
            impl<$($bounded)*> ::core::default::Default for $name<$($param),*>
            where for<'any> Self: __Fields<'any>, $($must)*
            {
                fn default() -> Self {
                    Self::__of_fields(__Parts { $($field: ::core::default::Default::default(),)* })
                }
            }

            impl<R: __Fields<'static>> ::core::clone::Clone for __RecordChange<R> {
                fn clone(&self) -> Self {
                    __RecordChange {
                        $($field: ::core::clone::Clone::clone(&self.$field),)*
                        __record: ::core::marker::PhantomData,
                    }
                }
            }

            impl<R: __Fields<'static>> ::core::default::Default for __RecordChange<R> {
                fn default() -> Self {
                    __RecordChange {
                        $($field: ::core::default::Default::default(),)*
                        __record: ::core::marker::PhantomData,
                    }
                }
            }

            impl<R: __Fields<'static>> $crate::store::Change for __RecordChange<R> {
                fn union(&mut self, other: Self) {
                    $($crate::store::Change::union(&mut self.$field, other.$field);)*
                }

                fn is_empty(&self) -> bool {
                    true $(&& $crate::store::Change::is_empty(&self.$field))*
                }

                fn is_solid(&self) -> bool {
                    // A field without a change was not written to, so it has no empty places.
                    !$crate::store::Change::is_empty(self) $(&& (
                        $crate::store::Change::is_empty(&self.$field)
                            || $crate::store::Change::is_solid(&self.$field)
                    ))*
                }

                fn append(&mut self, other: Self) {
                    $($crate::store::Change::append(&mut self.$field, other.$field);)*
                }

                fn forget(&mut self) {
                    $($crate::store::Change::forget(&mut self.$field);)*
                }

                fn keep_lost(&mut self) {
                    $($crate::store::Change::keep_lost(&mut self.$field);)*
                }

                // A record may contain itself, so the depth of its changes must be counted.
                const IS_FLAT: bool = false;

                fn depth(&self) -> ::core::primitive::u32 {
                    // A record without fields is a level, too.
                    let deepest: ::core::primitive::u32 = 0;
                    $(let deepest = ::core::cmp::Ord::max(deepest, $crate::store::Change::depth(&self.$field));)*
                    1 + deepest
                }

                fn select(&self, wanted: &$crate::Version) -> Self {
                    __RecordChange {
                        $($field: $crate::store::Change::select(&self.$field, wanted),)*
                        __record: ::core::marker::PhantomData,
                    }
                }

                fn visit(&self, visit: &mut dyn ::core::ops::FnMut($crate::store::Step<'_>)) {
                    $($crate::store::Change::visit(&self.$field, visit);)*
                }
            }

            $crate::__record! {
                @faces [$($faces)*] [$name] [$($param),*] $sorts [$($bounded)*] [$($must)*]
                [$({ $field [$($c)*] [$store] })*]
            }

            impl<$($bounded)*> $crate::store::Editable for $name<$($param),*>
            where for<'any> Self: __Fields<'any>, $($must)*
            {
                type Change = __RecordChange<Self>;
                type Edit<'edit> = __RecordEdit<'edit, Self> where Self: 'edit;

                fn edit<'edit>(
                    &'edit mut self,
                    change: &'edit mut Self::Change,
                    pen: &'edit $crate::store::Pen<'edit>,
                ) -> Self::Edit<'edit> {
                    let fields = self.__fields_mut();
                    __RecordEdit {
                        $($field: $crate::store::Editable::edit(fields.$field, &mut change.$field, pen),)*
                        __record: ::core::marker::PhantomData,
                    }
                }
            }

            impl<$($bounded)*> $crate::store::Store for $name<$($param),*>
            where for<'any> Self: __Fields<'any>, $($must)*
            {
                fn is_empty(&self) -> bool {
                    let fields = self.__fields();
                    true $(&& $crate::store::Store::is_empty(fields.$field))*
                }

                fn is_present(&self) -> bool {
                    let fields = self.__fields();
                    false $(|| $crate::store::Store::is_present(fields.$field))*
                }

                fn clear(&mut self, change: &mut Self::Change, pen: &$crate::store::Pen<'_>) {
                    let fields = self.__fields_mut();
                    $($crate::store::Store::clear(fields.$field, &mut change.$field, pen);)*
                }

                fn apply(&mut self, change: Self::Change, applying: &mut $crate::store::Applying<'_>) {
                    let fields = self.__fields_mut();
                    $($crate::store::Store::apply(fields.$field, change.$field, applying);)*
                }

                fn merge(
                    &mut self,
                    other: $crate::__private::Cow<'_, Self>,
                    merging: &$crate::store::Merging<'_>,
                    dead: &mut Self::Change,
                ) {
                    let fields = self.__fields_mut();
                    // Owned fields are moved, and of borrowed ones only new facts are cloned.
                    match other {
                        $crate::__private::Cow::Borrowed(other) => {
                            let other = other.__fields();
                            $($crate::store::Store::merge(
                                fields.$field,
                                $crate::__private::Cow::Borrowed(other.$field),
                                merging,
                                &mut dead.$field,
                            );)*
                        }
                        $crate::__private::Cow::Owned(other) => {
                            let other = other.__into_fields();
                            $($crate::store::Store::merge(
                                fields.$field,
                                $crate::__private::Cow::Owned(other.$field),
                                merging,
                                &mut dead.$field,
                            );)*
                        }
                    }
                }

                fn same(&self, other: &Self, naming: &$crate::store::Translation<'_>) -> bool {
                    let (fields, other) = (self.__fields(), other.__fields());
                    true $(&& $crate::store::Store::same(fields.$field, other.$field, naming))*
                }

                fn export(
                    &self,
                    names: &$crate::causality::Names,
                    wanted: &$crate::store::Selection<'_>,
                ) -> Self::Change {
                    let fields = self.__fields();
                    __RecordChange {
                        $($field: $crate::store::Store::export(fields.$field, names, wanted),)*
                        __record: ::core::marker::PhantomData,
                    }
                }

                fn prune(&mut self, gone: &$crate::store::Selection<'_>) {
                    let fields = self.__fields_mut();
                    $($crate::store::Store::prune(fields.$field, gone);)*
                }

                #[allow(unused_variables, reason = "a record may have no fields")]
                fn settle(&mut self, settling: &$crate::store::Settling) {
                    let fields = self.__fields_mut();
                    $($crate::store::Store::settle(fields.$field, settling);)*
                }

                #[allow(unused_variables, reason = "a record may have no fields")]
                fn keeps_rule(
                    change: &Self::Change,
                    pen: &$crate::store::Pen<'_>,
                    settled: $crate::store::Settled,
                ) -> ::core::primitive::bool {
                    true $(&& <<Self as __Fields<'static>>::$field as $crate::store::Store>::keeps_rule(
                        &change.$field,
                        pen,
                        settled,
                    ))*
                }

                fn undo(&mut self, change: &mut Self::Change, pen: &$crate::store::Pen<'_>) {
                    let fields = self.__fields_mut();
                    $($crate::store::Store::undo(fields.$field, &mut change.$field, pen);)*
                }

                #[allow(unused_variables, reason = "a record may have no fields")]
                fn before(&self, change: &Self::Change, earlier: &$crate::store::Earlier<'_>) -> Self {
                    let fields = self.__fields();
                    Self::__of_fields(__Parts {
                        $($field: $crate::store::Store::before(fields.$field, &change.$field, earlier),)*
                    })
                }

                #[allow(unused_variables, reason = "a record may have no fields")]
                fn note_presence(&self, change: &mut Self::Change) {
                    let fields = self.__fields();
                    $($crate::store::Store::note_presence(fields.$field, &mut change.$field);)*
                }

                fn tidy(&mut self, change: &mut Self::Change, pen: &$crate::store::Pen<'_>) {
                    let fields = self.__fields_mut();
                    $($crate::store::Store::tidy(fields.$field, &mut change.$field, pen);)*
                }

                #[allow(unused_variables, reason = "a record may have no fields")]
                fn capture(
                    &self,
                    change: &mut Self::Change,
                    inverse: &mut Self::Change,
                    capturing: $crate::store::Capturing<'_>,
                ) {
                    let fields = self.__fields();
                    $($crate::store::Store::capture(
                        fields.$field,
                        &mut change.$field,
                        &mut inverse.$field,
                        capturing,
                    );)*
                }

                fn witness(
                    &self,
                    names: &$crate::causality::Names,
                    own: &$crate::Version,
                ) -> ::core::option::Option<Self::Change> {
                    let fields = self.__fields();
                    $(
                        if let ::core::option::Option::Some(witness) =
                            $crate::store::Store::witness(fields.$field, names, own)
                        {
                            // One fact of others is enough to show that the record is not the
                            // user's alone.
                            return ::core::option::Option::Some(__RecordChange {
                                $field: witness,
                                ..::core::default::Default::default()
                            });
                        }
                    )*
                    ::core::option::Option::None
                }

                #[allow(unused_variables, reason = "a record may have no fields")]
                fn expired(&self, names: &$crate::causality::Names, before: u32) -> Self::Change {
                    let fields = self.__fields();
                    __RecordChange {
                        $($field: $crate::store::Store::expired(fields.$field, names, before),)*
                        __record: ::core::marker::PhantomData,
                    }
                }

                #[allow(unused_variables, reason = "a record may have no fields")]
                fn revert(
                    edit: &mut Self::Edit<'_>,
                    inverse: Self::Change,
                    reverting: &mut $crate::store::Reverting<'_>,
                ) {
                    $(<<Self as __Fields<'static>>::$field as $crate::store::Store>::revert(
                        &mut edit.$field,
                        inverse.$field,
                        reverting,
                    );)*
                }
            }
        };
    };

    // The other traits of a record's change, each in a scope of its own.
    (@faces [] $($record:tt)*) => {};
    (@faces [[debug $on:meta] $($faces:tt)*]
        [$name:ident] [$($param:ident),*] { [$($value:ident)*] [$($part:ident)*] }
        [$($bounded:tt)*] [$($must:tt)*] [$({ $field:ident $c:tt $store:tt })*]
    ) => {
        // A derive within `cfg_attr` applies only under its condition.
        #[cfg($on)]
        const _: () = {
            $crate::__record! {
                @fit 'fit [$crate::store::Editable<Change: ::core::fmt::Debug>]
                [$name<$($param),*>] [$($bounded)*]
                [$($value: ::core::fmt::Debug,)*
                 $($part: $crate::store::Store<Change: ::core::fmt::Debug>,)* $($must)*]
                [$({ $field $store })*]
            }

            impl<R: __Fit<'static>> ::core::fmt::Debug for __RecordChange<R> {
                fn fmt(&self, f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                    f.debug_struct("__RecordChange")
                        $(.field(::core::stringify!($field), &self.$field))*
                        .finish()
                }
            }
        };
        $crate::__record! {
            @faces [$($faces)*] [$name] [$($param),*] { [$($value)*] [$($part)*] }
            [$($bounded)*] [$($must)*] [$({ $field $c $store })*]
        }
    };
    (@faces [[partial_eq $on:meta] $($faces:tt)*]
        [$name:ident] [$($param:ident),*] { [$($value:ident)*] [$($part:ident)*] }
        [$($bounded:tt)*] [$($must:tt)*] [$({ $field:ident $c:tt $store:tt })*]
    ) => {
        #[cfg($on)]
        const _: () = {
            $crate::__record! {
                @fit 'fit [$crate::store::Editable<Change: ::core::cmp::PartialEq>]
                [$name<$($param),*>] [$($bounded)*]
                [$($value: ::core::cmp::PartialEq,)*
                 $($part: $crate::store::Store<Change: ::core::cmp::PartialEq>,)* $($must)*]
                [$({ $field $store })*]
            }

            impl<R: __Fit<'static>> ::core::cmp::PartialEq for __RecordChange<R> {
                fn eq(&self, other: &Self) -> bool {
                    true $(&& self.$field == other.$field)*
                }
            }
        };
        $crate::__record! {
            @faces [$($faces)*] [$name] [$($param),*] { [$($value)*] [$($part)*] }
            [$($bounded)*] [$($must)*] [$({ $field $c $store })*]
        }
    };
    (@faces [[eq $on:meta] $($faces:tt)*]
        [$name:ident] [$($param:ident),*] { [$($value:ident)*] [$($part:ident)*] }
        [$($bounded:tt)*] [$($must:tt)*] [$({ $field:ident $c:tt $store:tt })*]
    ) => {
        #[cfg($on)]
        const _: () = {
            $crate::__record! {
                @fit 'fit [$crate::store::Editable<Change: ::core::cmp::Eq>]
                [$name<$($param),*>] [$($bounded)*]
                [$($value: ::core::cmp::Eq,)*
                 $($part: $crate::store::Store<Change: ::core::cmp::Eq>,)* $($must)*]
                [$({ $field $store })*]
            }

            // `PartialEq` has bounds from another scope, which cannot be named here.
            impl<R: __Fit<'static>> ::core::cmp::Eq for __RecordChange<R> where Self: ::core::cmp::PartialEq {}
        };
        $crate::__record! {
            @faces [$($faces)*] [$name] [$($param),*] { [$($value)*] [$($part)*] }
            [$($bounded)*] [$($must)*] [$({ $field $c $store })*]
        }
    };
    // In serde's formats, the change of a record has the fields that changed, by name.
    (@faces [[serialize $on:meta] $($faces:tt)*]
        [$name:ident] [$($param:ident),*] { [$($value:ident)*] [$($part:ident)*] }
        [$($bounded:tt)*] [$($must:tt)*] [$({ $field:ident [$($c:tt)*] $store:tt })*]
    ) => {
        #[cfg($on)]
        const _: () = {
            $crate::__record! {
                @fit 'fit [$crate::store::Store<Change: $crate::__private::serde::Serialize>]
                [$name<$($param),*>] [$($bounded)*]
                [$($value: $crate::__private::serde::Serialize,)*
                 $($part: $crate::store::Store<Change: $crate::__private::serde::Serialize>,)* $($must)*]
                [$({ $field $store })*]
            }

            impl<R: __Fit<'static>> $crate::__private::serde::Serialize for __RecordChange<R> {
                fn serialize<Z: $crate::__private::serde::Serializer>(
                    &self,
                    serializer: Z,
                ) -> ::core::result::Result<Z::Ok, Z::Error> {
                    use $crate::__private::serde::ser::SerializeMap;
                    // Some formats write the length first.
                    let changed = 0 $(+ ::core::primitive::usize::from(!$crate::store::Change::is_empty(&self.$field)))*;
                    #[allow(unused_mut, reason = "a record may have no fields")]
                    let mut map = serializer.serialize_map(::core::option::Option::Some(changed))?;
                    $(
                        if !$crate::store::Change::is_empty(&self.$field) {
                            map.serialize_entry($crate::__record! { @name $field [$($c)*] }, &self.$field)?;
                        }
                    )*
                    map.end()
                }
            }
        };
        $crate::__record! {
            @faces [$($faces)*] [$name] [$($param),*] { [$($value)*] [$($part)*] }
            [$($bounded)*] [$($must)*] [$({ $field [$($c)*] $store })*]
        }
    };
    (@faces [[deserialize $on:meta] $($faces:tt)*]
        [$name:ident] [$($param:ident),*] { [$($value:ident)*] [$($part:ident)*] }
        [$($bounded:tt)*] [$($must:tt)*] [$({ $field:ident [$($c:tt)*] $store:tt })*]
    ) => {
        #[cfg($on)]
        const _: () = {
            $crate::__record! {
                @fit 'de [$crate::store::Editable<Change: $crate::__private::ReadChange<'de>>]
                [$name<$($param),*>] [$($bounded)*]
                [$($value: $crate::__private::serde::Deserialize<'de>,)*
                 $($part: $crate::store::Store<Change: $crate::__private::ReadChange<'de>>,)* $($must)*]
                [$({ $field $store })*]
            }

            impl<'de, R: __Fit<'de>> $crate::__private::ReadFields<'de> for __RecordChange<R> {
                const NAMES: &'static [&'static ::core::primitive::str] =
                    &[$($crate::__record! { @name $field [$($c)*] }),*];

                #[allow(unused_variables, reason = "a record may have no fields")]
                fn read<A: $crate::__private::serde::de::MapAccess<'de>>(
                    &mut self,
                    name: &::core::primitive::str,
                    map: &mut A,
                    records: ::core::primitive::u32,
                ) -> ::core::result::Result<(), A::Error> {
                    $(
                        // The caller has checked that the name is one of these.
                        if name == $crate::__record! { @name $field [$($c)*] } {
                            self.$field = map.next_value_seed($crate::__private::Within::new(records))?;
                        }
                    )*
                    ::core::result::Result::Ok(())
                }
            }

            impl<'de, R: __Fit<'de>> $crate::__private::serde::Deserialize<'de> for __RecordChange<R> {
                fn deserialize<D: $crate::__private::serde::Deserializer<'de>>(
                    deserializer: D,
                ) -> ::core::result::Result<Self, D::Error> {
                    $crate::__private::read_whole(deserializer)
                }
            }
        };
        $crate::__record! {
            @faces [$($faces)*] [$name] [$($param),*] { [$($value)*] [$($part)*] }
            [$($bounded)*] [$($must)*] [$({ $field [$($c)*] $store })*]
        }
    };
    (@faces [[codec $on:meta] $($faces:tt)*]
        [$name:ident] [$($param:ident),*] { [$($value:ident)*] [$($part:ident)*] }
        [$($bounded:tt)*] [$($must:tt)*] [$({ $field:ident [$($c:tt)*] $store:tt })*]
    ) => {
        #[cfg($on)]
        const _: () = {
            $crate::__record! {
                @fit 'fit [$crate::codec::Columns]
                [$name<$($param),*>] [$($bounded)*]
                [$($value: $crate::codec::Element,)*
                 $($part: $crate::codec::Columns,)* $($must)*]
                [$({ $field $store })*]
            }

            // All records are written field by field, so that values of one type are together.
            fn state_fields<R: __Fit<'static>>() -> $crate::__private::Vec<$crate::codec::record::Field<R>> {
                $crate::__private::Vec::from([$($crate::codec::record::Field::<R> {
                    name: $crate::__record! { @name $field [$($c)*] },
                    shape: <<R as __Fields<'static>>::$field as $crate::codec::Columns>::shape,
                    is_empty: |record| $crate::store::Store::is_empty(record.__fields().$field),
                    write: |records, writer| {
                        let column: $crate::__private::Vec<_> =
                            records.iter().map(|record| record.__fields().$field).collect();
                        <<R as __Fields<'static>>::$field as $crate::codec::Columns>::write_column(&column, writer);
                    },
                    read: |records, reader| {
                        let (n, mut records) = (records.len(), records.iter_mut());
                        <<R as __Fields<'static>>::$field as $crate::codec::Columns>::read_column(n, reader, &mut |field| {
                            *records.next().expect("a field for each record").__fields_mut().$field = field;
                        })
                    },
                }),*])
            }

            fn change_fields<R: __Fit<'static>>() -> $crate::__private::Vec<$crate::codec::record::Field<__RecordChange<R>>> {
                $crate::__private::Vec::from([$($crate::codec::record::Field::<__RecordChange<R>> {
                    name: $crate::__record! { @name $field [$($c)*] },
                    shape: <<R as __Fields<'static>>::$field as $crate::codec::Columns>::shape,
                    is_empty: |record| $crate::store::Change::is_empty(&record.$field),
                    write: |records, writer| {
                        let column: $crate::__private::Vec<_> = records.iter().map(|record| &record.$field).collect();
                        <<R as __Fields<'static>>::$field as $crate::codec::Columns>::write_changes(&column, writer);
                    },
                    read: |records, reader| {
                        let (n, mut records) = (records.len(), records.iter_mut());
                        <<R as __Fields<'static>>::$field as $crate::codec::Columns>::read_changes(n, reader, &mut |field| {
                            records.next().expect("a field for each record").$field = field;
                        })
                    },
                }),*])
            }

            impl<$($bounded)*> $crate::codec::Columns for $name<$($param),*>
            where for<'any> Self: __Fit<'any>, $($must)*
            {
                fn shape(shape: &mut $crate::codec::Shape) {
                    $crate::codec::record::shape(shape);
                }

                fn write_column(records: &[&Self], writer: &mut $crate::codec::FactWriter<'_, '_>) {
                    $crate::codec::record::write(records, &state_fields(), writer);
                }

                fn read_column(
                    n: ::core::primitive::usize,
                    reader: &mut $crate::codec::FactReader<'_, '_>,
                    take: &mut dyn ::core::ops::FnMut(Self),
                ) -> ::core::result::Result<(), $crate::codec::DecodeError> {
                    $crate::codec::record::read(n, &state_fields(), reader, take)
                }

                fn write_changes(records: &[&Self::Change], writer: &mut $crate::codec::FactWriter<'_, '_>) {
                    $crate::codec::record::write(records, &change_fields(), writer);
                }

                fn read_changes(
                    n: ::core::primitive::usize,
                    reader: &mut $crate::codec::FactReader<'_, '_>,
                    take: &mut dyn ::core::ops::FnMut(Self::Change),
                ) -> ::core::result::Result<(), $crate::codec::DecodeError> {
                    $crate::codec::record::read(n, &change_fields(), reader, take)
                }

                #[allow(unused_variables, reason = "a record may have no fields")]
                fn write_event(change: &Self::Change, out: &mut $crate::codec::Output<'_>) {
                    // Readers refuse records that are nested too deep, so each one counts as a
                    // level.
                    out.enter();
                    $(
                        if !$crate::store::Change::is_empty(&change.$field) {
                            $crate::codec::record::write_field(
                                $crate::__record! { @name $field [$($c)*] },
                                <<Self as __Fields<'static>>::$field as $crate::codec::Columns>::shape,
                                out,
                            );
                            <<Self as __Fields<'static>>::$field as $crate::codec::Columns>::write_event(&change.$field, out);
                        }
                    )*
                    out.leave();
                }

                #[allow(unused_variables, unused_mut, reason = "a record may have no fields")]
                fn read_event(
                    dot: $crate::Dot,
                    input: &mut $crate::codec::Input<'_>,
                ) -> ::core::result::Result<Self::Change, $crate::codec::DecodeError> {
                    input.enter()?;
                    let mut change = <Self::Change as ::core::default::Default>::default();
                    let name = $crate::codec::record::read_field(
                        [$((
                            $crate::__record! { @name $field [$($c)*] },
                            <<Self as __Fields<'static>>::$field as $crate::codec::Columns>::shape
                                as fn(&mut $crate::codec::Shape),
                        )),*].into_iter(),
                        input,
                    )?;
                    $(
                        // `read_field` has checked that the name is one of these.
                        if name == $crate::__record! { @name $field [$($c)*] } {
                            change.$field =
                                <<Self as __Fields<'static>>::$field as $crate::codec::Columns>::read_event(dot, input)?;
                        }
                    )*
                    input.leave();
                    ::core::result::Result::Ok(change)
                }

                fn list_facts(&self, list: &mut $crate::codec::FactList) {
                    let fields = self.__fields();
                    $($crate::codec::Columns::list_facts(fields.$field, list);)*
                }
            }
        };
        $crate::__record! {
            @faces [$($faces)*] [$name] [$($param),*] { [$($value)*] [$($part)*] }
            [$($bounded)*] [$($must)*] [$({ $field [$($c)*] $store })*]
        }
    };
    (@faces [[observe $on:meta] $($faces:tt)*]
        [$name:ident] [$($param:ident),*] { [$($value:ident)*] [$($part:ident)*] }
        [$($bounded:tt)*] [$($must:tt)*] [$({ $field:ident $c:tt $store:tt })*]
    ) => {
        #[cfg($on)]
        const _: () = {
            $crate::__record! {
                @fit 'fit [$crate::observe::Observe]
                [$name<$($param),*>] [$($bounded)*]
                [$($value: $crate::observe::Shown,)* $($part: $crate::observe::Observe,)* $($must)*]
                [$({ $field $store })*]
            }

            /// The differences between two readings of a record, field by field.
            pub struct __RecordDiff<R: __Fit<'static>> {
                $(
                    /// The difference of the field with this name.
                    pub $field: <<R as __Fields<'static>>::$field as $crate::observe::Observe>::Diff,
                )*
                __record: ::core::marker::PhantomData<fn() -> R>,
            }

            impl<R: __Fit<'static>> ::core::clone::Clone for __RecordDiff<R> {
                fn clone(&self) -> Self {
                    __RecordDiff {
                        $($field: ::core::clone::Clone::clone(&self.$field),)*
                        __record: ::core::marker::PhantomData,
                    }
                }
            }

            impl<R: __Fit<'static>> ::core::default::Default for __RecordDiff<R> {
                fn default() -> Self {
                    __RecordDiff {
                        $($field: ::core::default::Default::default(),)*
                        __record: ::core::marker::PhantomData,
                    }
                }
            }

            impl<R: __Fit<'static>> ::core::cmp::PartialEq for __RecordDiff<R> {
                fn eq(&self, other: &Self) -> bool {
                    true $(&& self.$field == other.$field)*
                }
            }

            // The differences of the fields that differ, by name. Those of a type that contains itself
            // have no `Serialize`, because the bound would depend on itself.
            $crate::__with_serde! {
                impl<R: __Fit<'static>> $crate::__private::serde::Serialize for __RecordDiff<R>
                where $(
                    <<R as __Fields<'static>>::$field as $crate::observe::Observe>::Diff:
                        $crate::__private::serde::Serialize,
                )*
                {
                    fn serialize<Z: $crate::__private::serde::Serializer>(
                        &self,
                        serializer: Z,
                    ) -> ::core::result::Result<Z::Ok, Z::Error> {
                        use $crate::__private::serde::ser::SerializeMap;
                        // The default value of a difference means that there is none.
                        let nothing = <Self as ::core::default::Default>::default();
                        let count = 0 $(+ ::core::primitive::usize::from(self.$field != nothing.$field))*;
                        #[allow(unused_mut, reason = "a record may have no fields")]
                        let mut map = serializer.serialize_map(::core::option::Option::Some(count))?;
                        $(
                            if self.$field != nothing.$field {
                                map.serialize_entry($crate::__record! { @name $field $c }, &self.$field)?;
                            }
                        )*
                        map.end()
                    }
                }
            }

            impl<R: __Fit<'static>> ::core::fmt::Debug for __RecordDiff<R> {
                fn fmt(&self, f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                    f.debug_struct(::core::concat!(::core::stringify!($name), "Diff"))
                        $(.field(::core::stringify!($field), &self.$field))*
                        .finish()
                }
            }

            impl<$($bounded)*> $crate::observe::Observe for $name<$($param),*>
            where for<'any> Self: __Fit<'any>, Self: 'static, $($must)*
            {
                type Diff = __RecordDiff<Self>;

                #[allow(unused_variables, reason = "a record may have no fields")]
                fn diff(record: $crate::observe::Comparison<'_, Self>) -> Self::Diff {
                    __RecordDiff {
                        $($field: record.of(|record| record.__fields().$field, |change| &change.$field),)*
                        __record: ::core::marker::PhantomData,
                    }
                }

                #[allow(unused_variables, reason = "a record may have no fields")]
                fn apply_observed(
                    &mut self,
                    change: Self::Change,
                    applying: &mut $crate::store::Applying<'_>,
                ) -> Self::Diff {
                    let fields = self.__fields_mut();
                    __RecordDiff {
                        $($field: $crate::observe::Observe::apply_observed(fields.$field, change.$field, applying),)*
                        __record: ::core::marker::PhantomData,
                    }
                }
            }
        };
        $crate::__record! {
            @faces [$($faces)*] [$name] [$($param),*] { [$($value)*] [$($part)*] }
            [$($bounded)*] [$($must)*] [$({ $field $c $store })*]
        }
    };
    // Declares `__Fit`, a trait of records whose fields meet another bound, and implements it for
    // this one. A field that does not meet the bound causes one error, which points to the field.
    (@fit $life:lifetime [$bound:path]
        [$($record:tt)*] [$($bounded:tt)*] [$($must:tt)*] [$({ $field:ident [$store:ty] })*]
    ) => {
        trait __Types<$life> {
            $(type $field: $bound;)*
        }

        impl<$life, $($bounded)*> __Types<$life> for $($record)* where $($must)* {
            $(type $field = $store;)*
        }

        trait __Fit<$life>:
            __Types<$life> + for<'any> __Fields<'any, $($field = <Self as __Types<$life>>::$field),*>
        {
        }

        impl<$life, $($bounded)*> __Fit<$life> for $($record)* where $($must)* {}
    };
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
