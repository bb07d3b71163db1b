//! CB11: delivery reports are accurate, and each report completes (rule C6).

use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Answer, MemberState, MessageId, NodeId, Notice, Time, broadcast::Reached};

use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Memory, Violation};

/// Checks that delivery reports are accurate (CB11). The check compares each report with the members that
/// have received the message.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reports {
    /// The members that have delivered each message, in any boot.
    delivered_by: SortedMap<MessageId, SortedSet<NodeId>>,
    open: SortedMap<(Index, MessageId), OpenReport>,
    /// The completed reports. A report can complete before its broadcast command returns.
    completed: SortedSet<(Index, MessageId)>,
    /// The time at which each process resumed from a snapshot. Its earlier reports are unknown to this check.
    resumed: SortedMap<Index, Time>,
    /// The members that a spoofer has impersonated. The spoofer may have acknowledged messages for them.
    spoofed: SortedSet<NodeId>,
}

/// A delivery report that has not completed.
#[derive(Clone, Debug)]
struct OpenReport {
    /// The members that the origin considered alive when it submitted the message.
    members: Vec<NodeId>,
    /// Whether the origin considered a member down at that time.
    has_down_member: bool,
    has_majority: bool,
    deadline: Time,
}

impl Reports {
    /// A cached message counts as received, because its delivery may be waiting for earlier messages or for
    /// the disk.
    fn has_received(&self, id: MessageId, member: NodeId, cx: &CheckContext<'_>) -> bool {
        self.delivered_by.get(&id).is_some_and(|delivered_by| delivered_by.contains(&member))
            || cx.world.processes(member).iter().any(|index| cx.nodes.caches(*index, id))
    }

    /// Returns the reason why the origin may count a member that does not have the message now.
    fn exemption(&self, id: MessageId, member: NodeId, cx: &CheckContext<'_>) -> Option<Exemption> {
        let sent = cx.messages.get(id).map_or(Time::MAX, |sent| sent.at);
        let has_crashed = |index: &Index| {
            let since =
                cx.messages.receiver(*index).since.max(self.resumed.get(index).copied().unwrap_or_default());
            since >= sent || cx.world.crashed(*index).is_some()
        };

        Exemption::RestartedReceiver
            .when(cx.world.processes(member).iter().any(has_crashed))
            .or(Exemption::ForgedAck.when(self.spoofed.contains(&member)))
    }

    /// Starts tracking the report that a process has requested, unless the report is already open or
    /// complete.
    fn open(&mut self, node: Index, id: MessageId, cx: &CheckContext<'_>) {
        if let Some(within) = cx.messages.pending_broadcast(node).and_then(|(asked, _)| asked.report)
            && !self.completed.contains(&(node, id))
        {
            let is_down = |other| cx.nodes.shown(node, cx.world.id(other)) == Some(MemberState::Down);
            let open = || OpenReport {
                members: cx.nodes.live(node),
                has_down_member: cx.world.indices().any(is_down),
                has_majority: false,
                deadline: cx.at + within,
            };
            self.open.entry((node, id)).or_insert_with(open);
        }
    }

    fn check(
        &self,
        node: Index,
        id: MessageId,
        reached: &Reached,
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let Some(OpenReport { members, has_down_member, has_majority, .. }) = self.open.get(&(node, id))
        else {
            if cx.is_excused(Exemption::ResumedSnapshot.when(self.resumed.contains_key(&node))) {
                return Ok(());
            }
            return cx.fail(node, format!("reported {reached:?} for {id}, but no report is open"));
        };

        cx.count_evaluation();
        if matches!(reached, Reached::All { .. }) && !has_majority {
            return cx.fail(node, format!("reported {reached:?} for {id}, but no majority before"));
        }
        if *reached == Reached::Majority && *has_down_member && members.len() == 1 {
            return cx.fail(node, format!("reported a majority for {id}, although it may be isolated"));
        }

        let is_wrong = |missing: &[NodeId]| match reached {
            Reached::Majority => missing.len() * 2 >= members.len(),
            Reached::All { without } => missing.iter().any(|member| !without.contains(member)),
            _ => false,
        };

        let mut missing = members.clone();
        missing.retain(|member| !self.has_received(id, *member, cx));
        if is_wrong(&missing) {
            missing.retain(|member| !cx.is_excused(self.exemption(id, *member, cx)));
        }

        if is_wrong(&missing) {
            let text = format!(
                "reported {reached:?} for {id}, but {missing:?} of {} have not received it",
                members.len()
            );
            return cx.fail(node, text);
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for Reports {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Notice { node, notice: Notice::Delivered { id, .. } } => {
                self.delivered_by.entry(*id).or_default().insert(cx.world.id(node));
            }
            Happening::Forged { name, .. } => {
                self.spoofed.insert(cx.world.id(name));
            }
            Happening::Answered { node, answer: Ok(Answer::Sent(id)) } => self.open(node, *id, cx),
            Happening::Notice { node, notice: Notice::Report { id, reached } } => {
                // A report may start and complete before the broadcast command returns.
                self.open(node, *id, cx);
                self.check(node, *id, reached, cx)?;
                if *reached == Reached::Majority {
                    self.open.entry((node, *id)).and_modify(|open| open.has_majority = true);
                } else {
                    self.open.remove(&(node, *id));
                    self.completed.insert((node, *id));
                }
            }
            Happening::Crashed { node } => self.open.retain(|(origin, _), _| *origin != node),
            // A process that resumes from a snapshot also resumes its open reports.
            Happening::Cloned { node, .. } | Happening::Restarted { node, memory: Memory::Snapshot } => {
                self.resumed.insert(node, cx.at);
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        // Allow a margin, because a pause delays a process's tick and clocks run at different speeds.
        let late = |open: &OpenReport| open.deadline + cx.bounds.agreement < cx.at;
        match self.open.iter().find(|((node, _), open)| late(open) && cx.world.is_up(*node)) {
            Some(((node, id), open)) => cx.fail(
                *node,
                format!("the delivery report for {id} should have completed at {}", open.deadline),
            ),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::{Answer, Broadcast, Command, NodeId, Notice, broadcast::Reached};

    use crate::Memory;
    use crate::base::Index;
    use crate::checks::tests::fixture::{FIRST, Fixture};
    use crate::kernel::Happening;

    /// Returns a history in which member 1 of three broadcasts with a report timeout of ten seconds, and
    /// member 2 delivers the message.
    fn reported() -> Fixture {
        let mut history = Fixture::new(3, "CB11");
        let command = Command::Broadcast(Broadcast::new("", b"a").report(Duration::from_secs(10)));

        history.all_members_up().after_secs(1).receives_command(0, &command);
        history.answers(0, Ok(Answer::Sent(FIRST)));
        history.delivers_message(0, FIRST, b"a").delivers_message(1, FIRST, b"a");
        history
    }

    fn reports(history: &mut Fixture, reached: Reached) -> &mut Fixture {
        history.notices(0, &Notice::Report { id: FIRST, reached })
    }

    #[test]
    fn false_report_of_delivery_to_all_members_is_detected() {
        let all = |without: &[u64]| Reached::All { without: without.iter().copied().map(NodeId).collect() };
        reports(&mut reported(), all(&[3])).assert_violation("no majority before");

        let reported = || {
            let mut history = reported();
            reports(&mut history, Reached::Majority);
            history
        };
        reports(&mut reported(), all(&[])).assert_violation("[NodeId(3)] of 3 have not received it");
        reports(&mut reported(), all(&[3])).assert_passes();
        reports(reported().delivers_message(2, FIRST, b"a"), all(&[])).assert_passes();

        // Member 3 may have had the message before it was restored from its snapshot.
        let mut history = reported();
        history.observes(&Happening::Restarted { node: Index::new(2), memory: Memory::Snapshot });
        reports(&mut history, all(&[])).assert_passes();
    }

    #[test]
    fn delivery_report_that_nobody_requested_is_detected() {
        reports(&mut reported(), Reached::Majority).assert_passes();
        let mut history = Fixture::new(3, "CB11");
        reports(&mut history, Reached::Majority).assert_violation("no report is open");
    }

    #[test]
    fn delivery_report_that_never_completes_is_detected() {
        let agreement = Fixture::new(3, "CB11").bounds().agreement;
        reported().after(agreement).ends().assert_passes();
        reported()
            .after(agreement + Duration::from_secs(11))
            .ends()
            .assert_violation("should have completed");
    }
}
