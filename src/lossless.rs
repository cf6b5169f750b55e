//! Serde for keys and values that some formats would change.
//!
//! Formats with a `null`, such as JSON, write `Some(None)`, `Some(())` and `Some(f64::NAN)` like
//! `None`. A replica that reads them would have another value than its peers, at the same version.
//! So such values are refused in readable formats, with an error that gives the reason.

use core::fmt;

use serde::ser::{
    Error, Impossible, Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant,
    SerializeTuple, SerializeTupleStruct, SerializeTupleVariant, Serializer, StdError,
};

/// A key or value that is written completely or refused.
#[derive(Debug)]
pub(crate) struct Lossless<T>(pub(crate) T);

impl<T: Serialize> Serialize for Lossless<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // The value writes itself through a serializer that looks at each part.
        self.0.serialize(Checked(serializer))
    }
}

/// Writes a value, or refuses it. For `#[serde(serialize_with)]`.
pub(crate) fn serialize<T: Serialize, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    value.serialize(Checked(serializer))
}

/// Writes a set, or refuses one of its values. For `#[serde(serialize_with)]`.
pub(crate) fn serialize_each<'a, T: Serialize + 'a, S: Serializer>(
    values: impl IntoIterator<Item = &'a T>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(values.into_iter().map(Lossless))
}

/// A serializer, or one of its parts, that refuses a `null` inside `Some`.
struct Checked<S>(S);

macro_rules! forward {
    ($($method:ident($type:ty))+) => {
        $(
            fn $method(self, value: $type) -> Result<S::Ok, S::Error> {
                self.0.$method(value)
            }
        )+
    };
}

impl<S: Serializer> Serializer for Checked<S> {
    type Ok = S::Ok;
    type Error = S::Error;
    // The parts of a value are checked, too, since a `null` may be anywhere in it.
    type SerializeSeq = Checked<S::SerializeSeq>;
    type SerializeTuple = Checked<S::SerializeTuple>;
    type SerializeTupleStruct = Checked<S::SerializeTupleStruct>;
    type SerializeTupleVariant = Checked<S::SerializeTupleVariant>;
    type SerializeMap = Checked<S::SerializeMap>;
    type SerializeStruct = Checked<S::SerializeStruct>;
    type SerializeStructVariant = Checked<S::SerializeStructVariant>;

    forward! {
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_bytes(&[u8])
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_f32(f32) serialize_f64(f64) serialize_unit_struct(&'static str)
    }

    fn serialize_unit(self) -> Result<S::Ok, S::Error> {
        self.0.serialize_unit()
    }

    // `None` alone is read as it was written. Only a `null` within `Some` is ambiguous.
    fn serialize_none(self) -> Result<S::Ok, S::Error> {
        self.0.serialize_none()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        // Binary formats mark `Some` by a byte of its own, so nothing is lost in them.
        if self.0.is_human_readable() && value.serialize(IsNull).is_ok() {
            return Err(S::Error::custom(
                "this format cannot tell `Some(None)`, or `Some` of another null value, from `None`",
            ));
        }
        self.0.serialize_some(&Lossless(value))
    }

    fn serialize_unit_variant(
        self,
        name: &'static str,
        at: u32,
        variant: &'static str,
    ) -> Result<S::Ok, S::Error> {
        self.0.serialize_unit_variant(name, at, variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        self.0.serialize_newtype_struct(name, &Lossless(value))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        at: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        self.0.serialize_newtype_variant(name, at, variant, &Lossless(value))
    }

    fn serialize_seq(self, len: Option<usize>) -> Result<Self::SerializeSeq, S::Error> {
        self.0.serialize_seq(len).map(Checked)
    }

    fn serialize_tuple(self, len: usize) -> Result<Self::SerializeTuple, S::Error> {
        self.0.serialize_tuple(len).map(Checked)
    }

    fn serialize_tuple_struct(
        self,
        name: &'static str,
        len: usize,
    ) -> Result<Self::SerializeTupleStruct, S::Error> {
        self.0.serialize_tuple_struct(name, len).map(Checked)
    }

    fn serialize_tuple_variant(
        self,
        name: &'static str,
        at: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Self::SerializeTupleVariant, S::Error> {
        self.0.serialize_tuple_variant(name, at, variant, len).map(Checked)
    }

    fn serialize_map(self, len: Option<usize>) -> Result<Self::SerializeMap, S::Error> {
        self.0.serialize_map(len).map(Checked)
    }

    fn serialize_struct(self, name: &'static str, len: usize) -> Result<Self::SerializeStruct, S::Error> {
        self.0.serialize_struct(name, len).map(Checked)
    }

    fn serialize_struct_variant(
        self,
        name: &'static str,
        at: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Self::SerializeStructVariant, S::Error> {
        self.0.serialize_struct_variant(name, at, variant, len).map(Checked)
    }

    fn collect_str<T: fmt::Display + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.0.collect_str(value)
    }

    fn is_human_readable(&self) -> bool {
        self.0.is_human_readable()
    }
}

/// Implements the parts, each of which is checked.
macro_rules! parts {
    ($($trait:ident { $($method:ident($($name:ident: $type:ty)?)),+ })+) => {
        $(
            impl<S: $trait> $trait for Checked<S> {
                type Ok = S::Ok;
                type Error = S::Error;

                $(
                    fn $method<T: Serialize + ?Sized>(&mut self, $($name: $type,)? value: &T) -> Result<(), S::Error> {
                        self.0.$method($($name,)? &Lossless(value))
                    }
                )+

                fn end(self) -> Result<S::Ok, S::Error> {
                    self.0.end()
                }
            }
        )+
    };
}

parts! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key(), serialize_value() }
    SerializeStruct { serialize_field(key: &'static str) }
    SerializeStructVariant { serialize_field(key: &'static str) }
}

/// A serializer that succeeds if a value is written as `null`, and returns an error otherwise.
struct IsNull;

#[derive(Debug)]
struct NotNull;

impl fmt::Display for NotNull {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not null")
    }
}

impl StdError for NotNull {}

impl Error for NotNull {
    fn custom<T: fmt::Display>(_: T) -> Self {
        NotNull
    }
}

macro_rules! not_null {
    ($($method:ident($($type:ty),*) $(-> $parts:ident)?)+) => {
        $(
            fn $method(self, $(_: $type),*) -> Result<not_null!(@ $($parts)?), NotNull> {
                Err(NotNull)
            }
        )+
    };
    (@) => { () };
    (@ $parts:ident) => { Self::$parts };
}

impl Serializer for IsNull {
    type Ok = ();
    type Error = NotNull;
    type SerializeSeq = Impossible<(), NotNull>;
    type SerializeTuple = Impossible<(), NotNull>;
    type SerializeTupleStruct = Impossible<(), NotNull>;
    type SerializeTupleVariant = Impossible<(), NotNull>;
    type SerializeMap = Impossible<(), NotNull>;
    type SerializeStruct = Impossible<(), NotNull>;
    type SerializeStructVariant = Impossible<(), NotNull>;

    not_null! {
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_bytes(&[u8])
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_unit_variant(&'static str, u32, &'static str)
        serialize_seq(Option<usize>) -> SerializeSeq
        serialize_tuple(usize) -> SerializeTuple
        serialize_tuple_struct(&'static str, usize) -> SerializeTupleStruct
        serialize_tuple_variant(&'static str, u32, &'static str, usize) -> SerializeTupleVariant
        serialize_map(Option<usize>) -> SerializeMap
        serialize_struct(&'static str, usize) -> SerializeStruct
        serialize_struct_variant(&'static str, u32, &'static str, usize) -> SerializeStructVariant
    }

    fn serialize_f32(self, value: f32) -> Result<(), NotNull> {
        self.serialize_f64(value.into())
    }

    fn serialize_f64(self, value: f64) -> Result<(), NotNull> {
        // JSON has no infinity and no NaN, and writes `null` in their place.
        if value.is_finite() { Err(NotNull) } else { Ok(()) }
    }

    fn serialize_unit(self) -> Result<(), NotNull> {
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<(), NotNull> {
        Ok(())
    }

    fn serialize_none(self) -> Result<(), NotNull> {
        Ok(())
    }

    // Formats with a `null` write `Some` as its content.
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), NotNull> {
        value.serialize(self)
    }

    // A newtype is written as its content, too.
    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<(), NotNull> {
        value.serialize(self)
    }

    // The name of the variant is written around the value.
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: &T,
    ) -> Result<(), NotNull> {
        Err(NotNull)
    }

    // The default would allocate a string first.
    fn collect_str<T: fmt::Display + ?Sized>(self, _: &T) -> Result<(), NotNull> {
        Err(NotNull)
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;
    use alloc::string::{String, ToString};
    use alloc::vec::Vec;

    use super::*;

    #[derive(serde::Serialize)]
    struct Unit;

    #[derive(serde::Serialize)]
    struct New<T>(T);

    #[derive(serde::Serialize)]
    enum Choice<T> {
        No,
        One(T),
        Two(u8, T),
        Named { value: T },
    }

    fn json<T: Serialize>(value: T) -> Option<String> {
        let written = serde_json::to_string(&Lossless(&value)).ok();
        assert!(written.is_none() || written == serde_json::to_string(&value).ok());
        assert_eq!(postcard::to_vec(&Lossless(&value)), postcard::to_vec(&value), "it has no null");
        written
    }

    #[test]
    fn a_null_in_some_is_refused_wherever_it_is() {
        let lost = Some(None::<u8>);
        assert!(json(lost).is_none() && json(Some(())).is_none() && json(Some(Unit)).is_none());
        assert!(json(Some(f64::NAN)).is_none() && json(Some(New(f32::INFINITY))).is_none());
        assert!(
            json(Some(lost)).is_none() && json(New(lost)).is_none() && json(Some(New(None::<u8>))).is_none()
        );
        assert!(json(Vec::from([lost])).is_none() && json((1, lost)).is_none());
        assert!(json(BTreeMap::from([("key", lost)])).is_none());
        assert!(json(Choice::One(lost)).is_none() && json(Choice::Two(1, lost)).is_none());
        assert!(json(Choice::Named { value: lost }).is_none());
    }

    #[test]
    fn other_values_are_written_unchanged() {
        assert_eq!(json(None::<Option<u8>>).as_deref(), Some("null"));
        assert_eq!(json(Some(Some(7))).as_deref(), Some("7"));
        assert_eq!(json(((), Unit, None::<u8>)).as_deref(), Some("[null,null,null]"));
        assert_eq!(json(Some(Vec::from([None, Some(1.5)]))).as_deref(), Some("[null,1.5]"));
        assert_eq!(json(Some(Choice::<u8>::No)).as_deref(), Some("\"No\""));
        assert_eq!(json(Some(Choice::One(()))).as_deref(), Some("{\"One\":null}"));
        assert_eq!(json(Some(("x".to_string(), 'y', true))).as_deref(), Some("[\"x\",\"y\",true]"));
    }
}
