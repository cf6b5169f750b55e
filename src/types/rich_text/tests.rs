//! Random histories, compared with the definition: of all marks that were ever written over a
//! character, the latest is read.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use proptest::prelude::*;
use smallvec::SmallVec;

use super::{Mark, View};
use crate::causality::Ticks;
use crate::kernel::{Change, DotMapChange, DotsChange, Edit, Event};
use crate::{Anchor, Causal, Crdt, Delta, Dot, Replica, ReplicaId, RichText};

type Note = RichText<u8, u8>;

/// All events of a state, including replaced marks.
#[derive(Default)]
struct Oracle {
    /// Each character with its parent and its side.
    chars: BTreeMap<Dot, (Option<Dot>, bool, char)>,
    removed: BTreeSet<Dot>,
    /// Each with its name and its event.
    marks: Vec<(u8, Dot, Mark<u8>)>,
}

impl Oracle {
    fn new<'a>(deltas: impl Iterator<Item = &'a Delta<Note>>) -> Self {
        let mut all = Oracle::default();
        for change in deltas.map(Delta::change) {
            for run in &change.text.runs {
                for (at, char) in (0..).zip(run.values.as_ref().unwrap().as_str().chars()) {
                    let place =
                        if at == 0 { (run.parent, run.is_left) } else { (Some(run.dot(at - 1)), false) };
                    all.chars.insert(run.dot(at), (place.0, place.1, char));
                }
            }
            for (first, len) in change.text.deletions.iter().flat_map(|deletion| &deletion.victims) {
                all.removed.extend((0..*len).map(|at| Dot::trusted(first.replica(), first.counter() + at)));
            }
            for (name, marks) in change.marks.iter() {
                for event in marks.events() {
                    all.marks.push((*name, event.dot(), *event.add().unwrap()));
                }
            }
        }
        all
    }

    fn walk(&self, node: Option<Dot>, order: &mut Vec<Dot>) {
        let children = |side: bool| {
            let of_node = self.chars.iter().filter(move |(_, place)| (place.0, place.1) == (node, side));
            of_node.map(|(dot, _)| *dot)
        };
        children(true).for_each(|child| self.walk(Some(child), order));
        order.extend(node);
        children(false).collect::<Vec<_>>().into_iter().rev().for_each(|child| self.walk(Some(child), order));
    }

    /// Returns each character that is left, with its marks.
    fn read(&self) -> Vec<(char, BTreeMap<u8, u8>)> {
        let mut order = Vec::new();
        self.walk(None, &mut order);
        let place: BTreeMap<Dot, usize> = (0..).zip(&order).map(|(at, dot)| (*dot, at)).collect();
        // The number of characters before an anchor, with those that were removed.
        let before = |anchor| match anchor {
            Anchor::After(None) => 0,
            Anchor::After(Some(dot)) => place[&dot] + 1,
            Anchor::Before(Some(dot)) => place[&dot],
            Anchor::Before(None) => order.len(),
        };
        let left = (0..).zip(&order).filter(|(_, dot)| !self.removed.contains(dot));
        let read = left.map(|(at, dot): (usize, _)| {
            let covers = |(_, (from, to, _)): &Mark<u8>| (before(*from)..before(*to)).contains(&at);
            let mut latest = BTreeMap::new();
            for (name, dot, (time, (.., value))) in self.marks.iter().filter(|(.., mark)| covers(mark)) {
                let last = latest.entry(*name).or_insert((*time, *dot, *value));
                *last = (*last).max((*time, *dot, *value));
            }
            let marks = latest.into_iter().filter_map(|(name, (.., value))| Some((name, value?)));
            (self.chars[dot].2, marks.collect())
        });
        read.collect()
    }
}

/// Returns each character with its marks.
fn read(state: &Causal<Note>) -> Vec<(char, BTreeMap<u8, u8>)> {
    let spans: Vec<_> = state.spans(|note| Some(note)).collect();
    assert!(spans.windows(2).all(|pair| pair[0].1 != pair[1].1), "neighbours have different marks");
    assert_eq!(spans.iter().map(|(text, _)| &**text).collect::<String>(), state.text().to_string());
    spans.iter().flat_map(|(text, marks)| text.chars().map(|char| (char, marks.clone()))).collect()
}

fn write(note: &mut Edit<'_, Note>, [what, at, len, value]: [u8; 4]) {
    let start = usize::from(at) % (note.text().len() + 1);
    let range = start..(start + usize::from(len % 8)).min(note.text().len());
    let name = value % 2;
    match what % 8 {
        0 | 1 => note.insert(start, ["x", "ab", "cde", "fghij"][usize::from(value % 4)]),
        2 => note.remove(range),
        3 => note.replace(range, "new"),
        4 => note.unmark(range, name),
        // The marks of a name are of one kind.
        _ if name == 0 => note.mark(range, name, value),
        _ => note.mark_exactly(range, name, value),
    }
}

proptest! {
    #![proptest_config(crate::proptest_config())]

    #[test]
    fn the_latest_mark_over_each_character_is_read(
        steps in prop::collection::vec((0..3_usize, any::<bool>(), any::<[u8; 4]>(), 0..4_u64), 1..60),
    ) {
        let mut replicas = [1, 2, 3].map(|n| Replica::<Note>::with_id(ReplicaId::from_u128(n)));
        let mut deltas = Vec::new();
        for (at, takes, write_, now) in steps {
            let replica = &mut replicas[at];
            if takes {
                // The earlier deltas have all events that happened before.
                let known = usize::from(write_[0]) % (deltas.len() + 1);
                deltas[..known].iter().for_each(|delta: &Delta<Note>| _ = replica.apply(delta.clone()));
            } else {
                let delta = replica.edit_at(now, |note| write(note, write_)).delta;
                deltas.extend(Some(delta).filter(|delta| !delta.change().is_empty()));
            }
            let known = deltas.iter().filter(|delta| replica.version().covers(delta.events()));
            prop_assert_eq!(read(replica.state()), Oracle::new(known).read());
        }
        let mut all = Causal::<Note>::default();
        deltas.iter().rev().for_each(|delta| _ = all.apply(delta.clone()));
        prop_assert_eq!(read(&all), Oracle::new(deltas.iter()).read());
        replicas.iter_mut().for_each(|replica| _ = replica.join_ref(&all));
        prop_assert!(replicas.iter().all(|replica| *replica.state() == all));
    }
}

proptest! {
    #![proptest_config(crate::proptest_config())]

    /// Deltas arrive in any order, so that marks wait for their characters.
    #[test]
    fn the_index_finds_the_marks_that_a_scan_finds(
        steps in prop::collection::vec((0..2_usize, any::<bool>(), any::<[u8; 4]>()), 1..200),
    ) {
        let mut replicas = [1, 2].map(|n| Replica::<Note>::with_id(ReplicaId::from_u128(n)));
        let mut unsent = [Vec::new(), Vec::new()];
        for (at, takes, choices) in steps {
            let (replica, theirs) = (&mut replicas[at], unsent[1 - at].len());
            if takes && theirs > 0 {
                replica.apply(unsent[1 - at].remove(usize::from(choices[0]) % theirs));
            } else {
                unsent[at].push(replica.edit_at(0, |note| write(note, choices)).delta);
            }
            let view = View { parts: &replica.state().parts, names: replica.names() };
            let Some(index) = &replica.state().index else {
                prop_assert!(view.parts.marks.is_empty() || view.parts.text.is_empty());
                continue;
            };
            let start = usize::from(choices[2]) % (view.text().len() + 1);
            let (range, mut found) = (start..start + usize::from(choices[3] % 4), BTreeSet::new());
            index.visit(&view, &range, |_, dot, _| assert!(found.insert(dot)));
            for (_, dot, mark) in view.marks() {
                let at = view.range(mark);
                let touches = at.as_ref().is_some_and(|at| at.start <= range.end && range.start <= at.end);
                // A mark that ends where it begins may be left out.
                if at.is_none_or(|at| !at.is_empty()) {
                    prop_assert_eq!(found.contains(&dot), touches);
                }
            }
        }
    }
}

/// Marks that end before they begin, or whose ends are not at characters.
#[test]
fn texts_with_forged_marks_can_be_read() {
    let mut note = Replica::<Note>::with_id(ReplicaId::from_u128(1));
    note.edit_at(1, |note| note.push("abc"));
    let dot = |id, counter| Dot::trusted(ReplicaId::from_u128(id), counter);
    let dots = [None, Some(dot(1, 1)), Some(dot(1, 3)), Some(dot(1, 9)), Some(dot(2, 1)), Some(dot(3, 1))];
    let anchors = || dots.into_iter().flat_map(|dot| [Anchor::After(dot), Anchor::Before(dot)]);
    let pairs = anchors().flat_map(|from| anchors().map(move |to| (from, to)));
    for (counter, (from, to)) in (1..).zip(pairs) {
        let event = Event {
            dot: dot(2, counter),
            add: Some((Ticks::MAX, (from, to, Some(1)))),
            kills: SmallVec::new(),
        };
        let mut delta = Delta::<Note> { events: [event.dot].into_iter().collect(), ..Delta::default() };
        delta.change.marks = DotMapChange::of_one(0, DotsChange::new([event].into_iter().collect()));
        note.apply(delta);
        assert_eq!(read(note.state()).len(), 3);
    }
}
