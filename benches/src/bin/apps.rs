//! Measures what editors need beside the data, with each library: showing what has changed, undoing, and reading an earlier
//! version. `cargo xtask bench apps` runs it. Given a page, it also puts the table there.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use automerge::ReadDoc;
use automerge::transaction::Transactable;
use rejoin::observe::{Update, Watcher};
use rejoin::persist::History;
use rejoin::{Codec, Delta, LwwMap, Replica, ReplicaId, Text, UndoLog, record};
use rejoin_benches::data::mix;
use rejoin_benches::page;
use rejoin_benches::texts::{BLOG, Edit, edits, time};
use yrs::updates::decoder::Decode;
use yrs::updates::encoder::{Encoder, EncoderV1};
use yrs::{GetString, Map as _, Observable, ReadTxn, Text as _, Transact};

/// The changes that are shown or undone at once.
const CHANGES: usize = 1_000;

/// The keys that a map has before.
const KEYS: usize = 10_000;

/// The characters that a text has before.
const CHARACTERS: usize = 100_000;

/// The edits of which half are read.
const EDITS: usize = 100_000;

fn keys(n: usize) -> impl Iterator<Item = String> {
    (0..n).map(|n| format!("key {n}"))
}

/// Returns random places for words of four characters in a text that grows by them.
fn places() -> impl Iterator<Item = usize> {
    (0..CHANGES).map(|n| usize::try_from(mix(n as u64)).unwrap() % (CHARACTERS + 4 * n))
}

/// A document with a map and a text in one library.
trait Document: Sized {
    const NAME: &'static str;

    fn new(number: u8) -> Self;

    /// Writes to the first keys in one transaction.
    fn set(&mut self, keys: usize, value: i64);

    /// Writes to each of the first keys in a transaction that can be undone.
    fn set_each(&mut self, keys: usize, value: i64);

    fn push(&mut self, text: &str);

    /// Inserts a word at each place, in one transaction.
    fn insert(&mut self);

    /// Inserts a word at each place, in a transaction that can be undone.
    fn insert_each(&mut self);

    /// Returns a message with everything that was written since the last one.
    fn message(&mut self) -> Vec<u8>;

    fn watch(&mut self);

    /// Applies a message. Returns how many changes a watcher has seen.
    fn apply(&mut self, message: &[u8]) -> usize;

    /// Lets all edits from now on be undone together.
    fn track(&mut self);

    /// Undoes them. Returns false if the library cannot.
    fn undo(&mut self) -> bool;

    fn sum(&self) -> i64;

    fn text(&self) -> String;

    /// Writes edits, each in a transaction. Returns how to go back to the present, which is not
    /// timed, and how to read the text as it was after `half` of the edits.
    fn edit(edits: &[Edit], half: usize) -> (impl Fn(), impl Fn() -> String);
}

record! {
    #[derive(Codec, Observe)]
    struct Page {
        map: LwwMap<String, i64>,
        text: Text,
    }
}

struct Ours {
    page: Replica<Page>,
    watcher: Option<Watcher<Page>>,
    undo: UndoLog<Page>,
    written: Delta<Page>,
}

impl Document for Ours {
    const NAME: &'static str = "`rejoin`";

    fn new(number: u8) -> Self {
        let page = Replica::with_id(ReplicaId::from_u128(number.into()));
        Ours { page, watcher: None, undo: UndoLog::new().with_window(u64::MAX), written: Delta::default() }
    }

    fn set(&mut self, n: usize, value: i64) {
        let set = self.page.edit(|page| keys(n).for_each(|key| _ = page.map.insert(key, value)));
        self.written = set.delta;
    }

    fn set_each(&mut self, n: usize, value: i64) {
        keys(n).for_each(|key| _ = self.undo.edit(&mut self.page, |page| page.map.insert(key, value)));
    }

    fn push(&mut self, text: &str) {
        self.written = self.page.edit(|page| page.text.push(text)).delta;
    }

    fn insert(&mut self) {
        self.written = self.page.edit(|page| places().for_each(|at| page.text.insert(at, "word"))).delta;
    }

    fn insert_each(&mut self) {
        places().for_each(|at| _ = self.undo.edit(&mut self.page, |page| page.text.insert(at, "word")));
    }

    fn message(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.written).encode()
    }

    fn watch(&mut self) {
        self.watcher = Some(self.page.watch());
    }

    fn apply(&mut self, message: &[u8]) -> usize {
        self.page.apply(Delta::decode(message).unwrap());
        let Some(Update::Change { diff, .. }) =
            self.watcher.as_mut().and_then(|watcher| watcher.poll(&self.page))
        else {
            return 0;
        };
        diff.map.len() + diff.text.len()
    }

    fn track(&mut self) {}

    fn undo(&mut self) -> bool {
        self.undo.undo(&mut self.page).is_some()
    }

    fn sum(&self) -> i64 {
        self.page.map.values().sum()
    }

    fn text(&self) -> String {
        self.page.text.to_string()
    }

    fn edit(edits: &[Edit], half: usize) -> (impl Fn(), impl Fn() -> String) {
        let (mut text, mut history, mut version) = (Replica::<Text>::new(), History::<Text>::new(), None);
        for (n, Edit { gone, new }) in edits.iter().enumerate() {
            if n == half {
                version = Some(text.version().clone());
            }
            text.edit(|text| text.replace(gone.clone(), new));
            let record = text.unstored().unwrap();
            history.add(record.bytes, None).unwrap();
            text.stored(record.mark);
        }
        let version = version.unwrap();
        (|| (), move || history.at(&version).unwrap().to_string())
    }
}

struct Yrs {
    doc: yrs::Doc,
    map: yrs::MapRef,
    text: yrs::TextRef,
    told: yrs::StateVector,
    seen: Arc<AtomicUsize>,
    undo: Option<yrs::UndoManager>,
}

impl Document for Yrs {
    const NAME: &'static str = "`yrs`";

    fn new(number: u8) -> Self {
        let doc = yrs::Doc::with_client_id(u64::from(number));
        let (map, text) = (doc.get_or_insert_map("map"), doc.get_or_insert_text("text"));
        Yrs { doc, map, text, told: yrs::StateVector::default(), seen: Arc::default(), undo: None }
    }

    fn set(&mut self, n: usize, value: i64) {
        let mut transaction = self.doc.transact_mut();
        keys(n).for_each(|key| _ = self.map.insert(&mut transaction, key, value));
    }

    fn set_each(&mut self, n: usize, value: i64) {
        keys(n).for_each(|key| _ = self.map.insert(&mut self.doc.transact_mut(), key, value));
    }

    fn push(&mut self, text: &str) {
        self.text.push(&mut self.doc.transact_mut(), text);
    }

    fn insert(&mut self) {
        let mut transaction = self.doc.transact_mut();
        places().for_each(|at| self.text.insert(&mut transaction, at as u32, "word"));
    }

    fn insert_each(&mut self) {
        places().for_each(|at| self.text.insert(&mut self.doc.transact_mut(), at as u32, "word"));
    }

    fn message(&mut self) -> Vec<u8> {
        let transaction = self.doc.transact();
        let message = transaction.encode_diff_v1(&self.told);
        self.told = transaction.state_vector();
        message
    }

    fn watch(&mut self) {
        let [seen, also] = [(); 2].map(|()| Arc::clone(&self.seen));
        self.map.observe("map", move |transaction, event| {
            seen.fetch_add(event.keys(transaction).len(), Ordering::Relaxed);
        });
        self.text.observe("text", move |transaction, event| {
            let inserted = |delta: &&yrs::types::Delta| matches!(delta, yrs::types::Delta::Inserted(..));
            also.fetch_add(event.delta(transaction).iter().filter(inserted).count(), Ordering::Relaxed);
        });
    }

    fn apply(&mut self, message: &[u8]) -> usize {
        self.doc.transact_mut().apply_update(yrs::Update::decode_v1(message).unwrap()).unwrap();
        self.seen.swap(0, Ordering::Relaxed)
    }

    fn track(&mut self) {
        let options = yrs::undo::Options { capture_timeout_millis: u64::MAX, ..Default::default() };
        let mut undo = yrs::UndoManager::with_options(options);
        undo.expand_scope(&self.doc, &self.map);
        undo.expand_scope(&self.doc, &self.text);
        self.undo = Some(undo);
    }

    fn undo(&mut self) -> bool {
        self.undo.as_mut().unwrap().undo_blocking()
    }

    fn sum(&self) -> i64 {
        let transaction = self.doc.transact();
        self.map.iter(&transaction).map(|(_, value)| value.cast::<i64>().unwrap()).sum()
    }

    fn text(&self) -> String {
        self.text.get_string(&self.doc.transact())
    }

    fn edit(edits: &[Edit], half: usize) -> (impl Fn(), impl Fn() -> String) {
        let options =
            yrs::Options { skip_gc: true, ..yrs::Options::with_client_id(yrs::block::ClientID::new(1)) };
        let doc = yrs::Doc::with_options(options);
        let (text, mut version) = (doc.get_or_insert_text("text"), None);
        for (n, edit) in edits.iter().enumerate() {
            if n == half {
                version = Some(doc.transact().snapshot());
            }
            edit.write_in_yrs(&text, &mut doc.transact_mut());
        }
        let version = version.unwrap();
        let read = move || {
            let mut encoder = EncoderV1::new();
            doc.transact().encode_state_from_snapshot(&version, &mut encoder).unwrap();
            let mut then = Yrs::new(2);
            then.apply(&encoder.to_vec());
            then.text()
        };
        (|| (), read)
    }
}

struct Loro {
    doc: loro::LoroDoc,
    map: loro::LoroMap,
    text: loro::LoroText,
    told: loro::VersionVector,
    seen: Arc<AtomicUsize>,
    subscription: Option<loro::Subscription>,
    undo: Option<loro::UndoManager>,
}

impl Document for Loro {
    const NAME: &'static str = "`loro`";

    fn new(number: u8) -> Self {
        let doc = loro::LoroDoc::new();
        doc.set_peer_id(number.into()).unwrap();
        let (map, text) = (doc.get_map("map"), doc.get_text("text"));
        let told = loro::VersionVector::default();
        Loro { doc, map, text, told, seen: Arc::default(), subscription: None, undo: None }
    }

    fn set(&mut self, n: usize, value: i64) {
        keys(n).for_each(|key| self.map.insert(&key, value).unwrap());
        self.doc.commit();
    }

    fn set_each(&mut self, n: usize, value: i64) {
        for key in keys(n) {
            self.map.insert(&key, value).unwrap();
            self.doc.commit();
        }
    }

    fn push(&mut self, text: &str) {
        self.text.insert(self.text.len_unicode(), text).unwrap();
        self.doc.commit();
    }

    fn insert(&mut self) {
        places().for_each(|at| self.text.insert(at, "word").unwrap());
        self.doc.commit();
    }

    fn insert_each(&mut self) {
        for at in places() {
            self.text.insert(at, "word").unwrap();
            self.doc.commit();
        }
    }

    fn message(&mut self) -> Vec<u8> {
        let message = self.doc.export(loro::ExportMode::updates(&self.told)).unwrap();
        self.told = self.doc.oplog_vv();
        message
    }

    fn watch(&mut self) {
        let seen = Arc::clone(&self.seen);
        self.subscription = Some(self.doc.subscribe_root(Arc::new(move |event| {
            let changes = event.events.iter().map(|event| match &event.diff {
                loro::event::Diff::Map(map) => map.updated.len(),
                loro::event::Diff::Text(text) => {
                    text.iter().filter(|delta| matches!(delta, loro::TextDelta::Insert { .. })).count()
                }
                _ => 0,
            });
            seen.fetch_add(changes.sum(), Ordering::Relaxed);
        })));
    }

    fn apply(&mut self, message: &[u8]) -> usize {
        self.doc.import(message).unwrap();
        self.seen.swap(0, Ordering::Relaxed)
    }

    fn track(&mut self) {
        let mut undo = loro::UndoManager::new(&self.doc);
        undo.set_merge_interval(i64::MAX);
        self.undo = Some(undo);
    }

    fn undo(&mut self) -> bool {
        self.undo.as_mut().unwrap().undo().unwrap()
    }

    fn sum(&self) -> i64 {
        self.map.values().map(|value| *value.into_value().unwrap().as_i64().unwrap()).sum()
    }

    fn text(&self) -> String {
        self.text.to_string()
    }

    fn edit(edits: &[Edit], half: usize) -> (impl Fn(), impl Fn() -> String) {
        let (loro, mut version) = (Loro::new(1), None);
        for (n, Edit { gone, new }) in edits.iter().enumerate() {
            if n == half {
                version = Some(loro.doc.oplog_frontiers());
            }
            loro.text.delete(gone.start, gone.len()).unwrap();
            loro.text.insert(gone.start, new).unwrap();
            loro.doc.commit();
        }
        let version = version.unwrap();
        // Clones are handles of one document.
        let doc = loro.doc.clone();
        let read = move || {
            loro.doc.checkout(&version).unwrap();
            loro.text()
        };
        (move || doc.checkout_to_latest(), read)
    }
}

struct Automerge {
    doc: automerge::AutoCommit,
    watches: bool,
}

impl Automerge {
    fn part(&self, name: &str) -> automerge::ObjId {
        self.doc.get(automerge::ROOT, name).unwrap().unwrap().1
    }
}

impl Document for Automerge {
    const NAME: &'static str = "`automerge`";

    fn new(number: u8) -> Self {
        let mut doc = automerge::AutoCommit::new().with_actor([number].into());
        if number == 1 {
            doc.put_object(automerge::ROOT, "map", automerge::ObjType::Map).unwrap();
            doc.put_object(automerge::ROOT, "text", automerge::ObjType::Text).unwrap();
        }
        Automerge { doc, watches: false }
    }

    fn set(&mut self, n: usize, value: i64) {
        let map = self.part("map");
        keys(n).for_each(|key| self.doc.put(&map, key, value).unwrap());
        self.doc.commit();
    }

    fn set_each(&mut self, _: usize, _: i64) {}

    fn push(&mut self, text: &str) {
        let part = self.part("text");
        self.doc.splice_text(&part, self.doc.length(&part), 0, text).unwrap();
        self.doc.commit();
    }

    fn insert(&mut self) {
        let text = self.part("text");
        places().for_each(|at| self.doc.splice_text(&text, at, 0, "word").unwrap());
        self.doc.commit();
    }

    fn insert_each(&mut self) {}

    fn message(&mut self) -> Vec<u8> {
        self.doc.save_incremental()
    }

    fn watch(&mut self) {
        self.doc.update_diff_cursor();
        self.watches = true;
    }

    fn apply(&mut self, message: &[u8]) -> usize {
        self.doc.load_incremental(message).unwrap();
        if self.watches { self.doc.diff_incremental().len() } else { 0 }
    }

    fn track(&mut self) {}

    fn undo(&mut self) -> bool {
        false
    }

    fn sum(&self) -> i64 {
        0
    }

    fn text(&self) -> String {
        self.doc.text(self.part("text")).unwrap()
    }

    fn edit(edits: &[Edit], half: usize) -> (impl Fn(), impl Fn() -> String) {
        let (mut automerge, mut version) = (Automerge::new(1), None);
        let text = automerge.part("text");
        for (n, Edit { gone, new }) in edits.iter().enumerate() {
            if n == half {
                version = Some(automerge.doc.get_heads());
            }
            automerge.doc.splice_text(&text, gone.start, gone.len() as isize, new).unwrap();
            automerge.doc.commit();
        }
        let version = version.unwrap();
        (|| (), move || automerge.doc.text_at(&text, &version).unwrap())
    }
}

/// Returns a row of the table.
fn measure<D: Document>(edits: &[Edit], half: usize, earlier: &str) -> String {
    // Two replicas that have the same, and a message that the second one lacks.
    let receive = |fill: &dyn Fn(&mut D), change: &dyn Fn(&mut D)| {
        let mut writer = D::new(1);
        fill(&mut writer);
        let first = writer.message();
        change(&mut writer);
        let message = writer.message();
        let prepare = || {
            let mut reader = D::new(2);
            reader.apply(&first);
            reader.watch();
            reader
        };
        time(prepare, |reader| {
            let seen = reader.apply(&message);
            // Words beside each other are one change.
            assert!(seen >= CHANGES * 9 / 10, "{} changes of {}", seen, D::NAME);
        })
    };
    let long = "0123456789".repeat(CHARACTERS / 10);
    let map = receive(&|doc| doc.set(KEYS, 1), &|doc| doc.set(CHANGES, 2));
    let text = receive(&|doc| doc.push(&long), &|doc| doc.insert());

    let can_undo = std::cell::Cell::new(true);
    let undo = |fill: &dyn Fn(&mut D), change: &dyn Fn(&mut D)| {
        let prepare = || {
            let mut doc = D::new(1);
            fill(&mut doc);
            doc.track();
            change(&mut doc);
            doc
        };
        time(prepare, |doc| can_undo.set(doc.undo()))
    };
    let undo_map = undo(&|doc| doc.set(KEYS, 1), &|doc| doc.set_each(CHANGES, 2));
    let undo_text = undo(&|doc| doc.push(&long), &|doc| doc.insert_each());
    if can_undo.get() {
        let mut doc = D::new(1);
        doc.set(KEYS, 1);
        doc.push(&long);
        doc.track();
        doc.set_each(CHANGES, 2);
        doc.insert_each();
        assert!(doc.undo() && doc.sum() == KEYS as i64 && doc.text() == long, "{}", D::NAME);
    }
    let (go_back, read) = D::edit(edits, half);
    assert_eq!(read(), earlier, "{}", D::NAME);
    let earlier = time(go_back, |()| read());

    let undone = |time: f64| if can_undo.get() { format!("{} ms", page::digits(time)) } else { "–".into() };
    let [map, text, earlier] = [map, text, earlier].map(|time| format!("{} ms", page::digits(time)));
    format!("| {} | {map} | {text} | {} | {} | {earlier} |\n", D::NAME, undone(undo_map), undone(undo_text))
}

fn main() {
    let mut edits = edits(BLOG);
    edits.truncate(EDITS);
    // `yrs` cannot read a version that ends within a word.
    let end = |edit: &Edit| edit.gone.start + edit.new.len();
    let half = (EDITS / 2..EDITS).find(|n| edits[*n].gone.start != end(&edits[n - 1])).unwrap();
    let mut earlier = String::new();
    edits[..half].iter().for_each(|edit| earlier.replace_range(edit.gone.clone(), &edit.new));
    let mut table = String::from(
        "| | keys shown | words shown | keys undone | words undone | earlier version |\n|---|--:|--:|--:|--:|--:|\n",
    );
    let rows = [measure::<Ours>, measure::<Yrs>, measure::<Loro>, measure::<Automerge>];
    rows.into_iter().for_each(|measure| table += &measure(&edits, half, &earlier));
    page::publish(std::env::args().nth(1), "apps", &table);
}
