//! The log of a replica: its latest deltas, encoded once for all links.

mod copy;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use smallvec::SmallVec;

pub use self::copy::LogCopy;
use super::PortableDelta;
use super::budget::{LogBudget, Share};
use crate::causality::{Dot, Version};
use crate::codec::name_table::{Directory, NameTable, Numbers};
use crate::codec::{Columns, Input, Kind, Limits, Output};
use crate::kernel::{Change, Delta};

/// The latest deltas of a replica, in the order in which it has applied them, to send to peers that
/// lack them.
///
/// ```text
/// entries   [ events | bytes | names ] [ events | bytes | names ] ...     numbered from `first` on
/// name_table    number -> replica id, for all of them
/// ```
///
/// A delta is encoded once, when it is appended, and all links send the same bytes. For a single
/// event only its change is stored: its dot is in `events`, and is usually left out because the
/// event follows the one before. The order agrees with causality, so a peer that receives a part of
/// the log from the beginning on, and has everything before it, has no event without those that it
/// depends on.
#[derive(Debug)]
pub(crate) struct Log<D> {
    entries: VecDeque<Entry>,
    /// The number of the first entry.
    first: u64,
    /// The events in the log.
    events: Version,
    /// The [coalesced](super::coalescing) deltas, which become the next entry.
    pub(super) coalesced: Option<D>,
    /// The bytes of the entries, and the bytes and events of all that were ever appended.
    bytes: u64,
    appended_bytes: u64,
    appended_events: u64,
    bounds: LogBounds,
    /// The entries before this number are stored. Links may send them, and they may be removed.
    stored: u64,
    /// The number after the last entry that links may send.
    sendable_end: u64,
    /// The number after the last entry that this replica has written itself.
    own_end: u64,
    name_table: NameTable,
    /// The buffer in which deltas are encoded.
    spare: Vec<u8>,
    /// The part of a budget that it shares with other logs.
    share: Option<Share>,
    /// Encodes a delta; `None` while the log is off. It is a pointer so that a replica also works
    /// for data without a codec, which no link can carry.
    encode: Option<Encode<D>>,
}

type Encode<D> = fn(&mut Log<D>, &D) -> (Entry, u32);

/// The maximum capacity of the buffer, in bytes, that is kept for the next delta.
const MAX_SPARE: usize = 1 << 14;

/// The number of entries for which room is kept after a long log has become short.
const MIN_CAPACITY: usize = 1 << 10;
/// The same for a log that shares a budget, perhaps with thousands.
const MIN_SHARED_CAPACITY: usize = 16;
/// The length up to which a log is moved for that. Moving tens of thousands of entries is a pause.
const MAX_MOVED: usize = 1 << 12;

/// The maximum size of a delta that compaction decodes, since that takes as much memory again.
const MAX_COMPACTED_BYTES: usize = 1 << 20;

/// An encoded delta.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) events: Version,
    /// A write of a few bytes is stored inline. That takes no more memory, and there are many such
    /// writes.
    pub(crate) bytes: SmallVec<u8, 32>,
    /// True if the bytes are the change of a single event, and not a whole delta.
    is_event: bool,
    /// True if peers must apply it together with the entry before.
    pub(crate) is_combined: bool,
    /// The numbers of the name table that the bytes and the event's dot use.
    pub(crate) names: Numbers,
}

impl Entry {
    /// Returns true if it fits into a message of about `max_bytes` bytes that has `len` so far. A
    /// delta that takes several frames is a message of its own, which links share.
    #[inline]
    pub(crate) fn fits(&self, len: usize, max_bytes: usize) -> bool {
        len == 0 || self.is_combined || len < max_bytes && self.bytes.len() <= max_bytes
    }

    /// Returns the number of events.
    #[inline]
    pub(crate) fn count(&self) -> u64 {
        if self.is_event { 1 } else { u64::try_from(self.events.dot_count()).unwrap_or(u64::MAX) }
    }

    /// Returns the event if the bytes are its change, and not a whole delta.
    #[inline]
    pub(crate) fn event(&self) -> Option<Dot> {
        if self.is_event { self.events.only() } else { None }
    }

    /// Decodes the delta.
    fn read<D: PortableDelta>(&self, directory: &mut Directory) -> D {
        // The delta was in memory before, and it may have arrived in more bytes than it has here.
        let limits = Limits { memory: u64::MAX, ..Limits::default() };
        let mut input = Input::within(&self.bytes, &limits, directory);
        let delta = match self.event() {
            Some(dot) => D::read_event(dot, &mut input),
            None => D::read_part(&mut input),
        };
        delta.expect("a delta that was written here can be read")
    }
}

/// The bounds of the log of a [`Replica`](super::Replica). Peers that lack older deltas reconcile
/// states. Deltas that must be [stored](super::Replica::stored) and are not yet stay in the log,
/// beyond the bounds if need be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogBounds {
    /// The maximum number of deltas.
    pub entries: usize,
    /// The maximum number of bytes, as the deltas are sent.
    pub bytes: u64,
}

impl Default for LogBounds {
    fn default() -> Self {
        LogBounds { entries: 100_000, bytes: 16 << 20 }
    }
}

impl<D> Default for Log<D> {
    /// Returns a log that is off.
    fn default() -> Self {
        Log {
            entries: VecDeque::new(),
            first: 0,
            events: Version::new(),
            coalesced: None,
            bytes: 0,
            appended_bytes: 0,
            appended_events: 0,
            bounds: LogBounds::default(),
            stored: u64::MAX,
            sendable_end: 0,
            own_end: 0,
            name_table: NameTable::default(),
            spare: Vec::new(),
            share: None,
            encode: None,
        }
    }
}

impl<D: PortableDelta> Log<D> {
    pub(crate) fn turn_on(&mut self) {
        self.encode = Some(Log::prepare);
    }

    /// Encodes a delta and its number of nested levels.
    pub(crate) fn prepare(&mut self, delta: &D) -> (Entry, u32) {
        let mut out = Output::within(core::mem::take(&mut self.spare), &mut self.name_table);
        let event = delta.events().only().filter(|_| delta.kind() == Kind::Event);
        if let Some(dot) = event {
            // The dot itself is written when the event is sent, unless it can be left out there.
            out.will_name(dot.replica());
            delta.write_event(&mut out);
        } else {
            delta.write_part(&mut out);
        }
        let (names, depth) = (out.used(), out.deepest());
        let mut bytes = out.finish();
        let bytes = if bytes.capacity() <= MAX_SPARE {
            // The buffer is reused, so the entry gets a copy of exactly the right size.
            let copy = SmallVec::from(&bytes[..]);
            bytes.clear();
            self.spare = bytes;
            copy
        } else {
            bytes.shrink_to_fit();
            SmallVec::from_vec(bytes)
        };
        (
            Entry {
                events: delta.events().clone(),
                bytes,
                is_event: event.is_some(),
                is_combined: false,
                names,
            },
            depth,
        )
    }

    /// Decodes a delta.
    pub(crate) fn read(&self, entry: &Entry) -> D {
        entry.read(&mut self.name_table.directory(&entry.names))
    }

    /// Returns the events that a peer at version `seen` lacks, as one delta.
    pub(crate) fn since(&self, seen: &Version) -> D {
        let mut new_events = D::default();
        for entry in self.tail(seen).filter(|entry| !seen.covers(&entry.events)) {
            new_events.join(unseen(self.read(entry), seen));
        }
        self.coalesced.iter().for_each(|delta| _ = new_events.join(delta.without(seen)));
        new_events
    }

    /// Returns the entries from the first one on that a peer at version `seen` lacks.
    fn tail(&self, seen: &Version) -> impl Iterator<Item = &Entry> + use<'_, D> {
        // Most peers lack only the end of the log, so the search for the first entry starts there.
        let (mut missing, mut first) = (self.events.difference(seen), self.entries.len());
        while !missing.is_empty() && first > 0 {
            first -= 1;
            missing.subtract(&self.entries[first].events);
        }
        self.entries.range(first..)
    }
}

/// Returns the part of a delta that a peer lacks. Few peers have a part of one, so only then is it taken apart.
fn unseen<D: PortableDelta>(delta: D, seen: &Version) -> D {
    if seen.intersects(delta.events()) { delta.without(seen) } else { delta }
}

impl<S: Columns> Log<Delta<S>> {
    /// Drops the values of the entries from a number on that later ones have killed. They must be
    /// combined. Each keeps its events and its kills, so peers converge however much they have already.
    pub(crate) fn compact_from(&mut self, number: u64) {
        let first = usize::try_from(number.saturating_sub(self.first)).unwrap_or(usize::MAX);
        let mut killed = Version::new();
        for at in (first..self.entries.len()).rev() {
            let entry = &self.entries[at];
            if entry.bytes.len() > MAX_COMPACTED_BYTES {
                continue;
            }
            let (mut delta, len, is_combined) = (self.read(entry), entry.bytes.len(), entry.is_combined);
            if killed.intersects(&delta.events) {
                delta.change.drop_facts(&killed);
                killed.subtract(&delta.events);
                let (entry, _) = self.prepare(&delta);
                self.bytes = self.bytes + entry.bytes.len() as u64 - len as u64;
                self.appended_bytes = self.appended_bytes + entry.bytes.len() as u64 - len as u64;
                self.entries[at] = Entry { is_combined, ..entry };
            }
            delta.change.visit(&mut |step| killed.extend(step.kills.iter().copied()));
        }
        self.trim();
    }
}

impl<D> Log<D> {
    /// Returns an empty log that is as this one was at first.
    pub(crate) fn new_like(&self) -> Self {
        // If the application stores its replicas, nothing of the new one is stored yet.
        let stored = if self.stored == u64::MAX { u64::MAX } else { 0 };
        let share = self.share.as_ref().map(|share| Share::of(share.budget()));
        Log { bounds: self.bounds, encode: self.encode, stored, share, ..Log::default() }
    }

    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.encode.is_some()
    }

    /// Encodes a delta, to be [pushed](Self::push) if it is applied. Also returns its number of
    /// nested levels. Returns `None` if the log is off.
    #[inline]
    pub(crate) fn encode(&mut self, delta: &D) -> Option<(Entry, u32)> {
        self.encode.map(|encode| encode(self, delta))
    }

    /// Removes the names that were given for deltas that were then refused. There were `names`
    /// before.
    pub(crate) fn refused(&mut self, names: usize) {
        self.name_table.truncate(names);
    }

    /// Appends a delta. All its events must be new.
    pub(crate) fn push(&mut self, entry: Entry) {
        debug_assert!(!self.events.intersects(&entry.events), "a logged delta has only new events");
        self.events.union(&entry.events);
        self.bytes += entry.bytes.len() as u64;
        self.appended_bytes += entry.bytes.len() as u64;
        self.appended_events = self.appended_events.saturating_add(entry.count());
        self.entries.push_back(entry);
        // Links must not send events that a crash could lose here.
        self.sendable_end = self.span().1.min(self.stored);
        self.trim();
    }

    /// Appends a delta that this replica has written.
    #[inline]
    pub(crate) fn push_own(&mut self, entry: Entry) {
        self.push(entry);
        self.own_end = self.span().1;
    }

    /// Combines the entries from a number on.
    pub(crate) fn combine_from(&mut self, number: u64) {
        let later = usize::try_from((number + 1).saturating_sub(self.first)).unwrap_or(usize::MAX);
        self.entries.range_mut(later.min(self.entries.len())..).for_each(|entry| entry.is_combined = true);
    }

    pub(crate) fn set_bounds(&mut self, bounds: LogBounds) {
        self.bounds = bounds;
        self.trim();
    }

    /// Uses a part of a budget from now on.
    pub(crate) fn share(&mut self, budget: &LogBudget) {
        self.share = Some(Share::of(budget));
        self.trim();
    }

    fn trim(&mut self) {
        if let Some(share) = &mut self.share {
            share.set(self.entries.len(), self.bytes);
        }
        // Deltas that are not stored stay, because the next record needs them.
        while self.is_too_long()
            && self.first < self.stored
            && let Some(entry) = self.entries.pop_front()
        {
            self.forget(&entry);
            // Each log that has been the busy one would keep room for the whole budget.
            if self.share.is_some()
                && self.entries.capacity() / 4 > self.entries.len().max(MIN_SHARED_CAPACITY)
            {
                self.entries.shrink_to(2 * self.entries.len());
            }
        }
    }

    fn is_too_long(&self) -> bool {
        self.entries.len() > self.bounds.entries
            || self.bytes > self.bounds.bytes
            || self.share.as_ref().is_some_and(Share::is_exceeded)
    }

    /// Removes up to `max` of the oldest deltas, as long as all their events are in `known`.
    pub(crate) fn drop_known(&mut self, known: &Version, max: u64) {
        // The length before the removal is the most that was needed since the last one.
        let needed =
            self.entries.len().max(if self.share.is_some() { MIN_SHARED_CAPACITY } else { MIN_CAPACITY });
        if needed <= MAX_MOVED && self.entries.capacity() / 4 > needed {
            self.entries.shrink_to(2 * needed);
        }
        // The next record needs the deltas that are not stored.
        let end = self.stored.min(self.first.saturating_add(max));
        while self.first < end
            && let Some(entry) = self.entries.pop_front_if(|entry| known.covers(&entry.events))
        {
            self.forget(&entry);
        }
        // Each of many logs would keep the room for its longest backlog.
        if self.share.is_some() && self.entries.is_empty() {
            self.entries.shrink_to(MIN_SHARED_CAPACITY);
        }
    }

    fn forget(&mut self, entry: &Entry) {
        self.first += 1;
        self.bytes -= entry.bytes.len() as u64;
        self.events.subtract(&entry.events);
        // Other logs may use the room at once.
        if let Some(share) = &mut self.share {
            share.set(self.entries.len(), self.bytes);
        }
    }

    pub(crate) fn events(&self) -> &Version {
        &self.events
    }

    pub(crate) fn name_table(&mut self) -> &mut NameTable {
        &mut self.name_table
    }

    /// Returns the number of the first entry, and the one after the last.
    pub(crate) fn span(&self) -> (u64, u64) {
        (self.first, self.first + self.entries.len() as u64)
    }

    pub(crate) fn get(&self, number: u64) -> Option<&Entry> {
        let at = number.checked_sub(self.first)?;
        self.entries.get(usize::try_from(at).ok()?)
    }

    /// Returns the number after the last entry that links may send.
    #[inline]
    pub(crate) fn sendable_end(&self) -> u64 {
        self.sendable_end
    }

    /// Returns the same for a link that holds back the deltas of other replicas from a number on.
    #[inline]
    pub(crate) fn sendable_end_holding(&self, held: u64) -> u64 {
        // A delta that leaves the log unsent would cause a reconciliation.
        let is_half_full =
            || self.entries.len() > self.bounds.entries / 2 || self.bytes > self.bounds.bytes / 2;
        if held >= self.sendable_end || is_half_full() {
            return self.sendable_end;
        }
        // An own delta may depend on all earlier ones.
        self.sendable_end.min(held.max(self.own_end))
    }

    /// Returns an entry, and the name table for it.
    #[inline]
    pub(crate) fn get_with_name_table(&mut self, number: u64) -> Option<(&Entry, &mut NameTable)> {
        let at = number.checked_sub(self.first)?;
        Some((self.entries.get(usize::try_from(at).ok()?)?, &mut self.name_table))
    }

    /// Records that the entries before a number are stored.
    pub(crate) fn stored(&mut self, number: u64) {
        self.stored = number;
        self.sendable_end = self.span().1.min(number);
        self.trim();
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn appended_bytes(&self) -> u64 {
        self.appended_bytes
    }

    pub(crate) fn appended_events(&self) -> u64 {
        self.appended_events
    }

    /// Returns true if some deltas wait to become an entry.
    #[inline]
    pub(crate) fn has_coalesced(&self) -> bool {
        self.coalesced.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Delta, OrSet, Replica, ReplicaId};

    type Set = OrSet<u64>;

    fn log(bounds: LogBounds, deltas: u64) -> (Log<Delta<Set>>, Vec<u64>) {
        let (mut log, mut sizes) = (Log::default(), Vec::new());
        log.set_bounds(bounds);
        let mut writer = Replica::<Set>::with_id(ReplicaId::from_u128(1));
        for n in 0..deltas {
            let delta = writer.edit_at(0, |set| set.insert(n)).delta;
            let (entry, _) = log.prepare(&delta);
            sizes.push(entry.bytes.len() as u64);
            log.push(entry);
        }
        (log, sizes)
    }

    fn events(first: u64, last: u64) -> Version {
        let mut version = Version::new();
        version.insert_run(ReplicaId::from_u128(1), first, last);
        version
    }

    #[test]
    fn a_log_keeps_as_many_deltas_as_its_bounds_allow() {
        let (mut all, sizes) = log(LogBounds::default(), 5);
        assert_eq!((all.len(), all.span(), all.bytes()), (5, (0, 5), sizes.iter().sum()));
        let last_two: u64 = sizes[3..].iter().sum();
        for bounds in [LogBounds { entries: 2, bytes: 1 << 20 }, LogBounds { entries: 100, bytes: last_two }]
        {
            let (log, _) = log(bounds, 5);
            assert_eq!(
                (log.len(), log.span(), log.bytes(), log.events()),
                (2, (3, 5), last_two, &events(4, 5))
            );
        }
        all.set_bounds(LogBounds { entries: 100, bytes: last_two - 1 });
        assert_eq!((all.len(), all.span()), (1, (4, 5)));
        all.set_bounds(LogBounds { entries: 0, bytes: 0 });
        assert_eq!((all.len(), all.span(), all.bytes()), (0, (5, 5), 0));
    }

    #[test]
    fn a_log_that_stays_short_returns_its_memory() {
        let (mut log, _) = log(LogBounds::default(), 20_000);
        let capacities = [(); 2].map(|()| {
            log.drop_known(&events(1, 20_000), u64::MAX);
            log.entries.capacity()
        });
        assert!(capacities[0] >= 20_000 && capacities[1] <= 4 * MIN_CAPACITY, "{capacities:?}");
    }

    #[test]
    fn a_log_with_a_budget_returns_its_memory_once_it_is_empty() {
        let (mut log, _) = log(LogBounds::default(), 2_000);
        log.share(&LogBudget::new(usize::MAX));
        log.drop_known(&events(1, 2_000), u64::MAX);
        assert!(log.entries.capacity() <= 2 * MIN_SHARED_CAPACITY, "{}", log.entries.capacity());
    }

    #[test]
    fn deltas_that_all_have_are_forgotten_from_the_first_on() {
        let (mut log, sizes) = log(LogBounds::default(), 5);
        log.drop_known(&events(2, 4), u64::MAX);
        assert_eq!(log.len(), 5, "somebody lacks the first");
        log.drop_known(&events(1, 3), u64::MAX);
        assert_eq!((log.len(), log.span(), log.bytes()), (2, (3, 5), sizes[3] + sizes[4]));
        assert_eq!(log.appended_bytes(), sizes.iter().sum::<u64>());
        assert!(log.get(2).is_none() && log.get(5).is_none());
        assert_eq!(log.get(3).map(|entry| &entry.events), Some(&events(4, 4)));
        assert_eq!(log.since(&events(1, 4)).events(), &events(5, 5));
        log.drop_known(&events(1, 5), u64::MAX);
        assert_eq!((log.len(), log.span()), (0, (5, 5)));
    }

    #[test]
    fn a_refused_delta_leaves_no_names_and_a_small_buffer_is_kept() {
        let (mut log, _) = log(LogBounds::default(), 1);
        let names = log.name_table().len();
        let mut other = Replica::<Set>::with_id(ReplicaId::from_u128(2));
        let (entry, _) = log.prepare(&other.edit_at(0, |set| set.extend(0..3)).delta);
        assert!(entry.count() == 3 && log.name_table().len() > names);
        log.refused(names);
        assert_eq!(log.name_table().len(), names);
        assert!((1..=MAX_SPARE).contains(&log.spare.capacity()));
        let (entry, _) = log.prepare(&other.edit_at(0, |set| set.extend((0..10_000).map(|n| n << 40))).delta);
        assert!(entry.bytes.len() > MAX_SPARE && log.spare.capacity() <= MAX_SPARE);
    }
}
