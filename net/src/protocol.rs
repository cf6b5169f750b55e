//! The protocol between a client and a hub, without I/O or a clock.
//!
//! One connection carries many documents. Each has a channel, whose number the client chooses, and
//! which carries the frames of a [`Link`](rejoin::sync::Link).
//!
//! ```text
//! client                                hub
//! Hello   device, token          --->                            once for each connection
//! Open    7, "carts/ada"         --->
//! Frame   7                      --->                            without waiting for the answer
//!                                <---   Opened 7, Write
//! Frame   7                      <-->   Frame  7
//! Confirm 7                      --->                            the hub reports what it has stored
//!                                <---   Refused 7, Expired       closes the channel
//! Close   7                      --->
//! ```
//!
//! A client for another runtime, such as a browser, keeps a [`Device`] beside its data. On each
//! connection it sends [`Message::Hello`], and passes the messages of each document to its [`Channel`].

mod channel;
mod device;

use std::time::Duration;

use rejoin::sync::{Config, Transport};

pub use self::channel::Channel;
pub use self::device::Device;
use crate::Refusal;

/// The maximum length of the name of a document, in bytes.
pub const MAX_NAME_BYTES: usize = 200;
/// The maximum length of a message, in bytes.
pub const MAX_MESSAGE_BYTES: usize = 32 << 10;
/// The interval at which both sides send a [`Message::Ping`].
pub const HEARTBEAT: Duration = Duration::from_secs(20);
/// The silence after which a connection counts as broken.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The version of the protocol. It is the number of `Hello`.
const VERSION: u32 = 1;

/// The permission of a client for a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It receives edits, and can announce its presence.
    Read,
    /// It can also edit.
    Write,
}

/// A binary WebSocket message: a byte for the kind, the number of the channel in LEB128, and the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message<'a> {
    /// The first message of a client: its device, and its token.
    Hello(Device, &'a str),
    /// A request to open a channel for the document with this name.
    Open(u32, &'a str),
    /// The hub has opened the channel.
    Opened(u32, Access),
    /// A frame of the channel's link.
    Frame(u32, &'a [u8]),
    /// A request for the hub's version, once the frames before it are stored.
    Confirm(u32),
    /// The sender has closed the channel.
    Close(u32),
    /// The hub has closed the channel, or has not opened it.
    Refused(u32, Refusal),
    /// A heartbeat.
    Ping,
    /// Encoded entries of a hub's catalogue, for a linked hub. A page without entries ends the first listing.
    Catalogue(&'a [u8]),
}

impl<'a> Message<'a> {
    /// Returns the number of the channel, if the message belongs to one.
    pub fn channel(&self) -> Option<u32> {
        match *self {
            Message::Open(channel, _)
            | Message::Opened(channel, _)
            | Message::Frame(channel, _)
            | Message::Confirm(channel)
            | Message::Close(channel)
            | Message::Refused(channel, _) => Some(channel),
            Message::Hello(..) | Message::Ping | Message::Catalogue(_) => None,
        }
    }

    /// Returns the bytes of the message.
    pub fn encode(&self) -> Vec<u8> {
        match *self {
            Message::Hello(device, token) => {
                encode(0, VERSION, &[&device.secret(), token.as_bytes()].concat())
            }
            Message::Open(channel, name) => encode(1, channel, name.as_bytes()),
            Message::Opened(channel, access) => encode(2, channel, &[u8::from(access == Access::Write)]),
            Message::Frame(channel, frame) => encode(3, channel, frame),
            Message::Confirm(channel) => encode(4, channel, &[]),
            Message::Close(channel) => encode(5, channel, &[]),
            Message::Refused(channel, refusal) => encode(6, channel, &[refusal as u8]),
            Message::Ping => encode(7, 0, &[]),
            Message::Catalogue(entries) => encode(8, 0, entries),
        }
    }

    /// Returns `None` if the bytes are not a message of this version.
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (kind, rest) = bytes.split_first()?;
        let (digits, body) = rest.split_at(rest.iter().take(5).position(|byte| *byte < 0x80)? + 1);
        let number = digits.iter().rfold(0, |number, digit| number << 7 | u64::from(digit & 0x7F));
        Some(match (kind, u32::try_from(number).ok()?, body) {
            (0, VERSION, _) => {
                let (secret, token) = body.split_first_chunk()?;
                Message::Hello(Device::from_secret(*secret), str::from_utf8(token).ok()?)
            }
            (1, channel, name) => {
                Message::Open(channel, str::from_utf8(name).ok().filter(|name| is_name(name))?)
            }
            (2, channel, [0]) => Message::Opened(channel, Access::Read),
            (2, channel, [1]) => Message::Opened(channel, Access::Write),
            (3, channel, frame) => Message::Frame(channel, frame),
            (4, channel, []) => Message::Confirm(channel),
            (5, channel, []) => Message::Close(channel),
            (6, channel, [code]) => Message::Refused(channel, Refusal::from_code(*code)),
            (7, 0, []) => Message::Ping,
            (8, 0, entries) => Message::Catalogue(entries),
            _ => return None,
        })
    }
}

fn encode(kind: u8, mut number: u32, body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(6 + body.len());
    bytes.push(kind);
    while number >= 0x80 {
        bytes.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    bytes.push(number.to_le_bytes()[0]);
    bytes.extend_from_slice(body);
    bytes
}

/// Returns true if a document can have this name.
pub fn is_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control)
}

/// Returns the settings of the link in a channel.
pub fn link_config() -> Config {
    let mut config = Config::default();
    config.transport = Transport::Ordered;
    // The connection has one heartbeat for all documents, so an idle document sends nothing.
    config.probe = 24 * 3_600_000;
    // A call may wait behind those of a thousand other documents. Repeating it would add to that load.
    config.retry_calls = 5_000;
    // The connection has flow control. With a small window, the long messages of many documents would
    // interleave, and the receiver would have to hold all of them at once.
    config.window = 64 << 20;
    // A client must be able to read each document that the hub has accepted.
    config.limits.memory = 1 << 30;
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_decoded_as_they_were_encoded() {
        for channel in [0, 127, 128, u32::MAX] {
            let refusals = (0..=9).map(|code| Message::Refused(channel, Refusal::from_code(code)));
            let others = [
                Message::Hello(Device::random(), "token"),
                Message::Open(channel, "carts/ädä"),
                Message::Opened(channel, Access::Read),
                Message::Opened(channel, Access::Write),
                Message::Frame(channel, &[0x80; 9]),
                Message::Confirm(channel),
                Message::Close(channel),
                Message::Ping,
                Message::Catalogue(&[1]),
            ];
            for message in refusals.chain(others) {
                assert_eq!(Message::decode(&message.encode()), Some(message));
            }
        }
    }

    #[test]
    fn other_bytes_are_refused() {
        let long_name = Message::Open(1, &"a".repeat(MAX_NAME_BYTES + 1)).encode();
        let others: [&[u8]; 8] = [
            b"",
            b"\x03",
            b"\x03\xff\xff\xff\xff\x7f",
            b"\x00\x01short",
            b"\x01\x01",
            b"\x01\x01a\n",
            b"\x09\x00",
            &long_name,
        ];
        for bytes in others {
            assert_eq!(Message::decode(bytes), None, "{bytes:?}");
        }
    }
}
