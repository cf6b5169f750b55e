//! The state of the node: for `rejoin status`, for health checks and for Prometheus.

use std::fmt::Write as _;
use std::sync::atomic::Ordering::Relaxed;

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use rejoin::{Codec, Replica};

use super::values::quoted;
use super::{Answer, ApiError, Node, json};
use crate::db::{Db, resident};
use crate::jetstream::{OPENING_BOUNDS, ShardCache};
use crate::keyspace::entry::Keys;
use crate::server::event_loop::TICK;
use crate::storage::identity::NodeId;

/// The maximum number of ticks for which `/health/ready` waits for the first attempts to connect.
const MAX_START_TICKS: usize = 8;

pub(super) async fn status(State(node): State<Node>) -> Answer {
    let work = |db: &mut Db| {
        format!(
            "{{\"node\": {}, \"port\": {}, \"redis\": {}, \"version\": \"{}\", \"uptime\": {}, \"memory\": {}, \"keys\": {}, \
             \"events\": {}, \"unsettled\": {}, \"state\": \"{:032x}\", \"problem\": {}, \"engine\": {}, {}}}",
            quoted(db.node.name.as_bytes()),
            db.node.port,
            db.node.redis.map_or_else(|| "null".into(), |port| port.to_string()),
            env!("CARGO_PKG_VERSION"),
            uptime(db),
            resident(),
            db.keys.len(),
            events(db),
            unsettled(db),
            state(db),
            db.problem.as_ref().map_or_else(|| "null".into(), |problem| quoted(problem.as_bytes())),
            engine(db),
            members(db)
        )
    };
    Ok(json(StatusCode::OK, node.admin().run(work).await?))
}

/// Returns the fields of the status that describe the members.
fn members(db: &Db) -> String {
    let named =
        |id: &NodeId, name: &String| format!("\"node\": {}, \"id\": \"{id}\"", quoted(name.as_bytes()));
    let peers = db.cluster.members.iter().map(|(id, name)| {
        let peer = db.peers.iter().find(|peer| peer.id == *id);
        // Without a connection, the number is unknown.
        let lacks = peer.map_or_else(|| "null".into(), |peer| peer.lacks.to_string());
        let answers = peer.map_or_else(|| db.liveness.answers(*id), |peer| peer.answers);
        let (named, breaker) = (named(id, name), db.breaker(name).name());
        format!("{{{named}, \"answers\": {answers}, \"breaker\": \"{breaker}\", \"lacks\": {lacks}}}")
    });
    let retired = db.cluster.retired.iter().map(|(id, name)| format!("{{{}}}", named(id, name)));
    format!(
        "\"id\": \"{}\", \"standing\": \"{}\", \"differs\": [{}], \"former\": [{}], \"peers\": [{}]",
        db.id(),
        db.member_state().name(),
        db.differing().map(|name| quoted(name.as_bytes())).collect::<Vec<_>>().join(", "),
        retired.collect::<Vec<_>>().join(", "),
        peers.collect::<Vec<_>>().join(", ")
    )
}

/// Returns the state of the shards in an engine, as JSON.
fn engine(db: &Db) -> String {
    let Some(places) = &db.engine else { return "null".into() };
    format!(
        "{{\"problem\": {}, \"shards\": {}, \"open\": {}, \"unpublished\": {}, \"holds_all\": {}}}",
        places.problem().map_or_else(|| "null".into(), |problem| quoted(problem.as_bytes())),
        db.keys.sharding,
        places.open_shards(),
        places.unpublished(&db.keys),
        places.holds_all
    )
}

/// Appends the histogram of the times that shards have taken to open.
fn opening_times(text: &mut String, places: &ShardCache) {
    let (name, (counts, sum)) = ("rejoin_shard_open_seconds", places.counts.opened);
    _ = writeln!(text, "# HELP {name} The time that a shard takes to open.\n# TYPE {name} histogram");
    for (bound, count) in OPENING_BOUNDS.iter().zip(counts) {
        _ = writeln!(text, "{name}_bucket{{le=\"{}\"}} {count}", bound.to_string().replace("inf", "+Inf"));
    }
    _ = writeln!(text, "{name}_sum {sum}\n{name}_count {}", counts[counts.len() - 1]);
}

/// Returns a digest of the versions of all shards. Nodes with equal digests have the same data.
fn state(db: &Db) -> u128 {
    let each = db.keys.all.iter().flat_map(|shard| shard.version().digest().to_le_bytes());
    each.collect::<Vec<u8>>().digest()
}

fn uptime(db: &Db) -> u64 {
    db.expiry.uptime / 1_000
}

/// Returns the number of events that the node has, its own and those of others.
pub(super) fn events(db: &Db) -> u128 {
    db.keys.all.iter().map(|shard| shard.version().dot_count()).sum()
}

/// Returns the number of events that are not settled. Increments among them are kept one by one,
/// and take memory.
fn unsettled(db: &Db) -> u128 {
    let of = |shard: &Replica<Keys>| shard.version().difference(shard.state().horizon()).dot_count();
    db.keys.all.iter().map(of).sum()
}

pub(super) async fn live() -> &'static str {
    "ok\n"
}

/// Succeeds if the node has caught up, and can take writes. A node whose memory is full is ready: it
/// can remove keys, and answers reads.
pub(super) async fn ready(State(node): State<Node>) -> Result<&'static str, ApiError> {
    // Right after the start, it takes some ticks to find that no other node is running.
    for _ in 0..MAX_START_TICKS {
        if node.admin().run(|db| db.readiness.has_started()).await? {
            break;
        }
        tokio::time::sleep(TICK).await;
    }
    // This also fails if the event loop has ended.
    let ready = node.admin().run(|db| db.may_write().map(|()| db.readiness.is_ready())).await?;
    if ready? {
        return Ok("ok\n");
    }
    let message = "this node is catching up with the others";
    Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "behind", message, "try again, or ask another node"))
}

/// Returns the metrics in the text format of Prometheus.
pub(super) async fn metrics(State(node): State<Node>) -> Result<Response, ApiError> {
    let work = |db: &mut Db| {
        let mut text = String::new();
        let stats = db.stats;
        let mut add = |name: &str, kind: &str, help: &str, value: u128| {
            _ = write!(
                text,
                "# HELP rejoin_{name} {help}\n# TYPE rejoin_{name} {kind}\nrejoin_{name} {value}\n"
            );
        };
        add("up_seconds", "gauge", "The time since the start.", uptime(db).into());
        add("keys", "gauge", "The stored entries, including expired ones.", db.keys.stored() as u128);
        let help = "The distance of the system clock from the time in use.";
        add("clock_offset_milliseconds", "gauge", help, db.expiry.clock_offset.into());
        let help = "1 while the node may be an older copy, and resets no counters.";
        add("catching_up", "gauge", help, db.own_writers().is_some().into());
        let help = "The digests that differed from a peer's at equal versions.";
        add("digest_mismatches_total", "counter", help, db.digests.mismatches.into());
        add("events_total", "counter", "The writes that the node knows.", events(db));
        let help = "The writes that some node may lack. Grows while one is away.";
        add("unsettled_events", "gauge", help, unsettled(db));
        add("commands_total", "counter", "The commands that were executed.", stats.commands.into());
        add(
            "redis_connections_total",
            "counter",
            "The connections of Redis clients.",
            stats.connections.into(),
        );
        add(
            "expired_keys_total",
            "counter",
            "The keys that this node has removed.",
            db.keys.stats.expired.into(),
        );
        add("hits_total", "counter", "The reads that have found a key.", db.keys.stats.hits.into());
        add("misses_total", "counter", "The reads that have found none.", db.keys.stats.misses.into());
        add("memory_bytes", "gauge", "The resident memory of the process.", resident().into());
        add("disk_failed", "gauge", "1 while nothing can be stored.", db.problem.is_some().into());
        let members = db.cluster.members.len() + 1;
        add("members", "gauge", "The nodes that count for a quorum.", members as u128);
        let help = "The requests that wait for other nodes.";
        add("waiting_requests", "gauge", help, db.quorum_waits.len() as u128);
        add("peers", "gauge", "The nodes that are connected.", db.peers.len() as u128);
        if let Some(places) = &db.engine {
            add("engine_failed", "gauge", "1 while NATS cannot be used.", places.problem().is_some().into());
            add("unpublished_events", "gauge", "The writes that NATS lacks.", places.unpublished(&db.keys));
            add("skipped_messages_total", "counter", "Unreadable messages.", places.counts.skipped.into());
            add("open_shards", "gauge", "The shards in memory.", places.open_shards() as u128);
            add("shard_waits", "gauge", "The requests that wait for shards.", places.waiting() as u128);
            add("shard_closes_total", "counter", "The shards that were closed.", places.counts.closed.into());
            opening_times(&mut text, places);
        }
        let help = "The events that a connected node has not confirmed.";
        _ = writeln!(text, "# HELP rejoin_peer_lacks_events {help}\n# TYPE rejoin_peer_lacks_events gauge");
        // A metric with a label has one line for each of its values.
        for peer in &db.peers {
            _ = writeln!(
                text,
                "rejoin_peer_lacks_events{{node={}}} {}",
                quoted(peer.name.as_bytes()),
                peer.lacks
            );
        }
        let help = "The breaker of a member: 0 closed, 1 half-open, 2 open.";
        _ = writeln!(text, "# HELP rejoin_peer_breaker {help}\n# TYPE rejoin_peer_breaker gauge");
        for name in db.nodes() {
            let breaker = db.breaker(&name) as u8;
            _ = writeln!(text, "rejoin_peer_breaker{{node={}}} {breaker}", quoted(name.as_bytes()));
        }
        text
    };
    let mut text = node.admin().run(work).await?;
    // The tasks of the connections count this, outside the event loop.
    let sent = node.peers().sent.load(Relaxed);
    _ = write!(
        text,
        "# HELP rejoin_peer_sent_bytes_total The bytes that were sent to other nodes.\n\
         # TYPE rejoin_peer_sent_bytes_total counter\nrejoin_peer_sent_bytes_total {sent}\n"
    );
    text.push_str("# HELP rejoin_http_requests_total The answers, by the first digit of their status.\n");
    text.push_str("# TYPE rejoin_http_requests_total counter\n");
    for (at, count) in node.answers.iter().enumerate() {
        _ = writeln!(text, "rejoin_http_requests_total{{status=\"{}xx\"}} {}", at + 1, count.load(Relaxed));
    }
    Ok(([(CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response())
}
