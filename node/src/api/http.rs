//! The HTTP interface for clients, and the page.
//!
//! ```text
//! accept          connections: their number, timeouts, and TLS
//! guard           the check of passwords and origins
//! request_parts   the path, the parameters and the headers of a request
//! params          the query parameters
//! body            the content of a request, and of large answers
//! session_token   the token with which a client finds its writes on other nodes
//! pipeline        the way of a request to the data
//! keys            keys and their values
//! key_info        a key with its value, in lists and events
//! key_routes      the routes of the operations on keys
//! request         operations on keys and their parts, alone and in batches
//! strong          the same in the strong keyspace
//! watch           changes, as they happen
//! nodes           all nodes as seen from this one, for the page
//! documents       the hub: its WebSocket, and its documents
//! members         retiring and admitting nodes
//! status          the state of the node, and its metrics
//! error           the form of errors
//! openapi         the parts of /openapi.json that all routes share
//! ```

mod accept;
mod backup;
mod body;
mod bounded;
mod documents;
mod error;
mod guard;
mod key_info;
mod key_routes;
mod keys;
mod members;
mod nodes;
mod openapi;
#[cfg(test)]
mod overload;
mod params;
mod pipeline;
mod request;
mod request_parts;
mod session_token;
pub(crate) mod status;
pub(crate) mod strong;
mod values;
mod watch;

use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use axum::Router;
use axum::extract::{Extension, Request, State};
use axum::handler::Handler;
use axum::http::header::{CACHE_CONTROL, CONNECTION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, UPGRADE};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper_util::rt::TokioIo;
use tokio::time::Instant;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

#[cfg(feature = "s3")]
pub(crate) use self::accept::with_permits;
use self::accept::{Connection, Routes, route};
pub(crate) use self::accept::{MAX_CONNECTIONS, drain, is_stopping, serve};
pub(crate) use self::error::ApiError;
pub(crate) use self::nodes::Demo;
#[cfg(feature = "demo")]
pub(crate) use self::nodes::{BOOKS, Faults, SOLD};

use crate::config::{Address, Consistency};
use crate::db::handle::{Class, Handle};
use crate::keyspace::sharding::Sharding;
use crate::metrics::Histogram;
use crate::objects::{self, Objects};
use crate::peers::strangers::Visitor;
use crate::peers::{PATH, PROTOCOL, Peers, calls, hubs};
use crate::raft::Group;

type Answer = Result<Response, ApiError>;

/// The node behind the interface.
#[derive(Clone)]
pub(crate) struct Node {
    inner: Arc<Inner>,
    /// True if requests are for the strong keyspace.
    is_strong: bool,
}

pub(crate) struct Inner {
    /// The data, and the connections with other nodes. A demo replaces them when it restarts a
    /// node.
    peers: RwLock<(Peers, Group)>,
    /// The chunks of objects; `None` without a disk or without links.
    objects: Option<Objects>,
    name: Address,
    /// The other nodes in the options.
    others: Vec<Address>,
    password: Option<String>,
    sharding: Sharding,
    /// The level of the requests that name none.
    consistency: Consistency,
    /// The number of answers for each first digit of the status.
    answers: [AtomicU64; 5],
    latency: Histogram,
    demo: Option<Arc<dyn Demo>>,
    /// The addresses that have lately passed the handshake of nodes, and when.
    authentic: Mutex<Vec<(Address, Instant)>>,
}

impl Deref for Node {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.inner
    }
}

impl Node {
    pub(crate) fn new(
        peers: Peers,
        group: Group,
        objects: Option<Objects>,
        others: Vec<Address>,
        password: Option<String>,
        demo: Option<Arc<dyn Demo>>,
    ) -> Self {
        let Handle { sharding, consistency, .. } = peers.handle;
        let (name, peers) = (peers.name.clone(), RwLock::new((peers, group)));
        let inner = Arc::new(Inner {
            peers,
            objects,
            name,
            others,
            password,
            sharding,
            consistency,
            answers: Default::default(),
            latency: Histogram::default(),
            demo,
            authentic: Mutex::default(),
        });
        Node { inner, is_strong: false }
    }

    pub(crate) fn peers(&self) -> Peers {
        // The value is only replaced as a whole, so it is valid even after a panic in another
        // thread.
        self.peers.read().unwrap_or_else(PoisonError::into_inner).0.clone()
    }

    pub(crate) fn group(&self) -> Group {
        self.peers.read().unwrap_or_else(PoisonError::into_inner).1.clone()
    }

    /// Returns the same node, for requests to its strong keyspace.
    pub(crate) fn strong(&self) -> Node {
        Node { is_strong: true, ..self.clone() }
    }

    pub(crate) fn handle(&self) -> Handle {
        let (peers, group) = &*self.peers.read().unwrap_or_else(PoisonError::into_inner);
        if self.is_strong { group.handle.clone() } else { peers.handle.clone() }
    }

    fn is_full(&self, class: Class) -> bool {
        self.peers.read().unwrap_or_else(PoisonError::into_inner).0.handle.is_full(class)
    }

    async fn object_status(&self) -> Option<objects::ObjectStatus> {
        Some(self.objects.as_ref()?.status().await)
    }

    /// Returns the shard of a key.
    fn shard_of(&self, key: &[u8]) -> usize {
        if self.is_strong { 0 } else { self.sharding.of(key) }
    }

    fn admin(&self) -> Handle {
        self.handle().of(Class::Admin)
    }

    /// Continues with other data, after the node was started again.
    pub(crate) fn restart(&self, peers: Peers, group: Group) {
        *self.peers.write().unwrap_or_else(PoisonError::into_inner) = (peers, group);
    }
}

/// Returns the routes that `/openapi.json` lists.
fn documented_routes() -> OpenApiRouter<Node> {
    key_routes::all()
        .routes(routes!(page))
        .routes(routes!(keys::write))
        .routes(routes!(keys::all, keys::replicate))
        .routes(routes!(keys::list))
        .routes(routes!(keys::read))
        .routes(routes!(keys::siblings))
        .routes(routes!(keys::batch))
        .routes(routes!(bounded::read, bounded::add))
        .routes(routes!(strong::init))
        .routes(routes!(strong::serve))
        .routes(routes!(watch::watch))
        .routes(routes!(documents::sync))
        .routes(routes!(documents::list))
        .routes(routes!(documents::read, documents::delete))
        .routes(routes!(members::change))
        .routes(routes!(nodes::here))
        .routes(routes!(nodes::watch))
        .routes(routes!(nodes::forward))
        .routes(routes!(backup::send))
        .routes(routes!(status::status))
        .routes(routes!(status::metrics))
        .routes(routes!(status::live))
        .routes(routes!(status::ready))
        .routes(routes!(openapi::serve))
}

pub(crate) fn routes(node: Node) -> Routes {
    let mut router = Router::from(documented_routes())
        // `{*key}` does not match the empty key.
        .route("/v1/keys/", get(keys::read).put(keys::change).delete(keys::change))
        .route("/page.css", get(async || file("text/css", include_str!("http/page/page.css"))))
        .route("/page.js", get(async || file("text/javascript", include_str!("http/page/page.js"))))
        .route("/icon.svg", get(async || file("image/svg+xml", include_str!("http/page/icon.svg"))))
        // This route is for nodes only.
        .route(PATH, get(link));
    if let Some(demo) = node.demo.clone() {
        // A node of a real store has no such route.
        router = router.merge(demo.routes());
    }
    let router = router
        .fallback(async || ApiError::no_such_address())
        .method_not_allowed_fallback(async || ApiError::wrong_method("a method that /openapi.json lists"))
        .with_state(node.clone());
    Arc::new(move |request, connection| admit(node.clone(), &router, request, connection).boxed())
}

/// Checks a request, runs it and counts its answer. As a layer of the router, this would copy the request and
/// allocate several times.
fn admit(
    node: Node,
    router: &Router,
    request: Request,
    connection: &Connection,
) -> impl Future<Output = Response> + use<> {
    let (begun, visitor) = (Instant::now(), connection.visitor.clone());
    let admitted = guard::guard(&node, &visitor, &request).and_then(|()| shed(&node, &request, connection));
    let answer = match admitted {
        Ok(()) => {
            body::queued(request, |request| dispatch(node.clone(), router, request, connection)).left_future()
        }
        Err(error) => std::future::ready(error.into_response()).right_future(),
    };
    answer.map(move |mut answer| {
        // Otherwise the timeout for strangers could cut off a later health check. A link has set the
        // header itself.
        if !visitor.is_authenticated() {
            answer.headers_mut().entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
        }
        node.latency.observe(begun.elapsed(), 1);
        // A status can be as high as 999, and only the first five digits are counted.
        if let Some(count) = node.answers.get(usize::from(answer.status().as_u16() / 100) - 1) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        answer
    })
}

/// Passes a request to its handler. The router would add a seventh to the instructions of the two most frequent ones.
fn dispatch(
    node: Node,
    router: &Router,
    request: Request,
    connection: &Connection,
) -> BoxFuture<'static, Response> {
    match (request.method(), request.uri().path().starts_with("/v1/keys/")) {
        (&Method::GET, true) => keys::read.call(request, node),
        (&Method::PUT, true) => keys::change.call(request, node),
        _ => route(router.clone(), request, connection),
    }
}

/// Refuses a request at once if the lane of its class is full, or if it is from a client and has taken
/// a spare connection.
fn shed(node: &Node, request: &Request, connection: &Connection) -> Result<(), ApiError> {
    let class = match request.uri().path() {
        // A supervisor must not restart a node because it is busy.
        "/health/live" => None,
        "/health/ready" | "/metrics" | "/v1/status" | "/v1/members" => Some(Class::Admin),
        // The calls of Raft do not wait for the eventual keys.
        PATH if request.headers().get(UPGRADE).is_some_and(|it| it == calls::PROTOCOL) => None,
        PATH => Some(Class::Peers),
        _ => Some(Class::Clients),
    };
    if matches!(class, Some(Class::Clients)) && connection.is_spare {
        return Err(ApiError::too_many_connections());
    }
    if class.is_some_and(|class| node.is_full(class)) {
        return Err(ApiError::busy("too many requests wait for this node"));
    }
    Ok(())
}

fn json(status: StatusCode, mut body: String) -> Response {
    // In a terminal, the next prompt then begins on a line of its own.
    body.push('\n');
    let (length, body) = body::answer(body.into_bytes());
    (status, [(CONTENT_TYPE, "application/json")], length, body).into_response()
}

/// The page that shows all nodes
#[utoipa::path(get, path = "/", responses((status = 200, description = "HTML.")))]
async fn page() -> Response {
    // Any client can write values. If one got into the page as HTML, this policy would still prevent
    // its scripts.
    const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
        base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
    let mut page = file("text/html", include_str!("http/page/index.html"));
    page.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    page
}

fn file(kind: &'static str, text: &'static str) -> Response {
    let headers = [
        (CONTENT_TYPE.as_str(), format!("{kind}; charset=utf-8")),
        // After an upgrade of the node, the browser must not use the old page.
        (CACHE_CONTROL.as_str(), "no-cache".into()),
        ("x-content-type-options", "nosniff".into()),
        ("referrer-policy", "no-referrer".into()),
    ];
    (headers, text).into_response()
}

/// Turns a request of another node into a connection: see [`peers`](crate::peers).
async fn link(
    State(node): State<Node>,
    Extension(visitor): Extension<Visitor>,
    mut request: Request,
) -> Response {
    let wanted = request.headers().get(UPGRADE);
    let Some(protocol) = [PROTOCOL, hubs::PROTOCOL, calls::PROTOCOL, objects::PROTOCOL]
        .into_iter()
        .find(|own| wanted.is_some_and(|it| it == own))
    else {
        let message = "this address is for other nodes";
        let help = "GET /openapi.json lists the others";
        return ApiError::new(StatusCode::UPGRADE_REQUIRED, "only_nodes", message, help).into_response();
    };
    if let (hubs::PROTOCOL, Err(error)) = (protocol, node.documents()) {
        return error.into_response();
    }
    if !node.handle().takes_links() {
        let message = "this node has only some shards in memory, so it cannot be linked";
        let help =
            "give the other node --nats instead of this address, or give this node the addresses of others";
        return ApiError::new(StatusCode::CONFLICT, "no_links", message, help).into_response();
    }
    let upgrade = hyper::upgrade::on(&mut request);
    // The connection is free for frames only after this answer was sent.
    tokio::spawn(async move {
        let Ok(stream) = upgrade.await.map(TokioIo::new) else { return };
        match protocol {
            PROTOCOL => visitor.supervise(node.peers().accept(stream, &visitor)).await,
            hubs::PROTOCOL => visitor.supervise(node.peers().accept_hub(stream, &visitor)).await,
            objects::PROTOCOL => {
                if let Some(objects) = &node.objects {
                    visitor.supervise(objects.accept(stream, &visitor)).await;
                }
            }
            _ => visitor.supervise(node.group().accept(stream, &visitor)).await,
        }
    });
    (StatusCode::SWITCHING_PROTOCOLS, [(CONNECTION, "upgrade"), (UPGRADE, protocol)]).into_response()
}

#[cfg(test)]
mod tests {
    /// A page that is shown without a network is small.
    #[test]
    fn the_page_has_less_than_40_kb() {
        let files = [
            include_str!("http/page/index.html"),
            include_str!("http/page/page.css"),
            include_str!("http/page/page.js"),
        ];
        assert!(files.iter().map(|file| file.len()).sum::<usize>() < 40_000);
    }
}
