//! Process groups registered by clients on systems without a subreaper or `/proc`.
//! If such a client disconnects, the agent keeps its lock while the group exists.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};

use super::lock_mutex;

/// What the agent knows about the job (the client's command) that runs under a granted lock.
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

    /// Signals the job's registered process group after the lock is lost. Errors are ignored, because the
    /// agent may lack permission.
    pub(super) fn signal(self, signal: Signal) {
        if let Self::Group(group) = self {
            let _ = kill_process_group(group, signal);
        }
    }
}

/// The jobs of all grants, keyed by grant id.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    last_id: AtomicU64,
    jobs: Mutex<BTreeMap<u64, Job>>,
}

impl Groups {
    pub(super) fn add(&self) -> u64 {
        let grant_id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        lock_mutex(&self.jobs).insert(grant_id, Job::Unknown);
        grant_id
    }

    pub(super) fn remove(&self, grant_id: u64) {
        lock_mutex(&self.jobs).remove(&grant_id);
    }

    pub(super) fn job(&self, grant_id: u64) -> Job {
        lock_mutex(&self.jobs).get(&grant_id).copied().unwrap_or(Job::Ended)
    }

    /// Registers a job's process group. A `group` of `None` means that the job has exited.
    ///
    /// The group leader must be a child of `caller`. This check rejects ids from another PID namespace, which
    /// would refer to unrelated processes here.
    pub(crate) fn register(
        &self,
        grant_id: u64,
        group: Option<i32>,
        caller: Option<i32>,
    ) -> Result<(), String> {
        let job = match group {
            None => Job::Ended,
            Some(group) => {
                // Reject process group 1, because signalling it would signal all processes.
                let group = if group > 1 && is_child_of(group, caller) { Pid::from_raw(group) } else { None };
                Job::Group(group.ok_or("the agent cannot see this process group")?)
            }
        };
        *lock_mutex(&self.jobs).get_mut(&grant_id).ok_or("the lock has ended")? = job;
        Ok(())
    }
}

#[cfg(target_os = "linux")]
fn is_child_of(pid: i32, parent: Option<i32>) -> bool {
    crate::base::process::ProcessStat::of(pid).is_some_and(|stat| Some(stat.parent) == parent)
}

/// Always returns `true`. The parent check guards against ids from other PID namespaces, which exist only on
/// Linux.
#[cfg(not(target_os = "linux"))]
const fn is_child_of(_: i32, _: Option<i32>) -> bool {
    true
}
