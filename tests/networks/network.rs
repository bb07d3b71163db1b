//! Generates a network and its load. Times are in seconds, and rates in bytes per second.

use core::fmt;
use core::ops::Range;

use crate::random::Random;

/// The member that submits the load.
pub(crate) const SENDER: usize = 0;
pub(crate) const PAYLOAD_BYTES: usize = 1_000;
/// The bytes of one copy of a payload on a link, including all headers and markers.
pub(crate) const COPY_BYTES: f64 = 1_160.0;
/// The bytes per second that a member sends or receives for probes and anti-entropy, under load.
const BACKGROUND_RATE: f64 = 1_500.0;
/// The number of members to which the relay sends directly.
const FAN_OUT: usize = 12;
/// The data that may be in flight: `broadcast.pending_bytes_max`, and one response of the initial sync.
const PENDING_BYTES: f64 = 1_048_576.0;
const SYNC_RESPONSE_BYTES: f64 = 262_144.0;
/// The rate of the thinnest uplink: 128 kbit/s.
const UPLINK_RATE_MIN: f64 = 16_000.0;
/// From this round trip on, the members use the preset `wan`.
const WAN_ROUND_TRIP: f64 = 0.1;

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

/// The links that have a limited rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Sender,
    LastMember,
    AllMembers,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Discipline {
    /// A drop-tail queue that holds this many seconds of data.
    Queue(f64),
    /// A token bucket without a queue, which holds this many seconds of tokens.
    Policer(f64),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Bottleneck {
    pub(crate) place: Place,
    pub(crate) rate: f64,
    pub(crate) discipline: Discipline,
}

/// The impairments of the paths to and from the last member, or of all paths.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Noise {
    pub(crate) is_everywhere: bool,
    pub(crate) loss: f64,
    /// The mean number of consecutive losses.
    pub(crate) burst: f64,
    /// The maximum random delay in each direction.
    pub(crate) jitter: f64,
    pub(crate) keeps_order: bool,
}

pub(crate) struct Network {
    pub(crate) seed: u64,
    /// The round trip between two members is the mean of their distances, or the greater one if only one
    /// member is distant.
    distances: Vec<f64>,
    has_one_distant_member: bool,
    /// The distance of the last member in the second half of the load.
    changed_distance: Option<f64>,
    pub(crate) noise: Noise,
    pub(crate) bottleneck: Option<Bottleneck>,
    /// The rate of the last member's uplink, if its link is asymmetric.
    pub(crate) uplink_rate: Option<f64>,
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

        let longest = random.log_uniform(0.001, 0.6).max(random.log_uniform(0.001, 0.6));
        let has_one_distant_member = random.chance(0.4);
        let mut distances: Vec<f64> =
            (0..members).map(|_| longest * (0.2 + 0.8 * random.fraction())).collect();
        if has_one_distant_member {
            distances.fill(0.001);
            distances[members - 1] = longest;
        }

        let mut network = Self {
            seed,
            distances,
            has_one_distant_member,
            changed_distance: random.chance(0.25).then(|| random.log_uniform(0.01, 0.6)),
            noise: Noise::generate(random),
            bottleneck: random.chance(0.8).then(|| Bottleneck::generate(random, size)),
            uplink_rate: None,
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

        let limited = network.bottleneck.filter(|bottleneck| bottleneck.place != Place::Sender);
        network.uplink_rate = limited
            .filter(|_| random.chance(0.4))
            .map(|bottleneck| (bottleneck.rate / random.pick(&[10.0, 25.0, 50.0])).max(UPLINK_RATE_MIN));
        network.outage = random.chance(0.25).then(|| network.generate_outage(random));
        network
    }

    /// Generates an outage after the ramp-up. It is too short for the failure detector, and the cache holds
    /// everything that the member misses.
    fn generate_outage(&self, random: &mut Random) -> Range<f64> {
        let longest = if self.is_wan() { 5.0 } else { 2.0 };
        let start = 9.0 + 10.0 * random.fraction();
        start..start + longest * (0.1 + 0.9 * random.fraction())
    }

    /// Whether the load reaches the capacity of the bottleneck.
    pub(crate) fn is_overloaded(&self) -> bool {
        self.offered >= self.capacity()
    }

    pub(crate) fn is_wan(&self) -> bool {
        self.longest_round_trip() >= WAN_ROUND_TRIP
    }

    pub(crate) const fn members(&self) -> usize {
        self.distances.len()
    }

    pub(crate) const fn last(&self) -> usize {
        self.members() - 1
    }

    pub(crate) fn round_trip(&self, one: usize, other: usize, has_changed: bool) -> f64 {
        let distance = |member: usize| match self.changed_distance {
            Some(changed) if has_changed && member == self.last() => changed,
            Some(_) | None => self.distances[member],
        };

        if self.has_one_distant_member {
            distance(one).max(distance(other))
        } else {
            distance(one).midpoint(distance(other)).max(0.001)
        }
    }

    /// Returns the number of links that a message crosses at most.
    pub(crate) const fn hops(&self) -> usize {
        if self.members() > FAN_OUT + 1 { 2 } else { 1 }
    }

    /// Returns the slowest round trip that a message to this member can meet.
    pub(crate) fn slowest_round_trip(&self, member: usize) -> f64 {
        let relays = if self.hops() == 1 { SENDER..SENDER + 1 } else { 0..self.members() };
        let pairs =
            relays.flat_map(|relay| [(SENDER, relay), (relay, member)]).filter(|(from, to)| from != to);
        let round_trips =
            pairs.flat_map(|(from, to)| [false, true].map(|changed| self.round_trip(from, to, changed)));
        round_trips.fold(0.0, f64::max)
    }

    pub(crate) fn longest_round_trip(&self) -> f64 {
        (1..self.members()).map(|member| self.slowest_round_trip(member)).fold(0.0, f64::max)
    }

    /// Returns how many copies of each message cross the busiest bottleneck.
    pub(crate) fn copies(&self) -> f64 {
        match self.bottleneck {
            Some(Bottleneck { place: Place::Sender | Place::AllMembers, .. }) if self.load.is_for_all() => {
                (self.members() - 1).min(FAN_OUT) as f64
            }
            // A delegate forwards the message to the rest of its part.
            Some(_) if self.load.is_for_all() => ((self.members() - 1).div_ceil(FAN_OUT) - 1).max(1) as f64,
            Some(_) | None => 1.0,
        }
    }

    /// Returns the messages per second that the bottleneck can carry.
    pub(crate) fn capacity(&self) -> f64 {
        let rate = self.bottleneck.map_or(f64::INFINITY, |bottleneck| bottleneck.rate);
        (rate - BACKGROUND_RATE) * (1.0 - self.noise.loss) / COPY_BYTES / self.copies()
    }

    /// Returns the messages per second whose data in flight fits the default limits. A message is pending for
    /// a round trip per hop, and for two more after a loss. An exchange of the initial sync takes about six.
    fn ceiling(&self) -> f64 {
        let round_trip = self.longest_round_trip() + self.noise.jitter * 2.0;
        let rate = match self.load {
            Load::Broadcasts | Load::KvWrites | Load::Requests(_) => {
                PENDING_BYTES / (round_trip * (self.hops() + 2) as f64)
            }
            Load::Join => SYNC_RESPONSE_BYTES / (round_trip * 6.0),
        };
        rate / COPY_BYTES
    }
}

impl Noise {
    fn generate(random: &mut Random) -> Self {
        Self {
            is_everywhere: random.chance(0.5),
            loss: if random.chance(0.35) { 0.0 } else { random.pick(&[0.001, 0.005, 0.01, 0.02, 0.05]) },
            burst: random.pick(&[1.0, 1.0, 2.0, 5.0]),
            jitter: random.pick(&[0.0, 0.0, 0.002, 0.01, 0.03]),
            keeps_order: random.chance(0.5),
        }
    }
}

impl Bottleneck {
    fn generate(random: &mut Random, size: Size) -> Self {
        let rate = random.log_uniform(32_000.0, if size == Size::Light { 125_000.0 } else { 6_000_000.0 });

        // Even the shortest queue or bucket holds eight datagrams.
        let shortest = 8.0 * COPY_BYTES / rate;
        let discipline = random.pick(&[
            Discipline::Queue(shortest.max(0.02)),
            Discipline::Queue(1.0),
            Discipline::Policer(shortest.max(0.2)),
        ]);
        Self { place: random.pick(&[Place::Sender, Place::LastMember, Place::AllMembers]), rate, discipline }
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Noise { is_everywhere, loss, burst, jitter, keeps_order } = self.noise;
        let millis = |seconds: f64| (seconds * 1_000.0).round();

        write!(f, "{} members, {} ms", self.members(), millis(self.round_trip(SENDER, self.last(), false)))?;
        if self.changed_distance.is_some() {
            write!(f, " then {} ms", millis(self.round_trip(SENDER, self.last(), true)))?;
        }
        if self.has_one_distant_member {
            write!(f, " to one")?;
        }

        let scope = if is_everywhere { "all" } else { "one" };
        let order = if keeps_order { "in order" } else { "reordering" };
        write!(f, "; {scope}: {} % loss x{burst}, {} ms {order}", loss * 100.0, millis(jitter))?;
        if let Some(Bottleneck { place, rate, discipline }) = self.bottleneck {
            write!(f, "; {place:?} {:.0} kB/s {discipline:.2?}", rate / 1_000.0)?;
        }
        if let Some(rate) = self.uplink_rate {
            write!(f, ", uplink {:.0} kB/s", rate / 1_000.0)?;
        }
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
