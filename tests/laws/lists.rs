//! Lists and trees with items that are moved. Whatever happens to their order, each item is present
//! exactly once.

use rejoin::laws::{Hand, Known, Subject};
use rejoin::*;

use super::subject::subjects;

subjects! {
    list_of: Causal<ListOf<LwwRegister<u8>>>, reads Vec<u8>, does Do { Push(u8), Move, Remove(u8), Clear }
    all [Push(1), Push(2), Move, Remove(1), Clear]
    write |list, what| match *what {
        Push(x) => list.push().set(x),
        Move => if !list.is_empty() { list.move_to(0, list.len() - 1) },
        Remove(x) => list.retain(|value| value.get() != Some(&x)),
        Clear => list.clear(),
    };
    read |list| {
        let mut values: Vec<u8> = list.iter().filter_map(|value| value.get().copied()).collect();
        values.sort_unstable();
        values
    };
    specify |known| (1..=2).flat_map(|x| {
        known.live(|m| *m == Push(x), |_, later| *later == Remove(x) || *later == Clear).map(|_| x).collect::<Vec<_>>()
    }).collect();

    tree: Causal<MovableTree<LwwRegister<u8>>>, reads Vec<u8>, does Do { Push(u8), Sink, Rise }
    all [Push(1), Push(2), Sink, Rise]
    write |tree, what| {
        let top: Vec<Place> = tree.children(None).copied().collect();
        match (*what, top.first(), top.last()) {
            (Push(x), ..) => {
                let node = tree.push(None);
                tree.get_mut(&node).unwrap().set(x);
            }
            (Sink, Some(first), Some(last)) => _ = tree.move_to(first, Some(last), 0),
            (Rise, Some(first), Some(last)) => _ = tree.move_to(last, Some(first), 0),
            _ => {}
        }
    };
    read |tree| {
        let mut values: Vec<u8> = tree.walk().filter_map(|(.., value)| value.get().copied()).collect();
        values.sort_unstable();
        values
    };
    specify |known| (1..=2).flat_map(|x| {
        known.live(|m| *m == Push(x), |_, _| false).map(|_| x).collect::<Vec<_>>()
    }).collect();
}
