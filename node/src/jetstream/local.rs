//! The side of the node that a [sync task](super::shard_sync) sees: the copy of a shard, and its data.

use std::borrow::Cow;
use std::time::Duration;

use futures_util::stream::iter;
use rejoin::codec::{Codec, Columns, Limits};
use rejoin::replica::LogCopy;
use rejoin::{Causal, Delta, Replica, Version};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::buffer::Buffer;
use super::stream::{Result, StreamError};

/// The number of events from which on a delta takes no further transaction. A follower applies it in one step.
const MAX_DELTA_EVENTS: u64 = if cfg!(test) { 4 } else { 1_000 };
/// The bytes that one step copies from the log: a millisecond or two.
const COPY_STEP_BYTES: usize = if cfg!(test) { 1 << 10 } else { 1 << 20 };
/// The duration of a step in the event loop, with the wait for it, that lengthens the next step.
const WAIT_PER_STEP: Duration = Duration::from_millis(10);
const MAX_STEP_FACTOR: usize = 8;
/// The time between two reads of the log while a snapshot is written.
const COLLECT_INTERVAL: Duration = Duration::from_millis(100);

/// The data of a shard: keys, or one document.
pub(crate) trait Content: Columns<Change: Send> + Send + 'static {
    /// True if readers must not see a write without those [before it](super::gap).
    const NEEDS_CAUSAL_ORDER: bool;

    fn parse<T: Codec>(bytes: &[u8]) -> Option<T> {
        T::decode_within(bytes, &Self::limits()).ok()
    }

    fn limits() -> Limits {
        Limits::default()
    }

    fn parse_snapshot(bytes: &[u8]) -> Option<Causal<Self>> {
        Self::parse(bytes)
    }

    /// Takes a snapshot of a copy, of which the stream has a version.
    async fn snapshot(local: &impl Local<Data = Self>, held: Version) -> Result<Snapshot<'_, Self>> {
        let read = local.stored(move |replica| {
            (replica.state().encode(), replica.version().clone(), begin_copy(replica, &held))
        });
        let (bytes, version, copy) = read.await?;
        let deltas = finish_copy(local, copy).await?;
        Ok(Snapshot { bytes: Buffer::new(iter([Ok(bytes)])), version, deltas })
    }

    /// Joins a snapshot. Returns false if it is damaged, or has another version.
    async fn join(local: &impl Local<Data = Self>, mut bytes: Buffer<'_>, version: &Version) -> Result<bool> {
        bytes.fill_to(usize::MAX).await?;
        join_at_once(local, &bytes.take(usize::MAX), version).await
    }
}

pub(crate) struct Snapshot<'a, D: Content> {
    pub(super) bytes: Buffer<'a>,
    pub(super) version: Version,
    /// Its events that the stream lacks, if the log has them.
    pub(super) deltas: Option<Deltas<D>>,
}

/// Deltas that are decoded as they are published, and so outside of the event loop.
pub(super) type Deltas<D> = Box<dyn Iterator<Item = Delta<D>> + Send>;

/// Returns the number of usual steps that the next one takes together, given when the last one was requested. An iteration has
/// one step, so short ones would starve behind long commands.
pub(super) fn step_factor(requested_at: Instant) -> usize {
    (requested_at.elapsed().div_duration_f64(WAIT_PER_STEP) as usize).clamp(1, MAX_STEP_FACTOR)
}

/// Begins to copy the deltas that the stream lacks. Returns `None` if the log does not have them.
pub(super) fn begin_copy<D: Content>(replica: &Replica<D>, held: &Version) -> Option<LogCopy<Delta<D>>> {
    replica.begin_log_copy(held, COPY_STEP_BYTES)
}

/// Copies the rest in further steps. After an outage there may be hundreds of thousands.
pub(super) async fn finish_copy<L: Local>(
    local: &L,
    copy: Option<LogCopy<Delta<L::Data>>>,
) -> Result<Option<Deltas<L::Data>>> {
    let Some(mut copy) = copy else { return Ok(None) };
    let mut factor = 1;
    while !copy.is_done() {
        let (max_bytes, requested_at) = (factor * COPY_STEP_BYTES, Instant::now());
        // A failed copy returns too, so that the event loop does not free it.
        let step =
            move |replica: &mut Replica<L::Data>| (replica.continue_log_copy(&mut copy, max_bytes), copy);
        let (true, longer) = local.stored(step).await? else { return Ok(None) };
        (copy, factor) = (longer, step_factor(requested_at));
    }
    Ok(Some(Box::new(copy.into_deltas(MAX_DELTA_EVENTS))))
}

/// Copies the deltas after a version from the log as they are written, up to some bytes. The log is short, and if it
/// dropped them during a snapshot, they would take the next one.
pub(super) async fn collect_deltas<L: Local>(
    local: &L,
    mut version: Version,
    max_bytes: u64,
    sender: mpsc::UnboundedSender<Deltas<L::Data>>,
) -> Result {
    let mut first = None;
    loop {
        sleep(COLLECT_INTERVAL).await;
        let read = local.stored(move |replica| {
            (begin_copy(replica, &version), replica.version().clone(), replica.logged_bytes())
        });
        let (copy, reached, bytes) = read.await?;
        let Some(deltas) = finish_copy(local, copy).await? else { return Ok(()) };
        if sender.send(deltas).is_err() || bytes.saturating_sub(*first.get_or_insert(bytes)) > max_bytes {
            return Ok(());
        }
        version = reached;
    }
}

/// Joins a snapshot in one step. Decoding takes some milliseconds, so it is not left to the event loop.
pub(super) async fn join_at_once<L: Local>(local: &L, bytes: &[u8], version: &Version) -> Result<bool> {
    match L::Data::parse_snapshot(bytes) {
        Some(state) if state.version() == version => {
            local.merge(|replica| replica.try_join(Cow::Owned(state)).is_ok()).await
        }
        _ => Ok(false),
    }
}

pub(super) async fn has(local: &impl Local, version: &Version) -> Result<bool> {
    let version = version.clone();
    local.merge(move |replica| replica.has(&version)).await
}

/// The copy of a shard on a node.
pub(crate) trait Local {
    type Data: Content;

    /// Lets a closure add events of other nodes. It runs once an earlier join is merged.
    async fn merge<R: Send + 'static>(
        &self,
        merge: impl FnOnce(&mut Replica<Self::Data>) -> R + Send + 'static,
    ) -> Result<R>;

    /// Returns the result of a closure once everything that it has seen is on the disk (rule 1).
    /// Otherwise the node could forget a published event in a crash, and use its dot again.
    async fn stored<R: Send + 'static>(
        &self,
        read: impl FnOnce(&mut Replica<Self::Data>) -> R + Send + 'static,
    ) -> Result<R>;

    async fn report(&self, report: Report);

    /// Fails if the shard must not be exchanged any more. Each round begins with this.
    async fn check(&self) -> Result {
        Ok(())
    }

    /// Notes that this node has written a snapshot of so many bytes.
    fn saved(&self, _bytes: u64) {}
}

/// A message from a sync task to its node.
pub(crate) enum Report {
    /// The copy has everything that the stream had when the node asked the question with this number.
    Read(u64),
    /// Takes the place of `Read` while deltas [are withheld](super::gap). The copy has everything else.
    Gap(u64),
    /// The stream has these events.
    Held(Version),
    /// A message could not be read or applied, and was skipped.
    Skipped,
    /// The stream cannot be used, until the next `Held`.
    Failed(StreamError),
}
