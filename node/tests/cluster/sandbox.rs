//! Runs a test in namespaces of its own for the network, mounts and processes.
//!
//! Runs therefore use the same addresses and paths side by side, and no packet leaves the machine.
//! However a run ends, the kernel removes its processes and mounts.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{env, thread};

/// The variable with the name of the run. It is set only inside the namespaces.
const RUN: &str = "REJOIN_RUN";
/// The longest time for anything to start or heal. Nodes need up to 40 seconds to give up a silent
/// connection and to open the next one, and the machine may be busy.
const PATIENCE: Duration = Duration::from_secs(90);

/// Returns the name of the run if this process is inside its namespaces.
pub(crate) fn inside() -> Option<String> {
    env::var(RUN).ok()
}

/// Runs a test of this program inside new namespaces, and returns its output. The logs of a failed
/// run are kept.
pub(crate) fn enter(test: &str, run: &str) -> Result<String, String> {
    let logs = Path::new(env!("CARGO_TARGET_TMPDIR")).join("cluster").join(run);
    _ = fs::remove_dir_all(&logs);
    fs::create_dir_all(&logs).unwrap();
    let log = File::create(logs.join("run.log")).unwrap();
    let status = Command::new("setpriv")
        .args("--pdeathsig KILL unshare --net --pid --mount-proc --kill-child".split(' '))
        .arg(env::current_exe().unwrap())
        .args([test, "--exact", "--nocapture", "--quiet"])
        .envs([(RUN, run), ("RUST_BACKTRACE", "0")])
        .current_dir(&logs)
        .stdout(log.try_clone().unwrap())
        .stderr(log)
        .status();
    let output = fs::read_to_string(logs.join("run.log")).unwrap();
    // A name that matches no test would succeed as well.
    if status.unwrap().success() && output.contains(" 1 passed") {
        fs::remove_dir_all(&logs).unwrap();
        return Ok(output);
    }
    Err(format!("the logs are in {}\n{output}", logs.display()))
}

/// Runs the body of the current test inside new namespaces, and prints its times.
pub(crate) fn isolated(body: impl FnOnce()) {
    if inside().is_some() {
        return body();
    }
    let test = thread::current().name().unwrap().to_owned();
    let output = enter(&test, &test.replace("::", "-")).unwrap_or_else(|failure| panic!("{failure}"));
    for (name, value) in figures(&output).filter(|(name, _)| name.starts_with("ms ")) {
        println!("{test}: {value} {name}");
    }
}

pub(crate) fn variable(name: &str, default: u64) -> u64 {
    env::var(name).map_or(default, |value| value.parse().expect(name))
}

static BEGUN: LazyLock<(Instant, SystemTime)> = LazyLock::new(|| (Instant::now(), SystemTime::now()));

/// Returns the time since the start of the run.
pub(crate) fn now() -> Duration {
    BEGUN.0.elapsed()
}

/// Converts milliseconds since the Unix epoch to a time since the start of the run.
pub(crate) fn from_unix(millis: u64) -> Duration {
    (UNIX_EPOCH + Duration::from_millis(millis)).duration_since(BEGUN.1).unwrap_or_default()
}

/// Returns the CPU time of all processes of the run, including those that have ended.
pub(crate) fn cpu_time() -> Duration {
    let stats = fs::read_dir("/proc").unwrap().flatten().filter(|entry| !entry.path().is_symlink());
    let stats = stats.filter_map(|entry| fs::read_to_string(entry.path().join("stat")).ok());
    // The fields are `utime`, `stime`, `cutime` and `cstime`, in hundredths of a second.
    let ticks = |stat: String| stat.split(' ').skip(13).take(4).flat_map(str::parse::<u64>).sum::<u64>();
    Duration::from_millis(10 * stats.map(ticks).sum::<u64>())
}

pub(crate) fn log(text: &str) {
    println!("{:7.3} {text}", now().as_secs_f64());
}

/// Reports a figure to the process outside.
pub(crate) fn report(name: &str, value: impl std::fmt::Display) {
    log(&format!("figure {name} = {value}"));
}

/// Returns the figures in the output of a run.
pub(crate) fn figures(output: &str) -> impl Iterator<Item = (&str, u64)> {
    let pairs = output.lines().filter_map(|line| line.split_once(" figure ")?.1.split_once(" = "));
    pairs.map(|(name, value)| (name, value.parse().unwrap()))
}

/// Runs commands, all of which must succeed.
pub(crate) fn shell(script: &str) {
    let output = Command::new("sh").args(["-ec", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
}

/// Repeats an attempt until it succeeds. Panics with its last error after [`PATIENCE`].
#[track_caller]
pub(crate) fn eventually<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let begun = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(begun.elapsed() < PATIENCE, "after {PATIENCE:?}: {error}"),
        }
        // A long wait costs few attempts, and is still measured to within a tenth.
        thread::sleep(Duration::from_millis(20).max(begun.elapsed() / 10));
    }
}
