use alloc::vec::Vec;

use proptest::prelude::*;

use crate::{Causal, Codec, Delta, List, Map, Replica, ReplicaId, Text};

/// Two replicas that write at random places, and merge occasionally. Returns their deltas too.
fn texts(steps: &[(bool, u16, u8, u8)]) -> ([Replica<Text>; 2], Vec<Delta<Text>>) {
    let mut writers = [2, 1].map(|n| Replica::<Text>::with_id(ReplicaId::from_u128(n)));
    let mut deltas = Vec::new();
    for (at, place, gone, new) in steps {
        let [mut one, mut two] = writers;
        let writer = if *at { &mut one } else { &mut two };
        let commit = writer.edit_at(0, |text| {
            let at = usize::from(*place) % (text.len() + 1);
            let end = (at + usize::from(*gone)).min(text.len());
            text.replace(
                at..end,
                &"häuser🦀"[..usize::from(*new).min(3) / 3 * 3 + 1 - usize::from(*new).min(3) / 3],
            );
        });
        deltas.push(commit.delta);
        if place % 5 == 0 {
            one.join_ref(two.state());
        }
        writers = [one, two];
    }
    (writers, deltas)
}

proptest! {
    #![proptest_config(crate::proptest_config())]

    #[test]
    fn texts_and_their_changes_are_read_as_they_were_written(
        steps in prop::collection::vec((any::<bool>(), any::<u16>(), 0..3_u8, 0..4_u8), 1..30),
        at: prop::sample::Index,
    ) {
        let (writers, deltas) = texts(&steps);
        for writer in &writers {
            let bytes = writer.state().encode();
            let read = Causal::<Text>::decode(&bytes).unwrap();
            prop_assert_eq!(&read, writer.state());
            prop_assert_eq!(read.encode(), bytes);
        }
        // Out of order, so that elements wait.
        let mut late = Causal::<Text>::default();
        let middle = at.index(deltas.len());
        for delta in deltas[middle..].iter().filter(|delta| !delta.is_empty()) {
            let read = Delta::<Text>::decode(&delta.encode()).unwrap();
            prop_assert_eq!(&read, delta);
            late.try_apply(read).unwrap();
            prop_assert_eq!(&Causal::<Text>::decode(&late.encode()).unwrap(), &late);
        }
        let group = deltas.into_iter().reduce(|mut all, delta| {
            crate::Lattice::join(&mut all, delta);
            all
        });
        let group = group.unwrap();
        prop_assert_eq!(Delta::<Text>::decode(&group.encode()).unwrap(), group);
    }

    #[test]
    fn changed_bytes_are_refused_or_read(
        steps in prop::collection::vec((any::<bool>(), any::<u16>(), 0..3_u8, 0..4_u8), 1..20),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let (writers, deltas) = texts(&steps);
        let damage = |mut bytes: Vec<u8>| {
            for (at, byte) in &changes {
                let at = at.index(bytes.len());
                bytes[at] ^= byte;
            }
            bytes
        };
        if let Ok(mut read) = Causal::<Text>::decode(&damage(writers[0].state().encode())) {
            read.join_ref(writers[1].state());
        }
        for delta in deltas {
            if let Ok(read) = Delta::<Text>::decode(&damage(delta.encode())) {
                _ = writers[1].state().clone().try_apply(read);
            }
        }
    }
}

#[test]
fn lists_in_maps_are_read_as_written() {
    let mut lists = Replica::<Map<u8, List<u16>>>::with_id(ReplicaId::from_u128(1));
    lists.edit_at(0, |lists| {
        lists.entry(1).extend(0..3_000);
        lists.entry(2).push(7);
    });
    lists.edit_at(0, |lists| lists.entry(1).remove_range(10..2_000));
    let read = Causal::<Map<u8, List<u16>>>::decode(&lists.state().encode()).unwrap();
    assert_eq!(&read, lists.state());
    assert_eq!(read.get(&1).map(List::len), Some(1_010));
}

#[test]
fn a_typed_character_takes_few_bytes() {
    let mut text = Replica::<Text>::with_id(ReplicaId::from_u128(1));
    text.edit_at(0, |text| text.push("a"));
    let bytes =
        |text: &mut Replica<Text>, char: &str| text.edit_at(0, |text| text.push(char)).delta.encode().len();
    // The head, the dot with its replica, the sort, and the character.
    assert!(bytes(&mut text, "b") <= 26, "{}", bytes(&mut text, "c"));
}
