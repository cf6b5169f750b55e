//! A simulated world that a story controls step by step. It is shown on a stage, and checked.

use rejoin::Version;
use rejoin::sim::{Step, Workload, World};

use crate::cli::output::bytes;
use crate::cli::sim::measure::time;
use crate::cli::sim::plot::{Chart, Series, Span};
use crate::cli::sim::stage::Stage;
use crate::cli::sim::summary::Summary;

/// The number of nodes from which on the table shows each node as a single character.
const MANY: usize = 13;

pub(crate) struct Play<'a, W: Workload> {
    pub(crate) world: World<W>,
    stage: &'a mut Stage,
    names: Vec<String>,
    clock: fn(u64) -> String,
    next_frame: u64,
    spans: Vec<Span>,
    violations: Vec<String>,
    /// The time when all faults ended, and the time when all nodes were equal.
    repair: (u64, u64),
}

impl<'a, W: Workload> Play<'a, W> {
    pub(crate) fn new(world: World<W>, stage: &'a mut Stage, names: &[&str]) -> Self {
        let names =
            (0..world.nodes()).map(|n| names.get(n).map_or_else(|| n.to_string(), ToString::to_string));
        let names = names.collect();
        let clock = |at| format!("{:.2} s", at as f64 / 1e3);
        Play {
            world,
            stage,
            names,
            clock,
            next_frame: 0,
            spans: Vec::new(),
            violations: Vec::new(),
            repair: (0, 0),
        }
    }

    /// Replaces the format of the time, which is in seconds by default.
    pub(crate) fn with_clock(mut self, clock: fn(u64) -> String) -> Self {
        self.clock = clock;
        self
    }

    pub(crate) fn name(&self, node: usize) -> &str {
        self.names.get(node).map_or("?", String::as_str)
    }

    /// Adds the name of a node that has joined.
    pub(crate) fn add_name(&mut self, name: &str) {
        self.names.push(name.into());
    }

    pub(crate) fn now(&self) -> u64 {
        self.world.now()
    }

    pub(crate) fn say(&mut self, text: impl AsRef<str>) {
        self.stage.say(&(self.clock)(self.world.now()), text.as_ref());
    }

    /// Prints the state of all nodes.
    pub(crate) fn show(&mut self) {
        self.stage.show(&self.rows());
    }

    /// Prints some lines.
    pub(crate) fn show_rows(&mut self, rows: &[String]) {
        self.stage.show(rows);
    }

    /// Records a violation if a claim of the story does not hold.
    pub(crate) fn check(&mut self, is_so: bool, otherwise: impl FnOnce() -> String) {
        // A single mistake may cause a violation in every step.
        if !is_so && self.violations.len() < 100 {
            self.violations.push(otherwise());
        }
    }

    pub(crate) fn pass(&mut self, millis: u64) {
        let end = self.now() + millis;
        while self.now() < end {
            self.world.run_until(self.until(end));
            self.draw_if_due();
        }
    }

    /// Lets time pass until all running nodes are equal. Returns the time that it took; `None` if
    /// it takes longer than `max`.
    pub(crate) fn pass_until_equal(&mut self, max: u64) -> Option<u64> {
        let since = self.now();
        while !self.world.is_converged() {
            if self.now() >= since + max {
                return None;
            }
            // This stops at the moment when the nodes are equal, and not with the next drawing.
            self.world.run_until_converged(self.until(since + max));
            self.draw_if_due();
        }
        Some(self.now() - since)
    }

    /// Lets time pass until a node has the events of `token`. Returns the time that it took; `None`
    /// if it takes longer than `max`.
    pub(crate) fn pass_until_has(&mut self, node: usize, token: &Version, max: u64) -> Option<u64> {
        let since = self.now();
        while !self.has(node, token) {
            if self.now() >= since + max {
                return None;
            }
            // Steps of a millisecond make the returned time exact.
            self.pass(1);
        }
        Some(self.now() - since)
    }

    /// Returns the version of a node; an empty one while it is down.
    pub(crate) fn version(&self, node: usize) -> Version {
        self.world.replica(node).map_or_default(|replica| replica.version().clone())
    }

    pub(crate) fn has(&self, node: usize, token: &Version) -> bool {
        self.world.replica(node).is_some_and(|replica| replica.has(token))
    }

    fn until(&self, end: u64) -> u64 {
        // Without a terminal, time passes in one step.
        if self.stage.frame().is_some() { end.min(self.next_frame.max(self.now() + 1)) } else { end }
    }

    fn draw_if_due(&mut self) {
        if let Some(frame) = self.stage.frame()
            && self.now() >= self.next_frame
        {
            self.next_frame = self.now() + frame;
            let mut rows = vec![String::new(), (self.clock)(self.now())];
            rows.extend(self.rows());
            self.stage.draw(&rows);
        }
    }

    /// Cuts or restores both directions between two nodes.
    pub(crate) fn line_between(&mut self, a: usize, b: usize, is_whole: bool) {
        for (from, to) in [(a, b), (b, a)] {
            self.world.step(if is_whole { Step::Heal { from, to } } else { Step::Cut { from, to } });
        }
    }

    /// Cuts or restores all connections between some nodes and the others.
    pub(crate) fn lines_around(&mut self, some: &[usize], is_whole: bool) {
        for a in some.iter().copied() {
            (0..self.world.nodes()).filter(|b| !some.contains(b)).for_each(|b| {
                self.line_between(a, b, is_whole);
            });
        }
    }

    /// Marks a period in the picture, from `from` until now.
    pub(crate) fn mark(&mut self, from: u64, label: &str) {
        self.spans.push(Span { from: from as f64 / 1e3, to: self.now() as f64 / 1e3, label: label.into() });
    }

    /// Returns a row with the state of each node. Many nodes share a few rows.
    fn rows(&self) -> Vec<String> {
        // Only running nodes are asked. Events that a stopped node alone has do not count as
        // missing.
        let mut all = Version::new();
        let nodes = 0..self.world.nodes();
        nodes.clone().filter_map(|node| self.world.replica(node)).for_each(|replica| {
            all.union(replica.version());
        });
        // A row for each node would not fit on the screen.
        if nodes.len() >= MANY {
            return self.map(&all);
        }
        let mut rows = vec![format!("{:<12}{:<9}{:>8}{:>8}{:>11}", "", "", "events", "lacks", "sent")];
        rows.extend(nodes.map(|node| {
            let name = self.name(node);
            let sent = bytes(self.world.sent(node));
            let Some(replica) = self.world.replica(node) else {
                return format!("{name:<12}{:<9}{:>8}{:>8}{sent:>11}", "down", "-", "-");
            };
            let is_cut = (0..self.world.nodes()).any(|other| self.world.is_cut(node, other));
            let events = replica.version().dot_count();
            let lacks = all.dot_count() - events;
            let state = if is_cut { "cut off" } else { "up" };
            // A longer bar would not fit on the line.
            let bar = "▒".repeat(lacks.min(30) as usize);
            format!("{name:<12}{state:<9}{events:>8}{lacks:>8}{sent:>11}  {bar}")
        }));
        rows
    }

    fn map(&self, all: &Version) -> Vec<String> {
        let mark = |node: usize| match self.world.replica(node) {
            None => 'x',
            // Equal versions mean equal data.
            Some(replica) if replica.version() == all => '●',
            Some(_) => '·',
        };
        let marks: Vec<char> = (0..self.world.nodes()).map(mark).collect();
        let mut rows: Vec<String> = marks.chunks(64).map(|row| row.iter().collect()).collect();
        rows.push(format!(
            "● {} have everything   · {} lack something   x {} down   {} sent",
            marks.iter().filter(|mark| **mark == '●').count(),
            marks.iter().filter(|mark| **mark == '·').count(),
            marks.iter().filter(|mark| **mark == 'x').count(),
            bytes(self.world.report().bytes)
        ));
        rows
    }

    /// Ends all faults, and lets time pass until the nodes are equal. Returns the time that it
    /// took.
    pub(crate) fn settle(&mut self) -> u64 {
        self.world.heal();
        let healed = self.now();
        let is_equal = self.pass_until_equal(600_000).is_some();
        self.repair = (healed, self.now());
        self.check(is_equal, || "nodes still differ ten minutes after all faults had ended".into());
        self.now() - healed
    }

    /// Prints the time that it took until all nodes were equal.
    pub(crate) fn report_repair(&mut self, took: Option<u64>) {
        match took {
            Some(took) => self.say(format!("All are equal again, after {}.", time(took))),
            None => self.say("They are NOT equal."),
        }
    }

    /// Checks the world. Returns the figures of the story, and a chart of the events that nodes
    /// lacked over time.
    pub(crate) fn finish(self, story: &'static str, mean: u64) -> (Summary, Chart) {
        let report = self.world.finish();
        let mut summary = Summary::new(story, &report, self.repair.1 - self.repair.0, mean);
        summary.violations.extend(self.violations);
        let points = report.samples.iter().map(|sample| (sample.at as f64 / 1e3, sample.lacking as f64));

        let chart = Chart {
            title: format!("{story}: how far apart the replicas are"),
            x: "seconds".into(),
            y: "events that nodes lack, in total".into(),
            series: vec![Series::line("", points.collect())],
            spans: self.spans,
        };
        (summary, chart)
    }
}
