//! The tree against `BTreeMap`.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use proptest::prelude::*;

use super::SortedMap;
use super::node::Node;

/// A value that makes nodes small, so that few entries make a deep tree.
type Wide = [i32; 24];

/// Returns the depth of a node, and the bytes that it has allocated.
fn assert_invariants<K, V>(node: &Node<K, V>, is_root: bool) -> (usize, usize) {
    assert!(node.entries().len() <= Node::<K, V>::MAX);
    assert!(!node.entries().is_empty() || is_root && node.children().is_empty());
    let (len, branch) = match node {
        Node::Leaf(entries) => return (1, entries.capacity() * size_of::<(K, V)>()),
        Node::Branch(len, branch) => (*len, branch),
    };
    assert_eq!(branch.children.len(), branch.entries.len() + 1);
    assert_eq!(len, branch.entries.len() + branch.children.iter().map(Node::len).sum::<usize>());
    let below: Vec<_> = branch.children.iter().map(|child| assert_invariants(child, false)).collect();
    assert!(below.iter().all(|(depth, _)| *depth == below[0].0));
    let own = size_of_val(&**branch)
        + branch.entries.capacity() * size_of::<(K, V)>()
        + branch.children.capacity() * size_of_val(node);
    (below[0].0 + 1, own + below.iter().map(|(_, bytes)| bytes).sum::<usize>())
}

#[test]
fn a_tree_that_is_built_at_once_takes_no_more_than_was_charged() {
    for len in (0..320).chain([4_912, 4_913, 4_914]) {
        let map = SortedMap::from_sorted((0..len).map(|key| (key, Wide::default())).collect());
        assert!(assert_invariants(&map.root, true).1 as u64 <= SortedMap::<usize, Wide>::bytes_of(len));
        assert!(map.iter().map(|(key, _)| *key).eq(0..len));
    }
}

#[test]
fn keys_that_arrive_in_order_fill_the_nodes() {
    assert_eq!(size_of::<SortedMap<u64, u64>>(), size_of::<Vec<u64>>());
    for sign in [1, -1] {
        let mut map = SortedMap::default();
        (0..10_000_i64).for_each(|n| _ = map.insert(sign * n, [n; 5]));
        assert!(assert_invariants(&map.root, true).1 < 10_000 * 48 * 11 / 10);
    }
}

#[test]
fn a_search_near_the_last_write_takes_two_comparisons_in_each_branch() {
    let mut map = SortedMap::from_sorted((0..30_000).map(|key| (key, ())).collect());
    let comparisons = |map: &SortedMap<i32, ()>| {
        let mut count = 0;
        map.partition_point(|key| {
            count += 1;
            *key < 29_000
        });
        count
    };
    let before = comparisons(&map);
    map.insert(29_000, ());
    // There are two branches on the way, and a leaf takes up to 11.
    assert!(comparisons(&map) <= 2 * 2 + 11 && comparisons(&map) < before);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..crate::proptest_config() })]

    /// Each step inserts or removes a row of keys, upwards or downwards, and reads a range.
    #[test]
    fn behaves_as_a_b_tree_map(
        first in prop::collection::vec(0..2_000, 0..600),
        steps in prop::collection::vec((any::<bool>(), -200..2_200, -3..=3, 0..300), 0..40),
    ) {
        let first = first.into_iter().map(|key: i32| (key, [key; 24]));
        let (mut map, mut model): (SortedMap<_, Wide>, BTreeMap<_, _>) = (first.clone().collect(), first.collect());
        for (inserts, start, step, len) in steps {
            for key in (0..len).map(|n| start + n * step) {
                if inserts {
                    prop_assert_eq!(map.insert(key, [len; 24]), model.insert(key, [len; 24]));
                } else {
                    prop_assert_eq!(map.remove(&key), model.remove(&key));
                }
            }
            assert_invariants(&map.root, true);
            prop_assert_eq!((map.len(), map.get(&len)), (model.len(), model.get(&len)));
            prop_assert_eq!(map.partition_point(|key| *key < start), model.range(..start).count());
            let (mut ours, mut theirs) = (map.range(start..=start + 3 * len), model.range(start..=start + 3 * len));
            for n in [0, 0, 1, 20, 3, 90, 0] {
                prop_assert_eq!(ours.nth(n), theirs.nth(n));
                prop_assert_eq!(ours.nth_back(n), theirs.nth_back(n));
                prop_assert_eq!(ours.len(), theirs.clone().count());
            }
            prop_assert!(ours.clone().eq(theirs.clone()) && ours.rev().eq(theirs.rev()));
        }
        let keep = |key: &i32, value: &mut Wide| {
            value[0] += 1;
            key % 3 == 0 || key / 500 == 1
        };
        map.retain(keep);
        model.retain(keep);
        assert_invariants(&map.root, true);
        let mut keys = model.keys();
        map.for_each_mut(|key, _| assert_eq!(Some(key), keys.next()));
        prop_assert!(keys.next().is_none() && map.into_entries().eq(model));
    }
}
