//! Traits that replace the operating system's clocks, randomness, DNS and sockets, for example in a
//! simulation.

use std::fmt;
use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::base::clock::{Clock, calendar_nanos};
use crate::error::StartError;
use crate::platform::entropy;
use crate::platform::simulator::Simulator;

/// The future type of [`Runtime`] and [`Socket`] methods.
pub type Waiting<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// A replacement for the operating system's clocks, randomness, DNS and sockets, such as a simulator.
///
/// Its methods must not block. If the runtime is deterministic, the node's run is deterministic too.
pub trait Runtime: fmt::Debug + Send + Sync + 'static {
    /// Returns a function that reads a monotonic clock, as the time since any fixed instant.
    fn clock(&self) -> fn() -> Duration;

    /// Returns the wall-clock time, from which a member derives its epoch, the number that orders its runs.
    ///
    /// The epoch must increase with each restart, so the wall clock must keep running while a member is down.
    /// A running member also reads it about once a second, and before each KV write.
    #[doc(alias = "wall clock")]
    fn calendar(&self) -> SystemTime;

    /// Returns fresh random bytes. They must differ on each call, because members that receive the same bytes
    /// make the same random choices.
    ///
    /// # Errors
    ///
    /// Fails if no random bytes are available.
    fn random(&self) -> io::Result<[u8; 32]>;

    /// Resolves a host name.
    ///
    /// # Errors
    ///
    /// Fails if the host does not exist.
    #[doc(alias = "DNS", alias = "resolve")]
    fn look_up(&self, host: &str) -> io::Result<Vec<IpAddr>>;

    /// Binds a socket to an address. Port 0 picks a free port.
    fn bind(&self, addr: SocketAddr) -> Waiting<'_, Arc<dyn Socket>>;

    /// Returns this runtime's simulator interface, which only `bruit-test` implements.
    #[doc(hidden)]
    fn as_bruit_simulator(&self) -> Option<&dyn Simulator> {
        None
    }
}

/// A custom transport for a node's datagrams. Pass it to a driver's `Builder::socket`, or return it from a
/// `Runtime`.
///
/// The transport may lose, delay, duplicate and reorder datagrams, but must keep their boundaries. For a
/// transport over a stream, see "Use a transport other than UDP" in the embedding guide. TCP and TLS are
/// built in: see [`Transport`](crate::transport::Transport).
///
/// No method may block. Several threads may send concurrently. The node drops the socket after it has stopped
/// and all its handles are dropped.
#[doc(alias = "transport")]
pub trait Socket: fmt::Debug + Send + Sync + 'static {
    /// Returns the address to which peers send. The node reads it once, when it starts.
    ///
    /// The node uses only peers of the same address family, or of both families if the IP address is `[::]`.
    ///
    /// # Errors
    ///
    /// Fails if the socket has no address.
    fn local_addr(&self) -> io::Result<SocketAddr>;

    /// Sends a datagram of at most `Config::mtu` bytes without blocking, and returns its length.
    ///
    /// # Errors
    ///
    /// Fails if the datagram cannot be sent. The node treats this as packet loss, and counts it in
    /// `DriverStats::send_errors`.
    fn try_send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize>;

    /// Receives a datagram without blocking, and returns its length and its sender. The buffer holds 64 KiB.
    ///
    /// **The sender must be the peer's listening address**, because the node replies to it.
    ///
    /// # Errors
    ///
    /// Returns [`WouldBlock`](io::ErrorKind::WouldBlock) if no datagram is available. Other errors are
    /// counted in `DriverStats::receive_errors`. A second of nothing but errors stops the node.
    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)>;

    /// Waits until a datagram may have arrived. An error stops the node, and is reported as
    /// `Trouble::Socket`.
    ///
    /// The future must complete if a datagram has arrived since the last `WouldBlock`, even if that was
    /// before this call. The node may drop the future at any time. The blocking driver polls it on the node's
    /// thread, outside any async runtime.
    fn readable(&self) -> Waiting<'_, ()>;
}

/// A node's custom runtime, or the operating system if there is none.
#[derive(Clone, Debug, Default)]
pub(crate) struct Environment(pub(crate) Option<Arc<dyn Runtime>>);

impl Environment {
    pub(crate) fn start_clock(&self) -> Clock {
        match &self.0 {
            None => Clock::start(),
            // Use the simulated process's clock without an offset, because the simulator checks leases
            // against that clock, and the process may have started before the node.
            Some(runtime) if self.simulator().is_some() => Clock::following(runtime.clock()),
            Some(runtime) => Clock::start_on(runtime.clock()),
        }
    }

    pub(crate) fn simulator(&self) -> Option<&dyn Simulator> {
        self.0.as_ref()?.as_bruit_simulator()
    }

    /// The wall-clock time in nanoseconds since 1970.
    pub(crate) fn calendar_nanos(&self) -> u64 {
        let Some(runtime) = &self.0 else { return calendar_nanos() };
        let since = runtime.calendar().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
    }

    pub(crate) fn seed(&self) -> Result<[u8; 32], StartError> {
        let Some(runtime) = &self.0 else { return entropy::seed() };
        runtime.random().map_err(|error| StartError::Randomness(error.to_string()))
    }
}

/// Parses a socket address, or resolves `host:port` in a custom runtime.
pub(crate) fn look_up(text: &str, runtime: &dyn Runtime) -> io::Result<Vec<SocketAddr>> {
    if let Ok(addr) = text.parse() {
        return Ok(vec![addr]);
    }

    let invalid = || io::Error::new(io::ErrorKind::InvalidInput, "it is not host:port");
    let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
    let port: u16 = port.parse().map_err(|_| invalid())?;
    Ok(runtime.look_up(host)?.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
}
