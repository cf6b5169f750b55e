//! Single cases of lists and trees: conflicts, undo, settling and tokens.

use super::*;

const DAY: u64 = 24 * 3_600_000;

fn rows(n: u32) -> Replica<Rows> {
    let mut list = replica::<Rows>(1);
    list.edit_at(0, |list| (0..n).for_each(|n| list.push().set(n)));
    list
}

fn values(list: &Rows) -> Vec<u32> {
    list.iter().filter_map(|row| row.get().copied()).collect()
}

/// Creates a tree from the parent of each node, whose value is its number.
fn tree(parents: &[Option<usize>]) -> (Replica<Tree>, Vec<Place>) {
    let (mut tree, mut nodes) = (replica::<Tree>(1), Vec::<Place>::new());
    tree.edit_at(0, |tree| {
        for (n, parent) in (0..).zip(parents) {
            nodes.push(tree.push(parent.map(|parent| &nodes[parent])));
            tree.get_mut(nodes.last().unwrap()).unwrap().set(n);
        }
    });
    (tree, nodes)
}

fn show(tree: &Tree) -> String {
    let nodes = tree.walk().map(|(depth, _, n)| format!("{}{}", "/".repeat(depth), n.get().unwrap()));
    nodes.collect::<Vec<_>>().join(" ")
}

fn copy<S: DotStore + 'static>(id: u128, other: &Replica<S>) -> Replica<S> {
    let mut copy = replica::<S>(id);
    copy.join_ref(other.state());
    copy
}

fn settle<S: DotStore + 'static>(replica: &mut Replica<S>) {
    replica.settle(&replica.version().clone());
}

#[test]
fn a_paragraph_exists_while_it_is_empty() {
    let mut page = replica::<ListOf<Text>>(1);
    page.edit_at(0, |page| ["a", "second"].map(|text| page.push().push(text)));
    page.edit_at(1, |page| page.get_mut(0).unwrap().remove(0..1));
    page.edit_at(2, |page| _ = page.push());
    settle(&mut page);
    assert!(page.iter().eq(&["", "second", ""]));
}

#[test]
fn a_subtree_that_was_moved_to_safety_stays() {
    let (mut ada, nodes) = tree(&[None, Some(0), Some(1), None]);
    let mut ben = copy(2, &ada);
    let removal = ada.edit_at(1, |tree| tree.remove(&nodes[0])).delta;
    ben.edit_at(2, |tree| tree.move_to(&nodes[1], Some(&nodes[3]), 0));
    ben.apply(removal);
    // The removal is stable, and the move is not.
    ben.settle(ada.version());
    ada.join_ref(ben.state());
    assert_eq!(show(&ada), "3 /1 //2");
}

#[test]
fn an_undo_leaves_the_later_move_of_another_user() {
    let ((mut ada, nodes), mut undo) = (tree(&[None, Some(0)]), UndoLog::new());
    undo.edit_at(&mut ada, 1_000, |tree| tree.move_to(&nodes[1], None, 1));
    ada.apply(copy(2, &ada).edit_at(2_000, |tree| tree.move_to(&nodes[0], Some(&nodes[1]), 0)).delta);
    assert_eq!((undo.undo(&mut ada).unwrap().blocked, &*show(&ada)), (1, "1 /0"));

    // Also if that arrives after the undo, or was made while the item was being removed.
    let mut ada = rows(4);
    let mut undo = UndoLog::new().with_window(0);
    undo.edit_at(&mut ada, 1_000, |list| list.move_to(0, 1));
    let later = copy(2, &ada).edit_at(2_000, |list| list.move_to(1, 3)).delta;
    undo.undo(&mut ada);
    ada.apply(later);
    assert_eq!(values(&ada), [1, 2, 3, 0]);
    let later = copy(3, &ada).edit_at(4_000, |list| list.move_to(0, 2)).delta;
    undo.edit_at(&mut ada, 3_000, |list| list.remove(0));
    ada.apply(later);
    undo.undo(&mut ada);
    assert_eq!(values(&ada), [2, 3, 1, 0]);
}

/// Ben's move is the later one by its time, or only because he has seen Ada's.
#[test]
fn an_undo_leaves_a_later_move_that_has_not_arrived() {
    for (now, is_circle) in [(2_000, false), (0, false), (2_000, true), (0, true)] {
        let ((mut ada, nodes), mut undo) = (tree(&[None, Some(0), None, None]), UndoLog::new());
        undo.edit_at(&mut ada, 1_000, |tree| tree.move_to(&nodes[1], None, 0));
        let [node, parent] = if is_circle { [0, 1] } else { [1, 2] }.map(|n| nodes[n]);
        let later = copy(0, &ada).edit_at(now, |tree| tree.move_to(&node, Some(&parent), 0)).delta;
        ada.edit_at(3_000, |tree| tree.move_to(&nodes[3], None, 3));
        undo.undo(&mut ada);
        ada.apply(later);
        assert_eq!(show(&ada), if is_circle { "1 /0 2 3" } else { "0 2 /1 3" });
    }
    for (now, removes) in [(2_000, false), (0, false), (2_000, true), (0, true)] {
        let (mut ada, mut undo) = (rows(4), UndoLog::new().with_window(0));
        undo.edit_at(&mut ada, 1_000, |list| list.move_to(0, 1));
        let later = copy(0, &ada).edit_at(now, |list| list.move_to(1, 3)).delta;
        if removes {
            undo.edit_at(&mut ada, 3_000, |list| list.remove(1));
        }
        (undo.undo(&mut ada), undo.redo(&mut ada), undo.undo(&mut ada)).2.unwrap();
        ada.apply(later);
        assert_eq!(values(&ada), [1, 2, 3, 0]);
    }
}

#[test]
fn a_user_can_choose_to_undo_a_move_over_that_of_another() {
    let (mut ada, mut undo) = (rows(3), UndoLog::new().undo_over_others());
    undo.edit_at(&mut ada, 1, |list| list.move_to(0, 1));
    ada.apply(copy(2, &ada).edit_at(2, |list| list.move_to(1, 2)).delta);
    undo.undo(&mut ada);
    assert_eq!(values(&ada), [0, 1, 2]);
    undo.redo(&mut ada);
    assert_eq!(values(&ada), [1, 2, 0]);
}

#[test]
fn a_restored_item_waits_for_its_neighbour() {
    let (mut ada, mut undo) = (rows(1), UndoLog::new());
    let mut ben = copy(2, &ada);
    ben.apply(undo.edit_at(&mut ada, 1, |list| list.remove(0)).delta);
    let neighbour = ada.edit_at(2, |list| list.push().set(1)).delta;
    ben.apply(undo.undo(&mut ada).unwrap().delta);
    assert!(ben.is_empty());
    ben.apply(neighbour);
    assert_eq!((ben.len(), ben.state()), (2, ada.state()));
}

#[test]
fn two_users_who_undo_end_where_both_were() {
    let writes: [fn(&mut Handle<'_, Rows>, usize); 2] =
        [|list, to| list.move_to(3, to), |list, _| list.remove(3)];
    for write in writes {
        let mut ada = rows(4);
        ada.edit_at(1, |list| list.move_to(0, 3));
        let mut ben = copy(2, &ada);
        for (user, to) in [(&mut ada, 1), (&mut ben, 2)] {
            let mut undo = UndoLog::new();
            undo.edit_at(user, 2, |list| write(list, to));
            undo.undo(user);
        }
        ada.join_ref(ben.state());
        assert_eq!(values(&ada), [1, 2, 3, 0]);
    }
}

#[test]
fn an_item_that_a_write_has_brought_back_stays_where_it_was() {
    let mut ada = rows(3);
    ada.edit_at(1, |list| list.move_to(1, 2));
    let write = copy(2, &ada).edit_at(2, |list| list.get_mut(2).unwrap().set(7)).delta;
    ada.edit_at(2, |list| list.remove(2));
    ada.apply(write);
    let (mut early, horizon) = (copy(3, &ada), ada.version().clone());
    early.settle(&horizon);
    assert_eq!(values(&early), [0, 2, 7]);
    // One replica settles before these writes, and the other one after them.
    early.apply(ada.edit_at(3, |list| list.insert(2).set(8)).delta);
    early.apply(ada.edit_at(4, |list| list.get_mut(3).unwrap().clear()).delta);
    ada.settle(&horizon);
    assert_eq!((ada.state(), values(&ada), ada.len()), (early.state(), vec![0, 2, 8], 4));
}

/// Two users restore an item at different places. The later life ends, and is settled on one replica.
#[test]
fn a_write_brings_an_item_back_at_one_place_whatever_was_settled() {
    let mut ada = rows(3);
    let (mut ben, mut logs) = (copy(2, &ada), [UndoLog::new(), UndoLog::new()]);
    ben.edit_at(1, |list| list.move_to(0, 2));
    logs[0].edit_at(&mut ada, 2, |list| list.remove(0));
    logs[1].edit_at(&mut ben, 2, |list| list.remove(2));
    logs[0].undo(&mut ada);
    logs[1].undo(&mut ben);
    ben.edit_at(3, |list| list.remove(2));
    let horizon = ben.version().clone();
    ada.join_ref(ben.state());
    let mut eve = copy(3, &ada);
    let write = ada.edit_at(4, |list| list.get_mut(0).unwrap().set(7)).delta;
    let removal = eve.edit_at(4, |list| list.remove(0)).delta;
    eve.settle(&horizon);
    eve.apply(write);
    ada.apply(removal);
    assert_eq!((values(&eve), eve.len()), (values(&ada), 3));
}

#[test]
fn settling_drops_removed_items_and_their_key() {
    let mut board = replica::<Map<String, Rows>>(1);
    board.edit_at(0, |board| (0..100).for_each(|n| board.entry("to do".into()).push().set(n)));
    board.edit_at(1, |board| (0..100).for_each(|n| board.entry("to do".into()).move_to(n, 99 - n)));
    board.edit_at(2, |board| board.remove("to do"));
    assert!(board.is_empty());
    settle(&mut board);
    assert!(DotStore::is_empty(&**board));
}

#[test]
fn settling_drops_a_removed_tree_and_its_key() {
    let mut ada = replica::<Map<u8, Tree>>(1);
    ada.edit_at(9_000, |trees| trees.entry(1).push(None));
    ada.edit_at(9_000, |trees| trees.remove(&1));
    let (mut ben, horizon) = (copy(2, &ada), ada.version().clone());
    ada.settle(&horizon);
    assert!(DotStore::is_empty(&**ada));
    // The clock has gone back, and Ben still has the earlier moves.
    let mut eve = copy(3, &ada);
    ben.apply(eve.edit_at(5, |trees| trees.entry(1).push(None)).delta);
    ben.settle(&horizon);
    assert_eq!(ben.state(), eve.state());
}

#[test]
fn a_queue_does_not_grow() {
    let size = |items: u32| {
        let mut queue = rows(3);
        for n in 0..items {
            queue.edit_at(0, |queue| (queue.push().set(0), queue.remove(0)));
            (n % 7 == 0).then(|| settle(&mut queue));
        }
        settle(&mut queue);
        queue.state().encode().len()
    };
    assert!(size(1_000) < size(100) + 10);
}

#[test]
fn settling_drops_earlier_moves() {
    let (mut tree, nodes) = tree(&[None, None, None]);
    let size = tree.state().encode().len();
    (1..=1_000).for_each(|n| {
        _ = tree.edit_at(n, |tree| tree.move_to(&nodes[2], Some(&nodes[usize::from(n % 2 == 1)]), 0))
    });
    settle(&mut tree);
    assert!(tree.state().encode().len() < size + 20);
}

#[test]
fn the_trash_is_emptied_once_no_undo_log_needs_it() {
    let has_secret = |tree: &Replica<MovableTree<LwwRegister<String>>>| {
        tree.state().encode().windows(6).any(|bytes| bytes == b"secret")
    };
    for is_undoable in [false, true] {
        let (mut tree, mut undo) = (replica::<MovableTree<LwwRegister<String>>>(1), UndoLog::new());
        let top = tree.edit_at(0, |tree| tree.push(None)).value;
        let below = tree.edit_at(0, |tree| tree.push(Some(&top))).value;
        tree.edit_at(0, |tree| tree.get_mut(&below).unwrap().set("secret".into()));
        if is_undoable {
            undo.edit_at(&mut tree, 1, |tree| tree.remove(&top))
        } else {
            tree.edit_at(1, |tree| tree.remove(&top))
        };
        settle(&mut tree);
        assert_eq!(has_secret(&tree), is_undoable);
        UndoLog::new().edit_at(&mut tree, 31 * DAY, |tree| tree.push(None));
        assert_eq!(undo.undo(&mut tree).map(|undone| undone.blocked), is_undoable.then_some(1));
        settle(&mut tree);
        assert!(!has_secret(&tree));
    }
}

#[test]
fn a_tree_that_was_removed_through_an_undo_log_goes_in_the_end() {
    let (mut trees, mut undo) = (replica::<Map<u8, Tree>>(1), UndoLog::new());
    trees.edit_at(0, |trees| trees.entry(1).push(None));
    undo.edit_at(&mut trees, 1, |trees| trees.remove(&1));
    let mut ben = copy(2, &trees);
    ben.apply(undo.edit_at(&mut trees, 31 * DAY, |trees| trees.entry(2).push(None)).delta);
    ben.edit_at(31 * DAY, |trees| trees.remove(&2));
    settle(&mut ben);
    assert!(DotStore::is_empty(&**ben));
}

#[test]
fn an_undo_that_was_made_in_time_survives_the_expiry() {
    for id in [0, 2] {
        let ((mut ada, nodes), mut undo) = (tree(&[None]), UndoLog::new());
        undo.edit_at(&mut ada, 1, |tree| tree.remove(&nodes[0]));
        let (mut ben, horizon) = (copy(id, &ada), ada.version().clone());
        UndoLog::new().edit_at(&mut ben, 31 * DAY, |tree| {
            let node = tree.push(None);
            tree.get_mut(&node).unwrap().set(1);
        });
        ben.settle(&horizon);
        ben.apply(undo.undo(&mut ada).unwrap().delta);
        settle(&mut ben);
        assert_eq!(ben.len(), 2);
    }
}

#[test]
fn the_undo_of_an_insertion_spares_the_node_that_another_user_has_put_below_it() {
    let ((mut ada, nodes), mut undo) = (tree(&[None]), UndoLog::new());
    let folder = undo.edit_at(&mut ada, 1, |tree| tree.push(None)).value;
    let moved = copy(2, &ada).edit_at(2, |tree| tree.move_to(&nodes[0], Some(&folder), 0)).delta;
    undo.undo(&mut ada);
    ada.apply(moved);
    settle(&mut ada);
    assert_eq!(ada.parent(&nodes[0]), Some(&folder));
}

#[test]
fn a_join_drops_the_key_of_a_list_that_the_other_side_has_settled_away() {
    let mut ada = replica::<Map<u8, Rows>>(1);
    ada.edit_at(0, |lists| _ = lists.entry(0).push());
    ada.edit_at(0, |lists| lists.remove(&0));
    let mut ben = copy(2, &ada);
    settle(&mut ada);
    ada.edit_at(1, |lists| _ = lists.entry(1).push());
    ben.edit_at(1, |lists| _ = lists.entry(2).push());
    ben.join_ref(ada.state());
    assert_eq!(Causal::decode(&ben.state().encode()).as_ref(), Ok(ben.state()));
}

#[test]
fn a_join_drops_the_key_of_a_tree_of_texts_that_the_other_side_has_settled_away() {
    let mut ada = replica::<Map<u8, MovableTree<Text>>>(1);
    let node = ada.edit_at(0, |trees| trees.entry(0).push(None)).value;
    ada.edit_at(0, |trees| trees.entry(0).get_mut(&node).unwrap().push("a"));
    ada.edit_at(0, |trees| trees.remove(&0));
    let mut ben = copy(2, &ada);
    settle(&mut ada);
    ada.edit_at(1, |trees| trees.entry(1).push(None));
    ben.edit_at(1, |trees| trees.entry(2).push(None));
    ben.join_ref(ada.state());
    assert_eq!(Causal::decode(&ben.state().encode()).as_ref(), Ok(ben.state()));
}

#[test]
fn a_removal_over_a_token_leaves_what_the_client_has_not_read() {
    let mut list = rows(3);
    let token = list.token(|list| Some(list));
    list.edit_at(1, |list| {
        list.get_mut(1).unwrap().set(7);
        list.push().set(8);
    });
    list.edit_at(2, |list| list.replacing(&token, |list| list.clear()));
    assert_eq!((values(&list), list.len()), (vec![7, 8], 2));

    let (mut tree, nodes) = tree(&[None, Some(0), Some(0), Some(2), None]);
    let token = tree.token(|tree| Some(tree));
    tree.edit_at(1, |tree| tree.get_mut(&nodes[3]).unwrap().set(7));
    tree.edit_at(2, |tree| tree.replacing(&token, |tree| tree.clear()));
    assert_eq!(show(&tree), "0 /2 //7");
}

#[test]
fn checked_forms_write_nothing() {
    let mut list = rows(2);
    let commit = list.edit_at(1, |list| {
        [list.try_insert(3).is_some(), list.try_move_to(2, 0), list.try_move_to(0, 2), list.try_remove(2)]
    });
    assert!(commit.value == [false; 4] && commit.delta.is_empty());
    let (mut tree, nodes) = tree(&[None, None]);
    let commit = tree.edit_at(1, |tree| {
        let node = &nodes[0];
        [
            tree.try_insert(None, 3).is_some(),
            tree.try_move_to(node, None, 2),
            tree.try_move_to(node, Some(&nodes[1]), 1),
        ]
    });
    assert!(commit.value == [false; 3] && commit.delta.is_empty());
}

#[test]
fn a_move_is_one_small_event_however_the_list_has_grown() {
    let mut list = rows(0);
    (0..2_000).for_each(|n| _ = list.edit_at(0, |list| _ = list.insert(n / 2)));
    let moved = list.edit_at(1_700_000_000_000, |list| list.move_to(1_000, 999)).delta;
    assert!(moved.events().dot_count() == 1 && moved.encode().len() < 40);
}

record! {
    #[derive(Debug, PartialEq, Codec)]
    struct Book {
        outline: MovableTree<Text>,
        pages: Map<u8, ListOf<Text>>,
    }
}

fn write_book(book: &mut Handle<'_, Book>, dice: &mut Dice) {
    let nodes: Vec<Place> = book.outline.walk().map(|(_, node, _)| *node).collect();
    let [node, parent] = [(); 2].map(|()| nodes.get(dice.below(nodes.len() + 1)));
    let (at, to) = (dice.below(3), dice.below(3));
    match (dice.below(12), node) {
        (0, Some(node)) => _ = book.outline.remove(node),
        (1, Some(node)) => _ = book.outline.move_to(node, parent, 0),
        (2 | 3, Some(node)) => book.outline.get_mut(node).unwrap().push("ab"),
        (0..=4, _) => _ = book.outline.push(parent),
        (5, _) if at == 0 => _ = book.pages.remove(&0),
        (6, _) => _ = book.pages.entry(0).try_move_to(at, to),
        (7, _) => _ = book.pages.entry(0).try_remove(at),
        (8 | 9, _) => _ = book.pages.entry(0).get_mut(at).map(|mut text| text.push("cd")),
        _ => book.pages.entry(0).push().push("ef"),
    }
}

/// The replicas have no logs, so links compare their states.
#[test]
fn nested_lists_and_trees_of_texts_become_equal_over_links() {
    for seed in seeds() {
        let (mut dice, mut undo) = (Dice::new(seed), UndoLog::new().with_window(0));
        let mut books = [1, 2].map(replica::<Book>);
        for round in 0..6 {
            for now in 100 * round..100 * round + 5 {
                undo.edit_at(&mut books[0], now.into(), |book| write_book(book, &mut dice));
                books[1].edit_at(now.into(), |book| write_book(book, &mut dice));
            }
            (0..dice.below(8)).for_each(|_| _ = undo.undo(&mut books[0]));
            let mut expected = books[0].state().clone();
            expected.join_ref(books[1].state());
            books = books.map(|book| {
                let (identity, state) = book.suspend();
                Replica::resume(identity, state)
            });
            let mut links = [1, 2].map(|n| sync::Link::new(2 * round + n, sync::Config::default()));
            for (now, from) in (0..).step_by(100).zip([0, 1].repeat(15)) {
                while let Some(frame) = links[from].poll_frame(&mut books[from], now) {
                    links[1 - from].handle_frame(&mut books[1 - from], now, &frame).unwrap();
                }
            }
            assert!(books.iter().all(|book| ***book == *expected), "seed {seed}, round {round}");
            books.iter_mut().filter(|_| dice.below(2) == 0).for_each(settle);
        }
        books.iter_mut().for_each(settle);
        assert_eq!(books[0].state(), books[1].state(), "seed {seed}");
    }
}

#[test]
fn an_undo_brings_back_an_entry_that_was_changed_and_removed_in_one_step() {
    let (mut books, mut undo) = (replica::<Map<u8, Tree>>(1), UndoLog::new());
    let node = books.edit_at(0, |books| books.entry(1).push(None)).value;
    undo.edit_at(&mut books, 1, |books| books.entry(1).get_mut(&node).unwrap().set(7));
    undo.edit_at(&mut books, 2, |books| books.remove(&1));
    let mut undo = UndoLog::decode(&undo.encode()).unwrap();
    assert_eq!(undo.undo(&mut books).unwrap().blocked, 0);
    assert_eq!(books.get(&1).unwrap().get(&node).unwrap().get(), None);

    let (mut board, mut undo) = (replica::<Map<u8, Rows>>(1), UndoLog::new());
    board.edit_at(0, |board| (0..3).for_each(|n| board.entry(1).push().set(n)));
    undo.edit_at(&mut board, 1, |board| board.entry(1).move_to(0, 2));
    undo.edit_at(&mut board, 2, |board| board.remove(&1));
    assert_eq!(undo.undo(&mut board).unwrap().blocked, 0);
    assert_eq!(values(board.get(&1).unwrap()), [0, 1, 2]);
}

#[test]
fn moves_in_a_deep_tree_have_the_same_effect_at_once_as_one_by_one() {
    let (mut ada, nodes) = tree(&(0..1_000_usize).map(|n| n.checked_sub(1)).collect::<Vec<_>>());
    let (mut at_once, mut all, mut dice) = (copy(2, &ada), Delta::default(), Dice::new(0));
    // Each writer moves the lower end of the chain, so the tree stays deep and many moves are skipped.
    let start = copy(3, &ada);
    for writer in 4..24 {
        let mut writer = copy(writer, &start);
        for _ in 0..20 {
            let [node, parent] = [(); 2].map(|()| nodes[950 + dice.below(50)]);
            let delta = writer
                .edit_at(writer.id().as_u128().try_into().unwrap(), |tree| {
                    tree.move_to(&node, Some(&parent), 0)
                })
                .delta;
            all.join(delta.clone());
            ada.apply(delta);
        }
    }
    at_once.apply(all);
    assert_eq!(at_once.outline(), ada.outline());
}
