//! Mixed plans: the seed turns each feature and each stress on or off independently (swarm testing).
//!
//! A mixed plan starts as a `Generator::Wide` plan with a random set of features. Its safety phase is then
//! extended for long pauses, and its load and broken links continue after healing, where the progress checks
//! apply.

mod delays;
mod failovers;
mod lasting;
mod links;
mod outdated_roster;
mod overload;
mod persistence;
pub(super) mod procedures;
mod registers;
mod requests;
mod restarts;
mod store;
mod voter_removals;

use core::time::Duration;

use bruit_core::{Config, ElectionMode};
use serde_json::json;

use super::basic::{Size, WARM_UP};
use super::{Act, DELAY, Field, Kind, Plan, wide};
use crate::base::{Index, Purpose, Random};
use crate::faults::pieces::{full_cache, release};
use crate::kernel::{Op, lock_command};
use crate::network::{Link, NetworkConfig};

/// The faults that give two processes the same id. Few lock plans have them, because a duplicated voter voids
/// the lock guarantees.
const DUPLICATE_ID_KINDS: [Kind; 5] =
    [Kind::Twins, Kind::SeveralTwins, Kind::Newcomers, Kind::Copies, Kind::Snapshots];

/// Limits the CPU time of a run: a load's operation count times the member count must not exceed this value.
const LOAD_BUDGET: u32 = 6_000;

/// The shortest periods of the sustained loads in a small plan.
const SMALL_LOCK_PERIOD: Duration = Duration::from_millis(400);
const SMALL_DATA_PERIOD: Duration = Duration::from_millis(1_500);

/// The sustained load writes KV keys numbered from `FIRST_LOAD_KEY`, and the writes that exceed the quota
/// start at `FIRST_OVER_QUOTA_KEY`. All other writes use lower numbers.
const FIRST_LOAD_KEY: u32 = 20;
const FIRST_OVER_QUOTA_KEY: u32 = 40;

/// What all plans of a generator have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Focus {
    Nothing,
    /// Locks, voters that trust their disks, and many restarts. The plans have no load besides that of locks.
    Restarts,
}

pub(super) fn plan(seed: u64, size: Size, focus: Focus) -> Plan {
    let is_focused = focus == Focus::Restarts;
    let mut random = Random::of(seed, Purpose::Mixed, 0);
    let sequence = directed_sequence(seed).filter(|_| !is_focused);
    let has_faults = random.chance(if is_focused { 200_000 } else { 800_000 }) && sequence.is_none();
    let mut always = if has_faults { wide::optional_kinds(seed, &mut random) } else { Vec::new() };
    match if is_focused { 0 } else { random.below(10) } {
        0..6 => always.extend([Kind::Elections, Kind::Locks]),
        6 => always.push(Kind::Elections),
        _ => {}
    }

    let never = match has_faults {
        false => Kind::all().collect(),
        true if always.contains(&Kind::Locks) && random.chance(800_000) => DUPLICATE_ID_KINDS.to_vec(),
        true => Vec::new(),
    };

    let mut plan = wide::plan_without(seed, size, &always, &never);
    if !has_faults {
        remove_faults(&mut plan);
    }

    let mut builder = Builder { config: plan.config(), plan, size, random };
    if let Some(sequence) = sequence.filter(|_| builder.has_leases()) {
        sequence(&mut builder);
    } else if !has_faults && !is_focused {
        builder.store_phases();
    }
    if is_focused {
        builder.add_restarts();
    } else {
        builder.add_stress(has_faults);
        builder.name_voters(500_000);
        if has_faults {
            builder.overload();
        }
        builder.registers();
        builder.requests();
        if has_faults {
            builder.disturb_procedures();
            builder.impatient_writes();
            builder.register_flood();
            builder.change_mtus();
        }
    }

    builder.plan.acts.sort_by_key(|act| act.at);
    builder.plan
}

/// Picks a sequence of faults for a few plans. They get no other faults, which would rarely let all its steps
/// succeed.
fn directed_sequence(seed: u64) -> Option<fn(&mut Builder)> {
    let mut random = Random::of(seed, Purpose::Mixed, 4);
    if random.chance(60_000) {
        Some(Builder::outdated_roster)
    } else if random.chance(20_000) {
        Some(Builder::removal_of_last_copy)
    } else if random.chance(20_000) {
        Some(Builder::retirement_beside_full_disk)
    } else {
        None
    }
}

/// Keeps only the workload and what the cluster needs to start.
fn remove_faults(plan: &mut Plan) {
    let is_migrated = plan.acts.iter().any(|act| matches!(act.op, Op::KeyFile { node: Some(_), .. }));
    plan.acts.retain(|Act { at, op }| {
        use bruit_core::Command::{Lock, Unlock};
        matches!(
            op,
            Op::Broadcast { .. } | Op::Write { .. } | Op::Kv { .. } | Op::Query { .. } | Op::QueryTo { .. }
        ) || matches!(op, Op::Command { command: Lock(_) | Unlock(_), .. })
            || at.is_zero()
                && (matches!(op, Op::Roster { .. }) || matches!(op, Op::KeyFile { .. }) && !is_migrated)
    });

    plan.settings.retain(|setting| setting.field != Field::Admission);
    plan.kinds.retain(|kind| *kind == Kind::Locks);
    plan.network = NetworkConfig::uniform(Link::with_delay(DELAY));
    plan.stay_down.clear();
}

struct Builder {
    plan: Plan,
    config: Config,
    size: Size,
    random: Random,
}

impl Builder {
    fn add_restarts(&mut self) {
        if self.random.chance(300_000) {
            self.shards(true);
        }
        if self.random.chance(300_000) {
            self.lease_terms();
        }

        self.await_leaders();
        self.name_voters(850_000);
        self.quick_restarts(Focus::Restarts);
        self.lock_load(self.plan.safety + self.lease() * 13);
    }

    fn add_stress(&mut self, has_faults: bool) {
        self.tighten_limits();
        if has_faults {
            self.long_link_fault();
        }
        if has_faults && self.random.chance(if self.has_leases() { 800_000 } else { 500_000 }) {
            self.long_pause();
        }
        if self.has_leases() && self.plan.kinds.contains(&Kind::Locks) {
            self.lock_stress(has_faults);
        }
        if self.has_leases() && self.random.chance(350_000) {
            self.lease_terms();
        }

        if has_faults {
            self.await_leaders();
            self.final_phases();
        }
        if has_faults && self.has_leases() {
            self.quick_restarts(Focus::Nothing);
        }
        self.last_phases(has_faults);

        // The load must outlast two waits: four lease durations until a new leader grants locks, and eight
        // for the progress checks.
        let end =
            self.plan.safety + if self.has_leases() { self.lease() * 13 } else { Duration::from_secs(25) };
        if has_faults && self.random.chance(300_000) {
            self.broken_link(end);
        }
        self.loads(end, if has_faults { 500_000 } else { 800_000 });
    }

    /// Makes caches, quotas and other limits small enough for a run to reach them.
    fn tighten_limits(&mut self) {
        if self.random.chance(400_000) {
            let (setting, act) = full_cache(self.node(), "", WARM_UP, Duration::from_millis(150));
            self.plan.settings.retain(|other| other.field != setting.field);
            self.plan.settings.insert(0, setting);
            self.plan.acts.push(act);
        }

        if self.random.chance(200_000) {
            self.act(Duration::ZERO, Op::TinyLimits);
        }
        if self.random.chance(250_000) {
            let millis = self.random.between(100, 3_000);
            self.set("store.persist_after", json!(format!("{millis}ms")));
        }
        if self.random.chance(150_000) {
            self.small_quota();
        }
    }

    /// Appends the phases that run after the other faults have ended. In these phases, a connected majority
    /// must have a leader (check CE10).
    fn final_phases(&mut self) {
        if self.plan.kinds.contains(&Kind::Locks) && self.random.chance(350_000) {
            self.rejoins();
        }
        if self.random.chance(if self.has_leases() { 250_000 } else { 100_000 }) {
            self.crash_loop();
        }
        if self.random.chance(if self.has_leases() { 550_000 } else { 150_000 }) {
            self.slow_phase();
        }
    }

    /// With probability `ppm`, names the voters of a plan with leases at startup. They then create the first
    /// roster without an operator.
    fn name_voters(&mut self, ppm: u32) {
        if !self.has_leases() || !self.random.chance(ppm) {
            return;
        }
        for act in self.plan.acts.iter_mut().filter(|act| act.at.is_zero()) {
            if let Op::Roster { voters, domains: 0, .. } = act.op {
                act.op = Op::NameVoters { voters };
            }
        }
    }

    fn has_leases(&self) -> bool {
        self.config.election.mode == ElectionMode::Lease
    }

    const fn lease(&self) -> Duration {
        self.config.election.lease
    }

    fn act(&mut self, at: Duration, op: Op) {
        self.plan.acts.push(Act { at, op });
    }

    fn set(&mut self, setting: &str, value: serde_json::Value) {
        self.act(Duration::ZERO, Op::Set { setting: setting.to_owned(), value });
    }

    fn node(&mut self) -> Index {
        Index::new(self.random.position(self.plan.nodes as usize))
    }

    fn number(&mut self, low: u32, high: u32) -> u32 {
        u32::try_from(self.random.between(low.into(), high.into())).expect("the value is small")
    }

    fn duration(&mut self, low: Duration, high: Duration) -> Duration {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).expect("a plan lasts minutes");
        Duration::from_millis(self.random.between(millis(low), millis(high.max(low))))
    }

    /// Sets a small quota, and lets three members exceed it with concurrent writes.
    fn small_quota(&mut self) {
        let quota = self.number(24, 64) << 10;
        self.set("store.quota_bytes", json!(quota));
        let at = self.duration(self.plan.safety / 2, self.plan.safety - Duration::from_millis(10));
        for number in 0..3 {
            let node = Index(number);
            let key = FIRST_OVER_QUOTA_KEY + number * 4;
            self.act(at, Op::Kv { node, key, count: 4, bytes: quota / 9, ttl: None, if_absent: false });
        }
    }

    /// Appends a pause that can exceed every timeout. With leases, it targets a leader that has had time to
    /// grant locks.
    fn long_pause(&mut self) {
        let start = self.plan.safety;
        let release = release(&mut self.random);
        if !self.has_leases() {
            let node = self.node();
            let lasts = self.duration(Duration::from_secs(15), Duration::from_secs(50));
            self.act(start, Op::Pause { node });
            self.act(start + lasts, Op::Resume { node, release });
            self.plan.safety += lasts + Duration::from_secs(1);
            return;
        }

        let lease = self.lease();
        let at = start + self.duration(lease * 6, lease * 7);
        // The pause outlasts the lease. In half of the plans, it also outlasts the leader's locks.
        let longest = if self.random.chance(500_000) { lease * 3 } else { lease * 6 };
        let lasts = self.duration(longest / 2, longest);
        // An isolation lasts until the next leader has granted the locks again.
        let isolated = self.random.chance(600_000).then(|| self.duration(lease * 6, lease * 7));

        if self.plan.kinds.contains(&Kind::Locks) {
            self.lock_ring("ring", at - lease);
        }
        self.act(at, Op::PauseLeader { lasts, release, isolated });
        self.plan.safety = at + isolated.unwrap_or(lasts) + lease;
    }

    /// Makes each potential voter take a lock, which its neighbour then requests. A fault of any voter thus
    /// hits the holder of a contended lock.
    fn lock_ring(&mut self, prefix: &str, at: Duration) {
        let count = self.plan.nodes.min(7);
        for number in 0..count {
            for (at, node) in [(at, number), (at + self.lease() / 2, (number + 1) % count)] {
                let op = self.toggle(Index(node), &format!("{prefix}-{number}"));
                self.act(at, op);
            }
        }
    }

    /// Breaks the link between two members until the end of the load. With leases, one end is usually the
    /// voter with the highest id, which is the first leader.
    fn broken_link(&mut self, until: Duration) {
        let first_leader = self.plan.acts.iter().find_map(|act| {
            if let Op::Roster { voters, .. } = act.op { voters.checked_sub(1).map(Index) } else { None }
        });
        let random = self.node();
        let endpoint = match first_leader {
            Some(leader) if self.random.chance(700_000) => leader,
            _ => random,
        };
        let other = Index((endpoint.0 + self.number(1, self.plan.nodes - 1)) % self.plan.nodes);

        let (from, to) = if self.random.chance(500_000) { (endpoint, other) } else { (other, endpoint) };
        let at = self.duration(WARM_UP, self.plan.safety - WARM_UP);
        let one_way = self.random.chance(500_000);
        self.act(at, Op::BreakLink { from, to, one_way, until });
    }

    /// Adds sustained KV writes, and lock requests if the plan has locks. Adds each other kind of load with
    /// probability `ppm`.
    fn loads(&mut self, end: Duration, ppm: u32) {
        if self.plan.kinds.contains(&Kind::Locks) {
            self.lock_load(end);
        }

        let kinds: [fn(&mut Self) -> Op; 5] =
            [Self::kv_write, Self::kv_write, Self::map_write, Self::broadcast, Self::query];
        for (position, kind) in kinds.into_iter().enumerate() {
            if position == 0 || self.random.chance(ppm) {
                let ops = (0..self.number(1, 3)).map(|_| kind(self)).collect();
                // Queries and broadcasts get a smaller budget: every member responds to a query, and several
                // checks track each broadcast.
                self.load(
                    ops,
                    end,
                    if position < 3 { LOAD_BUDGET } else { LOAD_BUDGET / 4 } / self.plan.nodes,
                );
            }
        }
    }

    /// Two to four members contend for one lock. One of them may also keep a second lock throughout.
    fn lock_load(&mut self, end: Duration) {
        let first = self.node();
        if self.random.chance(600_000) {
            let op = Op::Command { node: first, command: lock_command("kept".to_owned(), self.ttl()) };
            let at = self.duration(WARM_UP, self.plan.safety - WARM_UP);
            self.act(at, op);
            let op = self.toggle(first, "private");
            self.load(vec![op], end, LOAD_BUDGET / 4);
        }

        let count = if self.random.chance(500_000) { self.plan.nodes.min(8) } else { self.number(2, 3) };
        for offset in 0..count {
            let node = Index((first.0 + offset) % self.plan.nodes);
            let op = self.toggle(node, "shared");
            self.load(vec![op], end, LOAD_BUDGET / 2 / count);
        }
    }

    /// Repeats operations with a log-uniform period of 2 ms to about two leases. A load that would exceed
    /// `count_max` operations either slows down, or becomes a burst at a random time.
    fn load(&mut self, ops: Vec<Op>, end: Duration, count_max: u32) {
        let shortest = Duration::from_millis(2 << self.random.below(12));
        let mut period = self.duration(shortest, shortest * 2);
        if self.size == Size::Small {
            let is_lock_load = matches!(ops[..], [Op::ToggleLock { .. }]);
            period += if is_lock_load { SMALL_LOCK_PERIOD } else { SMALL_DATA_PERIOD };
        }

        let mut at = WARM_UP + self.duration(Duration::ZERO, period.min(WARM_UP));
        let mut until = end;

        if period * count_max < end - at {
            if self.random.chance(700_000) {
                period = self.duration((end - at) / count_max, (end - at) * 3 / count_max);
            } else {
                at = self.duration(at, self.plan.safety - Duration::from_millis(10));
                until = end.min(at + period * count_max);
            }
        }

        self.act(at, Op::Every { period, until, ops });
    }

    fn kv_write(&mut self) -> Op {
        let node = self.node();
        let key = FIRST_LOAD_KEY + self.number(0, 9);
        let bytes = match self.random.below(10) {
            0 => 0,
            1 => self.number(1_000, 3_000),
            _ => self.number(24, 200),
        };
        Op::Kv { node, key, count: 1, bytes, ttl: None, if_absent: false }
    }

    fn map_write(&mut self) -> Op {
        Op::Write {
            node: self.node(),
            key: self.number(0, 9),
            count: 1,
            bytes: self.number(24, 300),
            ttl: None,
        }
    }

    fn broadcast(&mut self) -> Op {
        let node = self.node();
        let bytes = self.number(24, 1_500);
        Op::Broadcast { node, topic: String::new(), text: None, bytes, count: 1, report: None }
    }

    fn query(&mut self) -> Op {
        let within = self.duration(Duration::from_secs(1), Duration::from_secs(12));
        let node = self.node();
        let bytes = self.number(24, 200);
        if self.random.chance(500_000) {
            return Op::Query { node, bytes, within };
        }
        Op::QueryTo { node, to: (0..self.number(1, 3)).map(|_| self.node()).collect(), bytes, within }
    }
}
