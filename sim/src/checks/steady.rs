//! The precondition of the progress checks: no fault is active, all members consider each other alive, and a
//! path connects each pair. Load is not a fault, and neither is a broken link that a third member bridges.

use bruit_core::{MemberState, Time};

use super::changes::is_late;
use super::context::CheckContext;
use crate::base::Index;

/// The progress checks skip runs with more processes than this, because they must inspect every pair.
const PROCESSES_MAX: usize = 64;

/// A period without faults, in which the cluster must make progress.
pub(super) struct Steady {
    pub(super) since: Time,
    pub(super) members: Vec<Index>,
    /// Whether some members reach each other only through a third one.
    pub(super) has_broken_link: bool,
}

impl CheckContext<'_> {
    /// Returns the current fault-free period, if it began no later than `before`.
    pub(super) fn steady_since(&self, before: Time) -> Option<Steady> {
        let Self { world, nodes, .. } = self;
        let since = world.stable_since()?.max(world.changes.latest);
        if since > before
            || !world.changes.failing_disks.is_empty()
            || !world.delays.worst_since(before).write.is_zero()
            || nodes.is_translated()
            || nodes.len() > PROCESSES_MAX
        {
            return None;
        }

        let members: Vec<Index> = world.indices().filter(|index| nodes.is_member(*index)).collect();
        let is_linked =
            |a, b| a == b || world.is_connected(a, b) && self.knows_address(a, b) && self.knows_address(b, a);
        let is_alive_and_reachable = |a: Index, b: Index| {
            let is_alive = a == b || nodes.shown(a, world.id(b)) == Some(MemberState::Alive);
            is_alive && members.iter().any(|via| is_linked(a, *via) && is_linked(*via, b))
        };
        let pairs = || members.iter().flat_map(|a| members.iter().map(move |b| (*a, *b)));

        // A crashed member that is still considered alive delays requests until it is detected.
        let is_healthy = |index: &Index| {
            !is_late(*index, *nodes)
                && !world.has_duplicate(world.id(*index))
                && world.is_up(*index)
                && nodes.live(*index).len() == members.len()
        };
        if !members.iter().all(is_healthy) || !pairs().all(|(a, b)| is_alive_and_reachable(a, b)) {
            return None;
        }

        let has_broken_link = pairs().any(|(a, b)| !is_linked(a, b));
        Some(Steady { since, members, has_broken_link })
    }
}
