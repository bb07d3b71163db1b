//! CM3: within `forget_after` of a Down or Left verdict, an observer never considers the member alive again
//! at the same or a lower incarnation (rule B3). After an eviction of the tombstone, only a process that still
//! exists may return (rule B11).

use std::collections::{HashMap, HashSet};

use bruit_core::{Incarnation, MemberChange, MemberState, NodeId, Time};

use crate::base::Index;
use crate::checks::context::{CheckContext, change};
use crate::kernel::{Check, Happening, Violation};

/// Checks that a member returns only with a new incarnation (CM3). The check tracks the highest incarnation
/// at which each observer marked each member Down or Left, and when each verdict was first reported.
#[derive(Clone, Debug, Default)]
pub(crate) struct NoResurrection {
    dead_incarnation: HashMap<(Index, NodeId), Incarnation>,
    declared_at: HashMap<(NodeId, Incarnation), Time>,
    /// The members that have left each observer's view, which precedes an eviction.
    forgotten: HashSet<(Index, NodeId)>,
}

/// Returns whether the observer has evicted tombstones, and a process of the member can have just responded.
fn may_return_from_eviction(observer: Index, id: NodeId, cx: &CheckContext<'_>) -> bool {
    let exists = |process: &Index| cx.world.crashed(*process).is_none_or(|at| cx.at < at + cx.bounds.spread);
    cx.node(observer).is_some_and(|node| node.stats().tombstones_evicted > 0)
        && cx.world.processes(id).iter().any(exists)
}

impl Check<CheckContext<'_>> for NoResurrection {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Crashed { node } = *event {
            // The next boot of the observer remembers nothing.
            self.dead_incarnation.retain(|(observer, _), _| *observer != node);
        }

        let Some((observer, change, member)) = change(event) else { return Ok(()) };
        let key = (observer, member.id);
        match change {
            // The application has vetoed the member, and may admit it later.
            MemberChange::Left if matches!(member.state, MemberState::Alive | MemberState::Suspect) => {}
            // Hiding a member for its bad link is no verdict, and check CM2 covers it.
            MemberChange::Down if cx.nodes.has_bad_link(observer, member.id) => {}
            MemberChange::Down | MemberChange::Left => {
                self.declared_at.entry((member.id, member.incarnation)).or_insert(cx.at);
                let dead_incarnation = self.dead_incarnation.entry(key).or_insert(member.incarnation);
                *dead_incarnation = member.incarnation.max(*dead_incarnation);
            }
            MemberChange::Forgotten => _ = self.forgotten.insert(key),
            MemberChange::Up | MemberChange::Refuted | MemberChange::Updated => {
                cx.count_evaluation();
                if self.forgotten.remove(&key) && may_return_from_eviction(observer, member.id, cx) {
                    self.dead_incarnation.remove(&key);
                }

                let Some(dead_incarnation) = self
                    .dead_incarnation
                    .get(&key)
                    .filter(|dead_incarnation| member.incarnation <= **dead_incarnation)
                else {
                    return Ok(());
                };

                let declared_at =
                    self.declared_at.get(&(member.id, *dead_incarnation)).copied().unwrap_or(Time::ZERO);
                if cx.at < declared_at + cx.config.membership.forget_after {
                    let text = format!(
                        "{} is {change:?} at {}, and was Down or Left at {dead_incarnation}",
                        member.id, member.incarnation
                    );
                    return cx.fail(observer, text);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::{Fixture, config};
    use bruit_core::MemberChange::{Down, Forgotten, Left, Up};

    #[test]
    fn member_revived_at_the_same_incarnation_is_detected() {
        let mut history = Fixture::new(3, "CM3");
        history.reports_at(0, Down, 2, 4).reports_at(0, Up, 2, 4).assert_violation("n2 is Up at 1.0+4");
    }

    #[test]
    fn forgotten_member_revived_at_an_older_incarnation_is_detected() {
        let mut history = Fixture::new(3, "CM3");
        history.reports_at(0, Left, 2, 4).reports_at(0, Forgotten, 2, 4);
        history.after_secs(60).reports_at(0, Up, 2, 3).assert_violation("n2 is Up at 1.0+3");
    }

    #[test]
    fn member_may_return_if_its_down_verdict_no_longer_applies() {
        let mut history = Fixture::new(3, "CM3");
        history.reports_at(0, Down, 2, 4).reports_at(0, Up, 2, 5).reports_at(1, Up, 2, 4);

        history.reports(0, Down, 3).after(config().membership.forget_after);
        history.reports(0, Up, 3).assert_passes();

        history.reports_at(2, Down, 2, 9).crashes(2).restarts(2, 2).reports_at(2, Up, 2, 9).assert_passes();
    }
}
