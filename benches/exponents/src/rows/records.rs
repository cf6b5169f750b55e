//! Replicas in records and folders.

use rejoin::codec::{Pack, Packed, PackedMap};
use rejoin::kernel::DotMap;
use rejoin::persist::folder::{Durability, Folder, Keep};
use rejoin::persist::{History, Recovery};
use rejoin::replica::{LogBounds, LogBudget};
use rejoin::sync::{Config, Link, PeerName, Swarm};
use rejoin::{Causal, Counter, OrSet, Replica, record};

use super::{Row, id, row, times, writer};
use crate::cost::measured;

type Books = OrSet<u64>;

/// Returns a replica that was stored in as many records as there are numbers.
fn records(order: &[u64]) -> (Replica<Books>, Vec<Vec<u8>>) {
    let mut replica = Recovery::<Books>::new().resume_with_ids(|| id(0));
    let mut records = Vec::new();
    times(order, |n| {
        replica.edit_at(0, |set| set.insert(n));
        if let Some(record) = replica.unstored() {
            replica.stored(record.mark);
            records.push(record.bytes);
        }
    });
    (replica, records)
}

type Visits = DotMap<u64, Counter>;

/// Returns a replica with slices, and a key for each number that is in no log.
fn sliced(writer_id: u64, order: &[u64]) -> Replica<Visits> {
    let mut replica = writer::<Visits>(writer_id);
    replica.edit_at(0, |keys| order.iter().for_each(|n| keys.entry(*n).add(1)));
    replica.use_slices(2_000);
    replica
}

record! {
    #[derive(Debug, PartialEq, Codec)]
    struct Shelf {
        books: Books,
    }
}

impl Pack for Shelf {
    fn is_worth_packing(&self) -> bool {
        true
    }
}

/// Fills shelves with `place`, which returns the shelf of a book. Then packs and reads each.
fn pack(order: &[u64], place: fn(u64) -> u64) {
    let mut shelves = writer::<DotMap<u64, Packed<Shelf>>>(0);
    shelves.edit_at(0, |shelves| order.iter().for_each(|n| _ = shelves.entry(place(*n)).books.insert(*n)));
    let keys: Vec<u64> = shelves.iter().map(|(key, _)| *key).collect();
    times(&keys, |key| {
        shelves.pack(&key);
        let shelf = shelves.get(&key).expect("a shelf");
        assert!(shelf.is_packed() && !shelf.is_flagged() && shelf.clone() == *shelf);
        (format!("{shelf:?}"), shelf.peek().books.len(), shelf.get().books.len())
    });
}

/// Writes, reads and removes the entries of a log in some order.
fn pack_log(order: &[u64]) {
    let mut log = writer::<PackedMap<u64, Shelf>>(0);
    times(order, |n| log.edit_at(0, |log| log.entry(n).books.insert(n)));
    times(order, |n| {
        let shelf = log.get(&n).expect("a shelf");
        (shelf.is_packed(), shelf.peek().books.len(), format!("{shelf:?}"))
    });
    times(order, |n| (log.range(n..).next().is_some(), log.partition_point(|key| *key < n)));
    measured(|| {
        (log.state().clone() == *log.state(), format!("{:?}", log.state()), log.len(), log.is_empty())
    });
    times(order, |n| log.edit_at(0, |log| log.remove(&n)));
}

const PACKED: &str = "Replica::pack, Packed::get peek is_packed is_flagged clone eq fmt";

pub const ROWS: &[Row] = &[
    row(PACKED, "n small values", |order| pack(order, |n| n)),
    row(PACKED, "a value with n members", |order| pack(order, |_| 0)),
    row(
        "PackedMap::len is_empty get range partition_point clone eq fmt, Edit<PackedMap>::entry remove, PackedValue::peek is_packed clone fmt",
        "n small values",
        pack_log,
    ),
    row(
        "Replica::unstored stored, Recovery::new trusting replay number state resume resume_with_ids renew renew_with_ids fmt",
        "n records",
        |order| {
            let (_, records) = records(order);
            let replay = || {
                let mut recovery = Recovery::<Books>::new();
                records.iter().for_each(|record| drop(recovery.replay(record).expect("a record")));
                assert_eq!((recovery.number(), recovery.state().len()), (order.len() as u64, order.len()));
                recovery
            };
            measured(|| (replay().resume(), replay().renew(), replay().renew_with_ids(|| id(1))));
            measured(|| format!("{:?}", replay()));
        },
    ),
    row(
        "History::new add at version_at changes change_with ids state blame replay fmt",
        "n records",
        |order| {
            let (replica, records) = records(order);
            let mut history = History::<Books>::new();
            measured(|| {
                for (record, time) in records.into_iter().zip(0..) {
                    history.add(record, Some(time)).expect("a record");
                }
            });
            let half = history.version_at(order.len() as u64 / 2);
            measured(|| history.at(&half).expect("it was the version then"));
            measured(|| history.blame(|books| Some(books)).len());
            let mut changes = 0;
            measured(|| history.replay(|_, _, _| changes += 1));
            let of_last = |dot| history.change_with(dot).and_then(|change| change.at);
            measured(|| replica.version().dots().map(of_last).max());
            let has_all = history.changes().len() == changes && history.ids().len() == 1;
            assert!(has_all && history.state() == replica.state() && !format!("{history:?}").is_empty());
        },
    ),
    row(
        "Replica::use_slices snapshot next_slice log_position begin_log_copy continue_log_copy combine_since compact_since, LogCopy::is_done into_deltas, Snapshot::is_done, Causal::from_slices",
        "n keys, each replaced during the snapshot",
        |order| {
            let mut replica = sliced(0, order);
            replica.keep_log(LogBounds::default());
            let (mut snapshot, mut slices) = (replica.snapshot().expect("it is idle"), Vec::new());
            let (start, seen) = (replica.log_position(), replica.version().clone());
            times(order, |n| {
                replica.edit_at(0, |keys| keys.entry(n).reset());
                slices.extend((n % 8 == 0).then(|| replica.next_slice(&mut snapshot)).flatten());
            });
            measured(|| {
                let mut copy = replica.begin_log_copy(&seen, 0).expect("the log has them");
                while !copy.is_done() && replica.continue_log_copy(&mut copy, 1 << 12) {}
                copy.into_deltas(8).count()
            });
            measured(|| {
                (
                    replica.combine_since(start),
                    replica.compact_since(start),
                    slices.extend(std::iter::from_fn(|| replica.next_slice(&mut snapshot))),
                )
            });
            let state = measured(|| Causal::<Visits>::from_slices(&slices).expect("a snapshot"));
            assert!(snapshot.is_done() && state.len() == order.len());
        },
    ),
    row(
        "Replica::begin_join join_slice, PendingJoin::version is_over",
        "n keys, to a replica with others",
        |order| {
            let [mut sender, mut receiver] = [sliced(0, order), sliced(1, &order[..order.len() / 2])];
            let (mut snapshot, mut join) =
                sender.snapshot().zip(receiver.begin_join()).expect("both are idle");
            measured(|| {
                while let Some(slice) = sender.next_slice(&mut snapshot) {
                    receiver.join_slice(&mut join, &slice).expect("a slice");
                }
                while receiver.has_work() {
                    receiver.work(0);
                }
            });
            assert!(
                join.is_over() && join.version() == Some(sender.version()) && receiver.len() == order.len()
            );
        },
    ),
    row(
        "Replica::work has_work is_merging is_merged merge_key take_merged_keys is_backlogged transfers sender_lacks \
         stage_in_memory summarize_merged_keys, Link::is_deferring resume",
        "n keys, to a peer with others",
        |order| {
            let mut replicas = [sliced(0, order), sliced(1, &order[..order.len() / 2])];
            let mut links = [1, 2]
                .map(|n| Link::new(n, Config::default()).authenticated_as(PeerName::from_u128(n.into())));
            let (mut now, mut merged, mut is_compared) = (0, 0, false);
            replicas[1].stage_in_memory(true);
            replicas[1].summarize_merged_keys(|_| Some(0));
            measured(|| {
                while merged < order.len() {
                    for at in 0..2 {
                        now += 1;
                        replicas[at].work(now);
                        if links[at].is_deferring() {
                            links[at].resume(&mut replicas[at], now).expect("a delta");
                        }
                        while let Some(frame) = links[at].poll_frame(&mut replicas[at], now) {
                            links[1 - at].handle_frame(&mut replicas[1 - at], now, &frame).expect("a frame");
                        }
                    }
                    let (peer, key) = (&mut replicas[1], order[merged]);
                    assert!(!peer.is_backlogged() && peer.transfers().count() <= 2);
                    assert!(
                        peer.merge_key(&key) == peer.is_merged(&key)
                            && (!peer.is_merging() || peer.has_work())
                    );
                    merged += peer.take_merged_keys().len();
                    is_compared |= peer.sender_lacks(&order[0]).is_some();
                }
            });
            assert!(is_compared);
        },
    ),
    row("Replica::save load mark", "n members", |order| {
        let (mut replica, _) = records(order);
        measured(|| (Replica::<Books>::load(&replica.save().bytes).expect("a record"), replica.mark()));
    }),
    row("Replica::share_log, LogBudget::new used", "n replicas", |order| {
        let budget = LogBudget::new(order.len() * 8);
        let mut replicas: Vec<_> = order.iter().map(|n| writer::<Books>(*n)).collect();
        measured(|| {
            for replica in &mut replicas {
                replica.share_log(&budget);
                replica.edit_at(0, |set| set.insert(1));
            }
            budget.used()
        });
    }),
    row(
        "Folder::open open_with open_slot recover recover_with_ids append sync store compact release remove renew_ids roots \
         verify salvage on_progress on_snapshot set_min_log_bytes check close keep_history history read_history is_saving \
         due_snapshots repair compact_some begin_recovery recover_some set_log_bounds expect_slices fmt, PartialRecovery::fmt",
        "n writes",
        |order| {
            let path = std::env::temp_dir().join(format!("rejoin-exponents-{}", std::process::id()));
            // Nothing is timed, so there is no reason to wait for the disk n times.
            let mut folder = Folder::open_with(&path, Durability::OnClose).expect("a folder");
            let mut books = folder.recover_with_ids::<Books>("books", || id(0)).expect("a replica");
            times(order, |n| {
                books.edit_at(0, |set| set.insert(n));
                let mark = folder.append("books", &mut books).expect("room");
                books.stored(mark);
            });
            measured(|| {
                folder.sync().expect("a disk");
                folder.store("books", &mut books).expect("a disk");
                assert!(!folder.is_saving() && folder.repair("books", &mut books).expect("a disk"));
                assert_eq!(folder.due_snapshots().count(), 0);
                folder.close().expect("a disk");
                let mut folder = Folder::open(&path).expect("a folder");
                folder.on_progress(|_| ());
                folder.on_snapshot(|_, _| ());
                folder.set_min_log_bytes(4 << 20);
                folder.set_log_bounds(LogBounds::default());
                folder.expect_slices().expect("a disk");
                folder.verify().expect("a folder");
                folder.renew_ids().expect("a disk");
                folder.keep_history(Keep::Everything).expect("a disk");
                let mut books = folder.recover::<Books>("books").expect("a replica");
                assert!(folder.compact_some("books", &mut books).expect("a disk"));
                folder.release("books", books).expect("a disk");
                let partial = folder.begin_recovery::<Books>("books").expect("a replica");
                assert!(!format!("{partial:?}").is_empty() && folder.recover_some(partial).is_ok());
                assert_eq!((folder.roots().count(), format!("{folder:?}").is_empty()), (1, false));
                let changes = folder.history::<Books>("books").expect("a history").changes().len();
                folder.remove("books").expect("a disk");
                folder.close().expect("a disk");
                drop(Folder::read_history::<Books>(&path, "books"));
                assert_eq!(changes, 1);
                drop(Folder::open_slot(path.join("slots")).expect("a slot"));
                drop(Folder::salvage(&path));
                Folder::check(&path).expect("a folder")
            });
            std::fs::remove_dir_all(&path).expect("a folder");
        },
    ),
    row("Folder::append_batch", "n writes to each of two replicas", |order| {
        let path = std::env::temp_dir().join(format!("rejoin-exponents-{}", std::process::id()));
        let mut folder = Folder::open_with(&path, Durability::OnClose).expect("a folder");
        let [mut stock, mut sold] = [("stock", 0), ("sold", 1)]
            .map(|(name, n)| folder.recover_with_ids::<Books>(name, move || id(n)).expect("a replica"));
        times(order, |n| {
            stock.edit_at(0, |set| set.insert(n));
            sold.edit_at(0, |set| set.insert(n));
            let marks = folder.append_batch(&mut [("stock", &mut stock), ("sold", &mut sold)]).expect("room");
            [&mut stock, &mut sold]
                .into_iter()
                .zip(marks)
                .for_each(|(replica, mark)| _ = replica.stored(mark));
        });
        folder.close().expect("a disk");
        std::fs::remove_dir_all(&path).expect("a folder");
    }),
    row("Link::outdated, Swarm::outdated", "n links", |order| {
        let mut swarm = Swarm::<Books, u64>::new(1, Config::default());
        order.iter().for_each(|n| swarm.keep(*n));
        let link = Link::<Books>::new(1, Config::default());
        measured(|| (link.outdated().is_some(), swarm.outdated().count()));
    }),
];
