//! Runs the steps that a change must pass.
//!
//! Many tests mostly wait, and a build often uses one core, so several steps run at a time. One thread
//! runs the foreground steps, and two others the background steps. Each step is a process of its own,
//! whose output is printed in one piece when it ends. The causes of failures are repeated at the end, since
//! a CI service may keep only the last lines.

use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use crate::Result;
use crate::shell::{command, is_installed, logged, program, target};
use crate::steps::{self, Kind, STEPS, Step};

/// The maximum number of lines that are repeated for a failed step, and for each failure in it.
const MAX_EXCERPT_LINES: usize = 80;
const MAX_FAILURE_LINES: usize = 12;
/// The maximum length of such a line. An assertion may print a whole state.
const MAX_LINE_BYTES: usize = 300;

pub(crate) fn run(args: &[&str]) -> Result {
    let all = || STEPS.iter().filter(|step| step.kind != Kind::Manual);
    let mut skipped = Vec::new();
    for option in args.chunks(2) {
        let ["--from" | "--skip", name] = *option else {
            return Err("usage: cargo xtask ci [--from STEP] [--skip STEP]...".into());
        };
        let step = steps::find(name)?;
        if step.kind == Kind::Manual {
            return Err(format!("`{name}` is not a step of `ci`").into());
        }
        let name = step.name();
        if option[0] == "--from" {
            skipped.extend(all().map(Step::name).take_while(|earlier| *earlier != name));
        } else {
            skipped.push(name);
        }
    }
    let skipped = &skipped;
    let selected = |kind| all().filter(move |step| step.kind == kind && !skipped.contains(&step.name()));

    fs::create_dir_all(target("ci"))?;
    let runner = Runner { xtask: env::current_exe()?, start: Instant::now(), outcomes: Mutex::default() };
    let queue = Mutex::new(selected(Kind::Background));
    let next = || queue.lock().expect("no thread panics").next();
    let drain = || std::iter::from_fn(next).for_each(|step| runner.run(step));
    thread::scope(|scope| {
        scope.spawn(|| {
            // The foreground waits for the build of the first step, so no other one may slow it.
            next().into_iter().for_each(|step| runner.run(step));
            scope.spawn(drain);
            drain();
        });
        selected(Kind::Foreground).for_each(|step| runner.run(step));
    });

    let outcomes = runner.outcomes.into_inner()?;
    for outcome in &outcomes {
        outcome.failure.iter().for_each(|excerpt| println!("\n== {}: FAILED\n{excerpt}", outcome.name));
    }
    println!("\n{:<10} {:>6}  result", "step", "time");
    for name in all().map(Step::name) {
        match outcomes.iter().find(|outcome| outcome.name == name) {
            Some(outcome) => println!("{name:<10} {:>6}  {}", clock(outcome.time), outcome.verdict()),
            None => println!("{name:<10} {:>6}  SKIPPED", "-"),
        }
    }
    let failed: Vec<&str> = outcomes.iter().filter(|it| it.failure.is_some()).map(|it| it.name).collect();
    let (passed, skipped) = (outcomes.len() - failed.len(), all().count() - outcomes.len());
    let time = clock(runner.start.elapsed());
    println!("\n{passed} passed, {} failed, {skipped} skipped, in {time}", failed.len());
    if failed.is_empty() {
        return Ok(());
    }
    Err(format!("failed: {}. The logs are in {}", failed.join(", "), target("ci").display()).into())
}

struct Runner {
    xtask: PathBuf,
    start: Instant,
    outcomes: Mutex<Vec<Outcome>>,
}

impl Runner {
    fn run(&self, step: &Step) {
        let (name, start) = (step.name(), Instant::now());
        println!("== {} {name}: started", clock(self.start.elapsed()));
        let mut process = program(&self.xtask);
        if step.kind == Kind::Background && is_installed("nice") {
            process = command("nice -n 19");
            process.arg(&self.xtask);
        }
        let (has_passed, output) = logged(process.arg(name), &target("ci").join(format!("{name}.log")))
            .unwrap_or_else(|error| (false, error.to_string()));
        let outcome =
            Outcome { name, time: start.elapsed(), failure: (!has_passed).then(|| excerpt(&output)) };
        println!("== {} {name}: {}\n{output}", clock(self.start.elapsed()), outcome.verdict());
        self.outcomes.lock().expect("no thread panics").push(outcome);
    }
}

struct Outcome {
    name: &'static str,
    time: Duration,
    /// An excerpt of the output, if the step has failed.
    failure: Option<String>,
}

impl Outcome {
    fn verdict(&self) -> &'static str {
        if self.failure.is_none() { "passed" } else { "FAILED" }
    }
}

/// Returns the panics and errors in the output of a step, each with the lines after it, and its last lines.
fn excerpt(output: &str) -> String {
    let lines: Vec<&str> = output.lines().filter(|line| !line.trim().is_empty()).collect();
    let is_failure = |line: &&str| line.contains(" panicked at ") || line.starts_with("error");
    let last = lines.len().saturating_sub(MAX_FAILURE_LINES);
    let is_shown = |at: &usize| lines[at.saturating_sub(MAX_FAILURE_LINES - 1)..=*at].iter().any(is_failure);
    let shown =
        (0..last).filter(is_shown).take(MAX_EXCERPT_LINES - MAX_FAILURE_LINES).chain(last..lines.len());
    shown.map(|at| &lines[at][..lines[at].floor_char_boundary(MAX_LINE_BYTES)]).collect::<Vec<_>>().join("\n")
}

fn clock(time: Duration) -> String {
    format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}
