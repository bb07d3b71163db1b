//! The phase of a mixed plan in which a wiped voter adopts an outdated roster, and creates a second register
//! table.

use core::time::Duration;

use super::{Builder, WARM_UP};
use crate::base::Index;
use crate::kernel::{LeaderFault, Memory, Op};
use crate::network::{InFlight, Partition};

const FOUNDER: Index = Index(0);
const SECOND: Duration = Duration::from_secs(1);

impl Builder {
    /// Grows the cluster from one voter while a worker is off. The founder then loses its disk and meets only
    /// that worker, whose roster makes it the sole voter again. Both sides write before they meet.
    pub(super) fn outdated_roster(&mut self) {
        let lease = self.lease();
        let worker = Index(self.plan.nodes - 1);
        self.plan.acts.retain(|act| !matches!(act.op, Op::Roster { .. }));
        self.act(Duration::ZERO, self.roster_change(FOUNDER, 1));

        let mut at = WARM_UP + self.duration(Duration::ZERO, lease * 2);
        self.act(at, Op::Crash { node: worker });
        at = self.add_voters(at.max(lease * 2), worker.0.min(3));
        self.write_once(at, Index(1));

        at += self.duration(SECOND, lease);
        let lasts = SECOND * 5 + self.duration(lease * 3, lease * 5);
        let cut = Partition::Split { groups: vec![vec![FOUNDER, worker]] };
        self.act(
            at,
            Op::Partition { cut, in_flight: InFlight::Drop, flap: None, lasts: Some(lasts), gray: None },
        );
        self.act(at, Op::Crash { node: FOUNDER });
        for (node, memory) in [(FOUNDER, Memory::Amnesia), (worker, Memory::Disk)] {
            let restart = at + self.duration(SECOND / 10, SECOND * 2);
            self.act(restart, Op::Restart { node, memory });
        }
        self.write_once(at + lasts - lease, worker);

        // The next leader has to choose between the tables.
        at += lasts + self.duration(lease, lease + self.config.membership.heal_interval.min(SECOND * 30));
        let lasts = lease * 2;
        let fault = match self.random.below(3) {
            0 => Op::Leader { fault: LeaderFault::Crash, lasts },
            kind => Op::HandOver { leaves: kind == 1, lasts },
        };
        self.act(at, fault);
        self.plan.safety = self.plan.safety.max(at + lasts + lease);
    }

    /// Adds one voter at a time, and returns when that ends. All voters get each command repeatedly, because
    /// only the leader applies it, and only after the previous change is committed.
    fn add_voters(&mut self, mut at: Duration, count: u32) -> Duration {
        for voters in 2..=count {
            let until = at + self.lease() * 2;
            let ops = (0..voters - 1).map(|node| self.roster_change(Index(node), voters)).collect();
            self.act(at, Op::Every { period: self.lease() / 4, until, ops });
            at = until;
        }
        at
    }

    pub(super) const fn roster_change(&self, node: Index, voters: u32) -> Op {
        Op::Roster { node, voters, others: self.plan.nodes - voters, domains: 0 }
    }
}
