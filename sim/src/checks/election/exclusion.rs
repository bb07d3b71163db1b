//! CE1: two members of one generation never hold the lease at the same instant of real time (rules E1 to E8).

use bruit_core::sorted::SortedSet;

use super::token;
use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that leader leases never overlap (CE1). The check runs after each event of a leader. A paused
/// process keeps its lease until the lease expires on its own clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Exclusion {
    /// The processes that were leaders after their latest event.
    leaders: SortedSet<Index>,
}

/// Returns whether two processes follow rosters of different generations. Each generation may have its own
/// leader until one generation replaces the other (rule E17). No voter supports both leaders, unless the two
/// rosters have the same version.
fn in_different_generations(one: Index, other: Index, cx: &CheckContext<'_>) -> bool {
    let version = |index| cx.node(index).map(|node| node.quorum().version());
    let generation = super::generation_of(one, cx);
    let other_generation = super::generation_of(other, cx);
    let are_known = !generation.is_unknown() && !other_generation.is_unknown();
    are_known && generation != other_generation && version(one) != version(other)
}

impl Check<CheckContext<'_>> for Exclusion {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Happening::Handled { node } = *event else { return Ok(()) };
        let Some(own_token) = token(node, cx) else {
            self.leaders.remove(&node);
            return Ok(());
        };
        cx.count_evaluation();
        self.leaders.insert(node);

        for other in self.leaders.iter().copied().filter(|other| *other != node) {
            if let Some(token) = token(other, cx)
                && !in_different_generations(node, other, cx)
            {
                let text = format!(
                    "two leaders: this member leads with token {own_token}, and {other} with token {token}"
                );
                return cx.fail(node, text);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::super::fixture::leader;

    use crate::checks::tests::fixture::Fixture;

    /// Returns a history in which a second process has a lease this many seconds after the first.
    fn second_leader_after(seconds: u64) -> Fixture {
        let (one, at) = leader(1, Duration::ZERO);
        let mut history = Fixture::with_leases(2, "CE1");
        history.after(at).sets_node(0, one).assert_passes();
        history.after_secs(seconds).sets_node(1, leader(2, Duration::ZERO).0);
        history
    }

    #[test]
    fn only_overlapping_leases_are_detected() {
        second_leader_after(0).assert_violation("leads with token");
        second_leader_after(6).assert_passes();
    }
}
