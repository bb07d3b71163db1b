//! The shard sets and singletons whose tasks the library runs, and whether their runtime still runs them.
//!
//! A node on a dedicated thread keeps renewing its locks while the application's runtime is blocked. The
//! supervisor of the tasks therefore sends a heartbeat, which the node's thread checks.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bruit_core::limits::LOCKS_MAX;
use bruit_core::sorted::SortedSet;
use bruit_core::{Field, Outbox, Rejected, Time};

use super::Driver;

/// How often heartbeats are sent and checked in one lease period.
const CHECKS_PER_LEASE: u32 = 4;

/// The work that one supervisor runs.
#[derive(Clone, Debug)]
pub(crate) enum Supervised {
    /// The tasks of the shard set with this name, while this handle has it open.
    Shards { set: String, handle: u64 },
    /// The task of the singleton with this name.
    Singleton(String),
}

/// What happens if a supervisor's heartbeats stop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum IfBlocked {
    /// Nothing. The tasks have threads of their own, or the node would be blocked with them.
    #[default]
    Ignore,
    /// The member raises a health warning.
    Warn,
    /// The member also gives up the work after one TTL.
    GiveUp,
}

/// The registration of a supervisor, which ends when this value is dropped.
#[derive(Debug)]
pub(crate) struct Heartbeat {
    has_beaten: Arc<AtomicBool>,
    interval: Duration,
}

impl Heartbeat {
    /// Shows that the supervisor's runtime is running.
    pub(crate) fn beat(&self) {
        self.has_beaten.store(true, Ordering::Relaxed);
    }

    /// Returns the longest time that the supervisor may wait between two beats.
    #[must_use]
    pub(crate) const fn interval(&self) -> Duration {
        self.interval
    }
}

#[derive(Debug)]
struct Supervisor {
    work: Supervised,
    if_blocked: IfBlocked,
    has_beaten: Weak<AtomicBool>,
    /// The consecutive checks without a beat. Checks are counted instead of time, because a pause of the whole
    /// process is no fault of the runtime.
    missed: u32,
    has_given_up: bool,
}

#[derive(Debug, Default)]
pub(super) struct Supervisors {
    all: Vec<Supervisor>,
    pub(super) next_check: Option<Time>,
    /// The sum of all reported blocks. A blocked runtime often serves no metrics, so a gauge alone would hide them.
    pub(super) blocked_total: Duration,
}

impl Driver {
    /// Registers a supervisor.
    ///
    /// # Errors
    /// The work is a singleton whose lock this member could never request.
    pub(crate) fn supervise(
        &mut self,
        work: Supervised,
        if_blocked: IfBlocked,
    ) -> Result<Heartbeat, Rejected> {
        self.supervisors.all.retain(|supervisor| supervisor.has_beaten.strong_count() > 0);
        if let Supervised::Singleton(name) = &work {
            self.check_singleton(name)?;
        }

        let has_beaten = Arc::new(AtomicBool::new(true));
        let weak = Arc::downgrade(&has_beaten);
        self.supervisors.all.push(Supervisor {
            work,
            if_blocked,
            has_beaten: weak,
            missed: 0,
            has_given_up: false,
        });

        let interval = self.heartbeat_interval();
        if if_blocked != IfBlocked::Ignore {
            self.supervisors.next_check.get_or_insert(self.clock.now() + interval);
        }
        Ok(Heartbeat { has_beaten, interval })
    }

    fn check_singleton(&self, name: &str) -> Result<(), Rejected> {
        self.node.reject_reserved_lock(name)?;
        if self.supervisors.all.len() < LOCKS_MAX {
            return Ok(());
        }

        let others = self.supervisors.all.iter().filter_map(|supervisor| match &supervisor.work {
            Supervised::Singleton(name) => Some(name.as_str()),
            Supervised::Shards { .. } => None,
        });
        let len = others.chain([name]).collect::<SortedSet<_>>().len();
        if len > LOCKS_MAX {
            Err(Rejected::TooMany { what: Field::Locks, len, max: LOCKS_MAX })
        } else {
            Ok(())
        }
    }

    fn heartbeat_interval(&self) -> Duration {
        self.node.config().election.lease / CHECKS_PER_LEASE
    }

    /// Returns for how long a runtime with tasks has been blocked, once that has lasted one lease period.
    pub(super) fn runtime_blocked_for(&self) -> Option<Duration> {
        let missed = self.supervisors.all.iter().map(|supervisor| supervisor.missed).max()?;
        (missed >= CHECKS_PER_LEASE).then(|| self.heartbeat_interval() * missed)
    }

    /// Ends the tokens of each runtime that has been blocked for one TTL, and resumes its shards once it runs again.
    pub(super) fn check_heartbeats(&mut self, out: &mut Outbox) {
        let now = self.clock.now();
        if self.supervisors.next_check.is_none_or(|at| now < at) {
            return;
        }

        let interval = self.heartbeat_interval();
        let ttl = self.node.config().election.lock_ttl();
        let counted = self.runtime_blocked_for().unwrap_or_default();
        let mut changed = Vec::new();
        self.supervisors.all.retain_mut(|supervisor| {
            let Some(has_beaten) = supervisor.has_beaten.upgrade() else { return false };
            let is_running =
                has_beaten.swap(false, Ordering::Relaxed) || supervisor.if_blocked == IfBlocked::Ignore;
            supervisor.missed = if is_running { 0 } else { supervisor.missed.saturating_add(1) };

            let gives_up = supervisor.if_blocked == IfBlocked::GiveUp && interval * supervisor.missed >= ttl;
            if std::mem::replace(&mut supervisor.has_given_up, gives_up) != gives_up {
                changed.push((supervisor.work.clone(), gives_up));
            }
            true
        });

        let blocked = self.runtime_blocked_for().unwrap_or_default();
        self.supervisors.blocked_total += blocked.saturating_sub(counted);

        let is_watching =
            self.supervisors.all.iter().any(|supervisor| supervisor.if_blocked != IfBlocked::Ignore);
        self.supervisors.next_check = is_watching.then(|| now + interval);

        for change in changed {
            match change {
                // Another runtime may have opened the set again.
                (Supervised::Shards { set, handle }, _) if self.is_reopened(&set, handle) => {}
                (Supervised::Shards { set, .. }, true) => self.suspend_shards(&set, out),
                (Supervised::Shards { set, .. }, false) => self.resume_shards(&set, out),
                (Supervised::Singleton(name), true) => self.abandon_singleton(&name, out),
                // The singleton requests its lock again by itself.
                (Supervised::Singleton(_), false) => {}
            }
        }
    }
}
