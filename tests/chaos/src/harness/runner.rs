//! The main thread of a run: it executes the schedule and polls the oracle.

mod failed_disk;
mod registers;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{io, thread};

use serde_json::json;

use super::agent::Agent;
use super::context::{Context, lock};
use super::job::JobLog;
use super::network::Network;
use super::schedule::{Fault, Schedule, Step};
use super::{control, disks, load, roster};
use crate::oracle::{AgentId, Change, Check, Event, Links, Scope, Time, VOTERS};

const TICK: Duration = Duration::from_millis(200);
/// A tick that is delayed by more than this counts as a stall of the machine.
const STALL_THRESHOLD: Duration = Duration::from_secs(1);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);
/// The number of bytes to broadcast in order to fill the broadcast caches, which hold 4 MiB by default.
const FLOOD_BYTES: usize = 4608 * 1024;
/// The number of bytes to broadcast in order to saturate a rate-limited link. The normal load is too light
/// for that.
const BURST_BYTES: usize = 128 * 1024;

#[derive(Debug)]
pub(super) struct Runner {
    context: Arc<Context>,
    network: Network,
    agents: Vec<Agent>,
    jobs: JobLog,
    /// No fault starts after this time.
    end: Time,
    /// When the network fault ends, if there is one.
    heal_at: Option<Time>,
    /// When the disk fault ends, if there is one.
    restore_disks_at: Option<Time>,
    /// The thread of the latest roster change.
    roster_change: Option<thread::JoinHandle<()>>,
    next_progress_line: Time,
    printed_findings: usize,
}

impl Runner {
    pub(super) fn new(context: Arc<Context>, network: Network, duration: Duration) -> io::Result<Self> {
        disks::compile_library(&context)?;
        context.settings.write_files(&context)?;

        Ok(Self {
            agents: context.agent_ids().map(|id| Agent::new(Arc::clone(&context), id)).collect(),
            jobs: JobLog::create(&context)?,
            context,
            network,
            end: duration,
            heal_at: None,
            restore_disks_at: None,
            roster_change: None,
            next_progress_line: PROGRESS_INTERVAL,
            printed_findings: 0,
        })
    }

    pub(super) fn run(mut self) -> io::Result<()> {
        let mut schedule = Schedule::new(self.context.seed, self.context.agents, self.context.limits);
        if self.network.supports_faults() {
            schedule.add_network_faults();
        }

        load::start(&self.context);
        if !self.wait_until_healthy()? {
            return Err(io::Error::other("the cluster did not become healthy; see the agents' logs"));
        }

        let mut round = 0;
        while self.context.now() < self.end {
            self.steady_phase(&mut schedule)?;
            self.storm(&schedule.storm())?;
            self.failed_disk_phase(round)?;
            round += 1;
        }
        self.final_check(schedule.steady_duration())
    }

    fn steady_phase(&mut self, schedule: &mut Schedule) -> io::Result<()> {
        self.context.log("steady phase");
        // Refill the broadcast caches that restarts have emptied, so that this phase tests progress with full
        // caches.
        *lock(&self.context.flood_bytes) = FLOOD_BYTES;
        let flooded =
            |runner: &Self| *lock(&runner.context.flood_bytes) == 0 || runner.context.now() >= runner.end;
        let settled = self.context.now() + self.context.limits.settle;
        self.wait_until(self.context.limits.progress, flooded)?;

        let Some(step) = schedule.steady() else { return self.wait(schedule.steady_duration()) };
        if matches!(step.fault, Fault::Network(fault) if fault.is_single_link()) {
            // Let the cluster settle before breaking the link. Only in a settled cluster does the oracle
            // check that no lock or query response is lost.
            self.wait(settled.saturating_sub(self.context.now()))?;
        }
        self.execute(&step)
    }

    fn storm(&mut self, steps: &[Step]) -> io::Result<()> {
        if self.context.now() < self.end {
            self.context.log("storm");
        }
        for step in steps {
            self.execute(step)?;
        }
        self.wait_for_recovery()?;

        // The next phase requires progress with any three voters, so the registers must admit all five first.
        self.wait_until_healthy()?;
        self.wait_for_replicas().map(drop)
    }

    fn final_check(&mut self, limit: Duration) -> io::Result<()> {
        self.context.log("final check");
        let since = self.context.now();
        self.wait_until(limit, |runner| runner.context.oracle().has_progressed(since))?;

        self.context.writes_enabled.store(false, Ordering::Relaxed);
        // Allow one lease duration for in-flight writes to complete before comparing the agents' KV stores.
        let since = self.context.now() + self.context.limits.lease;
        self.context.record(Event::WritesEnded);
        self.wait_until(limit, |runner| runner.context.oracle().has_converged(since))?;

        self.check_final_counter()?;

        // Allow extra time for the shards to balance. A worker that was killed repeatedly backs off for up to
        // 64 lease durations after its locks have expired.
        let backoff = self.context.limits.lease * (4 + 64);
        self.wait_until(backoff + self.context.limits.progress, |runner| {
            runner.context.oracle().are_shards_balanced()
        })?;

        let shares = self.context.oracle().finish_shards(self.context.now());
        self.context.log(&format!("shards per worker: {shares:?}"));
        self.context.log(&format!("scheduled runs: {}", super::worker::scheduled::count(&self.context.dir)));
        let (taken, refused) = super::worker::requests::count(&self.context.dir)?;
        self.context.log(&format!("requests to shards: {taken} taken, {refused} refused"));
        if taken == 0 {
            self.context.add_finding(Check::RequestProgress, "no request to a shard was taken".to_owned());
        }
        self.context.log(&disks::summary(&self.context));
        self.context.oracle().finish(self.context.now());
        Ok(())
    }

    fn execute(&mut self, step: &Step) -> io::Result<()> {
        if self.context.now() >= self.end {
            return Ok(());
        }

        if !self.prepare(step.fault)? {
            self.context.log(&format!("skipped {:?}, because the registers lack a replica", step.fault));
            return Ok(());
        }
        if step.awaits_jobs {
            self.wait_for_jobs()?;
        }

        let mut order = step.order.clone();
        let leader = self.leader();
        order.sort_by_key(|agent| !self.agents[agent.0].is_running());
        if step.targets_leader {
            order.sort_by_key(|&agent| Some(agent) != leader);
        }

        let names: Vec<_> = order.iter().map(ToString::to_string).collect();
        let leader = leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string());
        let fault = step.fault;
        let duration = step.duration;
        let names = names.join(" ");
        self.context
            .log(&format!("fault {fault:?} for {duration:.1?}, targets in order: {names}, leader: {leader}"));
        self.context.oracle().report.count("faults");
        self.context.oracle().report.count(fault.activity());

        self.inject(fault, &order, duration)?;
        self.wait(step.gap)
    }

    /// Waits until the guarantees cover a fault. Returns false if the fault must be skipped.
    fn prepare(&mut self, fault: Fault) -> io::Result<bool> {
        // A member that leaves with a full disk can lose KV keys.
        let stops_with_full_disk = matches!(fault, Fault::Stop | Fault::StopAll)
            && self.context.agent_ids().any(|agent| disks::is_full(&self.context, agent));

        if fault.replaces_disk() || fault == Fault::RollingRestart || stops_with_full_disk {
            // These faults need a healthy cluster:
            // - Wiped voters would start a new cluster generation if they reached no member with the roster.
            // - The documented procedure for a rolling restart begins with a healthy cluster.
            // - The guarantees do not cover a wipe during a roster change.
            self.wait_for_recovery()?;
            self.wait_until_healthy()?;
        }
        if fault.replaces_disk() { self.wait_for_replicas() } else { Ok(true) }
    }

    fn inject(&mut self, fault: Fault, order: &[AgentId], duration: Duration) -> io::Result<()> {
        let voters: Vec<_> = order.iter().copied().filter(|agent| agent.0 < VOTERS).collect();
        let first = &mut self.agents[order[0].0];
        match fault {
            Fault::Kill(scope) => first.kill(scope, duration)?,
            Fault::Stop => first.stop(duration),
            Fault::Pause(scope) => first.pause(scope, duration),
            Fault::Wipe => first.wipe(duration)?,
            Fault::KillAll => {
                for agent in &mut self.agents {
                    agent.kill(Scope::Agent, duration)?;
                }
            }
            Fault::StopAll => {
                for agent in &mut self.agents {
                    agent.stop(duration);
                }
            }
            Fault::WipeVoter => self.agents[voters[0].0].wipe(duration)?,
            Fault::WipeMajority => self.wipe_and_recover(&voters[..=VOTERS / 2], duration)?,
            Fault::RestoreVoter => self.agents[voters[0].0].restore(duration)?,
            Fault::RollingRestart => {
                for agent in order {
                    self.wait_for_stop_check(*agent)?;
                    self.agents[agent.0].stop(Duration::ZERO);
                    self.agents[agent.0].switch_binary();
                    self.wait_until_healthy()?;
                }
            }
            Fault::RosterChange => {
                self.wait_for_roster()?;
                self.roster_change = Some(roster::demote(Arc::clone(&self.context), voters[0], duration));
            }
            Fault::SlowDisks(hosts, write_time) => {
                disks::set(&self.context, &order[..hosts], write_time)?;
                self.restore_disks_at = Some(self.context.now() + duration);
            }
            Fault::FullDisks(hosts) => {
                // Skip agents that do not respond, because the first start after a wipe must write.
                let mut agents = order[..hosts].to_vec();
                agents.retain(|&agent| self.request(agent, "pending").is_some());
                disks::fill(&self.context, &agents)?;
                self.restore_disks_at = Some(self.context.now() + duration);
            }
            Fault::Network(fault) => {
                self.set_links(fault.links(order))?;
                self.heal_at = Some(self.context.now() + duration);
            }
        }
        Ok(())
    }

    fn set_links(&self, links: Links) -> io::Result<()> {
        self.context.record(Event::Changed(Change::Network(links.clone())));
        self.network.apply(&self.context, &links)?;

        if !links.rate_limited_hosts.is_empty() {
            *lock(&self.context.flood_bytes) = BURST_BYTES;
        }
        Ok(())
    }

    /// Sends a request to a running agent, with a short timeout so that the schedule is not delayed.
    fn request(&self, agent: AgentId, request: &str) -> Option<serde_json::Value> {
        if !self.agents[agent.0].is_running() {
            return None;
        }

        let mut response =
            control::call(&self.context, agent, &json!({"do": request}), Duration::from_secs(1)).ok()?;
        Some(response[request].take())
    }

    fn leader(&self) -> Option<AgentId> {
        let leads = |agent: &AgentId| {
            self.request(*agent, "leader").is_some_and(|view| view["leader"] == agent.to_string())
        };
        self.context.agent_ids().find(leads)
    }

    /// Waits for a limited time until all agents are healthy. The oracle reports agents that stay unhealthy.
    fn wait_until_healthy(&mut self) -> io::Result<bool> {
        self.wait_until(self.context.limits.progress * 2, |runner| {
            let is_healthy =
                |agent| runner.request(agent, "health").is_some_and(|view| view["healthy"] == true);
            runner.agents.iter().all(Agent::is_running) && runner.context.agent_ids().all(is_healthy)
        })
    }

    /// Waits for a limited time until a few more jobs have started.
    fn wait_for_jobs(&mut self) -> io::Result<()> {
        let jobs = |runner: &Self| runner.context.oracle().report.counted("jobs");
        let enough = jobs(self) + 3;
        self.wait_until(self.context.limits.settle, |runner| jobs(runner) >= enough).map(drop)
    }

    /// Heals the network and the disks, and waits until the other faults have ended.
    fn wait_for_recovery(&mut self) -> io::Result<()> {
        self.heal_at = self.heal_at.map(|_| Time::ZERO);
        self.restore_disks_at = self.restore_disks_at.map(|_| Time::ZERO);

        let limit = self.context.limits.progress * 2;
        self.wait_until(limit, |runner| runner.agents.iter().all(Agent::is_running))?;
        self.wait_for_roster()
    }

    /// Waits for a limited time until the demoted voter, if there is one, has regained its vote.
    fn wait_for_roster(&mut self) -> io::Result<()> {
        let Some(change) = self.roster_change.take() else { return Ok(()) };
        if !self.wait_until(self.context.limits.progress * 2, |_| change.is_finished())? {
            self.context
                .add_finding(Check::RosterProgress, "a demoted voter did not regain its vote".to_owned());
        }
        Ok(())
    }

    /// Waits for `duration`, or until the end of the schedule.
    fn wait(&mut self, duration: Duration) -> io::Result<()> {
        self.wait_until(duration, |runner| runner.context.now() >= runner.end).map(drop)
    }

    /// Keeps the test running until `is_done` holds or `limit` has passed, and returns whether it holds.
    fn wait_until(&mut self, limit: Duration, is_done: impl Fn(&Self) -> bool) -> io::Result<bool> {
        let deadline = self.context.now() + limit;
        loop {
            self.tick()?;
            let done = is_done(self);
            if done || self.context.now() >= deadline {
                return Ok(done);
            }
        }
    }

    fn tick(&mut self) -> io::Result<()> {
        let due = self.context.now() + TICK;
        thread::sleep(TICK);
        if self.context.is_interrupted() {
            return Err(io::ErrorKind::Interrupted.into());
        }

        let now = self.context.now();
        if now > due + STALL_THRESHOLD {
            self.context.log(&format!("the machine stalled for {:.1?}", now - due));
            self.context.record(Event::Changed(Change::Stalled));
        }

        if self.heal_at.take_if(|&mut at| now >= at).is_some() {
            self.set_links(Links::default())?;
        }
        if self.restore_disks_at.take_if(|&mut at| now >= at).is_some() {
            disks::set(&self.context, &[], Duration::ZERO)?;
        }

        for agent in &mut self.agents {
            agent.poll(&self.network)?;
        }
        self.jobs.poll(&self.context)?;
        self.context.oracle().check_deadlines(now);
        self.print_updates(now);
        Ok(())
    }

    fn print_updates(&mut self, now: Time) {
        let findings = self.context.oracle().report.descriptions()[self.printed_findings..].to_vec();
        self.printed_findings += findings.len();
        for finding in findings {
            self.context.log(&format!("FINDING {finding}"));
        }

        if now >= self.next_progress_line {
            self.next_progress_line = now + PROGRESS_INTERVAL;
            let line = self.context.oracle().report.progress_line();
            self.context.log(&line);
            self.context.children.reap_orphans();
        }
    }
}
