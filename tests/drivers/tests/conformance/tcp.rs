//! The transport over TCP: its migration, its proxies, and clients that are not members.

use std::error::Error as _;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use bruit::diagnostics::WarningId;
use bruit::membership::MemberChange;
use bruit::transport::{MemoryNetwork, Transport};

use crate::support::{DriverKind, Node, Options, TIMEOUT, on_either, until, wait_change};
use crate::transport::{has, join_all, put};

pub(crate) fn with(transport: Transport) -> Options {
    Options { transport: Some(transport), ..Options::default() }
}

pub(crate) fn warning_text(node: &Node, id: WarningId) -> Option<String> {
    let warnings = on_either!(node, bruit => bruit.metrics()).warnings;
    warnings.into_iter().find(|warning| warning.id == id).map(|warning| warning.text)
}

/// Waits for a health warning, and returns its text.
#[track_caller]
pub(crate) fn warning(node: &Node, id: WarningId) -> String {
    until("the warning appears", || warning_text(node, id).is_some());
    warning_text(node, id).expect("the warning lasts")
}

pub(crate) fn metric(node: &Node, name: &str) -> u64 {
    let metrics = on_either!(node, bruit => bruit.metrics());
    metrics.counters.iter().chain(&metrics.gauges).find(|metric| metric.name == name).expect("a metric").value
}

/// Returns why a node does not start.
#[track_caller]
pub(crate) fn start_error(options: Options) -> String {
    let error = DriverKind::Udp.start_at("0.0.0.0:0", "a", options).err().expect("the start fails");
    error.source().expect("the error has a cause").to_string()
}

fn connect(node: &Node, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(node.local_addr()).expect("connected");
    stream.write_all(bytes).expect("written");
    stream
}

#[track_caller]
pub(crate) fn assert_closed(mut stream: TcpStream) {
    stream.set_read_timeout(Some(TIMEOUT)).expect("set");
    let end = stream.read_to_end(&mut Vec::new()).map_err(|error| error.kind());
    std::assert_matches!(end, Ok(_) | Err(ErrorKind::ConnectionReset));
}

fn forward(from: &TcpStream, to: &TcpStream) {
    let (mut from, mut to) = (from.try_clone().expect("a clone"), to.try_clone().expect("a clone"));
    thread::spawn(move || drop((io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both))));
}

/// Starts a proxy that forwards each connection to `target`, and returns its address.
fn proxy(target: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bound");
    let addr = listener.local_addr().expect("an address");

    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(target) else { return };
            forward(&client, &server);
            forward(&server, &client);
        }
    });
    addr
}

#[test]
fn a_cluster_of_both_drivers_detects_a_crash_and_takes_the_member_back() {
    let nodes = [(DriverKind::Udp, "a"), (DriverKind::TokioOne, "b"), (DriverKind::TokioMany, "c")]
        .map(|(kind, name)| kind.start_with(name, with(Transport::tcp())));
    join_all(&nodes);
    let [mut a, _b, c] = nodes;

    // The handle stays, so the stop itself must free the port.
    c.stop();
    wait_change(&mut a, c.id(), MemberChange::Down);
    put(&a, "colour", "blue");

    let again = DriverKind::Udp.start_at(&c.local_addr().to_string(), "c", with(Transport::tcp()));
    let again = again.expect("the port is free");
    again.join([a.local_addr()]).expect("joins");
    until("the restarted member catches up", || has(&again, "colour", "blue"));
}

#[test]
fn members_of_neighbouring_steps_of_a_migration_form_a_cluster() {
    let first = Transport::udp().also_accept(Transport::tcp());
    let second = Transport::tcp().also_accept(Transport::udp());

    for pair in [Transport::udp(), first, second, Transport::tcp()].windows(2) {
        let nodes = [("a", &pair[0]), ("b", &pair[1])]
            .map(|(name, transport)| DriverKind::Udp.start_with(name, with(transport.clone())));
        join_all(&nodes);
        put(&nodes[1], "step", "done");
        until("the write replicates", || has(&nodes[0], "step", "done"));
    }
}

#[test]
fn a_member_knows_its_own_address_but_not_that_of_a_proxy() {
    let start = |name| DriverKind::Udp.start_at("0.0.0.0:0", name, with(Transport::tcp())).expect("started");
    let own = |node: &Node| SocketAddr::from(([127, 0, 0, 1], node.local_addr().port()));

    let [direct, proxied] = ["a", "b"].map(start);
    proxied.join([proxy(own(&proxied))]).expect("joins");
    direct.join([own(&direct)]).expect("joins");

    until("the member does not wait for itself", || direct.is_ready());
    until("the proxy has returned several Joins", || metric(&proxied, "tcp_dials") >= 4);
    assert!(!proxied.is_ready());
}

#[test]
fn strangers_are_limited_and_disturb_no_member() {
    let nodes = ["a", "b"].map(|name| DriverKind::Udp.start_with(name, with(Transport::tcp())));
    join_all(&nodes);

    for bytes in [&b"\0\x05hello"[..], b"\x01\x00", b"GET / HTTP/1.1\r\n"] {
        assert_closed(connect(&nodes[0], bytes));
    }

    // At most 128 connections may await their greeting.
    let mut strangers: Vec<TcpStream> =
        (0..140).map(|index| connect(&nodes[0], &b"\0\xff"[..index % 3])).collect();
    strangers[0].set_read_timeout(Some(Duration::from_secs(5))).expect("set");
    let end = strangers[0].read(&mut [0]).map_err(|error| error.kind());
    std::assert_matches!(end, Ok(0) | Err(ErrorKind::ConnectionReset));

    put(&nodes[1], "colour", "red");
    until("the write replicates", || has(&nodes[0], "colour", "red"));
    assert_eq!((metric(&nodes[0], "tcp_refusals"), metric(&nodes[1], "tcp_dial_failures")), (3, 0));
}

#[test]
fn a_connection_to_a_peer_that_stops_answering_is_reset() {
    let peer = TcpListener::bind("127.0.0.1:0").expect("bound");
    let node = DriverKind::Udp.start_with("a", with(Transport::tcp()));
    node.join([peer.local_addr().expect("an address")]).expect("joins");

    // The peer answers the first poll only.
    let (mut stream, _) = peer.accept().expect("connected");
    stream.write_all(&[0]).expect("written");
    assert_closed(stream);
    until("the stall is counted", || metric(&node, "tcp_stalls") > 0);
}

#[test]
fn a_spare_replaces_a_silent_connection_before_it_stalls() {
    let seed = DriverKind::Udp.start_with("a", with(Transport::tcp()));
    seed.start().expect("starts");
    let target = seed.local_addr();
    let gateway = TcpListener::bind("127.0.0.1:0").expect("bound");
    let node = DriverKind::Udp.start_with("b", with(Transport::tcp()));
    node.join([gateway.local_addr().expect("an address")]).expect("joins");

    // The first connection answers one poll, and is then forgotten.
    let (mut forgotten, _) = gateway.accept().expect("connected");
    forgotten.write_all(&[0]).expect("written");
    let (spare, _) = gateway.accept().expect("connected");
    let server = TcpStream::connect(target).expect("connected");
    forward(&spare, &server);
    forward(&server, &spare);

    assert_closed(forgotten);
    assert_eq!(metric(&node, "tcp_stalls"), 0);
}

#[test]
fn a_seed_that_accepts_and_closes_is_reported() {
    let proxy = TcpListener::bind("127.0.0.1:0").expect("bound");
    let node = DriverKind::Udp.start_with("a", with(Transport::tcp()));
    node.join([proxy.local_addr().expect("an address")]).expect("joins");

    thread::spawn(move || proxy.incoming().flatten().for_each(|mut client| drop(client.read(&mut [0]))));
    assert!(warning(&node, WarningId::HandshakeFailed).contains("PROXY protocol"));
}

#[test]
fn multicast_and_a_custom_socket_are_refused() {
    let multicast = Some((([239, 255, 0, 1], 7_000).into(), None));
    assert!(start_error(Options { multicast, ..with(Transport::tcp()) }).contains("replace it with seeds"));

    let socket = Some(MemoryNetwork::new().socket());
    assert!(start_error(Options { socket, ..with(Transport::tcp()) }).contains("custom socket"));
}
