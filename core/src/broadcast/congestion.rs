//! Congestion control for the bulk data that is sent to one member (RFC 8085, section 3.1; rule C16).
//!
//! All payloads to a member pass through one [`Path`], which limits the bytes in flight. Control messages
//! bypass it. The path does not retransmit: it only tells its caller when to send, and what has left the
//! network.
//!
//! - **Feedback.** The sender inserts *markers* into the stream, and the receiver echoes them. An echo shows
//!   that everything before its marker has arrived or is lost. A marker is never repeated, so each echo is a
//!   valid round-trip sample.
//! - **Window.** It follows slow start and AIMD, and halves at most once per round trip (RFC 9002, section
//!   7).
//! - **Delay.** A standing queue halves the window too. Queues then stay short enough for probes and votes.
//! - **Pacing.** Many paths can share one thin link, so a window can be smaller than a datagram. The path
//!   then pauses between datagrams.

use alloc::collections::VecDeque;
use core::num::NonZeroU64;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::round_trip::RoundTrip;
use crate::base::time::Time;

/// The approximate payload of a full datagram, by which the window grows in each round trip.
const SEGMENT: u64 = 1_024;
const WINDOW_INITIAL: u64 = 16 * SEGMENT;
const WINDOW_MAX: u64 = 2 << 20;

/// The minimum congestion window of a path. If there are more than `FEW_PATHS` paths, they divide
/// `SHARED_WINDOW_MIN` equally instead.
const WINDOW_MIN: u64 = 3 * SEGMENT;
const SHARED_WINDOW_MIN: u64 = 6 * SEGMENT;
const FEW_PATHS: usize = 4;

const MARKERS_PER_WINDOW: u64 = 8;
const MARKERS_MAX: usize = 64;

/// The queueing delay above which the window shrinks. It is just above one period of a CPU quota, which is
/// the longest that a throttled process pauses.
const DELAY_MAX: Duration = Duration::from_millis(120);
/// A loss is attributed to a full queue only if the queueing delay is at least this long.
const DELAY_MIN: Duration = Duration::from_millis(4);
/// If the delay stays high for this long although the window is at its minimum, this path's traffic is not
/// the cause. The route may have changed, for example.
const EXTERNAL_DELAY_AFTER: Duration = Duration::from_secs(5);

/// If this many of the last 32 markers (probes) are lost, the path counts as congested even without queueing
/// delay.
const HEAVY_LOSS_THRESHOLD: u32 = 22;

/// The shortest and the longest interval between markers (probes) while the sender waits for a response.
const POLL_MIN: Duration = Duration::from_millis(5);
const POLL_MAX: Duration = Duration::from_secs(1);

/// A member counts as unreachable if it responds to no marker (probe) for this long. This is also the idle
/// time after which a path's window is outdated.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// A position in the stream to one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Position {
    bytes: u64,
    /// The number of complete transmissions. The caller identifies a transmission by this count.
    transmissions: u64,
}

/// A probe that is sent after data, and that the receiver has not echoed yet. The echo shows that the data
/// has left the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Marker {
    tag: u32,
    sent: Time,
    position: Position,
}

/// Estimates the queueing delay from round-trip samples.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Delay {
    smoothed: RoundTrip,
    /// The round trip without queueing.
    base: Option<Duration>,
    /// The latest samples. Their minimum filters out jitter.
    recent: [Duration; 3],
}

impl Delay {
    fn measure(&mut self, sample: Duration) {
        self.smoothed.measure_path(sample);
        self.base = Some(self.base.map_or(sample, |base| base.min(sample)));
        self.recent.rotate_right(1);
        self.recent[0] = sample;
    }

    fn current(&self) -> Duration {
        self.recent.into_iter().fold(Duration::MAX, Duration::min)
    }

    fn queueing(&self) -> Duration {
        self.current().saturating_sub(self.base.unwrap_or_default())
    }

    /// Whether there is a queue that jitter does not explain.
    fn has_queue(&self) -> bool {
        let longest = self.recent.into_iter().fold(Duration::ZERO, Duration::max);
        self.queueing() > DELAY_MIN.max(longest.saturating_sub(self.current()))
    }

    fn timeout(&self) -> Duration {
        self.smoothed.timeout().unwrap_or_default().max(POLL_MIN)
    }
}

/// The congestion state of the path to one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Path {
    sent: Position,
    /// Everything before this position has arrived or is lost.
    passed: Position,
    /// The number of bytes that were sent before the latest marker (probe).
    marked: u64,
    markers: VecDeque<Marker>,
    /// One bit for each of the latest markers (probes), which is set if the marker was lost.
    losses: u32,
    /// The number of markers (probes) sent without new data since the receiver last responded.
    polls: u8,
    /// Whether a marker (probe) must follow the next data, to measure the round trip.
    needs_sample: bool,
    /// The start of the current wait for the receiver: its last response, or the first send after an idle
    /// period.
    progress_at: Time,
    sent_at: Time,

    window: u64,
    /// Slow start ends at this window; `None` before the first congestion.
    threshold: Option<NonZeroU64>,
    /// The send position when the window was last reduced. A loss or delay of earlier data does not reduce
    /// the window again.
    recovery: Position,
    /// The number of bytes that had been sent when the window was last full. It keeps an underused window
    /// from growing.
    filled: u64,
    /// The time at which sending resumes. A window smaller than one datagram is enforced by pausing.
    resumes_at: Time,

    delay: Delay,
    /// The time since which the delay has been too high even at the minimum window.
    delayed_since: Option<Time>,
}

impl Path {
    const fn in_flight(&self) -> u64 {
        self.sent.bytes - self.passed.bytes
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.in_flight() > 0 && self.in_flight() >= self.window
    }

    /// Whether any data is still waiting to be acknowledged by the echo of a marker (probe).
    fn awaits_marker_echo(&self) -> bool {
        self.markers.back().is_some_and(|last| last.position > self.passed)
    }

    /// Whether a datagram with payloads may be sent.
    pub(crate) fn is_open(&self, now: Time) -> bool {
        !self.is_full() && now >= self.resumes_at
    }

    /// Whether so much is in flight that a missing acknowledgement is more likely delayed than lost.
    pub(crate) fn is_busy(&self) -> bool {
        self.in_flight() > self.window.min(WINDOW_INITIAL) / 2 || self.delay.queueing() > DELAY_MAX / 2
    }

    /// Whether the path has carried so little that its state may be dropped.
    pub(crate) const fn is_unused(&self) -> bool {
        self.marked == 0
    }

    /// Returns the number of transmissions that were sent.
    pub(crate) const fn transmissions(&self) -> u64 {
        self.sent.transmissions
    }

    /// Whether the transmission with this number has arrived or is lost. The first one has the number 1.
    pub(crate) const fn has_passed(&self, transmission: u64) -> bool {
        transmission <= self.passed.transmissions
    }

    /// Returns how long this path has been waiting for the echo of a marker.
    pub(crate) fn silence(&self, now: Time) -> Duration {
        if self.awaits_marker_echo() { now.since(self.progress_at) } else { Duration::ZERO }
    }

    pub(crate) fn is_unreachable(&self, now: Time) -> bool {
        self.polls >= 3 && self.silence(now) >= (self.delay.timeout() * 3).clamp(SILENCE_MAX, SILENCE_MAX * 2)
    }

    /// Returns when this path may next send data or a marker (probe), unless a response arrives first. The
    /// caller must have data to send, or be waiting for a response.
    pub(crate) fn next_wake(&self, has_data: bool) -> Time {
        if has_data && !self.is_full() { self.resumes_at } else { self.poll_at() }
    }

    /// Returns when a marker may be sent without new data. The interval doubles until an echo arrives.
    pub(crate) fn poll_at(&self) -> Time {
        let Some(last) = self.markers.back() else { return Time::ZERO };
        if !self.awaits_marker_echo() {
            return Time::ZERO;
        }

        let timeout = self.delay.timeout();
        let interval = timeout * (1 << (self.polls / 2).min(8));
        last.sent.max(self.progress_at) + interval.min(POLL_MAX)
    }

    /// Counts bytes of a transmission.
    pub(crate) fn on_sent(&mut self, bytes: usize, now: Time) {
        // The window of an idle path says nothing about the network (RFC 9002, section 7.8).
        if self.window == 0
            || now.since(self.sent_at.max(self.resumes_at).max(self.progress_at)) >= SILENCE_MAX
        {
            let has_congestion = self.delay.has_queue() && now.since(self.sent_at) < SILENCE_MAX * 5;
            self.window = if has_congestion { self.window.min(WINDOW_INITIAL) } else { WINDOW_INITIAL };
            self.markers.clear();
            self.polls = 0;
            self.clear_in_flight(now);
        }

        self.sent.bytes += bytes as u64;
        self.sent_at = now;
        if self.is_full() {
            self.filled = self.sent.bytes;
        }
    }

    /// Counts a transmission that was sent completely, or was cancelled.
    pub(crate) const fn on_transmitted(&mut self) {
        self.sent.transmissions += 1;
    }

    /// Whether a marker (probe) must follow the data that was sent.
    pub(crate) fn needs_marker(&self) -> bool {
        let unmarked = self.sent.bytes - self.marked;
        let spacing = (self.window / MARKERS_PER_WINDOW).max((self.window / 2).min(2 * SEGMENT));
        unmarked > 0 && (unmarked >= spacing || self.needs_sample)
    }

    pub(crate) fn on_marker(&mut self, tag: u32, now: Time) {
        self.needs_sample = false;
        if !self.awaits_marker_echo() {
            self.progress_at = now;
        }
        if self.marked == self.sent.bytes {
            self.polls = self.polls.saturating_add(1);
        }

        if self.markers.len() == MARKERS_MAX {
            self.markers.pop_front();
        }
        self.markers.push_back(Marker { tag, sent: now, position: self.sent });
        self.marked = self.sent.bytes;
    }

    /// Initialises the estimate of the round trip without queueing, if there is none. The first markers
    /// (probes) would overestimate it, because they queue behind the first burst of data.
    pub(crate) fn seed_round_trip(&mut self, unloaded: impl FnOnce() -> Option<Duration>) {
        self.delay.base = self.delay.base.or_else(unloaded);
    }

    /// Handles an echo, and returns its round trip. Returns `None` if no marker has this tag. `paths` is the
    /// number of paths on which this node is sending.
    pub(crate) fn on_marker_echo(&mut self, tag: u32, paths: usize, now: Time) -> Option<Duration> {
        let index = self.markers.iter().position(|marker| marker.tag == tag)?;
        let marker = self.markers.remove(index)?;
        let sample = now.since(marker.sent);
        self.delay.measure(sample);
        self.losses <<= 1;
        self.polls = 0;
        self.progress_at = now;

        let window_min =
            if paths <= FEW_PATHS { WINDOW_MIN } else { (SHARED_WINDOW_MIN / paths as u64).max(SEGMENT / 8) };
        let acknowledged = marker.position.bytes.saturating_sub(self.passed.bytes);
        let lost = self.detect_loss(index, sample, now);
        if self.is_delayed(window_min, now) {
            self.reduce(marker.position, window_min);
        } else if let Some(position) = lost {
            self.reduce(position, self.minimum_after_loss(window_min));
        } else if marker.position.bytes > self.recovery.bytes {
            self.grow(acknowledged);
        }

        self.passed.bytes += acknowledged;
        self.passed.transmissions = self.passed.transmissions.max(marker.position.transmissions);
        self.pace(acknowledged, sample, now);
        Some(sample)
    }

    /// Removes the lost markers (probes), and returns the position of the last one. The oldest `overtaken`
    /// markers were overtaken by a later one. That could be mere reordering, so they count as lost only after
    /// a timeout (RFC 9002, section 6.1.2).
    fn detect_loss(&mut self, overtaken: usize, sample: Duration, now: Time) -> Option<Position> {
        let timeout = self.delay.timeout().max(sample);
        let lost =
            self.markers.iter().take(overtaken).take_while(|marker| now.since(marker.sent) > timeout).count();
        for _ in 0..lost {
            self.losses = self.losses << 1 | 1;
        }
        self.markers.drain(..lost).next_back().map(|marker| marker.position)
    }

    /// Returns whether this path's own traffic causes too much delay.
    fn is_delayed(&mut self, window_min: u64, now: Time) -> bool {
        let is_delayed = self.delay.queueing() > DELAY_MAX;
        if !is_delayed || self.window > window_min * 2 {
            self.delayed_since = None;
            return is_delayed;
        }

        // Stop backing off eventually, or a competing TCP flow or a longer route would starve this path.
        if now.since(*self.delayed_since.get_or_insert(now)) >= EXTERNAL_DELAY_AFTER {
            self.delay.base = Some(self.delay.current());
        }
        true
    }

    /// Returns how far a loss may reduce the window. Sending less does not cure random loss, so a path
    /// without a queue keeps the initial window.
    fn minimum_after_loss(&self, window_min: u64) -> u64 {
        if self.delay.has_queue() || self.losses.count_ones() >= HEAVY_LOSS_THRESHOLD {
            window_min
        } else {
            WINDOW_INITIAL
        }
    }

    /// Handles a loss that the caller has detected. This path's own probes can miss a loss, because they are
    /// far apart in a large window.
    pub(crate) fn on_lost(&mut self, transmission: u64) {
        // The caller's timeout may be outdated, and a retransmission yields no round-trip sample (Karn's
        // rule), so take a sample with a marker.
        self.needs_sample = !self.awaits_marker_echo();

        if self.has_passed(transmission) && transmission > self.recovery.transmissions {
            self.reduce(self.sent, WINDOW_INITIAL);
        }
    }

    /// Halves the window because data sent before `position` was lost or delayed.
    fn reduce(&mut self, position: Position, minimum: u64) {
        if position.bytes <= self.recovery.bytes || self.window <= minimum {
            return;
        }

        // Start from the part of the window that is in use. Halving a mostly unused window would have no
        // effect.
        let used = self.window.min(self.in_flight() * 2);
        self.window = (used / 2).max(minimum);
        self.threshold = NonZeroU64::new(self.window);
        self.recovery = self.sent;
    }

    fn grow(&mut self, acknowledged: u64) {
        if self.passed.bytes >= self.filled && self.window >= WINDOW_INITIAL {
            return;
        }

        // Slow start ends at the first sign of a queue, because it would overshoot by a whole window.
        let is_slow_start = self.threshold.is_none_or(|threshold| self.window < threshold.get())
            && self.delay.queueing() < DELAY_MAX / 4;

        // A large window grows by a fixed share, so that it recovers in a bounded number of round trips.
        let step = (self.window / 16).max(SEGMENT.min(self.window / 4));
        let increase = if is_slow_start {
            acknowledged
        } else {
            (acknowledged.min(self.window) * step).div_ceil(self.window.max(1))
        };
        self.window = (self.window + increase).min(WINDOW_MAX);
    }

    /// Enforces a window smaller than one datagram by pausing in proportion to the bytes sent beyond it.
    fn pace(&mut self, acknowledged: u64, round_trip: Duration, now: Time) {
        if self.window < SEGMENT && acknowledged > self.window {
            let percent = (acknowledged.min(SEGMENT) - self.window) * 100 / self.window.max(1);
            self.resumes_at = now + (round_trip * u32::try_from(percent).unwrap_or(0) / 100).min(SILENCE_MAX);
        }
    }

    /// Gives up everything in flight, and restarts from the minimum window (RFC 9002, section 7.6). The
    /// markers stay, because their late echoes still measure the round trip.
    pub(crate) fn on_unreachable(&mut self, now: Time) {
        self.threshold = None;
        self.window = WINDOW_MIN;
        self.clear_in_flight(now);
    }

    const fn clear_in_flight(&mut self, now: Time) {
        self.passed = self.sent;
        self.recovery = self.sent;
        self.marked = self.sent.bytes;
        self.progress_at = now;
    }

    /// Lifts the window limit for the last messages before a leave, because no echo can arrive afterwards.
    pub(crate) const fn open_for_leave(&mut self, now: Time) {
        self.window = WINDOW_MAX;
        self.resumes_at = now;
        self.clear_in_flight(now);
    }
}

#[cfg(test)]
mod tests;
