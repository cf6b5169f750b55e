//! Floats with a total order, as keys and values.

use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};

/// A float with a total order, which can therefore be a key or a value.
///
/// `Total<f64>` and `Total<f32>` compare as floats do, except for `NaN`: it is equal to itself, and
/// greater than all others.
///
/// # One form for each value
///
/// Replicas must agree on which values are equal, so equal values have the same bits. `-0.0`
/// becomes `0.0`, and every `NaN` becomes the same one, whatever its sign and payload are:
/// processors differ in these.
///
/// # Example
///
/// ```
/// use rejoin::{Highest, LwwRegister, Replica, Total, record};
///
/// record! {
///     #[derive(Debug)]
///     struct Sensor {
///         temperature: LwwRegister<Total<f64>>,
///         warmest: Highest<Total<f64>>,
///     }
/// }
///
/// let mut cellar = Replica::<Sensor>::new();
/// for degrees in [11.5, 12.25, 12.0] {
///     cellar.edit(|sensor| {
///         sensor.temperature.set(Total::new(degrees));
///         sensor.warmest.offer(Total::new(degrees));
///     });
/// }
/// assert_eq!(cellar.temperature.get(), Some(&Total::new(12.0)));
/// assert_eq!(cellar.warmest.get().map(|degrees| degrees.get()), Some(12.25));
/// ```
///
/// # Cost
///
/// The same as for the float. [`Codec`](crate::Codec) writes the float, in 4 or 8 bytes. With serde
/// it is a text in readable formats, such as `"12.25"`, because some readers of JSON round numbers.
///
/// # Not for
///
/// Amounts of money, and anything else that must add up: use integers, such as cents. Sums of
/// floats depend on their order.
///
/// # Where it comes from
///
/// The order is that of `OrderedFloat` in the crate `ordered-float`. It differs from
/// [`f64::total_cmp`], to which `-0.0` and `0.0` are different, and so are two `NaN`s.
#[derive(Clone, Copy, Debug, Default)]
pub struct Total<F>(F);

impl<F> Total<F> {
    /// Creates a value from a float.
    pub fn new(float: F) -> Self
    where
        Self: From<F>,
    {
        float.into()
    }

    /// Returns the float.
    pub fn get(self) -> F {
        self.0
    }
}

impl<F: PartialOrd> Ord for Total<F> {
    fn cmp(&self, other: &Self) -> Ordering {
        // Only a `NaN` cannot be compared, not even with itself.
        let is_nan = |float: &F| float.partial_cmp(float).is_none();
        self.0.partial_cmp(&other.0).unwrap_or_else(|| is_nan(&self.0).cmp(&is_nan(&other.0)))
    }
}

impl<F: PartialOrd> PartialOrd for Total<F> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<F: PartialOrd> PartialEq for Total<F> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<F: PartialOrd> Eq for Total<F> {}

impl<F: fmt::Display> fmt::Display for Total<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

macro_rules! floats {
    ($($float:ident $nan:literal)+) => {
        $(
            impl From<$float> for Total<$float> {
                fn from(float: $float) -> Self {
                    Total(if float.is_nan() {
                        // There are many bit patterns for `NaN`, and replicas must have the same
                        // one.
                        $float::from_bits($nan)
                    // This holds for `-0.0` as well, which loses its sign.
                    } else if float == 0.0 {
                        0.0
                    } else {
                        float
                    })
                }
            }

            impl From<Total<$float>> for $float {
                fn from(total: Total<$float>) -> Self {
                    total.0
                }
            }

            impl Hash for Total<$float> {
                fn hash<H: Hasher>(&self, state: &mut H) {
                    self.0.to_bits().hash(state);
                }
            }
        )+
    };
}

floats! {
    f32 0x7FC0_0000
    f64 0x7FF8_0000_0000_0000
}

#[cfg(feature = "serde")]
mod serialized {
    use alloc::string::String;
    use core::fmt::Debug;
    use core::str::FromStr;

    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Total;

    impl<F: Serialize + Debug> Serialize for Total<F> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            // Some readers of JSON round numbers, and JSON has no infinity.
            if serializer.is_human_readable() {
                // Unlike `Display`, this writes no hundreds of zeroes.
                serializer.collect_str(&format_args!("{:?}", self.0))
            } else {
                self.0.serialize(serializer)
            }
        }
    }

    impl<'de, F: Deserialize<'de> + FromStr> Deserialize<'de> for Total<F>
    where
        Total<F>: From<F>,
    {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            if deserializer.is_human_readable() {
                let text = String::deserialize(deserializer)?;
                text.parse().map(Total::new).map_err(|_| D::Error::custom("this is not a float"))
            } else {
                // The bytes may have another `NaN`, or `-0.0`.
                F::deserialize(deserializer).map(Total::new)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;
    use alloc::vec::Vec;

    use super::*;

    /// In their order.
    const FLOATS: [f64; 9] =
        [f64::NEG_INFINITY, -1e300, -1.5, 0.0, f64::MIN_POSITIVE, 0.1, 1e300, f64::INFINITY, f64::NAN];

    #[test]
    fn all_floats_are_in_order() {
        let totals = FLOATS.map(Total::new);
        for (n, a) in totals.iter().enumerate() {
            for (m, b) in totals.iter().enumerate() {
                assert_eq!((a.cmp(b), a == b), (n.cmp(&m), n == m), "{a} and {b}");
            }
        }
        assert!(Total::new(f32::NAN) > Total::new(f32::INFINITY));
    }

    #[test]
    fn equal_values_have_the_same_bits() {
        let bits = |float: f64| Total::new(float).get().to_bits();
        assert_eq!(bits(-0.0), 0.0_f64.to_bits());
        for nan in [f64::NAN, -f64::NAN, f64::from_bits(0x7FF0_0000_0000_0001), f64::from_bits(u64::MAX)] {
            assert!(nan.is_nan());
            assert_eq!(bits(nan), 0x7FF8_0000_0000_0000);
        }
        assert_eq!(Total::new(-f32::NAN).get().to_bits(), 0x7FC0_0000);
        assert_eq!(Total::new(-0.0_f32).get().to_bits(), 0);
        assert!(FLOATS.iter().filter(|float| !float.is_nan()).all(|float| bits(*float) == float.to_bits()));
    }

    #[test]
    fn a_total_is_printed_as_its_float() {
        let printed: Vec<_> =
            [1.0, -2.5, f64::NAN].iter().map(|float| Total::new(*float).to_string()).collect();
        assert_eq!(printed, ["1", "-2.5", "NaN"]);
        assert_eq!(alloc::format!("{:.2}", Total::new(0.125_f32)), "0.12");
    }

    /// `serde_json` rounds some numbers when it reads them, and has none that is infinite.
    #[cfg(feature = "serde")]
    #[test]
    fn json_keeps_every_bit() {
        let rounded = [1.0 / 3.0, 5e-324, 2.225_073_858_507_201e-308, f64::MAX, 0.1 + 0.2];
        for float in FLOATS.into_iter().chain(rounded).map(Total::new) {
            let json = serde_json::to_string(&float).unwrap();
            assert!(json.len() < 30, "{json}");
            assert_eq!(serde_json::from_str::<Total<f64>>(&json).unwrap(), float);
            let bytes = postcard::to_vec(&float).unwrap();
            assert_eq!((bytes.len(), postcard::from_bytes(&bytes)), (8, Ok(float)));
        }
        assert_eq!(serde_json::to_string(&Total::new(1.5_f32)).unwrap(), "\"1.5\"");
        assert!(serde_json::from_str::<Total<f64>>("\"tea\"").is_err());
    }
}
