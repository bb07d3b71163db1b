//! Fuzzes a leader that grants locks to two members, whose datagrams are lost, delayed and duplicated.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use bruit_core::quorum::{Roster, RosterChange, Seat};
use bruit_core::wire::{
    self, Ack, Header, Lock, LockEntries, LockEntry, LockOp, Locks, Message, Swim, cluster_tag,
};
use bruit_core::{Action, Command, Config, ElectionMode, Event, Node, NodeId, Outbox, Time, virtual_addr};

use super::choices::Choices;
use super::group::{CLUSTER, Group};

const NAMES: [&str; 2] = ["x", "y"];
/// The maximum number of earlier requests that are kept for replay.
const REPLAYS_MAX: usize = 64;

/// A cluster that has elected its leader. It is built only once, because the election takes longer than most
/// fuzz inputs.
static CLUSTER_WITH_LEADER: LazyLock<LockCluster> = LazyLock::new(LockCluster::elected);

/// Runs the fuzz target `locks`. The leader and two correct members request, hold and release locks.
///
/// # Panics
/// Two members hold one lock at the same time, or a fencing token does not increase.
pub fn locks(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let mut group = CLUSTER_WITH_LEADER.clone();
    while !choices.is_empty() {
        group.step(&mut choices);
    }
}

/// The state of one member's request for one lock.
#[derive(Clone, Copy, Debug)]
struct LockRequest {
    requested_at: u64,
    /// The fencing token and the expiry of the grant.
    held: Option<(u64, Time)>,
    is_wanted: bool,
}

#[derive(Clone)]
struct LockCluster {
    node: Node,
    peers: Vec<Header>,
    now: Time,
    out: Outbox,
    requests: BTreeMap<(usize, &'static str), LockRequest>,
    /// The highest fencing token of each lock.
    highest_token: BTreeMap<&'static str, u64>,
    /// Datagrams that have been sent to the leader, without their headers.
    sent_requests: Vec<(usize, Vec<u8>)>,
}

impl LockCluster {
    /// Forms the cluster and waits until the node is the leader.
    fn elected() -> Self {
        let mut config = Config::lan(CLUSTER);
        config.election.mode = ElectionMode::Lease;
        let Group { node, peers, now, .. } = Group::joined(&config);
        let out = Outbox::new();
        let mut group = Self {
            node,
            peers,
            now,
            out,
            requests: BTreeMap::new(),
            highest_token: BTreeMap::new(),
            sent_requests: Vec::new(),
        };

        let nodes = [(NodeId(1), Seat::voter("n1"))].into();
        let roster = RosterChange::Replace(Roster { nodes, ..Roster::default() });
        group.dispatch(Event::Command(Command::ChangeRoster(roster)), true);

        while group.node.election().elected_token(group.now).is_none() {
            group.run(Duration::from_millis(500));
        }
        group
    }

    fn step(&mut self, choices: &mut Choices<'_>) {
        let peer = choices.position(2);
        let name = NAMES[choices.position(2)];
        // Responses are occasionally lost.
        let arrives = choices.byte() < 200;

        match choices.byte() % 8 {
            0 | 1 => {
                let requested_at = self
                    .now
                    .as_nanos()
                    .max(self.requests.get(&(peer, name)).map_or(0, |request| request.requested_at + 1));
                self.requests.insert((peer, name), LockRequest { requested_at, held: None, is_wanted: true });
                self.send_request(peer, name, arrives);
            }
            2 | 3 => self.send_request(peer, name, arrives),
            4 => {
                if let Some(request) = self.requests.get_mut(&(peer, name)) {
                    request.held = None;
                    request.is_wanted = false;
                }
                self.send_request(peer, name, arrives);
            }
            5 if !self.sent_requests.is_empty() => {
                let (peer, body) = self.sent_requests[choices.position(self.sent_requests.len())].clone();
                self.send(peer, &body, arrives);
            }
            6 => {
                let command = if choices.byte() < 128 { Command::Lock } else { Command::Unlock };
                self.dispatch(Event::Command(command(name.to_owned())), arrives);
            }
            _ => self.run(choices.step().min(Duration::from_secs(30))),
        }
    }

    /// Advances the time, and ticks the leader whenever a timer is due.
    fn run(&mut self, time: Duration) {
        let until = self.now + time;
        while let Some(wake) = self.node.next_wake().filter(|wake| *wake <= until) {
            self.now = wake.max(self.now);
            self.dispatch(Event::Tick, true);
        }
        self.now = until;
        self.check();
    }

    /// Sends the state of a member's lock request to the leader.
    fn send_request(&mut self, peer: usize, name: &'static str, arrives: bool) {
        let Some(request) = self.requests.get(&(peer, name)) else { return };
        let (op, number) = match request.held {
            Some((token, until)) if self.now < until => (LockOp::Holds, token),
            None if request.is_wanted => (LockOp::Waits, 0),
            _ => (LockOp::Nothing, 0),
        };
        let Some(lease) = self.node.election().elected_token(self.now) else { return };

        let mut entries = Vec::new();
        let mut body = Vec::new();
        LockEntry { says: op, wish: request.requested_at, number, age: 0, name }.put(&mut entries);
        let boot = self.peers[peer].boot;
        let sent = self.now.as_nanos();
        let message = Lock { lease, boot, sent, lasts: 0, words: LockEntries::of(&entries) };
        Message::from(message).encode(&mut body);

        self.sent_requests.truncate(REPLAYS_MAX - 1);
        self.sent_requests.insert(0, (peer, body.clone()));
        self.send(peer, &body, arrives);
    }

    fn send(&mut self, peer: usize, body: &[u8], arrives: bool) {
        let header = &mut self.peers[peer];
        header.sequence += 1;
        let from = virtual_addr(header.sender.0);
        let bytes = wire::compose(header, body);
        self.dispatch(Event::Datagram { from, bytes: &bytes }, arrives);
    }

    /// Passes an event to the leader. The peers ack its pings, and receive its lock responses if `arrives` is
    /// set.
    fn dispatch(&mut self, event: Event<'_>, arrives: bool) {
        self.out.clear();
        self.node.handle_into(event, self.now, &mut self.out);
        self.node.check();

        let mut pings = Vec::new();
        let mut responses = Vec::new();
        for action in self.out.iter() {
            let Action::Send { to, bytes } = action else { continue };
            let Some(peer) = self.peers.iter().position(|other| virtual_addr(other.sender.0) == to) else {
                continue;
            };
            let datagram = wire::open(&bytes, cluster_tag(CLUSTER)).expect("a node sends readable datagrams");
            for message in datagram.messages {
                let message = message.expect("a node sends readable messages");
                if let Message::Swim(Swim::Ping(ping)) = message {
                    pings.push((peer, ping.seq));
                } else if let (Message::Locks(Locks::Lock(response)), true) = (message, arrives) {
                    let entry =
                        |entry: LockEntry<'_>| (entry.says, entry.wish, entry.number, entry.name.to_owned());
                    let until =
                        Time::from_nanos(response.sent) + Duration::from_millis(response.lasts.into());
                    responses.push((peer, until, response.words.iter().map(entry).collect::<Vec<_>>()));
                }
            }
        }

        for (peer, until, entries) in responses {
            for (op, requested_at, number, name) in entries {
                self.on_response(peer, until, (op, requested_at, number), &name);
            }
        }
        self.check();

        for (peer, seq) in pings {
            let mut body = Vec::new();
            Message::from(Ack { seq, roots: None, kv: None }).encode(&mut body);
            self.send(peer, &body, true);
        }
    }

    /// Applies the leader's response to a member's current request for a lock.
    fn on_response(
        &mut self,
        peer: usize,
        until: Time,
        (op, requested_at, number): (LockOp, u64, u64),
        name: &str,
    ) {
        let name = NAMES
            .into_iter()
            .find(|other| *other == name)
            .expect("the leader responds only about requested locks");
        let Some(request) =
            self.requests.get_mut(&(peer, name)).filter(|request| request.requested_at == requested_at)
        else {
            return;
        };

        match (request.held, op) {
            (None, LockOp::Holds) if request.is_wanted && self.now < until => {
                request.held = Some((number, until));
                let highest_token = self.highest_token.insert(name, number).unwrap_or_default();
                assert!(number > highest_token, "{name}: {number} comes after {highest_token}");
            }
            (Some((token, before)), LockOp::Holds) if token == number => {
                request.held = Some((token, before.max(until)));
            }
            (Some(_), LockOp::Nothing) => {
                request.held = None;
                request.is_wanted = false;
            }
            _ => {}
        }
    }

    fn check(&mut self) {
        for name in NAMES {
            let holds = |peer| {
                self.requests
                    .get(&(peer, name))
                    .and_then(|request| request.held)
                    .is_some_and(|(_, until)| self.now < until)
            };
            let leader_token = self.node.locks().token(name, self.now);
            let holders = (0..self.peers.len()).filter(|peer| holds(*peer)).count()
                + usize::from(leader_token.is_some());
            assert!(holders <= 1, "{holders} hold {name}");

            if let Some(token) = leader_token {
                let highest_token = self.highest_token.entry(name).or_default();
                assert!(token >= *highest_token, "{name}: {token} comes after {highest_token}");
                *highest_token = token;
            }
        }
    }
}
