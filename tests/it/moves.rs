//! Lists and trees in random histories: against the paper, a plain model, a watcher's mirror, and a
//! replica that has got the same events in another way.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use rejoin::codec::Columns;
use rejoin::kernel::Handle;
use rejoin::observe::{Changed, Diff, Entry, Update, Watcher};
use rejoin::*;

mod costs;
#[cfg(feature = "serde")]
mod forged;
mod single;

type Rows = ListOf<LwwRegister<u32>>;
type Tree = MovableTree<LwwRegister<u32>>;

/// The children of each parent that has any, with their values.
type Outline = BTreeMap<Option<Place>, Vec<(Place, Option<u32>)>>;

fn seeds() -> std::ops::Range<u64> {
    0..crate::cases(12)
}

fn replica<S: DotStore + 'static>(id: u128) -> Replica<S> {
    Replica::with_id(ReplicaId::from_u128(id))
}

/// `SplitMix64`.
struct Dice {
    state: u64,
    /// True if transactions write within items that they have not inserted.
    rewrites: bool,
}

impl Dice {
    fn new(seed: u64) -> Self {
        Dice { state: seed << 20, rewrites: true }
    }

    fn below(&mut self, n: usize) -> usize {
        self.state = self.state.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.state ^ self.state >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
        usize::try_from(mixed >> 33).unwrap() % n
    }

    fn value(&mut self) -> u32 {
        self.below(1_000).try_into().unwrap()
    }
}

trait Subject: Observe<Change: PartialEq + Debug> + Columns + Debug {
    fn outline(&self) -> Outline;

    /// Writes something, and does the same to the outline.
    fn write(edit: &mut Handle<'_, Self>, dice: &mut Dice, model: &mut Outline);

    fn follow(diff: Diff<Self>, mirror: &mut Outline);
}

fn take(outline: &mut Outline, place: Place) -> Option<(Place, Option<u32>)> {
    let find = |children: &mut Vec<(Place, _)>| {
        children.iter().position(|(child, _)| *child == place).map(|at| children.remove(at))
    };
    outline.values_mut().find_map(find)
}

fn set(outline: &mut Outline, place: Place, value: Option<u32>) {
    outline.values_mut().flatten().find(|(child, _)| *child == place).unwrap().1 = value;
}

/// Returns the outline without empty lists, and without those that are not below the top.
fn tidy(outline: &Outline) -> Outline {
    let (mut tidy, mut next) = (Outline::new(), vec![None]);
    while let Some(parent) = next.pop() {
        if let Some(children) = outline.get(&parent).filter(|children| !children.is_empty()) {
            next.extend(children.iter().map(|(child, _)| Some(*child)));
            tidy.insert(parent, children.clone());
        }
    }
    tidy
}

impl Subject for Rows {
    fn outline(&self) -> Outline {
        let rows: Vec<_> =
            self.places().zip(self.iter()).map(|(place, row)| (*place, row.get().copied())).collect();
        assert!(
            self.places().rev().eq(rows.iter().rev().map(|(place, _)| place)) && self.len() == rows.len()
        );
        for (at, (place, _)) in rows.iter().enumerate() {
            assert_eq!((self.index_of(place), self.place(at)), (Some(at), Some(place)));
        }
        tidy(&Outline::from([(None, rows)]))
    }

    fn write(list: &mut Handle<'_, Self>, dice: &mut Dice, model: &mut Outline) {
        let (rows, len, value) = (model.entry(None).or_default(), list.len(), dice.value());
        let (at, to) = (dice.below(len.max(1)), dice.below(len + 1));
        match if len == 0 { 0 } else { dice.below(10) } {
            0..=2 => {
                list.insert(to).set(value);
                rows.insert(to, (*list.place(to).unwrap(), Some(value)));
            }
            3..=5 if list.try_move_to(at, to) => {
                let row = rows.remove(at);
                rows.insert(to, row);
            }
            6 | 7 => {
                list.remove(at);
                rows.remove(at);
            }
            _ if !dice.rewrites => {}
            8 => {
                list.get_mut(at).unwrap().clear();
                rows[at].1 = None;
            }
            _ => {
                list.get_mut(at).unwrap().set(value);
                rows[at].1 = Some(value);
            }
        }
    }

    fn follow(diff: Diff<Self>, mirror: &mut Outline) {
        let rows = mirror.entry(None).or_default();
        let values: BTreeMap<_, _> = rows.iter().copied().collect();
        for splice in diff.order {
            let inserted = splice.inserted.iter().map(|place| (*place, values.get(place).copied().flatten()));
            let removed = rows.splice(splice.at..splice.at + splice.removed.len(), inserted);
            assert!(removed.map(|(place, _)| place).eq(splice.removed.iter().copied()));
        }
        diff.items.into_iter().for_each(|(place, value)| set(mirror, place, value.unwrap().after));
    }
}

impl Subject for Tree {
    fn outline(&self) -> Outline {
        let mut outline = Outline::new();
        for (_, node, value) in self.walk() {
            let siblings = outline.entry(self.parent(node).copied()).or_default();
            assert_eq!(self.index_of(node), Some(siblings.len()));
            assert_eq!(self.children(self.parent(node)).nth(siblings.len()), Some(node));
            siblings.push((*node, value.get().copied()));
        }
        assert_eq!(self.len(), outline.values().flatten().count());
        outline
    }

    fn write(tree: &mut Handle<'_, Self>, dice: &mut Dice, model: &mut Outline) {
        let nodes: Vec<Place> = tree.walk().map(|(_, node, _)| *node).collect();
        let (node, parent) =
            (nodes.get(dice.below(nodes.len().max(1))), nodes.get(dice.below(nodes.len() + 2)));
        let (at, value) = (dice.below(tree.children(parent).len() + 1), dice.value());
        match (dice.below(10), node) {
            (0..=3, Some(node)) if tree.try_move_to(node, parent, at) => {
                let moved = take(model, *node).unwrap();
                model.entry(parent.copied()).or_default().insert(at, moved);
            }
            (4, Some(node)) => assert!(tree.remove(node) && take(model, *node).is_some()),
            (5, Some(node)) => {
                tree.get_mut(node).unwrap().set(value);
                set(model, *node, Some(value));
            }
            _ => {
                let node = tree.insert(parent, at);
                tree.get_mut(&node).unwrap().set(value);
                model.entry(parent.copied()).or_default().insert(at, (node, Some(value)));
            }
        }
    }

    fn follow(diff: Diff<Self>, mirror: &mut Outline) {
        let moved: BTreeMap<_, _> = diff.moves.iter().filter_map(|moved| take(mirror, moved.node)).collect();
        for (node, _) in diff.nodes.iter().filter(|(_, entry)| *entry == Entry::Removed) {
            take(mirror, *node).unwrap();
        }
        for observe::Moved { node, parent, at } in diff.moves {
            mirror.entry(parent).or_default().insert(at, (node, moved.get(&node).copied().flatten()));
        }
        for (node, entry) in diff.nodes {
            assert!(!matches!(entry, Entry::Added(_)) || !moved.contains_key(&node));
            if let Entry::Added(Some(Changed { after, .. })) | Entry::Changed(Some(Changed { after, .. })) =
                entry
            {
                set(mirror, node, after);
            }
        }
    }
}

struct User<S: Subject> {
    replica: Replica<S>,
    undo: UndoLog<S>,
    watcher: Watcher<S>,
    mirror: Outline,
}

impl<S: Subject> User<S> {
    fn new(id: u128) -> Self {
        let mut replica = replica::<S>(id);
        User {
            watcher: replica.watch(),
            replica,
            undo: UndoLog::new().with_window(0),
            mirror: Outline::new(),
        }
    }

    /// Writes a transaction, which may fail.
    fn write(&mut self, now: u64, dice: &mut Dice, is_undoable: bool) -> Delta<S> {
        let (before, mut model) = (self.replica.state().clone(), self.replica.outline());
        let write = |edit: &mut Handle<'_, S>| {
            (0..=dice.below(5).saturating_sub(2)).for_each(|_| S::write(edit, dice, &mut model));
            if dice.below(12) == 0 { Err(()) } else { Ok(()) }
        };
        let written = if is_undoable {
            self.undo.try_edit_at(&mut self.replica, now, write)
        } else {
            self.replica.try_edit_at(now, write)
        };
        let Ok(commit) = written else {
            assert_eq!((self.replica.state(), self.replica.outline()), (&before, before.outline()));
            return Delta::default();
        };
        assert_eq!(self.replica.outline(), tidy(&model));
        commit.delta
    }

    fn check_mirror(&mut self) {
        while let Some(update) = self.watcher.poll(&self.replica) {
            match update {
                Update::Change { diff, .. } => S::follow(diff, &mut self.mirror),
                Update::State => self.mirror = self.replica.outline(),
            }
        }
        self.mirror.retain(|_, children| !children.is_empty());
        assert_eq!(self.mirror, self.replica.outline());
    }
}

fn facts<S: Subject>(state: &Causal<S>) -> Version {
    state.token(|all| Some(all))
}

/// Three users write, undo, exchange deltas in any order, join and settle. After each step, the
/// replica is compared with one that gets its events at once, and then settles; or only at the end.
fn history<S: Subject>(mut dice: Dice, is_each_step_compared: bool) {
    let (seed, undoes) = (dice.state >> 20, dice.below(2) == 0);
    let mut users = [1, 2, 3].map(User::<S>::new);
    // The deltas so far, and events that are stable for a replica that has some others.
    let (mut deltas, mut stable) = (Vec::<Delta<S>>::new(), Vec::<(Version, Version)>::new());
    let mut all = Delta::default();
    for step in 0..80 {
        let (who, other) = (dice.below(3), users[dice.below(3)].replica.state().clone());
        let (user, now) = (&mut users[who], 1_000 * who as u64 + 50 * step);
        match dice.below(16) {
            0..=4 => {
                let is_undoable = undoes && dice.below(4) > 0;
                deltas.push(user.write(now, &mut dice, is_undoable));
            }
            5 => deltas.extend(user.undo.undo(&mut user.replica).map(|undone| undone.delta)),
            6 => deltas.extend(user.undo.redo(&mut user.replica).map(|undone| undone.delta)),
            7..=9 => {
                for delta in deltas.iter().rev().filter(|_| dice.below(3) > 0) {
                    user.replica.apply(Delta::decode(&delta.encode()).unwrap());
                }
            }
            10..=12 => _ = user.replica.join(other),
            _ => {
                if let Some((horizon, _)) = stable.iter().rfind(|(_, all)| user.replica.version().covers(all))
                {
                    user.replica.settle(horizon);
                }
            }
        }
        user.check_mirror();
        deltas.last().into_iter().for_each(|delta| _ = all.join(delta.clone()));
        let state = user.replica.state();
        if is_each_step_compared {
            let mut twin = Causal::<S>::new();
            twin.apply(all.only(state.version()));
            assert_eq!(state.outline(), twin.outline(), "seed {seed}, step {step}");
            twin.settle(state.horizon());
            assert_eq!(facts(state), facts(&twin), "seed {seed}, step {step}");
            assert!(*state == twin && state.encode() == twin.encode(), "seed {seed}, step {step}");
        }
        let loaded = Causal::<S>::decode(&state.encode()).unwrap();
        assert_eq!((&loaded, loaded.outline()), (state, state.outline()));
        let mut common = all.events().clone();
        users.iter().for_each(|user| common.subtract(&common.difference(user.replica.version())));
        stable.push((common, all.events().clone()));
    }
    let mut twin = Causal::<S>::new();
    twin.apply(all.clone());
    let outline = twin.outline();
    twin.settle(all.events());
    for User { replica, .. } in &mut users {
        replica.apply(all.clone());
        assert_eq!(replica.outline(), outline, "seed {seed}");
        replica.settle(all.events());
        assert_eq!((replica.state(), replica.outline()), (&twin, outline.clone()), "seed {seed}");
    }
}

#[test]
fn a_list_is_a_function_of_its_version_and_its_horizon() {
    seeds().for_each(|seed| history::<Rows>(Dice { rewrites: false, ..Dice::new(seed) }, true));
}

/// While replicas disagree whether a write has brought an item back, some keep its position longer.
#[test]
fn lists_with_writes_within_removed_items_become_equal() {
    seeds().for_each(|seed| history::<Rows>(Dice::new(seed), false));
}

#[test]
fn a_tree_is_a_function_of_its_version_and_its_horizon() {
    seeds().for_each(|seed| history::<Tree>(Dice::new(seed), true));
}

/// Two users with one id write the same deltas, although one also begins transactions that fail.
fn twins<S: Subject>(seed: u64) {
    let (mut dice, mut twins, mut other) = (Dice::new(seed), [1, 1].map(User::<S>::new), User::<S>::new(2));
    for now in 1..30 {
        let mut model = twins[0].replica.outline();
        let failed = twins[0].replica.try_edit_at(now, |edit| {
            (0..dice.below(8)).for_each(|_| S::write(edit, &mut dice, &mut model));
            Err::<(), ()>(())
        });
        assert!(failed.is_err() && twins[0].replica.outline() == twins[1].replica.outline());
        let (is_undo, next) = (dice.below(4) == 0, dice.value().into());
        let written = twins.each_mut().map(|twin| {
            let undone = is_undo.then(|| twin.undo.undo(&mut twin.replica)).flatten();
            undone.map_or_else(|| twin.write(now, &mut Dice::new(next), true), |undone| undone.delta)
        });
        assert_eq!(written[0], written[1], "seed {seed}, step {now}");
        other.write(now, &mut dice, false);
        if dice.below(3) == 0 {
            twins.iter_mut().for_each(|twin| _ = twin.replica.join(other.replica.state().clone()));
            other.replica.join(twins[0].replica.state().clone());
        }
    }
}

#[test]
fn a_failed_transaction_leaves_no_trace_in_the_index() {
    seeds().for_each(twins::<Rows>);
    seeds().for_each(twins::<Tree>);
}

/// One user goes back and forth, settles everything now and then, and saves the undo log.
fn back_and_forth<S: Subject>(seed: u64) {
    let (mut dice, mut user) = (Dice::new(seed), User::<S>::new(1));
    let (mut readings, mut at) = (vec![Outline::new()], 0);
    for now in 1..60 {
        match dice.below(10) {
            0..=3 if !user.write(now, &mut dice, true).is_empty() => {
                at += 1;
                readings.splice(at.., [user.replica.outline()]);
            }
            4 | 5 => at -= usize::from(user.undo.undo(&mut user.replica).is_some()),
            6 | 7 => at += usize::from(user.undo.redo(&mut user.replica).is_some()),
            8 => _ = user.replica.settle(&user.replica.version().clone()),
            _ => user.undo = UndoLog::decode(&user.undo.encode()).unwrap(),
        }
        user.check_mirror();
        assert_eq!(user.mirror, readings[at], "seed {seed}, step {now}");
    }
}

#[test]
fn undo_and_redo_return_to_the_same_places_also_after_settling() {
    seeds().for_each(back_and_forth::<Rows>);
    seeds().for_each(back_and_forth::<Tree>);
}

/// A parent in the paper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Parent {
    Top,
    Trash,
    Node(Place),
}

/// The algorithm of Kleppmann, Mulligan, Gomes and Beresford, figure 4.
#[derive(Clone, Default)]
struct Paper {
    log: Vec<(Move, Option<Parent>)>,
    tree: BTreeMap<Place, Parent>,
}

#[derive(Clone, Copy, Debug)]
struct Move {
    time: (u64, Dot),
    parent: Parent,
    child: Place,
}

impl Paper {
    fn above(&self, parent: Parent) -> impl Iterator<Item = Parent> {
        std::iter::successors(Some(parent), |below| match below {
            Parent::Node(node) => self.tree.get(node).copied(),
            Parent::Top | Parent::Trash => None,
        })
    }

    fn do_op(&mut self, op: Move) {
        self.log.push((op, self.tree.get(&op.child).copied()));
        if self.above(op.parent).all(|above| above != Parent::Node(op.child)) {
            self.tree.insert(op.child, op.parent);
        }
    }

    fn apply_op(&mut self, op: Move) {
        let Some((later, old)) = self.log.pop_if(|(last, _)| last.time > op.time) else {
            return self.do_op(op);
        };
        self.tree.remove(&later.child);
        self.tree.extend(old.map(|parent| (later.child, parent)));
        self.apply_op(op);
        self.do_op(later);
    }
}

/// The clocks are a second apart, so many moves take their times from those that they have seen.
#[test]
fn a_tree_equals_the_algorithm_of_the_paper() {
    for seed in seeds() {
        let (mut dice, mut trees) = (Dice::new(seed), [1, 2, 3].map(replica::<Tree>));
        let (mut papers, mut moves) = (<[Paper; 3]>::default(), Vec::<(Move, Delta<Tree>)>::new());
        for step in 1..120 {
            let (who, other) = (dice.below(3), trees[dice.below(3)].state().clone());
            let (tree, paper, now) = (&mut trees[who], &mut papers[who], 1_000 * who as u64 + 30 * step);
            let nodes: Vec<Place> = tree.walk().map(|(_, node, _)| *node).collect();
            let (node, parent) =
                (nodes.get(dice.below(nodes.len().max(1))), nodes.get(dice.below(nodes.len() + 1)));
            let (what, to) = (dice.below(12), parent.copied().map_or(Parent::Top, Parent::Node));
            let commit = tree.edit_at(now, |tree| match (what, node) {
                (0..=2, _) => None,
                (3, Some(node)) => tree.remove(node).then_some((*node, Parent::Trash)),
                (_, Some(node)) if nodes.len() > 4 => tree.move_to(node, parent, 0).then_some((*node, to)),
                _ => Some((tree.push(parent), to)),
            });
            if let Some((child, parent)) = commit.value {
                let time = paper.log.last().map_or(0, |(last, _)| last.time.0 + 1).max(now << 16);
                let dot = commit.events().dots().next().unwrap();
                moves.push((Move { time: (time, dot), parent, child }, commit.delta));
            } else if what == 0 {
                tree.join(other);
            } else {
                moves
                    .iter()
                    .take(dice.below(2 * moves.len() + 1))
                    .for_each(|(_, delta)| _ = tree.apply(delta.clone()));
            }
            let known: BTreeSet<_> = paper.log.iter().map(|(op, _)| op.time).collect();
            let news = moves
                .iter()
                .filter(|(op, _)| !known.contains(&op.time) && tree.version().contains(op.time.1));
            news.for_each(|(op, _)| paper.apply_op(*op));
            let shown = paper
                .tree
                .iter()
                .filter(|(_, parent)| paper.above(**parent).any(|above| above == Parent::Top));
            let parent = |node| tree.parent(node).copied().map_or(Parent::Top, Parent::Node);
            let read: BTreeMap<_, _> = tree.walk().map(|(_, node, _)| (*node, parent(node))).collect();
            assert_eq!(
                read,
                shown.map(|(node, parent)| (*node, *parent)).collect(),
                "seed {seed}, step {step}"
            );
            // Once every replica has all events, they are stable.
            if trees.iter().all(|tree| tree.version() == trees[0].version()) {
                trees[who].settle(&trees[0].version().clone());
            }
        }
    }
}
