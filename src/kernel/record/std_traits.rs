//! The derives of `core` on a record.

/// Implements `Debug` for the change of a record.
#[doc(hidden)]
#[macro_export]
macro_rules! __record_debug {
    ([$on:meta]
        [$name:ident] [$($param:ident),*] { [$($value:ident)*] [$($part:ident)*] }
        [$($bounded:tt)*] [$($must:tt)*] [$({ $field:ident $c:tt $store:tt })*]
    ) => {
        // A derive within `cfg_attr` applies only under its condition.
        #[cfg($on)]
        const _: () = {
            $crate::__record! {
                @fit 'fit [$crate::kernel::Editable<Change: ::core::fmt::Debug>]
                [$name<$($param),*>] [$($bounded)*]
                [$($value: ::core::fmt::Debug,)*
                 $($part: $crate::kernel::DotStore<Change: ::core::fmt::Debug>,)* $($must)*]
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
    };
}

/// Implements `PartialEq` for the change of a record.
#[doc(hidden)]
#[macro_export]
macro_rules! __record_partial_eq {
    ([$on:meta]
        [$name:ident] [$($param:ident),*] { [$($value:ident)*] [$($part:ident)*] }
        [$($bounded:tt)*] [$($must:tt)*] [$({ $field:ident $c:tt $store:tt })*]
    ) => {
        #[cfg($on)]
        const _: () = {
            $crate::__record! {
                @fit 'fit [$crate::kernel::Editable<Change: ::core::cmp::PartialEq>]
                [$name<$($param),*>] [$($bounded)*]
                [$($value: ::core::cmp::PartialEq,)*
                 $($part: $crate::kernel::DotStore<Change: ::core::cmp::PartialEq>,)* $($must)*]
                [$({ $field $store })*]
            }

            impl<R: __Fit<'static>> ::core::cmp::PartialEq for __RecordChange<R> {
                fn eq(&self, other: &Self) -> bool {
                    true $(&& self.$field == other.$field)*
                }
            }
        };
    };
}

/// Implements `Eq` for the change of a record.
#[doc(hidden)]
#[macro_export]
macro_rules! __record_eq {
    ([$on:meta]
        [$name:ident] [$($param:ident),*] { [$($value:ident)*] [$($part:ident)*] }
        [$($bounded:tt)*] [$($must:tt)*] [$({ $field:ident $c:tt $store:tt })*]
    ) => {
        #[cfg($on)]
        const _: () = {
            $crate::__record! {
                @fit 'fit [$crate::kernel::Editable<Change: ::core::cmp::Eq>]
                [$name<$($param),*>] [$($bounded)*]
                [$($value: ::core::cmp::Eq,)*
                 $($part: $crate::kernel::DotStore<Change: ::core::cmp::Eq>,)* $($must)*]
                [$({ $field $store })*]
            }

            // `PartialEq` has bounds from another scope, which cannot be named here.
            impl<R: __Fit<'static>> ::core::cmp::Eq for __RecordChange<R> where Self: ::core::cmp::PartialEq {}
        };
    };
}
