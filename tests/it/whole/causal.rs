//! Causal states: random transactions that fail at a random point, or panic at every point.

use rejoin::{
    Causal, Codec, Counter, Delta, Dot, DwFlag, EditError, EwFlag, List, LwwMap, LwwRegister, Map,
    MvRegister, OrSet, Replica, ReplicaId, RichText, RwSet, Text, Version, record,
};

use super::key::{Key, Numbers, calls_of, panicking, panicking_in_drops};

record! {
    #[derive(Debug, PartialEq, Codec)]
    pub(super) struct Card {
        title: LwwRegister<Key>,
        tags: OrSet<Key>,
        pub(super) votes: Counter,
        cards: Map<Key, Card>,
        steps: List<Key>,
    }

    #[derive(Debug, PartialEq, Codec)]
    pub(super) struct Board {
        pub(super) cards: Map<Key, Card>,
        pub(super) barred: RwSet<Key>,
        names: LwwMap<Key, Key>,
        rows: Map<Key, Map<Key, MvRegister<Key>>>,
        open: DwFlag,
        seen: EwFlag,
        visits: Counter,
        marks: OrSet<Key>,
        steps: List<Key>,
        pages: Map<Key, Text>,
        notes: Map<Key, RichText<Key, Key>>,
    }
}

pub(super) type Edit<'a> = <Board as rejoin::kernel::Editable>::Edit<'a>;

/// Makes a write in a random place. The keys are in `0..keys`.
fn write(board: &mut Edit<'_>, numbers: &mut Numbers, keys: u8) {
    let [a, b] = [numbers.byte(keys), numbers.byte(keys)];
    let [a, b, c] = [Key(a), Key(b), Key(numbers.byte(keys))];
    match numbers.below(48) {
        0 => board.cards.entry(a).title.set(b),
        1 => _ = board.cards.entry(a).tags.insert(b),
        2 => _ = board.cards.entry(a).tags.remove(&b),
        3 => board.cards.entry(a).votes.add(1),
        4 => _ = board.cards.entry(a).cards.entry(b).tags.insert(c),
        5 => _ = board.cards.entry(a).cards.remove(&b),
        6 => _ = board.cards.remove(&a),
        7 => _ = board.barred.insert(a),
        8 => _ = board.barred.remove(a),
        9 => board.barred.clear(),
        10 => _ = board.names.insert(a, b),
        11 => _ = board.names.remove(&a),
        12 => board.names.clear(),
        13 => board.rows.entry(a).entry(b).set(c),
        14 => _ = board.rows.entry(a).remove(&b),
        15 => board.rows.clear(),
        16 => board.open.enable(),
        17 => board.open.disable(),
        18 if a.0 % 2 == 0 => board.seen.enable(),
        18 => board.seen.disable(),
        19 => board.visits.add(3),
        20 => board.visits.reset(),
        21 => board.marks.extend((0..keys).map(Key)),
        22 if a.0 % 4 == 0 => board.cards.clear(),
        22 => board.cards.entry(a).cards.clear(),
        23 => board.marks.retain(|mark| *mark != a),
        24 => board.barred.retain(|one| *one != a),
        25 => board.names.retain(|name, _| *name != a),
        26 => board.rows.retain(|row, _| *row != a),
        27 => board.cards.retain(|card, _| *card != a),
        28 => _ = board.names.replacing(&first_events(b.0), |names| names.insert(a, c)),
        29 => board.rows.replacing(&first_events(c.0), |rows| rows.entry(a).entry(b).set(c)),
        30 => board.rows.replacing(&first_events(c.0), |rows| _ = rows.remove(&a)),
        31 => board.marks.replacing(&first_events(b.0), |marks| marks.clear()),
        32 => board.steps.push(a),
        33 | 34 => {
            let at = usize::from(a.0) % (board.steps.len() + 1);
            board.steps.insert_all(at, [b, c]);
        }
        35 | 36 if !board.steps.is_empty() => {
            let at = usize::from(a.0) % board.steps.len();
            board.steps.remove_range(at..(at + 2).min(board.steps.len()));
        }
        35 => board.steps.clear(),
        36 => board.steps.replacing(&first_events(b.0), |steps| steps.clear()),
        37 | 38 => board.cards.entry(a).steps.push(b),
        39 => board.cards.entry(a).steps.clear(),
        40 | 41 => {
            let mut page = board.pages.entry(a);
            let at = usize::from(b.0) % (page.len() + 1);
            page.insert(at, "a page");
        }
        42 => _ = board.pages.remove(&a),
        43 | 44 => board.notes.entry(a).push("a note"),
        45 => {
            let mut note = board.notes.entry(a);
            let end = note.text().len();
            note.mark(end / 2..end, b, c);
        }
        46 => _ = board.notes.remove(&a),
        _ => _ = board.marks.remove(&a),
    }
}

/// Returns the token of a client that has seen only the first events.
fn first_events(n: u8) -> Version {
    (1..=n.into()).filter_map(|counter| Dot::new(ReplicaId::from_u128(1), counter)).collect()
}

pub(super) fn write_all(board: &mut Edit<'_>, seed: u64, size: u64, keys: u8) {
    let mut numbers = Numbers(seed);
    (0..size).for_each(|_| write(board, &mut numbers, keys));
}

pub(super) type Writing = Replica<Board>;

fn writers() -> [Writing; 2] {
    [1, 2].map(|n| Replica::with_id(ReplicaId::from_u128(n)))
}

/// Returns everything that can be observed of a replica, including the short names of its dots.
fn all_of(writer: &Writing) -> (Causal<Board>, Vec<u8>, String) {
    let state = writer.state();
    (state.clone(), state.encode(), format!("{:?} {:?}", state.names(), writer.identity()))
}

/// Two replicas write and exchange their writes. `fail` first tries each transaction in ways that
/// fail.
fn history(seed: u64, keys: u8, mut fail: impl FnMut(&mut Writing, u64, u64, u64)) -> Vec<Delta<Board>> {
    let (mut numbers, mut writers, mut deltas) = (Numbers(seed), writers(), Vec::new());
    for now in 0..12 {
        let (who, transaction, size) = (numbers.below(2), numbers.below(1 << 40), 1 + numbers.below(5));
        let [a, b] = &mut writers;
        let (writer, other) = if who == 0 { (a, b) } else { (b, a) };
        fail(writer, now, transaction, size);
        let delta = writer.edit_at(now, |board| write_all(board, transaction, size, keys)).delta;
        match numbers.below(4) {
            0 => {
                other.apply(delta.clone());
            }
            1 => {
                other.join_ref(writer.state());
                writer.join_ref(other.state());
                // Both replicas have all events, so all of these are stable.
                let all: Version = writer.version().clone();
                assert_eq!(writer.settle(&all), other.settle(&all));
            }
            _ => {}
        }
        deltas.push(delta);
    }
    deltas
}

#[test]
fn a_transaction_that_fails_leaves_nothing() {
    for seed in 0..crate::cases(100) {
        let mut ends = Numbers(seed + 1_000);
        let with = history(seed, 6, |writer, now, transaction, size| {
            let before = all_of(writer);
            let fails_after = ends.below(size + 1);
            let failed = writer.try_edit_at(now, |board| {
                write_all(board, transaction, fails_after, 6);
                Err::<(), _>("no")
            });
            assert_eq!(failed, Err(EditError::Failed("no")));
            assert_eq!(all_of(writer), before);
        });
        assert_eq!(
            with,
            history(seed, 6, |_, _, _, _| {}),
            "the history without failed transactions is equal"
        );
    }
}

/// Runs a transaction again and again, with a panic at one more call of a key's code each time,
/// until it succeeds.
fn panics_everywhere(writer: &mut Writing, now: u64, keys: u8, transaction: u64, size: u64) -> u64 {
    let before = all_of(writer);
    for at in 1.. {
        let write = || writer.edit_at(now, |board| write_all(board, transaction, size, keys)).delta;
        if panicking(at, 1, write).is_some() {
            return at - 1;
        }
        assert_eq!(writer.state(), &before.0, "at call {at}");
        if at % 50 == 0 {
            assert_eq!(all_of(writer), before, "at call {at}");
        }
    }
    unreachable!("it ends")
}

#[test]
fn a_transaction_that_panics_anywhere_leaves_nothing() {
    let mut panics = 0;
    for (seed, keys) in (0..58).map(|seed| (seed, 6)).chain((100..108).map(|seed| (seed, 100))) {
        let (mut numbers, mut writers) = (Numbers(seed), writers());
        let mut twins = self::writers();
        for now in 0..6 {
            let who = usize::try_from(numbers.below(2)).unwrap();
            let (transaction, size) = (numbers.below(1 << 40), 1 + numbers.below(5));
            panics += panics_everywhere(&mut writers[who], now, keys, transaction, size);
            twins[who].edit_at(now, |board| write_all(board, transaction, size, keys));
            assert_eq!(all_of(&writers[who]), all_of(&twins[who]), "the twin without failures is equal");
            if numbers.below(2) == 0 {
                for [a, b] in [&mut writers, &mut twins] {
                    a.join_ref(b.state());
                    b.join_ref(a.state());
                }
            }
        }
    }
    assert!(panics > 5_000, "{panics}");
}

/// Dropping a key may panic as well, even while the transaction is undone.
#[test]
fn a_failed_transaction_leaves_nothing_whatever_panics_in_a_drop() {
    let mut panics = 0;
    for seed in 0..crate::cases(20) {
        let (mut numbers, [mut writer, _]) = (Numbers(seed), writers());
        for now in 0..4 {
            let (transaction, size) = (numbers.below(1 << 40), 1 + numbers.below(5));
            writer.edit_at(now, |board| write_all(board, transaction, size, 6));
        }
        let (transaction, before) = (numbers.below(1 << 40), writer.state().clone());
        for at in 1.. {
            let failed = panicking_in_drops(at, || {
                writer.try_edit_at(9, |board| {
                    write_all(board, transaction, 6, 6);
                    Err::<(), ()>(())
                })
            });
            assert_eq!(writer.state(), &before, "seed {seed}, at call {at}");
            if failed.is_some() {
                panics += at - 1;
                break;
            }
        }
    }
    assert!(panics > 1_000, "{panics}");
}

#[test]
fn cleared_nested_values_are_restored_whatever_panics() {
    let clears: [fn(&mut Edit<'_>); 6] = [
        |board| board.rows.clear(),
        |board| _ = board.rows.remove(&Key(1)),
        |board| board.cards.clear(),
        |board| _ = board.cards.remove(&Key(1)),
        |board| board.rows.retain(|row, _| row.0 == 2),
        |board| board.cards.retain(|card, _| card.0 == 2),
    ];
    let mut writer = Writing::with_id(ReplicaId::from_u128(1));
    writer.edit_at(0, |board| {
        for (a, b) in (0..3).flat_map(|a| (0..3).map(move |b| (a, b))) {
            board.rows.entry(Key(a)).entry(Key(b)).set(Key(b));
            board.cards.entry(Key(a)).cards.entry(Key(b)).tags.insert(Key(b));
        }
    });
    let before = writer.state().clone();
    for clear in clears {
        for at in 1.. {
            let failed = panicking_in_drops(at, || {
                writer.try_edit_at(1, |board| {
                    // These values are dropped when they are cleared.
                    board.rows.entry(Key(1)).entry(Key(1)).set(Key(7));
                    board.cards.entry(Key(1)).title.set(Key(7));
                    clear(board);
                    Err::<(), ()>(())
                })
            });
            assert_eq!(writer.state(), &before, "at call {at}");
            if failed.is_some() {
                assert!(at > 10);
                break;
            }
        }
    }
}

/// With many keys in any order, a change becomes a tree, and then an array again.
#[test]
fn a_large_transaction_that_panics_anywhere_leaves_nothing() {
    let work = |board: &mut Edit<'_>| {
        for n in (0..60).rev() {
            board.cards.entry(Key(n)).votes.add(1);
        }
        for n in 0..60 {
            board.cards.entry(Key(n)).votes.add(1);
            board.cards.remove(&Key(59 - n));
        }
        board.marks.remove(&Key(7));
        board.marks.remove(&Key(3));
        board.marks.extend((0..60).map(Key));
        board.marks.retain(|mark| mark.0 % 3 > 0);
        board.marks.clear();
        board.cards.retain(|card, _| card.0 % 3 > 0);
        board.cards.clear();
    };
    let mut writer = Writing::with_id(ReplicaId::from_u128(1));
    writer.edit_at(0, |board| {
        (0..60).for_each(|n| board.cards.entry(Key(n)).title.set(Key(n)));
        board.marks.extend((0..9).map(Key));
    });
    let before = all_of(&writer);
    let (_, calls) = calls_of(|| {
        writer.try_edit_at(1, |board| {
            work(board);
            Err::<(), ()>(())
        })
    });
    for at in (1..calls).step_by(7) {
        assert!(panicking(at, 1, || writer.edit_at(1, work).delta).is_none(), "at call {at} of {calls}");
        assert_eq!(writer.state(), &before.0, "at call {at} of {calls}");
    }
    assert_eq!(all_of(&writer), before);
}

/// A failed transaction is undone key by key. A panic in between must not stop that.
#[test]
fn a_panic_while_a_failed_transaction_is_undone_leaves_nothing() {
    let work = |board: &mut Edit<'_>| {
        for n in 0..4 {
            board.marks.insert(Key(n));
            board.cards.remove(&Key(n));
            board.cards.entry(Key(n)).title.set(Key(n));
        }
        Err::<(), &str>("no")
    };
    let mut writer = Writing::with_id(ReplicaId::from_u128(1));
    writer.edit_at(0, |board| (0..6).for_each(|n| board.cards.entry(Key(n)).votes.add(1)));
    let before = all_of(&writer);
    let (failed, calls) = calls_of(|| writer.try_edit_at(1, work));
    assert!(failed.is_err());
    for at in 1..=calls {
        assert!(panicking(at, 1, || writer.try_edit_at(1, work)).is_none(), "at call {at} of {calls}");
        assert_eq!(all_of(&writer), before, "at call {at} of {calls}");
    }
}
