//! Values of many types. Types with one description have the same samples.

#![allow(
    clippy::unnecessary_fallible_conversions,
    clippy::useless_conversion,
    reason = "a row is for several types"
)]

use std::fmt::Debug;

use super::untyped::Value::{Bytes, List, Number, Signed, Text, Variant};
use super::*;

pub(super) trait Sample: Element + Clone + PartialEq + Debug {
    /// Returns a value. Those of small numbers are simple.
    fn nth(n: u16) -> Self;

    /// Returns what a reader without the type must find.
    fn untyped(&self) -> Value;
}

pub(super) fn samples<T: Sample>() -> impl Iterator<Item = T> {
    [1, 50, 0, 2, 3, 3, 4, 5, 6, 7, 9, 11, 14, 17, 23, 300].into_iter().map(T::nth)
}

macro_rules! samples {
    ($($([$($parameters:tt)+])? for $($type:ty),+: |$n:pat_param| $nth:expr, |$value:pat_param| $untyped:expr;)+) => {
        $(samples! { @each [$($($parameters)+)?] $($type),+: $n, $nth, $value, $untyped })+
    };
    (@each $parameters:tt $($type:ty),+: $n:pat_param, $nth:expr, $value:pat_param, $untyped:expr) => {
        $(samples! { @one $parameters $type, $n, $nth, $value, $untyped })+
    };
    (@one [$($parameters:tt)*] $type:ty, $n:pat_param, $nth:expr, $value:pat_param, $untyped:expr) => {
        impl<$($parameters)*> Sample for $type {
            fn nth($n: u16) -> Self {
                $nth
            }

            fn untyped(&self) -> Value {
                let $value = self;
                $untyped
            }
        }
    };
}

fn all<'a, T: Sample + 'a>(values: impl IntoIterator<Item = &'a T>) -> Value {
    List(values.into_iter().map(T::untyped).collect())
}

samples! {
    for (): |_| (), |()| List(vec![]);
    for bool: |n| n % 3 == 1, |value| Number((*value).into());
    for u8, u16, u32, u64, u128: |n| Self::MAX / 251 * Self::try_from(n % 251).unwrap(), |n| Number(u128::try_from(*n).unwrap());
    for i8, i16, i32, i64, i128: |n| Self::MIN / 50 * (Self::try_from(n % 99).unwrap() - 49), |n| Signed(i128::try_from(*n).unwrap());
    for f32: |n| 2.5 - f32::from(n), |float| Bytes(float.to_be_bytes().into());
    for f64: |n| 2.5 - f64::from(n), |float| Bytes(float.to_be_bytes().into());
    for Total<f32>, Total<f64>: |n| Self::new(Sample::nth(n)), |total| total.get().untyped();
    for char: |n| char::from_u32(u32::from(n) * 29).unwrap(), |letter| Number(u32::from(*letter).into());
    for String, Box<str>, Arc<str>: |n| format!("thé {n}").into(), |text| Text(text[..].into());
    [const N: usize] for [u8; N]: |n| [u8::nth(n); N], |bytes| Bytes(bytes.to_vec());
    for Uuid: |n| Uuid::from_u128(Sample::nth(n)), |id| id.as_bytes().untyped();
    for ReplicaId: |n| id(u128::from(n) + 1), |id| id.as_u128().to_be_bytes().untyped();
    for Dot: |n| Dot::new(Sample::nth(n % 2), u64::from(n) + 1).unwrap(), |dot| (dot.replica(), dot.counter()).untyped();
    for Ticks: |n| Ticks::at_millis(u64::from(n / 2)), |ticks| ticks.get().untyped();
    for Stamp: |n| Stamp::new(Sample::nth(n), Sample::nth(n)), |stamp| (stamp.time(), stamp.replica()).untyped();
    for Version: |n| (0..n % 9).map(|n| Dot::nth(n * n)).collect(), |version| all(&version.dots().collect::<Vec<_>>());
    for Anchor: |n| [Anchor::After, Anchor::Before][usize::from(n % 2)](Sample::nth(n)), |anchor| match anchor {
        Anchor::After(dot) => (false, *dot).untyped(),
        Anchor::Before(dot) => (true, *dot).untyped(),
    };
    [T: Sample] for Box<T>: |n| Box::new(T::nth(n)), |content| T::untyped(content);
    [T: Sample] for Option<T>: |n| (!n.is_multiple_of(4)).then(|| T::nth(n)), |value| all(value);
    [T: Sample] for Vec<T>: |n| (0..n % 5).map(|at| T::nth(n / 2 + at / 2)).collect(), |values| all(values);
    [T: Sample + Ord] for BTreeSet<T>: |n| (n..n + n % 5).map(T::nth).collect(), |values| all(values);
    [K: Sample + Ord, V: Sample] for BTreeMap<K, V>: |n| (n..n + n % 5).map(Sample::nth).collect(),
        |map| all(&map.clone().into_iter().collect::<Vec<_>>());
    [A: Sample] for (A,): |n| (A::nth(n),), |(a,)| all([a]);
    [A: Sample, B: Sample] for (A, B): |n| (A::nth(n), B::nth(n + 1)), |(a, b)| List(vec![a.untyped(), b.untyped()]);
    [A: Sample, B: Sample, C: Sample, D: Sample, E: Sample] for (A, B, C, D, E):
        |n| (A::nth(n), B::nth(n), C::nth(n), D::nth(n), E::nth(n)),
        |all| List(vec![all.0.untyped(), all.1.untyped(), all.2.untyped(), all.3.untyped(), all.4.untyped()]);
    for Unit: |_| Unit((), Box::new(())), |_| ((), ()).untyped();
    for Both: |n| Both { flag: Sample::nth(n), text: Sample::nth(n + 1) }, |both| (both.flag, both.text.clone()).untyped();
    for Color: |n| [Color::Red, Color::Gray(u8::nth(n)), Color::Blue][usize::from(n % 3)], |color| match color {
        Color::Red => Variant(0, vec![]),
        Color::Gray(gray) => Variant(1, vec![gray.untyped()]),
        Color::Blue => Variant(255, vec![]),
    };
    for Json, BoxedJson: |n| match n % 6 {
        0 => Self::Null,
        1 => Self::Number(Sample::nth(n)),
        2 => Self::Text { text: Sample::nth(n), color: Sample::nth(n / 6) },
        3 => Self::Array(Sample::nth(n / 2)),
        4 => Self::Object(Sample::nth(n / 3)),
        _ => Self::Not(Sample::nth(n - 4)),
    }, |json| match json {
        Self::Null => Variant(0, vec![]),
        Self::Number(number) => Variant(1, vec![number.untyped()]),
        Self::Text { text, color } => Variant(2, vec![text.untyped(), color.untyped()]),
        Self::Array(items) => Variant(64, vec![items.untyped()]),
        Self::Object(members) => Variant(65, vec![members.untyped()]),
        Self::Not(json) => Variant(200, vec![json.untyped()]),
    };
}

element! {
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub(super) struct Unit((), Box<()>);

    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub(super) struct Both {
        flag: bool,
        text: Arc<str>,
    }

    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub(super) enum Color {
        Red = 0,
        Gray(u8) = 1,
        Blue = 255,
    }

    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub(super) enum Json {
        Null = 0,
        Number(i64) = 1,
        Text { text: String, color: Color } = 2,
        Array(Vec<Json>) = 64,
        Object(BTreeMap<String, Json>) = 65,
        Not(Box<Json>) = 200,
    }

    /// The same variants, in another order and with other Rust types.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub(super) enum BoxedJson {
        Not(Box<BoxedJson>) = 200,
        Null = 0,
        Number(Box<i64>) = 1,
        Text { text: Box<str>, color: Box<Color> } = 2,
        Array(Vec<BoxedJson>) = 64,
        Object(BTreeMap<Arc<str>, BoxedJson>) = 65,
    }
}
