//! The constants with which a node learns its own address (rule A6).

use core::net::{IpAddr, Ipv4Addr, SocketAddr};

/// The placeholder for an address that is not known yet.
pub(super) const UNKNOWN_ADDR: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// The number of members that must observe the same address before it replaces a learned address. In a
/// smaller cluster, all other members must agree.
pub(super) const OBSERVERS_REQUIRED: usize = 3;
