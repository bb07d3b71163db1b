//! Runs a job at its due times, on the member that holds the schedule's lock.

use std::sync::Arc;
use std::time::Duration;

use bruit_core::Rejected;
use bruit_core::text::quoted;

use crate::handle::lock::LockUse;
use crate::handle::singleton::SingletonUse;
use crate::handle::tasks::TaskResult;
use crate::schedule::{Holder, Occurrence, Schedule, run_next_blocking};
use crate::udp::handle::Bruit;
use crate::udp::lock::Lock;
use crate::udp::registers::Registers;
use crate::udp::singleton::{Singleton, SingletonTask};

impl Bruit {
    /// Runs `job` at each due time of the schedule, on one member. Call it on every member that may run the job.
    ///
    /// Runs do not overlap, under the conditions of locks. After an outage, only the latest missed run starts. A
    /// run that fails, panics or is interrupted starts again, up to its [attempts](Schedule::attempts). **A
    /// run can therefore repeat after it has completed**, if its member crashes before it has recorded the
    /// success.
    ///
    /// The job must return `Ok` only if its work is complete. Its thread cannot be cancelled, so it must check
    /// [`Run::token`] before each unit of work. The schedule's state is stored in the
    /// [registers](Self::registers).
    ///
    /// # Errors
    ///
    /// Fails like [`spawn_singleton`](Self::spawn_singleton).
    ///
    /// # Panics
    ///
    /// Panics if the operating system cannot start a thread.
    #[doc(alias = "cron")]
    pub fn spawn_schedule(
        &self,
        schedule: Schedule,
        job: impl Fn(Run) -> TaskResult + Send + Sync + 'static,
    ) -> Result<SingletonTask, Rejected> {
        for warning in schedule.warnings() {
            self.shared.warn_of_schedule(&format!("{}: {warning}", quoted(schedule.name())));
        }

        let singleton = SingletonUse::for_schedule(&self.shared, schedule.name().to_owned())?;
        self.spawn_supervisor(singleton, move |lock| {
            let holder = ThreadHolder { lock, job: &job };
            while holder.is_held() && !holder.should_yield() {
                run_next_blocking(&schedule, &holder)?;
            }
            Ok(())
        })
    }

    /// Returns for how long no run of each new schedule can have started. For the agent.
    #[doc(hidden)]
    #[must_use]
    pub fn uncontested_standbys(&self) -> Vec<(String, Duration)> {
        self.shared.lock().uncontested_standbys().map(|(name, time)| (name.to_owned(), time)).collect()
    }

    /// Queues for a lock as the task of a schedule does. For the agent.
    #[doc(hidden)]
    pub fn lock_as_standby(&self, name: &str) -> Result<Lock, Rejected> {
        let ttl = self.read(|node| node.config().election.lock_ttl());
        LockUse::begin_singleton(Arc::clone(&self.shared), name.to_owned(), ttl).map(Lock::new)
    }
}

schedule_items!();

struct ThreadHolder<'a> {
    lock: Singleton,
    job: &'a (dyn Fn(Run) -> TaskResult + Sync),
}

impl Holder for ThreadHolder<'_> {
    schedule_items!(@holder);

    async fn sleep(&self, time: Duration) {
        self.lock.ended_within(time);
    }

    async fn run(&self, occurrence: Occurrence) -> TaskResult {
        (self.job)(Run { occurrence, lock: self.lock.clone() })
    }
}
