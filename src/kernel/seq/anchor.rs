//! Positions in a sequence that stay valid while others write.

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;

use super::content::Position;
use super::removed::Entry;
use super::{Seq, Values};
use crate::causality::{Dot, Names};
use crate::kernel::{Causal, Newtype};

/// A place in a [`Text`](crate::Text) or a [`List`](crate::List) that stays where it is while
/// others write: a cursor, or the end of a selection.
///
/// It is right after an element, or right before one. If the element is removed, the anchor is
/// where the element was, at least until the removal is [settled](crate::Causal::settle). It can be
/// sent to other replicas.
///
/// ```
/// use rejoin::{Replica, Text};
///
/// let mut ada = Replica::<Text>::new();
/// ada.edit(|text| text.push("Hello world"));
/// let cursor = ada.anchor(|text| Some(text), 5).unwrap();
///
/// ada.edit(|text| text.insert(0, "Oh! "));
/// assert_eq!(ada.position(|text| Some(text), &cursor), Some(9));
/// ```
///
/// The side matters for elements that are inserted exactly there:
///
/// ```text
///    a b|  c d     After(b)       insert x at 2      a b|x c d
///    a b  |c d     Before(c)      insert x at 2      a b x|c d
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Anchor {
    /// Right after an element; `None` for the beginning.
    After(Option<Dot>),
    /// Right before an element; `None` for the end.
    Before(Option<Dot>),
}

impl Anchor {
    /// Returns the element.
    pub(crate) fn element(&self) -> Option<Dot> {
        match self {
            Anchor::After(element) | Anchor::Before(element) => *element,
        }
    }

    /// Returns the same place at another element.
    pub(crate) fn map(&self, other: impl FnOnce(Dot) -> Dot) -> Self {
        match self {
            Anchor::After(element) => Anchor::After(element.map(other)),
            Anchor::Before(element) => Anchor::Before(element.map(other)),
        }
    }
}

impl<V: Values> Seq<V> {
    /// Returns the anchor after the visible element `at - 1`; `None` beyond the end.
    pub(crate) fn after(&self, names: &Names, at: usize) -> Option<Anchor> {
        // At the beginning there is no element, and `After(None)` stands for that.
        let Some(before) = at.checked_sub(1) else { return Some(Anchor::After(None)) };
        self.element(names, before).map(|dot| Anchor::After(Some(dot)))
    }

    /// Returns the anchor before the visible element `at`; `None` beyond the end.
    pub(crate) fn before(&self, names: &Names, at: usize) -> Option<Anchor> {
        // At the end there is no element, and `Before(None)` stands for that.
        (at <= self.len()).then(|| Anchor::Before(self.element(names, at)))
    }

    fn element(&self, names: &Names, at: usize) -> Option<Dot> {
        let content = self.content.as_ref().filter(|content| at < content.len)?;
        Some(names.dot(content.tag(content.visible(at))))
    }

    /// Returns a value that orders anchors, also those with no visible element between them. It is
    /// valid until the sequence changes. The error is the element, if it is not in the tree.
    pub(crate) fn rank(&self, names: &Names, anchor: &Anchor) -> Result<impl Ord + Copy + use<V>, Dot> {
        let is_after = matches!(anchor, Anchor::After(_));
        let Some(dot) = anchor.element() else { return Ok((!is_after, None, false)) };
        let rank =
            self.content.as_ref().and_then(|content| Some(content.rank(content.find(names.tag(dot)?)?)));
        rank.map(|rank| (false, Some(rank), is_after)).ok_or(dot)
    }

    /// Returns the number of visible elements before an anchor.
    pub(crate) fn position(&self, names: &Names, anchor: &Anchor) -> Option<usize> {
        let (dot, has_passed) = match anchor {
            Anchor::After(None) => return Some(0),
            Anchor::Before(None) => return Some(self.len()),
            Anchor::After(Some(dot)) => (*dot, true),
            Anchor::Before(Some(dot)) => (*dot, false),
        };
        if let Some(content) = &self.content
            && let Some(spot) = names.tag(dot).and_then(|tag| content.find(tag))
        {
            return Some(if has_passed { content.count_through(spot) } else { content.count_before(spot) });
        }
        self.packed_position(names, dot)
    }

    /// Returns the number of visible elements before a packed tombstone.
    fn packed_position(&self, names: &Names, dot: Dot) -> Option<usize> {
        let entries = self.is_packed().then(|| self.entries(names))?;
        let mut runs = entries.filter_map(|entry| match entry {
            Entry::Tombstones(run) => Some((run.first, (run.last(), run.parent))),
            Entry::Deletion(_) => None,
        });
        let Some(content) = self.content.as_ref().filter(|content| content.len > 0) else {
            return runs.any(|(first, (last, _))| (first..=last).contains(&dot)).then_some(0);
        };
        // Only whole trees are packed, so the root of one orders it among the visible elements.
        let (runs, mut next, mut root) = (runs.collect::<BTreeMap<_, _>>(), Some(dot), dot);
        while let Some(dot) = next {
            let (first, (_, parent)) =
                runs.range(..=dot).next_back().filter(|(_, (last, _))| dot <= *last)?;
            (root, next) = (*first, *parent);
        }
        let Position { leaf, at } = content.at_top(names, (false, names.tag(root)?));
        Some(content.order.before(leaf) + content.leaves[leaf as usize].before(at))
    }

    /// Returns the sequence with all tombstones in its tree, for many calls of
    /// [`position`](Self::position).
    pub(crate) fn unpacked(&self, names: &Names) -> Cow<'_, Self> {
        let mut seq = Cow::Borrowed(self);
        if self.is_packed() {
            seq.to_mut().unpack(names);
        }
        seq
    }
}

impl<S> Causal<S> {
    /// Returns the [`Anchor`] right after the element `at - 1`; `None` beyond the end, or if
    /// `place` finds nothing.
    pub fn anchor<V: Values + 'static, T: Newtype<Inner = Seq<V>> + 'static>(
        &self,
        place: impl FnOnce(&S) -> Option<&T>,
        at: usize,
    ) -> Option<Anchor> {
        place(self)?.inner().after(self.names(), at)
    }

    /// Returns the [`Anchor`] right before the element `at`; `None` beyond the end, or if `place`
    /// finds nothing.
    pub fn anchor_before<V: Values + 'static, T: Newtype<Inner = Seq<V>> + 'static>(
        &self,
        place: impl FnOnce(&S) -> Option<&T>,
        at: usize,
    ) -> Option<Anchor> {
        place(self)?.inner().before(self.names(), at)
    }

    /// Returns the present position of an [`Anchor`]; `None` if the element has not arrived yet or was
    /// dropped by settling, or if `place` finds another sequence.
    pub fn position<V: Values + 'static, T: Newtype<Inner = Seq<V>> + 'static>(
        &self,
        place: impl FnOnce(&S) -> Option<&T>,
        anchor: &Anchor,
    ) -> Option<usize> {
        place(self)?.inner().position(self.names(), anchor)
    }
}
