//! Pings, traces, floods, host names and address families.

use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;

use bruit::core::wire::Kind as MessageKind;
use bruit::core::{Keyring, MemberChange, MemberState, NodeId, Notice, Phase, Rejected};
use bruit::diagnostics::Direction;
use bruit::internal::Keys;
use bruit::settings::{KeyFile, new_key};

use crate::support::{DriverKind, Options, TIMEOUT, cluster_of_three, skip, until, wait, wait_change};

pub(crate) fn a_ping_measures_the_round_trip_time(kinds: [DriverKind; 3]) {
    let [a, b, _c] = cluster_of_three(kinds);
    let a = &a;
    let b_addr = b.local_addr();
    let (observed, traced) = channel();
    a.trace([MessageKind::Ack], move |datagram| {
        let _ = observed.send((datagram.direction, datagram.peer, datagram.to_string()));
    });

    let round_trip = a.ping(b.id(), b_addr).expect("accepted");
    assert!(round_trip.is_some_and(|time| time < TIMEOUT));
    let (_, _, text) = traced.recv_timeout(TIMEOUT).expect("an ack is traced");
    assert!(text.contains("ack"), "{text}");
    assert!(traced.iter().any(|(direction, peer, _)| direction == Direction::In && peer == b_addr));

    let unused_addr: SocketAddr = "127.0.0.1:9".parse().expect("an address");
    assert_eq!(a.ping(NodeId(77), unused_addr), Ok(None));
    assert_eq!(a.ping(a.id(), a.local_addr()), Err(Rejected::Oneself));
    assert_eq!(a.driver_stats().send_errors, 0);

    let other_family: SocketAddr = "[::1]:9".parse().expect("an address");
    assert_eq!(a.ping(NodeId(77), other_family), Ok(None), "a send error counts as packet loss");
    assert_eq!(a.driver_stats().send_errors, 3);
}

pub(crate) fn key_from_file_and_key_from_memory_interoperate(kinds: [DriverKind; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    let file = KeyFile::new(dir.path().join("keyring"));
    let key = new_key().expect("a key");
    file.add(&key).expect("written");

    let start =
        |index: usize, name, keys| kinds[index].start_with(name, Options { keys, ..Options::default() });
    let mut a = start(0, "a", Some(Keys::File(file.path().to_owned())));
    let b = start(1, "b", Some(Keys::Given(Keyring::of(key.clone()))));
    let outsider = start(2, "c", None);
    let (observed, traced) = channel();
    a.trace([MessageKind::Ping], move |datagram| drop(observed.send(datagram.to_string())));

    a.join([a.local_addr()]).expect("accepted");
    for node in [&b, &outsider] {
        node.join([a.local_addr()]).expect("accepted");
    }
    wait_change(&mut a, b.id(), MemberChange::Up);
    let text = traced.recv_timeout(TIMEOUT).expect("a ping is traced");
    assert!(text.contains(": ping "), "a trace shows what is encrypted: {text}");

    until("the outsider is ignored", || a.stats().dropped_unsealed > 0);
    assert_eq!(a.read(|node| (node.member_count(), node.key_with(b.id()))), (2, Some(key.id())));
}

pub(crate) fn datagram_flood_does_not_starve_timers_or_commands(kinds: [DriverKind; 3]) {
    let [mut a, b, c] = cluster_of_three(kinds);
    let target = a.local_addr();
    let a_id = a.id();
    let c_id = c.id();
    let flooding = Arc::new(AtomicBool::new(true));
    let flag = Arc::clone(&flooding);
    let flood = std::thread::spawn(move || {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("bound");
        while flag.load(Ordering::Relaxed) {
            let _ = socket.send_to(&[0x5a; 1_200], target);
        }
    });

    drop(c);
    wait_change(&mut a, c_id, MemberChange::Down);
    assert!(a.ping(b.id(), b.local_addr()).is_ok());

    flooding.store(false, Ordering::Relaxed);
    flood.join().expect("no panic");
    assert!(a.stats().dropped_version > 0);
    let state = b.read(|node| node.member(a_id).map(|member| member.state));
    assert!(state.is_some_and(|state| state != MemberState::Down), "{state:?}");
}

pub(crate) fn members_join_by_dns_name_and_by_peers_file(kinds: [DriverKind; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    let peers = dir.path().join("peers");
    let a = kinds[0].start("a");
    let a_addr = a.local_addr();
    a.join([a_addr]).expect("joins");

    let b = kinds[1].start("b");
    b.join([format!("localhost:{}", a_addr.port())]).expect("joins");
    assert!(b.joined(TIMEOUT), "by name");

    std::fs::write(&peers, "# nobody yet\n").expect("written");
    let c = kinds[2].start_with("c", Options { peers_file: Some(peers.clone()), ..Options::default() });
    c.join([c.local_addr()]).expect("joins");
    std::fs::write(&peers, format!("# one\n{a_addr}\n")).expect("written");
    assert!(c.joined(TIMEOUT), "through the file");
    assert_eq!(c.sources().len(), 1);

    let error = c.join(["nonsense"]).expect_err("refused").to_string();
    assert!(error.contains("nonsense"), "{error}");
}

/// A starting member waits for its seeds to resolve before it decides that its id is unused (rule A2a).
pub(crate) fn duplicate_id_is_detected_through_dns_seed(kinds: [DriverKind; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b, _c] = cluster_of_three(kinds);
    let record_of_b = || a.read(|node| node.member(b.id()).map(|member| (member.addr, member.incarnation)));
    let before = record_of_b();
    let name = format!("localhost:{}", a.local_addr().port());
    let peers = dir.path().join("peers");
    std::fs::write(&peers, &name).expect("written");

    // The DNS name is either a seed or an entry of the peers file.
    for (seeds, peers_file) in [(vec![name], None), (vec![], Some(peers))] {
        let mut second = kinds[2].start_with("b", Options { peers_file, ..Options::default() });
        second.join(seeds).expect("joins");
        wait(&mut second, "the first notice", |notice| {
            std::assert_matches!(notice, Notice::NameHeld { addr, .. } if *addr == b.local_addr());
            true
        });
        assert_eq!(second.status().phase, Phase::Waiting);
    }
    assert_eq!(record_of_b(), before, "the duplicate has not changed b's record");
}

pub(crate) fn dual_stack_socket_reports_plain_ipv4_addresses(kinds: [DriverKind; 3]) {
    let Ok(mut a) = kinds[0].start_at("[::]:0", "a", Options::default()) else {
        return skip("this host has no IPv6 sockets");
    };

    a.join(Vec::<SocketAddr>::new()).expect("joins");
    let b = kinds[1].start("b");
    b.join([format!("127.0.0.1:{}", a.local_addr().port())]).expect("joins");
    wait_change(&mut a, b.id(), MemberChange::Up);

    let observed = a.read(|node| node.member(b.id()).map(|member| member.addr));
    assert_eq!(observed, Some(b.local_addr()));
    assert!(b.joined(TIMEOUT));
}

pub(crate) fn members_communicate_over_ipv6(kinds: [DriverKind; 3]) {
    let start = |i: usize, name| kinds[i].start_at("[::1]:0", name, Options::default());
    let Ok(mut a) = start(0, "a") else {
        return skip("this host has no IPv6 loopback");
    };

    let b = start(1, "b").expect("the node starts");
    a.join(Vec::<SocketAddr>::new()).expect("joins");
    b.join([a.local_addr()]).expect("joins");
    assert!(b.joined(TIMEOUT));
    wait_change(&mut a, b.id(), MemberChange::Up);
    let round_trip = b.ping(a.id(), a.local_addr());
    assert!(round_trip.is_ok_and(|time| time.is_some()));
}

/// Starts a load balancer on loopback, like a Kubernetes service: the source address selects the backend, and
/// replies come from the balancer's address. Datagrams from `first` are routed back to `first`, and all
/// others to `target`.
fn load_balancer(first: SocketAddr, target: SocketAddr) -> SocketAddr {
    let load_balancer = Arc::new(UdpSocket::bind("127.0.0.1:0").expect("bound"));
    let addr = load_balancer.local_addr().expect("a local address");

    std::thread::spawn(move || {
        let mut senders: BTreeMap<SocketAddr, UdpSocket> = BTreeMap::new();
        let mut buffer = [0; 2_048];
        while let Ok((len, from)) = load_balancer.recv_from(&mut buffer) {
            let upstream = senders.entry(from).or_insert_with(|| {
                let upstream = UdpSocket::bind("127.0.0.1:0").expect("bound");
                let replies = upstream.try_clone().expect("cloned");
                let load_balancer = Arc::clone(&load_balancer);
                std::thread::spawn(move || {
                    let mut buffer = [0; 2_048];
                    while let Ok((len, _)) = replies.recv_from(&mut buffer) {
                        let _ = load_balancer.send_to(&buffer[..len], from);
                    }
                });
                upstream
            });

            let to = if from == first { first } else { target };
            let _ = upstream.send_to(&buffer[..len], to);
        }
    });
    addr
}

pub(crate) fn a_member_can_join_through_a_load_balancer_that_loops_back(kinds: [DriverKind; 3]) {
    let [a, b, _] = kinds;
    let a = a.start("a");
    let b = b.start("b");
    for node in [&a, &b] {
        node.start().expect("the node starts");
    }

    b.join([load_balancer(b.local_addr(), a.local_addr())]).expect("joins");
    assert!(b.joined(TIMEOUT), "a later Join leaves from a new port");
    until("both know each other", || a.status().members == 2 && b.status().members == 2);
}

pub(crate) fn reply_to_temporary_port_reaches_the_node(kinds: [DriverKind; 3]) {
    let [a, b, _] = kinds;
    let a = a.start("a");
    let b = b.start_at("0.0.0.0:0", "b", Options::default()).expect("the node starts");
    for node in [&a, &b] {
        node.start().expect("the node starts");
    }

    let b_addr = SocketAddr::from(([127, 0, 0, 1], b.local_addr().port()));
    b.join([load_balancer(b_addr, a.local_addr())]).expect("joins");
    // `b` does not know its own address yet, so `a` replies to the port that the join request came from.
    until("b learns its address from the reply", || b.status().addr == b_addr);
}

// Rule D12.
#[cfg(target_os = "linux")]
#[test]
fn a_load_balancer_that_keeps_the_source_port_is_not_the_members_own_address() {
    let node = DriverKind::Udp.start("a");
    let balancer = UdpSocket::bind(("127.0.0.9", node.local_addr().port())).expect("bound");
    balancer.set_read_timeout(Some(TIMEOUT)).expect("set");
    node.join([balancer.local_addr().expect("an address")]).expect("joins");

    let mut buffer = [0; 2_048];
    for _ in 0..8 {
        let (len, _) = balancer.recv_from(&mut buffer).expect("the member keeps trying its seed");
        balancer.send_to(&buffer[..len], node.local_addr()).expect("sent");
    }
    assert!(!node.is_ready());
}
