//! Paces lock requests by the leader's responses (rule E31).
//!
//! Only a few datagrams are in flight at a time. When the leader or its link is slow, requests are queued,
//! which makes datagrams fuller and renewals less frequent.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use super::{Batches, Locks, Timer};
use crate::base::time::Time;
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;

/// The maximum number of datagrams in flight while the leader responds slowly.
const WINDOW_SLOW: usize = 2;
/// The maximum number of datagrams in flight while the round trip is below [`FAST_ROUND_TRIP`].
const WINDOW_FAST: usize = 4;
const FAST_ROUND_TRIP: Duration = Duration::from_millis(20);

/// For a member with many locks, the limit on datagrams in flight is its number of locks divided by this
/// value.
const LOCKS_PER_DATAGRAM: usize = 300;

/// A datagram that the leader has not responded to.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct InFlight {
    sent: Time,
    lost_at: Time,
}

/// The queued requests and the datagrams in flight.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Pacer {
    /// The names of the queued application locks and shard locks. The two queues are served alternately.
    queues: [VecDeque<String>; 2],
    last_queue: usize,
    /// The unanswered datagrams. Those that have timed out stay for a while, because they lengthen the next
    /// timeout and may still get a late response.
    in_flight: VecDeque<InFlight>,
    /// The shortest TTL of any request queued for the current leader. It limits the datagram timeout, so that
    /// no lock expires while it waits for room in the send window.
    shortest_ttl: Option<Duration>,
    /// How long the latest response took.
    pub(super) round_trip: Duration,
    /// When the next datagram of renewals may leave, if the application holds many locks.
    pub(super) next_turn: Time,
}

impl Pacer {
    /// Handles a response. Datagrams sent before the answered datagram no longer count as in flight.
    pub(super) fn on_response(&mut self, sent: Time, now: Time) {
        if let Some(index) = self.in_flight.iter().position(|datagram| datagram.sent == sent) {
            self.in_flight.drain(..=index);
            self.round_trip = now.since(sent);
        }
    }

    fn window(&self, locks: usize, now: Time) -> usize {
        let has_timed_out = self.in_flight.front().is_some_and(|oldest| oldest.lost_at <= now);
        let minimum =
            if self.round_trip < FAST_ROUND_TRIP && !has_timed_out { WINDOW_FAST } else { WINDOW_SLOW };
        minimum.max(locks / LOCKS_PER_DATAGRAM)
    }

    /// If the send window is full, returns the time at which the next datagram in flight times out.
    fn blocked_until(&self, window: usize, now: Time) -> Option<Time> {
        let awaited = self.in_flight.iter().map(|datagram| datagram.lost_at).filter(|at| now < *at);
        if awaited.clone().count() >= window { awaited.min() } else { None }
    }

    /// Records a sent datagram. Its timeout is a fraction of `ttl`, and doubles for every `window` unanswered
    /// datagrams.
    fn on_sent(&mut self, ttl: Duration, window: usize, now: Time) {
        self.in_flight.drain(..self.in_flight.len().saturating_sub(4 * window));

        let backoff = 1 << (self.in_flight.len() / window).min(2);
        let timeout = (ttl / 30).max(self.round_trip * 2) * backoff;
        self.in_flight.push_back(InFlight { sent: now, lost_at: now + timeout.min(ttl / 6) });
    }

    fn next_queue(&self) -> Option<usize> {
        [1 - self.last_queue, self.last_queue].into_iter().find(|queue| !self.queues[*queue].is_empty())
    }
}

impl Locks {
    pub(super) fn is_paced(&self) -> bool {
        self.leader.is_some_and(|(id, _)| id != self.me) && !self.is_leaving()
    }

    /// Sends the state of these requests to the leader, as soon as the pace allows.
    pub(super) fn send_paced(&mut self, names: &[impl AsRef<str>], peers: Peers<'_>, cx: &mut Ctx<'_>) {
        if !self.is_paced() || self.can_accompany_renewal(names, cx) {
            return self.send_now(names, peers, cx);
        }

        let mut urgent = Vec::new();
        for name in names.iter().map(AsRef::as_ref) {
            let Some(request) = self.requests.get_mut(name) else { continue };
            self.deadlines.arm_by(Timer::Expire, request.deadline(), cx.now);

            // Renewals of the application's locks bypass the queue.
            if request.is_renewal(cx.now) {
                urgent.push(name);
            } else if !core::mem::replace(&mut request.is_queued, true) {
                self.pacer.queues[usize::from(request.is_internal)].push_back(name.into());
                self.pacer.shortest_ttl =
                    self.pacer.shortest_ttl.into_iter().chain([request.entry_ttl()]).min();
            }
        }

        self.send_now(&urgent, peers, cx);
        self.send_queued(peers, cx);
    }

    /// Whether one of these requests is a lock renewal that bypasses the queue, and the rest fit into its
    /// datagram.
    fn can_accompany_renewal(&self, names: &[impl AsRef<str>], cx: &Ctx<'_>) -> bool {
        let mut batches = Batches::new(cx.config);
        let mut has_renewal = false;

        for name in names.iter().map(AsRef::as_ref) {
            let Some(request) = self.requests.get(name) else { continue };
            batches.add(request.entry(name, cx.now));
            if request.is_queued || batches.encoded.len() > 1 {
                return false;
            }
            has_renewal |= request.is_renewal(cx.now);
        }
        has_renewal
    }

    pub(super) fn send_queued(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let window = self.pacer.window(self.requests.len(), cx.now);
        while let Some(queue) = self.pacer.next_queue() {
            if let Some(until) = self.pacer.blocked_until(window, cx.now) {
                return self.deadlines.arm(Timer::WritePacer, until, cx.now);
            }

            self.pacer.last_queue = queue;
            let names = self.take_datagram(queue, cx);
            if !names.is_empty()
                && let Some(ttl) = self.pacer.shortest_ttl
            {
                self.pacer.on_sent(ttl.min(self.renewal_ttl_max(cx.config)), window, cx.now);
                self.send_now(&names, peers, cx);
            }
        }
    }

    /// Removes as many names from a queue as fit into one datagram.
    fn take_datagram(&mut self, queue: usize, cx: &Ctx<'_>) -> Vec<String> {
        let queue = &mut self.pacer.queues[queue];
        let mut batches = Batches::new(cx.config);
        let mut names = Vec::new();

        while let Some(name) = queue.pop_front() {
            let Some(request) = self.requests.get_mut(&name).filter(|request| request.is_queued) else {
                continue;
            };
            batches.add(request.entry(&name, cx.now));
            if batches.encoded.len() > 1 {
                queue.push_front(name);
                break;
            }

            request.is_queued = false;
            names.push(name);
        }
        names
    }

    /// Forgets the queues and the datagrams in flight, because the leader has changed.
    pub(super) fn reset_pace(&mut self) {
        self.pacer = Pacer { round_trip: self.pacer.round_trip, ..Pacer::default() };
        for request in self.requests.values_mut() {
            request.is_queued = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Rule E31.
    #[test]
    fn lock_requests_are_sent_with_backoff_until_a_response_arrives() {
        let ttl = Duration::from_secs(30);
        let mut pacer = Pacer::default();
        let mut now = Time::ZERO;

        for reopens_at in [1, 3, 7, 11] {
            while pacer.blocked_until(WINDOW_SLOW, now).is_none() {
                pacer.on_sent(ttl, WINDOW_SLOW, now);
            }
            now = pacer.blocked_until(WINDOW_SLOW, now).expect("the window is full");
            assert_eq!(now, Time::from_secs(reopens_at));
        }

        pacer.on_response(Time::from_secs(3), Time::from_secs(9));
        assert_eq!(pacer.round_trip, Duration::from_secs(6));

        pacer.on_response(Time::from_secs(7), Time::from_secs(10));
        assert_eq!(pacer.blocked_until(WINDOW_SLOW, Time::from_secs(10)), None);
    }
}
