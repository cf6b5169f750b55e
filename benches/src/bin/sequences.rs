//! Replays recorded edits of texts with each library, for `cargo xtask bench sequences`. Given the
//! path of a page, the program also updates the table there.
//!
//! Each library is used in the fastest way that its own benchmarks show.

use std::fmt::Write;

use automerge::ReadDoc;
use automerge::transaction::Transactable;
use cpu_time::ProcessTime;
use rejoin::{Causal, Codec, Delta, Replica, ReplicaId};
use rejoin_benches::page;
use rejoin_benches::texts::{self, Edit, edits, time};
use serde::{Deserialize, Serialize};
use yrs::updates::decoder::Decode;
use yrs::{GetString, ReadTxn, Transact};

/// The number of seconds after which receiving one by one ends.
const MOST: u64 = 20;

/// A text in one library.
trait Text: Sized {
    const NAME: &'static str;

    /// Creates a replica. The first one writes.
    fn new(number: u8) -> Self;

    /// Writes everything: in one transaction, unless the library is faster with one for each edit.
    fn edit(&mut self, edits: &[Edit]);

    /// Writes one edit, and returns the message for other replicas.
    fn edit_one(&mut self, edit: &Edit) -> Vec<u8>;

    fn apply(&mut self, message: &[u8]);

    fn save(&mut self) -> Vec<u8>;

    /// Saves without what only concurrent edits need, if the library can. Returns its word for that,
    /// and the bytes.
    fn save_stable(&mut self) -> Option<(&'static str, Vec<u8>)> {
        None
    }

    fn load(bytes: &[u8]) -> Self;

    fn read(&self) -> String;
}

struct Ours(Replica<rejoin::Text>);

impl Text for Ours {
    const NAME: &'static str = "`rejoin`";

    fn new(number: u8) -> Self {
        Ours(Replica::with_id(ReplicaId::from_u128(number.into())))
    }

    fn edit(&mut self, edits: &[Edit]) {
        self.0.edit(|text| edits.iter().for_each(|edit| text.replace(edit.gone.clone(), &edit.new)));
    }

    fn edit_one(&mut self, edit: &Edit) -> Vec<u8> {
        self.0.edit(|text| text.replace(edit.gone.clone(), &edit.new)).delta.encode()
    }

    fn apply(&mut self, message: &[u8]) {
        self.0.apply(Delta::decode(message).unwrap());
    }

    fn save(&mut self) -> Vec<u8> {
        self.0.state().encode()
    }

    fn save_stable(&mut self) -> Option<(&'static str, Vec<u8>)> {
        self.0.settle(&self.0.version().clone());
        Some(("settled", self.save()))
    }

    fn load(bytes: &[u8]) -> Self {
        let mut replica = Replica::<rejoin::Text>::new();
        replica.join(Causal::decode(bytes).unwrap());
        Ours(replica)
    }

    fn read(&self) -> String {
        self.0.to_string()
    }
}

struct Diamond {
    log: diamond_types::list::OpLog,
    branch: diamond_types::list::Branch,
    agent: u32,
}

impl Text for Diamond {
    const NAME: &'static str = "`diamond-types`";

    fn new(number: u8) -> Self {
        let mut log = diamond_types::list::OpLog::new();
        let agent = log.get_or_create_agent_id(&number.to_string());
        Diamond { log, branch: diamond_types::list::Branch::new(), agent }
    }

    /// As `apply_push` of its benchmarks: the text is brought up to date once, from the log.
    fn edit(&mut self, edits: &[Edit]) {
        for Edit { gone, new } in edits {
            if !gone.is_empty() {
                self.log.add_delete_without_content(self.agent, gone.clone());
            }
            if !new.is_empty() {
                self.log.add_insert(self.agent, gone.start, new);
            }
        }
        self.branch.merge(&self.log, self.log.local_version_ref());
    }

    fn edit_one(&mut self, edit: &Edit) -> Vec<u8> {
        let before = self.log.local_version();
        self.edit(std::slice::from_ref(edit));
        self.log.encode_from(diamond_types::list::encoding::ENCODE_PATCH, &before)
    }

    fn apply(&mut self, message: &[u8]) {
        self.log.decode_and_add(message).unwrap();
        self.branch.merge(&self.log, self.log.local_version_ref());
    }

    fn save(&mut self) -> Vec<u8> {
        self.log.encode(diamond_types::list::encoding::ENCODE_FULL)
    }

    fn load(bytes: &[u8]) -> Self {
        let log = diamond_types::list::OpLog::load_from(bytes).unwrap();
        let branch = log.checkout_tip();
        // A loaded text is only read, so it needs no agent of its own.
        Diamond { log, branch, agent: 0 }
    }

    fn read(&self) -> String {
        self.branch.content().to_string()
    }
}

/// `cola` has positions only, so the text is in a rope of `crop`.
struct Cola {
    places: cola::Replica,
    text: crop::Rope,
}

#[derive(Serialize, Deserialize)]
enum ColaEdit<'a> {
    Insertion(cola::Insertion, &'a str),
    Deletion(cola::Deletion),
}

impl Cola {
    fn write<'a>(&mut self, Edit { gone, new }: &'a Edit, mut send: impl FnMut(ColaEdit<'a>)) {
        if !gone.is_empty() {
            send(ColaEdit::Deletion(self.places.deleted(gone.clone())));
            self.text.delete(gone.clone());
        }
        if !new.is_empty() {
            send(ColaEdit::Insertion(self.places.inserted(gone.start, new.len()), new));
            self.text.insert(gone.start, new);
        }
    }
}

impl Text for Cola {
    const NAME: &'static str = "`cola` and `crop`";

    fn new(number: u8) -> Self {
        let first = cola::Replica::new(1, 0);
        // `cola` exchanges edits only between replicas that were forked from a common one.
        let places = if number == 1 { first } else { first.fork(number.into()) };
        Cola { places, text: crop::Rope::new() }
    }

    fn edit(&mut self, edits: &[Edit]) {
        edits.iter().for_each(|edit| self.write(edit, drop));
    }

    fn edit_one(&mut self, edit: &Edit) -> Vec<u8> {
        let mut message = Vec::new();
        self.write(edit, |edit| postcard::to_extend(&edit, &mut message).unwrap());
        message
    }

    fn apply(&mut self, mut message: &[u8]) {
        while !message.is_empty() {
            let edit;
            (edit, message) = postcard::take_from_bytes(message).unwrap();
            match edit {
                ColaEdit::Insertion(insertion, new) => {
                    self.text.insert(self.places.integrate_insertion(&insertion).unwrap(), new);
                }
                ColaEdit::Deletion(deletion) => {
                    let ranges = self.places.integrate_deletion(&deletion);
                    // From the last one on, so that the other ranges keep their positions.
                    ranges.into_iter().rev().for_each(|range| self.text.delete(range));
                }
            }
        }
    }

    fn save(&mut self) -> Vec<u8> {
        postcard::to_vec(&(self.places.encode().as_bytes(), self.text.to_string())).unwrap()
    }

    fn load(bytes: &[u8]) -> Self {
        let (places, text): (&[u8], &str) = postcard::from_bytes(bytes).unwrap();
        let places = cola::Replica::decode(2, &cola::EncodedReplica::from_bytes(places)).unwrap();
        Cola { places, text: text.into() }
    }

    fn read(&self) -> String {
        self.text.to_string()
    }
}

struct Yrs {
    doc: yrs::Doc,
    text: yrs::TextRef,
}

impl Text for Yrs {
    const NAME: &'static str = "`yrs`";

    fn new(number: u8) -> Self {
        let doc = yrs::Doc::with_client_id(u64::from(number));
        let text = doc.get_or_insert_text("text");
        Yrs { doc, text }
    }

    /// As B4 of its benchmarks. A commit merges adjacent items, so the next search has fewer to pass.
    fn edit(&mut self, edits: &[Edit]) {
        edits.iter().for_each(|edit| edit.write_in_yrs(&self.text, &mut self.doc.transact_mut()));
    }

    fn edit_one(&mut self, edit: &Edit) -> Vec<u8> {
        let mut transaction = self.doc.transact_mut();
        edit.write_in_yrs(&self.text, &mut transaction);
        // A difference to a state vector would have all deletions since the beginning.
        transaction.encode_update_v1()
    }

    fn apply(&mut self, message: &[u8]) {
        self.doc.transact_mut().apply_update(yrs::Update::decode_v1(message).unwrap()).unwrap();
    }

    /// The second format is smaller for documents, and the first for single edits.
    fn save(&mut self) -> Vec<u8> {
        self.doc.transact().encode_state_as_update_v2(&yrs::StateVector::default())
    }

    fn load(bytes: &[u8]) -> Self {
        let loaded = Yrs::new(2);
        loaded.doc.transact_mut().apply_update(yrs::Update::decode_v2(bytes).unwrap()).unwrap();
        loaded
    }

    fn read(&self) -> String {
        self.text.get_string(&self.doc.transact())
    }
}

struct Loro {
    doc: loro::LoroDoc,
    text: loro::LoroText,
}

impl Text for Loro {
    const NAME: &'static str = "`loro`";

    fn new(number: u8) -> Self {
        let doc = loro::LoroDoc::new();
        doc.set_peer_id(number.into()).unwrap();
        let text = doc.get_text("text");
        Loro { doc, text }
    }

    fn edit(&mut self, edits: &[Edit]) {
        for Edit { gone, new } in edits {
            self.text.delete(gone.start, gone.len()).unwrap();
            self.text.insert(gone.start, new).unwrap();
        }
        self.doc.commit();
    }

    fn edit_one(&mut self, edit: &Edit) -> Vec<u8> {
        let before = self.doc.oplog_vv();
        self.edit(std::slice::from_ref(edit));
        self.doc.export(loro::ExportMode::updates(&before)).unwrap()
    }

    fn apply(&mut self, message: &[u8]) {
        self.doc.import(message).unwrap();
    }

    fn save(&mut self) -> Vec<u8> {
        self.doc.export(loro::ExportMode::Snapshot).unwrap()
    }

    fn save_stable(&mut self) -> Option<(&'static str, Vec<u8>)> {
        let now = self.doc.oplog_frontiers();
        Some(("shallow snapshot", self.doc.export(loro::ExportMode::shallow_snapshot(&now)).unwrap()))
    }

    fn load(bytes: &[u8]) -> Self {
        let mut loaded = Loro::new(2);
        loaded.apply(bytes);
        loaded
    }

    fn read(&self) -> String {
        self.text.to_string()
    }
}

struct Automerge(automerge::AutoCommit);

impl Automerge {
    fn text(&self) -> automerge::ObjId {
        self.0.get(automerge::ROOT, "text").unwrap().unwrap().1
    }
}

impl Text for Automerge {
    const NAME: &'static str = "`automerge`";

    fn new(number: u8) -> Self {
        let mut doc = automerge::AutoCommit::new().with_actor([number].into());
        // The reader gets this object with the first message. One of its own would be another text.
        if number == 1 {
            doc.put_object(automerge::ROOT, "text", automerge::ObjType::Text).unwrap();
        }
        Automerge(doc)
    }

    fn edit(&mut self, edits: &[Edit]) {
        let text = self.text();
        for Edit { gone, new } in edits {
            self.0.splice_text(&text, gone.start, gone.len() as isize, new).unwrap();
        }
        self.0.commit();
    }

    fn edit_one(&mut self, edit: &Edit) -> Vec<u8> {
        self.edit(std::slice::from_ref(edit));
        self.0.save_incremental()
    }

    fn apply(&mut self, message: &[u8]) {
        self.0.load_incremental(message).unwrap();
    }

    fn save(&mut self) -> Vec<u8> {
        self.0.save()
    }

    fn load(bytes: &[u8]) -> Self {
        Automerge(automerge::AutoCommit::load(bytes).unwrap())
    }

    fn read(&self) -> String {
        self.0.text(self.text()).unwrap()
    }
}

/// Calls `work` for each element. Stops after [`MOST`] seconds, and returns false.
fn within_bounds<A>(all: &[A], mut work: impl FnMut(&A)) -> bool {
    let began = ProcessTime::now();
    // The clock is read after some elements, because reading it takes time too.
    all.chunks(100).all(|some| {
        some.iter().for_each(&mut work);
        began.elapsed().as_secs() < MOST
    })
}

fn measure<T: Text>(edits: &[Edit], expected: &str, table: &mut String) {
    let write = || {
        let mut text = T::new(1);
        text.edit(edits);
        text
    };
    let local = time(|| (), |()| write());
    let mut text = write();
    assert_eq!(text.read(), expected, "{}", T::NAME);
    let mut writer = T::new(1);
    let messages: Vec<Vec<u8>> = edits.iter().map(|edit| writer.edit_one(edit)).collect();
    let mut received = None;
    let remote = time(
        || T::new(2),
        |reader| received = within_bounds(&messages, |message| reader.apply(message)).then(|| reader.read()),
    );
    assert!(received.as_ref().is_none_or(|text| text == expected), "{}", T::NAME);
    let remote = if received.is_some() { page::digits(remote) } else { format!("over {MOST},000") };
    let saved = |bytes: &[u8]| {
        assert_eq!(T::load(bytes).read(), expected, "{}", T::NAME);
        let load = time(|| (), |()| T::load(bytes).read());
        format!("{} ms | {}", page::digits(load), page::count(bytes.len()))
    };
    let local = page::digits(local);
    writeln!(table, "| {} | {local} ms | {remote} ms | {} |", T::NAME, saved(&text.save())).unwrap();
    if let Some((how, bytes)) = text.save_stable() {
        writeln!(table, "| {}, {how} | | | {} |", T::NAME, saved(&bytes)).unwrap();
    }
}

fn main() {
    let traces = [("a blog post", texts::BLOG), ("a file of code", texts::CODE)];
    let mut table = String::new();
    for (name, gz) in traces {
        let edits = edits(gz);
        // The recordings do not have the final texts, so all libraries are compared with this one.
        let mut text = Ours::new(1);
        text.edit(&edits);
        let expected = text.read();
        writeln!(
            table,
            "| {name}: {} edits | written | received, one by one | loaded | bytes |\n|---|---|---|---|---|",
            page::count(edits.len())
        )
        .unwrap();
        measure::<Ours>(&edits, &expected, &mut table);
        measure::<Diamond>(&edits, &expected, &mut table);
        measure::<Cola>(&edits, &expected, &mut table);
        measure::<Yrs>(&edits, &expected, &mut table);
        measure::<Loro>(&edits, &expected, &mut table);
        measure::<Automerge>(&edits, &expected, &mut table);
        table.push('\n');
    }
    page::publish(std::env::args().nth(1), "sequences", &table);
}
