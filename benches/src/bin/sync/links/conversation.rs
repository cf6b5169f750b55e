//! Two replicas with an open link between them.

use std::ops::AddAssign;

use rejoin::Replica;
use rejoin::replica::Replicated;
use rejoin::sync::{Config, Link, Transport};
use rejoin_benches::data::mix;

use super::work::{Edit, START};
use crate::pair::{logged, writer};
use crate::wire::{handle, poll};

/// Returns the default settings for an ordered transport, such as TCP.
pub(crate) fn config() -> Config {
    let mut config = Config::default();
    config.transport = Transport::Ordered;
    config
}

/// Creates a link as applications do, with a random session number.
pub(crate) fn link<T: Replicated>(n: u64) -> Link<T> {
    Link::new((mix(n) >> 32) as u32, config())
}

/// Two replicas, and a link on either side. The first one writes.
pub(crate) struct Conversation<T: Replicated> {
    pub(crate) replicas: [Replica<T>; 2],
    links: [Link<T>; 2],
    /// The time, in milliseconds.
    pub(crate) now: u64,
    wire: Vec<Vec<u8>>,
}

/// The number of frames in one direction, and of their bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Carried {
    pub(crate) frames: u64,
    pub(crate) bytes: u64,
}

impl AddAssign for Carried {
    fn add_assign(&mut self, more: Carried) {
        self.frames += more.frames;
        self.bytes += more.bytes;
    }
}

impl<T: Replicated> Conversation<T> {
    /// Creates a running conversation between a replica and another one in the same state.
    pub(crate) fn of(first: Replica<T>) -> Self {
        let second = logged(writer(2, first.state().clone()));
        let (replicas, links) = ([first, second], [link(1), link(2)]);
        let mut conversation = Conversation { replicas, links, now: 0, wire: Vec::new() };
        conversation.settle();
        conversation
    }

    pub(crate) fn edit(&mut self, write: impl FnOnce(&mut Edit<'_, T>)) {
        self.now += 1;
        self.replicas[0].edit_at(START + self.now, write);
    }

    /// Polls one side until it has no more frames, and passes them to the other side.
    pub(crate) fn carry(&mut self, from: usize) -> Carried {
        poll(&mut self.links[from], &mut self.replicas[from], self.now, &mut self.wire);
        let mut carried = Carried::default();
        for frame in self.wire.drain(..) {
            carried.frames += 1;
            carried.bytes += frame.len() as u64;
            handle(&mut self.links[1 - from], &mut self.replicas[1 - from], self.now, &frame);
        }
        carried
    }

    /// Carries frames until neither side has more to send.
    ///
    /// # Panics
    ///
    /// If the replicas are not equal afterwards.
    pub(crate) fn settle(&mut self) {
        for _ in 0..10_000 {
            let carried = self.carry(0).frames + self.carry(1).frames;
            if carried > 0 {
                continue;
            }
            if (0..2).all(|side| self.links[side].is_idle(&self.replicas[side])) {
                break;
            }
            // Both sides wait for a timeout, so time moves on to the next one.
            let next = self.links.iter().filter_map(Link::poll_timeout).min();
            self.now = next.unwrap_or(0).max(self.now + 1);
        }
        assert!(self.replicas[0].version() == self.replicas[1].version(), "{:?}", self.links);
    }
}
