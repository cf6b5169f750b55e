//! The value of a key.
//!
//! ```text
//! Entry   three pointers, in the tree of the keys, unless it is packed. A part takes memory only if it is used:
//!   text     64 bytes   the latest SET, with its expiry
//!   extras   48 bytes   numbers that were added, and the expiry that EXPIRE has set or the time of creation
//!   more     96 bytes   the members of a set, a hash, a list or a sorted set, or the parts of a large text
//! ```
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | `SET k a` | `SET k b` | the later one, by clock |
//! | `SET k 100` | `INCRBY k 5` | 105 |
//! | `INCRBY k 1` | `INCRBY k 2` | 3 more |
//! | `DEL k` | `INCR k`, `HSET k f v`, `SADD k m` | what the other node has written |

mod chunks;
mod deadline;
pub(crate) mod decimal;
pub(crate) mod hyperloglog;
mod item;
mod list_position;
mod number;
pub(crate) mod pages;
mod parts;
pub(crate) mod registers;
mod sorted;
pub(crate) mod stream;
mod value;
mod write;

use std::borrow::Cow;
use std::ops::Bound;

use rejoin::causality::Ticks;
use rejoin::codec::Packed;
use rejoin::kernel::{Boxed, DotMap, Handle, Newtype};
use rejoin::{Counter, DotStore, Edit, LwwRegister, MvRegister, OrSet, element, record};

use self::chunks::{Chunks, Written};
use self::deadline::Deadline;
pub(crate) use self::deadline::{
    EVICTED_AT, begin, begin_without_expiry, expire, expire_for_eviction, repeat_expiry,
};
use self::decimal::{float, integer, is_fine, text_of};
use self::hyperloglog::Register;
pub(crate) use self::item::Item;
pub(crate) use self::list_position::ListPosition;
use self::number::Addend;
pub(crate) use self::number::Number;
use self::pages::{Base, PageMap, Pages, Text};
pub(crate) use self::parts::Part;
use self::parts::Parts;
use self::registers::{Registers, Sketch};
pub(crate) use self::sorted::Sorted;
use self::stream::Stream;
pub(crate) use self::value::Value;
pub(crate) use self::write::{
    add, clear, clear_increments, clear_text, copy, delete, edit_stream, has_new_increments,
    incremented_members, patch, raise_registers, rewrite, rewrite_text, set, set_text,
};
pub(crate) use super::blob::{Blob, LongBlob};
use super::members::Members;

/// All keys of a shard.
pub(crate) type Keys = DotMap<Blob, Packed<Entry>>;

record! {
    /// The value of a key.
    #[derive(Clone, Debug, Codec, Observe)]
    pub(crate) struct Entry {
        pub(crate) text: Boxed<LwwRegister<StringValue>>,
        pub(crate) extras: Boxed<Extras>,
        pub(crate) more: Boxed<Collections>,
    }

    /// The small parts beside a text. A counter has no others.
    #[derive(Clone, Debug, Codec, Observe)]
    pub(crate) struct Extras {
        pub(crate) added: Added,
        /// The [expiries](deadline) that were set without a text.
        #[serde(rename = "until")]
        pub(crate) expires_at: MvRegister<Deadline>,
    }

    /// The parts with keys of their own.
    #[derive(Clone, Debug, Codec, Observe)]
    pub(crate) struct Collections {
        pub(crate) set: OrSet<Blob>,
        pub(crate) hash: DotMap<Blob, Field>,
        pub(crate) list: DotMap<ListPosition, Item>,
        /// The members of a sorted set, with their scores.
        pub(crate) sorted: Boxed<Sorted>,
        pub(crate) large: Boxed<LargeText>,
        pub(crate) rare: Boxed<Rare>,
    }

    /// The parts that few entries have. A further one costs the other entries neither memory nor time.
    #[derive(Clone, Debug, Codec, Observe)]
    pub(crate) struct Rare {
        pub(crate) registers: Registers,
        /// The nodes of the store, in one entry of the cluster's replica.
        pub(crate) members: Boxed<DotMap<(), Members>>,
        pub(crate) stream: Boxed<Stream>,
        pub(crate) object: Boxed<LwwRegister<Blob>>,
    }

    /// The parts of a large text: the chunks that were set, and the pages that were changed since.
    #[derive(Clone, Debug, Codec, Observe)]
    pub(crate) struct LargeText {
        pub(crate) chunks: Chunks,
        pub(crate) pages: Pages,
    }

    /// The numbers that were added to a text, or to nothing.
    #[derive(Clone, Debug, Codec, Observe)]
    pub(crate) struct Added {
        pub(crate) whole: Counter,
        pub(crate) parts: Boxed<Parts>,
    }

    /// A value in a hash, or the score of a member.
    #[derive(Clone, Debug, Codec, Observe)]
    pub(crate) struct Field {
        pub(crate) text: LwwRegister<Blob>,
        pub(crate) added: Boxed<Added>,
    }
}

element! {
    /// A text that was set.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(crate) struct StringValue {
        /// The text. In an entry they may stand for its [`chunks`] or [`registers`]: read those with a [`View`].
        pub(crate) bytes: LongBlob,
        /// The expiry in milliseconds since the Unix epoch, shifted left by one bit; 0 if there is
        /// none. The lowest bit marks a JSON value other than a string, the highest one a file, and the
        /// next one chunks.
        terms: u64,
    }
}

/// The maximum number of members of a [packed](super::packing) value. Unpacking takes a step for each.
const MAX_PACKED_MEMBERS: usize = 16;
/// The expiry of keys that do not expire.
pub(crate) const NEVER: u64 = u64::MAX;
/// The latest possible expiry. It leaves room for the three marks in [`StringValue`].
pub(crate) const LATEST: u64 = u64::MAX >> 3;
/// The bits that mark a file and a text with chunks in [`StringValue`].
const FILE: u64 = 1 << 63;
const CHUNKED: u64 = 1 << 62;
/// The terms of a text that continues an earlier value, whose expiries still apply. No file is JSON.
/// In place of an expiry it has the time of the `SET` that has begun that value, or 0, shifted left by two bits.
const CONTINUED: u64 = FILE | 1;
/// The terms of a text that no client has given: one that `PFADD` has created, or a blank one. A continued text leaves
/// that bit free. The further bits are a random nonce, for the text's [name](name_of).
const CREATED: u64 = CONTINUED | 2;
const BLANK: u64 = CREATED | 4;
const NONCE_SHIFT: u32 = 3;
const NONCE_MASK: u64 = (1 << 24) - 1;

impl StringValue {
    /// Creates a text that expires at a time before [`LATEST`], or [`NEVER`].
    pub(crate) fn new(bytes: impl Into<LongBlob>, expires_at: u64) -> Self {
        StringValue { bytes: bytes.into(), terms: if expires_at == NEVER { 0 } else { expires_at << 1 } }
    }

    /// Takes the expiry for a duration, and lets it begin at `now`.
    pub(crate) fn counted_from(self, now: u64) -> Self {
        StringValue { terms: self.terms + if self.expires_at() == NEVER { 0 } else { now << 1 }, ..self }
    }

    /// Marks the text as a JSON value other than a string.
    pub(crate) fn json(self) -> Self {
        StringValue { terms: self.terms | 1, ..self }
    }

    /// Marks the text as a file, which HTTP clients receive byte by byte as it was stored.
    pub(crate) fn file(self) -> Self {
        StringValue { terms: self.terms | FILE, ..self }
    }

    pub(crate) fn is_json(&self) -> bool {
        self.terms & CONTINUED == 1
    }

    pub(crate) fn is_file(&self) -> bool {
        self.terms & CONTINUED == FILE
    }

    /// Returns the text of a new HyperLogLog, with its first registers in order. No client has set it, so it
    /// loses against each concurrent text, and cancels no concurrent expiry.
    pub(crate) fn implicit(registers: &[Register]) -> Self {
        StringValue::created(hyperloglog::list(registers.iter().copied()), CREATED)
    }

    fn created(bytes: LongBlob, terms: u64) -> Self {
        StringValue { bytes, terms: terms | fastrand::u64(..=NONCE_MASK) << NONCE_SHIFT }
    }

    fn is_created(&self) -> bool {
        self.terms & CREATED == CREATED
    }

    fn is_implicit(&self) -> bool {
        self.terms & BLANK == CREATED
    }

    /// Returns true if the text only stands for a string that was created by writing [`pages`].
    pub(crate) fn is_blank(&self) -> bool {
        self.terms & BLANK == BLANK && self.bytes.is_empty()
    }

    /// Returns true if the text has begun a value with an expiry of its own, as that of a `SET` does.
    fn is_set(&self) -> bool {
        self.terms & CONTINUED != CONTINUED
    }

    /// Returns the time of the `SET` that has begun the value of a text which was written at `time`; 0 if none has.
    fn set_at(&self, time: Ticks) -> u64 {
        match () {
            () if self.is_set() => time.millis(),
            () if self.is_created() => 0,
            () => (self.terms & !(CONTINUED | CHUNKED)) >> 2,
        }
    }

    /// Returns the bytes without the registers of an implicit text.
    fn base(&self) -> &[u8] {
        if self.is_implicit() { hyperloglog::EMPTY } else { &self.bytes }
    }

    fn is_chunked(&self) -> bool {
        self.terms & CHUNKED != 0
    }

    pub(crate) fn expires_at(&self) -> u64 {
        let expires_at = self.terms >> 1 & LATEST;
        if expires_at == 0 || !self.is_set() { NEVER } else { expires_at }
    }
}

/// Returns the name by which pages and registers refer to a text. Its time alone would not do: another node may create
/// the key again at the same time, and the parts of the deleted value would apply to that.
fn name_of((time, text): &(Ticks, StringValue)) -> Ticks {
    let nonce = if text.is_created() { text.terms >> NONCE_SHIFT & NONCE_MASK } else { 0 };
    Ticks::new(time.get() ^ nonce).unwrap_or(*time)
}

/// Returns the one of concurrent texts that readers see, with its time.
fn winner(texts: &LwwRegister<StringValue>) -> Option<&(Ticks, StringValue)> {
    let mut all = texts.inner().values();
    if texts.inner().len() == 1 {
        all.next()
    } else {
        all.max_by_key(|(time, text)| (!text.is_implicit(), *time))
    }
}

impl Added {
    /// Returns the number of increments that are stored.
    pub(crate) fn len(&self) -> usize {
        self.whole.inner().len() + self.parts.get().map_or(0, |parts| parts.inner().len())
    }

    fn has_parts(&self) -> bool {
        self.parts.get().is_some_and(|parts| !parts.is_empty())
    }

    /// Returns the sum if it consists of integers. Most do, and need no decimal arithmetic.
    fn to_integer(&self, text: &[u8]) -> Option<i128> {
        // Each node checks its own sum. Concurrent increments can still exceed an `i64` together.
        integer(text).filter(|_| !self.has_parts()).map(|number| i128::from(number) + self.whole.get())
    }

    /// Returns the sum of a number and everything that was added to it; `None` if the text is no
    /// number.
    fn to(&self, text: &[u8]) -> Option<String> {
        if let Some(sum) = self.to_integer(text) {
            return Some(itoa::Buffer::new().format(sum).into());
        }
        Addend::of(self).to(text)
    }
}

/// Returns the text that a reader sees: the one that was set, plus everything that was added to it.
fn read<'a>(text: Option<&'a [u8]>, added: Option<&Added>) -> Option<Cow<'a, [u8]>> {
    let added = added.filter(|added| !added.is_empty());
    // A number that was never set begins at 0.
    let sum = added.and_then(|added| added.to(text.unwrap_or(b"0")));
    sum.map_or_else(|| text.map(Cow::Borrowed), |sum| Some(Cow::Owned(sum.into())))
}

impl Field {
    /// Returns the text that was set, plus everything that was added to it.
    #[inline]
    pub(crate) fn value(&self) -> Value<'_> {
        let (text, added) = (self.written(), self.added.get().filter(|added| !added.is_empty()));
        let sum = added.and_then(|added| added.to(text.as_ref().map_or(b"0", Value::start)));
        sum.map(|sum| sum.into_bytes().into()).or(text).unwrap_or_default()
    }

    /// Does the same, and copies a value with several chunks.
    pub(crate) fn read(&self) -> Cow<'_, [u8]> {
        self.value().into_bytes()
    }

    #[inline]
    fn written(&self) -> Option<Value<'_>> {
        Value::latest(self.text.inner().values().map(|(time, bytes)| (time, bytes))).map(|(_, text)| text)
    }

    /// Returns the value as an integer; `None` if it is none.
    pub(crate) fn whole(&self) -> Option<i64> {
        let sum = self
            .added
            .get()
            .and_then(|added| added.to_integer(self.written().as_ref().map_or(b"0", Value::start)));
        sum.map_or_else(|| integer(self.value().start()), |sum| sum.try_into().ok())
    }

    /// Returns the score of a member.
    pub(crate) fn score(&self) -> f64 {
        let text = self.text.get().map_or(&b"0"[..], |text| text);
        let Some(added) = self.added.get() else { return float(text).unwrap_or_default() };
        if let Some(sum) = added.to_integer(text) {
            return sum as f64;
        }
        let fine = float(text).filter(|number| is_fine(*number));
        fine.map_or_else(
            || float(&self.read()).unwrap_or_default(),
            |number| Addend::of(added).rounded(number),
        )
    }
}

/// The type of a value. If several nodes have concurrently created values of different types, all
/// are stored, and readers see the first type in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Text,
    Set,
    Hash,
    List,
    Sorted,
    Stream,
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Text => "string",
            Kind::Set => "set",
            Kind::Hash => "hash",
            Kind::List => "list",
            Kind::Sorted => "zset",
            Kind::Stream => "stream",
        }
    }
}

/// A view of an entry, in the state or in a transaction.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    text: Option<&'a LwwRegister<StringValue>>,
    extras: Option<&'a Extras>,
    more: Option<&'a Collections>,
}

impl Entry {
    pub(crate) fn view(&self) -> View<'_> {
        View { text: self.text.get(), extras: self.extras.get(), more: self.more.get() }
    }
}

/// Returns a view of an entry that is being written.
pub(crate) fn view<'a>(entry: &'a Handle<'_, Entry>) -> View<'a> {
    View { text: entry.text.get(), extras: entry.extras.get(), more: entry.more.get() }
}

impl<'a> View<'a> {
    /// Returns the text or number. One with chunks or changed pages is copied: see [`text`](Self::text).
    pub(crate) fn read(self) -> Option<Cow<'a, [u8]>> {
        let Some(text) = self.in_parts().map(Text::into_bytes) else {
            return read(self.written().map(StringValue::base), self.added());
        };
        let sum = self.added().filter(|added| !added.is_empty()).and_then(|added| added.to(&text));
        Some(sum.map_or(text, |sum| sum.into_bytes().into()))
    }

    /// Returns the text or number, to read a part of it.
    pub(crate) fn text(self) -> Option<Text<'a>> {
        self.in_parts().filter(|_| !self.has_increments()).or_else(|| self.read().map(Text::plain))
    }

    /// Returns the text that was set.
    pub(crate) fn written(self) -> Option<&'a StringValue> {
        winner(self.text?).map(|(_, text)| text)
    }

    /// Returns true if there is nothing beside a text that was set.
    pub(crate) fn is_plain(self) -> bool {
        self.extras.is_none() && self.len() == 0 && !self.has_pages()
    }

    /// Returns the number of strings that were written concurrently. Blank texts are one, since their pages merge.
    pub(crate) fn sibling_count(self) -> usize {
        let all = || self.text.into_iter().flat_map(|texts| texts.inner().values());
        all().count() - all().filter(|(_, text)| text.is_blank()).skip(1).count()
    }

    /// Returns one of the texts that were set concurrently, without changed pages.
    pub(crate) fn sibling(self, text: &'a StringValue) -> Text<'a> {
        Text::unpaged(Written::new(text, self.large().map(|large| &large.chunks)))
    }

    /// Returns true if the value is a collection with few members, a small HyperLogLog, or a string with one page.
    #[inline]
    pub(crate) fn is_small_collection(self) -> bool {
        let is_small = |rare: &Rare| {
            let has_others = !(rare.stream.is_empty() && rare.object.is_empty() && rare.members.is_empty());
            !has_others && !rare.registers.is_empty() && rare.registers.is_small()
        };
        self.more.is_some()
            && self.large().is_none_or(|large| large.chunks.is_empty() && large.pages.inner().len() <= 1)
            && self.rare().is_none_or(is_small)
            && self.len() <= MAX_PACKED_MEMBERS
    }

    pub(crate) fn rare(self) -> Option<&'a Rare> {
        self.more?.rare.get()
    }

    fn large(self) -> Option<&'a LargeText> {
        self.more?.large.get()
    }

    /// Returns the changed pages, of this text or of a former one.
    pub(crate) fn pages(self) -> Option<&'a PageMap> {
        self.large().map(|large| large.pages.inner()).filter(|pages| !pages.is_empty())
    }

    /// Returns the changed pages of texts that were replaced. No reader sees them. It skips the pages of the others.
    pub(crate) fn former_pages(self) -> impl Iterator<Item = (Base, u16)> {
        let mut after = Bound::Unbounded;
        std::iter::from_fn(move || {
            loop {
                let (&(base, index), _) =
                    self.pages()?.range::<(Base, u16)>((after, Bound::Unbounded)).next()?;
                let is_former = self.names().all(|name| name != base.0);
                after = Bound::Excluded((base, if is_former { index } else { u16::MAX }));
                if is_former {
                    return Some((base, index));
                }
            }
        })
    }

    /// Returns the [names](name_of) of all concurrent texts.
    fn names(self) -> impl Iterator<Item = Ticks> {
        self.text.into_iter().flat_map(|texts| texts.inner().values()).map(name_of)
    }

    fn paged(self) -> Option<Text<'a>> {
        Text::paged(self.text?, self.large()?)
    }

    pub(crate) fn registers(self) -> Option<&'a Registers> {
        self.rare().map(|rare| &rare.registers).filter(|registers| !registers.is_empty())
    }

    /// Returns true if registers were raised, also by the write that has created the text.
    pub(crate) fn has_registers(self) -> bool {
        self.implicit_texts().next().is_some() || self.registers().is_some()
    }

    fn implicit_texts(self) -> impl Iterator<Item = &'a (Ticks, StringValue)> {
        self.text.into_iter().flat_map(|texts| texts.inner().values()).filter(|(_, text)| text.is_implicit())
    }

    /// Returns the text if it has chunks, changed pages or raised registers.
    fn in_parts(self) -> Option<Text<'a>> {
        let raised = self.has_registers().then(|| Sketch::of(self).ok()?.changed_string()).flatten();
        raised.map(|bytes| Text::plain(bytes.into())).or_else(|| self.in_pages())
    }

    fn in_pages(self) -> Option<Text<'a>> {
        self.large()?;
        self.paged().or_else(|| Some(self.sibling(self.written().filter(|text| text.is_chunked())?)))
    }

    /// Returns true if there are chunks, changed pages or registers, of this text or of a former one.
    pub(crate) fn has_text_parts(self) -> bool {
        self.more.is_some_and(|more| !more.large.is_empty()) || self.has_registers()
    }

    /// Returns true if there are changed pages or registers, of this text or of a former one.
    pub(crate) fn has_pages(self) -> bool {
        self.pages().is_some() || self.has_registers()
    }

    fn has_increments(self) -> bool {
        self.added().is_some_and(|added| !added.is_empty())
    }

    /// Returns the text as an integer, with everything that was added; `None` if it is none.
    pub(crate) fn whole(self) -> Option<i64> {
        let added = self.added();
        let is_simple = !added.is_some_and(Added::has_parts) && !self.has_text_parts();
        let Some(text) = self.written().map_or(Some(0), |text| integer(&text.bytes)).filter(|_| is_simple)
        else {
            // Decimals may add up to an integer. None is that long, so a large text is not copied.
            return integer(&self.text()?.get(0..32));
        };
        i64::try_from(i128::from(text) + added.map_or(0, |added| added.whole.get())).ok()
    }

    /// Returns true if the text is a JSON value other than a string.
    pub(crate) fn is_json(self) -> bool {
        self.written().is_some_and(StringValue::is_json) && self.paged().is_none()
    }

    /// Returns true if the text is a file.
    pub(crate) fn is_file(self) -> bool {
        self.written().is_some_and(StringValue::is_file) && self.paged().is_none()
    }

    pub(crate) fn set(self) -> Option<&'a OrSet<Blob>> {
        self.more.map(|more| &more.set).filter(|set| !set.is_empty())
    }

    pub(crate) fn hash(self) -> Option<&'a DotMap<Blob, Field>> {
        self.more.map(|more| &more.hash).filter(|hash| !hash.is_empty())
    }

    pub(crate) fn list(self) -> Option<&'a DotMap<ListPosition, Item>> {
        self.more.map(|more| &more.list).filter(|items| !items.is_empty())
    }

    pub(crate) fn sorted(self) -> Option<&'a DotMap<Blob, Field>> {
        self.ranked().map(Sorted::inner)
    }

    /// Returns the sorted set with its ranks.
    pub(crate) fn ranked(self) -> Option<&'a Sorted> {
        self.more?.sorted.get().filter(|sorted| !sorted.is_empty())
    }

    pub(crate) fn stream(self) -> Option<&'a Stream> {
        self.stream_parts().filter(|stream| stream.exists())
    }

    /// Returns a stream, or what concurrent writes to its groups have left of a deleted one.
    pub(crate) fn stream_parts(self) -> Option<&'a Stream> {
        self.rare()?.stream.get()
    }

    /// Returns the number of members and items.
    pub(crate) fn len(self) -> usize {
        let sorted = self.sorted().map_or(0, DotMap::len);
        let stream = self.stream_parts().map_or(0, Stream::parts_len);
        self.more.map_or(0, |more| more.set.len() + more.hash.len() + more.list.len() + sorted + stream)
    }

    /// Returns the type; `None` if there is no value.
    #[inline]
    pub(crate) fn kind(self) -> Option<Kind> {
        if self.text.is_some_and(|text| !text.is_empty()) || self.has_increments() {
            return Some(Kind::Text);
        }
        let more = self.more?;
        match () {
            () if !more.set.is_empty() => Some(Kind::Set),
            () if !more.hash.is_empty() => Some(Kind::Hash),
            () if !more.list.is_empty() => Some(Kind::List),
            () if !more.sorted.is_empty() => Some(Kind::Sorted),
            () if self.stream().is_some() => Some(Kind::Stream),
            () => None,
        }
    }

    /// Returns the length of each collection; 1 for a stream. The first one hides the others until it is empty.
    pub(crate) fn collection_lens(self) -> impl Iterator<Item = usize> {
        let (sorted, stream) = (self.sorted().map_or(0, DotMap::len), self.stream().is_some().into());
        let all = self.more.map(|more| [more.set.len(), more.hash.len(), more.list.len(), sorted, stream]);
        all.into_iter().flatten().filter(|len| *len > 0)
    }

    /// Returns true if the visible set, hash or sorted set has a member.
    pub(crate) fn has_member(self, name: &[u8]) -> bool {
        let has_field = || self.hash().or(self.sorted()).is_some_and(|fields| fields.get(name).is_some());
        self.set().map_or_else(has_field, |set| set.contains(name))
    }

    /// Returns the numbers that were added to the text.
    pub(crate) fn added(self) -> Option<&'a Added> {
        self.extras.map(|extras| &extras.added)
    }

    /// Returns the increments of the value, or those of one of its members.
    pub(crate) fn increments(self, member: Option<&'a [u8]>) -> impl Iterator<Item = &'a Added> {
        let fields = [self.hash(), self.sorted()].into_iter().flatten();
        let one = fields.clone().filter_map(move |fields| fields.get(member?));
        let all = fields.filter(move |_| member.is_none()).flat_map(DotMap::iter).map(|(_, field)| field);
        let own = self.added().filter(|_| member.is_none());
        own.into_iter().chain(one.chain(all).filter_map(|field| field.added.get()))
    }

    /// Returns true if a reader sees something.
    pub(crate) fn is_live(self, now: u64) -> bool {
        self.expires_at() > now && self.kind().is_some()
    }
}

/// Sets a score, and returns it as it is read.
pub(crate) fn set_score(scores: &mut Edit<'_, DotMap<Blob, Field>>, member: &[u8], score: f64) -> f64 {
    // The addition turns -0 into 0.
    set_field(scores, member, text_of(score + 0.0).into_bytes());
    score + 0.0
}

/// Sets a value in a hash.
pub(crate) fn set_field<'a>(
    fields: &mut Edit<'_, DotMap<Blob, Field>>,
    key: &[u8],
    value: impl Into<Value<'a>>,
) {
    let mut field = fields.entry(key.into());
    let (first, rest) = value.into().into_facts();
    field.text.set(first);
    for chunk in rest {
        let mut facts = field.text.inner();
        let time = facts.values().map(|(time, _)| *time).max().unwrap_or_default();
        facts.add((time, chunk));
    }
    // The new value replaces what was added before.
    if field.added.get().is_some() {
        field.added.clear();
    }
}

#[cfg(test)]
mod tests;
