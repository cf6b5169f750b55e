//! The keys of a node, which are sent and stored in [`slices`]. Linked nodes have them in one replica.
//! With JetStream they are in shards, each a replica of its own that can leave the memory.
//!
//! ```text
//! keys -> hash -> all[0], all[1], ..    one replica for each shard
//!                 cluster               the list of nodes, and the bounded counters
//! ```
//!
//! Only the operations in [`types`] write values. Each records its own [`events`], so all protocols
//! behave alike.

mod accesses;
mod blob;
pub(crate) mod changes;
pub(crate) mod coalescing;
pub(crate) mod database;
pub(crate) mod entry;
pub(crate) mod events;
mod eviction;
pub(crate) mod expiry;
mod foreign_increments;
pub(crate) mod indexing;
mod large_counters;
pub(crate) mod lazy_free;
pub(crate) mod members;
pub(crate) mod murmur;
#[cfg_attr(not(feature = "s3"), allow(dead_code, reason = "no other protocol writes objects"))]
pub(crate) mod objects;
mod packing;
mod purge;
pub(crate) mod ranks;
mod received;
mod rewrites;
mod scan;
pub(crate) mod sharding;
pub(crate) mod slices;
mod summary;
pub(crate) mod trim;
pub(crate) mod types;
mod unstored;

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use rejoin::causality::Dot;
use rejoin::codec::Packed;
use rejoin::kernel::DotMap;
use rejoin::kernel::Handle;
use rejoin::replica::LogBudget;
use rejoin::{EditError, OrSet, Replica, Version};
use smallvec::SmallVec;

use crate::config::Policy;
use crate::error::{Cause, Error};
use crate::keyspace::accesses::Accesses;
use crate::keyspace::changes::Changes;
use crate::keyspace::coalescing::Coalescing;
use crate::keyspace::database::Database;
use crate::keyspace::entry::{
    Blob, Entry, Field, Item, Keys, ListPosition, NEVER, View, begin, clear, delete, view,
};
use crate::keyspace::events::{Events, Stats};
use crate::keyspace::expiry::{Index, TOMBSTONE, deadline_of};
use crate::keyspace::foreign_increments::ForeignIncrements;
use crate::keyspace::indexing::{Indexed, MAX_FREED};
use crate::keyspace::large_counters::LargeCounters;
use crate::keyspace::lazy_free::{Deferral, Flush, Removal};
use crate::keyspace::objects::ChangedObjects;
use crate::keyspace::packing::Packing;
use crate::keyspace::rewrites::Rewrites;
use crate::keyspace::sharding::{CLUSTER, Roots, Sharding};
use crate::keyspace::slices::Merging;
use crate::keyspace::summary::Summary;
use crate::keyspace::trim::Trim;
use crate::system::{clock, free_aside};

#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Keyspace {
    sharding: Sharding,
    all: Vec<Replica<Keys>>,
    /// The list of nodes and the bounded counters, in the same form.
    cluster: Replica<Keys>,
    /// The replicas with writes that are not stored yet.
    unstored: Roots,
    /// Those of them that one request has written together with another one.
    coupled: BTreeSet<usize>,
    /// The shards with writes of this node since its last [published message](crate::cluster::messages).
    unannounced: Roots,
    /// True if something waits until the changes are on the disk.
    is_awaited: bool,
    /// The error of the disk, while it fails.
    disk_error: Option<Cause>,
    /// The number of times that a replica was written to. A request has written if it has grown.
    writes: u64,
    /// The replicas that are in memory. With JetStream, the others are empty here.
    loaded: Roots,
    /// The time of this iteration, in milliseconds since the Unix epoch.
    now: u64,
    /// The milliseconds by which that is behind the system clock. Only the time of the strong keys is.
    lag: i64,
    /// True if no other node writes concurrently. Then a write without effect needs no event.
    is_sequential: bool,
    /// True while the store has no other node.
    is_alone: bool,
    /// True while this node must not reset the increments of other writers.
    is_catching_up: bool,
    /// The budget that the logs of the shards share; `None` while there are no logs.
    logs: Option<LogBudget>,
    /// Keys that are being removed, and that readers no longer see.
    hidden: BTreeMap<Blob, Removal>,
    /// Keys with a new string, and with members of their former value that are being removed.
    overwritten: BTreeMap<Blob, Removal>,
    /// Keys from which some members are being removed.
    trims: BTreeMap<Blob, Trim>,
    /// The one of these keys that has had the last turn.
    last_removed: Blob,
    pace: CleanupPace,
    is_cleanup_paused: bool,
    /// The shards and databases whose keys are all being removed.
    flushes: BTreeMap<(usize, Database), Flush>,
    deferral: Deferral,
    /// The keys whose removal the present request has begun; `None` if it cannot wait for one.
    unfinished: Option<Vec<Blob>>,
    /// The [weight](View::removal_weight) of the keys that it has deleted.
    deleted_weight: usize,
    /// The shards that have events of an earlier run, and whose version no other node has reported
    /// yet.
    unconfirmed: Roots,
    /// The shards that are being opened for the first time. Their events are old, so clients get no notifications.
    muted: Roots,
    policy: Policy,
    /// The uses of keys, if the policy needs them.
    accesses: Option<Accesses>,
    large_counters: LargeCounters,
    events: Events,
    stats: Stats,
    last_lookup: Cell<Option<bool>>,
    /// True if the last write to a HyperLogLog has changed it.
    has_raised: bool,
    packing: Packing,
    foreign_increments: ForeignIncrements,
    changes: Changes,
    changed_objects: ChangedObjects,
    /// An index for each shard. Every change of an entry updates it.
    indexes: Vec<Index>,
    /// The shards whose [indexes are being built](indexing), each with the last key that was visited.
    unindexed: BTreeMap<usize, Blob>,
    /// The state of the work on slices; `None` if the node does not use them.
    merging: Option<Merging>,
    /// The shards to which the present request has written, with the positions of their logs before.
    written: SmallVec<(usize, u64), 2>,
    rewrites: BTreeMap<usize, Rewrites>,
    coalescing: Coalescing,
}

/// The additional work of eviction and of the purge in this iteration. With fixed steps, clients would outrun them.
#[derive(Clone, Copy, Default)]
pub(crate) struct CleanupPace {
    /// The events of clients' writes: about one for each key or member.
    pub(crate) written: usize,
    /// The number of keys and members that the purge should visit for them.
    pub(crate) to_purge: usize,
}

/// The part of a value that a write replaces.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Write {
    Part,
    Whole,
}

/// The reason why a write was rolled back.
enum Unwritten {
    Empty,
    Deferred,
}

impl Keyspace {
    /// Creates empty shards.
    pub(crate) fn new(sharding: Sharding) -> Self {
        Keyspace {
            sharding,
            all: sharding.all().map(|_| Replica::new()).collect(),
            cluster: Replica::new(),
            unstored: Roots::default(),
            coupled: BTreeSet::new(),
            unannounced: Roots::default(),
            is_awaited: false,
            disk_error: None,
            writes: 0,
            loaded: sharding.all().chain([CLUSTER]).collect(),
            now: clock(),
            lag: 0,
            is_sequential: false,
            is_alone: false,
            is_catching_up: false,
            logs: None,
            hidden: BTreeMap::new(),
            overwritten: BTreeMap::new(),
            trims: BTreeMap::new(),
            last_removed: Blob::EMPTY,
            pace: CleanupPace::default(),
            is_cleanup_paused: false,
            flushes: BTreeMap::new(),
            deferral: Deferral::Refused,
            unfinished: None,
            deleted_weight: 0,
            unconfirmed: Roots::default(),
            muted: Roots::default(),
            policy: Policy::default(),
            accesses: None,
            large_counters: LargeCounters::default(),
            events: Events::default(),
            stats: Stats::default(),
            last_lookup: Cell::default(),
            has_raised: false,
            packing: Packing::default(),
            foreign_increments: ForeignIncrements::default(),
            changes: Changes::default(),
            changed_objects: ChangedObjects::ALL,
            indexes: sharding.all().map(|_| Index::default()).collect(),
            unindexed: BTreeMap::new(),
            merging: None,
            written: SmallVec::new(),
            rewrites: BTreeMap::new(),
            coalescing: Coalescing::default(),
        }
    }

    /// Creates a keyspace whose shards are not in memory.
    pub(crate) fn unloaded(sharding: Sharding) -> Self {
        Keyspace { loaded: Roots::from_iter([CLUSTER]), ..Keyspace::new(sharding) }
    }

    /// Creates a keyspace to which no other node writes concurrently.
    pub(crate) fn sequential() -> Self {
        Keyspace { is_sequential: true, ..Keyspace::new(Sharding::default()) }
    }

    pub(crate) fn sharding(&self) -> Sharding {
        self.sharding
    }

    pub(crate) fn shards(&self) -> &[Replica<Keys>] {
        &self.all
    }

    pub(crate) fn cluster(&self) -> &Replica<Keys> {
        &self.cluster
    }

    /// Returns a shard, or the cluster's replica.
    pub(crate) fn replica(&self, root: usize) -> &Replica<Keys> {
        self.all.get(root).unwrap_or(&self.cluster)
    }

    /// Returns a replica for replication and storage. After a merge, call [`changed`](Self::changed) and
    /// [`merged`](Self::merged).
    pub(crate) fn replica_mut(&mut self, root: usize) -> &mut Replica<Keys> {
        self.all.get_mut(root).unwrap_or(&mut self.cluster)
    }

    pub(crate) fn loaded(&self) -> &Roots {
        &self.loaded
    }

    /// Returns the number of events of other writers in the replicas that are in memory.
    pub(crate) fn foreign_events(&self) -> u64 {
        let foreign = self
            .loaded
            .members()
            .iter()
            .map(|root| self.replica(*root))
            .flat_map(|replica| replica.version().intervals().filter(|(id, ..)| *id != replica.id()));
        foreign.fold(0, |sum, (_, first, last)| sum.wrapping_add(last - first + 1))
    }

    pub(crate) fn now(&self) -> u64 {
        self.now
    }

    pub(crate) fn set_now(&mut self, now: u64) {
        self.now = now;
    }

    pub(crate) fn set_alone(&mut self, is_alone: bool) {
        self.is_alone = is_alone;
    }

    pub(crate) fn lag(&self) -> i64 {
        self.lag
    }

    pub(crate) fn set_lag(&mut self, lag: i64) {
        self.lag = lag;
    }

    /// Returns the present time as clients name it.
    pub(crate) fn wall_clock(&self) -> u64 {
        self.now.saturating_add_signed(self.lag)
    }

    pub(crate) fn pace(&self) -> CleanupPace {
        self.pace
    }

    /// Lets removals and the purge skip this iteration, unless they have skipped the last one.
    pub(crate) fn pause_cleanup_if(&mut self, is_wanted: bool) {
        self.is_cleanup_paused = is_wanted && !self.is_cleanup_paused;
    }

    pub(crate) fn is_cleanup_paused(&self) -> bool {
        self.is_cleanup_paused
    }

    /// Ends the background work of an iteration.
    pub(crate) fn reset_pace(&mut self) {
        self.pace = CleanupPace::default();
        self.allow_search_step();
    }

    pub(crate) fn changes(&self) -> &Changes {
        &self.changes
    }

    pub(crate) fn changes_mut(&mut self) -> &mut Changes {
        &mut self.changes
    }

    /// Marks the shards that have events of earlier runs, until another node reports its version of
    /// them. The disk may have been reset to an earlier state, and only the other nodes know the
    /// events that are missing since. A write to a marked shard therefore begins with a new id.
    pub(crate) fn expect_nodes(&mut self) {
        let has_written = |shard: &Replica<Keys>| shard.version().last(shard.id()) > 0;
        let may_have_written =
            |shard: &usize| !self.loaded.contains(*shard) || has_written(&self.all[*shard]);
        self.unconfirmed = self.sharding.all().filter(may_have_written).collect();
    }

    /// Records that another node has reported its version of a shard.
    pub(crate) fn record_peer_version(&mut self, shard: usize) {
        self.unconfirmed.remove(shard);
    }

    /// Writes to the cluster's replica.
    pub(crate) fn edit_cluster<R>(
        &mut self,
        name: &[u8],
        write: impl FnOnce(&mut Handle<'_, Entry>) -> R,
    ) -> R {
        self.changed(CLUSTER);
        self.cluster.edit_at(self.now, |keys| write(&mut keys.entry(name.into()))).value
    }

    /// Returns a shard, to write to it.
    fn writer_of(&mut self, shard: usize) -> &mut Replica<Keys> {
        self.changed(shard);
        self.flush_for_large_write();
        // If the disk was reset, the next dots under the old id name other events already.
        if self.unconfirmed.remove(shard) {
            self.all[shard].renew_at_next_write();
        }
        if self.written.last().is_none_or(|(last, _)| *last != shard) {
            self.written.push((shard, self.all[shard].log_position()));
        }
        &mut self.all[shard]
    }

    /// Ends a request. Other nodes see all of its writes to a shard, or none.
    pub(crate) fn end_request(&mut self) {
        if !self.rewrites.is_empty() {
            self.compact_rewrites();
        }
        if self.written.len() > 1 {
            let shards = self.written.iter().map(|(shard, _)| *shard);
            self.coupled.extend(shards.filter(|shard| self.unstored.contains(*shard)));
        }
        while let Some((shard, position)) = self.written.pop() {
            self.unannounced.insert(shard);
            self.all[shard].combine_since(position);
            self.review_backlog(shard);
            self.measure_write();
        }
        self.flush_full_delta();
        self.end_command();
    }

    /// Returns this node's last write to each shard that it has written since the last call.
    pub(crate) fn take_last_writes(&mut self) -> Vec<(u16, Dot)> {
        let mut writes = Vec::new();
        while let Some(&shard) = self.unannounced.members().last() {
            self.unannounced.remove(shard);
            let (id, version) = (self.all[shard].id(), self.all[shard].version());
            writes.extend(Dot::new(id, version.last(id)).map(|dot| (shard as u16, dot)));
        }
        writes
    }

    /// Puts a replica into memory.
    pub(crate) fn load(&mut self, root: usize, replica: Replica<Keys>) {
        if root == CLUSTER { self.put(root, replica) } else { self.load_indexed(root, Indexed::new(replica)) }
    }

    fn put(&mut self, root: usize, mut replica: Replica<Keys>) {
        self.logs.iter().for_each(|budget| replica.share_log(budget));
        *self.replica_mut(root) = replica;
        self.invalidate_increments();
        self.use_slices_in(root);
        self.loaded.insert(root);
        if root == self.sharding.of_objects() {
            self.changed_objects = ChangedObjects::ALL;
        }
    }

    /// Takes a shard out of memory, once it is stored. Watches of its keys go on: the writes of other nodes end
    /// them when it is opened again.
    pub(crate) fn unload(&mut self, shard: usize) -> Replica<Keys> {
        let index = std::mem::take(&mut self.indexes[shard]);
        if index.len() > MAX_FREED {
            free_aside(index);
        }
        self.unindexed.remove(&shard);
        self.loaded.remove(shard);
        self.appended(shard);
        std::mem::replace(&mut self.all[shard], Replica::new())
    }

    /// Returns the shard of a key.
    pub(crate) fn of(&self, key: &[u8]) -> usize {
        self.sharding.of(key)
    }

    /// Returns the entry of a key, unless it has expired.
    pub(crate) fn get(&self, key: &[u8]) -> Option<&Entry> {
        self.look_up(key, |entry| Some(self.unpack(key, entry)).filter(|it| it.view().is_live(self.now)))
    }

    /// Returns the expiry of a key, or [`NEVER`]; `None` if there is no such key. A value without one stays packed.
    pub(crate) fn expires_at(&self, key: &[u8]) -> Option<u64> {
        self.look_up(key, |entry| {
            if entry.is_packed() && !entry.is_flagged() {
                return Some(NEVER);
            }
            let entry = self.unpack_or_copy(key, entry);
            let view = entry.view();
            view.kind().map(|_| view.expires_at()).filter(|at| *at > self.now)
        })
    }

    /// Reads an entry unless it is hidden, and records the use.
    fn look_up<'a, T>(&'a self, key: &[u8], read: impl FnOnce(&'a Packed<Entry>) -> Option<T>) -> Option<T> {
        debug_assert!(self.loaded.contains(self.of(key)), "the shard is closed");
        let found = self.find(self.of(key), key).and_then(read).filter(|_| !self.is_hidden(key));
        self.last_lookup.set(Some(found.is_some()));
        found.inspect(|_| self.record_use(key))
    }

    /// Returns an entry of a shard, whether it is visible or not.
    pub(crate) fn entry(&self, shard: usize, key: &[u8]) -> Option<&Entry> {
        self.find(shard, key).map(|entry| self.unpack(key, entry))
    }

    #[inline]
    fn find(&self, shard: usize, key: &[u8]) -> Option<&Packed<Entry>> {
        // Short keys are compared faster than slices.
        Blob::short(key).map_or_else(|| self.all[shard].get(key), |key| self.all[shard].get(&key))
    }

    fn record_use(&self, key: &[u8]) {
        self.accesses.iter().for_each(|accesses| accesses.touch(key));
    }

    /// Returns true if readers see an entry: it has not expired, and is not being removed.
    pub(crate) fn shows(&self, key: &[u8], entry: &Packed<Entry>) -> bool {
        // A packed entry has a value, and the index saves unpacking it.
        let is_live = if entry.is_packed() {
            self.indexes[self.of(key)].deadline(key).is_none_or(|deadline| deadline > self.now)
        } else {
            entry.get().view().is_live(self.now)
        };
        is_live && !self.is_hidden(key)
    }

    fn is_hidden(&self, key: &[u8]) -> bool {
        !self.hidden.is_empty() && self.hidden.contains_key(key) || self.is_flushed(key)
    }

    /// Returns a part of a key's value; `None` if there is no such key. Fails if the value has
    /// another type.
    fn part<'a, T>(
        &'a self,
        key: &[u8],
        part: impl FnOnce(View<'a>) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        self.get(key).map(|entry| part(entry.view()).ok_or(Error::WrongType)).transpose()
    }

    /// Returns the text or number of a key.
    pub(crate) fn text(&self, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>, Error> {
        self.part(key, View::read)
    }

    pub(crate) fn set(&self, key: &[u8]) -> Result<Option<&OrSet<Blob>>, Error> {
        self.part(key, View::set)
    }

    pub(crate) fn hash(&self, key: &[u8]) -> Result<Option<&DotMap<Blob, Field>>, Error> {
        self.part(key, View::hash)
    }

    pub(crate) fn list(&self, key: &[u8]) -> Result<Option<&DotMap<ListPosition, Item>>, Error> {
        self.part(key, View::list)
    }

    pub(crate) fn sorted(&self, key: &[u8]) -> Result<Option<&DotMap<Blob, Field>>, Error> {
        self.part(key, View::sorted)
    }

    pub(crate) fn has(&self, key: &[u8]) -> bool {
        self.expires_at(key).is_some()
    }

    /// Writes to a key. If it is invisible, the write finds it empty.
    fn write<R>(&mut self, key: &[u8], write: impl FnOnce(&mut Handle<'_, Entry>) -> R) -> R {
        self.edit(key, Write::Part, write)
    }

    /// Replaces a key by a new value.
    fn replace(&mut self, key: &[u8], write: impl FnOnce(&mut Handle<'_, Entry>)) {
        self.edit(key, Write::Whole, write);
    }

    fn edit<R>(&mut self, key: &[u8], kind: Write, write: impl FnOnce(&mut Handle<'_, Entry>) -> R) -> R {
        let (mut write, mut result) = (Some(write), None);
        self.transact(key, kind, &mut |entry| result = write.take().map(|write| write(entry)));
        result.expect("the write has run")
    }

    /// Calls `write` once. It is not generic, so the transaction is compiled once for all operations.
    fn transact(&mut self, key: &[u8], kind: Write, write: &mut dyn FnMut(&mut Handle<'_, Entry>)) {
        self.finish_merging(key);
        if !self.hidden.is_empty() {
            self.reveal(key);
        }
        let (shard, now) = (self.of(key), self.now);
        let was_absent = self.events.is_enabled(b'n') && !self.has(key);
        let is_hidden = !self.hidden.is_empty() && self.hidden.remove(key).is_some() || self.is_flushed(key);
        let may_defer = !is_hidden && !matches!(self.deferral, Deferral::Refused);
        let written = self.edit_shard(shard, |keys| {
            let entry = &mut keys.entry(key.into());
            let before = deadline_of(view(entry));
            let was_stream = view(entry).stream().is_some();
            let is_expired = before.is_some_and(|deadline| deadline <= now);
            let is_invisible = is_hidden || is_expired || view(entry).kind().is_none();
            let is_new = kind == Write::Whole || is_invisible;
            if may_defer && is_invisible && view(entry).is_large() {
                return Err(Unwritten::Deferred);
            }
            // Readers do not see what is left of the old value, so this write must not bring it
            // back.
            if is_new {
                clear(entry);
            }
            write(entry);
            match view(entry).kind() {
                // The write has created nothing. Clearing alone would be a purge without a round.
                None if is_expired && !is_hidden => return Err(Unwritten::Empty),
                Some(_) if is_new => begin(entry, now),
                _ => {}
            }
            let began = view(entry).is_small_collection().then(|| view(entry).began());
            let ends_stream = was_stream && (is_new || view(entry).stream().is_none());
            Ok((before, deadline_of(view(entry)), ends_stream, began))
        });
        let events = written.as_ref().map_or(0, |(_, events)| *events);
        self.pace.written += events;
        // A request that has changed nothing must not abort the transactions that watch the key.
        if events > 0 {
            self.record_write(key);
            self.changes.end_absence(key);
        }
        match written.map(|(value, _)| value) {
            Ok((before, after, ends_stream, began)) => {
                began.into_iter().for_each(|began| self.pack_later(key, began));
                if ends_stream {
                    self.signal_ready(key);
                }
                if before != after {
                    self.indexes[shard].set(key, after);
                }
                // The purge visits a key twice, and needs a margin to catch up. Any key may get an expiry later.
                self.pace.to_purge += 2 * (events + usize::from(after.is_some()));
                if !is_hidden && before.is_some_and(|deadline| deadline != TOMBSTONE && deadline <= now) {
                    self.notify_expired(key);
                }
                if was_absent && self.has(key) {
                    self.notify(b'n', "new", key);
                }
            }
            Err(EditError::Failed(Unwritten::Empty)) => {}
            Err(EditError::Failed(Unwritten::Deferred)) => self.defer(key, write),
            Err(_) => unreachable!("entries are flat, the time is in milliseconds, and there is no token"),
        }
    }

    fn record_write(&mut self, key: &[u8]) {
        self.record_use(key);
        self.changes.add(key);
        if !self.flushes.is_empty()
            && let Some(flush) = self.flushes.get_mut(&(self.sharding.of(key), Database::of(key)))
        {
            flush.written.insert(key.into());
        }
    }

    fn write_within(
        &mut self,
        key: &[u8],
        token: &Version,
        write: impl FnOnce(&mut Handle<'_, Entry>),
    ) -> Result<(), Error> {
        self.finish_merging(key);
        let shard = self.of(key);
        self.record_write(key);
        let now = self.now;
        let written = self.writer_of(shard).try_edit_at(now, |keys| {
            keys.replacing(token, |keys| write(&mut keys.entry(key.into())));
            Ok::<(), !>(())
        });
        self.index(shard, key);
        self.signal_ready(key);
        written.map(drop).map_err(|_| Error::Stale)
    }

    /// Removes a key. Returns true if a reader saw it.
    fn remove(&mut self, key: &[u8]) -> bool {
        let was_visible = self.has(key);
        // A key that looks expired may have been prolonged on another node.
        if was_visible {
            self.erase(key);
        } else {
            self.finish_removal(key);
        }
        was_visible
    }

    /// Removes a value, whether it is visible or not.
    fn erase(&mut self, key: &[u8]) {
        self.finish_merging(key);
        let shard = self.of(key);
        self.hidden.remove(key);
        self.changes.add(key);
        let erased = self.edit_shard(shard, |keys| {
            delete(&mut keys.entry(key.into()));
            Ok::<(), !>(())
        });
        erased.unwrap_or_else(|refused| panic!("{refused}"));
        self.index(shard, key);
        self.signal_ready(key);
    }

    /// Returns an entry, whether it is visible or not.
    fn view(&self, key: &[u8]) -> Option<View<'_>> {
        self.entry(self.of(key), key).map(Entry::view)
    }

    /// Returns a token of a key's value. It changes with each write to the key, also on other
    /// nodes.
    pub(crate) fn token(&self, key: &[u8]) -> Version {
        self.all[self.of(key)].token(|keys| keys.get(key))
    }

    /// Returns a part of that token which a version covers, or intersects, iff it does so with the whole.
    fn token_against(&self, key: &[u8], version: &Version) -> Version {
        let shard = &self.all[self.of(key)];
        shard.get(key).map_or_default(|entry| shard.token_against(entry, version))
    }

    /// Updates the index for a key. Returns its former deadline there.
    fn index(&mut self, shard: usize, key: &[u8]) -> Option<u64> {
        self.index_as(shard, key, self.find(shard, key).map_or_default(Summary::of))
    }

    fn index_as(&mut self, shard: usize, key: &[u8], summary: Summary) -> Option<u64> {
        debug_assert_eq!(summary.deadline, self.find(shard, key).and_then(expiry::deadline_in));
        self.review_packing(key, summary.form);
        self.indexes[shard].set(key, summary.deadline)
    }

    /// Builds the index of a shard anew.
    fn reindex(&mut self, shard: usize) {
        self.indexes[shard] = Index::of(&self.all[shard]);
        if shard == self.sharding.of_objects() {
            self.changed_objects = ChangedObjects::ALL;
        }
    }

    pub(crate) fn has_invisible(&self, shard: usize) -> bool {
        self.indexes[shard].has_invisible(self.now)
    }

    pub(crate) fn has_deadlines(&self) -> bool {
        self.indexes.iter().any(|index| index.len() > 0)
    }

    #[cfg(test)]
    pub(crate) fn assert_invariants(&self) {
        self.indexes.iter().zip(&self.all).for_each(|(index, keys)| index.assert_invariants(keys));
        assert_eq!(
            self.len(),
            Database::all().flat_map(|database| self.iter(database, self.sharding.all())).count()
        );
    }
}

/// A position in the keys: a shard, and the last key there that was visited.
pub(crate) type Position = (usize, Option<Blob>);

/// Returns the keys after `last`, or all.
pub(crate) fn after<'a, S>(
    keys: &'a DotMap<Blob, S>,
    last: Option<&Blob>,
) -> impl ExactSizeIterator<Item = (&'a Blob, &'a S)> + use<'a, S> {
    let first = last.map_or(Bound::Unbounded, |last| Bound::Excluded(&**last));
    keys.range::<[u8]>((first, Bound::Unbounded))
}

/// Returns a random key with its value. All are equally likely. `O(log n)`.
pub(crate) fn random<S>(keys: &DotMap<Blob, S>) -> Option<(&Blob, &S)> {
    keys.iter().nth(fastrand::usize(..keys.len().max(1)))
}

#[cfg(test)]
mod tests;
