//! Dissemination of member updates. They are piggybacked on any datagram with free space, and also sent in
//! gossip rounds. The queue is part of the [table](super::table) (rule G6).

use super::detector::suspicion::Suspicion;
use super::table::{Entry, PackResult, Update};
use super::{Members, Source, Timer, send};
use crate::api::config::Config;
use crate::base::id::{MemberState, NodeId};
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::transport::context::Ctx;
use crate::transport::link::DatagramFiller;
use crate::wire::{Accused, Verdict};

impl Members {
    /// Queues an update and schedules a gossip round. The round starts one interval after the previous round,
    /// or immediately if that time has passed.
    pub(super) fn enqueue_update(&mut self, id: NodeId, update: Update, cx: &Ctx<'_>) {
        self.table.enqueue(id, update);
        self.schedule_gossip(cx);
    }

    pub(super) fn schedule_gossip(&mut self, cx: &Ctx<'_>) {
        if self.deadlines.at(Timer::Gossip).is_none() {
            let next = self.last_gossip_at + cx.config.membership.gossip_interval * cx.backoff;
            self.deadlines.arm(Timer::Gossip, next, cx.now);
        }
    }

    /// Queues an update received from `source`. Updates from reconciliation are not queued, because they are
    /// old and other members also obtain them by reconciliation.
    pub(super) fn enqueue_received(&mut self, id: NodeId, update: Update, source: &Source, cx: &mut Ctx<'_>) {
        if source.delta {
            self.table.cancel_update(id);
            self.note_reconciled_change(cx);
        } else {
            self.enqueue_update(id, update, cx);
        }
    }

    /// Records that reconciliation has found a difference.
    pub(super) fn note_reconciled_change(&mut self, cx: &mut Ctx<'_>) {
        cx.stats.reconciled_changes += 1;
        self.sync.on_difference_found(cx);
    }

    /// Whether updates are queued.
    pub(crate) const fn has_updates(&self) -> bool {
        self.table.has_updates()
    }

    /// Adds as many queued updates to a datagram as fit in `remaining` bytes.
    pub(crate) fn pack(
        &mut self,
        datagram: &mut DatagramFiller<'_>,
        remaining: &mut usize,
        config: &Config,
        now: Time,
    ) {
        let receiver = datagram.receiver();
        let limit = crate::api::estimate::retransmissions(config, self.cluster_size());
        let Self { table, suspicions, .. } = self;

        table.pack(limit, |entry, update, cached| {
            let is_alive = entry.state() == MemberState::Alive;
            let packed = if entry.id() == receiver {
                // A member is not sent a verdict about itself. It is sent an accusation instead (rule A1).
                if is_alive {
                    return PackResult::NotNeeded;
                }
                datagram.push_parts([&accusation_of(entry).message()], remaining)
            } else if update == Update::Record && is_alive && !entry.needs_record() {
                let fits = match cached {
                    Some(message) => datagram.push_parts([message], remaining),
                    None => {
                        let Some(record) = entry.parts() else { return PackResult::Gone };
                        record.message(|parts| datagram.push_parts(parts, remaining))
                    }
                };

                // The latest refutation follows the record. If it does not fit, the next datagram carries it.
                if fits && let Some(refuted) = refutation_of(entry) {
                    datagram.push_parts([&refuted.message()], remaining);
                }
                fits
            } else {
                let Some(verdict) = verdict_of(entry, suspicions, now) else { return PackResult::Gone };
                datagram.push_parts([&verdict.message()], remaining)
            };

            if packed { PackResult::Packed } else { PackResult::TooLong }
        });
    }

    /// Starts a gossip round by opening empty datagrams to random members. Like all datagrams, they are
    /// filled with updates at the end of the event. Datagrams that remain empty are not sent.
    pub(super) fn gossip(&mut self, cx: &mut Ctx<'_>) {
        if !self.has_updates() {
            return;
        }

        self.last_gossip_at = cx.now;
        let settings = &cx.config.membership;
        let chosen = self.choose(settings.gossip_fanout.into(), self.local.id);
        for id in &chosen {
            if let Some(to) = self.table.get(*id).and_then(Entry::send_addr) {
                send(to, *id, &[], cx);
            }
        }

        if !chosen.is_empty() {
            self.deadlines.arm(Timer::Gossip, cx.now + settings.gossip_interval * cx.backoff, cx.now);
        }
        self.chosen = chosen;
    }

    /// Returns the stored verdict about a member (rule B2).
    pub(super) fn verdict_of(&self, id: NodeId, now: Time) -> Option<Verdict> {
        verdict_of(self.table.get(id)?, &self.suspicions, now)
    }
}

/// Builds the verdict message for an entry. An Alive verdict serves to end suspicions of the member.
pub(super) fn verdict_of(
    entry: Entry<'_>,
    suspicions: &SortedMap<NodeId, Suspicion>,
    now: Time,
) -> Option<Verdict> {
    let id = entry.id();
    let incarnation = entry.incarnation();
    let state = entry.state();
    let removed = entry.is_removed();

    let (age, author) = match state {
        MemberState::Alive => (0, NodeId::NOBODY),
        MemberState::Suspect => (0, *suspicions.get(&id)?.authors.last()?),
        MemberState::Down | MemberState::Left => {
            (u32::try_from(entry.age(now) / 1_000_000).unwrap_or(u32::MAX), NodeId::NOBODY)
        }
    };

    Some(Verdict { id, incarnation, state, removed, age, author })
}

/// Returns the verdict that must accompany a live member's record: a suspicion or a refutation.
pub(super) fn live_verdict_of(
    entry: Entry<'_>,
    suspicions: &SortedMap<NodeId, Suspicion>,
    now: Time,
) -> Option<Verdict> {
    if entry.state() == MemberState::Suspect {
        verdict_of(entry, suspicions, now)
    } else {
        refutation_of(entry)
    }
}

/// Returns an Alive verdict if the member has refuted a suspicion since it published its record (rule B2).
pub(super) fn refutation_of(entry: Entry<'_>) -> Option<Verdict> {
    let id = entry.id();
    let incarnation = entry.incarnation();
    let state = entry.state();
    let refutes = state == MemberState::Alive && incarnation.refutations() > 0;
    let verdict = Verdict { id, incarnation, state, removed: false, age: 0, author: NodeId::NOBODY };
    refutes.then_some(verdict)
}

/// Builds the accusation that informs a member of its state in the local table (rule A4). It includes a boot
/// number only if a record or header has shown that process at this incarnation (rule A1).
pub(super) fn accusation_of(entry: Entry<'_>) -> Accused {
    accusation_to(entry.process(), entry)
}

/// Builds the accusation for the process `boot`. If a different process had the same incarnation, the
/// accusation names that process.
pub(super) fn accusation_to(boot: u64, entry: Entry<'_>) -> Accused {
    let boot = entry.boot_to_accuse(boot);
    Accused { incarnation: entry.incarnation(), state: entry.state(), removed: entry.is_removed(), boot }
}
