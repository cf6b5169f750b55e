//! The thread that owns the client's folder.

use std::any::Any;
use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};

use rejoin::{Folder, LwwRegister, OrSet, Replica, ReplicaId};
use sha2::{Digest, Sha256};
use tokio::sync::oneshot;

use crate::Error;
use crate::protocol::Device;

/// The replica with the secret of the device. No document has this name.
const SECRET: &str = "\0device";
/// The replica with the names of the documents that may have unconfirmed edits.
const UNCONFIRMED: &str = "\0unconfirmed";
/// A file that each start and each stop writes anew, and one with the time of that change. The second one
/// exists only after a clean stop, since a backup of a running client has the same first one.
const STAMP: [&str; 2] = ["stamp", "stamp.time"];
/// The length up to which each name fits into the name of a file.
const MAX_PLAIN_NAME_BYTES: usize = 66;

/// The state of the thread.
pub(super) struct Files {
    pub(super) folder: Folder,
    pub(super) device: Device,
    /// The open documents, by name.
    pub(super) open: HashMap<String, Arc<dyn Opened>>,
    pub(super) unconfirmed: Replica<OrSet<String>>,
    path: PathBuf,
}

/// An open document of any type.
pub(super) trait Opened: Any + Send + Sync {
    /// Returns true if the hub has all its edits.
    fn is_confirmed(&self) -> bool;
}

impl Files {
    /// Records whether a document may have edits that the hub lacks. The next fsync makes that durable.
    pub(super) fn set_unconfirmed(&mut self, name: &str, is_unconfirmed: bool) -> Result<(), Error> {
        if self.unconfirmed.contains(name) != is_unconfirmed {
            self.unconfirmed
                .edit(|names| if is_unconfirmed { names.insert(name.into()) } else { names.remove(name) });
        }
        // Even without a change, this repeats what a failed fsync has lost.
        let mark = self.folder.append(UNCONFIRMED, &mut self.unconfirmed).map_err(Error::storage)?;
        // No link waits for this replica, and its log can go.
        self.unconfirmed.stored(mark);
        Ok(())
    }

    /// Spares the next start the documents that are still open, and in step.
    fn finish(mut self) {
        for (name, _) in std::mem::take(&mut self.open).iter().filter(|(_, open)| open.is_confirmed()) {
            _ = self.set_unconfirmed(name, false);
        }
        _ = self.folder.sync();
        _ = stamp(&self.path);
    }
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
        // The hub may know edits that an older copy lacks, so their events must not be used again.
        if folder.roots().next().is_some() && !is_stamped(path) {
            folder.renew_ids().map_err(Error::storage)?;
        }
        unstamp(path).map_err(Error::storage)?;
        let mut secret = folder.recover::<LwwRegister<[u8; 16]>>(SECRET).map_err(Error::storage)?;
        let device = secret.get().map_or_else(Device::random, |secret| Device::from_secret(*secret));
        if secret.get().is_none() {
            secret.edit(|secret| secret.set(device.secret()));
        }
        folder.release(SECRET, secret).map_err(Error::storage)?;
        let unconfirmed = folder.recover(UNCONFIRMED).map_err(Error::storage)?;
        let files = Files { folder, device, open: HashMap::new(), unconfirmed, path: path.into() };
        let (sender, jobs) = mpsc::channel();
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
            return files.finish();
        }
    }
}

/// Returns false if files may have been restored in place. No program can restore the time of a file's last
/// change.
fn is_stamped(path: &Path) -> bool {
    changed_at(path)
        .is_ok_and(|time| fs::read_to_string(path.join(STAMP[1])).is_ok_and(|known| known == time))
}

/// Writes the stamp. It needs no fsync: a loss only causes new ids.
fn stamp(path: &Path) -> std::io::Result<()> {
    unstamp(path)?;
    fs::write(path.join(STAMP[1]), changed_at(path)?)
}

/// Makes the stamp invalid, and that of each earlier backup too.
fn unstamp(path: &Path) -> std::io::Result<()> {
    // Some programs restore only the files that differ.
    fs::write(path.join(STAMP[0]), ReplicaId::random().as_u128().to_string())?;
    match fs::remove_file(path.join(STAMP[1])) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

fn changed_at(path: &Path) -> std::io::Result<String> {
    let about = fs::metadata(path.join(STAMP[0]))?;
    #[cfg(unix)]
    let time = {
        use std::os::unix::fs::MetadataExt;
        (about.ctime(), about.ctime_nsec())
    };
    // Programs may restore this time, so other systems notice less.
    #[cfg(not(unix))]
    let time = about.modified()?;
    Ok(format!("{time:?}"))
}

/// Returns the name of a document's replica in the folder.
pub(super) fn root(name: &str) -> String {
    if name.len() <= MAX_PLAIN_NAME_BYTES {
        return name.into();
    }
    Sha256::digest(name).iter().fold("\0".into(), |digits, byte| format!("{digits}{byte:02x}"))
}
