//! Peers that ask for data and read none of it. The memory held for them does not grow with their
//! number.

use allocation_counter::measure;

use super::*;
use crate::sim::forger::Part;

/// The messages of a peer with an empty state, after its handshake.
type Says = fn(&mut Forger<Set>);

fn ask_for_all(peer: &mut Forger<Set>) {
    peer.say(&Message::Whole);
}

fn ask_to_compare(peer: &mut Forger<Set>) {
    let none = Version::new();
    peer.say_part(&Part::Ask { salt: 1, ahead: &none, horizon: &none, facts: 0, buckets: &[0; 32] });
}

/// A link to a peer that sends something and reads no answer. Also returns the number of bytes that
/// were sent to it.
fn silent(replica: &mut Replica<Set>, session: u32, config: &Config, says: Says) -> (Link<Set>, usize) {
    let mut link = Link::new(2 * session + 1, config.clone());
    let mut peer = Forger::new(2 * session + 2, &Version::new(), config.clone());
    let call = link.poll_frame(replica, 0).unwrap();
    peer.handle_frame(0, &call).unwrap();
    peer.say_have(&Version::new());
    says(&mut peer);
    while let Some(frame) = peer.poll_frame(0) {
        link.handle_frame(replica, 0, &frame).unwrap();
    }
    let sent = core::iter::from_fn(|| link.poll_frame(replica, 0)).map(|frame| frame.len()).sum();
    (link, sent)
}

/// Each such peer was once sent a whole window of short deltas.
#[test]
fn a_peer_that_reads_nothing_is_sent_two_frames() {
    let config = Config { max_frame: 500, ..Config::default() };
    let mut here = set(1, 0..1);
    (0..2_000).for_each(|n| drop(here.edit_at(n, |set| set.insert(n)).delta));
    let (link, sent) = silent(&mut here, 0, &config, |_| ());
    assert!((1_000..2_000).contains(&sent), "{sent}");
    assert!(link.buffered() < 2_000, "{}", link.buffered());
}

/// Two frames did not call for an acknowledgement at once, so a large state took time even over a
/// transport without delay.
#[test]
fn a_window_opens_without_waiting() {
    let (mut here, mut there) = (set(1, 0..50_000), replica::<Set>(2));
    let [mut link, mut back] = [1, 2].map(|session| Link::new(session, Config::default()));
    loop {
        let (to, from) = (link.poll_frame(&mut here, 0), back.poll_frame(&mut there, 0));
        if to.is_none() && from.is_none() {
            break;
        }
        if let Some(frame) = to {
            back.handle_frame(&mut there, 0, &frame).unwrap();
        }
        if let Some(frame) = from {
            link.handle_frame(&mut here, 0, &frame).unwrap();
        }
    }
    assert_eq!(there.len(), 50_000);
}

/// Returns the number of bytes that are held for the peers. Each of them asks at another version of
/// the state.
fn held_for(peers: u32, has_log: bool, says: Says) -> i64 {
    let config = Config { max_buffered: 100_000, max_frame: 2_000, ..Config::default() };
    let mut here = set(1, 0..2_000);
    if !has_log {
        here.keep_log(NO_LOG);
    }
    let mut links = Vec::new();
    let info = measure(|| {
        for n in 0..peers {
            links.push(silent(&mut here, n, &config, says).0);
            here.edit_at(0, |set| set.insert(40_000 + u64::from(n)));
        }
    });
    info.bytes_current
}

/// 20 peers that sent 53 bytes each made a replica hold a copy of its state for each of them, and a
/// scan of each version for reconciliations: until `Config::stall_timeout` was over, or forever.
#[test]
fn held_memory_does_not_grow_with_the_number_of_peers_that_ask() {
    let says: [Says; 3] = [|_| (), ask_for_all, ask_to_compare];
    for (says, has_log) in says.into_iter().flat_map(|says| [(says, false), (says, true)]) {
        let [few, many] = [30, 60].map(|peers| held_for(peers, has_log, says));
        // The link itself, and its short messages.
        let each = (many - few) / 30;
        assert!(
            few < 500_000 && each < 7_000,
            "{few} for 30, {each} for each further one, with log: {has_log}"
        );
    }
}

/// The silent peers use up the memory for all peers, and read nothing.
#[test]
fn silent_peers_keep_an_honest_one_waiting_for_a_turn_at_most() {
    let config = Config { max_buffered: 100_000, max_frame: 2_000, ..Config::default() };
    for says in [ask_for_all, ask_to_compare] {
        let (mut here, mut there) = (set(1, 0..5_000), set(2, 6_000..6_010));
        here.keep_log(NO_LOG);
        let mut silent: Vec<_> = (0..20)
            .map(|n| {
                here.edit_at(0, |set| set.insert(40_000 + u64::from(n)));
                silent(&mut here, n, &config, says).0
            })
            .collect();
        let [mut link, mut back] = [1_001, 1_002].map(|session| Link::new(session, config.clone()));
        let mut now = 0;
        while here.state() != there.state() {
            now += 50;
            assert!(now < config.turn + 2 * config.probe, "{link:?} {back:?}");
            silent.iter_mut().for_each(|link| while link.poll_frame(&mut here, now).is_some() {});
            while let Some(frame) = link.poll_frame(&mut here, now) {
                back.handle_frame(&mut there, now, &frame).unwrap();
            }
            while let Some(frame) = back.poll_frame(&mut there, now) {
                link.handle_frame(&mut here, now, &frame).unwrap();
            }
        }
    }
}

/// Each peer has a turn. The memory stays within the bound, except for one more message in each
/// turn.
#[test]
fn peers_that_read_nothing_are_given_up_if_others_wait() {
    let config = Config { max_buffered: 100_000, max_frame: 2_000, ..Config::default() };
    let mut here = set(1, 0..5_000);
    here.keep_log(NO_LOG);
    let mut links = Vec::new();
    for n in 0..60 {
        links.push(silent(&mut here, n, &config, ask_for_all).0);
        here.edit_at(0, |set| set.insert(40_000 + u64::from(n)));
    }
    let served = |links: &[Link<Set>]| links.iter().filter(|link| link.stats().states > 0).count();
    let at_first = served(&links);
    assert!((2..20).contains(&at_first), "{at_first}");
    for now in (0..3 * config.turn).step_by(500) {
        links.iter_mut().for_each(|link| while link.poll_frame(&mut here, now).is_some() {});
        assert!(here.shared.cache.held() < 150_000, "{}", here.shared.cache.held());
    }
    assert!(served(&links) > 2 * at_first, "{} after {at_first}", served(&links));
}
