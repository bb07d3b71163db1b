//! The term for which a leader renews its lease (rule E26).
//!
//! Any term up to `election.lease` is safe, so this module affects only the failover time and the stability
//! of the leader.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::time::Time;
use crate::config::{LEASE_RENEWALS, TERM_RENEWALS};

/// A term lasts for at least this many response timeouts.
const TIMEOUTS_PER_TERM: u32 = 8;

/// A term is this many times as long as the longest recent delay of a renewal.
const HEADROOM: u32 = 4;

/// The term shrinks by `1 / DECAY` of the time for which the node has led.
const DECAY: u32 = 200;

/// The timing of a leader's renewals.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Term {
    /// The send time of the latest request that a majority has granted.
    renewed: Time,
    /// When the next renewal is due.
    due: Time,
    /// The term that recent delays require.
    needed: Duration,
}

impl Term {
    /// Returns the term for a renewal that is sent now. `minimum` is the configured term.
    pub(super) fn next(&self, minimum: Duration, timeout: Duration, now: Time) -> Duration {
        let overdue = now.since(self.due);
        minimum.max(self.needed).max(overdue.saturating_mul(HEADROOM)).max(timeout * TIMEOUTS_PER_TERM)
    }

    /// Notes that the request from `sent` was granted. Returns when the next renewal is due.
    pub(super) fn on_granted(&mut self, sent: Time, term: Option<Duration>, lease: Duration) -> Time {
        self.renewed = sent;
        self.due = sent + term.map_or(lease / LEASE_RENEWALS, |term| term / TERM_RENEWALS);
        self.due
    }

    /// Measures the delay of the renewal from `sent`, which is granted now. That includes any time for which
    /// it was overdue, so a pause of this process counts too.
    pub(super) fn measure(&mut self, sent: Time, lease: Duration, now: Time) {
        let decayed = self.needed.saturating_sub(sent.since(self.renewed) / DECAY);
        let delay = now.since(self.due.min(sent));
        self.needed = decayed.max(delay.saturating_mul(HEADROOM)).min(lease);
    }
}
