//! CM3: within `forget_after` of a Down or Left verdict, an observer never considers the member alive again
//! at the same or a lower incarnation (rule B3). This holds even if the tombstone was dropped early.

use std::collections::HashMap;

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
            MemberChange::Down | MemberChange::Left => {
                self.declared_at.entry((member.id, member.incarnation)).or_insert(cx.at);
                let dead_incarnation = self.dead_incarnation.entry(key).or_insert(member.incarnation);
                *dead_incarnation = member.incarnation.max(*dead_incarnation);
            }
            MemberChange::Up | MemberChange::Refuted | MemberChange::Updated => {
                cx.count_evaluation();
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
    use crate::checks::fixture::{Fixture, config};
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
