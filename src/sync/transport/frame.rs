//! The encoding of frames.
//!
//! ```text
//! call   'r' FORMAT | mine u32 | yours u32, 0 if unknown | 1 if the callee knows mine, else 0 | handshake, 16 bytes
//! reply  REPLY | mine u32 | yours u32
//! data   0x80 + flags | check u32 if CHECKED | number if FRAGMENT and CHECKED | acknowledged if ACKNOWLEDGES
//!                     | later, as bits, if LATER | the fragment, if FRAGMENT
//! ```
//!
//! A reply is a call without the handshake, for a callee that has received that on an ordered
//! transport.
//!
//! `check` is keyed by the session numbers of both sides and covers the whole frame. It
//! distinguishes this conversation from earlier ones between the same two replicas, and detects
//! damage. An ordered transport does both itself, so its frames have neither check nor number.
//!
//! The flag `AGAIN` marks a retransmitted fragment. `OF_FIRST` marks an acknowledgement of
//! fragments that all arrived in their first transmission, so the sender can measure the round
//! trip.

use alloc::vec::Vec;

use crate::codec::{DecodeError, DecodeErrorKind, Input, Limits, Output, append};
use crate::sync::hash::{high, mix};

const MAGIC: u8 = b'r';
const FORMAT: u8 = 5;
const REPLY: u8 = 1;

// `MAGIC` and `REPLY` lack this bit, so the first byte distinguishes calls from data.
const DATA: u8 = 0x80;
const END: u8 = 1;
const FRAGMENT: u8 = 1 << 1;
const ACKNOWLEDGES: u8 = 1 << 2;
const LATER: u8 = 1 << 3;
const CHECKED: u8 = 1 << 4;
const AGAIN: u8 = 1 << 5;
const OF_FIRST: u8 = 1 << 6;

/// The maximum number of bytes of a data frame beside its fragment.
pub(super) const HEAD: usize = 1 + 4 + 10 + 10 + 10;

/// The first data that a side sends: see `link/handshake.rs`.
pub(crate) type Payload = [u8; 16];

#[derive(Debug)]
pub(crate) enum Frame<'a> {
    Call(Call),
    /// The session numbers of the caller and of the callee.
    Reply(u32, u32),
    Data(Data<'a>),
}

/// A call, which starts a conversation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    /// The session number of the caller.
    pub(super) mine: u32,
    /// The session number of the callee, or 0.
    pub(super) yours: u32,
    /// True if the callee has shown that it knows `mine`, so the call needs no answer.
    pub(super) is_met: bool,
    pub(super) handshake: Payload,
}

#[derive(Debug, Default)]
pub(crate) struct Data<'a> {
    /// The keyed check, and the bytes that it covers.
    pub(super) check: Option<(u32, u8, &'a [u8])>,
    /// The fragment's number; 0 on an ordered transport, which does not need it.
    pub(super) number: u64,
    pub(super) fragment: Option<&'a [u8]>,
    /// True if the fragment is the last of its message.
    pub(super) is_last: bool,
    /// True if the fragment was sent before.
    pub(super) is_again: bool,
    /// The number that the sender expects next.
    pub(super) acknowledged: Option<u64>,
    /// True if the fragments that it acknowledges all arrived in their first transmission.
    pub(super) is_of_first: bool,
    /// The later numbers that have arrived, as bits.
    pub(super) later: u64,
}

impl<'a> Frame<'a> {
    pub(crate) fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let limits = Limits::default();
        let mut input = Input::of(bytes, &limits);
        let kind = input.byte()?;
        if kind & DATA != 0 {
            return Data::read(kind, bytes, &mut input).map(Frame::Data);
        }
        if kind == REPLY && bytes.len() == 9 {
            let [mine, yours] = [input.array()?, input.array()?].map(u32::from_le_bytes);
            return Ok(Frame::Reply(mine, yours));
        }
        input.check(kind == MAGIC, DecodeErrorKind::NotOurs)?;
        let format = input.byte()?;
        input.check(format == FORMAT, DecodeErrorKind::Format(format))?;
        let [mine, yours] = [input.array()?, input.array()?].map(u32::from_le_bytes);
        let (is_met, handshake) = (input.byte()?, input.array()?);
        let is_at_end = input.is_at_end();
        // 0 stands for an unknown session number, so no side may have it.
        input.check(mine != 0 && is_met <= 1 && is_at_end, DecodeErrorKind::Value("a call"))?;
        Ok(Frame::Call(Call { mine, yours, is_met: is_met == 1, handshake }))
    }
}

impl Frame<'_> {
    /// Returns true if the frame only acknowledges all fragments up to some number, which calls for
    /// no answer.
    #[inline]
    pub(in crate::sync) fn is_acknowledgement(&self) -> bool {
        matches!(self, Frame::Data(data) if data.fragment.is_none() && data.later == 0)
    }

    /// Returns true if the frame was sent over a transport that may damage or lose it.
    #[inline]
    pub(in crate::sync) fn is_checked(&self) -> bool {
        matches!(self, Frame::Data(data) if data.check.is_some())
    }

    /// Returns true if the frame is a call under another session number than that of the `peer`.
    #[inline]
    pub(in crate::sync) fn is_of_another(&self, peer: Option<u32>) -> bool {
        matches!(self, Frame::Call(call) if peer != Some(call.mine))
    }
}

impl Call {
    pub(super) fn write(&self) -> Vec<u8> {
        let mut frame = Vec::with_capacity(27);
        frame.extend([MAGIC, FORMAT]);
        frame.extend(self.mine.to_le_bytes());
        frame.extend(self.yours.to_le_bytes());
        frame.push(u8::from(self.is_met));
        frame.extend(self.handshake);
        frame
    }

    pub(super) fn write_as_reply(&self) -> Vec<u8> {
        [&[REPLY][..], &self.mine.to_le_bytes(), &self.yours.to_le_bytes()].concat()
    }
}

/// Returns the frame of a whole message on an ordered transport without an acknowledgement, as most
/// frames are.
#[inline]
pub(super) fn whole(message: &[u8]) -> Vec<u8> {
    let mut frame = Vec::with_capacity(1 + message.len());
    frame.push(DATA | FRAGMENT | END);
    append(&mut frame, message);
    frame
}

impl<'a> Data<'a> {
    fn read(kind: u8, bytes: &'a [u8], input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let has = |flag| kind & flag != 0;
        let mut data =
            Data { is_last: has(END), is_again: has(AGAIN), is_of_first: has(OF_FIRST), ..Data::default() };
        if has(CHECKED) {
            let check = u32::from_le_bytes(input.array()?);
            // The check is verified later: the numbers that key it belong to the conversation.
            data.check = Some((check, kind, &bytes[5..]));
            if has(FRAGMENT) {
                data.number = input.number()?;
                input.check(data.number > 0, DecodeErrorKind::Number)?;
            }
        }
        if has(ACKNOWLEDGES) {
            data.acknowledged = Some(input.number()?);
        }
        if has(LATER) {
            data.later = input.number()?;
        }
        let rest = &bytes[input.position()..];
        let is_sound = (has(FRAGMENT) || rest.is_empty() && !has(END) && !has(AGAIN))
            && (has(ACKNOWLEDGES) || !has(OF_FIRST));
        input.check(is_sound, DecodeErrorKind::Value("a frame"))?;
        // A fragment extends to the end of its frame, and so needs no length.
        data.fragment = has(FRAGMENT).then_some(rest);
        Ok(data)
    }

    /// Writes the frame, with a check if the session numbers of the sender and the receiver are
    /// given.
    #[inline]
    pub(super) fn write(&self, sessions: Option<(u32, u32)>) -> Vec<u8> {
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        let kind = DATA
            | flag(self.is_last, END)
            | flag(self.fragment.is_some(), FRAGMENT)
            | flag(self.acknowledged.is_some(), ACKNOWLEDGES)
            | flag(self.later != 0, LATER)
            | flag(sessions.is_some(), CHECKED)
            | flag(self.is_again, AGAIN)
            | flag(self.is_of_first, OF_FIRST);
        let fragment = self.fragment.unwrap_or_default();
        let mut frame = Vec::with_capacity(HEAD + fragment.len());
        frame.push(kind);
        if sessions.is_some() {
            // The check covers the bytes after it, so its place is filled in at the end.
            frame.extend([0; 4]);
        }
        // Most frames of an ordered transport have no numbers.
        if kind & (ACKNOWLEDGES | LATER | CHECKED) != 0 {
            let mut out = Output::after(frame);
            if sessions.is_some() && self.fragment.is_some() {
                out.number(self.number);
            }
            if let Some(acknowledged) = self.acknowledged {
                out.number(acknowledged);
            }
            if self.later != 0 {
                out.number(self.later);
            }
            frame = out.finish();
        }
        append(&mut frame, fragment);
        if let Some((sender, receiver)) = sessions {
            let check = check(sender, receiver, kind, &frame[5..]);
            frame[1..5].copy_from_slice(&check.to_le_bytes());
        }
        frame
    }

    /// Returns true if the frame belongs to the conversation between these two and is undamaged.
    pub(super) fn is_of(&self, sender: u32, receiver: u32) -> bool {
        self.check.is_some_and(|(given, kind, rest)| given == check(sender, receiver, kind, rest))
    }
}

/// Returns the keyed check of a frame. It is not a signature: anybody that reads the calls of a
/// conversation can compute it.
fn check(sender: u32, receiver: u32, kind: u8, rest: &[u8]) -> u32 {
    let mut state = mix(u64::from(sender) << 32 | u64::from(receiver));
    let (words, tail) = rest.as_chunks::<8>();
    for word in words {
        state = mix(state ^ u64::from_le_bytes(*word));
    }
    let mut last = [0; 8];
    last[..tail.len()].copy_from_slice(tail);
    state = mix(state ^ u64::from_le_bytes(last));
    // The kind comes last: combined with the first word, changes of both could cancel out.
    high(mix(state ^ ((rest.len() as u64) << 8 | u64::from(kind))))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The check detects each pair of changed bits, also in the flags and in the number.
    #[test]
    fn two_changed_bits_are_noticed() {
        let data =
            Data { number: 2, fragment: Some(&[1]), is_last: true, acknowledged: Some(2), ..Data::default() };
        let bytes = data.write(Some((7, 8)));
        let bits = 8 * bytes.len();
        for (one, other) in (0..bits).flat_map(|one| (0..one).map(move |other| (one, other))) {
            let mut bytes = bytes.clone();
            [one, other].into_iter().for_each(|bit| bytes[bit / 8] ^= 1 << (bit % 8));
            if let Ok(Frame::Data(read)) = Frame::read(&bytes) {
                assert!(!read.is_of(7, 8), "bits {one} and {other}");
            }
        }
    }

    proptest! {
        #![proptest_config(crate::proptest_config())]

        #[test]
        fn frames_are_read_as_written(
            number in 1..u64::MAX,
            fragment: Option<Vec<u8>>,
            flags: u8,
            acknowledged: Option<u64>,
            later: u64,
            sessions: Option<(u32, u32)>,
        ) {
            let data = Data {
                check: None,
                number,
                fragment: fragment.as_deref(),
                is_last: flags & 1 != 0 && fragment.is_some(),
                is_again: flags & 2 != 0 && fragment.is_some(),
                acknowledged,
                is_of_first: flags & 4 != 0 && acknowledged.is_some(),
                later,
            };
            let bytes = data.write(sessions);
            let Frame::Data(read) = Frame::read(&bytes).unwrap() else { panic!("it is data") };
            let has_number = sessions.is_some() && fragment.is_some();
            prop_assert_eq!(read.number, if has_number { number } else { 0 });
            prop_assert_eq!(read.fragment, data.fragment);
            prop_assert_eq!((read.is_last, read.acknowledged, read.later), (data.is_last, acknowledged, later));
            prop_assert_eq!((read.is_again, read.is_of_first), (data.is_again, data.is_of_first));
            if let Some((sender, receiver)) = sessions {
                prop_assert!(read.is_of(sender, receiver));
                prop_assert!(!read.is_of(sender.wrapping_add(1), receiver));
            }
        }

        #[test]
        fn a_changed_bit_is_noticed(fragment: Vec<u8>, at: prop::sample::Index, bit in 0..8) {
            let fragment = Some(&fragment[..]);
            let data = Data { number: 7, fragment, is_last: true, acknowledged: Some(3), ..Data::default() };
            let mut bytes = data.write(Some((1, 2)));
            let at = at.index(bytes.len());
            bytes[at] ^= 1_u8 << bit;
            if let Ok(Frame::Data(read)) = Frame::read(&bytes) {
                prop_assert!(!read.is_of(1, 2));
            }
        }
    }
}
