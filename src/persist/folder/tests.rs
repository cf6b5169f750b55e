//! Folders on a simulated disk that crashes and fails at any moment.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::assert_matches;
use core::ops::ControlFlow;
use core::sync::atomic::{AtomicU32, Ordering};

use super::damage::salvage;
use super::disk::Disk;
use super::{Durability, Folder, FolderError};
use crate::replica::LogBounds;
use crate::sim::SimulatedDisk;
use crate::{Counter, LwwMap, Replica, ReplicaId};

type Books = LwwMap<u16, u32>;

fn ids(seed: u64) -> impl Fn() -> ReplicaId + Send + Sync + 'static {
    let next = AtomicU32::new(1);
    move || ReplicaId::from_u128(u128::from(seed) << 64 | u128::from(next.fetch_add(1, Ordering::Relaxed)))
}

struct Dice(u64);

impl Dice {
    fn below(&mut self, n: u64) -> u64 {
        self.0 = self.0.wrapping_mul(0x5851_F42D_4C95_7F2D).wrapping_add(0x1405_7B7E_F767_814F);
        (self.0 >> 33) % n
    }
}

/// A process with two replicas in a folder, and peers that receive everything that is stored.
struct Shop {
    disk: SimulatedDisk,
    folder: Folder,
    books: Replica<Books>,
    visits: Replica<Counter>,
    /// The peers, with everything that was ever sent.
    peers: (Replica<Books>, Replica<Counter>),
    starts: u64,
}

impl Shop {
    fn new(seed: u64, least: u64) -> Self {
        let disk = SimulatedDisk::default();
        let peers = (Replica::with_id(ReplicaId::from_u128(1)), Replica::with_id(ReplicaId::from_u128(2)));
        let (folder, books, visits) = start(&disk, seed << 20, least);
        Shop { disk, folder, books, visits, peers, starts: seed << 20 }
    }

    fn write(&mut self, dice: &mut Dice) {
        let (key, n) = (u16::try_from(dice.below(50)).unwrap(), dice.below(1_000));
        match dice.below(4) {
            0 => drop(self.books.edit_at(n, |books| books.remove(&key))),
            1 => drop(self.visits.edit_at(n, |visits| visits.add(n.cast_signed()))),
            _ => drop(self.books.edit_at(n, |books| books.insert(key, u32::try_from(n).unwrap()))),
        }
    }

    /// Stores both replicas, and then sends them to the peers.
    fn store(&mut self) -> Result<(), FolderError> {
        let marks =
            (self.folder.append("books", &mut self.books)?, self.folder.append("visits", &mut self.visits)?);
        self.folder.sync()?;
        self.books.stored(marks.0);
        self.visits.stored(marks.1);
        self.peers.0.join_ref(self.books.state());
        self.peers.1.join_ref(self.visits.state());
        Ok(())
    }

    /// Crashes and starts again. The new process has everything that was sent, or its replicas have
    /// other ids.
    fn crash(&mut self, least: u64, keeps: impl FnMut(usize) -> usize) {
        self.disk = self.disk.crash(keeps);
        self.starts += 1;
        let before = (self.books.id(), self.visits.id());
        (self.folder, self.books, self.visits) = start(&self.disk, self.starts, least);
        assert!(self.books.has(self.peers.0.version()) && self.visits.has(self.peers.1.version()));
        assert!(self.books.version().last(before.0) >= self.peers.0.version().last(before.0));
    }

    /// Releases the books, and recovers them. If that fails, the folder must be opened again.
    fn take_turns(&mut self, least: u64) {
        let books = core::mem::replace(&mut self.books, Replica::with_id(ReplicaId::from_u128(3)));
        let (id, version) = (books.id(), books.version().clone());
        if self.folder.release("books", books).is_ok() {
            self.starts += 1;
            self.books = self.folder.recover_with_ids("books", ids(2 * self.starts + 10)).unwrap();
            assert_eq!((self.books.id(), self.books.version()), (id, &version));
        } else {
            (self.books, self.disk) = (Replica::with_id(id), self.disk.crash(|unsynced| unsynced));
            self.crash(least, |_| 0);
        }
    }

    /// Checks that no event has two values: then two states with the same events would differ.
    fn check(&mut self) {
        self.store().unwrap();
        assert_eq!(self.peers.0.state(), self.books.state());
        assert_eq!(self.peers.1.state(), self.visits.state());
    }
}

fn start(disk: &SimulatedDisk, seed: u64, least: u64) -> (Folder, Replica<Books>, Replica<Counter>) {
    let mut folder = Folder::on(Box::new(disk.clone()), Durability::Always).unwrap();
    folder.least = least;
    let books = folder.recover_with_ids("books", ids(2 * seed + 10)).unwrap();
    let visits = folder.recover_with_ids("visits", ids(2 * seed + 11)).unwrap();
    (folder, books, visits)
}

/// The crash happens after every byte since the last fsync.
#[test]
fn a_crash_at_any_byte_loses_nothing_that_was_sent() {
    for least in [0, 300, 1 << 20] {
        let (mut shop, mut dice) = (Shop::new(1, least), Dice(least));
        for _ in 0..20 {
            (0..3).for_each(|_| shop.write(&mut dice));
            shop.store().unwrap();
        }
        (0..3).for_each(|_| shop.write(&mut dice));
        shop.folder.append("books", &mut shop.books).unwrap();
        shop.folder.append("visits", &mut shop.visits).unwrap();
        for len in 0..=shop.disk.unsynced() {
            let disk = shop.disk.crash(|_| len);
            let (mut folder, books, visits) = start(&disk, 100 + len as u64, least);
            assert!(books.has(shop.peers.0.version()) && visits.has(shop.peers.1.version()));
            // The rest of the last writes is a whole transaction, and the id is another one unless
            // the log ends after a record.
            let is_clean = len == 0 || len == shop.disk.unsynced();
            assert!(!is_clean || books.id() == shop.books.id(), "{len} bytes");
            // The next write has a dot that no peer knows with another value.
            let mut books = books;
            books.edit_at(5_000, |books| books.insert(99, 1));
            folder.store("books", &mut books).unwrap();
            let mut peer = shop.peers.0.fork();
            peer.join_ref(books.state());
            assert_eq!(peer.state(), books.state());
        }
    }
}

#[test]
fn any_history_of_writes_crashes_and_failures_loses_nothing_that_was_sent() {
    let (mut crashes, mut failures) = (0, 0);
    let cases = std::env::var("REJOIN_CASES").ok().and_then(|cases| cases.parse().ok()).unwrap_or(200);
    for seed in 0..cases {
        let mut dice = Dice(seed);
        let least = [100, 1_000, 1 << 20][usize::try_from(seed % 3).unwrap()];
        let mut shop = Shop::new(seed, least);
        for _ in 0..100 {
            match dice.below(20) {
                0 => {
                    shop.crash(least, |unsynced| usize::try_from(dice.below(unsynced as u64 + 1)).unwrap());
                    crashes += 1;
                }
                1 => shop.disk.fail_in(u32::try_from(dice.below(5)).unwrap()),
                2..8 => failures += u32::from(shop.store().is_err()),
                8 => drop(shop.folder.append("books", &mut shop.books)),
                9 => match dice.below(4) {
                    0 => drop(shop.folder.renew_ids()),
                    _ => shop.take_turns(least),
                },
                _ => shop.write(&mut dice),
            }
        }
        shop.disk.fail_in(u32::MAX);
        while shop.store().is_err() {}
        shop.check();
        shop.crash(least, |_| 0);
        shop.check();
    }
    println!("{cases} histories, {crashes} crashes, {failures} failures");
    assert!(crashes >= cases && failures > 0);
}

/// Each round moves units between two counters. The process dies at any call of the disk, with any of its bytes.
#[test]
fn a_crash_keeps_all_of_a_batch_or_nothing() {
    let start = |disk: &SimulatedDisk, least, seed: u64| {
        let mut folder = Folder::on(Box::new(disk.clone()), Durability::Always).unwrap();
        folder.least = least;
        folder.set_log_bounds(LogBounds { entries: 4, bytes: 1 << 20 });
        let mut recover = |name, n| folder.recover_with_ids::<Counter>(name, ids(2 * seed + n)).unwrap();
        let accounts = [recover("from", 0), recover("to", 1)];
        (folder, accounts)
    };
    let (mut kept, mut dropped) = (0, 0);
    for seed in 0..300 {
        let (mut dice, mut disk, mut confirmed, mut moved) = (Dice(seed), SimulatedDisk::default(), 0, 0);
        let least = [100, 1_000, 1 << 20][usize::try_from(seed % 3).unwrap()];
        for run in 1..6 {
            let (mut folder, [mut from, mut to]) = start(&disk, least, seed * 8 + run);
            assert!(from.get() == -to.get() && to.get() >= confirmed, "seed {seed}");
            *(if to.get() == moved { &mut kept } else { &mut dropped }) += 1;
            disk.fail_in(u32::try_from(dice.below(60)).unwrap());
            for _ in 0..20 {
                // Some rounds overflow the logs of the replicas.
                for _ in 0..=dice.below(6) {
                    from.edit_at(1, |units| units.add(-1));
                    to.edit_at(1, |units| units.add(1));
                }
                moved = to.get();
                let Ok(marks) = folder.append_batch(&mut [("from", &mut from), ("to", &mut to)]) else {
                    break;
                };
                if dice.below(2) == 0 {
                    let Ok(()) = folder.sync() else { break };
                    from.stored(marks[0]);
                    to.stored(marks[1]);
                    confirmed = moved;
                }
            }
            disk = disk.crash(|unsynced| usize::try_from(dice.below(unsynced as u64 + 1)).unwrap());
        }
    }
    assert!(kept > 400 && dropped > 100, "{kept} and {dropped}");
}

#[test]
fn batches_cause_no_more_snapshots_than_single_records() {
    let [single, batched] = [false, true].map(|is_batch| {
        let mut folder = Folder::on(Box::new(SimulatedDisk::default()), Durability::Always).unwrap();
        folder.least = 1_000;
        let [mut one, mut other] = ["one", "other"].map(|name| folder.recover::<Books>(name).unwrap());
        for n in 0..3_000_u16 {
            one.edit_at(1, |books| books.insert(n % 200, n.into()));
            other.edit_at(1, |books| books.insert(n % 200, n.into()));
            if is_batch {
                folder.append_batch(&mut [("one", &mut one), ("other", &mut other)]).unwrap();
            }
            folder.store("one", &mut one).and(folder.store("other", &mut other)).unwrap();
        }
        folder.last_log()
    });
    // A batch has a frame of its own, which counts with records as small as these.
    assert!(single > 10 && batched < 2 * single, "{single} and {batched} logs");
}

/// Otherwise the disk would fill, and each start would take longer.
#[test]
fn the_snapshots_of_many_replicas_are_spread_over_several_commits() {
    use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    let (disk, count) = (SimulatedDisk::default(), alloc::sync::Arc::new(AtomicUsize::new(0)));
    let (mut folder, snapshots) = (open(&disk, Durability::Always), count.clone());
    folder.on_snapshot(move |_, _| _ = snapshots.fetch_add(1, Relaxed));
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let mut all = names.map(|name| folder.recover::<crate::OrSet<String>>(name).unwrap());
    let commits = (0..12).map(|n| {
        for (name, replica) in names.iter().zip(&mut all) {
            replica.edit_at(0, |set| set.insert(format!("{n}").repeat(if n == 1 { 520_000 } else { 2_000 })));
            folder.append(name, replica).unwrap();
        }
        folder.sync().unwrap();
        count.swap(0, Relaxed)
    });
    let later: Vec<usize> = commits.skip(1).collect();
    assert!(later.iter().all(|count| *count <= 2) && later.iter().sum::<usize>() == 8, "{later:?}");
    let mut again = open(&disk.crash(|_| 0), Durability::Always);
    assert!(names.iter().all(|name| again.recover::<crate::OrSet<String>>(name).unwrap().len() == 12));
}

#[test]
fn the_log_is_at_most_as_large_as_the_snapshots() {
    let (mut shop, mut dice) = (Shop::new(1, 500), Dice(1));
    for _ in 0..2_000 {
        shop.write(&mut dice);
        shop.store().unwrap();
        let files = shop.disk.list().unwrap();
        let size =
            |end: &str| files.iter().filter(|(name, _)| name.ends_with(end)).map(|(_, len)| len).sum::<u64>();
        assert!(size(".log") <= 2 * size(".snapshot").max(500) + 200, "{files:?}");
        assert!(files.len() <= 6, "{files:?}");
    }
}

#[test]
fn a_replica_is_still_stored_after_a_compaction_that_may_fail() {
    for step in 0..8 {
        let (mut shop, mut dice) = (Shop::new(1, 1 << 20), Dice(step.into()));
        (0..20).for_each(|_| shop.write(&mut dice));
        shop.disk.fail_in(step);
        _ = shop.folder.compact("books", &mut shop.books);
        (0..20).for_each(|_| shop.write(&mut dice));
        assert!((0..4).any(|_| shop.store().is_ok()));
        shop.crash(1 << 20, |_| 0);
        shop.check();
    }
}

#[test]
fn a_salvaged_log_loses_only_its_end_and_is_kept() {
    let (mut shop, mut dice) = (Shop::new(1, 1 << 20), Dice(1));
    for _ in 0..50 {
        shop.write(&mut dice);
        shop.store().unwrap();
    }
    let version = shop.books.version().dot_count();
    shop.disk.damage("1.log", |log| log[700] ^= 1);
    let (mut disk, damaged) = (shop.disk.crash(|_| 0), shop.disk.read("1.log").unwrap());
    assert_eq!(salvage(&mut disk).unwrap()[0].name, "1.log");
    let (mut folder, mut books, _) = start(&disk, 9, 1 << 20);
    assert_ne!(books.id(), shop.books.id(), "it has forgotten writes that others know");
    assert!((1..version).contains(&books.version().dot_count()));
    folder.store("books", &mut books).unwrap();
    drop(folder);
    assert!(salvage(&mut disk).unwrap().is_empty());
    assert_eq!(start(&disk, 10, 1 << 20).1.id(), books.id(), "the new id is stored");
    assert_eq!(disk.read("1.log.0.damaged").unwrap(), damaged);
}

#[test]
fn any_damage_to_any_file_is_refused_until_it_is_salvaged() {
    for seed in 0..1_000 {
        let (mut dice, least) = (Dice(seed), [100, 1_000, 1 << 20][usize::try_from(seed % 3).unwrap()]);
        let mut shop = Shop::new(seed, least);
        for _ in 0..=dice.below(30) {
            match dice.below(10) {
                0 => shop.crash(least, |_| 0),
                1 => shop.take_turns(least),
                _ => shop.write(&mut dice),
            }
            shop.store().unwrap();
        }
        let (mut disk, files) = (shop.disk.crash(|_| 0), shop.disk.list().unwrap());
        let (name, len) = &files[usize::try_from(dice.below(files.len() as u64)).unwrap()];
        // A snapshot that is cut after its head looks like that of a deleted replica.
        let at = if dice.below(4) == 0 { super::frames::EMPTY.min(len - 1) } else { dice.below(*len) };
        let at = usize::try_from(at).unwrap();
        match dice.below(4) {
            0 => disk.damage(name, |file| file[at] ^= 1 << dice.below(8)),
            1 => disk.damage(name, |file| file.truncate(at)),
            2 => disk.damage(name, |file| file[at.saturating_sub(20)..].fill(0)),
            _ => disk.remove(name).unwrap(),
        }
        let opened = Folder::on(Box::new(disk.crash(|_| 0)), Durability::Always);
        let verified = opened.and_then(|folder| folder.verify());
        assert_matches!(verified, Err(FolderError::Damaged { .. }), "seed {seed}: {name}");

        assert!(!salvage(&mut disk).unwrap().is_empty());
        let ids = (shop.books.id(), shop.visits.id());
        (shop.folder, shop.books, shop.visits) = start(&disk, (seed << 20) + 1_000, least);
        assert!(shop.books.id() != ids.0 && shop.visits.id() != ids.1, "seed {seed}");
        (shop.disk, shop.starts) = (disk, (seed << 20) + 1_000);
        shop.books.join_ref(shop.peers.0.state());
        shop.visits.join_ref(shop.peers.1.state());
        shop.check();
        shop.write(&mut dice);
        shop.check();
        shop.crash(least, |_| 0);
        shop.check();
    }
}

/// A disk writes the blocks after the last fsync in any order.
#[test]
fn a_hole_after_the_last_fsync_is_a_torn_tail() {
    let (mut shop, mut dice) = (Shop::new(1, 1 << 20), Dice(1));
    (0..5).for_each(|_| shop.write(&mut dice));
    shop.store().unwrap();
    let durable = shop.disk.read("1.log").unwrap().len();
    for key in 0..9 {
        shop.books.edit_at(0, |books| books.insert(key, 1));
        shop.folder.append("books", &mut shop.books).unwrap();
    }
    shop.disk.damage("1.log", |log| log[durable + 5..durable + 30].fill(0));
    shop.crash(1 << 20, |unsynced| unsynced);
    shop.check();
}

#[test]
fn files_of_another_format_are_not_called_damaged() {
    let mut disk = SimulatedDisk::default();
    disk.replace("1.log", b"rejoinL\x01 and a key").unwrap();
    assert_matches!(salvage(&mut disk), Err(FolderError::OtherFormat));
    assert_matches!(Folder::on(Box::new(disk), Durability::Always), Err(FolderError::OtherFormat));
}

#[test]
fn a_folder_that_is_synced_when_it_closes_gives_new_ids_after_a_crash() {
    let disk = SimulatedDisk::default();
    let open = || Folder::on(Box::new(disk.clone()), Durability::OnClose).unwrap();
    let mut folder = open();
    let mut books = folder.recover::<Books>("books").unwrap();
    books.edit_at(0, |books| books.insert(1, 1));
    folder.store("books", &mut books).unwrap();
    assert!(books.is_stored() && disk.unsynced() > 0);

    let mut after_crash = Folder::on(Box::new(disk.crash(|_| 0)), Durability::Always).unwrap();
    assert!(after_crash.recover::<Books>("books").unwrap().is_empty(), "the write is lost");

    folder.close().unwrap();
    assert_eq!(open().recover::<Books>("books").unwrap().id(), books.id());
}

#[test]
fn a_replica_is_recovered_once() {
    let disk = SimulatedDisk::default();
    let mut folder = Folder::on(Box::new(disk), Durability::Always).unwrap();
    let mut stranger = Replica::<Counter>::with_id(ReplicaId::from_u128(7));
    assert_matches!(folder.store("visits", &mut stranger), Err(FolderError::InUse));
    let first = folder.recover::<Counter>("visits").unwrap();
    assert_matches!(folder.recover::<Counter>("visits"), Err(FolderError::InUse));
    assert!(folder.roots().eq(["visits"]) && first.is_stored());
}

#[test]
fn a_replica_that_was_released_can_be_recovered_again() {
    let mut shop = Shop::new(1, 1 << 20);
    for n in 0..3 {
        shop.books.edit_at(n, |books| books.insert(7, 7));
        let (id, state) = (shop.books.id(), shop.books.state().clone());
        let books = core::mem::replace(&mut shop.books, Replica::with_id(ReplicaId::from_u128(3)));
        shop.folder.release("books", books).unwrap();
        shop.books = shop.folder.recover("books").unwrap();
        assert_eq!((shop.books.id(), shop.books.state()), (id, &state));
        shop.check();
    }
    shop.crash(0, |_| 0);
    shop.check();
}

/// Records of a deleted replica may be in logs that other replicas still need.
#[test]
fn a_deleted_replica_stays_deleted() {
    let (mut shop, mut dice) = (Shop::new(1, 1 << 20), Dice(1));
    for round in 1..4 {
        (0..20).for_each(|_| shop.write(&mut dice));
        shop.books.edit_at(0, |books| books.insert(round, 1));
        shop.store().unwrap();
        shop.folder.remove("books").unwrap();
        assert!(shop.folder.store("books", &mut shop.books).is_err() && shop.folder.roots().eq(["visits"]));
        let disk = shop.disk.crash(|_| 0);
        let (folder, books, visits) = start(&disk, u64::from(round) * 100, 1 << 20);
        assert!(books.is_empty() && visits.get() == shop.visits.get() && visits.id() == shop.visits.id());
        shop = Shop { disk, folder, books, visits, ..Shop::new(u64::from(round), 1 << 20) };
    }
}

#[test]
fn deleting_a_replica_that_was_never_stored_writes_nothing() {
    let mut shop = Shop::new(1, 1 << 20);
    shop.books.edit_at(0, |books| books.insert(1, 1));
    shop.disk.fail_in(0);
    shop.folder.remove("books").unwrap();
    assert!(shop.folder.roots().all(|name| name != "books"));
}

#[test]
fn a_deletion_after_a_failed_sync_hides_no_lost_records() {
    let mut shop = Shop::new(1, 1 << 20);
    shop.books.edit_at(0, |books| books.insert(1, 1));
    shop.visits.edit_at(0, |visits| visits.add(1));
    shop.store().unwrap();
    shop.visits.edit_at(0, |visits| visits.add(1));
    shop.folder.append("visits", &mut shop.visits).unwrap();
    shop.disk.fail_in(0);
    assert!(shop.folder.sync().is_err());
    shop.folder.remove("books").unwrap();
    assert!((0..2).any(|_| shop.folder.store("visits", &mut shop.visits).is_ok()));
    assert_eq!(start(&shop.disk.crash(|_| 0), 100, 1 << 20).2.get(), 2);
}

#[test]
fn renew_ids_gives_new_ids_to_the_replicas_of_a_restored_folder() {
    let (mut shop, mut dice) = (Shop::new(1, 1 << 20), Dice(1));
    (0..20).for_each(|_| shop.write(&mut dice));
    shop.store().unwrap();
    let backup = shop.disk.crash(|_| 0);
    let mut folder = Folder::on(Box::new(backup.clone()), Durability::Always).unwrap();
    folder.renew_ids().unwrap();
    let mut books: Replica<Books> = folder.recover("books").unwrap();
    assert!(books.id() != shop.books.id() && books.state() == shop.books.state());
    folder.store("books", &mut books).unwrap();
    drop(folder);
    let mut folder = Folder::on(Box::new(backup), Durability::Always).unwrap();
    assert_eq!(folder.recover::<Books>("books").unwrap().id(), books.id(), "the new id is stored");
}

fn open(disk: &SimulatedDisk, durability: Durability) -> Folder {
    Folder::on(Box::new(disk.clone()), durability).unwrap()
}

/// Opens the folder, recovers a replica, stores it, and closes the folder.
fn visit<D: crate::replica::Replicated>(
    disk: &SimulatedDisk,
    durability: Durability,
    name: &str,
) -> ReplicaId {
    let mut folder = open(disk, durability);
    let mut replica = folder.recover::<D>(name).unwrap();
    folder.store(name, &mut replica).unwrap();
    folder.close().unwrap();
    replica.id()
}

/// A program may recover a replica days after the crash.
#[test]
fn a_replica_gets_its_new_id_whenever_it_is_recovered() {
    let damage = |disk: &SimulatedDisk| {
        disk.damage("1.log", |log| *log.last_mut().unwrap() ^= 1);
        salvage(&mut disk.clone()).unwrap();
    };
    let copy = |disk: &SimulatedDisk| open(disk, Durability::Always).renew_ids().unwrap();
    let power_cut = |_: &SimulatedDisk| {};
    for (at, spoil) in [&power_cut as &dyn Fn(&SimulatedDisk), &damage, &copy].into_iter().enumerate() {
        let durability = if at == 0 { Durability::OnClose } else { Durability::Always };
        for next in [Durability::Always, Durability::OnClose] {
            let disk = SimulatedDisk::default();
            let mut folder = open(&disk, durability);
            let mut books = folder.recover::<Books>("books").unwrap();
            let mut visits = folder.recover::<Counter>("visits").unwrap();
            books.edit_at(0, |books| books.insert(1, 1));
            folder.store("books", &mut books).unwrap();
            folder.release("books", books).unwrap();
            let books = folder.recover::<Books>("books").unwrap();
            folder.store("visits", &mut visits).unwrap();
            let disk = disk.crash(|unsynced| unsynced);
            spoil(&disk);

            assert_ne!(visit::<Counter>(&disk, next, "visits"), visits.id(), "reason {at}");
            visit::<Counter>(&disk, next, "visits");
            let new = visit::<Books>(&disk, next, "books");
            assert_ne!(new, books.id(), "reason {at}: it may have forgotten writes");
            assert_eq!(visit::<Books>(&disk, next, "books"), new, "reason {at}: once is enough");
            assert!(disk.list().unwrap().iter().all(|(name, _)| name != "unsynced"));
        }
    }
}

#[test]
fn a_replica_that_is_released_after_a_crash_keeps_its_new_id() {
    let disk = SimulatedDisk::default();
    let before = visit::<Books>(&disk, Durability::Always, "books");
    let mut folder = open(&disk, Durability::Always);
    folder.renew_ids().unwrap();
    let books = folder.recover::<Books>("books").unwrap();
    let id = books.id();
    folder.release("books", books).unwrap();
    assert!(id != before && folder.recover::<Books>("books").unwrap().id() == id);
}

#[test]
fn the_fork_of_a_released_replica_counts_as_stored() {
    let mut folder = open(&SimulatedDisk::default(), Durability::Always);
    let mut books = folder.recover::<Books>("books").unwrap();
    books.edit_at(0, |books| books.insert(1, 1));
    let mut fork = books.fork();
    fork.stored(fork.mark());
    assert!(!fork.is_stored());
    folder.release("books", books).unwrap();
    assert!(fork.is_stored());
}

/// A disk that fails drops the bytes that it was given, and then continues as if nothing had
/// happened.
#[test]
fn a_disk_failure_in_the_write_of_one_replica_is_reported_for_all() {
    let mut shop = Shop::new(1, 1 << 20);
    shop.store().unwrap();
    shop.books.edit_at(0, |books| books.insert(1, 1));
    let mark = shop.folder.append("books", &mut shop.books).unwrap();
    shop.visits.edit_at(0, |visits| visits.add(1));
    shop.folder.least = 0; // the next write begins a new log
    shop.disk.fail_in(0);
    assert!(shop.folder.append("visits", &mut shop.visits).is_err());
    shop.folder.append("visits", &mut shop.visits).unwrap();
    if shop.folder.sync().is_ok() {
        shop.books.stored(mark);
        shop.peers.0.join_ref(shop.books.state());
    }
    shop.crash(0, |_| 0);
    shop.store().unwrap();
    shop.check();
}

/// Such a record is written apart from the start of its frame.
#[test]
fn a_long_record_is_recovered_whole_or_not_at_all() {
    let mut shop = Shop::new(1, 1 << 20);
    shop.books.edit_at(0, |books| books.insert(0, 0));
    shop.store().unwrap();
    shop.books.edit_at(1, |books| books.extend((1..9_000).map(|key| (key, u32::from(key) << 18))));
    shop.folder.append("books", &mut shop.books).unwrap();
    shop.visits.edit_at(0, |visits| visits.add(1));
    shop.folder.append("visits", &mut shop.visits).unwrap();
    let all = shop.disk.unsynced();
    assert!(all > super::files::MAX_COPIED_BYTES + 100);
    for (len, expected) in [(12, (1, 0)), (all / 2, (1, 0)), (all, (9_000, 1))] {
        let (_, books, visits) = start(&shop.disk.crash(|_| len), 100 + len as u64, 1 << 20);
        assert_eq!((books.len(), visits.get()), expected);
    }
}

#[test]
fn a_snapshot_that_was_not_finished_is_removed() {
    let mut disk = SimulatedDisk::default();
    ["cart.6.tmp", "unsynced.tmp", "other.tmp"].iter().for_each(|name| disk.replace(name, b"").unwrap());
    drop(open(&disk, Durability::Always));
    assert!(disk.list().unwrap().iter().map(|(name, _)| &**name).eq(["1.log", "manifest", "other.tmp"]));
}

/// Otherwise the first snapshot would fail, long after the replica was created.
#[test]
fn a_name_that_is_too_long_for_a_file_is_refused_at_once() {
    let mut folder = open(&SimulatedDisk::default(), Durability::Always);
    let names = [("a".repeat(200), true), ("a".repeat(201), false), ("A".repeat(67), false)];
    for (name, is_short) in names {
        assert_eq!(folder.recover::<Counter>(&name).is_ok(), is_short);
    }
}

#[test]
fn records_after_a_deleted_snapshot_are_read() {
    let mut shop = Shop::new(1, 0);
    let write = |shop: &mut Shop, key| {
        shop.books.edit_at(0, |books| books.insert(key, 1));
        shop.folder.store("books", &mut shop.books).unwrap();
    };
    (0..3).for_each(|key| write(&mut shop, key));
    shop.folder.least = 1 << 20;
    (3..6).for_each(|key| write(&mut shop, key));
    (shop.folder, shop.books, shop.visits) = start(&shop.disk, 5, 1 << 20);
    (6..9).for_each(|key| write(&mut shop, key));
    let snapshot = shop.disk.list().unwrap().into_iter().find(|(name, _)| name.starts_with("books"));
    shop.disk.remove(&snapshot.unwrap().0).unwrap();
    salvage(&mut shop.disk).unwrap();
    let (mut folder, mut books, _) = start(&shop.disk, 6, 1 << 20);
    assert!(books.id() != shop.books.id() && books.keys().copied().eq(6..9));
    books.edit_at(0, |books| books.insert(9, 1));
    folder.store("books", &mut books).unwrap();
    assert_eq!(start(&shop.disk, 7, 1 << 20).1.state(), books.state());
}

#[test]
fn a_replica_is_not_stored_under_the_name_of_another() {
    let mut folder = open(&SimulatedDisk::default(), Durability::Always);
    let [mut here, mut there] = ["here", "there"].map(|name| folder.recover::<Counter>(name).unwrap());
    assert_matches!(folder.store("here", &mut there), Err(FolderError::InUse));
    folder.store("here", &mut here).unwrap();
}

/// An application may keep copies elsewhere, and confirm them.
#[test]
fn a_replica_that_is_stored_elsewhere_too_is_whole_in_its_folder() {
    let disk = SimulatedDisk::default();
    let mut folder = open(&disk, Durability::Always);
    let mut books = folder.recover::<Books>("books").unwrap();
    books.keep_log(crate::replica::LogBounds { entries: 2, bytes: 1 << 20 });
    for key in 0..10 {
        books.edit_at(0, |books| books.insert(key, 1));
        books.stored(books.mark());
    }
    folder.store("books", &mut books).unwrap();
    assert_eq!(open(&disk, Durability::Always).recover::<Books>("books").unwrap().state(), books.state());
}

/// A program with a replica for each document, of which most were edited long ago.
#[test]
fn idle_replicas_do_not_keep_old_logs() {
    let disk = SimulatedDisk::default();
    let mut ids = alloc::vec::Vec::new();
    for start in 0..25 {
        let mut folder = open(&disk, Durability::Always);
        folder.least = 500;
        for document in 0..4 {
            let name = alloc::format!("{start}-{document}");
            let mut visits: Replica<Counter> = folder.recover(&name).unwrap();
            for _ in 0..20 {
                visits.edit_at(0, |visits| visits.add(1));
                folder.store(&name, &mut visits).unwrap();
            }
            ids.push((name, visits.id()));
            let logs =
                disk.list().unwrap().iter().filter(|(name, _)| name.strip_suffix(".log").is_some()).count();
            assert!(logs <= super::open::MAX_LOGS + 2, "{logs} logs after {start} starts");
        }
    }
    let size: u64 = disk.list().unwrap().iter().map(|(_, len)| len).sum();
    assert!(size < 100 * 20 * 50, "{size} bytes");
    let mut folder = open(&disk, Durability::Always);
    for (name, id) in ids {
        let visits: Replica<Counter> = folder.recover(&name).unwrap();
        assert_eq!((visits.get(), visits.id()), (20, id), "{name}");
    }
}

#[test]
fn a_replica_is_recovered_after_the_logs_with_its_records_were_replaced() {
    let disk = SimulatedDisk::default();
    let count = |folder: &mut Folder, name, times| {
        let mut visits: Replica<Counter> = folder.recover(name).unwrap();
        for _ in 0..times {
            visits.edit_at(0, |visits| visits.add(1));
            folder.store(name, &mut visits).unwrap();
        }
        visits.get()
    };
    count(&mut open(&disk, Durability::Always), "late", 5);
    let logs = || disk.list().unwrap().into_iter().filter(|(name, _)| name.strip_suffix(".log").is_some());
    let old: alloc::vec::Vec<_> = logs().map(|(name, _)| name).collect();
    let mut folder = open(&disk, Durability::Always);
    folder.least = 500;
    count(&mut folder, "busy", 300);
    assert!(logs().all(|(name, _)| !old.contains(&name)));
    assert_eq!(count(&mut folder, "late", 0), 5);
}

#[test]
fn a_recovery_reports_its_progress_up_to_the_end() {
    let (mut shop, mut dice) = (Shop::new(1, 1 << 20), Dice(1));
    (0..20).for_each(|_| shop.write(&mut dice));
    shop.store().unwrap();
    let (sender, peers) = std::sync::mpsc::channel();
    let mut folder = Folder::on(Box::new(shop.disk.crash(|_| 0)), Durability::Always).unwrap();
    folder.on_progress(move |progress| {
        sender.send((progress.root == "books", progress.done, progress.total)).unwrap();
    });
    folder.recover::<Books>("books").unwrap();
    drop(folder);
    let (is_books, done, total) = peers.iter().last().expect("the recovery reports its progress");
    assert!(is_books && done == total && total > 0);
}

#[test]
fn a_long_log_is_replayed_in_steps_while_it_is_carried_over() {
    let disk = SimulatedDisk::default();
    let mut folder = Folder::on(Box::new(disk.clone()), Durability::Always).unwrap();
    folder.least = u64::MAX;
    let mut pages = folder.recover::<LwwMap<u16, String>>("pages").unwrap();
    for page in 0..100 {
        pages.edit_at(1, |pages| pages.insert(page, "a".repeat(20_000)));
        folder.store("pages", &mut pages).unwrap();
    }
    let (mut folder, _, mut visits) = start(&disk.crash(|_| 0), 1, 0);
    let first = folder.begin_recovery::<LwwMap<u16, String>>("pages").unwrap();
    let (mut next, mut logs) = (ControlFlow::Continue(first), Vec::new());
    while let ControlFlow::Continue(partial) = next {
        logs.push(folder.roots["pages"].found[0].0);
        folder.grown = u64::MAX >> 2;
        visits.edit_at(1, |visits| visits.add(1));
        folder.store("visits", &mut visits).unwrap();
        next = folder.recover_some(partial).unwrap();
    }
    assert!(logs.len() > 5 && logs[0] < logs[5], "{logs:?}");
    let recovered = next.break_value().unwrap();
    assert!(recovered.id() == pages.id() && recovered.state() == pages.state());
}
