//! The tasks that keep open shards in step with the stream, one for each shard.
//!
//! ```text
//! session    read the pointer -> join the snapshot, if it has news -> take in the deltas after it -> open the shard
//!            -> write a snapshot, if the deltas are many
//!            -> take in what others publish, and publish what the stream lacks, for a minute
//! ```
//!
//! Then the next session begins and reads everything again. A stream may lose messages without any
//! sign: when servers restart from older disks, or when somebody deletes some. Each session therefore
//! learns anew what the stream has, and publishes the rest.

use std::future::Future;
use std::time::{Duration, Instant};

use rejoin::codec::Codec;
use rejoin::{Causal, Version};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::stream::{Engine, Error, Message, Pointer, Stream, Subject, Tail};
use super::{Missing, Request};
use crate::serve::sharding::CLUSTER;
use crate::serve::store::{Failure, Store};
use crate::serve::value::{Keys, clock};

/// The length of a session.
const SESSION: Duration = Duration::from_secs(60);
/// The time after which the servers of an engine have written a message to their disks, in
/// milliseconds. JetStream acknowledges messages before that.
const SYNC: u64 = 120_000;
/// The time between two looks at the stream as a whole.
const LOOK: Duration = Duration::from_secs(1);
/// The time between two visits: after the start, and later.
const VISITS: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(10)];
/// The most announcements that wait for the thread with the data.
const MOST_ANNOUNCEMENTS: usize = 64;
/// The time after which an operation of the engine has failed.
const PATIENCE: Duration = Duration::from_secs(2);
/// The first pause after a failed session, and the longest one.
const PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(5)];

/// Keeps the open shards of a node in step with an engine.
#[derive(Clone)]
pub(in crate::serve) struct Keeper<E> {
    engine: E,
    store: Store,
    /// [`SESSION`] and [`SYNC`]. Tests have shorter times.
    session: Duration,
    sync: u64,
    /// Ends all sessions, so that they begin again.
    restart: watch::Sender<()>,
}

/// How a session has ended.
enum End {
    /// The node has closed the shard.
    Closed,
    /// Another session must follow.
    Over,
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        Error::Other(failure.to_string())
    }
}

/// Waits for an operation of the engine, which may hang.
async fn within<T>(name: &str, operation: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let ended = timeout(PATIENCE, operation).await;
    ended.unwrap_or_else(|_| Err(Error::Other(format!("timeout: {name}"))))
}

/// Waits until the node closes the shard.
async fn closed(news: &mut watch::Receiver<()>) {
    while news.changed().await.is_ok() {}
}

impl<E: Engine> Keeper<E> {
    pub(in crate::serve) fn new(engine: E, store: Store) -> Self {
        Keeper { engine, store, session: SESSION, sync: SYNC, restart: watch::Sender::new(()) }
    }

    #[cfg(test)]
    pub(super) fn with_times(self, session: Duration, sync: u64) -> Self {
        Keeper { session, sync, ..self }
    }

    /// Carries out the requests of the node until it stops.
    pub(in crate::serve) async fn run(self, mut requests: mpsc::UnboundedReceiver<Request>) {
        let mut tasks = JoinSet::new();
        tasks.spawn(self.clone().look());
        tasks.spawn(self.clone().listen());
        tasks.spawn(self.clone().visit());
        loop {
            let request = tokio::select! {
                request = requests.recv() => request,
                // Ended tasks would otherwise stay in memory.
                Some(_) = tasks.join_next() => continue,
            };
            match request {
                None => return,
                Some(Request::Open { shard, news }) => _ = tasks.spawn(self.clone().keep(shard, news)),
                Some(Request::Last { shard, number }) => {
                    _ = tasks.spawn(self.clone().find_last(shard, number))
                }
                Some(Request::Announce(bytes)) => {
                    let engine = self.engine.clone();
                    // Announcements have no guarantee.
                    tasks.spawn(async move { _ = within("announce", engine.announce(bytes)).await });
                }
            }
        }
    }

    /// Keeps a shard in step with the stream until the node closes it.
    async fn keep(self, shard: usize, mut news: watch::Receiver<()>) {
        let (begun, mut pause) = (Instant::now(), PAUSES[0]);
        match self.store.recover(shard).await {
            // While the engine does not answer, a copy on the disk opens at once.
            Ok(()) => _ = self.store.run(move |server| server.try_without_engine(shard)).await,
            Err(error) => {
                eprintln!("rejoin: shard {shard} cannot be opened: {error}");
                // The next request tries again.
                _ = self.store.run(move |server| server.close(shard)).await;
                return;
            }
        }
        loop {
            let problem = match self.session(shard, &mut news, begun).await {
                Ok(End::Closed) => return,
                Ok(End::Over) => {
                    pause = PAUSES[0];
                    continue;
                }
                // Another node has written a newer snapshot, and removed this one. The next session
                // finds it.
                Err(Error::Gone) if pause < PAUSES[1] => None,
                Err(Error::Gone) => Some(format!(
                    "a part of the snapshot of shard {shard} is missing: start a node that has had the shard"
                )),
                Err(Error::Other(problem)) => Some(problem),
            };
            if let Some(problem) = problem {
                let took = begun.elapsed().as_millis() as u64;
                let told = self.store.run(move |server| server.do_without_engine(shard, problem, took));
                if told.await.is_err() {
                    return;
                }
            }
            // The pause is random, so that the shards do not all try at the same moment.
            tokio::select! {
                () = closed(&mut news) => return,
                () = sleep(pause.mul_f64(0.5 + fastrand::f64())) => {}
            }
            pause = (pause * 2).min(PAUSES[1]);
        }
    }

    /// Reads everything that the stream has of a shard, and then follows it.
    async fn session(
        &self,
        shard: usize,
        news: &mut watch::Receiver<()>,
        begun: Instant,
    ) -> Result<End, Error> {
        // A restart counts from here on: everything below is read after this.
        let mut restart = self.restart.subscribe();
        let stream = within("find the stream", self.engine.stream()).await?;
        let (pointer, last, end) = newest(&stream, shard).await?;
        let first = pointer.as_ref().map_or(0, |pointer| pointer.covers) + 1;
        let mut tail = within("read a shard", stream.follow(shard, first)).await?;
        self.store.run(move |server| server.begin_reading(shard)).await?;
        let mut latest = (pointer, last);
        if let Some(pointer) = &latest.0 {
            // The deltas between the snapshot and the pointer are still to be read.
            let was_known = self.take_in_snapshot(&stream, shard, pointer, 0).await?;
            // Somebody may have deleted a part. Reading one each time finds that, and costs little.
            if was_known
                && let Some(part) = fastrand::choice(&pointer.parts)
                && within("read a snapshot", stream.part(*part)).await == Err(Error::Gone)
            {
                self.store.run(move |server| server.must_save(shard)).await?;
            }
        }
        // The last message may be removed meanwhile, but only by a later one.
        let mut cursor = 0;
        while cursor < end {
            let messages = within("receive a shard", tail.next()).await?;
            cursor = messages.last().map_or(cursor, |message| message.sequence);
            if let Some(pointer) = self.take_in(&stream, shard, messages).await? {
                latest = pointer;
            }
        }
        let took = begun.elapsed().as_millis() as u64;
        if self.store.run(move |server| server.caught_up(shard, took)).await? {
            self.save(&stream, shard, latest).await?;
        } else if let Some(pointer) = latest.0.filter(|pointer| pointer.time + self.sync <= clock()) {
            // The latest snapshot is on the disks of the servers, so it needs nothing before it.
            let covers = pointer.covers;
            if self.store.run(move |server| server.must_purge(shard, covers)).await? {
                within("remove old messages", stream.purge(shard, covers)).await?;
            }
        }
        let receive = async {
            loop {
                let messages = tail.next().await?;
                self.take_in(&stream, shard, messages).await?;
            }
        };
        tokio::select! {
            error = receive => error,
            end = self.publish(&stream, shard, news) => end,
            _ = restart.changed() => Ok(End::Over),
            // Sessions that have begun together end at different times.
            () = sleep(self.session.mul_f64(0.5 + fastrand::f64())) => Ok(End::Over),
        }
    }

    /// Takes in messages in their order. Returns the last pointer among them.
    async fn take_in(
        &self,
        stream: &E::Stream,
        shard: usize,
        messages: Vec<Message>,
    ) -> Result<Option<(Option<Pointer>, u64)>, Error> {
        let (mut deltas, mut cursor, mut latest) = (Vec::new(), 0, None);
        for Message { sequence, subject, payload, .. } in messages {
            if subject == Subject::Delta {
                deltas.push(payload);
                cursor = sequence;
                continue;
            }
            // The deltas before a pointer count for the snapshot before it.
            self.take_in_deltas(shard, std::mem::take(&mut deltas), cursor).await?;
            let pointer = decoded(&payload, sequence)?;
            // Deltas that this node has not read may have been removed since. The snapshot has them.
            self.take_in_snapshot(stream, shard, &pointer, sequence).await?;
            latest = Some((Some(pointer), sequence));
        }
        self.take_in_deltas(shard, deltas, cursor).await?;
        Ok(latest)
    }

    async fn take_in_deltas(&self, shard: usize, deltas: Vec<Vec<u8>>, cursor: u64) -> Result<(), Error> {
        if deltas.is_empty() {
            return Ok(());
        }
        let taken = self.store.run(move |server| server.take_in(shard, &deltas, cursor)).await?;
        taken.map_err(Error::Other)
    }

    /// Reads a snapshot if it has events that this node lacks, and returns false then. `cursor` is
    /// the number of the last message up to which everything was read.
    async fn take_in_snapshot(
        &self,
        stream: &E::Stream,
        shard: usize,
        pointer: &Pointer,
        cursor: u64,
    ) -> Result<bool, Error> {
        let (version, size) = (pointer.version.clone(), pointer.parts.len() * super::stream::MOST_BYTES);
        let found = move |server: &mut super::Server| server.found_snapshot(shard, &version, cursor, size);
        if self.store.run(found.clone()).await? {
            return Ok(true);
        }
        let mut bytes = Vec::with_capacity(size + pointer.rest.len());
        for part in &pointer.parts {
            bytes.extend(within("read a snapshot", stream.part(*part)).await?);
        }
        bytes.extend(&pointer.rest);
        // Decoding takes some milliseconds, and clients are not kept waiting for it.
        let state = Causal::<Keys>::decode(&bytes).map_err(|error| {
            Error::Other(format!("the snapshot of shard {shard} cannot be read ({error}): upgrade all nodes"))
        })?;
        self.store.run(move |server| server.join_snapshot(shard, state)).await?.map_err(Error::Other)?;
        self.store.run(found).await?;
        Ok(false)
    }

    /// Publishes the events that the stream lacks, whenever there are any. All events since the last
    /// message form the next one.
    async fn publish(
        &self,
        stream: &E::Stream,
        shard: usize,
        news: &mut watch::Receiver<()>,
    ) -> Result<End, Error> {
        loop {
            // Only events on the disk are published. Otherwise the node could forget one in a crash,
            // and give its name to another.
            match self.store.run_stored(move |server| server.missing(shard)).await? {
                Missing::Nothing => {
                    if news.changed().await.is_err() {
                        return Ok(End::Closed);
                    }
                }
                Missing::Events(bytes, events) => {
                    within("publish writes", stream.publish(shard, Subject::Delta, bytes)).await?;
                    self.store.run(move |server| server.published(shard, &events)).await?;
                }
                // A session begins with reading everything, and only then may it write a snapshot.
                Missing::Snapshot => return Ok(End::Over),
            }
        }
    }

    /// Writes a snapshot. This node has read the whole stream right before.
    async fn save(
        &self,
        stream: &E::Stream,
        shard: usize,
        (before, last): (Option<Pointer>, u64),
    ) -> Result<(), Error> {
        let read = self.store.run_stored(move |server| {
            let cursor = server.place(shard).map_or(0, |place| place.cursor);
            let state = server.keys.replica(shard).state();
            (state.encode(), state.version().clone(), cursor)
        });
        let (state, version, cursor): (Vec<u8>, Version, u64) = read.await?;
        let mut pointer = Pointer::new(cursor, version.clone(), clock(), before.as_ref());
        let (parts, rest) = Pointer::split(state);
        let size = parts.iter().map(Vec::len).sum::<usize>() + rest.len();
        for part in parts {
            pointer.parts.push(within("write a snapshot", stream.publish(shard, Subject::Part, part)).await?);
        }
        pointer.rest = rest;
        let obsolete = pointer.obsolete(clock(), self.sync);
        // If another node has written a snapshot in the meantime, that one stays. The parts of this one
        // are removed with the deltas around them.
        if !within("write a snapshot", stream.replace_pointer(shard, last, pointer.encode())).await? {
            return Ok(());
        }
        self.store.run(move |server| server.found_snapshot(shard, &version, cursor, size)).await?;
        match obsolete {
            Some(obsolete) => within("remove old messages", stream.purge(shard, obsolete)).await,
            None => Ok(()),
        }
    }

    /// Restarts all sessions when the stream is another one, or has gone back to an earlier state. A
    /// session would wait for messages that have other numbers now.
    async fn look(self) {
        let mut before: Option<(String, u64)> = None;
        loop {
            sleep(LOOK).await;
            let identity =
                within("look at the stream", async { self.engine.stream().await?.identity().await }).await;
            let problem = identity.as_ref().err().map(ToString::to_string);
            if let Ok((name, last)) = identity {
                if before.is_some_and(|before| before.0 != name || before.1 > last) {
                    self.restart.send_replace(());
                }
                before = Some((name, last));
            }
            if self.store.run(move |server| server.heard_from_engine(problem)).await.is_err() {
                return;
            }
        }
    }

    /// Opens the shards that this node has on its disk one after another, again and again. Each then
    /// gives the stream the events that it lacks: the node may have stopped before they were
    /// published, and the stream may have lost them since.
    async fn visit(self) {
        for count in 0.. {
            // The cluster comes first, which every node needs.
            let shards = self.store.sharding.count();
            let shard = (count % (shards + 1)).checked_sub(1).unwrap_or(CLUSTER);
            if self.store.run(move |server| server.visit(shard)).await.is_err() {
                return;
            }
            sleep(VISITS[usize::from(count > shards)]).await;
        }
    }

    /// Finds the last message of a shard, for the question of a client.
    async fn find_last(self, shard: usize, number: u64) {
        let last =
            within("find the latest write", async { newest(&self.engine.stream().await?, shard).await });
        // Without an answer, the question ends by its timeout.
        if let Ok((.., last)) = last.await {
            _ = self.store.run(move |server| server.found_last(number, shard, last)).await;
        }
    }

    /// Takes in what other nodes announce.
    async fn listen(self) {
        let (sender, mut announcements) = mpsc::channel::<Vec<u8>>(MOST_ANNOUNCEMENTS);
        let receive = async {
            while let Some(bytes) = announcements.recv().await {
                if self.store.run(move |server| server.hear(&bytes)).await.is_err() {
                    return;
                }
            }
        };
        let listen = async {
            loop {
                self.engine.listen(sender.clone()).await;
                sleep(PAUSES[1]).await;
            }
        };
        tokio::select! {
            () = receive => {}
            () = listen => {}
        }
    }
}

/// Returns the pointer to the latest snapshot of a shard with its sequence number, and the number of
/// the last message of all.
async fn newest(stream: &impl Stream, shard: usize) -> Result<(Option<Pointer>, u64, u64), Error> {
    let [delta, pointer] = [Subject::Delta, Subject::Pointer].map(|subject| stream.last(shard, subject));
    let (delta, pointer) =
        within("find the latest writes", async { tokio::try_join!(delta, pointer) }).await?;
    let end = delta.map_or(0, |(sequence, _)| sequence);
    let Some((sequence, payload)) = pointer else { return Ok((None, 0, end)) };
    Ok((Some(decoded(&payload, sequence)?), sequence, end.max(sequence)))
}

fn decoded(payload: &[u8], sequence: u64) -> Result<Pointer, Error> {
    Pointer::decode(payload, sequence)
        .map_err(|error| Error::Other(format!("a pointer cannot be read ({error}): upgrade all nodes")))
}
