//! The last phases of a mixed plan: changes of the voters, and the faults that stay while only a quorum is
//! healed.

use core::time::Duration;

use bruit_core::admin::{AdminOp, AdminRequest};
use bruit_core::quorum::{Roster, RosterChange, Seat};
use bruit_core::{Command, NodeId};

use super::Builder;
use crate::base::{Index, Purpose, Random};
use crate::faults::Kind;
use crate::kernel::{LeaderFault, Memory, Op};
use crate::network::{Flap, InFlight, Partition};

/// The length of the phase with lasting faults, in leases. The faults start in its second half.
pub(super) const LASTING_LEASES: u32 = 4;

impl Builder {
    /// Appends the last phases. They use a separate random stream, to keep the rest of the plan unchanged.
    pub(super) fn last_phases(&mut self, has_faults: bool) {
        let main_stream = core::mem::replace(&mut self.random, Random::of(self.plan.seed, Purpose::Mixed, 5));
        self.act(Duration::ZERO, Op::HealQuorumFirst);

        if self.has_leases() && self.random.chance(250_000) {
            self.checked_voter_change();
        }
        if self.has_leases() && self.random.chance(150_000) {
            self.withdrawn_retirement();
        }

        let unit = if self.has_leases() { self.lease() } else { Duration::from_secs(1) };
        let start = self.plan.safety + unit * LASTING_LEASES / 2;
        self.plan.safety += unit * LASTING_LEASES;
        if !has_faults && self.has_leases() && self.random.chance(150_000) {
            self.sole_survivor(start);
        } else {
            self.lasting_faults(start, unit);
        }
        self.random = main_stream;
    }

    /// Returns whether healing may restart this member. It must not revive one that a fault has retired.
    pub(super) fn may_crash(&self, node: Index) -> bool {
        self.plan.processes() == self.plan.nodes
            && !self.plan.stay_down.contains(&node)
            && !self.plan.kinds.contains(&Kind::Removals)
    }

    /// Requests one voter more or less than the first roster has, often just after a crash (rule E32).
    fn checked_voter_change(&mut self) {
        let first = self
            .plan
            .acts
            .iter()
            .find_map(|act| if let Op::Roster { voters, .. } = act.op { Some(voters) } else { None });
        let Some(first) = first else { return };
        let voters =
            if self.random.chance(500_000) { first + 1 } else { first - 1 }.clamp(1, self.plan.nodes);

        let seat = |number: u32| {
            let id = NodeId(number.into());
            (id, Seat { voter: number <= voters, ..Seat::new(id.to_string()) })
        };
        let roster = Roster { nodes: (1..=self.plan.nodes).map(seat).collect(), ..Roster::default() };
        let change = RosterChange::Replace(roster);

        let start = self.plan.safety;
        let until = start + self.lease() * 3;
        if self.plan.seed.is_multiple_of(2) {
            self.administer(change, start);
        } else {
            // Only the leader accepts this command, and only when it is repeated within half a lease.
            let command = Command::ChangeRosterChecked(change);
            let ops =
                (0..first).map(|node| Op::Command { node: Index(node), command: command.clone() }).collect();
            self.act(start, Op::Every { period: self.lease() / 4 / first, until, ops });
        }

        let node = self.node();
        if self.may_crash(node) && self.random.chance(600_000) {
            let at = start + self.duration(Duration::ZERO, self.lease() * 3 / 2);
            self.act(at, Op::Crash { node });
            self.act(until, Op::Restart { node, memory: Memory::Disk });
        }
        self.plan.safety = until;
    }

    /// Makes every member request the same roster change, a report and a stop check (rule J8).
    fn administer(&mut self, change: RosterChange, at: Duration) {
        for node in (0..self.plan.nodes).map(Index) {
            for op in
                [AdminOp::ChangeRoster(change.clone()), AdminOp::RegisterStatus, AdminOp::CheckStop(None)]
            {
                let command = Command::Administer(AdminRequest::new(op).within(self.lease() * 3));
                self.act(at, Op::Command { node, command });
            }
        }
    }

    /// Makes a member give up its vote, and withdraw that before, during or after the removal.
    fn withdrawn_retirement(&mut self) {
        let node = Index(self.number(0, self.plan.nodes.min(5) - 1));
        self.act(self.plan.safety, Op::Command { node, command: Command::GiveUpVote });

        let wait = self.duration(Duration::from_millis(1), self.lease() * 2);
        self.plan.safety += wait;
        self.act(self.plan.safety, Op::Command { node, command: Command::KeepVote });
    }

    /// Stops all members permanently, except one. That one restarts, and all its seeds stay silent.
    fn sole_survivor(&mut self, at: Duration) {
        let survivor = Index(self.number(1, self.plan.nodes - 1));
        for node in (0..self.plan.nodes).map(Index) {
            self.act(at, Op::Crash { node });
        }
        self.plan.stay_down = (0..self.plan.nodes).map(Index).filter(|node| *node != survivor).collect();
    }

    /// Gives about half of the members a fault that does not end, and then usually makes the leader change.
    fn lasting_faults(&mut self, start: Duration, unit: Duration) {
        for node in (0..self.plan.nodes).map(Index) {
            if self.random.chance(450_000) {
                let at = start + self.duration(Duration::ZERO, unit);
                let fault = self.lasting_fault(node, unit);
                self.act(at, fault);
            }
        }

        let lasts = unit * 3 / 4;
        match self.random.below(4) {
            0 | 1 if self.has_leases() => self.act(start + unit, Op::HandOver { leaves: false, lasts }),
            2 if self.has_leases() => self.act(start + unit, Op::Leader { fault: LeaderFault::Crash, lasts }),
            _ => {}
        }
    }

    fn lasting_fault(&mut self, node: Index, unit: Duration) -> Op {
        let partition =
            |cut, flap| Op::Partition { cut, in_flight: InFlight::Drop, flap, lasts: None, gray: None };
        let nodes = vec![node];

        match self.random.below(12) {
            0 if self.may_crash(node) => Op::Crash { node },
            0 | 1 => Op::Pause { node },
            2 => partition(Partition::Isolate { nodes }, None),
            3 => partition(Partition::Egress { nodes }, None),
            4 => partition(Partition::Ingress { nodes }, None),
            5 => {
                let flap =
                    Flap { down: self.duration(unit / 4, unit * 2), up: self.duration(unit / 4, unit * 2) };
                partition(Partition::Isolate { nodes }, Some(flap))
            }
            6 => Op::DiskDelay { node, delay: self.duration(unit / 4, unit * 2) },
            _ => Op::Disk { node, fails: true },
        }
    }
}
