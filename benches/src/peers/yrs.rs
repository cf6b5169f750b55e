//! `yrs`: one `transact_mut` per transaction, state vectors as versions. Its first format is smaller
//! for single writes and faster for whole documents, and its second one is smaller for many writes.
//! It has no counters.

use yrs::updates::decoder::Decode;
use yrs::{Any, Doc, Map, MapRef, ReadTxn, StateVector, Transact, Update};

use super::{Document, Replica, TextMap};

pub struct YrsDocument {
    document: Doc,
    map: MapRef,
}

impl Replica for YrsDocument {
    const NAME: &'static str = "yrs";

    fn new() -> Self {
        let document = Doc::new();
        let map = document.get_or_insert_map("map");
        YrsDocument { document, map }
    }

    /// Sends everything to a new replica, because clones of a `Doc` share their content.
    fn fork(&self) -> Self {
        YrsDocument::load(&self.document.transact().encode_state_as_update_v1(&StateVector::default()))
    }

    fn merge(&mut self, other: &mut Self) {
        let missing = other.difference(&self.version());
        self.apply_bytes(&missing);
    }
}

impl TextMap for YrsDocument {
    fn set_all(&mut self, pairs: Vec<(String, i64)>) {
        let mut transaction = self.document.transact_mut();
        for (key, value) in pairs {
            self.map.insert(&mut transaction, key, Any::from(value));
        }
    }
}

impl Document for YrsDocument {
    type Version = StateVector;

    fn set_each(&mut self, pairs: Vec<(String, i64)>) -> usize {
        let messages = pairs.into_iter().map(|(key, value)| {
            let mut transaction = self.document.transact_mut();
            self.map.insert(&mut transaction, key, Any::from(value));
            // `yrs` commits the transaction when it is dropped, at the end of this step.
            transaction.encode_update_v1().len()
        });
        messages.sum()
    }

    fn get(&self, key: &str) -> Option<i64> {
        self.map.get(&self.document.transact(), key)?.cast().ok()
    }

    fn version(&mut self) -> StateVector {
        self.document.transact().state_vector()
    }

    fn save(&mut self) -> Vec<u8> {
        self.document.transact().encode_state_as_update_v1(&StateVector::default())
    }

    fn smallest(&mut self) -> usize {
        self.difference(&StateVector::default()).len()
    }

    fn load(bytes: &[u8]) -> Self {
        let loaded = YrsDocument::new();
        loaded.document.transact_mut().apply_update(Update::decode_v1(bytes).unwrap()).unwrap();
        loaded
    }

    fn difference(&mut self, version: &StateVector) -> Vec<u8> {
        self.document.transact().encode_diff_v2(version)
    }

    fn apply_bytes(&mut self, bytes: &[u8]) {
        let update = Update::decode_v2(bytes).unwrap();
        self.document.transact_mut().apply_update(update).unwrap();
    }
}
