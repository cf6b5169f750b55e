//! Two replicas with links, and an attacker between them. The first byte chooses a type, the second
//! one the common events and the logs, and the others the fate of each frame.
//!
//! The attacker can replace the content of a frame and keep its head. On an ordered transport, which
//! half of the inputs choose, frames have no check, so the changed message is read in its turn. A
//! replica that refuses a message must stay as it was. At last a new replica connects over an
//! honest link. Both must reach the same version; and the same state, if no frame was changed
//! (liars can keep states apart, as rejoin documents).

use rejoin::kernel::Handle;
use rejoin::replica::{LogBounds, Replicated};
use rejoin::sync::{Config, Group, Link, Transport};
use rejoin::{Codec, Counter, GCounter, ListOf, LwwRegister, Map, OrSet, Replica, ReplicaId, RwSet, Text};

use crate::source::Source;

/// A type of data, with the writes and replicas for the tests.
pub(crate) trait Subject: Replicated<State: PartialEq> {
    fn write(n: u8, edit: &mut rejoin::kernel::Handle<'_, <Self::State as std::ops::Deref>::Target>);

    /// Returns a replica with a log, which also has the writes before the first link.
    fn replica(id: u128) -> Replica<Self> {
        let mut replica = Replica::<Self>::with_id(ReplicaId::from_u128(id));
        replica.keep_log(LogBounds::default());
        replica
    }

    /// Returns three replicas that accept each other's events.
    fn three() -> Vec<Replica<Self>> {
        (1..=3).map(Self::replica).collect()
    }

    /// True if the others accept the events of a new replica.
    const IS_OPEN: bool = true;
}

impl Subject for OrSet<u8> {
    fn write(n: u8, set: &mut Handle<'_, OrSet<u8>>) {
        if n % 4 == 3 {
            set.remove(&(n / 4 % 16));
        } else {
            set.insert(n / 4);
        }
    }
}

impl Subject for Map<u8, RwSet<u8>> {
    fn write(n: u8, map: &mut Handle<'_, Map<u8, RwSet<u8>>>) {
        match n % 4 {
            0 | 1 => _ = map.entry(n / 4 % 4).insert(n / 16),
            2 => _ = map.entry(n / 4 % 4).remove(n / 16),
            _ => _ = map.remove(&(n / 4 % 4)),
        }
    }
}

impl Subject for Text {
    fn write(n: u8, text: &mut Handle<'_, Text>) {
        let at = usize::from(n / 4) % (text.len() + 1);
        match n % 4 {
            0 | 1 => text.insert(at, ["a", "bc"][usize::from(n % 2)]),
            _ => text.remove(at..text.len().min(at + 2)),
        }
    }
}

impl Subject for ListOf<LwwRegister<u8>> {
    fn write(n: u8, list: &mut Handle<'_, ListOf<LwwRegister<u8>>>) {
        let (at, len) = (usize::from(n / 4), list.len());
        match n % 4 {
            2 if len > 0 => list.move_to(at % len, at / 8 % len),
            3 if len > 0 => list.remove(at % len),
            _ => list.insert(at % (len + 1)).set(n),
        }
    }
}

impl Subject for Group<Counter> {
    fn write(n: u8, shared: &mut Handle<'_, Group<Counter>>) {
        shared.data.add(i64::from(n) - 100);
    }

    fn replica(id: u128) -> Replica<Self> {
        let mut replica = Replica::<Self>::with_id(ReplicaId::from_u128(id)).enter_group();
        (1..3).for_each(|id| drop(replica.admit(ReplicaId::from_u128(id))));
        replica
    }

    fn three() -> Vec<Replica<Self>> {
        let replica = |id| Replica::<Self>::with_id(ReplicaId::from_u128(id));
        let mut founder = replica(1).found_group();
        (2..=3).for_each(|id| drop(founder.admit(ReplicaId::from_u128(id))));
        vec![founder, replica(2).enter_group(), replica(3).enter_group()]
    }

    const IS_OPEN: bool = false;
}

impl Subject for GCounter {
    fn write(n: u8, counter: &mut Handle<'_, GCounter>) {
        let _ = counter.increment(n.into());
    }
}

/// Returns the length of the head of a frame. The head of a call is everything before the greeting;
/// that of data is the kind, and the fields that the kind announces before the fragment.
fn head(frame: &[u8]) -> usize {
    const CALL: usize = 11;
    let kind = frame[0];
    if kind < 0x80 {
        return frame.len().min(CALL);
    }
    let has = |flag: u8| kind & flag != 0;
    let (is_fragment, acknowledges, has_later, is_checked) = (has(2), has(4), has(8), has(16));
    let mut at = if is_checked { 5 } else { 1 };
    for is_there in [is_fragment && is_checked, acknowledges, has_later] {
        if is_there {
            at += frame[at..].iter().take_while(|byte| **byte >= 0x80).count() + 1;
        }
    }
    at
}

/// Changes a frame as the script decides.
fn tamper(frame: &mut Vec<u8>, source: &mut Source<'_>) {
    let start = head(frame);
    let place = start + source.below(frame.len() - start);
    match source.below(6) {
        // The head stays, and the content is replaced.
        0 => {
            let body: Vec<u8> = (0..source.below(48)).map(|_| source.byte()).collect();
            frame.truncate(start);
            frame.extend(body);
        }
        1 => frame.truncate(place),
        2 => frame.insert(place, source.byte()),
        3 if place < frame.len() => frame[place] = source.byte(),
        4 if place < frame.len() => frame[place] ^= 1 << source.below(8),
        _ => {
            let place = source.below(frame.len());
            frame[place] = source.byte();
        }
    }
}

fn talk<T: Subject>(chosen: u8, how: u8, source: &mut Source<'_>) {
    let mut config = Config::default();
    config.stall_timeout = 2_000;
    if chosen & 4 != 0 {
        // Frames have no check, so a changed one is read.
        config.transport = Transport::Ordered;
    }
    let mut replicas = [1, 2].map(|id| {
        let mut replica = T::replica(id);
        // Without logs the two sides have to compare their states.
        let entries = if how & 1 == 0 { 1_000 } else { 0 };
        replica.keep_log(LogBounds { entries, bytes: u64::MAX });
        replica
    });
    for n in 0..how / 2 {
        // Both replicas know the first writes.
        replicas[usize::from(n & 1)].edit_at(0, |edit| T::write(n.wrapping_mul(37), edit));
        if n == how / 8 {
            let both = replicas[0].state().clone();
            let _ = replicas[1].try_join(std::borrow::Cow::Owned(both));
        }
    }
    let mut links = [1, 2].map(|session| Link::<T>::new(session, config.clone()));
    let (mut now, mut is_honest) = (0, true);
    while !source.is_empty() {
        now += [0, 10, 300, 3_000][source.below(4)];
        for from in [0, 1] {
            for _ in 0..20 {
                let Some(mut frame) = links[from].poll_frame(&mut replicas[from], now) else { break };
                match source.below(4) {
                    0 | 1 => {}
                    2 => {
                        tamper(&mut frame, source);
                        is_honest = false;
                    }
                    _ => {
                        is_honest &= config.transport == Transport::Datagrams; // an ordered transport loses none
                        continue;
                    }
                }
                let to = &mut replicas[1 - from];
                let (before, seen) = (to.state().encode(), to.version().clone());
                match links[1 - from].handle_frame(to, now, &frame) {
                    Ok(_) => {}
                    // The frame may have several messages, of which the first ones were accepted.
                    Err(_) if *to.version() == seen => {
                        assert_eq!(to.state().encode(), before, "a refused message changes nothing");
                    }
                    Err(_) => assert!(to.has(&seen), "no event is forgotten"),
                }
                assert!(
                    links[1 - from].buffered() <= 4 * (config.window + config.max_frame),
                    "memory is bounded"
                );
            }
        }
        let n = source.byte();
        if n % 8 == 7 {
            replicas[usize::from(n >> 7)].edit_at(now, |edit| T::write(n, edit));
        }
    }
    for mut replica in replicas {
        let bytes = replica.state().encode();
        assert!(
            T::State::decode(&bytes).is_ok_and(|again| again.encode() == bytes),
            "the state can be saved and loaded"
        );
        if T::IS_OPEN {
            meet_a_new_replica(&mut replica, is_honest);
        }
    }
}

fn meet_a_new_replica<T: Subject>(replica: &mut Replica<T>, is_honest: bool) {
    let mut newcomer = T::replica(3);
    newcomer.edit_at(0, |edit| T::write(1, edit));
    let (mut there, mut back) = (Link::new(5, Config::default()), Link::new(6, Config::default()));
    for now in (0..100_000).step_by(100) {
        while let Some(frame) = there.poll_frame(replica, now) {
            back.handle_frame(&mut newcomer, now, &frame).expect("an honest frame");
        }
        while let Some(frame) = back.poll_frame(&mut newcomer, now) {
            there.handle_frame(replica, now, &frame).expect("an honest frame");
        }
        if replica.version() == newcomer.version() {
            let are_equal = replica.state() == newcomer.state();
            assert!(are_equal || !is_honest, "replicas with the same events have the same state");
            return;
        }
    }
    panic!("the replicas do not become equal");
}

/// Runs an input.
///
/// # Panics
///
/// If a condition is violated.
pub fn run(bytes: &[u8]) {
    let [chosen, how, script @ ..] = bytes else { return };
    let mut source = Source::new(script);
    match chosen % 4 {
        _ if *chosen >= 252 => talk::<ListOf<LwwRegister<u8>>>(*chosen, *how, &mut source),
        _ if *chosen >= 240 => talk::<Text>(*chosen, *how, &mut source),
        0 => talk::<OrSet<u8>>(*chosen, *how, &mut source),
        1 => talk::<Map<u8, RwSet<u8>>>(*chosen, *how, &mut source),
        2 => talk::<Group<Counter>>(*chosen, *how, &mut source),
        _ => talk::<GCounter>(*chosen, *how, &mut source),
    }
}
