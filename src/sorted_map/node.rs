//! The nodes of the tree. Only [`search`], [`Node::hinted`] and [`Node::find`] compare keys.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::mem;

use crate::counts::visited;

/// All leaves have the same depth, and only the root may be empty.
#[derive(Clone)]
pub(super) enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    /// The number of entries here and below. It is not in the box, so that adding up the counts of
    /// siblings follows no pointer.
    Branch(usize, Box<Branch<K, V>>),
}

#[derive(Clone)]
pub(super) struct Branch<K, V> {
    pub(super) entries: Vec<(K, V)>,
    /// One more than entries.
    pub(super) children: Vec<Node<K, V>>,
    /// The child of the last write. It may be out of date, or out of range.
    hint: usize,
}

/// The position of an entry, or of a gap in a leaf.
#[derive(Clone, Copy, Default)]
pub(super) struct Path {
    /// The child in each branch on the way, in six bits. Branches have five children or more, except at
    /// the ends of the map, so no memory holds a tree with more than 21 levels.
    steps: u128,
    depth: u32,
    /// The index in the last node.
    pub(super) at: usize,
}

impl Path {
    #[inline]
    fn push(&mut self, child: usize) {
        self.steps |= (child as u128) << (6 * self.depth);
        self.depth += 1;
    }

    /// Removes the first step.
    #[inline]
    fn pop(&mut self) -> Option<usize> {
        self.depth = self.depth.checked_sub(1)?;
        let child = (self.steps & 63) as usize;
        self.steps >>= 6;
        Some(child)
    }
}

/// Returns the index of the entry that `order` considers equal, or the one to insert it at.
///
/// It tries every fourth key, and then those in between. Unlike in a binary search, the processor can
/// load these keys at the same time, and in a large map most of the time is spent waiting for them.
#[inline]
pub(super) fn search<K, V>(
    entries: &[(K, V)],
    mut order: impl FnMut(&K) -> Ordering,
) -> Result<usize, usize> {
    visited(1);
    let mut start = 0;
    while let Some((key, _)) = entries.get(start + 3) {
        match order(key) {
            Ordering::Less => start += 4,
            Ordering::Equal => return Ok(start + 3),
            Ordering::Greater => break,
        }
    }
    let end = entries.len().min(start + 3);
    for (at, (key, _)) in (start..).zip(&entries[start..end]) {
        match order(key) {
            Ordering::Less => {}
            Ordering::Equal => return Ok(at),
            Ordering::Greater => return Err(at),
        }
    }
    Err(end)
}

/// Returns the capacity for some elements: exact for few, and in steps of eight for more.
fn capacity(len: usize) -> usize {
    if len <= 8 { len } else { len.next_multiple_of(8) }
}

#[inline]
fn insert<T>(elements: &mut Vec<T>, at: usize, element: T) -> &mut T {
    if elements.capacity() == 0 {
        // A new vector is cheaper than one that grows.
        *elements = Vec::with_capacity(1);
    } else if elements.len() == elements.capacity() {
        elements.reserve_exact(capacity(elements.len() + 1) - elements.len());
    }
    elements.insert(at, element);
    &mut elements[at]
}

/// Releases spare memory. Allocators ignore `shrink_to` unless it frees most of a block.
fn fit<T>(elements: &mut Vec<T>) {
    if elements.capacity() > capacity(elements.len()) {
        let mut fitting = Vec::with_capacity(capacity(elements.len()));
        fitting.append(elements);
        *elements = fitting;
    }
}

/// Moves the elements from `at` on into a vector of their own.
fn split_off<T>(elements: &mut Vec<T>, at: usize) -> Vec<T> {
    let mut rest = Vec::with_capacity(capacity(elements.len() - at));
    rest.extend(elements.drain(at..));
    rest
}

impl<K, V> Node<K, V> {
    /// The most entries of a node. An insertion moves half of them, so large ones get smaller nodes.
    pub(super) const MAX: usize = if size_of::<(K, V)>() <= 96 { 32 } else { 16 };
    /// A node that a removal leaves with fewer entries is merged with a sibling.
    const MIN: usize = Self::MAX / 4;

    /// Builds a tree of sorted entries.
    pub(super) fn of(mut entries: Vec<(K, V)>) -> Self {
        if entries.len() <= Self::MAX {
            fit(&mut entries);
            return Node::Leaf(entries);
        }
        Node::build(entries.len(), &mut entries.into_iter())
    }

    fn build(len: usize, source: &mut alloc::vec::IntoIter<(K, V)>) -> Self {
        if len <= Self::MAX {
            let mut entries = Vec::with_capacity(len);
            entries.extend(source.take(len));
            return Node::Leaf(entries);
        }
        // A tree with n entries has n + 1 gaps. The children are as few as possible, and share the gaps
        // evenly. So each is more than half full, and all have the same depth.
        let count = (len + 1).div_ceil((Self::MAX + 1).pow(len.ilog(Self::MAX + 1)));
        let mut branch =
            Branch { entries: Vec::with_capacity(count - 1), children: Vec::with_capacity(count), hint: 0 };
        for child in 0..count {
            branch.entries.extend(source.take(usize::from(child > 0)));
            let gaps = (len + 1) / count + usize::from(child < (len + 1) % count);
            branch.children.push(Node::build(gaps - 1, source));
        }
        Node::Branch(len, Box::new(branch))
    }

    /// Returns the most bytes of a tree that [`of`](Self::of) builds.
    pub(super) fn bytes_of(len: usize) -> u64 {
        let entry = size_of::<(K, V)>() as u64;
        if len <= Self::MAX {
            return capacity(len) as u64 * entry;
        }
        // Each node is at least half full, and takes a place in its parent and at most one box.
        let nodes = (len / (Self::MAX / 2) + 2) as u64;
        let node = (size_of::<Self>() + size_of::<Branch<K, V>>()) as u64;
        (len as u64).saturating_mul(entry).saturating_add(nodes.saturating_mul(node))
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        match self {
            Node::Leaf(entries) => entries.len(),
            Node::Branch(len, _) => *len,
        }
    }

    #[inline]
    pub(super) fn entries(&self) -> &[(K, V)] {
        match self {
            Node::Leaf(entries) => entries,
            Node::Branch(_, branch) => &branch.entries,
        }
    }

    #[inline]
    pub(super) fn children(&self) -> &[Self] {
        match self {
            Node::Leaf(_) => &[],
            Node::Branch(_, branch) => &branch.children,
        }
    }

    /// Returns the child of the last write and its index, if the key of `order` belongs there.
    #[inline]
    pub(super) fn hinted(&self, mut order: impl FnMut(&K) -> Ordering) -> Option<(usize, &Self)> {
        let Node::Branch(_, branch) = self else { return None };
        visited(1);
        let (before, after) = branch.entries.split_at_checked(branch.hint)?;
        let is_between = before.last().is_none_or(|(key, _)| order(key).is_lt())
            && after.first().is_none_or(|(key, _)| order(key).is_gt());
        is_between.then(|| (branch.hint, &branch.children[branch.hint]))
    }

    /// Returns the path to the entry that `order` considers equal, or to the gap for it.
    #[inline]
    pub(super) fn find(&self, mut order: impl FnMut(&K) -> Ordering) -> Result<Path, Path> {
        let (mut node, mut path) = (self, Path::default());
        while let Some((at, child)) = node.hinted(&mut order) {
            path.push(at);
            node = child;
        }
        loop {
            match search(node.entries(), &mut order) {
                Ok(at) => return Ok(Path { at, ..path }),
                Err(at) => match node.children().get(at) {
                    Some(child) => {
                        path.push(at);
                        node = child;
                    }
                    None => return Err(Path { at, ..path }),
                },
            }
        }
    }

    /// Returns the number of entries before a gap.
    pub(super) fn index_of_gap(&self, mut path: Path) -> usize {
        let (mut node, mut index) = (self, path.at);
        while let Some(child) = path.pop() {
            let (before, rest) = node.children().split_at(child);
            index += before.iter().map(|child| child.len() + 1).sum::<usize>();
            node = &rest[0];
        }
        index
    }

    /// Returns the path to the entry with an index.
    #[inline]
    pub(super) fn path_to(&self, mut index: usize) -> Path {
        let (mut node, mut path) = (self, Path::default());
        while let Node::Branch(len, branch) = node {
            let child;
            (child, index) = branch.locate(index, *len);
            node = &branch.children[child];
            if index == node.len() {
                return Path { at: child, ..path };
            }
            path.push(child);
        }
        Path { at: index, ..path }
    }

    /// Returns the path to the gap after a number of entries.
    #[cfg(feature = "std")]
    pub(super) fn path_to_gap(&self, mut index: usize) -> Path {
        let (mut node, mut path) = (self, Path::default());
        while let Node::Branch(len, branch) = node {
            let child;
            (child, index) = branch.locate(index, *len);
            path.push(child);
            node = &branch.children[child];
        }
        Path { at: index, ..path }
    }

    /// Returns consecutive entries that include the one with an index, and its index among them.
    pub(super) fn run_around(&self, mut index: usize) -> (&[(K, V)], usize) {
        let mut node = self;
        while let Node::Branch(len, branch) = node {
            let child;
            (child, index) = branch.locate(index, *len);
            node = &branch.children[child];
            if index == node.len() {
                return (&branch.entries[child..=child], 0);
            }
        }
        (node.entries(), index)
    }

    /// Returns consecutive entries, of which the first is at the end of a path.
    #[inline]
    pub(super) fn run_mut(&mut self, mut path: Path) -> &mut [(K, V)] {
        let mut node = self;
        loop {
            match node {
                Node::Leaf(entries) => return &mut entries[path.at..],
                Node::Branch(_, branch) => match path.pop() {
                    Some(child) => node = branch.enter(child),
                    None => return &mut branch.entries[path.at..=path.at],
                },
            }
        }
    }

    pub(super) fn for_each_mut(&mut self, visit: &mut impl FnMut(&K, &mut V)) {
        visited(self.entries().len());
        match self {
            Node::Leaf(entries) => entries.iter_mut().for_each(|(key, value)| visit(key, value)),
            Node::Branch(_, branch) => {
                let mut entries = branch.entries.iter_mut();
                for child in &mut branch.children {
                    child.for_each_mut(visit);
                    if let Some((key, value)) = entries.next() {
                        visit(key, value);
                    }
                }
            }
        }
    }

    /// Inserts an entry into a gap of this root.
    #[inline]
    pub(super) fn insert(&mut self, mut path: Path, entry: (K, V)) -> &mut V {
        let (mut leaf, mut rest) = (&*self, path);
        while let Some(child) = rest.pop() {
            leaf = &leaf.children()[child];
        }
        if leaf.is_full() {
            path = self.make_room(self.index_of_gap(path));
        }
        let mut node = self;
        loop {
            match node {
                Node::Leaf(entries) => return &mut insert(entries, path.at, entry).1,
                Node::Branch(len, branch) => {
                    *len += 1;
                    node = branch.enter(path.pop().unwrap_or_default());
                }
            }
        }
    }

    #[inline]
    fn is_full(&self) -> bool {
        self.entries().len() == Self::MAX
    }

    /// Splits the full nodes on the way from this root to the gap with an index. Returns its path.
    #[inline(never)]
    fn make_room(&mut self, mut index: usize) -> Path {
        // A map that grows at an end will probably go on there, and never fill the other part.
        let at = match index {
            0 => 1,
            _ if index == self.len() => Self::MAX - 2,
            _ => Self::MAX / 2,
        };
        if self.is_full() {
            let (len, children) = (self.len(), Vec::from([mem::take(self)]));
            *self = Node::Branch(len, Box::new(Branch { entries: Vec::new(), children, hint: 0 }));
        }
        let (mut node, mut path) = (self, Path::default());
        while let Node::Branch(len, branch) = node {
            let (mut child, mut inner) = branch.locate(index, *len);
            if branch.children[child].is_full() {
                branch.split(child, at);
                (child, inner) = branch.locate(index, *len);
            }
            path.push(child);
            (node, index) = (&mut branch.children[child], inner);
        }
        Path { at: index, ..path }
    }

    /// Removes an entry from this root.
    #[inline]
    pub(super) fn remove(&mut self, path: Path) -> (K, V) {
        let entry = self.remove_below(path);
        if let Node::Branch(_, branch) = self
            && let [only] = &mut branch.children[..]
        {
            *self = mem::take(only);
        }
        entry
    }

    fn remove_below(&mut self, mut path: Path) -> (K, V) {
        let at = path.at;
        let branch = match self {
            Node::Leaf(entries) => {
                let entry = entries.remove(at);
                // Memory is released late, so that alternating insertions and removals do not allocate.
                if entries.capacity() > 2 * entries.len() + 4 || entries.is_empty() {
                    fit(entries);
                }
                return entry;
            }
            Node::Branch(len, branch) => {
                *len -= 1;
                branch
            }
        };
        let (child, entry) = if let Some(child) = path.pop() {
            (child, branch.enter(child).remove_below(path))
        } else {
            // The previous entry, which is in a leaf, takes the place.
            let before = &mut branch.children[at];
            let last = before.path_to(before.len() - 1);
            (at, mem::replace(&mut branch.entries[at], before.remove_below(last)))
        };
        if branch.children[child].entries().len() < Self::MIN {
            branch.merge(child.saturating_sub(1));
        }
        entry
    }
}

impl<K, V> Branch<K, V> {
    /// Returns a child, to write to it.
    #[inline]
    fn enter(&mut self, child: usize) -> &mut Node<K, V> {
        self.hint = child;
        &mut self.children[child]
    }

    /// Returns the child for an index, and the index in it. The length of the child stands for the
    /// entry after it, or for its last gap. `len` is the count of this branch.
    #[inline]
    fn locate(&self, mut index: usize, len: usize) -> (usize, usize) {
        visited(1);
        // Counting from the nearer end makes both ends of the map fast.
        if index <= len / 2 {
            let mut child = 0;
            while index > self.children[child].len() {
                index -= self.children[child].len() + 1;
                child += 1;
            }
            return (child, index);
        }
        let (mut child, mut after) = (self.entries.len(), len - index);
        while after > self.children[child].len() {
            after -= self.children[child].len() + 1;
            child -= 1;
        }
        (child, self.children[child].len() - after)
    }

    /// Splits a child in two. Its entry at `at` moves up between them.
    fn split(&mut self, child: usize, at: usize) {
        let (entries, right) = match &mut self.children[child] {
            Node::Leaf(entries) => {
                let right = Node::Leaf(split_off(entries, at + 1));
                (entries, right)
            }
            Node::Branch(len, left) => {
                let entries = split_off(&mut left.entries, at + 1);
                let children = split_off(&mut left.children, at + 1);
                let moved = entries.len() + children.iter().map(Node::len).sum::<usize>();
                *len -= moved + 1;
                (&mut left.entries, Node::Branch(moved, Box::new(Branch { entries, children, hint: 0 })))
            }
        };
        let middle = entries.remove(at);
        fit(entries);
        insert(&mut self.entries, child, middle);
        insert(&mut self.children, child + 1, right);
    }

    /// Merges a child with the next one, and splits them evenly if that leaves little room.
    #[inline(never)]
    fn merge(&mut self, child: usize) {
        fn join<T>(left: &mut Vec<T>, middle: T, mut right: Vec<T>) {
            left.reserve_exact(capacity(left.len() + 1 + right.len()) - left.len());
            left.push(middle);
            left.append(&mut right);
        }

        let (middle, right) = (self.entries.remove(child), self.children.remove(child + 1));
        match (&mut self.children[child], right) {
            (Node::Leaf(left), Node::Leaf(right)) => join(left, middle, right),
            (Node::Branch(len, left), Node::Branch(more, right)) => {
                *len += 1 + more;
                join(&mut left.entries, middle, right.entries);
                left.children.extend(right.children);
            }
            _ => unreachable!("all leaves have the same depth"),
        }
        let len = self.children[child].entries().len();
        if len > Node::<K, V>::MAX - Node::<K, V>::MIN {
            self.split(child, len / 2);
        }
    }
}

impl<K, V> Default for Node<K, V> {
    fn default() -> Self {
        Node::Leaf(Vec::new())
    }
}
