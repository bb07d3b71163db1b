//! Node shutdown, in two stages. The node first *stops*: its tokens become invalid and it rejects commands.
//! It *ends* after its last disk write. Iterators finish only then, because the application may exit as soon
//! as they do.

use std::sync::atomic::Ordering;
use std::thread;

use bruit_core::{Command, Rejected};

use super::{Shared, WakeUp, lock};
use crate::base::trouble::Trouble;
use crate::disk::writer::STALL_MAX;
use crate::driver::{Driver, LastWrites};

impl<W: WakeUp> Shared<W> {
    /// Starts a plain or a permanent leave. The node stops when it has left.
    ///
    /// # Errors
    /// The node rejects the command, or has stopped.
    pub(crate) fn leave(&self, command: Command) -> Result<(), Rejected> {
        self.command_then(command, |driver, _| driver.stop_after_leave()).map(drop)
    }

    /// Keeps the node running after the current leave, because the caller no longer waits for it.
    pub(crate) fn detach_leave(&self) {
        self.lock().keep_running_after_leave();
    }

    /// Signals the event loop to exit.
    pub(crate) fn ask_to_stop(&self) {
        // Send the pending lock releases now, because the process may exit before the loop runs again.
        self.change(Driver::flush_unlocks);
        self.end_loop();
    }

    pub(super) fn end_loop(&self) {
        self.stop.store(true, Ordering::Release);
        self.wake_up.wake_loop();
    }

    /// Returns whether the event loop has been signalled to exit.
    pub(crate) fn is_asked_to_stop(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    /// Stops the node without waiting for anything.
    pub(crate) fn halt(&self) {
        if thread::panicking() {
            // Disable the tracer. It may have caused this panic, and a second panic would abort the process.
            self.tracing.store(false, Ordering::Relaxed);
        }
        self.change(|driver, out| {
            driver.flush_unlocks(out);
            driver.persist_and_halt(out);
        });
    }

    /// Stops the node and its threads, and closes its socket. Dropping the returned value waits for the disk;
    /// the mutex is free by then.
    pub(crate) fn stop_node(&self) -> LastWrites {
        self.halt();
        drop(lock(&self.sources).take());
        drop(lock(&self.key_watch).take());
        if let Some(connections) = self.connections() {
            connections.close();
        }
        drop(lock(&self.send_socket).take());
        self.new_port.end();
        self.lock().stop()
    }

    /// Stops the node, waits for the disk, and ends all subscriptions.
    pub(crate) fn shut_down(&self) {
        if !self.stop_node().wait() {
            self.report_trouble(Trouble::DiskHung { waited: STALL_MAX });
        }

        tracing::info!(target: "bruit::driver", addr = %self.local_addr(), "the node has stopped");
        self.change(|driver, _| driver.end());
    }
}
