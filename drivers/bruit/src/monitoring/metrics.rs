//! A member's counters, gauges and health warnings. The agent and the library report the same ones.

pub mod gauges;
pub mod prometheus;
mod requests;

use bruit_core::election::Leadership;
use bruit_core::locks::LockState;
use bruit_core::shards::ShardChange;
use bruit_core::{Node, Notice, Time};
use serde::{Deserialize, Serialize};

use crate::monitoring::health::HealthWarning;
use crate::schedule::ScheduleStatus;

/// A snapshot of a member's counters, gauges and health warnings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Metrics {
    /// The member's name.
    pub name: String,
    /// The member's id, as the logs show it.
    pub id: String,
    /// The cluster's name.
    pub cluster: String,
    /// The metrics that only increase.
    pub counters: Vec<Metric>,
    /// The metrics that can increase and decrease.
    pub gauges: Vec<Metric>,
    /// The active health warnings.
    #[serde(default, rename = "concerns")]
    pub warnings: Vec<HealthWarning>,
    /// The schedules whose locks this member holds, and on the leader all stored ones. They can be 15 s old,
    /// or from before the current run. `success_due` is 0 if a record is blocked or unreadable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<ScheduleStatus>,
}

impl Metrics {
    /// The HTTP content type of [`to_prometheus`](Self::to_prometheus).
    pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

    /// Reads the node's own metrics. The caller adds the driver's counters.
    pub(crate) fn of(node: &Node, name: &str, now: Time, warnings: Vec<HealthWarning>) -> Self {
        let counters = node.stats().iter().map(|(name, value, help)| Metric::new(name, value, help));
        let mut gauges = gauges::all(node, now, &warnings);
        gauges.extend(requests::gauges(node));

        Self {
            name: name.to_owned(),
            id: node.id().to_string(),
            cluster: node.config().cluster.clone(),
            counters: counters.chain(requests::counters(node)).collect(),
            gauges,
            warnings,
            schedules: Vec::new(),
        }
    }

    /// Returns the value of the counter or gauge with this name, such as `members_alive`.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<u64> {
        self.counters.iter().chain(&self.gauges).find(|metric| metric.name == name).map(|metric| metric.value)
    }

    /// Formats the metrics in the text format of Prometheus, with the labels `cluster` and `node`.
    #[must_use]
    pub fn to_prometheus(&self) -> String {
        prometheus::render(self, prometheus::Labels::Own)
    }
}

/// One counter or gauge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Metric {
    /// The name. Prometheus gets it with the prefix `bruit_`, and a counter also with the suffix `_total`.
    pub name: String,
    /// The current value.
    pub value: u64,
    /// The description.
    pub help: String,
}

impl Metric {
    pub(crate) fn new(name: &str, value: u64, help: &str) -> Self {
        Self { name: name.to_owned(), value, help: help.to_owned() }
    }
}

/// Counts the events that a gauge would miss between two scrapes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct EventCounters {
    /// The fencing token of the latest known leader.
    token: Option<u64>,
    leader_changes: u64,
    locks_acquired: u64,
    locks_lost: u64,
    shards_lost: u64,
    pub(crate) task_failures: u64,
}

impl EventCounters {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other notices are not counted")]
    pub(crate) fn count(&mut self, notice: &Notice<'_>) {
        match notice {
            Notice::Leadership(Leadership::Leading { token } | Leadership::Following { token, .. }) => {
                self.leader_changes += u64::from(self.token != Some(*token));
                self.token = Some(*token);
            }
            Notice::Lock { state: LockState::Held { .. }, .. } => self.locks_acquired += 1,
            Notice::Lock { state: LockState::Lost { .. }, .. } => self.locks_lost += 1,
            Notice::Shard { change: ShardChange::Lost { .. }, .. } => self.shards_lost += 1,
            _ => {}
        }
    }

    pub(crate) fn values(&self) -> [Metric; 5] {
        [
            ("leader_changes", self.leader_changes, "Elected leaders seen by this member."),
            ("locks_acquired", self.locks_acquired, "Locks granted to this member."),
            ("locks_lost", self.locks_lost, "Locks that this member lost while it held them."),
            ("shards_lost", self.shards_lost, "Shards that this member lost instead of handing them over."),
            (
                "task_failures",
                self.task_failures,
                "Tasks of shards and singletons that failed, panicked or returned early.",
            ),
        ]
        .map(|(name, value, help)| Metric::new(name, value, help))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_leader_change_or_lost_lock_is_counted_once() {
        let mut counters = EventCounters::default();
        let leading = |token| Leadership::Leading { token };
        for leadership in [leading(1), Leadership::Vacant, leading(1), leading(2)] {
            counters.count(&Notice::Leadership(leadership));
        }
        counters.count(&Notice::Lock { name: "job".into(), state: LockState::Lost { token: 3 } });

        assert_eq!(counters.values().map(|counter| counter.value), [2, 0, 1, 0, 0]);
    }
}
