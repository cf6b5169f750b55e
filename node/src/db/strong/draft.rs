//! The leader's copy of the keys, on which it executes requests. No client, peer or backup reads it.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::{Duration, Instant};

use rejoin::{Codec, Version};
use tokio::sync::mpsc::UnboundedSender;

use super::{Role, settle};
use crate::db::Db;
use crate::db::proposal::{
    Answer, Head, MAX_ENTRY_BYTES, Protocol, Record, Request, Turn, Watch, Write, encode,
};
use crate::keyspace::entry::Blob;
use crate::keyspace::expiry::Permit;

/// The size of its effects, in bytes, and the time after which a turn takes no further request.
const TURN_BYTES: u64 = 1 << 20;
/// The turns of a unit test must not depend on the load of the machine.
const TURN_TIME: Duration = Duration::from_millis(if cfg!(test) { 60_000 } else { 10 });
/// The maximum number of entries that are not applied yet. Meanwhile requests gather for the next one.
const MAX_OPEN_TURNS: u64 = 3;
/// The size of the queue, in bytes, from which on other nodes must wait.
const MAX_QUEUE_BYTES: usize = 32 << 20;
/// The time between two entries of an idle leader, in milliseconds. They carry the time.
const IDLE_INTERVAL: u64 = 450;
/// The change of the distance to the system clock that is taken for noise, in milliseconds. So `PEXPIRETIME`
/// returns what `PEXPIREAT` has set.
const MAX_JITTER: u64 = 20;
/// The least time for which written keys are remembered, in milliseconds.
const WATCH_WINDOW: u64 = 1_000;

/// Executes a write on the draft, and returns its answer. A batch should end after its share of the turn's time.
pub(crate) type Execute<'a> = dyn FnMut(&mut Db, &Write, Duration) -> Vec<u8> + 'a;

pub(super) struct Draft {
    db: Db,
    head: Head,
    /// The time of the keys, and the monotonic time, when the epoch began.
    began: [u64; 2],
    records: UnboundedSender<Blob>,
    queue: VecDeque<Request>,
    queued_bytes: usize,
    /// The number of the last batch of each sender.
    batches: HashMap<u64, u64>,
    /// The keys that were written lately: the older ones first.
    written: [Written; 2],
    /// True if expired keys are left for the next turn.
    is_purging: bool,
}

/// The keys that the turns after one have written, each with the number of its last turn.
#[derive(Default)]
struct Written {
    after: u64,
    since: u64,
    keys: HashMap<Blob, u64>,
}

impl Draft {
    pub(super) fn new(db: Db, head: Head, uptime: u64, records: UnboundedSender<Blob>) -> Self {
        let (queue, queued_bytes, batches, written, is_purging) = Default::default();
        Draft {
            db,
            head,
            began: [head.now, uptime],
            records,
            queue,
            queued_bytes,
            batches,
            written,
            is_purging,
        }
    }

    pub(super) fn epoch(&self) -> u64 {
        self.head.epoch
    }

    pub(super) fn has_room(&self) -> bool {
        self.queued_bytes < MAX_QUEUE_BYTES
    }

    pub(super) fn has_work(&self, applied: u64) -> bool {
        (!self.queue.is_empty() || self.is_purging) && self.head.number < applied + MAX_OPEN_TURNS
    }

    pub(super) fn extend(&mut self, requests: Vec<Request>) {
        self.queued_bytes += requests.iter().map(Request::size).sum::<usize>();
        self.queue.extend(requests);
    }

    /// Queues a batch, unless it has arrived before. Returns false if there is no room.
    pub(super) fn receive(&mut self, [sender, number]: [u64; 2], requests: Vec<Request>) -> bool {
        if self.batches.get(&sender).is_some_and(|last| number <= *last) {
            return true;
        }
        let has_room = self.has_room();
        if has_room {
            self.batches.insert(sender, number);
            self.extend(requests);
        }
        has_room
    }

    pub(super) fn tick(&mut self, uptime: u64) {
        self.db.check_memory();
        self.db.keys.set_memory_short_at(self.db.memory.half_full_at());
        self.db.keys.pack_some();
        if uptime >= self.written[1].since + WATCH_WINDOW {
            self.written.swap(0, 1);
            self.written[1] = Written { after: self.head.number, since: uptime, keys: HashMap::new() };
        }
    }

    /// Executes some requests, and passes their entry to Raft. Returns false if the draft must end.
    pub(super) fn take_turn(
        &mut self,
        applied: u64,
        uptime: u64,
        system_clock: u64,
        execute: &mut Execute<'_>,
    ) -> bool {
        let now = self.began[0] + (uptime - self.began[1]);
        if !(self.has_work(applied) || applied == self.head.number && now >= self.head.now + IDLE_INTERVAL) {
            return !self.records.is_closed();
        }
        let lag = system_clock.wrapping_sub(now).cast_signed();
        let lag = if lag.abs_diff(self.head.lag) > MAX_JITTER { lag } else { self.head.lag };
        self.head = Head { number: self.head.number + 1, now, lag, ..self.head };
        self.db.cluster.set_uptime(uptime);
        self.db.keys.set_now(now);
        self.db.keys.set_lag(lag);
        let mut turn = Turn { epoch: self.head.epoch, number: self.head.number, now, lag, ..Turn::default() };
        let fits = self.fill(&mut turn, execute);
        self.records.send(encode(&Record::Turn(turn)).into()).is_ok() && fits
    }

    /// Returns false if a request was too large. The draft cannot take it back, so the turn has only that
    /// answer. The other requests are sent again in the next epoch.
    fn fill(&mut self, turn: &mut Turn, execute: &mut Execute<'_>) -> bool {
        let replica = self.db.keys.replica(0);
        let (before, logged) = (replica.version().clone(), replica.logged_bytes());
        self.purge(&before);
        // A long purge must not starve the requests. One of a huge name has its turn alone, or it might not fit.
        let mut bytes = self.db.keys.replica(0).logged_bytes().saturating_sub(logged);
        let (begun, mut answered, mut notified) = (Instant::now(), 0, self.move_notifications(turn));
        while bytes < TURN_BYTES
            && begun.elapsed() < TURN_TIME
            && let Some(request) = self.queue.pop_front()
        {
            self.queued_bytes -= request.size();
            let answer = match &request.write {
                None => Answer::Read,
                Some(Write { protocol: Protocol::Subscribers, content, .. }) => {
                    self.db.cluster.handle_logged_report(content);
                    answered += content.len();
                    turn.reports.push(content.clone());
                    Answer::Read
                }
                Some(write) if write.watch.as_ref().is_some_and(|it| !self.holds(it, &before)) => {
                    Answer::Stale
                }
                Some(write) => {
                    let share = TURN_TIME / (1 + self.queue.len() as u32);
                    Answer::Done(execute(&mut self.db, write, share).into())
                }
            };
            self.db.keys.end_request();
            let Role::Draft(messages) = &mut self.db.role else { unreachable!("this is a draft") };
            answered += messages.iter().map(|it| it.channel.len() + it.text.len()).sum::<usize>();
            answered +=
                size_of::<Answer>() + if let Answer::Done(answer) = &answer { answer.len() } else { 0 };
            turn.messages.append(messages);
            let earlier = turn.notifications.len();
            notified += self.move_notifications(turn);
            let replica = self.db.keys.replica(0);
            bytes = replica.logged_bytes().saturating_sub(logged) + answered as u64;
            if bytes > MAX_ENTRY_BYTES || !replica.reaches(&before) {
                turn.answers = vec![(request.id, Answer::TooLarge)];
                (turn.messages, turn.notifications, turn.reports) = Default::default();
                return false;
            }
            turn.answers.push((request.id, answer));
            bytes += notified;
            // A request is not refused for its notifications. No subscriber could take so many at once.
            if bytes > MAX_ENTRY_BYTES {
                turn.notifications.truncate(earlier);
            }
        }
        let version = self.db.keys.replica(0).version().clone();
        if version != before {
            let Some(delta) = self.db.keys.replica(0).since(&before) else { return false };
            self.written[1].keys.extend(delta.change().iter().map(|(key, _)| (key.clone(), turn.number)));
            turn.delta = delta.encode().into();
            self.db.keys.forget(&version);
        }
        settle(&mut self.db.keys, turn.number, 0);
        self.db.memory.end_iteration(&self.db.keys, self.db.cluster.uptime());
        true
    }

    /// Moves the notifications of the last writes into a turn. Returns their bytes.
    fn move_notifications(&mut self, turn: &mut Turn) -> u64 {
        let mut all = self.db.keys.take_notifications();
        let bytes = all.iter().map(|it| (it.event.len() + it.key.len()) as u64).sum();
        turn.notifications.append(&mut all);
        bytes
    }

    /// Removes some expired keys. No other node can have prolonged them.
    fn purge(&mut self, version: &Version) {
        let permit = Permit { version: version.clone(), time: self.head.now, keeps_deadlines: false };
        let max_bytes = self.db.keys.replica(0).logged_bytes() + TURN_BYTES / 4;
        while self.db.keys.replica(0).logged_bytes() < max_bytes {
            self.is_purging =
                self.db.keys.has_invisible(0) && self.db.keys.purge(0, &permit, None, None).is_some();
            if !self.is_purging || self.db.keys.pace().to_purge == 0 {
                break;
            }
        }
        self.db.keys.reset_pace();
    }

    /// Returns true if the watched keys are certainly unchanged. The present turn began at `before`.
    fn holds(&self, watch: &Watch, before: &Version) -> bool {
        let Some(turn) = self.db.keys.replica(0).since(before) else { return false };
        let in_turn: HashSet<&Blob> = turn.change().iter().map(|(key, _)| key).collect();
        let is_unchanged = |(key, exists): &(Blob, bool)| {
            self.db.keys.has(key) == *exists
                && !in_turn.contains(key)
                && self.written.iter().filter_map(|it| it.keys.get(key)).all(|last| *last <= watch.number)
        };
        watch.epoch == self.head.epoch
            && watch.number >= self.written[0].after
            && watch.keys.iter().all(is_unchanged)
    }
}

/// A former leader goes on serving its clients.
impl Drop for Draft {
    fn drop(&mut self) {
        self.db.keys.discard();
    }
}
