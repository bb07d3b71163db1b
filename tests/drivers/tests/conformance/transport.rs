//! Members on custom sockets, using the in-memory network.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bruit::errors::StartError;
use bruit::internal::Keys;
use bruit::membership::MemberChange;
use bruit::settings::{FirstPhase, KeyFile, new_key};
use bruit::transport::{MemoryNetwork, Socket, Waiting};
use tokio::sync::Notify;

use crate::support::{DriverKind, Node, Options, TIMEOUT, config, on_either, until, wait_change};

#[track_caller]
pub(crate) fn start_on(kind: DriverKind, name: &str, socket: Arc<dyn Socket>, options: Options) -> Node {
    kind.start_at("0.0.0.0:0", name, Options { socket: Some(socket), ..options }).expect("the node starts")
}

/// Joins the nodes through the first one, and waits until all know each other.
#[track_caller]
pub(crate) fn join_all(nodes: &[Node]) {
    for node in nodes {
        node.join([nodes[0].local_addr()]).expect("joins");
    }
    until("all are members", || nodes.iter().all(|node| node.status().members == nodes.len()));
}

#[track_caller]
pub(crate) fn put(node: &Node, key: &str, value: &str) {
    until("the write is accepted", || on_either!(node, bruit => bruit.kv().put(key, value).is_ok()));
}

pub(crate) fn has(node: &Node, key: &str, value: &str) -> bool {
    on_either!(node, bruit => bruit.kv().get(key)).is_some_and(|found| found == value.as_bytes())
}

pub(crate) fn a_cluster_recovers_from_a_partition_of_the_memory_network(kinds: [DriverKind; 3]) {
    let network = MemoryNetwork::new();
    let nodes =
        [0, 1, 2].map(|i| start_on(kinds[i], ["a", "b", "c"][i], network.socket(), Options::default()));
    join_all(&nodes);
    let [mut a, b, c] = nodes;

    network.partition([c.local_addr()]);
    put(&a, "colour", "red");
    wait_change(&mut a, c.id(), MemberChange::Down);
    until("the write reaches its own side", || has(&b, "colour", "red"));
    assert!(!has(&c, "colour", "red"));

    network.heal();
    until("the write crosses the healed partition", || has(&c, "colour", "red"));
    until("all are members again", || [&a, &b, &c].iter().all(|node| node.status().members == 3));
}

pub(crate) fn custom_socket_works_with_dns_encryption_and_state_directory(
    [first, second, _]: [DriverKind; 3],
) {
    let network = MemoryNetwork::new();
    let dir = tempfile::tempdir().expect("a directory");
    let file = KeyFile::new(dir.path().join("keyring"));
    let key = new_key().expect("a key");
    file.add(&key).expect("written");
    let encrypted = Options { keys: Some(Keys::File(file.path().to_owned())), ..Options::default() };
    let durable = Options { state_dir: Some(dir.path().join("a")), ..encrypted.clone() };
    let bind = |port| network.bind(([127, 0, 0, 1], port).into()).expect("the address is free");

    let a = start_on(first, "a", bind(1), durable.clone());
    let b = start_on(second, "b", bind(2), encrypted);
    a.start().expect("starts");
    b.join(["localhost:1"]).expect("joins");
    assert!(a.joined(TIMEOUT) && b.joined(TIMEOUT));
    until("a and b use the key", || a.read(|node| node.key_with(b.id())) == Some(key.id()));

    put(&a, "colour", "red");
    a.leave(TIMEOUT).expect("leaves");
    drop((a, b));

    let a = start_on(first, "a", bind(1), durable);
    a.start().expect("starts");
    until("the value is restored from the disk", || has(&a, "colour", "red"));
}

pub(crate) fn custom_socket_rejects_multicast_and_mismatched_addresses([kind, ..]: [DriverKind; 3]) {
    let socket = MemoryNetwork::new().socket();
    let start = |addr, options| kind.start_at(addr, "a", Options { socket: Some(socket.clone()), ..options });
    let reason = |error: &StartError| error.source().expect("a reason").to_string();

    for addr in ["127.0.0.1:7000", "10.0.0.1:7001", "0.0.0.0:7001"] {
        let error = start(addr, Options::default()).err().expect("the address is rejected");
        assert!(reason(&error).contains("the custom socket has the address 10.0.0.1:7000"), "{error:?}");
    }

    let group = "239.255.66.117:7947".parse().expect("an address");
    let mut broadcast = config().broadcast;
    broadcast.first = FirstPhase::Multicast { group: Some(group) };
    for options in [
        Options { multicast: Some((group, None)), ..Options::default() },
        Options { broadcast: Some(broadcast), ..Options::default() },
    ] {
        let error = start("10.0.0.1:7000", options).err().expect("multicast is rejected");
        assert!(reason(&error).contains("a custom socket does not support multicast"), "{error:?}");
    }

    assert!(start("10.0.0.1:7000", Options::default()).is_ok());
}

/// A socket that fails on request.
#[derive(Debug)]
struct FaultySocket {
    socket: Arc<dyn Socket>,
    fail: Notify,
    fails_reads: bool,
}

impl Socket for FaultySocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    fn try_send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        self.socket.try_send_to(bytes, to)
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        if self.fails_reads {
            Err(io::Error::other("cannot read"))
        } else {
            self.socket.try_recv_from(buffer)
        }
    }

    fn readable(&self) -> Waiting<'_, ()> {
        Box::pin(async {
            tokio::select! {
                readable = self.socket.readable() => readable,
                () = self.fail.notified() => Err(io::Error::other("the transport is gone")),
            }
        })
    }
}

/// A node that has not joined has no timer, so only the socket can wake its loop.
pub(crate) fn an_idle_node_stops_when_its_custom_socket_fails([kind, ..]: [DriverKind; 3]) {
    let network = MemoryNetwork::new();
    let socket = Arc::new(FaultySocket { socket: network.socket(), fail: Notify::new(), fails_reads: false });
    let node = start_on(kind, "a", socket.clone(), Options::default());
    assert!(!node.joined(Duration::from_millis(20)), "the node stays idle");

    let before = node.stats();
    network.socket().try_send_to(b"not a datagram of bruit", node.local_addr()).expect("sent");
    until("the datagram is counted", || node.stats() != before);

    socket.fail.notify_one();
    until("the node stops", || node.is_stopped());
    assert_eq!(node.driver_stats().receive_errors, 1);
}

pub(crate) fn persistent_read_errors_stop_the_node([kind, ..]: [DriverKind; 3]) {
    let network = MemoryNetwork::new();
    let socket = Arc::new(FaultySocket { socket: network.socket(), fail: Notify::new(), fails_reads: true });
    let node = start_on(kind, "a", socket, Options::default());
    network.socket().try_send_to(b"wakes the loop", node.local_addr()).expect("sent");
    until("the node stops", || node.is_stopped());
}
