//! Fragmentation and reassembly of deltas that are too large for one message.
//!
//! ```text
//! the deltas of a shard    a 0    x    a 1    b 0    a 2, last    b 1, last
//! ```
//!
//! Fragments are stored among the deltas, so those of several writers may alternate. A delta is applied
//! once its last fragment is read, and never if its writer stops before.
//!
//! A snapshot must not cover the beginning of a delta that it lacks, and must not wait forever for one that was
//! abandoned. So a delta is *void* if the latest pointer lies among its fragments (rule 14). A snapshot spares the
//! incomplete deltas that began after that pointer, and may cover the others.

use std::collections::BTreeMap;

use rejoin::Codec;

use super::stream::MAX_MESSAGE_BYTES;
use crate::keyspace::entry::Blob;

/// The bytes of a delta in one fragment. The rest of the message is enough for the header.
const FRAGMENT_BYTES: usize = MAX_MESSAGE_BYTES - 64;

/// A random number for the delta, the index of the fragment, whether it is the last one, and its bytes.
type Fragment = (u64, u64, bool, Blob);

/// Returns the messages for an encoded delta. A small one is its own message.
pub(super) fn split(delta: Vec<u8>) -> Vec<Vec<u8>> {
    if delta.len() <= MAX_MESSAGE_BYTES {
        return vec![delta];
    }
    let (id, count) = (fastrand::u64(..), delta.len().div_ceil(FRAGMENT_BYTES) as u64);
    let encode = |(index, bytes): (u64, &[u8])| (id, index, index + 1 == count, Blob::from(bytes)).encode();
    (0..).zip(delta.chunks(FRAGMENT_BYTES)).map(encode).collect()
}

/// The deltas of which some fragments were read, by their numbers.
#[derive(Default)]
pub(super) struct Reassembly(BTreeMap<u64, Partial>);

#[derive(Default)]
struct Partial {
    /// The sequence number of the first fragment.
    first: u64,
    /// The index of the next one.
    next: u64,
    bytes: Vec<u8>,
}

impl Reassembly {
    /// Takes the next message, given the sequence number of the latest pointer. Returns the encoded delta that
    /// it is, or that it completes.
    pub(super) fn push(&mut self, sequence: u64, message: Vec<u8>, pointer: u64) -> Option<Vec<u8>> {
        let Ok((id, index, is_last, bytes)) = Fragment::decode(&message) else { return Some(message) };
        if index == 0 {
            self.0.insert(id, Partial { first: sequence, ..Partial::default() });
        }
        // Any other fragment is repeated, or follows one that was purged.
        let partial = self.0.get_mut(&id).filter(|partial| partial.next == index)?;
        partial.bytes.extend_from_slice(&bytes);
        partial.next += 1;
        let Partial { first, bytes, .. } = is_last.then(|| self.0.remove(&id))??;
        let is_void = (first..sequence).contains(&pointer);
        (!is_void).then_some(bytes)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the sequence number of the first delta that begins after another one, and is incomplete.
    pub(super) fn first_after(&self, sequence: u64) -> Option<u64> {
        self.0.values().map(|partial| partial.first).filter(|first| *first > sequence).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alternating_and_repeated_fragments_yield_each_whole_delta_once() {
        let [a, b, c] = [1, 2, 3].map(|byte| vec![byte; 2 * FRAGMENT_BYTES + 1]);
        let [of_a, of_b, of_c] = [&a, &b, &c].map(|delta| split(delta.clone()));
        assert!(of_a.iter().all(|message| message.len() <= MAX_MESSAGE_BYTES));
        let small = vec![7];
        let messages = [
            &of_a[0], &of_c[0], &of_b[0], &small, &of_a[1], &of_b[1], &of_a[1], &of_c[2], &of_b[2], &of_a[2],
        ];
        let mut reassembly = Reassembly::default();
        let whole = (1..).zip(messages).filter_map(|(at, message)| reassembly.push(at, message.clone(), 0));
        assert!(whole.collect::<Vec<_>>() == [small, b, a]);
        assert_eq!([reassembly.first_after(1), reassembly.first_after(2)], [Some(2), None]);
    }
}
