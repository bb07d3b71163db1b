//! Runs the load of a network, and records what the members receive.

use core::time::Duration;

use bruit_core::kv::Cursor;
use bruit_core::quorum::Voters;
use bruit_core::requests::{RequestReply, ShardRequest};
use bruit_core::shards::ShardSet;
use bruit_core::{Broadcast, Command, ElectionMode, MemberChange, Notice, Write};

use crate::cluster::{Cluster, Output, addr, id, preset};
use crate::network::{Load, Network, PAYLOAD_BYTES};
use crate::topology::SENDER;

/// The phases of a run, in seconds. The ramp-up is the first part of the load.
pub(crate) const LOAD_START: f64 = 40.0;
pub(crate) const RAMP_UP: f64 = 8.0;
pub(crate) const LOAD_TIME: f64 = 30.0;
const DRAIN_TIME: f64 = 20.0;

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

struct Run<'a> {
    network: &'a Network,
    cluster: Cluster<'a>,
    cursors: Vec<Cursor>,
    record: Record,
}

/// Runs a network. `seed` selects the random numbers of its members and links.
pub(crate) fn run(network: &Network, seed: u64) -> Record {
    let mut run = Run::new(network, seed);
    if matches!(network.load, Load::Requests(_)) {
        run.open_shard();
    }
    run.schedule_load();

    run.run_until(LOAD_START);
    run.cluster.links.is_limited = true;
    run.cluster.sent_bytes = 0.0;
    run.run_until(LOAD_START + LOAD_TIME / 2.0);
    run.cluster.links.has_changed_route = true;
    run.run_until(LOAD_START + LOAD_TIME + DRAIN_TIME);

    let links = run.cluster.links.uplinks.iter().chain(&run.cluster.links.downlinks);
    let busiest = links.max_by(|one, other| one.offered_bytes.total_cmp(&other.offered_bytes));
    let dropped_share = busiest.map_or(0.0, |link| link.dropped_bytes / link.offered_bytes.max(1.0));
    Record { dropped_share, sent_bytes: run.cluster.sent_bytes, ..run.record }
}

impl<'a> Run<'a> {
    fn new(network: &'a Network, seed: u64) -> Self {
        let mut config = preset(&network.topology);
        if matches!(network.load, Load::Requests(_)) {
            config.election.mode = ElectionMode::Lease;
        }

        let mut cluster = Cluster::new(&network.topology, config, seed);
        if let Some(outage) = &network.outage {
            cluster.links.outage = LOAD_START + outage.start..LOAD_START + outage.end;
        }

        let members = network.topology.members();
        let cursors = (0..members).map(|member| cluster.node(member).kv().cursor()).collect();
        let record = Record { deliveries: vec![Vec::new(); members], ..Record::default() };
        Self { network, cluster, cursors, record }
    }

    /// Makes the last member the owner of one shard. It is the only voter, so that it keeps the shard in an outage.
    fn open_shard(&mut self) {
        let owner = self.network.topology.last();
        let voters = Voters::with_ids([(id(owner), format!("m{owner}"))]);
        for member in 0..self.network.topology.members() {
            self.cluster.queue_command(member, Command::NewCluster);
            self.cluster.queue_command(member, Command::NameVoters(voters.clone()));
        }

        for (member, weight) in [(SENDER, 0), (owner, 1)] {
            let open = Command::OpenShards(ShardSet::new(SHARD_SET, 1).weight(weight));
            self.cluster.schedule_command(1.0, member, open);
        }
    }

    fn schedule_load(&mut self) {
        let Network { topology, load, offered, .. } = self.network;
        for member in 0..topology.members() {
            let is_joiner = *load == Load::Join && member == topology.last();
            let seeds = if member == SENDER { Vec::new() } else { vec![addr(SENDER)] };
            self.cluster.schedule_command(
                if is_joiner { LOAD_START } else { 0.0 },
                member,
                Command::Join { seeds },
            );
        }

        // The keys that a joiner fetches are written before the bottlenecks apply.
        let start = if *load == Load::Join { LOAD_START - LOAD_TIME - 5.0 } else { LOAD_START };
        let numbers = (0..).step_by(load.messages());
        for offset in numbers.map(|number| f64::from(number) / offered).take_while(|at| *at < LOAD_TIME) {
            self.cluster.set_timer(start + offset, SENDER, ());
        }
    }

    fn run_until(&mut self, end: f64) {
        while let Some((member, output)) = self.cluster.next(end) {
            match output {
                Output::Timer(()) => match self.cluster.command(member, self.next_message()) {
                    Ok(_) => self.record.accepted += self.network.load.messages(),
                    Err(_) => self.count_refusal(),
                },
                Output::Notice(notice) => self.on_notice(member, notice),
            }
        }
    }

    /// Returns a command whose payload starts with the current time.
    fn next_message(&self) -> Command {
        let mut payload = self.cluster.now().to_le_bytes().to_vec();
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

    fn count_refusal(&mut self) {
        self.record.refused_after_ramp_up += usize::from(self.cluster.now() >= LOAD_START + RAMP_UP);
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "few notices matter here")]
    fn on_notice(&mut self, member: usize, notice: Notice<'_>) {
        let now = self.cluster.now();
        match notice {
            Notice::RequestEnded { result: Err(_), .. } => self.count_refusal(),
            Notice::Delivered { payload, .. } => {
                self.record.deliveries[member].push(Delivery::new(&payload, now))
            }
            Notice::RequestWaiting { .. } => self.take_request(member),
            Notice::RequestTaken(request) => {
                let delivery = Delivery::new(&request.payload, now);
                self.record.deliveries[member]
                    .extend(core::iter::repeat_n(delivery, self.network.load.messages()));

                let reply = RequestReply::Response(Vec::new());
                self.cluster.queue_command(member, Command::AnswerRequest { id: request.id, reply });
                self.take_request(member);
            }
            Notice::KvChanged => self.read_new_keys(member),
            Notice::Member { change: MemberChange::Down, .. } => self.record.marked_down += 1,
            _ => {}
        }
    }

    fn take_request(&mut self, member: usize) {
        let set = self.cluster.node(member).shards(SHARD_SET);
        if let Some(token) = set.and_then(|set| set.token(0, self.cluster.time())) {
            self.cluster
                .queue_command(member, Command::TakeRequest { set: SHARD_SET.into(), shard: 0, token });
        }
    }

    fn read_new_keys(&mut self, member: usize) {
        let kv = self.cluster.node(member).kv();
        let changes = kv.changes("", self.cursors[member]).expect("one event changes few keys");
        let values = changes.into_iter().filter_map(|change| change.value);
        self.record.deliveries[member]
            .extend(values.map(|value| Delivery::new(&value.bytes, self.cluster.now())));
        self.cursors[member] = kv.cursor();
    }
}

impl Delivery {
    fn new(payload: &[u8], arrived: f64) -> Self {
        let sent = payload.first_chunk().expect("a payload starts with a time");
        Self { sent: f64::from_le_bytes(*sent), arrived }
    }
}
