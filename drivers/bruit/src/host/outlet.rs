//! The way from the node and its threads to the event loop: outgoing datagrams, and the wake-up.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fmt, io};

use bruit_core::app::{BRUIT_PORT, Port};

use crate::driver::Driver;
use crate::handle::shared::WakeUp;
use crate::platform::runtime::{Socket, Waiting};

/// The maximum number of queued datagrams. Further ones are dropped, as by a full socket buffer.
const TRANSMITS_MAX: usize = APP_TRANSMITS_MAX + 4_096;
/// The application's datagrams are dropped earlier, so that probes and leases still have room.
pub(super) const APP_TRANSMITS_MAX: usize = 16_384;

/// A datagram that the event loop must send.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transmit {
    /// The socket to send from: [`BRUIT_PORT`] for the node, or the port that the application has chosen.
    pub port: Port,
    /// The destination.
    pub to: SocketAddr,
    /// The datagram.
    pub bytes: Vec<u8>,
}

pub(super) struct Outlet {
    local: SocketAddr,
    transmits: Mutex<VecDeque<Transmit>>,
    /// Whether the loop may be asleep. A running loop needs no wake-up, because it looks for work before it sleeps.
    is_asleep: AtomicBool,
    waker: Box<dyn Fn() + Send + Sync>,
}

impl Outlet {
    pub(super) fn new(local: SocketAddr, waker: Box<dyn Fn() + Send + Sync>) -> Self {
        Self { local, transmits: Mutex::default(), is_asleep: AtomicBool::new(false), waker }
    }

    pub(super) fn transmits(&self) -> MutexGuard<'_, VecDeque<Transmit>> {
        self.transmits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn send(&self, port: Port, to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
        let mut transmits = self.transmits();
        if transmits.len() >= TRANSMITS_MAX {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        transmits.push_back(Transmit { port, to, bytes: bytes.to_vec() });
        drop(transmits);

        self.wake();
        Ok(())
    }

    pub(super) fn on_loop_sleeps(&self) {
        self.is_asleep.store(true, Ordering::SeqCst);
    }

    pub(super) fn on_loop_runs(&self) {
        self.is_asleep.store(false, Ordering::SeqCst);
    }

    pub(super) fn wake(&self) {
        if self.is_asleep.swap(false, Ordering::SeqCst) {
            (self.waker)();
        }
    }
}

impl fmt::Debug for Outlet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Outlet({})", self.local)
    }
}

impl WakeUp for Arc<Outlet> {
    fn wake_loop(&self) {
        self.wake();
    }

    /// Every notice is a status change, and the application receives it on the loop's thread.
    fn wake_callers(&self, _: &Driver) {
        self.wake();
    }
}

/// The node only sends through this socket. The loop passes incoming datagrams to the host.
impl Socket for Outlet {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.local)
    }

    fn try_send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        // Only Linux accepts a plain IPv4 destination on a dual-stack socket.
        let to = match to {
            SocketAddr::V4(v4) if self.local.is_ipv6() => (v4.ip().to_ipv6_mapped(), v4.port()).into(),
            SocketAddr::V4(_) | SocketAddr::V6(_) => to,
        };
        self.send(BRUIT_PORT, to, bytes).map(|()| bytes.len())
    }

    fn try_recv_from(&self, _: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        Err(io::ErrorKind::WouldBlock.into())
    }

    fn readable(&self) -> Waiting<'_, ()> {
        Box::pin(std::future::pending())
    }
}
