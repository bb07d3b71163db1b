//! Generates the paths between the members. Times are in seconds, and rates in bytes per second.

use core::fmt;
use core::ops::Range;

use serde::{Deserialize, Serialize};

use crate::links::{Layout, Limit};
use crate::random::Random;

/// The member that submits the load.
pub(crate) const SENDER: usize = 0;
/// The bytes of one copy of a payload of 1,000 bytes on a link, including all headers and markers.
pub(crate) const COPY_BYTES: f64 = 1_160.0;
/// The number of members to which the relay sends directly.
const FAN_OUT: usize = 12;
/// From this round trip on, the members use the preset `wan`.
const WAN_ROUND_TRIP: f64 = 0.1;

/// The links that have a limited rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Sender,
    LastMember,
    AllMembers,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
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

pub(crate) struct Topology {
    /// The round trip between two members is the mean of their distances, or the greater one if only one
    /// member is distant.
    distances: Vec<f64>,
    has_one_distant_member: bool,
    /// The distance of the last member after its route has changed.
    pub(crate) changed_distance: Option<f64>,
    pub(crate) noise: Noise,
    pub(crate) bottleneck: Option<Bottleneck>,
    /// The rate of the last member's uplink, if its link is asymmetric.
    pub(crate) uplink_rate: Option<f64>,
}

impl Topology {
    pub(crate) fn generate(
        random: &mut Random,
        members: usize,
        round_trip_max: f64,
        rates: Range<f64>,
    ) -> Self {
        let longest =
            random.log_uniform(0.001, round_trip_max).max(random.log_uniform(0.001, round_trip_max));
        let has_one_distant_member = random.chance(0.4);
        let mut distances: Vec<f64> =
            (0..members).map(|_| longest * (0.2 + 0.8 * random.fraction())).collect();
        if has_one_distant_member {
            distances.fill(0.001);
            distances[members - 1] = longest;
        }

        Self {
            distances,
            has_one_distant_member,
            changed_distance: random.chance(0.25).then(|| random.log_uniform(0.01, round_trip_max)),
            noise: Noise::generate(random),
            bottleneck: random.chance(0.8).then(|| Bottleneck::generate(random, rates)),
            uplink_rate: None,
        }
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

    /// Returns how many copies of a message to all members cross the busiest bottleneck.
    pub(crate) fn copies(&self) -> f64 {
        match self.bottleneck.map(|bottleneck| bottleneck.place) {
            Some(Place::Sender | Place::AllMembers) => (self.members() - 1).min(FAN_OUT) as f64,
            // A delegate forwards the message to the rest of its part.
            Some(Place::LastMember) => ((self.members() - 1).div_ceil(FAN_OUT) - 1).max(1) as f64,
            None => 1.0,
        }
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
}

impl Layout for Topology {
    fn members(&self) -> usize {
        self.members()
    }

    fn uplink(&self, from: usize, _: usize) -> Option<(usize, Limit)> {
        let limit = self.downlink(from)?;
        let rate = self.uplink_rate.filter(|_| from == self.last()).unwrap_or(limit.rate);
        Some((from, Limit { rate, ..limit }))
    }

    fn downlink(&self, member: usize) -> Option<Limit> {
        let Bottleneck { place, rate, discipline } = self.bottleneck?;
        let is_limited = match place {
            Place::Sender => member == SENDER,
            Place::LastMember => member == self.last(),
            Place::AllMembers => true,
        };
        is_limited.then_some(Limit { rate, discipline })
    }

    fn round_trip(&self, one: usize, other: usize, has_changed_route: bool) -> f64 {
        self.round_trip(one, other, has_changed_route)
    }

    fn noise(&self, _: usize, _: usize) -> Noise {
        self.noise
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
    fn generate(random: &mut Random, rates: Range<f64>) -> Self {
        let rate = random.log_uniform(rates.start, rates.end);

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

impl fmt::Display for Topology {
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
        Ok(())
    }
}
