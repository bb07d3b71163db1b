//! Wakes the loop's thread, and lets callers on other threads wait for the node.

use std::io;
use std::sync::{Arc, Condvar, MutexGuard, PoisonError};
use std::task::Wake;
use std::time::{Duration, Instant};

use mio::Waker;

use crate::base::waiters::Topic;
use crate::driver::{Driver, FLUSH_WAIT, FlushTarget};
use crate::handle::shared::{Shared, WakeUp};

/// Interrupts the loop's poller. A poller has only one waker, which the handles and a custom socket share.
#[derive(Debug)]
pub(crate) struct PollWaker(pub(crate) Waker);

impl Wake for PollWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // Waking fails only after the loop has exited.
        let _ = self.0.wake();
    }
}

/// Wakes the loop through its poller.
#[derive(Debug)]
pub(crate) struct ThreadWakeUp {
    waker: Arc<PollWaker>,
}

impl ThreadWakeUp {
    pub(crate) const fn new(waker: Arc<PollWaker>) -> Self {
        Self { waker }
    }
}

impl WakeUp for ThreadWakeUp {
    fn wake_loop(&self) {
        self.waker.wake_by_ref();
    }
}

/// Wakes one blocked thread. The condition variable is paired with the driver's mutex.
#[derive(Debug, Default)]
pub(crate) struct CondvarWaker(Condvar);

impl CondvarWaker {
    /// Unlocks the driver until this waker is woken, or the timeout elapses.
    pub(crate) fn wait<'a>(
        &self,
        driver: MutexGuard<'a, Driver>,
        timeout: Duration,
    ) -> MutexGuard<'a, Driver> {
        self.0.wait_timeout(driver, timeout).unwrap_or_else(PoisonError::into_inner).0
    }
}

impl Wake for CondvarWaker {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Waits until `done` returns true, the node has ended, or the timeout elapses. Returns the locked driver.
pub(crate) fn wait(
    shared: &Shared<ThreadWakeUp>,
    topic: Topic,
    timeout: Duration,
    done: impl Fn(&Driver) -> bool,
) -> MutexGuard<'_, Driver> {
    let started = Instant::now();
    let waiter = shared.waiter(topic);
    let waker = Arc::new(CondvarWaker::default());

    let mut driver = shared.lock();
    while !done(&driver) && !driver.has_ended() {
        let Some(remaining) = timeout.checked_sub(started.elapsed()) else { break };
        waiter.register(&Arc::clone(&waker).into());
        driver = waker.wait(driver, remaining);
    }
    driver
}

/// Stores the changes of the KV store or the local map, and waits for the disk.
pub(super) fn flush(shared: &Shared<ThreadWakeUp>, target: FlushTarget) -> io::Result<()> {
    let flush = shared.start_flush(target)?;
    wait(shared, Topic::DataStored, FLUSH_WAIT, |driver| driver.has_flush_ended(flush)).flush_result(flush)
}
