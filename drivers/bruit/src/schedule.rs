//! Jobs that run on time, on one member. A schedule is a singleton, one fenced register and one pure function.
//!
//! `rule` computes the due times, `record` is the register's format, and `step` is the function. `turn` runs
//! it for the holder of the lock, in both drivers and in the agent. `job` watches a running job.

#[cfg(feature = "cron")]
mod cron;
mod holder;
mod job;
mod record;
mod rule;
mod step;
#[cfg(test)]
mod tests;
mod turn;

pub use holder::{Holder, Occurrence, RequestFailure};
pub use record::{KEY_PREFIX, PendingRequest, REQUEST_PREFIX, RunRequest, RunState, ScheduleStatus};
pub use rule::{Schedule, ScheduleError};
pub use turn::{run_next, run_next_blocking};
