//! Replicas in a real folder, whose process is killed.

use std::assert_matches;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use rejoin::persist::folder::{Folder, FolderError};
use rejoin::{Counter, LwwMap, Replica};

type Books = LwwMap<u32, String>;

/// A directory that is removed at the end.
struct Scratch(PathBuf);

impl Scratch {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("rejoin-{name}-{}", std::process::id()));
        _ = std::fs::remove_dir_all(&path);
        Scratch(path)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        _ = std::fs::remove_dir_all(&self.0);
    }
}

const CHILD: &str = "REJOIN_TEST_FOLDER";

/// The process that is killed. It writes, stores, and prints how much it has stored.
#[test]
fn child() {
    let Some(path) = std::env::var_os(CHILD) else { return };
    let mut folder = Folder::open(path).unwrap();
    let (mut books, mut visits) =
        (folder.recover::<Books>("books").unwrap(), folder.recover::<Counter>("visits").unwrap());
    for n in 0..u32::MAX {
        books.edit(|books| books.insert(n % 100, format!("title {n}")));
        visits.edit(|visits| visits.add(1));
        let marks =
            (folder.append("books", &mut books).unwrap(), folder.append("visits", &mut visits).unwrap());
        folder.sync().unwrap();
        books.stored(marks.0);
        visits.stored(marks.1);
        println!("told {} {} {}", books.id(), books.version().last(books.id()), visits.get());
    }
}

/// Held while processes are started, and while locks are counted, because a new process has all
/// locks of its parent for a moment.
static PROCESSES: Mutex<()> = Mutex::new(());

/// Returns the number of processes. The default is moderate, because each of them waits for the
/// disk. `REJOIN_KILLS` sets another number.
fn processes(moderate: u64) -> u64 {
    std::env::var("REJOIN_KILLS").map_or(moderate, |kills| kills.parse().expect("a number"))
}

#[test]
fn a_killed_process_loses_nothing_that_it_has_confirmed() {
    let _held = PROCESSES.lock().unwrap_or_else(PoisonError::into_inner);
    let kills = processes(10);
    let scratch = Scratch::new("killed");
    let child = std::thread::current()
        .name()
        .unwrap()
        .replace("a_killed_process_loses_nothing_that_it_has_confirmed", "child");
    let (mut total, mut ids) = (0, std::collections::BTreeSet::new());
    for kill in 0..kills {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", &child, "--nocapture"])
            .env(CHILD, &scratch.0)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
        // Waits for the first write, and then for up to 5 milliseconds.
        let first = lines.by_ref().find(|line| line.contains("told "));
        let until = Instant::now() + Duration::from_micros(kill * 7_919 % 5_000);
        while Instant::now() < until {}
        child.kill().unwrap();
        child.wait().unwrap();
        let last = lines.filter(|line| line.contains("told ") && line.split(' ').count() > 3).last();
        let told = last.or(first).unwrap();
        let words: Vec<&str> = told[told.find("told ").unwrap()..].split(' ').collect();

        let mut folder = Folder::open(&scratch.0).unwrap();
        let books: Replica<Books> = folder.recover("books").unwrap();
        let visits: Replica<Counter> = folder.recover("visits").unwrap();
        let id = words[1].parse().unwrap();
        assert!(books.version().last(id) >= words[2].parse().unwrap(), "kill {kill}: {told}");
        let counted: i128 = words[3].parse().unwrap();
        assert!((counted..=counted + 1).contains(&visits.get()), "kill {kill}: {told}, {}", visits.get());
        total = visits.get();
        ids.insert(books.id());
    }
    assert!(total >= i128::from(kills));
    println!("{kills} kills, {total} writes, {} ids", ids.len());
}

/// Up to eight writers run at the same time, each for a moment. Without slots, each of them would
/// need a new id.
#[test]
fn a_recovery_does_not_hold_the_log_in_memory() {
    let _held = PROCESSES.lock().unwrap_or_else(PoisonError::into_inner);
    let directory = Scratch::new("long-log");
    let mut folder = Folder::open_with(&directory.0, rejoin::persist::folder::Durability::OnClose).unwrap();
    folder.set_min_log_bytes(u64::MAX);
    let mut page: Replica<rejoin::LwwRegister<String>> = folder.recover("page").unwrap();
    for n in 0..80 {
        page.edit(|page| page.set(format!("{n:1000}").repeat(100)));
        folder.store("page", &mut page).unwrap();
    }
    folder.close().unwrap();
    let mut opened = None;
    let opening = allocation_counter::measure(|| opened = Folder::open(&directory.0).ok());
    assert!(opening.bytes_max < 1 << 20, "{} bytes for a log of 8 MB", opening.bytes_max);
    assert_eq!(opened.unwrap().recover::<rejoin::LwwRegister<String>>("page").unwrap().state(), page.state());
}

#[test]
fn slots_give_short_lived_writers_the_ids_of_the_peak() {
    let _held = PROCESSES.lock().unwrap_or_else(PoisonError::into_inner);
    let scratch = Scratch::new("slots");
    let mut shared = Replica::<Counter>::new();
    let rounds = processes(40) / 8;
    for _ in 0..rounds {
        let workers = [(); 8].map(|()| {
            let mut folder = Folder::open_slot(&scratch.0).unwrap();
            let mut visits: Replica<Counter> = folder.recover("visits").unwrap();
            visits.edit(|visits| visits.add(1));
            folder.store("visits", &mut visits).unwrap();
            (folder, visits)
        });
        for (_, visits) in &workers {
            shared.join_ref(visits.state());
        }
    }
    assert_eq!((shared.get(), shared.version().replicas().count()), (i128::from(rounds) * 8, 8));
}

#[test]
fn a_folder_can_be_opened_once_and_checked_while_it_is_closed() {
    let _held = PROCESSES.lock().unwrap_or_else(PoisonError::into_inner);
    let scratch = Scratch::new("locked");
    let mut folder = Folder::open(&scratch.0).unwrap();
    assert_matches!(Folder::open(&scratch.0), Err(FolderError::Locked));
    assert_matches!(Folder::check(&scratch.0), Err(FolderError::Locked));
    let mut visits: Replica<Counter> = folder.recover("visits").unwrap();
    for _ in 0..3 {
        visits.edit(|visits| visits.add(1));
        folder.store("visits", &mut visits).unwrap();
    }
    folder.close().unwrap();
    let reports = Folder::check(&scratch.0).unwrap();
    assert_eq!(
        reports.iter().map(|report| (&*report.name, report.records, report.lost_bytes)).collect::<Vec<_>>(),
        [
            ("1.log", 4, 0), // the name, and three records
            ("manifest", 1, 0)
        ]
    );
}

/// Two replicas that write under one id would never agree.
#[test]
fn a_copied_folder_has_new_ids_and_a_moved_one_does_not() {
    let _held = PROCESSES.lock().unwrap_or_else(PoisonError::into_inner);
    let [first, copy, moved] = ["first", "copy", "moved"].map(Scratch::new);
    let open = |scratch: &Scratch| {
        let mut folder = Folder::open(&scratch.0).unwrap();
        let visits: Replica<Counter> = folder.recover("visits").unwrap();
        (folder, visits)
    };
    let write = |scratch: &Scratch, by| {
        let (mut folder, mut visits) = open(scratch);
        visits.edit(|visits| visits.add(by));
        folder.store("visits", &mut visits).unwrap();
        visits
    };
    let id = write(&first, 1).id();
    std::fs::create_dir(&copy.0).unwrap();
    for file in std::fs::read_dir(&first.0).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), copy.0.join(file.file_name())).unwrap();
    }
    std::fs::rename(&first.0, &moved.0).unwrap();

    let (mut here, there) = (write(&moved, 10), write(&copy, 100));
    assert_eq!((here.id(), here.id() == there.id()), (id, false));
    here.join_ref(there.state());
    assert_eq!(here.get(), 111);
    // The copy has its own id from now on.
    assert_eq!(open(&copy).1.id(), there.id());
}
