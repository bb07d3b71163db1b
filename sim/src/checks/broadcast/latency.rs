//! CB6: a message reaches every undisturbed member within `everywhere` and the transfer time of all payloads.

use core::time::Duration;

use bruit_core::broadcast::PersistSeen;
use bruit_core::{MessageId, Notice, Slot, Time};

use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that broadcasts arrive in time (CB6). The check inspects each delivery, and looks for undelivered
/// messages at the end. It skips a message if any member has had a fault since the send. It also skips runs
/// with a NAT, because NAT mappings may expire.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Latency;

/// Returns how long a delivery may wait for the disk. It needs the write after the one in progress, and each
/// of the two may queue behind a write of every other slot.
fn disk_wait(sent_at: Time, cx: &CheckContext<'_>) -> Duration {
    if cx.config.broadcast.persist_seen != PersistSeen::BeforeDelivery {
        return Duration::ZERO;
    }

    let slots = u32::try_from(Slot::ALL.len()).expect("there are few slots");
    cx.world.delays.worst_since(sent_at).write * slots * 2
}

impl Latency {
    fn check(node: Index, id: MessageId, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(sent) = cx.messages.get(id) else { return Ok(()) };
        let bound = cx.bounds.broadcast.everywhere + cx.transfer();
        let latency = cx.at.since(sent.at);

        let joined = cx.world.joined(node).is_some_and(|joined| joined <= sent.at);
        let was_present =
            sent.audience.contains(&node) && cx.messages.receiver(node).since <= sent.at && joined;
        let had_converged = |stable_since: Time| stable_since + cx.bounds.agreement <= sent.at;
        if !was_present
            || !cx.world.is_fully_connected()
            || !cx.world.stable_since().is_some_and(had_converged)
        {
            return Ok(());
        }

        let with_disk = bound + disk_wait(sent.at, cx);
        let exemption = Exemption::Nat
            .when(cx.nodes.is_translated())
            .or(Exemption::DeliveryAwaitsDisk.when(bound < latency && latency <= with_disk));
        if !cx.finds(latency > bound, exemption) {
            return Ok(());
        }
        let how =
            if cx.messages.receiver(node).delivery_count(id) > 0 { "delivered" } else { "is still missing" };
        let text =
            format!("{how} {id} {latency:.1?} after it was sent, without a fault; the bound is {bound:.1?}");
        cx.fail(node, text)
    }
}

impl Check<CheckContext<'_>> for Latency {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Notice { node, notice: Notice::Delivered { id, .. } } => Self::check(node, *id, cx),
            _ => Ok(()),
        }
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        for (id, sent) in cx.messages.iter() {
            let is_missing = |node: &&Index| {
                cx.nodes.is_member(**node) && cx.messages.receiver(**node).delivery_count(id) == 0
            };
            for node in sent.audience.iter().filter(is_missing) {
                cx.unless(cx.veto(*node, id.origin), |cx| Self::check(*node, id, cx))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use crate::checks::tests::fixture::{FIRST, Fixture};

    fn after_broadcast(elapsed: Duration) -> Fixture {
        let mut history = Fixture::new(3, "CB6");
        history.all_members_up().settles().broadcasts(0, 1, b"a").after(elapsed);
        history
    }

    #[test]
    fn late_delivery_is_detected() {
        let bound = Fixture::new(3, "CB6").bounds().broadcast.everywhere;
        after_broadcast(bound + Duration::from_secs(1))
            .delivers_message(1, FIRST, b"a")
            .assert_violation("n1:1:1");
        after_broadcast(bound).delivers_message(1, FIRST, b"a").assert_passes();
    }

    #[test]
    fn undelivered_message_is_detected() {
        let bound = Fixture::new(3, "CB6").bounds().broadcast.everywhere;
        after_broadcast(bound + Duration::from_secs(1)).ends().assert_violation("is still missing n1:1:1");
        after_broadcast(bound / 2).ends().assert_passes();
    }

    #[test]
    fn delivery_may_be_late_after_a_fault() {
        let bound = Fixture::new(3, "CB6").bounds().broadcast.everywhere;
        let mut history = after_broadcast(bound * 2);
        history.partitions(0, 1).heals().delivers_message(1, FIRST, b"a").assert_passes();
    }
}
