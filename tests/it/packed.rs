//! A map of packed values behaves like the same map without packing, and has the same bytes.

use proptest::prelude::*;
use rejoin::codec::{Pack, Packed};
use rejoin::kernel::{Boxed, DotMap, Handle};
use rejoin::*;

record! {
    #[derive(Debug, PartialEq, Codec, Observe)]
    struct Card { title: LwwRegister<String>, tags: OrSet<u8>, votes: Boxed<Map<u8, Counter>>, banned: RwSet<u8> }

    #[derive(Codec)]
    struct Note { text: Text }
}

impl Pack for Card {
    fn is_worth_packing(&self) -> bool {
        self.tags.len() < 3
    }

    fn is_flagged(&self) -> bool {
        self.tags.contains(&0)
    }
}

impl Pack for Note {
    fn is_worth_packing(&self) -> bool {
        true
    }
}

type Plains = DotMap<u8, Card>;
type Packeds = DotMap<u8, Packed<Card>>;

fn write(card: &mut Handle<'_, Card>, what: u8, n: u8) {
    match what % 9 {
        0 => card.title.set(n.to_string()),
        1 | 2 => _ = card.tags.insert(n % 4),
        3 => _ = card.tags.remove(&(n % 4)),
        4 => card.votes.edit(|votes| votes.entry(n % 2).add(n.into())),
        5 => card.votes.clear(),
        6 => _ = card.banned.insert(n % 2),
        7 => _ = card.banned.remove(n % 2),
        // This only creates a handle.
        _ => {}
    }
}

proptest! {
    #![proptest_config(crate::random(48))]

    #[test]
    fn packing_changes_nothing(steps in prop::collection::vec((0..2_usize, 0..14_u8, any::<[u8; 3]>()), 0..60)) {
        let mut plain = [1, 2].map(|n| Replica::<Plains>::with_id(ReplicaId::from_u128(n)));
        let mut packed = [1, 2].map(|n| Replica::<Packeds>::with_id(ReplicaId::from_u128(n)));
        for ((who, kind, [key, what, n]), now) in steps.into_iter().zip(1..) {
            let (key, other) = (key % 2, (plain[1 - who].state().clone(), packed[1 - who].state().clone()));
            match kind {
                0 => _ = (plain[who].join(other.0), packed[who].join(other.1)),
                1 => _ = (plain[who].join_ref(&other.0), packed[who].join_ref(&other.1)),
                2 if plain[who].version() == other.0.version() => {
                    plain.iter_mut().for_each(|replica| _ = replica.settle(other.0.version()));
                    packed.iter_mut().for_each(|replica| _ = replica.settle(other.0.version()));
                }
                2 | 3 => prop_assert_eq!(packed[who].get(&key).map(Packed::get), plain[who].get(&key)),
                4 => {
                    let failed = packed[who].try_edit_at(now, |cards| {
                        write(&mut cards.entry(key), what, n);
                        Err::<(), ()>(())
                    });
                    prop_assert!(failed.is_err());
                }
                5 => {
                    plain[who].edit_at(now, |cards| cards.remove(&key));
                    packed[who].edit_at(now, |cards| cards.remove(&key));
                }
                _ => {
                    let expected = plain[who].edit_at(now, |cards| write(&mut cards.entry(key), what, n)).delta;
                    let delta = packed[who].edit_at(now, |cards| write(&mut cards.entry(key), what, n)).delta;
                    prop_assert_eq!(delta.encode(), expected.encode());
                    if kind > 9 {
                        plain[1 - who].apply(expected);
                        packed[1 - who].apply(delta);
                    }
                }
            }
            if n % 4 > 0 {
                packed[who].pack(&key);
                let card = packed[who].get(&key);
                prop_assert!(card.is_none_or(|card| card.is_packed() == card.peek().is_worth_packing()));
            }
            for who in 0..2 {
                prop_assert!(packed[who].iter().all(|(_, card)| card.is_flagged() == card.peek().is_flagged()));
                let bytes = plain[who].state().encode();
                prop_assert_eq!(&packed[who].state().encode(), &bytes);
                prop_assert_eq!(&Causal::<Packeds>::decode(&bytes).unwrap(), packed[who].state());
            }
        }
    }
}

#[test]
fn values_arrive_packed_and_stay_so() {
    let is_packed = |cards: &Packeds| cards.get(&1).unwrap().is_packed();
    let [mut oslo, mut lima, mut rome] = [(); 3].map(|()| Replica::<Packeds>::new());
    // An empty state would be replaced by a copy of the other one.
    rome.edit(|cards| cards.entry(2).tags.insert(0));
    for tag in 0..2 {
        lima.apply(oslo.edit(|cards| cards.entry(1).tags.insert(tag)).delta);
        rome.join_ref(oslo.state());
        assert!(!is_packed(&oslo) && is_packed(&lima) && is_packed(&rome));
    }
    assert!(is_packed(&Causal::<Packeds>::decode(&lima.state().encode()).unwrap()) && is_packed(&lima));

    assert_eq!(lima.get(&1).unwrap().get().tags.len(), 2);
    assert!(!is_packed(&lima));
    rome.apply(oslo.edit(|cards| cards.entry(1).tags.insert(2)).delta);
    assert!(!is_packed(&rome), "it has grown too large");
}

#[test]
fn a_text_is_never_packed() {
    let mut notes = Replica::<DotMap<u8, Packed<Note>>>::new();
    notes.edit(|notes| notes.entry(1).text.insert(0, "tea"));
    notes.pack(&1);
    assert!(!notes.get(&1).unwrap().is_packed());
}
