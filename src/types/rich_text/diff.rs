//! The differences between two readings of a text with marks.
//!
//! The marks of both readings are laid over the later text. Where the latest ones of a name differ,
//! a reader sees a difference.

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use super::index::{Index, View};
use super::{Changes, Mark, Parts, RichText, pins};
use crate::causality::{Dot, Names};
use crate::kernel::observe::{Comparison, Observe, Shown};
use crate::kernel::{Key, Newtype, Splice, Value};

/// The changes of a [`RichText`]. Apply the splices first, and then the marks.
///
/// ```
/// use rejoin::observe::Marked;
/// use rejoin::{Replica, RichText};
///
/// let mut note = Replica::<RichText<String, bool>>::new();
/// note.edit(|note| {
///     note.push("The fox");
///     note.mark(0..7, "bold", true);
/// });
/// let before = note.state().clone();
/// note.edit(|note| note.insert(4, "red "));
///
/// let diff = before.diff_to(note.state());
/// assert_eq!(diff.text[0].inserted, "red ");
/// assert_eq!(diff.marked, [Marked { range: 4..8, name: "bold".into(), value: Some(true) }]);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RichTextDiff<K, V> {
    /// The changes of the text. The inserted characters have no marks but those in `marked`.
    pub text: Vec<Splice<String>>,
    /// The changes of the marks, by name and then by position.
    pub marked: Vec<Marked<K, V>>,
}

/// Characters of a [`RichText`] that have another value for a name than before.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Marked<K, V> {
    /// The positions of the characters after all splices.
    pub range: Range<usize>,
    /// The name of the mark.
    pub name: K,
    /// The present value; `None` if the characters have lost the mark.
    pub value: Option<V>,
}

impl<K, V> Default for RichTextDiff<K, V> {
    fn default() -> Self {
        RichTextDiff { text: Vec::new(), marked: Vec::new() }
    }
}

impl<K: Key + Shown, V: Value + Shown> Observe for RichText<K, V> {
    type Diff = RichTextDiff<K, V>;

    fn diff(data: Comparison<'_, Self>) -> Self::Diff {
        let text = data.inner().of(|parts| &parts.text, |change| &change.text);
        let has_marks = !(data.before.parts.marks.is_empty() && data.after.parts.marks.is_empty());
        if !has_marks || data.after.text().is_empty() {
            return RichTextDiff { text, marked: Vec::new() };
        }
        let shifts = Shifts::of(&text);
        let [before, after] = [(data.before, data.names.before), (data.after, data.names.after)]
            .map(|(text, names)| (text.parts.unpacked(names), names));
        let [before, after] = [&before, &after].map(|(parts, names)| View { parts, names });
        let marked = if let Some(change) = data.change {
            let index = data.after.index.as_deref();
            let index = index.map_or_else(|| Cow::Owned(Index::of(&after)), Cow::Borrowed);
            compare(&around_change(data.inner(), change, [&before, &after], &index), &shifts)
        } else {
            let mut laid = Vec::new();
            for (name, dot, mark) in before.marks() {
                let range = before.range(mark).map(|range| shifts.now(range.start)..shifts.now(range.end));
                laid.extend(range.map(|range| Laid { name, dot, mark, range, reading: BEFORE }));
            }
            for (name, dot, mark) in after.marks() {
                laid.extend(after.range(mark).map(|range| Laid { name, dot, mark, range, reading: AFTER }));
            }
            compare(&laid, &shifts)
        };
        RichTextDiff { text, marked }
    }
}

impl<K: Key, V: Value> Parts<K, V> {
    /// Returns the same with all anchors in the tree of the text.
    pub(super) fn unpacked(&self, names: &Names) -> Cow<'_, Self> {
        let mut parts = Cow::Borrowed(self);
        if self.text.inner().is_packed() {
            parts.to_mut().text.inner_mut().unpack(names);
        }
        parts
    }
}

const BEFORE: usize = 0;
const AFTER: usize = 1;

/// A mark of one of the two readings, laid over the later text.
struct Laid<'a, K, V> {
    name: &'a K,
    dot: Dot,
    mark: &'a Mark<V>,
    range: Range<usize>,
    reading: usize,
}

/// Returns the marks over new characters, the marks that were added or removed, and those that
/// overlap these. `before` has only the marks that the change names.
fn around_change<'a, K: Key, V: Value>(
    parts: Comparison<'_, Parts<K, V>>,
    change: &'a Changes<K, V>,
    [before, after]: [&View<'a, K, V>; 2],
    index: &'a Index<K>,
) -> Vec<Laid<'a, K, V>> {
    let arrivals = parts.part(|parts| &parts.text, |change| &change.text).inner().arrivals(&change.text);
    // A mark that has arrived before one of its ends could not be read until now.
    let has_waited = |mark| pins(mark).any(|dot| arrivals.contains(dot));
    // The marks by name and event, each with true if it is new.
    let mut live = BTreeMap::new();
    for (name, marks) in change.marks.iter() {
        for dot in marks.events().map(|event| event.dot()).filter(|dot| before.mark(name, *dot).is_none()) {
            live.extend(after.mark(name, dot).map(|mark| ((name, dot), (mark, true))));
        }
    }
    for range in arrivals.ranges() {
        index.visit(after, &range, |name, dot, mark| {
            _ = live.entry((name, dot)).or_insert((mark, has_waited(mark)))
        });
    }
    let gone =
        before.marks().filter(|(name, dot, mark)| after.mark(name, *dot).is_none() && !has_waited(mark));
    let mut laid: Vec<_> = gone
        .filter_map(|(name, dot, mark)| {
            Some(Laid { name, dot, mark, range: after.range(mark)?, reading: BEFORE })
        })
        .collect();
    let new = live.values().filter(|(_, is_new)| *is_new).filter_map(|(mark, _)| after.range(mark));
    let ranges = new.chain(laid.iter().map(|gone| gone.range.clone()));
    for range in united(ranges.filter(|range| !range.is_empty()).collect()) {
        index.visit(after, &range, |name, dot, mark| _ = live.entry((name, dot)).or_insert((mark, false)));
    }
    for ((name, dot), (mark, is_new)) in live {
        for reading in if is_new { AFTER } else { BEFORE }..=AFTER {
            laid.extend(after.range(mark).map(|range| Laid { name, dot, mark, range, reading }));
        }
    }
    laid
}

/// Unites the ranges that overlap, so that no place is searched twice.
pub(super) fn united(mut ranges: Vec<Range<usize>>) -> Vec<Range<usize>> {
    ranges.sort_unstable_by_key(|range| range.start);
    ranges.dedup_by(|next, last| {
        let overlaps = next.start <= last.end;
        if overlaps {
            last.end = last.end.max(next.end);
        }
        overlaps
    });
    ranges
}

/// Returns the characters over which the two readings have different latest marks.
fn compare<K: Key, V: Value>(laid: &[Laid<'_, K, V>], shifts: &Shifts) -> Vec<Marked<K, V>> {
    let laid = laid.iter().filter(|laid| !laid.range.is_empty());
    let mut ends: Vec<_> = laid.flat_map(|laid| [(laid.range.start, laid), (laid.range.end, laid)]).collect();
    ends.sort_unstable_by_key(|(at, laid)| (laid.name, *at));
    // The marks over the present place in each reading. The last one is read.
    let mut open = [BTreeMap::new(), BTreeMap::new()];
    let mut marked: Vec<Marked<K, V>> = Vec::new();
    for ((at, laid), (next, _)) in ends.iter().zip(ends.iter().skip(1)) {
        let (time, (.., value)) = laid.mark;
        if *at == laid.range.start {
            open[laid.reading].insert((*time, laid.dot), value);
        } else {
            open[laid.reading].remove(&(*time, laid.dot));
        }
        // After the last end of a name, no mark is open.
        let [before, after] =
            open.each_ref().map(|open| open.last_key_value().and_then(|(_, value)| value.as_ref()));
        if at == next || before.is_none() && after.is_none() {
            continue;
        }
        shifts.split(*at..*next, |range, is_inserted| {
            if after == before.filter(|_| !is_inserted) {
                return;
            }
            match marked.last_mut() {
                Some(last)
                    if (&last.name, last.range.end, last.value.as_ref())
                        == (laid.name, range.start, after) =>
                {
                    last.range.end = range.end;
                }
                _ => marked.push(Marked { range, name: laid.name.clone(), value: after.cloned() }),
            }
        });
    }
    marked
}

/// The splices of a text, each as its removed positions in the earlier text and its inserted ones
/// in the later text.
struct Shifts(Vec<(Range<usize>, Range<usize>)>);

impl Shifts {
    fn of(splices: &[Splice<String>]) -> Self {
        let (mut old, mut new) = (0, 0);
        let shift = |Splice { at, removed, inserted }: &Splice<String>| {
            let start = old + (at - new);
            (old, new) = (start + removed.chars().count(), at + inserted.chars().count());
            (start..old, *at..new)
        };
        Shifts(splices.iter().map(shift).collect())
    }

    /// Returns the position in the later text of one in the earlier text.
    fn now(&self, at: usize) -> usize {
        let passed = &self.0[..self.0.partition_point(|(removed, _)| removed.start <= at)];
        passed.last().map_or(at, |(removed, inserted)| inserted.end + at.saturating_sub(removed.end))
    }

    /// Splits a range of the later text, and passes on each part with true if it was inserted.
    fn split(&self, mut range: Range<usize>, mut take: impl FnMut(Range<usize>, bool)) {
        let rest = &self.0[self.0.partition_point(|(_, inserted)| inserted.end <= range.start)..];
        let borders = rest.iter().flat_map(|(_, inserted)| [(inserted.start, false), (inserted.end, true)]);
        for (border, is_inserted) in borders.chain([(range.end, false)]) {
            let end = border.min(range.end);
            if range.start < end {
                take(core::mem::replace(&mut range.start, end)..end, is_inserted);
            }
            if range.is_empty() {
                return;
            }
        }
    }
}
