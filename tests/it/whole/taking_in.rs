//! Applying deltas, joining states and settling, with a panic at every call of a key's code:
//! comparing, cloning and dropping.

use std::fmt::Debug;

use rejoin::op::Mint;
use rejoin::op::OpSet;
use rejoin::{Causal, Codec, Crdt, Delta, Lattice, OpBased, ReplicaId, Version};

use super::causal::{Board, Writing, write_all};
use super::key::{Key, Numbers, panicking_in_drops};

type State = Causal<Board>;
type Work<'w, T> = Box<dyn FnOnce(&mut T) + 'w>;

/// Returns two states that have settled common events and were written to since then; and all later
/// deltas.
fn apart(seed: u64) -> ([State; 2], Vec<Delta<Board>>) {
    let mut numbers = Numbers(seed);
    let [mut a, mut b] = [1, 2].map(|n| Writing::with_id(ReplicaId::from_u128(n)));
    let mut write = |writer: &mut Writing, now| {
        let (transaction, size) = (numbers.below(1 << 40), 1 + numbers.below(4));
        writer.edit_at(now, |board| write_all(board, transaction, size, 5)).delta
    };
    for now in 0..4 {
        write(&mut a, now);
        write(&mut b, now);
    }
    a.join_ref(b.state());
    b.join_ref(a.state());
    let all = a.version().clone();
    if [1, 2].contains(&(seed % 3)) {
        a.settle(&all);
    }
    if seed % 3 == 2 {
        b.settle(&all);
    }
    let deltas = (4..10).map(|now| write(if now % 2 == 0 { &mut a } else { &mut b }, now)).collect();
    ([a.into_state(), b.into_state()], deltas)
}

/// Runs `work` on a copy of `before` for each call of a key's code that it makes, with a panic at
/// that call; and finally without a panic. `check` gets the result, and whether it is complete.
fn each_call<'w, T: Clone>(before: &T, work: impl Fn() -> Work<'w, T>, check: impl Fn(&T, bool)) -> u64 {
    for at in 1.. {
        let mut state = before.clone();
        // The argument is cloned before the panics begin.
        let work = work();
        let is_complete = panicking_in_drops(at, || work(&mut state)).is_some();
        check(&state, is_complete);
        if is_complete {
            return at - 1;
        }
    }
    unreachable!("it ends")
}

/// Encodes and decodes a value, which checks all invariants of a state.
fn assert_sound<T: Codec + PartialEq + Debug>(value: &T) {
    assert_eq!(T::decode(&value.encode()).as_ref(), Ok(value));
}

#[test]
fn a_delta_is_applied_event_by_event() {
    let mut panics = 0;
    for seed in 0..crate::cases(20) {
        let ([a, b], deltas) = apart(seed);
        let mut group = Delta::default();
        for delta in deltas {
            group.join(delta);
        }
        for before in [&a, &b] {
            let mut whole = before.clone();
            whole.apply(group.clone());
            panics += each_call(
                before,
                || {
                    let group = group.clone();
                    Box::new(move |state| _ = state.apply(group))
                },
                |state, is_complete| {
                    assert_sound(state);
                    let mut expected = before.clone();
                    expected.apply(group.only(state.version()));
                    assert_eq!(state, &expected, "the state has exactly the events of its version");
                    assert!(!is_complete || state == &whole);
                    let mut again = state.clone();
                    again.apply(group.clone());
                    assert_eq!(again, whole);
                },
            );
        }
    }
    assert!(panics > 300, "{panics}");
}

#[test]
fn a_state_is_joined_as_a_whole_or_not_at_all() {
    let mut panics = 0;
    for seed in 0..crate::cases(20) {
        let ([a, b], _) = apart(seed);
        let mut whole = a.clone();
        whole.join_ref(&b);
        for (before, other) in [(&a, &b), (&b, &a), (&a, &whole), (&State::default(), &a)] {
            let mut joined = before.clone();
            joined.join_ref(other);
            let check = |state: &State, is_complete: bool| {
                assert!(state == &joined || !is_complete && state == before);
            };
            panics += each_call(before, || Box::new(|state| _ = state.join_ref(other)), check);
            let owned = || -> Work<'_, State> {
                let other = other.clone();
                Box::new(move |state| _ = state.join(other))
            };
            panics += each_call(before, owned, check);
        }
    }
    assert!(panics > 300, "{panics}");
}

#[test]
fn stable_facts_are_settled_as_a_whole_or_not_at_all() {
    let mut panics = 0;
    for seed in 0..crate::cases(20) {
        let ([a, b], _) = apart(seed);
        for before in [a, b] {
            let all: Version = before.version().clone();
            let mut settled = before.clone();
            settled.settle(&all);
            panics += each_call(
                &before,
                || Box::new(|state| _ = state.settle(&all)),
                |state, _| assert_eq!(state, &settled),
            );
        }
    }
    assert!(panics > 5, "{panics}");
}

/// Sums of more than 64 bits are settled as several facts, which must not be combined again.
#[test]
fn settled_facts_are_combined_once_whatever_panics() {
    let mut writer = Writing::with_id(ReplicaId::from_u128(1));
    for n in [i64::MAX, 1, -5] {
        writer.edit_at(0, |board| board.cards.entry(Key(1)).votes.add(n));
    }
    (0..4).for_each(|n| _ = writer.edit_at(0, |board| board.barred.remove(Key(n))).delta);
    let before = writer.into_state();
    let all: Version = before.version().clone();
    let mut settled = before.clone();
    settled.settle(&all);
    let panics = each_call(
        &before,
        || Box::new(|state| _ = state.settle(&all)),
        |state, _| assert_eq!(state, &settled),
    );
    assert!(panics >= 4, "{panics}");
}

#[test]
fn a_group_of_deltas_has_the_events_of_its_version() {
    let mut panics = 0;
    for seed in 0..crate::cases(30) {
        let (_, deltas) = apart(seed);
        let (first, last) = deltas.split_at(3);
        let join = |deltas: &[Delta<Board>]| {
            deltas.iter().fold(Delta::default(), |mut group, delta| {
                group.join(delta.clone());
                group
            })
        };
        let (before, more, whole) = (join(first), join(last), join(&deltas));
        let owned = || -> Work<'_, Delta<Board>> {
            let more = more.clone();
            Box::new(move |group| _ = group.join(more))
        };
        panics += each_call(&before, owned, |group, is_complete| {
            assert_sound(group);
            assert_eq!(group, &whole.only(group.events()));
            assert!(!is_complete || group == &whole);
        });
    }
    assert!(panics > 100, "{panics}");
}

/// Calls `read` for each call of a key's code that it makes, with a panic at that call, and finally
/// without a panic.
fn each_reading<R: PartialEq + Debug>(expected: &R, read: impl Fn() -> R) -> u64 {
    for at in 1.. {
        if let Some(result) = panicking_in_drops(at, &read) {
            assert_eq!(&result, expected);
            return at - 1;
        }
    }
    unreachable!("it ends")
}

#[test]
fn a_part_of_a_delta_and_its_bytes_are_read_as_a_whole_or_not_at_all() {
    let mut panics = 0;
    for seed in 0..crate::cases(20) {
        let ([a, _], deltas) = apart(seed);
        let mut group = Delta::default();
        deltas.into_iter().for_each(|delta| _ = group.join(delta));
        let (before, seen, bytes) = (group.clone(), a.version(), [group.encode(), a.encode()]);
        panics += each_reading(&group.without(seen), || group.without(seen));
        panics += each_reading(&group.only(seen), || group.only(seen));
        panics += each_reading(&Ok(group.clone()), || Delta::<Board>::decode(&bytes[0]));
        panics += each_reading(&Ok(a.clone()), || State::decode(&bytes[1]));
        assert_eq!(group, before);
    }
    assert!(panics > 300, "{panics}");
}

#[test]
fn an_operation_takes_effect_as_a_whole_or_not_at_all() {
    let mut panics = 0;
    for seed in 0..crate::cases(20) {
        let (mut numbers, mut set) = (Numbers(seed), OpSet::new());
        let mut mint = Mint::new(ReplicaId::from_u128(1));
        for _ in 0..30 {
            let (key, inserts) = (Key(numbers.byte(5)), numbers.below(2) == 0);
            let op =
                if inserts { Some(set.prepare_insert(key, &mut mint)) } else { set.prepare_remove(&key) };
            let Some(op) = op else { continue };
            let mut whole = set.clone();
            whole.effect(op.clone());
            let again = || -> Work<'_, OpSet<Key>> {
                let op = op.clone();
                Box::new(move |set| set.effect(op))
            };
            panics += each_call(&set, again, |after, is_complete| {
                assert!(after == &whole || !is_complete && after == &set);
            });
            set = whole;
        }
    }
    assert!(panics > 300, "{panics}");
}
