//! All nodes as seen from this one: which can be reached, how many events each lacks, and what each
//! reads under the same keys.
//!
//! A browser lets a page send requests only to the node from which it was loaded. So this node asks
//! the others, and forwards requests to them.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{
    ACCEPT, AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, ETAG, HOST, IF_MATCH, IF_NONE_MATCH,
};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::sse::Event;
use axum::response::{IntoResponse, Response};
use futures_util::{future, stream};
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use rejoin::{Codec, Version};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};
use utoipa::ToSchema;

use super::key_info::{KeyInfo, Sibling};
use super::keys::{INERT, SIBLINGS, page};
use super::openapi::Paging;
use super::request_parts::RequestParts;
use super::session_token::TOKEN;
use super::values::{quoted_len, to_json};
use super::watch::events;
use super::{Answer, ApiError, Node, json};
use crate::config::Address;
use crate::db::Db;
use crate::db::budget::Lease;
use crate::hex::{hex, unhex};
use crate::keyspace::entry::{Blob, Entry, View};
use crate::objects::ObjectStatus;

/// The pause between two rounds of requests to all nodes.
const PAUSE: Duration = Duration::from_millis(150);
/// The timeout for the answer of a node.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The time for which an address counts as authenticated after its handshake.
const AUTHENTIC_FOR: Duration = Duration::from_secs(5);
/// The largest value that is shown, in bytes.
const MAX_VALUE_BYTES: usize = 2_000;

/// The keys of the demo's stock, in both keyspaces.
pub(crate) const BOOKS: &str = "books";
pub(crate) const SOLD: &str = "sold";

/// Several nodes in one process, between which the page can inject faults.
pub(crate) trait Demo: Send + Sync {
    /// Returns the routes for the commands of the page.
    fn routes(self: Arc<Self>) -> Router<Node>;

    fn faults(&self) -> Faults;
}

/// The connections that are cut and the nodes that are stopped, by the names of the nodes.
#[derive(Serialize)]
pub(crate) struct Faults {
    pub(crate) cut: Vec<[String; 2]>,
    pub(crate) stopped: Vec<String>,
}

/// The state of one node, with some of its keys.
#[derive(Serialize, Deserialize, ToSchema)]
pub(super) struct NodeView {
    node: String,
    pub(super) id: String,
    pub(super) member_state: String,
    redis: Option<u16>,
    /// The number of keys.
    count: usize,
    /// The percentage of another node's keys that has arrived, during a transfer.
    received: Option<u64>,
    /// The nodes that are connected.
    peers: Vec<String>,
    /// For each shard, the id under which the node writes, and the version in hexadecimal digits.
    shards: Vec<(String, String)>,
    keys: Vec<KeyInfo>,
    has_more: bool,
    strong: Option<StrongView>,
    objects: Option<ObjectStatus>,
}

/// The part of a node in the strong keyspace.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub(super) struct StrongView {
    is_leader: bool,
    has_leader: bool,
    /// In a demo: the books that are left and those that were sold, in the eventual keys and in the strong ones.
    stocks: Vec<[i64; 2]>,
}

impl NodeView {
    /// Returns the version of each shard; `None` for a malformed one.
    pub(super) fn versions(&self) -> impl Iterator<Item = Option<Version>> {
        self.shards.iter().map(|(_, hex)| Version::decode(&unhex(hex.as_bytes())?).ok())
    }
}

/// An event for the page.
#[derive(Serialize)]
struct Overview {
    nodes: Vec<Column>,
    rows: Vec<Row>,
    has_more: bool,
    demo: Option<Faults>,
}

/// A node on the page. The fields after `lacks` are `None` while it does not answer.
#[derive(Serialize)]
struct Column {
    name: String,
    is_here: bool,
    is_up: bool,
    lacks: Option<u64>,
    redis: Option<u16>,
    count: Option<usize>,
    received: Option<u64>,
    peers: Option<Vec<String>>,
    strong: Option<StrongView>,
    objects: Option<ObjectStatus>,
}

/// A key, with the value that each node reads.
#[derive(Serialize)]
struct Row {
    key: String,
    nodes: Vec<Option<KeyInfo>>,
}

/// Read what this node has, for the page of another node
#[utoipa::path(get, path = "/v1/nodes/here", params(Paging), responses(
    (status = 200, description = "The versions of its shards, and some keys.", body = NodeView),
))]
pub(super) async fn here(State(node): State<Node>, parts: RequestParts) -> Answer {
    let (view, _lease) = look(&node, &parts).await?;
    Ok(json(StatusCode::OK, to_json(&view)))
}

async fn look(node: &Node, parts: &RequestParts) -> Result<(NodeView, Lease), ApiError> {
    let (params, name) = (parts.params.clone(), node.short_name());
    let (max, strong) = (params.limit.unwrap_or(20).clamp(1, 100), strong_view(node).await);
    let objects = node.object_status().await;
    let work = move |db: &mut Db| {
        let after = params.after.map(|after| Blob::from(after.as_bytes()));
        // With JetStream, the page shows the shards that clients use, and opens no others.
        let open: Vec<usize> = db.keys.sharding().all().filter(|shard| db.has_open(*shard)).collect();
        let page = page(db, &open, params.prefix.as_bytes(), after.as_ref(), max + 1);
        // Redis clients can write keys of any length.
        let mut lease = Lease::default();
        lease.add(page.iter().map(|(key, _)| quoted_len(key)).sum())?;
        let key = |(key, entry): &(&Blob, Cow<'_, Entry>)| {
            let mut info = KeyInfo::new(key, Some(entry), db.keys.now(), MAX_VALUE_BYTES);
            info.siblings = Some(Sibling::all(db, key, MAX_VALUE_BYTES));
            info
        };
        let shards =
            db.keys.shards().iter().map(|shard| (shard.id().to_string(), hex(&shard.version().encode())));
        let view = NodeView {
            node: name,
            id: db.cluster.id().to_string(),
            member_state: db.cluster.member_state().name().into(),
            redis: db.node.redis,
            count: db.keys.len(),
            received: db.cluster.transfers(&db.keys).iter().find(|it| it.is_incoming).map(|it| it.percent),
            peers: db.cluster.peers().iter().map(|peer| short(&peer.name).into()).collect(),
            shards: shards.collect(),
            keys: page.iter().take(max).map(key).collect(),
            has_more: page.len() > max,
            strong,
            objects,
        };
        Ok((view, lease))
    };
    node.handle().run(work).await?
}

async fn strong_view(node: &Node) -> Option<StrongView> {
    let (status, mut stocks) = (node.group().status().await?, Vec::new());
    let stock = |db: &mut Db| {
        let [books, sold] = [BOOKS, SOLD].map(|key| db.keys.get(key.as_bytes()).map(Entry::view));
        [books.and_then(|it| it.len().try_into().ok()), sold.and_then(View::whole)]
            .map(Option::unwrap_or_default)
    };
    if node.demo.is_some() {
        stocks = vec![node.handle().run(stock).await.ok()?, node.strong().handle().run(stock).await.ok()?];
    }
    Some(StrongView { is_leader: status.role == "leader", has_leader: status.leader.is_some(), stocks })
}

/// An open page that shows all nodes.
struct Viewer {
    node: Node,
    parts: RequestParts,
    headers: HeaderMap,
    /// The versions of the shards of each node, as of its last answer.
    versions: HashMap<String, Vec<Version>>,
    /// The node that writes under each id.
    writers: HashMap<String, String>,
    /// The last state that was sent to the page.
    sent: String,
}

/// Watch all nodes and their values, for the page
#[utoipa::path(get, path = "/v1/nodes/watch", params(Paging), responses(
    (status = 200, description = "Server-sent events.", body = String, content_type = "text/event-stream"),
))]
pub(super) async fn watch(State(node): State<Node>, parts: RequestParts, headers: HeaderMap) -> Answer {
    let (versions, writers, sent) = Default::default();
    let viewer = Viewer { node, parts, headers, versions, writers, sent };
    Ok(events(stream::unfold(viewer, |viewer| viewer.next())))
}

impl Viewer {
    async fn next(mut self) -> Option<(Result<Event, !>, Self)> {
        loop {
            let seen = serde_json::to_string(&self.look().await).unwrap_or_default();
            // Most rounds find no change, and the page needs nothing then.
            if seen != self.sent {
                let event = Event::default().data(&seen);
                self.sent = seen;
                return Some((Ok(event), self));
            }
            sleep(PAUSE).await;
        }
    }

    async fn look(&mut self) -> Overview {
        let known = self.node.known().await;
        // All nodes are asked together, so a node that does not answer delays the page only once.
        let answers = future::join_all(known.values().map(|address| self.ask(address))).await;
        let names: Vec<String> = known.into_keys().collect();
        for (name, answer) in names.iter().zip(&answers) {
            let Some(answer) = answer else { continue };
            self.versions.insert(name.clone(), answer.versions().map(Option::unwrap_or_default).collect());
            // A node has an id of its own for each shard.
            self.writers.extend(answer.shards.iter().map(|(id, _)| (id.clone(), name.clone())));
        }
        // A node lacks the events that any other node has, even one that does not answer now.
        let lacks = |name: &String| -> Option<u64> {
            let own = self.versions.get(name)?;
            let all = own.iter().enumerate().map(|(at, own)| {
                let mut all = Version::default();
                self.versions
                    .values()
                    .filter_map(|versions| versions.get(at))
                    .for_each(|other| _ = all.union(other));
                all.difference(own).dot_count()
            });
            u64::try_from(all.sum::<u128>()).ok()
        };
        let column = |(name, answer): (&String, &Option<NodeView>)| Column {
            name: name.clone(),
            is_here: *name == self.node.short_name(),
            is_up: answer.is_some(),
            lacks: lacks(name),
            redis: answer.as_ref().and_then(|answer| answer.redis),
            count: answer.as_ref().map(|answer| answer.count),
            received: answer.as_ref().and_then(|answer| answer.received),
            peers: answer.as_ref().map(|answer| answer.peers.clone()),
            strong: answer.as_ref().and_then(|answer| answer.strong.clone()),
            objects: answer.as_ref().and_then(|answer| answer.objects),
        };
        let nodes = names.iter().zip(&answers).map(column).collect();
        let (rows, has_more) = self.rows(answers);
        Overview { nodes, rows, has_more, demo: self.node.demo.as_ref().map(|demo| demo.faults()) }
    }

    async fn ask(&self, address: &Address) -> Option<NodeView> {
        if *address == self.node.name {
            return look(&self.node, &self.parts).await.ok().map(|(view, _)| view);
        }
        if !self.node.may_ask(address).await {
            return None;
        }
        // All nodes must list the same part of their keys.
        fetch_view(&self.node, address, &self.headers, &self.parts.query()).await
    }

    /// Returns the keys of all nodes, each with the value that every node reads.
    fn rows(&self, answers: Vec<Option<NodeView>>) -> (Vec<Row>, bool) {
        // Each node lists its first keys. If a list was cut off, the keys after its end are unknown,
        // so they are left out for all nodes.
        let cut_off = answers.iter().flatten().filter(|answer| answer.has_more);
        let end = cut_off.filter_map(|answer| Some(answer.keys.last()?.key.clone())).min();
        let (mut rows, count) = (BTreeMap::<String, Vec<_>>::new(), answers.len());
        for (at, answer) in answers.into_iter().enumerate() {
            for mut info in answer.into_iter().flat_map(|answer| answer.keys) {
                for sibling in info.siblings.iter_mut().flatten() {
                    sibling.by = sibling.by.as_ref().and_then(|id| self.writers.get(id)).cloned();
                }
                let row = rows.entry(info.key.clone()).or_default();
                row.resize_with(count, || None);
                row[at] = Some(info);
            }
        }
        let rows = rows.into_iter().take_while(|(key, _)| end.as_ref().is_none_or(|end| key <= end));
        (rows.map(|(key, nodes)| Row { key, nodes }).collect(), end.is_some())
    }
}

/// Returns the answer of another node to [`here`].
pub(super) async fn fetch_view(
    node: &Node,
    address: &Address,
    headers: &HeaderMap,
    query: &str,
) -> Option<NodeView> {
    let request = hyper::Request::get(format!("/v1/nodes/here{query}"));
    let answer = timeout(TIMEOUT, async {
        let answer = ask(node, address, headers, request.body(Body::empty()).ok()?).await.ok()?;
        let bytes = axum::body::to_bytes(Body::new(answer.into_body()), 64 << 20).await.ok()?;
        // A stopped node of a demo answers with an error.
        serde_json::from_slice(&bytes).ok()
    });
    answer.await.ok().flatten()
}

/// Returns the name of a node as it is written in paths: `localhost:5000`.
fn short(name: &str) -> &str {
    name.split_once("://").map_or(name, |(_, name)| name)
}

impl Node {
    fn short_name(&self) -> String {
        short(&self.name.to_string()).to_owned()
    }

    /// Returns this node, and all others that it knows, by their short names.
    async fn known(&self) -> BTreeMap<String, Address> {
        let connected = self.handle().run(|db| db.cluster.nodes()).await.unwrap_or_default();
        let connected = connected.iter().filter_map(|name| name.parse().ok());
        // The options may name nodes that have never been connected.
        let all = connected.chain(self.others.iter().chain([&self.name]).cloned());
        all.map(|address: Address| (short(&address.to_string()).to_owned(), address)).collect()
    }

    /// Returns true if a request may be sent to an address, with the password of its client. A member
    /// that has connected to this node may advertise the address of any program, so the program there
    /// must pass the handshake as well.
    async fn may_ask(&self, address: &Address) -> bool {
        let name = address.to_string();
        let is_linked = move |db: &mut Db| db.cluster.peers().iter().any(|peer| peer.name == name);
        // The nodes of a demo are in this process, and the page writes to them while they are apart.
        if self.demo.is_some() {
            return true;
        }
        if *address != self.name && !self.handle().run(is_linked).await.unwrap_or(false) {
            return false;
        }
        let authentic = || self.authentic.lock().unwrap_or_else(PoisonError::into_inner);
        authentic().retain(|(_, since)| since.elapsed() < AUTHENTIC_FOR);
        if authentic().iter().any(|(known, _)| known == address) {
            return true;
        }
        let is_authentic = timeout(TIMEOUT, self.peers().is_authentic(address)).await.unwrap_or(false);
        authentic().extend(is_authentic.then(|| (address.clone(), Instant::now())));
        is_authentic
    }
}

/// Forward a request of the page to a connected member
#[utoipa::path(method(get, put, post, delete), path = "/v1/nodes/{node}/{*path}", responses(
    (status = 200,
     description = "The answer of that node. `/v1/nodes/localhost:5001/keys/a` is `/v1/keys/a` there."),
))]
pub(super) async fn forward(State(node): State<Node>, request: Request) -> Answer {
    let path = request.uri().path_and_query().map_or("", |path| path.as_str());
    let (name, rest) =
        path.strip_prefix("/v1/nodes/").and_then(|path| path.split_once('/')).unwrap_or_default();
    let may_pass = is_of_page(request.method(), rest);
    let Some(address) = node.known().await.remove(name).filter(|_| may_pass) else {
        return Err(ApiError::new(
            StatusCode::NOT_FOUND,
            "no_such_node",
            "there is no such node",
            "GET /v1/status lists the nodes; only requests for keys are passed on",
        ));
    };
    if !node.may_ask(&address).await {
        return Err(unreachable(&address));
    }
    let passed = hyper::Request::builder().method(request.method()).uri(format!("/v1/{rest}"));
    let headers = request.headers().clone();
    let passed = passed.body(request.into_body());
    let passed = passed.map_err(|_| ApiError::no_such_address())?;
    let (theirs, body) = ask(&node, &address, &headers, passed).await?.into_parts();
    // The answer appears under the origin of this node, so it must not be a page, nor set a cookie.
    let is_json = theirs.headers.get(CONTENT_TYPE).is_some_and(|kind| kind == "application/json");
    let kind = if is_json { "application/json" } else { "application/octet-stream" };
    let mut answer = (theirs.status, [(CONTENT_TYPE, kind)], INERT, Body::new(body)).into_response();
    for header in [CONTENT_LENGTH, ETAG, SIBLINGS, TOKEN] {
        answer.headers_mut().extend(theirs.headers.get(&header).map(|value| (header.clone(), value.clone())));
    }
    Ok(answer)
}

/// Returns true for the requests of the page: it reads, writes and deletes a key, and counts.
fn is_of_page(method: &Method, path: &str) -> bool {
    let path = path.split_once('?').map_or(path, |(path, _)| path);
    let Some((resource, key)) = path.split_once('/') else { return false };
    // A proxy before the other node may resolve dots, also encoded ones.
    let key: Vec<u8> = percent_decode_str(key).collect();
    let may_escape = key.split(|byte| b"/\\".contains(byte)).any(|part| part == b"..");
    !may_escape && resource == if method == Method::POST { "count" } else { "keys" }
}

fn unreachable(address: &Address) -> ApiError {
    ApiError::new(
        StatusCode::BAD_GATEWAY,
        "unreachable",
        format!("{} does not answer", short(&address.to_string())),
        "start it, or write here: it catches up later",
    )
}

/// Sends a request to another node. Only the connection has a timeout.
async fn ask(
    node: &Node,
    address: &Address,
    headers: &HeaderMap,
    mut request: hyper::Request<Body>,
) -> Result<Response<hyper::body::Incoming>, ApiError> {
    let unreachable = || unreachable(address);
    // The password of the client is sent along, so the other node checks it as well.
    for header in [ACCEPT, AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, IF_MATCH, IF_NONE_MATCH, TOKEN] {
        if let Some(value) = headers.get(&header) {
            request.headers_mut().insert(header, value.clone());
        }
    }
    let host = HeaderValue::try_from(short(&address.to_string())).map_err(|_| unreachable())?;
    request.headers_mut().insert(HOST, host);
    let tls = node.peers().tls;
    let stream = timeout(TIMEOUT, tls.connect(address)).await;
    let stream = stream.ok().and_then(Result::ok).ok_or_else(unreachable)?;
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await.map_err(|_| unreachable())?;
    // The connection must be polled beside the request.
    tokio::spawn(connection);
    sender.send_request(request).await.map_err(|_| unreachable())
}
