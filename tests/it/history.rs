//! The history of a replica: its states at earlier versions, and the writers of its values.

use std::collections::BTreeMap;

use rejoin::kernel::Newtype;
use rejoin::persist::{History, RecordError, Recovery};
use rejoin::{
    Causal, Counter, GCounter, LwwMap, LwwRegister, Map, OrSet, Replica, ReplicaId, Text, Version, record,
};

record! {
    #[derive(Debug, PartialEq, Codec, Observe)]
    struct Board {
        title: LwwRegister<String>,
        tags: OrSet<u8>,
        prices: LwwMap<u8, u8>,
        votes: Map<u8, Counter>,
        notes: Text,
    }
}

fn replica<D: rejoin::replica::Replicated>(id: u128) -> Replica<D> {
    Recovery::new().resume_with_ids(move || ReplicaId::from_u128(id))
}

/// Stores the changes since the last record.
fn store(board: &mut Replica<Board>, records: &mut Vec<Vec<u8>>) {
    if let Some(record) = board.unstored() {
        board.stored(record.mark);
        records.push(record.bytes);
    }
}

/// Returns some records of a board, and its state at each version.
fn board() -> (Vec<Vec<u8>>, Vec<Causal<Board>>) {
    let (mut ada, mut ben) = (replica::<Board>(1), replica::<Board>(2));
    let (mut records, mut states) = (Vec::new(), Vec::new());
    for n in 0..40 {
        let writer = if n % 3 == 0 { &mut ben } else { &mut ada };
        let delta = writer.edit_at(n.into(), |board| {
            match n % 5 {
                0 => board.title.set(format!("title {n}")),
                1 => _ = board.tags.insert(n),
                2 => _ = board.prices.insert(n % 4, n),
                3 => board.votes.entry(n % 3).add(1),
                _ => board.notes.insert(0, "words "),
            }
            board.tags.retain(|tag| tag % 4 != n % 4);
        });
        ada.apply(delta.delta);
        if n == 20 {
            let whole = ada.save();
            ada.stored(whole.mark);
            records.push(whole.bytes);
        } else {
            store(&mut ada, &mut records);
        }
        states.push(ada.state().clone());
    }
    (records, states)
}

/// Checks that each state is right or missing. Returns the number of those that are found.
fn found(history: &History<Board>, states: &[Causal<Board>]) -> usize {
    let found = states.iter().filter_map(|state| Some((state, history.at(state.version())?)));
    found.inspect(|(state, then)| assert_eq!(*state, then)).count()
}

#[test]
fn a_history_has_each_state_and_the_time_of_each_write() {
    let (records, states) = board();
    let mut history = History::<Board>::new();
    for (time, record) in (0..).zip(&records) {
        history.add(record.clone(), Some(time * 10)).unwrap();
        history.add(record.clone(), Some(999)).unwrap(); // the second time it says nothing new
    }
    assert_eq!(found(&history, &states), states.len());
    assert_eq!(history.changes().len(), states.len());
    for (time, state) in (0..).zip(&states) {
        assert_eq!(history.version_at(time * 10 + 5), *state.version());
        let written = state.version().dots().last().unwrap();
        assert!(history.change_with(written).unwrap().at.unwrap() <= time * 10);
    }
    assert!(
        history
            .changes()
            .iter()
            .all(|change| { change.events.dots().all(|event| history.change_with(event) == Some(change)) })
    );
    let stranger = rejoin::Dot::new(ReplicaId::from_u128(3), 1).unwrap();
    assert_eq!(history.change_with(stranger), None);
    assert!(history.at(&Version::from_iter([stranger])).is_none());
    assert_eq!(history.at(&Version::new()), Some(Causal::default()));
}

#[test]
fn missing_damaged_and_reordered_records_yield_no_wrong_state() {
    let (records, states) = board();
    let all = |records: &[Vec<u8>]| {
        let mut history = History::<Board>::new();
        let errors = records.iter().filter(|record| history.add((*record).clone(), Some(1)).is_err()).count();
        history.replay(|_, _, _| ());
        (found(&history, &states), errors)
    };
    for at in (0..records.len()).step_by(4) {
        // The record with the whole state includes everything before it, and later records follow
        // it.
        let mut some = records.clone();
        some.remove(at);
        let (left, errors) = all(&some);
        let expected = if at < 20 { (at + 20, 19 - at) } else { (at, 39 - at) };
        assert_eq!((left, errors), expected, "without record {at}");

        let mut mixed = records.clone();
        mixed.swap(at, (at * 7 + 3) % records.len());
        assert!(all(&mixed).0 <= states.len());
        for bit in (at % 97..records[at].len() * 8).step_by(97) {
            let mut damaged = records.clone();
            damaged[at][bit / 8] ^= 1 << (bit % 8);
            let mut history = History::<Board>::new();
            // A record has no checksum, so a damaged one may contain other data. It must not cause
            // a panic.
            damaged.into_iter().for_each(|record| _ = history.add(record, None));
            history.replay(|_, _, _| ());
            _ = history.at(states[at].version());
        }
    }
    let mut reversed = records.clone();
    reversed.reverse();
    assert!(all(&reversed).0 >= 1);
    let mut other = History::<Text>::new();
    assert_eq!(other.add(records[0].clone(), None), Err(RecordError::OtherType));
}

#[test]
fn all_changes_together_yield_the_present_state() {
    let (records, states) = board();
    let mut history = History::<Board>::new();
    records.into_iter().for_each(|record| history.add(record, None).unwrap());
    let (mut tags, mut prices) = (std::collections::BTreeSet::new(), BTreeMap::new());
    let mut events = Version::new();
    history.replay(|change, diff, state| {
        // A change without a visible effect is left out, with its events.
        assert!(!events.intersects(&change.events) && state.version().covers(&change.events));
        events.union(&change.events);
        diff.tags.removed.iter().for_each(|tag| assert!(tags.remove(tag)));
        tags.extend(diff.tags.added.iter().copied());
        for (key, price) in &diff.prices {
            assert_eq!(prices.get(key), price.before.as_ref());
            match price.after {
                Some(after) => _ = prices.insert(*key, after),
                None => _ = prices.remove(key),
            }
        }
        assert!(state.tags.iter().eq(&tags) && state.prices.iter().eq(&prices));
    });
    let last = states.last().unwrap();
    assert!(last.tags.iter().eq(&tags) && last.prices.iter().eq(&prices));
}

#[test]
fn blame_names_the_writer_and_the_time() {
    let (mut ada, mut ben) = (replica::<Board>(1), replica::<Board>(2));
    let mut history = History::<Board>::new();
    let mut add = |ada: &mut Replica<Board>, time| {
        let record = ada.unstored().unwrap();
        ada.stored(record.mark);
        history.add(record.bytes, Some(time)).unwrap();
    };
    ada.edit_at(1, |board| {
        board.title.set("Tea".into());
        board.notes.push("for two");
        board.votes.entry(1).add(1);
    });
    add(&mut ada, 10);
    ben.join_ref(ada.state());
    ada.apply(ben.edit_at(2, |board| _ = board.tags.insert(7)).delta);
    ada.apply(ben.edit_at(3, |board| board.notes.insert(3, " or")).delta);
    add(&mut ada, 20);
    ada.apply(ben.edit_at(4, |board| board.votes.entry(1).add(1)).delta);
    add(&mut ada, 30);

    let named = |blame: Vec<(rejoin::Dot, Option<u64>)>| {
        blame.into_iter().map(|(event, at)| (event.replica().as_u128(), at.unwrap())).collect::<Vec<_>>()
    };
    assert_eq!(named(history.blame(|board| Some(&board.title))), [(1, 10)]);
    assert_eq!(named(history.blame(|board| board.tags.inner().get(&7))), [(2, 20)]);
    assert_eq!(named(history.blame(|board| board.votes.get(&1))), [(1, 10), (2, 30)]);
    assert_eq!(named(history.blame(|board| board.votes.get(&2))), []);
    let notes = ada.writers(|board| Some(&board.notes)).into_iter().map(|(range, first)| {
        (ada.notes.slice(range), first.replica().as_u128(), history.change_with(first).unwrap().at.unwrap())
    });
    assert!(notes.eq([("for".into(), 1, 10), (" or".into(), 2, 20), (" two".into(), 1, 10)]));
}

#[test]
fn a_plain_value_has_a_history_too() {
    let mut likes = replica::<GCounter>(1);
    let mut history = History::<GCounter>::new();
    let mut versions = Vec::new();
    for _ in 0..10 {
        likes.edit_at(0, |likes| likes.increment(2).unwrap());
        let record = likes.unstored().unwrap();
        likes.stored(record.mark);
        history.add(record.bytes, None).unwrap();
        versions.push(likes.version().clone());
    }
    for (n, version) in (1..).zip(&versions) {
        assert_eq!(history.at(version).unwrap().get(), 2 * n);
    }
}
