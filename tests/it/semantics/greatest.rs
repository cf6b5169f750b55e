//! Types that read the greatest or the least of their facts.

use rejoin::{Causal, Highest, Lowest, Map, Replica, ReplicaId, TtlMap};

use super::table::{Table, list};

#[test]
fn highest() {
    let table = Table::<Causal<Highest<u8>>> {
        words: &[
            ("nothing", &|_| ()),
            ("offer(1)", &|highest| highest.offer(1)),
            ("offer(3)", &|highest| highest.offer(3)),
            ("offer(4)", &|highest| highest.offer(4)),
            ("offer(5)", &|highest| highest.offer(5)),
            ("offer(7)", &|highest| highest.offer(7)),
            ("clear()", &|highest| highest.clear()),
        ],
        read: &|highest| list(highest.get()),
    };
    table.pairs(
        "offer(4)",
        "
        | one does          | another does      | at once | one first | another first |
        | nothing           | nothing           | 4       |
        | nothing           | offer(3)          | 4       |
        | nothing           | offer(5)          | 5       |
        | nothing           | offer(7)          | 7       |
        | nothing           | clear()           | -       |
        | nothing           | clear(), offer(1) | 1       |
        | offer(3)          | offer(3)          | 4       |
        | offer(3)          | offer(5)          | 5       |
        | offer(3)          | offer(7)          | 7       |
        | offer(3)          | clear()           | -       | -         | 3             |
        | offer(3)          | clear(), offer(1) | 1       | 1         | 3             |
        | offer(5)          | offer(5)          | 5       |
        | offer(5)          | offer(7)          | 7       |
        | offer(5)          | clear()           | 5       | -         | 5             |
        | offer(5)          | clear(), offer(1) | 5       | 1         | 5             |
        | offer(7)          | offer(7)          | 7       |
        | offer(7)          | clear()           | 7       | -         | 7             |
        | offer(7)          | clear(), offer(1) | 7       | 1         | 7             |
        | clear()           | clear()           | -       |
        | clear()           | clear(), offer(1) | 1       | 1         | -             |
        | clear(), offer(1) | clear(), offer(1) | 1       |
        ",
    );
    table.triples(
        "offer(4)",
        "
        | one does | another does | a third does | all read |
        | offer(3) | offer(3)     | offer(3)     | 4        |
        | offer(3) | offer(3)     | offer(5)     | 5        |
        | offer(3) | offer(3)     | clear()      | -        |
        | offer(3) | offer(5)     | offer(5)     | 5        |
        | offer(3) | offer(5)     | clear()      | 5        |
        | offer(3) | clear()      | clear()      | -        |
        | offer(5) | offer(5)     | offer(5)     | 5        |
        | offer(5) | offer(5)     | clear()      | 5        |
        | offer(5) | clear()      | clear()      | 5        |
        | clear()  | clear()      | clear()      | -        |
        ",
    );
    table.relays(
        "offer(4)",
        "
        | one does | another then does | meanwhile, a third does | all read |
        | offer(7) | clear()           | offer(5)                | 5        |
        | offer(7) | offer(5)          | clear()                 | 7        |
        | clear()  | offer(3)          | offer(5)                | 5        |
        | clear()  | offer(3)          | clear()                 | 3        |
        ",
    );
}

#[test]
fn lowest() {
    let table = Table::<Causal<Lowest<u8>>> {
        words: &[
            ("offer(3)", &|lowest| lowest.offer(3)),
            ("offer(4)", &|lowest| lowest.offer(4)),
            ("offer(5)", &|lowest| lowest.offer(5)),
            ("clear()", &|lowest| lowest.clear()),
        ],
        read: &|lowest| list(lowest.get()),
    };
    table.pairs(
        "offer(4)",
        "
        | one does | another does | at once | one first | another first |
        | offer(3) | offer(3)     | 3       |
        | offer(3) | offer(5)     | 3       |
        | offer(3) | clear()      | 3       | -         | 3             |
        | offer(5) | offer(5)     | 4       |
        | offer(5) | clear()      | -       | -         | 5             |
        | clear()  | clear()      | -       |
        ",
    );
}

/// `x 5` is the value x until time 5. `purge` is made by a replica whose clock shows 6, and does
/// not wait.
#[test]
fn ttl_map() {
    let table = Table::<Causal<TtlMap<u8, char>>> {
        words: &[
            ("insert(x to 5)", &|map| _ = map.insert(1, 'x', 5)),
            ("insert(y to 3)", &|map| _ = map.insert(1, 'y', 3)),
            ("touch(2)", &|map| _ = map.touch(&1, 2)),
            ("touch(8)", &|map| _ = map.touch(&1, 8)),
            ("purge()", &|map| map.purge(6, 0)),
            ("remove()", &|map| _ = map.remove(&1)),
        ],
        read: &|map| {
            let deadline = map.deadline(&1);
            assert_eq!(map.get(&1, deadline.unwrap_or(0)), None);
            list(map.iter(0).map(|(_, value)| format!("{value} {}", deadline.expect("of an entry"))))
        },
    };
    table.pairs(
        "insert(x to 5) at 1",
        "
        | one does          | another does      | at once | one first | another first |
        | touch(2)          | touch(2)          | x 5     |
        | touch(2)          | touch(8)          | x 8     |
        | touch(2)          | insert(y to 3) at 4 | y 3     |
        | touch(2)          | purge()           | -       |
        | touch(2)          | remove()          | -       |
        | touch(8)          | touch(8)          | x 8     |
        | touch(8)          | insert(y to 3) at 4 | y 8     | y 3       | y 8           |
        | touch(8)          | purge()           | x 8     | x 8       | -             |
        | touch(8)          | remove()          | x 8     | -         | -             |
        | insert(y to 3) at 4 | insert(y to 3) at 4 | y 3     |
        | insert(y to 3) at 4 | purge()           | y 3     | -         | y 3           |
        | insert(y to 3) at 4 | remove()          | y 3     | -         | y 3           |
        | purge()           | purge()           | -       |
        | purge()           | remove()          | -       |
        | remove()          | remove()          | -       |
        ",
    );
    table.triples(
        "insert(x to 5) at 1",
        "
        | one does          | another does      | a third does      | all read |
        | touch(8) at 9     | touch(8) at 9     | touch(8) at 9     | x 8      |
        | touch(8) at 9     | touch(8) at 9     | insert(y to 3) at 4 | y 8      |
        | touch(8) at 9     | touch(8) at 9     | purge()           | x 8      |
        | touch(8) at 9     | insert(y to 3) at 4 | insert(y to 3) at 4 | y 8      |
        | touch(8) at 9     | insert(y to 3) at 4 | purge()           | y 8      |
        | touch(8) at 9     | purge()           | purge()           | x 8      |
        | insert(y to 3) at 4 | insert(y to 3) at 4 | insert(y to 3) at 4 | y 3      |
        | insert(y to 3) at 4 | insert(y to 3) at 4 | purge()           | y 3      |
        | insert(y to 3) at 4 | purge()           | purge()           | y 3      |
        | purge()           | purge()           | purge()           | -        |
        ",
    );
}

/// The last writer of an entry waits for less time than the others, so an entry is usually removed
/// once.
#[test]
fn the_last_writer_purges_first() {
    let [mut a, mut b] = [1, 2].map(|id| Replica::<TtlMap<char, ()>>::with_id(ReplicaId::from_u128(id)));
    a.edit(|map| ['x', 'y'].into_iter().for_each(|key| _ = map.insert(key, (), 100)));
    b.join_ref(a.state());
    b.edit(|map| map.touch(&'y', 101));
    a.join_ref(b.state());
    let keys =
        |replica: &Replica<TtlMap<char, ()>>| replica.iter(0).map(|(key, ())| *key).collect::<String>();
    for (now, left_by_a, left_by_b) in
        [(109, "xy", "xy"), (110, "y", "xy"), (111, "y", "x"), (129, "y", "x"), (130, "y", ""), (131, "", "")]
    {
        a.edit(|map| map.purge(now, 10));
        b.edit(|map| map.purge(now, 10));
        assert_eq!((&keys(&a)[..], &keys(&b)[..]), (left_by_a, left_by_b), "at {now}");
    }
}

/// The touched value had the later deadline already, but only from a write that the purge lacks.
#[test]
fn a_touched_value_outlasts_a_stale_purge() {
    let [mut a, mut b] = [1, 2].map(|id| Replica::<TtlMap<u8, char>>::with_id(ReplicaId::from_u128(id)));
    a.edit(|map| map.insert(1, 'x', 5));
    b.join_ref(a.state());
    a.edit(|map| map.touch(&1, 90));
    b.edit(|map| map.insert(1, 'y', 10));
    a.join_ref(b.state());
    a.edit(|map| map.touch(&1, 50));
    b.edit(|map| map.purge(20, 0));
    assert!(b.is_empty());
    a.join_ref(b.state());
    assert_eq!((a.get(&1, 20), a.deadline(&1)), (Some(&'y'), Some(90)));
}

/// Deadlines and times at the end of the range.
#[test]
fn an_entry_without_a_deadline_stays() {
    let mut map = Replica::<TtlMap<u8, u8>>::new();
    map.edit(|map| map.insert(1, 1, u64::MAX));
    map.edit(|map| map.purge(u64::MAX - 1, u64::MAX));
    assert_eq!(map.get(&1, u64::MAX - 1), Some(&1));
}

/// In a map, a key is present as long as it has a value.
#[test]
fn they_are_values_of_maps() {
    let mut scores = Replica::<Map<&str, Highest<u8>>>::new();
    scores.edit(|scores| scores.entry("ada").offer(3));
    let other = scores.fork();
    scores.edit(|scores| scores.entry("ada").clear());
    assert!(scores.is_empty());
    scores.join_ref(other.state());
    assert!(scores.is_empty());

    let mut rooms = Replica::<Map<u8, TtlMap<u8, char>>>::new();
    rooms.edit(|rooms| rooms.entry(1).insert(2, 'x', 5));
    rooms.edit(|rooms| rooms.entry(1).purge(4, 0));
    assert_eq!(rooms.len(), 1);
    rooms.edit(|rooms| rooms.entry(1).purge(5, 0));
    assert!(rooms.is_empty());
}
