//! The bytes of every type, in files. `docs/format.md` says when they may change, and how to write
//! them anew.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use rejoin::causality::Ticks;
use rejoin::*;

use super::id;

/// Checks that a file has these bytes. With `REJOIN_GOLDEN=write`, a missing file is written first.
pub(crate) fn assert_file_has(name: &str, bytes: &[u8]) {
    let path: PathBuf = [env!("CARGO_MANIFEST_DIR"), "tests", "golden", name].iter().collect();
    if !path.exists() && std::env::var("REJOIN_GOLDEN").is_ok_and(|what| what == "write") {
        std::fs::write(&path, bytes).unwrap();
    }
    assert_eq!(std::fs::read(path).unwrap_or_else(|error| panic!("{name}: {error}")), bytes, "{name}");
}

/// Checks that the file and the value have the same bytes. With any single wrong byte, the file is
/// refused or decodes to another value.
fn golden<T: Codec + PartialEq + std::fmt::Debug>(name: &str, value: &T) {
    let bytes = value.encode();
    assert_file_has(name, &bytes);
    assert_eq!(&T::decode(&bytes).unwrap(), value, "{name}");
    for end in 0..bytes.len() {
        assert!(T::decode(&bytes[..end]).is_err(), "{name}, cut off after {end}");
    }
    let is_deep = std::env::var_os("REJOIN_DEEP").is_some();
    let mut corrupted = bytes.clone();
    for at in 0..bytes.len() {
        // With `REJOIN_DEEP`, every value of each byte is tried. The default is one wrong bit, or
        // at least seven.
        for byte in (0..=u8::MAX).filter(|byte| is_deep || (byte ^ bytes[at]).count_ones() % 7 <= 1) {
            corrupted[at] = byte;
            if let Ok(other) = T::decode(&corrupted) {
                assert_eq!(other.encode(), corrupted, "{name}");
                assert_eq!(other == *value, corrupted == bytes, "{name}, byte {at} as {byte}");
            }
        }
        corrupted[at] = bytes[at];
    }
}

record! {
    #[derive(Debug, PartialEq, Codec)]
    struct Article {
        title: MvRegister<String>,
        tags: OrSet<String>,
        price: LwwRegister<u32>,
        stock: Counter,
        #[serde(rename = "for-sale")]
        for_sale: EwFlag,
        parts: Map<u8, Article>,
    }
}

/// Two replicas write concurrently, exchange their writes, and write again. Returns the state of
/// the first one, a group of the deltas of both without the first delta, and a delta with a single
/// event, if there is one.
fn apart<S: DotStore + codec::Columns + 'static>(
    write: impl Fn(&mut kernel::Handle<'_, S>, u8),
) -> (Causal<S>, Delta<S>, Option<Delta<S>>) {
    let mut a = Replica::<S>::with_id(id(0xA));
    let mut b = Replica::<S>::with_id(id(0xB));
    let at = |minute: u64| 1_700_000_000_000 + minute * 60_000;
    a.edit_at(at(0), |edit| write(edit, 0));
    let mut group = b.edit_at(at(1), |edit| write(edit, 1)).delta;
    group.join(a.edit_at(at(2), |edit| write(edit, 2)).delta);
    a.join_ref(b.state());
    let last = [a.edit_at(at(3), |edit| write(edit, 3)).delta, b.edit_at(at(4), |edit| write(edit, 4)).delta];
    for delta in &last {
        group.join(delta.clone());
    }
    a.join_ref(b.state());
    let event = last.into_iter().find(|delta| delta.kind() == codec::Kind::Event);
    (a.into_state(), group, event)
}

/// Checks two states and two deltas of a causal type.
fn causal<S>(name: &str, write: impl Fn(&mut kernel::Handle<'_, S>, u8))
where
    S: codec::Columns + DotStore<Change: PartialEq + std::fmt::Debug> + std::fmt::Debug + 'static,
{
    let (state, group, event) = apart::<S>(write);
    golden(&format!("{name}.state"), &state);
    golden(&format!("{name}.delta"), &group);
    golden(&format!("{name}.event"), &event.expect("a delta of one event"));
    // The group lacks the first delta, so it kills facts that have not arrived.
    let mut gaps = Causal::<S>::default();
    gaps.apply(group);
    golden(&format!("{name}.gaps"), &gaps);
}

#[test]
fn sets() {
    causal::<OrSet<String>>("or_set", |set, n| match n {
        3 => _ = set.remove("tea"),
        n => set.extend([["tea", "milk", "teapot"][usize::from(n % 3)].to_string(), "tea".to_string()]),
    });
    causal::<RwSet<u64>>("rw_set", |set, n| match n {
        2 | 3 => _ = set.remove(1 << 40),
        n => set.extend([u64::from(n), 1 << 40]),
    });
}

record! {
    #[derive(Debug, PartialEq, Codec)]
    struct Long {
        prices: LwwMap<String, i16>,
        words: Map<u8, OrSet<String>>,
    }
}

#[test]
fn long_columns() {
    let mut writers = [0xA, 0xB].map(|n| Replica::<Long>::with_id(id(n)));
    let mut state = Causal::<Long>::default();
    for n in 0..520_i16 {
        let (writer, mixed) = (&mut writers[usize::from(n % 3 == 0)], n.wrapping_mul(12_345));
        let written = writer.edit_at(1_700_000_000_000 + u64::from(n.unsigned_abs() / 5), |long| {
            long.prices.insert(format!("thé {mixed}"), mixed / 8);
            long.words.entry(n.to_le_bytes()[0] % 100).insert(format!("word {}", n / 100));
        });
        state.apply(written.delta);
    }
    let bytes = state.encode();
    assert_file_has("long.state", &bytes);
    assert_eq!(Causal::decode(&bytes).as_ref(), Ok(&state));
    assert_eq!(Causal::<Document>::decode(&bytes).unwrap().encode(), bytes);
    // The file is too long for every corruption.
    for at in (0..bytes.len()).step_by(if std::env::var_os("REJOIN_DEEP").is_some() { 1 } else { 13 }) {
        let mut corrupted = bytes.clone();
        corrupted[at] ^= 1 << (at % 8);
        let typed = Causal::<Long>::decode(&corrupted).map(|other| other.encode());
        let untyped = Causal::<Document>::decode(&corrupted).map(|other| other.encode());
        assert!([typed, untyped].into_iter().flatten().all(|again| again == corrupted), "byte {at}");
    }
}

#[test]
fn sequences() {
    causal::<Text>("text", |text, n| match n {
        0 => text.push("Grüße"),
        3 => text.remove(1..3),
        n => text.insert(usize::from(n).min(text.len()), "an alle"),
    });
    causal::<Map<u8, List<(u16, bool)>>>("list", |lists, n| {
        let mut list = lists.entry(7);
        if n == 3 { list.clear() } else { list.insert_all(0, [(u16::from(n), true), (700, false)]) }
    });
    causal::<RichText<String, bool>>("rich_text", |note, n| match n {
        2 => note.mark_exactly(1..3, "link", true),
        3 => note.unmark(0..2, "link"),
        n => {
            note.push("Grüße");
            note.mark(0..3 + usize::from(n), "bold", n == 0);
        }
    });
}

#[test]
fn items_that_are_moved() {
    causal::<ListOf<Counter>>("list_of", |list, n| match n {
        2 => list.move_to(0, 1),
        3 => list.get_mut(0).unwrap().add(n.into()),
        n => (0..2).for_each(|_| list.insert(usize::from(n).min(list.len())).add(i64::from(n) + 1)),
    });
    causal::<MovableTree<LwwRegister<String>>>("movable_tree", |tree, n| {
        let top: Vec<Place> = tree.children(None).copied().collect();
        match n {
            2 => assert!(tree.move_to(&top[0], Some(&top[1]), 0)),
            3 => tree.get_mut(&top[0]).unwrap().set(n.to_string()),
            n => {
                for name in ["a", "b"] {
                    let node = tree.push(None);
                    tree.get_mut(&node).unwrap().set(format!("{name}{n}"));
                }
            }
        }
    });
}

#[test]
fn flags_registers_and_counters() {
    causal::<EwFlag>("ew_flag", |flag, n| if n == 3 { flag.disable() } else { flag.enable() });
    causal::<DwFlag>("dw_flag", |flag, n| if n == 2 { flag.disable() } else { flag.enable() });
    causal::<MvRegister<i64>>("mv_register", |register, n| register.set(-i64::from(n) * 1_000));
    causal::<LwwRegister<(bool, Option<char>)>>("lww", |register, n| {
        register.set((n > 2, (n % 2 == 0).then_some('é')))
    });
    causal::<Counter>(
        "counter",
        |counter, n| if n == 3 { counter.reset() } else { counter.add(i64::from(n) - 2) },
    );
}

#[test]
fn the_greatest_and_deadlines() {
    causal::<Highest<u32>>("highest", |highest, n| highest.offer(300 * u32::from(n)));
    causal::<Lowest<Total<f64>>>("lowest", |lowest, n| lowest.offer(Total::new(-0.5 * f64::from(n))));
    causal::<TtlMap<String, u8>>("ttl_map", |map, n| match n {
        3 => _ = map.touch("ada", 1_700_000_900_000),
        n => {
            map.insert("ada".to_string(), n, 1_700_000_600_000);
            map.insert("ben".to_string(), n, 1_700_000_500_000);
        }
    });
}

element! {
    #[derive(Clone, Debug, PartialEq)]
    enum Status {
        Free = 0,
        Sold(String, u32) = 1,
        Reserved { until: u64 } = 200,
        Both(Vec<Status>) = 3,
    }

    #[derive(Clone, Debug, PartialEq)]
    struct Seat {
        row: u8,
        number: u16,
        status: Status,
    }
}

#[test]
fn declared_types() {
    let sold = Status::Sold("Ada".to_string(), 1_200);
    let reserved = Status::Reserved { until: 1 << 40 };
    let all = [Status::Free, sold.clone(), Status::Both(vec![reserved.clone(), sold]), reserved];
    golden("enum", &[all.clone(), all.clone()].concat());
    let seats = (1_u8..).zip(all).map(|(row, status)| Seat { row, number: u16::from(row) * 100, status });
    golden("struct", &seats.collect::<Vec<_>>());
}

#[test]
fn maps_and_records() {
    causal::<LwwMap<i32, Vec<u8>>>("lww_map", |map, n| match n {
        3 => _ = map.remove(&-1),
        n => map.extend([(-1, vec![n; 3]), (i32::from(n), vec![])]),
    });
    causal::<Map<String, Map<u8, Counter>>>("map", |map, n| match n {
        3 => _ = map.remove("shop"),
        n => map.entry("shop".to_string()).entry(n).add(5),
    });
    causal::<Article>("record", write_article);
}

fn write_article(article: &mut kernel::Handle<'_, Article>, n: u8) {
    match n {
        0 => article.title.set("A book".to_string()),
        1 => {
            article.tags.insert("new".to_string());
            article.price.set(1_200);
            article.for_sale.enable();
        }
        2 => article.parts.entry(7).stock.add(3),
        3 => article.title.set("The book".to_string()),
        _ => article.parts.entry(7).parts.entry(8).title.set("A page".to_string()),
    }
}

/// A later version of a record has more fields.
#[test]
fn later_records_read_the_bytes_of_earlier_ones() {
    record! {
        #[derive(Debug, PartialEq, Codec)]
        struct Later {
            author: LwwRegister<String>, // new
            title: MvRegister<String>,
            tags: OrSet<String>,
            price: LwwRegister<u32>,
            stock: Counter,
            #[serde(rename = "for-sale")]
            on_offer: EwFlag, // renamed
            parts: Map<u8, Later>,
            reviews: Map<u8, Counter>, // new
        }
    }
    let (state, group, event) = apart::<Article>(write_article);
    assert_eq!(Causal::<Later>::decode(&state.encode()).unwrap().encode(), state.encode());
    for delta in [group, event.unwrap()] {
        assert_eq!(Delta::<Later>::decode(&delta.encode()).unwrap().encode(), delta.encode());
    }
}

/// States that are partly settled, and the deltas by which their writers remove settled facts.
#[test]
fn settled() {
    let mut a = Replica::<Counter>::with_id(id(0xA));
    let mut b = Replica::<Counter>::with_id(id(0xB));
    for n in 1..=4 {
        a.edit(|count| count.add(n));
        b.edit(|count| count.add(100 * n));
    }
    a.join_ref(b.state());
    a.settle(&b.version().clone());
    a.settle(&a.version().dots().filter(|dot| dot.counter() < 4).collect());
    golden("counter.settled", a.state());
    let mut group = a.edit(|count| count.reset()).delta;
    a.edit(|count| count.add(7));
    a.settle(&a.version().clone());
    group.join(a.edit(|count| count.reset()).delta);
    group.join(a.edit(|count| count.add(9)).delta);
    golden("counter.sweeping", &group);

    let mut set = Replica::<RwSet<u64>>::with_id(id(0xA));
    set.edit(|set| set.extend([1, 2, 3]));
    set.edit(|set| set.remove(2));
    set.settle(&set.version().clone());
    set.edit(|set| set.remove(3));
    golden("rw_set.settled", set.state());
    golden("rw_set.sweeping", &set.edit(|set| set.extend([1, 2])).delta);
}

#[test]
fn plain_values() {
    let mut counts = GCounter::new();
    let mut account = PnCounter::new();
    let mut stock = BoundedCounter::new();
    for n in [0xA, 0xB] {
        counts.increment(id(n), 300).unwrap();
        account.add(id(n), 5).unwrap();
        account.subtract(id(n), 7).unwrap();
        stock.increment(id(n), 9).unwrap();
    }
    stock.transfer(id(0xA), id(0xB), 4).unwrap();
    stock.decrement(id(0xB), 12).unwrap();
    golden("g_counter", &counts);
    golden("pn_counter", &account);
    golden("bounded_counter", &stock);

    let mut grown = Replica::<GSet<String>>::with_id(id(1));
    grown.edit(|set| ["a", "abc", "abd"].into_iter().for_each(|x| _ = set.insert(x.to_string())));
    golden::<GSet<String>>("g_set", &grown);
    let mut twice = Replica::<TwoPhaseSet<u8>>::with_id(id(1));
    twice.edit(|set| {
        (0..4).for_each(|n| _ = set.insert(n));
        set.remove(&2);
    });
    golden::<TwoPhaseSet<u8>>("two_phase_set", &twice);

    let stamp = Stamp::new(Ticks::at_millis(1_700_000_000_000), id(0xA));
    golden("latest", &Latest::written(stamp, "x".to_string()));
    golden("identity", grown.identity());
    golden("max_and_min", &(Max::new(7_u16), Min::new(-7_i16), Max::<u8>::default()));
    golden("lex", &lattice::Lex::new(Max::new(1_u8), BTreeSet::from([5_u32, 6, 900])));
    golden("map_of_options", &BTreeMap::from([(1_u8, Some(true)), (2, None)]));
    golden("dot", &Dot::new(id(0xA), 1 << 43).unwrap());
    let dots = [(0xA, 1), (0xA, 2), (0xA, 9), (0xB, 4)].map(|(r, n)| Dot::new(id(r), n).unwrap());
    golden("version", &dots.into_iter().collect::<Version>());
    golden("floats", &vec![0.0_f64, -0.0, 1.5, f64::NEG_INFINITY]);
    golden("totals", &(vec![Total::new(0.0_f64), Total::new(f64::NAN)], Total::new(1.5_f32)));
}

/// A group with admissions, departures, data and settled events.
#[test]
fn groups() {
    use rejoin::sync::Group;

    type Team = Replica<Group<RwSet<u64>>>;
    let mut founder = Team::with_id(id(0xA)).found_group();
    founder.edit_at(0, |shared| shared.data.extend([1, 2]));
    founder.edit_at(0, |shared| shared.data.remove(2));
    founder.settle_stable();
    let before = founder.version().clone();
    founder.admit(id(0xB)).unwrap();
    founder.admit(id(0xC)).unwrap();
    founder.retire(id(0xC)).unwrap();
    founder.edit_at(0, |shared| shared.data.remove(1));
    golden("shared.state", founder.state());
    let delta = founder.since(&before).unwrap();
    assert_eq!(delta.events().dot_count(), 4);
    assert_file_has("shared.delta", &delta.encode());
    assert_eq!(Delta::<Group<RwSet<u64>>>::decode(&delta.encode()).unwrap().events(), delta.events());
}
