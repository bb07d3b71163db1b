//! Runs a job at its due times, on the member that holds the schedule's lock.

use std::sync::Arc;
use std::time::Duration;

use bruit_core::Rejected;
use bruit_core::text::quoted;

use crate::handle::singleton::SingletonUse;
use crate::handle::tasks::TaskResult;
use crate::schedule::{Holder, Occurrence, Schedule, run_next};
use crate::tokio::handle::Bruit;
use crate::tokio::registers::Registers;
use crate::tokio::singleton::{Singleton, SingletonTask};
use crate::tokio::tasks::Work;

impl Bruit {
    /// Runs `job` at each due time of the schedule, on one member. Call it on every member that may run the job.
    ///
    /// Runs do not overlap, under the conditions of locks. After an outage, only the latest missed run starts. A
    /// run that fails, panics or is interrupted starts again, up to its [attempts](Schedule::attempts). **A
    /// run can therefore repeat after it has completed**, if its member crashes before it has recorded the
    /// success.
    ///
    /// The job must return `Ok` only if its work is complete. It is cancelled like the task of a
    /// [singleton](Self::spawn_singleton). The schedule's state is stored in the [registers](Self::registers).
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use bruit::Schedule;
    /// # use bruit::tokio::Bruit;
    /// # async fn example(bruit: &Bruit) -> Result<(), Box<dyn std::error::Error>> {
    /// let hourly = Schedule::every("report", Duration::from_secs(3_600))?;
    /// bruit.spawn_schedule(hourly, |run| async move {
    ///     println!("the report from {:?} to {:?}", run.since(), run.due());
    ///     Ok(())
    /// })?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails like [`spawn_singleton`](Self::spawn_singleton).
    ///
    /// # Panics
    ///
    /// Panics outside a Tokio runtime.
    #[doc(alias = "cron")]
    pub fn spawn_schedule<F>(
        &self,
        schedule: Schedule,
        job: impl Fn(Run) -> F + Send + Sync + 'static,
    ) -> Result<SingletonTask, Rejected>
    where
        F: Future<Output = TaskResult> + Send + 'static,
    {
        for warning in schedule.warnings() {
            self.shared.warn_of_schedule(&format!("{}: {warning}", quoted(schedule.name())));
        }

        let job: Job = Arc::new(move |run| Box::pin(job(run)));
        let singleton = SingletonUse::for_schedule(&self.shared, schedule.name().to_owned())?;
        self.spawn_supervisor(singleton, move |lock| {
            TaskHolder { lock, job: Arc::clone(&job) }.run_all(schedule.clone())
        })
    }
}

schedule_items!(async await);

type Job = Arc<dyn Fn(Run) -> Work + Send + Sync>;

struct TaskHolder {
    lock: Singleton,
    job: Job,
}

impl TaskHolder {
    async fn run_all(self, schedule: Schedule) -> TaskResult {
        while self.is_held() && !self.should_yield() {
            run_next(&schedule, &self).await?;
        }
        Ok(())
    }
}

impl Holder for TaskHolder {
    schedule_items!(@holder await);

    async fn sleep(&self, time: Duration) {
        let _ = tokio::time::timeout(time, self.lock.ended()).await;
    }

    async fn run(&self, occurrence: Occurrence) -> TaskResult {
        (self.job)(Run { occurrence, lock: self.lock.clone() }).await
    }
}
