//! Decodes bytes of the binary format. The first byte chooses a type, and the second what to
//! decode: a state or a delta, and whether the remaining bytes include the head.
//!
//! An accepted value must be encoded to the same bytes. A state that has merged it must be usable,
//! and must survive a round trip.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use rejoin::codec::{Columns, Element};
use rejoin::{
    BoundedCounter, Causal, Codec, Counter, Crdt, Delta, Dot, DwFlag, EwFlag, GCounter, GSet, Highest,
    Latest, List, ListOf, LwwMap, LwwRegister, Map, Max, MovableTree, MvRegister, OrSet, PnCounter,
    ReplicaId, RichText, RwSet, Stamp, Text, Total, TtlMap, TwoPhaseSet, VectorClock, Version, element,
    record,
};

use crate::formats::{decode_own, limits};

record! {
    #[derive(Debug, PartialEq, Codec)]
    struct Tree {
        name: LwwRegister<String>,
        flag: DwFlag,
        twigs: Map<u8, Tree>,
    }
}

element! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    struct Seat {
        is_free: bool,
        number: u16,
    }

    #[derive(Clone, Debug, PartialEq, Eq)]
    enum Status {
        Free = 0,
        Sold(String, Seat) = 1,
        Several { all: Vec<Status> } = 2,
    }
}

/// Decodes a value from a slice and from a stream, with the same outcome, and checks that it is
/// encoded to the same bytes. `empty` is an encoded value of the type, whose head is used.
fn accept<T: Codec + PartialEq>(empty: &[u8], how: u8, body: &[u8]) -> Option<T> {
    let bytes = if how & 0x80 == 0 { [&head(empty, how)[..], body].concat() } else { body.to_vec() };
    let value = decode_own::<T>(&bytes);
    let streamed = T::decode_from(&bytes[..], &limits());
    assert_eq!(value.is_ok(), streamed.is_ok(), "a stream and a slice have the same outcome");
    let value = value.ok()?;
    assert_eq!(value.encode(), bytes, "an accepted value has one encoding");
    assert!(streamed.is_ok_and(|streamed| streamed == value));
    Some(value)
}

/// Returns the head of a value. In the first format it has magic, format, kind, the length of the
/// type, and the type; in the second one, which deltas use, magic, kind, and the type in four
/// bytes. `how` chooses the kind of a delta.
fn head(value: &[u8], how: u8) -> Vec<u8> {
    if value[1] == b'j' {
        return value[..5 + usize::from(value[4])].to_vec();
    }
    let mut head = value[..6].to_vec();
    head[1] = [0x22, 0x25, 0x24, 0x22][usize::from(how >> 5 & 3)];
    head
}

fn value<T: Element + PartialEq + Default>(how: u8, body: &[u8]) {
    accept::<T>(&T::default().encode(), how, body);
}

fn causal<S: Columns + 'static>(how: u8, body: &[u8])
where
    Causal<S>: PartialEq,
    Delta<S>: PartialEq,
{
    let mut good = Causal::<S>::default();
    if how & 1 == 0 {
        let Some(state) = accept::<Causal<S>>(&good.encode(), how, body) else { return };
        good.try_join(Cow::Owned(state)).expect("there is room");
    } else {
        let Some(delta) = accept::<Delta<S>>(&Delta::<S>::default().encode(), how, body) else { return };
        let half: Version = delta.events().dots().take(64).step_by(2).collect();
        let (some, rest) = (delta.only(&half), delta.without(&half));
        // The parts of a delta have the same effect as the whole, in any order.
        good.apply(rest);
        good.apply(some);
        let mut whole = Causal::<S>::default();
        whole.apply(delta);
        assert!(whole.same_version(&good));
    }
    let bytes = good.encode();
    let again = Causal::<S>::decode(&bytes).expect("a merged state can be saved and loaded");
    assert!(again == good && again.encode() == bytes);
}

/// Decodes an input.
///
/// # Panics
///
/// If a condition is violated.
pub fn run(bytes: &[u8]) {
    let [chosen, how, body @ ..] = bytes else { return };
    let how = *how;
    // The remainder below chooses a type for older seeds, so newer types have numbers of their own.
    match chosen {
        243 | 244 => return causal::<Text>(how, body),
        245 | 246 => return causal::<Map<u8, List<(u16, bool)>>>(how, body),
        247..=249 => return causal::<RichText<String, bool>>(how, body),
        250..=252 => return causal::<ListOf<Counter>>(how, body),
        253..=255 => return causal::<MovableTree<LwwRegister<String>>>(how, body),
        _ => {}
    }
    match chosen % 27 {
        0 => causal::<EwFlag>(how, body),
        1 => causal::<DwFlag>(how, body),
        2 => causal::<OrSet<u8>>(how, body),
        3 => causal::<OrSet<String>>(how, body),
        4 => causal::<RwSet<u64>>(how, body),
        5 => causal::<MvRegister<Option<i16>>>(how, body),
        6 => causal::<LwwRegister<(bool, char)>>(how, body),
        7 => causal::<LwwMap<i32, Vec<u8>>>(how, body),
        8 => causal::<Counter>(how, body),
        9 => causal::<Map<u8, Counter>>(how, body),
        10 => causal::<Map<String, Map<i8, RwSet<bool>>>>(how, body),
        11 | 12 => causal::<Tree>(how, body),
        13 => value::<GCounter>(how, body),
        14 => value::<PnCounter>(how, body),
        15 => value::<BoundedCounter>(how, body),
        16 => value::<(GSet<u16>, VectorClock)>(how, body),
        17 => value::<TwoPhaseSet<String>>(how, body),
        18 => value::<(Latest<u8>, Max<i64>)>(how, body),
        19 => value::<Version>(how, body),
        20 => value::<BTreeMap<String, Option<BTreeSet<u32>>>>(how, body),
        21 => value::<Vec<(u128, Vec<()>, Option<bool>, [u8; 3])>>(how, body),
        22 => drop(accept::<Dot>(
            &Dot::new(ReplicaId::from_u128(1), 1).expect("1 is a counter").encode(),
            how,
            body,
        )),
        23 => value::<Option<Stamp>>(how, body),
        24 => causal::<Highest<Total<f64>>>(how, body),
        25 => causal::<TtlMap<Seat, Status>>(how, body),
        _ => value::<Vec<(Seat, Status, Total<f32>)>>(how, body),
    }
}
