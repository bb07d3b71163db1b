//! The leader's side of the lock messages: it applies requests to its table, and responds.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use super::counters::Reservation;
use super::table::{QueueEntry, Requester};
use super::{Lists, Locks, Timer};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::context::Ctx;
use crate::membership::{Attempt, Peers};
use crate::reconcile::Partner;
use crate::wire::{Lock, LockEntries, LockEntry, LockOp, LockSummary};

/// After a claim has freed other names, all queues are checked within this time. Further claims share the check.
const FREED_WITHIN: Duration = Duration::from_millis(10);

/// The responses of one call, for each process and each of its requests.
type Responses = BTreeMap<Requester, Lists>;

impl Locks {
    /// Starts a new table if this node has won a lease. `inherited` returns its summary, with the age.
    pub(crate) fn follow(
        &mut self,
        lease: Option<u64>,
        inherited: impl FnOnce() -> Option<(LockSummary, Duration)>,
        cx: &Ctx<'_>,
    ) {
        match lease {
            _ if self.places.lease == lease.unwrap_or(0) => {}
            Some(lease) => {
                let (summary, age) = inherited().unzip();
                self.places.begin(lease, summary.as_ref(), &cx.config.election, cx.now);
                self.places.counters.shorten_inherited(age.unwrap_or_default(), cx.now);
                self.deadlines.arm(Timer::Place, cx.now + cx.config.election.lease / 8, cx.now);
            }
            None => self.places.end(),
        }
    }

    pub(super) fn on_request(
        &mut self,
        asker: Requester,
        words: LockEntries<'_>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let ttl = words.ttl().filter(|_| self.reads_ttls).unwrap_or(Duration::MAX);
        let reservation = Reservation::for_ttl(ttl, &cx.config.election);
        let mut responses = Responses::new();
        for entry in words.iter() {
            if entry.says == LockOp::Lists {
                let skip = usize::try_from(entry.wish).unwrap_or(usize::MAX);
                let listed = self.places.list(entry.name, skip, Lists::new(cx.config).room, cx.now);
                return self.respond(asker, LockEntries::of(&listed), peers, cx);
            }
            let Some(entry) = self.places.on_request(asker, entry, reservation, cx.now) else {
                cx.stats.locks_refused += u64::from(self.places.is_full());
                continue;
            };
            if cx.forwarded.is_some() {
                self.places.protect_from_leave(entry.name, asker);
            }

            if let Some(winner) = self.grant(entry.name, peers, cx).filter(|winner| winner.asker != asker) {
                self.add_state(entry.name, winner.asker, winner.requested_at, &mut responses, cx);
            }
            let response = self.places.answer(asker, entry);
            // The queue of a pending name is answered when the voters have its count.
            if response.says == LockOp::Nothing || !self.places.counters.is_pending(entry.name) {
                responses.entry(asker).or_insert_with(|| Lists::new(cx.config)).add(response);
            } else if cx.forwarded.is_some() {
                // The later response needs a detour too (rule B24).
                self.forwarded.insert(asker.id);
            }
        }
        if core::mem::take(&mut self.places.has_freed) {
            self.deadlines.arm_by(Timer::Place, cx.now + FREED_WITHIN, cx.now);
        }
        self.respond_all(responses, peers, cx);
    }

    fn grant(&mut self, name: &str, peers: Peers<'_>, cx: &Ctx<'_>) -> Option<QueueEntry> {
        // The requests of a crashed process outlive the restart of its member.
        let is_running = |Requester { id, boot, .. }| {
            id == self.me
                || peers.receiver(id).is_some() && peers.boot_of(id).is_none_or(|shown| shown == boot)
        };
        self.places.grant(name, is_running, cx.now)
    }

    /// Adds the response for a process in the queue of a name.
    fn add_state(
        &self,
        name: &str,
        asker: Requester,
        requested_at: u64,
        responses: &mut Responses,
        cx: &Ctx<'_>,
    ) {
        let entry = LockEntry { says: LockOp::Waits, wish: requested_at, number: 0, age: 0, name };
        responses.entry(asker).or_insert_with(|| Lists::new(cx.config)).add(self.places.answer(asker, entry));
    }

    /// Forgets what has expired, and grants the names that this frees.
    pub(super) fn grant_all(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        self.forwarded.clear();
        if self.places.lease == 0 {
            return;
        }
        self.deadlines.arm(Timer::Place, cx.now + cx.config.election.lease / 8, cx.now);
        self.places.forget_withdrawals(cx.now);
        self.places.counters.expire(cx.now);
        let mut responses = Responses::new();
        for name in self.places.names_to_sweep(cx.now) {
            if let Some(winner) = self.grant(&name, peers, cx) {
                self.add_state(&name, winner.asker, winner.requested_at, &mut responses, cx);
            }
        }
        self.respond_all(responses, peers, cx);
    }

    /// Returns the summary for the voters and its version, if it may have changed.
    pub(crate) fn take_summary(&mut self, cx: &Ctx<'_>) -> Option<(u64, LockSummary)> {
        self.places.counters.take_summary(&cx.config.election, cx.now)
    }

    /// Grants and renews the locks that have waited until a majority had this version of the summary. Returns
    /// whether there were any.
    pub(crate) fn on_acknowledged(&mut self, version: u64, peers: Peers<'_>, cx: &mut Ctx<'_>) -> bool {
        let (names, mut responses) = (self.places.counters.take_pending(version), Responses::new());
        for name in &names {
            self.grant(name, peers, cx);
            for (asker, requested_at) in self.places.queued(name) {
                self.add_state(name, asker, requested_at, &mut responses, cx);
            }
        }
        self.respond_all(responses, peers, cx);
        !names.is_empty()
    }

    pub(crate) fn cancel_pending_grants(&mut self, now: Time) {
        self.places.cancel_pending_grants(now);
    }

    fn respond_all(&mut self, responses: Responses, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        // A response to this node can change the table, so the others are sent first.
        let (own, others): (Vec<_>, Vec<_>) =
            responses.into_iter().partition(|(asker, _)| asker.id == self.me);
        for (asker, lists) in others.into_iter().chain(own) {
            lists.all.iter().for_each(|words| self.respond(asker, LockEntries::of(words), peers, cx));
        }
    }

    fn respond(&mut self, asker: Requester, words: LockEntries<'_>, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Requester { id, boot, sent } = asker;
        // The holder limits this to the TTL of its request.
        let lasts = cx.config.election.lock_ttl();
        if id == self.me {
            self.on_answers(sent, lasts, words, peers, cx);
        } else if let Some(addr) = peers.receiver(id) {
            let lasts = u32::try_from(lasts.as_millis()).unwrap_or(u32::MAX);
            let response = Lock { lease: self.places.lease, boot, sent, lasts, words }.into();
            let attempt = Attempt::retry_if(self.forwarded.contains(&id));
            peers.send(Partner { id, addr }, &response, attempt, &mut self.rng, cx);
        }
    }

    pub(crate) fn on_member_left(&mut self, id: NodeId, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        if self.places.lease != 0
            && let Some(boot) = peers.left_process(id)
        {
            self.places.on_left(id, boot, cx.now + cx.config.election.grant());
            self.grant_all(peers, cx);
        }
    }

    /// Whether this leader has given out so many locks that it must not go on with its lease.
    pub(crate) const fn has_used_lease(&self) -> bool {
        self.places.has_used_lease()
    }
}
