//! Sends a datagram whole or not at all, so that the node can probe the MTU of a path (rule J12).
//!
//! The option belongs to the socket. It is set only while it is needed, because datagrams up to the setting `mtu` may
//! rely on fragmentation.

use std::io;
use std::net::{SocketAddr, UdpSocket};

/// Whether this platform can forbid fragmentation.
pub(crate) const IS_SUPPORTED: bool = cfg!(target_os = "linux");

/// Calls `send` while the socket does not fragment datagrams to `to`. Only one thread may do so at a time.
#[cfg(target_os = "linux")]
pub(crate) fn with<R>(socket: &UdpSocket, to: SocketAddr, send: impl FnOnce() -> R) -> io::Result<R> {
    use rustix::net::sockopt::{
        Ipv4PathMtuDiscovery as V4, Ipv6PathMtuDiscovery as V6, set_ip_mtu_discover, set_ipv6_mtu_discover,
    };

    // A dual-stack socket uses the option of IPv4 for that family. Only its default can differ from `WANT`.
    let set = |v4, v6| {
        if to.is_ipv4() { set_ip_mtu_discover(socket, v4) } else { set_ipv6_mtu_discover(socket, v6) }
    };
    let before = if to.is_ipv4() { rustix::net::sockopt::ip_mtu_discover(socket)? } else { V4::WANT };

    set(V4::DO, V6::DO)?;
    let result = send();
    set(before, V6::WANT)?;
    Ok(result)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn with<R>(_: &UdpSocket, _: SocketAddr, _: impl FnOnce() -> R) -> io::Result<R> {
    Err(io::ErrorKind::Unsupported.into())
}
