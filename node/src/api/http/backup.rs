//! A [backup](crate::storage::backup) of a running node.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use futures_util::{FutureExt, Stream, StreamExt, TryFutureExt, TryStreamExt, stream};
use rejoin::sync::Snapshot;
use tokio::sync::{OnceCell, mpsc};
use tokio::time::sleep;
use tracing::warn;

use super::{Answer, ApiError, Node};
use crate::cluster::TICK;
use crate::db::Db;
use crate::db::budget::{self, Lease};
use crate::db::handle::Handle;
use crate::documents::Documents;
use crate::error::Error;
use crate::keyspace::entry::Blob;
use crate::keyspace::objects::manifest::ChunkId;
use crate::objects::Objects;
use crate::raft::Capture;
use crate::storage::backup::{self, Contents};
use crate::storage::parts::{head, part};

/// The maximum number of bytes that are passed to the connection at a time.
const CHUNK_BYTES: usize = 1 << 16;
/// The longest wait for the end of a join.
const MAX_JOIN_TICKS: usize = 30;

/// Read all data of the node, for `rejoin restore`
#[utoipa::path(get, path = "/v1/backup", responses((
    status = 200,
    description = "The state of each shard, of the strong keys and of each document, and the chunks of objects, without the identity under which the node writes.",
    content_type = "application/octet-stream",
)))]
pub(super) async fn send(State(node): State<Node>) -> Answer {
    let handle = node.handle();
    let (sharding, documents) = (handle.sharding, node.peers().documents);
    refuse_while_joining(&node).await?;
    if let Some(documents) = &documents {
        documents.check_complete().await?;
    }
    let group = node.group();
    let has_strong = group.prepare_backup().await?;
    let (has_chunks, has_documents) = (node.objects.is_some(), documents.is_some());
    if !has_chunks {
        refuse_objects(&handle).await?;
    }
    // The chunks are read after the manifests, so none may be deleted until they are listed.
    let objects = node.objects.clone().map(|objects| (objects.hold_all(), objects));
    let line = Bytes::from(Contents { sharding, has_strong, has_chunks, has_documents }.line());
    let (named, counter) = (Named::default(), node.objects.clone());
    let (once_named, has_jetstream) = (named.clone(), handle.run(|db| db.cache.is_some()).await?);
    let parts = stream::iter(0..=sharding.count()).flat_map(move |shard| {
        let counter =
            counter.clone().filter(|_| shard == sharding.of_objects()).map(|it| (it, once_named.clone()));
        let parts = parts_of(handle.clone(), shard)
            .and_then(move |part| note_named(counter.clone()).map_ok(|()| part));
        // A snapshot of the stream is joined after the last slice. The writes of the shard must not wait for a slow client.
        if has_jetstream {
            parts.collect::<Vec<_>>().map(stream::iter).flatten_stream().left_stream()
        } else {
            parts.right_stream()
        }
    });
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
    let objects =
        stream::iter(objects).flat_map(move |(held, objects)| parts_of_chunks(objects, held, &named));
    let documents = stream::iter(documents).flat_map(|documents| chunks_of(&documents).map(Ok));
    let chunks = stream::iter([Ok(line)])
        .chain(chunks.try_flatten())
        .chain(strong.try_flatten())
        .chain(objects)
        .chain(documents);
    // An error cuts the answer off, and the reader notices that the end is missing.
    Ok(([(CONTENT_TYPE, "application/octet-stream")], Body::from_stream(chunks)).into_response())
}

/// Fails until a new node has the data of its store. Its nearly empty backup would replace a good one.
async fn refuse_while_joining(node: &Node) -> Result<(), ApiError> {
    super::status::await_start(node).await?;
    for _ in 0..MAX_JOIN_TICKS {
        let (is_joining, last) =
            node.admin().run(|db| (db.cluster.is_joining(), db.cluster.last_catch_up())).await?;
        let has_documents =
            |documents: Arc<Documents>| last.is_some_and(|last| documents.has_caught_up(last));
        if !is_joining && node.peers().documents.is_none_or(has_documents) {
            return Ok(());
        }
        sleep(TICK).await;
    }
    let message = "this node is still receiving the data of its store";
    Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "behind", message, "try again, or ask another node"))
}

/// Fails if the store has objects. A backup of a node without chunks would lack their contents.
async fn refuse_objects(handle: &Handle) -> Result<(), ApiError> {
    let _pin = handle.open_quietly(handle.sharding.of_objects()).await?;
    if handle.run(|db| db.keys.object_count()).await? == 0 {
        return Ok(());
    }
    let message =
        "the store has objects, and this node keeps no chunks: back up a node with a disk and links";
    Err(ApiError::new(StatusCode::CONFLICT, "refused", message, "ask another node"))
}

/// The chunks that the manifests named when their snapshot began.
type Named = Arc<OnceCell<BTreeSet<ChunkId>>>;

async fn note_named(counter: Option<(Objects, Named)>) -> Result<(), Error> {
    let Some((objects, named)) = counter else { return Ok(()) };
    named.get_or_try_init(|| objects.named_chunks()).await.map(drop)
}

/// Returns the parts of the chunks. Named ones that are missing are fetched from other nodes. The other stored ones
/// are included too: a manifest of the snapshot may have been replaced before the chunks were noted.
fn parts_of_chunks(
    objects: Objects,
    all_held: Arc<()>,
    named: &Named,
) -> impl Stream<Item = Result<Bytes, Error>> + use<> {
    let mut all: BTreeMap<ChunkId, bool> = objects.stored_chunks().map(|id| (id, false)).collect();
    all.extend(named.get().into_iter().flatten().map(|id| (*id, true)));
    // A backup can take hours. The garbage of later puts need not wait for it.
    let held = objects.hold(all.keys().copied().collect());
    drop(all_held);
    let parts = stream::iter(all).map(move |(id, is_named)| {
        let (reader, _held) = (objects.clone(), &held);
        objects.runtime.spawn(async move {
            let content = reader.read(id).await.ok();
            if is_named || content.is_some() {
                backup::chunks::part_of(id, content.as_ref())
            } else {
                Vec::new()
            }
        })
    });
    let parts = parts.buffered(2).chain(stream::iter([Ok(part(&[]))]));
    parts.map(|part| part.map(Bytes::from).map_err(|_| Error::Stopped))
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
}

/// Returns the head and the content of each part of a shard, with their lease. Each is encoded in an
/// iteration of its own.
fn parts_of(handle: Handle, shard: usize) -> impl Stream<Item = Result<(Vec<u8>, Bytes, Lease), Error>> {
    stream::try_unfold((handle, None, Some(Cursor::Start)), move |(handle, mut pin, cursor)| async move {
        let Some(mut cursor) = cursor else { return Ok(None) };
        // The replica of the cluster follows the shards, and is always open.
        if pin.is_none() && shard < handle.sharding.count() {
            pin = Some(handle.open_quietly(shard).await?);
        }
        loop {
            let next = move |db: &mut Db| (next_part(db, shard, &mut cursor), cursor);
            let (content, after) = handle.run(next).await?;
            if let Some(content) = content? {
                let (content, mut lease) = (Blob::from(content), Lease::default());
                lease.set(content.len());
                let after = (!content.is_empty()).then_some(after);
                return Ok(Some(((head(&content), Bytes::from_owner(content), lease), (handle, pin, after))));
            }
            cursor = after;
            sleep(TICK).await;
        }
    })
}

/// Returns the content of the next part; `None` if it must wait. A part may be larger than the whole
/// [budget], so it only waits until that is not scarce.
fn next_part(db: &mut Db, shard: usize, cursor: &mut Cursor) -> Result<Option<Vec<u8>>, Error> {
    // With JetStream, the parts of a shard stay in memory until the last one is made.
    if budget::is_scarce() && (db.cache.is_none() || matches!(cursor, Cursor::Start)) {
        return Ok(None);
    }
    match cursor {
        Cursor::Start => {
            db.keys.keep_logs();
            let Some(snapshot) = db.keys.replica_mut(shard).snapshot() else { return Ok(None) };
            *cursor = Cursor::Within(snapshot);
            next_part(db, shard, cursor)
        }
        Cursor::Within(snapshot) => match db.keys.replica_mut(shard).next_slice(snapshot) {
            None if !snapshot.is_done() => {
                warn!("a backup was cut off: its client has stopped reading, or the disk has failed");
                Err(Error::Busy)
            }
            slice => Ok(Some(slice.unwrap_or_default())),
        },
    }
}
