//! Tracks the store entries that another member is sending to this node alone (rule C17).
//!
//! While they arrive, asking other members would fetch the same entries again, over the same link.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;
use crate::base::time::Time;

/// More data is expected for this many times the longest pause between its fragments, within the limit.
const PAUSE_FACTOR: u32 = 4;
const WAIT_MAX: Duration = Duration::from_secs(5);
/// A payload with fewer fragments is probably the last one of its response.
const FULL_PAYLOAD_FRAGMENTS: u8 = 8;

/// The member whose response is arriving.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RepairSource {
    pub(crate) id: NodeId,
    pub(crate) last_fragment_at: Time,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct IncomingRepair {
    source: Option<NodeId>,
    /// The first and the latest fragment of a series of responses.
    since: Time,
    last_fragment_at: Time,
    longest_pause: Duration,
    expected_until: Time,
}

impl IncomingRepair {
    /// Records a fragment that leaves its payload incomplete. The rest is expected for at least `timeout`.
    pub(super) fn on_fragment(&mut self, from: NodeId, timeout: Duration, now: Time) {
        if self.record(from, now) {
            self.expected_until = now + self.wait().max(timeout);
        }
    }

    /// Records the fragment that completes a payload of `count` fragments.
    pub(super) fn on_payload(&mut self, from: NodeId, count: u8, now: Time) {
        if self.record(from, now) {
            self.expected_until = if count >= FULL_PAYLOAD_FRAGMENTS { now + self.wait() } else { now };
        }
    }

    /// Returns false if the response of another member is still arriving.
    fn record(&mut self, from: NodeId, now: Time) -> bool {
        let pause = now.since(self.last_fragment_at);
        let is_expected = now < self.expected_until;
        if is_expected && self.source != Some(from) {
            return false;
        }

        if self.source.is_none() || pause >= WAIT_MAX {
            self.since = now;
        }
        self.longest_pause =
            if is_expected { pause.max(self.longest_pause * 63 / 64) } else { Duration::ZERO };
        self.source = Some(from);
        self.last_fragment_at = now;
        true
    }

    fn wait(&self) -> Duration {
        (self.longest_pause * PAUSE_FACTOR).min(WAIT_MAX)
    }

    pub(super) fn source(&self, now: Time) -> Option<RepairSource> {
        let id = self.source.filter(|_| now < self.expected_until)?;
        Some(RepairSource { id, last_fragment_at: self.last_fragment_at })
    }

    /// Returns for how long responses have been arriving without a long pause.
    pub(super) fn duration(&self, now: Time) -> Duration {
        if now.since(self.last_fragment_at) < WAIT_MAX {
            self.last_fragment_at.since(self.since)
        } else {
            Duration::ZERO
        }
    }
}
