//! Announcements: short values that replicas share while they are connected, such as a cursor or a
//! name. They are never stored.
//!
//! ```text
//! owner       announces a value, again and again: number 7, at 12:00:00
//! neighbour   receives number 7, 200 ms old; it is newer than number 6, so the others get it too
//! all peers   forget an announcement that is not repeated within the time-out
//! ```
//!
//! Messages have the age of an announcement, so no two clocks are compared. A link sends only the
//! latest announcement of each replica, when it is polled, so nothing queues up for a slow peer.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::causality::ReplicaId;
use crate::codec::{DecodeError, DecodeErrorKind, Element, Input, Limits, Output};
use crate::kernel::Data;
use crate::replica::Replica;

/// An announcement that is older, in milliseconds, is forgotten.
const TIMEOUT: u64 = 30_000;
/// The maximum size of an announcement, in bytes.
const MAX_BYTES: usize = 1_024;
/// The maximum number of replicas whose announcements are kept.
const MAX_REPLICAS: usize = 1_000;
/// The session of announcements that come from a broadcast. No link has this number.
const BROADCAST: u32 = 0;

/// The latest announcements of all replicas.
#[derive(Debug, Default)]
pub(crate) struct Presence {
    present: BTreeMap<ReplicaId, Announcement>,
    /// The number of the latest change here, from which links learn that there is something to
    /// send.
    changes: u64,
}

#[derive(Debug)]
struct Announcement {
    /// Counts the announcements of a replica.
    number: u64,
    made_at: u64,
    /// The value; empty if the replica has taken its announcement back.
    value: Vec<u8>,
    /// The number of the change here that brought it.
    change: u64,
    /// The session that brought it. The peer there has it already.
    from: Option<u32>,
}

/// An announcement in a message.
#[derive(Debug)]
pub(crate) struct Notice {
    pub(crate) replica: ReplicaId,
    number: u64,
    age: u64,
    value: Vec<u8>,
}

impl Presence {
    /// Returns the number of the latest change.
    #[inline]
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    fn insert(&mut self, replica: ReplicaId, number: u64, made_at: u64, value: Vec<u8>, from: Option<u32>) {
        self.changes += 1;
        let announcement = Announcement { number, made_at, value, change: self.changes, from };
        self.present.insert(replica, announcement);
    }

    /// Takes the announcement of another replica back. If it is still there, it announces again.
    pub(crate) fn withdraw(&mut self, replica: ReplicaId, now: u64) {
        if let Some(known) = self.present.get(&replica).filter(|known| !known.value.is_empty()) {
            self.insert(replica, known.number.saturating_add(1), now, Vec::new(), None);
        }
    }

    fn forget_old(&mut self, now: u64) {
        self.present.retain(|_, announcement| now.saturating_sub(announcement.made_at) < TIMEOUT);
    }

    /// Returns the announcements since a change that the peer of a session does not have.
    pub(crate) fn since(&self, change: u64, session: u32, now: u64) -> Vec<Notice> {
        let changed = self.present.iter().filter(|(_, announcement)| {
            let age = now.saturating_sub(announcement.made_at);
            // The peer that an announcement came from has it already.
            announcement.change > change && announcement.from != Some(session) && age < TIMEOUT
        });
        let notice = |(replica, announcement): (&ReplicaId, &Announcement)| Notice {
            replica: *replica,
            number: announcement.number,
            age: now.saturating_sub(announcement.made_at),
            value: announcement.value.clone(),
        };
        changed.map(notice).collect()
    }

    /// Handles the announcements of a peer. `me` is the replica here. Returns true if any of them
    /// is new.
    pub(crate) fn handle_notices(
        &mut self,
        notices: Vec<Notice>,
        me: ReplicaId,
        session: u32,
        now: u64,
    ) -> bool {
        let before = self.changes;
        for Notice { replica, number, age, value } in notices {
            let known = self.present.get(&replica);
            // A withdrawal wins a tie. Otherwise none could follow the highest number.
            let is_newer =
                known.is_none_or(|known| (known.number, known.value.is_empty()) < (number, value.is_empty()));
            if replica == me {
                // It was announced before a restart, and would pass for the latest one.
                if let Some(mine) = known.filter(|mine| mine.number <= number) {
                    let (made_at, value) = (mine.made_at, mine.value.clone());
                    self.insert(me, number.saturating_add(1), made_at, value, None);
                }
            } else if age < TIMEOUT && is_newer {
                // A peer can make up any number of replicas, so only the first ones are kept.
                if known.is_none() && self.present.len() >= MAX_REPLICAS {
                    self.forget_old(now);
                    self.present.retain(|_, announcement| !announcement.value.is_empty());
                }
                if self.present.contains_key(&replica) || self.present.len() < MAX_REPLICAS {
                    self.insert(replica, number, now.saturating_sub(age), value, Some(session));
                }
            }
        }
        self.changes > before
    }
}

impl Notice {
    pub(crate) fn write_all(notices: &[Notice]) -> Vec<u8> {
        let mut out = Output::after(Vec::new());
        for Notice { replica, number, age, value } in notices {
            replica.write(&mut out);
            out.number(*number);
            out.number(*age);
            out.count(value.len());
            out.put(value);
        }
        out.finish()
    }

    pub(crate) fn read_all(bytes: &[u8]) -> Result<Vec<Notice>, DecodeError> {
        let mut input = Input::of(bytes, &Limits::default());
        let mut notices = Vec::new();
        while !input.is_at_end() {
            let replica = ReplicaId::read(&mut input)?;
            let (number, age, len) = (input.number()?, input.number()?, input.count()?);
            input.check(
                len <= MAX_BYTES && notices.len() < MAX_REPLICAS,
                DecodeErrorKind::Limit("announcements"),
            )?;
            notices.push(Notice { replica, number, age, value: input.bytes(len)? });
        }
        Ok(notices)
    }
}

impl<D: Data> Replica<D> {
    /// Announces something to the other replicas that is true now: where a cursor is, or that a
    /// user is typing. Links carry it at once. It is never stored, and the latest announcement
    /// replaces the one before. Returns false, and announces nothing, if the value takes more than
    /// 1 KiB.
    ///
    /// Others forget it after 30 seconds, so repeat it every 10 seconds while it is true. `now` is
    /// the time that links get.
    ///
    /// ```
    /// use rejoin::sync::{Config, Link};
    /// use rejoin::{Replica, Text};
    ///
    /// let mut ada = Replica::<Text>::new();
    /// let mut ben = Replica::<Text>::new();
    /// let (mut to_ben, mut to_ada) = (Link::random(Config::default()), Link::random(Config::default()));
    /// for now in 0..10 {
    ///     ada.announce(&("Ada".to_string(), 7_u32), now); // a name and a position
    ///     while let Some(frame) = to_ben.poll_frame(&mut ada, now) {
    ///         to_ada.handle_frame(&mut ben, now, &frame)?;
    ///     }
    ///     while let Some(frame) = to_ada.poll_frame(&mut ben, now) {
    ///         to_ben.handle_frame(&mut ada, now, &frame)?;
    ///     }
    /// }
    /// let present: Vec<_> = ben.present::<(String, u32)>(10).collect();
    /// assert_eq!(present, [(ada.id(), ("Ada".to_string(), 7))]);
    /// assert_eq!(ben.present::<(String, u32)>(40_000).count(), 0);
    /// # Ok::<(), rejoin::sync::LinkError>(())
    /// ```
    pub fn announce<T: Element>(&mut self, value: &T, now: u64) -> bool {
        let mut out = Output::after(Vec::new());
        value.write(&mut out);
        let value = out.finish();
        // Peers refuse longer values.
        value.len() <= MAX_BYTES && {
            self.announce_bytes(value, now);
            true
        }
    }

    /// Takes the last announcement back, so that others forget it at once.
    pub fn depart(&mut self, now: u64) {
        if self.shared.presence.present.contains_key(&self.id()) {
            // An empty value replaces the last one at all peers, before that times out.
            self.announce_bytes(Vec::new(), now);
        }
    }

    /// Returns the announcements that have changed since `cursor`, for a broadcast to replicas that
    /// have no link with this one. The cursor begins at 0, and is advanced. Announcements that came
    /// from a broadcast are left out. `O(n)` for `n` replicas if any has changed.
    ///
    /// ```
    /// use rejoin::{Replica, Text};
    ///
    /// let (mut ada, mut ben, mut cursor) = (Replica::<Text>::new(), Replica::<Text>::new(), 0);
    /// ada.announce(&7_u32, 0);
    /// let bytes = ada.poll_announcements(&mut cursor, 0).expect("there is one");
    /// assert!(ben.handle_announcements(&bytes, 0)?);
    /// assert_eq!(ben.present::<u32>(0).collect::<Vec<_>>(), [(ada.id(), 7)]);
    /// assert_eq!(ada.poll_announcements(&mut cursor, 0), None);
    /// assert_eq!(ben.poll_announcements(&mut 0, 0), None);
    /// # Ok::<(), rejoin::codec::DecodeError>(())
    /// ```
    pub fn poll_announcements(&self, cursor: &mut u64, now: u64) -> Option<Vec<u8>> {
        let presence = &self.shared.presence;
        let change = core::mem::replace(cursor, presence.changes);
        let notices = (change != presence.changes).then(|| presence.since(change, BROADCAST, now))?;
        (!notices.is_empty()).then(|| Notice::write_all(&notices))
    }

    /// Handles the result of a trusted replica's [`poll_announcements`](Self::poll_announcements).
    /// Returns true if any announcement is new. `O(log n)` for each.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are malformed. Nothing has changed then.
    pub fn handle_announcements(&mut self, bytes: &[u8], now: u64) -> Result<bool, DecodeError> {
        let me = self.id();
        Ok(self.shared.presence.handle_notices(Notice::read_all(bytes)?, me, BROADCAST, now))
    }

    fn announce_bytes(&mut self, value: Vec<u8>, now: u64) {
        let me = self.id();
        let number =
            self.shared.presence.present.get(&me).map_or(0, |before| before.number.saturating_add(1));
        // There is no timer here, so each announcement also removes the old ones.
        self.shared.presence.forget_old(now);
        self.shared.presence.insert(me, number, now, value, None);
    }

    /// Returns the other replicas that are there, with what they have [announced](Self::announce).
    /// Values of other types are left out.
    pub fn present<T: Element>(&self, now: u64) -> impl Iterator<Item = (ReplicaId, T)> {
        let me = self.id();
        let others = self.shared.presence.present.iter().filter(move |(id, announcement)| {
            **id != me && !announcement.value.is_empty() && now.saturating_sub(announcement.made_at) < TIMEOUT
        });
        others.filter_map(|(id, announcement)| {
            let mut input = Input::of(&announcement.value, &Limits::default());
            let value = T::read(&mut input).ok()?;
            // A value of another type may be readable in part.
            input.is_at_end().then_some((*id, value))
        })
    }
}
