//! Values as readers see them: equality without dots, printing and iteration; and states and deltas
//! that differ.

use std::fmt::Debug;

use rejoin::kernel::Handle;
use rejoin::kernel::Newtype;
use rejoin::kernel::{DotMap, Dots};
use rejoin::op::OpSet;
use rejoin::*;

record! {
    #[derive(Debug, PartialEq)]
    struct Card {
        name: LwwRegister<&'static str>,
        visits: Counter,
    }
}

fn writer<T: rejoin::Data>(n: u128) -> Replica<T> {
    Replica::with_id(ReplicaId::from_u128(n))
}

/// Two replicas make the same writes, and read equal values although their dots differ. Then one of
/// them writes more.
fn reads<S: DotStore + PartialEq + Debug + 'static>(
    printed: &str,
    write: fn(&mut Handle<'_, S>),
    more: fn(&mut Handle<'_, S>),
) {
    let [mut a, mut b] = [1, 2].map(writer::<S>);
    a.edit_at(0, |store| write(store));
    b.edit_at(0, |store| write(store));
    assert!(**a == **b, "readings are compared without dots: {a:?}, {b:?}");
    assert!(a.state() != b.state(), "roots are compared with their dots: {a:?}, {b:?}");
    assert_eq!(format!("{:?}", **a), printed);
    b.edit_at(1, |store| more(store));
    assert!(**a != **b, "the readings differ: {a:?}, {b:?}");
}

#[test]
fn causal_types_are_compared_and_printed_as_they_read() {
    reads::<OrSet<u8>>("{1, 2}", |set| set.extend([2, 1]), |set| _ = set.remove(&1));
    reads::<RwSet<u8>>("{1, 2}", |set| set.extend([2, 1]), |set| _ = set.remove(1));
    reads::<EwFlag>("EwFlag(true)", |flag| flag.enable(), |flag| flag.disable());
    reads::<DwFlag>("DwFlag(true)", |flag| flag.enable(), |flag| flag.disable());
    reads::<MvRegister<u8>>("{7}", |register| register.set(7), |register| register.set(8));
    reads::<LwwRegister<u8>>("LwwRegister(Some(7))", |register| register.set(7), |register| register.set(8));
    reads::<Highest<u8>>("Highest(Some(7))", |highest| highest.offer(7), |highest| highest.offer(8));
    reads::<Lowest<u8>>("Lowest(Some(7))", |lowest| lowest.offer(7), |lowest| lowest.offer(6));
    reads::<TtlMap<u8, char>>("{1: ('a', 9)}", |map| _ = map.insert(1, 'a', 9), |map| _ = map.touch(&1, 10));
    reads::<Counter>("Counter(-3)", |counter| counter.add(-3), |counter| counter.add(1));
    reads::<LwwMap<u8, char>>("{1: 'a'}", |map| _ = map.insert(1, 'a'), |map| _ = map.insert(1, 'b'));
    reads::<Map<u8, Counter>>("{1: Counter(5)}", |map| map.entry(1).add(5), |map| map.entry(1).add(1));
    reads::<Text>("\"tea\"", |text| text.push("tea"), |text| text.push("s"));
    reads::<RichText<u8, u8>>(
        "RichText { text: \"tea\", marks: {} }",
        |text| text.push("tea"),
        |text| text.push("s"),
    );
    reads::<List<u8>>("[2, 1]", |list| list.extend([2, 1]), |list| list.remove(0));
    reads::<ListOf<Counter>>("[Counter(5)]", |list| list.push().add(5), |list| list.insert(0).add(5));
    reads::<Dots<u8>>("[7]", |dots| dots.write(7), |dots| dots.write(8));
    reads::<DotMap<u8, Dots<u8>>>(
        "{1: [7]}",
        |keyed| keyed.entry(1).write(7),
        |keyed| keyed.entry(2).write(7),
    );
    let grow = |tree: &mut Handle<'_, MovableTree<Counter>>| {
        let top = tree.push(None);
        let below = tree.push(Some(&top));
        tree.get_mut(&below).unwrap().add(5);
    };
    reads::<MovableTree<Counter>>("[(0, Counter(0)), (1, Counter(5))]", grow, |tree| _ = tree.push(None));
    let write = |card: &mut Handle<'_, Card>| {
        card.name.set("ada");
        card.visits.add(1);
    };
    reads::<Card>("Card { name: LwwRegister(Some(\"ada\")), visits: Counter(1) }", write, |card| {
        card.visits.add(1)
    });
}

#[test]
fn siblings_and_empty_registers_are_distinguished() {
    let [mut a, mut b] = [1, 2].map(writer::<MvRegister<u8>>);
    assert!(a.is_empty());
    a.edit(|register| register.set(7));
    b.edit(|register| register.set(8));
    a.join_ref(b.state());
    assert!(!a.is_empty() && a.is_conflicted());
    assert_eq!((a.inner().len(), format!("{:?}", **a)), (2, "{7, 8}".to_string()));
    a.edit(|register| register.clear());
    assert!(a.is_empty() && a.inner().is_empty());

    let mut lww = writer::<LwwRegister<u8>>(1);
    assert!(lww.is_empty() && lww.get().is_none());
    lww.edit(|register| register.set(7));
    assert!(!lww.is_empty());
}

#[test]
fn plain_values_are_printed_whole() {
    let [a, b] = [1, 2].map(ReplicaId::from_u128);
    let (id, other) = ("00000000-0000-0000-0000-000000000001", "00000000-0000-0000-0000-000000000002");
    let print = |value: &dyn Debug| format!("{value:?}");
    let mut up = GCounter::new();
    up.increment(a, 3).unwrap();
    assert_eq!(print(&up), format!("GCounter({{{id}: 3}})"));
    let mut both = PnCounter::new();
    both.add(a, 3).unwrap();
    both.subtract(a, 1).unwrap();
    assert!(print(&both).starts_with(&format!("PnCounter({{{id}: ")), "{both:?}");
    let mut stock = BoundedCounter::new();
    stock.increment(a, 3).unwrap();
    stock.transfer(a, b, 1).unwrap();
    stock.decrement(a, 2).unwrap();
    let (given, spent) = (format!("({id}, {id}): 3, ({id}, {other}): 1"), format!("{id}: 2"));
    assert_eq!(print(&stock), format!("BoundedCounter {{ given: {{{given}}}, spent: {{{spent}}} }}"));
    assert_eq!(print(&GSet::from_iter([2, 1])), "{1, 2}");
    let mut once = TwoPhaseSet::from_iter([1, 2]);
    once.remove(&1);
    assert_eq!(print(&once), "TwoPhaseSet { live: {2}, removed: {1} }");
    let stamp = Stamp::new(causality::Ticks::at_millis(5), a);
    assert_eq!(print(&Latest::written(stamp, 'x')), format!("Latest(Some((5ms+0@{id}, 'x')))"));
}

#[test]
fn identities_versions_and_clocks_are_printed_by_name() {
    let a = ReplicaId::from_u128(1);
    let id = "00000000-0000-0000-0000-000000000001";
    assert_eq!((format!("{a}"), format!("{a:?}")), (id.to_string(), id.to_string()));
    assert_eq!(id.parse::<ReplicaId>().unwrap(), a);
    assert_eq!(ReplicaId::from(uuid::Uuid::from(a)), a);
    assert_eq!(uuid::Uuid::from(a).as_u128(), 1);
    let dots = [1, 2, 5].map(|counter| Dot::new(a, counter).unwrap());
    assert_eq!((format!("{}", dots[2]), format!("{:?}", dots[2])), (format!("{id}:5"), format!("{id}:5")));
    assert_eq!(format!("{:?}", Version::from_iter(dots)), format!("{{{id}: [1..=2, 5..=5]}}"));
    assert_eq!(format!("{:?}", VectorClock::from_iter([(a, 3)])), format!("{{{id}: 3}}"));
}

#[test]
fn roots_writers_handles_and_deltas_are_printed_with_what_is_in_them() {
    let mut a = writer::<OrSet<u8>>(1);
    let mut within = String::new();
    let delta = a
        .edit(|set| {
            set.insert(7);
            within = format!("{set:?}");
        })
        .delta;
    assert_eq!(within, "{7}");
    let id = a.id();
    let root = format!("Causal {{ store: {{7}}, version: {{{id}: [1..=1]}}, ahead: {{}}, .. }}");
    assert_eq!(format!("{:?}", a.state()), root);
    assert_eq!(format!("{a:?}"), format!("Replica {{ id: {id}, state: {root}, .. }}"));
    let printed = format!("{delta:?}");
    assert!(printed.starts_with(&format!("Delta {{ events: {{{id}: [1..=1]}}, change: ")), "{printed}");
    assert!(printed.contains(&format!("dot: {id}:1")) && !printed.contains("sweeps"), "{printed}");
}

#[test]
fn errors_name_the_problem_and_say_that_nothing_was_done() {
    let [a, b] = [1, 2].map(ReplicaId::from_u128);
    let mut stock = BoundedCounter::new();
    let asked = stock.decrement(a, 3).unwrap_err();
    assert_eq!(asked.to_string(), "3 asked for, and 0 held; nothing was changed");
    stock.increment(b, 9).unwrap();
    let asked = stock.decrement(a, 3).unwrap_err();
    assert_eq!(
        asked.to_string(),
        format!("3 asked for, and 0 held; nothing was changed (replica {b} holds 9)")
    );
    let mut counter = GCounter::new();
    counter.increment(a, u64::MAX).unwrap();
    assert!(!counter.increment(a, 1).unwrap_err().to_string().is_empty());
    assert_eq!(kernel::Full.to_string(), "the state cannot name more replicas; nothing was applied");
    let mut clock = HybridClock::resume(a, causality::Ticks::MAX);
    let exhausted = clock.tick(0).unwrap_err();
    assert_eq!(exhausted.to_string(), "there is no greater stamp; nothing was written");
    let drift =
        HybridClock::new(a).observe(Stamp::new(causality::Ticks::at_millis(100_000), b), 0).unwrap_err();
    assert!(drift.to_string().contains("100000 ms ahead"), "{drift}");
    let failure =
        laws::Failure { law: laws::Law::RoundTrip, story: vec!["A does".into()], seen: "this".into() };
    assert_eq!(failure.to_string(), "broken law: a loaded state is equal to the saved one\n  A does\nthis");
}

/// Compares two roots whose first events have the same dot, as after a copied identity. They differ
/// although their versions are equal.
fn told_apart<S: DotStore<Change: PartialEq + Debug> + Debug + 'static>(
    one: fn(&mut Handle<'_, S>),
    other: fn(&mut Handle<'_, S>),
) {
    let [mut a, mut b] = [1, 1].map(writer::<S>);
    let from_a = a.edit_at(0, |store| one(store)).delta;
    let from_b = b.edit_at(0, |store| other(store)).delta;
    assert!(a.same_version(&b));
    assert!(a.state() != b.state(), "{a:?}, {b:?}");
    assert!(from_a != from_b && from_a.events() == from_b.events(), "{from_a:?}, {from_b:?}");
    assert!(from_a == from_a.clone());
}

#[test]
fn states_and_deltas_are_compared_by_their_facts_and_not_by_their_versions_alone() {
    told_apart::<OrSet<u8>>(|set| _ = set.insert(1), |set| _ = set.insert(2));
    told_apart::<MvRegister<u8>>(|register| register.set(1), |register| register.set(2));
    told_apart::<Map<u8, Counter>>(|map| map.entry(1).add(1), |map| map.entry(1).add(2));
    told_apart::<Map<u8, Counter>>(|map| map.entry(1).add(1), |map| map.entry(2).add(1));
    told_apart::<Card>(|card| card.name.set("ada"), |card| card.visits.add(1));
    let [mut a, mut b] = [1, 2].map(writer::<OrSet<u8>>);
    let (from_a, from_b) = (a.edit(|set| set.insert(1)).delta, b.edit(|set| set.insert(1)).delta);
    assert!(from_a != from_b, "the same change in other events");
}

#[test]
fn loops_over_collections_see_their_members() {
    let mut set = GSet::new();
    set.extend([3, 1]);
    assert_eq!((&set).into_iter().collect::<Vec<_>>(), [&1, &3]);
    assert_eq!(set.into_iter().collect::<Vec<_>>(), [1, 3]);
    let once = TwoPhaseSet::from_iter([3, 1]);
    assert_eq!((&once).into_iter().collect::<Vec<_>>(), [&1, &3]);

    let mut sum = 0;
    let (mut rw, mut map, mut lww) =
        (writer::<RwSet<u8>>(1), writer::<Map<u8, Counter>>(1), writer::<LwwMap<u8, i128>>(1));
    rw.edit(|set| set.extend([1, 2]));
    map.edit(|map| map.entry(10).add(20));
    lww.edit(|map| map.insert(100, 200));
    for value in &**rw {
        sum += i128::from(*value);
    }
    for (key, value) in &**map {
        sum += i128::from(*key) + value.get();
    }
    for (key, value) in &**lww {
        sum += i128::from(*key) + value;
    }
    assert_eq!(sum, 333);

    let mut keyed = writer::<DotMap<u8, Dots<char>>>(1);
    keyed.edit(|keyed| keyed.entry(3).write('c'));
    assert_eq!((&**keyed).into_iter().map(|(key, _)| *key).collect::<Vec<_>>(), [3]);

    let mut mint = op::Mint::new(ReplicaId::from_u128(1));
    let mut ops = OpSet::new();
    assert!(ops.is_empty());
    for (value, len) in [(1, 1), (2, 2)] {
        ops.effect(ops.prepare_insert(value, &mut mint));
        assert_eq!((ops.len(), ops.is_empty()), (len, false));
    }
}

#[test]
fn the_value_of_a_present_key_can_be_written() {
    let mut map = writer::<Map<u8, Counter>>(1);
    map.edit(|map| {
        assert!(map.get_mut(&1).is_none());
        map.entry(1).add(5);
        map.get_mut(&1).unwrap().add(1);
    });
    assert_eq!(map.get(&1).map(Counter::get), Some(6));
    let mut keyed = writer::<DotMap<u8, Dots<u8>>>(1);
    keyed.edit(|keyed| {
        assert!(keyed.get_mut(&1).is_none());
        keyed.entry(1).write(5);
        keyed.get_mut(&1).unwrap().add(6);
    });
    assert!(keyed.get(&1).unwrap().values().eq(&[5, 6]));
}

#[test]
fn handles_can_be_bound_to_variables() {
    record! {
        #[derive(Debug)]
        struct Board {
            title: LwwRegister<&'static str>,
            cards: Map<u32, Card>,
        }
    }
    let mut boards = writer::<Map<&str, Board>>(1);
    boards.edit(|boards| {
        let mut board = boards.entry("home");
        board.title.set("at home");
        board.cards.entry(1).name.set("paint");

        let mut cards = boards.entry("home").cards;
        cards.entry(2).visits.add(1);
        cards.entry(3).visits.add(1);

        // `entry` borrows its handle, so a chain that is bound to a variable ends in `into_entry`.
        let mut card = boards.entry("home").cards.into_entry(1);
        card.visits.add(1);
        card.visits.add(1);

        if let Some(mut card) = boards.entry("home").cards.get_mut(&2) {
            card.name.set("tidy");
        }
        let Some(board) = boards.get_mut("home") else { panic!("it is there") };
        let Some(mut card) = board.cards.into_mut(&3) else { panic!("it is there") };
        card.name.set("rest");

        let mut found = boards.get_mut("home").and_then(|board| board.cards.into_mut(&4));
        assert!(found.as_mut().map(|card| card.visits.add(1)).is_none());
        assert!(boards.get_mut("office").is_none());
    });
    let names = |board: &Board| board.cards.values().filter_map(|card| card.name.get()).copied().collect();
    assert_eq!(boards.get("home").map(names), Some(vec!["paint", "tidy", "rest"]));
    assert_eq!(
        boards.get("home").and_then(|board| board.cards.get(&1)).map(|card| card.visits.get()),
        Some(2)
    );
}

#[test]
fn writes_return_whether_they_have_replaced_something() {
    writer::<Map<u8, Counter>>(1).edit(|map| {
        assert!(!map.remove(&1));
        map.entry(1);
        assert!(!map.remove(&1), "nothing was written there");
        map.entry(1).add(0);
        assert!(!map.remove(&1));
        map.entry(1).add(5);
        assert!(map.remove(&1));
        assert!(!map.remove(&1));
    });
    // The removal of a key also removes the removals in its set, which readers do not see.
    let mut map = writer::<Map<u8, RwSet<u8>>>(1);
    map.edit(|map| map.entry(1).remove(7));
    let commit = map.edit(|map| map.remove(&1));
    assert!(!commit.value && !commit.events().is_empty());

    writer::<LwwMap<u8, u8>>(1).edit(|map| {
        assert!(!map.remove(&1));
        assert!(map.insert(1, 5));
        assert!(!map.insert(1, 6));
        assert!(map.remove(&1));
        assert!(map.insert(1, 7));
    });
}

#[test]
fn collections_are_compared_with_those_of_std() {
    use std::collections::{BTreeMap, BTreeSet};

    let mut items = writer::<OrSet<String>>(1);
    items.edit(|items| {
        items.extend(["tea".into(), "milk".into()]);
        assert_eq!(*items, BTreeSet::from(["milk", "tea"]));
    });
    assert_eq!(items, BTreeSet::from(["milk", "tea"]));
    assert!(items != BTreeSet::from(["tea"]) && items != BTreeSet::from(["tea", "milk", "rice"]));
    assert_eq!((items.first(), items.last()), (Some(&"milk".into()), Some(&"tea".into())));

    let mut admins = writer::<RwSet<u8>>(1);
    admins.edit(|admins| {
        admins.extend([1, 2]);
        admins.remove(1);
    });
    assert_eq!(admins, BTreeSet::from([2]));

    let mut seen = GSet::from_iter([3, 1, 2]);
    seen.insert(2);
    assert_eq!(seen, BTreeSet::from([1, 2, 3]));
    assert_eq!((seen.first(), seen.last()), (Some(&1), Some(&3)));
    let mut once = TwoPhaseSet::from_iter([3, 1, 2]);
    once.remove(&3);
    assert_eq!(once, BTreeSet::from([1, 2]));
    assert_eq!((once.first(), once.last()), (Some(&1), Some(&2)));

    let mut shop = writer::<Map<&str, Map<&str, Counter>>>(1);
    shop.edit(|shop| shop.entry("ada").entry("tea").add(2));
    assert_eq!(shop, BTreeMap::from([("ada", BTreeMap::from([("tea", 2)]))]));
    assert!(shop != BTreeMap::from([("ada", BTreeMap::from([("tea", 3)]))]));
    assert!(shop != BTreeMap::from([("ada", BTreeMap::from([("tea", 2)])), ("ben", BTreeMap::new())]));

    let mut settings = writer::<LwwMap<&str, u8>>(1);
    settings.edit(|settings| settings.extend([("volume", 3), ("light", 7)]));
    assert_eq!(settings, BTreeMap::from([("volume", 3), ("light", 7)]));
    assert!(
        settings != BTreeMap::from([("volume", 3)])
            && settings != BTreeMap::from([("volume", 3), ("light", 8)])
    );
}
