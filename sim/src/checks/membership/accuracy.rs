//! CM2: an observer does not mark a running member Down if both of them and their link have been undisturbed
//! for some time. After a partition heals, this includes all members on the observer's own side (rule B1).
//! With `Hearsay::Believe`, one wrong verdict spreads to all members, so the whole cluster must have been
//! undisturbed.
//!
//! A member is hidden for a bad link only if a fault has damaged most of its links, and not for long after the repair
//! (rule B29).

use bruit_core::{MemberChange, Time};

use super::suspicions::Suspicions;
use crate::base::{FLAG_PERIODS, Index};
use crate::checks::context::{CheckContext, change};
use crate::kernel::{Check, Happening, Violation};

/// Checks that no healthy member is marked down (CM2). The check compares each Down notice with the faults of
/// the observer, the subject, and the link between them.
///
/// A suspicion that began during a fault may still end in Down shortly after the fault. A suspicion that
/// began after a fault is left to the refutation check (CM6).
#[derive(Clone, Debug, Default)]
pub(crate) struct Accuracy(Suspicions);

impl Accuracy {
    /// Checks that an injected fault explains why `observer` hides `subject` for a bad link.
    fn check_bad_link(observer: Index, subject: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let id = cx.world.id(subject);
        let flag_time = cx.config.membership.probe_interval * FLAG_PERIODS + cx.bounds.doubt;
        let is_explained = cx.world.link_faulty_until(subject).is_some_and(|repaired| {
            let reachable_since = cx.in_reach(observer, subject).filter(|_| repaired < cx.at);
            reachable_since.is_none_or(|since| cx.at < since.max(repaired + flag_time) + cx.bounds.agreement)
        });

        if cx.finds(!is_explained, cx.duplicate(id)) {
            return cx.fail(
                observer,
                format!("{id} is hidden for a bad link, but its link has had no recent fault"),
            );
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for Accuracy {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let suspected = self.0.observe(event, cx.at);
        let Some((observer, change @ (MemberChange::Down | MemberChange::Refuted), member)) = change(event)
        else {
            return Ok(());
        };

        let id = member.id;
        let Some(subject) = cx.world.sole_process(id) else { return Ok(()) };
        if cx.nodes.has_bad_link(observer, id) {
            return Self::check_bad_link(observer, subject, cx);
        }

        let Some(reachable_since) = cx.in_reach(observer, subject) else { return Ok(()) };
        let is_explained_by_fault = |ended: Time| {
            let is_suspected_later = suspected.is_some_and(|since| since > ended);
            ended > Time::ZERO && (is_suspected_later || cx.at < ended + cx.bounds.doubt)
        };
        if cx.world.joined(subject).is_none() || is_explained_by_fault(reachable_since) {
            return Ok(());
        }

        let exemption = cx.outdated_record(subject, member);
        if !cx.finds(change == MemberChange::Down, exemption) {
            return Ok(());
        }

        let since = if reachable_since == Time::ZERO {
            "ever".to_owned()
        } else {
            format!("since {reachable_since}")
        };
        let text = format!(
            "{id} is marked down although it is running, and no partition, pause, restart, address \
             change or high loss has affected either member {since}"
        );
        cx.fail(observer, text)
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let has_flag = |node: &Index| cx.runs(*node) && cx.nodes.has_bad_link(*node, cx.world.id(*node));
        cx.world.indices().filter(has_flag).try_for_each(|node| Self::check_bad_link(node, node, cx))
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::Fixture;
    use bruit_core::MemberChange::{Down, Suspected, Up};
    use bruit_core::{Hearsay, Notice};
    use core::time::Duration;

    #[test]
    fn healthy_member_marked_down_is_detected() {
        let mut history = Fixture::new(3, "CM2");
        history.reports(0, Down, 2).assert_violation("n2 is marked down");
    }

    #[test]
    fn member_hidden_without_a_recent_link_fault_is_detected() {
        let mut paused = Fixture::new(3, "CM2");
        paused
            .after_secs(1)
            .pauses(1)
            .hides_for_bad_link(0, 2)
            .assert_violation("n2 is hidden for a bad link");

        let mut repaired = Fixture::new(3, "CM2");
        repaired
            .partitions(0, 1)
            .partitions(1, 2)
            .after_secs(1)
            .heals()
            .after_secs(60)
            .hides_for_bad_link(0, 2)
            .assert_passes();
        repaired.after_secs(3_600).hides_for_bad_link(0, 2).assert_violation("n2 is hidden for a bad link");
    }

    #[test]
    fn member_hidden_at_the_healthy_end_of_a_bad_link_is_detected() {
        let mut history = Fixture::new(3, "CM2");
        history.partitions(0, 2).partitions(1, 2).hides_for_bad_link(0, 3).assert_passes();
        history.hides_for_bad_link(0, 2).assert_violation("n2 is hidden for a bad link");
    }

    #[test]
    fn member_marked_down_by_its_own_side_of_a_partition_is_detected() {
        let mut history = Fixture::new(3, "CM2");
        history.partitions(0, 2).partitions(1, 2).reports(0, Down, 3).heals().assert_passes();
        history.reports(0, Down, 2).assert_violation("n2 is marked down");
    }

    #[test]
    fn healthy_member_marked_down_long_after_a_fault_is_detected() {
        let down = |suspected: bool, late: bool| {
            let mut history = Fixture::new(3, "CM2");
            let doubt = history.bounds().doubt;
            history.after_secs(1).pauses(1);
            if suspected {
                history.reports(0, Suspected, 2);
            }
            history.after_secs(1).resumes(1);
            history.after(if late { doubt } else { doubt / 2 }).reports(0, Down, 2);
            history
        };

        down(false, true).assert_violation("n2 is marked down");
        down(true, true).assert_violation("has affected either member since 2.000s");
        down(true, false).assert_passes();
        down(false, false).assert_passes();
    }

    #[test]
    fn paused_bystander_excuses_a_false_failure_only_if_gossip_is_trusted() {
        let down = |hearsay, late: bool| {
            let mut history = Fixture::configured(3, "CM2", |config| config.membership.hearsay = hearsay);
            let doubt = history.bounds().doubt;
            history.after_secs(1).pauses(2).after_secs(1).resumes(2);
            history.after(if late { doubt } else { doubt / 2 }).reports(0, Down, 2);
            history
        };

        down(Hearsay::Doubt, false).assert_violation("n2 is marked down");
        down(Hearsay::Believe, false).assert_passes();
        down(Hearsay::Believe, true).assert_violation("n2 is marked down");
    }

    #[test]
    fn healthy_member_marked_down_under_moderate_packet_loss_is_detected() {
        let mut history = Fixture::new(3, "CM2");
        history.loses_datagrams(100_001).reports(0, Down, 2).assert_passes();
        let mut history = Fixture::new(3, "CM2");
        history.loses_datagrams(100_000).reports(0, Down, 2).assert_violation("n2 is marked down");
    }

    #[test]
    fn healthy_member_marked_down_after_an_id_conflict_is_detected() {
        let mut history = Fixture::new(3, "CM2");
        let doubt = history.bounds().doubt;
        history.cloned(1).reports(0, Down, 2).assert_passes();
        history.notices(3, &Notice::IdentityConflict { other: 2, stopped: true }).reports_at(0, Up, 2, 1);
        history.after(doubt).reports_at(0, Down, 2, 1).assert_violation("n2 is marked down");
    }

    #[test]
    fn member_may_be_marked_down_after_a_crash_or_partition_or_leave() {
        let mut history = Fixture::new(4, "CM2");
        history.after_secs(1).crashes(3).reports(0, Down, 4);
        history.partitions(0, 2).reports(0, Down, 3).heals().reports_at(0, Down, 3, 1);
        history.after(history.bounds().doubt / 2).reports_at(0, Down, 3, 1);
        let leave = bruit_core::Command::Leave { within: Duration::ZERO };
        history.receives_command(1, &leave).reports(0, Down, 2).assert_passes();
    }
}
