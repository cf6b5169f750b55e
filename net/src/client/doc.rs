//! The handle through which an application reads and edits a document.

use std::fmt;
use std::sync::Arc;

use futures_util::Stream;
use rejoin::codec::Element;
use rejoin::kernel::Handle;
use rejoin::observe::{Diff, Observe, Update};
use rejoin::{Replica, ReplicaId, UndoLog, Version};
use tokio::sync::watch;

use super::open::{Open, State};
use super::{Client, Data, Status};
use crate::runtime::now;
use crate::{Access, Error, Refusal};

/// A handle to an open document: see [`Client::document`].
///
/// Clones share the replica, and each follows its changes on its own. After the last one is dropped, the
/// document stays open until the hub has its edits.
///
/// The closures of all methods run while the document is locked, so they must not use a handle to it.
pub struct Doc<T: Data> {
    client: Client,
    open: Arc<Open<T>>,
    updates: watch::Receiver<()>,
    /// The number of events, and of changes of the presence, that this handle has reported.
    events: u128,
    presences: u64,
}

/// An item of [`Doc::changes`].
#[derive(Clone, Debug, PartialEq)]
pub enum Change<S, D> {
    /// A snapshot of the document. It comes first, and again if the stream falls far behind.
    Snapshot(S),
    /// The difference that one transaction, or one message of the hub, has made.
    Diff {
        /// True if this client has written it.
        is_local: bool,
        /// The events of the change.
        events: Version,
        /// The differences from the reading before.
        diff: D,
    },
}

impl<T: Data> Doc<T> {
    pub(super) fn new(client: Client, open: Arc<Open<T>>, updates: watch::Receiver<()>) -> Self {
        // With no events reported, the first call of `changed` also reports what is on the disk.
        Doc { client, open, updates, events: 0, presences: 0 }
    }

    /// Returns the name of the document.
    pub fn name(&self) -> &str {
        &self.open.name
    }

    /// Reads the document.
    pub fn read<R>(&self, read: impl FnOnce(&Replica<T>) -> R) -> R {
        read(&self.open.state().replica)
    }

    /// Runs a transaction, and returns its result once it is on this client's disk. The client sends it
    /// afterwards, whenever it is connected. Concurrent edits share one fsync.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`] and [`Error::Edit`]. [`Error::Refused`], without running `write`, if the hub has
    /// reported that the document is read-only or deleted.
    pub async fn edit<R>(&self, write: impl FnOnce(&mut Handle<'_, T>) -> R) -> Result<R, Error> {
        self.write(|State { replica, undo, .. }| {
            let write = |data: &mut Handle<'_, T>| Ok::<R, !>(write(data));
            let commit = match undo {
                Some(undo) => undo.try_edit(replica, write),
                None => replica.try_edit(write),
            };
            commit.map(|commit| commit.value).map_err(Error::Edit)
        })
        .await
    }

    async fn write<R>(&self, write: impl FnOnce(&mut State<T>) -> Result<R, Error>) -> Result<R, Error> {
        let (value, edit) = {
            let _gate = self.open.gate.lock().await;
            let state = &mut *self.open.state();
            match (state.channel.error(), state.channel.access()) {
                (Some(error @ Error::Refused(Refusal::Deleted)), _) => return Err(error),
                (_, Some(Access::Read)) => return Err(Refusal::ReadOnly.into()),
                _ => {}
            }
            let value = write(state)?;
            state.channel.handle_edit(&mut state.replica);
            state.edits += 1;
            (value, state.edits)
        };
        self.open.wake.notify_one();
        self.wait(|state| (state.stored.0 >= edit).then(|| state.stored.1.clone())).await?;
        Ok(value)
    }

    /// Waits until the hub has stored all edits so far, and this client has what the hub had when the
    /// document was opened there. While the client is offline, it keeps waiting: add a timeout if needed.
    ///
    /// # Errors
    ///
    /// [`Error::Refused`], [`Error::Rejected`], [`Error::Outdated`], [`Error::Link`] and [`Error::Storage`].
    pub async fn synced(&self) -> Result<(), Error> {
        let edits = self.open.state().channel.unconfirmed().clone();
        self.wait(|state| self.failure(state).map(Err).or_else(|| state.channel.poll_synced(&edits))).await
    }

    /// Returns true if the hub has confirmed all edits, without waiting.
    pub fn is_synced(&self) -> bool {
        self.open.state().channel.unconfirmed().is_empty()
    }

    /// Returns the permission that the hub has given, once it has answered.
    pub fn access(&self) -> Option<Access> {
        self.open.state().channel.access()
    }

    /// Waits until the document differs from when this handle last returned from here. The first call
    /// returns at once unless the document is empty. Own edits count too.
    ///
    /// # Errors
    ///
    /// As [`synced`](Self::synced), for as long as no edits of others can arrive.
    pub async fn changed(&mut self) -> Result<(), Error> {
        let changed = |state: &mut State<T>| match state.replica.version().dot_count() {
            events if events != self.events => Some(Ok(events)),
            _ => self.failure(state).map(Err),
        };
        self.events = self.wait(changed).await?;
        Ok(())
    }

    /// Returns the changes of the document as a stream: a snapshot, and then each difference in order. A
    /// view that applies them stays equal to the document. The stream ends if the runtime shuts down.
    ///
    /// `snapshot` runs at the very version from which the differences continue.
    pub fn changes<S, F>(&self, snapshot: F) -> impl Stream<Item = Change<S, Diff<T>>> + use<T, S, F>
    where
        T: Observe,
        F: FnMut(&Replica<T>) -> S,
    {
        futures_util::stream::unfold(
            (self.clone(), None, snapshot),
            async |(doc, mut watcher, mut snapshot)| {
                let next = |State { replica, .. }: &mut State<T>| {
                    let update = match &mut watcher {
                        None => {
                            watcher = Some(replica.watch());
                            Update::State
                        }
                        Some(watcher) => watcher.poll(replica)?,
                    };
                    Some(Ok(match update {
                        Update::State => Change::Snapshot(snapshot(replica)),
                        Update::Change { is_local, events, diff } => Change::Diff { is_local, events, diff },
                    }))
                };
                let change = doc.wait(next).await.ok()?;
                Some((change, (doc, watcher, snapshot)))
            },
        )
    }

    /// Records later edits in an undo log, such as `UndoLog::new()`.
    pub fn with_undo(self, log: UndoLog<T>) -> Self {
        self.open.state().undo = Some(log);
        self
    }

    /// Undoes the latest step of the [undo log](Self::with_undo), and leaves the edits of others. Returns
    /// false if there is none.
    ///
    /// # Errors
    ///
    /// As [`edit`](Self::edit).
    pub async fn undo(&self) -> Result<bool, Error> {
        self.write(|state| Ok(state.undo.as_mut().and_then(|log| log.undo(&mut state.replica)).is_some()))
            .await
    }

    /// Redoes the latest step that was undone. Returns false if there is none.
    ///
    /// # Errors
    ///
    /// As [`edit`](Self::edit).
    pub async fn redo(&self) -> Result<bool, Error> {
        self.write(|state| Ok(state.undo.as_mut().and_then(|log| log.redo(&mut state.replica)).is_some()))
            .await
    }

    /// Shows a value, such as a name or a cursor, to the others that have the document open, until the next
    /// call or until the document is closed. It is never stored. Returns false, and announces nothing, if it
    /// takes more than 1 KiB.
    pub fn announce<P: Element + Send + 'static>(&self, value: P) -> bool {
        let state = &mut *self.open.state();
        let fits = state.replica.announce(&value, now());
        if fits {
            state.announcement = Some((Box::new(move |replica, now| replica.announce(&value, now)), now()));
            self.open.wake.notify_one();
        }
        fits
    }

    /// Returns the others that have [announced](Self::announce) a value of this type. A client that has
    /// fallen silent is listed for up to 30 seconds.
    pub fn present<P: Element>(&self) -> Vec<(ReplicaId, P)> {
        self.read(|replica| replica.present(now()).collect())
    }

    /// Waits until [`present`](Self::present) may return something else.
    ///
    /// # Errors
    ///
    /// [`Error::Stopped`].
    pub async fn presence_changed(&mut self) -> Result<(), Error> {
        self.presences =
            self.wait(|state| (state.presences != self.presences).then_some(Ok(state.presences))).await?;
        Ok(())
    }

    /// Returns the reason why the document cannot be kept in step at present.
    fn failure(&self, state: &State<T>) -> Option<Error> {
        if let Status::Rejected(reason) = &*self.open.connection.status.borrow() {
            return Some(Error::Rejected(reason.clone()));
        }
        state.stored.1.clone().err().or_else(|| state.channel.error())
    }

    /// Calls `poll` after each round of the document's task, until it returns a result.
    async fn wait<R>(
        &self,
        mut poll: impl FnMut(&mut State<T>) -> Option<Result<R, Error>>,
    ) -> Result<R, Error> {
        let mut updates = self.updates.clone();
        loop {
            updates.mark_unchanged();
            let result = {
                let state = &mut *self.open.state();
                poll(state).or_else(|| state.is_stopped.then_some(Err(Error::Stopped)))
            };
            if let Some(result) = result {
                return result;
            }
            updates.changed().await.map_err(|_| Error::Stopped)?;
        }
    }
}

impl<T: Data> Clone for Doc<T> {
    fn clone(&self) -> Self {
        Doc { client: self.client.clone(), open: self.open.clone(), updates: self.updates.clone(), ..*self }
    }
}

impl<T: Data> fmt::Debug for Doc<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Doc").field(&self.open.name).finish()
    }
}
