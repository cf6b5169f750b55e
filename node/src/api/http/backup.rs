//! A [backup](crate::storage::backup) of a running node.

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, TryStreamExt, stream};
use rejoin::Codec;
use tokio::time::sleep;

use super::Node;
use crate::cluster::TICK;
use crate::db::Db;
use crate::db::budget::{self, Lease};
use crate::db::handle::Handle;
use crate::error::Error;
use crate::keyspace::entry::Blob;
use crate::storage::backup::head;

/// The maximum number of bytes that are passed to the connection at a time.
const CHUNK_BYTES: usize = 1 << 16;

/// Read all data of the node, for `rejoin restore`
#[utoipa::path(get, path = "/v1/backup", responses((
    status = 200,
    description = "The state of each shard, without the identity under which the node writes.",
    content_type = "application/octet-stream",
)))]
pub(super) async fn send(State(node): State<Node>) -> Response {
    // Each shard is encoded in an iteration of its own, so other clients wait for one shard at most.
    let handle = node.handle();
    let shards = stream::iter(0..=handle.sharding.count());
    let parts = shards.then(move |shard| encode(handle.clone(), shard));
    let chunks = parts.map_ok(|(head, state, lease)| {
        // The stream owns the lease, and is dropped when the part is sent or the client has left.
        let rest = stream::unfold((state, lease), async |(mut rest, lease)| {
            let chunk = rest.split_to(rest.len().min(CHUNK_BYTES));
            (!chunk.is_empty()).then_some((chunk, (rest, lease)))
        });
        stream::iter([Bytes::from(head)]).chain(rest).map(Ok::<_, Error>)
    });
    // An error cuts the answer off, and the reader notices that the end is missing.
    ([(CONTENT_TYPE, "application/octet-stream")], Body::from_stream(chunks.try_flatten())).into_response()
}

/// Returns the head and the state of a part, with their lease. A shard may be larger than the whole
/// [budget], so it only waits until that is not scarce.
async fn encode(handle: Handle, shard: usize) -> Result<(Vec<u8>, Bytes, Lease), Error> {
    // The replica of the cluster follows the shards, and is always open.
    let _pin = if shard < handle.sharding.count() { Some(handle.open_quietly(shard).await?) } else { None };
    loop {
        let encode = move |db: &mut Db| {
            let state = (!budget::is_scarce()).then(|| db.keys.replica(shard).state().encode())?;
            let mut lease = Lease::default();
            lease.set(state.len());
            Some((Blob::from(state), lease))
        };
        if let Some((state, lease)) = handle.run(encode).await? {
            return Ok((head(handle.sharding, shard, &state), Bytes::from_owner(state), lease));
        }
        sleep(TICK).await;
    }
}
