//! Plain values: random transactions that fail at a random point, or panic at every point.

use std::collections::BTreeMap;
use std::fmt::Debug;

use rejoin::codec::Element;
use rejoin::kernel::Versioned;
use rejoin::kernel::{Data, Plain};
use rejoin::{
    BoundedCounter, Codec, EditError, GCounter, GSet, Latest, Lattice, Max, Min, PnCounter, Replica,
    ReplicaId, TwoPhaseSet,
};

use super::key::{Key, Numbers, panicking, panicking_in_drops};

/// Runs transactions that fail at a random point, panic at every point, and succeed. A twin runs
/// only the successful ones.
fn check<T>(write: impl Fn(&mut T::Edit<'_>, &mut Numbers) + Copy)
where
    T: Plain + Data<State = Versioned<T>> + Debug,
{
    let mut panics = 0;
    for seed in 0..20 {
        let all = move |edit: &mut T::Edit<'_>, seed, n| {
            let mut numbers = Numbers(seed);
            (0..n).for_each(|_| write(edit, &mut numbers));
        };
        let [mut writer, mut twin] = [1, 1].map(|n| Replica::<T>::with_id(ReplicaId::from_u128(n)));
        for now in 0..6 {
            let transaction = 100 * seed + now;
            let before = (writer.state().clone(), format!("{:?}", writer.identity()));
            let failed = writer.try_edit_at(now, |edit| {
                all(edit, transaction, transaction % 5);
                Err::<(), _>("no")
            });
            assert_eq!(failed, Err(EditError::Failed("no")));
            let mut done = None;
            for at in 1.. {
                assert_eq!((writer.state().clone(), format!("{:?}", writer.identity())), before, "{at}");
                done = panicking(at, 1, || writer.edit_at(now, |edit| all(edit, transaction, 4)).delta);
                if done.is_some() {
                    break;
                }
                panics += 1;
            }
            assert_eq!(done, Some(twin.edit_at(now, |edit| all(edit, transaction, 4)).delta));
            assert_eq!(writer.state(), twin.state());
        }
    }
    assert_eq!(panics > 0, std::any::type_name::<T>().contains("Key"), "{panics}");
}

/// Does the same for a numbered value, and also compares its bytes and its version.
fn check_numbered<T>(write: impl Fn(&mut T::Edit<'_>, &mut Numbers) + Copy)
where
    T: Plain + Element + Data<State = Versioned<T>> + Debug,
{
    check::<T>(write);
    let mut replica = Replica::<T>::with_id(ReplicaId::from_u128(1));
    for seed in 0..20 {
        let before = (replica.state().encode(), replica.version().clone(), replica.log_len());
        let failed = replica.try_edit_at(seed, |edit| {
            write(edit, &mut Numbers(seed));
            Err::<(), _>(())
        });
        assert_eq!(failed, Err(EditError::Failed(())));
        assert_eq!((replica.state().encode(), replica.version().clone(), replica.log_len()), before);
        replica.edit_at(seed, |edit| write(edit, &mut Numbers(seed)));
    }
}

fn key(numbers: &mut Numbers) -> Key {
    Key(numbers.byte(9))
}

#[test]
fn counters() {
    check_numbered::<GCounter>(|edit, numbers| {
        let _ = edit.increment(numbers.below(3));
    });
    check_numbered::<PnCounter>(|edit, numbers| {
        let _ = if numbers.below(2) == 0 { edit.add(numbers.below(3)) } else { edit.subtract(1) };
    });
    check_numbered::<BoundedCounter>(|edit, numbers| {
        let _ = match numbers.below(3) {
            0 => edit.increment(numbers.below(9)),
            1 => edit.decrement(numbers.below(4)),
            _ => edit.transfer(ReplicaId::from_u128(numbers.below(3).into()), numbers.below(4)),
        };
    });
}

#[test]
fn registers() {
    check_numbered::<Max<Key>>(|edit, numbers| edit.offer(key(numbers)));
    check_numbered::<Min<Key>>(|edit, numbers| edit.offer(key(numbers)));
    check_numbered::<Latest<Key>>(|edit, numbers| edit.set(key(numbers)).unwrap());
}

#[test]
fn sets() {
    check_numbered::<GSet<Key>>(|edit, numbers| _ = edit.insert(key(numbers)));
    check_numbered::<TwoPhaseSet<Key>>(|edit, numbers| {
        let key = key(numbers);
        match numbers.below(5) {
            0 => _ = edit.remove(&key),
            1 => edit.retain(|value| *value != key),
            _ => _ = edit.insert(key),
        }
    });
}

#[test]
fn maps_and_pairs() {
    check_numbered::<BTreeMap<Key, GSet<Key>>>(|edit, numbers| {
        _ = edit.entry(key(numbers)).insert(key(numbers))
    });
    check_numbered::<BTreeMap<Key, BTreeMap<Key, TwoPhaseSet<Key>>>>(|edit, numbers| {
        let mut outer = edit.entry(key(numbers));
        let mut set = outer.entry(key(numbers));
        if numbers.below(3) == 0 { _ = set.remove(&key(numbers)) } else { _ = set.insert(key(numbers)) }
    });
    check::<(PnCounter, BTreeMap<Key, Max<Key>>)>(|(count, map), numbers| {
        count.add(1).unwrap();
        map.entry(key(numbers)).offer(key(numbers));
    });
}

/// A failed transaction is undone part by part. A panic in between must not stop that.
#[test]
fn a_panic_while_a_failed_transaction_is_undone_leaves_nothing() {
    for at in 1.. {
        let mut replica = Replica::<GSet<Key>>::with_id(ReplicaId::from_u128(1));
        replica.edit_at(0, |set| set.extend([Key(1), Key(5)]));
        let before = replica.state().clone();
        let failed = panicking(at, 1, || {
            replica.try_edit_at(1, |set| {
                set.extend([Key(2), Key(3), Key(7)]);
                Err::<(), _>(())
            })
        });
        assert_eq!(replica.state(), &before, "at call {at}");
        if failed.is_some() {
            assert!(at > 10);
            break;
        }
    }
}

#[test]
fn a_failed_removal_is_undone_whatever_panics() {
    for at in 1.. {
        let mut writer = Replica::<TwoPhaseSet<Key>>::with_id(ReplicaId::from_u128(1));
        writer.edit_at(0, |set| set.extend((0..9).map(Key)));
        writer.edit_at(0, |set| set.remove(&Key(5)));
        let before = writer.state().clone();
        let failed = panicking(at, 1, || {
            writer.try_edit_at(1, |set| {
                set.remove(&Key(3));
                set.remove(&Key(7));
                Err::<(), _>(())
            })
        });
        assert_eq!(writer.state(), &before, "at call {at}");
        if failed.is_some() {
            assert!(at > 10);
            break;
        }
    }
}

#[test]
fn a_removal_removes_or_keeps_each_member_whatever_panics() {
    for at in 1.. {
        let mut set = (0..9).map(Key).collect::<TwoPhaseSet<_>>();
        set.remove(&Key(5));
        let removed = panicking_in_drops(at, || set.remove(&Key(3)));
        assert!(set.contains(&Key(3)) != set.was_removed(&Key(3)), "at call {at}");
        assert_eq!(TwoPhaseSet::decode(&set.encode()).as_ref(), Ok(&set));
        if removed.is_some() {
            assert!(at > 5 && set.was_removed(&Key(3)));
            break;
        }
    }
}

#[test]
fn a_join_removes_or_keeps_each_member_whatever_panics() {
    let other = || {
        let mut other = [1, 3, 5, 20].into_iter().map(Key).collect::<TwoPhaseSet<_>>();
        [1, 3, 5].into_iter().for_each(|n| drop(other.remove(&Key(n))));
        other
    };
    for at in 1.. {
        let mut set = (0..9).map(Key).collect::<TwoPhaseSet<_>>();
        let others = other();
        let joined = panicking_in_drops(at, || set.join(others));
        for n in 0..9 {
            assert!(set.contains(&Key(n)) != set.was_removed(&Key(n)), "{n} after call {at}");
        }
        assert_eq!(TwoPhaseSet::decode(&set.encode()).as_ref(), Ok(&set));
        set.join(other());
        assert_eq!((set.len(), set.removed().len()), (7, 3));
        if joined.is_some() {
            assert!(at > 10);
            break;
        }
    }
}
