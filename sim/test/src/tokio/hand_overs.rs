//! Warns if a service loses a shard that it was asked to hand over, although no fault kept it from doing so.
//!
//! Such a service is safe, so no property fails. But each of its deployments pauses those shards.

use core::time::Duration;
use std::sync::Arc;

use bruit_core::shards::ShardChange;
use bruit_core::sorted::SortedMap;
use bruit_core::text::quoted;
use bruit_core::{Notice, Time};

use super::warnings::Warnings;
use crate::base::Index;
use crate::kernel::{Check, Cluster, Happening, Violation};
use crate::network::{DropReason, Fate};
use crate::process::Untyped;

/// The time that a task has to return. Earlier faults can end its shard sooner than that.
const RETURN_TIME: Duration = Duration::from_secs(1);

pub(super) struct HandOvers {
    seed: u64,
    warnings: Arc<Warnings>,
    /// The time at which each shard was to be released, if no fault has been seen since then.
    requested: SortedMap<(Index, String, u16), Time>,
}

impl HandOvers {
    pub(super) const fn new(seed: u64, warnings: Arc<Warnings>) -> Self {
        Self { seed, warnings, requested: SortedMap::new() }
    }

    fn on_change(&mut self, key: (Index, String, u16), change: ShardChange, cluster: &Cluster<Untyped>) {
        let requested = self.requested.remove(&key);
        let is_undisturbed = cluster.running().count() == cluster.len();

        match (change, requested) {
            (ShardChange::Release { .. }, _) if is_undisturbed => {
                _ = self.requested.insert(key, cluster.now())
            }
            (ShardChange::Lost { .. }, Some(since))
                if is_undisturbed && cluster.now().since(since) >= RETURN_TIME =>
            {
                let (node, set, shard) = key;
                let text = format!(
                    "failed hand-over: {node} lost shard {shard} of {} at {}, because it had not released it since \
                     {since}. Each deployment will pause that shard. End its task, or drop the `Shard`, once \
                     `Shard::ended` returns",
                    quoted(&set),
                    cluster.now()
                );
                self.warnings.add("hand-over", self.seed, text);
            }
            _ => {}
        }
    }
}

impl Check<Cluster<Untyped>> for HandOvers {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other events do not delay a hand-over")]
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Untyped>) -> Result<(), Violation> {
        match happening {
            Happening::Notice { node, notice: Notice::Shard { set, shard, change } } => {
                self.on_change((*node, set.to_string(), *shard), *change, cluster);
            }
            Happening::Sent { fate: Fate::Dropped(DropReason::Crashed), .. } => {}
            Happening::Sent { fate: Fate::Dropped(_), .. }
            | Happening::Injected { .. }
            | Happening::Paused { .. }
            | Happening::Crashed { .. } => self.requested.clear(),
            // The last checkpoint waits for the registers, so their failure excuses the service too.
            Happening::Handled { node } if !self.requested.is_empty() => {
                let waits = cluster.node(*node).is_some_and(|node| node.registers().pending() > 0);
                let is_overdue = |since: &Time| cluster.now().since(*since) >= RETURN_TIME;
                self.requested.retain(|(owner, ..), since| !(waits && owner == node && is_overdue(since)));
            }
            _ => {}
        }
        Ok(())
    }
}
