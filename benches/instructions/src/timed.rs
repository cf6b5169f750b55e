//! The other operations that docs/performance.md times: on large sets, counters, records and
//! documents.

use std::hint::black_box;

use rejoin::{
    Causal, Codec, Counter, Delta, DotStore, Lattice, LwwMap, Map, MvRegister, OrSet, Replica, record,
};

use crate::{MANY, TIMES, id, measured, mix, set};

type Document = LwwMap<String, i64>;

record! {
    struct Row {
        name: MvRegister<u64>,
        seen: MvRegister<u64>,
        votes: MvRegister<u64>,
    }
}

pub(crate) const WORKS: &[(&str, fn())] = &[
    ("iterate", || {
        let set = set();
        measured(|| set.iter().fold(0, |sum, member| sum ^ black_box(member)));
    }),
    ("remove and insert again", || {
        let mut set = set();
        measured(|| {
            for member in (0..TIMES).map(mix) {
                set.edit_at(0, |set| set.remove(&member));
                set.edit_at(0, |set| set.insert(member));
            }
        });
    }),
    ("clear", || {
        let mut set = set();
        measured(|| set.edit_at(0, |set| set.clear()));
    }),
    ("insert texts, each in a transaction", || {
        let (mut set, new) = (texts(), (MANY..MANY + TIMES).map(text).collect::<Vec<_>>());
        measured(|| new.into_iter().for_each(|text| drop(set.edit_at(0, |set| set.insert(text)))));
    }),
    ("join, the other is ahead", || join(set(), |_| {}, |set| insert(set, MANY, 100))),
    ("join, half diverged", || {
        join(set(), |set| insert(set, MANY, MANY / 4), |set| insert(set, 2 * MANY, MANY / 4));
    }),
    ("join, nothing in common", || {
        let empty = Replica::<OrSet<u64>>::with_id(id(1));
        join(empty, |set| insert(set, 0, MANY), |set| insert(set, MANY, MANY));
    }),
    ("join maps of registers, diverged", || {
        let write = |map: &mut Replica<Map<u64, MvRegister<u64>>>, n| {
            map.edit_at(0, |map| map.entry(mix(n)).set(n));
        };
        diverge(write);
    }),
    ("join maps of counters, diverged", || {
        diverge(|map: &mut Replica<Map<u64, Counter>>, n| {
            map.edit_at(0, |map| map.entry(mix(n)).add(1));
        });
    }),
    ("join maps of records, diverged", || diverge(write_row)),
    ("write to a map of records", || {
        let mut map = Replica::with_id(id(1));
        (0..MANY).for_each(|n| write_row(&mut map, n));
        measured(|| (0..TIMES).for_each(|n| write_row(&mut map, n)));
    }),
    ("count, each in a transaction", || {
        let mut counter = Replica::<Counter>::with_id(id(1));
        measured(|| (0..MANY).for_each(|_| drop(counter.edit_at(0, |counter| counter.add(1)))));
    }),
    ("count, all in one transaction", || {
        let mut counter = Replica::<Counter>::with_id(id(1));
        measured(|| counter.edit_at(0, |counter| (0..MANY).for_each(|_| counter.add(1))));
    }),
    ("join counters", || {
        let count = |counter: &mut Replica<Counter>| {
            (0..MANY).for_each(|_| drop(counter.edit_at(0, |counter| counter.add(1))));
        };
        join(Replica::<Counter>::with_id(id(1)), count, count);
    }),
    ("set a document, one transaction", || {
        let (mut document, pairs) = (Replica::<Document>::with_id(id(1)), pairs());
        measured(|| document.edit_at(1, |map| map.extend(pairs)));
    }),
    ("set a document, each with a message", || {
        let (mut document, pairs) = (Replica::<Document>::with_id(id(1)), pairs());
        let mut log = Delta::<Document>::default();
        measured(|| {
            for (now, (key, value)) in (1..).zip(pairs) {
                let delta = document.edit_at(now, |map| map.insert(key, value)).delta;
                black_box(delta.encode());
                log.join(delta);
            }
        });
    }),
    ("save a document", || {
        let document = document();
        measured(|| document.state().encode());
    }),
    ("load a document", || {
        let bytes = document().state().encode();
        measured(|| Causal::<Document>::decode(&bytes));
    }),
    ("make a difference", || {
        let (document, log) = difference();
        measured(|| log.without(document.version()).encode());
    }),
    ("make a difference, in sync", || {
        let (_, log) = difference();
        let now = log.events().clone();
        measured(|| log.without(&now).encode());
    }),
    ("apply a difference", || {
        let (mut document, log) = difference();
        let bytes = log.encode();
        measured(|| document.apply(Delta::decode(&bytes).expect("bytes of a delta")));
    }),
];

/// Returns a text of 24 bytes, of which the first 16 are random.
fn text(n: u64) -> String {
    format!("{:016x}{n:08x}", mix(n))
}

fn texts() -> Replica<OrSet<String>> {
    let mut set = Replica::<OrSet<String>>::with_id(id(1));
    set.edit_at(0, |set| set.extend((0..MANY).map(text)));
    set
}

fn insert(set: &mut Replica<OrSet<u64>>, first: u64, n: u64) {
    set.edit_at(0, |set| set.extend((first..first + n).map(mix)));
}

/// Joins two replicas of `base`, each of which has written something.
fn join<S: DotStore + 'static>(
    mut base: Replica<S>,
    here: impl FnOnce(&mut Replica<S>),
    there: impl FnOnce(&mut Replica<S>),
) {
    let mut other = Replica::with_ids(base.state().clone(), || id(2));
    here(&mut base);
    there(&mut other);
    let (mut here, there) = (base.into_state(), other.into_state());
    measured(|| here.join(there));
}

/// Joins two maps with the same keys. Each side has overwritten one key in two hundred.
fn diverge<S: DotStore + 'static>(write: impl Fn(&mut Replica<Map<u64, S>>, u64)) {
    let mut base = Replica::with_id(id(1));
    (0..MANY).for_each(|n| write(&mut base, n));
    let here = |map: &mut _| (0..MANY / 200).for_each(|n| write(map, 2 * n));
    join(base, here, |map| (0..MANY / 200).for_each(|n| write(map, 2 * n + 1)));
}

fn write_row(map: &mut Replica<Map<u64, Row>>, n: u64) {
    map.edit_at(0, |map| {
        let mut row = map.entry(mix(n));
        row.name.set(n);
        row.seen.set(n);
        row.votes.set(n);
    });
}

fn pairs() -> Vec<(String, i64)> {
    (0..MANY).map(|n| (format!("key-{:08x}", mix(n) >> 32), (mix(n) >> 40).cast_signed())).collect()
}

fn document() -> Replica<Document> {
    let mut document = Replica::<Document>::with_id(id(1));
    document.edit_at(1, |map| map.extend(pairs()));
    document
}

/// Returns a document, and the delta of another replica that has overwritten one key in a hundred.
fn difference() -> (Replica<Document>, Delta<Document>) {
    let document = document();
    let updated = pairs().into_iter().step_by(100).map(|(key, value)| (key, value + 1));
    let log =
        Replica::with_ids(document.state().clone(), || id(2)).edit_at(2, |map| map.extend(updated)).delta;
    (document, log)
}
