//! Creates the listener and the outgoing sockets.

use std::io;
use std::net::{SocketAddr, TcpListener};

use socket2::{Domain, Socket, Type};

/// The connections that the kernel may hold until the thread accepts them.
const BACKLOG: i32 = 1_024;
/// The header of TCP is this much longer than that of UDP. The kernel subtracts its options itself.
const HEADER_EXCESS_BYTES: u32 = 12;
/// This segment fits an IP packet of 1,280 bytes, which practically every path carries.
const SAFE_SEGMENT_BYTES: u32 = 1_220;
/// A higher `mtu` shows that the operator knows the path.
const ETHERNET_MTU: u16 = 1_500;

/// Returns the longest TCP segment. A path that drops long packets silently costs UDP only its longest datagrams,
/// but would stall a whole connection.
pub(super) fn segment_bytes(mtu: u16) -> u32 {
    let like_udp = u32::from(mtu).saturating_sub(HEADER_EXCESS_BYTES);
    if mtu > ETHERNET_MTU { like_udp } else { like_udp.min(SAFE_SEGMENT_BYTES) }
}

fn create(addr: SocketAddr, segment_bytes: u32) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, None)?;
    socket.set_nonblocking(true)?;

    // Linux refuses a limit above 32,767 bytes, which only the loopback interface exceeds.
    #[cfg(unix)]
    let _ = socket.set_tcp_mss(segment_bytes);
    #[cfg(not(unix))]
    let _ = segment_bytes;
    Ok(socket)
}

pub(super) fn listen(addr: SocketAddr, segment_bytes: u32) -> io::Result<TcpListener> {
    let socket = create(addr, segment_bytes)?;
    if addr.is_ipv6() {
        socket.set_only_v6(false)?;
    }

    // The closed connections of an earlier process would block the port. On Windows they do not, and the
    // option would permit a second listener.
    socket.set_reuse_address(cfg!(unix))?;
    socket.bind(&addr.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Starts to connect from the address of the listener `local`, which a firewall may require.
pub(super) fn connect(
    mut local: SocketAddr,
    to: SocketAddr,
    segment_bytes: u32,
) -> io::Result<mio::net::TcpStream> {
    let socket = create(to, segment_bytes)?;

    // A member behind a sidecar listens on loopback, from which it could reach no other host.
    let is_behind_sidecar = local.ip().is_loopback() && !to.ip().is_loopback();
    if !local.ip().is_unspecified() && !is_behind_sidecar {
        local.set_port(0);
        socket.bind(&local.into())?;
    }

    match socket.connect(&to.into()) {
        Err(error) if !is_in_progress(&error) => Err(error),
        Ok(()) | Err(_) => Ok(mio::net::TcpStream::from_std(socket.into())),
    }
}

#[cfg(unix)]
fn is_in_progress(error: &io::Error) -> bool {
    rustix::io::Errno::from_io_error(error) == Some(rustix::io::Errno::INPROGRESS)
}

#[cfg(not(unix))]
fn is_in_progress(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn connection_leaves_from_the_bound_address_with_short_segments() -> io::Result<()> {
        let listener = listen(([127, 0, 0, 1], 0).into(), segment_bytes(1_400))?;
        listener.set_nonblocking(false)?;
        let _dialled = connect(([127, 0, 0, 2], 7).into(), listener.local_addr()?, segment_bytes(1_200))?;

        let (accepted, source) = listener.accept()?;
        assert_eq!(source.ip().to_string(), "127.0.0.2");
        assert!(socket2::SockRef::from(&accepted).tcp_mss()? <= 1_188);
        Ok(())
    }
}
