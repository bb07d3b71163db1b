//! The node's socket, which converts all addresses to a canonical form.
//!
//! A dual-stack socket reports IPv4 senders as mapped addresses (`::ffff:10.0.0.1`). Other members would not
//! recognise those, so they become IPv4 addresses. Link-local IPv6 addresses on the multicast interface lose
//! their scope id, which is meaningless on other hosts.

pub(crate) mod gso;
pub(crate) mod membership;
pub(crate) mod multicast;
pub(crate) mod new_port;
pub(crate) mod trace;
mod unfragmented;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use socket2::{Domain, Protocol, Type};

use crate::monitoring::health::HealthWarning;
use crate::monitoring::metrics::Metrics;
use crate::platform::runtime::Socket;
use gso::GsoBatch;

/// The longest datagram that UDP can carry, rounded up.
pub(crate) const DATAGRAM_BYTES_MAX: usize = 1 << 16;

/// The requested size of each kernel buffer. The receive buffer absorbs pauses of the process, and the send
/// buffer absorbs broadcast bursts. The kernel may grant less.
const BUFFER_BYTES: usize = 1 << 20;

/// What the transport over TCP or TLS offers beyond a custom socket.
pub(crate) trait Connections: Socket {
    fn warnings(&self) -> Vec<HealthWarning>;
    fn add_metrics(&self, metrics: &mut Metrics);
    /// Frees the port, although the event loop may still hold the socket.
    fn close(&self);
}

/// The underlying socket.
#[derive(Debug)]
enum Backend {
    System(UdpSocket),
    Custom(Arc<dyn Socket>),
    #[cfg_attr(not(feature = "tcp"), expect(dead_code, reason = "only that transport has connections"))]
    Connections(Arc<dyn Connections>),
    /// No socket. The [`NodeSocket`] serves only for address conversions.
    Detached,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Family {
    V4,
    V6,
    Both,
}

/// A bound datagram socket in non-blocking mode. It is used for sending; the loop receives on a clone of it.
#[derive(Debug)]
pub(crate) struct NodeSocket {
    socket: Backend,
    local: SocketAddr,
    family: Family,
    /// The index of the interface used for link-local IPv6 addresses that have no scope id, or 0 if unset.
    default_scope: Arc<AtomicU32>,
    /// The multicast group that this node has joined.
    group: Option<membership::JoinedGroup>,
    /// Whether dual-stack peers are contacted over IPv4 only.
    prefers_v4: bool,
    /// Whether the kernel supports GSO and the application has not disabled it.
    uses_gso: bool,
    /// Longer datagrams are not fragmented. The lock is held while the socket has that option.
    fragmented_bytes_max: Option<(usize, Arc<Mutex<()>>)>,
}

impl NodeSocket {
    pub(crate) fn bind(addr: SocketAddr) -> io::Result<Self> {
        let socket = datagram_socket(addr)?;
        if addr.is_ipv6() {
            // Some platforms have no dual-stack sockets. Each send to an IPv4 address then counts as an
            // error.
            let _ = socket.set_only_v6(false);
        }
        socket.bind(&addr.into())?;

        let family = match addr {
            SocketAddr::V4(_) => Family::V4,
            SocketAddr::V6(v6) if v6.ip().is_unspecified() && !socket.only_v6().unwrap_or(true) => {
                Family::Both
            }
            SocketAddr::V6(_) => Family::V6,
        };

        let socket: UdpSocket = socket.into();
        let local = canonical(socket.local_addr()?);
        let uses_gso = gso::is_supported(&socket);
        Ok(Self {
            socket: Backend::System(socket),
            local,
            family,
            default_scope: Arc::default(),
            group: None,
            prefers_v4: false,
            uses_gso,
            fragmented_bytes_max: None,
        })
    }

    /// Sends each datagram with its own system call from now on.
    pub(crate) const fn disable_gso(&mut self) {
        self.uses_gso = false;
    }

    /// Sends the datagrams above `mtu` whole or not at all from now on. Returns whether this socket can do that.
    pub(crate) fn forbid_fragmentation_above(&mut self, mtu: u16) -> bool {
        let is_supported = unfragmented::IS_SUPPORTED && self.is_os_socket();
        self.fragmented_bytes_max = is_supported.then(|| (mtu.into(), Arc::default()));
        is_supported
    }

    /// Wraps the socket of an application or of a runtime.
    pub(crate) fn custom(socket: Arc<dyn Socket>) -> io::Result<Self> {
        let local = canonical(socket.local_addr()?);
        let family = match local {
            SocketAddr::V4(_) => Family::V4,
            SocketAddr::V6(v6) if v6.ip().is_unspecified() => Family::Both,
            SocketAddr::V6(_) => Family::V6,
        };

        Ok(Self {
            socket: Backend::Custom(socket),
            local,
            family,
            default_scope: Arc::default(),
            group: None,
            prefers_v4: false,
            uses_gso: false,
            fragmented_bytes_max: None,
        })
    }

    #[cfg(feature = "tcp")]
    pub(crate) fn with_connections(socket: Arc<dyn Connections>) -> io::Result<Self> {
        Ok(Self { socket: Backend::Connections(Arc::clone(&socket)), ..Self::custom(socket)? })
    }

    pub(crate) const fn connections(&self) -> Option<&Arc<dyn Connections>> {
        if let Backend::Connections(socket) = &self.socket { Some(socket) } else { None }
    }

    /// Makes a dual-stack socket contact dual-stack peers over IPv4.
    pub(crate) fn preferring_v4(self) -> Self {
        Self { prefers_v4: self.family == Family::Both, ..self }
    }

    /// Returns a copy that has this socket's address information, but does not keep the socket open.
    pub(crate) fn detached(&self) -> Self {
        Self {
            socket: Backend::Detached,
            group: None,
            fragmented_bytes_max: None,
            default_scope: Arc::clone(&self.default_scope),
            ..*self
        }
    }

    /// Returns the operating system's socket, or an error for any other transport.
    fn system(&self) -> io::Result<&UdpSocket> {
        match &self.socket {
            Backend::System(socket) => Ok(socket),
            Backend::Custom(_) | Backend::Connections(_) | Backend::Detached => {
                Err(io::Error::new(io::ErrorKind::Unsupported, "not supported by a custom socket"))
            }
        }
    }

    /// Returns whether this is an operating system socket, which [`Self::bind_ephemeral`] requires.
    pub(crate) const fn is_os_socket(&self) -> bool {
        matches!(self.socket, Backend::System(_))
    }

    /// Binds the wildcard address. Port 0 selects a free port.
    ///
    /// A dual-stack socket prefers IPv4 when it contacts peers. The node then learns an IPv4 address for
    /// itself, which IPv4-only members can reach.
    ///
    /// Only Linux lets a dual-stack socket join an IPv4 multicast group. On other platforms, the socket is
    /// IPv4-only if `group` is IPv4.
    pub(crate) fn bind_anywhere(
        port: u16,
        group: Option<SocketAddr>,
    ) -> Result<Self, (SocketAddr, io::Error)> {
        let v6 = SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), port);
        let v4 = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), port);

        let bound = match group {
            Some(SocketAddr::V4(_)) if !cfg!(target_os = "linux") => {
                Self::bind(v4).map_err(|source| (v4, source))
            }
            Some(SocketAddr::V6(_)) => Self::bind(v6).map_err(|source| (v6, source)),
            _ => Self::bind(v6).or_else(|_| Self::bind(v4)).map_err(|source| (v4, source)),
        };
        bound.map(Self::preferring_v4)
    }

    /// Filters the addresses of one host to those that this socket should send to.
    pub(crate) fn select_addrs(&self, mut addrs: Vec<SocketAddr>) -> Vec<SocketAddr> {
        let only_v4 =
            self.prefers_v4 && addrs.iter().any(|addr| addr.is_ipv4() && source_for(*addr).is_some());
        addrs.retain(|addr| self.reaches(*addr) && (addr.is_ipv4() || !only_v4));

        // Debian maps a host's own name to 127.0.1.1, where a socket with another address receives nothing.
        let is_bound_outside = !self.local.ip().is_unspecified() && !self.local.ip().is_loopback();
        let own_name = SocketAddr::from(([127, 0, 1, 1], self.local.port()));
        addrs
            .into_iter()
            .map(|addr| if is_bound_outside && addr == own_name { self.local } else { addr })
            .collect()
    }

    /// Returns whether the bound address has been removed from this host.
    pub(crate) fn has_lost_address(&self) -> bool {
        let is_on_host = self.is_os_socket() || self.connections().is_some();
        is_on_host && !self.local.ip().is_unspecified() && is_foreign(self.local.ip())
    }

    /// Returns whether this socket's datagrams can have this source. The addresses of a custom runtime's host are
    /// unknown.
    pub(crate) fn has_source(&self, source: SocketAddr, has_custom_runtime: bool) -> bool {
        let ip = self.local.ip().to_canonical();
        let is_on_host = || ip.is_unspecified() && !has_custom_runtime && !is_foreign(source.ip());
        source.port() == self.local.port() && (source.ip() == ip || is_on_host())
    }

    /// Binds a blocking socket to the same IP address and a free port. Read it with [`Self::recv_timeout`].
    pub(crate) fn bind_ephemeral(&self) -> io::Result<Self> {
        self.system()?;
        let mut addr = self.local;
        addr.set_port(0);
        let other = Self::bind(addr)?;
        other.system()?.set_nonblocking(false)?;
        Ok(Self { default_scope: Arc::clone(&self.default_scope), ..other })
    }

    /// Waits up to `timeout` for a datagram. The socket must come from [`Self::bind_ephemeral`].
    pub(crate) fn recv_timeout(
        &self,
        buffer: &mut [u8],
        timeout: Duration,
    ) -> io::Result<Option<(usize, SocketAddr)>> {
        let socket = self.system()?;
        socket.set_read_timeout(Some(timeout))?;
        match socket.recv_from(buffer) {
            Ok(received) => Ok(Some(received)),
            Err(error) if is_timeout(error.kind()) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Clones the socket, for the event loop to receive from.
    pub(crate) fn receiver(&self) -> io::Result<UdpSocket> {
        let clone = self.system()?.try_clone()?;

        // On Windows a clone is inheritable, so a child process would keep the port bound.
        #[cfg(windows)]
        socket2::SockRef::from(&clone).set_no_inherit(true)?;
        Ok(clone)
    }

    /// Gives access to the socket's options.
    pub(crate) fn options(&self) -> io::Result<socket2::SockRef<'_>> {
        Ok(socket2::SockRef::from(self.system()?))
    }

    /// Sets the interface for link-local IPv6 destinations that have no scope id.
    pub(crate) fn set_default_scope(&self, interface: u32) {
        self.default_scope.store(interface, Ordering::Relaxed);
    }

    fn default_scope(&self) -> u32 {
        self.default_scope.load(Ordering::Relaxed)
    }

    /// Converts a source address to its canonical form.
    pub(crate) fn sender(&self, from: SocketAddr) -> SocketAddr {
        match canonical(from) {
            SocketAddr::V6(v6) if v6.scope_id() != 0 && v6.scope_id() == self.default_scope() => {
                (*v6.ip(), v6.port()).into()
            }
            from @ (SocketAddr::V4(_) | SocketAddr::V6(_)) => from,
        }
    }

    /// Returns the bound address, which may be a wildcard address.
    pub(crate) const fn local(&self) -> SocketAddr {
        self.local
    }

    /// Returns whether the socket can send to the address's family.
    pub(crate) const fn reaches(&self, addr: SocketAddr) -> bool {
        match self.family {
            Family::V4 => addr.is_ipv4(),
            Family::V6 => addr.is_ipv6(),
            Family::Both => true,
        }
    }

    /// Converts a canonical destination address to the form that the operating system requires.
    fn os_destination(&self, to: SocketAddr) -> SocketAddr {
        match (to, self.family) {
            (SocketAddr::V4(v4), Family::Both) => {
                SocketAddr::V6(SocketAddrV6::new(v4.ip().to_ipv6_mapped(), v4.port(), 0, 0))
            }
            (SocketAddr::V6(v6), _) if v6.scope_id() == 0 && v6.ip().is_unicast_link_local() => {
                SocketAddr::V6(SocketAddrV6::new(*v6.ip(), v6.port(), 0, self.default_scope()))
            }
            _ => to,
        }
    }

    /// Sends several datagrams in one call. Returns `false`, having sent nothing, if GSO is off or the route
    /// refuses the batch.
    pub(crate) fn send_batch(&self, batch: &GsoBatch<'_>) -> bool {
        let Backend::System(socket) = &self.socket else { return false };
        self.uses_gso && !batch.is_single() && gso::send(socket, self.os_destination(batch.to), batch).is_ok()
    }

    pub(crate) fn send(&self, to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
        if let Some((_, turn)) = self.fragmented_bytes_max.as_ref().filter(|(max, _)| bytes.len() > *max) {
            // The node expects such a datagram to be lost, so a failure is no send error.
            let _turn = turn.lock().unwrap_or_else(PoisonError::into_inner);
            let socket = self.system()?;
            _ = unfragmented::with(socket, to, || socket.send_to(bytes, self.os_destination(to)));
            return Ok(());
        }

        match &self.socket {
            Backend::System(socket) => socket.send_to(bytes, self.os_destination(to)),
            Backend::Detached => Err(io::ErrorKind::NotConnected.into()),
            Backend::Custom(socket) => socket.try_send_to(bytes, to),
            // The peer could not connect back. The error leads to the same warning as over UDP.
            Backend::Connections(_) if !self.reaches(to) => Err(io::ErrorKind::NetworkUnreachable.into()),
            Backend::Connections(socket) => socket.try_send_to(bytes, to),
        }
        .map(drop)
    }
}

/// Returns whether this host does not have an address.
fn is_foreign(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

/// Returns whether a receive error means only that no datagram arrived in time.
const fn is_timeout(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut | io::ErrorKind::Interrupted)
}

/// Creates an unbound, non-blocking socket of the address's family.
pub(crate) fn datagram_socket(addr: SocketAddr) -> io::Result<socket2::Socket> {
    let socket = socket2::Socket::new(Domain::for_address(addr), Type::DGRAM, Some(Protocol::UDP))?;
    let _ = socket.set_recv_buffer_size(BUFFER_BYTES);
    let _ = socket.set_send_buffer_size(BUFFER_BYTES);
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Returns the canonical form of an address: mapped IPv4 becomes plain IPv4, and IPv6 loses its flow label.
pub(crate) fn canonical(addr: SocketAddr) -> SocketAddr {
    match addr {
        SocketAddr::V4(_) => addr,
        SocketAddr::V6(v6) => match v6.ip().to_ipv4_mapped() {
            Some(v4) => SocketAddr::from((v4, v6.port())),
            None => SocketAddr::V6(SocketAddrV6::new(*v6.ip(), v6.port(), 0, v6.scope_id())),
        },
    }
}

/// Returns the source address of a datagram to `addr`, if this host has a route. Connecting a UDP socket
/// selects a route without sending.
fn source_for(addr: SocketAddr) -> Option<IpAddr> {
    let any = if addr.is_ipv4() { IpAddr::from(Ipv4Addr::UNSPECIFIED) } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(addr).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Moves this host's addresses on its default routes to the front of the seeds. A member whose seeds are all
/// its own advertises the first one, which must not be that of a container bridge.
pub(crate) fn put_default_route_first(seeds: &mut [SocketAddr]) {
    if seeds.len() < 2 {
        return;
    }

    // Only a default route leads to the addresses that are reserved for documentation.
    let outside = [IpAddr::from([192, 0, 2, 1]), IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, 1])];
    let own = outside.map(|ip| source_for((ip, 9).into()));
    seeds.sort_by_key(|seed| !own.contains(&Some(seed.ip())));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(text: &str) -> SocketAddr {
        text.parse().expect("an address")
    }

    /// Binds an IPv6 socket. Returns `None` to skip the test if that fails, unless `BRUIT_NO_SKIP` is set.
    fn bind_ipv6(text: &str) -> Option<NodeSocket> {
        let bound = NodeSocket::bind(addr(text));
        if let Err(error) = &bound {
            assert!(std::env::var_os("BRUIT_NO_SKIP").is_none(), "this host has no IPv6: {error}");
            eprintln!("skipped: this host has no IPv6: {error}");
        }
        bound.ok()
    }

    #[test]
    fn mapped_addresses_become_ipv4() {
        assert_eq!(canonical(addr("[::ffff:10.0.0.1]:7000")), addr("10.0.0.1:7000"));
        assert_eq!(canonical(addr("[::1]:7000")), addr("[::1]:7000"));
        assert_eq!(canonical(addr("10.0.0.1:7000")), addr("10.0.0.1:7000"));
    }

    #[test]
    fn an_ipv4_socket_rejects_ipv6_destinations() {
        let v4 = NodeSocket::bind(addr("127.0.0.1:0")).expect("bound");
        assert!(v4.reaches(addr("10.0.0.1:1")) && !v4.reaches(addr("[::1]:1")));
        assert_ne!(v4.local().port(), 0);
        assert!(v4.send(addr("[::1]:1"), b"x").is_err());
        assert!(!v4.has_lost_address());
        assert!(
            NodeSocket { local: addr("192.0.2.1:7000"), ..v4 }.has_lost_address(),
            "the address is not local"
        );
    }

    #[test]
    fn a_wildcard_socket_can_reach_ipv4_peers() {
        for group in [None, Some(addr("239.1.2.3:7000"))] {
            let socket = NodeSocket::bind_anywhere(0, group).expect("bound");
            assert!(socket.local().ip().is_unspecified() && socket.reaches(addr("10.0.0.1:1")), "{socket:?}");
        }
    }

    #[test]
    fn dual_stack_peer_is_reached_over_ipv4_by_default() {
        let v4 = addr("127.0.0.1:7000");
        let v6 = addr("[::1]:7000");
        let anywhere = NodeSocket::bind_anywhere(0, None).expect("bound");
        assert_eq!(anywhere.select_addrs(vec![v4, v6]), [v4]);

        if let Some(chosen) = bind_ipv6("[::]:0") {
            assert_eq!(anywhere.select_addrs(vec![v6]), [v6]);
            assert_eq!(chosen.select_addrs(vec![v4, v6]), [v4, v6]);
        }
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn socket_buffers_exceed_the_system_default() {
        let socket = NodeSocket::bind(addr("127.0.0.1:0")).expect("bound");
        let default = socket2::Socket::from(UdpSocket::bind("127.0.0.1:0").expect("bound"));
        let size = |socket: &socket2::Socket| {
            (socket.recv_buffer_size().expect("known"), socket.send_buffer_size().expect("known"))
        };
        let ours = size(&socket.options().expect("an OS socket"));
        let default = size(&default);
        assert!(ours.0 > default.0 && ours.1 > default.1, "{ours:?}, usually {default:?}");
    }

    #[test]
    fn the_default_ipv6_scope_id_is_removed_from_sender_addresses() {
        let Some(socket) = bind_ipv6("[::1]:0") else { return };
        assert_eq!(socket.sender(addr("[fe80::1%3]:7")), addr("[fe80::1%3]:7"));

        socket.set_default_scope(3);
        assert_eq!(socket.sender(addr("[fe80::1%3]:7")), addr("[fe80::1]:7"));
        assert_eq!(socket.sender(addr("[fe80::1%4]:7")), addr("[fe80::1%4]:7"));
    }
}
