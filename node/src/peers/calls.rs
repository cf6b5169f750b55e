//! Connections for requests and replies of any size, for Raft and for the chunks of objects.
//!
//! ```text
//! GET /v1/link, Upgrade: rejoin-raft    ->
//!                                       <-    101 Switching Protocols
//! SPAKE2, then Noise                   <->    SPAKE2, then Noise            only with a secret
//! a message                             ->
//!                                       <-    a message
//! ```

use std::io;
use std::time::Duration;

use tokio::io::BufReader;
use tokio::time::timeout;

use super::{Halves, PeerError, Peers, pieces};
use crate::config::Address;
use crate::tls::Stream;

/// The name of the protocol for Raft.
pub(crate) const PROTOCOL: &str = "rejoin-raft";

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
    /// Sends a request, and returns the reply. It fails after `max_wait` without progress, and not after some
    /// time for the whole: a large request would never pass a slow network. The reply may take `work` longer.
    pub(crate) async fn call(
        &mut self,
        request: &[u8],
        max_wait: Duration,
        work: Duration,
    ) -> io::Result<Vec<u8>> {
        let (input, output) = &mut self.0;
        let send = async {
            for piece in pieces(request) {
                output.write(piece).await?;
            }
            io::Result::Ok(())
        };
        let receive = async {
            // A write only shows that the buffer of the socket has room.
            for _ in pieces(request).skip(1) {
                timeout(max_wait, input.read()).await??;
            }
            let mut reply = Vec::new();
            input.read_message(&mut reply, max_wait + work).await.map(|()| reply)
        };
        tokio::try_join!(send, receive).map(|((), reply)| reply)
    }

    /// Returns the request of the next [`call`](Self::call), and confirms each of its full frames with an empty one.
    pub(crate) async fn receive_call(&mut self, max_wait: Duration) -> io::Result<Vec<u8>> {
        let mut request = Vec::new();
        while !self.0.0.read_piece(&mut request, max_wait).await? {
            self.send_within(&[], max_wait).await?;
        }
        Ok(request)
    }

    /// Sends a message, with a timeout for each frame. A slow connection thus still makes progress.
    pub(crate) async fn send_within(&mut self, message: &[u8], max_wait: Duration) -> io::Result<()> {
        for piece in pieces(message) {
            timeout(max_wait, self.0.1.write(piece)).await??;
        }
        Ok(())
    }

    pub(crate) async fn receive_within(
        &mut self,
        message: &mut Vec<u8>,
        max_wait: Duration,
    ) -> io::Result<()> {
        self.0.0.read_message(message, max_wait).await
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, copy, duplex, split};
    use tokio::time::sleep;

    use super::*;
    use crate::peers::Half;

    const MAX_WAIT: Duration = Duration::from_secs(3);

    fn over(stream: DuplexStream) -> Connection {
        let (input, output) = split(Box::new(stream) as Box<dyn Stream>);
        Connection((Half::new(input, None), Half::new(output, None)))
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_takes_as_long_as_it_makes_progress() {
        for (seconds_until_cut, expected) in [(1_000, Ok(vec![1])), (10, Err(io::ErrorKind::TimedOut))] {
            // The buffer takes the whole request, and the network passes on 50 kB a second.
            let ((caller, near), (far, server)) = (duplex(8 << 20), duplex(8 << 20));
            let ((mut sent, mut answered), (mut replies, mut arrived)) = (split(near), split(far));
            tokio::spawn(async move { copy(&mut replies, &mut answered).await });
            tokio::spawn(async move {
                for _ in 0..seconds_until_cut {
                    let mut bytes = Vec::with_capacity(50_000);
                    sent.read_buf(&mut bytes).await?;
                    arrived.write_all(&bytes).await?;
                    sleep(Duration::from_secs(1)).await;
                }
                io::Result::Ok(())
            });
            tokio::spawn(async move {
                let mut server = over(server);
                let is_whole = server.receive_call(20 * MAX_WAIT).await? == vec![7; 4 << 20];
                server.send_within(&[is_whole.into()], MAX_WAIT).await
            });
            let reply = over(caller).call(&vec![7; 4 << 20], MAX_WAIT, Duration::ZERO).await;
            assert_eq!(reply.map_err(|error| error.kind()), expected);
        }
    }
}
