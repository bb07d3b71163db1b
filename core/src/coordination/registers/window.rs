//! The bytes of requests that a member may have at the leader (rule I14).
//!
//! The congestion window protects the path. This window protects the leader's queue, which the path does not
//! show.

use serde::Serialize;

use crate::base::limits::{REGISTER_CAPACITY_MAX, REGISTER_REQUESTS_MAX};
use crate::transport::congestion::INITIAL_WINDOW_BYTES;

/// The approximate size of a request's message without the key and the value.
const MESSAGE_OVERHEAD_BYTES: usize = 44;
/// The approximate size of a request at the leader without the key and the value.
const REQUEST_OVERHEAD_BYTES: usize = 96;
/// Short requests count as this long, so that the initial window has room for `REGISTER_REQUESTS_MAX` of
/// them.
const COST_MIN: usize = INITIAL_WINDOW_BYTES / REGISTER_REQUESTS_MAX;
/// One member can fill the largest round, and the next one.
const BYTES_MAX: usize = 512 << 10;

/// Returns the space that a request with this payload takes in the window.
pub(super) fn cost(payload_bytes: usize) -> usize {
    (payload_bytes + REQUEST_OVERHEAD_BYTES).max(COST_MIN)
}

/// The totals of the requests that have been sent.
#[derive(Default)]
pub(super) struct InFlight {
    /// The space that the short ones take in the window, and on the path to the leader.
    pub(super) short_cost: usize,
    pub(super) encoded_bytes: usize,
    /// The space that the long ones take. It holds up only other long ones.
    pub(super) long_cost: usize,
}

impl InFlight {
    pub(super) fn add(&mut self, payload_bytes: usize, inline_bytes: usize) {
        if payload_bytes > inline_bytes {
            self.long_cost += cost(payload_bytes);
        } else {
            self.short_cost += cost(payload_bytes);
            self.encoded_bytes += payload_bytes + MESSAGE_OVERHEAD_BYTES;
        }
    }

    pub(super) const fn cost(&self) -> usize {
        self.short_cost + self.long_cost
    }
}

/// What a result shows about the leader's load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    /// The next round had room for the request.
    Light,
    /// The request has waited for a later round, or the leader does not say.
    Full,
    /// The request has waited for so long that the leader has refused it, or its caller has given up.
    Excessive,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Window {
    bytes: usize,
    /// The latest request that was pending while half of the window was in use.
    used_until_seq: u64,
}

impl Default for Window {
    fn default() -> Self {
        Self { bytes: INITIAL_WINDOW_BYTES, used_until_seq: 0 }
    }
}

impl Window {
    /// Returns the bytes below which another request may be sent. It is never zero.
    pub(super) const fn bytes(self) -> usize {
        self.bytes
    }

    pub(super) const fn is_reduced(self) -> bool {
        self.bytes < INITIAL_WINDOW_BYTES
    }

    /// Returns the number of requests that may be pending.
    pub(super) fn capacity(self) -> usize {
        (self.bytes / COST_MIN).clamp(REGISTER_REQUESTS_MAX, REGISTER_CAPACITY_MAX)
    }

    pub(super) const fn on_sent(&mut self, last_seq: u64, in_flight: usize) {
        if in_flight * 2 >= self.bytes {
            self.used_until_seq = last_seq;
        }
    }

    /// Undoes the growth after a sent request has got no result. The window does not count the size of
    /// results, which may be too much for the return path.
    pub(super) fn on_timeout(&mut self) {
        self.bytes = self.bytes.min(INITIAL_WINDOW_BYTES);
    }

    /// Adapts the window to the result of a request that costs `cost`. `in_flight` is the cost of the other
    /// ones.
    pub(super) fn on_result(&mut self, seq: u64, cost: usize, load: Load, in_flight: impl FnOnce() -> usize) {
        let is_reduced = self.is_reduced();
        let bytes = match load {
            Load::Light if is_reduced || seq <= self.used_until_seq => self.bytes + cost,
            Load::Light => self.bytes,
            // A queue at the leader leads back to the initial window.
            Load::Full if is_reduced => self.bytes + cost / 4,
            Load::Full => self.bytes.saturating_sub(cost / 2).max(INITIAL_WINDOW_BYTES),
            // The excess then waits on this member, where it costs no traffic.
            Load::Excessive => self.bytes.saturating_sub(cost).min(in_flight()),
        };
        self.bytes = bytes.clamp(1, BYTES_MAX);
    }
}
