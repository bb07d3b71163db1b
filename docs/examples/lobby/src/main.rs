use std::sync::{Arc, atomic::AtomicBool, atomic::Ordering};

use bruit::{Builder, errors::StopReason, host::Port};
use mio::{Events, Interest, Poll, Token, Waker, net::UdpSocket};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init();
    let stop = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register(signal_hook::consts::SIGTERM, stop.clone())?;
    signal_hook::flag::register(signal_hook::consts::SIGINT, stop.clone())?;
    let builder = Builder::from_env()?;
    let clients = std::env::args().nth(1).ok_or("usage: lobby CLIENT_ADDR")?.parse()?;

    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(4);
    let mut sockets = [UdpSocket::bind(builder.bind_addr()?)?, UdpSocket::bind(clients)?]; // ports 0 and 1
    for socket in &mut sockets {
        poll.registry().register(socket, Token(0), Interest::READABLE)?;
    }
    let waker = Waker::new(poll.registry(), Token(1))?;
    let app = lobby::Lobby::default();
    let mut host = builder.host(app, sockets[0].local_addr()?, move || drop(waker.wake()))?;

    loop {
        drop(poll.poll(&mut events, host.poll_timeout())); // a signal may interrupt the sleep
        for (port, socket) in (0..).zip(&sockets) {
            host.receive(Port(port), |buffer| socket.recv_from(buffer))?;
        }
        if stop.load(Ordering::Relaxed) {
            host.shutdown();
        }
        host.handle_timeout();
        while let Some(transmit) = host.poll_transmit() {
            host.report_send(sockets[usize::from(transmit.port.0)].send_to(&transmit.bytes, transmit.to));
        }
        if let Some(reason) = host.stop_reason() {
            return if reason == StopReason::Requested { Ok(()) } else { Err(reason.into()) };
        }
    }
}
