//! CM4: an incarnation never decreases, only its own member issues it, and it distinguishes a restarted
//! member from its previous boots.

mod boots;

use bruit_core::sorted::SortedMap;
use bruit_core::{Incarnation, NodeId};

use crate::base::Index;
use crate::checks::context::{CheckContext, change};
use crate::kernel::{Check, Happening, Memory, Violation};
use boots::BootHistory;

/// Checks that incarnations only rise (CM4). The check inspects each node's own incarnation after each event,
/// and the incarnation in each notice.
#[derive(Clone, Debug, Default)]
pub(crate) struct Incarnations {
    /// The current incarnation of each node.
    current: SortedMap<Index, Incarnation>,
    /// The incarnations that each id has issued: the greatest counter of each epoch.
    issued: SortedMap<NodeId, SortedMap<u64, u32>>,
    /// The incarnation in the last notice of each observer about each member.
    reported: SortedMap<(Index, NodeId), Incarnation>,
    boots: BootHistory,
}

impl Incarnations {
    fn issue(&mut self, id: NodeId, incarnation: Incarnation) {
        let counter = self.issued.entry(id).or_default().entry(incarnation.epoch).or_insert(0);
        *counter = incarnation.counter.max(*counter);
    }

    fn on_handled(&mut self, index: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(node) = cx.node(index) else { return Ok(()) };
        let now = node.incarnation();
        let before = self.current.insert(index, now);
        if before == Some(now) {
            return Ok(());
        }

        self.issue(node.id(), now);
        self.boots.issue(index, now);
        let Some(before) = before else { return Ok(()) };
        if now < before {
            let text = format!("its own incarnation fell from {before} to {now}");
            return cx.fail(index, text);
        }
        Ok(())
    }

    fn check_reported(
        &mut self,
        observer: Index,
        id: NodeId,
        incarnation: Incarnation,
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        // Record the subject's current incarnation first. It is still unrecorded if that node has handled no
        // event.
        for subject in cx.world.processes(id) {
            if let Some(node) = cx.node(*subject) {
                self.issue(id, node.incarnation());
            }
        }

        cx.count_evaluation();
        let issued = self.issued.get(&id).and_then(|epochs| epochs.get(&incarnation.epoch));
        if !cx.world.processes(id).is_empty() && issued.is_none_or(|counter| *counter < incarnation.counter) {
            let text = format!("shows {id} at {incarnation}, which {id} never had");
            return cx.fail(observer, text);
        }

        let reported = self.reported.entry((observer, id)).or_insert(incarnation);
        if incarnation < *reported {
            let text = format!("the incarnation it shows for {id} fell from {reported} to {incarnation}");
            return cx.fail(observer, text);
        }
        *reported = incarnation;

        if cx.world.id(observer) != id {
            self.boots.report(observer, id, incarnation, cx);
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for Incarnations {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if let Some((observer, change, member)) = change(event) {
            if change == bruit_core::MemberChange::Forgotten {
                self.reported.remove(&(observer, member.id));
                self.boots.forget(observer, member.id);
                return Ok(());
            }
            return self.check_reported(observer, member.id, member.incarnation, cx);
        }

        match *event {
            Happening::Handled { node } => return self.on_handled(node, cx),
            Happening::Crashed { node } => {
                self.reported.retain(|(observer, _), _| *observer != node);
                self.current.remove(&node);
                self.boots.crash(node, cx);
            }
            Happening::Restarted { node, memory: Memory::Snapshot } => self.boots.resume(node, cx),
            Happening::Restarted { node, memory } => self.boots.restart(node, memory),
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if cx.is_settled(cx.bounds.agreement) { self.boots.check(cx) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::{Fixture, config, node};
    use crate::kernel::Memory;
    use bruit_core::MemberChange::{Down, Suspected, Up, Updated};

    #[test]
    fn decrease_of_the_local_incarnation_is_detected() {
        let mut history = Fixture::new(2, "CM4");
        history
            .sets_node(0, node(1, 5, config()))
            .sets_node(0, node(1, 4, config()))
            .assert_violation("fell from 5.0 to 4.0");
    }

    #[test]
    fn incarnation_that_was_never_issued_is_detected() {
        let mut history = Fixture::new(2, "CM4");
        history.reports_at(0, Suspected, 2, 3).assert_violation("n2 never had");
    }

    #[test]
    fn decrease_of_a_peer_incarnation_is_detected() {
        let mut history = Fixture::new(2, "CM4");
        history.sets_node(1, node(2, 1, config())).reports(0, Up, 2).assert_passes();
        let mut lower = crate::checks::tests::fixture::member(2, 0, bruit_core::MemberState::Alive);
        history.sets_node(1, node(2, 2, config()));
        lower.incarnation.epoch = 2;
        history.notices(0, &bruit_core::Notice::Member { change: Updated, member: lower }).assert_passes();
        history.reports(0, Updated, 2).assert_violation("fell from 2.0 to 1.0");
    }

    /// Returns a history in which member 2 is known at incarnation 1.0, crashes, and restarts in this epoch.
    fn restarted(epoch: u64, memory: Memory) -> Fixture {
        let mut history = Fixture::new(3, "CM4");
        history.handles(1).reports(0, Up, 2).after_secs(1).crashes(1).reports(0, Down, 2);
        history.restarts_with(1, epoch, memory).joins(1).handles(1);
        history
    }

    #[test]
    fn restart_at_an_incarnation_known_to_a_running_peer_is_detected() {
        let mut history = restarted(1, Memory::Amnesia);
        history.ends().assert_passes();
        history.settles().ends().assert_violation("at incarnation 1.0, but n1 knew an earlier boot at 1.0");
    }

    #[test]
    fn restart_at_an_incarnation_known_to_a_crashed_peer_is_detected() {
        let mut history = restarted(1, Memory::Amnesia);
        history
            .crashes(0)
            .settles()
            .ends()
            .assert_violation("an earlier boot was known at the same incarnation");
    }

    #[test]
    fn forgotten_incarnation_may_be_reused_after_a_clock_reset() {
        let history = || restarted(1, Memory::AmnesiaClockBack);
        history().settles().ends().assert_violation("n1 knew an earlier boot at 1.0");
        history().crashes(0).settles().ends().assert_passes();
    }

    #[test]
    fn restart_at_a_higher_or_unobserved_incarnation_is_accepted() {
        let mut history = restarted(2, Memory::Amnesia);
        history.settles().ends().assert_passes();

        let mut history = Fixture::new(3, "CM4");
        history.sets_node(1, node(2, 1, config())).crashes(1).restarts(1, 1).joins(1);
        history.sets_node(1, node(2, 1, config())).reports(0, Up, 2);
        history.settles().ends().assert_passes();
    }

    #[test]
    fn incarnation_may_increase_after_a_join() {
        let mut history = Fixture::new(2, "CM4");
        history.sets_node(0, node(1, 1, config())).sets_node(0, node(1, 2, config()));
        history.reports(1, Up, 1).reports(0, Up, 2).assert_passes();
    }
}
