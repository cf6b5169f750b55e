//! Two versions of one record, and nodes that run either.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use rejoin::kernel::{Events, Handle};
use rejoin::replica::{LogBounds, Replicated};
use rejoin::sim::Random;
use rejoin::sync::{Config, Group, PeerName, Swarm};
use rejoin::{
    Codec, Counter, Identity, LwwRegister, Map, OrSet, Replica, ReplicaId, RwSet, Version, element, record,
};

pub(super) mod before {
    use super::{Counter, LwwRegister, Map, OrSet, RwSet, element, record};

    element! {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(in super::super) enum Status {
            Open = 0,
            Done = 1,
        }
    }

    record! {
        #[derive(Debug, Codec)]
        pub(in super::super) struct Board {
            pub(super) cards: Map<u64, Card>,
            pub(super) tags: OrSet<u64>,
            pub(super) hidden: RwSet<u64>,
        }

        #[derive(Debug, Codec)]
        pub(in super::super) struct Card {
            pub(super) title: LwwRegister<u64>,
            pub(super) votes: Counter,
            pub(super) status: LwwRegister<Status>,
        }
    }
}

pub(super) mod after {
    use super::{Counter, LwwRegister, Map, OrSet, RwSet, element, record};

    element! {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(in super::super) enum Status {
            Open = 0,
            Done = 1,
            Archived = 2, // new
        }
    }

    record! {
        #[derive(Debug, Codec)]
        pub(in super::super) struct Board {
            pub(super) archive: OrSet<u64>, // new
            pub(super) cards: Map<u64, Card>,
            pub(super) tags: OrSet<u64>,
            pub(super) hidden: RwSet<u64>,
        }

        #[derive(Debug, Codec)]
        pub(in super::super) struct Card {
            pub(super) title: LwwRegister<u64>,
            pub(super) votes: Counter,
            pub(super) due: LwwRegister<u64>, // new
            pub(super) status: LwwRegister<Status>
        }
    }
}

/// Code of one version.
pub(super) trait Code: Replicated + 'static {
    const IS_GROUP: bool = false;

    /// Writes something, which only new code can read if `is_newer`.
    fn write(random: &mut Random, is_newer: bool, edit: &mut Handle<'_, Self>);

    /// Puts the replica of a node into its group.
    fn enter(_at: usize, replica: Replica<Self>) -> Replica<Self> {
        replica
    }

    /// Returns true if the replica may write: only members of its group do.
    fn is_member(_replica: &Replica<Self>) -> bool {
        true
    }

    fn settle(_replica: &mut Replica<Self>) {}

    /// Returns the events that the replica has settled.
    fn horizon(_replica: &Replica<Self>) -> Version {
        Version::new()
    }
}

macro_rules! write_common {
    ($random:ident, $board:ident, $version:ident) => {{
        let (key, value) = ($random.below(6), $random.below(9));
        match $random.below(10) {
            0 | 1 => $board.cards.entry(key).title.set(value),
            2 => _ = $board.cards.remove(&key),
            3 => $board.cards.entry(key).votes.add(1),
            4 => $board.cards.entry(key).votes.reset(),
            5 => $board
                .cards
                .entry(key)
                .status
                .set([$version::Status::Open, $version::Status::Done][value as usize % 2]),
            6 => _ = $board.tags.remove(&key),
            7 => _ = $board.hidden.insert(key),
            8 => _ = $board.hidden.remove(key),
            _ => _ = $board.tags.insert(key),
        }
    }};
}

impl Code for before::Board {
    fn write(random: &mut Random, _: bool, board: &mut Handle<'_, Self>) {
        write_common!(random, board, before);
    }
}

impl Code for after::Board {
    fn write(random: &mut Random, is_newer: bool, board: &mut Handle<'_, Self>) {
        let key = random.below(6);
        match random.below(3) {
            0 if is_newer => _ = board.archive.insert(key),
            1 if is_newer => board.cards.entry(key).due.set(7),
            2 if is_newer => board.cards.entry(key).status.set(after::Status::Archived),
            _ => write_common!(random, board, after),
        }
    }
}

macro_rules! group {
    ($board:ty) => {
        impl Code for Group<$board> {
            const IS_GROUP: bool = true;

            fn write(random: &mut Random, is_newer: bool, shared: &mut Handle<'_, Self>) {
                <$board>::write(random, is_newer, &mut shared.data);
            }

            fn enter(at: usize, replica: Replica<Self>) -> Replica<Self> {
                let is_founder = at == 0 && replica.version().is_empty();
                if is_founder { replica.found_group() } else { replica.enter_group() }
            }

            fn is_member(replica: &Replica<Self>) -> bool {
                replica.is_member()
            }

            fn settle(replica: &mut Replica<Self>) {
                replica.settle_stable();
            }

            fn horizon(replica: &Replica<Self>) -> Version {
                replica.state().horizon().clone()
            }
        }
    };
}

group!(before::Board);
group!(after::Board);

/// A write, as it was sent, and everything that its writer knew before.
pub(super) struct Written {
    pub(super) delta: Vec<u8>,
    pub(super) events: Version,
    pub(super) context: Version,
}

/// The bytes of an identity and a state; empty before the first start.
#[derive(Default)]
pub(super) struct Disk(Vec<u8>, Vec<u8>);

/// A node with code of any version.
pub(super) trait Node {
    /// Writes, if the node may.
    fn write(&mut self, now: u64, choice: u64, is_newer: bool) -> Option<Written>;
    fn save(&mut self) -> Disk;
    fn poll_frame(&mut self, now: u64) -> Option<(usize, Vec<u8>)>;
    fn poll_timeout(&self) -> Option<u64>;
    /// Returns true if the state has grown.
    fn handle_frame(&mut self, now: u64, from: usize, frame: &[u8]) -> bool;
    fn is_outdated(&self) -> bool;
    fn horizon(&self) -> Version;
    fn version(&self) -> Version;
    fn state(&self) -> Vec<u8>;
}

struct Running<D: Replicated> {
    replica: Replica<D>,
    swarm: Swarm<D, usize>,
}

/// Starts a node from its disk, with the code of `D`.
pub(super) fn start<D: Code>(
    at: usize,
    seed: u64,
    peers: Vec<usize>,
    Disk(identity, state): &Disk,
    config: &Config,
    log: LogBounds,
) -> Box<dyn Node> {
    let count = Arc::new(AtomicU32::new(0));
    let ids = move || {
        let seed = seed.wrapping_add(count.fetch_add(1, Ordering::Relaxed).into());
        ReplicaId::from_u128(u128::from(Random::new(seed).number()) + 1)
    };
    let replica = if identity.is_empty() {
        Replica::with_ids(D::State::default(), ids)
    } else {
        let identity = Identity::decode(identity).expect("an identity");
        Replica::resume_with_ids(identity, D::State::decode(state).expect("a state that can be read"), ids)
    };
    let mut replica = D::enter(at, replica);
    replica.keep_log(log);
    if D::IS_GROUP {
        replica.stored(replica.mark());
    }
    let mut swarm = Swarm::new(seed, config.clone());
    swarm.authenticate_with(|peer: &usize| Some(PeerName::from_u128(*peer as u128 + 1)));
    peers.into_iter().for_each(|peer| swarm.keep(peer));
    Box::new(Running { replica, swarm })
}

impl<D: Code> Node for Running<D> {
    fn write(&mut self, now: u64, choice: u64, is_newer: bool) -> Option<Written> {
        if !D::is_member(&self.replica) {
            return None;
        }
        let context = self.replica.version().clone();
        let delta =
            self.replica.edit_at(now, |edit| D::write(&mut Random::new(choice), is_newer, edit)).delta;
        Some(Written { delta: delta.encode(), events: delta.events().clone(), context })
    }

    fn save(&mut self) -> Disk {
        let disk = Disk(self.replica.identity().encode(), self.replica.state().encode());
        if D::IS_GROUP {
            self.replica.stored(self.replica.mark());
        }
        disk
    }

    fn poll_frame(&mut self, now: u64) -> Option<(usize, Vec<u8>)> {
        self.swarm.poll_frame(&mut self.replica, now)
    }

    fn poll_timeout(&self) -> Option<u64> {
        self.swarm.poll_timeout()
    }

    fn handle_frame(&mut self, now: u64, from: usize, frame: &[u8]) -> bool {
        let grew = self.swarm.handle_frame(&mut self.replica, now, from, frame);
        D::settle(&mut self.replica);
        match grew {
            // A newcomer waits for its admission.
            Err(error) if D::IS_GROUP && error.should_wait() => false,
            grew => grew.expect("an honest frame"),
        }
    }

    fn is_outdated(&self) -> bool {
        self.swarm.outdated().next().is_some()
    }

    fn horizon(&self) -> Version {
        D::horizon(&self.replica)
    }

    fn version(&self) -> Version {
        self.replica.version().clone()
    }

    fn state(&self) -> Vec<u8> {
        self.replica.state().encode()
    }
}
