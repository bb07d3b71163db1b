//! Job control for a job in a process group of its own, which can use the terminal only in the foreground.

use std::fs::File;
use std::io::{IsTerminal as _, stdin, stdout};
use std::os::fd::{AsFd as _, OwnedFd};
use std::thread;
use std::time::Duration;

use nix::sys::signal::{self, SigSet, SigmaskHow, Signal};
use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};
use rustix::fs::{FileType, fstat};

/// An orphaned process group cannot be stopped. Its job then retries the terminal this often.
const RETRIES_EVERY: Duration = Duration::from_millis(100);

/// The controlling terminal. Dropping this returns it to the caller's process group.
pub(super) struct Terminal {
    device: OwnedFd,
    job: Pid,
}

impl Terminal {
    /// Returns `None` without a terminal. In a pipeline, the job gets the terminal only once it uses it,
    /// because another command such as a pager may need it.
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

    /// Handles a stop of the job. Unless the job only needs the terminal, the caller's process group stops
    /// too, and this returns after `fg` or `bg`.
    pub(super) fn on_stop(&self, signal: i32) {
        match Signal::try_from(signal) {
            Ok(Signal::SIGTSTP) if self.is_foreground(self.job) => self.stop_caller(Signal::SIGTSTP),
            Ok(Signal::SIGTTIN | Signal::SIGTTOU)
                if self.is_foreground(getpgrp()) || self.is_foreground(self.job) => {}
            Ok(signal @ (Signal::SIGTTIN | Signal::SIGTTOU)) => {
                self.stop_caller(signal);
                thread::sleep(RETRIES_EVERY);
            }
            Ok(_) | Err(_) => return,
        }
        self.resume_job();
    }

    fn is_foreground(&self, group: Pid) -> bool {
        tcgetpgrp(&self.device) == Ok(group)
    }

    /// Continues the job, in the foreground if the caller is there.
    fn resume_job(&self) {
        if self.is_foreground(getpgrp()) {
            let _ = tcsetpgrp(&self.device, self.job);
        }
        let _ = signal::killpg(self.job, Signal::SIGCONT);
    }

    fn stop_caller(&self, signal: Signal) {
        self.take_back();
        let _ = signal::kill(Pid::from_raw(0), signal);
    }

    fn take_back(&self) {
        // A background process would be stopped for `tcsetpgrp`.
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
        self.take_back();
    }
}
