//! CR3: in a steady cluster with a leader and a quorum of the replicas, no register request times out.

use bruit_core::registers::{RegisterError, RegisterState, RequestId};
use bruit_core::{Answer, Command, Node, NodeId, Notice, Time};

use super::operation::{RegisterResult, is_committed};
use super::results::request_timeout;
use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::checks::election::token;
use crate::checks::steady::Steady;
use crate::checks::world::voters_of;
use crate::kernel::{Check, Happening, Violation};

/// The number of round trips that must fit into the request timeout, so that it leaves time for retries.
const ROUND_TRIPS_MIN: u32 = 20;
/// The highest loss rate at which retries must succeed within the timeout.
const LOSS_PPM_MAX: u32 = 100_000;

/// Checks that register requests complete when no fault prevents it (CR3). The check runs at each timeout.
#[derive(Clone, Debug, Default)]
pub(crate) struct RegisterProgress {
    /// The latest election or recovery, or the end of the latest state that needed an operator.
    interrupted_at: Time,
    needs_operator: bool,
    last_commit: Time,
    next_sample: Time,
    /// Whether the current command has a timeout that is too short for a round, and the open requests that have one.
    is_submitting_impatient: bool,
    impatient: Vec<(Index, RequestId)>,
}

/// Returns whether only an operator can end this state. CR6 checks that a fault has caused it.
const fn needs_operator(state: &RegisterState) -> bool {
    matches!(state, RegisterState::NeedsRecovery(_) | RegisterState::TooManyVoters)
}

/// Returns the current steady period if it began by `before`, and all members can exchange register messages.
pub(super) fn steady_for_registers(before: Time, cx: &CheckContext<'_>) -> Option<Steady> {
    let steady = cx.steady_since(before)?;
    let nodes = || steady.members.iter().filter_map(|index| cx.node(*index));

    let generation = nodes().next()?.quorum().generation();
    let shares_roster =
        nodes().all(|node| node.quorum().generation() == generation && !node.quorum().is_unverified());
    shares_roster.then_some(steady)
}

impl RegisterProgress {
    /// Returns whether a request that ends now had to succeed. The cluster gets one timeout to catch up
    /// before the request's own timeout begins.
    fn must_succeed(&self, node: Index, cx: &CheckContext<'_>) -> bool {
        let timeout = request_timeout(node, cx);
        let before = cx.at - timeout * 2;
        let has_time = timeout >= cx.config.election.lease
            && cx.world.delays.worst_since(before).round_trip * ROUND_TRIPS_MIN <= timeout
            && cx.nodes.loss_ppm() <= LOSS_PPM_MAX;
        if !has_time || self.interrupted_at >= before {
            return false;
        }

        let Some(Steady { since, members, .. }) = steady_for_registers(before, cx) else { return false };
        let leader = members.iter().find(|index| token(**index, cx).is_some());
        let Some(leader) = leader.and_then(|index| cx.node(*index)) else { return false };

        // A commit in this steady period proves that the running replicas are a quorum.
        let has_quorum = self.last_commit > since + timeout || are_all_replicas_running(leader, &members, cx);
        members.contains(&node) && has_quorum
    }

    fn on_result(
        &mut self,
        node: Index,
        result: &RegisterResult,
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let exemption = match result {
            Err(RegisterError::Unavailable(state)) => Exemption::AwaitsOperator.when(needs_operator(state)),
            // With tiny limits, terms are so short that the term of a delayed write may be forgotten.
            Err(RegisterError::Unknown) => cx.tiny_limits(node),
            _ => None,
        };
        let exemption =
            exemption.or(Exemption::AwaitsOperator.when(self.needs_operator)).or(cx.duplicate_voter());

        match result {
            Err(error @ (RegisterError::Unavailable(_) | RegisterError::Unknown))
                if self.must_succeed(node, cx) && !cx.is_excused(exemption) =>
            {
                return cx.fail(node, format!("register request failed without a fault: {error}"));
            }
            _ if is_committed(result) => self.on_commit(node, cx),
            _ => {}
        }
        Ok(())
    }

    /// Counts at most one success per lease as an evaluation, because the precondition inspects every pair.
    fn on_commit(&mut self, node: Index, cx: &CheckContext<'_>) {
        if cx.at >= self.next_sample {
            self.next_sample = cx.at + cx.config.election.lease;
            if self.must_succeed(node, cx) {
                cx.count_evaluation();
            }
        }
        self.last_commit = cx.at;
    }
}

/// Returns whether all voters are running, and so is every replica that any member's table lists.
fn are_all_replicas_running(leader: &Node, members: &[Index], cx: &CheckContext<'_>) -> bool {
    let is_running = |id: NodeId| members.iter().any(|index| cx.world.id(*index) == id);
    let replicas =
        members.iter().filter_map(|index| cx.node(*index)).flat_map(|node| node.registers().replica_set());

    voters_of(leader).into_iter().chain(replicas).all(is_running)
}

impl Check<CheckContext<'_>> for RegisterProgress {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if let Some((_, Some(_))) = cx.world.elections.change {
            self.interrupted_at = cx.at;
        }

        match *event {
            Happening::Command { command: Command::RecoverRegisters(_), .. } => self.interrupted_at = cx.at,
            Happening::Notice { node, notice: Notice::RegisterState(state) } if token(node, cx).is_some() => {
                if self.needs_operator {
                    self.interrupted_at = cx.at;
                }
                self.needs_operator = needs_operator(state);
            }
            Happening::Command { node, command: Command::RegisterWithin { within, .. } } => {
                // A round may also wait for the disks, and for the earlier writes to its key.
                let delays = cx.world.delays.worst_since(cx.at - request_timeout(node, cx));
                let round = (delays.round_trip + delays.write) * ROUND_TRIPS_MIN;
                self.is_submitting_impatient = *within < round || cx.nodes.loss_ppm() > 0;
            }
            Happening::Answered { node, answer } => {
                if core::mem::take(&mut self.is_submitting_impatient)
                    && let Ok(Answer::Requested(id)) = *answer
                {
                    self.impatient.push((node, id));
                }
            }
            Happening::Crashed { node } => self.impatient.retain(|(requester, _)| *requester != node),
            Happening::Notice { node, notice: Notice::Register { id, result } } => {
                let is_impatient =
                    self.impatient.extract_if(.., |request| *request == (node, *id)).count() > 0;
                if !is_impatient || result.is_ok() {
                    return self.on_result(node, result, cx);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::checks::election::fixture::leader;
    use crate::checks::registers::tests::histories::UNKNOWN;
    use crate::checks::tests::fixture::Fixture;

    #[test]
    fn timeout_without_a_fault_is_detected() {
        let history = || {
            let (node, at) = leader(1, Duration::from_secs(60));
            let mut history = Fixture::with_leases(1, "CR3");
            history.after(at).sets_node(0, node);
            history
        };
        let lost = Notice::RegisterState(RegisterState::NeedsRecovery(Vec::new()));

        history().completes(0, UNKNOWN).assert_violation("failed without a fault");
        history().pauses(0).resumes(0).completes(0, UNKNOWN).assert_passes();
        history().notices(0, &lost).completes(0, UNKNOWN).assert_passes();
    }
}
