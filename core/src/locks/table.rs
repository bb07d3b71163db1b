//! The leader's table: the holder and the waiters of each lock. It is kept only in memory. A new leader rebuilds it
//! from the claims of the holders, and learns from the voters' summary which claims to wait for.

use alloc::borrow::ToOwned as _;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::counters::{Counters, Reservation};
use crate::base::id::{NodeId, hash64};
use crate::base::limits::{LOCK_PLACES_MAX, LOCK_TOKENS, LOCKS_MAX};
use crate::base::time::Time;
use crate::config::ElectionConfig;
use crate::wire::{LockEntry, LockOp, LockSummary};

/// A requesting process, and the send time of its request on its own clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) struct Requester {
    pub(super) id: NodeId,
    pub(super) boot: u64,
    pub(super) sent: u64,
}

/// One process's entry in the queue for a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct QueueEntry {
    pub(super) asker: Requester,
    pub(super) requested_at: u64,
    /// 0 if it waits.
    pub(super) token: u64,
    /// Since when it has wanted the name, and until when the place is reserved.
    since: Time,
    until: Time,
    /// The part of the reservation that forwarded requests have made. A leave does not shorten it.
    protected_until: Time,
    /// The reservation for the TTL of the request.
    reservation: Reservation,
    /// How often the process has said that it waits since it was granted the lock.
    unacknowledged: u8,
    /// How many grants it has missed, and the time before which it gets no other one (rule E23).
    missed: u8,
    skipped_until: Time,
}

/// Capacity limits for locks. Simulations and the model checker use smaller values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Limits {
    /// The names of one member, the entries of one leader, and the tokens of one lease.
    pub(super) names: usize,
    pub(super) entries: usize,
    pub(super) tokens: u64,
    /// How often a grant is confirmed again to a process that does not acknowledge it.
    pub(super) confirmations: u8,
    /// The number of counters in the summary. It must be the same on all voters.
    pub(super) counters: u16,
}

impl Limits {
    pub(super) const TINY: Self = Self { names: 3, entries: 6, tokens: 100, confirmations: 3, counters: 2 };

    /// The index of the counter of a name.
    pub(super) fn counter(self, name: &str) -> u16 {
        u16::try_from(hash64(name.as_bytes()) % u64::from(self.counters)).expect("it is below a u16")
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            names: LOCKS_MAX,
            entries: LOCK_PLACES_MAX,
            tokens: LOCK_TOKENS,
            confirmations: 8,
            counters: LockSummary::COUNTERS,
        }
    }
}

/// A process that misses grants is skipped for one reservation, and each time for twice as long, up to this
/// many doublings.
const SKIP_DOUBLINGS_MAX: u8 = 4;

/// The holder and the waiters of one lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct LockQueue {
    /// Whether a holder has claimed the name from this leader, so that nobody else holds it unknown to it.
    is_known: bool,
    /// The counter of the name, and the reservation in leases with which it is counted there, or 0.
    counter: u16,
    leases: u8,
    places: Vec<QueueEntry>,
}

/// All lock queues for one leader lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct LockTable {
    /// The token of the lease; 0 if this node does not lead.
    pub(super) lease: u64,
    pub(super) limits: Limits,
    /// The greatest token of a lock.
    token: u64,
    pub(super) counters: Counters,
    /// Whether a claim has freed other names, so that all queues must be checked.
    pub(super) has_freed: bool,
    /// For how long an unlock is remembered: the longest reservation.
    remembers: Duration,
    lines: BTreeMap<String, LockQueue>,
    len: usize,
    /// Recent unlocks by the hash of the name, the member and its boot: the time of the withdrawn request,
    /// and until when the unlock is remembered. A request that its unlock has overtaken is ignored (rule E20).
    withdrawn: BTreeMap<(u64, NodeId, u64), (u64, Time)>,
}

impl LockQueue {
    fn new(name: &str, limits: Limits) -> Self {
        Self { counter: limits.counter(name), ..Self::default() }
    }

    /// Whether the lock is held and fully counted, and no entry has expired. [`LockTable::grant`] then has
    /// nothing to do.
    fn is_steady(&self, now: Time) -> bool {
        let is_current = |entry: &QueueEntry| now < entry.until && entry.reservation.leases <= self.leases;
        self.places.iter().any(|entry| entry.token != 0) && self.places.iter().all(is_current)
    }

    /// Counts the name in the summary if `is_used`. The reservation never shrinks while the name is counted, so
    /// that waiters which come and go cannot keep the holder's renewals pending.
    fn count(&mut self, name: &str, is_used: bool, counters: &mut Counters, now: Time) {
        let longest = self.places.iter().map(|place| place.reservation.leases).fold(self.leases, u8::max);
        let leases = if is_used { longest } else { 0 };
        counters.recount(name, self.counter, [core::mem::replace(&mut self.leases, leases), leases], now);
    }
}

impl QueueEntry {
    fn is_of(&self, asker: Requester) -> bool {
        (self.asker.id, self.asker.boot) == (asker.id, asker.boot)
    }

    /// Whether the process was granted the lock but does not seem to receive responses. It is then not told
    /// that it holds the lock, because its reservation is left to expire.
    const fn is_unconfirmed(&self, limits: Limits) -> bool {
        self.unacknowledged > limits.confirmations
    }

    /// Handles a repeated request, which was sent at `sent` and claims the lock if `token` is not 0.
    fn renew(&mut self, sent: u64, token: u64, limits: Limits, now: Time) {
        let reserve = self.reservation.lasts;
        if token != 0 {
            (self.unacknowledged, self.missed, self.skipped_until) = (0, 0, Time::ZERO);
        } else if self.token != 0 && sent > self.asker.sent && !self.is_unconfirmed(limits) {
            self.unacknowledged += 1;
            if self.is_unconfirmed(limits) {
                self.skipped_until = self.until + reserve * (1 << self.missed);
                self.missed = SKIP_DOUBLINGS_MAX.min(self.missed + 1);
            }
        }
        if !self.is_unconfirmed(limits) {
            (self.asker.sent, self.until) = (self.asker.sent.max(sent), now + reserve);
        }
    }

    /// Returns whether the entry stays. An unconfirmed grant that expires becomes a waiting request again.
    fn survives(&mut self, limits: Limits, now: Time) -> bool {
        if self.until <= now && self.is_unconfirmed(limits) {
            (self.token, self.unacknowledged, self.until) = (0, 0, self.skipped_until);
        }
        now < self.until
    }
}

impl LockTable {
    /// Resets the table for a new lease, which has inherited this summary.
    pub(super) fn begin(
        &mut self,
        lease: u64,
        inherited: Option<&LockSummary>,
        settings: &ElectionConfig,
        now: Time,
    ) {
        let (counters, remembers) =
            (Counters::inherit(inherited, settings, now), Reservation::longest(settings).lasts);
        *self = Self { lease, token: lease, counters, remembers, limits: self.limits, ..Self::default() };
    }

    /// Empties the table, because the lease has ended.
    pub(super) fn end(&mut self) {
        *self = Self { limits: self.limits, ..Self::default() };
    }

    /// Whether there is no room for one more that waits. Claims have as much room again: who is refused one loses its lock.
    pub(super) const fn is_full(&self) -> bool {
        self.len >= self.limits.entries
    }

    /// Whether all tokens between this lease and the next one are given out (rule E21).
    pub(super) const fn has_used_lease(&self) -> bool {
        self.lease != 0 && self.token + 1 >= self.lease + self.limits.tokens
    }

    /// Takes what a process says of a name. Returns what is to be answered, or `None` if the process has said something later before
    /// (rule E20), or there is no room.
    pub(super) fn on_request<'a>(
        &mut self,
        asker: Requester,
        entry: LockEntry<'a>,
        reservation: Reservation,
        now: Time,
    ) -> Option<LockEntry<'a>> {
        if self.is_withdrawn(asker, entry, now + self.remembers) {
            return None;
        }
        let is_full = self.is_full();
        let has_room = !is_full || entry.says == LockOp::Holds && self.len < 2 * self.limits.entries;
        if !self.lines.contains_key(entry.name) && !has_room {
            return None;
        }
        let line = self
            .lines
            .entry(entry.name.to_owned())
            .or_insert_with(|| LockQueue::new(entry.name, self.limits));
        let before = line.places.len();
        if let Some(at) = line.places.iter().position(|place| place.is_of(asker)) {
            let requested_at = line.places[at].requested_at;
            if entry.wish < requested_at {
                return None;
            }
            if entry.wish > requested_at || entry.says == LockOp::Nothing {
                line.places.remove(at);
            }
        }
        let since = now - Duration::from_nanos(asker.sent.saturating_sub(entry.wish));
        let (is_held, until) = (line.places.iter().any(|place| place.token != 0), now + reservation.lasts);
        let token = if entry.says == LockOp::Holds { entry.number } else { 0 };
        match line.places.iter_mut().find(|place| place.is_of(asker)) {
            _ if entry.says == LockOp::Nothing => {}
            Some(own) if token == 0 || own.token == token => own.renew(asker.sent, token, self.limits, now),
            // Somebody else has it, or there is no room.
            _ if token != 0 && is_held || !has_room => {}
            _ => {
                line.places.retain(|place| !place.is_of(asker));
                let (requested_at, skipped_until) = (entry.wish, Time::ZERO);
                line.places.push(QueueEntry {
                    asker,
                    requested_at,
                    token,
                    since,
                    until,
                    protected_until: Time::ZERO,
                    reservation,
                    unacknowledged: 0,
                    missed: 0,
                    skipped_until,
                });
                if token != 0 && !core::mem::replace(&mut line.is_known, true) {
                    self.has_freed |= self.counters.on_first_claim(line.counter);
                }
            }
        }
        self.len = self.len + line.places.len() - before;
        Some(entry)
    }

    /// Returns whether an entry belongs to a request that was already withdrawn. If the entry is an unlock,
    /// it is remembered until `until`.
    fn is_withdrawn(&mut self, asker: Requester, entry: LockEntry<'_>, until: Time) -> bool {
        let key = (hash64(entry.name.as_bytes()), asker.id, asker.boot);
        let latest = self.withdrawn.get(&key).map(|(requested_at, _)| *requested_at);
        if entry.says != LockOp::Nothing {
            return latest.is_some_and(|latest| entry.wish <= latest);
        }
        if latest.map_or(self.withdrawn.len() < LOCK_PLACES_MAX, |latest| latest < entry.wish) {
            self.withdrawn.insert(key, (entry.wish, until));
        }
        false
    }

    pub(super) fn forget_withdrawals(&mut self, now: Time) {
        self.withdrawn.retain(|_, (_, until)| now < *until);
    }

    /// What a process is told of a name.
    pub(super) fn answer<'a>(&self, asker: Requester, entry: LockEntry<'a>) -> LockEntry<'a> {
        let places = self.lines.get(entry.name).map_or(&[][..], |line| &line.places);
        let holder = places.iter().find(|place| place.token != 0);
        let (says, number) = match places.iter().find(|place| place.is_of(asker)) {
            Some(own) if own.token != 0 && !own.is_unconfirmed(self.limits) => (LockOp::Holds, own.token),
            None if entry.says != LockOp::Waits => (LockOp::Nothing, 0),
            Some(_) | None => (LockOp::Waits, holder.map_or(0, |place| place.asker.id.0)),
        };
        LockEntry { says, number, ..entry }
    }

    /// Forgets expired entries of a name, and counts the name if it is held or can be granted. Once the voters
    /// have that count, it grants a free name to the running process that has waited longest (rules E19 and E24).
    pub(super) fn grant(
        &mut self,
        name: &str,
        is_running: impl Fn(Requester) -> bool,
        now: Time,
    ) -> Option<QueueEntry> {
        let has_used_lease = self.has_used_lease();
        let line = self.lines.get_mut(name)?;
        let is_settled = !self.counters.may_be_held(line.counter, now);
        let before = line.places.len();
        line.places.retain_mut(|place| place.survives(self.limits, now));
        self.len -= before - line.places.len();
        let is_held = line.places.iter().any(|place| place.token != 0);
        let is_free = (is_settled || line.is_known) && !is_held && !has_used_lease;
        let may_win = |(_, place): &(usize, &QueueEntry)| {
            is_free && place.skipped_until <= now && is_running(place.asker)
        };
        let next = line.places.iter().enumerate().filter(may_win).min_by_key(|(_, place)| place.since);
        let next = next.map(|(at, _)| at);
        line.count(name, is_held || next.is_some(), &mut self.counters, now);
        if line.places.is_empty() && (is_settled || !line.is_known) {
            self.lines.remove(name);
            return None;
        }
        let next = &mut line.places[next.filter(|_| !self.counters.is_pending(name))?];
        self.token += 1;
        next.token = self.token;
        Some(*next)
    }

    /// The processes in the queue of a name, each with the time of its lock request.
    pub(super) fn queued(&self, name: &str) -> impl Iterator<Item = (Requester, u64)> {
        self.lines
            .get(name)
            .into_iter()
            .flat_map(|line| &line.places)
            .map(|place| (place.asker, place.requested_at))
    }

    /// Stops counting the names that wait for the voters and have no holder. The lease must end afterwards.
    pub(super) fn cancel_pending_grants(&mut self, now: Time) {
        for (name, line) in &mut self.lines {
            if line.places.iter().all(|place| place.token == 0) {
                line.count(name, false, &mut self.counters, now);
            }
        }
    }

    /// Until when a name is reserved for its holder.
    #[cfg(test)]
    pub(super) fn reserved_until(&self, name: &str) -> Option<Time> {
        self.lines.get(name)?.places.iter().find(|place| place.token != 0).map(|place| place.until)
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.lines.keys().cloned().collect()
    }

    /// Returns the names for which [`grant`](Self::grant) may change something.
    pub(super) fn names_to_sweep(&self, now: Time) -> Vec<String> {
        self.lines.iter().filter(|(_, queue)| !queue.is_steady(now)).map(|(name, _)| name.clone()).collect()
    }

    /// The lines from a name on, without the first places of that name: as many as have room in a datagram.
    pub(super) fn list(&self, from: &str, mut skip: usize, room: usize, now: Time) -> Vec<u8> {
        // The lock at which the previous page ended may have been released since.
        if !from.is_empty() && !self.lines.contains_key(from) {
            skip = 0;
        }

        let mut words = Vec::new();
        for (name, line) in self.lines.range::<str, _>((Bound::Included(from), Bound::Unbounded)) {
            let mut places: Vec<(usize, &QueueEntry)> = line.places.iter().enumerate().collect();
            places.sort_unstable_by_key(|(nth, place)| (place.token == 0, place.since, *nth));
            for (_, place) in places.into_iter().skip(core::mem::take(&mut skip)) {
                let before = words.len();
                let (requested_at, number) = (place.asker.id.0, place.token);
                let age = u32::try_from(now.since(place.since).as_secs()).unwrap_or(u32::MAX);
                LockEntry { says: LockOp::Lists, wish: requested_at, number, age, name }.put(&mut words);
                if words.len() > room {
                    words.truncate(before);
                    return words;
                }
            }
        }
        words
    }

    /// Notes that the latest request for a name was forwarded. An envelope has no incarnation, so the request
    /// may follow a leave and a rejoin that this leader has not learned of yet (rule E28).
    pub(super) fn protect_from_leave(&mut self, name: &str, requester: Requester) {
        let Some(queue) = self.lines.get_mut(name) else { return };
        if let Some(entry) = queue.places.iter_mut().find(|entry| entry.is_of(requester)) {
            entry.protected_until = entry.until;
        }
    }

    /// Ends the entries of a process that has left. A lock that it did not release may still be in use, and
    /// stays reserved until `stopped`. The member's next process may already hold locks of its own.
    pub(super) fn on_left(&mut self, id: NodeId, boot: u64, stopped: Time) {
        let places = self.lines.values_mut().flat_map(|line| &mut line.places);
        for place in places.filter(|place| (place.asker.id, place.asker.boot) == (id, boot)) {
            let end = if place.token == 0 { Time::ZERO } else { stopped.max(place.protected_until) };
            place.until = place.until.min(end);
        }
    }

    pub(super) fn check(&self) {
        self.counters.check();
        let len: usize = self.lines.values().map(|line| line.places.len()).sum();
        assert_eq!(self.len, len, "places are counted");
        let counted = self.lines.values().filter(|line| line.leases != 0).count();
        assert_eq!(self.counters.counted(), counted, "the summary counts each name once");
        let is_counted =
            |line: &LockQueue| line.leases != 0 || line.places.iter().all(|place| place.token == 0);
        assert!(self.lines.values().all(is_counted), "the summary counts every held lock");
        assert!(self.lease != 0 || self.lines.is_empty(), "only a leader has places");
    }
}
