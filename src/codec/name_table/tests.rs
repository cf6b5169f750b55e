use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use core::fmt::Debug;

use proptest::prelude::*;

use super::*;
use crate::causality::Ticks;
use crate::codec::{Codec, Limits};
use crate::kernel::DotStore;
use crate::{
    Causal, Counter, Delta, Dot, DwFlag, EwFlag, GCounter, Lattice, LwwMap, LwwRegister, Map, MvRegister,
    OrSet, Replica, RwSet, Stamp, Version,
};

const BASE: u64 = 1_765_000_000_000;

fn id(n: u128) -> ReplicaId {
    ReplicaId::from_u128(n)
}

fn write<T: Codec>(value: &T, name_table: &mut NameTable) -> (Vec<u8>, Numbers) {
    let mut out = Output::within(Vec::new(), name_table);
    value.write_part(&mut out);
    let used = out.used();
    (out.finish(), used)
}

fn read<T: Codec>(bytes: &[u8], directory: &mut Directory) -> Result<T, DecodeErrorKind> {
    let mut input = Input::within(bytes, &Limits::default(), directory);
    let value = T::read_part(&mut input).map_err(|error| error.kind)?;
    if input.is_at_end() { Ok(value) } else { Err(DecodeErrorKind::Trailing) }
}

/// Checks that a peer reads the value if it knows the names that were used, and no others.
fn travels<T: Codec + PartialEq + Debug>(value: &T, name_table: &mut NameTable) -> Vec<u8> {
    let (bytes, used) = write(value, name_table);
    let mut names = Output::default();
    name_table.write_names(&used, &mut names);
    let mut directory = Directory::default();
    let names = names.finish();
    let mut input = Input::within(&names, &Limits::default(), &mut directory);
    input.read_names().unwrap();
    assert!(input.is_at_end());
    assert_eq!(directory.len(), used.iter().filter(|number| **number > 0).count());
    assert_eq!(read(&bytes, &mut directory).as_ref(), Ok(value));
    assert_eq!(read(&bytes, &mut name_table.directory(&used)).as_ref(), Ok(value));
    assert_eq!(write(value, name_table), (bytes.clone(), used), "it is written again as it was");
    bytes
}

#[test]
fn numbers_are_given_in_order_of_first_use() {
    let mut name_table = NameTable::default();
    let version = |ids: &[u128]| -> Version { ids.iter().map(|n| Dot::trusted(id(*n), 7)).collect() };
    assert_eq!(write(&version(&[5, 9]), &mut name_table).1[..], [1, 2]);
    assert_eq!(write(&version(&[9]), &mut name_table).1[..], [2]);
    assert_eq!(write(&version(&[1, 5]), &mut name_table).1[..], [1, 3]);
    assert_eq!(name_table.len(), 3);
    // A peer may learn the names in any order.
    let (bytes, _) = write(&version(&[1, 5, 9]), &mut name_table);
    let mut directory = Directory::default();
    for (number, n) in [(2, 9), (3, 1), (1, 5)] {
        assert_eq!(read::<Version>(&bytes, &mut directory), Err(DecodeErrorKind::Name));
        assert!(directory.insert(number, Name::Replica(id(n))));
    }
    assert_eq!(read(&bytes, &mut directory), Ok(version(&[1, 5, 9])));
    for (number, is_new) in [(0, false), (1, false), (4, true), (16_384, true), (16_385, false)] {
        assert_eq!(directory.insert(number, Name::Replica(id(8))), is_new, "{number}");
    }
    // Numbers of discarded names are given again.
    name_table.truncate(2);
    assert_eq!(write(&version(&[1, 7]), &mut name_table).1[..], [3, 4]);
    assert_eq!(write(&version(&[9]), &mut name_table).1[..], [2]);
}

#[test]
fn order_is_that_of_ids_and_not_of_numbers() {
    let mut directory = Directory::default();
    for (number, n) in [(1, 9), (2, 5), (3, 5)] {
        assert!(directory.insert(number, Name::Replica(id(n))));
    }
    let two = |a: u8, b: u8| [0, 2, a, 1, 0, 0, b, 1, 0, 0];
    assert!(read::<Version>(&two(2, 1), &mut directory).is_ok());
    assert_eq!(read::<Version>(&two(1, 2), &mut directory), Err(DecodeErrorKind::Order));
    assert_eq!(
        read::<Version>(&two(2, 3), &mut directory),
        Err(DecodeErrorKind::Order),
        "two numbers of one id"
    );
}

#[test]
fn a_full_name_table_writes_ids_in_full() {
    let mut name_table = NameTable::default();
    let ids = |n: u32| id(u128::from(n.reverse_bits()) << 64);
    assert!((0..16_384).all(|n| name_table.replica(ids(n)) == Some(n + 1)));
    let dot = Dot::trusted(ids(16_384), 1);
    assert_eq!(travels(&dot, &mut name_table).len(), 1 + 17 + 1);
    assert_eq!(travels(&Dot::trusted(ids(16_383), 1), &mut name_table).len(), 1 + 3 + 1);
}

#[test]
fn times_take_few_bytes() {
    let mut name_table = NameTable::default();
    let mut len = |millis: i64, fraction: u64| {
        let ticks = Ticks::of_parts(BASE.checked_add_signed(millis).unwrap(), fraction).unwrap();
        travels(&ticks, &mut name_table).len() - 1
    };
    let hour = 3_600_000;
    // The first time is the base of the others.
    assert_eq!([len(0, 0), len(-8, 0), len(1_000, 0), len(hour, 0), len(-hour, 0)], [1, 1, 2, 4, 4]);
    assert_eq!([len(7, 6), len(7, 7), len(7, 134), len(7, 135)], [1, 2, 2, 3]);
    assert_eq!([len(4 * hour, 6), len(4 * hour, 200), len(4 * hour, 65_535)], [4, 6, 7]);
}

#[test]
fn the_last_times_can_be_written_relative_to_any_base() {
    for first in [0, BASE, LATEST_BASE, LATEST_BASE + 1, Ticks::MAX.millis()] {
        let mut name_table = NameTable::default();
        for millis in [first, 0, BASE, Ticks::MAX.millis()] {
            for fraction in [0, 1, 6, 7, 65_534] {
                travels(&Ticks::of_parts(millis, fraction).unwrap(), &mut name_table);
            }
        }
        assert_eq!(name_table.base, Some(first.min(LATEST_BASE)));
    }
}

fn refused_names(bytes: &[u8]) -> DecodeErrorKind {
    let mut directory = Directory::default();
    Input::within(bytes, &Limits::default(), &mut directory).read_names().unwrap_err().kind
}

#[test]
fn names_are_defined_once_and_within_bounds() {
    let replica = |number: u8| [&[number << 1][..], &[7; 16]].concat();
    assert_eq!(refused_names(&[&[2][..], &replica(1), &replica(1)].concat()), DecodeErrorKind::Name);
    assert_eq!(refused_names(&[2, 0, 5, 0, 5]), DecodeErrorKind::Name, "two times to count from");
    assert_eq!(refused_names(&[&[1][..], &replica(1)[..16]].concat()), DecodeErrorKind::Truncated);
    assert_eq!(
        refused_names(&[&[1, 0x82, 0x80, 2][..], &[7; 16]].concat()),
        DecodeErrorKind::Name,
        "the 16,385th"
    );
    let field = |number: u32, name: usize, shape: usize| {
        let mut out = Output::default();
        out.number(number << 1 | 1);
        write_text(&"x".repeat(name), &mut out);
        out.count(shape);
        out.put(&[1].repeat(shape));
        out.finish()
    };
    assert_eq!(refused_names(&[&[1][..], &field(1, 256, 1)].concat()), DecodeErrorKind::Name);
    assert_eq!(refused_names(&[&[1][..], &field(1, 1, 256)].concat()), DecodeErrorKind::Name);
    assert_eq!(refused_names(&[&[1][..], &field(1, 1, 257)].concat()), DecodeErrorKind::Type);
    let many =
        |n: u32| [&[0x81, 4][..], &(1..=n).flat_map(|n| field(n, 200, 56)).collect::<Vec<_>>()].concat();
    assert_eq!(refused_names(&many(512)), DecodeErrorKind::Truncated);
    assert_eq!(refused_names(&many(513)), DecodeErrorKind::Name, "513 fields");
    assert_eq!(refused_names(&[1, 0xFF, 0xFF, 0xFF, 0xFF, 0x7F]), DecodeErrorKind::Number);
    // Without a conversation there are no names.
    let mut input = Input::of(&[1, 0, 5], &Limits::default());
    assert_eq!(input.read_names().unwrap_err().kind, DecodeErrorKind::Name);
}

#[test]
fn numbers_of_another_sort_of_name_are_refused() {
    let mut directory = Directory::default();
    directory.insert(1, Name::Replica(id(1)));
    directory.insert(2, Name::Field(Box::new(("tea".into(), Shape::default()))));
    let mut counter = |bytes: &[u8]| read::<Dot>(bytes, &mut directory).map(|dot| dot.counter());
    assert_eq!(counter(&[0, 1, 7]), Ok(7));
    assert_eq!(counter(&[0, 2, 7]), Err(DecodeErrorKind::Name));
    assert_eq!(counter(&[0, 3, 7]), Err(DecodeErrorKind::Name));
    assert_eq!(counter(&[0, 0, 7]), Err(DecodeErrorKind::Truncated));
    assert_eq!(counter(&[0, 0x80, 0x80, 0x80, 0x80, 0x10, 7]), Err(DecodeErrorKind::Number));
    // A time without a base.
    assert_eq!(read::<Ticks>(&[0, 0], &mut directory), Err(DecodeErrorKind::Name));
    directory.base = Some(u64::MAX);
    assert_eq!(read::<Ticks>(&[0, 0], &mut directory), Err(DecodeErrorKind::Value("a time")));
}

proptest! {
    #![proptest_config(crate::proptest_config())]

    #[test]
    fn times_are_read_as_written(
        times in prop::collection::vec(prop_oneof![any::<u64>(), (0..9_u64).prop_map(|n| n << 14)], 0..9),
    ) {
        let times: Vec<Ticks> = times.into_iter().filter_map(Ticks::new).collect();
        let mut name_table = NameTable::default();
        travels(&times, &mut name_table);
        travels(&times.first().copied(), &mut name_table);
    }

    /// Accepted bytes without names in full are written again as they were.
    #[test]
    fn changed_bytes_are_refused_or_have_one_form(bytes in prop::collection::vec(0..9_u8, 0..40)) {
        let mut name_table = NameTable::default();
        for n in 0..4 {
            name_table.replica(id(7 - n));
        }
        travels(&Ticks::at_millis(3), &mut name_table);
        let known = [7, 6, 5, 4].map(id);
        if let Ok(version) = read::<Version>(&bytes, &mut name_table.directory(&[1, 2, 3, 4]))
            && version.replicas().all(|id| known.contains(&id))
        {
            prop_assert_eq!(&write(&version, &mut name_table).0, &bytes);
        }
        if let Ok(stamps) = read::<Vec<Stamp>>(&bytes, &mut name_table.directory(&[1, 2, 3, 4]))
            && stamps.iter().all(|stamp| known.contains(&stamp.replica()))
        {
            prop_assert_eq!(write(&stamps, &mut name_table).0, bytes);
        }
    }
}

#[test]
fn values_with_replica_ids_are_read_as_written() {
    let mut name_table = NameTable::default();
    let mut counter = GCounter::new();
    for n in (1..4_u128).rev() {
        counter.increment(id(n << 90), 300).unwrap();
    }
    assert_eq!(travels(&counter, &mut name_table).len(), 1 + 1 + 3 * (1 + 2));
    travels(&Stamp::new(Ticks::at_millis(7), id(3)), &mut name_table);
    travels(&BTreeMap::from([((id(5), id(6)), Some(id(7))), ((id(5), id(7)), None)]), &mut name_table);

    let [mut a, mut b] = [8, 2].map(|n| Replica::<LwwMap<String, u32>>::with_id(id(n)));
    travels(&a.edit_at(BASE, |map| map.insert("tea".to_string(), 7)).delta, &mut name_table);
    let mut group = b.edit_at(BASE + 9, |map| map.insert("tea".to_string(), 8)).delta;
    b.join_ref(a.state());
    group.join(b.edit_at(BASE + 10, |map| map.insert("tea".to_string(), 9)).delta);
    travels(&group, &mut name_table);
    travels(b.state(), &mut name_table);
}

/// Keys of 11 bytes that have little in common, and numbers of 4 or 5 bytes.
fn pair(n: u64) -> (String, u32) {
    let n = (n ^ (n >> 30)).wrapping_add(1).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let n = (n ^ (n >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    let n = n ^ (n >> 31);
    (format!("{:011}", n % 100_000_000_000), u32::try_from(n >> 34).unwrap() + (1 << 21))
}

/// Returns the bytes that one write takes: alone, alone in a conversation, in a transaction of 16,
/// and in a group of 16, an hour after the conversation began, after 100,000 writes.
fn sizes<S: crate::codec::Columns + DotStore<Change: PartialEq + Debug> + Debug + 'static>(
    write: impl Fn(&mut crate::kernel::Handle<'_, S>, (String, u32)),
) -> [f64; 4] {
    let mut writer = Replica::<S>::with_id(id(u128::MAX / 7));
    let mut name_table = NameTable::default();
    travels(&Ticks::at_millis(BASE), &mut name_table);
    let (hour, pause) = (BASE + 3_600_000, 29);
    writer.edit_at(BASE, |edit| (0..100_000).for_each(|n| write(edit, pair(n))));
    let mut sizes = [0; 4];
    for n in 0..64_u64 {
        let mut group = Delta::<S>::default();
        for k in 0..16 {
            let pair = pair(200_000 + 16 * n + k);
            let delta = writer.edit_at(hour + (16 * n + k) * pause, |edit| write(edit, pair)).delta;
            sizes[0] += delta.encode().len();
            sizes[1] += travels(&delta, &mut name_table).len();
            group.join(delta);
        }
        sizes[3] += travels(&group, &mut name_table).len();
        let pairs = (0..16).map(|k| pair(300_000 + 16 * n + k));
        let delta = writer
            .edit_at(hour + (16 * n + 15) * pause, |edit| pairs.for_each(|pair| write(edit, pair)))
            .delta;
        sizes[2] += travels(&delta, &mut name_table).len();
    }
    sizes.map(|bytes| f64::from(u32::try_from(bytes).unwrap()) / 1_024.0)
}

#[test]
fn writes_take_few_bytes() {
    let registers = sizes::<LwwMap<String, u32>>(|map, (key, value)| _ = map.insert(key, value));
    let members = sizes::<OrSet<String>>(|set, (key, _)| _ = set.insert(key));
    let counters = sizes::<Map<String, Counter>>(|map, (key, n)| map.entry(key).add(n.into()));
    std::println!("{registers:?} {members:?} {counters:?}");
    let fit = |sizes: [f64; 4], max: [f64; 4]| sizes.iter().zip(max).all(|(size, max)| *size <= max);
    assert!(fit(registers, [49.0, 27.0, 20.0, 22.0]), "{registers:?}");
    assert!(fit(members, [38.0, 18.0, 16.0, 16.0]), "{members:?}");
    assert!(fit(counters, [43.0, 23.0, 20.0, 20.0]), "{counters:?}");
}

crate::record! {
    #[derive(Debug, PartialEq, Codec)]
    struct Article {
        title: MvRegister<String>,
        tags: OrSet<u8>,
        #[serde(rename = "for-sale")]
        for_sale: EwFlag,
        parts: Map<u8, Article>,
    }
}

crate::record! {
    #[derive(Debug, PartialEq, Codec)]
    struct Other {
        title: MvRegister<u8>,
        tags: OrSet<u8>,
    }
}

#[test]
fn fields_are_named_once() {
    let mut writer = Replica::<Article>::with_id(id(1));
    let mut name_table = NameTable::default();
    let title = writer.edit(|article| article.title.set("A book".to_string())).delta;
    let part = writer.edit(|article| article.parts.entry(7).title.set("B".to_string())).delta;
    assert_eq!(write(&title, &mut name_table).1[..], [1, 2]);
    // The kind, the replica, the event, the field, a flag for an added fact, and a text.
    assert_eq!(travels(&title, &mut name_table), [&[5, 1, 1, 2, 1, 6][..], b"A book"].concat());
    assert_eq!(travels(&part, &mut name_table), [&[5, 1, 2, 3, 7, 2, 1, 1][..], b"B"].concat());
    let mut group = writer.edit(|article| article.tags.insert(3)).delta;
    group.join(part);
    travels(&group, &mut name_table);
    travels(writer.state(), &mut name_table);

    let (bytes, used) = write(&title, &mut name_table);
    assert_eq!(read::<Delta<Other>>(&bytes, &mut name_table.directory(&used)), Err(DecodeErrorKind::Type));
    let (bytes, used) = write(&writer.edit(|article| article.for_sale.enable()).delta, &mut name_table);
    let unknown = Err(DecodeErrorKind::Newer("the field `for-sale`".to_string()));
    assert_eq!(read::<Delta<Other>>(&bytes, &mut name_table.directory(&used)), unknown);
    // The number of a replica, and one without a name.
    for number in [1, 9] {
        let bytes = [&[5, 1, 1, number, 1, 6][..], b"A book"].concat();
        assert_eq!(
            read::<Delta<Article>>(&bytes, &mut name_table.directory(&[1, 2, 3, 4])),
            Err(DecodeErrorKind::Name)
        );
    }
    // The name in full, as a full name table writes it.
    let bytes = [&[5, 1, 1, 0, 5][..], b"title", &[2, 0x30, 0x10], &[1, 6], b"A book"].concat();
    assert_eq!(read(&bytes, &mut name_table.directory(&[1])), Ok(title));
}

#[test]
fn a_field_that_was_read_is_checked_again_for_another_record() {
    let mut writer = Replica::<Article>::with_id(id(1));
    let mut name_table = NameTable::default();
    let title = writer.edit(|article| article.title.set("A book".to_string())).delta;
    let tags = writer.edit(|article| article.tags.insert(3)).delta;
    let [title_bytes, tags_bytes] = [&title, &tags].map(|delta| write(delta, &mut name_table).0);
    let directory = &mut name_table.directory(&[1, 2, 3]);
    for _ in 0..2 {
        assert_eq!(read(&title_bytes, directory).as_ref(), Ok(&title));
        assert_eq!(read::<Delta<Other>>(&title_bytes, directory), Err(DecodeErrorKind::Type));
        assert_eq!(read(&tags_bytes, directory).as_ref(), Ok(&tags));
        assert!(read::<Delta<Other>>(&tags_bytes, directory).is_ok());
    }
    assert!(directory.declared.len() <= 3, "equal fields may share an address");
}

#[test]
fn a_field_loses_the_number_that_was_given_for_discarded_bytes() {
    let mut writer = Replica::<Article>::with_id(id(1));
    let mut name_table = NameTable::default();
    let title = writer.edit(|article| article.title.set("A book".to_string())).delta;
    write(&title, &mut name_table);
    name_table.truncate(1);
    travels(&writer.edit(|article| article.tags.insert(3)).delta, &mut name_table);
    travels(&title, &mut name_table);
}

#[test]
fn a_full_name_table_writes_fields_in_full() {
    let mut name_table = NameTable::default();
    let names: Vec<&'static str> = (0..=512).map(|n| &*Box::leak(format!("{n}").into_boxed_str())).collect();
    assert_eq!(name_table.field(names[0], &[]), Some(1));
    for name in &names[..512] {
        assert!(name_table.field(name, &[]).is_some());
    }
    assert_eq!(name_table.field(names[512], &[]), None);
    assert_eq!(name_table.len(), 512);
    name_table.truncate(511);
    assert_eq!(name_table.field(names[512], &[]), Some(512));
    let long: &'static str = Box::leak("x".repeat(257).into_boxed_str());
    assert_eq!(NameTable::default().field(long, &[]), None);
    assert_eq!(NameTable::default().field(&long[..256], &[]), Some(1));
}

/// A step: the replica that writes, its write, and the replica that it receives a state from
/// before.
type Step = (u8, u8, u8);

/// Replicas that write, merge and write again: each delta, groups of them, and states.
fn histories<S>(steps: &[Step], mut write: impl FnMut(&mut crate::kernel::Handle<'_, S>, u8))
where
    S: crate::codec::Columns + DotStore<Change: PartialEq + Debug> + Debug + PartialEq + 'static,
{
    let mut name_table = NameTable::default();
    let mut writers: Vec<_> = [9, 3, 5].map(|n| Replica::<S>::with_id(id(n))).into();
    let mut group = Delta::default();
    for (at, (who, what, source)) in steps.iter().enumerate() {
        let (who, source) = (usize::from(*who % 3), usize::from(*source % 6));
        if let Some(other) = writers.get(source).map(|other| other.state().clone()) {
            writers[who].join(other);
        }
        let delta = writers[who].edit_at(BASE + 700 * at as u64, |edit| write(edit, *what)).delta;
        travels(&delta, &mut name_table);
        assert_eq!(Delta::decode(&delta.encode()).as_ref(), Ok(&delta));
        if what % 5 > 0 {
            group.join(delta);
        }
    }
    travels(&group, &mut name_table);
    assert_eq!(Delta::decode(&group.encode()).as_ref(), Ok(&group));
    let mut gaps = Causal::<S>::default();
    crate::Crdt::apply(&mut gaps, group);
    travels(&gaps, &mut name_table);
    writers.iter().for_each(|writer| drop(travels(writer.state(), &mut name_table)));
}

proptest! {
    #![proptest_config(crate::proptest_config())]

    #[test]
    fn causal_types_are_read_as_written(steps in prop::collection::vec(any::<Step>(), 0..12)) {
        histories::<OrSet<u8>>(&steps, |set, n| if n % 3 == 0 { _ = set.remove(&(n % 4)) } else { _ = set.insert(n % 4) });
        histories::<RwSet<String>>(&steps, |set, n| {
            let word = ["tea", "milk", "teapot"][usize::from(n % 3)].to_string();
            if n % 4 == 0 { _ = set.remove(word) } else { _ = set.insert(word) }
        });
        histories::<EwFlag>(&steps, |flag, n| if n % 2 == 0 { flag.disable() } else { flag.enable() });
        histories::<DwFlag>(&steps, |flag, n| if n % 2 == 0 { flag.disable() } else { flag.enable() });
        histories::<MvRegister<Option<i64>>>(&steps, |register, n| register.set((n % 3 > 0).then_some(n.into())));
        histories::<LwwRegister<bool>>(&steps, |register, n| if n % 4 == 0 { register.clear() } else { register.set(n % 2 == 1) });
        histories::<Counter>(&steps, |counter, n| if n % 4 == 0 { counter.reset() } else { counter.add(i64::from(n) - 99) });
        histories::<LwwMap<u16, ReplicaId>>(&steps, |map, n| {
            if n % 4 == 0 { _ = map.remove(&u16::from(n % 3)) } else { _ = map.insert(u16::from(n % 3), id(n.into())) }
        });
        histories::<Map<String, Map<bool, Counter>>>(&steps, |map, n| match n % 4 {
            0 => _ = map.remove("shop"),
            1 => _ = map.entry("shop".to_string()).remove(&true),
            _ => map.entry(["shop", "bar"][usize::from(n % 2)].to_string()).entry(n % 3 > 0).add(1),
        });
        histories::<Article>(&steps, |article, n| match n % 6 {
            0 => article.title.set("A book".to_string()),
            1 => _ = article.tags.insert(n),
            2 => _ = article.parts.entry(n % 2).tags.insert(n % 7),
            3 => _ = article.parts.remove(&1),
            4 => article.for_sale.enable(),
            _ => {
                article.for_sale.disable();
                article.parts.entry(1).parts.entry(n).title.set("A page".to_string());
            }
        });
    }
}

#[test]
fn settled_states_and_sweeping_deltas_can_be_sent() {
    let mut name_table = NameTable::default();
    let mut a = Replica::<Counter>::with_id(id(8));
    let mut b = Replica::<Counter>::with_id(id(2));
    a.edit(|count| count.add(1));
    b.edit(|count| count.add(2));
    a.join_ref(b.state());
    a.settle(&a.version().clone());
    travels(a.state(), &mut name_table);
    let sweeping = a.edit(|count| count.reset()).delta;
    assert_eq!(sweeping.kind(), crate::codec::Kind::Sweeping);
    travels(&sweeping, &mut name_table);
}

#[test]
fn plain_values_and_their_deltas_are_read_as_written() {
    use crate::kernel::Versioned;
    let mut name_table = NameTable::default();
    let mut writer = Replica::<GCounter>::with_id(id(8));
    let delta = writer.edit(|counter| counter.increment(7).unwrap()).delta;
    // The kind and the event; one share, with its replica and its count.
    assert_eq!(travels(&delta, &mut name_table), [5, 1, 1, 1, 1, 7]);
    let mut group = writer.edit(|counter| counter.increment(1).unwrap()).delta;
    group.join(delta.clone());
    travels(&group, &mut name_table);
    travels(writer.state(), &mut name_table);
    assert_eq!(writer.state().version().last(id(8)), 2);
    for delta in [delta, group] {
        type Change = <Versioned<GCounter> as crate::Crdt>::Delta;
        assert_eq!(Change::decode(&delta.encode()), Ok(delta));
    }
    // One event has one form.
    assert_eq!(
        read::<<Versioned<GCounter> as crate::Crdt>::Delta>(
            &[2, 1, 1, 1, 0, 0, 1, 1, 7],
            &mut name_table.directory(&[1])
        ),
        Err(DecodeErrorKind::Kind(2))
    );
}

/// Checks that each wrong or missing byte of a part is noticed, or leads to another value.
fn noticed<T: Codec + PartialEq + Debug>(value: &T, name_table: &mut NameTable) {
    let (bytes, used) = write(value, name_table);
    let again = |bytes: &[u8]| read::<T>(bytes, &mut name_table.directory(&used));
    for end in 0..bytes.len() {
        assert_eq!(again(&bytes[..end]), Err(DecodeErrorKind::Truncated), "cut off after {end}: {bytes:?}");
    }
    let (mut corrupted, mut others) = (bytes.clone(), Vec::new());
    for at in 0..bytes.len() {
        for byte in (0..=u8::MAX).filter(|byte| *byte != bytes[at]) {
            corrupted[at] = byte;
            if let Ok(other) = again(&corrupted) {
                assert_ne!(&other, value, "byte {at} as {byte}: {bytes:?}");
                others.push((other, corrupted.clone()));
            }
        }
        corrupted[at] = bytes[at];
    }
    assert!(!others.is_empty());
    for (other, corrupted) in others {
        assert_eq!(write(&other, name_table).0, corrupted, "it has one form");
    }
}

#[test]
fn wrong_bytes_are_noticed() {
    let mut name_table = NameTable::default();
    let [mut a, mut b] = [8, 2].map(|n| Replica::<LwwMap<String, u32>>::with_id(id(n)));
    let first = a.edit_at(BASE, |map| map.insert("tea".to_string(), 7)).delta;
    noticed(&first, &mut name_table);
    let mut group = b.edit_at(BASE + 9, |map| map.insert("tea".to_string(), 8)).delta;
    b.join_ref(a.state());
    let both = b.edit_at(BASE + 10, |map| map.insert("tea".to_string(), 9)).delta;
    noticed(&both, &mut name_table);
    group.join(first);
    group.join(both);
    noticed(&group, &mut name_table);
    noticed(b.state(), &mut name_table);
    noticed(b.version(), &mut name_table);

    let mut article = Replica::<Article>::with_id(id(1));
    let mut group = article.edit(|article| article.parts.entry(7).title.set("B".to_string())).delta;
    noticed(&group, &mut name_table);
    group.join(article.edit(|article| article.tags.insert(1)).delta);
    noticed(&group, &mut name_table);
}
