//! Fragments that arrive in any order.

use super::*;
use crate::sync::transport::frame::HEAD;
use crate::sync::transport::incoming::{Incoming, Messages};
use crate::sync::transport::outgoing::Outgoing;
use crate::sync::transport::window::MAX_FLIGHTS;

/// Receives fragments of ten bytes, each a message. Returns how many messages come out.
fn take(incoming: &mut Incoming, numbers: &[u64], config: &Config) -> usize {
    let mut messages = Messages::new();
    for number in numbers {
        let expected = incoming.expected();
        let is_next = incoming.take(*number, &[7; 10], true, config, &mut messages).unwrap();
        assert_eq!(is_next, *number == expected);
    }
    messages.len()
}

#[test]
fn early_fragments_wait_and_are_acknowledged_as_bits() {
    let (config, mut incoming) = (Config::default(), Incoming::default());
    assert_eq!(take(&mut incoming, &[1, 3, 5, 5], &config), 1);
    assert_eq!((incoming.expected(), incoming.later(), incoming.held()), (2, 0b101, 2 * (10 + HEAD)));
    assert_eq!(take(&mut incoming, &[2, 1, 3], &config), 2);
    assert_eq!((incoming.expected(), incoming.later(), incoming.held()), (4, 0b1, 10 + HEAD));
    assert_eq!(take(&mut incoming, &[4], &config), 2);
    assert_eq!((incoming.expected(), incoming.later(), incoming.held()), (6, 0, 0));
}

#[test]
fn fragments_beyond_the_window_are_dropped() {
    let (config, mut incoming) = (Config::default(), Incoming::default());
    let last = 1 + MAX_FLIGHTS as u64;
    assert_eq!(take(&mut incoming, &[last, last + 1], &config), 0);
    assert_eq!((incoming.later(), incoming.held()), (1 << 63, 10 + HEAD));
    for (window, fragments) in [(10 + HEAD - 1, 2), (10 + HEAD, 3)] {
        let config = Config { window, max_frame: 10 + HEAD, ..Config::default() };
        let mut incoming = Incoming::default();
        take(&mut incoming, &[2, 3, 4, 5], &config);
        assert_eq!(incoming.held(), fragments * (10 + HEAD));
        take(&mut incoming, &[1, 7, 8, 9, 10], &config);
        assert_eq!(incoming.held(), fragments * (10 + HEAD), "there is room again");
    }
}

#[test]
fn a_message_is_as_long_as_the_limit_at_most() {
    let mut config = Config::default();
    config.limits.bytes = 20;
    let (mut incoming, mut messages) = (Incoming::default(), Messages::new());
    for number in 1..=2 {
        assert!(incoming.take(number, &[7; 10], false, &config, &mut messages).unwrap());
    }
    assert!(incoming.is_partial());
    assert!(incoming.take(3, &[7], true, &config, &mut messages).is_err());
    assert!(messages.is_empty());
}

#[test]
fn the_last_fragment_has_the_rest_of_the_message() {
    let mut outgoing = Outgoing::default();
    outgoing.push(Bytes::Own(alloc::vec![7; 250]), 0);
    let mut fragments = Vec::new();
    while let Some(len) = outgoing.next_len(100) {
        fragments.push((len, outgoing.take(100, |_, range, is_last| (range, is_last)).unwrap()));
    }
    assert_eq!(fragments, [(100, (0..100, false)), (100, (100..200, false)), (50, (200..250, true))]);
}
