//! Runs a cluster on a network in virtual time, and records what its members receive.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::kv::Cursor;
use bruit_core::quorum::Voters;
use bruit_core::requests::{RequestReply, ShardRequest};
use bruit_core::shards::ShardSet;
use bruit_core::{
    Action, Boot, Broadcast, Command, Config, ElectionMode, Event, MemberChange, Node, NodeId, Notice,
    Outbox, Time, Write,
};

use crate::links::Links;
use crate::network::{Load, Network, PAYLOAD_BYTES, SENDER};

/// The phases of a run, in seconds. The ramp-up is the first part of the load.
pub(crate) const LOAD_START: f64 = 40.0;
pub(crate) const RAMP_UP: f64 = 8.0;
pub(crate) const LOAD_TIME: f64 = 30.0;
const DRAIN_TIME: f64 = 20.0;

/// The size of the IPv4 and UDP headers.
const HEADER_BYTES: f64 = 28.0;
const FIRST_PORT: u16 = 7_000;

const SHARD_SET: &str = "load";
/// A request is refused after a quarter of its timeout, which must cover an outage and the catch-up.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);

/// A message's submission time, and the time of its arrival at one member.
#[derive(Clone, Copy)]
pub(crate) struct Delivery {
    pub(crate) sent: f64,
    pub(crate) arrived: f64,
}

#[derive(Default)]
pub(crate) struct Record {
    pub(crate) accepted: usize,
    pub(crate) refused_after_ramp_up: usize,
    pub(crate) deliveries: Vec<Vec<Delivery>>,
    pub(crate) marked_down: usize,
    /// The bytes that all members have sent since the start of the load.
    pub(crate) sent_bytes: f64,
    /// The share of the bytes that the busiest bottleneck has dropped.
    pub(crate) dropped_share: f64,
}

enum Input {
    Tick,
    Join,
    Submit,
    Command(Box<Command>),
    /// A datagram reaches the member's link.
    Arrive(usize, Vec<u8>),
    Receive(usize, Vec<u8>),
}

struct Member {
    node: Node,
    wake: Option<Time>,
    cursor: Cursor,
}

struct Cluster<'a> {
    network: &'a Network,
    links: Links<'a>,
    members: Vec<Member>,
    /// The inputs by time and serial number, each with its member.
    agenda: BTreeMap<(Time, u64), (usize, Input)>,
    serial: u64,
    now: Time,
    record: Record,
}

fn addr(member: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], FIRST_PORT + u16::try_from(member).expect("the cluster is small")))
}

fn time(seconds: f64) -> Time {
    Time::ZERO + Duration::from_secs_f64(seconds)
}

fn seconds(time: Time) -> f64 {
    time.since(Time::ZERO).as_secs_f64()
}

pub(crate) fn run(network: &Network) -> Record {
    let mut cluster = Cluster::new(network);
    if matches!(network.load, Load::Requests(_)) {
        cluster.open_shard();
    }
    for member in 0..network.members() {
        let is_joiner = network.load == Load::Join && member == network.last();
        cluster.schedule(time(if is_joiner { LOAD_START } else { 0.0 }), member, Input::Join);
    }

    // The keys that a joiner fetches are written before the bottlenecks apply.
    let start = if network.load == Load::Join { LOAD_START - LOAD_TIME - 5.0 } else { LOAD_START };
    let numbers = (0..).step_by(network.load.messages());
    for offset in numbers.map(|number| f64::from(number) / network.offered).take_while(|at| *at < LOAD_TIME) {
        cluster.schedule(time(start + offset), SENDER, Input::Submit);
    }

    cluster.run_until(LOAD_START);
    cluster.links.is_limited = true;
    cluster.record.sent_bytes = 0.0;
    cluster.run_until(LOAD_START + LOAD_TIME / 2.0);
    cluster.links.has_changed_route = true;
    cluster.run_until(LOAD_START + LOAD_TIME + DRAIN_TIME);

    let links = cluster.links.uplinks.iter().chain(&cluster.links.downlinks);
    let busiest = links.max_by(|one, other| one.offered_bytes.total_cmp(&other.offered_bytes));
    let dropped_share = busiest.map_or(0.0, |link| link.dropped_bytes / link.offered_bytes.max(1.0));
    Record { dropped_share, ..cluster.record }
}

impl<'a> Cluster<'a> {
    fn new(network: &'a Network) -> Self {
        let mut config = if network.is_wan() { Config::wan("networks") } else { Config::lan("networks") };
        if matches!(network.load, Load::Requests(_)) {
            config.election.mode = ElectionMode::Lease;
        }

        let mut members = Vec::new();
        for (index, id) in (0..network.members()).zip(1_u64..) {
            let mut seed = [0; 32];
            seed[..8].copy_from_slice(&network.seed.to_le_bytes());
            seed[8..16].copy_from_slice(&id.to_le_bytes());

            let boot = Boot::new(NodeId(id), format!("m{index}"), addr(index), 1, seed);
            let node = Node::new(boot, config.clone(), Time::ZERO).expect("the presets are valid");
            members.push(Member { cursor: node.kv().cursor(), node, wake: None });
        }

        let record = Record { deliveries: vec![Vec::new(); members.len()], ..Record::default() };
        Self {
            network,
            links: Links::new(network),
            members,
            agenda: BTreeMap::new(),
            serial: 0,
            now: Time::ZERO,
            record,
        }
    }

    /// Makes the last member the owner of one shard. It is the only voter, so that it keeps the shard in an outage.
    fn open_shard(&mut self) {
        let owner = self.network.last();
        let voters = Voters::with_ids([(self.members[owner].node.id(), format!("m{owner}"))]);
        for member in 0..self.network.members() {
            self.command(member, Command::NewCluster);
            self.command(member, Command::NameVoters(voters.clone()));
        }

        for (member, weight) in [(SENDER, 0), (owner, 1)] {
            let open = Command::OpenShards(ShardSet::new(SHARD_SET, 1).weight(weight));
            self.schedule(time(1.0), member, Input::Command(Box::new(open)));
        }
    }

    fn take_request(&mut self, member: usize) {
        if let Some(token) =
            self.members[member].node.shards(SHARD_SET).and_then(|set| set.token(0, self.now))
        {
            self.command(member, Command::TakeRequest { set: SHARD_SET.into(), shard: 0, token });
        }
    }

    fn command(&mut self, member: usize, command: Command) {
        self.schedule(self.now, member, Input::Command(Box::new(command)));
    }

    fn schedule(&mut self, at: Time, member: usize, input: Input) {
        self.serial += 1;
        self.agenda.insert((at.max(self.now), self.serial), (member, input));
    }

    fn run_until(&mut self, end: f64) {
        let mut outbox = Outbox::new();
        while let Some(next) = self.agenda.first_entry().filter(|next| next.key().0 < time(end)) {
            let ((now, _), (member, input)) = next.remove_entry();
            self.now = now;
            self.on_input(member, input, &mut outbox);
        }
    }

    fn on_input(&mut self, member: usize, input: Input, outbox: &mut Outbox) {
        let event = match input {
            Input::Tick if self.members[member].wake.take_if(|wake| *wake == self.now).is_none() => return,
            Input::Tick => Event::Tick,
            Input::Join if member == SENDER => Event::Command(Command::Join { seeds: Vec::new() }),
            Input::Join => Event::Command(Command::Join { seeds: vec![addr(SENDER)] }),
            Input::Command(ref command) => Event::Command(Command::clone(command)),
            Input::Submit => Event::Command(self.next_message()),
            Input::Arrive(from, bytes) => {
                if let Some(at) =
                    self.links.receive(member, bytes.len() as f64 + HEADER_BYTES, seconds(self.now))
                {
                    self.schedule(time(at), member, Input::Receive(from, bytes));
                }
                return;
            }
            Input::Receive(from, ref bytes) => Event::Datagram { from: addr(from), bytes },
        };

        outbox.clear();
        self.members[member].node.handle_into(event, self.now, outbox);
        for action in outbox.iter() {
            self.perform(member, action, matches!(input, Input::Submit));
        }

        let Member { node, wake, .. } = &mut self.members[member];
        let next = node.next_wake().map(|at| at.max(self.now + Duration::from_micros(1)));
        if let Some(at) = next.filter(|at| wake.is_none_or(|wake| *at < wake)) {
            *wake = Some(at);
            self.schedule(at, member, Input::Tick);
        }
    }

    /// Returns a command whose payload starts with the current time.
    fn next_message(&self) -> Command {
        let mut payload = seconds(self.now).to_le_bytes().to_vec();
        payload.resize(PAYLOAD_BYTES * self.network.load.messages(), 0);

        match self.network.load {
            Load::Broadcasts => Command::Broadcast(Broadcast::new("load", payload)),
            Load::Requests(_) => {
                Command::Request(ShardRequest::new(SHARD_SET, "", payload).within(REQUEST_TIMEOUT))
            }
            Load::KvWrites | Load::Join => {
                Command::Kv(vec![Write::put(format!("k{}", self.record.accepted), payload)])
            }
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "few actions matter here")]
    fn perform(&mut self, member: usize, action: Action<'_>, is_submission: bool) {
        let now = seconds(self.now);
        match action {
            Action::Send { to, bytes } => {
                let to = usize::from(to.port() - FIRST_PORT);
                let size = bytes.len() as f64 + HEADER_BYTES;
                self.record.sent_bytes += size;
                if let Some(at) = self.links.send(member, to, size, now) {
                    self.schedule(time(at), to, Input::Arrive(member, bytes.into_owned()));
                }
            }
            Action::Answer(Ok(_)) if is_submission => self.record.accepted += self.network.load.messages(),
            Action::Answer(Err(_)) | Action::Notify(Notice::RequestEnded { result: Err(_), .. }) => {
                self.record.refused_after_ramp_up += usize::from(now >= LOAD_START + RAMP_UP)
            }
            Action::Notify(Notice::Delivered { payload, .. }) => {
                self.record.deliveries[member].push(Delivery::new(&payload, now));
            }
            Action::Notify(Notice::RequestWaiting { .. }) => self.take_request(member),
            Action::Notify(Notice::RequestTaken(request)) => {
                let delivery = Delivery::new(&request.payload, now);
                self.record.deliveries[member]
                    .extend(core::iter::repeat_n(delivery, self.network.load.messages()));

                let reply = RequestReply::Response(Vec::new());
                self.command(member, Command::AnswerRequest { id: request.id, reply });
                self.take_request(member);
            }
            Action::Notify(Notice::KvChanged) => self.read_new_keys(member),
            Action::Notify(Notice::Member { change: MemberChange::Down, .. }) => self.record.marked_down += 1,
            _ => {}
        }
    }

    fn read_new_keys(&mut self, member: usize) {
        let Member { node, cursor, .. } = &mut self.members[member];
        let changes = node.kv().changes("", *cursor).expect("one event changes few keys");
        let values = changes.into_iter().filter_map(|change| change.value);
        self.record.deliveries[member]
            .extend(values.map(|value| Delivery::new(&value.bytes, seconds(self.now))));
        *cursor = node.kv().cursor();
    }
}

impl Delivery {
    fn new(payload: &[u8], arrived: f64) -> Self {
        let sent = payload.first_chunk().expect("a payload starts with a time");
        Self { sent: f64::from_le_bytes(*sent), arrived }
    }
}
