//! Measures the cost of storing replicas in a folder, and of recovering them:
//!
//!     persist [DIRECTORY]
//!
//! The directory should be on a disk, and not in memory.

use std::error::Error;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rejoin::persist::Recovery;
use rejoin::persist::folder::Folder;
use rejoin::{LwwMap, OrSet, Replica};

type Table = LwwMap<String, u32>;

/// The number of keys that small writes go to.
const KEYS: u64 = 1_000;

fn key(n: u64) -> String {
    format!("key{:08}", n % KEYS)
}

fn main() -> Result<(), Box<dyn Error>> {
    let directory = std::env::args_os().nth(1).map_or_else(std::env::temp_dir, PathBuf::from);
    let path = directory.join(format!("rejoin-persist-{}", std::process::id()));
    let measured = measure(&path);
    fs::remove_dir_all(&path)?;
    measured
}

fn measure(path: &Path) -> Result<(), Box<dyn Error>> {
    println!("| | | target |\n|---|--:|---|");
    for millis in [2, 5, 20] {
        let target = if millis == 5 { "50,000" } else { "–" };
        let (ours, bare) = (writes(&path.join(format!("{millis}")), millis)?, bare(path, millis)?);
        println!("| small writes per second, a commit every {millis} ms | {ours:.0} | {target} |");
        println!("| … bytes of the same length in a plain file | {bare:.0} | – |");
    }
    sizes(&path.join("sizes"))?;
    recoveries(path)
}

/// Writes for two seconds, and commits whenever the given time has passed. Returns the writes per
/// second.
fn writes(path: &Path, millis: u64) -> Result<f64, Box<dyn Error>> {
    let mut folder = Folder::open(path)?;
    let mut table: Replica<Table> = folder.recover("table")?;
    let (begun, mut committed, mut n) = (Instant::now(), Instant::now(), 0);
    while begun.elapsed() < Duration::from_secs(2) {
        table.edit(|table| table.insert(key(n), 7));
        n += 1;
        // The clock is read at some writes only, because reading it takes time too.
        if n % 16 == 0 && committed.elapsed() >= Duration::from_millis(millis) {
            folder.store("table", &mut table)?;
            committed = Instant::now();
        }
    }
    folder.store("table", &mut table)?;
    Ok(n as f64 / begun.elapsed().as_secs_f64())
}

/// Appends the same number of bytes to a plain file, for comparison.
fn bare(path: &Path, millis: u64) -> Result<f64, Box<dyn Error>> {
    let mut file = File::create(path.join("bare"))?;
    let (begun, mut committed, mut n, mut buffer) = (Instant::now(), Instant::now(), 0_u64, Vec::new());
    while begun.elapsed() < Duration::from_secs(2) {
        buffer.extend_from_slice(key(n).as_bytes());
        buffer.extend_from_slice(&[7; 13]);
        n += 1;
        if n % 16 == 0 && committed.elapsed() >= Duration::from_millis(millis) {
            file.write_all(&buffer)?;
            file.sync_data()?;
            buffer.clear();
            committed = Instant::now();
        }
    }
    file.sync_data()?;
    Ok(n as f64 / begun.elapsed().as_secs_f64())
}

/// Prints the bytes that a write takes in the log.
fn sizes(path: &Path) -> Result<(), Box<dyn Error>> {
    let mut folder = Folder::open(path)?;
    let mut table: Replica<Table> = folder.recover("table")?;
    table.edit(|table| table.extend((0..KEYS).map(|n| (key(n), 7))));
    folder.store("table", &mut table)?;
    let len = || fs::metadata(path.join("1.log")).map(|log| log.len());
    let (before, mut records) = (len()?, 0);
    // The same writes in a replica whose records are only counted.
    let mut alone: Replica<Table> = Recovery::new().resume();
    alone.join(table.state().clone());
    alone.stored(alone.mark());
    for n in 0..100 {
        table.edit(|table| table.insert(key(n), 8));
        folder.store("table", &mut table)?;
        alone.edit(|table| table.insert(key(n), 8));
        if let Some(record) = alone.unstored() {
            records += record.bytes.len() as u64;
            alone.stored(record.mark);
        }
    }
    let each = (len()? - before) as f64 / 100.0;
    println!("| bytes of an overwrite of 11 + 4 bytes, stored alone | {each:.1} | 56 |");
    println!("| … of which frame the record | {:.1} | 12 |", each - records as f64 / 100.0);
    Ok(())
}

fn recoveries(path: &Path) -> Result<(), Box<dyn Error>> {
    let log = path.join("records");
    let mut folder = Folder::open(&log)?;
    let mut table: Replica<Table> = folder.recover("table")?;
    for n in 0..100_000 {
        table.edit(|table| table.insert(key(n), 7));
        // `store` would wait for the disk at each of the records.
        let mark = folder.append("table", &mut table)?;
        if n % 1_000 == 0 {
            folder.sync()?;
            table.stored(mark);
        }
    }
    folder.store("table", &mut table)?;
    folder.close()?;
    println!("| recover 100,000 records | {:.2} s | 0.2 s |", recovery::<Table>(&log, "table")?);

    let snapshot = path.join("snapshot");
    let mut folder = Folder::open(&snapshot)?;
    let mut set: Replica<OrSet<u64>> = folder.recover("set")?;
    set.edit(|set| set.extend(0..1_000_000));
    set.join(set.state().clone());
    folder.store("set", &mut set)?;
    // A folder stores a joined state as a snapshot.
    let mut other = Replica::<OrSet<u64>>::new();
    other.edit(|set| set.insert(1_000_000));
    set.join(other.into_state());
    folder.store("set", &mut set)?;
    folder.close()?;
    println!(
        "| recover a snapshot of 1,000,000 numbers | {:.2} s | 0.5 s |",
        recovery::<OrSet<u64>>(&snapshot, "set")?
    );
    Ok(())
}

/// Returns the seconds that a start takes, the best of five.
fn recovery<D: rejoin::replica::Replicated>(path: &Path, root: &str) -> Result<f64, Box<dyn Error>> {
    let mut best = f64::MAX;
    for _ in 0..5 {
        let begun = Instant::now();
        let mut folder = Folder::open(path)?;
        let replica: Replica<D> = folder.recover(root)?;
        best = best.min(begun.elapsed().as_secs_f64());
        drop(replica);
        folder.close()?;
    }
    Ok(best)
}
