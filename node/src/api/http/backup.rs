//! A [backup](crate::storage::backup) of a running node.

use std::io::{self, Write};

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use rejoin::Codec;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tracing::warn;

use super::{Answer, Node};
use crate::cluster::TICK;
use crate::db::Db;
use crate::db::budget::{self, Lease};
use crate::db::handle::Handle;
use crate::documents::Documents;
use crate::error::Error;
use crate::keyspace::entry::Blob;
use crate::storage::backup::{self, Contents, head};

/// The maximum number of bytes that are passed to the connection at a time.
const CHUNK_BYTES: usize = 1 << 16;

/// Read all data of the node, for `rejoin restore`
#[utoipa::path(get, path = "/v1/backup", responses((
    status = 200,
    description = "The state of each shard and document, without the identity under which the node writes.",
    content_type = "application/octet-stream",
)))]
pub(super) async fn send(State(node): State<Node>) -> Answer {
    // Each shard is encoded in an iteration of its own, so other clients wait for one shard at most.
    let handle = node.handle();
    let (sharding, documents) = (handle.sharding, node.peers().documents);
    if let Some(documents) = &documents {
        documents.check_complete().await?;
    }
    let line = Bytes::from(Contents { sharding, has_documents: documents.is_some() }.line());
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
    let documents = stream::iter(documents).flat_map(|documents| chunks_of(&documents).map(Ok));
    let chunks = stream::iter([Ok(line)]).chain(chunks.try_flatten()).chain(documents);
    // An error cuts the answer off, and the reader notices that the end is missing.
    Ok(([(CONTENT_TYPE, "application/octet-stream")], Body::from_stream(chunks)).into_response())
}

/// Returns the parts of the documents. A thread writes them as fast as the client reads.
fn chunks_of(documents: &Documents) -> impl Stream<Item = Bytes> + use<> {
    let ((sender, mut chunks), hub) = (mpsc::channel(2), documents.hub.clone());
    documents.runtime.spawn_blocking(move || {
        if let Err(error) = backup::documents::write(&hub, Pipe(sender)) {
            warn!("a backup was cut off: {error}");
        }
    });
    stream::poll_fn(move |context| chunks.poll_recv(context))
}

struct Pipe(mpsc::Sender<Bytes>);

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.blocking_send(Bytes::copy_from_slice(bytes)).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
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
            return Ok((head(&state), Bytes::from_owner(state), lease));
        }
        sleep(TICK).await;
    }
}
