//! The network topology: which processes can reach each other, at which addresses, and with which source
//! address.
//!
//! By default each process has one address and reaches all others. A process may instead have addresses in
//! several networks, be behind a NAT, or be a backend of a service address. A datagram's source is the
//! sender's address in the receiver's network; without such an address the datagram is not delivered.
//! Partitions apply to processes, regardless of their addresses.

use core::net::SocketAddr;

use bruit_core::Time;
use bruit_core::sorted::{SortedMap, SortedSet};

use super::address::{AddressBook, AddressNumber, SOCKET_PORT};
use super::endpoint::{Endpoint, EndpointKind, Lan};
use super::nat::{Nat, PUBLISHED_PORT, Translation};
use crate::base::{Index, mix};

/// The networks and the NAT of one process.
#[derive(Clone, Debug)]
struct HostNetworks {
    lans: SortedSet<Lan>,
    nat: Option<Nat>,
    /// The number of extra sockets that the process has opened. It listens on the default socket and the
    /// latest extra socket.
    extra_sockets: u16,
}

impl Default for HostNetworks {
    fn default() -> Self {
        let mut lans = SortedSet::new();
        lans.insert(Lan::DEFAULT);
        Self { lans, nat: None, extra_sockets: 0 }
    }
}

impl HostNetworks {
    fn listens_on(&self, port: u16) -> bool {
        port == SOCKET_PORT || self.extra_sockets > 0 && port == SOCKET_PORT + self.extra_sockets
    }

    fn is_published(&self) -> bool {
        self.nat.as_ref().is_some_and(|nat| nat.kind == Translation::Published)
    }

    /// Returns whether the process can send to the default network.
    fn reaches_default_lan(&self) -> bool {
        self.lans.contains(&Lan::DEFAULT) || self.nat.is_some()
    }

    /// Returns whether the process accepts unsolicited datagrams from the default network.
    fn accepts_unsolicited(&self) -> bool {
        self.lans.contains(&Lan::DEFAULT) || self.is_published()
    }
}

/// The recipient of a datagram, and the source address that it sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Destination {
    /// The source that the receiver sees.
    pub(crate) source: Endpoint,
    pub(crate) recipient: Recipient,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recipient {
    /// The process with this address.
    Process(Index, AddressNumber),
    /// The spoofer that impersonates this process.
    Spoofer(Index),
}

/// The extra networks, NATs, load balancers and spoofers of a run. By default, each process has one address.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct Topology {
    hosts: SortedMap<Index, HostNetworks>,
    /// The processes that start without an address and learn it from others.
    address_learners: SortedSet<Index>,
    /// The processes whose address has changed without their knowledge.
    silently_moved: SortedSet<Index>,
    /// The backends of each load-balanced address. That address reuses the `AddressNumber` of its first
    /// backend.
    services: SortedMap<AddressNumber, Vec<Index>>,
    /// The processes that are impersonated by a spoofer that also answers datagrams.
    responding_spoofers: SortedSet<Index>,
}

impl Topology {
    /// Gives a process an address in another network. With `only`, removes its other addresses.
    pub(crate) fn add(&mut self, node: Index, lan: Lan, only: bool) {
        let host = self.hosts.entry(node).or_default();
        if only {
            host.lans.clear();
        }
        host.lans.insert(lan);
    }

    pub(crate) fn add_nat(&mut self, node: Index, kind: Translation) {
        let host = self.hosts.entry(node).or_default();
        host.lans.remove(&Lan::DEFAULT);
        host.nat = Some(Nat::new(kind));
        // A process behind a NAT does not know its external address, unless a port is published.
        if kind == Translation::Published {
            self.address_learners.remove(&node)
        } else {
            self.address_learners.insert(node)
        };
    }

    /// Puts these processes behind a load balancer. They join the cluster through the load balancer's
    /// address.
    pub(crate) fn add_service(&mut self, nodes: Vec<Index>) {
        let number = nodes.first().and_then(|first| AddressNumber::new(first.0 + 1));
        if let Some(number) = number {
            self.services.insert(number, nodes);
        }
    }

    pub(crate) fn learn(&mut self, node: Index) {
        self.address_learners.insert(node);
    }

    pub(crate) fn learns(&self, node: Index) -> bool {
        self.address_learners.contains(&node)
    }

    pub(crate) fn move_silently(&mut self, node: Index) {
        self.silently_moved.insert(node);
    }

    /// Records that a process has been given its address, at a start or a move.
    pub(crate) fn mark_address_known(&mut self, node: Index) {
        self.silently_moved.remove(&node);
    }

    /// Returns whether the process may be unaware of its current address.
    pub(crate) fn is_address_unknown(&self, node: Index) -> bool {
        self.learns(node) || self.silently_moved.contains(&node)
    }

    pub(crate) fn set_spoofer(&mut self, victim: Index, answers: bool) {
        if answers {
            self.responding_spoofers.insert(victim)
        } else {
            self.responding_spoofers.remove(&victim)
        };
    }

    /// Returns whether a spoofer responds on behalf of this process.
    pub(crate) fn spoofer_responds(&self, victim: Index) -> bool {
        self.responding_spoofers.contains(&victim)
    }

    /// Opens an extra socket for a process, and closes its previous extra socket.
    pub(crate) fn open_socket(&mut self, node: Index) {
        let host = self.hosts.entry(node).or_default();
        host.extra_sockets = host.extra_sockets % 900 + 1;
    }

    /// Returns the port of a process's latest extra socket.
    pub(crate) fn latest_port(&self, node: Index) -> u16 {
        SOCKET_PORT + self.hosts.get(&node).map_or(0, |host| host.extra_sockets)
    }

    /// Returns the address of the load balancer in front of this process, if the process can reach that
    /// address.
    pub(crate) fn service_of(&self, node: Index) -> Option<SocketAddr> {
        if !self.hosts.get(&node).is_none_or(HostNetworks::reaches_default_lan) {
            return None;
        }
        let (number, _) = self.services.iter().find(|(_, nodes)| nodes.contains(&node))?;
        Some(Endpoint { number: *number, side: EndpointKind::Service, port: SOCKET_PORT }.addr())
    }

    /// Returns the address that a process advertises. An address that is reachable in the default network
    /// takes precedence.
    pub(crate) fn addr(&self, node: Index, number: AddressNumber) -> SocketAddr {
        let Some(host) = self.hosts.get(&node) else { return number.addr() };
        if host.is_published() {
            return Endpoint { number, side: EndpointKind::Outside, port: PUBLISHED_PORT }.addr();
        }
        Endpoint::inside(number, host.lans.first().copied().unwrap_or_default()).addr()
    }

    /// Returns the address of a process in a network that it shares with `observer`, or else its advertised
    /// address.
    pub(crate) fn addr_for(&self, observer: Index, node: Index, number: AddressNumber) -> SocketAddr {
        let from = self.lans(observer);
        let to = self.lans(node);
        let common = from.intersection(&to).next();
        common.map_or_else(|| self.addr(node, number), |lan| Endpoint::inside(number, *lan).addr())
    }

    /// Returns the networks in which a process can send.
    fn lans(&self, node: Index) -> SortedSet<Lan> {
        self.hosts.get(&node).map_or_else(|| HostNetworks::default().lans, |host| host.lans.clone())
    }

    /// Returns whether two processes can exchange datagrams at any of their addresses, ignoring partitions.
    #[doc(hidden)]
    pub fn link(&self, a: Index, b: Index) -> bool {
        let default_host = HostNetworks::default();
        let [one, other] = [a, b].map(|node| self.hosts.get(&node).unwrap_or(&default_host));
        a == b
            || !one.lans.is_disjoint(&other.lans)
            || one.reaches_default_lan()
                && other.reaches_default_lan()
                && (one.accepts_unsolicited() || other.accepts_unsolicited())
    }

    /// Returns whether a process can send to the network of an address.
    #[doc(hidden)]
    pub fn has_route(&self, from: Index, to: SocketAddr) -> bool {
        Endpoint::read(to).is_some_and(|target| {
            let has_nat = self.hosts.get(&from).is_some_and(|host| host.nat.is_some());
            self.lans(from).contains(&target.lan()) || has_nat && target.lan() == Lan::DEFAULT
        })
    }

    /// Returns whether a process is in the default network, which is the only network with multicast.
    pub(crate) fn is_in_default_lan(&self, node: Index) -> bool {
        self.hosts.get(&node).is_none_or(|host| host.lans.contains(&Lan::DEFAULT))
    }

    /// Returns whether any process is behind a NAT. A NAT expires idle mappings and does not forward
    /// multicast.
    #[doc(hidden)]
    pub fn has_nat(&self) -> bool {
        self.hosts.values().any(|host| host.nat.is_some())
    }

    /// Returns whether all processes can reach each other. Only those in `hosts` need checking, because the
    /// rest are in the default network.
    #[doc(hidden)]
    pub fn is_fully_connected(&self) -> bool {
        let mut hosts = self.hosts.keys();
        hosts.all(|a| {
            let host = &self.hosts[a];
            host.reaches_default_lan() && self.hosts.keys().all(|b| self.link(*a, *b))
        })
    }

    /// Returns the process that an address belongs to now.
    pub(crate) fn owner(&self, to: SocketAddr, book: &AddressBook) -> Option<Index> {
        let endpoint = Endpoint::read(to)?;
        let owner = book.find(endpoint.number)?;
        let is_in_lan = |lan: Lan| self.lans(owner).contains(&lan);
        let is_owned = match endpoint.side {
            EndpointKind::Inside(lan) => is_in_lan(lan) && endpoint.port == SOCKET_PORT,
            EndpointKind::Outside => self.hosts.get(&owner).is_some_and(|host| host.nat.is_some()),
            EndpointKind::Service | EndpointKind::Spoofer | EndpointKind::Bridge => false,
        };
        is_owned.then_some(owner)
    }

    /// Routes a datagram, given the sender's index, address number and port. Returns `None` if there is no
    /// route.
    pub(crate) fn route(
        &mut self,
        now: Time,
        (from, number, port): (Index, AddressNumber, u16),
        to: SocketAddr,
        book: &AddressBook,
    ) -> Option<Destination> {
        let target = Endpoint::read(to)?;
        let lan = target.lan();

        let source = match self.hosts.get_mut(&from) {
            Some(host) if !host.lans.contains(&lan) => {
                if lan != Lan::DEFAULT {
                    return None;
                }
                let nat = host.nat.as_mut()?;
                Endpoint { number, side: EndpointKind::Outside, port: nat.map_outgoing(now, port, to) }
            }
            None if lan != Lan::DEFAULT => return None,
            _ => Endpoint { port, ..Endpoint::inside(number, lan) },
        };

        let recipient = self.recipient(now, source, target, book)?;
        Some(Destination { source, recipient })
    }

    /// Returns the recipient of a datagram with this source and destination.
    pub(crate) fn arrive(
        &mut self,
        now: Time,
        source: Endpoint,
        to: SocketAddr,
        book: &AddressBook,
    ) -> Option<Recipient> {
        self.recipient(now, source, Endpoint::read(to)?, book)
    }

    fn recipient(
        &mut self,
        now: Time,
        source: Endpoint,
        target: Endpoint,
        book: &AddressBook,
    ) -> Option<Recipient> {
        if target.side == EndpointKind::Service {
            let nodes = self.services.get(&target.number)?;
            let nodes: Vec<Index> =
                nodes.iter().copied().filter(|node| self.is_in_default_lan(*node)).collect();
            // The load balancer selects a backend by a hash of the source address and port.
            let port = u64::from(source.port) << 32;
            let choice = mix(port | u64::from(source.number.get()), target.number.get().into());
            let node = *nodes.get(usize::try_from(choice.checked_rem(nodes.len() as u64)?).ok()?)?;
            return Some(Recipient::Process(node, book.number_of(node)?));
        }

        let owner = book.find(target.number)?;
        if target.side == EndpointKind::Spoofer {
            return Some(Recipient::Spoofer(owner));
        }

        let default_host = HostNetworks::default();
        let port = match (target.side, self.hosts.get_mut(&owner)) {
            (EndpointKind::Outside, Some(host)) => {
                host.nat.as_mut()?.map_incoming(now, target.port, source.addr())?
            }
            (EndpointKind::Outside, None) => return None,
            _ => target.port,
        };

        let host = self.hosts.get(&owner).unwrap_or(&default_host);
        let is_attached = target.side == EndpointKind::Outside || host.lans.contains(&target.lan());
        (is_attached && host.listens_on(port)).then_some(Recipient::Process(owner, target.number))
    }
}

#[cfg(test)]
mod tests;
