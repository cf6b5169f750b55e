//! Connections for requests and replies of any size, which Raft uses.
//!
//! ```text
//! GET /v1/link, Upgrade: rejoin-raft    ->
//!                                       <-    101 Switching Protocols
//! SPAKE2, then Noise                   <->    SPAKE2, then Noise            only with a secret
//! a message                             ->
//!                                       <-    a message
//! ```
//!
//! A message is a series of frames, of which only the last one is not full.

use std::io;

use tokio::io::BufReader;

use super::{Halves, MAX_FRAME_BYTES, PeerError, Peers};
use crate::config::Address;
use crate::tls::Stream;

/// The name of the protocol.
pub(crate) const PROTOCOL: &str = "rejoin-raft";

/// The content of a full frame. Encryption appends 16 bytes.
const FRAME_BYTES: usize = MAX_FRAME_BYTES - 16;
/// The largest message: the largest entry of the log, after some smaller ones.
const MAX_MESSAGE_BYTES: usize = 96 << 20;

pub(crate) struct Connection(Halves<Box<dyn Stream>>);

impl Peers {
    pub(crate) async fn open_calls(&self, address: &Address) -> Result<Connection, PeerError> {
        let stream: Box<dyn Stream> = Box::new(self.call(address, PROTOCOL).await?);
        self.secure(stream, false).await.map(Connection)
    }

    pub(crate) async fn accept_calls(&self, stream: impl Stream + 'static) -> Result<Connection, PeerError> {
        let stream: Box<dyn Stream> = Box::new(BufReader::new(stream));
        self.secure(stream, true).await.map(Connection)
    }
}

impl Connection {
    pub(crate) async fn send(&mut self, message: &[u8]) -> io::Result<()> {
        for start in (0..=message.len()).step_by(FRAME_BYTES) {
            self.0.1.write(&message[start..message.len().min(start + FRAME_BYTES)]).await?;
        }
        Ok(())
    }

    pub(crate) async fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut message = Vec::new();
        while message.len() < MAX_MESSAGE_BYTES {
            let frame = self.0.0.read().await?;
            message.extend_from_slice(&frame);
            if frame.len() < FRAME_BYTES {
                return Ok(message);
            }
        }
        Err(io::ErrorKind::InvalidData.into())
    }
}
