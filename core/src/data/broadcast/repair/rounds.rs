//! Gossip rounds: members periodically exchange digests of recent messages, and so detect missed messages.

use alloc::vec::Vec;
use core::time::Duration;

use super::{Repairs, send_states};
use crate::api::config::{Repair, Rounds};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::data::broadcast::{BroadcastCtx, Timer};
use crate::wire::{Purpose, State};

impl Repairs {
    /// Runs a gossip round: sends a digest of recent messages to random members, or requests theirs.
    pub(in crate::data::broadcast) fn on_round(&mut self, bcx: &mut BroadcastCtx<'_, '_>) {
        let (rounds, purpose) = match bcx.settings().repair {
            Repair::None => return,
            Repair::Tell(rounds) => (rounds, Purpose::Tell),
            Repair::Ask(rounds) => (rounds, Purpose::Ask),
        };

        let within = self.count_round(rounds.rounds, bcx.cx.now);
        let states = self.recent(within, purpose, bcx);
        if purpose == Purpose::Ask || !states.is_empty() {
            let mut chosen = Vec::new();
            let count = fanout(&rounds, bcx.peers.others());
            bcx.peers.choose(count, bcx.rng, &mut chosen, |id| bcx.peers.has_data(id));
            for to in chosen {
                send_states(to, purpose, &states, bcx);
            }
        }

        self.arm_round(bcx);
    }

    /// Records a gossip round, and returns the maximum age of the messages in its digest, so that each
    /// message appears in `rounds` digests. Uses the actual round times, because the period has jitter.
    fn count_round(&mut self, rounds: u8, now: Time) -> Duration {
        self.last_rounds.push_back(now);
        let oldest = if self.last_rounds.len() > rounds.into() { self.last_rounds.pop_front() } else { None };
        oldest.map_or(Duration::MAX, |oldest| now.since(oldest))
    }

    pub(super) fn arm_round(&self, bcx: &mut BroadcastCtx<'_, '_>) {
        let rounds = match bcx.settings().repair {
            Repair::Tell(rounds) if !self.marks.recent_changes().is_empty() => rounds,
            Repair::Ask(rounds) => rounds,
            Repair::None | Repair::Tell(_) => return,
        };
        if bcx.deadlines.at(Timer::Round).is_none() && !bcx.stopped {
            // A jitter of ±10 % keeps the rounds of different members from synchronising.
            let jitter = bcx.rng.jitter(rounds.period / 5);
            bcx.arm(Timer::Round, bcx.cx.now + rounds.period * 9 / 10 + jitter);
        }
    }

    /// Responds with a digest of the recent messages that the requester is missing. Messages younger than
    /// `request_delay` do not count: they are probably in flight, and would not be requested yet.
    pub(super) fn respond_with_digest(&self, to: NodeId, remote: &[State], bcx: &mut BroadcastCtx<'_, '_>) {
        let now = bcx.cx.now;
        let delay = bcx.settings().request_delay;
        let mut states = self.recent(Duration::MAX, Purpose::Tell, bcx);

        states.retain(|state| {
            let same = remote.iter().find(|known| (known.origin, known.epoch) == (state.origin, state.epoch));
            let old_top =
                bcx.log.get(state.origin, state.epoch).map(|known| known.ages.highest_seq_at_age(delay, now));
            same.is_none_or(|known| {
                let is_old = |first| old_top.is_some_and(|top| first <= top);
                is_old(known.top + 1)
                    || known.gaps.iter().any(|(first, _)| is_old(*first) && state.holds(*first))
            })
        });

        if !states.is_empty() {
            send_states(to, Purpose::Tell, &states, bcx);
        }
    }
}

/// Returns the number of digest receivers in a round: `fanout` plus the share β of the other members, capped
/// by `fanout_max` and by their number.
fn fanout(rounds: &Rounds, others: usize) -> usize {
    let share = u128::from(rounds.beta.of) * (others as u128) / u128::from(rounds.beta.out_of);
    let share = usize::try_from(share).unwrap_or(usize::MAX);
    share.saturating_add(rounds.fanout.into()).min(rounds.fanout_max.into()).min(others)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::config::Ratio;

    #[test]
    fn digest_fanout_grows_with_the_cluster_up_to_a_cap() {
        let check = |of, out_of, others, expected| {
            let period = Duration::from_millis(100);
            let beta = Ratio { of, out_of };
            let rounds = Rounds { fanout: 1, beta, fanout_max: 8, period, rounds: 1 };
            assert_eq!(fanout(&rounds, others), expected, "{of}/{out_of} of {others}");
        };

        check(3, 10, 0, 0);
        check(3, 10, 1, 1);
        check(3, 10, 9, 3);
        check(3, 10, 10, 4);
        check(1, 1, 5, 5);
        check(1, 1, 50, 8);
        check(0, 1, 50, 1);
    }
}
