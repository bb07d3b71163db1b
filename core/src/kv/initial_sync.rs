//! The initial sync, which determines when a member has all KV keys (rule D12).
//!
//! A member that has just started compares its table with those of other members. Unlike any other
//! comparison, this one covers the whole table, including recently changed keys.
//!
//! ```text
//! new member ── Compare: fingerprints of its whole table ─► synced member
//!     ◄── the missing entries; the request is then repeated ───┤
//!     ◄── Compare without a grant: fingerprints of the same parts
//! ```
//!
//! The sync is complete once every part has matched in at least one response. Under continuous writes all
//! parts rarely match at the same time, because some writes are always in flight.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::compare::fingerprint_of;
use super::requested::RequestedKeys;
use super::{Kv, Timer};
use crate::base::deadlines::Deadlines;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::config::Config;
use crate::context::Ctx;
use crate::membership::Peers;
use crate::reconcile::{Exchange, KV_RECENT, Partner};
use crate::wire::{Compare, KvPurpose, Reconcile, WAYS};

/// The number of probe intervals in which a member has compared its table with others.
const PERIODS: u32 = 10;

/// The longest time that a member without peers waits to be contacted.
const LONE_WAIT_MAX: Duration = Duration::from_secs(12);
/// The minimum number of probe intervals between the first contact and completion by timeout.
const PERIODS_AFTER_CONTACT: u32 = 3;

/// Returns how long a member without peers waits after its start. A cluster that considers the member Down
/// contacts it once per `heal_interval`, with a jitter of a tenth (rule D16).
pub(super) fn lone_wait(config: &Config) -> Duration {
    LONE_WAIT_MAX.min(config.membership.heal_interval * 6 / 5)
}

/// The credit of a Compare that answers a question: no item is so short, so nobody answers it again.
const OF_COMPLETE: u32 = 0;
/// The same from a member that may lack keys itself.
const OF_YOUNG: u32 = 1;

/// The progress of the initial sync, as far as this node can determine it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Completeness {
    /// The node does not run.
    Stopped,
    /// The node runs, and has met no member yet.
    NoContact,
    /// It may lack keys. From this time on it is complete as soon as its table is equal to that of a complete member of an earlier
    /// version: by then all earlier writes take part in the comparison, and later ones reach this node.
    Syncing {
        comparable: Time,
    },
    Complete,
}

impl Completeness {
    /// The state after the first contact, and the time at which the table counts as complete although no other one was.
    pub(super) fn met(config: &Config, now: Time) -> (Self, Time) {
        let comparable = now + config.broadcast.quiet_after * 2;
        (Self::Syncing { comparable }, comparable.max(now + config.membership.probe_interval * PERIODS))
    }

    pub(super) const fn is_complete(self) -> bool {
        matches!(self, Self::Complete)
    }

    /// Whether the table becomes complete if it is equal to a complete one of an earlier version.
    pub(super) fn may_end(self, now: Time) -> bool {
        matches!(self, Self::Syncing { comparable } if now >= comparable)
    }
}

/// The sync request of a member that has just started, and the state of its exchange.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SyncRequest {
    exchange: Exchange,
    /// Whom to ask next: the member that has sent something new.
    next: Option<Partner>,
    /// The parts of the table at the last question, and its time.
    asked: Option<([u64; WAYS], Time)>,
    /// The parts that were equal to those of a complete member since something was missing, a bit for each.
    equal: u16,
    /// The time at which a complete member was heard that answers questions.
    heard: Option<Time>,
    /// The time from the last question to the next one, if the answer brings nothing.
    pause: Duration,
}

impl SyncRequest {
    pub(super) const fn new() -> Self {
        let exchange = Exchange::new(KV_RECENT);
        Self { exchange, next: None, asked: None, equal: 0, heard: None, pause: Duration::ZERO }
    }
}

impl Kv {
    /// Begins to ask, after the first contact.
    pub(super) fn start_asking(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let exchange = self.question.exchange.clone();
        self.question = SyncRequest { exchange, ..SyncRequest::new() };
        self.question.pause = cx.config.membership.reconcile_interval;
        self.ask(peers, cx);
    }

    /// Asks the next member, and sets the time at which another one is asked if the answer brings nothing.
    pub(super) fn ask(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        if cx.now < self.full_until {
            // There is no room for an answer.
            return self.deadlines.arm(Timer::Ask, self.full_until, cx.now);
        }
        if self.postponement.is_for_repair(cx.now) && !self.hands_over() {
            return self.deadlines.arm(Timer::Ask, cx.now + cx.config.membership.reconcile_interval, cx.now);
        }

        let next = self.question.next.take().filter(|with| peers.compares_recent(with.id));
        let with = next.or_else(|| peers.partner(&mut self.rng, |id| peers.compares_recent(id)));
        if with.is_none() && self.hands_over() {
            return self.end_hand_over(false, cx);
        }
        if let Some(with) = with {
            let Self { comparison, question, table, disk, .. } = self;
            let parts = comparison.with_recent(
                |id| fingerprint_of(table, disk, id),
                |tree, _| question.exchange.begin(tree, with, cx),
            );
            question.asked = Some((parts, cx.now));
        }
        self.deadlines.arm(Timer::Ask, cx.now + self.question.pause, cx.now);
        self.question.pause = (self.question.pause * 2).min(cx.config.membership.probe_interval);
    }

    /// Asks a complete member from which a ping or an ack has come, unless a question is open.
    pub(super) fn on_complete_member(&mut self, from: Partner, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let pause = cx.config.membership.reconcile_interval;
        self.question.heard = Some(cx.now);

        // A member whose response is arriving is asked next, because it knows what it has queued.
        let is_served = self.postponement.is_for_repair(cx.now) || self.question.next.is_some();
        if !is_served && self.question.asked.is_none_or(|(_, at)| cx.now.since(at) >= pause) {
            self.question.next = Some(from);
            self.ask(peers, cx);
        }
    }

    /// Asks the member that has sent something new again, once all that it sends has come: what is still on its way would come twice.
    pub(super) fn ask_again(&mut self, from: NodeId, purpose: KvPurpose, peers: Peers<'_>, cx: &Ctx<'_>) {
        if peers.compares_recent(from) {
            self.question.next = peers.receiver(from).map(|addr| Partner { id: from, addr });
            self.question.pause = cx.config.membership.reconcile_interval;
            // A series of repairs ends, but new writes may not, so they must not postpone the request.
            let arm = if purpose == KvPurpose::Fresh { Deadlines::arm_by } else { Deadlines::arm };

            // Only the last payload of a response announces more, and the link is idle until the next request.
            let is_last = purpose == KvPurpose::Repair { has_more: true };
            let pause = cx.config.membership.reconcile_interval / if is_last { 64 } else { 4 };
            arm(&mut self.deadlines, Timer::Ask, cx.now + pause, cx.now);
        }
    }

    /// Handles a message of an exchange about all keys, those included that have changed a moment ago.
    pub(crate) fn on_question(
        &mut self,
        from: Partner,
        message: &Reconcile<'_>,
        has_queued_response: bool,
        cx: &mut Ctx<'_>,
    ) {
        if !self.compares_recent {
            cx.stats.ignored_unknown += 1;
            return;
        }
        if let Reconcile::Compare(answer @ Compare { credit: OF_COMPLETE | OF_YOUNG, .. }) = message {
            return self.on_parts(answer, cx);
        }
        if cx.now < self.full_until {
            return;
        }

        let is_asked = matches!(message, Reconcile::Compare(asked) if asked.parts().is_some());
        let tells = is_asked && self.may_confirm(from.id);
        let credit = if self.completeness.is_complete() { OF_COMPLETE } else { OF_YOUNG };
        let handed = self.comparison.with_recent(
            |id| fingerprint_of(&self.table, &self.disk, id),
            |tree, recent| {
                let handed = RequestedKeys::new(&self.table, |id| recent.has(id));
                self.question.exchange.on_message(tree, &handed, from, message, cx);
                if tells {
                    self.question.exchange.tell(tree, from, credit, cx);
                }
                handed.into_entries()
            },
        );
        if !handed.is_empty() && self.hands_over() {
            self.question.pause = cx.config.membership.reconcile_interval;
            self.deadlines.arm(Timer::Ask, cx.now + self.question.pause, cx.now);
        }

        // The exchange itself must continue, because a leaving member hands over its keys with it (rule C17).
        if has_queued_response {
            return;
        }

        let mut writers = self.pack_compared(&handed, cx.now);
        writers.extend(self.pack_recent(&handed, cx.now));
        self.post_to(from.id, writers, cx);
    }

    /// Notes which parts another member has as this node had them when it asked. Once that holds for each, a newcomer is complete, and who
    /// leaves has handed over. A member that may lack keys itself can only tell the latter.
    fn on_parts(&mut self, answer: &Compare<'_>, cx: &mut Ctx<'_>) {
        let is_complete = answer.credit == OF_COMPLETE;
        let (Some((own, _)), Some(theirs)) = (self.question.asked, answer.parts()) else { return };
        if !is_complete && !self.hands_over() {
            return;
        }
        self.question.heard = Some(cx.now).filter(|_| is_complete).or(self.question.heard);
        let equal = own.iter().zip(theirs).enumerate().filter(|(_, (own, theirs))| *own == theirs);
        self.question.equal |= equal.fold(0, |all, (way, _)| all | 1 << way);
        if self.question.equal != u16::MAX {
            // An answer has come, so the next question need not wait for long.
            self.question.pause = cx.config.membership.reconcile_interval;
        } else if self.hands_over() {
            self.end_hand_over(true, cx);
        } else {
            self.become_complete();
        }
    }

    pub(super) fn become_complete(&mut self) {
        self.completeness = Completeness::Complete;
        self.question.asked = None;
        self.deadlines.cancel(Timer::Complete);
        self.deadlines.cancel(Timer::Ask);
        self.is_news = true;
    }

    /// Notes that something was missing that had not changed lately: no part is known to be equal any more.
    pub(super) const fn on_missing(&mut self) {
        self.question.equal = 0;
    }

    /// Leaves time for the initial sync if the first contact comes just before the timeout (rule D16).
    pub(crate) fn on_first_contact(&mut self, cx: &Ctx<'_>) {
        if let (Completeness::Syncing { .. }, Some(due)) =
            (self.completeness, self.deadlines.at(Timer::Complete))
        {
            let synced = cx.now + cx.config.membership.probe_interval * PERIODS_AFTER_CONTACT;
            self.deadlines.arm(Timer::Complete, due.max(synced), cx.now);
        }
    }

    /// Takes the table for complete although no member has confirmed it, unless something was missing a moment ago, or a complete member
    /// can still be asked.
    pub(super) fn on_complete_due(&mut self, peers: Peers<'_>, cx: &Ctx<'_>) {
        if self.has_met_nobody() {
            // `follow` looks again at the end of each event.
            return;
        }
        if peers.others() == 0 && cx.now < self.lone_until {
            return self.deadlines.arm(Timer::Complete, self.lone_until, cx.now);
        }
        let lately = cx.config.membership.probe_interval * PERIODS;
        let can_ask = self.question.heard.is_some_and(|at| cx.now.since(at) < lately);
        if can_ask || self.comparison.sync.next_wake().is_some() || self.series.is_some() {
            let again = cx.now + cx.config.membership.probe_interval;
            self.deadlines.arm(Timer::Complete, again, cx.now);
        } else {
            self.become_complete();
        }
    }
}
