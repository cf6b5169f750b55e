//! The limit on the size of a document.
//!
//! Measuring a document takes time in proportion to its size. So changes are added to an estimate, and the
//! document is measured only when the estimate has grown by a part of the limit.

use rejoin::codec::Limits;
use rejoin::{Causal, Codec, Document};

/// Nested maps take memory and almost no bytes. Beside the memory that any decoder grants, a document may
/// take this much, and so much more for each of its bytes, up to a multiple of the limit for bytes.
const MIN_MEMORY: u64 = 4 << 20;
const MEMORY_PER_BYTE: u64 = 2_048;
const MAX_MEMORY_FACTOR: u64 = 32;

pub(super) struct Size {
    max_bytes: u64,
    /// The encoded size when it was last measured, and an estimate of the present one.
    measured: u64,
    estimate: u64,
    /// An estimate of the memory that was added since the last measurement.
    added_memory: u64,
}

impl Size {
    /// Returns the size of a document that was loaded from this many bytes.
    pub(super) fn new(state: &Causal<Document>, stored_bytes: u64, max_bytes: u64) -> Self {
        let measured = if stored_bytes > max_bytes { state.encoded_len() } else { 0 };
        // The first edit is always measured. Otherwise each load would allow some more growth.
        let added_memory = if stored_bytes > 0 { u64::MAX } else { 0 };
        Size { max_bytes, measured, estimate: stored_bytes, added_memory }
    }

    /// Returns an estimate of the encoded size.
    pub(super) fn bytes(&self) -> u64 {
        self.estimate
    }

    /// Records a change that has taken so many bytes on a link, and so much memory when it was decoded.
    pub(super) fn add(&mut self, bytes: u64, memory: u64) {
        self.estimate += bytes;
        // The trees of a state take more than the vectors of a delta, and single events are not charged.
        self.added_memory = self.added_memory.saturating_add(4 * memory + 512 * bytes);
    }

    /// Returns true if the document takes too much memory; or too many bytes, and has not become smaller.
    pub(super) fn is_exceeded(&mut self, state: &Causal<Document>) -> bool {
        let Size { max_bytes, measured, .. } = *self;
        let next = if measured > max_bytes { 0 } else { max_bytes.max(measured + max_bytes / 16) };
        if self.estimate <= next && self.added_memory <= self.max_memory() / 2 {
            return false;
        }
        let bytes = state.encode();
        (self.measured, self.estimate, self.added_memory) = (bytes.len() as u64, bytes.len() as u64, 0);
        let mut limits = Limits::default();
        limits.memory = self.max_memory();
        self.measured > max_bytes.max(measured) || Causal::<Document>::decode_within(&bytes, &limits).is_err()
    }

    fn max_memory(&self) -> u64 {
        MIN_MEMORY + (MEMORY_PER_BYTE * self.measured).min(self.max_bytes.saturating_mul(MAX_MEMORY_FACTOR))
    }
}
