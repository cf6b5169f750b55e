//! The iterators of the tree.

use alloc::vec::{IntoIter, Vec};
use core::fmt;
use core::iter::FusedIterator;
use core::ops::Range;

use super::node::Node;
use crate::counts::visited;

/// An iterator over keys and their values, in the order of the keys.
///
/// `nth` and `nth_back`, and therefore `skip`, are `O(log n)`.
pub struct Entries<'a, K, V> {
    root: &'a Node<K, V>,
    front: &'a [(K, V)],
    /// The indices of the entries between `front` and `back`. Nodes do not know their parents, so each
    /// next leaf is found from the root.
    middle: Range<usize>,
    back: &'a [(K, V)],
}

impl<'a, K, V> Entries<'a, K, V> {
    #[inline]
    pub(super) fn new(root: &'a Node<K, V>, indices: Range<usize>) -> Self {
        match root {
            Node::Leaf(entries) => Entries { root, front: &entries[indices], middle: 0..0, back: &[] },
            Node::Branch(..) => Entries { root, front: &[], middle: indices, back: &[] },
        }
    }

    fn fill_front(&mut self) {
        if self.middle.is_empty() {
            self.front = core::mem::take(&mut self.back);
        } else {
            let (run, at) = self.root.run_around(self.middle.start);
            self.front = &run[at..run.len().min(at + self.middle.len())];
            self.middle.start += self.front.len();
        }
    }

    fn fill_back(&mut self) {
        if self.middle.is_empty() {
            self.back = core::mem::take(&mut self.front);
        } else {
            let (run, at) = self.root.run_around(self.middle.end - 1);
            self.back = &run[(at + 1).saturating_sub(self.middle.len())..=at];
            self.middle.end -= self.back.len();
        }
    }
}

/// Returns the part of `n` steps that fits into `len`, and subtracts it from them.
#[inline]
fn spend(n: &mut usize, len: usize) -> usize {
    let spent = len.min(*n);
    *n -= spent;
    spent
}

impl<'a, K, V> Iterator for Entries<'a, K, V> {
    type Item = (&'a K, &'a V);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        visited(1);
        if self.front.is_empty() {
            self.fill_front();
        }
        self.front.split_off_first().map(|(key, value)| (key, value))
    }

    #[inline]
    fn size_hint(&self) -> (usize, Option<usize>) {
        let len = self.front.len() + self.middle.len() + self.back.len();
        (len, Some(len))
    }

    fn nth(&mut self, mut n: usize) -> Option<Self::Item> {
        self.front = &self.front[spend(&mut n, self.front.len())..];
        self.middle.start += spend(&mut n, self.middle.len());
        self.back = &self.back[spend(&mut n, self.back.len())..];
        self.next()
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }

    /// Passes each leaf in a loop of its own, which the compiler can unroll.
    fn fold<B, F: FnMut(B, Self::Item) -> B>(mut self, mut folded: B, mut step: F) -> B {
        while self.len() > 0 {
            let leaf = core::mem::take(&mut self.front);
            visited(leaf.len());
            folded = leaf.iter().fold(folded, |folded, (key, value)| step(folded, (key, value)));
            self.fill_front();
        }
        folded
    }
}

impl<K, V> DoubleEndedIterator for Entries<'_, K, V> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        visited(1);
        if self.back.is_empty() {
            self.fill_back();
        }
        self.back.split_off_last().map(|(key, value)| (key, value))
    }

    fn nth_back(&mut self, mut n: usize) -> Option<Self::Item> {
        self.back = &self.back[..self.back.len() - spend(&mut n, self.back.len())];
        self.middle.end -= spend(&mut n, self.middle.len());
        self.front = &self.front[..self.front.len() - spend(&mut n, self.front.len())];
        self.next_back()
    }
}

impl<K, V> ExactSizeIterator for Entries<'_, K, V> {}

impl<K, V> FusedIterator for Entries<'_, K, V> {}

impl<K, V> Clone for Entries<'_, K, V> {
    fn clone(&self) -> Self {
        Entries { middle: self.middle.clone(), ..*self }
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for Entries<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.clone()).finish()
    }
}

/// The rest of a branch: its entries, and the child after each.
type Rest<K, V> = (IntoIter<(K, V)>, IntoIter<Node<K, V>>);

/// An iterator that consumes a tree, and frees each node when it has passed it.
pub(crate) struct IntoEntries<K, V> {
    leaf: IntoIter<(K, V)>,
    above: Vec<Rest<K, V>>,
}

impl<K, V> IntoEntries<K, V> {
    pub(super) fn new(root: Node<K, V>) -> Self {
        let mut entries = IntoEntries { leaf: IntoIter::default(), above: Vec::new() };
        entries.descend(Some(root));
        entries
    }

    /// Moves to the first leaf of a node.
    fn descend(&mut self, mut next: Option<Node<K, V>>) {
        while let Some(node) = next.take() {
            match node {
                Node::Leaf(entries) => self.leaf = entries.into_iter(),
                Node::Branch(_, branch) => {
                    let mut children = branch.children.into_iter();
                    next = children.next();
                    self.above.push((branch.entries.into_iter(), children));
                }
            }
        }
    }
}

impl<K, V> Iterator for IntoEntries<K, V> {
    type Item = (K, V);

    fn next(&mut self) -> Option<(K, V)> {
        if let Some(entry) = self.leaf.next() {
            return Some(entry);
        }
        loop {
            let (entries, children) = self.above.last_mut()?;
            if let Some(entry) = entries.next() {
                let child = children.next();
                self.descend(child);
                return Some(entry);
            }
            self.above.pop();
        }
    }
}
