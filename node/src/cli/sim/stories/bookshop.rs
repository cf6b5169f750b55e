//! A bookshop with branches that are offline by day and reconcile at night.

use rejoin::kernel::Edit;
use rejoin::sim::{Delay, Network, Options, Random, Schedule, Step, Workload, World};
use rejoin::{Map, OrSet};

use crate::cli::output::bytes;
use crate::cli::sim::measure::time;
use crate::cli::sim::play::Play;
use crate::cli::sim::setup::Setup;
use crate::cli::sim::stage::Stage;
use crate::cli::sim::summary::Summary;

const NAMES: [&str; 4] = ["Centre", "Harbour", "Station", "Airport"];
const TITLES: [&str; 3] = ["Emma", "Moby-Dick", "Walden"];
const DAYS: [&str; 5] = ["Mon", "Tue", "Wed", "Thu", "Fri"];
const HOUR: u64 = 3_600_000;
/// The shops open at nine and close at six. The story begins on Monday at nine.
const OPEN: u64 = 9 * HOUR;
const CLOSED: u64 = 15 * HOUR;

/// The customers that have bought each title, by number.
type Ledger = Map<String, OrSet<u64>>;

#[derive(Default)]
struct Books;

impl Workload for Books {
    type Data = Ledger;

    fn write(&mut self, random: &mut Random, ledger: &mut Edit<'_, Ledger>) {
        ledger.entry(TITLES[random.index(3)].into()).insert(random.number());
    }
}

/// Formats a time: `Mon 14:05`.
fn clock(at: u64) -> String {
    let minutes = at / 60_000 + 9 * 60;
    let day = usize::try_from(minutes / (24 * 60)).unwrap_or(0);
    format!("{} {:02}:{:02}", DAYS[day % 5], minutes / 60 % 24, minutes % 60)
}

struct Tale<'a> {
    play: Play<'a, Books>,
    random: Random,
    sold: u64,
    calls: u64,
    /// The number of evenings on which branches disagreed about the sales of a title, and the
    /// duration of each night's repair.
    disagreements: u64,
    nights: Vec<u64>,
}

impl Tale<'_> {
    fn sales(&self, branch: usize, title: &str) -> usize {
        self.play.world.replica(branch).and_then(|it| it.state().get(title)).map_or(0, OrSet::len)
    }

    fn events(&self, branch: usize) -> u128 {
        self.play.world.replica(branch).map_or(0, |replica| replica.version().dot_count())
    }

    fn all_lines(&mut self, are_up: bool) {
        let branches = self.play.world.nodes();
        for (a, b) in (0..branches).flat_map(|a| (0..a).map(move |b| (a, b))) {
            self.play.line_between(a, b, are_up);
            if are_up {
                // After a day without an answer, the next attempt of the link may be an hour away.
                self.play.world.reconnect(a, b);
            }
        }
    }

    /// Simulates a day: customers buy books, and the branches are not connected.
    fn day(&mut self, name: &str) {
        let since = self.play.now();
        self.all_lines(false);
        let before = self.sold;
        while self.play.now() < since + OPEN {
            let branch = self.random.index(self.play.world.nodes());
            let title = TITLES[self.random.index(TITLES.len())];
            self.sold += 1;
            // Each sale has a customer of its own. In a set, a second purchase of the same customer
            // would not count.
            let customer = self.sold;
            self.play.world.write_with(branch, |ledger| _ = ledger.entry(title.into()).insert(customer));
            self.play.pass(self.random.between(5 * 60_000, 15 * 60_000));
            if name == "Thu" && self.random.per_mille(150) {
                self.call(branch);
            }
        }
        let counts: Vec<usize> = (0..self.play.world.nodes()).map(|it| self.sales(it, "Emma")).collect();
        self.disagreements += u64::from(counts.iter().any(|count| *count != counts[0]));
        let counts: Vec<String> =
            counts.iter().enumerate().map(|(it, n)| format!("{} {n}", self.play.name(it))).collect();
        let (_, lacking) = self.play.world.divergence();
        self.play.say(format!(
            "Closing time. {} books were sold today. Copies of Emma sold, according to each branch: {}. \
            In total, the branches lack {lacking} sales.",
            self.sold - before,
            counts.join(", "),
        ));
        self.play.mark(since, name);
    }

    /// Connects a branch with the one that knows the most sales, until it knows them too.
    fn call(&mut self, branch: usize) {
        let others = (0..self.play.world.nodes()).filter(|other| *other != branch);
        let Some(other) = others.max_by_key(|other| self.events(*other)) else { return };
        let token = self.play.version(other);
        // The branch already has all events of the other one.
        if self.play.has(branch, &token) {
            return;
        }
        let before = self.events(branch);
        self.play.line_between(branch, other, true);
        self.play.world.reconnect(branch, other);
        let took = self.play.pass_until_has(branch, &token, 60_000);
        self.play.line_between(branch, other, false);
        self.play.check(took.is_some(), || format!("a call from {branch} to {other} has repaired nothing"));
        self.calls += 1;
        if self.calls == 1 {
            let (name, there, after) = (self.play.name(branch), self.play.name(other), self.events(branch));
            let took = time(took.unwrap_or(0));
            self.play.say(format!(
                "A customer asks {name} for the best-selling book. {name} knows {before} sales, calls \
                {there}, and knows {after} when it answers, {took} later. The read has repaired its ledger."
            ));
        }
    }

    fn night(&mut self) {
        let before = self.play.world.report().bytes;
        self.all_lines(true);
        let took = self.play.pass_until_equal(HOUR);
        self.play.check(took.is_some(), || "the branches were not equal after a night".into());
        let took = took.unwrap_or(HOUR);
        self.nights.push(took);
        self.play.say(format!(
            "The branches are connected. All ledgers are equal after {} and {}, and have all {} sales.",
            time(took),
            bytes(self.play.world.report().bytes - before),
            self.events(0)
        ));
        for branch in 0..self.play.world.nodes() {
            // Each sale is one event.
            let known = self.events(branch);
            self.play.check(known == u128::from(self.sold), || {
                format!("after the night, branch {branch} knows only {known} sales")
            });
        }
        self.play.pass(CLOSED - took);
    }
}

pub(super) fn run(stage: &mut Stage, setup: &Setup) -> (Summary, String) {
    let network = Network { delay: Delay::LongTail { least: 20, mean: 40 }, loss: 20, doubled: 5 };
    let schedule = Schedule { seed: setup.seed, nodes: 2, network, steps: Vec::new() };
    let mut options = Options::default();
    options.sample = HOUR / 4;
    // The branches are disconnected by day, so frequent retries would be in vain.
    options.config.retry_at_most = HOUR;
    options.config.probe = 4 * HOUR;
    let length = 4 * (OPEN + CLOSED) + OPEN;
    stage.begin(
        "BOOKSHOP: branches with a ledger each. They are offline by day, and reconcile at night.",
        length,
    );
    let mut play = Play::new(World::new(Books, &schedule, options), stage, &NAMES).with_clock(clock);
    play.say("Two branches, Centre and Harbour, open for the week.");
    let random = Random::new(setup.seed ^ 0xB00C);
    let mut tale = Tale { play, random, sold: 0, calls: 0, disagreements: 0, nights: Vec::new() };
    for (n, name) in DAYS.iter().enumerate() {
        // The two other branches open on Tuesday and Wednesday.
        if n == 1 || n == 2 {
            tale.play.world.step(Step::Join);
            let branch = tale.play.world.nodes() - 1;
            tale.play.add_name(NAMES[branch]);
            let took = tale.play.pass_until_equal(HOUR);
            tale.play.check(took.is_some(), || "a new branch did not receive the earlier sales".into());
            let (sales, took) = (tale.events(branch), time(took.unwrap_or(HOUR)));
            tale.play.say(format!(
                "{} opens with an empty ledger. After {took}, it has all {sales} sales.",
                NAMES[branch]
            ));
        }
        tale.day(name);
        if n + 1 < DAYS.len() {
            tale.night();
        }
    }
    tale.play.show();
    tale.all_lines(true);
    let took = tale.play.settle();
    tale.nights.push(took);
    tale.play.report_repair(Some(took));
    let buyers: usize = TITLES.iter().map(|title| tale.sales(0, title)).sum();
    let (sold, calls) = (tale.sold, tale.calls);
    // Each sale counts once, however often the branches have exchanged it.
    tale.play.check(buyers as u64 == sold, || format!("{sold} books were sold, and the ledger has {buyers}"));
    tale.play.say(format!(
        "Each of the {sold} sales is in every ledger once. The branches disagreed on {} evenings. {calls} \
        calls on Thursday repaired a ledger during the day. The longest repair at night took {}.",
        tale.disagreements,
        time(tale.nights.iter().copied().max().unwrap_or(0))
    ));
    tale.play.show();
    let measured = vec![
        ("sales", sold as f64),
        ("calls", calls as f64),
        ("evenings_of_disagreement", tale.disagreements as f64),
        ("longest_night_ms", tale.nights.iter().copied().max().unwrap_or(0) as f64),
    ];
    let (mut summary, mut chart) = tale.play.finish("bookshop", network.delay.mean());
    summary.measured = measured;
    chart.x = "hours".into();
    chart.y = "sales that branches lack, in total".into();
    chart.rescale_x(1.0 / 3_600.0);
    debug_assert_eq!(summary.replicas, 4);
    (summary, chart.to_svg())
}
