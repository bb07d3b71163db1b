//! The work under a lock: a command with all that it has started.
//!
//! The command is a group of processes. What it starts may leave that group, as `timeout` and `setsid` do. On Linux such a process is found
//! by its parent, or by the variables of the lock, which it has inherited.

#[cfg(target_os = "linux")]
mod linux;

use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, kill_process_group, test_kill_process_group};

#[cfg(target_os = "linux")]
use linux::Offspring;
#[cfg(target_os = "linux")]
pub(crate) use linux::is_started_by;

const LOOK_EVERY: Duration = Duration::from_millis(20);
/// A process may start another one between the search and the signal, so the search is repeated, at most so often.
const KILLS_MAX: usize = 20;

/// The variables that a command gets under a lock.
pub(crate) fn variables<'a>(lock: &'a str, token: &'a str) -> [(&'static str, &'a str); 2] {
    [("BRUIT_LOCK", lock), ("BRUIT_TOKEN", token)]
}

/// A command with all that it has started.
pub(crate) struct Work {
    group: Option<Pid>,
    offspring: Offspring,
}

impl Work {
    /// The work of the command that leads this group, and has these [`variables`].
    pub(crate) fn of(group: i32, variables: [(&str, &str); 2]) -> Self {
        Self { group: Pid::from_raw(group), offspring: Offspring::new(group, variables) }
    }

    /// Whether anything of it still runs.
    pub(crate) fn runs(&mut self) -> bool {
        self.offspring.runs() || self.group.is_some_and(|group| test_kill_process_group(group).is_ok())
    }

    /// Sends a signal to each process, once. Returns whether there were any outside the group.
    fn signal(&mut self, signal: Signal) -> bool {
        // They are looked for first: the end of a parent hides whose children they were.
        let strays = self.offspring.strays();
        self.group.into_iter().for_each(|group| _ = kill_process_group(group, signal));
        strays.iter().filter_map(|id| Pid::from_raw(*id)).for_each(|id| _ = kill_process(id, signal));
        !strays.is_empty()
    }

    /// Ends it: with SIGTERM first, and with SIGKILL after this time. Whoever has started it takes note of its end in `reap`, because a
    /// process counts until then.
    pub(crate) fn end(&mut self, within: Duration, reap: impl Fn()) {
        if !self.runs() {
            return;
        }
        let until = Instant::now() + within;
        self.signal(Signal::TERM);
        while self.runs() && Instant::now() < until {
            thread::sleep(LOOK_EVERY);
            reap();
        }
        self.kill();
    }

    /// Kills it at once.
    pub(crate) fn kill(&mut self) {
        for _ in 0..KILLS_MAX {
            if !self.signal(Signal::KILL) {
                return;
            }
            thread::sleep(LOOK_EVERY);
        }
    }
}

/// Other systems tell nothing of what has left a group.
#[cfg(not(target_os = "linux"))]
struct Offspring;

#[cfg(not(target_os = "linux"))]
impl Offspring {
    const fn new(_: i32, _: [(&str, &str); 2]) -> Self {
        Self
    }

    const fn runs(&mut self) -> bool {
        false
    }

    const fn strays(&mut self) -> Vec<i32> {
        Vec::new()
    }
}

/// Whether the first process of a group was started by this one. Where the system does not tell, it is taken for granted.
#[cfg(not(target_os = "linux"))]
pub(crate) const fn is_started_by(_: i32, _: Option<i32>) -> bool {
    true
}
