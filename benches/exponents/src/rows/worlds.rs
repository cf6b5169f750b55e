//! The law kit and the simulator.

use rejoin::laws::{self, Hand, History, Known, Subject};
use rejoin::sim::{
    self, Delay, Faults, Manner, Options, Random, Rumour, Schedule, Step, Timed, Topology, Workload, World,
};
use rejoin::{Causal, Delta, GSet, OrSet};

use super::{Row, row, times};
use crate::cost::measured;

pub const LAWS: &[Row] = &[
    row("laws::run states check_with check, History::from_bytes, Hand::edit replica, Known::live events before", "n histories", |order| {
        let bytes: Vec<u8> = order.iter().flat_map(|n| super::mix(*n).to_le_bytes()).collect();
        measured(|| {
            for bytes in bytes.chunks(128) {
                let history = History::from_bytes(bytes);
                laws::run(&Sets, &history).expect("the laws hold");
                laws::states(&Sets, &history).expect("the laws hold");
            }
            laws::check_with(&Sets, order.len() as u64 / 16, 7).expect("the laws hold");
        });
    })
    .at(256),
    row("laws::accept", "a text of n characters", |order| {
        let mut twins = [1, 2].map(|n| rejoin::Replica::<rejoin::Text>::with_id(rejoin::ReplicaId::from_u128(n)));
        let bytes = rejoin::Codec::encode(&twins[0].edit_at(0, |text| text.push(&"a".repeat(order.len()))).delta);
        measured(|| laws::accept(&mut twins, &bytes, |text| text.to_string()).expect("the law holds"));
    }),
    row("laws::run_mirror check_mirror_with check_mirror", "n histories", |order| {
        measured(|| laws::check_mirror_with(&Counts, order.len() as u64 / 16, 7).expect("the law holds"));
    }),
    row("laws::run", "one history of n steps", |order| {
        let steps = order.iter().map(|n| super::mix(*n).to_le_bytes()).map(|b| [b[0], b[1], b[2], b[3]]).collect();
        let history = History { replicas: 2, steps };
        measured(|| laws::run(&Sets, &history).expect("the laws hold"));
    })
    .at(256),
    row("laws::lattice", "∛n samples, all triples", |order| {
        // The law of associativity is checked for all triples, so ∛n samples cost O(n).
        let samples = (0..order.len() as u64).take_while(|n| n.pow(3) < order.len() as u64);
        let samples: Vec<GSet<u64>> = samples.map(|n| [n].into_iter().collect()).collect();
        measured(|| laws::lattice(&samples).expect("the laws hold"));
    })
    .at(4_096),
];

pub const WORLDS: &[Row] = &[
    row("Rumour::spread", "to √n, each draws half", |order| {
        let nodes = order.len().isqrt();
        let rumour = Rumour { nodes, fanout: nodes / 2, manner: Manner::Push, loss: 0 };
        measured(|| rumour.spread(7));
    })
    .at(16_384),
    row("Rumour::spread rounds theory", "to n, each draws one", |order| {
        let rumour = Rumour { nodes: order.len(), fanout: 1, manner: Manner::PushPull, loss: 10 };
        measured(|| (rumour.spread(7), rumour.rounds(3, 7), rumour.theory()));
    }),
    row("Schedule::random, Report::repair_time, sim::shrink run", "n writes to four nodes", |order| {
        let schedule = writes(4, order.len() as u64);
        measured(|| sim::run(Shop, &schedule, &Options::default()).repair_time());
    })
    // It is listed, so it runs with a quarter of these.
    .at(2_048),
    row("sim::shrink", "n steps, none of which matters", |order| {
        let schedule = writes(4, order.len() as u64);
        measured(|| sim::shrink(&schedule, |_| true));
    }),
    row("sim::run", "√n nodes in a mesh, one write", |order| {
        let schedule = writes(order.len().isqrt(), 1);
        measured(|| sim::run(Shop, &schedule, &Options::default()));
    })
    .at(256),
    row("World::now nodes replica is_cut links sent report, Topology::connects", "√n nodes, n times", |order| {
        let nodes = order.len().isqrt();
        let world = World::new(Shop, &writes(nodes, 0), Options::default());
        times(order, |n| {
            let node = n as usize % nodes;
            let read = (world.now(), world.nodes(), world.replica(node).is_some(), world.is_cut(0, node));
            (read, world.sent(node), world.report().writes, Topology::Ring.connects(node, 0, nodes))
        });
        measured(|| world.links(0));
    })
    .at(256),
    row("World::new write write_with step run_until is_converged divergence reconnect set_delay heal settle finish fmt run_until_converged", "√n nodes in a ring, √n writes", |order| {
        let nodes = order.len().isqrt();
        let mut options = Options::default();
        options.topology = Topology::Ring;
        let schedule = writes(nodes, 0);
        measured(|| {
            let mut world = World::new(Shop, &schedule, options);
            world.set_delay(0, 1, Delay::Fixed(7));
            world.reconnect(0, 1);
            (0..nodes).for_each(|node| drop(world.write(node, node as u64)));
            world.write_with(0, |set| _ = set.insert(1));
            world.step(Step::Write { node: 0, choice: 7 });
            let read = (world.is_converged(), world.divergence(), format!("{world:?}"));
            world.run_until(10);
            world.run_until_converged(100_000);
            world.heal();
            (read, world.settle(), world.finish())
        });
    })
    .at(256),
];

#[derive(Default)]
struct Shop;

impl Workload for Shop {
    type Data = OrSet<u64>;

    fn write(&mut self, random: &mut Random, set: &mut rejoin::Edit<'_, OrSet<u64>>) {
        set.insert(random.below(1_000_000));
    }
}

/// Nodes of a simulated network without faults, which only write.
fn writes(nodes: usize, writes: u64) -> Schedule {
    let mut faults = Faults::none();
    (faults.nodes, faults.writes, faults.sessions) = (2, 0, 0);
    let mut schedule = Schedule::random(7, &faults);
    schedule.nodes = nodes;
    let write =
        |n: u64| Timed { at: n * 10, step: Step::Write { node: n as usize % nodes, choice: super::mix(n) } };
    schedule.steps = (0..writes).map(write).collect();
    schedule
}

struct Sets;

impl Subject for Sets {
    type State = Causal<OrSet<u64>>;
    type Mutation = (bool, u64);
    type Reading = Vec<u64>;

    fn mutations(&self) -> Vec<(bool, u64)> {
        vec![(true, 1), (true, 2), (false, 1)]
    }

    fn write(&self, set: &mut Self::State, hand: &mut Hand, (is_in, n): &(bool, u64)) -> Delta<OrSet<u64>> {
        hand.replica();
        hand.edit(set, |set| _ = if *is_in { set.insert(*n) } else { set.remove(n) })
    }

    fn read(&self, set: &Self::State) -> Vec<u64> {
        set.iter().copied().collect()
    }

    fn specify(&self, known: &Known<'_, (bool, u64)>) -> Option<Vec<u64>> {
        let inserted = known.live(|(is_in, _)| *is_in, |(_, a), (_, b)| a == b);
        let mut members: Vec<u64> = inserted.map(|(_, event)| event.mutation.1).collect();
        members.sort_unstable();
        members.dedup();
        Some(members)
    }
}

struct Counts;

impl laws::Mirror for Counts {
    type Data = rejoin::Counter;
    type Mutation = i64;
    type Reading = i128;

    fn mutations(&self) -> Vec<i64> {
        vec![1, -1]
    }

    fn write(&self, counter: &mut rejoin::kernel::Handle<'_, Self::Data>, n: &i64) {
        counter.add(*n);
    }

    fn read(&self, counter: &rejoin::Causal<Self::Data>) -> i128 {
        counter.get()
    }

    fn replay(&self, sum: &mut i128, diff: rejoin::observe::Diff<Self::Data>) -> bool {
        diff.is_some_and(|changed| std::mem::replace(sum, changed.after) == changed.before)
    }
}
