//! The state that the node's threads share with the thread of the transport.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use super::status::Status;
use super::stream::Certificates;
use crate::options::Transport;

/// The bytes that can wait in each direction between the node and the thread.
const MAILBOX_BYTES: usize = 8 << 20;
/// The memory that a queued datagram takes besides its bytes.
const DATAGRAM_OVERHEAD_BYTES: usize = 64;

pub(super) struct Hub {
    pub(super) transport: Transport,
    pub(super) certificates: Option<Arc<dyn Certificates>>,
    pub(super) local: SocketAddr,
    pub(super) advertised: Option<SocketAddr>,
    /// The number in this process's greetings.
    pub(super) process: u64,
    /// The longest TCP segment.
    pub(super) segment_bytes: u32,
    pub(super) limits: Limits,
    pub(super) outbox: Mutex<Mailbox>,
    pub(super) inbox: Mutex<Inbox>,
    pub(super) waker: mio::Waker,
    pub(super) status: Mutex<Status>,
    /// Whether a dial has found the bound address missing, and the node has not been told yet.
    pub(super) has_lost_address: AtomicBool,
    pub(super) is_closed: AtomicBool,
}

/// Locks a mutex, even if it is poisoned. A panic of the thread stops the node anyway.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// The connections in each direction.
    pub(super) connections: usize,
    /// The incoming connections that have not greeted yet.
    pub(super) strangers: usize,
}

impl Limits {
    /// Leaves three eighths of the process's descriptors free, so that the member can still write its state.
    pub(super) fn of_process() -> Self {
        #[cfg(unix)]
        let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
        #[cfg(not(unix))]
        let limit: Option<u64> = None;

        let descriptors = limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
        Self { connections: (descriptors / 4).clamp(1, 1_024), strangers: (descriptors / 8).clamp(1, 128) }
    }
}

#[derive(Default)]
pub(super) struct Inbox {
    pub(super) queue: Mailbox,
    pub(super) reader: Option<Waker>,
    /// Whether the thread has ended although the transport was not closed.
    pub(super) has_failed: bool,
}

pub(super) type Mailbox = Queue<MAILBOX_BYTES>;

/// Datagrams with their senders or receivers, in at most `BYTES_MAX` bytes.
#[derive(Default)]
pub(super) struct Queue<const BYTES_MAX: usize> {
    datagrams: VecDeque<(SocketAddr, Vec<u8>)>,
    bytes: usize,
}

impl<const BYTES_MAX: usize> Queue<BYTES_MAX> {
    pub(super) fn is_empty(&self) -> bool {
        self.datagrams.is_empty()
    }

    pub(super) const fn has_room(&self, len: usize) -> bool {
        self.bytes + len + DATAGRAM_OVERHEAD_BYTES <= BYTES_MAX
    }

    /// Adds a datagram if it fits, and returns whether it does.
    pub(super) fn push(&mut self, addr: SocketAddr, bytes: Vec<u8>) -> bool {
        let fits = self.has_room(bytes.len());
        if fits {
            self.bytes += bytes.len() + DATAGRAM_OVERHEAD_BYTES;
            self.datagrams.push_back((addr, bytes));
        }
        fits
    }

    pub(super) fn pop(&mut self) -> Option<(SocketAddr, Vec<u8>)> {
        self.datagrams.pop_front().inspect(|(_, bytes)| self.bytes -= bytes.len() + DATAGRAM_OVERHEAD_BYTES)
    }
}
