//! The updates of members that ride on any datagram with room for them, and the rounds of gossip that send them when there is none.
//! The queue itself lies in the [table](super::table) (rule G6).

use alloc::collections::BTreeMap;

use super::detector::suspicion::Suspicion;
use super::table::{Entry, PackResult, Update};
use super::{Members, Source, Timer, send};
use crate::base::id::{MemberState, NodeId};
use crate::base::time::Time;
use crate::config::Config;
use crate::context::Ctx;
use crate::link::DatagramFiller;
use crate::wire::{Accused, Verdict};

impl Members {
    /// Queues an update of a member, and schedules a round of gossip: at once if there was none in the last interval,
    /// otherwise at the end of the interval.
    pub(super) fn enqueue_update(&mut self, id: NodeId, update: Update, cx: &Ctx<'_>) {
        self.table.enqueue(id, update);
        self.schedule_gossip(cx);
    }

    pub(super) fn schedule_gossip(&mut self, cx: &Ctx<'_>) {
        if self.deadlines.at(Timer::Gossip).is_none() {
            let next = self.gossiped + cx.config.membership.gossip_interval * cx.backoff;
            self.deadlines.arm(Timer::Gossip, next, cx.now);
        }
    }

    /// Queues an update of a member that `source` has sent. An update that answers a reconciliation is not queued: it
    /// is old, and other members find it in the same way.
    pub(super) fn enqueue_heard(&mut self, id: NodeId, update: Update, source: &Source, cx: &mut Ctx<'_>) {
        if source.delta {
            self.table.cancel_update(id);
            self.note_found(cx);
        } else {
            self.enqueue_update(id, update, cx);
        }
    }

    /// Notes that a reconciliation has brought something new.
    pub(super) fn note_found(&mut self, cx: &mut Ctx<'_>) {
        cx.stats.reconciled_changes += 1;
        self.sync.find(cx);
    }

    /// Whether updates are queued.
    pub(crate) const fn has_updates(&self) -> bool {
        self.table.has_updates()
    }

    /// Adds queued updates to a datagram, as many as fit `left` bytes.
    pub(crate) fn pack(
        &mut self,
        datagram: &mut DatagramFiller<'_>,
        left: &mut usize,
        config: &Config,
        now: Time,
    ) {
        let receiver = datagram.receiver();
        let limit = crate::api::estimate::retransmissions(config, self.group_size());
        let Self { table, suspicions, .. } = self;
        table.pack(limit, |entry, update, came| {
            let is_alive = entry.state() == MemberState::Alive;
            let packed = if entry.id() == receiver {
                if is_alive {
                    return PackResult::Useless;
                }
                datagram.push_parts([&accusation_of(entry).message()], left)
            } else if update == Update::Record && is_alive && !entry.lacks_content() {
                let fits = match came {
                    Some(message) => datagram.push_parts([message], left),
                    None => {
                        let Some(record) = entry.parts() else { return PackResult::Gone };
                        record.message(|parts| datagram.push_parts(parts, left))
                    }
                };
                // What it has refuted since its record was published goes behind the record; if there is no room, the next
                // datagram has it.
                if let Some(refuted) = refutation_of(entry).filter(|_| fits) {
                    datagram.push_parts([&refuted.message()], left);
                }
                fits
            } else {
                let Some(verdict) = verdict_of(entry, suspicions, now) else { return PackResult::Gone };
                datagram.push_parts([&verdict.message()], left)
            };
            if packed { PackResult::Packed } else { PackResult::TooLong }
        });
    }

    /// Begins a round of gossip: datagrams to random members, which are filled with updates at the end of the call as all
    /// datagrams are. Those for which there is none are not sent.
    pub(super) fn gossip(&mut self, cx: &mut Ctx<'_>) {
        if !self.has_updates() {
            return;
        }
        self.gossiped = cx.now;
        let settings = &cx.config.membership;
        let chosen = self.choose(settings.gossip_fanout.into(), self.own.id);
        for id in &chosen {
            if let Some(to) = self.table.get(*id).and_then(Entry::reached_at) {
                send(to, *id, &[], cx);
            }
        }
        if !chosen.is_empty() {
            self.deadlines.arm(Timer::Gossip, cx.now + settings.gossip_interval * cx.backoff, cx.now);
        }
        self.chosen = chosen;
    }

    /// The verdict that this node holds about a member (rule B2).
    pub(super) fn verdict_of(&self, id: NodeId, now: Time) -> Option<Verdict> {
        verdict_of(self.table.get(id)?, &self.suspicions, now)
    }
}

/// The verdict that this node holds about a member. Of a living member it says only that it lives, so that suspicions of it end.
pub(super) fn verdict_of(
    entry: Entry<'_>,
    suspicions: &BTreeMap<NodeId, Suspicion>,
    now: Time,
) -> Option<Verdict> {
    let (id, incarnation, state, removed) =
        (entry.id(), entry.incarnation(), entry.state(), entry.is_removed());
    let (age, author) = match state {
        MemberState::Alive => (0, NodeId::NOBODY),
        MemberState::Suspect => (0, *suspicions.get(&id)?.authors.last()?),
        MemberState::Down | MemberState::Left => {
            (u32::try_from(entry.age(now) / 1_000_000).unwrap_or(u32::MAX), NodeId::NOBODY)
        }
    };
    Some(Verdict { id, incarnation, state, removed, age, author })
}

/// What is to be known of a living member beside its record: that it is suspected, or that it has refuted
/// that.
pub(super) fn doubt_of(
    entry: Entry<'_>,
    suspicions: &BTreeMap<NodeId, Suspicion>,
    now: Time,
) -> Option<Verdict> {
    if entry.state() == MemberState::Suspect {
        verdict_of(entry, suspicions, now)
    } else {
        refutation_of(entry)
    }
}

/// What says that a living member has refuted suspicions since it published its record (rule B2).
pub(super) fn refutation_of(entry: Entry<'_>) -> Option<Verdict> {
    let (id, incarnation, state) = (entry.id(), entry.incarnation(), entry.state());
    let refutes = state == MemberState::Alive && incarnation.refutations() > 0;
    let verdict = Verdict { id, incarnation, state, removed: false, age: 0, author: NodeId::NOBODY };
    refutes.then_some(verdict)
}

/// Builds the message that tells a member how this node holds it (rule A4). It names a process only if the record or the
/// header of that process has shown that it was at this incarnation (rule A1).
pub(super) fn accusation_of(entry: Entry<'_>) -> Accused {
    accusation_to(entry.process(), entry)
}

/// Builds the same message for the process `boot`: if another one was at its incarnation, that one is named.
pub(super) fn accusation_to(boot: u64, entry: Entry<'_>) -> Accused {
    let boot = entry.process_beside(boot);
    Accused { incarnation: entry.incarnation(), state: entry.state(), removed: entry.is_removed(), boot }
}
