//! The pipeline that the requests of all protocols pass. A request waits only where it must.
//!
//! ```text
//! admit          the node has caught up, and not too many requests wait
//! load           the shards of the request are in memory
//! read quorum    enough nodes have reported their versions of them, and this node has those events
//! merge          a join or a large removal is done with its keys; a write waits while a transfer is behind
//! run            the protocol executes the operation, once this node has what the client has seen
//! remove         the large values that it has deleted or replaced are gone, a part in each iteration
//! fsync          the event loop commits all writes of the iteration before it sends any answer
//! write quorum   enough nodes have the write on their disks
//! ```
//!
//! A request at the level `one` on loaded shards passes in one call, and allocates nothing. Otherwise
//! the protocol keeps the [`Request`], and calls [`Db::advance`] again when its ticket is woken.

use std::collections::BTreeMap;
use std::time::Duration;

use rejoin::Version;
use smallvec::SmallVec;

use super::Db;
use super::waits::{Condition, RemovalHold, Wake};
use crate::cluster::catch_up::{Effect, HOLD_TIMEOUT};
use crate::cluster::quorum::{Consistency, MAX_WAITING, Outcome, Wanted};
use crate::error::Error;
use crate::jetstream::ShardPin;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::Blob;
use crate::ticket::Ticket;

pub(crate) type ShardList = SmallVec<usize, 4>;

/// The part of a request that its protocol supplies.
pub(crate) trait Operation {
    /// Returns true if the operation [would reset](Db::would_reset) a counter or an expired value.
    fn would_reset(&self, db: &Db) -> bool;

    /// Returns a condition to wait for, if this node lacks events that the client has seen on other nodes.
    fn missing_context(&self, _db: &Db, _shards: &[usize]) -> Option<Condition> {
        None
    }

    /// Returns the keys that the operation uses; `None` if they may be any.
    fn keys(&self) -> Option<Vec<Blob>> {
        None
    }

    /// Returns true if it reads all keys beside those.
    fn uses_other_keys(&self) -> bool {
        false
    }

    fn is_write(&self) -> bool {
        true
    }

    /// Returns a key with a large expired value, which the operation would certainly replace.
    fn expired_target(&self, _keys: &Keyspace) -> Option<&[u8]> {
        None
    }

    /// Returns true if the operation may take long, and others like it have had the time of this iteration.
    fn must_yield(&self) -> bool {
        false
    }

    /// Executes the operation. It is called at most once. Returns true if its answer confirms a write.
    fn run(&mut self, db: &mut Db, shards: &[usize]) -> bool;

    /// Follows [`run`](Self::run) if that has left a removal in parts, once the last one is done.
    fn handle_removed(&mut self, _db: &mut Db, _shards: &[usize]) {}
}

/// The position of a request in the pipeline.
#[derive(Default)]
pub(crate) struct Request {
    shards: ShardList,
    level: Consistency,
    /// The timeout of each wait for other nodes, in milliseconds.
    timeout: u64,
    /// The timeout for loading shards, if the client has named one.
    pub(crate) load_timeout: Option<Duration>,
    /// The timeout of the hold in milliseconds, if the client has named one, and the monotonic time at
    /// which the hold began.
    pub(crate) hold_timeout: Option<u64>,
    held_since: Option<u64>,
    /// The monotonic time until which the request is held. A connection passes it on to its next request:
    /// pipelined requests share one timeout, or the last one would wait for hours.
    pub(crate) held_until: Option<u64>,
    /// The monotonic time until which it waits for the events that the client has seen.
    behind_until: Option<u64>,
    /// True for the later parts of a request for many shards, which must not be refused halfway.
    pub(crate) is_admitted: bool,
    /// True if the request had arrived before the read quorum of an earlier one, for the same shards.
    pub(crate) has_read_quorum: bool,
    /// True once it has waited for the removal of a key.
    has_awaited_removal: bool,
    removal_hold: Option<RemovalHold>,
    next: Stage,
    /// Keeps the shards in memory while the request waits.
    pin: ShardPin,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Admit,
    ReadQuorum,
    Run,
    Remove,
    Answer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The answer may be sent after the commit of this iteration.
    Done,
    Waiting,
}

impl Request {
    pub(crate) fn new(mut shards: ShardList, level: Consistency, timeout: u64) -> Self {
        shards.sort_unstable();
        shards.dedup();
        Request { shards, level, timeout, ..Request::default() }
    }

    pub(crate) fn needs_quorum(&self) -> bool {
        self.level != Consistency::One && !self.shards.is_empty()
    }
}

impl Db {
    /// Returns true if any request at a level passes the pipeline without a wait. The protocol may then
    /// run it without finding its shards.
    pub(crate) fn runs_inline(&self, level: Consistency) -> bool {
        level == Consistency::One
            && !self.is_lazy()
            && !self.cluster.is_starting()
            && !self.holds_resets()
            && !self.keys.may_delay()
    }

    /// Returns true if the node is stopping, and refuses a client of the event loop. HTTP and S3 refuse their requests on
    /// arrival, since the body of an earlier one may still be on its way.
    pub(super) fn is_closed_to(&self, ticket: Ticket) -> bool {
        self.is_stopping && matches!(ticket, Ticket::Client { .. })
    }

    /// Takes a request as far as it can go now. The first call has [`Wake::Retry`].
    pub(crate) fn advance(
        &mut self,
        ticket: Ticket,
        request: &mut Request,
        wake: Wake,
        operation: &mut (impl Operation + ?Sized),
    ) -> Result<Progress, Error> {
        let removal_hold = request.removal_hold.take();
        match wake {
            Wake::Loaded(pin) => request.pin = pin?,
            Wake::Quorum(Outcome { shortfall: Some(shortfall), .. }) => {
                let error = if request.next == Stage::Answer { Error::Unconfirmed } else { Error::NoQuorum };
                return Err(error(shortfall));
            }
            Wake::Quorum(_) | Wake::Retry | Wake::Removed | Wake::Decided(_) | Wake::Published(_) => {}
        }
        if request.next == Stage::Admit {
            if self.is_closed_to(ticket) && !request.is_admitted {
                return Err(Error::Stopping);
            }
            self.cluster.offers(request.level)?;
            // A search that takes longer goes on once the keys are merged.
            let would_reset = self.keys.search_in_steps(|| operation.would_reset(self)) == Some(true);
            // The node ends the wait after its start by itself.
            let must_hold = if would_reset { self.may_hold(request)? } else { self.cluster.is_starting() };
            if must_hold {
                return self.hold(ticket, request);
            }
            if request.needs_quorum() && !request.is_admitted {
                self.admit_wait()?;
            }
            request.next = Stage::ReadQuorum;
            if !self.touch(&request.shards) {
                self.load(ticket, &request.shards, request.load_timeout);
                return Ok(Progress::Waiting);
            }
        }
        if request.next == Stage::ReadQuorum {
            request.next = Stage::Run;
            if request.needs_quorum() && !request.has_read_quorum {
                return Ok(self.await_quorum(ticket, request, |_, _| Version::new()));
            }
        }
        if request.next == Stage::Run {
            if let Some(condition) = operation.missing_context(self, &request.shards) {
                return self.await_context(ticket, request, condition);
            }
            if !request.shards.is_empty() && self.must_wait_for_keys(ticket, request, operation)? {
                request.pin = self.pin(&request.shards);
                return Ok(Progress::Waiting);
            }
            // The hold may have timed out, and the read quorum may have brought further increments.
            let Some(would_reset) = self.keys.search_in_steps(|| operation.would_reset(self)) else {
                self.waits.check_room(ticket)?;
                request.pin = self.pin(&request.shards);
                self.waits.unready.push(ticket);
                return Ok(Progress::Waiting);
            };
            if would_reset {
                request.pin = self.pin(&request.shards);
                return if self.may_hold(request)? { self.hold(ticket, request) } else { Err(Error::Behind) };
            }
            if operation.must_yield() {
                // Its keys must still be free when its turn comes.
                (request.pin, request.removal_hold) = (self.pin(&request.shards), removal_hold);
                self.retry(ticket);
                return Ok(Progress::Waiting);
            }
            // Without a new value, removing an expired one would be a purge without a round.
            if let Some(key) = operation.expired_target(&self.keys)
                && self.admit_write(true).is_ok()
            {
                self.defer(ticket, request, key);
                return Ok(Progress::Waiting);
            }
            // A hold that has ended in time leaves the whole timeout to the next one.
            request.held_until.take_if(|deadline| self.cluster.uptime() < *deadline);
            self.keys.allow_parts();
            let has_written = operation.run(self, &request.shards);
            self.keys.end_request();
            let unfinished = self.keys.take_unfinished();
            if !unfinished.is_empty() {
                self.await_removal(ticket, request, unfinished);
                return Ok(Progress::Waiting);
            }
            if has_written {
                return Ok(self.confirm(ticket, request));
            }
        }
        if request.next == Stage::Remove {
            if let Some(cause) = self.keys.disk_error() {
                return Err(Error::NotStored(cause.clone()));
            }
            operation.handle_removed(self, &request.shards);
            return Ok(self.confirm(ticket, request));
        }
        Ok(Progress::Done)
    }

    /// Lets a request that was executed wait for the removals that it has begun.
    pub(crate) fn await_removal(&mut self, ticket: Ticket, request: &mut Request, keys: Vec<Blob>) {
        (request.next, request.pin) = (Stage::Remove, self.pin(&request.shards));
        self.waits.removing.push((keys, ticket));
    }

    /// Starts to remove the expired value of a key whose write was deferred. The write has had its read quorum.
    pub(crate) fn defer(&mut self, ticket: Ticket, request: &mut Request, key: &[u8]) {
        (request.next, request.pin) = (Stage::Run, self.pin(&request.shards));
        if self.waits.holds_removals() {
            // It runs again once the hold has ended, and finds the value then.
            return self.waits.removing.push((Vec::new(), ticket));
        }
        self.keys.hide_expired(key);
        self.waits.unready.push(ticket);
    }

    /// Begins the write quorum of a request that was executed.
    pub(crate) fn confirm(&mut self, ticket: Ticket, request: &mut Request) -> Progress {
        request.next = Stage::Answer;
        if !request.needs_quorum() {
            return Progress::Done;
        }
        self.await_quorum(ticket, request, |db, shard| db.keys.replica(shard).version().clone())
    }

    /// Asks the other nodes for their versions of some shards, or, with a version that is not empty,
    /// whether they have it on the disk. [`Wake::Quorum`] ends the wait.
    pub(crate) fn ask(
        &mut self,
        ticket: Ticket,
        shards: BTreeMap<usize, Version>,
        wanted: Wanted,
        timeout: u64,
    ) {
        let questions = self.cluster.ask(ticket, shards, wanted, self.keys.now().saturating_add(timeout));
        if let Some(cache) = &mut self.cache {
            questions.into_iter().for_each(|question| cache.ask(&mut self.cluster, question));
        }
    }

    /// Fails if too many requests wait for other nodes. A write that was made still gets confirmed.
    pub(crate) fn admit_wait(&self) -> Result<(), Error> {
        if self.cluster.waiting() >= MAX_WAITING { Err(Error::Busy) } else { Ok(()) }
    }

    /// Fails if a write cannot be accepted now, whatever its arguments are.
    pub(crate) fn admit_write(&self, adds_data: bool) -> Result<(), Error> {
        self.may_write()?;
        // Removals must work, or a full node could never become less full.
        if self.memory.is_full() && adds_data && !self.can_evict() { Err(Error::MemoryFull) } else { Ok(()) }
    }

    /// Fails while the disk fails, and from a retirement until this node has caught up again.
    pub(crate) fn may_write(&self) -> Result<(), Error> {
        if self.is_committed() { Err(Error::NotLeader) } else { self.cluster.may_write(&self.keys) }
    }

    /// Returns true if some writes [would reset](Self::would_reset) their keys, and must wait.
    pub(crate) fn holds_resets(&self) -> bool {
        self.cluster.holds_resets(&self.keys)
    }

    /// Returns true if no write [would reset](Self::would_reset) a counter.
    pub(crate) fn may_reset_all(&self) -> bool {
        self.cluster.own_writers(&self.keys).is_none()
    }

    /// Returns true if a write would reset a counter or an expired value before the node has
    /// [caught up](crate::cluster::catch_up).
    pub(crate) fn would_reset(&self, key: &[u8], effect: &Effect<'_>) -> bool {
        self.cluster.would_reset(&self.keys, key, effect)
    }

    /// Merges the keys of a request as far as possible. Returns true if it was queued, since its keys are
    /// not merged or removed yet, or since it writes while a transfer is behind.
    fn must_wait_for_keys(
        &mut self,
        ticket: Ticket,
        request: &mut Request,
        operation: &(impl Operation + ?Sized),
    ) -> Result<bool, Error> {
        if !self.keys.may_delay() {
            return Ok(false);
        }
        let (keys, is_write) = (&mut self.keys, operation.is_write());
        let used = operation.keys();
        let uses_all = used.is_none() || operation.uses_other_keys();
        if let Some(key) = used.into_iter().flatten().find(|key| !keys.prepare(key, is_write)) {
            self.waits.check_room(ticket)?;
            // Other clients may begin a further removal each time before the request has its turn.
            if keys.must_await_removal(Some(&key), is_write)
                && std::mem::replace(&mut request.has_awaited_removal, true)
            {
                request.removal_hold = Some(self.waits.removal_hold.clone());
            }
            self.waits.parked.entry((key, is_write)).or_default().push(ticket);
            return Ok(true);
        }
        let awaits_removal = uses_all && keys.must_await_removal(None, is_write);
        request.removal_hold = awaits_removal.then(|| self.waits.removal_hold.clone());
        let is_unready = awaits_removal || uses_all && !keys.are_all_usable();
        if !(is_unready || is_write && keys.is_backlogged()) {
            return Ok(false);
        }
        self.waits.check_room(ticket)?;
        (if is_unready { &mut self.waits.unready } else { &mut self.waits.writers }).push(ticket);
        Ok(true)
    }

    /// Returns false once the hold of a write that would reset its keys has timed out.
    fn may_hold(&self, request: &mut Request) -> Result<bool, Error> {
        // The write would be refused after the hold as well, and a retired node never catches up.
        self.may_write()?;
        let now = self.cluster.uptime();
        let deadline =
            request.held_until.filter(|deadline| now < deadline + 1_000).unwrap_or(now + HOLD_TIMEOUT);
        request.held_until = Some(deadline.max(now));
        Ok(now < deadline)
    }

    fn hold(&mut self, ticket: Ticket, request: &mut Request) -> Result<Progress, Error> {
        if self.is_stopping && !request.is_admitted {
            return Err(Error::Stopping);
        }
        let now = self.cluster.uptime();
        let held = now - *request.held_since.get_or_insert(now);
        if request.hold_timeout.is_some_and(|timeout| held >= timeout) {
            return Err(if self.cluster.is_starting() { Error::Starting } else { Error::Behind });
        }
        self.waits.check_room(ticket)?;
        self.waits.held.push(ticket);
        Ok(Progress::Waiting)
    }

    fn await_quorum(
        &mut self,
        ticket: Ticket,
        request: &mut Request,
        version: fn(&Db, usize) -> Version,
    ) -> Progress {
        request.pin = self.pin(&request.shards);
        let versions = request.shards.iter().map(|shard| (*shard, version(self, *shard))).collect();
        self.ask(ticket, versions, Wanted::Level(request.level), request.timeout);
        Progress::Waiting
    }

    fn await_context(
        &mut self,
        ticket: Ticket,
        request: &mut Request,
        condition: Condition,
    ) -> Result<Progress, Error> {
        let now = self.cluster.uptime();
        if now >= *request.behind_until.get_or_insert(now + request.timeout) {
            return Err(Error::TokenAhead);
        }
        self.waits.check_room(ticket)?;
        request.pin = self.pin(&request.shards);
        self.waits.behind.push((ticket, condition));
        Ok(Progress::Waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Settings;
    use crate::cluster::membership::MemberState;
    use crate::keyspace::entry::StringValue;
    use crate::keyspace::lazy_free::MAX_REMOVED_MEMBERS;
    use crate::keyspace::sharding::Sharding;

    const TICKET: Ticket = Ticket::Client { slot: 0, id: 1 };

    #[derive(Default)]
    struct Write {
        would_reset: bool,
        has_run: bool,
    }

    impl Operation for Write {
        fn would_reset(&self, _: &Db) -> bool {
            self.would_reset
        }

        fn keys(&self) -> Option<Vec<Blob>> {
            Some(vec![b"key"[..].into()])
        }

        fn expired_target(&self, keys: &Keyspace) -> Option<&[u8]> {
            keys.has_large_expired_value(b"key").then_some(b"key")
        }

        fn run(&mut self, _: &mut Db, _: &[usize]) -> bool {
            self.has_run = true;
            false
        }
    }

    /// Runs an iteration at a time, and continues the request, which that must have woken.
    fn resume(db: &mut Db, uptime: u64, request: &mut Request, write: &mut Write) -> Result<Progress, Error> {
        db.tick(db.keys.now(), [uptime; 2]);
        db.resume();
        let (_, wake) = db.take_woken().pop().expect("the request was woken");
        db.advance(TICKET, request, wake, write)
    }

    #[test]
    fn a_write_is_held_if_its_read_quorum_brings_increments_that_it_would_reset() {
        for (catches_up, outcome) in [(true, Ok(Progress::Done)), (false, Err(Error::Behind))] {
            let mut db = Db::in_memory(Keyspace::new(Sharding::default()), Settings::default());
            let mut request = Request::new([0][..].into(), Consistency::Quorum, 1_000);
            let mut write = Write::default();
            assert_eq!(db.advance(TICKET, &mut request, Wake::Retry, &mut write), Ok(Progress::Waiting));
            write.would_reset = true;
            assert_eq!(resume(&mut db, 0, &mut request, &mut write), Ok(Progress::Waiting));
            write.would_reset = !catches_up;
            assert_eq!(resume(&mut db, HOLD_TIMEOUT, &mut request, &mut write), outcome);
            assert_eq!(write.has_run, catches_up);
        }
    }

    #[test]
    fn a_short_hold_does_not_shorten_the_next_one_of_its_connection() {
        let mut db = Db::in_memory(Keyspace::new(Sharding::default()), Settings::default());
        let mut held_until = None;
        for uptime in [0, HOLD_TIMEOUT] {
            db.tick(db.keys.now(), [uptime; 2]);
            let mut request = Request { held_until, ..Request::new([0][..].into(), Consistency::One, 1_000) };
            let mut write = Write { would_reset: true, ..Write::default() };
            assert_eq!(db.advance(TICKET, &mut request, Wake::Retry, &mut write), Ok(Progress::Waiting));
            write.would_reset = false;
            assert_eq!(resume(&mut db, uptime + 100, &mut request, &mut write), Ok(Progress::Done));
            held_until = request.held_until;
        }
    }

    #[test]
    fn the_events_of_other_nodes_wake_only_the_requests_that_wait_for_them() {
        let mut db = Db::in_memory(Keyspace::new(Sharding::default()), Settings::default());
        let mut request = Request::new([0][..].into(), Consistency::One, 1_000);
        let waiting = db.await_context(TICKET, &mut request, Box::new(|db| db.keys.has(b"awaited")));
        assert_eq!(waiting, Ok(Progress::Waiting));
        let mut other = Keyspace::new(Sharding::default());
        for (key, woken) in [(&b"another"[..], 0), (b"awaited", 1)] {
            _ = other.add_members(key, &[b"member"]);
            db.keys.load(0, rejoin::Replica::over(other.replica(0).state().clone()));
            db.commit();
            assert_eq!(db.take_woken().len(), woken);
        }
    }

    #[test]
    fn a_write_waits_until_a_large_expired_value_is_removed_in_parts() {
        let mut db = Db::in_memory(Keyspace::new(Sharding::default()), Settings::default());
        (0..3 * MAX_REMOVED_MEMBERS).for_each(|n| _ = db.keys.add_members(b"key", &[&n.to_be_bytes()]));
        db.keys.expire(b"key", db.keys.now() + 1);
        db.keys.set_now(db.keys.now() + 1);
        let (mut request, mut write) =
            (Request::new([0][..].into(), Consistency::One, 1_000), Write::default());
        let mut iterations = 0;
        while db.advance(TICKET, &mut request, Wake::Retry, &mut write) == Ok(Progress::Waiting) {
            db.free_some();
            iterations += 1;
        }
        assert_eq!((iterations, write.has_run, db.keys.stats().expired), (3, true, 1));
        assert!(!db.keys.has_large_expired_value(b"key"));
    }

    #[test]
    fn a_write_that_waits_for_a_removal_is_woken_only_at_its_end() {
        let mut db = Db::in_memory(Keyspace::new(Sharding::default()), Settings::default());
        (0..3 * MAX_REMOVED_MEMBERS).for_each(|n| _ = db.keys.add_members(b"key", &[&n.to_be_bytes()]));
        db.keys.allow_parts();
        db.keys.delete_lazily(b"key");
        let mut request = Request::new([0][..].into(), Consistency::One, 1_000);
        assert_eq!(
            db.advance(TICKET, &mut request, Wake::Retry, &mut Write::default()),
            Ok(Progress::Waiting)
        );
        let woken = [(); 3].map(|()| {
            db.resume();
            db.take_woken().len()
        });
        assert_eq!(woken, [0, 0, 1]);
    }

    #[test]
    fn a_request_for_several_keys_holds_back_further_removals_once_it_has_waited() {
        struct Both;
        impl Operation for Both {
            fn would_reset(&self, _: &Db) -> bool {
                false
            }
            fn keys(&self) -> Option<Vec<Blob>> {
                Some(vec![b"a"[..].into(), b"b"[..].into()])
            }
            fn run(&mut self, _: &mut Db, _: &[usize]) -> bool {
                false
            }
        }
        let mut db = Db::in_memory(Keyspace::new(Sharding::default()), Settings::default());
        let mut request = Request::new([0][..].into(), Consistency::One, 1_000);
        for (key, holds) in [(b"a", false), (b"b", true)] {
            (0..2 * MAX_REMOVED_MEMBERS).for_each(|n| _ = db.keys.add_members(key, &[&n.to_be_bytes()]));
            db.keys.allow_parts();
            db.keys.delete_lazily(key);
            assert_eq!(db.advance(TICKET, &mut request, Wake::Retry, &mut Both), Ok(Progress::Waiting));
            assert_eq!(db.waits.holds_removals(), holds);
            db.keys.finish_removal(key);
        }
        // However late the request is retried, no removal begins or is answered before.
        db.defer(TICKET, &mut Request::default(), b"expired");
        db.tick(db.keys.now(), [60_000; 2]);
        db.free_some();
        assert!(!db.keys.is_removing() && db.take_woken().is_empty());
        assert_eq!(db.advance(TICKET, &mut request, Wake::Retry, &mut Both), Ok(Progress::Done));
        db.free_some();
        assert_eq!(db.take_woken().len(), 1);
    }

    #[test]
    fn a_request_that_yields_keeps_its_hold() {
        struct Script(bool);
        impl Operation for Script {
            fn would_reset(&self, _: &Db) -> bool {
                false
            }
            fn keys(&self) -> Option<Vec<Blob>> {
                Some(vec![b"a"[..].into()])
            }
            fn must_yield(&self) -> bool {
                self.0
            }
            fn run(&mut self, _: &mut Db, _: &[usize]) -> bool {
                false
            }
        }
        let mut db = Db::in_memory(Keyspace::new(Sharding::default()), Settings::default());
        let mut request = Request::new([0][..].into(), Consistency::One, 1_000);
        for holds in [false, true] {
            (0..2 * MAX_REMOVED_MEMBERS).for_each(|n| _ = db.keys.add_members(b"a", &[&n.to_be_bytes()]));
            db.keys.allow_parts();
            db.keys.delete_lazily(b"a");
            for _ in 0..3 {
                assert_eq!(
                    db.advance(TICKET, &mut request, Wake::Retry, &mut Script(true)),
                    Ok(Progress::Waiting)
                );
                assert_eq!(db.waits.holds_removals(), holds);
                db.keys.finish_removal(b"a");
            }
        }
        assert_eq!(db.advance(TICKET, &mut request, Wake::Retry, &mut Script(false)), Ok(Progress::Done));
        assert!(!db.waits.holds_removals());
    }

    #[test]
    fn a_retired_node_refuses_a_write_instead_of_holding_it() {
        let mut db = Db::in_memory(Keyspace::new(Sharding::default()), Settings::default());
        db.cluster.set_member_state(&mut db.keys, db.cluster.id(), MemberState::Retired);
        let mut request = Request::new([0][..].into(), Consistency::One, 1_000);
        let mut write = Write { would_reset: true, has_run: false };
        assert_eq!(db.advance(TICKET, &mut request, Wake::Retry, &mut write), Err(Error::Retired));
    }

    #[test]
    fn the_timeout_of_a_client_bounds_the_hold_after_a_start() {
        let mut keys = Keyspace::new(Sharding::default());
        keys.set_string(b"expiring", StringValue::new(&b"x"[..], keys.now() + 60_000));
        let settings = Settings { seeds: ["http://away:5000".into()].into(), ..Settings::default() };
        let (mut db, mut write) = (Db::in_memory(keys, settings), Write::default());
        let mut request = Request::new([0][..].into(), Consistency::Quorum, 100);
        request.hold_timeout = Some(100);
        assert_eq!(db.advance(TICKET, &mut request, Wake::Retry, &mut write), Ok(Progress::Waiting));
        assert_eq!(resume(&mut db, 99, &mut request, &mut write), Ok(Progress::Waiting));
        assert_eq!(resume(&mut db, 100, &mut request, &mut write), Err(Error::Starting));
    }
}
