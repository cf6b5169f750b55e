//! Transactions that change many keys in any order, some of them several times; and joins that
//! remove many keys.

use allocation_counter::measure;
use rejoin::*;

/// Returns all numbers below 101, out of order.
fn scrambled() -> impl Iterator<Item = u32> {
    (0..101).map(|n| n * 37 % 101)
}

fn check<S>(write: impl Fn(&mut kernel::Handle<'_, S>)) -> Causal<S>
where
    S: codec::Columns + DotStore<Change: PartialEq + std::fmt::Debug> + PartialEq + std::fmt::Debug + 'static,
{
    let mut writer = Replica::<S>::with_id(ReplicaId::from_u128(1));
    let first = writer.edit_at(1, |edit| write(edit)).delta;
    // The same writes again, over existing values.
    let second = writer.edit_at(2, |edit| write(edit)).delta;
    let mut group = first.clone();
    group.join(second.clone());
    for delta in [&first, &second, &group] {
        assert_eq!(Delta::decode(&delta.encode()).as_ref(), Ok(delta), "each delta has a single form");
        let every_other: Version = delta.events().dots().step_by(2).collect();
        let mut parts = delta.without(&every_other);
        parts.join(delta.only(&every_other));
        assert_eq!(&parts, delta);
    }
    let mut by_parts = Causal::<S>::default();
    by_parts.apply(second);
    by_parts.apply(first);
    let mut at_once = Causal::<S>::default();
    at_once.apply(group);
    assert_eq!(&by_parts, writer.state());
    assert_eq!(&at_once, writer.state());
    assert_eq!(Causal::decode(&at_once.encode()).as_ref(), Ok(&at_once));
    at_once
}

#[test]
fn large_changes_of_a_set() {
    let set = check::<OrSet<u32>>(|set| {
        set.extend(scrambled());
        scrambled().filter(|n| n % 3 == 0).for_each(|n| _ = set.remove(&n));
        set.extend(scrambled().filter(|n| n % 6 == 0));
    });
    assert!(set.iter().copied().eq((0..101).filter(|n| n % 3 != 0 || n % 6 == 0)));
}

#[test]
fn large_changes_of_a_set_with_a_clear_between() {
    let set = check::<OrSet<u32>>(|set| {
        set.extend(scrambled());
        set.clear();
        set.extend(scrambled().filter(|n| *n > 50));
    });
    assert!(set.iter().copied().eq(51..101));
}

#[test]
fn large_changes_of_counters() {
    let map = check::<Map<u32, Counter>>(|map| {
        (0..3).for_each(|_| scrambled().for_each(|n| map.entry(n).add(1)));
    });
    assert_eq!(map.len(), 101);
    assert!(map.iter().all(|(_, counter)| counter.get() == 6));
    // Three increments of a key in one transaction are one event.
    assert_eq!(map.version().dot_count(), 2 * 101);
}

#[test]
fn large_changes_of_nested_maps() {
    let map = check::<Map<u32, Map<u32, OrSet<u32>>>>(|map| {
        for outer in scrambled().step_by(20) {
            for inner in scrambled() {
                map.entry(outer).entry(inner).insert(outer * inner);
                // This entry is only read.
                let _ = map.entry(outer + 1_000).entry(inner);
            }
        }
        map.remove(&0);
    });
    assert!(map.iter().all(|(outer, inner)| *outer < 101 && inner.len() == 101));
    assert_eq!(map.len(), scrambled().step_by(20).filter(|n| *n != 0).count());
}

#[test]
fn large_changes_of_records() {
    record! {
        #[derive(Debug, PartialEq, Codec)]
        struct Shelf {
            books: OrSet<u32>,
            note: LwwRegister<u32>,
        }
    }
    let map = check::<Map<u32, Shelf>>(|map| {
        for n in scrambled() {
            map.entry(n).books.extend(scrambled());
            if n % 2 == 0 {
                map.entry(n).note.set(n);
            }
        }
    });
    assert_eq!(map.iter().map(|(_, shelf)| shelf.books.len()).sum::<usize>(), 101 * 101);
    assert_eq!(map.iter().filter(|(_, shelf)| shelf.note.get().is_some()).count(), 51);
}

/// A join once remembered the key and the event of each removed member: 200 bytes for each, and
/// three times as much as the state.
#[test]
fn a_join_that_removes_many_members_takes_little_memory() {
    let mut a = Replica::<OrSet<u32>>::with_id(ReplicaId::from_u128(1));
    a.edit_at(1, |set| set.extend(0..100_000));
    let mut b = Replica::with_ids(a.state().clone(), || ReplicaId::from_u128(2));
    b.edit_at(2, |set| set.clear());
    a.edit_at(2, |set| set.insert(100_000));
    let mut joined = a.into_state();
    let cost = measure(|| assert!(joined.join_ref(b.state())));
    assert!(joined.iter().eq(&[100_000]));
    assert!(cost.bytes_max < 8_000_000, "{} bytes", cost.bytes_max);
}
