//! Links to many peers: which of them to poll and when, which guests to drop, and gossip.
//!
//! ```text
//! entries   peer -> link                one for each peer
//! ready     (peer, frame)               frames that were polled for all links at once
//! due       peer                        links that may have a frame
//! wakes     (time, peer)                links to poll again later
//! guests    (time, peer)                links that others may replace from then on
//! ```

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use super::hash::{high, mix};
use super::link::Outdated;
use super::shared::Revision;
use super::{Config, Link, LinkError, PeerName, Stats};
use crate::codec::DecodeError;
use crate::replica::{Replica, Replicated};

/// Links to many peers, by any kind of name: an address, a number, a subject.
///
/// A peer that is [kept](Self::keep) always has a link, which carries each change at once. With
/// [gossip](Self::gossip), some peers are picked at random in each round and have a link for a
/// while. Changes are pushed to them, and to peers of earlier rounds whose links are still open.
/// Replicas detect that they differ by comparing fingerprints. So a change reaches n replicas in
/// about log n rounds, even if some fail, and no replica needs more than a few links.
///
/// ```
/// use rejoin::sync::{Config, Swarm};
/// use rejoin::{OrSet, Replica};
///
/// type Books = OrSet<String>;
/// let mut shops: Vec<(Replica<Books>, Swarm<Books, usize>)> =
///     (0..5).map(|n| (Replica::new(), Swarm::new(n, Config::default()))).collect();
/// for (n, (_, swarm)) in shops.iter_mut().enumerate() {
///     swarm.keep((n + 1) % 5); // a ring
/// }
/// shops[2].0.edit(|books| books.insert("Emma".into()));
///
/// for now in (0..1_000).step_by(10) {
///     for n in 0..5 {
///         let (replica, swarm) = &mut shops[n];
///         let frames: Vec<_> = std::iter::from_fn(|| swarm.poll_frame(replica, now)).collect();
///         for (to, frame) in frames {
///             let (replica, swarm) = &mut shops[to];
///             swarm.handle_frame(replica, now, n, &frame)?;
///         }
///     }
/// }
/// assert!(shops.iter().all(|(replica, _)| replica.contains("Emma")));
/// # Ok::<(), rejoin::sync::LinkError>(())
/// ```
///
/// # Guests
///
/// The guests of a swarm are the peers that are not kept. They share [a number of
/// links](Self::set_max_links). When all are taken, a new guest replaces the one that has been
/// useless for longest: one that has neither sent nor accepted events, nor answered a call.
pub struct Swarm<T: Replicated, P> {
    config: Config,
    entries: BTreeMap<P, Entry<T>>,
    max_guests: usize,
    /// The guests, by the time from which each may be replaced, or an earlier time.
    /// `Entry::guest` has the same time.
    guests: BTreeSet<(u64, P)>,
    /// Frames that are ready to be sent: at most one for each link.
    ready: VecDeque<(P, Vec<u8>)>,
    /// The peers to poll after that, each once.
    due: VecDeque<P>,
    /// The peers, by the time at which each must be polled again. `Entry::wake` has the same time.
    wakes: BTreeSet<(u64, P)>,
    /// The replica's revision when all links were polled.
    revision: Option<Revision>,
    gossip: Option<Gossip<P>>,
    /// The function that returns the name of each authenticated peer.
    authenticator: Option<Arc<Authenticator<P>>>,
    /// The time of the next round.
    next_round: u64,
    random: u64,
    /// The traffic of closed links.
    closed: Stats,
    /// The peers of closed links that run newer code. The next link to such a peer starts with this
    /// knowledge.
    outdated: BTreeMap<P, Outdated>,
}

/// A link with its schedule.
struct Entry<T: Replicated> {
    link: Link<T>,
    /// The time with which the peer is in `Swarm::guests`; `None` if it is kept.
    guest: Option<u64>,
    is_due: bool,
    wake: Option<u64>,
    /// The time of the last incoming frame.
    used: u64,
    /// The time when the peer answered for the first time, or when a new event last went either
    /// way.
    useful: u64,
    /// The end of the part of the log that the link had sent by then.
    reached: u64,
    has_answered: bool,
}

impl<T: Replicated> Entry<T> {
    /// Returns the time when another guest may take over the link, if it stays useless until then.
    fn given_up_at(&self, config: &Config) -> u64 {
        // The call may have come from a forged address, which never answers.
        let wait = if self.has_answered { config.turn } else { config.retry.saturating_mul(2) };
        self.useful.saturating_add(wait)
    }

    /// Returns the next frame of the link. It stays due as long as there may be another.
    fn poll<P: Clone + Ord>(
        &mut self,
        peer: &P,
        replica: &mut Replica<T>,
        now: u64,
        wakes: &mut BTreeSet<(u64, P)>,
    ) -> Option<Vec<u8>> {
        let frame = self.link.poll_frame(replica, now);
        self.is_due = frame.is_some() && !self.link.has_nothing_due(replica, now);
        if !self.is_due {
            self.set_wake(peer, now, wakes);
        }
        frame
    }

    /// Records when the link must be polled again if nothing happens before.
    #[inline]
    fn set_wake<P: Clone + Ord>(&mut self, peer: &P, now: u64, wakes: &mut BTreeSet<(u64, P)>) {
        // A time that is too early costs one poll; only one that is too late must be replaced.
        if let Some(at) = self.link.idle_until(now).or_else(|| self.link.poll_timeout())
            && self.wake.is_none_or(|wake| at < wake)
        {
            if let Some(before) = self.wake.replace(at) {
                wakes.remove(&(before, peer.clone()));
            }
            wakes.insert((at, peer.clone()));
        }
    }
}

/// Returns the name of an authenticated peer.
type Authenticator<P> = dyn Fn(&P) -> Option<PeerName> + Send + Sync;

/// The settings of a [`Swarm`]'s gossip.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gossip<P> {
    /// The peers that may be picked.
    pub peers: Vec<P>,
    /// The number of peers picked in each round.
    pub fanout: usize,
    /// The length of a round, in milliseconds.
    pub interval: u64,
    /// The number of rounds after which an idle link is closed. A link without an answer is
    /// closed after [`Config::stall_timeout`], if that is longer.
    pub rounds_open: u64,
}

impl<T: Replicated, P: Clone + Ord> Swarm<T, P> {
    /// Creates a swarm without links, with a random seed.
    #[cfg(feature = "std")]
    pub fn random(config: Config) -> Self {
        Swarm::new(u64::from_le_bytes(super::random()), config)
    }

    /// Creates a swarm without links. Session numbers and picks follow from `seed`, reproducibly:
    /// take one that this replica has never used before.
    pub fn new(seed: u64, config: Config) -> Self {
        Swarm {
            config: config.sound(),
            entries: BTreeMap::new(),
            max_guests: 1_024,
            guests: BTreeSet::new(),
            ready: VecDeque::new(),
            due: VecDeque::new(),
            wakes: BTreeSet::new(),
            revision: None,
            gossip: None,
            authenticator: None,
            next_round: 0,
            random: seed,
            closed: Stats::default(),
            outdated: BTreeMap::new(),
        }
    }

    /// Sets the number of links to peers that are not kept.
    pub fn set_max_links(&mut self, links: usize) {
        self.max_guests = links;
    }

    /// Keeps a link to `peer` from now on.
    pub fn keep(&mut self, peer: P) {
        // A peer that is not a guest keeps its link, however many others call.
        if let Some(at) = self.open(peer.clone(), 0).guest.take() {
            self.guests.remove(&(at, peer));
        }
    }

    /// Drops the link to `peer`.
    pub fn drop_peer(&mut self, peer: &P) {
        if let Some(mut entry) = self.entries.remove(peer) {
            if let Some(outdated) = entry.link.take_outdated() {
                self.outdated.insert(peer.clone(), outdated);
                // Any peer can claim to run newer code, so these records are bounded like links.
                if self.outdated.len() > self.max_guests {
                    self.outdated.pop_first();
                }
            }
            self.closed += entry.link.stats();
            if let Some(at) = entry.guest {
                self.guests.remove(&(at, peer.clone()));
            }
            if let Some(wake) = entry.wake {
                self.wakes.remove(&(wake, peer.clone()));
            }
            // These frames belong to the conversation that ends here.
            self.ready.retain(|(to, _)| to != peer);
            if entry.is_due {
                // The peer is at the end if its first frame was refused, and at the front if it is
                // given up. Neither search is long.
                let is_first = self.due.front() == Some(peer);
                let at = if is_first { Some(0) } else { self.due.iter().rposition(|due| due == peer) };
                at.map(|at| self.due.remove(at));
            }
        }
    }

    /// Sets the function that returns the application's name for each peer that the transport has
    /// authenticated: see [`Link::authenticated_as`]. It applies to links that open from now on.
    pub fn authenticate_with(&mut self, name: impl Fn(&P) -> Option<PeerName> + Send + Sync + 'static) {
        self.authenticator = Some(Arc::new(name));
    }

    /// Starts or stops gossip. Links that are open then stay open: [drop](Self::drop_peer) or keep
    /// them.
    pub fn gossip(&mut self, gossip: Option<Gossip<P>>) {
        self.gossip = gossip;
        // The first round begins with the next poll.
        self.next_round = 0;
    }

    /// Returns the link to `peer`, if there is one.
    pub fn link(&self, peer: &P) -> Option<&Link<T>> {
        self.entries.get(peer).map(|entry| &entry.link)
    }

    /// Returns all links.
    pub fn links(&self) -> impl Iterator<Item = (&P, &Link<T>)> {
        self.entries.iter().map(|(peer, entry)| (peer, &entry.link))
    }

    /// Returns the traffic of all links, including closed ones.
    pub fn stats(&self) -> Stats {
        let mut stats = self.closed;
        self.entries.values().for_each(|entry| stats += entry.link.stats());
        stats
    }

    /// Returns the peers that run newer code, and what this code cannot read of theirs: see
    /// [`Link::outdated`]. Closed links count too.
    pub fn outdated(&self) -> impl Iterator<Item = (&P, &DecodeError)> {
        let open = self.entries.iter().filter_map(|(peer, entry)| Some((peer, entry.link.outdated()?)));
        open.chain(self.outdated.iter().map(|(peer, outdated)| (peer, outdated.error())))
    }

    /// Returns true if nothing is left to send to any peer.
    pub fn is_idle(&self, replica: &Replica<T>) -> bool {
        self.entries.values().all(|entry| entry.link.is_idle(replica))
    }

    fn draw(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9E37_79B9_7F4A_7C15);
        mix(self.random)
    }

    fn open(&mut self, peer: P, now: u64) -> &mut Entry<T> {
        let mut outdated = None;
        if !self.entries.contains_key(&peer) {
            // Closing a link does not change that its peer runs newer code.
            outdated = self.outdated.remove(&peer);
            self.guests.insert((now, peer.clone()));
            self.due.push_back(peer.clone());
        }
        let session = high(self.draw());
        let name = self.authenticator.as_ref().and_then(|authenticator| authenticator(&peer));
        let config = &self.config;
        self.entries.entry(peer).or_insert_with(|| {
            let mut link = Link::new(session, config.clone());
            link.set_outdated(outdated);
            Entry {
                link: if let Some(name) = name { link.authenticated_as(name) } else { link },
                guest: Some(now),
                is_due: true,
                wake: None,
                used: now,
                useful: now,
                reached: 0,
                has_answered: false,
            }
        })
    }

    /// Handles a frame from `peer`. Returns true if the state has grown, or if a replica has
    /// [announced](Replica::announce) something.
    ///
    /// # Errors
    ///
    /// As [`Link::handle_frame`]; the conversation with this peer starts anew.
    pub fn handle_frame(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        peer: P,
        frame: &[u8],
    ) -> Result<bool, LinkError> {
        let is_new = !self.entries.contains_key(&peer);
        if is_new && self.guests.len() >= self.max_guests && !self.make_room(now) {
            // To the peer this is a lost frame: an honest one calls again later.
            return Ok(false);
        }
        let entry = self.open(peer.clone(), now);
        let mut begins_anew = false;
        let result = entry.link.handle_frame(replica, now, frame);
        if is_new && result.is_err() {
            // Bytes from an unknown peer that are not a frame are not worth a link.
            self.drop_peer(&peer);
            return result;
        }
        if result.is_ok() {
            entry.used = now;
            let (reached, has_answered) = (entry.link.reached(), entry.link.is_answered());
            // Reports and acknowledgements cost a guest nothing, so they do not keep its link.
            if result == Ok(true) || reached > entry.reached || has_answered && !entry.has_answered {
                entry.useful = now;
            }
            begins_anew = entry.has_answered && !has_answered;
            (entry.reached, entry.has_answered) = (reached, has_answered);
        }
        let was_due = core::mem::replace(&mut entry.is_due, true);
        if begins_anew {
            // It may be given up before its present time in `guests`.
            self.enter_guest(&peer, now);
        }
        if !was_due {
            self.due.push_back(peer);
        }
        result
    }

    /// Drops the guest that has been useless for longest, if one has been for long enough.
    fn make_room(&mut self, now: u64) -> bool {
        while let Some((at, peer)) = self.guests.first().filter(|(at, _)| *at <= now).cloned()
            && let Some(entry) = self.entries.get(&peer)
        {
            // The times of guests are brought up to date here, and not with each frame.
            let given_up_at = entry.given_up_at(&self.config);
            if given_up_at <= at {
                self.drop_peer(&peer);
                return true;
            }
            self.enter_guest(&peer, given_up_at);
        }
        false
    }

    /// Changes the time when a guest may be given up, if all links are taken.
    fn enter_guest(&mut self, peer: &P, at: u64) {
        if let Some(entry) = self.entries.get_mut(peer)
            && let Some(before) = entry.guest.as_mut()
        {
            self.guests.remove(&(*before, peer.clone()));
            self.guests.insert((at, peer.clone()));
            *before = at;
        }
    }

    /// Returns the next frame and its peer, if there is one.
    #[must_use = "a frame that is not sent is lost, until it is sent again"]
    pub fn poll_frame(&mut self, replica: &mut Replica<T>, now: u64) -> Option<(P, Vec<u8>)> {
        // A fork sends nothing until its parent has stored the state that the fork began with.
        if !replica.durable.may_send() {
            return None;
        }
        self.ready.pop_front().or_else(|| self.poll_links(replica, now))
    }

    /// Separate from `poll_frame`, so that returning a ready frame costs little.
    #[inline(never)]
    fn poll_links(&mut self, replica: &mut Replica<T>, now: u64) -> Option<(P, Vec<u8>)> {
        self.broadcast(replica, now);
        if self.gossip.is_some() && now >= self.next_round {
            self.round(replica, now);
        }
        self.wake(now);
        if let Some(ready) = self.ready.pop_front() {
            return Some(ready);
        }
        while let Some(peer) = self.due.pop_front() {
            let Some(entry) = self.entries.get_mut(&peer) else { continue };
            let frame = entry.poll(&peer, replica, now, &mut self.wakes);
            if entry.is_due {
                self.due.push_front(peer.clone());
            }
            if let Some(frame) = frame {
                return Some((peer, frame));
            }
        }
        None
    }

    /// Polls all links once if the replica has something new. Nearly all of them then have a frame,
    /// so they are polled in order, which costs less than looking up each.
    fn broadcast(&mut self, replica: &mut Replica<T>, now: u64) {
        let revision = replica.revision();
        if self.revision.replace(revision) == Some(revision) {
            return;
        }
        // Links that are due are polled anyway, after these.
        for (peer, entry) in self.entries.iter_mut().filter(|(_, entry)| !entry.is_due) {
            if let Some(frame) = entry.poll(peer, replica, now, &mut self.wakes) {
                self.ready.push_back((peer.clone(), frame));
            }
            if entry.is_due {
                self.due.push_back(peer.clone());
            }
        }
    }

    /// Marks the links that are to be polled again by now.
    fn wake(&mut self, now: u64) {
        while self.wakes.first().is_some_and(|(at, _)| now >= *at)
            && let Some((_, peer)) = self.wakes.pop_first()
            && let Some(entry) = self.entries.get_mut(&peer)
        {
            entry.wake = None;
            // Each peer is in the queue at most once.
            if !core::mem::replace(&mut entry.is_due, true) {
                self.due.push_back(peer);
            }
        }
    }

    /// Returns the time of the next [poll](Self::poll_frame) if nothing happens before; `None` if
    /// there is none.
    ///
    /// It is a point in time on the clock of `now`, and not a duration: wait for `at - now`, or not
    /// at all if `at` has passed. If there are frames to send, it is 0.
    pub fn poll_timeout(&self) -> Option<u64> {
        if !self.ready.is_empty() || !self.due.is_empty() {
            return Some(0);
        }
        let round = self.gossip.as_ref().map(|_| self.next_round);
        self.wakes.first().map(|(at, _)| *at).into_iter().chain(round).min()
    }

    /// Starts a round: closes idle links, picks peers, and opens links to them.
    fn round(&mut self, replica: &Replica<T>, now: u64) {
        let Some(gossip) = &self.gossip else { return };
        let (fanout, len, interval) = (gossip.fanout, gossip.peers.len(), gossip.interval.max(1));
        let open = gossip.rounds_open.saturating_mul(interval);
        // Rounds begin at multiples of the interval, so a late poll does not delay the next ones.
        self.next_round = (now / interval).saturating_add(1).saturating_mul(interval);
        let mut random = self.random;
        let drawn = choose(fanout, len, || {
            random = random.wrapping_add(0x9E37_79B9_7F4A_7C15);
            mix(random)
        });
        self.random = random;
        let peers: Vec<P> = drawn.into_iter().map(|at| gossip.peers[at].clone()).collect();
        self.close_idle(replica, now, open);
        for peer in peers {
            // An open link to a peer that is picked again stays for the rounds of this pick.
            self.open(peer, now).used = now;
        }
    }

    /// Closes idle links, and those without an answer.
    fn close_idle(&mut self, replica: &Replica<T>, now: u64, after: u64) {
        let stall_timeout = self.config.stall_timeout.max(after);
        let is_idle = |entry: &Entry<T>| {
            // A link that has no answer is never idle, so only its age can end it.
            let unused = now.saturating_sub(entry.used);
            entry.guest.is_some()
                && (unused >= after && entry.link.is_idle(replica) || unused >= stall_timeout)
        };
        let idle = self.entries.iter().filter(|(_, entry)| is_idle(entry));
        let idle: Vec<P> = idle.map(|(peer, _)| peer.clone()).collect();
        idle.iter().for_each(|peer| self.drop_peer(peer));
    }
}

/// Picks `count` different numbers below `len`, or all of them. This is a Fisher–Yates shuffle that
/// stops after `count` steps, and stores only the numbers that it has moved.
pub(crate) fn choose(count: usize, len: usize, mut random: impl FnMut() -> u64) -> Vec<usize> {
    if count >= len {
        return (0..len).collect();
    }
    let mut moved: BTreeMap<usize, usize> = BTreeMap::new();
    let draw = |at: usize| {
        let left = (len - at) as u128;
        let other = at + usize::try_from((u128::from(random()) * left) >> 64).unwrap_or(0);
        let here = moved.get(&at).copied().unwrap_or(at);
        moved.insert(other, here).unwrap_or(other)
    };
    (0..count).map(draw).collect()
}

impl<T: Replicated, P: fmt::Debug> fmt::Debug for Swarm<T, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.entries.iter().map(|(peer, entry)| (peer, &entry.link))).finish()
    }
}

#[cfg(test)]
mod tests;
