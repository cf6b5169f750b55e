//! The sum of a text and its increments.

use std::borrow::Cow;

use super::decimal::{Decimal, Sum, float, integer, respelled};
use super::parts::Parts;
use super::{Added, Part, View};
use crate::error::Error;

/// The sums of the integers and of the decimal numbers that were added to a text.
#[derive(Default)]
pub(super) struct Addend {
    whole: i128,
    parts: Sum,
}

impl Addend {
    pub(super) fn of(added: &Added) -> Self {
        Addend { whole: added.whole.get(), parts: added.parts.get().map_or_default(Parts::sum) }
    }

    /// Returns the sum with a text; `None` if that is no number.
    pub(super) fn to(&self, text: &[u8]) -> Option<String> {
        let number = float(text)?;
        // Decimals give the same sum in any order. Very large numbers do not fit in one, and are
        // added as floats.
        let exact = || {
            self.parts.exact()?.checked_add(Decimal::whole(self.whole)?)?.checked_add(Decimal::parse(text)?)
        };
        // As in Redis, the text of a sum has no exponent.
        Some(exact().map_or_else(|| self.rounded(number).to_string(), |sum| sum.to_string()))
    }

    pub(super) fn rounded(&self, number: f64) -> f64 {
        number + self.whole as f64 + self.parts.rounded()
    }
}

/// A copy of a string for a dry run of increments. It keeps them apart from its text, so it rounds as the key does.
pub(crate) struct Number<'a> {
    text: Cow<'a, [u8]>,
    added: Option<Box<Addend>>,
}

impl<'a> Number<'a> {
    pub(crate) fn new(text: &'a [u8]) -> Self {
        Number { text: text.into(), added: None }
    }

    pub(crate) fn of(view: View<'_>) -> Self {
        let text = View { extras: None, ..view }.read().map_or(b"0".into(), Cow::into_owned);
        let added = view.added().filter(|_| view.has_increments());
        Number { text: text.into(), added: added.map(|added| Addend::of(added).into()) }
    }

    pub(crate) fn read(&self) -> Cow<'_, [u8]> {
        let sum = self.added.as_ref().and_then(|added| added.to(&self.text));
        sum.map_or(Cow::Borrowed(&self.text), |sum| sum.into_bytes().into())
    }

    /// Adds an integer as `INCRBY` does, and any other number as `INCRBYFLOAT`.
    pub(crate) fn add(&mut self, by: &[u8]) -> Result<(), Error> {
        let old = self.read();
        if let Some(by) = integer(by) {
            integer(&old).ok_or(Error::NotInteger)?.checked_add(by).ok_or(Error::Overflow)?;
            self.added.get_or_insert_default().whole += i128::from(by);
        } else if let Some(part) = Part::for_sum(&old, by)? {
            part.add_to(&mut self.added.get_or_insert_default().parts);
        } else if let Some(text) = respelled(&old) {
            *self = Number { text: text.into_bytes().into(), added: None };
        }
        Ok(())
    }
}
