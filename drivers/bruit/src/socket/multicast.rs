//! Joins a multicast group. Datagrams to the group are sent from the node's main socket, because receivers
//! compare the source with the sender's address. The hop limit is 1, and loopback is enabled for members on
//! the same host.
//!
//! A socket receives a group's datagrams only if its bound port and address match. The main socket therefore
//! suffices if it is bound to the wildcard address and the group's port. Otherwise a second socket is bound
//! to the group, with address reuse so that other processes on the host can do the same.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6, UdpSocket};

use crate::socket::membership::{Interface, InterfaceLookup, JoinedGroup, Membership};
use crate::socket::{NodeSocket, datagram_socket};

/// A multicast group, and the interface on which it is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Multicast {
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
    pub(crate) fn join(
        &self,
        lookup: Option<InterfaceLookup>,
        node_socket: &mut NodeSocket,
    ) -> io::Result<Option<UdpSocket>> {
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
                let joined = join_v4(group, self.interface_v4(node_socket.local())?, lookup, node_socket);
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
                join_v6(group, interface, lookup, node_socket)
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
    lookup: Option<InterfaceLookup>,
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
    let joined = JoinedGroup::join(Membership::V4(*group.ip(), interface), lookup, receiver)?;
    node_socket.group = Some(joined);
    Ok(second.map(Into::into))
}

fn join_v6(
    group: SocketAddrV6,
    interface: u32,
    lookup: Option<InterfaceLookup>,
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
        // A link-local group cannot be bound without its interface, and that binding would outlast the index.
        let binds = CAN_BIND_GROUP_ADDRESS && interface != 0 && lookup.is_none();
        let ip = if binds { *group.ip() } else { Ipv6Addr::UNSPECIFIED };
        Some(shared_socket(SocketAddrV6::new(ip, group.port(), 0, interface).into())?)
    };

    let receiver = second.as_ref().unwrap_or(&sending);
    let joined = JoinedGroup::join(Membership::V6(*group.ip(), interface), lookup, receiver)?;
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
        let error = multicast.join(None, &mut node_socket).expect_err("refused").to_string();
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

#[cfg(all(test, target_os = "linux"))]
mod renewal_tests {
    use std::process::Command;
    use std::time::Duration;

    use bruit_core::Time;

    use super::*;
    use crate::socket::membership::Renewal;

    const IN_NAMESPACE: &str = "IN_TEST_NAMESPACE";

    /// Runs the current test again in its own network namespace, where it may create interfaces.
    fn run_in_namespace() {
        let probe = Command::new("unshare").args(["-Urn", "ip", "link", "add", "type", "veth"]).output();
        if !probe.is_ok_and(|output| output.status.success()) {
            assert!(std::env::var_os("BRUIT_NO_SKIP").is_none(), "this host cannot create interfaces");
            return eprintln!("skipped: this host cannot create interfaces");
        }

        let test = std::thread::current().name().expect("a test has a name").to_owned();
        let mut command = Command::new("unshare");
        command.arg("-Urn").arg(std::env::current_exe().expect("the test is a file"));
        let output = command.args(["--exact", &test]).env(IN_NAMESPACE, "1").output().expect("unshare runs");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("1 passed"), "{text}");
    }

    fn create_interface(index: u32) {
        let script = format!(
            "ip link del near; ip link add near index {index} type veth peer name far && ip link set far up && \
             ip addr add 10.0.0.1/24 dev near && ip addr add fd00::1/64 dev near nodad && ip link set near up && \
             ip route add default dev near && ip route add multicast ff05::/16 dev near table local"
        );
        let output = Command::new("sh").args(["-c", &script]).output().expect("sh runs");
        assert!(output.status.success(), "{output:?}");
    }

    #[test]
    fn group_is_received_again_on_each_new_interface() {
        if std::env::var_os(IN_NAMESPACE).is_none() {
            return run_in_namespace();
        }

        for (bind, group) in [("0.0.0.0:0", "239.1.2.3:7000"), ("[::]:0", "[ff05::123]:7000")] {
            create_interface(100);
            let mut socket = NodeSocket::bind(bind.parse().expect("an address")).expect("bound");
            let group = group.parse().expect("an address");
            let joined = Multicast { group, interface: None }.join(None, &mut socket).expect("joined");
            let receiver = joined.expect("the group has another port");
            receiver.set_nonblocking(false).expect("a socket");
            receiver.set_read_timeout(Some(Duration::from_secs(5))).expect("a socket");

            // The index stays twice, and then changes more often than a socket can have memberships.
            let mut renewal = Renewal::default();
            for index in [100, 100].into_iter().chain(101..123) {
                create_interface(index);
                for _ in 0..2 {
                    renewal.renew(&socket, Time::ZERO);
                    socket.send(group, b"?").expect("the group has a route");
                    assert!(receiver.recv(&mut [0; 8]).is_ok(), "{group} on interface {index}");
                }
            }
        }
    }

    #[test]
    fn group_follows_a_named_interface_to_its_new_address_and_index() {
        if std::env::var_os(IN_NAMESPACE).is_none() {
            return run_in_namespace();
        }

        let v4 = [[10, 0, 0, 1], [10, 0, 0, 2]].map(|ip| Interface::Addr(ip.into()));
        let v6 = [100, 101].map(Interface::Index);
        for (bind, group, [before, after]) in
            [("0.0.0.0:0", "239.1.2.3:7000", v4), ("[::]:0", "[ff02::123]:7000", v6)]
        {
            create_interface(100);
            let mut socket = NodeSocket::bind(bind.parse().expect("an address")).expect("bound");
            let group = group.parse().expect("an address");
            let lookup = InterfaceLookup::new(move || Some(after));
            let joined = Multicast { group, interface: Some(before) }.join(Some(lookup), &mut socket);
            let receiver = joined.expect("joined").expect("the group has another port");
            receiver.set_nonblocking(false).expect("a socket");
            receiver.set_read_timeout(Some(Duration::from_secs(5))).expect("a socket");

            create_interface(101);
            let script = "ip addr del 10.0.0.1/24 dev near && ip addr add 10.0.0.2/24 dev near";
            assert!(Command::new("sh").args(["-c", script]).status().expect("sh runs").success());
            assert!(socket.send(group, b"?").is_err(), "{group}");

            let mut renewal = Renewal::default();
            renewal.renew(&socket, Time::ZERO);
            socket.send(group, b"?").expect("the group has a route");
            assert!(receiver.recv(&mut [0; 8]).is_ok(), "{group}");
        }
    }
}
