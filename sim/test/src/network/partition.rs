//! Network partitions: sets of links that block datagrams.
//!
//! A partition affects ordered pairs of processes. A flapping partition opens and closes on its own schedule.
//! A gray partition drops only some datagrams and delays the rest. The [`InFlight`] setting determines what
//! happens to datagrams that are in flight when a partition starts. Datagrams sent during a partition are
//! dropped immediately.

use core::fmt;
use core::time::Duration;

use bruit_core::Time;
use serde::{Deserialize, Serialize};

use super::Arrival;
use crate::base::names::print_group;
use crate::base::{Index, Random};

/// Identifies a partition, so that it can be healed. Partitions are numbered from 1 in each run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionId(pub u32);

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "partition #{}", self.0)
    }
}

/// The shape of a network partition.
#[doc(alias = "split brain")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename = "Cut", rename_all = "kebab-case")]
pub enum Partition {
    /// Divides the processes into groups that cannot reach each other. Processes in no group form one more
    /// group.
    Split {
        /// The groups.
        #[serde(with = "crate::base::names::groups")]
        groups: Vec<Vec<Index>>,
    },
    /// Isolates some processes from all others and from each other.
    Isolate {
        /// The processes to isolate.
        #[serde(with = "crate::base::names::group")]
        nodes: Vec<Index>,
    },
    /// Blocks datagrams from some processes to others; the opposite direction stays open.
    OneWay {
        /// The senders.
        #[serde(with = "crate::base::names::group")]
        from: Vec<Index>,
        /// The receivers.
        #[serde(with = "crate::base::names::group")]
        to: Vec<Index>,
    },
    /// Blocks datagrams between two processes, in both directions.
    Pair {
        /// The first process.
        a: Index,
        /// The second process.
        b: Index,
    },
    /// Blocks datagrams between two groups. All other processes can reach both groups.
    Bridge {
        /// The first group.
        #[serde(with = "crate::base::names::group")]
        left: Vec<Index>,
        /// The second group.
        #[serde(with = "crate::base::names::group")]
        right: Vec<Index>,
    },
    /// Isolates a zone from all other zones.
    Zone {
        /// The name of the zone.
        zone: String,
    },
    /// Blocks all datagrams from some processes.
    Egress {
        /// The senders.
        #[serde(with = "crate::base::names::group")]
        nodes: Vec<Index>,
    },
    /// Blocks all datagrams to some processes.
    Ingress {
        /// The receivers.
        #[serde(with = "crate::base::names::group")]
        nodes: Vec<Index>,
    },
}

impl Partition {
    /// Returns the processes that the partition refers to.
    #[must_use]
    pub fn subjects(&self) -> Vec<Index> {
        match self {
            Self::Split { groups } => groups.concat(),
            Self::Isolate { nodes } | Self::Egress { nodes } | Self::Ingress { nodes } => nodes.clone(),
            Self::OneWay { from: left, to: right } | Self::Bridge { left, right } => {
                [left.as_slice(), right].concat()
            }
            Self::Pair { a, b } => vec![*a, *b],
            Self::Zone { .. } => Vec::new(),
        }
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Split { groups } => {
                let groups: Vec<String> = groups.iter().map(|group| print_group(group)).collect();
                write!(f, "{} | the others", groups.join(" | "))
            }
            Self::Isolate { nodes } => write!(f, "{} each isolated", print_group(nodes)),
            Self::OneWay { from, to } => {
                write!(f, "{} blocked towards {}", print_group(from), print_group(to))
            }
            Self::Pair { a, b } => write!(f, "{a} and {b}"),
            Self::Bridge { left, right } => write!(f, "{} and {}", print_group(left), print_group(right)),
            Self::Zone { zone } => write!(f, "zone {zone}"),
            Self::Egress { nodes } => write!(f, "{} cannot send", print_group(nodes)),
            Self::Ingress { nodes } => write!(f, "{} cannot receive", print_group(nodes)),
        }
    }
}

/// What happens to datagrams that are in flight when a partition begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum InFlight {
    /// The datagrams are dropped.
    #[default]
    Drop,
    /// The datagrams are held, and arrive when the partition heals.
    Hold,
    /// The datagrams arrive as if there were no partition.
    Deliver,
}

/// The schedule of an intermittent partition, which alternates between blocking and open. It blocks first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Flap {
    /// The duration of each blocking phase.
    #[serde(with = "crate::base::span")]
    pub down: Duration,
    /// The duration of each open phase.
    #[serde(with = "crate::base::span")]
    pub up: Duration,
}

/// The effect of a gray partition, which degrades links instead of blocking them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gray {
    /// The share of datagrams that are lost, in parts per million.
    pub loss_ppm: u32,
    /// The extra delay of the remaining datagrams.
    #[serde(with = "crate::base::span")]
    pub delay: Duration,
}

/// The combined effect of all partitions on one datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PartitionEffect {
    Blocked,
    Open { extra_delay: u64 },
}

#[derive(Clone, Debug)]
enum Shape {
    /// Blocks links between different groups. Group 0 contains the processes that the partition does not
    /// name. The members of group `ISOLATED_GROUP` also cannot reach each other.
    Groups(Vec<u32>),
    /// Blocks links from the first set to the second set. With `both`, also blocks the opposite direction.
    Directed { from: Vec<bool>, to: Vec<bool>, both: bool },
}

const ISOLATED_GROUP: u32 = u32::MAX;

/// A partition that has not been healed.
#[derive(Clone, Debug)]
struct ActivePartition {
    id: PartitionId,
    shape: Shape,
    since: Time,
    in_flight: InFlight,
    flap: Option<Flap>,
    gray: Option<Gray>,
    /// The processes whose links to each other have been healed.
    exempt: Vec<Index>,
}

/// All active partitions.
#[derive(Clone, Debug, Default)]
pub(super) struct Partitions {
    active: Vec<ActivePartition>,
    /// The number of datagrams that each partition of the run has affected, indexed by its id minus one.
    hits: Vec<u64>,
}

fn set(nodes: &[Index], len: usize) -> Vec<bool> {
    let mut set = vec![false; len];
    for node in nodes {
        if let Some(entry) = set.get_mut(node.get()) {
            *entry = true;
        }
    }
    set
}

fn is_in(set: &[bool], node: Index) -> bool {
    set.get(node.get()).copied().unwrap_or(false)
}

impl Shape {
    fn new(partition: &Partition, zone: &[Index], len: usize) -> Self {
        let all = || vec![true; len];
        match partition {
            Partition::Split { groups } => Self::groups(groups, len),
            Partition::Isolate { nodes } => {
                let mut group_of = vec![0; len];
                for node in nodes.iter().filter(|node| node.get() < len) {
                    group_of[node.get()] = ISOLATED_GROUP;
                }
                Self::Groups(group_of)
            }
            Partition::OneWay { from, to } => {
                Self::Directed { from: set(from, len), to: set(to, len), both: false }
            }
            Partition::Pair { a, b } => {
                Self::Directed { from: set(&[*a], len), to: set(&[*b], len), both: true }
            }
            Partition::Bridge { left, right } => {
                Self::Directed { from: set(left, len), to: set(right, len), both: true }
            }
            Partition::Zone { .. } => Self::groups(&[zone.to_vec()], len),
            Partition::Egress { nodes } => Self::Directed { from: set(nodes, len), to: all(), both: false },
            Partition::Ingress { nodes } => Self::Directed { from: all(), to: set(nodes, len), both: false },
        }
    }

    fn groups(groups: &[Vec<Index>], len: usize) -> Self {
        let mut group_of = vec![0; len];
        for (number, group) in (1..).zip(groups) {
            for node in group.iter().filter(|node| node.get() < len) {
                group_of[node.get()] = number;
            }
        }
        Self::Groups(group_of)
    }

    fn affects(&self, from: Index, to: Index) -> bool {
        match self {
            Self::Groups(group_of) => {
                let group = |node: Index| group_of.get(node.get()).copied().unwrap_or(0);
                group(from) != group(to) || (group(from) == ISOLATED_GROUP && from != to)
            }
            Self::Directed { from: senders, to: receivers, both } => {
                let blocked = is_in(senders, from) && is_in(receivers, to);
                blocked || (*both && is_in(senders, to) && is_in(receivers, from))
            }
        }
    }
}

impl ActivePartition {
    /// Returns when the partition last started to block traffic. Returns `None` while a flapping partition
    /// lets traffic through.
    fn blocking_since(&self, now: Time) -> Option<Time> {
        let Some(flap) = self.flap else { return Some(self.since) };
        let period = (flap.down + flap.up).as_nanos().max(1);
        let offset = now.since(self.since).as_nanos() % period;
        let began =
            now - Duration::from_nanos(u64::try_from(offset).expect("the offset is below the elapsed time"));
        (offset < flap.down.as_nanos()).then_some(began)
    }

    fn affects(&self, from: Index, to: Index) -> bool {
        self.shape.affects(from, to) && !(self.exempt.contains(&from) && self.exempt.contains(&to))
    }

    fn blocks(&self, now: Time, from: Index, to: Index) -> bool {
        self.blocking_since(now).is_some() && self.affects(from, to)
    }
}

impl Partitions {
    pub(super) const fn any(&self) -> bool {
        !self.active.is_empty()
    }

    pub(super) fn add(
        &mut self,
        now: Time,
        partition: &Partition,
        zone: &[Index],
        len: usize,
        in_flight: InFlight,
    ) -> PartitionId {
        self.hits.push(0);
        let id = PartitionId(u32::try_from(self.hits.len()).expect("a run has fewer than 2^32 partitions"));
        let shape = Shape::new(partition, zone, len);
        self.active.push(ActivePartition {
            id,
            shape,
            since: now,
            in_flight,
            flap: None,
            gray: None,
            exempt: Vec::new(),
        });
        id
    }

    pub(super) fn flap(&mut self, id: PartitionId, flap: Flap) {
        if let Some(partition) = self.active.iter_mut().find(|partition| partition.id == id) {
            partition.flap = Some(flap);
        }
    }

    pub(super) fn gray(&mut self, id: PartitionId, gray: Gray) {
        if let Some(partition) = self.active.iter_mut().find(|partition| partition.id == id) {
            partition.gray = Some(gray);
        }
    }

    pub(super) fn exempt(&mut self, members: &[Index]) {
        for partition in &mut self.active {
            partition.exempt = members.to_vec();
        }
    }

    pub(super) fn heal(&mut self, id: PartitionId) -> bool {
        let before = self.active.len();
        self.active.retain(|partition| partition.id != id);
        self.active.len() < before
    }

    pub(super) fn ids(&self) -> Vec<PartitionId> {
        self.active.iter().map(|partition| partition.id).collect()
    }

    pub(super) fn hits(&self) -> impl Iterator<Item = (PartitionId, u64)> {
        (1..).zip(&self.hits).map(|(number, hits)| (PartitionId(number), *hits))
    }

    /// Applies all partitions to a datagram. Every partition that affects the datagram records a hit.
    /// Otherwise, a partition that overlaps another could be reported as having no effect.
    pub(super) fn effect_on_datagram(
        &mut self,
        now: Time,
        from: Index,
        to: Index,
        random: &mut Random,
    ) -> PartitionEffect {
        let mut blocked = false;
        let mut extra_delay = 0;
        for partition in &self.active {
            if !partition.blocks(now, from, to) {
                continue;
            }
            self.hits[partition.id.0 as usize - 1] += 1;
            match partition.gray {
                None => blocked = true,
                Some(gray) if random.chance(gray.loss_ppm) => blocked = true,
                Some(gray) => extra_delay += u64::try_from(gray.delay.as_nanos()).unwrap_or(u64::MAX),
            }
        }

        if blocked { PartitionEffect::Blocked } else { PartitionEffect::Open { extra_delay } }
    }

    pub(super) fn arrival(&mut self, now: Time, sent: Time, from: Index, to: Index) -> Arrival {
        for partition in &self.active {
            let started_in_flight =
                partition.gray.is_none() && partition.blocking_since(now).is_some_and(|since| sent <= since);
            if !started_in_flight || !partition.affects(from, to) {
                continue;
            }

            let hits = &mut self.hits[partition.id.0 as usize - 1];
            match partition.in_flight {
                InFlight::Deliver => {}
                InFlight::Drop => {
                    *hits += 1;
                    return Arrival::Lost;
                }
                InFlight::Hold => {
                    *hits += 1;
                    return Arrival::Held(partition.id);
                }
            }
        }
        Arrival::Passes
    }

    /// Returns whether no partition covers the link from `from` to `to`. A partition counts even if it drops
    /// only some datagrams, or is flapping and currently lets traffic through.
    pub(super) fn untouched(&self, from: Index, to: Index) -> bool {
        !self.active.iter().any(|partition| partition.affects(from, to))
    }

    /// Returns whether a flapping partition covers the link from `from` to `to`, in either of its phases.
    pub(super) fn flaps(&self, from: Index, to: Index) -> bool {
        self.active.iter().any(|partition| partition.flap.is_some() && partition.affects(from, to))
    }

    /// Returns when the oldest partition that drops all datagrams from `from` to `to` last started to do so.
    pub(super) fn blocked_since(&self, now: Time, from: Index, to: Index) -> Option<Time> {
        let complete =
            self.active.iter().filter(|partition| partition.gray.is_none() && partition.affects(from, to));
        complete.filter_map(|partition| partition.blocking_since(now)).min()
    }

    pub(super) fn connected(&self, now: Time, from: Index, to: Index) -> bool {
        !self.active.iter().any(|partition| partition.gray.is_none() && partition.blocks(now, from, to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(numbers: &[u32]) -> Vec<Index> {
        numbers.iter().copied().map(Index).collect()
    }

    /// Returns the ordered pairs of four processes that a partition blocks.
    fn blocked(partition: &Partition) -> String {
        let mut partitions = Partitions::default();
        partitions.add(Time::ZERO, partition, &nodes(&[3]), 4, InFlight::Drop);
        let pairs = (0..4).flat_map(|a| (0..4).map(move |b| (a, b)));
        let blocked = pairs.filter(|&(a, b)| !partitions.connected(Time::ZERO, Index(a), Index(b)));
        blocked.map(|(a, b)| format!("{a}{b}")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_partition_shape_blocks_the_expected_pairs() {
        let split = Partition::Split { groups: vec![nodes(&[0, 1])] };
        assert_eq!(blocked(&split), "02 03 12 13 20 21 30 31");
        assert_eq!(blocked(&Partition::Isolate { nodes: nodes(&[0, 1]) }), "01 02 03 10 12 13 20 21 30 31");
        assert_eq!(blocked(&Partition::OneWay { from: nodes(&[0]), to: nodes(&[1, 2]) }), "01 02");
        assert_eq!(blocked(&Partition::Pair { a: Index(0), b: Index(3) }), "03 30");
        assert_eq!(blocked(&Partition::Bridge { left: nodes(&[0]), right: nodes(&[2, 3]) }), "02 03 20 30");
        assert_eq!(blocked(&Partition::Zone { zone: "z".into() }), "03 13 23 30 31 32");
        assert_eq!(blocked(&Partition::Egress { nodes: nodes(&[2]) }), "20 21 22 23");
        assert_eq!(blocked(&Partition::Ingress { nodes: nodes(&[2]) }), "02 12 22 32");
    }

    #[test]
    fn flapping_partition_follows_its_schedule() {
        let mut partitions = Partitions::default();
        let id = partitions.add(
            Time::from_secs(10),
            &Partition::Pair { a: Index(0), b: Index(1) },
            &[],
            2,
            InFlight::Drop,
        );
        assert!(!partitions.flaps(Index(0), Index(1)));
        partitions.flap(id, Flap { down: Duration::from_secs(2), up: Duration::from_secs(3) });
        assert!(partitions.flaps(Index(0), Index(1)) && !partitions.flaps(Index(0), Index(0)));

        let open: Vec<bool> =
            (10..20).map(|at| partitions.connected(Time::from_secs(at), Index(0), Index(1))).collect();
        assert_eq!(open, [false, false, true, true, true, false, false, true, true, true]);

        let since = [11, 13, 16].map(|at| partitions.blocked_since(Time::from_secs(at), Index(0), Index(1)));
        assert_eq!(since, [Some(Time::from_secs(10)), None, Some(Time::from_secs(15))]);
    }
}
