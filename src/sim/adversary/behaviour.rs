//! The behaviours of adversaries.

use super::{BURST, Conversation, Sight};
use crate::causality::{ReplicaId, Version};
use crate::kernel::{DeltaOf, Events};
use crate::replica::Replicated;
use crate::sim::Random;
use crate::sim::forger::{Cue, Part};
use crate::sync::link::Report;
use crate::sync::message::Message;
use crate::sync::peer::{Name, Outside};

/// The behaviour of an adversary in a conversation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Behaviour {
    /// Reports events that never existed, and others that it was not sent, also in the peer's own
    /// name.
    FalseVersions,
    /// Uses any identity, and several at once.
    FalseNames,
    /// Sends invalid data in reconciliations, and asks for more forever.
    FalseIblts,
    /// Changes its messages, and repeats them.
    ChangedFrames,
    /// Sends one call after another.
    Calls,
    /// Asks for everything that a peer can ask for, many times.
    Questions,
    /// Sends an endless state, slowly.
    EndlessState,
    /// Completes the handshake, reports a version, and is silent.
    HalfConversation,
    /// Acknowledges frames that never arrived.
    FalseAcknowledgements,
    /// Asks for everything, and reads one frame a minute.
    SlowReading,
    /// Claims to be in another group.
    OtherGroup,
    /// Reports events as settled that no other node has settled.
    FalseHorizons,
    /// Starts the conversation anew, again and again.
    BeginningAnew,
    /// Uses many addresses.
    Crowd,
    /// Sends states that were not requested.
    UnaskedStates,
    /// Defines one replica id after another.
    Names,
    /// Claims to run newer code, or older.
    OtherCode,
    /// Sends random bytes.
    Noise,
    /// Sends events of its own, out of order, and to this node only.
    Events,
}

impl Behaviour {
    pub(in super::super) const ALL: [Behaviour; 19] = [
        Behaviour::FalseVersions,
        Behaviour::FalseNames,
        Behaviour::FalseIblts,
        Behaviour::ChangedFrames,
        Behaviour::Calls,
        Behaviour::Questions,
        Behaviour::EndlessState,
        Behaviour::HalfConversation,
        Behaviour::FalseAcknowledgements,
        Behaviour::SlowReading,
        Behaviour::OtherGroup,
        Behaviour::FalseHorizons,
        Behaviour::BeginningAnew,
        Behaviour::Crowd,
        Behaviour::UnaskedStates,
        Behaviour::Names,
        Behaviour::OtherCode,
        Behaviour::Noise,
        Behaviour::Events,
    ];

    pub(super) fn draw(random: &mut Random) -> Self {
        Self::ALL[random.index(Self::ALL.len())]
    }

    /// Returns the number of frames that it sends at once.
    pub(super) fn burst(self) -> usize {
        if self == Behaviour::EndlessState { 1 } else { BURST }
    }

    fn reads(self) -> bool {
        self != Behaviour::HalfConversation
    }
}

/// The sender and the receiver of a message.
pub(super) struct Context<'a, T: Replicated> {
    pub(super) id: ReplicaId,
    pub(super) node: usize,
    pub(super) random: &'a mut Random,
    pub(super) events: &'a [DeltaOf<T>],
    pub(super) sight: &'a Sight,
}

impl<T: Replicated> Context<'_, T> {
    fn id(&mut self) -> ReplicaId {
        ReplicaId::from_u128(u128::from(self.random.number()) << 64 | 1)
    }

    /// Returns the id of an honest node, often the receiver's own.
    fn honest_id(&mut self) -> ReplicaId {
        let nodes = &self.sight.nodes;
        let own = nodes.iter().find(|(node, _)| *node == self.node);
        match own {
            // A replica that receives a report of unknown events of its own may have to take
            // another id. So these are the false reports that could cost a node its id.
            Some((_, id)) if self.random.per_mille(400) => *id,
            _ if nodes.is_empty() => self.id,
            _ => nodes[self.random.index(nodes.len())].1,
        }
    }

    fn name(&mut self) -> ReplicaId {
        if self.random.per_mille(600) { self.honest_id() } else { self.id() }
    }

    /// Returns an id to use: in a group, never that of a member.
    fn alias(&mut self) -> ReplicaId {
        // Other members settle what a member acknowledges, and a false acknowledgement would lose
        // events.
        if self.sight.is_group { self.id() } else { self.name() }
    }

    /// Returns a version of invented and existing events.
    fn version(&mut self) -> Version {
        let mut version = if self.random.per_mille(600) { self.sight.events.clone() } else { Version::new() };
        for _ in 0..self.random.below(4) {
            // The number of bits is drawn first, so small numbers are as likely as huge ones.
            let (id, bits) = (self.name(), self.random.between(2, 40));
            let first = 1 + self.random.below(1 << bits);
            version.insert_run(id, first, first + self.random.below(1 << bits));
        }
        if self.random.per_mille(200) {
            let id = self.name();
            // Each gap takes an interval, so this version is long.
            for n in 0..self.random.below(120) {
                version.insert_run(id, 3 * n + 1, 3 * n + 1);
            }
        }
        version
    }

    fn bytes(&mut self, most: u64) -> Vec<u8> {
        (0..self.random.below(most)).map(|_| self.random.number() as u8).collect()
    }

    fn buckets(&mut self) -> Vec<u8> {
        // An estimate whose length is not a power of two would be refused at once.
        let len = 16 << self.random.below(8);
        (0..len).map(|_| self.random.number() as u8).collect()
    }

    fn delta(&mut self) -> DeltaOf<T> {
        // New events after the end of all faults would keep the nodes from becoming equal.
        let is_skipped = self.sight.is_over || self.events.is_empty() || self.random.per_mille(700);
        if is_skipped {
            DeltaOf::<T>::default()
        } else {
            self.events[self.random.index(self.events.len())].clone()
        }
    }
}

impl<T: Replicated> Conversation<T> {
    /// Handles a frame, or ignores it.
    pub(super) fn handle_frame(&mut self, frame: &[u8], mut context: Context<'_, T>) {
        if !self.behaviour.reads() {
            return;
        }
        if self.behaviour == Behaviour::SlowReading {
            self.unread.push_back(frame.to_vec());
            return;
        }
        self.read(frame, &mut context);
    }

    fn read(&mut self, frame: &[u8], context: &mut Context<'_, T>) {
        let now = context.sight.now;
        if self.forger.handle_frame(now, frame).is_err() && context.random.per_mille(200) {
            self.forger.begin_anew(&context.sight.events);
        }
        while let Some(cue) = self.forger.next_cue() {
            self.answer(cue, context);
        }
    }

    fn answer(&mut self, cue: Cue, context: &mut Context<'_, T>) {
        let (bytes, delta, version) = (context.bytes(800), context.delta(), context.version());
        let sum = context.random.number();
        match cue {
            Cue::Whole | Cue::Answer if self.behaviour == Behaviour::EndlessState => {
                self.forger.say_beginning_of_state(1 << 20);
            }
            // Without an answer, the peer waits until its timeout.
            _ if self.behaviour == Behaviour::HalfConversation || context.random.per_mille(150) => {}
            // A state without events removes nothing from the peer, so it forges no events.
            Cue::Whole => self.forger.say(&Message::State(T::State::default())),
            Cue::Answer if context.random.per_mille(200) => {
                self.forger.say_part(&Part::Whole { ahead: &version });
            }
            Cue::Answer => {
                self.forger.say_part(&Part::Answer { ahead: &version, sum, cells: &bytes, facts: &delta });
            }
            Cue::Solved if context.random.per_mille(600) => self.forger.say_part(&Part::More),
            Cue::Solved => {
                // A solution that fits would count the named facts as removed, which amounts to
                // forging events. The last number belongs to no fact, so no solution fits.
                let gone = (0..context.random.below(30)).map(|_| context.random.below(50));
                let gone: Vec<u64> = gone.chain([1 << 60]).collect();
                self.forger.say_part(&Part::Solved { gone: &gone, sum, facts: &delta });
            }
            Cue::Cells => self.forger.say_part(&Part::Cells(&bytes)),
        }
    }

    /// Sends the messages of its behaviour in a running conversation.
    pub(super) fn act(&mut self, mut context: Context<'_, T>) {
        let context = &mut context;
        match self.behaviour {
            Behaviour::FalseVersions => self.claim(context),
            Behaviour::FalseNames => {
                for _ in 0..context.random.below(6) {
                    let (id, founder) = (context.alias(), context.name());
                    let successor = context.random.per_mille(300).then(|| context.name());
                    self.forger.say(&Message::Name(Name { id, founder: Some(founder), successor }));
                }
                if context.random.per_mille(100) {
                    // A node that believed this would give up its state.
                    self.forger.say(&Message::Outside(Outside { has_left: true }));
                }
            }
            Behaviour::FalseIblts => self.compare(context),
            Behaviour::ChangedFrames => self.change(context),
            Behaviour::Calls | Behaviour::BeginningAnew => self.begin_anew(context),
            Behaviour::Questions => self.ask(context),
            Behaviour::EndlessState | Behaviour::HalfConversation | Behaviour::Crowd => {
                // Events beyond the log make the node ask for a state.
                if context.random.per_mille(200) {
                    self.claim(context);
                    self.forger.say(&Message::Beyond);
                }
            }
            Behaviour::FalseAcknowledgements => {
                for _ in 0..context.random.below(8) {
                    // Numbers of every length are equally likely, so some are of fragments that
                    // were sent.
                    let bits = context.random.below(64);
                    let (number, later) = (context.random.below(1 << bits), context.random.number());
                    self.stray.extend(self.forger.acknowledgement(number, later));
                }
            }
            Behaviour::SlowReading => self.read_slowly(context),
            Behaviour::OtherGroup => {
                let (id, founder) = (context.id(), context.id());
                self.forger.say(&Message::Name(Name { id, founder: Some(founder), successor: None }));
                self.claim(context);
            }
            Behaviour::FalseHorizons => {
                self.claim(context);
                let horizon = context.version();
                self.forger.say(&Message::Settled(horizon));
            }
            Behaviour::UnaskedStates => {
                (0..context.random.below(10))
                    .for_each(|_| self.forger.say(&Message::State(T::State::default())));
            }
            Behaviour::Names => {
                let count = context.random.below(200);
                let ids: Vec<ReplicaId> = (0..count).map(|_| context.id()).collect();
                self.forger.say_names(ids.into_iter());
                self.send_events(context);
            }
            Behaviour::OtherCode => {
                self.claim(context);
                match context.random.below(4) {
                    0 => self.forger.say(&Message::Outdated),
                    1 => self.send_events(context),
                    // The link of the node then accepts nothing more from here.
                    _ => self.forger.say_newer(),
                }
            }
            Behaviour::Noise => {
                (0..context.random.below(6)).for_each(|_| self.stray.push(context.bytes(300)));
                let bytes = context.bytes(60);
                self.forger.say_bytes(bytes);
            }
            Behaviour::Events => self.send_events(context),
        }
    }

    /// Reports events that it does not have.
    fn claim(&mut self, context: &mut Context<'_, T>) {
        let version = context.version();
        if context.random.per_mille(700) {
            self.forger.say_have(&version);
        } else {
            self.forger.say(&Message::Have(Report {
                new_events: version,
                is_whole: false,
                print: context.random.number(),
            }));
        }
    }

    fn compare(&mut self, context: &mut Context<'_, T>) {
        if context.random.per_mille(500) {
            self.claim(context);
        }
        let (ahead, horizon, buckets) = (context.version(), Version::new(), context.buckets());
        let (salt, bits) = (context.random.number(), context.random.below(40));
        let facts = context.random.below(1 << bits);
        match context.random.below(4) {
            0 => self.forger.say(&Message::Beyond),
            1 => self.forger.say_part(&Part::More),
            _ => {
                let ask = Part::Ask { salt, ahead: &ahead, horizon: &horizon, facts, buckets: &buckets };
                self.forger.say_part(&ask);
            }
        }
    }

    fn change(&mut self, context: &mut Context<'_, T>) {
        self.claim(context);
        for mut frame in self.sent.clone() {
            if context.random.per_mille(300) {
                let at = context.random.index(frame.len());
                frame[at] ^= 1 << context.random.below(8);
                // Half of these lengths are beyond the end, and leave the frame whole.
                frame.truncate(1 + context.random.index(2 * frame.len()));
            }
            if context.random.per_mille(500) {
                self.stray.push(frame);
            }
        }
    }

    fn begin_anew(&mut self, context: &mut Context<'_, T>) {
        let calls = if self.behaviour == Behaviour::Calls { context.random.below(12) } else { 0 };
        for _ in 0..calls {
            let version = context.version();
            self.forger.begin_anew(&version);
            // Only the call is sent: the next conversation replaces this one at once.
            self.stray.extend(self.forger.poll_frame(context.sight.now));
        }
        if self.behaviour == Behaviour::BeginningAnew {
            self.claim(context);
            if context.random.per_mille(400) {
                let version = context.version();
                self.forger.begin_anew(&version);
            }
        }
    }

    fn ask(&mut self, context: &mut Context<'_, T>) {
        self.claim(context);
        for _ in 0..context.random.below(20) {
            match context.random.below(4) {
                0 => self.forger.say(&Message::Whole),
                1 => self.forger.say(&Message::Beyond),
                2 => self.forger.say(&Message::Repeat),
                _ => self.forger.say_have(&Version::new()),
            }
        }
    }

    fn read_slowly(&mut self, context: &mut Context<'_, T>) {
        let now = context.sight.now;
        if now >= self.read_at + 60_000
            && let Some(frame) = self.unread.pop_front()
        {
            self.read_at = now;
            self.read(&frame, context);
        }
        if context.random.per_mille(100) {
            self.forger.say(&Message::Whole);
        }
    }

    /// Sends events of its own, in any order, and not to every node.
    fn send_events(&mut self, context: &mut Context<'_, T>) {
        let delta = context.delta();
        // In a group, and after the end of all faults, there are no events to send.
        if !delta.events().is_empty() {
            self.forger.say(&Message::Events(delta));
        }
    }
}
