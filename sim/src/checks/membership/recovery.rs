//! CM19: traffic returns to its normal budget once an overload has ended and the backlog has drained.
//!
//! CM9 applies the same budget, but first waits for the worst case of every repair, which takes minutes. This
//! check observes when the backlog is gone, so it also finds traffic that sustains itself for a shorter time.

use core::time::Duration;

use bruit_core::{MemberChange, Notice, Time};

use super::Budget;
use crate::checks::context::CheckContext;
use crate::checks::nodes::is_quiescent;
use crate::kernel::{Check, Happening, Violation};
use crate::network::BRUIT_PORT;

/// The time between two checks of whether the members have caught up after an overload. Each check visits all
/// members.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default)]
pub(crate) struct Recovery {
    phase: Phase,
    budget: Budget,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    NeverLimited,
    Draining {
        next_poll: Time,
    },
    Drained {
        since: Time,
    },
}

impl Recovery {
    fn restart(&mut self, now: Time) {
        self.phase = Phase::Draining { next_poll: now + POLL_INTERVAL };
        self.budget.discard_window();
    }

    /// Advances the recovery phase, and returns whether the steady-state traffic budget applies now.
    fn advance(&mut self, cx: &CheckContext<'_>) -> bool {
        match self.phase {
            Phase::NeverLimited => {}
            Phase::Draining { next_poll } if cx.at < next_poll => {}
            Phase::Draining { .. } if is_drained(cx) => self.phase = Phase::Drained { since: cx.at },
            Phase::Drained { since }
                if cx.world.stable_since().is_some_and(|stable_since| stable_since < since) =>
            {
                // The members need one round of anti-entropy to learn that they agree.
                return cx.at >= since + cx.bounds.broadcast.hop;
            }
            Phase::Draining { .. } | Phase::Drained { .. } => self.restart(cx.at),
        }
        false
    }
}

/// Returns whether the backlog has drained: no fault or limit is active, all members have the same data, and
/// no member waits for data.
fn is_drained(cx: &CheckContext<'_>) -> bool {
    let Some(steady) = cx.steady_since(cx.at) else { return false };

    cx.world.is_fully_connected() && !steady.has_broken_link && is_quiescent(cx.nodes)
}

/// Returns whether an event gives the members new work.
const fn creates_work(event: &Happening<'_>) -> bool {
    matches!(
        event,
        Happening::Command { .. }
            | Happening::Requested { .. }
            | Happening::Forged { .. }
            | Happening::Notice { notice: Notice::Member { change: MemberChange::Updated, .. }, .. }
    )
}

impl Check<CheckContext<'_>> for Recovery {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        self.budget.track_joins(event);
        if matches!(event, Happening::Limited { .. })
            || self.phase != Phase::NeverLimited && creates_work(event)
        {
            self.restart(cx.at);
        }

        let Happening::Sent { from, to, bytes, port: BRUIT_PORT, .. } = *event else { return Ok(()) };
        if !self.advance(cx) || self.budget.track_repeat(from, bytes) {
            return Ok(());
        }

        cx.count_evaluation();
        self.budget.count((from, to), bytes, cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::Index;
    use crate::checks::tests::fixture::Fixture;

    fn keep_sending(history: &mut Fixture, bytes: usize) -> &mut Fixture {
        for _ in 0..history.bounds().broadcast.hop.as_secs() + 30 {
            history.after(POLL_INTERVAL).sends(0, &vec![0; bytes]);
        }
        history
    }

    #[test]
    fn excess_traffic_after_the_backlog_drains_is_detected() {
        let limited = |is_limited| Happening::Limited { node: Index(1), is_limited };
        let mut history = Fixture::new(2, "CM19");
        history.without_timers().all_members_up();

        keep_sending(history.observes(&limited(true)), 10_000).assert_passes();
        keep_sending(history.has_root_hash(1, 7).observes(&limited(false)), 10_000).assert_passes();
        keep_sending(history.has_root_hash(0, 7), 10).assert_passes();
        keep_sending(&mut history, 10_000).assert_violation("steady state");
    }
}
