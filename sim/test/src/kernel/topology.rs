//! Operations that determine the addresses at which processes reach each other.

use core::net::{Ipv4Addr, SocketAddr};
use core::time::Duration;

use bruit_core::wire::{Header, Ping, cluster_tag};
use bruit_core::{Action, Event};

use super::check::Violation;
use super::happening::Happening;
use super::op::Op;
use super::sim::Sim;
use crate::base::{Index, hash_bytes};
use crate::network::{
    BRUIT_PORT, Datagram, DropReason, Endpoint, Family, Fate, Lan, NETWORKS_MAX, Recipient, Translation,
    Verdict, forge,
};
use crate::process::queue::Due;
use crate::process::{Process, Status};

/// The interval between a spoofer's pings.
const SPOOF_INTERVAL: Duration = Duration::from_secs(1);
/// A spoofer responds from a new copy of its victim each time, so it repeats an overdue request after every
/// reply. Without this limit, that exchange grows exponentially.
const SPOOFER_RESPONSES_PER_SECOND: u32 = 500;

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
            let topology = self.cluster.network.topology_mut();
            topology.add(*node, lan, only);
            if only {
                topology.move_silently(*node);
            }
            self.applied.addresses_added += 1;
            self.hash_operation(17, *node);
        }
        self.observe(&Happening::NetworkChanged)
    }

    /// Changes the address of a process in all networks, without notifying the process.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    #[doc(alias = "readdress")]
    pub fn slip(&mut self, index: Index) -> Result<(), Violation> {
        let address = self.cluster.fields.addresses.assign(index);
        let host = &mut self.cluster.fields.entries[index.get()].host;
        self.cluster.fields.addresses.release(host.address);
        host.address = address;
        self.cluster.fields.network.topology_mut().move_silently(index);

        self.applied.slips += 1;
        self.hash_operation(18, index);
        let addr = self.cluster.addr(index);
        self.observe(&Happening::Moved { node: index, addr })?;
        self.declare_addresses(index)
    }

    /// Puts a process behind a NAT, without notifying the process.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    #[doc(alias = "nat")]
    pub fn translate(&mut self, index: Index, kind: Translation) -> Result<(), Violation> {
        let topology = self.cluster.network.topology_mut();
        topology.add_nat(index, kind);
        topology.move_silently(index);
        self.applied.translators += 1;
        self.hash_operation(19, index);
        self.observe(&Happening::NetworkChanged)
    }

    /// Puts these processes behind one load-balanced address, through which they join. The load balancer
    /// picks a process by the source address and port of each datagram.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn serve(&mut self, nodes: Vec<Index>) -> Result<(), Violation> {
        self.hash_operation(20, nodes.first().copied().unwrap_or(Index(0)));
        self.cluster.network.topology_mut().add_service(nodes);
        self.applied.services += 1;
        self.observe(&Happening::NetworkChanged)
    }

    /// Makes these processes learn their address from other members. At each later start, they do not know
    /// their own address.
    pub fn learn_addresses(&mut self, nodes: &[Index]) {
        for node in nodes {
            self.cluster.network.topology_mut().learn(*node);
            self.hash_operation(21, *node);
        }
    }

    /// Returns the address that a starting process is configured with.
    pub(super) fn configured_addr(&mut self, index: Index) -> SocketAddr {
        let addr = self.cluster.addr(index);
        if !self.cluster.network.has_topology() {
            return addr;
        }

        let topology = self.cluster.network.topology_mut();
        topology.mark_address_known(index);
        if topology.learns(index) { (Ipv4Addr::UNSPECIFIED, addr.port()).into() } else { addr }
    }

    /// Starts a spoofer, which impersonates a process from a different address for the given duration.
    /// Optionally, the spoofer also responds to the datagrams that it receives, as the process would.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    #[doc(alias = "spoof")]
    pub fn steal(&mut self, victim: Index, lasts: Duration, answers: bool) -> Result<(), Violation> {
        let continues = lasts > SPOOF_INTERVAL;
        self.cluster.network.topology_mut().set_spoofer(victim, answers && continues);
        if !continues {
            return Ok(());
        }

        self.hash_operation(22, victim);
        self.send_spoofed_pings(victim)?;
        let op = Op::Spoof { node: victim, lasts: lasts - SPOOF_INTERVAL, answers };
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
    pub(super) fn respond_as_spoofers(&mut self) -> Result<(), Violation> {
        for intercepted in core::mem::take(&mut self.engine.intercepted) {
            let answers = self
                .cluster
                .network
                .topology()
                .is_some_and(|topology| topology.spoofer_responds(intercepted.victim));
            let is_running = self.cluster.status(intercepted.victim) == Status::Running;
            if !(answers && is_running && self.charge_spoofer_response()) {
                continue;
            }

            let Some(mut node) = self.cluster.any_process(intercepted.victim).and_then(Process::copy_of_node)
            else {
                continue;
            };
            let event = Event::Datagram { from: intercepted.source, bytes: &intercepted.bytes };
            let incarnation = node.incarnation();
            let actions = node.handle(event, self.cluster.local_now(intercepted.victim));

            // A spoofer can only repeat the victim's published record, and cannot create a new incarnation.
            if node.incarnation() != incarnation {
                continue;
            }

            for action in actions {
                if let Action::Send { to, bytes } = action
                    && to == intercepted.source
                {
                    self.send_spoofed(intercepted.victim, to, &bytes)?;
                }
            }
        }
        Ok(())
    }

    /// Counts a spoofer's response, and returns whether it is within the limit.
    const fn charge_spoofer_response(&mut self) -> bool {
        let second = self.cluster.fields.now.as_millis() / 1_000;
        let (counted_second, count) = &mut self.engine.spoofer_responses;

        *count = if *counted_second == second { count.saturating_add(1) } else { 1 };
        *counted_second = second;
        *count <= SPOOFER_RESPONSES_PER_SECOND
    }

    /// Sends a spoofed datagram over the victim's links.
    fn send_spoofed(&mut self, victim: Index, to: SocketAddr, bytes: &[u8]) -> Result<(), Violation> {
        let now = self.cluster.fields.now;
        let source = Endpoint::spoofer(self.cluster.fields.entries[victim.get()].host.address);
        let recipient = self.cluster.fields.network.topology_mut().arrive(
            now,
            source,
            to,
            &self.cluster.fields.addresses,
        );
        let (owner, target) = match recipient {
            Some(Recipient::Process(owner, target)) => (Some(owner), Some(target)),
            Some(Recipient::Spoofer(_)) | None => (None, None),
        };

        self.applied.forged += 1;
        let fate = match (self.cluster.fields.network.send(now, victim, owner, bytes.len()), target) {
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
                        digest: hash_bytes(bytes),
                        bytes: bytes.to_vec(),
                    };
                    let id = self.cluster.fields.datagrams.insert(datagram);
                    let host = &mut self.cluster.fields.entries[victim.get()].host;
                    self.engine.push(now + Duration::from_nanos(delay), victim, host, Due::Deliver(id));
                }
                let arrives = now + Duration::from_nanos(delay);
                Fate::Carried { arrives, copies: 1 + u8::from(duplicate_delay.is_some()), damaged: false }
            }
        };

        self.observe(&Happening::Forged { name: victim, from: source.addr(), to, bytes, fate })
    }
}
