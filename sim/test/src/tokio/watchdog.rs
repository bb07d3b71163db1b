//! Detects a step that never ends. A thread cannot be interrupted, so the test runs on other threads, and its
//! own thread watches them.

use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::panic::resume_unwind;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, Mutex, Weak};
use std::thread;

use bruit_core::Time;

use super::machine::lock;
use crate::base::Index;

/// The watchdog's polling interval. It counts intervals instead of reading a clock, so that suspending the
/// test process does not cause a timeout.
const INTERVAL: Duration = Duration::from_millis(100);

/// A call into a service's code that has not returned yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) seed: u64,
    pub(super) node: Index,
    pub(super) at: Time,
    /// The real time since the watchdog first saw this call.
    pub(super) age: Duration,
}

/// The call into a service's code that one run is currently executing, if any.
pub(super) type CurrentStep = Mutex<Option<Step>>;

#[derive(Debug, Default)]
pub(super) struct Watchdog {
    runs: Mutex<Vec<Weak<CurrentStep>>>,
    has_fired: AtomicBool,
}

impl Watchdog {
    /// Registers a run. If the watchdog has already fired, ends the calling thread instead, because the run's
    /// result is not needed.
    pub(super) fn add_run(&self) -> Arc<CurrentStep> {
        if self.has_fired.load(Ordering::Relaxed) {
            resume_unwind(Box::new("the test has already failed"));
        }

        let step = Arc::default();
        lock(&self.runs).push(Arc::downgrade(&step));
        step
    }

    /// Runs `test` and returns its result. If a call into a service's code takes longer than `limit`, returns
    /// that call instead, and leaks the stuck thread.
    pub(super) fn watch<R: Send + 'static>(
        &self,
        limit: Duration,
        test: impl FnOnce() -> R + Send + 'static,
    ) -> Result<R, Step> {
        // Give the new thread the same name, because failure reports use the thread name as the test name.
        let name = thread::current().name().unwrap_or_default().to_owned();
        let (running, ended) = channel::<()>();
        let worker = thread::Builder::new().name(name).spawn(move || {
            let _running = running;
            test()
        });
        let worker = worker.expect("the test needs a thread");

        while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
            if let Some(step) = self.age_steps(limit) {
                self.has_fired.store(true, Ordering::Relaxed);
                return Err(step);
            }
        }
        Ok(worker.join().unwrap_or_else(|panic| resume_unwind(panic)))
    }

    /// Adds `INTERVAL` to the age of each unfinished call into a service. Returns a call that is older than
    /// `limit`, if any.
    fn age_steps(&self, limit: Duration) -> Option<Step> {
        let mut runs = lock(&self.runs);
        runs.retain(|run| run.strong_count() > 0);

        for run in runs.iter().filter_map(Weak::upgrade) {
            if let Some(step) = &mut *lock(&run) {
                if step.age >= limit {
                    return Some(*step);
                }
                step.age += INTERVAL;
            }
        }
        None
    }
}
