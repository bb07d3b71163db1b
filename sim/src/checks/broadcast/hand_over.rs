//! CB13: a member that leaves hands over its broadcasts, or reports that it has not (rule C20).

use std::collections::{BTreeMap, BTreeSet};

use bruit_core::{Command, MessageId, Notice};

use super::JOIN_TOLERANCE;
use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that a successful leave loses no broadcast that a staying member is owed (CB13).
#[derive(Clone, Debug, Default)]
pub(crate) struct HandOver {
    /// For each leave that has reported no loss, the members that were alive in its view throughout.
    leaves: BTreeMap<Index, Vec<Index>>,
    /// The processes that have ever begun to leave.
    leavers: BTreeSet<Index>,
    /// The messages that a member other than the origin has delivered.
    delivered: BTreeSet<MessageId>,
}

impl HandOver {
    fn on_departed(&mut self, node: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(mut staying) = self.leaves.remove(&node) else { return Ok(()) };
        staying.retain(|member| !self.leavers.contains(member) && cx.runs(*member));
        cx.count_evaluation();

        let is_cached_elsewhere =
            |id| cx.world.indices().any(|other| other != node && cx.nodes.caches(other, id));
        let is_only_here = |id: MessageId| {
            cx.messages.is_from_current_boot(node, id)
                && !cx.messages.is_query(id)
                && !self.delivered.contains(&id)
                && cx.nodes.caches(node, id)
                && !is_cached_elsewhere(id)
        };

        for (id, sent) in cx.messages.iter().filter(|(id, sent)| sent.by == node && is_only_here(*id)) {
            let is_owed = |member: &&Index| {
                let receiver = cx.messages.receiver(**member);
                sent.audience.contains(member)
                    && receiver.since + JOIN_TOLERANCE < sent.at
                    && !receiver.is_lost(id)
            };
            if let Some(member) = staying.iter().find(is_owed) {
                return cx
                    .fail(node, format!("has left, and reports no loss, but {member} can never get {id}"));
            }
        }
        Ok(())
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
            Happening::Notice { node, notice } => match notice {
                Notice::Delivered { id, .. } if id.origin != cx.world.id(node) => {
                    _ = self.delivered.insert(*id)
                }
                Notice::Member { member, .. } => {
                    let staying = self.leaves.entry(node);
                    staying.and_modify(|staying| staying.retain(|other| cx.world.id(*other) != member.id));
                }
                Notice::BroadcastsNotHandedOver => _ = self.leaves.remove(&node),
                Notice::Departed { acknowledged: true, .. } => {
                    return cx.unless(cx.duplicate(cx.world.id(node)), |cx| self.on_departed(node, cx));
                }
                _ => {}
            },
            Happening::Crashed { node } => _ = self.leaves.remove(&node),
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
}
