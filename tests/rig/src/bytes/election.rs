//! Fuzzes leader election, either with forged lease requests and votes for one voter, or with a whole
//! cluster.

use core::time::Duration;
use std::collections::BTreeSet;

use bruit_core::quorum::{Roster, RosterChange, Seat};
use bruit_core::wire::{self, Candidacy, Election, Header, LeaseAsk, LeaseVote, Message, Step, cluster_tag};
use bruit_core::{
    Action, Command, Config, ElectionMode, Event, Node, NodeId, Outbox, Slot, Time, virtual_addr,
};

use super::choices::Choices;
use super::cluster::elections;
use super::group::{self, CLUSTER, Group, MEMBERS};

/// Runs the fuzz target `election`. The first byte selects either a cluster under the election checks, or a
/// single voter with two forged peers. The peers request the lease and vote, with false and repeated
/// messages. The voter must never grant overlapping leases, or lead without the votes of a majority.
///
/// # Panics
/// One of these guarantees is violated.
pub fn election(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    if choices.byte() % 2 == 1 {
        return elections(&mut choices);
    }

    let mut config = Config::lan(CLUSTER);
    config.election.mode = ElectionMode::Lease;
    config.election.durable = choices.byte() % 2 == 1;
    let Group { node, peers, now, .. } = Group::joined(&config);
    let out = Outbox::new();
    let granted = None;
    let mut voter =
        Voter { node, peers, now, out, last_request: None, votes: BTreeSet::new(), incoming: None, granted };

    let nodes = (1..=MEMBERS).map(|id| (NodeId(id), Seat::voter(format!("n{id}")))).collect();
    let roster = RosterChange::Replace(Roster { nodes, ..Roster::default() });
    voter.dispatch(Event::Command(Command::ChangeRoster(roster)));

    while !choices.is_empty() {
        voter.step(&mut choices);
    }
}

struct Voter {
    node: Node,
    peers: Vec<Header>,
    now: Time,
    out: Outbox,
    /// The voter's latest lease request.
    last_request: Option<LeaseAsk>,
    /// The votes that the peers have granted. Each entry is the id (ticket) of a lease request and the peer
    /// that voted.
    votes: BTreeSet<(u64, NodeId)>,
    /// The lease request that the voter is handling, with its sender.
    incoming: Option<(NodeId, LeaseAsk)>,
    /// The holder, the round and the expiry of the latest lease that the voter granted.
    granted: Option<((NodeId, u64), u64, Time)>,
}

impl Voter {
    fn step(&mut self, choices: &mut Choices<'_>) {
        let peer = choices.position(self.peers.len());
        match choices.byte() % 8 {
            0..=2 => {
                let request = self.choose_request(choices, peer);
                self.incoming = Some((self.peers[peer].sender, request));
                self.send(peer, &request.into());
                self.incoming = None;

                let ended_round = match request.step {
                    Step::Release => request.round,
                    Step::Prepare | Step::Propose => request.ended,
                    Step::PreVote => 0,
                };
                self.granted = self.granted.filter(|(_, round, _)| *round != ended_round);
            }
            3 | 4 => {
                let Some(last_request) = self.last_request else { return };
                let ticket = last_request.ticket.wrapping_sub(u64::from(choices.byte() / 100));
                let granted = choices.byte() < 200;
                let above = u64::from(choices.byte() / 128);
                let wait = u32::from(choices.byte()) * 20;
                if granted {
                    self.votes.insert((ticket, self.peers[peer].sender));
                }
                self.send(
                    peer,
                    &LeaseVote { ticket, granted, promised: last_request.round + above, wait }.into(),
                );
            }
            5 if choices.byte() < 128 => {
                let leads = if choices.byte() < 40 { choices.next_u64() } else { u64::from(choices.byte()) };
                let candidacy = Candidacy { priority: choices.byte().into(), stands: leads % 5 > 0, leads };
                let body =
                    group::record(&mut self.peers[peer], self.node.quorum().version().bits(), candidacy);
                self.send_body(peer, &body);
            }
            5 => {
                let command = match choices.byte() % 4 {
                    0 => Command::Resign,
                    1 => Command::SetPriority(choices.byte().into()),
                    _ => Command::Stand,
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

    fn choose_request(&self, choices: &mut Choices<'_>, peer: usize) -> LeaseAsk {
        let step = [Step::PreVote, Step::Prepare, Step::Propose, Step::Release][choices.position(4)];
        let round = match choices.byte() {
            250.. => choices.next_u64(),
            above => {
                self.last_request.map_or(self.node.incarnation().epoch, |last_request| last_request.round)
                    + u64::from(above % 4)
            }
        };

        // The request occasionally comes from a second process that has the peer's id.
        let boot = self.peers[peer].boot + u64::from(choices.byte() / 200);
        let voters = self.last_request.map_or(0, |last_request| last_request.voters);
        let heir = NodeId(u64::from(choices.byte() % 4));
        // A member may report an election round as ended only if a lease was granted in that round.
        let ended = match self.granted {
            Some((_, round, _)) if choices.byte() < 40 => round,
            _ => 0,
        };
        LeaseAsk { step, ticket: choices.byte().into(), round, boot, voters, heir, ended }
    }

    fn send(&mut self, peer: usize, message: &Message<'_>) {
        let mut body = Vec::new();
        message.encode(&mut body);
        self.send_body(peer, &body);
    }

    fn send_body(&mut self, peer: usize, body: &[u8]) {
        let header = &mut self.peers[peer];
        header.sequence += 1;
        let from = virtual_addr(header.sender.0);
        let bytes = wire::compose(header, body);
        self.dispatch(Event::Datagram { from, bytes: &bytes });
    }

    fn dispatch(&mut self, event: Event<'_>) {
        self.out.clear();
        self.node.handle_into(event, self.now, &mut self.out);

        let mut votes = Vec::new();
        let mut stored = None;
        for action in self.out.iter() {
            if let Action::Store { slot: Slot::Ballot, serial, .. } = action {
                stored = Some(serial);
            }
            let Action::Send { bytes, .. } = action else { continue };
            assert!(bytes.len() <= usize::from(self.node.config().mtu), "a datagram fits the mtu");
            let datagram = wire::open(&bytes, cluster_tag(CLUSTER)).expect("a node sends readable datagrams");
            for message in datagram.messages {
                let message = message.expect("a node sends readable messages");
                if let Message::Election(Election::LeaseAsk(request)) = message {
                    self.last_request = Some(request);
                } else if let Message::Election(Election::LeaseVote(vote)) = message {
                    votes.extend(vote.granted.then_some(vote));
                }
            }
        }

        self.node.check();
        for vote in votes {
            self.on_vote(vote);
        }
        if let Some(serial) = stored {
            self.dispatch(Event::Stored { slot: Slot::Ballot, serial });
        }

        if self.node.election().elected_token(self.now).is_some() {
            assert!(!self.votes.is_empty(), "the voter leads without a peer's vote");
        }
    }

    /// Asserts that the voter grants a Prepare or Propose request only if no other process still holds a
    /// lease from it.
    fn on_vote(&mut self, vote: LeaseVote) {
        let Some((from, request)) = self.incoming else { return };
        assert_eq!(vote.ticket, request.ticket, "a vote has the ticket of its request");
        if request.step == Step::PreVote {
            return;
        }

        let owner = (from, request.boot);
        self.granted = self.granted.filter(|(_, round, _)| *round != request.ended);
        if let Some((holder, _, until)) = self.granted {
            assert!(holder == owner || until <= self.now, "{owner:?} gets the lease of {holder:?}");
        }

        if request.step == Step::Propose {
            // The `heir` field requests a shorter term, which must not shorten an earlier grant (rule E26).
            let lease = self.node.config().election.lease;
            let term =
                if request.heir == NodeId::NOBODY { lease } else { Duration::from_nanos(request.heir.0) };
            let earlier = self.granted.map_or(Time::ZERO, |(.., until)| until);
            self.granted = Some((owner, request.round, earlier.max(self.now + term)));
        }
    }
}
