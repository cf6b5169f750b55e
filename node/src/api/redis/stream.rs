//! A connection with a client, with or without TLS.
//!
//! Reading and writing never block. TLS buffers at most a few records in each direction, so the
//! limits on requests and replies hold as without it.

use std::collections::VecDeque;
use std::io::{self, Cursor, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::sync::Arc;

use mio::net::TcpStream;
use tokio_rustls::rustls::{Error, InvalidMessage, ServerConfig, ServerConnection};

use crate::db::budget::{self, ELEMENT_BYTES, Lease};
use crate::peers::strangers;
use crate::tls::MAX_RECORD_BYTES;

pub(super) struct Stream {
    pub(super) socket: TcpStream,
    /// The state of TLS. It is boxed, so that a plain connection takes no memory for it.
    tls: Option<Box<ServerConnection>>,
    /// The number of bytes of the handshake that have arrived.
    handshake: usize,
    /// The bytes that were [read ahead](Self::read_ahead). In one buffer, each request would move all others.
    ahead: VecDeque<Cursor<Box<[u8]>>>,
    ahead_bytes: usize,
    lease: Lease,
    is_finished: bool,
}

/// The state of a connection after a read.
#[derive(Clone, Copy)]
pub(super) enum Next {
    /// More bytes may have arrived, and no event will report them.
    More,
    Nothing,
    /// The client has closed its side.
    End,
    Failure,
}

impl Next {
    fn after(error: &io::Error) -> Self {
        match error.kind() {
            ErrorKind::Interrupted => Next::More,
            ErrorKind::WouldBlock => Next::Nothing,
            // Many clients close a connection without announcing it to TLS.
            ErrorKind::UnexpectedEof => Next::End,
            _ if is_reset(error) => Next::End,
            _ => Next::Failure,
        }
    }
}

impl Stream {
    pub(super) fn new(socket: TcpStream, tls: Option<Arc<ServerConfig>>) -> io::Result<Self> {
        let tls = tls.map(ServerConnection::new).transpose().map_err(io::Error::other)?;
        let (ahead, lease) = Default::default();
        Ok(Stream {
            socket,
            tls: tls.map(Box::new),
            handshake: 0,
            ahead,
            ahead_bytes: 0,
            lease,
            is_finished: false,
        })
    }

    pub(super) fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.is_handshaking())
    }

    /// Reads what has arrived. Returns the number of bytes, and what follows them.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> (usize, Next) {
        if self.ahead.is_empty() {
            return self.read_socket(buffer);
        }
        let mut count = 0;
        while let Some(block) = self.ahead.front_mut().filter(|_| count < buffer.len()) {
            count += block.read(&mut buffer[count..]).unwrap_or_default();
            if block.position() == block.get_ref().len() as u64 {
                self.ahead_bytes -= block.get_ref().len() + ELEMENT_BYTES;
                self.ahead.pop_front();
            }
        }
        if self.ahead.is_empty() {
            self.ahead.shrink_to_fit();
        }
        self.lease.set(self.ahead_bytes);
        (count, Next::More)
    }

    /// Takes what has arrived from the socket, and keeps it for [`read`](Self::read). A client gets at most as much of
    /// the pool as it leaves for the others.
    pub(super) fn read_ahead(&mut self, buffer: &mut [u8]) -> Next {
        if self.ahead_bytes >= budget::room() {
            return Next::Nothing;
        }
        let (count, next) = self.read_socket(buffer);
        if count > 0 {
            self.ahead.push_back(Cursor::new(buffer[..count].into()));
            self.ahead_bytes += count + ELEMENT_BYTES;
            self.lease.set(self.ahead_bytes);
        }
        next
    }

    fn read_socket(&mut self, buffer: &mut [u8]) -> (usize, Next) {
        let Some(tls) = &mut self.tls else {
            return match self.socket.read(buffer) {
                Ok(0) => (0, Next::End),
                // A read that does not fill the buffer was the last one.
                Ok(count) => (count, if count == buffer.len() { Next::More } else { Next::Nothing }),
                Err(error) => (0, Next::after(&error)),
            };
        };
        let (mut count, mut received) = (0, 0);
        while count < buffer.len() {
            match tls.reader().read(&mut buffer[count..]) {
                Ok(0) => return (count, Next::End),
                Ok(len) => count += len,
                Err(error) if error.kind() != ErrorKind::WouldBlock => return (count, Next::after(&error)),
                // Records without text, such as key updates, must not keep the event loop.
                Err(_) if received > count + MAX_RECORD_BYTES => break,
                Err(_) => match receive(tls, &mut self.socket, &mut self.handshake) {
                    Ok(len) => received += len,
                    Err(error) => return (count, Next::after(&error)),
                },
            }
        }
        (count, Next::More)
    }

    /// Accepts some of the bytes. With TLS, they may be sent only by [`Self::flush`].
    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // The bytes that TLS has buffered are sent first, so the buffer stays small.
        self.flush()?;
        match &mut self.tls {
            None => self.socket.write(bytes),
            Some(tls) => tls.writer().write(bytes),
        }
    }

    /// Sends the records that TLS has buffered.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.tls.as_mut().map_or(Ok(()), |tls| flush(tls, &mut self.socket))
    }

    /// Ends the output after the bytes that were written. Returns false if that was done before.
    pub(super) fn finish(&mut self) -> bool {
        let is_first = !std::mem::replace(&mut self.is_finished, true);
        if is_first {
            self.close();
            _ = self.socket.shutdown(Shutdown::Write);
        }
        is_first
    }

    /// Sends the `close_notify` of TLS, by which the client distinguishes an end from an interruption.
    pub(super) fn close(&mut self) {
        if let Some(tls) = &mut self.tls {
            tls.send_close_notify();
            _ = flush(tls, &mut self.socket);
        }
    }
}

/// Returns true if an error only means that the client has closed its connection without reading. The requests
/// that have arrived are still executed, which may take many iterations.
pub(super) fn is_reset(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset)
}

/// Passes the next bytes of the socket to TLS. Returns their number.
fn receive(tls: &mut ServerConnection, socket: &mut TcpStream, handshake: &mut usize) -> io::Result<usize> {
    if tls.is_handshaking() && *handshake > strangers::MAX_BYTES {
        return Err(ErrorKind::InvalidData.into());
    }
    let len = tls.read_tls(socket)?;
    *handshake += if tls.is_handshaking() { len } else { 0 };
    if let Err(error) = tls.process_new_packets() {
        if tls.is_handshaking() && error == Error::InvalidMessage(InvalidMessage::InvalidContentType) {
            _ = socket.write(b"-ERR this port speaks TLS: connect with `redis-cli --tls`\r\n");
            // The alert that TLS would send next would garble the message.
            _ = socket.shutdown(Shutdown::Write);
        } else {
            // This sends the client the reason, as an alert.
            _ = flush(tls, socket);
        }
        return Err(io::Error::new(ErrorKind::InvalidData, error));
    }
    // The next write sends the rest of the handshake, or finds the error. Requests may still be unread.
    _ = flush(tls, socket);
    Ok(len)
}

fn flush(tls: &mut ServerConnection, socket: &mut TcpStream) -> io::Result<()> {
    while tls.wants_write() {
        match tls.write_tls(socket) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
