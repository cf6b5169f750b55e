//! Operations in flight, with the events that they follow.
//!
//! ```text
//! dot     B:5                  the sender and the number of its operation; B:4 is implied
//! after   A:7, C:2             the heads: all earlier events follow from these
//! op      ..
//! ```

use core::ops::Bound;

use crate::causality::{Dot, ReplicaId, VectorClock, Version};
use crate::codec::{DecodeError, DecodeErrorKind, Element, Input, Output, Shape};

/// An operation in flight to other replicas: its event, and the events that it follows.
///
/// Only the *heads* are named: the events that the sender had delivered since its previous
/// operation, except for those that such an event itself follows. The previous operation is
/// implied. Two replicas that take turns therefore name one event each time, however many others
/// there are. A dot takes 18 bytes, and so does a head. Where 16 replicas write at random, each
/// envelope overtaken by up to 16 others on its way, there are 3.5 heads on average (4.6 if by up
/// to 160); a full vector clock has 15.
///
/// An envelope that follows itself, or later operations of its sender, cannot be built or decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(try_from = "Unchecked<O>", bound(deserialize = "O: serde::Deserialize<'de>"))
)]
pub struct Envelope<O> {
    dot: Dot,
    /// The heads, without the sender's own events.
    after: VectorClock,
    op: O,
}

impl<O> Envelope<O> {
    /// Returns `None` if the envelope would follow itself, or events that cannot exist.
    pub(super) fn new(dot: Dot, after: VectorClock, op: O) -> Option<Self> {
        // An envelope that names a later event of its sender, or one that cannot exist, would wait
        // forever.
        let is_sound =
            after.get(dot.replica()) == 0 && after.iter().all(|(_, count)| count <= Dot::MAX_COUNTER);
        is_sound.then_some(Envelope { dot, after, op })
    }

    /// Returns its event: the sender, and the number of its operation.
    pub fn dot(&self) -> Dot {
        self.dot
    }

    /// Returns the heads: the latest events that it follows, at most one of each replica.
    pub fn after(&self) -> &VectorClock {
        &self.after
    }

    /// Returns the operation.
    pub fn op(&self) -> &O {
        &self.op
    }

    /// Returns all events that it names as earlier: the sender's previous operation, and the heads,
    /// as (replica, counter).
    pub(super) fn names(&self) -> impl Iterator<Item = (ReplicaId, u64)> + '_ {
        let before = self.dot.counter() - 1;
        (before > 0).then_some((self.dot.replica(), before)).into_iter().chain(self.after.iter())
    }

    /// Returns the first of the events that it names and that is not in `delivered`, which has no
    /// gaps. Those up to `met` are known to be in it.
    ///
    /// Each call continues where the last one stopped: `O(log n)` for each named event, in all.
    pub(super) fn awaits(&self, delivered: &Version, met: Option<Dot>) -> Option<Dot> {
        let sender = self.dot.replica();
        let from = match met {
            // `delivered` has no gaps, so the last counter shows whether all earlier events are
            // there.
            None if delivered.last(sender) < self.dot.counter() - 1 => {
                return Some(Dot::trusted(sender, self.dot.counter() - 1));
            }
            // The sender's previous operation is the first of all.
            Some(met) if met.replica() != sender => Bound::Excluded(met.replica()),
            _ => Bound::Unbounded,
        };
        let mut heads = self.after.counts.range((from, Bound::Unbounded));
        let (replica, count) = heads.find(|(replica, count)| delivered.last(**replica) < **count)?;
        Some(Dot::trusted(*replica, *count))
    }
}

impl<O: Element> Element for Envelope<O> {
    fn shape(shape: &mut Shape) {
        shape.name("Envelope");
        O::shape(shape);
    }

    fn write(&self, out: &mut Output<'_>) {
        self.dot.write(out);
        self.after.write(out);
        self.op.write(out);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let envelope = Envelope::new(Dot::read(input)?, VectorClock::read(input)?, O::read(input)?);
        envelope.ok_or_else(|| input.error(DecodeErrorKind::Value(UNSOUND)))
    }
}

const UNSOUND: &str = "an envelope that follows only earlier events";

#[cfg(feature = "serde")]
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Unchecked<O> {
    dot: Dot,
    after: VectorClock,
    op: O,
}

#[cfg(feature = "serde")]
impl<O> TryFrom<Unchecked<O>> for Envelope<O> {
    type Error = &'static str;

    fn try_from(Unchecked { dot, after, op }: Unchecked<O>) -> Result<Self, Self::Error> {
        Envelope::new(dot, after, op).ok_or("this is not an envelope that follows only earlier events")
    }
}
