//! The log beside a plain model, its memory, and damaged bytes.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use proptest::prelude::*;

use super::*;
use crate::codec::Codec;
use crate::{Dot, LwwRegister, OrSet, ReplicaId, Text};

fn dot(replica: u8, counter: u64) -> Dot {
    Dot::trusted(ReplicaId::from_u128(replica.into()), counter)
}

proptest! {
    #![proptest_config(crate::proptest_config())]

    /// Facts are put back one by one, or some neighbours at once, and later again.
    #[test]
    fn runs_of_successors_are_those_of_a_map_of_single_events(
        steps in prop::collection::vec((any::<prop::sample::Index>(), 1..5_u64), 0..30),
    ) {
        let mut live: Vec<Dot> = (1..=12).map(|counter| dot(1, counter)).collect();
        let (mut successors, mut model) = (Successors::default(), BTreeMap::new());
        let mut next = 1;
        for (at, len) in steps {
            let first = live[at.index(live.len())];
            let run: Vec<Dot> = (0..len).map(|n| dot(if first.replica() == dot(1, 1).replica() { 1 } else { 2 }, first.counter() + n)).collect();
            let run: Vec<Dot> = run.into_iter().take_while(|dot| live.contains(dot)).collect();
            successors.extend(Vec::from([(first, run.len() as u64, dot(2, next))]));
            for old in run {
                let new = dot(2, next);
                live.retain(|dot| *dot != old);
                live.push(new);
                model.insert(old, new);
                next += 1;
            }
        }
        let now = |mut dot: Dot| {
            while let Some(next) = model.get(&dot) {
                dot = *next;
            }
            dot
        };
        for first in 1..=12 {
            let mut all = Vec::new();
            successors.of(dot(1, first), 13 - first, |first, len| {
                all.extend((0..len).map(|n| Dot::trusted(first.replica(), first.counter() + n)));
            });
            prop_assert_eq!(all, (first..=12).map(|counter| now(dot(1, counter))).collect::<Vec<_>>());
        }
    }
}

#[test]
fn undoing_and_redoing_for_long_takes_no_more_memory() {
    let mut text = Replica::<Text>::with_id(ReplicaId::from_u128(1));
    let mut undo = UndoLog::new();
    text.edit_at(0, |text| text.push("abcd"));
    undo.edit_at(&mut text, 1, |text| text.remove(1..3));
    undo.barrier();
    undo.edit_at(&mut text, 2, |text| text.insert(1, "x"));
    for _ in 0..100 {
        while undo.undo(&mut text).is_some() {}
        assert_eq!(text, "abcd");
        while undo.redo(&mut text).is_some() {}
        assert_eq!(text, "axd");
        assert!(undo.successors.runs.len() <= 10, "{:?}", undo.successors);
    }
}

#[test]
fn events_that_stand_for_themselves_are_refused() {
    let mut undo = UndoLog::<OrSet<u8>>::new();
    let mut set = Replica::with_id(ReplicaId::from_u128(1));
    undo.edit_at(&mut set, 1, |set| set.insert(1));
    undo.successors.runs.insert(dot(1, 1), (1, dot(1, 9)));
    let bytes = undo.encode();
    assert!(UndoLog::<OrSet<u8>>::decode(&bytes).is_ok());
    let at = bytes.iter().rposition(|byte| *byte == 9).unwrap();
    let mut cycle = bytes;
    cycle[at] = 1;
    assert!(UndoLog::<OrSet<u8>>::decode(&cycle).is_err());
}

/// Killed values are moved, and written ones are not copied.
#[test]
fn capturing_copies_no_values() {
    use core::sync::atomic::{AtomicU32, Ordering};

    static CLONES: AtomicU32 = AtomicU32::new(0);

    #[derive(Debug, PartialEq, Eq)]
    struct Value(u8);

    impl Clone for Value {
        fn clone(&self) -> Self {
            CLONES.fetch_add(1, Ordering::Relaxed);
            Value(self.0)
        }
    }

    let mut register = Replica::<LwwRegister<Value>>::with_id(ReplicaId::from_u128(1));
    let mut undo = UndoLog::new();
    register.edit_at(1, |register| register.set(Value(1)));
    let of_an_edit = CLONES.swap(0, Ordering::Relaxed);
    undo.edit_at(&mut register, 2, |register| register.set(Value(2)));
    assert_eq!(CLONES.load(Ordering::Relaxed), of_an_edit);
}
