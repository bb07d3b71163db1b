//! CM6: a suspicion of a live member is refuted before it times out, at every observer that could reach the
//! member throughout. No suspicion lasts forever. With `Hearsay::Believe`, a suspicion is checked only if it
//! began at least `Bounds::doubt` after the last disturbance of any member.

use core::time::Duration;

use bruit_core::{Hearsay, MemberChange, MemberState, Time};

use super::suspicions::Suspicions;
use crate::checks::Exemption;
use crate::checks::context::{CheckContext, change};
use crate::kernel::{Check, Happening, Violation};

/// Checks that false suspicions are refuted in time (CM6). The check records when each suspicion began.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refutation {
    suspicions: Suspicions,
}

impl Check<CheckContext<'_>> for Refutation {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(since) = self.suspicions.observe(event, cx.at) else { return Ok(()) };
        let Some((observer, change, member)) = change(event) else { return Ok(()) };
        let Some(subject) = cx.world.sole_process(member.id).filter(|node| cx.world.joined(*node).is_some())
        else {
            return Ok(());
        };

        let believes = cx.config.membership.hearsay == Hearsay::Believe;
        let doubt = if believes { cx.bounds.doubt } else { Duration::ZERO };
        let reachable_since = cx.in_reach(observer, subject);
        if reachable_since
            .is_none_or(|reachable_since| reachable_since > Time::ZERO && reachable_since + doubt >= since)
        {
            return Ok(());
        }

        let exemption = cx
            .outdated_record(subject, member)
            .or(Exemption::UnknownAddress.when(!cx.knows_address(observer, subject)));
        // Check CM2 covers a member that is hidden for a bad link.
        let is_down = change == MemberChange::Down && !cx.nodes.has_bad_link(observer, member.id);
        if !cx.finds(is_down, exemption) {
            return Ok(());
        }
        let text = format!(
            "its suspicion of {} was not refuted, although {} is running and the link has worked \
             since before {since}",
            member.id, member.id
        );
        cx.fail(observer, text)
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        // Add `freeze`, because a node that receives no datagrams extends each suspicion once by that time.
        let bound = cx.bounds.suspicion.1 + cx.bounds.freeze + cx.bounds.period;
        let overdue = self.suspicions.0.iter().filter(|(_, since)| **since + bound < cx.at);
        for ((observer, id), since) in overdue {
            let is_undisturbed = cx
                .world
                .in_reach(*observer, *observer)
                .is_some_and(|reachable_since| reachable_since <= *since);
            if cx.runs(*observer)
                && is_undisturbed
                && cx.nodes.view(*observer, *id) == Some(MemberState::Suspect)
            {
                let text = format!("has suspected {id} since {since}, longer than the bound of {bound:.1?}");
                return cx.fail(*observer, text);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::{Fixture, contact};
    use bruit_core::Hearsay;
    use bruit_core::MemberChange::{Down, Refuted, Suspected};

    #[test]
    fn unrefuted_suspicion_of_a_live_member_is_detected() {
        let mut history = Fixture::new(3, "CM6");
        history.partitions(0, 1).heals().after_secs(1).reports(0, Suspected, 2);
        history.after_secs(9).reports(0, Down, 2).assert_violation("n2 was not refuted");
    }

    #[test]
    fn unrefuted_suspicion_after_an_address_change_is_detected() {
        let mut history = Fixture::new(3, "CM6");
        history.moves(1).after_secs(1).reports(0, Suspected, 2);
        history.after_secs(9).reports(0, Down, 2).assert_violation("n2 was not refuted");
    }

    #[test]
    fn refutation_is_required_once_the_observer_reaches_the_new_address() {
        let marked_down = |found: bool| {
            let mut history = Fixture::new(3, "CM6");
            history.all_members_up().after_secs(1).moves_silently(1);
            if found {
                history.delivers(0, 1, &contact());
            }
            history.delivers(2, 1, &contact()).after_secs(1).reports(0, Suspected, 2);
            history.after_secs(9).reports(0, Down, 2);
            history
        };

        marked_down(false).assert_passes();
        marked_down(true).assert_violation("n2 was not refuted");
    }

    #[test]
    fn no_refutation_is_required_after_both_members_change_address() {
        let mut history = Fixture::new(3, "CM6");
        history.after_secs(1).moves_silently(1).delivers(0, 1, &contact()).moves_silently(0);
        history.after_secs(1).reports(0, Suspected, 2);
        history.after_secs(9).reports(0, Down, 2).assert_passes();
    }

    #[test]
    fn paused_bystander_excuses_a_missing_refutation_only_if_gossip_is_trusted() {
        let marked_down = |hearsay, late: bool| {
            let mut history = Fixture::configured(3, "CM6", |config| config.membership.hearsay = hearsay);
            let doubt = history.bounds().doubt;
            history.after_secs(1).pauses(2).after_secs(1).resumes(2);
            history.after(if late { doubt * 2 } else { doubt / 2 }).reports(0, Suspected, 2);
            history.after_secs(1).reports(0, Down, 2);
            history
        };

        marked_down(Hearsay::Doubt, false).assert_violation("n2 was not refuted");
        marked_down(Hearsay::Believe, false).assert_passes();
        marked_down(Hearsay::Believe, true).assert_violation("n2 was not refuted");
    }

    #[test]
    fn endless_suspicion_is_detected() {
        let mut history = Fixture::new(3, "CM6");
        history.reports(0, Suspected, 2).after_secs(600).ends().assert_violation("has suspected n2");
    }

    #[test]
    fn suspicion_is_allowed_if_refuted_or_caused_by_a_partition() {
        let mut history = Fixture::new(3, "CM6");
        history.reports(0, Suspected, 2).reports_at(0, Refuted, 2, 1).after_secs(600);

        history
            .partitions(0, 1)
            .reports_at(0, Suspected, 2, 1)
            .heals()
            .reports_at(0, Down, 2, 1)
            .ends()
            .assert_passes();
    }
}
