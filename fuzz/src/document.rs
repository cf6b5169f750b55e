//! Gives deltas and states of any type to a `Document`, and to a shared record that knows few fields.

use std::borrow::Cow;

use rejoin::replica::LogBounds;
use rejoin::{
    Causal, Codec, Counter, Delta, Document, Map, OrSet, Replica, ReplicaId, Text, UndoLog, record,
};

use crate::formats::decode_own;

record! {
    #[derive(Debug, Shared)]
    struct Old {
        names: OrSet<String>,
        counter: Counter,
        text: Text,
        children: Map<u16, Old>,
    }
}

/// Reads deltas and states, each after its length in two bytes.
///
/// # Panics
///
/// If a condition is violated.
pub fn run(mut bytes: &[u8]) {
    let mut server = Replica::<Document>::with_id(ReplicaId::from_u128(0x1234_5678));
    let mut client = Replica::<Old>::with_id(ReplicaId::from_u128(0x1234_5679));
    server.keep_log(LogBounds::default());
    while let Some((len, rest)) = bytes.split_first_chunk() {
        let (next, rest) = rest.split_at(usize::from(u16::from_le_bytes(*len)).min(rest.len()));
        if let Some(delta) = accept::<Delta<Document>>(next) {
            assert_eq!(server.try_apply(delta).is_ok(), client.try_apply(typed(next)).is_ok());
        } else if let Some(state) = accept::<Causal<Document>>(next) {
            server.try_join(Cow::Owned(state)).expect("there is room");
            client.try_join(Cow::Owned(typed(next))).expect("there is room");
        }
        bytes = rest;
    }
    let saved = server.state().encode();
    assert_eq!(client.state().encode(), saved, "both have the same bytes");
    assert_eq!(Causal::decode(&saved).as_ref(), Ok(server.state()), "the state can be loaded");
    serde_json::to_string(&**server.state()).expect("every document can be read as JSON");
    drop(server.since(&rejoin::Version::new()));

    // The client removes entries with unknown fields, and puts them back.
    let mut log = UndoLog::new();
    let removal = log.edit_at(&mut client, 0, |old| old.children.clear()).delta;
    for delta in [removal].into_iter().chain(log.undo(&mut client).map(|undone| undone.delta)) {
        server.apply(Delta::decode(&delta.encode()).expect("a document reads what a client writes"));
    }
}

fn accept<T: Codec>(bytes: &[u8]) -> Option<T> {
    decode_own::<T>(bytes).ok().inspect(|value| assert_eq!(value.encode(), bytes, "it has one encoding"))
}

fn typed<T: Codec>(bytes: &[u8]) -> T {
    T::decode(bytes).expect("a shared record without enums accepts what a document does")
}
