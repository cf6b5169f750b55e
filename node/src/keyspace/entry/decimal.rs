//! Numbers in texts: how they are written, and exact sums of decimal numbers.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::iter;

use rejoin::{Total, element};

/// A decimal number, in units of 10⁻¹⁷. The sum of 0.1 and 0.2 is 0.3, in whatever order they are
/// added.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Decimal(i128);

/// The longest text that counts as a number. Redis has such a limit too, since parsing reads all digits.
const MAX_FLOAT_BYTES: usize = 5 << 10;
const PLACES: usize = 17;
const ONE: i128 = 10_i128.pow(PLACES as u32);

impl Decimal {
    pub(crate) fn whole(number: i128) -> Option<Self> {
        number.checked_mul(ONE).map(Decimal)
    }

    /// Returns the shortest decimal number that is read as this float; `None` if it is too large.
    /// It is rounded to 17 decimal places.
    pub(crate) fn of(float: f64) -> Option<Self> {
        // A number below 10²⁰ fits in an `i128` together with its 17 decimal places, and so does
        // the sum of a few.
        if float.is_nan() || float.abs() >= 1e20 {
            return None;
        }
        // A float is read from only one decimal number of up to 15 digits, so the usual ones need no text.
        let millionths = (float * 1e6).round();
        #[allow(clippy::float_cmp, reason = "the division rounds as reading the decimal number does")]
        if millionths.abs() < 1e15 && millionths / 1e6 == float {
            return Some(Decimal(i128::from(millionths as i64) * (ONE / 1_000_000)));
        }
        // Rust prints the shortest decimal number that is read as the same float.
        Decimal::of_digits(&float.to_string())
    }

    /// Returns the number in a text. All digits count, even if a float has fewer.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        if let Some(number) = integer(text) {
            return Decimal::whole(number.into());
        }
        let rounded = Decimal::of(float(text)?)?;
        Some(str::from_utf8(text).ok().and_then(Decimal::of_digits).unwrap_or(rounded))
    }

    /// Reads the text of a finite float; `None` if its exponent is too long.
    fn of_digits(text: &str) -> Option<Self> {
        let (number, power) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = number.trim_start_matches(['-', '+']);
        let (whole, part) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        // One more digit decides the rounding.
        let len = (whole.len() + PLACES + 1).saturating_add_signed(power.parse::<i8>().ok()?.into());
        let mut digits = whole.bytes().chain(part.bytes()).chain(iter::repeat(b'0')).take(len);
        let tenths =
            digits.try_fold(0, |sum: i128, digit| sum.checked_mul(10)?.checked_add((digit - b'0').into()))?;
        let size = tenths.checked_add(5)? / 10;
        Some(Decimal(if text.starts_with('-') { -size } else { size }))
    }

    pub(crate) fn checked_add(self, other: Self) -> Option<Self> {
        self.0.checked_add(other.0).map(Decimal)
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (size, one) = (self.0.unsigned_abs(), ONE.unsigned_abs());
        let (whole, part) = (size / one, size % one);
        if self.0 < 0 {
            f.write_char('-')?;
        }
        f.write_str(itoa::Buffer::new().format(whole))?;
        if part == 0 {
            return Ok(());
        }
        f.write_char('.')?;
        // The added 1 keeps the leading zeros.
        f.write_str(itoa::Buffer::new().format((one + part) as u64)[1..].trim_end_matches('0'))
    }
}

element! {
    /// A sum of decimal numbers. It does not depend on their order, even if it is rounded.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub(crate) struct Sum {
        total: i128,
        /// The number of times that the total has wrapped upwards, less those downwards.
        wraps: i64,
        /// The numbers that are too large for a decimal, which are integers. The sum with the key `n` counts
        /// `2^(32 n)` times, and has room for 2⁴² of them.
        large: BTreeMap<u8, i128>,
        /// The sum of the numbers that are not finite.
        infinite: Total<f64>,
        /// The [fine](is_fine) numbers. The sum with the key `n` counts `2^(32 n - 1074)` times.
        fine: BTreeMap<u8, i128>,
    }
}

/// Adds to one of several sums. Only that of a hostile peer can wrap. None is 0, so a subtraction leaves no trace.
fn add_at(sums: &mut BTreeMap<u8, i128>, key: u8, number: i128) {
    let sum = sums.entry(key).or_default();
    *sum = sum.wrapping_add(number);
    if *sum == 0 {
        sums.remove(&key);
    }
}

impl Sum {
    pub(crate) fn add(&mut self, number: f64) {
        let bits = number.abs().to_bits();
        let add_bits = |sums, mantissa: u64, exponent: u64| {
            add_at(
                sums,
                (exponent / 32) as u8,
                (number.signum() as i128 * i128::from(mantissa)) << (exponent % 32),
            );
        };
        if is_fine(number) {
            // A subnormal number has the exponent of the least normal one, and no leading bit.
            let exponent = (bits >> 52).saturating_sub(1);
            add_bits(&mut self.fine, bits - (exponent << 52), exponent);
        } else if let Some(Decimal(number)) = Decimal::of(number) {
            self.add_to_total(number);
        } else if number.is_finite() {
            add_bits(&mut self.large, bits & ((1 << 52) - 1) | 1 << 52, (bits >> 52) - 1_075);
        } else {
            self.infinite = Total::new(self.infinite.get() + number);
        }
    }

    pub(super) fn add_sum(&mut self, other: &Sum) {
        self.add_to_total(other.total);
        self.wraps = self.wraps.wrapping_add(other.wraps);
        other.large.iter().for_each(|(key, sum)| add_at(&mut self.large, *key, *sum));
        other.fine.iter().for_each(|(key, sum)| add_at(&mut self.fine, *key, *sum));
        self.infinite = Total::new(self.infinite.get() + other.infinite.get());
    }

    /// Takes back some numbers that were added. Returns false if one of them is not finite, which cannot be undone.
    pub(super) fn subtract(&mut self, other: &Sum) -> bool {
        let (total, has_wrapped) = self.total.overflowing_sub(other.total);
        let wraps = other.wraps.wrapping_add(if has_wrapped { other.total.signum() as i64 } else { 0 });
        (self.total, self.wraps) = (total, self.wraps.wrapping_sub(wraps));
        other.large.iter().for_each(|(key, sum)| add_at(&mut self.large, *key, sum.wrapping_neg()));
        other.fine.iter().for_each(|(key, sum)| add_at(&mut self.fine, *key, sum.wrapping_neg()));
        other.infinite.get() == 0.0
    }

    fn add_to_total(&mut self, number: i128) {
        let (total, has_wrapped) = self.total.overflowing_add(number);
        self.total = total;
        self.wraps = self.wraps.wrapping_add(if has_wrapped { number.signum() as i64 } else { 0 });
    }

    pub(crate) fn exact(&self) -> Option<Decimal> {
        (self.wraps == 0 && self.large.is_empty() && self.infinite.get() == 0.0 && self.fine.is_empty())
            .then_some(Decimal(self.total))
    }

    pub(crate) fn rounded(&self) -> f64 {
        let keys = self.large.last_key_value().into_iter().flat_map(|(last, _)| (0..=*last).rev());
        let large = keys.map(|key| self.large.get(&key).copied().unwrap_or_default());
        let large = large.fold(0.0, |higher, sum| higher * 2_f64.powi(32) + sum as f64);
        let wrapped = self.wraps as f64 * 2_f64.powi(128) / ONE as f64;
        let total = float(Decimal(self.total).to_string().as_bytes()).unwrap_or_default();
        // In one step, the power would underflow.
        let fine = self
            .fine
            .iter()
            .map(|(n, sum)| *sum as f64 * 2_f64.powi(32 * i32::from(*n) - 537) * 2_f64.powi(-537));
        let infinite = self.infinite.get();
        if infinite == 0.0 { large + wrapped + total + fine.sum::<f64>() } else { infinite }
    }
}

impl From<Decimal> for Sum {
    fn from(Decimal(total): Decimal) -> Self {
        Sum { total, ..Sum::default() }
    }
}

impl FromIterator<f64> for Sum {
    fn from_iter<I: IntoIterator<Item = f64>>(numbers: I) -> Self {
        let mut sum = Sum::default();
        numbers.into_iter().for_each(|number| sum.add(number));
        sum
    }
}

/// Returns true if a number has more places than a [`Decimal`]. Only scores keep them.
#[allow(clippy::float_cmp, reason = "the division rounds as reading the decimal number does")]
pub(crate) fn is_fine(number: f64) -> bool {
    // A float has at most 17 digits, and the usual ones need no text.
    number.abs() < 0.1
        && (number * 1e6).round() / 1e6 != number
        && number.abs().to_string().len() > 2 + PLACES
}

/// Rounds a number to the places of a [`Decimal`], as Redis does with the sums in strings and hashes.
pub(super) fn coarse(number: f64) -> f64 {
    if is_fine(number) { format!("{number:.PLACES$}").parse().unwrap_or_default() } else { number }
}

/// Returns a number as a sum is written; `None` if the text is that already. Adding 0 to `007` gives `7`.
pub(crate) fn respelled(text: &[u8]) -> Option<String> {
    let sum = Decimal::parse(text).map(|sum| sum.to_string()).or_else(|| Some(float(text)?.to_string()))?;
    (sum.as_bytes() != text).then_some(sum)
}

/// Returns the integer in a text, if the text is its canonical form. As in Redis, `007` and `+5`
/// are mere texts.
pub(crate) fn integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    match digits {
        // `-0` is not canonical, either.
        [b'0'] => (text.len() == 1).then_some(0),
        [b'1'..=b'9', ..] if digits.len() <= 19 => str::from_utf8(text).ok()?.parse().ok(),
        _ => None,
    }
}

/// Returns the number in a text. It may be infinite, but not `NaN`.
pub(crate) fn float(text: &[u8]) -> Option<f64> {
    // Most scores are short integers, which are exact as floats.
    if (1..16).contains(&text.len()) && text.iter().all(u8::is_ascii_digit) {
        return Some(text.iter().fold(0, |number, digit| 10 * number + i64::from(digit - b'0')) as f64);
    }
    if text.len() > MAX_FLOAT_BYTES {
        return None;
    }
    let number: f64 = str::from_utf8(text).ok()?.parse().ok()?;
    (!number.is_nan()).then_some(number)
}

/// Does the same for a score. As in Redis, it is refused if it would be rounded to infinity or to 0.
pub(crate) fn score(text: &[u8]) -> Option<f64> {
    let mut significand = text.iter().take_while(|byte| !byte.eq_ignore_ascii_case(&b'e'));
    float(text)
        .filter(|it| it.is_finite() && *it != 0.0 || !significand.any(|byte| matches!(byte, b'1'..=b'9')))
}

/// Returns the shortest text for a number, as Redis writes it.
pub(crate) fn text_of(float: f64) -> String {
    let size = float.abs();
    if float.is_infinite() {
        return if float > 0.0 { "inf" } else { "-inf" }.into();
    }
    // Most scores are integers, which are printed much faster. From 2^53 on, their shortest text would be another integer.
    if (1.0..1e17).contains(&size) && float.fract() == 0.0 {
        return itoa::Buffer::new().format(float as i64).into();
    }
    if size == 0.0 || (1e-5..1e17).contains(&size) {
        return float.to_string();
    }
    let text = format!("{float:e}");
    let (digits, power) = text.split_once('e').unwrap_or((&text, "0"));
    let (sign, power) = power.strip_prefix('-').map_or(('+', power), |power| ('-', power));
    format!("{digits}e{sign}{power:0>2}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimal_sums_are_exact() {
        for (parts, sum) in [
            (&[0.1, 0.2][..], "0.3"),
            (&[1e15, 0.1, -1e15], "0.1"),
            (&[-0.5, 0.25], "-0.25"),
            (&[3.0, 1.1], "4.1"),
            (&[-1.5, 1.5], "0"),
        ] {
            let all = parts.iter().map(|part| Decimal::of(*part).unwrap());
            assert_eq!(all.reduce(|a, b| a.checked_add(b).unwrap()).unwrap().to_string(), sum);
        }
        assert_eq!(Decimal::parse(b"9007199254740993").unwrap().to_string(), "9007199254740993");
        assert!(Decimal::of(1e21).is_none() && Decimal::of(f64::INFINITY).is_none());
    }

    #[test]
    fn a_decimal_number_is_the_shortest_text_of_its_float() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..10_000 {
            let float = (random.i64(..) >> random.u8(..64)) as f64 / 10_f64.powi(random.i32(0..10));
            assert_eq!(Decimal::of(float).unwrap().to_string(), float.to_string());
        }
    }

    #[test]
    fn a_sum_is_exact_in_any_order_or_in_none() {
        let sum = |rows: &[(f64, usize)]| {
            let numbers = rows.iter().flat_map(|(number, count)| std::iter::repeat_n(*number, *count));
            numbers.collect::<Sum>().exact()
        };
        assert_eq!(sum(&[(9e19, 50), (0.5, 1), (-9e19, 50)]), Decimal::of(0.5));
        assert_eq!(sum(&[(1e20, 1), (0.5, 1), (-1e20, 1)]), Decimal::of(0.5));
        assert_eq!([sum(&[(9e19, 50)]), sum(&[(1e20, 2), (-1e20, 1)])], [None; 2]);
    }

    #[test]
    fn a_rounded_sum_does_not_depend_on_the_order() {
        for (numbers, sum) in [
            (&[1e20, 0.5, -1e20][..], 0.5),
            (&[f64::MAX, f64::MAX, -f64::MAX], f64::MAX),
            (&[-1e300, 1e21, 1e300], 1e21),
            (&[9e19; 50], 4.5e21),
            (&[1e-18, 5e-324, 0.5, -1e-18, -0.5], 5e-324),
            (&[f64::INFINITY, -1e30], f64::INFINITY),
        ] {
            for first in 0..numbers.len() {
                let rotated = numbers[first..].iter().chain(&numbers[..first]);
                assert_eq!(text_of(rotated.copied().collect::<Sum>().rounded()), text_of(sum));
            }
        }
    }

    #[test]
    fn a_score_is_within_the_range_of_floats() {
        for text in ["0", "-0.0", "0e999", "5e-324", "1.7e308", "inf", "-Infinity"] {
            assert!(score(text.as_bytes()).is_some(), "{text}");
        }
        for text in ["1e999", "-1E999", "0.01e-999", "nan", ""] {
            assert!(score(text.as_bytes()).is_none(), "{text}");
        }
    }

    #[test]
    fn numbers_have_one_form() {
        for (text, number) in [("0", Some(0)), ("-5", Some(-5)), ("9223372036854775807", Some(i64::MAX))] {
            assert_eq!(integer(text.as_bytes()), number);
        }
        for text in ["", "-", "-0", "007", "+5", " 5", "5 ", "9223372036854775808", "1.0"] {
            assert_eq!(integer(text.as_bytes()), None, "{text}");
        }
        assert_eq!([0, 1].map(|more| float(&vec![b'0'; MAX_FLOAT_BYTES + more])), [Some(0.0), None]);
        for (float, text) in [
            (0.1, "0.1"),
            (1e16, "10000000000000000"),
            (2_f64.powi(56), "72057594037927936"),
            (1e20, "1e+20"),
            (1.5e-7, "1.5e-07"),
            (f64::NEG_INFINITY, "-inf"),
        ] {
            assert_eq!(text_of(float), text);
        }
    }
}
