//! The output of commands.

use std::io::{self, Write};
use std::path::Path;

/// Prints a line. An error is ignored: the reader may have closed the pipe, as `head` does.
pub(crate) fn line(text: &str) {
    let _ = writeln!(io::stdout(), "{text}");
}

/// Prints a text that may be redirected to a file, so only a closed pipe is ignored.
pub(crate) fn document(text: &[u8]) -> Result<(), String> {
    match io::stdout().write_all(text).and_then(|()| io::stdout().flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(format!("cannot write to stdout: {error}"))
        }
        _ => Ok(()),
    }
}

/// Prints a value as one line of JSON.
pub(crate) fn json_line(value: &impl serde::Serialize) {
    line(&serde_json::to_string(value).unwrap_or_default());
}

/// Formats a size: `420 B`, `4.2 kB`, `42.0 kB`.
pub(crate) fn bytes(n: u64) -> String {
    match n {
        0..1_000 => format!("{n} B"),
        1_000..1_000_000 => format!("{:.1} kB", n as f64 / 1e3),
        _ => format!("{:.2} MB", n as f64 / 1e6),
    }
}

/// Returns the message for a directory in which a file could not be written.
pub(crate) fn unwritable(dir: &Path, error: &io::Error) -> String {
    format!("cannot write to {}: {error}", dir.display())
}
