//! CB2: each message is delivered at most once per boot. A later boot does not deliver it again if the
//! delivery was recorded on disk (rules C1 and C2).

use bruit_core::Notice;

use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that no message is delivered twice (CB2). The check inspects each delivery. `Receiver` in
/// `messages.rs` tracks which deliveries a boot must remember.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Once;

impl Check<CheckContext<'_>> for Once {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Happening::Notice { node, notice: Notice::Delivered { id, .. } } = *event else {
            return Ok(());
        };

        cx.count_evaluation();
        let receiver = cx.messages.receiver(node);
        if receiver.delivery_count(*id) <= 1 {
            return Ok(());
        }

        let boot = match receiver.restored_at {
            Some(since) => format!("which its boot at {since} should remember"),
            None => format!("in the same boot since {}", receiver.since),
        };
        cx.fail(node, format!("delivered {id} again, {boot}"))
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::broadcast::PersistSeen;

    use crate::checks::tests::fixture::{FIRST, Fixture, message};
    use crate::kernel::Memory;

    fn persisting(persist_seen: PersistSeen) -> Fixture {
        Fixture::configured(2, "CB2", |config| config.broadcast.persist_seen = persist_seen)
    }

    #[test]
    fn duplicate_delivery_is_detected() {
        let mut history = Fixture::new(2, "CB2");
        history.broadcasts(0, 1, b"a").delivers_message(1, FIRST, b"a").assert_passes();
        history.delivers_message(1, FIRST, b"a").assert_violation("n1:1:1 again, in the same boot since");
    }

    #[test]
    fn restarted_member_may_redeliver_if_deliveries_are_not_persisted() {
        for memory in [Memory::Disk, Memory::Amnesia] {
            let mut history = Fixture::new(2, "CB2");
            history.broadcasts(0, 1, b"a").delivers_message(1, FIRST, b"a").crashes(1);
            history.restarts_with(1, 2, memory).delivers_message(1, FIRST, b"a").assert_passes();
        }
    }

    #[test]
    fn restarted_member_must_not_redeliver_if_deliveries_are_persisted() {
        let mut history = persisting(PersistSeen::BeforeDelivery);
        history.broadcasts(0, 1, b"a").delivers_message(1, FIRST, b"a").crashes(1);
        history.restarts_with(1, 2, Memory::Disk).delivers_message(1, FIRST, b"a");
        history.assert_violation("should remember");
    }

    #[test]
    fn restarted_member_may_forget_deliveries_that_never_reached_the_disk() {
        let history = || {
            let mut history = persisting(PersistSeen::Every(Duration::from_secs(1)));
            history.broadcasts(0, 1, b"a").broadcasts(0, 2, b"b").delivers_message(1, FIRST, b"a");
            history
                .stores(1, 1)
                .delivers_message(1, message(1, 1, 2), b"b")
                .stores(1, 2)
                .is_durable(1, 1)
                .crashes(1);
            history.restarts_with(1, 2, Memory::Disk);
            history
        };

        history().delivers_message(1, message(1, 1, 2), b"b").assert_passes();
        history().delivers_message(1, FIRST, b"a").assert_violation("n1:1:1 again");
    }
}
