//! A [backup](crate::storage::backup) of a running node.

use std::io::{self, Write};

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use rejoin::Codec;
use rejoin::sync::Snapshot;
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
use crate::raft::Capture;
use crate::storage::backup::{self, Contents};
use crate::storage::parts::{head, part};

/// The maximum number of bytes that are passed to the connection at a time.
const CHUNK_BYTES: usize = 1 << 16;

/// Read all data of the node, for `rejoin restore`
#[utoipa::path(get, path = "/v1/backup", responses((
    status = 200,
    description = "The state of each shard, of the strong keys and of each document, without the identity under which the node writes.",
    content_type = "application/octet-stream",
)))]
pub(super) async fn send(State(node): State<Node>) -> Answer {
    let handle = node.handle();
    let (sharding, documents) = (handle.sharding, node.peers().documents);
    if let Some(documents) = &documents {
        documents.check_complete().await?;
    }
    let group = node.group();
    let has_strong = group.prepare_backup().await?;
    let line = Bytes::from(Contents { sharding, has_strong, has_documents: documents.is_some() }.line());
    let parts = stream::iter(0..=sharding.count()).flat_map(move |shard| parts_of(handle.clone(), shard));
    let chunks = parts.map_ok(|(head, state, lease)| {
        // The stream owns the lease, and is dropped when the part is sent or the client has left.
        let rest = stream::unfold((state, lease), async |(mut rest, lease)| {
            let chunk = rest.split_to(rest.len().min(CHUNK_BYTES));
            (!chunk.is_empty()).then_some((chunk, (rest, lease)))
        });
        stream::iter([Bytes::from(head)]).chain(rest).map(Ok::<_, Error>)
    });
    // A capture is given up if it waits, so it begins only after the shards.
    let strong =
        stream::iter(has_strong.then_some(group)).then(async |group| Capture::begin(&group.handle).await);
    let strong = strong.map_ok(|capture| {
        stream::try_unfold(capture, async |mut capture| {
            Ok(capture.next().await?.map(|it| (part(&it).into(), capture)))
        })
    });
    let documents = stream::iter(documents).flat_map(|documents| chunks_of(&documents).map(Ok));
    let chunks =
        stream::iter([Ok(line)]).chain(chunks.try_flatten()).chain(strong.try_flatten()).chain(documents);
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

/// The position of a backup in a shard.
enum Cursor {
    Start,
    Within(Snapshot),
    /// Only the empty part is still to be sent.
    End,
}

/// Returns the head and the content of each part of a shard, with their lease. Each is encoded in an
/// iteration of its own.
fn parts_of(handle: Handle, shard: usize) -> impl Stream<Item = Result<(Vec<u8>, Bytes, Lease), Error>> {
    stream::try_unfold((handle, Some(Cursor::Start)), move |(handle, cursor)| async move {
        let Some(mut cursor) = cursor else { return Ok(None) };
        // The replica of the cluster follows the shards, and is always open.
        let is_open = shard == handle.sharding.count() || !matches!(cursor, Cursor::Start);
        let _pin = if is_open { None } else { Some(handle.open_quietly(shard).await?) };
        loop {
            let next = move |db: &mut Db| (next_part(db, shard, &mut cursor), cursor);
            let (content, after) = handle.run(next).await?;
            if let Some(content) = content? {
                let (content, mut lease) = (Blob::from(content), Lease::default());
                lease.set(content.len());
                let after = (!content.is_empty()).then_some(after);
                return Ok(Some(((head(&content), Bytes::from_owner(content), lease), (handle, after))));
            }
            cursor = after;
            sleep(TICK).await;
        }
    })
}

/// Returns the content of the next part; `None` if it must wait. A part may be larger than the whole
/// [budget], so it only waits until that is not scarce.
fn next_part(db: &mut Db, shard: usize, cursor: &mut Cursor) -> Result<Option<Vec<u8>>, Error> {
    if budget::is_scarce() {
        return Ok(None);
    }
    let uses_slices = shard == 0 && db.keys.uses_slices();
    match cursor {
        Cursor::Start if uses_slices => {
            db.keys.keep_logs();
            let Some(snapshot) = db.keys.replica_mut(shard).snapshot() else { return Ok(None) };
            *cursor = Cursor::Within(snapshot);
            next_part(db, shard, cursor)
        }
        Cursor::Start => {
            *cursor = Cursor::End;
            Ok(Some(db.keys.replica(shard).state().encode()))
        }
        Cursor::Within(snapshot) => match db.keys.replica_mut(shard).next_slice(snapshot) {
            None if !snapshot.is_done() => {
                warn!("a backup was cut off: its client has stopped reading, or the disk has failed");
                Err(Error::Busy)
            }
            slice => Ok(Some(slice.unwrap_or_default())),
        },
        Cursor::End => Ok(Some(Vec::new())),
    }
}
