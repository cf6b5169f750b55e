//! Watchers in cases that random histories do not reach, and their costs.

use std::cell::Cell;

use rejoin::observe::{Diff, Entry, Update, Watcher};
use rejoin::replica::Replicated;
use rejoin::sync::{Config, Link};
use rejoin::*;

fn new<D: Data>(id: u128) -> Replica<D> {
    Replica::with_id(ReplicaId::from_u128(id))
}

fn diffs<D: Observe>(watcher: &mut Watcher<D>, replica: &Replica<D>) -> Vec<Diff<D>> {
    let diff = |update| match update {
        Update::Change { diff, .. } => diff,
        Update::State => panic!("few updates are kept"),
    };
    std::iter::from_fn(|| watcher.poll(replica)).map(diff).collect()
}

/// Returns a text with "ab", and a forged "EVIL" that waits for the next character of its writer.
fn with_forgery() -> Replica<Map<u8, Text>> {
    let [mut ada, mut twin, mut eve] = [1, 1, 9].map(new::<Map<u8, Text>>);
    for writer in [&mut ada, &mut twin] {
        writer.edit(|texts| texts.entry(0).push("b"));
        writer.edit(|texts| texts.entry(0).insert(0, "a"));
    }
    twin.edit(|texts| texts.entry(0).push("c"));
    eve.join_ref(twin.state());
    ada.apply(eve.edit(|texts| texts.entry(0).push("EVIL")).delta);
    ada
}

#[test]
fn a_transaction_reports_the_elements_that_waited_for_it() {
    for removed in 0..=4 {
        let mut ada = with_forgery();
        let (mut watcher, mut shown) = (ada.watch(), String::from("ab"));
        ada.edit(|texts| {
            let mut text = texts.entry(0);
            text.push("c");
            let len = text.len();
            text.remove(len - removed.min(len - 3)..len);
        });
        for (_, entry) in diffs(&mut watcher, &ada).concat() {
            let Entry::Changed(splices) = entry else { panic!("{entry:?}") };
            assert!(splices.iter().all(|splice| splice.apply_to(&mut shown)), "{splices:?}");
        }
        assert_eq!(shown, "abcEVIL"[..7 - removed]);
        assert_eq!(*ada.get(&0).unwrap(), shown);
    }
}

#[test]
fn a_state_with_other_characters_under_the_same_events_is_a_difference() {
    let [mut ada, mut twin] = [1, 1].map(new::<Text>);
    ada.edit(|text| text.push("tea"));
    twin.edit(|text| text.push("cake"));
    let mut shown = ada.to_string();
    assert!(ada.diff_to(twin.state()).iter().all(|splice| splice.apply_to(&mut shown)));
    assert_eq!(shown, "cake");
}

#[test]
fn a_splice_that_does_not_fit_changes_nothing() {
    let mut text = String::from("é🦀");
    for (at, removed) in [(0, "e"), (1, "🦀!"), (3, ""), (usize::MAX, "x")] {
        let splice = observe::Splice { at, removed: removed.to_string(), inserted: "new".into() };
        assert!(!splice.apply_to(&mut text));
        let mut items: Vec<char> = text.chars().collect();
        let splice = observe::Splice { at, removed: removed.chars().collect(), inserted: vec!['n'] };
        assert!(!splice.apply_to(&mut items));
        assert_eq!((&*text, &*items), ("é🦀", &['é', '🦀'][..]));
    }
}

thread_local! {
    static CLONES: Cell<usize> = const { Cell::new(0) };
}

element! {
    /// A value that counts its clones.
    #[derive(Debug, PartialEq, Eq)]
    struct Counted {
        n: u32,
    }
}

impl Clone for Counted {
    fn clone(&self) -> Self {
        CLONES.set(CLONES.get() + 1);
        Counted { n: self.n }
    }
}

fn clones(work: impl FnOnce()) -> usize {
    let before = CLONES.get();
    work();
    CLONES.get() - before
}

#[test]
fn a_delta_costs_its_size_while_others_wait_for_their_parents() {
    let [mut ada, mut ben, mut cem] = [1, 2, 3].map(new::<List<Counted>>);
    ben.apply(ada.edit(|list| list.extend((0..1_000).map(|n| Counted { n }))).delta);
    let parent = cem.edit(|list| list.push(Counted { n: 1 })).delta;
    ben.apply(cem.edit(|list| list.push(Counted { n: 2 })).delta);
    let mut watcher = ben.watch();
    for delta in [ada.edit(|list| list.remove(500)).delta, parent] {
        assert!(clones(|| _ = ben.apply(delta)) < 10);
    }
    let splices = diffs(&mut watcher, &ben).concat();
    let lens = splices.iter().map(|splice| (splice.removed.len(), splice.inserted.len()));
    assert_eq!(lens.collect::<Vec<_>>(), [(1, 0), (0, 2)]);
}

fn link<D: Replicated>(a: &mut Replica<D>, b: &mut Replica<D>) {
    let [mut there, mut back] = [1, 2].map(|session| Link::new(session, Config::default()));
    for now in (0..2_000).step_by(100) {
        while let Some(frame) = there.poll_frame(a, now) {
            back.handle_frame(b, now, &frame).unwrap();
        }
        while let Some(frame) = back.poll_frame(b, now) {
            there.handle_frame(a, now, &frame).unwrap();
        }
    }
    assert_eq!(there.stats().states + back.stats().states, 0, "the states were compared");
}

#[test]
fn a_comparison_over_a_link_costs_its_difference() {
    let [mut ada, mut ben] = [1, 2].map(new::<LwwMap<u32, Counted>>);
    ben.apply(ada.edit(|map| map.extend((0..1_000).map(|n| (n, Counted { n })))).delta);
    ada.edit(|map| (map.remove(&3), map.insert(7, Counted { n: 0 })));
    let mut watcher = ben.watch();
    assert!(clones(|| link(&mut ada, &mut ben)) < 50);
    let changes = diffs(&mut watcher, &ben).concat().into_iter();
    let changes = changes.map(|(key, value)| (key, [value.before, value.after].map(|value| Some(value?.n))));
    assert_eq!(changes.collect::<Vec<_>>(), [(3, [Some(3), None]), (7, [Some(7), Some(0)])]);
}

type Rich = RichText<u8, Counted>;

fn marked(diffs: Vec<Diff<Rich>>) -> Vec<(std::ops::Range<usize>, Option<u32>)> {
    diffs
        .into_iter()
        .flat_map(|diff| diff.marked)
        .map(|mark| (mark.range, mark.value.map(|value| value.n)))
        .collect()
}

#[test]
fn a_mark_that_arrives_before_its_text_is_reported_with_that() {
    let [mut ada, mut ben] = [1, 2].map(new::<Rich>);
    ben.apply(ada.edit(|note| note.push("world")).delta);
    let parent = ada.edit(|note| note.insert(0, " ")).delta;
    let hello = ada.edit(|note| note.insert(0, "hello")).delta;
    let bold = ada.edit(|note| note.mark(0..11, 0, Counted { n: 1 })).delta;
    let mut watcher = ben.watch();
    for (delta, expected) in [(bold, vec![]), (hello, vec![]), (parent, vec![(0..11, Some(1))])] {
        ben.apply(delta);
        assert_eq!(marked(diffs(&mut watcher, &ben)), expected);
    }
}

#[test]
fn a_mark_among_many_is_reported_without_a_copy_of_the_others() {
    let [mut ada, mut ben] = [1, 2].map(new::<Rich>);
    ben.apply(ada.edit(|note| note.push(&"word ".repeat(300))).delta);
    for word in (0..300).map(|n| n * 7 % 300) {
        ben.apply(ada.edit(|note| note.mark(5 * word..5 * word + 4, 0, Counted { n: 1 })).delta);
    }
    let mut watchers = [ada.watch(), ben.watch()];
    let work = || {
        ben.apply(ada.edit(|note| note.mark(500..509, 0, Counted { n: 1 })).delta);
        ben.apply(ada.edit(|note| note.insert(1_002, "x")).delta);
        ben.apply(ada.edit(|note| note.unmark(0..7, 0)).delta);
    };
    assert!(clones(work) < 50);
    for (watcher, replica) in watchers.iter_mut().zip([&ada, &ben]) {
        let expected = [(504..505, Some(1)), (1_002..1_003, Some(1)), (0..4, None), (5..7, None)];
        assert_eq!(marked(diffs(watcher, replica)), expected);
    }
}
