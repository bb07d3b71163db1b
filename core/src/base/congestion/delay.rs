//! Estimates the queueing delay of a path, and tells a queue from jitter and from a longer route.

use alloc::boxed::Box;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::round_trip::RoundTrip;
use crate::base::time::{Time, nanos};

/// The queueing delay above which the window shrinks. It is just above one period of a CPU quota, which is
/// the longest that a throttled process pauses.
pub(super) const DELAY_MAX: Duration = Duration::from_millis(120);
/// A loss is attributed to a full queue only if the queueing delay is at least this long.
const DELAY_MIN: Duration = Duration::from_millis(4);
/// The longest delay that can count as jitter.
const JITTER_MAX: Duration = Duration::from_millis(90);
/// If the delay stays high for this long although the window is at its minimum, this path's traffic is not
/// the cause. A TCP flow may be filling the queue, for example.
const EXTERNAL_DELAY_AFTER: Duration = Duration::from_secs(5);
/// A shorter level delay is not taken for a longer route, because a short queue that is full looks the same.
const DETOUR_MIN: Duration = Duration::from_millis(30);
/// The number of level round trips that shows a longer route. Other flows can keep a queue level for fewer.
const PLATEAU_SAMPLES_MIN: u64 = 12;

/// What the delay means for the window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Acceptable,
    Delayed,
    /// The delay is no queue of this path, so the window from before it still applies.
    RouteChanged {
        window: u64,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Delay {
    smoothed: RoundTrip,
    /// The round trip without queueing.
    base: Option<Duration>,
    /// The longest recent round trip with almost nothing in flight. Its excess over `base` is jitter.
    longest_unloaded: Duration,
    /// The latest samples. Their minimum filters out some jitter.
    recent: [Duration; 3],
    episode: Option<Box<Episode>>,
}

/// A period in which there seems to be a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Episode {
    window_before: u64,
    /// The time since which the delay has been too long although the window is at its minimum.
    minimal_since: Option<Time>,
    plateau: Plateau,
}

/// A period in which the round trip has hardly changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Plateau {
    since: Time,
    /// The lowest and the highest values so far.
    round_trips: (Duration, Duration),
    in_flight: (u64, u64),
    echoed: u64,
    lost: u64,
}

impl Plateau {
    const fn new(round_trip: Duration, in_flight: u64, now: Time) -> Self {
        Self {
            since: now,
            round_trips: (round_trip, round_trip),
            in_flight: (in_flight, in_flight),
            echoed: 0,
            lost: 0,
        }
    }

    /// Adds a sample, and starts again if the round trips now differ by more than `tolerance`.
    fn extend(&mut self, round_trip: Duration, in_flight: u64, lost: u32, tolerance: Duration, now: Time) {
        self.round_trips = (self.round_trips.0.min(round_trip), self.round_trips.1.max(round_trip));
        self.in_flight = (self.in_flight.0.min(in_flight), self.in_flight.1.max(in_flight));
        self.echoed += 1;
        self.lost += u64::from(lost);

        if self.round_trips.1 - self.round_trips.0 > tolerance {
            *self = Self::new(round_trip, in_flight, now);
        }
    }

    /// Whether the data in flight has varied widely meanwhile. A queue would have followed it, or overflowed.
    fn is_longer_route(&self, now: Time) -> bool {
        now.since(self.since) >= self.round_trips.1 * 2
            && self.in_flight.1 >= self.in_flight.0 * 2
            && self.echoed >= PLATEAU_SAMPLES_MIN
            && self.lost * 4 <= self.echoed
    }
}

impl Delay {
    pub(super) const fn base(&self) -> Option<Duration> {
        self.base
    }

    pub(super) fn seed(&mut self, unloaded: impl FnOnce() -> Option<Duration>) {
        self.base = self.base.or_else(unloaded);
    }

    pub(super) fn seed_jitter(&mut self, longest: Duration) {
        if self.base.is_some_and(|base| longest <= base + JITTER_MAX) {
            self.longest_unloaded = self.longest_unloaded.max(longest);
        }
    }

    pub(super) fn measure(&mut self, sample: Duration, is_unloaded: bool) {
        self.smoothed.measure_path(sample);
        let base = self.base.map_or(sample, |base| base.min(sample));
        self.base = Some(base);
        self.recent.rotate_right(1);
        self.recent[0] = sample;

        if is_unloaded && sample <= base + JITTER_MAX {
            let decayed = base + self.jitter() * 15 / 16;
            self.longest_unloaded = sample.max(decayed);
        }
    }

    pub(super) fn current(&self) -> Duration {
        self.recent.into_iter().fold(Duration::MAX, Duration::min)
    }

    pub(super) fn timeout(&self) -> Duration {
        self.smoothed.timeout().unwrap_or_default()
    }

    pub(super) fn queueing(&self) -> Duration {
        self.current().saturating_sub(self.base.unwrap_or_default())
    }

    fn jitter(&self) -> Duration {
        self.longest_unloaded.saturating_sub(self.base.unwrap_or_default()).min(JITTER_MAX)
    }

    /// Forgets the jitter, because it may have been the queue of other senders.
    pub(super) const fn forget_jitter(&mut self) {
        self.longest_unloaded = Duration::ZERO;
    }

    /// Takes a sample as the round trip without queueing, even if it is longer. The jitter stays.
    pub(super) fn rebase(&mut self, sample: Duration) {
        self.longest_unloaded = sample + self.jitter();
        self.base = Some(sample);
        self.recent = [sample; 3];
        self.episode = None;
    }

    /// Whether there is a queue that jitter does not explain.
    pub(super) fn has_queue(&self) -> bool {
        let spread = self.recent.into_iter().fold(Duration::ZERO, Duration::max) - self.current();
        // A few samples understate the jitter, and a stream that stays in order always meets its maximum. A
        // long jitter gets a smaller margin, because it may be the queue of other senders.
        let jitter = (self.jitter() * 5 / 2).min(JITTER_MAX).max(self.jitter() * 3 / 2);
        let noise = jitter.max(spread).max(self.base.unwrap_or_default() / 16);
        self.queueing() > DELAY_MIN.max(noise)
    }

    /// Whether a queue has begun to build up.
    pub(super) fn is_rising(&self) -> bool {
        self.queueing() >= DELAY_MAX / 4 + self.jitter() + self.base.unwrap_or_default() / 16
    }

    /// Returns the part of the bytes in flight that is not waiting in a queue. It equals the delivery rate
    /// times the round trip without queueing.
    pub(super) fn without_queue(&self, in_flight: u64) -> u64 {
        let current = nanos(self.current()).max(1);
        let unloaded = nanos(self.base.unwrap_or_default() + self.jitter()).min(current);
        u64::try_from(u128::from(in_flight) * u128::from(unloaded) / u128::from(current)).unwrap_or(in_flight)
    }

    /// Judges the latest sample, whose marker followed `in_flight` bytes and `lost` lost markers.
    pub(super) fn judge(
        &mut self,
        window: u64,
        is_minimal: bool,
        in_flight: u64,
        lost: u32,
        now: Time,
    ) -> Verdict {
        let queueing = self.queueing();
        let is_delayed = queueing > DELAY_MAX;
        if !is_delayed && !self.has_queue() {
            self.episode = None;
            return Verdict::Acceptable;
        }

        let current = self.current();
        let plateau = Plateau::new(current, in_flight, now);
        let episode = self
            .episode
            .get_or_insert_with(|| Box::new(Episode { window_before: window, minimal_since: None, plateau }));
        episode.plateau.extend(current, in_flight, lost, queueing / 4, now);
        episode.minimal_since = (is_minimal && is_delayed).then(|| episode.minimal_since.unwrap_or(now));

        // Stop backing off eventually, or a competing flow would starve this path.
        let is_external = episode.minimal_since.is_some_and(|since| now.since(since) >= EXTERNAL_DELAY_AFTER);
        let is_held_back = queueing >= DETOUR_MIN && episode.window_before >= window * 2;
        let (base, window) = if is_held_back && episode.plateau.is_longer_route(now) {
            (episode.plateau.round_trips.0, episode.window_before)
        } else if is_external {
            (current, window)
        } else {
            return if is_delayed { Verdict::Delayed } else { Verdict::Acceptable };
        };

        self.base = Some(base);
        self.episode = None;
        Verdict::RouteChanged { window }
    }
}

#[cfg(test)]
mod tests;
