//! Detects corrections of the host's wall clock, and passes them to the node (rule D9).

use std::time::Duration;

use bruit_core::{Command, Event, Outbox, Time};

use super::Driver;
use crate::base::trouble::Trouble;

/// The node's wall clock is corrected only if it differs from the host's by more than this. Otherwise,
/// corrections for slewing and jitter would fill the journal.
const TOLERANCE: Duration = Duration::from_millis(100);
/// The smallest jump of the wall clock that causes a warning.
const JUMP_WARNING_THRESHOLD: Duration = Duration::from_secs(10);
/// The minimum interval between periodic readings of the wall clock. It is also read for every KV write.
const CLOCK_READ_INTERVAL: Duration = Duration::from_secs(1);

/// Detects adjustments of the host's wall clock by tracking its offset: the wall clock minus the monotonic
/// clock, in nanoseconds. The offset is constant unless the wall clock is adjusted.
#[derive(Debug, Default)]
pub(super) struct WallClockWatch {
    /// The node's wall clock minus the monotonic clock. The node's wall clock starts at its epoch, which may
    /// be ahead of the host's wall clock because it must exceed the previous boot's epoch.
    node_offset: i128,
    /// The host's wall clock minus its monotonic clock, at the latest reading.
    host_offset: i128,
    read_at: Time,
}

impl WallClockWatch {
    pub(super) fn new(epoch: u64, reading: u64, now: Time) -> Self {
        Self { node_offset: offset(epoch, now), host_offset: offset(reading, now), read_at: now }
    }
}

impl Driver {
    /// Returns the host's wall clock, as the time since 1970.
    pub(crate) fn read_wall_clock(&self) -> Duration {
        Duration::from_nanos(self.environment.calendar_nanos())
    }

    /// Corrects the node's wall clock before an event, if the host's wall clock has been set.
    pub(super) fn correct_wall_clock(&mut self, event: &Event<'_>, out: &mut Outbox) {
        let is_write = matches!(event, Event::Command(Command::Kv(_) | Command::KvIfChanged(_)));
        let is_due =
            matches!(event, Event::Tick) && self.node.now() >= self.wall_clock.read_at + CLOCK_READ_INTERVAL;
        if !is_write && !is_due {
            return;
        }

        // Discard the reading if the process paused between reading the two clocks, because the pause would
        // look like a jump of the wall clock.
        let now = self.clock.now();
        let nanos = self.environment.calendar_nanos();
        if self.clock.now().since(now) > TOLERANCE / 2 {
            return;
        }
        self.wall_clock.read_at = now;

        let offset = offset(nanos, now);
        let previous = std::mem::replace(&mut self.wall_clock.host_offset, offset);
        let by = distance(offset, previous);
        if by >= JUMP_WARNING_THRESHOLD {
            self.report_trouble(Trouble::WallClockStep { by, is_forward: offset > previous });
        }

        if distance(offset, self.wall_clock.node_offset) > TOLERANCE {
            self.wall_clock.node_offset = offset;
            self.step(Event::Command(Command::SetWallClock { nanos }), out);
        }
    }
}

fn offset(reading: u64, now: Time) -> i128 {
    i128::from(reading) - i128::from(now.as_nanos())
}

fn distance(a: i128, b: i128) -> Duration {
    Duration::from_nanos(u64::try_from(a.abs_diff(b)).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::net::{IpAddr, SocketAddr};
    use std::sync::{Arc, Mutex};
    use std::time::{SystemTime, UNIX_EPOCH};

    use bruit_core::{Answer, Config, Write};

    use super::super::{Settings, Started};
    use super::*;
    use crate::platform::runtime::{Runtime, Socket, Waiting};
    use crate::subscriptions::notices::DriverNotice;

    const YEAR: Duration = Duration::from_secs(365 * 24 * 3_600);

    /// A host on which no time passes, and whose wall clock the test sets.
    #[derive(Debug)]
    struct Host(Mutex<Duration>);

    impl Runtime for Host {
        fn clock(&self) -> fn() -> Duration {
            || Duration::ZERO
        }

        fn calendar(&self) -> SystemTime {
            UNIX_EPOCH + *self.0.lock().expect("no panic")
        }

        fn random(&self) -> io::Result<[u8; 32]> {
            Ok([7; 32])
        }

        fn look_up(&self, _: &str) -> io::Result<Vec<IpAddr>> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn bind(&self, _: SocketAddr) -> Waiting<'_, Arc<dyn Socket>> {
            Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
        }
    }

    #[test]
    fn a_kv_write_uses_the_new_time_after_the_wall_clock_jumps() {
        let host = Arc::new(Host(Mutex::new(YEAR * 51)));
        let addr = "127.0.0.1:7000".parse().expect("an address");
        let started = Settings::new("one", addr, Config::local("test")).start(Some(host.clone()));
        let Started { mut driver, mut notices, .. } = started.expect("the node starts");

        let second = Duration::from_secs(1);
        for time in [YEAR * 50, YEAR * 50 + second, YEAR * 51 + second] {
            *host.0.lock().expect("no panic") = time;
            let write = Event::Command(Command::Kv(vec![Write::put("k", "v")]));
            let Some(Ok(Answer::Kv { version, .. })) = driver.step(write, &mut Outbox::new()) else {
                panic!("the write was rejected");
            };
            assert_eq!(Duration::from_nanos(version.epoch).as_secs(), time.as_secs());
        }

        drop(driver.stop());
        let warnings: Vec<_> =
            std::iter::from_fn(|| notices.recv()).filter(|notice| notice.node().is_none()).collect();
        let step = |is_forward| DriverNotice::Trouble(Trouble::WallClockStep { by: YEAR, is_forward });
        assert_eq!(warnings, [step(false), step(true)]);
    }
}
