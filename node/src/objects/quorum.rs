//! The chunks of a write at the levels `quorum` and `all`.
//!
//! ```text
//! stage the chunks on enough peers  ->  write the manifest  ->  those peers confirm the manifest
//! ```
//!
//! The chunks come first. The manifest makes all nodes delete the version that it replaces, so the writer must
//! not be the only node with the new one by then.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use super::exchange::{Call, Put, TIMEOUT};
use super::{Hold, Objects};
use crate::config::Consistency;
use crate::db::Db;
use crate::error::{Error, Shortfall};
use crate::keyspace::objects::manifest::ChunkId;
use crate::storage::chunks::Buffer;

/// The maximum number of chunks that one call stages.
const MAX_STAGED_CHUNKS: usize = 32;
/// The time for which the peers beyond the quorum may go on. Ending their calls closes their connections.
const LINGER: Duration = Duration::from_secs(1);

/// Chunks that enough peers hold. If this is dropped, they keep only those that a manifest names.
pub(crate) struct Staged {
    objects: Objects,
    put: Put,
    /// The addresses of the other members. A node that has moved to that of a lost one counts once.
    peers: BTreeSet<String>,
    needed: usize,
    /// The encoded version with the manifest, once that is written.
    version: watch::Sender<Option<Vec<u8>>>,
    confirmed: mpsc::UnboundedReceiver<String>,
}

impl Objects {
    /// Waits until enough peers have some chunks. Returns `None` if no peer needs any.
    pub(crate) async fn stage_on_peers(
        &self,
        level: Consistency,
        hold: &Hold,
    ) -> Result<Option<Staged>, Error> {
        if level == Consistency::One || hold.ids().is_empty() {
            return Ok(None);
        }
        let look = |db: &mut Db| (db.cluster.members().len() + 1, db.cluster.nodes(), db.cluster.answering());
        let (members, peers, answering) = self.handle.run(look).await?;
        self.set_peers(answering);
        let ((staged, mut have_staged), (confirm, confirmed)) =
            (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let (put, needed) = (self.exchange.begin_put(), level.others(members));
        let version = watch::Sender::new(None);
        let all = Staged { objects: self.clone(), put, peers, needed, version, confirmed };
        for peer in all.peers.clone() {
            let (objects, ids, reports) =
                (self.clone(), hold.ids().to_vec(), [staged.clone(), confirm.clone()]);
            let (put, version, mut end) = (all.put.clone(), all.version.subscribe(), all.version.subscribe());
            self.runtime.spawn(async move {
                let linger = async {
                    while end.changed().await.is_ok() {}
                    sleep(LINGER).await;
                };
                tokio::select! {
                    _ = objects.exchange.with(&peer, objects.write_to(&peer, put, &ids, version, reports)) => {}
                    () = linger => {}
                }
            });
        }
        drop((staged, confirm));
        await_peers(&all.peers, needed, &mut have_staged).await.map_err(Error::NoQuorum)?;
        Ok(Some(all))
    }

    /// Passes the last uploads on, before this node stops. The peers could not serve these objects otherwise, and have
    /// deleted the versions that they replace.
    pub(crate) async fn hand_over(&self) {
        let hold = self.hold(self.chunks.unsent());
        if let Ok(Some(staged)) = self.stage_on_peers(Consistency::Quorum, &hold).await {
            _ = staged.confirm().await;
        }
    }

    /// Takes one peer through both steps on one connection, and reports the end of each.
    async fn write_to(
        &self,
        peer: &str,
        put: Put,
        ids: &[ChunkId],
        mut version: watch::Receiver<Option<Vec<u8>>>,
        [staged, confirmed]: [mpsc::UnboundedSender<String>; 2],
    ) -> Option<()> {
        let succeeded = |reply: Buffer| (!reply.is_empty()).then_some(());
        let stage = |ids: &[ChunkId]| Call::Stage(put.clone(), ids.into());
        let mut calls = ids.chunks(MAX_STAGED_CHUNKS).map(stage);
        let (mut connection, reply) = self.exchange.call(peer, &calls.next()?).await?;
        succeeded(reply)?;
        for call in calls {
            succeeded(call.send(&mut connection).await?)?;
        }
        _ = staged.send(peer.into());
        drop(staged);
        while timeout(TIMEOUT / 2, version.changed()).await.is_err() {
            // Another peer is slower, and this one would close an idle connection.
            stage(&[]).send(&mut connection).await?;
        }
        let version = version.borrow().clone()?;
        succeeded(Call::Confirm(version).send(&mut connection).await?)?;
        self.exchange.put_idle(peer, connection);
        confirmed.send(peer.into()).ok()
    }
}

impl Staged {
    /// Waits until enough of the peers with the chunks have all manifests of this node on their disks.
    pub(crate) async fn confirm(mut self) -> Result<(), Error> {
        self.version.send_replace(Some(self.objects.version().await?));
        await_peers(&self.peers, self.needed, &mut self.confirmed).await.map_err(Error::Unconfirmed)
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        self.objects.exchange.end_put(&self.put);
    }
}

/// Waits for the reports of some peers. Fails once no more can come.
async fn await_peers(
    peers: &BTreeSet<String>,
    needed: usize,
    reports: &mut mpsc::UnboundedReceiver<String>,
) -> Result<(), Box<Shortfall>> {
    let mut missing = Vec::from_iter(peers.clone());
    while peers.len() - missing.len() < needed {
        let Some(peer) = reports.recv().await else {
            return Err(Box::new(Shortfall::Nodes { answered: 1 + peers.len() - missing.len(), missing }));
        };
        missing.retain(|other| *other != peer);
    }
    Ok(())
}
