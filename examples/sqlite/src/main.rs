//! A notebook whose replica is a table in SQLite, beside the application's other tables.
//!
//! ```sh
//! cargo run -- notes.db                  # lists the notes
//! cargo run -- notes.db "buy milk"       # adds one
//! cargo run -- notes.db --done "buy milk"
//! ```

use std::error::Error;

use rejoin::persist::Recovery;
use rejoin::{OrSet, Replica};
use rusqlite::{Connection, params};

type Notes = OrSet<String>;

/// The most records. Then the whole state is written, and replaces them.
const MAX_RECORDS: i64 = if cfg!(test) { 10 } else { 1_000 };

/// A replica, and the database that stores it.
struct Notebook {
    database: Connection,
    notes: Replica<Notes>,
}

impl Notebook {
    fn open(path: &str) -> Result<Self, Box<dyn Error>> {
        let database = Connection::open(path)?;
        database.execute_batch(
            "PRAGMA journal_mode = WAL;
             PRAGMA synchronous = FULL; -- a commit is on the disk
             CREATE TABLE IF NOT EXISTS records (number INTEGER PRIMARY KEY, bytes BLOB NOT NULL) STRICT;
             CREATE TABLE IF NOT EXISTS actions (at TEXT NOT NULL, what TEXT NOT NULL) STRICT;",
        )?;
        let notes = load(&database)?;
        Ok(Notebook { database, notes })
    }

    /// Stores the changes, and a line about them, in one transaction: after a crash, both are there
    /// or neither is.
    fn commit(&mut self, what: &str) -> Result<(), Box<dyn Error>> {
        let transaction = self.database.transaction()?;
        let count: i64 = transaction.query_row("SELECT count(*) FROM records", [], |row| row.get(0))?;
        let record = if count < MAX_RECORDS { self.notes.unstored() } else { Some(self.notes.save()) };
        if let Some(record) = record {
            // The whole state replaces all earlier records.
            if record.is_whole {
                transaction.execute("DELETE FROM records", [])?;
            }
            transaction.execute(
                "INSERT OR REPLACE INTO records VALUES (?1, ?2)",
                params![i64::try_from(record.number)?, record.bytes],
            )?;
            transaction.execute("INSERT INTO actions VALUES (datetime('now'), ?1)", [what])?;
            transaction.commit()?;
            self.notes.stored(record.mark); // now links may send it
        }
        Ok(())
    }
}

fn load(database: &Connection) -> Result<Replica<Notes>, Box<dyn Error>> {
    let mut recovery = Recovery::new();
    let mut statement = database.prepare("SELECT bytes FROM records ORDER BY number")?;
    let mut rows = statement.query([])?;
    while let Some(row) = rows.next()? {
        recovery.replay(row.get_ref(0)?.as_blob()?)?;
    }
    Ok(recovery.resume())
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let (path, action) = match arguments[..] {
        [path] => (path, None),
        [path, "--done", note] => (path, Some((note, false))),
        [path, note] => (path, Some((note, true))),
        _ => return Err("usage: rejoin-sqlite FILE [[--done] NOTE]".into()),
    };
    let mut notebook = Notebook::open(path)?;
    if let Some((note, is_new)) = action {
        notebook.notes.edit(|notes| if is_new { notes.insert(note.into()) } else { notes.remove(note) });
        notebook.commit(note)?;
    }
    notebook.notes.iter().for_each(|note| println!("{note}"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notebook_is_recovered_and_its_table_stays_short() {
        let path = std::env::temp_dir().join(format!("rejoin-sqlite-{}.db", std::process::id()));
        let path = path.to_str().unwrap();
        let mut id = None;
        for round in 0..3 {
            let mut notebook = Notebook::open(path).unwrap();
            assert_eq!(notebook.notes.len(), round * 25);
            assert!(id.is_none_or(|id| id == notebook.notes.id()), "the id stays the same");
            id = Some(notebook.notes.id());
            for n in 0..25 {
                notebook.notes.edit(|notes| notes.insert(format!("note {round} {n}")));
                notebook.commit("write").unwrap();
            }
        }
        let notebook = Notebook::open(path).unwrap();
        let count: i64 =
            notebook.database.query_row("SELECT count(*) FROM records", [], |row| row.get(0)).unwrap();
        assert!(count <= MAX_RECORDS && notebook.notes.len() == 75);
        drop(notebook);
        ["", "-wal", "-shm"].iter().for_each(|end| drop(std::fs::remove_file(format!("{path}{end}"))));
    }
}
