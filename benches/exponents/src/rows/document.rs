//! Records whose type is known at run time, and data without a schema.

use rejoin::{Causal, Codec, Counter, Crdt, Delta, Document, Json, Map, Text, laws, record};
use serde_json::{Value, json};

use super::{Row, each, row, times, writer};
use crate::cost::measured;

record! {
    #[derive(Shared)]
    struct Board {
        cards: Map<u64, Card>,
    }

    #[derive(Shared)]
    struct Card {
        votes: Counter,
        text: Text,
    }
}

/// Returns the bytes of a delta in which a replica of its own types into a field with this name.
fn field(n: u64) -> Vec<u8> {
    let mut bytes = writer::<Card>(n).edit_at(0, |card| card.text.push("a")).delta.encode();
    let at = bytes.windows(4).position(|name| name == b"text").expect("the name");
    bytes[at..at + 4].copy_from_slice(format!("{n:04x}").as_bytes());
    bytes
}

/// Applies deltas, and does everything with the state.
fn serve(deltas: &[Vec<u8>]) {
    measured(|| {
        let mut halves = [Causal::<Document>::new(), Causal::new()];
        for (at, delta) in deltas.iter().enumerate() {
            halves[2 * at / deltas.len()].apply(Delta::decode(delta).expect("a delta"));
        }
        let [mut state, other] = halves;
        state.join_ref(&other);
        assert!(*Causal::<Document>::decode(&state.encode()).expect("a state") == *state);
        (format!("{:?}", *state), serde_json::to_string(&*state).expect("JSON"))
    });
}

pub const ROWS: &[Row] = &[
    each("Document::eq fmt serialize", "n cards", |order| {
        let mut board = writer::<Board>(0);
        let vote = |n: &u64| board.edit_at(0, |board| board.cards.entry(*n).votes.add(1)).delta.encode();
        serve(&order.iter().map(vote).collect::<Vec<_>>());
    }),
    each("Document::eq fmt serialize", "n texts in one record, by n replicas", |order| {
        serve(&order.iter().map(|n| field(*n)).collect::<Vec<_>>());
    }),
    each("Edit<Json>::members items text set, Json::get member eq fmt", "n members", |order| {
        let mut json = writer::<Json>(0);
        times(order, |n| {
            json.edit_at(0, |json| {
                json.members().entry(n.to_string()).set(n);
                json.members().entry("items".into()).items().push().text().push("a");
            });
            json.member(&n.to_string()).map(Json::get).is_some()
        });
        measured(|| (**json.state() == *json.state().clone(), format!("{:?}", **json.state())));
    }),
    row("Edit<Json>::assign", "n items, of which all change", |order| {
        let mut json = writer::<Json>(0);
        for step in 0..2 {
            let value: Value = order.iter().map(|n| json!({ "n": n + step })).collect();
            measured(|| json.edit_at(0, |json| json.assign(&value)));
            assert_eq!(measured(|| Value::from(&**json.state())), value);
        }
    }),
    row("laws::check_shared_with check_shared", "n histories", |order| {
        let vote =
            |board: &mut rejoin::kernel::Handle<'_, Board>, n: u8| board.cards.entry(n.into()).votes.add(1);
        let check = || laws::check_shared_with::<Board, Document>(&vote, order.len() as u64 / 4, 7);
        measured(|| check().expect("the law holds"));
    }),
];
