//! Reading of each data type, and the writes that are not in `types.rs`.

use std::collections::BTreeSet;

use rejoin::kernel::Versioned;
use rejoin::kernel::{Handle, Root};
use rejoin::lattice::Lex;
use rejoin::op::Mint;
use rejoin::op::OpSet;
use rejoin::{
    BoundedCounter, Causal, Counter, Crdt, Data, DotStore, DwFlag, EwFlag, GCounter, GSet, Highest, Latest,
    Lattice, Lowest, LwwMap, LwwRegister, Map, Max, Min, MvRegister, OpBased, OrSet, PnCounter, Replica,
    RwSet, TtlMap, TwoPhaseSet,
};

use super::{Row, each, id, row, times, writer};
use crate::cost::measured;

type Books = Causal<OrSet<u64>>;

/// The state after n writes of one replica.
fn by_one<T: Root<Target: Data<State = T>>>(
    order: &[u64],
    write: fn(&mut rejoin::kernel::Handle<'_, T::Target>, u64),
) -> T {
    let mut writer = writer::<T::Target>(0);
    writer.edit_at(1, |edit| order.iter().for_each(|n| write(edit, *n)));
    writer.into_state()
}

/// The state after one write of each of n replicas, all concurrent.
fn by_many<T: Root<Target: Data<State = T>>>(
    order: &[u64],
    write: fn(&mut rejoin::kernel::Handle<'_, T::Target>, u64),
) -> T {
    let mut all = T::default();
    for n in order {
        all.apply(writer::<T::Target>(*n).edit_at(1, |edit| write(edit, *n)).delta);
    }
    all
}

/// Does something once in a state of a certain size.
fn once<S: DotStore + 'static>(state: Causal<S>, write: impl FnOnce(&mut Handle<'_, S>)) {
    // No number of a row is so large, so the state does not have this id yet.
    let mut writer = Replica::with_ids(state, || id(u64::MAX >> 1));
    measured(|| writer.edit_at(1, write));
}

pub const SETS: &[Row] = &[
    row("OrSet::contains len is_empty first last", "n times", |order| {
        let set = by_one::<Books>(order, |set, n| _ = set.insert(n));
        times(order, |n| {
            (set.contains(&n), set.len(), set.is_empty(), set.first().copied(), set.last().copied())
        });
    }),
    row("OrSet::iter", "", |order| {
        let set = by_many::<Books>(order, |set, n| _ = set.insert(n));
        measured(|| set.iter().sum::<u64>());
    }),
    row("OrSet::eq fmt", "", |order| {
        let [a, b] = [0, 1].map(|_| by_many::<Books>(order, |set, n| _ = set.insert(n)));
        measured(|| (*a == *b, format!("{:?}", *a)));
    }),
    row("OrSet::eq, Replica::eq, Edit<_>::eq", "a set of std", |order| {
        let mut set = writer::<OrSet<u64>>(0);
        set.edit_at(1, |set| set.extend(order.iter().copied()));
        let plain: BTreeSet<u64> = order.iter().copied().collect();
        measured(|| assert!(set == plain && set.edit_at(1, |set| *set == plain).value));
    }),
    each("Edit<OrSet>::extend retain clear", "", |order| {
        once(Books::default(), |set| {
            set.extend(order.iter().copied());
            set.retain(|n| n % 2 == 0);
            set.clear();
        });
    }),
    row("Edit<OrSet>::retain clear", "of n replicas", |order| {
        once(by_many::<Books>(order, |set, n| _ = set.insert(n)), |set| {
            set.retain(|n| n % 2 == 0);
            set.clear();
        });
    }),
    row("RwSet::contains", "n times, half removed", |order| {
        let set = removed(order);
        times(order, |n| set.contains(&n));
    }),
    row("RwSet::iter len is_empty", "half removed", |order| {
        let set = removed(order);
        measured(|| (set.iter().sum::<u64>(), set.len(), set.is_empty()));
    }),
    row("RwSet::eq fmt", "half removed", |order| {
        let (a, b) = (removed(order), removed(order));
        measured(|| (*a == *b, format!("{:?}", *a)));
    }),
    each("Edit<RwSet>::extend retain clear reset", "", |order| {
        once(removed(order), |set| {
            set.extend(order.iter().copied());
            set.retain(|n| n % 2 == 0);
            set.clear();
            set.reset();
        });
    }),
    row("RwSet::contains", "n replicas have written to each of √n members", |order| {
        let root = order.len().isqrt() as u64;
        let mut set = Causal::<RwSet<u64>>::default();
        for n in order {
            set.apply(writer::<RwSet<u64>>(*n).edit_at(0, |set| set.remove(n % root)).delta);
        }
        measured(|| (0..root).filter(|n| set.contains(n)).count());
    }),
    each("GSet::new insert", "", |order| {
        measured(|| {
            order.iter().fold(GSet::new(), |mut set, n| {
                set.insert(*n);
                set
            })
        });
    }),
    each("GSet::from_iter extend", "", |order| {
        measured(|| {
            let mut set: GSet<u64> = order.iter().copied().collect();
            set.extend(order.iter().map(|n| n + 7));
            set
        });
    }),
    row("GSet::contains len is_empty first last", "n times", |order| {
        let set: GSet<u64> = order.iter().copied().collect();
        times(order, |n| {
            (set.contains(&n), set.len(), set.is_empty(), set.first().copied(), set.last().copied())
        });
    }),
    row("GSet::iter", "", |order| {
        let set: GSet<u64> = order.iter().copied().collect();
        measured(|| set.iter().sum::<u64>());
    }),
    each("Edit<GSet>::extend", "", |order| {
        measured(|| writer::<GSet<u64>>(0).edit_at(0, |set| set.extend(order.iter().copied())));
    }),
    each("TwoPhaseSet::new insert remove", "", |order| {
        let mut set = TwoPhaseSet::new();
        measured(|| {
            order.iter().for_each(|n| drop(set.insert(*n)));
            order.iter().for_each(|n| drop(set.remove(n)));
        });
    }),
    each("TwoPhaseSet::from_iter, Edit<TwoPhaseSet>::extend", "", |order| {
        measured(|| {
            let set: TwoPhaseSet<u64> = order.iter().copied().collect();
            (set, writer::<TwoPhaseSet<u64>>(0).edit_at(0, |set| set.extend(order.iter().copied())))
        });
    }),
    each("Edit<TwoPhaseSet>::retain clear", "", |order| {
        let mut set = writer::<TwoPhaseSet<u64>>(0);
        set.edit_at(0, |set| set.extend(order.iter().copied()));
        measured(|| {
            set.edit_at(0, |set| {
                set.retain(|n| n % 2 == 0);
                set.clear();
            })
        });
    }),
    row("TwoPhaseSet::contains was_removed len is_empty first last", "n times", |order| {
        let set: TwoPhaseSet<u64> = order.iter().copied().collect();
        times(order, |n| {
            let ends = (set.first().copied(), set.last().copied());
            (set.contains(&n), set.was_removed(&n), set.len(), set.is_empty(), ends)
        });
    }),
    row("TwoPhaseSet::iter removed", "", |order| {
        let mut set: TwoPhaseSet<u64> = order.iter().copied().collect();
        order.iter().step_by(2).for_each(|n| drop(set.remove(n)));
        measured(|| (set.iter().sum::<u64>(), set.removed().sum::<u64>()));
    }),
    each("OpSet::new prepare_insert effect prepare_remove", "", |order| {
        let (mut set, mut mint) = (OpSet::new(), Mint::new(id(0)));
        measured(|| {
            for n in order {
                let op = set.prepare_insert(*n, &mut mint);
                set.effect(op);
            }
            for n in order {
                let op = set.prepare_remove(n).expect("it is in");
                set.effect(op);
            }
        });
    }),
    row("OpSet::contains len is_empty", "n times", |order| {
        let set = op_set(order);
        times(order, |n| (set.contains(&n), set.len(), set.is_empty()));
    }),
    row("OpSet::iter serialize deserialize", "", |order| {
        let set = op_set(order);
        measured(|| {
            let json = serde_json::to_vec(&set).expect("a set");
            (set.iter().sum::<u64>(), serde_json::from_slice::<OpSet<u64>>(&json).expect("a set"))
        });
    }),
];

fn removed(order: &[u64]) -> Causal<RwSet<u64>> {
    by_many::<Causal<RwSet<u64>>>(order, |set, n| _ = if n % 2 == 0 { set.remove(n) } else { set.insert(n) })
}

fn op_set(order: &[u64]) -> OpSet<u64> {
    let (mut set, mut mint) = (OpSet::new(), Mint::new(id(0)));
    for n in order {
        let op = set.prepare_insert(*n, &mut mint);
        set.effect(op);
    }
    set
}

pub const MAPS: &[Row] = &[
    row("Map::get contains_key is_empty first_key_value last_key_value", "n times", |order| {
        let map = by_one::<Causal<Map<u64, Counter>>>(order, |map, n| map.entry(n).add(1));
        times(order, |n| {
            let ends = (map.first_key_value().is_some(), map.last_key_value().is_some());
            (map.get(&n).is_some(), map.contains_key(&n), map.is_empty(), ends)
        });
    }),
    row("Map::get", "an RwSet with n removals, n times", |order| {
        let map = by_one::<Causal<Map<u64, RwSet<u64>>>>(order, |map, n| {
            map.entry(1).remove(n);
            map.entry(1).insert(u64::MAX);
        });
        times(order, |_| map.get(&1).is_some());
    }),
    row("Map::len iter keys values eq fmt", "", |order| {
        let [a, b] =
            [0, 1].map(|_| by_many::<Causal<Map<u64, Counter>>>(order, |map, n| map.entry(n).add(1)));
        measured(|| {
            (a.len(), a.iter().count(), a.keys().count(), a.values().count(), *a == *b, format!("{:?}", *a))
        });
    }),
    row("Edit<Map>::retain clear", "", |order| {
        once(by_many::<Causal<Map<u64, Counter>>>(order, |map, n| map.entry(n).add(1)), |map| {
            map.retain(|n, _| n % 2 == 0);
            map.clear();
        });
    }),
    row("LwwMap::get contains_key len is_empty first_key_value last_key_value", "n times", |order| {
        let map = by_one::<Causal<LwwMap<u64, u64>>>(order, |map, n| _ = map.insert(n, n));
        times(order, |n| {
            let ends = (map.first_key_value().is_some(), map.last_key_value().is_some());
            (map.get(&n).copied(), map.contains_key(&n), map.len(), map.is_empty(), ends)
        });
    }),
    row("LwwMap::iter keys values eq fmt", "", |order| {
        let [a, b] =
            [0, 1].map(|_| by_many::<Causal<LwwMap<u64, u64>>>(order, |map, n| _ = map.insert(n, n)));
        measured(|| (a.iter().count(), a.keys().count(), a.values().count(), *a == *b, format!("{:?}", *a)));
    }),
    row("LwwMap::get", "√n keys, each with √n values, n times", |order| {
        let root = order.len().isqrt() as u64;
        let mut map = Causal::<LwwMap<u64, u64>>::default();
        for n in 0..root * root {
            map.apply(writer::<LwwMap<u64, u64>>(n).edit_at(n, |map| map.insert(n % root, n)).delta);
        }
        times(order, |n| map.get(&(n % root)).copied());
    }),
    row("TtlMap::get deadline is_empty", "n times", |order| {
        let map = by_one::<Causal<TtlMap<u64, u64>>>(order, |map, n| _ = map.insert(n, n, n));
        times(order, |n| (map.get(&n, 5).copied(), map.deadline(&n), map.is_empty()));
    }),
    row("TtlMap::iter eq fmt, Edit<TtlMap>::purge clear", "of n replicas", |order| {
        let [a, b] =
            [0, 1].map(|_| by_many::<Causal<TtlMap<u64, u64>>>(order, |map, n| _ = map.insert(n, n, n)));
        measured(|| (a.iter(5).count(), *a == *b, format!("{:?}", *a)));
        once(a, |map| {
            map.purge(order.len() as u64, 0);
            map.clear();
        });
    }),
    each("Edit<LwwMap>::extend retain clear", "", |order| {
        once(Causal::<LwwMap<u64, u64>>::default(), |map| {
            map.extend(order.iter().map(|n| (*n, *n)));
            map.retain(|_, n| n % 2 == 0);
            map.clear();
        });
    }),
];

pub const REGISTERS: &[Row] = &[
    row("LwwRegister::get is_empty written_at eq fmt", "n siblings", |order| {
        let [a, b] =
            [0, 1].map(|_| by_many::<Causal<LwwRegister<u64>>>(order, |register, n| register.set(n)));
        measured(|| (a.get().copied(), a.is_empty(), a.written_at(), *a == *b, format!("{:?}", *a)));
    }),
    row("Edit<LwwRegister>::clear", "n siblings", |order| {
        once(by_many::<Causal<LwwRegister<u64>>>(order, |register, n| register.set(n)), |register| {
            register.clear()
        });
    }),
    row("MvRegister::get is_empty is_conflicted", "n siblings", |order| {
        let register = by_many::<Causal<MvRegister<u64>>>(order, |register, n| register.set(n));
        measured(|| (register.get().copied(), register.is_empty(), register.is_conflicted()));
    }),
    row("MvRegister::values eq fmt", "n siblings", |order| {
        let [a, b] = [0, 1].map(|_| by_many::<Causal<MvRegister<u64>>>(order, |register, n| register.set(n)));
        measured(|| (a.values().sum::<u64>(), *a == *b, format!("{:?}", *a)));
    }),
    row("Edit<MvRegister>::clear", "n siblings", |order| {
        once(by_many::<Causal<MvRegister<u64>>>(order, |register, n| register.set(n)), |register| {
            register.clear()
        });
    }),
    row("Latest::new written stamp get, Latest::join", "n times", |order| {
        let stamp = |n| rejoin::Stamp::new(rejoin::causality::Ticks::at_millis(n), id(n));
        let mut register = Latest::<u64>::new();
        times(order, |n| {
            register.join(Latest::written(stamp(n), n));
            (register.stamp(), register.get().copied())
        });
    }),
    row("Max::new offer get into_inner from_iter extend", "n times", |order| {
        measured(|| {
            let mut max: Max<u64> = order.iter().copied().collect();
            max.extend(order.iter().copied());
            order.iter().for_each(|n| drop(max.offer(*n)));
            (max.get().copied(), Max::new(1).into_inner())
        });
    }),
    row("Min::new offer get into_inner from_iter extend partial_cmp", "n times", |order| {
        measured(|| {
            let mut min: Min<u64> = order.iter().copied().collect();
            min.extend(order.iter().copied());
            order.iter().for_each(|n| drop(min.offer(*n)));
            (min.get().copied(), min < Min::new(1), Min::new(1).into_inner())
        });
    }),
    row("Lex::new join apply", "n times", |order| {
        let mut lex = Lex::new(Max::new(0), GSet::<u64>::new());
        times(order, |n| {
            lex.join(Lex::new(Max::new(0), [n].into_iter().collect()));
            lex.apply(Lex::new(Max::new(n / 64), [n].into_iter().collect()));
        });
    }),
];

pub const COUNTERS: &[Row] = &[
    row("Counter::get", "after each of n increments, here and elsewhere", |order| {
        let (mut here, mut there) = (writer::<Counter>(0), Causal::<Counter>::default());
        times(order, |_| {
            there.apply(here.edit_at(0, |count| count.add(1)).delta);
            (here.get(), there.get())
        });
    }),
    row("Counter::get eq fmt", "of n replicas", |order| {
        let [a, b] = [0, 1].map(|_| by_many::<Causal<Counter>>(order, |count, _| count.add(1)));
        measured(|| (a.get(), *a == *b, format!("{:?}", *a)));
    }),
    row("Edit<Counter>::reset", "of n replicas", |order| {
        once(by_many::<Causal<Counter>>(order, |count, _| count.add(1)), |count| count.reset());
    }),
    row("Highest::get is_empty eq fmt, Edit<Highest>::clear", "of n replicas", |order| {
        let [a, b] = [0, 1].map(|_| by_many::<Causal<Highest<u64>>>(order, |highest, n| highest.offer(n)));
        measured(|| (a.get().copied(), a.is_empty(), *a == *b, format!("{:?}", *a)));
        once(a, |highest| highest.clear());
    }),
    row("Lowest::get is_empty eq fmt, Edit<Lowest>::clear", "of n replicas", |order| {
        let [a, b] = [0, 1].map(|_| by_many::<Causal<Lowest<u64>>>(order, |lowest, n| lowest.offer(n)));
        measured(|| (a.get().copied(), a.is_empty(), *a == *b, format!("{:?}", *a)));
        once(a, |lowest| lowest.clear());
    }),
    row("EwFlag::is_enabled eq fmt, Edit<EwFlag>::disable", "of n replicas", |order| {
        let [a, b] = [0, 1].map(|_| by_many::<Causal<EwFlag>>(order, |flag, _| flag.enable()));
        measured(|| (a.is_enabled(), *a == *b, format!("{:?}", *a)));
        once(a, |flag| flag.disable());
    }),
    row("DwFlag::is_enabled eq fmt, Edit<DwFlag>::enable reset", "of n replicas", |order| {
        let [a, b] = [0, 1].map(|_| by_many::<Causal<DwFlag>>(order, |flag, _| flag.disable()));
        measured(|| (a.is_enabled(), *a == *b, format!("{:?}", *a)));
        once(a, |flag| {
            flag.enable();
            flag.reset();
        });
    }),
    each("GCounter::new increment share", "n replicas", |order| {
        let mut count = GCounter::new();
        times(order, |n| (count.increment(id(n), 1).is_ok(), count.share(id(n))));
    }),
    row("GCounter::get", "of n replicas", |order| {
        let count = by_many::<Versioned<GCounter>>(order, |count, _| drop(count.increment(1)));
        measured(|| count.get());
    }),
    each("PnCounter::new add subtract share", "n replicas", |order| {
        let mut count = PnCounter::new();
        times(order, |n| (count.add(id(n), 1).is_ok(), count.subtract(id(n), 1).is_ok(), count.share(id(n))));
    }),
    row("PnCounter::get, Edit<PnCounter>::add", "of n replicas", |order| {
        let count = by_many::<Versioned<PnCounter>>(order, |count, _| drop(count.add(1)));
        measured(|| count.get());
    }),
    each("BoundedCounter::new increment", "n replicas", |order| {
        let mut count = BoundedCounter::new();
        times(order, |n| count.increment(id(n), 1).is_ok());
    }),
    row("BoundedCounter::get", "of n replicas", |order| {
        let count = by_many::<Versioned<BoundedCounter>>(order, |count, _| drop(count.increment(1)));
        measured(|| count.get());
    }),
    row("BoundedCounter::decrement", "refused, of n replicas", |order| {
        let mut count = BoundedCounter::clone(&by_many::<Versioned<BoundedCounter>>(order, |count, _| {
            drop(count.increment(1))
        }));
        measured(|| assert!(count.decrement(id(0), 5).is_err()));
    }),
    row("BoundedCounter::rights", "of n replicas", |order| {
        let count = by_many::<Versioned<BoundedCounter>>(order, |count, _| drop(count.increment(1)));
        measured(|| count.rights(id(0)));
    }),
    row("BoundedCounter::holders", "of n replicas", |order| {
        let count = by_many::<Versioned<BoundedCounter>>(order, |count, _| drop(count.increment(1)));
        measured(|| count.holders().count());
    }),
    row("BoundedCounter::transfer", "to n others, one after the other", |order| {
        let mut count = BoundedCounter::new();
        count.increment(id(0), order.len() as u64).expect("a number");
        measured(|| order.iter().filter(|n| count.transfer(id(0), id(*n + 1), 1).is_ok()).count());
    }),
    row("Edit<BoundedCounter>::decrement transfer", "of n replicas, once", |order| {
        let count = by_many::<Versioned<BoundedCounter>>(order, |count, _| drop(count.increment(9)));
        let mut writer = Replica::with_ids(count, || id(0));
        measured(|| {
            writer.edit_at(0, |count| {
                count.increment(9).expect("a number");
                count.decrement(1).expect("it has nine");
                count.transfer(id(1), 1).expect("it has eight");
            })
        });
    }),
];
