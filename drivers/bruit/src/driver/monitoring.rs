//! The driver's part of readiness, health warnings and metrics.

use bruit_core::Readiness;
use bruit_core::quorum::Reason;

use super::Driver;
use super::schedules::ExportedSchedules;
use crate::monitoring::health::{self, HealthWarning, RecentWarnings, WarningChanges, WarningId};
use crate::monitoring::metrics::{EventCounters, Metric, Metrics};
use crate::monitoring::stop::StopReason;

/// The gauges that are 0 on a stopped member. The node keeps its last state, and the alerts take the maximum over
/// the cluster, so one stopped process would silence them.
const RUNNING_GAUGES: [&str; 10] = [
    "ready",
    "has_quorum",
    "has_leader",
    "is_leader",
    "lease_term_ms",
    "locks_held",
    "locks_waiting",
    "shards_owned",
    "shards_unowned",
    "registers_unavailable",
];

/// What monitoring needs besides the node.
#[derive(Debug, Default)]
pub(crate) struct Monitoring {
    /// The member's name. The node has no record of this member until it runs.
    pub(crate) name: String,
    /// The configured names of the first voters.
    pub(crate) voters: Vec<String>,
    pub(crate) counters: EventCounters,
    pub(crate) warnings: RecentWarnings,
    pub(crate) socket_warnings: Vec<HealthWarning>,
    changes: WarningChanges,
    pub(super) schedules: ExportedSchedules,
    /// The cause of the stop, if a notice has announced one.
    pub(crate) stop_reason: Option<StopReason>,
}

impl Driver {
    /// Returns whether the member is ready, and if not, why. A stopped node is never ready.
    #[must_use]
    pub(crate) fn readiness(&self) -> Readiness {
        if self.is_stopped() {
            return Readiness::NotUp(Reason::NotRunning);
        }
        self.node.readiness(self.clock.now())
    }

    /// Returns why the node has stopped, or `None` while it runs.
    #[must_use]
    pub(crate) fn stop_reason(&self) -> Option<StopReason> {
        if self.has_panicked() {
            return Some(StopReason::Panicked);
        }
        self.is_stopped().then(|| self.monitoring.stop_reason.clone().unwrap_or(StopReason::Requested))
    }

    /// Returns the counters, the gauges and the health warnings. Takes time linear in the number of members.
    #[must_use]
    pub(crate) fn metrics(&self) -> Metrics {
        let mut warnings = self.state_warnings();
        warnings.extend(self.error_warnings());

        let mut metrics = Metrics::of(&self.node, &self.monitoring.name, self.clock.now(), warnings);
        metrics.counters.extend(self.monitoring.counters.values());
        metrics.schedules = self.exported_schedules();
        metrics.counters.push(Metric::new(
            "runtime_stall_seconds",
            self.supervisors.blocked_total.as_secs(),
            "Total time of the periods of at least one lease in which the runtime of this member's tasks was blocked.",
        ));
        metrics.gauges.push(Metric::new(
            "runtime_blocked_seconds",
            self.runtime_blocked_for().map_or(0, |time| time.as_secs().max(1)),
            "Time for which the runtime of this member's shards or singletons has run no task, from one lease on.",
        ));

        if self.is_stopped() {
            for gauge in
                metrics.gauges.iter_mut().filter(|gauge| RUNNING_GAUGES.contains(&gauge.name.as_str()))
            {
                gauge.value = 0;
            }
        }
        metrics
    }

    /// Returns the warnings that follow from the current state.
    fn state_warnings(&self) -> Vec<HealthWarning> {
        if let Some(reason) = self.stop_reason() {
            return vec![HealthWarning::new(WarningId::Stopped, reason.to_string())];
        }

        let wall_nanos = self.environment.calendar_nanos();
        let mut warnings = health::of(&self.node, self.clock.now(), wall_nanos, &self.monitoring.voters);
        let dir = self.store.as_ref().and_then(|store| store.dir.as_ref());
        warnings.extend(dir.is_some_and(|dir| dir.has_register_archive()).then(health::register_archive));
        warnings
            .extend(dir.is_some_and(|dir| dir.cannot_recognise_copies()).then(health::unrecognised_copies));
        let archive = dir.and_then(|dir| dir.first_kv_archive());
        warnings.extend(archive.map(|(path, archive)| health::kv_archive(path, &archive.tag, archive.keys)));
        warnings.extend(self.runtime_blocked_for().map(health::blocked_runtime));
        warnings.extend(self.monitoring.socket_warnings.iter().cloned());
        warnings
    }

    /// Returns the warnings that recent errors have raised.
    fn error_warnings(&self) -> Vec<HealthWarning> {
        let has_ended = |id| {
            id == WarningId::WriteFailed && self.unwritten_slots().is_empty()
                || id == WarningId::KeyFileNotUpdated && self.key_changes().next().is_none()
        };
        self.monitoring.warnings.active(self.clock.now()).filter(|warning| !has_ended(warning.id)).collect()
    }

    /// Reports the health warnings that have started or ended since the last check.
    pub(super) fn report_warning_changes(&mut self) {
        let now = self.clock.now();
        if !self.monitoring.changes.is_due(now) || self.is_leaving() {
            return;
        }

        let mut warnings = self.state_warnings();
        warnings.extend(health::lasting_unreadiness(self.readiness()));
        let logged = self.error_warnings();

        for change in self.monitoring.changes.update(&warnings, &logged, now) {
            self.report_trouble(change);
        }
    }
}
