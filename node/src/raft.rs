//! The Raft group behind the [strong keyspace](crate::db::strong). Consensus is that of `openraft`; this module
//! gives it a disk, a network and a state machine.
//!
//! ```text
//! log       the entries and the vote, in append-only files
//! machine   applies entries on the event loop of the strong keys, and writes their snapshots
//! network   calls to other nodes, on connections of their own
//! members   the founding of a group, and the leader's changes of the voters
//! offline   the directory of a stopped node, for backups and checks
//! ```

mod log;
mod machine;
mod members;
mod network;
pub(crate) mod offline;
#[cfg(test)]
mod tests;

use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, io};

use futures_util::stream::{FuturesOrdered, StreamExt};
use openraft::async_runtime::WatchReceiver;
use openraft::raft::WriteOption;
use openraft::{Config, RaftMetrics, ServerState, SnapshotPolicy};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::sleep;
use tracing::{error, info};

use self::log::Log;
pub(crate) use self::machine::Capture;
use self::machine::Machine;
pub(crate) use self::members::{Founded, MAX_VOTERS};
use self::network::{Call, Network, Reply};
use crate::db::handle::{Class, Handle};
use crate::db::proposal::{Batch, Request};
use crate::db::strong::{self, TIMEOUT};
use crate::error::{Cause, Error};
use crate::keyspace::entry::Blob;
use crate::keyspace::members::NodeId;
use crate::peers::Peers;
use crate::storage::StorageError;
use crate::storage::strong::{ADVICE, DIRECTORY, NewFile, RESTORED, Voter, random_id};

/// The time between two heartbeats, and the bounds of the election timeout, in milliseconds. A follower
/// first waits for the upper bound, so it replaces a dead leader after 1.0 to 1.2 s.
const HEARTBEAT: u64 = 150;
const ELECTION_TIMEOUT: [u64; 2] = [400, 600];
/// The pause after a failed attempt, and the one before Raft starts again after an error.
const PAUSE: Duration = Duration::from_millis(20);
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// The longest waits for a leader: of a node that starts before it is ready, and of a leader that stops.
const START_TIMEOUT: Duration = Duration::from_secs(3);
/// The time without a call from the group after which a node no longer expects to become a voter.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);
/// The size of the requests for the leader after which the others follow in another call, in bytes.
const BATCH_BYTES: usize = 1 << 20;

openraft::declare_raft_types!(Types: D = Record, R = (), Node = Member);

type Raft = openraft::Raft<Types, Machine>;

/// An encoded record of the strong keyspace.
#[derive(Clone, Serialize, Deserialize)]
struct Record(Blob);

/// The node behind an id of Raft.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Member {
    id: NodeId,
    address: String,
}

/// A node's part in the group, also before there is one.
#[derive(Clone)]
pub(crate) struct Group(Arc<Inner>);

pub(crate) struct Inner {
    /// The event loop of the strong keys.
    pub(crate) handle: Handle,
    peers: Peers,
    directory: PathBuf,
    /// The id of this node in Raft, and that of its group.
    id: u64,
    group: watch::Sender<Option<u64>>,
    /// Held while the node joins a group.
    joining: tokio::sync::Mutex<()>,
    /// The group that another node is about to found, and since when.
    claim: Mutex<Option<(u64, Instant)>>,
    raft: watch::Sender<Option<Raft>>,
    /// The reason why Raft does not run, or will find no leader.
    problem: Mutex<Option<String>>,
    /// The reason why the node neither joins nor founds a group: it cannot tell which one its files belong to.
    damage: Option<Cause>,
    network: Network,
    task: Mutex<Option<JoinHandle<()>>>,
    /// True from the start until the files are read, and a leader is found or has failed to appear.
    is_starting: AtomicBool,
    /// The time of the start, or of the last call from the group.
    called_at: Mutex<Instant>,
    /// True once the node [was ready](Group::is_ready).
    was_ready: AtomicBool,
}

/// The state of the strong keyspace on a node.
#[derive(Default, Serialize, Deserialize, utoipa::ToSchema)]
pub(crate) struct StrongStatus {
    /// The id of the Raft group.
    pub(crate) group: String,
    /// One of `leader`, `voter`, `learner` and `joining`.
    pub(crate) role: String,
    /// The address of the leader; null while none commits entries.
    pub(crate) leader: Option<String>,
    pub(crate) voters: Vec<String>,
    pub(crate) learners: Vec<String>,
    pub(crate) keys: usize,
    /// The index of the last entry that was applied, and the number of entries on the disk.
    pub(crate) applied: u64,
    pub(crate) log_entries: u64,
    /// The reason why this node does not take part.
    pub(crate) problem: Option<String>,
}

impl StrongStatus {
    /// Returns false for a voter, and for a learner that will stay one. `address` is that of the node.
    fn is_becoming_voter(&self, address: &str) -> bool {
        // The voters may be those of an old snapshot, or include the predecessor of this node.
        let has_no_seat = self.leader.is_some()
            && self.voters.len() >= MAX_VOTERS
            && self.voters.iter().all(|at| at != address);
        self.role == "joining" || self.role == "learner" && !has_no_seat
    }
}

/// The content of a data directory, as far as the start needs it.
pub(crate) struct Stored {
    directory: PathBuf,
    voter: Option<Voter>,
    /// The reason why that cannot be read. The node then serves only the eventual keys.
    damage: Option<Cause>,
}

impl Stored {
    pub(crate) fn read(data: &Path) -> Result<Self, StorageError> {
        let directory = data.join(DIRECTORY);
        // With `--durability none`, nothing else locks the directory.
        Voter::lock(&directory)?;
        Ok(match Voter::read(&directory) {
            Ok(voter) => Stored { directory, voter, damage: None },
            Err(error) => Stored { directory, voter: None, damage: Some(Cause::new(error)) },
        })
    }

    /// Returns the answer to all requests, unless the node has a group, or will found one with the keys of a backup.
    pub(crate) fn refusal(&self) -> Option<Error> {
        let has_keys = self.voter.as_ref().is_some_and(|voter| voter.group.is_some())
            || self.directory.join(RESTORED).exists();
        self.damage.clone().map(Error::StrongStopped).or((!has_keys).then_some(Error::NoGroup))
    }
}

impl Deref for Group {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.0
    }
}

impl Group {
    /// Starts Raft if the node has a group. Otherwise it does nothing until it gets one.
    pub(crate) fn start(Stored { directory, voter, damage }: Stored, peers: Peers, handle: Handle) -> Self {
        NewFile::remove_all(&directory);
        let is_starting =
            peers.handle.takes_links() && voter.as_ref().is_some_and(|voter| voter.group.is_some());
        let group = Group(Arc::new(Inner {
            is_starting: is_starting.into(),
            called_at: Mutex::new(Instant::now()),
            was_ready: AtomicBool::new(false),
            handle,
            id: voter.as_ref().map_or_else(random_id, |voter| voter.next_id(&directory)),
            group: watch::Sender::new(voter.and_then(|voter| voter.group)),
            network: Network::new(peers.clone()),
            peers,
            directory,
            joining: tokio::sync::Mutex::default(),
            claim: Mutex::default(),
            raft: watch::Sender::new(None),
            problem: Mutex::new(damage.as_ref().map(Cause::to_string)),
            damage,
            task: Mutex::default(),
        }));
        if let Some(damage) = &group.damage {
            error!("this node does not serve the strong keyspace: {damage}");
        } else if group.peers.handle.takes_links() {
            *lock(&group.task) = Some(tokio::spawn(group.clone().supervise()));
        }
        group
    }

    /// Returns true once the node has read its files, and has become a voter if it is to be one. Until then, it does
    /// not make up for the loss of another one.
    pub(crate) async fn is_ready(&self) -> bool {
        if !self.was_ready.load(Relaxed) && !self.is_starting.load(Relaxed) && !self.is_becoming_voter().await
        {
            self.was_ready.store(true, Relaxed);
        }
        self.was_ready.load(Relaxed)
    }

    async fn is_becoming_voter(&self) -> bool {
        // Without a leader that reaches it, the node still serves the eventual keys.
        if self.damage.is_some() || lock(&self.called_at).elapsed() > JOIN_TIMEOUT {
            return false;
        }
        match self.status().await {
            Some(status) => status.is_becoming_voter(&self.peers.name.to_string()),
            None => self.has_group_elsewhere().await,
        }
    }

    /// Transfers the leadership, if this node has it. The others would notice its end only after a second.
    pub(crate) async fn hand_over(&self) {
        let Some(raft) = self.raft.borrow().clone() else { return };
        let RaftMetrics { replication, membership_config, .. } = metrics(&raft);
        let others = membership_config.voter_ids().filter(|id| *id != self.id);
        let Some(next) = replication.and_then(|matched| others.max_by_key(|id| matched.get(id))) else {
            return;
        };
        _ = raft.trigger().transfer_leader(next).await;
        let has_left = |it: &RaftMetrics<Types>| it.current_leader.is_some_and(|leader| leader != self.id);
        _ = raft.wait(Some(HANDOVER_TIMEOUT)).metrics(has_left, "a new leader").await;
    }

    pub(crate) async fn stop(&self) {
        let task = lock(&self.task).take();
        if let Some(task) = task {
            task.abort();
            _ = task.await;
        }
        let has_run = self.raft.borrow().is_some();
        self.stop_raft().await;
        if has_run {
            let group = *self.group.borrow();
            _ = self.store(group, true).await;
        }
        self.handle.stop().await;
    }

    async fn store(&self, group: Option<u64>, has_stopped: bool) -> io::Result<()> {
        let (directory, id) = (self.directory.clone(), self.id);
        blocking(move || Voter::store(&directory, id, group, has_stopped)).await
    }

    async fn stop_raft(&self) {
        if let Some(raft) = self.raft.send_replace(None) {
            _ = raft.shutdown().await;
        }
    }

    /// Lets all calls to some addresses fail, as in a partition.
    #[cfg(feature = "demo")]
    pub(crate) fn cut(&self, addresses: Vec<String>) {
        self.network.cut(addresses);
    }

    /// Runs Raft once there is a group, and again after each error of the disk.
    async fn supervise(self) {
        let mut joined = self.group.subscribe();
        let group = tokio::select! {
            group = async { *joined.wait_for(Option::is_some).await.ok()? } => group,
            never = self.found_restored() => match never {},
        };
        let Some(group) = group else { return };
        let mut is_stored = false;
        loop {
            let Err(error) = self.run(group, &mut is_stored).await;
            self.is_starting.store(false, Relaxed);
            self.stop_raft().await;
            self.report(&error);
            // The entry would fail again.
            if self.handle.run(|db| db.is_dormant()).await.unwrap_or(true) && is_stored {
                return;
            }
            sleep(RESTART_PAUSE).await;
        }
    }

    fn report(&self, problem: &io::Error) {
        if lock(&self.problem).replace(problem.to_string()) != Some(problem.to_string()) {
            error!("this node has stopped serving the strong keyspace: {problem}");
        }
    }

    async fn run(&self, group: u64, is_stored: &mut bool) -> io::Result<!> {
        if !*is_stored {
            self.store(Some(group), false).await?;
            // The keys of a backup never merge with those of a group.
            _ = std::fs::remove_file(self.directory.join(RESTORED));
            self.handle.run(|db| db.join_group()).await.map_err(io::Error::other)?;
            *is_stored = true;
        }
        let _lock = Voter::lock(&self.directory).map_err(io::Error::other)?;
        let log = Log::open(&self.directory).await?;
        let (machine, mut snapshots) = Machine::open(&self.directory, self.handle.of(Class::Peers))?;
        let raft = Raft::new(self.id, Arc::new(config()), self.network.of(group), log, machine).await;
        let raft =
            raft.map_err(|error| io::Error::other(format!("{error}: if the disk is in order, {ADVICE}")))?;
        let id = self.id;
        let batches = self.handle.run(move |db| db.connect(id)).await.map_err(io::Error::other)?;
        self.raft.send_replace(Some(raft.clone()));
        if lock(&self.problem).take().is_some() {
            info!("this node serves the strong keyspace again");
        }
        let compact = async {
            loop {
                tokio::select! {
                    Some(()) = snapshots.recv() => {}
                    () = self.network.damaged_snapshot.notified() => {}
                }
                // The entries since the last snapshot stay, for a follower that is only a little behind.
                let last = metrics(&raft).snapshot.map_or(0, |last| last.index);
                _ = raft.trigger().purge_log(last).await;
                _ = raft.trigger().snapshot().await;
            }
        };
        let failed = async {
            let mut states = raft.server_metrics();
            while states.changed().await.is_ok() {}
            metrics(&raft).running_state.err().map_or("Raft has stopped".into(), |error| error.to_string())
        };
        tokio::select! {
            error = failed => Err(io::Error::other(error)),
            never = self.lead(&raft) => Ok(never),
            never = self.follow_members(&raft, group) => Ok(never),
            never = self.forward(&raft, group, batches) => Ok(never),
            never = compact => Ok(never),
            never = self.end_start() => Ok(never),
        }
    }

    /// Ends the start once an entry has arrived. Without a majority, the node still serves the eventual keys.
    async fn end_start(&self) -> ! {
        let begun = Instant::now();
        while begun.elapsed() < START_TIMEOUT
            && self.handle.of(Class::Admin).run(|db| db.has_leader()).await == Ok(false)
        {
            sleep(PAUSE).await;
        }
        self.is_starting.store(false, Relaxed);
        std::future::pending().await
    }

    /// Begins an epoch whenever this node is the leader and has none, and appends the entries of its draft.
    async fn lead(&self, raft: &Raft) -> ! {
        let mut states = raft.server_metrics();
        loop {
            while !raft.is_leader() {
                if states.changed().await.is_err() {
                    std::future::pending::<!>().await;
                }
            }
            if let Ok(begun) = raft.client_write(Record(strong::begin(self.id))).await {
                let (epoch, vote) = (begun.log_id.index, states.borrow_watched().vote);
                let Ok(records) = self.handle.of(Class::Peers).run(move |db| db.lead(epoch)).await else {
                    std::future::pending::<!>().await;
                };
                info!(epoch, "leading the strong keyspace");
                let deposed =
                    async { while states.borrow_watched().vote == vote && states.changed().await.is_ok() {} };
                tokio::select! {
                    _ended = append(raft, records) => {}
                    () = deposed => {}
                }
            }
            sleep(PAUSE).await;
        }
    }

    /// Sends the requests of this node to the leader of their epoch.
    async fn forward(&self, raft: &Raft, group: u64, mut batches: mpsc::UnboundedReceiver<Batch>) -> ! {
        let mut route: Option<(u64, mpsc::UnboundedSender<_>, JoinSet<()>)> = None;
        while let Some(Batch { epoch, leader, requests }) = batches.recv().await {
            // This ends the task of the last epoch, which may be waiting for a dead leader.
            route.take_if(|(known, ..)| *known != epoch);
            let (_, queue, _) = route.get_or_insert_with(|| {
                let ((queue, waiting), mut task) = (mpsc::unbounded_channel(), JoinSet::new());
                task.spawn(self.clone().send_all(raft.clone(), [group, leader, epoch], waiting));
                (epoch, queue, task)
            });
            requests.into_iter().for_each(|request| _ = queue.send((Instant::now(), request)));
        }
        std::future::pending().await
    }

    /// Sends requests in numbered batches, each until it has arrived. The leader ignores repetitions.
    async fn send_all(
        self,
        raft: Raft,
        [group, leader, epoch]: [u64; 3],
        mut waiting: mpsc::UnboundedReceiver<(Instant, Request)>,
    ) {
        let is_awaited = |since: Instant| since.elapsed() < 2 * Duration::from_millis(TIMEOUT);
        let (sender, mut number) = (random_id(), 0);
        while let Some((since, first)) = waiting.recv().await {
            let (mut bytes, mut requests) = (first.size(), vec![first]);
            while bytes < BATCH_BYTES
                && let Ok((_, request)) = waiting.try_recv()
            {
                bytes += request.size();
                requests.push(request);
            }
            number += 1;
            let call = Call::Forward { epoch, batch: [sender, number], requests };
            while is_awaited(since) {
                let member = raft.metrics().borrow_watched().membership_config.get_node(&leader).cloned();
                if let Some(Member { address, .. }) = member
                    && let Ok(Reply::Received(true)) =
                        self.network.call(&address, [group, leader], &call).await
                {
                    break;
                }
                sleep(PAUSE).await;
            }
        }
    }

    /// Returns `None` while the node has no group, and no files of one.
    pub(crate) async fn status(&self) -> Option<StrongStatus> {
        let Some(group) = *self.group.borrow() else {
            let problem = self.damage.as_ref().map(Cause::to_string);
            let has_files = problem.is_some() || self.directory.join(RESTORED).exists();
            return has_files.then(|| StrongStatus {
                role: "joining".into(),
                problem,
                ..StrongStatus::default()
            });
        };
        // Raft's metrics count an entry only after its clients have their answers.
        let look = |db: &mut crate::db::Db| (db.keys.len(), db.has_leader(), db.applied_index());
        let (keys, has_leader, applied) = self.handle.of(Class::Admin).run(look).await.unwrap_or_default();
        let (group, role, problem) = (format!("{group:016x}"), "joining".into(), lock(&self.problem).clone());
        let status = StrongStatus { group, role, keys, problem, ..StrongStatus::default() };
        let Some(metrics) = self.raft.borrow().as_ref().map(metrics) else { return Some(status) };
        let all = metrics.membership_config.membership();
        let address = |id: u64| Some(all.get_node(&id)?.address.clone());
        let sorted = |ids: &mut dyn Iterator<Item = u64>| {
            let mut addresses: Vec<String> = ids.filter_map(address).collect();
            addresses.sort();
            addresses
        };
        // During a change (joint consensus), a request still needs a majority of the old voters.
        let voters = all.get_joint_config().first().cloned().unwrap_or_default();
        let role = match metrics.state {
            _ if all.get_node(&self.id).is_none() => "joining",
            ServerState::Leader if has_leader => "leader",
            _ if voters.contains(&self.id) => "voter",
            _ => "learner",
        };
        let purged = metrics.purged.map_or(0, |id| id.index);
        Some(StrongStatus {
            role: role.into(),
            leader: metrics.current_leader.filter(|_| has_leader).and_then(address),
            voters: sorted(&mut voters.iter().copied()),
            learners: sorted(&mut all.nodes().map(|(id, _)| *id).filter(|id| !voters.contains(id))),
            applied,
            log_entries: metrics.last_log_index.unwrap_or(0).saturating_sub(purged),
            ..status
        })
    }
}

/// Appends records without waiting for earlier ones, until the draft ends or one of them fails.
async fn append(raft: &Raft, mut records: mpsc::UnboundedReceiver<Blob>) -> Option<()> {
    let mut outcomes = FuturesOrdered::new();
    loop {
        tokio::select! {
            record = records.recv() => {
                let outcome = raft.client_write_many([Record(record?)], WriteOption::default()).await.ok()?;
                outcomes.push_back(outcome.into_future());
            }
            Some((outcome, _)) = outcomes.next() => {
                outcome?.ok()?.ok()?;
            }
        }
    }
}

fn config() -> Config {
    Config {
        heartbeat_interval: HEARTBEAT,
        heartbeat_min_interval: Some(HEARTBEAT / 2),
        election_timeout_min: ELECTION_TIMEOUT[0],
        election_timeout_max: ELECTION_TIMEOUT[1],
        // A node that was cut off must not depose a leader that works.
        enable_pre_vote: Some(true),
        enable_leader_restore: Some(false),
        // A leader that reaches no majority must not keep the others from electing one.
        quorum_loss_probe_interval: Some(3 * ELECTION_TIMEOUT[1]),
        // A follower whose disk was reset gets the entries again. Otherwise the leader would retry without a pause.
        allow_log_reversion: Some(true),
        // The followers write an entry while the leader does.
        broadcast_submitted_on_append: Some(true),
        // The state machine asks for snapshots, by the bytes of the entries.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        backoff: Some("20ms ...300ms".into()),
        ..Config::default()
    }
}

fn metrics(raft: &Raft) -> RaftMetrics<Types> {
    raft.metrics().borrow_watched().clone()
}

/// Runs blocking I/O on the blocking thread pool.
async fn blocking<R: Send + 'static>(work: impl FnOnce() -> io::Result<R> + Send + 'static) -> io::Result<R> {
    tokio::task::spawn_blocking(work).await?
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

// The log of the process must not show values.
impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}
