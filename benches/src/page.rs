//! Formatting for all pages of figures: numbers, and the places of tables.

use std::process::Command;

/// Formats nanoseconds with a suitable unit.
pub fn time(ns: f64) -> String {
    let (value, unit) = match ns {
        ns if ns < 1e3 => (ns, "ns"),
        ns if ns < 1e6 => (ns / 1e3, "µs"),
        ns if ns < 1e9 => (ns / 1e6, "ms"),
        ns => (ns / 1e9, "s"),
    };
    format!("{} {unit}", digits(value))
}

/// Formats a number with three digits, or with all before the point.
pub fn digits(value: f64) -> String {
    match value {
        v if v < 9.995 => format!("{v:.2}"),
        v if v < 99.95 => format!("{v:.1}"),
        v => format!("{v:.0}"),
    }
}

/// Formats a number with a comma after each three digits.
pub fn count(n: usize) -> String {
    let digits = n.to_string();
    let groups: Vec<_> = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy).collect();
    groups.join(",")
}

/// Returns a line that names the commit that is measured.
///
/// # Panics
///
/// Outside of a Git repository.
pub fn commit() -> String {
    let git = |arguments: &[&str]| {
        let output = Command::new("git").args(arguments).current_dir(env!("CARGO_MANIFEST_DIR")).output();
        let output = output.ok().filter(|output| output.status.success()).expect("git names the commit");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    };
    // Pages do not count, because the previous measurement has changed them.
    let changes = git(&["status", "--porcelain", "--", ":/", ":/!docs", ":/!*.md"]);
    let changes = if changes.is_empty() { "" } else { ", with uncommitted changes" };
    format!("*Measured at commit `{}`{changes}.*", git(&["rev-parse", "--short", "HEAD"]))
}

/// Prints a table, and puts it between its markers in the page at `path`, if there is one.
///
/// # Panics
///
/// If the page cannot be read or written.
pub fn publish(path: Option<String>, name: &str, table: &str) {
    let table = table.trim_end();
    println!("{table}\n\n{}", commit());
    if let Some(path) = path {
        let page = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, between_markers(&page, name, table)).unwrap();
    }
}

/// Replaces the text between `<!-- begin name -->` and `<!-- end name -->` by a table and its
/// [`commit`].
///
/// # Panics
///
/// If the page has no such markers.
pub fn between_markers(page: &str, name: &str, table: &str) -> String {
    let (begin, end) = (format!("<!-- begin {name} -->"), format!("<!-- end {name} -->"));
    let (before, rest) = page.split_once(&begin).unwrap_or_else(|| panic!("the page has no {begin}"));
    let (_, after) = rest.split_once(&end).unwrap_or_else(|| panic!("the page has no {end}"));
    format!("{before}{begin}\n\n{table}\n\n{}\n\n{end}{after}", commit())
}
