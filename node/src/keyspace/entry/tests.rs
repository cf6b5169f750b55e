use rejoin::Replica;

use super::pages::Granularity;
use super::*;

fn two() -> [Replica<Keys>; 2] {
    [(); 2].map(|()| Replica::new())
}

fn get(keys: &Replica<Keys>, key: &[u8]) -> String {
    let text = keys.get(key).and_then(|entry| entry.get().view().read()).unwrap_or_default();
    String::from_utf8(text.into_owned()).unwrap()
}

fn write(keys: &mut Handle<'_, Keys>, key: &[u8], write: impl FnOnce(&mut Handle<'_, Entry>)) {
    write(&mut keys.entry(key.into()));
}

fn merge(keys: &mut [Replica<Keys>; 2]) {
    let [oslo, lima] = keys;
    oslo.join_ref(lima.state());
    lima.join_ref(oslo.state());
}

#[test]
fn an_entry_takes_no_more_than_an_allocator_gives() {
    assert_eq!((size_of::<(Blob, Packed<Entry>)>(), size_of::<(Blob, Field)>()), (56, 72));
    let parts = [size_of::<LwwRegister<StringValue>>(), size_of::<Extras>(), size_of::<Collections>()];
    assert_eq!(parts, [64, 48, 96]);
    assert_eq!(size_of::<(ListPosition, Item)>(), 48);
}

#[test]
fn a_text_keeps_its_expiry_and_its_form() {
    for expires_at in [1, LATEST, NEVER] {
        let text = || StringValue::new(&b"a"[..], expires_at);
        let forms = [text(), text().json(), text().file()]
            .map(|text| (text.expires_at(), text.is_json(), text.is_file()));
        assert_eq!(forms, [(expires_at, false, false), (expires_at, true, false), (expires_at, false, true)]);
    }
}

#[test]
fn a_number_that_is_set_while_another_node_adds_counts_both() {
    let mut keys = two();
    keys[0].edit_at(1, |keys| {
        write(keys, b"n", |entry| entry.extras.edit(|extras| add(&mut extras.added, 1, None)))
    });
    merge(&mut keys);
    keys[0].edit_at(2, |keys| write(keys, b"n", |entry| set(entry, StringValue::new(&b"100"[..], NEVER))));
    keys[1].edit_at(2, |keys| {
        write(keys, b"n", |entry| entry.extras.edit(|extras| add(&mut extras.added, 5, Part::new(0.5))))
    });
    merge(&mut keys);
    assert_eq!(keys.each_ref().map(|keys| get(keys, b"n")), ["105.5", "105.5"]);
}

#[test]
fn an_appended_text_gets_a_concurrent_expiry() {
    for (first, concurrent) in [(9_000, NEVER), (9_000, 20_000), (9_000, 5_000), (NEVER, 5_000)] {
        let mut keys = two();
        keys[0]
            .edit_at(1_000, |keys| write(keys, b"k", |entry| set(entry, StringValue::new(&b"a"[..], first))));
        merge(&mut keys);
        keys[0].edit_at(2_000, |keys| write(keys, b"k", |entry| expire(entry, concurrent)));
        keys[1].edit_at(3_000, |keys| write(keys, b"k", |entry| rewrite(entry, &b"ab"[..])));
        merge(&mut keys);
        let view = keys[0].get(&b"k"[..]).unwrap().get().view();
        assert_eq!((&*get(&keys[0], b"k"), view.expires_at()), ("ab", concurrent));
        assert!(!view.is_file() && !view.is_json());
    }
}

#[test]
fn an_expiry_applies_to_the_text_that_its_writer_has_seen() {
    let mut keys = two();
    keys[0].edit_at(1_000, |keys| write(keys, b"k", |entry| set(entry, StringValue::new(&b"a"[..], 9_000))));
    merge(&mut keys);
    let expires_at = |keys: &Replica<Keys>| keys.get(&b"k"[..]).unwrap().get().view().expires_at();
    assert_eq!(expires_at(&keys[1]), 9_000);

    keys[0].edit_at(2_000, |keys| write(keys, b"k", |entry| expire(entry, 3_000)));
    keys[1].edit_at(2_000, |keys| write(keys, b"k", |entry| expire(entry, 4_000)));
    merge(&mut keys);
    assert_eq!(keys.each_ref().map(expires_at), [4_000; 2], "the longer one");

    keys[0].edit_at(2_500, |keys| write(keys, b"k", |entry| set(entry, StringValue::new(&b"b"[..], NEVER))));
    keys[1].edit_at(2_600, |keys| write(keys, b"k", |entry| expire(entry, 2_700)));
    merge(&mut keys);
    assert_eq!(keys.each_ref().map(expires_at), [NEVER; 2], "the expiry was for the text before");
}

/// The oracle is a register that only the expiries of clients are written to.
#[test]
fn other_writes_never_change_which_expiry_applies() {
    for seed in 0..200 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut first = Replica::<Entry>::new();
        first.edit_at(1_000, |entry| set(entry, StringValue::new(&b"a"[..], 50_000)));
        let mut nodes = [(); 3].map(|()| (first.fork(), Replica::<MvRegister<u64>>::new()));
        for now in 1_001..1_050 {
            let at = random.usize(..3);
            let [(node, oracle), other] =
                nodes.get_disjoint_mut([at, (at + random.usize(1..3)) % 3]).unwrap();
            let old = node.view().expires_at();
            match random.u8(..5) {
                0 => {
                    let new = random.choice([10_000, 30_000, 70_000, 90_000, NEVER]).unwrap();
                    node.edit_at(now, |entry| expire(entry, new));
                    oracle.edit_at(now, |register| register.set(new));
                }
                1 if old != NEVER => _ = node.edit_at(now, |entry| repeat_expiry(entry, old)),
                2 => _ = node.edit_at(now, |entry| rewrite(entry, &b"b"[..])),
                _ => _ = (node.join_ref(other.0.state()), oracle.join_ref(other.1.state())),
            }
            assert_eq!(
                node.view().expires_at(),
                oracle.values().max().map_or(50_000, |at| *at),
                "seed {seed}"
            );
            assert!(node.extras.get().is_none_or(|extras| extras.expires_at.inner().len() <= 6));
        }
    }
}

#[test]
fn a_write_keeps_the_expiry_of_any_merged_value() {
    for seed in 0..500 {
        let (mut random, mut nodes) =
            (fastrand::Rng::with_seed(seed), [(); 3].map(|()| Replica::<Entry>::new()));
        for now in 1_000..1_040 {
            let at = random.usize(..3);
            let [node, other] = nodes.get_disjoint_mut([at, (at + random.usize(1..3)) % 3]).unwrap();
            let (old, is_live) = (node.view().expires_at(), node.view().is_live(now));
            let new = random.choice([now + 3, now + 10, 30_000, 70_000, NEVER]).unwrap();
            let step = random.u8(..9);
            if step > 5 {
                node.join_ref(other.state());
                continue;
            }
            node.edit_at(now, |entry| {
                if !is_live {
                    clear(entry);
                }
                match step {
                    0 => set(entry, StringValue::new(&b"1"[..], new)),
                    1 if is_live => expire(entry, new),
                    2 => return delete(entry),
                    3 | 4 => rewrite(entry, &b"2"[..]),
                    _ if is_live && old != NEVER => repeat_expiry(entry, old),
                    _ => entry.extras.edit(|extras| add(&mut extras.added, 1, None)),
                }
                if !is_live {
                    begin(entry, now);
                }
                let expected = match (step, is_live) {
                    (0, _) | (1, true) => new,
                    (_, true) => old,
                    (_, false) => NEVER,
                };
                assert_eq!(view(entry).expires_at(), expected, "seed {seed}");
            });
        }
    }
}

fn set_bits(keys: &mut Replica<Keys>, now: u64, at: usize, byte: u8) {
    keys.edit_at(now, |keys| write(keys, b"k", |entry| patch(entry, &[(at, &[byte])], Granularity::Bits)));
}

fn with_key(keys: &mut Replica<Keys>, now: u64, change: impl FnOnce(&mut Handle<'_, Entry>)) {
    keys.edit_at(now, |keys| write(keys, b"k", change));
}

fn view_of(keys: &Replica<Keys>) -> View<'_> {
    keys.get(&b"k"[..]).unwrap().get().view()
}

#[test]
fn a_value_that_is_created_at_the_time_of_a_deleted_one_gets_none_of_its_parts() {
    type Write = fn(&mut Handle<'_, Entry>, u16);
    let page: Write = |entry, at| patch(entry, &[(at.into(), b"x")], Granularity::Bits);
    let register: Write = |entry, at| raise_registers(entry, &[(at, 1)]);
    // Only the node that has deleted a text which a client has set knows its time.
    let cases: [(Write, Write, usize); 3] = [
        (|_, _| {}, page, 2),
        (|entry, _| set(entry, StringValue::implicit(&[])), register, 2),
        (|entry, _| set(entry, StringValue::new(&b"a"[..], NEVER)), page, 1),
    ];
    for (create, add, creator) in cases {
        let mut nodes = [(); 3].map(|()| Replica::<Keys>::new());
        let begin = |keys: &mut Replica<Keys>, at| {
            with_key(keys, 1, |entry| {
                create(entry, 0);
                add(entry, at);
            });
        };
        let mut expected = Replica::new();
        begin(&mut expected, 7);
        begin(&mut nodes[0], 1);
        let [writer, deleter, third] = &mut nodes;
        deleter.join_ref(writer.state());
        with_key(deleter, 1, delete);
        third.join_ref(deleter.state());
        with_key(writer, 2, |entry| add(entry, 2));
        let [writer, creator] = nodes.get_disjoint_mut([0, creator]).unwrap();
        begin(creator, 7);
        writer.join_ref(creator.state());
        assert_eq!(view_of(writer).read(), view_of(&expected).read());
    }
}

#[test]
fn the_unread_parts_of_a_former_value_do_not_make_an_append_undo_a_deletion() {
    let writes: [fn(&mut Handle<'_, Entry>); 2] = [
        |entry| entry.extras.edit(|extras| add(&mut extras.added, 1, None)),
        |entry| {
            set(entry, StringValue::implicit(&[]));
            raise_registers(entry, &[(1, 1)]);
        },
    ];
    for concurrent in writes {
        let mut keys = two();
        with_key(&mut keys[0], 1, |entry| set(entry, StringValue::new(vec![b'x'; 6_000], NEVER)));
        with_key(&mut keys[1], 1, concurrent);
        merge(&mut keys);
        with_key(&mut keys[0], 2, delete);
        with_key(&mut keys[1], 2, |entry| patch(entry, &[(6_000, b"y")], Granularity::Bytes));
        assert_eq!(get(&keys[1], b"k").len(), 6_001);
        merge(&mut keys);
        assert_eq!(view_of(&keys[0]).kind(), None);
    }
}

#[test]
fn writes_remove_the_pages_of_a_former_value() {
    let mut keys = two();
    set_bits(&mut keys[0], 1, 0, 1);
    merge(&mut keys);
    with_key(&mut keys[0], 2, delete);
    set_bits(&mut keys[0], 3, 0, 2);
    with_key(&mut keys[1], 2, |entry| patch(entry, &[(0, &vec![7; 100 << 10])], Granularity::Bytes));
    merge(&mut keys);
    let pages = [0, 1].map(|_| {
        set_bits(&mut keys[0], 4, 1, 1);
        view_of(&keys[0]).pages().unwrap().len()
    });
    assert_eq!((pages, get(&keys[0], b"k").as_bytes()), ([101 - write::MAX_DROPPED_PAGES, 1], &[2, 1][..]));
}
