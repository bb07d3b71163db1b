//! CH4 and CH5: in a steady cluster all shards are owned in exact shares, and a change moves the minimum (rules H3 to
//! H7).

use std::collections::{BTreeMap, BTreeSet};

use bruit_core::shards::{ShardChange, ShardsState, View};
use bruit_core::{Command, Notice, Time};

use crate::base::Index;
use crate::checks::election::{are_judged, token};
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// The leases after a change until a set is balanced: eight until locks are granted, two until a member takes
/// shards from healthy owners, and two for the moves.
const SETTLE: u32 = 12;

/// The participants of a set, if the cluster has been steady since `since` and can serve the set. With tiny limits
/// the leader has no room for all shards.
fn participants<'a>(set: &str, since: Time, scene: &'a CheckContext<'_>) -> Option<Vec<(Index, View<'a>)>> {
    let members = scene.steady_since(since).filter(|_| are_judged(scene))?.members;
    members.iter().find_map(|index| token(*index, scene))?;
    let is_tiny = |index: &Index| scene.node(*index).is_some_and(|node| node.locks().has_tiny_limits());
    let views: Vec<_> =
        members.iter().filter_map(|index| Some((*index, scene.node(*index)?.shards(set)?))).collect();
    let is_blocked = |(_, view): &(Index, View<'_>)| {
        matches!(view.state(), ShardsState::OverQuota | ShardsState::TooFewMembers { .. })
    };
    let has_weight = views.iter().any(|(_, view)| view.options().weight > 0);
    (has_weight && !members.iter().any(is_tiny) && !views.iter().any(is_blocked)).then_some(views)
}

/// Returns the first process that shows the set not to be balanced, and what is wrong.
fn imbalance(views: &[(Index, View<'_>)], scene: &CheckContext<'_>) -> Option<(Index, String)> {
    let total: usize = views.iter().map(|(_, view)| usize::from(view.options().weight)).sum();
    let owned =
        views.iter().flat_map(|(index, view)| view.owned().map(|(shard, _)| (shard, scene.world.id(*index))));
    let owners: BTreeMap<_, _> = owned.collect();
    views.iter().find_map(|(index, view)| {
        let (name, count, share) = (&view.options().name, view.options().count, view.owned().count());
        let exact = usize::from(count) * usize::from(view.options().weight);
        let text = if let Some(shard) = (0..count).find(|shard| !owners.contains_key(shard)) {
            format!("shard {shard} of {name} has no owner")
        } else if let Some(shard) =
            (0..count).find(|shard| view.owner_of(*shard) != owners.get(shard).copied())
        {
            format!(
                "routes shard {shard} of {name} to {:?}, but {} owns it",
                view.owner_of(shard),
                owners[&shard]
            )
        } else if !(exact / total..=exact.div_ceil(total)).contains(&share) {
            format!("owns {share} shards of {name}, but its share is {exact}/{total}")
        } else {
            return None;
        };
        Some((*index, text))
    })
}

/// CH4: checked at the end.
#[derive(Clone, Debug, Default)]
pub(crate) struct Balance {
    sets: BTreeSet<String>,
    /// When a member last opened a set or changed its weight.
    changed: Time,
}

impl Check<CheckContext<'_>> for Balance {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Command { command: Command::OpenShards(set), .. } = happening {
            self.sets.insert(set.name.clone());
            self.changed = scene.at;
        }
        Ok(())
    }

    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let before = scene.at.since(Time::ZERO).checked_sub(scene.config.election.grant() * SETTLE);
        let Some(since) = before.map(|before| Time::ZERO + before).filter(|since| self.changed <= *since)
        else {
            return Ok(());
        };
        for views in self.sets.iter().filter_map(|set| participants(set, since, scene)) {
            scene.judges();
            if let Some((node, text)) = imbalance(&views, scene) {
                return Err(scene.violation(node, format!("long after the last change, {text}")));
            }
        }
        Ok(())
    }
}

/// CH5: checked whenever a process gains a shard after a weight has changed in a balanced set.
#[derive(Clone, Debug, Default)]
pub(crate) struct FewMoves(BTreeMap<String, Moves>);

#[derive(Clone, Copy, Debug)]
struct Moves {
    since: Time,
    minimum: usize,
    made: usize,
}

/// The fewest moves that give each member its exact share, from each member's weight and number of shards.
fn minimum(members: &[(usize, usize)], count: usize) -> usize {
    let total = members.iter().map(|(weight, _)| weight).sum::<usize>().max(1);
    let floor = |weight: usize| count * weight / total;
    let kept: usize = members.iter().map(|(weight, owned)| floor(*weight).min(*owned)).sum();
    let spare = count - members.iter().map(|(weight, _)| floor(*weight)).sum::<usize>();
    let above = members
        .iter()
        .filter(|(weight, owned)| !(count * weight).is_multiple_of(total) && *owned > floor(*weight));
    count - kept - above.count().min(spare)
}

impl Check<CheckContext<'_>> for FewMoves {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Command { node, command: Command::OpenShards(set) } => {
                self.0.remove(&set.name);
                let views = participants(&set.name, scene.at, scene)
                    .filter(|views| imbalance(views, scene).is_none());
                let Some(views) = views else { return Ok(()) };
                let others = views.iter().filter(|(index, _)| *index != node);
                let others = others.map(|(_, view)| (view.options().weight.into(), view.owned().count()));
                let owned = views
                    .iter()
                    .find(|(index, _)| *index == node)
                    .map_or(0, |(_, view)| view.owned().count());
                let members: Vec<_> = others.chain([(set.weight.into(), owned)]).collect();
                let moves = Moves { since: scene.at, minimum: minimum(&members, set.count.into()), made: 0 };
                self.0.insert(set.name.clone(), moves);
            }
            Happening::Notice {
                node,
                notice: Notice::Shard { set, change: ShardChange::Gained { .. }, .. },
            } => {
                let Some(moves) = self.0.get_mut(&**set) else { return Ok(()) };
                scene.judges();
                moves.made += 1;
                if moves.made > moves.minimum && scene.steady_since(moves.since).is_some() {
                    let text =
                        format!("{} shards of {set} have moved, but {} suffice", moves.made, moves.minimum);
                    return Err(scene.violation(node, text));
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

    use bruit_core::Event;

    use super::super::fixture::{leased, notice, open, participant};
    use super::*;
    use crate::checks::election::fixture::leader;
    use crate::checks::fixture::Fixture;

    const LONG: Duration = Duration::from_secs(100);

    #[test]
    fn a_shard_without_an_owner_long_after_the_last_change_is_found() {
        let history = |node| {
            let mut history = Fixture::configured(1, "CH4", leased());
            history.commanded(0, &open()).after(LONG).becomes(0, node).ends();
            history
        };
        history(participant(1, LONG)).is_silent();
        let (mut unstarted, at) = leader(1, LONG - Duration::from_secs(1));
        unstarted.handle(Event::Command(open()), Time::ZERO + at);
        while let Some(now) = unstarted.next_wake().filter(|now| *now <= Time::ZERO + LONG) {
            unstarted.handle(Event::Tick, now);
        }
        history(unstarted).fires("shard 0 of s has no owner");
    }

    #[test]
    fn a_move_beyond_the_minimum_is_found() {
        assert_eq!(minimum(&[(1, 22), (1, 21), (1, 21), (1, 0)], 64), 16);
        assert_eq!(minimum(&[(1, 2), (1, 1), (0, 1)], 4), 1);
        let mut history = Fixture::configured(1, "CH5", leased());
        history.after(LONG).becomes(0, participant(1, LONG)).commanded(0, &open()).is_silent();
        history
            .notices(0, &notice(ShardChange::Gained { token: 9 }))
            .fires("1 shards of s have moved, but 0 suffice");
    }
}
