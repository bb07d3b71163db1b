//! The network interface for a multicast group, found by its name or by one of its addresses.

use std::net::{IpAddr, SocketAddr};

use bruit::settings::Interface;
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::{InterfaceFlags, if_nametoindex};

use crate::base::failure::Failure;

/// Finds the interface for a multicast group. `text` is the interface's name or one of its addresses.
///
/// # Errors
/// Fails if the interface is missing, lacks multicast support, or has no IPv4 address for an IPv4 group.
/// An interface or an address can appear later, so its absence is not a usage error.
pub(crate) fn find(text: &str, group: SocketAddr) -> Result<Interface, Failure> {
    let transient = |reason: String| Failure::Refused(format!("--interface: {reason}"));
    let interfaces: Vec<_> =
        getifaddrs().map_err(|error| transient(format!("cannot list the interfaces: {error}")))?.collect();

    let wanted: Option<IpAddr> = text.parse().ok();
    let is_match =
        |entry: &&InterfaceAddress| entry.interface_name == text || wanted.is_some() && ip(entry) == wanted;
    let Some(found) = interfaces.iter().find(is_match) else {
        let mut names: Vec<_> = interfaces.iter().map(|entry| entry.interface_name.as_str()).collect();
        names.sort_unstable();
        names.dedup();
        return Err(transient(format!("no interface {text} on this host; available: {}", names.join(", "))));
    };

    let name = found.interface_name.as_str();
    // Linux supports multicast on the loopback interface, but does not set `IFF_MULTICAST` there.
    if !found.flags.intersects(InterfaceFlags::IFF_MULTICAST | InterfaceFlags::IFF_LOOPBACK) {
        return Err(Failure::Usage(format!("--interface: {name} does not support multicast")));
    }

    // IPv6 selects a multicast interface by index, and IPv4 by address.
    if group.is_ipv6() {
        let index = if_nametoindex(name).map_err(|error| transient(format!("interface {name}: {error}")))?;
        return Ok(Interface::Index(index));
    }

    let interface_addrs = interfaces.iter().filter(|entry| entry.interface_name == name).filter_map(ip);
    let addrs = wanted.into_iter().chain(interface_addrs);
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

    fn resolve(text: &str, group: &str) -> Result<Interface, String> {
        find(text, group.parse().expect("an address")).map_err(|failure| failure.to_string())
    }

    #[test]
    fn interface_is_found_by_name_or_address() {
        let interfaces: Vec<_> = getifaddrs().expect("listed").collect();
        let loopback = interfaces.iter().find(|entry| ip(entry) == Some(Ipv4Addr::LOCALHOST.into()));
        let name = &loopback.expect("every host has a loopback interface").interface_name;

        let addr = Ok(Interface::Addr(Ipv4Addr::LOCALHOST));
        assert_eq!(resolve("127.0.0.1", V4), addr);
        assert_eq!(resolve(name, V4), addr);

        let index = Ok(Interface::Index(if_nametoindex(name.as_str()).expect("the interface has an index")));
        assert_eq!(resolve(name, V6), index);
        assert_eq!(resolve("127.0.0.1", V6), index);
    }

    #[test]
    fn missing_interface_is_named_in_the_error() {
        for text in ["nosuch0", "203.0.113.7"] {
            let error = resolve(text, V4).expect_err("the interface does not exist");
            assert!(error.contains(&format!("no interface {text}")), "{error}");
        }
    }
}
