//! Lists and trees with items that are moved. A list reads as its values. A tree reads as `y(x)` if
//! `x` is below `y`. An item is found by the letter with which it was inserted, even if that has
//! become a capital.

use rejoin::kernel::Handle;
use rejoin::{Causal, ListOf, LwwRegister, MovableTree, Place};

use super::table::Table;

type Letters = ListOf<LwwRegister<char>>;
type Tree = MovableTree<LwwRegister<char>>;

fn is(letter: char, value: &LwwRegister<char>) -> bool {
    value.get().is_some_and(|value| value.eq_ignore_ascii_case(&letter))
}

/// Writes at the position of a letter, if the list has the letter.
fn at(list: &mut Handle<'_, Letters>, letter: char, write: impl FnOnce(&mut Handle<'_, Letters>, usize)) {
    let place = list.iter().position(|value| is(letter, value));
    if let Some(place) = place {
        write(list, place);
    }
}

#[test]
fn lists_of_letters() {
    let table = Table::<Causal<Letters>> {
        words: &[
            ("abc", &|list| "abc".chars().for_each(|letter| list.push().set(letter))),
            ("a last", &|list| at(list, 'a', |list, place| list.move_to(place, list.len() - 1))),
            ("a second", &|list| at(list, 'a', |list, place| list.move_to(place, 1))),
            ("a := A", &|list| at(list, 'a', |list, place| list.get_mut(place).unwrap().set('A'))),
            ("remove a", &|list| at(list, 'a', |list, place| list.remove(place))),
            ("x after a", &|list| at(list, 'a', |list, place| list.insert(place + 1).set('x'))),
            ("clear()", &|list| list.clear()),
        ],
        read: &|list| {
            assert_eq!(list.len(), list.places().filter(|place| list.item(place).is_some()).count());
            list.iter().filter_map(|value| value.get()).collect()
        },
    };
    table.pairs(
        "abc",
        "
        | one does      | another does  | at once | one first | another first |
        | a last at 3   | a last at 3   | bca     |
        | a last at 3   | a second at 4 | bac     | bac       | bca           |
        | a last at 3   | a := A        | bcA     |
        | a last at 3   | remove a      | bc      |
        | a last at 3   | x after a     | xbca    | bcax      | xbca          |
        | a last at 3   | clear()       |         |
        | a second at 4 | a second at 4 | bac     |
        | a second at 4 | a := A        | bAc     |
        | a second at 4 | remove a      | bc      |
        | a second at 4 | x after a     | xbac    | baxc      | xabc          |
        | a second at 4 | clear()       |         |
        | a := A        | a := A        | Abc     |
        | a := A        | remove a      | Abc     | bc        | bc            |
        | a := A        | x after a     | Axbc    |
        | a := A        | clear()       | A       |           |               |
        | remove a      | remove a      | bc      |
        | remove a      | x after a     | xbc     | bc        | xbc           |
        | remove a      | clear()       |         |
        | x after a     | x after a     | axxbc   |
        | x after a     | clear()       | x       |           |               |
        | clear()       | clear()       |         |
        ",
    );
}

fn node(tree: &Handle<'_, Tree>, letter: char) -> Option<Place> {
    tree.walk().find(|(.., value)| is(letter, value)).map(|(_, node, _)| *node)
}

fn push(tree: &mut Handle<'_, Tree>, letter: char, parent: Option<&Place>) {
    let node = tree.push(parent);
    tree.get_mut(&node).unwrap().set(letter);
}

/// Moves a letter below another one, if the tree has both.
fn below(tree: &mut Handle<'_, Tree>, letter: char, parent: char) {
    if let (Some(node), Some(parent)) = (node(tree, letter), node(tree, parent)) {
        tree.move_to(&node, Some(&parent), 0);
    }
}

#[test]
fn trees_of_letters() {
    let table = Table::<Causal<Tree>> {
        words: &[
            ("xyz", &|tree| "xyz".chars().for_each(|letter| push(tree, letter, None))),
            ("x below y", &|tree| below(tree, 'x', 'y')),
            ("y below x", &|tree| below(tree, 'y', 'x')),
            ("x below z", &|tree| below(tree, 'x', 'z')),
            ("remove y", &|tree| _ = node(tree, 'y').map(|node| tree.remove(&node))),
            ("y := Y", &|tree| _ = node(tree, 'y').map(|node| tree.get_mut(&node).unwrap().set('Y'))),
            ("a in y", &|tree| _ = node(tree, 'y').map(|node| push(tree, 'a', Some(&node)))),
        ],
        read: &|tree| {
            let (mut text, mut last) = (String::new(), 0_usize);
            for (depth, node, value) in tree.walk() {
                assert_eq!(tree.parent(node).is_some(), depth > 0);
                text += &")".repeat(last.saturating_sub(depth));
                text += if depth > last { "(" } else { "" };
                text.extend(value.get());
                last = depth;
            }
            text + &")".repeat(last)
        },
    };
    table.pairs(
        "xyz",
        "
        | one does       | another does   | at once  | one first | another first |
        | x below y at 3 | x below y at 3 | y(x)z    |
        | x below y at 3 | y below x at 4 | y(x)z    | y(x)z     | x(y)z         |
        | x below y at 3 | x below z at 4 | yz(x)    | yz(x)     | y(x)z         |
        | x below y at 3 | remove y at 5  | z        | z         | xz            |
        | x below y at 3 | y := Y         | Y(x)z    |
        | y below x at 4 | y below x at 4 | x(y)z    |
        | y below x at 4 | x below z at 4 | z(x(y))  |
        | y below x at 4 | remove y at 5  | xz       |
        | y below x at 4 | y := Y         | x(Y)z    |
        | x below z at 4 | x below z at 4 | yz(x)    |
        | x below z at 4 | remove y at 5  | z(x)     |
        | x below z at 4 | y := Y         | Yz(x)    |
        | remove y at 5  | remove y at 5  | xz       |
        | remove y at 5  | y := Y         | xz       |
        | y := Y         | y := Y         | xYz      |
        ",
    );
    table.pairs(
        "xyz",
        "
        | one does       | another does   | at once  | one first | another first |
        | y below x at 4 | y below x at 4 | x(y)z    |
        | y below x at 4 | a in y         | x(y(a))z |
        | y below x at 4 | remove y       | x(y)z    | xz        | xz            |
        | remove y       | remove y       | xz       |
        | remove y       | a in y         | xz       |
        | a in y         | a in y         | xy(aa)z  |
        ",
    );
}
