//! The nodes of the group. An operator founds it once. From then on its leader makes it follow the
//! [list of members](crate::cluster::membership), through Raft: without a majority, nothing changes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use openraft::type_config::alias::StoredMembershipOf;
use openraft::vote::leader_id_adv::LeaderId;
use openraft::{ChangeMembers, LogId, Membership, RaftMetrics};
use rejoin::{Causal, Replica};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::machine::{self, Capture, Position};
use super::network::{Call, Hello, Reply, expected};
use super::{Group, Member, PAUSE, Raft, Types, blocking, lock, metrics};
use crate::db::Db;
use crate::db::handle::Class;
use crate::db::proposal::{Head, encode};
use crate::error::Error;
use crate::keyspace::members::NodeId;
use crate::storage::parts::write_state;
use crate::storage::strong::{NewFile, RESTORED, SNAPSHOT, random_id};
use crate::system::clock;

/// Further voters would slow each write, and two may fail already.
pub(crate) const MAX_VOTERS: usize = 5;
/// The number of entries that a learner may lack when it becomes a voter.
const MAX_LAG: u64 = 256;
/// The time between two looks at the members, and the timeout for their answers.
const INTERVAL: Duration = Duration::from_millis(500);
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for which a node is reserved for a group that is being founded, and for which the founder waits
/// for the voters.
const FOUNDING_TIMEOUT: Duration = Duration::from_secs(10);
/// The time after its start at which a restored node takes itself for the only one. Nodes of the old store
/// would have connected by then.
const ALONE_AFTER: u64 = 4_500;

const LOST_MAJORITY: &str = "most voters were retired, or their directories were replaced by copies or empty \
    ones. Start and admit a retired one, or found a new group from a backup of a directory: see `rejoin restore --help`";

/// The answer to `rejoin strong init`.
#[derive(Serialize, Deserialize, utoipa::ToSchema)]
pub(crate) struct Founded {
    /// False if the store had a group before.
    pub(crate) is_new: bool,
    /// The addresses of the voters.
    pub(crate) voters: Vec<String>,
}

/// The reason why no group was founded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FoundingError {
    #[error("{0} does not answer ({1}), and might have a group already: start it, or retire it")]
    Missing(String, io::Error),
    #[error("another node is founding the group at this moment")]
    Claimed,
    #[error("{0} has the strong keys of a backup, and founds their group by itself")]
    Restored(String),
    #[error("the group cannot be stored: {0}")]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Node(#[from] Error),
}

/// The list of members, as far as the group needs it.
struct List {
    /// The addresses of the other members.
    addresses: BTreeSet<String>,
    retired: BTreeSet<NodeId>,
    /// True if a restored node cannot tell yet whether its old store is running.
    may_be_incomplete: bool,
}

impl Group {
    pub(super) async fn hello(&self, claim: Option<u64>) -> io::Result<Hello> {
        if let Some(damage) = &self.damage {
            return Err(io::Error::other(damage.to_string()));
        }
        let is_claimed = claim.is_some_and(|group| {
            let mut claimed = lock(&self.claim);
            claimed.take_if(|(_, since)| since.elapsed() > FOUNDING_TIMEOUT);
            claimed.get_or_insert((group, Instant::now())).0 != group
        });
        if claim.is_some() && !is_claimed {
            // The group will need this id, also if the node restarts before it has joined.
            let _joining = self.joining.lock().await;
            if self.group.borrow().is_none() {
                self.store(None, false).await?;
            }
        }
        let member = Member { id: self.peers.id, address: self.peers.name.to_string() };
        let (group, is_restored) = (*self.group.borrow(), self.directory.join(RESTORED).exists());
        Ok(Hello { id: self.id, member, group, is_claimed, is_restored })
    }

    async fn ask(&self, address: &str, claim: Option<u64>) -> io::Result<Hello> {
        if address == self.peers.name.to_string() {
            return self.hello(claim).await;
        }
        let reply =
            timeout(HELLO_TIMEOUT, self.network.call(address, [0; 2], &Call::Hello { claim })).await??;
        expected(if let Reply::Hello(hello) = reply { Some(hello) } else { None })
    }

    /// Joins a group, unless the node has one. Returns the one that it has now.
    pub(super) async fn join(&self, group: u64) -> u64 {
        *lock(&self.called_at) = Instant::now();
        if let Some(own) = *self.group.borrow() {
            return own;
        }
        let _joining = self.joining.lock().await;
        let own = *self.group.borrow();
        own.unwrap_or_else(|| {
            // An attempt to found another group may have left one.
            _ = std::fs::remove_file(self.directory.join(SNAPSHOT));
            if self.directory.join(RESTORED).exists() {
                warn!("the store has strong keys already, so this node drops those of its backup");
            }
            self.group.send_replace(Some(group));
            group
        })
    }

    /// Returns true if a connected node has a group.
    pub(super) async fn has_group_elsewhere(&self) -> bool {
        let answering =
            self.peers.handle.of(Class::Admin).run(|db| db.cluster.answering()).await.unwrap_or_default();
        let answers = join_all(answering.iter().map(|address| self.ask(address, None))).await;
        answers.into_iter().flatten().any(|hello| hello.group.is_some())
    }

    async fn list(&self) -> Result<List, Error> {
        let read = |db: &mut Db| {
            let own = db.keys.is_retired(db.cluster.id()).then(|| db.cluster.id());
            let retired = db.cluster.retired().keys().copied().chain(own).collect();
            let is_unsure = db.keys.is_from_shared_store() && db.cluster.uptime() < ALONE_AFTER;
            let may_be_incomplete = is_unsure && db.cluster.members().is_empty();
            List { addresses: db.cluster.nodes(), retired, may_be_incomplete }
        };
        self.peers.handle.of(Class::Peers).run(read).await
    }

    /// Founds the group of all members, unless one of them has a group. Waits until the voters have joined.
    pub(crate) async fn init(&self) -> Result<Founded, FoundingError> {
        if !self.peers.handle.takes_links() {
            return Err(Error::NeedsLinks.into());
        }
        let begun = Instant::now();
        let is_new = loop {
            match self.found().await {
                // The nodes may be starting, or running this command too.
                Err(FoundingError::Missing(..)) if begun.elapsed() < HELLO_TIMEOUT => {}
                Err(FoundingError::Claimed | FoundingError::Restored(_))
                    if begun.elapsed() < FOUNDING_TIMEOUT => {}
                outcome => break outcome?,
            }
            sleep(5 * PAUSE).await;
        };
        let begun = Instant::now();
        loop {
            let status = self.status().await.unwrap_or_default();
            let replication = self.raft.borrow().as_ref().and_then(|raft| metrics(raft).replication);
            let have_joined = replication.iter().flatten().all(|(_, last)| last.is_some());
            if status.leader.is_some() && have_joined || begun.elapsed() > FOUNDING_TIMEOUT {
                let voters = status.leader.map(|_| status.voters).ok_or(Error::NoLeader)?;
                return Ok(Founded { is_new, voters });
            }
            sleep(PAUSE).await;
        }
    }

    /// Founds the group for the keys of a backup, as soon as that is possible.
    pub(super) async fn found_restored(&self) -> ! {
        while self.directory.join(RESTORED).exists() {
            if self.list().await.is_ok_and(|list| !list.may_be_incomplete)
                && let Err(error) = self.found().await
            {
                self.peers.log_once(format!("the restored strong keys have no group yet: {error}"));
            }
            sleep(INTERVAL / 2).await;
        }
        std::future::pending().await
    }

    /// Returns false if there is a group already.
    async fn found(&self) -> Result<bool, FoundingError> {
        if self.group.borrow().is_some() {
            return Ok(false);
        }
        let mut addresses = self.list().await?.addresses;
        addresses.insert(self.peers.name.to_string());
        let ask = async |address: &String, claim| {
            self.ask(address, claim).await.map_err(|error| FoundingError::Missing(address.clone(), error))
        };
        let answers = join_all(addresses.iter().map(|address| ask(address, None))).await;
        if answers.iter().flatten().any(|hello| hello.group.is_some()) {
            return Ok(false);
        }
        let all: BTreeMap<u64, Hello> =
            answers.into_iter().map(|it| it.map(|it| (it.id, it))).collect::<Result<_, _>>()?;
        if let Some(other) =
            all.values().find(|hello| hello.is_restored).filter(|_| !all[&self.id].is_restored)
        {
            return Err(FoundingError::Restored(other.member.address.clone()));
        }
        // All founders reserve the nodes in one order, so only one gets past the first.
        let group = random_id();
        for Hello { member, .. } in all.values() {
            let hello = ask(&member.address, Some(group)).await?;
            if hello.is_claimed || hello.group.is_some() {
                return Err(FoundingError::Claimed);
            }
        }
        let voters =
            [self.id].into_iter().chain(all.keys().copied().filter(|id| *id != self.id)).take(MAX_VOTERS);
        let voters = vec![voters.collect()];
        let members: BTreeMap<u64, Member> = all.into_iter().map(|(id, hello)| (id, hello.member)).collect();
        let members = Membership::new(voters, members).map_err(io::Error::other)?;
        let _joining = self.joining.lock().await;
        if self.group.borrow().is_some() {
            return Ok(false);
        }
        let directory = self.directory.clone();
        blocking(move || write_first_snapshot(&directory, members)).await?;
        info!(group = %format!("{group:016x}"), "founding the group of the strong keyspace");
        self.group.send_replace(Some(group));
        Ok(true)
    }

    /// Returns true if the node has strong keys. With a majority, they have all writes so far afterwards.
    pub(crate) async fn prepare_backup(&self) -> Result<bool, Error> {
        if self.damage.is_some() {
            return Err(Error::StrongDamaged);
        }
        if self.group.borrow().is_none() && !self.directory.join(RESTORED).exists() {
            return if self.has_group_elsewhere().await { Err(Error::NoStrongKeys) } else { Ok(false) };
        }
        _ = self.handle.decide(None, HELLO_TIMEOUT).await;
        if Capture::begin(&self.handle).await?.next_index > 0 { Ok(true) } else { Err(Error::NoStrongKeys) }
    }

    /// Looks for the running nodes, while this one leads or has no leader. The leader also changes the group.
    pub(super) async fn follow_members(&self, raft: &Raft, group: u64) -> ! {
        let mut heard = Instant::now();
        loop {
            let has_leader = self.status().await.is_some_and(|status| status.leader.is_some());
            if has_leader {
                (*lock(&self.problem), heard) = (None, Instant::now());
            }
            if (raft.is_leader() || !has_leader)
                && let Ok(list) = self.list().await
            {
                let own = [self.peers.name.to_string()];
                let answers = join_all(list.addresses.iter().chain(&own).map(|at| self.ask(at, None))).await;
                let (joinable, strangers): (Vec<_>, Vec<_>) =
                    answers.into_iter().flatten().partition(|hello| hello.group.is_none_or(|it| it == group));
                for Hello { member, .. } in strangers {
                    self.peers.log_once(format!("node {}: it has another strong keyspace", member.address));
                }
                let running = joinable.into_iter().map(|hello| (hello.id, hello.member));
                let running = running.filter(|(_, member)| !list.retired.contains(&member.id)).collect();
                self.network.set_addresses(&running);
                // A node that has just started may know only former voters.
                if heard.elapsed() > FOUNDING_TIMEOUT / 2
                    && has_lost_majority(
                        metrics(raft).membership_config.membership(),
                        &running,
                        &list.retired,
                    )
                {
                    self.peers.log_once(LOST_MAJORITY.into());
                    *lock(&self.problem) = Some(LOST_MAJORITY.into());
                }
                while raft.is_leader()
                    && let Some(change) = next_change(&metrics(raft), &running, &list.retired)
                {
                    info!(?change, "changing the group of the strong keyspace");
                    // The commit may need a node that only the next look finds. The change stays in the log.
                    let changed = timeout(HELLO_TIMEOUT, raft.change_membership(change, true)).await;
                    if !matches!(changed, Ok(Ok(_))) {
                        break;
                    }
                    sleep(PAUSE).await;
                }
            }
            sleep(INTERVAL).await;
        }
    }
}

/// Writes the snapshot with which a group begins: the keys of a backup, or none. Raft sends it to the others.
fn write_first_snapshot(directory: &std::path::Path, members: Membership<u64, Member>) -> io::Result<()> {
    let restored = machine::find(&directory.join(RESTORED))?.as_ref().map(machine::read).transpose()?;
    let (now, state) = restored.map_or((clock(), Causal::default()), |(_, head, state)| (head.now(), state));
    let first = Some(LogId::new(LeaderId { term: 0, node_id: 0 }, 0));
    let position =
        Position { last_log_id: first, last_membership: StoredMembershipOf::<Types>::new(first, members) };
    let mut new = NewFile::create(directory)?;
    new.write_part(&encode(&position))?;
    new.write_part(&encode(&Head::at(now)))?;
    write_state(Replica::over(state), new.output())?;
    new.finish()?;
    new.keep(SNAPSHOT)
}

/// Returns the ids that will not return. A node that does not answer stays, until it is retired or another one
/// runs in its place.
fn gone(
    group: &Membership<u64, Member>,
    running: &BTreeMap<u64, Member>,
    retired: &BTreeSet<NodeId>,
) -> BTreeSet<u64> {
    let is_gone = |(id, old): &(&u64, &Member)| {
        let is_replaced = running.values().any(|new| new.id == old.id || new.address == old.address);
        !running.contains_key(id) && (is_replaced || retired.contains(&old.id))
    };
    group.nodes().filter(is_gone).map(|(id, _)| *id).collect()
}

/// Returns true if half of the voters are gone.
fn has_lost_majority(
    group: &Membership<u64, Member>,
    running: &BTreeMap<u64, Member>,
    retired: &BTreeSet<NodeId>,
) -> bool {
    let gone = gone(group, running, retired);
    group.get_joint_config().iter().any(|voters| 2 * voters.intersection(&gone).count() >= voters.len())
}

/// Returns the next step towards a group of the members.
fn next_change(
    metrics: &RaftMetrics<Types>,
    running: &BTreeMap<u64, Member>,
    retired: &BTreeSet<NodeId>,
) -> Option<ChangeMembers<u64, Member>> {
    let group = metrics.membership_config.membership();
    let mut new = running.clone();
    new.retain(|id, member| group.get_node(id) != Some(member));
    if !new.is_empty() {
        return Some(ChangeMembers::SetNodes(new));
    }
    let gone = gone(group, running, retired);
    let is_current = |id: &u64| {
        let last = metrics.replication.as_ref().and_then(|all| *all.get(id)?);
        running.contains_key(id)
            && last.is_some_and(|last| Some(last.index + MAX_LAG) >= metrics.last_log_index)
    };
    let voters = group.get_joint_config().last()?.difference(&gone).copied();
    let voters: BTreeSet<u64> =
        voters.chain(group.non_write_voter_ids().filter(is_current)).take(MAX_VOTERS).collect();
    if group.get_joint_config().iter().ne([&voters]) {
        return (!voters.is_empty()).then_some(ChangeMembers::ReplaceAllVoters(voters));
    }
    (!gone.is_empty()).then_some(ChangeMembers::RemoveNodes(gone))
}
