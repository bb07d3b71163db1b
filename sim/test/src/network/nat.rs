//! A NAT in front of a process. It maps outgoing datagrams to an external port and admits the responses.

use core::net::SocketAddr;
use core::time::Duration;

use bruit_core::Time;
use bruit_core::sorted::SortedMap;
use serde::{Deserialize, Serialize};

use super::address::SOCKET_PORT;
use crate::base::{hash_bytes, mix};

/// The time after which an idle port mapping expires.
const MAPPING_TTL: Duration = Duration::from_secs(30);
/// The lowest dynamically mapped port.
const FIRST_MAPPED_PORT: u16 = 20_000;
/// The external port that `Translation::Published` always forwards.
pub(super) const PUBLISHED_PORT: u16 = 17_569;

/// The type of a NAT.
#[doc(alias = "NAT")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Translation {
    /// All receivers see the same external port, and each receiver can send to that port for 30 s.
    #[default]
    Cone,
    /// Each receiver sees a different external port. Only that receiver can send to the port, for 30 s.
    Symmetric,
    /// Like `Cone`, but one external port is always forwarded to the process. The process advertises that
    /// port as its address.
    Published,
}

/// The port mappings of one NAT.
#[derive(Clone, Debug)]
pub(super) struct Nat {
    pub(super) kind: Translation,
    /// The dynamic port mappings. The key is the external port and the peer. The value is the time of last
    /// use and the internal port.
    mappings: SortedMap<(u16, SocketAddr), (Time, u16)>,
    /// The peers that have sent to the published port, with the time of their last traffic. Responses to
    /// these peers use the published port.
    published_peers: SortedMap<SocketAddr, Time>,
}

impl Nat {
    pub(super) const fn new(kind: Translation) -> Self {
        Self { kind, mappings: SortedMap::new(), published_peers: SortedMap::new() }
    }

    /// Maps an outgoing datagram from the internal `port`, and returns the external port that `to` sees.
    pub(super) fn map_outgoing(&mut self, now: Time, port: u16, to: SocketAddr) -> u16 {
        if let Some(last_used) =
            self.published_peers.get_mut(&to).filter(|last_used| now.since(**last_used) <= MAPPING_TTL)
        {
            *last_used = now;
            return PUBLISHED_PORT;
        }

        let peer_offset = match self.kind {
            Translation::Symmetric => 1 + mix(hash_bytes(to.to_string().as_bytes()), 0) % 9_000,
            Translation::Cone | Translation::Published => 0,
        };
        let external = FIRST_MAPPED_PORT
            + port % 1_000
            + u16::try_from(peer_offset).expect("the offset is at most 9,000");
        self.mappings.insert((external, to), (now, port));
        external
    }

    /// Returns the internal port for an incoming datagram from `source`, or `None` if the NAT drops it.
    pub(super) fn map_incoming(&mut self, now: Time, port: u16, source: SocketAddr) -> Option<u16> {
        if self.kind == Translation::Published && port == PUBLISHED_PORT {
            self.published_peers.insert(source, now);
            return Some(SOCKET_PORT);
        }

        let (last_used, internal) = self.mappings.get_mut(&(port, source))?;
        if now.since(*last_used) > MAPPING_TTL {
            self.mappings.remove(&(port, source));
            return None;
        }
        *last_used = now;
        Some(*internal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(number: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, number], SOCKET_PORT))
    }

    #[test]
    fn cone_nat_accepts_datagrams_only_from_recently_contacted_peers() {
        let mut cone = Nat::new(Translation::Cone);
        let port = cone.map_outgoing(Time::ZERO, SOCKET_PORT, peer(1));
        assert_eq!(cone.map_incoming(Time::ZERO, port, peer(2)), None);
        assert_eq!(cone.map_incoming(Time::from_secs(29), port, peer(1)), Some(SOCKET_PORT));
        assert_eq!(
            cone.map_incoming(Time::from_secs(58), port, peer(1)),
            Some(SOCKET_PORT),
            "traffic refreshes the mapping"
        );
        assert_eq!(cone.map_incoming(Time::from_secs(89), port, peer(1)), None);
        assert_eq!(cone.map_outgoing(Time::ZERO, SOCKET_PORT, peer(2)), port);
    }

    #[test]
    fn symmetric_nat_uses_a_different_port_for_each_peer() {
        let mut symmetric = Nat::new(Translation::Symmetric);
        let ports = [1, 2].map(|number| symmetric.map_outgoing(Time::ZERO, SOCKET_PORT, peer(number)));
        assert_ne!(ports[0], ports[1]);
        assert_eq!(symmetric.map_incoming(Time::ZERO, ports[0], peer(2)), None);
    }

    #[test]
    fn peer_can_always_communicate_through_a_published_nat_port() {
        let mut published = Nat::new(Translation::Published);
        assert_ne!(published.map_outgoing(Time::ZERO, SOCKET_PORT, peer(9)), PUBLISHED_PORT);
        assert_eq!(published.map_incoming(Time::from_secs(100), PUBLISHED_PORT, peer(9)), Some(SOCKET_PORT));
        assert_eq!(published.map_outgoing(Time::from_secs(130), SOCKET_PORT, peer(9)), PUBLISHED_PORT);
        assert_ne!(published.map_outgoing(Time::from_secs(161), SOCKET_PORT, peer(9)), PUBLISHED_PORT);
    }
}
