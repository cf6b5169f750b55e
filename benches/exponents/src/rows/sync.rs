//! Replicas, links and swarms.

use std::borrow::Cow;

use rejoin::kernel::Versioned;
use rejoin::replica::LogBounds;
use rejoin::sync::{Config, Gossip, Group, Link, PeerName, Swarm, Transport};
use rejoin::{Codec, Counter, Crdt, GSet, Lattice, OrSet, Replica, Version};

use super::kernel::increments;
use super::{Row, dot, id, logged, mix, row, times, writer};
use crate::cost::measured;

type Books = OrSet<u64>;
type Team = Group<Counter>;

pub const REPLICAS: &[Row] = &[
    row("Replica::edit_at", "n times, n replicas", |order| {
        let mut replica = heard(order);
        times(order, |n| replica.edit_at(0, |set| set.insert(n)));
    }),
    row("Replica::new edit try_edit try_edit_at", "n times", |order| {
        let mut replica = Replica::<Books>::new();
        replica.keep_log(LogBounds::default());
        times(order, |n| {
            replica.edit(|set| set.insert(n));
            replica.try_edit(|set| Ok::<_, ()>(set.insert(2 * n))).expect("no reason to fail");
            replica.try_edit_at(0, |_| Err::<(), ()>(())).is_err()
        });
    }),
    row("Replica::try_apply", "n replicas, a short log", |order| {
        let mut replica = writer::<Books>(0);
        let mut bounds = LogBounds::default();
        bounds.entries = 16;
        replica.keep_log(bounds);
        let deltas: Vec<_> =
            order.iter().map(|n| writer::<Books>(n + 1).edit_at(0, |s| s.insert(*n)).delta).collect();
        measured(|| deltas.iter().for_each(|delta| drop(replica.try_apply(delta.clone()))));
    }),
    row("Replica::forget", "n replicas, n times", |order| {
        let mut replica = heard(order);
        times(order, |n| replica.forget(&[dot(n, 0)].into_iter().collect()));
    }),
    row("Replica::forget_at_most", "n replicas, one delta at a time", |order| {
        let mut replica = heard(order);
        let known = replica.version().clone();
        times(order, |_| replica.forget_at_most(&known, 1));
        assert_eq!(replica.log_len().0, 0);
    }),
    row("Replica::since reaches", "n deltas of a Counter by two writers", |order| {
        let mut replica = logged::<Counter>(9);
        increments(order.len(), 2, 3).into_iter().for_each(|delta| drop(replica.try_apply(delta)));
        measured(|| (replica.reaches(&Version::new()), replica.since(&Version::new())));
    }),
    row("Replica::keep_log", "to nothing, n replicas", |order| {
        let mut replica = heard(order);
        let mut bounds = LogBounds::default();
        bounds.entries = 0;
        measured(|| replica.keep_log(bounds));
    }),
    row(
        "Replica::id version state identity stored is_stored log_len logged_bytes logged_events renewed is_member watch on_change, sync::claimed",
        "n times",
        |order| {
            let mut replica = logged::<Books>(0);
            replica.edit_at(0, |set| set.extend(order.iter().copied()));
            times(order, |_| {
                replica.stored(replica.mark());
                replica.on_change(|| ());
                let read = (
                    replica.id(),
                    replica.state().len(),
                    replica.identity().replica(),
                    replica.version().is_empty(),
                    replica.is_stored(),
                );
                let log = (replica.log_len(), replica.logged_bytes(), replica.logged_events());
                (read, log, rejoin::sync::claimed(&replica), replica.renewed().is_some())
            });
        },
    ),
    row("Replica::try_edit_coalesced flush_log", "n transactions in one entry", |order| {
        let mut replica = logged::<Books>(0);
        times(order, |n| replica.try_edit_coalesced(0, |set| Ok::<_, ()>(set.insert(n))));
        measured(|| replica.flush_log());
        assert_eq!(replica.log_position(), 1);
    }),
    row("Replica::sweep_resets_beyond", "a reset of n increments", |order| {
        let mut replica = Replica::<rejoin::Counter>::new();
        replica.sweep_resets_beyond(0);
        order.iter().for_each(|_| _ = replica.edit_at(0, |count| count.add(1)));
        let mut other = replica.fork();
        measured(|| other.apply(replica.edit_at(0, |count| count.reset()).delta));
        assert_eq!(other.get(), 0);
    }),
    row("Replica::has renew_identity, sync::trust", "the same version, n replicas, n times", |order| {
        let mut replica = heard(order);
        let token: Version = [dot(order.len() as u64 / 2, 0)].into_iter().collect();
        times(order, |_| {
            rejoin::sync::trust(&mut replica, &token);
            (replica.has(&token), replica.renew_identity().is_some())
        });
    }),
    row("Commit::events, Replica::has", "n events, n times", |order| {
        let commit = writer::<Books>(0).edit_at(0, |set| set.extend(order.iter().copied()));
        let replica = heard(order);
        times(order, |_| replica.has(commit.events()));
    }),
    row("Replica::over resume fork try_join settle fmt", "n replicas, a log", |order| {
        let (mut replica, other) = (heard(order), heard(&order[1..]));
        measured(|| {
            replica.try_join(Cow::Borrowed(other.state())).expect("room");
            replica.settle(other.version());
            let fork = Replica::over(replica.fork().state().clone());
            let (identity, state) = writer::<Books>(0).suspend();
            (fork, Replica::resume(identity, state), format!("{replica:?}"))
        });
    }),
    row("Replica::watch, Watcher::poll fmt", "after each of n edits, n replicas", |order| {
        let mut replica = heard(order);
        let mut watcher = replica.watch();
        times(order, |n| {
            replica.edit_at(0, |set| set.insert(n));
            (watcher.poll(&replica), format!("{watcher:?}"))
        });
    }),
    row(
        "Versioned::new version join apply encode decode, VersionedDelta::events change is_empty join encode decode",
        "n writes",
        |order| {
            let mut set = writer::<GSet<u64>>(0);
            let deltas: Vec<_> = order.iter().map(|n| set.edit_at(0, |set| set.insert(*n)).delta).collect();
            measured(|| {
                let mut copy = Versioned::<GSet<u64>>::default();
                let mut group = deltas[0].clone();
                deltas.iter().for_each(|delta| drop(copy.apply(delta.clone())));
                deltas.iter().for_each(|delta| drop(group.join(delta.clone())));
                copy.join(Versioned::decode(&set.state().encode()).expect("its bytes"));
                copy.apply(Codec::decode(&group.encode()).expect("its bytes"));
                assert!(copy.version() == group.events() && copy.len() == group.change().len());
                assert!(!group.is_empty());
                (Versioned::new(GSet::clone(&copy), id(1)), copy)
            });
        },
    ),
];

pub const GROUPS: &[Row] = &[
    row("Replica::found_group enter_group admit is_member handle_acknowledgement", "n members", |order| {
        let mut group = writer::<Team>(u64::MAX >> 1).found_group();
        let others = [writer::<Team>(0).found_group(), writer::<Team>(1).enter_group()];
        let version = group.version().clone();
        times(order, |n| {
            group.handle_acknowledgement(id(n), &version);
            (group.admit(id(n)).is_ok(), group.is_member(), others[0].is_member())
        });
    }),
    row("Replica::retire", "n members", |order| {
        let mut group = members(order);
        times(order, |n| group.retire(id(n)).is_ok());
    }),
    row("Replica::stable settle_stable", "n members", |order| {
        let mut group = members(order);
        measured(|| (group.stable(), group.settle_stable()));
    }),
    row("Replica::fork_member, Group::members membership clone fmt", "n members", |order| {
        let mut group = members(order);
        measured(|| {
            let shared: &Team = group.state();
            let read = (shared.members().count(), format!("{:?}", shared.clone()));
            order.iter().for_each(|n| drop(shared.membership(id(*n))));
            (read, group.fork_member())
        });
    }),
];

pub const LINKS: &[Row] = &[
    row("Link::poll_frame", "n probes, a log of n", |order| {
        let mut config = Config::default();
        config.transport = Transport::Ordered;
        // The link reports its version at each step of the clock.
        config.probe = 1;
        let mut pair = Pair::new(heard(order), config);
        pair.talk(0);
        times(order, |n| pair.talk(n + 1));
    })
    .at(256),
    row("Link::handle_frame", "n small frames, then their acknowledgements", |order| {
        let mut pair = Pair::new(logged(0), Config::default());
        pair.talk(0);
        measured(|| {
            let Pair { replicas: [here, there], links: [to, from] } = &mut pair;
            let mut frames = Vec::new();
            for n in order {
                here.edit_at(0, |set| set.insert(*n));
                frames.extend(std::iter::from_fn(|| to.poll_frame(here, 1)));
            }
            for frame in frames {
                from.handle_frame(there, 2, &frame).expect("a frame");
                while let Some(frame) = from.poll_frame(there, 2) {
                    to.handle_frame(here, 2, &frame).expect("a frame");
                }
            }
        });
    })
    .at(256),
    row(
        "Link::new has_peer_version peer_version expected_version buffered is_idle stats report_version hold_relays authenticated_as only_from read_only withdraw_announcements poll_timeout fmt",
        "n replicas, n times",
        |order| {
            let mut pair = Pair::new(heard(order), Config::default());
            pair.talk(0);
            let [link, _] = &mut pair.links;
            times(order, |_| {
                let read = (
                    link.has_peer_version() && link.peer_version().is_empty(),
                    link.buffered(),
                    link.stats(),
                );
                link.report_version();
                link.hold_relays(u64::MAX);
                let other = Link::<Books>::new(7, Config::default()).authenticated_as(PeerName::from_u128(1));
                let other = other.only_from(|_| true).read_only();
                other.withdraw_announcements(&mut pair.replicas[0], 0);
                (read, link.is_idle(&pair.replicas[0]), link.poll_timeout(), other)
            });
            measured(|| (link.expected_version().is_empty(), format!("{link:?}")));
        },
    ),
    row("Link::poll_frame handle_frame", "all of a log of n", |order| {
        let mut pair = Pair::new(heard(order), Config::default());
        measured(|| pair.talk(0));
        assert!(pair.replicas[0].state() == pair.replicas[1].state());
    }),
    row("Link::poll_frame handle_frame", "states that differ in half, no log", |order| {
        let mut here = heard(order);
        // Without the events in the logs, the two sides have to compare their states.
        here.forget(&here.version().clone());
        let mut pair = Pair::new(here, Config::default());
        pair.replicas[1].edit_at(0, |set| set.extend(order.iter().map(|n| n + 7)));
        pair.replicas[1].forget(&pair.replicas[1].version().clone());
        measured(|| (0..40).for_each(|n| pair.talk(1_000 * n)));
        assert!(pair.replicas[0].state() == pair.replicas[1].state());
    }),
    row("Link::poll_frame", "√n links compare states of √n, with edits between", |order| {
        // √n links that each compare √n facts cost O(n) together.
        let root = order.len().isqrt();
        let mut hub = logged::<Books>(0);
        hub.edit_at(0, |set| set.extend(0..root as u64));
        let mut pairs: Vec<_> = (0..root).map(|_| Pair::new(logged(0), Config::default())).collect();
        for pair in &mut pairs {
            pair.replicas[1].edit_at(0, |set| set.extend(order[..root].iter().map(|n| n + 7)));
            pair.replicas[1].forget(&pair.replicas[1].version().clone());
        }
        hub.forget(&hub.version().clone());
        measured(|| {
            for (n, pair) in pairs.iter_mut().enumerate() {
                std::mem::swap(&mut hub, &mut pair.replicas[0]);
                (0..3).for_each(|_| drop(pair.step(0)));
                std::mem::swap(&mut hub, &mut pair.replicas[0]);
                hub.edit_at(0, |set| set.insert(1_000_000 + n as u64));
            }
        });
    })
    .at(4_096)
    .stays(0.75),
];

pub const SWARMS: &[Row] = &[
    row("Swarm::poll_frame", "one edit, n spokes", |order| {
        let (mut hub, mut swarm) = star(order.len());
        hub.edit_at(0, |set| set.insert(1));
        measured(|| while swarm.poll_frame(&mut hub, 0).is_some() {});
    })
    .at(256),
    row("Swarm::poll_frame", "n frames in all, as many edits as spokes", |order| {
        let spokes = order.len().isqrt();
        let (mut hub, mut swarm) = star(spokes);
        times(&order[..spokes], |n| {
            hub.edit_at(0, |set| set.insert(n));
            while swarm.poll_frame(&mut hub, 0).is_some() {}
        });
    })
    .at(4_096),
    row("Swarm::poll_frame poll_timeout", "idle, n times", |order| {
        let (mut hub, mut swarm) = star(order.len());
        times(order, |n| (swarm.poll_frame(&mut hub, n), swarm.poll_timeout()));
    })
    .at(256),
    row("Swarm::poll_frame gossip", "one round with half of all", |order| {
        let (mut hub, mut swarm) = (logged::<Books>(1), Swarm::new(7, Config::default()));
        let (peers, fanout) = (order.to_vec(), order.len() / 2);
        swarm.gossip(Some(Gossip { peers, fanout, interval: 1_000, rounds_open: 2 }));
        measured(|| while swarm.poll_frame(&mut hub, 1).is_some() {});
    }),
    row("Swarm::new keep drop_peer set_max_links authenticate_with link", "n peers", |order| {
        let mut swarm = Swarm::<Books, u64>::new(7, Config::default());
        swarm.authenticate_with(|peer| Some(PeerName::from_u128((*peer).into())));
        swarm.set_max_links(order.len());
        times(order, |n| {
            swarm.keep(n);
            swarm.link(&n).is_some()
        });
        times(order, |n| swarm.drop_peer(&n));
    }),
    row("Swarm::links stats is_idle fmt", "n peers", |order| {
        let (hub, swarm) = star(order.len());
        measured(|| (swarm.links().count(), swarm.stats(), swarm.is_idle(&hub), format!("{swarm:?}")));
    })
    .at(256),
    row("Swarm::handle_frame", "n guests, a quarter as many links", |order| {
        let mut hub = logged::<Books>(0);
        let mut swarm = Swarm::<Books, u64>::new(7, Config::default());
        swarm.set_max_links(order.len() / 4);
        let call = |n: &u64| {
            let mut guest = logged::<Books>(n + 1);
            Link::new(*n as u32 + 1, Config::default()).poll_frame(&mut guest, 0).expect("a call")
        };
        let calls: Vec<_> = order.iter().map(call).collect();
        times(order, |n| {
            // Each guest stays for 800 ms, whatever n is, so it is called as often.
            let now = 3_200 * n / order.len() as u64;
            swarm.handle_frame(&mut hub, now, n, &calls[n as usize]).expect("a call");
            while swarm.poll_frame(&mut hub, now).is_some() {}
        });
    }),
];

/// Returns a replica that has taken in one write of each of n others.
fn heard(order: &[u64]) -> Replica<Books> {
    let mut replica = logged::<Books>(u64::MAX >> 1);
    for n in order {
        replica
            .try_apply(writer::<Books>(*n).edit_at(0, |set| set.insert(mix(*n))).delta)
            .expect("a new event");
    }
    replica
}

/// Returns a group whose members have acknowledged everything.
fn members(order: &[u64]) -> Replica<Team> {
    let mut group = writer::<Team>(u64::MAX >> 1).found_group();
    order.iter().for_each(|n| drop(group.admit(id(*n)).expect("not a member yet")));
    let version = group.version().clone();
    order.iter().for_each(|n| group.handle_acknowledgement(id(*n), &version));
    group
}

/// Two replicas, and their links to each other.
struct Pair {
    replicas: [Replica<Books>; 2],
    links: [Link<Books>; 2],
}

impl Pair {
    fn new(here: Replica<Books>, config: Config) -> Self {
        let there = logged((u64::MAX >> 1) + 1);
        Pair { replicas: [here, there], links: [1, 2].map(|session| Link::new(session, config.clone())) }
    }

    /// Carries all frames one way and the other. Returns true if there were any.
    fn step(&mut self, now: u64) -> bool {
        let Pair { replicas: [here, there], links: [to, from] } = self;
        let frames: Vec<_> = std::iter::from_fn(|| to.poll_frame(here, now)).collect();
        frames.iter().for_each(|frame| drop(from.handle_frame(there, now, frame).expect("a frame")));
        let back: Vec<_> = std::iter::from_fn(|| from.poll_frame(there, now)).collect();
        back.iter().for_each(|frame| drop(to.handle_frame(here, now, frame).expect("a frame")));
        !frames.is_empty() || !back.is_empty()
    }

    fn talk(&mut self, now: u64) {
        while self.step(now) {}
    }
}

/// Returns a hub with n links whose handshakes are complete.
fn star(links: usize) -> (Replica<Books>, Swarm<Books, usize>) {
    let mut config = Config::default();
    config.transport = Transport::Ordered;
    let (mut hub, mut swarm) = (logged(0), Swarm::new(7, config.clone()));
    let spoke = |n| (Link::new(n as u32 + 9, config.clone()), logged::<Books>(n as u64 + 1));
    let mut spokes: Vec<_> = (0..links).map(spoke).collect();
    (0..links).for_each(|n| swarm.keep(n));
    while let Some((peer, frame)) = swarm.poll_frame(&mut hub, 0) {
        let (link, spoke) = &mut spokes[peer];
        link.handle_frame(spoke, 0, &frame).expect("a frame");
        while let Some(frame) = link.poll_frame(spoke, 0) {
            swarm.handle_frame(&mut hub, 0, peer, &frame).expect("a frame");
        }
    }
    (hub, swarm)
}
