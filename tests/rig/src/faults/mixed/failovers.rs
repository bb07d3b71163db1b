//! The parts of a mixed plan that test locks and shards across changes of the leader (rules E24, E25 and H1).

use core::time::Duration;

use serde_json::json;

use super::Builder;
use crate::base::Index;
use crate::faults::Kind;
use crate::kernel::{LeaderFault, Memory, Op};
use crate::network::{Gray, InFlight, Partition};

impl Builder {
    /// Picks the default TTL half of the time, and otherwise a random valid TTL.
    pub(super) fn ttl(&mut self) -> Option<Duration> {
        let shortest = self.config.membership.probe_timeout * 4;
        let longest = self.config.election.lock_ttl();
        let longest = if self.random.chance(500_000) { self.lease() } else { longest };
        self.random.chance(500_000).then(|| self.duration(shortest, longest))
    }

    pub(super) fn toggle(&mut self, node: Index, name: &str) -> Op {
        Op::ToggleLock { node, name: name.to_owned(), ttl: self.ttl() }
    }

    pub(super) fn lock_stress(&mut self, has_faults: bool) {
        if self.random.chance(500_000) {
            self.act(Duration::ZERO, Op::NewCluster);
        }
        if self.random.chance(600_000) {
            self.shards(has_faults);
        }

        if !has_faults {
            return self.resign_in_stable_cluster();
        }
        if self.random.chance(600_000) {
            self.failovers();
        }
    }

    /// Sets one lease term for all members, or different terms for most of the possible voters.
    pub(super) fn lease_terms(&mut self) {
        const SETTING: &str = "election.lease_term";
        if self.random.chance(500_000) {
            let value = self.lease_term();
            return self.set(SETTING, value);
        }

        for node in (0..self.plan.nodes.min(7)).map(Index) {
            if self.random.chance(750_000) {
                let value = self.lease_term();
                self.act(
                    Duration::ZERO,
                    Op::SetFor { nodes: vec![node], setting: SETTING.to_owned(), value },
                );
            }
        }
    }

    fn lease_term(&mut self) -> serde_json::Value {
        // Use at least 500 ms, because renewing a shorter lease would dominate the CPU time of a run.
        let shortest = self.config.election.patience.max(Duration::from_millis(500));
        let longest = if self.random.chance(700_000) { self.lease() / 2 } else { self.lease() };
        json!(format!("{}ms", self.duration(shortest, longest).as_millis()))
    }

    /// Delays each fault that targets the leader until a leader exists. The delay is limited, so that the
    /// fault ends before the plan's next phase.
    pub(super) fn await_leaders(&mut self) {
        let has_rejoins = self.plan.kinds.contains(&Kind::Rejoins);
        let end = self.plan.safety - Duration::from_millis(10);

        for act in &mut self.plan.acts {
            // In plans with rejoins, isolate the leader instead of restarting the other members. A restart
            // between a leave and a join would turn the rejoin into an ordinary start.
            if has_rejoins && let Op::Leader { fault: fault @ LeaderFault::RestartOthers, .. } = &mut act.op {
                *fault = LeaderFault::Isolate;
            }
            if let Some(lasts) = act.op.leader_fault_duration() {
                let within = end.saturating_sub(act.at + lasts);
                act.op = Op::AwaitLeader { within, then: Box::new(act.op.clone()) };
            }
        }
    }

    /// Opens a shard set on all members, and changes some members' weights. Without faults, the changes are
    /// far enough apart to verify that each moves no more shards than necessary (check CH5).
    pub(super) fn shards(&mut self, has_faults: bool) {
        let count = 1 << self.number(1, 6);
        let ttl = self.ttl();
        let count = count - u16::from(self.random.chance(500_000));
        self.act(Duration::ZERO, Op::OpenShards { name: "work".to_owned(), count, min_members: 1, ttl });

        for change in 0..if has_faults { self.number(0, 6) } else { 2 } {
            let at = if has_faults {
                self.duration(Duration::ZERO, self.plan.safety - Duration::from_millis(1))
            } else {
                self.lease() * (8 + change * 2)
            };
            let node = self.node();
            let weight = [0, 0, 1, 2, 5][self.random.position(5)];
            self.act(at, Op::ShardWeight { node, weight });
            self.plan.safety = self.plan.safety.max(at + self.lease() * 2 * u32::from(!has_faults));
        }
    }

    /// Makes the leader of a stable cluster resign, and then requests a previously unused lock. The successor
    /// must grant it without waiting for earlier locks to expire (check CE9).
    fn resign_in_stable_cluster(&mut self) {
        let at = self.plan.safety.max(self.lease() * 10);
        let lasts = self.lease() + Duration::from_secs(2);
        self.act(at, Op::HandOver { leaves: false, lasts });

        let node = self.node();
        let after = self.duration(Duration::from_millis(1), Duration::from_millis(500));
        let op = self.toggle(node, "unused");
        self.act(at + after, op);
        self.plan.safety = at + lasts + Duration::from_secs(1);
    }

    /// Appends several failovers in quick succession, while the new leaders still reserve locks for their
    /// previous holders. One holder is isolated throughout and cannot reclaim its lock, which other members
    /// request.
    fn failovers(&mut self) {
        let lease = self.lease();
        // Give the leader time to publish its summary of the locks in use.
        let start = self.plan.safety + lease * 6;
        self.lock_ring("held", start - lease);

        let holder = Index(self.plan.nodes.min(7) - 1);
        let isolated = self.duration(lease * 2, lease * 5);
        let cut = Partition::Isolate {
            nodes: vec![if self.random.chance(700_000) { holder } else { self.node() }],
        };
        if self.random.chance(800_000) {
            let lasts = Some(isolated);
            self.act(start, Op::Partition { cut, in_flight: InFlight::Drop, flap: None, lasts, gray: None });
        }

        let mut at = start;
        for _ in 0..self.number(2, 5) {
            at += self.duration(Duration::from_millis(1), lease * 5 / 4);
            self.disturb_voters(at);
        }
        self.plan.safety = (at + lease * 3).max(start + isolated) + Duration::from_secs(1);
    }

    /// Injects one fault: the leader or the roster changes, a voter forgets which locks are in use, or a
    /// voter receives old lease renewals.
    fn disturb_voters(&mut self, at: Duration) {
        let lease = self.lease();
        let node = Index(self.number(0, self.plan.nodes.min(5) - 1));
        let lasts = self.duration(Duration::from_millis(200), lease * 3 / 2);

        match self.random.below(10) {
            0..2 => self.act(at, Op::HandOver { leaves: false, lasts }),
            2..5 => self.act(at, Op::HandOver { leaves: true, lasts }),
            5 => self.act(at, Op::Leader { fault: LeaderFault::Crash, lasts }),
            6 => self.act(at, Op::Leader { fault: LeaderFault::Isolate, lasts: lasts + lease }),
            7 if !self.plan.stay_down.contains(&node) => {
                self.act(at, Op::Crash { node });
                self.act(at + lasts / 4, Op::Restart { node, memory: Memory::Amnesia });
            }
            8 => {
                let gray = Some(Gray { loss_ppm: 0, delay: self.duration(lease, lease * 3 / 2) });
                let cut = Partition::Isolate { nodes: vec![node] };
                let lasts = Some(lasts);
                self.act(at, Op::Partition { cut, in_flight: InFlight::Drop, flap: None, lasts, gray });
            }
            // Only the leader accepts a roster change. The change must add or remove at most one voter.
            _ => {
                let nodes = self.plan.nodes;
                let voters = self.number(1, self.plan.nodes.min(5));
                for node in (0..nodes.min(7)).map(Index) {
                    self.act(at, Op::Roster { node, voters, others: nodes - voters, domains: 0 });
                }
            }
        }
    }
}
