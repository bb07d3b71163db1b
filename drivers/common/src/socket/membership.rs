//! Keeps the membership in a multicast group when its interface is deleted and created again.
//!
//! A membership ends with its interface, and no call reports that. The event loop therefore renews it
//! regularly.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use bruit_core::Time;
use socket2::{Domain, Socket, Type};

use crate::socket::NodeSocket;

/// The interval between renewals, and thus about the longest time for which a member misses the group's
/// datagrams.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

/// A group, and the address or the index of its interface.
#[derive(Clone, Copy, Debug)]
pub(super) enum Membership {
    V4(Ipv4Addr, Ipv4Addr),
    V6(Ipv6Addr, u32),
}

impl Membership {
    fn add_to(self, socket: &Socket) -> io::Result<()> {
        match self {
            Self::V4(group, interface) => socket.join_multicast_v4(&group, &interface),
            Self::V6(group, interface) => socket.join_multicast_v6(&group, interface),
        }
    }

    /// Returns a new socket that receives nothing, and only holds this membership.
    fn hold(self) -> io::Result<Socket> {
        let domain = if matches!(self, Self::V4(..)) { Domain::IPV4 } else { Domain::IPV6 };
        let socket = Socket::new(domain, Type::DGRAM, None)?;
        self.add_to(&socket).map(|()| socket)
    }
}

/// A membership, and the socket that receives the group's datagrams.
#[derive(Debug)]
pub(super) struct JoinedGroup {
    membership: Membership,
    receiver: Socket,
}

impl JoinedGroup {
    pub(super) fn join(membership: Membership, receiver: &Socket) -> io::Result<Self> {
        membership.add_to(receiver)?;
        let receiver = receiver.try_clone()?;

        // On Windows a clone is inheritable, so a child process would keep the port bound.
        #[cfg(windows)]
        receiver.set_no_inherit(true)?;
        Ok(Self { membership, receiver })
    }
}

/// The renewals of a node's membership.
#[derive(Debug, Default)]
pub(crate) struct Renewal {
    due: Time,
    /// Linux keeps the receiver's memberships on deleted interfaces. They block a join on an interface with
    /// the same index, and after 20 they block every join. But it delivers the datagrams of a group that any
    /// socket has joined.
    holder: Option<Socket>,
}

impl Renewal {
    pub(crate) fn is_due(&self, now: Time) -> bool {
        now >= self.due
    }

    /// Joins the socket's group again, if it has one. Errors are expected: all calls fail without the
    /// interface, and the receiver's join also fails if nothing has changed.
    pub(crate) fn renew(&mut self, socket: &NodeSocket, now: Time) {
        self.due = now + RENEWAL_INTERVAL;
        let (Some(JoinedGroup { membership, receiver }), Ok(sending)) = (&socket.group, socket.options())
        else {
            return;
        };

        // The system has remembered the interface's index instead of its address.
        if let Membership::V4(_, interface) = membership {
            let _ = sending.set_multicast_if_v4(interface);
        }

        // The old holder must close first, or it would end the new membership on an interface with the old
        // index.
        self.holder = None;
        let _ = membership.add_to(receiver);
        self.holder = membership.hold().ok();
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::socket::multicast::Multicast;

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
            let joined = Multicast { group, interface: None }.join(&mut socket).expect("joined");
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
}
