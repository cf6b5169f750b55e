//! A `ShardSync` keeps one open shard in step with its stream.
//!
//! ```text
//!    +-> audit     read the pointer, the snapshot if it has unknown events, the tail, and the pointer again
//!    |             publish what the stream lacks: as a delta, or as a snapshot if one is due
//!    |   follow    apply the deltas of others, and publish those of this node,
//!    +------------ for a minute, or until a snapshot is due, or something looks wrong
//! ```
//!
//! Each round has a new sync task. A long tail takes time to read, so the next sync task reads it
//! while the present one still follows.
//!
//! A stream may lose messages without any sign: when servers restart from older disks, or when
//! somebody deletes some. So an audit trusts nothing that was known before it. Opening a shard,
//! repairing a stream and recovering from any error are all the same audit.

mod saving;

use std::collections::BTreeSet;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{ok, try_join_all};
use futures_util::stream::iter;
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use rejoin::{Delta, Version};
use tokio::sync::{Notify, SemaphorePermit, watch};
use tokio::time::{Instant, sleep, timeout};

use super::breaker::{Breaker, FIRST_PAUSE, Session, jittered};
use super::buffer::Buffer;
use super::fragments::{Reassembly, split};
use super::gap::{Gap, Published};
use super::local::{Content, Deltas, Local, Report, begin_copy, finish_copy, has};
use super::parts::read_part;
use super::reservation::{Queue, Reservation};
use super::stream::{Delivery, MAX_MESSAGE_BYTES, Pace, Pointer, Result, Stream, StreamError, Subject};
use crate::keyspace::entry::Keys;

/// A snapshot is due once the tail costs more than the snapshot, and more than this, in bytes.
pub(crate) const MIN_TAIL_BYTES: u64 = 256 << 10;
/// The cost of reading one more message, in bytes.
const MESSAGE: u64 = 1 << 10;
/// The maximum number of messages that are applied together.
const MAX_BATCH_MESSAGES: usize = 128;
/// The maximum [`cost`] of a batch of several deltas.
const MAX_BATCH_EVENTS: u128 = 1_000;
/// The bytes of a delta that take as long as an event. Large values are only copied.
const BYTES_PER_EVENT: usize = 4 << 10;
/// A message takes another delta for each such time that the one before has needed. Distant servers would otherwise
/// fall behind the writers.
const DELTA_INTERVAL: Duration = Duration::from_millis(5);
/// The maximum number of parts of a snapshot that are requested together.
const MAX_PARTS: usize = 8;
/// The time within which all servers know of a new subscription.
const SUBSCRIBING: Duration = Duration::from_millis(500);
/// The longest wait for a turn to read ahead. With distant servers, one at a time would not keep up.
const QUEUEING: Duration = Duration::from_secs(5);
/// The wait for a repair that this node has requested, and the time between two reads of the stream meanwhile.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(2);
const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time between two reads of the stream while a snapshot waits for its turn.
const TURN_POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// The pause after an audit that has found a damaged snapshot, as a multiple of its duration. Each reads the whole tail.
const DAMAGE_PAUSE_FACTOR: u32 = 50;

/// Keeps a shard in step with its stream, until the sender of `wake` is dropped. The node sends the
/// number of its latest question there, and the same number again after writes.
pub(crate) async fn keep<S: Stream>(
    shard: usize,
    local: &impl Local,
    breaker: &Breaker<S>,
    mut wake: watch::Receiver<u64>,
) {
    let (mut states, mut closed) = (breaker.state.subscribe(), wake.clone());
    loop {
        let state = states.borrow_and_update().clone();
        let work = async {
            match state {
                Some(Ok(session)) => {
                    let reservation = Reservation::default();
                    tokio::select! {
                        biased;
                        () = keep_in(&session, shard, local, breaker, &reservation, &mut wake) => {}
                        _ = reservation.renew(&session, shard, local) => {}
                    }
                }
                Some(Err(problem)) => local.report(Report::Failed(problem)).await,
                None => {}
            }
            pending().await
        };
        tokio::select! {
            biased;
            _ = closed.wait_for(|_| false) => return,
            _ = states.changed() => {}
            () = work => {}
        }
    }
}

/// Audits and follows a shard in turns, for as long as a session lasts.
async fn keep_in<S: Stream>(
    session: &Session<S>,
    shard: usize,
    local: &impl Local,
    breaker: &Breaker<S>,
    reservation: &Reservation,
    wake: &mut watch::Receiver<u64>,
) {
    let (mut pause, mut next) = (FIRST_PAUSE, None);
    loop {
        let begun = Instant::now();
        let round = async {
            let mut sync = match next.take() {
                Some(sync) => sync,
                None => ShardSync::begin(session, shard, local).await?,
            };
            // The subscription comes first, so that no message falls between the two.
            let delivered = session.stream.subscribe(shard).await?;
            sync.audit(wake).await?;
            pause = FIRST_PAUSE;
            reservation.update(sync.known.difference(&sync.held), &sync.reservations);
            while reservation.is_pending() && sync.must_yield() {
                sleep(TURN_POLL_INTERVAL).await;
                let question = *wake.borrow_and_update();
                sync.answer(question).await?;
            }
            next = Some(sync.follow(delivered, wake, breaker.times.audit).await?);
            Ok(())
        };
        if let Err(problem) = round.await {
            // A snapshot that keeps failing must not hold up the others.
            reservation.cancel();
            breaker.probe_now.notify_one();
            if let StreamError::Client(_) = problem {
                breaker.refused.notify_one();
            }
            // A single failure is usual when a server stops, and clients need not notice it.
            if pause > FIRST_PAUSE {
                if let StreamError::DamagedSnapshot { .. } = problem {
                    pause = pause.max(breaker.times.audit.min(begun.elapsed() * DAMAGE_PAUSE_FACTOR));
                }
                local.report(Report::Failed(problem)).await;
            }
            sleep(jittered(pause)).await;
            pause = (pause * 2).min(MAX_BACKOFF);
        }
    }
}

/// Audits and follows a shard in turns, until a round has no messages.
pub(crate) async fn follow_until_idle<S: Stream>(
    session: &Session<S>,
    shard: usize,
    local: &impl Local,
    wake: &mut watch::Receiver<u64>,
    audit: Duration,
) -> Result {
    let mut sync = ShardSync::begin(session, shard, local).await?;
    while !sync.is_idle {
        let delivered = session.stream.subscribe(shard).await?;
        sync.audit(wake).await?;
        sync = sync.follow(delivered, wake, audit).await?;
    }
    Ok(())
}

/// Audits an idle shard once. That replaces its tail with a snapshot (rule 9).
pub(crate) async fn audit_idle<S: Stream>(
    session: &Session<S>,
    shard: usize,
    local: &impl Local,
    wake: &mut watch::Receiver<u64>,
) -> Result {
    ShardSync { is_idle: true, ..ShardSync::begin(session, shard, local).await? }.audit(wake).await
}

/// Audits a closed shard without reading its snapshot. Returns true if the stream has a version.
pub(crate) async fn is_held<S: Stream>(
    session: &Session<S>,
    shard: usize,
    version: &Version,
) -> Result<bool> {
    let message = session.stream.pointer(shard).await?;
    let Some(mut pointer) = message.as_ref().map_or(Some(Pointer::default()), Pointer::decode) else {
        return Ok(false);
    };
    if message.is_some() && !is_intact::<Keys>(&session.stream, shard, &pointer).await? {
        return Ok(false);
    }
    session.purge(shard, &mut pointer, Pace::Quick).await?;
    let mut missing = version.difference(&pointer.version);
    if !missing.is_empty() {
        let mut batches = session.stream.deltas(shard, pointer.covers, Pace::Quick);
        let (mut fragments, latest) = (Reassembly::default(), message.map_or(0, |pointer| pointer.sequence));
        while let Some(messages) = batches.try_next().await? {
            let deltas = messages
                .into_iter()
                .filter_map(|delta| fragments.push(delta.sequence, delta.payload, latest));
            deltas
                .filter_map(|bytes| Published::<Keys>::decode(&bytes))
                .flatten()
                .for_each(|published| missing.subtract(published.delta.events()));
        }
    }
    Ok(missing.is_empty())
}

/// Checks a snapshot as far as that is possible without reading parts. Only nodes that do not need
/// the snapshot can replace it, so they must notice damage.
pub(crate) async fn is_intact<D: Content>(
    stream: &impl Stream,
    shard: usize,
    pointer: &Pointer,
) -> Result<bool> {
    Ok(match pointer.parts() as usize {
        0 => D::parse_snapshot(&pointer.inline).is_some_and(|state| *state.version() == pointer.version),
        parts => stream.count_parts(shard, pointer.snapshot).await? == parts,
    })
}

/// Returns the time to apply a delta, as a number of events.
fn cost(bytes: usize, events: &Version) -> u128 {
    events.dot_count() + (bytes / BYTES_PER_EVENT) as u128
}

/// The knowledge about a shard in the stream, for one round.
struct ShardSync<'a, S, L> {
    session: &'a Session<S>,
    shard: usize,
    local: &'a L,
    /// The events that the stream has, each after those that it follows.
    held: Version,
    /// Those of them that the deltas of this node have named as their predecessors.
    named: Version,
    gap: Gap,
    /// The events that are no longer withheld, since the wait for their predecessors is over.
    overdue: Version,
    /// True if the last answer was [`Report::Gap`].
    has_reported_gap: bool,
    /// The events that the copy had when this sync task began.
    known: Version,
    /// True if this node has published a delta.
    is_writer: bool,
    /// True if the round before this one had no messages.
    is_idle: bool,
    /// The sequence number up to which the copy has everything.
    cursor: u64,
    /// The sequence number of the latest pointer, or 0.
    latest: u64,
    /// The latest pointer; `None` if its snapshot cannot be read.
    pointer: Option<Pointer>,
    /// The events of that snapshot if it cannot be read, as far as they are known.
    damaged: Version,
    /// The cost of reading the deltas after the snapshot, in bytes.
    tail: u64,
    /// The sequence numbers of own deltas, until the subscription has returned them.
    own: BTreeSet<u64>,
    fragments: Reassembly,
    reservations: Queue,
    /// The permit for a snapshot, until the audit is over.
    permit: Option<SemaphorePermit<'a>>,
    /// The number of the last question that was answered.
    answered: u64,
}

impl<'a, S: Stream, L: Local> ShardSync<'a, S, L> {
    /// Reads the pointer and the snapshot. No sequence number outlives a round (rule 6), since the
    /// stream may count anew.
    async fn begin(session: &'a Session<S>, shard: usize, local: &'a L) -> Result<Self> {
        local.check().await?;
        let overdue = session.repairs.borrow().overdue(shard);
        let mut sync = ShardSync {
            session,
            shard,
            local,
            held: Version::new(),
            named: Version::new(),
            gap: Gap::default(),
            overdue,
            has_reported_gap: false,
            known: local.merge(|replica| replica.version().clone()).await?,
            is_writer: false,
            is_idle: false,
            cursor: 0,
            latest: 0,
            pointer: Some(Pointer::default()),
            damaged: Version::new(),
            tail: 0,
            own: BTreeSet::new(),
            fragments: Reassembly::default(),
            reservations: Queue::default(),
            permit: None,
            answered: 0,
        };
        sync.read_pointer().await?;
        Ok(sync)
    }

    /// Also reads the tail, purges, and waits for the permit of a due snapshot, so that the audit has little left to do.
    async fn read_ahead(
        session: &'a Session<S>,
        shard: usize,
        local: &'a L,
        audit: Duration,
    ) -> Result<Self> {
        let turn = timeout(jittered(QUEUEING), session.turn.lock()).await;
        let mut sync = ShardSync::begin(session, shard, local).await?;
        sync.catch_up(Pace::Gentle).await?;
        sync.purge(Pace::Gentle).await?;
        drop(turn);
        if sync.is_snapshot_due(1.0) {
            // If only the holder of the permit read its tail, distant servers would fall further behind with each turn.
            let end = Instant::now() + audit;
            let read = async |sync: &mut Self| {
                sync.catch_up(Pace::Gentle).await?;
                Ok(sync.is_snapshot_due(1.0) && Instant::now() < end)
            };
            sync.acquire(&session.routine_snapshots, read).await?;
        }
        Ok(sync)
    }

    /// Reads the rest of the stream, and publishes what it lacks (rule 10).
    async fn audit(&mut self, wake: &mut watch::Receiver<u64>) -> Result {
        while !self.try_audit(wake).await? {
            let answer = async |sync: &mut Self| {
                let question = *wake.borrow_and_update();
                sync.answer(question).await.map(|()| true)
            };
            self.acquire(&self.session.other_snapshots, answer).await?;
        }
        self.permit = None;
        Ok(())
    }

    /// Does the same. Returns false if that takes a snapshot, and no permit is free.
    async fn try_audit(&mut self, wake: &mut watch::Receiver<u64>) -> Result<bool> {
        let (question, mut before) = (*wake.borrow_and_update(), self.latest);
        self.answer(question).await?;
        // A snapshot must cover the pointer before it, or an idle shard would keep both.
        if self.cursor < self.latest {
            self.catch_up(Pace::Quick).await?;
        }
        // Rule 14: the rest of a delta may lie between the end of the tail and a pointer that was read later.
        let mut is_tail_stale = |sync: &Self| {
            !sync.fragments.is_empty() && std::mem::replace(&mut before, sync.latest) != sync.latest
        };
        if is_tail_stale(self) {
            self.catch_up(Pace::Quick).await?;
        }
        self.purge(Pace::Quick).await?;
        // Pointers may come faster than this node reads. It has lost against them then.
        if is_tail_stale(self) || self.must_yield() {
            return self.publish().await.map(|_| true);
        }
        // Rule 9: an idle shard needs no tail. A small one then takes a single message.
        let is_due = self.is_snapshot_due(1.0) || self.is_idle && self.tail > 0 && !self.gap.is_open();
        // An idle shard does not queue, so it would never get the permit for which busy ones wait.
        let Session { routine_snapshots, other_snapshots, .. } = self.session;
        if !(is_due && self.try_acquire(if self.is_idle { other_snapshots } else { routine_snapshots })) {
            if self.pointer.is_some() && self.publish().await? {
                return Ok(true);
            }
            if !self.try_acquire(other_snapshots) {
                return Ok(false);
            }
        }
        self.save().await.map(|()| true)
    }

    /// Exchanges deltas until another audit is needed. Returns the sync task for it.
    async fn follow(
        mut self,
        delivered: impl futures_util::Stream<Item = Delivery>,
        wake: &mut watch::Receiver<u64>,
        audit: Duration,
    ) -> Result<Self> {
        let (session, shard, local, due) = (self.session, self.shard, self.local, Notify::new());
        // Both are polled all the time. If one stood still, it could hold what the other waits for.
        tokio::select! {
            biased;
            next = due.notified().then(|()| ShardSync::read_ahead(session, shard, local, audit)) => next,
            is_idle = self.exchange(delivered, wake, audit, &due) => {
                Ok(ShardSync { is_idle: is_idle?, ..ShardSync::begin(session, shard, local).await? })
            }
        }
    }

    /// Exchanges deltas, and notifies `due` when it is time for a routine audit. Ends if there were no
    /// deltas until then, with true, if it cannot continue without a snapshot, if a node requests an audit, or if withheld deltas are due.
    async fn exchange(
        &mut self,
        delivered: impl futures_util::Stream<Item = Delivery>,
        wake: &mut watch::Receiver<u64>,
        audit: Duration,
        due: &Notify,
    ) -> Result<bool> {
        let mut delivered = pin!(delivered.ready_chunks(MAX_BATCH_MESSAGES));
        let [mut audit, mut subscribed] =
            [jittered(audit), SUBSCRIBING].map(|time| Box::pin(sleep(time).fuse()));
        // All nodes see the same tail. With the same limit, all would write a snapshot at once.
        let (cursor, request, max_wait) = (self.cursor, self.gap.request, 1.0 + fastrand::f64());
        // If another node's snapshot has won against that of the audit, events are left to publish.
        wake.mark_changed();
        let mut reported = None;
        loop {
            self.session.repairs.borrow_mut().update(self.shard, &self.gap);
            if self.has_reported_gap != self.gap.is_open() {
                self.report_answer().await;
            }
            // Each report wakes the event loop.
            if reported.as_ref() != Some(&self.held) {
                self.local.report(Report::Held(reported.insert(self.held.clone()).clone())).await;
            }
            let mut is_woken = false;
            // The order is fixed so that simulations repeat. A wake is handled after any branch, so
            // neither direction can hold up the other.
            tokio::select! {
                biased;
                () = &mut audit => if self.cursor == cursor { return Ok(true) } else { due.notify_one() },
                () = &mut subscribed => self.read_and_repair().await?,
                delivered = delivered.next() => self.receive(delivered.ok_or(StreamError::Unsubscribed)?).await?,
                Ok(()) = wake.changed() => is_woken = true,
            }
            if is_woken || wake.has_changed().unwrap_or(false) {
                let question = *wake.borrow_and_update();
                if question > self.answered {
                    self.answer(question).await?;
                }
                if !self.publish().await? {
                    return Ok(false);
                }
            }
            if self.pointer.is_none() || self.gap.request > request || self.gap.needs_reread(&self.held) {
                return Ok(false);
            }
            // Readers leave it to the writers, since the audit before it reads the whole tail.
            if self.is_writer && self.is_snapshot_due(max_wait) && !self.must_yield() {
                due.notify_one();
            }
        }
    }

    async fn purge(&mut self, pace: Pace) -> Result {
        let Some(pointer) = &mut self.pointer else { return Ok(()) };
        self.session.purge(self.shard, pointer, pace).await
    }

    async fn answer(&mut self, question: u64) -> Result {
        self.read_and_repair().await?;
        self.answered = question;
        self.report_answer().await;
        Ok(())
    }

    async fn report_answer(&mut self) {
        self.has_reported_gap = self.gap.is_open();
        let report = if self.has_reported_gap { Report::Gap } else { Report::Read };
        self.local.report(report(self.answered)).await;
    }

    /// Catches up, and requests an audit from all nodes, once for each loss. If one of them has the lost write, clients need not notice.
    async fn read_and_repair(&mut self) -> Result {
        self.catch_up(Pace::Quick).await?;
        if self.gap.needs_request() {
            self.session.stream.append(self.shard, Subject::Delta, Vec::new()).await?;
            let begun = Instant::now();
            while self.gap.is_open() && begun.elapsed() < REPAIR_TIMEOUT {
                sleep(REPAIR_POLL_INTERVAL).await;
                self.catch_up(Pace::Quick).await?;
            }
        }
        Ok(())
    }

    /// Reads everything after the cursor.
    async fn catch_up(&mut self, pace: Pace) -> Result {
        let (mut batches, before) = (self.session.stream.deltas(self.shard, self.cursor, pace), self.latest);
        let mut is_covered = false;
        while let Some(mut messages) = batches.try_next().await? {
            // With a new snapshot for each batch, a slow reader would fall further behind each time.
            is_covered = messages.last().is_some_and(|last| last.sequence <= self.cursor);
            if is_covered {
                continue;
            }
            // Rule 3: deltas may have been purged before they were read. A newer snapshot has them. It
            // is joined first, or clients would see writes without those that they depend on.
            self.read_pointer().await?;
            messages.retain(|message| message.sequence > self.cursor);
            let messages = messages.into_iter().map(|message| (message.sequence, message.payload));
            // One bad message must not stop a shard. If it had events, the audit of their writer finds
            // them missing from the next snapshot, and publishes them again.
            for _ in 0..self.apply(messages).await? {
                self.local.report(Report::Skipped).await;
            }
        }
        if is_covered {
            self.read_pointer().await?;
        }
        // The earlier pointer was there before the deltas were read, so none before it is left.
        self.cursor = self.cursor.max(before);
        self.gap.fill(&self.held);
        // Rule 15: a snapshot of an incomplete copy would hide the loss, and let earlier snapshots be purged.
        if !self.damaged.is_empty() && !has(self.local, &self.damaged).await? {
            return Err(self.damage());
        }
        Ok(())
    }

    /// Applies messages from the subscription.
    async fn receive(&mut self, delivered: Vec<Delivery>) -> Result {
        let (mut deltas, mut cursor, mut is_behind) = (Vec::new(), self.cursor, false);
        for delivered in delivered {
            match delivered {
                Delivery::Delta { sequence, .. } if sequence <= cursor => {}
                // Messages were dropped on their way, perhaps because this node was slow.
                Delivery::Delta { previous, .. } if previous > cursor => is_behind = true,
                Delivery::Delta { sequence, payload, .. } => {
                    cursor = sequence;
                    deltas.push((sequence, payload));
                }
                // Rule 5: a snapshot may have events that no delta has.
                Delivery::Pointer { sequence } => is_behind |= sequence > self.latest,
            }
            // Later deltas may depend on what is missing.
            if is_behind {
                break;
            }
        }
        let before = self.cursor;
        // The sequence number of garbage may be garbage too, and would hide all later deltas. A new gap may
        // only be a pointer that was dropped on its way.
        if self.apply(deltas).await? > 0 || self.gap.needs_request() {
            (self.cursor, is_behind) = (before, true);
        }
        if is_behind {
            self.read_and_repair().await?;
        }
        Ok(())
    }

    /// Applies the next deltas, each with its sequence number. Returns the number of those that it
    /// has skipped.
    async fn apply(&mut self, messages: impl IntoIterator<Item = (u64, Vec<u8>)>) -> Result<usize> {
        let (mut batch, mut spent, mut skipped) = (Vec::new(), 0, 0);
        for (sequence, payload) in messages {
            let Some(payload) = self.take_message(sequence, payload) else { continue };
            let Some(deltas) = Published::decode(&payload).filter(|deltas| !deltas.is_empty()) else {
                skipped += 1;
                continue;
            };
            let bytes = payload.len() / deltas.len();
            for published in deltas {
                let events = published.delta.events();
                // An audit finds little else, and need not burden the event loop.
                if self.known.covers(events) && self.held.covers(&published.after) {
                    self.held.union(events);
                    continue;
                }
                // A long tail would pause the clients.
                if spent + cost(bytes, events) > MAX_BATCH_EVENTS {
                    skipped += self.apply_batch(std::mem::take(&mut batch)).await?;
                    spent = 0;
                }
                spent += cost(bytes, events);
                batch.push((sequence, published));
            }
        }
        Ok(skipped + self.apply_batch(batch).await?)
    }

    /// Passes the next message. Returns its payload if it has, or completes, the deltas of another node.
    fn take_message(&mut self, sequence: u64, payload: Vec<u8>) -> Option<Vec<u8>> {
        self.cursor = sequence;
        self.tail += MESSAGE + payload.len() as u64;
        if payload.is_empty() {
            self.gap.request = sequence;
            return None;
        }
        if self.own.remove(&sequence) || self.reservations.push(&payload) {
            return None;
        }
        self.fragments.push(sequence, payload, self.latest)
    }

    /// Applies deltas in one step, except those after a gap (rule 17). Returns the number of those that were refused.
    async fn apply_batch(&mut self, deltas: Vec<(u64, Published<L::Data>)>) -> Result<usize> {
        if deltas.is_empty() {
            return Ok(0);
        }
        let overdue = self.overdue.clone();
        let outcomes = self.local.merge(move |replica| {
            let apply = |(sequence, Published { after, delta }): (u64, Published<L::Data>)| {
                let events = delta.events().clone();
                let is_due = replica.has(&after) || replica.has(&events) || overdue.intersects(&events);
                let outcome = if is_due {
                    Ok(replica.try_apply(delta).is_ok())
                } else {
                    Err(after.difference(replica.version()))
                };
                (sequence, after, events, outcome)
            };
            deltas.into_iter().map(apply).collect::<Vec<_>>()
        });
        let mut refused = 0;
        for (sequence, after, events, outcome) in outcomes.await? {
            match outcome {
                Err(lacking) => self.gap.withhold(sequence, &events, &lacking),
                Ok(false) => refused += 1,
                Ok(true) if self.held.covers(&after) => _ = self.held.union(&events),
                // Other nodes withhold it, so this one publishes it again.
                Ok(true) => {}
            }
            self.gap.fill(&self.held);
        }
        Ok(refused)
    }

    /// Reads the latest pointer, and its snapshot if that has unknown events.
    async fn read_pointer(&mut self) -> Result {
        // A snapshot may be purged while it is read. It is damaged only if no newer one follows.
        while let Some(message) = self.session.stream.pointer(self.shard).await?
            && message.sequence != self.latest
        {
            (self.latest, self.pointer, self.damaged, self.tail) =
                (message.sequence, None, Version::new(), 0);
            let Some(pointer) = Pointer::decode(&message) else {
                self.damaged = self.session.last_decodable_version(self.shard).await?;
                continue;
            };
            if self.read_snapshot(&pointer).await? {
                self.held.union(&pointer.version);
                self.cursor = self.cursor.max(pointer.covers);
                self.pointer = Some(pointer);
                return Ok(());
            }
            self.damaged = pointer.version;
        }
        // A node with a copy replaces the snapshot. Any other would claim that the keys do not exist.
        if self.pointer.is_none() && self.local.merge(|replica| replica.version().is_empty()).await? {
            return Err(self.damage());
        }
        Ok(())
    }

    fn damage(&self) -> StreamError {
        StreamError::DamagedSnapshot { shard: self.shard, sequence: self.latest }
    }

    /// Joins a snapshot, unless the copy has all of its events. Returns false if it is damaged.
    async fn read_snapshot(&self, pointer: &Pointer) -> Result<bool> {
        let (stream, shard, snapshot) = (&self.session.stream, self.shard, pointer.snapshot);
        if has(self.local, &pointer.version).await? {
            return is_intact::<L::Data>(stream, shard, pointer).await;
        }
        if self.session.is_unreadable(shard, snapshot) {
            return Ok(false);
        }
        if self.join_snapshot(pointer).await? {
            return Ok(true);
        }
        // Nodes with a copy only count the parts. One part too many shows them the damage.
        if pointer.parts() > 0 && is_intact::<L::Data>(stream, shard, pointer).await? {
            let number = fastrand::u32(pointer.parts()..);
            stream.append(shard, Subject::Part { snapshot, number }, Vec::new()).await?;
        }
        self.session.record_unreadable(shard, snapshot);
        Ok(false)
    }

    async fn join_snapshot(&self, pointer: &Pointer) -> Result<bool> {
        let part = |number| read_part(&self.session.stream, self.shard, pointer.snapshot, number);
        // No request is in flight between two groups. It would keep the window from others while the join waits.
        let groups = iter(0..pointer.parts())
            .chunks(MAX_PARTS)
            .then(|group| try_join_all(group.into_iter().map(part)));
        // A missing part ends the snapshot, which is then incomplete.
        let parts = groups.map_ok(Option::<Vec<_>>::from_iter).try_take_while(|group| ok(group.is_some()));
        let parts = parts.map_ok(|group| group.unwrap_or_default().concat());
        let bytes = Buffer::new(iter([Ok(pointer.inline.clone())]).chain(parts));
        L::Data::join(self.local, bytes, &pointer.version).await
    }

    /// Publishes all events that the stream lacks (rule 1), also those of other nodes
    /// (rule 2). Returns false if that takes a snapshot: they are much of the shard, or not in the log.
    async fn publish(&mut self) -> Result<bool> {
        let held = self.held.clone();
        let copy = self.local.stored(move |replica| begin_copy(replica, &held)).await?;
        self.append_all(finish_copy(self.local, copy).await?).await
    }

    async fn append_all(&mut self, deltas: Option<Deltas<L::Data>>) -> Result<bool> {
        let Some(mut deltas) = deltas else { return Ok(false) };
        let mut count = 1;
        loop {
            let (message, begun) = (Vec::from_iter(deltas.by_ref().take(count)), Instant::now());
            if message.is_empty() {
                return Ok(true);
            }
            if !self.append(&message).await? {
                return Ok(false);
            }
            count = 1 + begun.elapsed().div_duration_f64(DELTA_INTERVAL) as usize;
        }
    }

    async fn append(&mut self, deltas: &[Delta<L::Data>]) -> Result<bool> {
        let after =
            if L::Data::NEEDS_CAUSAL_ORDER { self.held.difference(&self.named) } else { Version::new() };
        let payload = Published::encode(after, deltas);
        let is_large = payload.len() > MAX_MESSAGE_BYTES;
        if is_large && self.pointer.as_ref().is_none_or(|pointer| pointer.size < 2 * payload.len() as u64) {
            return Ok(false);
        }
        let mut first = u64::MAX;
        for payload in split(payload) {
            let sequence = self.session.stream.append(self.shard, Subject::Delta, payload).await?;
            if sequence <= self.cursor {
                return Err(StreamError::Rewound);
            }
            self.own.insert(sequence);
            first = first.min(sequence);
        }
        self.is_writer = true;
        // Rule 14: the next audit finds out whether the delta is void, and then publishes it again.
        if is_large && self.session.stream.pointer(self.shard).await?.is_some_and(|it| it.sequence > first) {
            return Err(StreamError::VoidDelta);
        }
        self.named = self.held.clone();
        deltas.iter().for_each(|delta| _ = self.held.union(delta.events()));
        self.gap.fill(&self.held);
        Ok(true)
    }
}
