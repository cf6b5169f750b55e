//! Connections for requests and replies of any size, for Raft and for the chunks of objects.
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
use std::time::Duration;

use tokio::io::BufReader;
use tokio::time::timeout;

use super::{Halves, MAX_FRAME_BYTES, PeerError, Peers};
use crate::config::Address;
use crate::tls::Stream;

/// The name of the protocol for Raft.
pub(crate) const PROTOCOL: &str = "rejoin-raft";

/// The content of a full frame. Encryption appends 16 bytes.
const FRAME_BYTES: usize = MAX_FRAME_BYTES - 16;
/// The largest message: the largest entry of the log, after some smaller ones.
const MAX_MESSAGE_BYTES: usize = 96 << 20;

pub(crate) struct Connection(Halves<Box<dyn Stream>>);

impl Peers {
    pub(crate) async fn open_calls(
        &self,
        address: &Address,
        protocol: &str,
    ) -> Result<Connection, PeerError> {
        let stream: Box<dyn Stream> = Box::new(self.call(address, protocol).await?);
        self.secure(stream, false).await.map(Connection)
    }

    pub(crate) async fn accept_calls(&self, stream: impl Stream + 'static) -> Result<Connection, PeerError> {
        let stream: Box<dyn Stream> = Box::new(BufReader::new(stream));
        self.secure(stream, true).await.map(Connection)
    }
}

impl Connection {
    pub(crate) async fn send(&mut self, message: &[u8]) -> io::Result<()> {
        self.send_within(message, Duration::MAX).await
    }

    pub(crate) async fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut message = Vec::new();
        self.receive_within(&mut message, Duration::MAX).await.map(|()| message)
    }

    /// Sends a message, with a timeout for each frame. A slow connection thus still makes progress.
    pub(crate) async fn send_within(&mut self, message: &[u8], max_wait: Duration) -> io::Result<()> {
        for start in (0..=message.len()).step_by(FRAME_BYTES) {
            timeout(max_wait, self.0.1.write(&message[start..message.len().min(start + FRAME_BYTES)]))
                .await??;
        }
        Ok(())
    }

    pub(crate) async fn receive_within(
        &mut self,
        message: &mut Vec<u8>,
        max_wait: Duration,
    ) -> io::Result<()> {
        while message.len() < MAX_MESSAGE_BYTES {
            let frame = timeout(max_wait, self.0.0.read()).await??;
            message.extend_from_slice(&frame);
            if frame.len() < FRAME_BYTES {
                return Ok(());
            }
        }
        Err(io::ErrorKind::InvalidData.into())
    }
}
