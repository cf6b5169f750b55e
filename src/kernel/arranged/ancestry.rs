//! Ancestors in a forest whose nodes are moved, in amortized `O(log n)` whatever its depth.
//!
//! ```text
//! forest     a - b - c        paths    [a b c]    each path is a splay tree, ordered by depth,
//!                 \                      ^        whose root points to the node above the path
//!                  d - e               [d e]
//! ```
//!
//! This is the link-cut tree of Sleator and Tarjan (1985). Any number beyond the last node stands
//! for no node.

use alloc::vec::Vec;

const NONE: usize = usize::MAX;

pub(super) struct Ancestry {
    /// The parent of each node in its splay tree, or the node above its path.
    up: Vec<usize>,
    /// The children of each node in its splay tree: higher nodes, and lower ones.
    down: Vec<[usize; 2]>,
}

impl Ancestry {
    /// Creates the forest from the parent of each node.
    pub(super) fn of(parents: Vec<usize>) -> Self {
        Ancestry { down: alloc::vec![[NONE; 2]; parents.len()], up: parents }
    }

    /// Moves a node below a parent. Returns false, and does nothing, if that would make a cycle.
    pub(super) fn try_move(&mut self, node: usize, parent: usize) -> bool {
        if parent < self.up.len() {
            self.expose(parent);
            // The node takes the place of the parent as the root only if it is on the same path.
            self.splay(node);
            if parent == node || self.side(parent).is_some() {
                return false;
            }
        }
        self.expose(node);
        let higher = core::mem::replace(&mut self.down[node][0], NONE);
        self.up.get_mut(higher).into_iter().for_each(|up| *up = NONE);
        self.up[node] = parent;
        true
    }

    /// Makes one path of a node and all above it, with the node as the root of its splay tree.
    fn expose(&mut self, node: usize) {
        let (mut lower, mut next) = (NONE, node);
        while next < self.up.len() {
            self.splay(next);
            self.down[next][1] = lower;
            (lower, next) = (next, self.up[next]);
        }
        self.splay(node);
    }

    /// Returns the side of its parent on which a node is; `None` for the root of a splay tree.
    fn side(&self, node: usize) -> Option<usize> {
        self.down.get(self.up[node])?.iter().position(|child| *child == node)
    }

    fn splay(&mut self, node: usize) {
        while let Some(side) = self.side(node) {
            if let Some(above) = self.side(self.up[node]) {
                self.rotate(if above == side { self.up[node] } else { node });
            }
            self.rotate(node);
        }
    }

    fn rotate(&mut self, node: usize) {
        let Some(side) = self.side(node) else { return };
        let (parent, inner) = (self.up[node], self.down[node][1 - side]);
        if let Some(above) = self.side(parent) {
            self.down[self.up[parent]][above] = node;
        }
        self.up[node] = core::mem::replace(&mut self.up[parent], node);
        (self.down[node][1 - side], self.down[parent][side]) = (parent, inner);
        self.up.get_mut(inner).into_iter().for_each(|up| *up = parent);
    }
}
