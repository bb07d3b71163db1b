//! Drawing the faults of a wide plan: a part of the basic plan of the same seed, and the other kinds of fault. They have a
//! random stream of their own.
//!
//! Processes are numbered in the order of their start. So the starts of a plan are drawn first, which gives each new process
//! its number; what is done with it afterwards is drawn next.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "kinds are drawn in two steps, and each has some of them"
)]

mod election;
mod identity;
mod lives;
mod machine;
mod membership;
mod store;
mod topology;

use core::time::Duration;

use bruit_core::ElectionMode;

use super::draw::{self, PlanBuilder};
use super::{Act, DELAY, Kind, Plan, given_up, keys, kv, locks, queries, rosters, settings, writes};
use crate::base::{Index, Purpose, Random};
use crate::kernel::Op;
use crate::network::{Delay, Loss};
use crate::process::{Epochs, WallClock};

/// The time before the end of the safety phase at which operators begin to admit everybody.
const ADMIT_BEFORE_END: Duration = Duration::from_secs(6);

/// The first processes, which all others join through. A plan removes none of them permanently, if there are
/// others.
const SEEDS: u32 = 3;

/// The kinds of fault that start further processes.
const BIRTHS: [Kind; 6] =
    [Kind::LateJoins, Kind::Peers, Kind::Replacements, Kind::Newcomers, Kind::SeveralTwins, Kind::Copies];

/// The kinds of fault that can leave members without a roster, or permanently without a majority of its
/// voters. Only its name protects such a cluster from the disk of another cluster (rule E17).
const FORGETFUL: [Kind; 11] = [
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

/// The start of a process that joins through the seeds, as every process of a plan does.
const SPAWN: Op = Op::Spawn { count: 1, through: None, seeds: SEEDS };

struct Wide {
    drawing: PlanBuilder,
    plan: Plan,
    /// The starts of further processes, by their times.
    births: Vec<Birth>,
    /// The kinds of fault of the lives of the cluster.
    lives: Vec<Kind>,
    /// Whether members hold locks, which need leases.
    has_locks: bool,
}

/// A start of a further process, and what is done with it or with the one that it stands for.
#[derive(Clone, Debug)]
struct Birth {
    at: Duration,
    op: Op,
    then: Then,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Then {
    Nothing,
    /// The process starts alone and is introduced to this member.
    Introduce(Index),
    /// The process waits for others, writes its defaults, and is told of this member later.
    Meet(Index),
    /// The process crashes, and restarts after this time.
    Restart(Duration),
    /// The process leaves.
    Leave,
}

/// Draws a wide plan with several lives of the cluster.
pub(super) fn lives(seed: u64) -> Plan {
    plan(seed, &lives::kinds(&mut Random::of(seed, Purpose::Wide, 2)))
}

/// Draws a part of the wide plan, with members that do not all reach each other, or not at the addresses that
/// they know.
pub(super) fn roads(seed: u64) -> Plan {
    plan(seed, &topology::kinds(&mut Random::of(seed, Purpose::Wide, topology::KINDS)))
}

/// Generates part of the wide plan, with faults that put KV data at risk.
pub(super) fn store(seed: u64) -> Plan {
    plan(seed, &store::kinds(seed))
}

/// Draws the wide plan of a seed, which has at least these kinds of fault.
pub(super) fn plan(seed: u64, always: &[Kind]) -> Plan {
    plan_without(seed, always, &[])
}

/// Turns each group of faults that needs a plan of its own on or off independently.
pub(super) fn optional_kinds(seed: u64, random: &mut Random) -> Vec<Kind> {
    let groups =
        [(150_000, lives::kinds(random)), (150_000, topology::kinds(random)), (150_000, store::kinds(seed))];
    groups.into_iter().filter(|(ppm, _)| random.chance(*ppm)).flat_map(|(_, kinds)| kinds).collect()
}

/// Generates a wide plan that has the kinds of fault in `always`, and none of those in `never`.
pub(super) fn plan_without(seed: u64, always: &[Kind], never: &[Kind]) -> Plan {
    let mut random = Random::of(seed, Purpose::Wide, 0);
    // A third of the plans has no other faults, so that what happens is easy to understand.
    let keep = [0, 350_000, 700_000][random.position(3)];
    let chance = u32::try_from(random.between(40_000, 300_000)).expect("below a million");
    let lives: Vec<Kind> = always.iter().copied().filter(|kind| Kind::LIVES.contains(kind)).collect();
    // Those that only some other kinds may be beside.
    let is_alone = |kind: &Kind| Kind::ROADS.contains(kind) || Kind::STORE.contains(kind);
    let alone: Vec<Kind> = always.iter().copied().filter(is_alone).collect();
    let fits = |kind: Kind| {
        always.contains(&kind)
            || !never.contains(&kind)
                && (lives.is_empty() || !FORGETFUL.contains(&kind))
                && (alone.is_empty() || topology::keeps(seed, kind))
    };
    let (plan, drawing) = draw::plan(seed, |kind| random.chance(keep) && fits(kind));
    let mut kinds = Kind::WIDE.to_vec();
    kinds.retain(|kind| (random.chance(chance) || always.contains(kind)) && fits(*kind));
    if kinds.is_empty() && plan.kinds.is_empty() && alone.is_empty() {
        kinds.push(Kind::WIDE[random.position(Kind::WIDE.len())]);
    }
    if plan.network.link.loss != Loss::None {
        kinds.retain(|kind| *kind != Kind::RareLoss);
    }
    let has_locks = always.contains(&Kind::Locks);
    let mut wide =
        Wide { drawing: PlanBuilder { random, ..drawing }, plan, births: Vec::new(), lives, has_locks };
    kinds.retain(|kind| wide.draws(|wide| wide.births_of(*kind)) || !BIRTHS.contains(kind));
    if alone.contains(&Kind::LateNames) {
        wide.late_names();
    }
    wide.number_births();
    kinds.retain(|kind| BIRTHS.contains(kind) || wide.draws(|wide| wide.acts_of(*kind)));
    // It has a random stream of its own, so that the rest of each plan stays as it is.
    let mut random = Random::of(seed, Purpose::Wide, 1);
    let forgets = |kind: &Kind| FORGETFUL.contains(kind);
    let is_plain = wide.lives.is_empty() && alone.is_empty() && !never.contains(&Kind::ForeignDisks);
    if is_plain && random.chance(150_000) && !kinds.iter().chain(&wide.plan.kinds).any(forgets) {
        wide.lives.push(Kind::ForeignDisks);
    }
    wide.drawing.random = random;
    let mut lives = wide.lives.clone();
    lives.retain(|kind| wide.draws(|wide| wide.lives_of(*kind)));
    kinds.extend(lives);
    wide.drawing.random = Random::of(seed, Purpose::Wide, topology::ACTS);
    kinds.extend(alone.into_iter().filter(|kind| {
        match kind {
            // The first are drawn with the other starts, and the others come after the plan.
            Kind::LateNames | Kind::Renewals => true,
            Kind::LastWrites => wide.draws(Wide::last_writes),
            kind => wide.draws(|wide| wide.roads_of(*kind)),
        }
    }));
    wide.plan.kinds.extend(&kinds);
    wide.finish()
}

impl Wide {
    fn random(&mut self) -> &mut Random {
        &mut self.drawing.random
    }

    fn act(&mut self, at: Duration, op: Op) {
        self.drawing.act(at, op);
    }

    fn millis(&mut self, low: u64, high: u64) -> Duration {
        Duration::from_millis(self.random().between(low, high))
    }

    /// Draws a number from `low..=high`.
    fn number(&mut self, low: u32, high: u32) -> u32 {
        u32::try_from(self.random().between(low.into(), high.into())).expect("it is between two such numbers")
    }

    /// A process that may be removed permanently: not one of the seeds, if there are others.
    fn dispensable(&mut self) -> Index {
        let (nodes, seeds) = (self.plan.nodes, SEEDS.min(self.plan.nodes - 1));
        Index(self.number(seeds, nodes - 1))
    }

    /// A dispensable process and a time from which on nothing else is drawn for it. `lasts` is the least time until the end of
    /// the safety phase.
    fn victim(&mut self, lasts: Duration) -> Option<(Index, Duration)> {
        for _ in 0..8 {
            let node = self.dispensable();
            let at = self.drawing.moment(lasts);
            if self.drawing.reserve(node, at, self.plan.safety) {
                return Some((node, at));
            }
        }
        None
    }

    /// Whether `f` draws anything. A kind of fault that finds no room in a plan is not part of it.
    fn draws(&mut self, f: impl FnOnce(&mut Self)) -> bool {
        let drawn = |wide: &Self| (wide.births.len(), wide.drawing.acts.len(), wide.plan.network.clone());
        let before = drawn(self);
        f(self);
        before != drawn(self)
    }

    fn births_of(&mut self, kind: Kind) {
        match kind {
            Kind::LateJoins => self.late_joins(),
            Kind::Peers => self.peers(),
            Kind::Replacements => self.replacements(),
            Kind::Newcomers => self.newcomers(),
            Kind::SeveralTwins => self.several_twins(),
            Kind::Copies => self.copies(),
            _ => {}
        }
    }

    fn birth(&mut self, at: Duration, op: Op, then: Then) {
        self.births.push(Birth { at, op, then });
    }

    /// Gives each further process its number, and draws what is done with it. No two start at the same time, because the order
    /// of operations of one time is drawn by the run.
    fn number_births(&mut self) {
        let mut times: Vec<Duration> =
            self.drawing.acts.iter().filter(|act| act.op.births() > 0).map(|act| act.at).collect();
        let mut births = core::mem::take(&mut self.births);
        births.sort_by_key(|birth| birth.at);
        for birth in &mut births {
            while times.contains(&birth.at) {
                birth.at += Duration::from_millis(1);
            }
            times.push(birth.at);
        }
        times.sort_unstable();
        for birth in births {
            let rank = times.iter().position(|at| *at == birth.at).expect("it is one of them");
            self.follow_up(Index::new(self.plan.nodes as usize + rank), birth);
        }
    }

    fn follow_up(&mut self, node: Index, birth: Birth) {
        let Birth { at, mut op, then } = birth;
        match then {
            Then::Nothing => {}
            Then::Introduce(member) => {
                op = Op::Spawn { count: 1, through: Some(node), seeds: 1 };
                let told = at + self.millis(100, 3_000);
                let (node, peer) =
                    if self.random().chance(500_000) { (node, member) } else { (member, node) };
                self.act(told, Op::AddPeer { node, peer });
            }
            Then::Meet(peer) => {
                let (told, write) = (at + self.millis(500, 15_000), at + self.millis(1, 15_000));
                let key = self.number(0, 9);
                self.act(write, Op::Kv { node, key, count: 1, bytes: 30, ttl: None, if_absent: true });
                self.act(told, Op::AddPeer { node, peer });
            }
            Then::Restart(lasts) => {
                let crash = at + self.millis(100, 2_000);
                self.act(crash, Op::Crash { node });
                self.act(crash + lasts, Op::Restart { node, memory: crate::kernel::Memory::Disk });
            }
            Then::Leave => {
                let (leave, within) = (at + self.millis(100, 2_000), self.millis(0, 2_000));
                self.act(leave, Op::Leave { node, within });
            }
        }
        self.act(at, op);
    }

    fn acts_of(&mut self, kind: Kind) {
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
            Kind::NarrowLinks => self.narrow_links(),
            Kind::FullInboxes => self.full_inboxes(),
            Kind::RepeatedAmnesia => self.repeated_amnesia(),
            Kind::ManySplits => self.many_splits(),
            Kind::Delays => self.delays(),
            Kind::Elections => self.elections(),
            _ => {}
        }
    }

    fn rare_loss(&mut self) {
        // Few members send few datagrams.
        let ppm = if self.plan.nodes < 8 { self.number(4_000, 8_000) } else { self.number(1_000, 3_000) };
        self.plan.network.link.loss = Loss::Independent { ppm };
    }

    fn delays(&mut self) {
        let Delay::Uniform { max, .. } = DELAY else { return };
        let link = &mut self.plan.network.link;
        let random = &mut self.drawing.random;
        match random.below(4) {
            0 => link.delay = Delay::Constant(Duration::from_millis(random.between(1, 10))),
            1 => link.fifo = true,
            // The checks assume that no datagram takes longer than `max`.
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
        let Self { drawing, mut plan, has_locks, .. } = self;
        // With leases the voters are drawn with the election.
        let is_leased = plan.config().election.mode == ElectionMode::Lease;
        let broadcasts = plan.acts.into_iter().filter(|act| matches!(act.op, Op::Broadcast { .. }));
        let writes = writes::draw(plan.seed, plan.nodes, plan.safety);
        let has_own = is_leased || plan.kinds.contains(&Kind::FirstRosters);
        let mut rosters =
            if has_own { Vec::new() } else { rosters::draw(plan.seed, plan.nodes, plan.safety) };
        if !has_own && rosters.is_empty() && plan.kinds.iter().any(|kind| Kind::LIVES.contains(kind)) {
            // Only its name protects a cluster without a roster.
            rosters.push(rosters::first(plan.nodes));
        }
        let mut acts: Vec<Act> =
            drawing.acts.into_iter().chain(broadcasts).chain(writes).chain(rosters).collect();
        acts.extend(given_up::draw(plan.seed, plan.nodes, &acts));
        acts.extend(kv::draw(plan.seed, plan.nodes, plan.safety));
        acts.extend(queries::draw(plan.seed, plan.nodes, plan.safety));
        if has_locks {
            plan.kinds.push(Kind::Locks);
            acts.extend(locks::draw(plan.seed, plan.nodes, plan.safety));
        }
        acts.extend(keys::draw(plan.seed, plan.nodes, plan.safety, &plan.kinds));
        let last = plan.safety - Duration::from_millis(10);
        acts.iter_mut().for_each(|act| act.at = act.at.min(last));
        acts.sort_by_key(|act| act.at);
        let births: u32 = acts.iter().map(|act| act.op.births()).sum();
        plan.settings.extend(settings::draw(plan.seed, plan.nodes + births));
        plan.stay_down = drawing.stay_down;
        plan.stay_down.sort_unstable();
        plan.stay_down.dedup();
        Plan { acts, ..plan }
    }

    /// Lets the members take their epochs from wall clocks, some of which are wrong.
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
