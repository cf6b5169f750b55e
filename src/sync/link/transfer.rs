//! A link's part in the [transfers](crate::sync::shared::transfers) of its replica. They take the
//! place of the [exchange](super::exchange) if both sides use slices.

use alloc::sync::Arc;

use super::LinkState;
use super::exchange::With;
use crate::replica::{Portable, Replica, Replicated};
use crate::slices::Base;
use crate::sync::hash::mix;
use crate::sync::shared::transfers::{Body, Incoming, Message, Outgoing, Transfers};
use crate::sync::{LinkError, PeerName};

#[derive(Debug, Default)]
pub(super) struct Transfer {
    /// True if the peer has events beyond its log, so this side is to pull.
    is_wanted: bool,
    /// The time at which the peer has said so.
    offered_at: u64,
    /// True if the peer has answered that it does not use slices.
    is_refused: bool,
    /// The ids of the transfers that were requested in this conversation, by this side and by the peer.
    pulling: Option<u64>,
    serving: Option<u64>,
    /// The number of requests of this side.
    pulls: u64,
    /// Shows the incoming transfer that this link is open.
    alive: Option<Arc<()>>,
}

/// The consequence of a message for the rest of the link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Nothing,
    /// The peer may have caught up with the log, or must be notified again.
    Served,
    /// The peer's events must come by an exchange.
    Refused,
}

/// Returns the name of a peer with which slices may be used. Staged slices take any amount of memory,
/// and their events are not checked, so it must be authenticated and without restrictions.
fn partner<T: Replicated>(replica: &Replica<T>, link_state: &LinkState) -> Option<PeerName> {
    let is_able = replica.slicer.is_some() && replica.group().is_none() && !link_state.is_one_way();
    link_state.peer.unrestricted().filter(|_| is_able)
}

impl Transfer {
    pub(super) fn is_idle(&self) -> bool {
        !self.is_wanted && self.pulling.is_none() && self.serving.is_none()
    }

    /// Records that the peer has events beyond its log. Returns false if an exchange must get them.
    pub(super) fn want<T: Replicated>(
        &mut self,
        replica: &Replica<T>,
        now: u64,
        link_state: &LinkState,
    ) -> bool {
        if !self.is_wanted {
            self.offered_at = now;
        }
        self.is_wanted = !self.is_refused && partner(replica, link_state).is_some();
        self.is_wanted
    }

    pub(super) fn handle<T: Replicated>(
        &mut self,
        replica: &mut Replica<T>,
        Message { id, body }: Message,
        now: u64,
        link_state: &LinkState,
    ) -> Result<Outcome, LinkError> {
        let (peer, reaches) = (
            partner(replica, link_state),
            matches!(&body, Body::Pull(_, base) if replica.reaches(&base.version)),
        );
        let transfers = &mut replica.shared.transfers;
        // Messages of a transfer that has ended may still be on their way.
        let incoming = transfers
            .incoming
            .as_mut()
            .filter(|incoming| Some(incoming.id) == self.pulling && incoming.id == id);
        let outgoing =
            peer.and_then(|peer| transfers.outgoing.get_mut(&peer)).filter(|outgoing| outgoing.id == id);
        match (body, incoming, outgoing) {
            (Body::Pull(number, base), _, outgoing) => {
                self.serving = Some(id);
                if !outgoing.is_some_and(|outgoing| outgoing.resume(number, now))
                    && let Some(peer) = peer
                {
                    transfers.outgoing.remove(&peer);
                    transfers
                        .outgoing
                        .extend((number == 0 && !reaches).then(|| (peer, Outgoing::new(id, base, now))));
                }
            }
            (Body::Slice(slice, digest, keys), Some(incoming), _) => {
                incoming.handle_slice(slice, digest, keys, now)?
            }
            (Body::Dots(number, dots), Some(incoming), _) => incoming.handle_dots(number, dots),
            (Body::Ask(number), _, Some(outgoing)) => outgoing.ask(number),
            (Body::Ack(number), _, Some(outgoing)) => outgoing.acknowledge(number, now),
            (Body::Done, _, Some(_)) => {
                peer.into_iter().for_each(|peer| drop(transfers.outgoing.remove(&peer)))
            }
            (body @ (Body::Stopped | Body::Unable), Some(incoming), _) if !incoming.is_complete => {
                (transfers.incoming, self.pulling, self.is_wanted) = (None, None, false);
                self.is_refused = matches!(body, Body::Unable);
                return Ok(if self.is_refused { Outcome::Refused } else { Outcome::Nothing });
            }
            _ => {}
        }
        Ok(Outcome::Nothing)
    }

    /// Returns true if the next message is a request, which must follow a report of the version.
    pub(super) fn is_about_to_pull<T: Replicated>(
        &mut self,
        replica: &mut Replica<T>,
        with: With<'_>,
        link_state: &mut LinkState,
    ) -> bool {
        let Some(peer) = partner(replica, link_state).filter(|_| self.is_wanted && self.pulling.is_none())
        else {
            return false;
        };
        if replica.has(with.known.peer_version()) {
            // The peer does not know that yet.
            self.is_wanted = false;
            link_state.reported.set_due();
            return false;
        }
        replica.shared.transfers.make_way(peer, self.offered_at, with.now);
        match &replica.shared.transfers.incoming {
            Some(incoming) => incoming.peer == peer && !incoming.is_complete,
            None => {
                replica.slicer.as_ref().is_some_and(|slicer| slicer.is_finished() && !slicer.is_staging())
            }
        }
    }

    /// Returns the request for a new transfer, or for the rest of one that a former link has begun.
    pub(super) fn pull<T: Replicated>(
        &mut self,
        replica: &mut Replica<T>,
        With { sessions: (mine, yours), now, .. }: With<'_>,
        link_state: &LinkState,
    ) -> Option<Message> {
        let peer = partner(replica, link_state)?;
        if replica.shared.transfers.incoming.is_none() {
            let base = Base { version: replica.version().clone(), horizon: replica.state().horizon() };
            let claim = replica.slicer.as_mut()?.stage(&base)?;
            self.pulls += 1;
            let id = mix(mix(u64::from(mine) << 32 | u64::from(yours.unwrap_or(0))) ^ self.pulls);
            replica.shared.transfers.incoming = Some(Incoming::new(peer, id, base, claim, now));
        }
        let incoming = replica.shared.transfers.incoming.as_mut()?;
        incoming.link = Arc::downgrade(self.alive.get_or_insert_default());
        let request = incoming.pull(now);
        self.pulling = Some(request.id);
        Some(request)
    }

    /// Records the time at which a fragment of a long message has last passed. One slice with a large
    /// value may take longer than the timeouts.
    pub(super) fn note_progress<T: Replicated>(&self, replica: &mut Replica<T>, at: u64) {
        let Transfers { incoming, outgoing } = &mut replica.shared.transfers;
        let pulled =
            incoming.iter_mut().filter(|it| Some(it.id) == self.pulling).map(|it| &mut it.progress_at);
        let served =
            outgoing.values_mut().filter(|it| Some(it.id) == self.serving).map(|it| &mut it.progress_at);
        pulled.chain(served).for_each(|progress_at| *progress_at = at.max(*progress_at));
    }

    /// Returns the next message of a running transfer. It need not wait for the replica's latest
    /// changes to be stored.
    pub(super) fn poll<T: Replicated>(
        &mut self,
        replica: &mut Replica<T>,
        link_state: &mut LinkState,
    ) -> Option<(Message, Outcome)> {
        let (peer, transfers) = (partner(replica, link_state), &mut replica.shared.transfers);
        if let Some(id) = self.pulling {
            let Some(incoming) = transfers.incoming.as_mut().filter(|incoming| incoming.id == id) else {
                // The peer notifies this side again if it still lacks events.
                (self.pulling, self.is_wanted) = (None, false);
                link_state.reported.set_due();
                return Some((Message { id, body: Body::Done }, Outcome::Nothing));
            };
            if let Some(body) = incoming.poll() {
                return Some((Message { id, body }, Outcome::Nothing));
            }
        }
        let id = self.serving?;
        let outgoing =
            peer.and_then(|peer| transfers.outgoing.get_mut(&peer)).filter(|outgoing| outgoing.id == id);
        let Some(outgoing) = outgoing else {
            self.serving = None;
            return Some((
                Message { id, body: if peer.is_some() { Body::Stopped } else { Body::Unable } },
                Outcome::Served,
            ));
        };
        let body = replica.durable.is_stored(outgoing.changes).then(|| outgoing.poll()).flatten()?;
        Some((Message { id, body }, Outcome::Nothing))
    }
}
