//! `#[derive(Codec)]` on a record.

/// Implements the binary format of a record.
#[doc(hidden)]
#[macro_export]
macro_rules! __record_codec {
    ($fit:tt [$({ $field:ident $c:tt })*]
        $name:ident [$($param:ident),*] [$($bounded:tt)*] [$($must:tt)*]
    ) => {
        $crate::__record! {
            @fit 'fit $fit [$crate::codec::Columns] [$crate::codec::Element] [$crate::codec::Columns]
        }

        // All records are written field by field, so that values of one type are together.
        fn state_fields<R: __Fit<'static>>() -> $crate::__private::Vec<$crate::codec::record::Field<R>> {
            $crate::__private::Vec::from([$($crate::codec::record::Field::<R> {
                name: $crate::__record! { @name $field $c },
                shape: <<R as __Fields<'static>>::$field as $crate::codec::Columns>::shape,
                is_empty: |record| $crate::kernel::DotStore::is_empty(record.__fields().$field),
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
                name: $crate::__record! { @name $field $c },
                shape: <<R as __Fields<'static>>::$field as $crate::codec::Columns>::shape,
                is_empty: |record| $crate::kernel::Change::is_empty(&record.$field),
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

            fn write_event(change: &Self::Change, out: &mut $crate::codec::Output<'_>) {
                // Readers refuse records that are nested too deep, so each one counts as a
                // level.
                out.enter();
                $(
                    if !$crate::kernel::Change::is_empty(&change.$field) {
                        $crate::codec::record::write_field(
                            $crate::__record! { @name $field $c },
                            <<Self as __Fields<'static>>::$field as $crate::codec::Columns>::shape,
                            out,
                        );
                        <<Self as __Fields<'static>>::$field as $crate::codec::Columns>::write_event(&change.$field, out);
                    }
                )*
                out.leave();
            }

            fn read_event(
                dot: $crate::Dot,
                input: &mut $crate::codec::Input<'_>,
            ) -> ::core::result::Result<Self::Change, $crate::codec::DecodeError> {
                input.enter()?;
                let mut change = <Self::Change as ::core::default::Default>::default();
                let name = $crate::codec::record::read_field(
                    [$((
                        $crate::__record! { @name $field $c },
                        <<Self as __Fields<'static>>::$field as $crate::codec::Columns>::shape
                            as fn(&mut $crate::codec::Shape),
                    )),*].into_iter(),
                    input,
                )?;
                $(
                    // `read_field` has checked that the name is one of these.
                    if name == $crate::__record! { @name $field $c } {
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
}
