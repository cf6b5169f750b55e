//! A hub on a disk that hangs or fails.

use std::assert_matches;
use std::io;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use redb::backends::InMemoryBackend;
use redb::{BackendError, Database, StorageBackend};
use rejoin::{Counter, LwwRegister, record};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use super::disk::{Disk, Health};
use super::{Hub, Options, Store};
use crate::{Access, Client, Doc, Error, Refusal};

const SOON: Duration = Duration::from_secs(45);

record! { #[derive(Shared)] struct Page { visits: Counter, text: LwwRegister<String> } }

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Fault {
    #[default]
    None,
    /// The fsync waits.
    Hang,
    /// Nothing can be written.
    Full,
    /// The fsync fails, and the writes before it are lost.
    Lossy,
}

#[derive(Clone, Debug, Default)]
struct Faulty(Arc<(InMemoryBackend, Mutex<Fault>, Condvar)>);

impl Faulty {
    fn set(&self, fault: Fault) {
        *self.0.1.lock().unwrap() = fault;
        self.0.2.notify_all();
    }

    fn change(&self, change: impl FnOnce() -> Result<(), BackendError>) -> Result<(), BackendError> {
        match *self.0.1.lock().unwrap() {
            Fault::Full => Err(BackendError::Io(io::ErrorKind::StorageFull.into())),
            Fault::Lossy => Ok(()),
            Fault::None | Fault::Hang => change(),
        }
    }

    fn store(&self) -> Store {
        let (mut builder, health) = (Database::builder(), Arc::<Health>::default());
        // With a small cache, a transaction writes pages early and reads them again.
        let database =
            builder.set_cache_size(64 << 10).create_with_backend(Disk::new(self.clone(), health.clone()));
        Store::start(None, database.unwrap(), health).unwrap()
    }

    /// Returns a hub on this disk, and two clients.
    async fn serve(&self) -> (Hub, [Client; 2], TempDir) {
        let access = Box::new(|_, _| async { Some(Access::Write.into()) }.boxed());
        let hub = Hub::start(self.store(), Options::default(), access).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (url, directory) = (format!("ws://{}", listener.local_addr().unwrap()), TempDir::new().unwrap());
        tokio::spawn(axum::serve(listener, axum::Router::new().route("/", hub.route())).into_future());
        (
            hub,
            ["ada", "ben"].map(|name| Client::open(directory.path().join(name), &url, "").unwrap()),
            directory,
        )
    }
}

impl StorageBackend for Faulty {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.0.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.change(|| self.0.0.set_len(len))
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let (_, fault, changed) = &*self.0;
        match *changed.wait_while(fault.lock().unwrap(), |fault| *fault == Fault::Hang).unwrap() {
            Fault::Lossy => Err(BackendError::Io(io::ErrorKind::Other.into())),
            _ => Ok(()),
        }
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.change(|| self.0.0.write(offset, data))
    }
}

async fn open(client: &Client, name: &str) -> Doc<Page> {
    client.document(name).await.unwrap()
}

#[tokio::test]
async fn nothing_is_confirmed_or_sent_before_the_fsync_and_other_documents_go_on() {
    let disk = Faulty::default();
    let (_hub, [ada, ben], _directory) = disk.serve().await;
    let (written, other, mut seen) = (open(&ada, "a").await, open(&ada, "b").await, open(&ben, "a").await);
    other.edit(|page| page.visits.add(1)).await.unwrap();
    other.synced().await.unwrap();
    disk.set(Fault::Hang);
    written.edit(|page| page.visits.add(1)).await.unwrap();
    let is_confirmed = timeout(Duration::from_millis(300), written.synced()).await.is_ok();
    let is_read = timeout(SOON, open(&ben, "b").await.changed()).await.is_ok();
    let visits = seen.read(|page| page.visits.get());
    disk.set(Fault::None);
    assert_eq!((is_confirmed, is_read, visits), (false, true, 0));
    written.synced().await.unwrap();
    seen.changed().await.unwrap();
}

async fn survives(fault: Fault) {
    let disk = Faulty::default();
    let (hub, [ada, _], _directory) = disk.serve().await;
    let (written, other) = (open(&ada, "a").await, open(&ada, "b").await);
    other.edit(|page| page.visits.add(1)).await.unwrap();
    other.synced().await.unwrap();
    disk.set(fault);
    // The file must grow for this.
    let text: String = std::iter::repeat_with(fastrand::alphanumeric).take(2 << 20).collect();
    written.edit(|page| page.text.set(text)).await.unwrap();
    let refused = timeout(SOON, written.synced()).await;
    let read = timeout(SOON, hub.read("b")).await;
    disk.set(Fault::None);
    assert_matches!(refused, Ok(Err(Error::Refused(Refusal::Unavailable))));
    assert_matches!(read, Ok(Ok(Some(_))));
    let healed = async {
        while written.synced().await.is_err() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(SOON, healed).await.unwrap();
    // This reads the disk as it would be after a crash.
    let (copy, mut bytes) = (Faulty::default(), vec![0; usize::try_from(disk.len().unwrap()).unwrap()]);
    disk.read(0, &mut bytes).unwrap();
    copy.set_len(bytes.len() as u64).and_then(|()| copy.write(0, &bytes)).unwrap();
    assert_eq!(copy.store().load("a").unwrap().replica.version(), &written.read(|it| it.version().clone()));
}

#[tokio::test]
async fn a_full_disk_refuses_edits_and_other_documents_are_still_loaded() {
    survives(Fault::Full).await;
}

#[tokio::test]
async fn the_writes_before_a_failed_fsync_are_repeated() {
    survives(Fault::Lossy).await;
}
