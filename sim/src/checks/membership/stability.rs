//! CM12: regardless of faults, no observer sees a member return more than a few times a minute. No majority
//! considers a healthy member Down for longer than a refutation takes (the scenarios of Rapid §7).
//!
//! Two members that marked each other Down during a disturbance stop exchanging datagrams, so neither can
//! refute the verdict. They reconnect through healing, which takes up to `Bounds::reunion`.

use core::time::Duration;
use std::collections::VecDeque;

use bruit_core::quorum::QuorumState;
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{MemberChange, NodeId, Notice, Time};

use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::{CheckContext, change};
use crate::kernel::{Check, Happening, Violation};

/// The maximum number of times per minute that one observer may see a Down member return. A link that flaps
/// every ten seconds reaches this limit.
const RETURNS_MAX: usize = 6;
const MINUTE: Duration = Duration::from_secs(60);

/// Checks that member states do not flap (CM12). The check counts how often each member returns from Down,
/// and tracks which observers consider it Down.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stability {
    /// The recent returns of each member at each observer, each with whether it was exempt from damping.
    returns: SortedMap<(Index, NodeId), VecDeque<(Time, bool)>>,
    /// For each member, the observers that consider it Down, with the times of their notices.
    down: SortedMap<NodeId, SortedMap<Index, Time>>,
    /// The observers whose last notice reported that they have no quorum.
    without_quorum: SortedSet<Index>,
    /// The time of the next scan of `down`. Scans are periodic, because each visits every pair of members.
    next_poll: Time,
    /// Whether a scan follows the current event. Until all its notices are seen, `down` lags behind the node.
    is_poll_due: bool,
}

/// The minimum time between two scans for members that have been considered Down for too long. A violation
/// that is shorter than this may be missed.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Stability {
    fn on_return(&mut self, observer: Index, id: NodeId, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let is_needed = self.is_needed_during_fault(observer, id, cx);
        let returns = self.returns.entry((observer, id)).or_default();
        while returns.front().is_some_and(|(at, _)| *at + MINUTE < cx.at) {
            returns.pop_front();
        }
        returns.push_back((cx.at, is_needed));

        cx.count_evaluation();
        let damped = returns.iter().filter(|(_, is_needed)| !is_needed).count();
        if returns.len() > RETURNS_MAX && !cx.is_excused(Exemption::NeededVoter.when(damped <= RETURNS_MAX)) {
            let text = format!("{id} has returned {} times within a minute", returns.len());
            return cx.fail(observer, text);
        }
        Ok(())
    }

    /// Returns whether an observer without a quorum needs this voter, whose link had a fault in the last
    /// minute. Such a voter is not damped (rule B14).
    fn is_needed_during_fault(&self, observer: Index, id: NodeId, cx: &CheckContext<'_>) -> bool {
        let is_recent = |since: Time| since > Time::ZERO && since + MINUTE > cx.at;
        let had_fault = |subject: &Index| cx.world.undisturbed(observer, *subject).is_none_or(is_recent);

        self.without_quorum.contains(&observer)
            && cx.node(observer).is_some_and(|node| node.quorum().votes(id))
            && cx.world.processes(id).iter().any(had_fault)
    }

    /// Checks that no majority of the healthy observers considers a running member Down for too long.
    ///
    /// An observer is healthy if neither it nor the member has had a fault for `bounds.refutation`. A false
    /// Down verdict may last for `bounds.refutation`, or for `bounds.reunion` if a fault caused it. As in the
    /// accuracy check (CM2), a fault explains verdicts up to `bounds.doubt` after its end.
    fn check_majorities(&self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let bound = cx.bounds.refutation;
        for (id, down) in &self.down {
            let is_old = |since: &Time| *since + bound < cx.at;
            if !down.values().any(is_old) {
                continue;
            }
            let subject = cx.world.sole_process(*id).filter(|node| cx.world.joined(*node).is_some());
            let Some(subject) = subject else { continue };

            let is_healthy = |observer: &Index| {
                let reachable_since = cx.can_find(*observer, subject);
                *observer != subject
                    && cx.world.joined(*observer).is_some()
                    && reachable_since.is_some_and(|reachable_since| {
                        reachable_since == Time::ZERO || reachable_since + bound < cx.at
                    })
            };
            let healthy: Vec<Index> = cx.world.indices().filter(is_healthy).collect();

            let is_overdue = |observer: &Index| {
                let since = down.get(observer).filter(|since| is_old(since));
                let reachable_since = cx.can_find(*observer, subject);
                since.zip(reachable_since).is_some_and(|(since, reachable_since)| {
                    let is_from_disturbance =
                        reachable_since > Time::ZERO && *since <= reachable_since + cx.bounds.doubt;
                    !is_from_disturbance || reachable_since + cx.bounds.reunion < cx.at
                })
            };
            // During flap damping, a member is shown as Down although it is alive internally.
            let considers_down = |observer: &&Index| {
                is_overdue(observer) && cx.node(**observer).is_none_or(|node| node.probation(*id).is_none())
            };
            let accusers: Vec<&Index> = healthy.iter().filter(considers_down).collect();

            if !healthy.is_empty() {
                cx.count_evaluation();
            }
            if 2 * accusers.len() > healthy.len() {
                let text = format!(
                    "{} of {} healthy observers consider healthy {id} down for longer than {bound:.1?}",
                    accusers.len(),
                    healthy.len()
                );
                return cx.fail(*accusers[0], text);
            }
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for Stability {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Crashed { node } = *event {
            for down in self.down.values_mut() {
                down.remove(&node);
            }
            self.returns.retain(|(observer, _), _| *observer != node);
            self.without_quorum.remove(&node);
        }
        if let Happening::Notice { node, notice: Notice::QuorumState { standing, .. } } = *event {
            if *standing == QuorumState::Up {
                self.without_quorum.remove(&node);
            } else {
                self.without_quorum.insert(node);
            }
        }

        if matches!(event, Happening::Handled { .. }) && core::mem::take(&mut self.is_poll_due) {
            return self.check_majorities(cx);
        }

        let Some((observer, change, member)) = change(event) else { return Ok(()) };
        let id = member.id;
        if change == MemberChange::Down {
            self.down.entry(id).or_default().insert(observer, cx.at);
        } else if let Some(down) = self.down.get_mut(&id) {
            down.remove(&observer);
        }

        if change == MemberChange::Up && self.returns.contains_key(&(observer, id)) {
            self.on_return(observer, id, cx)?;
        } else if change == MemberChange::Up {
            self.returns.insert((observer, id), VecDeque::new());
        }

        if cx.at >= self.next_poll {
            self.next_poll = cx.at + POLL_INTERVAL;
            self.is_poll_due = true;
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        self.check_majorities(cx)
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::Fixture;
    use bruit_core::MemberChange::{Down, Up};
    use core::time::Duration;

    #[test]
    fn flapping_member_is_detected() {
        let mut history = Fixture::new(3, "CM12");
        for _ in 0..8 {
            history.after_secs(5).reports(0, Up, 2).reports(0, Down, 2);
        }
        history.assert_violation("n2 has returned");
    }

    #[test]
    fn healthy_member_marked_down_by_a_majority_is_detected() {
        let mut history = Fixture::new(3, "CM12");
        history.reports(0, Down, 2).reports(2, Down, 2);
        let bound = history.bounds().refutation;
        history
            .after(bound + Duration::from_secs(1))
            .ends()
            .assert_violation("2 of 2 healthy observers consider healthy n2 down");
    }

    #[test]
    fn member_still_considered_down_long_after_a_partition_is_detected() {
        let mut history = Fixture::new(3, "CM12");
        let bound = history.bounds().reunion;
        history.partitions(0, 1).partitions(2, 1).reports(0, Down, 2).reports(2, Down, 2);
        history.after(bound * 2).ends().assert_passes();
        history.heals().after(bound).ends().assert_passes();
        history.after_secs(1).ends().assert_violation("healthy n2");
    }

    #[test]
    fn member_newly_marked_down_long_after_a_partition_is_detected() {
        let mut history = Fixture::new(3, "CM12");
        let doubt = history.bounds().doubt;
        let refutation = history.bounds().refutation;
        assert!(refutation < history.bounds().reunion);

        history.partitions(0, 1).partitions(2, 1).after_secs(5).heals();
        history.after(doubt + Duration::from_secs(1));
        history.reports(0, Down, 2).reports(2, Down, 2);
        history.after(refutation).ends().assert_passes();
        history.after_secs(1).ends().assert_violation("2 of 2 healthy observers consider healthy n2 down");
    }

    #[test]
    fn occasional_state_changes_do_not_count_as_flapping() {
        let mut history = Fixture::new(4, "CM12");
        for _ in 0..20 {
            history.after_secs(20).reports(0, Up, 2).reports(0, Down, 2);
        }

        history.crashes(3);
        for observer in 0..3 {
            history.reports(observer, Down, 4);
        }
        history.after_secs(6_000).ends().assert_passes();
    }
}
