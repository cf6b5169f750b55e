//! Forges deltas and states as a liar may write them: well-formed, and otherwise arbitrary.
//!
//! An event may be in different places in different deltas. Kills refer to any dot, and often to
//! facts that are alive in their place. Some events add and kill nothing, or are in no place at
//! all.

use std::collections::{BTreeMap, BTreeSet};

use rejoin::{Dot, Version};
use serde_json::{Value as Json, json};

use crate::source::Source;
use crate::wire::{self, Shape, Value};

#[derive(Debug)]
struct Event {
    add: Option<Json>,
    kills: BTreeSet<Dot>,
}

/// The greatest depth of nested places.
const DEEP: u32 = 12;

/// Events in their places.
#[derive(Debug, Default)]
struct Place {
    events: BTreeMap<Dot, Event>,
    keys: BTreeMap<u8, Place>,
    fields: BTreeMap<&'static str, Place>,
}

impl Place {
    /// Returns a leaf within this place, and the kind of its values.
    fn leaf(&mut self, mut shape: &'static Shape, source: &mut Source<'_>) -> (&mut Place, Value) {
        let mut place = self;
        for depth in 0.. {
            (place, shape) = match shape {
                Shape::Leaf(kind) => return (place, *kind),
                Shape::DotMap(child) => (place.keys.entry(source.byte() % 4).or_default(), *child),
                Shape::Record(fields) => {
                    // The first field of each record leads to a leaf soon, so that the depth is
                    // bounded.
                    let (name, child) = fields[source.below(if depth < DEEP { fields.len() } else { 1 })];
                    (place.fields.entry(name).or_default(), child)
                }
            };
        }
        unreachable!("each shape ends in leaves")
    }

    fn json(&self, shape: &Shape) -> Json {
        match shape {
            Shape::Leaf(_) => self
                .events
                .iter()
                .map(|(dot, event)| json!({ "dot": dot, "add": Vec::from_iter(&event.add), "kills": event.kills }))
                .collect(),
            Shape::DotMap(child) => {
                self.keys.iter().map(|(key, place)| json!([key, place.json(child)])).collect()
            }
            Shape::Record(fields) => {
                let child = |name| fields.iter().find(|(field, _)| *field == name).expect("a field of it").1;
                self.fields.iter().map(|(name, place)| (*name, place.json(child(*name)))).collect()
            }
        }
    }
}

/// Leaves with live facts: the bytes that lead to each leaf, and the dots of its facts.
pub(crate) type Alive = Vec<(Vec<u8>, Vec<Dot>)>;

/// Returns the leaves with live facts of a state in JSON.
pub(crate) fn alive(shape: &Shape, state: &Json) -> Alive {
    let mut alive = Alive::new();
    look(shape, &state["facts"], &mut Vec::new(), &mut alive);
    alive
}

fn look(shape: &Shape, facts: &Json, path: &mut Vec<u8>, alive: &mut Alive) {
    let mut enter = |byte: u8, child: &Shape, facts: &Json| {
        path.push(byte);
        look(child, facts, path, alive);
        path.pop();
    };
    match shape {
        Shape::Leaf(_) => {
            let events = facts.as_array().into_iter().flatten();
            alive.push((path.clone(), events.map(|event| wire::decoded(&event["dot"])).collect()));
        }
        Shape::DotMap(child) => {
            for pair in facts.as_array().into_iter().flatten() {
                enter(wire::decoded(&pair[0]), child, &pair[1]);
            }
        }
        Shape::Record(fields) => {
            for (byte, (name, child)) in (0..).zip(*fields) {
                if let Some(facts) = facts.get(name) {
                    enter(byte, child, facts);
                }
            }
        }
    }
}

/// Returns up to six events in a tree of places, and their dots, each of which is used once. Those
/// of a delta may kill each other; those of a state kill nothing.
fn events(
    shape: &'static Shape,
    alive: &Alive,
    source: &mut Source<'_>,
    state: bool,
) -> (Place, BTreeSet<Dot>) {
    let (mut root, mut dots) = (Place::default(), BTreeSet::new());
    for _ in 0..source.below(7) {
        let dot = wire::dot(source);
        if !dots.insert(dot) {
            continue;
        }
        let near = if source.flip() { alive.get(source.below(alive.len())) } else { None };
        let (place, kind) = match near {
            Some((path, _)) => root.leaf(shape, &mut Source::new(path)),
            None => root.leaf(shape, source),
        };
        let effect = if state { 0 } else { source.byte() };
        let add = (effect % 4 != 1).then(|| wire::value(kind, source));
        let mut victim = || match near {
            Some((_, alive)) if source.flip() => source.one_of(alive),
            _ => wire::dot(source),
        };
        let kills = (0..effect / 4 % 4).map(|_| victim()).filter(|victim| *victim != dot).collect();
        place.events.insert(dot, Event { add, kills });
    }
    (root, dots)
}

fn covering(source: &mut Source<'_>, dots: &BTreeSet<Dot>) -> Version {
    let mut runs = wire::runs(source, 2);
    runs.extend(dots.iter().map(|dot| (dot.replica(), dot.counter(), dot.counter())));
    wire::version_of(runs)
}

/// Returns a delta of a store of the given shape.
pub(crate) fn delta(shape: &'static Shape, alive: &Alive, source: &mut Source<'_>) -> Json {
    let (root, dots) = events(shape, alive, source, false);
    json!({ "events": covering(source, &dots), "change": root.json(shape) })
}

/// Returns a state of a store of the given shape.
pub(crate) fn state(shape: &'static Shape, alive: &Alive, source: &mut Source<'_>) -> Json {
    let (root, dots) = events(shape, alive, source, true);
    let seen = covering(source, &dots);
    // A state without events cannot have facts that were killed ahead of their events.
    let ahead = if seen.is_empty() { Version::new() } else { wire::version(source).difference(&seen) };
    json!({ "version": seen, "ahead": ahead, "facts": root.json(shape) })
}
