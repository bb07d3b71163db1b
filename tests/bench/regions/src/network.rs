//! Delays and drops the packets between the members, which needs no `netem` in the kernel.
//!
//! Member n listens on 10.9.0.n, and the others reach it as 10.9.1.n. That subnet is routed to a TUN device,
//! whose packets return with the two subnets swapped. The swap leaves all checksums valid.

use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use crate::{MEMBERS, Result};

const DEVICE: &str = "regions";
/// The positions of the third byte of the source and of the destination in an IPv4 header.
const SUBNET_BYTES: (usize, usize) = (14, 18);

pub(crate) static LOSS_PER_THOUSAND: AtomicU32 = AtomicU32::new(0);
pub(crate) static ROUND_TRIP_MILLIS: AtomicU32 = AtomicU32::new(80);

pub(crate) const fn local_address(member: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 9, 0, member)
}

pub(crate) fn remote_address(member: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 9, if is_loopback() { 0 } else { 1 }, member)
}

/// Returns whether the members reach each other directly.
pub(crate) fn is_loopback() -> bool {
    std::env::args().any(|argument| argument == "loopback")
}

fn ip(arguments: &str) -> Result<()> {
    let status = Command::new("ip").args(arguments.split(' ')).status()?;
    if status.success() { Ok(()) } else { Err(format!("`ip {arguments}` has failed").into()) }
}

/// Sets up the current network namespace, which must be a new one.
pub(crate) fn start() -> Result<()> {
    let device = Arc::new(tun::create(tun::Configuration::default().tun_name(DEVICE))?);
    ip("link set lo up")?;
    ip(&format!("link set {DEVICE} txqueuelen 10000 up"))?;
    for member in MEMBERS {
        ip(&format!("address add {} dev {DEVICE}", local_address(member)))?;
    }
    if is_loopback() {
        // The addresses exist only as long as the device does.
        std::mem::forget(device);
        return Ok(());
    }
    ip(&format!("route add {}/24 dev {DEVICE}", remote_address(0)))?;

    let (sender, receiver) = mpsc::channel();
    let reader = Arc::clone(&device);
    thread::spawn(move || {
        let mut buffer = [0; 1_500];
        while let Ok(len) = reader.recv(&mut buffer) {
            let is_ipv4 = buffer[0] >> 4 == 4;
            if is_ipv4 && fastrand::u32(..1_000) >= LOSS_PER_THOUSAND.load(Ordering::Relaxed) {
                buffer.swap(SUBNET_BYTES.0, SUBNET_BYTES.1);
                let delay = Duration::from_millis(ROUND_TRIP_MILLIS.load(Ordering::Relaxed).into()) / 2;
                sender.send((Instant::now() + delay, buffer[..len].to_vec())).expect("the writer runs");
            }
        }
    });

    thread::spawn(move || {
        for (due, packet) in receiver {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            device.send(&packet).expect("the device takes any packet");
        }
    });
    Ok(())
}
