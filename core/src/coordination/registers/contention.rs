//! Lets the members that compete for one key take turns (rule I15).
//!
//! A conditional write succeeds only if no write falls between its read and itself. The member that is nearest to
//! the leader could therefore win forever. The leader delays the winner's result, and with it the winner's next
//! write, while a loser is about to retry. A delay is safe, because the network may cause one too.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use super::env::Env;
use super::message::Outcome;
use crate::api::expect::Expect;
use crate::api::register::RegisterRequest;
use crate::api::write::WriteKind;
use crate::base::id::{NodeId, Version};
use crate::base::sorted::SortedMap;
use crate::base::time::Time;

/// A result is delayed, and a conflict is remembered, for at most the request timeout divided by this.
const DELAY_DIVISOR: u32 = 4;
/// A retry needs two round trips and up to three rounds: for the conflict, the read and the write.
const TRIPS_PER_RETRY: u32 = 3;
/// The time that a member needs to react, which exceeds the round trip of a short path.
const REACTION_TIME: Duration = Duration::from_millis(10);
/// The conflicts on further keys are ignored until these have been forgotten.
const KEYS_MAX: usize = 256;

/// A member whose latest conditional write has failed on a key.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Loser {
    first_conflict_at: Time,
    last_conflict_at: Time,
    /// The version that the key had then.
    version: Option<Version>,
    /// How long a retry without a pause takes.
    retry_time: Duration,
    /// Until when its next attempt is awaited. A single conflict does not show that there will be one.
    awaited_until: Time,
}

/// Why the result of a successful conditional write waits, and for how long at most.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Delay {
    keys: Vec<String>,
    written_at: Time,
    until: Time,
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Contention {
    losers: SortedMap<String, SortedMap<NodeId, Loser>>,
    forgets_at: Time,
}

impl Contention {
    /// Records the outcome of a request, if that is a conflict which a fresh read can resolve.
    pub(super) fn on_executed(
        &mut self,
        member: NodeId,
        request: &RegisterRequest,
        outcome: &Outcome,
        round_time: Duration,
        env: &Env<'_>,
    ) {
        #[expect(clippy::wildcard_enum_match_arm, reason = "only conflicts count")]
        let (index, version) = match *outcome {
            Outcome::Conflict(version) => (0, version),
            Outcome::ConflictAt { index, version } => (index, version),
            _ => return,
        };
        let Some((key, WriteKind::Change | WriteKind::Check, Expect::Version(_))) =
            request.parts().nth(index)
        else {
            return;
        };

        self.forget_old_conflicts(env);
        if self.losers.len() >= KEYS_MAX && !self.losers.contains_key(key) {
            return;
        }

        let now = env.now;
        let retry_time = (round_trip(member, env) + round_time) * TRIPS_PER_RETRY + REACTION_TIME;
        let new =
            Loser { first_conflict_at: now, last_conflict_at: now, version, retry_time, awaited_until: now };
        let loser = self.losers.entry(key.into()).or_default().entry(member).or_insert(new);

        // No write has caused a second conflict with one version, so no turn would prevent it.
        if loser.version != version {
            let has_retried = now <= loser.awaited_until.max(loser.last_conflict_at + retry_time);
            *loser = if has_retried {
                Loser { first_conflict_at: loser.first_conflict_at, awaited_until: now + retry_time, ..new }
            } else {
                new
            };
        }
    }

    /// Awaits the retry that a loser has announced.
    pub(super) fn on_retry_announced(&mut self, member: NodeId, key: &str, pause: Duration, env: &Env<'_>) {
        if let Some(loser) = self.losers.get_mut(key).and_then(|losers| losers.get_mut(&member)) {
            loser.awaited_until = env.now + pause.min(env.request_timeout / DELAY_DIVISOR) + loser.retry_time;
        }
    }

    /// Records a successful write. Returns the delay of its result, if other members compete for one of its keys.
    pub(super) fn on_written(
        &mut self,
        member: NodeId,
        request: &RegisterRequest,
        awaited_until: Time,
        env: &Env<'_>,
    ) -> Option<Delay> {
        if self.losers.is_empty() || request.parts().all(|(.., expect)| expect == Expect::Anything) {
            return None;
        }

        let mut keys = Vec::new();
        for (key, ..) in request.parts() {
            if let Some(losers) = self.losers.get_mut(key) {
                losers.remove(&member);
                keys.extend((!losers.is_empty()).then(|| String::from(key)));
            }
        }
        self.forget_old_conflicts(env);

        // The rest of the caller's time is for the round, and for a lost result.
        let delay_max = (env.request_timeout / DELAY_DIVISOR).min(awaited_until.since(env.now) / 2);
        (!keys.is_empty()).then(|| Delay { keys, written_at: env.now, until: env.now + delay_max })
    }

    fn forget_old_conflicts(&mut self, env: &Env<'_>) {
        if env.now < self.forgets_at {
            return;
        }

        let memory = env.request_timeout / DELAY_DIVISOR;
        self.forgets_at = env.now + memory;
        self.losers.retain(|_, losers| {
            losers.retain(|_, loser| env.now < loser.awaited_until.max(loser.last_conflict_at + memory));
            !losers.is_empty()
        });
    }

    /// Returns whether a member that was losing before the delayed write is still expected to write.
    pub(super) fn must_wait(&self, delay: &Delay, env: &mut Env<'_>) -> bool {
        let losers = delay.keys.iter().filter_map(|key| self.losers.get(key)).flat_map(SortedMap::values);
        let earlier = losers.filter(|loser| loser.first_conflict_at <= delay.written_at);
        let awaited_until = earlier.map(|loser| loser.awaited_until).max();
        awaited_until.is_some_and(|until| !env.poll_deadline(until.min(delay.until)))
    }
}

fn round_trip(member: NodeId, env: &Env<'_>) -> Duration {
    if member == env.me {
        return Duration::ZERO;
    }
    env.directory.unloaded_round_trip(member).unwrap_or(env.response_timeout)
}
