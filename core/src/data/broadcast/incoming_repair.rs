//! Tracks the store entries that other members are sending to this node alone (rule C17).
//!
//! While they arrive, asking other members would fetch the same entries again, over the same link.

use alloc::collections::VecDeque;
use core::time::Duration;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::Time;

/// More data is expected for this many times the longest pause between its fragments, within the limit.
const PAUSE_FACTOR: u32 = 4;
const WAIT_MAX: Duration = Duration::from_secs(5);
/// A payload with fewer fragments is probably the last one of its response.
const FULL_PAYLOAD_FRAGMENTS: u8 = 8;
/// A member outpaces all others if it has sent `OUTPACING_FRAGMENTS` of the last `COMPARED_FRAGMENTS`.
/// Members that share this node's link as their bottleneck get about equal parts of it.
const COMPARED_FRAGMENTS: usize = 32;
const OUTPACING_FRAGMENTS: usize = 24;

/// The member whose response is arriving.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RepairSource {
    pub(crate) id: NodeId,
    pub(crate) last_fragment_at: Time,
}

/// A series of responses from one member.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Series {
    /// The first and the latest fragment.
    since: Time,
    last_fragment_at: Time,
    longest_pause: Duration,
    expected_until: Time,
}

impl Series {
    fn wait(&self) -> Duration {
        (self.longest_pause * PAUSE_FACTOR).min(WAIT_MAX)
    }

    fn has_ended(&self, now: Time) -> bool {
        now.since(self.last_fragment_at) >= WAIT_MAX && now >= self.expected_until
    }
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct IncomingRepairs {
    series: SortedMap<NodeId, Series>,
    /// The senders of the last fragments, oldest first.
    recent_senders: VecDeque<NodeId>,
}

impl IncomingRepairs {
    /// Records a fragment that leaves its payload incomplete. The rest is expected for at least `timeout`.
    pub(super) fn on_fragment(&mut self, from: NodeId, timeout: Duration, now: Time) {
        let series = self.record(from, now);
        series.expected_until = now + series.wait().max(timeout);
    }

    /// Records the fragment that completes a payload of `count` fragments.
    pub(super) fn on_payload(&mut self, from: NodeId, count: u8, now: Time) {
        let series = self.record(from, now);
        series.expected_until = if count >= FULL_PAYLOAD_FRAGMENTS { now + series.wait() } else { now };
    }

    fn record(&mut self, from: NodeId, now: Time) -> &mut Series {
        if self.series.get(&from).is_none_or(|series| series.has_ended(now)) {
            self.series.retain(|_, series| !series.has_ended(now));
        }
        if self.recent_senders.len() == COMPARED_FRAGMENTS {
            self.recent_senders.pop_front();
        }
        self.recent_senders.push_back(from);

        let series = self.series.entry(from).or_insert(Series { since: now, ..Series::default() });

        let pause = now.since(core::mem::replace(&mut series.last_fragment_at, now));
        let is_expected = now < series.expected_until;
        series.longest_pause =
            if is_expected { pause.max(series.longest_pause * 63 / 64) } else { Duration::ZERO };
        series
    }

    /// Returns the member that has sent most of the last fragments, if there is one.
    pub(crate) fn fastest(&self) -> Option<NodeId> {
        let sent = |id: &NodeId| self.recent_senders.iter().filter(|sender| *sender == id).count();
        self.series.keys().copied().find(|id| sent(id) >= OUTPACING_FRAGMENTS)
    }

    /// Returns the member whose responses have been arriving for the longest time.
    pub(super) fn source(&self, now: Time) -> Option<RepairSource> {
        let arriving = self.series.iter().filter(|(_, series)| now < series.expected_until);
        let (id, series) = arriving.min_by_key(|(_, series)| series.since)?;
        Some(RepairSource { id: *id, last_fragment_at: series.last_fragment_at })
    }

    /// Whether a member's responses are arriving, or have paused for less than `timeout`.
    pub(crate) fn is_arriving(&self, from: NodeId, timeout: Duration, now: Time) -> bool {
        self.series
            .get(&from)
            .is_some_and(|series| now < series.expected_until.max(series.last_fragment_at + timeout))
    }

    /// Returns for how long responses have been arriving without a long pause.
    pub(super) fn duration(&self, now: Time) -> Duration {
        let current = self.series.values().filter(|series| !series.has_ended(now));
        current.map(|series| series.last_fragment_at.since(series.since)).max().unwrap_or_default()
    }
}
