//! The permanent loss of one initial member in an application test.

use core::time::Duration;

use super::{Act, Plan};
use crate::base::{Index, Purpose, Random};
use crate::kernel::{Cluster, Op};
use crate::process::Process;

/// The share of the seeds that lose a member, in parts per million. The others test the return of all members.
const LOSS_PROBABILITY_PPM: u32 = 400_000;
/// The loss happens in this last part of the faults, so that the member has had time to take on work.
const LOSS_WINDOW: Duration = Duration::from_secs(12);

/// Returns the member that a plan loses, if any. The members of an aged plan's churn do not count.
pub(crate) fn of(plan: &Plan) -> Option<Index> {
    let departures = plan
        .acts
        .iter()
        .filter_map(|act| if let Op::Depart { node, .. } = act.op { Some(node) } else { None });
    departures.min().filter(|node| node.0 < plan.nodes)
}

/// Returns the members without which a cluster of this size keeps a majority of its voters.
pub(crate) fn dispensable(members: u32, voters: &[Index], seats: usize) -> Vec<Index> {
    let survives_loss_of_voter = voters.len().saturating_sub(1) > seats / 2;
    let may_fail = |node: &Index| members > 1 && (survives_loss_of_voter || !voters.contains(node));
    (0..members).map(Index).filter(may_fail).collect()
}

/// Returns the [dispensable] members of a cluster that has formed.
pub(crate) fn dispensable_in<P: Process>(cluster: &Cluster<P>, members: u32) -> Vec<Index> {
    let votes = |index: &Index| cluster.nodes().any(|(_, node)| node.quorum().votes(cluster.id(*index)));
    let voters: Vec<Index> = cluster.indices().filter(votes).collect();

    // A named voter that never starts still counts towards the majority.
    let rosters = cluster.nodes().filter_map(|(_, node)| node.quorum().roster());
    let seats = rosters.map(|roster| roster.nodes.values().filter(|seat| seat.voter).count()).max();
    dispensable(members, &voters, seats.unwrap_or(0))
}

/// Returns the operation that ends a member.
pub(crate) const fn act(node: Index, at: Duration) -> Act {
    Act { at, op: Op::Depart { node, within: Duration::ZERO } }
}

/// Makes some seeds lose one of the `candidates`. A separate random stream keeps the rest of the plan unchanged.
pub(crate) fn add(plan: &mut Plan, candidates: impl FnOnce(&Plan) -> Vec<Index>) {
    let mut random = Random::of(plan.seed, Purpose::Requests, 2);
    if !random.chance(LOSS_PROBABILITY_PPM) {
        return;
    }
    let candidates = candidates(plan);
    if candidates.is_empty() {
        return;
    }

    let node = candidates[random.position(candidates.len())];
    let before_healing =
        LOSS_WINDOW / 1_000 * u32::try_from(random.between(1, 1_000)).expect("the value is small");
    plan.acts.push(act(node, plan.safety.saturating_sub(before_healing)));
    plan.acts.sort_by_key(|act| act.at);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_is_dispensable_only_if_a_majority_remains() {
        let count = |members, voters: u32, seats| {
            dispensable(members, &Vec::from_iter((0..voters).map(Index)), seats).len()
        };
        assert_eq!([count(1, 0, 0), count(2, 0, 0), count(3, 3, 3)], [0, 2, 3]);
        assert_eq!([count(3, 1, 1), count(3, 2, 2), count(4, 3, 5)], [2, 1, 1]);
    }
}
