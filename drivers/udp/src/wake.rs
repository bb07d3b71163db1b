//! Wakes the loop's thread, and lets callers on other threads wait for the node.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, MutexGuard, PoisonError};
use std::task::Wake;
use std::time::{Duration, Instant};

use bruit_driver::Driver;
use bruit_driver::udp::{Shared, WakeUp};
use mio::Waker;

/// Interrupts the loop's poller. A poller has only one waker, which the handles and a custom socket share.
#[derive(Debug)]
pub(crate) struct PollWaker(pub(crate) Waker);

impl Wake for PollWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // It fails only when the loop has ended, and then there is nothing to wake.
        let _ = self.0.wake();
    }
}

/// Wakes the loop by its poller, and callers by a condition variable.
#[derive(Debug)]
pub(crate) struct ThreadWakeUp {
    waker: Arc<PollWaker>,
    changed: Condvar,
    /// The callers that wait, counted with the mutex held. To wake nobody would cost a system call.
    callers: AtomicUsize,
}

impl ThreadWakeUp {
    pub(crate) const fn new(waker: Arc<PollWaker>) -> Self {
        Self { waker, changed: Condvar::new(), callers: AtomicUsize::new(0) }
    }
}

impl WakeUp for ThreadWakeUp {
    fn wake_loop(&self) {
        self.waker.wake_by_ref();
    }

    fn wake_callers(&self, _: &Driver) {
        if self.callers.load(Ordering::Relaxed) > 0 {
            self.changed.notify_all();
        }
    }
}

/// Waits until `done` is true, the node has stopped, or the time is over. Returns the driver, locked.
pub(crate) fn wait(
    shared: &Shared<ThreadWakeUp>,
    timeout: Duration,
    done: impl Fn(&Driver) -> bool,
) -> MutexGuard<'_, Driver> {
    let started = Instant::now();
    let mut driver = shared.lock();
    while !done(&driver) && !driver.is_stopped() {
        let Some(left) = timeout.checked_sub(started.elapsed()) else { break };
        let ThreadWakeUp { changed, callers, .. } = shared.wake_up();
        callers.fetch_add(1, Ordering::Relaxed);
        driver = changed.wait_timeout(driver, left).unwrap_or_else(PoisonError::into_inner).0;
        callers.fetch_sub(1, Ordering::Relaxed);
    }
    driver
}
