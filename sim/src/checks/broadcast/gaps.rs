//! CB3: every gap in delivery is reported (rules C1, C3, C4).
//!
//! With per-origin ordering, delivered sequence numbers increase, and each skipped number has already been
//! reported as `Lost`. A message reported as `Lost` exists, is never delivered, and is not held by any member
//! from which it could be requested. At the end of a run, every message that a node knows of is delivered,
//! `Lost`, or still being requested.

use core::ops::Range;

use bruit_core::sorted::SortedMap;
use bruit_core::{
    MessageId, NodeId, Notice, Time,
    broadcast::{Mark, Order},
};

use super::JOIN_TOLERANCE;
use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// A member accepts messages from this many epochs of each sender (rule C1).
const EPOCHS_OPEN: usize = 2;
/// However low `tombstones_max` is, a member spreads this many tombstones, up to `members_max` (rule B11).
const SPREADING_MIN: u32 = 1_024;

/// Checks that gaps are reported, and a message reported as lost is never delivered (CB3). The check inspects
/// each delivery, each loss report, and each node's final high-water marks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gaps {
    contacts: SortedMap<Index, Contact>,
}

#[derive(Clone, Debug, Default)]
struct Contact {
    last_datagram: Time,
    /// The latest period of at least `lost_after` in which the process received nothing.
    silence: Range<Time>,
}

impl Gaps {
    fn check_delivery(node: Index, id: MessageId, cx: &CheckContext<'_>) -> Result<(), Violation> {
        cx.count_evaluation();
        if cx.messages.receiver(node).is_lost(id) {
            return cx.fail(node, format!("delivered {id}, which was reported as lost"));
        }

        if cx.config.broadcast.order == Order::Arrival {
            return Ok(());
        }
        cx.unless(cx.duplicate(id.origin).or(cx.veto(node, id.origin)), |cx| Self::check_order(node, id, cx))
    }

    fn check_order(node: Index, id: MessageId, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let receiver = cx.messages.receiver(node);
        let fail = |text: String| cx.fail(node, text);
        let Some(latest) = receiver.latest(id.origin) else { return Ok(()) };
        if (latest.epoch, latest.seq) >= (id.epoch, id.seq) {
            return fail(format!("delivered {id} after {latest}"));
        }

        let skipped = (latest.seq + 1..id.seq).take_while(|_| latest.epoch == id.epoch);
        let is_accounted_for = |id: &MessageId| {
            receiver.is_lost(*id) || receiver.delivery_count(*id) > 0 || may_skip(node, *id, cx)
        };
        match skipped.map(|seq| MessageId { seq, ..id }).find(|skipped| !is_accounted_for(skipped)) {
            Some(gap) => fail(format!("delivered {id} after {latest}, but {gap} was not reported as lost")),
            None => Ok(()),
        }
    }

    fn check_loss_report(
        node: Index,
        (origin, epoch, first, last): (NodeId, u64, u64, u64),
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let receiver = cx.messages.receiver(node);
        let report = format!("reported {origin}:{epoch}:{first}..={last} as lost");
        let fail = |text: &str| cx.fail(node, format!("{report}, {text}"));

        if first == 0 || first > last {
            return fail("which is not a range");
        }
        if let Some(seq) = receiver.delivered_seqs(origin, epoch, first).find(|seq| *seq <= last) {
            return fail(&format!("but delivered number {seq}"));
        }
        if receiver.lost(origin, epoch).iter().any(|range| *range.start() <= last && first <= *range.end()) {
            return fail("part of it for the second time");
        }
        if last > cx.messages.highest(origin, epoch) && !cx.is_excused(cx.duplicate(origin)) {
            return fail("but the end of the range was never sent");
        }

        let held = (first..=last).find_map(|seq| {
            let id = MessageId { origin, epoch, seq };
            cx.world
                .indices()
                .find(|other| Self::could_serve(node, *other, id, cx))
                .map(|holder| (seq, holder))
        });
        match held {
            Some((seq, holder)) => {
                cx.miss(node, format!("{report}, but {holder} is reachable and has number {seq}"))
            }
            None => Ok(()),
        }
    }

    /// Checks that a node which has just returned from a silence gives the holders of a message time to
    /// return too.
    fn check_search_time(&self, node: Index, id: MessageId, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(Contact { silence, .. }) = self.contacts.get(&node) else { return Ok(()) };
        let is_premature = cx.at < silence.end + cx.config.broadcast.lost_after / 2
            && cx.world.in_cluster_since(node).is_some_and(|since| since < silence.start)
            && cx.messages.get(id).is_some_and(|sent| silence.contains(&sent.at));
        let has_message =
            |other: &Index| cx.world.undisturbed(node, *other).is_some() && cx.nodes.caches(*other, id);

        if is_premature
            && let Some(holder) = cx.world.indices().find(has_message)
            && !cx.is_excused(cx.duplicate(id.origin).or_else(|| Self::superseded_epoch(node, id, cx)))
            && !cx.is_excused(Exemption::ClosedEpoch.when(is_displaced(id.origin, silence.start, cx)))
        {
            let searched = cx.at.since(silence.end);
            return cx
                .fail(node, format!("reported {id} as lost after only {searched:.1?}, but {holder} has it"));
        }
        Ok(())
    }

    /// Returns whether `other` could have served a message to `node` before `node` reported it as lost. The
    /// result is false if `node` asks only some of its peers.
    fn could_serve(node: Index, other: Index, id: MessageId, cx: &CheckContext<'_>) -> bool {
        let polls_all = usize::from(cx.config.broadcast.lost_peers) >= cx.nodes.len();
        // Trust the node's view here, because the agreement check (CM7) verifies it.
        let is_seen = cx.considers_live(node, cx.world.id(other));
        if node == other || !polls_all || !is_seen || !cx.nodes.caches(other, id) {
            return false;
        }

        let is_old_enough = |since: Time| since + cx.bounds.broadcast.poll <= cx.at;
        let was_available = cx.messages.receiver(other).delivered_at(id).is_some_and(is_old_enough)
            && cx.world.undisturbed(node, other).is_some_and(is_old_enough);
        let exemption = cx.duplicate(id.origin).or(cx.veto(node, cx.world.id(other)));
        cx.finds(was_available, exemption.or_else(|| Self::superseded_epoch(node, id, cx)))
    }

    /// Returns the reason why `node` no longer accepts messages from the epoch of `id`.
    fn superseded_epoch(node: Index, id: MessageId, cx: &CheckContext<'_>) -> Option<Exemption> {
        let latest = cx.messages.receiver(node).latest(id.origin);
        let marks = cx.nodes.marks(node);
        let later_epochs = marks.iter().filter(|mark| mark.origin == id.origin && mark.epoch > id.epoch);

        Exemption::LaterEpoch
            .when(latest.is_some_and(|latest| latest.epoch > id.epoch))
            .or(Exemption::ClosedEpoch.when(later_epochs.count() >= EPOCHS_OPEN))
    }

    /// Checks that the sequence numbers that a node has recorded for one sender match the deliveries and
    /// losses that its application has seen.
    fn check_mark(node: Index, mark: &Mark, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Mark { origin, epoch, contiguous, highest, gaps } = mark;
        let receiver = cx.messages.receiver(node);
        let lost = receiver.lost(*origin, *epoch);
        let is_accounted_for = |seq: u64| {
            receiver.delivery_count(MessageId { origin: *origin, epoch: *epoch, seq }) > 0
                || lost.iter().any(|range| range.contains(&seq))
        };

        // A node may begin in the middle of a sender's sequence, so start at the first number that it
        // delivered or reported as lost.
        let base =
            receiver.delivered_seqs(*origin, *epoch, 1).chain(lost.iter().map(|range| *range.start())).min();
        let may_skip = |seq: u64| may_skip(node, MessageId { origin: *origin, epoch: *epoch, seq }, cx);
        let gap = (base.unwrap_or(contiguous + 1)..=*contiguous)
            .find(|seq| !is_accounted_for(*seq) && !may_skip(*seq));
        if let Some(gap) = gap {
            let text = format!(
                "{origin}:{epoch}:{gap} counts as settled, but was neither delivered nor reported as \
                 lost"
            );
            return cx.fail(node, text);
        }

        let in_gap = |seq: u64| gaps.iter().any(|(first, last)| (*first..=*last).contains(&seq));
        let waiting: Vec<u64> = (contiguous + 1..=*highest)
            .filter(|seq| !is_accounted_for(*seq) && !in_gap(*seq) && !may_skip(*seq))
            .collect();
        // With per-origin order, a message that follows a gap may be received but not yet delivered.
        let may_wait = match cx.config.broadcast.order {
            Order::Arrival => 0,
            Order::Origin => cx.nodes.usage(node).held_back,
        };
        if waiting.len() > may_wait {
            let text = format!(
                "{origin}:{epoch}:{} is known, but not delivered, lost or requested ({} held back)",
                waiting[0], may_wait
            );
            return cx.fail(node, text);
        }
        Ok(())
    }
}

/// Returns whether a sender has departed among so many others that its tombstone may be retired. That ends the
/// search for its messages (rule B11).
///
/// All departures during the node's silence count. It may declare those members down only after its return,
/// which makes their tombstones newer than the sender's.
fn is_displaced(origin: NodeId, silent_since: Time, cx: &CheckContext<'_>) -> bool {
    let departure = |node: Index| cx.world.left(node).or(cx.world.crashed(node));
    if cx.world.processes(origin).iter().any(|node| departure(*node).is_none()) {
        return false;
    }

    // Departed members count against the spreading limit, and all members against the size of the table.
    let settings = &cx.config.membership;
    let spreading_max = settings.tombstones_max.max(settings.members_max.min(SPREADING_MIN));
    let departed = cx.world.indices().filter_map(departure).filter(|at| *at > silent_since).count();
    let members = cx.world.indices().filter(|node| cx.nodes.is_member(*node)).count();
    departed > spreading_max as usize
        || departed + members > (settings.members_max + settings.tombstones_max) as usize
}

/// Returns whether a message may be skipped without a loss report. That is the case if it predates the
/// member's first contact, or if an earlier boot may have delivered it and recorded the delivery on disk.
fn may_skip(node: Index, id: MessageId, cx: &CheckContext<'_>) -> bool {
    // A query takes a sequence number, but is never delivered as a message.
    let Some(sent) = cx.messages.get(id).map(|sent| sent.at) else { return cx.messages.is_query(id) };
    let predates = cx.world.entered_cluster(node).is_some_and(|since| sent <= since + JOIN_TOLERANCE);
    let is_restored = cx.messages.receiver(node).restored_at.is_some_and(|since| sent <= since);
    cx.is_excused(Exemption::JoinTolerance.when(predates).or(Exemption::EarlierBoot.when(is_restored)))
}

impl Check<CheckContext<'_>> for Gaps {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Notice { node, notice: Notice::Delivered { id, .. } } => {
                Self::check_delivery(node, *id, cx)
            }
            Happening::Notice { node, notice: Notice::Lost { origin, epoch, first, last } } => {
                self.check_search_time(node, MessageId { origin: *origin, epoch: *epoch, seq: *last }, cx)?;
                Self::check_loss_report(node, (*origin, *epoch, *first, *last), cx)
            }
            Happening::Delivered { to, .. } => {
                let contact = self.contacts.entry(to).or_default();
                if cx.at.since(contact.last_datagram) >= cx.config.broadcast.lost_after {
                    contact.silence = contact.last_datagram..cx.at;
                }
                contact.last_datagram = cx.at;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let members = cx.world.indices().filter(|node| cx.nodes.is_member(*node));
        for node in members {
            for mark in cx.nodes.marks(node) {
                let exemption = cx.duplicate(mark.origin).or(cx.veto(node, mark.origin));
                cx.unless(exemption, |cx| Self::check_mark(node, &mark, cx))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;
    use std::borrow::Cow;

    use bruit_core::Notice;
    use bruit_core::broadcast::{Mark, Order, PersistSeen};

    use crate::checks::tests::fixture::{FIRST, Fixture, contact, mark, message};
    use crate::kernel::Memory;

    /// Returns a history in which process 0 has sent five messages, and process 1 has delivered `seqs`.
    fn delivered(seqs: &[u64], order: Order) -> Fixture {
        let mut history = Fixture::configured(2, "CB3", |config| config.broadcast.order = order);
        history.after_secs(1);
        for seq in 1..=5 {
            history.broadcasts(0, seq, b"a");
        }
        deliver_all(&mut history, seqs);
        history
    }

    fn deliver_all<'a>(history: &'a mut Fixture, seqs: &[u64]) -> &'a mut Fixture {
        for seq in seqs {
            history.delivers_message(1, message(1, 1, *seq), b"a");
        }
        history
    }

    #[test]
    fn out_of_order_delivery_is_detected_only_with_per_origin_order() {
        delivered(&[2, 1], Order::Origin).assert_violation("n1:1:1 after n1:1:2");
        delivered(&[2, 1, 3], Order::Arrival).assert_passes();
    }

    #[test]
    fn unreported_gap_is_detected() {
        delivered(&[1, 4], Order::Origin).assert_violation("n1:1:2 was not reported as lost");
        deliver_all(delivered(&[1], Order::Origin).reports_lost(1, 1, (2, 3)), &[4]).assert_passes();
    }

    #[test]
    fn delivery_persisted_by_an_earlier_boot_is_not_a_gap() {
        let mut history = Fixture::configured(2, "CB3", |config| {
            config.broadcast.order = Order::Origin;
            config.broadcast.persist_seen = PersistSeen::BeforeDelivery;
        });
        for seq in 1..=4 {
            history.broadcasts(0, seq, b"a");
        }

        deliver_all(&mut history, &[2, 3]);
        history.crashes(1).restarts_with(1, 2, Memory::Disk);
        deliver_all(&mut history, &[1, 4]);
        history.assert_passes();
    }

    #[test]
    fn delivery_after_a_loss_report_is_detected() {
        for order in [Order::Origin, Order::Arrival] {
            let mut history = delivered(&[], order);
            history.reports_lost(1, 1, (1, 3)).assert_passes();
            deliver_all(&mut history, &[2]).assert_violation("reported as lost");
        }
    }

    /// Returns a history in which process 2 has cached the first message for the poll time over `divisor`.
    fn cached_by_a_peer(divisor: u32) -> Fixture {
        let mut history = Fixture::new(3, "CB3");
        let poll = history.bounds().broadcast.poll;
        history.all_members_up().broadcasts(0, 1, b"a").delivers_message(2, FIRST, b"a").caches(2, FIRST);
        history.after(poll / divisor);
        history
    }

    #[test]
    fn loss_report_just_after_an_isolation_is_detected() {
        let mut history = Fixture::new(2, "CB3");
        history.all_members_up().after_secs(1).delivers(0, 1, &contact()).partitions(0, 1);
        history.after_secs(1).broadcasts(0, 1, b"a").caches(0, FIRST);

        history.after_secs(60).heals().delivers(0, 1, &contact()).after_secs(1);
        history.reports_lost(1, 1, (1, 1)).assert_violation("as lost after only 1.0s");
    }

    #[test]
    fn loss_report_for_a_message_cached_by_a_peer_is_detected() {
        cached_by_a_peer(1)
            .reports_lost(1, 1, (1, 1))
            .assert_violation("but n3 is reachable and has number 1");
        cached_by_a_peer(2).reports_lost(1, 1, (1, 1)).assert_passes();
    }

    #[test]
    fn message_may_be_lost_after_a_query_from_a_later_epoch() {
        let query = Notice::Query {
            id: message(1, 2, 1),
            name: "load".into(),
            payload: Cow::Borrowed(&[]),
            within: Duration::from_secs(1),
        };
        cached_by_a_peer(1).notices(1, &query).reports_lost(1, 1, (1, 1)).assert_passes();
    }

    #[test]
    fn message_may_be_lost_once_it_is_two_epochs_old() {
        let lost = |epochs: &[u64]| {
            let mut history = cached_by_a_peer(1);
            for &epoch in epochs {
                history.has_mark(1, Mark { epoch, ..mark(1, (0, 1), &[(1, 1)]) });
            }
            history.reports_lost(1, 1, (1, 1));
            history
        };

        lost(&[2]).assert_violation("has number 1");
        lost(&[2, 3]).assert_passes();
    }

    #[test]
    fn invalid_loss_reports_are_detected() {
        let mut history = delivered(&[2], Order::Arrival);
        history.reports_lost(1, 1, (1, 3)).assert_violation("delivered number 2");
        delivered(&[], Order::Arrival).reports_lost(1, 1, (5, 6)).assert_violation("never sent");
        delivered(&[], Order::Arrival).reports_lost(1, 1, (3, 2)).assert_violation("not a range");
        delivered(&[], Order::Arrival)
            .reports_lost(1, 1, (1, 2))
            .reports_lost(1, 1, (2, 3))
            .assert_violation("second time");
    }

    #[test]
    fn silently_skipped_message_is_detected() {
        let mut history = delivered(&[1, 3], Order::Arrival);
        history.has_mark(1, mark(1, (3, 3), &[])).ends().assert_violation("n1:1:2 counts as settled");

        let mut history = delivered(&[1, 3], Order::Arrival);
        history.has_mark(1, mark(1, (1, 5), &[(2, 2)])).ends().assert_violation("n1:1:4 is known");
    }

    #[test]
    fn message_may_be_missing_while_the_receiver_still_requests_it() {
        let mut history = delivered(&[2, 3, 5], Order::Arrival);
        history.has_mark(1, mark(1, (3, 5), &[(4, 4)])).ends().assert_passes();
    }

    #[test]
    fn messages_after_a_gap_must_be_held_back() {
        let mut history = delivered(&[1], Order::Origin);
        history.has_mark(1, mark(1, (1, 4), &[(2, 2)]));
        history.holds_back(1, 2).ends().assert_passes();
        history.holds_back(1, 1).ends().assert_violation("1 held back");
    }
}
