//! Undoing earlier transactions in a text with marks.
//!
//! ```text
//! before     a [b c] d          the inverse notes that the mark was from before b to after c
//! deleted    a [(b) (c)] d
//! undone     a [(b) b' (c)] c' d   ->   a (b) [b' (c) c'] d      the mark moves to the new characters
//! ```
//!
//! The inverse has the former ends of each mark that the transactions have removed, or whose
//! characters they have changed. These ends are at characters that were visible then, so they are
//! still there or are put back, whatever was settled in between.

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;

use super::diff::united;
use super::index::{Index, View};
use super::{Changes, Mark, RichText, pins, release};
use crate::causality::{Dot, Ticks};
use crate::kernel::seq::Pins;
use crate::kernel::{
    Anchor, Capturing, Change, DotMap, DotStore, Edit, Event, Key, Newtype, Reverting, Successors, Value,
};

/// Returns the value that stands for a mark that the transactions have left. It takes marks away
/// at the earliest time, so as a mark it would have no effect.
fn ends_only<V>(from: Anchor, to: Anchor) -> Mark<V> {
    (Ticks::default(), (from, to, None))
}

fn is_ends_only<V>((time, (.., value)): &Mark<V>) -> bool {
    *time == Ticks::default() && value.is_none()
}

/// Adds the last transaction to an inverse.
pub(super) fn capture<K: Key, V: Value>(
    text: &RichText<K, V>,
    change: &mut Changes<K, V>,
    inverse: &mut Changes<K, V>,
    capturing: Capturing<'_>,
) {
    let (names, mut touched) = (capturing.names, BTreeMap::new());
    for (name, marks) in change.marks.iter() {
        touched.extend(marks.lost().map(|(tag, mark)| ((name.clone(), names.dot(*tag)), mark.clone())));
    }
    if touched.is_empty() && (text.parts.marks.is_empty() || change.text.is_empty()) {
        return text.parts.capture(change, inverse, capturing);
    }
    let parts = text.parts.unpacked(names);
    let view = View { parts: &parts, names };
    let places = united(view.text().places(names, &change.text));
    if !places.is_empty() {
        let index = text.index.as_deref().map_or_else(|| Cow::Owned(Index::of(&view)), Cow::Borrowed);
        for place in places {
            index.visit(&view, &place, |name, dot, (_, (from, to, _))| {
                touched.insert((name.clone(), dot), ends_only(*from, *to));
            });
        }
    }
    // The former ends are found among the characters that the inverse puts back.
    text.parts.text.capture(&mut change.text, &mut inverse.text, capturing);
    for ((name, dot), (time, (from, to, value))) in touched {
        if capturing.all.contains(dot) {
            continue;
        }
        let marks = inverse.marks.keys.entry(name);
        let former = |anchor| view.text().former_anchor(anchor, &inverse.text, capturing);
        let known = marks.remove(dot).and_then(|event| event.add);
        let (from, to) = known.map_or_else(|| (former(from), former(to)), |(_, (from, to, _))| (from, to));
        let mark = (time, (from, to, value));
        let mut kills: Vec<Dot> = pins(&mark).filter(|pin| *pin != dot).collect();
        kills.sort_unstable();
        kills.dedup();
        marks.insert(Event { dot, add: Some(mark), kills: kills.into() });
    }
    // This keeps the marks that the inverse has already.
    text.parts.marks.capture(&mut change.marks, &mut inverse.marks, capturing);
}

/// Undoes earlier transactions. Characters that are put back get the marks of the old ones.
pub(super) fn revert<K: Key, V: Value>(
    edit: &mut Edit<'_, RichText<K, V>>,
    mut inverse: Changes<K, V>,
    reverting: &mut Reverting<'_>,
) {
    let mut former = BTreeMap::new();
    inverse.marks.keys.retain(|_, marks| {
        for event in marks.events.take_out(|event| event.add.as_ref().is_some_and(is_ends_only)) {
            former.extend(
                event.add.map(|(_, (from, to, _))| (reverting.now(event.dot), (event.dot, from, to))),
            );
        }
        !marks.is_empty()
    });
    let mut parts = edit.inner();
    let (cx, names, before) = (parts.marks.cx, parts.marks.cx.names(), reverting.put_back.len());
    let (mut pinned, mut released) = (Pins::default(), BTreeMap::new());
    for (dot, mark @ (_, (from, ..))) in parts.marks.iter().flat_map(|(_, marks)| marks.with_dots(names)) {
        released.insert(dot, pins(mark));
        pinned.elements.extend(pins(mark));
        // Marks of others cannot be moved, so characters return on the right side of their ends.
        if former.contains_key(&dot) && !reverting.is_of_user(dot, cx) {
            pinned.before_marks.extend(from.element().filter(|_| matches!(from, Anchor::After(_))));
        }
    }
    parts.text.inner().revert_elements(inverse.text, &pinned, reverting);
    parts.text.inner().state.unpack(names);
    let (text, mut new) = (Newtype::inner(&*parts.text), Successors::default());
    new.extend(reverting.put_back[before..].iter().copied());
    let position = |anchor: Anchor| text.position(names, &anchor);
    let range = |(len, first): &(u64, Dot)| {
        Some(position(Anchor::Before(Some(*first)))?..position(Anchor::After(Some(first.plus(len - 1))))?)
    };
    let restored = united(new.runs.values().filter_map(range).collect());
    // A character that others have removed may be settled elsewhere, unless a mark is attached to it.
    let now = |anchor: Anchor, reverting: &Reverting<'_>| match anchor.map(|dot| new.now(reverting.now(dot)))
    {
        anchor if anchor.element().is_some_and(|dot| pinned.elements.contains(&dot)) => Some(anchor),
        anchor => text.visible_anchor(names, anchor),
    };
    inverse.marks.keys.for_each_value(|marks| {
        marks.events.for_each_mut(|event| {
            if let Some((_, (from, to, _))) = &mut event.add {
                let ends = now(*from, reverting).zip(now(*to, reverting));
                (*from, *to) = ends.unwrap_or((Anchor::Before(None), Anchor::Before(None)));
            }
        });
    });
    DotMap::revert(&mut parts.marks, inverse.marks, reverting);
    let follow = |end: Anchor, former: Option<Anchor>, is_replaced: bool| {
        // New characters come after a tombstone to which a mark is attached.
        let end = if matches!(end, Anchor::After(_)) { end.map(|dot| new.now(dot)) } else { end };
        // An end passes only characters that return, so those of others keep their marks. A mark
        // that another undo has replaced or copied no longer knows its place among these.
        let is_back = |former: &Anchor| match position(end).zip(position(*former)) {
            Some((a, b)) if a != b => is_replaced || covers(&restored, a.min(b)..a.max(b)),
            _ => false,
        };
        former.and_then(|former| now(former, reverting)).filter(is_back).unwrap_or(end)
    };
    let mut moved = Vec::new();
    for (name, marks) in &*parts.marks {
        for (dot, (time, (from, to, value))) in marks.with_dots(names) {
            let former = former.get(&dot);
            let own = Some(dot).filter(|dot| reverting.is_of_user(*dot, cx));
            let is_replaced = !restored.is_empty() && former.is_some_and(|(old, ..)| Some(*old) != own);
            let (start, end) = former.map(|(_, from, to)| (*from, *to)).unzip();
            let ends = (follow(*from, start, is_replaced), follow(*to, end, is_replaced));
            if ends == (*from, *to) {
                continue;
            }
            // An undo removes nothing that others have written. So their marks stay, and get a copy
            // over the new characters. Earlier steps do not know the copy, so it must not grow.
            let exactly = || {
                let at = Some(position(ends.0)?..position(ends.1)?).filter(|at| !at.is_empty())?;
                text.before(names, at.start).zip(text.after(names, at.end))
            };
            let ends = own.map_or_else(exactly, |_| Some(ends));
            moved.extend(ends.map(|(from, to)| (name.clone(), own, (*time, (from, to, value.clone())))));
        }
    }
    for (name, own, mark) in moved {
        let mut marks = parts.marks.entry(name);
        marks.exchange(Some(mark), |tag, _| Some(names.dot(tag)) == own);
        reverting.note(own, marks.last_event());
    }
    let marks = parts.marks.iter().flat_map(|(_, marks)| marks.with_dots(names));
    marks.for_each(|(dot, _)| _ = released.remove(&dot));
    release(&mut parts.text, released.into_values().flatten());
}

/// Returns true if a range is within one of some sorted ones.
fn covers(ranges: &[Range<usize>], range: Range<usize>) -> bool {
    let around = ranges.get(ranges.partition_point(|other| other.end < range.end));
    around.is_some_and(|around| around.start <= range.start)
}
