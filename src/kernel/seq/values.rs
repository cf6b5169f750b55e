//! The values of a sequence: the items of a list, or the characters of a text.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;

/// The values of neighbouring elements, in order.
#[allow(clippy::len_without_is_empty, reason = "nothing would call it")]
pub trait Values: Clone + Default {
    /// Borrowed values.
    type Slice: ?Sized;

    /// Returns the number of borrowed values.
    fn count(slice: &Self::Slice) -> usize;

    /// Returns the number of elements.
    fn len(&self) -> usize;

    /// Removes and returns the elements from `at` on.
    #[must_use]
    fn split_off(&mut self, at: usize) -> Self;

    /// Adds elements at the end.
    fn append(&mut self, other: Self);

    /// Returns a copy of some elements.
    fn copy(&self, range: Range<usize>) -> Self;

    /// Returns the values in parts of these lengths.
    fn into_parts(self, lens: impl Iterator<Item = usize>) -> impl Iterator<Item = Self>;

    /// Inserts elements before the one at `at`.
    fn insert_all(&mut self, at: usize, other: Self) {
        // At the end there is nothing to split off.
        if at == self.len() {
            return self.append(other);
        }
        let rest = self.split_off(at);
        self.append(other);
        self.append(rest);
    }

    /// Inserts copies of values before the element at `at`. If copying panics, nothing is inserted.
    fn insert_copy(&mut self, at: usize, values: &Self::Slice);

    /// Moves some elements to the end of `other`.
    fn move_to(&mut self, other: &mut Self, range: Range<usize>);
}

impl<T: Clone> Values for Vec<T> {
    type Slice = [T];

    fn count(slice: &[T]) -> usize {
        slice.len()
    }

    fn len(&self) -> usize {
        self.len()
    }

    fn split_off(&mut self, at: usize) -> Self {
        self.split_off(at)
    }

    fn append(&mut self, mut other: Self) {
        Vec::append(self, &mut other);
    }

    fn into_parts(self, lens: impl Iterator<Item = usize>) -> impl Iterator<Item = Self> {
        let mut rest = self.into_iter();
        lens.map(move |len| rest.by_ref().take(len).collect())
    }

    fn copy(&self, range: Range<usize>) -> Self {
        self[range].to_vec()
    }

    fn insert_copy(&mut self, at: usize, values: &[T]) {
        // The copy comes first. If cloning a value panics, nothing was inserted.
        self.insert_all(at, values.to_vec());
    }

    fn move_to(&mut self, other: &mut Self, range: Range<usize>) {
        other.extend(self.drain(range));
    }
}

/// The characters of a part of a text.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Chars {
    text: String,
    len: usize,
}

impl Chars {
    pub(crate) fn new(text: String) -> Self {
        Chars { len: Chars::count(&text), text }
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the length in units of UTF-16.
    pub(crate) fn len_utf16(&self) -> usize {
        // With as many bytes as characters, the text is ASCII, and a position is the index of a
        // byte.
        if self.text.len() == self.len { self.len } else { self.text.chars().map(char::len_utf16).sum() }
    }

    /// Returns the place of a character in the string.
    #[inline]
    fn byte(&self, at: usize) -> usize {
        // In ASCII, positions of characters and of bytes are equal.
        if self.text.len() == self.len {
            return at;
        }
        // The position after the last character is the end of the text.
        self.text.char_indices().nth(at).map_or(self.text.len(), |(byte, _)| byte)
    }

    fn bytes(&self, range: Range<usize>) -> Range<usize> {
        if self.text.len() == self.len {
            return range;
        }
        let start = self.byte(range.start);
        let rest = &self.text[start..];
        start..start + rest.char_indices().nth(range.len()).map_or(rest.len(), |(byte, _)| byte)
    }
}

impl From<Chars> for String {
    fn from(chars: Chars) -> Self {
        chars.text
    }
}

impl fmt::Debug for Chars {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

impl Values for Chars {
    type Slice = str;

    #[inline]
    fn count(text: &str) -> usize {
        // In ASCII, each character is one byte.
        if text.len() == 1 || text.is_ascii() { text.len() } else { text.chars().count() }
    }

    #[inline]
    fn len(&self) -> usize {
        self.len
    }

    fn split_off(&mut self, at: usize) -> Self {
        let text = self.text.split_off(self.byte(at));
        let len = self.len - at;
        self.len = at;
        Chars { text, len }
    }

    fn append(&mut self, other: Self) {
        self.text.push_str(&other.text);
        self.len += other.len;
    }

    fn into_parts(self, lens: impl Iterator<Item = usize>) -> impl Iterator<Item = Self> {
        // One pass over the text. Splitting off part by part would move the rest each time.
        let (is_ascii, mut start) = (self.text.len() == self.len, 0);
        lens.map(move |len| {
            let rest = &self.text[start..];
            let end = if is_ascii { Some(len) } else { rest.char_indices().nth(len).map(|(at, _)| at) };
            let text = &rest[..end.unwrap_or(rest.len())];
            start += text.len();
            Chars { text: text.into(), len }
        })
    }

    fn copy(&self, range: Range<usize>) -> Self {
        Chars { len: range.len(), text: self.text[self.bytes(range)].into() }
    }

    fn insert_all(&mut self, at: usize, other: Self) {
        self.text.insert_str(self.byte(at), &other.text);
        self.len += other.len;
    }

    #[inline]
    fn insert_copy(&mut self, at: usize, text: &str) {
        match (text.as_bytes(), at == self.len) {
            // A typed letter needs no call to copy it.
            ([letter @ ..0x80], true) => self.text.push((*letter).into()),
            ([letter @ ..0x80], false) => self.text.insert(self.byte(at), (*letter).into()),
            (_, true) => self.text.push_str(text),
            (_, false) => self.text.insert_str(self.byte(at), text),
        }
        self.len += Chars::count(text);
    }

    fn move_to(&mut self, other: &mut Self, range: Range<usize>) {
        let (bytes, len) = (self.bytes(range.clone()), range.len());
        other.text.push_str(&self.text[bytes.clone()]);
        self.text.drain(bytes);
        (other.len, self.len) = (other.len + len, self.len - len);
    }
}

/// Characters are a text.
#[cfg(feature = "serde")]
impl serde::Serialize for Chars {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Chars {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(Chars::new)
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn characters_are_counted_and_not_bytes() {
        for text in ["hello", "häl🦀o"] {
            let all = Chars::new(text.to_string());
            let chars: Vec<char> = text.chars().collect();
            assert_eq!(all.len(), 5);
            for start in 0..=5 {
                for end in start..=5 {
                    let (mut rest, expected) = (all.clone(), chars[start..end].iter().collect::<String>());
                    assert_eq!(all.copy(start..end).as_str(), expected);
                    let mut removed = Chars::default();
                    rest.move_to(&mut removed, start..end);
                    assert_eq!(
                        (removed.as_str(), removed.len(), rest.len()),
                        (&*expected, end - start, 5 + start - end)
                    );
                    rest.insert_copy(start, removed.as_str());
                    assert_eq!(rest, all);
                    let tail = rest.split_off(end);
                    rest.append(tail);
                    assert_eq!(rest, all);
                }
            }
        }
    }
}
