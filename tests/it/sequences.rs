//! Texts and lists inside maps and records, with tokens, in forks, and with malicious input.

use rejoin::*;

fn id(n: u128) -> ReplicaId {
    ReplicaId::from_u128(n)
}

record! {
    #[derive(Debug, PartialEq, Codec)]
    struct Page {
        title: LwwRegister<String>,
        body: Text,
    }
}

#[test]
fn a_removed_text_is_absent_until_it_is_written_again() {
    let mut a = Replica::<Map<u8, Page>>::with_id(id(1));
    a.edit(|pages| pages.entry(1).body.push("old"));
    let mut b = a.fork();
    assert!(a.edit(|pages| pages.remove(&1)).value);
    assert!(a.is_empty() && a.get(&1).is_none() && !a.contains_key(&1));
    assert!(!a.edit(|pages| pages.remove(&1)).value, "it was removed before");

    b.edit(|pages| pages.entry(1).body.insert(3, " and new"));
    a.join_ref(b.state());
    b.join_ref(a.state());
    assert_eq!(a.state(), b.state());
    assert_eq!(a.get(&1).unwrap().body, " and new");

    a.edit(|pages| pages.remove(&1));
    a.edit(|pages| pages.entry(1).body.push("again"));
    b.join_ref(a.state());
    assert_eq!(b.get(&1).unwrap().body, "again");
    assert_eq!(Causal::<Map<u8, Page>>::decode(&b.state().encode()).as_ref(), Ok(b.state()));
}

#[test]
fn a_write_with_a_token_keeps_what_the_client_has_not_seen() {
    let mut text = Replica::<Text>::with_id(id(1));
    text.edit(|text| text.push("red green"));
    let token = text.token(|text| Some(text));
    text.edit(|text| text.insert(3, " blue"));
    let mut other = text.fork();
    text.edit(|text| text.replacing(&token, |text| text.clear()));
    assert_eq!(text, " blue");
    other.edit(|text| text.replacing(&token, |text| text.replace(0..11, "white")));
    assert_eq!(other, "white blueeen");

    let mut texts = Replica::<Map<u8, Text>>::with_id(id(1));
    texts.edit(|texts| texts.entry(1).push("seen"));
    let token = texts.token(|texts| texts.get(&1));
    texts.edit(|texts| texts.entry(1).push(", unseen"));
    texts.edit(|texts| texts.replacing(&token, |texts| texts.remove(&1)));
    assert_eq!(texts.get(&1).unwrap(), &", unseen");
}

#[test]
fn an_anchor_stays_at_its_side_of_an_element() {
    let mut text = Replica::<Text>::with_id(id(1));
    text.edit(|text| text.push("abcd"));
    let at = |text: &Replica<Text>, at| {
        [text.anchor(|text| Some(text), at), text.anchor_before(|text| Some(text), at)].map(Option::unwrap)
    };
    let anchors = [0, 2, 4].map(|place| at(&text, place));
    assert_eq!(anchors[0][0], Anchor::After(None));
    assert_eq!(anchors[2][1], Anchor::Before(None));
    assert_eq!(text.anchor(|text| Some(text), 5).or(text.anchor_before(|text| Some(text), 5)), None);

    let read = |text: &Replica<Text>| {
        anchors.map(|sides| sides.map(|anchor| text.position(|text| Some(text), &anchor).unwrap()))
    };
    assert_eq!(read(&text), [[0, 0], [2, 2], [4, 4]]);
    for place in [4, 2, 0] {
        text.edit(|text| text.insert(place, "x"));
    }
    assert_eq!(text, "xabxcdx");
    assert_eq!(read(&text), [[0, 1], [3, 4], [6, 7]]);
    text.edit(|text| text.remove(1..6));
    assert_eq!(read(&text), [[0, 1], [1, 1], [1, 2]]);
    assert!(anchors.as_flattened().iter().all(|anchor| Anchor::decode(&anchor.encode()) == Ok(*anchor)));
}

#[test]
fn checked_forms_write_nothing_out_of_range_and_the_same_within() {
    record! {
        #[derive(Debug)]
        struct All {
            text: Text,
            list: List<u8>,
            rich: RichText<u8, u8>,
        }
    }
    let filled = || {
        let mut all = Replica::<All>::with_id(id(1));
        all.edit_at(0, |all| (all.text.push("é🦀"), all.list.extend([1, 2]), all.rich.push("é🦀")));
        all
    };
    let positions = || [0, 1, 2, 3, usize::MAX].into_iter();
    for (from, to) in positions().flat_map(|from| positions().map(move |to| (from, to))) {
        type Write<'a, R> = &'a dyn Fn(&mut kernel::Handle<'_, All>) -> R;
        let (range, is_range) = (|| from..to, from <= to && to <= 2);
        let forms: [(bool, Write<'_, bool>, Write<'_, ()>); 13] = [
            (from <= 2, &|all| all.text.try_insert(from, "x"), &|all| all.text.insert(from, "x")),
            (is_range, &|all| all.text.try_remove(range()), &|all| all.text.remove(range())),
            (is_range, &|all| all.text.try_replace(range(), "x"), &|all| all.text.replace(range(), "x")),
            (from <= 2, &|all| all.list.try_insert(from, 7), &|all| all.list.insert(from, 7)),
            (from <= 2, &|all| all.list.try_insert_all(from, [7, 8]), &|all| {
                all.list.insert_all(from, [7, 8])
            }),
            (from < 2, &|all| all.list.try_remove(from), &|all| all.list.remove(from)),
            (is_range, &|all| all.list.try_remove_range(range()), &|all| all.list.remove_range(range())),
            (from <= 2, &|all| all.rich.try_insert(from, "x"), &|all| all.rich.insert(from, "x")),
            (is_range, &|all| all.rich.try_remove(range()), &|all| all.rich.remove(range())),
            (is_range, &|all| all.rich.try_replace(range(), "x"), &|all| all.rich.replace(range(), "x")),
            (is_range, &|all| all.rich.try_mark(range(), 0, 1), &|all| all.rich.mark(range(), 0, 1)),
            (is_range, &|all| all.rich.try_mark_exactly(range(), 0, 1), &|all| {
                all.rich.mark_exactly(range(), 0, 1)
            }),
            (is_range, &|all| all.rich.try_unmark(range(), 0), &|all| all.rich.unmark(range(), 0)),
        ];
        for (fits, checked, plain) in forms {
            let (mut tried, mut expected) = (filled(), filled());
            assert_eq!(tried.edit_at(1, checked).value, fits);
            if fits {
                expected.edit_at(1, plain);
            }
            assert_eq!(tried.state(), expected.state());
        }
        let slice = is_range.then(|| "é🦀".chars().take(to).skip(from).collect());
        assert_eq!(filled().text.get(range()), slice);
    }
}
