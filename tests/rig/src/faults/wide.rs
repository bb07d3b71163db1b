//! Generates `Generator::Wide`: a subset of the same seed's basic plan, plus the other fault kinds, which use a
//! separate random stream.
//!
//! Processes are numbered in spawn order. The generator therefore picks all spawn times first, and only then
//! generates the operations on the new processes.

#![expect(clippy::wildcard_enum_match_arm, reason = "each generation step handles only some fault kinds")]

mod election;
mod generations;
mod host;
mod identity;
mod membership;
mod store;
mod topology;

use core::time::Duration;

use bruit_core::ElectionMode;

use super::basic::{self, PlanBuilder, Size};
use super::{Act, DELAY, Kind, Plan, keys, kv, locks, queries, rosters, settings, vote_removal, writes};
use crate::base::{Index, Purpose, Random};
use crate::kernel::Op;
use crate::network::{Delay, Loss};
use crate::process::{Epochs, WallClock};

/// The simulated operators begin to admit every member this long before all faults end.
const ADMIT_BEFORE_END: Duration = Duration::from_secs(6);

/// The number of seed members, which are the first processes of a run. A plan permanently removes a seed
/// member only if there are no other members.
const SEEDS: u32 = 3;

/// The kinds of fault that start further processes.
const SPAWNING_KINDS: [Kind; 6] =
    [Kind::LateJoins, Kind::Peers, Kind::Replacements, Kind::Newcomers, Kind::SeveralTwins, Kind::Copies];

/// The fault kinds that can leave members without a roster, or permanently without a majority of its voters.
/// Such members can recognise another cluster's disk only by its cluster name (rule E17).
const ROSTER_LOSS_KINDS: [Kind; 11] = [
    Kind::NarrowLinks,
    Kind::Leaves,
    Kind::Removals,
    Kind::Amnesia,
    Kind::RepeatedAmnesia,
    Kind::ClockSteps,
    Kind::LateJoins,
    Kind::Peers,
    Kind::Replacements,
    Kind::Newcomers,
    Kind::SeveralTwins,
];

/// Spawns a process that joins through the seeds.
const SPAWN: Op = Op::Spawn { count: 1, through: None, seeds: SEEDS };

struct ExtraFaultsBuilder {
    builder: PlanBuilder,
    plan: Plan,
    /// The spawns that have no process index yet.
    spawns: Vec<PendingSpawn>,
    /// The plan's fault kinds that concern cluster generations.
    generations: Vec<Kind>,
    /// Whether members hold locks, which need leases.
    has_locks: bool,
}

/// An operation that spawns a process, and the follow-up for the new process.
#[derive(Clone, Debug)]
struct PendingSpawn {
    at: Duration,
    op: Op,
    then: FollowUp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FollowUp {
    Nothing,
    /// The process starts alone and is introduced to this member.
    Introduce(Index),
    /// The process starts without seeds, writes a default value, and gets this member's address later.
    IntroduceLate(Index),
    /// The process crashes, and restarts after this time.
    Restart(Duration),
    /// The process leaves.
    Leave,
}

/// Generates a fault plan in which the cluster has several generations.
pub(super) fn generations(seed: u64) -> Plan {
    plan(seed, &generations::kinds(&mut Random::of(seed, Purpose::Wide, 2)))
}

/// Generates a fault plan with partial connectivity or changing addresses, and only compatible other faults.
pub(super) fn topology(seed: u64) -> Plan {
    plan(seed, &topology::kinds(&mut Random::of(seed, Purpose::Wide, topology::FAULT_SELECTION_RNG_ID)))
}

/// Generates a fault plan that puts KV data at risk, with only compatible other faults.
pub(super) fn store(seed: u64) -> Plan {
    plan(seed, &store::kinds(seed))
}

/// Generates a fault plan that has at least the fault kinds in `always`.
pub(super) fn plan(seed: u64, always: &[Kind]) -> Plan {
    plan_without(seed, Size::Any, always, &[])
}

/// Picks extra fault kinds from three groups: generations, topology and the KV store. Each group is included
/// independently. `Generator::Wide` omits these groups.
pub(super) fn optional_kinds(seed: u64, random: &mut Random) -> Vec<Kind> {
    let groups = [
        (150_000, generations::kinds(random)),
        (150_000, topology::kinds(random)),
        (150_000, store::kinds(seed)),
    ];
    groups.into_iter().filter(|(ppm, _)| random.chance(*ppm)).flat_map(|(_, kinds)| kinds).collect()
}

/// Generates a fault plan that has the fault kinds in `always`, and none of those in `never`.
pub(super) fn plan_without(seed: u64, size: Size, always: &[Kind], never: &[Kind]) -> Plan {
    let mut random = Random::of(seed, Purpose::Wide, 0);
    // A third of the plans has no basic faults, which makes their failures easier to understand.
    let basic_ppm = [0, 350_000, 700_000][random.position(3)];
    let chance = u32::try_from(random.between(40_000, 300_000)).expect("the value is small");

    let generations: Vec<Kind> = always.iter().copied().filter(|kind| Kind::LIVES.contains(kind)).collect();
    // Topology and store faults are compatible with only some of the other kinds.
    let is_restricted = |kind: &Kind| Kind::ROADS.contains(kind) || Kind::STORE.contains(kind);
    let restricted: Vec<Kind> = always.iter().copied().filter(is_restricted).collect();
    let fits = |kind: Kind| {
        always.contains(&kind)
            || !never.contains(&kind)
                && (generations.is_empty() || !ROSTER_LOSS_KINDS.contains(&kind))
                && (restricted.is_empty() || topology::is_compatible(seed, kind))
    };

    let (plan, builder) = basic::plan(seed, size, |kind| random.chance(basic_ppm) && fits(kind));
    let mut kinds = Kind::WIDE.to_vec();
    kinds.retain(|kind| (random.chance(chance) || always.contains(kind)) && fits(*kind));
    if kinds.is_empty() && plan.kinds.is_empty() && restricted.is_empty() {
        kinds.push(Kind::WIDE[random.position(Kind::WIDE.len())]);
    }
    if plan.network.link.loss != Loss::None {
        kinds.retain(|kind| *kind != Kind::RareLoss);
    }

    let has_locks = always.contains(&Kind::Locks);
    let mut wide = ExtraFaultsBuilder {
        builder: PlanBuilder { random, ..builder },
        plan,
        spawns: Vec::new(),
        generations,
        has_locks,
    };
    kinds.retain(|kind| wide.changes_plan(|wide| wide.add_spawns(*kind)) || !SPAWNING_KINDS.contains(kind));
    if restricted.contains(&Kind::LateNames) {
        wide.delayed_seeds();
    }
    wide.assign_indices();
    kinds.retain(|kind| SPAWNING_KINDS.contains(kind) || wide.changes_plan(|wide| wide.add_acts(*kind)));

    // Generation faults use a separate random stream, to keep the rest of the plan unchanged.
    let mut random = Random::of(seed, Purpose::Wide, 1);
    let loses_roster = |kind: &Kind| ROSTER_LOSS_KINDS.contains(kind);
    let is_plain =
        wide.generations.is_empty() && restricted.is_empty() && !never.contains(&Kind::ForeignDisks);
    if is_plain && random.chance(150_000) && !kinds.iter().chain(&wide.plan.kinds).any(loses_roster) {
        wide.generations.push(Kind::ForeignDisks);
    }

    wide.builder.random = random;
    let mut generations = wide.generations.clone();
    generations.retain(|kind| wide.changes_plan(|wide| wide.add_generation_acts(*kind)));
    kinds.extend(generations);

    wide.builder.random = Random::of(seed, Purpose::Wide, topology::OPERATIONS_RNG_ID);
    kinds.extend(restricted.into_iter().filter(|kind| {
        match kind {
            // Nothing to add: the processes for `LateNames` are already scheduled, and the rolling
            // replacement (`Renewals`) runs after the plan.
            Kind::LateNames | Kind::Renewals => true,
            Kind::LastWrites => wide.changes_plan(ExtraFaultsBuilder::last_writes),
            kind => wide.changes_plan(|wide| wide.add_topology_acts(*kind)),
        }
    }));

    wide.plan.kinds.extend(&kinds);
    wide.finish()
}

impl ExtraFaultsBuilder {
    fn random(&mut self) -> &mut Random {
        &mut self.builder.random
    }

    fn act(&mut self, at: Duration, op: Op) {
        self.builder.act(at, op);
    }

    fn millis(&mut self, low: u64, high: u64) -> Duration {
        Duration::from_millis(self.random().between(low, high))
    }

    /// Picks a number in `low..=high`.
    fn number(&mut self, low: u32, high: u32) -> u32 {
        u32::try_from(self.random().between(low.into(), high.into())).expect("the value fits in u32")
    }

    /// Picks a process that may be removed permanently. Avoids the seeds if there are other processes.
    fn removable_node(&mut self) -> Index {
        let nodes = self.plan.nodes;
        let seeds = SEEDS.min(self.plan.nodes - 1);
        Index(self.number(seeds, nodes - 1))
    }

    /// Picks a removable process, and a time at least `lasts` before all faults end. Reserves the process
    /// from that time on, so that no other fault targets it.
    fn reserve_victim(&mut self, lasts: Duration) -> Option<(Index, Duration)> {
        for _ in 0..8 {
            let node = self.removable_node();
            let at = self.builder.random_start(lasts);
            if self.builder.reserve(node, at, self.plan.safety) {
                return Some((node, at));
            }
        }
        None
    }

    /// Runs `f` and returns whether it changed the plan. Callers use the result to drop a fault kind for
    /// which the plan had no room.
    fn changes_plan(&mut self, f: impl FnOnce(&mut Self)) -> bool {
        let snapshot = |wide: &Self| (wide.spawns.len(), wide.builder.acts.len(), wide.plan.network.clone());
        let before = snapshot(self);
        f(self);
        before != snapshot(self)
    }

    fn add_spawns(&mut self, kind: Kind) {
        match kind {
            Kind::LateJoins => self.late_joins(),
            Kind::Peers => self.peers(),
            Kind::Replacements => self.replacements(),
            Kind::Newcomers => self.name_conflicts(),
            Kind::SeveralTwins => self.several_duplicates(),
            Kind::Copies => self.copies(),
            _ => {}
        }
    }

    fn spawn(&mut self, at: Duration, op: Op, then: FollowUp) {
        self.spawns.push(PendingSpawn { at, op, then });
    }

    /// Assigns each new process its index and generates its follow-up. Spawn times are made distinct, because
    /// simultaneous operations run in random order.
    fn assign_indices(&mut self) {
        let mut times: Vec<Duration> =
            self.builder.acts.iter().filter(|act| act.op.births() > 0).map(|act| act.at).collect();
        let mut spawns = core::mem::take(&mut self.spawns);
        spawns.sort_by_key(|spawn| spawn.at);

        for spawn in &mut spawns {
            while times.contains(&spawn.at) {
                spawn.at += Duration::from_millis(1);
            }
            times.push(spawn.at);
        }

        times.sort_unstable();
        for spawn in spawns {
            let rank = times.iter().position(|at| *at == spawn.at).expect("every spawn time was recorded");
            self.schedule_follow_up(Index::new(self.plan.nodes as usize + rank), spawn);
        }
    }

    fn schedule_follow_up(&mut self, node: Index, spawn: PendingSpawn) {
        let PendingSpawn { at, mut op, then } = spawn;
        match then {
            FollowUp::Nothing => {}
            FollowUp::Introduce(member) => {
                op = Op::Spawn { count: 1, through: Some(node), seeds: 1 };
                let introduced_at = at + self.millis(100, 3_000);
                let (node, peer) =
                    if self.random().chance(500_000) { (node, member) } else { (member, node) };
                self.act(introduced_at, Op::AddPeer { node, peer });
            }
            FollowUp::IntroduceLate(peer) => {
                let introduced_at = at + self.millis(500, 15_000);
                let write = at + self.millis(1, 15_000);
                let key = self.number(0, 9);
                self.act(write, Op::Kv { node, key, count: 1, bytes: 30, ttl: None, if_absent: true });
                self.act(introduced_at, Op::AddPeer { node, peer });
            }
            FollowUp::Restart(lasts) => {
                let crash = at + self.millis(100, 2_000);
                self.act(crash, Op::Crash { node });
                self.act(crash + lasts, Op::Restart { node, memory: crate::kernel::Memory::Disk });
            }
            FollowUp::Leave => {
                let leave = at + self.millis(100, 2_000);
                let within = self.millis(0, 2_000);
                self.act(leave, Op::Leave { node, within });
            }
        }

        self.act(at, op);
    }

    fn add_acts(&mut self, kind: Kind) {
        match kind {
            Kind::Leaves => self.leaves(),
            Kind::Rejoins => self.rejoins(),
            Kind::Removals => self.removals(),
            Kind::Metadata => self.metadata(),
            Kind::Admission => self.admission(),
            Kind::Takeovers => self.takeovers(),
            Kind::Snapshots => self.snapshots(),
            Kind::ClockSteps => self.clock_steps(),
            Kind::DiskFailures => self.disk_failures(),
            Kind::RareLoss => self.rare_loss(),
            Kind::ShortPause => self.short_pause(),
            Kind::EarlyFaults => self.early_faults(),
            Kind::LongLateTicks => self.long_late_ticks(),
            Kind::NarrowLinks => self.small_mtus(),
            Kind::FullInboxes => self.full_inboxes(),
            Kind::RepeatedAmnesia => self.repeated_disk_loss(),
            Kind::ManySplits => self.repeated_partitions(),
            Kind::Delays => self.delays(),
            Kind::Elections => self.elections(),
            _ => {}
        }
    }

    fn rare_loss(&mut self) {
        // A small cluster sends few datagrams, so it needs a higher loss rate to lose any.
        let ppm = if self.plan.nodes < 8 { self.number(4_000, 8_000) } else { self.number(1_000, 3_000) };
        self.plan.network.link.loss = Loss::Independent { ppm };
    }

    fn delays(&mut self) {
        let Delay::Uniform { max, .. } = DELAY else { return };
        let link = &mut self.plan.network.link;
        let random = &mut self.builder.random;

        match random.below(4) {
            0 => link.delay = Delay::Constant(Duration::from_millis(random.between(1, 10))),
            1 => link.fifo = true,
            // Keep the mean small, because the checks assume that no datagram takes longer than `max`.
            2 => {
                link.delay =
                    Delay::Exponential { floor: Duration::from_millis(1), mean: Duration::from_micros(400) }
            }
            _ => {
                link.pair_offset = max / 2;
                link.delay = Delay::Uniform { min: Duration::ZERO, max: max / 2 };
            }
        }
    }

    fn finish(self) -> Plan {
        let Self { builder, mut plan, has_locks, .. } = self;
        // With leases, the election generator has already added the rosters.
        let uses_leases = plan.config().election.mode == ElectionMode::Lease;
        let broadcasts = plan.acts.into_iter().filter(|act| matches!(act.op, Op::Broadcast { .. }));
        let writes = writes::generate(plan.seed, plan.nodes, plan.safety);

        let has_rosters = uses_leases || plan.kinds.contains(&Kind::FirstRosters);
        let mut rosters =
            if has_rosters { Vec::new() } else { rosters::generate(plan.seed, plan.nodes, plan.safety) };
        if !has_rosters && rosters.is_empty() && plan.kinds.iter().any(|kind| Kind::LIVES.contains(kind)) {
            // Add a roster. Without one, members could recognise another cluster's disk only by its cluster
            // name.
            rosters.push(rosters::first(plan.nodes));
        }

        let mut acts: Vec<Act> =
            builder.acts.into_iter().chain(broadcasts).chain(writes).chain(rosters).collect();
        acts.extend(vote_removal::generate(plan.seed, plan.nodes, &acts));
        acts.extend(kv::generate(plan.seed, plan.nodes, plan.safety));
        acts.extend(queries::generate(plan.seed, plan.nodes, plan.safety));
        if has_locks {
            plan.kinds.push(Kind::Locks);
            acts.extend(locks::generate(plan.seed, plan.nodes, plan.safety));
        }
        acts.extend(keys::generate(plan.seed, plan.nodes, plan.safety, &plan.kinds));

        let last = plan.safety - Duration::from_millis(10);
        for act in &mut acts {
            act.at = act.at.min(last);
        }
        acts.sort_by_key(|act| act.at);

        let spawns: u32 = acts.iter().map(|act| act.op.births()).sum();
        plan.settings.extend(settings::generate(plan.seed, plan.nodes + spawns));
        plan.stay_down = builder.stay_down;
        plan.stay_down.sort_unstable();
        plan.stay_down.dedup();
        Plan { acts, ..plan }
    }

    /// Makes members derive their epochs from their wall clocks, which may be wrong.
    fn with_wall_clocks(&mut self) {
        self.plan.epochs = Epochs::Clock;
    }

    fn wall_clock(&mut self) -> WallClock {
        let hour = Duration::from_secs(3_600);
        match self.random().below(5) {
            0 => WallClock::Ahead(hour),
            1 => WallClock::Behind(hour),
            2 => WallClock::Behind(self.millis(1, 5_000)),
            3 => WallClock::Year1970,
            _ => WallClock::Right,
        }
    }
}
