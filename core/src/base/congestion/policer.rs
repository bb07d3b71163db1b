//! Limits the rate of a path that loses much of its data without showing a queue.
//!
//! A policer, or a very short queue, drops what exceeds its rate. Like BBR's long-term estimate, this module
//! measures what the path delivers in an interval with heavy loss, and then sends a little less. The limit
//! rises again while the loss stays low.
//!
//! A bad radio link loses the same share at any rate. If several reductions do not lower the loss, it
//! therefore counts as random for a while, and only loss beyond it limits the rate. The same applies to the
//! light loss that a path usually has.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::mtu::DatagramSize;
use super::rate_of;
use crate::base::time::Time;

/// When a loss is heavy. Markers cross the path twice, so 5 % of random loss costs 10 % of them.
#[derive(Clone, Copy)]
struct Threshold {
    percent: u32,
    markers: u32,
}

const UNLIMITED: Threshold = Threshold { percent: 22, markers: 12 };
/// A path that has met a policer needs less evidence.
const LIMITED: Threshold = Threshold { percent: 18, markers: 6 };

/// The number of consecutive lost markers that count. A longer run is an outage or a burst.
const RUN_MAX: u32 = 2;

/// A policer passes some data. A run of this many lost markers that lasts this long is therefore an outage.
const OUTAGE_MARKERS: usize = 12;
const OUTAGE_MIN: Duration = Duration::from_secs(2);

/// A loss of this size is heavy even in long runs, provided that there are several.
const OVERWHELMING: Threshold = Threshold { percent: 50, markers: 12 };

/// An interval without heavy loss ends after this many markers, but lasts at least the minimum. It also ends
/// after the maximum, if the rate is limited.
const INTERVAL_MARKERS: u32 = 64;
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_millis(700);
/// A longer pause between echoes means that the sender was idle, which says nothing about the rate.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// The lowest limit, in bytes per second, which the paths of a node share.
const SHARED_RATE_MIN: u64 = 16 << 10;
const RATE_MIN: u64 = 1 << 10;

/// The share by which the limit rises after each interval without heavy loss, in sixteenths. The limit is
/// lifted after the last one. It stays low at first, which leaves room for other flows at the same policer.
const INCREASES: [u64; 8] = [0, 1, 2, 4, 8, 16, 16, 16];

/// The loss counts as random if this many reductions have not halved it, unless it exceeds the maximum.
const REDUCTIONS_MAX: u8 = 3;
const RANDOM_PERCENT_MAX: u32 = 68;
/// How long the loss counts as random.
const RANDOM_FOR: Duration = Duration::from_secs(10);

/// The usual loss is a moving average over about this many intervals without heavy loss. It is capped, so that
/// a policer cannot raise the thresholds step by step.
const USUAL_INTERVALS: u32 = 4;
const USUAL_PERCENT_MAX: u32 = 12;

/// What one echo shows.
#[derive(Clone, Copy, Debug)]
pub(super) struct Feedback {
    /// The position of the marker in the stream, and the bytes since the previous echo.
    pub(super) position: u64,
    pub(super) bytes: u64,
    /// The numbers of markers that have arrived, and that were found lost. Those in tiny datagrams do not
    /// count, because a policer lets them pass more easily than data.
    pub(super) echoed: u32,
    pub(super) lost: u32,
    /// The round trip of the marker.
    pub(super) sample: Duration,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Interval {
    /// Earlier data was sent under an earlier limit, and is ignored.
    start: u64,
    bytes: u64,
    /// The time in which the path was sending, and the time with the pauses.
    duration: Duration,
    elapsed: Duration,
    echoed: u32,
    lost: u32,
    /// The lost markers, without the tails of long runs.
    counted: u32,
}

impl Interval {
    fn loss_percent(&self) -> u32 {
        self.counted * 100 / (self.echoed + self.counted).max(1)
    }

    fn delivery_rate(&self) -> u64 {
        let echoed = u64::from(self.echoed.max(1));
        rate_of(self.bytes * echoed / (echoed + u64::from(self.lost)), self.duration)
    }
}

/// A limit that is in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Limit {
    /// Bytes per second.
    rate: u64,
    /// The number of consecutive reductions, and the loss before the first one.
    reductions: u8,
    first_percent: u32,
    increases: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RateLimit {
    limit: Option<Limit>,
    interval: Interval,
    last_echo_at: Time,
    /// When a marker last arrived together with data, and the number of markers that were lost since.
    data_arrived_at: Time,
    lost_in_a_row: u32,
    /// The loss that does not depend on the rate, and until when it applies.
    random_percent: u32,
    random_until: Time,
    /// The usual loss in percent, times [`USUAL_INTERVALS`]. On a long stream, some interval would otherwise
    /// reach a threshold by chance.
    usual_sum: u32,
}

impl RateLimit {
    pub(super) const fn is_active(&self) -> bool {
        self.limit.is_some()
    }

    /// Returns the limit in bytes per second, if there is one.
    pub(super) fn rate(&self) -> Option<u64> {
        self.limit.map(|limit| limit.rate)
    }

    pub(super) fn check(&self) {
        assert!(self.rate().is_none_or(|rate| rate >= RATE_MIN), "a rate limit lets data pass");
        assert!(self.random_percent <= RANDOM_PERCENT_MAX, "the random loss is bounded");
    }

    /// Starts a new interval with the data after this position.
    pub(super) fn restart(&mut self, start: u64) {
        self.interval = Interval { start, ..Interval::default() };
    }

    /// Forgets the usual loss, because the path has a queue whose overflow may have caused it.
    pub(super) const fn forget_usual_loss(&mut self) {
        self.usual_sum = 0;
    }

    /// Whether the loss is heavy so far, although there are too few markers for a decision.
    pub(super) fn suspects_policer(&self) -> bool {
        let Interval { lost, counted, .. } = self.interval;
        self.exceeds(Threshold { markers: UNLIMITED.markers / 2, ..UNLIMITED }, counted)
            || self.exceeds(Threshold { markers: OVERWHELMING.markers / 3, ..OVERWHELMING }, lost)
    }

    fn is_heavy(&self) -> bool {
        let Interval { lost, counted, .. } = self.interval;
        self.exceeds(if self.is_active() { LIMITED } else { UNLIMITED }, counted)
            || counted > RUN_MAX && self.exceeds(OVERWHELMING, lost)
    }

    /// Whether this many lost markers in the interval exceed the random or usual loss by the threshold.
    fn exceeds(&self, threshold: Threshold, lost: u32) -> bool {
        let expected = self.random_percent.max(self.usual_sum / USUAL_INTERVALS);
        let percent = expected + (100 - expected) * threshold.percent / 100;
        lost >= threshold.markers && lost * 100 >= (self.interval.echoed + lost) * percent
    }

    /// Whether an echo shows the first data after an outage. Tiny datagrams can pass while all data is lost,
    /// so the member need not have counted as unreachable. The echoed marker has this `size`, and has
    /// overtaken others.
    pub(super) fn ends_outage(&self, size: DatagramSize, overtaken: usize, now: Time) -> bool {
        size.has_data()
            && self.lost_in_a_row as usize + overtaken >= OUTAGE_MARKERS
            && now.since(self.data_arrived_at) >= OUTAGE_MIN
    }

    /// Counts the markers that were lost since data last arrived. `size` belongs to the echoed marker.
    pub(super) const fn count_losses_in_a_row(&mut self, size: DatagramSize, lost: u32, now: Time) {
        if size.has_data() {
            self.data_arrived_at = now;
            self.lost_in_a_row = 0;
        } else {
            self.lost_in_a_row = self.lost_in_a_row.saturating_add(lost);
        }
    }

    /// Handles an echo, and returns the limit if it was lowered. `sent` is the current send position.
    pub(super) fn on_echo(&mut self, feedback: Feedback, sent: u64, paths: usize, now: Time) -> Option<u64> {
        let waited = now.since(core::mem::replace(&mut self.last_echo_at, now));
        if now >= self.random_until {
            self.random_percent = 0;
        }
        if feedback.position <= self.interval.start {
            return None;
        }

        let interval = &mut self.interval;
        interval.bytes += feedback.bytes;
        interval.duration += waited.min(feedback.sample + PAUSE_MAX);
        interval.elapsed = interval.elapsed.saturating_add(waited);
        interval.echoed += feedback.echoed;
        interval.lost += feedback.lost;
        interval.counted += feedback.lost.min(RUN_MAX);

        let Interval { duration, elapsed, echoed, counted, .. } = *interval;
        let is_clean = !self.exceeds(Threshold { markers: 2, ..LIMITED }, counted);
        let is_overdue = self.is_active() && elapsed >= INTERVAL_MAX && is_clean;
        if duration < INTERVAL_MIN.max(feedback.sample) && echoed < u32::from(u16::MAX) {
            return None;
        }

        if self.is_heavy() {
            self.lower(paths, now);
            self.restart(sent);
            return self.rate();
        }
        if is_overdue || echoed + counted >= INTERVAL_MARKERS {
            self.usual_sum -= self.usual_sum / USUAL_INTERVALS;
            self.usual_sum += self.interval.loss_percent().min(USUAL_PERCENT_MAX);
            self.raise();
            self.restart(feedback.position);
        }
        None
    }

    fn lower(&mut self, paths: usize, now: Time) {
        let percent = self.interval.loss_percent();
        let floor = (SHARED_RATE_MIN / paths.max(1) as u64).max(RATE_MIN);
        let earlier = self.limit.filter(|limit| limit.reductions > 0);

        let is_unaffected = |limit: Limit| {
            (limit.reductions >= REDUCTIONS_MAX || limit.rate <= floor) && percent * 2 > limit.first_percent
        };
        let Interval { echoed, lost, .. } = self.interval;
        if earlier.is_some_and(is_unaffected) && lost * 100 <= (echoed + lost) * RANDOM_PERCENT_MAX {
            self.random_percent = percent;
            self.random_until = now + RANDOM_FOR;
            self.limit = None;
            return;
        }

        // Random loss is no reason to send less, so add it to what was delivered.
        let delivered =
            self.interval.delivery_rate().saturating_mul(100) / u64::from(100 - self.random_percent).max(1);
        let rate = self.rate().map_or(delivered, |rate| delivered.clamp(rate / 3, rate));
        self.limit = Some(Limit {
            rate: (rate - rate / 5).max(floor),
            reductions: earlier.map_or(1, |limit| limit.reductions.saturating_add(1)),
            first_percent: earlier.map_or(percent, |limit| limit.first_percent),
            increases: 0,
        });
    }

    fn raise(&mut self) {
        self.limit = self.limit.and_then(|limit| {
            let increase = INCREASES.get(usize::from(limit.increases))?;
            let rate = limit.rate.saturating_add(limit.rate / 16 * increase);
            Some(Limit { rate, reductions: 0, increases: limit.increases + 1, ..limit })
        });
    }
}

#[cfg(test)]
mod tests;
