//! The messages between two replicas.
//!
//! A message refers to replicas by the numbers of the sender's [name
//! table](crate::codec::name_table), which a preceding [`NAMES`] defines. docs/sync.md has a table
//! of all messages: which side may send each one, when, and what it costs.
//!
//! ```text
//! one message of the stream:   NAMES names   EVENTS delta   NEXT change   NEXT change   HAVE version print
//!                                            event A7       A8            A9
//! ```

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::link::Report;
use super::peer::{Name, Outside};
use super::reconcile;
use super::shared::presence::Notice;
use super::shared::transfers;
use crate::causality::{Dot, Version};
use crate::codec::digest::Digest;
use crate::codec::name_table::NameTable;
use crate::codec::{Codec, DecodeError, DecodeErrorKind, Element, Input, Kind, Output, Shape, append};
use crate::kernel::{DeltaOf, Events};
use crate::lattice::Lattice;
use crate::replica::{PortableDelta, Replicated};

/// One message. A message of the stream consists of about one frame of them.
pub(crate) enum Message<T: Replicated> {
    /// The sender's version.
    Have(Report),
    /// The sender's record of the peer's version is wrong: the peer must send its whole version
    /// again.
    Repeat,
    /// The next events that the peer lacks. An event that directly follows the one before is
    /// written without its dot.
    Events(DeltaOf<T>),
    /// The peer lacks more than the sender's log has.
    Beyond,
    /// A request for the peer's whole state.
    Whole,
    /// The sender's whole state.
    State(T::State),
    /// A part of a reconciliation.
    Reconcile(reconcile::Message<DeltaOf<T>>),
    /// The sender's introduction, if it is in a group.
    Name(Name),
    /// A notice that the peer is not a member of the group, so its writes are refused.
    Outside(Outside),
    /// The events that the sender has settled, as of the version that it has just sent.
    Settled(Version),
    /// A notice that the sender runs older code and accepts no events: see
    /// [`Link::outdated`](super::Link::outdated).
    Outdated,
    /// The announcements of replicas. Older code ignores them.
    Present(Vec<Notice>),
    /// A part of a transfer in slices.
    Transfer(transfers::Message),
}

/// The numbers of the messages. The link writes `NAMES`, `NEXT` and `STATE` itself: names go ahead
/// of the messages that need them, and a state is encoded once for all peers.
const HAVE: u8 = 0;
const HAVE_WHOLE: u8 = 1;
const REPEAT: u8 = 2;
pub(crate) const EVENTS: u8 = 3;
const BEYOND: u8 = 4;
const WHOLE: u8 = 5;
pub(crate) const STATE: u8 = 6;
pub(crate) const RECONCILE: u8 = 7;
const NAME: u8 = 8;
const OUTSIDE: u8 = 9;
const SETTLED: u8 = 10;
pub(crate) const NAMES: u8 = 11;
const NEXT: u8 = 12;
const OUTDATED: u8 = 13;
/// Stands between two deltas that are read as one.
pub(super) const AND: u8 = 30;
const TRANSFER: u8 = 31;
/// Messages of later versions that older ones can ignore have numbers from here on, followed by
/// their length.
const OPTIONAL: u8 = 32;
const PRESENT: u8 = 32;

impl<T: Replicated> Message<T> {
    pub(crate) fn write(&self, out: &mut Output<'_>) {
        match self {
            Message::Have(Report { new_events, is_whole, print }) => {
                out.put(&[if *is_whole { HAVE_WHOLE } else { HAVE }]);
                new_events.write(out);
                out.put(&print.to_le_bytes());
            }
            Message::Repeat => out.put(&[REPEAT]),
            Message::Events(delta) => {
                out.put(&[EVENTS]);
                delta.write_part(out);
            }
            Message::Beyond => out.put(&[BEYOND]),
            Message::Whole => out.put(&[WHOLE]),
            Message::State(state) => {
                out.put(&[STATE]);
                state.write_part(out);
            }
            Message::Reconcile(part) => {
                out.put(&[RECONCILE]);
                part.write(out);
            }
            Message::Name(name) => {
                out.put(&[NAME]);
                name.write(out);
            }
            Message::Outside(Outside { has_left }) => {
                out.put(&[OUTSIDE]);
                has_left.write(out);
            }
            Message::Settled(horizon) => {
                out.put(&[SETTLED]);
                horizon.write(out);
            }
            Message::Outdated => out.put(&[OUTDATED]),
            Message::Transfer(message) => {
                if let Some(facts) = put_transfer_head(message, out) {
                    out.put(facts);
                }
            }
            Message::Present(notices) => {
                let notices = Notice::write_all(notices);
                out.put(&[PRESENT]);
                // Older code skips these messages by their length.
                out.count(notices.len());
                out.put(&notices);
            }
        }
    }

    /// Returns the next message, if there is one, after recording the names before it. `last` is
    /// the event of the previous message, and then that of this one, if it is a single event.
    pub(crate) fn read(input: &mut Input<'_>, last: &mut Option<Dot>) -> Result<Option<Self>, DecodeError> {
        let mut message = Self::read_one(input, last)?;
        while let Some(Message::Events(delta)) = &mut message
            && input.skips(AND)
        {
            let Some(Message::<T>::Events(more)) = Message::read_one(input, last)? else {
                return Err(input.error(DecodeErrorKind::Value("a delta")));
            };
            delta.join(more);
        }
        Ok(message)
    }

    fn read_one(input: &mut Input<'_>, last: &mut Option<Dot>) -> Result<Option<Self>, DecodeError> {
        while !input.is_at_end() {
            let message: Message<T> = match (input.byte()?, last.take()) {
                // Names are defined ahead of the message that uses them.
                (NAMES, _) => {
                    input.read_names()?;
                    continue;
                }
                (PRESENT, _) => {
                    let len = input.number()?;
                    Message::Present(Notice::read_all(&input.bytes(len)?)?)
                }
                // Newer code has sent this, and does not depend on an answer.
                (OPTIONAL.., _) => {
                    let len = input.number()?;
                    input.bytes(len)?;
                    continue;
                }
                (NEXT, before) => {
                    // Without a dot of its own, the event can only be the one after the previous
                    // message's event.
                    let next = before.and_then(Dot::next);
                    Message::Events(DeltaOf::<T>::read_event(
                        input.ok(next, DecodeErrorKind::Value("a next event"))?,
                        input,
                    )?)
                }
                (kind, _) => Message::read_kind(kind, input)?,
            };
            if let Message::Events(delta) = &message {
                *last = delta.events().only();
            }
            return Ok(Some(message));
        }
        Ok(None)
    }

    fn read_kind(kind: u8, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Ok(match kind {
            kind @ (HAVE | HAVE_WHOLE) => Message::Have(Report {
                new_events: Version::read(input)?,
                is_whole: kind == HAVE_WHOLE,
                print: u64::from_le_bytes(input.array()?),
            }),
            REPEAT => Message::Repeat,
            EVENTS => Message::Events(DeltaOf::<T>::read_part(input)?),
            BEYOND => Message::Beyond,
            WHOLE => Message::Whole,
            STATE => Message::State(T::State::read_part(input)?),
            RECONCILE => Message::Reconcile(reconcile::Message::read(input)?),
            NAME => Message::Name(Name::read(input)?),
            OUTSIDE => Message::Outside(Outside { has_left: bool::read(input)? }),
            SETTLED => Message::Settled(Version::read(input)?),
            OUTDATED => Message::Outdated,
            TRANSFER => Message::Transfer(transfers::Message::read(input)?),
            _ => return Err(input.error(DecodeErrorKind::Value("a message"))),
        })
    }
}

/// Writes a message of a transfer, and returns the facts that must follow it.
pub(super) fn put_transfer_head<'a>(
    message: &'a transfers::Message,
    out: &mut Output<'_>,
) -> Option<&'a Arc<Vec<u8>>> {
    out.put(&[TRANSFER]);
    message.write_head(out)
}

pub(super) fn put_beyond(out: &mut Vec<u8>) {
    out.push(BEYOND);
}

/// Writes a delta as a message, from its encoded `bytes`.
#[inline]
pub(super) fn put_events(bytes: &[u8], out: &mut Vec<u8>) {
    out.reserve(1 + bytes.len());
    out.push(EVENTS);
    append(out, bytes);
}

/// Writes an event as a message, from its encoded `change`.
pub(super) fn put_event(dot: Dot, change: &[u8], name_table: &mut NameTable, bytes: &mut Vec<u8>) {
    let mut out = Output::within(core::mem::take(bytes), name_table);
    // A delta of one event begins with its kind, too, so the reader needs no other case.
    out.put(&[EVENTS, Kind::Event as u8]);
    dot.write(&mut out);
    out.put(change);
    *bytes = out.finish();
}

/// Writes an event that directly follows the previous one, from its encoded `change`.
pub(super) fn put_next(change: &[u8], out: &mut Vec<u8>) {
    out.reserve(1 + change.len());
    // The reader knows the dot: it is the one after the previous event.
    out.push(NEXT);
    append(out, change);
}

/// Returns a hash of the type of the state.
pub(crate) fn shape<T: Replicated>() -> u32 {
    let mut shape = Shape::default();
    T::State::shape(&mut shape);
    let mut digest = Digest::new();
    digest.write(&[T::State::KINDS[0] as u8]);
    digest.write(shape.bytes());
    u32::try_from(digest.finish() >> 96).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Limits;
    use crate::codec::name_table::Directory;
    use crate::{Delta, Lattice, OrSet, Replica, ReplicaId};

    /// Writes a message of the stream, and reads its events.
    fn read(write: impl FnOnce(&mut Output<'_>)) -> Result<Vec<Version>, DecodeError> {
        let (mut name_table, mut directory, limits) =
            (NameTable::default(), Directory::default(), Limits::default());
        let mut out = Output::within(Vec::new(), &mut name_table);
        write(&mut out);
        let (used, body) = (out.used(), out.finish());
        let mut out = Output::after(alloc::vec![NAMES]);
        name_table.write_names(&used, &mut out);
        out.put(&body);
        let bytes = out.finish();
        let (mut input, mut last) = (Input::within(&bytes, &limits, &mut directory), None);
        let mut events = Vec::new();
        while let Some(message) = Message::<OrSet<u8>>::read(&mut input, &mut last)? {
            if let Message::Events(delta) = message {
                events.push(delta.events().clone());
            }
        }
        Ok(events)
    }

    fn deltas<const N: usize>() -> [Delta<OrSet<u8>>; N] {
        let mut writer = Replica::<OrSet<u8>>::with_id(ReplicaId::from_u128(1));
        core::array::from_fn(|n| writer.edit_at(0, |set| set.insert(u8::try_from(n).unwrap())).delta)
    }

    fn next(delta: &Delta<OrSet<u8>>, out: &mut Output<'_>) {
        out.put(&[NEXT]);
        delta.write_event(out);
    }

    #[test]
    fn a_next_event_has_the_dot_after_the_previous_one() {
        let [a, b, c] = deltas();
        let written = [&a, &b, &c].map(|delta| delta.events().clone());
        let events = read(|out| {
            Message::<OrSet<u8>>::Events(a).write(out);
            next(&b, out);
            next(&c, out);
        });
        assert_eq!(events.unwrap(), written);
    }

    #[test]
    fn an_optional_message_of_a_later_version_is_skipped() {
        let [a, b, _] = deltas();
        let written = [&a, &b].map(|delta| delta.events().clone());
        let events = read(|out| {
            Message::<OrSet<u8>>::Events(a).write(out);
            out.put(&[OPTIONAL + 1, 3, 1, 2, 3]);
            Message::<OrSet<u8>>::Events(b).write(out);
            out.put(&[u8::MAX, 0]);
        });
        assert_eq!(events.unwrap(), written);
        assert!(read(|out| out.put(&[OPTIONAL + 1, 3, 1, 2])).is_err(), "it is longer than the rest");
        assert!(read(|out| out.put(&[OPTIONAL - 1, 0])).is_err(), "it is not optional");
    }

    #[test]
    fn a_next_event_is_refused_unless_a_single_event_precedes_it() {
        let [a, b, c] = deltas();
        assert!(read(|out| next(&a, out)).is_err());
        let mut both = a.clone();
        both.join(b.clone());
        assert!(
            read(|out| {
                Message::<OrSet<u8>>::Events(both).write(out);
                next(&c, out);
            })
            .is_err()
        );
        assert!(
            read(|out| {
                Message::<OrSet<u8>>::Events(a.clone()).write(out);
                Message::<OrSet<u8>>::Beyond.write(out);
                next(&b, out);
            })
            .is_err()
        );
        assert!(
            read(|out| {
                out.put(&[EVENTS, crate::codec::Kind::Event as u8]);
                Dot::new(ReplicaId::from_u128(1), Dot::MAX_COUNTER).unwrap().write(out);
                a.write_event(out);
                next(&b, out);
            })
            .is_err()
        );
    }
}
