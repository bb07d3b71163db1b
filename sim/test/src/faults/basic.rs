//! Generates basic plans. A seed's basic plan is frozen, so that a failing seed stays reproducible.

#![expect(clippy::wildcard_enum_match_arm, reason = "basic plans use only some fault kinds")]

use core::time::Duration;

use super::workload::{self, Workload};
use super::{Act, DELAY, Kind, Plan};
use crate::base::{Index, Purpose, Random};
use crate::faults::Preset;
use crate::kernel::{Memory, Op, Release};
use crate::network::{Flap, Gray, InFlight, Link, Loss, NetworkConfig, Partition, Reorder};
use crate::process::{Epochs, WallClock};

/// The time before the first fault, in which the cluster can form.
#[doc(hidden)]
pub const WARM_UP: Duration = Duration::from_secs(3);

/// The number of attempts to place a fault so that it overlaps no other fault of the same process.
const ATTEMPTS: u32 = 32;
/// The number of partitions that a plan has for each of its partition kinds.
const PARTITIONS_PER_KIND: u32 = 4;

/// The range of cluster sizes and loads from which a plan is generated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Size {
    Any,
    Small,
}

/// A plan that is being generated.
#[doc(hidden)]
#[expect(missing_debug_implementations, reason = "only `bruit-sim` uses this type")]
pub struct PlanBuilder {
    pub random: Random,
    pub nodes: u32,
    pub safety: Duration,
    pub stay_down: Vec<Index>,
    pub acts: Vec<Act>,
    /// The intervals in which a process is down or paused. Other faults avoid these intervals, because every
    /// kind of fault must have an effect (check CS9).
    pub reserved: Vec<(Index, Duration, Duration)>,
}

/// Generates the basic plan of a seed.
#[doc(hidden)]
pub fn generate(seed: u64) -> Plan {
    let (mut plan, _) = plan(seed, Size::Any, |_| true);
    plan.acts.sort_by_key(|act| act.at);
    plan
}

/// Generates the basic fault plan of a seed, with only the fault kinds that `is_allowed` accepts. The
/// operations are not yet sorted by time, and the returned builder can add more.
#[doc(hidden)]
pub fn plan(seed: u64, size: Size, mut is_allowed: impl FnMut(Kind) -> bool) -> (Plan, PlanBuilder) {
    let mut random = Random::of(seed, Purpose::Plan, 0);
    let preset = if random.chance(300_000) { Preset::Local } else { Preset::Lan };
    let nodes = match size {
        Size::Small => random.between(3, 5),
        Size::Any if random.chance(100_000) => random.between(17, 32),
        Size::Any => random.between(3, 12),
    };
    let safety = Duration::from_secs(random.between(20, 60));

    let density = random.between(100_000, 600_000);
    let chance = u32::try_from(density).expect("the value is small");
    let mut kinds: Vec<Kind> =
        Kind::BASIC.into_iter().filter(|kind| random.chance(likelihood(*kind, chance))).collect();
    if kinds.contains(&Kind::Bursts) {
        kinds.retain(|kind| *kind != Kind::Loss);
    }
    kinds.retain(|kind| is_allowed(*kind));

    let nodes = u32::try_from(nodes).expect("the value is small");
    let mut builder =
        PlanBuilder { random, nodes, safety, stay_down: Vec::new(), acts: Vec::new(), reserved: Vec::new() };
    let network = NetworkConfig::uniform(builder.link(&kinds));
    // Generate crashes last, because other faults have no effect on a member that stays down.
    let (crashes, others): (Vec<Kind>, Vec<Kind>) = kinds.iter().partition(|kind| **kind == Kind::Crashes);
    for kind in others.into_iter().chain(crashes) {
        builder.add_acts(kind);
    }

    let Workload { settings: broadcast, zones, acts: broadcasts } = workload::generate(seed, nodes, safety);
    let stay_down = builder.stay_down.clone();
    let mut acts = builder.acts.clone();
    acts.extend(broadcasts);

    let settings = Vec::new();
    let epochs = Epochs::Boots;
    let plan = Plan {
        seed,
        nodes,
        preset,
        settings,
        epochs,
        broadcast,
        zones,
        kinds,
        network,
        safety,
        stay_down,
        acts,
    };
    (plan, builder)
}

pub(super) const fn likelihood(kind: Kind, chance: u32) -> u32 {
    match kind {
        Kind::Twins => chance / 4,
        Kind::Moves | Kind::Damage => chance / 2,
        _ => chance,
    }
}

impl PlanBuilder {
    pub(super) fn ppm(&mut self, low: u64, high: u64) -> u32 {
        u32::try_from(self.random.between(low, high)).expect("the value is small")
    }

    pub(super) fn link(&mut self, kinds: &[Kind]) -> Link {
        let mut link = Link::with_delay(DELAY);
        for kind in kinds {
            match kind {
                Kind::Loss => link.loss = Loss::Independent { ppm: self.ppm(20_000, 250_000) },
                Kind::Bursts => {
                    let mean_burst = u32::try_from(self.random.between(2, 6)).expect("the value is small");
                    link.loss = Loss::Bursts { ppm: self.ppm(100_000, 180_000), mean_burst };
                }
                Kind::Duplicates => link.duplicate_ppm = self.ppm(50_000, 300_000),
                Kind::Reordering => {
                    let by = Duration::from_millis(self.random.between(5, 400));
                    link.reorder = Reorder { ppm: self.ppm(40_000, 200_000), by };
                }
                Kind::Damage => link.corrupt_ppm = self.ppm(20_000, 100_000),
                _ => {}
            }
        }
        link
    }

    #[doc(hidden)]
    pub fn node(&mut self) -> Index {
        Index::new(self.random.position(self.nodes as usize))
    }

    /// Picks a non-empty proper subset of the processes.
    #[doc(hidden)]
    pub fn random_group(&mut self) -> Vec<Index> {
        let mut nodes: Vec<Index> = (0..self.nodes).map(Index).collect();
        self.random.shuffle(&mut nodes);
        nodes.truncate(1 + self.random.position(self.nodes as usize - 1));
        nodes.sort_unstable();
        nodes
    }

    /// Picks a start time such that a fault of duration `lasts` ends before all faults are healed.
    #[doc(hidden)]
    pub fn random_start(&mut self, lasts: Duration) -> Duration {
        let window = self.safety.saturating_sub(WARM_UP + lasts).max(Duration::from_millis(1));
        let millis = u64::try_from(window.as_millis()).expect("a plan lasts minutes");
        WARM_UP + Duration::from_millis(self.random.below(millis))
    }

    pub(super) fn random_duration(&mut self) -> Duration {
        Duration::from_millis(self.random.between(500, 15_000))
    }

    /// Picks a process and an interval in which it has no other fault, and reserves that interval.
    #[doc(hidden)]
    pub fn reserve_any(&mut self, lasts: Duration) -> Option<(Index, Duration)> {
        for _ in 0..ATTEMPTS {
            let node = self.node();
            if let Some(at) = self.try_reserve(node, lasts) {
                return Some((node, at));
            }
        }
        None
    }

    /// Picks one start time and reserves the interval for `node`. Returns `None` if the interval is taken.
    #[doc(hidden)]
    pub fn try_reserve(&mut self, node: Index, lasts: Duration) -> Option<Duration> {
        let at = self.random_start(lasts);
        self.reserve(node, at, at + lasts).then_some(at)
    }

    /// Reserves an interval for a process. Returns false if it overlaps an earlier reservation.
    #[doc(hidden)]
    pub fn reserve(&mut self, node: Index, at: Duration, end: Duration) -> bool {
        let overlaps = |reserved: &(Index, Duration, Duration)| {
            reserved.0 == node && reserved.1 <= end && at <= reserved.2
        };
        let free = !self.reserved.iter().any(overlaps);
        if free {
            self.reserved.push((node, at, end));
        }
        free
    }

    #[doc(hidden)]
    pub fn act(&mut self, at: Duration, op: Op) {
        self.acts.push(Act { at, op });
    }

    pub(super) fn add_acts(&mut self, kind: Kind) {
        match kind {
            Kind::Split | Kind::Isolation | Kind::OneWay | Kind::Bridge | Kind::Flapping | Kind::Gray => {
                for _ in 0..PARTITIONS_PER_KIND {
                    self.add_partition(kind);
                }
            }
            Kind::Crashes => self.crashes(),
            Kind::Amnesia => self.restart_without_disk(),
            Kind::Pauses => self.pauses(),
            Kind::Clocks => self.apply_to_random_group(|builder, node| {
                let ppm = i32::try_from(builder.random.below(40_000)).expect("the value is small") - 20_000;
                Op::ClockRate { node, ppm }
            }),
            Kind::LateTicks => self.apply_to_random_group(|builder, node| {
                let by = Duration::from_millis(builder.random.between(5, 400));
                Op::LateTicks { node, by }
            }),
            Kind::Moves => {
                if let Some((node, at)) = self.reserve_any(Duration::from_secs(1)) {
                    self.act(at, Op::Move { node });
                }
            }
            Kind::Twins => {
                let found = self.reserve_any(Duration::from_secs(1));
                // Never duplicate the first process. It is the seed, so its duplicate would know no other
                // member after the original stops.
                if let Some((node, at)) = found.map(|(node, at)| (Index(node.0.max(1)), at)) {
                    self.act(at, Op::Clone { node, clock: WallClock::Right });
                }
            }
            _ => {}
        }
    }

    fn apply_to_random_group(&mut self, mut op: impl FnMut(&mut Self, Index) -> Op) {
        for node in self.random_group() {
            // Apply the fault early, so that it has time to take effect.
            let at = WARM_UP / 2 + Duration::from_millis(self.random.below(1_000));
            let op = op(self, node);
            self.act(at, op);
        }
    }

    pub(super) fn add_partition(&mut self, kind: Kind) {
        // Leave at least two processes outside the group: `Kind::Bridge` needs one for the opposite side, and
        // one that reaches both sides. The partition lasts long enough to block at least one datagram.
        let mut group = self.random_group();
        let lasts = Duration::from_millis(self.random.between(4_000, 15_000));
        group.truncate(self.nodes as usize - 2);
        let others: Vec<Index> = (0..self.nodes).map(Index).filter(|node| !group.contains(node)).collect();
        let cut = self.shape(kind, group, &others);

        let in_flight = match self.random.below(3) {
            0 => InFlight::Drop,
            1 => InFlight::Hold,
            _ => InFlight::Deliver,
        };
        let flap = (kind == Kind::Flapping).then(|| Flap {
            down: Duration::from_millis(self.random.between(200, 4_000)),
            up: Duration::from_millis(self.random.between(200, 4_000)),
        });
        let gray = (kind == Kind::Gray).then(|| Gray {
            loss_ppm: self.ppm(100_000, 800_000),
            delay: Duration::from_millis(self.random.between(0, 300)),
        });

        let at = self.random_start(lasts);
        self.act(at, Op::Partition { cut, in_flight, flap, lasts: Some(lasts), gray });
    }

    fn shape(&mut self, kind: Kind, group: Vec<Index>, others: &[Index]) -> Partition {
        if kind == Kind::Isolation {
            return Partition::Isolate { nodes: group };
        }
        if kind == Kind::Bridge {
            return Partition::Bridge { left: group, right: others.get(1..).unwrap_or_default().to_vec() };
        }
        if kind != Kind::OneWay {
            return Partition::Split { groups: vec![group] };
        }

        match self.random.below(3) {
            0 => Partition::OneWay { from: group, to: others.to_vec() },
            1 => Partition::Egress { nodes: group },
            _ => Partition::Ingress { nodes: group },
        }
    }

    /// Crashes some members. Half restart with their disk, a quarter restart when all faults end, and a
    /// quarter stay down.
    fn crashes(&mut self) {
        let mut victims = self.random_group();
        victims.truncate(1 + self.nodes as usize / 3);
        let first = victims[0];

        for node in victims {
            let lasts = self.random_duration();
            // The first process always restarts, because the others join through it.
            let restart_choice = self.random.below(4).min(if node == Index(0) { 2 } else { 3 });

            let found = (0..ATTEMPTS).find_map(|_| self.try_reserve(node, lasts));
            // If the first crash does not fit between the other faults, try a short one, so that the plan
            // still has a crash.
            let short = || self.reserve_any(Duration::from_millis(200));
            let Some((node, at)) =
                found.map(|at| (node, at)).or_else(|| (node == first).then(short).flatten())
            else {
                continue;
            };
            self.act(at, Op::Crash { node });

            // A process may stay down only if it has no later fault.
            let has_later_fault = self.reserved.iter().any(|reserved| reserved.0 == node && reserved.1 > at);
            match restart_choice {
                2 | 3 if !has_later_fault => {
                    self.reserved.push((node, at, self.safety));
                    if restart_choice == 3 {
                        self.stay_down.push(node);
                    }
                }
                _ => self.act(at + lasts, Op::Restart { node, memory: Memory::Disk }),
            }
        }
    }

    fn restart_without_disk(&mut self) {
        let lasts = self.random_duration();
        let memory = match self.random.below(3) {
            0 => Memory::StaleDisk,
            1 => Memory::Amnesia,
            _ => Memory::AmnesiaClockBack,
        };
        if let Some((node, at)) = self.reserve_any(lasts) {
            self.act(at, Op::Crash { node });
            self.act(at + lasts, Op::Restart { node, memory });
        }
    }

    fn pauses(&mut self) {
        for _ in 0..self.random.between(1, 3) {
            let lasts = self.random_duration();
            let release = match self.random.below(3) {
                0 => Release::InboxFirst,
                1 => Release::TimersFirst,
                _ => Release::Random,
            };
            if let Some((node, at)) = self.reserve_any(lasts) {
                self.act(at, Op::Pause { node });
                self.act(at + lasts, Op::Resume { node, release });
            }
        }
    }
}
