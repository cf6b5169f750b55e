//! Histories of counters: each increment counts once.

use rejoin::{
    Counter, DotStore, EditError, GCounter, Lattice, Overflow, PnCounter, Replica, ReplicaId, Version,
};

fn trio<T: rejoin::Data>() -> [Replica<T>; 3] {
    [1, 2, 3].map(|n| Replica::with_id(ReplicaId::from_u128(n)))
}

/// Joins all states, so that all replicas have all events. Each gets them in another order.
fn agree<S: DotStore + 'static>([a, b, c]: [&mut Replica<S>; 3]) {
    c.join_ref(a.state());
    a.join_ref(b.state());
    a.join_ref(c.state());
    b.join_ref(c.state());
    b.join_ref(a.state());
    c.join_ref(b.state());
    assert!(a.state() == b.state() && b.state() == c.state());
}

#[test]
fn g_counter_deltas_doubled_late_and_grouped_count_once() -> Result<(), EditError<Overflow>> {
    let [mut a, mut b, mut c] = trio::<GCounter>();
    let two = a.try_edit(|likes| likes.increment(2))?.delta;
    let three_more = a.try_edit(|likes| likes.increment(3))?.delta;
    let by_b = b
        .try_edit(|likes| {
            likes.increment(4)?;
            likes.increment(6)
        })?
        .delta;
    assert!(c.apply(three_more.clone()));
    assert_eq!(c.get(), 5, "a share includes earlier increments");
    assert!(c.apply(two.clone()), "the event is new, but changes nothing");
    assert!(!c.apply(three_more.clone()));
    assert_eq!(c.get(), 5);
    let mut group = by_b.clone();
    group.join(two);
    group.join(three_more);
    b.apply(group.clone());
    assert!(c.apply(group));
    a.apply(by_b);
    assert_eq!((a.get(), b.get(), c.get()), (15, 15, 15));
    assert_eq!((c.share(a.id()), c.share(b.id()), c.share(c.id())), (5, 10, 0));
    assert!(a.state() == b.state() && b.state() == c.state());
    Ok(())
}

#[test]
fn g_counter_refuses_to_overflow_a_share_and_reads_wider_than_any_sum() {
    let [mut a, mut b, mut c] = trio::<GCounter>();
    let full = a.try_edit(|likes| likes.increment(u64::MAX)).unwrap().delta;
    assert_eq!(a.try_edit(|likes| likes.increment(1)), Err(EditError::Failed(Overflow)));
    assert_eq!(a.get(), u128::from(u64::MAX), "nothing has changed");
    let also_full = b.try_edit(|likes| likes.increment(u64::MAX)).unwrap().delta;
    c.try_edit(|likes| likes.increment(5)).unwrap();
    c.apply(full);
    c.apply(also_full);
    assert_eq!(c.get(), 2 * u128::from(u64::MAX) + 5);
    assert!(a.try_edit(|likes| likes.increment(0)).is_ok(), "adding 0 does not overflow");
}

#[test]
fn g_counter_stale_state_changes_nothing_and_an_empty_increment_neither() -> Result<(), EditError<Overflow>> {
    let [mut a, mut b, mut c] = trio::<GCounter>();
    a.try_edit(|likes| likes.increment(1))?;
    let stale = a.state().clone();
    a.try_edit(|likes| likes.increment(1))?;
    b.try_edit(|likes| likes.increment(10))?;
    b.join(a.state().clone());
    assert!(!b.join(stale.clone()));
    assert!(c.join(stale));
    assert_eq!((b.get(), c.get()), (12, 1));
    let nothing = a.try_edit(|likes| likes.increment(0))?.delta;
    assert!(!b.apply(nothing));
    c.join(b.state().clone());
    a.join(c.state().clone());
    assert!(a.state() == b.state() && b.state() == c.state());
    Ok(())
}

#[test]
fn pn_counter_counts_concurrent_changes_in_any_order() -> Result<(), EditError<Overflow>> {
    let [mut a, mut b, mut c] = trio::<PnCounter>();
    let plus = a.try_edit(|balance| balance.add(2))?.delta;
    let minus = a.try_edit(|balance| balance.subtract(7))?.delta;
    let by_b = b.try_edit(|balance| balance.subtract(5))?.delta;
    c.apply(minus.clone());
    c.apply(by_b.clone());
    c.apply(plus.clone());
    assert!(!c.apply(minus) && !c.apply(plus) && !c.apply(by_b.clone()));
    assert_eq!(c.get(), -10);
    assert_eq!(c.share(a.id()), (2, 7));
    let by_c = c
        .try_edit(|balance| {
            balance.add(1)?;
            balance.subtract(1)
        })?
        .delta;
    a.apply(by_b);
    a.apply(by_c);
    b.join(a.state().clone());
    assert_eq!((a.get(), b.get()), (-10, -10));
    assert!(a.state() == b.state() && b.state() == c.state());
    Ok(())
}

#[test]
fn pn_counter_failed_transaction_counts_nothing() {
    let [mut a, mut b, mut c] = trio::<PnCounter>();
    a.try_edit(|balance| balance.subtract(1)).unwrap();
    let failed = a.try_edit(|balance| {
        balance.subtract(3)?;
        balance.add(u64::MAX)?;
        balance.add(1)
    });
    assert_eq!(failed, Err(EditError::Failed(Overflow)));
    assert_eq!(a.get(), -1);
    let next = a.try_edit(|balance| balance.subtract(1)).unwrap().delta;
    b.apply(next);
    assert_eq!(b.get(), -2);
    c.try_edit(|balance| balance.add(2)).unwrap();
    c.join(b.state().clone());
    assert_eq!(c.get(), 0);
}

#[test]
fn pn_counter_stale_states_meet_in_a_ring() -> Result<(), EditError<Overflow>> {
    let [mut a, mut b, mut c] = trio::<PnCounter>();
    a.try_edit(|balance| balance.add(100))?;
    b.join(a.state().clone());
    a.try_edit(|balance| balance.subtract(1))?;
    b.try_edit(|balance| balance.subtract(10))?;
    c.join(b.state().clone());
    assert_eq!(c.get(), 90);
    c.try_edit(|balance| balance.add(1_000))?;
    a.join(c.state().clone());
    assert_eq!(a.get(), 1_089);
    b.join(a.state().clone());
    c.join(b.state().clone());
    assert_eq!((b.get(), c.get()), (1_089, 1_089));
    assert!(!a.join(b.state().clone()));
    Ok(())
}

#[test]
fn counter_reset_removes_what_it_has_seen_and_keeps_concurrent_increments() {
    let [mut a, mut b, mut c] = trio::<Counter>();
    a.edit(|visits| visits.add(100));
    agree([&mut a, &mut b, &mut c]);
    let stale = a.state().clone();
    let reset = a.edit(|visits| visits.reset()).delta;
    let one = b.edit(|visits| visits.add(1)).delta;
    c.apply(one.clone());
    assert_eq!(c.get(), 101);
    let second_reset = c.edit(|visits| visits.reset()).delta; // has seen b's increment as well
    let minus = b.edit(|visits| visits.add(-5)).delta;
    a.apply(one);
    assert_eq!(a.get(), 1);
    a.apply(second_reset.clone());
    assert_eq!(a.get(), 0);
    a.apply(minus);
    assert_eq!(a.get(), -5);
    assert!(!a.join_ref(&stale));
    b.apply(second_reset);
    b.apply(reset);
    agree([&mut a, &mut b, &mut c]);
    assert_eq!(b.get(), -5);
}

#[test]
fn counter_reset_may_arrive_before_the_increments_that_it_removes() {
    let [mut a, mut b, mut c] = trio::<Counter>();
    let five = a.edit(|visits| visits.add(5)).delta;
    let seven = a.edit(|visits| visits.add(7)).delta;
    b.apply(seven.clone()); // and not the five
    assert_eq!(b.get(), 7);
    let reset = b.edit(|visits| visits.reset()).delta;
    c.apply(reset.clone());
    c.apply(seven.clone());
    assert_eq!(c.get(), 0);
    c.apply(five.clone());
    assert_eq!(c.get(), 5, "the reset has not seen the five");
    let mut group = reset;
    group.join(seven);
    a.apply(group);
    b.apply(five);
    agree([&mut a, &mut b, &mut c]);
    assert_eq!(a.get(), 5);
}

#[test]
fn counter_transaction_is_one_increment_and_a_reset_in_it_takes_what_came_before() {
    let [mut a, mut b, mut c] = trio::<Counter>();
    let three = a
        .edit(|visits| {
            visits.add(1);
            visits.add(0);
            visits.add(2);
        })
        .delta;
    assert_eq!(three.events().dot_count(), 1);
    assert!(a.edit(|visits| visits.add(0)).delta.is_empty());
    b.apply(three.clone());
    let anew = b
        .edit(|visits| {
            visits.add(10);
            visits.reset();
            assert_eq!(visits.get(), 0);
            visits.add(4);
        })
        .delta;
    assert_eq!(b.get(), 4);
    c.apply(anew.without(&Version::new()));
    assert_eq!(c.get(), 4);
    c.apply(three.clone());
    assert_eq!(c.get(), 4);
    let more = a.edit(|visits| visits.add(-1)).delta;
    c.apply(more.without(three.events()));
    a.apply(anew);
    agree([&mut a, &mut b, &mut c]);
    assert_eq!(a.get(), 3);
    a.edit(|visits| visits.reset());
    assert!(a.edit(|visits| visits.reset()).delta.is_empty(), "there is nothing to remove");
}

#[test]
fn counter_increments_of_a_failed_transaction_are_not_mixed_with_later_ones() {
    let [mut a, mut b, mut c] = trio::<Counter>();
    let one = a.edit(|visits| visits.add(1)).delta;
    a.try_edit(|visits| {
        visits.add(1);
        Err::<(), _>(())
    })
    .expect_err("it fails");
    let next = a.edit(|visits| visits.add(2)).delta;
    assert!(!one.events().intersects(next.events()));
    b.apply(next.clone());
    assert_eq!(b.get(), 2);
    b.apply(one);
    let large = b
        .edit(|visits| {
            visits.add(i64::MAX);
            visits.add(i64::MAX); // the sum does not fit
        })
        .delta;
    assert_eq!(large.events().dot_count(), 2);
    c.apply(large);
    c.apply(next);
    assert_eq!(c.get(), 2 + 2 * i128::from(i64::MAX));
    agree([&mut a, &mut b, &mut c]);
    assert_eq!(a.get(), 3 + 2 * i128::from(i64::MAX));
}
