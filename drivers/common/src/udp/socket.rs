//! The node's socket, which gives every address one form. An IPv6 socket that also takes IPv4 reports IPv4 senders as
//! mapped addresses (`::ffff:10.0.0.1`), which no other member would recognise; they are turned into IPv4 addresses. The
//! link-local IPv6 addresses of the network on which a multicast group is used lose their scope, which means nothing to others.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, Protocol, Type};

use crate::runtime::Socket;
use crate::udp::gso::{self, GsoBatch};

/// The longest datagram that UDP can carry, rounded up.
pub(super) const DATAGRAM_BYTES_MAX: usize = 1 << 16;

/// The size of each buffer: datagrams wait in one while the process is paused, and in the other while the network is slower
/// than a broadcast. The kernel may grant less.
const BUFFER_BYTES: usize = 1 << 20;

/// Where datagrams go to.
#[derive(Debug)]
enum Transport {
    System(UdpSocket),
    Custom(Arc<dyn Socket>),
    /// The value only describes the addresses of a socket.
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
    socket: Transport,
    local: SocketAddr,
    family: Family,
    /// The index of the interface to which link-local IPv6 addresses without a scope belong; 0 for none.
    link: u32,
    /// Whether a host that has addresses of both families is reached over IPv4 only.
    prefers_v4: bool,
    /// Whether the kernel supports GSO and the application has not disabled it.
    uses_gso: bool,
}

impl NodeSocket {
    pub(crate) fn bind(addr: SocketAddr) -> io::Result<Self> {
        let socket = datagram_socket(addr)?;
        if addr.is_ipv6() {
            // Some systems have no such sockets. IPv4 is then out of reach, and each send to it counts as an error.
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
        let local = plain(socket.local_addr()?);
        let uses_gso = gso::is_supported(&socket);
        Ok(Self { socket: Transport::System(socket), local, family, link: 0, prefers_v4: false, uses_gso })
    }

    /// Sends each datagram with its own system call from now on.
    pub(crate) const fn disable_gso(&mut self) {
        self.uses_gso = false;
    }

    /// Wraps the socket of an application or of a runtime.
    pub(crate) fn custom(socket: Arc<dyn Socket>) -> io::Result<Self> {
        let local = plain(socket.local_addr()?);
        let family = match local {
            SocketAddr::V4(_) => Family::V4,
            SocketAddr::V6(v6) if v6.ip().is_unspecified() => Family::Both,
            SocketAddr::V6(_) => Family::V6,
        };
        Ok(Self {
            socket: Transport::Custom(socket),
            local,
            family,
            link: 0,
            prefers_v4: false,
            uses_gso: false,
        })
    }

    /// Returns a description of this socket's addresses that does not keep it open.
    pub(crate) const fn detached(&self) -> Self {
        Self { socket: Transport::Detached, ..*self }
    }

    /// The socket of the operating system.
    fn system(&self) -> io::Result<&UdpSocket> {
        match &self.socket {
            Transport::System(socket) => Ok(socket),
            Transport::Custom(_) | Transport::Detached => {
                Err(io::Error::new(io::ErrorKind::Unsupported, "not supported by a custom socket"))
            }
        }
    }

    /// Whether it can open other sockets [beside](Self::beside) it.
    pub(crate) const fn is_of_system(&self) -> bool {
        matches!(self.socket, Transport::System(_))
    }

    /// Binds a port on every address of this machine; 0 is any free port. Only Linux lets a socket for both
    /// families join an IPv4 group; elsewhere a member of such a group has IPv4 addresses alone.
    ///
    /// Nobody has chosen a family then, and members that are bound to IPv4 must reach this one. So it joins
    /// over IPv4 where it can, and learns an IPv4 address.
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
        bound.map(|socket| Self { prefers_v4: socket.family == Family::Both, ..socket })
    }

    /// The addresses of one host to which this socket sends.
    pub(crate) fn choose(&self, mut addrs: Vec<SocketAddr>) -> Vec<SocketAddr> {
        let only_v4 = self.prefers_v4 && addrs.iter().any(|addr| addr.is_ipv4() && has_route(*addr));
        addrs.retain(|addr| self.reaches(*addr) && (addr.is_ipv4() || !only_v4));
        addrs
    }

    /// Whether this machine does not have the address any more that the socket is bound to.
    pub(crate) fn has_lost_address(&self) -> bool {
        let ip = self.local.ip();
        let is_gone = |error: io::Error| error.kind() == io::ErrorKind::AddrNotAvailable;
        self.is_of_system() && !ip.is_unspecified() && UdpSocket::bind((ip, 0)).is_err_and(is_gone)
    }

    /// A socket of the same address on any free port. [`wait`](Self::wait) receives from it.
    pub(crate) fn beside(&self) -> io::Result<Self> {
        self.system()?;
        let mut addr = self.local;
        addr.set_port(0);
        let other = Self::bind(addr)?;
        other.system()?.set_nonblocking(false)?;
        Ok(Self { link: self.link, ..other })
    }

    /// Waits at most so long for a datagram. It is for a socket that was made [beside](Self::beside) another
    /// one.
    pub(crate) fn wait(&self, buffer: &mut [u8], max: Duration) -> io::Result<Option<(usize, SocketAddr)>> {
        let socket = self.system()?;
        socket.set_read_timeout(Some(max))?;
        match socket.recv_from(buffer) {
            Ok(received) => Ok(Some(received)),
            Err(error) if is_no_datagram(error.kind()) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// A second handle of the socket, for the loop to receive from.
    pub(crate) fn receiver(&self) -> io::Result<UdpSocket> {
        self.system()?.try_clone()
    }

    /// The socket's options.
    pub(crate) fn options(&self) -> io::Result<socket2::SockRef<'_>> {
        Ok(socket2::SockRef::from(self.system()?))
    }

    /// Sends to link-local IPv6 addresses without a scope on the interface with this index.
    pub(crate) const fn set_link(&mut self, interface: u32) {
        self.link = interface;
    }

    /// The one form of the address of a sender.
    pub(crate) fn sender(&self, from: SocketAddr) -> SocketAddr {
        match plain(from) {
            SocketAddr::V6(v6) if self.link != 0 && v6.scope_id() == self.link => {
                (*v6.ip(), v6.port()).into()
            }
            from @ (SocketAddr::V4(_) | SocketAddr::V6(_)) => from,
        }
    }

    /// The address that it is bound to; unspecified if it was bound to every address.
    pub(crate) const fn local(&self) -> SocketAddr {
        self.local
    }

    /// True if the socket can send to the address's family.
    pub(crate) const fn reaches(&self, addr: SocketAddr) -> bool {
        match self.family {
            Family::V4 => addr.is_ipv4(),
            Family::V6 => addr.is_ipv6(),
            Family::Both => true,
        }
    }

    /// The form of an address that the operating system takes.
    const fn receiver_of(&self, to: SocketAddr) -> SocketAddr {
        match (to, self.family) {
            (SocketAddr::V4(v4), Family::Both) => {
                SocketAddr::V6(SocketAddrV6::new(v4.ip().to_ipv6_mapped(), v4.port(), 0, 0))
            }
            (SocketAddr::V6(v6), _) if v6.scope_id() == 0 && v6.ip().is_unicast_link_local() => {
                SocketAddr::V6(SocketAddrV6::new(*v6.ip(), v6.port(), 0, self.link))
            }
            _ => to,
        }
    }

    /// Sends several datagrams in one call. Returns `false`, having sent nothing, if GSO is off or the route
    /// refuses the batch.
    pub(crate) fn send_run(&self, run: &GsoBatch<'_>) -> bool {
        let Transport::System(socket) = &self.socket else { return false };
        self.uses_gso && !run.is_one() && gso::send(socket, self.receiver_of(run.to), run).is_ok()
    }

    pub(crate) fn send(&self, to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
        match &self.socket {
            Transport::System(socket) => socket.send_to(bytes, self.receiver_of(to)),
            Transport::Detached => Err(io::ErrorKind::NotConnected.into()),
            Transport::Custom(socket) => socket.try_send_to(bytes, to),
        }
        .map(drop)
    }
}

/// Whether an error of receiving says only that nothing has come in time.
const fn is_no_datagram(kind: io::ErrorKind) -> bool {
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

/// The one form of an address: a mapped IPv4 address becomes IPv4, and an IPv6 address loses its flow label.
pub(crate) fn plain(addr: SocketAddr) -> SocketAddr {
    match addr {
        SocketAddr::V4(_) => addr,
        SocketAddr::V6(v6) => match v6.ip().to_ipv4_mapped() {
            Some(v4) => SocketAddr::from((v4, v6.port())),
            None => SocketAddr::V6(SocketAddrV6::new(*v6.ip(), v6.port(), 0, v6.scope_id())),
        },
    }
}

/// Whether this machine knows a way to an address. Nothing is sent: connecting a UDP socket only chooses its route.
fn has_route(addr: SocketAddr) -> bool {
    let any = if addr.is_ipv4() { IpAddr::from(Ipv4Addr::UNSPECIFIED) } else { Ipv6Addr::UNSPECIFIED.into() };
    UdpSocket::bind((any, 0)).and_then(|socket| socket.connect(addr)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(text: &str) -> SocketAddr {
        text.parse().expect("an address")
    }

    #[test]
    fn mapped_addresses_become_ipv4() {
        assert_eq!(plain(addr("[::ffff:10.0.0.1]:7000")), addr("10.0.0.1:7000"));
        assert_eq!(plain(addr("[::1]:7000")), addr("[::1]:7000"));
        assert_eq!(plain(addr("10.0.0.1:7000")), addr("10.0.0.1:7000"));
    }

    #[test]
    fn a_socket_knows_which_addresses_it_reaches() {
        let v4 = NodeSocket::bind(addr("127.0.0.1:0")).expect("bound");
        assert!(v4.reaches(addr("10.0.0.1:1")) && !v4.reaches(addr("[::1]:1")));
        assert_ne!(v4.local().port(), 0);
        assert!(v4.send(addr("[::1]:1"), b"x").is_err());
        assert!(!v4.has_lost_address());
        assert!(NodeSocket { local: addr("192.0.2.1:7000"), ..v4 }.has_lost_address(), "nobody has that one");
    }

    #[test]
    fn a_socket_without_an_address_reaches_its_group() {
        for group in [None, Some(addr("239.1.2.3:7000"))] {
            let socket = NodeSocket::bind_anywhere(0, group).expect("bound");
            assert!(socket.local().ip().is_unspecified() && socket.reaches(addr("10.0.0.1:1")), "{socket:?}");
        }
    }

    #[test]
    fn a_host_with_both_families_is_reached_over_ipv4_unless_a_family_was_chosen() {
        let (v4, v6) = (addr("127.0.0.1:7000"), addr("[::1]:7000"));
        let anywhere = NodeSocket::bind_anywhere(0, None).expect("bound");
        assert_eq!(anywhere.choose(vec![v4, v6]), [v4]);
        if let Ok(chosen) = NodeSocket::bind(addr("[::]:0")) {
            assert_eq!(anywhere.choose(vec![v6]), [v6]);
            assert_eq!(chosen.choose(vec![v4, v6]), [v4, v6]);
        }
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn both_buffers_are_larger_than_usual() {
        let socket = NodeSocket::bind(addr("127.0.0.1:0")).expect("bound");
        let usual = socket2::Socket::from(UdpSocket::bind("127.0.0.1:0").expect("bound"));
        let size = |socket: &socket2::Socket| {
            (socket.recv_buffer_size().expect("known"), socket.send_buffer_size().expect("known"))
        };
        let (ours, usual) = (size(&socket.options().expect("it is of the system")), size(&usual));
        assert!(ours.0 > usual.0 && ours.1 > usual.1, "{ours:?}, usually {usual:?}");
    }

    #[test]
    fn an_address_on_the_link_of_the_group_has_no_scope() {
        let Ok(mut socket) = NodeSocket::bind(addr("[::1]:0")) else {
            return eprintln!("skipped: this machine has no IPv6");
        };
        assert_eq!(socket.sender(addr("[fe80::1%3]:7")), addr("[fe80::1%3]:7"));
        socket.set_link(3);
        assert_eq!(socket.sender(addr("[fe80::1%3]:7")), addr("[fe80::1]:7"));
        assert_eq!(socket.sender(addr("[fe80::1%4]:7")), addr("[fe80::1%4]:7"));
    }
}
