//! Replicas that are stored as records. After any history, the records restore the replica.

use std::assert_matches;

use rejoin::persist::{Record, RecordError, Recovery};
use rejoin::replica::LogBounds;
use rejoin::sync::{Config, Group, Link};
use rejoin::{Codec, Counter, GCounter, LwwMap, Map, OrSet, Replica, ReplicaId, RwSet, record};

record! {
    #[derive(Clone, Debug, PartialEq, Codec)]
    struct Shop {
        books: OrSet<u8>,
        prices: LwwMap<u8, u16>,
        stock: Map<u8, Counter>,
        banned: RwSet<u8>,
    }
}

/// A replica with its disk.
struct Disk<D: rejoin::replica::Replicated> {
    replica: Replica<D>,
    records: Vec<Record>,
    /// The records that are being written.
    late: Vec<Record>,
}

fn ids(first: u128) -> impl Fn() -> ReplicaId + Send + Sync + 'static {
    let next = std::sync::atomic::AtomicU32::new(0);
    move || ReplicaId::from_u128(first + u128::from(next.fetch_add(1, std::sync::atomic::Ordering::Relaxed)))
}

impl<D: rejoin::replica::Replicated> Disk<D> {
    fn new(number: u128) -> Self {
        Disk {
            replica: Recovery::new().resume_with_ids(ids(number * 1_000)),
            records: Vec::new(),
            late: Vec::new(),
        }
    }

    /// Stores the changes, or the whole state.
    fn store(&mut self, whole: bool) {
        let record = if whole { Some(self.replica.save()) } else { self.replica.unstored() };
        let Some(record) = record else { return };
        self.replica.stored(record.mark);
        self.write(record);
        assert!(self.replica.unstored().is_none() && self.replica.is_stored());
    }

    /// Writes a record. Later records may have been written before it.
    fn write(&mut self, record: Record) {
        if self.records.iter().any(|other| other.is_whole && other.number > record.number) {
            return;
        }
        self.records.retain(|other| !record.is_whole || other.number > record.number);
        let at = self.records.partition_point(|other| other.number < record.number);
        self.records.insert(at, record);
    }

    /// Starts to write a record, or completes one, in any order. Then the replica is informed, or
    /// crashes before.
    fn store_slowly(&mut self, dice: &mut Dice) {
        if self.late.is_empty() || dice.below(2) == 0 {
            let record = if dice.below(5) == 0 { Some(self.replica.save()) } else { self.replica.unstored() };
            self.late.extend(record);
        } else {
            let at = dice.below(self.late.len() as u64);
            let record = self.late.swap_remove(usize::try_from(at).unwrap());
            if dice.below(4) > 0 {
                self.replica.stored(record.mark);
            }
            self.write(record);
        }
    }

    fn recover(&self) -> Recovery<D> {
        let mut recovery = Recovery::new();
        for record in &self.records {
            assert_eq!(recovery.replay(&record.bytes), Ok(true));
            assert_eq!(recovery.replay(&record.bytes), Ok(false), "a record that was read before");
            assert_eq!(recovery.number(), record.number);
        }
        recovery
    }
}

fn mix(n: u64) -> u64 {
    let n = (n ^ n >> 33).wrapping_mul(0xFF51_AFD7_ED55_8CCD);
    (n ^ n >> 33).wrapping_mul(0xC4CE_B9FE_1A85_EC53)
}

/// A generator of random numbers below a bound.
struct Dice(u64);

impl Dice {
    fn below(&mut self, n: u64) -> u64 {
        self.0 = mix(self.0.wrapping_add(0x9E37_79B9_7F4A_7C15));
        self.0 % n
    }

    fn byte(&mut self, n: u64) -> u8 {
        u8::try_from(self.below(n)).unwrap()
    }
}

fn write(shop: &mut Replica<Shop>, now: u64, dice: &mut Dice) {
    let (key, n) = (dice.byte(5), dice.byte(200));
    shop.edit_at(now, |shop| match dice.below(9) {
        0 | 1 => drop(shop.books.insert(key)),
        2 => drop(shop.books.remove(&key)),
        3 => drop(shop.prices.insert(key, n.into())),
        4 => drop(shop.prices.remove(&key)),
        5 => shop.stock.entry(key).add(n.into()),
        6 => drop(shop.stock.remove(&key)),
        7 => drop(shop.banned.insert(key)),
        _ => drop(shop.banned.remove(key)),
    });
}

fn talk<D: rejoin::replica::Replicated>(a: &mut Replica<D>, b: &mut Replica<D>, dice: &mut Dice, now: u64) {
    let session = |dice: &mut Dice| u32::try_from(dice.below(1 << 30)).unwrap() + 1;
    let mut links = [session(dice), session(dice)].map(|session| Link::new(session, Config::default()));
    let frames = dice.below(30);
    for at in 0..frames {
        let [near, far] = &mut links;
        if let Some(frame) = near.poll_frame(a, now + at * 50) {
            far.handle_frame(b, now + at * 50, &frame).unwrap();
        }
        if let Some(frame) = far.poll_frame(b, now + at * 50) {
            near.handle_frame(a, now + at * 50, &frame).unwrap();
        }
    }
}

/// Three replicas write, exchange messages, join, settle and crash. A crash loses what was not
/// stored, and no other replica has received that.
#[test]
fn records_bring_a_replica_back_after_any_history() {
    let mut crashes = 0;
    for seed in 0..300 {
        let mut dice = Dice(seed);
        let mut shops: Vec<Disk<Shop>> = (1..4).map(Disk::new).collect();
        for shop in &mut shops {
            // Some replicas have short logs, so that their links must compare states.
            let entries = if dice.below(2) == 0 { 2 } else { 1_000 };
            shop.replica.keep_log(LogBounds { entries, bytes: 1 << 20 });
        }
        for step in 0..120 {
            let (one, now) = (usize::try_from(dice.below(3)).unwrap(), step * 1_000);
            let other = (one + 1 + usize::try_from(dice.below(2)).unwrap()) % 3;
            match dice.below(20) {
                0..6 => write(&mut shops[one].replica, now, &mut dice),
                6..10 => shops[one].store(false),
                10 => shops[one].store(true),
                11..14 => {
                    let [a, b] = shops.get_disjoint_mut([one, other]).unwrap();
                    talk(&mut a.replica, &mut b.replica, &mut dice, now);
                }
                14..18 => shops[one].store_slowly(&mut dice),
                18 => {
                    // Like a state from a link, this one contains only stored events.
                    let state = shops[other].recover().state().clone();
                    shops[one].replica.join(state);
                }
                _ => {
                    let shop = &mut shops[one];
                    let (was_stored, id) = (shop.replica.is_stored(), shop.replica.id());
                    let again = shop.recover().resume_with_ids(ids(mix(seed << 8 | step).into()));
                    if was_stored {
                        assert_eq!(again.state(), shop.replica.state(), "seed {seed}, step {step}");
                        assert!(shop.records.is_empty() || again.id() == id);
                    }
                    shop.replica = again;
                    shop.late.clear();
                    crashes += 1;
                }
            }
        }
        // In the end all replicas are equal. No event of a lost write has another value elsewhere.
        for _ in 0..2 {
            for (a, b) in [(0, 1), (1, 2), (0, 2)] {
                shops.iter_mut().for_each(|shop| shop.store(false));
                let state = shops[a].replica.state().clone();
                shops[b].replica.join(state);
                let state = shops[b].replica.state().clone();
                shops[a].replica.join(state);
            }
        }
        assert_eq!(shops[0].replica.state(), shops[1].replica.state(), "seed {seed}");
        assert_eq!(shops[0].replica.state(), shops[2].replica.state(), "seed {seed}");
    }
    assert!(crashes > 1_000);
}

#[test]
fn settled_events_and_members_come_back() {
    let mut berlin: Disk<Group<Counter>> = Disk::new(1);
    berlin.replica = berlin.replica.found_group();
    for n in 0..10 {
        berlin.replica.edit_at(n, |shared| shared.data.add(1));
        berlin.store(false);
        assert!(berlin.replica.settle_stable());
        berlin.store(false);
        let again = berlin.recover().resume_with_ids(ids(7_000)).enter_group();
        assert!(again.is_member() && again.state() == berlin.replica.state());
        assert_eq!(again.state().encode(), berlin.replica.state().encode(), "including the settled events");
    }
}

#[test]
fn plain_lattices_are_stored_in_records_too() {
    let mut likes: Disk<GCounter> = Disk::new(1);
    for n in 1..9 {
        likes.replica.edit_at(n, |likes| likes.increment(n).unwrap());
        likes.store(n % 4 == 0);
    }
    assert_eq!(likes.recover().state(), likes.replica.state());
    assert_eq!(likes.records.len(), 1);
}

#[test]
fn records_that_do_not_fit_are_refused() {
    let mut shop: Disk<OrSet<u8>> = Disk::new(1);
    for n in 0..3 {
        shop.replica.edit_at(0, |set| set.insert(n));
        shop.store(false);
    }
    let mut recovery = Recovery::<OrSet<u8>>::new();
    assert_eq!(recovery.replay(&shop.records[0].bytes), Ok(true));
    assert_eq!(recovery.replay(&shop.records[2].bytes), Err(RecordError::Missing { number: 2 }));
    assert_eq!(recovery.state().len(), 1);
    assert_matches!(Recovery::<Counter>::new().replay(&shop.records[0].bytes), Err(RecordError::OtherType));
    let whole = shop.replica.save().bytes;
    assert_matches!(Recovery::<Counter>::new().replay(&whole), Err(RecordError::OtherType));
    for end in 0..whole.len() {
        assert!(Replica::<OrSet<u8>>::load(&whole[..end]).is_err(), "{end}");
    }
}

/// The size of a record determines how much a disk must write.
#[test]
fn a_small_write_takes_a_small_record() {
    let mut map: Disk<LwwMap<String, u32>> = Disk::new(1);
    let key = |n: u64| format!("key{n:08}");
    (0..100).for_each(|n| drop(map.replica.edit_at(1_700_000_000_000 + n, |map| map.insert(key(n), 7))));
    map.store(false);
    for n in 0..100 {
        map.replica.edit_at(1_700_000_100_000 + n * 7, |map| map.insert(key(n), 8));
        map.store(false);
        let len = map.records.last().unwrap().bytes.len();
        assert!(len <= 44, "{len} bytes");
    }
}

/// Returns a series with a record of each kind.
fn series() -> Disk<Group<Counter>> {
    let mut berlin: Disk<Group<Counter>> = Disk::new(1);
    let mut lyon = Replica::<Group<Counter>>::with_ids(rejoin::Causal::default(), ids(9_000)).enter_group();
    berlin.replica = berlin.replica.found_group();
    berlin.store(false);
    berlin.replica.admit(lyon.id()).unwrap();
    berlin.replica.edit_at(1_700_000_000_000, |shared| shared.data.add(7));
    berlin.store(false);
    let mut dice = Dice(1);
    (0..20).for_each(|at| talk(&mut berlin.replica, &mut lyon, &mut dice, at * 60_000));
    berlin.store(false);
    lyon.keep_log(LogBounds { entries: 0, bytes: 0 });
    lyon.edit_at(1_700_000_000_500, |shared| shared.data.add(5));
    lyon.edit_at(1_700_000_000_900, |shared| shared.data.add(6));
    (0..20).for_each(|at| talk(&mut berlin.replica, &mut lyon, &mut dice, at * 60_000));
    assert_eq!(berlin.replica.data.get(), 18);
    berlin.store(false);
    berlin.replica.settle_stable();
    berlin.store(false);
    berlin.replica.edit_at(1_700_000_001_000, |shared| shared.data.add(1));
    berlin.store(false);
    berlin
}

#[test]
#[cfg_attr(target_family = "wasm", ignore = "there are no files")]
fn records_have_the_bytes_of_their_golden_files() {
    let berlin = series();
    let mut recovery = Recovery::<Group<Counter>>::new();
    for record in &berlin.records {
        #[cfg(not(target_family = "wasm"))]
        crate::codec::golden::assert_file_has(&format!("records.{}", record.number), &record.bytes);
        recovery.replay(&record.bytes).unwrap();
    }
    assert_eq!(recovery.state(), berlin.replica.state());
}

/// Records have no checksum, so a changed one may be another valid record. A truncated one is never
/// valid.
#[test]
fn damaged_records_are_refused_or_read_without_a_panic() {
    let berlin = series();
    for at in 0..berlin.records.len() {
        let before = || {
            let mut recovery = Recovery::<Group<Counter>>::new();
            berlin.records[..at].iter().for_each(|record| assert!(recovery.replay(&record.bytes).unwrap()));
            recovery
        };
        let bytes = &berlin.records[at].bytes;
        for bit in 0..bytes.len() * 8 {
            let (mut changed, mut recovery) = (bytes.clone(), before());
            changed[bit / 8] ^= 1 << (bit % 8);
            let state = recovery.state().clone();
            if recovery.replay(&changed).is_err() {
                assert_eq!(recovery.state(), &state, "no part of it was applied");
            }
            let again = recovery.resume_with_ids(ids(5_000)).save();
            assert!(Recovery::<Group<Counter>>::new().replay(&again.bytes).is_ok());
        }
    }
}

/// Writes to a database take time. A record may be confirmed when later ones are already being
/// written.
#[test]
fn a_record_that_is_confirmed_late_leaves_no_event_with_two_values() {
    let mut shop: Replica<LwwMap<u8, u8>> = Recovery::new().resume_with_ids(ids(1_000));
    let mut table = std::collections::BTreeMap::new();
    let mut write = |shop: &mut Replica<LwwMap<u8, u8>>, n| {
        shop.edit_at(n, |map| map.insert(u8::try_from(n).unwrap(), 1));
        let record = shop.unstored().unwrap();
        table.insert(record.number, record.bytes);
        record.mark
    };
    let first = write(&mut shop, 1);
    write(&mut shop, 2);
    shop.stored(first);
    let third = write(&mut shop, 3);
    shop.stored(third);
    let mut recovery = Recovery::<LwwMap<u8, u8>>::new();
    table.values().for_each(|bytes| assert!(recovery.replay(bytes).unwrap()));
    assert_eq!(recovery.state(), shop.state());
}

/// A snapshot is written in the background, while new records are written.
#[test]
fn a_record_that_was_written_beside_a_snapshot_is_read_after_it() {
    let mut shop: Replica<OrSet<u8>> = Recovery::new().resume_with_ids(ids(1_000));
    shop.edit_at(1, |set| set.insert(1));
    let first = shop.unstored().unwrap();
    shop.stored(first.mark);
    shop.edit_at(2, |set| set.insert(2));
    let snapshot = shop.save();
    shop.edit_at(3, |set| set.insert(3));
    let second = shop.unstored().unwrap();
    shop.stored(second.mark);
    shop.stored(snapshot.mark);
    shop.edit_at(4, |set| set.insert(4));
    let third = shop.unstored().unwrap();
    for start in [&first, &snapshot] {
        let mut recovery = Recovery::<OrSet<u8>>::new();
        for record in [start, &second, &third] {
            recovery.replay(&record.bytes).unwrap();
        }
        assert_eq!(recovery.state(), shop.state());
    }
}

/// Otherwise the links of the fork would wait forever.
#[test]
fn an_empty_fork_can_be_stored() {
    let shop: Replica<OrSet<u8>> = Recovery::new().resume_with_ids(ids(1_000));
    let mut fork = shop.fork();
    let record = fork.unstored().expect("its id");
    fork.stored(record.mark);
    assert!(fork.is_stored() && Link::random(Config::default()).poll_frame(&mut fork, 0).is_some());
}

#[test]
fn a_mark_of_another_replica_changes_nothing() {
    let [mut books, mut visits] =
        [1_000, 2_000].map(|first| Recovery::<Counter>::new().resume_with_ids(ids(first)));
    books.edit_at(1, |books| books.add(1));
    visits.edit_at(1, |visits| visits.add(1));
    books.stored(visits.mark());
    assert!(!books.is_stored());
    books.stored(books.mark());
    assert!(books.is_stored());
}

#[test]
fn a_record_with_the_last_number_is_refused() {
    let mut shop = Replica::<Counter>::with_id(ReplicaId::from_u128(1));
    shop.edit_at(1, |count| count.add(1));
    let mut bytes = vec![0xFF; 9];
    bytes.push(1);
    bytes.extend_from_slice(&shop.save().bytes[1..]);
    assert_matches!(Replica::<Counter>::load(&bytes), Err(RecordError::Malformed(_)));
}

#[test]
fn a_recovered_replica_has_the_deltas_of_its_records_in_its_log() {
    let mut disk = Disk::<OrSet<u32>>::new(1);
    disk.replica.edit_at(0, |set| set.extend(0..1_000));
    disk.store(true);
    let mut peer = Replica::<OrSet<u32>>::with_ids(disk.replica.state().clone(), ids(9_000));
    // The record that is not confirmed is repeated by the next one.
    disk.replica.edit_at(1, |set| set.remove(&7));
    disk.records.extend(disk.replica.unstored());
    disk.replica.edit_at(2, |set| set.insert(1_000));
    disk.store(false);

    let mut recovery = Recovery::<OrSet<u32>>::new();
    disk.records.iter().for_each(|record| _ = recovery.replay(&record.bytes).unwrap());
    let mut again = recovery.resume();
    assert_eq!(again.log_len().0, 2);
    assert!(again.unstored().is_none(), "the log is stored");
    assert!(again.since(&rejoin::Version::new()).is_none(), "the snapshot has no deltas");
    peer.apply(again.since(peer.version()).unwrap());
    assert_eq!(peer.state(), again.state());

    again.keep_log(LogBounds { entries: 1, ..LogBounds::default() });
    assert_eq!(again.log_len().0, 1);
}

#[test]
fn a_replica_that_was_not_recovered_is_stored_whole_only_once() {
    let (mut set, mut recovery) = (Replica::<OrSet<u8>>::new(), Recovery::<OrSet<u8>>::new());
    for n in 0..10 {
        set.edit(|set| set.insert(n));
        let record = set.unstored().unwrap();
        assert_eq!(record.is_whole, n == 0);
        recovery.replay(&record.bytes).unwrap();
        set.stored(record.mark);
    }
    assert_eq!(recovery.resume().state(), set.state());
}
