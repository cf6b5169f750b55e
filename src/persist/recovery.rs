//! Recovery: a replica from the records that [`record`](super::record) writes.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use super::record::{
    BASE, CLOCK, COMPLETION, EVENTS, ID, JOIN, NAMES, REPEATED, SETTLED, SLICE, TYPE, WHOLE,
};
use crate::causality::{ReplicaId, Ticks, Version};
use crate::codec::name_table::Directory;
use crate::codec::{Codec, DecodeError, DecodeErrorKind, Element, Input, Limits};
use crate::kernel::{ApplyError, DeltaOf, Events, Rest, Root};
use crate::replica::durability::Series;
use crate::replica::identity::Identity;
use crate::replica::log::Log;
use crate::replica::{Portable, PortableDelta, Replica, Replicated};
use crate::slices::{Base, Slice, Spilled};
use crate::sync::message::{self, Message};

/// Builds a replica from its [records](Replica::unstored).
///
/// Replay all of them in the order of their numbers, or those from a
/// [whole](crate::persist::Record::is_whole) one on. Then [`resume`](Self::resume). Without any
/// record this creates a new replica, so it also serves for the first start.
///
/// The replica has the latest deltas of the records in its [log](Replica::keep_log), within the
/// default bounds. So a peer that lacks only these is sent only these.
///
/// After an error, the recovery has everything before the refused record.
pub struct Recovery<D: Replicated> {
    state: D::State,
    /// The latest deltas, for the replica. It is off where records are only read.
    log: Log<DeltaOf<D>>,
    pub(crate) series: Series,
    names: Directory,
    limits: Limits,
    /// The slices of a peer's state that are not joined yet.
    pub(crate) staged: Option<(Base, Vec<Slice>)>,
    /// For those of the last record, their indexes and the positions of their facts in it.
    last_slices: Vec<(usize, usize)>,
    /// The horizon that the state is still to be settled to; `None` if it is settled at each record.
    late_horizon: Option<Version>,
    /// The number of events since the state was settled.
    unsettled_events: u128,
}

/// The number of events after which a late horizon is applied, so that their facts take little memory.
const MAX_UNSETTLED_EVENTS: u128 = 1 << 20;

/// A [`Recovery`] between two records, with the state in the form in which it is saved.
#[derive(Debug)]
pub(crate) struct Checkpoint {
    pub(crate) state: Vec<u8>,
    series: Series,
    names: Directory,
}

impl Checkpoint {
    /// Returns the state, and a recovery that decodes the records after it.
    pub(crate) fn resume<D: Replicated>(&self) -> Option<(D::State, Recovery<D>)> {
        let reader = Recovery { series: self.series, names: self.names.clone(), ..Recovery::default() };
        Some((D::State::decode(&self.state).ok()?, reader))
    }
}

/// A part of a record that changes the state.
pub(crate) enum Part<D: Replicated> {
    Events(DeltaOf<D>),
    Completion(Rest<DeltaOf<D>>),
    Settled(Version),
    Whole(D::State),
    /// The version after a join, and its slices, unless an earlier record has had them or is missing.
    Join(Version, Option<(Base, Vec<Slice>)>),
}

/// The parts of a record, and the definitions after it.
type Decoded<D> = (Series, Vec<Part<D>>);

impl<D: Replicated> Default for Recovery<D> {
    fn default() -> Self {
        let (state, log) = (D::State::default(), Log::default());
        Recovery {
            state,
            log,
            series: Series::default(),
            names: Directory::default(),
            limits: Limits::default(),
            staged: None,
            last_slices: Vec::new(),
            late_horizon: None,
            unsettled_events: 0,
        }
    }
}

impl<D: Replicated<State: fmt::Debug>> fmt::Debug for Recovery<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recovery")
            .field("state", &self.state)
            .field("number", &self.number())
            .finish_non_exhaustive()
    }
}

impl<D: Replicated> Recovery<D> {
    /// Creates a recovery that has no record yet.
    pub fn new() -> Self {
        Recovery::default()
    }

    /// Creates a recovery for records that this program has stored itself, with a checksum. It has
    /// no [limit on memory](Limits::memory): deeply nested maps can take more than their few bytes
    /// would allow, and a replica must be able to read what it has written.
    pub fn trusting() -> Self {
        Recovery { limits: Limits { memory: u64::MAX, ..Limits::default() }, ..Recovery::default() }
    }

    /// Returns the state so far.
    pub fn state(&self) -> &D::State {
        &self.state
    }

    /// Returns the number of the last record.
    pub fn number(&self) -> u64 {
        self.series.records
    }

    /// Returns a copy with which decoding can resume after the last record.
    pub(crate) fn checkpoint(&self) -> Checkpoint {
        Checkpoint { state: self.state.encode(), series: self.series, names: self.names.clone() }
    }

    /// Applies the next record. Returns false if an earlier one has its changes already.
    ///
    /// # Errors
    ///
    /// [`RecordError`]; nothing of the record was applied, and no later one can be.
    pub fn replay(&mut self, record: &[u8]) -> Result<bool, RecordError> {
        let Some((series, parts)) = self.decode(record)? else { return Ok(false) };
        self.log.turn_on();
        self.apply(series, parts)?;
        Ok(true)
    }

    /// Adds a later slice of the snapshot whose first one was in the last record.
    pub(crate) fn add_slice(&mut self, facts: &[u8]) -> Result<(), RecordError> {
        Ok(self.state.add_slice(facts)?)
    }

    /// Spills the staged slices of the last record. `spilled` gets the position of their facts in it.
    pub(crate) fn spill(&mut self, spilled: impl Fn(usize, &[u8]) -> Option<Arc<dyn Spilled>>) {
        for (index, at) in self.last_slices.drain(..) {
            // An empty state needs the memory for these facts anyway.
            if let Some(slice) = self.staged.as_mut().and_then(|(_, slices)| slices.get_mut(index))
                && slice.is_worth_spilling()
                && !self.state.version().is_empty()
                && let Some(facts) = spilled(at, &slice.facts)
            {
                (slice.facts, slice.spilled) = (Arc::default(), Some(facts));
            }
        }
    }

    /// Applies a decoded record.
    pub(crate) fn apply(&mut self, series: Series, parts: Vec<Part<D>>) -> Result<(), RecordError> {
        for part in parts {
            match part {
                Part::Events(delta) => self.apply_delta(delta)?,
                Part::Completion(rest) => complete(self.settled_state(), rest)?,
                Part::Settled(horizon) => self.settle(&horizon),
                Part::Join(version, staged) => join(self.settled_state(), &version, staged)?,
                Part::Whole(state) => {
                    self.late_horizon.iter_mut().for_each(|late| *late = Version::new());
                    // The log must have no event that the state lacks.
                    if !state.version().covers(self.log.events()) {
                        self.log = self.log.new_like();
                    }
                    self.state = state;
                }
            }
        }
        self.series = series;
        Ok(())
    }

    /// Lets [`state`](Self::state) be settled later than its records say, as that of a slow peer would be.
    /// Settling visits the whole state, and a replica with slices may have settled at each record.
    #[cfg(feature = "std")]
    pub(crate) fn settle_late(&mut self) {
        self.late_horizon = Some(Version::new());
    }

    fn settle(&mut self, horizon: &Version) {
        let Some(late) = &mut self.late_horizon else {
            self.state.settle(horizon);
            return;
        };
        late.union(horizon);
        if self.unsettled_events >= MAX_UNSETTLED_EVENTS {
            self.settled_state();
        }
    }

    fn settled_state(&mut self) -> &mut D::State {
        if let Some(late) = self.late_horizon.as_mut().filter(|late| !late.is_empty()) {
            self.state.settle(&core::mem::take(late));
            self.unsettled_events = 0;
        }
        &mut self.state
    }

    /// Applies a delta, and appends its new events to the log.
    fn apply_delta(&mut self, delta: DeltaOf<D>) -> Result<(), ApplyError> {
        let seen = self.state.version();
        // A record may repeat earlier ones, and the log must have each event once.
        if seen.covers(delta.events()) {
            return Ok(());
        }
        let new_events = if seen.intersects(delta.events()) { delta.without(seen) } else { delta };
        let entry = self.log.encode(&new_events);
        self.unsettled_events += new_events.events().dot_count();
        self.state.try_apply(new_events)?;
        if let Some((entry, _)) = entry {
            self.log.push(entry);
        }
        Ok(())
    }

    /// Decodes the next record. Returns `None` if an earlier one has its changes already. The
    /// series holds once all parts are applied.
    pub(crate) fn decode(&mut self, record: &[u8]) -> Result<Option<Decoded<D>>, RecordError> {
        let limits = self.limits.clone();
        let number = Input::of(record, &limits).number()?;
        // A record that follows an unconfirmed one repeats its changes, so some may arrive twice.
        if number <= self.series.records {
            return Ok(None);
        }
        let (mut series, parts) = self.read(record, &limits)?;
        if series.records > self.series.records && !is_whole(&parts) {
            return Err(RecordError::Missing { number: self.series.records + 1 });
        }
        series.records = number;
        Ok(Some((series, parts)))
    }

    /// Sets the bounds of the log that the replica begins with.
    #[cfg(feature = "std")]
    pub(crate) fn bound_log(&mut self, bounds: crate::replica::LogBounds) {
        self.log.set_bounds(bounds);
    }

    /// Applies a record although earlier ones are missing. If it needs what those have defined or
    /// written, it is left out, and so are the next ones until one begins a series.
    #[cfg(feature = "std")]
    pub(crate) fn skip_to(&mut self, record: &[u8]) -> Result<(), RecordError> {
        let number: u64 = Input::of(record, &Limits::default()).number()?;
        self.series = Series::anew(number.saturating_sub(1), None);
        (self.names, self.staged) = (Directory::default(), None);
        match self.replay(record) {
            Err(RecordError::Malformed(_) | RecordError::Refused(_)) => {
                self.series = Series::anew(number, None);
                Ok(())
            }
            replayed => replayed.map(drop),
        }
    }

    /// Decodes a record. The series that it returns has the number of the last record that must be
    /// there.
    fn read(&mut self, record: &[u8], limits: &Limits) -> Result<Decoded<D>, RecordError> {
        let (mut series, mut parts) = (self.series, Vec::new());
        self.last_slices.clear();
        let mut head = Input::of(record, limits);
        // No replica writes so many records, and there must be numbers for later ones.
        let number: u64 = head.number()?;
        head.check((1..1 << 63).contains(&number), DecodeErrorKind::Value("the number of a record"))?;
        // The reader below borrows the names, so a series that makes them void must be recognised
        // before.
        let mut repeated = 0;
        if !head.is_at_end() && head.byte()? == TYPE {
            (series, self.names) = (Series::default(), Directory::default());
        }
        let mut input = Input::within(record, limits, &mut self.names);
        input.number::<u64>()?;
        while !input.is_at_end() {
            match input.byte()? {
                TYPE => {
                    if input.array()? != message::shape::<D>().to_le_bytes() {
                        return Err(RecordError::OtherType);
                    }
                }
                REPEATED => repeated = input.number()?,
                ID => series.id = Some(ReplicaId::from_u128(u128::from_be_bytes(input.array()?))),
                CLOCK => {
                    // Damaged bytes can lead out of the range of times.
                    let clock = i128::from(series.clock).checked_add(input.signed()?);
                    let clock = clock.and_then(|clock| u64::try_from(clock).ok()).and_then(Ticks::new);
                    series.clock = input.ok(clock, DecodeErrorKind::Value("a time"))?.get();
                }
                NAMES => input.read_names()?,
                // Records have deltas in the form in which links send them.
                EVENTS => {
                    for _ in 0..input.count()? {
                        match Message::<D>::read(&mut input, &mut series.last)? {
                            Some(Message::Events(delta)) => parts.push(Part::Events(delta)),
                            _ => return Err(input.error(DecodeErrorKind::Value("a delta")).into()),
                        }
                    }
                }
                COMPLETION => {
                    // After a reconciliation, the next event does not follow the last one that was
                    // written.
                    series.last = None;
                    parts.push(Part::Completion(read_rest(&mut input)?));
                }
                BASE => {
                    series.last = None;
                    let base =
                        Base { version: Version::read(&mut input)?, horizon: Version::read(&mut input)? };
                    (self.staged, self.last_slices) = (Some((base, Vec::new())), Vec::new());
                }
                SLICE => {
                    series.last = None;
                    let (number, slice): (usize, _) = (input.number()?, Slice::read(&mut input)?);
                    // A record may repeat slices.
                    if let Some((_, slices)) = self.staged.as_mut().filter(|(_, all)| number == all.len() + 1)
                    {
                        self.last_slices.push((slices.len(), input.position() - slice.facts.len()));
                        slices.push(slice);
                    }
                }
                JOIN => {
                    series.last = None;
                    parts.push(Part::Join(Version::read(&mut input)?, self.staged.take()));
                }
                SETTLED => parts.push(Part::Settled(Version::read(&mut input)?)),
                WHOLE => {
                    self.staged = None;
                    // A whole state has a head of its own, and extends to the end of the record.
                    parts.push(Part::Whole(D::State::decode_within(&record[input.position()..], limits)?));
                    break;
                }
                _ => return Err(input.error(DecodeErrorKind::Value("a part of a record")).into()),
            }
        }
        let has_id = series.id.is_some();
        input.check(has_id, DecodeErrorKind::Value("a record that follows another"))?;
        let before = (number - 1).checked_sub(repeated);
        series.records = input.ok(before, DecodeErrorKind::Value("a number of repeated records"))?;
        Ok((series, parts))
    }

    /// Returns the replica, under its id. No record may be missing at the end. Its links only
    /// send what is [stored](Replica::stored).
    #[cfg(feature = "std")]
    pub fn resume(self) -> Replica<D> {
        self.resume_with_ids(ReplicaId::random)
    }

    /// Returns the replica like [`resume`](Self::resume), under a new id. Use it if records may be
    /// missing at the end, because the disk was damaged or a backup was restored: other replicas
    /// may know events of the replica that it has forgotten.
    #[cfg(feature = "std")]
    pub fn renew(self) -> Replica<D> {
        self.renew_with_ids(ReplicaId::random)
    }

    /// Resumes like [`resume`](Self::resume), with a source for new ids.
    pub fn resume_with_ids(mut self, ids: impl Fn() -> ReplicaId + Send + Sync + 'static) -> Replica<D> {
        self.settled_state();
        let Recovery { state, log, series, .. } = self;
        let Some(replica) = series.id else { return Replica::with_ids(state, ids).recovered(log, series) };
        let made = state.last_of(replica);
        let clock = Ticks::new(series.clock).unwrap_or(Ticks::MAX);
        Replica::resume_with_ids(Identity { replica, made, clock }, state, ids).recovered(log, series)
    }

    /// Renews like [`renew`](Self::renew), with a source for new ids.
    pub fn renew_with_ids(mut self, ids: impl Fn() -> ReplicaId + Send + Sync + 'static) -> Replica<D> {
        self.settled_state();
        Replica::with_ids(self.state, ids).recovered(self.log, self.series)
    }
}

impl<D: Replicated> Replica<D> {
    /// Resumes a replica from a record with its [whole](Self::save) state. Its links only
    /// send what is [stored](Self::stored).
    ///
    /// # Errors
    ///
    /// [`RecordError`] if the bytes are not such a record.
    #[cfg(feature = "std")]
    pub fn load(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut recovery = Recovery::new();
        recovery.replay(bytes)?;
        Ok(recovery.resume())
    }

    /// Gives the replica the log of the records so far, and marks it as stored in them.
    fn recovered(mut self, log: Log<DeltaOf<D>>, series: Series) -> Self {
        self.log = log;
        self.need_log();
        self.stored(self.mark_after(Series::anew(series.records, series.id)));
        self
    }
}

/// The reason why a record was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecordError {
    /// The bytes are damaged, or not a record.
    Malformed(DecodeError),
    /// The record is of data of another type.
    OtherType,
    /// The records from this number on are missing.
    Missing {
        /// The number of the first one.
        number: u64,
    },
    /// The record does not fit the state: it belongs to another replica.
    Refused(ApplyError),
}

impl fmt::Display for RecordError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RecordError::Malformed(error) => write!(f, "the record cannot be read: {error}"),
            RecordError::OtherType => f.write_str("the record is of data of another type"),
            RecordError::Missing { number } => write!(f, "record {number} is missing"),
            RecordError::Refused(error) => write!(f, "the record does not fit those before: {error}"),
        }
    }
}

impl core::error::Error for RecordError {}

impl From<DecodeError> for RecordError {
    fn from(error: DecodeError) -> Self {
        RecordError::Malformed(error)
    }
}

impl From<ApplyError> for RecordError {
    fn from(error: ApplyError) -> Self {
        RecordError::Refused(error)
    }
}

/// Returns true if a record needs no earlier one.
pub(crate) fn is_whole<D: Replicated>(parts: &[Part<D>]) -> bool {
    matches!(parts, [Part::Whole(_)])
}

/// Adds what a reconciliation has brought.
pub(crate) fn complete<S: Portable>(state: &mut S, rest: Rest<S::Delta>) -> Result<(), ApplyError> {
    if !state.version().covers(&rest.base) {
        // An earlier record is missing. The peer has not sent what this replica had, nor which
        // facts it knew to be dead.
        return Err(ApplyError::Behind);
    }
    // The state had this horizon when it was compared.
    state.settle(&rest.horizon);
    let settled = rest.settled.clone();
    state.complete(rest)?;
    // It has lost the facts that the peer has settled, so it needs the peer's horizon at once.
    state.settle(&settled);
    Ok(())
}

/// Joins the slices of a peer's state, which must lead to a version.
pub(crate) fn join<S: Portable>(
    state: &mut S,
    version: &Version,
    staged: Option<(Base, Vec<Slice>)>,
) -> Result<(), RecordError> {
    match staged {
        // If an earlier record is missing, so are facts that the peer has omitted.
        Some((base, slices)) if state.version().covers(&base.version) => Ok(state.join_slices(base, slices)?),
        None if state.version().covers(version) => Ok(()),
        _ => Err(ApplyError::Behind.into()),
    }
}

fn read_rest<D: PortableDelta>(input: &mut Input<'_>) -> Result<Rest<D>, DecodeError> {
    Ok(Rest {
        base: Version::read(input)?,
        horizon: Version::read(input)?,
        settled: Version::read(input)?,
        seen: Version::read(input)?,
        ahead: Version::read(input)?,
        gone: Version::read(input)?,
        facts: input.part_of_state()?,
    })
}

#[cfg(all(test, feature = "std"))]
mod tests {
    use super::*;
    use crate::Counter;
    use crate::kernel::DotMap;

    #[test]
    fn late_settling_visits_the_state_once() {
        const KEYS: usize = 500;
        let mut replica = Recovery::<DotMap<u16, Counter>>::new().resume();
        replica.edit(|counters| (0..).take(KEYS).for_each(|key| counters.entry(key).add(1)));
        let records = (0..60).map(|step| {
            replica.edit(
                |counters| if step % 7 == 6 { counters.entry(0).reset() } else { counters.entry(0).add(1) },
            );
            replica.settle(&replica.version().clone());
            let record = replica.unstored().unwrap();
            replica.stored(record.mark);
            record.bytes
        });
        let records: Vec<_> = records.collect();

        let [at_once, late] = [false, true].map(|is_late| {
            let mut recovery = Recovery::<DotMap<u16, Counter>>::new();
            is_late.then(|| recovery.settle_late());
            let (recovered, work) = crate::counts::of(|| {
                records.iter().for_each(|record| assert!(recovery.replay(record).unwrap()));
                recovery.resume()
            });
            assert_eq!(recovered.state().encode(), replica.state().encode());
            work.moved
        });
        assert!(10 * late < at_once, "{late} and {at_once}");
    }
}
