//! A [`Socket`] that carries datagrams over TCP. It needs a Tokio runtime, and works with both drivers.
//!
//! Each connection carries frames in one direction, from the member that opened it. A frame is a two-byte
//! big-endian length followed by that many bytes. The first frame is a greeting with the sender's listening
//! address, and each further frame is one datagram.
//!
//! The transport never retries: a failed connection loses its queue, and the next datagram opens a new
//! connection. bruit treats that as packet loss.
#![expect(clippy::std_instead_of_core, reason = "the example is built on std")]

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bruit_tokio::{Socket, Waiting};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::select;
use tokio::sync::{Notify, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

/// Starts the greeting, so that clients of other protocols are rejected.
const GREETING: &str = "bruit-tcp/1 ";

/// The bounds on the transport's memory, connections and waiting times. All members must use the same values.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Connections in each direction. It must exceed the cluster size, because a member probes all others.
    pub(crate) connections: usize,
    /// Frames queued for each peer, and received frames queued for the node.
    pub(crate) queue: usize,
    /// The maximum frame length. It must be at least `Config::mtu`.
    pub(crate) frame_bytes: usize,
    /// The time allowed to connect, to greet, and to finish reading or writing a frame.
    pub(crate) stall: Duration,
    /// The time after which the sender closes an unused connection.
    pub(crate) idle: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        let stall = Duration::from_secs(5);
        let idle = Duration::from_secs(60);
        Self { connections: 256, queue: 256, frame_bytes: 4_096, stall, idle }
    }
}

// TLS GOES HERE. Wrap the stream in the next two functions, for example with the `TlsConnector` and
// `TlsAcceptor` of tokio-rustls. `Limits::stall` already covers both handshakes.
//
// Without client certificates, any host that can connect can claim any address in its greeting, like a forged
// UDP source address. With them, make `secure_incoming` return the certificate too, and check in `receive`
// that it is valid for the address in the greeting.

async fn secure_outgoing(
    stream: TcpStream,
    _to: SocketAddr,
) -> io::Result<impl AsyncRead + AsyncWrite + Unpin> {
    Ok(stream)
}

async fn secure_incoming(stream: TcpStream) -> io::Result<impl AsyncRead + Unpin> {
    Ok(stream)
}

/// A datagram and the listening address of its sender.
type Datagram = (SocketAddr, Vec<u8>);

/// The transport. Dropping it closes the listener and all connections.
#[derive(Debug)]
pub(crate) struct TcpTransport {
    local: SocketAddr,
    limits: Limits,
    /// The node may send from any thread, including threads outside the runtime.
    runtime: Handle,
    /// The queue of each outgoing connection. A queue is closed once its connection has ended.
    peers: Mutex<HashMap<SocketAddr, mpsc::Sender<Vec<u8>>>>,
    inbox: Mutex<mpsc::Receiver<Datagram>>,
    arrived: Arc<Notify>,
    listener: AbortHandle,
}

impl TcpTransport {
    /// Starts to accept connections on the current Tokio runtime.
    pub(crate) fn start(listener: TcpListener, limits: Limits) -> io::Result<Arc<Self>> {
        let (frames, inbox) = mpsc::channel(limits.queue);
        let arrived = Arc::new(Notify::new());
        let delivery = Delivery { frames, arrived: Arc::clone(&arrived) };

        Ok(Arc::new(Self {
            local: listener.local_addr()?,
            limits,
            runtime: Handle::current(),
            peers: Mutex::default(),
            inbox: Mutex::new(inbox),
            arrived,
            listener: tokio::spawn(listen(listener, delivery, limits)).abort_handle(),
        }))
    }
}

impl Drop for TcpTransport {
    fn drop(&mut self) {
        self.listener.abort();
    }
}

impl Socket for TcpTransport {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.local)
    }

    fn try_send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        if bytes.len() > self.limits.frame_bytes {
            return Err(io::Error::other("the datagram exceeds Limits::frame_bytes; lower Config::mtu"));
        }

        let mut peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        if peers.get(&to).is_none_or(mpsc::Sender::is_closed) {
            peers.retain(|_, queue| !queue.is_closed());
            if peers.len() >= self.limits.connections {
                return Err(io::Error::other("too many outgoing connections; raise Limits::connections"));
            }
            let (queue, frames) = mpsc::channel(self.limits.queue);
            self.runtime.spawn(send(self.local, to, frames, self.limits));
            peers.insert(to, queue);
        }

        // A full queue drops the datagram, so a slow peer delays neither the node nor other peers.
        peers[&to].try_send(frame(bytes)?).map_err(|_| ErrorKind::WouldBlock)?;
        Ok(bytes.len())
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let mut inbox = self.inbox.lock().unwrap_or_else(PoisonError::into_inner);
        let (from, bytes) = inbox.try_recv().map_err(|_| ErrorKind::WouldBlock)?;
        buffer.get_mut(..bytes.len()).ok_or(ErrorKind::InvalidInput)?.copy_from_slice(&bytes);
        Ok((bytes.len(), from))
    }

    fn readable(&self) -> Waiting<'_, ()> {
        Box::pin(async {
            // `notify_one` stores a permit, so a frame that arrived before this call is not missed.
            self.arrived.notified().await;
            Ok(())
        })
    }
}

/// Connects to a peer and writes its queue, until the connection fails, stalls or is idle.
async fn send(
    local: SocketAddr,
    to: SocketAddr,
    mut frames: mpsc::Receiver<Vec<u8>>,
    limits: Limits,
) -> io::Result<()> {
    let connect = async {
        let stream = TcpStream::connect(to).await?;
        stream.set_nodelay(true)?;
        // Small writes succeed even during a partition. Without this timeout, TCP's retransmission backoff
        // can keep the connection silent for minutes after the partition has healed.
        #[cfg(target_os = "linux")]
        socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(limits.stall))?;
        secure_outgoing(stream, to).await
    };
    let mut stream = timeout(limits.stall, connect).await??;

    let mut next = frame(format!("{GREETING}{local}").as_bytes())?;
    loop {
        timeout(limits.stall, stream.write_all(&next)).await??;
        timeout(limits.stall, stream.flush()).await??;
        next = select! {
            queued = timeout(limits.idle, frames.recv()) => match queued {
                Ok(Some(frame)) => frame,
                Ok(None) | Err(_) => return Ok(()),
            },
            // The peer never writes, so this completes only when it closes the connection.
            _ = stream.read_u8() => return Ok(()),
        };
    }
}

/// The sending half of the node's inbox.
#[derive(Clone)]
struct Delivery {
    frames: mpsc::Sender<Datagram>,
    arrived: Arc<Notify>,
}

/// Accepts connections, and immediately closes those above the limit.
async fn listen(listener: TcpListener, delivery: Delivery, limits: Limits) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(Duration::from_millis(100)).await; // the process may be out of file descriptors
            continue;
        };

        while connections.try_join_next().is_some() {}
        if connections.len() < limits.connections {
            connections.spawn(receive(stream, delivery.clone(), limits));
        }
    }
}

/// Passes the frames of one connection to the node, until the connection fails, stalls or is idle.
async fn receive(stream: TcpStream, delivery: Delivery, limits: Limits) -> io::Result<()> {
    let source = stream.peer_addr()?;
    let mut stream = BufReader::new(timeout(limits.stall, secure_incoming(stream)).await??);
    let greeting = read_frame(&mut stream, limits.stall, limits).await?;

    // The node replies to `from`, so it must be the listening address: nothing listens on `source`'s port.
    let mut from = parse_greeting(&greeting).ok_or(ErrorKind::InvalidData)?;
    if from.ip().is_unspecified() {
        from.set_ip(source.ip());
    }

    loop {
        // Waits longer than the sender does, so that the sender closes an idle connection and loses nothing.
        let bytes = read_frame(&mut stream, limits.idle + limits.stall, limits).await?;
        // While the inbox is full, TCP flow control fills the sender's queue, which then drops datagrams.
        delivery.frames.send((from, bytes)).await.map_err(|_| ErrorKind::BrokenPipe)?;
        delivery.arrived.notify_one();
    }
}

fn parse_greeting(bytes: &[u8]) -> Option<SocketAddr> {
    str::from_utf8(bytes).ok()?.strip_prefix(GREETING)?.parse().ok()
}

fn frame(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let len = u16::try_from(bytes.len()).map_err(|_| ErrorKind::InvalidInput)?;
    Ok([&len.to_be_bytes(), bytes].concat())
}

/// Reads a frame that must begin within `wait`, and must then be complete within [`Limits::stall`].
async fn read_frame(
    stream: &mut (impl AsyncRead + Unpin),
    wait: Duration,
    limits: Limits,
) -> io::Result<Vec<u8>> {
    let high = timeout(wait, stream.read_u8()).await??;

    let rest = async {
        let len = usize::from(u16::from_be_bytes([high, stream.read_u8().await?]));
        if len > limits.frame_bytes {
            return Err(ErrorKind::InvalidData.into());
        }
        let mut bytes = vec![0; len];
        stream.read_exact(&mut bytes).await?;
        Ok(bytes)
    };
    timeout(limits.stall, rest).await?
}
