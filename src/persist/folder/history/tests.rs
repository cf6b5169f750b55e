use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::assert_matches;

use super::{DAY, Keep, SETTINGS, former};
use crate::persist::folder::damage::salvage;
use crate::persist::folder::disk::Disk;
use crate::persist::folder::{Durability, Folder, FolderError, SNAPSHOT};
use crate::persist::{History, RecordError};
use crate::replica::LogBounds;
use crate::sim::SimulatedDisk;
use crate::sync::{Config, Link, Transport};
use crate::{
    Causal, Counter, Crdt, Delta, Dot, Lattice, LwwMap, LwwRegister, OrSet, Replica, ReplicaId, RwSet,
    Version, record,
};

record! {
    #[derive(Debug, PartialEq, Codec, Observe)]
    struct Board {
        title: LwwRegister<u8>,
        cards: LwwMap<u8, u8>,
        tags: RwSet<u8>,
        votes: Counter,
    }
}

struct Dice(u64);

impl Dice {
    fn below(&mut self, n: u64) -> u64 {
        self.0 = self.0.wrapping_mul(0x5851_F42D_4C95_7F2D).wrapping_add(0x1405_7B7E_F767_814F);
        (self.0 >> 33) % n
    }

    fn byte(&mut self, n: u8) -> u8 {
        u8::try_from(self.below(n.into())).unwrap()
    }
}

fn open(disk: &SimulatedDisk) -> Folder {
    Folder::on(Box::new(disk.clone()), Durability::Always).unwrap()
}

/// A replica in a folder that keeps its history, a peer that writes too, and the states that the
/// replica has had.
struct World {
    disk: SimulatedDisk,
    folder: Folder,
    board: Replica<Board>,
    peer: Replica<Board>,
    /// Each event that was ever made and not forgotten in a crash.
    all: Delta<Board>,
    /// The latest events of the board, which a crash can still lose.
    young: Delta<Board>,
    /// States that the history must have, with the time when they were stored.
    stored: Vec<(u64, Causal<Board>)>,
    /// Versions that the peer has had.
    versions: Vec<Version>,
    /// The states since the last one that was stored, if all events between came one by one.
    between: Vec<Causal<Board>>,
    /// True if a state was joined since, so that these are one step.
    has_joined: bool,
    settles: bool,
    is_damaged: bool,
    ids: u128,
    least: u64,
}

impl World {
    fn new(least: u64, settles: bool) -> Self {
        let disk = SimulatedDisk::default();
        disk.pass(DAY);
        let mut folder = open(&disk);
        folder.keep_history(Keep::Days(30)).unwrap();
        folder.least = least;
        let board = folder.recover_with_ids("board", || ReplicaId::from_u128(1)).unwrap();
        let peer = Replica::with_id(ReplicaId::from_u128(2));
        let [all, young] = [(); 2].map(|()| Delta::default());
        let (stored, versions, between) = (Vec::new(), Vec::new(), Vec::new());
        World {
            disk,
            folder,
            board,
            peer,
            all,
            young,
            stored,
            versions,
            between,
            has_joined: false,
            settles,
            is_damaged: false,
            ids: 10,
            least,
        }
    }

    fn write(&mut self, dice: &mut Dice) -> Delta<Board> {
        let (is_here, time) = (dice.below(2) == 0, dice.below(1_000));
        let replica = if is_here { &mut self.board } else { &mut self.peer };
        let written = replica.edit_at(time, |board| {
            for _ in 0..=dice.below(3) {
                let (key, value) = (dice.byte(6), dice.byte(9));
                match dice.below(7) {
                    0 => board.title.set(value),
                    1 => _ = board.cards.insert(key, value),
                    2 => _ = board.cards.remove(&key),
                    3 => _ = board.tags.insert(key),
                    4 => _ = board.tags.remove(key),
                    5 => board.votes.add(value.into()),
                    _ => board.votes.reset(),
                }
            }
        });
        let all = if is_here { &mut self.young } else { &mut self.all };
        all.join(written.delta.clone());
        if is_here {
            self.between.push(self.board.state().clone());
        }
        written.delta
    }

    /// Lets both exchange everything over links. If they lack much, they compare their facts.
    fn meet(&mut self) {
        let before = self.board.version().clone();
        let config = Config { transport: Transport::Ordered, ..Config::default() };
        let [mut there, mut back] = [7, 8].map(|session| Link::new(session, config.clone()));
        for now in (0..).step_by(1_000) {
            if self.board.version() == self.peer.version() {
                break;
            }
            assert!(now < 1_000_000, "they do not agree");
            self.store();
            while let Some(frame) = there.poll_frame(&mut self.board, now) {
                back.handle_frame(&mut self.peer, now, &frame).unwrap();
            }
            while let Some(frame) = back.poll_frame(&mut self.peer, now) {
                there.handle_frame(&mut self.board, now, &frame).unwrap();
            }
            self.between.clear();
        }
        // A link may have brought a whole state.
        self.has_joined |= *self.board.version() != before;
    }

    fn store(&mut self) {
        self.folder.store("board", &mut self.board).unwrap();
        self.between.push(self.board.state().clone());
        self.keep();
    }

    /// Records that everything was stored.
    fn keep(&mut self) {
        if core::mem::take(&mut self.has_joined) {
            self.between.drain(..self.between.len() - 1);
        }
        let now = self.disk.now();
        self.stored.extend(self.between.drain(..).map(|state| (now, state)));
        self.all.join(core::mem::take(&mut self.young));
    }

    fn start(&mut self, keeps: impl FnMut(usize) -> usize) {
        self.disk = self.disk.crash(keeps);
        (self.between, self.has_joined) = (Vec::new(), false);
        self.folder = open(&self.disk);
        self.folder.least = self.least;
        self.ids += 1_000;
        let ids = core::sync::atomic::AtomicU32::new(u32::try_from(self.ids).unwrap());
        let next =
            move || ReplicaId::from_u128(ids.fetch_add(1, core::sync::atomic::Ordering::Relaxed).into());
        self.board = self.folder.recover_with_ids("board", next).unwrap();
        self.young = self.young.only(self.board.version());
        self.all.join(core::mem::take(&mut self.young));
    }

    fn step(&mut self, dice: &mut Dice) {
        self.versions.push(self.peer.version().clone());
        match dice.below(40) {
            0 => self.start(|unsynced| usize::try_from(dice.below(unsynced as u64 + 1)).unwrap()),
            1 => {
                self.has_joined |= self.board.join_ref(self.peer.state());
            }
            2 => self.meet(),
            3 if self.settles => {
                // Both have everything, also after a crash, so all of it is stable.
                self.meet();
                self.store();
                let all = self.board.version().clone();
                assert!(self.peer.version() == &all);
                self.board.settle(&all);
                self.peer.settle(&all);
            }
            4 => {
                let board = core::mem::replace(&mut self.board, Replica::with_id(ReplicaId::from_u128(3)));
                self.store_other(board);
            }
            5..15 => self.store(),
            15..18 => self.disk.pass(dice.below(DAY)),
            _ => {
                let delta = self.write(dice);
                // If facts are settled, events must arrive after those that they depend on.
                let settles = self.settles;
                let missing = |all: &Delta<Board>, seen: &Version| {
                    if settles { all.without(seen) } else { delta.clone() }
                };
                if dice.below(2) == 0 {
                    let missing = missing(&self.all, self.board.version());
                    if self.board.apply(missing) {
                        self.between.push(self.board.state().clone());
                    }
                }
                if dice.below(2) == 0 {
                    // Only stored events are sent.
                    self.store();
                    let missing = missing(&self.all, self.peer.version());
                    self.peer.apply(missing);
                }
            }
        }
    }

    /// Releases the board, and recovers it.
    fn store_other(&mut self, board: Replica<Board>) {
        self.between.push(board.state().clone());
        self.folder.release("board", board).unwrap();
        self.board = self.folder.recover_with_ids("board", || ReplicaId::from_u128(1 << 80)).unwrap();
        self.keep();
    }

    /// Damages a file of the past, or a log. The next start continues with what is salvaged.
    fn damage(&mut self, dice: &mut Dice) {
        let disk = self.disk.crash(|unsynced| unsynced);
        let files = disk.list().unwrap().into_iter().map(|(name, _)| name);
        let files: Vec<String> = files.filter(|name| !name.ends_with(SNAPSHOT) && name != SETTINGS).collect();
        let name = &files[usize::try_from(dice.below(files.len() as u64)).unwrap()];
        disk.damage(name, |content| {
            let at = usize::try_from(dice.below(content.len() as u64 + 1)).unwrap();
            match content.get_mut(at) {
                Some(byte) if dice.below(2) == 0 => *byte ^= 1 << dice.below(8),
                _ => content.truncate(at),
            }
        });
        salvage(&mut disk.clone()).unwrap();
        (self.disk, self.is_damaged) = (disk, true);
        self.start(|unsynced| unsynced);
    }

    /// Checks that the history has each state of the last 30 days, and that each one equals its
    /// events when these are applied to an empty state. Returns the number of states found.
    fn check(&self, history: &History<Board>, seed: u64) -> usize {
        let now = self.disk.now();
        let (mut found, mut some, mut dice) = (0, Dice(seed), Dice(seed));
        for (time, state) in self.stored.iter().filter(|_| some.below(4) == 0) {
            let Some(then) = history.at(state.version()) else {
                assert!(
                    self.is_damaged || time + 30 * DAY < now,
                    "seed {seed}: the state of {time} is missing: {:?}",
                    state.version()
                );
                continue;
            };
            found += 1;
            if !self.may_lack_stable_events() {
                assert_eq!(*then, **state, "seed {seed}");
            }
            self.check_alone(&then, seed);
        }
        // Versions that the replica never had are there too, if their events came one by one.
        for version in self.versions.iter().step_by(4) {
            let mut other = Version::new();
            for (replica, _, last) in version.intervals() {
                // If facts are settled, only versions that a replica has had can be recovered.
                let last = if self.settles { last } else { last - dice.below(last.min(4)) };
                (1..=last).for_each(|counter| _ = other.insert(Dot::new(replica, counter).unwrap()));
            }
            if let Some(then) = history.at(&other) {
                assert_eq!(*then.version(), other);
                found += 1;
                self.check_alone(&then, seed);
            }
        }
        found
    }

    /// Returns true if a version may read differently once it is settled: a replica that has lost a stable
    /// removal can insert what that would have hidden.
    fn may_lack_stable_events(&self) -> bool {
        self.settles && self.is_damaged
    }

    fn check_alone(&self, then: &Causal<Board>, seed: u64) {
        if self.may_lack_stable_events() {
            return;
        }
        let mut alone = Causal::<Board>::default();
        alone.apply(self.all.only(then.version()));
        assert_eq!(**then, *alone, "seed {seed}");
        if then.horizon().is_empty() {
            assert_eq!(*then, alone, "seed {seed}");
        }
    }
}

#[test]
fn a_state_of_the_past_has_the_events_of_its_version_and_no_others() {
    // These histories take much longer than those of the other tests.
    let cases = std::env::var("REJOIN_CASES").ok().and_then(|cases| cases.parse().ok()).unwrap_or(200) / 10;
    let mut found = 0;
    // In seed 570 a crash loses the horizon, and a reconciliation brings it back.
    for seed in (0..cases).chain((cases <= 570).then_some(570)) {
        let mut dice = Dice(seed);
        let least = [100, 1_000, 1 << 20][usize::try_from(seed % 3).unwrap()];
        let mut world = World::new(least, seed % 2 == 0);
        if seed % 4 < 2 {
            let few = LogBounds { entries: 3, bytes: 1 << 20 };
            world.peer.keep_log(few);
        }
        for _ in 0..200 {
            world.step(&mut dice);
            if seed % 5 == 4 && dice.below(50) == 0 {
                world.damage(&mut dice);
            }
        }
        world.store();
        found += world.check(&world.folder.history("board").unwrap(), seed);
    }
    println!("{cases} histories, {found} states");
}

#[test]
fn a_reconciliation_is_forgotten_with_what_it_was_based_on() {
    let mut world = World::new(1 << 20, false);
    world.peer.keep_log(LogBounds { entries: 3, bytes: 1 << 20 });
    world.board.edit(|board| board.cards.extend([(1, 1), (2, 2)]));
    world.store();
    // The snapshot with which the history begins is written at this start.
    world.start(|_| 0);
    world.store();
    world.board.edit(|board| board.cards.remove(&1));
    world.store();
    let log = format!("{}.log", world.folder.last_log());
    world.start(|_| 0);
    world.peer.join_ref(world.board.state());
    (0..9).for_each(|n| drop(world.peer.edit(|board| board.tags.insert(n))));
    world.meet();
    world.store();
    world.disk.damage(&log, |content| *content.last_mut().unwrap() ^= 1);
    salvage(&mut world.disk).unwrap();
    world.start(|_| 0);
    assert!(!world.board.has(world.peer.version()), "it has lost the removal");
    world.board.join_ref(world.peer.state());
    assert_eq!(world.board.state(), world.peer.state());
}

type Books = OrSet<u32>;

/// Writes some numbers on each of some days, and returns the last version of each day.
fn write(disk: &SimulatedDisk, folder: &mut Folder, name: &str, days: u64) -> Vec<Version> {
    let mut books: Replica<Books> = folder.recover(name).unwrap();
    let versions = (0..days).map(|_| {
        for number in 0..20 {
            books.edit(|books| _ = !books.insert(number) && books.remove(&number));
            folder.store(name, &mut books).unwrap();
        }
        disk.pass(DAY);
        books.version().clone()
    });
    let versions = versions.collect();
    folder.release(name, books).unwrap();
    versions
}

fn started(keep: Keep) -> (SimulatedDisk, Folder) {
    let disk = SimulatedDisk::default();
    disk.pass(DAY);
    let mut folder = open(&disk);
    folder.least = 300;
    folder.keep_history(keep).unwrap();
    (disk, folder)
}

#[test]
fn files_are_removed_when_nobody_has_needed_them_for_so_many_days() {
    let (disk, mut folder) = started(Keep::Days(3));
    let versions = write(&disk, &mut folder, "books", 10);
    let history = folder.history::<Books>("books").unwrap();
    let found: Vec<bool> = versions.iter().map(|version| history.at(version).is_some()).collect();
    // One more may be there, until the next log begins.
    assert!(found[7..].iter().all(|found| *found) && !found[..5].contains(&true), "{found:?}");
    assert_eq!(history.version_at(DAY * 9 + 1_000), versions[8]);

    let kept =
        |disk: &SimulatedDisk| disk.list().unwrap().iter().filter(|(name, _)| former(name).is_some()).count();
    assert!(kept(&disk) > 0);
    folder.keep_history(Keep::Nothing).unwrap();
    assert_eq!(kept(&disk), 0);
    drop(folder);
    assert!(open(&disk).past.is_none());
}

#[test]
fn a_folder_remembers_to_keep_its_history() {
    let (disk, mut folder) = started(Keep::Everything);
    let mut versions = write(&disk, &mut folder, "books", 3);
    for _ in 0..3 {
        drop(folder);
        folder = open(&disk);
        folder.least = 300;
        versions.extend(write(&disk, &mut folder, "books", 3));
    }
    let history = folder.history::<Books>("books").unwrap();
    assert!(versions.iter().all(|version| history.at(version).is_some()));
}

#[test]
fn the_history_begins_with_the_first_write_after_it_was_turned_on() {
    let disk = SimulatedDisk::default();
    disk.pass(DAY);
    let mut folder = open(&disk);
    let before = write(&disk, &mut folder, "books", 2);
    folder.keep_history(Keep::Everything).unwrap();
    let after = write(&disk, &mut folder, "books", 2);
    let history = folder.history::<Books>("books").unwrap();
    assert!(before.iter().all(|version| history.at(version).is_none()));
    assert!(after.iter().all(|version| history.at(version).is_some()));
    assert_eq!(history.changes()[0].at, None, "nobody knows when the first state was written");
}

#[test]
fn a_deleted_replica_has_its_history_until_there_is_another_of_its_name() {
    let (disk, mut folder) = started(Keep::Everything);
    let old = write(&disk, &mut folder, "books", 3);
    folder.remove("books").unwrap();
    let has = |folder: &Folder, versions: &[Version]| {
        let history = folder.history::<Books>("books").unwrap();
        versions.iter().filter(|version| history.at(version).is_some()).count()
    };
    assert_eq!(has(&folder, &old), 3);
    drop(folder);
    let mut folder = open(&disk);
    assert_eq!(has(&folder, &old), 3);
    let new = write(&disk, &mut folder, "books", 3);
    assert_eq!((has(&folder, &old), has(&folder, &new)), (0, 3));
    assert_eq!(has(&folder, &[Version::new()]), 1);
}

#[test]
fn the_history_of_another_type_is_refused() {
    let (disk, mut folder) = started(Keep::Everything);
    write(&disk, &mut folder, "books", 1);
    let error = folder.history::<Counter>("books").unwrap_err();
    assert_matches!(error, FolderError::Record { error: RecordError::OtherType, .. });
    assert!(folder.history::<Counter>("nothing").unwrap().changes().is_empty());
}

#[test]
fn empty_logs_are_not_kept() {
    let (disk, mut folder) = started(Keep::Everything);
    folder.begin_log().unwrap();
    let files = disk.list().unwrap().len();
    (0..10).for_each(|_| folder.begin_log().unwrap());
    assert_eq!(disk.list().unwrap().len(), files);
}
