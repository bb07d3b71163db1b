//! Operations that determine the addresses at which processes reach each other.

use core::net::{Ipv4Addr, SocketAddr};
use core::time::Duration;

use bruit_core::wire::{Header, Ping, cluster_tag};
use bruit_core::{Action, Event};

use super::check::Violation;
use super::happening::Happening;
use super::op::Op;
use super::sim::Sim;
use crate::base::{Index, of_bytes};
use crate::network::{
    BRUIT_PORT, Datagram, DropReason, End, Endpoint, Family, Fate, Lan, NETWORKS_MAX, Translation, Verdict,
    forge,
};
use crate::process::queue::Due;
use crate::process::{Process, Status};

/// The interval between a spoofer's pings.
const SPOOF_INTERVAL: Duration = Duration::from_secs(1);

impl<P: Process> Sim<P> {
    /// Adds a network interface to processes, with an address in a network numbered 0 to 80.
    ///
    /// With `only`, the processes lose their addresses in all other networks. A process that has not started
    /// yet has the interface when it starts.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    ///
    /// # Panics
    /// Panics if the network number is above 80.
    #[doc(alias = "interface")]
    pub fn add_faces(
        &mut self,
        nodes: &[Index],
        network: u8,
        family: Family,
        only: bool,
    ) -> Result<(), Violation> {
        assert!(network <= NETWORKS_MAX, "the maximum network number is {NETWORKS_MAX}");

        let lan = Lan { number: network, family };
        for node in nodes {
            let roads = self.cluster.network.roads_mut();
            roads.add(*node, lan, only);
            if only {
                roads.move_silently(*node);
            }
            self.applied.addresses_added += 1;
            self.mark(17, *node);
        }
        self.observe(&Happening::NetworkChanged)
    }

    /// Changes the address of a process in all networks, without notifying the process.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    #[doc(alias = "readdress")]
    pub fn slip(&mut self, index: Index) -> Result<(), Violation> {
        let address = self.cluster.addresses.assign(index);
        let host = &mut self.cluster.places[index.get()].host;
        self.cluster.addresses.release(host.address);
        host.address = address;
        self.cluster.network.roads_mut().move_silently(index);

        self.applied.slips += 1;
        self.mark(18, index);
        let addr = self.cluster.addr(index);
        self.observe(&Happening::Moved { node: index, addr })
    }

    /// Puts a process behind a NAT, without notifying the process.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    #[doc(alias = "nat")]
    pub fn translate(&mut self, index: Index, kind: Translation) -> Result<(), Violation> {
        let roads = self.cluster.network.roads_mut();
        roads.add_nat(index, kind);
        roads.move_silently(index);
        self.applied.translators += 1;
        self.mark(19, index);
        self.observe(&Happening::NetworkChanged)
    }

    /// Puts these processes behind one load-balanced address, through which they join. The load balancer
    /// picks a process by the source address and port of each datagram.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn serve(&mut self, nodes: Vec<Index>) -> Result<(), Violation> {
        self.mark(20, nodes.first().copied().unwrap_or(Index(0)));
        self.cluster.network.roads_mut().add_service(nodes);
        self.applied.services += 1;
        self.observe(&Happening::NetworkChanged)
    }

    /// Makes these processes learn their address from other members. At each later start, they do not know
    /// their own address.
    pub fn learn_addresses(&mut self, nodes: &[Index]) {
        for node in nodes {
            self.cluster.network.roads_mut().learn(*node);
            self.mark(21, *node);
        }
    }

    /// Returns the address that a starting process is configured with.
    pub(super) fn named_addr(&mut self, index: Index) -> SocketAddr {
        let addr = self.cluster.addr(index);
        if !self.cluster.network.has_roads() {
            return addr;
        }

        let roads = self.cluster.network.roads_mut();
        roads.mark_address_known(index);
        if roads.learns(index) { (Ipv4Addr::UNSPECIFIED, addr.port()).into() } else { addr }
    }

    /// Starts a spoofer, which impersonates a process from a different address for the given duration.
    /// Optionally, the spoofer also responds to the datagrams that it receives, as the process would.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    #[doc(alias = "spoof")]
    pub fn steal(&mut self, victim: Index, lasts: Duration, answers: bool) -> Result<(), Violation> {
        let continues = lasts > SPOOF_INTERVAL;
        self.cluster.network.roads_mut().set_thief(victim, answers && continues);
        if !continues {
            return Ok(());
        }

        self.mark(22, victim);
        self.send_spoofed_pings(victim)?;
        let op = Op::Thief { node: victim, lasts: lasts - SPOOF_INTERVAL, answers };
        self.schedule(self.cluster.now + SPOOF_INTERVAL, op);
        Ok(())
    }

    /// Sends a spoofed ping from `victim` to every other running process.
    fn send_spoofed_pings(&mut self, victim: Index) -> Result<(), Violation> {
        let Some(node) = self.cluster.node(victim) else { return Ok(()) };
        let id = node.id();
        let incarnation = node.incarnation();
        let boot = node.boot();
        let cluster = cluster_tag(&node.config().cluster);
        let roots = node.roots();
        let seq = u32::MAX - victim.0;

        let others: Vec<Index> = self.cluster.running().filter(|other| *other != victim).collect();
        for other in others {
            let receiver = self.cluster.id(other);
            let header = Header { cluster, sender: id, incarnation, boot, receiver, sequence: 0 };
            let bytes = forge::datagram(&header, &[Ping { seq, roots, kv: None }.into()]);
            self.send_spoofed(victim, self.cluster.addr(other), &bytes)?;
        }
        Ok(())
    }

    /// Responds to the datagrams that spoofers received. A copy of the victim's node computes each response.
    pub(super) fn answer_for_victims(&mut self) -> Result<(), Violation> {
        for stolen in core::mem::take(&mut self.engine.stolen) {
            let answers = self.cluster.network.roads().is_some_and(|roads| roads.spoofer_responds(stolen.victim));
            let is_running = self.cluster.status(stolen.victim) == Status::Running;
            if !(answers && is_running) {
            continue;
            }

            let Some(mut node) = self.cluster.process(stolen.victim).and_then(P::copy_of_node) else { continue };
            let event = Event::Datagram { from: stolen.source, bytes: &stolen.bytes };
            let incarnation = node.incarnation();
            let actions = node.handle(event, self.cluster.local_now(stolen.victim));

            // A spoofer can only repeat the victim's published record, and cannot create a new incarnation.
            if node.incarnation() != incarnation {
            continue;
            }

            for action in actions {
                if let Action::Send { to, bytes } = action
                    && to == stolen.source
                {
                    self.send_spoofed(stolen.victim, to, &bytes)?;
                }
            }
        }
        Ok(())
    }

    /// Sends a spoofed datagram over the victim's links.
    fn send_spoofed(&mut self, victim: Index, to: SocketAddr, bytes: &[u8]) -> Result<(), Violation> {
        let now = self.cluster.now;
        let source = Endpoint::thief(self.cluster.places[victim.get()].host.address);
        let recipient = self.cluster.network.roads_mut().arrive(now, source, to, &self.cluster.addresses);
        let (owner, target) = match recipient {
            Some(End::Process(owner, target)) => (Some(owner), Some(target)),
            Some(End::Spoofer(_)) | None => (None, None),
        };

        self.applied.forged += 1;
        let fate = match (self.cluster.network.send(now, victim, owner, bytes.len()), target) {
            (Verdict::Drop(reason), _) => Fate::Dropped(reason),
            (Verdict::Carry { .. }, None) => Fate::Dropped(DropReason::Unreachable),
            (Verdict::Carry { delay, duplicate_delay, .. }, Some(target)) => {
                for delay in [Some(delay), duplicate_delay].into_iter().flatten() {
                    let datagram = Datagram {
                        from: victim,
                        source,
                        target,
                        port: BRUIT_PORT,
                        damaged: false,
                        sent: now,
                        digest: of_bytes(bytes),
                        bytes: bytes.to_vec(),
                    };
                    let id = self.cluster.datagrams.insert(datagram);
                    let host = &mut self.cluster.places[victim.get()].host;
                    self.engine.push(now + Duration::from_nanos(delay), victim, host, Due::Deliver(id));
                }
                let arrives = now + Duration::from_nanos(delay);
                Fate::Carried { arrives, copies: 1 + u8::from(duplicate_delay.is_some()), damaged: false }
            }
        };

        self.observe(&Happening::Forged { name: victim, from: source.addr(), to, bytes, fate })
    }
}
