//! Lets the members that compete for one key take turns (rule I15).
//!
//! A compare-and-set succeeds only if no write falls between its read and itself. The member that is nearest to
//! the leader could therefore win forever. The leader delays the winner's result, and with it the winner's next
//! write, until the members that keep losing have written. A delay is safe, because the network may cause one too.

use alloc::string::String;

use serde::Serialize;

use super::env::Env;
use super::message::Outcome;
use crate::api::expect::Expect;
use crate::api::register::RegisterRequest;
use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::Time;

/// A result is delayed, and a conflict is remembered, for at most the request timeout divided by this.
const DELAY_DIVISOR: u32 = 4;
/// A loser's next attempt is awaited for this many times the interval between its last two attempts.
const INTERVALS_AWAITED: u32 = 2;
/// The conflicts on further keys are ignored until these have been forgotten.
const KEYS_MAX: usize = 256;

/// A member whose latest compare-and-set on a key has failed.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Loser {
    first_conflict_at: Time,
    last_conflict_at: Time,
    /// Until when its next attempt is awaited. A single conflict does not show that there will be one.
    awaited_until: Time,
}

/// Why the result of a successful compare-and-set waits, and for how long at most.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Delay {
    key: String,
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
    /// Records the outcome of a request. Returns the delay of its result, if other members compete for its key.
    pub(super) fn on_executed(
        &mut self,
        member: NodeId,
        request: &RegisterRequest,
        outcome: &Outcome,
        awaited_until: Time,
        env: &Env<'_>,
    ) -> Option<Delay> {
        if !matches!(request.expect, Expect::Version(_)) {
            return None;
        }
        self.forget_old_conflicts(env);

        if matches!(outcome, Outcome::Conflict(_)) {
            self.on_conflict(member, &request.key, env);
            return None;
        }

        let losers = self.losers.get_mut(&request.key)?;
        losers.remove(&member);

        // The rest of the caller's time is for the round, and for a lost result.
        let delay_max = (env.request_timeout / DELAY_DIVISOR).min(awaited_until.since(env.now) / 2);
        let has_won = matches!(outcome, Outcome::Written(_)) && !losers.is_empty();
        has_won.then(|| Delay { key: request.key.clone(), written_at: env.now, until: env.now + delay_max })
    }

    fn on_conflict(&mut self, member: NodeId, key: &str, env: &Env<'_>) {
        if self.losers.len() >= KEYS_MAX && !self.losers.contains_key(key) {
            return;
        }

        let now = env.now;
        let new = Loser { first_conflict_at: now, last_conflict_at: now, awaited_until: now };
        let loser = self.losers.entry(key.into()).or_default().entry(member).or_insert(new);

        let interval = now.since(core::mem::replace(&mut loser.last_conflict_at, now));
        if interval > env.request_timeout / DELAY_DIVISOR {
            *loser = new;
        } else {
            loser.awaited_until = loser.awaited_until.max(now + interval * INTERVALS_AWAITED);
        }
    }

    fn forget_old_conflicts(&mut self, env: &Env<'_>) {
        if env.now < self.forgets_at {
            return;
        }

        let memory = env.request_timeout / DELAY_DIVISOR;
        self.forgets_at = env.now + memory;
        self.losers.retain(|_, losers| {
            losers.retain(|_, loser| env.now < loser.last_conflict_at + memory);
            !losers.is_empty()
        });
    }

    /// Returns whether a member that was losing before the delayed write is still expected to write.
    pub(super) fn must_wait(&self, delay: &Delay, env: &mut Env<'_>) -> bool {
        let losers = self.losers.get(&delay.key).into_iter().flat_map(SortedMap::values);
        let earlier = losers.filter(|loser| loser.first_conflict_at <= delay.written_at);
        let awaited_until = earlier.map(|loser| loser.awaited_until).max();
        awaited_until.is_some_and(|until| !env.poll_deadline(until.min(delay.until)))
    }
}
