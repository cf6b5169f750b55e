//! A `PackedMap` behaves like a `DotMap`, and has the same bytes.

use std::ops::Bound::{self, Excluded, Included, Unbounded};

use proptest::prelude::*;
use rejoin::codec::{Pack, PackedMap};
use rejoin::kernel::{DotMap, Handle};
use rejoin::*;

record! {
    #[derive(Debug, PartialEq, Codec, Observe)]
    struct Line { text: MvRegister<String>, votes: Counter }
}

impl Pack for Line {
    fn is_worth_packing(&self) -> bool {
        self.text.values().all(|text| !(100..1_000).contains(&text.len()))
    }
}

/// A replica, the kind of step, and the keys that it concerns: the first, their number, and their distance.
type Step = (usize, u8, u16, u16, u16);

fn write(line: &mut Handle<'_, Line>, kind: u8, key: u16) {
    match kind {
        0..=3 => line.text.set(format!("line {key} of kind {kind}")),
        4 => line.text.set("long ".repeat(usize::from(key % 21).pow(2))),
        5 | 6 => line.votes.add(1),
        // This only creates a handle.
        _ => {}
    }
}

/// Takes the steps with a type of map. Returns all that could be observed, and the last state.
macro_rules! history {
    ($map:ident, $steps:expr) => {{
        let id = ReplicaId::from_u128;
        let mut all = [1, 2].map(|n| Replica::<DotMap<(), $map<u16, Line>>>::with_id(id(n)));
        let (mut undo, mut watcher, mut seen) = (UndoLog::new().with_window(0), all[0].watch(), Vec::new());
        all.iter_mut().for_each(|replica| replica.use_slices(3_000));
        for (&(who, kind, first, len, distance), now) in $steps.iter().zip(1..) {
            let [mine, other] = all.get_disjoint_mut([who, 1 - who]).unwrap();
            let edit = |log: &mut Handle<'_, $map<u16, Line>>, kind| {
                for key in (0..len).map(|n| first + n * distance) {
                    if kind > 7 { _ = log.remove(&key) } else { write(&mut log.entry(key), kind, key) }
                }
            };
            match kind {
                0..=9 => {
                    let write = |logs: &mut Handle<'_, DotMap<(), _>>| edit(&mut logs.entry(()), kind);
                    let delta =
                        if who == 0 { undo.edit_at(mine, now, write) } else { mine.edit_at(now, write) }
                            .delta;
                    seen.push(delta.encode());
                    if first % 4 > 0 {
                        other.apply(delta);
                    }
                }
                10 => {
                    let failed = mine.try_edit_at(now, |logs| {
                        [0, 8, 5]
                            .into_iter()
                            .take(distance.into())
                            .for_each(|kind| edit(&mut logs.entry(()), kind));
                        Err::<(), ()>(())
                    });
                    assert!(failed.is_err());
                }
                11 if who == 0 => seen.extend(undo.undo(mine).map(|undone| undone.delta.encode())),
                11 => _ = mine.edit_at(now, |logs| (first % 4 == 0).then(|| logs.remove(&()))),
                12 => _ = mine.join_ref(other.state()),
                13 => _ = mine.join(Causal::decode(&other.state().encode()).unwrap()),
                14 => {
                    let (mut snapshot, mut join) = (other.snapshot().unwrap(), mine.begin_join().unwrap());
                    while let Some(slice) = other.next_slice(&mut snapshot) {
                        mine.join_slice(&mut join, &slice).unwrap();
                        seen.push(slice);
                    }
                }
                _ => {
                    mine.join_ref(other.state());
                    other.join_ref(mine.state());
                    let stable = mine.version().clone();
                    _ = (mine.settle(&stable), other.settle(&stable));
                }
            }
            for replica in &mut all {
                while replica.has_work() {
                    replica.work(0);
                }
                seen.push(replica.state().encode());
            }
            seen.extend(watcher.poll(&all[0]).map(|update| format!("{update:?}").into_bytes()));
        }
        (seen, all[0].get(&()).cloned().unwrap_or_default())
    }};
}

fn step() -> impl Strategy<Value = Step> {
    (0..2_usize, 0..16_u8, 0..300_u16, prop_oneof![1..4_u16, 60..200_u16], 1..4_u16)
}

fn bound() -> impl Strategy<Value = Bound<u16>> {
    prop_oneof![(0..500_u16).prop_map(Included), (0..500_u16).prop_map(Excluded), Just(Unbounded)]
}

proptest! {
    #![proptest_config(crate::random(12))]

    #[test]
    fn packing_changes_nothing(steps in prop::collection::vec(step(), 1..24), ranges in prop::array::uniform16((bound(), bound()))) {
        let ((expected, plain), (seen, packed)) = (history!(DotMap, steps), history!(PackedMap, steps));
        prop_assert!(seen == expected);
        prop_assert_eq!((packed.len(), format!("{packed:?}")), (plain.len(), format!("{plain:?}")));
        for range in ranges {
            let entries = || packed.range(range).map(|(key, line)| (key, line.peek().into_owned()));
            let expected = || plain.range(range).map(|(key, line)| (*key, line.clone()));
            prop_assert!(entries().eq(expected()) && entries().rev().eq(expected().rev()));
        }
        for key in (0..900).step_by(7) {
            prop_assert_eq!(packed.get(&key).map(|line| line.peek().into_owned()), plain.get(&key).cloned());
            prop_assert_eq!(packed.partition_point(|other| *other < key), plain.range(..key).len());
        }
    }
}

#[test]
fn a_long_queue_is_packed_on_all_replicas() {
    let unpacked = |log: &PackedMap<u16, Line>| log.range(..).filter(|(_, line)| !line.is_packed()).count();
    let [mut oslo, mut lima] = [(); 2].map(|()| Replica::<PackedMap<u16, Line>>::new());
    for key in 0..6_000_u16 {
        let written = oslo.edit(|log| {
            write(&mut log.entry(key), 0, key);
            log.remove(&key.wrapping_sub(5_000));
        });
        lima.apply(written.delta);
    }
    let decoded = Causal::<PackedMap<u16, Line>>::decode(&oslo.state().encode()).unwrap();
    for log in [oslo.state(), lima.state(), &decoded] {
        assert!(log.len() == 5_000 && unpacked(log) < 128 && log == oslo.state(), "{}", unpacked(log));
    }
    assert!(!oslo.get(&5_999).unwrap().is_packed() && oslo.get(&999).is_none());
}
