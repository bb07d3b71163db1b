//! The end of a task that the library runs for a shard or a singleton.

use std::any::Any;
use std::error::Error;

use crate::base::text::{harmless, panic_message};
use crate::error::with_sources;
use crate::handle::shared::{Shared, WakeUp};

/// The result of the task of a shard or a singleton. `?` converts any error into it.
pub type TaskResult = Result<(), Box<dyn Error + Send + Sync>>;

/// How a task has ended.
#[derive(Debug)]
#[non_exhaustive]
pub(crate) enum TaskEnd {
    /// The task has returned.
    Returned(TaskResult),
    /// The task has panicked, with this payload.
    Panicked(Box<dyn Any + Send>),
    /// The library has cancelled the task.
    Cancelled,
}

impl TaskEnd {
    /// Logs and counts the end of the task of `subject`, and returns whether the task has failed.
    /// `is_owned` is false if the task was supposed to end.
    pub(crate) fn report<W: WakeUp>(self, shared: &Shared<W>, subject: &str, is_owned: bool) -> bool {
        let (event, text) = match &self {
            Self::Returned(Ok(())) if !is_owned => return false,
            Self::Returned(Ok(())) => {
                ("task-failed", "returned although it was not asked to finish".to_owned())
            }
            Self::Returned(Err(error)) => ("task-failed", format!("failed: {}", with_sources(&**error))),
            Self::Panicked(payload) => ("task-failed", format!("panicked: {}", panic_message(&**payload))),
            Self::Cancelled => (
                "task-cancelled",
                "is cancelled: it lost its ownership, or did not finish in time".to_owned(),
            ),
        };

        let has_failed = !matches!(self, Self::Cancelled);
        let mut driver = shared.lock();
        if driver.is_stopped() && !matches!(self, Self::Panicked(_)) {
            return false;
        }
        let text = format!("the task of {subject} {}", harmless(&text));
        if has_failed {
            let now = driver.clock().now();
            driver.monitoring.counters.task_failures += 1;
            driver.monitoring.warnings.record_task_failure(&text, now);
        }
        let node = driver.monitoring.name.clone();
        drop(driver);

        tracing::warn!(target: "bruit::tasks", node, event, "{event}: {text}");
        has_failed
    }
}
