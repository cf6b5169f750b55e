//! Tests that count the work for a delta, which must be in proportion to its size, whatever the
//! state contains.

use alloc::vec::Vec;

use smallvec::SmallVec;

use super::{ApplyError, Change, Delta, DotStore, DotsChange, Event, Sweeps};
use crate::counts::{self, Work};
use crate::{Causal, Counter, Crdt, Dot, Lattice, OrSet, Replica, ReplicaId, Version};

fn id(n: u128) -> ReplicaId {
    ReplicaId::from_u128(n)
}

fn dot(replica: u128, counter: u64) -> Dot {
    Dot::trusted(id(replica), counter)
}

/// Returns numbers in an order that is unrelated to their values.
fn mix(n: u64) -> u64 {
    n.wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(29)
}

fn apply<S: DotStore>(state: &mut Causal<S>, delta: Delta<S>) -> Work {
    let (result, work) = counts::of(|| state.try_apply(delta));
    assert_eq!(result, Ok(true));
    work
}

/// Increments of one replica, each of them an event.
fn increments(replica: u128, n: u64) -> Delta<Counter> {
    let event = |counter| Event { dot: dot(replica, counter), add: Some(1), kills: SmallVec::new() };
    let change = DotsChange::new((1..=n).map(event).collect());
    Delta { events: (1..=n).map(|counter| dot(replica, counter)).collect(), change, ..Delta::default() }
}

fn sweep(events: impl IntoIterator<Item = Dot>, horizon: impl IntoIterator<Item = Dot>) -> Sweeps {
    Sweeps::one(events.into_iter().collect(), horizon.into_iter().collect::<Version>().into())
}

/// 502 kB of kills took 22 seconds, and an honest removal of 160,000 members 1.8 seconds, if it
/// came before the insertions.
#[test]
fn facts_killed_before_they_arrive_are_recorded_all_at_once() {
    let work_of = |n: u64| {
        let mut a = Replica::<OrSet<u64>>::with_id(id(1));
        let insertions = a.edit(|set| set.extend((0..2 * n).map(mix))).delta;
        // Every other event, in the order of the members.
        let mut b = a.fork();
        let removals = b.edit(|set| (0..n).for_each(|at| _ = set.remove(&mix(2 * at)))).delta;
        let mut late = Causal::<OrSet<u64>>::default();
        let removing = apply(&mut late, removals);
        assert_eq!(late.ahead().dot_count(), n.into());
        assert_eq!(late.ahead().interval_count() as u64, n);
        let inserting = apply(&mut late, insertions);
        assert_eq!(&late, b.state());
        [removing, inserting]
    };
    for n in [1 << 10, 1 << 12] {
        for Work { compared, moved } in work_of(n) {
            assert!(moved as u64 <= 4 * n, "{moved} were moved for {n}");
            assert!(compared as u64 <= 24 * n * u64::from(n.ilog2()), "{compared} were compared for {n}");
        }
    }
}

#[test]
fn a_new_event_is_compared_with_few_of_the_facts_that_are_ahead() {
    let mut a = Replica::<OrSet<u64>>::with_id(id(1));
    a.edit(|set| set.extend((0..1 << 13).map(mix)));
    let removals = a.fork().edit(|set| (0..1 << 12).for_each(|at| _ = set.remove(&mix(2 * at)))).delta;
    let mut late = Causal::<OrSet<u64>>::default();
    late.apply(removals);
    let gaps = (1..1 << 12).map(|n| dot(n, 7)).collect();
    late.apply(Delta { events: gaps, ..Delta::default() });
    let insertion = Replica::<OrSet<u64>>::with_id(id(u128::MAX)).edit(|set| set.insert(1)).delta;
    let Work { compared, moved } = apply(&mut late, insertion);
    // Debug assertions compare `ahead` with `seen`.
    let asserting = counts::of(|| late.context.assert_invariants()).1.compared;
    assert!(moved < 16 && compared - asserting < 24 * 12, "{moved} moved, {} compared", compared - asserting);
}

#[test]
fn a_few_facts_are_found_among_many() {
    let mut state = Causal::<Counter>::default();
    let n = 1 << 14;
    state.apply(increments(5, n));
    let mut both = increments(3, 2);
    both.join(increments(7, 2));
    let work = apply(&mut state, both);
    assert!(work.compared < 4 * 4 * 15 && work.moved as u64 <= 4 * n + 16, "{work:?}");

    let kills: SmallVec<Dot, 1> = (1..=4).map(|at| dot(5, at * n / 4)).collect();
    let change = DotsChange::new([Event { dot: dot(9, 1), add: None, kills }].into_iter().collect());
    let events = [dot(9, 1)].into_iter().collect();
    let work = apply(&mut state, Delta { events, change, ..Delta::default() });
    assert!(work.compared < 4 * 4 * 15 && work.moved as u64 <= 4 * n + 16, "{work:?}");
    assert_eq!(state.get(), i128::from(n));
}

/// Such leaves moved or sorted all their facts for each event: some seconds for 16,000.
#[test]
fn a_fact_that_comes_or_goes_within_a_leaf_moves_few_others() {
    type Tally = Replica<Counter>;
    let (facts, n) = (1 << 14, 1 << 8);
    let large = increments(5, facts);
    let each = |act: &mut dyn FnMut(&mut Tally)| {
        let mut state = Tally::with_id(id(3));
        state.apply(large.clone());
        // The first insertion splits the leaf.
        state.edit(|counter| counter.add(1));
        let ((), Work { compared, moved }) = counts::of(|| (0..n).for_each(|_| act(&mut state)));
        assert!(moved as u64 <= 256 * n && compared as u64 <= 100 * n, "{moved} moved, {compared} compared");
        state.get()
    };
    let sum = i128::from(facts) + 1;
    assert_eq!(each(&mut |state| _ = state.edit(|counter| counter.add(1))), sum + i128::from(n));
    let mut fails = |state: &mut Tally| {
        let failed = state.try_edit(|counter| {
            counter.add(7);
            Err::<(), _>(())
        });
        assert!(failed.is_err());
    };
    assert_eq!(each(&mut fails), sum);

    let two = |replica, n| [dot(replica, 2 * n - 1), dot(replica, 2 * n)];
    let many = increments(4, 2 * n);
    let mut two_come =
        (1..=n).map(|n| many.only(&two(4, n).into_iter().collect())).collect::<Vec<_>>().into_iter();
    let sum_of_more = each(&mut |state| _ = state.apply(two_come.next().unwrap()));
    assert_eq!(sum_of_more, sum + 2 * i128::from(n));
    let mut counters = 1..=n;
    let mut two_go = |state: &mut Tally| {
        let n = counters.next().unwrap();
        let event = Event { dot: dot(9, n), add: None, kills: two(5, n).into_iter().collect() };
        let change = DotsChange::new([event].into_iter().collect());
        state.apply(Delta { events: Version::of_one(dot(9, n)), change, ..Delta::default() });
    };
    assert_eq!(each(&mut two_go), sum - 2 * i128::from(n));
}

/// Groups of events were sorted again for each new one, unless they arrived in the order of their
/// dots.
#[test]
fn events_are_put_together_in_any_order() {
    let n = 1 << 12;
    let of = |group: u64| {
        let events = [1, 2].into_iter().flat_map(|id| (1..=3).map(move |n| dot(id, 3 * group + n)));
        let event = |dot| Event { dot, add: Some(1), kills: SmallVec::new() };
        DotsChange::new(events.map(event).collect())
    };
    let orders: [Vec<u64>; 3] =
        [(0..n).collect(), (0..n).rev().collect(), (0..n).map(|at| mix(at) % n).collect()];
    for order in orders {
        for grows_on_the_left in [true, false] {
            let groups: Vec<_> = order.iter().map(|group| of(*group)).collect();
            let (all, Work { moved, .. }) = counts::of(|| {
                groups.into_iter().fold(DotsChange::<i64>::default(), |mut all, mut group| {
                    if grows_on_the_left {
                        all.union(group);
                        all
                    } else {
                        group.union(core::mem::take(&mut all));
                        group
                    }
                })
            });
            assert!(all.events().zip(all.events().skip(1)).all(|(a, b)| a.dot() < b.dot()));
            assert!(moved as u64 <= 6 * n * 128, "{moved} were moved");
        }
    }
}

/// 171 kB of sweeping events took 20 seconds at a leaf with many facts.
#[test]
fn many_events_of_one_leaf_sweep_it_once() {
    let (facts, events) = (1 << 12, 1 << 10);
    let mut state = Causal::<Counter>::default();
    state.apply(increments(5, facts));
    state.apply(increments(6, 1));
    let mut sweeping = increments(9, events);
    sweeping.sweeps = sweep(sweeping.events.dots(), [dot(6, 1)]);
    let Work { compared, moved } = apply(&mut state, sweeping);
    assert!(moved as u64 <= 3 * (facts + events), "{moved} were moved");
    assert!(compared as u64 <= (facts + events) * 24, "{compared} were compared");
    assert_eq!(state.get(), i128::from(facts + events));
}

#[test]
fn events_with_a_horizon_each_sweep_their_leaf_once() {
    let (facts, events) = (1 << 12, 1 << 10);
    let mut state = Causal::<Counter>::default();
    state.apply(increments(5, facts));
    state.apply(increments(6, events));
    let mut sweeping = increments(9, events);
    for n in 1..=events {
        sweeping.sweeps.union(sweep([dot(9, n)], (1..=n).map(|n| dot(6, n))));
    }
    let Work { compared, moved } = apply(&mut state, sweeping);
    assert!(moved as u64 <= 3 * facts + 128 * events, "{moved} were moved");
    assert!(compared as u64 <= (facts + events) * 40, "{compared} were compared");
    assert_eq!(state.get(), i128::from(facts + events));
}

#[test]
fn a_sweep_searches_for_settled_facts_and_does_not_visit_the_others() {
    let (facts, mut state) = (1 << 14, Causal::<Counter>::default());
    state.apply(increments(5, facts));
    state.apply(increments(6, 2));
    let mut sweeping = increments(9, 1);
    sweeping.sweeps = sweep([dot(9, 1)], [dot(6, 1)]);
    let work = apply(&mut state, sweeping);
    assert!(work.compared < 16 * 15, "{work:?}");
    assert_eq!(state.get(), i128::from(facts) + 2);
}

#[test]
fn a_horizon_is_compared_with_few_intervals_of_the_version() {
    let mut state = Causal::<Counter>::default();
    let many: Version = (1..1 << 13).map(|n| dot(2 * n, 7)).collect();
    state.apply(Delta { events: many, ..Delta::default() });
    state.apply(increments(6, 1));
    let mut sweeping = increments(9, 1);
    sweeping.sweeps = sweep([dot(9, 1)], [dot(6, 1)]);
    let asserting = counts::of(|| state.context.assert_invariants()).1.compared;
    let Work { compared, .. } = apply(&mut state, sweeping);
    assert!(compared - asserting < 24 * 13, "{} were compared", compared - asserting);
}

#[test]
fn sweeping_deltas_are_joined_one_by_one() {
    let n = 1 << 10;
    let deltas: Vec<_> =
        (1..=n).map(|n| (increments(9, n).only(&[dot(9, n)].into_iter().collect()), n)).collect();
    let (joined, work) = counts::of(|| {
        deltas.into_iter().fold(Delta::<Counter>::default(), |mut all, (mut delta, n)| {
            delta.sweeps = sweep([dot(9, n)], [dot(6, mix(n) % (1 << 40) + 1)]);
            all.join(delta);
            all
        })
    });
    assert_eq!(joined.sweeps().len() as u64, n);
    assert!(work.compared as u64 <= n * 16 * u64::from(n.ilog2()), "{work:?}");
}

/// Names are never removed, so a refused delta must leave none.
#[test]
fn refused_deltas_leave_no_names() {
    let mut state = Causal::<Counter>::default();
    state.apply(increments(5, 1));
    let mut behind = increments(9, 1);
    behind.sweeps = sweep([dot(9, 1)], [dot(6, 1)]);
    let before = state.clone();
    assert_eq!(state.try_apply(behind), Err(ApplyError::Behind));
    let mut too_many = increments(7, 1);
    too_many.join(increments(8, 1));
    assert_eq!(state.apply_within(too_many, 2), Err(ApplyError::Full));
    assert_eq!((state.names().ids(), &state), (before.names().ids(), &before));
}

/// Replicas that occur only in kills and horizons get no names.
#[test]
fn names_are_those_of_events_that_were_taken() {
    let mut state = Causal::<Counter>::default();
    state.apply(increments(5, 1));
    let kills = [dot(7, 1)].into();
    let change = DotsChange::new([Event { dot: dot(9, 1), add: None, kills }].into_iter().collect());
    let events = [dot(5, 1), dot(9, 1)].into_iter().collect();
    let sweeps = sweep([dot(9, 1)], [dot(5, 1)]);
    state.apply(Delta { events, change, sweeps });
    assert_eq!(state.names().ids(), [id(5), id(9)]);
    assert_eq!(state.ahead().replicas().collect::<Vec<_>>(), [id(7)]);
}
