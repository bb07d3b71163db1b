//! Joins a multicast group. Datagrams to the group are sent from the node's main socket, because receivers
//! compare the source with the sender's address. The hop limit is 1, and loopback is enabled for members on
//! the same host.
//!
//! A socket receives a group's datagrams only if its bound port and address match. The main socket therefore
//! suffices if it is bound to the wildcard address and the group's port. Otherwise a second socket is bound
//! to the group, with address reuse so that other processes on the host can do the same.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6, UdpSocket};

use crate::socket::membership::{JoinedGroup, Membership};
use crate::socket::{NodeSocket, datagram_socket};

/// The local network interface to use for a multicast group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interface {
    /// The interface with this address, for an IPv4 group.
    Addr(Ipv4Addr),
    /// The interface with this index, as `ip link` lists it, for an IPv6 group.
    Index(u32),
}

/// A multicast group, and the interface on which it is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Multicast {
    /// The group's address and port.
    pub group: SocketAddr,
    /// The interface. By default, an IPv4 group uses the interface of the node's address, and an IPv6 group
    /// uses its scope. If neither identifies an interface, the operating system chooses one.
    pub interface: Option<Interface>,
}

impl Multicast {
    pub(crate) fn validate(&self) -> io::Result<()> {
        if !self.group.ip().is_multicast() || self.group.port() == 0 {
            return Err(invalid("a group needs a multicast address and a port"));
        }
        Ok(())
    }

    /// Joins the multicast group, and selects the interface on which the node's socket sends to the group.
    /// Returns a second socket if the node's socket cannot receive from the group.
    pub(crate) fn join(&self, node_socket: &mut NodeSocket) -> io::Result<Option<UdpSocket>> {
        self.validate()?;
        if !node_socket.is_os_socket() {
            let text = "a custom socket does not support multicast; join through seed addresses instead, \
                        and do not name a group in `Builder::multicast` or `broadcast.first`";
            return Err(io::Error::new(io::ErrorKind::Unsupported, text));
        }
        if !node_socket.reaches(self.group) {
            return Err(invalid("the node is bound to an address of the other family"));
        }

        match self.group {
            SocketAddr::V4(group) => {
                let joined = join_v4(group, self.interface_v4(node_socket.local())?, node_socket);
                let is_refused = |error: &io::Error| error.kind() == io::ErrorKind::InvalidInput;
                joined.map_err(|error| {
                    if node_socket.local().is_ipv6() && is_refused(&error) {
                        with_ipv4_remedy(&error)
                    } else {
                        error
                    }
                })
            }
            SocketAddr::V6(group) => {
                let interface = self.interface_v6(group)?;
                node_socket.set_default_scope(interface);
                join_v6(group, interface, node_socket)
            }
        }
    }

    fn interface_v4(&self, local: SocketAddr) -> io::Result<Ipv4Addr> {
        match (self.interface, local) {
            (Some(Interface::Addr(addr)), _) => Ok(addr),
            (Some(Interface::Index(_)), _) => {
                Err(invalid("specify the interface of an IPv4 group by its address"))
            }
            (None, SocketAddr::V4(local)) => Ok(*local.ip()),
            (None, SocketAddr::V6(_)) => Ok(Ipv4Addr::UNSPECIFIED),
        }
    }

    fn interface_v6(&self, group: SocketAddrV6) -> io::Result<u32> {
        match self.interface {
            Some(Interface::Index(index)) => Ok(index),
            Some(Interface::Addr(_)) => Err(invalid("specify the interface of an IPv6 group by its index")),
            None => Ok(group.scope_id()),
        }
    }
}

fn join_v4(
    group: SocketAddrV4,
    interface: Ipv4Addr,
    node_socket: &mut NodeSocket,
) -> io::Result<Option<UdpSocket>> {
    let sending = node_socket.options()?;
    if !interface.is_unspecified() {
        sending.set_multicast_if_v4(&interface)?;
    }
    sending.set_multicast_ttl_v4(1)?;
    sending.set_multicast_loop_v4(true)?;

    let second = if receives_from_port(node_socket.local(), group.port()) {
        None
    } else {
        let any = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, group.port());
        Some(shared_socket(if CAN_BIND_GROUP_ADDRESS { group } else { any }.into())?)
    };

    let receiver = second.as_ref().unwrap_or(&sending);
    let joined = JoinedGroup::join(Membership::V4(*group.ip(), interface), receiver)?;
    node_socket.group = Some(joined);
    Ok(second.map(Into::into))
}

fn join_v6(
    group: SocketAddrV6,
    interface: u32,
    node_socket: &mut NodeSocket,
) -> io::Result<Option<UdpSocket>> {
    let sending = node_socket.options()?;
    if interface != 0 {
        sending.set_multicast_if_v6(interface)?;
    }
    sending.set_multicast_hops_v6(1)?;
    sending.set_multicast_loop_v6(true)?;

    let second = if receives_from_port(node_socket.local(), group.port()) {
        None
    } else {
        // A link-local group cannot be bound without its interface.
        let binds = CAN_BIND_GROUP_ADDRESS && interface != 0;
        let ip = if binds { *group.ip() } else { Ipv6Addr::UNSPECIFIED };
        Some(shared_socket(SocketAddrV6::new(ip, group.port(), 0, interface).into())?)
    };

    let receiver = second.as_ref().unwrap_or(&sending);
    let joined = JoinedGroup::join(Membership::V6(*group.ip(), interface), receiver)?;
    node_socket.group = Some(joined);
    Ok(second.map(Into::into))
}

/// Returns whether a socket bound to `local` receives the datagrams to a group's `port`.
const fn receives_from_port(local: SocketAddr, port: u16) -> bool {
    local.port() == port && local.ip().is_unspecified()
}

/// Whether a socket can bind the group address, which filters out other traffic to the port. Windows does not
/// allow that.
const CAN_BIND_GROUP_ADDRESS: bool = cfg!(unix);

/// Binds a socket with address reuse. Every such socket receives a copy of each datagram to the group.
fn shared_socket(addr: SocketAddr) -> io::Result<socket2::Socket> {
    let socket = datagram_socket(addr)?;
    socket.set_reuse_address(true)?;
    // Set `SO_REUSEPORT` as well as `SO_REUSEADDR`, because another process might use just one of the two.
    #[cfg(all(unix, not(any(target_os = "solaris", target_os = "illumos"))))]
    socket.set_reuse_port(true)?;
    if addr.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.bind(&addr.into())?;
    Ok(socket)
}

/// Adds a remedy to the error of a platform whose IPv6 sockets cannot join an IPv4 group.
fn with_ipv4_remedy(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{error}; for an IPv4 group bind an IPv4 address, such as 0.0.0.0"))
}

fn invalid(reason: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_rejected(group: &str, interface: Option<Interface>, reason: &str) {
        let mut node_socket = NodeSocket::bind("127.0.0.1:0".parse().expect("an address")).expect("bound");
        let multicast = Multicast { group: group.parse().expect("an address"), interface };
        let error = multicast.join(&mut node_socket).expect_err("refused").to_string();
        assert!(error.contains(reason), "{error}");
    }

    #[test]
    fn unusable_group_is_rejected() {
        assert_rejected("10.0.0.1:7000", None, "multicast address");
        assert_rejected("239.1.2.3:0", None, "port");
        assert_rejected("[ff02::1]:7000", None, "family");
        assert_rejected("239.1.2.3:7000", Some(Interface::Index(1)), "by its address");
    }

    #[test]
    fn receiving_multicast_requires_a_wildcard_socket_on_the_group_port() {
        let addr = |text: &str| text.parse().expect("an address");
        assert!(
            receives_from_port(addr("0.0.0.0:7000"), 7000) && receives_from_port(addr("[::]:7000"), 7000)
        );
        assert!(
            !receives_from_port(addr("0.0.0.0:7001"), 7000)
                && !receives_from_port(addr("10.0.0.1:7000"), 7000)
        );
    }
}
