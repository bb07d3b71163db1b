//! A holder with one defect, around the drivers' own loop.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, UNIX_EPOCH};

use bruit::internal::schedule::{Holder, Occurrence, RequestFailure, run_next};
use bruit::tokio::errors::Rejected;
use bruit::tokio::{Bruit, Registers, Singleton, SingletonTask, TaskResult};
use serde_json::Value;

use super::jobs::{Attempt, Job, seconds};

const YEAR: Duration = Duration::from_secs(365 * 86_400);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Defect {
    /// The clock of the second host is a year behind. The schedule must tolerate this.
    SlowClock,
    NoFence,
    /// The job starts without a stored claim.
    NoClaim,
    /// A new holder computes the next due time from its clock.
    NoStoredNext,
}

pub(super) fn spawn(bruit: &Bruit, job: Job, defect: Defect) -> Result<SingletonTask, Rejected> {
    let unfenced = bruit.registers();
    bruit.spawn_singleton(job.schedule.name().to_owned(), move |lock| {
        let registers = if defect == Defect::NoFence { unfenced.clone() } else { lock.registers() };
        let holder = DefectiveHolder { lock, registers, job: job.clone(), defect, has_read: false.into() };
        async move {
            while holder.is_held() {
                run_next(&holder.job.schedule, &holder).await?;
            }
            Ok(())
        }
    })
}

struct DefectiveHolder {
    lock: Singleton,
    registers: Registers,
    job: Job,
    defect: Defect,
    /// Whether this turn has read a record.
    has_read: AtomicBool,
}

impl Holder for DefectiveHolder {
    fn member(&self) -> String {
        self.job.host.name()
    }

    fn wall_clock(&self) -> Duration {
        // A clock that is wrong when it creates the record cannot be detected from the record.
        let is_slow =
            self.defect == Defect::SlowClock && self.member() == "n2" && self.has_read.load(Relaxed);
        let time = self.job.host.wall_clock().duration_since(UNIX_EPOCH).unwrap();
        if is_slow { time - YEAR } else { time }
    }

    fn is_held(&self) -> bool {
        self.lock.token().is_some()
    }

    fn log(&self, _: &str, _: &str) {}

    async fn sleep(&self, time: Duration) {
        let _ = tokio::time::timeout(time, self.lock.ended()).await;
    }

    async fn read(&self, key: &str) -> Result<Option<Vec<u8>>, RequestFailure> {
        let Some(mut register) = self.registers.get(key).await? else { return Ok(None) };

        if !self.has_read.swap(true, Relaxed) && self.defect == Defect::NoStoredNext {
            let mut record: Value = serde_json::from_slice(&register.value).unwrap();
            record["next"] = seconds(self.job.schedule.next_after(self.job.host.wall_clock())).into();
            register.value = record.to_string().into_bytes();
            self.write(key, &register.value).await?;
        }
        Ok(Some(register.value))
    }

    async fn write(&self, key: &str, value: &[u8]) -> Result<(), RequestFailure> {
        let is_claim = serde_json::from_slice::<Value>(value).unwrap()["state"] == "running";
        if !(is_claim && self.defect == Defect::NoClaim) {
            self.registers.put(key, value).await?;
        }
        Ok(())
    }

    async fn run(&self, occurrence: Occurrence) -> TaskResult {
        let attempt = Attempt { due: occurrence.due, number: occurrence.attempt, since: occurrence.since };
        self.job.clone().run(attempt, || self.lock.token()).await
    }
}
