//! The pictures of `docs/simulator`, and the measurements behind them.

use std::io;
use std::path::Path;
use std::thread;

use rejoin::sim::{Delay, Manner, Network, Rumour, Schedule, Step, World};

use crate::cli::output::{bytes, json_line};
use crate::cli::sim::baselines;
use crate::cli::sim::measure::percentile;
use crate::cli::sim::plot::{self, Bar, Bars, Chart, Series};
use crate::cli::sim::setup::Setup;
use crate::cli::sim::stage::Stage;
use crate::cli::sim::stories::{Story, Writes, node_options, spread_to_all};
use crate::cli::sim::summary::Summary;

/// The number of runs for each point.
const SEEDS: u64 = 40;

/// A function that measures, and returns a picture as SVG.
type Draw = fn() -> String;

/// Measures, and writes all pictures into a directory.
pub(crate) fn write_all(dir: &Path) -> io::Result<Vec<Summary>> {
    let mut summaries = Vec::new();
    for story in Story::All.stories() {
        // The documentation shows the largest cluster.
        let nodes = (story == Story::Cluster).then_some(1_000);
        let (summary, svg) = story.run(&mut Stage::silent(), &Setup { nodes, ..Setup::default() });
        json_line(&summary);
        plot::save(dir, summary.story, &svg)?;
        summaries.push(summary);
    }
    let figures: [(&str, Draw); 5] = [
        ("fanout", || fanout().to_svg()),
        ("loss", || loss().to_svg()),
        ("protocols", || protocols().to_svg()),
        ("infection-push", || infection(Manner::Push).to_svg()),
        ("infection-push-pull", || infection(Manner::PushPull).to_svg()),
    ];
    // The measurements are independent, so each has a thread of its own.
    let drawing = figures.map(|(name, draw)| (name, thread::spawn(draw)));
    for (name, svg) in drawing {
        let svg = svg.join().map_err(|_| io::Error::other(format!("{name} could not be measured")))?;
        plot::save(dir, name, &svg)?;
    }
    Ok(summaries)
}

/// Returns a series with the median of the values for each x, and a band with the middle 80 % of
/// them.
fn middles(name: &str, colour: usize, points: impl Iterator<Item = (f64, Vec<u64>)>) -> Series {
    let (mut middle, mut band) = (Vec::new(), Vec::new());
    for (x, mut values) in points {
        let [low, half, high] = [10, 50, 90].map(|percent| percentile(&mut values, percent) as f64);
        middle.push((x, half));
        band.push((low, high));
    }
    Series::dots(name, colour, middle, band)
}

/// Returns a chart of the time until all nodes have a write, by the number of peers that each node
/// picks.
fn fanout() -> Chart {
    let mut series = Vec::new();
    for (colour, nodes) in [30, 100, 300].into_iter().enumerate() {
        let runs: Vec<(f64, Vec<(u64, f64)>)> = (1..=5)
            .map(|fanout| {
                let runs = (1..=SEEDS / 4).map(|seed| spread_to_all(nodes, fanout, seed));
                (fanout as f64, runs.collect())
            })
            .collect();
        let measured = runs.iter().map(|(x, runs)| (*x, runs.iter().map(|run| run.0).collect()));
        series.push(middles(&format!("{nodes} nodes"), colour, measured));
        let mean = |runs: &[(u64, f64)]| runs.iter().map(|run| run.1).sum::<f64>() / runs.len() as f64;
        let theory = runs.iter().map(|(x, runs)| (*x, mean(runs)));
        // All dashed lines are the theory, so one entry in the legend is enough.
        series.push(Series::theory(if nodes == 300 { "theory" } else { "" }, colour, theory.collect()));
    }
    Chart {
        title: "Gossip: time until all nodes have a write, by fan-out (5 % loss)".into(),
        x: "peers that each node picks in a round".into(),
        y: "milliseconds: median, and the middle 80 % of all runs".into(),
        series,
        ..Chart::default()
    }
}

/// Returns a chart of the nodes that know a rumour after each round: the mean of many runs, and the
/// theory.
fn infection(manner: Manner) -> Chart {
    let (way, runs) = (if manner == Manner::Push { "push" } else { "push-pull" }, 200);
    let mut series = Vec::new();
    for (colour, (nodes, name)) in
        [(100, "100 nodes"), (1_000, "1,000 nodes"), (10_000, "10,000 nodes")].into_iter().enumerate()
    {
        let rumour = Rumour { nodes, fanout: 1, manner, loss: 0 };
        let theory = rumour.theory();
        let spreads: Vec<Vec<usize>> = (1..=runs).map(|seed| rumour.spread(seed).informed).collect();
        let percent = |n: f64| 100.0 * n / nodes as f64;
        let (mut mean, mut band) = (Vec::new(), Vec::new());
        for round in 0..theory.len() {
            // A run ends when all nodes know the rumour, which some do earlier than the theory.
            let known = spreads.iter().map(|informed| *informed.get(round).unwrap_or(&nodes) as u64);
            let mut known: Vec<u64> = known.collect();
            mean.push((round as f64, percent(known.iter().sum::<u64>() as f64 / known.len() as f64)));
            let [low, high] = [10, 90].map(|of| percent(percentile(&mut known, of) as f64));
            band.push((low, high));
        }
        let theory = theory.iter().enumerate().map(|(round, n)| (round as f64, percent(*n))).collect();
        series.push(Series::points(name, colour, mean, band));
        series.push(Series::theory(if colour == 2 { "theory" } else { "" }, colour, theory));
    }
    Chart {
        title: format!("A rumour, round by round: {way} gossip with one random peer"),
        x: "rounds".into(),
        y: format!("nodes that know, in percent: mean of {runs} runs, and the middle 80 %"),
        series,
        ..Chart::default()
    }
}

/// Returns a chart of the time that it takes to repair a partition, and to spread a write, by the
/// share of lost frames.
fn loss() -> Chart {
    let repair = |loss: u64, seed: u64| {
        let network = Network { delay: Delay::Uniform(10, 90), loss, doubled: 0 };
        let schedule = Schedule { seed, nodes: 8, network, steps: Vec::new() };
        let mut world = World::new(Writes, &schedule, node_options(0));
        world.run_until(20_000);
        // Four nodes are cut off from the other four.
        let ways = || (0..4).flat_map(|a| (4..8).flat_map(move |b| [(a, b), (b, a)]));
        ways().for_each(|(from, to)| world.step(Step::Cut { from, to }));
        for n in 0..200 {
            world.write(n % 8, n as u64 ^ seed.rotate_left(30));
            world.run_until(world.now() + 25);
        }
        world.heal();
        let healed = world.now();
        world.run_until_converged(healed + 600_000);
        let repaired = world.now() - healed;
        // The repair must not affect the second measurement.
        world.run_until(world.now() + 10_000);
        let written = world.now();
        world.write(0, 4);
        world.run_until_converged(written + 600_000);
        [repaired, world.now() - written]
    };
    // The network counts lost frames per mille: this is 0 to 50 %.
    let losses = (0..=10).map(|n| n * 50);
    let runs: Vec<(f64, Vec<[u64; 2]>)> = losses
        .map(|loss| (loss as f64 / 10.0, (1..=SEEDS).map(|seed| repair(loss, seed)).collect()))
        .collect();
    let series = ["a partition of 5 s, with 200 writes", "one write"].iter().enumerate().map(|(n, name)| {
        middles(name, n, runs.iter().map(|(loss, runs)| (*loss, runs.iter().map(|run| run[n]).collect())))
    });
    Chart {
        title: "Time until 8 connected nodes are equal, by loss".into(),
        x: "frames lost, in percent".into(),
        y: "milliseconds: median, and the middle 80 % of all runs".into(),
        series: series.collect(),
        ..Chart::default()
    }
}

fn protocols() -> Bars {
    let rows = [
        ("whole states, each round", 1, baselines::whole_states(1)),
        ("deltas, forwarded to all", 3, baselines::blind_deltas(1)),
        ("links, 20 % of frames lost", 0, baselines::links(1, 200)),
        ("links", 0, baselines::links(1, 0)),
        ("the deltas alone, sent once", 4, baselines::deltas_alone(1)),
    ];
    let bars = rows.map(|(label, colour, value)| Bar { label: label.into(), colour, value });
    Bars {
        title: "Bytes sent by 10 nodes in a minute, with one write per second and node".into(),
        names: Vec::new(),
        rows: bars.into(),
        unit: bytes,
    }
}
