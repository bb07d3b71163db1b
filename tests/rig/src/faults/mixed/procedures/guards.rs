//! Procedures that an operator starts at a bad moment, so that only bruit's own guards prevent harm.

use core::time::Duration;

use bruit_core::Command;
use bruit_core::admin::{AdminOp, AdminRequest};

use super::{Builder, INSTANT, id};
use crate::base::Index;
use crate::kernel::{Assertion, LeaderFault, Memory, Op};
use crate::network::{InFlight, Partition};

/// How long a partition may outlast the start of a recovery. The calls last for ten seconds.
const LATEST_HEALING: Duration = Duration::from_secs(8);

/// How much longer a mistyped lease is than the intended one.
const MISTYPED_FACTOR: u32 = 120;

impl Builder {
    pub(super) fn guarded_procedure(&mut self, voters: u32) {
        let mut voters: Vec<Index> = (0..voters).map(Index).collect();
        self.random.shuffle(&mut voters);
        let has_long_lease = self.plan.acts.iter().all(|act| !matches!(act.op, Op::SetLease { .. }));

        // The waits after the crashes of the first start end meanwhile.
        self.plan.safety += self.lease() * 2;
        match (self.random.below(8), voters.as_slice()) {
            (0..2, &[first, replaced, _]) if has_long_lease => {
                self.replacement_during_reduction(first, replaced)
            }
            (2, _) => self.needless_recovery(voters[0], voters[1]),
            (6.., _) if has_long_lease => self.mistyped_lease(&voters),
            _ => self.checked_stop(&voters),
        }
    }

    fn cut_for(&mut self, at: Duration, cut: Partition, lasts: Duration) {
        self.act(
            at,
            Op::Partition { cut, in_flight: InFlight::Drop, flap: None, lasts: Some(lasts), gray: None },
        );
    }

    /// Stops the first voter if the stop check approves. Before that, other voters lose their idle disks or
    /// some of their links (rule J9).
    fn checked_stop(&mut self, voters: &[Index]) {
        let lease = self.lease();
        let start = self.plan.safety;
        let stopped = voters[0];
        let lasts = lease * 14;

        for &node in &voters[1..=voters.len() / 2] {
            let mut unreached = if self.random.chance(600_000) { self.members() } else { voters.to_vec() };
            unreached.retain(|other| ![node, stopped].contains(other));
            match self.random.below(5) {
                0..2 => {
                    self.act(start, Op::Disk { node, fails: true });
                    self.act(start + lasts, Op::Disk { node, fails: false });
                }
                2..4 => self.cut_for(start, Partition::Bridge { left: vec![node], right: unreached }, lasts),
                _ => {}
            }
        }

        let named = self.random.chance(700_000).then_some(id(stopped));
        let asked_at = start + self.duration(INSTANT, lease * 3);
        self.submit(asked_at, AdminOp::CheckStop(named));
        self.act(asked_at + lease * 3, Op::StopIfApproved { node: stopped, within: lease * 6 });

        self.act(start + lasts, Op::Crash { node: stopped });
        self.act(start + lasts + INSTANT, Op::Restart { node: stopped, memory: Memory::Disk });
        self.plan.safety = start + lasts + lease;
    }

    /// Asks a voter to recover just before its partition heals. It has marked the others down, or has
    /// forgotten them in a restart (rule J10).
    fn needless_recovery(&mut self, survivor: Index, other: Index) {
        let lease = self.lease();
        let start = self.plan.safety;
        let asked_at = if self.random.chance(500_000) {
            self.restart(survivor, start) + lease
        } else {
            start + lease * 8
        };
        let lasts = asked_at - start + self.duration(INSTANT, LATEST_HEALING);
        self.cut_for(start, Partition::Isolate { nodes: vec![survivor] }, lasts);

        let request = AdminRequest::new(AdminOp::RecoverMajority(vec![id(survivor)])).within(lease * 4);
        self.act(asked_at, Op::Command { node: survivor, command: Command::Administer(request) });
        self.act(asked_at + lease * 4, Op::Expect { that: Assertion::Votes(other), within: Duration::ZERO });
        self.plan.safety = asked_at + lease * 4 + INSTANT;
    }

    /// Runs some voters with a far too long lease, and corrects it before they vote. A voter crashes meanwhile, so
    /// that the next leader may have no summary. A free lock must then be granted as after any crash (rule E3).
    fn mistyped_lease(&mut self, voters: &[Index]) {
        let lease = self.lease();
        let mistyped = voters[..=self.random.position(voters.len())].to_vec();
        let worker = Index(self.plan.nodes - 1);

        // Voters that are no founders complete their histories five leases after the first leader's wait.
        let start = self.plan.safety + lease * 12;
        self.act(start, Op::SetLease { nodes: mistyped.clone(), lease: lease * MISTYPED_FACTOR });
        for &node in &mistyped {
            self.restart(node, start);
        }

        let crashed = voters[self.random.position(voters.len())];
        self.act(start + lease, Op::Crash { node: crashed });
        self.act(start + lease + INSTANT, Op::Restart { node: crashed, memory: Memory::Disk });

        let mut at = start + self.duration(lease * 2, lease * 5);
        self.act(at, Op::SetLease { nodes: mistyped.clone(), lease });
        for &node in &mistyped {
            at = self.restart(node, at) + self.duration(INSTANT, lease);
        }

        self.act(at, Op::Command { node: worker, command: Command::Lock("corrected".into()) });
        self.act(at, Op::Expect { that: Assertion::Locked("corrected".into()), within: lease * 9 });
        self.plan.safety = at + lease * 9 + INSTANT;
    }

    /// Reduces the lease of three voters, but starts the second on an empty disk while a holder is cut off
    /// (rule E3).
    fn replacement_during_reduction(&mut self, first: Index, replaced: Index) {
        let longest = self.lease();
        let holder = Index(self.plan.nodes - 1);
        let lock = |node| Op::Command { node, command: Command::Lock("replacement".into()) };

        let lease = self.short_lease();
        self.act(self.plan.safety, Op::SetLease { nodes: self.members(), lease });
        self.act(self.plan.safety, lock(holder));
        let start = self.restart(first, self.plan.safety) + longest * 6;

        self.cut_for(start, Partition::Isolate { nodes: vec![holder] }, longest * 5);
        self.act(start, Op::Crash { node: replaced });
        self.act(start + INSTANT, Op::Restart { node: replaced, memory: Memory::Amnesia });
        self.act(start + INSTANT, lock(first));

        // After one election, the replaced voter has a directory and a ballot, but its history is not complete.
        if self.random.chance(500_000) {
            let at = start + self.duration(lease * 3, longest * 2);
            self.act(at, Op::Leader { fault: LeaderFault::Isolate, lasts: lease * 2 });
        }

        for node in self.members().into_iter().filter(|node| ![first, replaced].contains(node)) {
            self.restart(node, start + longest * 6);
        }
        self.plan.safety = start + longest * 12;
    }
}
