//! The witness: a process in the caller's group that only receives signals.
//!
//! A process cannot tell whether a signal was sent to it alone or to its group. A signal that the witness has
//! received too went to the group, and so has already reached the job.

use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::time::Duration;

use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use rustix::process::{self, Pid, kill_process};

use super::internal::{self, InheritedFds, WITNESS};
use super::timer;

/// How long the witness process waits for its own copy of a signal. The copy can be late, because a service
/// manager signals processes one at a time.
const SIGNAL_TIMEOUT_MS: u8 = 50;
/// The timeout for the witness process's response. After a timeout, `bruit lock` forwards the signal to the
/// job.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A handle to the witness, a process that detects whether a signal was sent to the whole process group.
/// Dropping the handle kills the process.
pub(super) struct Witness {
    child: Child,
    socket: UnixStream,
}

impl Witness {
    /// Starts the witness process. It inherits a signal mask that blocks the signals in `FORWARDED_SIGNALS`.
    pub(super) fn start() -> io::Result<Self> {
        let (socket, child_socket) = UnixStream::pair()?;
        socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        let child = internal::command(WITNESS).stdin(OwnedFd::from(child_socket)).spawn()?;
        Ok(Self { child, socket })
    }

    /// Resumes the witness, and asks whether it has received this signal too.
    pub(super) fn confirm_signal(&mut self, signal: u8) -> bool {
        // Resume the witness. It is still suspended if the process group was suspended and only `bruit lock`
        // was resumed.
        let _ = kill_process(Pid::from_child(&self.child), process::Signal::CONT);
        let mut response = [0];
        self.socket.write_all(&[signal]).and_then(|()| self.socket.read_exact(&mut response)).is_ok()
            && response == [signal]
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// Responds to each signal number with the same number if that signal is pending, and with 0 otherwise.
pub(super) fn run(mut wrapper: UnixStream, inherited: InheritedFds) -> io::Result<()> {
    inherited.close_with_stderr();
    let mut request = [0];
    while wrapper.read_exact(&mut request).is_ok() {
        let signal = SigSet::from(Signal::try_from(i32::from(request[0]))?);
        let pending = SignalFd::with_flags(&signal, SfdFlags::SFD_NONBLOCK)?;
        timer::wait([pending.as_fd()], SIGNAL_TIMEOUT_MS.into());
        wrapper.write_all(&pending.read_signal()?.map_or([0], |_| request))?;
    }
    Ok(())
}
