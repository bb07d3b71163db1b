//! An in-memory network, for tests of applications that use real handles.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::{fmt, io};

use bruit_core::limits::MTU_MAX;

use crate::platform::runtime::{Socket, Waiting};

/// The maximum number of datagrams in one socket's receive queue.
const QUEUE_MAX: usize = 4_096;
/// The maximum number of bytes in one socket's receive queue. It equals the buffer size that the drivers
/// request for a UDP socket.
const QUEUE_BYTES_MAX: usize = 1 << 20;

/// An in-memory network that can be partitioned, for tests that run several members in one process.
///
/// Pass one of its sockets to each `Builder::socket`. Members of both drivers can share a network, and clones
/// refer to the same network. Nothing reaches the operating system's network, so tests need no free ports.
///
/// Members still use the real clock and real threads or tasks, so runs are not deterministic. For virtual
/// time and reproducible runs, use `bruit-test`.
///
/// Datagrams arrive immediately and in order. A socket queues up to 4,096 datagrams and 1 MiB. Further
/// datagrams are dropped, and the sender counts them in `DriverStats::send_errors`. Datagrams to an unbound
/// address or across a partition are lost without an error, as with UDP.
///
/// ```
/// # use bruit::transport::MemoryNetwork;
/// let network = MemoryNetwork::new();
/// let (a, b) = (network.socket(), network.socket());
///
/// network.partition([a.local_addr()?]);
/// a.try_send_to(b"lost", b.local_addr()?)?;
/// network.heal();
/// a.try_send_to(b"hello", b.local_addr()?)?;
///
/// assert_eq!(b.try_recv_from(&mut [0; 16])?, (5, a.local_addr()?));
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone, Default)]
#[doc(alias = "mock", alias = "ChannelTransport")]
pub struct MemoryNetwork(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    inboxes: BTreeMap<SocketAddr, Inbox>,
    /// Maps each address to its side of the partition. An address without an entry is on the default side.
    sides: BTreeMap<SocketAddr, u64>,
    last_side: u64,
    last_host: u32,
}

#[derive(Default)]
struct Inbox {
    datagrams: VecDeque<(SocketAddr, Vec<u8>)>,
    bytes: usize,
    reader: Option<Waker>,
}

impl MemoryNetwork {
    /// Creates a network without sockets or partitions.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a socket with a new address: `10.0.0.1:7000`, then `10.0.0.2:7000`, and so on.
    #[must_use]
    pub fn socket(&self) -> Arc<dyn Socket> {
        loop {
            let mut state = self.lock();
            state.last_host = state.last_host.wrapping_add(1);
            let ip = Ipv4Addr::from_bits(10 << 24 | state.last_host & 0xff_ffff);
            drop(state);
            if let Ok(socket) = self.bind((ip, 7_000).into()) {
                return socket;
            }
        }
    }

    /// Creates a socket with this address, for example to restart a member at its former address.
    ///
    /// An address is free again once its socket is dropped: stop the member, and drop all its handles.
    ///
    /// # Errors
    ///
    /// Fails if the address is in use, is a wildcard or multicast address, or has port 0.
    pub fn bind(&self, addr: SocketAddr) -> io::Result<Arc<dyn Socket>> {
        if addr.ip().is_unspecified() || addr.ip().is_multicast() || addr.port() == 0 {
            let text = format!("cannot bind {addr} in memory: use one host's IP address and a non-zero port");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }

        match self.lock().inboxes.entry(addr) {
            Entry::Vacant(entry) => _ = entry.insert(Inbox::default()),
            Entry::Occupied(_) => {
                let text = format!("cannot bind {addr} in memory: the address is in use");
                return Err(io::Error::new(io::ErrorKind::AddrInUse, text));
            }
        }
        Ok(Arc::new(MemorySocket { network: self.clone(), addr }))
    }

    /// Partitions these addresses from all others, in both directions. They can still reach each other.
    ///
    /// Each call creates a further side. An address stays on its side until [`heal`](Self::heal) or a later
    /// call that names it, even if its member restarts. Datagrams that are already queued still arrive.
    pub fn partition(&self, side: impl IntoIterator<Item = SocketAddr>) {
        // Collect the addresses before locking the network. The iterator may call a member's handle, which
        // could deadlock under that lock.
        let side: Vec<_> = side.into_iter().collect();
        let mut state = self.lock();
        state.last_side += 1;
        let number = state.last_side;
        state.sides.extend(side.into_iter().map(|addr| (addr, number)));
    }

    /// Heals all partitions.
    pub fn heal(&self) {
        self.lock().sides.clear();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for MemoryNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.lock();
        f.debug_struct("MemoryNetwork")
            .field("sockets", &state.inboxes.keys())
            .field("sides", &state.sides)
            .finish()
    }
}

#[derive(Debug)]
struct MemorySocket {
    network: MemoryNetwork,
    addr: SocketAddr,
}

impl MemorySocket {
    fn with_inbox<R>(&self, with: impl FnOnce(&mut Inbox) -> R) -> R {
        with(
            self.network
                .lock()
                .inboxes
                .get_mut(&self.addr)
                .expect("only dropping a socket removes its inbox"),
        )
    }
}

impl Socket for MemorySocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.addr)
    }

    fn try_send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        if bytes.len() > usize::from(MTU_MAX) {
            let text = format!("the datagram has {} bytes; the limit is {MTU_MAX}", bytes.len());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }

        let mut state = self.network.lock();
        let is_connected = state.sides.get(&self.addr) == state.sides.get(&to);
        let inbox = match state.inboxes.get_mut(&to) {
            Some(inbox) if is_connected => inbox,
            _ => return Ok(bytes.len()),
        };
        if inbox.datagrams.len() == QUEUE_MAX || inbox.bytes + bytes.len() > QUEUE_BYTES_MAX {
            return Err(io::ErrorKind::WouldBlock.into());
        }

        inbox.bytes += bytes.len();
        inbox.datagrams.push_back((self.addr, bytes.to_vec()));

        let reader = inbox.reader.take();
        drop(state);
        if let Some(reader) = reader {
            reader.wake();
        }
        Ok(bytes.len())
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.with_inbox(|inbox| {
            let (from, bytes) = inbox.datagrams.pop_front().ok_or(io::ErrorKind::WouldBlock)?;
            inbox.bytes -= bytes.len();
            let len = bytes.len().min(buffer.len());
            buffer[..len].copy_from_slice(&bytes[..len]);
            Ok((len, from))
        })
    }

    fn readable(&self) -> Waiting<'_, ()> {
        Box::pin(poll_fn(|cx| {
            self.with_inbox(|inbox| {
                if !inbox.datagrams.is_empty() {
                    return Poll::Ready(Ok(()));
                }
                inbox.reader = Some(cx.waker().clone());
                Poll::Pending
            })
        }))
    }
}

impl Drop for MemorySocket {
    fn drop(&mut self) {
        let inbox = self.network.lock().inboxes.remove(&self.addr);
        // Dropping the waker can run foreign code, so the network must be unlocked first.
        drop(inbox);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(socket: &Arc<dyn Socket>) -> SocketAddr {
        socket.local_addr().expect("an address")
    }

    fn reaches(from: &Arc<dyn Socket>, to: &Arc<dyn Socket>) -> bool {
        from.try_send_to(b"x", addr(to)).expect("packet loss is not an error");
        to.try_recv_from(&mut [0; 1]).is_ok()
    }

    #[test]
    fn partitioned_sockets_cannot_communicate_until_the_network_heals() {
        let network = MemoryNetwork::new();
        let sockets = [(); 5].map(|()| network.socket());
        network.partition(sockets[..2].iter().map(addr));
        network.partition([addr(&sockets[2])]);

        let sides = [1, 1, 2, 0, 0];
        for (from, to) in (0..5).flat_map(|from| (0..5).map(move |to| (from, to))) {
            assert_eq!(reaches(&sockets[from], &sockets[to]), sides[from] == sides[to], "{from} to {to}");
        }

        network.heal();
        assert!(sockets.iter().all(|to| reaches(&sockets[0], to)));
    }

    #[test]
    fn a_full_receive_queue_rejects_datagrams() {
        for (len, capacity) in [(0, QUEUE_MAX), (1 << 15, QUEUE_BYTES_MAX >> 15)] {
            let socket = MemoryNetwork::new().socket();
            let send = || socket.try_send_to(&vec![0; len], addr(&socket)).map_err(|error| error.kind());
            assert!((0..capacity).all(|_| send() == Ok(len)));
            assert_eq!(send(), Err(io::ErrorKind::WouldBlock));
            socket.try_recv_from(&mut [0; 8]).expect("a queued datagram");
            assert_eq!(send(), Ok(len));
        }
    }

    #[test]
    fn oversized_datagram_is_rejected() {
        let socket = MemoryNetwork::new().socket();
        assert!(socket.try_send_to(&vec![0; usize::from(MTU_MAX)], addr(&socket)).is_ok());
        assert!(socket.try_send_to(&vec![0; usize::from(MTU_MAX) + 1], addr(&socket)).is_err());
    }

    #[test]
    fn address_is_in_use_until_its_socket_is_dropped() {
        let network = MemoryNetwork::new();
        let bind = |addr: &str| network.bind(addr.parse().expect("an address")).map_err(|error| error.kind());
        let first = bind("10.0.0.1:7000").expect("free");
        assert_eq!(bind("10.0.0.1:7000").err(), Some(io::ErrorKind::AddrInUse));
        assert_eq!(addr(&network.socket()).to_string(), "10.0.0.2:7000");

        drop(first);
        assert!(bind("10.0.0.1:7000").is_ok());

        for unusable in ["0.0.0.0:7000", "10.0.0.1:0", "239.0.0.1:7000"] {
            assert_eq!(bind(unusable).err(), Some(io::ErrorKind::InvalidInput));
        }
    }
}
