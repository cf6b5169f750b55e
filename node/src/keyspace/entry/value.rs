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

use super::Blob;
use super::chunks::CHUNK_BYTES;

/// A value as readers see it. Its length and its chunks can be read without a copy.
#[derive(Default)]
pub(crate) struct Value<'a> {
    full: Vec<Blob>,
    last: Cow<'a, Blob>,
}

impl<'a> Value<'a> {
    /// Returns the latest value in the facts of a register, with its time; of equally late ones, the last.
    #[inline]
    pub(super) fn latest<T: Ord>(
        mut facts: impl ExactSizeIterator<Item = (T, &'a Blob)>,
    ) -> Option<(T, Self)> {
        let value = |full, last| Value { full, last: Cow::Borrowed(last) };
        if facts.len() == 1 {
            return facts.next().map(|(time, bytes)| (time, value(Vec::new(), bytes)));
        }
        let (mut full, mut latest) = (Vec::new(), None);
        for (time, bytes) in facts {
            if bytes.len() == CHUNK_BYTES {
                full.push(bytes.clone());
            } else if latest.as_ref().is_none_or(|(other, _)| time >= *other) {
                latest = Some((time, value(std::mem::take(&mut full), bytes)));
            } else {
                full.clear();
            }
        }
        latest
    }

    pub(crate) fn len(&self) -> usize {
        self.full.len() * CHUNK_BYTES + self.last.len()
    }

    pub(crate) fn is_chunked(&self) -> bool {
        !self.full.is_empty()
    }

    pub(crate) fn chunks(&self) -> impl Iterator<Item = &Blob> {
        self.full.iter().chain([&*self.last])
    }

    /// Returns the first chunk. That is all of a number.
    pub(crate) fn start(&self) -> &[u8] {
        self.full.first().map_or(&*self.last, |chunk| chunk)
    }

    /// Returns all bytes. They are copied if there are several chunks.
    pub(crate) fn into_bytes(self) -> Cow<'a, [u8]> {
        match self.last {
            Cow::Borrowed(bytes) if !self.is_chunked() => Cow::Borrowed(bytes),
            _ => self.concat().into(),
        }
    }

    pub(crate) fn into_blob(self) -> Blob {
        if self.is_chunked() { self.concat().into() } else { self.last.into_owned() }
    }

    /// Returns the value with shares in its chunks.
    pub(crate) fn into_owned(self) -> Value<'static> {
        Value { full: self.full, last: Cow::Owned(self.last.into_owned()) }
    }

    /// Returns the first chunk, which replaces the facts of a register, and the chunks to add beside it.
    #[inline]
    pub(super) fn into_facts(self) -> (Blob, impl Iterator<Item = Blob>) {
        let mut chunks = self.full.into_iter().chain([self.last.into_owned()]);
        (chunks.next().unwrap_or_default(), chunks)
    }

    fn concat(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.len());
        self.chunks().for_each(|chunk| bytes.extend_from_slice(chunk));
        bytes
    }
}

impl<T: Into<Blob>> From<T> for Value<'_> {
    #[inline]
    fn from(bytes: T) -> Self {
        let bytes: Blob = bytes.into();
        if bytes.len() < CHUNK_BYTES {
            return Value { full: Vec::new(), last: Cow::Owned(bytes) };
        }
        let chunk =
            |index: usize| bytes.part(index * CHUNK_BYTES..bytes.len().min((index + 1) * CHUNK_BYTES));
        let count = bytes.len() / CHUNK_BYTES;
        Value { full: (0..count).map(chunk).collect(), last: Cow::Owned(chunk(count)) }
    }
}

impl PartialEq<[u8]> for Value<'_> {
    #[inline]
    fn eq(&self, bytes: &[u8]) -> bool {
        let Some((full, last)) = bytes.split_at_checked(self.full.len() * CHUNK_BYTES) else { return false };
        **self.last == *last && self.full.iter().map(|chunk| &chunk[..]).eq(full.chunks(CHUNK_BYTES))
    }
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
        let body = parts.rare.get().unwrap().stream.get().unwrap().get(Id::MAX).unwrap().body.peek();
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
