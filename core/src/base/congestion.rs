//! Congestion control for the bulk data that is sent to one member (RFC 8085, section 3.1; rule C16).
//!
//! All broadcasts, store updates and register transfers to a member pass through one [`Path`], which limits
//! the bytes in flight and their rate. Control messages bypass it. The path does not retransmit: it only
//! tells its caller when to send, and what has left the network. A channel of requests has a path of its own.
//!
//! The sender inserts *markers* into the stream, and the receiver echoes them. An echo shows that everything
//! before its marker has arrived or is lost. A marker is never repeated, so each echo is a valid round-trip
//! sample, and the missing echoes measure the loss rate.
//!
//! | Signal | Response |
//! |---|---|
//! | A long queue, or a loss with any queue ([`delay`]) | The window shrinks to what the path delivers in its minimum round trip, as in TCP Westwood |
//! | Light loss without a queue | None, because sending less does not cure it |
//! | Heavy loss ([`policer`]) | The rate is limited to what the path has delivered, as in BBR |
//! | Only long datagrams are lost ([`mtu`]) | The caller sends short ones |

mod delay;
pub(crate) mod fuzz;
mod mtu;
mod policer;

use alloc::collections::VecDeque;
use core::num::NonZeroU64;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::time::{Time, nanos};
use delay::{DELAY_MAX, Delay, Verdict};
use mtu::{BlackHoleDetector, DatagramSize};
use policer::{Feedback, RateLimit};

/// The approximate payload of a full datagram.
const SEGMENT: u64 = 1_024;
/// The bytes that may be sent to a member without any feedback.
pub(crate) const WINDOW_INITIAL: u64 = 16 * SEGMENT;
const WINDOW_MAX: u64 = 2 << 20;

/// The minimum congestion window of a path. If there are more than `FEW_PATHS` paths, they divide
/// `SHARED_WINDOW_MIN` equally instead.
const WINDOW_MIN: u64 = 3 * SEGMENT;
const SHARED_WINDOW_MIN: u64 = 6 * SEGMENT;
const FEW_PATHS: usize = 4;

/// Above this many bytes per second, every loss shrinks the window. The usual cause is then a full socket
/// buffer, which fills too quickly to show as a delay.
const LOSS_SENSITIVE_RATE: u64 = 8 << 20;

const MARKERS_MAX: usize = 64;

/// The shortest and the longest interval between markers while the sender waits for a response.
const POLL_MIN: Duration = Duration::from_millis(5);
const POLL_MAX: Duration = Duration::from_secs(1);

/// A member counts as unreachable if it echoes no marker for this long. This is also the idle time after
/// which a path's window is outdated.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// Below this round trip, the echoes space the data well enough, and timers are too coarse for pacing.
const PACING_ROUND_TRIP_MIN: Duration = Duration::from_millis(20);
/// A paced path may always catch up on this much time in one burst.
const BURST_TIME_MIN: Duration = Duration::from_millis(4);
/// A new path pauses for this long after its first marker, which lets other paths send theirs.
const FIRST_MARKER_PAUSE: Duration = Duration::from_millis(1);

/// A position in the stream to one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Position {
    bytes: u64,
    /// The number of complete transmissions. The caller identifies a transmission by this count.
    transmissions: u64,
}

/// A marker that the receiver has not echoed yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Marker {
    tag: u32,
    sent: Time,
    position: Position,
    /// The bytes that were in flight ahead of the marker.
    in_flight: u64,
    size: DatagramSize,
}

/// The congestion state of the path to one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Path {
    sent: Position,
    /// Everything before this position has arrived or is lost.
    passed: Position,
    /// The number of bytes that were sent before the latest marker.
    marked: u64,
    markers: VecDeque<Marker>,
    /// The number of markers sent without new data since the receiver last responded.
    polls: u8,
    /// Whether a marker must follow the next data, to measure the round trip.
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
    /// When the path last showed a queue, or the window was reduced.
    congested_at: Time,
    /// The time at which pacing allows the next datagram.
    resumes_at: Time,

    delay: Delay,
    limit: RateLimit,
    black_hole: BlackHoleDetector,
}

/// Returns the bytes that a rate carries in a time.
fn bytes_in(time: Duration, rate: u64) -> u64 {
    u64::try_from(u128::from(rate) * time.as_nanos() / 1_000_000_000).unwrap_or(u64::MAX)
}

/// Returns the bytes per second at which `bytes` pass in a time.
fn rate_of(bytes: u64, time: Duration) -> u64 {
    bytes.saturating_mul(1_000_000_000) / nanos(time).max(1)
}

/// Returns the time that `bytes` take at a rate.
fn time_for(bytes: u64, rate: u64) -> Duration {
    Duration::from_nanos(bytes.saturating_mul(1_000_000_000) / rate.max(1))
}

/// The state of the path, as its caller sees it.
impl Path {
    const fn in_flight(&self) -> u64 {
        self.sent.bytes - self.passed.bytes
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.in_flight() > 0 && self.in_flight() >= self.window
    }

    pub(crate) fn awaits_marker_echo(&self) -> bool {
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
    pub(crate) fn is_disposable(&self) -> bool {
        let is_unrestricted =
            self.window == WINDOW_INITIAL && !self.limit.is_active() && self.long_losses() == 0;
        self.marked == 0 || is_unrestricted && !self.awaits_marker_echo()
    }

    /// Whether the path has not found its capacity yet, so that a backlog is probably temporary.
    pub(crate) fn is_ramping_up(&self) -> bool {
        self.is_slow_start() && !self.limit.is_active()
    }

    /// Returns the round trip without queueing, if it is known.
    pub(crate) const fn unloaded_round_trip(&self) -> Option<Duration> {
        self.delay.base()
    }

    /// Whether the latest long datagrams were lost, so that short ones should be tried.
    pub(crate) const fn may_drop_long_datagrams(&self) -> bool {
        self.black_hole.is_suspected()
    }

    /// Returns a count that changes when a long datagram is lost.
    pub(crate) const fn long_losses(&self) -> u8 {
        self.black_hole.long_lost
    }

    /// Whether the path delivers short datagrams, but no long ones.
    pub(crate) const fn drops_long_datagrams(&self) -> bool {
        self.black_hole.is_confirmed()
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
        self.polls >= 3 && self.silence(now) >= (self.timeout() * 3).clamp(SILENCE_MAX, SILENCE_MAX * 2)
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.delay.timeout().max(POLL_MIN)
    }

    /// Returns when this path may next send data or a marker, unless a response arrives first. The caller
    /// must have data to send, or be waiting for a response.
    pub(crate) fn next_wake(&self, has_data: bool) -> Time {
        if has_data && !self.is_full() { self.resumes_at } else { self.poll_at() }
    }

    /// Returns when a marker may be sent without new data. The interval doubles until an echo arrives.
    pub(crate) fn poll_at(&self) -> Time {
        let Some(last) = self.markers.back().filter(|_| self.awaits_marker_echo()) else { return Time::ZERO };
        let interval = self.timeout() * (1 << (self.polls / 2).min(8));
        last.sent.max(self.progress_at) + interval.min(POLL_MAX)
    }

    /// Whether a marker must follow the data that was sent.
    pub(crate) fn needs_marker(&self) -> bool {
        // A long or lossy path needs more samples of its loss rate.
        let spacing = if self.limit.is_active() {
            (self.window / 32).max(SEGMENT)
        } else if self.delay.base() >= Some(PACING_ROUND_TRIP_MIN) {
            (self.window / 16).max((self.window / 2).min(2 * SEGMENT))
        } else {
            (self.window / 8).max((self.window / 2).min(2 * SEGMENT))
        };

        let unmarked = self.sent.bytes - self.marked;
        unmarked > 0 && (unmarked >= spacing || self.needs_sample)
    }
}

/// Sending.
impl Path {
    /// Initialises the round trip without queueing, if it is unknown. The first markers may overestimate it,
    /// because they can queue behind data for other members.
    pub(crate) fn seed_round_trip(&mut self, unloaded: impl FnOnce() -> Option<Duration>) {
        self.delay.seed(unloaded);
    }

    /// Initialises the jitter from the longest round trip before the load. A busy path has too few samples
    /// without a queue, and would take its jitter for one.
    pub(crate) fn seed_jitter(&mut self, longest: Duration) {
        self.delay.seed_jitter(longest);
    }

    /// Counts bytes of a transmission.
    pub(crate) fn on_sent(&mut self, bytes: usize, now: Time) {
        if self.window == 0
            || now.since(self.sent_at.max(self.resumes_at).max(self.progress_at)) >= SILENCE_MAX
        {
            self.restart_after_idling(now);
        }

        self.sent.bytes += bytes as u64;
        self.sent_at = now;
        self.pace(bytes as u64, now);

        // A path that pacing holds back uses its window too.
        if self.is_full() || self.resumes_at > now && !self.limit.is_active() {
            self.filled = self.sent.bytes;
        }
    }

    /// Forgets the window, which says nothing about the network any more (RFC 9002, section 7.8).
    fn restart_after_idling(&mut self, now: Time) {
        let is_recent = now.since(self.sent_at) < SILENCE_MAX * 5;
        self.window = if is_recent && self.delay.has_queue() {
            self.window.min(WINDOW_INITIAL)
        } else {
            WINDOW_INITIAL
        };
        if !is_recent {
            self.threshold = None;
            self.limit = RateLimit::default();
        }

        self.markers.clear();
        self.polls = 0;
        self.clear_in_flight(now);
    }

    /// Spreads the data over the round trip, so that it does not overflow a short queue (RFC 9002, section
    /// 7.7).
    fn pace(&mut self, bytes: u64, now: Time) {
        let (rate, burst) = match (self.limit.rate(), self.delay.base()) {
            (Some(rate), _) => (rate, 2 * SEGMENT),
            (None, Some(base)) if base >= PACING_ROUND_TRIP_MIN && self.window > WINDOW_INITIAL => {
                let gain = if self.is_slow_start() { self.window } else { self.window / 4 };
                (rate_of(self.window + gain, base), WINDOW_INITIAL / 2)
            }
            (None, _) => return,
        };

        let credit = time_for(burst, rate).max(BURST_TIME_MIN);
        self.resumes_at = self.resumes_at.max(now - credit) + time_for(bytes, rate);
    }

    /// Counts a transmission that was sent completely, or was cancelled.
    pub(crate) const fn on_transmitted(&mut self) {
        self.sent.transmissions += 1;
    }

    pub(crate) fn on_marker(&mut self, tag: u32, now: Time) {
        self.needs_sample = false;
        if !self.awaits_marker_echo() {
            self.progress_at = now;
        }
        if self.marked == self.sent.bytes {
            self.polls = self.polls.saturating_add(1);
        } else if self.marked == 0 && self.delay.base().is_none() {
            self.resumes_at = now + FIRST_MARKER_PAUSE;
        }

        if self.markers.len() == MARKERS_MAX {
            self.markers.pop_front();
        }
        let in_flight = self.in_flight();
        self.markers.push_back(Marker {
            tag,
            sent: now,
            position: self.sent,
            in_flight,
            size: DatagramSize::Unknown,
        });
        self.marked = self.sent.bytes;
    }

    /// Records the size of the messages in the datagram that carries the latest markers.
    pub(crate) fn on_datagram(&mut self, len: usize, now: Time) {
        let is_inside = |marker: &&mut Marker| marker.sent == now && marker.size == DatagramSize::Unknown;
        for marker in self.markers.iter_mut().rev().take_while(is_inside) {
            marker.size = DatagramSize::of(len);
        }

        // Short bursts have too few markers to confirm a small MTU.
        self.needs_sample |= self.black_hole.is_testing
            && !self.black_hole.is_confirmed()
            && DatagramSize::of(len) == DatagramSize::Long;
    }

    /// Adds a marker after every long datagram, until one of them arrives or a small MTU is confirmed.
    pub(crate) const fn test_long_datagrams(&mut self) {
        self.black_hole.is_testing = true;
    }

    /// Returns the tag of the marker that was just packed, if it tests whether long datagrams arrive.
    pub(crate) fn test_marker(&self, now: Time) -> Option<u32> {
        let is_unsent = |marker: &&Marker| marker.sent == now && marker.size == DatagramSize::Unknown;
        self.markers.back().filter(is_unsent).filter(|_| self.black_hole.is_testing).map(|marker| marker.tag)
    }

    /// Gives up everything in flight, and restarts from the minimum window (RFC 9002, section 7.6). The
    /// markers stay, because their late echoes still measure the round trip.
    pub(crate) fn on_unreachable(&mut self, now: Time) {
        self.threshold = None;
        self.window = WINDOW_MIN;
        // The outage may have been taken for a policer.
        self.limit = RateLimit::default();
        self.clear_in_flight(now);
    }

    /// Forgets the losses so far, because later data takes another route. A broken link would otherwise be
    /// taken for a policer.
    pub(crate) fn on_detour(&mut self) {
        self.limit = RateLimit::default();
        self.limit.restart(self.sent.bytes);
    }

    fn clear_in_flight(&mut self, now: Time) {
        self.passed = self.sent;
        self.recovery = self.sent;
        self.marked = self.sent.bytes;
        self.progress_at = now;
        self.limit.restart(self.sent.bytes);
    }

    /// Lifts all limits for the last messages before a leave, because no echo can arrive afterwards.
    pub(crate) fn open_for_leave(&mut self, now: Time) {
        self.window = WINDOW_MAX;
        self.resumes_at = now;
        self.delay = Delay::default();
        self.limit = RateLimit::default();
        self.clear_in_flight(now);

        // The path must not pause for a first marker.
        self.delay.seed(|| Some(Duration::ZERO));
    }
}

/// Feedback.
impl Path {
    /// Handles an echo, and returns its round trip. Returns `None` if no marker has this tag. `paths` is the
    /// number of paths on which this node is sending.
    pub(crate) fn on_marker_echo(&mut self, tag: u32, paths: usize, now: Time) -> Option<Duration> {
        let mut overtaken = self.markers.iter().position(|marker| marker.tag == tag)?;
        let marker = self.markers.remove(overtaken)?;
        let sample = now.since(marker.sent);
        if self.limit.ends_outage(marker.size, overtaken, now) {
            self.resume_after_outage(core::mem::take(&mut overtaken), sample);
        }

        self.delay.measure(sample, marker.in_flight <= WINDOW_MIN);
        self.polls = 0;
        self.progress_at = now;

        let acknowledged = marker.position.bytes.saturating_sub(self.passed.bytes);
        let (lost, last_lost) = self.detect_loss(overtaken, sample, now);
        self.black_hole.on_echoed(marker.size);
        self.limit.count_losses_in_a_row(marker.size, lost, now);

        let echoed = u32::from(marker.size != DatagramSize::Tiny);
        let feedback =
            Feedback { position: marker.position.bytes, bytes: acknowledged, echoed, lost, sample };
        if let Some(rate) = self.limit.on_echo(feedback, self.sent.bytes, paths, now) {
            self.delay.forget_jitter();
            self.window = self.window.min(bytes_in(sample * 2, rate).max(WINDOW_INITIAL));
            // Much of the data in flight is lost, so its echoes must not grow the window again.
            self.recovery = self.sent;
        }
        self.adjust_window(&marker, feedback, last_lost, paths, now);

        self.passed.bytes += acknowledged;
        self.passed.transmissions = self.passed.transmissions.max(marker.position.transmissions);
        self.pause_below_one_segment(acknowledged, sample, now);
        Some(sample)
    }

    /// Discards the `lost` oldest markers, the rate limit and the minimum round trip. The losses of an outage
    /// do not measure the capacity, and the route may have changed (RFC 9002, section 5.2).
    fn resume_after_outage(&mut self, lost: usize, sample: Duration) {
        for marker in self.markers.drain(..lost) {
            self.black_hole.on_lost(marker.size);
        }

        self.limit = RateLimit::default();
        self.limit.restart(self.sent.bytes);
        self.delay.rebase(sample);
        if self.threshold.is_none() {
            self.window = self.window.max(WINDOW_INITIAL);
        }
    }

    /// Removes the lost markers, and returns their number and the position of the last one. The oldest
    /// `overtaken` markers were overtaken by a later one. That could be mere reordering, so they count as
    /// lost only after a timeout (RFC 9002, section 6.1.2).
    fn detect_loss(&mut self, overtaken: usize, sample: Duration, now: Time) -> (u32, Option<Position>) {
        let timeout = self.timeout().max(sample);
        let overdue =
            self.markers.iter().take(overtaken).take_while(|marker| now.since(marker.sent) > timeout);

        let mut lost = 0;
        let mut last = None;
        for marker in self.markers.drain(..overdue.count()) {
            self.black_hole.on_lost(marker.size);
            lost += u32::from(marker.size != DatagramSize::Tiny);
            last = Some(marker.position);
        }
        (lost, last)
    }

    fn adjust_window(
        &mut self,
        marker: &Marker,
        feedback: Feedback,
        last_lost: Option<Position>,
        paths: usize,
        now: Time,
    ) {
        let window_min =
            if paths <= FEW_PATHS { WINDOW_MIN } else { (SHARED_WINDOW_MIN / paths as u64).max(SEGMENT / 8) };
        let is_minimal = self.window <= window_min * 2;
        let has_queue = self.delay.has_queue();
        if has_queue {
            self.congested_at = now;
            self.limit.forget_usual_loss();
        }

        match (self.delay.judge(self.window, is_minimal, marker.in_flight, feedback.lost, now), last_lost) {
            (Verdict::RouteChanged { window }, _) => {
                self.window = self.window.max(window);
                self.threshold = None;
            }
            (Verdict::Delayed, _) => self.drain_queue(marker.position, window_min),
            (Verdict::Acceptable, Some(position)) if has_queue => self.drain_queue(position, window_min),
            (Verdict::Acceptable, Some(position)) if self.window > self.loss_tolerant_window() => {
                self.reduce(position, self.window / 2, self.loss_tolerant_window());
            }
            (Verdict::Acceptable, _) if marker.position.bytes > self.recovery.bytes => {
                self.grow(feedback.bytes, now)
            }
            (Verdict::Acceptable, _) => {}
        }
    }

    /// Handles a loss that the caller has detected. The markers can miss a loss, because they are far apart
    /// in a large window.
    pub(crate) fn on_lost(&mut self, transmission: u64) {
        // The caller's timeout may be outdated, and a retransmission yields no round-trip sample (Karn's
        // rule), so take a sample with a marker.
        self.needs_sample = !self.awaits_marker_echo();

        if self.has_passed(transmission) && transmission > self.recovery.transmissions {
            self.reduce(self.sent, self.window / 2, self.loss_tolerant_window());
        }
    }

    /// Keeps the window close to the bytes that the other side sends in a round trip. Its queue delays the
    /// echoes, so the direction with the smaller window would otherwise back off until it starves. The share is
    /// below one, so that the two directions cannot hold each other up.
    pub(crate) fn match_reverse_traffic(&mut self, bytes: u64, paths: usize) {
        // A longer queue starves the other protocols, so both directions must drain it as fast as they can.
        if paths <= FEW_PATHS && self.delay.queueing() <= DELAY_MAX * 2 {
            self.window = self.window.max(bytes - bytes / 8).min(WINDOW_MAX);
        }
    }

    /// Returns the window up to which a loss without a queue counts as random.
    fn loss_tolerant_window(&self) -> u64 {
        bytes_in(self.delay.current(), LOSS_SENSITIVE_RATE).max(WINDOW_INITIAL)
    }

    /// Shrinks the window to a little less than what the path delivers in a round trip without its queue.
    fn drain_queue(&mut self, position: Position, minimum: u64) {
        let delivered = self.delay.without_queue(self.window);
        self.reduce(position, (delivered - delivered / 8).max(self.window / 2), minimum);
    }

    /// Reduces the window because data sent before `position` was lost or delayed.
    fn reduce(&mut self, position: Position, target: u64, minimum: u64) {
        if position.bytes <= self.recovery.bytes || self.window <= minimum {
            return;
        }

        // Start from the part of the window that is in use. Reducing a mostly unused window would have no
        // effect.
        let used = self.window.min(self.in_flight() * 2);
        self.window = (target * used / self.window).max(minimum);
        self.threshold = NonZeroU64::new(self.window);
        self.recovery = self.sent;
        self.congested_at = self.progress_at;
    }

    /// Slow start ends at the first sign of a queue, because it would overshoot by a whole window.
    fn is_slow_start(&self) -> bool {
        self.threshold.is_none_or(|threshold| self.window < threshold.get()) && !self.delay.is_rising()
    }

    fn grow(&mut self, acknowledged: u64, now: Time) {
        // A smaller window carries too few markers to clear the suspicion of a policer.
        let is_underused = self.passed.bytes >= self.filled;
        if self.window >= WINDOW_INITIAL && (is_underused || self.limit.suspects_policer()) {
            return;
        }

        // The window grows by a sixteenth per round trip, so that it recovers in a bounded number of them.
        // That share doubles with every third round trip without a queue, as the capacity may have grown.
        let round_trip = self.delay.current().max(PACING_ROUND_TRIP_MIN);
        let doublings = (nanos(now.since(self.congested_at)) / nanos(round_trip * 3)).min(3);
        let step = (self.window >> (4 - doublings)).max(SEGMENT.min(self.window / 4));

        let increase = if self.is_slow_start() {
            acknowledged
        } else {
            (acknowledged.min(self.window) * step).div_ceil(self.window.max(1))
        };
        self.window = (self.window + increase).min(WINDOW_MAX);
    }

    /// Enforces a window smaller than one datagram by pausing in proportion to the bytes sent beyond it. Many
    /// paths can share one thin link.
    fn pause_below_one_segment(&mut self, acknowledged: u64, round_trip: Duration, now: Time) {
        if self.window < SEGMENT && acknowledged > self.window {
            let percent = (acknowledged.min(SEGMENT) - self.window) * 100 / self.window.max(1);
            let pause = (round_trip * u32::try_from(percent).unwrap_or(0) / 100).min(SILENCE_MAX);
            self.resumes_at = self.resumes_at.max(now + pause);
        }
    }
}

impl Path {
    /// Checks that the positions are in order, and that the window and the rate let data pass.
    pub(crate) fn check(&self) {
        let was_sent = |position: Position| {
            position.bytes <= self.sent.bytes && position.transmissions <= self.sent.transmissions
        };
        assert!(was_sent(self.passed) && was_sent(self.recovery), "only sent data leaves the network");
        assert!((self.passed.bytes..=self.sent.bytes).contains(&self.marked), "markers follow sent data");

        assert!(self.markers.len() <= MARKERS_MAX, "markers are bounded");
        assert!(self.markers.iter().is_sorted_by_key(|marker| marker.position), "markers are in order");
        assert!(self.markers.back().is_none_or(|last| was_sent(last.position)), "markers follow sent data");

        assert!(self.window <= WINDOW_MAX, "the window is bounded");
        assert!(self.window >= SEGMENT / 8 || self.sent.bytes == 0, "a path in use has a window");
        self.limit.check();
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod window_tests;
