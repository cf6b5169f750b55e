//! A hub on a disk that hangs.

use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use redb::backends::InMemoryBackend;
use redb::{BackendError, Database, StorageBackend};
use rejoin::{Counter, record};
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::{Hub, Options, Store};
use crate::{Access, Client};

record! { #[derive(Shared)] struct Page { visits: Counter } }

/// Its fsync waits while the flag is set.
#[derive(Debug)]
struct Disk(InMemoryBackend, Arc<(Mutex<bool>, Condvar)>);

impl StorageBackend for Disk {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let (hangs, resumed) = &*self.1;
        drop(resumed.wait_while(hangs.lock().unwrap(), |hangs| *hangs));
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.0.write(offset, data)
    }
}

#[tokio::test]
async fn nothing_is_confirmed_or_sent_before_the_fsync_and_other_documents_go_on() {
    let gate = Arc::<(Mutex<bool>, Condvar)>::default();
    let database =
        Database::builder().create_with_backend(Disk(InMemoryBackend::new(), gate.clone())).unwrap();
    let access = Box::new(|_, _| async { Some(Access::Write.into()) }.boxed());
    let hub = Hub::start(Store::start(None, database).unwrap(), Options::default(), access).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (url, directory) = (format!("ws://{}", listener.local_addr().unwrap()), tempfile::tempdir().unwrap());
    tokio::spawn(axum::serve(listener, axum::Router::new().route("/", hub.route())).into_future());
    let [ada, ben] = ["ada", "ben"].map(|name| Client::open(directory.path().join(name), &url, "").unwrap());
    let open = async |client: &Client, name| client.document::<Page>(name).await.unwrap();

    let (written, other, mut seen) = (open(&ada, "a").await, open(&ada, "b").await, open(&ben, "a").await);
    other.edit(|page| page.visits.add(1)).await.unwrap();
    other.synced().await.unwrap();
    *gate.0.lock().unwrap() = true;
    written.edit(|page| page.visits.add(1)).await.unwrap();
    let is_confirmed = timeout(Duration::from_millis(300), written.synced()).await.is_ok();
    let is_read = timeout(Duration::from_secs(30), open(&ben, "b").await.changed()).await.is_ok();
    let visits = seen.read(|page| page.visits.get());
    *gate.0.lock().unwrap() = false;
    gate.1.notify_all();
    assert_eq!((is_confirmed, is_read, visits), (false, true, 0));
    written.synced().await.unwrap();
    seen.changed().await.unwrap();
}
