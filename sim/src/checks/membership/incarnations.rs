//! CM4: an incarnation never decreases, only its own member issues it, and it distinguishes a restarted
//! member from its previous boots. Each increase has a cause: an accusation, another boot or process with the
//! same id, or a changed record.

mod boots;

use std::collections::{BTreeMap, BTreeSet};

use bruit_core::election::Leadership;
use bruit_core::quorum::QuorumState;
use bruit_core::wire::{Alive, Message, Swim, cluster_tag, open};
use bruit_core::{Command, ElectionMode, Incarnation, MemberState, Node, NodeId, Notice};

use crate::base::Index;
use crate::checks::context::{CheckContext, change};
use crate::kernel::{Check, Happening, Memory, Violation};
use boots::BootHistory;

/// Checks that incarnations rise only with cause (CM4). The check inspects each node's own incarnation after
/// each event, the accusations that arrive, and the incarnation in each notice.
#[derive(Clone, Debug, Default)]
pub(crate) struct Incarnations {
    /// The current incarnation of each node.
    current: BTreeMap<Index, Incarnation>,
    /// The incarnations that each id has issued: the greatest counter of each epoch.
    issued: BTreeMap<NodeId, BTreeMap<u64, u32>>,
    /// The incarnation in the last notice of each observer about each member.
    reported: BTreeMap<(Index, NodeId), Incarnation>,
    /// The incarnation increases of each node, and their causes.
    budgets: BTreeMap<Index, IncreaseBudget>,
    boots: BootHistory,
}

#[derive(Clone, Debug, Default)]
struct IncreaseBudget {
    accusations: BTreeSet<(Incarnation, MemberState)>,
    /// Whether the latest leadership notice was `Leading`.
    leads: bool,
    /// Whether the node's roster was unverified after its latest event. Verifying the roster changes the
    /// member's record, and so justifies a new incarnation.
    is_unverified: bool,
    /// Whether the node was giving up its vote after the latest event. This flag is part of its record.
    gives_up_vote: bool,
    /// Whether the node had withdrawn its candidacy for lack of a quorum. The candidacy is part of its
    /// record.
    lacks_quorum: bool,
    /// Whether the node has had a copy of the registers. Its record advertises the first copy.
    has_register_table: bool,
    allowed_increases: u64,
    increases: u64,
}

impl Incarnations {
    fn issue(&mut self, id: NodeId, incarnation: Incarnation) {
        let counter = self.issued.entry(id).or_default().entry(incarnation.epoch).or_insert(0);
        *counter = incarnation.counter.max(*counter);
    }

    fn on_handled(&mut self, index: Index, node: &Node, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let now = node.incarnation();
        let budget = self.budgets.entry(index).or_default();

        // Each of these state changes alters the member's record, and so justifies one increase.
        let was_unverified = core::mem::replace(&mut budget.is_unverified, node.quorum().sleeps());
        budget.allowed_increases += u64::from(was_unverified && !budget.is_unverified);
        let gave_up = core::mem::replace(&mut budget.gives_up_vote, node.quorum().gives_up_vote());
        budget.allowed_increases += u64::from(gave_up != budget.gives_up_vote);
        let election = &cx.config.election;
        let needs_quorum = election.mode == ElectionMode::Bully && election.needs_quorum;
        let lacks_quorum = needs_quorum && node.quorum().quorum_state() != QuorumState::Up;
        let lacked = core::mem::replace(&mut budget.lacks_quorum, lacks_quorum);
        budget.allowed_increases += u64::from(lacked != budget.lacks_quorum);

        let before = self.current.insert(index, now);
        if before == Some(now) {
            return Ok(());
        }

        self.issue(node.id(), now);
        self.boots.issue(index, now);
        let Some(before) = before else { return Ok(()) };
        if now < before {
            let text = format!("its own incarnation fell from {before} to {now}");
            return Err(cx.violation(index, text));
        }

        let budget = self.budgets.entry(index).or_default();
        if !budget.has_register_table && !node.registers().replica_set().is_empty() {
            budget.has_register_table = true;
            budget.allowed_increases += 1;
        }
        budget.increases += increases(before, now);
        let allowed_increases = budget.allowed_increases + budget.accusations.len() as u64;
        // Skip a node that resumed from a snapshot. Such a node raises its incarnation when it learns that
        // the original process kept running, and this check does not count that cause.
        if budget.increases > allowed_increases && !cx.world.has_resumed_snapshot(node.id()) {
            let text = format!(
                "raised its incarnation {} times, but had only {allowed_increases} reasons",
                budget.increases
            );
            return Err(cx.violation(index, text));
        }
        Ok(())
    }

    fn on_datagram(&mut self, to: Index, bytes: &[u8], cx: &CheckContext<'_>) {
        let Ok(datagram) = open(bytes, cluster_tag(&cx.config.cluster)) else { return };
        let local_id = cx.world.id(to);
        let budget = self.budgets.entry(to).or_default();
        if datagram.header.sender == local_id {
            budget.allowed_increases += 1;
        }

        for message in datagram.messages.map_while(Result::ok) {
            let Message::Swim(message) = message else { continue };
            match message {
                Swim::Verdict(verdict) if verdict.id == local_id => {
                    budget.accusations.insert((verdict.incarnation, verdict.state));
                }
                Swim::Accused(accused) => {
                    budget.accusations.insert((accused.incarnation, accused.state));
                }
                // A record with the node's own id may come from another boot or process, so the node may
                // raise its incarnation.
                Swim::Alive(Alive(record)) if record.id() == local_id => {
                    budget.accusations.insert((record.incarnation(), MemberState::Alive));
                }
                // A join response may tell the joiner its own address. That changes the joiner's record, and
                // so justifies a new incarnation (rule A6).
                Swim::JoinAnswer(_) => budget.allowed_increases += 1,
                _ => {}
            }
        }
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
            return Err(cx.violation(observer, text));
        }

        let reported = self.reported.entry((observer, id)).or_insert(incarnation);
        if incarnation < *reported {
            let text = format!("the incarnation it shows for {id} fell from {reported} to {incarnation}");
            return Err(cx.violation(observer, text));
        }
        *reported = incarnation;

        if cx.world.id(observer) != id {
            self.boots.report(observer, id, incarnation, cx);
        }
        Ok(())
    }
}

/// Returns the number of increases between two incarnations.
fn increases(before: Incarnation, now: Incarnation) -> u64 {
    if now.epoch != before.epoch {
        1
    } else if now.record() == before.record() {
        (now.refutations() - before.refutations()).into()
    } else {
        (now.record() - before.record() + now.refutations()).into()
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
            Happening::Handled { node } => match cx.node(node) {
                Some(node_state) => self.on_handled(node, node_state, cx),
                None => Ok(()),
            },
            Happening::Delivered { to, bytes, .. } => {
                self.on_datagram(to, bytes, cx);
                Ok(())
            }
            Happening::Command {
                node,
                command:
                    Command::Join { .. }
                    | Command::SetMeta(_)
                    | Command::SetTags(_)
                    | Command::SetAddr(_)
                    | Command::SetPriority(_)
                    | Command::SetKeyring(_)
                    | Command::Resign
                    | Command::Stand,
            }
            | Happening::Notice {
                node,
                notice:
                    Notice::IdentityConflict { .. }
                    | Notice::AddressLearnt { .. }
                    | Notice::Roster { .. }
                    | Notice::LeftAside { .. },
            } => {
                self.budgets.entry(node).or_default().allowed_increases += 1;
                Ok(())
            }
            // A leadership change justifies a new incarnation, because a member's record shows whether it
            // leads.
            Happening::Notice { node, notice: Notice::Leadership(leadership) } => {
                let budget = self.budgets.entry(node).or_default();
                let leads = matches!(leadership, Leadership::Leading { .. });
                budget.allowed_increases += u64::from(leads || budget.leads);
                budget.leads = leads;
                Ok(())
            }
            Happening::Crashed { node } => {
                self.reported.retain(|(observer, _), _| *observer != node);
                self.budgets.remove(&node);
                self.current.remove(&node);
                self.boots.crash(node, cx);
                Ok(())
            }
            Happening::Restarted { node, memory } => {
                if memory == Memory::Snapshot {
                    self.boots.resume(node, cx);
                } else {
                    self.boots.restart(node, memory);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let has_converged =
            cx.world.stable_since().is_some_and(|stable_since| stable_since + cx.bounds.agreement <= cx.at);
        if has_converged { self.boots.check(cx) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::fixture::{Fixture, config, node};
    use crate::kernel::Memory;
    use bruit_core::MemberChange;
    use core::time::Duration;

    #[test]
    fn decrease_of_the_local_incarnation_is_detected() {
        let mut history = Fixture::new(2, "CM4");
        history
            .sets_node(0, node(1, 5, config()))
            .sets_node(0, node(1, 4, config()))
            .assert_violation("fell from 5.0 to 4.0");
    }

    #[test]
    fn incarnation_increase_without_a_cause_is_detected() {
        let mut history = Fixture::new(2, "CM4");
        history.sets_node(0, node(1, 5, config()));
        for epoch in 6..9 {
            history.sets_node(0, node(1, epoch, config()));
        }
        history.assert_violation("reasons");
    }

    #[test]
    fn incarnation_that_was_never_issued_is_detected() {
        let mut history = Fixture::new(2, "CM4");
        history.reports_member(0, MemberChange::Suspected, 2, 3).assert_violation("n2 never had");
    }

    #[test]
    fn decrease_of_a_peer_incarnation_is_detected() {
        let mut history = Fixture::new(2, "CM4");
        history.sets_node(1, node(2, 1, config())).reports_member(0, MemberChange::Up, 2, 0).assert_passes();
        let mut lower = crate::checks::fixture::member(2, 0, bruit_core::MemberState::Alive);
        history.sets_node(1, node(2, 2, config()));
        lower.incarnation.epoch = 2;
        history
            .notices(0, &bruit_core::Notice::Member { change: MemberChange::Updated, member: lower })
            .assert_passes();
        history.reports_member(0, MemberChange::Updated, 2, 0).assert_violation("fell from 2.0 to 1.0");
    }

    /// Returns a history in which member 2 is known at incarnation 1.0, crashes, and restarts in this epoch.
    fn restarted(epoch: u64) -> Fixture {
        let mut history = Fixture::new(3, "CM4");
        history.sets_node(1, node(2, 1, config())).reports_member(0, MemberChange::Up, 2, 0);
        history.after(Duration::from_secs(1)).crashes(1).reports_member(0, MemberChange::Down, 2, 0);
        history.restarts(1, node(2, epoch, config())).joins(1).sets_node(1, node(2, epoch, config()));
        history
    }

    #[test]
    fn restart_at_an_incarnation_known_to_a_running_peer_is_detected() {
        let mut history = restarted(1);
        let bound = history.bounds().agreement;
        history.ends().assert_passes();
        history
            .after(bound)
            .ends()
            .assert_violation("at incarnation 1.0, but n1 knew an earlier boot at 1.0");
    }

    #[test]
    fn restart_at_an_incarnation_known_to_a_crashed_peer_is_detected() {
        let mut history = restarted(1);
        let bound = history.bounds().agreement;
        history
            .crashes(0)
            .after(bound)
            .ends()
            .assert_violation("an earlier boot was known at the same incarnation");
    }

    #[test]
    fn forgotten_incarnation_may_be_reused_after_a_clock_reset() {
        let restarted = |holder_runs: bool| {
            let mut history = Fixture::new(3, "CM4");
            history.sets_node(1, node(2, 1, config())).reports_member(0, MemberChange::Up, 2, 0);
            history.after(Duration::from_secs(1)).crashes(1).reports_member(0, MemberChange::Down, 2, 0);
            history.restarts_with(1, node(2, 1, config()), Memory::AmnesiaClockBack).joins(1);
            history.sets_node(1, node(2, 1, config()));
            if !holder_runs {
                history.crashes(0);
            }
            let bound = history.bounds().agreement;
            history.after(bound).ends();
            history
        };

        restarted(true).assert_violation("n1 knew an earlier boot at 1.0");
        restarted(false).assert_passes();
    }

    #[test]
    fn restart_at_a_higher_or_unobserved_incarnation_is_accepted() {
        let mut history = restarted(2);
        let bound = history.bounds().agreement;
        history.after(bound).ends().assert_passes();

        let mut history = Fixture::new(3, "CM4");
        history.sets_node(1, node(2, 1, config())).crashes(1).restarts(1, node(2, 1, config())).joins(1);
        history.sets_node(1, node(2, 1, config())).reports_member(0, MemberChange::Up, 2, 0);
        history.after(bound).ends().assert_passes();
    }

    #[test]
    fn incarnation_may_increase_after_a_join() {
        let mut history = Fixture::new(2, "CM4");
        history.sets_node(0, node(1, 1, config())).sets_node(0, node(1, 2, config()));
        history
            .reports_member(1, MemberChange::Up, 1, 0)
            .reports_member(0, MemberChange::Up, 2, 0)
            .assert_passes();
    }
}
