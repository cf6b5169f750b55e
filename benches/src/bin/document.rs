//! Measures a `Document` against the typed record with the same bytes:
//!
//!     cargo xtask bench document
//!
//! The data is a board of 5,000 cards, each with a title, a tag and a counter. Each time is the best
//! of some runs, in which the two take turns.

use std::hint::black_box;
use std::time::Instant;

use rejoin::codec::Columns;
use rejoin::persist::Recovery;
use rejoin::{Causal, Codec, Counter, Crdt, Delta, Document, LwwRegister, Map, OrSet, Replica, record};
use rejoin_benches::counting::{self, Counting};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

const CARDS: u32 = 5_000;
const RUNS: usize = 40;

record! {
    #[derive(Shared)]
    struct Board {
        cards: Map<u32, Card>,
    }

    #[derive(Shared)]
    struct Card {
        title: LwwRegister<String>,
        tags: OrSet<String>,
        votes: Counter,
    }
}

/// The board in each of its encoded forms.
#[derive(Default)]
struct Encoded {
    deltas: Vec<Vec<u8>>,
    /// The same deltas as they are stored, and as links send them: with numbers for names.
    records: Vec<Vec<u8>>,
    state: Vec<u8>,
}

fn board() -> Encoded {
    let (mut board, mut encoded) = (Replica::<Board>::new(), Encoded::default());
    let first = board.save();
    board.stored(first.mark);
    encoded.records.push(first.bytes);
    for (key, field) in (0..CARDS).flat_map(|key| (0..3).map(move |field| (key, field))) {
        let commit = board.edit(|board| match field {
            0 => board.cards.entry(key).title.set(format!("The card number {key}")),
            1 => _ = board.cards.entry(key).tags.insert("todo".into()),
            _ => board.cards.entry(key).votes.add(1),
        });
        let record = board.unstored().expect("there was an edit");
        board.stored(record.mark);
        encoded.deltas.push(commit.delta.encode());
        encoded.records.push(record.bytes);
    }
    Encoded { state: board.state().encode(), ..encoded }
}

/// Returns a value, the milliseconds that making it took, and the kilobytes that it holds.
fn measure<T>(make: impl FnOnce() -> T) -> (T, f64, f64) {
    let (before, start) = (counting::live(), Instant::now());
    let value = black_box(make());
    (value, start.elapsed().as_secs_f64() * 1e3, (counting::live() - before) as f64 / 1e3)
}

const ROWS: [&str; 7] = [
    "apply deltas with numbers for names, ms",
    "apply deltas with names in full, ms",
    "load, ms",
    "save, ms",
    "memory after loading, kB",
    "memory after deltas with numbers, with the log, kB",
    "memory after deltas with names in full, kB",
];

fn figures<S: Columns + 'static>(encoded: &Encoded) -> [f64; 7] {
    let (recovery, replay, replayed) = measure(|| {
        let mut recovery = Recovery::<S>::new();
        encoded.records.iter().for_each(|record| _ = recovery.replay(record).unwrap());
        recovery
    });
    let (by_deltas, apply, applied) = measure(|| {
        let mut state = Causal::<S>::new();
        encoded.deltas.iter().for_each(|delta| _ = state.apply(Delta::decode(delta).unwrap()));
        state
    });
    let (state, load, loaded) = measure(|| Causal::<S>::decode(&encoded.state).unwrap());
    let (bytes, save, _) = measure(|| state.encode());
    assert!(bytes == encoded.state && state == by_deltas && state == *recovery.state());
    [replay, apply, load, save, loaded, replayed, applied]
}

fn main() {
    let encoded = board();
    let runs: Vec<_> =
        (0..RUNS).map(|_| [figures::<Board>(&encoded), figures::<Document>(&encoded)]).collect();
    println!("{CARDS} cards in {} bytes\n", encoded.state.len());
    println!("| | typed | `Document` | ratio |\n|---|--:|--:|--:|");
    for (at, row) in ROWS.iter().enumerate() {
        let [typed, untyped] = [0, 1].map(|of| runs.iter().map(|run| run[of][at]).fold(f64::MAX, f64::min));
        println!("| {row} | {typed:.2} | {untyped:.2} | {:.2} |", untyped / typed);
    }
}
