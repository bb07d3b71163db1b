//! CB1: each delivered message was sent by the origin that it names, with the same topic and payload.
//!
//! An origin numbers its messages from 1 without gaps, in an epoch that no other boot uses (rule A1). Its
//! epochs increase, with one exception: a boot that lost its disk may start below the earlier epochs. It
//! cannot learn those epochs while it meets only members that also lost their disks.

use bruit_core::{Answer, MessageId, NodeId, Notice};

use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::payload::read_header;
use crate::kernel::{Check, Happening, Violation};

/// Checks that only sent messages are delivered (CB1). The check inspects each delivery, and the result of
/// each broadcast command.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Integrity;

impl Integrity {
    fn check_delivery(
        node: Index,
        (id, topic, payload, hops): (MessageId, &str, &[u8], u8),
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let fail = |text: String| cx.fail(node, text);
        cx.count_evaluation();

        let Some(sent) = cx.messages.get(id) else {
            return fail(format!("delivered {id}, which was never sent"));
        };
        if !sent.contents.iter().any(|(sent_topic, bytes)| sent_topic == topic && bytes == payload) {
            let (sent_topic, bytes) = &sent.contents[0];
            let creator = read_header(payload).map_or(NodeId::NOBODY, |(origin, _)| origin);
            return fail(format!(
                "delivered {} bytes on topic `{topic}` (created by {creator}) as {id}, but {} bytes \
                 on topic `{sent_topic}` were sent",
                payload.len(),
                bytes.len()
            ));
        }

        // A member may receive a message that one of its own earlier boots sent.
        let is_local = sent.by == node && sent.boot == cx.messages.receiver(node).boot;
        if (hops == 0) == is_local || cx.is_excused(cx.duplicate(id.origin)) {
            return Ok(());
        }
        fail(format!("delivered {id} after {hops} hops, but its sender is {}", sent.by))
    }

    fn check_message_id(node: Index, id: MessageId, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let origin = cx.world.id(node);
        let reused = cx.messages.get(id).is_some_and(|sent| sent.contents.len() > 1);
        let in_order = match cx.messages.receiver(node).last_sent {
            Some(last) if last.epoch == id.epoch => id.seq == last.seq + 1,
            Some(last) if last.epoch > id.epoch => {
                let is_from_current_boot = cx.messages.is_from_current_boot(node, last);
                let lost_epoch = Exemption::LostEpoch.when(cx.messages.receiver(node).has_lost_epoch);
                id.seq == 1 && !is_from_current_boot && cx.is_excused(lost_epoch)
            }
            _ => id.seq == 1,
        };
        if id.origin == origin && !reused && in_order {
            return Ok(());
        }

        let before =
            cx.messages.receiver(node).last_sent.map_or("nothing".to_owned(), |last| last.to_string());
        cx.fail(node, format!("sent {id} after {before}"))
    }
}

impl Check<CheckContext<'_>> for Integrity {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Notice { node, notice: Notice::Delivered { id, topic, payload, hops } } => {
                Self::check_delivery(node, (*id, topic, payload, *hops), cx)
            }
            // A direct query is not a broadcast, so its id is left to the query check (CB12).
            Happening::Answered { answer: Ok(Answer::Querying(id)), .. } if id.is_direct() => Ok(()),
            Happening::Answered { node, answer: Ok(Answer::Sent(id) | Answer::Querying(id)) } => {
                cx.unless(cx.duplicate(cx.world.id(node)), |cx| Self::check_message_id(node, *id, cx))
            }
            Happening::Answered { node, answer: Err(why) } => match cx.messages.pending_broadcast(node) {
                Some((_, Some(id))) => {
                    cx.fail(node, format!("delivered {id} but refuses to send it: {why:?}"))
                }
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::{Broadcast, Command, Rejected, Slot};

    use crate::base::Index;
    use crate::checks::tests::fixture::{FIRST, Fixture, message};
    use crate::kernel::{Happening, Memory};

    #[test]
    fn delivery_of_an_unsent_message_is_detected() {
        Fixture::new(2, "CB1").delivers_message(1, FIRST, b"x").assert_violation("never sent");
    }

    #[test]
    fn altered_payload_or_topic_is_detected() {
        let mut history = Fixture::new(2, "CB1");
        history.broadcasts(0, 1, b"hello").delivers_message(1, FIRST, b"hallo");
        history.assert_violation("5 bytes on topic ``");

        let mut history = Fixture::new(2, "CB1");
        history.broadcasts(0, 1, b"hello").delivers_message_with(1, FIRST, "news", b"hello", 1);
        history.assert_violation("on topic `news`");
    }

    #[test]
    fn delivery_with_the_wrong_origin_is_detected() {
        let mut history = Fixture::new(3, "CB1");
        history
            .broadcasts(0, 1, b"hello")
            .delivers_message(2, message(2, 1, 1), b"hello")
            .assert_violation("n2:1:1");
    }

    #[test]
    fn skipped_or_repeated_sequence_number_is_detected() {
        Fixture::new(2, "CB1").broadcasts(0, 2, b"a").assert_violation("n1:1:2 after nothing");
        let mut history = Fixture::new(2, "CB1");
        history.broadcasts(0, 1, b"a").broadcasts(0, 1, b"b").assert_violation("n1:1:1 after n1:1:1");
    }

    #[test]
    fn epoch_reuse_by_a_later_boot_is_detected() {
        let mut history = Fixture::new(2, "CB1");
        history.broadcasts(0, 1, b"a").crashes(0).restarts(0, 1);
        history.broadcasts(0, 1, b"b").assert_violation("n1:1:1 after n1:1:1");
    }

    #[test]
    fn epoch_may_decrease_after_a_disk_is_lost() {
        let boots = |memory, epochs: [u64; 2]| {
            let mut history = Fixture::new(2, "CB1");
            history.broadcasts_in(0, 5, 1, b"a");
            for epoch in epochs {
                history.crashes(0).restarts_with(0, epoch, memory);
                history.broadcasts_in(0, epoch, 1, b"a");
            }
            history
        };

        boots(Memory::Amnesia, [4, 3]).assert_passes();
        boots(Memory::Amnesia, [4, 5]).assert_violation("n1:5:1 after n1:4:1");
        boots(Memory::Disk, [6, 4]).assert_violation("n1:4:1 after n1:6:1");
    }

    #[test]
    fn crash_excuses_a_lower_epoch_only_if_the_used_epoch_was_not_durable() {
        let (node, slot, serial) = (Index::new(0), Slot::Epoch, 1);
        let write = Happening::Storing { node, slot, serial };
        let durable = Happening::Durable { node, slot, serial };
        let restarts_after = |meanwhile: &dyn Fn(&mut Fixture) -> &mut Fixture| {
            let mut history = Fixture::new(2, "CB1");
            meanwhile(history.observes(&write).broadcasts_in(0, 5, 1, b"a"));
            history.crashes(0).restarts_with(0, 4, Memory::Disk).broadcasts_in(0, 4, 1, b"a");
            history
        };

        restarts_after(&|history| history).assert_passes();
        restarts_after(&|history| history.observes(&durable)).assert_violation("n1:4:1 after n1:5:1");

        // The lost write of a later epoch leaves the used one on the disk, in the same boot or in the next.
        let later_write = Happening::Storing { node, slot, serial: serial + 1 };
        restarts_after(&|history| history.observes(&durable).observes(&later_write))
            .assert_violation("n1:4:1 after n1:5:1");
        restarts_after(&|history| {
            history.observes(&durable).crashes(0).restarts_with(0, 6, Memory::Disk).observes(&write)
        })
        .assert_violation("n1:4:1 after n1:5:1");
    }

    #[test]
    fn epoch_decrease_within_a_boot_is_detected() {
        let mut history = Fixture::new(2, "CB1");
        history.crashes(0).restarts(0, 5);
        history
            .broadcasts_in(0, 5, 1, b"a")
            .broadcasts_in(0, 4, 1, b"b")
            .assert_violation("n1:4:1 after n1:5:1");
    }

    #[test]
    fn delivery_of_a_rejected_broadcast_is_detected() {
        let mut history = Fixture::new(2, "CB1");
        let command = Command::Broadcast(Broadcast::new("", b"a"));
        history.receives_command(0, &command).answers(0, Err(Rejected::NotJoined)).assert_passes();

        history.receives_command(0, &command).delivers_message_with(0, FIRST, "", b"a", 0);
        history.answers(0, Err(Rejected::NotJoined)).assert_violation("refuses to send it");
    }

    #[test]
    fn wrong_hop_count_is_detected() {
        let mut history = Fixture::new(2, "CB1");
        history
            .broadcasts(0, 1, b"a")
            .delivers_message_with(1, FIRST, "", b"a", 0)
            .assert_violation("0 hops");
    }

    #[test]
    fn origin_may_receive_a_message_from_its_earlier_boot() {
        let mut history = Fixture::new(2, "CB1");
        history.broadcasts(0, 1, b"a").delivers_message(1, FIRST, b"a").crashes(0);
        history.after_secs(1).restarts(0, 2);
        history.delivers_message(0, FIRST, b"a").assert_passes();
        history.delivers_message_with(0, FIRST, "", b"a", 0).assert_violation("0 hops");
    }

    #[test]
    fn restart_in_the_same_instant_as_a_broadcast_starts_a_new_boot() {
        let mut history = Fixture::new(2, "CB1");
        history.broadcasts(0, 1, b"a").crashes(0).restarts(0, 2);
        history.delivers_message(0, FIRST, b"a").assert_passes();
        history.delivers_message_with(0, FIRST, "", b"a", 0).assert_violation("0 hops");
    }

    #[test]
    fn unaltered_deliveries_are_accepted() {
        let mut history = Fixture::new(3, "CB1");
        history.broadcasts(0, 1, b"a").delivers_message(1, FIRST, b"a").delivers_message(2, FIRST, b"a");
        history.broadcasts(0, 2, b"b").delivers_message(2, message(1, 1, 2), b"b").assert_passes();
    }
}
