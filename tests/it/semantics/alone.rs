//! A single replica: every type behaves like the plain collection that it replaces.

use std::collections::{BTreeMap, BTreeSet};

use rejoin::kernel::Versioned;
use rejoin::{
    BoundedCounter, Causal, Counter, DwFlag, EwFlag, GCounter, GSet, Highest, Latest, List, ListOf, Lowest,
    LwwMap, LwwRegister, Map, Max, Min, MovableTree, MvRegister, OrSet, Place, PnCounter, Replica, ReplicaId,
    RichText, RwSet, Text, TtlMap, TwoPhaseSet,
};

use super::exchange::Subject;

const X: char = 'x';
const Y: char = 'y';

/// A write to a type, and the same write to the plain collection.
type Deed<'t, T, M> =
    (&'t dyn Fn(&mut rejoin::kernel::Handle<'_, <T as std::ops::Deref>::Target>), &'t dyn Fn(&mut M));

/// Makes four of the writes in every possible combination: as four transactions, whose deltas a
/// second replica applies, and as a single transaction.
fn alone<T: Subject, M: Default>(deeds: &[Deed<'_, T, M>], assert_alike: &dyn Fn(&T, &M)) {
    for way in 0..deeds.len().pow(4) {
        let sequence = || (0..4).map(|n| &deeds[way / deeds.len().pow(n) % deeds.len()]);
        let (mut writer, mut follower) =
            (Replica::<T::Target>::with_id(ReplicaId::from_u128(1)), T::default());
        let mut model = M::default();
        for (write, write_model) in sequence() {
            follower.apply(writer.edit_at(1, write).delta);
            write_model(&mut model);
            assert_alike(&writer, &model);
            assert_eq!(follower, *writer.state());
        }
        let mut at_once = Replica::<T::Target>::with_id(ReplicaId::from_u128(1));
        at_once.edit_at(1, |handle| sequence().for_each(|(write, _)| write(handle)));
        assert_alike(&at_once, &model);
    }
}

#[test]
fn sets_are_as_a_set() {
    alone::<Versioned<GSet<char>>, BTreeSet<char>>(
        &[
            (&|set| _ = set.insert(X), &|model| _ = model.insert(X)),
            (&|set| _ = set.insert(Y), &|model| _ = model.insert(Y)),
            (&|set| set.extend([X, Y]), &|model| model.extend([X, Y])),
        ],
        &|set, model| {
            assert!(set.iter().eq(model));
            assert_eq!(**set, *model);
            assert_eq!((set.len(), set.is_empty()), (model.len(), model.is_empty()));
            assert_eq!([X, Y].map(|x| set.contains(&x)), [X, Y].map(|x| model.contains(&x)));
        },
    );
    alone::<Causal<OrSet<char>>, BTreeSet<char>>(
        &[
            (&|set| _ = set.insert(X), &|model| _ = model.insert(X)),
            (&|set| set.extend([X, Y]), &|model| model.extend([X, Y])),
            (&|set| _ = set.remove(&X), &|model| _ = model.remove(&X)),
            (&|set| _ = set.remove(&Y), &|model| _ = model.remove(&Y)),
            (&|set| set.retain(|x| *x == Y), &|model| model.retain(|x| *x == Y)),
            (&|set| set.clear(), &|model| model.clear()),
        ],
        &|set, model| {
            assert!(set.iter().eq(model));
            assert_eq!(**set, *model);
            assert_eq!((set.len(), set.is_empty()), (model.len(), model.is_empty()));
            assert_eq!([X, Y].map(|x| set.contains(&x)), [X, Y].map(|x| model.contains(&x)));
        },
    );
    alone::<Causal<RwSet<char>>, BTreeSet<char>>(
        &[
            (&|set| _ = set.insert(X), &|model| _ = model.insert(X)),
            (&|set| set.extend([X, Y]), &|model| model.extend([X, Y])),
            (&|set| _ = set.remove(X), &|model| _ = model.remove(&X)),
            (&|set| set.retain(|x| *x == Y), &|model| model.retain(|x| *x == Y)),
            (&|set| set.clear(), &|model| model.clear()),
            (&|set| set.reset(), &|model| model.clear()),
        ],
        &|set, model| {
            assert!(set.iter().eq(model));
            assert_eq!(**set, *model);
            assert_eq!((set.len(), set.is_empty()), (model.len(), model.is_empty()));
            assert_eq!([X, Y].map(|x| set.contains(&x)), [X, Y].map(|x| model.contains(&x)));
        },
    );
    // There are two sets: the members, and the removed ones, which can never return.
    let insert = |[live, gone]: &mut [BTreeSet<char>; 2], x| {
        if !gone.contains(&x) {
            live.insert(x);
        }
    };
    alone::<Versioned<TwoPhaseSet<char>>, [BTreeSet<char>; 2]>(
        &[
            (&|set| _ = set.insert(X), &|model| insert(model, X)),
            (&|set| _ = set.insert(Y), &|model| insert(model, Y)),
            (&|set| _ = set.remove(&X), &|[live, gone]| gone.extend(live.take(&X))),
            (&|set| _ = set.remove(&Y), &|[live, gone]| gone.extend(live.take(&Y))),
            (&|set| set.retain(|x| *x == Y), &|[live, gone]| gone.extend(live.take(&X))),
            (&|set| set.clear(), &|[live, gone]| gone.append(live)),
        ],
        &|set, [live, gone]| {
            assert!(set.iter().eq(live) && set.removed().eq(gone));
            assert_eq!((set.len(), set.is_empty()), (live.len(), live.is_empty()));
            assert_eq!([X, Y].map(|x| set.was_removed(&x)), [X, Y].map(|x| gone.contains(&x)));
        },
    );
}

#[test]
fn counters_are_as_an_integer() {
    alone::<Versioned<GCounter>, u128>(
        &[
            (&|count| count.increment(1).unwrap(), &|model| *model += 1),
            (&|count| count.increment(2).unwrap(), &|model| *model += 2),
            (&|count| count.increment(0).unwrap(), &|_| ()),
        ],
        &|count, model| assert_eq!(count.get(), *model),
    );
    alone::<Versioned<PnCounter>, i128>(
        &[
            (&|count| count.add(1).unwrap(), &|model| *model += 1),
            (&|count| count.subtract(2).unwrap(), &|model| *model -= 2),
            (&|count| count.add(0).unwrap(), &|_| ()),
        ],
        &|count, model| assert_eq!(count.get(), *model),
    );
    alone::<Versioned<BoundedCounter>, u128>(
        &[
            (&|count| count.increment(2).unwrap(), &|model| *model += 2),
            (&|count| _ = count.decrement(1), &|model| *model = model.checked_sub(1).unwrap_or(*model)),
            (&|count| _ = count.decrement(3), &|model| *model = model.checked_sub(3).unwrap_or(*model)),
        ],
        &|count, model| assert_eq!(count.get(), *model),
    );
    alone::<Causal<Counter>, i128>(
        &[
            (&|count| count.add(1), &|model| *model += 1),
            (&|count| count.add(-3), &|model| *model -= 3),
            (&|count| count.add(0), &|_| ()),
            (&|count| count.reset(), &|model| *model = 0),
        ],
        &|count, model| assert_eq!(count.get(), *model),
    );
}

#[test]
fn registers_are_as_an_option() {
    alone::<Causal<MvRegister<char>>, Option<char>>(
        &[
            (&|register| register.set(X), &|model| *model = Some(X)),
            (&|register| register.set(Y), &|model| *model = Some(Y)),
            (&|register| register.clear(), &|model| *model = None),
        ],
        &|register, model| {
            assert_eq!(register.get(), model.as_ref());
            assert!(register.values().eq(model));
            assert!(!register.is_conflicted());
        },
    );
    alone::<Causal<LwwRegister<char>>, Option<char>>(
        &[
            (&|register| register.set(X), &|model| *model = Some(X)),
            (&|register| register.set(Y), &|model| *model = Some(Y)),
            (&|register| register.clear(), &|model| *model = None),
        ],
        &|register, model| {
            assert_eq!(register.get(), model.as_ref());
            assert_eq!(register.written_at(), model.map(|_| 1));
        },
    );
    alone::<Versioned<Latest<char>>, Option<char>>(
        &[
            (&|register| register.set(X).unwrap(), &|model| *model = Some(X)),
            (&|register| register.set(Y).unwrap(), &|model| *model = Some(Y)),
        ],
        &|register, model| assert_eq!(register.get(), model.as_ref()),
    );
    alone::<Versioned<Max<i32>>, Option<i32>>(
        &[
            (&|most| most.offer(1), &|model| *model = (*model).max(Some(1))),
            (&|most| most.offer(2), &|model| *model = (*model).max(Some(2))),
            (&|most| most.offer(3), &|model| *model = (*model).max(Some(3))),
        ],
        &|most, model| assert_eq!(most.get(), model.as_ref()),
    );
    alone::<Versioned<Min<i32>>, Option<i32>>(
        &[
            (&|least| least.offer(1), &|model| *model = Some(model.unwrap_or(1).min(1))),
            (&|least| least.offer(2), &|model| *model = Some(model.unwrap_or(2).min(2))),
            (&|least| least.offer(3), &|model| *model = Some(model.unwrap_or(3).min(3))),
        ],
        &|least, model| assert_eq!(least.get(), model.as_ref()),
    );
    alone::<Causal<Highest<i32>>, Option<i32>>(
        &[
            (&|highest| highest.offer(1), &|model| *model = (*model).max(Some(1))),
            (&|highest| highest.offer(2), &|model| *model = (*model).max(Some(2))),
            (&|highest| highest.clear(), &|model| *model = None),
        ],
        &|highest, model| {
            assert_eq!((highest.get(), highest.is_empty()), (model.as_ref(), model.is_none()));
        },
    );
    alone::<Causal<Lowest<i32>>, Option<i32>>(
        &[
            (&|lowest| lowest.offer(1), &|model| *model = Some(1)),
            (&|lowest| lowest.offer(2), &|model| *model = Some(model.unwrap_or(2).min(2))),
            (&|lowest| lowest.clear(), &|model| *model = None),
        ],
        &|lowest, model| {
            assert_eq!((lowest.get(), lowest.is_empty()), (model.as_ref(), model.is_none()));
        },
    );
}

#[test]
fn flags_are_as_a_bool() {
    alone::<Causal<EwFlag>, bool>(
        &[(&|flag| flag.enable(), &|model| *model = true), (&|flag| flag.disable(), &|model| *model = false)],
        &|flag, model| assert_eq!(flag.is_enabled(), *model),
    );
    alone::<Causal<DwFlag>, bool>(
        &[
            (&|flag| flag.enable(), &|model| *model = true),
            (&|flag| flag.disable(), &|model| *model = false),
            (&|flag| flag.reset(), &|model| *model = false),
        ],
        &|flag, model| assert_eq!(flag.is_enabled(), *model),
    );
}

#[test]
fn maps_are_as_a_map() {
    alone::<Causal<LwwMap<char, char>>, BTreeMap<char, char>>(
        &[
            (&|map| _ = map.insert(X, 'a'), &|model| _ = model.insert(X, 'a')),
            (&|map| map.extend([(X, 'b'), (Y, 'b')]), &|model| model.extend([(X, 'b'), (Y, 'b')])),
            (&|map| _ = map.remove(&X), &|model| _ = model.remove(&X)),
            (&|map| _ = map.remove(&Y), &|model| _ = model.remove(&Y)),
            (&|map| map.retain(|_, v| *v == 'a'), &|model| model.retain(|_, v| *v == 'a')),
            (&|map| map.clear(), &|model| model.clear()),
        ],
        &|map, model| {
            assert_eq!(**map, *model);
            assert_eq!(
                (map.first_key_value(), map.last_key_value()),
                (model.first_key_value(), model.last_key_value())
            );
            assert!(map.iter().eq(model) && map.keys().eq(model.keys()) && map.values().eq(model.values()));
            assert_eq!((map.len(), map.is_empty()), (model.len(), model.is_empty()));
            assert_eq!([X, Y].map(|key| map.get(&key)), [X, Y].map(|key| model.get(&key)));
            assert_eq!([X, Y].map(|key| map.contains_key(&key)), [X, Y].map(|key| model.contains_key(&key)));
        },
    );
    // Values with their deadlines.
    alone::<Causal<TtlMap<char, char>>, BTreeMap<char, (char, u64)>>(
        &[
            (&|map| _ = map.insert(X, 'a', 3), &|model| _ = model.insert(X, ('a', 3))),
            (&|map| _ = map.insert(X, 'b', 5), &|model| _ = model.insert(X, ('b', 5))),
            (&|map| _ = map.touch(&X, 4), &|model| {
                model.values_mut().for_each(|(_, end)| *end = 4.max(*end))
            }),
            (&|map| map.purge(6, 2), &|model| model.retain(|_, (_, end)| *end + 2 > 6)),
            (&|map| map.purge(4, 0), &|model| model.retain(|_, (_, end)| *end > 4)),
            (&|map| _ = map.remove(&X), &|model| _ = model.remove(&X)),
            (&|map| map.clear(), &|model| model.clear()),
        ],
        &|map, model| {
            assert_eq!(map.deadline(&X), model.get(&X).map(|(_, deadline)| *deadline));
            assert_eq!(map.is_empty(), model.is_empty());
            for now in 0..6 {
                let valid = model.iter().filter(|(_, (_, deadline))| now < *deadline);
                assert!(map.iter(now).eq(valid.map(|(key, (value, _))| (key, value))));
                assert_eq!(map.get(&X, now), map.iter(now).next().map(|(_, value)| value));
            }
        },
    );
    alone::<Causal<Map<char, Counter>>, BTreeMap<char, i128>>(
        &[
            (&|map| map.entry(X).add(1), &|model| *model.entry(X).or_default() += 1),
            (&|map| map.entry(X).add(-1), &|model| *model.entry(X).or_default() -= 1),
            (&|map| map.entry(Y).add(1), &|model| *model.entry(Y).or_default() += 1),
            (&|map| _ = map.remove(&X), &|model| _ = model.remove(&X)),
            (&|map| map.retain(|_, n| n.get() > 0), &|model| model.retain(|_, n| *n > 0)),
            (&|map| map.clear(), &|model| model.clear()),
        ],
        &|map, model| {
            assert_eq!(**map, *model);
            assert_eq!(map.first_key_value().map(|(key, _)| key), model.keys().next());
            assert_eq!(map.last_key_value().map(|(key, _)| key), model.keys().next_back());
            assert!(map.iter().map(|(key, count)| (*key, count.get())).eq(model.clone()));
            assert!(
                map.keys().eq(model.keys()) && map.values().map(Counter::get).eq(model.values().copied())
            );
            assert_eq!((map.len(), map.is_empty()), (model.len(), model.is_empty()));
            assert_eq!([X, Y].map(|key| map.contains_key(&key)), [X, Y].map(|key| model.contains_key(&key)));
        },
    );
    // An inner map is present as long as it contains something.
    alone::<Causal<Map<char, Map<char, Counter>>>, BTreeMap<(char, char), i128>>(
        &[
            (&|map| map.entry(X).entry(X).add(1), &|model| *model.entry((X, X)).or_default() += 1),
            (&|map| map.entry(X).entry(Y).add(1), &|model| *model.entry((X, Y)).or_default() += 1),
            (&|map| _ = map.entry(X).remove(&X), &|model| _ = model.remove(&(X, X))),
            (&|map| map.entry(X).clear(), &|model| model.retain(|(outer, _), _| *outer != X)),
            (&|map| _ = map.remove(&X), &|model| model.retain(|(outer, _), _| *outer != X)),
            (&|map| map.retain(|_, inner| inner.len() == 1), &|model| {
                let both = [X, Y].iter().all(|key| model.contains_key(&(X, *key)));
                model.retain(|_, _| !both);
            }),
        ],
        &|map, model| {
            let inner = |outer: char, map: &Map<char, Counter>| -> Vec<_> {
                map.iter().map(|(key, count)| ((outer, *key), count.get())).collect()
            };
            assert!(map.iter().flat_map(|(outer, map)| inner(*outer, map)).eq(model.clone()));
            assert_eq!((map.len(), map.is_empty()), (usize::from(!model.is_empty()), model.is_empty()));
        },
    );
}

#[test]
fn texts_are_as_a_string() {
    alone::<Causal<Text>, String>(
        &[
            (&|text| text.push("xy"), &|model| model.push_str("xy")),
            (&|text| text.insert(0, "a"), &|model| model.insert(0, 'a')),
            (&|text| text.replace(0..text.len().min(2), "b"), &|model| {
                model.replace_range(..model.len().min(2), "b")
            }),
            (&|text| text.clear(), &|model| model.clear()),
        ],
        &|text, model| {
            assert_eq!(**text, **model);
            assert!(text.chars().eq(model.chars()));
            assert_eq!((text.len(), text.is_empty()), (model.len(), model.is_empty()));
        },
    );
    // Characters, and whether they are marked.
    alone::<Causal<RichText<char, bool>>, Vec<(char, bool)>>(
        &[
            (&|text| text.push("xy"), &|model| model.extend([(X, false), (Y, false)])),
            (&|text| text.insert(0, "a"), &|model| model.insert(0, ('a', false))),
            (&|text| text.mark_exactly(0..text.text().len().min(2), X, true), &|model| {
                model.iter_mut().take(2).for_each(|(_, is_marked)| *is_marked = true)
            }),
            (&|text| text.unmark(0..text.text().len().min(1), X), &|model| {
                model.iter_mut().take(1).for_each(|(_, is_marked)| *is_marked = false)
            }),
            (&|text| text.clear(), &|model| model.clear()),
        ],
        &|text, model| {
            let spans = text.spans(|text| Some(text));
            let chars = spans.flat_map(|(part, marks)| {
                part.chars().map(|char| (char, marks.contains_key(&X))).collect::<Vec<_>>()
            });
            assert!(chars.eq(model.iter().copied()));
        },
    );
}

#[test]
fn lists_are_as_a_vec() {
    alone::<Causal<List<char>>, Vec<char>>(
        &[
            (&|list| list.extend([X, Y]), &|model| model.extend([X, Y])),
            (&|list| list.insert(0, 'a'), &|model| model.insert(0, 'a')),
            (&|list| list.remove_range(0..list.len().min(1)), &|model| _ = model.drain(..model.len().min(1))),
            (&|list| list.clear(), &|model| model.clear()),
        ],
        &|list, model| {
            assert!(list.iter().eq(model));
            assert_eq!(
                (list.len(), list.is_empty(), list.get(1)),
                (model.len(), model.is_empty(), model.get(1))
            );
        },
    );
    alone::<Causal<ListOf<LwwRegister<char>>>, Vec<char>>(
        &[
            (&|list| list.push().set(X), &|model| model.push(X)),
            (&|list| list.insert(0).set(Y), &|model| model.insert(0, Y)),
            (&|list| (1..list.len()).for_each(|at| list.move_to(at, 0)), &|model| model.reverse()),
            (&|list| list.retain(|value| value.get() != Some(&X)), &|model| {
                model.retain(|value| *value != X)
            }),
            (&|list| list.clear(), &|model| model.clear()),
        ],
        &|list, model| {
            assert!(list.iter().map(|value| value.get().unwrap()).eq(model));
            assert_eq!((list.len(), list.is_empty()), (model.len(), model.is_empty()));
        },
    );
}

#[test]
fn trees_are_as_nested_vecs() {
    type Tree = MovableTree<LwwRegister<char>>;

    fn first(tree: &Tree) -> Option<Place> {
        tree.children(None).next().copied()
    }

    fn add(tree: &mut rejoin::kernel::Handle<'_, Tree>, parent: Option<&Place>, value: char) {
        let node = tree.push(parent);
        tree.get_mut(&node).unwrap().set(value);
    }

    // The nodes at the top, each with those below it.
    alone::<Causal<Tree>, Vec<(char, Vec<char>)>>(
        &[
            (&|tree| add(tree, None, X), &|model| model.push((X, vec![]))),
            (&|tree| first(tree).iter().for_each(|top| add(tree, Some(top), Y)), &|model| {
                model.iter_mut().take(1).for_each(|(_, below)| below.push(Y))
            }),
            (
                &|tree| {
                    first(tree)
                        .iter()
                        .for_each(|top| _ = tree.move_to(top, None, tree.children(None).count() - 1))
                },
                &|model| {
                    let moved = model.len().min(1);
                    model.rotate_left(moved);
                },
            ),
            (&|tree| first(tree).iter().for_each(|top| _ = tree.remove(top)), &|model| {
                model.drain(..model.len().min(1));
            }),
        ],
        &|tree, model| {
            let nodes = model.iter().flat_map(|(top, below)| {
                std::iter::once((0, top)).chain(below.iter().map(|value| (1, value)))
            });
            assert!(tree.walk().map(|(depth, _, value)| (depth, value.get().unwrap())).eq(nodes));
        },
    );
}
