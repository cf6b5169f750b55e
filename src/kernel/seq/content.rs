//! The elements of a sequence in reading order, and the ways to find one.
//!
//! ```text
//! leaf     spans    A1..=A5   B1..=B2 deleted   A6..=A9        at most 32 of them
//!          values   h e l l o                   ! ! ! !        of the visible elements only
//! ```

use alloc::vec::Vec;
use core::ops::Range;

use super::change::{Run, whole};
use super::index::{Index, Near};
use super::order::Order;
use super::span::Span;
use super::values::Values;
use super::waiting::Waiting;
use crate::blocks::Few;
use crate::causality::{Dot, Names, ReplicaId, Tag, Version};

/// The maximum number of spans in a leaf.
pub(super) const MAX_SPANS: usize = 32;
/// The maximum number of visible elements in a span, and in a leaf with several spans.
pub(super) const MAX_VALUES: usize = 1_024;

#[derive(Clone)]
pub(super) struct Content<V> {
    pub(super) leaves: Vec<Leaf<V>>,
    pub(super) order: Order,
    index: Index,
    /// The number of visible elements.
    pub(super) len: usize,
    /// The elements that wait for their parents.
    pub(super) waiting: Waiting<V>,
    /// The end of the last insertion; `None` if something else was written since. This span is
    /// added to the index only when writing continues elsewhere.
    typing: Option<Typing>,
    /// True if a span may have a stride.
    has_strides: bool,
    /// The long runs that deletions have named. None of their elements is visible, so a deletion
    /// that names them again costs nothing.
    pub(super) emptied: Version,
    /// The last two neighbours with many tombstones between them, and whether the second is below
    /// the first.
    pub(super) neighbours: Option<([Tag; 2], bool)>,
    /// The elements that have adjacent children, by [`key`]. The first such child needs no search.
    pub(super) with_adjacent: Version,
    /// True if the tombstones of this sequence were packed once, and needed again.
    pub(super) was_unpacked: bool,
}

/// The end of an insertion. The next one is nearly always there, and needs no search.
#[derive(Clone, Copy)]
struct Typing {
    /// The last span, and the end of its values in the leaf.
    position: Position,
    end: usize,
    /// The last element of the span, and the number of elements for which there is room.
    last: Tag,
    room: usize,
    stride: u8,
}

#[derive(Clone)]
pub(super) struct Leaf<V> {
    pub(super) spans: Vec<Span>,
    /// The values of the visible elements.
    pub(super) values: V,
}

/// A position before a span of a leaf, or after its last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) leaf: u32,
    pub(super) at: usize,
}

/// The position of an element: its span, and its offset there.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spot {
    pub(super) position: Position,
    pub(super) offset: u32,
}

/// Returns a number of elements, of which a sequence has at most 2³².
pub(super) fn small(n: impl TryInto<u32>) -> u32 {
    n.try_into().unwrap_or(u32::MAX)
}

pub(super) fn later(tag: Tag, by: u64) -> Tag {
    Tag::new(tag.slot(), tag.counter() + by)
}

/// Returns a dot that stands for a tag, with its slot as the replica.
pub(super) fn key(tag: Tag) -> Dot {
    Dot::trusted(ReplicaId::from_u128(tag.slot().into()), tag.counter())
}

/// Returns true if `next` is the event after `tag`.
pub(super) fn is_next(tag: Tag, next: Tag) -> bool {
    tag.slot() == next.slot() && tag.counter() + 1 == next.counter()
}

impl<V: Values> Leaf<V> {
    /// Returns the number of visible elements before a span.
    pub(super) fn before(&self, at: usize) -> usize {
        self.spans[..at].iter().map(Span::visible).sum()
    }

    /// Marks consecutive elements of a span as deleted or visible, and merges them into the neighbouring
    /// spans if possible.
    fn mark(&mut self, at: usize, offset: u32, len: u32, is_deleted: bool) {
        let (span, end) = (self.spans[at], offset + len);
        let part = |from: u32, len| Span { len, ..if from > 0 { span.rest(from) } else { span } };
        let (mut marked, mut from, mut to) =
            (Span { is_deleted, stride: 1, ..part(offset, len) }, at, at + 1);
        // The part may continue the span before it, and the span after it may continue the part.
        if offset == 0 && at > 0 && self.spans[at - 1].can_append(&marked) {
            from = at - 1;
            marked = Span { len: self.spans[from].len + len, ..self.spans[from] };
        }
        if end == span.len
            && let Some(next) = self.spans.get(to).filter(|next| marked.can_append(next))
        {
            marked.len += next.len;
            to += 1;
        }
        let before = (offset > 0).then(|| part(0, offset));
        let after = (end < span.len).then(|| part(end, span.len - end));
        let count = 1 + usize::from(before.is_some()) + usize::from(after.is_some());
        let parts = before.into_iter().chain([marked]).chain(after);
        // Deleting one character after the other only moves the border between two spans.
        if count == to - from {
            self.spans[from..to].iter_mut().zip(parts).for_each(|(span, part)| *span = part);
        } else {
            self.spans.splice(from..to, parts);
        }
    }
}

impl<V: Values> Content<V> {
    #[cold]
    pub(super) fn new() -> Self {
        Content::of(Vec::from([Leaf { spans: Vec::new(), values: V::default() }]))
    }

    /// Creates the content of some leaves in reading order, of which there must be one.
    pub(super) fn of(leaves: Vec<Leaf<V>>) -> Self {
        let counts: Vec<usize> = leaves.iter().map(|leaf| leaf.values.len()).collect();
        let adjacent = leaves.iter().flat_map(|leaf| &leaf.spans).filter(|span| span.is_adjacent);
        Content {
            with_adjacent: Version::from_runs(adjacent.filter_map(|span| Some((key(span.parent?), 1)))),
            order: Order::of(&counts),
            index: Index::of(&leaves),
            len: counts.iter().sum(),
            has_strides: leaves.iter().flat_map(|leaf| &leaf.spans).any(|span| span.stride > 1),
            leaves,
            waiting: Waiting::new(),
            typing: None,
            emptied: Version::new(),
            neighbours: None,
            was_unpacked: false,
        }
    }

    /// Returns the spans, in reading order.
    pub(super) fn spans(&self) -> impl Iterator<Item = &Span> {
        self.order.leaves().flat_map(|leaf| &self.leaves[leaf as usize].spans)
    }

    /// Returns the visible elements in reading order, as spans with consecutive dots.
    pub(super) fn visible_spans(&self) -> impl Iterator<Item = Span> {
        self.spans().filter(|span| !span.is_deleted).flat_map(|span| span.pieces())
    }

    pub(super) fn leaf(&self, position: Position) -> &Leaf<V> {
        &self.leaves[position.leaf as usize]
    }

    pub(super) fn span(&self, position: Position) -> Span {
        self.leaf(position).spans[position.at]
    }

    pub(super) fn tag(&self, spot: Spot) -> Tag {
        self.span(spot.position).at(spot.offset)
    }

    /// Returns the position of the next span, from this position on.
    pub(super) fn next(&self, mut position: Position) -> Option<Position> {
        while position.at == self.leaf(position).spans.len() {
            position = Position { leaf: self.order.ahead(position.leaf, 1)?, at: 0 };
        }
        Some(position)
    }

    /// Returns the position of the span before this position.
    pub(super) fn previous(&self, mut position: Position) -> Option<Position> {
        while position.at == 0 {
            let leaf = self.order.back(position.leaf, 1)?;
            position = Position { leaf, at: self.leaves[leaf as usize].spans.len() };
        }
        Some(Position { at: position.at - 1, ..position })
    }

    /// Returns the spot of an element; `None` if it has not arrived, or still waits for its parent.
    pub(super) fn find(&self, tag: Tag) -> Option<Spot> {
        self.find_next(tag, &mut None)
    }

    /// Returns the place of an element like [`find`](Self::find), for a walk over many events:
    /// `near` is where the index has the one before.
    fn find_next(&self, tag: Tag, near: &mut Near) -> Option<Spot> {
        // The index does not have the end of the last insertion yet.
        if let Some(Typing { position, .. }) = self.typing
            && let Some(offset) = self.span(position).offset_of(tag)
        {
            return Some(Spot { position, offset });
        }
        let leaf = self.index.find(tag, near)?;
        // A leaf has so few spans that searching them one by one is fast.
        let spans = self.leaves[leaf as usize].spans.iter().enumerate();
        let found = spans.into_iter().find_map(|(at, span)| Some((at, span.offset_of(tag)?)));
        found.map(|(at, offset)| Spot { position: Position { leaf, at }, offset })
    }

    /// Returns the spot of a visible element.
    pub(super) fn visible(&self, at: usize) -> Spot {
        let (leaf, mut rest) = self.order.find(at);
        for (at, span) in self.leaves[leaf as usize].spans.iter().enumerate() {
            if rest < span.visible() {
                return Spot { position: Position { leaf, at }, offset: small(rest) };
            }
            rest -= span.visible();
        }
        unreachable!("the leaf has as many visible elements as its count")
    }

    /// Returns some visible elements, as runs.
    pub(super) fn elements(&self, range: Range<usize>) -> Vec<(Tag, u64)> {
        let (mut elements, mut at) = (Vec::new(), range.start);
        while at < range.end {
            let spot = self.visible(at);
            let len = (self.span(spot.position).consecutive(spot.offset) as usize).min(range.end - at);
            elements.push((self.tag(spot), len as u64));
            at += len;
        }
        elements
    }

    fn note(&mut self, span: &Span, leaf: u32) {
        self.index.note(span.first, span.last(), leaf);
    }

    /// Splits the leaf of a position if it is full. Returns the same position afterwards.
    pub(super) fn make_room(&mut self, position: Position) -> Position {
        let leaf = &mut self.leaves[position.leaf as usize];
        let len = leaf.spans.len();
        // A leaf is split between spans, so one with a single span stays whole.
        if len < MAX_SPANS && (len < 2 || leaf.values.len() <= MAX_VALUES) {
            return position;
        }
        // At the end of a text, only the last span moves to the new leaf. So the leaves of a text
        // that grows there stay full.
        let is_end = position.at == len && self.order.ahead(position.leaf, 1).is_none();
        let middle = if is_end { len - 1 } else { len / 2 };
        let leaf = &mut self.leaves[position.leaf as usize];
        let values = leaf.values.split_off(leaf.before(middle));
        let right = Leaf { spans: leaf.spans.split_off(middle), values };
        let count = leaf.values.len();
        let new = self.order.insert_after(position.leaf);
        self.order.count(position.leaf, count);
        self.order.count(new, right.values.len());
        let mut moved: Vec<(Tag, Tag)> = right.spans.iter().map(|span| (span.first, span.last())).collect();
        self.leaves.push(right);
        moved.sort_unstable();
        // Consecutive elements need one entry in the index.
        moved.dedup_by(|next, last| {
            let is_joined = is_next(last.1, next.0);
            if is_joined {
                last.1 = next.1;
            }
            is_joined
        });
        moved.into_iter().for_each(|(first, last)| self.index.note(first, last, new));
        if position.at > middle { Position { leaf: new, at: position.at - middle } } else { position }
    }

    /// Splits a span before one of its elements. Returns the position between the two parts.
    pub(super) fn split(&mut self, Spot { position, offset }: Spot) -> Position {
        if offset == 0 {
            return position;
        }
        self.stop_typing();
        let between = self.make_room(Position { at: position.at + 1, ..position });
        // The span may have gone to another leaf.
        let first = self.previous(between).expect("the span that is being split");
        let span = &mut self.leaves[first.leaf as usize].spans[first.at];
        let rest = span.rest(offset);
        span.len = offset;
        // Both parts must be in one leaf, where their values are.
        let between = Position { leaf: first.leaf, at: first.at + 1 };
        self.leaves[between.leaf as usize].spans.insert(between.at, rest);
        between
    }

    /// Returns the last element of the last insertion, if that has ended before the visible element
    /// at `at`, and a run can be added to its span.
    #[inline]
    pub(super) fn typing_at(&self, at: usize, run: (Tag, Dot), len: usize) -> Option<Tag> {
        let typing = self.typing.as_ref()?;
        let is_there = self.order.is_at(at, typing.position.leaf, typing.end);
        (is_there && self.takes(typing, run, len)).then_some(typing.last)
    }

    /// Returns true if elements from `first` on can be added to the span of the last insertion.
    #[inline]
    fn takes(&self, typing: &Typing, (first, dot): (Tag, Dot), len: usize) -> bool {
        let follows =
            is_next(typing.last, first) && typing.stride == 1 || len == 1 && self.is_in_stride(typing, first);
        // Elements that wait for the new ones need their places, too.
        follows && len <= typing.room && !self.waiting.awaits(dot, len as u64)
    }

    /// Returns true if the span of the last insertion can continue with an element after a gap.
    #[inline(never)]
    fn is_in_stride(&self, typing: &Typing, next: Tag) -> bool {
        let Ok(stride) = u8::try_from(next.bits().wrapping_sub(typing.last.bits())) else { return false };
        next.slot() == typing.last.slot()
            && (stride == typing.stride || self.span(typing.position).len == 1)
            && self.next_element(typing.last).is_none_or(|other| other > next)
    }

    /// Adds elements from `first` on to the last insertion. `insert` puts their values among those
    /// of the leaf.
    #[inline]
    pub(super) fn type_on(&mut self, first: Tag, len: usize, insert: impl FnOnce(&mut V, usize)) {
        let Some(Typing { position, end, last, room, stride }) = &mut self.typing else { return };
        let leaf = &mut self.leaves[position.leaf as usize];
        insert(&mut leaf.values, *end);
        let span = &mut leaf.spans[position.at];
        *stride = (first.counter() - last.counter()).to_le_bytes()[0];
        (span.len, span.stride) = (span.len + small(len), *stride);
        self.has_strides |= *stride > 1;
        *end += len;
        *last = later(first, len as u64 - 1);
        *room -= len;
        self.len += len;
        self.order.count(position.leaf, leaf.values.len());
    }

    /// Ends the last insertion, before something else changes.
    fn stop_typing(&mut self) {
        if let Some(Typing { position, .. }) = self.typing.take() {
            self.note(&self.span(position), position.leaf);
        }
    }

    /// Adds a run, and everything that has waited for its elements.
    pub(super) fn add(&mut self, names: &Names, mut run: Run<V>) {
        // Typed elements nearly always follow the last ones.
        if self.type_run(names, &mut run) {
            return;
        }
        let spot = self.parent_of(names, &run);
        // The parent has not arrived yet.
        if let (Some(parent), None) = (run.parent, spot) {
            return self.waiting.add(parent, run);
        }
        self.put(names, run, spot);
    }

    /// Adds the values of a run and returns true, if it continues the last insertion.
    fn type_run(&mut self, names: &Names, run: &mut Run<V>) -> bool {
        let (Some(typing), Some(first)) = (&self.typing, names.tag(run.first)) else { return false };
        let continues = !run.is_left
            && !run.is_adjacent
            && run.parent == Some(Dot::trusted(run.first.replica(), typing.last.counter()))
            && self.takes(typing, (first, run.first), whole(run.len));
        let Some(values) = run.values.take_if(|_| continues) else { return false };
        self.type_on(first, whole(run.len), |all, at| all.insert_all(at, values));
        true
    }

    /// Returns the spot of the parent of a new run. If the dots of the run are between those of a
    /// span with a stride, that span is cut first.
    fn parent_of(&mut self, names: &Names, run: &Run<V>) -> Option<Spot> {
        if let Some(first) = names.tag(run.first).filter(|_| self.has_strides)
            && let Some(next) = self.next_element(first).and_then(|next| self.find(next))
        {
            self.split(next);
        }
        self.find(names.tag(run.parent?)?)
    }

    /// Adds a run after its parent has arrived, and everything that has waited for its elements.
    pub(super) fn put(&mut self, names: &Names, run: Run<V>, parent: Option<Spot>) {
        let (first, last) = (run.first, run.last());
        self.put_one(names, run, parent);
        self.put_waiting(names, first, last);
    }

    /// Adds the runs that waited for the elements from `first` to `last`.
    fn put_waiting(&mut self, names: &Names, mut first: Dot, mut last: Dot) {
        let mut runs = Vec::new();
        loop {
            // The least sibling is added first, so that the others find their places without a long
            // search.
            while let Some(mut children) = self.waiting.children(first, last) {
                runs.append(&mut children);
            }
            let Some(run) = runs.pop() else { return };
            (first, last) = (run.first, run.last());
            let parent = self.parent_of(names, &run);
            self.put_one(names, run, parent);
        }
    }

    /// Adds copies of values that are written here, and everything that has waited for their
    /// elements.
    pub(super) fn put_copy(
        &mut self,
        names: &Names,
        mut run: Run<V>,
        parent: Option<Spot>,
        values: &V::Slice,
    ) {
        let (first, last) = (run.first, run.last());
        // A long text becomes several spans, which needs a copy to cut.
        if V::count(values) > MAX_VALUES {
            run.values.get_or_insert_default().insert_copy(0, values);
            self.put_one(names, run, parent);
        } else {
            let (position, span) = self.position(names, &run, parent);
            self.put_span(position, span, |all, at| all.insert_copy(at, values));
        }
        self.put_waiting(names, first, last);
    }

    /// Returns the position of a new run, and the run as a span.
    fn position(&mut self, names: &Names, run: &Run<V>, parent: Option<Spot>) -> (Position, Span) {
        let first = names.tag(run.first).expect("the replicas of all events have names");
        let above = parent.map(|parent| self.tag(parent));
        let (position, rights, lefts) = self.open(names, (run.is_adjacent, first), parent, run.is_left);
        let len = u32::try_from(run.len).expect("a sequence has at most 2³² elements");
        let (is_left, is_adjacent, is_deleted) = (run.is_left, run.is_adjacent, run.values.is_none());
        (
            position,
            Span { first, stride: 1, parent: above, len, rights, lefts, is_left, is_adjacent, is_deleted },
        )
    }

    fn put_one(&mut self, names: &Names, run: Run<V>, parent: Option<Spot>) {
        let (mut position, mut span) = self.position(names, &run, parent);
        let Some(values) = run.values else {
            self.put_span(position, span, |_, _| {});
            return;
        };
        let len = values.len();
        if len <= MAX_VALUES {
            self.put_span(position, span, |all, at| all.insert_all(at, values));
            return;
        }
        let lens = (0..len).step_by(MAX_VALUES).map(|from| MAX_VALUES.min(len - from));
        // A pasted text becomes spans that each fit into a leaf.
        values.into_parts(lens).for_each(|values| {
            let rest = (span.len as usize > values.len()).then(|| span.rest(small(values.len())));
            span.len = small(values.len());
            position = self.put_span(position, span, |all, at| all.insert_all(at, values));
            rest.into_iter().for_each(|rest| span = rest);
        });
    }

    /// Adds a span, or extends the one before it. `insert` puts the values among those of the leaf.
    /// Returns the position after the span.
    pub(super) fn put_span(
        &mut self,
        position: Position,
        span: Span,
        insert: impl FnOnce(&mut V, usize),
    ) -> Position {
        self.stop_typing();
        let before = position.at.checked_sub(1).map(|at| self.leaf(position).spans[at]);
        // A text that is typed in a row stays one span.
        let joins = before.is_some_and(|before| before.can_append(&span));
        let position =
            if joins { Position { at: position.at - 1, ..position } } else { self.make_room(position) };
        let leaf = &mut self.leaves[position.leaf as usize];
        let start = leaf.before(position.at + usize::from(joins));
        // Copying a value may panic, so this comes first.
        insert(&mut leaf.values, start);
        if joins {
            leaf.spans[position.at].len += span.len;
        } else {
            leaf.spans.insert(position.at, span);
        }
        if span.is_deleted {
            // Typing never continues deleted elements, so the index gets them at once.
            self.note(&span, position.leaf);
        } else {
            self.len += span.visible();
            self.order.count(position.leaf, leaf.values.len());
            self.start_typing(position, start + span.visible());
        }
        Position { at: position.at + 1, ..position }
    }

    /// Remembers the end of a span, so that the next insertion there needs no search. The values of
    /// the span end at `end`.
    fn start_typing(&mut self, position: Position, end: usize) {
        let (leaf, span) = (self.leaf(position), self.span(position));
        // A leaf may have twice its values until writing continues elsewhere, so typing does not
        // split it.
        let room = (MAX_VALUES - span.visible()).min((2 * MAX_VALUES).saturating_sub(leaf.values.len()));
        self.typing = Some(Typing { position, end, last: span.last(), room, stride: span.stride });
    }

    /// Splits a run into parts that are visible, deleted or unknown here, each as a whole.
    pub(super) fn parts(&self, first: Tag, len: u64, mut take: impl FnMut(u64, u64, Option<Spot>)) {
        let (mut at, mut near) = (0, None);
        while at < len {
            let tag = later(first, at);
            let spot = self.find_next(tag, &mut near);
            let count = self.count_from(tag, spot).min(len - at);
            take(at, count, spot);
            at += count;
        }
    }

    /// Returns the number of elements in the rest of a span, or without a place, from `tag` on.
    fn count_from(&self, tag: Tag, spot: Option<Spot>) -> u64 {
        match spot {
            Some(spot) => self.span(spot.position).consecutive(spot.offset).into(),
            None => self.next_element(tag).map_or(u64::MAX, |next| next.counter() - tag.counter()),
        }
    }

    /// Deletes the visible ones of some elements, and moves their values to `dead`.
    pub(super) fn delete(&mut self, first: Tag, len: u64, dead: &mut V) {
        self.delete_with(first, len, dead, |_, _, _| {});
    }

    /// Deletes like [`delete`](Self::delete). `note` gets each visible stretch before it goes.
    pub(super) fn delete_with(
        &mut self,
        first: Tag,
        len: u64,
        dead: &mut V,
        mut note: impl FnMut(&Self, Spot, u64),
    ) {
        let (mut at, mut near) = (0, None);
        let mut leaves = Few::new();
        // A deletion may name four billion elements in a few bytes, so it is applied span by span,
        // and gaps are skipped.
        while at < len {
            let tag = later(first, at);
            let spot = self.find_next(tag, &mut near);
            let count = self.count_from(tag, spot).min(len - at);
            if let Some(spot) = spot.filter(|spot| self.is_visible(*spot)) {
                note(self, spot, count);
                leaves.push(self.take_out(spot, small(count), dead));
            }
            at += count;
        }
        // Words that were typed all over a text are many in each leaf, which is counted once.
        if leaves.len() > self.leaves.len() {
            return (0..small(self.leaves.len())).for_each(|leaf| self.count(leaf));
        }
        leaves.sort_unstable();
        leaves.dedup();
        leaves.into_iter().for_each(|leaf| self.count(leaf));
    }

    /// Returns the element right before a visible one, if it is visible and in the same leaf.
    pub(super) fn visible_left(&self, Spot { position, offset }: Spot) -> Option<Tag> {
        let spans = &self.leaf(position).spans;
        match offset.checked_sub(1) {
            Some(offset) => Some(spans[position.at].at(offset)),
            None => spans[..position.at].last().filter(|span| !span.is_deleted).map(Span::last),
        }
    }

    /// Returns a later dot of the replica of `tag`, such that no element is between the two; `None`
    /// if there is no later element.
    pub(super) fn next_element(&self, tag: Tag) -> Option<Tag> {
        // The index has a leaf for a dot that is no element only within a span with a stride.
        let leaf = self.has_strides.then(|| self.index.find(tag, &mut None)).flatten();
        let spans = leaf.into_iter().flat_map(|leaf| self.leaves[leaf as usize].spans.iter().copied());
        let spans = spans.chain(self.typing.map(|typing| self.span(typing.position)));
        let next = spans.filter_map(|span| Some(span.at(span.offset_after(tag)?)));
        next.chain(self.index.next(tag)).min().filter(|next| next.slot() == tag.slot())
    }

    /// Returns the last element that the writer of `tag` has inserted before it, or before the span
    /// with a stride around it.
    pub(super) fn typed_before(&self, tag: Tag) -> Option<Spot> {
        let typed = self.typing.map(|typing| typing.last).filter(|last| *last < tag);
        self.find(typed.max(self.index.previous(tag)).filter(|last| last.slot() == tag.slot())?)
    }

    /// Deletes consecutive visible elements of one span, and moves their values to `dead`.
    pub(super) fn bury(&mut self, spot: Spot, len: u32, dead: &mut V) {
        let leaf = self.take_out(spot, len, dead);
        self.count(leaf);
    }

    /// Deletes elements like [`bury`](Self::bury), and returns their leaf, which is yet to be
    /// counted.
    fn take_out(&mut self, spot: Spot, len: u32, dead: &mut V) -> u32 {
        let Spot { position, offset } = self.prepare(spot);
        let leaf = &mut self.leaves[position.leaf as usize];
        let start = leaf.before(position.at) + offset as usize;
        leaf.values.move_to(dead, start..start + len as usize);
        leaf.mark(position.at, offset, len, true);
        self.len -= len as usize;
        position.leaf
    }

    fn count(&mut self, leaf: u32) {
        self.order.count(leaf, self.leaves[leaf as usize].values.len());
    }

    /// Gives deleted elements their values back.
    pub(super) fn revive(&mut self, first: Tag, values: V) {
        self.emptied = Version::new();
        let mut parts = Few::new();
        self.parts(first, values.len() as u64, |at, len, _| parts.push((later(first, at), len)));
        let lens = parts.iter().map(|(_, len)| whole(*len));
        for ((tag, len), values) in parts.iter().zip(values.into_parts(lens)) {
            let Some(spot) = self.find(*tag).filter(|spot| !self.is_visible(*spot)) else { continue };
            let Spot { position, offset } = self.prepare(spot);
            let leaf = &mut self.leaves[position.leaf as usize];
            leaf.values.insert_all(leaf.before(position.at), values);
            leaf.mark(position.at, offset, small(*len), false);
            self.len += whole(*len);
            self.count(position.leaf);
        }
    }

    /// Makes room for the parts of a span that is to be cut. Returns the same element afterwards.
    fn prepare(&mut self, Spot { position, offset }: Spot) -> Spot {
        self.stop_typing();
        let after = self.make_room(Position { at: position.at + 1, ..position });
        Spot { position: Position { at: after.at - 1, ..after }, offset }
    }

    /// Returns the elements that `version` has, or those that it lacks, as runs in any order.
    /// Nothing is done for each element, because a few bytes can encode any number of deleted ones.
    pub(super) fn runs(&self, names: &Names, version: &Version, has: bool) -> Vec<Run<V>> {
        let mut runs = Vec::new();
        for leaf in self.order.leaves() {
            let (leaf, mut start) = (&self.leaves[leaf as usize], 0);
            for span in leaf.spans.iter().flat_map(|span| span.pieces()) {
                let (first, last) = (names.dot(span.first), span.last().counter());
                let position = |counter: u64| start + whole(counter - first.counter());
                for (from, to, _) in
                    version.parts(first.replica(), first.counter(), last).filter(|(.., is_in)| *is_in == has)
                {
                    let is_first = from == first.counter();
                    runs.push(Run {
                        first: Dot::trusted(first.replica(), from),
                        len: to - from + 1,
                        // Each part after the first hangs on the element before it.
                        parent: if is_first {
                            span.parent.map(|tag| names.dot(tag))
                        } else {
                            Some(Dot::trusted(first.replica(), from - 1))
                        },
                        is_left: is_first && span.is_left,
                        is_adjacent: is_first && span.is_adjacent,
                        values: (!span.is_deleted)
                            .then(|| leaf.values.copy(position(from)..position(to) + 1)),
                    });
                }
                start += span.visible();
            }
        }
        for run in self.waiting.iter() {
            run.clone().split_by(version, |run, is_in| runs.extend((is_in == has).then_some(run)));
        }
        runs
    }

    /// Returns true if some element may be one of these events. Waiting elements are not searched:
    /// if there are any, the answer is true.
    fn has_any(&self, names: &Names, events: &Version) -> bool {
        let has_any = |(replica, first, last)| {
            let tag = names.tag(Dot::trusted(replica, first));
            let next = |tag| self.next_element(tag).is_some_and(|next| next.counter() <= last);
            tag.is_some_and(|tag| self.find(tag).is_some() || next(tag))
        };
        !self.waiting.is_empty() || events.intervals().any(has_any)
    }

    /// Removes the elements of some events as if they had never arrived, and returns their values.
    /// Nothing is cloned or dropped, because a panic may be unwinding.
    pub(super) fn take_back(&mut self, names: &Names, events: &Version) -> V {
        let mut dead = V::default();
        // Building the tree anew is `O(n)`, so it is avoided if nothing is to be removed.
        if !self.has_any(names, events) {
            return dead;
        }
        // Undone elements may be parents of others. Building the tree anew puts these back among
        // the waiting ones.
        let Content { mut leaves, order, waiting, .. } = core::mem::replace(self, Content::new());
        let mut sort = |run: Run<V>| {
            run.split_by(events, |run, is_gone| match run.values {
                Some(values) if is_gone => dead.append(values),
                None if is_gone => {}
                _ => self.add(names, run),
            });
        };
        for leaf in order.leaves() {
            let Leaf { spans, values: rest } = &mut leaves[leaf as usize];
            let spans = || spans.iter().flat_map(|span| span.pieces());
            let values = core::mem::take(rest).into_parts(spans().map(|span| span.visible()));
            for (span, values) in spans().zip(values) {
                sort(span.run(names, (!span.is_deleted).then_some(values)));
            }
        }
        waiting.into_runs().for_each(sort);
        dead
    }

    pub(super) fn is_visible(&self, spot: Spot) -> bool {
        !self.span(spot.position).is_deleted
    }
}
