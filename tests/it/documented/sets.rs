//! Histories of sets: the members after concurrent writes that arrive in different orders.

use rejoin::{DotStore, Lattice, OrSet, Replica, ReplicaId, RwSet, Version};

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
fn or_set_removal_arrives_before_the_insertion_it_removes() {
    let [mut a, mut b, mut c] = trio::<OrSet<&str>>();
    let insertion = a.edit(|set| set.insert("milk")).delta;
    b.apply(insertion.clone());
    let removal = b.edit(|set| set.remove("milk")).delta;

    assert!(c.apply(removal.clone()));
    assert!(!c.contains("milk"));
    assert_eq!(c.ahead(), insertion.events());

    assert!(
        c.apply(insertion.clone()),
        "the event is new, although its member was removed before it arrived"
    );
    assert!(!c.contains("milk"));
    assert!(c.ahead().is_empty());
    assert!(c.state() == b.state());

    assert!(!c.apply(insertion) && !c.apply(removal), "late copies restore nothing");
    assert!(!c.join_ref(a.state()), "neither does an old state");
    assert!(c.is_empty());
}

#[test]
fn or_set_removal_kills_only_the_insertion_that_it_has_seen() {
    let [mut a, mut b, mut c] = trio::<OrSet<&str>>();
    let by_a = a.edit(|set| set.insert("x")).delta;
    b.edit(|set| set.insert("x"));
    c.apply(by_a);
    c.edit(|set| set.remove("x"));
    assert!(!c.contains("x"));
    agree([&mut a, &mut b, &mut c]);
    assert!(a.contains("x") && b.contains("x") && c.contains("x"));

    // Now c removes the member and has seen all insertions, while b inserts it once more, and a
    // gets the first insertion of b.
    let removal = c.edit(|set| set.remove("x")).delta;
    let again = b.edit(|set| set.insert("x")).delta;
    a.apply(again.clone());
    assert!(a.contains("x"));
    a.apply(removal);
    assert!(a.contains("x"));
    c.apply(again);
    assert!(c.contains("x"));
    let last = c.edit(|set| set.remove("x")).delta;
    a.apply(last);
    assert!(!a.contains("x"));
    assert!(a.state() == c.state());
}

#[test]
fn or_set_clear_keeps_concurrent_insertions() {
    let [mut a, mut b, mut c] = trio::<OrSet<&str>>();
    a.edit(|set| set.extend(["x", "y", "z"]));
    agree([&mut a, &mut b, &mut c]);
    let stale = a.state().clone();
    b.edit(|set| set.clear());
    c.edit(|set| set.extend(["w", "y"]));
    a.edit(|set| set.remove("z"));
    agree([&mut a, &mut b, &mut c]);
    assert!(a.iter().eq(&["w", "y"]));
    assert_eq!(a.len(), 2);
    assert!(!a.join_ref(&stale));
    assert!(a.state() == b.state() && b.state() == c.state());
}

#[test]
fn or_set_second_insertion_survives_a_removal_that_saw_only_the_first() {
    let [mut a, mut b, mut c] = trio::<OrSet<&str>>();
    let first = a.edit(|set| set.insert("x")).delta;
    b.apply(first.clone());
    c.apply(first);
    let second = b.edit(|set| set.insert("x")).delta; // replaces the first
    let removal = c.edit(|set| set.remove("x")).delta; // of the first
    a.apply(removal.clone());
    assert!(!a.contains("x"));
    a.apply(second.clone());
    assert!(a.contains("x"));
    b.apply(removal);
    c.apply(second);
    assert!(a.state() == b.state() && b.state() == c.state());
    assert_eq!(a.len(), 1);
}

#[test]
fn or_set_transaction_of_three_writes_can_arrive_in_three_parts() {
    let [mut a, mut b, mut c] = trio::<OrSet<&str>>();
    let delta = a
        .edit(|set| {
            set.insert("x");
            assert!(set.contains("x"), "a transaction reads what it has written");
            set.remove("x");
            set.insert("y");
            set.remove("never there"); // does nothing, and is no event
        })
        .delta;
    assert_eq!(delta.events().dot_count(), 3);
    let dots: Vec<_> = delta.events().dots().collect();
    let all_but = |n: usize| -> Version {
        dots.iter().enumerate().filter(|(at, _)| *at != n).map(|(_, dot)| *dot).collect()
    };
    let [insertion, removal, other] = [0, 1, 2].map(|n| delta.without(&all_but(n)));

    b.apply(insertion.clone());
    assert!(b.iter().eq(&["x"]), "only a half of the transaction has arrived");
    b.apply(other.clone());
    assert!(b.iter().eq(&["x", "y"]));
    b.apply(removal.clone());
    assert!(b.iter().eq(&["y"]));

    let mut group = removal;
    group.join(insertion);
    c.apply(other);
    c.apply(group);
    c.apply(delta);
    assert!(a.state() == b.state() && b.state() == c.state());
}

#[test]
fn rw_set_removal_wins_until_an_insertion_has_seen_it() {
    let [mut a, mut b, mut c] = trio::<RwSet<&str>>();
    a.edit(|admins| admins.insert("eve"));
    agree([&mut a, &mut b, &mut c]);
    let stale = a.state().clone();
    b.edit(|admins| admins.remove("eve"));
    c.edit(|admins| admins.insert("eve"));
    agree([&mut a, &mut b, &mut c]);
    assert!(!a.contains("eve") && a.is_empty() && a.iter().next().is_none());
    let back = a.edit(|admins| admins.insert("eve")).delta;
    assert!(a.contains("eve"));
    c.apply(back);
    c.join_ref(&stale);
    c.join_ref(b.state());
    assert!(c.contains("eve"));
    assert!(a.state() == c.state());
}

#[test]
fn rw_set_insertion_that_has_seen_the_removal_also_restores_one_that_has_not() {
    let [mut a, mut b, mut c] = trio::<RwSet<&str>>();
    a.edit(|set| set.insert("x"));
    agree([&mut a, &mut b, &mut c]);
    let removal = b.edit(|set| set.remove("x")).delta;
    let unaware = c.edit(|set| set.insert("x")).delta;
    a.apply(removal.clone());
    let aware = a.edit(|set| set.insert("x")).delta;

    // On this way c first gets the insertion that kills the removal, and last the removal.
    c.apply(aware.clone());
    assert!(c.contains("x"));
    c.apply(removal);
    assert!(c.contains("x"), "the removal was killed before it arrived");
    b.apply(unaware.clone());
    assert!(!b.contains("x"));
    b.apply(aware);
    assert!(b.contains("x"));
    a.apply(unaware);
    assert!(a.state() == b.state() && b.state() == c.state());
}

#[test]
fn rw_set_removal_of_an_absent_member_wins_over_a_concurrent_insertion() {
    let [mut a, mut b, mut c] = trio::<RwSet<&str>>();
    let insertion = a.edit(|set| set.insert("eve")).delta;
    let removal = b.edit(|set| set.remove("eve")).delta;
    assert!(!removal.is_empty(), "a removal is an event even if the member was absent");
    c.apply(insertion.clone());
    assert!(c.contains("eve"));
    c.apply(removal.clone());
    assert!(!c.contains("eve"));
    b.apply(insertion);
    a.apply(removal);
    assert!(a.state() == b.state() && b.state() == c.state());
    assert_eq!(a.iter().count(), 0);
}

#[test]
fn rw_set_insertion_must_have_seen_every_removal() {
    let [mut a, mut b, mut c] = trio::<RwSet<&str>>();
    a.edit(|set| set.insert("x"));
    agree([&mut a, &mut b, &mut c]);
    let by_b = b.edit(|set| set.remove("x")).delta;
    let by_c = c.edit(|set| set.remove("x")).delta;
    a.apply(by_b);
    let back = a.edit(|set| set.insert("x")).delta;
    assert!(a.contains("x"));
    b.apply(back.clone());
    assert!(b.contains("x"));
    c.apply(back);
    assert!(!c.contains("x"), "no insertion has seen c's removal");
    a.apply(by_c);
    assert!(!a.contains("x"));
    agree([&mut a, &mut b, &mut c]);
    assert!(!b.contains("x"));
    b.edit(|set| set.insert("x"));
    agree([&mut a, &mut b, &mut c]);
    assert!(c.iter().eq(&["x"]));
}

#[test]
fn rw_set_reset_removes_only_the_removals_that_it_has_seen() {
    let [mut a, mut b, mut c] = trio::<RwSet<&str>>();
    a.edit(|set| set.extend(["x", "y"]));
    agree([&mut a, &mut b, &mut c]);
    let removal = b.edit(|set| set.remove("x")).delta;
    a.apply(removal);
    let reset = a.edit(|set| set.reset()).delta; // has seen both insertions and the removal of x
    let meanwhile = c
        .edit(|set| {
            set.insert("x"); // would have lost against the removal, which is forgotten
            set.remove("y"); // not seen by the reset
        })
        .delta;
    assert!(a.is_empty());
    a.apply(meanwhile.clone());
    assert!(a.iter().eq(&["x"]));
    b.apply(meanwhile);
    assert!(!b.contains("x"), "b still holds the removal");
    b.apply(reset);
    assert!(b.contains("x") && !b.contains("y"));
    let late = c.edit(|set| set.insert("z")).delta;
    b.apply(late);
    agree([&mut a, &mut b, &mut c]);
    assert!(c.iter().eq(&["x", "z"]));
}

#[test]
fn rw_set_clear_wins_only_over_insertions_of_members_that_it_has_seen() {
    let [mut a, mut b, mut c] = trio::<RwSet<&str>>();
    a.edit(|set| set.insert("seen"));
    agree([&mut a, &mut b, &mut c]);
    let clearing = b.edit(|set| set.clear()).delta;
    let insertions = c.edit(|set| set.extend(["seen", "new"])).delta;
    a.apply(insertions.clone());
    a.apply(clearing.clone());
    b.apply(insertions);
    c.apply(clearing);
    assert!(a.iter().eq(&["new"]));
    assert!(a.state() == b.state() && b.state() == c.state());
}
