//! Memory, and allocations as a measure of the work of one operation.

use allocation_counter::measure;

use super::*;

#[test]
fn a_failed_transaction_costs_what_it_has_written() {
    let (mut list, mut tree) = (replica::<Rows>(1), replica::<Tree>(1));
    list.edit_at(0, |list| (0..5_000).for_each(|n| list.push().set(n)));
    let nodes: Vec<_> = tree.edit_at(0, |tree| (0..5_000).map(|_| tree.push(None)).collect()).value;
    let mut fail = || {
        let list = list.try_edit_at(1, |list| {
            list.insert(7).set(0);
            list.move_to(8, 4_000);
            list.remove(9);
            Err::<(), ()>(())
        });
        let tree = tree.try_edit_at(1, |tree| {
            let new = tree.push(Some(&nodes[7]));
            assert!(tree.move_to(&nodes[8], Some(&new), 0) && tree.remove(&nodes[7]));
            Err::<(), ()>(())
        });
        assert!(list.is_err() && tree.is_err());
    };
    // The first one may make vectors grow.
    fail();
    let memory = measure(fail);
    assert!(memory.bytes_total < 20_000, "{memory:?}");
}

#[test]
fn an_item_does_not_get_slower_with_each_undo() {
    let mut user = User::<Rows>::new(1);
    user.undo.edit_at(&mut user.replica, 0, |list| _ = list.push());
    let mut hundred = || {
        let round =
            |_| assert!(user.undo.undo(&mut user.replica).and(user.undo.redo(&mut user.replica)).is_some());
        measure(|| (0..100).for_each(round)).bytes_total
    };
    let bytes: Vec<u64> = (0..8).map(|_| hundred()).collect();
    assert!(bytes[7] < 2 * bytes[0], "{bytes:?}");
}

#[test]
fn short_lists_and_moves_take_little_memory() {
    let kept = |write: &mut dyn FnMut()| measure(write).bytes_current / 1_000;
    let mut lists = replica::<Map<u32, Rows>>(1);
    let short =
        kept(&mut || (0..1_000).for_each(|n| _ = lists.edit_at(0, |lists| _ = lists.entry(n).push())));
    let (mut list, mut tree) = (replica::<Rows>(1), replica::<Tree>(1));
    let item = kept(&mut || (0..1_000).for_each(|_| _ = list.edit_at(0, |list| _ = list.push())));
    let moved = kept(&mut || (0..1_000).for_each(|n| _ = list.edit_at(0, |list| list.move_to(n % 10, 0))));
    let node = kept(&mut || (0..1_000).for_each(|_| _ = tree.edit_at(0, |tree| tree.push(None))));
    assert!(short < 1_600 && item < 250 && moved < 250 && node < 400, "{short} {item} {moved} {node}");
}
