//! One side of a conversation between two replicas.
//!
//! ```text
//! link          the phases of a conversation, and the handling of frames and messages
//! poll          the next frame, and the time for it
//! handshake     the first frames, which compare fingerprints
//! open          the conversation once both versions are known
//! known         the events that each side is known to have
//! push          the events of the log that the peer lacks
//! exchange      what a log no longer has: set reconciliation, and state transfer
//! transfer      the same in slices, for large states
//! names         small numbers in place of replica ids
//! rate_limit    how much work a peer may ask for
//! outdated      one-way links, to peers that run newer code
//! ../peer       the peer's identity, and what a group lets it do
//! ../transport  messages in order, from frames that may be lost
//! ```

mod deferred;
mod exchange;
mod handshake;
mod known;
mod names;
mod open;
mod outdated;
mod poll;
mod push;
mod rate_limit;
mod stats;
mod transfer;

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::fmt;

#[cfg(any(test, feature = "sim"))]
pub(crate) use self::handshake::Handshake;
pub(crate) use self::known::Report;
use self::known::{Known, Reported};
use self::names::Names;
use self::open::Open;
pub(super) use self::outdated::Outdated;
use self::rate_limit::{Introductions, RateLimit};
pub use self::stats::Stats;
use super::message::{Message, STATE};
use super::peer::Peer;
use super::shared::id_quota::PeerName;
use super::transport::{Frame, Stream};
use super::{Config, LinkError, Transport};
use crate::causality::{ReplicaId, Version};
use crate::codec::Input;
use crate::replica::{Replica, Replicated};

/// One side of a conversation between two replicas: a state machine without I/O or a clock.
///
/// Both sides hold a link. Pass each frame that [`poll_frame`](Self::poll_frame) returns to the
/// peer's [`handle_frame`](Self::handle_frame), over any transport; frames may be lost, duplicated
/// and delayed. Each event that one replica learns, from any source, reaches the other once, and is
/// never sent back to where it came from.
///
/// ```
/// use rejoin::sync::{Config, Link};
/// use rejoin::{OrSet, Replica};
///
/// let mut shop = Replica::<OrSet<String>>::new();
/// let mut branch = Replica::<OrSet<String>>::new();
/// shop.edit(|books| books.insert("Emma".into()));
/// branch.edit(|books| books.insert("Persuasion".into()));
///
/// let mut to_branch = Link::random(Config::default());
/// let mut to_shop = Link::random(Config::default());
/// loop {
///     let (there, back) = (to_branch.poll_frame(&mut shop, 0), to_shop.poll_frame(&mut branch, 0));
///     if there.is_none() && back.is_none() {
///         break;
///     }
///     if let Some(frame) = there {
///         to_shop.handle_frame(&mut branch, 0, &frame)?;
///     }
///     if let Some(frame) = back {
///         to_branch.handle_frame(&mut shop, 0, &frame)?;
///     }
/// }
/// assert_eq!(shop.state(), branch.state());
/// # Ok::<(), rejoin::sync::LinkError>(())
/// ```
///
/// # Phases
///
/// The handshake compares fingerprints, so replicas that are equal need 108 bytes. Otherwise each
/// side sends its version, and gets the events that it lacks if the peer's log reaches back far
/// enough. If it does not, the two run anti-entropy: they reconcile their facts with invertible
/// Bloom lookup tables (IBLTs), at a cost in proportion to the difference. If most facts differ, or
/// the type has none, one side sends its whole state. From then on events are pushed as they come,
/// and each side reports its version from time to time: see [`Config::probe`].
///
/// # Order
///
/// Events arrive in causal order, whatever the order of frames is.
///
/// # Cost
///
/// Handling a frame costs `O(bytes · log n)`. Work that a message causes beyond its own bytes
/// (visiting facts, logs and versions) is bounded by [`Config::max_work_rate`] for each peer, and
/// shared by links that are asked for the same thing.
///
/// # Memory
///
/// Three versions ([`Config::intervals`]), a window of frames in each direction
/// ([`Config::window`]), and one incoming message ([`Config::limits`]). Long outgoing messages and
/// reconciliations are bounded for all links of a replica together ([`Config::max_buffered`]). A
/// reconciliation holds 16 bytes for each fact, which links share if their reconciliations began at
/// the same version.
pub struct Link<T: Replicated> {
    stream: Stream,
    hello: Option<Hello>,
    names: Names,
    state: LinkState,
    backoff: Backoff,
    /// Before this time only new events need to be sent, unless a frame comes in.
    idle_until: u64,
    /// The time of the last poll, if there was nothing to send.
    idle_at: Option<u64>,
    phase: Phase<T>,
    /// The messages that wait for a merge.
    deferred: VecDeque<Message<T>>,
}

/// The content of the handshake.
struct Hello {
    version: Version,
    /// The number of the replica's changes at that time.
    changes: u64,
}

/// The data that all phases use.
#[derive(Default)]
struct LinkState {
    config: Config,
    peer: Peer,
    reported: Reported,
    rate_limit: RateLimit,
    /// The work that the peer's events have caused. Events do not wait for its requests, and so
    /// have a rate limit of their own.
    applying: RateLimit,
    /// The time since which the peer's request waits for room, if it does.
    waits_for_room: Option<u64>,
    introductions: Introductions,
    /// The newer data that the peer has sent. While there is any, the link accepts no events.
    outdated: Option<Outdated>,
    /// The end of the part of the log that was ever sent to the peer.
    reached: u64,
    /// The last change of the announcements that the peer knows.
    announced: u64,
    stats: Stats,
}

impl LinkState {
    /// Returns true if this side accepts no events.
    fn is_one_way(&self) -> bool {
        self.outdated.is_some() || self.peer.permissions.is_read_only
    }

    /// Returns true if there may be announcements that the peer does not know.
    #[inline]
    fn has_announcements<T: Replicated>(&self, replica: &Replica<T>) -> bool {
        self.announced != replica.shared.presence.changes()
    }
}

/// The phase of the conversation.
#[allow(clippy::large_enum_variant, reason = "there is one for each link, and nearly all are open")]
enum Phase<T: Replicated> {
    /// The peer has not answered yet.
    Calling {
        has_reported: bool,
    },
    /// The versions differ, and the peer has not sent its own.
    Differing {
        has_reported: bool,
    },
    Open(Open<T>),
}

impl<T: Replicated> fmt::Debug for Phase<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Phase::Calling { .. } => f.write_str("Calling"),
            Phase::Differing { .. } => f.write_str("Differing"),
            Phase::Open(open) => open.fmt(f),
        }
    }
}

/// The exponential backoff after consecutive failed conversations.
#[derive(Clone, Copy, Debug, Default)]
struct Backoff {
    failures: u32,
    until: u64,
}

/// Versions with at most this many intervals are visited without a charge.
const FREE: u64 = 64;

impl<T: Replicated> Link<T> {
    /// Creates a link that has not sent anything, with a random session number.
    #[cfg(feature = "std")]
    pub fn random(config: Config) -> Self {
        Link::new(u32::from_le_bytes(super::random()), config)
    }

    /// Creates a link that has not sent anything. `session`, its session number, distinguishes this
    /// conversation from earlier ones between the same two replicas, so it must be drawn anew for
    /// each: [`random`](Self::random) does so. This function is for programs without `std`, and for
    /// tests that must be reproducible.
    pub fn new(session: u32, config: Config) -> Self {
        Link {
            stream: Stream::new(session.max(1)),
            hello: None,
            names: Names::default(),
            state: LinkState { config: config.sound(), ..LinkState::default() },
            backoff: Backoff::default(),
            idle_until: 0,
            idle_at: None,
            phase: Phase::Calling { has_reported: false },
            deferred: VecDeque::new(),
        }
    }

    /// Marks the peer as authenticated by the transport, and as one of this application's replicas.
    /// `name` is the application's own name for it, the same in each conversation with it.
    ///
    /// Other messages are accepted from all peers alike; the guide lists [which attacks remain
    /// possible](crate::guide::replicas#authenticated-peers). For an authenticated peer:
    ///
    /// * If it reports writes of this replica that this replica does not have, they count as
    ///   forgotten, and this replica takes another id.
    /// * It is admitted to the [group](super::Group) of this replica, as a newcomer with an empty
    ///   state, or under its next id if it is a member that must take one. If its group was founded
    ///   separately, the two groups unite, provided that the peer has authenticated this replica
    ///   too.
    /// * It may bring any number of replica ids that are unknown here: see [`Config::max_new_ids`].
    ///
    /// Each id that a peer causes stays in all versions forever, so there is a quota for each name:
    /// 4 within an hour, and 64 while the replica runs.
    #[must_use]
    pub fn authenticated_as(mut self, name: PeerName) -> Self {
        self.state.peer.authenticate(name);
        self
    }

    /// Accepts new events and announcements only from the replicas for which `is_permitted` returns
    /// true, so that a client cannot write under the id of another. Deltas, states and
    /// reconciliations are all checked, at a cost of `O(log n)` for each interval of their events.
    ///
    /// Other events are refused with [`LinkError::Forbidden`]. An honest peer causes that too if it
    /// has events that have not arrived here yet. The peer may not have settled anything, and may
    /// announce under eight ids.
    ///
    /// ```
    /// use rejoin::sync::{Config, Link};
    /// use rejoin::{Counter, ReplicaId};
    ///
    /// let phone = ReplicaId::random();
    /// let to_phone = Link::<Counter>::random(Config::default()).only_from(move |id| id == phone);
    /// ```
    #[must_use]
    pub fn only_from(mut self, is_permitted: impl Fn(ReplicaId) -> bool + Send + Sync + 'static) -> Self {
        self.state.peer.permissions.ids = Some(Arc::new(is_permitted));
        self
    }

    /// Makes the link one-way: the peer receives all events, and none of its own are accepted. It is
    /// notified, and stops sending them. Announcements still pass in both directions.
    #[must_use]
    pub fn read_only(mut self) -> Self {
        self.state.peer.permissions.is_read_only = true;
        self
    }

    /// Takes back the announcements that the peer has made under [its own ids](Self::only_from).
    /// Call it when the connection has ended, so that others need not wait for their timeout.
    pub fn withdraw_announcements(&self, replica: &mut Replica<T>, now: u64) {
        for id in &self.state.peer.permissions.announcers {
            replica.shared.presence.withdraw(*id, now);
        }
    }

    /// Returns the peer's version, as it last reported it: these events are safe there. Empty
    /// before the first report.
    pub fn peer_version(&self) -> &Version {
        self.known().map_or(Version::EMPTY, Known::peer_version)
    }

    /// Returns true if the peer has reported its version, so that an empty
    /// [`peer_version`](Self::peer_version) means an empty replica.
    pub fn has_peer_version(&self) -> bool {
        self.known().is_some()
    }

    /// Returns the peer's version once all events that were sent to it have arrived. `O(n)` for `n`
    /// replicas.
    pub fn expected_version(&self) -> Version {
        self.known().map_or_else(Version::new, Known::expected_version)
    }

    fn known(&self) -> Option<&Known> {
        if let Phase::Open(open) = &self.phase { Some(&open.known) } else { None }
    }

    /// Returns true if the peer has answered, everything that was sent has arrived, and nothing is
    /// left to send but the reports that [`Config::probe`] asks for.
    pub fn is_idle(&self, replica: &Replica<T>) -> bool {
        let Phase::Open(open) = &self.phase else { return false };
        self.stream.is_idle() && !self.state.reported.is_due() && open.is_idle(replica, &self.state)
    }

    /// Returns true if the peer has answered.
    pub(super) fn is_answered(&self) -> bool {
        !matches!(self.phase, Phase::Calling { .. })
    }

    /// Returns the end of the part of the log that was ever sent to the peer. Events that are sent
    /// once more do not change it.
    pub(super) fn reached(&self) -> u64 {
        self.state.reached
    }

    /// Returns the session numbers of this side and of the peer.
    #[cfg(test)]
    pub(super) fn sessions(&self) -> (u32, Option<u32>) {
        self.stream.sessions()
    }

    /// Returns the link's traffic so far.
    pub fn stats(&self) -> Stats {
        self.state.stats
    }

    /// Returns the number of bytes that the link holds, without those that several links share.
    pub fn buffered(&self) -> usize {
        let intervals = self.state.reported.intervals()
            + self.state.peer.intervals()
            + self.known().map_or(0, Known::intervals)
            + self.hello.as_ref().map_or(0, |hello| hello.version.interval_count());
        self.stream.held() + intervals * 32 + self.names.held()
    }

    /// Reports this replica's version with the next frame, without waiting for [`Config::probe`].
    pub fn report_version(&mut self) {
        self.idle_until = 0;
        self.state.reported.set_due();
    }

    /// Holds back the deltas of other replicas from a [position](Replica::log_position) of the log on,
    /// until a later call moves it. Where all replicas are linked with each other, the peer gets these
    /// from their writers, and need not get them twice. Pass the position of a moment ago, so that the
    /// peer's reports have arrived, or `u64::MAX` to hold nothing back, as each new conversation does.
    ///
    /// They are sent at once before a write of this replica, and while the log is more than half full.
    /// The position must not lie within [combined](Replica::combine_since) deltas.
    pub fn hold_relays(&mut self, position: u64) {
        if let Phase::Open(open) = &mut self.phase {
            open.push.held = position;
        }
    }

    /// Handles a frame from the peer. Returns true if the state has grown, or if a replica has
    /// [announced](Replica::announce) something. Then [poll](Self::poll_frame) this link and the
    /// replica's others.
    ///
    /// # Errors
    ///
    /// [`LinkError`]: nothing of the refused message was applied, and the conversation starts anew.
    /// Drop the link, or keep it and let the peer try again, as [the error
    /// says](LinkError::should_wait). Earlier messages, also of the same frame, are not undone.
    /// Bytes that are not a frame are ignored. Data of newer code is not an error: see
    /// [`outdated`](Self::outdated).
    pub fn handle_frame(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        frame: &[u8],
    ) -> Result<bool, LinkError> {
        let frame = Frame::read(frame)?;
        // A damaged datagram may look like a frame of an ordered transport, so only that side can
        // detect a mismatch.
        if self.state.config.transport == Transport::Ordered && frame.is_checked() {
            return Err(LinkError::OtherTransport);
        }
        if frame.is_of_another(self.stream.sessions().1) && !self.may_call(now) {
            return Ok(false);
        }
        let is_acknowledgement = frame.is_acknowledgement();
        // An acknowledgement makes nothing due, so the next poll stays cheap.
        if !is_acknowledgement {
            self.idle_until = 0;
        }
        let result = self.try_handle(replica, now, frame);
        if is_acknowledgement && !self.stream.is_idle() {
            // Other frames may now have to be retransmitted earlier.
            self.idle_until = self.idle_until.min(now.saturating_add(self.state.config.retry));
        }
        if result.is_err() {
            self.fail(now);
        }
        result
    }

    /// Returns true if the peer may begin another conversation. This side must hash its version for
    /// that, so a peer that has exceeded its rate limit must wait: its call is ignored, and it
    /// calls again.
    fn may_call(&mut self, now: u64) -> bool {
        let is_open = self.state.rate_limit.is_open(now, self.state.config.max_work_rate);
        if !is_open && self.state.config.transport == Transport::Ordered && self.stream.sessions().1.is_some()
        {
            // The frames after the call would otherwise pass for those of the present conversation.
            self.begin_anew();
        }
        is_open
    }

    /// Restarts the conversation under another session number, which makes the peer restart, too.
    fn begin_anew(&mut self) {
        self.stream = self.stream.renewed();
        self.hello = None;
        self.forget();
    }

    /// Forgets everything about the peer, except for its rate limits.
    fn forget(&mut self) {
        self.idle_until = 0;
        self.names = Names::default();
        self.deferred.clear();
        self.state.reported = Reported::default();
        self.state.announced = 0;
        self.state.peer = self.state.peer.anew();
        self.begin_outdated();
        self.phase = Phase::Calling { has_reported: false };
    }

    /// Records that the conversation has failed. After the first failure it restarts at once.
    fn fail(&mut self, now: u64) {
        self.begin_anew();
        // A message that was refused twice will probably be refused again. Without backoff it would
        // be sent all the time.
        if self.backoff.failures > 0 {
            let wait = self.state.config.retry.saturating_mul(1 << self.backoff.failures.min(16));
            // A message that names too many replicas would otherwise be sent again and again,
            // however large it is.
            let until_welcome = self.state.introductions.refused_until().saturating_sub(now);
            self.backoff.until = now.saturating_add(wait.min(self.state.config.probe.max(until_welcome)));
        }
        self.backoff.failures += 1;
    }

    fn try_handle(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        frame: Frame<'_>,
    ) -> Result<bool, LinkError> {
        // The events that are written from here on can then be sent, and need no anti-entropy.
        replica.need_log();
        let mut grew = false;
        // Deferred messages must not pile up.
        if self.is_deferring() {
            replica.finish_slices();
            while let Some(message) = self.deferred.pop_front() {
                grew |= self.handle_message(replica, now, message)?;
            }
        }
        let (session, _) = self.stream.sessions();
        let arrival = self.stream.handle(frame, now, &self.state.config)?;
        if arrival.is_anew {
            self.forget();
            // The handshake stays the same as long as this side's session number does.
            if self.stream.sessions().0 != session {
                self.hello = None;
            }
        }
        if arrival.is_met {
            self.meet(replica, now)?;
        }
        for bytes in &arrival.messages {
            grew |= self.handle_messages(replica, now, bytes)?;
            if matches!(&self.phase, Phase::Open(open) if open.is_at_odds()) {
                self.fail(now);
            }
            if matches!(self.phase, Phase::Calling { .. }) {
                // The rest belongs to the conversation that has failed.
                break;
            }
        }
        Ok(grew)
    }

    /// Handles the link messages in one message of the stream.
    fn handle_messages(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        bytes: &[u8],
    ) -> Result<bool, LinkError> {
        let limits = self.state.config.limits.clone();
        // The reader borrows the names while messages are handled, which needs the rest of the
        // link.
        let mut directory = core::mem::take(&mut self.names.directory);
        let is_state = bytes.first() == Some(&STATE);
        let mut input = if is_state {
            // A state is encoded for all peers, and names replicas in full.
            Input::of(bytes, &limits)
        } else {
            Input::within(bytes, &limits, &mut directory)
        };
        let (mut grew, mut result, mut last, mut newer) = (false, Ok(()), None, None);
        let memory = input.memory_left();
        let is_at_odds = |link: &Self| matches!(&link.phase, Phase::Open(open) if open.is_at_odds());
        while result.is_ok() && !input.is_at_end() && !is_at_odds(self) {
            result = match Message::read(&mut input, &mut last) {
                Ok(None) => break,
                Ok(Some(message)) => {
                    self.handle_or_defer(replica, now, message).map(|has_grown| grew |= has_grown)
                }
                Err(error) if error.is_newer() => {
                    newer = Some(error);
                    break;
                }
                Err(error) => Err(error.into()),
            };
        }
        self.state.stats.decoded += memory.saturating_sub(input.memory_left());
        self.names.directory = directory;
        result?;
        if let Some(error) = newer {
            self.meet_newer(error, now);
        }
        if let Phase::Open(open) = &mut self.phase
            // If `known` lacks events of the peer, it must not decide which events are stable.
            && open.known.is_understood()
        {
            self.state.peer.note(replica, open.known.peer_version(), now)?;
        }
        Ok(grew)
    }

    fn handle_message(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        message: Message<T>,
    ) -> Result<bool, LinkError> {
        match (&mut self.phase, message) {
            (_, Message::Name(name)) => self.state.peer.named(name),
            (_, Message::Outside(outside)) => return Err(outside.refused()),
            (_, Message::Present(mut notices)) => {
                notices.retain(|notice| self.state.peer.permissions.may_announce(notice.replica));
                let (me, session) = (replica.id(), self.stream.sessions().0);
                return Ok(replica.shared.presence.handle_notices(notices, me, session, now));
            }
            (phase, Message::Outdated) => {
                self.state.peer.is_outdated = true;
                if let Phase::Open(open) = phase
                    && open.known.forget_sent()
                {
                    // The peer has not applied these events, so it does not know that this side has
                    // them.
                    self.state.reported.set_repeat();
                }
            }
            (Phase::Differing { has_reported }, Message::Have(report @ Report { is_whole: true, .. })) => {
                if !*has_reported {
                    self.state.reported.set_due();
                }
                self.state.peer.handle_claim(replica, &report.new_events, now);
                let known = Known::nothing(self.stream.sessions().1.unwrap_or(0));
                let mut open = Open::new(known, now, &self.state.config);
                open.handle_report(report, false, &mut self.state)?;
                self.phase = Phase::Open(open);
            }
            (Phase::Open(open), message) => {
                let grew = open.handle_message(replica, now, message, &self.stream, &mut self.state)?;
                if grew {
                    // A conversation that brings something is a success, so the next failure needs
                    // no backoff.
                    self.backoff.failures = 0;
                }
                return Ok(grew);
            }
            _ => return Err(LinkError::Protocol("a version comes first")),
        }
        Ok(false)
    }
}

impl<T: Replicated> fmt::Debug for Link<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link")
            .field("sessions", &self.stream.sessions())
            .field("peer_version", &self.peer_version())
            .field("phase", &self.phase)
            .field("outdated", &self.outdated())
            .field("stats", &self.state.stats)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
