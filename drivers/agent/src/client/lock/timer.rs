//! Deadlines on a clock that keeps running during system suspend. All processes of `bruit lock` share it.

use std::io;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
#[cfg(target_os = "linux")]
use rustix::time::{self, ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};

#[cfg(target_os = "linux")]
pub(super) fn now() -> Duration {
    Duration::try_from(time::clock_gettime(ClockId::Boottime)).expect("the time since boot is positive")
}

/// Returns the current time. Avoids `CLOCK_MONOTONIC`, which steps with the wall clock on Apple systems.
#[cfg(target_vendor = "apple")]
pub(super) fn now() -> Duration {
    let clock = nix::time::ClockId::from_raw(nix::libc::CLOCK_MONOTONIC_RAW);
    clock.now().expect("all Apple systems have this clock").into()
}

#[cfg(not(any(target_os = "linux", target_vendor = "apple")))]
pub(super) fn now() -> Duration {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    Duration::try_from(now).expect("the time since boot is positive")
}

/// Waits for descriptors, or for a deadline.
pub(super) struct Timer(#[cfg(target_os = "linux")] std::os::fd::OwnedFd);

#[cfg(target_os = "linux")]
impl Timer {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self(time::timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC)?))
    }

    /// Returns when a source is readable or closed, at `deadline`, or after a signal.
    pub(super) fn wait<const N: usize>(
        &self,
        sources: [Option<BorrowedFd<'_>>; N],
        deadline: Option<Duration>,
    ) {
        use std::os::fd::AsFd as _;

        // Use a timerfd, because the timeout of `poll` does not advance while the system is suspended. A time
        // of zero disarms the timerfd.
        let zero = Timespec { tv_sec: 0, tv_nsec: 0 };
        let it_value = deadline.and_then(|deadline| deadline.try_into().ok()).unwrap_or(zero);
        let setting = Itimerspec { it_interval: zero, it_value };
        time::timerfd_settime(&self.0, TimerfdTimerFlags::ABSTIME, &setting).expect("the time is valid");

        wait(sources.into_iter().flatten().chain([self.0.as_fd()]), PollTimeout::NONE);
    }
}

#[cfg(not(target_os = "linux"))]
impl Timer {
    pub(super) const fn new() -> io::Result<Self> {
        Ok(Self())
    }

    /// Waits until a source is readable or closed. May return earlier, so that the caller can check
    /// `deadline` soon after a system suspend.
    pub(super) fn wait<const N: usize>(
        &self,
        sources: [Option<BorrowedFd<'_>>; N],
        deadline: Option<Duration>,
    ) {
        wait(sources.into_iter().flatten(), deadline.map(|_| 50_u8).into());
    }
}

/// Returns whether a source is readable or closed within `timeout`.
pub(super) fn wait<'a>(sources: impl IntoIterator<Item = BorrowedFd<'a>>, timeout: PollTimeout) -> bool {
    let mut sources: Vec<_> = sources.into_iter().map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
    poll(&mut sources, timeout).is_ok_and(|ready| ready > 0)
}
