//! The transport of the example `tcp`: a cluster of both drivers runs over it, and its limits hold.

#[path = "../../examples/tcp/socket.rs"]
mod socket;

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bruit_tokio::{MemberChange, Notice, Socket};
use tokio::runtime;

use self::socket::{Limits, TcpTransport};
use crate::support::{DriverKind, Host, Options, TIMEOUT, until, wait, wait_change};
use crate::transport::{has, join_all, put, start_on};

const SHORT_TIMEOUT: Duration = Duration::from_millis(50);
/// A timeout that is longer than any test waits, so that its expiry cannot make a test pass.
const LONG_TIMEOUT: Duration = Duration::from_secs(3_600);

fn host() -> Host {
    Host::start(runtime::Builder::new_current_thread())
}

fn transport(host: &Host, port: u16, limits: Limits) -> io::Result<Arc<dyn Socket>> {
    host.handle.block_on(async {
        let listener = tokio::net::TcpListener::bind(("127.0.0.1", port)).await?;
        Ok(TcpTransport::start(listener, limits)? as Arc<dyn Socket>)
    })
}

/// Starts a transport on a free port, and returns it with the runtime that it runs on.
fn start(limits: Limits) -> (Arc<dyn Socket>, Host) {
    let host = host();
    (transport(&host, 0, limits).expect("bound"), host)
}

fn no_timeouts() -> Limits {
    Limits { stall: LONG_TIMEOUT, idle: LONG_TIMEOUT, ..Limits::default() }
}

fn connect(socket: &dyn Socket, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(socket.local_addr().expect("an address")).expect("connected");
    stream.write_all(bytes).expect("written");
    stream
}

/// Waits until the other end closes the connection.
#[track_caller]
fn assert_closed(mut stream: TcpStream) {
    stream.set_read_timeout(Some(TIMEOUT)).expect("set");
    let end = stream.read_to_end(&mut Vec::new()).map_err(|error| error.kind());
    assert!(matches!(end, Ok(_) | Err(ErrorKind::ConnectionReset)), "{end:?}");
}

/// A listener that never reads.
fn silent_peer() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bound");
    let addr = listener.local_addr().expect("an address");
    (listener, addr)
}

const GREETING: &[u8] = b"\0\x15bruit-tcp/1 0.0.0.0:7";

#[test]
fn a_cluster_works_over_tcp() {
    let host = host();
    let start = |kind, name, socket| start_on(kind, name, socket, Options::default());
    let nodes = [(DriverKind::Udp, "a"), (DriverKind::TokioOne, "b"), (DriverKind::TokioMany, "c")]
        .map(|(kind, name)| start(kind, name, transport(&host, 0, Limits::default()).expect("bound")));
    join_all(&nodes);
    let [mut a, mut b, mut c] = nodes;

    let large: Vec<u8> = (0..=250).cycle().take(64 * 1_024).collect();
    a.broadcast("large", large.clone()).expect("accepted");
    for node in [&mut a, &mut b, &mut c] {
        wait(
            node,
            "the broadcast",
            |notice| matches!(notice, Notice::Delivered { payload, .. } if **payload == *large),
        );
    }

    put(&b, "colour", "red");
    until("the write replicates", || has(&a, "colour", "red") && has(&c, "colour", "red"));

    let id = c.id();
    let port = c.local_addr().port();
    c.stop();
    drop(c);
    wait_change(&mut a, id, MemberChange::Down);
    wait_change(&mut b, id, MemberChange::Down);

    put(&a, "colour", "blue");
    let c = start(
        DriverKind::Udp,
        "c",
        transport(&host, port, Limits::default()).expect("the port is free again"),
    );
    c.join([a.local_addr()]).expect("joins");
    until("the restarted member catches up", || has(&c, "colour", "blue"));
    until("all are members again", || [&a, &b, &c].iter().all(|node| node.status().members == 3));
}

#[test]
fn the_transport_reports_the_listening_address_of_a_sender() {
    let (socket, _host) = start(Limits { connections: 1, ..no_timeouts() });
    let _first = connect(&*socket, &[GREETING, b"\0\x02hi"].concat());
    let from = SocketAddr::from(([127, 0, 0, 1], 7));
    until("the frame arrives", || {
        socket.try_recv_from(&mut [0; 8]).is_ok_and(|received| received == (2, from))
    });
    assert_closed(connect(&*socket, b""));

    let first = silent_peer();
    let second = silent_peer();
    assert!(socket.try_send_to(b"x", first.1).is_ok());
    assert!(socket.try_send_to(b"x", second.1).is_err());
    drop(first.0.accept().expect("connected"));
    until("a closed connection frees its slot", || socket.try_send_to(b"x", second.1).is_ok());
}

#[test]
fn bad_greeting_or_oversized_frame_closes_connection() {
    let (socket, _host) = start(no_timeouts());
    assert_closed(connect(&*socket, b"\0\x05hello"));
    assert_closed(connect(&*socket, &[GREETING, &4_097_u16.to_be_bytes()].concat()));
    assert!(socket.try_send_to(&[0; 4_097], socket.local_addr().expect("an address")).is_err());
}

#[test]
fn stalled_and_idle_connections_are_closed() {
    let (socket, _host) = start(Limits { stall: SHORT_TIMEOUT, ..no_timeouts() });
    assert_closed(connect(&*socket, b""));
    assert_closed(connect(&*socket, &[GREETING, b"\0\x02h"].concat()));

    let (socket, _host) = start(Limits { stall: SHORT_TIMEOUT, idle: SHORT_TIMEOUT, ..no_timeouts() });
    assert_closed(connect(&*socket, GREETING));

    let (socket, _host) = start(Limits { idle: SHORT_TIMEOUT, ..no_timeouts() });
    let (peer, addr) = silent_peer();
    socket.try_send_to(b"x", addr).expect("queued");
    assert_closed(peer.accept().expect("connected").0);
}

#[test]
fn the_transport_reconnects_to_a_stalled_peer() {
    let (socket, _host) =
        start(Limits { queue: 4, frame_bytes: 60_000, stall: SHORT_TIMEOUT, ..no_timeouts() });
    let (peer, addr) = silent_peer();
    peer.set_nonblocking(true).expect("set");

    let started = Instant::now();
    let mut connections = Vec::new();
    let mut dropped = 0;
    while connections.len() < 2 || dropped == 0 {
        assert!(started.elapsed() < TIMEOUT, "{} connections, {dropped} dropped", connections.len());
        if let Err(error) = socket.try_send_to(&vec![0; 60_000], addr) {
            assert_eq!(error.kind(), ErrorKind::WouldBlock);
            dropped += 1;
            std::thread::yield_now();
        }
        connections.extend(peer.accept());
    }
}
