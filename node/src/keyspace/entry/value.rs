//! The value of a hash field, a list item or a stream entry. A large one is several facts of one register, since a
//! slice cannot end within a fact.
//!
//! ```text
//! facts    A7 [ 256 KiB ]   A8 [ 256 KiB ]   A9 [ 3 KiB ]      B4 [ 10 bytes ]
//!          a value that node A has written                     a concurrent one
//! ```
//!
//! A full chunk is continued by the next fact, so the last one is shorter, and may be empty. One transaction writes all of
//! them, so they have consecutive dots and are removed together. Small values need no mark, and no memory for one.

use std::borrow::Cow;
use std::slice;

use super::Blob;
use super::chunks::CHUNK_BYTES;

/// A value as readers see it. Its length and its chunks can be read without a copy.
pub(crate) enum Value<'a> {
    Borrowed(&'a Blob),
    Owned(Blob),
    Chunked(Vec<Blob>),
}

impl<'a> Value<'a> {
    /// Returns the latest value in the facts of a register, with its time; of equally late ones, the last.
    #[inline]
    pub(super) fn latest<T: Ord>(
        mut facts: impl ExactSizeIterator<Item = (T, &'a Blob)>,
    ) -> Option<(T, Self)> {
        if facts.len() > 1 {
            return Value::latest_of_several(facts);
        }
        facts.next().map(|(time, bytes)| (time, Value::Borrowed(bytes)))
    }

    #[cold]
    fn latest_of_several<T: Ord>(facts: impl Iterator<Item = (T, &'a Blob)>) -> Option<(T, Self)> {
        let mut full = Vec::new();
        let values = facts.filter_map(|(time, bytes)| {
            if full.is_empty() && bytes.len() != CHUNK_BYTES {
                return Some((time, Value::Borrowed(bytes)));
            }
            full.push(bytes.clone());
            (bytes.len() != CHUNK_BYTES).then(|| (time, Value::Chunked(std::mem::take(&mut full))))
        });
        values.max_by(|(one, _), (other, _)| one.cmp(other))
    }

    /// Returns the bytes, unless they are in several chunks.
    #[inline]
    pub(crate) fn whole(&self) -> Option<&[u8]> {
        match self {
            Value::Borrowed(bytes) => Some(bytes),
            Value::Owned(bytes) => Some(bytes),
            Value::Chunked(_) => None,
        }
    }

    pub(crate) fn chunks(&self) -> &[Blob] {
        match self {
            Value::Borrowed(bytes) => slice::from_ref(bytes),
            Value::Owned(bytes) => slice::from_ref(bytes),
            Value::Chunked(chunks) => chunks,
        }
    }

    /// Returns the first chunk. That is all of a number.
    #[inline]
    pub(crate) fn start(&self) -> &[u8] {
        &self.chunks()[0]
    }

    pub(crate) fn len(&self) -> usize {
        self.chunks().iter().map(|chunk| chunk.len()).sum()
    }

    /// Returns all bytes. They are copied if there are several chunks.
    #[inline]
    pub(crate) fn into_bytes(self) -> Cow<'a, [u8]> {
        if let Value::Borrowed(bytes) = self { Cow::Borrowed(bytes) } else { self.chunks().concat().into() }
    }

    pub(crate) fn into_blob(self) -> Blob {
        if let [bytes] = self.chunks() { bytes.clone() } else { self.chunks().concat().into() }
    }

    /// Returns the value with shares in its chunks.
    #[inline]
    pub(crate) fn into_owned(self) -> Value<'static> {
        match self {
            Value::Borrowed(bytes) => Value::Owned(bytes.clone()),
            Value::Owned(bytes) => Value::Owned(bytes),
            Value::Chunked(chunks) => Value::Chunked(chunks),
        }
    }

    /// Returns the first chunk, which replaces the facts of a register, and the chunks to add beside it.
    #[inline]
    pub(super) fn into_facts(self) -> (Blob, Vec<Blob>) {
        match self {
            Value::Borrowed(bytes) => (bytes.clone(), Vec::new()),
            Value::Owned(bytes) => (bytes, Vec::new()),
            Value::Chunked(mut chunks) => (chunks.remove(0), chunks),
        }
    }
}

impl Default for Value<'_> {
    fn default() -> Self {
        Value::Owned(Blob::EMPTY)
    }
}

impl<T: Into<Blob>> From<T> for Value<'_> {
    #[inline]
    fn from(bytes: T) -> Self {
        let bytes: Blob = bytes.into();
        if bytes.len() < CHUNK_BYTES { Value::Owned(bytes) } else { Value::Chunked(split(&bytes)) }
    }
}

impl PartialEq<[u8]> for Value<'_> {
    #[inline]
    fn eq(&self, bytes: &[u8]) -> bool {
        let mut parts = self.chunks().iter().zip(bytes.chunks(CHUNK_BYTES));
        self.len() == bytes.len() && parts.all(|(chunk, part)| **chunk == *part)
    }
}

#[cold]
fn split(bytes: &Blob) -> Vec<Blob> {
    (0..=bytes.len())
        .step_by(CHUNK_BYTES)
        .map(|at| bytes.part(at..bytes.len().min(at + CHUNK_BYTES)))
        .collect()
}

#[cfg(test)]
mod tests {
    use rejoin::Replica;
    use rejoin::kernel::DotMap;

    use super::*;
    use crate::keyspace::entry::stream::{Body, Id};
    use crate::keyspace::entry::{Collections, Item, ListPosition, add, edit_stream, set_field};
    use crate::keyspace::members::NodeId;

    type Keys = DotMap<u8, Collections>;

    const LENGTHS: [usize; 6] =
        [0, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 2 * CHUNK_BYTES, 3 * CHUNK_BYTES + 5];

    fn bytes(period: u8, len: usize) -> Vec<u8> {
        (0..period).collect::<Vec<_>>().repeat(len / usize::from(period) + 1)[..len].into()
    }

    /// Writes a field, an item and an entry of a stream.
    fn write(keys: &mut Replica<Keys>, now: u64, bytes: &[u8]) {
        keys.edit_at(now, |keys| {
            let parts = &mut keys.entry(0);
            set_field(&mut parts.hash, b"f", bytes);
            Item::set(parts.list.entry(place()), bytes.into(), now);
            edit_stream(parts, |stream| Body::set(stream.logs.entry(NodeId(1)).entry(Id::MAX), bytes.into()));
        });
    }

    fn place() -> ListPosition {
        static PLACE: std::sync::LazyLock<ListPosition> =
            std::sync::LazyLock::new(|| ListPosition::between(None, None));
        PLACE.clone()
    }

    fn read(keys: &Keys) -> [Vec<u8>; 3] {
        let parts = keys.get(&0).unwrap();
        let body = parts.rare.get().unwrap().stream.get().unwrap().get(Id::MAX).next().unwrap().body.peek();
        let (field, item) = (parts.hash.get(&b"f"[..]).unwrap(), parts.list.get(&place()).unwrap());
        [field.value(), item.value(), body.block()].map(|value| value.into_bytes().into())
    }

    #[test]
    fn no_slice_has_all_of_a_large_value() {
        let mut keys = Replica::<Keys>::new();
        keys.use_slices(1_000);
        write(&mut keys, 1, &bytes(251, 4 * CHUNK_BYTES));
        let mut snapshot = keys.snapshot().unwrap();
        let slices: Vec<_> = std::iter::from_fn(|| keys.next_slice(&mut snapshot)).collect();
        assert!(slices.iter().all(|slice| slice.len() < CHUNK_BYTES + 1_000));
        assert!(read(&rejoin::Causal::from_slices(slices).unwrap()) == read(&keys));
    }

    #[test]
    fn the_later_of_concurrent_values_is_read_whole() {
        for (first, second) in LENGTHS.iter().flat_map(|first| LENGTHS.map(|second| (*first, second))) {
            let [mut oslo, mut lima] = [(); 2].map(|()| Replica::<Keys>::new());
            write(&mut oslo, 1, &bytes(7, first));
            lima.join_ref(oslo.state());
            let (earlier, later) = (bytes(251, first), bytes(241, second));
            write(&mut oslo, 2_000, &earlier);
            write(&mut lima, 3_000, &later);
            oslo.join_ref(lima.state());
            lima.join_ref(oslo.state());
            let [field, item, entry] = read(&oslo);
            assert!(
                field == later && item == later && (entry == earlier || entry == later),
                "{first} {second}"
            );
            assert!(read(&lima) == read(&oslo));
        }
    }

    #[test]
    fn a_value_equals_only_its_bytes() {
        for len in LENGTHS {
            let value = Value::from(bytes(251, len));
            assert!(LENGTHS.iter().all(|other| (value == *bytes(251, *other)) == (*other == len)));
            assert!(value.len() == len && (len == 0 || value != *bytes(241, len)));
        }
    }

    #[test]
    fn a_last_chunk_of_digits_is_no_number() {
        let (mut keys, text) = (Replica::<Keys>::new(), [bytes(251, CHUNK_BYTES), b"5".into()].concat());
        write(&mut keys, 1, &text);
        keys.edit(|keys| keys.entry(0).hash.entry(b"f"[..].into()).added.edit(|added| add(added, 1, None)));
        let field = keys.get(&0).unwrap().hash.get(&b"f"[..]).unwrap();
        assert!(field.whole().is_none() && field.value() == *text);
    }
}
