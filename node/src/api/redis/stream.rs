//! A connection with a client, with or without TLS.
//!
//! Reading and writing never block. TLS buffers at most a few records in each direction, so the
//! limits on requests and replies hold as without it.

use std::io::{self, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::sync::Arc;

use mio::net::TcpStream;
use tokio_rustls::rustls::{Error, InvalidMessage, ServerConfig, ServerConnection};

use crate::peers::strangers;

pub(super) struct Stream {
    pub(super) socket: TcpStream,
    /// The state of TLS. It is boxed, so that a plain connection takes no memory for it.
    tls: Option<Box<ServerConnection>>,
    /// The number of bytes of the handshake that have arrived.
    handshake: usize,
}

impl Stream {
    pub(super) fn new(socket: TcpStream, tls: Option<Arc<ServerConfig>>) -> io::Result<Self> {
        let tls = tls.map(ServerConnection::new).transpose().map_err(io::Error::other)?;
        Ok(Stream { socket, tls: tls.map(Box::new), handshake: 0 })
    }

    /// Reads what has arrived. A result smaller than the buffer means that nothing more has
    /// arrived.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.socket.read(buffer) };
        let mut count = 0;
        while count < buffer.len() {
            match read(tls, &mut self.socket, &mut self.handshake, &mut buffer[count..]) {
                Ok(0) => break,
                Ok(n) => count += n,
                Err(error) if count == 0 => return Err(error),
                // If the connection has failed, the next call returns the error again.
                Err(_) => break,
            }
        }
        Ok(count)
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

    /// Sends the `close_notify` of TLS, by which the client distinguishes an end from an interruption.
    pub(super) fn close(&mut self) {
        if let Some(tls) = &mut self.tls {
            tls.send_close_notify();
            _ = flush(tls, &mut self.socket);
        }
    }
}

/// Reads the next bytes that TLS has decrypted.
fn read(
    tls: &mut ServerConnection,
    socket: &mut TcpStream,
    handshake: &mut usize,
    buffer: &mut [u8],
) -> io::Result<usize> {
    loop {
        match tls.reader().read(buffer) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            // Many clients close a connection without announcing it to TLS.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
            outcome => return outcome,
        }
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
        // If the client does not read now, it gets the rest of the handshake later.
        match flush(tls, socket) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
            _ => {}
        }
    }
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
