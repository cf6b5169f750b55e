//! The client: documents in a folder, and one connection for all of them.
//!
//! ```text
//! Doc ---- edit ----> Open<T> <---- task of the document ----> connection task <----> hub
//!                        |          store, then send
//!                        +--------> disk thread: the Folder, and one fsync for all documents
//! ```

mod connection;
mod disk;
mod doc;
mod open;

use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use rejoin::Shared;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::AbortHandle;

pub use self::connection::Status;
use self::connection::{Connection, Endpoint};
use self::disk::Disk;
pub use self::doc::{Change, Doc};
use self::open::Open;
use crate::Error;
use crate::protocol::is_name;

/// The type of a document: a record with `#[derive(Shared)]` that can move between threads.
pub trait Data: Shared<Change: Send + Sync> + Send + Sync {}

impl<T: Shared<Change: Send + Sync> + Send + Sync> Data for T {}

/// A folder of documents, and a connection that keeps the open ones in step with a hub.
///
/// The client connects in the background, and reconnects with exponential backoff. Clones share the folder
/// and the connection. Both are closed when the last clone and the last [`Doc`] are dropped; edits that the
/// hub lacks then are sent after the next start, even if their documents are not opened again.
#[derive(Clone, Debug)]
pub struct Client(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    runtime: Handle,
    connection: Arc<Connection>,
    task: AbortHandle,
    disk: Disk,
    thread: Option<JoinHandle<()>>,
}

impl Client {
    /// Opens or creates a folder, and begins to connect to the hub at a `ws://` or `wss://` URL. With
    /// several URLs, separated by commas, it uses the next one whenever a connection fails.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`] if the folder is damaged, or open elsewhere. [`Error::Config`] if a URL or the
    /// token cannot be used, or outside of a runtime of tokio.
    pub fn open(folder: impl AsRef<Path>, url: &str, token: impl Into<String>) -> Result<Self, Error> {
        Client::start(folder.as_ref(), Endpoint::new(url, None)?, token.into())
    }

    /// Opens a client with TLS settings of its own, such as a private certificate authority.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
    #[cfg(feature = "tls")]
    pub fn open_with_tls(
        folder: impl AsRef<Path>,
        url: &str,
        token: impl Into<String>,
        tls: Arc<rustls::ClientConfig>,
    ) -> Result<Self, Error> {
        let tls = tokio_tungstenite::Connector::Rustls(tls);
        Client::start(folder.as_ref(), Endpoint::new(url, Some(tls))?, token.into())
    }

    fn start(folder: &Path, endpoint: Endpoint, token: String) -> Result<Self, Error> {
        let runtime =
            Handle::try_current().map_err(|_| Error::Config("a client needs a runtime of tokio"))?;
        let connection = Arc::new(Connection::default());
        connection.set_token(token)?;
        let (disk, device, thread) = Disk::open(folder)?;
        let (run, resend) =
            (connection.clone().run(endpoint, device), open::resend(connection.clone(), disk.clone()));
        let task = runtime.spawn(futures_util::future::join(run, resend)).abort_handle();
        Ok(Client(Arc::new(Inner { runtime, connection, task, disk, thread: Some(thread) })))
    }

    /// Opens a document from the folder, without waiting for the hub. A new one is empty. Opening it twice
    /// returns two handles to one replica.
    ///
    /// # Errors
    ///
    /// [`Error::Name`], [`Error::Storage`] and [`Error::OtherType`].
    pub async fn document<T: Data>(&self, name: &str) -> Result<Doc<T>, Error> {
        if !is_name(name) {
            return Err(Error::Name);
        }
        let Inner { runtime, connection, disk, .. } = &*self.0;
        let (name, runtime, connection, own_disk) =
            (name.to_owned(), runtime.clone(), connection.clone(), disk.clone());
        let opened = disk.run(move |files| Open::find_or_load(files, &name, &runtime, connection, own_disk));
        // Opening writes nothing, so it succeeds even if the fsync of other documents fails.
        let (open, updates) = opened.await?.0?;
        Ok(Doc::new(self.clone(), open, updates))
    }

    /// Gives new replica ids to the documents that are opened from now on. Call it first after the whole disk
    /// was reset to a snapshot: otherwise an edit may reuse the event of a forgotten one, and the document
    /// then differs from the hub's. A folder that was copied notices by itself, and so does one whose files
    /// were restored in place, except on Windows. A client that was not dropped, as after a kill, cannot rule
    /// that out, and its next start renews the ids.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`].
    pub async fn renew_ids(&self) -> Result<(), Error> {
        self.0.disk.write(|files| files.folder.renew_ids().map_err(Error::storage)).await
    }

    /// Replaces the token, and reconnects. Call it before the former one expires.
    ///
    /// # Errors
    ///
    /// [`Error::Config`] if the token is longer than 16 KiB.
    pub fn set_token(&self, token: impl Into<String>) -> Result<(), Error> {
        self.0.connection.set_token(token.into())
    }

    /// Returns the state of the connection. The receiver also waits for changes.
    pub fn status(&self) -> watch::Receiver<Status> {
        self.0.connection.status.subscribe()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.task.abort();
        self.connection.close();
        self.disk.stop();
        // The folder is unlocked when this returns, so it can be opened again at once.
        _ = self.thread.take().map(JoinHandle::join);
    }
}
