//! The ordinary events that disturb a cluster. Times are in seconds.

use core::fmt;

use serde::{Deserialize, Serialize};

use super::deployment::{Deployment, SEEDS};
use super::load::{Load, Usage};
use super::service::Service;
use super::situation::{rounded, whole};
use crate::random::Random;

/// A rolling restart covers this many members, which bounds its CPU time.
const ROLLED_MEMBERS_MAX: usize = 4;
/// One short outage rarely meets a batch. The pause between two is no multiple of a usual period.
const SHORT_OUTAGES: usize = 12;
const OUTAGE_PAUSE: f64 = 1.37;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Event {
    /// A new cluster starts under its loads. This can only be the first event.
    Start,
    /// All members crash, and start again.
    Restart {
        after: f64,
    },
    Join(Vec<usize>),
    Leave(Vec<usize>),
    /// Each member leaves and starts again, once all others are ready.
    RollingRestart(Vec<usize>),
    /// These members are separated from the others. For a single member, that is an outage of its link.
    Partition {
        members: Vec<usize>,
        duration: f64,
    },
    /// The link of the leader fails, or of the first member if there is no leader.
    LeaderOutage {
        duration: f64,
    },
    /// The link of a member fails several times, each time for a fraction of a second.
    ShortOutages {
        member: usize,
        duration: f64,
    },
    Crash {
        member: usize,
        duration: f64,
    },
    Pause {
        member: usize,
        duration: f64,
    },
    /// All loads are ten times as high.
    Burst {
        duration: f64,
    },
    /// Nothing happens between two events.
    Wait {
        duration: f64,
    },
}

impl Event {
    /// Generates one event. Sometimes a second one follows, before the cluster may have recovered.
    pub(super) fn generate_all(random: &mut Random, deployment: &Deployment) -> Vec<Self> {
        let members = deployment.links.len();
        let first = if random.chance(0.6) {
            Self::generate_procedure(random, members)
        } else {
            Self::generate_fault(random, &(0..members).collect::<Vec<_>>())
        };
        if random.chance(0.75) {
            return vec![first];
        }

        let running: Vec<usize> = (0..members).filter(|member| !first.removes(*member)).collect();
        let wait = Self::Wait { duration: rounded(random.log_uniform(0.5, 20.0)) };
        loop {
            // Two voters that lose their memory in quick succession would need an operator.
            let second = Self::generate_fault(random, &running);
            if !matches!(second, Self::Crash { .. }) || !deployment.disk_delays.is_empty() {
                return vec![first, wait, second];
            }
        }
    }

    /// Generates something that an operator does. Most faults follow a start of all members, so those are
    /// frequent.
    fn generate_procedure(random: &mut Random, members: usize) -> Self {
        let count = whole(random.log_uniform(1.0, members as f64 / 2.0 + 1.0));
        let others = random.sample(SEEDS..members, count);

        match random.below(10) {
            0..2 if !others.is_empty() => Self::Join(others),
            2 if !others.is_empty() => Self::Leave(others),
            3 => Self::RollingRestart(random.sample(0..members, ROLLED_MEMBERS_MAX)),
            4..7 => Self::Restart { after: generate_duration(random) },
            _ => Self::Start,
        }
    }

    fn generate_fault(random: &mut Random, running: &[usize]) -> Self {
        let duration = generate_duration(random);
        let member = random.pick(running);

        match random.below(6) {
            0 => Self::Partition { members: vec![member], duration },
            1 => {
                let count = whole(random.log_uniform(1.0, running.len() as f64 / 2.0 + 1.0));
                Self::Partition { members: random.sample(running.iter().copied(), count), duration }
            }
            2 => Self::LeaderOutage { duration },
            3 => Self::Crash { member, duration },
            4 => Self::Pause { member, duration },
            _ => Self::Burst { duration: rounded(random.log_uniform(1.0, 4.0)) },
        }
    }

    /// Sometimes generates the event that is hardest for these callers of the registers.
    pub(super) fn generate_for_callers(random: &mut Random, load: &Load) -> Option<Self> {
        if load.usage == Usage::Arrivals {
            let duration = rounded(random.log_uniform(2.0, 8.0));
            return random.chance(0.5).then_some(Self::Burst { duration });
        }

        let member = random.pick(&load.members);
        let duration = rounded(random.log_uniform(0.03, 0.3));
        let share = if load.usage == Usage::ReadBatches { 0.6 } else { 0.2 };
        random.chance(share).then_some(Self::ShortOutages { member, duration })
    }

    pub(super) const fn needs_disks(&self) -> bool {
        matches!(self, Self::Restart { .. })
    }

    pub(super) fn adds(&self, member: usize) -> bool {
        matches!(self, Self::Join(members) if members.contains(&member))
    }

    pub(super) fn removes(&self, member: usize) -> bool {
        matches!(self, Self::Leave(members) if members.contains(&member))
    }

    /// Runs the event to its end. Returns false if a rolling restart has waited for `limit` in vain.
    pub(super) fn run(&self, service: &mut Service<'_>, limit: f64) -> bool {
        match self {
            Self::Start => service.start_together(&service.situation.initial_members()),
            Self::Restart { after } => {
                let members: Vec<usize> = service.running().collect();
                for member in &members {
                    service.crash(*member);
                }
                service.run_for(*after);
                service.start_together(&members);
            }
            Self::Join(members) => service.start_together(members),
            Self::Leave(members) => service.leave(members),
            Self::RollingRestart(members) => return restart_in_turn(service, members, limit),
            Self::Partition { members, duration } => service.partition(members.clone(), *duration),
            Self::LeaderOutage { duration } => {
                service.partition(vec![service.leader().unwrap_or(0)], *duration)
            }
            Self::ShortOutages { member, duration } => {
                for _ in 0..SHORT_OUTAGES {
                    service.run_for(OUTAGE_PAUSE);
                    service.partition(vec![*member], *duration);
                }
            }
            Self::Crash { member, duration } => {
                service.crash(*member);
                service.run_for(*duration);
                service.start(*member);
            }
            Self::Pause { member, duration } => service.pause(*member, *duration),
            Self::Burst { duration } => service.burst(*duration),
            Self::Wait { duration } => service.run_for(*duration),
        }
        true
    }
}

fn generate_duration(random: &mut Random) -> f64 {
    rounded(random.log_uniform(2.0, 40.0))
}

fn restart_in_turn(service: &mut Service<'_>, members: &[usize], limit: f64) -> bool {
    for member in members {
        if !service.run_until(limit, Service::is_ready) {
            return false;
        }

        service.leave(&[*member]);
        service.run_for(1.0);
        service.start(*member);
    }
    true
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start => write!(f, "start"),
            Self::Restart { after } => write!(f, "restart after {after} s"),
            Self::Join(members) => write!(f, "join of {members:?}"),
            Self::Leave(members) => write!(f, "leave of {members:?}"),
            Self::RollingRestart(members) => write!(f, "rolling restart of {members:?}"),
            Self::Partition { members, duration } => write!(f, "partition of {members:?} for {duration} s"),
            Self::LeaderOutage { duration } => write!(f, "outage of the leader for {duration} s"),
            Self::ShortOutages { member, duration } => {
                write!(f, "outages of m{member} for {duration} s each")
            }
            Self::Crash { member, duration } => write!(f, "crash of m{member} for {duration} s"),
            Self::Pause { member, duration } => write!(f, "pause of m{member} for {duration} s"),
            Self::Burst { duration } => write!(f, "burst for {duration} s"),
            Self::Wait { duration } => write!(f, "{duration} s"),
        }
    }
}
