//! One budget for the bulk data that a node sends to all members (rule G11).
//!
//! Each [`Path`] has a minimum window, and forgets its losses while it is idle. Many paths together can therefore
//! flood a thin uplink. The budget stays unused until the paths to several members lose much data at once.
//!
//! A datagram is paid for after it has left: its path pauses until the budget has carried it. The paths thus take
//! turns in the order in which they have sent. Probes, votes and renewals use no path, and never wait.

use core::time::Duration;

use serde::Serialize;
use smallvec::SmallVec;

use super::congestion::{Fates, Path, WINDOW_INITIAL};
use crate::base::id::NodeId;
use crate::base::time::{Time, nanos};

/// A round lasts this long, and until the fate of an initial window is known. Shorter ones would measure bursts.
const ROUND_MIN: Duration = Duration::from_millis(400);
/// A longer round has too little data to fill any link.
const ROUND_MAX: Duration = Duration::from_secs(5);

/// A limit starts after this many rounds in a row, each of which has lost one in `FLOOD_ONE_IN` bytes, on the
/// paths to `FLOOD_PEERS` members. The windows handle anything less, such as a burst that overflows a short queue.
const FLOOD_ROUNDS: u8 = 4;
const FLOOD_ONE_IN: u64 = 4;
const FLOOD_PEERS: usize = 3;
/// Less is enough to lower an existing limit.
const LOSSY_ONE_IN: u64 = 12;
const LOSSY_PEERS: usize = 2;

/// A lossy round lowers the limit to the goodput, and at least by one part in this many.
const REDUCTION_ONE_IN: u64 = 8;
/// The nth round without losses raises the limit by n parts in this many, up to `GROWTH_STEPS_MAX`.
const GROWTH_ONE_IN: u64 = 64;
const GROWTH_STEPS_MAX: u64 = 128;
/// Bytes per second. At this rate, a round still ends before `ROUND_MAX`.
const RATE_MIN: u64 = 8_000;

/// A limit ends when it has not been needed for this long. One that has not helped pauses for as long.
const MEMORY: Duration = Duration::from_secs(10);
/// No path waits longer for its turn, or it would count as idle.
const DELAY_MAX: Duration = Duration::from_millis(1_500);

/// The two kinds of paths. Each gets half of the budget while both need it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Traffic {
    /// Requests, their results, and the long messages of the registers.
    Channel,
    /// Broadcasts, store updates and transfers.
    Queue,
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Round {
    start: Time,
    bytes: Fates,
    /// The first members whose paths have lost data.
    lossy_peers: SmallVec<NodeId, FLOOD_PEERS>,
}

impl Round {
    fn is_lossy(&self, one_in: u64, peers: usize) -> bool {
        u64::from(self.bytes.lost) * one_in > self.bytes.resolved() && self.lossy_peers.len() >= peers
    }

    fn send_rate(&self, now: Time) -> u64 {
        u64::from(self.bytes.sent) * 1_000_000_000 / nanos(now.since(self.start))
    }

    /// A round can learn of more deliveries than it has sent, if their echoes were delayed.
    fn goodput(&self, now: Time) -> u64 {
        u64::from(self.bytes.delivered.min(self.bytes.sent)) * 1_000_000_000 / nanos(now.since(self.start))
    }
}

#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Limit {
    /// Bytes per second; at least [`RATE_MIN`].
    rate: u64,
    best_goodput: u64,
    clean_rounds: u64,
    /// The end of the latest round that has used most of the rate.
    needed_at: Time,
    /// For each kind of [`Traffic`], when the budget will have carried all that was sent.
    free_at: [Time; 2],
}

#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum State {
    Open {
        flooded_rounds: u8,
    },
    Limited(Limit),
    /// A lower rate has not ended the losses, so they have another cause.
    Paused {
        until: Time,
    },
}

/// The budget of a node's uplink.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Uplink {
    round: Round,
    state: State,
    /// The losses of earlier datagrams say nothing about the present rate.
    reduced_at: Time,
}

impl Uplink {
    pub(crate) fn new() -> Self {
        Self { round: Round::default(), state: State::Open { flooded_rounds: 0 }, reduced_at: Time::ZERO }
    }

    fn limit(&self, now: Time) -> Option<&Limit> {
        let State::Limited(limit) = &self.state else { return None };
        (now.since(limit.needed_at) < MEMORY).then_some(limit)
    }

    pub(crate) fn is_limited(&self, now: Time) -> bool {
        self.limit(now).is_some()
    }

    /// Returns how long a path of this kind waits after each datagram.
    pub(crate) fn delay(&self, traffic: Traffic, now: Time) -> Duration {
        self.limit(now).map_or(Duration::ZERO, |limit| limit.free_at[traffic as usize].since(now))
    }

    /// Counts what the path to `peer` has sent, delivered and lost since the last call, and pauses it for its data.
    pub(crate) fn settle(&mut self, peer: NodeId, traffic: Traffic, path: &mut Path, now: Time) {
        if let Some(until) = self.count(peer, traffic, path.take_fates(self.reduced_at), now) {
            path.pause_until(until);
        }
    }

    fn count(&mut self, peer: NodeId, traffic: Traffic, bytes: Fates, now: Time) -> Option<Time> {
        if now.since(self.round.start) > ROUND_MAX {
            self.round = Round { start: now, ..Round::default() };
            if let State::Open { flooded_rounds } = &mut self.state {
                *flooded_rounds = 0;
            }
        }

        let round = &mut self.round;
        round.bytes.add(bytes);
        if bytes.lost > 0 && round.lossy_peers.len() < FLOOD_PEERS && !round.lossy_peers.contains(&peer) {
            round.lossy_peers.push(peer);
        }
        if now.since(round.start) >= ROUND_MIN && round.bytes.resolved() >= WINDOW_INITIAL {
            let before = self.limit(now).map_or(u64::MAX, |limit| limit.rate);
            self.state = self.state_after_round(now);
            if self.limit(now).is_some_and(|limit| limit.rate < before) {
                self.reduced_at = now;
            }
            self.round = Round { start: now, ..Round::default() };
        }

        (bytes.sent > 0 && self.is_limited(now)).then(|| self.charge(traffic, bytes.sent.into(), now))?
    }

    fn charge(&mut self, traffic: Traffic, bytes: u64, now: Time) -> Option<Time> {
        let State::Limited(Limit { rate, free_at, .. }) = &mut self.state else { return None };
        let own = traffic as usize;
        let shares = if free_at[1 - own] > now { 2 } else { 1 };

        let cost = Duration::from_nanos(bytes * shares * 1_000_000_000 / *rate);
        free_at[own] = (free_at[own].max(now) + cost).min(now + DELAY_MAX);
        Some(free_at[own])
    }

    fn state_after_round(&self, now: Time) -> State {
        if let Some(limit) = self.limit(now) {
            return self.adapted(*limit, now);
        }

        let flooded_rounds = match self.state {
            State::Paused { until } if now < until => return self.state,
            _ if !self.round.is_lossy(FLOOD_ONE_IN, FLOOD_PEERS) => 0,
            State::Open { flooded_rounds } => flooded_rounds + 1,
            State::Limited(_) | State::Paused { .. } => 1,
        };
        if flooded_rounds < FLOOD_ROUNDS {
            return State::Open { flooded_rounds };
        }

        // The first estimate includes delayed echoes, so only a part of it counts as proven.
        let rate = self.round.goodput(now).max(RATE_MIN);
        let best_goodput = rate * 2 / 3;
        State::Limited(Limit { rate, best_goodput, clean_rounds: 0, needed_at: now, free_at: [now; 2] })
    }

    fn adapted(&self, mut limit: Limit, now: Time) -> State {
        let goodput = self.round.goodput(now);
        let is_needed = self.round.send_rate(now) >= limit.rate / 2;
        if is_needed {
            limit.needed_at = now;
        }

        if !self.round.is_lossy(LOSSY_ONE_IN, LOSSY_PEERS) {
            limit.best_goodput = limit.best_goodput.max(goodput);
            if is_needed {
                limit.clean_rounds = (limit.clean_rounds + 1).min(GROWTH_STEPS_MAX);
                limit.rate = limit.rate.saturating_add(limit.rate / GROWTH_ONE_IN * limit.clean_rounds);
            }
            return State::Limited(limit);
        }

        // A full uplink delivers the same amount at any rate. Random loss takes the same share.
        if limit.rate < limit.best_goodput / 2 || limit.rate == RATE_MIN {
            return State::Paused { until: now + MEMORY };
        }

        // A round is a small sample, so each step is bounded.
        let rate = goodput.clamp(limit.rate - limit.rate / 4, limit.rate - limit.rate / REDUCTION_ONE_IN);
        State::Limited(Limit { rate: rate.max(RATE_MIN), clean_rounds: 0, ..limit })
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const DATAGRAM: u32 = 1_000;

    /// Lets `peers` paths send in turn for a minute, each at most ten datagrams a second. `is_lost` gets the peer and
    /// the time. Returns the datagrams that were sent and delivered in each second, after the first ten.
    fn run(peers: u64, mut is_lost: impl FnMut(u64, u64) -> bool) -> [u64; 2] {
        let mut uplink = Uplink::new();
        let mut resumes_at = Vec::from_iter((0..peers).map(|peer| Time::from_millis(peer * 100 / peers)));
        let mut totals = [0; 2];

        for millis in 0..60_000 {
            let now = Time::from_millis(millis);
            for (peer, resumes_at) in (0..).zip(&mut resumes_at).filter(|(_, at)| **at <= now) {
                let lost = if is_lost(peer, millis) { DATAGRAM } else { 0 };
                let bytes = Fates { sent: DATAGRAM, delivered: DATAGRAM - lost, lost };
                let pause = uplink.count(NodeId(peer), Traffic::Channel, bytes, now);
                *resumes_at = pause.unwrap_or(now).max(now + Duration::from_millis(100));

                totals[0] += u64::from(millis >= 10_000);
                totals[1] += u64::from(millis >= 10_000 && lost == 0);
            }
        }
        totals.map(|total| total / 50)
    }

    // Rule G11.
    #[test]
    fn many_paths_fill_a_thin_uplink_without_flooding_it() {
        for peers in [8, 20, 50] {
            // The link carries 50 datagrams a second, and queues five.
            let mut busy_until = 0;
            let [sent, delivered] = run(peers, |_, millis| {
                let is_full = busy_until > millis + 100;
                busy_until = if is_full { busy_until } else { busy_until.max(millis) + 20 };
                is_full
            });
            assert!(sent <= 55 && delivered >= 42, "{peers} peers: {sent} sent, {delivered} delivered");
        }
    }

    // Rule G11.
    #[test]
    fn two_lossy_peers_do_not_throttle_the_others() {
        assert_eq!(run(5, |peer, _| peer < 2), [50, 30]);
    }

    // Rule G11.
    #[test]
    fn random_loss_lowers_the_rate_only_briefly() {
        let mut count = 0;
        let [sent, _] = run(21, |_, _| {
            count += 1;
            count % 4 == 0
        });
        assert!(sent >= 180, "{sent} of 210");
    }
}
