//! CM20: a member whose process has ended, and whose departure has had time to spread, is not reported as Up
//! (rule B11). Unlike CM3, this covers observers that never knew the member, and has no time limit.

use std::collections::HashMap;

use bruit_core::{MemberChange, NodeId, Time};

use crate::base::Index;
use crate::checks::context::{CheckContext, change};
use crate::kernel::{Check, Happening, Violation};

/// Checks the Up notices about members without a process (CM20).
#[derive(Clone, Debug, Default)]
pub(crate) struct NoFalseUp {
    /// When any observer last reported each member as Down or Left.
    reported_gone: HashMap<NodeId, Time>,
    /// When a fault last ended that may have held back old datagrams or an old table.
    released_at: Time,
}

impl Check<CheckContext<'_>> for NoFalseUp {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if matches!(event, Happening::Healed { .. } | Happening::Resumed { .. } | Happening::NetworkChanged) {
            self.released_at = cx.at;
        }

        let Some((observer, change, member)) = change(event) else { return Ok(()) };
        if matches!(change, MemberChange::Down | MemberChange::Left) {
            self.reported_gone.insert(member.id, cx.at);
        }
        let (MemberChange::Up, Some(gone_at), [process]) =
            (change, self.reported_gone.get(&member.id), cx.world.processes(member.id))
        else {
            return Ok(());
        };

        cx.count_evaluation();
        let Some(ended_at) = cx.world.crashed(*process) else { return Ok(()) };
        let still_lists = |other: Index| other != observer && cx.considers_live(other, member.id);
        let is_settled = cx.at > ended_at.max(*gone_at).max(self.released_at) + cx.bounds.spread;
        if is_settled && !cx.world.indices().any(still_lists) {
            return cx.fail(observer, format!("{} is Up, but its process ended at {ended_at}", member.id));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::Fixture;
    use bruit_core::MemberChange::{Down, Up};

    #[test]
    fn up_for_a_member_that_no_other_observer_lists_is_detected() {
        let mut history = Fixture::new(3, "CM20");
        history.crashes(2).reports(0, Down, 3).after_secs(100);
        history.reports(1, Up, 3).assert_violation("n3 is Up, but its process ended");
    }

    #[test]
    fn observer_may_believe_a_member_that_has_missed_the_departure() {
        let mut history = Fixture::new(4, "CM20");
        history.reports(3, Up, 3).crashes(2).reports(0, Down, 3).after_secs(100);
        history.reports(1, Up, 3).assert_passes();
    }
}
