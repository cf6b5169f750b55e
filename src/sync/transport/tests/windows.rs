//! Acknowledgements, and the fragments that they are for.

use super::*;
use crate::sync::transport::outgoing::Fragment;
use crate::sync::transport::window::{AckOutcome, MAX_FLIGHTS, Pace, Window};

const PACE: Pace = Pace { stall_timeout: 100, silent_since: None };

/// A window in which fragments of 10 bytes are on their way, sent at 0.
fn window(fragments: u64) -> Window {
    let mut window = Window::default();
    (0..fragments).for_each(|_| window.push(Fragment::Own(alloc::vec![7; 10]), true, 0));
    window
}

fn outcome(round_trip: Option<u64>, has_moved: bool) -> AckOutcome {
    AckOutcome { round_trip, has_moved, ..AckOutcome::default() }
}

fn repeat(window: &mut Window, now: u64, pace: Pace) -> Vec<u64> {
    let config = Config::default();
    core::iter::from_fn(|| window.repeat(now, pace, &config).map(|(number, _, _)| number))
        .take(1_000)
        .collect()
}

#[test]
fn acknowledged_fragments_leave_the_window() {
    let mut window = window(5);
    assert_eq!((window.next(), window.bytes(), window.waits_since()), (6, 50, Some(0)));
    assert_eq!(window.acknowledge(7, 0, 10), None, "what was never sent");
    // 1, 2, 4 and 5 have arrived, and 3 has not.
    assert_eq!(window.acknowledge(3, 0b11, 10), Some(outcome(Some(10), true)));
    assert_eq!((window.next(), window.bytes(), window.waits_since()), (6, 30, Some(10)));
    assert_eq!(window.acknowledge(3, 0b11, 20), Some(outcome(None, false)), "the same again");
    assert_eq!(window.acknowledge(6, 0, 30), Some(outcome(Some(30), true)));
    assert_eq!((window.is_empty(), window.bytes(), window.waits_since()), (true, 0, None));
    window.push(Fragment::Own(alloc::vec![7; 10]), true, 40);
    assert_eq!((window.next(), window.waits_since()), (7, Some(40)));
    assert_eq!(window.acknowledge(7, 0, 40), Some(outcome(Some(1), true)), "no round trip takes no time");
}

#[test]
fn the_last_of_64_bits_is_the_last_fragment() {
    let mut window = window(MAX_FLIGHTS as u64);
    assert!(!window.has_room(&Config::default()));
    assert_eq!(window.acknowledge(1, 1 << 62, 10), Some(outcome(Some(10), false)));
    let turns = (2..64).collect::<Vec<u64>>();
    assert_eq!(repeat(&mut window, 100, PACE), [&[1][..], &turns].concat(), "all but the last");
}

#[test]
fn an_acknowledgement_from_long_ago_has_too_few_bits() {
    for acknowledged in [0, 1] {
        let mut window = window(MAX_FLIGHTS as u64);
        window.acknowledge(2, 0, 10).unwrap();
        window.push(Fragment::Own(alloc::vec![7; 10]), true, 20);
        assert!(window.acknowledge(acknowledged, u64::MAX, 30).unwrap().has_moved);
        assert_eq!(window.bytes(), if acknowledged == 0 { 10 } else { 0 });
    }
}

#[test]
fn only_the_size_of_fragments_on_an_ordered_transport_is_kept() {
    let mut window = Window::default();
    (0..4).for_each(|n| window.carry(10 * (n + 1), 5));
    assert_eq!((window.bytes(), window.waits_since()), (100, Some(5)));
    assert_eq!(
        (window.has_carried(6, 9), window.has_carried(0, 9)),
        (None, None),
        "never sent, or said before"
    );
    assert_eq!(window.has_carried(1, 9), Some(outcome(None, false)));
    // The first is 10 long, but counts as the mean.
    assert_eq!(window.has_carried(2, 9), Some(outcome(Some(4), true)));
    assert_eq!((window.bytes(), window.waits_since()), (75, Some(9)));
    assert_eq!(window.has_carried(5, 9), Some(outcome(Some(1), true)));
    assert_eq!((window.is_empty(), window.waits_since()), (true, None));
    (0..MAX_FLIGHTS).for_each(|_| window.carry(1, 10));
    assert!(!window.has_room(&Config::default()));
}

/// The window opens as the peer reads: two frames, and as much more as has arrived.
#[test]
fn the_window_of_an_ordered_transport_opens_by_what_has_arrived() {
    let config = Config { max_frame: 10, ..Config::default() };
    let mut window = Window::default();
    let fill = |window: &mut Window| {
        let sent = (0..).take_while(|_| window.has_room(&config).then(|| window.carry(10, 0)).is_some());
        sent.count()
    };
    assert_eq!(fill(&mut window), 2);
    window.has_carried(2, 5).unwrap();
    assert_eq!(fill(&mut window), 2, "one has arrived");
}

#[test]
fn room_is_counted_in_bytes_and_in_fragments() {
    let config = Config { window: 40, ..Config::default() };
    assert!(window(3).has_room(&config) && !window(4).has_room(&config));
    let config = Config::default();
    assert!(window(63).has_room(&config) && !window(64).has_room(&config));
}

/// The peer keeps these fragments until the missing one arrives, and has no more room than that.
#[test]
fn fragments_that_arrive_behind_a_missing_one_make_no_room() {
    let (config, mut window) = (Config { window: 40, ..Config::default() }, window(4));
    window.acknowledge(1, 0b111, 10).unwrap();
    assert!(!window.has_room(&config) && window.bytes() == 40);
    window.acknowledge(2, 0b11, 20).unwrap();
    assert!(window.has_room(&config) && window.is_empty());
}

#[test]
fn the_round_trip_begins_with_the_first_transmission() {
    let mut window = window(2);
    assert!(repeat(&mut window, 99, PACE).is_empty());
    assert_eq!(repeat(&mut window, 100, PACE), [1, 2]);
    assert_eq!(window.acknowledge(2, 0, 110), Some(outcome(Some(110), true)));
    window.push(Fragment::Own(alloc::vec![7; 10]), true, 120);
    assert_eq!(window.acknowledge(4, 0, 150), Some(outcome(Some(30), true)));
}

#[test]
fn the_wait_for_an_answer_grows_to_four_times_the_first() {
    let mut window = window(1);
    let sent: Vec<u64> = (1..4_000).filter(|now| !repeat(&mut window, *now, PACE).is_empty()).collect();
    assert_eq!(sent, [100, 300, 700, 1_100, 1_500, 1_900, 2_300, 2_700, 3_100, 3_500, 3_900]);
    assert_eq!(window.timeout(PACE, &Config::default()), Some(4_300));
    let config = Config { retry: 50, retry_at_most: 60, ..Config::default() };
    assert_eq!(window.timeout(PACE, &config), Some(3_960), "but for `retry_at_most`");
    let config = Config { retry: 70, retry_at_most: 60, ..Config::default() };
    assert_eq!(window.timeout(PACE, &config), Some(3_970), "or `retry`");
}

#[test]
fn a_silent_peer_is_sent_one_fragment_after_half_of_the_silence() {
    let silent = Pace { silent_since: Some(1_000), ..PACE };
    let mut window = Window::default();
    (0..2).for_each(|_| window.push(Fragment::Own(alloc::vec![7; 10]), true, 3_000));
    assert_eq!(window.timeout(silent, &Config::default()), Some(4_000));
    assert_eq!(
        (repeat(&mut window, 3_999, silent), repeat(&mut window, 4_000, silent)),
        (Vec::new(), Vec::from([1]))
    );
    assert_eq!(window.timeout(silent, &Config::default()), Some(5_500));
}

/// A fragment is repeated at once, and once only, when three that were sent later have arrived.
#[test]
fn a_fragment_that_three_have_overtaken_is_sent_again() {
    let mut window = window(6);
    window.acknowledge(1, 0b11, 10).unwrap();
    assert!(repeat(&mut window, 10, PACE).is_empty(), "two have");
    window.acknowledge(1, 0b111, 10).unwrap();
    assert_eq!(repeat(&mut window, 10, PACE), [1]);
    window.acknowledge(1, 0b1_1111, 10).unwrap();
    assert!(repeat(&mut window, 10, PACE).is_empty(), "it was sent after those");
}

/// Fragment 1 is repeated before 2 to 5 are sent. An acknowledgement of 3 to 5 overtakes 1 and 2,
/// but only 2 is repeated.
#[test]
fn a_repetition_is_overtaken_by_what_was_sent_after_it() {
    let mut window = window(1);
    assert_eq!(repeat(&mut window, 100, PACE), [1]);
    (0..4).for_each(|_| window.push(Fragment::Own(alloc::vec![7; 10]), true, 100));
    window.acknowledge(1, 0b1110, 110).unwrap();
    assert_eq!(repeat(&mut window, 110, PACE), [2], "a second repetition waits for its time");
    assert_eq!(window.timeout(PACE, &Config::default()), Some(300));
}

/// The peer expects a fragment that is no longer held, and has a later one. A late frame reports
/// only earlier arrivals.
#[test]
fn a_peer_that_expects_a_dropped_fragment_is_stuck_once_it_has_a_later_one() {
    let mut window = window(4);
    let mut is_stuck = |acknowledged, later| window.acknowledge(acknowledged, later, 10).unwrap().is_stuck;
    assert!(!is_stuck(1, 0b10), "3 has arrived");
    assert!(!is_stuck(2, 0b1), "and 1");
    assert!(!is_stuck(1, 0b10), "a frame from before that is late");
    assert!(is_stuck(1, 0b110), "it has 4, and 1 is not held");
}
