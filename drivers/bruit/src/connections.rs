//! Datagrams over TCP or mutual TLS. One thread serves all connections, so both drivers can use them.
//!
//! A connection carries datagrams from the member that has opened it. Replies go to that member's listening
//! address, so the core validates addresses as over UDP. They take the same connection only if that address
//! cannot be dialled. Nothing is retried: a failed connection loses its queue, and a later datagram opens a new one.
//!
//! Files: [`frames`] (the format), [`sockets`] (their options), [`stream`] (a socket with or without TLS),
//! [`connection`], [`worker`] (the thread), [`hub`] (what it shares with the node), [`status`] (warnings and
//! metrics) and `tls` (the certificates).

mod connection;
pub(crate) mod frames;
mod hub;
mod sockets;
mod status;
mod stream;
#[cfg(feature = "tls-no-provider")]
mod tls;
mod worker;

use std::hash::{BuildHasher as _, RandomState};
use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::{fmt, future, io, thread};

use bruit_core::Config;

use crate::error::StartError;
use crate::monitoring::health::HealthWarning;
use crate::monitoring::metrics::Metrics;
use crate::options::{Protocol, Transport};
use crate::platform::runtime::{Socket, Waiting};
use crate::socket::{Connections, NodeSocket, canonical};
use hub::{Hub, Limits, lock};
use stream::Certificates;
use worker::Worker;

/// A port that is free for TCP can be in use for UDP, so a migrating member tries this many.
const FREE_PORT_TRIES: usize = 8;

/// The transport of one member.
pub(crate) struct StreamSocket {
    hub: Arc<Hub>,
    /// Sends the datagrams of a member that still uses UDP, and only accepts connections.
    udp_sender: Mutex<Option<NodeSocket>>,
    thread: Mutex<Option<thread::JoinHandle<()>>>,
}

impl StreamSocket {
    /// Loads the certificates, binds `addr`, and starts the thread.
    pub(crate) fn bind(
        addr: SocketAddr,
        advertised: Option<SocketAddr>,
        transport: &Transport,
        config: &Config,
    ) -> Result<Self, StartError> {
        let certificates = load_certificates(transport, &config.cluster).map_err(unusable_tls)?;
        let segment_bytes = sockets::segment_bytes(config.mtu);

        let tries = if addr.port() == 0 { FREE_PORT_TRIES } else { 1 };
        let bind = || bind_ports(addr, transport, segment_bytes);
        let bound = (1..tries).fold(bind(), |bound, _| bound.or_else(|_| bind()));
        let (listener, udp) = bound.map_err(|source| StartError::Bind { addr, source })?;

        Self::start(listener, udp, advertised, transport.clone(), certificates, segment_bytes)
            .map_err(|source| StartError::system("start the transport", source))
    }

    fn start(
        listener: TcpListener,
        udp: Option<NodeSocket>,
        advertised: Option<SocketAddr>,
        transport: Transport,
        certificates: Option<Arc<dyn Certificates>>,
        segment_bytes: u32,
    ) -> io::Result<Self> {
        let local = canonical(listener.local_addr()?);
        let with_port =
            |addr: SocketAddr| if addr.port() == 0 { (addr.ip(), local.port()).into() } else { addr };
        let udp_receiver = udp.as_ref().map(NodeSocket::receiver).transpose()?;
        let udp_sender = Mutex::new(udp.filter(|_| transport.sent == Protocol::Udp));

        let poll = mio::Poll::new()?;
        let hub = Arc::new(Hub {
            transport,
            certificates,
            local,
            advertised: advertised.map(canonical).map(with_port),
            process: RandomState::new().hash_one(local),
            segment_bytes,
            limits: Limits::of_process(),
            outbox: Mutex::default(),
            inbox: Mutex::default(),
            waker: mio::Waker::new(poll.registry(), worker::WAKER)?,
            status: Mutex::default(),
            has_lost_address: false.into(),
            is_closed: false.into(),
        });

        let worker = Worker::new(Arc::clone(&hub), poll, listener, udp_receiver)?;
        let thread = thread::Builder::new().name("bruit-tcp".to_owned()).spawn(move || worker.run())?;
        Ok(Self { hub, udp_sender, thread: Mutex::new(Some(thread)) })
    }
}

/// Binds a TCP listener, and a UDP socket on the same port if the transport accepts UDP.
fn bind_ports(
    addr: SocketAddr,
    transport: &Transport,
    segment_bytes: u32,
) -> io::Result<(TcpListener, Option<NodeSocket>)> {
    let listener = sockets::listen(addr, segment_bytes)?;
    let local = listener.local_addr()?;
    Ok((listener, transport.accepts(Protocol::Udp).then(|| NodeSocket::bind(local)).transpose()?))
}

/// Checks the TLS files of a transport as a start would.
///
/// # Errors
/// A file is missing or wrong.
pub fn check_certificates(transport: &Transport, cluster: &str) -> Result<(), StartError> {
    load_certificates(transport, cluster).map(drop).map_err(unusable_tls)
}

const fn unusable_tls(source: io::Error) -> StartError {
    StartError::system("use TLS", source)
}

#[cfg(feature = "tls-no-provider")]
fn load_certificates(transport: &Transport, cluster: &str) -> io::Result<Option<Arc<dyn Certificates>>> {
    if transport.also_accepted == Some(transport.sent) {
        return Err(io::Error::other(
            "a member has one set of TLS files; to accept a second CA, append it to the CA file",
        ));
    }

    let name = transport.server_name.as_deref().unwrap_or(cluster);
    transport.tls_files.as_ref().map(|files| tls::watch(files, name)).transpose()
}

#[cfg(not(feature = "tls-no-provider"))]
fn load_certificates(transport: &Transport, _: &str) -> io::Result<Option<Arc<dyn Certificates>>> {
    if transport.accepts(Protocol::Tls) {
        return Err(io::Error::other("this program was built without the feature `tls`"));
    }
    Ok(None)
}

impl Socket for StreamSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.hub.local)
    }

    fn try_send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        if let Some(udp) = &*lock(&self.udp_sender) {
            return udp.send(to, bytes).map(|()| bytes.len());
        }
        if !(1..=frames::FRAME_BYTES_MAX).contains(&bytes.len()) {
            return Err(io::ErrorKind::InvalidInput.into());
        }

        let mut outbox = lock(&self.hub.outbox);
        let was_empty = outbox.is_empty();
        if !outbox.push(to, bytes.to_vec()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        drop(outbox);

        if was_empty {
            self.hub.waker.wake()?;
        }

        // The node diagnoses this error as it does over UDP.
        if self.hub.has_lost_address.swap(false, Ordering::Relaxed) {
            return Err(io::ErrorKind::AddrNotAvailable.into());
        }
        Ok(bytes.len())
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let (from, bytes) = lock(&self.hub.inbox).queue.pop().ok_or(io::ErrorKind::WouldBlock)?;
        buffer.get_mut(..bytes.len()).ok_or(io::ErrorKind::InvalidInput)?.copy_from_slice(&bytes);
        Ok((bytes.len(), from))
    }

    fn readable(&self) -> Waiting<'_, ()> {
        Box::pin(future::poll_fn(|cx| {
            let mut inbox = lock(&self.hub.inbox);
            if inbox.has_failed {
                return Poll::Ready(Err(io::Error::other("the thread of the transport has failed")));
            }
            if !inbox.queue.is_empty() {
                return Poll::Ready(Ok(()));
            }

            inbox.reader = Some(cx.waker().clone());
            Poll::Pending
        }))
    }
}

impl Connections for StreamSocket {
    fn warnings(&self) -> Vec<HealthWarning> {
        let Hub { status, transport, limits, certificates, .. } = &*self.hub;
        let mut warnings = lock(status).warnings(transport, limits.connections);
        warnings.extend(certificates.iter().flat_map(|certificates| certificates.warnings()));
        warnings
    }

    fn add_metrics(&self, metrics: &mut Metrics) {
        let expiry = self.hub.certificates.as_ref().map(|certificates| certificates.expiry());
        lock(&self.hub.status).add_metrics(expiry, metrics);
    }

    fn close(&self) {
        // The lock makes a second caller wait until the port is free.
        let mut thread = lock(&self.thread);
        self.hub.is_closed.store(true, Ordering::Release);
        _ = self.hub.waker.wake();
        _ = thread.take().map(thread::JoinHandle::join);
        drop(lock(&self.udp_sender).take());
    }
}

impl Drop for StreamSocket {
    fn drop(&mut self) {
        self.close();
    }
}

impl fmt::Debug for StreamSocket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.hub.transport, self.hub.local)
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;
    use std::time::Duration;

    use super::*;

    /// On Windows, mio can report an idle socket again and again. `.ci/run windows` runs this test under Wine.
    #[test]
    fn thread_sleeps_while_its_connection_is_idle() -> Result<(), Box<dyn std::error::Error>> {
        let socket =
            StreamSocket::bind(([127, 0, 0, 1], 0).into(), None, &Transport::tcp(), &Config::lan("idle"))?;
        let turns = || lock(&socket.hub.status).turns;

        let _connection = TcpStream::connect(socket.hub.local)?;
        while turns() == 0 {
            thread::yield_now();
        }
        thread::sleep(Duration::from_millis(300));

        assert!(turns() < 10, "{} turns", turns());
        Ok(())
    }
}
