//! A running cluster of three voters with a leader, KV keys, member maps, held locks and disks.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use bruit_core::admin::{AdminOp, AdminRequest};
use bruit_core::broadcast::PersistSeen;
use bruit_core::quorum::{Roster, RosterChange, Seat};
use bruit_core::registers::RegisterRequest;
use bruit_core::requests::ShardRequest;
use bruit_core::shards::ShardSet;
use bruit_core::wire::{self, Header, Kind, Message, cluster_tag};
use bruit_core::{
    Action, Boot, Broadcast, Command, Config, ConfigError, Destination, ElectionMode, Event, Node, NodeId,
    Slot, Time, Write, virtual_addr,
};

use super::group::CLUSTER;

/// The number of voters. Their ids start at 1.
pub(super) const VOTERS: u8 = 3;
/// The name of the lock that all voters request.
pub(super) const CONTENDED_LOCK: &str = "x";
const LATENCY: Duration = Duration::from_millis(2);
/// The length of a message's tag and length fields.
const MESSAGE_HEADER_BYTES: usize = 3;
/// More datagrams in transit than any input can justify. A message loop that amplifies reaches this number.
const IN_TRANSIT_MAX: usize = 10_000;

/// The latest content of each storage slot (a named piece of durable state).
pub(super) type Disk = BTreeMap<Slot, Vec<u8>>;

/// The indices of a sending voter and a receiving voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Route {
    pub(super) from: usize,
    pub(super) to: usize,
}

/// The cluster. Forming it takes much longer than one input, so it is built once and cloned.
#[derive(Clone)]
pub(super) struct Voters {
    pub(super) nodes: Vec<Node>,
    pub(super) disks: Vec<Disk>,
    drafts: Vec<Disk>,
    /// The body of the latest message of each kind on each route.
    pub(super) samples: BTreeMap<(Kind, Route), Vec<u8>>,
    /// The latest register message of each type and subtype on each route.
    pub(super) register_samples: BTreeMap<((u8, u8), Route), Vec<u8>>,
    /// The header of the latest datagram on each route.
    headers: BTreeMap<Route, Header>,
    /// The datagrams in transit, each with its sender's index and its destination.
    in_transit: Vec<(usize, SocketAddr, Vec<u8>)>,
    now: Time,
}

impl Voters {
    pub(super) const SHARD_SET: &str = "work";

    /// Returns a cluster whose KV store fits in one storage slot on disk.
    pub(super) fn small() -> Self {
        static SMALL: LazyLock<Voters> = LazyLock::new(|| Voters::elected(&config()).populated());
        SMALL.clone()
    }

    /// Returns a cluster whose KV store and first map are large enough to be persisted incrementally.
    pub(super) fn large() -> Self {
        static LARGE: LazyLock<Voters> = LazyLock::new(|| {
            let mut voters = Voters::elected(&config());
            for i in 0..70 {
                voters.command(0, Command::Kv(vec![Write::put(format!("large/{i}"), vec![7; 1_000])]));
                voters.run(Duration::from_millis(20));
            }
            voters.command(0, Command::Write(vec![Write::put("large", vec![7; 17_000])]));

            let voters = voters.populated();
            let is_written =
                |slot| wire::slot_records(&voters.disks[0][slot]).is_ok_and(|records| records.len() > 1);
            assert!([Slot::Kv, Slot::Map].iter().all(is_written), "changes are written incrementally");
            voters
        });
        LARGE.clone()
    }

    /// Returns a cluster whose registers have filled both of their slots, served lists, and repaired a voter.
    pub(super) fn with_registers() -> Self {
        static WITH_REGISTERS: LazyLock<Voters> = LazyLock::new(|| {
            let mut voters = Voters::small();
            for number in 0..30 {
                let (key, len) = if number < 4 { (number, 900) } else { (0, 11_000) };
                voters.register(number % 3, RegisterRequest::put(format!("r{key}"), vec![7; len]));
            }

            voters.disks[1].retain(|slot, _| !matches!(slot, Slot::Registers | Slot::RegistersLog));
            voters.restart(1).expect("the disk is valid");
            voters.run(Duration::from_secs(10));
            for index in indices() {
                voters.register(index, RegisterRequest::list(""));
                voters.register(index, RegisterRequest::put("small", "v"));
            }

            assert!(
                voters.nodes.iter().all(|node| node.registers().keys() == 5),
                "all voters have the table"
            );
            assert!(voters.disks[0].contains_key(&Slot::Registers), "a long log is replaced by a snapshot");
            voters
        });
        WITH_REGISTERS.clone()
    }

    /// Returns a cluster in which each voter owns one shard, and has requests waiting from the others.
    pub(super) fn with_requests() -> Self {
        static WITH_REQUESTS: LazyLock<Voters> = LazyLock::new(|| {
            let mut voters = Voters::small();
            for index in indices() {
                voters.command(index, Command::OpenShards(ShardSet::new(Voters::SHARD_SET, VOTERS.into())));
            }
            voters.run(Duration::from_secs(10));

            for (index, key) in indices().flat_map(|index| (0..6).map(move |key| (index, key))) {
                voters
                    .command(index, Command::Request(ShardRequest::new(Voters::SHARD_SET, [key], "payload")));
            }
            voters.run(LATENCY);

            assert!(voters.samples.keys().any(|(kind, _)| *kind == Kind::ChannelFrame), "frames were sent");
            voters
        });
        WITH_REQUESTS.clone()
    }

    /// Returns a cluster that confirms its rosters, and whose leader has just received the first member's
    /// trial vote.
    pub(super) fn with_trial() -> Self {
        static WITH_TRIAL: LazyLock<Voters> = LazyLock::new(|| {
            let mut voters = Voters::elected(&config());

            voters.command(1, Command::Administer(AdminRequest::new(AdminOp::RemoveVoter(id(0)))));
            voters.run(Duration::from_secs(3));
            voters.command(1, Command::Administer(AdminRequest::new(AdminOp::AddVoter(id(0)))));
            voters.run(Duration::from_millis(50));

            for wanted in [Kind::TrialAsk, Kind::TrialVote] {
                assert!(voters.samples.keys().any(|(kind, _)| *kind == wanted), "{wanted:?} was sent");
            }
            for slot in [Slot::Lease, Slot::Founders] {
                assert!(voters.disks[0].contains_key(&slot), "{slot:?} was written");
            }
            voters
        });
        WITH_TRIAL.clone()
    }

    fn register(&mut self, index: usize, request: RegisterRequest) {
        self.command(index, Command::Register(request));
        self.run(Duration::from_millis(50));
    }

    /// Forms the cluster and waits for a leader.
    fn elected(config: &Config) -> Self {
        let start = |index| {
            Node::new(boot(index, 1, &Disk::new()), config.clone(), Time::ZERO)
                .expect("the boot and the configuration are valid")
        };
        let mut voters = Self {
            nodes: indices().map(start).collect(),
            disks: vec![Disk::new(); VOTERS.into()],
            drafts: vec![Disk::new(); VOTERS.into()],
            samples: BTreeMap::new(),
            register_samples: BTreeMap::new(),
            headers: BTreeMap::new(),
            in_transit: Vec::new(),
            now: Time::ZERO,
        };

        for index in indices() {
            voters.command(index, Command::Join { seeds: vec![addr(0)] });
        }
        voters.run(Duration::from_secs(5));
        voters.command(0, Command::ChangeRoster(RosterChange::Replace(roster())));
        voters.run(Duration::from_secs(60));
        voters
    }

    /// Uses every feature on every voter, to produce disk contents and sample messages.
    fn populated(mut self) -> Self {
        self.run(Duration::from_secs(3));
        for index in indices() {
            let expiring = Write::put("ttl", "v").ttl(Duration::from_secs(900));
            for command in [
                Command::Lock(CONTENDED_LOCK.into()),
                Command::Lock(format!("own{index}")),
                Command::Kv(vec![Write::put(format!("k{index}"), "v"), Write::delete("k0"), expiring]),
                Command::Kv(vec![Write::put(format!("j{index}"), "v")]),
                Command::Write(vec![Write::put("m", "v")]),
                Command::Broadcast(Broadcast::new("t", vec![1; 2_000])),
                Command::ListLocks { from: String::new(), skip: 0 },
            ] {
                self.command(index, command);
            }
            self.run(Duration::from_millis(1_500));
        }

        let holds = |node: &Node| node.locks().token(CONTENDED_LOCK, self.now).is_some();
        assert!(self.nodes.iter().any(holds), "a cluster without faults grants a lock");
        self
    }

    pub(super) fn command(&mut self, index: usize, command: Command) {
        self.dispatch(index, Event::Command(command));
    }

    /// Restarts a voter from its disk.
    pub(super) fn restart(&mut self, index: usize) -> Result<(), ConfigError> {
        let config = self.nodes[index].config().clone();
        self.nodes[index] = Node::new(boot(index, 2, &self.disks[index]), config, self.now)?;
        self.nodes[index].check();
        self.command(index, Command::Join { seeds: indices().map(addr).collect() });
        Ok(())
    }

    /// Delivers encoded messages from one voter to another, reusing the header of the latest datagram between
    /// them.
    pub(super) fn inject(&mut self, route: Route, messages: &[u8]) {
        let Some(header) = self.headers.get(&route) else { return };
        let bytes = wire::compose(header, messages);
        self.dispatch(route.to, Event::Datagram { from: addr(route.from), bytes: &bytes });
    }

    /// Runs the cluster without loss, then checks the invariants of every node.
    pub(super) fn run(&mut self, duration: Duration) {
        let until = self.now + duration;
        while self.now < until {
            self.now = if self.in_transit.is_empty() {
                let wake = self.nodes.iter().filter_map(Node::next_wake).min();
                wake.unwrap_or(until).clamp(self.now, until)
            } else {
                self.now + LATENCY
            };

            for (from, to, bytes) in core::mem::take(&mut self.in_transit) {
                if let Some(to) = indices().find(|index| addr(*index) == to) {
                    self.sample(Route { from, to }, &bytes);
                    self.dispatch(to, Event::Datagram { from: addr(from), bytes: &bytes });
                }
            }
            for index in indices() {
                self.tick_if_due(index);
            }
        }

        for node in &self.nodes {
            node.check();
        }
    }

    fn tick_if_due(&mut self, index: usize) {
        let now = self.now;
        let is_due = |node: &Node| node.next_wake().is_some_and(|wake| wake <= now);
        if is_due(&self.nodes[index]) {
            let actions = self.nodes[index].handle(Event::Tick, now);
            assert!(!is_due(&self.nodes[index]), "after a tick at {now} the next one is in the future");
            self.perform(index, actions);
        }
    }

    fn sample(&mut self, route: Route, bytes: &[u8]) {
        let decrypted = self.nodes[route.from].keyring().and_then(|keys| keys.open(bytes).ok());
        let bytes = decrypted.as_deref().unwrap_or(bytes);

        let datagram = wire::open(bytes, cluster_tag(CLUSTER)).expect("a node sends readable datagrams");
        self.headers.insert(route, datagram.header);
        for message in datagram.messages {
            let message = message.expect("a node sends readable messages");
            let mut encoded = Vec::new();
            message.encode(&mut encoded);
            self.samples.insert((message.kind(), route), encoded.split_off(MESSAGE_HEADER_BYTES));

            if let Message::Registers(wire::Registers::RegisterBatch(batch)) = message {
                for body in batch.messages() {
                    self.register_samples.insert((register_message_type(body), route), body.to_vec());
                }
            }
        }
    }

    fn dispatch(&mut self, index: usize, event: Event<'_>) {
        let actions = self.nodes[index].handle(event, self.now);
        self.perform(index, actions);
    }

    fn perform(&mut self, index: usize, actions: Vec<Action<'_>>) {
        for action in actions {
            match action {
                Action::Send { to, bytes } | Action::SendFromNewPort { to, bytes, .. } => {
                    assert!(
                        bytes.len() <= usize::from(self.nodes[index].config().mtu),
                        "a datagram fits the mtu"
                    );
                    self.in_transit.push((index, to, bytes.into_owned()));
                    assert!(self.in_transit.len() <= IN_TRANSIT_MAX, "the traffic is bounded");
                }
                Action::Store { slot, serial, bytes } => {
                    self.disks[index].insert(slot, bytes.into_owned());
                    self.dispatch(index, Event::Stored { slot, serial });
                }
                Action::Append { slot, serial, to, offset, bytes } => {
                    let contents = if to == Destination::Slot { &mut self.disks } else { &mut self.drafts };
                    let content = contents[index].entry(slot).or_default();
                    content.splice(offset.min(content.len()).., bytes.into_owned());
                    if to == Destination::CompleteDraft {
                        self.disks[index].extend(self.drafts[index].remove_entry(&slot));
                    }
                    self.dispatch(index, Event::Stored { slot, serial });
                }
                Action::Archive { .. } | Action::ChangeKeys(_) => {}
                Action::Reseed => {
                    self.dispatch(index, Event::Seed([self.now.as_nanos().to_le_bytes()[2]; 32]))
                }
                Action::Answer(_) | Action::Notify(_) | Action::WakeAt(_) => {}
            }
        }
    }
}

/// Returns the tag of a register message, and the inner tag of a reply or a transfer.
const fn register_message_type(body: &[u8]) -> (u8, u8) {
    const REPLY: u8 = 2;
    const TRANSFER: u8 = 6;

    match body[0] {
        REPLY => (REPLY, body[9]),
        TRANSFER => (TRANSFER, body[1]),
        tag => (tag, 0),
    }
}

/// Returns the roster that names all voters.
pub(super) fn roster() -> Roster {
    let nodes = indices().map(|index| (id(index), Seat::voter(name(index)))).collect();
    Roster { nodes, ..Roster::default() }
}

fn indices() -> impl Iterator<Item = usize> {
    0..VOTERS.into()
}

const fn id(index: usize) -> NodeId {
    NodeId(index as u64 + 1)
}

fn name(index: usize) -> String {
    format!("n{}", id(index).0)
}

fn addr(index: usize) -> SocketAddr {
    virtual_addr(id(index).0)
}

fn config() -> Config {
    let mut config = Config::local(CLUSTER);
    config.election.mode = ElectionMode::Lease;
    config.election.durable = true;
    config.broadcast.persist_seen = PersistSeen::BeforeDelivery;
    config
}

/// Returns the `Boot` for one start of a voter. `number` counts the voter's starts from 1.
fn boot(index: usize, number: u8, disk: &Disk) -> Boot {
    let seed = [id(index).0.to_le_bytes()[0] + number * VOTERS; 32];
    let mut boot = Boot::new(id(index), name(index), addr(index), u64::from(number) << 30, seed);
    boot.restore(|slot| disk.get(&slot).cloned());
    boot
}
