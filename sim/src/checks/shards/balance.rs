//! CH4 and CH5: in a steady cluster, all shards have owners and each member owns exactly its quota. A change
//! moves as few shards as possible (rules H3 to H8).

use core::cmp::Reverse;

use bruit_core::shards::{ShardChange, ShardSet, ShardsState, View};
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Command, NodeId, Notice, Placement, Time};

use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::checks::election::token;
use crate::kernel::{Check, Happening, Violation};

/// The number of lease durations after a change until a set is balanced: eight until locks are granted, two
/// until a member takes shards from healthy owners, and two for the moves.
const SETTLE_LEASES: u32 = 12;
/// How many lease durations the shards may take to rebalance once a failing member ends its backoff. These
/// correspond to the last four of `SETTLE_LEASES`.
const REBALANCE_LEASES: u32 = 4;

/// Returns the participants of a shard set. Returns `None` if the cluster has had a fault since `since` or
/// cannot serve the set.
fn participants<'a>(set: &str, since: Time, cx: &'a CheckContext<'_>) -> Option<Vec<(Index, View<'a>)>> {
    let members = cx.steady_since(since)?.members;
    // The cluster must have a leader.
    members.iter().find_map(|index| token(*index, cx))?;

    let views: Vec<_> =
        members.iter().filter_map(|index| Some((*index, cx.node(*index)?.shards(set)?))).collect();
    let is_blocked = |(_, view): &(Index, View<'_>)| {
        matches!(view.state(), ShardsState::OverQuota | ShardsState::TooFewMembers { .. })
    };
    let has_weight = views.iter().any(|(_, view)| view.options().weight > 0);
    (has_weight && !views.iter().any(is_blocked)).then_some(views)
}

/// A participant's weight, and the number of shards that it owns.
#[derive(Clone, Copy, Debug)]
struct Share {
    id: NodeId,
    weight: usize,
    owned: usize,
}

fn shares(views: &[(Index, View<'_>)], cx: &CheckContext<'_>) -> Vec<Share> {
    // A member with a bad link has no weight, unless it is the last one that can own shards (rule B29).
    let has_bad_link = |index: Index| cx.nodes.has_bad_link(index, cx.world.id(index));
    let has_healthy = views.iter().any(|(index, view)| view.options().weight > 0 && !has_bad_link(*index));

    let share = |(index, view): &(Index, View<'_>)| Share {
        id: cx.world.id(*index),
        weight: if has_healthy && has_bad_link(*index) { 0 } else { view.options().weight.into() },
        owned: view.owned().count(),
    };
    views.iter().map(share).collect()
}

/// Returns the number of shards that each member should own (rule H7). Ties are broken by the members'
/// placement order for the set's name.
fn quotas(set: &ShardSet, shares: &[Share]) -> SortedMap<NodeId, usize> {
    let count = usize::from(set.count);
    let total = shares.iter().map(|share| share.weight).sum::<usize>().max(1);
    let exact: SortedMap<_, _> = shares.iter().map(|share| (share.id, count * share.weight)).collect();
    let spare = count - exact.values().map(|exact| exact / total).sum::<usize>();

    let placement = Placement::new(shares.iter().map(|share| (share.id, "", (share.weight > 0).into())));
    let mut rounded_up = placement.owners(&set.name, usize::MAX);
    rounded_up.sort_by_key(|id| Reverse(exact[id] % total));
    rounded_up.truncate(spare);
    exact.iter().map(|(id, exact)| (*id, exact / total + usize::from(rounded_up.contains(id)))).collect()
}

/// Returns the first process that finds no owner for a shard, or the wrong one.
fn wrong_route(views: &[(Index, View<'_>)], cx: &CheckContext<'_>) -> Option<(Index, String)> {
    let owned =
        views.iter().flat_map(|(index, view)| view.owned().map(|(shard, _)| (shard, cx.world.id(*index))));
    let owners: SortedMap<_, _> = owned.collect();

    views.iter().find_map(|(index, view)| {
        let ShardSet { name, count, .. } = view.options();
        if let Some(shard) = (0..*count).find(|shard| !owners.contains_key(shard)) {
            return Some((*index, format!("shard {shard} of {name} has no owner")));
        }

        let shard = (0..*count).find(|shard| view.owner_of(*shard) != Some(owners[shard]))?;
        let route = view.owner_of(shard);
        Some((*index, format!("routes shard {shard} of {name} to {route:?}, but {} owns it", owners[&shard])))
    })
}

/// Returns the first process that does not own exactly its quota.
fn wrong_share(views: &[(Index, View<'_>)], cx: &CheckContext<'_>) -> Option<(Index, String)> {
    let set = views.first()?.1.options();
    let shares = shares(views, cx);
    let quotas = quotas(set, &shares);

    let ((index, _), share) = views.iter().zip(shares).find(|(_, share)| share.owned != quotas[&share.id])?;
    Some((
        *index,
        format!("owns {} shards of {}, but its quota is {}", share.owned, set.name, quotas[&share.id]),
    ))
}

fn has_backoff(views: &[(Index, View<'_>)]) -> bool {
    views.iter().any(|(_, view)| matches!(view.state(), ShardsState::BackingOff { .. }))
}

/// Returns for how many lease durations a failing member may refuse shards (rule H8). The sum is four until a
/// crashed process's locks expire, the exponential backoff, and one until the member next reviews its shards.
fn backoff_leases(failures: u8) -> u32 {
    4 + (1 << failures.clamp(1, 6)) + 1
}

/// Checks that shards end up owned and balanced (CH4). The check runs at the end.
#[derive(Clone, Debug, Default)]
pub(crate) struct Balance {
    sets: SortedSet<String>,
    /// When a member last opened a set or changed its weight.
    changed_at: Time,
    /// The start time and failure count of each backoff, by process and shard set.
    backoffs: SortedMap<(Index, String), (Time, u8)>,
    /// The deadline for the shard moves that follow the end of a backoff.
    rebalanced_by: Time,
}

impl Balance {
    fn overdue_backoff(&self, cx: &CheckContext<'_>) -> Option<(Index, String)> {
        let steady = cx.steady_since(cx.at)?;
        self.backoffs.iter().find_map(|((node, set), (since, failures))| {
            let due = steady.since.max(*since) + cx.config.election.grant() * backoff_leases(*failures);
            (due < cx.at && steady.members.contains(node))
                .then(|| (*node, format!("still backs off in {set} after {failures} failures")))
        })
    }
}

impl Check<CheckContext<'_>> for Balance {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Command { command: Command::OpenShards(set), .. } => {
                self.sets.insert(set.name.clone());
                self.changed_at = cx.at;
            }
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                self.backoffs.retain(|(process, _), _| *process != node);
            }
            Happening::Notice { node, notice: Notice::Shards { set, state } } => {
                let key = (node, set.to_string());
                if let ShardsState::BackingOff { failures } = state {
                    self.backoffs.insert(key, (cx.at, *failures));
                } else if self.backoffs.remove(&key).is_some() {
                    self.rebalanced_by = cx.at + cx.config.election.grant() * REBALANCE_LEASES;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let before = cx.at.since(Time::ZERO).checked_sub(cx.config.election.grant() * SETTLE_LEASES);
        let since = before.map(|before| Time::ZERO + before);
        let Some(since) = since.filter(|since| self.changed_at <= *since && self.rebalanced_by <= cx.at)
        else {
            return Ok(());
        };

        for views in self.sets.iter().filter_map(|set| participants(set, since, cx)) {
            // Routes must be correct even while a member backs off, and the backoff must end in time.
            let backoff = Exemption::ShardBackoff.when(has_backoff(&views));
            let wrong_share = wrong_share(&views, cx).filter(|_| !cx.is_excused(backoff));
            let fault = wrong_route(&views, cx).or(wrong_share).or_else(|| self.overdue_backoff(cx));
            if cx.finds(fault.is_some(), cx.tiny_limits(views[0].0))
                && let Some((node, text)) = fault
            {
                return cx.fail(node, format!("long after the last change, {text}"));
            }
        }
        Ok(())
    }
}

/// Checks that no more shards move than necessary (CH5). The check runs whenever a process gains a shard
/// after a weight has changed in a balanced set.
#[derive(Clone, Debug, Default)]
pub(crate) struct FewMoves(SortedMap<String, Moves>);

#[derive(Clone, Copy, Debug)]
struct Moves {
    since: Time,
    minimum: usize,
    made: usize,
}

/// Returns the minimum number of moves that give each member its quota.
fn minimum(set: &ShardSet, shares: &[Share]) -> usize {
    let quotas = quotas(set, shares);
    usize::from(set.count) - shares.iter().map(|share| share.owned.min(quotas[&share.id])).sum::<usize>()
}

impl Check<CheckContext<'_>> for FewMoves {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Command { node, command: Command::OpenShards(set) } => {
                self.0.remove(&set.name);
                let Some(views) = participants(&set.name, cx.at, cx) else { return Ok(()) };
                if has_backoff(&views) || wrong_route(&views, cx).or(wrong_share(&views, cx)).is_some() {
                    return Ok(());
                }

                let mut shares = shares(&views, cx);
                let id = cx.world.id(node);
                match shares.iter_mut().find(|share| share.id == id) {
                    Some(share) => share.weight = set.weight.into(),
                    None => shares.push(Share { id, weight: set.weight.into(), owned: 0 }),
                }
                let moves = Moves { since: cx.at, minimum: minimum(set, &shares), made: 0 };
                self.0.insert(set.name.clone(), moves);
            }
            // Stop counting moves when a member backs off. The quotas change now, and again afterwards.
            Happening::Notice {
                notice: Notice::Shards { set, state: ShardsState::BackingOff { .. } },
                ..
            } => {
                self.0.remove(&**set);
            }
            Happening::Notice {
                node,
                notice: Notice::Shard { set, change: ShardChange::Gained { .. }, .. },
            } => {
                let Some(moves) = self.0.get_mut(&**set) else { return Ok(()) };
                moves.made += 1;
                let is_excessive = moves.made > moves.minimum && cx.steady_since(moves.since).is_some();
                if cx.finds(is_excessive, cx.tiny_limits(node)) {
                    let text =
                        format!("{} shards of {set} have moved, but {} suffice", moves.made, moves.minimum);
                    return cx.fail(node, text);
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

    use super::super::fixture::{notice, open, participant, participant_from};
    use super::*;

    use crate::checks::tests::fixture::Fixture;

    const LONG_WAIT: Duration = Duration::from_secs(100);

    #[test]
    fn unowned_shard_in_a_steady_cluster_is_detected() {
        let history = |node| {
            let mut history = Fixture::with_leases(1, "CH4");
            history.receives_command(0, &open()).after(LONG_WAIT).sets_node(0, node).ends();
            history
        };
        history(participant(1, LONG_WAIT)).assert_passes();

        let unstarted = participant_from(1, LONG_WAIT - Duration::from_secs(1), LONG_WAIT);
        history(unstarted).assert_violation("shard 0 of s has no owner");
    }

    #[test]
    fn backoff_that_lasts_too_long_is_detected() {
        let history = |failures| {
            let notice = Notice::Shards { set: "s".into(), state: ShardsState::BackingOff { failures } };
            let mut history = Fixture::with_leases(1, "CH4");
            history.receives_command(0, &open()).notices(0, &notice);
            history.after(LONG_WAIT).sets_node(0, participant(1, LONG_WAIT)).ends();
            history
        };
        history(4).assert_passes();
        history(3).assert_violation("still backs off");
    }

    #[test]
    fn minimum_number_of_shard_moves_accounts_for_rounding() {
        let minimum = |count, members: &[(usize, usize)]| {
            let share = |(id, &(weight, owned))| Share { id: NodeId(id), weight, owned };
            minimum(&ShardSet::new("s", count), &(1..).zip(members).map(share).collect::<Vec<_>>())
        };
        assert_eq!(minimum(64, &[(1, 22), (1, 21), (1, 21), (1, 0)]), 16);
        assert_eq!(minimum(4, &[(1, 2), (1, 1), (0, 1)]), 1);
        assert_eq!(minimum(1, &[(1, 1), (1_000, 0)]), 1);
        assert_eq!(minimum(1, &[(1_000, 1), (1, 0)]), 0);
    }

    #[test]
    fn unnecessary_shard_move_is_detected() {
        let mut history = Fixture::with_leases(1, "CH5");
        history
            .after(LONG_WAIT)
            .sets_node(0, participant(1, LONG_WAIT))
            .receives_command(0, &open())
            .assert_passes();
        history
            .notices(0, &notice(ShardChange::Gained { token: 9 }))
            .assert_violation("1 shards of s have moved, but 0 suffice");
    }
}
