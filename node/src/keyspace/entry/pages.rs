//! Changes within a large string or a bitmap. `SETBIT`, `SETRANGE` and `APPEND` write the pages that they touch, and
//! leave the text that was set. A string that is created by writing pages has a *blank* text.
//!
//! ```text
//! pages         [ 1 ]           [ 4 ]           [7]
//! text     [ 0    1    2    3 ]                          all other bytes are 0
//! ```
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | writes a page | writes another page | both pages |
//! | sets bits in a page | sets bits in the same page | the bits of both |
//! | changes a page otherwise | sets bits in the same page | the first one |
//! | changes a page otherwise | does the same | the later one, by clock |
//! | creates the string by writing pages | does the same | the pages of both, by the same rules |
//! | appends `a` | appends `b` | one of them as a whole: that which ends in a further page, or else the later one |
//! | writes a page | sets or deletes the key | what the other node has left: a page applies only to the text that its writer has seen |

mod store;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use rejoin::causality::Ticks;
use rejoin::kernel::Newtype;
use rejoin::{LwwRegister, element};
use smallvec::SmallVec;

use self::store::Choices;
pub(crate) use self::store::{PageMap, Pages};
use super::chunks::{CHUNK_BYTES, Written};
use super::{Blob, LargeText, StringValue, name_of, winner};

/// The maximum number of bytes of a string: as many as the indices of pages allow.
pub(crate) const MAX_STRING_BYTES: usize = PAGE_BYTES << u16::BITS;
/// The maximum length of a string without pages that each change writes as a whole.
pub(super) const MAX_WHOLE_BYTES: usize = 4 * PAGE_BYTES;
pub(super) const PAGE_BYTES: usize = 1_024;

/// Names a text by its [time](name_of) and its fingerprint. Two nodes can set different texts at the same time.
pub(crate) type Base = (Ticks, u32);

element! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(crate) struct Page {
        bytes: Blob,
        /// The random name of the last append to this page, and of that to the page before; or 0. Of
        /// concurrent pages, readers choose the one that the next page follows, so appends never mix.
        append: u32,
        follows: u32,
        /// The random name of the last write that did more than to set bits; or 0. Concurrent pages with
        /// one origin differ only in the bits that their writers have set, so readers see their union.
        origin: u32,
        /// The time of that write, unless it has written this page itself. The later origin wins. By their own
        /// times, two nodes that keep setting bits would never agree on one.
        origin_at: Option<Ticks>,
    }
}

/// A page as one node has written it, with its index and its time.
type PageVersion<'a> = (u16, &'a (Ticks, Page));

/// The smallest parts of a string that have a meaning for the writer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Granularity {
    Bytes,
    /// Single bits, which merge with those of other nodes. Even a short string gets pages for that.
    Bits,
}

impl Page {
    pub(crate) fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Returns true if the write of this page has done more than to set bits.
    pub(super) fn is_origin(&self) -> bool {
        self.origin != 0 && self.origin_at.is_none()
    }

    /// Returns the append to the page before that this one continues. Without one, a new page must not change the
    /// choice for that page.
    fn followed(&self) -> Option<u32> {
        (self.follows != 0).then_some(self.follows)
    }

    /// Returns the time of the origin, for a page that was written at `time`.
    fn origin_time(&self, time: Ticks) -> Option<Ticks> {
        if self.is_origin() { Some(time) } else { self.origin_at }
    }
}

/// Bytes to write, with their offset.
pub(crate) type Patch<'a> = (usize, &'a [u8]);

/// Returns the most bytes that some patches of a string write beside their own.
pub(crate) fn rewritten_bytes(len: usize, patches: usize) -> usize {
    len.min(MAX_WHOLE_BYTES + patches * 2 * PAGE_BYTES)
}

/// Returns the texts whose pages readers see, in order. There are several if nodes have created the string concurrently.
pub(super) fn bases_of(texts: &LwwRegister<StringValue>) -> SmallVec<Base, 1> {
    let base = |text: &(Ticks, StringValue)| (name_of(text), text.1.bytes.fingerprint());
    let mut bases = SmallVec::new();
    match winner(texts) {
        Some((_, text)) if text.is_blank() => {
            bases.extend(texts.inner().values().filter(|(_, text)| text.is_blank()).map(base));
            bases.sort_unstable();
            bases.dedup();
        }
        winner => bases.extend(winner.map(base)),
    }
    bases
}

/// Returns true if the versions of a page come from different appends.
fn is_contested(versions: &[PageVersion<'_>]) -> bool {
    versions.array_windows().any(|[a, b]| a.1.1.append != b.1.1.append)
}

/// Returns the one of a page's concurrent versions that wins. `followed` is the append that the next page continues.
fn choose<'a>(versions: &[PageVersion<'a>], followed: Option<u32>) -> Option<&'a (Ticks, Page)> {
    let all = versions.iter().map(|(_, version)| *version);
    all.max_by_key(|(time, page)| (followed == Some(page.append), page.origin_time(*time), page.origin))
}

/// Returns that version with the bits that others have set in it, and its time.
fn merge<'a>(versions: &[PageVersion<'a>], followed: Option<u32>) -> Option<(Ticks, Cow<'a, Page>)> {
    let (time, winner) = choose(versions, followed)?;
    if versions.len() == 1 {
        return Some((*time, Cow::Borrowed(winner)));
    }
    let mut bytes = Vec::new();
    for (_, (_, page)) in versions.iter().filter(|(_, (_, page))| page.origin == winner.origin) {
        bytes.resize(bytes.len().max(page.bytes.len().min(PAGE_BYTES)), 0);
        bytes.iter_mut().zip(page.bytes.iter()).for_each(|(byte, other)| *byte |= other);
    }
    Some((*time, Cow::Owned(Page { bytes: bytes.into(), ..*winner })))
}

/// A string as readers see it. Its length and its parts can be read without a copy of all of it.
#[derive(Default)]
pub(crate) struct Text<'a> {
    written: Written<'a>,
    /// `None` unless there is a page for this text.
    pages: Option<(&'a Pages, SmallVec<Base, 1>)>,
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
        let bases = bases_of((!pages.inner().is_empty()).then_some(text)?);
        let mut last = SmallVec::<PageVersion<'_>, 2>::new();
        for base in &bases {
            if let Some(((_, index), register)) =
                pages.inner().range((*base, 0)..=(*base, u16::MAX)).next_back()
            {
                last.extend(register.inner().values().map(|version| (*index, version)));
            }
        }
        let index = last.iter().map(|(index, _)| *index).max()?;
        last.retain(|(other, _)| *other == index);
        let end = usize::from(index) * PAGE_BYTES + merge(&last, None)?.1.bytes.len().min(PAGE_BYTES);
        let written = Written::new(&winner(text)?.1, Some(chunks));
        Some(Text { len: written.len().max(end), written, pages: Some((pages, bases)) })
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the number of texts under which a write may store each page.
    pub(crate) fn base_count(&self) -> usize {
        self.pages.as_ref().map_or(1, |(_, bases)| bases.len())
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
        self.for_each_page(start / PAGE_BYTES, (end - 1) / PAGE_BYTES, |index, _, page| {
            overlay(&mut found, start, (index * PAGE_BYTES, &page.bytes[..page.bytes.len().min(PAGE_BYTES)]));
        });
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

    /// Returns all versions of some pages, in the order of their indices.
    fn versions(&self, indices: RangeInclusive<u16>) -> SmallVec<PageVersion<'a>, 2> {
        let mut all = SmallVec::<PageVersion<'a>, 2>::new();
        let Some((pages, bases)) = &self.pages else { return all };
        for base in bases {
            for ((_, index), register) in
                pages.inner().range((*base, *indices.start())..=(*base, *indices.end()))
            {
                all.extend(register.inner().values().map(|version| (*index, version)));
            }
        }
        all.sort_by_key(|(index, _)| *index);
        all
    }

    /// Visits the pages from `last` down to `first`, with their indices and times.
    fn for_each_page(&self, first: usize, last: usize, mut visit: impl FnMut(usize, Ticks, &Page)) {
        let mut next = self.followed(last as u16).map(|append| (last + 1, append));
        for versions in self.versions(first as u16..=last as u16).chunk_by(|a, b| a.0 == b.0).rev() {
            let index = usize::from(versions[0].0);
            let followed = next.and_then(|(at, follows)| (at == index + 1).then_some(follows));
            let Some((time, page)) = merge(versions, followed) else { continue };
            next = page.followed().map(|append| (index, append));
            visit(index, time, &page);
        }
    }

    /// Returns the append to a page that the next one continues, if the page has concurrent appends. The choice for
    /// the next one may depend on a further one, and so on.
    fn followed(&self, index: u16) -> Option<u32> {
        let (pages, bases) = self.pages.as_ref().filter(|_| is_contested(&self.versions(index..=index)))?;
        pages.with_choices(bases, |Choices { known, changed }| {
            // Most writes leave the choices for the pages before them as they were.
            while let Some(at) = changed.pop_last() {
                known.remove(&at);
                let Some((before, old)) =
                    at.checked_sub(1).and_then(|before| Some((before, *known.get(&before)?)))
                else {
                    continue;
                };
                let winner = choose(&self.versions(at..=at), self.resolve(at, known));
                if winner.and_then(|(_, page)| page.followed()) != old {
                    known.extract_if(..=before, |_, _| true).for_each(drop);
                }
            }
            self.resolve(index, known)
        })
    }

    /// Does the same with the results that are known, and adds the new ones to them.
    fn resolve(&self, index: u16, known: &mut BTreeMap<u16, Option<u32>>) -> Option<u32> {
        let mut run = Vec::new();
        for at in index..=u16::MAX {
            let versions = self.versions(at..=at);
            let is_last = known.contains_key(&at) || !is_contested(&versions);
            run.push((at, versions));
            if is_last {
                break;
            }
        }
        let mut followed = None;
        for (at, versions) in run.iter().rev() {
            let winner = choose(versions, *known.entry(*at).or_insert(followed));
            followed = winner.and_then(|(_, page)| page.followed());
        }
        known[&index]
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
    pub(super) fn patched_pages(
        &self,
        patches: &[Patch<'_>],
        granularity: Granularity,
    ) -> impl Iterator<Item = (u16, Page)> + use<> {
        let (len, mut changed) = (self.len_with(patches), BTreeMap::new());
        for &(at, bytes) in patches.iter().filter(|(_, bytes)| !bytes.is_empty()) {
            let append = (granularity == Granularity::Bytes && at == self.len).then(|| fastrand::u32(1..));
            // An append writes the last page even if that is full, since another append may replace it.
            let first = at.saturating_sub(append.is_some().into()) / PAGE_BYTES;
            for index in first..=(at + bytes.len() - 1) / PAGE_BYTES {
                let start = index * PAGE_BYTES;
                let (new, page) = changed.entry(index as u16).or_insert_with(|| self.draft(index, len));
                let mut pairs =
                    new.iter().skip(at.saturating_sub(start)).zip(&bytes[start.saturating_sub(at)..]);
                if granularity == Granularity::Bytes || pairs.any(|(old, new)| old & !new != 0) {
                    (page.origin, page.origin_at) = (fastrand::u32(1..), None);
                }
                overlay(new, start, (at, bytes));
                if let Some(append) = append {
                    (page.append, page.follows) = (append, if index > first { append } else { page.follows });
                }
            }
        }
        changed.into_iter().map(|(index, (bytes, page))| (index, Page { bytes: bytes.into(), ..page }))
    }

    /// Returns the bytes of a page once the string has a length, and the page without them.
    fn draft(&self, index: usize, len: usize) -> (Vec<u8>, Page) {
        let start = index * PAGE_BYTES;
        let mut bytes = self.get(start..start + PAGE_BYTES).into_owned();
        bytes.resize(PAGE_BYTES.min(len - start), 0);
        let mut page = Page { bytes: Blob::EMPTY, append: 0, follows: 0, origin: 0, origin_at: None };
        self.for_each_page(index, index, |_, time, old| {
            page = Page { bytes: Blob::EMPTY, origin_at: old.origin_time(time), ..*old };
        });
        (bytes, page)
    }
}

/// Copies the part of a patch that falls into some bytes, which begin at the offset `start`.
fn overlay(into: &mut [u8], start: usize, (at, bytes): Patch<'_>) {
    let (from, to) = (start.max(at), (start + into.len()).min(at + bytes.len()));
    if from < to {
        into[from - start..to - start].copy_from_slice(&bytes[from - at..to - at]);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rejoin::Replica;

    use super::*;
    use crate::keyspace::entry::{Entry, NEVER, delete, patch, set};

    fn read(node: &Replica<Entry>) -> Vec<u8> {
        node.view().read().unwrap_or_default().into_owned()
    }

    fn set_bit(node: &mut Replica<Entry>, now: u64, bit: usize, is_one: bool) {
        let (old, mask) = (read(node).get(bit / 8).copied().unwrap_or(0), 0x80 >> (bit % 8));
        let new = if is_one { old | mask } else { old & !mask };
        node.edit_at(now, |entry| patch(entry, &[(bit / 8, &[new])], Granularity::Bits));
    }

    fn bitmap(bits: &BTreeSet<usize>) -> Vec<u8> {
        let mut bytes = vec![0; bits.last().map_or(0, |last| last / 8 + 1)];
        bits.iter().for_each(|bit| bytes[bit / 8] |= 0x80 >> (bit % 8));
        bytes
    }

    /// The oracle is a set that only grows.
    #[test]
    fn no_bit_that_was_set_is_lost() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let (mut first, mut bits) = (Replica::<Entry>::new(), BTreeSet::new());
            if random.bool() {
                bits.insert(100);
                first.edit_at(1, |entry| set(entry, StringValue::new(bitmap(&bits), NEVER)));
            }
            let mut nodes = [(); 3].map(|()| (first.fork(), bits.clone()));
            for step in 0..40 {
                let at = random.usize(..3);
                let [(node, bits), other] =
                    nodes.get_disjoint_mut([at, (at + random.usize(1..3)) % 3]).unwrap();
                if random.u8(..3) == 0 {
                    node.join_ref(other.0.state());
                    bits.extend(&other.1);
                } else {
                    let bit = random.usize(..[30, 9_000, 50_000][step % 3]);
                    set_bit(node, random.u64(2..5), bit, true);
                    bits.insert(bit);
                }
                assert!(read(node) == bitmap(bits), "seed {seed}");
            }
        }
    }

    #[test]
    fn a_write_changes_only_its_own_bytes_of_any_merged_string() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut nodes = [(); 3].map(|()| Replica::<Entry>::new());
            for now in 1..40 {
                let at = random.usize(..3);
                let [node, other] = nodes.get_disjoint_mut([at, (at + random.usize(1..3)) % 3]).unwrap();
                let mut expected = read(node);
                let (at, len, granularity) = match random.u8(..20) {
                    0..6 => (random.usize(..6) * 1_000, 1, Granularity::Bits),
                    6..9 => (random.usize(..6_000), random.usize(1..2_000), Granularity::Bytes),
                    9..11 => (expected.len(), random.usize(1..5_000), Granularity::Bytes),
                    11 => {
                        node.edit_at(now, delete);
                        continue;
                    }
                    _ => {
                        node.join_ref(other.state());
                        other.join_ref(node.state());
                        assert!(read(node) == read(other), "seed {seed}");
                        continue;
                    }
                };
                let bytes = vec![random.u8(..); len];
                node.edit_at(now, |entry| patch(entry, &[(at, &bytes)], granularity));
                expected.resize(expected.len().max(at + len), 0);
                expected[at..at + len].copy_from_slice(&bytes);
                assert!(read(node) == expected, "seed {seed}");
            }
        }
    }

    #[test]
    fn long_concurrent_appends_are_read_in_pieces_in_linear_time() {
        let work = |len: usize| {
            let [mut oslo, mut lima] = [(); 2].map(|()| Replica::<Entry>::new());
            oslo.edit_at(1, |entry| set(entry, StringValue::new(vec![1; MAX_WHOLE_BYTES], NEVER)));
            lima.join_ref(oslo.state());
            // The longer one wins, although it is the earlier one.
            for (node, byte, len) in [(&mut oslo, 2, len + 2), (&mut lima, 3, len)] {
                for at in (0..len).map(|n| MAX_WHOLE_BYTES + n * 700) {
                    node.edit_at(byte.into(), |entry| {
                        patch(entry, &[(at, &[byte; 700])], Granularity::Bytes)
                    });
                }
            }
            lima.join_ref(oslo.state());
            let copy = lima.fork();
            let (expected, [up, down]) =
                (read(&oslo), [&lima, &copy].map(|node| node.view().text().unwrap()));
            let starts = (0..expected.len()).step_by(PAGE_BYTES);
            let is_right = |text: &Text<'_>, at: usize| *text.get(at..at + 1) == expected[at..=at];
            let allocated = allocation_counter::measure(|| {
                assert!(starts.clone().all(|at| is_right(&up, at)));
                assert!(starts.rev().all(|at| is_right(&down, at)));
            });
            allocated.bytes_total
        };
        assert!(work(400) < 10 * work(50));
    }

    /// The oracle is a copy, which has no cache.
    #[test]
    fn kept_choices_stay_right_after_any_write_or_delta() {
        for seed in 0..300 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut nodes = [(); 3].map(|()| Replica::<Entry>::new());
            let mut deltas = Vec::new();
            for now in 1..60 {
                let node = &mut nodes[random.usize(..3)];
                let len = node.view().text().map_or(0, |text| text.len());
                let (at, size, granularity) = match random.u8(..10) {
                    0 => (random.usize(..len + 3_000), 1, Granularity::Bits),
                    1 => (random.usize(..=len), random.usize(1..2_000), Granularity::Bytes),
                    2..6 => (len, random.usize(1..5_000), Granularity::Bytes),
                    _ => (0, 0, Granularity::Bytes),
                };
                if size == 0 {
                    let arrived = deltas.iter().take(random.usize(..=deltas.len()));
                    arrived.cloned().for_each(|delta| _ = node.apply(delta));
                } else {
                    let bytes = vec![random.u8(..); size];
                    deltas.push(node.edit_at(now, |entry| patch(entry, &[(at, &bytes)], granularity)).delta);
                }
                let (expected, Some(text)) = (read(&node.fork()), node.view().text()) else { continue };
                for at in (random.usize(..=text.len())..text.len()).step_by(PAGE_BYTES) {
                    assert_eq!(*text.get(at..at + 1), expected[at..=at], "seed {seed}");
                }
            }
        }
    }

    #[test]
    fn a_read_within_concurrent_appends_stays_short_while_nodes_write() {
        let [mut oslo, mut lima] = [(); 2].map(|()| Replica::<Entry>::new());
        let append = |node: &mut Replica<Entry>, len| {
            let at = node.view().text().map_or(0, |text| text.len());
            node.edit_at(1, |entry| patch(entry, &[(at, &vec![1; len])], Granularity::Bytes)).delta
        };
        let (from_oslo, from_lima) = (append(&mut oslo, 500_000), append(&mut lima, 400_000));
        oslo.apply(from_lima);
        lima.apply(from_oslo);
        let work = [(); 4].map(|()| {
            lima.apply(append(&mut oslo, 100));
            oslo.apply(append(&mut lima, 100));
            oslo.apply(lima.edit_at(1, |entry| patch(entry, &[(399_000, b"x")], Granularity::Bytes)).delta);
            allocation_counter::measure(|| _ = oslo.view().text().unwrap().get(0..1)).bytes_total
        });
        assert!(work[0] > 20_000 && work[1..].iter().all(|bytes| *bytes < 5_000), "{work:?}");
    }

    #[test]
    fn bits_merge_again_once_their_writers_have_seen_a_cleared_one() {
        let mut oslo = Replica::<Entry>::new();
        set_bit(&mut oslo, 1, 0, true);
        let mut lima = oslo.fork();
        set_bit(&mut oslo, 2, 0, false);
        set_bit(&mut lima, 3, 1, true);
        // Each node writes again before the last write of the other one arrives.
        for bit in [2, 4, 6] {
            let (from_oslo, from_lima) = (oslo.state().clone(), lima.state().clone());
            set_bit(&mut oslo, 2 + bit as u64, bit, true);
            oslo.join_ref(&from_lima);
            lima.join_ref(&from_oslo);
            set_bit(&mut lima, 3 + bit as u64, bit + 1, true);
        }
        oslo.join_ref(lima.state());
        assert_eq!(read(&oslo), [0b0011_1111]);
    }

    #[test]
    fn a_deletion_spares_the_bits_of_a_creation_that_it_has_not_seen() {
        for times in [[1, 2], [2, 1]] {
            let [mut oslo, mut lima] = [(); 2].map(|()| Replica::<Entry>::new());
            set_bit(&mut oslo, times[0], 0, true);
            set_bit(&mut lima, times[1], 1, true);
            oslo.join_ref(lima.state());
            set_bit(&mut oslo, 3, 2, true);
            lima.edit_at(3, delete);
            oslo.join_ref(lima.state());
            assert!(read(&oslo)[0] >= 0x80);
        }
    }

    #[test]
    fn the_bits_of_a_deleted_string_do_not_return_in_a_new_one() {
        let mut oslo = Replica::<Entry>::new();
        set_bit(&mut oslo, 1, 0, true);
        let mut lima = oslo.fork();
        oslo.edit_at(2, delete);
        set_bit(&mut oslo, 3, 7, true);
        set_bit(&mut lima, 4, 1, true);
        oslo.join_ref(lima.state());
        assert_eq!(read(&oslo), [1]);
    }
}
