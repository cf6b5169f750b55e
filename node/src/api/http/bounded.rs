//! Counters that never fall below zero: see [`bounded`](crate::cluster::escrow).

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde::Serialize;
use utoipa::ToSchema;

use super::body::JsonBody;
use super::openapi::Session;
use super::request_parts::RequestParts;
use super::values::to_json;
use super::{Answer, ApiError, Node, json};
use crate::cluster::escrow::Stock;
use crate::cluster::quorum::Consistency;
use crate::db::Db;
use crate::error::Error;

#[derive(Serialize, ToSchema)]
struct Bounded {
    count: i128,
    /// The number of units that this node can take.
    here: i128,
}

/// Read a counter that never falls below zero
#[utoipa::path(get, path = "/v1/bounded/{*key}", params(Session), responses(
    (status = 200, description = "The count, and how many units this node can take.", body = Bounded),
))]
pub(super) async fn read(State(node): State<Node>, parts: RequestParts) -> Answer {
    run(&node, &parts, |db, key| Ok(db.stock(key))).await
}

/// Add to a counter that never falls below zero, or take from it
///
/// A negative number takes units. The status is 409 if this node has too few rights. Then it asks
/// the other nodes for a part of theirs.
#[utoipa::path(post, path = "/v1/bounded/{*key}", params(Session),
    request_body(content = i64, content_type = "application/json"),
    responses((status = 200, description = "The counter afterwards.", body = Bounded)))]
pub(super) async fn add(State(node): State<Node>, parts: RequestParts, body: JsonBody<i64>) -> Answer {
    let more = body.0;
    let work = move |db: &mut Db, key: &[u8]| {
        db.admit_write(true)?;
        let n = more.unsigned_abs();
        if more < 0 { db.take(key, n) } else { db.put(key, n) }
    };
    run(&node, &parts, work).await
}

async fn run(
    node: &Node,
    parts: &RequestParts,
    work: impl FnOnce(&mut Db, &[u8]) -> Result<Stock, Error> + Send + 'static,
) -> Answer {
    let [key] = parts.names()?;
    if parts.params.consistency.is_some() && parts.level != Consistency::One {
        let message = "nothing was done: bounded counters have only the level `one`";
        return Err(ApiError::bad("wrong_parameter", message, "leave out `?consistency=`"));
    }
    let work = move |db: &mut Db| Ok((work(db, &key), db.keys.token_of_counter(&key)));
    let ((stock, events), mut token) = node.run(parts, &[], work).await?;
    token.add_of_cluster(&events);
    let Stock { count, here } = stock.map_err(|error| ApiError::from(error).with_header(token.header()))?;
    Ok((token, json(StatusCode::OK, to_json(&Bounded { count, here }))).into_response())
}
