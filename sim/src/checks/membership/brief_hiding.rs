//! CM21: an observer does not hide a ready member for longer than a probation, unless a fault affects their
//! links (rules B14 and B29).
//!
//! The other checks count a hidden member as alive, but an application cannot. A member that is hidden for long
//! must know that, and report itself as not ready.

use core::time::Duration;

use bruit_core::sorted::SortedMap;
use bruit_core::{MemberChange, NodeId, Notice, Time};

use crate::base::{FLAG_PERIODS, Index};
use crate::checks::context::{CheckContext, change};
use crate::kernel::{Check, Happening, Violation};

/// A probation lasts this fraction of the time for which a flag outlasts its cause (rule B14).
const PROBATIONS_PER_FLAG: u32 = 12;
/// The time between two scans of the members that are shown as Down.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Checks that a ready member is hidden only briefly (CM21).
#[derive(Clone, Debug, Default)]
pub(crate) struct BriefHiding {
    /// The members that an observer shows as Down. Each has the time since which it has been hidden although
    /// it was ready, if it was at the last scan.
    down: SortedMap<(Index, NodeId), Option<Time>>,
    /// When each process last raised its incarnation. A suspicion restarts a probation, and CM6 checks it.
    refuted_at: SortedMap<Index, Time>,
    next_poll: Time,
}

/// Returns the process of a member that is ready, but hidden by an observer, and since when the links of both
/// have been good.
fn ready_but_hidden(observer: Index, id: NodeId, cx: &CheckContext<'_>) -> Option<(Index, Time)> {
    let subject =
        cx.world.sole_process(id).filter(|_| cx.runs(observer) && cx.nodes.is_hidden(observer, id))?;
    let repaired = [observer, subject].map(|node| cx.world.link_faulty_until(node).unwrap_or(Time::ZERO));
    let good_since = repaired.into_iter().fold(cx.in_reach(observer, subject)?, Time::max);
    (good_since <= cx.at && cx.nodes.is_ready(subject)).then_some((subject, good_since))
}

impl BriefHiding {
    fn poll(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        // The last suspicion or its refutation may still have to reach the observer.
        let probation = cx.config.membership.probe_interval * FLAG_PERIODS / PROBATIONS_PER_FLAG;
        let bound = probation + cx.bounds.spread;

        for (&(observer, id), since) in &mut self.down {
            let Some((subject, good_since)) = ready_but_hidden(observer, id, cx) else {
                *since = None;
                continue;
            };

            let refuted_at = self.refuted_at.get(&subject).copied().unwrap_or(Time::ZERO);
            let hidden_for = cx.at.since((*since.get_or_insert(cx.at)).max(good_since).max(refuted_at));
            if cx.finds(hidden_for > bound, None) {
                let text =
                    format!("{id} is ready and has good links, but has been hidden for {hidden_for:.1?}");
                return cx.fail(observer, text);
            }
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for BriefHiding {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match (change(event), event) {
            (Some((observer, MemberChange::Down, member)), _) => {
                _ = self.down.insert((observer, member.id), None)
            }
            (Some((observer, _, member)), _) => _ = self.down.remove(&(observer, member.id)),
            (None, Happening::Crashed { node }) => self.down.retain(|(observer, _), _| observer != node),
            (None, Happening::Notice { node, notice: Notice::Reincarnated { .. } }) => {
                self.refuted_at.insert(*node, cx.at);
            }
            (None, Happening::Handled { .. }) if self.next_poll <= cx.at => {
                self.next_poll = cx.at + POLL_INTERVAL;
                return self.poll(cx);
            }
            (None, _) => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::Fixture;

    #[test]
    fn ready_member_that_stays_hidden_is_detected() {
        let mut history = Fixture::new(3, "CM21");
        history.puts_on_probation(0, 2).handles(0).after_secs(10).handles(0).assert_passes();
        history.after_secs(70).handles(0).assert_violation("n2 is ready and has good links");
    }

    #[test]
    fn member_may_stay_hidden_while_it_is_unready_or_its_link_is_bad() {
        let mut unready = Fixture::new(3, "CM21");
        unready.hides_for_bad_link(0, 2).handles(0).after_secs(80).handles(0).assert_passes();

        let mut cut_off = Fixture::new(3, "CM21");
        cut_off.partitions(0, 1).puts_on_probation(0, 2).handles(0).after_secs(80).handles(0).assert_passes();
    }
}
