//! A very large string is stored in chunks. A slice cannot end within a fact, so a single one with
//! 64 MiB would pause the event loop in each snapshot and each transfer.
//!
//! ```text
//! text     [ a random id, and the length ]
//! chunks   [ (id, 0) ] [ (id, 1) ] [ (id, 2) ]
//! ```
//!
//! One transaction writes all of them. Concurrent texts have chunks of their own, so they never mix.

use std::borrow::Cow;
use std::ops::Range;

use rejoin::kernel::{DotMap, Handle};
use rejoin::{Codec, LwwRegister};

use super::{CHUNKED, Entry, LongBlob, StringValue};

pub(super) const CHUNK_BYTES: usize = 256 << 10;
/// The lengths of the texts that have chunks, up to the longest one that a client can write.
const MIN_CHUNKED_BYTES: usize = 2 * CHUNK_BYTES + 1;
const MAX_CHUNKED_BYTES: usize = 256 * CHUNK_BYTES;

/// The chunks, by the id of their text, and their index.
pub(crate) type Chunks = DotMap<(u64, u16), LwwRegister<LongBlob>>;

/// The bytes of a text that was set, without its changed pages.
pub(super) enum Written<'a> {
    Whole(Cow<'a, [u8]>),
    Chunked { chunks: Option<&'a Chunks>, id: u64, len: usize },
}

impl<'a> Written<'a> {
    pub(super) fn new(text: &'a StringValue, chunks: Option<&'a Chunks>) -> Self {
        if !text.is_chunked() {
            return Written::Whole(Cow::Borrowed(text.base()));
        }
        let (id, len) = <(u64, u32)>::decode(&text.bytes).unwrap_or_default();
        Written::Chunked { chunks, id, len: MAX_CHUNKED_BYTES.min(len as usize) }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Written::Whole(bytes) => bytes.len(),
            Written::Chunked { len, .. } => *len,
        }
    }

    /// Returns the bytes in a range, as far as there are any. They are copied if they span several chunks.
    pub(super) fn get(&self, range: Range<usize>) -> Cow<'_, [u8]> {
        let (start, end) = (range.start.min(self.len()), range.end.min(self.len()));
        let (chunks, id) = match self {
            Written::Whole(bytes) => return bytes[start..end].into(),
            Written::Chunked { chunks, id, .. } => (*chunks, *id),
        };
        let part = |index: usize| {
            let (chunk, at) = (chunks?.get(&(id, index as u16))?.get()?, index * CHUNK_BYTES);
            chunk.get(start.saturating_sub(at)..CHUNK_BYTES.min(end - at))
        };
        let indices = start / CHUNK_BYTES..end.div_ceil(CHUNK_BYTES);
        if indices.len() == 1
            && let Some(part) = part(indices.start)
        {
            return part.into();
        }
        let mut found = Vec::with_capacity(end - start);
        for index in indices {
            found.extend_from_slice(part(index).unwrap_or_default());
            // A write with a forged token may have removed a chunk.
            found.resize(end.min((index + 1) * CHUNK_BYTES) - start, 0);
        }
        found.into()
    }
}

impl Default for Written<'_> {
    fn default() -> Self {
        Written::Whole(Cow::default())
    }
}

/// Writes a text in place of the former one. The caller has removed its chunks.
#[inline]
pub(super) fn write_text(entry: &mut Handle<'_, Entry>, text: StringValue) {
    let is_large = (MIN_CHUNKED_BYTES..=MAX_CHUNKED_BYTES).contains(&text.bytes.len());
    let text = if is_large { write_chunks(entry, &text) } else { text };
    entry.text.edit(|register| register.set(text));
}

/// Returns the text that stands for the chunks.
fn write_chunks(entry: &mut Handle<'_, Entry>, StringValue { bytes, terms }: &StringValue) -> StringValue {
    let id = fastrand::u64(..);
    entry.more.edit(|more| {
        more.large.edit(|large| {
            for (index, at) in (0..).zip((0..bytes.len()).step_by(CHUNK_BYTES)) {
                large.chunks.entry((id, index)).set(bytes.part(at..bytes.len().min(at + CHUNK_BYTES)));
            }
        });
    });
    StringValue { bytes: (id, bytes.len() as u32).encode().into(), terms: terms | CHUNKED }
}

#[cfg(test)]
mod tests {
    use rejoin::Replica;
    use rejoin::kernel::Newtype;

    use super::*;
    use crate::keyspace::entry::pages::Granularity;
    use crate::keyspace::entry::{Keys, NEVER, View, delete, patch, rewrite, set};

    const LEN: usize = 3 * CHUNK_BYTES + 5;

    fn bytes(period: u8) -> Vec<u8> {
        (0..period).collect::<Vec<_>>().repeat(LEN / usize::from(period) + 1)[..LEN].into()
    }

    fn write(keys: &mut Replica<Keys>, now: u64, write: impl FnOnce(&mut Handle<'_, Entry>)) {
        keys.edit_at(now, |keys| write(&mut keys.entry(b"k"[..].into())));
    }

    fn view(keys: &Replica<Keys>) -> View<'_> {
        keys.get(&b"k"[..]).unwrap().get().view()
    }

    #[test]
    fn no_slice_has_all_of_a_large_string() {
        let mut keys = Replica::<Keys>::new();
        keys.use_slices(1_000);
        write(&mut keys, 1, |entry| set(entry, StringValue::new(bytes(251), 9_000).file()));
        let mut snapshot = keys.snapshot().unwrap();
        let slices: Vec<_> = std::iter::from_fn(|| keys.next_slice(&mut snapshot)).collect();
        assert!(slices.iter().all(|slice| slice.len() < CHUNK_BYTES + 1_000));
        assert!(rejoin::Causal::from_slices(slices).unwrap() == *keys.state());
        let view = view(&keys);
        assert!(view.read().unwrap() == bytes(251) && view.is_file() && view.is_plain());
        assert_eq!((view.expires_at(), view.whole()), (9_000, None));
    }

    #[test]
    fn each_range_is_read_with_its_changed_pages() {
        let (mut keys, mut expected) = (Replica::<Keys>::new(), bytes(251));
        write(&mut keys, 1, |entry| set(entry, StringValue::new(&b"a"[..], 9_000)));
        write(&mut keys, 2, |entry| rewrite(entry, bytes(251)));
        for at in [CHUNK_BYTES - 2, LEN - 1, 0] {
            let text = view(&keys).text().unwrap();
            let ends = [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, 2 * CHUNK_BYTES + 1, LEN, expected.len()];
            for range in ends.iter().flat_map(|start| ends.map(|end| *start..end.max(*start))) {
                assert!(*text.get(range.clone()) == expected[range.clone()], "{range:?}");
            }
            assert!(text.pieces().collect::<Vec<_>>().concat() == expected);
            write(&mut keys, 3, |entry| patch(entry, &[(at, b"four")], Granularity::Bytes));
            expected.splice(at..expected.len().min(at + 4), *b"four");
        }
        assert_eq!(view(&keys).expires_at(), 9_000);
    }

    #[test]
    fn a_page_does_not_apply_to_another_text_of_the_same_time_and_length() {
        for (len, patches_first) in [(8_192, true), (8_192, false), (LEN, true), (LEN, false)] {
            let [mut oslo, mut lima] = [(); 2].map(|()| Replica::<Keys>::new());
            write(&mut oslo, 1, |entry| set(entry, StringValue::new(vec![b'a'; len], NEVER)));
            write(&mut lima, 1, |entry| set(entry, StringValue::new(vec![b'b'; len], NEVER)));
            write(if patches_first { &mut oslo } else { &mut lima }, 2, |entry| {
                patch(entry, &[(0, b"!")], Granularity::Bytes)
            });
            oslo.join_ref(lima.state());
            let text = view(&oslo).read().unwrap();
            assert_eq!(text[1], text[len - 1]);
        }
    }

    #[test]
    fn concurrent_large_strings_stay_apart_and_are_deleted_together() {
        let [mut oslo, mut lima] = [(); 2].map(|()| Replica::<Keys>::new());
        write(&mut oslo, 1, |entry| set(entry, StringValue::new(bytes(251), NEVER)));
        write(&mut lima, 1, |entry| set(entry, StringValue::new(bytes(241), NEVER)));
        oslo.join_ref(lima.state());
        let texts = oslo.get(&b"k"[..]).unwrap().get().text.get().unwrap().inner().values();
        let mut siblings: Vec<_> = texts.map(|(_, text)| view(&oslo).sibling(text).into_bytes()).collect();
        siblings.sort();
        assert!(siblings == [bytes(241), bytes(251)] && siblings.contains(&view(&oslo).read().unwrap()));
        write(&mut oslo, 2, delete);
        assert!(oslo.is_empty());
    }
}
