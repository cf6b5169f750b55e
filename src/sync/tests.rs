//! Messages that no honest peer sends: a test for each way in which a peer could once hurt a
//! replica.
//!
//! Costs are counted in comparisons, and in intervals and facts that are moved: see
//! [`counts`](crate::counts).

#![allow(clippy::cast_possible_truncation, reason = "numbers of tests are small, or cut on purpose")]

mod eviction;
mod floods;
mod memory;
mod newer;
mod reconciling;
mod silent;
#[cfg(feature = "sim")]
mod slices;
mod starving;
mod strangers;
mod transport;

use alloc::vec::Vec;
use core::ops::{Range, RangeInclusive};

use super::link::Report;
use super::message::Message;
use super::{Config, Group, Link, LinkError};
use crate::counts::{self, Work};
use crate::replica::{LogBounds, Replicated};
use crate::sim::forger::Forger;
use crate::{Causal, Counter, Dot, OrSet, Replica, ReplicaId, Version};

type Set = OrSet<u64>;
type Team = Group<Counter>;

const NO_LOG: LogBounds = LogBounds { entries: 0, bytes: 0 };

fn id(n: u128) -> ReplicaId {
    ReplicaId::from_u128(n)
}

fn events(n: u128, counters: RangeInclusive<u64>) -> Version {
    counters.map(|counter| Dot::new(id(n), counter).unwrap()).collect()
}

fn replica<T: Replicated>(n: u128) -> Replica<T> {
    let mut replica = Replica::<T>::with_id(id(n));
    replica.keep_log(LogBounds::default());
    replica
}

fn set(n: u128, members: Range<u64>) -> Replica<OrSet<u64>> {
    let mut replica = replica::<Set>(n);
    replica.edit_at(0, |set| set.extend(members));
    replica
}

/// A replica that has seen events of `others` other replicas.
fn crowd(n: u128, others: u128) -> Replica<OrSet<u64>> {
    let mut replica = replica::<Set>(n);
    for other in 1_000..1_000 + others {
        let delta =
            Replica::<OrSet<u64>>::with_id(id(other)).edit_at(0, |set| set.insert(other as u64)).delta;
        replica.try_apply(delta).unwrap();
    }
    replica
}

/// A replica, its link, and a forger as its peer.
struct Victim<T: Replicated> {
    replica: Replica<T>,
    link: Link<T>,
    forger: Forger<T>,
    now: u64,
    refused: Vec<LinkError>,
    /// The work of the replica's side.
    work: usize,
    bytes_in: usize,
    bytes_out: usize,
}

impl<T: Replicated> Victim<T> {
    /// Creates a victim. Its forger sends the handshake that a replica of this version would.
    fn new(replica: Replica<T>, says: &Version, config: &Config) -> Self {
        let link = Link::new(7, config.clone());
        Victim::over(replica, link, says, config)
    }

    fn over(replica: Replica<T>, link: Link<T>, says: &Version, config: &Config) -> Self {
        let forger = Forger::new(5, says, config.clone());
        let mut victim = Victim {
            replica,
            link,
            forger,
            now: 1_000,
            refused: Vec::new(),
            work: 0,
            bytes_in: 0,
            bytes_out: 0,
        };
        victim.exchange();
        victim.forger.say_have(says);
        victim.exchange();
        victim.begin_counting();
        victim
    }

    fn begin_counting(&mut self) {
        (self.work, self.bytes_in, self.bytes_out) = (0, 0, 0);
    }

    fn worked<R>(&mut self, (result, Work { compared, moved }): (R, Work)) -> R {
        // An interval that is moved costs a small part of one that is compared.
        self.work += compared + moved / 16;
        result
    }

    /// Exchanges frames until both are silent. Everything is acknowledged.
    fn exchange(&mut self) {
        loop {
            let before = (self.bytes_in, self.bytes_out);
            while let Some(frame) = self.forger.poll_frame(self.now) {
                self.take(&frame);
            }
            loop {
                let (now, link, replica) = (self.now, &mut self.link, &mut self.replica);
                let polled = counts::of(|| link.poll_frame(replica, now));
                let Some(frame) = self.worked(polled) else { break };
                self.bytes_out += frame.len();
                self.forger.handle_frame(now, &frame).unwrap();
            }
            if before == (self.bytes_in, self.bytes_out) {
                return;
            }
        }
    }

    fn take(&mut self, frame: &[u8]) {
        self.bytes_in += frame.len();
        let (now, link, replica) = (self.now, &mut self.link, &mut self.replica);
        let taken = counts::of(|| link.handle_frame(replica, now, frame));
        if let Err(refused) = self.worked(taken) {
            self.refused.push(refused);
        }
    }

    fn wait(&mut self, milliseconds: u64) {
        let until = self.now + milliseconds;
        while self.now < until {
            self.now = (self.now + 50).min(until);
            self.exchange();
        }
    }

    fn say(&mut self, message: &Message<T>) {
        self.forger.say(message);
        self.exchange();
    }

    fn say_bytes(&mut self, bytes: &[u8]) {
        self.forger.say_bytes(bytes.to_vec());
        self.exchange();
    }

    /// The link's messages since the last call.
    fn received(&mut self) -> Vec<Message<T>> {
        core::iter::from_fn(|| self.forger.next_received()).collect()
    }
}

/// Carries frames between two honest replicas until both links are idle.
fn talk<T: Replicated>(replicas: [&mut Replica<T>; 2], from: u64) -> [Link<T>; 2] {
    let [a, b] = replicas;
    let (mut there, mut back) = (Link::new(101, Config::default()), Link::new(102, Config::default()));
    for now in (from..from + 200_000).step_by(50) {
        while let Some(frame) = there.poll_frame(a, now) {
            back.handle_frame(b, now, &frame).unwrap();
        }
        while let Some(frame) = back.poll_frame(b, now) {
            there.handle_frame(a, now, &frame).unwrap();
        }
        if there.is_idle(a) && back.is_idle(b) {
            return [there, back];
        }
    }
    panic!("they come to an end: {there:?} {back:?}");
}
