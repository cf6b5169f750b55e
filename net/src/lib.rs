//! A client and a hub that keep the data of [`rejoin`] in step over WebSocket.
//!
//! A client has its documents on its own disk, so it opens and edits them without the network. The
//! hub merges and stores documents of any type, without being compiled with them.
//!
//! ```
//! # #[cfg(all(feature = "client", feature = "hub"))]
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use rejoin::{Counter, OrSet, Text, record};
//! use rejoin_net::{Access, Client, Hub};
//! # let directory = tempfile::tempdir()?;
//! # std::env::set_current_dir(&directory)?;
//!
//! // The server: this route, or `rejoin serve --access-key FILE`.
//! let hub = Hub::open("hub", async |token, name| Some(Access::Write))?;
//! let app = axum::Router::new().route("/sync", hub.route());
//! # let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
//! # let url = &format!("ws://{}/sync", listener.local_addr()?);
//! # tokio::spawn(async { axum::serve(listener, app).await });
//!
//! record! { #[derive(Shared)] struct Cart { items: OrSet<String>, visits: Counter, note: Text } }
//!
//! let phone = Client::open("phone", url, "token")?;
//! let cart = phone.document::<Cart>("carts/ada").await?; // from the disk, also offline
//! cart.edit(|cart| cart.items.insert("tea".into())).await?; // on this disk
//! cart.synced().await?; // on the hub's disk
//!
//! let laptop = Client::open("laptop", url, "token")?;
//! let cart = laptop.document::<Cart>("carts/ada").await?;
//! cart.synced().await?;
//! assert!(cart.read(|cart| cart.items.contains("tea")));
//! # Ok(())
//! # }
//! # #[cfg(not(all(feature = "client", feature = "hub")))]
//! # fn main() {}
//! ```
//!
//! | item | use |
//! |---|---|
//! | [`Client`], [`Doc`] | a folder with one connection; a document in it: edits, changes, presence and undo |
//! | [`Hub`], [`Access`], [`Options`] | the server, its access control, and its limits |
//! | [`Error`], [`Refusal`] | what can fail, and the hub's reasons |
//! | [`protocol`] | the messages and a client's state machine, without I/O: for other runtimes |
//!
//! # Guarantees
//!
//! 1. Opening and editing never wait for the network. Nobody initialises a document: two devices that
//!    begin it apart merge.
//! 2. After [`Doc::synced`], the edits survive a crash of the hub. A refusal is an error there.
//! 3. Old code keeps the fields that it does not know, and passes them on.
//! 4. A reader cannot write, and a writer cannot use the id of another. A writer can still erase or
//!    spoil its document.

#[cfg(feature = "client")]
mod client;
mod error;
#[cfg(feature = "hub")]
pub mod hub;
pub mod protocol;

#[cfg(feature = "client")]
pub use client::{Change, Client, Data, Doc, Status};
pub use error::{Error, Refusal};
#[cfg(feature = "hub")]
pub use hub::{Grant, Hub, Options};
pub use protocol::Access;

/// The snippets of the README and of the guide are tests too.
#[cfg(all(doctest, feature = "client", feature = "hub"))]
#[doc = include_str!("../../README.md")]
#[doc = include_str!("../../docs/hub.md")]
struct Pages;

/// The clock of links, and locks: the parts of the runtime that client and hub have in common.
#[cfg(any(feature = "client", feature = "hub"))]
mod runtime {
    use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
    use std::time::{Duration, Instant};

    static START: LazyLock<Instant> = LazyLock::new(Instant::now);

    /// Returns the milliseconds on a monotonic clock.
    pub(crate) fn now() -> u64 {
        millis(START.elapsed())
    }

    pub(crate) fn millis(duration: Duration) -> u64 {
        u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
    }

    /// Waits until a time on that clock, or forever.
    pub(crate) async fn sleep_until(at: Option<u64>) {
        match at {
            Some(at) => tokio::time::sleep(Duration::from_millis(at.saturating_sub(now()))).await,
            None => std::future::pending().await,
        }
    }

    /// Locks a mutex even after a panic. A transaction that panics leaves its replica unchanged.
    pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
        mutex.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
