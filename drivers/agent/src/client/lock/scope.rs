//! Defines which processes belong to a job, and signals them.

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Scope {
    /// All descendants of the supervisor. The job stays in the caller's process group.
    #[cfg(target_os = "linux")]
    Descendants,
    /// The process group that the job's first process leads.
    Group,
}

impl Scope {
    /// Sends `signals` to the job whose first process is `first`. Returns whether any process was found.
    pub(super) fn signal(self, first: Pid, signals: &[Signal]) -> bool {
        match self {
            #[cfg(target_os = "linux")]
            Self::Descendants => {
                !super::descendants::signal(signals, &std::collections::BTreeSet::new()).is_empty()
            }
            Self::Group => {
                let exists = group_exists(first);
                for signal in signals {
                    let _ = kill_process_group(first, *signal);
                }
                exists
            }
        }
    }
}

pub(super) fn group_exists(group: Pid) -> bool {
    test_kill_process_group(group) != Err(Errno::SRCH)
}
