//! `Document`, `Shared` and `Json`.

#[path = "document/everything.rs"]
mod everything;
#[path = "document/hostile.rs"]
mod hostile;
#[path = "document/json.rs"]
mod json;
#[path = "document/versions.rs"]
mod versions;
#[path = "document/wide.rs"]
mod wide;

use everything::{Everything, write};
use rejoin::persist::Recovery;
use rejoin::sync::Link;
use rejoin::{Causal, Codec, Delta, Document, Replica, ReplicaId, laws};

fn replica<S: rejoin::DotStore + 'static>(id: u128) -> Replica<S> {
    Replica::with_id(ReplicaId::from_u128(id))
}

/// Returns a value as another type reads it.
fn convert<Other: Codec>(value: &impl Codec) -> Other {
    let other = Other::decode(&value.encode()).unwrap();
    assert_eq!(other.encode(), value.encode());
    other
}

/// Returns the deltas of every mutation, and their writer.
fn history() -> (Vec<Delta<Everything>>, Replica<Everything>) {
    let mut writer = replica::<Everything>(1);
    let deltas = (0..=255).map(|n| writer.edit_at(n.into(), |all| write(all, n)).delta).collect();
    (deltas, writer)
}

#[test]
fn a_document_has_the_bytes_of_every_type() {
    laws::check_shared_with::<Everything, Document>(&write, crate::cases(64), 1).unwrap();
}

#[test]
fn columns_of_several_blocks_have_the_same_bytes() {
    let mut writer = replica::<Everything>(1);
    let commit = writer.edit(|all| {
        for key in 0..1_100_u16 {
            write(&mut all.children.entry(key), key.to_le_bytes()[0]);
            all.items.push((key, everything::paint(key.to_le_bytes()[0])));
            all.units.push(());
        }
    });
    let mut server = replica::<Document>(2);
    server.apply(convert(&commit.delta));
    assert_eq!(server.state(), &convert::<Causal<Document>>(writer.state()));
}

#[test]
fn a_document_is_stored_and_recovered() {
    let ((deltas, writer), mut server) = (history(), replica::<Document>(2));
    let mut recovery = Recovery::<Document>::new();
    let first = server.save();
    recovery.replay(&first.bytes).unwrap();
    server.stored(first.mark);
    for delta in &deltas {
        server.apply(convert(delta));
        if let Some(record) = server.unstored() {
            assert!(recovery.replay(&record.bytes).unwrap());
            server.stored(record.mark);
        }
    }
    assert_eq!(recovery.state().digest(), writer.state().digest());
    assert_eq!(Replica::<Everything>::load(&server.save().bytes).unwrap().state(), writer.state());
}

#[test]
fn documents_are_equal_if_they_read_the_same() {
    let (deltas, writer) = history();
    let (whole, mut server) = (convert::<Causal<Document>>(writer.state()), replica::<Document>(2));
    for delta in deltas.iter().rev() {
        assert!(delta.is_empty() || server.state() != &whole);
        server.apply(convert(delta));
    }
    assert_eq!(**server.state(), *whole);
    assert_ne!(*whole, Document::default());
}

#[test]
fn nothing_is_settled_and_settled_states_are_refused() {
    rejoin::record! {
        #[derive(Codec)]
        struct Visits {
            counter: rejoin::Counter,
        }
    }
    let mut settled = replica::<Visits>(1);
    (0..2).for_each(|_| _ = settled.edit(|visits| visits.counter.add(1)));
    let all = settled.version().clone();
    assert!(!convert::<Causal<Document>>(settled.state()).settle(&all));
    assert!(!convert::<Causal<Everything>>(settled.state()).settle(&all));

    assert!(settled.settle(&all));
    let error = Causal::<Document>::decode(&settled.state().encode()).unwrap_err();
    assert!(error.to_string().contains("a state without settled events"));
    assert!(Causal::<Everything>::decode(&settled.state().encode()).is_err());
}

#[test]
fn documents_can_move_between_threads() {
    fn is_send<T: Send>() {}
    fn is_sync<T: Sync>() {}
    is_send::<(Replica<Document>, Link<Document>, Replica<Everything>)>();
    is_sync::<(Causal<Document>, Delta<Document>)>();
}

#[test]
#[cfg(feature = "serde")]
fn a_document_reads_as_json() {
    use everything::{Id, Paint};

    let mut writer = replica::<Everything>(1);
    writer.edit(|all| {
        all.names.extend(["tea".into(), "milk".into()]);
        all.ids.insert(Id(7));
        all.paints.insert(Paint::Mixed(vec![Paint::Clear]), 1);
        all.counter.add(2);
        all.text.push("ring twice");
        all.items.extend([(1, Paint::Clear), (0, Paint::Grey(9))]);
        all.children.entry(3).highest.offer(i128::MIN);
        all.children.entry(3).floats.insert(rejoin::Total::new(-1.5));
        all.list.push().title.set("second".into());
        all.list.insert(0).title.set("first".into());
        let top = all.tree.push(None);
        let below = all.tree.push(Some(&top));
        all.tree.get_mut(&below).unwrap().add(5);
    });
    let expected = serde_json::json!({
        "names": ["milk", "tea"],
        "ids": [7],
        "paints": [[{ "variant": 200, "parts": [[0]] }, 1]],
        "counter": [2],
        "text": "ring twice",
        "items": [[1, 0], [0, { "variant": 1, "parts": [9] }]],
        "children": { "3": { "highest": [i128::MIN.to_string()], "floats": [-1.5] } },
        "list": [{ "title": "first" }, { "title": "second" }],
        "tree": [{ "depth": 0, "value": null }, { "depth": 1, "value": [5] }],
    });
    assert_eq!(serde_json::to_value(&*convert::<Causal<Document>>(writer.state())).unwrap(), expected);
}
