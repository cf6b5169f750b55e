//! Texts with marks.
//!
//! ```text
//! text     T h e _ f o x _ r a n
//! marks    "bold" -> A:9 = (time, (before "T", before the space after "fox", true))
//!          "link" -> A:10 = (time, (before "f", after "x", address))
//! ```
//!
//! A mark ends at an anchor. The side of the anchor determines whether text that is inserted there
//! has the mark. Of several marks of one name over a character, the latest is read.

mod diff;
mod index;
mod reverting;

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;

pub use self::diff::{Marked, RichTextDiff};
use self::index::{Index, View};
use crate::causality::{Dot, Names, Ticks, Version};
use crate::kernel::{
    Anchor, Applying, Capturing, Causal, Change, Chars, DotMap, DotStore, Dots, Earlier, Edit, EditContext,
    Editable, Key, Newtype, Reverting, Rule, Seq, Settling, Value,
};
use crate::record;
use crate::types::Text;

/// A text that several people write at once, with marks: bold, colors, links, comments.
///
/// A mark is a name and a value over some characters: `"bold"` and `true`, or `"link"` and an
/// address. Each character has at most one value of each name.
///
/// # When replicas disagree
///
/// The text is merged as a [`Text`].
///
/// | one does | another does | both read |
/// |---|---|---|
/// | marks a sentence | inserts a word within it | the word has the mark, too |
/// | marks `abc` bold | marks `bcd` italic | `bc` is both |
/// | marks `abc` red | marks `bcd` blue | `bc` has the later color, by clock |
/// | marks `abc` bold | takes bold away from `bcd` | `bc` is as the later one says, by clock |
/// | marks a word | removes the word | it is gone |
/// | `clear()` | inserts | what was inserted, without marks |
///
/// A mark that was written after another one wins over it, whatever the clocks say.
///
/// # At the ends of a mark
///
/// | text that is inserted | after `mark` | after `mark_exactly` |
/// |---|---|---|
/// | between marked characters | has the mark | has the mark |
/// | right after the last one | has the mark, as bold has | has none, as a link has |
/// | right before the first one | has none | has none |
///
/// If the characters at the end of a mark were removed, text that is inserted there may have the
/// mark or not. All replicas read the same.
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit):
/// `insert(at, text)`, `push(text)`, `remove(range)`, `replace(range, text)`, `clear()`,
/// `mark(range, name, value)`, `mark_exactly(range, name, value)`, `unmark(range, name)`.
/// Methods that panic on a position have a checked form, such as `try_mark`.
///
/// # Example
///
/// ```
/// use rejoin::{Replica, RichText};
///
/// let mut ada = Replica::<RichText<String, bool>>::new();
/// ada.edit(|note| note.push("The fox jumped."));
/// let mut ben = ada.fork();
///
/// ada.edit(|note| note.mark(0..7, "bold", true));
/// ben.edit(|note| note.insert(4, "quick "));
///
/// ada.join_ref(ben.state());
/// let spans = ada.spans(|note| Some(note)).map(|(text, marks)| match marks.get("bold") {
///     Some(true) => format!("<b>{text}</b>"),
///     _ => text,
/// });
/// assert_eq!(spans.collect::<String>(), "<b>The quick fox</b> jumped.");
/// ```
///
/// Comments are several at once, so each one needs a name of its own: `"comment 7"`, or a variant
/// `Comment(u32)` of an enum of [`element!`](crate::element).
///
/// `==` compares marks as they were written, with their times. To compare readings, compare the
/// [`spans`](Causal::spans).
///
/// # Cost
///
/// The text costs as much as a [`Text`]. A mark takes some 200 bytes beside its name and value, until
/// a transaction writes another one of its name that covers it. It then leaves up to two removed
/// characters, until that is settled. Among `m` marks, writing or watching one takes `O(log² m)`, and
/// `O(log m)` for each that it overlaps. The first write after loading, joining or undoing, or after settling
/// removed marks, takes `O(m log m)`.
///
/// # Not for
///
/// Paragraphs, headings and tables, which contain text rather than mark it: use a
/// [`Map`](crate::Map) or a [`List`](crate::List) of the parts of a document.
///
/// # Where it comes from
///
/// Peritext: Litt, Lim, Kleppmann and van Hardenberg, *Peritext: A CRDT for Collaborative Rich Text
/// Editing* (2022). There a counter decides which mark is the later one, and here a clock, as in an
/// [`LwwRegister`](crate::LwwRegister). Marks that later ones cover are removed, because no
/// character can have them any more.
#[derive(Clone)]
pub struct RichText<K: Key, V: Value> {
    parts: Parts<K, V>,
    /// `None` without marks or characters, and after a change that the index cannot follow, such as
    /// a join. The next write or delta makes a new one.
    index: Option<Box<Index<K>>>,
}

record! {
    #[doc(hidden)]
    #[derive(Debug, PartialEq, Eq, Codec)]
    #[cfg_attr(feature = "serde", derive(Serialize, Deserialize))]
    pub struct Parts<K: Key, V: Value> {
        text: Text,
        marks: DotMap<K, Dots<Mark<V>>>,
    }
}

type Changes<K, V> = <Parts<K, V> as Editable>::Change;

/// The time of a mark; where it begins and ends, and its value, or `None` if it takes marks of its
/// name away.
type Mark<V> = (Ticks, (Anchor, Anchor, Option<V>));

/// Returns the characters to which a mark is attached. Their tombstones stay as long as the mark.
fn pins<V>((_, (from, to, _)): &Mark<V>) -> impl Iterator<Item = Dot> + use<V> {
    [from.element(), to.element()].into_iter().flatten()
}

/// Keeps the places of characters that have lost a mark, until this transaction is settled. Others
/// may still see the mark, and hang new characters on them.
fn release(text: &mut Edit<'_, Text>, pins: impl IntoIterator<Item = Dot>) {
    let (names, pins) = (text.cx.names(), BTreeSet::from_iter(pins));
    text.inner().delete_again(pins.iter().copied());
    if text.is_empty() {
        return;
    }
    for pin in pins {
        let ends = [Anchor::Before(Some(pin)), Anchor::After(Some(pin))];
        // A visible character may have been deleted concurrently. It gets a tombstone as its
        // descendant, which needs its place.
        if let [Some(from), Some(to)] = ends.map(|end| Newtype::inner(&**text).position(names, &end))
            && from < to
        {
            text.insert(to, " ");
            text.remove(to..to + 1);
        }
    }
}

impl<K: Key, V: Value> Parts<K, V> {
    fn pins(marks: &DotMap<K, Dots<Mark<V>>>) -> impl Iterator<Item = Dot> {
        marks.iter().flat_map(|(_, marks)| marks.values()).flat_map(pins)
    }
}

/// The maximum number of marks of a name that a write checks one by one. The index would also visit
/// those of other names, such as all comments on a paragraph. It is small in tests, so that these
/// use both.
const MAX_SCANNED: usize = if cfg!(test) { 2 } else { 32 };

/// Returns an anchor at a position of a text, after the character before it or before the one after
/// it.
type Side = fn(&Seq<Chars>, &Names, usize) -> Option<Anchor>;

impl<K: Key, V: Value> RichText<K, V> {
    /// Returns the text, without its marks.
    pub fn text(&self) -> &Text {
        &self.parts.text
    }

    /// Puts back an index that was taken out during a change, and updates it; or makes a new one.
    fn reindex(
        &mut self,
        names: &Names,
        mut index: Option<Box<Index<K>>>,
        update: impl FnOnce(&mut Index<K>, &View<'_, K, V>),
    ) {
        if self.parts.marks.is_empty() || self.parts.text.is_empty() {
            return;
        }
        self.parts.text.inner_mut().unpack(names);
        let view = View { parts: &self.parts, names };
        if let Some(index) = &mut index {
            update(index, &view);
        }
        self.index = index.filter(|index| !index.is_stale()).or_else(|| Some(Box::new(Index::of(&view))));
    }

    /// Returns the parts of the text between which marks change, each with its marks.
    fn spans(&self, names: &Names) -> impl Iterator<Item = (String, BTreeMap<K, V>)> {
        let text = self.parts.text.inner().unpacked(names);
        // Where marks begin, each with its value, and where they end.
        let mut ends = Vec::new();
        for (name, marks) in &self.parts.marks {
            for (order, (time, (from, to, value))) in marks.values().enumerate() {
                let (from, to) = (text.position(names, from), text.position(names, to));
                // A mark may arrive before its text.
                if let (Some(from), Some(to)) = (from, to)
                    && from < to
                {
                    // The greatest dot comes last, and wins if the times are equal.
                    ends.push((from, name, (*time, order), Some(value)));
                    ends.push((to, name, (*time, order), None));
                }
            }
        }
        ends.sort_unstable_by_key(|(at, ..)| *at);
        // The marks of each name over the present place. The last one is read.
        let mut open = BTreeMap::<&K, BTreeMap<_, &Option<V>>>::new();
        let (mut spans, mut start, mut marks) = (Vec::new(), 0, BTreeMap::new());
        for here in ends.chunk_by(|a, b| a.0 == b.0) {
            for (_, name, time, value) in here {
                let same = open.entry(name).or_default();
                match value {
                    Some(value) => _ = same.insert(*time, *value),
                    None => _ = same.remove(time),
                }
                if same.is_empty() {
                    open.remove(name);
                }
            }
            // A latest mark without a value takes the earlier ones away.
            let latest = open.iter().filter_map(|(name, same)| {
                let (_, value) = same.last_key_value()?;
                Some(((*name).clone(), (*value).clone()?))
            });
            let next = latest.collect();
            // A mark that later ones hide begins or ends without a new span.
            if next != marks {
                spans.push((start..here[0].0, core::mem::replace(&mut marks, next)));
                start = here[0].0;
            }
        }
        spans.push((start..text.len(), marks));
        // A mark at the beginning leaves an empty span before it.
        let spans = spans.into_iter().filter(|(range, _)| !range.is_empty());
        spans.map(|(range, marks)| (self.text().slice(range), marks))
    }
}

impl<S> Causal<S> {
    /// Returns the parts of a [`RichText`] in order, each with its marks; none if `place` finds
    /// nothing. Neighbouring parts have different marks. `O(n + m log m)` for `n` characters and
    /// `m` marks.
    ///
    /// ```
    /// use rejoin::{Map, Replica, RichText};
    ///
    /// let mut notes = Replica::<Map<u32, RichText<String, String>>>::new();
    /// notes.edit(|notes| {
    ///     let mut note = notes.entry(7);
    ///     note.push("See the paper.");
    ///     note.mark_exactly(8..13, "link", "https://inkandswitch.com/peritext");
    /// });
    /// let spans: Vec<_> = notes.spans(|notes| notes.get(&7)).collect();
    /// assert_eq!(spans.len(), 3);
    /// assert_eq!(spans[1].0, "paper");
    /// assert_eq!(spans[1].1["link"], "https://inkandswitch.com/peritext");
    /// ```
    pub fn spans<K: Key + 'static, V: Value + 'static>(
        &self,
        place: impl FnOnce(&S) -> Option<&RichText<K, V>>,
    ) -> impl Iterator<Item = (String, BTreeMap<K, V>)> {
        place(self).into_iter().flat_map(|text| text.spans(self.names()))
    }
}

impl<K: Key, V: Value> Edit<'_, RichText<K, V>> {
    /// Inserts a text before the character at `at`, or at the end.
    ///
    /// # Panics
    ///
    /// If `at` is beyond the end. The transaction then has no effect.
    pub fn insert(&mut self, at: usize, text: &str) {
        self.write_text(|all| all.insert(at, text));
    }

    /// Adds a text at the end.
    pub fn push(&mut self, text: &str) {
        self.write_text(|all| all.push(text));
    }

    /// Removes characters.
    ///
    /// # Panics
    ///
    /// If the range ends beyond the end, or before it begins. The transaction then has no effect.
    pub fn remove(&mut self, range: Range<usize>) {
        self.write_text(|all| all.remove(range));
    }

    /// Removes characters, and inserts others in their place.
    ///
    /// # Panics
    ///
    /// As [`remove`](Self::remove).
    pub fn replace(&mut self, range: Range<usize>, text: &str) {
        self.write_text(|all| all.replace(range, text));
    }

    /// Inserts like [`insert`](Self::insert). Returns false, and writes nothing, if `at` is beyond
    /// the end.
    #[must_use]
    pub fn try_insert(&mut self, at: usize, text: &str) -> bool {
        self.write_text(|all| all.try_insert(at, text))
    }

    /// Removes like [`remove`](Self::remove). Returns false, and writes nothing, if the text does
    /// not have the range.
    #[must_use]
    pub fn try_remove(&mut self, range: Range<usize>) -> bool {
        self.write_text(|all| all.try_remove(range))
    }

    /// Replaces like [`replace`](Self::replace). Returns false, and writes nothing, if the text does
    /// not have the range.
    #[must_use]
    pub fn try_replace(&mut self, range: Range<usize>, text: &str) -> bool {
        self.write_text(|all| all.try_replace(range, text))
    }

    /// Removes all characters and marks.
    pub fn clear(&mut self) {
        DotStore::clear(self.state, self.change, self.cx);
    }

    /// Returns the parts of the text with their marks, as [`Causal::spans`] does: to choose within
    /// a transaction.
    ///
    /// ```
    /// use rejoin::{Replica, RichText};
    ///
    /// let mut note = Replica::<RichText<String, bool>>::new();
    /// note.edit(|note| note.push("Tea"));
    /// note.edit(|note| {
    ///     // A click on the button for bold text.
    ///     let is_bold = note.spans().all(|(_, marks)| marks.get("bold") == Some(&true));
    ///     note.mark(0..3, "bold", !is_bold);
    /// });
    /// assert!(note.spans(|note| Some(note)).all(|(_, marks)| marks["bold"]));
    /// ```
    pub fn spans(&self) -> impl Iterator<Item = (String, BTreeMap<K, V>)> {
        self.state.spans(self.cx.names())
    }

    /// Marks characters. Text that is inserted right after them has the mark, too: for bold, fonts
    /// and colors.
    ///
    /// # Panics
    ///
    /// As [`remove`](Self::remove).
    pub fn mark(&mut self, range: Range<usize>, name: impl Into<K>, value: impl Into<V>) {
        // Both ends are right before a character, so text that is inserted at the second one is
        // within.
        self.write(range, [Seq::before, Seq::before], name.into(), Some(value.into()));
    }

    /// Marks these characters, and not the text that is inserted right after them: for links and
    /// comments.
    ///
    /// # Panics
    ///
    /// As [`remove`](Self::remove).
    pub fn mark_exactly(&mut self, range: Range<usize>, name: impl Into<K>, value: impl Into<V>) {
        // The end is right after the last character, so text that is inserted there is beyond it.
        self.write(range, [Seq::before, Seq::after], name.into(), Some(value.into()));
    }

    /// Takes the marks of a name away from some characters.
    ///
    /// ```
    /// use rejoin::{Replica, RichText};
    ///
    /// let mut note = Replica::<RichText<String, bool>>::new();
    /// note.edit(|note| note.push("Tea for two"));
    /// note.edit(|note| note.mark(0..11, "bold", true));
    /// note.edit(|note| note.unmark(4..11, "bold"));
    ///
    /// let spans: Vec<_> = note.spans(|note| Some(note)).collect();
    /// assert!(spans[0].0 == "Tea " && spans[0].1["bold"]);
    /// assert!(spans[1].0 == "for two" && spans[1].1.is_empty());
    /// ```
    ///
    /// # Panics
    ///
    /// As [`remove`](Self::remove).
    pub fn unmark(&mut self, range: Range<usize>, name: impl Into<K>) {
        let name = name.into();
        // The rest of a link before these characters must not grow.
        let is_exact =
            self.marks_at(&range, &name).iter().any(|(_, (_, (_, to, _)))| matches!(to, Anchor::After(_)));
        self.write(range, [if is_exact { Seq::after } else { Seq::before }, Seq::before], name, None);
    }

    /// Marks like [`mark`](Self::mark). Returns false, and writes nothing, if
    /// the text does not have the range.
    #[must_use]
    pub fn try_mark(&mut self, range: Range<usize>, name: impl Into<K>, value: impl Into<V>) -> bool {
        self.text().has(&range).then(|| self.mark(range, name, value)).is_some()
    }

    /// Marks like [`mark_exactly`](Self::mark_exactly). Returns false, and writes nothing, if
    /// the text does not have the range.
    #[must_use]
    pub fn try_mark_exactly(&mut self, range: Range<usize>, name: impl Into<K>, value: impl Into<V>) -> bool {
        self.text().has(&range).then(|| self.mark_exactly(range, name, value)).is_some()
    }

    /// Takes marks away like [`unmark`](Self::unmark). Returns false, and writes nothing, if
    /// the text does not have the range.
    #[must_use]
    pub fn try_unmark(&mut self, range: Range<usize>, name: impl Into<K>) -> bool {
        self.text().has(&range).then(|| self.unmark(range, name)).is_some()
    }

    /// Writes a mark between two anchors at the ends of the range. It replaces the marks of its
    /// name that it covers.
    fn write(&mut self, range: Range<usize>, [from, to]: [Side; 2], name: K, value: Option<V>) {
        let len = self.text().len();
        assert!(
            range.start <= range.end && range.end <= len,
            "there is no range {range:?} in a text of {len}"
        );
        // Taking marks away from no characters would affect text that is inserted here later.
        if range.is_empty() {
            return;
        }
        let names = self.cx.names();
        let near = self.marks_at(&range, &name);
        let text = Newtype::inner(self.text());
        let ends = from(text, names, range.start).zip(to(text, names, range.end));
        let Some((from, to)) = ends else { return };
        // Between two characters, the anchor after the first one comes first, and the anchor before
        // the second one last.
        let is_covered = |(_, (_, (start, end, _))): &(Dot, Mark<()>)| {
            let begins = |at| {
                at > range.start || at == range.start && (*start == from || matches!(from, Anchor::After(_)))
            };
            let ends =
                |at| at < range.end || at == range.end && (*end == to || matches!(to, Anchor::Before(_)));
            text.position(names, start).is_some_and(begins) && text.position(names, end).is_some_and(ends)
        };
        // No character can read the covered marks any more, so they need not be kept.
        let covered: Vec<Dot> = near.iter().filter(|mark| is_covered(mark)).map(|(dot, _)| *dot).collect();
        let index = self.state.index.take();
        let mut parts = self.inner();
        let mut marks = parts.marks.entry(name.clone());
        let (mut released, mut removed) = (Vec::new(), 0);
        // The new mark must be later than those under it. One that waits for its text may be there.
        let has_waiting = index.as_ref().is_some_and(|index| index.has_waiting());
        let latest = near.iter().filter(|(dot, _)| marks.may_replace(*dot)).map(|(_, (time, _))| *time).max();
        let time = if has_waiting { marks.next_time() } else { marks.time_after(latest) };
        let dot = marks.write_over((time, (from, to, value)), covered, |mark| {
            released.extend(pins(mark));
            removed += 1;
        });
        released.retain(|pin| ![from.element(), to.element()].contains(&Some(*pin)));
        release(&mut parts.text, released);
        self.state.reindex(names, index, |index, view| index.update(view, [(name, dot)], removed));
    }

    /// Returns the marks of a name that overlap or touch a range, without their values.
    fn marks_at(&mut self, range: &Range<usize>, name: &K) -> Vec<(Dot, Mark<()>)> {
        let (names, index, mut found) = (self.cx.names(), self.state.index.take(), Vec::new());
        self.state.reindex(names, index, |_, _| {});
        let (view, marks) = (View { parts: &self.parts, names }, self.parts.marks.get(name));
        let mut add = |dot, (time, (from, to, _)): &Mark<V>| found.push((dot, (*time, (*from, *to, None))));
        match (&self.index, marks) {
            (Some(index), Some(marks)) if marks.len() > MAX_SCANNED => {
                index.visit(&view, range, |other, dot, mark| {
                    if other == name {
                        add(dot, mark);
                    }
                });
            }
            _ => {
                let touches = |at: Range<usize>| at.start <= range.end && range.start <= at.end;
                let all = marks.into_iter().flat_map(|marks| marks.with_dots(names));
                all.filter(|(_, mark)| view.range(mark).is_some_and(touches))
                    .for_each(|(dot, mark)| add(dot, mark));
            }
        }
        found
    }

    /// Writes to the text, and keeps the index of the marks.
    fn write_text<R>(&mut self, write: impl FnOnce(&mut Edit<'_, Text>) -> R) -> R {
        let index = self.state.index.take();
        let result = write(&mut self.inner().text);
        // A forged mark may wait for a character that is written here.
        let inserted = self.change.text.runs.last().map(|run| run.first);
        self.state.reindex(self.cx.names(), index, |index, view| index.wake(view, inserted));
        result
    }
}

impl<K: Key, V: Value> Newtype for RichText<K, V> {
    type Inner = Parts<K, V>;

    fn inner(&self) -> &Parts<K, V> {
        &self.parts
    }

    fn inner_mut(&mut self) -> &mut Parts<K, V> {
        self.index = None;
        &mut self.parts
    }

    fn into_inner(self) -> Parts<K, V> {
        self.parts
    }

    fn is_visible(&self) -> bool {
        !self.text().is_empty()
    }

    fn apply_facts(&mut self, change: Changes<K, V>, applying: &mut Applying<'_>) {
        if change.is_empty() {
            return;
        }
        let (mut added, mut removed) = (Vec::new(), 0);
        for (name, marks) in change.marks.iter() {
            for event in marks.events().filter(|event| applying.is_fresh(event.dot())) {
                added.push((name.clone(), event.dot()));
                removed += event.kills().len();
            }
        }
        let index = self.index.take();
        let runs =
            change.text.runs.iter().filter(|_| index.as_ref().is_some_and(|index| index.has_waiting()));
        let inserted: Vec<Dot> = runs.map(|run| run.first).collect();
        self.parts.apply(change, applying);
        self.reindex(applying.names(), index, |index, view| {
            index.wake(view, inserted);
            index.update(view, added, removed);
        });
    }

    fn tidy_facts(&mut self, change: &mut Changes<K, V>, cx: &EditContext<'_>) {
        // No mark is added or removed, so the index stays.
        self.parts.tidy(change, cx);
    }

    /// Only the marks that the change names are copied, and not all of their names.
    fn copy_before(&self, change: &Changes<K, V>, earlier: &Earlier<'_>) -> Self {
        let (mut before, nothing) = (RichText::default(), Dots::default());
        let Parts { text, marks } = &self.parts;
        // A tombstone with a mark must not seem new if the change has it again.
        let is_marked = !marks.is_empty() && !text.is_empty() && !change.text.is_empty();
        let text =
            if is_marked { text.inner().unpacked(earlier.names()) } else { Cow::Borrowed(text.inner()) };
        *before.parts.text.inner_mut() = DotStore::before(&*text, &change.text, earlier);
        for (name, change) in change.marks.iter() {
            let named = marks.get(name).unwrap_or(&nothing).named_by(change, earlier);
            if !named.is_empty() {
                before.parts.marks.children.insert(name.clone(), named);
            }
        }
        before
    }

    fn settle_parts(&mut self, settling: &Settling) {
        // The places of removed marks may be dropped.
        self.index.take_if(|index| index.has_removed());
        let Parts { text, marks } = &mut self.parts;
        text.inner_mut().settle_except(settling, Parts::pins(marks));
    }

    fn clear_facts(&mut self, change: &mut Changes<K, V>, cx: &EditContext<'_>) {
        let mut parts = self.inner_mut().edit(change, cx);
        parts.text.inner().delete_again(Parts::pins(&parts.marks));
        parts.text.clear();
        parts.marks.clear();
    }

    const UNDONE: Option<Rule> = Some(Rule::Each);

    /// Marks are no witnesses, since a text without characters reads as absent.
    fn find_witness(&self, names: &Names, own: &Version) -> Option<Changes<K, V>> {
        let mut witness = Changes::<K, V>::default();
        witness.text = self.text().witness(names, own)?;
        Some(witness)
    }

    fn capture_facts(
        &self,
        change: &mut Changes<K, V>,
        inverse: &mut Changes<K, V>,
        capturing: Capturing<'_>,
    ) {
        reverting::capture(self, change, inverse, capturing);
    }

    fn revert_facts(edit: &mut Edit<'_, Self>, inverse: Changes<K, V>, reverting: &mut Reverting<'_>) {
        reverting::revert(edit, inverse, reverting);
    }
}

impl<K: Key, V: Value> Default for RichText<K, V> {
    fn default() -> Self {
        RichText { parts: Parts::default(), index: None }
    }
}

impl<K: Key, V: Value> PartialEq for RichText<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.parts == other.parts
    }
}

impl<K: Key, V: Value> Eq for RichText<K, V> {}

#[allow(clippy::missing_fields_in_debug, reason = "the index follows from the marks")]
impl<K: Key + fmt::Debug, V: Value + fmt::Debug> fmt::Debug for RichText<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Parts { text, marks } = &self.parts;
        f.debug_struct("RichText").field("text", text).field("marks", marks).finish()
    }
}

#[cfg(test)]
mod tests;
