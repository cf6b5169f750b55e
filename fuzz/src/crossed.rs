//! Three replicas, each with a link to the two others, and an attacker that crosses their
//! conversations: frames arrive in the wrong one, late, twice, cut or changed. At last all frames
//! are honest, and all replicas must become equal.
//!
//! The first byte chooses a type and a transport, and the second one the common events and the logs.
//! The others decide the fate of each frame.

use rejoin::replica::LogBounds;
use rejoin::sync::{Config, Group, Link, Transport};
use rejoin::{Counter, GCounter, Map, OrSet, Replica, RwSet};

use crate::frames::Subject;
use crate::source::Source;

/// The replica of each link: the first one has links to the second and the third, the second one to
/// the third and the first, and so on.
const REPLICAS: [usize; 6] = [0, 0, 1, 1, 2, 2];
/// The other side of each link.
const PEERS: [usize; 6] = [3, 4, 5, 0, 1, 2];
/// The most frames that are kept to be delivered again.
const MAX_KEPT: usize = 64;

struct World<T: Subject> {
    replicas: Vec<Replica<T>>,
    links: Vec<Link<T>>,
    config: Config,
    now: u64,
    /// Frames that were sent, and the link that sent each.
    kept: Vec<(usize, Vec<u8>)>,
    /// True as long as no link has accepted a changed message.
    is_honest: bool,
}

impl<T: Subject> World<T> {
    fn new(how: u8, config: Config) -> Self {
        let mut replicas = T::three();
        let entries = if how & 1 == 0 { 1_000 } else { 0 };
        replicas.iter_mut().for_each(|replica| replica.keep_log(LogBounds { entries, bytes: u64::MAX }));
        let mut world =
            World { replicas, links: Vec::new(), config, now: 0, kept: Vec::new(), is_honest: true };
        world.connect(0);
        // The members of a group begin with the state of its founder.
        (0..600).for_each(|_| {
            if !world.have_the_same() {
                world.step()
            }
        });
        for n in 0..how / 8 {
            world.replicas[usize::from(n % 3)].edit_at(0, |edit| T::write(n.wrapping_mul(37), edit));
        }
        world
    }

    fn connect(&mut self, from: u32) {
        self.links = (1..=6).map(|n| Link::new(from + n, self.config.clone())).collect();
    }

    fn poll(&mut self, link: usize) -> Option<Vec<u8>> {
        self.links[link].poll_frame(&mut self.replicas[REPLICAS[link]], self.now)
    }

    fn deliver(&mut self, link: usize, frame: &[u8]) {
        let replica = &mut self.replicas[REPLICAS[link]];
        let seen = replica.version().clone();
        let _ = self.links[link].handle_frame(replica, self.now, frame);
        assert!(replica.has(&seen), "no event is forgotten");
        let most = 4 * (self.config.window + self.config.max_frame);
        assert!(self.links[link].buffered() <= most, "memory is bounded");
    }

    /// Takes one frame of a link, and delivers, changes or drops it as the script decides.
    fn disturb(&mut self, source: &mut Source<'_>) {
        let from = source.below(6);
        let Some(mut frame) = self.poll(from) else { return };
        if self.kept.len() < MAX_KEPT {
            self.kept.push((from, frame.clone()));
        }
        match source.below(8) {
            0..=2 => self.deliver(PEERS[from], &frame),
            3 => self.is_honest &= self.config.transport == Transport::Datagrams, // the frame is lost
            4 => {
                self.doubt();
                self.deliver(source.below(6), &frame);
            }
            5 => {
                self.doubt();
                let (_, frame) = self.kept[source.below(self.kept.len())].clone();
                self.deliver(source.below(6), &frame);
            }
            6 => {
                self.doubt();
                frame.truncate(source.below(frame.len()));
                self.deliver(PEERS[from], &frame);
            }
            _ => {
                self.doubt();
                let place = source.below(frame.len());
                frame[place] ^= source.byte();
                self.deliver(PEERS[from], &frame);
            }
        }
    }

    /// Datagrams have a check, so a frame in the wrong place is noise. An ordered transport promises
    /// to prevent such frames, and links believe them.
    fn doubt(&mut self) {
        self.is_honest &= self.config.transport == Transport::Datagrams;
    }

    /// Delivers all frames.
    fn step(&mut self) {
        for from in 0..6 {
            while let Some(frame) = self.poll(from) {
                self.deliver(PEERS[from], &frame);
            }
        }
        self.now += 100;
    }

    fn have_the_same(&self) -> bool {
        self.replicas.iter().all(|replica| replica.version() == self.replicas[0].version())
    }

    fn become_equal(&mut self) {
        if self.config.transport == Transport::Ordered {
            self.connect(100); // the ordered connection was broken
        }
        for _ in 0..6_000 {
            self.step();
            if self.have_the_same() {
                break;
            }
        }
        assert!(self.have_the_same(), "the replicas do not become equal: {:?}", self.links);
        let are_equal = self.replicas.iter().all(|replica| replica.state() == self.replicas[0].state());
        assert!(are_equal || !self.is_honest, "replicas with the same events have the same state");
    }
}

fn talk<T: Subject>(chosen: u8, how: u8, source: &mut Source<'_>) {
    let mut config = Config::default();
    (config.stall_timeout, config.turn) = (5_000, 1_000);
    if chosen & 4 != 0 {
        config.transport = Transport::Ordered;
    }
    let mut world = World::<T>::new(how, config);
    while !source.is_empty() {
        match source.below(16) {
            0 => world.now += [10, 300, 3_000, 30_000][source.below(4)],
            1 => {
                let (at, n, now) = (source.below(3), source.byte(), world.now);
                world.replicas[at].edit_at(now, |edit| T::write(n, edit));
            }
            2 => world.step(),
            _ => world.disturb(source),
        }
    }
    // A group may believe a lie about its members forever: see `docs/limits.md`.
    if T::IS_OPEN || world.is_honest {
        world.become_equal();
    }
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
        0 => talk::<OrSet<u8>>(*chosen, *how, &mut source),
        1 => talk::<Map<u8, RwSet<u8>>>(*chosen, *how, &mut source),
        2 => talk::<Group<Counter>>(*chosen, *how, &mut source),
        _ => talk::<GCounter>(*chosen, *how, &mut source),
    }
}
