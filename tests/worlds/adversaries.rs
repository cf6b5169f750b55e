//! Honest replicas in a network with adversaries. They become equal nearly as fast as without them,
//! and no condition is violated.
//!
//! `REJOIN_SEEDS=10000 cargo test --release --all-features --test worlds adversaries` runs more
//! seeds.

use rejoin::replica::LogBounds;
use rejoin::sim::{self, Faults, Options, Random, Schedule, Workload};

use super::seeds::{GroupTrade, Likes, Trade, seeds};

/// The allowed delay, in probes, beside one turn. A false message can delay a discovery by one
/// probe. And an adversary that is asked for its state takes a turn, like any other peer.
const PROBES: u64 = 2;

/// Returns options with small limits, which adversaries can exhaust.
fn options(config: impl FnOnce(&mut Options)) -> Options {
    let mut options = Options::default();
    options.config.limits.bytes = 1 << 20;
    options.config.intervals = 4_000;
    // False messages can fill both: most of a message, and versions.
    options.largest_message = (1 << 20) + 4_000 * 32;
    options.config.max_new_ids = 256;
    options.max_links = 8;
    config(&mut options);
    options
}

/// Returns the number of adversaries: at most a third of all nodes.
fn adversaries(seed: u64, nodes: usize) -> usize {
    let most = (nodes / 2).max(1) as u64;
    1 + Random::new(seed ^ 0x77).below(most) as usize
}

fn check<W: Workload>(name: &str, options: &Options) {
    let floor = PROBES * options.config.probe + options.config.turn;
    let (mut mute_total, mut total, mut lies, mut refused) = (0, 0, 0, 0);
    for seed in 0..seeds() {
        let schedule = Schedule::random(seed, &Faults::default());
        let mut options = options.clone();
        options.adversaries = adversaries(seed, schedule.nodes);
        options.mute_adversaries = true;
        let mute = sim::run(W::default(), &schedule, &options);
        options.mute_adversaries = false;
        let report = sim::run(W::default(), &schedule, &options);
        assert!(mute.violations.is_empty(), "{name}, mute: {mute}");
        assert!(report.violations.is_empty(), "{name}, {} adversaries: {report}", options.adversaries);
        let (before, after) = (mute.repair_time(), report.repair_time());
        assert!(after <= 2 * before + floor, "{name}, seed {seed}: {after} ms after {before}");
        (mute_total, total) = (mute_total + before + floor, total + after + floor);
        (lies, refused) = (lies + report.lies, refused + report.lies_refused);
    }
    println!(
        "{name}: {} seeds, {lies} lies, {refused} refused, {} ‰ of the time without",
        seeds(),
        1_000 * total / mute_total
    );
    assert!(lies > 0 && refused > 0, "they are false");
    assert!(total <= 2 * mute_total);
}

#[test]
fn with_long_logs() {
    check::<Trade>("long logs", &options(|_| {}));
}

#[test]
fn with_short_logs() {
    check::<Trade>("short logs", &options(short));
}

#[test]
fn plain_lattices() {
    check::<Likes>("plain lattices", &options(short));
}

fn short(options: &mut Options) {
    options.log = LogBounds { entries: 5, bytes: 10_000 };
    options.config.max_frame = 300;
    options.config.window = 3_000;
}

#[test]
fn groups() {
    check::<GroupTrade>("groups", &options(|_| {}));
}

#[test]
fn the_same_seed_is_the_same_world() {
    let schedule = Schedule::random(3, &Faults::default());
    let options = options(|options| options.adversaries = 2);
    let [a, b] = [(); 2].map(|()| sim::run(Trade, &schedule, &options));
    assert_eq!(a, b);
}
