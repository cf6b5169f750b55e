//! `#[derive(Serialize, Deserialize)]` on a record.

/// Implements `Serialize` for the change of a record.
#[doc(hidden)]
#[macro_export]
macro_rules! __record_serialize {
    ($fit:tt [$({ $field:ident $c:tt })*] $($head:tt)*) => {
        $crate::__record! {
            @fit 'fit $fit [$crate::kernel::DotStore<Change: $crate::__private::serde::Serialize>]
            [$crate::__private::serde::Serialize]
            [$crate::kernel::DotStore<Change: $crate::__private::serde::Serialize>]
        }

        impl<R: __Fit<'static>> $crate::__private::serde::Serialize for __RecordChange<R> {
            fn serialize<Z: $crate::__private::serde::Serializer>(
                &self,
                serializer: Z,
            ) -> ::core::result::Result<Z::Ok, Z::Error> {
                use $crate::__private::serde::ser::SerializeMap;
                // Some formats write the length first.
                let changed = 0 $(+ ::core::primitive::usize::from(!$crate::kernel::Change::is_empty(&self.$field)))*;
                let mut map = serializer.serialize_map(::core::option::Option::Some(changed))?;
                $(
                    if !$crate::kernel::Change::is_empty(&self.$field) {
                        map.serialize_entry($crate::__record! { @name $field $c }, &self.$field)?;
                    }
                )*
                map.end()
            }
        }
    };
}

/// Implements `Deserialize` for the change of a record.
#[doc(hidden)]
#[macro_export]
macro_rules! __record_deserialize {
    ($fit:tt [$({ $field:ident $c:tt })*] $($head:tt)*) => {
        $crate::__record! {
            @fit 'de $fit [$crate::kernel::Editable<Change: $crate::__private::ReadChange<'de>>]
            [$crate::__private::serde::Deserialize<'de>]
            [$crate::kernel::DotStore<Change: $crate::__private::ReadChange<'de>>]
        }

        impl<'de, R: __Fit<'de>> $crate::__private::ReadFields<'de> for __RecordChange<R> {
            const NAMES: &'static [&'static ::core::primitive::str] =
                &[$($crate::__record! { @name $field $c }),*];

            fn read<A: $crate::__private::serde::de::MapAccess<'de>>(
                &mut self,
                name: &::core::primitive::str,
                map: &mut A,
                records: ::core::primitive::u32,
            ) -> ::core::result::Result<(), A::Error> {
                $(
                    // The caller has checked that the name is one of these.
                    if name == $crate::__record! { @name $field $c } {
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
}
