//! The state of the node: for `rejoin status`, for health checks and for Prometheus.

use std::sync::atomic::Ordering::Relaxed;

use axum::extract::State;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::future::OptionFuture;
use rejoin::{Codec, Replica};
use rejoin_net::hub::Stats;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::values::to_json;
use super::{Answer, ApiError, Node, json};
use crate::cluster::TICK;
use crate::cluster::replication::Progress;
use crate::db::Db;
use crate::error::Error;
use crate::keyspace::entry::Keys;
use crate::keyspace::members::NodeId;
use crate::metrics::Metrics;
use crate::objects::ObjectStatus;
use crate::raft::StrongStatus;
use crate::system::resident;

/// The maximum number of ticks for which `/health/ready` waits for the first attempts to connect.
const MAX_START_TICKS: usize = 8;

/// The state of a node.
#[derive(Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct NodeStatus {
    /// The address of the node.
    pub(crate) node: String,
    pub(crate) port: u16,
    pub(crate) redis: Option<u16>,
    pub(crate) version: String,
    /// The seconds since the start.
    pub(crate) uptime: u64,
    /// The resident memory of the process, in bytes.
    pub(crate) memory: u64,
    pub(crate) keys: usize,
    pub(crate) events: u128,
    pub(crate) unsettled: u128,
    /// A digest of the versions. Nodes with the same `state` have the same data.
    pub(crate) state: String,
    /// The error of the disk, while it fails.
    pub(crate) problem: Option<String>,
    pub(crate) engine: Option<EngineStatus>,
    /// Null without `--access-key`.
    pub(crate) hub: Option<HubStatus>,
    /// Null before `rejoin strong init`.
    pub(crate) strong: Option<StrongStatus>,
    /// Null on a node that keeps no chunks: one without a disk, or without links.
    pub(crate) objects: Option<ObjectStatus>,
    pub(crate) id: String,
    /// One of `member`, `retired` and `returning`.
    pub(crate) member_state: String,
    /// The addresses of the members whose data differs at equal versions.
    pub(crate) differs: Vec<String>,
    /// The running transfers of the keys, to and from nodes that the log of recent writes does not reach.
    pub(crate) transfers: Vec<TransferStatus>,
    /// True while the keys of a transfer are being merged. A request then waits for its own keys.
    pub(crate) is_merging: bool,
    /// True while the node lacks data after a salvage or an interrupted join, and has no peer.
    pub(crate) awaits_member: bool,
    /// False with `--no-discovery`.
    pub(crate) discovers: bool,
    /// The retired nodes.
    pub(crate) former: Vec<RetiredNode>,
    /// The other members.
    pub(crate) peers: Vec<PeerStatus>,
}

/// The state of the shards in NATS.
#[derive(Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct EngineStatus {
    pub(crate) problem: Option<String>,
    pub(crate) shards: usize,
    pub(crate) open: usize,
    pub(crate) unpublished: u128,
    pub(crate) holds_all: bool,
}

/// The state of the hub for documents.
#[derive(Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct HubStatus {
    /// The number of stored documents.
    pub(crate) documents: u64,
    /// A digest of their versions, which is equal on nodes that have the same documents.
    pub(crate) digest: String,
    /// The number of documents in memory.
    pub(crate) open: usize,
    pub(crate) clients: usize,
    /// The number of linked hubs.
    pub(crate) peers: usize,
    /// The number of times that a linked hub had another state at the same version. The log names the
    /// documents.
    pub(crate) splits: u64,
    /// The number of documents with changes that the engine may lack.
    pub(crate) unpublished: usize,
    /// True until the documents have been compared with the engine, after a start or an outage.
    pub(crate) behind: bool,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub(crate) struct TransferStatus {
    pub(crate) node: String,
    pub(crate) is_incoming: bool,
    /// The part of the keys that was sent or compared.
    pub(crate) percent: u64,
    pub(crate) bytes: u64,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub(crate) struct RetiredNode {
    pub(crate) node: String,
    pub(crate) id: String,
}

#[derive(Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct PeerStatus {
    pub(crate) node: String,
    pub(crate) id: String,
    /// True if it answers this node, directly or through others.
    pub(crate) answers: bool,
    /// One of `closed`, `open` and `half-open`.
    pub(crate) breaker: String,
    /// The number of events that it has not confirmed to this node; null without a connection.
    pub(crate) lacks: Option<u128>,
}

/// Read the state of the node
#[utoipa::path(get, path = "/v1/status", responses(
    (status = 200, description = "The address, ports, version, memory, keys and events of the node.",
     body = NodeStatus),
))]
pub(super) async fn status(State(node): State<Node>) -> Answer {
    let hub = node.peers().documents.map(|documents| {
        let engine = documents.engine.as_ref();
        let (unpublished, behind) = engine.map_or((0, false), |it| (it.unpublished(), it.is_behind()));
        let Stats { documents, digest, open_documents: open, clients, peers, splits, .. } =
            documents.hub.stats();
        HubStatus {
            documents,
            digest: format!("{digest:032x}"),
            open,
            clients,
            peers,
            splits,
            unpublished,
            behind,
        }
    });
    let strong = node.group().status().await;
    let status = node.admin().run(|db| status_of(db, hub)).await?;
    // This comes last, so that it covers all manifests of the state above.
    let objects = node.object_status().await;
    Ok(json(StatusCode::OK, to_json(&NodeStatus { strong, objects, ..status })))
}

fn status_of(db: &Db, hub: Option<HubStatus>) -> NodeStatus {
    let member = |(id, name): (&NodeId, &String)| {
        let peer = db.cluster.peers().iter().find(|peer| peer.id == *id);
        PeerStatus {
            node: name.clone(),
            id: id.to_string(),
            answers: db.cluster.answers(*id),
            breaker: db.cluster.breaker(name).name().into(),
            lacks: peer.map(|peer| peer.lacks),
        }
    };
    let transfer =
        |Progress { node, is_incoming, percent, bytes }| TransferStatus { node, is_incoming, percent, bytes };
    let retired = |(id, name): (&NodeId, &String)| RetiredNode { node: name.clone(), id: id.to_string() };
    NodeStatus {
        node: db.cluster.name().to_owned(),
        port: db.node.port,
        redis: db.node.redis,
        version: env!("CARGO_PKG_VERSION").into(),
        uptime: uptime(db),
        memory: resident(),
        keys: db.keys.len(),
        events: events(db),
        unsettled: unsettled(db),
        state: format!("{:032x}", state(db)),
        problem: db.keys.disk_error().map(ToString::to_string),
        engine: db.cache.as_ref().map(|cache| EngineStatus {
            problem: cache.problem_or_gap().map(ToString::to_string),
            shards: db.keys.sharding().count(),
            open: cache.open_shards(),
            unpublished: cache.unpublished(&db.keys),
            holds_all: cache.holds_all,
        }),
        hub,
        strong: None,
        objects: None,
        id: db.cluster.id().to_string(),
        member_state: db.cluster.member_state().name().into(),
        differs: db.cluster.differing().map(Into::into).collect(),
        transfers: db.cluster.transfers(&db.keys).into_iter().map(transfer).collect(),
        is_merging: db.keys.is_merging(),
        awaits_member: db.cluster.awaits_member() && db.cluster.peers().is_empty(),
        discovers: db.node.discovers,
        former: db.cluster.retired().iter().map(retired).collect(),
        peers: db.cluster.members().iter().map(member).collect(),
    }
}

/// Returns a digest of the versions of all shards. Nodes with equal digests have the same data.
fn state(db: &Db) -> u128 {
    // Without bounded counters, the cluster's replica has no data of clients.
    let replicas = db.keys.shards().iter().chain(db.keys.has_counters().then(|| db.keys.cluster()));
    let each = replicas.flat_map(|replica| replica.version().digest().to_le_bytes());
    // A node that is still merging has no digest that others have.
    each.chain(db.keys.is_merging().then(|| db.cluster.id().0.to_le_bytes()).into_iter().flatten())
        .collect::<Vec<u8>>()
        .digest()
}

fn uptime(db: &Db) -> u64 {
    db.cluster.uptime() / 1_000
}

/// Returns the number of events that the node has, its own and those of others.
pub(super) fn events(db: &Db) -> u128 {
    db.keys.shards().iter().map(|shard| shard.version().dot_count()).sum()
}

/// Returns the number of events that are not settled. Increments among them are kept one by one,
/// and take memory.
fn unsettled(db: &Db) -> u128 {
    let of = |shard: &Replica<Keys>| shard.version().difference(shard.state().horizon()).dot_count();
    db.keys.shards().iter().map(of).sum()
}

/// Check that the process answers
#[utoipa::path(get, path = "/health/live", responses((status = 200, description = "It does.")))]
pub(super) async fn live() -> &'static str {
    "ok\n"
}

/// Check that the node takes writes
///
/// It must have caught up with the others, also with objects, documents and strong keys. A node whose memory is full is ready: it
/// can remove keys, and answers reads.
#[utoipa::path(get, path = "/health/ready", responses((status = 200, description = "It does.")))]
pub(super) async fn ready(State(node): State<Node>) -> Result<&'static str, ApiError> {
    await_start(&node).await?;
    // This also fails if the event loop has ended.
    let check = |db: &mut Db| {
        if db.is_stopping {
            Err(Error::Stopping)
        } else {
            db.may_write().map(|()| db.cluster.last_catch_up())
        }
    };
    if let Some(catch_up) = node.admin().run(check).await??
        && node.peers().documents.is_none_or(|documents| documents.has_caught_up(catch_up))
        && node.group().is_ready().await
        && OptionFuture::from(node.objects.as_ref().map(|it| it.has_caught_up(catch_up))).await != Some(false)
    {
        return Ok("ok\n");
    }
    let message = "this node is catching up with the others";
    Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "behind", message, "try again, or ask another node"))
}

/// Waits for the first reports of the peers. It takes some ticks to find that no other node is running.
pub(super) async fn await_start(node: &Node) -> Result<(), Error> {
    for _ in 0..MAX_START_TICKS {
        if node.admin().run(|db| db.cluster.has_started()).await? {
            break;
        }
        tokio::time::sleep(TICK).await;
    }
    Ok(())
}

/// Read metrics for Prometheus
#[utoipa::path(get, path = "/metrics",
    responses((status = 200, description = "The text format of Prometheus, or OpenMetrics if `Accept` names it.")))]
pub(super) async fn metrics(State(node): State<Node>, headers: HeaderMap) -> Result<Response, ApiError> {
    let mut all = node.admin().run(|db| metrics_of(db)).await?;
    // The tasks of the connections count these, outside the event loop.
    all.counter(
        "peer_sent_bytes",
        "The bytes that were sent to other nodes",
        node.peers().sent.load(Relaxed),
    );
    let answers = (1..).zip(&node.answers).map(|(digit, count)| (format!("{digit}xx"), count.load(Relaxed)));
    all.counters("http_requests", "The answers, by the first digit of their status", "status", answers);
    let help = "The time from the head of an HTTP request to the head of its answer";
    all.histogram("http_request_duration_seconds", help, &node.latency);
    if let Some(documents) = node.peers().documents {
        add_hub_metrics(&mut all, documents.hub.stats());
        if let Some(engine) = &documents.engine {
            all.gauge(
                "hub_unpublished_documents",
                "The documents with changes that the engine may lack",
                engine.unpublished(),
            );
        }
    }
    if let Some(strong) = node.group().status().await {
        all.gauge(
            "strong_has_leader",
            "1 while a leader of the strong keyspace commits entries",
            strong.leader.is_some(),
        );
        let help = "1 while this node does not serve the strong keyspace, as after an error of the disk";
        all.gauge("strong_failed", help, strong.problem.is_some());
        all.gauge("strong_is_leader", "1 on that leader", strong.role == "leader");
        all.gauge("strong_voters", "The nodes that count for its majority", strong.voters.len());
        all.gauge("strong_keys", "The strong keys", strong.keys);
        all.gauge("strong_applied_index", "The last entry of the Raft log that was applied", strong.applied);
        all.gauge("strong_log_entries", "The entries of that log on the disk", strong.log_entries);
    }
    if let Some(objects) = node.object_status().await {
        all.gauge("objects", "The objects in all buckets", objects.count);
        all.gauge("chunks", "The chunks of objects on the disk", objects.chunks);
        all.gauge("chunk_bytes", "The size of those chunks", objects.bytes);
        all.gauge(
            "missing_chunks",
            "The chunks that manifests name, and that the node lacks",
            objects.missing,
        );
        all.counter("damaged_chunks", "The chunks that were found damaged", objects.damaged);
    }
    // Prometheus asks for OpenMetrics. A browser would download that type instead of showing it.
    let accepted = headers.get(ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
    let (kind, text) = if accepted.contains("application/openmetrics-text") {
        ("application/openmetrics-text; version=1.0.0; charset=utf-8", all.encode())
    } else {
        ("text/plain; version=0.0.4", all.encode_plain())
    };
    Ok(([(CONTENT_TYPE, kind)], text).into_response())
}

fn add_hub_metrics(all: &mut Metrics, hub: Stats) {
    all.gauge("hub_documents", "The stored documents", hub.documents);
    all.gauge("hub_open_documents", "The documents in memory", hub.open_documents);
    all.gauge("hub_clients", "The clients that are connected to the hub", hub.clients);
    all.gauge("hub_peers", "The hubs that are linked", hub.peers);
    all.counter("hub_peer_sent_bytes", "The bytes of messages to linked hubs", hub.peer_bytes);
    all.counter("hub_refusals", "The documents and edits that were refused", hub.refusals);
    all.counter("hub_splits", "The documents that differed from a peer's at equal versions", hub.splits);
}

fn metrics_of(db: &Db) -> Metrics {
    let mut all = Metrics::new();
    all.gauge("up_seconds", "The time since the start", uptime(db));
    all.gauge("keys", "The stored entries, including expired ones", db.keys.stored());
    let help = "The distance of the system clock from the time in use";
    all.gauge("clock_offset_milliseconds", help, db.cluster.clock_offset());
    let help = "1 while the node may be an older copy, and resets no counters";
    all.gauge("catching_up", help, !db.may_reset_all());
    let help = "The digests that differed from a peer's at equal versions";
    all.counter("digest_mismatches", help, db.cluster.digest_mismatches());
    let transfers = db.cluster.transfers(&db.keys).into_iter().filter(|transfer| transfer.is_incoming);
    let help = "The part of the keys that has arrived from a node";
    all.gauges("transfer_percent", help, "node", transfers.map(|transfer| (transfer.node, transfer.percent)));
    all.gauge("backlogged", "1 while writes wait for a transfer or a snapshot", db.keys.is_backlogged());
    all.counter("events", "The writes that the node knows", events(db));
    all.gauge(
        "unsettled_events",
        "The writes that some node may lack. Grows while one is away",
        unsettled(db),
    );
    all.counter("commands", "The commands that were executed", db.stats.commands);
    all.counter("redis_connections", "The connections of Redis clients", db.stats.connections);
    let help = "The time from reading a Redis request to sending its reply";
    all.histogram("redis_request_duration_seconds", help, &db.stats.slow.latency);
    all.counter("expired_keys", "The keys that this node has removed", db.keys.stats().expired);
    all.counter("evicted_keys", "The keys that this node has evicted", db.keys.stats().evicted);
    all.counter("hits", "The reads that have found a key", db.keys.stats().hits);
    all.counter("misses", "The reads that have found none", db.keys.stats().misses);
    all.gauge("memory_bytes", "The resident memory of the process", resident());
    all.gauge("disk_failed", "1 while nothing can be stored", db.keys.disk_error().is_some());
    all.gauge("members", "The nodes that count for a quorum", db.cluster.members().len() + 1);
    all.gauge("waiting_requests", "The requests that wait for other nodes", db.cluster.waiting());
    all.gauge("peers", "The nodes that are connected", db.cluster.peers().len());
    if let Some(cache) = &db.cache {
        all.gauge(
            "engine_failed",
            "1 while NATS cannot be used, or lacks a write that later ones wait for",
            cache.problem_or_gap().is_some(),
        );
        all.gauge("unpublished_events", "The writes that NATS lacks", cache.unpublished(&db.keys));
        all.counter("skipped_messages", "Unreadable messages", cache.counts.skipped);
        all.gauge("open_shards", "The shards in memory", cache.open_shards());
        all.gauge("shard_waits", "The requests that wait for shards", cache.waiting());
        all.counter("shard_closes", "The shards that were closed", cache.counts.closed);
        all.histogram("shard_open_seconds", "The time that a shard takes to open", &cache.counts.opened);
    }
    let lacks = db.cluster.peers().iter().map(|peer| (peer.name.clone(), peer.lacks));
    all.gauges("peer_lacks_events", "The events that a connected node has not confirmed", "node", lacks);
    let breakers = db.cluster.nodes().into_iter().map(|name| (name.clone(), db.cluster.breaker(&name) as u8));
    all.gauges("peer_breaker", "The breaker of a member: 0 closed, 1 half-open, 2 open", "node", breakers);
    all
}
