//! Generates the broadcasts of a plan and their settings. Separate random streams keep the faults unchanged.

use core::time::Duration;

use bruit_core::{
    BroadcastConfig,
    broadcast::{FirstPhase, History, Order, PersistSeen, Repair, Rounds},
};

use super::Act;
use crate::base::{Index, Purpose, Random};
use crate::kernel::Op;

/// The group address for plans that use multicast.
const MULTICAST_GROUP: core::net::SocketAddr =
    core::net::SocketAddr::new(core::net::IpAddr::V4(core::net::Ipv4Addr::new(239, 7, 5, 69)), 7_569);

/// The time before the first broadcast, in which most of the cluster can form.
const WARM_UP: Duration = Duration::from_secs(2);

/// The broadcasts of a plan.
pub(super) struct Workload {
    pub(super) settings: BroadcastConfig,
    /// The number of zones. It is 1 if the plan does not use zones.
    pub(super) zones: u32,
    pub(super) acts: Vec<Act>,
}

struct WorkloadBuilder {
    random: Random,
    nodes: u32,
    fault_period: Duration,
    acts: Vec<Act>,
}

pub(super) fn generate(seed: u64, nodes: u32, fault_period: Duration) -> Workload {
    // The settings use a separate random stream, so that adding a setting does not change any plan's
    // operations.
    let settings = settings(&mut Random::of(seed, Purpose::Workload, 1));
    let mut random = Random::of(seed, Purpose::Workload, 0);
    let zones = if settings.prefer_zone { random_u32(&mut random, 2, 3) } else { 1 };

    let mut builder = WorkloadBuilder { random, nodes, fault_period, acts: Vec::new() };
    // Some plans have no broadcasts, so that membership is also tested alone.
    if !builder.random.chance(100_000) {
        builder.fill();
    }
    Workload { settings, zones, acts: builder.acts }
}

fn settings(random: &mut Random) -> BroadcastConfig {
    let mut settings = match random.below(8) {
        0 => BroadcastConfig::bimodal(),
        1 => BroadcastConfig::push_ack(),
        2 => BroadcastConfig::pull(),
        3 => BroadcastConfig::collected(),
        _ => BroadcastConfig::relay(),
    };

    match &mut settings.first {
        FirstPhase::Multicast { group } => *group = random.chance(500_000).then_some(MULTICAST_GROUP),
        // A low fan-out makes the relay take several hops even in a small cluster.
        FirstPhase::Relay { fanout } => *fanout = [2, 3, 12][random.position(3)],
        FirstPhase::None | FirstPhase::Push { .. } | FirstPhase::Collect { .. } => {}
    }

    // Occasionally disable repair. Members then detect missing messages only by comparing high-water marks.
    if random.chance(80_000) {
        settings.repair = Repair::None;
    }
    if let Repair::Tell(rounds) = settings.repair {
        let period = millis(random, 50, 600);
        settings.repair = Repair::Tell(Rounds { period, ..rounds });
    }

    settings.order = if random.chance(500_000) { Order::Origin } else { Order::Arrival };
    settings.history = if random.chance(500_000) { History::SinceJoin } else { History::Cached };
    settings.persist_seen = match random.below(4) {
        0 => PersistSeen::BeforeDelivery,
        1 => PersistSeen::Every(millis(random, 100, 2_000)),
        _ => PersistSeen::Never,
    };
    settings.prefer_zone = random.chance(200_000);
    settings.quiet_after = millis(random, 300, 2_500);

    if random.chance(300_000) {
        settings.lost_after = millis(random, 1_000, 10_000);
    }
    if random.chance(300_000) {
        settings.batch = millis(random, 1, 30);
    }
    if random.chance(250_000) {
        settings.cache_bytes_max = 256 << 10;
        settings.pending_bytes_max = 32 << 10;
    }
    if random.chance(150_000) {
        settings.rate_bytes_max = 1 << 16;
    }
    settings
}

fn millis(random: &mut Random, low: u64, high: u64) -> Duration {
    Duration::from_millis(random.between(low, high))
}

fn random_u32(random: &mut Random, low: u64, high: u64) -> u32 {
    u32::try_from(random.between(low, high)).expect("the value is small")
}

impl WorkloadBuilder {
    fn fill(&mut self) {
        let mut patterns = [
            Self::add_single_broadcasts,
            Self::bursts,
            Self::add_large_broadcasts,
            Self::add_simultaneous_broadcasts,
            Self::last_broadcasts,
        ];
        self.random.shuffle(&mut patterns);
        let count = 1 + self.random.position(patterns.len());
        for pattern in &patterns[..count] {
            pattern(self);
        }
    }

    fn node(&mut self) -> Index {
        Index::new(self.random.position(self.nodes as usize))
    }

    fn random_start(&mut self) -> Duration {
        let window = u64::try_from(self.fault_period.saturating_sub(WARM_UP).as_millis())
            .expect("a plan lasts minutes");
        WARM_UP + Duration::from_millis(self.random.below(window))
    }

    fn broadcast(&mut self, at: Duration, node: Index, bytes: u32, count: u32) {
        let topic = if self.random.chance(300_000) { "news" } else { "" };
        let report = self.random.chance(100_000).then(|| millis(&mut self.random, 1_000, 20_000));
        let topic = topic.to_owned();
        let text = None;
        self.acts.push(Act { at, op: Op::Broadcast { node, topic, text, bytes, count, report } });
    }

    /// Adds single broadcasts from random members, with pauses between them.
    fn add_single_broadcasts(&mut self) {
        let mut at = self.random_start();
        for _ in 0..self.random.between(5, 40) {
            let node = self.node();
            let bytes = random_u32(&mut self.random, 24, 400);
            self.broadcast(at, node, bytes, 1);
            at += millis(&mut self.random, 10, 2_000);
            if at >= self.fault_period {
                at = self.random_start();
            }
        }
    }

    /// Adds bursts of broadcasts, each from one member.
    fn bursts(&mut self) {
        for _ in 0..self.random.between(1, 3) {
            let at = self.random_start();
            let node = self.node();
            let bytes = random_u32(&mut self.random, 24, 300);
            let count = random_u32(&mut self.random, 5, 80);
            self.broadcast(at, node, bytes, count);
        }
    }

    /// Adds payloads of about one datagram, of several datagrams, and of up to the maximum size.
    fn add_large_broadcasts(&mut self) {
        for _ in 0..self.random.between(1, 6) {
            let at = self.random_start();
            let node = self.node();
            let bytes = match self.random.below(8) {
                0..=3 => random_u32(&mut self.random, 900, 1_500),
                4..=6 => random_u32(&mut self.random, 1_500, 12_000),
                _ => random_u32(&mut self.random, 30_000, 65_536),
            };
            self.broadcast(at, node, bytes, 1);
        }
    }

    /// Adds two simultaneous broadcasts from every member.
    fn add_simultaneous_broadcasts(&mut self) {
        let at = self.random_start();
        for node in (0..self.nodes).map(Index) {
            self.broadcast(at, node, 64, 2);
        }
    }

    /// Adds broadcasts whose senders then send nothing more, and one broadcast just before all faults end.
    fn last_broadcasts(&mut self) {
        for _ in 0..self.random.between(1, 4) {
            let at = self.random_start();
            let node = self.node();
            self.broadcast(at, node, 100, 1);
            self.acts.retain(|act| {
                act.at <= at || !matches!(act.op, Op::Broadcast { node: origin, .. } if origin == node)
            });
        }

        let node = self.node();
        self.broadcast(self.fault_period - Duration::from_millis(50), node, 100, 1);
    }
}
