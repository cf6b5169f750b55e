//! An open document, and the task that stores it and exchanges its messages.

use std::any::Any;
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::StreamExt;
use rejoin::{Replica, UndoLog, record};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{self, OwnedPermit};
use tokio::sync::{Notify, watch};
use tokio_tungstenite::tungstenite::Bytes;

use super::connection::{Connection, Session};
use super::disk::{self, Disk, Files, Opened};
use super::{Data, Status};
use crate::protocol::{Channel, Message};
use crate::runtime::{lock, now, sleep_until};
use crate::{Error, Refusal};

/// The interval at which an announcement is repeated, and the time after which others forget it, in
/// milliseconds.
const ANNOUNCE_INTERVAL: u64 = 10_000;
const PRESENCE_TIMEOUT: u64 = 30_000;
/// The wait after the disk has failed, in milliseconds.
const DISK_RETRY: u64 = 1_000;
/// The maximum number of documents of an earlier run that are sent at a time.
const MAX_RESENT: usize = 8;

record! {
    /// A document that the application has not opened. All its fields are unknown, and so are kept.
    #[derive(Shared)]
    struct Untyped {}
}

/// Sends the unconfirmed edits of earlier runs, once the client is online.
pub(super) async fn resend(connection: Arc<Connection>, disk: Disk) {
    _ = connection.status.subscribe().wait_for(|status| *status == Status::Online).await;
    let names = disk.run(|files| files.unconfirmed.iter().cloned().collect::<Vec<_>>()).await;
    let send = |name: String| {
        let (runtime, connection, own_disk) = (Handle::current(), connection.clone(), disk.clone());
        let opened = disk.run(move |files| {
            let is_due = files.unconfirmed.contains(&name) && !files.open.contains_key(&name);
            is_due.then(|| Open::<Untyped>::find_or_load(files, &name, &runtime, connection, own_disk))
        });
        async {
            let Ok((Some(Ok((open, mut updates))), _)) = opened.await else { return };
            // A document that is refused keeps trying, like one whose handles were dropped.
            let is_waiting = || {
                let State { channel, is_stopped, .. } = &*open.state();
                !is_stopped && channel.poll_synced(channel.unconfirmed()).is_none()
            };
            while is_waiting() && updates.changed().await.is_ok() {}
        }
    };
    let names = names.map_or_default(|(names, _)| names);
    futures_util::stream::iter(names).for_each_concurrent(MAX_RESENT, send).await;
}

/// The part of a document that its handles and its task share.
pub(super) struct Open<T: Data> {
    pub(super) name: String,
    pub(super) connection: Arc<Connection>,
    state: Mutex<State<T>>,
    /// Held by the task from storing until it has polled the link, and by each edit. A link reports only
    /// a replica that is completely stored, so without this gate a stream of edits could starve it.
    pub(super) gate: tokio::sync::Mutex<()>,
    /// Wakes the task.
    pub(super) wake: Notify,
    /// Wakes the handles. Each handle has a receiver, so this also counts them.
    pub(super) updates: watch::Sender<()>,
}

pub(super) struct State<T: Data> {
    pub(super) replica: Replica<T>,
    pub(super) channel: Channel<T>,
    /// The session that the channel belongs to.
    session: u64,
    pub(super) undo: Option<UndoLog<T>>,
    pub(super) announcement: Option<Announcement<T>>,
    /// The number of edits, and of those that the disk has been asked to store, with its answer.
    pub(super) edits: u64,
    pub(super) stored: (u64, Result<(), Error>),
    /// The number of times that the presence of others may have changed.
    pub(super) presences: u64,
    pub(super) is_stopped: bool,
}

/// A function that announces a value, and the time at which it is due.
pub(super) type Announcement<T> = (Box<dyn Fn(&mut Replica<T>, u64) -> bool + Send>, u64);

impl<T: Data> Open<T> {
    /// Returns a document with a new handle's receiver, and starts its task if it was closed.
    pub(super) fn find_or_load(
        files: &mut Files,
        name: &str,
        runtime: &Handle,
        connection: Arc<Connection>,
        disk: Disk,
    ) -> Result<(Arc<Self>, watch::Receiver<()>), Error> {
        let open = files.open.get(name).map(|open| open.clone() as Arc<dyn Any + Send + Sync>);
        if let Some(untyped) = open.as_ref().and_then(|open| open.downcast_ref::<Open<Untyped>>()) {
            // The application takes the document over.
            untyped.release(files)?;
            untyped.wake.notify_one();
        } else if let Some(open) = open {
            let open = open.downcast::<Self>().map_err(|_| Error::OtherType)?;
            let updates = open.updates.subscribe();
            open.wake.notify_one();
            return Ok((open, updates));
        }
        let device = files.device;
        let replica = files.folder.recover_with_ids(&disk::root(name), move || device.new_id());
        let (replica, (number, inbox)) = (replica.map_err(Error::storage)?, connection.add_route());
        let state = Mutex::new(State {
            channel: Channel::new(number, name, &device, &replica),
            replica,
            session: 0,
            undo: None,
            announcement: None,
            edits: 0,
            stored: (0, Ok(())),
            presences: 0,
            is_stopped: false,
        });
        let ((updates, receiver), gate, wake) =
            (watch::channel(()), tokio::sync::Mutex::default(), Notify::new());
        let open = Arc::new(Open { name: name.into(), connection, state, gate, wake, updates });
        files.open.insert(name.into(), open.clone());
        runtime.spawn(Task { open: open.clone(), disk, number, inbox, forget_at: None }.run());
        Ok((open, receiver))
    }

    /// Returns true if the hub has all edits, or the document was deleted. Any other refusal may end.
    fn is_done(&self) -> bool {
        let channel = &self.state().channel;
        channel.unconfirmed().is_empty() || matches!(channel.error(), Some(Error::Refused(Refusal::Deleted)))
    }

    /// Returns the replica to the folder. After an error it is still whole, and the document stays open.
    fn release(&self, files: &mut Files) -> Result<(), Error> {
        let (root, state) = (disk::root(&self.name), &mut *self.state());
        files.folder.compact(&root, &mut state.replica).map_err(Error::storage)?;
        files.open.remove(&self.name);
        _ = files.folder.release(&root, std::mem::replace(&mut state.replica, Replica::new()));
        state.channel.handle_disconnect();
        state.is_stopped = true;
        Ok(())
    }

    /// Locks the state. Its channel is reset first if the session has changed.
    pub(super) fn state(&self) -> MutexGuard<'_, State<T>> {
        let (mut state, session) = (lock(&self.state), self.connection.session.borrow().number);
        if std::mem::replace(&mut state.session, session) != session {
            state.channel.handle_disconnect();
        }
        state
    }
}

impl<T: Data> Opened for Open<T> {
    fn is_confirmed(&self) -> bool {
        self.state().channel.unconfirmed().is_empty()
    }
}

struct Task<T: Data> {
    open: Arc<Open<T>>,
    disk: Disk,
    number: u32,
    inbox: mpsc::Receiver<(u64, Bytes)>,
    /// The time by which all announcements that have arrived are forgotten.
    forget_at: Option<u64>,
}

impl<T: Data> Task<T> {
    async fn run(mut self) {
        let open = self.open.clone();
        let (mut sessions, mut messages, mut permit) =
            (open.connection.session.subscribe(), Vec::new(), None);
        loop {
            let session = sessions.borrow_and_update().clone();
            if session.is_closed {
                return;
            }
            let has_handles = !open.updates.is_closed();
            let gate = open.gate.lock().await;
            self.handle(&mut messages, has_handles);
            let is_stored = self.store().await;
            // A full queue delays sending, and never an edit.
            let room =
                permit.take().filter(|(number, _)| *number == session.number).map(|(_, permit)| permit);
            let room = room.or_else(|| session.outbox.clone()?.try_reserve_owned().ok());
            let full_outbox = session.outbox.clone().filter(|_| room.is_none());
            let due = room.and_then(|room| self.send(&session, room));
            drop(gate);
            open.updates.send_replace(());

            let is_released = open.state().is_stopped;
            if (is_released || !has_handles && is_stored && open.is_done()) && self.close(&session).await {
                return;
            }
            let announce_at = open.state().announcement.as_ref().map(|(_, at)| *at);
            let timeouts = [due, announce_at, self.forget_at, (!is_stored).then(|| now() + DISK_RETRY)];
            tokio::select! {
                () = open.wake.notified() => {}
                _ = self.inbox.recv_many(&mut messages, 64) => {}
                _ = sessions.changed() => {}
                () = open.updates.closed(), if has_handles => {}
                () = sleep_until(timeouts.into_iter().flatten().min()) => {}
                Some(room) = async { full_outbox?.reserve_owned().await.ok() } => permit = Some((session.number, room)),
            }
        }
    }

    /// Handles messages and the passage of time.
    fn handle(&mut self, messages: &mut Vec<(u64, Bytes)>, has_handles: bool) {
        let (state, now) = (&mut *self.open.state(), now());
        for (_, bytes) in messages.drain(..).filter(|(session, _)| *session == state.session) {
            let Some(message) = Message::decode(&bytes) else { continue };
            if state.channel.handle_message(&mut state.replica, now, message) {
                (state.presences, self.forget_at) = (state.presences + 1, Some(now + PRESENCE_TIMEOUT));
            }
        }
        state.presences += u64::from(self.forget_at.take_if(|at| now >= *at).is_some());
        if state.announcement.take_if(|_| !has_handles).is_some() {
            state.replica.depart(now);
        }
        if let Some((announce, at)) = state.announcement.as_mut().filter(|(_, at)| now >= *at) {
            announce(&mut state.replica, now);
            *at = now + ANNOUNCE_INTERVAL;
        }
    }

    /// Stores the changes of the replica. Returns false if the disk has failed.
    async fn store(&self) -> bool {
        let open = self.open.clone();
        let mark = if open.state().replica.is_stored() {
            Ok(None)
        } else {
            let append = move |files: &mut Files| {
                let State { replica, channel, .. } = &mut *open.state();
                if !channel.unconfirmed().is_empty() {
                    files.set_unconfirmed(&open.name, true)?;
                }
                let mark = files.folder.append(&disk::root(&open.name), replica);
                mark.map(Some).map_err(Error::storage)
            };
            self.disk.write(append).await
        };
        let state = &mut *self.open.state();
        state.stored =
            (state.edits, mark.map(|mark| mark.into_iter().for_each(|mark| state.replica.stored(mark))));
        state.stored.1.is_ok()
    }

    /// Sends all messages of the channel in one batch. Returns the time of the next poll.
    fn send(&self, session: &Session, room: OwnedPermit<Vec<Vec<u8>>>) -> Option<u64> {
        let (state, now) = (&mut *self.open.state(), now());
        // The messages of a channel that was reset meanwhile belong to the next connection.
        if state.session != session.number || state.is_stopped {
            return None;
        }
        let batch: Vec<_> =
            std::iter::from_fn(|| state.channel.poll_message(&mut state.replica, now)).collect();
        if !batch.is_empty() {
            room.send(batch);
        }
        state.channel.poll_timeout().map(|at| at.max(now + 1))
    }

    /// Closes the document, unless it was opened again meanwhile.
    async fn close(&self, session: &Session) -> bool {
        let open = self.open.clone();
        // New handles are created on the same thread, so none appears after the check.
        let release = move |files: &mut Files| {
            // A handle may also have come and gone, and left an edit.
            if open.updates.is_closed() && !open.state().is_stopped && open.is_done() {
                open.release(files)?;
                files.set_unconfirmed(&open.name, false)?;
            }
            Ok(())
        };
        _ = self.disk.write(release).await;
        let is_closed = self.open.state().is_stopped;
        if let Some(outbox) = session.outbox.as_ref().filter(|_| is_closed) {
            _ = outbox.send(vec![Message::Close(self.number).encode()]).await;
        }
        is_closed
    }
}

impl<T: Data> Drop for Task<T> {
    fn drop(&mut self) {
        self.open.connection.remove_route(self.number);
        self.open.state().is_stopped = true;
        self.open.updates.send_replace(());
    }
}
