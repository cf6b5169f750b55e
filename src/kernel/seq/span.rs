//! The unit in which a sequence keeps its elements.

use super::change::Run;
use super::content::{MAX_VALUES, is_next, later, small};
use crate::causality::{Names, Tag};

/// Neighbouring elements, each the right child of the one before.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) first: Tag,
    /// The difference between the dots of two neighbours. It is above 1 if the writer has written
    /// something else after each of them, such as a cursor. Such a span is visible, and no other
    /// element has a dot between its first and its last one.
    pub(super) stride: u8,
    /// The parent of the first element; `None` at the top of the tree.
    pub(super) parent: Option<Tag>,
    pub(super) len: u32,
    /// The numbers of steps to the right and to the left on the way from the top of the tree to the
    /// first element. The subtree on one side of an element ends at the first element that has no
    /// more steps to that side.
    pub(super) rights: u64,
    pub(super) lefts: u32,
    pub(super) is_left: bool,
    pub(super) is_adjacent: bool,
    pub(super) is_deleted: bool,
}

impl Span {
    /// Returns the element at an offset.
    pub(super) fn at(&self, offset: u32) -> Tag {
        later(self.first, u64::from(offset) * u64::from(self.stride))
    }

    pub(super) fn last(&self) -> Tag {
        self.at(self.len - 1)
    }

    /// Returns the number of elements with consecutive dots, from an offset on.
    pub(super) fn consecutive(&self, offset: u32) -> u32 {
        if self.stride == 1 { self.len - offset } else { 1 }
    }

    /// Returns the span in parts with consecutive dots.
    pub(super) fn pieces(self) -> impl Iterator<Item = Span> {
        let len = self.consecutive(0);
        (0..self.len / len).map(move |at| Span {
            len,
            stride: 1,
            ..if at == 0 { self } else { self.rest(at) }
        })
    }

    pub(super) fn visible(&self) -> usize {
        // Without a branch, because no processor can predict which spans are deleted.
        self.len as usize * usize::from(!self.is_deleted)
    }

    /// Returns the elements from `at` on, which must not be 0.
    pub(super) fn rest(&self, at: u32) -> Self {
        Span {
            first: self.at(at),
            parent: Some(self.at(at - 1)),
            len: self.len - at,
            rights: self.rights + u64::from(at),
            is_left: false,
            is_adjacent: false,
            ..*self
        }
    }

    /// Returns true if `next` belongs to the same run.
    pub(super) fn continues(&self, next: &Span) -> bool {
        next.parent == Some(self.last())
            && !next.is_left
            && !next.is_adjacent
            && self.is_deleted == next.is_deleted
            && (self.stride, next.stride) == (1, 1)
            && is_next(self.last(), next.first)
    }

    /// Returns true if `next` can be appended to this span.
    pub(super) fn can_append(&self, next: &Span) -> bool {
        // Deleted elements have no values, so a leaf has room for any number of them.
        let max_len = if self.is_deleted { u32::MAX } else { small(MAX_VALUES) };
        self.continues(next) && self.len.checked_add(next.len).is_some_and(|len| len <= max_len)
    }

    /// Returns the run that these elements are, which must be consecutive.
    pub(super) fn run<V>(&self, names: &Names, values: Option<V>) -> Run<V> {
        Run {
            first: names.dot(self.first),
            len: self.len.into(),
            parent: self.parent.map(|tag| names.dot(tag)),
            is_left: self.is_left,
            is_adjacent: self.is_adjacent,
            values,
        }
    }

    pub(super) fn offset_of(&self, tag: Tag) -> Option<u32> {
        let (distance, stride) = (tag.bits().wrapping_sub(self.first.bits()), u64::from(self.stride));
        if distance >= u64::from(self.len) * stride {
            return None;
        }
        if stride == 1 {
            Some(small(distance))
        } else {
            (distance % stride == 0).then(|| small(distance / stride))
        }
    }

    /// Returns the offset of the first element with a greater dot than `tag`.
    pub(super) fn offset_after(&self, tag: Tag) -> Option<u32> {
        let after = |distance| small(distance / u64::from(self.stride) + 1);
        (tag < self.last()).then(|| tag.bits().checked_sub(self.first.bits()).map_or(0, after))
    }
}
