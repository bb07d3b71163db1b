//! Flap damping for members that repeatedly fail and return (as for routes in BGP, RFC 2439).
//!
//! A flapping link makes its member alternate between Down and Alive, and each change is gossiped to the
//! whole cluster. Each return therefore lengthens the member's suspicion timeout, so that a short outage
//! causes only a suspicion. A real crash is still detected within the maximum suspicion timeout, which all
//! bounds assume.
//!
//! A member that keeps returning is put on *probation*. The protocol treats it normally, but the local view
//! shows it as Down until it has not been suspected for a few seconds. This protects applications that
//! rebalance work on every change from a member in a crash loop.
//!
//! ```text
//! Down ── returns, too often ──► on probation, shown as Down ── quiet for long enough ──► shown as Up
//!  ▲                                │   ▲          │
//!  └───────── fails again ──────────┘   └ suspected: the timer restarts
//! ```

use core::time::Duration;

use serde::Serialize;

use super::link_monitor::incident_memory;
use crate::api::config::Config;
use crate::base::id::{MemberState, NodeId};
use crate::base::limits::RETURNS_MAX;
use crate::base::sorted::SortedMap;
use crate::base::time::{Time, nanos};
use crate::membership::swim::rules::Visibility;
use crate::membership::swim::table::Entry;
use crate::membership::swim::{Members, Timer};
use crate::transport::context::Ctx;
use crate::wire::Capability;

/// How often each member has returned after being marked Down (rule B14).
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) struct FlapCounts {
    counts: SortedMap<NodeId, FlapCount>,
}

/// The flap count of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct FlapCount {
    /// The number of times that the member has returned from Down, as of `at`. The count halves with every
    /// half-life after `at`.
    count: u8,
    at: Time,
}

impl FlapCounts {
    /// Returns a member's decayed flap count, which is zero if `half_life` is zero.
    pub(in crate::membership::swim) fn count(&self, id: NodeId, half_life: Duration, now: Time) -> u8 {
        let Some(FlapCount { count, at }) = self.counts.get(&id).copied() else { return 0 };
        let halvings = nanos(now.since(at)).checked_div(nanos(half_life)).unwrap_or(u64::MAX);
        u32::try_from(halvings).ok().and_then(|halvings| count.checked_shr(halvings)).unwrap_or(0)
    }

    /// Records that a member has returned from Down.
    pub(in crate::membership::swim) fn note(&mut self, id: NodeId, half_life: Duration, now: Time) {
        if !half_life.is_zero() {
            let count = (self.count(id, half_life, now) + 1).min(RETURNS_MAX);
            self.counts.insert(id, FlapCount { count, at: now });
        }
    }

    pub(in crate::membership::swim) fn forget(&mut self, id: NodeId) {
        self.counts.remove(&id);
    }

    /// Returns the members that have a flap count.
    pub(in crate::membership::swim) fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.counts.keys().copied()
    }
}

/// A probation lasts this fraction of the time for which a flag outlasts its cause: ten seconds with `lan`.
const PROBATIONS_PER_FLAG: u32 = 12;

/// Returns how long a flapping member must remain unsuspected before the view shows it as live again.
///
/// The period is brief, because the member does not know that it is hidden, and reports itself as ready. Only
/// a member's own flag may hide it for long (rule B29).
fn probation_period(config: &Config) -> Duration {
    incident_memory(config) / PROBATIONS_PER_FLAG
}

impl Members {
    /// Updates a member's probation after a change from the state `before`. Returns whether flap damping
    /// suppresses the notice (rule B14).
    pub(in crate::membership::swim) fn apply_flap_damping(
        &mut self,
        id: NodeId,
        before: MemberState,
        cx: &Ctx<'_>,
    ) -> bool {
        let settings = &cx.config.membership;
        let Some(entry) = self.table.get(id) else { return false };
        let state = entry.state();
        let was_on_probation = entry.is_on_probation();
        if was_on_probation && !state.is_live() {
            // The application already sees the member as Down, so only a leave is reported.
            self.end_probation(id, Visibility::Announced);
            return state == MemberState::Down;
        }

        let returns = self.flap_counts.count(id, settings.flap_half_life, cx.now);
        let returned = before == MemberState::Down && state.is_live();
        let is_known = entry.is_shown() && entry.visibility() == Visibility::Announced;
        let starts_probation = returned && is_known && (1..=returns).contains(&settings.probation_returns);
        let returns_with_flag =
            returned && entry.supports(Capability::BadLink) && self.uses_link_flags(cx.config);
        if returns_with_flag {
            self.link_flags.on_returned(id);
        }

        let stays_hidden = starts_probation || returns_with_flag && is_known;
        if stays_hidden {
            self.table.set_visibility(id, Visibility::Probation);
        }

        // Every new suspicion restarts the timer. A member that its flag hides has none (rule B29).
        let needs_timer = was_on_probation && !self.has_bad_link(id);
        let restarts_timer =
            needs_timer && (state == MemberState::Suspect || self.local_probation(id).is_none());
        if starts_probation || restarts_timer {
            let until = cx.now + probation_period(cx.config);
            self.deadlines.arm(Timer::Probation(id), until, cx.now);
        }

        stays_hidden || was_on_probation
    }

    /// Ends the probation of a member that is Alive, or restarts the timer if it is suspected.
    pub(in crate::membership::swim) fn on_probation_due(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        match self.table.get(id).filter(|entry| entry.is_on_probation()).map(Entry::state) {
            Some(MemberState::Alive) => self.accept(id, cx),
            Some(state) => _ = self.apply_flap_damping(id, state, cx),
            None => {}
        }
    }

    /// Ends a member's probation, if any, and sets its visibility.
    pub(in crate::membership::swim) fn end_probation(&mut self, id: NodeId, visibility: Visibility) {
        self.deadlines.cancel(Timer::Probation(id));
        self.table.set_visibility(id, visibility);
        if self.table.get(id).is_some_and(Entry::is_live) {
            self.failure_reports.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flap_count_is_halved_after_each_half_life() {
        let id = NodeId(3);
        let half_life = Duration::from_secs(120);
        let mut returns = FlapCounts::default();
        let at = |returns: &FlapCounts, secs| returns.count(id, half_life, Time::from_secs(secs));
        assert_eq!(at(&returns, 0), 0);

        for turn in 0..5 {
            returns.note(id, half_life, Time::from_secs(turn));
        }
        assert_eq!([at(&returns, 4), at(&returns, 123), at(&returns, 124), at(&returns, 244)], [5, 5, 2, 1]);
        assert_eq!([at(&returns, 364), at(&returns, 1 << 30)], [0, 0]);

        for _ in 0..50 {
            returns.note(id, half_life, Time::from_secs(200));
        }
        assert_eq!(at(&returns, 200), RETURNS_MAX);

        returns.note(NodeId(4), Duration::ZERO, Time::from_secs(1));
        assert_eq!(returns.ids().collect::<std::vec::Vec<_>>(), [id], "a zero half-life disables damping");
    }
}
