//! Dishonest nodes in the simulated world, and a man in the middle that changes frames.
//!
//! ```text
//! Adversaries   all of them: which one sends next, and what it knows
//! Adversary     a node, under one address or many; what it does is drawn anew for each honest node, again and again
//! Talk          its conversation with one honest node, held by a Forger
//! Behaviour     what it does there
//! Middle        changes, repeats and cuts short the frames between honest nodes
//! ```
//!
//! An adversary forges everything but events: it writes no two events with one dot, and none in
//! another's name. It sends events of its own out of order, and some to one node only; the world
//! records them, so that it can check the results. It completes no reconciliation, because facts
//! that it left out would count as removed, which amounts to forging events. In a group it does not
//! use a member's name, because others settle what a member acknowledges: docs/limits.md shows the
//! damage.

mod behaviour;
mod middle;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;

pub(super) use self::behaviour::Behaviour;
pub(super) use self::middle::Middle;
use super::world::ids;
use super::{Random, Workload};
use crate::causality::{ReplicaId, Version};
use crate::kernel::{DeltaOf, Events};
use crate::replica::{Replica, Replicated};
use crate::sim::StateOf;
use crate::sim::forger::Forger;
use crate::sync::Config;

/// The first address of adversaries.
const FIRST: usize = 1 << 20;
/// The number of addresses of one adversary.
const ALIASES: usize = 64;
/// The maximum number of these that send to one node at a time.
const MAX_ALIASES: usize = 24;
/// The maximum number of frames that a conversation sends at once.
const BURST: usize = 40;
/// The number of events that each adversary writes, and of additional replica ids that it uses.
const EVENTS: usize = 8;
const NAMES: usize = 12;

/// Returns true if this is the address of an adversary.
pub(super) fn is_adversary(address: usize) -> bool {
    address >= FIRST
}

/// Returns the first address of an adversary.
pub(super) fn address(adversary: usize) -> usize {
    FIRST + adversary * ALIASES
}

fn adversary_at(address: usize) -> usize {
    (address - FIRST) / ALIASES
}

/// Everything that adversaries know of the world.
pub(super) struct Sight {
    pub(super) now: u64,
    /// The running nodes, and the ids of their replicas.
    pub(super) nodes: Vec<(usize, ReplicaId)>,
    pub(super) events: Version,
    pub(super) is_group: bool,
    /// True once the faults have ended, so no more events are sent.
    pub(super) is_over: bool,
}

/// A frame from an adversary's address to an honest node.
pub(super) struct Letter {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) frame: Vec<u8>,
}

pub(super) struct Adversaries<T: Replicated> {
    all: Vec<Adversary<T>>,
    pub(super) middle: Middle,
    is_mute: bool,
}

impl<T: Replicated> Adversaries<T> {
    pub(super) fn none() -> Self {
        Adversaries { all: Vec::new(), middle: Middle::none(), is_mute: true }
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns the first addresses of the adversaries that honest nodes keep links to.
    pub(super) fn members(&self) -> impl Iterator<Item = usize> + use<T> {
        let members: Vec<usize> = self.all.iter().filter(|it| it.is_member).map(|it| it.address).collect();
        members.into_iter()
    }

    /// Returns the number of addresses that may send to one node at a time.
    pub(super) fn addresses(&self) -> usize {
        self.all.len() * MAX_ALIASES
    }

    /// Lets an adversary send something. Returns the time of its next turn.
    pub(super) fn act(&mut self, adversary: usize, sight: &Sight) -> (u64, Vec<Letter>) {
        let it = &mut self.all[adversary];
        let next = sight.now + it.random.between(20, 400);
        let letters = if self.is_mute { Vec::new() } else { it.act(sight) };
        (next, letters)
    }

    /// Handles a frame to an adversary.
    pub(super) fn handle_frame(
        &mut self,
        to: usize,
        from: usize,
        frame: &[u8],
        sight: &Sight,
    ) -> Vec<Letter> {
        if self.is_mute {
            Vec::new()
        } else {
            self.all[adversary_at(to)].handle_frame(to, from, frame, sight)
        }
    }
}

/// Creates the adversaries, and the events that they send.
pub(super) fn adversaries<W: Workload>(
    workload: &mut W,
    seed: u64,
    count: usize,
    is_mute: bool,
    config: &Config,
    wall: u64,
) -> (Adversaries<W::Data>, Vec<DeltaOf<W::Data>>) {
    let mut random = Random::new(super::mix(seed ^ 0x0BAD));
    let counter = Arc::new(AtomicU32::new(0));
    let mut written = Vec::new();
    let mut make = |workload: &mut W, random: &mut Random, writes: usize| {
        // Honest nodes take their ids from another seed, so no id is shared: an adversary writes no
        // events in the name of another replica.
        let ids = ids(&counter, super::mix(seed) ^ 1);
        let mut replica = Replica::<W::Data>::with_ids(StateOf::<W>::default(), ids);
        let deltas = (0..writes).map(|_| replica.edit_at(wall, |edit| workload.write(random, edit)).delta);
        let deltas: Vec<_> = deltas.filter(|delta| !delta.events().is_empty()).collect();
        written.extend(deltas.iter().cloned());
        (replica.id(), deltas)
    };
    let all = (0..count).map(|at| {
        // Only members write in a group, and adversaries are not members.
        let writes = if W::IS_GROUP { 0 } else { EVENTS };
        let (id, mut events) = make(workload, &mut random, writes);
        if !W::IS_GROUP {
            // Each of these events has an id of its own, which honest nodes must store.
            (0..NAMES).for_each(|_| events.extend(make(workload, &mut random, 1).1));
        }
        Adversary {
            address: address(at),
            id,
            is_member: random.per_mille(500),
            random: Random::new(random.number()),
            events,
            config: config.clone(),
            conversations: BTreeMap::new(),
        }
    });
    let all = all.collect();
    let middle = if count == 0 { Middle::none() } else { Middle::new(random.number(), is_mute) };
    (Adversaries { all, middle, is_mute }, written)
}

struct Adversary<T: Replicated> {
    /// The first of its addresses.
    address: usize,
    id: ReplicaId,
    is_member: bool,
    random: Random,
    events: Vec<DeltaOf<T>>,
    config: Config,
    /// The conversations, by its own address and the node.
    conversations: BTreeMap<(usize, usize), Conversation<T>>,
}

/// A conversation with one honest node.
pub(super) struct Conversation<T: Replicated> {
    forger: Forger<T>,
    behaviour: Behaviour,
    /// The time when its behaviour changes.
    until: u64,
    /// The frames that have arrived and were not read.
    unread: VecDeque<Vec<u8>>,
    /// The time when it last read a frame.
    read_at: u64,
    /// Frames that it has sent, to be repeated.
    sent: VecDeque<Vec<u8>>,
    /// Frames that no conversation would send.
    stray: Vec<Vec<u8>>,
}

impl<T: Replicated> Conversation<T> {
    fn new(random: &mut Random, version: &Version, config: &Config) -> Self {
        let session = (random.number() >> 33) as u32;
        Conversation {
            forger: Forger::new(session, version, config.clone()),
            behaviour: Behaviour::draw(random),
            until: 0,
            unread: VecDeque::new(),
            read_at: 0,
            sent: VecDeque::new(),
            stray: Vec::new(),
        }
    }

    /// Returns the frames to send now.
    fn frames(&mut self, now: u64) -> Vec<Vec<u8>> {
        let most = self.behaviour.burst();
        let mut frames = std::mem::take(&mut self.stray);
        while frames.len() < most
            && let Some(frame) = self.forger.poll_frame(now)
        {
            self.sent.push_back(frame.clone());
            frames.push(frame);
        }
        while self.sent.len() > 30 {
            self.sent.pop_front();
        }
        frames
    }
}

impl<T: Replicated> Adversary<T> {
    fn act(&mut self, sight: &Sight) -> Vec<Letter> {
        let mut letters = Vec::new();
        for (node, _) in &sight.nodes {
            let first = self.address;
            let is_crowd = self
                .conversations
                .get(&(first, *node))
                .is_some_and(|conversation| conversation.behaviour == Behaviour::Crowd);
            let aliases = if is_crowd { MAX_ALIASES } else { 1 };
            for alias in 0..aliases {
                // The addresses of a crowd do not all send at once.
                if alias == 0 || self.random.per_mille(150) {
                    self.send(first + alias, *node, sight, &mut letters);
                }
            }
        }
        letters
    }

    fn send(&mut self, from: usize, to: usize, sight: &Sight, letters: &mut Vec<Letter>) {
        let Adversary { id, random, events, config, .. } = self;
        let conversation = self.conversations.entry((from, to)).or_insert_with(|| {
            // A peer sends its whole state to an adversary that reports no events, and nothing to
            // one that reports all.
            let version = if random.per_mille(300) { Version::new() } else { sight.events.clone() };
            Conversation::new(random, &version, config)
        });
        if sight.now >= conversation.until {
            conversation.behaviour = Behaviour::draw(random);
            conversation.until = sight.now + random.between(500, 30_000);
        }
        let context = behaviour::Context { id: *id, node: to, random, events, sight };
        conversation.act(context);
        letters.extend(conversation.frames(sight.now).into_iter().map(|frame| Letter { from, to, frame }));
    }

    fn handle_frame(&mut self, to: usize, from: usize, frame: &[u8], sight: &Sight) -> Vec<Letter> {
        let Adversary { id, random, events, .. } = self;
        let Some(conversation) = self.conversations.get_mut(&(to, from)) else { return Vec::new() };
        let context = behaviour::Context { id: *id, node: from, random, events, sight };
        conversation.handle_frame(frame, context);
        // An endless state must stay slow: its parts leave at the turns of the adversary, and not
        // with each acknowledgement.
        if conversation.behaviour == Behaviour::EndlessState {
            return Vec::new();
        }
        let frames = conversation.frames(sight.now);
        frames.into_iter().map(|frame| Letter { from: to, to: from, frame }).collect()
    }
}
