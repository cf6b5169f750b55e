//! Items below one another, which can be moved: see [`crate::kernel::arranged`].

use alloc::vec::Vec;
use core::fmt;

use super::Place;
use crate::kernel::arranged::{Arranged, Rearranged, TreeRules};
use crate::kernel::observe::{Comparison, Entry, Observe};
use crate::kernel::{Applying, DotStore, Edit, Newtype};

/// Items below one another, in an order, that people move: folders and files, an outline, the
/// layers of a drawing.
///
/// Each node has content of its own: a record, a register, a map. [Places](Place) identify the
/// nodes, wherever these are moved.
///
/// # When replicas disagree
///
/// Every replica does all moves in the order of their times, and skips those that would put a node
/// below itself. A removal is a move to the trash, which no reader sees.
///
/// | one does | another does | both read |
/// |---|---|---|
/// | moves `x` below `y` | moves `x` below `z` | `x`, once, where the later move has put it |
/// | moves `x` below `y` | moves `y` below `x` | the earlier move; the later one is skipped |
/// | moves `x` out of `y` | removes `y` | `x` where it was moved, with everything below it |
/// | moves `x` | removes `x` | the later of the two; if `x` stays, so does everything in it and below it |
/// | moves or inserts `x` below `y` | removes `y` | no `x` and no `y` |
/// | writes within `x` | removes `x` | no `x` |
///
/// The time of a move is that of its transaction, or just after the latest move that its writer has
/// seen, if that is later. An [undo](crate::UndoLog) yields to later moves of its node, and to
/// concurrent moves with which it would form a cycle. In a cycle, so do the moves that follow it.
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit): `push(parent)`
/// and `insert(parent, at)`, which return the place of the new node, `get_mut(&node)`, which
/// returns a handle to its content, `move_to(&node, parent, at)`, `remove(&node)`, `clear()`. A
/// parent is `None` at the top. The methods that panic on a position have checked forms:
/// `try_insert` and `try_move_to`.
///
/// # Example
///
/// ```
/// use rejoin::{LwwRegister, MovableTree, Replica};
///
/// let mut ada = Replica::<MovableTree<LwwRegister<&str>>>::new();
/// let [plans, tea] = ada
///     .edit_at(0, |files| {
///         ["plans", "tea"].map(|name| {
///             let node = files.push(None);
///             files.get_mut(&node).unwrap().set(name);
///             node
///         })
///     })
///     .value;
/// let mut ben = ada.fork();
///
/// ada.edit_at(1_000, |files| files.move_to(&tea, Some(&plans), 0));
/// ben.edit_at(2_000, |files| files.move_to(&plans, Some(&tea), 0));
///
/// ada.join_ref(ben.state());
/// let outline = ada.walk().map(|(depth, _, name)| (depth, *name.get().unwrap()));
/// assert!(outline.eq([(0, "plans"), (1, "tea")]));
/// ```
///
/// # Cost
///
/// Each insertion, move and removal is one event. Reading and inserting are `O(log n)`. A move also
/// costs the depth of the new parent, and a removal `O(log n)` for each node that goes. A delta with
/// late moves undoes and redoes the moves that they overtake, once for all of them. A node takes
/// some 340 bytes of memory beside its content, and each move 250 more.
///
/// [Settling](crate::Causal::settle) drops the nodes in the trash with their contents, and earlier
/// moves. A few of their positions stay for each remaining node. A removal through an
/// [`UndoLog`](crate::UndoLog) can be undone for 30 days: its nodes stay in the trash until a later
/// edit through any undo log is settled.
///
/// # Not for
///
/// Items without items below them: use a [`ListOf`](crate::ListOf).
///
/// # Where it comes from
///
/// Kleppmann, Mulligan, Gomes and Beresford, *A highly-available move operation for replicated
/// trees* (2021). Siblings are ordered as in a `ListOf`, so a move takes effect once the move next
/// to which it puts its node has arrived.
#[derive(Clone)]
pub struct MovableTree<S: DotStore> {
    nodes: Arranged<TreeRules, S>,
}

impl<S: DotStore> MovableTree<S> {
    /// Returns the number of nodes. `O(1)`.
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Returns true if there are no nodes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the content of a node. `O(log n)`.
    pub fn get(&self, node: &Place) -> Option<&S> {
        self.nodes.get(node)
    }

    /// Returns the parent of a node; `None` at the top, or if there is no such node. `O(log n)`.
    pub fn parent(&self, node: &Place) -> Option<&Place> {
        self.nodes.parent(node)
    }

    /// Returns the position of a node among the children of its parent. `O(log n)`.
    pub fn index_of(&self, node: &Place) -> Option<usize> {
        self.nodes.index_of(node)
    }

    /// Returns the nodes below a parent, or at the top, in order. `O(log n)` to begin, and for
    /// `len` and `nth`.
    ///
    /// ```
    /// use rejoin::{LwwRegister, MovableTree, Replica};
    ///
    /// let mut files = Replica::<MovableTree<LwwRegister<&str>>>::new();
    /// let folder = files.edit(|files| files.push(None)).value;
    /// let [first, second] = files.edit(|files| [(); 2].map(|()| files.push(Some(&folder)))).value;
    /// assert!(files.children(Some(&folder)).eq([&first, &second]));
    /// assert!(files.children(None).eq([&folder]));
    /// ```
    pub fn children(
        &self,
        parent: Option<&Place>,
    ) -> impl DoubleEndedIterator<Item = &Place> + ExactSizeIterator + use<'_, S> {
        self.nodes.children(parent)
    }

    /// Returns all nodes with their depths, each before those below it. `O(log n)` for each.
    pub fn walk(&self) -> impl Iterator<Item = (usize, &Place, &S)> {
        self.nodes.walk(None).filter_map(|(depth, node)| Some((depth, node, self.nodes.content(node)?)))
    }

    /// Returns true if `at` is a position among the children of a parent, not counting `node`.
    fn has_position(&self, parent: Option<&Place>, at: usize, node: &Place) -> bool {
        let len = self.children(parent).len();
        at < len || at == len && self.parent(node) != parent
    }
}

impl<S: DotStore> Edit<'_, MovableTree<S>> {
    /// Adds an empty node as the last one below a parent, or at the top, also if there is no such
    /// parent. Returns its place. `O(log n)`.
    pub fn push(&mut self, parent: Option<&Place>) -> Place {
        let parent = parent.filter(|_| self.nodes.has(parent));
        let at = self.children(parent).len();
        self.inner().insert_item(parent, at)
    }

    /// Adds an empty node below a parent, or at the top, before the child at `at` or at the end.
    /// Returns its place. If there is no such parent, the node is the last one at the top.
    /// `O(log n)`.
    ///
    /// # Panics
    ///
    /// If `at` is beyond the end of the children. The transaction then has no effect.
    pub fn insert(&mut self, parent: Option<&Place>, at: usize) -> Place {
        let len = self.children(parent).len();
        assert!(at <= len, "there is no place {at} among {len} nodes");
        if at == len { self.push(parent) } else { self.inner().insert_item(parent, at) }
    }

    /// Adds a node like [`insert`](Self::insert). Returns `None`, and writes nothing, if there is no
    /// such parent, or if `at` is beyond the end of its children.
    pub fn try_insert(&mut self, parent: Option<&Place>, at: usize) -> Option<Place> {
        (self.nodes.has(parent) && at <= self.children(parent).len())
            .then(|| self.inner().insert_item(parent, at))
    }

    /// Returns a handle to the content of a node. `O(log n)`.
    pub fn get_mut(&mut self, node: &Place) -> Option<S::Edit<'_>> {
        self.nodes.has(Some(node)).then(|| self.inner().into_content(*node))
    }

    /// Moves a node with everything below it, so that it is the child at `at` of a parent, or at
    /// the top. Returns false, and does nothing, if the parent is the node itself or below it, or
    /// if one of the two does not exist. `O(log n + depth)`.
    ///
    /// # Panics
    ///
    /// If `at` is beyond the end of the other children. The transaction then has no effect.
    pub fn move_to(&mut self, node: &Place, parent: Option<&Place>, at: usize) -> bool {
        self.try_move_to(node, parent, at) || {
            let mut above = core::iter::successors(parent, |below| self.parent(below));
            let exist = self.nodes.has(Some(node)) && self.nodes.has(parent);
            assert!(!exist || above.any(|above| above == node), "there is no place {at} among the children");
            false
        }
    }

    /// Moves a node like [`move_to`](Self::move_to). Also returns false, and writes nothing, if `at`
    /// is beyond the end of the other children.
    pub fn try_move_to(&mut self, node: &Place, parent: Option<&Place>, at: usize) -> bool {
        let exist = self.nodes.has(Some(node)) && self.nodes.has(parent);
        exist && (at == 0 || self.has_position(parent, at, node)) && self.inner().move_item(*node, parent, at)
    }

    /// Removes a node and everything below it. Returns false if there is no such node. `O(log n)`
    /// for each of these nodes.
    pub fn remove(&mut self, node: &Place) -> bool {
        self.nodes.has(Some(node)).then(|| self.inner().remove_item(*node)).is_some()
    }

    /// Removes each node at the top, and so all nodes.
    pub fn clear(&mut self) {
        self.state.clear(self.change, self.cx);
    }
}

impl<S: DotStore> Newtype for MovableTree<S> {
    type Inner = Arranged<TreeRules, S>;

    fn inner(&self) -> &Self::Inner {
        &self.nodes
    }

    fn inner_mut(&mut self) -> &mut Self::Inner {
        &mut self.nodes
    }

    fn into_inner(self) -> Self::Inner {
        self.nodes
    }
}

/// The changes of a [`MovableTree`]. `D` is the [`Diff`](crate::observe::Diff) of a node's content.
///
/// A view follows in two steps. It takes every node that is removed or moved out of its parent, and
/// then inserts the moved ones in the order of `moves`:
///
/// ```
/// use std::collections::BTreeMap;
///
/// use rejoin::observe::{Entry, Update};
/// use rejoin::{Counter, MovableTree, Place, Replica};
///
/// let mut tree = Replica::<MovableTree<Counter>>::new();
/// let mut watcher = tree.watch();
/// let [a, b] = tree.edit(|tree| [(); 2].map(|()| tree.push(None))).value;
/// tree.edit(|tree| tree.move_to(&a, Some(&b), 0));
///
/// let mut parents = BTreeMap::<Place, Option<Place>>::new();
/// let mut children = BTreeMap::<Option<Place>, Vec<Place>>::new();
/// while let Some(Update::Change { diff, .. }) = watcher.poll(&tree) {
///     let removed = diff.nodes.iter().filter(|(_, entry)| *entry == Entry::Removed).map(|(node, _)| node);
///     for node in removed.chain(diff.moves.iter().map(|moved| &moved.node)) {
///         if let Some(parent) = parents.remove(node) {
///             children.entry(parent).or_default().retain(|child| child != node);
///         }
///     }
///     for moved in diff.moves {
///         parents.insert(moved.node, moved.parent);
///         children.entry(moved.parent).or_default().insert(moved.at, moved.node);
///     }
/// }
/// assert_eq!(children, BTreeMap::from([(None, vec![b]), (Some(b), vec![a])]));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct TreeDiff<D> {
    /// The nodes that were inserted or removed, also below others that did, and those that read
    /// differently.
    pub nodes: Vec<(Place, Entry<D>)>,
    /// The new nodes and those that were moved, by parent and position. A new parent may come after
    /// its children.
    pub moves: Vec<Moved>,
}

/// The position of a node after a change: see [`TreeDiff`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Moved {
    /// The node.
    pub node: Place,
    /// Its parent; `None` at the top.
    pub parent: Option<Place>,
    /// Its position among the children of the parent.
    pub at: usize,
}

impl<D> TreeDiff<D> {
    fn of(Rearranged { order, items }: Rearranged<D>) -> Self {
        let mut moves = Vec::new();
        for (parent, splices) in order {
            let inserted = splices.into_iter().flat_map(|splice| (splice.at..).zip(splice.inserted));
            moves.extend(inserted.map(|(at, node)| Moved { node, parent, at }));
        }
        TreeDiff { nodes: items.into_iter().collect(), moves }
    }
}

impl<D> Default for TreeDiff<D> {
    fn default() -> Self {
        TreeDiff { nodes: Vec::new(), moves: Vec::new() }
    }
}

impl<S: Observe> Observe for MovableTree<S> {
    type Diff = TreeDiff<S::Diff>;

    fn diff(tree: Comparison<'_, Self>) -> Self::Diff {
        TreeDiff::of(Arranged::diff(tree.inner()))
    }

    fn apply_observed(&mut self, change: Self::Change, applying: &mut Applying<'_>) -> Self::Diff {
        TreeDiff::of(self.nodes.apply_observed(change, applying))
    }
}

impl<S: DotStore> Default for MovableTree<S> {
    fn default() -> Self {
        MovableTree { nodes: Arranged::default() }
    }
}

/// An outline: the depth and the content of each node.
impl<S: DotStore + fmt::Debug> fmt::Debug for MovableTree<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.walk().map(|(depth, _, content)| (depth, content))).finish()
    }
}

/// Compares the depths and the contents, in order.
impl<S: DotStore + PartialEq> PartialEq for MovableTree<S> {
    fn eq(&self, other: &Self) -> bool {
        let outline = |(depth, _, content)| (depth, content);
        self.walk().map(outline).eq(other.walk().map(outline))
    }
}

impl<S: DotStore + Eq> Eq for MovableTree<S> {}
