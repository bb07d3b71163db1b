//! The commands that run under locks. A lock that has ended ends its command.
//!
//! The command of a caller is a group of processes that the caller has started, and of which it tells ([`Guards::guard`]). If the caller goes
//! without its command, if the agent leaves, or if the lock is lost, the agent ends that group before another member may begin.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::base::group::{self, Work};
use crate::protocol::locks::LockedView;

/// The pause between two looks at a group.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// A command has so long to end after SIGTERM, if nothing else limits it.
pub(super) const ENDS_WITHIN: Duration = Duration::from_secs(2);

/// The commands that run under locks, by the numbers of their callers.
#[derive(Debug, Default)]
pub(crate) struct Guards {
    last: AtomicU64,
    /// Whether this member is about to leave.
    leaves: AtomicBool,
    groups: Mutex<BTreeMap<u64, Option<i32>>>,
}

impl Guards {
    fn groups(&self) -> MutexGuard<'_, BTreeMap<u64, Option<i32>>> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn begin(&self) -> u64 {
        let user = self.last.fetch_add(1, Ordering::Relaxed) + 1;
        self.groups().insert(user, None);
        user
    }

    /// Notes the group of a caller's command, or that it has ended. A group is that of a child of `caller`: its number may mean another one where the
    /// caller runs, as in a container.
    pub(crate) fn guard(&self, user: u64, group: Option<i32>, caller: Option<i32>) -> Result<(), String> {
        if let Some(group) = group
            && !group::is_started_by(group, caller)
        {
            return Err("this agent does not see the command, and cannot end it".to_owned());
        }
        let mut groups = self.groups();
        *groups.get_mut(&user).ok_or("the lock has ended")? = group;
        Ok(())
    }

    /// The command of the caller that holds this lock, unless it has ended.
    fn work(&self, held: &LockedView) -> Option<Work> {
        let group = self.groups().get(&held.user).copied().flatten()?;
        Some(Work::of(group, group::variables(&held.lock, &held.token)))
    }

    /// Waits until the command of a caller has ended, and kills it after this time.
    pub(super) fn await_end(&self, held: &LockedView, within: Duration) {
        let started = Instant::now();
        if let Some(mut work) = self.work(held) {
            while self.work(held).is_some() && work.runs() {
                if started.elapsed() >= within {
                    work.kill();
                    break;
                }
                thread::sleep(LOOK_EVERY);
            }
        }
        self.groups().remove(&held.user);
    }

    /// Ends the command of a caller that has gone.
    pub(super) fn end(&self, held: &LockedView) {
        self.work(held).into_iter().for_each(|mut work| work.end(ENDS_WITHIN, || ()));
        self.groups().remove(&held.user);
    }

    /// Lets all commands end before this member leaves.
    pub(crate) fn leave(&self) {
        self.leaves.store(true, Ordering::Relaxed);
        let started = Instant::now();
        while !self.groups().is_empty() && started.elapsed() < ENDS_WITHIN * 2 {
            thread::sleep(LOOK_EVERY);
        }
    }

    /// Lets commands run again, because the leave was refused.
    pub(crate) fn stay(&self) {
        self.leaves.store(false, Ordering::Relaxed);
    }

    /// Whether this member is about to leave.
    pub(super) fn leaves(&self) -> bool {
        self.leaves.load(Ordering::Relaxed)
    }
}
