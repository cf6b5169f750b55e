//! A record with rare parts behaves like the same record without them, and has the same bytes.

use proptest::prelude::*;
use rejoin::kernel::Newtype;
use rejoin::kernel::{Boxed, Handle};
use rejoin::*;

record! {
    #[derive(Debug, PartialEq, Codec)]
    #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
    struct Poll { votes: Map<u8, Counter>, banned: RwSet<u8>, open: DwFlag }

    #[derive(Debug, PartialEq, Codec)]
    #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
    struct Plain { title: LwwRegister<u8>, poll: Poll, tags: OrSet<u8>, visits: Counter }

    #[derive(Debug, PartialEq, Codec)]
    #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
    struct Thin { title: LwwRegister<u8>, poll: Boxed<Poll>, tags: Boxed<OrSet<u8>>, visits: Boxed<Counter> }
}

type Plains = Map<u8, Plain>;
type Thins = Map<u8, Thin>;

fn vote(poll: &mut Handle<'_, Poll>, what: u8, n: u8) {
    match what {
        0 | 1 => poll.votes.entry(n % 2).add(n.into()),
        2 => _ = poll.votes.remove(&(n % 2)),
        3 => _ = poll.banned.insert(n % 2),
        4 => _ = poll.banned.remove(n % 2),
        5 => poll.open.enable(),
        6 => poll.open.disable(),
        // This only creates a handle, and writes nothing.
        _ => _ = poll.votes.entry(9),
    }
}

fn write_plain(cards: &mut Handle<'_, Plains>, [what, key, n]: [u8; 3]) {
    let mut card = cards.entry(key % 2);
    match what % 16 {
        0 => card.title.set(n),
        1 => _ = card.tags.insert(n % 3),
        2 => _ = card.tags.remove(&(n % 3)),
        3 => card.tags.clear(),
        4 => card.visits.add(n.into()),
        5 => card.visits.reset(),
        6 => _ = cards.remove(&(key % 2)),
        what => vote(&mut card.poll, what - 7, n),
    }
}

fn write_thin(cards: &mut Handle<'_, Thins>, [what, key, n]: [u8; 3]) {
    let mut card = cards.entry(key % 2);
    match what % 16 {
        0 => card.title.set(n),
        1 => _ = card.tags.edit(|tags| tags.insert(n % 3)),
        2 => _ = card.tags.edit(|tags| tags.remove(&(n % 3))),
        3 => card.tags.clear(),
        4 => card.visits.edit(|visits| visits.add(n.into())),
        5 => card.visits.edit(|visits| visits.reset()),
        6 => _ = cards.remove(&(key % 2)),
        what => card.poll.edit(|poll| vote(poll, what - 7, n)),
    }
}

fn bytes(state: &Causal<Thins>) -> Vec<u8> {
    let bytes = state.encode();
    let decoded = Causal::<Thins>::decode(&bytes).unwrap();
    assert_eq!((&decoded, decoded.encode()), (state, bytes.clone()));
    let is_tidy = |thin: &Thin| {
        thin.poll.get().is_none_or(|poll| !DotStore::is_empty(poll))
            && thin.tags.get().is_none_or(|tags| !DotStore::is_empty(tags))
            && thin.visits.get().is_none_or(|visits| !DotStore::is_empty(visits))
    };
    assert!(state.inner().iter().all(|(_, thin)| is_tidy(thin)), "an empty part takes no memory");
    bytes
}

proptest! {
    #![proptest_config(crate::random(48))]

    #[test]
    fn rare_parts_have_the_same_bytes(steps in prop::collection::vec((0..2_usize, 0..8_u8, any::<[[u8; 3]; 2]>()), 0..40)) {
        let mut plain = [1, 2].map(|n| Replica::<Plains>::with_id(ReplicaId::from_u128(n)));
        let mut thin = [1, 2].map(|n| Replica::<Thins>::with_id(ReplicaId::from_u128(n)));
        for ((who, kind, writes), now) in steps.into_iter().zip(1..) {
            let other = (plain[1 - who].state().clone(), thin[1 - who].state().clone());
            match kind {
                0 => _ = (plain[who].join(other.0), thin[who].join(other.1)),
                1 => _ = (plain[who].join_ref(&other.0), thin[who].join_ref(&other.1)),
                2 => {
                    // Both replicas have all events, so all of these are stable.
                    let all = plain[who].version().clone();
                    if all == *other.0.version() {
                        plain.iter_mut().for_each(|replica| _ = replica.settle(&all));
                        thin.iter_mut().for_each(|replica| _ = replica.settle(&all));
                    }
                }
                3 => {
                    let failed = thin[who].try_edit_at(now, |cards| {
                        writes.iter().for_each(|what| write_thin(cards, *what));
                        Err::<(), ()>(())
                    });
                    prop_assert!(failed.is_err());
                }
                _ => {
                    let expected = plain[who].edit_at(now, |cards| writes.iter().for_each(|what| write_plain(cards, *what))).delta;
                    let delta = thin[who].edit_at(now, |cards| writes.iter().for_each(|what| write_thin(cards, *what))).delta;
                    prop_assert_eq!(delta.encode(), expected.encode());
                    let delta = Delta::<Thins>::decode(&expected.encode()).unwrap();
                    if kind > 5 {
                        thin[1 - who].apply(delta);
                        plain[1 - who].apply(expected);
                    }
                }
            }
            for who in 0..2 {
                prop_assert_eq!(bytes(thin[who].state()), plain[who].state().encode());
                prop_assert_eq!(format!("{:?}", thin[who].inner()).replace("Thin", "Plain"), format!("{:?}", plain[who].inner()));
            }
            prop_assert_eq!(thin[0].state() == thin[1].state(), plain[0].state() == plain[1].state());
            prop_assert_eq!(thin[0] == **thin[1], plain[0] == **plain[1]);
        }
    }
}

#[test]
#[cfg(target_pointer_width = "64")]
fn an_empty_part_takes_a_pointer() {
    assert_eq!((size_of::<Poll>(), size_of::<Boxed<Poll>>()), (64, 8));
}

#[test]
fn the_change_of_an_unused_part_takes_a_pointer_and_equals_an_empty_one() {
    assert_eq!(size_of::<<Boxed<Poll> as kernel::Editable>::Change>(), size_of::<usize>());
    let commit = Replica::<Thin>::new().edit(|card| {
        card.title.set(1);
        card.poll.edit(|_| ());
    });
    assert_eq!(Delta::decode(&commit.delta.encode()), Ok(commit.delta));
}
