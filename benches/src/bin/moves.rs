//! Measures lists, boards and trees beside those of `loro`, for `cargo xtask bench moves`.
//!
//!     moves SIZE [PAGE]
//!
//! The list has half as many rows as the size. The board has a hundredth as many cards, and as many
//! moves. The tree has as many nodes, and as many moves. Each operation is a transaction.

use std::fmt::Write;
use std::hint::black_box;
use std::mem::take;

use cpu_time::ProcessTime;
use loro::{ExportMode, IdSpan, LoroDoc, LoroList, LoroMap, LoroMovableList, LoroTree, TreeID};
use rejoin::codec::Columns;
use rejoin::kernel::Handle;
use rejoin::{
    Causal, Codec, Delta, Lattice, ListOf, LwwRegister, MovableList, MovableTree, Place, Replica, ReplicaId,
    record,
};
use rejoin_benches::data::mix;
use rejoin_benches::page;

/// The writers of the board.
const WRITERS: usize = 3;

/// How the writers of the board work: so many of them make so many moves each, and then send them.
struct Round {
    writers: usize,
    moves: usize,
}

/// A replica in one library.
trait Document: Sized {
    fn new(writer: u8) -> Self;

    /// Begins to keep edits for [`message`](Self::message).
    fn connect(&mut self);

    /// Encodes this replica's edits since the last message.
    fn message(&mut self) -> Vec<u8>;

    fn apply(&mut self, message: &[u8]);

    fn apply_all(&mut self, messages: &[Vec<u8>]) {
        messages.iter().for_each(|message| self.apply(message));
    }

    fn save(&self) -> Vec<u8>;

    /// Saves without what only concurrent edits need.
    fn save_stable(&mut self) -> Vec<u8>;

    fn load(writer: u8, bytes: &[u8]) -> Self;
}

/// A list of records, each with a title and a number.
trait Rows: Document {
    fn insert(&mut self, at: usize, number: i64);

    fn number(&self, at: usize) -> i64;
}

/// A list of numbers that are moved.
trait Board: Document {
    fn push(&mut self, card: i64);

    fn move_to(&mut self, from: usize, to: usize);

    fn card(&self, at: usize) -> i64;
}

/// A tree with a number in each node.
trait Tree: Document {
    type Node;

    fn push(&mut self, parent: Option<&Self::Node>, number: i64) -> Self::Node;

    /// Makes a node the first child of another one, unless that is in its subtree.
    fn move_to(&mut self, node: &Self::Node, parent: &Self::Node);

    /// Reads the children, and returns their number.
    fn children(&self, parent: &Self::Node) -> usize;
}

struct Ours<S: Columns + 'static> {
    replica: Replica<S>,
    unsent: Option<Delta<S>>,
}

impl<S: Columns + 'static> Ours<S> {
    fn edit(&mut self, write: impl FnOnce(&mut Handle<'_, S>)) {
        let delta = self.replica.edit(write).delta;
        match &mut self.unsent {
            Some(unsent) if unsent.is_empty() => *unsent = delta,
            Some(unsent) => _ = unsent.join(delta),
            None => {}
        }
    }
}

impl<S: Columns + 'static> Document for Ours<S> {
    fn new(writer: u8) -> Self {
        Ours { replica: Replica::with_id(ReplicaId::from_u128(writer.into())), unsent: None }
    }

    fn connect(&mut self) {
        self.unsent = Some(Delta::default());
    }

    fn message(&mut self) -> Vec<u8> {
        self.unsent.as_mut().map(take).unwrap().encode()
    }

    fn apply(&mut self, message: &[u8]) {
        self.replica.apply(Delta::decode(message).unwrap());
    }

    fn save(&self) -> Vec<u8> {
        self.replica.state().encode()
    }

    fn save_stable(&mut self) -> Vec<u8> {
        self.replica.settle(&self.replica.version().clone());
        self.save()
    }

    fn load(writer: u8, bytes: &[u8]) -> Self {
        let mut loaded = Self::new(writer);
        loaded.replica.join(Causal::decode(bytes).unwrap());
        loaded
    }
}

record! {
    #[derive(Codec)]
    struct Row {
        title: LwwRegister<String>,
        number: LwwRegister<i64>,
    }
}

impl Rows for Ours<ListOf<Row>> {
    fn insert(&mut self, at: usize, number: i64) {
        self.edit(|rows| {
            let mut row = rows.insert(at);
            row.title.set(format!("row {number}"));
            row.number.set(number);
        });
    }

    fn number(&self, at: usize) -> i64 {
        *self.replica.get(at).unwrap().number.get().unwrap()
    }
}

impl Board for Ours<MovableList<i64>> {
    fn push(&mut self, card: i64) {
        self.edit(|board| board.push().set(card));
    }

    fn move_to(&mut self, from: usize, to: usize) {
        self.edit(|board| board.move_to(from, to));
    }

    fn card(&self, at: usize) -> i64 {
        *self.replica.get(at).unwrap().get().unwrap()
    }
}

impl Tree for Ours<MovableTree<LwwRegister<i64>>> {
    type Node = Place;

    fn push(&mut self, parent: Option<&Place>, number: i64) -> Place {
        let mut node = None;
        self.edit(|tree| {
            let node = node.insert(tree.push(parent));
            tree.get_mut(node).unwrap().set(number);
        });
        node.unwrap()
    }

    fn move_to(&mut self, node: &Place, parent: &Place) {
        self.edit(|tree| _ = tree.move_to(node, Some(parent), 0));
    }

    fn children(&self, parent: &Place) -> usize {
        self.replica.children(Some(parent)).map(black_box).count()
    }
}

/// Rows are in a plain list, which costs less than a movable one.
struct Loro {
    doc: LoroDoc,
    rows: LoroList,
    board: LoroMovableList,
    tree: LoroTree,
    /// The number of this replica's operations that were sent.
    sent: i32,
}

impl Loro {
    fn written(&self) -> i32 {
        self.doc.oplog_vv().get(&self.doc.peer_id()).copied().unwrap_or(0)
    }
}

impl Document for Loro {
    fn new(writer: u8) -> Self {
        let doc = LoroDoc::new();
        doc.set_peer_id(writer.into()).unwrap();
        let (rows, board, tree) = (doc.get_list("rows"), doc.get_movable_list("board"), doc.get_tree("tree"));
        Loro { doc, rows, board, tree, sent: 0 }
    }

    fn connect(&mut self) {
        self.sent = self.written();
    }

    /// Exports what `subscribe_local_update` would pass on.
    fn message(&mut self) -> Vec<u8> {
        let unsent = IdSpan::new(self.doc.peer_id(), self.sent, self.written());
        self.sent = unsent.counter.end;
        self.doc.export(ExportMode::updates_in_range(&[unsent][..])).unwrap()
    }

    fn apply(&mut self, message: &[u8]) {
        self.doc.import(message).unwrap();
    }

    fn apply_all(&mut self, messages: &[Vec<u8>]) {
        self.doc.import_batch(messages).unwrap();
    }

    fn save(&self) -> Vec<u8> {
        self.doc.export(ExportMode::Snapshot).unwrap()
    }

    fn save_stable(&mut self) -> Vec<u8> {
        self.doc.export(ExportMode::shallow_snapshot(&self.doc.oplog_frontiers())).unwrap()
    }

    fn load(writer: u8, bytes: &[u8]) -> Self {
        let mut loaded = Loro::new(writer);
        loaded.apply(bytes);
        loaded
    }
}

impl Rows for Loro {
    fn insert(&mut self, at: usize, number: i64) {
        let row = self.rows.insert_container(at, LoroMap::new()).unwrap();
        row.insert("title", format!("row {number}")).unwrap();
        row.insert("number", number).unwrap();
        self.doc.commit();
    }

    fn number(&self, at: usize) -> i64 {
        let row = self.rows.get(at).unwrap().into_container().unwrap().into_map().unwrap();
        row.get("number").unwrap().into_value().unwrap().into_i64().unwrap()
    }
}

impl Board for Loro {
    fn push(&mut self, card: i64) {
        self.board.push(card).unwrap();
        self.doc.commit();
    }

    fn move_to(&mut self, from: usize, to: usize) {
        self.board.mov(from, to).unwrap();
        self.doc.commit();
    }

    fn card(&self, at: usize) -> i64 {
        self.board.get(at).unwrap().into_value().unwrap().into_i64().unwrap()
    }
}

impl Tree for Loro {
    type Node = TreeID;

    fn push(&mut self, parent: Option<&TreeID>, number: i64) -> TreeID {
        let node = self.tree.create(parent.copied()).unwrap();
        self.tree.get_meta(node).unwrap().insert("number", number).unwrap();
        self.doc.commit();
        node
    }

    fn move_to(&mut self, node: &TreeID, parent: &TreeID) {
        _ = self.tree.mov_to(*node, *parent, 0);
        self.doc.commit();
    }

    fn children(&self, parent: &TreeID) -> usize {
        self.tree.children(*parent).map_or(0, |children| black_box(children).len())
    }
}

/// The nanoseconds and the bytes of one operation.
struct Figure {
    work: &'static str,
    time: f64,
    bytes: Option<f64>,
}

impl Figure {
    fn of(work: &'static str, operations: usize, time: f64, bytes: Option<usize>) -> Self {
        let each = |all: f64| all / operations as f64;
        Figure { work, time: each(time), bytes: bytes.map(|bytes| each(bytes as f64)) }
    }
}

/// The figures of a library, and a sum of what it has read, which must be that of the other one.
type Measured = (Vec<Figure>, u64);

/// Returns the result of some work, and the nanoseconds of the process's time.
fn timed<R>(work: impl FnOnce() -> R) -> (R, f64) {
    let began = ProcessTime::now();
    let result = work();
    (result, began.elapsed().as_secs_f64() * 1e9)
}

/// Returns two random numbers below `len`, the same for each `n` in every run.
fn random(n: usize, len: usize) -> [usize; 2] {
    [1, 2].map(|which| (mix(2 * n as u64 + which) % len as u64) as usize)
}

fn total(messages: &[Vec<u8>]) -> usize {
    messages.iter().map(Vec::len).sum()
}

/// Measures both ways of saving. `loro` decodes only what is read, so everything is read once.
/// `late` is a move that is concurrent with all others, for which `loro` reads its history, too.
fn loaded<D: Document>(
    mut doc: D,
    items: usize,
    late: Option<&[u8]>,
    read: impl Fn(&D) -> u64,
) -> Vec<Figure> {
    let (expected, whole) = (read(&doc), doc.save());
    let load = |work, bytes: &[u8], late: Option<&[u8]>| {
        let ((sum, _loaded), time) = timed(|| {
            let mut loaded = D::load(9, bytes);
            late.into_iter().for_each(|late| loaded.apply(late));
            (read(&loaded), loaded)
        });
        assert!(late.is_some() || sum == expected);
        Figure::of(work, items, time, late.is_none().then_some(bytes.len()))
    };
    let mut figures = vec![load("loaded and read", &whole, None)];
    figures.extend(late.map(|late| load("… with a concurrent move received", &whole, Some(late))));
    figures.push(load("… settled; shallow", &doc.save_stable(), None));
    figures
}

/// Returns the message of a writer that begins with a copy of a document.
fn offline<D: Document>(doc: &D, write: impl FnOnce(&mut D)) -> Vec<u8> {
    let mut writer = D::load(8, &doc.save());
    writer.connect();
    write(&mut writer);
    writer.message()
}

/// Returns a sum of numbers that depends on their order.
fn digest(numbers: impl Iterator<Item = i64>) -> u64 {
    numbers.fold(0, |sum, number| mix(sum ^ number.cast_unsigned()))
}

fn rows<D: Rows>(len: usize) -> Measured {
    let insert = |doc: &mut D, n: usize| doc.insert(n / 2, n as i64);
    let (mut alone, mut writer, mut reader) = (D::new(1), D::new(1), D::new(2));
    let ((), inserted) = timed(|| (0..len).for_each(|n| insert(&mut alone, n)));
    writer.connect();
    let send = |n| {
        insert(&mut writer, n);
        writer.message()
    };
    let (messages, sent) = timed(|| (0..len).map(send).collect::<Vec<_>>());
    let ((), received) = timed(|| messages.iter().for_each(|message| reader.apply(message)));
    let read_all = |doc: &D| digest((0..len).map(|n| doc.number(random(n, len)[0])));
    let (sum, read) = timed(|| read_all(&alone));
    assert_eq!(read_all(&reader), sum);
    let mut figures = vec![
        Figure::of("a row inserted in the middle", len, inserted, None),
        Figure::of("… with its message", len, sent, Some(total(&messages))),
        Figure::of("… received", len, received, None),
        Figure::of("a random row read", len, read, None),
    ];
    figures.extend(loaded(alone, len, None, |doc| digest((0..len).map(|at| doc.number(at)))));
    (figures, sum)
}

fn board<D: Board>(cards: usize, moves: usize, round: &Round) -> Measured {
    let mut first = D::new(0);
    (0..cards).for_each(|card| first.push(card as i64));
    let late = offline(&first, |doc| doc.move_to(0, cards - 1));
    let mut writers: Vec<D> = (1..).take(WRITERS).map(|writer| D::load(writer, &first.save())).collect();
    writers.iter_mut().for_each(D::connect);
    let (mut done, mut moved, mut encoded, mut received, mut bytes) = (0, 0.0, 0.0, 0.0, 0);
    while done < moves {
        let mut inboxes = [const { Vec::new() }; WRITERS];
        for _ in 0..round.writers.min((moves - done).div_ceil(round.moves)) {
            let at = done / round.moves % WRITERS;
            let (writer, next) = (&mut writers[at], done..done + round.moves);
            done = next.end;
            moved +=
                timed(|| next.map(|n| random(n, cards)).for_each(|[from, to]| writer.move_to(from, to))).1;
            let (message, time) = timed(|| writer.message());
            encoded += time;
            bytes += message.len();
            (1..WRITERS).for_each(|later| inboxes[(at + later) % WRITERS].push(message.clone()));
        }
        for (writer, inbox) in writers.iter_mut().zip(&inboxes).filter(|(_, inbox)| !inbox.is_empty()) {
            let receive = || {
                writer.apply_all(inbox);
                black_box(writer.card(cards / 2))
            };
            received += timed(receive).1;
        }
    }
    let read = |doc: &D| digest((0..cards).map(|at| doc.card(at)));
    assert!(writers.iter().all(|writer| read(writer) == read(&writers[0])));
    // The libraries resolve concurrent moves differently, so only the cards are compared, not their order.
    let sum = (0..cards).fold(0, |sum, at| sum ^ mix(writers[0].card(at).cast_unsigned()));
    let mut figures = vec![
        Figure::of("a card moved", done, moved, None),
        Figure::of("… with its share of a message", done, moved + encoded, Some(bytes)),
        Figure::of("… received", done * (WRITERS - 1), received, None),
    ];
    // A shallow snapshot begins at an operation that no other one is concurrent to.
    writers[0].move_to(0, 1);
    figures.extend(loaded(writers.remove(0), cards, Some(&late), read));
    (figures, sum)
}

fn tree<D: Tree>(len: usize) -> Measured {
    // The parent of each node is a random earlier one.
    let grow = |doc: &mut D| {
        let mut nodes = vec![doc.push(None, 0)];
        (1..len).for_each(|n| nodes.push(doc.push(Some(&nodes[random(len + n, n)[0]]), n as i64)));
        nodes
    };
    let move_and_read = |doc: &mut D, nodes: &[D::Node], n: usize| {
        let [node, parent] = random(n, len).map(|at| &nodes[at]);
        doc.move_to(node, parent);
        doc.children(parent) as i64
    };
    let (mut alone, mut writer) = (D::new(1), D::new(1));
    let (nodes, grown) = timed(|| grow(&mut alone));
    let (sum, moved) = timed(|| digest((0..len).map(|n| move_and_read(&mut alone, &nodes, n))));
    let nodes = grow(&mut writer);
    let late = offline(&writer, |doc| doc.move_to(&nodes[len - 1], &nodes[0]));
    let mut reader = D::load(2, &writer.save());
    writer.connect();
    let send = |n| {
        move_and_read(&mut writer, &nodes, n);
        writer.message()
    };
    let (messages, sent) = timed(|| (0..len).map(send).collect::<Vec<_>>());
    let receive = |n: usize| {
        reader.apply(&messages[n]);
        reader.children(&nodes[random(n, len)[1]]) as i64
    };
    let (there, received) = timed(|| digest((0..len).map(receive)));
    assert_eq!(there, sum);
    let mut figures = vec![
        Figure::of("a node added", len, grown, None),
        Figure::of("a node moved, and its siblings read", len, moved, None),
        Figure::of("… with its message", len, sent, Some(total(&messages))),
        Figure::of("… received, and read", len, received, None),
    ];
    figures.extend(loaded(writer, len, Some(&late), |doc| {
        digest(nodes.iter().map(|node| doc.children(node) as i64))
    }));
    (figures, sum)
}

/// Appends the table of one type.
fn compare(title: &str, (ours, our_sum): Measured, (loro, loro_sum): Measured, table: &mut String) {
    assert_eq!(our_sum, loro_sum, "{title}");
    writeln!(table, "| {title} | `rejoin` | `loro` | ratio | bytes: `rejoin` | `loro` | ratio |").unwrap();
    writeln!(table, "|---|--:|--:|--:|--:|--:|--:|").unwrap();
    let cells = |ours: f64, loro: f64, show: fn(f64) -> String| {
        format!("{} | {} | {}", show(ours), show(loro), page::digits(ours / loro))
    };
    for (ours, loro) in ours.into_iter().zip(loro) {
        let bytes =
            ours.bytes.zip(loro.bytes).map_or("– | – | –".into(), |(a, b)| cells(a, b, page::digits));
        writeln!(table, "| {} | {} | {bytes} |", ours.work, cells(ours.time, loro.time, page::time)).unwrap();
    }
    table.push('\n');
}

fn main() {
    let mut arguments = std::env::args().skip(1);
    let size = arguments.next().and_then(|size| size.parse::<usize>().ok()).filter(|size| *size >= 200);
    let size = size.expect("usage: moves SIZE [PAGE], with a size of at least 200");
    let (len, cards, mut table) = (size / 2, size / 100, String::new());

    let title = format!("a list of {} rows", page::count(len));
    compare(&title, rows::<Ours<ListOf<Row>>>(len), rows::<Loro>(len), &mut table);
    let in_turns = ("in turns", Round { writers: 1, moves: 10 });
    let at_once = ("at once", Round { writers: WRITERS, moves: cards });
    for (how, round) in [in_turns, at_once] {
        let title = format!("a board of {} cards, {} moves {how}", page::count(cards), page::count(size));
        let ours = board::<Ours<MovableList<i64>>>(cards, size, &round);
        compare(&title, ours, board::<Loro>(cards, size, &round), &mut table);
    }
    let title = format!("a tree of {0} nodes, {0} moves", page::count(size));
    compare(&title, tree::<Ours<MovableTree<LwwRegister<i64>>>>(size), tree::<Loro>(size), &mut table);
    page::publish(arguments.next(), "moves", &table);
}
