//! Addresses beyond the default network. A process has the same number in every network, so an address maps
//! one-to-one to a process number and a network:
//!
//! | address of process number 5 | meaning |
//! |---|---|
//! | `10.0.0.5:7569` | the default network |
//! | `13.0.0.5:7569` | network 3 |
//! | `[fd00:0:0:3::5]:7569` | network 3, over IPv6 |
//! | `100.0.0.5:20569` | the external side of its NAT, in the default network |
//! | `101.0.0.5:7569` | a service, in the default network |
//! | `102.0.0.5:7569` | a spoofer that impersonates it, in the default network |
//!
//! The exception is [`BRIDGE`], which every host has.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::address::{AddressNumber, SOCKET_PORT};

/// The maximum network number.
pub const NETWORKS_MAX: u8 = 80;

/// An address that every host has, like that of Docker's bridge. A datagram to it returns to its sender, from
/// there.
pub const BRIDGE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(172, 17, 0, 1)), SOCKET_PORT);

const DEFAULT_OCTET: u8 = 10;
const NAT_OCTET: u8 = 100;
const SERVICE_OCTET: u8 = 101;
const SPOOFER_OCTET: u8 = 102;
const IPV6_PREFIX: u16 = 0xfd00;

/// An IP version. Datagrams never cross between versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Family {
    /// IPv4.
    #[default]
    Ipv4,
    /// IPv6.
    Ipv6,
}

/// A network whose processes can reach each other. IPv4 network 0 is the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lan {
    pub(crate) number: u8,
    pub(crate) family: Family,
}

impl Lan {
    pub(crate) const DEFAULT: Self = Self { number: 0, family: Family::Ipv4 };
}

/// The kind of host behind an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum EndpointKind {
    /// A process in this network.
    Inside(Lan),
    /// The external side of a process's NAT.
    Outside,
    /// A load balancer, which forwards each datagram to one of its backend processes.
    Service,
    /// A spoofer that impersonates a process.
    Spoofer,
    /// The source of a datagram that a process has sent to [`BRIDGE`].
    Bridge,
}

/// A socket address, split into its components.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Endpoint {
    pub(crate) number: AddressNumber,
    pub(crate) side: EndpointKind,
    pub(crate) port: u16,
}

impl Endpoint {
    /// Returns the address of a process in a network, with the default port.
    pub(crate) const fn inside(number: AddressNumber, lan: Lan) -> Self {
        Self { number, side: EndpointKind::Inside(lan), port: SOCKET_PORT }
    }

    pub(crate) const fn in_default_lan(number: AddressNumber) -> Self {
        Self::inside(number, Lan::DEFAULT)
    }

    /// Returns the address of the spoofer that impersonates a process.
    pub(crate) const fn spoofer(victim: AddressNumber) -> Self {
        Self { number: victim, side: EndpointKind::Spoofer, port: SOCKET_PORT }
    }

    /// Returns this source as its own host sees it in a datagram to [`BRIDGE`].
    pub(crate) const fn on_bridge(self) -> Self {
        Self { side: EndpointKind::Bridge, ..self }
    }

    /// Returns the network in which the address can be reached.
    pub(crate) const fn lan(self) -> Lan {
        match self.side {
            EndpointKind::Inside(lan) => lan,
            EndpointKind::Outside | EndpointKind::Service | EndpointKind::Spoofer | EndpointKind::Bridge => {
                Lan::DEFAULT
            }
        }
    }

    pub(crate) const fn addr(self) -> SocketAddr {
        let first = match self.side {
            EndpointKind::Inside(Lan { number, family: Family::Ipv4 }) => DEFAULT_OCTET + number,
            EndpointKind::Inside(Lan { number, family: Family::Ipv6 }) => {
                let [high, low] = self.number.halves();
                let ip = Ipv6Addr::new(IPV6_PREFIX, 0, 0, number as u16, 0, 0, high, low);
                return SocketAddr::new(IpAddr::V6(ip), self.port);
            }
            EndpointKind::Outside => NAT_OCTET,
            EndpointKind::Service => SERVICE_OCTET,
            EndpointKind::Spoofer => SPOOFER_OCTET,
            EndpointKind::Bridge => return SocketAddr::new(BRIDGE.ip(), self.port),
        };
        SocketAddr::new(IpAddr::V4(self.number.ip(first)), self.port)
    }

    /// Splits an address into its components. Returns `None` if no process can have that address.
    pub(crate) fn read(addr: SocketAddr) -> Option<Self> {
        let (side, number) = match addr.ip() {
            IpAddr::V4(ip) => {
                let [first, rest @ ..] = ip.octets();
                (Self::side(first)?, Ipv4Addr::from([0, rest[0], rest[1], rest[2]]).to_bits())
            }
            IpAddr::V6(ip) => {
                let [IPV6_PREFIX, 0, 0, lan, 0, 0, high, low] = ip.segments() else { return None };
                let number = u8::try_from(lan).ok().filter(|number| *number <= NETWORKS_MAX)?;
                let lan = Lan { number, family: Family::Ipv6 };
                (EndpointKind::Inside(lan), u32::from(high) << 16 | u32::from(low))
            }
        };
        Some(Self { number: AddressNumber::new(number)?, side, port: addr.port() })
    }

    fn side(first: u8) -> Option<EndpointKind> {
        match first {
            NAT_OCTET => Some(EndpointKind::Outside),
            SERVICE_OCTET => Some(EndpointKind::Service),
            SPOOFER_OCTET => Some(EndpointKind::Spoofer),
            _ => {
                let number = first.checked_sub(DEFAULT_OCTET).filter(|number| *number <= NETWORKS_MAX)?;
                Some(EndpointKind::Inside(Lan { number, family: Family::Ipv4 }))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_round_trips_through_its_socket_address() {
        let number = AddressNumber::new(0x01_0205).expect("the number is in range");
        let sides = [EndpointKind::Outside, EndpointKind::Service, EndpointKind::Spoofer].into_iter();
        let lans = [0, 1, NETWORKS_MAX].into_iter().flat_map(|number| {
            [Family::Ipv4, Family::Ipv6].map(|family| EndpointKind::Inside(Lan { number, family }))
        });

        for side in sides.chain(lans) {
            let endpoint = Endpoint { number, side, port: 20_001 };
            assert_eq!(Endpoint::read(endpoint.addr()), Some(endpoint), "{}", endpoint.addr());
        }

        for invalid in ["9.0.0.1:7569", "91.0.0.1:7569", "10.0.0.0:7569", "[fd01::1]:7569", "[::1]:7569"] {
            assert_eq!(Endpoint::read(invalid.parse().expect("the address is valid")), None, "{invalid}");
        }
    }
}
