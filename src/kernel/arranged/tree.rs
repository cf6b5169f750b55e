//! The rules of a tree: all moves in the order of their times, except for those that would put a
//! node below itself.
//!
//! ```text
//! log     1 a -> top   2 b -> top   3 a -> b   5 b -> a (skipped)   6 a -> trash
//! late                              4 a -> top: 6 and 5 are undone, then 4, 5 and 6 are done
//! ```
//!
//! This is the algorithm of Kleppmann, Mulligan, Gomes and Beresford (2021). An insertion is the
//! first move of a node, and a removal is a move to the trash.
//!
//! An undo must not revert a later move that has not arrived yet. So it has the ticks of the move
//! that it undoes, and a move is also skipped if its node is where one with greater ticks has put
//! it. And it begins a new round, so that it is the one to be skipped if the two form a cycle. The
//! undo of an insertion is skipped if others have put nodes below it meanwhile. Without undos, the
//! log is in the order of ticks, and these rules never apply.
//!
//! Each move is later than all that its writer has seen. So no move can arrive before the longest
//! prefix of the log that is settled, and the tree after that prefix is final. Of the prefix,
//! settling keeps the move that has put each node where it is in that tree, which never form a
//! cycle in any order; and the time of its last move, unless no node stays. It drops the subtrees
//! in the trash of that tree, unless a later move names one of their nodes, or an undo log may
//! still need them.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::ancestry::Ancestry;
use super::by_dot::push;
use super::layout::{Board, Layout, Trail, paired};
use super::{Act, Arranged, FREE_STEPS, Fact, List, Origin, Place, Removal, Rules, Slot, Time, When};
use crate::causality::{Dot, Ticks};
use crate::kernel::{Change, DotStore, Edit, Selection};

/// The parent of the nodes at the top.
const TOP: usize = usize::MAX;
/// The parent of removed nodes, and of those whose insertion has not arrived.
const TRASH: usize = usize::MAX - 1;

/// The index of a tree. Nodes and moves refer to one another by their positions.
#[derive(Clone, Debug, Default)]
pub struct TreeRules {
    /// One for each item of the board, except for the last ones, if no move names them.
    nodes: Vec<Node>,
    /// The parent of each node. The cycle check reads nothing else.
    parents: Vec<usize>,
    /// Sorted by time and dot, as far as it is done.
    log: Vec<Move>,
    /// The number of moves that are done or skipped. The others are new.
    done: usize,
    /// The removals that have expired, each with an event that says so.
    expired: BTreeSet<(Dot, Dot)>,
    /// The number of nodes that are shown.
    len: usize,
}

#[derive(Clone, Debug, Default)]
struct Node {
    children: usize,
    /// The move that has put the node where it is.
    by: Option<usize>,
    /// True if the node is below the top. Nodes below a removed one keep their slots.
    is_shown: bool,
}

#[derive(Clone, Debug)]
struct Move {
    time: Time,
    dot: Dot,
    /// The number of its slot; `None` for a removal.
    slot: Option<u32>,
    node: usize,
    parent: usize,
    is_withdrawal: bool,
    /// The move that this one has replaced.
    replaced: Option<usize>,
}

impl Move {
    fn key(&self) -> (Time, Dot) {
        (self.time, self.dot)
    }
}

impl TreeRules {
    fn node(&self, place: &Place, board: &Board) -> Option<usize> {
        board.slots.item(place).filter(|node| *node < self.nodes.len())
    }

    /// Returns the slot in which a reader sees a node.
    #[inline]
    fn shown(&self, node: usize, board: &Board) -> Option<Slot> {
        self.nodes[node].is_shown.then(|| board.slot_of(node))?
    }

    /// Returns the move that has put a node where it is.
    fn by(&self, node: usize) -> Option<&Move> {
        self.nodes[node].by.map(|by| &self.log[by])
    }

    /// Returns true if an undo log may take back a removal, according to the expiries that count.
    fn is_kept(&self, removal: Dot, board: &Board, counts: &dyn Fn(Dot) -> bool) -> bool {
        matches!(board.fact(removal), Some(Fact::Remove { kind: Removal::Kept | Removal::Withdrawal, .. }))
            && !paired(&self.expired, removal).any(counts)
    }

    /// Returns true if the event `dot` has put a node where it is.
    fn is_by(&self, place: &Place, dot: Dot, board: &Board) -> bool {
        self.node(place, board).and_then(|node| self.by(node)).is_some_and(|by| by.dot == dot)
    }

    /// Adds a node to the trail, before it changes.
    fn trace(&self, node: usize, board: &Board, trail: &mut Option<Trail>) {
        if let Some(trail) = trail {
            trail.push((*board.slots.place(node), self.shown(node, board)));
        }
    }

    /// Returns true if `other` is the node itself or below it.
    fn contains(&self, node: usize, mut other: usize, work: &mut u64) -> bool {
        // Most nodes are leaves, and so is each new one.
        if self.nodes[node].children == 0 {
            return other == node;
        }
        while other != node
            && let Some(parent) = self.parents.get(other)
        {
            other = *parent;
            *work += 1;
        }
        other == node
    }

    /// Puts a node where a move says.
    fn set(&mut self, node: usize, by: Option<usize>) {
        let parent = by.map_or(TRASH, |by| self.log[by].parent);
        let old = core::mem::replace(&mut self.parents[node], parent);
        self.nodes[node].by = by;
        self.nodes.get_mut(old).into_iter().for_each(|old| old.children -= 1);
        self.nodes.get_mut(parent).into_iter().for_each(|new| new.children += 1);
    }

    /// Undoes the moves from a time and dot on.
    fn rewind(&mut self, first: (Time, Dot), work: &mut u64) {
        while let Some(&Move { node, replaced, .. }) =
            self.log[..self.done].last().filter(|last| last.key() >= first)
        {
            self.done -= 1;
            if self.nodes[node].by == Some(self.done) {
                self.set(node, replaced);
            }
            *work += 1;
        }
    }

    /// Undoes the moves that are later than a new one, and does them again with all new ones.
    /// Returns the nodes of these moves.
    fn replay(&mut self, work: &mut u64) -> Vec<usize> {
        let Some(first) = self.log[self.done..].iter().map(Move::key).min() else { return Vec::new() };
        self.rewind(first, work);
        let start = core::mem::replace(&mut self.done, self.log.len());
        self.log[start..].sort_by_key(Move::key);
        // Walking up is fastest in the trees that people make, and quadratic in deep ones.
        let max_work = *work + self.nodes.len() as u64 + FREE_STEPS * (self.log.len() - start) as u64;
        let mut ancestry = None;
        for at in start..self.log.len() {
            let Move { node, parent, time, is_withdrawal, .. } = self.log[at];
            let is_overtaken = self.by(node).is_some_and(|by| by.time.ticks > time.ticks);
            let is_done = if is_overtaken || is_withdrawal && self.nodes[node].children > 0 {
                false
            } else if *work <= max_work {
                !self.contains(node, parent, work)
            } else {
                ancestry.get_or_insert_with(|| Ancestry::of(self.parents.clone())).try_move(node, parent)
            };
            if is_done {
                self.log[at].replaced = self.nodes[node].by;
                self.set(node, Some(at));
            }
        }
        self.log[start..].iter().map(|moved| moved.node).collect()
    }

    fn is_parent_shown(&self, node: usize) -> bool {
        let parent = self.parents[node];
        self.nodes.get(parent).map_or(parent == TOP, |parent| parent.is_shown)
    }

    /// Shows or hides a node and those below it.
    fn show(
        &mut self,
        node: usize,
        is_shown: bool,
        board: &Board,
        trail: &mut Option<Trail>,
        work: &mut u64,
    ) {
        let (mut next, mut below) = (Some(node), Vec::new());
        while let Some(node) = next.take().or_else(|| below.pop()) {
            if self.nodes[node].is_shown == is_shown {
                continue;
            }
            self.trace(node, board, trail);
            self.nodes[node].is_shown = is_shown;
            self.len = if is_shown { self.len + 1 } else { self.len - 1 };
            if self.nodes[node].children > 0 {
                let mut children = board.slots.iter(List::below(node));
                *work += children.len() as u64;
                below.extend(core::iter::from_fn(|| children.next_item()));
            }
        }
    }

    /// Brings the slots of some nodes up to date, and shows or hides them.
    fn arrange(
        &mut self,
        mut moved: Vec<usize>,
        board: &mut Board,
        trail: &mut Option<Trail>,
        work: &mut u64,
    ) {
        // Most moves that were done again have the same effect as before, and change no slot.
        moved.retain(|&node| {
            let slot = self.nodes[node].by.and_then(|by| self.log[by].slot);
            if slot == board.slots.slot_of(node) {
                return false;
            }
            self.trace(node, board, trail);
            board.slots.show(node, slot);
            true
        });
        // A parent may change after its child, and then passes that on to it. All hiding comes first,
        // so that a node changes at most twice, and not once for each node above it.
        for is_shown in [false, true] {
            for node in &moved {
                if self.is_parent_shown(*node) == is_shown {
                    self.show(*node, is_shown, board, trail, work);
                }
            }
        }
    }

    /// Returns the move that has put each node where it is after the first `len` moves.
    fn after(&self, len: usize) -> Vec<Option<&Move>> {
        let by =
            |node: &Node| core::iter::successors(node.by, |by| self.log[*by].replaced).find(|by| *by < len);
        self.nodes.iter().map(|node| by(node).map(|by| &self.log[by])).collect()
    }
}

/// Returns for each node the highest one above it, given the move that has put each where it is.
fn roots(moves: &[Option<&Move>]) -> Vec<usize> {
    let (mut roots, mut path) = (alloc::vec![TOP; moves.len()], Vec::new());
    for mut node in 0..moves.len() {
        while roots[node] == TOP {
            match moves[node].filter(|by| by.parent < TRASH) {
                Some(by) => path.push(core::mem::replace(&mut node, by.parent)),
                None => roots[node] = node,
            }
        }
        let root = roots[node];
        path.drain(..).for_each(|below| roots[below] = root);
    }
    roots
}

#[allow(private_interfaces, reason = "only the kernel calls it")]
impl Rules for TreeRules {
    const HAS_PARENTS: bool = true;

    fn add(&mut self, dot: Dot, fact: &Fact, slot: Option<Slot>, board: &mut Board) {
        if let Fact::Expire { removal } = *fact {
            self.expired.insert((removal, dot));
        }
        let Some(node) = fact.subject(dot) else { return };
        let node = board.slots.intern(Place(node));
        while self.nodes.len() < board.slots.items() {
            push(&mut self.nodes, Node::default());
            push(&mut self.parents, TRASH);
        }
        let parent = slot.map_or(TRASH, |slot| slot.list.parent().unwrap_or(TOP));
        let slot = slot.map(|slot| slot.number);
        let is_withdrawal = matches!(fact, Fact::Remove { kind: Removal::Withdrawal, .. });
        push(
            &mut self.log,
            Move { time: fact.time(), dot, slot, node, parent, is_withdrawal, replaced: None },
        );
    }

    fn roll_back(&mut self, facts: &[(Dot, Fact)], items: usize, board: &mut Board) {
        for (dot, fact) in facts {
            if let Fact::Expire { removal } = *fact {
                self.expired.remove(&(removal, *dot));
            }
        }
        let keys = facts.iter().filter_map(|(dot, fact)| fact.subject(*dot).map(|_| (fact.time(), *dot)));
        keys.min().into_iter().for_each(|first| self.rewind(first, &mut 0));
        let is_written = |moved: &mut Move| facts.binary_search_by_key(&moved.dot, |(dot, _)| *dot).is_ok();
        let mut moved: Vec<usize> =
            self.log.extract_if(self.done.., is_written).map(|moved| moved.node).collect();
        moved.extend(self.replay(&mut 0));
        self.arrange(moved, board, &mut None, &mut 0);
        self.nodes.truncate(items);
        self.parents.truncate(items);
    }

    fn update(&mut self, board: &mut Board, _: &dyn Fn(&Place) -> bool, trail: &mut Option<Trail>) -> u64 {
        let mut work = 0;
        let moved = self.replay(&mut work);
        self.arrange(moved, board, trail, &mut work);
        work
    }

    fn len(&self, _: &Board) -> usize {
        self.len
    }

    #[inline]
    fn slot(&self, item: &Place, board: &Board) -> Option<Slot> {
        self.shown(self.node(item, board)?, board)
    }

    fn spare(&self, board: &Board, is_settled: &dyn Fn(Dot) -> bool) -> (BTreeSet<Dot>, Option<Dot>) {
        let timed = || board.facts().filter(|(_, fact)| !matches!(fact, Fact::Expire { .. }));
        let keys = || timed().map(|(dot, fact)| (fact.time(), dot));
        let end = keys().filter(|(_, dot)| !is_settled(*dot)).min();
        let is_final = |key: &(Time, Dot)| end.is_none_or(|end| *key < end);
        let clock = keys().filter(is_final).max().map(|(_, clock)| clock);
        let (prefix, later) = self.log.split_at(self.log.partition_point(|moved| is_final(&moved.key())));
        let moves = self.after(prefix.len());
        let roots = roots(&moves);
        let waiting =
            board.waiting().filter_map(|dot| self.node(&Place(board.fact(dot)?.subject(dot)?), board));
        let named = later.iter().flat_map(|moved| [moved.node, moved.parent]).chain(waiting);
        let named: BTreeSet<usize> = named.filter_map(|node| roots.get(node).copied()).collect();
        let is_garbage = |root: usize| {
            let removal = moves[root].filter(|by| by.parent == TRASH);
            removal.is_some_and(|by| !named.contains(&root) && !self.is_kept(by.dot, board, is_settled))
        };
        let is_spare = |moved: &&Move| {
            moves[moved.node].is_none_or(|by| by.dot != moved.dot) || is_garbage(roots[moved.node])
        };
        let spent =
            board.facts().filter(|(dot, fact)| fact.is_spent() && is_settled(*dot)).map(|(dot, _)| dot);
        let mut spare: BTreeSet<Dot> =
            prefix.iter().filter(is_spare).map(|moved| moved.dot).chain(spent).collect();
        let is_gone =
            |removal: &Dot| spare.contains(removal) || board.fact(*removal).is_none_or(Fact::is_spent);
        let idle = self.expired.iter().filter(|(removal, dot)| is_settled(*dot) && is_gone(removal));
        spare.extend(idle.map(|(_, dot)| *dot).collect::<Vec<_>>());
        // The first move of an empty tree takes its round from the horizon.
        let has_nodes = prefix.iter().any(|moved| !spare.contains(&moved.dot));
        (spare, clock.filter(|_| has_nodes))
    }

    fn expired(&self, before: u64, board: &Board) -> BTreeSet<Dot> {
        let removals = (0..self.nodes.len()).filter_map(|node| self.by(node)).filter(|by| by.parent == TRASH);
        let old = removals.filter(|by| by.time.ticks.millis() < before).map(|by| by.dot);
        old.filter(|removal| self.is_kept(*removal, board, &|_| true)).collect()
    }

    fn way_back(&self, item: &Place, removal: Dot, origin: Origin, board: &Board) -> Option<Origin> {
        // No replica drops the node before the expiry is settled, which this one would have then.
        (self.is_by(item, removal, board) && self.is_kept(removal, board, &|_| true)).then_some(origin)
    }

    fn put<S: DotStore>(
        edit: &mut Edit<'_, Arranged<Self, S>>,
        item: Place,
        (parent, at): (Option<&Place>, usize),
        when: When,
    ) -> Option<Dot> {
        let Layout { board, rules } = edit.layout()?;
        let node = rules.node(&item, board)?;
        if parent
            .and_then(|parent| rules.node(parent, board))
            .is_some_and(|to| rules.contains(node, to, &mut 0))
        {
            return None;
        }
        let at = board.at(parent, at, board.slot_of(node));
        let time = edit.time(when, Some(item));
        Some(edit.add_fact(Fact::Move { of: item.0, time, at }))
    }

    fn remove<S: DotStore>(edit: &mut Edit<'_, Arranged<Self, S>>, item: Place, act: Act, when: When) {
        let nodes = if edit.cx.has_token() { edit.read_subtrees(item) } else { Vec::from([item]) };
        for node in nodes {
            let origin = edit.origin(&node);
            let kind = match act {
                Act::Withdraw => Removal::Withdrawal,
                _ if edit.cx.is_undoable() => Removal::Kept,
                _ => Removal::Final,
            };
            let removal = edit.add_fact(Fact::Remove { of: node.0, time: edit.time(when, Some(node)), kind });
            edit.note(removal, act, node, origin);
        }
    }

    fn open<S: DotStore>(_: &mut Edit<'_, Arranged<Self, S>>, _: Place, _: When) {}
}

impl<S: DotStore> Edit<'_, Arranged<TreeRules, S>> {
    /// Inserts an empty node at a position that exists.
    pub(crate) fn insert_item(&mut self, parent: Option<&Place>, at: usize) -> Place {
        let time = self.time(When::Now, None);
        let board = &self.state.layout_mut().board;
        // A forger may have moved or removed the nodes of the next events already.
        while board.slots.item(&Place(self.cx.next_dot())).is_some() {
            self.cx.mint();
        }
        let at = board.at(parent, at, None);
        let dot = self.add_fact(Fact::Insert { time, at });
        self.note(dot, Act::Insert, Place(dot), None);
        Place(dot)
    }

    /// Returns the time of the next move of a node.
    fn time(&self, when: When, node: Option<Place>) -> Time {
        let now = matches!(when, When::Now).then(|| self.now());
        let Some(Layout { board, rules }) = self.layout() else {
            return Time { round: self.cx.after_horizon(), ticks: now.unwrap_or_default() };
        };
        let own =
            node.and_then(|node| rules.by(rules.node(&node, board)?)).map_or_default(|by| by.time.ticks);
        let latest = board.latest;
        let next_tick = latest.ticks.next().map(|ticks| Time { ticks, ..latest });
        let next_round = latest.round.checked_add(1).map(|round| Time { round, ticks: Ticks::default() });
        // Only a forger reaches the greatest ticks or rounds.
        let (next, ticks) = match now {
            Some(now) => (next_tick.or(next_round), now.max(own.next().unwrap_or(own))),
            None => (next_round.or(next_tick), own),
        };
        let next = next.unwrap_or(latest);
        Time { ticks: next.ticks.max(ticks), ..next }
    }

    /// Returns the largest subtrees within that of `top` of which the token has every fact.
    fn read_subtrees(&self, top: Place) -> Vec<Place> {
        let is_read = |node: &Place| {
            let mut is_read = self.slot(node).is_some_and(|slot| self.replaces(slot.dot));
            let content =
                self.contents.get(node).map(|content| content.export(self.cx.names(), &Selection::ALL));
            content.unwrap_or_default().visit(&mut |step| {
                let mut dots =
                    (0..step.len).map(|at| Dot::trusted(step.dot.replica(), step.dot.counter() + at));
                is_read &= step.is_of_state || dots.all(|dot| self.replaces(dot));
            });
            is_read
        };
        let all: Vec<&Place> =
            [&top].into_iter().chain(self.walk(Some(&top)).map(|(_, node)| node)).collect();
        let mut staying = BTreeSet::<&Place>::new();
        for node in all.iter().copied().rev() {
            if staying.contains(node) || !is_read(node) {
                staying.extend([node].into_iter().chain(self.parent(node)));
            }
        }
        let is_highest =
            |node: &Place| *node == top || self.parent(node).is_some_and(|above| staying.contains(above));
        all.iter().map(|node| **node).filter(|node| !staying.contains(node) && is_highest(node)).collect()
    }
}
