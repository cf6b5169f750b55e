//! The thread that owns the client's folder.

use std::any::Any;
use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};

use rejoin::{Folder, LwwRegister};
use sha2::{Digest, Sha256};
use tokio::sync::oneshot;

use crate::Error;
use crate::protocol::Device;

/// The replica with the secret of the device. No document has this name.
const SECRET: &str = "\0device";
/// The length up to which each name fits into the name of a file.
const MAX_PLAIN_NAME_BYTES: usize = 66;

/// The state of the thread.
pub(super) struct Files {
    pub(super) folder: Folder,
    pub(super) device: Device,
    /// The open documents, by name.
    pub(super) open: HashMap<String, Arc<dyn Any + Send + Sync>>,
}

/// Work on the files. It returns what to do after the next fsync.
type Job = Box<dyn FnOnce(&mut Files) -> Reply + Send>;
type Reply = Box<dyn FnOnce(Result<(), Error>)>;

/// A handle to the thread. `None` stops it.
#[derive(Clone, Debug)]
pub(super) struct Disk(mpsc::Sender<Option<Job>>);

impl Disk {
    pub(super) fn open(path: &Path) -> Result<(Disk, Device, JoinHandle<()>), Error> {
        let mut folder = Folder::open(path).map_err(Error::storage)?;
        let mut secret = folder.recover::<LwwRegister<[u8; 16]>>(SECRET).map_err(Error::storage)?;
        let device = secret.get().map_or_else(Device::random, |secret| Device::from_secret(*secret));
        if secret.get().is_none() {
            secret.edit(|secret| secret.set(device.secret()));
        }
        folder.release(SECRET, secret).map_err(Error::storage)?;
        let (files, (sender, jobs)) = (Files { folder, device, open: HashMap::new() }, mpsc::channel());
        let thread = thread::Builder::new().name("rejoin-disk".into()).spawn(move || run(files, &jobs));
        Ok((Disk(sender), device, thread.map_err(Error::storage)?))
    }

    /// Runs `work` on the thread, and returns its result once its writes are durable.
    pub(super) async fn write<R: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Files) -> Result<R, Error> + Send + 'static,
    ) -> Result<R, Error> {
        let (result, synced) = self.run(work).await?;
        result.and_then(|value| synced.map(|()| value))
    }

    /// Runs `work` on the thread. Returns its result, and that of the fsync after it.
    pub(super) async fn run<R: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Files) -> R + Send + 'static,
    ) -> Result<(R, Result<(), Error>), Error> {
        let (reply, result) = oneshot::channel();
        let job: Job = Box::new(move |files| {
            let value = work(files);
            Box::new(move |synced| _ = reply.send((value, synced)))
        });
        _ = self.0.send(Some(job));
        result.await.map_err(|_| Error::Stopped)
    }

    pub(super) fn stop(&self) {
        _ = self.0.send(None);
    }
}

/// Runs all waiting jobs, and commits them with one fsync (group commit).
fn run(mut files: Files, jobs: &mpsc::Receiver<Option<Job>>) {
    while let Ok(first) = jobs.recv() {
        let batch: Vec<Option<Job>> = [first].into_iter().chain(jobs.try_iter()).collect();
        let is_last = batch.iter().any(Option::is_none);
        let replies: Vec<Reply> = batch.into_iter().flatten().map(|job| job(&mut files)).collect();
        let synced = files.folder.sync().map_err(Error::storage);
        replies.into_iter().for_each(|reply| reply(synced.clone()));
        if is_last {
            return;
        }
    }
}

/// Returns the name of a document's replica in the folder.
pub(super) fn root(name: &str) -> String {
    if name.len() <= MAX_PLAIN_NAME_BYTES { name.into() } else { format!("\0{:x}", Sha256::digest(name)) }
}
