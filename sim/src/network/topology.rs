//! The network topology: which processes can reach each other, at which addresses, and with which source
//! address.
//!
//! By default each process has one address and reaches all others. A process may instead have addresses in
//! several networks, be behind a NAT, or be a backend of a service address. A datagram's source is the
//! sender's address in the receiver's network; without such an address the datagram is not delivered.
//! Partitions apply to processes, regardless of their addresses.

use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};

use bruit_core::Time;

use super::address::{AddressBook, AddressNumber, SOCKET_PORT};
use super::endpoint::{Endpoint, Lan, Side};
use super::nat::{Nat, PUBLISHED, Translation};
use crate::base::{Index, mix};

/// The networks and the NAT of one process.
#[derive(Clone, Debug)]
struct HostNetworks {
    lans: BTreeSet<Lan>,
    translator: Option<Nat>,
    /// How many further sockets the process has opened. It reads the usual one and the latest of these.
    sockets: u16,
}

impl Default for HostNetworks {
    fn default() -> Self {
        let mut lans = BTreeSet::new();
        lans.insert(Lan::USUAL);
        Self { lans, translator: None, sockets: 0 }
    }
}

impl HostNetworks {
    fn reads(&self, port: u16) -> bool {
        port == SOCKET_PORT || self.sockets > 0 && port == SOCKET_PORT + self.sockets
    }

    fn is_published(&self) -> bool {
        self.translator.as_ref().is_some_and(|translator| translator.kind == Translation::Published)
    }

    /// Whether what the process sends arrives in the usual network.
    fn sends_to_usual(&self) -> bool {
        self.lans.contains(&Lan::USUAL) || self.translator.is_some()
    }

    /// Whether others can begin to send to the process in the usual network.
    fn is_open(&self) -> bool {
        self.lans.contains(&Lan::USUAL) || self.is_published()
    }
}

/// The recipient of a datagram, and the source address that it sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Destination {
    /// The source that the receiver sees.
    pub(crate) source: Endpoint,
    pub(crate) end: End,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The process with this address.
    Process(Index, AddressNumber),
    /// The spoofer that impersonates this process.
    Spoofer(Index),
}

/// All deviations from the default of one address per process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Topology {
    hosts: BTreeMap<Index, HostNetworks>,
    /// The processes that start without an address and learn it from others.
    learners: BTreeSet<Index>,
    /// The processes whose address has changed since they were last told it.
    slipped: BTreeSet<Index>,
    /// The processes behind each service address; the address has the number of the first one.
    services: BTreeMap<AddressNumber, Vec<Index>>,
    /// The processes in whose names somebody speaks and answers.
    stolen: BTreeSet<Index>,
}

impl Topology {
    /// Gives a process an address in one more network; with `only` it has none elsewhere.
    pub(crate) fn add(&mut self, node: Index, lan: Lan, only: bool) {
        let ways = self.hosts.entry(node).or_default();
        if only {
            ways.lans.clear();
        }
        ways.lans.insert(lan);
    }

    pub(crate) fn translate(&mut self, node: Index, kind: Translation) {
        let ways = self.hosts.entry(node).or_default();
        ways.lans.remove(&Lan::USUAL);
        ways.translator = Some(Nat::new(kind));
        // A process behind a NAT does not know its external address, unless a port is published.
        if kind == Translation::Published {
            self.learners.remove(&node)
        } else {
            self.learners.insert(node)
        };
    }

    /// Makes the service address that leads to these processes. They join through it.
    pub(crate) fn serve(&mut self, nodes: Vec<Index>) {
        let number = nodes.first().and_then(|first| AddressNumber::new(first.0 + 1));
        if let Some(number) = number {
            self.services.insert(number, nodes);
        }
    }

    pub(crate) fn learn(&mut self, node: Index) {
        self.learners.insert(node);
    }

    pub(crate) fn learns(&self, node: Index) -> bool {
        self.learners.contains(&node)
    }

    pub(crate) fn slip(&mut self, node: Index) {
        self.slipped.insert(node);
    }

    /// The process is told its address, because it starts or is moved.
    pub(crate) fn told(&mut self, node: Index) {
        self.slipped.remove(&node);
    }

    /// Whether the process need not know its present address.
    pub(crate) fn is_untold(&self, node: Index) -> bool {
        self.learns(node) || self.slipped.contains(&node)
    }

    pub(crate) fn set_thief(&mut self, victim: Index, answers: bool) {
        if answers {
            self.stolen.insert(victim)
        } else {
            self.stolen.remove(&victim)
        };
    }

    /// Whether somebody answers in the name of this process.
    pub(crate) fn answers(&self, victim: Index) -> bool {
        self.stolen.contains(&victim)
    }

    /// Opens one more socket for a process. The one before it is closed.
    pub(crate) fn open_socket(&mut self, node: Index) {
        let ways = self.hosts.entry(node).or_default();
        ways.sockets = ways.sockets % 900 + 1;
    }

    /// The port of the latest socket of a process beside the usual one.
    pub(crate) fn latest_port(&self, node: Index) -> u16 {
        SOCKET_PORT + self.hosts.get(&node).map_or(0, |ways| ways.sockets)
    }

    /// The address of the service that leads to this process, if it can send there itself.
    pub(crate) fn service_of(&self, node: Index) -> Option<SocketAddr> {
        if !self.hosts.get(&node).is_none_or(HostNetworks::sends_to_usual) {
            return None;
        }
        let (number, _) = self.services.iter().find(|(_, nodes)| nodes.contains(&node))?;
        Some(Endpoint { number: *number, side: Side::Service, port: SOCKET_PORT }.addr())
    }

    /// The address of a process as it would name it: that in the usual network, if others reach it there.
    pub(crate) fn addr(&self, node: Index, number: AddressNumber) -> SocketAddr {
        let Some(ways) = self.hosts.get(&node) else { return number.addr() };
        if ways.is_published() {
            return Endpoint { number, side: Side::Outside, port: PUBLISHED }.addr();
        }
        Endpoint::inside(number, ways.lans.first().copied().unwrap_or_default()).addr()
    }

    /// The address of a process as `observer` reaches it, if there is one, and the usual one otherwise.
    pub(crate) fn addr_for(&self, observer: Index, node: Index, number: AddressNumber) -> SocketAddr {
        let (from, to) = (self.lans(observer), self.lans(node));
        let common = from.intersection(&to).next();
        common.map_or_else(|| self.addr(node, number), |lan| Endpoint::inside(number, *lan).addr())
    }

    /// The networks in which a process can send.
    fn lans(&self, node: Index) -> BTreeSet<Lan> {
        self.hosts.get(&node).map_or_else(|| HostNetworks::default().lans, |ways| ways.lans.clone())
    }

    /// Whether two processes can exchange datagrams at some of their addresses, cuts aside.
    pub(crate) fn link(&self, a: Index, b: Index) -> bool {
        let usual = HostNetworks::default();
        let [one, other] = [a, b].map(|node| self.hosts.get(&node).unwrap_or(&usual));
        a == b
            || !one.lans.is_disjoint(&other.lans)
            || one.sends_to_usual() && other.sends_to_usual() && (one.is_open() || other.is_open())
    }

    /// Whether a process is in the usual network, in which groups are.
    pub(crate) fn is_usual(&self, node: Index) -> bool {
        self.hosts.get(&node).is_none_or(|ways| ways.lans.contains(&Lan::USUAL))
    }

    /// Whether some process is behind a translator, which forgets it after a silence and passes no groups on.
    pub(crate) fn has_translators(&self) -> bool {
        self.hosts.values().any(|ways| ways.translator.is_some())
    }

    /// Whether every process reaches every other one. Processes that have no ways of their own do.
    pub(crate) fn link_all(&self) -> bool {
        let mut hosts = self.hosts.keys();
        hosts.all(|a| {
            let ways = &self.hosts[a];
            ways.sends_to_usual() && self.hosts.keys().all(|b| self.link(*a, *b))
        })
    }

    /// The process that an address belongs to now.
    pub(crate) fn owner(&self, to: SocketAddr, book: &AddressBook) -> Option<Index> {
        let spot = Endpoint::read(to)?;
        let owner = book.find(spot.number)?;
        let has = |lan: Lan| self.lans(owner).contains(&lan);
        let is_its = match spot.side {
            Side::Inside(lan) => has(lan) && spot.port == SOCKET_PORT,
            Side::Outside => self.hosts.get(&owner).is_some_and(|ways| ways.translator.is_some()),
            Side::Service | Side::Spoofer => false,
        };
        is_its.then_some(owner)
    }

    /// The road of a datagram that `from`, whose address has this number, sends from `port`. `None` if there
    /// is none.
    pub(crate) fn find(
        &mut self,
        now: Time,
        (from, number, port): (Index, AddressNumber, u16),
        to: SocketAddr,
        book: &AddressBook,
    ) -> Option<Destination> {
        let target = Endpoint::read(to)?;
        let lan = target.lan();
        let source = match self.hosts.get_mut(&from) {
            Some(ways) if !ways.lans.contains(&lan) => {
                let translator = ways.translator.as_mut().filter(|_| lan == Lan::USUAL)?;
                Endpoint { number, side: Side::Outside, port: translator.leave(now, port, to) }
            }
            None if lan != Lan::USUAL => return None,
            _ => Endpoint { port, ..Endpoint::inside(number, lan) },
        };
        let end = self.end(now, source, target, book)?;
        Some(Destination { source, end })
    }

    /// The end of the road to an address, for a datagram that shows this source.
    pub(crate) fn arrive(
        &mut self,
        now: Time,
        source: Endpoint,
        to: SocketAddr,
        book: &AddressBook,
    ) -> Option<End> {
        self.end(now, source, Endpoint::read(to)?, book)
    }

    fn end(&mut self, now: Time, source: Endpoint, target: Endpoint, book: &AddressBook) -> Option<End> {
        if target.side == Side::Service {
            let nodes = self.services.get(&target.number)?;
            let nodes: Vec<Index> = nodes.iter().copied().filter(|node| self.is_usual(*node)).collect();
            let port = u64::from(source.port) << 32;
            let choice = mix(port | u64::from(source.number.get()), target.number.get().into());
            let node = *nodes.get(usize::try_from(choice.checked_rem(nodes.len() as u64)?).ok()?)?;
            return Some(End::Process(node, book.of(node)?));
        }
        let owner = book.find(target.number)?;
        if target.side == Side::Spoofer {
            return Some(End::Spoofer(owner));
        }
        let usual = HostNetworks::default();
        let port = match (target.side, self.hosts.get_mut(&owner)) {
            (Side::Outside, Some(ways)) => {
                ways.translator.as_mut()?.enter(now, target.port, source.addr())?
            }
            (Side::Outside, None) => return None,
            _ => target.port,
        };
        let ways = self.hosts.get(&owner).unwrap_or(&usual);
        let is_there = target.side == Side::Outside || ways.lans.contains(&target.lan());
        (is_there && ways.reads(port)).then_some(End::Process(owner, target.number))
    }
}

#[cfg(test)]
mod tests;
