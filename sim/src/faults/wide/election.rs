//! Elections, and the faults that hit a leader.

use core::time::Duration;

use bruit_core::Command;

use super::Wide;
use crate::base::Index;
use crate::faults::{Field, Kind, Setting};
use crate::kernel::{LeaderFault, Op};

/// The greatest number of voters at the start.
const VOTERS: u32 = 7;

impl Wide {
    /// The members elect a leader, in most plans with leases. Each fault targets the current leader, and
    /// lasts up to three leases.
    pub(super) fn elections(&mut self) {
        let is_leased = self.random().chance(700_000) || self.has_locks;
        let lease = Field::Lease.draw(self.random());
        let mode = Setting { field: Field::Election, value: 1 + u64::from(is_leased) };
        let others = [Field::Patience, Field::NeedsQuorum, Field::DriftPpm, Field::DurableVotes];
        let others = others.map(|field| field.draw(self.random()));
        self.plan.settings.extend([mode, lease].into_iter().chain(others));
        for _ in 0..self.number(3, 8) {
            let lasts = self.millis(100, lease.value * 3);
            let faults =
                [LeaderFault::Isolate, LeaderFault::Pause, LeaderFault::Crash, LeaderFault::RestartOthers];
            let fault = faults[self.random().position(faults.len())];
            let at = self.drawing.moment(lasts);
            self.act(at, Op::Leader { fault, lasts });
        }
        for _ in 0..self.number(0, 6) {
            let command = match self.random().below(4) {
                0 => Command::Resign,
                1 => Command::SetPriority(self.number(0, 2)),
                _ => Command::Stand,
            };
            let (at, node) = (self.drawing.moment(Duration::ZERO), self.drawing.node());
            self.act(at, Op::Command { node, command });
        }
        // Some plans have first rosters of their own.
        if is_leased && !self.lives.contains(&Kind::FirstRosters) {
            self.voters(Duration::from_millis(lease.value));
        }
    }

    /// The first processes vote, and their number changes by one at a time. Only the leader makes a change, so all members are told to: three
    /// times, because the leader refuses it until the roster has settled.
    fn voters(&mut self, lease: Duration) {
        let nodes = self.plan.nodes;
        let mut voters = self.number(1, nodes.min(VOTERS));
        let roster = |node, voters| Op::Roster { node, voters, others: nodes - voters, domains: 0 };
        self.act(Duration::ZERO, roster(Index(0), voters));
        for _ in 0..self.number(0, 3) {
            voters = if self.random().chance(500_000) { voters + 1 } else { voters - 1 }.clamp(1, nodes);
            let pause = lease + Duration::from_secs(1);
            let at = self.drawing.moment(pause * 2);
            for (time, node) in (0..3).flat_map(|time| (0..nodes).map(move |node| (time, Index(node)))) {
                self.act(at + pause * time, roster(node, voters));
            }
        }
    }
}
