//! A few nodes on a reliable network, for unit tests of normal operation and of single faults.
//!
//! Use the simulator for random loss, partitions and combined faults. Every node belongs to every multicast
//! group, and receives its own multicasts.

use std::collections::{BTreeMap, BTreeSet};
use std::vec::Vec;

use core::net::SocketAddr;
use core::time::Duration;

use crate::api::action::{Action, MemberChange, Notice};
use crate::api::boot::Boot;
use crate::api::command::{Answer, Command};
use crate::api::event::Event;
use crate::api::stats::Stats;
use crate::base::id::{Incarnation, MemberState, NodeId, Slot};
use crate::base::time::Time;
use crate::config::{Config, ExtendedConfig};
use crate::context::{Ctx, Signals};
use crate::error::Rejected;
use crate::link::{Link, Outbox};
use crate::node::Node;
use crate::wire::{Kind, describe};

/// A network of nodes `1..=n`. Node i has the address `10.0.0.i:7`, and the default latency is 1 ms.
#[derive(Clone)]
pub(crate) struct Lan {
    pub(crate) nodes: BTreeMap<u64, Node>,
    pub(crate) now: Time,
    /// The datagrams in flight, by arrival time and send order, as (source, destination, bytes).
    pub(crate) wires: BTreeMap<(Time, u64), (SocketAddr, SocketAddr, Vec<u8>)>,
    pub(crate) sent: u64,
    pub(crate) notices: Vec<(u64, Notice<'static>)>,
    /// The nodes that receive no datagrams.
    pub(crate) deaf: Vec<u64>,
    /// The links that drop every datagram, as (sender, receiver).
    pub(crate) broken: Vec<(u64, u64)>,
    /// Datagrams that contain a message of one of these kinds are dropped.
    pub(crate) lost: Vec<Kind>,
    /// How many messages of each kind were sent.
    pub(crate) kinds: BTreeMap<Kind, u64>,
    pub(crate) answers: Vec<(u64, Result<Answer, Rejected>)>,
    /// All disk writes, as (node, slot, serial number, bytes).
    pub(crate) stored: Vec<(u64, Slot, u64, Vec<u8>)>,
    /// Whether ballot writes are confirmed automatically. Otherwise the test must confirm them.
    pub(crate) confirms_ballots: bool,
    /// The latency of a ballot write.
    pub(crate) ballot_delay: Duration,
    /// The ballot writes in flight, as (completion time, node, serial number).
    ballot_writes: BTreeSet<(Time, u64, u64)>,
    /// The one-way latency of a datagram.
    pub(crate) delay: Duration,
    /// The extended settings for nodes that start later.
    pub(crate) extended: ExtendedConfig,
    event_count: u64,
}

pub(crate) fn addr(id: u64) -> SocketAddr {
    format!("10.0.0.{id}:7").parse().expect("the address is valid")
}

pub(crate) fn boot(id: u64, epoch: u64) -> Boot {
    let mut seed = [0; 32];
    seed[..8].copy_from_slice(&id.to_le_bytes());
    seed[8..16].copy_from_slice(&epoch.to_le_bytes());
    Boot::new(NodeId(id), format!("node-{id}"), addr(id), epoch, seed)
}

impl Lan {
    pub(crate) fn new(n: u64) -> Self {
        Self::with(n, &Config::lan("test"))
    }

    pub(crate) fn with(n: u64, config: &Config) -> Self {
        let mut lan = Self {
            nodes: BTreeMap::new(),
            now: Time::ZERO,
            wires: BTreeMap::new(),
            sent: 0,
            notices: Vec::new(),
            deaf: Vec::new(),
            broken: Vec::new(),
            lost: Vec::new(),
            kinds: BTreeMap::new(),
            answers: Vec::new(),
            stored: Vec::new(),
            confirms_ballots: false,
            ballot_delay: Duration::ZERO,
            ballot_writes: BTreeSet::new(),
            delay: Duration::from_millis(1),
            extended: ExtendedConfig::default(),
            event_count: 0,
        };

        for id in 1..=n {
            lan.start(boot(id, 1), config);
        }
        lan
    }

    pub(crate) fn start(&mut self, boot: Boot, config: &Config) {
        self.start_with_seeds(boot.id.0, boot, config, &[1]);
    }

    /// Starts a process under the key `id`, with the addresses of the nodes `seeds` as its seeds.
    pub(crate) fn start_with_seeds(&mut self, id: u64, boot: Boot, config: &Config, seeds: &[u64]) {
        let node = Node::new_extended(boot, config.clone(), self.extended.clone(), self.now);
        self.nodes.insert(id, node.expect("the configuration is valid"));
        self.command(id, Command::Join { seeds: seeds.iter().copied().map(addr).collect() });
    }

    /// Returns the next boot of a node, with the latest content of its disk. The wall clock started at 1.
    pub(crate) fn boot_from_disk(&self, id: u64) -> Boot {
        let mut boot = boot(id, 1 + self.now.as_nanos());
        let latest = |slot| self.stored.iter().rfind(|write| (write.0, write.1) == (id, slot));
        boot.restore(|slot| latest(slot).map(|(.., bytes)| bytes.clone()));
        boot
    }

    pub(crate) fn command(&mut self, id: u64, command: Command) {
        self.event(id, Event::Command(command));
        let (_, answer) = self.answers.last().expect("every command has a result");
        assert!(answer.is_ok(), "{answer:?}");
    }

    /// Submits a command that the node must reject, and returns the reason.
    pub(crate) fn refused(&mut self, id: u64, command: Command) -> Rejected {
        self.event(id, Event::Command(command));
        let (_, answer) = self.answers.pop().expect("every command has a result");
        answer.expect_err("the node must reject the command")
    }

    pub(crate) fn event(&mut self, id: u64, event: Event<'_>) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let is_tick = matches!(event, Event::Tick);
        let actions = node.handle(event, self.now);
        self.event_count += 1;

        // The invariant check scans the node's whole state, so it runs less often for a large store.
        if node.store().usage().entries < 1_000 || self.event_count.is_multiple_of(500) {
            node.check();
        }

        let mut reseed = false;
        let mut durable = Vec::new();
        for action in actions {
            match action {
                Action::Send { to, bytes } => {
                    self.sent += 1;
                    let described = describe(&bytes).expect("nodes send only valid datagrams");
                    let kinds: Vec<Kind> = described.kinds().collect();
                    for kind in &kinds {
                        *self.kinds.entry(*kind).or_insert(0) += 1;
                    }

                    let is_broken = self.broken.iter().any(|link| link.0 == id && addr(link.1) == to);
                    if is_broken || kinds.iter().any(|kind| self.lost.contains(kind)) {
                        continue;
                    }

                    let at = (self.now + self.delay, self.sent);
                    self.wires.insert(at, (node.addr(), to, bytes.into_owned()));
                }
                Action::Notify(notice) => self.notices.push((id, notice)),
                Action::Answer(answer) => self.answers.push((id, answer)),
                Action::Store { slot, serial, bytes } => {
                    if slot == Slot::Ballot && !self.ballot_delay.is_zero() {
                        self.ballot_writes.insert((self.now + self.ballot_delay, id, serial));
                    } else if matches!(slot, Slot::Map | Slot::Life | Slot::Roster)
                        || slot == Slot::Ballot && self.confirms_ballots
                    {
                        durable.push((slot, serial));
                    }
                    self.stored.push((id, slot, serial, bytes.into_owned()));
                }
                Action::Reseed => reseed = true,
                Action::WakeAt(at) => {
                    assert!(!is_tick || at > self.now, "the wake-up after a tick must be in the future")
                }
            }
        }

        for (slot, serial) in durable {
            self.event(id, Event::Stored { slot, serial });
        }
        if reseed {
            self.sent += 1;
            self.event(id, Event::Seed([u8::try_from(self.sent % 251).expect("a byte"); 32]));
        }
    }

    /// Advances the time by `millis`. Simultaneous events run in this order: ballot writes, datagrams, ticks.
    pub(crate) fn run(&mut self, millis: u64) {
        let end = self.now + Duration::from_millis(millis);
        loop {
            let wake = self.nodes.iter().filter_map(|(id, node)| Some((node.next_wake()?, *id))).min();
            let arrival = self.wires.first_key_value().map(|(at, _)| at.0);

            let next = arrival.into_iter().chain(wake.map(|(at, _)| at)).fold(end, Time::min);
            if let Some(&(at, id, serial)) = self.ballot_writes.first().filter(|write| write.0 <= next) {
                self.ballot_writes.pop_first();
                self.now = at;
                self.event(id, Event::Stored { slot: Slot::Ballot, serial });
                continue;
            }

            match (arrival, wake) {
                (Some(at), wake) if at <= end && wake.is_none_or(|(wake, _)| at <= wake) => {
                    self.now = at;
                    let (_, (from, to, bytes)) = self.wires.pop_first().expect("a datagram is in flight");
                    let receives = |(id, node): &(&u64, &Node)| {
                        (to.ip().is_multicast() || node.addr() == to) && !self.deaf.contains(id)
                    };
                    let ids: Vec<u64> = self.nodes.iter().filter(receives).map(|(id, _)| *id).collect();
                    for id in ids {
                        self.event(id, Event::Datagram { from, bytes: &bytes });
                    }
                }
                (_, Some((at, id))) if at <= end => {
                    self.now = at;
                    self.event(id, Event::Tick);
                }
                _ => break,
            }
        }

        self.now = end;
    }

    pub(crate) fn states(&self, id: u64) -> Vec<(u64, MemberState)> {
        self.nodes[&id].members().map(|member| (member.id.0, member.state)).collect()
    }

    pub(crate) fn changes(&self, observer: u64, subject: u64) -> Vec<MemberChange> {
        let matching_change = |(id, notice): &(u64, Notice<'static>)| {
            let Notice::Member { change, member } = notice else { return None };
            (*id == observer && member.id.0 == subject).then_some(*change)
        };
        self.notices.iter().filter_map(matching_change).collect()
    }

    /// Returns whether all nodes have the same root hashes.
    pub(crate) fn agree(&self) -> bool {
        let mut roots: Vec<_> = self.nodes.values().map(Node::roots).collect();
        roots.dedup();
        roots.len() == 1
    }
}

/// Calls a subsystem directly, as node 1 at `now`. Returns the result and the counters after the call.
pub(crate) fn with_ctx<R>(now: Time, call: impl FnOnce(&mut Ctx<'_>) -> R) -> (R, Stats) {
    let config = Config::lan("test");
    let mut out = Outbox::new();
    let mut stats = Stats::default();
    let mut signals = Signals::default();
    let mut link = Link::new(0, NodeId(1), Incarnation::first(1), 0, config.mtu);

    let result = call(&mut Ctx {
        extended: &ExtendedConfig::default(),
        now,
        config: &config,
        roots: [0; crate::reconcile::TABLES],
        kv: crate::wire::KvSummary::Silent,
        out: &mut out,
        stats: &mut stats,
        link: &mut link,
        signals: &mut signals,
        forwarded: None,
        backoff: 1,
    });
    (result, stats)
}
