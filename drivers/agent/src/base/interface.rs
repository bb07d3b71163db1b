//! The network interface for a multicast group, found by its name or by one of its addresses.

use std::net::{IpAddr, SocketAddr};

use bruit_udp::Interface;
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::{InterfaceFlags, if_nametoindex};

use crate::base::failure::Failure;

/// Finds the interface that `text` names or gives an address of, for this group.
///
/// # Errors
/// There is no such interface, it carries no multicast, or it has no IPv4 address for an IPv4 group.
/// An interface or an address can appear later, so its absence is not a usage error.
pub(crate) fn find(text: &str, group: SocketAddr) -> Result<Interface, Failure> {
    let transient = |reason: String| Failure::Refused(format!("--interface: {reason}"));
    let all: Vec<_> =
        getifaddrs().map_err(|error| transient(format!("cannot list the interfaces: {error}")))?.collect();
    let wanted: Option<IpAddr> = text.parse().ok();
    let is_it = |it: &&InterfaceAddress| it.interface_name == text || wanted.is_some() && ip(it) == wanted;
    let Some(found) = all.iter().find(is_it) else {
        let mut names: Vec<_> = all.iter().map(|it| it.interface_name.as_str()).collect();
        names.sort_unstable();
        names.dedup();
        return Err(transient(format!("no interface {text} on this host; available: {}", names.join(", "))));
    };
    let name = found.interface_name.as_str();
    // Linux carries multicast on the loopback interface, and does not say so.
    if !found.flags.intersects(InterfaceFlags::IFF_MULTICAST | InterfaceFlags::IFF_LOOPBACK) {
        return Err(Failure::Usage(format!("--interface: {name} does not support multicast")));
    }
    if group.is_ipv6() {
        let index = if_nametoindex(name).map_err(|error| transient(format!("interface {name}: {error}")))?;
        return Ok(Interface::Index(index));
    }
    let of_it = all.iter().filter(|it| it.interface_name == name).filter_map(ip);
    let addrs = wanted.into_iter().chain(of_it);
    let v4 = |addr| if let IpAddr::V4(addr) = addr { Some(Interface::Addr(addr)) } else { None };
    addrs.into_iter().find_map(v4).ok_or_else(|| transient(format!("interface {name} has no IPv4 address")))
}

fn ip(interface: &InterfaceAddress) -> Option<IpAddr> {
    let addr = interface.address.as_ref()?;
    let v4 = addr.as_sockaddr_in().map(|addr| IpAddr::V4(addr.ip()));
    v4.or_else(|| addr.as_sockaddr_in6().map(|addr| IpAddr::V6(addr.ip())))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const V4: &str = "239.1.2.3:7000";
    const V6: &str = "[ff02::1]:7000";

    fn found(text: &str, group: &str) -> Result<Interface, String> {
        find(text, group.parse().expect("an address")).map_err(|failure| failure.to_string())
    }

    #[test]
    fn an_interface_has_a_name_and_addresses() {
        let all: Vec<_> = getifaddrs().expect("listed").collect();
        let loopback = all.iter().find(|it| ip(it) == Some(Ipv4Addr::LOCALHOST.into()));
        let name = &loopback.expect("every machine has it").interface_name;
        let addr = Ok(Interface::Addr(Ipv4Addr::LOCALHOST));
        assert_eq!(found("127.0.0.1", V4), addr);
        assert_eq!(found(name, V4), addr);
        let index = Ok(Interface::Index(if_nametoindex(name.as_str()).expect("it has one")));
        assert_eq!(found(name, V6), index);
        assert_eq!(found("127.0.0.1", V6), index);
    }

    #[test]
    fn an_interface_that_does_not_exist_is_named() {
        for text in ["nosuch0", "203.0.113.7"] {
            let error = found(text, V4).expect_err("there is none");
            assert!(error.contains(&format!("no interface {text}")), "{error}");
        }
    }
}
