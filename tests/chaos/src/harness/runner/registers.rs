//! The operator's part in the test of the registers: waiting for replicas, recovery, and the final read.

use std::cell::Cell;
use std::io;
use std::time::Duration;

use serde_json::{Value, json};

use super::Runner;
use crate::harness::context::lock;
use crate::harness::{control, counter};
use crate::oracle::{AgentId, Check, VOTERS};

/// The timeout of a status request, which waits for up to a second in the agent.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

impl Runner {
    /// Waits for a limited time until the registers have admitted all voters, and returns whether they have.
    pub(super) fn wait_for_replicas(&mut self) -> io::Result<bool> {
        self.require("the registers did not admit all voters", |runner| {
            runner.admitted_versions().len() == VOTERS
        })
    }

    /// Requires that `bruit can-stop` passes on an agent of a healthy cluster.
    pub(super) fn wait_for_stop_check(&mut self, agent: AgentId) -> io::Result<()> {
        let request = json!({"do": "can_stop", "within_ms": 2_000});
        let passes = |runner: &Self| control::call(&runner.context, agent, &request, STATUS_TIMEOUT).is_ok();
        self.require("the stop check did not pass", passes).map(drop)
    }

    /// Wipes a majority of the voters, and recovers the registers from the others.
    pub(super) fn wipe_and_recover(&mut self, voters: &[AgentId], downtime: Duration) -> io::Result<()> {
        // A recovery may lose the writes that only the wiped voters had. Ensure that there are none, so that
        // the oracle needs no excuse for a lost increment.
        self.suspend_increments()?;
        self.require("the replicas did not catch up", |runner| {
            let versions = runner.admitted_versions();
            versions.len() == VOTERS && versions.iter().all(|version| *version == versions[0])
        })?;

        for voter in voters {
            self.agents[voter.0].wipe(downtime)?;
        }
        self.wait_for_recovery()?;
        self.require("the registers were not recovered", Self::try_recover)?;
        lock(&self.context.increments).is_suspended = false;
        self.wait_until_healthy().map(drop)
    }

    pub(super) fn check_final_counter(&mut self) -> io::Result<()> {
        self.suspend_increments()?;
        let number = Cell::new(None);
        self.wait_until(self.context.limits.progress, |runner| {
            number.set(counter::read_unfenced(&runner.context, AgentId(0)).ok());
            number.get().is_some()
        })?;

        let summary = self.context.oracle().finish_counter(self.context.now(), number.get());
        self.context.log(&summary);
        Ok(())
    }

    fn suspend_increments(&mut self) -> io::Result<()> {
        lock(&self.context.increments).is_suspended = true;
        self.require("a write got no response", |runner| lock(&runner.context.increments).in_flight == 0)
            .map(drop)
    }

    /// Requests a recovery if the leader asks for one. Returns whether the registers serve with all voters.
    fn try_recover(&self) -> bool {
        let request = json!({"do": "register_recover", "source": "latest"});
        if self.register_status()["state"] == "needs_recovery"
            && let Some(leader) = self.leader()
            && control::call(&self.context, leader, &request, self.context.limits.progress).is_ok()
        {
            self.context.oracle().report.count("recoveries of the registers");
        }
        self.admitted_versions().len() == VOTERS
    }

    /// Waits until `is_done` holds. If that takes too long, reports `failure` and returns false.
    fn require(&mut self, failure: &str, is_done: impl Fn(&Self) -> bool) -> io::Result<bool> {
        let done = self.wait_until(self.context.limits.progress * 2, is_done)?;
        if !done {
            let evidence = format!("{failure}; the leader reports {}", self.register_status());
            self.context.add_finding(Check::RegisterProgress, evidence);
        }
        Ok(done)
    }

    /// Returns the version of each admitted replica, or nothing unless the registers are serving.
    fn admitted_versions(&self) -> Vec<Value> {
        let status = self.register_status();
        let replicas = status["replicas"].as_array().filter(|_| status["state"] == "serving");
        let admitted = replicas.into_iter().flatten().filter(|replica| replica["state"] == "admitted");
        admitted.map(|replica| replica["version"].clone()).collect()
    }

    /// Returns the leader's status of the registers, or null if no leader responds.
    fn register_status(&self) -> Value {
        let Some(leader) = self.leader() else { return Value::Null };
        let response =
            control::call(&self.context, leader, &json!({"do": "register_status"}), STATUS_TIMEOUT);
        response.unwrap_or_default()["register_status"].take()
    }
}
