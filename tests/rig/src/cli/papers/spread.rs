//! Measures the latency and traffic of broadcasts. The simulation is forked, and the traffic of an idle
//! branch is subtracted as the baseline.

use core::time::Duration;

use bruit_core::{Config, MessageId, Time};

use super::recorder::{self, NO_CHECKS, Recorder, Traffic};
use bruit_sim::{Cluster, Index, NetworkConfig, Random, Sim};

/// The broadcasts of a measurement.
#[derive(Clone, Debug)]
pub(super) struct Workload {
    /// The number of unmeasured initial messages, from which the members build the broadcast tree.
    pub(super) warm_up: usize,
    /// The number of measured messages.
    pub(super) messages: usize,
    /// The time from one message to the next.
    pub(super) interval: Duration,
    pub(super) payload: usize,
    /// Whether one member sends all messages. Otherwise each message has a random origin.
    pub(super) one_origin: bool,
    /// The time to wait for late deliveries after the last message.
    pub(super) drain_time: Duration,
}

/// The deliveries of one message.
#[derive(Clone, Copy, Debug)]
pub(super) struct DeliveryStats {
    /// The time from the submission to the last delivery.
    pub(super) last: Duration,
    /// The time from the submission until 99 % of the members have delivered the message.
    pub(super) p99: Duration,
    /// The maximum hop count of any delivery.
    pub(super) hops: u8,
    /// The number of running members that never delivered the message.
    pub(super) missed: usize,
}

/// The result of a measurement.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    pub(super) message_stats: Vec<DeliveryStats>,
    /// The traffic of the run with broadcasts.
    pub(super) busy: Traffic,
    /// The traffic of the baseline: a copy of the simulation without broadcasts.
    pub(super) idle: Traffic,
    /// The number of payloads that were received.
    pub(super) received: u64,
    pub(super) members: usize,
}

impl Outcome {
    fn per_member_and_message(&self, value: u64) -> f64 {
        value as f64 / (self.message_stats.len().max(1) * self.members.max(1)) as f64
    }

    /// Returns the bytes sent per member and message, minus those of an idle cluster.
    pub(super) fn bytes(&self) -> f64 {
        self.per_member_and_message(self.busy.bytes.saturating_sub(self.idle.bytes))
    }

    /// Returns the cross-zone bytes sent per member and message, minus those of an idle cluster.
    pub(super) fn cross_zone_bytes(&self) -> f64 {
        self.per_member_and_message(self.busy.cross_zone_bytes.saturating_sub(self.idle.cross_zone_bytes))
    }

    /// Returns the datagrams sent per member and message, minus those of an idle cluster.
    pub(super) fn datagrams(&self) -> f64 {
        self.per_member_and_message(self.busy.datagrams.saturating_sub(self.idle.datagrams))
    }

    /// Returns the relative message redundancy (Plumtree §4): payloads received per receiver, minus one.
    pub(super) fn redundancy(&self) -> f64 {
        let needed: usize = self.message_stats.iter().map(|stats| self.members - 1 - stats.missed).sum();
        self.received as f64 / needed.max(1) as f64 - 1.0
    }

    pub(super) fn p99_latencies(&self) -> Vec<Duration> {
        let mut times: Vec<Duration> = self.message_stats.iter().map(|stats| stats.p99).collect();
        times.sort_unstable();
        times
    }

    pub(super) fn max_latencies(&self) -> Vec<Duration> {
        let mut times: Vec<Duration> = self.message_stats.iter().map(|stats| stats.last).collect();
        times.sort_unstable();
        times
    }

    pub(super) fn hops(&self) -> (f64, u8) {
        let sum: f64 = self.message_stats.iter().map(|stats| f64::from(stats.hops)).sum();
        let max = self.message_stats.iter().map(|stats| stats.hops).max().unwrap_or(0);
        (sum / self.message_stats.len().max(1) as f64, max)
    }

    pub(super) fn missed(&self) -> usize {
        self.message_stats.iter().map(|stats| stats.missed).sum()
    }

    /// Returns the count and bytes of each message type, minus those of an idle cluster. Both are averaged
    /// per member and broadcast.
    pub(super) fn kinds(&self) -> Vec<(&'static str, f64, f64)> {
        let mut kinds = Vec::new();
        for (kind, (count, bytes)) in &self.busy.kinds {
            let idle = self.idle.kinds.get(kind).copied().unwrap_or_default();
            let count = count.saturating_sub(idle.0);
            let bytes = bytes.saturating_sub(idle.1);
            if count > 0 {
                kinds.push((
                    kind.name(),
                    self.per_member_and_message(count),
                    self.per_member_and_message(bytes),
                ));
            }
        }
        kinds
    }
}

/// Returns a converged cluster on this network.
pub(super) fn converged(
    seed: u64,
    members: u32,
    config: &Config,
    network: NetworkConfig,
    zone_len: u64,
) -> Sim<Recorder> {
    let mut sim = recorder::cluster(seed, members, config, zone_len);
    sim.set_network(network).expect(NO_CHECKS);
    sim.run_for(Duration::from_secs(5)).expect(NO_CHECKS);
    sim
}

/// Runs a workload. With `with_traffic`, also runs an idle copy of the simulation as the traffic baseline,
/// which doubles memory use.
pub(super) fn measure(
    sim: &mut Sim<Recorder>,
    workload: &Workload,
    seed: u64,
    with_traffic: bool,
) -> Outcome {
    let mut random = Random::new(seed, 0x5350, 0);
    let running: Vec<Index> = sim.cluster().running().collect();
    let fixed = running[random.position(running.len())];
    let mut sender = || if workload.one_origin { fixed } else { running[random.position(running.len())] };

    for _ in 0..workload.warm_up {
        recorder::broadcast(sim, sender(), vec![b'w'; workload.payload], None);
        sim.run_for(workload.interval.min(Duration::from_millis(200))).expect(NO_CHECKS);
    }
    if workload.warm_up > 0 {
        sim.run_for(Duration::from_secs(10)).expect(NO_CHECKS);
    }
    recorder::clear(sim);

    let length = workload.interval * u32::try_from(workload.messages).expect("the count fits in u32")
        + workload.drain_time;
    let idle = if with_traffic {
        let mut baseline = sim.clone();
        recorder::measure(&mut baseline, true);
        baseline.run_for(length).expect(NO_CHECKS);
        recorder::measure(&mut baseline, false)
    } else {
        Traffic::default()
    };

    let before = payloads(sim.cluster());
    recorder::measure(sim, with_traffic);
    let mut sent_messages = Vec::new();
    for _ in 0..workload.messages {
        let at = sim.now();
        sent_messages.push((at, recorder::broadcast(sim, sender(), vec![b'm'; workload.payload], None)));
        sim.run_for(workload.interval).expect(NO_CHECKS);
    }
    sim.run_for(workload.drain_time).expect(NO_CHECKS);

    let busy = recorder::measure(sim, false);
    let after = payloads(sim.cluster());
    let message_stats = message_stats(sim.cluster(), &sent_messages);
    Outcome { message_stats, busy, idle, received: after - before, members: running.len() }
}

/// The number of payloads that all members have received.
fn payloads(cluster: &Cluster<Recorder>) -> u64 {
    cluster.nodes().map(|(_, node)| node.stats().broadcasts_received).sum()
}

/// Returns the delivery statistics of each message, over the members that are running.
pub(super) fn message_stats(
    cluster: &Cluster<Recorder>,
    sent_messages: &[(Time, MessageId)],
) -> Vec<DeliveryStats> {
    let mut deliveries: std::collections::BTreeMap<MessageId, Vec<(Duration, u8)>> = Default::default();
    let started: std::collections::BTreeMap<MessageId, Time> =
        sent_messages.iter().map(|(at, id)| (*id, *at)).collect();
    let mut recorders = 0_usize;
    for recorder in cluster.running().filter_map(|index| cluster.process(index)) {
        recorders += 1;
        for delivery in &recorder.deliveries {
            if let Some(start) = started.get(&delivery.id) {
                deliveries.entry(delivery.id).or_default().push((delivery.at.since(*start), delivery.hops));
            }
        }
    }

    let stats = |(_, id): &(_, MessageId)| {
        let mut times = deliveries.remove(id).unwrap_or_default();
        times.sort_unstable();
        let at = |rank: usize| times.get(rank).map_or(Duration::ZERO, |delivery| delivery.0);
        DeliveryStats {
            last: at(times.len().saturating_sub(1)),
            p99: at((recorders * 99).div_ceil(100).saturating_sub(1)),
            hops: times.iter().map(|delivery| delivery.1).max().unwrap_or(0),
            missed: recorders - times.len(),
        }
    };
    sent_messages.iter().map(stats).collect()
}
