//! Texts and lists.

use rejoin::{Causal, Counter, Crdt, List, ListOf, MovableTree, Place, Replica, RichText, Text};

use super::{Row, each, row, times, writer};
use crate::cost::measured;

/// A text into which each number has put a word.
fn text_of(order: &[u64]) -> Replica<Text> {
    let mut text = writer::<Text>(0);
    for n in order {
        text.edit_at(0, |text| text.insert(*n as usize % (text.len() + 1), "tea "));
    }
    text
}

/// A text in which each word has a mark of its own, and one that it shares with the word after it.
fn note_of(order: &[u64]) -> Replica<RichText<u64, bool>> {
    let mut note = writer::<RichText<u64, bool>>(0);
    note.edit_at(0, |note| order.iter().for_each(|_| note.push("tea ")));
    for n in order {
        let at = 4 * *n as usize;
        note.edit_at(0, |note| {
            note.mark(at..at + 4, *n, true);
            note.mark(at..(at + 8).min(note.text().len()), u64::MAX, n % 2 == 0);
        });
    }
    note
}

pub const ROWS: &[Row] = &[
    each("Edit<Text>::insert remove replace", "n times", |order| {
        let mut text = text_of(order);
        times(order, |n| {
            text.edit_at(0, |text| {
                let at = 4 * n as usize;
                text.insert(at, "milk");
                text.remove(at..at + 2);
                text.replace(at..at + 2, "in");
            })
        });
    }),
    each("Edit<Text>::try_insert try_remove try_replace, Text::get", "n times", |order| {
        let mut text = text_of(order);
        times(order, |n| {
            let at = 4 * n as usize;
            text.edit_at(0, |text| {
                assert!(text.try_insert(at, "milk") && text.try_remove(at..at + 2));
                (text.try_replace(at..at + 2, "in"), text.get(at..at + 2))
            })
        });
    }),
    each("Edit<Text>::push clear", "", |order| {
        let mut text = text_of(order);
        measured(|| {
            text.edit_at(0, |text| {
                order.iter().for_each(|_| text.push("milk"));
                text.clear();
            })
        });
    }),
    row("Text::at_utf16 to_utf16 chars len_utf16 parts eq fmt", "", |order| {
        let [a, b] = [0, 1].map(|_| text_of(order));
        let len = a.len_utf16();
        measured(|| {
            (
                a.at_utf16(len),
                a.to_utf16(a.len()),
                a.chars().count(),
                a.parts().count(),
                *a == *b,
                format!("{:?}", *a),
            )
        });
    }),
    row("Causal::writers", "n words", |order| {
        let text = text_of(order);
        measured(|| text.writers(|text| Some(text)).len());
    }),
    row("Text::slice len is_empty, Causal::anchor anchor_before position", "n times", |order| {
        let text = text_of(order);
        times(order, |n| {
            let [after, before] = [
                text.anchor(|text| Some(text), n as usize).expect("a place"),
                text.anchor_before(|text| Some(text), n as usize).expect("a place"),
            ];
            let at = text.position(|text| Some(text), &after).expect("a position");
            assert_eq!(text.position(|text| Some(text), &before), Some(at));
            (text.slice(at..at + 4), text.len(), text.is_empty())
        });
    })
    // Smaller texts do not fill the leaves, which are searched one element after the other.
    .at(4_096),
    row("Edit<RichText>::insert push remove replace mark mark_exactly unmark clear", "n times", |order| {
        let mut note = note_of(order);
        times(order, |n| {
            note.edit_at(0, |note| {
                let at = 4 * n as usize;
                note.insert(at, "milk");
                note.remove(at..at + 2);
                note.replace(at..at + 2, "tea ");
                note.mark(at..at + 4, n, false);
                note.mark_exactly(at..at + 4, n, true);
                note.unmark(at..at + 4, n);
            })
        });
        note.edit_at(0, |note| {
            note.push("milk");
            note.clear();
        });
    }),
    row(
        "Edit<RichText>::try_insert try_remove try_replace try_mark try_mark_exactly try_unmark",
        "n times",
        |order| {
            let mut note = note_of(order);
            times(order, |n| {
                let at = 4 * n as usize;
                note.edit_at(0, |note| {
                    assert!(note.try_insert(at, "milk") && note.try_remove(at..at + 2));
                    assert!(note.try_replace(at..at + 2, "tea ") && note.try_mark(at..at + 4, n, false));
                    assert!(note.try_mark_exactly(at..at + 4, n, true) && note.try_unmark(at..at + 4, n));
                })
            });
        },
    ),
    row("Edit<RichText>::mark", "n words, one name", |order| {
        let mut note = writer::<RichText<u64, bool>>(0);
        note.edit_at(0, |note| order.iter().for_each(|_| note.push("tea ")));
        times(order, |n| note.edit_at(0, |note| note.mark(4 * n as usize..4 * n as usize + 3, 0_u64, true)));
    }),
    row(
        "Causal::spans, Edit<RichText>::spans, RichText::text eq fmt",
        "n marks of one name, and n of others",
        |order| {
            let [mut a, b] = [0, 1].map(|_| note_of(order));
            measured(|| a.edit_at(0, |note| note.spans().count()));
            measured(|| {
                let spans = a.spans(|note| Some(note)).count();
                (spans, a.text().len(), *a == *b, format!("{:?}", **a))
            });
        },
    ),
    row("Causal::apply", "a text, by n replicas at one place", |order| {
        let deltas: Vec<_> =
            order.iter().map(|n| writer::<Text>(*n).edit_at(0, |text| text.push("tea")).delta).collect();
        let mut all = Causal::<Text>::default();
        measured(|| deltas.into_iter().for_each(|delta| _ = all.apply(delta)));
    }),
    each("Edit<List>::insert insert_all remove remove_range, List::get len is_empty", "n times", |order| {
        let mut list = writer::<List<u64>>(0);
        list.edit_at(0, |list| list.extend(order.iter().copied()));
        times(order, |n| {
            list.edit_at(0, |list| {
                let at = n as usize;
                list.insert(at, n);
                list.insert_all(at, [n, n]);
                list.remove(at);
                list.remove_range(at..at + 1);
                (list.get(at).copied(), list.len(), list.is_empty())
            })
        });
    }),
    each("Edit<List>::try_insert try_insert_all try_remove try_remove_range", "n times", |order| {
        let mut list = writer::<List<u64>>(0);
        list.edit_at(0, |list| list.extend(order.iter().copied()));
        times(order, |n| {
            let at = n as usize;
            list.edit_at(0, |list| {
                assert!(list.try_insert(at, n) && list.try_insert_all(at, [n, n]));
                assert!(list.try_remove(at) && list.try_remove_range(at..at + 1));
            })
        });
    }),
    row("Edit<List>::push extend clear, List::iter eq fmt", "", |order| {
        let [mut a, b] = [0, 1].map(|_| {
            let mut list = writer::<List<u64>>(0);
            list.edit_at(0, |list| list.extend(order.iter().copied()));
            list
        });
        measured(|| {
            assert_eq!(*a, *b);
            a.edit_at(0, |list| {
                order.iter().for_each(|n| list.push(*n));
                let sum = (list.iter().sum::<u64>(), format!("{:?}", **list));
                list.clear();
                sum
            })
        });
    }),
    row(
        "Edit<ListOf>::push item_mut into_item_mut retain clear, ListOf::item iter places eq fmt",
        "",
        |order| {
            let [mut a, b] = [0, 1].map(|_| {
                let mut list = writer::<ListOf<Counter>>(0);
                order.iter().for_each(|n| _ = list.edit_at(0, |list| list.push().add(*n as i64)));
                list
            });
            let places: Vec<Place> = a.places().copied().collect();
            measured(|| {
                assert_eq!(*a, *b);
                a.edit_at(0, |list| {
                    for place in &places {
                        list.item_mut(place).expect("an item").add(1);
                        assert!(list.item(place).is_some());
                    }
                    let sum = (list.iter().map(Counter::get).sum::<i128>(), format!("{:?}", **list));
                    list.retain(|count| count.get() % 2 == 0);
                    list.clear();
                    sum
                })
            });
        },
    ),
    each(
        "Edit<ListOf>::insert try_insert get_mut try_move_to remove try_remove, ListOf::get place index_of len is_empty",
        "n times",
        |order| {
            let mut list = writer::<ListOf<Counter>>(0);
            order.iter().for_each(|n| _ = list.edit_at(0, |list| list.push().add(*n as i64)));
            times(order, |n| {
                list.edit_at(0, |list| {
                    let (at, middle) = (n as usize, list.len() / 2);
                    list.insert(at).add(1);
                    list.get_mut(at).expect("an item").add(1);
                    assert!(
                        list.try_insert(middle).is_some()
                            && list.try_move_to(at, middle)
                            && list.try_remove(at)
                    );
                    list.remove(middle);
                    let place = list.place(at).expect("an item");
                    (list.index_of(place), list.get(at).map(Counter::get), list.is_empty())
                })
            });
        },
    ),
    each("Edit<ListOf>::move_to", "n items, one after the other", |order| {
        let mut list = writer::<ListOf<Counter>>(0);
        order.iter().for_each(|n| _ = list.edit_at(0, |list| list.push().add(*n as i64)));
        measured(|| list.edit_at(0, |list| order.iter().for_each(|_| list.move_to(1, 0))));
    }),
    row(
        "Edit<MovableTree>::push get_mut clear, MovableTree::get walk eq fmt",
        "a deep one and a flat one",
        |order| {
            let [mut a, b] = [0, 1].map(|_| {
                let (mut tree, mut last) = (writer::<MovableTree<Counter>>(0), None);
                for n in order {
                    let node = tree.edit_at(0, |tree| {
                        let node = tree.push(last.as_ref());
                        tree.get_mut(&node).expect("a node").add(*n as i64);
                        node
                    });
                    last = Some(node.value).filter(|_| n % 2 == 0).or(last);
                }
                tree
            });
            measured(|| {
                assert_eq!(*a, *b);
                a.edit_at(0, |tree| {
                    let all: Vec<_> =
                        tree.walk().map(|(depth, node, _)| (depth, tree.get(node).is_some())).collect();
                    let text = format!("{:?}", **tree);
                    tree.clear();
                    (all, text)
                })
            });
        },
    ),
    each(
        "Edit<MovableTree>::insert try_insert move_to try_move_to remove, MovableTree::parent index_of children len is_empty",
        "n times",
        |order| {
            let mut tree = writer::<MovableTree<Counter>>(0);
            let nodes: Vec<Place> =
                order.iter().map(|_| tree.edit_at(0, |tree| tree.push(None)).value).collect();
            times(order, |n| {
                tree.edit_at(0, |tree| {
                    let (at, node) = (n as usize, &nodes[n as usize]);
                    let new = tree.insert(None, at);
                    assert!(tree.try_insert(Some(&new), 0).is_some() && tree.move_to(&new, Some(node), 0));
                    assert!(
                        tree.try_move_to(node, None, at)
                            && tree.parent(&new) == Some(node)
                            && tree.remove(&new)
                    );
                    (tree.index_of(node), tree.children(None).nth(at).copied(), tree.len(), tree.is_empty())
                })
            });
        },
    ),
    row("Place::fmt serialize deserialize", "n in one list", |order| {
        let mut list = writer::<ListOf<Counter>>(0);
        order.iter().for_each(|n| _ = list.edit_at(0, |list| list.push().add(*n as i64)));
        let places: Vec<Place> = list.places().copied().collect();
        measured(|| {
            let json = serde_json::to_vec(&places).expect("places");
            (format!("{places:?}"), serde_json::from_slice::<Vec<Place>>(&json).expect("places"))
        });
    }),
];
