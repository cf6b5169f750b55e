//! Changes within a large string. `SETBIT`, `SETRANGE` and `APPEND` write the pages that they touch, and
//! leave the text that was set.
//!
//! ```text
//! pages         [ 1 ]           [ 4 ]           [7]
//! text     [ 0    1    2    3 ]                          all other bytes are 0
//! ```
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | writes a page | writes another page | both pages |
//! | writes a page | writes the same page | the later one, by clock |
//! | appends `a` | appends `b` | one of them as a whole: that which ends in a further page, or else the later one |
//! | writes a page | sets or deletes the key | what the other node has left: a page applies only to the text that its writer has seen |

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use rejoin::causality::Ticks;
use rejoin::kernel::{DotMap, Newtype};
use rejoin::{LwwRegister, element};

use super::chunks::{CHUNK_BYTES, Written};
use super::{Blob, LargeText, StringValue, winner};

/// The maximum number of bytes of a string: as many as the indices of pages allow.
pub(crate) const MAX_STRING_BYTES: usize = PAGE_BYTES << u16::BITS;
/// The maximum length of a string that each change writes as a whole.
pub(super) const MAX_WHOLE_BYTES: usize = 4 * PAGE_BYTES;
pub(super) const PAGE_BYTES: usize = 1_024;

/// The pages, by the text to which they apply, and their index.
pub(crate) type Pages = DotMap<(Base, u16), LwwRegister<Page>>;

/// Names a text by its time and its fingerprint. Two nodes can set different texts at the same time.
pub(crate) type Base = (Ticks, u32);

element! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(crate) struct Page {
        bytes: Blob,
        /// The random name of the last append to this page, and of that to the page before; or 0. Of
        /// concurrent pages, readers choose the one that the next page follows, so appends never mix.
        append: u32,
        follows: u32,
    }
}

/// Bytes to write, with their offset.
pub(crate) type Patch<'a> = (usize, &'a [u8]);

/// Returns the most bytes that some patches of a string write beside their own.
pub(crate) fn rewritten_bytes(len: usize, patches: usize) -> usize {
    len.min(MAX_WHOLE_BYTES + patches * 2 * PAGE_BYTES)
}

pub(super) fn base_of(text: &LwwRegister<StringValue>) -> Option<Base> {
    let (time, text) = winner(text)?;
    Some((*time, text.bytes.fingerprint()))
}

/// A string as readers see it. Its length and its parts can be read without a copy of all of it.
#[derive(Default)]
pub(crate) struct Text<'a> {
    written: Written<'a>,
    /// `None` unless there is a page for this text.
    pages: Option<(&'a Pages, Base)>,
    len: usize,
}

impl<'a> Text<'a> {
    pub(super) fn plain(bytes: Cow<'a, [u8]>) -> Self {
        Text::unpaged(Written::Whole(bytes))
    }

    pub(super) fn unpaged(written: Written<'a>) -> Self {
        Text { len: written.len(), written, pages: None }
    }

    /// Returns a text with its pages; `None` if it has none.
    pub(super) fn paged(
        text: &'a LwwRegister<StringValue>,
        LargeText { chunks, pages }: &'a LargeText,
    ) -> Option<Self> {
        let base = base_of(Some(text).filter(|_| !pages.is_empty())?)?;
        let written = Written::new(&winner(text)?.1, Some(chunks));
        let ((_, index), last) = pages.range((base, 0)..=(base, u16::MAX)).next_back()?;
        let end = usize::from(*index) * PAGE_BYTES + last.get()?.bytes.len().min(PAGE_BYTES);
        Some(Text { len: written.len().max(end), written, pages: Some((pages, base)) })
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the bytes in a range, as far as there are any.
    pub(crate) fn get(&self, range: Range<usize>) -> Cow<'_, [u8]> {
        let (start, end) = (range.start.min(self.len), range.end.min(self.len));
        let set = self.written.get(start..end);
        if self.pages.is_none() || start == end {
            return set;
        }
        let mut found = set.into_owned();
        found.resize(end - start, 0);
        for (index, page) in self.pages(start / PAGE_BYTES, (end - 1) / PAGE_BYTES) {
            overlay(&mut found, start, (index * PAGE_BYTES, &page.bytes[..page.bytes.len().min(PAGE_BYTES)]));
        }
        found.into()
    }

    /// Returns all bytes in pieces. Without changed pages, none is copied.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = Cow<'_, [u8]>> {
        (0..self.len).step_by(CHUNK_BYTES).map(|at| self.get(at..at + CHUNK_BYTES))
    }

    pub(crate) fn into_bytes(self) -> Cow<'a, [u8]> {
        match self {
            Text { written: Written::Whole(bytes), pages: None, .. } => bytes,
            _ => self.get(0..self.len).into_owned().into(),
        }
    }

    /// Returns the pages from `last` down to `first`, with their indices.
    fn pages(&self, first: usize, last: usize) -> impl Iterator<Item = (usize, &'a Page)> {
        self.pages.into_iter().flat_map(move |(pages, base)| {
            // The choice among concurrent appends depends on the next page, and so on.
            let is_contested = |index: u16| {
                let mut appends =
                    pages.get(&(base, index)).into_iter().flat_map(|page| page.inner().values());
                appends.next().is_some_and(|(_, one)| appends.any(|(_, other)| other.append != one.append))
            };
            let end = (last as u16..u16::MAX).find(|index| !is_contested(*index)).unwrap_or(u16::MAX);
            let mut next = None;
            let all = pages.range((base, first as u16)..=(base, end)).rev();
            let chosen = all.filter_map(move |((_, index), register)| {
                let index = usize::from(*index);
                let rank = |(time, page): &&(Ticks, Page)| (next == Some((index + 1, page.append)), *time);
                let (_, page) = register.inner().values().max_by_key(rank)?;
                next = Some((index, page.follows));
                Some((index, page))
            });
            chosen.filter(move |(index, _)| *index <= last)
        })
    }

    /// Returns the length after some patches.
    pub(crate) fn len_with(&self, patches: &[Patch<'_>]) -> usize {
        patches.iter().map(|(at, bytes)| at.saturating_add(bytes.len())).fold(self.len, usize::max)
    }

    /// Returns all bytes after some patches.
    pub(super) fn patched(&self, patches: &[Patch<'_>]) -> Vec<u8> {
        let len = self.len_with(patches);
        let mut bytes = Vec::with_capacity(len);
        bytes.extend_from_slice(&self.get(0..self.len));
        bytes.resize(len, 0);
        patches.iter().for_each(|patch| overlay(&mut bytes, 0, *patch));
        bytes
    }

    /// Returns the pages that some patches change.
    pub(super) fn patched_pages(&self, patches: &[Patch<'_>]) -> impl Iterator<Item = (u16, Page)> + use<> {
        let (len, mut changed) = (self.len_with(patches), BTreeMap::new());
        for &(at, bytes) in patches.iter().filter(|(_, bytes)| !bytes.is_empty()) {
            let append = (at == self.len).then(|| fastrand::u32(1..));
            // An append writes the last page even if that is full, since another append may replace it.
            let first = at.saturating_sub(append.is_some().into()) / PAGE_BYTES;
            for index in first..=(at + bytes.len() - 1) / PAGE_BYTES {
                let start = index * PAGE_BYTES;
                let (page, own, follows) = changed.entry(index as u16).or_insert_with(|| {
                    let mut page = Vec::with_capacity(PAGE_BYTES.min(len - start));
                    page.extend_from_slice(&self.get(start..start + PAGE_BYTES));
                    page.resize(PAGE_BYTES.min(len - start), 0);
                    let old = self.pages(index, index).next();
                    let (append, follows) = old.map_or((0, 0), |(_, old)| (old.append, old.follows));
                    (page, append, follows)
                });
                overlay(page, start, (at, bytes));
                if let Some(append) = append {
                    (*own, *follows) = (append, if index > first { append } else { *follows });
                }
            }
        }
        let page =
            |(index, (bytes, append, follows))| (index, Page { bytes: Blob::from(bytes), append, follows });
        changed.into_iter().map(page)
    }
}

/// Copies the part of a patch that falls into some bytes, which begin at the offset `start`.
fn overlay(into: &mut [u8], start: usize, (at, bytes): Patch<'_>) {
    let (from, to) = (start.max(at), (start + into.len()).min(at + bytes.len()));
    if from < to {
        into[from - start..to - start].copy_from_slice(&bytes[from - at..to - at]);
    }
}
