//! The hosts, links and settings of a situation. Times are in seconds, and rates in bytes per second.

use core::fmt;

use bruit_core::Config;
use bruit_core::broadcast::Order;
use serde::{Deserialize, Serialize};

use super::situation::{rounded, whole};
use crate::links::{Layout, Limit};
use crate::random::Random;
use crate::topology::{Discipline, Noise};

/// The first members are the seeds, and also the voters if a load needs some.
pub(super) const SEEDS: usize = 3;

const MBIT: f64 = 125_000.0;
/// The rate of the thinnest link: 256 kbit/s.
const RATE_MIN: f64 = 32_000.0;
/// Even the shortest queue holds three datagrams, and the smallest bucket of a policer holds eight.
const QUEUE_BYTES_MIN: f64 = 4_500.0;
const BUCKET_BYTES_MIN: f64 = 12_000.0;

const LOCAL_ROUND_TRIP: f64 = 0.000_5;
const FAST_DISK_DELAY: f64 = 0.002;
const REGIONS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Shape {
    DataCentre,
    /// The members are spread evenly over three regions.
    Regions,
    /// The seeds share a data centre, and each other member has a site of its own.
    Edges,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Preset {
    Lan,
    Wan,
}

/// The rates of a member's uplink and downlink.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Rates(f64, f64);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Deployment {
    shape: Shape,
    preset: Preset,
    /// The longest round trip between two members.
    pub(super) round_trip: f64,
    loss: f64,
    discipline: Discipline,
    prefers_zone: bool,
    is_ordered: bool,
    /// The rate of the uplink that the members of a region share for their datagrams to other regions.
    shared_uplink: Option<f64>,
    /// The members whose links are much thinner than the others.
    thin_members: Vec<usize>,
    pub(super) links: Vec<Rates>,
    /// The time that each member's disk takes for a write. Empty if the members have no disks.
    pub(super) disk_delays: Vec<f64>,
}

impl Deployment {
    pub(super) fn generate(random: &mut Random) -> Self {
        let members = if random.chance(0.015) { 100 } else { whole(random.log_uniform(3.0, 31.0)) };
        let shape = random.pick(&[Shape::DataCentre, Shape::Regions, Shape::Edges]);
        let is_local = shape == Shape::DataCentre;
        let preset = if !is_local && random.chance(0.15) { Preset::Wan } else { Preset::Lan };
        let round_trip = match preset {
            Preset::Lan if is_local => LOCAL_ROUND_TRIP,
            Preset::Lan => random.log_uniform(0.02, 0.15),
            Preset::Wan => random.log_uniform(0.1, 0.3),
        };

        let thin_count = random.pick(&[0, 0, 0, 1, 1, 3]).min(members / 3);
        let thin_members = random.sample(0..members, thin_count);
        let links = generate_links(random, shape, members, &thin_members);
        let shares_uplink = shape == Shape::Regions && members > REGIONS && random.chance(0.3);
        let region_rate = links.iter().map(|link| link.0).sum::<f64>() / REGIONS as f64;

        let queue = Discipline::Queue(rounded(random.log_uniform(0.02, 0.2)));
        Self {
            shape,
            preset,
            round_trip: rounded(round_trip),
            loss: rounded(random.pick(&[0.0, 0.001, 0.005, 0.01]) * if is_local { 0.1 } else { 1.0 }),
            discipline: if random.chance(0.1) { Discipline::Policer(0.2) } else { queue },
            prefers_zone: !is_local && random.chance(0.3),
            is_ordered: random.chance(0.5),
            shared_uplink: shares_uplink.then(|| region_rate * random.log_uniform(0.3, 1.0)),
            thin_members,
            links,
            disk_delays: generate_disk_delays(random, members),
        }
    }

    pub(super) fn add_fast_disks(&mut self) {
        self.disk_delays = vec![FAST_DISK_DELAY; self.links.len()];
    }

    pub(super) fn scale_links(&mut self, factor: f64) {
        let scale = |rate: f64| rounded((rate * factor).max(RATE_MIN));
        for Rates(up, down) in &mut self.links {
            *up = scale(*up);
            *down = scale(*down);
        }
        self.shared_uplink = self.shared_uplink.map(scale);
    }

    /// Returns the rate at which a member can send to all others, while its whole region sends too.
    pub(super) fn uplink_rate(&self, member: usize) -> f64 {
        let share = self.shared_uplink.map(|rate| rate / self.links.len().div_ceil(REGIONS) as f64);
        self.links[member].0.min(share.unwrap_or(f64::INFINITY))
    }

    pub(super) fn thinnest_downlink(&self) -> f64 {
        self.links.iter().map(|link| link.1).fold(f64::INFINITY, f64::min)
    }

    /// Returns the number of a member's site, which is also its zone.
    pub(super) const fn site(&self, member: usize) -> usize {
        match self.shape {
            Shape::DataCentre => 0,
            Shape::Regions => member % REGIONS,
            Shape::Edges => (member + 1).saturating_sub(SEEDS),
        }
    }

    /// Returns the settings that all members share, apart from the election.
    pub(super) fn config(&self) -> Config {
        let mut config = match self.preset {
            Preset::Lan => Config::lan("situations"),
            Preset::Wan => Config::wan("situations"),
        };

        config.broadcast.prefer_zone = self.prefers_zone;
        if self.is_ordered {
            config.broadcast.order = Order::Origin;
        }
        config
    }

    fn limit(&self, rate: f64) -> Limit {
        let discipline = match self.discipline {
            Discipline::Queue(length) => Discipline::Queue(length.max(QUEUE_BYTES_MIN / rate)),
            Discipline::Policer(bucket) => Discipline::Policer(bucket.max(BUCKET_BYTES_MIN / rate)),
        };
        Limit { rate, discipline }
    }
}

fn generate_links(random: &mut Random, shape: Shape, members: usize, thin_members: &[usize]) -> Vec<Rates> {
    let usual = MBIT
        * match shape {
            Shape::DataCentre => random.log_uniform(10.0, 1_000.0),
            Shape::Regions | Shape::Edges => random.log_uniform(2.0, 50.0),
        };
    let asymmetry = random.log_uniform(1.0, 10.0);

    let mut links = Vec::new();
    for member in 0..members {
        let up = usual * random.log_uniform(0.7, 1.4);
        let down = usual * random.log_uniform(0.7, 1.4);
        let mut link = match shape {
            Shape::Edges if member < SEEDS => Rates(1_000.0 * MBIT, 1_000.0 * MBIT),
            Shape::Edges => Rates(up / asymmetry, down),
            Shape::DataCentre | Shape::Regions => Rates(up, down),
        };

        if thin_members.contains(&member) {
            link.0 = link.0.min(random.log_uniform(0.25, 2.0) * MBIT);
            link.1 = link.1.min(random.log_uniform(1.0, 50.0) * MBIT);
        }
        links.push(link);
    }
    links
}

/// Half of the deployments have disks. In some of them, one disk or all are slow.
fn generate_disk_delays(random: &mut Random, members: usize) -> Vec<f64> {
    if random.chance(0.5) {
        return Vec::new();
    }

    let mut delays = vec![FAST_DISK_DELAY; members];
    if random.chance(0.15) {
        delays.fill(rounded(random.log_uniform(0.01, 0.05)));
    } else if random.chance(0.15) {
        delays[random.below(SEEDS)] = rounded(random.log_uniform(0.02, 0.2));
    }
    delays
}

impl Layout for Deployment {
    fn members(&self) -> usize {
        self.links.len()
    }

    fn uplink(&self, from: usize, to: usize) -> Option<(usize, Limit)> {
        // A thin member's own link remains its bottleneck.
        let is_shared = self.site(from) != self.site(to) && !self.thin_members.contains(&from);
        Some(match self.shared_uplink.filter(|_| is_shared) {
            Some(rate) => (self.members() + self.site(from), self.limit(rate)),
            None => (from, self.limit(self.links[from].0)),
        })
    }

    fn downlink(&self, member: usize) -> Option<Limit> {
        Some(self.limit(self.links[member].1))
    }

    fn round_trip(&self, one: usize, other: usize, _: bool) -> f64 {
        let sites = [self.site(one), self.site(other)];
        match self.shape {
            _ if sites[0] == sites[1] => LOCAL_ROUND_TRIP,
            // The three pairs of regions have different distances.
            Shape::Regions => self.round_trip * [0.4, 0.7, 1.0][sites[0] + sites[1] - 1],
            Shape::Edges if sites.contains(&0) => self.round_trip * 0.7,
            Shape::Edges | Shape::DataCentre => self.round_trip,
        }
    }

    fn noise(&self, from: usize, to: usize) -> Noise {
        let jitter = self.round_trip(from, to, false) / 20.0 + LOCAL_ROUND_TRIP;
        Noise { is_everywhere: true, loss: self.loss, burst: 1.0, jitter, keeps_order: true }
    }
}

impl fmt::Display for Rates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1}/{:.1} Mbit/s", self.0 / MBIT, self.1 / MBIT)
    }
}

impl fmt::Display for Deployment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { shape, preset, round_trip, loss, discipline, .. } = self;
        write!(f, "{} members, {shape:?}, {preset:?}, {:.0} ms", self.members(), round_trip * 1e3)?;
        write!(f, ", {:.2} % loss, {discipline:?}", loss * 100.0)?;

        if let Some(usual) = (0..self.members()).rfind(|member| !self.thin_members.contains(member)) {
            write!(f, ", {}", self.links[usual])?;
        }
        for member in &self.thin_members {
            write!(f, ", m{member} {}", self.links[*member])?;
        }
        if let Some(rate) = self.shared_uplink {
            write!(f, ", shared uplinks {:.1} Mbit/s", rate / MBIT)?;
        }
        if let Some(delay) = self.disk_delays.iter().copied().reduce(f64::max) {
            write!(f, ", disks {:.0} ms", delay * 1e3)?;
        }

        for (is_set, name) in [(self.prefers_zone, "prefer_zone"), (self.is_ordered, "ordered")] {
            if is_set {
                write!(f, ", {name}")?;
            }
        }
        Ok(())
    }
}
