//! CE8: without a fault, the cluster has a leader that keeps its lease, holders keep their locks, and a free
//! lock is granted within two leases. Load and bridged links excuse nothing (rules B24 and E19 to E23).

use std::collections::BTreeMap;

use bruit_core::locks::LockState;
use bruit_core::sorted::SortedMap;
use bruit_core::{Notice, Time};

use super::leaders::Leaders;
use super::locks::token;
use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::checks::steady::Steady;
use crate::kernel::{Check, Happening, Violation};

/// The number of lease durations for recovery from a fault: two to elect a leader, four in which that leader
/// reserves locks for their previous holders, and two for retries.
const SETTLE_LEASES: u32 = 8;

/// Checks that leases and locks work under load (CE8). The check runs twice per lease, and when a lock or a
/// lease is lost.
#[derive(Clone, Debug, Default)]
pub(crate) struct LockProgress {
    next_poll: Time,
    leader: Option<Index>,
    elected: Time,
    /// When each process last requested each lock.
    requested: SortedMap<(String, Index), Time>,
    /// When each of those requests was last missing from the leader's tiny lock table.
    rejected: SortedMap<(String, Index), Time>,
    /// When each lock was last known to be in use.
    used: BTreeMap<String, Time>,
}

/// Returns the current fault-free period, if it has lasted for at least `SETTLE_LEASES` lease durations.
fn steady(cx: &CheckContext<'_>) -> Option<Steady> {
    let before = cx.at.since(Time::ZERO).checked_sub(cx.config.election.grant() * SETTLE_LEASES)?;
    cx.steady_since(Time::ZERO + before)
}

impl LockProgress {
    /// Records the requests that are not in an established leader's lock table. With the tiny limits for
    /// tests, the leader need not serve such requests.
    fn note_rejected_requests(&mut self, cx: &CheckContext<'_>) {
        let is_established = self.elected + cx.config.election.grant() * SETTLE_LEASES <= cx.at;
        let leader = if is_established { self.leader.and_then(|leader| cx.node(leader)) } else { None };
        let entries = leader.map(|leader| leader.locks().table_entries()).unwrap_or_default();

        for (name, node) in self.requested.keys() {
            if !entries.iter().any(|(queued, id)| queued == name && *id == cx.world.id(*node)) {
                self.rejected.insert((name.clone(), *node), cx.at);
            }
        }
    }

    fn poll(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let lease = cx.config.election.lease;
        self.next_poll = cx.at + lease / 2;
        for (name, used) in &mut self.used {
            if cx.world.indices().any(|index| token(index, name, cx).is_some()) {
                *used = cx.at;
            }
        }

        let tiny_limits = cx.world.indices().find_map(|index| cx.tiny_limits(index));
        if tiny_limits.is_some() {
            self.note_rejected_requests(cx);
        }

        let Some(Steady { members, .. }) = steady(cx) else { return Ok(()) };
        if !members.iter().any(|index| super::token(*index, cx).is_some()) {
            let candidate = Leaders::any_candidate(&members, cx).filter(|_| !cx.is_excused(tiny_limits));
            let text = "no leader without a fault, although this voter has a quorum";
            return candidate.map_or(Ok(()), |node| cx.fail(node, text));
        }

        cx.count_evaluation();
        for ((name, node), requested) in self.requested.iter().filter(|((_, node), _)| members.contains(node))
        {
            let state = cx.node(*node).and_then(|node| node.locks().state(name));
            let waited = cx.at.since(self.used.get(name).copied().unwrap_or_default().max(*requested));
            let is_late = matches!(state, Some(LockState::Waiting { .. })) && waited > lease * 2;
            let was_rejected =
                self.rejected.get(&(name.clone(), *node)).is_some_and(|at| cx.at <= *at + lease * 2);
            if is_late && !cx.is_excused(Exemption::TinyLimits.when(was_rejected)) {
                return cx.fail(
                    *node,
                    format!("lock {name} is free but not granted after {waited:.1?} without a fault"),
                );
            }
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for LockProgress {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let fail_if_steady = |node: Index, text: String| {
            let is_steady = steady(cx).is_some_and(|steady| steady.members.contains(&node));
            let is_violation = is_steady && !cx.is_excused(cx.tiny_limits(node));
            if is_violation { cx.fail(node, text) } else { Ok(()) }
        };

        if let Some((node, name)) = super::lock_request(event) {
            self.requested.insert((name.clone(), node), cx.at);
        }
        if let Some((node, token)) = cx.world.elections.change {
            if token.is_some() {
                self.leader = Some(node);
                self.elected = cx.at;
            } else if self.leader.take_if(|leader| *leader == node).is_some() {
                fail_if_steady(node, "lease lost without a fault".to_owned())?;
            }
        }

        match *event {
            Happening::Notice { notice: Notice::Lock { name, state: LockState::Held { .. } }, .. } => {
                self.used.insert(name.to_string(), cx.at);
            }
            Happening::Notice { node, notice: Notice::Lock { name, state: LockState::Lost { .. } } } => {
                return fail_if_steady(node, format!("lock {name} lost without a fault"));
            }
            Happening::Crashed { node } => self.leader = self.leader.filter(|leader| *leader != node),
            Happening::Handled { .. } if cx.at >= self.next_poll => return self.poll(cx),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::election::Leadership;

    use core::time::Duration;

    use super::super::fixture::leader;
    use super::*;
    use crate::checks::tests::fixture::Fixture;

    #[test]
    fn lock_or_lease_loss_without_a_fault_is_detected() {
        let history = |seconds, notice: Notice<'_>| {
            let (node, at) = leader(1, Duration::from_secs(seconds));
            let mut history = Fixture::with_leases(1, "CE8");
            history
                .after(at)
                .sets_node(0, node)
                .notices(0, &Notice::Leadership(Leadership::Leading { token: 1 }));
            history.notices(0, &notice);
            history
        };
        let lost = || Notice::Lock { name: "x".into(), state: LockState::Lost { token: 7 } };

        history(20, lost()).assert_passes();
        history(60, lost()).assert_violation("lock x lost without a fault");
        history(60, Notice::Leadership(Leadership::Vacant)).assert_violation("lease lost without a fault");
    }
}
