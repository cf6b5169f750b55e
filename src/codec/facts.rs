//! Dots in columns: the replica, with the number of its dots in a row; and each counter as the
//! difference to the previous one of that replica, starting from its first event. The counters of
//! a long column are [bit-packed](bit_packing) instead, ordered by their replicas.

use alloc::rc::Rc;
use alloc::vec::Vec;

use super::bit_packing::{self, MIN_WIDTH};
use super::{BLOCK, DecodeError, DecodeErrorKind, Few, Input, Output, few};
use crate::causality::{Counters, Dot, Names, ReplicaId, Tag, Version};

/// The output for facts, and the numbers of the replicas in it.
#[derive(Debug)]
pub struct FactWriter<'a, 'o> {
    pub(crate) out: &'a mut Output<'o>,
    /// Sorted; a replica is written as its index.
    table: &'a [ReplicaId],
    /// The last counter written, by index.
    last: Few<u64>,
    /// The index by slot of the state that is written.
    places: Few<u32>,
    names: &'a Names,
    /// The names of `table`, once a sequence needs them. A record may have any number of these.
    sorted: Option<Rc<Names>>,
}

impl<'a, 'o> FactWriter<'a, 'o> {
    pub(super) fn new(
        out: &'a mut Output<'o>,
        table: &'a [ReplicaId],
        events: &Version,
        names: &'a Names,
    ) -> Self {
        // A replica that is not in the table has no facts here, so its index is never used.
        let place = |id: &ReplicaId| table.binary_search(id).map_or(u32::MAX, place);
        let places = few(names.ids().iter().map(place));
        // The first dot of each replica is written relative to its first event.
        let last = few(table.iter().map(|id| events.of(*id).first() - 1));
        FactWriter { out, table, last, places, names, sorted: None }
    }

    /// Returns the names of the state that is written; none for a change.
    pub(super) fn names(&self) -> &'a Names {
        self.names
    }

    /// Returns true if a dot of this replica can be written.
    pub(super) fn knows(&self, dot: Dot) -> bool {
        self.table.binary_search(&dot.replica()).is_ok()
    }

    /// Returns the names of the replicas as they are written.
    pub(super) fn table(&mut self) -> Rc<Names> {
        Rc::clone(self.sorted.get_or_insert_with(|| Names::sorted(self.table.to_vec()).into()))
    }

    /// Writes runs of consecutive dots: the first ones, and the lengths.
    pub(super) fn runs(&mut self, all: impl ExactSizeIterator<Item = (Dot, u64)> + Clone) {
        let dots: Few<(u32, u64)> = super::few(all.clone().map(|(first, _)| self.dot(first)));
        runs(dots.iter().map(|(place, _)| u64::from(*place)), self.out);
        runs(all.clone().map(|(_, len)| len), self.out);
        for ((place, counter), (_, len)) in dots.into_iter().zip(all) {
            let last = &mut self.last[place as usize];
            self.out.signed(counter.cast_signed() - last.cast_signed() - 1);
            *last = counter + (len - 1);
        }
    }

    /// Returns the written form of a tag of the state.
    #[inline]
    pub(super) fn tag(&self, tag: Tag) -> (u32, u64) {
        (self.places[tag.slot() as usize], tag.counter())
    }

    /// Returns the written form of a dot.
    pub(super) fn dot(&self, dot: Dot) -> (u32, u64) {
        (self.table.binary_search(&dot.replica()).map_or(u32::MAX, place), dot.counter())
    }

    pub(super) fn dots(&mut self, dots: &[(u32, u64)]) {
        runs(dots.iter().map(|(place, _)| u64::from(*place)), self.out);
        let last = &mut self.last[..];
        if self.out.packs(dots.iter()) {
            let order = by_replica(dots.iter().map(|(place, _)| *place));
            let counters: Vec<i64> = order.into_iter().map(|(_, at)| dots[at].1.cast_signed()).collect();
            dots.iter().for_each(|(place, counter)| last[*place as usize] = *counter);
            return bit_packing::write(&counters, MIN_WIDTH, self.out);
        }
        for (place, counter) in dots {
            let last = &mut last[*place as usize];
            self.out.signed(counter.cast_signed() - last.cast_signed() - 1);
            *last = *counter;
        }
    }
}

/// Returns the replicas of a long column with their positions, in the order in which the counters are written.
fn by_replica(replicas: impl Iterator<Item = u32>) -> Vec<(u32, usize)> {
    let mut order: Vec<_> = replicas.zip(0..).collect();
    order.sort_unstable();
    order
}

/// Reads the counters of a long column, and returns them in the order of its dots.
fn read_counters(replicas: &[u32], input: &mut Input<'_>) -> Result<Vec<u64>, DecodeError> {
    let (packed, mut counters) =
        (bit_packing::read(replicas.len(), MIN_WIDTH, input)?, alloc::vec![0; replicas.len()]);
    for ((_, at), counter) in by_replica(replicas.iter().copied()).into_iter().zip(packed) {
        counters[at] = counter.cast_unsigned();
    }
    Ok(counters)
}

fn place(at: usize) -> u32 {
    u32::try_from(at).unwrap_or(u32::MAX)
}

/// Writes numbers, each with the number of its repetitions, unless it must be the last one. The
/// reader must know their number.
pub(super) fn runs(numbers: impl ExactSizeIterator<Item = u64>, out: &mut Output<'_>) {
    let mut left = numbers.len();
    // Most columns of a small delta have one number.
    if left == 1 {
        return numbers.for_each(|number| out.number(number));
    }
    let mut numbers = numbers.peekable();
    while let Some(number) = numbers.next() {
        let mut again = 0;
        while numbers.next_if_eq(&number).is_some() {
            again += 1;
        }
        out.number(number);
        // After the last number there is no room for repetitions, so their number is left out.
        if left > 1 {
            out.count(again);
        }
        left -= 1 + again;
    }
}

/// Reads numbers that were written by [`runs`].
pub(super) fn read_runs<T: TryFrom<u128> + PartialEq + Copy>(
    n: usize,
    input: &mut Input<'_>,
) -> Result<Few<T>, DecodeError> {
    let mut numbers: Few<T> = Few::new();
    while numbers.len() < n {
        let number: T = input.number()?;
        // Equal numbers in a row are written as one, so this would be a second form.
        input.check(numbers.last() != Some(&number), DecodeErrorKind::Number)?;
        let left = n - numbers.len();
        let again = if left > 1 { input.number()? } else { 0 };
        input.check(again < left, DecodeErrorKind::Number)?;
        numbers.push(number);
        // These bytes may stand for as many numbers as a block has, and for no more.
        if again > 0 {
            numbers.resize(numbers.len() + again, number);
        }
    }
    Ok(numbers)
}

/// The input of facts.
#[derive(Debug)]
pub struct FactReader<'a, 'i> {
    pub(crate) input: &'a mut Input<'i>,
    places: Few<Place<'a>>,
    /// All events so far, so that none occurs twice.
    met: Few<Tag>,
    /// The same for runs of events.
    met_runs: Few<(Tag, u64)>,
    /// The runs of elements that a state has deleted, and has not seen whole.
    pub(super) early: Few<(Dot, u64)>,
    /// The names of the state, once a sequence needs them.
    names: Option<Rc<Names>>,
}

/// The data about a replica while facts are read.
#[derive(Debug)]
struct Place<'a> {
    id: ReplicaId,
    /// The events that may occur.
    seen: Counters<'a>,
    /// The last counter read.
    last: u64,
    /// True if an event of it occurred.
    is_named: bool,
}

impl<'a, 'i> FactReader<'a, 'i> {
    pub(super) fn new(input: &'a mut Input<'i>, table: &[ReplicaId], seen: &'a Version) -> Self {
        let place = |id: &ReplicaId| {
            let seen = seen.of(*id);
            Place { id: *id, seen, last: seen.first() - 1, is_named: false }
        };
        let places = few(table.iter().map(place));
        FactReader { input, places, met: Few::new(), met_runs: Few::new(), early: Few::new(), names: None }
    }

    /// Reads `n` dots of any kind.
    pub(super) fn dots(&mut self, n: usize) -> Result<Few<Tag>, DecodeError> {
        debug_assert!(n <= BLOCK);
        let (input, places) = (&mut *self.input, &mut self.places[..]);
        let replicas: Few<u32> = read_runs(n, input)?;
        let packed = if input.is_packed(n) { read_counters(&replicas, input)? } else { Vec::new() };
        let mut tags = Few::with_capacity(n);
        for (at, replica) in replicas.iter().enumerate() {
            let place = input.ok(places.get_mut(*replica as usize), DecodeErrorKind::Replica)?;
            let counter = match packed.get(at) {
                Some(counter) => Some(*counter),
                None => (place.last + 1).checked_add_signed(input.signed()?),
            };
            let counter = counter.filter(|n| (1..=Dot::MAX_COUNTER).contains(n));
            place.last = input.ok(counter, DecodeErrorKind::Number)?;
            // A replica in the table that is never named would be a second form.
            place.is_named = true;
            tags.push(Tag::new(*replica, place.last));
        }
        Ok(tags)
    }

    /// Reads `n` events, all of which must have been seen.
    pub(super) fn events(&mut self, n: usize) -> Result<Few<Tag>, DecodeError> {
        let tags = self.dots(n)?;
        let is_seen = |tag: &Tag| self.places[tag.slot() as usize].seen.contains(tag.counter());
        self.input.check(tags.iter().all(is_seen), DecodeErrorKind::NotSeen)?;
        // Duplicates can be detected only once all events are read: see `finish`.
        self.met.extend_from_slice_copy(&tags);
        Ok(tags)
    }

    /// Reads runs of dots of any kind.
    pub(super) fn any_runs(&mut self, n: usize) -> Result<Few<(Dot, u64)>, DecodeError> {
        let replicas: Few<u32> = read_runs(n, self.input)?;
        let lengths: Few<u64> = read_runs(n, self.input)?;
        let mut all = Few::with_capacity(n);
        for (replica, len) in replicas.iter().zip(&lengths) {
            let place = self.input.ok(self.places.get_mut(*replica as usize), DecodeErrorKind::Replica)?;
            let counter =
                (place.last + 1).checked_add_signed(self.input.signed()?).filter(|counter| *counter > 0);
            let last = counter.and_then(|counter| counter.checked_add(len.checked_sub(1)?));
            place.last =
                self.input.ok(last.filter(|last| *last <= Dot::MAX_COUNTER), DecodeErrorKind::Number)?;
            place.is_named = true;
            all.push((Dot::trusted(place.id, place.last - (len - 1)), *len));
        }
        Ok(all)
    }

    /// Reads runs of events, all of which must have been seen.
    pub(super) fn runs(&mut self, n: usize) -> Result<Few<(Dot, u64)>, DecodeError> {
        let all = self.any_runs(n)?;
        for (first, len) in &all {
            self.claim(self.input.ok(self.tag(*first), DecodeErrorKind::Replica)?, *len)?;
        }
        Ok(all)
    }

    /// Checks that a run of events was seen, and records that it has occurred.
    #[inline]
    pub(super) fn claim(&mut self, first: Tag, len: u64) -> Result<(), DecodeError> {
        self.input.check(self.has_seen(first, len), DecodeErrorKind::NotSeen)?;
        match self.met_runs.last_mut() {
            Some((last, before)) if last.bits() + *before == first.bits() => *before += len,
            _ => self.met_runs.push((first, len)),
        }
        Ok(())
    }

    /// Records that a state has deleted a run of elements.
    pub(super) fn note_victims(&mut self, first: Tag, len: u64) {
        if !self.has_seen(first, len) {
            self.early.push((self.full(first), len));
        }
    }

    fn has_seen(&self, first: Tag, len: u64) -> bool {
        self.places[first.slot() as usize].seen.has_run(first.counter(), first.counter() + (len - 1))
    }

    /// Returns the tag of a dot in the state that is read.
    pub(super) fn tag(&self, dot: Dot) -> Option<Tag> {
        let at = self.places.binary_search_by_key(&dot.replica(), |place| place.id).ok()?;
        Some(Tag::new(place(at), dot.counter()))
    }

    /// Returns the names of the state that is read.
    pub(super) fn names(&mut self) -> Rc<Names> {
        let names = || Names::sorted(self.places.iter().map(|place| place.id).collect()).into();
        Rc::clone(self.names.get_or_insert_with(names))
    }

    /// Returns true if a dot of this replica can be read.
    pub(super) fn knows(&self, dot: Dot) -> bool {
        self.tag(dot).is_some()
    }

    pub(super) fn full(&self, tag: Tag) -> Dot {
        Dot::trusted(self.places[tag.slot() as usize].id, tag.counter())
    }

    /// Checks that no event occurred twice. Returns the replicas without events.
    pub(super) fn finish(mut self) -> Result<Few<ReplicaId>, DecodeError> {
        let is_each_once = self.is_each_once() && self.is_each_run_apart();
        self.input.check(is_each_once, DecodeErrorKind::Twice)?;
        Ok(self.places.iter().filter(|place| !place.is_named).map(|place| place.id).collect())
    }

    /// Returns true if no event of a run occurs twice.
    fn is_each_run_apart(&mut self) -> bool {
        if self.met_runs.is_empty() {
            return true;
        }
        self.met_runs.extend(self.met.iter().map(|tag| (*tag, 1)));
        self.met_runs.sort_unstable();
        // After sorting, an overlap can only be with the next run.
        let is_apart = |pair: &[(Tag, u64)]| {
            let [(a, len), (b, _)] = pair else { return true };
            a.slot() != b.slot() || a.counter() + len <= b.counter()
        };
        self.met_runs.windows(2).all(is_apart)
    }

    #[allow(clippy::cast_possible_truncation, reason = "no more than events that were met")]
    fn is_each_once(&mut self) -> bool {
        let total = self.places.iter().fold(0_u64, |sum, place| sum.saturating_add(place.seen.last()));
        if self.met.len() <= BLOCK || total / 64 >= self.met.len() as u64 {
            self.met.sort_unstable();
            return self.met.array_windows().all(|[a, b]| a != b);
        }
        // A bit for each event up to the last one is faster, and takes no more memory here than the
        // events themselves.
        let mut bits = alloc::vec![0_u64; (total / 64) as usize + 1];
        let mut before = 0;
        let firsts: Few<u64> = few(self.places.iter().map(|place| {
            before += place.seen.last();
            before - place.seen.last()
        }));
        self.met.iter().all(|tag| {
            let at = firsts[tag.slot() as usize] + tag.counter();
            let (word, bit) = (&mut bits[(at / 64) as usize], 1 << (at % 64));
            let is_new = *word & bit == 0;
            *word |= bit;
            is_new
        })
    }
}
