//! Tracks the active faults, which determine the guarantees that the checks can require.

use std::ops::Range;
use std::time::Duration;

use super::{AgentId, Change, Job, Limits, Links, Scope, Time, VOTERS};

#[derive(Debug)]
pub(super) struct Pause {
    scope: Scope,
    /// The start and end of the pause. The end is `Time::MAX` while the pause lasts.
    pub(super) period: Range<Time>,
    /// Whether the host was [stable](World::is_stable) when the pause began.
    pub(super) was_stable: bool,
}

#[derive(Debug, Default)]
struct Host {
    /// When the agent last started or resumed. `None` while it is not running.
    running_since: Option<Time>,
    /// The start time of the agent's process. `None` once the process has been killed or asked to stop.
    booted_at: Option<Time>,
    /// The last time that the agent lost its memory or its disk.
    state_lost_at: Time,
    /// The time up to which the agent's state is known to be on disk.
    durable_until: Time,
    /// Since when the agent, the voters and the links between them have been free of faults. `None` during
    /// such a fault.
    undisturbed_since: Option<Time>,
    pauses: Vec<Pause>,
}

#[derive(Debug)]
pub(super) struct World {
    pub(super) limits: Limits,
    hosts: Vec<Host>,
    links: Links,
    /// How long one write takes on the slowest disk.
    write_time: Duration,
    /// The agent whose disk stays full or hung.
    pub(super) failed_disk: Option<AgentId>,
    /// Since when all disks have been fast enough for the load. `Time::MAX` while a disk is too slow.
    disks_fast_since: Time,
    /// The voter that the test is temporarily making a non-voter.
    demoted: Option<AgentId>,
    last_change: Time,
    /// The start of the current period with all agents running, no packet loss, and at most one broken link.
    intact_since: Option<Time>,
}

impl World {
    pub(super) fn new(agents: usize, limits: Limits) -> Self {
        let hosts = (0..agents).map(|_| Host::default()).collect();
        Self {
            limits,
            hosts,
            links: Links::default(),
            write_time: Duration::ZERO,
            failed_disk: None,
            disks_fast_since: Time::ZERO,
            demoted: None,
            last_change: Time::ZERO,
            intact_since: None,
        }
    }

    pub(super) fn apply(&mut self, at: Time, change: &Change) {
        let persisted = at.saturating_sub(self.limits.persist);
        for host in &mut self.hosts {
            if host.running_since.is_some_and(|since| since.max(self.disks_fast_since) <= persisted) {
                host.durable_until = persisted;
            }
        }

        self.update(at, change);
        self.last_change = at;
        self.disks_fast_since =
            if self.are_disks_fast_enough() { self.disks_fast_since.min(at) } else { Time::MAX };
        self.intact_since = self.is_intact().then(|| self.intact_since.unwrap_or(at));
        for agent in self.agents() {
            let since = self.hosts[agent.0].undisturbed_since.unwrap_or(at);
            self.hosts[agent.0].undisturbed_since = self.is_undisturbed(agent).then_some(since);
        }
    }

    fn update(&mut self, at: Time, change: &Change) {
        match *change {
            Change::Started(agent) => {
                self.hosts[agent.0].running_since = Some(at);
                self.hosts[agent.0].booted_at = Some(at);
            }
            Change::Stopping(agent) => self.stop(agent),
            Change::Stopped(agent) => self.hosts[agent.0].durable_until = at,
            Change::Killed(agent) => {
                self.stop(agent);
                self.hosts[agent.0].state_lost_at = at;
            }
            Change::Wiped(agent) => self.hosts[agent.0].state_lost_at = at,
            Change::Paused(agent, scope) => {
                self.hosts[agent.0].running_since = None;
                let pause = Pause { scope, period: at..Time::MAX, was_stable: self.is_stable(agent, at) };
                self.hosts[agent.0].pauses.push(pause);
            }
            Change::Resumed(agent) => {
                self.hosts[agent.0].running_since = Some(at);
                if let Some(pause) = self.hosts[agent.0].pauses.last_mut() {
                    pause.period.end = pause.period.end.min(at);
                }
            }
            Change::Network(ref links) => self.links = links.clone(),
            Change::SlowDisks(write_time) => self.write_time = write_time,
            Change::FailedDisk(agent) => self.failed_disk = agent,
            Change::Candidates => {}
            Change::Demoted(voter) => self.demoted = voter,
            Change::Stalled => {
                self.intact_since = None;
                for host in &mut self.hosts {
                    host.running_since = host.running_since.map(|_| at);
                    host.undisturbed_since = None;
                }
            }
        }
    }

    fn stop(&mut self, agent: AgentId) {
        self.hosts[agent.0].running_since = None;
        self.hosts[agent.0].booted_at = None;
    }

    fn is_intact(&self) -> bool {
        let broken = self.pairs().filter(|&(a, b)| a < b && !self.are_linked(a, b)).count();
        self.agents().all(|agent| self.is_running(agent)) && !self.has_cluster_wide_fault() && broken <= 1
    }

    fn are_disks_fast_enough(&self) -> bool {
        self.failed_disk.is_none() && self.write_time <= self.limits.tolerated_write_time()
    }

    /// Returns whether a fault is active that can affect every member's locks: packet loss, a slow disk or a
    /// demoted voter.
    fn has_cluster_wide_fault(&self) -> bool {
        self.links.loss_percent > 0 || !self.are_disks_fast_enough() || self.demoted.is_some()
    }

    /// Returns whether no active fault affects the agent. The failure of another non-voter matters only while
    /// a link is broken, because the agent may then need that non-voter as a relay.
    fn is_undisturbed(&self, agent: AgentId) -> bool {
        let needed = || (0..VOTERS).map(AgentId).chain([agent]);
        let are_all_linked = needed().all(|a| needed().all(|b| self.are_linked(a, b)));
        self.is_intact() || (are_all_linked && !self.has_cluster_wide_fault())
    }

    /// Returns whether the agent has been free of faults for long enough that it must keep its locks.
    pub(super) fn is_stable(&self, agent: AgentId, at: Time) -> bool {
        self.hosts[agent.0].undisturbed_since.is_some_and(|since| at >= since + self.limits.settle)
    }

    pub(super) fn agents(&self) -> impl Iterator<Item = AgentId> + use<> {
        (0..self.hosts.len()).map(AgentId)
    }

    pub(super) fn pairs(&self) -> impl Iterator<Item = (AgentId, AgentId)> {
        self.agents().flat_map(|a| self.agents().map(move |b| (a, b)))
    }

    fn is_running(&self, agent: AgentId) -> bool {
        self.hosts[agent.0].running_since.is_some()
    }

    fn are_linked(&self, a: AgentId, b: AgentId) -> bool {
        let open = !self.links.blocked.contains(&(a, b)) && !self.links.blocked.contains(&(b, a));
        let has_bad_link = a != b && self.links.bad_link.is_some_and(|host| host == a || host == b);
        open && !has_bad_link && self.is_running(a) && self.is_running(b)
    }

    /// Returns whether two agents can communicate, directly or through one other agent.
    pub(super) fn are_connected(&self, a: AgentId, b: AgentId) -> bool {
        self.agents().any(|via| self.are_linked(a, via) && self.are_linked(via, b))
    }

    pub(super) fn has_quorum(&self, agent: AgentId) -> bool {
        // Demoting a voter does not change the quorum size: three is the majority of both four and five
        // voters.
        let voters = (0..VOTERS).map(AgentId).filter(|&voter| Some(voter) != self.demoted);
        voters.filter(|&voter| self.are_connected(agent, voter)).count() > VOTERS / 2
    }

    /// Returns whether an operation that became due at the time `since` has exceeded its time limit.
    pub(super) fn is_overdue(&self, since: Time, now: Time) -> bool {
        now > since.max(self.last_change) + self.limits.progress
    }

    /// Returns whether the current fault-free period began at least `limits.settle` before the time `at`. One
    /// broken link does not count as a fault.
    pub(super) fn is_settled(&self, at: Time) -> bool {
        self.intact_since.is_some_and(|since| at >= since + self.limits.settle)
    }

    /// Returns whether the agent has run without a restart from the time `since` until now. A pause is not a
    /// restart.
    pub(super) fn is_same_boot(&self, agent: AgentId, since: Time) -> bool {
        self.hosts[agent.0].booted_at.is_some_and(|booted_at| booted_at <= since)
    }

    pub(super) fn has_lost_state_since(&self, agent: AgentId, since: Time) -> bool {
        self.hosts[agent.0].state_lost_at > since
    }

    pub(super) fn durable_until(&self, agent: AgentId) -> Time {
        self.hosts[agent.0].durable_until
    }

    /// Returns the pauses that affect `job`. For work on a shard, these are all pauses on its host, because
    /// pausing an agent also pauses its worker process.
    pub(super) fn pauses_of(&self, job: &Job) -> impl Iterator<Item = &Pause> {
        self.hosts[job.agent.0].pauses.iter().filter(|pause| pause.scope == Scope::Host || job.is_shard())
    }

    /// Returns whether a job was paused at `at`, or had only just been resumed.
    pub(super) fn was_paused(&self, job: &Job, at: Time) -> bool {
        self.pauses_of(job).any(|Pause { period, .. }| {
            period.start <= at && at <= period.end.saturating_add(self.limits.resume)
        })
    }

    /// Describes the network and disk faults for a finding.
    pub(super) fn describe(&self) -> String {
        let blocked: Vec<_> = self.links.blocked.iter().map(|(from, to)| format!("{from}>{to}")).collect();
        let blocked = blocked.join(" ");
        let loss = self.links.loss_percent;
        let rate_limited_hosts =
            self.links.rate_limited_hosts.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        let failed_disk =
            self.failed_disk.map_or_else(String::new, |agent| format!(", failed disk on {agent}"));
        let bad_link = self.links.bad_link.map_or_else(String::new, |agent| format!(", bad link on {agent}"));
        format!(
            "last fault change at {:.2?}, blocked links [{blocked}], thin links [{rate_limited_hosts}], {loss}% loss, \
             disk delay {:?}{failed_disk}{bad_link}",
            self.last_change, self.write_time
        )
    }
}
