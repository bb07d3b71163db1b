//! The body of the fuzz target `path`. It is in this crate because [`Path`] is private.

use alloc::collections::VecDeque;
use core::time::Duration;

use super::{Path, WINDOW_INITIAL};
use crate::base::time::Time;

const STEPS_MAX: usize = 2_000;
/// The sizes of a tiny, a short and a long datagram.
const SIZES: [usize; 3] = [100, 1_100, 1_400];

/// On a working link with this round trip, any path must deliver this many bytes in this time.
const ROUND_TRIP: Duration = Duration::from_millis(10);
const RECOVERY_BYTES: u64 = 8 * WINDOW_INITIAL;
const RECOVERY_TIME: Duration = Duration::from_secs(60);

/// Drives one congestion window with arbitrary sends, echoes and times. Each step takes three bytes: the
/// operation and two arguments.
///
/// # Panics
/// Panics if an invariant is violated, or if the path does not reopen once its link works.
pub fn fuzz_path(bytes: &[u8]) {
    let mut sender = Sender::default();
    for step in bytes.as_chunks::<3>().0.iter().take(STEPS_MAX) {
        sender.step(step[0], step[1], step[2]);
        sender.path.check();
    }
    sender.assert_reopens();
}

/// Uses a path as a send queue does.
#[derive(Debug, Default)]
struct Sender {
    path: Path,
    now: Time,
    last_tag: u32,
    /// The markers in the network, with their send times.
    markers: VecDeque<(u32, Time)>,
}

impl Sender {
    fn step(&mut self, operation: u8, first: u8, second: u8) {
        let paths = usize::from(second % 64) + 1;
        let millis = |count: u8| Duration::from_millis(count.into());

        match operation % 16 {
            0..4 => {
                for _ in 0..=first % 32 {
                    self.send(SIZES[usize::from(second) % SIZES.len()]);
                }
            }
            // Loses the oldest markers, and echoes the next one.
            4..10 => {
                self.markers.drain(..usize::from(first % 16 / 4).min(self.markers.len()));
                self.echo(0, paths);
            }
            10 => self.echo(usize::from(first) % self.markers.len().max(1), paths),
            11 | 12 => self.now = self.now + millis(first),
            13 => self.now = self.now + millis(first) * u32::from(second),
            14 => self.path.match_reverse_traffic(u64::from(first) << 14, paths),
            _ if first == u8::MAX => self.path.open_for_leave(self.now),
            _ if first >= 240 => self.path.expect_round_trip(|| millis(second)),
            _ => self.path.seed_round_trip(|| Some(millis(first))),
        }
    }

    /// Sends a datagram if the path is open, and a marker if one is due.
    fn send(&mut self, size: usize) {
        let now = self.now;
        if self.path.is_unreachable(now) && !self.path.is_open(now) {
            self.path.on_unreachable(now);
        }

        let has_data = self.path.is_open(now);
        if has_data {
            self.path.on_sent(size, now);
            self.path.on_transmitted();
        }

        let is_poll_due = !self.path.is_open(now) && self.path.next_wake(true) <= now;
        if is_poll_due || self.path.needs_marker() {
            self.last_tag += 1;
            self.path.on_marker(self.last_tag, now);
            self.markers.push_back((self.last_tag, now));
        } else if has_data {
            self.path.on_unmarked(now);
        }
        self.path.on_datagram(if has_data { size } else { SIZES[0] }, now);
    }

    fn echo(&mut self, index: usize, paths: usize) {
        if let Some((tag, _)) = self.markers.remove(index) {
            self.path.on_echo(tag, |record| record.marker.is_none(), paths, self.now);
        }
    }

    /// Loses all markers in the network, and then sends over a working link.
    fn assert_reopens(&mut self) {
        self.markers.clear();
        let target = self.path.transmissions() + RECOVERY_BYTES / SIZES[1] as u64;

        // Pacing can pause for a part of the round trip, which is at most the duration of the input.
        let deadline = self.now + self.now.since(Time::ZERO) + RECOVERY_TIME;
        while !self.path.has_passed(target) {
            let echo_at = self.markers.front().map_or(Time::MAX, |(_, sent)| *sent + ROUND_TRIP);
            let send_at = self.path.next_wake(true);
            self.now = self.now.max(echo_at.min(send_at));
            assert!(self.now <= deadline, "the path does not reopen: {:?}", self.path);

            if echo_at <= send_at {
                self.echo(0, 1);
            } else {
                let before = (self.path.transmissions(), self.last_tag);
                self.send(SIZES[1]);
                let has_sent = (self.path.transmissions(), self.last_tag) != before;
                assert!(has_sent || self.path.next_wake(true) > self.now, "the path spins: {:?}", self.path);
            }
            self.path.check();
        }
    }
}
