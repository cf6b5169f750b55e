//! `#[derive(Codec)]` on a record.

/// Implements the binary format of a record.
#[doc(hidden)]
#[macro_export]
macro_rules! __record_codec {
    // A shared record has a hidden field, which is written and read together with the others.
    (@write [] $records:ident $fields:expr, $writer:ident $unknown:expr) => {
        $crate::codec::record::write($records, $fields, $writer)
    };
    (@write [$hidden:ident] $records:ident $fields:expr, $writer:ident $unknown:expr) => {
        $crate::document::record::write($records, $fields, $unknown, $writer)
    };
    (@read [] $n:ident $fields:expr, $reader:ident $take:ident $keep:expr) => {
        $crate::codec::record::read($n, $fields, $reader, $take)
    };
    (@read [$hidden:ident] $n:ident $fields:expr, $reader:ident $take:ident $keep:expr) => {
        $crate::document::record::read($n, $fields, $keep, $reader, $take)
    };
    (@read_field [] $fields:expr, $change:ident $dot:ident $input:ident) => {
        ::core::option::Option::Some($crate::codec::record::read_field($fields, $input)?)
    };
    (@read_field [$hidden:ident] $fields:expr, $change:ident $dot:ident $input:ident) => {
        $crate::document::record::read_event(
            $fields,
            &mut |unknown| $change.$hidden = $crate::kernel::BoxedChange::new(unknown),
            $dot,
            $input,
        )?
    };

    (@columns [$($hidden:ident)?] [$({ $field:ident $c:tt })*]
        $name:ident [$($param:ident),*] [$($bounded:tt)*] [$($must:tt)*]
    ) => {
        // All records are written field by field, so that values of one type are together.
        fn state_fields<'fields, R: __Fit<'static>>() -> &'fields [$crate::codec::record::Field<R>] {
            const { &[$($crate::codec::record::Field::<R> {
                name: $crate::__record! { @name $field $c },
                shape: <<R as __Fields<'static>>::$field as $crate::codec::Columns>::shape,
                is_empty: |record| $crate::kernel::DotStore::is_empty(record.__fields().$field),
                write: |records, writer| {
                    let column = $crate::codec::few(records.iter().map(|record| record.__fields().$field));
                    <<R as __Fields<'static>>::$field as $crate::codec::Columns>::write_column(&column, writer);
                },
                read: |records, reader| {
                    let (n, mut records) = (records.len(), records.iter_mut());
                    <<R as __Fields<'static>>::$field as $crate::codec::Columns>::read_column(n, reader, &mut |field| {
                        *records.next().expect("a field for each record").__fields_mut().$field = field;
                    })
                },
            }),*] }
        }

        fn change_fields<'fields, R: __Fit<'static>>() -> &'fields [$crate::codec::record::Field<__RecordChange<R>>] {
            const { &[$($crate::codec::record::Field::<__RecordChange<R>> {
                name: $crate::__record! { @name $field $c },
                shape: <<R as __Fields<'static>>::$field as $crate::codec::Columns>::shape,
                is_empty: |record| $crate::kernel::Change::is_empty(&record.$field),
                write: |records, writer| {
                    let column = $crate::codec::few(records.iter().map(|record| &record.$field));
                    <<R as __Fields<'static>>::$field as $crate::codec::Columns>::write_changes(&column, writer);
                },
                read: |records, reader| {
                    let (n, mut records) = (records.len(), records.iter_mut());
                    <<R as __Fields<'static>>::$field as $crate::codec::Columns>::read_changes(n, reader, &mut |field| {
                        records.next().expect("a field for each record").$field = field;
                    })
                },
            }),*] }
        }

        impl<$($bounded)*> $crate::codec::Columns for $name<$($param),*>
        where for<'any> Self: __Fit<'any>, $($must)*
        {
            fn shape(shape: &mut $crate::codec::Shape) {
                $crate::codec::record::shape(shape);
            }

            fn write_column(records: &[&Self], writer: &mut $crate::codec::FactWriter<'_, '_>) {
                $crate::__record_codec!(
                    @write [$($hidden)?] records state_fields(), writer |record| record.__unknown.get()
                );
            }

            fn read_column(
                n: ::core::primitive::usize,
                reader: &mut $crate::codec::FactReader<'_, '_>,
                take: &mut dyn ::core::ops::FnMut(Self),
            ) -> ::core::result::Result<(), $crate::codec::DecodeError> {
                $crate::__record_codec!(
                    @read [$($hidden)?] n state_fields(), reader take |record, fields| record.__unknown.set(fields)
                )
            }

            fn write_changes(records: &[&Self::Change], writer: &mut $crate::codec::FactWriter<'_, '_>) {
                $crate::__record_codec!(
                    @write [$($hidden)?] records change_fields(), writer
                    |change| change.__unknown.get()
                );
            }

            fn read_changes(
                n: ::core::primitive::usize,
                reader: &mut $crate::codec::FactReader<'_, '_>,
                take: &mut dyn ::core::ops::FnMut(Self::Change),
            ) -> ::core::result::Result<(), $crate::codec::DecodeError> {
                $crate::__record_codec!(
                    @read [$($hidden)?] n change_fields(), reader take
                    |change, fields| change.__unknown = $crate::kernel::BoxedChange::new(fields)
                )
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
                $(if let ::core::option::Option::Some(unknown) = change.$hidden.get() {
                    $crate::document::record::write_event(unknown, out);
                })?
                out.leave();
            }

            fn read_event(
                dot: $crate::Dot,
                input: &mut $crate::codec::Input<'_>,
            ) -> ::core::result::Result<Self::Change, $crate::codec::DecodeError> {
                input.enter()?;
                let mut change = <Self::Change as ::core::default::Default>::default();
                let name = $crate::__record_codec!(
                    @read_field [$($hidden)?]
                    &[$((
                        $crate::__record! { @name $field $c },
                        <<Self as __Fields<'static>>::$field as $crate::codec::Columns>::shape
                            as fn(&mut $crate::codec::Shape),
                    )),*],
                    change dot input
                );
                $(
                    // The name is one of these, unless the field is unknown and was read already.
                    if name == ::core::option::Option::Some($crate::__record! { @name $field $c }) {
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
                $($crate::codec::Columns::list_facts(&self.$hidden, list);)?
            }

            fn has_ranges(depth: ::core::primitive::u32) -> bool {
                // A record that cannot settle has unknown fields.
                depth > 0 && <Self as $crate::kernel::DotStore>::CAN_SETTLE
                    $(&& <<Self as __Fields<'static>>::$field as $crate::codec::Columns>::has_ranges(depth - 1))*
            }

            fn copy_range(
                &self,
                range: $crate::codec::range::Range<'_>,
                walk: &mut $crate::codec::range::Copying<'_>,
            ) -> Self {
                const NAMES: &[&::core::primitive::str] = &[$($crate::__record! { @name $field $c }),*];
                let mut copy = <Self as ::core::default::Default>::default();
                let (fields, copies) = (self.__fields(), copy.__fields_mut());
                for rank in 0..NAMES.len() {
                    $(if rank == const { $crate::codec::range::rank($crate::__record! { @name $field $c }, NAMES) } {
                        let name = $crate::__record! { @name $field $c };
                        $crate::codec::range::copy_field(name, fields.$field, copies.$field, range, walk);
                    })*
                }
                copy
            }

            fn merge_range(
                &mut self,
                other: Self,
                range: $crate::codec::range::Range<'_>,
                walk: &mut $crate::codec::range::Changing<'_>,
            ) {
                let (fields, other) = (self.__fields_mut(), other.__into_fields());
                $($crate::codec::range::merge_field(
                    $crate::__record! { @name $field $c },
                    fields.$field,
                    other.$field,
                    range,
                    walk,
                );)*
            }

            // Few records are packed, and inline functions are compiled only where they are used.
            #[inline]
            fn write_row(&self, writer: &mut $crate::codec::RowWriter) {
                let fields = self.__fields();
                $($crate::codec::Columns::write_row(fields.$field, writer);)*
            }

            #[inline]
            fn read_row(
                reader: &mut $crate::codec::RowReader<'_>,
            ) -> ::core::result::Result<Self, $crate::codec::DecodeError> {
                let mut record = <Self as ::core::default::Default>::default();
                let fields = record.__fields_mut();
                $(*fields.$field = $crate::codec::Columns::read_row(reader)?;)*
                ::core::result::Result::Ok(record)
            }

            #[inline]
            fn find_places(change: &Self::Change, found: &mut $crate::codec::places::Places) {
                const NAMES: &[&::core::primitive::str] = &[$($crate::__record! { @name $field $c }),*];
                $($crate::codec::places::find_in_field::<<Self as __Fields<'static>>::$field>(
                    const { $crate::codec::range::rank($crate::__record! { @name $field $c }, NAMES) },
                    &change.$field,
                    found,
                );)*
            }

            fn may_settle_place(&self, place: &mut $crate::codec::Input<'_>) -> ::core::primitive::bool {
                const NAMES: &[&::core::primitive::str] = &[$($crate::__record! { @name $field $c }),*];
                let rank = place.number::<::core::primitive::usize>().ok();
                $(if rank == ::core::option::Option::Some(const { $crate::codec::range::rank($crate::__record! { @name $field $c }, NAMES) }) {
                    return $crate::codec::Columns::may_settle_place(self.__fields().$field, place);
                })*
                true
            }

            fn settle_place(&mut self, visit: &mut $crate::codec::places::Visit<'_>) {
                const NAMES: &[&::core::primitive::str] = &[$($crate::__record! { @name $field $c }),*];
                let (fields, ::core::option::Option::Some(rank)) = (self.__fields_mut(), visit.field()) else { return };
                $(if rank == const { $crate::codec::range::rank($crate::__record! { @name $field $c }, NAMES) } {
                    $crate::codec::Columns::settle_place(fields.$field, visit);
                })*
            }
        }
    };

    ($fit:tt $($record:tt)*) => {
        $crate::__record! {
            @fit 'fit $fit [$crate::codec::Columns] [$crate::codec::Element] [$crate::codec::Columns]
        }

        $crate::__record_codec! { @columns [] $($record)* }
    };
}
