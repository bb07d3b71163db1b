//! Generates a network and its load. Times are in seconds, and rates in bytes per second.

use core::fmt;
use core::ops::Range;

use crate::random::Random;
use crate::topology::{COPY_BYTES, Place, Topology};

pub(crate) const PAYLOAD_BYTES: usize = 1_000;
/// The bytes per second that a member sends or receives for probes and anti-entropy, under load.
const BACKGROUND_RATE: f64 = 1_500.0;
/// The data that may be in flight: `broadcast.pending_bytes_max`, and one response of the initial sync.
const PENDING_BYTES: f64 = 1_048_576.0;
const SYNC_RESPONSE_BYTES: f64 = 262_144.0;
/// The rate of the thinnest uplink: 128 kbit/s.
const UPLINK_RATE_MIN: f64 = 16_000.0;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Size {
    Full,
    Light,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Load {
    Broadcasts,
    KvWrites,
    /// The last member joins, and fetches the KV store.
    Join,
    /// Requests to a shard of the last member. Each is as long as this many messages, and counts as that many.
    Requests(usize),
}

impl Load {
    /// Whether every member receives the load, and not only the last one.
    pub(crate) const fn is_for_all(self) -> bool {
        matches!(self, Self::Broadcasts | Self::KvWrites)
    }

    /// Returns the number of messages in one submission.
    pub(crate) const fn messages(self) -> usize {
        if let Self::Requests(messages) = self { messages } else { 1 }
    }
}

pub(crate) struct Network {
    pub(crate) seed: u64,
    pub(crate) topology: Topology,
    /// When the last member's link drops everything, from the start of the load.
    pub(crate) outage: Option<Range<f64>>,
    pub(crate) load: Load,
    /// The offered messages, or keys of the joiner, per second of the load.
    pub(crate) offered: f64,
}

impl Network {
    pub(crate) fn generate(seed: u64, size: Size) -> Self {
        let random = &mut Random::new(seed);
        let (members, copies_max) = match size {
            Size::Full => (random.pick(&[3, 3, 4, 5, 5, 6, 8, 12, 16, 32]), 3_000.0),
            Size::Light => (random.pick(&[3, 4]), 100.0),
        };
        let rate_max = if size == Size::Light { 125_000.0 } else { 6_000_000.0 };

        let mut network = Self {
            seed,
            topology: Topology::generate(random, members, 0.6, 32_000.0..rate_max),
            outage: None,
            load: random.pick(&[
                Load::Broadcasts,
                Load::Broadcasts,
                Load::Broadcasts,
                Load::KvWrites,
                Load::KvWrites,
                Load::Join,
            ]),
            offered: 0.0,
        };

        // This choice has its own generator, so that it does not affect the rest of a seed's network.
        let requests = &mut Random::new(seed.rotate_left(32));
        if network.load == Load::Broadcasts && requests.chance(0.3) {
            network.load = Load::Requests(requests.pick(&[1, 16, 60]));
        }

        // Without a bottleneck, the windows are the capacity. The last limit only bounds the CPU time.
        let factor = random.pick(&[0.3, 0.45, 0.45, 1.0, 2.0, 10.0]);
        let offered = (network.capacity() * factor).min(network.ceiling());
        network.offered = offered.min(copies_max / (members - 1) as f64).min(400.0);

        let limited = network.topology.bottleneck.filter(|bottleneck| bottleneck.place != Place::Sender);
        network.topology.uplink_rate = limited
            .filter(|_| random.chance(0.4))
            .map(|bottleneck| (bottleneck.rate / random.pick(&[10.0, 25.0, 50.0])).max(UPLINK_RATE_MIN));
        network.outage = random.chance(0.25).then(|| network.generate_outage(random));
        network
    }

    /// Generates an outage after the ramp-up. It is too short for the failure detector, and the cache holds
    /// everything that the member misses.
    fn generate_outage(&self, random: &mut Random) -> Range<f64> {
        let longest = if self.topology.is_wan() { 5.0 } else { 2.0 };
        let start = 9.0 + 10.0 * random.fraction();
        start..start + longest * (0.1 + 0.9 * random.fraction())
    }

    /// Whether the load reaches the capacity of the bottleneck.
    pub(crate) fn is_overloaded(&self) -> bool {
        self.offered >= self.capacity()
    }

    /// Returns how many copies of each message cross the busiest bottleneck.
    fn copies(&self) -> f64 {
        if self.load.is_for_all() { self.topology.copies() } else { 1.0 }
    }

    /// Returns the messages per second that the bottleneck can carry.
    pub(crate) fn capacity(&self) -> f64 {
        let rate = self.topology.bottleneck.map_or(f64::INFINITY, |bottleneck| bottleneck.rate);
        (rate - BACKGROUND_RATE) * (1.0 - self.topology.noise.loss) / COPY_BYTES / self.copies()
    }

    /// Returns the messages per second whose data in flight fits the default limits. A message is pending for
    /// a round trip per hop, and for two more after a loss. An exchange of the initial sync takes about six.
    fn ceiling(&self) -> f64 {
        let round_trip = self.topology.longest_round_trip() + self.topology.noise.jitter * 2.0;
        let rate = match self.load {
            Load::Broadcasts | Load::KvWrites | Load::Requests(_) => {
                PENDING_BYTES / (round_trip * (self.topology.hops() + 2) as f64)
            }
            Load::Join => SYNC_RESPONSE_BYTES / (round_trip * 6.0),
        };
        rate / COPY_BYTES
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.topology)?;
        if let Some(outage) = &self.outage {
            write!(f, "; outage of {:.1} s", outage.end - outage.start)?;
        }
        write!(
            f,
            "; {:?} {:.0}/s, {:.2} of capacity",
            self.load,
            self.offered,
            self.offered / self.capacity()
        )
    }
}
