//! The transfers in [slices](crate::slices) that a replica sends and receives. They outlive their
//! links, so that a transfer resumes after a reconnect.
//!
//! ```text
//! receiver                                            sender
//! Pull(0, version, horizon)                 ->
//!                                           <-        Slice(new facts, digest of the omitted ones) ..
//! Ask(7)    if its own digest differs       ->
//!                                           <-        Dots(7, the omitted ones)
//! Ack(8)    eight slices are staged         ->
//! ```
//!
//! Links only pass these messages. [`Replica::work`](crate::Replica::work) makes, compares and stages
//! the slices.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;

use super::id_quota::PeerName;
use crate::causality::{Dot, Version};
use crate::codec::{DecodeError, DecodeErrorKind, Element, Input, Output};
use crate::replica::slicer::{BLOCKING_TIMEOUT, Captured, Claim, IDLE_TIMEOUT};
use crate::slices::{Base, Comparison, Slice, hash};
use crate::sync::LinkError;

/// The maximum number of slices that are not acknowledged, and the bytes after which no more are made.
const WINDOW: usize = 32;
const WINDOW_BYTES: usize = 16 << 20;

/// A message about the transfer with an id, which its receiver has drawn.
#[derive(Debug)]
pub(crate) struct Message {
    pub(crate) id: u64,
    pub(crate) body: Body,
}

#[derive(Debug)]
pub(crate) enum Body {
    /// A request for the slices from a number on.
    Pull(u64, Base),
    /// The next slice, the digest of the dots that it omits, and the keys so far and in all.
    Slice(Slice, u64, (u64, u64)),
    /// A request for the dots that a slice omits, and the answer.
    Ask(u64),
    Dots(u64, Version),
    /// The number of slices that are staged.
    Ack(u64),
    /// The sender, or the receiver, has no such transfer any more.
    Stopped,
    Done,
    /// The peer does not use slices.
    Unable,
}

impl Message {
    /// Writes the message, except for the facts of a slice. It returns these, and they must follow.
    pub(crate) fn write_head(&self, out: &mut Output<'_>) -> Option<&Arc<Vec<u8>>> {
        out.put(&self.id.to_le_bytes());
        match &self.body {
            Body::Pull(number, Base { version, horizon }) => {
                (0_u8, *number).write(out);
                version.write(out);
                horizon.write(out);
            }
            Body::Slice(slice, digest, keys) => {
                (1_u8, *digest, *keys).write(out);
                slice.write_head(out);
                return Some(&slice.facts);
            }
            Body::Ask(number) => (2_u8, *number).write(out),
            Body::Dots(number, dots) => {
                (3_u8, *number).write(out);
                dots.write(out);
            }
            Body::Ack(number) => (4_u8, *number).write(out),
            Body::Stopped => (5_u8, 0_u64).write(out),
            Body::Done => (6_u8, 0_u64).write(out),
            Body::Unable => (7_u8, 0_u64).write(out),
        }
        None
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let id = u64::from_le_bytes(input.array()?);
        let body = match <(u8, u64)>::read(input)? {
            (0, number) => {
                Body::Pull(number, Base { version: Version::read(input)?, horizon: Version::read(input)? })
            }
            (1, digest) => {
                let keys = Element::read(input)?;
                Body::Slice(Slice::read(input)?, digest, keys)
            }
            (2, number) => Body::Ask(number),
            (3, number) => Body::Dots(number, Version::read(input)?),
            (4, number) => Body::Ack(number),
            (5, 0) => Body::Stopped,
            (6, 0) => Body::Done,
            (7, 0) => Body::Unable,
            _ => return Err(input.error(DecodeErrorKind::Value("a part of a transfer"))),
        };
        Ok(Message { id, body })
    }
}

#[derive(Debug, Default)]
pub(crate) struct Transfers {
    pub(crate) outgoing: BTreeMap<PeerName, Outgoing>,
    pub(crate) incoming: Option<Incoming>,
}

impl Transfers {
    /// Drops the transfers that make no progress, and those that the replica has given up.
    pub(crate) fn expire(&mut self, now: u64) {
        self.outgoing.retain(|_, outgoing| {
            let is_given_up = matches!(&outgoing.source, Source::Capture(claim) if !claim.is_valid());
            !is_given_up && now < outgoing.progress_at.saturating_add(IDLE_TIMEOUT)
        });
        self.incoming
            .take_if(|incoming| !incoming.claim.is_valid() || incoming.is_idle_for(IDLE_TIMEOUT, now));
    }

    /// Returns true if a peer still needs answers about the last slices that were made for it. They would
    /// be held back during a merge.
    pub(crate) fn is_ending(&self, now: Option<u64>) -> bool {
        let is_stalled = |outgoing: &Outgoing| {
            now.is_some_and(|now| now >= outgoing.progress_at.saturating_add(BLOCKING_TIMEOUT))
        };
        self.outgoing
            .values()
            .any(|it| matches!(it.source, Source::Exhausted) && !it.is_done() && !is_stalled(it))
    }

    /// Gives up a stalled incoming transfer in favour of another peer, which has offered its events at a time.
    pub(crate) fn make_way(&mut self, peer: PeerName, offered_at: u64, now: u64) {
        self.incoming.take_if(|incoming| {
            // After a cut of all links, that of the sender may return last.
            let has_waited = incoming.is_complete || now >= offered_at.saturating_add(BLOCKING_TIMEOUT);
            // It waits about as long as beginning again would take.
            let spent = incoming.progress_at.saturating_sub(incoming.begun_at);
            incoming.peer != peer && has_waited && incoming.is_idle_for(spent.max(BLOCKING_TIMEOUT), now)
        });
    }
}

#[derive(Debug)]
pub(crate) struct Outgoing {
    pub(crate) id: u64,
    pub(crate) source: Source,
    /// The number of the replica's changes at the capture. They must be durable before it is sent.
    pub(crate) changes: u64,
    /// The keys before the end of the last slice, those at the capture, and the bytes so far.
    pub(crate) keys: (u64, u64),
    pub(crate) bytes: u64,
    /// The slices that are not acknowledged, each with its omitted dots and the keys before its end.
    window: VecDeque<(Slice, Vec<Dot>, u64)>,
    /// The number of the first one, and of the next one to send.
    first: u64,
    next: u64,
    asked: VecDeque<u64>,
    pub(crate) progress_at: u64,
}

#[derive(Debug)]
pub(crate) enum Source {
    /// The capture has not begun. The flag is true if it has had to wait, so the base may be out of date.
    Requested(Base, bool),
    Capture(Claim),
    /// The last slice was made.
    Exhausted,
}

impl Outgoing {
    pub(crate) fn new(id: u64, base: Base, now: u64) -> Self {
        let (source, window, asked) = (Source::Requested(base, false), VecDeque::new(), VecDeque::new());
        Outgoing {
            id,
            source,
            changes: 0,
            keys: (0, 0),
            bytes: 0,
            window,
            first: 0,
            next: 0,
            asked,
            progress_at: now,
        }
    }

    /// Returns true if the next slice may be made.
    pub(crate) fn has_room(&self) -> bool {
        let bytes = || self.window.iter().map(|(slice, ..)| slice.facts.len()).sum::<usize>();
        matches!(self.source, Source::Capture(_)) && self.window.len() < WINDOW && bytes() < WINDOW_BYTES
    }

    pub(crate) fn is_done(&self) -> bool {
        matches!(self.source, Source::Exhausted) && self.window.is_empty()
    }

    pub(crate) fn push(&mut self, Captured { slice, omitted, keys, .. }: Captured) {
        if slice.is_last() {
            self.source = Source::Exhausted;
        }
        self.bytes += slice.facts.len() as u64;
        self.window.push_back((slice, omitted, keys));
    }

    /// Sends the slices from a number on again. Returns false if it has no such slice.
    pub(crate) fn resume(&mut self, number: u64, now: u64) -> bool {
        let is_kept = (self.first..=self.first + self.window.len() as u64).contains(&number);
        if is_kept {
            (self.next, self.asked) = (number, VecDeque::new());
            self.acknowledge(number, now);
        }
        is_kept
    }

    pub(crate) fn acknowledge(&mut self, number: u64, now: u64) {
        while self.first < number.min(self.next)
            && let Some((.., keys)) = self.window.pop_front()
        {
            (self.first, self.keys.0) = (self.first + 1, keys.max(self.keys.0));
        }
        self.progress_at = now;
    }

    pub(crate) fn ask(&mut self, number: u64) {
        if (self.first..self.next).contains(&number) && !self.asked.contains(&number) {
            self.asked.push_back(number);
        }
    }

    pub(crate) fn poll(&mut self) -> Option<Body> {
        let get = |number: u64| self.window.get(usize::try_from(number.checked_sub(self.first)?).ok()?);
        if let Some(number) = self.asked.pop_front() {
            return Some(Body::Dots(number, get(number)?.1.iter().copied().collect()));
        }
        let (slice, omitted, keys) = get(self.next)?;
        let digest = omitted.iter().fold(0_u64, |digest, dot| digest.wrapping_add(hash(*dot, self.id)));
        self.next += 1;
        Some(Body::Slice(slice.clone(), digest, (*keys, self.keys.1)))
    }
}

#[derive(Debug)]
pub(crate) struct Incoming {
    pub(crate) peer: PeerName,
    pub(crate) id: u64,
    pub(crate) base: Base,
    pub(crate) claim: Claim,
    /// Alive while the link that has asked last is open.
    pub(crate) link: Weak<()>,
    /// The slices that are not staged yet.
    pub(crate) inbox: VecDeque<Arrived>,
    /// The comparison of the next range; `None` if it begins where the staged ones end.
    pub(crate) comparison: Option<Comparison>,
    /// The number of staged slices, and the last one that was sent to the peer.
    pub(crate) staged: u64,
    acknowledged: u64,
    pub(crate) is_complete: bool,
    /// The keys so far and in all, as the peer has reported them, and the bytes that are staged.
    pub(crate) keys: (u64, u64),
    pub(crate) bytes: u64,
    begun_at: u64,
    pub(crate) progress_at: u64,
}

#[derive(Debug)]
pub(crate) struct Arrived {
    pub(crate) slice: Slice,
    pub(crate) digest: u64,
    pub(crate) stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Uncompared,
    /// The digests differ, so the omitted dots are needed.
    Differing,
    Asked,
    Ready {
        is_equal: bool,
    },
}

impl Incoming {
    pub(crate) fn new(peer: PeerName, id: u64, base: Base, claim: Claim, now: u64) -> Self {
        Incoming {
            peer,
            id,
            base,
            claim,
            link: Weak::new(),
            inbox: VecDeque::new(),
            comparison: None,
            staged: 0,
            acknowledged: 0,
            is_complete: false,
            keys: (0, 0),
            bytes: 0,
            begun_at: now,
            progress_at: now,
        }
    }

    fn is_idle_for(&self, timeout: u64, now: u64) -> bool {
        // A peer that has left may have been replaced, and its last events must not arrive after that.
        if self.is_complete {
            self.link.strong_count() == 0
        } else {
            now >= self.progress_at.saturating_add(timeout)
        }
    }

    /// Returns true if a slice can be compared or staged.
    pub(crate) fn has_work(&self) -> bool {
        self.inbox.front().is_some_and(|first| matches!(first.stage, Stage::Ready { .. }))
            || self.inbox.iter().any(|arrived| arrived.stage == Stage::Uncompared)
    }

    /// Returns the request for the slices that are not staged, and forgets those that have arrived.
    pub(crate) fn pull(&mut self, now: u64) -> Message {
        (self.inbox, self.comparison) = (VecDeque::new(), None);
        (self.acknowledged, self.progress_at) = (self.staged, now);
        Message { id: self.id, body: Body::Pull(self.staged, self.base.clone()) }
    }

    pub(crate) fn handle_slice(
        &mut self,
        slice: Slice,
        digest: u64,
        keys: (u64, u64),
        now: u64,
    ) -> Result<(), LinkError> {
        if self.inbox.len() >= WINDOW || self.is_complete {
            return Err(LinkError::Protocol("slices without waiting for acknowledgements"));
        }
        let stage = if slice.end.is_some() { Stage::Uncompared } else { Stage::Ready { is_equal: false } };
        self.inbox.push_back(Arrived { slice, digest, stage });
        // After a reconnect, some slices come again.
        (self.keys, self.progress_at) = (self.keys.max(keys), now);
        Ok(())
    }

    pub(crate) fn handle_dots(&mut self, number: u64, dots: Version) {
        let at = number.checked_sub(self.staged).and_then(|at| usize::try_from(at).ok());
        if let Some(arrived) = at.and_then(|at| self.inbox.get_mut(at)).filter(|at| at.stage == Stage::Asked)
        {
            (arrived.slice.omitted, arrived.stage) = (Some(dots), Stage::Ready { is_equal: false });
        }
    }

    pub(crate) fn poll(&mut self) -> Option<Body> {
        if core::mem::replace(&mut self.acknowledged, self.staged) < self.staged {
            return Some(Body::Ack(self.staged));
        }
        let (number, arrived) =
            (self.staged..).zip(&mut self.inbox).find(|(_, at)| at.stage == Stage::Differing)?;
        arrived.stage = Stage::Asked;
        Some(Body::Ask(number))
    }
}
