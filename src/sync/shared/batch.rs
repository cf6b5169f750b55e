//! The message with the next events of the log, which all links at one position share.

use alloc::vec::Vec;

use crate::causality::{Dot, Version};
use crate::codec::name_table::{NameTable, Numbers};
use crate::replica::PortableDelta;
use crate::replica::log::{Entry, Log};
use crate::sync::message::{AND, put_event, put_events, put_next};

/// The maximum capacity of the buffer, in bytes, that is kept for the next message.
const MAX_SPARE: usize = 1 << 14;

/// The message for a peer that has everything before a position in the log. It is built once for
/// all links at this position.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    /// The number of the first visited entry of the log, and the one after the last.
    first: u64,
    pub(crate) end: u64,
    /// The requested length, which the last delta may exceed.
    max_bytes: usize,
    pub(crate) bytes: Vec<u8>,
    pub(crate) events: Version,
    /// The number of events, and of the deltas that contain them.
    pub(crate) count: u64,
    pub(crate) deltas: u64,
    /// The numbers of the name table that the bytes use.
    pub(crate) names: Numbers,
    /// The last event, if it was written on its own: the next one of its replica then needs no dot.
    pub(crate) last: Option<Dot>,
}

impl Batch {
    /// Creates an empty message that follows an event.
    pub(crate) fn after(last: Option<Dot>) -> Self {
        Batch { last, ..Batch::default() }
    }

    /// Builds a message of about `max_bytes` bytes from an entry of the log on, unless it exists
    /// already.
    #[inline]
    pub(crate) fn get_or_build<D: PortableDelta>(
        &mut self,
        log: &mut Log<D>,
        first: u64,
        max_bytes: usize,
    ) -> &mut Batch {
        // The last message still serves if nothing was appended since that fits into it.
        let is_all = self.end >= log.sendable_end()
            || log.get(self.end).is_none_or(|next| !next.fits(self.bytes.len(), max_bytes));
        if self.first != first || self.max_bytes != max_bytes || !is_all {
            self.build(log, first, max_bytes);
        }
        self
    }

    fn build<D: PortableDelta>(&mut self, log: &mut Log<D>, first: u64, max_bytes: usize) {
        self.bytes.clear();
        // One long message must not keep its memory for as long as the replica lives.
        self.bytes.shrink_to(MAX_SPARE);
        (self.first, self.end, self.max_bytes, self.count, self.deltas) = (first, first, max_bytes, 0, 0);
        self.last = None;
        // Deltas that are not durable yet must not be sent: a crash could lose them here.
        while self.end < log.sendable_end()
            && let Some((entry, name_table)) = log.get_with_name_table(self.end)
            && entry.fits(self.bytes.len(), max_bytes)
        {
            self.add(entry, name_table);
            self.end += 1;
        }
    }

    /// Returns the bytes. Long ones are moved out and built again for the next link, so they do not stay
    /// in memory after they were sent.
    pub(crate) fn take_bytes(&mut self) -> Vec<u8> {
        if self.bytes.len() <= self.max_bytes.saturating_mul(2) {
            return self.bytes.clone();
        }
        self.max_bytes = 0;
        core::mem::take(&mut self.bytes)
    }

    /// Adds a delta.
    pub(crate) fn add(&mut self, entry: &Entry, name_table: &mut NameTable) {
        let (event, is_combined) = (entry.event(), entry.is_combined && self.deltas > 0);
        if is_combined {
            self.bytes.push(AND);
        }
        match event {
            Some(_) if self.last.and_then(Dot::next) == event => put_next(&entry.bytes, &mut self.bytes),
            Some(dot) => put_event(dot, &entry.bytes, name_table, &mut self.bytes),
            None => put_events(&entry.bytes, &mut self.bytes),
        }
        self.last = event;
        if self.deltas == 0 {
            self.events.clone_from(&entry.events);
            self.names.clone_from(&entry.names);
        } else {
            self.events.union(&entry.events);
        }
        self.count += entry.count();
        self.deltas += u64::from(!is_combined);
        if !entry.names.iter().all(|name| self.names.binary_search(name).is_ok()) {
            self.names.extend(entry.names.iter().copied());
            self.names.sort_unstable();
            self.names.dedup();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::{Counter, Delta, Replica, ReplicaId};

    type Counts = Replica<Counter>;

    fn add(log: &mut Log<Delta<Counter>>, writer: &mut Counts) {
        let (entry, _) = log.prepare(&writer.edit_at(0, |count| count.add(1)).delta);
        log.push(entry);
    }

    #[test]
    fn a_message_is_built_anew_for_another_place_or_length_or_more_events() {
        let (mut log, mut batch) = (Log::default(), Batch::default());
        let [mut one, mut two] = [1, 2].map(|n| Counts::with_id(ReplicaId::from_u128(n)));
        (0..4).for_each(|_| add(&mut log, &mut one));
        let mut get = |log: &mut Log<_>, first, max_bytes| {
            let batch = batch.get_or_build(log, first, max_bytes);
            assert_eq!(u128::from(batch.count), batch.events.dot_count());
            (batch.deltas, batch.end, batch.bytes.len())
        };
        let (deltas, end, len) = get(&mut log, 0, 1_000);
        assert_eq!((deltas, end), (4, 4));
        assert_eq!(get(&mut log, 0, 1_000), (4, 4, len));
        add(&mut log, &mut one);
        let (deltas, end, len) = get(&mut log, 0, 1_000);
        assert_eq!((deltas, end), (5, 5));
        let (deltas, end, one_event) = get(&mut log, 0, 1);
        assert_eq!((deltas, end), (1, 1));
        assert!(len < 5 * one_event, "the next events of a replica have no dots");
        add(&mut log, &mut one);
        add(&mut log, &mut two);
        assert_eq!(get(&mut log, 0, 1_000).0, 7);
        assert_eq!(get(&mut log, 5, 1_000).0, 2);
        assert_eq!(get(&mut log, 0, 1_000).1, 7);
    }

    #[test]
    fn a_long_message_is_not_kept_and_the_next_link_gets_the_same() {
        let (mut log, mut batch) = (Log::default(), Batch::default());
        add(&mut log, &mut Counts::with_id(ReplicaId::from_u128(1)));
        let first = batch.get_or_build(&mut log, 0, 1).take_bytes();
        assert!(!first.is_empty() && batch.bytes.capacity() == 0);
        assert_eq!(batch.get_or_build(&mut log, 0, 1).take_bytes(), first);
    }
}
