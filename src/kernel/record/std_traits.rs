//! The derives of `core` on a record.

/// Implements `Debug` for the change of a record.
#[doc(hidden)]
#[macro_export]
macro_rules! __record_debug {
    ($fit:tt [$({ $field:ident $c:tt })*] $($head:tt)*) => {
        $crate::__record! {
            @fit 'fit $fit [$crate::kernel::Editable<Change: ::core::fmt::Debug>]
            [::core::fmt::Debug] [$crate::kernel::DotStore<Change: ::core::fmt::Debug>]
        }

        impl<R: __Fit<'static>> ::core::fmt::Debug for __RecordChange<R> {
            fn fmt(&self, f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                f.debug_struct("__RecordChange")
                    $(.field(::core::stringify!($field), &self.$field))*
                    .finish()
            }
        }
    };
}

/// Implements `PartialEq` for the change of a record.
#[doc(hidden)]
#[macro_export]
macro_rules! __record_partial_eq {
    ($fit:tt [$({ $field:ident $c:tt })*] $($head:tt)*) => {
        $crate::__record! {
            @fit 'fit $fit [$crate::kernel::Editable<Change: ::core::cmp::PartialEq>]
            [::core::cmp::PartialEq] [$crate::kernel::DotStore<Change: ::core::cmp::PartialEq>]
        }

        impl<R: __Fit<'static>> ::core::cmp::PartialEq for __RecordChange<R> {
            fn eq(&self, other: &Self) -> bool {
                true $(&& self.$field == other.$field)*
            }
        }
    };
}

/// Implements `Eq` for the change of a record.
#[doc(hidden)]
#[macro_export]
macro_rules! __record_eq {
    ($fit:tt [$({ $field:ident $c:tt })*] $($head:tt)*) => {
        $crate::__record! {
            @fit 'fit $fit [$crate::kernel::Editable<Change: ::core::cmp::Eq>]
            [::core::cmp::Eq] [$crate::kernel::DotStore<Change: ::core::cmp::Eq>]
        }

        // `PartialEq` has bounds from another scope, which cannot be named here.
        impl<R: __Fit<'static>> ::core::cmp::Eq for __RecordChange<R> where Self: ::core::cmp::PartialEq {}
    };
}
