//! A member of a group of three whose roster changes, and that receives parts of rosters from the other two.

use core::time::Duration;

use bruit_core::quorum::{NodeStatus, QuorumState, Roster, RosterChange, RosterVersion, Rule, Seat};
use bruit_core::wire::{self, Candidacy, Header, HeldRoster, Message, RosterAsk, RosterPart};
use bruit_core::{Command, Config, Event, Life, Node, NodeId, Outbox, Time, virtual_addr};

use super::choices::Choices;
use super::group::{self, CLUSTER, Group, MEMBERS, give};

/// The body of the fuzz target `quorum`. A node that knows two other members changes its roster, and is offered others, whole, cut and made
/// up. It also leaves, joins and ticks. After each event its own invariants hold, every datagram fits the mtu, its roster never gets an
/// earlier version, and it is up only with the votes that it sees.
///
/// # Panics
/// One of these promises is broken.
pub fn quorum(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let mut config = Config::lan(CLUSTER);
    config.quorum.timeout = Duration::from_secs(1 + u64::from(choices.byte()));
    let Group { node, others, now, .. } = Group::acquainted(&config);
    let mut fuzzed = Fuzzed {
        node,
        others,
        now,
        out: Outbox::new(),
        version: RosterVersion::NONE,
        life: Life::UNKNOWN,
        offered: Vec::new(),
    };
    while !choices.is_empty() {
        fuzzed.step(&mut choices);
    }
}

struct Fuzzed {
    node: Node,
    others: Vec<Header>,
    now: Time,
    out: Outbox,
    version: RosterVersion,
    life: Life,
    /// The bytes of the roster that the others offer.
    offered: Vec<u8>,
}

/// A roster of a few nodes, some of which are members.
fn roster(choices: &mut Choices<'_>) -> Roster {
    let seat = |choices: &mut Choices<'_>| {
        let (id, flags) = (NodeId(1 + u64::from(choices.byte()) % (MEMBERS + 2)), choices.byte());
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

/// The extension of a record with one of a few lives.
fn held(version: u32, choices: &mut Choices<'_>) -> HeldRoster {
    let origin = u64::from(choices.byte() % 4) << 61 | u64::from(choices.byte() % 2) << 16;
    HeldRoster { life: origin | u64::from(choices.byte() % 3), version, since: choices.byte().into() }
}

impl Fuzzed {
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
                self.give(Event::Command(Command::ChangeRoster(change)));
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
                self.give(Event::Command(command));
            }
            _ => {
                self.now = self.now + choices.step();
                self.give(Event::Tick);
                assert!(self.node.next_wake().is_none_or(|wake| wake > self.now), "a tick does what is due");
            }
        }
    }

    fn receive(&mut self, choices: &mut Choices<'_>) {
        let place = choices.position(self.others.len());
        let mut body = Vec::new();
        let version = match choices.byte() {
            0..=60 => u32::from(choices.byte()) << 12 | u32::from(choices.byte()),
            61..=70 => u32::MAX,
            _ => self.version.bits(),
        };
        match choices.byte() % 4 {
            0 => Message::from(RosterAsk { version, offset: choices.byte().into() }).encode(&mut body),
            1 => {
                // The member holds this version from now on.
                self.offered =
                    if choices.byte() < 40 { choices.bytes(60).to_vec() } else { roster(choices).bytes() };
                let number = (self.version.number() + 1).min(RosterVersion::of(u32::MAX >> 12, &[]).number());
                let roster = if choices.byte() < 40 {
                    version
                } else {
                    RosterVersion::of(number, &self.offered).bits()
                };
                let held = (choices.byte() < 128).then(|| held(roster, choices));
                // The field of a roster that sleeps is 0.
                let followed = if choices.byte() < 40 { 0 } else { roster };
                let (header, gives_up_vote) = (&mut self.others[place], choices.byte() < 40);
                body = group::record_with(header, followed, Candidacy::default(), held, gives_up_vote);
            }
            _ => {
                let number = (self.version.number() + 1).min(RosterVersion::of(u32::MAX >> 12, &[]).number());
                let offset = if choices.byte() < 200 { 0 } else { usize::from(choices.byte()) };
                let part = RosterPart {
                    version: RosterVersion::of(number, &self.offered).bits(),
                    len: u32::try_from(self.offered.len()).expect("short"),
                    offset: u32::try_from(offset).expect("short"),
                    bytes: self.offered.get(offset..).unwrap_or_default(),
                };
                Message::from(part).encode(&mut body);
            }
        }
        let header = self.others[place];
        let bytes = wire::compose(&header, &body);
        self.give(Event::Datagram { from: virtual_addr(header.sender.0), bytes: &bytes });
    }

    fn give(&mut self, event: Event<'_>) {
        give(&mut self.node, event, self.now, &mut self.out);
        let quorum = self.node.quorum();
        let (life, version) = (quorum.life(), quorum.version());
        let (now, before) = ((life.turn(), version, life), (self.life.turn(), self.version, self.life));
        assert!(now >= before, "a roster is replaced by a later one");
        (self.life, self.version) = (life, version);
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
