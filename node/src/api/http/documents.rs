//! The hub: the WebSocket of its clients, and the routes that list, read and delete documents.

use std::sync::Arc;

use axum::extract::rejection::QueryRejection;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::{Extension, Query, State, WebSocketUpgrade};
use axum::http::header::ORIGIN;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::IntoResponse;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::request::names;
use super::values::{to_json, try_to_json};
use super::{Answer, ApiError, Node, json};
use crate::cluster::membership::MemberState;
use crate::db::budget;
use crate::documents::Documents;
use crate::error::Error;
use crate::peers::strangers::Visitor;

/// The path at which clients connect.
pub(super) const SYNC: &str = "/sync";
const MAX_PAGE_NAMES: usize = 1_000;

#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Paging {
    /// The beginning of the names.
    prefix: String,
    /// Only names after this one.
    after: String,
    /// The largest number of names.
    #[param(default = 100)]
    limit: Option<usize>,
}

/// Some names of documents.
#[derive(Serialize, ToSchema)]
struct DocumentPage {
    documents: Vec<String>,
    /// If there are more, the value of `after` for the next request.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

impl Node {
    pub(super) fn documents(&self) -> Result<Arc<Documents>, ApiError> {
        self.peers().documents.ok_or_else(|| {
            let help = "start it with `--access-key FILE`: see `rejoin token --help`";
            ApiError::new(StatusCode::NOT_FOUND, "no_hub", "this node has no hub for documents", help)
        })
    }

    /// Fails on a retired node, whose changes would reach no other.
    async fn check_member(&self) -> Result<(), Error> {
        let state = self.handle().run(|db| db.cluster.member_state()).await?;
        if state == MemberState::Retired { Err(Error::Retired) } else { Ok(()) }
    }
}

/// Connect a client to the hub
///
/// This is a WebSocket for `rejoin-net`. The client sends its token in the first message, and needs no
/// password.
#[utoipa::path(get, path = "/sync", security(()), responses((status = 101, description = "A WebSocket.")))]
pub(super) async fn sync(
    State(node): State<Node>,
    Extension(visitor): Extension<Visitor>,
    headers: HeaderMap,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Answer {
    let documents = node.documents();
    // Only browsers send an origin. A node without a hub allows none.
    let origins = documents.as_ref().map_or(&[][..], |documents| &documents.origins);
    let origin = headers.get(ORIGIN).map(|origin| origin.to_str().unwrap_or("?"));
    if let Some(origin) = origin.filter(|origin| !origins.iter().any(|own| own.covers(origin))) {
        // A browser does not show the answer to the page.
        node.peers().log_once(format!("a page is refused: {origin:.100} is not in --hub-origins"));
        let (message, help) = ("pages of this origin may not use the hub", "add it to --hub-origins");
        return Err(ApiError::new(StatusCode::FORBIDDEN, "forbidden", message, help));
    }
    let documents = documents?;
    let upgrade = upgrade.map_err(|_| {
        let help = "connect a client of rejoin-net to ws://HOST:PORT/sync";
        ApiError::new(StatusCode::UPGRADE_REQUIRED, "only_websocket", "this address is a WebSocket", help)
    })?;
    node.check_member().await?;
    if documents.is_full() {
        return Err(ApiError::too_many_connections());
    }
    // From here on, the hub has the limits for connections that have not shown a token.
    visitor.authenticate();
    // The task of the connection is spawned on the present runtime.
    let _entered = documents.runtime.enter();
    Ok(documents.hub.accept(upgrade))
}

/// List the names of documents in order
#[utoipa::path(get, path = "/v1/documents", params(Paging),
    responses((status = 200, description = "Some names.", body = DocumentPage)))]
pub(super) async fn list(State(node): State<Node>, query: Result<Query<Paging>, QueryRejection>) -> Answer {
    let Query(Paging { prefix, after, limit }) = query.map_err(|error| {
        ApiError::bad("wrong_parameter", error.body_text(), "GET /openapi.json lists the parameters")
    })?;
    let max = limit.unwrap_or(100).clamp(1, MAX_PAGE_NAMES);
    node.documents()?.check_complete().await?;
    // One more name shows whether there is another page.
    let mut documents = node.documents()?.hub.list(&prefix, &after, max + 1).await?;
    let next = documents.get(max).map(|_| documents[max - 1].clone());
    documents.truncate(max);
    Ok(json(StatusCode::OK, to_json(&DocumentPage { documents, next })))
}

/// Read a document
///
/// The node does not know its type. So a counter is an array of its increments, and a variant a number.
#[utoipa::path(get, path = "/v1/documents/{*name}",
    responses((status = 200, description = "The fields of the document.", body = Object)))]
pub(super) async fn read(State(node): State<Node>, uri: Uri) -> Answer {
    let convert = |document: &rejoin::Document| (!budget::is_scarce()).then(|| try_to_json(document));
    let text = node.documents()?.read(name(&uri)?, convert).await?.ok_or_else(|| {
        let help = "list the documents with GET /v1/documents; another node may have it already";
        ApiError::new(StatusCode::NOT_FOUND, "not_found", "there is no such document", help)
    })?;
    let text =
        text.ok_or_else(|| ApiError::busy("too many large answers are being sent"))?.map_err(|error| {
            let message = format!("the document has no form in JSON: {error}");
            ApiError::new(
                StatusCode::CONFLICT,
                "impossible",
                message,
                "read it with a client that has its type",
            )
        })?;
    Ok(json(StatusCode::OK, text))
}

/// Delete a document on all nodes
///
/// Its name cannot be used again, so no client with an older copy brings it back.
#[utoipa::path(delete, path = "/v1/documents/{*name}",
    responses((status = 204, description = "It is deleted here, and the other nodes follow.")))]
pub(super) async fn delete(State(node): State<Node>, uri: Uri) -> Answer {
    let (documents, name) = (node.documents()?, name(&uri)?);
    node.check_member().await?;
    documents.hub.delete(&name).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn name(uri: &Uri) -> Result<String, ApiError> {
    // If `?consistency=quorum` were ignored, the client would rely on it.
    if uri.query().is_some() {
        return Err(ApiError::bad("wrong_parameter", "this address has no parameters", "leave them out"));
    }
    let [name] = names(uri.path())?;
    Ok(String::from_utf8(name).map_err(|_| rejoin_net::Error::Name)?)
}

impl From<rejoin_net::Error> for ApiError {
    fn from(error: rejoin_net::Error) -> Self {
        match error {
            rejoin_net::Error::Name => ApiError::bad("wrong_name", error.to_string(), "write it in UTF-8"),
            rejoin_net::Error::Stopped => Error::Stopped.into(),
            error => {
                let help = "check the disk of this node, or ask another node";
                ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "no_room", error.to_string(), help)
            }
        }
    }
}
