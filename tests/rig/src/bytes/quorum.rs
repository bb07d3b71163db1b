//! Fuzzes one member of a three-member cluster with roster changes, and with roster parts from its peers.

use core::time::Duration;

use bruit_core::quorum::{NodeStatus, QuorumState, Roster, RosterChange, RosterVersion, Rule, Seat};
use bruit_core::wire::{self, Candidacy, Header, HeldRoster, Message, RosterAsk, RosterPart};
use bruit_core::{Command, Config, Event, Generation, Node, NodeId, Outbox, Time, virtual_addr};

use super::choices::Choices;
use super::group::{self, CLUSTER, Group, MEMBERS, dispatch};

/// Runs the fuzz target `quorum`. A node changes its roster, and two peers offer it complete, truncated and
/// invalid rosters. It also leaves, joins and ticks. After each event its invariants hold, every datagram
/// fits the MTU, its roster version has not decreased, and it reports a quorum only if it sees a majority.
///
/// # Panics
/// One of these guarantees is violated.
pub fn quorum(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let mut config = Config::lan(CLUSTER);
    config.quorum.timeout = Duration::from_secs(1 + u64::from(choices.byte()));

    let Group { node, peers, now, .. } = Group::joined(&config);
    let mut harness = Harness {
        node,
        peers,
        now,
        out: Outbox::new(),
        version: RosterVersion::NONE,
        generation: Generation::UNKNOWN,
        offered: Vec::new(),
    };

    while !choices.is_empty() {
        harness.step(&mut choices);
    }
}

struct Harness {
    node: Node,
    peers: Vec<Header>,
    now: Time,
    out: Outbox,
    version: RosterVersion,
    generation: Generation,
    /// The encoded roster that the peers offer.
    offered: Vec<u8>,
}

/// Returns a roster of a few nodes, some of which are members.
fn roster(choices: &mut Choices<'_>) -> Roster {
    let seat = |choices: &mut Choices<'_>| {
        let id = NodeId(1 + u64::from(choices.byte()) % (MEMBERS + 2));
        let flags = choices.byte();
        let seat = Seat::new(id.to_string()).domain(["", "east", "west"][usize::from(flags) % 3]);
        (id, Seat { voter: flags & 8 != 0, addr: (flags & 16 != 0).then(|| virtual_addr(id.0)), ..seat })
    };
    let nodes = (0..choices.byte() % 6).map(|_| seat(choices)).collect();

    let rule = [Rule::Majority, Rule::ActiveDomains, Rule::Always][choices.position(3)];
    let mut roster = Roster { rule, closed: choices.byte() < 60, nodes, ..Roster::default() };
    if choices.byte() < 60 && roster.nodes.values().any(|seat| seat.domain == "east") {
        roster.inactive.insert("east".into());
    }
    roster
}

/// Returns the part of a member record that says which roster the member holds. The cluster generation is
/// chosen from a small set.
fn roster_extension(version: u32, choices: &mut Choices<'_>) -> HeldRoster {
    let origin = u64::from(choices.byte() % 4) << 61 | u64::from(choices.byte() % 2) << 16;
    HeldRoster { generation: origin | u64::from(choices.byte() % 3), version, since: choices.byte().into() }
}

impl Harness {
    fn step(&mut self, choices: &mut Choices<'_>) {
        match choices.byte() % 10 {
            0..=4 => self.receive(choices),
            5 | 6 => {
                let change = match choices.byte() % 5 {
                    0 | 1 => RosterChange::Replace(roster(choices)),
                    2 => RosterChange::Remove(NodeId(u64::from(choices.byte() % 5))),
                    3 => RosterChange::Move { domain: "west".into() },
                    _ => RosterChange::SetActive { domain: "east".into(), active: choices.byte() < 128 },
                };
                self.dispatch(Event::Command(Command::ChangeRoster(change)));
            }
            7 => {
                let command = match choices.byte() % 5 {
                    0 => Command::Join { seeds: vec![virtual_addr(2)] },
                    1 => Command::Leave { within: Duration::from_millis(u64::from(choices.byte())) },
                    2 => Command::GiveUpVote,
                    _ => Command::SetStatus {
                        id: NodeId(u64::from(choices.byte() % 5)),
                        status: if choices.byte() < 128 { NodeStatus::Down } else { NodeStatus::SuspectDown },
                    },
                };
                self.dispatch(Event::Command(command));
            }
            _ => {
                self.now = self.now + choices.step();
                self.dispatch(Event::Tick);
                assert!(
                    self.node.next_wake().is_none_or(|wake| wake > self.now),
                    "a tick handles all due timers"
                );
            }
        }
    }

    fn receive(&mut self, choices: &mut Choices<'_>) {
        let peer = choices.position(self.peers.len());
        let mut body = Vec::new();
        let version = match choices.byte() {
            0..=60 => u32::from(choices.byte()) << 12 | u32::from(choices.byte()),
            61..=70 => u32::MAX,
            _ => self.version.bits(),
        };

        match choices.byte() % 4 {
            0 => Message::from(RosterAsk { version, offset: choices.byte().into() }).encode(&mut body),
            1 => {
                // The peer announces a new roster version.
                self.offered =
                    if choices.byte() < 40 { choices.bytes(60).to_vec() } else { roster(choices).bytes() };
                let number = (self.version.number() + 1).min(RosterVersion::of(u32::MAX >> 12, &[]).number());
                let roster = if choices.byte() < 40 {
                    version
                } else {
                    RosterVersion::of(number, &self.offered).bits()
                };

                let roster_extension = (choices.byte() < 128).then(|| roster_extension(roster, choices));
                // A member with an unverified roster announces version 0.
                let followed = if choices.byte() < 40 { 0 } else { roster };
                let header = &mut self.peers[peer];
                let gives_up_vote = choices.byte() < 40;
                body = group::record_with(
                    header,
                    followed,
                    Candidacy::default(),
                    roster_extension,
                    gives_up_vote,
                );
            }
            _ => {
                let number = (self.version.number() + 1).min(RosterVersion::of(u32::MAX >> 12, &[]).number());
                let offset = if choices.byte() < 200 { 0 } else { usize::from(choices.byte()) };
                let part = RosterPart {
                    version: RosterVersion::of(number, &self.offered).bits(),
                    len: u32::try_from(self.offered.len()).expect("the length fits in its field"),
                    offset: u32::try_from(offset).expect("the length fits in its field"),
                    bytes: self.offered.get(offset..).unwrap_or_default(),
                };
                Message::from(part).encode(&mut body);
            }
        }

        let header = self.peers[peer];
        let bytes = wire::compose(&header, &body);
        self.dispatch(Event::Datagram { from: virtual_addr(header.sender.0), bytes: &bytes });
    }

    fn dispatch(&mut self, event: Event<'_>) {
        dispatch(&mut self.node, event, self.now, &mut self.out);

        let quorum = self.node.quorum();
        let generation = quorum.generation();
        let version = quorum.version();
        let now = (generation.turn(), version, generation);
        let before = (self.generation.turn(), self.version, self.generation);
        assert!(now >= before, "a roster is only replaced by a later roster");
        self.generation = generation;
        self.version = version;

        let Some(roster) = quorum.roster().filter(|roster| roster.rule != Rule::Always) else { return };
        if quorum.quorum_state() == QuorumState::Up {
            let is_up = |id| id == self.node.id() || quorum.status(id) == Some(NodeStatus::Up);
            let voters =
                || roster.nodes.iter().filter(|(_, seat)| seat.voter && roster.is_active(&seat.domain));
            let up = voters().filter(|(id, seat)| !seat.removed && is_up(**id)).count();
            assert!(up * 2 > voters().count(), "{up} of {} voters are up", voters().count());
        }
    }
}
