//! The limits of an inbox: hostile senders must not use up its memory.

use super::Envelope;
use crate::causality::Dot;

/// The limits of a [`CausalInbox`](super::CausalInbox).
///
/// Room is an estimate in bytes: the size of an envelope itself, and the result of `size` for its
/// operation. No envelope counts for more than 4 GiB.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct InboxLimits<O> {
    /// The room for waiting envelopes.
    pub waiting: u64,
    /// The room for waiting envelopes of one sender.
    pub waiting_of_one: u64,
    /// The room for delivered envelopes, which are kept to be sent again.
    pub log: u64,
    /// The number of events by which an envelope, or an event that it names, may be ahead of the
    /// delivered events of its replica.
    pub ahead: u64,
    /// The maximum number of senders.
    pub replicas: usize,
    /// Returns the number of bytes that an operation has on the heap. It must return the same each
    /// time.
    pub size: fn(&O) -> usize,
}

/// 16 MiB of waiting envelopes, 1 MiB of one sender, 16 MiB of log; a million events ahead; a
/// million replicas; and operations without data on the heap.
impl<O> Default for InboxLimits<O> {
    fn default() -> Self {
        InboxLimits {
            waiting: 16 << 20,
            waiting_of_one: 1 << 20,
            log: 16 << 20,
            ahead: 1 << 20,
            replicas: 1 << 20,
            size: |_| 0,
        }
    }
}

impl<O> InboxLimits<O> {
    /// Includes the entries of the trees that lead to it. At most 32 bits, so that sums do not
    /// overflow.
    pub(super) fn room(&self, envelope: &Envelope<O>) -> u64 {
        const PLACES: usize = 4 * size_of::<Dot>();
        const HEAD: usize = 2 * size_of::<Dot>();
        let heads = envelope.after().iter().len().saturating_mul(HEAD);
        let room = heads
            .saturating_add((self.size)(envelope.op()))
            .saturating_add(size_of::<Envelope<O>>() + PLACES);
        // `size` is a function of the application, and may return anything.
        u32::try_from(room).unwrap_or(u32::MAX).into()
    }
}
