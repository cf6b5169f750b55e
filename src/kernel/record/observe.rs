//! `#[derive(Observe)]` on a record.

/// Declares the difference of a record, and implements `Observe`.
#[doc(hidden)]
#[macro_export]
macro_rules! __record_observe {
    ($fit:tt [$({ $field:ident $c:tt })*]
        $name:ident [$($param:ident),*] [$($bounded:tt)*] [$($must:tt)*]
    ) => {
        $crate::__record! {
            @fit 'fit $fit [$crate::observe::Observe] [$crate::observe::Shown] [$crate::observe::Observe]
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

            fn diff(record: $crate::observe::Comparison<'_, Self>) -> Self::Diff {
                __RecordDiff {
                    $($field: record.of(|record| record.__fields().$field, |change| &change.$field),)*
                    __record: ::core::marker::PhantomData,
                }
            }

            fn apply_observed(
                &mut self,
                change: Self::Change,
                applying: &mut $crate::kernel::Applying<'_>,
            ) -> Self::Diff {
                let fields = self.__fields_mut();
                __RecordDiff {
                    $($field: $crate::observe::Observe::apply_observed(fields.$field, change.$field, applying),)*
                    __record: ::core::marker::PhantomData,
                }
            }
        }
    };
}
