//! Shards that are loaded when a request needs them. Without JetStream, all of them are in memory.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Db;
use super::waits::Wake;
use crate::error::{Cause, Error};
use crate::jetstream::ShardPin;
use crate::ticket::Ticket;

/// The maximum number of closed shards that a request opens together, if it could take them one by
/// one: with a limit for memory, and without. Thousands would not open before the request times out.
const MAX_REQUEST_SHARDS: [usize; 2] = [4, 256];

impl Db {
    /// Returns true if clients can use a shard now.
    pub(crate) fn has_open(&self, shard: usize) -> bool {
        self.cache.as_ref().is_none_or(|cache| cache.is_open(shard))
    }

    /// Returns the shards that clients could not use at any time since the node has started.
    pub(crate) fn never_opened(&self) -> Vec<usize> {
        let is_new = |shard: &usize| self.cache.as_ref().is_some_and(|cache| !cache.was_open(*shard));
        self.keys.sharding().all().filter(is_new).collect()
    }

    /// Returns true if a request should take its shards one by one, if it can. The list may repeat a shard.
    pub(crate) fn should_split(&self, shards: &[usize]) -> bool {
        let closed: BTreeSet<_> = shards.iter().filter(|shard| !self.has_open(**shard)).collect();
        closed.len() > MAX_REQUEST_SHARDS[usize::from(self.memory.limit().is_none())]
    }

    /// Keeps shards open that are open now.
    pub(crate) fn pin(&self, shards: &[usize]) -> ShardPin {
        self.cache.as_ref().map_or_default(|cache| cache.pin(shards))
    }

    /// Queues a request for shards. [`Wake::Loaded`] ends its wait.
    pub(crate) fn load(&mut self, ticket: Ticket, shards: &[usize], timeout: Option<Duration>) {
        self.cache.iter_mut().for_each(|cache| cache.request(ticket, shards, timeout));
    }

    /// Returns true if this node has only the shards in memory that its clients use.
    pub(super) fn is_lazy(&self) -> bool {
        self.cache.as_ref().is_some_and(|cache| !cache.holds_all)
    }

    /// Records that a client asks for shards. Returns true if all of them are open.
    pub(crate) fn touch(&mut self, shards: &[usize]) -> bool {
        self.cache.as_mut().is_none_or(|cache| cache.touch(shards, self.keys.now()))
    }

    /// Opens shards for the requests that wait. At a tick, it also closes a shard if the open ones have
    /// grown.
    pub(super) fn load_shards(&mut self, is_tick: bool) {
        let Some(cache) = &mut self.cache else { return };
        if is_tick || cache.is_shedding || cache.waiting() > 0 || self.disk.repairing().next().is_some() {
            cache.serve(&mut self.keys, &mut self.disk, self.memory.limit(), self.cluster.periods(), is_tick);
            self.cluster.drop_closed_rounds(&self.keys);
        }
        for (ticket, pin) in cache.take_opened() {
            self.waits.wake(ticket, Wake::Loaded(pin.map_err(|error| Error::NotLoaded(Cause::new(error)))));
        }
    }
}
