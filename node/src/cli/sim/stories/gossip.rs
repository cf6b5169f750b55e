//! One rumour among many nodes that pick random peers, compared with the theory.

use rejoin::OrSet;
use rejoin::kernel::Edit;
use rejoin::sim::{Delay, Manner, Network, Options, Random, Rumour, Schedule, Topology, Workload, World};

use crate::cli::output::bytes;
use crate::cli::sim::measure::{percentile, time};
use crate::cli::sim::play::Play;
use crate::cli::sim::plot::{Chart, Series};
use crate::cli::sim::setup::Setup;
use crate::cli::sim::stage::Stage;
use crate::cli::sim::summary::Summary;

/// Writes that are rumours.
#[derive(Default)]
pub(crate) struct Rumours;

impl Workload for Rumours {
    type Data = OrSet<u64>;

    fn write(&mut self, random: &mut Random, rumours: &mut Edit<'_, OrSet<u64>>) {
        rumours.insert(random.number());
    }
}

const NETWORK: Network = Network { delay: Delay::Uniform(40, 60), loss: 50, doubled: 0 };
/// The mean time of a frame, in milliseconds: a hop.
pub(crate) const HOP: u64 = 50;
/// The duration of a round, in milliseconds.
const ROUND: u64 = 1_000;
/// The time when the rumour begins: in the middle of a round, when no node picks new peers.
const BEGIN: u64 = 6 * ROUND + ROUND / 2;

/// Returns a world whose nodes gossip.
pub(crate) fn world(nodes: usize, fanout: usize, seed: u64) -> World<Rumours> {
    let schedule = Schedule { seed, nodes, network: NETWORK, steps: Vec::new() };
    let mut options = Options::default();
    options.topology = Topology::Gossip { fanout, interval: ROUND };
    // A node that lost its disk before it passed the rumour on would end the experiment.
    options.disks = false;
    World::new(Rumours, &schedule, options)
}

/// Returns the mean number of links of a node.
fn links(world: &World<Rumours>) -> f64 {
    (0..world.nodes()).map(|node| world.links(node)).sum::<usize>() as f64 / world.nodes() as f64
}

/// Returns the theoretical model: in each hop, a node that knows the rumour pushes it to as many
/// others as it has links.
fn passing_on(world: &World<Rumours>) -> Rumour {
    // Links carry events in both directions, so a node also pushes to the peers that have picked it.
    let fanout = links(world).round() as usize;
    Rumour { nodes: world.nodes(), fanout, manner: Manner::Push, loss: NETWORK.loss }
}

/// Returns the time until all nodes know a rumour, and the time in theory.
pub(crate) fn spread_to_all(nodes: usize, fanout: usize, seed: u64) -> (u64, f64) {
    let mut world = world(nodes, fanout, seed);
    world.run_until(BEGIN);
    let theory = passing_on(&world).rounds(20, seed).0 * HOP as f64;
    world.write_with(0, |rumours| _ = rumours.insert(1));
    world.run_until_converged(BEGIN + 60_000);
    (world.now() - BEGIN, theory)
}

/// Starts a rumour at node 0. Returns the time when each node knew it, in order, in milliseconds.
fn spread(play: &mut Play<'_, Rumours>) -> Vec<u64> {
    let since = play.now();
    play.world.write_with(0, |rumours| _ = rumours.insert(1));
    let token = play.version(0);
    let mut waiting: Vec<usize> = (0..play.world.nodes()).collect();
    let mut knew = Vec::new();
    // With a mistake in the protocol, some nodes might never receive the rumour.
    while !waiting.is_empty() && play.now() < since + 60_000 {
        let before = waiting.len();
        waiting.retain(|node| !play.has(*node, &token));
        knew.extend(vec![play.now() - since; before - waiting.len()]);
        play.pass(5);
    }
    knew
}

/// Returns the number of nodes that knew the rumour at a time.
fn known(knew: &[u64], at: u64) -> usize {
    knew.iter().filter(|when| **when <= at).count()
}

/// Returns a table of the nodes that knew the rumour after each hop, measured and in theory.
fn rows(nodes: usize, knew: &[u64], theory: &[f64]) -> Vec<String> {
    let hops = knew.last().map_or(0, |last| last.div_ceil(HOP) as usize).max(theory.len() - 1);
    let mut rows = vec![format!("{:<8}{:>8}{:>7}{:>8}", "", "know", "", "theory")];
    rows.extend((0..=hops).map(|hop| {
        let (at, most) = (hop as u64 * HOP, nodes as f64);
        let (known, expected) = (known(knew, at), theory.get(hop).copied().unwrap_or(most));
        let [measured, expects] = [known as f64, expected].map(|n| 100.0 * n / most);
        let bar = "█".repeat((measured / 2.5).round() as usize);
        format!("{at:>5} ms{known:>8}{measured:>5.0} %{expects:>6.0} %  {bar}")
    }));
    rows
}

pub(super) fn run(stage: &mut Stage, setup: &Setup) -> (Summary, String) {
    let (nodes, fanout) = (setup.nodes.unwrap_or(300), setup.fanout.unwrap_or(1));
    let drawn = if fanout == 1 { "a random peer".into() } else { format!("{fanout} random peers") };
    stage.begin(
        &format!(
            "GOSSIP: {nodes} nodes. In each round of one second, each node picks {drawn}, and stays \
            connected for three rounds. Frames take 40 to 60 ms, 5 % are lost."
        ),
        BEGIN + ROUND / 2,
    );
    let mut play = Play::new(world(nodes, fanout, setup.seed), stage, &[]);
    play.pass(BEGIN - ROUND);
    let before = play.world.report().bytes;
    play.pass(ROUND);
    // This round was the last one before the rumour, so all of its bytes are overhead.
    let idle = (play.world.report().bytes - before) as f64 / nodes as f64;
    let (links, rumour) = (links(&play.world), passing_on(&play.world));
    play.say(format!(
        "A node has {links:.1} links, to the peers that it picked and to those that picked it. While \
        idle it sends {} in a round: a handshake with each new peer, with a digest of its version.",
        bytes(idle as u64)
    ));
    let (begun, theory) = (play.world.report().clone(), rumour.theory());
    play.say("Node 0 gets a rumour. Each node passes it on at once, over all of its links.");
    let mut knew = spread(&mut play);
    let informed = knew.len();
    play.check(informed == nodes, || format!("after a minute, only {informed} of {nodes} nodes know it"));
    let report = play.world.report();
    let (sent, frames) = (report.bytes - begun.bytes, report.frames - begun.frames);
    play.show_rows(&rows(nodes, &knew, &theory));
    let [half, nearly, all] = [50, 99, 100].map(|percent| percentile(&mut knew, percent));
    let (hops, deviation) = rumour.rounds(100, setup.seed);
    play.say(format!(
        "Half of the nodes knew it after {}, 99 % after {}, and all after {}. In theory, if each node \
        that has it pushes it to {} others per hop of {HOP} ms, all know after {hops:.1} hops, {}.",
        time(half),
        time(nearly),
        time(all),
        rumour.fanout,
        time((hops * HOP as f64) as u64)
    ));
    let contacts = Rumour { fanout, manner: Manner::PushPull, ..rumour };
    let (rounds, spread) = contacts.rounds(100, setup.seed);
    play.say(format!(
        "Without lasting links, if a node pushes to and pulls from only the peers that it picks in a round, the \
        theory predicts {rounds:.1} rounds (standard deviation {spread:.1}): {}. That is the limit even \
        if a frame took a whole round.",
        time((rounds * ROUND as f64) as u64)
    ));
    // Four standard deviations above the mean, so that chance alone does not fail the check.
    play.check(all as f64 <= (rounds + 4.0 * spread + 2.0) * ROUND as f64, || {
        format!("all knew only after {all} ms, and the theory predicts {rounds:.1} rounds of {ROUND} ms")
    });
    play.say(format!(
        "It took {frames} frames and {}, or {} per node.",
        bytes(sent),
        bytes(sent / nodes as u64)
    ));
    let took = play.settle();
    play.show();
    let (mut summary, _) = play.finish("gossip", HOP);
    // There was no fault in this story. The repair stands for the time until all nodes know the
    // rumour.
    summary.repair_ms = all.max(took);
    summary.rounds = summary.repair_ms.div_ceil(2 * HOP);
    summary.measured = vec![
        ("fanout", fanout as f64),
        ("links_per_node", links),
        ("idle_bytes_per_node_and_round", idle),
        ("half_ms", half as f64),
        ("p99_ms", nearly as f64),
        ("all_ms", all as f64),
        ("hops", all as f64 / HOP as f64),
        ("hops_in_theory", hops),
        ("hops_in_theory_deviation", deviation),
        ("contact_rounds_in_theory", rounds),
        ("rumour_bytes_per_node", sent as f64 / nodes as f64),
    ];
    let chart = chart(nodes, &knew, rumour.fanout, &theory);
    (summary, chart.to_svg())
}

fn chart(nodes: usize, knew: &[u64], links: usize, theory: &[f64]) -> Chart {
    let percent = |n: f64| 100.0 * n / nodes as f64;
    let last = knew.last().copied().unwrap_or(0).max((theory.len() as u64 - 1) * HOP);
    let measured = (0..=last).step_by(5).map(|at| (at as f64, percent(known(knew, at) as f64)));
    let expected = theory.iter().enumerate().map(|(hop, n)| ((hop as u64 * HOP) as f64, percent(*n)));
    Chart {
        title: format!("gossip: a rumour among {nodes} nodes"),
        x: "milliseconds since node 0 knew it".into(),
        y: "nodes that know, in percent".into(),
        series: vec![
            Series::line("measured", measured.collect()),
            Series::theory(&format!("theory: fan-out {links}, hops of {HOP} ms"), 1, expected.collect()),
        ],
        ..Chart::default()
    }
}
