//! Shows where a cluster wastes its capacity, for the trace of a situation.

use std::collections::BTreeMap;

use crate::cluster::Cluster;
use crate::links::Link;

/// The members' counters that show repairs and their useless copies.
const SHOWN_COUNTERS: [&str; 7] = [
    "broadcasts_received",
    "broadcasts_duplicate",
    "broadcasts_served",
    "incomplete_dropped",
    "maps_served",
    "kv_served",
    "register_requests_refused",
];

/// The counters of all links and members at one instant.
#[derive(Default)]
pub(super) struct Totals {
    links: BTreeMap<(&'static str, usize), Link>,
    counters: BTreeMap<&'static str, u64>,
}

impl Totals {
    pub(super) fn of<T>(cluster: &Cluster<'_, T>) -> Self {
        let mut totals = Self::default();
        for (direction, links) in [("uplink", &cluster.links.uplinks), ("downlink", &cluster.links.downlinks)]
        {
            totals.links.extend(links.iter().enumerate().map(|(index, link)| ((direction, index), *link)));
        }

        for member in 0..cluster.links.downlinks.len() {
            for (name, value, _) in cluster.node(member).stats().iter() {
                *totals.counters.entry(name).or_default() += value;
            }
        }
        totals
    }

    /// Describes the busiest link and the repairs since `earlier`, which was this many seconds ago.
    pub(super) fn describe_since(&self, earlier: &Self, seconds: f64) -> String {
        let changes = self.links.iter().map(|(key, link)| {
            let before = earlier.links.get(key).copied().unwrap_or_default();
            let offered = link.offered_bytes - before.offered_bytes;
            let dropped = link.dropped_bytes - before.dropped_bytes;
            (key, (link.busy_time - before.busy_time) / seconds, dropped / offered.max(1.0))
        });
        let ((direction, index), busy, dropped) =
            changes.max_by(|one, other| one.1.total_cmp(&other.1)).expect("a cluster has links");
        let mut text =
            format!("{direction} {index} is {:.0} % busy, and drops {:.0} %", busy * 100.0, dropped * 100.0);

        for name in SHOWN_COUNTERS {
            // A restart resets a member's counters.
            let count = |totals: &Self| totals.counters.get(name).copied().unwrap_or(0);
            let change = count(self).saturating_sub(count(earlier));
            if change > 0 {
                text += &format!(", {name} {change}");
            }
        }
        text
    }
}
