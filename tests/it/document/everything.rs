//! A record with every kind of store, key and value.
#![allow(clippy::type_complexity, reason = "nested types are the subject")]

use std::collections::{BTreeMap, BTreeSet};

use rejoin::causality::Ticks;
use rejoin::kernel::{Boxed, Handle};
use rejoin::{
    Anchor, Counter, Dot, DwFlag, EwFlag, Highest, Json, List, ListOf, LwwMap, LwwRegister, Map, MovableTree,
    MvRegister, OrSet, Place, ReplicaId, RichText, RwSet, Stamp, Text, Total, Version, element, record,
};
use uuid::Uuid;

element! {
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub(super) enum Paint {
        Clear = 0,
        Grey(u8) = 1,
        Named { name: Box<str>, nothing: (), is_matt: Option<bool> } = 7,
        Blank(()) = 8,
        Mixed(Vec<Paint>) = 200,
    }

    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub(super) struct Id(pub(super) u32);

    /// The remaining kinds of values.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(super) struct Sample {
        numbers: (u16, u64, i8, i16, i32, Total<f32>),
        keys: (BTreeSet<u128>, BTreeSet<i128>, BTreeSet<i8>, BTreeSet<u8>, BTreeSet<Option<Id>>),
        map: BTreeMap<Paint, Option<Id>>,
        bytes: (Vec<u8>, [u8; 3], [u8; 0], Uuid, char),
        columns: (Vec<()>, Vec<((), [u8; 0])>, Vec<Option<(bool, Ticks)>>, Vec<((Id,),)>),
        causality: (ReplicaId, Dot, Stamp, Version, Anchor, Anchor),
    }
}

record! {
    #[derive(Debug, PartialEq, Shared)]
    pub(super) struct Everything {
        pub(super) names: OrSet<String>,
        pub(super) ids: OrSet<Id>,
        pub(super) floats: OrSet<Total<f64>>,
        pub(super) places: OrSet<Place>,
        pub(super) banned: RwSet<i64>,
        pub(super) paints: LwwMap<Paint, u8>,
        pub(super) sample: MvRegister<Sample>,
        pub(super) counter: Counter,
        pub(super) highest: Highest<i128>,
        pub(super) enabled: EwFlag,
        pub(super) allowed: DwFlag,
        pub(super) text: Text,
        pub(super) rich: RichText<u8, bool>,
        pub(super) items: List<(u16, Paint)>,
        pub(super) units: List<()>,
        pub(super) list: ListOf<Card<String>>,
        pub(super) tree: MovableTree<Counter>,
        pub(super) boxed: Boxed<Card<String>>,
        pub(super) json: Json,
        pub(super) children: Map<u16, Everything>,
    }

    #[derive(Debug, PartialEq, Codec, Shared)]
    pub(super) struct Card<T: Clone + Eq> {
        pub(super) title: LwwRegister<T>,
        #[serde(rename = "body")]
        pub(super) notes: Text,
    }
}

pub(super) fn paint(n: u8) -> Paint {
    match n % 5 {
        0 => Paint::Clear,
        1 => Paint::Grey(n),
        2 => Paint::Named { name: name(n).into(), nothing: (), is_matt: (n < 200).then_some(n > 99) },
        3 => Paint::Blank(()),
        _ => Paint::Mixed(vec![paint(n / 2), Paint::Grey(1), paint(n / 3)]),
    }
}

/// Returns strings with a common beginning, shorter and longer than those that are stored inline.
fn name(n: u8) -> String {
    "é".repeat(usize::from(n % 4) * 3) + &n.to_string()
}

fn sample(n: u8) -> Sample {
    let (id, time) = (ReplicaId::from_u128(n.into()), Ticks::at_millis(n.into()));
    let dot = Dot::new(id, 3).unwrap();
    Sample {
        numbers: (300, u64::MAX, -1, i16::MIN, n.into(), Total::new(f32::NAN)),
        keys: (
            [1, u128::MAX].into(),
            [i128::MIN, i128::MAX].into(),
            [i8::MIN, i8::MAX].into(),
            [n, 200].into(),
            [None, Some(Id(5)), Some(Id(9))].into(),
        ),
        map: (0..n % 12).map(|n| (paint(n), (n > 3).then_some(Id(n.into())))).collect(),
        bytes: (vec![n, 255], [n; 3], [], Uuid::from_u128(n.into()), 'é'),
        columns: (
            vec![(); 3],
            vec![((), []); 2],
            vec![Some((true, time)), None, Some((false, time)), Some((true, Ticks::at_millis(7)))],
            vec![((Id(1),),), ((Id(300),),)],
        ),
        causality: (id, dot, Stamp::new(time, id), [dot].into_iter().collect(), Anchor::Before(Some(dot)), {
            Anchor::After(None)
        }),
    }
}

/// Performs the mutation that a number stands for.
pub(super) fn write(all: &mut Handle<'_, Everything>, n: u8) {
    let (choice, at) = (n / 32, |len: usize| usize::from(n / 32) % (len + 1));
    let nodes: Vec<Place> = all.tree.walk().map(|(_, node, _)| *node).collect();
    let node = nodes.get(at(nodes.len()));
    match n % 32 {
        0 => all.names.extend([name(choice), name(choice + 1)]),
        1 => _ = all.names.remove(&name(choice)),
        2 => all.ids.extend([Id(n.into()), Id(1_000)]),
        3 => all.floats.extend([f64::from(n) - 100.0, f64::NAN, f64::NEG_INFINITY].map(Total::new)),
        4 => all.places.extend(nodes.iter().copied()),
        5 if choice < 4 => _ = all.banned.insert(i64::from(choice) - 2),
        5 => _ = all.banned.remove(i64::from(choice) - 6),
        6 => (n..=n.saturating_add(6)).for_each(|n| _ = all.paints.insert(paint(n), n)),
        7 => all.sample.set(sample(n / 3)),
        8 => all.counter.add(i64::from(choice) - 3),
        9 => all.highest.offer(i128::from(n) << 100),
        10 if choice < 4 => all.enabled.enable(),
        10 => all.allowed.disable(),
        11 | 12 => all.text.insert(at(all.text.len()), "té"),
        13 => _ = all.text.try_remove(at(2)..3),
        14 => {
            all.rich.insert(at(all.rich.text().len()), "ab");
            all.rich.mark(0..2, choice % 2, true);
        }
        15 => _ = all.rich.try_remove(0..2),
        16 => all.items.insert_all(at(all.items.len()), [(1, paint(n)), (2, paint(choice))]),
        17 => _ = all.items.try_remove(at(2)),
        18 => all.units.extend(vec![(); at(2)]),
        19 | 20 => all.list.insert(at(all.list.len())).title.set(name(n)),
        21 if choice < 3 => _ = all.list.try_move_to(0, 1),
        21 if choice < 5 => _ = all.list.try_remove(0),
        21 => all.list.get_mut(0).into_iter().for_each(|mut card| card.notes.push("x")),
        22 => {
            let new = all.tree.push(node);
            all.tree.get_mut(&new).unwrap().add(1);
        }
        23 if choice < 5 => nodes.last().into_iter().for_each(|last| _ = all.tree.try_move_to(last, node, 0)),
        23 => nodes.last().into_iter().for_each(|last| _ = all.tree.remove(last)),
        24 if choice < 6 => all.boxed.edit(|card| card.notes.push("n")),
        24 => all.boxed.clear(),
        25 if choice < 4 => all.json.members().entry(name(choice)).items().push().set(f64::from(n)),
        25 => all.json.set(name(n)),
        26 => _ = all.children.remove(&u16::from(choice % 2)),
        _ => write(&mut all.children.entry((choice % 2).into()), n.wrapping_mul(37) / 2),
    }
}
