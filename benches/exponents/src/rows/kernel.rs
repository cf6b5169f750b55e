//! The kernel: causal states, deltas, transactions, writers.

use std::borrow::Cow;
use std::collections::BTreeMap;

use rejoin::causality::Ticks;
use rejoin::kernel::Boxed;
use rejoin::kernel::{DotMap, Dots, SortedMap};
use rejoin::{
    Causal, Counter, Crdt, Delta, DotStore, GCounter, Lattice, LwwRegister, Map, MvRegister, OrSet, Replica,
    RwSet, Stamp, Version,
};

use super::{Row, dot, each, id, row, times, writer};
use crate::cost::measured;

type Books = Causal<OrSet<u64>>;

pub const TRANSACTIONS: &[Row] = &[
    each("Edit<Boxed>::edit clear, Boxed::get eq fmt", "n records, one transaction", |order| {
        let mut map = writer::<Map<u64, Boxed<OrSet<u64>>>>(1);
        measured(|| {
            map.edit_at(0, |map| {
                for n in order {
                    map.entry(*n).edit(|set| set.insert(1));
                    map.entry(n / 2).clear();
                }
            });
            let is_used = |rare: &Boxed<OrSet<u64>>| rare.get().is_some() && *rare != Boxed::default();
            (map.values().filter(|rare| is_used(rare)).count(), format!("{:?}", **map))
        });
    }),
    each("Causal::token, Edit<_>::replacing stamp_above", "n keys, one transaction each", |order| {
        let mut map = writer::<Map<u64, MvRegister<u64>>>(1);
        map.edit_at(0, |map| order.iter().for_each(|n| map.entry(*n).set(1)));
        times(order, |n| {
            let token = map.token(|map| map.get(&n));
            map.edit_at(0, |map| {
                map.stamp_above(Stamp::new(Ticks::default(), id(n))).expect("a time");
                map.replacing(&token, |map| map.entry(n).set(2));
            })
        });
    }),
    each("Edit<Map>::get_mut remove", "one transaction, every other key exists", |order| {
        let mut map = writer::<Map<u64, Counter>>(1);
        map.edit_at(0, |map| order.iter().for_each(|n| map.entry(2 * n).add(1)));
        measured(|| {
            map.edit_at(0, |map| {
                for n in order {
                    map.remove(&(2 * n));
                    map.get_mut(&(2 * n + 2)).into_iter().for_each(|mut count| count.add(1));
                }
            })
        });
    }),
    each("Edit<Map>::entry", "one transaction, every other key exists", |order| {
        let mut map = writer::<Map<u64, OrSet<u64>>>(1);
        map.edit_at(0, |map| order.iter().for_each(|n| _ = map.entry(2 * n).insert(1)));
        measured(|| map.edit_at(0, |map| order.iter().for_each(|n| _ = map.entry(n + 1).insert(2))));
    }),
    row("Replica::try_edit_at", "fails n times, n members", |order| {
        let mut set = writer::<OrSet<u64>>(1);
        set.edit_at(0, |set| set.extend(order.iter().copied()));
        times(order, |n| {
            set.try_edit_at(0, |set| {
                set.insert(n + 1_000_000);
                set.remove(&n);
                Err::<(), ()>(())
            })
        });
    }),
    row("Edit<BTreeMap>::entry", "one replica, n keys, one edit each", |order| {
        let mut map = Replica::<BTreeMap<u64, GCounter>>::with_id(id(1));
        times(order, |n| map.edit_at(0, |map| map.entry(n).increment(1).expect("room")));
    }),
    each("Edit<Map>::into_entry into_mut", "one transaction", |order| {
        let mut map = writer::<Map<u64, Map<u64, Counter>>>(1);
        measured(|| {
            map.edit_at(0, |map| {
                for n in order {
                    map.entry(*n).into_entry(1).add(1);
                    map.get_mut(n).and_then(|inner| inner.into_mut(&1)).expect("it was written").add(2);
                }
            })
        });
    }),
    each("Edit<DotMap>::entry get_mut clear remove retain into_entry into_mut", "one transaction", |order| {
        let mut map = writer::<DotMap<u64, DotMap<u64, Dots<u64>>>>(1);
        measured(|| {
            map.edit_at(0, |map| {
                for n in order {
                    map.entry(*n).into_entry(1).write(1);
                    map.get_mut(n).expect("it was written").into_mut(&1).expect("so was this").write(2);
                }
                order.iter().step_by(4).for_each(|n| _ = map.remove(n));
                map.retain(|n, _| n % 2 == 0);
                map.clear();
            })
        });
    }),
    row(
        "Edit<Dots>::write write_where add overwrite add_or_combine clear, Edit<_>::replica inner fmt",
        "n facts, n times",
        |order| {
            let mut dots = writer::<Dots<u64>>(1);
            times(order, |n| {
                dots.edit_at(0, |dots| {
                    dots.add(n);
                    let _ = (dots.replica(), dots.len());
                })
            });
            measured(|| {
                dots.edit_at(0, |dots| {
                    dots.add_or_combine(1, |a, b| a.checked_add(*b));
                    dots.write_where(1, |old| old % 2 == 0);
                    dots.overwrite(1);
                    dots.write(2);
                    dots.clear();
                    assert!(!format!("{dots:?}").is_empty());
                })
            });
        },
    ),
    each(
        "SortedMap::from_iter insert get remove iter partition_point len is_empty fmt, Entries::clone fmt",
        "n keys",
        |order| {
            measured(|| {
                let mut map: SortedMap<u64, ()> = order.iter().map(|n| (2 * n, ())).collect();
                for n in order {
                    map.insert(2 * n + 1, ());
                    let rank = map.partition_point(|key| *key < 2 * n);
                    assert_eq!(map.iter().clone().nth(rank), Some((&(2 * n), &())));
                    assert_eq!(map.get(&(2 * n)), Some(&()));
                    map.remove(&(2 * n));
                }
                (map.len(), map.is_empty(), format!("{map:?} {:?}", map.iter()))
            });
        },
    ),
    row("Dots::values len is_empty eq fmt, DotMap::get iter range len is_empty eq fmt", "n facts", |order| {
        let mut keyed = writer::<DotMap<u64, Dots<u64>>>(0);
        for n in order {
            keyed.apply(
                writer::<DotMap<u64, Dots<u64>>>(*n)
                    .edit_at(0, |keyed| {
                        keyed.entry(0).add(1);
                        keyed.entry(n + 1).add(1);
                    })
                    .delta,
            );
        }
        measured(|| {
            let dots = keyed.get(&0).expect("n facts");
            let of_dots = (dots.values().sum::<u64>(), dots.len(), dots.is_empty(), dots == dots);
            let copy = (**keyed.state()).clone();
            (
                of_dots,
                keyed.iter().count(),
                keyed.range(1..).count(),
                keyed.len(),
                keyed.is_empty(),
                copy == **keyed.state(),
                format!("{copy:?}"),
            )
        });
    }),
];

pub const DELTAS: &[Row] = &[
    each("Delta::join", "of a Counter", |order| join(order, &increments(order.len(), 1, 1))),
    each("Delta::join", "of a Counter, by two writers", |order| join(order, &increments(order.len(), 2, 1))),
    each("Delta::join", "of three increments", |order| join(order, &increments(order.len(), 1, 3))),
    each("Delta::join", "that sweep", |order| join(order, &sweeping(order))),
    each("Causal::apply", "deltas of two increments", |order| apply(order, &increments(order.len(), 1, 2))),
    row("Causal::apply", "deltas that sweep", |order| apply(order, &sweeping(order))),
    each("Causal::apply", "deltas of two kills", |order| {
        let (mut register, mut other) = (writer::<MvRegister<u64>>(0), writer::<MvRegister<u64>>(1));
        let write = |n: &u64| {
            let (a, b) = (register.edit_at(0, |r| r.set(*n)).delta, other.edit_at(0, |r| r.set(*n)).delta);
            register.apply(b.clone());
            other.apply(a.clone());
            a
        };
        let deltas: Vec<_> = order.iter().map(write).collect();
        apply(order, &deltas);
    }),
    row("Delta::without only", "into n pieces", |order| {
        let group = group(order);
        measured(|| {
            let only =
                order.iter().map(|n| group.only(&[dot(0, *n)].into_iter().collect())).collect::<Vec<_>>();
            let all = group.events();
            let without =
                order.iter().map(|n| group.without(&all.difference(&[dot(0, *n)].into_iter().collect())));
            (only, without.collect::<Vec<_>>())
        });
    }),
    row("Delta::only", "by n replicas, into n pieces, which are kept", |order| {
        let mut group = Delta::<OrSet<u64>>::default();
        order.iter().for_each(|n| {
            drop(group.join(writer::<OrSet<u64>>(2 * n).edit_at(0, |set| set.insert(*n)).delta))
        });
        measured(|| {
            order.iter().map(|n| group.only(&[dot(2 * n, 0)].into_iter().collect())).collect::<Vec<_>>()
        });
    }),
    row("Delta::events is_empty", "n times", |order| {
        let group = group(order);
        times(order, |_| {
            (group.events().is_empty(), group.sweeps().len(), group.is_empty(), &raw const *group.change())
        });
    }),
    row("Delta::clone eq fmt encode decode serialize deserialize", "", |order| {
        use rejoin::Codec;
        let group = group(order);
        measured(|| {
            let json = serde_json::to_vec(&group).expect("a delta");
            let copies: [Delta<OrSet<u64>>; 3] = [
                serde_json::from_slice(&json).expect("a delta"),
                Delta::decode(&group.encode()).expect("a delta"),
                group.clone(),
            ];
            assert!(copies.iter().all(|copy| *copy == group) && group.change().iter().count() == order.len());
            format!("{group:?}")
        });
    }),
    row("Delta::eq fmt serialize deserialize", "n increments", |order| {
        let mut group = Delta::<Counter>::default();
        increments(order.len(), 1, 1).into_iter().for_each(|delta| drop(group.join(delta)));
        measured(|| {
            let json = serde_json::to_vec(&group).expect("a delta");
            let loaded: Delta<Counter> = serde_json::from_slice(&json).expect("a delta");
            let sweeps =
                group.sweeps().map(|sweep| (sweep.events().is_empty(), sweep.horizon().is_empty())).count();
            (sweeps, loaded == group, format!("{group:?}"))
        });
    }),
];

pub const STATES: &[Row] = &[
    row("Causal::version ahead horizon new", "n replicas, n times", |order| {
        let state = inserted(order);
        times(order, |_| {
            let versions = [state.version(), state.ahead(), state.horizon()].map(Version::is_empty);
            (versions, &raw const *state.names(), Books::new())
        });
    }),
    row("Causal::facts same_version join_ref try_join", "n replicas", |order| {
        let (mut a, b) = (inserted(order), inserted(&order[1..]));
        measured(|| {
            let facts = a.facts(|set| rejoin::kernel::Newtype::inner(set).get(&1)).count();
            (facts, a.same_version(&b), a.join_ref(&b), a.try_join(Cow::Borrowed(&b)).expect("room"))
        });
    }),
    row("Causal::try_apply", "n deltas that are known, n replicas", |order| {
        let mut state = inserted(order);
        let deltas: Vec<_> =
            order.iter().map(|n| writer::<OrSet<u64>>(*n).edit_at(0, |s| s.insert(*n)).delta).collect();
        measured(|| {
            deltas.into_iter().filter(|delta| state.try_apply(delta.clone()).expect("sound")).count()
        });
    }),
    row("Causal::settle, Dots::fold", "n increments of two replicas", |order| {
        let mut state = Causal::<Counter>::default();
        increments(order.len(), 2, 1).into_iter().for_each(|delta| drop(state.apply(delta)));
        let version = state.version().clone();
        measured(|| state.settle(&version));
    }),
    row("Causal::settle, Dots::drop_settled, DotMap::settle_each", "n removals by n replicas", |order| {
        let mut state = Causal::<RwSet<u64>>::default();
        order
            .iter()
            .for_each(|n| drop(state.apply(writer::<RwSet<u64>>(*n).edit_at(0, |set| set.remove(*n)).delta)));
        let version = state.version().clone();
        measured(|| state.settle(&version));
    }),
    row(
        "Replica::edit edit_at try_edit apply try_apply, Dots::clear_folded",
        "n times, settled before",
        |order| {
            let mut count = writer::<Counter>(0);
            let mut other = writer::<Counter>(1);
            increments(order.len(), 2, 1).into_iter().for_each(|delta| drop(count.apply(delta)));
            let version = count.version().clone();
            count.settle(&version);
            times(order, |_| {
                let _ = count.try_edit(|count| Ok::<(), ()>(count.reset()));
                count.try_apply(other.edit(|count| count.add(1)).delta).expect("sound")
            });
        },
    ),
    row("Replica::edit_at", "n deltas are kept of an RwSet that n replicas have settled", |order| {
        let mut set = writer::<RwSet<u64>>(0);
        order.iter().for_each(|n| {
            drop(set.apply(writer::<RwSet<u64>>(n + 1).edit_at(0, |set| set.remove(*n)).delta))
        });
        let version = set.version().clone();
        set.settle(&version);
        measured(|| order.iter().map(|n| set.edit_at(0, |set| set.remove(*n)).delta).collect::<Vec<_>>());
    }),
    row(
        "Replica::new over with_id with_ids state id identity renewed renew_identity renew_at_next_write set_max_drift, Identity::replica",
        "n replicas, n times",
        |order| {
            let mut writer = Replica::with_ids(inserted(order), || id(u64::MAX >> 1));
            times(order, |n| {
                writer.set_max_drift(n);
                let read = (writer.id(), writer.identity().replica(), writer.state().len());
                let others = (
                    Replica::<OrSet<u64>>::new(),
                    Replica::<OrSet<u64>>::with_id(id(n)),
                    Replica::over(Books::default()),
                );
                (
                    read,
                    others,
                    writer.renewed().is_some(),
                    writer.renew_identity().is_some(),
                    writer.renew_at_next_write(),
                )
            });
        },
    ),
    row(
        "Replica::fork join join_ref try_join settle suspend resume resume_with_ids into_state fmt",
        "n replicas",
        |order| {
            let mut writer = Replica::with_ids(inserted(order), || id(u64::MAX >> 1));
            let other = inserted(&order[1..]);
            measured(|| {
                let _ = (
                    writer.join_ref(&other),
                    writer.join(other.clone()),
                    writer.try_join(Cow::Borrowed(&other)),
                );
                writer.settle(other.version());
                let (identity, state) = writer.fork().suspend();
                let (identity, state) = Replica::resume(identity, state).suspend();
                (Replica::resume_with_ids(identity, state, || id(7)).into_state(), format!("{writer:?}"))
            });
        },
    ),
    row("Causal::apply", "n writes to each of two records that many have settled", |order| {
        let mut map = writer::<Map<u64, LwwRegister<u64>>>(0);
        times(order, |n| map.edit_at(n, |map| map.entry(n % 2).set(n)));
    }),
];

fn inserted(order: &[u64]) -> Books {
    let mut all = Books::default();
    order
        .iter()
        .for_each(|n| drop(all.apply(writer::<OrSet<u64>>(*n).edit_at(0, |set| set.insert(*n)).delta)));
    all
}

/// Joins the deltas of one writer.
fn group(order: &[u64]) -> Delta<OrSet<u64>> {
    let (mut set, mut all) = (writer::<OrSet<u64>>(0), Delta::default());
    order.iter().for_each(|n| drop(all.join(set.edit_at(0, |set| set.insert(*n)).delta)));
    all
}

fn join<S: DotStore>(order: &[u64], deltas: &[Delta<S>]) {
    measured(|| {
        let mut all = Delta::default();
        order.iter().for_each(|n| drop(all.join(deltas[*n as usize].clone())));
        all
    });
}

fn apply<S: DotStore + Default>(order: &[u64], deltas: &[Delta<S>]) {
    let mut state = Causal::<S>::default();
    times(order, |n| state.apply(deltas[n as usize].clone()));
}

/// Returns `n` deltas of `times` increments each, by each writer in turn.
pub fn increments(n: usize, writers: u64, times: usize) -> Vec<Delta<Counter>> {
    let mut writers: Vec<_> = (0..writers).map(writer::<Counter>).collect();
    let len = writers.len();
    let write = |n: usize| {
        let mut delta = Delta::default();
        (0..times).for_each(|_| drop(delta.join(writers[n % len].edit_at(0, |count| count.add(1)).delta)));
        delta
    };
    (0..n).map(write).collect()
}

/// Returns the deltas of a writer that settles its version after each.
fn sweeping(order: &[u64]) -> Vec<Delta<RwSet<u64>>> {
    let mut set = writer::<RwSet<u64>>(0);
    let write = |n: &u64| {
        let delta = set.edit_at(0, |set| set.remove(*n)).delta;
        let version = set.version().clone();
        set.settle(&version);
        delta
    };
    order.iter().map(write).collect()
}
