//! `retain` with concurrent writes. It removes what its closure rejects. Here the closure always
//! retains `x`.

use rejoin::kernel::Versioned;
use rejoin::{Causal, Counter, LwwMap, Map, OrSet, RwSet, TwoPhaseSet};

use super::table::{Table, list};

#[test]
fn or_set() {
    let table = Table::<Causal<OrSet<char>>> {
        words: &[
            ("insert(x,y)", &|set| set.extend(['x', 'y'])),
            ("insert(y)", &|set| _ = set.insert('y')),
            ("insert(z)", &|set| _ = set.insert('z')),
            ("retain(x)", &|set| set.retain(|value| *value == 'x')),
        ],
        read: &|set| list(set.iter()),
    };
    table.pairs(
        "insert(x,y)",
        "
        | one does  | another does | at once | one first | another first |
        | retain(x) | retain(x)    | x       |
        | retain(x) | insert(y)    | x y     | x y       | x             |
        | retain(x) | insert(z)    | x z     | x z       | x             |
        | insert(y) | insert(y)    | x y     |
        | insert(y) | insert(z)    | x y z   |
        | insert(z) | insert(z)    | x y z   |
        ",
    );
}

#[test]
fn rw_set() {
    let table = Table::<Causal<RwSet<char>>> {
        words: &[
            ("insert(x,y)", &|set| set.extend(['x', 'y'])),
            ("insert(y)", &|set| _ = set.insert('y')),
            ("insert(z)", &|set| _ = set.insert('z')),
            ("retain(x)", &|set| set.retain(|value| *value == 'x')),
        ],
        read: &|set| list(set.iter()),
    };
    table.pairs(
        "insert(x,y)",
        "
        | one does  | another does | at once | one first | another first |
        | retain(x) | retain(x)    | x       |
        | retain(x) | insert(y)    | x       | x y       | x             |
        | retain(x) | insert(z)    | x z     | x z       | x             |
        | insert(y) | insert(y)    | x y     |
        | insert(y) | insert(z)    | x y z   |
        | insert(z) | insert(z)    | x y z   |
        ",
    );
}

#[test]
fn two_phase_set() {
    let table = Table::<Versioned<TwoPhaseSet<char>>> {
        words: &[
            ("insert(x,y)", &|set| set.extend(['x', 'y'])),
            ("insert(z)", &|set| _ = set.insert('z')),
            ("retain(x)", &|set| set.retain(|value| *value == 'x')),
            ("clear()", &|set| set.clear()),
        ],
        read: &|set| {
            list(set.iter().map(char::to_string).chain(set.removed().map(|gone| format!("!{gone}"))))
        },
    };
    table.pairs(
        "insert(x,y)",
        "
        | one does  | another does | at once  | one first | another first |
        | retain(x) | retain(x)    | x !y     |
        | retain(x) | insert(z)    | x z !y   | x z !y    | x !y !z       |
        | retain(x) | clear()      | !x !y    |
        | insert(z) | insert(z)    | x y z    |
        | insert(z) | clear()      | z !x !y  | !x !y !z  | z !x !y       |
        | clear()   | clear()      | !x !y    |
        ",
    );
}

#[test]
fn map() {
    let table = Table::<Causal<Map<char, Counter>>> {
        words: &[
            ("x,y+5", &|map| ['x', 'y'].into_iter().for_each(|key| map.entry(key).add(5))),
            ("y+1", &|map| map.entry('y').add(1)),
            ("z+1", &|map| map.entry('z').add(1)),
            ("retain(x)", &|map| map.retain(|key, _| *key == 'x')),
        ],
        read: &|map| list(map.iter().map(|(key, count)| format!("{key}:{}", count.get()))),
    };
    table.pairs(
        "x,y+5",
        "
        | one does  | another does | at once     | one first | another first |
        | retain(x) | retain(x)    | x:5         |
        | retain(x) | y+1          | x:5 y:1     | x:5 y:1   | x:5           |
        | retain(x) | z+1          | x:5 z:1     | x:5 z:1   | x:5           |
        | y+1       | y+1          | x:5 y:7     |
        | y+1       | z+1          | x:5 y:6 z:1 |
        | z+1       | z+1          | x:5 y:5 z:2 |
        ",
    );
}

/// The closure sees only present keys, so the removals at the other keys are kept.
#[test]
fn map_of_sets_in_which_removing_wins() {
    let table = Table::<Causal<Map<char, RwSet<char>>>> {
        words: &[
            ("y.insert(a)", &|map| _ = map.entry('y').insert('a')),
            ("y.remove(a)", &|map| _ = map.entry('y').remove('a')),
            ("retain(x)", &|map| map.retain(|key, _| *key == 'x')),
        ],
        read: &|map| list(map.iter().map(|(key, set)| format!("{key}{{{}}}", list(set.iter())))),
    };
    table.relays(
        "y.insert(a)",
        "
        | one does    | another then does | meanwhile, a third does | all read |
        | y.remove(a) | retain(x)         | y.insert(a)             | -        |
        | y.insert(a) | retain(x)         | y.insert(a)             | y{a}     |
        ",
    );
}

#[test]
fn lww_map() {
    let table = Table::<Causal<LwwMap<char, char>>> {
        words: &[
            ("insert(x:a,y:a)", &|map| map.extend([('x', 'a'), ('y', 'a')])),
            ("insert(y:b)", &|map| _ = map.insert('y', 'b')),
            ("insert(z:b)", &|map| _ = map.insert('z', 'b')),
            ("retain(x)", &|map| map.retain(|key, _| *key == 'x')),
        ],
        read: &|map| list(map.iter().map(|(key, value)| format!("{key}:{value}"))),
    };
    table.pairs(
        "insert(x:a,y:a)",
        "
        | one does         | another does     | at once     | one first | another first |
        | retain(x) at 9   | retain(x) at 9   | x:a         |
        | retain(x) at 9   | insert(y:b) at 2 | x:a y:b     | x:a y:b   | x:a           |
        | retain(x) at 9   | insert(z:b) at 2 | x:a z:b     | x:a z:b   | x:a           |
        | insert(y:b) at 2 | insert(y:b) at 2 | x:a y:b     |
        | insert(y:b) at 2 | insert(z:b) at 2 | x:a y:b z:b |
        | insert(z:b) at 2 | insert(z:b) at 2 | x:a y:a z:b |
        ",
    );
}
