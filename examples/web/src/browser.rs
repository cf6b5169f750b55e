//! A client for browsers: a document in IndexedDB, and a WebSocket that keeps it in step with a hub.
//!
//! Nothing here depends on the board. To use it for another record, copy this file and the
//! dependencies in `Cargo.toml`.
//!
//! ```text
//! Doc ---- edit ----> State <---- task: receive, store, send ----> WebSocket <----> hub
//!                                  |
//!                                  +----> IndexedDB: the secret and the records of this tab's slot
//! ```

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use js_sys::{Function, Uint8Array};
use rejoin::codec::Element;
use rejoin::kernel::Handle;
use rejoin::persist::{Record, Recovery};
use rejoin::{Replica, ReplicaId, Shared};
use rejoin_net::protocol::{Channel, Device, HEARTBEAT, Message, TIMEOUT, is_name};
use rejoin_net::{Access, Error, Refusal};
use wasm_bindgen::prelude::*;
use web_sys::{BinaryType, CloseEvent, Event, MessageEvent, WebSocket};

/// The wait after the first failed connection, and the longest one. All times are in milliseconds.
const MIN_BACKOFF: u64 = 100;
const MAX_BACKOFF: u64 = 10_000;
const CONNECT_TIMEOUT: u64 = 10_000;
/// The wait after IndexedDB has failed.
const STORAGE_RETRY: u64 = 1_000;

/// An open document, with a connection of its own. Dropping it stores the last edits, closes the
/// connection, and frees the slot.
///
/// The closures of `read` and `edit` run while the document is borrowed, so they must not use it.
pub struct Doc<T: Shared> {
    state: Rc<RefCell<State<T>>>,
    wake: Rc<Wake>,
}

/// The state of a document's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The application has not asked for a connection, or has ended it.
    Disconnected,
    /// The first attempt to connect has not ended yet.
    Connecting,
    /// The WebSocket is open.
    Online,
    /// The hub cannot be reached, or has rejected the connection. Browsers hide the reason from
    /// pages. The client keeps trying.
    Offline,
}

impl<T: Shared> Doc<T> {
    /// Opens a document in the first slot that no other tab has, without the network. A new one is
    /// empty.
    ///
    /// # Errors
    ///
    /// [`Error::Name`] and [`Error::Storage`].
    pub async fn open(name: &str) -> Result<Self, Error> {
        if !is_name(name) {
            return Err(Error::Name);
        }
        let slot = open_slot(name, &Device::random().secret()).await;
        let slot = OwnedSlot(slot.map_err(storage_error)?.unchecked_into());
        let secret = slot.0.secret().try_into().map_err(|_| storage_error("the secret is damaged".into()))?;
        let (device, records, mut recovery) =
            (Device::from_secret(secret), slot.0.take_records(), Recovery::<T>::new());
        for record in &records {
            recovery.replay(&record.to_vec()).map_err(|error| storage_error(error.to_string().into()))?;
        }
        // The hub accepts new events only under the ids of this device.
        let mut replica = recovery.resume_with_ids(move || device.new_id());
        // One record replaces those of the last visit.
        let compacted = (records.len() > 1).then(|| replica.save());
        let state = Rc::new(RefCell::new(State {
            channel: Channel::new(0, name, &device, &replica),
            replica,
            device,
            connection: None,
            storage_error: None,
            on_change: Rc::new(|| {}),
            is_dropped: false,
        }));
        let wake = Rc::<Wake>::default();
        wasm_bindgen_futures::spawn_local(run(state.clone(), wake.clone(), slot, compacted));
        Ok(Doc { state, wake })
    }

    /// Sets the function that is called whenever the data, the presence of others or the status may
    /// have changed. It runs before the page handles further input, so a view is never out of date
    /// when the user types.
    pub fn on_change(&self, on_change: impl Fn() + 'static) {
        self.state.borrow_mut().on_change = Rc::new(on_change);
    }

    /// Connects to the hub at a `ws://` or `wss://` URL, and reconnects with exponential backoff.
    /// Call it again to move to another node, or to replace the token.
    pub fn connect(&self, url: &str, token: &str) {
        let hello = Message::Hello(self.state.borrow().device, token).encode();
        self.set_connection(Some(Connection::new(url, hello)));
    }

    /// Ends the connection. Edits are still stored.
    pub fn disconnect(&self) {
        self.set_connection(None);
    }

    fn set_connection(&self, connection: Option<Connection>) {
        let state = &mut *self.state.borrow_mut();
        state.connection = connection;
        state.channel.handle_disconnect();
        self.wake.notify();
    }

    /// Reads the document.
    pub fn read<R>(&self, read: impl FnOnce(&Replica<T>) -> R) -> R {
        read(&self.state.borrow().replica)
    }

    /// Runs a transaction. It is stored in the background, and sent after that.
    ///
    /// # Errors
    ///
    /// [`Error::Edit`]. [`Error::Refused`], without running `write`, if the hub has reported that
    /// the document is read-only or deleted.
    pub fn edit<R>(&self, write: impl FnOnce(&mut Handle<'_, T>) -> R) -> Result<R, Error> {
        let State { replica, channel, .. } = &mut *self.state.borrow_mut();
        match (channel.error(), channel.access()) {
            (Some(error @ Error::Refused(Refusal::Deleted)), _) => return Err(error),
            (_, Some(Access::Read)) => return Err(Refusal::ReadOnly.into()),
            _ => {}
        }
        let commit = replica.try_edit(|data| Ok::<R, !>(write(data))).map_err(Error::Edit)?;
        channel.handle_edit(replica);
        self.wake.notify();
        Ok(commit.value)
    }

    /// Shows a value, such as a name or a cursor, to the others for half a minute. It is never
    /// stored. Returns false, and announces nothing, if it takes more than 1 KiB.
    pub fn announce<P: Element>(&self, value: &P) -> bool {
        self.wake.notify();
        self.state.borrow_mut().replica.announce(value, now())
    }

    /// Returns the others that have [announced](Self::announce) a value of this type.
    pub fn present<P: Element>(&self) -> Vec<(ReplicaId, P)> {
        self.read(|replica| replica.present(now()).collect())
    }

    /// Returns the state of the connection.
    pub fn status(&self) -> Status {
        self.state.borrow().connection.as_ref().map_or(Status::Disconnected, |connection| connection.status)
    }

    /// Returns true if IndexedDB has all edits, so that they survive a crash of the browser.
    pub fn is_stored(&self) -> bool {
        self.read(Replica::is_stored)
    }

    /// Returns true if the hub has stored all edits, and this tab has caught up with the hub.
    ///
    /// # Errors
    ///
    /// The reason why that cannot happen at present: a refusal of the hub, or a failure of IndexedDB.
    pub fn is_synced(&self) -> Result<bool, Error> {
        let State { channel, connection, storage_error, .. } = &*self.state.borrow();
        match storage_error.as_ref().or(connection.as_ref().and_then(|it| it.error.as_ref())) {
            Some(error) => Err(error.clone()),
            None => Ok(channel.poll_synced(channel.unconfirmed()).transpose()?.is_some()),
        }
    }
}

impl<T: Shared> Drop for Doc<T> {
    fn drop(&mut self) {
        let state = &mut *self.state.borrow_mut();
        (state.is_dropped, state.on_change) = (true, Rc::new(|| {}));
        self.wake.notify();
    }
}

/// The part of a document that its handle and its task share.
struct State<T: Shared> {
    replica: Replica<T>,
    channel: Channel<T>,
    device: Device,
    connection: Option<Connection>,
    storage_error: Option<Error>,
    on_change: Rc<dyn Fn()>,
    is_dropped: bool,
}

/// Runs the task of a document. Messages wait in the socket's queue while it stores. A link reports
/// only a replica that is completely stored, so a stream of messages could otherwise starve it.
async fn run<T: Shared>(
    state: Rc<RefCell<State<T>>>,
    wake: Rc<Wake>,
    slot: OwnedSlot,
    mut compacted: Option<Record>,
) {
    let report = || {
        // The function reads the document, so the state must not be borrowed during the call.
        let on_change = state.borrow().on_change.clone();
        on_change();
    };
    loop {
        let is_last = state.borrow().is_dropped;
        state.borrow_mut().receive(&wake);
        report();
        let record = compacted.take().or_else(|| state.borrow_mut().replica.unstored());
        if let Some(record) = &record {
            let result = slot.0.put(record.number as f64, &record.bytes, record.is_whole).await;
            let state = &mut *state.borrow_mut();
            state.storage_error = result.map(|_| state.replica.stored(record.mark)).err().map(storage_error);
        }
        let due = state.borrow_mut().send();
        if record.is_some() {
            report();
        }
        if is_last && (record.is_none() || state.borrow().storage_error.is_some()) {
            return;
        }
        let retry_at = state.borrow().storage_error.as_ref().map(|_| now() + STORAGE_RETRY);
        if !is_last {
            wake.wait(retry_at.or(due)).await;
        }
    }
}

impl<T: Shared> State<T> {
    /// Handles the events of the socket, and the timeouts of the connection.
    fn receive(&mut self, wake: &Rc<Wake>) {
        let (Some(connection), now) = (&mut self.connection, now()) else { return };
        let mut has_ended = false;
        for event in connection.socket.as_ref().map(|socket| socket.events.take()).unwrap_or_default() {
            connection.due = now + TIMEOUT.as_millis() as u64;
            if let Some(event) = event.dyn_ref::<MessageEvent>() {
                let Ok(buffer) = event.data().dyn_into::<js_sys::ArrayBuffer>() else { continue };
                match Message::decode(&Uint8Array::new(&buffer).to_vec()) {
                    // Browsers delay the timers of a background tab by up to a minute, but not its
                    // messages. So the hub's heartbeat triggers that of the tab.
                    Some(Message::Ping) => connection.ping_at = now,
                    Some(message) => _ = self.channel.handle_message(&mut self.replica, now, message),
                    None => {}
                }
            } else if let Some(event) = event.dyn_ref::<CloseEvent>() {
                connection.error = Some(event.reason()).filter(|it| !it.is_empty()).map(Error::Rejected);
                has_ended = true;
            } else {
                (connection.status, connection.error) = (Status::Online, None);
                connection.send(&connection.hello.clone(), now);
            }
        }
        if connection.socket.is_none() {
            if now >= connection.due {
                connection.dial(wake, now);
            }
        } else if has_ended || now >= connection.due {
            connection.back_off(now);
            self.channel.handle_disconnect();
        }
    }

    /// Sends the messages that are due. Returns the time of the next round.
    fn send(&mut self) -> Option<u64> {
        let (connection, now) = (self.connection.as_mut()?, now());
        if connection.status != Status::Online {
            return Some(connection.due);
        }
        while let Some(message) = self.channel.poll_message(&mut self.replica, now) {
            connection.send(&message, now);
        }
        if now >= connection.ping_at {
            connection.send(&Message::Ping.encode(), now);
        }
        [connection.due, connection.ping_at].into_iter().chain(self.channel.poll_timeout()).min()
    }
}

/// The attempts to reach one hub with one token.
struct Connection {
    url: String,
    hello: Vec<u8>,
    socket: Option<Socket>,
    status: Status,
    /// The reason why the last attempt has failed, if the page can know it.
    error: Option<Error>,
    /// With a socket, the time at which it counts as broken. Without one, that of the next attempt.
    due: u64,
    dialed_at: u64,
    ping_at: u64,
    backoff: u64,
}

impl Connection {
    fn new(url: &str, hello: Vec<u8>) -> Self {
        Connection {
            url: url.into(),
            hello,
            socket: None,
            status: Status::Connecting,
            error: None,
            due: 0,
            dialed_at: 0,
            ping_at: 0,
            backoff: MIN_BACKOFF,
        }
    }

    fn dial(&mut self, wake: &Rc<Wake>, now: u64) {
        (self.socket, self.dialed_at) = (Socket::open(&self.url, wake.clone()), now);
        self.due = now + CONNECT_TIMEOUT;
        if self.socket.is_none() {
            self.error = Some(Error::Config(
                "the URL of a hub begins with wss://, or on a page without HTTPS with ws://",
            ));
            self.back_off(now);
        }
    }

    /// Closes the socket, and schedules the next attempt.
    fn back_off(&mut self, now: u64) {
        if self.status == Status::Online && now > self.dialed_at + MAX_BACKOFF {
            self.backoff = MIN_BACKOFF;
        }
        (self.socket, self.status) = (None, Status::Offline);
        // With jitter, the clients of a restarted hub do not all return at the same moment.
        self.due = now + (self.backoff as f64 * (1.0 + js_sys::Math::random()) / 2.0) as u64;
        self.backoff = (self.backoff * 2).min(MAX_BACKOFF);
    }

    fn send(&mut self, message: &[u8], now: u64) {
        if let Some(socket) = &self.socket {
            // A socket that cannot send is closing, and reports that with an event.
            _ = socket.inner.send_with_u8_array(message);
        }
        self.ping_at = now + HEARTBEAT.as_millis() as u64;
    }
}

/// A WebSocket with a queue of its events `open`, `message` and `close`.
struct Socket {
    inner: WebSocket,
    events: Rc<RefCell<Vec<Event>>>,
    _listener: Closure<dyn Fn(Event)>,
}

impl Socket {
    /// Returns `None` if the browser refuses the URL.
    fn open(url: &str, wake: Rc<Wake>) -> Option<Self> {
        let (inner, events) = (WebSocket::new(url).ok()?, Rc::<RefCell<Vec<Event>>>::default());
        inner.set_binary_type(BinaryType::Arraybuffer);
        let queue = events.clone();
        let listener = Closure::<dyn Fn(Event)>::new(move |event| {
            queue.borrow_mut().push(event);
            wake.notify();
        });
        listen(&inner, Some(listener.as_ref().unchecked_ref()));
        Some(Socket { inner, events, _listener: listener })
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        listen(&self.inner, None);
        _ = self.inner.close();
    }
}

fn listen(socket: &WebSocket, listener: Option<&Function>) {
    socket.set_onopen(listener);
    socket.set_onmessage(listener);
    socket.set_onclose(listener);
}

/// Wakes the task. A notification is kept until the task waits.
#[derive(Default)]
struct Wake {
    is_notified: Cell<bool>,
    waker: Cell<Option<Waker>>,
}

impl Wake {
    fn notify(&self) {
        self.is_notified.set(true);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Waits for a notification, or until a time.
    async fn wait(self: &Rc<Self>, until: Option<u64>) {
        let wake = self.clone();
        let alarm = Closure::<dyn Fn()>::new(move || wake.notify());
        let timer = until.map(|at| set_timeout(&alarm, at.saturating_sub(now()) as f64));
        poll_fn(|context| {
            self.waker.set(Some(context.waker().clone()));
            if self.is_notified.take() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        timer.into_iter().for_each(clear_timeout);
    }
}

/// Returns the milliseconds on a monotonic clock.
fn now() -> u64 {
    performance_now() as u64
}

fn storage_error(error: JsValue) -> Error {
    Error::Storage(Box::<dyn std::error::Error + Send + Sync>::from(to_text(&error)).into())
}

/// A slot that is freed when this value is dropped.
struct OwnedSlot(Slot);

impl Drop for OwnedSlot {
    fn drop(&mut self) {
        self.0.release();
    }
}

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_namespace = performance, js_name = now)]
    fn performance_now() -> f64;
    #[wasm_bindgen(js_name = setTimeout)]
    fn set_timeout(alarm: &Closure<dyn Fn()>, delay: f64) -> i32;
    #[wasm_bindgen(js_name = clearTimeout)]
    fn clear_timeout(timer: i32);
    #[wasm_bindgen(js_name = String)]
    fn to_text(value: &JsValue) -> String;
}

// Two tabs must not write under one id, so each locks a slot with a secret and records of its own. A
// new tab takes over the slot of a closed one, because each id stays in the data forever.
//
// This part is JavaScript, because the callbacks of Web Locks and IndexedDB are much shorter there.
#[wasm_bindgen(inline_js = r#"
const done = (request) =>
  new Promise((resolve, reject) => {
    request.onsuccess = request.oncomplete = () => resolve(request.result);
    request.onerror = request.onabort = ({ target }) => reject(target.error);
  });

// Returns the function that releases the lock, or null if another tab has it.
const tryLock = (name) =>
  new Promise((resolve, reject) => {
    const hold = (lock) => (lock ? new Promise(resolve) : resolve(null));
    navigator.locks.request(name, { ifAvailable: true }, hold).catch(reject);
  });

export async function openSlot(name, newSecret) {
  newSecret = newSecret.slice(); // The argument is a view of the module's memory.
  const opening = indexedDB.open(`rejoin ${name}`);
  opening.onupgradeneeded = () => opening.result.createObjectStore("slots");
  const database = await done(opening);
  const begin = () => database.transaction("slots", "readwrite", { durability: "strict" }).objectStore("slots");
  let slot = 0, unlock;
  while (!(unlock = await tryLock(`rejoin ${name} ${slot}`))) slot++;
  const release = () => (database.close(), unlock());

  // The secret has the key [slot, 0], and the records are numbered from 1.
  async function put(number, bytes, isWhole) {
    const store = begin();
    store.put(bytes.slice(), [slot, number]);
    if (isWhole) store.delete(IDBKeyRange.bound([slot, 0], [slot, number], true, true));
    await done(store.transaction);
  }
  try {
    const [secret, ...records] = await done(begin().getAll(IDBKeyRange.bound([slot, 0], [slot, Infinity])));
    if (!secret) await put(0, newSecret, false);
    return { secret: secret ?? newSecret, takeRecords: () => records.splice(0), put, release };
  } catch (error) {
    release();
    throw error;
  }
}
"#)]
extern "C" {
    type Slot;

    /// Locks the first free slot, and reads it. A new one gets `new_secret`.
    #[wasm_bindgen(catch, js_name = openSlot)]
    async fn open_slot(name: &str, new_secret: &[u8]) -> Result<JsValue, JsValue>;
    #[wasm_bindgen(method, getter)]
    fn secret(this: &Slot) -> Vec<u8>;
    #[wasm_bindgen(method, js_name = takeRecords)]
    fn take_records(this: &Slot) -> Vec<Uint8Array>;
    /// Stores a record durably. A whole one replaces those before it.
    #[wasm_bindgen(method, catch)]
    async fn put(this: &Slot, number: f64, bytes: &[u8], is_whole: bool) -> Result<JsValue, JsValue>;
    #[wasm_bindgen(method)]
    fn release(this: &Slot);
}
