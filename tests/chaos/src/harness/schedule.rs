//! The seeded schedule of faults.
//!
//! The schedule alternates between two phases. A *storm* injects an overlapping fault every few seconds, and
//! tests safety. A *steady phase* keeps at most one network or disk fault for longer than the time limit
//! for progress. Faults are dealt from shuffled decks, so that a short run has many kinds of them.

use std::time::Duration;

use super::random::Random;
use crate::oracle::{AgentId, Limits, Links, Scope};

/// A network fault. "First", "second" and "third" refer to positions in the `order` list of a [`Step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NetworkFault {
    /// This many agents are separated from the others.
    Partition(usize),
    /// The first two agents can reach the rest of the cluster only through the third agent.
    Bridge,
    /// The first two agents cannot exchange packets.
    BrokenLink,
    /// The first agent's packets do not reach the second.
    OneWayOut,
    /// The second agent's packets do not reach the first.
    OneWayIn,
    /// Every agent drops this percentage of the packets that it receives.
    Loss(u8),
    /// The links of this many hosts have a low rate, and a burst of broadcasts saturates them.
    ThinLinks(usize),
    /// The first host loses most of the packets that it sends.
    BadLink,
}

impl NetworkFault {
    pub(super) fn links(self, order: &[AgentId]) -> Links {
        let between = |left: &[AgentId], right: &[AgentId]| {
            left.iter().flat_map(|&a| right.iter().flat_map(move |&b| [(a, b), (b, a)])).collect()
        };

        let blocked = match self {
            Self::Partition(size) => between(&order[..size], &order[size..]),
            Self::Bridge => between(&order[..2], &order[3..]),
            Self::BrokenLink => between(&order[..1], &order[1..2]),
            Self::OneWayOut => [(order[0], order[1])].into(),
            Self::OneWayIn => [(order[1], order[0])].into(),
            Self::Loss(loss_percent) => return Links { loss_percent, ..Links::default() },
            Self::BadLink => return Links { bad_link: Some(order[0]), ..Links::default() },
            Self::ThinLinks(hosts) => {
                return Links {
                    rate_limited_hosts: order[..hosts].iter().copied().collect(),
                    ..Links::default()
                };
            }
        };
        Links { blocked, ..Links::default() }
    }

    pub(super) fn is_single_link(self) -> bool {
        matches!(self, Self::BrokenLink | Self::OneWayOut | Self::OneWayIn)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Kill(Scope),
    KillAll,
    Stop,
    StopAll,
    RollingRestart,
    Pause(Scope),
    Wipe,
    WipeVoter,
    /// Wipes three voters, and then recovers the registers.
    WipeMajority,
    /// Moves a voter to a copy of its directory.
    RestoreVoter,
    /// The first voter loses its vote, and later regains it.
    RosterChange,
    /// Slow disks, given as the number of affected hosts and the duration of each write.
    SlowDisks(usize, Duration),
    /// All writes of this many agents fail.
    FullDisks(usize),
    Network(NetworkFault),
}

impl Fault {
    /// Returns the line of the report that counts this kind of fault.
    pub(super) fn activity(self) -> &'static str {
        match self {
            Self::Kill(_) => "faults: kill of one agent",
            Self::KillAll => "faults: kill of all agents",
            Self::Stop | Self::StopAll | Self::RollingRestart => "faults: graceful restart",
            Self::Pause(_) => "faults: pause",
            Self::Wipe => "faults: wiped disk of any agent",
            Self::WipeVoter => "faults: wiped disk of one voter",
            Self::WipeMajority => "faults: wiped disks of a majority",
            Self::RestoreVoter => "faults: restored disk of one voter",
            Self::RosterChange => "faults: voter change",
            Self::SlowDisks(..) => "faults: slow disks",
            Self::FullDisks(_) => "faults: full disks",
            Self::Network(_) => "faults: network",
        }
    }

    /// Returns whether a voter needs the others to confirm its state after this fault.
    pub(super) fn replaces_disk(self) -> bool {
        matches!(self, Self::Wipe | Self::WipeVoter | Self::WipeMajority | Self::RestoreVoter)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) fault: Fault,
    /// All agents, shuffled. A fault that affects n agents takes the first n.
    pub(super) order: Vec<AgentId>,
    /// Whether to move the current leader to the front of `order`, so that the fault affects it.
    pub(super) targets_leader: bool,
    /// Whether to delay the fault until jobs are running under locks. Without the delay, failovers would be
    /// so frequent that most faults would hit no job.
    pub(super) awaits_jobs: bool,
    pub(super) duration: Duration,
    /// The time until the next step.
    pub(super) gap: Duration,
}

const PROCESS_FAULTS: [Fault; 22] = [
    Fault::Kill(Scope::Agent),
    Fault::Kill(Scope::Agent),
    Fault::Kill(Scope::Host),
    Fault::KillAll,
    Fault::Stop,
    Fault::Stop,
    Fault::Stop,
    Fault::StopAll,
    Fault::RollingRestart,
    Fault::Pause(Scope::Agent),
    Fault::Pause(Scope::Agent),
    Fault::Pause(Scope::Host),
    Fault::Pause(Scope::Host),
    Fault::Wipe,
    Fault::WipeVoter,
    Fault::WipeVoter,
    Fault::WipeMajority,
    Fault::RestoreVoter,
    Fault::FullDisks(1),
    Fault::FullDisks(4),
    Fault::RosterChange,
    Fault::RosterChange,
];

const NETWORK_FAULTS: [NetworkFault; 10] = [
    NetworkFault::Partition(1),
    NetworkFault::Partition(2),
    NetworkFault::Bridge,
    NetworkFault::BrokenLink,
    NetworkFault::OneWayOut,
    NetworkFault::OneWayIn,
    NetworkFault::Loss(20),
    NetworkFault::ThinLinks(1),
    NetworkFault::ThinLinks(4),
    NetworkFault::BadLink,
];

const STORM_STEPS: usize = 17;

#[derive(Debug)]
pub(super) struct Schedule {
    random: Random,
    agents: usize,
    limits: Limits,
    network_faults: Vec<Fault>,
    remaining_storm_faults: Vec<Fault>,
    remaining_steady_faults: Vec<Option<Fault>>,
}

impl Schedule {
    /// Returns a schedule without network faults.
    pub(super) fn new(seed: u64, agents: usize, limits: Limits) -> Self {
        let random = Random::new(seed, 0);
        Self {
            random,
            agents,
            limits,
            network_faults: Vec::new(),
            remaining_storm_faults: Vec::new(),
            remaining_steady_faults: Vec::new(),
        }
    }

    pub(super) fn add_network_faults(&mut self) {
        self.network_faults = NETWORK_FAULTS.map(Fault::Network).to_vec();
    }

    pub(super) fn storm(&mut self) -> Vec<Step> {
        (0..STORM_STEPS).map(|_| self.storm_step()).collect()
    }

    fn storm_step(&mut self) -> Step {
        if self.remaining_storm_faults.is_empty() {
            let faults = [&PROCESS_FAULTS[..], &self.storm_disk_faults(), &self.network_faults].concat();
            self.remaining_storm_faults = self.random.shuffled(faults);
        }

        let lease = self.limits.lease;
        let fault = self.remaining_storm_faults.pop().expect("the deck has been refilled");
        // Faults that kill no process last longer, so that they often make locks expire. Expiry takes about
        // four lease durations.
        let is_long = matches!(
            fault,
            Fault::Pause(_)
                | Fault::Network(_)
                | Fault::SlowDisks(..)
                | Fault::FullDisks(_)
                | Fault::RosterChange
        );
        // A quick restart meets the leases, locks and votes of the previous process while they are valid.
        let quick_or_slow = if self.random.one_in(2) { lease / 2 } else { lease * 3 };
        let longest = if is_long { lease * 8 } else { quick_or_slow };

        Step {
            fault,
            order: self.order(),
            targets_leader: self.random.one_in(3),
            awaits_jobs: !self.random.one_in(3),
            duration: self.random.duration(longest / 10..longest),
            gap: self.random.duration(lease / 2..lease * 3),
        }
    }

    /// Returns two faults that make disks too slow for the cluster to make progress. One affects two hosts,
    /// and the other affects all hosts.
    fn storm_disk_faults(&self) -> [Fault; 2] {
        [Fault::SlowDisks(2, self.limits.lease * 2), Fault::SlowDisks(self.agents, self.limits.lease / 2)]
    }

    /// Returns the fault for the next steady phase. Such a phase checks that the cluster makes progress
    /// during a single long fault. On loopback, half of these phases have no fault.
    pub(super) fn steady(&mut self) -> Option<Step> {
        if self.remaining_steady_faults.is_empty() {
            let mut faults: Vec<_> = self.network_faults.iter().copied().map(Some).collect();
            if faults.is_empty() {
                faults.push(None);
            }
            faults.push(Some(Fault::SlowDisks(self.agents, self.limits.tolerated_write_time())));
            self.remaining_steady_faults = self.random.shuffled(faults);
        }

        let duration = self.steady_duration();
        Some(Step {
            fault: self.remaining_steady_faults.pop().flatten()?,
            order: self.order(),
            targets_leader: true,
            awaits_jobs: true,
            duration,
            gap: duration,
        })
    }

    /// Returns the length of a steady phase (one long fault). It exceeds the time limit for operations, so
    /// that the oracle can detect a stuck operation.
    pub(super) fn steady_duration(&self) -> Duration {
        self.limits.progress + Duration::from_secs(8)
    }

    fn order(&mut self) -> Vec<AgentId> {
        self.random.shuffled((0..self.agents).map(AgentId).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn storms(seed: u64) -> Vec<Step> {
        let mut schedule = Schedule::new(seed, 6, Limits::new(Duration::from_secs(2)));
        schedule.add_network_faults();
        [schedule.storm(), schedule.storm()].concat()
    }

    #[test]
    fn seed_determines_the_schedule() {
        assert_eq!(storms(1), storms(1));
        assert_ne!(storms(1), storms(2));
    }

    #[test]
    fn disk_delays_stay_tolerable_in_phases_that_require_progress() {
        let limits = Limits::new(Duration::from_secs(2));
        let write_time =
            |step: Step| if let Fault::SlowDisks(_, time) = step.fault { Some(time) } else { None };
        let mut schedule = Schedule::new(1, 6, limits);

        let steady = (0..8).filter_map(|_| schedule.steady()).filter_map(write_time).max();
        assert!(steady.is_some_and(|time| time < limits.lease / 2));
        assert!(storms(1).into_iter().filter_map(write_time).any(|time| time > limits.lease));
    }

    #[test]
    fn schedule_contains_every_kind_of_fault() {
        let faults: Vec<_> = storms(1).iter().map(|step| step.fault).collect();
        for fault in PROCESS_FAULTS.into_iter().chain(NETWORK_FAULTS.map(Fault::Network)) {
            assert!(faults.contains(&fault), "{fault:?} is missing");
        }
    }
}
