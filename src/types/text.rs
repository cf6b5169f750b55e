//! The text: a sequence of characters.

use alloc::string::String;
use core::fmt;
use core::ops::Range;

use crate::kernel::{Chars, Edit, Newtype, Seq, Values};

/// A text that several people write at once.
///
/// Positions are counted in characters ([`char`]). [`at_utf16`](Self::at_utf16) and
/// [`to_utf16`](Self::to_utf16) translate from and to those of JavaScript, Java and Swift.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | inserts `"abc"` at 5 | inserts `"xyz"` at 5 | `"abcxyz"` or `"xyzabc"` there, never a mixture |
/// | inserts within a word | removes the word | what was inserted |
/// | removes characters | removes some of the same | all of them are gone |
/// | keeps typing | types elsewhere | both |
/// | `clear()` | inserts | what was inserted |
///
/// Characters that one writer types in a row stay together, also if they were typed backwards.
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit):
/// `insert(at, text)`, `push(text)`, `remove(range)`, `replace(range, text)`, `clear()`.
/// Methods that panic on a position have a checked form, such as `try_insert`.
///
/// # Example
///
/// ```
/// use rejoin::{Replica, Text};
///
/// let mut ada = Replica::<Text>::new();
/// ada.edit(|text| text.push("Tea for two"));
/// let mut ben = ada.fork();
///
/// ada.edit(|text| text.replace(8..11, "three"));
/// ben.edit(|text| text.insert(3, " and cake"));
///
/// ada.join_ref(ben.state());
/// assert_eq!(ada.to_string(), "Tea and cake for three");
/// ```
///
/// # Cost
///
/// Reading takes `O(n)`, and a write some hundred nanoseconds, wherever it is. A run of characters
/// that was typed at once takes its bytes and some 80 more. Removed characters leave tombstones: 40
/// to 130 bytes for those that were next to each other, and some 5 once the whole text is empty.
/// [Settling](crate::Causal::settle) drops the tombstones on which nothing hangs.
///
/// # Not for
///
/// Short values of which only one can be right, such as a title or a name: use an
/// [`LwwRegister`](crate::LwwRegister), or two corrections end up side by side.
///
/// # Where it comes from
///
/// The order is that of Fugue: Weidner and Kleppmann, *The Art of the Fugue* (2023). Runs are
/// stored together as in Yjs and diamond-types.
#[derive(Clone, Default)]
pub struct Text {
    chars: Seq<Chars>,
}

impl Text {
    /// Returns the number of characters.
    pub fn len(&self) -> usize {
        self.chars.len()
    }

    /// Returns true if there are no characters.
    pub fn is_empty(&self) -> bool {
        self.chars.is_empty()
    }

    /// Returns the text in parts, to be written one after the other. Where it is cut has no
    /// meaning, and may differ between replicas.
    pub fn parts(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.chars.parts().map(Chars::as_str)
    }

    /// Returns the characters.
    pub fn chars(&self) -> impl DoubleEndedIterator<Item = char> + '_ {
        self.parts().flat_map(str::chars)
    }

    /// Returns some of the characters. `O(range)`, after finding the first one.
    ///
    /// ```
    /// use rejoin::{Replica, Text};
    ///
    /// let mut text = Replica::<Text>::new();
    /// text.edit(|text| text.push("Tea for two"));
    /// assert_eq!(text.slice(4..7), "for");
    /// ```
    ///
    /// # Panics
    ///
    /// If the range ends beyond the end, or before it begins.
    pub fn slice(&self, range: Range<usize>) -> String {
        self.get(range.clone())
            .unwrap_or_else(|| panic!("there is no range {range:?} in a text of {}", self.len()))
    }

    /// Returns some of the characters like [`slice`](Self::slice); `None` if the text does not have
    /// the range.
    pub fn get(&self, range: Range<usize>) -> Option<String> {
        self.has(&range).then(|| self.chars.copy(range).into())
    }

    /// Returns the length in units of UTF-16.
    pub fn len_utf16(&self) -> usize {
        self.chars.parts().map(Chars::len_utf16).sum()
    }

    /// Returns the position of the character at a position in units of UTF-16, or the end; `None`
    /// if that is beyond the end or within a character.
    ///
    /// ```
    /// use rejoin::{Replica, Text};
    ///
    /// let mut text = Replica::<Text>::new();
    /// text.edit(|text| text.push("🦀 pie"));
    /// assert_eq!(text.at_utf16(3), Some(2)); // the crab is two units
    /// assert_eq!(text.at_utf16(1), None);
    /// ```
    pub fn at_utf16(&self, mut units: usize) -> Option<usize> {
        let mut at = 0;
        for part in self.chars.parts() {
            let len = part.len_utf16();
            // The position is in a later part.
            if units >= len {
                (units, at) = (units - len, at + part.len());
                continue;
            }
            for char in part.as_str().chars() {
                if units == 0 {
                    return Some(at);
                }
                // A character may take two units. A position between them belongs to no character.
                (units, at) = (units.checked_sub(char.len_utf16())?, at + 1);
            }
        }
        (units == 0).then_some(at)
    }

    /// Returns the position of the character at `at`, or of the end, in units of UTF-16; `None`
    /// beyond the end.
    ///
    /// ```
    /// use rejoin::{Replica, Text};
    ///
    /// let mut text = Replica::<Text>::new();
    /// text.edit(|text| text.push("🦀 pie"));
    /// assert_eq!(text.to_utf16(2), Some(3));
    /// ```
    pub fn to_utf16(&self, mut at: usize) -> Option<usize> {
        let mut units = 0;
        for part in self.chars.parts() {
            if at < part.len() {
                return Some(units + part.copy(0..at).len_utf16());
            }
            (units, at) = (units + part.len_utf16(), at - part.len());
        }
        // Only the end of the text is a position after the last character.
        (at == 0).then_some(units)
    }

    /// Returns true if a range is within the text.
    pub(super) fn has(&self, range: &Range<usize>) -> bool {
        range.start <= range.end && range.end <= self.len()
    }
}

impl Edit<'_, Text> {
    /// Inserts a text before the character at `at`, or at the end.
    ///
    /// # Panics
    ///
    /// If `at` is beyond the end. The transaction then has no effect.
    pub fn insert(&mut self, at: usize, text: &str) {
        self.inner().insert(at, text);
    }

    /// Adds a text at the end.
    pub fn push(&mut self, text: &str) {
        self.insert(self.len(), text);
    }

    /// Removes characters.
    ///
    /// # Panics
    ///
    /// If the range ends beyond the end, or before it begins. The transaction then has no effect.
    pub fn remove(&mut self, range: Range<usize>) {
        self.inner().remove(range);
    }

    /// Removes characters, and inserts others in their place.
    ///
    /// # Panics
    ///
    /// As [`remove`](Self::remove).
    pub fn replace(&mut self, range: Range<usize>, text: &str) {
        // The new characters are inserted where the removed ones began.
        let start = range.start;
        self.remove(range);
        self.insert(start, text);
    }

    /// Inserts like [`insert`](Self::insert). Returns false, and writes nothing, if `at` is beyond
    /// the end.
    #[must_use]
    pub fn try_insert(&mut self, at: usize, text: &str) -> bool {
        self.try_replace(at..at, text)
    }

    /// Removes like [`remove`](Self::remove). Returns false, and writes nothing, if the text does
    /// not have the range.
    #[must_use]
    pub fn try_remove(&mut self, range: Range<usize>) -> bool {
        self.try_replace(range, "")
    }

    /// Replaces like [`replace`](Self::replace). Returns false, and writes nothing, if the text does
    /// not have the range.
    ///
    /// ```
    /// use rejoin::{Replica, Text};
    ///
    /// let mut text = Replica::<Text>::new();
    /// text.edit(|text| text.push("Tea"));
    /// assert!(!text.edit(|text| text.try_replace(0..4, "Cake")).value);
    /// assert_eq!(text, "Tea");
    /// ```
    #[must_use]
    pub fn try_replace(&mut self, range: Range<usize>, text: &str) -> bool {
        self.has(&range).then(|| self.replace(range, text)).is_some()
    }

    /// Removes all characters.
    pub fn clear(&mut self) {
        self.remove(0..self.len());
    }
}

impl Newtype for Text {
    type Inner = Seq<Chars>;

    fn inner(&self) -> &Seq<Chars> {
        &self.chars
    }

    fn inner_mut(&mut self) -> &mut Seq<Chars> {
        &mut self.chars
    }

    fn into_inner(self) -> Seq<Chars> {
        self.chars
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parts().try_for_each(|part| f.write_str(part))
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.chars.fmt(f)
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Self) -> bool {
        self.chars == other.chars
    }
}

impl Eq for Text {}

impl PartialEq<str> for Text {
    fn eq(&self, other: &str) -> bool {
        // Replicas may cut the same text into other parts, so the characters are compared.
        self.chars().eq(other.chars())
    }
}

impl PartialEq<&str> for Text {
    fn eq(&self, other: &&str) -> bool {
        *self == **other
    }
}

impl PartialEq<String> for Text {
    fn eq(&self, other: &String) -> bool {
        *self == **other
    }
}
