//! The links between the hubs of nodes.
//!
//! ```text
//! node that has opened the link of the keys     node that has accepted it
//! GET /v1/link, Upgrade: rejoin-hub    ->
//!                                      <-       101, or 404 without a hub
//! SPAKE2, then Noise                  <->       SPAKE2, then Noise             only with a secret
//! own id                               ->
//! the messages of the hubs            <->       the messages of the hubs
//! ```
//!
//! This is a second connection, so that backpressure on documents does not delay keys, quorums and failure
//! detection. It lasts only as long as the first. It thus follows the members, and ends with a partition or
//! a retirement.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::{sink, stream};
use rejoin::Codec;
use tokio::io::BufReader;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::strangers::Visitor;
use super::{Halves, PeerError, Peers, TIMEOUT};
use crate::config::Address;
use crate::documents::Documents;
use crate::keyspace::members::NodeId;
use crate::tls::Stream;

/// The name of the protocol.
pub(crate) const PROTOCOL: &str = "rejoin-hub";
/// The first pause before the next attempt to connect, and the longest one.
const PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(4)];

/// The nodes that have opened a link to this one. The sender of a channel is dropped when that link ends.
#[derive(Clone, Default)]
pub(crate) struct Callers(Arc<Mutex<BTreeMap<NodeId, watch::Receiver<()>>>>);

impl Callers {
    /// Lists a node for as long as the result lives.
    fn add(&self, id: NodeId) -> watch::Sender<()> {
        let (link, mut all) = (watch::Sender::new(()), self.0.lock().unwrap_or_else(PoisonError::into_inner));
        all.retain(|_, link| link.has_changed().is_ok());
        all.insert(id, link.subscribe());
        link
    }

    fn get(&self, id: NodeId) -> Option<watch::Receiver<()>> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&id).filter(|link| link.has_changed().is_ok()).cloned()
    }
}

impl Peers {
    /// Keeps the hub linked with that of a connected node, until this future is dropped. `called` is the
    /// address of that node, if this one has opened the connection.
    pub(super) async fn link_hubs(&self, id: NodeId, called: Option<Address>) -> ! {
        let _link = match (&self.documents, called) {
            (Some(documents), Some(address)) => {
                self.keep_calling(documents, &address).await;
                None
            }
            (Some(_), None) => Some(self.callers.add(id)),
            (None, _) => None,
        };
        std::future::pending().await
    }

    /// Connects whenever the link has ended. Returns if the node has no hub: it gets one only by a restart.
    async fn keep_calling(&self, documents: &Documents, address: &Address) {
        let mut pause = PAUSES[0];
        loop {
            match timeout(TIMEOUT, self.call_hub(address)).await.unwrap_or(Err(PeerError::Timeout)) {
                Ok(halves) => link(documents, true, halves).await,
                Err(error @ PeerError::NoHub) => return self.log_once(format!("node {address}: {error}")),
                Err(error) => self.log_once(format!("the hub of node {address}: {error}")),
            }
            sleep(pause).await;
            pause = PAUSES[1].min(pause * 2);
        }
    }

    async fn call_hub(&self, address: &Address) -> Result<Halves<impl Stream + use<>>, PeerError> {
        let (input, mut output) = self.secure(self.call(address, PROTOCOL).await?, false).await?;
        output.write(&self.id.0.encode()).await?;
        Ok((input, output))
    }

    /// Serves a connection that the hub of another node has opened.
    pub(crate) async fn accept_hub(&self, stream: impl Stream + 'static, visitor: &Visitor) {
        let greet = async {
            let (mut input, output) = self.secure(BufReader::new(stream), true).await.ok()?;
            visitor.authenticate();
            let id = NodeId(u64::decode(&input.read().await.ok()?).ok()?);
            Some((self.callers.get(id)?, (input, output)))
        };
        // The link of the keys has the same handshake, and logs why it fails.
        if let (Some(documents), Ok(Some((mut keys, halves)))) =
            (&self.documents, timeout(TIMEOUT, greet).await)
        {
            tokio::select! {
                () = link(documents, false, halves) => {}
                _ = keys.changed() => {}
            }
        }
    }
}

/// Runs a link on the threads of the hub, until the connection ends or this future is dropped.
async fn link(documents: &Documents, is_dialer: bool, (input, output): Halves<impl Stream + 'static>) {
    let incoming = stream::unfold(input, |mut input| async { Some((input.read().await.ok()?, input)) });
    let outgoing = sink::unfold(output, |mut output, message: Vec<u8>| async move {
        output.write(&message).await.map(|_| output)
    });
    let (hub, mut task) = (documents.hub.clone(), JoinSet::new());
    task.spawn_on(async move { hub.link(is_dialer, incoming, outgoing).await }, &documents.runtime);
    task.join_next().await;
}
