//! The phases of a mixed plan in which members return repeatedly: crash loops and rejoins.

use core::time::Duration;

use super::Builder;
use crate::base::Index;
use crate::kernel::{LeaderFault, Op};
use crate::network::{InFlight, Partition};

impl Builder {
    /// Appends a phase of repeated crashes. They target the current leader, each new leader, or any member.
    pub(super) fn crash_loop(&mut self) {
        let lease = self.lease();
        let start = self.plan.safety + lease * 2;
        let count = self.number(3, 5);
        let down = self.duration(Duration::from_millis(50), lease / 2);
        let up = self.duration(lease / 4, lease * 3 / 2);
        let at_leader = |fault| Op::AwaitLeader { within: lease, then: Box::new(fault) };

        match self.random.below(4) {
            0..2 if self.has_leases() => {
                self.act(start, at_leader(Op::CrashLoop { node: None, count, down, up }))
            }
            2 if self.has_leases() => {
                for crash in 0..count {
                    let fault = Op::Leader { fault: LeaderFault::Crash, lasts: down };
                    self.act(start + (down + up) * crash, at_leader(fault));
                }
            }
            _ => {
                let node = Some(self.node());
                self.act(start, Op::CrashLoop { node, count, down, up });
            }
        }
        self.plan.safety = start + lease + (down + up) * count;
    }

    /// Appends a phase in which members leave, rejoin without a restart, and then contend for a lock.
    pub(super) fn rejoins(&mut self) {
        let lease = self.lease();
        for number in 0..self.number(1, 3) {
            let node = self.node();
            let other = Index((node.0 + self.number(1, self.plan.nodes - 1)) % self.plan.nodes);
            let leave = self.plan.safety + lease / 2;
            let within = self.duration(Duration::ZERO, lease / 8);
            let join = leave + within + self.duration(Duration::from_millis(20), lease / 4);

            self.act(leave, Op::Leave { node, within });
            self.act(join, Op::Join { node });
            if self.random.chance(600_000) {
                self.hide_rejoin_from_leader(node, leave, join);
            }

            for (at, node) in [(join + lease / 8, node), (join + lease / 2, other)] {
                let op = self.toggle(node, &format!("rejoined-{number}"));
                self.act(at, op);
            }
            self.plan.safety = join + lease * 2;
        }
    }

    /// Hides a member's leave and rejoin from the leader, and then isolates the member. The leader may thus
    /// grant the member a lock, and only afterwards learn of the outdated leave. The isolated member cannot
    /// renew that lock.
    fn hide_rejoin_from_leader(&mut self, node: Index, leave: Duration, join: Duration) {
        let at = leave - Duration::from_millis(1);
        self.act(at, Op::Leader { fault: LeaderFault::Isolate, lasts: join - at });

        let lease = self.lease();
        let at = join + self.duration(lease / 8, lease / 3);
        let cut = Partition::Isolate { nodes: vec![node] };
        self.act(
            at,
            Op::Partition {
                cut,
                in_flight: InFlight::Drop,
                flap: None,
                lasts: Some(lease * 3 / 2),
                gray: None,
            },
        );
    }
}
