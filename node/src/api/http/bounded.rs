//! Counters that never fall below zero: see [`bounded`](crate::cluster::escrow).

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;

use super::body::json as json_body;
use super::request_parts::Asked;
use super::{Answer, Node, Problem, json};
use crate::api::redis::may_run;
use crate::cluster::escrow::Stock;
use crate::cluster::quorum::Level;
use crate::db::Server;

pub(super) async fn read(State(node): State<Node>, asked: Asked) -> Answer {
    run(&node, &asked, |server, key| Ok(server.stock(key))).await
}

/// Adds a number. A negative one takes units.
pub(super) async fn add(State(node): State<Node>, asked: Asked, headers: HeaderMap, body: Body) -> Answer {
    let more: i64 = json_body(&headers, body).await?;
    let work = move |server: &mut Server, key: &[u8]| {
        may_run(server, b"rejoin.bounded")?;
        let n = more.unsigned_abs();
        if more < 0 { server.take(key, n) } else { server.put(key, n).map_err(ToOwned::to_owned) }
    };
    run(&node, &asked, work).await
}

async fn run(
    node: &Node,
    asked: &Asked,
    work: impl FnOnce(&mut Server, &[u8]) -> Result<Stock, String> + Send + 'static,
) -> Answer {
    let [key] = asked.names()?;
    if asked.level != Level::One {
        let message = "nothing was done: bounded counters have only the level `one`";
        return Err(Problem::bad("wrong_parameter", message, "leave out `?consistency=`"));
    }
    let work = move |server: &mut Server| (work(server, &key), server.keys.token_of_counter(&key));
    let ((stock, token), mut seen) = node.run(asked, &[], work).await?;
    let Stock { count, here } = stock.map_err(|problem| Problem::of_command(&problem))?;
    seen.add_of_cluster(&token);
    Ok((seen, json(StatusCode::OK, format!("{{\"count\": {count}, \"here\": {here}}}"))).into_response())
}
