//! The log of delivered operations, from which other replicas are answered.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::Envelope;
use crate::causality::Version;
use crate::codec::{DecodeError, DecodeErrorKind, Element, Input, Output, Shape};

/// The delivered events of an inbox, with the last of their envelopes, to send them again.
///
/// ```text
/// a  1 2 3 4 5 6        the version: 1..=6 of a, 1..=4 of b
/// b  1 2 3 4
///    ------ -----
///    dropped kept: a:5 b:3 a:6 b:4, in the order in which they were delivered here
/// ```
///
/// An inbox [resumes](super::CausalInbox::resume) from a log that was stored together with the
/// state. A log whose envelopes are not the last ones of its version, in causal order, cannot be
/// built or decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(try_from = "Unchecked<O>", bound(deserialize = "O: serde::Deserialize<'de>"))
)]
pub struct OpLog<O> {
    /// One interval for each replica, starting at 1.
    version: Version,
    /// The part of the version whose envelopes are no longer kept; again one interval for each
    /// replica, starting at 1.
    // It follows from the version and the envelopes.
    #[cfg_attr(feature = "serde", serde(skip))]
    dropped: Version,
    kept: VecDeque<Envelope<O>>,
}

impl<O> OpLog<O> {
    /// Returns `None` if the envelopes are not the last ones of the version, in causal order.
    fn checked(version: Version, kept: VecDeque<Envelope<O>>) -> Option<Self> {
        let dropped = version.difference(&kept.iter().map(Envelope::dot).collect());
        // Only the front of the log is ever dropped, so the dropped events of a replica are its
        // first ones.
        let has_no_gaps =
            dropped.intervals().all(|(replica, first, last)| first == 1 && last == dropped.last(replica));
        let mut delivered = dropped.clone();
        // `since` sends the envelopes in this order, and a receiver must be able to deliver them.
        let are_in_order = kept
            .iter()
            .all(|envelope| envelope.awaits(&delivered, None).is_none() && delivered.insert(envelope.dot()));
        (has_no_gaps && are_in_order && delivered == version).then_some(OpLog { version, dropped, kept })
    }

    /// Returns the delivered events, to report to other replicas. No replica's part has a gap.
    pub fn version(&self) -> &Version {
        &self.version
    }

    /// Returns the envelopes that were delivered here and are not in `seen`, in an order in which
    /// they can be delivered there; `None` if some are no longer kept, so the other replica must
    /// begin with a state.
    ///
    /// `O(n)` for the `n` envelopes that were delivered since the first of them.
    pub fn since(&self, seen: &Version) -> Option<Vec<&Envelope<O>>> {
        let lacking = self.version.difference(seen);
        // Some of the missing operations are gone, and the others would wait for these forever.
        if lacking.intersects(&self.dropped) {
            return None;
        }
        let mut unseen: Vec<_> = Vec::new();
        let mut left = lacking.dot_count();
        // A peer usually lacks only the latest operations, so the search begins with them.
        for envelope in self.kept.iter().rev() {
            if left == 0 {
                break;
            }
            if lacking.contains(envelope.dot()) {
                unseen.push(envelope);
                left -= 1;
            }
        }
        unseen.reverse();
        Some(unseen)
    }

    /// Returns the kept envelopes of the events in `wanted`, in an order in which they can be
    /// delivered: the answer to a replica that is [missing](super::CausalInbox::missing) some. `O(n
    /// log r)` for `n` envelopes that are kept.
    pub fn resend<'a>(&'a self, wanted: &'a Version) -> impl Iterator<Item = &'a Envelope<O>> {
        self.kept.iter().filter(|envelope| wanted.contains(envelope.dot()))
    }

    /// Returns the kept envelopes, in the order in which they were delivered here.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Envelope<O>> + DoubleEndedIterator {
        self.kept.iter()
    }

    /// Returns the events whose envelopes are no longer kept.
    pub(super) fn dropped(&self) -> &Version {
        &self.dropped
    }

    pub(super) fn push(&mut self, envelope: Envelope<O>) {
        debug_assert!(envelope.awaits(&self.version, None).is_none(), "delivered before its time");
        let is_new = self.version.insert(envelope.dot());
        debug_assert!(is_new, "delivered twice");
        self.kept.push_back(envelope);
    }

    /// Removes the first envelope.
    pub(super) fn pop(&mut self) -> Option<Envelope<O>> {
        let envelope = self.kept.pop_front()?;
        self.dropped.insert(envelope.dot());
        Some(envelope)
    }
}

/// The log of an inbox that has not delivered anything.
impl<O> Default for OpLog<O> {
    fn default() -> Self {
        OpLog { version: Version::new(), dropped: Version::new(), kept: VecDeque::new() }
    }
}

impl<O: Element> Element for OpLog<O> {
    fn shape(shape: &mut Shape) {
        shape.name("OpLog");
        O::shape(shape);
    }

    fn write(&self, out: &mut Output<'_>) {
        self.version.write(out);
        out.count(self.kept.len());
        self.kept.iter().for_each(|envelope| envelope.write(out));
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let version = Version::read(input)?;
        let n = input.count()?;
        // The count is untrusted, so it is checked before anything is allocated.
        input.room::<Envelope<O>>(n)?;
        let mut kept = VecDeque::with_capacity(n);
        for _ in 0..n {
            kept.push_back(Envelope::read(input)?);
        }
        OpLog::checked(version, kept).ok_or_else(|| input.error(DecodeErrorKind::Value(SOUND)))
    }
}

const SOUND: &str = "a version and its last envelopes, in causal order";

#[cfg(feature = "serde")]
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Unchecked<O> {
    version: Version,
    kept: VecDeque<Envelope<O>>,
}

#[cfg(feature = "serde")]
impl<O> TryFrom<Unchecked<O>> for OpLog<O> {
    type Error = &'static str;

    fn try_from(Unchecked { version, kept }: Unchecked<O>) -> Result<Self, Self::Error> {
        OpLog::checked(version, kept).ok_or("this is not a version and its last envelopes, in causal order")
    }
}
