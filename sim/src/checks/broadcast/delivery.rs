//! CB4: if one member has delivered a message and still caches it, all connected members deliver it or report
//! it as lost. They must do so within `repair` plus the transfer time after the last disturbance, or by the
//! time the cluster is quiescent (rules C1, C3, C4).

use bruit_core::{
    MessageId, Time,
    broadcast::{History, Order},
};

use bruit_core::sorted::SortedSet;

use super::JOIN_TOLERANCE;
use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::checks::messages::Sent;
use crate::checks::nodes::is_quiescent;
use crate::kernel::{Check, Violation};

/// Checks that broadcasts reach all members (CB4). The check runs at the end, if the members have had time to
/// repair missing messages since the last fault. It skips messages that are too recent for a repair.
///
/// A member that considered the origin alive at send time must deliver the message or report it as lost. With
/// `History::Cached`, so must a member that joined later, if all other members still cache the message.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Delivery;

/// A message, one side of a partition, and the members of that side that cache the message.
struct CachedMessage<'a> {
    id: MessageId,
    sent: &'a Sent,
    side: &'a [Index],
    holders: SortedSet<Index>,
}

impl CachedMessage<'_> {
    fn check(&self, node: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let receiver = cx.messages.receiver(node);
        let is_missing = receiver.delivery_count(self.id) == 0 && !receiver.is_lost(self.id);
        if !self.must_deliver(node, cx) || !cx.finds(is_missing, self.exemption(node, cx)) {
            return Ok(());
        }

        let holder = self.holders.first().expect("only cases with a holder are checked");
        let known = cx
            .nodes
            .marks(node)
            .into_iter()
            .find(|mark| (mark.origin, mark.epoch) == (self.id.origin, self.id.epoch));
        let known = known.map_or("knows nothing about that epoch".to_owned(), |mark| {
            format!("knows up to {} of {}, except {:?}", mark.contiguous, mark.highest, mark.gaps)
        });
        let text = format!(
            "{} was sent at {} and {holder} has it cached, but this member neither delivered it nor \
             reported it lost: it {known}",
            self.id, self.sent.at
        );
        cx.fail(node, text)
    }

    fn must_deliver(&self, node: Index, cx: &CheckContext<'_>) -> bool {
        let receiver = cx.messages.receiver(node);
        let cached = cx.config.broadcast.history == History::Cached;

        // A member that rejoined counts as new. Unless `History::Cached` is set, it need not deliver messages
        // that were sent before it first reached a peer.
        let joined = if cached { cx.world.joined(node) } else { cx.world.in_cluster_since(node) };
        let joined = joined.is_some_and(|joined| joined <= self.sent.at);
        let present = self.sent.audience.contains(&node) && receiver.since <= self.sent.at && joined;

        let all_others_cache =
            || self.side.iter().all(|other| *other == node || self.holders.contains(other));
        present || cached && all_others_cache() && self.could_request(node, cx)
    }

    fn exemption(&self, node: Index, cx: &CheckContext<'_>) -> Option<Exemption> {
        let MessageId { origin, epoch, .. } = self.id;
        let receiver = cx.messages.receiver(node);

        // A member does not report the loss of a message that was sent between its join command and just
        // after its first contact. Such a message is therefore required only if the member could have
        // requested it.
        let is_after_command = cx.world.joined(node).is_some_and(|joined| joined <= self.sent.at);
        let is_near_join = |contacted: Time| is_after_command && self.sent.at < contacted + JOIN_TOLERANCE;
        let may_skip =
            cx.world.in_cluster_since(node).is_some_and(is_near_join) && !self.could_request(node, cx);

        let is_closed = cx.nodes.epoch(node, origin).is_none_or(|known| known.saturating_sub(epoch) >= 2);
        let has_later_epoch = receiver.latest(origin).is_some_and(|latest| latest.epoch > epoch);

        cx.duplicate(origin)
            .or(cx.veto(node, origin))
            .or(Exemption::JoinTolerance.when(may_skip))
            .or(Exemption::EarlierBoot.when(receiver.restored_at.is_some_and(|since| self.sent.at <= since)))
            .or(Exemption::ClosedEpoch.when(is_closed))
            .or(Exemption::LaterEpoch.when(cx.config.broadcast.order == Order::Origin && has_later_epoch))
    }

    /// Returns whether the member could have fetched the message from a peer within `lost_after` of joining.
    /// This matters because a member never reports a message from before its join as lost.
    fn could_request(&self, node: Index, cx: &CheckContext<'_>) -> bool {
        let Some(joined) = cx.world.joined(node) else { return false };
        let deadline = joined + cx.config.broadcast.lost_after;
        self.holders.iter().any(|holder| {
            let delivered_at = cx.messages.receiver(*holder).delivered_at(self.id);
            delivered_at.is_some_and(|delivered_at| delivered_at <= deadline)
                && cx.world.undisturbed(node, *holder).is_some_and(|since| since <= joined)
        })
    }
}

impl Check<CheckContext<'_>> for Delivery {
    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let (Some(stable_since), Some(sides)) = (cx.world.stable_since(), cx.sides()) else {
            return Ok(());
        };
        let bound = cx.bounds.broadcast.repair + cx.transfer();

        // If the cluster is quiescent, no further message can arrive, so the check need not wait for repairs.
        let is_quiescent = is_quiescent(cx.nodes);
        let is_due = |since: Time| is_quiescent || since + bound <= cx.at;
        if !is_due(stable_since) {
            return Ok(());
        }

        for side in sides {
            let side: Vec<Index> = side.into_iter().filter(|node| cx.nodes.is_member(*node)).collect();

            // Trust the views here, because the agreement check (CM7) verifies them.
            let sees = |node: Index, id| cx.world.id(node) == id || cx.considers_live(node, id);
            if !side.iter().all(|node| side.iter().all(|other| sees(*node, cx.world.id(*other)))) {
                continue;
            }

            for (id, sent) in cx.messages.iter().filter(|(_, sent)| is_due(sent.at)) {
                let is_holder = |node: &Index| {
                    cx.messages.receiver(*node).delivery_count(id) > 0 && cx.nodes.caches(*node, id)
                };
                let holders: SortedSet<Index> = side.iter().copied().filter(is_holder).collect();
                let case = CachedMessage { id, sent, side: &side, holders };
                if !case.holders.is_empty() {
                    for node in &side {
                        case.check(*node, cx)?;
                    }
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::broadcast::History;

    use crate::checks::tests::fixture::{FIRST, Fixture, config, node};

    /// Returns a duration that exceeds the delivery time limit in clusters of up to four members.
    fn bound() -> Duration {
        Fixture::new(4, "CB4").bounds().broadcast.repair + Duration::from_secs(1)
    }

    /// Returns a history in which two of three members have delivered and cached a message. The root hash of
    /// the third member still differs.
    fn delivered_by_two() -> Fixture {
        let mut history = Fixture::new(3, "CB4");
        history.all_members_up().after_secs(1).broadcasts(0, 1, b"a").caches(0, FIRST);
        history.delivers_message(1, FIRST, b"a").caches(1, FIRST).has_root_hash(2, 7);
        history
    }

    #[test]
    fn missing_message_is_detected_after_the_delivery_deadline() {
        let mut history = delivered_by_two();
        history.ends().assert_passes();
        history.after(bound()).ends().assert_violation("n1:1:1 was sent at 1.000s and n1 has it cached");
    }

    #[test]
    fn missing_message_is_detected_immediately_in_a_quiescent_cluster() {
        delivered_by_two()
            .has_root_hash(2, 0)
            .ends()
            .assert_violation("n1:1:1 was sent at 1.000s and n1 has it cached");
    }

    #[test]
    fn message_that_was_delivered_or_reported_lost_passes_the_check() {
        let mut history = delivered_by_two();
        history.delivers_message(2, FIRST, b"a").after(bound()).ends().assert_passes();
        let mut history = delivered_by_two();
        history.reports_lost(2, 1, (1, 1)).after(bound()).ends().assert_passes();
    }

    #[test]
    fn message_evicted_from_all_caches_need_not_be_delivered() {
        let mut history = delivered_by_two();
        history.evicts(0, FIRST).evicts(1, FIRST).after(bound()).ends().assert_passes();
    }

    #[test]
    fn partitioned_member_must_deliver_after_the_partition_heals() {
        let mut history = delivered_by_two();
        history.partitions(0, 2).partitions(1, 2).after(bound()).ends().assert_passes();
        history.heals().ends().assert_passes();
        history.after(bound()).ends().assert_violation("n1:1:1");
    }

    #[test]
    fn joiner_must_deliver_cached_messages_only_if_history_is_enabled() {
        let joiner_misses_message = |setting| {
            let mut history = Fixture::configured(3, "CB4", |config| config.broadcast.history = setting);
            history.all_members_up().broadcasts(0, 1, b"a").caches(0, FIRST);
            for node in [1, 2] {
                history.delivers_message(node, FIRST, b"a").caches(node, FIRST);
            }
            history.after_secs(1).starts(node(4, 1, config())).all_members_up().after(bound()).ends();
            history
        };

        joiner_misses_message(History::Cached).assert_violation("n1:1:1");
        joiner_misses_message(History::SinceJoin).assert_passes();
    }

    #[test]
    fn partitioned_member_may_silently_miss_a_message_only_just_after_joining() {
        let misses_message_sent_at = |millis| {
            let id = FIRST;
            let mut history = Fixture::new(3, "CB4");
            history.all_members_up().partitions(0, 2).partitions(1, 2);

            history.after(Duration::from_millis(millis)).broadcasts(0, 1, b"a").caches(0, id);
            history.delivers_message(1, id, b"a").caches(1, id);
            history.after(bound()).heals().after(bound()).ends();
            history
        };

        misses_message_sent_at(49).assert_passes();
        misses_message_sent_at(50).assert_violation("n1:1:1");
    }

    #[test]
    fn connected_member_must_deliver_a_message_sent_just_after_it_joined() {
        let mut history = Fixture::new(2, "CB4");
        history.all_members_up().after(Duration::from_millis(49));
        history.broadcasts(0, 1, b"a").caches(0, FIRST);
        history.after(bound()).ends().assert_violation("n1:1:1");
    }
}
