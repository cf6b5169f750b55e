//! An engine in memory, for tests. It loses messages, acknowledgements and whole streams on demand.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::{mpsc, watch};

use super::stream::{Engine, Error, Message, Stream, Subject, Tail};

/// The engine that several nodes share.
#[derive(Clone, Debug)]
pub(super) struct Simulated {
    state: Arc<Mutex<State>>,
    /// Notifies the readers of new messages.
    news: watch::Sender<()>,
    /// True while the readers of this node receive nothing.
    is_silent: Arc<AtomicBool>,
    /// A shard, and the older pointer that this node reads there once.
    stale: Arc<Mutex<Option<(usize, (u64, Vec<u8>))>>>,
}

type Messages = BTreeMap<u64, (usize, Subject, Vec<u8>)>;

/// The messages of a stream, and the last sequence number. Tests keep copies.
#[derive(Clone, Debug, Default)]
pub(super) struct Copy {
    pub(super) messages: Messages,
    pub(super) last: u64,
}

#[derive(Debug, Default)]
struct State {
    /// The number of the stream. A new one begins whenever the old one is removed.
    stream: u64,
    log: Copy,
    /// True while no operation succeeds.
    is_away: bool,
    /// True while no operation ends.
    hangs: bool,
    /// The number of acknowledgements that get lost. The messages are stored.
    lost_acks: u32,
    /// Carried out once, before the next operation of this kind.
    before: Option<(Operation, usize, Interruption)>,
    listeners: Vec<mpsc::Sender<Vec<u8>>>,
}

/// The operations that a test can interrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Follow,
    ReplacePointer,
}

struct Interruption(Box<dyn FnOnce() + Send>);

impl std::fmt::Debug for Interruption {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Interruption")
    }
}

impl Simulated {
    pub(super) fn new() -> Self {
        Simulated {
            state: Arc::default(),
            news: watch::Sender::new(()),
            is_silent: Arc::default(),
            stale: Arc::default(),
        }
    }

    /// Returns the same engine for another node, with faults of its own.
    pub(super) fn for_another(&self) -> Self {
        Simulated { is_silent: Arc::default(), stale: Arc::default(), ..self.clone() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Changes the engine, and wakes the readers.
    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state());
        self.news.send_replace(());
    }

    pub(super) fn set_away(&self, is_away: bool) {
        self.change(|state| state.is_away = is_away);
    }

    pub(super) fn set_hanging(&self, hangs: bool) {
        self.change(|state| state.hangs = hangs);
    }

    pub(super) fn set_silent(&self, is_silent: bool) {
        self.is_silent.store(is_silent, Relaxed);
        self.news.send_replace(());
    }

    pub(super) fn lose_acks(&self, count: u32) {
        self.change(|state| state.lost_acks = count);
    }

    /// Makes the next reader of a pointer receive an older one.
    pub(super) fn read_stale(&self, shard: usize, pointer: (u64, Vec<u8>)) {
        *self.stale.lock().unwrap() = Some((shard, pointer));
    }

    /// Returns a copy of the stream.
    pub(super) fn copy(&self) -> Copy {
        self.state().log.clone()
    }

    /// Replaces the stream by an earlier copy, as when servers start from old disks.
    pub(super) fn restore(&self, copy: Copy) {
        self.change(|state| state.log = copy);
    }

    /// Removes the stream. The next node that needs one creates another.
    pub(super) fn remove(&self) {
        self.change(|state| (state.stream, state.log) = (state.stream + 1, Copy::default()));
    }

    /// Removes the messages of a kind without a trace.
    pub(super) fn forget(&self, subject: Subject) {
        self.change(|state| state.log.messages.retain(|_, message| message.1 != subject));
    }

    /// Carries out a closure right before the next operation of a kind.
    pub(super) fn interrupt(
        &self,
        operation: Operation,
        shard: usize,
        interruption: impl FnOnce() + Send + 'static,
    ) {
        self.state().before = Some((operation, shard, Interruption(Box::new(interruption))));
    }

    pub(super) fn pointer(&self, shard: usize) -> Option<(u64, Vec<u8>)> {
        self.state().last(shard, Subject::Pointer)
    }

    /// Returns the number of messages of a kind.
    pub(super) fn count(&self, subject: Subject) -> usize {
        self.state().log.messages.values().filter(|message| message.1 == subject).count()
    }

    /// Begins an operation: fails or hangs if the engine does.
    async fn begin(&self, operation: Option<(Operation, usize)>) -> Result<(), Error> {
        let interruption = {
            let mut state = self.state();
            state.before.take_if(|(awaited, shard, _)| Some((*awaited, *shard)) == operation)
        };
        if let Some((.., interruption)) = interruption {
            interruption.0();
        }
        if self.state().hangs {
            pending::<()>().await;
        }
        if self.state().is_away { Err(Error::Other("no connection".into())) } else { Ok(()) }
    }
}

impl Engine for Simulated {
    type Stream = Log;

    async fn stream(&self) -> Result<Log, Error> {
        self.begin(None).await?;
        Ok(Log { engine: self.clone(), stream: self.state().stream })
    }

    async fn announce(&self, bytes: Vec<u8>) -> Result<(), Error> {
        self.begin(None).await?;
        let listeners = self.state().listeners.clone();
        for listener in listeners {
            _ = listener.send(bytes.clone()).await;
        }
        Ok(())
    }

    async fn listen(&self, announcements: mpsc::Sender<Vec<u8>>) -> Error {
        self.state().listeners.push(announcements);
        pending().await
    }
}

/// One stream of the engine.
#[derive(Clone, Debug)]
pub(super) struct Log {
    engine: Simulated,
    stream: u64,
}

impl Log {
    /// Begins an operation. Fails if the engine has another stream now.
    async fn begin(&self, operation: Option<(Operation, usize)>) -> Result<MutexGuard<'_, State>, Error> {
        self.engine.begin(operation).await?;
        let state = self.engine.state();
        if state.stream == self.stream { Ok(state) } else { Err(Error::Other("no such stream".into())) }
    }
}

impl State {
    fn last(&self, shard: usize, subject: Subject) -> Option<(u64, Vec<u8>)> {
        let mut messages = self.log.messages.iter().rev();
        let last = messages.find(|(_, message)| (message.0, message.1) == (shard, subject));
        last.map(|(sequence, message)| (*sequence, message.2.clone()))
    }

    fn append(&mut self, shard: usize, subject: Subject, payload: Vec<u8>) -> Result<u64, Error> {
        self.log.last += 1;
        self.log.messages.insert(self.log.last, (shard, subject, payload));
        if self.lost_acks > 0 {
            self.lost_acks -= 1;
            return Err(Error::Other("no acknowledgement".into()));
        }
        Ok(self.log.last)
    }
}

// A guard must not live across an `await`, so each operation ends in a synchronous block.
impl Stream for Log {
    type Tail = Reader;

    async fn identity(&self) -> Result<(String, u64), Error> {
        self.begin(None).await.map(|state| (state.stream.to_string(), state.log.last))
    }

    async fn last(&self, shard: usize, subject: Subject) -> Result<Option<(u64, Vec<u8>)>, Error> {
        let last = self.begin(None).await?.last(shard, subject);
        let stale =
            self.engine.stale.lock().unwrap().take_if(|(at, _)| (*at, subject) == (shard, Subject::Pointer));
        Ok(stale.map(|(_, pointer)| pointer).or(last))
    }

    async fn follow(&self, shard: usize, from: u64) -> Result<Reader, Error> {
        drop(self.begin(Some((Operation::Follow, shard))).await?);
        let (engine, news) = (self.engine.clone(), self.engine.news.subscribe());
        Ok(Reader { engine, news, shard, from })
    }

    async fn publish(&self, shard: usize, subject: Subject, payload: Vec<u8>) -> Result<u64, Error> {
        let sequence = self.begin(None).await?.append(shard, subject, payload);
        self.engine.news.send_replace(());
        sequence
    }

    async fn replace_pointer(&self, shard: usize, last: u64, payload: Vec<u8>) -> Result<bool, Error> {
        {
            let mut state = self.begin(Some((Operation::ReplacePointer, shard))).await?;
            if state.last(shard, Subject::Pointer).map_or(0, |(sequence, _)| sequence) != last {
                return Ok(false);
            }
            state.log.messages.retain(|_, message| (message.0, message.1) != (shard, Subject::Pointer));
            state.append(shard, Subject::Pointer, payload)?;
        }
        self.engine.news.send_replace(());
        Ok(true)
    }

    async fn part(&self, sequence: u64) -> Result<Vec<u8>, Error> {
        let part = self.begin(None).await?.log.messages.get(&sequence).map(|message| message.2.clone());
        part.ok_or(Error::Gone)
    }

    async fn purge(&self, shard: usize, last: u64) -> Result<(), Error> {
        self.begin(None)
            .await?
            .log
            .messages
            .retain(|sequence, message| *sequence > last || message.0 != shard);
        Ok(())
    }
}

/// A reader of one shard.
pub(super) struct Reader {
    engine: Simulated,
    news: watch::Receiver<()>,
    shard: usize,
    /// The sequence number from which on messages are still to be read.
    from: u64,
}

impl Reader {
    fn take(&mut self) -> Vec<Message> {
        let state = self.engine.state();
        if state.is_away {
            return Vec::new();
        }
        let all = state.log.messages.range(self.from..);
        let ours = all.filter(|(_, message)| message.0 == self.shard && message.1 != Subject::Part);
        let messages: Vec<Message> = ours
            .map(|(sequence, (_, subject, payload))| Message {
                sequence: *sequence,
                subject: *subject,
                payload: payload.clone(),
            })
            .collect();
        if let Some(last) = messages.last() {
            self.from = last.sequence + 1;
        }
        messages
    }
}

impl Tail for Reader {
    /// Like an ordered consumer of JetStream, it notices neither a new stream nor missing messages.
    async fn next(&mut self) -> Result<Vec<Message>, Error> {
        loop {
            let messages = if self.engine.is_silent.load(Relaxed) { Vec::new() } else { self.take() };
            if !messages.is_empty() {
                return Ok(messages);
            }
            self.news.changed().await.map_err(|_| Error::Other("the engine has ended".into()))?;
        }
    }
}
