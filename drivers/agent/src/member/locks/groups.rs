//! The process groups that clients register: those of release 0.1.1, and those on systems without a subreaper
//! or `/proc`. If such a client disappears, the agent keeps its lock while the group exists.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};

use super::locked;

/// What the agent knows about the job of a grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Job {
    Unknown,
    Group(Pid),
    Ended,
}

impl Job {
    pub(super) fn may_run(self) -> bool {
        match self {
            Self::Unknown => true,
            Self::Group(group) => test_kill_process_group(group) != Err(Errno::SRCH),
            Self::Ended => false,
        }
    }

    /// Signals a registered group after its lock is lost. The agent may lack the permission.
    pub(super) fn signal(self, signal: Signal) {
        if let Self::Group(group) = self {
            let _ = kill_process_group(group, signal);
        }
    }
}

/// The jobs of all grants, by the numbers of the grants.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    last: AtomicU64,
    jobs: Mutex<BTreeMap<u64, Job>>,
}

impl Groups {
    pub(super) fn add(&self) -> u64 {
        let user = self.last.fetch_add(1, Ordering::Relaxed) + 1;
        locked(&self.jobs).insert(user, Job::Unknown);
        user
    }

    pub(super) fn remove(&self, user: u64) {
        locked(&self.jobs).remove(&user);
    }

    pub(super) fn job(&self, user: u64) -> Job {
        locked(&self.jobs).get(&user).copied().unwrap_or(Job::Ended)
    }

    /// Registers the process group of a job, or with `None` that the job has ended. The group must be led by a
    /// child of `caller`: in another PID namespace, the same number means a different process.
    pub(crate) fn register(&self, user: u64, group: Option<i32>, caller: Option<i32>) -> Result<(), String> {
        let job = match group {
            None => Job::Ended,
            Some(group) => {
                // The group 1 would stand for all processes.
                let group = Pid::from_raw(group.max(0)).filter(|_| group > 1 && is_child_of(group, caller));
                Job::Group(group.ok_or("the agent cannot see this process group")?)
            }
        };
        *locked(&self.jobs).get_mut(&user).ok_or("the lock has ended")? = job;
        Ok(())
    }
}

#[cfg(target_os = "linux")]
fn is_child_of(pid: i32, parent: Option<i32>) -> bool {
    crate::base::process::Stat::of(pid).is_some_and(|stat| Some(stat.parent) == parent)
}

/// Other systems have no PID namespaces.
#[cfg(not(target_os = "linux"))]
const fn is_child_of(_: i32, _: Option<i32>) -> bool {
    true
}
