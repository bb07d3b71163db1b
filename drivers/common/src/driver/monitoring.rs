//! The driver's part of readiness and metrics.

use bruit_core::Readiness;
use bruit_core::quorum::Reason;

use super::Driver;
use crate::health::{self, RecentWarnings};
use crate::metrics::{EventCounters, Metrics};

/// What monitoring needs besides the node.
#[derive(Debug, Default)]
pub(crate) struct Monitoring {
    /// The member's name. The node has no record of this member until it runs.
    pub(crate) name: String,
    /// The configured names of the first voters.
    pub(super) voters: Vec<String>,
    pub(crate) counters: EventCounters,
    pub(super) warnings: RecentWarnings,
}

impl Driver {
    /// Returns whether the member is ready, and if not, why. A stopped node is never ready.
    #[must_use]
    pub fn readiness(&self) -> Readiness {
        if self.is_stopped() {
            return Readiness::NotUp(Reason::NotRunning);
        }
        self.node.readiness(self.clock.now())
    }

    /// Returns the counters, the gauges and the health warnings. Takes time linear in the number of members.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        let Monitoring { name, voters, counters, warnings: recent } = &self.monitoring;
        let now = self.clock.now();

        let mut warnings = health::of(&self.node, now, self.environment.calendar_nanos(), voters);
        warnings.extend(recent.active(now));
        if !self.unwritten_slots().is_empty() {
            warnings.extend(recent.write_failure());
        }

        let mut metrics = Metrics::of(&self.node, name, now, warnings);
        metrics.counters.extend(counters.values());

        // A stopped node keeps its last state, in which it may have been ready.
        for gauge in metrics.gauges.iter_mut().filter(|gauge| gauge.name == "ready") {
            gauge.value = self.readiness().is_ready().into();
        }
        metrics
    }
}
