//! A test network with loss, partitions and NAT, in which a process's key, id and address are independent.

use core::time::Duration;
use std::collections::BTreeSet;
use std::string::String;

use crate::api::action::{Action, MemberChange, Notice};
use crate::api::command::Command;
use crate::api::event::Event;
use crate::base::id::{Incarnation, Rank};
use crate::base::rng::Stream;
use crate::lan::{Lan, addr, boot};
use crate::membership::*;
use crate::node::Node;
use crate::wire::{Kind, RecordFields, describe};

/// Encodes a record with an empty name.
pub(super) fn record(id: u64, incarnation: Incarnation, rank: Rank, at: SocketAddr) -> Vec<u8> {
    let fields = RecordFields { rank, ..RecordFields::new(NodeId(id), incarnation, at) };
    fields.encode()
}

/// Delivers `datagrams` to node 1 and runs for `millis`. Returns the number of datagrams and bytes sent to
/// `victim`.
pub(super) fn traffic_to_victim(
    lan: &mut Lan,
    datagrams: &[(SocketAddr, Vec<u8>)],
    victim: SocketAddr,
    millis: u64,
) -> (usize, usize) {
    let mut count = 0;
    let mut total = 0;
    let mut collect = |lan: &mut Lan| {
        lan.wires.retain(|_, (_, to, bytes)| {
            if *to == victim {
                count += 1;
                total += bytes.len();
            }
            *to != victim
        });
    };

    for (from, bytes) in datagrams {
        lan.event(1, Event::Datagram { from: *from, bytes });
        collect(lan);
    }

    for _ in 0..millis {
        lan.run(1);
        collect(lan);
    }
    (count, total)
}

/// For each (observer, member), the last notified change and the state that the notices imply.
pub(super) type LastNotices = BTreeMap<(u64, u64), (MemberChange, Option<MemberState>)>;

/// A network of processes by key. Process k is at `addr(k)` unless it has moved, regardless of its id and
/// advertised address.
pub(super) struct Net {
    pub(super) nodes: BTreeMap<u64, Node>,
    /// The datagrams in flight by arrival time, as (sender, destination, bytes).
    in_flight: BTreeMap<(Time, u64), (u64, SocketAddr, Vec<u8>)>,
    pub(super) now: Time,
    serial: u64,
    pub(super) rng: Rng,
    /// The packet loss in percent.
    pub(super) loss: usize,
    /// The partition side of each process. Unlisted processes are on side 0.
    pub(super) side: BTreeMap<u64, u8>,
    /// Pairs of processes that cannot reach each other, with the lower key first.
    pub(super) broken_links: BTreeSet<(u64, u64)>,
    /// The external addresses of processes behind a NAT. Datagrams to these addresses are delivered too.
    pub(super) nat: BTreeMap<u64, SocketAddr>,
    /// The current addresses of processes that have moved.
    pub(super) moved: BTreeMap<u64, SocketAddr>,
    pub(super) notices: Vec<(u64, Time, Notice<'static>)>,
    /// The processes that stopped because of an id conflict although no duplicate was running.
    pub(super) false_stops: Vec<(u64, Time, u64)>,
    pub(super) kinds: BTreeMap<Kind, u64>,
    /// The datagrams to addresses without a process, as (sender, destination, bytes).
    pub(super) undeliverable: Vec<(u64, SocketAddr, Vec<u8>)>,
}

impl Net {
    pub(super) fn new() -> Self {
        Self {
            nodes: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            now: Time::from_secs(1),
            serial: 0,
            rng: Rng::new([4; 32], Stream::Membership),
            loss: 0,
            side: BTreeMap::new(),
            broken_links: BTreeSet::new(),
            nat: BTreeMap::new(),
            moved: BTreeMap::new(),
            notices: Vec::new(),
            false_stops: Vec::new(),
            kinds: BTreeMap::new(),
            undeliverable: Vec::new(),
        }
    }

    /// Starts a process whose id is its key.
    pub(super) fn begin(
        &mut self,
        key: u64,
        advertised: SocketAddr,
        seeds: Vec<SocketAddr>,
        config: &Config,
    ) {
        self.start(key, key, 10 + self.serial, advertised, seeds, config);
    }

    pub(super) fn start(
        &mut self,
        key: u64,
        id: u64,
        epoch: u64,
        advertised: SocketAddr,
        seeds: Vec<SocketAddr>,
        config: &Config,
    ) {
        let mut boot = boot(id, epoch);
        boot.addr = advertised;
        self.serial += 1;
        boot.seed[16..24].copy_from_slice(&self.serial.to_le_bytes());
        boot.seed[24] = 1;

        // Discard the notices of the previous process with this key.
        self.notices.retain(|(owner, ..)| *owner != key);
        self.nodes.insert(key, Node::new(boot, config.clone(), self.now).expect("a valid configuration"));
        self.event(key, Event::Command(Command::Join { seeds }));
    }

    /// Returns a process's real address.
    pub(super) fn addr_of(&self, key: u64) -> SocketAddr {
        self.moved.get(&key).copied().unwrap_or(addr(key))
    }

    pub(super) fn event(&mut self, key: u64, event: Event<'_>) {
        let Some(node) = self.nodes.get_mut(&key) else { return };
        let actions = node.handle(event, self.now);
        node.check();

        let id = node.id().0;
        let mut stopped = false;
        let mut reseed = false;
        for action in actions {
            match action {
                Action::Send { to, bytes } => {
                    for kind in describe(&bytes).expect("nodes send valid datagrams").kinds() {
                        *self.kinds.entry(kind).or_insert(0) += 1;
                    }
                    self.serial += 1;
                    let to = if to.ip().is_unspecified() { self.addr_of(key) } else { to };
                    let at = (self.now + Duration::from_millis(1), self.serial);
                    self.in_flight.insert(at, (key, to, bytes.into_owned()));
                }
                Action::Notify(notice) => {
                    stopped |= matches!(notice, Notice::IdentityConflict { stopped: true, .. });
                    self.notices.push((key, self.now, notice));
                }
                Action::Reseed => reseed = true,
                Action::Answer(_) | Action::Store { .. } | Action::WakeAt(_) => {}
            }
        }

        if stopped && self.running(id).is_empty() {
            self.false_stops.push((key, self.now, id));
        }
        if reseed {
            self.seed(key);
        }
    }

    pub(super) fn seed(&mut self, key: u64) {
        self.serial += 1;
        let mut seed = [3; 32];
        seed[..8].copy_from_slice(&self.serial.to_le_bytes());
        self.event(key, Event::Seed(seed));
    }

    /// Decides whether a datagram is delivered, given partitions and loss.
    fn is_delivered(&mut self, from: u64, to: u64) -> bool {
        let side = |key| self.side.get(&key).copied().unwrap_or(0);
        let is_blocked = side(from) != side(to) || self.broken_links.contains(&(from.min(to), from.max(to)));
        !is_blocked && (self.loss == 0 || self.rng.below(100) >= self.loss)
    }

    pub(super) fn run(&mut self, millis: u64) {
        let end = self.now + Duration::from_millis(millis);
        loop {
            let wake = self.nodes.iter().filter_map(|(key, node)| Some((node.next_wake()?, *key))).min();
            let wire = self.in_flight.first_key_value().map(|(at, _)| at.0);
            match (wire, wake) {
                (Some(at), wake) if at <= end && wake.is_none_or(|(wake, _)| at <= wake) => {
                    self.now = self.now.max(at);
                    let (_, (key, to, bytes)) = self.in_flight.pop_first().expect("a datagram is in flight");
                    let is_at = |other: &u64| self.addr_of(*other) == to || self.nat.get(other) == Some(&to);
                    if to.ip().is_loopback() && !self.nat.values().any(|source| *source == to) {
                        // Each process has its own host, unless its NAT address is a loopback address.
                        let from = SocketAddr::new(to.ip(), self.addr_of(key).port());
                        self.event(key, Event::Datagram { from, bytes: &bytes });
                        continue;
                    }

                    let Some(other) = self.nodes.keys().copied().find(|other| is_at(other)) else {
                        self.undeliverable.push((key, to, bytes));
                        continue;
                    };
                    if self.is_delivered(key, other) {
                        let from = self.nat.get(&key).copied().unwrap_or(self.addr_of(key));
                        self.event(other, Event::Datagram { from, bytes: &bytes });
                    }
                }
                (_, Some((at, key))) if at <= end => {
                    self.now = self.now.max(at);
                    self.event(key, Event::Tick);
                }
                _ => break,
            }
        }
        self.now = self.now.max(end);
    }

    /// Returns the keys of the running processes with this id.
    pub(super) fn running(&self, id: u64) -> Vec<u64> {
        let runs = |node: &Node| node.id().0 == id && node.phase() == Phase::Running;
        self.nodes.iter().filter(|(_, node)| runs(node)).map(|(key, _)| *key).collect()
    }

    pub(super) fn state(&self, observer: u64, subject: u64) -> Option<MemberState> {
        self.nodes[&observer].member(NodeId(subject)).map(|member| member.state)
    }

    pub(super) fn changes(&self, observer: u64, subject: u64) -> Vec<MemberChange> {
        let as_change = |(key, _, notice): &(u64, Time, Notice<'static>)| {
            let Notice::Member { change, member } = notice else { return None };
            (*key == observer && member.id.0 == subject).then_some(*change)
        };
        self.notices.iter().filter_map(as_change).collect()
    }

    /// Replays the member notices of every observer. Processes with keys from `resumed` up may be clones,
    /// whose earlier notices are missing.
    ///
    /// # Errors
    /// Describes the first notice that violates the order documented in `MemberChange`.
    pub(super) fn replay_notices(&self, resumed: u64) -> Result<LastNotices, String> {
        use MemberChange as C;
        let mut latest = LastNotices::new();
        for (key, at, notice) in &self.notices {
            let Notice::Member { change, member } = notice else { continue };
            let before = latest.get(&(*key, member.id.0)).copied();
            let previous = before.map(|(change, _)| change);
            let live =
                matches!(previous, Some(C::Up | C::Updated | C::Restarted | C::Suspected | C::Refuted));
            let (is_valid, shown) = match change {
                C::Up => (!live, Some(MemberState::Alive)),
                C::Refuted => (live, Some(MemberState::Alive)),
                C::Updated | C::Restarted => (live, before.and_then(|(_, state)| state)),
                C::Suspected => (live, Some(MemberState::Suspect)),
                C::Down => (live, Some(MemberState::Down)),
                C::Left => (live || previous == Some(C::Down), Some(MemberState::Left)),
                C::Forgotten => (matches!(previous, Some(C::Down | C::Left)), None),
            };

            if !is_valid && (previous.is_some() || *key < resumed) {
                return Err(std::format!("{at} at {key}: {change:?} of {} after {previous:?}", member.id));
            }
            latest.insert((*key, member.id.0), (*change, shown));
        }
        Ok(latest)
    }
}
