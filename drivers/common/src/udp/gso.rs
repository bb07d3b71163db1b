//! Batches of equal-length datagrams, which Linux sends or receives in one system call (GSO and GRO). A large
//! message consists of dozens of datagrams. Other platforms use one call per datagram.

use std::borrow::Cow;
use std::net::SocketAddr;

#[cfg(target_os = "linux")]
pub use linux::{accept, receive};
#[cfg(target_os = "linux")]
pub(super) use linux::{is_supported, send};
#[cfg(not(target_os = "linux"))]
pub use other::{accept, receive};
#[cfg(not(target_os = "linux"))]
pub(super) use other::{is_supported, send};

/// What one call has received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Received {
    /// The bytes in the buffer.
    pub len: usize,
    /// The address of the sender.
    pub from: SocketAddr,
    /// The length of each datagram. The last one may be shorter.
    pub each: usize,
}

impl Received {
    /// One datagram.
    #[must_use]
    pub const fn one(len: usize, from: SocketAddr) -> Self {
        Self { len, from, each: len }
    }
}

/// The most datagrams of a run.
const RUN_MAX: usize = 64;
/// The most bytes of a run: what a datagram of IPv6 has room for.
const RUN_BYTES_MAX: usize = 65_487;

/// Datagrams for one address. All have the same length, except that the last may be shorter.
#[derive(Debug)]
pub(crate) struct GsoBatch<'a> {
    pub(super) to: SocketAddr,
    first: Cow<'a, [u8]>,
    others: Vec<Cow<'a, [u8]>>,
}

impl<'a> GsoBatch<'a> {
    pub(super) const fn new(to: SocketAddr, first: Cow<'a, [u8]>) -> Self {
        Self { to, first, others: Vec::new() }
    }

    pub(super) fn parts(&self) -> impl Iterator<Item = &[u8]> {
        core::iter::once(&self.first).chain(&self.others).map(|part| &**part)
    }

    /// The length of each datagram but the last.
    pub(super) fn each(&self) -> usize {
        self.first.len()
    }

    pub(super) const fn is_one(&self) -> bool {
        self.others.is_empty()
    }

    /// Whether a datagram may follow.
    pub(super) fn takes(&self, to: SocketAddr, bytes: &[u8]) -> bool {
        let (each, len) = (self.each(), self.others.len() + 1);
        to == self.to
            && (1..=each).contains(&bytes.len())
            && self.others.last().is_none_or(|last| last.len() == each)
            && len < RUN_MAX
            && each * (len + 1) <= RUN_BYTES_MAX
    }

    pub(super) fn push(&mut self, bytes: Cow<'a, [u8]>) {
        self.others.push(bytes);
    }
}

#[cfg(target_os = "linux")]
mod linux {
    use std::io::{self, IoSlice, IoSliceMut};
    use std::net::{SocketAddr, SocketAddrV6, UdpSocket};
    use std::os::fd::{AsFd, AsRawFd as _};

    use nix::sys::socket::{
        ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, getsockopt, recvmsg, sendmsg,
        setsockopt, sockopt,
    };

    use super::{GsoBatch, Received};

    /// Room for what the kernel says beside a datagram, which begins with a `usize`.
    #[repr(align(8))]
    struct Control([u8; 64]);

    /// Lets a socket receive runs. [`receive`] must read it from then on.
    pub fn accept(socket: &impl AsFd) {
        // A kernel before 5.0 does not know the option, and receives each datagram alone.
        let _ = setsockopt(&socket.as_fd(), sockopt::UdpGroSegment, &true);
    }

    /// Receives what waits first: a datagram, or a run of them. `_alone` receives one where there are no runs.
    ///
    /// # Errors
    /// Nothing waits ([`WouldBlock`](io::ErrorKind::WouldBlock)), or the operating system reports an error.
    pub fn receive<S: AsFd>(
        socket: &S,
        buffer: &mut [u8],
        _alone: impl Fn(&S, &mut [u8]) -> io::Result<(usize, SocketAddr)>,
    ) -> io::Result<Received> {
        let (mut control, mut parts) = (Control([0; 64]), [IoSliceMut::new(buffer)]);
        let fd = socket.as_fd().as_raw_fd();
        let message = recvmsg::<SockaddrStorage>(fd, &mut parts, Some(&mut control.0), MsgFlags::empty())?;
        let length = |part| {
            if let ControlMessageOwned::UdpGroSegments(each) = part {
                usize::try_from(each).ok()
            } else {
                None
            }
        };
        let each = message.cmsgs()?.find_map(length);
        let from = message.address.as_ref().and_then(address);
        let from = from
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "a datagram has no source address"))?;
        Ok(Received {
            len: message.bytes,
            from,
            each: each.filter(|each| *each > 0).unwrap_or(message.bytes),
        })
    }

    fn address(from: &SockaddrStorage) -> Option<SocketAddr> {
        let v4 = from.as_sockaddr_in().map(|v4| SocketAddr::from((v4.ip(), v4.port())));
        let v6 = |v6: &nix::sys::socket::SockaddrIn6| {
            SocketAddr::V6(SocketAddrV6::new(v6.ip(), v6.port(), v6.flowinfo(), v6.scope_id()))
        };
        v4.or_else(|| from.as_sockaddr_in6().map(v6))
    }

    /// Returns whether the kernel supports GSO. Linux before 4.18 ignores the control message without an error
    /// and sends a batch as one datagram, but it rejects the socket option.
    pub(in crate::udp) fn is_supported(socket: &UdpSocket) -> bool {
        getsockopt(socket, sockopt::UdpGsoSegment).is_ok()
    }

    /// Sends a run in one call. If that fails, nothing was sent.
    pub(in crate::udp) fn send(socket: &UdpSocket, to: SocketAddr, run: &GsoBatch<'_>) -> io::Result<()> {
        let each = u16::try_from(run.each()).map_err(|_| io::ErrorKind::InvalidInput)?;
        let parts: Vec<IoSlice<'_>> = run.parts().map(IoSlice::new).collect();
        let control = [ControlMessage::UdpGsoSegments(&each)];
        sendmsg(socket.as_raw_fd(), &parts, &control, MsgFlags::empty(), Some(&SockaddrStorage::from(to)))?;
        Ok(())
    }
}

#[cfg(not(target_os = "linux"))]
mod other {
    use std::io;
    use std::net::{SocketAddr, UdpSocket};

    use super::{GsoBatch, Received};

    pub(in crate::udp) const fn is_supported(_: &UdpSocket) -> bool {
        false
    }

    pub(in crate::udp) fn send(_: &UdpSocket, _: SocketAddr, _: &GsoBatch<'_>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Lets a socket receive runs, where there are any.
    pub const fn accept<S>(_: &S) {}

    /// Receives what waits first, by `alone`.
    ///
    /// # Errors
    /// Those of `alone`.
    pub fn receive<S>(
        socket: &S,
        buffer: &mut [u8],
        alone: impl Fn(&S, &mut [u8]) -> io::Result<(usize, SocketAddr)>,
    ) -> io::Result<Received> {
        alone(socket, buffer).map(|(len, from)| Received::one(len, from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_ends_with_a_shorter_datagram_another_receiver_or_its_most_bytes() {
        let [to, other] =
            ["10.0.0.1:7", "10.0.0.2:7"].map(|addr| addr.parse::<SocketAddr>().expect("an address"));
        let mut run = GsoBatch::new(to, vec![0; 1_400].into());
        assert!(run.takes(to, &[0; 1_400]) && run.takes(to, &[0; 9]));
        assert!(!run.takes(other, &[0; 1_400]) && !run.takes(to, &[0; 1_401]) && !run.takes(to, &[]));
        while run.takes(to, &[0; 1_400]) {
            run.push(vec![0; 1_400].into());
        }
        assert_eq!(run.parts().count(), 46);
        let mut run = GsoBatch::new(to, vec![0; 9].into());
        run.push(vec![0; 8].into());
        assert!(!run.takes(to, &[0; 8]), "only the last one is shorter");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_run_is_one_call_for_the_sender_and_for_the_receiver() {
        use std::net::UdpSocket;

        let [sender, receiver] = [0; 2].map(|_| UdpSocket::bind("127.0.0.1:0").expect("bound"));
        accept(&receiver);
        let mut run = GsoBatch::new(receiver.local_addr().expect("it is bound"), vec![1; 1_000].into());
        run.push(vec![2; 1_000].into());
        run.push(vec![3; 7].into());
        send(&sender, run.to, &run).expect("loopback takes runs");
        let (mut buffer, mut lens) = (vec![0; 1 << 16], Vec::new());
        while lens.iter().sum::<usize>() < 2_007 {
            let received =
                receive(&receiver, &mut buffer, |_, _| unreachable!("Linux has runs")).expect("one waits");
            assert_eq!(received.from, sender.local_addr().expect("it is bound"));
            lens.extend(buffer[..received.len].chunks(received.each).map(<[u8]>::len));
        }
        assert_eq!(lens, [1_000, 1_000, 7]);
    }
}
