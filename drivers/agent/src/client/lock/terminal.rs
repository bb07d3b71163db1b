//! Job control for a job in a process group of its own, which can use the terminal only in the foreground.

use std::fs::File;
use std::io::{IsTerminal as _, stdin, stdout};
use std::os::fd::{AsFd as _, OwnedFd};
use std::thread;
use std::time::Duration;

use nix::sys::signal::{self, SigSet, SigmaskHow, Signal};
use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};
use rustix::fs::{FileType, fstat};

/// The delay before resuming a job that was suspended for accessing the terminal. It prevents a busy loop if
/// the caller's process group is orphaned, and so cannot be suspended along with the job.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The controlling terminal. Dropping this value moves the caller's process group back to the foreground.
pub(super) struct Terminal {
    device: OwnedFd,
    job: Pid,
}

impl Terminal {
    /// Opens the controlling terminal, if there is one. In a pipeline, another command such as a pager may
    /// need the terminal, so the job stays in the background until it accesses the terminal.
    pub(super) fn open(job: i32) -> Option<Self> {
        let device =
            File::open("/dev/tty").map(OwnedFd::from).or_else(|_| stdin().as_fd().try_clone_to_owned());
        let terminal = Self { device: device.ok().filter(OwnedFd::is_terminal)?, job: Pid::from_raw(job) };

        let is_piped =
            fstat(stdout()).is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::Fifo);
        if stdin().is_terminal() && !is_piped {
            terminal.resume_job();
        }
        Some(terminal)
    }

    /// Handles the suspension of the job. If the job only needs the terminal, this method moves the job to
    /// the foreground. Otherwise it suspends the caller's process group too, and returns after `fg` or `bg`.
    pub(super) fn on_stop(&self, signal: i32) {
        match Signal::try_from(signal) {
            Ok(Signal::SIGTSTP) if self.is_foreground(self.job) => self.stop_caller(Signal::SIGTSTP),
            Ok(Signal::SIGTTIN | Signal::SIGTTOU)
                if self.is_foreground(getpgrp()) || self.is_foreground(self.job) => {}
            Ok(signal @ (Signal::SIGTTIN | Signal::SIGTTOU)) => {
                self.stop_caller(signal);
                thread::sleep(RETRY_INTERVAL);
            }
            Ok(_) | Err(_) => return,
        }
        self.resume_job();
    }

    fn is_foreground(&self, group: Pid) -> bool {
        tcgetpgrp(&self.device) == Ok(group)
    }

    /// Resumes the job, and moves it to the foreground if the caller's group is in the foreground.
    fn resume_job(&self) {
        if self.is_foreground(getpgrp()) {
            let _ = tcsetpgrp(&self.device, self.job);
        }
        let _ = signal::killpg(self.job, Signal::SIGCONT);
    }

    fn stop_caller(&self, signal: Signal) {
        self.restore_foreground();
        let _ = signal::kill(Pid::from_raw(0), signal);
    }

    fn restore_foreground(&self) {
        // SIGTTOU is blocked, because it would suspend a background process that calls `tcsetpgrp`.
        if self.is_foreground(self.job)
            && let Ok(mask) = SigSet::from(Signal::SIGTTOU).thread_swap_mask(SigmaskHow::SIG_BLOCK)
        {
            let _ = tcsetpgrp(&self.device, getpgrp());
            let _ = mask.thread_set_mask();
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.restore_foreground();
    }
}
