//! Messages that wait to be sent. They are cut into fragments only when there is room for them.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::{Deref, Range};

/// The bytes of a message: its own, or those of a state that several links send.
#[derive(Clone, Debug)]
pub(crate) enum Bytes {
    Own(Vec<u8>),
    Shared(Arc<Vec<u8>>),
    /// The facts of a slice, which its transfer keeps as well. They count as the link's own.
    Slice(Arc<Vec<u8>>),
}

impl Deref for Bytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Bytes::Own(bytes) => bytes,
            Bytes::Shared(bytes) | Bytes::Slice(bytes) => bytes,
        }
    }
}

impl Bytes {
    /// Returns a part of the message, which is kept for retransmission.
    pub(super) fn part(&self, range: Range<usize>) -> Fragment {
        match self {
            Bytes::Own(_) | Bytes::Slice(_) => Fragment::Own(self[range].to_vec()),
            // A state may be large, and is kept for as long as the slowest peer takes. So no link
            // copies its parts.
            Bytes::Shared(bytes) => Fragment::Shared(Arc::clone(bytes), range),
        }
    }
}

/// A part of a message.
#[derive(Debug)]
pub(super) enum Fragment {
    Own(Vec<u8>),
    Shared(Arc<Vec<u8>>, Range<usize>),
}

impl Deref for Fragment {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Fragment::Own(bytes) => bytes,
            Fragment::Shared(bytes, range) => &bytes[range.clone()],
        }
    }
}

#[derive(Debug)]
struct Message {
    bytes: Bytes,
    /// The number of the replica's changes that it is about. It waits until these are stored.
    changes: u64,
    /// True if the next entry has the rest of this message.
    is_head: bool,
}

#[derive(Debug, Default)]
pub(super) struct Outgoing {
    messages: VecDeque<Message>,
    /// The number of the replica's changes that messages may be about.
    limit: u64,
    /// The number of bytes of the first message that were taken.
    taken: usize,
}

impl Outgoing {
    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Returns the number of bytes that are not shared.
    pub(super) fn held(&self) -> usize {
        // A shared state is counted once for all links, by the replica.
        let own = |bytes: &Bytes| if matches!(bytes, Bytes::Shared(_)) { 0 } else { bytes.len() };
        self.messages.iter().map(|message| own(&message.bytes)).sum()
    }

    /// Returns true if a shared message waits to be sent.
    pub(super) fn has_shared(&self) -> bool {
        self.messages.iter().any(|message| matches!(message.bytes, Bytes::Shared(_)))
    }

    pub(super) fn push(&mut self, bytes: Bytes, changes: u64) {
        debug_assert!(!bytes.is_empty(), "a message says something");
        self.messages.push_back(Message { bytes, changes, is_head: false });
    }

    /// Adds the beginning of the message that is pushed next.
    pub(super) fn push_head(&mut self, head: Vec<u8>) {
        self.messages.push_back(Message { bytes: Bytes::Own(head), changes: 0, is_head: true });
    }

    pub(super) fn set_limit(&mut self, changes: u64) {
        self.limit = changes;
    }

    /// Returns the next message, if it need not wait.
    fn next(&self) -> Option<&Message> {
        self.messages.front().filter(|message| message.changes <= self.limit)
    }

    /// Returns the length of the next fragment.
    pub(super) fn next_len(&self, max_bytes: usize) -> Option<usize> {
        self.next().map(|message| (message.bytes.len() - self.taken).min(max_bytes))
    }

    /// Passes on the next fragment's message, its range there, and whether it is the last; then
    /// moves behind it.
    pub(super) fn take<R>(
        &mut self,
        max_bytes: usize,
        show: impl FnOnce(&Bytes, Range<usize>, bool) -> R,
    ) -> Option<R> {
        let Message { bytes, is_head, .. } = self.next()?;
        let end = bytes.len().min(self.taken + max_bytes);
        let is_taken = end == bytes.len();
        let shown = show(bytes, self.taken..end, is_taken && !is_head);
        self.taken = end;
        if is_taken {
            self.messages.pop_front();
            self.taken = 0;
        }
        Some(shown)
    }
}
