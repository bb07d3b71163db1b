//! Batches of equal-length datagrams, which Linux sends or receives in one system call (GSO and GRO). A large
//! message consists of dozens of datagrams. Other platforms use one call per datagram.

use std::borrow::Cow;
use std::net::SocketAddr;

#[cfg(target_os = "linux")]
pub(crate) use linux::{accept, receive};
#[cfg(target_os = "linux")]
pub(crate) use linux::{is_supported, send};
#[cfg(not(target_os = "linux"))]
pub(crate) use other::{accept, receive};
#[cfg(not(target_os = "linux"))]
pub(crate) use other::{is_supported, send};

/// The result of one receive call: a datagram, or a batch of datagrams from one sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Received {
    /// The number of bytes in the buffer.
    pub len: usize,
    /// The address of the sender.
    pub from: SocketAddr,
    /// The length of each datagram. The last one may be shorter.
    pub each: usize,
}

impl Received {
    /// Describes a single datagram.
    #[must_use]
    pub(crate) const fn one(len: usize, from: SocketAddr) -> Self {
        Self { len, from, each: len }
    }
}

/// The maximum number of datagrams in a batch.
const BATCH_DATAGRAMS_MAX: usize = 64;
/// The maximum size of a batch, which must fit in one IPv6 datagram.
const BATCH_BYTES_MAX: usize = 65_487;

/// Datagrams for one address. All have the same length, except that the last may be shorter.
#[derive(Debug)]
pub(crate) struct GsoBatch<'a> {
    pub(crate) to: SocketAddr,
    first: Cow<'a, [u8]>,
    others: Vec<Cow<'a, [u8]>>,
}

impl<'a> GsoBatch<'a> {
    pub(crate) const fn new(to: SocketAddr, first: Cow<'a, [u8]>) -> Self {
        Self { to, first, others: Vec::new() }
    }

    pub(crate) fn parts(&self) -> impl Iterator<Item = &[u8]> {
        core::iter::once(&self.first).chain(&self.others).map(|part| &**part)
    }

    /// Returns the length of each datagram except the last.
    pub(crate) fn segment_size(&self) -> usize {
        self.first.len()
    }

    pub(crate) const fn is_single(&self) -> bool {
        self.others.is_empty()
    }

    /// Returns whether this datagram can be appended to the batch.
    pub(crate) fn can_append(&self, to: SocketAddr, bytes: &[u8]) -> bool {
        let size = self.segment_size();
        let len = self.others.len() + 1;
        to == self.to
            && (1..=size).contains(&bytes.len())
            && self.others.last().is_none_or(|last| last.len() == size)
            && len < BATCH_DATAGRAMS_MAX
            && size * (len + 1) <= BATCH_BYTES_MAX
    }

    pub(crate) fn push(&mut self, bytes: Cow<'a, [u8]>) {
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

    /// A buffer for control messages, aligned for the `usize` with which `cmsghdr` starts.
    #[repr(align(8))]
    struct ControlBuffer([u8; 64]);

    /// Enables GRO on a socket, which must then be read with [`receive`].
    pub(crate) fn accept(socket: &impl AsFd) {
        // Kernels before 5.0 reject the option, and deliver datagrams individually.
        let _ = setsockopt(&socket.as_fd(), sockopt::UdpGroSegment, &true);
    }

    /// Receives a datagram or a batch. `_receive_one` is the fallback for platforms without GRO.
    ///
    /// # Errors
    /// The socket is empty ([`WouldBlock`](io::ErrorKind::WouldBlock)), or I/O fails.
    pub(crate) fn receive<S: AsFd>(
        socket: &S,
        buffer: &mut [u8],
        _receive_one: impl Fn(&S, &mut [u8]) -> io::Result<(usize, SocketAddr)>,
    ) -> io::Result<Received> {
        let mut control = ControlBuffer([0; 64]);
        let mut parts = [IoSliceMut::new(buffer)];
        let fd = socket.as_fd().as_raw_fd();
        let message = recvmsg::<SockaddrStorage>(fd, &mut parts, Some(&mut control.0), MsgFlags::empty())?;

        let segment_size = |part| {
            if let ControlMessageOwned::UdpGroSegments(each) = part {
                usize::try_from(each).ok()
            } else {
                None
            }
        };
        let each = message.cmsgs()?.find_map(segment_size);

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

    /// Returns whether the kernel supports generic segmentation offload (GSO), by testing the socket option.
    /// A send would not reveal this: Linux before 4.18 silently ignores the control message, and sends the
    /// batch as one datagram.
    pub(crate) fn is_supported(socket: &UdpSocket) -> bool {
        getsockopt(socket, sockopt::UdpGsoSegment).is_ok()
    }

    /// Sends a batch in one system call. On failure, nothing was sent.
    pub(crate) fn send(socket: &UdpSocket, to: SocketAddr, batch: &GsoBatch<'_>) -> io::Result<()> {
        let size = u16::try_from(batch.segment_size()).map_err(|_| io::ErrorKind::InvalidInput)?;
        let parts: Vec<IoSlice<'_>> = batch.parts().map(IoSlice::new).collect();
        let control = [ControlMessage::UdpGsoSegments(&size)];
        sendmsg(socket.as_raw_fd(), &parts, &control, MsgFlags::empty(), Some(&SockaddrStorage::from(to)))?;
        Ok(())
    }
}

#[cfg(not(target_os = "linux"))]
mod other {
    use std::io;
    use std::net::{SocketAddr, UdpSocket};

    use super::{GsoBatch, Received};

    pub(crate) const fn is_supported(_: &UdpSocket) -> bool {
        false
    }

    pub(crate) fn send(_: &UdpSocket, _: SocketAddr, _: &GsoBatch<'_>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Does nothing, because this platform has no GRO.
    pub(crate) const fn accept<S>(_: &S) {}

    /// Receives one datagram with `receive_one`.
    ///
    /// # Errors
    /// Returns the error of `receive_one`.
    pub(crate) fn receive<S>(
        socket: &S,
        buffer: &mut [u8],
        receive_one: impl Fn(&S, &mut [u8]) -> io::Result<(usize, SocketAddr)>,
    ) -> io::Result<Received> {
        receive_one(socket, buffer).map(|(len, from)| Received::one(len, from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_accepts_only_datagrams_that_can_be_sent_together() {
        let [to, other] =
            ["10.0.0.1:7", "10.0.0.2:7"].map(|addr| addr.parse::<SocketAddr>().expect("an address"));
        let mut batch = GsoBatch::new(to, vec![0; 1_400].into());
        assert!(batch.can_append(to, &[0; 1_400]) && batch.can_append(to, &[0; 9]));
        assert!(
            !batch.can_append(other, &[0; 1_400])
                && !batch.can_append(to, &[0; 1_401])
                && !batch.can_append(to, &[])
        );

        while batch.can_append(to, &[0; 1_400]) {
            batch.push(vec![0; 1_400].into());
        }
        assert_eq!(batch.parts().count(), 46);

        let mut batch = GsoBatch::new(to, vec![0; 9].into());
        batch.push(vec![0; 8].into());
        assert!(!batch.can_append(to, &[0; 8]), "a short datagram ends the batch");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn batch_preserves_datagram_boundaries_over_loopback() {
        use std::net::UdpSocket;

        let [sender, receiver] = [0; 2].map(|_| UdpSocket::bind("127.0.0.1:0").expect("bound"));
        accept(&receiver);

        let mut batch = GsoBatch::new(receiver.local_addr().expect("a local address"), vec![1; 1_000].into());
        batch.push(vec![2; 1_000].into());
        batch.push(vec![3; 7].into());
        send(&sender, batch.to, &batch).expect("loopback supports GSO");

        let mut buffer = vec![0; 1 << 16];
        let mut lens = Vec::new();
        while lens.iter().sum::<usize>() < 2_007 {
            let received = receive(&receiver, &mut buffer, |_, _| unreachable!("Linux needs no fallback"))
                .expect("a datagram");
            assert_eq!(received.from, sender.local_addr().expect("a local address"));
            lens.extend(buffer[..received.len].chunks(received.each).map(<[u8]>::len));
        }
        assert_eq!(lens, [1_000, 1_000, 7]);
    }
}
