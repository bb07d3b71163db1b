//! Multicast: each member receives from the group, and sends to it from its main socket.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6, UdpSocket};
use std::sync::mpsc::channel;
use std::time::Duration;

use bruit::core::wire::Kind as MessageKind;
use bruit::diagnostics::Direction;
use bruit::errors::StartError;
use bruit::settings::Interface;
use socket2::{Domain, SockRef, Type};

use crate::support::{DriverKind, Node, Options, TIMEOUT, free_port, skip, until};

pub(crate) const GROUP_V4: Ipv4Addr = Ipv4Addr::new(239, 255, 66, 117);
const GROUP_V6: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0x6272, 0x7569);
/// The highest interface index that is tried for IPv6.
const INTERFACES_MAX: u32 = 16;
/// The maximum number of ports that a test tries to bind.
const BIND_ATTEMPTS_MAX: u32 = 16;

fn in_group(group: SocketAddr, interface: Option<Interface>) -> Options {
    Options { multicast: Some((group, interface)), ..Options::default() }
}

/// Creates a socket that sends to a group on this interface.
fn sender(interface: Interface) -> io::Result<UdpSocket> {
    let (any, domain): (SocketAddr, _) = match interface {
        Interface::Addr(_) => ((Ipv4Addr::UNSPECIFIED, 0).into(), Domain::IPV4),
        Interface::Index(_) => ((Ipv6Addr::UNSPECIFIED, 0).into(), Domain::IPV6),
    };
    let socket = socket2::Socket::new(domain, Type::DGRAM, None)?;
    socket.bind(&any.into())?;

    match interface {
        Interface::Addr(addr) => socket.set_multicast_if_v4(&addr)?,
        Interface::Index(index) => socket.set_multicast_if_v6(index)?,
    }
    Ok(socket.into())
}

/// Checks that this host loops multicast datagrams back on this interface.
pub(crate) fn probe_multicast(group: SocketAddr, interface: Interface) -> io::Result<()> {
    let receiver = match (group, interface) {
        (SocketAddr::V4(group), Interface::Addr(addr)) => {
            let receiver = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
            receiver.join_multicast_v4(group.ip(), &addr)?;
            receiver
        }
        (SocketAddr::V6(group), Interface::Index(index)) => {
            let receiver = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?;
            receiver.join_multicast_v6(group.ip(), index)?;
            receiver
        }
        _ => return Err(io::ErrorKind::Unsupported.into()),
    };
    receiver.set_read_timeout(Some(Duration::from_secs(2)))?;

    let to = SocketAddr::new(group.ip(), receiver.local_addr()?.port());
    sender(interface)?.send_to(b"?", to)?;
    receiver.recv_from(&mut [0; 8]).map(drop)
}

/// Makes `b` ping `a` at the group's address. Every member receives the ping from `b`'s main socket, but only
/// `a` is addressed and responds.
#[track_caller]
fn ping_through(group: SocketAddr, [a, b, c]: [&Node; 3]) {
    let (ping_sender, pings) = channel();
    for node in [a, c] {
        let id = node.id();
        let ping_sender = ping_sender.clone();
        node.trace([MessageKind::Ping], move |datagram| {
            if datagram.direction == Direction::In {
                let _ = ping_sender.send((id, datagram.peer));
            }
        });
        node.join(Vec::<SocketAddr>::new()).expect("joins");
    }
    b.join(Vec::<SocketAddr>::new()).expect("joins");

    let round_trip = b.ping(a.id(), group).expect("accepted");
    assert!(round_trip.is_some(), "a answered");

    let mut missing = vec![a.id(), c.id()];
    while !missing.is_empty() {
        let (id, from) = pings.recv_timeout(TIMEOUT).expect("a and c receive the ping");
        assert_eq!(from.port(), b.local_addr().port(), "the source is b's main socket");
        missing.retain(|member| *member != id);
    }
    assert_eq!(b.driver_stats().send_errors, 0);
}

pub(crate) fn multicast_ping_is_acknowledged_by_unicast(kinds: [DriverKind; 3]) {
    let group = SocketAddr::from((GROUP_V4, free_port()));
    if let Err(error) = probe_multicast(group, Interface::Addr(Ipv4Addr::LOCALHOST)) {
        return skip(&format!("this host has no multicast on loopback: {error}"));
    }

    // A node that is bound to a loopback address uses that interface. A node that is bound to the wildcard
    // address needs an explicit interface.
    let loopback = Some(Interface::Addr(Ipv4Addr::LOCALHOST));
    let a = kinds[0].start_with("a", in_group(group, None));
    let b = kinds[1].start_at("0.0.0.0:0", "b", in_group(group, loopback)).expect("the node starts");
    let c = kinds[2].start_with("c", in_group(group, None));
    ping_through(group, [&a, &b, &c]);
}

pub(crate) fn multicast_works_over_ipv6(kinds: [DriverKind; 3]) {
    let group = SocketAddr::V6(SocketAddrV6::new(GROUP_V6, free_port(), 0, 0));
    let has_multicast = |index: &u32| probe_multicast(group, Interface::Index(*index)).is_ok();
    let Some(index) = (1..=INTERFACES_MAX).find(has_multicast) else {
        return skip("this host has no interface with IPv6 multicast");
    };

    let options = in_group(group, Some(Interface::Index(index)));
    let mut names = ["a", "b", "c"].into_iter();
    let [a, b, c] = kinds.map(|kind| {
        let name = names.next().expect("three names");
        kind.start_at("[::]:0", name, options.clone()).expect("the node starts")
    });
    ping_through(group, [&a, &b, &c]);
}

/// Starts a node whose main socket has the port of its group. Returns the node and the group.
fn start_on_group_port(kind: DriverKind, interface: Interface) -> (Node, SocketAddr) {
    for _ in 0..BIND_ATTEMPTS_MAX {
        let group = SocketAddr::from((GROUP_V4, free_port()));
        let addr = format!("0.0.0.0:{}", group.port());

        match kind.start_at(&addr, "a", in_group(group, Some(interface))) {
            Ok(node) => return (node, group),
            // A concurrent test has bound the port since it was found to be free.
            Err(StartError::Bind { source, .. }) if source.kind() == io::ErrorKind::AddrInUse => {}
            Err(error) => panic!("{error}"),
        }
    }
    panic!("no port stayed free in {BIND_ATTEMPTS_MAX} attempts")
}

pub(crate) fn main_socket_receives_multicast_on_its_own_port(kinds: [DriverKind; 3]) {
    let loopback = Interface::Addr(Ipv4Addr::LOCALHOST);
    if let Err(error) = probe_multicast((GROUP_V4, 0).into(), loopback) {
        return skip(&format!("this host has no multicast on loopback: {error}"));
    }

    let (a, group) = start_on_group_port(kinds[0], loopback);
    a.join(Vec::<SocketAddr>::new()).expect("joins");

    let sender = sender(loopback).expect("bound");
    assert_eq!(SockRef::from(&sender).multicast_ttl_v4().ok(), Some(1));
    sender.send_to(&[0x5a; 100], group).expect("sent");
    until("a receives the multicast", || a.stats().dropped_version > 0);
}

pub(crate) fn members_discover_each_other_by_multicast(kinds: [DriverKind; 3]) {
    let group = SocketAddr::from((GROUP_V4, free_port()));
    if let Err(error) = probe_multicast(group, Interface::Addr(Ipv4Addr::LOCALHOST)) {
        return skip(&format!("this host has no multicast on loopback: {error}"));
    }

    let mut names = ["a", "b", "c"].into_iter();
    let nodes = kinds.map(|kind| kind.start_with(names.next().expect("three names"), in_group(group, None)));
    for node in &nodes {
        node.join([group]).expect("joins");
    }

    for node in &nodes {
        until("the node knows all members", || node.read(|node| node.member_count()) == 3);
    }
}

pub(crate) fn unusable_multicast_group_fails_the_start(kinds: [DriverKind; 3]) {
    for kind in kinds {
        let assert_rejected = |group: &str, interface| {
            let options = in_group(group.parse().expect("an address"), interface);
            let error = kind.start_at("127.0.0.1:0", "a", options).err().expect("the start fails");
            std::assert_matches!(error, StartError::Multicast { .. }, "{error}");
            assert!(error.to_string().contains(group), "{error}");
        };

        assert_rejected("10.0.0.1:7000", None);
        assert_rejected("[ff02::1]:7000", None);
        assert_rejected("239.255.66.117:7000", Some(Interface::Index(1)));
        assert_rejected("239.255.66.117:7000", Some(Interface::Addr(Ipv4Addr::new(203, 0, 113, 7))));
    }
}
