//! The same payloads in a bare loop of system calls, which loses what the receivers are too slow for.

use std::error::Error;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::Options;
use crate::process::{Meter, answer, asked};

/// The payload of a datagram of a long message.
const PIECE: usize = 1_040;

pub(crate) fn run(options: &Options) -> Result<(), Box<dyn Error>> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    asked()?;
    answer(socket.local_addr()?);
    let line = asked()?;
    if line == "begin" { receive(socket, options) } else { send(&socket, options, &line) }
}

fn receive(socket: UdpSocket, options: &Options) -> Result<(), Box<dyn Error>> {
    let meter = Meter::start()?;
    let bytes = Arc::new(AtomicU64::new(0));
    let count = Arc::clone(&bytes);
    thread::spawn(move || {
        let mut buffer = [0; PIECE];
        while let Ok(len) = socket.recv(&mut buffer) {
            count.fetch_add(len as u64, Ordering::Relaxed);
        }
    });
    answer("");
    asked()?;
    thread::sleep(Duration::from_millis(100));
    answer(meter.read(bytes.load(Ordering::Relaxed) / u64::from(options.bytes))?);
    asked().map(drop).map_err(Into::into)
}

fn send(socket: &UdpSocket, options: &Options, others: &str) -> Result<(), Box<dyn Error>> {
    let others: Vec<SocketAddr> = others.split(' ').map(str::parse).collect::<Result<_, _>>()?;
    answer("");
    asked()?;
    let (payload, mut messages) = (vec![0; options.bytes as usize], 0_u64);
    let meter = Meter::start()?;
    let end = Instant::now() + Duration::from_secs_f64(options.seconds);
    while Instant::now() < end {
        for other in &others {
            for piece in payload.chunks(PIECE) {
                socket.send_to(piece, other)?;
            }
        }
        messages += 1;
    }
    answer(meter.read(messages)?);
    asked()?;
    answer(meter.read(messages)?);
    asked().map(drop).map_err(Into::into)
}
