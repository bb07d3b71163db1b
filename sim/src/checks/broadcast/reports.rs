//! CB11: what an origin reports of its broadcasts is true, and each report ends (rule C6).

use std::collections::{BTreeMap, BTreeSet};

use bruit_core::{Answer, MessageId, NodeId, Notice, Time, broadcast::Reached};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Memory, Violation};

/// CB11: compares each report with the members that have had the message.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reports {
    /// The ids whose processes have had each message, in any boot.
    had: BTreeMap<MessageId, BTreeSet<NodeId>>,
    open: BTreeMap<(Index, MessageId), Open>,
    /// The reports that ended before the submission was answered.
    ended: BTreeSet<(Index, MessageId)>,
    /// The processes that went on from a snapshot, and when: their earlier reports are not known.
    resumed: BTreeMap<Index, Time>,
    /// The members for which somebody else has spoken, and may have acknowledged a message.
    spoken_for: BTreeSet<NodeId>,
}

/// A report that has not ended.
#[derive(Clone, Debug)]
struct Open {
    /// The members that the origin held alive when it submitted the message.
    members: Vec<NodeId>,
    ends: Time,
}

impl Reports {
    fn has(&self, id: MessageId, member: NodeId, scene: &CheckContext<'_>) -> bool {
        // A message that waits for ordering or for the disk is cached, but not yet delivered. A member that
        // restarted after the message was sent may have had it before.
        let sent = scene.messages.get(id).map(|sent| sent.at);
        let since = |index: Index| {
            scene.messages.receiver(index).since.max(self.resumed.get(&index).copied().unwrap_or(Time::ZERO))
        };
        let restarted = |index: Index| sent.is_some_and(|sent| since(index) >= sent);
        let holds = |index: &Index| scene.nodes.caches(*index, id) || restarted(*index);
        let had = self.had.get(&id).is_some_and(|had| had.contains(&member));
        had || scene
            .world
            .processes(member)
            .iter()
            .any(|index| holds(index) || scene.world.crashed(*index).is_some())
    }

    /// Opens the report that a process has asked for, unless it is open or has ended.
    fn open(&mut self, node: Index, id: MessageId, scene: &CheckContext<'_>) {
        if let Some(within) = scene.messages.asked(node).and_then(|(asked, _)| asked.report)
            && !self.ended.contains(&(node, id))
        {
            let open = || Open { members: scene.nodes.live(node), ends: scene.at + within };
            self.open.entry((node, id)).or_insert_with(open);
        }
    }

    fn judge(
        &self,
        node: Index,
        id: MessageId,
        reached: &Reached,
        scene: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let Some(Open { members, .. }) = self.open.get(&(node, id)) else {
            if self.resumed.contains_key(&node) {
                return Ok(());
            }
            return Err(
                scene.violation(node, format!("reported {reached:?} for {id}, but no report is open"))
            );
        };
        scene.judges();
        let lacks = |member: &NodeId| !self.spoken_for.contains(member) && !self.has(id, *member, scene);
        let lacking: Vec<NodeId> = members.iter().copied().filter(lacks).collect();
        let wrong = match reached {
            Reached::Majority => lacking.len() * 2 >= members.len(),
            Reached::All { without } => lacking.iter().any(|member| !without.contains(member)),
            _ => false,
        };
        if wrong {
            let text = format!(
                "reported {reached:?} for {id}, but {lacking:?} of {} have not received it",
                members.len()
            );
            return Err(scene.violation(node, text));
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for Reports {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Notice { node, notice: Notice::Delivered { id, .. } } => {
                self.had.entry(*id).or_default().insert(scene.world.id(node));
            }
            Happening::Forged { name, .. } => {
                self.spoken_for.insert(scene.world.id(name));
            }
            Happening::Answered { node, answer: Ok(Answer::Sent(id)) } => self.open(node, *id, scene),
            Happening::Notice { node, notice: Notice::Report { id, reached } } => {
                // A report may come, and end, before the submission is answered.
                self.open(node, *id, scene);
                self.judge(node, *id, reached, scene)?;
                if *reached != Reached::Majority {
                    self.open.remove(&(node, *id));
                    self.ended.insert((node, *id));
                }
            }
            Happening::Crashed { node } => self.open.retain(|(of, _), _| *of != node),
            // A process that goes on from a snapshot goes on with its reports, too.
            Happening::Cloned { node, .. } | Happening::Restarted { node, memory: Memory::Snapshot } => {
                self.resumed.insert(node, scene.at);
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        // A paused process may have its tick late, and clocks run at different speeds.
        let late = |open: &Open| open.ends + scene.bounds.agreement < scene.at;
        match self.open.iter().find(|((node, _), open)| late(open) && scene.world.is_up(*node)) {
            Some(((node, id), open)) => Err(scene.violation(
                *node,
                format!("the delivery report for {id} should have completed at {}", open.ends),
            )),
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
    use crate::checks::fixture::{Fixture, message};
    use crate::kernel::Happening;

    /// Member 1 of three sends a message with a report of ten seconds, and member 2 gets it.
    fn reported() -> Fixture {
        let mut history = Fixture::new(3, "CB11");
        let command = Command::Broadcast(Broadcast::new("", b"a").report(Duration::from_secs(10)));
        let answer = Ok(Answer::Sent(message(1, 1, 1)));
        history.acquainted().after(Duration::from_secs(1)).commanded(0, &command);
        history.sees(&Happening::Answered { node: Index::new(0), answer: &answer });
        history.gets(0, message(1, 1, 1), b"a").gets(1, message(1, 1, 1), b"a");
        history
    }

    fn reports(history: &mut Fixture, reached: Reached) -> &mut Fixture {
        history.notices(0, &Notice::Report { id: message(1, 1, 1), reached })
    }

    #[test]
    fn a_report_of_all_while_one_lacks_the_message_is_found() {
        let all = |without: &[u64]| Reached::All { without: without.iter().copied().map(NodeId).collect() };
        reports(&mut reported(), all(&[])).fires("[NodeId(3)] of 3 have not received it");
        reports(&mut reported(), all(&[3])).is_silent();
        reports(reported().gets(2, message(1, 1, 1), b"a"), all(&[])).is_silent();
        // Member 3 may have held it before it went back to its snapshot.
        let mut history = reported();
        history.sees(&Happening::Restarted { node: Index::new(2), memory: Memory::Snapshot });
        reports(&mut history, all(&[])).is_silent();
    }

    #[test]
    fn a_report_of_a_majority_that_is_none_is_found() {
        reports(&mut reported(), Reached::Majority).is_silent();
        let mut history = Fixture::new(3, "CB11");
        reports(&mut history, Reached::Majority).fires("no report is open");
    }

    #[test]
    fn a_report_that_does_not_end_is_found() {
        let agreement = Fixture::new(3, "CB11").bounds().agreement;
        reported().after(agreement).ends().is_silent();
        reported().after(agreement + Duration::from_secs(11)).ends().fires("should have completed");
    }
}
