//! The connection with a linked hub: anti-entropy over the catalogue of documents.
//!
//! Each side sends its whole catalogue once, up to an empty page, and then each entry that changes while the document has no
//! channel to the other. A side that finds another version opens a channel. So does a room when a client
//! arrives, so that edits and presence pass at once. Either side closes it when it releases the document.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::{Sink, Stream, StreamExt};
use rejoin::Codec;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::timeout;
use tracing::error;

use super::Inner;
use super::connection::Connection;
use super::room::{Input, Role};
use super::store::Entry;
use crate::protocol::{Message, TIMEOUT, is_name};
use crate::runtime::lock;

/// The number of entries in a message. With the longest names, they take 24 kB.
const PAGE: usize = 100;
/// The maximum number of documents that catch up with one hub at a time.
const MAX_CATCHING_UP: u8 = 128;

type Page = Vec<(String, Entry)>;

pub(super) fn send_entries(connection: &Connection, entries: &Page) {
    connection.send(Message::Catalogue(&entries.encode()));
}

pub(super) async fn run(
    hub: &Arc<Inner>,
    is_dialer: bool,
    incoming: impl Stream<Item = Vec<u8>>,
    outgoing: impl Sink<Vec<u8>>,
) {
    let peer = Peer { hub, connection: Connection::new(Some(u32::from(!is_dialer))) };
    // From here on, rooms send their changes. The catalogue is read afterwards, so none is missed.
    lock(&hub.peers).push(peer.connection.clone());
    lock(&hub.rooms).values().for_each(|room| room.push(Input::Linked, None));
    // Comparing waits for channels, whose frames come behind the pages. So reading must not wait for it.
    let (pages, received) = mpsc::unbounded_channel();
    tokio::select! {
        _ = peer.read(incoming, pages) => {}
        _ = peer.connection.write(hub, outgoing) => {}
        _ = peer.send_catalogue() => {}
        _ = peer.compare(received) => {}
        () = hub.closed() => {}
    }
}

struct Peer<'a> {
    hub: &'a Arc<Inner>,
    connection: Arc<Connection>,
}

impl Peer<'_> {
    async fn read(
        &self,
        incoming: impl Stream<Item = Vec<u8>>,
        pages: mpsc::UnboundedSender<Page>,
    ) -> Option<()> {
        let (mut incoming, Peer { hub, connection }) = (pin!(incoming), self);
        loop {
            let bytes = timeout(TIMEOUT, incoming.next()).await.ok()??;
            match Message::decode(&bytes)? {
                Message::Catalogue(entries) => pages.send(Page::decode(entries).ok()?).ok()?,
                Message::Open(channel, name) => {
                    let input = Input::Open(connection.clone(), channel, Role::Peer { turn: None });
                    let permit = connection.reserve(name.len()).await;
                    connection.accept(channel, || hub.send(name, input, permit)).then_some(())?;
                }
                message => connection.route(message).await,
            }
        }
    }

    /// Sends all entries. It returns only if the store fails, which ends the connection.
    async fn send_catalogue(&self) -> Option<()> {
        let mut after = String::new();
        loop {
            let page = self.hub.read(move |store| store.page(&after, PAGE)).await.ok()?;
            while self.connection.is_full() {
                self.connection.drained.notified().await;
            }
            send_entries(&self.connection, &page);
            let Some((last, _)) = page.last() else { return std::future::pending().await };
            after = last.into();
        }
    }

    /// Acts on each entry of the other hub that differs from the stored one.
    async fn compare(&self, mut pages: mpsc::UnboundedReceiver<Page>) -> Option<()> {
        let (mut turns, mut batch) = (Arc::new(Semaphore::new(MAX_CATCHING_UP.into())), Vec::new());
        while pages.recv_many(&mut batch, PAGE).await > 0 {
            let has_end = batch.iter().any(Vec::is_empty);
            let theirs: Page = batch.drain(..).flatten().filter(|(name, _)| is_name(name)).collect();
            for (name, remote, local) in self.hub.read(move |store| store.beside(theirs)).await.ok()? {
                match (remote, local) {
                    (_, Some(Entry::Deleted)) => {}
                    (Entry::Deleted, _) => {
                        let turn = turns.clone().acquire_owned().await.ok();
                        self.hub.send(&name, Input::Delete(oneshot::channel().0), turn);
                    }
                    (Entry::Live(version, digest), Some(Entry::Live(own_version, own)))
                        if version == own_version =>
                    {
                        if digest.zip(own).is_some_and(|(digest, own)| digest != own) {
                            self.hub.splits.fetch_add(1, Relaxed);
                            error!(document = name, "a linked hub has another state at the same version");
                        }
                    }
                    (Entry::Live(..), _) => {
                        let turn = turns.clone().acquire_owned().await.ok();
                        self.hub.send(&name, Input::CatchUp(self.connection.clone(), turn), None);
                    }
                }
            }
            if has_end && !self.connection.has_caught_up.load(Relaxed) {
                // Later entries get other turns, so they do not wait for the last of these.
                let first = std::mem::replace(&mut turns, Arc::new(Semaphore::new(MAX_CATCHING_UP.into())));
                let connection = self.connection.clone();
                self.hub.runtime.spawn(async move {
                    _ = first.acquire_many(MAX_CATCHING_UP.into()).await;
                    connection.has_caught_up.store(true, Relaxed);
                });
            }
        }
        None
    }
}

impl Drop for Peer<'_> {
    fn drop(&mut self) {
        lock(&self.hub.peers).retain(|peer| !Arc::ptr_eq(peer, &self.connection));
        self.connection.end();
    }
}
