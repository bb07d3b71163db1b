//! The phase in which one voter's disk stays full or hung while the leader changes.

use std::io;

use serde_json::json;

use super::Runner;
use crate::harness::control;
use crate::harness::disks::DiskFailure;
use crate::oracle::{AgentId, Change, Event, VOTERS};

impl Runner {
    /// Fails the leader's disk, and moves the leadership away from that voter and then back to it.
    pub(super) fn failed_disk_phase(&mut self, round: u64) -> io::Result<()> {
        let is_full = self.context.seed.wrapping_add(round).is_multiple_of(2);
        let failure = if is_full { DiskFailure::Full } else { DiskFailure::Hung };
        let voter = self.leader().unwrap_or(AgentId(0));
        self.context.log(&format!("failed disk phase: {failure:?} on {voter}"));
        self.context.oracle().report.count("faults");
        self.context.oracle().report.count("faults: failed disk across leader changes");

        failure.start(&self.context, voter)?;
        self.wait_for_progress()?;
        let others: Vec<_> = (0..VOTERS).map(AgentId).filter(|&other| other != voter).collect();
        for excluded in [&[voter][..], &others] {
            self.elect_without(excluded)?;
            self.wait_for_progress()?;
        }

        failure.end(&self.context, voter)?;
        self.wait_until_healthy()?;
        self.wait_for_replicas().map(drop)
    }

    /// Withdraws some candidates until another voter leads, or for a limited time.
    fn elect_without(&mut self, excluded: &[AgentId]) -> io::Result<()> {
        self.change_candidates(excluded, "resign")?;
        let has_other_leader =
            |runner: &Self| runner.leader().is_some_and(|leader| !excluded.contains(&leader));
        if self.wait_until(self.context.limits.lease * 3, has_other_leader)? {
            self.context.oracle().report.count("leader changes beside a failed disk");
        }
        self.change_candidates(excluded, "elect")
    }

    fn change_candidates(&self, agents: &[AgentId], request: &str) -> io::Result<()> {
        self.context.record(Event::Changed(Change::Candidates));
        for &agent in agents {
            control::call(&self.context, agent, &json!({"do": request}), self.context.limits.progress)?;
        }
        Ok(())
    }

    /// Waits until every operation has succeeded again, or for long enough that the oracle reports it.
    fn wait_for_progress(&mut self) -> io::Result<()> {
        let since = self.context.now();
        let limit = self.context.limits.progress * 2;
        self.wait_until(limit, |runner| runner.context.oracle().has_progressed(since)).map(drop)
    }
}
