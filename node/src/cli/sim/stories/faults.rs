//! Random faults of every kind, for many seeds.

use rejoin::sim::{self, Faults, Options, Report, Schedule, Step};

use super::nodes;
use super::nodes::Writes;
use crate::cli::output::bytes;
use crate::cli::sim::measure::{percentile, time};
use crate::cli::sim::plot::{Bar, Bars};
use crate::cli::sim::setup::Setup;
use crate::cli::sim::stage::Stage;
use crate::cli::sim::summary::Summary;

/// The number of faults of each kind.
#[derive(Default)]
struct Tally {
    crashes: u64,
    disks: u64,
    backups: u64,
    cuts: u64,
    clocks: u64,
    slow: u64,
    joins: u64,
    leaves: u64,
}

impl Tally {
    fn add(&mut self, schedule: &Schedule) {
        for timed in &schedule.steps {
            let count = match timed.step {
                Step::Crash { .. } => &mut self.crashes,
                Step::LoseDisk { .. } => &mut self.disks,
                Step::Restore { .. } => &mut self.backups,
                Step::Cut { .. } => &mut self.cuts,
                Step::Skew { .. } => &mut self.clocks,
                // A delay of 0 ends a slow period. It is not another fault.
                Step::Slow { millis, .. } if millis > 0 => &mut self.slow,
                Step::Join => &mut self.joins,
                Step::Retire { .. } => &mut self.leaves,
                // The other steps end a fault, or are no faults.
                _ => continue,
            };
            *count += 1;
        }
    }
}

/// Returns the violations of a run, with the shortest schedule that still violates a condition.
fn violations(schedule: &Schedule, report: &Report, options: &Options) -> Vec<String> {
    if report.violations.is_empty() {
        // Shrinking takes long, and only a failure needs it.
        return Vec::new();
    }
    let run = |schedule: &Schedule| sim::run(Writes, schedule, options);
    // A random schedule has many steps, and most of them have nothing to do with the violation.
    let short = sim::shrink(schedule, |schedule| !run(schedule).violations.is_empty());
    let shrunk = short.to_string() + &run(&short).to_string();
    report.violations.iter().map(|it| format!("seed {}: {it}", schedule.seed)).chain([shrunk]).collect()
}

pub(super) fn run(stage: &mut Stage, setup: &Setup) -> (Summary, String) {
    let seeds = setup.seeds.unwrap_or(60);
    let mut faults = Faults::default();
    faults.nodes = setup.nodes.unwrap_or(faults.nodes);
    stage.begin(
        &format!(
            "FAULTS: {} seeds, with up to {} nodes each, and faults of every kind.",
            seeds, faults.nodes
        ),
        1,
    );
    let mut summary = Summary { story: "faults", seed: setup.seed, converged: true, ..Summary::default() };
    let (mut tally, mut repairs) = (Tally::default(), Vec::new());
    let (mut waits, mut excused, mut reads, mut rounds) = (0, 0, 0, 0);
    let options = nodes::options(0);
    for n in 0..seeds {
        let schedule = Schedule::random(setup.seed.wrapping_add(n), &faults);
        let report = sim::run(Writes, &schedule, &options);
        tally.add(&schedule);
        repairs.push(report.repair_time());
        rounds = report.repair_time().div_ceil(2 * schedule.network.delay.mean().max(1)).max(rounds);
        (waits, excused, reads) = (waits + report.waits, excused + report.excused, reads + report.reads);
        summary.replicas += report.replicas;
        summary.converged &= report.converged;
        summary.writes += report.writes;
        summary.frames += report.frames;
        summary.bytes += report.bytes;
        summary.violations.extend(violations(&schedule, &report, &options));
        // Each drawing waits for the duration of a frame, so there is one for five seeds.
        if n % 5 == 4 && stage.frame().is_some() {
            let done = (40 * (n + 1) / seeds) as usize;
            let bar = format!("{}{}", "█".repeat(done), "·".repeat(40 - done));
            stage.draw(&[format!("{bar} {} of {} seeds, {} writes", n + 1, seeds, summary.writes)]);
        }
    }
    let Tally { crashes, disks, backups, cuts, clocks, slow, joins, leaves } = tally;
    stage.say(
        "",
        &format!(
            "{} writes and {reads} reads, during {crashes} crashes, {disks} lost disks, {backups} restored \
        backups, {cuts} cut connections, {clocks} wrong clocks and {slow} slow nodes. {joins} nodes \
        joined, and {leaves} left. Up to 20 % of the frames were lost, and up to 10 % arrived twice.",
            summary.writes
        ),
    );
    stage.say(
        "",
        &format!(
            "These conditions were checked. All nodes are equal in the end, with the state that their events \
        yield. Causes arrive before effects. No confirmed write is lost, except for {excused} events \
        whose only disk was lost. Sessions miss nothing that they have seen ({waits} visits had to wait). \
        No two events have the same dot. Memory stays within its bounds. The \
         nodes sent {} in total.",
            bytes(summary.bytes)
        ),
    );
    let [half, nearly, most] = [50, 95, 100].map(|percent| percentile(&mut repairs, percent));
    stage.say(
        "",
        &format!(
            "After the end of all faults, half of the worlds were equal within {}, 95 % within {}, and all \
        within {}.",
            time(half),
            time(nearly),
            time(most)
        ),
    );
    summary.repair_ms = most;
    summary.rounds = rounds;
    summary.measured = vec![
        ("seeds", seeds as f64),
        ("crashes", crashes as f64),
        ("lost_disks", disks as f64),
        ("restored_backups", backups as f64),
        ("cuts", cuts as f64),
        ("excused_events", excused as f64),
        ("waits", waits as f64),
        ("repair_p50_ms", half as f64),
        ("repair_p95_ms", nearly as f64),
    ];
    let bars = [10, 25, 50, 75, 90, 95, 100].map(|percent| {
        let value = percentile(&mut repairs, percent);
        Bar { label: format!("{percent} % of the worlds"), colour: 0, value }
    });
    let title = format!("faults: how long until all are equal ({seeds} seeds)");
    let svg = Bars { title, names: Vec::new(), rows: bars.into(), unit: time }.to_svg();
    (summary, svg)
}
