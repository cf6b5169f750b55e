//! The output of a story: a terminal with a table that is redrawn below the text, plain lines, or
//! nothing.

use std::io::{IsTerminal, Write};
use std::thread;
use std::time::Duration;

use crate::cli::output::{bytes, line};
use crate::cli::sim::measure::time;
use crate::cli::sim::summary::Summary;

/// The time between two drawings of the table, and the usual duration of a story, in milliseconds.
const FRAME: u64 = 40;
const STORY: u64 = 2_600;
/// The width of the text, in columns.
const WIDTH: usize = 96;

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Silent,
    Lines,
    Live,
}

pub(crate) struct Stage {
    mode: Mode,
    speed: Option<f64>,
    /// The simulated time between two drawings, in milliseconds.
    frame: u64,
    /// The number of lines that the next drawing replaces.
    drawn: usize,
}

impl Stage {
    /// Returns a stage that prints nothing.
    pub(crate) fn silent() -> Self {
        Stage { mode: Mode::Silent, speed: None, frame: 1, drawn: 0 }
    }

    /// Returns a stage that shows a story while it happens, `speed` times as fast as the simulated
    /// time. If `fast` is set, or if the output is not a terminal, it prints plain lines at once.
    pub(crate) fn open(fast: bool, speed: Option<f64>) -> Self {
        // In a file or a pipe, the escape sequences of a live table would be unreadable.
        let mode = if fast || !std::io::stdout().is_terminal() { Mode::Lines } else { Mode::Live };
        Stage { mode, speed, frame: 1, drawn: 0 }
    }

    pub(crate) fn is_silent(&self) -> bool {
        self.mode == Mode::Silent
    }

    /// Begins a story that takes about `length` simulated milliseconds.
    pub(crate) fn begin(&mut self, title: &str, length: u64) {
        let frame = match self.speed {
            Some(speed) => (speed * FRAME as f64) as u64,
            // Every story takes about the same time on the screen, whatever its simulated length
            // is.
            None => length * FRAME / STORY,
        };
        self.frame = frame.max(1);
        if !self.is_silent() {
            line(&format!("{title}\n"));
        }
    }

    /// Returns the simulated time until the next drawing; `None` if nothing is drawn.
    pub(crate) fn frame(&self) -> Option<u64> {
        (self.mode == Mode::Live).then_some(self.frame)
    }

    /// Prints an event of the story, with its time.
    pub(crate) fn say(&mut self, at: &str, text: &str) {
        if self.is_silent() {
            return;
        }
        // The text goes above the table, which the next frame draws again.
        self.erase();
        let indent = " ".repeat(at.chars().count().max(10) + 2);
        for (n, row) in wrapped(text, WIDTH - indent.len()).iter().enumerate() {
            let start = if n == 0 { format!("{at:>10}  ") } else { indent.clone() };
            line(&format!("{start}{row}"));
        }
    }

    /// Prints lines that stay.
    pub(crate) fn show(&mut self, rows: &[String]) {
        if !self.is_silent() {
            self.erase();
            rows.iter().for_each(|row| line(&format!("    {row}")));
        }
    }

    /// Prints lines that the next drawing replaces, and waits for the duration of a frame.
    pub(crate) fn draw(&mut self, rows: &[String]) {
        if self.mode == Mode::Live {
            self.erase();
            rows.iter().for_each(|row| line(&format!("    {row}")));
            self.drawn = rows.len();
            let _ = std::io::stdout().flush();
            thread::sleep(Duration::from_millis(FRAME));
        }
    }

    fn erase(&mut self) {
        if self.drawn > 0 {
            // This escape sequence moves the cursor up, and clears everything below it.
            let _ = write!(std::io::stdout(), "\x1b[{}A\x1b[J", self.drawn);
            self.drawn = 0;
        }
    }

    /// Prints the result of a story.
    pub(crate) fn end(&mut self, summary: &Summary) {
        self.erase();
        let state = if summary.converged { "all equal" } else { "NOT EQUAL" };
        line(&format!(
            "\n  {} (seed {}): {} replicas, {state}; {} writes, {} frames, {}; repaired in {} ({} round \
            trips)",
            summary.story,
            summary.seed,
            summary.replicas,
            summary.writes,
            summary.frames,
            bytes(summary.bytes),
            time(summary.repair_ms),
            summary.rounds,
        ));
        match summary.violations.len() {
            0 => line("  all conditions were checked, and held\n"),
            n => line(&format!("  VIOLATIONS: {n}")),
        }
        summary.violations.iter().for_each(|violation| line(&format!("    {violation}")));
    }
}

fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut rows = vec![String::new()];
    for word in text.split(' ') {
        let last = rows.last_mut().expect("there is one");
        if !last.is_empty() && last.chars().count() + 1 + word.chars().count() > width {
            rows.push(word.into());
        } else {
            if !last.is_empty() {
                last.push(' ');
            }
            last.push_str(word);
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::wrapped;

    #[test]
    fn long_lines_are_wrapped_between_words() {
        assert_eq!(wrapped("one two three", 7), ["one two", "three"]);
        assert_eq!(wrapped("", 7), [""]);
        assert_eq!(wrapped("unbreakable", 3), ["unbreakable"]);
    }
}
