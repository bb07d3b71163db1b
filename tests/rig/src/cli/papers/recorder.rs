//! The process type of the broadcast experiments: a node that records its deliveries and its traffic.

use std::collections::BTreeMap;

use bruit_core::wire::{Kind, open};
use bruit_core::{
    Action, Boot, Broadcast, Command, Config, MessageId, Node, NodeId, Notice, Outbox, Time,
    broadcast::FirstPhase,
};

use bruit_sim::{BRUIT_PORT, Cluster, Index, Input, Io, Join, Process, Sim, Spawn};

/// The `expect` message for simulator calls, which can fail only if a check is installed.
pub(super) const NO_CHECKS: &str = "the experiment has no checks that can fail";

/// One delivery.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delivery {
    /// The time of the delivery. Clocks do not drift in these experiments.
    pub(super) at: Time,
    pub(super) id: MessageId,
    pub(super) hops: u8,
}

/// Counters of sent traffic. The per-datagram overhead is not attributed to any message type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Traffic {
    pub(super) datagrams: u64,
    pub(super) bytes: u64,
    /// The bytes sent to members in other zones.
    pub(super) cross_zone_bytes: u64,
    /// The messages of each kind, and their bytes.
    pub(super) kinds: BTreeMap<Kind, (u64, u64)>,
}

impl Traffic {
    pub(super) fn add(&mut self, other: &Self) {
        self.datagrams += other.datagrams;
        self.bytes += other.bytes;
        self.cross_zone_bytes += other.cross_zone_bytes;
        for (kind, (count, bytes)) in &other.kinds {
            let sum = self.kinds.entry(*kind).or_default();
            *sum = (sum.0 + count, sum.1 + bytes);
        }
    }

    fn count(&mut self, bytes: &[u8], tag: u64, is_cross_zone: impl Fn(NodeId) -> bool) {
        self.datagrams += 1;
        self.bytes += bytes.len() as u64;

        let Ok(datagram) = open(bytes, tag) else { return };
        if is_cross_zone(datagram.header.receiver) {
            self.cross_zone_bytes += bytes.len() as u64;
        }

        let mut encoded = Vec::new();
        for message in datagram.messages.map_while(Result::ok) {
            encoded.clear();
            message.encode(&mut encoded);
            let sum = self.kinds.entry(message.kind()).or_default();
            *sum = (sum.0 + 1, sum.1 + encoded.len() as u64);
        }
    }
}

/// A node with its recorded deliveries and traffic.
#[derive(Clone, Debug)]
pub(super) struct Recorder {
    node: Node,
    out: Outbox,
    tag: u64,
    /// The number of members in each zone; 0 if there are no zones.
    zone_len: u64,
    /// The traffic counters, or `None` while counting is off. Counting costs as much CPU time as the protocol
    /// itself.
    pub(super) traffic: Option<Traffic>,
    pub(super) deliveries: Vec<Delivery>,
    /// The number of messages that were reported as lost.
    pub(super) lost: u64,
}

impl Recorder {
    fn new(boot: Boot, config: Config, zone_len: u64) -> Self {
        let tag = bruit_core::wire::cluster_tag(&config.cluster);
        let node = Node::new(boot, config, Time::ZERO).expect("the experiments' configurations are valid");
        Self { node, out: Outbox::new(), tag, zone_len, traffic: None, deliveries: Vec::new(), lost: 0 }
    }

    fn count(&mut self, out: &Outbox) {
        let Some(traffic) = &mut self.traffic else { return };
        let local = self.node.id();
        let zone_len = self.zone_len;
        let is_cross_zone = |id: NodeId| {
            id != NodeId::NOBODY && zone_len > 0 && zone_of(id, zone_len) != zone_of(local, zone_len)
        };
        for action in out.iter() {
            if let Action::Send { bytes, .. } = action {
                traffic.count(&bytes, self.tag, is_cross_zone);
            }
        }
    }
}

/// The zone of a member. Ids count from 1.
const fn zone_of(id: NodeId, zone_len: u64) -> u64 {
    (id.0 - 1) / zone_len
}

impl Process for Recorder {
    fn handle(&mut self, input: Input<'_>, now: Time, io: &mut Io<'_>) {
        let Some(event) = input.into_event() else { return };
        let mut out = core::mem::take(&mut self.out);
        self.node.handle_into(event, now, &mut out);
        self.count(&out);

        for notice in io.perform(BRUIT_PORT, &out) {
            if let Notice::Delivered { id, hops, .. } = notice {
                self.deliveries.push(Delivery { at: now, id, hops });
            } else if let Notice::Lost { first, last, .. } = notice {
                self.lost += last - first + 1;
            }
        }

        out.clear();
        self.out = out;
    }

    fn next_wake(&self) -> Option<Time> {
        self.node.next_wake()
    }

    fn node(&self) -> Option<&Node> {
        Some(&self.node)
    }
}

/// Returns a cluster that has converged over lossless links. Each zone has `zone_len` members; 0 disables
/// zones.
pub(super) fn cluster(seed: u64, members: u32, config: &Config, zone_len: u64) -> Sim<Recorder> {
    join(empty_sim(seed, config, zone_len), members, zone_len)
}

/// The same with a key, and without zones. Its traffic cannot be counted by message type.
pub(super) fn encrypted_cluster(seed: u64, members: u32, config: &Config) -> Sim<Recorder> {
    let mut sim = empty_sim(seed, config, 0);
    sim.set_key_file(None, &[0], false).expect(NO_CHECKS);
    join(sim, members, 0)
}

fn empty_sim(seed: u64, config: &Config, zone_len: u64) -> Sim<Recorder> {
    let config = config.clone();
    Sim::new(seed, move |boot: Boot| Recorder::new(boot, config.clone(), zone_len))
}

fn join(mut sim: Sim<Recorder>, members: u32, zone_len: u64) -> Sim<Recorder> {
    for number in 1..=u64::from(members) {
        let zone = if zone_len > 0 { zone_name(zone_of(NodeId(number), zone_len)) } else { String::new() };
        sim.spawn(Spawn::new().zone(zone).join(Join::First(3))).expect(NO_CHECKS);
    }

    let joined = sim.run_until(core::time::Duration::from_secs(120), Cluster::all_know_all).expect(NO_CHECKS);
    assert!(joined.is_some(), "seed {}: a cluster of {members} does not form", sim.seed());
    sim
}

pub(super) fn zone_name(number: u64) -> String {
    format!("z{number}")
}

/// Broadcasts from a member, and returns the message id.
pub(super) fn broadcast(
    sim: &mut Sim<Recorder>,
    index: Index,
    payload: Vec<u8>,
    first: Option<FirstPhase>,
) -> MessageId {
    let mut message = Broadcast::new("", payload);
    message.first = first;
    sim.command(index, Command::Broadcast(message)).expect(NO_CHECKS);

    let id = sim.cluster().id(index);
    let latest = sim.cluster().process(index).and_then(|recorder| recorder.deliveries.last());
    latest
        .filter(|delivery| delivery.id.origin == id)
        .expect("the origin delivers its own broadcast immediately")
        .id
}

/// Starts or stops measuring the traffic of all members. Returns what was measured so far.
pub(super) fn measure(sim: &mut Sim<Recorder>, enabled: bool) -> Traffic {
    let mut sum = Traffic::default();
    for index in sim.cluster().running().collect::<Vec<_>>() {
        let traffic = sim.at(index, |recorder, _, _| {
            core::mem::replace(&mut recorder.traffic, enabled.then(Traffic::default))
        });
        sum.add(&traffic.expect(NO_CHECKS).unwrap_or_default());
    }
    sum
}

/// Clears the deliveries of all members.
pub(super) fn clear(sim: &mut Sim<Recorder>) {
    for index in sim.cluster().running().collect::<Vec<_>>() {
        sim.at(index, |recorder, _, _| recorder.deliveries.clear()).expect(NO_CHECKS);
    }
}
