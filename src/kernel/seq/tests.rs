//! Random histories of texts, beside a tree that is walked from the top.
#![allow(clippy::cast_possible_truncation, reason = "numbers of tests are small")]

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::cell::Cell;

use proptest::prelude::*;

use super::content::{Leaf, MAX_SPANS};
use super::span::Span;
use super::*;
use crate::kernel::Newtype;
use crate::{Causal, Codec, Crdt, Delta, Replica, ReplicaId, Text};

type Event = Delta<Text>;

/// Whether an element is a left child, and whether it is adjacent.
type Side = (bool, bool);

/// The order by its definition: a tree, and a walk through it.
#[derive(Default)]
struct Oracle {
    /// Each element with its parent, its side, and its value.
    elements: BTreeMap<Dot, (Option<Dot>, Side, char)>,
    deleted: BTreeSet<Dot>,
}

impl Oracle {
    fn add(&mut self, event: &Event) {
        for run in &event.change().runs {
            for (at, char) in (0..).zip(run.values.as_ref().unwrap().as_str().chars()) {
                let place = if at == 0 {
                    (run.parent, (run.is_left, run.is_adjacent))
                } else {
                    (Some(run.dot(at - 1)), (false, false))
                };
                self.elements.insert(run.dot(at), (place.0, place.1, char));
            }
        }
        for (first, len) in event.change().deletions.iter().flat_map(|deletion| &deletion.victims) {
            self.deleted.extend((0..*len).map(|at| Dot::trusted(first.replica(), first.counter() + at)));
        }
    }

    fn read(&self) -> String {
        let mut text = String::new();
        self.walk(None, &mut text);
        text
    }

    fn walk(&self, node: Option<Dot>, text: &mut String) {
        let children = |side: bool| {
            [false, true].into_iter().flat_map(move |is_adjacent| {
                let all = self.elements.iter();
                let of_node = all
                    .filter(move |(_, (parent, place, _))| (*parent, *place) == (node, (side, is_adjacent)));
                of_node.map(|(dot, _)| *dot)
            })
        };
        children(true).for_each(|child| self.walk(Some(child), text));
        if let Some(dot) = node.filter(|dot| !self.deleted.contains(dot)) {
            text.push(self.elements[&dot].2);
        }
        children(false).collect::<Vec<_>>().into_iter().rev().for_each(|child| self.walk(Some(child), text));
    }
}

impl<V: Values + Eq + fmt::Debug> Content<V> {
    fn assert_invariants(&self) {
        let mut len = 0;
        for leaf in self.order.leaves() {
            let Leaf { spans, values } = &self.leaves[leaf as usize];
            assert_eq!(values.len(), spans.iter().map(Span::visible).sum::<usize>());
            assert!(spans.len() <= MAX_SPANS + 1);
            for span in spans {
                for at in [0, span.len - 1] {
                    let spot = self.find(span.at(at)).expect("the index has it");
                    assert_eq!((spot.position.leaf, self.span(spot.position).first), (leaf, span.first));
                }
            }
            if values.len() > 0 {
                assert_eq!(self.order.find(len), (leaf, 0));
            }
            assert_eq!(self.order.before(leaf), len);
            len += values.len();
        }
        assert_eq!(self.len, len);
    }
}

#[derive(Clone, Debug)]
enum Act {
    /// Writes here: at a place from 0 to 255, removes so many characters, and inserts so many.
    Write(u8, u8, u8),
    /// Continues typing at the last write.
    Type(u8),
    /// Applies some events, in any order.
    Take(Vec<prop::sample::Index>),
    /// Joins with the state of another replica.
    Join(prop::sample::Index),
    /// Writes, and then fails.
    Fail(u8, u8, u8),
}

fn acts() -> impl Strategy<Value = Vec<(usize, Act)>> {
    let act = prop_oneof![
        4 => (any::<u8>(), 0..4_u8, 0..5_u8).prop_map(|(at, gone, new)| Act::Write(at, gone, new)),
        1 => (any::<u8>(), 0..40_u8, 0..40_u8).prop_map(|(at, gone, new)| Act::Write(at, gone, new)),
        3 => (0..4_u8).prop_map(Act::Type),
        4 => prop::collection::vec(any::<prop::sample::Index>(), 1..6).prop_map(Act::Take),
        1 => any::<prop::sample::Index>().prop_map(Act::Join),
        1 => (any::<u8>(), 0..9_u8, 0..9_u8).prop_map(|(at, gone, new)| Act::Fail(at, gone, new)),
    ];
    prop::collection::vec((0..3_usize, act), 1..50)
}

fn letters(n: u8, next: &Cell<u32>) -> String {
    let letter = |_| {
        next.set(next.get() + 1);
        char::from_u32(if next.get().is_multiple_of(7) { 0x1F600 } else { 97 } + next.get() % 26).unwrap()
    };
    (0..n).map(letter).collect()
}

fn write(text: &mut Edit<'_, Text>, at: u8, gone: u8, new: &str) -> usize {
    let mut model: Vec<char> = text.chars().collect();
    let at = usize::from(at) * (model.len() + 1) / 256;
    let end = (at + usize::from(gone)).min(model.len());
    model.splice(at..end, new.chars());
    text.replace(at..end, new);
    assert!(text.chars().eq(model.iter().copied()), "{} is not {model:?}", **text);
    at + new.chars().count()
}

proptest! {
    #![proptest_config(crate::proptest_config())]

    #[test]
    fn every_replica_reads_the_text_that_its_events_define(acts in acts()) {
        let mut replicas = [3, 1, 2].map(|n| Replica::<Text>::with_id(ReplicaId::from_u128(n)));
        let (mut events, mut cursors, next) = (Vec::<Event>::new(), [0; 3], Cell::new(0));
        let check = |state: &Causal<Text>, events: &[Event]| {
            let mut oracle = Oracle::default();
            let known = events.iter().filter(|event| state.version().covers(event.events()));
            known.for_each(|event| oracle.add(event));
            assert_eq!(state.to_string(), oracle.read());
            state.inner().content.iter().for_each(|content| content.assert_invariants());
        };
        for (at, act) in acts {
            match act {
                Act::Write(place, gone, new) => {
                    let new = letters(new, &next);
                    let commit = replicas[at].edit_at(0, |text| write(text, place, gone, &new));
                    cursors[at] = commit.value;
                    events.push(commit.delta);
                }
                Act::Type(new) => {
                    let new = letters(new, &next);
                    let commit = replicas[at].edit_at(0, |text| {
                        let cursor = cursors[at].min(text.len());
                        text.insert(cursor, &new);
                        cursor + new.chars().count()
                    });
                    cursors[at] = commit.value;
                    events.push(commit.delta);
                }
                Act::Take(some) => {
                    for event in some.iter().filter(|_| !events.is_empty()).map(|index| index.get(&events).clone()) {
                        replicas[at].apply(event);
                    }
                }
                Act::Join(other) => {
                    let other = replicas[other.index(3)].state().clone();
                    replicas[at].join(other);
                }
                Act::Fail(place, gone, new) => {
                    let (before, new) = (replicas[at].state().clone(), letters(new, &next));
                    let failed = replicas[at].try_edit_at(0, |text| {
                        write(text, place, gone, &new);
                        write(text, gone, new.len() as u8, "!");
                        Err::<(), _>(())
                    });
                    assert!(failed.is_err());
                    assert_eq!(*replicas[at].state(), before);
                }
            }
            check(replicas[at].state(), &events);
        }
        events.retain(|event| !event.is_empty());
        for (at, replica) in replicas.iter_mut().enumerate() {
            let mut loaded = Causal::<Text>::decode(&replica.state().encode()).unwrap();
            check(&loaded, &events);
            // Each in an order of its own.
            let middle = events.len() * at / 3;
            for event in events[middle..].iter().rev().chain(&events[..middle]) {
                replica.apply(event.clone());
                loaded.apply(event.clone());
            }
            check(replica.state(), &events);
            check(&loaded, &events);
        }
        assert_eq!(replicas[0].state(), replicas[1].state());
        assert_eq!(replicas[1].state(), replicas[2].state());
    }
}

/// Typed forwards and backwards, by two writers at one place.
#[test]
fn runs_of_two_writers_do_not_mix() {
    let mut ada = Replica::<Text>::with_id(ReplicaId::from_u128(1));
    ada.edit_at(0, |text| text.push("()"));
    for is_backwards in [false, true] {
        let [mut one, mut two] = [2, 3].map(|n| {
            let mut other = Replica::<Text>::with_id(ReplicaId::from_u128(n));
            other.join_ref(ada.state());
            other
        });
        for (replica, word) in [(&mut one, "left"), (&mut two, "right")] {
            let letters: Vec<char> =
                if is_backwards { word.chars().rev().collect() } else { word.chars().collect() };
            for (at, letter) in letters.into_iter().enumerate() {
                let at = if is_backwards { 1 } else { 1 + at };
                replica.edit_at(0, |text| text.insert(at, letter.encode_utf8(&mut [0; 4])));
            }
        }
        one.join_ref(two.state());
        assert!(["(leftright)", "(rightleft)"].contains(&&*one.to_string()), "{}", one.to_string());
    }
}

/// A forged event, with any parent or victims.
fn strange(dot: Dot, len: u64, place: Option<(Dot, bool)>, victims: &[(Dot, u64)]) -> Event {
    let mut change = SeqChange::default();
    if victims.is_empty() {
        let values = Some(Chars::new("xyz"[..len as usize].into()));
        let (parent, is_left) = place.map_or((None, false), |(parent, is_left)| (Some(parent), is_left));
        change.runs.push(Run {
            first: dot,
            len,
            parent,
            is_left,
            is_adjacent: dot.counter().is_multiple_of(3) && parent.is_some(),
            values,
        });
    } else {
        let victims = Version::from_runs(victims.iter().copied());
        let victims = victims
            .intervals()
            .map(|(id, first, last)| (Dot::trusted(id, first), last - first + 1))
            .collect();
        change.deletions.push(Deletion::new(dot, victims));
    }
    let len = if victims.is_empty() { len } else { 1 };
    Delta { events: Version::from_runs([(dot, len)]), change, ..Delta::default() }
}

proptest! {
    #![proptest_config(crate::proptest_config())]

    /// Parents in cycles, and parents and victims that do not exist or are not elements.
    #[test]
    fn forged_events_have_one_result_in_any_order(
        all in prop::collection::vec(
            (0..3_u128, 1..4_u64, prop::option::of((0..4_u128, 1..30_u64, any::<bool>())),
                prop::collection::vec((0..4_u128, 1..30_u64, 1..5_u64), 0..3)),
            1..30,
        ),
        orders in prop::array::uniform3(prop::collection::vec(any::<prop::sample::Index>(), 60)),
    ) {
        let dot = |id: u128, counter| Dot::trusted(ReplicaId::from_u128(id + 1), counter);
        let (mut next, mut events) = ([1; 3], Vec::new());
        for (id, len, place, victims) in all {
            let place = place.map(|(id, counter, is_left)| (dot(id, counter), is_left));
            let victims: Vec<_> = victims.into_iter().map(|(id, counter, len)| (dot(id, counter), len)).collect();
            let event = strange(dot(id, next[id as usize]), len, place, &victims);
            next[id as usize] += event.events.dot_count() as u64;
            events.push(event);
        }
        let states = orders.map(|order| {
            let (mut state, mut other) = (Causal::<Text>::default(), Causal::<Text>::default());
            for (at, index) in order.iter().enumerate() {
                let event = index.get(&events).clone();
                let state = if at % 3 == 0 { &mut other } else { &mut state };
                state.try_apply(event).unwrap();
                state.inner().content.iter().for_each(|content| content.assert_invariants());
            }
            state.join_ref(&other);
            events.iter().for_each(|event| _ = state.try_apply(event.clone()).unwrap());
            state.inner().content.iter().for_each(|content| content.assert_invariants());
            state
        });
        prop_assert_eq!(&states[0], &states[1]);
        prop_assert_eq!(&states[0], &states[2]);
        let bytes = states[0].encode();
        prop_assert_eq!(&bytes, &states[1].encode());
        let loaded = Causal::<Text>::decode(&bytes).unwrap();
        prop_assert_eq!(&loaded, &states[0]);
        loaded.inner().content.iter().for_each(|content| content.assert_invariants());
    }
}

/// More siblings on each side than are searched one by one, some of them with children.
#[test]
fn siblings_are_in_the_order_of_their_dots() {
    let dot = |id: u64, counter| Dot::trusted(ReplicaId::from_u128(id.into()), counter);
    let mut state = Causal::<Text>::default();
    let parent = dot(600, 1);
    state.try_apply(strange(parent, 1, None, &[])).unwrap();
    let mut random = 1_u64;
    let mut ids: Vec<u64> = (1..599).collect();
    for last in (1..ids.len()).rev() {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        ids.swap(last, (random >> 33) as usize % (last + 1));
    }
    for id in ids {
        state.try_apply(strange(dot(id, 1), 1, Some((parent, id % 2 == 0)), &[])).unwrap();
        for child in 0..id % 4 {
            state.try_apply(strange(dot(id, 2 + child), 1, Some((dot(id, 1), child % 2 == 0)), &[])).unwrap();
        }
    }
    let content = state.inner().content.as_ref().unwrap();
    content.assert_invariants();
    let spans = content.order.leaves().flat_map(|leaf| &content.leaves[leaf as usize].spans);
    let firsts = spans.map(|span| state.names().dot(span.first)).filter(|dot| dot.counter() == 1);
    let in_order = (1..300).map(|n| 2 * n).chain([600]).chain((0..299).rev().map(|n| 2 * n + 1));
    assert_eq!(
        firsts.map(|dot| dot.replica()).collect::<Vec<_>>(),
        in_order.map(|n| dot(n, 1).replica()).collect::<Vec<_>>()
    );
}

/// Nothing has its place until the first word comes, after hundreds of others. With a walk over all
/// that waits for each deletion, this takes quadratic time.
#[test]
fn hundreds_of_words_wait_for_the_first() {
    let mut writer = Replica::<Text>::with_id(ReplicaId::from_u128(1));
    let mut events = Vec::new();
    for step in 0..400 {
        let write = |text: &mut Edit<'_, Text>| text.insert(step * 7_919 % (text.len() + 1), "word");
        events.push(writer.edit_at(0, write).delta);
        let remove = |text: &mut Edit<'_, Text>| {
            let at = step * 104_729 % text.len();
            text.remove(at..at + 1);
        };
        events.push(writer.edit_at(0, remove).delta);
    }
    let mut late = Causal::<Text>::default();
    // Each of the others once, in a scattered order.
    let others = events.len() - 1;
    for at in 0..others {
        late.try_apply(events[1 + at * 7_907 % others].clone()).unwrap();
    }
    assert!(late.is_empty());
    late.try_apply(events[0].clone()).unwrap();
    assert_eq!(&late, writer.state());
}
