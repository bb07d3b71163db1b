//! Spreads the renewals of many locks over their period (rule E31).
//!
//! A link's queue drops the tail of a long burst, and would drop the same locks at each retry. Renewals therefore
//! leave one datagram at a time. Their retries need no turn, because they keep the same distances.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::client::{LockRequest, Urgency};
use super::{Batches, Locks};
use crate::base::time::{Time, nanos};
use crate::transport::context::Ctx;
use crate::wire::LockEntry;

/// If all renewals fit into this many datagrams, they leave together.
const BURST_DATAGRAMS_MAX: usize = 3;
/// More are spread over an eighth of the TTL, so that they fit into a sixth although no datagram is quite full.
const SPREAD_DIVISOR: u32 = 8;
/// They are spread over at most a quarter of the time in which they could still succeed.
const REMAINING_DIVISOR: u32 = 4;
const SPREAD_MIN: Duration = Duration::from_millis(1);
const HOUR: Duration = Duration::from_secs(3_600);

const fn entry_bytes(name: &str) -> usize {
    LockEntry::FIXED_BYTES + name.len()
}

/// Whether the next transmission of a request is a renewal that takes turns with the others.
fn needs_turn(request: &LockRequest, now: Time) -> bool {
    request.is_renewal(now) && request.unanswered_since().is_none()
}

impl Locks {
    /// Returns when the next request is due.
    pub(super) fn next_due(&self, cx: &Ctx<'_>) -> Time {
        let ttl_max = self.renewal_ttl_max(cx.config);
        let due = |request: &LockRequest| {
            let due = request.due(Urgency::Now, ttl_max);
            if needs_turn(request, cx.now) {
                due.max(self.pacer.next_turn.min(self.overdue_at(request, ttl_max)))
            } else {
                due
            }
        };
        self.requests.values().map(due).fold(Time::MAX, Time::min)
    }

    /// Returns when a renewal stops waiting for its turn: one period late, or just in time for one retry.
    ///
    /// The turns can be too slow, because ticks are late or because a new lock has a shorter TTL than the others.
    fn overdue_at(&self, request: &LockRequest, ttl_max: Duration) -> Time {
        let ttl = request.ttl.min(ttl_max);
        let late = request.last_answered.map_or(Time::MAX, |answered| answered + ttl / 3);
        late.min(request.until - (ttl / 15 + self.pacer.round_trip * 2))
    }

    /// Returns the requests that are due, and those that will be due soon and can accompany them.
    pub(super) fn select_due(&mut self, cx: &Ctx<'_>) -> Vec<String> {
        let ttl_max = self.renewal_ttl_max(cx.config);
        let is_due = |request: &LockRequest| request.due(Urgency::Now, ttl_max) <= cx.now;
        let room = Batches::new(cx.config).room;

        let soon = self.requests.iter().filter(|(_, request)| request.due(Urgency::Soon, ttl_max) <= cx.now);
        let bytes: usize = self.renewals(cx.now).map(|(name, _)| entry_bytes(name)).sum();
        if bytes <= BURST_DATAGRAMS_MAX * room || !self.is_paced() {
            return soon.map(|(name, _)| name.clone()).collect();
        }

        // Retries must not leave early, or they would gather into a burst. Nor must shards and waiters accompany each
        // datagram of renewals, or they would be sent twice as often.
        let (mut waiting, mut selected): (Vec<_>, Vec<_>) = soon.partition(|(_, request)| {
            needs_turn(request, cx.now) && cx.now < self.overdue_at(request, ttl_max)
        });
        let is_other_due = selected.iter().any(|(_, request)| !request.is_renewal(cx.now) && is_due(request));
        selected
            .retain(|(_, request)| if request.is_renewal(cx.now) { is_due(request) } else { is_other_due });

        let has_turn = cx.now >= self.pacer.next_turn && waiting.iter().any(|(_, request)| is_due(request));
        if has_turn {
            waiting.sort_by_key(|(_, request)| (!is_due(request), request.until));
            let mut used = 0;
            selected.extend(waiting.into_iter().take_while(|(name, _)| {
                used += entry_bytes(name);
                used <= room
            }));
        }

        let names = selected.into_iter().map(|(name, _)| name.clone()).collect();
        if has_turn {
            self.pacer.next_turn = cx.now + self.turn_interval(room, cx);
        }
        names
    }

    fn renewals(&self, now: Time) -> impl Iterator<Item = (&String, &LockRequest)> {
        self.requests.iter().filter(move |(_, request)| request.is_renewal(now))
    }

    /// Returns the time between two datagrams with `room` bytes of renewals.
    fn turn_interval(&self, room: usize, cx: &Ctx<'_>) -> Duration {
        let ttl_max = self.renewal_ttl_max(cx.config);
        let answered_at = cx.now + self.pacer.round_trip * 2;
        let mut shortest = Duration::MAX;
        let mut bytes_per_hour = 1;

        for (name, request) in self.renewals(cx.now) {
            let remaining = request.until.since(answered_at) / REMAINING_DIVISOR;
            let spread = (request.ttl.min(ttl_max) / SPREAD_DIVISOR).min(remaining).max(SPREAD_MIN);
            shortest = shortest.min(spread);
            bytes_per_hour += entry_bytes(name) as u64 * nanos(HOUR) / nanos(spread);
        }
        shortest.min(Duration::from_nanos(room as u64 * nanos(HOUR) / bytes_per_hour))
    }
}
