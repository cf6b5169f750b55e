//! The interface for a copy of the documents outside of the hubs, such as a replicated log.

use std::sync::Arc;

use rejoin::{Codec, Document, Replica, Version};
use tokio::sync::oneshot;

use super::Hub;
use super::room::Input;
use super::store::Entry;
use crate::protocol::is_name;
use crate::runtime::lock;
use crate::{Error, Refusal};

/// The observer of a hub that keeps a copy of its documents: see [`Hub::mirror_to`].
///
/// The task of a document calls these methods, so they must not block.
pub trait Mirror: Send + Sync {
    /// Reports that clients or linked hubs have changed a document, which is now stored at this version.
    fn changed(&self, name: &str, version: &Version);

    /// Reports that a document was deleted.
    fn deleted(&self, name: &str);

    /// Passes presence on, for [`Hub::handle_announcements`] of the other hubs. The bytes may be dropped.
    fn announced(&self, name: &str, bytes: Vec<u8>);
}

/// Work on a replica. It returns what to do once the replica is stored.
pub(super) type Merge = Box<dyn FnOnce(&mut Replica<Document>) -> Reply + Send>;
pub(super) type Reply = Box<dyn FnOnce() + Send>;

/// # Mirrors
impl Hub {
    /// Reports all later changes to a mirror.
    ///
    /// # Errors
    ///
    /// [`Error::Config`] if the hub has a mirror already.
    pub fn mirror_to(&self, mirror: Arc<dyn Mirror>) -> Result<(), Error> {
        self.0.mirror.set(mirror).map_err(|_| Error::Config("a hub has at most one mirror"))
    }

    /// Lets a closure read a document, and add the events of other hubs to it. Returns its result once
    /// everything that it has seen is stored. Clients receive the events, and the mirror is not told.
    ///
    /// # Errors
    ///
    /// [`Error::Name`]; [`Refusal::Unavailable`] if the document is deleted, or was not stored.
    pub async fn merge<R: Send + 'static>(
        &self,
        name: &str,
        merge: impl FnOnce(&mut Replica<Document>) -> R + Send + 'static,
    ) -> Result<R, Error> {
        if !is_name(name) {
            return Err(Error::Name);
        }
        let (done, result) = oneshot::channel();
        let merge: Merge = Box::new(move |replica| {
            let value = merge(replica);
            Box::new(move || _ = done.send(value))
        });
        self.0.send(name, Input::Merge(merge), None);
        result.await.map_err(|_| Refusal::Unavailable.into())
    }

    /// Returns the digest of a document's stored version without loading it, or `None` if it is deleted.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`].
    pub async fn version_digest(&self, name: &str) -> Result<Option<u128>, Error> {
        let name = name.to_owned();
        Ok(match self.0.read(move |store| store.entry(&name)).await? {
            None => Some(Version::new().digest()),
            Some(Entry::Live(version, _)) => Some(version),
            Some(Entry::Deleted) => None,
        })
    }

    /// Returns up to `limit` names after `after` in order, also those of deleted documents.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`].
    pub async fn catalogue(&self, after: &str, limit: usize) -> Result<Vec<String>, Error> {
        let after = after.to_owned();
        let page = self.0.read(move |store| store.page(&after, limit)).await?;
        Ok(page.into_iter().map(|(name, _)| name).collect())
    }

    /// Handles the bytes of another hub's [`Mirror::announced`], if the document is in memory.
    pub fn handle_announcements(&self, name: &str, bytes: Vec<u8>) {
        if let Some(room) = lock(&self.0.rooms).get(name) {
            room.offer(Input::Announced(bytes));
        }
    }
}
