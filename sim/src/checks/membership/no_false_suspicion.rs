//! CM16: a member that is reachable only indirectly is not suspected repeatedly.

use bruit_core::sorted::SortedMap;
use bruit_core::{Incarnation, MemberChange, NodeId, Time};

use crate::base::Index;
use crate::checks::context::{CheckContext, change};
use crate::kernel::{Check, Happening, Violation};

/// Checks that a running member is not suspected while indirect probes can reach it (CM16).
///
/// The check applies if indirect probes are enabled and the cluster has not changed for 20 probes. An Up
/// notice about the suspecting or the suspected member counts as a change. Older suspicions that arrive by
/// gossip are ignored.
#[derive(Clone, Debug, Default)]
pub(crate) struct NoFalseSuspicion {
    /// When each member was first suspected at each incarnation. A refutation raises the incarnation.
    suspected_at: SortedMap<(NodeId, Incarnation), Time>,
    /// When any observer last reported each member as Up.
    returned: SortedMap<NodeId, Time>,
}

/// Returns whether a third member can relay probes between `observer` and `subject`.
fn has_probe_relay(observer: Index, subject: Index, cx: &CheckContext<'_>) -> bool {
    let is_linked = |a: Index, b: Index| cx.world.undisturbed(a, b).is_some();
    cx.world.indices().any(|helper| {
        ![observer, subject].contains(&helper)
            && cx.world.joined(helper).is_some()
            && is_linked(observer, helper)
            && is_linked(helper, subject)
    })
}

impl Check<CheckContext<'_>> for NoFalseSuspicion {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some((observer, change, member)) = change(event) else { return Ok(()) };
        if change == MemberChange::Up {
            self.returned.insert(member.id, cx.at);
        }
        if change != MemberChange::Suspected {
            return Ok(());
        }

        let suspected_at = *self.suspected_at.entry((member.id, member.incarnation)).or_insert(cx.at);
        let Some(subject) = cx.world.sole_process(member.id) else { return Ok(()) };
        let bound = cx.bounds.doubts;
        let returned = [cx.world.id(observer), member.id].map(|id| self.returned.get(&id).copied());
        let changed = cx
            .world
            .stable_since()
            .map(|stable_since| returned.into_iter().flatten().fold(stable_since, Time::max));
        let is_stable = changed.is_some_and(|changed| changed + bound < suspected_at);
        let runs = cx.world.joined(subject).is_some() && cx.world.joined(observer).is_some();

        // The suspicion may originate from any member that cannot reach the subject reliably.
        let reaches = |other: Index| {
            other == subject
                || cx.world.joined(other).is_none()
                || cx.world.undisturbed(other, subject).is_some()
                || has_probe_relay(other, subject, cx)
        };
        let probes_indirectly =
            cx.node(observer).is_some_and(|node| node.config().membership.indirect_probes > 0);
        if !probes_indirectly
            || !is_stable
            || !runs
            || !cx.world.indices().all(reaches)
            || !has_probe_relay(observer, subject, cx)
        {
            return Ok(());
        }

        cx.count_evaluation();
        let text = format!(
            "suspects {subject} {bound:.0?} after the last change, although it is running and others \
             reach it"
        );
        cx.fail(observer, text)
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::MemberChange::{Refuted, Suspected, Up};

    use crate::checks::tests::fixture::Fixture;

    #[test]
    fn suspicion_of_an_indirectly_reachable_member_is_detected() {
        let mut history = Fixture::new(3, "CM16");
        history.all_members_up().partitions(0, 1).reports(0, Suspected, 2).assert_passes();
        let bound = history.bounds().doubts;
        history.reports_at(0, Refuted, 2, 1).after(bound + Duration::from_secs(1));
        history.reports_at(0, Suspected, 2, 1).assert_violation("although it is running and others reach it");
    }

    #[test]
    fn old_suspicion_may_keep_spreading_until_it_is_refuted() {
        let mut history = Fixture::new(4, "CM16");
        let bound = history.all_members_up().bounds().doubts;
        history.partitions(0, 1).after(bound / 2).reports_at(2, Suspected, 2, 1);
        history.after(bound).reports_at(0, Suspected, 2, 1).assert_passes();
        history.reports_at(0, Refuted, 2, 2).reports_at(0, Suspected, 2, 2);
        history.assert_violation("although it is running and others reach it");
    }

    #[test]
    fn returning_member_may_be_suspected_for_20_probes() {
        let suspected = |returned: u64, late: bool| {
            let mut history = Fixture::new(4, "CM16");
            let bound = history.all_members_up().bounds().doubts;
            history.partitions(0, 1).after(bound * 2).reports_at(2, Up, returned, 1);
            history.after(if late { bound * 2 } else { bound / 2 }).reports_at(0, Suspected, 2, 1);
            history
        };

        suspected(2, false).assert_passes();
        suspected(1, false).assert_passes();
        suspected(2, true).assert_violation("although it is running and others reach it");
        suspected(4, false).assert_violation("although it is running and others reach it");
    }

    #[test]
    fn unreachable_or_crashed_member_may_be_suspected() {
        let mut history = Fixture::new(3, "CM16");
        history.all_members_up().partitions(0, 1).partitions(2, 1).crashes(2);
        let long = history.bounds().doubts * 2;
        history.after(long).reports(0, Suspected, 2).reports(0, Suspected, 3);
        history.assert_passes();
    }
}
