//! The state of the event loop: everything that requests read and write. Only one thread has access
//! to it, so nothing here is locked.
//!
//! ```text
//! request     the pipeline that the requests of all protocols pass
//! waits       the clients that wait, and the events that wake them
//! shards      shards that are loaded from JetStream when a request needs them
//! blocking    clients that wait for members of a key
//! lazy_free   large removals
//! pubsub      channels, keyspace notifications and monitors
//! budget      the memory that requests may take, and the fragmentation that a full node tolerates
//! eviction    the keys that a cache removes to stay within the budget of its heap
//! slowlog     slow requests
//! strong      the strong keyspace, which has a `Db` of its own
//! proposal    its requests to the leader, and the entries of its log
//! handle      the way by which other threads reach the event loop, through its inbox
//! ```
//!
//! An iteration sets the time, executes requests and frames, and then calls [`tick`](Db::tick) if one is
//! due, [`resume`](Db::resume), [`commit`](Db::commit) and [`replicate`](Db::replicate).

pub(crate) mod blocking;
pub(crate) mod budget;
mod eviction;
mod fragmentation;
pub(crate) mod handle;
mod heap;
pub(crate) mod inbox;
mod lazy_free;
pub(crate) mod proposal;
pub(crate) mod pubsub;
pub(crate) mod request;
mod shards;
#[cfg(test)]
mod simulation;
mod slowlog;
pub(crate) mod strong;
pub(crate) mod waits;
mod watchers;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use rejoin::persist::folder::FolderError;
use tokio::sync::Notify;
use tracing::{error, info, warn};

use self::blocking::Blocking;
use self::budget::Memory;
use self::pubsub::PubSub;
use self::slowlog::SlowLog;
use self::strong::{Role, Strong};
use self::waits::{Waits, Wake};
use crate::cluster::escrow::Stock;
use crate::cluster::replication::Outbox;
use crate::cluster::{Cluster, Event, Mode, Settings, Streams};
use crate::config::Consistency;
use crate::error::{Cause, Error};
use crate::jetstream::ShardCache;
use crate::keyspace::Keyspace;
use crate::storage::disk::Disk;

pub(crate) struct Db {
    role: Role,
    pub(crate) keys: Keyspace,
    disk: Disk,
    pub(crate) cluster: Cluster,
    /// The state of the shards in JetStream, if the node uses it.
    pub(crate) cache: Option<ShardCache>,
    pub(crate) pubsub: PubSub,
    blocking: Blocking,
    waits: Waits,
    pub(crate) memory: Memory,
    pub(crate) stats: Stats,
    pub(crate) node: Node,
    /// True while the node finishes the requests that it has begun, and refuses others.
    pub(crate) is_stopping: bool,
}

/// The settings of a node that concern its clients.
#[derive(Clone, Default)]
pub(crate) struct Node {
    pub(crate) port: u16,
    pub(crate) redis: Option<u16>,
    pub(crate) strong: Option<u16>,
    pub(crate) password: Option<String>,
    /// The time after which a script is stopped; `None` if scripts are turned off.
    pub(crate) script_timeout: Option<Duration>,
    /// True if it connects to all members, and not only to those in its options.
    pub(crate) discovers: bool,
    /// The level of the clients that choose none.
    pub(crate) consistency: Consistency,
    /// The time of the start, in milliseconds since the Unix epoch.
    pub(crate) begun: u64,
    /// The limit for the memory of the process, in bytes, or 0. The eventual keys set it, and the strong ones follow.
    pub(crate) memory_limit: Arc<AtomicU64>,
    /// Asks the process to stop, as a signal does.
    pub(crate) shutdown: Arc<Notify>,
    pub(crate) attempt_due: Arc<Notify>,
}

#[derive(Default)]
pub(crate) struct Stats {
    pub(crate) commands: u64,
    pub(crate) connections: u64,
    pub(crate) slow: SlowLog,
}

impl Db {
    /// Starts a node on its recovered data. Its time begins with that of `keys`.
    pub(crate) fn new(
        disk: Disk,
        mut keys: Keyspace,
        cache: Option<ShardCache>,
        settings: Settings,
        node: Node,
    ) -> Self {
        let mode = match &cache {
            None => Mode::Links,
            Some(cache) if cache.holds_all => Mode::Both,
            Some(_) => Mode::JetStream,
        };
        keys.use_slices();
        if mode != Mode::Links {
            keys.use_jetstream();
        }
        let mut cluster = Cluster::new(&keys, settings, mode);
        cluster.begin_catching_up(&mut keys);
        let (pubsub, blocking, waits, memory, stats) = Default::default();
        let mut db = Db {
            role: Role::Eventual,
            keys,
            disk,
            cluster,
            cache,
            pubsub,
            blocking,
            waits,
            memory,
            stats,
            node,
            is_stopping: false,
        };
        db.handle_events();
        db
    }

    /// Starts a node without a disk.
    #[cfg(test)]
    pub(crate) fn in_memory(keys: Keyspace, settings: Settings) -> Self {
        let node = Node { script_timeout: Some(Duration::from_secs(60)), ..Node::default() };
        Db::new(Disk::none(), keys, None, settings, node)
    }

    /// Sets the time, between two requests. So a key does not expire between two commands of a transaction.
    pub(crate) fn set_time(&mut self, uptime: u64, system_clock: u64) {
        if self.is_strong() {
            // These keys have the time of their log.
            self.cluster.set_uptime(uptime);
        } else {
            self.cluster.set_time(&mut self.keys, uptime, system_clock);
        }
    }

    /// Handles a pause of the event loop. The milliseconds for which it was `suspended`, as by `SIGSTOP`, count for no
    /// timeout: the answers of other nodes may be unread.
    pub(crate) fn handle_pause(&mut self, millis: u64, suspended: u64) {
        if self.is_strong() {
            self.postpone_strong(suspended);
        } else {
            warn!(millis, "the event loop was paused");
            self.cluster.handle_pause(&self.keys, suspended);
        }
    }

    /// Does the periodic work. `system_clock` was read between two monotonic times.
    pub(crate) fn tick(&mut self, system_clock: u64, [before, after]: [u64; 2]) {
        self.cancel_abandoned();
        self.load_shards(true);
        self.cluster.set_uptime(after);
        if self.is_strong() {
            self.tick_strong();
        } else {
            let streams = self.cache.as_ref().map(|cache| cache as &dyn Streams);
            self.cluster.tick(&mut self.keys, streams, system_clock, before);
            if self.cluster.has_due_attempts() {
                self.node.attempt_due.notify_one();
            }
        }
        let now = self.keys.now();
        self.keys.changes_mut().set_memory_limit(self.memory.limit());
        self.keys.changes_mut().rest(now, self.pubsub.watchers.prune());
        self.check_memory();
        if !self.is_strong() {
            self.keys.bound_buffers(self.memory.limit(), self.memory.heap.largest_write);
        }
        if self.is_lazy() {
            self.keys.bound_lazy_logs(self.memory.limit());
        }
        self.keys.work(after, true);
        self.keys.pack_some();
        self.keys.signal_postponed();
        self.waits.wake_held();
        self.waits.wake_behind();
    }

    /// Continues the work that earlier iterations have begun. It comes after the new requests, and its
    /// writes are stored with theirs.
    pub(crate) fn resume(&mut self) {
        // Eviction and removals measure the log.
        self.keys.flush_log();
        self.load_shards(false);
        self.keys.set_has_message_backlog(self.pubsub.backlog > 0);
        self.keys.set_alone(self.cluster.is_alone(&self.keys));
        self.keys.set_memory_short_at(self.memory.half_full_at());
        self.keys.work(self.cluster.uptime(), false);
        // Removals add to the backlog of a transfer or a backup. They would take all room from the waiting writers.
        self.keys.pause_cleanup_if(self.waits.has_writers() && !self.keys.is_backlogged());
        self.cluster.resume(&mut self.keys);
        if !self.keys.is_cleanup_paused() {
            self.free_some();
        }
        self.evict();
        self.keys.reset_pace();
        self.waits.wake_unready(&mut self.keys);
        if !self.keys.is_backlogged() {
            self.waits.wake_writers();
        }
        self.handle_events();
    }

    /// Stores the writes of this iteration with one fsync (group commit). Afterwards
    /// [`Keyspace::disk_error`] says whether they may be confirmed.
    pub(crate) fn commit(&mut self) {
        self.keys.end_request();
        self.keys.flush_log();
        // The shard of a change may be stored and closed already.
        self.pubsub.watchers.wake(self.keys.changes_mut());
        self.wake_caught_up();
        self.cache.iter_mut().for_each(|cache| cache.wake(&self.keys));
        let (now, has_failed) = (self.cluster.uptime(), self.keys.disk_error().is_some());
        let stored = match has_failed.then(|| self.disk.repair(&mut self.keys, now)) {
            Some(Ok(false)) => return,
            Some(Err(error)) => Err(error),
            Some(Ok(true)) | None => self.disk.store(&mut self.keys, now),
        };
        match (self.keys.disk_error(), &stored) {
            (None, Err(error)) => error!("writes are refused: {error}"),
            (Some(_), Ok(())) => info!("the disk works again, and writes are accepted"),
            _ => {}
        }
        self.keys.set_disk_error(stored.err().map(Cause::new));
    }

    /// Lets the commit of this iteration fsync all writes. Returns false if the node has no disk.
    pub(crate) fn request_sync(&mut self) -> bool {
        self.is_strong() || self.disk.request_sync()
    }

    /// Returns true if everything is on the disk after a commit. With relaxed durability, some events
    /// may not be there yet.
    pub(crate) fn is_durable(&self) -> bool {
        self.keys.disk_error().is_none() && self.disk.timeout().is_none()
    }

    /// Returns true if JetStream and the peers that answer have all writes of this node.
    pub(crate) fn has_delivered(&self) -> bool {
        self.cluster.has_delivered(&self.keys)
            && self.cache.as_ref().is_none_or(|cache| cache.unpublished(&self.keys) == 0)
    }

    /// Ends an iteration: answers the other nodes, and sends them the durable events that they lack.
    pub(crate) fn replicate(&mut self, outbox: &mut impl Outbox) {
        if self.is_durable() {
            self.cluster.handle_stored(&mut self.keys);
            self.handle_events();
        }
        if !self.is_strong() {
            self.cluster.report_subscribers();
        }
        self.cluster.batch_messages(&mut self.keys);
        if let Some(cache) = &mut self.cache {
            cache.announce(&self.cluster);
            cache.forget(&mut self.keys);
        }
        self.cluster.send(&mut self.keys, outbox);
        self.memory.end_iteration(&self.keys, self.cluster.uptime());
    }

    /// Returns the time after which there is work, if nothing happens before.
    pub(crate) fn timeout(&self, outbox: &impl Outbox, uptime: u64) -> Option<Duration> {
        let is_closing = self.disk.is_closing() && self.disk.failed_close().is_none();
        let has_steps = self.keys.is_removing() || self.memory.heap.is_behind || self.waits.need_steps();
        let has_slices = self.keys.is_merging()
            || has_steps && !self.removals_wait()
            || self.strong().is_some_and(Strong::has_work)
            || self.keys.disk_error().is_none()
                && (self.keys.has_work() || self.disk.is_saving() || is_closing);
        if self.waits.has_work()
            || self.pubsub.backlog > 0
            || has_slices
            || self.waits.has_writers() && !self.keys.is_backlogged()
        {
            return Some(Duration::ZERO);
        }
        let at = self.disk.timeout().into_iter().chain(self.cluster.poll_timeout(outbox));
        let timeouts = at.map(|at| Duration::from_millis(at.saturating_sub(uptime)));
        timeouts.chain(self.cache.as_ref().and_then(ShardCache::timeout)).min()
    }

    /// Returns the default timeout of a request that waits for other nodes, in milliseconds.
    pub(crate) fn default_timeout(&self) -> u64 {
        if self.is_strong() { strong::TIMEOUT } else { 2_000 }
    }

    pub(crate) fn close(self) -> Result<(), FolderError> {
        self.disk.close()
    }

    /// Returns the state of a [bounded counter](crate::cluster::escrow).
    pub(crate) fn stock(&mut self, key: &[u8]) -> Stock {
        self.cluster.stock(&mut self.keys, key)
    }

    pub(crate) fn put(&mut self, key: &[u8], n: u64) -> Result<Stock, Error> {
        self.cluster.put(&mut self.keys, key, n)
    }

    pub(crate) fn take(&mut self, key: &[u8], n: u64) -> Result<Stock, Error> {
        self.cluster.take(&mut self.keys, key, n)
    }

    fn handle_events(&mut self) {
        while let Some(event) = self.cluster.poll_event() {
            match event {
                Event::Published(message) => self.deliver(message),
                Event::QuorumEnded(ticket, outcome) => self.waits.wake(ticket, Wake::Quorum(outcome)),
                // With the former file, the next start is only more cautious.
                Event::IdentityChanged => {
                    if let Err(error) = self.cluster.identity().save() {
                        error!("the identity cannot be stored: {error}");
                    }
                }
            }
        }
    }
}
