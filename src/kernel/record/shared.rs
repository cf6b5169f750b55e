//! `#[derive(Shared)]` on a record: the binary format, with a hidden field for all unknown ones.

/// Implements the binary format of a shared record. Its first input is the list of known fields.
#[doc(hidden)]
#[macro_export]
macro_rules! __record_shared {
    ([$({ $field:ident $c:tt $store:tt })*] { $record:tt $sorts:tt $params:tt $clauses:tt $stores:tt } $all:tt
        $name:ident [$($param:ident),*] [$($bounded:tt)*] [$($must:tt)*]
    ) => {
        $crate::__record! {
            @fit 'fit { $record $sorts $params $clauses [$({ $field $store })*] }
            [$crate::document::shareable::Shareable]
            [$crate::document::shareable::SharedElement] [$crate::document::shareable::Shareable]
        }

        $crate::__record_codec! {
            @columns [__unknown] [$({ $field $c })*] $name [$($param),*] [$($bounded)*] [$($must)*]
        }

        impl<$($bounded)*> $crate::document::shareable::Shareable for $name<$($param),*>
        where Self: $crate::codec::Columns, $($must)* {}

        impl<$($bounded)*> $crate::Shared for $name<$($param),*>
        where Self: $crate::codec::Columns + 'static, $($must)*
        {
            fn unknown(&self) -> &$crate::document::Unknown {
                &self.__unknown
            }
        }
    };
}

/// Writes another trait of a shared record, if the two go together.
#[doc(hidden)]
#[macro_export]
macro_rules! __record_beside_shared {
    // `Shared` includes it.
    (__record_codec $($record:tt)*) => {};
    (__record_serialize $($record:tt)*) => {
        ::core::compile_error! {
            "a `Shared` record cannot derive `Serialize`, which would lose its unknown fields: use `encode`"
        }
    };
    (__record_deserialize $($record:tt)*) => {
        ::core::compile_error! {
            "a `Shared` record cannot derive `Deserialize`, which would lose its unknown fields: use `decode`"
        }
    };
    ($face:ident $($record:tt)*) => { $crate::$face! { $($record)* } };
}
