//! The log of a node: one line on stderr for each event of `tracing`, as text or JSON.
//!
//! Fields may contain text from clients and peers. So control characters are escaped, and each
//! statement may write only so many lines a minute. A thread of its own writes them: a pipe that nobody reads
//! must not stop the node.

use std::collections::HashMap;
use std::io::Write;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{io, panic, process, thread};

use tracing::callsite::Identifier;
use tracing::subscriber::set_global_default;
use tracing::{Event, Level, Subscriber, error, warn};
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::{MakeWriter, format};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

use crate::config::LogFormat;
use crate::documents;
use crate::objects;

/// The maximum number of lines that one statement writes within [`WINDOW`].
const MAX_LINES: u32 = 100;
const WINDOW: Duration = Duration::from_secs(60);
/// The maximum number of characters of a field in a line of text.
const MAX_FIELD_CHARS: usize = 1_000;
/// The maximum number of lines that wait for stderr.
const MAX_QUEUED_LINES: usize = 1_000;
/// The longest time for which the end of the process waits for them.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// The exit status after a panic, as in other Rust programs.
const PANIC_STATUS: i32 = 101;

/// Starts the log. From now on a panic is logged, and ends the process unless it is on the calling
/// thread, or one of the hub or of the objects, where `tokio` confines it to one connection or document.
pub(crate) fn start(format: LogFormat, level: Level) {
    let (sender, lines) = sync_channel::<Vec<u8>>(MAX_QUEUED_LINES);
    let write = move || {
        for line in lines {
            _ = io::stderr().write_all(&line);
            // The report needs room in the queue.
            let dropped = if QUEUED.load(Relaxed) == 1 { DROPPED.swap(0, Relaxed) } else { 0 };
            if dropped > 0 {
                warn!(dropped, "stderr was too slow for some lines");
            }
            QUEUED.fetch_sub(1, Relaxed);
        }
    };
    _ = match thread::Builder::new().name("log".into()).spawn(write) {
        Ok(_) => set_global_default(subscriber(format, level, Arc::new(Queue(sender)))),
        Err(_) => set_global_default(subscriber(format, level, io::stderr)),
    };
    let main = thread::current().id();
    panic::set_hook(Box::new(move |panic| {
        let thread = thread::current();
        error!("the thread {} has {panic}", thread.name().unwrap_or_default());
        flush();
        // Without its event loop or engine, the node would pass health checks and serve nothing.
        if thread.id() != main && ![documents::THREAD, objects::THREAD].map(Some).contains(&thread.name()) {
            process::exit(PANIC_STATUS);
        }
    }));
}

/// Waits until the queued lines are written.
pub(crate) fn flush() {
    let begun = Instant::now();
    while QUEUED.load(Relaxed) > 0 && begun.elapsed() < FLUSH_TIMEOUT {
        thread::sleep(Duration::from_millis(1));
    }
}

/// The lines that are not written yet, and those that have found no room since the last report.
static QUEUED: AtomicUsize = AtomicUsize::new(0);
static DROPPED: AtomicUsize = AtomicUsize::new(0);

struct Queue(SyncSender<Vec<u8>>);

impl Write for &Queue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        QUEUED.fetch_add(1, Relaxed);
        if self.0.try_send(line.into()).is_err() {
            QUEUED.fetch_sub(1, Relaxed);
            DROPPED.fetch_add(1, Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn subscriber<W>(format: LogFormat, level: Level, writer: W) -> impl Subscriber + Send + Sync
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let lines = tracing_subscriber::fmt::layer().with_writer(writer).with_target(false);
    let fields = format::debug_fn(|line, field, value| {
        if field.name() != "message" {
            write!(line, "{field}=")?;
        }
        format!("{value:?}").chars().take(MAX_FIELD_CHARS).try_for_each(|c| {
            let is_plain = !c.is_control() && (c == ' ' || !c.is_whitespace());
            if is_plain { line.write_char(c) } else { write!(line, "{}", c.escape_default()) }
        })
    });
    let lines = match format {
        LogFormat::Text => lines.fmt_fields(fields.delimited(" ")).boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    // The events of libraries may contain the password of NATS.
    let own = Targets::new().with_target(env!("CARGO_CRATE_NAME"), level);
    tracing_subscriber::registry().with(lines).with(RateLimit::default()).with(own)
}

/// The beginning of each statement's window, and the number of its events since.
#[derive(Default)]
struct RateLimit(Mutex<HashMap<Identifier, (Instant, u32)>>);

impl<S: Subscriber> Layer<S> for RateLimit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let count = {
            let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            let (begun, count) = all.entry(event.metadata().callsite()).or_insert((Instant::now(), 0));
            if begun.elapsed() > WINDOW {
                (*begun, *count) = (Instant::now(), 0);
            }
            *count = count.saturating_add(1);
            *count
        };
        if count == MAX_LINES {
            warn!("further lines like the next one are dropped for up to a minute");
        }
        count <= MAX_LINES
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::process::Command;

    use super::*;

    #[test]
    fn text_from_outside_neither_forges_lines_nor_floods_the_log() {
        for format in [LogFormat::Text, LogFormat::Json] {
            let path = std::env::temp_dir().join(format!("rejoin-log-{}", process::id()));
            let subscriber = subscriber(format, Level::INFO, File::create(&path).unwrap());
            let name = "a\r\nERROR \x1b[2Jforged";
            tracing::subscriber::with_default(subscriber, || {
                (0..10 * MAX_LINES).for_each(|_| warn!(%name, "from {name}"));
                error!("another statement");
            });
            let log = fs::read_to_string(&path).unwrap();
            fs::remove_file(path).unwrap();
            assert_eq!(log.lines().filter(|line| line.contains("forged")).count(), MAX_LINES as usize);
            assert!(log.contains("another statement") && !log.contains(['\r', '\x1b']), "{log}");
        }
    }

    /// The test runs itself as another process, which panics.
    #[test]
    fn a_panic_of_the_event_loop_ends_the_process() {
        if std::env::var_os("REJOIN_PANIC").is_some() {
            start(LogFormat::Text, Level::INFO);
            _ = thread::Builder::new().name("store".into()).spawn(|| panic!("on purpose")).unwrap().join();
            return;
        }
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.arg("a_panic_of_the_event_loop_ends_the_process").env("REJOIN_PANIC", "");
        let output = command.output().unwrap();
        assert_eq!(output.status.code(), Some(PANIC_STATUS));
        assert!(String::from_utf8_lossy(&output.stderr).contains("ERROR the thread store has panicked"));
    }
}
