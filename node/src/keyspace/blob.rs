//! Byte strings without an allocation for short contents.
//!
//! ```text
//! Blob       24 bytes   short: length (1), 22 bytes     long: a pointer and a length     large: a shared pointer, and a range
//! LongBlob   40 bytes   short: length (1), 38 bytes     long: the same
//! ```

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::{Deref, Range};
use std::sync::{Arc, OnceLock};

use rejoin::codec::{DecodeError, Element, Input, Output, Shape};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::murmur::murmur;

/// A byte string. Up to `SHORT` bytes are stored inline.
#[derive(Clone)]
pub(crate) struct Bytes<const SHORT: usize>(Form<SHORT>);

/// A byte string that takes 24 bytes.
pub(crate) type Blob = Bytes<22>;

/// A byte string that takes 40 bytes, for values that are behind a pointer anyway.
pub(crate) type LongBlob = Bytes<38>;

#[derive(Clone)]
enum Form<const SHORT: usize> {
    Short {
        len: u8,
        bytes: [u8; SHORT],
    },
    Long(Box<[u8]>),
    /// A write clones its value for the delta. The box lets a vector become a blob without a copy, and
    /// keeps the counts from pushing a value of 2ⁿ bytes into the allocator's next size.
    Shared(Arc<Shared>, Range<u32>),
}

struct Shared {
    bytes: Box<[u8]>,
    fingerprint: OnceLock<u32>,
}

/// The length from which on clones share their bytes. That takes 40 bytes, and a second allocation.
pub(super) const MIN_SHARED_BYTES: usize = 512;

impl<const SHORT: usize> Bytes<SHORT> {
    /// The empty string, which is also the least one.
    pub(crate) const EMPTY: Self = Bytes(Form::Short { len: 0, bytes: [0; SHORT] });

    /// Returns a text without an allocation; `None` if it is too long for that.
    #[inline]
    pub(crate) fn short(text: &[u8]) -> Option<Self> {
        let mut bytes = [0; SHORT];
        bytes.get_mut(..text.len())?.copy_from_slice(text);
        u8::try_from(text.len()).ok().map(|len| Bytes(Form::Short { len, bytes }))
    }

    fn long(text: Box<[u8]>) -> Self {
        match u32::try_from(text.len()) {
            Ok(len) if text.len() >= MIN_SHARED_BYTES => {
                Bytes(Form::Shared(Arc::new(Shared { bytes: text, fingerprint: OnceLock::new() }), 0..len))
            }
            _ => Bytes(Form::Long(text)),
        }
    }

    /// Returns a hash of the bytes. That of a large string is computed only once.
    pub(crate) fn fingerprint(&self) -> u32 {
        let compute = || murmur(self) as u32;
        match &self.0 {
            Form::Shared(shared, _) if shared.bytes.len() == self.len() => {
                *shared.fingerprint.get_or_init(compute)
            }
            _ => compute(),
        }
    }

    /// Returns a part. That of a large string is no copy, and keeps all of it in memory.
    pub(crate) fn part(&self, range: Range<usize>) -> Self {
        let part = &self[range.clone()];
        let Form::Shared(bytes, all) = &self.0 else { return part.into() };
        Bytes(Form::Shared(Arc::clone(bytes), all.start + range.start as u32..all.start + range.end as u32))
    }
}

impl<const SHORT: usize> Deref for Bytes<SHORT> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.0 {
            Form::Short { len, bytes } => &bytes[..usize::from(*len)],
            Form::Long(bytes) => bytes,
            Form::Shared(shared, range) => &shared.bytes[range.start as usize..range.end as usize],
        }
    }
}

impl<const SHORT: usize> From<&[u8]> for Bytes<SHORT> {
    fn from(text: &[u8]) -> Self {
        Bytes::short(text).unwrap_or_else(|| Bytes::long(text.into()))
    }
}

impl<const SHORT: usize> From<Vec<u8>> for Bytes<SHORT> {
    fn from(text: Vec<u8>) -> Self {
        Bytes::short(&text).unwrap_or_else(|| Bytes::long(text.into()))
    }
}

impl<const SHORT: usize> AsRef<[u8]> for Bytes<SHORT> {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl<const SHORT: usize> Borrow<[u8]> for Bytes<SHORT> {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl<const SHORT: usize> PartialEq for Bytes<SHORT> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<const SHORT: usize> Eq for Bytes<SHORT> {}

impl PartialOrd for Blob {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The order of slices. Short strings are compared as numbers, since comparisons are most of the
/// work of finding a key.
impl Ord for Blob {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let (Form::Short { len, bytes }, Form::Short { len: other_len, bytes: other_bytes }) =
            (&self.0, &other.0)
        else {
            return compare_slices(self, other);
        };
        // The bytes after a short text are 0. So a string sorts before its extensions, and only the
        // length separates `a` and `a\0`.
        let word = |bytes: &[u8]| bytes.first_chunk().map_or(0, |word| u64::from_be_bytes(*word));
        // The last two words overlap.
        for at in [0, 8, 14] {
            let (mine, theirs) = (word(&bytes[at..]), word(&other_bytes[at..]));
            if mine != theirs {
                return if mine < theirs { Ordering::Less } else { Ordering::Greater };
            }
        }
        len.cmp(other_len)
    }
}

/// A function of its own, so that the comparison of short strings is small enough to be inlined.
#[inline(never)]
fn compare_slices(a: &Blob, b: &Blob) -> Ordering {
    (**a).cmp(&**b)
}

impl<const SHORT: usize> Hash for Bytes<SHORT> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // A map can be searched by a slice, so both must have the same hash: see `Borrow`.
        (**self).hash(state);
    }
}

impl<const SHORT: usize> fmt::Debug for Bytes<SHORT> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        String::from_utf8_lossy(self).fmt(f)
    }
}

impl Default for Blob {
    fn default() -> Self {
        Blob::EMPTY
    }
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self)
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&[u8]>::deserialize(deserializer).map(Blob::from)
    }
}

impl<const SHORT: usize> Element for Bytes<SHORT> {
    fn shape(shape: &mut Shape) {
        // Both sizes have the same stored form, so they have one name.
        shape.name("Blob");
    }

    fn write(&self, out: &mut Output<'_>) {
        out.count(self.len());
        out.put(self);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let (len, mut bytes) = (input.number()?, [0; SHORT]);
        match u8::try_from(len).ok().zip(bytes.get_mut(..len)) {
            Some((len, text)) => input.fill(text).map(|()| Bytes(Form::Short { len, bytes })),
            None => input.bytes(len).map(Bytes::from),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_one_is_never_copied() {
        let text = vec![7; MIN_SHARED_BYTES];
        let place = text.as_ptr();
        let blob = Blob::from(text);
        assert_eq!([blob.clone().as_ptr(), blob.part(0..9).as_ptr()], [place; 2]);
    }

    #[test]
    fn short_ones_are_in_place() {
        assert_eq!((size_of::<Blob>(), size_of::<LongBlob>()), (24, 40));
        for len in 0..50 {
            let text: Vec<u8> = (0..len).collect();
            let blob = Blob::from(&text[..]);
            assert_eq!((&*blob, matches!(blob.0, Form::Short { .. })), (&text[..], len <= 22));
            assert_eq!(blob, Blob::from(text));
        }
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let texts =
                [(); 2].map(|()| (0..random.usize(..26)).map(|_| random.u8(..2)).collect::<Vec<u8>>());
            let [a, b] = texts.each_ref().map(|text| Blob::from(&text[..]));
            assert_eq!(a.cmp(&b), texts[0].cmp(&texts[1]), "{texts:?}");
        }
        assert!(Blob::EMPTY < Blob::from(&b"\0"[..]) && Blob::from(&b"a"[..]) < Blob::from(&b"aa"[..]));
    }
}
