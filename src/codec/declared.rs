//! Keys and values that are declared with [`element!`](crate::element).

use core::marker::PhantomData;

use super::collection::read_few;
use super::{DecodeError, Element, Input, Shape, shape};

/// Declares an enum or a struct as a key or value that can be encoded: an
/// [`Element`](crate::codec::Element).
///
/// ```
/// use rejoin::{Causal, Codec, LwwMap, Replica, element};
///
/// element! {
///     /// A seat in a theatre.
///     #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
///     pub struct Seat {
///         pub row: u8,
///         pub number: u16,
///     }
///
///     #[derive(Clone, Debug, PartialEq, Eq)]
///     pub enum Status {
///         Free = 0,
///         /// The name, and the price in cents.
///         Sold(String, u32) = 1,
///         Reserved { until: u64 } = 2,
///     }
/// }
///
/// let mut hall = Replica::<LwwMap<Seat, Status>>::new();
/// hall.edit(|seats| {
///     seats.insert(Seat { row: 1, number: 7 }, Status::Sold("Ada".into(), 1_200));
///     seats.insert(Seat { row: 1, number: 8 }, Status::Reserved { until: 1_700_000_000_000 });
/// });
/// let bytes = hall.state().encode();
/// assert_eq!(&Causal::decode(&bytes)?, hall.state());
/// # Ok::<(), rejoin::codec::DecodeError>(())
/// ```
///
/// The type stays as you wrote it, with your derives and attributes. Keys need
/// `Clone, PartialEq, Eq, PartialOrd, Ord`, and values `Clone, PartialEq, Eq`. For serde, derive
/// `Serialize` and `Deserialize`. `Ord` must be derived, because keys are stored in their order, and
/// a reader without the type must know it. For another order, and for generic types, implement
/// [`Element`](crate::codec::Element).
///
/// # Enums
///
/// Each variant has a number from 0 to 255. A value is written as this number and its parts, and the
/// first value of a variant in a column also has the types of the parts. Names are not encoded.
/// `Ord` sorts by the numbers. An enum may contain itself, by way of a `Box` or a collection.
///
/// | change | is it safe? |
/// |---|---|
/// | add a variant | yes, under a new number. Old code refuses it, so [deploy code that reads it first](crate::guide::evolution) |
/// | rename the type, a variant or a field; reorder variants | yes. (serde writes the names) |
/// | remove a variant | only if no data has it. Do not use its number again |
/// | change a number, or the types of the parts | no: add a variant. Parts of other types are refused |
///
/// # Structs
///
/// A struct is encoded as the tuple of its fields. Fields may be renamed, but not added, removed or
/// reordered. If that may become necessary, write an enum with one variant, or a
/// [`record!`](crate::record), which also merges its fields one by one. A struct can contain itself
/// only by way of an enum.
///
/// # Errors at compile time
///
/// A variant without a number is an error, and so are two with the same number:
///
/// ```compile_fail
/// rejoin::element! { enum Status { Open, Done = 1 } }
/// ```
///
/// ```compile_fail
/// rejoin::element! { enum Status { Open = 1, Done = 1 } }
/// ```
#[macro_export]
macro_rules! element {
    ($($items:tt)*) => {
        $crate::__element! { $($items)* }
    };
}

/// The steps of [`element!`]. Each type is written as it is. Then its parts are listed, each as
/// `[key] variable [type]`, where the key is the name or the index of the field.
#[doc(hidden)]
#[macro_export]
macro_rules! __element {
    () => {};

    ($(#[$attribute:meta])* $vis:vis enum $name:ident { $($variants:tt)* } $($rest:tt)*) => {
        $(#[$attribute])*
        // So the compiler refuses numbers that do not fit a byte.
        #[repr(u8)]
        $vis enum $name { $($variants)* }
        $crate::__element! { @order $name $($attribute),* }
        $crate::__element! { @variants $name [] $($variants)* }
        $crate::__element! { $($rest)* }
    };
    ($(#[$attribute:meta])* $vis:vis struct $name:ident { $($fields:tt)* } $($rest:tt)*) => {
        $(#[$attribute])*
        $vis struct $name { $($fields)* }
        $crate::__element! { @order $name $($attribute),* }
        $crate::__element! { @fields $name $($fields)* }
        $crate::__element! { $($rest)* }
    };
    ($(#[$attribute:meta])* $vis:vis struct $name:ident ( $($fields:tt)* ); $($rest:tt)*) => {
        $(#[$attribute])*
        $vis struct $name ( $($fields)* );
        $crate::__element! { @order $name $($attribute),* }
        $crate::__element! { @tuple [@struct $name] [] [0 a 1 b 2 c 3 d 4 e 5 f] $($fields)* }
        $crate::__element! { $($rest)* }
    };

    (@order $name:ident $($attribute:meta),*) => {
        const _: () = {
            #[allow(unused_imports, reason = "only a type without `Ord` needs it")]
            use $crate::codec::declared::Unordered as _;
            ::core::assert!(
                !<$crate::codec::declared::Order<$name>>::EXISTS
                    $(|| $crate::codec::declared::derives_ord(::core::stringify!($attribute)))*,
                ::core::concat!(
                    "`", ::core::stringify!($name), "` must derive `Ord`; for another order, implement `Element` by hand"
                )
            );
        };
    };

    // A shared record can have the type if it can have all parts.
    (@described $name:ident $([$type:ty])*) => {
        #[automatically_derived]
        impl $crate::document::shareable::Described<()> for $name {}

        #[automatically_derived]
        impl<__Levels> $crate::document::shareable::Described<(__Levels,)> for $name
        where $($type: $crate::document::shareable::Described<__Levels>,)* {}
    };

    // The variants, one by one.
    (@variants $name:ident [$($done:tt)*]
        $(#[$attribute:meta])* $variant:ident = $number:literal $(, $($rest:tt)*)?
    ) => {
        $crate::__element! { @variants $name [$($done)* { $variant $number }] $($($rest)*)? }
    };
    (@variants $name:ident [$($done:tt)*]
        $(#[$attribute:meta])* $variant:ident { $($(#[$about:meta])* $field:ident : $part:ty),+ $(,)? } = $number:literal
        $(, $($rest:tt)*)?
    ) => {
        $crate::__element! {
            @variants $name [$($done)* { $variant $number $([$field] $field [$part])+ }] $($($rest)*)?
        }
    };
    (@variants $name:ident $done:tt
        $(#[$attribute:meta])* $variant:ident ( $($parts:tt)+ ) = $number:literal $(, $($rest:tt)*)?
    ) => {
        $crate::__element! {
            @tuple [@variant $name $done $variant $number [$($($rest)*)?]] [] [0 a 1 b 2 c 3 d 4 e 5 f] $($parts)+
        }
    };
    (@variant $name:ident [$($done:tt)*] $variant:ident $number:literal [$($rest:tt)*] $($parts:tt)+) => {
        $crate::__element! { @variants $name [$($done)* { $variant $number $($parts)+ }] $($rest)* }
    };
    (@variants $name:ident [$({ $variant:ident $number:literal $([$key:tt] $part:ident [$type:ty])* })+]) => {
        $crate::__element! { @described $name $($([$type])*)+ }

        #[automatically_derived]
        impl $crate::codec::variants::Enum for $name {
            const NAME: &'static str = ::core::stringify!($name);

            fn variant(&self) -> u8 {
                match self {
                    $($name::$variant { .. } => $number,)+
                }
            }

            fn parts(variant: u8) -> ::core::option::Option<$crate::codec::variants::Parts> {
                match variant {
                    $($number => ::core::option::Option::Some(&[$(<$type as $crate::codec::Element>::shape),*]),)+
                    _ => ::core::option::Option::None,
                }
            }

            fn write_parts(&self, _out: &mut $crate::codec::Output<'_>) {
                match self {
                    $($name::$variant { $($key: $part),* } => {
                        $(<$type as $crate::codec::Element>::write($part, _out);)*
                    })+
                }
            }

            fn read_parts(
                variant: u8,
                input: &mut $crate::codec::Input<'_>,
            ) -> ::core::result::Result<Self, $crate::codec::DecodeError> {
                ::core::result::Result::Ok(match variant {
                    $($number => $name::$variant { $($key: <$type as $crate::codec::Element>::read(input)?),* },)+
                    _ => return ::core::result::Result::Err($crate::codec::variants::unknown::<Self>(input)),
                })
            }
        }

        #[automatically_derived]
        impl $crate::codec::Element for $name {
            fn shape(shape: &mut $crate::codec::Shape) {
                $crate::codec::variants::shape(shape);
            }

            fn write(&self, out: &mut $crate::codec::Output<'_>) {
                $crate::codec::Element::write_key(self, ::core::option::Option::None, out);
            }

            fn read(
                input: &mut $crate::codec::Input<'_>,
            ) -> ::core::result::Result<Self, $crate::codec::DecodeError> {
                $crate::codec::Element::read_key(::core::option::Option::None, input)
            }

            fn write_key(&self, previous: ::core::option::Option<&Self>, out: &mut $crate::codec::Output<'_>) {
                $crate::codec::variants::Column::after(previous).write(self, out);
            }

            fn read_key(
                previous: ::core::option::Option<&Self>,
                input: &mut $crate::codec::Input<'_>,
            ) -> ::core::result::Result<Self, $crate::codec::DecodeError> {
                $crate::codec::variants::Column::after(previous).read(input)
            }

            fn write_column<'all>(
                values: impl ::core::iter::Iterator<Item = &'all Self> + ::core::clone::Clone,
                out: &mut $crate::codec::Output<'_>,
            ) where
                Self: 'all,
            {
                $crate::codec::variants::write_column(values, out);
            }

            fn read_column(
                n: usize,
                input: &mut $crate::codec::Input<'_>,
                take: &mut dyn ::core::ops::FnMut(Self),
            ) -> ::core::result::Result<(), $crate::codec::DecodeError> {
                $crate::codec::variants::read_column(n, input, take)
            }
        }
    };
    (@variants $name:ident $done:tt $($other:tt)*) => {
        ::core::compile_error! {
            ::core::concat!("each variant of `", ::core::stringify!($name), "` needs a number, such as `Open = 0`")
        }
    };

    // The fields of a struct.
    (@fields $name:ident $($(#[$about:meta])* $vis:vis $field:ident : $part:ty),+ $(,)?) => {
        $crate::__element! { @struct $name $([$field] $field [$part])+ }
    };
    (@struct $name:ident $([$key:tt] $part:ident [$type:ty])+) => {
        $crate::__element! { @described $name $([$type])+ }

        #[automatically_derived]
        impl $crate::codec::Element for $name {
            const HAS_BYTES: bool = $(<$type as $crate::codec::Element>::HAS_BYTES)||+;

            fn shape(shape: &mut $crate::codec::Shape) {
                $crate::codec::declared::shape_of_struct(&[$(<$type as $crate::codec::Element>::shape),+], shape);
            }

            fn write(&self, out: &mut $crate::codec::Output<'_>) {
                $($crate::codec::Element::write(&self.$key, out);)+
            }

            fn read(
                input: &mut $crate::codec::Input<'_>,
            ) -> ::core::result::Result<Self, $crate::codec::DecodeError> {
                ::core::result::Result::Ok($name { $($key: $crate::codec::Element::read(input)?),+ })
            }

            fn write_column<'all>(
                values: impl ::core::iter::Iterator<Item = &'all Self> + ::core::clone::Clone,
                out: &mut $crate::codec::Output<'_>,
            ) where
                Self: 'all,
            {
                $(<$type as $crate::codec::Element>::write_column(
                    ::core::iter::Iterator::map(::core::clone::Clone::clone(&values), |value| &value.$key),
                    out,
                );)+
            }

            fn read_column(
                n: usize,
                input: &mut $crate::codec::Input<'_>,
                take: &mut dyn ::core::ops::FnMut(Self),
            ) -> ::core::result::Result<(), $crate::codec::DecodeError> {
                $(let mut $part = $crate::codec::declared::read_column::<$type>(n, input)?;)+
                $($crate::codec::declared::release::<$type>(n, input);)+
                // All columns have `n` values, so they end at the same time.
                while let ($(::core::option::Option::Some($part),)+) =
                    ($(::core::iter::Iterator::next(&mut $part),)+)
                {
                    take($name { $($key: $part),+ });
                }
                ::core::result::Result::Ok(())
            }
        }
    };

    // Gives each part of a tuple its index and a variable, and passes all of them on.
    (@tuple [$($then:tt)*] [$($done:tt)+] $left:tt) => {
        $crate::__element! { $($then)* $($done)+ }
    };
    (@tuple $then:tt [$($done:tt)*] [$key:tt $part:ident $($left:tt)*]
        $(#[$about:meta])* $vis:vis $type:ty $(, $($rest:tt)*)?
    ) => {
        $crate::__element! { @tuple $then [$($done)* [$key] $part [$type]] [$($left)*] $($($rest)*)? }
    };
    (@tuple $then:tt $done:tt [] $($rest:tt)+) => {
        ::core::compile_error! { "a tuple has at most six parts in `element!`: name the fields, as in `{ x: u8 }`" }
    };

    ($($other:tt)+) => {
        ::core::compile_error! {
            "`element!` takes structs with fields, and enums whose variants have numbers, such as `Open = 0`"
        }
    };
}

/// The maximum length of a type's description. Only a type that contains itself has a longer one.
const MAX_SHAPE_BYTES: usize = 1 << 12;

/// Describes a struct as the tuple of its fields.
///
/// # Panics
///
/// If the struct contains itself, other than by way of an enum.
pub fn shape_of_struct(parts: &[fn(&mut Shape)], shape: &mut Shape) {
    assert!(
        shape.bytes().len() < MAX_SHAPE_BYTES,
        "a struct of `element!` contains itself: put an enum between the two, or a `record!`"
    );
    shape.code(shape::TUPLE);
    shape.number(parts.len() as u64);
    parts.iter().for_each(|part| part(shape));
}

/// Reads a field of `n` structs. The caller [releases](release) their memory once it has all
/// fields.
#[allow(clippy::missing_errors_doc, reason = "only called by what `element!` writes")]
pub fn read_column<T: Element>(
    n: usize,
    input: &mut Input<'_>,
) -> Result<impl Iterator<Item = T> + use<T>, DecodeError> {
    read_few(n, input).map(IntoIterator::into_iter)
}

/// Refunds the memory of a field of `n` structs.
pub fn release<T>(n: usize, input: &mut Input<'_>) {
    input.release::<T>(n);
}

/// `EXISTS` is true if a type implements `Ord`. The compiler prefers the inherent constant if its
/// bound holds, and otherwise takes that of [`Unordered`].
#[derive(Debug)]
pub struct Order<T>(PhantomData<T>);

impl<T: Ord> Order<T> {
    /// The type implements `Ord`.
    pub const EXISTS: bool = true;
}

/// The fallback of [`Order`].
pub trait Unordered {
    /// The type does not implement `Ord`.
    const EXISTS: bool = false;
}

impl<T> Unordered for Order<T> {}

/// Returns true if the text of an attribute, other than documentation, has `Ord` in a list.
pub const fn derives_ord(attribute: &str) -> bool {
    let mut rest = attribute.as_bytes();
    if let [b'd', b'o', b'c', ..] = rest {
        return false;
    }
    while let [before, after @ ..] = rest {
        if let [b'O', b'r', b'd', b',' | b')' | b' ' | b'\n', ..] = after
            && !before.is_ascii_alphanumeric()
        {
            return true;
        }
        rest = after;
    }
    false
}

#[cfg(test)]
mod tests {
    use alloc::boxed::Box;
    use alloc::collections::BTreeSet;
    use alloc::string::{String, ToString};
    use alloc::vec::Vec;
    use alloc::{format, vec};

    use crate::Codec;
    use crate::codec::{DecodeErrorKind, Limits};

    crate::element! {
        /// With everything that a variant can be.
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
        enum Shape {
            Nothing = 7,
            /// A circle.
            Circle(u16) = 3,
            Box(
                u8,
                /// Whether it is open.
                bool,
                String,
            ) = 200,
            Text { at: (i8, i8), text: String } = 0,
            Group(Vec<Shape>) = 1,
            Inverse(Box<Shape>) = 2,
        }

        #[derive(Clone, Debug, PartialEq, Eq)]
        pub(crate) struct Stop {
            pub(crate) name: String,
            /// Whether the bus always stops.
            always: bool,
            at: Option<u32>,
        }

        #[derive(Clone, Copy, Debug, PartialEq)]
        struct Point(pub f64, f64);

        #[derive(Clone, Debug)]
        struct Endless(Vec<Endless>);
    }

    fn body(value: &impl Codec) -> Vec<u8> {
        let mut out = crate::codec::Output::default();
        value.write_body(&mut out);
        out.finish()
    }

    fn survives<T: Codec + PartialEq + core::fmt::Debug>(value: &T) {
        assert_eq!(&T::decode(&value.encode()).unwrap(), value);
    }

    #[test]
    fn a_variant_is_its_number_the_types_of_its_parts_and_these() {
        let text = Shape::Text { at: (1, -1), text: "x".into() };
        for (shape, bytes) in [
            (Shape::Nothing, &[14][..]),
            (Shape::Circle(300), &[7, 1, 0x04, 0xAC, 2]),
            (Shape::Box(9, true, String::new()), &[0x91, 3, 3, 0x03, 0x02, 0x10, 9, 1, 0]),
            (text.clone(), &[1, 5, 0x14, 2, 0x08, 0x08, 0x10, 2, 1, 1, b'x']),
            (Shape::Group(vec![Shape::Nothing, Shape::Circle(1)]), &[3, 2, 0x15, 0x18, 2, 14, 7, 1, 0x04, 1]),
            (Shape::Inverse(Box::new(Shape::Nothing)), &[5, 1, 0x18, 14]),
        ] {
            assert_eq!(body(&shape), bytes);
            survives(&shape);
        }
        assert!(text < Shape::Circle(0) && Shape::Circle(9) < Shape::Nothing, "ordered by number");
    }

    #[test]
    fn a_column_describes_each_variant_once() {
        let shapes = vec![Shape::Circle(1), Shape::Nothing, Shape::Circle(2)];
        assert_eq!(body(&shapes), [3, 7, 1, 0x04, 1, 14, 6, 2]);
        let keys: BTreeSet<Shape> = shapes.iter().cloned().collect();
        assert_eq!(body(&keys), [3, 7, 1, 0x04, 1, 6, 2, 14]);
        survives(&shapes);
        survives(&keys);
    }

    #[test]
    fn a_variant_with_other_parts_is_refused() {
        let read = |body: &[u8]| Vec::<Shape>::decode(&[b"rj\x01\x00\x02\x15\x18", body].concat());
        assert_eq!(read(&[1, 7, 1, 0x04, 1]), Ok(vec![Shape::Circle(1)]));
        for (body, what) in [
            (&[1, 7, 1, 0x09, 1][..], "a part of another type"),
            (&[1, 7, 2, 0x04, 0x01, 1], "one more part"),
            (&[1, 6, 1], "no description"),
            (&[2, 7, 1, 0x04, 1, 7, 1, 0x04, 1], "a second description"),
            (&[1, 15, 0], "a description of no parts"),
        ] {
            assert_eq!(read(body).unwrap_err().kind, DecodeErrorKind::Type, "{what}");
        }
        assert_eq!(read(&[1, 0x80, 4]).unwrap_err().kind, DecodeErrorKind::Number, "variant 256");
    }

    #[test]
    fn a_derived_order_is_found_among_the_attributes() {
        let derived =
            ["derive(Ord)", "derive(Eq, Ord, Hash)", "derive(core::cmp::Ord)", "cfg_attr(x, derive(Ord))"];
        assert!(derived.into_iter().all(super::derives_ord));
        let others = ["derive(PartialOrd)", "derive(Ordinal)", "doc = \"Like derive(Ord)\"", ""];
        assert!(!others.into_iter().any(super::derives_ord));
    }

    #[test]
    fn the_error_for_an_unknown_variant_names_the_type() {
        let mut bytes = Shape::Nothing.encode();
        *bytes.last_mut().unwrap() = 8 << 1;
        let refused = Shape::decode(&bytes).unwrap_err();
        assert_eq!(refused.kind, DecodeErrorKind::Newer("a `Shape`".to_string()));
        assert!(refused.to_string().starts_with("a `Shape` is not known here: "));
    }

    #[test]
    fn a_struct_is_the_tuple_of_its_fields() {
        let stops: Vec<Stop> = (0..20)
            .map(|n| Stop { name: format!("stop {n}"), always: n % 3 == 0, at: (n % 2 == 0).then_some(n) })
            .collect();
        let tuples: Vec<_> = stops.iter().map(|stop| (stop.name.clone(), stop.always, stop.at)).collect();
        assert_eq!(stops[0].encode(), tuples[0].encode());
        assert_eq!(stops.encode(), tuples.encode());
        survives(&stops);
        survives(&stops[1]);
        assert_eq!(Point(1.5, -2.0).encode(), (1.5, -2.0).encode());
        survives(&vec![Point(1.5, -2.0); 3]);
    }

    /// A byte for each level would otherwise be a level of the reader's stack.
    #[test]
    fn nested_values_are_read_down_to_the_limit() {
        let nested = |levels| (0..levels).fold(Shape::Nothing, |inner, _| Shape::Inverse(Box::new(inner)));
        let deepest = Limits::default().depth;
        survives(&nested(deepest));
        let refused = Shape::decode(&nested(deepest + 1).encode()).unwrap_err();
        assert_eq!(refused.kind, DecodeErrorKind::Limit("levels"));
    }

    #[test]
    #[should_panic(expected = "contains itself")]
    fn a_struct_that_contains_itself_is_refused_at_once() {
        let endless = Endless(vec![]);
        assert!(endless.0.is_empty());
        endless.encode();
    }
}
