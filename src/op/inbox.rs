//! Exactly-once delivery in causal order, over networks that guarantee neither.
//!
//! ```text
//!             receive                     the events before it are there           poll
//!  network ------------> held, by dot ------------------------------> ready ------------> state
//!                         waits: (awaited, waiting)                                         |
//!  network <--------------------------------------------------------- log <-----------------+
//!             since, resend                                            ^------ send
//! ```
//!
//! Each held envelope waits for one event: the first of those that it names and that has not been
//! delivered. When that event is delivered, the envelope waits for the next one, and never for an
//! earlier one.

mod envelope;
mod limits;
mod op_log;
#[cfg(test)]
mod tests;

use alloc::collections::btree_map::Entry;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::fmt;

pub use envelope::Envelope;
pub use limits::InboxLimits;
pub use op_log::OpLog;

use super::Mint;
use crate::causality::{Dot, ReplicaId, VectorClock, Version};
use crate::lattice::OpBased;

/// Delivers each operation exactly once, and after the operations that its sender had seen.
///
/// An [`OpBased`] type such as [`OpSet`](crate::op::OpSet) needs an inbox between it and a network
/// that loses, duplicates and reorders messages. An inbox does no I/O: you pass incoming envelopes
/// to [`receive`](Self::receive), take the operations that are due from [`poll`](Self::poll), and
/// carry outgoing envelopes yourself. No call has a deadline. Replicas only need to exchange their
/// versions or their missing events periodically, and to answer.
///
/// # Example
///
/// ```
/// use rejoin::op::CausalInbox;
/// use rejoin::op::OpSet;
/// use rejoin::ReplicaId;
///
/// let mut sets = [OpSet::new(), OpSet::new(), OpSet::new()];
/// let mut inboxes = [1, 2, 3].map(|n| CausalInbox::new(ReplicaId::from_u128(n)));
///
/// // `send` prepares an operation, applies it here, and returns the envelope for the others.
/// let mut network = Vec::new();
/// for n in 0..30 {
///     let at = n % 3;
///     network.extend(inboxes[at].send(&mut sets[at], |set, mint| Some(set.prepare_insert(n % 7, mint))));
///     network.extend(inboxes[at].send(&mut sets[at], |set, _| set.prepare_remove(&(n % 5))));
///
///     // This network loses every third envelope, reverses the others, and delivers them twice.
///     if n % 4 == 3 {
///         let sent = std::mem::take(&mut network);
///         let arrives = sent.iter().enumerate().filter(|(n, _)| n % 3 != 0).rev();
///         for (_, envelope) in arrives.clone().chain(arrives) {
///             for (inbox, set) in inboxes.iter_mut().zip(&mut sets) {
///                 inbox.receive(envelope.clone()).expect("there is room");
///                 inbox.deliver(set);
///             }
///         }
///     }
/// }
///
/// // From time to time, a replica asks another one for the operations that it lacks.
/// for (from, to) in [(0, 1), (1, 2), (2, 0), (0, 1)] {
///     let seen = inboxes[to].known();
///     let unseen = inboxes[from].log().since(&seen).expect("not that far behind");
///     let unseen: Vec<_> = unseen.into_iter().cloned().collect();
///     for envelope in unseen {
///         inboxes[to].receive(envelope).expect("there is room");
///     }
///     inboxes[to].deliver(&mut sets[to]);
/// }
/// assert!(sets[0] == sets[1] && sets[1] == sets[2]);
/// ```
///
/// # When to use it
///
/// Use it for operations that must be delivered exactly once and in causal order, where the
/// transport does not do that. It is useless for a [`Crdt`](crate::Crdt): deltas may arrive in any
/// order, and an inbox would only delay them.
///
/// # Hostile envelopes
///
/// Each envelope is accepted or refused as a whole, and memory is bounded by [`InboxLimits`].
/// Envelopes that wait forever use up their sender's share of the room, and no other. An envelope
/// that waits for nothing is accepted even if there is no room at all, so replicas that answer each
/// other with [`since`](OpLog::since) always make progress.
///
/// Forged envelopes are not detected. Of two envelopes with one dot, the first to arrive is
/// delivered and the second is taken for a duplicate, so a sender that sends different ones to
/// different replicas makes them differ forever. Envelopes in another replica's name are accepted,
/// except in the name of the receiving replica. So authenticate senders.
///
/// # Restarts and newcomers
///
/// Store the state and the [log](Self::log) in one atomic write, and [`resume`](Self::resume) from
/// both. Operations that were delivered are not delivered again, and envelopes that only waited
/// will be asked for again. Keep the id only if both were stored before any envelope was sent;
/// otherwise take a new one. A newcomer, and a replica that has fallen behind the logs of the
/// others, begins with a state and its log from another replica, under an id of its own. If the
/// replica has delivered operations that this log does not have, they would be lost: [send them
/// on](OpLog::since) first.
///
/// # Panics
///
/// If the code of a value panics while an operation is applied, the state and the inbox may no
/// longer match. Restore both from storage.
///
/// # Cost
///
/// `O(log n)` for each event that an envelope names, of which there are few: see [`Envelope`].
/// Memory: the log, the waiting envelopes, and 32 bytes for each replica that ever wrote.
///
/// # Where it comes from
///
/// Causal broadcast was described by Birman, Schiper and Stephenson (1991). Prakash, Raynal and
/// Singhal (1997) showed that it is enough to name the heads.
#[derive(Clone, Debug)]
pub struct CausalInbox<O> {
    replica: ReplicaId,
    limits: InboxLimits<O>,
    log: OpLog<O>,
    log_size: u64,
    /// The events that the next operation follows, beside the operation before it: see
    /// [`Envelope`].
    heads: VectorClock,
    /// The envelopes that have arrived and have not been delivered.
    held: BTreeMap<Dot, Envelope<O>>,
    /// The room that they take.
    taken: u64,
    /// The same by sender.
    shares: BTreeMap<ReplicaId, u64>,
    /// The senders among them of which nothing was delivered yet.
    newcomers: BTreeSet<ReplicaId>,
    /// Pairs (awaited, waiting), one for each held envelope that is not due.
    waits: BTreeSet<(Dot, Dot)>,
    /// The held envelopes that are due.
    ready: VecDeque<Dot>,
}

/// The reason why an envelope was refused. Nothing has changed, and it may be sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum InboxError {
    /// The envelope would have to wait, and there is no room: [poll](CausalInbox::poll), and ask
    /// for the [missing](CausalInbox::missing) events.
    Full,
    /// The envelope would have to wait, and its sender has no room left.
    SenderFull,
    /// The envelope is or follows an event far beyond those delivered: ask for the earlier ones.
    TooFar,
    /// The sender is unknown, and there are too many senders already.
    TooManyReplicas,
    /// The envelope is or follows an event of this replica that this replica does not know. Either
    /// its sender lies, or an older state was restored: [resume](CausalInbox::resume) under a new
    /// id, and the forgotten events can be received again.
    Forgotten,
}

impl fmt::Display for InboxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            InboxError::Full => "there is no room for envelopes that have to wait",
            InboxError::SenderFull => "too many envelopes of this sender are waiting",
            InboxError::TooFar => "the envelope is too far ahead of the delivered events",
            InboxError::TooManyReplicas => "too many replicas have sent something",
            InboxError::Forgotten => "the envelope names an event of this replica that it does not know of",
        })
    }
}

impl core::error::Error for InboxError {}

impl<O> CausalInbox<O> {
    /// Creates an inbox that has delivered nothing. No other inbox may have the same id.
    pub fn new(replica: ReplicaId) -> Self {
        CausalInbox::resume(replica, OpLog::default(), InboxLimits::default())
    }

    /// Creates an inbox that has delivered the operations of `log`. Use it with the state that was
    /// stored together with the log.
    ///
    /// The id may be the previous one or a new one: see [Restarts](Self#restarts-and-newcomers).
    /// The first operation afterwards names one event of each replica, unless the envelopes in the
    /// log show that fewer are enough.
    ///
    /// ```
    /// use rejoin::op::{CausalInbox, InboxLimits};
    /// use rejoin::op::OpSet;
    /// use rejoin::ReplicaId;
    ///
    /// let (id, mut set) = (ReplicaId::from_u128(1), OpSet::new());
    /// let mut inbox = CausalInbox::new(id);
    /// let envelope = inbox.send(&mut set, |set, mint| Some(set.prepare_insert("tea", mint)));
    ///
    /// // Stored in one atomic write, and read after a restart:
    /// let (set, log) = (set.clone(), inbox.log().clone());
    /// let mut inbox = CausalInbox::resume(id, log, InboxLimits::default());
    /// assert!(set.contains("tea"));
    /// assert_eq!(inbox.receive(envelope.unwrap()), Ok(false)); // it was delivered before
    /// ```
    pub fn resume(replica: ReplicaId, log: OpLog<O>, limits: InboxLimits<O>) -> Self {
        let log_size = log.iter().map(|envelope| limits.room(envelope)).sum();
        // The envelopes of these events are gone, and with them the heads. The last event of each
        // replica covers all of them.
        let last = log.dropped().intervals().map(|(id, _, last)| (id, last));
        let heads = last.filter(|(id, _)| *id != replica).collect();
        let mut inbox = CausalInbox {
            replica,
            limits,
            log: OpLog::default(),
            log_size,
            heads,
            held: BTreeMap::new(),
            taken: 0,
            shares: BTreeMap::new(),
            newcomers: BTreeSet::new(),
            waits: BTreeSet::new(),
            ready: VecDeque::new(),
        };
        log.iter().for_each(|envelope| inbox.head(envelope));
        // The limit may be lower now than when the log was stored.
        inbox.log = log;
        inbox.trim();
        inbox
    }

    /// Returns the id that this inbox sends under.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// Returns the log of delivered operations, to store with the state and to answer other
    /// replicas from.
    pub fn log(&self) -> &OpLog<O> {
        &self.log
    }

    /// Consumes the inbox and returns the log, for example to [resume](Self::resume) under another
    /// id.
    pub fn into_log(self) -> OpLog<O> {
        self.log
    }

    /// Returns the delivered events, including sent ones.
    pub fn delivered(&self) -> &Version {
        self.log.version()
    }

    /// Returns the events that were delivered or are waiting, and need not be sent again.
    /// `O(r + n)`.
    pub fn known(&self) -> Version {
        let mut known = self.delivered().clone();
        known.extend(self.held.keys().copied());
        known
    }

    /// Returns the missing events: those that a waiting envelope follows and that are not here.
    /// `O(n)` for `n` events named by waiting envelopes.
    ///
    /// It is empty if nothing waits. If something waits and it is empty nevertheless, some
    /// envelopes wait for each other, which cannot happen among honest senders: see
    /// [`discard`](Self::discard).
    ///
    /// ```
    /// use rejoin::op::CausalInbox;
    /// use rejoin::op::OpSet;
    /// use rejoin::ReplicaId;
    ///
    /// let (mut here, mut there) = (OpSet::new(), OpSet::new());
    /// let [mut a, mut b] = [1, 2].map(|n| CausalInbox::new(ReplicaId::from_u128(n)));
    /// a.send(&mut here, |set, mint| Some(set.prepare_insert("tea", mint))); // lost on its way
    /// let second = a.send(&mut here, |set, mint| Some(set.prepare_insert("milk", mint)));
    /// b.receive(second.unwrap()).unwrap();
    /// assert_eq!(b.deliver(&mut there), 0); // it follows the first one
    ///
    /// let missing = b.missing();
    /// for envelope in a.log().resend(&missing) {
    ///     b.receive(envelope.clone()).unwrap();
    /// }
    /// assert_eq!(b.deliver(&mut there), 2);
    /// ```
    pub fn missing(&self) -> Version {
        let mut missing = Version::new();
        for (replica, count) in self.held.values().flat_map(Envelope::names) {
            let last = self.delivered().last(replica);
            if last < count {
                missing.insert_run(replica, last + 1, count);
            }
        }
        // An event that waits here has arrived.
        missing.subtract(&self.held.keys().copied().collect());
        missing
    }

    /// Returns the envelopes that have arrived and have not been delivered, by dot. They include
    /// those that are due and were not polled.
    pub fn waiting(&self) -> impl ExactSizeIterator<Item = &Envelope<O>> {
        self.held.values()
    }

    /// Returns the room that the [waiting](Self::waiting) envelopes take.
    pub fn room_taken(&self) -> u64 {
        self.taken
    }

    /// Discards all waiting envelopes of `sender`, and returns how many there were. They may be
    /// sent again.
    ///
    /// Use it for senders whose envelopes wait for events that no replica has. Such envelopes take
    /// room, but delay only those that follow them.
    ///
    /// `O(m log n)` for `m` envelopes of the sender. If one of them is due, all that are due are
    /// visited, so poll first.
    pub fn discard(&mut self, sender: ReplicaId) -> usize {
        let [first, last] = [1, Dot::MAX_COUNTER].map(|counter| Dot::trusted(sender, counter));
        let discarded: Vec<Dot> = self.held.range(first..=last).map(|(dot, _)| *dot).collect();
        let mut was_due = false;
        for dot in &discarded {
            match self.held.remove(dot).and_then(|envelope| envelope.awaits(self.delivered(), None)) {
                Some(awaited) => drop(self.waits.remove(&(awaited, *dot))),
                // It is in `ready`, which is searched only if there is such an envelope.
                None => was_due = true,
            }
        }
        if was_due {
            self.ready.retain(|dot| dot.replica() != sender);
        }
        self.taken = self.taken.saturating_sub(self.shares.remove(&sender).unwrap_or(0));
        self.newcomers.remove(&sender);
        self.assert_invariants();
        discarded.len()
    }

    /// Accepts an envelope. Returns true if it is new and false if it was here already, so a gossip
    /// protocol knows when to stop passing it on. Operations that are due now come out of
    /// [`poll`](Self::poll).
    ///
    /// # Errors
    ///
    /// [`InboxError`]; nothing has changed. An envelope that is due is never refused for lack of
    /// room.
    pub fn receive(&mut self, envelope: Envelope<O>) -> Result<bool, InboxError> {
        let dot = envelope.dot();
        if self.delivered().contains(dot) || self.held.contains_key(&dot) {
            return Ok(false);
        }
        // An envelope that is due is accepted even if there is no room. Otherwise an inbox full of
        // waiting envelopes could refuse the very events that these wait for.
        let awaited = envelope.awaits(self.delivered(), None);
        let room = self.limits.room(&envelope);
        self.admit(&envelope, awaited.is_some().then_some(room))?;
        self.take_room(dot.replica(), room);
        self.held.insert(dot, envelope);
        self.wait(dot, awaited);
        self.assert_invariants();
        Ok(true)
    }

    /// Checks whether an envelope may be accepted, which takes `room` if it has to wait.
    fn admit(&self, envelope: &Envelope<O>, room: Option<u64>) -> Result<(), InboxError> {
        let (delivered, sender) = (self.delivered(), envelope.dot().replica());
        // Only this replica writes under its id, and it delivers its own operations at once. So the
        // event was forgotten here, or it is forged.
        if sender == self.replica || envelope.after().get(self.replica) > delivered.last(self.replica) {
            return Err(InboxError::Forgotten);
        }
        let is_far =
            |(replica, count): (_, u64)| count.saturating_sub(delivered.last(replica)) > self.limits.ahead;
        if envelope.names().any(is_far) {
            return Err(InboxError::TooFar);
        }
        // The version keeps an entry for each sender forever, so their number is limited.
        let is_known = delivered.last(sender) > 0 || self.newcomers.contains(&sender);
        if !is_known && delivered.interval_count() + self.newcomers.len() >= self.limits.replicas {
            return Err(InboxError::TooManyReplicas);
        }
        let Some(room) = room else { return Ok(()) };
        // The share is checked first: a sender that floods the inbox uses up its own room and no
        // other's.
        if self.shares.get(&sender).unwrap_or(&0) + room > self.limits.waiting_of_one {
            return Err(InboxError::SenderFull);
        }
        if self.taken + room > self.limits.waiting {
            return Err(InboxError::Full);
        }
        Ok(())
    }

    /// Returns the next operation that is due, in the order in which they became due. It counts as
    /// delivered now, so apply it.
    pub fn poll(&mut self) -> Option<O>
    where
        O: Clone,
    {
        let dot = self.ready.pop_front()?;
        let envelope = self.held.remove(&dot)?;
        self.free_room(&envelope);
        let op = envelope.op().clone();
        self.record(envelope);
        // Each envelope that has waited for this event waits for the next one that it names, or is
        // due.
        while let Some(waiting) = self.take_one_that_awaits(dot) {
            let awaited = self.held.get(&waiting).and_then(|held| held.awaits(self.delivered(), Some(dot)));
            self.wait(waiting, awaited);
        }
        self.assert_invariants();
        Some(op)
    }

    /// Applies all operations that are due, and returns how many there were.
    pub fn deliver(&mut self, state: &mut impl OpBased<Op = O>) -> usize
    where
        O: Clone,
    {
        let mut n = 0;
        while let Some(op) = self.poll() {
            state.effect(op);
            n += 1;
        }
        n
    }

    /// Prepares an operation, applies it to `state`, and returns the envelope for the other
    /// replicas; or `None` if `prepare` returns none. It counts as delivered here.
    ///
    /// `prepare` gets a [`Mint`] for the one dot that an operation may need. That is then the
    /// envelope's dot, too.
    ///
    /// # Panics
    ///
    /// If `prepare` takes more than one dot, or if this replica has used all of its 2⁴⁴ − 1 dots.
    /// Nothing has been done.
    pub fn send<T: OpBased<Op = O>>(
        &mut self,
        state: &mut T,
        prepare: impl FnOnce(&T, &mut Mint) -> Option<O>,
    ) -> Option<Envelope<O>>
    where
        O: Clone,
    {
        let last = self.delivered().last(self.replica);
        // There is no dot with the counter 0: this replica has not sent anything then.
        let before = Dot::new(self.replica, last);
        let mut mint = before.map_or_else(|| Mint::new(self.replica), Mint::resume);
        let op = prepare(state, &mut mint)?;
        let dot = Dot::new(self.replica, last + 1)
            .expect("this replica has used all its dots: resume under a new id");
        assert!(
            mint.replica() == self.replica && mint.last() <= dot.counter(),
            "an operation has one dot at most"
        );
        // The heads never name this replica, so the envelope is sound.
        let envelope = Envelope::new(dot, self.heads.clone(), op)?;
        state.effect(envelope.op().clone());
        self.record(envelope.clone());
        self.assert_invariants();
        Some(envelope)
    }

    fn take_room(&mut self, sender: ReplicaId, room: u64) {
        if self.delivered().last(sender) == 0 {
            self.newcomers.insert(sender);
        }
        self.taken += room;
        *self.shares.entry(sender).or_default() += room;
    }

    /// Prepares the delivery of an envelope.
    fn free_room(&mut self, envelope: &Envelope<O>) {
        let (sender, room) = (envelope.dot().replica(), self.limits.room(envelope));
        self.newcomers.remove(&sender);
        self.taken = self.taken.saturating_sub(room);
        if let Entry::Occupied(mut share) = self.shares.entry(sender) {
            match share.get().saturating_sub(room) {
                // An empty share would stay forever.
                0 => drop(share.remove()),
                left => *share.get_mut() = left,
            }
        }
    }

    /// Records that an envelope is delivered.
    fn record(&mut self, envelope: Envelope<O>) {
        self.head(&envelope);
        self.log_size += self.limits.room(&envelope);
        self.log.push(envelope);
        self.trim();
    }

    /// Replaces the heads that an envelope follows by the envelope. Operations that were sent from
    /// here are implied, and so are not among the heads.
    fn head(&mut self, envelope: &Envelope<O>) {
        for (replica, count) in envelope.after().iter() {
            if self.heads.get(replica) <= count {
                self.heads.counts.remove(&replica);
            }
        }
        if envelope.dot().replica() != self.replica {
            self.heads.counts.insert(envelope.dot().replica(), envelope.dot().counter());
        }
    }

    /// Removes envelopes from the log until it is within its limit.
    fn trim(&mut self) {
        while self.log_size > self.limits.log
            && let Some(envelope) = self.log.pop()
        {
            self.log_size = self.log_size.saturating_sub(self.limits.room(&envelope));
        }
    }

    /// Makes an envelope wait for an event, or marks it as due.
    fn wait(&mut self, waiting: Dot, awaited: Option<Dot>) {
        match awaited {
            Some(awaited) => {
                self.waits.insert((awaited, waiting));
            }
            None => self.ready.push_back(waiting),
        }
    }

    fn take_one_that_awaits(&mut self, dot: Dot) -> Option<Dot> {
        // Pairs are sorted by the awaited event, so one search finds the first of them.
        let first = Dot::trusted(ReplicaId::from_u128(0), 1);
        let wait = *self.waits.range((dot, first)..).next().filter(|(awaited, _)| *awaited == dot)?;
        self.waits.remove(&wait);
        Some(wait.1)
    }

    /// Checks the invariants that are quick to check. The tests check the others from outside.
    fn assert_invariants(&self) {
        debug_assert_eq!(
            self.held.len(),
            self.waits.len() + self.ready.len(),
            "each held envelope waits or is due"
        );
        debug_assert!(self.shares.len() <= self.held.len(), "each share has held envelopes");
        debug_assert!(self.newcomers.len() <= self.shares.len(), "newcomers have held envelopes");
        debug_assert_eq!(
            self.held.is_empty(),
            self.taken == 0,
            "held envelopes take room, and nothing else does"
        );
        debug_assert!(self.log_size <= self.limits.log, "the log keeps to its limit");
        debug_assert_eq!(self.heads.get(self.replica), 0, "operations of this replica are implied");
    }
}
