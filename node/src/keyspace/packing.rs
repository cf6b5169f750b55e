//! Small collections are [packed](Packed) into one string, as in Redis's listpacks.
//!
//! A request unpacks its keys, and walks such as `SCAN` and snapshots read copies. Packing a value after each
//! use would double the time of `HGET`. So there are two ways back:
//!
//! | the value | is packed |
//! |---|---|
//! | is new, is being merged, or memory is short | with the next batch |
//! | any other | by a sweep, once it has left the [`working_set`] |
//!
//! The writes of other nodes leave a value packed, unless they are frequent.

mod working_set;

use std::borrow::Cow;
use std::cell::{Cell, RefCell};

use rejoin::codec::{Pack, Packed};
use rejoin::kernel::{DotMap, Newtype};

use self::working_set::WorkingSet;
use super::Keyspace;
use super::entry::{Added, Blob, Entry, Field};
use super::expiry::deadline_of;
use super::summary::Form;
use crate::system::allocated;

/// The maximum bytes of the members of a packed value.
const MAX_BYTES: usize = 512;
/// The bytes that an increment counts as. A hot counter has thousands until they are settled.
const INCREMENT_BYTES: usize = 16;
/// The milliseconds for which a value is new. Clients often build one with several commands.
/// Each use in that time may pack it again, so it is short.
const NEW_FOR: u64 = 100;
/// The number of keys in a batch. Their paths in the tree are still in the processor's cache.
const BATCH: usize = if cfg!(test) { 1 } else { 64 };
/// The ticks for which a value stays unpacked after its use: five seconds.
const IDLE_TICKS: u8 = 50;
/// The number of writes of other nodes that unpack a value, and the ticks within which each must follow the last.
const HOT_WRITES: u8 = 4;
const HOT_TICKS: u8 = 10;
/// The ticks between two passes of the sweep.
const PAUSE_TICKS: u8 = 10;
/// The work of the sweep in a tick, and that for a collection that it packs or skips. Each key counts as 1 more.
const SWEEP_BUDGET: usize = 32_000;
const COLLECTION_COST: usize = 32;
const SKIPPED_COST: usize = 4;

#[derive(Default)]
pub(super) struct Packing {
    batch: RefCell<Vec<Blob>>,
    /// The allocated bytes from which on memory is short. A single script can get there.
    short_at: Option<u64>,
    /// True if a value was left to the sweep since the present pass has begun.
    is_due: Cell<bool>,
    /// The shard and the index of the next key, during a pass.
    next: Option<(usize, usize)>,
    /// The ticks until the next pass may begin.
    pause: u8,
    working_set: WorkingSet,
}

impl Pack for Entry {
    /// Returns true if the entry belongs in the index of deadlines.
    fn is_flagged(&self) -> bool {
        deadline_of(self.view()).is_some()
    }

    fn is_worth_packing(&self) -> bool {
        let view = self.view();
        if !view.is_small_collection() || view.kind().is_none() {
            return false;
        }
        let added = |added: Option<&Added>| added.map_or(0, Added::len) * INCREMENT_BYTES;
        let fields = |fields: &DotMap<Blob, Field>| {
            let text = |field: &Field| field.text.inner().values().map(|(_, text)| text.len()).sum::<usize>();
            fields.iter().map(|(name, field)| name.len() + text(field) + added(field.added.get())).sum()
        };
        // Concurrent values that readers do not see count too.
        let texts = self.text.get().into_iter().flat_map(|texts| texts.inner().values());
        let pages = view.pages().into_iter().flatten().flat_map(|(_, page)| page.inner().values());
        let sizes = [
            texts.map(|(_, text)| text.bytes.len()).sum::<usize>() + added(view.added()),
            pages.map(|(_, page)| page.size()).sum(),
            view.registers().map_or(0, |registers| registers.size()),
            view.set().into_iter().flat_map(|set| set.iter()).map(|member| member.len()).sum(),
            view.list().into_iter().flatten().map(|(position, item)| position.size() + item.size()).sum(),
            view.hash().map_or(0, fields),
            view.sorted().map_or(0, fields),
        ];
        sizes.iter().sum::<usize>() <= MAX_BYTES
    }
}

impl Keyspace {
    pub(crate) fn set_memory_short_at(&mut self, allocated: Option<u64>) {
        self.packing.short_at = allocated;
    }

    fn is_memory_short(&self) -> bool {
        self.packing.short_at.is_some_and(|bytes| allocated() >= bytes)
    }

    /// Returns what [`get`](Self::get) does, but a copy of a packed value while memory is short. Commands that visit
    /// many keys use it, since nothing is packed again before their end.
    pub(crate) fn peek(&self, key: &[u8]) -> Option<Cow<'_, Entry>> {
        self.look_up(key, |entry| {
            Some(self.unpack_or_copy(key, entry)).filter(|it| it.view().is_live(self.now))
        })
    }

    pub(super) fn unpack_or_copy<'a>(&self, key: &[u8], entry: &'a Packed<Entry>) -> Cow<'a, Entry> {
        if self.is_memory_short() { entry.peek() } else { Cow::Borrowed(self.unpack(key, entry)) }
    }

    /// Ends a command. A transaction, a script or a batch may have any number of them.
    #[inline]
    pub(crate) fn end_command(&mut self) {
        self.accesses.iter_mut().for_each(|accesses| accesses.end_command());
        self.pack_batch();
    }

    /// Returns the entry of a key. It stays unpacked for a while.
    #[inline]
    pub(super) fn unpack<'a>(&self, key: &[u8], entry: &'a Packed<Entry>) -> &'a Entry {
        if entry.is_packed() {
            self.pack_later(key, entry.get().view().began());
        } else if has_members(entry) && !self.packing.working_set.is_empty() {
            self.packing.working_set.touch(key);
        }
        entry.get()
    }

    /// Notes a write of another node, or a removal of members.
    pub(super) fn review_packing(&self, key: &[u8], form: Form) {
        match form {
            Form::Other => {}
            // The value may have shrunk. A new one is in the batch already.
            Form::Small => self.pack_later(key, 0),
            Form::Packed => {
                // Each further delta would decode and encode all of the value. A read unpacks it.
                if !self.packs_eagerly() && self.packing.working_set.count_use(key, HOT_TICKS) >= HOT_WRITES {
                    self.entry(self.of(key), key);
                }
            }
        }
    }

    fn packs_eagerly(&self) -> bool {
        self.is_memory_short() || self.is_merging()
    }

    /// Notes that a small collection, whose value began at a time, is unpacked.
    pub(super) fn pack_later(&self, key: &[u8], began: u64) {
        if self.now < began.saturating_add(NEW_FOR) || self.packs_eagerly() {
            let mut batch = self.packing.batch.borrow_mut();
            // A queue that is emptied and filled again is new each time.
            if batch.last().is_none_or(|last| **last != *key) {
                batch.push(key.into());
            }
        } else {
            self.packing.working_set.touch(key);
            self.packing.is_due.set(true);
        }
    }

    /// Packs the batch, if it is full.
    #[inline]
    pub(crate) fn pack_batch(&mut self) {
        if self.packing.batch.get_mut().len() >= BATCH {
            for key in self.packing.batch.replace(Vec::with_capacity(BATCH)) {
                self.all[self.sharding.of(&key)].pack(&key);
            }
        }
    }

    /// Continues the sweep, for some milliseconds of each tick. It is idle while no value waits for it.
    pub(crate) fn pack_some(&mut self) {
        if self.is_memory_short() {
            (self.packing.working_set, self.packing.pause) = Default::default();
        }
        let packing = &mut self.packing;
        packing.working_set.tick();
        packing.pause = packing.pause.saturating_sub(packing.next.is_none().into());
        if packing.next.is_none() && packing.pause == 0 && packing.is_due.take() {
            (packing.next, packing.pause) = (Some((0, 0)), PAUSE_TICKS);
        }
        let mut spent = 0;
        while let Some((shard, mut index)) = self.packing.next.filter(|_| spent < SWEEP_BUDGET) {
            let mut unpacked = Vec::new();
            for (key, entry) in self.all[shard].iter().skip(index) {
                (index, spent) = (index + 1, spent + 1);
                if !entry.is_packed() && has_members(entry) {
                    if self.packing.working_set.was_used_within(key, IDLE_TICKS) {
                        // A large value needs no further pass.
                        self.packing
                            .is_due
                            .update(|is_due| is_due || entry.get().view().is_small_collection());
                        spent += SKIPPED_COST;
                    } else {
                        unpacked.push(key.clone());
                        spent += COLLECTION_COST;
                    }
                }
                if spent >= SWEEP_BUDGET {
                    break;
                }
            }
            unpacked.iter().for_each(|key| self.all[shard].pack(key));
            let next = if index < self.all[shard].len() { (shard, index) } else { (shard + 1, 0) };
            self.packing.next = Some(next).filter(|(shard, _)| *shard < self.all.len());
        }
    }
}

fn has_members(entry: &Packed<Entry>) -> bool {
    entry.get().more.get().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::database::Database;
    use crate::keyspace::entry::{NEVER, StringValue};
    use crate::keyspace::sharding::Sharding;
    use crate::keyspace::types::list::End;
    use crate::keyspace::types::zset::Condition;

    fn packed(keys: &mut Keyspace) -> Vec<String> {
        keys.end_request();
        let all = keys.all.iter().flat_map(|shard| shard.iter()).filter(|(_, entry)| entry.is_packed());
        let mut names: Vec<String> = all.map(|(key, _)| String::from_utf8_lossy(key).into()).collect();
        names.sort();
        names
    }

    #[test]
    fn small_collections_are_packed_again_after_their_use() {
        let mut keys = Keyspace::new(Sharding::SIXTEEN);
        keys.set_fields(b"hash", &[[b"name", b"Alice"]]).unwrap();
        keys.push(b"list", End::Left, &[b"a", b"b"]).unwrap();
        keys.add_members(b"set", &[b"a"]).unwrap();
        keys.set_scores(b"zset", &[(1.5, b"a")], Condition::default()).unwrap();
        keys.set_string(b"string", StringValue::new(&b"a"[..], NEVER));
        keys.set_fields(b"long", &[[b"name", &[0; MAX_BYTES]]]).unwrap();
        keys.push(b"many", End::Left, &[&b"a"[..]; 17]).unwrap();
        let small = ["hash", "list", "set", "zset"];
        assert_eq!(packed(&mut keys), small);

        assert_eq!(keys.iter(Database::default(), keys.sharding.all()).count(), 7);
        assert_eq!(keys.score(b"zset", b"a").unwrap(), Some(1.5));
        assert_eq!(keys.increment_field(b"hash", b"age", 42).unwrap(), 42);
        assert_eq!(packed(&mut keys), small);

        keys.now += NEW_FOR;
        keys.pop(b"many", End::Left, 1).unwrap();
        keys.push(b"list", End::Left, &[&b"a"[..]; 15]).unwrap();
        assert!(
            keys.get(b"set").is_some() && keys.iter(Database::default(), keys.sharding.all()).count() == 7
        );
        assert!(keys.has(b"hash"));
        keys.set_memory_short_at(Some(0));
        assert!(keys.get(b"zset").is_some());
        assert_eq!(packed(&mut keys), ["hash", "zset"]);
        keys.pack_some();
        assert_eq!(packed(&mut keys), ["hash", "many", "set", "zset"]);

        keys.set_memory_short_at(None);
        keys.pop(b"list", End::Left, 1).unwrap();
        (0..IDLE_TICKS + PAUSE_TICKS).for_each(|_| keys.pack_some());
        assert_eq!(packed(&mut keys), ["hash", "list", "many", "set", "zset"]);
    }

    #[test]
    fn a_value_stays_unpacked_while_this_node_or_another_one_uses_it() {
        let [mut oslo, mut lima] = [(); 2].map(|()| Keyspace::new(Sharding::default()));
        [&mut oslo, &mut lima].into_iter().for_each(Keyspace::keep_logs);
        let write = |lima: &mut Keyspace, oslo: &mut Keyspace, key: &str| {
            lima.set_fields(key.as_bytes(), &[[b"name", b"Alice"]]).unwrap();
            let before = oslo.watch(0);
            oslo.all[0].apply(lima.all[0].since(&before).unwrap());
            oslo.merged(0, &before);
        };
        let all = ["idle", "rare", "read", "written"];
        all.iter().for_each(|key| write(&mut lima, &mut oslo, key));
        assert_eq!([&mut oslo, &mut lima].map(packed), [all; 2]);

        [oslo.now, lima.now] = [lima.now + NEW_FOR; 2];
        (1..HOT_WRITES).for_each(|_| write(&mut lima, &mut oslo, "written"));
        for tick in 0..3 * IDLE_TICKS {
            write(&mut lima, &mut oslo, "written");
            assert!(oslo.get(b"read").is_some());
            if tick % HOT_TICKS == 0 && tick > 0 {
                write(&mut lima, &mut oslo, "rare");
            }
            [&mut oslo, &mut lima].into_iter().for_each(Keyspace::pack_some);
            assert_eq!(packed(&mut oslo), ["idle", "rare"], "tick {tick}");
        }
        assert_eq!(packed(&mut lima), ["idle", "read"]);
        for keys in [&mut oslo, &mut lima] {
            (0..IDLE_TICKS + PAUSE_TICKS).for_each(|_| keys.pack_some());
            assert_eq!(packed(keys), all);
            assert!(!keys.packing.is_due.get());
        }
    }

    #[test]
    fn a_large_value_that_has_lost_is_not_packed() {
        let [mut oslo, mut lima] = [(); 2].map(|()| Keyspace::new(Sharding::SIXTEEN));
        oslo.set_fields(b"hash", &[[b"name", &[0; MAX_BYTES]]]).unwrap();
        lima.now = oslo.now + 1;
        lima.set_fields(b"hash", &[[b"name", b"Alice"]]).unwrap();
        let shard = lima.of(b"hash");
        lima.all[shard].join_ref(oslo.all[shard].state());
        assert_eq!(lima.field(b"hash", b"name").unwrap().unwrap().start(), &b"Alice"[..]);
        assert!(packed(&mut lima).is_empty());
    }
}
