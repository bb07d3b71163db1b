//! A non-blocking TCP stream, with or without TLS.

use std::borrow::Cow;
use std::io::{self, ErrorKind, Read as _, Write as _};

use mio::net::TcpStream;

use crate::monitoring::health::HealthWarning;

/// The current TLS files of a member. The traits keep rustls out of a build without it.
pub(super) trait Certificates: Send + Sync {
    fn client(&self) -> io::Result<Box<dyn Session>>;
    fn server(&self) -> io::Result<Box<dyn Session>>;
    fn warnings(&self) -> Vec<HealthWarning>;
    /// Returns when this member's chain of certificates expires, in Unix seconds.
    fn expiry(&self) -> u64;
}

/// The TLS state of one connection.
pub(super) trait Session: Send {
    /// Returns whether the handshake is complete, and the socket has taken all records.
    fn is_ready(&self) -> bool;
    /// Returns whether a certificate of either end has expired, or the files have changed, since the handshake.
    fn is_outdated(&self) -> bool;
    /// Writes pending records, until the socket is full.
    fn write_records(&mut self, socket: &mut TcpStream) -> io::Result<()>;
    /// Encrypts some of these bytes, and returns how many.
    fn encrypt(&mut self, bytes: &[u8]) -> io::Result<usize>;
    /// Returns the plaintext in these records. There is none before the peer's certificate is verified.
    fn decrypt(&mut self, records: &[u8]) -> io::Result<Vec<u8>>;
}

pub(super) struct Stream {
    pub(super) socket: TcpStream,
    pub(super) session: Option<Box<dyn Session>>,
    /// The plaintext that must be written next.
    pub(super) unwritten: Vec<u8>,
}

/// Turns a blocked operation into `None`, and the end of the stream into an error.
pub(super) fn progress(result: io::Result<usize>) -> io::Result<Option<usize>> {
    match result {
        Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
        Ok(len) => Ok(Some(len)),
        // A socket that is still connecting reports the second kind.
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected) => Ok(None),
        Err(error) => Err(error),
    }
}

impl Stream {
    pub(super) fn new(socket: TcpStream) -> Self {
        _ = socket.set_nodelay(true);
        Self { socket, session: None, unwritten: Vec::new() }
    }

    pub(super) fn is_flushed(&self) -> bool {
        self.unwritten.is_empty() && self.session.as_ref().is_none_or(|session| session.is_ready())
    }

    /// Writes as much as the socket takes.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        loop {
            if let Some(session) = &mut self.session {
                session.write_records(&mut self.socket)?;
                if !session.is_ready() {
                    return Ok(());
                }
            }
            if self.unwritten.is_empty() {
                return Ok(());
            }

            let written = match &mut self.session {
                Some(session) => session.encrypt(&self.unwritten),
                None => self.socket.write(&self.unwritten),
            };
            let Some(len) = progress(written)? else { return Ok(()) };
            self.unwritten.drain(..len);
        }
    }

    /// Reads from the socket once. Returns `None` if nothing has arrived.
    pub(super) fn read<'a>(&mut self, buffer: &'a mut [u8]) -> io::Result<Option<&'a [u8]>> {
        Ok(progress(self.socket.read(buffer))?.map(|len| &buffer[..len]))
    }

    /// Returns the plaintext of bytes that were read.
    pub(super) fn decrypt<'a>(&mut self, bytes: &'a [u8]) -> io::Result<Cow<'a, [u8]>> {
        let Some(session) = &mut self.session else { return Ok(bytes.into()) };

        // The alert tells the peer why it is refused.
        session.decrypt(bytes).map(Cow::Owned).inspect_err(|_| _ = session.write_records(&mut self.socket))
    }

    /// Makes the closing of the socket discard its unsent bytes, which the kernel would otherwise deliver
    /// late.
    pub(super) fn discard_unsent(&self) {
        _ = socket2::SockRef::from(&self.socket).set_linger(Some(std::time::Duration::ZERO));
    }
}
