//! The faults of a deployment, for application tests. No process loses its disk or stays down.

use core::time::Duration;

use super::basic::PlanBuilder;
use super::{Act, Kind, Plan, pieces};
use crate::base::{Index, Purpose, Random};
use crate::kernel::{LeaderFault, Memory, Op};
use crate::process::WallClock;

/// The time from a shutdown signal until the process is killed. It is the default of Kubernetes.
pub(super) const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(30);
/// The share of the steps of a wall clock that go hours ahead, in parts per million.
const FAR_STEP_PPM: u32 = 400_000;

impl PlanBuilder {
    /// Generates the operations of one kind for an application test.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other kinds are those of basic plans")]
    pub(super) fn add_application_acts(&mut self, kind: Kind) {
        match kind {
            Kind::Leaves => self.rolling_restart(),
            Kind::LateJoins => self.late_join(),
            Kind::FullStops => self.power_failure(),
            Kind::DiskFailures => self.bad_disks(),
            Kind::ClockSteps => self.clock_step(),
            Kind::NarrowLinks => self.limit_bandwidth(),
            Kind::Elections => self.leader_fault(),
            _ => self.add_acts(kind),
        }
    }

    fn millis(&mut self, min: u64, max: u64) -> Duration {
        Duration::from_millis(self.random.between(min, max))
    }

    /// Schedules a fault and, some seconds later, its end.
    fn add_temporary_fault(&mut self, fault: Op, repair: Op) {
        let lasts = self.random_duration().min(self.safety / 2);
        let at = self.random_start(lasts);
        self.act(at, fault);
        self.act(at + lasts, repair);
    }

    fn rolling_restart(&mut self) {
        let mut nodes: Vec<Index> = (0..self.nodes).map(Index).collect();
        self.random.shuffle(&mut nodes);

        let interval = self.millis(2_000, 8_000).min(self.safety * 3 / 4 / self.nodes);
        let start = self.random_start(interval * self.nodes);
        for (position, node) in (0..).zip(nodes) {
            self.act(start + interval * position, Op::Leave { node, within: SHUTDOWN_GRACE_PERIOD });
        }
    }

    fn late_join(&mut self) {
        let at = self.random_start(Duration::ZERO);
        let count = 1 + u32::from(self.random.chance(300_000));
        self.act(at, Op::Spawn { count, through: None, seeds: 3 });
    }

    /// Crashes the initial members together, and restarts them in any order.
    fn power_failure(&mut self) {
        let at = self.random_start(Duration::from_secs(8));
        for node in (0..self.nodes).map(Index) {
            let down = self.millis(500, 8_000);
            self.act(at, Op::Crash { node });
            self.act(at + down, Op::Restart { node, memory: Memory::Disk });
        }
    }

    fn bad_disks(&mut self) {
        for node in self.random_group() {
            if self.random.chance(500_000) {
                self.add_temporary_fault(Op::Disk { node, fails: true }, Op::Disk { node, fails: false });
            } else {
                let delay = self.millis(50, 2_000);
                self.add_temporary_fault(
                    Op::DiskDelay { node, delay },
                    Op::DiskDelay { node, delay: Duration::ZERO },
                );
            }
        }
    }

    fn clock_step(&mut self) {
        let node = self.node();
        let by = Duration::from_secs(self.random.between(1, 60));
        let clock = if self.random.chance(500_000) { WallClock::Ahead(by) } else { WallClock::Behind(by) };
        self.add_temporary_fault(
            Op::WallClock { node, clock },
            Op::WallClock { node, clock: WallClock::Right },
        );
    }

    fn limit_bandwidth(&mut self) {
        let node = self.node();
        let kbit = 64 << self.random.below(4);
        let queue_bytes = 2_048 << self.random.below(4);
        self.add_temporary_fault(
            Op::LinkRate { node, kbit, queue_bytes },
            Op::LinkRate { node, kbit: 0, queue_bytes },
        );
    }

    fn leader_fault(&mut self) {
        let lasts = self.millis(1_000, 30_000).min(self.safety * 3 / 4);
        let op = match self.random.below(3) {
            0 => Op::Leader { fault: LeaderFault::Crash, lasts },
            1 => Op::Leader { fault: LeaderFault::Isolate, lasts },
            _ => Op::PauseLeader { lasts, release: pieces::release(&mut self.random), isolated: None },
        };

        let at = self.random_start(lasts);
        self.act(at, op);
    }
}

/// Returns the plan with its step of a wall clock turned into one of hours, if its seed has such a step.
///
/// A step of a minute ends before the deadlines of a test, and so hides a timestamp from the future.
pub(crate) fn with_far_clock_step(plan: &Plan) -> Option<Plan> {
    let is_step = |act: &Act| matches!(act.op, Op::WallClock { clock, .. } if clock != WallClock::Right);
    let mut random = Random::of(plan.seed, Purpose::Requests, 10);
    let index = plan.acts.iter().position(is_step).filter(|_| random.chance(FAR_STEP_PPM))?;

    let mut plan = plan.clone();
    if let Op::WallClock { clock, .. } = &mut plan.acts[index].op {
        *clock = WallClock::Ahead(Duration::from_hours(random.between(1, 12)));
    }
    Some(plan)
}
