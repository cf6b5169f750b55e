//! An outliner with three users, over a network that delays, repeats and reorders messages.
//!
//! ```sh
//! cargo run --release --example outliner [seed]
//! ```
//!
//! The outline is a [`MovableTree`] of sections, each with a title and a [`ListOf`] paragraphs. The
//! users type, move, remove, undo and redo at random. Each has a [`View`] that never reads the
//! replica: it follows a [`Watcher`], and is compared with the replica after each step.

use std::collections::BTreeMap;

use rejoin::observe::{Diff, Entry, Update, Watcher};
use rejoin::{Delta, Edit, ListOf, MovableTree, Place, Replica, ReplicaId, Text, UndoLog, Version, record};

record! {
    #[derive(Debug, PartialEq, Observe)]
    struct Section {
        title: Text,
        paragraphs: ListOf<Text>,
    }
}

type Outline = MovableTree<Section>;

/// The depth, the title and the paragraphs of a section.
type Line = (usize, String, Vec<String>);

/// The outline on a screen, in plain collections.
#[derive(Default)]
struct View {
    sections: BTreeMap<Place, Shown>,
    children: BTreeMap<Option<Place>, Vec<Place>>,
}

#[derive(Default)]
struct Shown {
    parent: Option<Place>,
    title: String,
    order: Vec<Place>,
    paragraphs: BTreeMap<Place, String>,
}

impl View {
    fn follow(&mut self, diff: Diff<Outline>) {
        // Sections first leave their parents, because positions refer to the new outline.
        let removed = diff.nodes.iter().filter(|(_, entry)| *entry == Entry::Removed).map(|(node, _)| node);
        for node in removed.chain(diff.moves.iter().map(|moved| &moved.node)) {
            if let Some(shown) = self.sections.get(node) {
                self.children.entry(shown.parent).or_default().retain(|child| child != node);
            }
        }
        for moved in diff.moves {
            self.sections.entry(moved.node).or_default().parent = moved.parent;
            self.children.entry(moved.parent).or_default().insert(moved.at, moved.node);
        }
        for (node, entry) in diff.nodes {
            match entry {
                Entry::Added(diff) | Entry::Changed(diff) => {
                    self.sections.entry(node).or_default().follow(diff)
                }
                Entry::Removed => _ = self.sections.remove(&node),
            }
        }
    }

    fn lines(&self, parent: Option<Place>, depth: usize) -> Vec<Line> {
        let mut lines = Vec::new();
        for node in self.children.get(&parent).into_iter().flatten() {
            let Shown { title, order, paragraphs, .. } = &self.sections[node];
            let paragraphs = order.iter().map(|place| paragraphs.get(place).cloned().unwrap_or_default());
            lines.push((depth, title.clone(), paragraphs.collect()));
            lines.extend(self.lines(Some(*node), depth + 1));
        }
        lines
    }
}

impl Shown {
    fn follow(&mut self, diff: Diff<Section>) {
        assert!(diff.title.iter().all(|splice| splice.apply_to(&mut self.title)));
        assert!(diff.paragraphs.order.iter().all(|splice| splice.apply_to(&mut self.order)));
        // A moved paragraph is removed and inserted, and keeps its text.
        self.paragraphs.retain(|place, _| self.order.contains(place));
        for (place, splices) in diff.paragraphs.items {
            let text = self.paragraphs.entry(place).or_default();
            assert!(splices.iter().all(|splice| splice.apply_to(text)));
        }
    }
}

#[derive(Clone)]
enum Message {
    Edit(Delta<Outline>),
    /// Everybody had these events at a moment when no message was on its way.
    Stable(Version),
}

struct User {
    outline: Replica<Outline>,
    undo: UndoLog<Outline>,
    watcher: Watcher<Outline>,
    view: View,
    inbox: Vec<Message>,
}

impl User {
    fn new(id: u128) -> Self {
        let mut outline = Replica::<Outline>::with_id(ReplicaId::from_u128(id));
        let watcher = outline.watch();
        User { outline, undo: UndoLog::new(), watcher, view: View::default(), inbox: Vec::new() }
    }

    /// Edits, undoes or redoes something, and returns the delta.
    fn act(&mut self, now: u64, dice: &mut Dice) -> Option<Delta<Outline>> {
        let User { outline, undo, .. } = self;
        let delta = match dice.below(8) {
            0 | 1 => undo.undo(outline)?.delta,
            2 => undo.redo(outline)?.delta,
            _ => undo.edit_at(outline, now, |outline| edit(outline, dice)).delta,
        };
        self.redraw();
        Some(delta)
    }

    /// Receives some of the waiting messages, in any order. One in four arrives again later.
    fn receive(&mut self, messages: usize, dice: &mut Dice) {
        for _ in 0..messages.min(self.inbox.len()) {
            let at = dice.below(self.inbox.len());
            let message =
                if dice.below(4) == 0 { self.inbox[at].clone() } else { self.inbox.swap_remove(at) };
            match message {
                Message::Edit(delta) => self.outline.apply(delta),
                Message::Stable(version) => self.outline.settle(&version),
            };
            self.redraw();
        }
    }

    fn redraw(&mut self) {
        while let Some(update) = self.watcher.poll(&self.outline) {
            let Update::Change { diff, .. } = update else { unreachable!("the view is never far behind") };
            self.view.follow(diff);
        }
        let lines = self.outline.walk().map(|(depth, _, Section { title, paragraphs })| {
            (depth, title.to_string(), paragraphs.iter().map(Text::to_string).collect())
        });
        assert_eq!(self.view.lines(None, 0), lines.collect::<Vec<Line>>(), "the view shows the replica");
    }
}

/// Makes one random edit. The checked methods do nothing if a position does not exist.
fn edit(outline: &mut Edit<'_, Outline>, dice: &mut Dice) {
    let mut any = || outline.walk().nth(dice.below(outline.len() + 1)).map(|(_, node, _)| *node);
    let (node, parent, at) = (any(), any(), dice.below(2));
    let word = ["tea ", "milk ", "café ", "cake "][dice.below(4)];
    match (node, dice.below(12)) {
        (None, _) | (_, 0) => {
            let node = outline.push(parent.as_ref());
            outline.get_mut(&node).expect("it is new").title.push(word);
        }
        (Some(node), 1) => _ = outline.remove(&node),
        (Some(node), 2..=4) => _ = outline.try_move_to(&node, parent.as_ref(), at),
        (Some(node), choice) => {
            let paragraphs = &mut outline.get_mut(&node).expect("it is shown").paragraphs;
            match (choice, paragraphs.get_mut(at)) {
                (5 | 6, Some(mut text)) => text.push(word),
                (7, Some(mut text)) => text.clear(), // the paragraph stays
                (8, _) => _ = paragraphs.try_remove(at),
                (9, _) => _ = paragraphs.try_move_to(at, 1 - at),
                _ => paragraphs.push().push(word),
            }
        }
    }
}

fn main() {
    let seed = std::env::args().nth(1).map_or(7, |seed| seed.parse().expect("the seed is a number"));
    let (mut users, dice) = ([1, 2, 3].map(User::new), &mut Dice(seed));
    for second in 1..=600 {
        let writer = dice.below(3);
        users[writer].receive(dice.below(6), dice);
        if let Some(delta) = users[writer].act(second * 1_000, dice) {
            users.iter_mut().for_each(|user| user.inbox.push(Message::Edit(delta.clone())));
        }
        if second % 100 == 0 {
            for user in &mut users {
                while !user.inbox.is_empty() {
                    user.receive(1, dice);
                }
            }
            let [ada, ben, cho] = users.each_ref().map(|user| user.view.lines(None, 0));
            assert!(ada == ben && ben == cho, "users with the same events see the same outline");
            // Each user settles at another time. A `Group` finds stable events without a pause.
            let stable = users[0].outline.version().clone();
            users.iter_mut().for_each(|user| user.inbox.push(Message::Stable(stable.clone())));
        }
    }
    let lines = users[0].view.lines(None, 0);
    println!("All three users see the same {} sections. The first ones:", lines.len());
    for (depth, title, paragraphs) in lines.iter().take(8) {
        println!("{}- {title}{paragraphs:?}", "  ".repeat(*depth));
    }
}

/// Random choices that follow from a seed.
struct Dice(u32);

impl Dice {
    fn below(&mut self, n: usize) -> usize {
        self.0 = self.0.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        (self.0 >> 16) as usize % n
    }
}
