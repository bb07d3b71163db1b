//! Generates election settings and leader faults.

use core::time::Duration;

use bruit_core::Command;

use super::ExtraFaultsBuilder;
use crate::base::Index;
use crate::faults::{Field, Kind, Setting};
use crate::kernel::{LeaderFault, Op};

/// The maximum number of initial voters.
const VOTERS_MAX: u32 = 7;

impl ExtraFaultsBuilder {
    /// The members elect a leader, in most plans with leases. Each fault targets the current leader, and
    /// lasts up to three leases.
    pub(super) fn elections(&mut self) {
        let uses_leases = self.random().chance(700_000) || self.has_locks;
        let lease = Field::Lease.draw(self.random());
        let mode = Setting { field: Field::Election, value: 1 + u64::from(uses_leases) };
        let others = [Field::Patience, Field::NeedsQuorum, Field::DriftPpm];
        let others = others.map(|field| field.draw(self.random()));
        self.plan.settings.extend([mode, lease].into_iter().chain(others));

        for _ in 0..self.number(3, 8) {
            let lasts = self.millis(100, lease.value * 3);
            let faults =
                [LeaderFault::Isolate, LeaderFault::Pause, LeaderFault::Crash, LeaderFault::RestartOthers];
            let fault = faults[self.random().position(faults.len())];
            let at = self.builder.random_start(lasts);
            self.act(at, Op::Leader { fault, lasts });
        }

        for _ in 0..self.number(0, 6) {
            let command = match self.random().below(4) {
                0 => Command::Resign,
                1 => Command::SetPriority(self.number(0, 2)),
                _ => Command::Stand,
            };
            let at = self.builder.random_start(Duration::ZERO);
            let node = self.builder.node();
            self.act(at, Op::Command { node, command });
        }

        // `FirstRosters` creates its own rosters.
        if uses_leases && !self.generations.contains(&Kind::FirstRosters) {
            self.voters(Duration::from_millis(lease.value));
        }
    }

    /// Makes the first processes voters, and then adds or removes one voter at a time. Every member gets each
    /// command, because only the current leader applies it. Each command is sent three times, because the
    /// leader rejects it until the previous change is committed.
    fn voters(&mut self, lease: Duration) {
        let nodes = self.plan.nodes;
        let mut voters = self.number(1, nodes.min(VOTERS_MAX));
        let roster = |node, voters| Op::Roster { node, voters, others: nodes - voters, domains: 0 };
        self.act(Duration::ZERO, roster(Index(0), voters));

        for _ in 0..self.number(0, 3) {
            voters = if self.random().chance(500_000) { voters + 1 } else { voters - 1 }.clamp(1, nodes);
            let pause = lease + Duration::from_secs(1);
            let at = self.builder.random_start(pause * 2);
            for (attempt, node) in
                (0..3).flat_map(|attempt| (0..nodes).map(move |node| (attempt, Index(node))))
            {
                self.act(at + pause * attempt, roster(node, voters));
            }
        }
    }
}
