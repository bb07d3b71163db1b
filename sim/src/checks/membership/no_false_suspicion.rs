//! CM16: a member that is reachable only indirectly is not suspected repeatedly.

use std::collections::BTreeMap;

use bruit_core::{Incarnation, MemberChange, NodeId, Time};

use crate::base::Index;
use crate::checks::scene::{CheckContext, change};
use crate::kernel::{Check, Happening, Violation};

/// CM16: if indirect probes are enabled and nothing has changed for 20 probes, no member starts to suspect a
/// running member that a third member can reach. The return of either member, which the others report as up
/// again, counts as a change. Receiving an earlier suspicion does not count as starting one.
#[derive(Clone, Debug, Default)]
pub(crate) struct NoFalseSuspicion {
    /// When somebody first suspected each member at each incarnation. A refutation raises it.
    began: BTreeMap<(NodeId, Incarnation), Time>,
    /// When somebody last told each member as up.
    returned: BTreeMap<NodeId, Time>,
}

/// A member that runs and that another one besides `observer` reaches, as `observer` reaches that one.
fn has_helper(observer: Index, subject: Index, scene: &CheckContext<'_>) -> bool {
    let joins = |a: Index, b: Index| scene.world.undisturbed(a, b).is_some();
    scene.world.indices().any(|helper| {
        ![observer, subject].contains(&helper)
            && scene.world.joined(helper).is_some()
            && joins(observer, helper)
            && joins(helper, subject)
    })
}

impl Check<CheckContext<'_>> for NoFalseSuspicion {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let Some((observer, change, member)) = change(happening) else { return Ok(()) };
        if change == MemberChange::Up {
            self.returned.insert(member.id, scene.at);
        }
        if change != MemberChange::Suspected {
            return Ok(());
        }
        let began = *self.began.entry((member.id, member.incarnation)).or_insert(scene.at);
        let Some(subject) = scene.world.only(member.id) else { return Ok(()) };
        let bound = scene.bounds.doubts;
        let returned = [scene.world.id(observer), member.id].map(|id| self.returned.get(&id).copied());
        let changed = scene.world.calm().map(|calm| returned.into_iter().flatten().fold(calm, Time::max));
        let is_calm = changed.is_some_and(|changed| changed + bound < began);
        let runs = scene.world.joined(subject).is_some() && scene.world.joined(observer).is_some();
        // The observer may have heard of the suspicion from any member that does not reach the subject well.
        let reaches = |other: Index| {
            other == subject
                || scene.world.joined(other).is_none()
                || scene.world.undisturbed(other, subject).is_some()
                || has_helper(other, subject, scene)
        };
        let asks = scene.node(observer).is_some_and(|node| node.config().membership.indirect_probes > 0);
        if !asks
            || !is_calm
            || !runs
            || !scene.world.indices().all(reaches)
            || !has_helper(observer, subject, scene)
        {
            return Ok(());
        }
        scene.judges();
        let text = format!(
            "suspects {subject} {bound:.0?} after the last change, although it is running and others \
             reach it"
        );
        Err(scene.violation(observer, text))
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::MemberChange;

    use crate::checks::fixture::Fixture;

    #[test]
    fn a_suspicion_of_a_member_that_a_third_one_reaches_is_found() {
        let mut history = Fixture::new(3, "CM16");
        history.acquainted().cut(0, 1).tells(0, MemberChange::Suspected, 2, 0).is_silent();
        let bound = history.bounds().doubts;
        history.tells(0, MemberChange::Refuted, 2, 1).after(bound + Duration::from_secs(1));
        history.tells(0, MemberChange::Suspected, 2, 1).fires("although it is running and others reach it");
    }

    #[test]
    fn an_earlier_suspicion_may_be_told_until_it_is_refuted() {
        let mut history = Fixture::new(4, "CM16");
        let bound = history.acquainted().bounds().doubts;
        history.cut(0, 1).after(bound / 2).tells(2, MemberChange::Suspected, 2, 1);
        history.after(bound).tells(0, MemberChange::Suspected, 2, 1).is_silent();
        history.tells(0, MemberChange::Refuted, 2, 2).tells(0, MemberChange::Suspected, 2, 2);
        history.fires("although it is running and others reach it");
    }

    #[test]
    fn a_member_that_came_back_may_be_suspected_for_20_probes() {
        let suspected = |returned: u64, late: bool| {
            let mut history = Fixture::new(4, "CM16");
            let bound = history.acquainted().bounds().doubts;
            history.cut(0, 1).after(bound * 2).tells(2, MemberChange::Up, returned, 1);
            history.after(if late { bound * 2 } else { bound / 2 }).tells(0, MemberChange::Suspected, 2, 1);
            history
        };
        suspected(2, false).is_silent();
        suspected(1, false).is_silent();
        suspected(2, true).fires("although it is running and others reach it");
        suspected(4, false).fires("although it is running and others reach it");
    }

    #[test]
    fn a_member_that_nobody_reaches_or_that_has_crashed_may_be_suspected() {
        let mut history = Fixture::new(3, "CM16");
        history.acquainted().cut(0, 1).cut(2, 1).crashes(2);
        let long = history.bounds().doubts * 2;
        history.after(long).tells(0, MemberChange::Suspected, 2, 0).tells(0, MemberChange::Suspected, 3, 0);
        history.is_silent();
    }
}
