//! Formats other than JSON. `postcard` writes only lengths and raw bytes, and no names.

use std::fmt::Debug;

use rejoin::causality::Ticks;
use rejoin::lattice::Lex;
use rejoin::observe::Update;
use rejoin::op::Mint;
use rejoin::op::OpSet;
use rejoin::{
    Counter, Delta, Dot, EwFlag, GSet, Latest, LwwRegister, Map, Max, Min, OpBased, OrSet, Replica,
    ReplicaId, Stamp, TwoPhaseSet, Version, record,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

fn travels<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    let bytes = postcard::to_vec(value).unwrap();
    assert_eq!(&postcard::from_bytes::<T>(&bytes).unwrap(), value);
}

record! {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Article {
        tags: OrSet<u8>,
        stock: Counter,
    }
}

/// Such formats write the number of elements first, so every type must know it in advance.
#[test]
fn lengths_are_written_before_the_elements() {
    let mut a = Replica::<Map<u8, Article>>::new();
    for keys in [1, 100] {
        let delta = a.edit(|map| (0..keys).for_each(|key| _ = map.entry(key).tags.insert(key))).delta;
        travels(&delta);
        travels(a.state());
        travels::<Version>(a.version());
    }
    travels(&a.edit(|map| map.clear()).delta);
}

/// Elements of no size take no bytes, so malicious input can claim any number of them.
#[test]
fn many_facts_without_a_size_are_refused_at_the_second_one() {
    assert_eq!(postcard::to_vec(&Max::new(())).unwrap(), [1]);
    let many = postcard::to_vec(&u64::MAX).unwrap();
    assert!(postcard::from_bytes::<Max<()>>(&many).is_err());
    assert!(postcard::from_bytes::<Max<()>>(&[2]).is_err());

    let dot = Dot::new(ReplicaId::from_u128(1), 1).unwrap();
    let events = postcard::to_vec(&Version::from_iter([dot])).unwrap();
    let dot = postcard::to_vec(&dot).unwrap();
    let enabling = |adds: &[u8]| [&events[..], &[1], &dot, adds, &[0], &[0]].concat();
    assert!(postcard::from_bytes::<Delta<EwFlag>>(&enabling(&[1])).is_ok());
    assert!(postcard::from_bytes::<Delta<EwFlag>>(&enabling(&many)).is_err());
}

/// JSON has a single `null`. A value that JSON would change is refused by all types, and accepted
/// by other formats.
#[test]
fn values_that_json_would_change_are_refused() {
    fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: impl Fn(Value) -> T) {
        for sound in [None, Some(Some(5))] {
            let json = serde_json::to_string(&value(sound)).unwrap();
            assert_eq!(serde_json::from_str::<T>(&json).unwrap(), value(sound));
        }
        let refused = serde_json::to_string(&value(Some(None))).unwrap_err().to_string();
        assert!(refused.contains("cannot tell"), "{refused}");
        travels(&value(Some(None)));
    }

    type Value = Option<Option<u8>>;
    let writer = || ReplicaId::from_u128(1);
    let stamp = || Stamp::new(Ticks::at_millis(1), writer());
    check(|value| Replica::<LwwRegister<Value>>::with_id(writer()).edit_at(0, |lww| lww.set(value)).delta);
    check(|value| Replica::<OrSet<Value>>::with_id(writer()).edit_at(0, |set| set.insert(value)).delta);
    check(|value| {
        let mut map = Replica::<Map<(u8, Value), Counter>>::with_id(writer());
        map.edit_at(0, |map| map.entry((1, value)).add(1));
        map.into_state()
    });
    check(|value| GSet::from_iter([value]));
    check(|value| TwoPhaseSet::from_iter([value]));
    check(|value| Latest::written(stamp(), value));
    check(Max::new);
    check(Min::new);
    check(|value| Lex::new(value, 1));
    check(|value| Lex::new(1, value));
    check(|value| OpSet::new().prepare_insert(value, &mut Mint::new(writer())));
    check(|value| {
        let mut set = OpSet::new();
        set.effect(set.prepare_insert(value, &mut Mint::new(writer())));
        set
    });
}

record! {
    #[derive(Observe)]
    struct Card {
        title: LwwRegister<String>,
        tags: OrSet<String>,
        votes: Counter,
    }
}

/// A browser gets them as a patch.
#[test]
fn differences_of_records_have_the_fields_that_differ() {
    let mut card = Replica::<Card>::new();
    let mut watcher = card.watch();
    card.edit(|card| {
        card.title.set("Tea".into());
        card.tags.insert("drinks".into());
    });
    let Some(Update::Change { diff, .. }) = watcher.poll(&card) else { panic!("a change") };
    let expected = serde_json::json!({
        "title": { "before": null, "after": "Tea" },
        "tags": { "added": ["drinks"], "removed": [] },
    });
    assert_eq!(serde_json::to_value(&diff).unwrap(), expected);
}
