//! The live facts of a state in one row, each with a hash of its value.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::digest::mix;
use super::{Columns, Output};
use crate::causality::{Dot, Names, ReplicaId, Tag, Version};
use crate::kernel::{Causal, Newtype, Settled, Settling};

/// The live facts of a state, listed in one walk: their dots, and a hash of each value.
///
/// It takes 16 bytes for each fact. The hash is that of the encoded value, so two states list a
/// common fact with the same hash. The hash has no key: it distinguishes the values of honest
/// replicas.
///
/// The facts are listed as they would be at some horizon, which may be beyond that of the state.
#[derive(Debug, Default)]
pub struct FactList {
    /// The replicas that the tags refer to, by slot.
    pub(crate) replicas: Vec<ReplicaId>,
    pub(crate) facts: Vec<(Tag, u64)>,
    /// The live facts that are not in the list, because settling would remove them; each with the
    /// fact that it would be combined with, if any.
    pub(crate) hidden: Vec<(Tag, Option<Tag>)>,
    /// The number of visible elements and settled slots in sequences, which are not in the list.
    pub(crate) elements: u64,
    /// The number of runs and deletions in sequences, which a walk through the state visits.
    pub(crate) runs: u64,
    /// True if a sequence has removed elements that no event accounts for. Such a state is
    /// exchanged as a whole.
    pub(crate) is_partial: bool,
    /// The names and the horizon of the state, while it is being listed.
    pub(super) names: Names,
    pub(super) horizon: Version,
    /// The way from that horizon to the one of the list.
    settling: Option<Settling>,
    bytes: Vec<u8>,
}

impl FactList {
    pub(crate) fn new(names: &Names) -> Self {
        FactList { replicas: names.ids().to_vec(), ..FactList::default() }
    }

    /// Adds a fact. `write` writes its value.
    #[inline]
    pub(super) fn push(&mut self, tag: Tag, write: impl FnOnce(&mut Output<'_>)) {
        // All values are written to the same buffer, since there may be millions.
        self.bytes.clear();
        let mut out = Output::after(core::mem::take(&mut self.bytes));
        write(&mut out);
        self.bytes = out.finish();
        self.facts.push((tag, hash(&self.bytes)));
    }

    /// Adds a fact that no event kills, unless it is settled: settling alone decides what is left
    /// of those.
    pub(super) fn push_unsettled(&mut self, dot: Dot, write: impl FnOnce(&mut Output<'_>)) {
        let is_settled = |tag| self.settling.as_ref().is_some_and(|settling| settling.covers(tag));
        match self.names.tag(dot) {
            Some(tag) if !is_settled(tag) => self.push(tag, write),
            _ => (self.elements, self.runs) = (self.elements + 1, self.runs + 1),
        }
    }

    /// Adds the facts of a type that combines or drops them, as settling would leave them.
    pub(super) fn push_settled<T: Newtype<Inner: Columns>>(&mut self, store: &T) {
        let (settling, from) = (self.settling.take(), self.facts.len());
        store.inner().list_facts(self);
        let is_due = |settling: &&Settling| self.facts[from..].iter().any(|(tag, _)| settling.is_new(*tag));
        if let Some(settling) = settling.as_ref().filter(is_due) {
            let (live, mut settled) = (self.facts.split_off(from), store.clone());
            settled.settle_facts(settling);
            settled.inner().list_facts(self);
            // Settling keeps the order, and combines a fact with the next one that stays.
            let mut staying = self.facts[from..].iter().map(|(tag, _)| *tag).peekable();
            for (tag, _) in live {
                if staying.next_if_eq(&tag).is_none() {
                    let sum = staying.peek().copied().filter(|_| T::SETTLED == Settled::Combined);
                    self.hidden.push((tag, sum));
                }
            }
        }
        self.settling = settling;
    }
}

impl<S: Columns> Causal<S> {
    /// Returns all live facts, as if the state had settled up to `horizon`, which covers its own.
    pub(crate) fn list_facts(&self, horizon: &Version) -> FactList {
        let mut list = FactList::new(self.names());
        (list.names, list.horizon) = (self.names().clone(), self.horizon().clone());
        list.settling = Some(Settling::new(self.names(), self.horizon(), &Arc::new(horizon.clone())));
        S::list_facts(self, &mut list);
        FactList { names: Names::new(), horizon: Version::new(), settling: None, ..list }
    }
}

/// Returns a hash of some bytes, eight at a time. The length distinguishes zeros at the end from
/// none.
fn hash(bytes: &[u8]) -> u64 {
    // The members of sets have no value.
    if bytes.is_empty() {
        return 0;
    }
    let (words, rest) = bytes.as_chunks::<8>();
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    let words = words.iter().chain([&last]).map(|word| u64::from_le_bytes(*word));
    words.fold(mix(bytes.len() as u64), |hash, word| mix(hash ^ word))
}

#[cfg(test)]
mod tests {
    use super::hash;

    #[test]
    fn values_that_differ_in_one_byte_or_in_length_hash_apart() {
        let mut hashes = alloc::collections::BTreeSet::new();
        for len in 0..20 {
            let zeros = alloc::vec![0; len];
            hashes.insert(hash(&zeros));
            for at in 0..len {
                let mut bytes = zeros.clone();
                bytes[at] = 1;
                hashes.insert(hash(&bytes));
            }
        }
        assert_eq!(hashes.len(), 20 + (0..20).sum::<usize>());
    }
}
