//! The changes of keys, as server-sent events.

use std::collections::VecDeque;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::oneshot::Receiver;

use super::accept::stopping;
use super::key_info::KeyInfo;
use super::openapi::Watching;
use super::request::MAX_KEY_BYTES;
use super::request_parts::RequestParts;
use super::values::{quoted_len, to_json};
use super::{Answer, Node};
use crate::db::Db;
use crate::db::budget::{FREE_BYTES, Lease, Unsent, is_scarce};
use crate::db::handle::Class;

/// The maximum number of changes that are read in one iteration.
const MAX_CHANGES: usize = 256;
/// The size of their keys and values, in bytes, after which the rest is read in another iteration.
const MAX_ITERATION_BYTES: usize = 1 << 18;
/// The largest value that is sent with its change, in bytes.
const MAX_VALUE_BYTES: usize = 1 << 16;

/// A client that watches keys. It receives the latest value of each key that has changed since its
/// last event. So nothing is queued for a slow client.
struct Watcher {
    node: Node,
    /// The run of the node and the number of the last change that the client has received; `None`
    /// before the first event.
    known: Option<(u64, u64)>,
    prefix: Vec<u8>,
    /// The end of the wait for a change, if the client has had all so far.
    changed: Option<Receiver<u64>>,
    /// The events that are still to be sent.
    events: VecDeque<Event>,
    lease: Lease,
}

/// Watch changes
///
/// Each event has a key with its latest value. The first event is `ready`: read the keys after it.
/// A client that reconnects sends the id of its last event, as browsers do. The event `reset` means
/// that too much has changed in between: read all keys again.
#[utoipa::path(get, path = "/v1/watch", params(Watching), responses(
    (status = 200, description = "Server-sent events.", content_type = "text/event-stream", body = String),
))]
pub(super) async fn watch(State(node): State<Node>, parts: RequestParts, headers: HeaderMap) -> Answer {
    let last = headers.get("last-event-id").and_then(|id| id.to_str().ok());
    let known = last.map(|id| {
        let (run, number) = id.split_once('-').unwrap_or_default();
        // An id that cannot be read counts as one of another run, so the client receives a `reset`.
        (run.parse().unwrap_or_default(), number.parse().unwrap_or_default())
    });
    // Changes on other nodes are found by comparison with the copy that this node has of a shard.
    for shard in node.handle().run(|db| db.never_opened()).await? {
        node.open(&parts, &[shard]).await?;
    }
    let prefix = parts.params.prefix.clone().into_bytes();
    let watcher =
        Watcher { node, known, prefix, changed: None, events: VecDeque::new(), lease: Lease::default() };
    Ok(events(stream::unfold(watcher, |watcher| watcher.next())))
}

/// Returns an answer that continues until the client leaves, or the node stops.
pub(super) fn events(
    events: impl futures_util::Stream<Item = Result<Event, !>> + Send + 'static,
) -> Response {
    // This header tells nginx not to collect events before it sends them.
    let answer = (
        [("x-accel-buffering", "no")],
        Sse::new(events.take_until(stopping())).keep_alive(KeepAlive::default()),
    );
    answer.into_response().map(|body| Body::from_stream(body.into_data_stream().map_ok(leased)))
}

fn leased(event: Bytes) -> Bytes {
    let mut lease = Lease::default();
    lease.set(2 * event.len());
    Bytes::from_owner(Unsent::new(event, lease))
}

impl Watcher {
    async fn next(mut self) -> Option<(Result<Event, !>, Self)> {
        let mut closed = None;
        while self.events.is_empty() {
            self.lease = Lease::default();
            let handle = self.node.handle().of(Class::Watchers);
            let _pin = handle.open(closed.as_slice(), None).await.ok()?;
            if let Some(changed) = self.changed.take() {
                // The sender is dropped when the node stops, and the stream ends.
                let skipped = changed.await.ok()?;
                self.known = self.known.map(|(run, number)| (run, number.max(skipped)));
            }
            let (known, prefix) = (self.known, self.prefix.clone());
            let look = move |db: &mut Db| {
                let mut lease = Lease::default();
                let (events, known) = look(db, known, &prefix, &mut lease);
                // The wait begins in the same iteration as the look, so no change is missed between them.
                let now = db.keys.now();
                let is_current = db.keys.changes_mut().now(now) == known.1;
                (
                    events,
                    lease,
                    known,
                    next_closed(db, known.1),
                    is_current.then(|| db.pubsub.watchers.add(prefix)),
                )
            };
            let (events, lease, known, shard, changed) = handle.run(look).await.ok()?;
            self.changed = changed;
            (self.events, self.lease, self.known, closed) = (events, lease, Some(known), shard);
        }
        let event = self.events.pop_front()?;
        Some((Ok(event), self))
    }
}

/// Returns the events since the last change that a client has received, and its new position.
fn look(
    db: &mut Db,
    known: Option<(u64, u64)>,
    prefix: &[u8],
    lease: &mut Lease,
) -> (VecDeque<Event>, (u64, u64)) {
    // The numbers of changes begin anew with each start, so the id of an event also names the run. Nodes may
    // start in the same millisecond.
    let (run, now) = (db.node.begun + (db.cluster.id().0 >> 32), db.keys.now());
    let last = db.keys.changes_mut().now(now);
    let at = |number: u64| format!("{run}-{number}");
    let Some((_, number)) = known.filter(|(known, _)| *known == run) else {
        let event = match known {
            None => Event::default().event("ready").data("changes follow; read the keys now"),
            Some(_) => missed(),
        };
        return ([event.id(at(last))].into(), (run, last));
    };
    let Some(changes) = db.keys.changes_mut().since(number, now) else {
        return ([missed().id(at(last))].into(), (run, last));
    };
    let changes: Vec<u64> = changes.take(MAX_CHANGES).map(|(number, _)| number).collect();
    let (mut events, mut size, mut omitted, mut last) = (VecDeque::new(), 0, 0, number);
    // Each client that does not read keeps its events in memory.
    let (max_bytes, max_value_bytes) =
        if is_scarce() { (FREE_BYTES / 4, FREE_BYTES / 4) } else { (MAX_ITERATION_BYTES, MAX_VALUE_BYTES) };
    for next in &changes {
        let Some(key) = db.keys.changes().key(*next) else { break };
        if size > max_bytes || omitted > MAX_ITERATION_BYTES || !db.has_open(db.keys.of(key)) {
            break;
        }
        last = *next;
        // The last part of a trim is a change of its own.
        if db.keys.is_trimming(key) {
            continue;
        }
        // Redis clients can write keys of any length.
        if key.starts_with(prefix) && key.len() > MAX_KEY_BYTES && lease.add(quoted_len(key)).is_err() {
            events.push_back(missed().id(at(last)));
            break;
        } else if key.starts_with(prefix) {
            let info = KeyInfo::new(key, db.keys.get(key), now, max_value_bytes);
            let text = to_json(&info);
            (size, omitted) = (size + text.len(), omitted + info.omitted_bytes);
            events.push_back(Event::default().id(at(last)).data(text));
        }
    }
    // The buffer of an event grows to twice its size.
    lease.set(lease.added() + 2 * size);
    (events, (run, last))
}

/// Returns the shard of the next change, if it was closed before the client could read the value.
fn next_closed(db: &mut Db, number: u64) -> Option<usize> {
    let (now, sharding) = (db.keys.now(), db.keys.sharding());
    let (_, key) = db.keys.changes_mut().since(number, now)?.next()?;
    Some(sharding.of(key)).filter(|shard| !db.has_open(*shard))
}

/// Returns the event for a client whose last change is no longer recorded, or belongs to another
/// run of the node.
fn missed() -> Event {
    Event::default().event("reset").data("changes were missed; read the keys anew")
}
