//! The uncommitted rounds that a later one overlaps (rule I5).

use alloc::collections::VecDeque;
use core::time::Duration;

use serde::Serialize;

use super::env::Env;
use super::message::{ReplicaSet, Stamp};
use super::quorum::{Quorum, count_responses};
use super::round_times::RoundSize;
use super::rounds::Rounds;
use crate::api::rows::Rows;
use crate::base::time::Time;

/// A round may overlap the previous one after the time of a round divided by this, but not sooner than
/// [`PAUSE_MIN`]. On a short path, the requests of a whole round trip thus still share their datagrams.
const ROUNDS_PER_ROUND_TIME: u32 = 16;
const PAUSE_MIN: Duration = Duration::from_millis(3);
/// Once the oldest round has taken this many times the usual time, the term executes no further requests. It may
/// have lost its majority, and their outcomes would be unknown.
const STALL_FACTOR: u32 = 3;
const EARLIER_ROUNDS_MAX: usize = 48;

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct EarlierRound {
    pub(super) ticket: u64,
    pub(super) head: Stamp,
    pub(super) size: RoundSize,
    /// The number of its results, which precede those of later rounds.
    pub(super) results: usize,
    /// The rows at `head`, if a member watches the registers.
    pub(super) rows: Option<Rows>,
    pub(super) next_started_at: Time,
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct EarlierRounds(VecDeque<EarlierRound>);

impl EarlierRounds {
    pub(super) fn results(&self) -> usize {
        self.0.iter().map(|round| round.results).sum()
    }

    pub(super) fn push(&mut self, round: EarlierRound) {
        self.0.push_back(round);
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns when the latest round began, if the oldest open one has begun at `waiting_since`.
    pub(super) fn latest_start(&self, waiting_since: Time) -> Time {
        self.0.back().map_or(waiting_since, |round| round.next_started_at)
    }

    /// Returns whether it is time for another round, if the oldest open one has begun at `waiting_since`.
    pub(super) fn is_next_due(&self, waiting_since: Time, round_time: Duration, env: &mut Env<'_>) -> bool {
        let is_stalled = env.now.since(waiting_since) > round_time.saturating_mul(STALL_FACTOR);
        let pause = (round_time / ROUNDS_PER_ROUND_TIME).max(PAUSE_MIN);

        !is_stalled
            && self.0.len() < EARLIER_ROUNDS_MAX
            && env.poll_deadline(self.latest_start(waiting_since) + pause)
    }

    /// Removes the oldest round if an admitted majority has completed it. Full attendance counts only for the
    /// latest round (rule I2).
    pub(super) fn pop_committed(&mut self, sets: &[ReplicaSet], rounds: &Rounds) -> Option<EarlierRound> {
        self.0.pop_front_if(|round| {
            count_responses(sets, |id| rounds.response_to_earlier(id, round.ticket, round.head))
                == Quorum::Majority
        })
    }
}
