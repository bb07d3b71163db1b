//! A stream of broadcasts continues through an outage, or beside slow members (rules C1, C7, C8 and C13).

use core::fmt;

use bruit_core::broadcast::Order;
use bruit_core::{Answer, Broadcast, Command, Notice};

use super::{Cost, DETECTION_TIME, Outcome, form_cluster, generate, generate_topology, transfer_rate};
use crate::cluster::{Cluster, Output, preset};
use crate::random::Random;
use crate::topology::{SENDER, Topology};

/// The bytes that a message takes in the cache, in addition to its payload.
const CACHE_ENTRY_BYTES: f64 = 130.0;
const DEFAULT_CACHE_BYTES: f64 = 4_194_304.0;
/// The manual's formula adds this time to a partition, and this factor to the result.
const HEALING_TIME: f64 = 15.0;
const CACHE_MARGIN: f64 = 1.1;
/// The share of the headers and markers in a transfer.
const OVERHEAD: f64 = 1.16;
/// A repair fetches this much in each round trip, or 256 short messages.
const RESPONSE_BYTES: f64 = 262_144.0;
const RESPONSE_MESSAGES: f64 = 256.0;

/// The rate of the stream is at most the paper's 100 messages of 7 kB, and 400 short ones.
const BYTES_PER_SECOND_MAX: f64 = 700_000.0;
const MESSAGES_PER_SECOND_MAX: f64 = 400.0;

const WARM_UP: f64 = 8.0;
const SLOW_TIME: f64 = 15.0;
const OUTAGE_MAX: f64 = 90.0;
/// A member follows the stream while it has delivered, or reported lost, every message that is older than this.
const LAG_MAX: f64 = 5.0;
/// All members must follow it for this many consecutive seconds.
const FOLLOWED_SECONDS: u32 = 10;
/// The default of `broadcast.lost_after`.
const LOST_AFTER: f64 = 30.0;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    /// The last member's link fails for this long, and may return on another route.
    Outage(f64),
    /// The last quarter of the members takes this long for each datagram.
    Slow(f64),
}

struct Stream {
    payload_bytes: u32,
    per_second: f64,
    order: Order,
    fault: Fault,
    cache_bytes: f64,
    /// Whether the cache outlasts the fault, so that nothing should be lost.
    is_cached: bool,
}

fn generate_load(random: &mut Random) -> (Topology, Stream, Cost) {
    let has_slow_members = random.chance(0.25);
    let members =
        if has_slow_members { random.pick(&[4, 8, 16, 16]) } else { random.pick(&[3, 3, 5, 5, 16]) };
    let topology = generate_topology(random, members);

    let payload_bytes = random.pick(&[100, 1_000, 1_000, 2_000, 7_000, 65_536]);
    let message_bytes = (f64::from(payload_bytes) + CACHE_ENTRY_BYTES) * OVERHEAD;
    let link_rate = transfer_rate(&topology, f64::INFINITY) / topology.copies();
    let repair_rate =
        link_rate.min(transfer_rate(&topology, RESPONSE_BYTES.min(RESPONSE_MESSAGES * message_bytes)));
    let rate = repair_rate * random.pick(&[0.2, 0.45]) / message_bytes;
    let per_second = rate.min(BYTES_PER_SECOND_MAX / f64::from(payload_bytes)).min(MESSAGES_PER_SECOND_MAX);

    let cache_rate = per_second * (f64::from(payload_bytes) + CACHE_ENTRY_BYTES);
    let (fault, cache_bytes, is_cached) = if has_slow_members {
        (Fault::Slow(random.pick(&[0.002, 0.005])), DEFAULT_CACHE_BYTES, false)
    } else {
        generate_outage(random, cache_rate)
    };

    let (Fault::Outage(duration) | Fault::Slow(duration)) = fault;
    let bytes = duration.min(cache_bytes / cache_rate) * per_second * message_bytes;
    let seconds = bytes / (repair_rate - per_second * message_bytes);
    let order = random.pick(&[Order::Arrival, Order::Origin]);
    (
        topology,
        Stream { payload_bytes, per_second, order, fault, cache_bytes, is_cached },
        Cost { seconds, bytes },
    )
}

/// Returns an outage, the size of the cache, and whether that suffices.
fn generate_outage(random: &mut Random, cache_rate: f64) -> (Fault, f64, bool) {
    let cache_time = DEFAULT_CACHE_BYTES / cache_rate;
    match random.pick(&[0, 1, 2, 2]) {
        0 => (Fault::Outage((cache_time / 2.0).min(5.0)), DEFAULT_CACHE_BYTES, true),
        1 => {
            let outage = 20.0;
            let prescribed = cache_rate * (outage + HEALING_TIME) * CACHE_MARGIN;
            (Fault::Outage(outage), prescribed.max(DEFAULT_CACHE_BYTES), true)
        }
        _ => {
            let outage = cache_time * (1.1 + random.fraction());
            (Fault::Outage(outage.min(OUTAGE_MAX)), DEFAULT_CACHE_BYTES, false)
        }
    }
}

/// What has become of one message at one member.
#[derive(Clone, Copy, PartialEq)]
enum Fate {
    Missing,
    DeliveredAfter(f64),
    Lost,
}

struct Run<'a> {
    cluster: Cluster<'a>,
    stream: &'a Stream,
    /// When each accepted message was sent, by its sequence number minus one.
    sent_at: Vec<f64>,
    rejected: usize,
    /// The fates of the messages at each member.
    fates: Vec<Vec<Fate>>,
    /// The number of messages that were reported after their delivery or their loss, or out of order.
    anomalies: usize,
}

#[expect(clippy::cast_possible_truncation, reason = "the size of a cache is far below 4 GiB")]
pub(super) fn run(network_seed: u64, seed: u64) -> Outcome {
    let (topology, stream, ideal) = generate(network_seed, generate_load);
    let mut outcome = Outcome::new(&topology, &stream, ideal);
    let members = topology.members();

    let mut config = preset(&topology);
    config.broadcast.order = stream.order;
    config.broadcast.cache_bytes_max = stream.cache_bytes as u32;
    let mut cluster = form_cluster(&topology, members, config, seed);
    cluster.links.is_limited = true;
    cluster.set_timer(cluster.now(), SENDER, ());

    let fates = vec![Vec::new(); members];
    let mut run = Run { cluster, stream: &stream, sent_at: Vec::new(), rejected: 0, fates, anomalies: 0 };
    run.run_for(WARM_UP);
    let healthy = run.inject_fault(&topology);

    let start = Cost { seconds: run.cluster.now(), bytes: run.cluster.received_bytes(topology.last()) };
    let sent = run.sent_at.len();
    let is_following =
        run.run_until_followed(DETECTION_TIME + LOST_AFTER + ideal.seconds * super::SLOWDOWN_MAX);
    outcome.actual.seconds = run.cluster.now() - start.seconds - f64::from(FOLLOWED_SECONDS);

    // The new messages that the member has delivered are no cost of the catch-up.
    let new =
        run.fates[topology.last()][sent..].iter().filter(|fate| matches!(fate, Fate::DeliveredAfter(_)));
    let new_bytes = new.count() as f64 * (f64::from(stream.payload_bytes) + CACHE_ENTRY_BYTES);
    outcome.actual.bytes = run.cluster.received_bytes(topology.last()) - start.bytes - new_bytes;

    outcome.require(is_following, || format!("a member is still {:.0} s behind", run.lag()));
    outcome
        .require(run.anomalies == 0, || format!("{} messages were repeated or out of order", run.anomalies));

    let lost = run.fates.iter().flatten().filter(|fate| **fate == Fate::Lost).count();
    outcome.aim_for(!stream.is_cached || lost == 0, || format!("{lost} cached messages were lost"));
    if matches!(stream.fault, Fault::Slow(_)) && is_lan(&topology) {
        let share = run.timely_share(healthy, 1.0 + topology.longest_round_trip() * 2.0);
        outcome.aim_for(share >= 0.95, || format!("a healthy member got {:.0} % in time", share * 100.0));
    }
    outcome
}

/// Whether the network is one on which slow members must not delay the others.
fn is_lan(topology: &Topology) -> bool {
    topology.longest_round_trip() <= 0.02 && topology.noise.jitter <= 0.002
}

impl Run<'_> {
    /// Runs until the fault has ended. Returns the number of members that it has spared.
    fn inject_fault(&mut self, topology: &Topology) -> usize {
        match self.stream.fault {
            Fault::Outage(duration) => {
                self.cluster.links.outage = self.cluster.now()..self.cluster.now() + duration;
                self.run_for(duration);
                self.cluster.links.has_changed_route = true;
                topology.last()
            }
            Fault::Slow(cost) => {
                let slow = topology.members() - topology.members() / 4..topology.members();
                for (cost, duration) in [(cost, SLOW_TIME), (0.0, 0.0)] {
                    for member in slow.clone() {
                        self.cluster.set_datagram_cost(member, cost);
                    }
                    self.run_for(duration);
                }
                slow.start
            }
        }
    }

    /// Returns whether all members have begun to follow the stream within the limit, and have kept it up.
    fn run_until_followed(&mut self, limit: f64) -> bool {
        // A long message may need several seconds on its own.
        let lag_max = LAG_MAX + 1.0 / self.stream.per_second;
        let end = self.cluster.now() + limit;

        let mut followed = 0;
        while followed < FOLLOWED_SECONDS && (followed > 0 || self.cluster.now() < end) {
            self.run_for(1.0);
            followed = if self.lag() <= lag_max { followed + 1 } else { 0 };
        }
        followed == FOLLOWED_SECONDS
    }

    /// Returns the age of the oldest message that a member has neither delivered nor reported lost.
    fn lag(&self) -> f64 {
        let missing =
            self.fates.iter().filter_map(|fates| fates.iter().position(|fate| *fate == Fate::Missing));
        missing.min().map_or(0.0, |oldest| self.cluster.now() - self.sent_at[oldest])
    }

    /// Returns the share of the offered messages that the worst of the first members has received in time.
    fn timely_share(&self, members: usize, deadline: f64) -> f64 {
        let due = self.sent_at.partition_point(|at| at + deadline < self.cluster.now());
        let is_timely = |fate: &&Fate| matches!(fate, Fate::DeliveredAfter(delay) if *delay <= deadline);
        let timely = self.fates[..members].iter().map(|fates| fates[..due].iter().filter(is_timely).count());
        timely.min().unwrap_or(0) as f64 / (due + self.rejected) as f64
    }

    fn run_for(&mut self, duration: f64) {
        let end = self.cluster.now() + duration;
        while let Some((member, output)) = self.cluster.next(end) {
            match output {
                Output::Timer(()) => self.submit(),
                Output::Notice(Notice::Delivered { id, .. }) => {
                    let delay = self.cluster.now() - self.sent_at[index_of(id.seq)];
                    self.record(member, index_of(id.seq), Fate::DeliveredAfter(delay));
                }
                Output::Notice(Notice::Lost { first, last, .. }) => {
                    for seq in first..=last {
                        self.record(member, index_of(seq), Fate::Lost);
                    }
                }
                Output::Notice(_) => {}
            }
        }
    }

    fn submit(&mut self) {
        let now = self.cluster.now();
        self.cluster.set_timer(now + 1.0 / self.stream.per_second, SENDER, ());

        let message = Broadcast::new("", vec![0; self.stream.payload_bytes as usize]);
        let Ok(Answer::Sent(_)) = self.cluster.command(SENDER, Command::Broadcast(message)) else {
            return self.rejected += 1;
        };
        self.sent_at.push(now);
        for fates in &mut self.fates {
            fates.push(Fate::Missing);
        }
    }

    fn record(&mut self, member: usize, index: usize, fate: Fate) {
        let fates = &mut self.fates[member];
        let is_ordered = self.stream.order == Order::Origin && fate != Fate::Lost;
        let is_early = is_ordered && index > 0 && fates[index - 1] == Fate::Missing;

        self.anomalies += usize::from(is_early || fates[index] != Fate::Missing);
        fates[index] = fate;
    }
}

fn index_of(seq: u64) -> usize {
    usize::try_from(seq - 1).expect("the stream is short")
}

impl fmt::Display for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { payload_bytes, per_second, order, fault, cache_bytes, .. } = self;
        let cache_time = cache_bytes / per_second / (f64::from(*payload_bytes) + CACHE_ENTRY_BYTES);
        write!(
            f,
            "{per_second:.1}/s of {payload_bytes} bytes, {order:?}, cached for {cache_time:.0} s; {fault:.3?}"
        )
    }
}
