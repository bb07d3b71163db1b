//! The phases of a mixed plan in which a voter is removed while the registers depend on it.

use core::time::Duration;

use bruit_core::Command;

use super::{Builder, WARM_UP};
use crate::base::Index;
use crate::kernel::{Memory, Op};

const VOTERS: u32 = 3;
const SECOND: Duration = Duration::from_secs(1);

impl Builder {
    /// After a power failure, two voters have lost their disks, and the third does not start. The operator
    /// removes the third. Only the other members' disks still show that there were registers.
    pub(super) fn removal_of_last_copy(&mut self) {
        let Some(mut at) = self.three_voters_with_registers() else { return };
        let lease = self.lease();
        let holder = Index(VOTERS - 1);

        for node in (0..self.plan.nodes).map(Index) {
            self.act(at, Op::Crash { node });
            if node != holder {
                let memory = if node < holder { Memory::Amnesia } else { Memory::Disk };
                let restart = at + self.duration(SECOND / 10, SECOND * 2);
                self.act(restart, Op::Restart { node, memory });
            }
        }

        at += SECOND * 5 + lease * 2;
        let until = at + lease * 3;
        let ops = (0..holder.0).map(|node| self.roster_change(Index(node), holder.0)).collect();
        self.act(at, Op::Every { period: lease / 4, until, ops });
        self.write_once(until, Index(0));

        at = until + lease * 2;
        self.act(at, Op::Restart { node: holder, memory: Memory::Disk });
        self.plan.safety = self.plan.safety.max(at + lease);
    }

    /// One voter gives up its vote while the disk of another voter is full.
    pub(super) fn retirement_beside_full_disk(&mut self) {
        let Some(mut at) = self.three_voters_with_registers() else { return };
        let lease = self.lease();
        let full = self.number(0, VOTERS - 1);
        let retiring = Index((full + self.number(1, VOTERS - 1)) % VOTERS);

        self.act(at, Op::Disk { node: Index(full), fails: true });
        at += self.duration(lease / 4, lease * 3);
        self.act(at, Op::Command { node: retiring, command: Command::GiveUpVote });

        at += lease * 4;
        self.act(at, Op::Disk { node: Index(full), fails: false });
        self.plan.safety = self.plan.safety.max(at + lease * 3);
    }

    /// Replaces the plan's rosters with one of three voters, and creates the registers. Returns when that has
    /// ended, or `None` if the plan has too few members.
    fn three_voters_with_registers(&mut self) -> Option<Duration> {
        if self.plan.nodes <= VOTERS {
            return None;
        }
        self.plan.acts.retain(|act| !matches!(act.op, Op::Roster { .. }));
        self.act(Duration::ZERO, self.roster_change(Index(0), VOTERS));

        let at = WARM_UP + self.lease() * 2;
        self.write_once(at, Index(0));
        Some(at + SECOND + self.duration(Duration::ZERO, self.lease() * 2))
    }
}
