//! The bytes of frames, which peers of other builds read.

use super::*;
use crate::sync::transport::frame::Data;

/// A change to a frame on its way.
type Change = dyn Fn(&mut Vec<u8>);

fn data(fragment: Option<&[u8]>) -> Data<'_> {
    Data { number: 300, fragment, is_last: true, acknowledged: Some(5), later: 0b101, ..Data::default() }
}

#[test]
fn frames_have_these_bytes() {
    let call = Call { mine: 0x0102_0304, yours: 0xF1F2_F3F4, is_met: true, handshake: *b"0123456789abcdef" };
    let expected = b"r\x05\x04\x03\x02\x01\xf4\xf3\xf2\xf1\x010123456789abcdef";
    assert_eq!(call.write(), expected);
    assert_eq!(call.write_as_reply(), b"\x01\x04\x03\x02\x01\xf4\xf3\xf2\xf1");
    let ordered = data(Some(b"some")).write(None);
    assert_eq!(ordered, b"\x8f\x05\x05some");
    let checked = data(Some(b"more than a word")).write(Some((0x0102_0304, 0xF1F2_F3F4)));
    assert_eq!(checked, b"\x9f\xb8\x2a\x8a\xa7\xac\x02\x05\x05more than a word");
    let bare = Data { acknowledged: None, later: 0, is_last: false, ..data(None) }.write(Some((7, 8)));
    assert_eq!(bare, b"\x90\x59\xd3\x51\xf9");
}

#[test]
fn bytes_that_are_not_a_frame_are_refused() {
    let handshake = [0; 16];
    let call = |change: &Change| {
        let mut bytes = Call { mine: 1, yours: 2, is_met: true, handshake }.write();
        change(&mut bytes);
        Frame::read(&bytes).is_ok()
    };
    assert!(call(&|_| ()));
    let changes: [&Change; 6] = [
        &|bytes| bytes[0] = b's',
        &|bytes| bytes[1] = 2,
        &|bytes| bytes[2] = 0,
        &|bytes| bytes[10] = 2,
        &|bytes| bytes.push(0),
        &|bytes| bytes.truncate(26),
    ];
    assert!(changes.into_iter().all(|change| !call(change)));
    // Contradictions: a retransmission or an end without a fragment, a first transmission without
    // an acknowledgement, bytes after an acknowledgement, and a fragment with the number 0.
    let frames: [&[u8]; 5] = [&[0xA0], &[0xC0], &[0x81], &[0x84, 5, 1], &[0x92, 0, 0, 0, 0, 0, 7]];
    assert!(frames.into_iter().all(|frame| Frame::read(frame).is_err()));
    assert!(Frame::read(&[0x84, 5]).is_ok() && Frame::read(&[0x92, 0, 0, 0, 0, 1, 7]).is_ok());
}

#[test]
fn a_reply_completes_only_its_own_conversation() {
    let config = Config { transport: Transport::Ordered, ..Config::default() };
    let (mut a, mut b) = (Stream::new(1), Stream::new(2));
    a.set_handshake([7; 16]);
    deliver(&mut b, &a.poll(0, &config).unwrap(), 0, &config, &mut Vec::new());
    deliver(&mut a, &b.poll(0, &config).unwrap(), 0, &config, &mut Vec::new());
    let reply = a.poll(0, &config).unwrap();
    assert_eq!(reply.len(), 9);
    let meets = |side: &mut Stream, config: &Config| {
        side.handle(Frame::read(&reply).unwrap(), 0, config).unwrap().is_met
    };

    let (mut restarted, mut other) = (Stream::new(2), Stream::new(2));
    deliver(&mut other, &Stream::new(3).poll(0, &config).unwrap(), 0, &config, &mut Vec::new());
    assert!(!meets(&mut restarted, &config) && !meets(&mut other, &config));
    assert!(!meets(&mut b, &Config::default()), "datagrams may be damaged");
    assert!(meets(&mut b, &config));
    assert_eq!(b.handshake(), Some([7; 16]));

    // The side that has restarted gets the whole call.
    deliver(&mut a, &restarted.poll(0, &config).unwrap(), 0, &config, &mut Vec::new());
    assert_eq!(a.poll(0, &config).unwrap().len(), 27);
}
