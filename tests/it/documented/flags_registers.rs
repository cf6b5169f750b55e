//! Histories of flags and registers: which of several writes wins.

use rejoin::kernel::Newtype;
use rejoin::{DotStore, DwFlag, EwFlag, MvRegister, Replica, ReplicaId};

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
fn ew_flag_stays_enabled_if_the_disabling_has_not_seen_an_enabling() {
    let [mut a, mut b, mut c] = trio::<EwFlag>();
    assert!(!a.is_enabled(), "it starts disabled");
    let by_a = a.edit(|flag| flag.enable()).delta;
    let by_b = b.edit(|flag| flag.enable()).delta;
    c.apply(by_a.clone());
    let off = c.edit(|flag| flag.disable()).delta; // saw a's, and not b's
    assert!(!c.is_enabled());
    a.apply(off.clone());
    assert!(!a.is_enabled());
    b.apply(off.clone());
    assert!(b.is_enabled());
    agree([&mut a, &mut b, &mut c]);
    assert!(a.is_enabled());
    let off_for_good = a.edit(|flag| flag.disable()).delta; // saw them all
    c.apply(off_for_good.clone());
    b.apply(off_for_good);
    assert!(!c.apply(by_b) && !c.apply(by_a));
    assert!(!a.is_enabled() && !b.is_enabled() && !c.is_enabled());
}

#[test]
fn ew_flag_disabling_may_arrive_first_and_affects_no_other_enabling() {
    let [mut a, mut b, mut c] = trio::<EwFlag>();
    let on = a.edit(|flag| flag.enable()).delta;
    b.apply(on.clone());
    let off = b.edit(|flag| flag.disable()).delta;
    let on_again = b.edit(|flag| flag.enable()).delta;
    c.apply(off);
    assert!(!c.is_enabled());
    c.apply(on);
    assert!(!c.is_enabled());
    c.apply(on_again.clone());
    assert!(c.is_enabled());
    a.apply(on_again);
    assert!(a.is_enabled(), "the enabling arrived before the disabling that it has seen");
    agree([&mut a, &mut b, &mut c]);
    assert!(a.is_enabled());
}

#[test]
fn ew_flag_disabling_a_disabled_flag_has_no_effect() {
    let [mut a, mut b, mut c] = trio::<EwFlag>();
    let nothing = a.edit(|flag| flag.disable()).delta;
    assert!(nothing.is_empty());
    let on = b.edit(|flag| flag.enable()).delta;
    c.apply(on);
    assert!(!c.apply(nothing));
    let both = c
        .edit(|flag| {
            flag.disable();
            flag.enable();
        })
        .delta;
    a.apply(both);
    agree([&mut a, &mut b, &mut c]);
    assert!(a.is_enabled());
}

#[test]
fn dw_flag_disabling_a_disabled_flag_wins_over_a_concurrent_enabling() {
    let [mut a, mut b, mut c] = trio::<DwFlag>();
    assert!(!a.is_enabled(), "it starts disabled");
    let off = a.edit(|flag| flag.disable()).delta;
    assert!(!off.is_empty());
    let on = b.edit(|flag| flag.enable()).delta;
    c.apply(on.clone());
    assert!(c.is_enabled());
    c.apply(off);
    assert!(!c.is_enabled());
    let knowing = c.edit(|flag| flag.enable()).delta;
    a.apply(knowing);
    assert!(a.is_enabled(), "a replica that has seen the disabling can enable the flag again");
    a.apply(on);
    agree([&mut a, &mut b, &mut c]);
    assert!(b.is_enabled());
}

#[test]
fn dw_flag_needs_an_enabling_that_has_seen_both_disablings() {
    let [mut a, mut b, mut c] = trio::<DwFlag>();
    a.edit(|flag| flag.enable());
    agree([&mut a, &mut b, &mut c]);
    let stale = a.state().clone();
    let by_b = b.edit(|flag| flag.disable()).delta;
    c.edit(|flag| flag.disable());
    a.apply(by_b);
    a.edit(|flag| flag.enable());
    assert!(a.is_enabled());
    agree([&mut a, &mut b, &mut c]);
    assert!(!a.is_enabled());
    assert!(!a.join_ref(&stale));
    let on = b.edit(|flag| flag.enable()).delta;
    a.apply(on);
    assert!(a.is_enabled());
}

#[test]
fn dw_flag_reset_removes_only_the_disablings_that_it_has_seen() {
    let [mut a, mut b, mut c] = trio::<DwFlag>();
    let off = a.edit(|flag| flag.disable()).delta;
    b.apply(off.clone());
    let reset = b.edit(|flag| flag.reset()).delta; // forgets a's disabling
    assert!(!b.is_enabled());
    let on = c.edit(|flag| flag.enable()).delta; // has seen nothing at all
    a.apply(on.clone());
    assert!(!a.is_enabled());
    a.apply(reset.clone());
    assert!(a.is_enabled(), "the reset has removed the disabling, and does not disable");
    c.apply(reset);
    assert!(c.is_enabled());
    c.apply(off);
    assert!(c.is_enabled(), "the reset arrived before the disabling that it removes");
    b.apply(on);
    agree([&mut a, &mut b, &mut c]);

    // In the opposite case, a disabling that the reset has not seen stays.
    a.edit(|flag| flag.reset());
    b.edit(|flag| flag.disable());
    c.edit(|flag| flag.enable());
    agree([&mut a, &mut b, &mut c]);
    assert!(!a.is_enabled());
}

#[test]
fn mv_register_keeps_concurrent_values_in_one_order_until_the_next_write() {
    let [mut a, mut b, mut c] = trio::<MvRegister<&str>>();
    let by_a = a.edit(|title| title.set("zebra")).delta;
    let by_b = b.edit(|title| title.set("mouse")).delta;
    let by_c = c.edit(|title| title.set("apple")).delta;
    a.apply(by_c.clone());
    a.apply(by_b.clone());
    b.apply(by_a.clone());
    b.apply(by_c);
    c.apply(by_b);
    assert!(c.values().eq(&["mouse", "apple"]));
    let choice = c.edit(|title| title.set("fox")).delta; // has not seen the zebra
    c.apply(by_a);
    assert!(a.values().eq(&["zebra", "mouse", "apple"]), "ordered by replica, not by value or arrival");
    assert!(b.values().eq(a.values()) && b.get().is_none());
    assert!(c.values().eq(&["zebra", "fox"]) && c.is_conflicted());
    a.apply(choice);
    agree([&mut a, &mut b, &mut c]);
    assert!(a.values().eq(&["zebra", "fox"]));
    b.edit(|title| title.set("owl"));
    agree([&mut a, &mut b, &mut c]);
    assert_eq!((a.get(), a.is_conflicted()), (Some(&"owl"), false));
}

#[test]
fn mv_register_clear_removes_only_the_value_that_it_has_seen() {
    let [mut a, mut b, mut c] = trio::<MvRegister<u8>>();
    let one = a.edit(|register| register.set(1)).delta;
    let two = b.edit(|register| register.set(2)).delta;
    c.apply(one.clone());
    let clearing = c.edit(|register| register.clear()).delta;
    assert!(c.is_empty() && c.get().is_none());
    b.apply(clearing);
    assert_eq!(b.get(), Some(&2), "the clearing arrived before the value that it removes");
    b.apply(one);
    assert_eq!(b.get(), Some(&2));
    a.apply(two);
    assert!(a.is_conflicted());
    agree([&mut a, &mut b, &mut c]);
    assert_eq!(a.get(), Some(&2));
    a.edit(|register| register.clear());
    c.edit(|register| register.clear());
    agree([&mut a, &mut b, &mut c]);
    assert!(b.is_empty() && b.values().count() == 0);
}

#[test]
fn mv_register_reads_equal_concurrent_values_as_one() {
    let [mut a, mut b, mut c] = trio::<MvRegister<&str>>();
    a.edit(|register| register.set("tea"));
    b.edit(|register| register.set("tea"));
    let other = c.edit(|register| register.set("rum")).delta;
    a.join_ref(b.state());
    assert_eq!((a.get(), a.is_conflicted(), a.values().count()), (Some(&"tea"), false, 1));
    let writers = a.facts(|register| Some(register.inner())).map(|(dot, _)| dot.replica().as_u128());
    assert!(writers.eq([1, 2]), "written twice");
    a.apply(other);
    assert!(a.values().eq(&["tea", "rum"]) && a.get().is_none());
    agree([&mut a, &mut b, &mut c]);
    c.edit(|register| register.set("rum")); // the same once more, but having seen the tea
    agree([&mut a, &mut b, &mut c]);
    assert_eq!(a.get(), Some(&"rum"));
}
