//! The end of a node. It first *stops*, which ends its tokens and rejects commands. It *ends* after its last
//! disk write, and only then do iterators end, because the application may exit as soon as they do.

use std::sync::atomic::Ordering;
use std::thread;

use bruit_core::{Command, Rejected};

use super::{Shared, WakeUp, lock};
use crate::driver::{Driver, LastWrites};
use crate::store::STALL_MAX;
use crate::trouble::Trouble;

impl<W: WakeUp> Shared<W> {
    /// Starts a plain or a permanent leave. The node stops when it has left.
    ///
    /// # Errors
    /// The node refuses the command, or has stopped.
    pub fn leave(&self, command: Command) -> Result<(), Rejected> {
        self.command_then(command, |driver, _| driver.stop_after_leave()).map(drop)
    }

    /// Lets a leave continue without the stop, because its caller no longer waits.
    pub fn detach_leave(&self) {
        self.lock().keep_running_after_leave();
    }

    /// Asks the loop to end, and wakes it.
    pub fn ask_to_stop(&self) {
        // The process may exit before the loop runs again.
        self.change(Driver::flush_unlocks);
        self.end_loop();
    }

    pub(super) fn end_loop(&self) {
        self.stop.store(true, Ordering::Release);
        self.wake_up.wake_loop();
    }

    /// True once the loop was asked to end.
    pub fn is_asked_to_stop(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    /// Stops the node without waiting for anything.
    pub fn halt(&self) {
        if thread::panicking() {
            // The tracer may be the cause, and a second panic would abort the process.
            self.tracing.store(false, Ordering::Relaxed);
        }
        self.change(|driver, out| {
            driver.flush_unlocks(out);
            driver.halt();
        });
    }

    /// Stops the node and its threads, and closes its socket. Dropping the returned value waits for the disk;
    /// the mutex is free by then.
    pub fn stop_node(&self) -> LastWrites {
        self.halt();
        drop(lock(&self.sources).take());
        drop(lock(&self.key_watch).take());
        drop(lock(&self.sending).take());
        self.new_port.end();
        self.lock().stop()
    }

    /// Stops the node, waits for the disk, and ends all subscriptions.
    pub(in crate::udp) fn shut_down(&self) {
        if !self.stop_node().wait() {
            self.report_trouble(Trouble::DiskHung { waited: STALL_MAX });
        }

        tracing::info!(target: "bruit::driver", addr = %self.local_addr(), "the node has stopped");
        self.change(|driver, _| driver.end());
    }
}
