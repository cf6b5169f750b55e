//! The struct of a record, its change and its handle, and their traits in the kernel.
//!
//! A field that is not a store must cause one error, and not one for each use of its type. So the
//! types of the fields are in the trait `__Fields`, which requires that they are stores, and all
//! other code is generic over that trait. The error is in its only implementation, and points to
//! the field.

/// Writes a record that was parsed.
#[doc(hidden)]
#[macro_export]
macro_rules! __record_store {
    (
        { { [$($state:tt)*] [$($faces:tt)*] } $vis:vis $name:ident
            [$($param:ident),*] [$($bounded:tt)*] [$($must:tt)*] $sorts:tt }
        [$({ [$($s:tt)*] [$($c:tt)*] [$fvis:vis] $field:ident [$store:ty] $($bound:path)? })*]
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
            unused_mut,
            unused_qualifications,
            unused_variables,
            clippy::all,
            clippy::pedantic,
            reason = "written by a macro"
        )]
        // A scope of its own, so that several records in one module can use the same names. Paths
        // are written in full, since that module may have a `Vec` or an `Option` of its own.
        const _: () = {
            const _: () = ::core::assert!(
                // A reader could not distinguish two fields with one name, and would lose the facts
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
                $(type $field: $crate::kernel::DotStore $(+ $bound)?;)*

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
                $($field: <<R as __Fields<'static>>::$field as $crate::kernel::Editable>::Change,)*
                /// This comes last, so that the struct has a size even if a field is not a store.
                __record: ::core::marker::PhantomData<fn() -> R>,
            }

            /// The handles to the fields of a record.
            pub struct __RecordEdit<'edit, R: __Fields<'static> + 'edit> {
                $(
                    /// The handle to the field with this name.
                    $fvis $field: <<R as __Fields<'static>>::$field as $crate::kernel::Editable>::Edit<'edit>,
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
                #[inline]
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
                #[inline]
                fn default() -> Self {
                    __RecordChange {
                        $($field: ::core::default::Default::default(),)*
                        __record: ::core::marker::PhantomData,
                    }
                }
            }

            impl<R: __Fields<'static>> $crate::kernel::Change for __RecordChange<R> {
                fn union(&mut self, other: Self) {
                    $($crate::kernel::Change::union(&mut self.$field, other.$field);)*
                }

                #[inline]
                fn is_empty(&self) -> bool {
                    true $(&& $crate::kernel::Change::is_empty(&self.$field))*
                }

                #[inline]
                fn is_solid(&self) -> bool {
                    // A field without a change was not written to, so it has no empty places.
                    let has_change = false;
                    $(
                        let is_solid = $crate::kernel::Change::is_solid(&self.$field);
                        if !is_solid && !$crate::kernel::Change::is_empty(&self.$field) {
                            return false;
                        }
                        let has_change = has_change || is_solid;
                    )*
                    has_change
                }

                fn append(&mut self, other: Self) {
                    $($crate::kernel::Change::append(&mut self.$field, other.$field);)*
                }

                #[inline]
                fn forget(&mut self) {
                    $($crate::kernel::Change::forget(&mut self.$field);)*
                }

                fn keep_lost(&mut self) {
                    $($crate::kernel::Change::keep_lost(&mut self.$field);)*
                }

                fn drop_facts(&mut self, _dead: &$crate::Version) {
                    $($crate::kernel::Change::drop_facts(&mut self.$field, _dead);)*
                }

                // A record may contain itself, so the depth of its changes must be counted.
                const IS_FLAT: bool = false;

                #[inline]
                fn depth(&self) -> ::core::primitive::u32 {
                    // A record without fields is a level, too.
                    let deepest: ::core::primitive::u32 = 0;
                    $(let deepest = ::core::cmp::Ord::max(deepest, $crate::kernel::Change::depth(&self.$field));)*
                    1 + deepest
                }

                fn select(&self, wanted: &$crate::Version) -> Self {
                    __RecordChange {
                        $($field: $crate::kernel::Change::select(&self.$field, wanted),)*
                        __record: ::core::marker::PhantomData,
                    }
                }

                fn visit(&self, visit: &mut dyn ::core::ops::FnMut($crate::kernel::Step<'_>)) {
                    $($crate::kernel::Change::visit(&self.$field, visit);)*
                }
            }

            $crate::__record! {
                @faces [$($faces)*]
                { [$name<$($param),*>] $sorts [$($bounded)*] [$($must)*] [$({ $field [$store] })*] }
                [$({ $field [$($c)*] })*] $name [$($param),*] [$($bounded)*] [$($must)*]
            }

            impl<$($bounded)*> $crate::kernel::Editable for $name<$($param),*>
            where for<'any> Self: __Fields<'any>, $($must)*
            {
                type Change = __RecordChange<Self>;
                type Edit<'edit> = __RecordEdit<'edit, Self> where Self: 'edit;

                fn edit<'edit>(
                    &'edit mut self,
                    change: &'edit mut Self::Change,
                    cx: &'edit $crate::kernel::EditContext<'edit>,
                ) -> Self::Edit<'edit> {
                    let fields = self.__fields_mut();
                    __RecordEdit {
                        $($field: $crate::kernel::Editable::edit(fields.$field, &mut change.$field, cx),)*
                        __record: ::core::marker::PhantomData,
                    }
                }
            }

            impl<$($bounded)*> $crate::kernel::DotStore for $name<$($param),*>
            where for<'any> Self: __Fields<'any>, $($must)*
            {
                const CAN_SETTLE: ::core::primitive::bool = true $(&& $crate::__record!(@can_settle $field))*;

                #[inline]
                fn is_empty(&self) -> bool {
                    let fields = self.__fields();
                    true $(&& $crate::kernel::DotStore::is_empty(fields.$field))*
                }

                fn is_present(&self) -> bool {
                    let fields = self.__fields();
                    false $(|| $crate::kernel::DotStore::is_present(fields.$field))*
                }

                fn clear(&mut self, change: &mut Self::Change, cx: &$crate::kernel::EditContext<'_>) {
                    let fields = self.__fields_mut();
                    $($crate::kernel::DotStore::clear(fields.$field, &mut change.$field, cx);)*
                }

                fn apply(&mut self, change: Self::Change, applying: &mut $crate::kernel::Applying<'_>) {
                    let fields = self.__fields_mut();
                    $(if !$crate::kernel::Change::is_empty(&change.$field) {
                        $crate::kernel::DotStore::apply(fields.$field, change.$field, applying);
                    })*
                }

                fn merge(
                    &mut self,
                    other: $crate::__private::Cow<'_, Self>,
                    merging: &$crate::kernel::Merging<'_>,
                    dead: &mut Self::Change,
                ) {
                    let fields = self.__fields_mut();
                    // Owned fields are moved, and of borrowed ones only new facts are cloned.
                    match other {
                        $crate::__private::Cow::Borrowed(other) => {
                            let other = other.__fields();
                            $($crate::kernel::DotStore::merge(
                                fields.$field,
                                $crate::__private::Cow::Borrowed(other.$field),
                                merging,
                                &mut dead.$field,
                            );)*
                        }
                        $crate::__private::Cow::Owned(other) => {
                            let other = other.__into_fields();
                            $($crate::kernel::DotStore::merge(
                                fields.$field,
                                $crate::__private::Cow::Owned(other.$field),
                                merging,
                                &mut dead.$field,
                            );)*
                        }
                    }
                }

                fn same(&self, other: &Self, naming: &$crate::kernel::Translation<'_>) -> bool {
                    let (fields, other) = (self.__fields(), other.__fields());
                    true $(&& $crate::kernel::DotStore::same(fields.$field, other.$field, naming))*
                }

                fn export(
                    &self,
                    names: &$crate::causality::Names,
                    wanted: &$crate::kernel::Selection<'_>,
                ) -> Self::Change {
                    let fields = self.__fields();
                    __RecordChange {
                        $($field: $crate::kernel::DotStore::export(fields.$field, names, wanted),)*
                        __record: ::core::marker::PhantomData,
                    }
                }

                fn prune(&mut self, gone: &$crate::kernel::Selection<'_>) {
                    let fields = self.__fields_mut();
                    $($crate::kernel::DotStore::prune(fields.$field, gone);)*
                }

                fn settle(&mut self, settling: &$crate::kernel::Settling) {
                    let fields = self.__fields_mut();
                    $($crate::kernel::DotStore::settle(fields.$field, settling);)*
                }

                fn keeps_rule(
                    change: &Self::Change,
                    cx: &$crate::kernel::EditContext<'_>,
                    settled: $crate::kernel::Settled,
                ) -> ::core::primitive::bool {
                    true $(&& <<Self as __Fields<'static>>::$field as $crate::kernel::DotStore>::keeps_rule(
                        &change.$field,
                        cx,
                        settled,
                    ))*
                }

                fn undo(&mut self, change: &mut Self::Change, cx: &$crate::kernel::EditContext<'_>) {
                    let fields = self.__fields_mut();
                    $($crate::kernel::DotStore::undo(fields.$field, &mut change.$field, cx);)*
                }

                fn before(&self, change: &Self::Change, earlier: &$crate::kernel::Earlier<'_>) -> Self {
                    let fields = self.__fields();
                    Self::__of_fields(__Parts {
                        $($field: $crate::kernel::DotStore::before(fields.$field, &change.$field, earlier),)*
                    })
                }

                fn note_presence(&self, change: &mut Self::Change) {
                    let fields = self.__fields();
                    $($crate::kernel::DotStore::note_presence(fields.$field, &mut change.$field);)*
                }

                fn tidy(&mut self, change: &mut Self::Change, cx: &$crate::kernel::EditContext<'_>) {
                    let fields = self.__fields_mut();
                    $($crate::kernel::DotStore::tidy(fields.$field, &mut change.$field, cx);)*
                }

                fn capture(
                    &self,
                    change: &mut Self::Change,
                    inverse: &mut Self::Change,
                    capturing: $crate::kernel::Capturing<'_>,
                ) {
                    let fields = self.__fields();
                    $($crate::kernel::DotStore::capture(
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
                            $crate::kernel::DotStore::witness(fields.$field, names, own)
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

                fn expired(&self, names: &$crate::causality::Names, before: u32) -> Self::Change {
                    let fields = self.__fields();
                    __RecordChange {
                        $($field: $crate::kernel::DotStore::expired(fields.$field, names, before),)*
                        __record: ::core::marker::PhantomData,
                    }
                }

                fn revert(
                    edit: &mut Self::Edit<'_>,
                    inverse: Self::Change,
                    reverting: &mut $crate::kernel::Reverting<'_>,
                ) {
                    $(<<Self as __Fields<'static>>::$field as $crate::kernel::DotStore>::revert(
                        &mut edit.$field,
                        inverse.$field,
                        reverting,
                    );)*
                }
            }
        };
    };
}
