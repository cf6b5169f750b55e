//! A side of a conversation that sends anything, for tests and for the simulator's adversaries.

use crate::kernel::DeltaOf;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use crate::causality::{ReplicaId, Version};
use crate::codec::name_table::{Directory, NameTable};
use crate::codec::{Codec, DecodeError, Element, Input, Output};
use crate::replica::Replicated;
use crate::sync::fingerprint::Fingerprint;
use crate::sync::link::{Handshake, Report};
use crate::sync::message::{EVENTS, Message, NAMES, RECONCILE, STATE};

use crate::sync::transport::{Bytes, Frame, Stream, forged_acknowledgement};
use crate::sync::{Config, Transport, reconcile};

/// A message that the link waits for, so the forger may send one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cue {
    /// The whole state.
    Whole,
    /// An answer to the question that begins a reconciliation.
    Answer,
    /// The result of a reconciliation.
    Solved,
    /// Another table of cells.
    Cells,
}

/// A part of a reconciliation, of which nothing needs to be true.
#[derive(Debug)]
pub(crate) enum Part<'a, D> {
    Ask { salt: u64, ahead: &'a Version, horizon: &'a Version, facts: u64, buckets: &'a [u8] },
    Answer { ahead: &'a Version, sum: u64, cells: &'a [u8], facts: &'a D },
    More,
    Cells(&'a [u8]),
    Whole { ahead: &'a Version },
    Solved { gone: &'a [u64], sum: u64, facts: &'a D },
}

impl<D: Codec> Part<'_, D> {
    fn write(&self, out: &mut Output<'_>) {
        // `reconcile::Message` cannot hold false content, so its encoding is repeated here.
        let put_bytes = |bytes: &[u8], out: &mut Output<'_>| {
            out.count(bytes.len());
            out.put(bytes);
        };
        match self {
            Part::Ask { salt, ahead, horizon, facts, buckets } => {
                out.put(&[0]);
                out.put(&salt.to_le_bytes());
                ahead.write(out);
                horizon.write(out);
                out.number(*facts);
                put_bytes(buckets, out);
            }
            Part::Answer { ahead, sum, cells, facts } => {
                out.put(&[1]);
                ahead.write(out);
                out.put(&sum.to_le_bytes());
                put_bytes(cells, out);
                facts.write_part(out);
            }
            Part::More => out.put(&[2]),
            Part::Cells(cells) => {
                out.put(&[3]);
                put_bytes(cells, out);
            }
            Part::Whole { ahead } => {
                out.put(&[4]);
                ahead.write(out);
            }
            Part::Solved { gone, sum, facts } => {
                out.put(&[5]);
                out.count(gone.len());
                // These gaps may have any value.
                gone.iter().for_each(|distance| out.number(*distance));
                out.put(&sum.to_le_bytes());
                facts.write_part(out);
            }
        }
    }
}

/// It handles frames as a [`Link`](crate::sync::Link) does, so its messages arrive in order; but it
/// has no replica, so their content is arbitrary.
pub(crate) struct Forger<T: Replicated> {
    stream: Stream,
    config: Config,
    name_table: NameTable,
    /// The numbers that the link knows.
    defined: BTreeSet<u16>,
    directory: Directory,
    /// The link's messages.
    received: VecDeque<Message<T>>,
}

impl<T: Replicated> Forger<T> {
    /// Creates a forger that sends the handshake that a replica at this version would.
    pub(crate) fn new(session: u32, version: &Version, config: Config) -> Self {
        // In a call, 0 stands for an unknown session.
        let mut stream = Stream::new(session.max(1));
        stream.set_handshake(Handshake::of::<T>(version, session.max(1)).write());
        Forger {
            stream,
            config,
            name_table: NameTable::default(),
            defined: BTreeSet::new(),
            directory: Directory::default(),
            received: VecDeque::new(),
        }
    }

    pub(crate) fn handle_frame(&mut self, now: u64, frame: &[u8]) -> Result<(), DecodeError> {
        let arrival = self.stream.handle(Frame::read(frame)?, now, &self.config)?;
        // The link has begun another conversation, in which no names are defined.
        if arrival.is_anew {
            self.forget();
        }
        for bytes in &arrival.messages {
            let is_state = bytes.first() == Some(&STATE);
            let mut input = if is_state {
                Input::of(bytes, &self.config.limits)
            } else {
                Input::within(bytes, &self.config.limits, &mut self.directory)
            };
            let mut last = None;
            while let Some(message) = Message::read(&mut input, &mut last)? {
                self.received.push_back(message);
            }
        }
        Ok(())
    }

    /// Sends an introduction.
    #[cfg(test)]
    pub(crate) fn say_name(&mut self, id: ReplicaId) {
        self.say(&Message::Name(crate::sync::peer::Name { id, founder: None, successor: None }));
    }

    /// Returns the session numbers of this side, and of the link once it is known.
    #[cfg(test)]
    pub(crate) fn sessions(&self) -> (u32, Option<u32>) {
        self.stream.sessions()
    }

    #[must_use]
    pub(crate) fn poll_frame(&mut self, now: u64) -> Option<Vec<u8>> {
        self.stream.poll(now, &self.config)
    }

    /// Returns the link's next message.
    pub(crate) fn next_received(&mut self) -> Option<Message<T>> {
        self.received.pop_front()
    }

    pub(crate) fn say(&mut self, message: &Message<T>) {
        let bytes = self.bytes_of(message);
        self.say_bytes(bytes);
    }

    /// Sends any bytes as a message.
    pub(crate) fn say_bytes(&mut self, bytes: Vec<u8>) {
        // The stream has no form for an empty message.
        if !bytes.is_empty() {
            self.stream.send(Bytes::Own(bytes), 0);
        }
    }

    /// Returns a message, after the names that it uses and the link does not know.
    pub(crate) fn bytes_of(&mut self, message: &Message<T>) -> Vec<u8> {
        // A state is shared by links, so it names its replicas in full.
        if let Message::State(_) = message {
            let mut out = Output::default();
            message.write(&mut out);
            return out.finish();
        }
        self.bytes_by(|out| message.write(out))
    }

    fn bytes_by(&mut self, write: impl FnOnce(&mut Output<'_>)) -> Vec<u8> {
        let mut out = Output::within(Vec::new(), &mut self.name_table);
        write(&mut out);
        // The link refuses a name that is defined a second time.
        let (mut names, message) = (out.used(), out.finish());
        names.retain(|number| self.defined.insert(*number));
        if names.is_empty() {
            return message;
        }
        let mut out = Output::after(alloc::vec![NAMES]);
        self.name_table.write_names(&names, &mut out);
        out.put(&message);
        out.finish()
    }

    /// Reports a version, with its fingerprint.
    pub(crate) fn say_have(&mut self, version: &Version) {
        let print = Fingerprint::of(version, self.stream.sessions().0).short();
        self.say(&Message::Have(Report { new_events: version.clone(), is_whole: true, print }));
    }

    /// Claims to run newer code, by sending events of an unknown kind.
    pub(crate) fn say_newer(&mut self) {
        self.say_bytes(alloc::vec![EVENTS, u8::MAX]);
    }

    pub(crate) fn say_part(&mut self, part: &Part<'_, DeltaOf<T>>) {
        let bytes = self.bytes_by(|out| {
            out.put(&[RECONCILE]);
            part.write(out);
        });
        self.say_bytes(bytes);
    }

    /// Sends the beginning of a state that never ends.
    pub(crate) fn say_beginning_of_state(&mut self, len: usize) {
        let mut bytes = alloc::vec![0; len.max(1)];
        bytes[0] = STATE;
        self.say_bytes(bytes);
    }

    /// Defines names of replicas that no message uses.
    pub(crate) fn say_names(&mut self, ids: impl Iterator<Item = ReplicaId>) {
        let mut used = Output::within(Vec::new(), &mut self.name_table);
        ids.for_each(|id| id.write(&mut used));
        let mut names = used.used();
        names.retain(|name| self.defined.insert(*name));
        let mut out = Output::after(alloc::vec![NAMES]);
        self.name_table.write_names(&names, &mut out);
        let bytes = out.finish();
        self.say_bytes(bytes);
    }

    /// Returns a frame with any acknowledgement; `None` before the link has answered.
    pub(crate) fn acknowledgement(&self, acknowledged: u64, later: u64) -> Option<Vec<u8>> {
        let (mine, yours) = self.stream.sessions();
        let numbers = (mine, yours?);
        let is_checked = self.config.transport == Transport::Datagrams;
        Some(forged_acknowledgement(acknowledged, later, is_checked.then_some(numbers)))
    }

    /// Returns the next message that the link waits for.
    pub(crate) fn next_cue(&mut self) -> Option<Cue> {
        while let Some(message) = self.next_received() {
            match message {
                Message::Whole | Message::Reconcile(reconcile::Message::Whole { .. }) => {
                    return Some(Cue::Whole);
                }
                Message::Reconcile(reconcile::Message::Ask(_)) => return Some(Cue::Answer),
                Message::Reconcile(reconcile::Message::Answer(_) | reconcile::Message::Cells(_)) => {
                    return Some(Cue::Solved);
                }
                Message::Reconcile(reconcile::Message::More) => return Some(Cue::Cells),
                // The link does not wait for an answer to any other message.
                _ => {}
            }
        }
        None
    }

    /// Starts another conversation.
    pub(crate) fn begin_anew(&mut self, version: &Version) {
        self.stream = self.stream.renewed();
        let session = self.stream.sessions().0;
        self.stream.set_handshake(Handshake::of::<T>(version, session).write());
        // Names are defined anew in each conversation.
        self.forget();
    }

    fn forget(&mut self) {
        (self.name_table, self.directory) = (NameTable::default(), Directory::default());
        self.defined.clear();
        self.received.clear();
    }
}
