//! The send path of a datagram: filtering, unicast or multicast routing, and scheduling the delivery.

use core::net::SocketAddr;
use core::time::Duration;

use bruit_core::Time;

use super::engine::InterceptedDatagram;
use super::io::Io;
use super::queue::Due;
use crate::base::{Index, hash_bytes, scale};
use crate::network::{
    AddressNumber, BRIDGE, BRUIT_PORT, Damage, Datagram, Destination, DropReason, Endpoint, Fate, Port,
    Recipient, Verdict,
};

/// A datagram that is about to be sent.
#[derive(Clone, Copy)]
struct Outgoing<'a> {
    port: Port,
    bytes: &'a [u8],
    digest: u64,
    /// The source that the receiver sees.
    source: Endpoint,
    /// The time at which the datagram has left its host.
    departs: Time,
}

impl Io<'_> {
    pub(super) fn transmit(&mut self, port: Port, to: SocketAddr, bytes: &[u8]) {
        self.transmit_from(None, port, to, bytes);
    }

    /// Sends a datagram from the source port `from`, or from the default port.
    pub(super) fn transmit_from(&mut self, from: Option<u16>, port: Port, to: SocketAddr, bytes: &[u8]) {
        let digest = hash_bytes(bytes);
        let default = Endpoint::in_default_lan(self.host.address);
        let source = Endpoint { port: from.unwrap_or(default.port), ..default };
        let fate = if self.engine.filter.is_some() && port == BRUIT_PORT {
            self.filter(bytes, source, to)
        } else {
            self.route(Outgoing { port, bytes, digest, source, departs: self.now }, to)
        };

        self.engine.hash.add(digest ^ port.0 as u64);
        self.engine.outputs.record_datagram(to, port, bytes, fate);
    }

    /// Applies the message filter to a node's datagram, and sends the remainder.
    fn filter(&mut self, bytes: &[u8], source: Endpoint, to: SocketAddr) -> Fate {
        let owner = self.network.owner(to, self.addresses);
        let filter = self.engine.filter.as_ref();
        match filter.and_then(|filter| filter.apply(self.me, owner, bytes)) {
            Some(remainder) => {
                let digest = hash_bytes(&remainder);
                self.route(
                    Outgoing { port: BRUIT_PORT, digest, bytes: &remainder, source, departs: self.now },
                    to,
                )
            }
            None => self.network.drop_at_sender(bytes.len(), DropReason::Filtered),
        }
    }

    fn route(&mut self, mut datagram: Outgoing<'_>, to: SocketAddr) -> Fate {
        if let Some(machine) = self.engine.resources.get(self.me) {
            let len = datagram.bytes.len();
            match machine.egress.admit(self.now.max(machine.cpu_idle_at), len) {
                Some(departs) => datagram.departs = departs,
                None => return self.network.drop_at_sender(len, DropReason::Loss),
            }
        }

        if to.ip().is_multicast() {
            return self.multicast(datagram);
        }
        if to == BRIDGE {
            let returned = Outgoing { source: datagram.source.on_bridge(), ..datagram };
            return self.send_over_link(returned, Some(self.host.address), Some(self.me));
        }
        if self.network.has_topology() {
            return self.route_via_topology(datagram, to);
        }

        let target = self.addresses.number(to);
        let owner = target.and_then(|target| self.addresses.owner(target));
        self.send_over_link(datagram, target, owner)
    }

    /// Routes a datagram through the topology, which determines reachability and the visible source address.
    #[cold]
    fn route_via_topology(&mut self, datagram: Outgoing<'_>, to: SocketAddr) -> Fate {
        let from = (self.me, self.host.address, datagram.source.port);
        let destination = self.network.topology_mut().route(self.now, from, to, self.addresses);

        match destination {
            Some(Destination { source, recipient: Recipient::Process(owner, target) }) => {
                self.send_over_link(Outgoing { source, ..datagram }, Some(target), Some(owner))
            }
            Some(Destination { source, recipient: Recipient::Spoofer(victim) }) => {
                self.engine.intercepted.push(InterceptedDatagram {
                    victim,
                    source: source.addr(),
                    bytes: datagram.bytes.to_vec(),
                });
                self.send_over_link(datagram, None, None)
            }
            None => self.send_over_link(datagram, None, None),
        }
    }

    fn send_over_link(
        &mut self,
        datagram: Outgoing<'_>,
        target: Option<AddressNumber>,
        owner: Option<Index>,
    ) -> Fate {
        let verdict = self.network.send(self.now, self.me, owner, datagram.bytes.len());
        match (verdict, target) {
            (Verdict::Drop(reason), _) => Fate::Dropped(reason),
            (Verdict::Carry { .. }, None) => unreachable!("a datagram to an unknown address is not carried"),
            (Verdict::Carry { delay, duplicate_delay, damage }, Some(target)) => {
                self.enqueue_copies(datagram, target, delay, duplicate_delay, damage);
                let arrives = datagram.departs + Duration::from_nanos(delay);
                Fate::Carried {
                    arrives,
                    copies: 1 + u8::from(duplicate_delay.is_some()),
                    damaged: damage.is_some(),
                }
            }
        }
    }

    /// Sends one copy of a multicast datagram to each other process. The simulator treats every process as
    /// subscribed to every multicast group.
    fn multicast(&mut self, datagram: Outgoing<'_>) -> Fate {
        let addresses = self.addresses;
        let me = self.me;
        let mut carried = 0;
        let mut dropped = 0;
        let topology = self.network.topology().cloned();
        let in_lan = |node| topology.as_ref().is_none_or(|topology| topology.is_in_default_lan(node));
        let others = addresses.owned().filter(|(_, owner)| *owner != me && in_lan(me) && in_lan(*owner));

        for (target, owner) in others {
            let verdict = if carried + dropped == 0 {
                self.network.send(self.now, me, Some(owner), datagram.bytes.len())
            } else {
                self.network.fanout(self.now, me, owner, datagram.bytes.len())
            };
            match verdict {
                Verdict::Drop(_) => dropped += 1,
                Verdict::Carry { delay, duplicate_delay, damage } => {
                    carried += 1 + u32::from(duplicate_delay.is_some());
                    self.enqueue_copies(datagram, target, delay, duplicate_delay, damage);
                }
            }
        }

        if carried + dropped == 0 {
            self.network.send(self.now, me, None, datagram.bytes.len());
            return Fate::Dropped(DropReason::Unreachable);
        }
        Fate::Group { carried, dropped }
    }

    fn enqueue_copies(
        &mut self,
        datagram: Outgoing<'_>,
        target: AddressNumber,
        delay: u64,
        duplicate_delay: Option<u64>,
        damage: Option<Damage>,
    ) {
        self.enqueue(datagram, target, delay, damage);
        if let Some(duplicate_delay) = duplicate_delay {
            self.enqueue(datagram, target, duplicate_delay, damage);
        }
    }

    fn enqueue(
        &mut self,
        outgoing: Outgoing<'_>,
        mut target: AddressNumber,
        delay: u64,
        damage: Option<Damage>,
    ) {
        let Outgoing { port, bytes, mut digest, source, departs } = outgoing;
        let mut buffer = self.datagrams.buffer();
        buffer.extend_from_slice(bytes);
        if let Some(damage) = damage {
            damage.apply(&mut buffer);
            digest = hash_bytes(&buffer);
            if let Damage::Misdeliver(word) = damage {
                target = self.addresses.nth(scale(word, self.addresses.len() as u64));
            }
        }

        let datagram = Datagram {
            from: self.me,
            source,
            target,
            port,
            damaged: damage.is_some(),
            sent: self.now,
            digest,
            bytes: buffer,
        };
        let id = self.datagrams.insert(datagram);
        let arrives = departs + Duration::from_nanos(delay);
        self.engine.push(arrives, self.me, self.host, Due::Deliver(id));
    }
}
