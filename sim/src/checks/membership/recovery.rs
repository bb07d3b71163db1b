//! CM19: traffic returns to its normal budget once an overload has ended and the backlog has drained.
//!
//! CM9 applies the same budget, but first waits for the worst case of every repair, which takes minutes. This
//! check observes when the backlog is gone, so it also finds traffic that sustains itself for a shorter time.

use core::time::Duration;

use bruit_core::wire::{Kind, describe};
use bruit_core::{MemberChange, Notice, Time};

use super::Budget;
use crate::checks::nodes::rests;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};
use crate::network::BRUIT_PORT;

/// How often the backlog is inspected, which takes a look at all members.
const POLL: Duration = Duration::from_secs(1);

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
        self.phase = Phase::Draining { next_poll: now + POLL };
        self.budget.discard_window();
    }

    /// Advances the phase, and returns whether the budget applies now.
    fn advance(&mut self, scene: &CheckContext<'_>) -> bool {
        match self.phase {
            Phase::NeverLimited => {}
            Phase::Draining { next_poll } if scene.at < next_poll => {}
            Phase::Draining { .. } if is_drained(scene) => self.phase = Phase::Drained { since: scene.at },
            Phase::Drained { since } if scene.world.calm().is_some_and(|calm| calm < since) => {
                // The members need one round of anti-entropy to learn that they agree.
                return scene.at >= since + scene.bounds.broadcast.hop;
            }
            Phase::Draining { .. } | Phase::Drained { .. } => self.restart(scene.at),
        }
        false
    }
}

/// Returns whether no fault or limit is active, all members have the same data, and none waits for any.
fn is_drained(scene: &CheckContext<'_>) -> bool {
    let Some(steady) = scene.steady_since(scene.at) else { return false };

    scene.world.is_whole() && !steady.has_broken_link && rests(scene.nodes)
}

/// Returns whether an event gives the members new work.
const fn is_load(happening: &Happening<'_>) -> bool {
    matches!(
        happening,
        Happening::Command { .. }
            | Happening::Requested { .. }
            | Happening::Forged { .. }
            | Happening::Notice { notice: Notice::Member { change: MemberChange::Updated, .. }, .. }
    )
}

impl Check<CheckContext<'_>> for Recovery {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        self.budget.track_joins(happening);
        if matches!(happening, Happening::Limited { .. })
            || self.phase != Phase::NeverLimited && is_load(happening)
        {
            self.restart(scene.at);
        }

        let Happening::Sent { from, bytes, port: BRUIT_PORT, .. } = *happening else { return Ok(()) };
        if !self.advance(scene) || self.budget.is_repeated(from, bytes) {
            return Ok(());
        }

        // The budget includes neither locks nor the periodic message digests.
        let is_extra = |kind| matches!(kind, Kind::Lock | Kind::Forward | Kind::Forwarded | Kind::States);
        if describe(bytes).is_ok_and(|datagram| datagram.kinds().any(is_extra)) {
            return Ok(());
        }

        scene.judges();
        self.budget.count(from, bytes, scene)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::Index;
    use crate::checks::fixture::Fixture;

    fn keep_sending(history: &mut Fixture, bytes: usize) -> &mut Fixture {
        for _ in 0..history.bounds().broadcast.hop.as_secs() + 30 {
            history.after(POLL).sends(0, &vec![0; bytes]);
        }
        history
    }

    #[test]
    fn traffic_that_outlasts_the_overload_and_its_backlog_is_found() {
        let limited = |is_limited| Happening::Limited { node: Index(1), is_limited };
        let mut history = Fixture::new(2, "CM19");
        history.without_timers().acquainted();

        keep_sending(history.sees(&limited(true)), 10_000).is_silent();
        keep_sending(history.root(1, 7).sees(&limited(false)), 10_000).is_silent();
        keep_sending(history.root(0, 7), 10).is_silent();
        keep_sending(&mut history, 10_000).fires("steady state");
    }
}
