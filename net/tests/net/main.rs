//! Clients and hubs on real sockets and disks.
#![allow(missing_docs, reason = "tests explain themselves by their names")]

mod access;
mod client;
mod hostile;
mod kills;
mod linked;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use axum::serve::ListenerExt;
use rejoin::{Counter, OrSet, Text, record};
use rejoin_net::{Access, Client, Doc, Error, Grant, Hub, Options, Refusal};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

record! {
    #[derive(Debug, Shared, Observe)]
    struct Cart {
        items: OrSet<String>,
        visits: Counter,
        note: Text,
    }
}

/// Gives access by the token: `write`, `read`, or `brief` for a second.
fn access(token: &str) -> Option<Grant> {
    match token {
        "write" => Some(Access::Write.into()),
        "read" => Some(Access::Read.into()),
        "brief" => Some(Access::Write.until(SystemTime::now() + Duration::from_secs(1))),
        "old" => Some(Access::Write.until(SystemTime::UNIX_EPOCH)),
        _ => None,
    }
}

/// A hub on a port, and a directory for it and its clients.
struct Server {
    hub: Hub,
    address: SocketAddr,
    options: Options,
    directory: TempDir,
    task: JoinHandle<()>,
}

impl Server {
    async fn start() -> Self {
        Server::with(|_| {}).await
    }

    async fn with(set: impl FnOnce(&mut Options)) -> Self {
        let (directory, mut options) = (TempDir::new().unwrap(), Options::default());
        set(&mut options);
        let (hub, address, task) =
            serve(directory.path().join("hub"), &options, ([127, 0, 0, 1], 0).into()).await;
        Server { hub, address, options, directory, task }
    }

    async fn stop(&mut self) {
        self.task.abort();
        _ = (&mut self.task).await;
        self.hub.close().await;
    }

    async fn resume(&mut self) {
        (self.hub, _, self.task) =
            serve(self.directory.path().join("hub"), &self.options, self.address).await;
    }

    fn url(&self) -> String {
        format!("ws://{}/sync", self.address)
    }

    fn client(&self, name: &str, token: &str) -> Client {
        Client::open(self.directory.path().join(name), &self.url(), token).unwrap()
    }

    async fn cart(&self, client: &str, token: &str) -> Doc<Cart> {
        self.client(client, token).document("cart").await.unwrap()
    }
}

async fn serve(
    directory: PathBuf,
    options: &Options,
    address: SocketAddr,
) -> (Hub, SocketAddr, JoinHandle<()>) {
    let hub = Hub::open_with(Some(&directory), options.clone(), async |token, _| access(&token)).unwrap();
    let (app, listener) =
        (axum::Router::new().route("/sync", hub.route()), TcpListener::bind(address).await.unwrap());
    let address = listener.local_addr().unwrap();
    let listener = listener.tap_io(|stream| _ = stream.set_nodelay(true));
    (hub, address, tokio::spawn(async { axum::serve(listener, app).await.unwrap() }))
}

/// Waits for a future. The limit is long, since other tests and builds may occupy the machine.
#[track_caller]
fn soon<F: Future>(future: F) -> impl Future<Output = F::Output> {
    let caller = std::panic::Location::caller();
    async move {
        let result = tokio::time::timeout(Duration::from_secs(45), future).await;
        result.unwrap_or_else(|_| panic!("timed out at {caller}"))
    }
}

#[track_caller]
fn until(mut condition: impl FnMut() -> bool) -> impl Future<Output = ()> {
    soon(async move {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
}

/// Adds an item, and waits until the hub has it.
async fn add(cart: &Doc<Cart>, item: &str) {
    cart.edit(|cart| cart.items.insert(item.into())).await.unwrap();
    soon(cart.synced()).await.unwrap();
}

fn items(cart: &Doc<Cart>) -> Vec<String> {
    cart.read(|cart| cart.items.iter().cloned().collect())
}

#[track_caller]
fn refusal<T: std::fmt::Debug>(result: Result<T, Error>) -> Refusal {
    match result {
        Err(Error::Refused(refusal)) => refusal,
        other => panic!("not refused: {other:?}"),
    }
}

/// Returns a text that does not compress.
fn noise(len: usize) -> String {
    std::iter::repeat_with(fastrand::alphanumeric).take(len).collect()
}
