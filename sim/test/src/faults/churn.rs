//! Churn: short-lived members that arrive under new names, do some work, and leave or crash.

use core::time::Duration;
use std::collections::VecDeque;

use super::basic::WARM_UP;
use super::{Act, Plan, crashed_node};
use crate::base::{Index, Purpose, Random};
use crate::kernel::Op;

/// The size to which a wave grows a cluster of three.
#[doc(hidden)]
pub const WAVE_SIZE: u32 = 30;
/// The number of short-lived members that run at a time, outside a wave.
const JOBS: usize = 3;
/// The time from an arrival to the member's work.
const JOIN_TIME: Duration = Duration::from_secs(1);
/// The time in which a small cluster detects the crash of a whole wave.
#[doc(hidden)]
pub const SETTLE_TIME: Duration = Duration::from_secs(40);

/// Generates the operations of a member that has just joined.
pub(super) type Work = Box<dyn Fn(Index, &mut Random) -> Vec<Op>>;

/// Appends phases of churn to a list of acts.
#[doc(hidden)]
#[expect(missing_debug_implementations, reason = "only `bruit-sim` uses this type")]
pub struct Churn {
    pub random: Random,
    pub acts: Vec<Act>,
    /// The end of the phases so far.
    pub now: Duration,
    /// The long-lived members, through which all others join.
    pub residents: Vec<Index>,
    /// The probability that an arrival takes the address of a departed member.
    pub(super) reuse_ppm: u32,
    pub leave_time: Duration,
    /// The time between two arrivals.
    interval: Duration,
    crash_ppm: u32,
    processes: u32,
    /// The departed members whose addresses are unused, each with the time of its exit.
    vacated: VecDeque<(Duration, Index)>,
    work: Work,
}

impl Churn {
    #[doc(hidden)]
    pub fn new(seed: u64, residents: u32, work: Work) -> Self {
        let mut random = Random::of(seed, Purpose::Mixed, 20);
        Self {
            acts: Vec::new(),
            now: WARM_UP,
            residents: (0..residents).map(Index).collect(),
            reuse_ppm: 700_000,
            leave_time: Duration::from_secs(3),
            interval: Duration::from_millis(random.between(1_000, 2_000)),
            crash_ppm: [100_000, 500_000, 900_000][random.position(3)],
            processes: residents,
            vacated: VecDeque::new(),
            work,
            random,
        }
    }

    #[doc(hidden)]
    pub fn act(&mut self, op: Op) {
        self.acts.push(Act { at: self.now, op });
    }

    /// Starts a member that gets no work.
    #[doc(hidden)]
    pub fn arrive(&mut self) -> Index {
        let is_vacant = self.vacated.front().is_some_and(|(exit, _)| *exit < self.now);
        let vacated =
            if is_vacant && self.random.chance(self.reuse_ppm) { self.vacated.pop_front() } else { None };
        let through = self.residents.iter().copied().take(3).collect();
        self.act(Op::Arrive { through, former: vacated.map(|(_, former)| former) });

        self.processes += 1;
        Index(self.processes - 1)
    }

    #[doc(hidden)]
    pub fn start_job(&mut self) -> Index {
        let node = self.arrive();
        let at = self.now + JOIN_TIME;
        self.acts.extend((self.work)(node, &mut self.random).into_iter().map(|op| Act { at, op }));
        node
    }

    /// Lets a member leave or crash, and frees its address.
    #[doc(hidden)]
    pub fn end_job(&mut self, node: Index) {
        let within = if self.random.chance(self.crash_ppm) { Duration::ZERO } else { self.leave_time };
        self.act(Op::Depart { node, within });
        self.vacated.push_back((self.now + within + Op::PERIOD_MIN, node));
    }

    /// Passes `count` names through the cluster, a few at a time.
    #[doc(hidden)]
    pub fn turn_over(&mut self, count: u32) {
        let mut jobs = VecDeque::new();
        for _ in 0..count {
            if jobs.len() == JOBS {
                self.end_job(jobs.pop_front().expect("jobs are running"));
            }
            jobs.push_back(self.start_job());
            self.now += self.interval;
        }

        for node in jobs {
            self.now += self.interval;
            self.end_job(node);
        }
    }

    /// Grows the cluster to [`WAVE_SIZE`] members, and shrinks it again, at once or gradually.
    #[doc(hidden)]
    pub fn wave(&mut self) {
        let step = Duration::from_millis([0, 20, 300][self.random.position(3)]);
        let mut jobs = Vec::new();
        for _ in self.residents.len()..WAVE_SIZE as usize {
            jobs.push(self.start_job());
            self.now += step;
        }

        self.now += JOIN_TIME * 5;
        self.random.shuffle(&mut jobs);
        for node in jobs {
            self.end_job(node);
            self.now += step;
        }
        self.now += SETTLE_TIME;
    }

    /// Inserts the phases before the acts of a plan.
    #[doc(hidden)]
    pub fn prepend_to(self, plan: &mut Plan) {
        for act in &mut plan.acts {
            act.delay(self.now);
        }

        plan.safety += self.now;
        plan.acts.splice(..0, self.acts);
        plan.acts.sort_by_key(|act| act.at);
    }
}

/// Returns operations that give current addresses to the restarted members of a plan whose first seed has
/// departed, as DNS would.
pub(super) fn introductions(plan: &Plan) -> Vec<Op> {
    let has_departed =
        |index| plan.acts.iter().any(|act| matches!(act.op, Op::Depart { node, .. } if node == index));
    if !has_departed(Index(0)) {
        return Vec::new();
    }

    let peers: Vec<Index> = (0..plan.processes()).map(Index).filter(|node| !has_departed(*node)).collect();
    let restarted = plan.acts.iter().filter_map(|act| crashed_node(&act.op));
    restarted.flat_map(|node| peers.iter().map(move |peer| Op::AddPeer { node, peer: *peer })).collect()
}
