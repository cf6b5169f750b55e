//! Removed text: it is dropped by settling, it is small until then, and it travels as a difference.

use std::collections::BTreeMap;

use allocation_counter::measure;
use rejoin::kernel::Handle;
use rejoin::observe::{Entry, Update, Watcher};
use rejoin::replica::Replicated;
use rejoin::sync::{Config, Link, Stats};
use rejoin::*;

record! {
    #[derive(Debug, Codec, Observe)]
    #[cfg_attr(feature = "serde", derive(Serialize, Deserialize))]
    struct Book {
        notes: Map<u8, Text>,
        page: RichText<u8, u8>,
        cursor: LwwRegister<u64>,
    }
}

type Notes = BTreeMap<u8, String>;
type Reading = (Notes, Vec<(String, BTreeMap<u8, u8>)>);

fn read(book: &Causal<Book>) -> Reading {
    let notes = book.notes.iter().map(|(key, note)| (*key, note.to_string())).collect();
    (notes, book.spans(|book| Some(&book.page)).collect())
}

pub(crate) fn new<D: Data>(id: u128) -> Replica<D> {
    Replica::with_id(ReplicaId::from_u128(id))
}

/// Returns a replica with a state, and without a log.
pub(crate) fn over<S: DotStore + 'static>(id: u128, state: &Causal<S>) -> Replica<S> {
    Replica::with_ids(state.clone(), move || ReplicaId::from_u128(id))
}

fn settle_all<S: DotStore + 'static>(replica: &mut Replica<S>) {
    replica.settle(&replica.version().clone());
}

pub(crate) fn meet<D: Replicated>(a: &mut Replica<D>, b: &mut Replica<D>) -> Stats {
    let [mut there, mut back] = [1, 2].map(|session| Link::new(session, Config::default()));
    for now in (0..4_000).step_by(200) {
        while let Some(frame) = there.poll_frame(a, now) {
            back.handle_frame(b, now, &frame).unwrap();
        }
        while let Some(frame) = back.poll_frame(b, now) {
            there.handle_frame(a, now, &frame).unwrap();
        }
    }
    assert_eq!(a.version(), b.version());
    let mut stats = there.stats();
    stats += back.stats();
    stats
}

pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn range(&mut self, len: usize, most: usize) -> std::ops::Range<usize> {
        let start = self.below(len + 1);
        start..len.min(start + self.below(most + 1))
    }

    fn word(&mut self) -> String {
        (0..self.below(4)).map(|_| char::from(b'a' + u8::try_from(self.below(26)).unwrap())).collect()
    }
}

fn write(book: &mut Handle<'_, Book>, random: &mut Random) {
    let (key, len) = (u8::from(random.below(4) == 0), book.page.text().len());
    match random.below(14) {
        0..=3 => {
            let mut note = book.notes.entry(key);
            let range = random.range(note.len(), 3);
            note.replace(range, &random.word());
        }
        4 => {
            for letter in random.word().chars().chain(random.word().chars()) {
                book.notes.entry(key).push(letter.encode_utf8(&mut [0; 4]));
                book.cursor.set(random.0);
            }
        }
        5 => {
            let mut note = book.notes.entry(key);
            for len in (1..=note.len()).rev().take(random.below(4)) {
                note.remove(len - 1..len);
            }
        }
        6 => _ = book.notes.remove(&key),
        7..=9 => book.page.replace(random.range(len, 3), &random.word()),
        10 => book.page.mark(random.range(len, 6), key, u8::from(random.below(2) == 0)),
        11 => book.page.mark_exactly(random.range(len, 6), key, 7),
        12 => book.page.unmark(random.range(len, 6), key),
        _ if random.below(3) == 0 => book.page.clear(),
        _ => {}
    }
}

struct Writer {
    replica: Replica<Book>,
    undo: UndoLog<Book>,
    watcher: Watcher<Book>,
    shown: Notes,
}

impl Writer {
    fn follow(&mut self) {
        while let Some(update) = self.watcher.poll(&self.replica) {
            let Update::Change { diff, .. } = update else {
                self.shown = read(self.replica.state()).0;
                continue;
            };
            for (key, entry) in diff.notes {
                match entry {
                    Entry::Removed => assert!(self.shown.remove(&key).is_some()),
                    Entry::Added(splices) | Entry::Changed(splices) => {
                        assert!(
                            splices.iter().all(|splice| splice.apply_to(self.shown.entry(key).or_default()))
                        );
                    }
                }
            }
        }
    }
}

/// The oracle is a state that applies the same events, and never settles.
#[test]
fn replicas_that_settle_at_different_times_read_as_one_that_never_does() {
    let mut dropped = 0;
    for seed in 0..crate::cases(10) {
        let mut random = Random(seed);
        let mut writers = [3, 1, 2].map(|id| {
            let mut replica = new::<Book>(id);
            Writer { watcher: replica.watch(), replica, undo: UndoLog::new(), shown: Notes::new() }
        });
        // Each round of acknowledgements: the events that all had, and those that any had.
        let (mut all, mut deltas, mut rounds) = (Delta::default(), Vec::new(), Vec::new());
        for step in 0..120_u64 {
            let [this, other] = [(); 2].map(|()| random.below(3));
            let (state, what) = (writers[other].replica.state().clone(), random.below(20));
            let versions = writers.each_ref().map(|writer| writer.replica.version().clone());
            let Writer { replica, undo, .. } = &mut writers[this];
            // In the first third, edits are joined into steps. Later, each ends the earlier holds.
            let now = step * 300 + step.saturating_sub(40) * 10 * 24 * 3_600_000;
            let mut delta = Delta::default();
            match what {
                0..=6 => {
                    delta = undo
                        .edit_at(replica, now, |book| (0..=step % 2).for_each(|_| write(book, &mut random)))
                        .delta
                }
                7 | 8 => delta = undo.undo(replica).map_or_default(|undone| undone.delta),
                9 => delta = undo.redo(replica).map_or_default(|undone| undone.delta),
                10 => {
                    let before = replica.state().clone();
                    let fail = |book: &mut Handle<'_, Book>| {
                        (0..4).for_each(|_| write(book, &mut random));
                        Err::<(), _>(())
                    };
                    assert!(replica.try_edit_at(now, fail).is_err());
                    assert_eq!(*replica.state(), before, "seed {seed}");
                }
                11 if seed % 2 == 0 && !deltas.is_empty() => {
                    let delta: &Delta<Book> = &deltas[deltas.len() - 1 - random.below(deltas.len().min(5))];
                    replica.apply(delta.clone());
                }
                11..=13 => _ = replica.apply(all.clone()),
                14 => _ = replica.join(state),
                15 => _ = meet(replica, &mut over(9, &state)),
                16 | 17 => {
                    let [mut common, mut any] = [versions[0].clone(), versions[0].clone()];
                    for version in &versions {
                        common.subtract(&common.difference(version));
                        any.union(version);
                    }
                    rounds.push((common, any));
                }
                _ => {
                    let stable = rounds.iter().rfind(|(_, any)| replica.version().covers(any));
                    stable.into_iter().for_each(|(stable, _)| _ = replica.settle(stable));
                }
            }
            all.join(delta.clone());
            deltas.extend(Some(delta).filter(|delta| !delta.is_empty()));

            writers[this].follow();
            let (state, mut oracle) = (writers[this].replica.state(), Causal::<Book>::default());
            oracle.apply(all.only(state.version()));
            assert_eq!(read(state), read(&oracle), "seed {seed}, step {step}");
            assert_eq!(writers[this].shown, read(state).0, "seed {seed}, step {step}");
            let bytes = state.encode();
            assert_eq!(&Causal::<Book>::decode(&bytes).unwrap(), state, "seed {seed}, step {step}");
            #[cfg(feature = "serde")]
            assert_eq!(
                &postcard::from_bytes::<Causal<Book>>(&postcard::to_vec(state).unwrap()).unwrap(),
                state
            );
            dropped += usize::from(bytes.len() < oracle.encode().len());
            // With causal delivery, a state is a function of its version and its horizon.
            if seed % 2 == 1 {
                oracle.settle(state.horizon());
                assert_eq!(oracle.encode(), bytes, "seed {seed}, step {step}");
            }
        }
    }
    assert!(dropped > 200, "{dropped} states were smaller for being settled");
}

#[test]
fn undo_restores_each_earlier_text_although_all_is_settled() {
    for seed in 0..crate::cases(100) {
        let (mut random, mut book, mut undo) = (Random(seed), new::<Book>(1), UndoLog::new());
        let texts = |book: &Replica<Book>| (read(book.state()).0, book.page.text().to_string());
        let (mut readings, mut at) = (vec![texts(&book)], 0);
        for _ in 0..80 {
            match random.below(7) {
                0..=2 => {
                    let is_empty = undo
                        .edit_at(&mut book, 0, |book| (0..2).for_each(|_| write(book, &mut random)))
                        .delta
                        .is_empty();
                    undo.barrier();
                    if !is_empty {
                        at += 1;
                        readings.splice(at.., [texts(&book)]);
                    }
                }
                3 | 4 => match undo.undo(&mut book) {
                    // An undo that writes nothing cannot be redone.
                    Some(undone) if undone.delta.is_empty() => {
                        readings.remove(at);
                        at -= 1;
                    }
                    undone => at -= usize::from(undone.is_some()),
                },
                5 => match undo.redo(&mut book) {
                    Some(redone) if redone.delta.is_empty() => _ = readings.remove(at + 1),
                    redone => at += usize::from(redone.is_some()),
                },
                _ => settle_all(&mut book),
            }
            assert_eq!(texts(&book), readings[at], "seed {seed}");
        }
    }
}

#[test]
fn settling_drops_the_key_of_a_removed_note() {
    let (mut notes, key) = (new::<Map<String, RichText<u8, u8>>>(1), "ada@example.org");
    notes.edit_at(0, |notes| {
        let mut note = notes.entry(key.into());
        note.push("Tea for two");
        note.mark(0..3, 0, 1);
        note.remove(0..1);
    });
    settle_all(&mut notes);
    notes.edit_at(0, |notes| notes.remove(key));
    let has_key = |notes: &Replica<Map<String, RichText<u8, u8>>>| {
        notes.state().encode().windows(key.len()).any(|bytes| bytes == key.as_bytes())
    };
    assert!(has_key(&notes));
    settle_all(&mut notes);
    assert!(!has_key(&notes));
}

/// Returns the bytes that a replica holds after some work.
fn held<D: Data>(work: impl FnOnce(&mut Replica<D>)) -> i64 {
    let mut replica = new::<D>(1);
    measure(|| work(&mut replica)).bytes_current
}

#[test]
fn a_removed_note_takes_less_than_100_bytes() {
    let remove = |notes: &mut Replica<Map<u32, Text>>| {
        for key in 0..5_000 {
            notes.edit_at(0, |notes| notes.entry(key).push("a note"));
            notes.edit_at(0, |notes| notes.remove(&key));
        }
    };
    assert!(held(remove) < 5_000 * 100, "{}", held(remove));
}

#[test]
fn a_cursor_between_letters_takes_no_memory() {
    let [alone, with_cursor] = [false, true].map(|has_cursor| {
        held(|book: &mut Replica<Book>| {
            for at in 0..20_000 {
                book.edit_at(0, |book| {
                    book.notes.entry(0).push("a");
                    has_cursor.then(|| book.cursor.set(at));
                });
            }
        })
    });
    assert!(with_cursor < alone * 5 / 4, "{with_cursor} and {alone}");
}

#[test]
fn one_letter_in_many_notes_travels_alone_without_a_log() {
    let mut notes = new::<Map<u32, Text>>(1);
    notes.edit_at(0, |notes| (0..200).for_each(|key| notes.entry(key).push(&"tea ".repeat(1_000))));
    let [mut a, mut b] = [2, 3].map(|id| over(id, notes.state()));
    a.edit_at(0, |notes| notes.entry(7).replace(3..5, "x"));
    b.edit_at(0, |notes| notes.remove(&8));
    let [mut a, mut b] = [(4, a), (5, b)].map(|(id, replica)| over(id, replica.state()));
    let stats = meet(&mut a, &mut b);
    assert!(stats.states == 0 && stats.bytes < 1_000, "{stats:?}");
    assert_eq!(a.state(), b.state());
}

#[test]
fn an_anchor_keeps_its_place_in_an_emptied_text() {
    let mut text = new::<Text>(1);
    text.edit_at(0, |text| text.push("tea"));
    let anchor = text.anchor(|text| Some(text), 2).unwrap();
    text.edit_at(0, |text| text.replace(0..3, "cake"));
    assert_eq!(text.position(|text| Some(text), &anchor), Some(4));
    settle_all(&mut text);
    assert_eq!(text.position(|text| Some(text), &anchor), None);
}

#[test]
fn an_undo_finds_a_place_whose_mark_was_removed_concurrently() {
    let (mut ada, mut log) = (new::<Book>(1), UndoLog::new());
    ada.edit_at(0, |book| book.page.push("abc"));
    ada.edit_at(0, |book| book.page.mark(2..3, 0, 1));
    let mut ben = over(2, ada.state());
    log.edit_at(&mut ada, 1, |book| book.page.remove(2..3));
    ben.edit_at(1, |book| book.page.mark(0..3, 0, 2));
    // The removal is stable for Ben, while Ada still sees the first mark.
    ben.join_ref(ada.state());
    ben.settle(ada.version());
    ben.apply(log.undo(&mut ada).unwrap().delta);
    assert_eq!(*ben.page.text(), "abc");
}

#[test]
fn the_undo_of_a_replacement_restores_a_mark_at_the_end() {
    let (mut book, mut log) = (new::<Book>(1), UndoLog::new());
    book.edit_at(0, |book| book.page.push("abc"));
    book.edit_at(0, |book| book.page.mark(2..3, 0, 1));
    let before = read(book.state());
    log.edit_at(&mut book, 1, |book| book.page.replace(0..3, "xy"));
    log.undo(&mut book);
    assert_eq!(read(book.state()), before);
}

#[test]
fn an_emptied_note_with_a_link_returns_after_a_redo() {
    let (mut notes, mut log) = (new::<Map<u8, RichText<u8, u8>>>(1), UndoLog::new());
    notes.edit_at(0, |notes| notes.entry(0).push("tea"));
    notes.edit_at(0, |notes| notes.entry(0).mark_exactly(0..3, 0, 1));
    log.edit_at(&mut notes, 1, |notes| notes.entry(0).remove(0..3));
    log.undo(&mut notes);
    log.redo(&mut notes);
    log.undo(&mut notes);
    let spans: Vec<_> = notes.spans(|notes| notes.get(&0)).collect();
    assert_eq!(spans, [("tea".into(), BTreeMap::from([(0, 1)]))]);
}

/// A letter that waits takes hundreds of bytes, so a saved state has an entry for each.
#[test]
fn letters_that_wait_are_not_saved_as_a_stride() {
    let (mut writer, mut late) = (new::<Book>(1), Causal::<Book>::default());
    writer.edit_at(0, |book| book.notes.entry(0).push("a"));
    for at in 0..2_000 {
        let write = |book: &mut Handle<'_, Book>| {
            book.notes.entry(0).push("a");
            book.cursor.set(at);
        };
        late.apply(writer.edit_at(0, write).delta);
    }
    let bytes = late.encode();
    assert!(bytes.len() > 2_000 && writer.state().encode().len() < 1_000, "{}", bytes.len());
    assert_eq!(Causal::<Book>::decode(&bytes).unwrap(), late);
}
