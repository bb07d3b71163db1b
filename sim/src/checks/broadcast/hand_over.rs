//! CB13: a member that leaves hands over its broadcasts, or reports that it has not (rule C20).

use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Command, MemberChange, MessageId, Notice, Time};

use super::JOIN_TOLERANCE;
use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::checks::messages::Sent;
use crate::kernel::{Check, Happening, Violation};

/// A handed-over message is followed for this many probe intervals. Its origin's record is retired much later.
const FOLLOWED_PERIODS: u32 = 20;

/// Checks that a successful leave loses no broadcast that a staying member is owed (CB13).
#[derive(Clone, Debug, Default)]
pub(crate) struct HandOver {
    /// For each leave that has reported no loss, the members that were alive in its view throughout.
    leaves: SortedMap<Index, Vec<Index>>,
    /// The processes that have ever begun to leave.
    leavers: SortedSet<Index>,
    /// The processes that have completed a leave without a loss, and have not joined again.
    departed: SortedSet<Index>,
    /// The messages that a member other than the origin has delivered.
    delivered: SortedSet<MessageId>,
    /// When each process has last joined, or seen a change of a member other than a leave.
    view_changed_at: SortedMap<Index, Time>,
    handed_over: SortedMap<MessageId, HandedOver>,
}

/// A message that has not reached all members, so that its departed origin relied on a confirmation.
#[derive(Clone, Debug)]
struct HandedOver {
    until: Time,
    /// The members that lack it, and were alive in the view of each leave since.
    owed: Vec<Index>,
}

fn is_owed(member: Index, id: MessageId, sent: &Sent, cx: &CheckContext<'_>) -> bool {
    let receiver = cx.messages.receiver(member);
    sent.audience.contains(&member) && receiver.since + JOIN_TOLERANCE < sent.at && !receiver.is_lost(id)
}

fn has_received(member: Index, id: MessageId, cx: &CheckContext<'_>) -> bool {
    cx.nodes.caches(member, id) || cx.messages.receiver(member).delivery_count(id) > 0
}

impl HandOver {
    fn on_departed(&mut self, node: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(mut staying) = self.leaves.remove(&node) else { return Ok(()) };
        staying.retain(|member| !self.leavers.contains(member) && cx.runs(*member));
        self.departed.insert(node);
        cx.count_evaluation();

        let lost = self.lost_handed_over(node, &staying, cx).or_else(|| self.lost_own(node, &staying, cx));
        lost.map_or(Ok(()), |(id, member)| {
            cx.fail(node, format!("has left, and reports no loss, but {member} can never get {id}"))
        })
    }

    /// Returns a message that only its departed origin has, and a member that is owed it. Follows the messages that
    /// another member must have confirmed.
    fn lost_own(
        &mut self,
        node: Index,
        staying: &[Index],
        cx: &CheckContext<'_>,
    ) -> Option<(MessageId, Index)> {
        let is_cached_own = |(id, sent): &(MessageId, &Sent)| {
            sent.by == node
                && cx.messages.is_from_current_boot(node, *id)
                && !cx.messages.is_query(*id)
                && cx.nodes.caches(node, *id)
        };

        for (id, sent) in cx.messages.iter().filter(is_cached_own) {
            let is_lacking =
                |member: &Index| is_owed(*member, id, sent, cx) && !has_received(*member, id, cx);
            let owed: Vec<Index> = staying.iter().copied().filter(is_lacking).collect();
            let Some(first) = owed.first() else { continue };

            let is_cached_elsewhere =
                cx.world.indices().any(|other| other != node && cx.nodes.caches(other, id));
            if !is_cached_elsewhere && !self.delivered.contains(&id) {
                return Some((id, *first));
            }

            // After a change of its view, the origin's relay may have ended without the owed members.
            let has_same_view = self.view_changed_at.get(&node).is_none_or(|at| *at < sent.at);
            if has_same_view && cx.nodes.epoch(node, id.origin).is_none_or(|epoch| epoch == id.epoch) {
                let until = cx.at + cx.config.membership.probe_interval * FOLLOWED_PERIODS;
                self.handed_over.insert(id, HandedOver { until, owed });
            }
        }
        None
    }

    /// Returns a handed-over message whose receivers have now all departed, and a member that is owed it.
    fn lost_handed_over(
        &mut self,
        node: Index,
        staying: &[Index],
        cx: &CheckContext<'_>,
    ) -> Option<(MessageId, Index)> {
        self.handed_over.retain(|id, HandedOver { until, owed }| {
            owed.retain(|member| staying.contains(member) && !cx.messages.receiver(*member).is_lost(*id));
            let is_evicted = has_received(node, *id, cx) && !cx.nodes.caches(node, *id);
            cx.at < *until && !owed.is_empty() && !is_evicted
        });

        let is_gone = |id| {
            cx.nodes.caches(node, id)
                && cx
                    .world
                    .indices()
                    .all(|other| self.departed.contains(&other) || !has_received(other, id, cx))
        };
        self.handed_over.iter().find(|(id, _)| is_gone(**id)).map(|(id, message)| (*id, message.owed[0]))
    }
}

impl Check<CheckContext<'_>> for HandOver {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Command {
                node,
                command: Command::Leave { .. } | Command::LeavePermanently { .. },
            } => {
                let is_live = |other: &Index| cx.considers_live(node, cx.world.id(*other));
                self.leaves.entry(node).or_insert_with(|| cx.world.indices().filter(is_live).collect());
                self.leavers.insert(node);
            }
            Happening::Command { node, command: Command::Join { .. } } => {
                self.departed.remove(&node);
                self.view_changed_at.insert(node, cx.at);
            }
            Happening::Notice { node, notice } => match notice {
                Notice::Delivered { id, .. } if id.origin != cx.world.id(node) => {
                    _ = self.delivered.insert(*id)
                }
                Notice::Member { member, change } => {
                    let staying = self.leaves.entry(node);
                    staying.and_modify(|staying| staying.retain(|other| cx.world.id(*other) != member.id));
                    if *change != MemberChange::Left {
                        self.view_changed_at.insert(node, cx.at);
                    }
                }
                Notice::BroadcastsNotHandedOver => _ = self.leaves.remove(&node),
                Notice::Departed { acknowledged: true, .. } => {
                    return cx.unless(cx.duplicate(cx.world.id(node)), |cx| self.on_departed(node, cx));
                }
                _ => {}
            },
            Happening::Crashed { node } => {
                self.leaves.remove(&node);

                // This may be the member that has confirmed the messages.
                if !self.departed.contains(&node) {
                    self.handed_over.clear();
                }
            }
            Happening::Restarted { node, .. } => _ = self.departed.remove(&node),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::checks::tests::fixture::{FIRST, Fixture};

    #[test]
    fn leave_that_loses_a_broadcast_silently_is_detected() {
        let history = |notices: &[Notice<'_>]| {
            let mut history = Fixture::new(2, "CB13");
            history.all_members_up().after_secs(10);
            history.broadcasts(0, 1, b"a").caches(0, FIRST);
            history.receives_command(0, &Command::Leave { within: Duration::from_secs(1) });

            for notice in notices {
                history.notices(0, notice);
            }
            history
        };
        let departed = Notice::Departed { acknowledged: true, alone: false };

        history(&[Notice::BroadcastsNotHandedOver, departed.clone()]).assert_passes();
        history(&[departed]).assert_violation("can never get");
    }

    #[test]
    fn second_leave_that_loses_a_handed_over_broadcast_is_detected() {
        let history = |between: fn(&mut Fixture) -> &mut Fixture| {
            let leave = Command::Leave { within: Duration::from_secs(1) };
            let departed = Notice::Departed { acknowledged: true, alone: false };
            let mut history = Fixture::new(3, "CB13");
            history.all_members_up().after_secs(10);
            history.broadcasts(0, 1, b"a").caches(0, FIRST).caches(1, FIRST).delivers_message(1, FIRST, b"a");
            history.receives_command(0, &leave).notices(0, &departed);

            between(history.receives_command(1, &leave)).notices(1, &departed);
            history
        };

        history(|history| history.notices(1, &Notice::BroadcastsNotHandedOver)).assert_passes();
        history(|history| history.caches(2, FIRST)).assert_passes();
        history(|history| history.evicts(1, FIRST)).assert_passes();
        history(|history| history).assert_violation("can never get");
    }
}
