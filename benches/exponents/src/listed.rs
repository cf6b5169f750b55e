//! Reads `listed.txt`: the rows that may grow faster than n log n, with the reason. An entry that
//! no row needs is an error.

use crate::Growth;

/// The entries of the file.
pub struct Listed(Vec<Entry>);

struct Entry {
    /// The beginning of the names of some rows.
    name: String,
    is_needed: bool,
}

impl Listed {
    pub fn read(path: &str) -> Self {
        let file = std::fs::read_to_string(path).expect("xtask starts this beside the list");
        let lines = file.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let entry = |line: &str| {
            let (name, _) = line.split_once(" = ").expect("the beginning of a name = the reason");
            Entry { name: name.into(), is_needed: false }
        };
        Listed(lines.map(entry).collect())
    }

    /// Returns true if a row is listed.
    pub fn has(&self, row: &str) -> bool {
        self.0.iter().any(|entry| row.starts_with(&entry.name))
    }

    /// Returns true if a row may grow in this way.
    pub fn allows(&mut self, row: &str, growth: Growth) -> bool {
        let entry = self.0.iter_mut().find(|entry| row.starts_with(&entry.name));
        growth == Growth::Fine || entry.map(|entry| entry.is_needed = true).is_some()
    }

    /// Returns the entries that were not needed.
    pub fn stale(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|entry| !entry.is_needed).map(|entry| &*entry.name)
    }
}
