//! The signal handlers of `bruit lock`.

use std::io::{self, Read as _};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};

use crate::base::process::is_ignored;

/// The signals that `bruit lock` forwards to the job.
pub(super) const FORWARDED_SIGNALS: [i32; 6] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2];

/// Filters out the signals that this process inherited as ignored, because they must not get a handler.
pub(super) fn not_ignored(signals: impl IntoIterator<Item = i32>) -> impl Iterator<Item = i32> {
    signals.into_iter().filter(|signal| !is_ignored(*signal))
}

/// Whether this process is PID 1, for which the kernel discards all signals that have no handler.
pub(super) fn is_init() -> bool {
    std::process::id() == 1
}

/// A guard that makes PID 1 exit with 128 + the signal number when a signal in `FORWARDED_SIGNALS` arrives. This
/// emulates the default action, which the kernel skips for PID 1.
pub(super) struct Pid1SignalGuard(Arc<AtomicBool>);

impl Pid1SignalGuard {
    pub(super) fn install() -> io::Result<Self> {
        let is_active = Arc::new(AtomicBool::new(true));
        if is_init() {
            for signal in not_ignored(FORWARDED_SIGNALS) {
                signal_hook::flag::register_conditional_shutdown(
                    signal,
                    128 + signal,
                    Arc::clone(&is_active),
                )?;
            }
        }
        Ok(Self(is_active))
    }
}

impl Drop for Pid1SignalGuard {
    fn drop(&mut self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

/// A self-pipe that becomes readable when a registered signal arrives.
pub(super) struct SignalPipe(UnixStream);

impl SignalPipe {
    pub(super) fn new(signals: impl IntoIterator<Item = i32>) -> io::Result<Self> {
        let (reader, writer) = UnixStream::pair()?;
        reader.set_nonblocking(true)?;
        for signal in signals {
            signal_hook::low_level::pipe::register(signal, writer.try_clone()?)?;
        }
        // The writer is leaked, so that the reader does not see end of file if `signals` is empty.
        std::mem::forget(writer);
        Ok(Self(reader))
    }

    /// Returns whether a signal has arrived since the last call.
    pub(super) fn take(&self) -> bool {
        (&self.0).read(&mut [0; 64]).is_ok()
    }
}

impl AsFd for SignalPipe {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
