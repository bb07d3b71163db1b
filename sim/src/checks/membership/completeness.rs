//! CM1: a member that crashed and did not return is Down, Left or unknown at every connected member within
//! the bound. This is the time-bounded completeness of SWIM §3.1, which follows from probing in round-robin
//! order.

use bruit_core::Time;
use bruit_core::sorted::SortedMap;

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that every crash is detected in time (CM1). Each crash is checked when the time limit for detection
/// has passed. A new fault restarts that wait.
#[derive(Clone, Debug, Default)]
pub(crate) struct Completeness {
    /// The time of each crash that has not been checked yet.
    pending: SortedMap<Index, Time>,
    /// When the pending crashes are next examined.
    next_poll: Option<Time>,
}

impl Completeness {
    fn check_due_crashes(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(stable_since) = cx.world.stable_since() else {
            self.next_poll = Some(cx.at + cx.bounds.period);
            return Ok(());
        };

        let is_due = |since: Time| since.max(stable_since) + cx.bounds.completeness <= cx.at;
        while let Some((&node, _)) = self.pending.iter().find(|(_, since)| is_due(**since)) {
            self.pending.remove(&node);
            Self::check_crash(node, cx)?;
        }

        let earliest =
            self.pending.values().min().map(|since| (*since).max(stable_since) + cx.bounds.completeness);
        self.next_poll = earliest.map(|time| time.max(cx.at + cx.bounds.period));
        Ok(())
    }

    fn check_crash(crashed: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(since) = cx.world.crashed(crashed) else { return Ok(()) };
        let id = cx.world.id(crashed);
        // Another process with the same id may be running.
        if cx.world.active(id).next().is_some() {
            return Ok(());
        }

        // A node that yielded to a duplicate or was removed has stopped, and no longer updates its view.
        for observer in cx.world.indices().filter(|node| cx.runs(*node)) {
            cx.count_evaluation();
            let Some(state) = cx.nodes.view(observer, id) else { continue };
            if state.is_live() {
                let bound = cx.bounds.completeness;
                let text = format!(
                    "{id} crashed at {since}, but is still {state:?} here after the bound of {bound:.1?}"
                );
                return cx.fail(observer, text);
            }
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for Completeness {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Crashed { node } = *event {
            self.pending.insert(node, cx.at);
            self.next_poll.get_or_insert(cx.at + cx.bounds.completeness);
        }
        if let Happening::Restarted { node, .. } = *event {
            self.pending.remove(&node);
        }
        if self.next_poll.is_some_and(|next_poll| next_poll <= cx.at) {
            self.check_due_crashes(cx)
        } else {
            Ok(())
        }
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        self.check_due_crashes(cx)
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::Fixture;
    use core::time::Duration;

    #[test]
    fn unnoticed_crash_is_detected() {
        let mut history = Fixture::new(3, "CM1");
        history.all_members_up();
        let bound = history.bounds().completeness;
        history.crashes(2).after(bound).ends().assert_violation("n3 crashed");
    }

    #[test]
    fn crash_may_go_unnoticed_if_it_is_recent_or_the_member_restarted() {
        let mut history = Fixture::new(3, "CM1");
        history.all_members_up();
        let bound = history.bounds().completeness;
        history.crashes(2).after(bound - Duration::from_secs(1)).ends();
        history.restarts(2, 2).after(bound * 2).ends().assert_passes();
    }
}
