//! A few nodes on a perfect wire, for unit tests: what happens when nothing goes wrong, and at single faults. Loss,
//! cuts and storms are the simulator's. Every node is in every multicast group, and hears what it sends there itself.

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

/// Nodes `1..=n`, node i at `10.0.0.i:7`, one millisecond apart.
#[derive(Clone)]
pub(crate) struct Lan {
    pub(crate) nodes: BTreeMap<u64, Node>,
    pub(crate) now: Time,
    pub(crate) wires: BTreeMap<(Time, u64), (SocketAddr, SocketAddr, Vec<u8>)>,
    pub(crate) sent: u64,
    pub(crate) notices: Vec<(u64, Notice<'static>)>,
    pub(crate) deaf: Vec<u64>,
    /// The links that lose everything, as sender and receiver.
    pub(crate) broken: Vec<(u64, u64)>,
    /// Datagrams that hold a message of one of these kinds are lost.
    pub(crate) lost: Vec<Kind>,
    /// How many messages of each kind were sent.
    pub(crate) kinds: BTreeMap<Kind, u64>,
    pub(crate) answers: Vec<(u64, Result<Answer, Rejected>)>,
    pub(crate) stored: Vec<(u64, Slot, u64, Vec<u8>)>,
    /// Whether the disk confirms ballots. Otherwise a test must do that.
    pub(crate) confirms_ballots: bool,
    /// The time that a write of the ballot takes, and the writes in flight with their node and serial number.
    pub(crate) ballot_delay: Duration,
    ballot_writes: BTreeSet<(Time, u64, u64)>,
    /// The time that a datagram takes.
    pub(crate) delay: Duration,
    /// The further settings of the nodes that start from now on.
    pub(crate) extended: ExtendedConfig,
    events: u64,
}

pub(crate) fn addr(id: u64) -> SocketAddr {
    format!("10.0.0.{id}:7").parse().expect("an address")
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
        let now = Time::ZERO;
        let (wires, notices) = (BTreeMap::new(), Vec::new());
        let mut lan = Self {
            nodes: BTreeMap::new(),
            now,
            wires,
            sent: 0,
            notices,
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
            events: 0,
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
        self.nodes.insert(id, node.expect("a good configuration"));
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
        let (_, answer) = self.answers.last().expect("a command is answered");
        assert!(answer.is_ok(), "{answer:?}");
    }

    /// Gives a node a command that it must refuse, and returns the reason.
    pub(crate) fn refused(&mut self, id: u64, command: Command) -> Rejected {
        self.event(id, Event::Command(command));
        let (_, answer) = self.answers.pop().expect("a command is answered");
        answer.expect_err("the command is to be refused")
    }

    pub(crate) fn event(&mut self, id: u64, event: Event<'_>) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let ticks = matches!(event, Event::Tick);
        let actions = node.handle(event, self.now);
        self.events += 1;
        // A check walks through everything that the node holds.
        if node.store().usage().entries < 1_000 || self.events.is_multiple_of(500) {
            node.check();
        }
        let (mut reseed, mut durable) = (false, Vec::new());
        for action in actions {
            match action {
                Action::Send { to, bytes } => {
                    self.sent += 1;
                    let described = describe(&bytes).expect("nodes write what can be read");
                    let kinds: Vec<Kind> = described.kinds().collect();
                    kinds.iter().for_each(|kind| *self.kinds.entry(*kind).or_insert(0) += 1);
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
                    assert!(!ticks || at > self.now, "after a tick the next one lies ahead")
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

    pub(crate) fn run(&mut self, millis: u64) {
        let end = self.now + Duration::from_millis(millis);
        loop {
            let wake = self.nodes.iter().filter_map(|(id, node)| Some((node.next_wake()?, *id))).min();
            let wire = self.wires.first_key_value().map(|(at, _)| at.0);

            let next = wire.into_iter().chain(wake.map(|(at, _)| at)).fold(end, Time::min);
            if let Some(&(at, id, serial)) = self.ballot_writes.first().filter(|write| write.0 <= next) {
                self.ballot_writes.pop_first();
                self.now = at;
                self.event(id, Event::Stored { slot: Slot::Ballot, serial });
                continue;
            }

            match (wire, wake) {
                (Some(at), wake) if at <= end && wake.is_none_or(|(wake, _)| at <= wake) => {
                    self.now = at;
                    let (_, (from, to, bytes)) = self.wires.pop_first().expect("just seen");
                    let hears = |(id, node): &(&u64, &Node)| {
                        (to.ip().is_multicast() || node.addr() == to) && !self.deaf.contains(id)
                    };
                    let ids: Vec<u64> = self.nodes.iter().filter(hears).map(|(id, _)| *id).collect();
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
        let of = |(id, notice): &(u64, Notice<'static>)| {
            let Notice::Member { change, member } = notice else { return None };
            (*id == observer && member.id.0 == subject).then_some(*change)
        };
        self.notices.iter().filter_map(of).collect()
    }

    pub(crate) fn agree(&self) -> bool {
        let mut roots: Vec<_> = self.nodes.values().map(Node::roots).collect();
        roots.dedup();
        roots.len() == 1
    }
}

/// Calls a subsystem directly, as node 1 at `now`. Returns the result and the counters that the call raised.
pub(crate) fn with_ctx<R>(now: Time, call: impl FnOnce(&mut Ctx<'_>) -> R) -> (R, Stats) {
    let config = Config::lan("test");
    let (mut out, mut stats, mut signals) = (Outbox::new(), Stats::default(), Signals::default());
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
