//! CH1 to CH3: a shard has one owner at a time, its tokens increase, and an owner that loses it has time to
//! stop (rules H1 and H2).

use core::time::Duration;

use bruit_core::shards::ShardChange;
use bruit_core::sorted::SortedMap;
use bruit_core::{Command, Generation, Notice, Time};

use crate::base::{Index, MILLION};
use crate::checks::Exemption;
use crate::checks::changes::{LATENESS_MAX, is_late};
use crate::checks::context::CheckContext;
use crate::checks::election::{TokenHistory, generation_of, record_token};
use crate::kernel::{Check, Happening, Violation};

/// Identifies a shard by generation, set and number. Two generations have separate shards until they merge.
type ShardKey = (Generation, String, u16);

/// Returns the process, the shard and the change of a shard notice.
fn change(event: &Happening<'_>, cx: &CheckContext<'_>) -> Option<(Index, ShardKey, ShardChange)> {
    let Happening::Notice { node, notice: Notice::Shard { set, shard, change } } = *event else {
        return None;
    };
    Some((node, (generation_of(node, cx), set.to_string(), *shard), *change))
}

/// Checks that a shard has one owner at a time (CH1). The check runs whenever a process gains a shard. A
/// paused process keeps its shards until they expire on its own clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct OneOwner(SortedMap<ShardKey, (Index, u64)>);

impl Check<CheckContext<'_>> for OneOwner {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        // The next process may get the same token in another generation.
        if let Happening::Crashed { node } = *event {
            self.0.retain(|_, (owner, _)| *owner != node);
        }

        let Some((node, key, ShardChange::Gained { token })) = change(event, cx) else {
            return Ok(());
        };

        let (_, set, shard) = &key;
        let owns = |(index, token): &(Index, u64)| {
            let view = cx.node(*index).and_then(|node_state| node_state.shards(set));
            *index != node
                && view.and_then(|view| view.final_token(*shard, cx.nodes.local_now(*index))) == Some(*token)
        };

        let other = self.0.insert(key.clone(), (node, token)).filter(owns).map(|(other, _)| other);
        let exemption = cx.unknown_grants(node).or(other.and_then(|other| cx.snapshot(other)));
        if cx.finds(other.is_some(), exemption)
            && let Some(other) = other
        {
            return cx.fail(node, format!("two owners: gains shard {shard} of {set}, which {other} owns"));
        }
        Ok(())
    }
}

/// Checks that shard fencing tokens increase (CH2). The check runs whenever a process gains a shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct ShardTokens {
    latest: TokenHistory<ShardKey>,
}

impl Check<CheckContext<'_>> for ShardTokens {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some((node, key, ShardChange::Gained { token })) = change(event, cx) else { return Ok(()) };

        let shard = key.2;
        record_token(&mut self.latest, key, token, cx.unknown_grants(node), cx)
            .map_err(|reason| cx.violation(node, format!("{reason} for shard {shard}")))
    }
}

/// Checks that a shard's owner has time to stop (CH3). The check runs whenever a process gains a shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct TimeToFinish {
    /// The latest owner of each shard, with its token. The key has the generation in which the shard was
    /// gained.
    owners: SortedMap<ShardKey, (Index, u64)>,
    /// The shards that were lost without a release.
    stopping: SortedMap<ShardKey, FormerOwner>,
    /// The last time that each process resumed or had a late tick. Both can delay its notice of a lost shard.
    delayed: SortedMap<Index, Time>,
}

#[derive(Clone, Copy, Debug)]
struct FormerOwner {
    node: Index,
    token: u64,
    /// The time by which the owner must stop working.
    stops_by: Time,
    was_delayed: bool,
}

impl Check<CheckContext<'_>> for TimeToFinish {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Resumed { node } => _ = self.delayed.insert(node, cx.at),
            Happening::Ticked { node }
            | Happening::Delivered { to: node, .. }
            | Happening::Command { node, .. }
                if is_late(node, cx.nodes) =>
            {
                self.delayed.insert(node, cx.at);
            }
            _ => {}
        }

        if let Happening::Command { node, command: Command::ReleaseShard { set, shard, token } } = *event {
            self.stopping.retain(|key, former| {
                (&key.1, key.2, former.node, former.token) != (set, *shard, node, *token)
            });
        }

        match change(event, cx) {
            Some((node, key, ShardChange::Lost { token })) => {
                let settings = &cx.config.election;
                let set = cx.node(node).and_then(|node_state| node_state.shards(&key.1));
                let time = set.map_or(Duration::ZERO, |set| cx.granted_ttl(node, set.options().ttl) / 3);
                let time = (time / MILLION * (MILLION - settings.drift_ppm)).saturating_sub(LATENESS_MAX);

                // An owner that adopts another generation loses the shard of its former generation.
                let gained = self.owners.iter().find(|(other_key, owner)| {
                    **owner == (node, token) && (&other_key.1, other_key.2) == (&key.1, key.2)
                });
                let key = gained.map_or(key, |(other_key, _)| other_key.clone());
                let was_delayed = self.delayed.get(&node) == Some(&cx.at);
                self.stopping.insert(key, FormerOwner { node, token, stops_by: cx.at + time, was_delayed });
            }
            Some((node, key, ShardChange::Gained { token })) => {
                cx.count_evaluation();
                self.owners.retain(|other_key, (owner, _)| {
                    *owner != node || (&other_key.1, other_key.2) != (&key.1, key.2)
                });
                self.owners.insert(key.clone(), (node, token));

                if let Some(FormerOwner { node: former, stops_by, was_delayed, .. }) =
                    self.stopping.remove(&key)
                    && cx.at < stops_by
                    && !cx.is_excused(
                        cx.snapshot(former)
                            .or(cx.unknown_grants(node))
                            .or(Exemption::DelayedOwner.when(was_delayed)),
                    )
                {
                    let early = stops_by.since(cx.at);
                    let text =
                        format!("gains shard {} {early:.1?} before {former} has had its time to stop", key.2);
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
    use super::super::fixture::{notice, participant};
    use super::*;
    use crate::checks::tests::fixture::Fixture;

    const GAINED_AT: Duration = Duration::from_secs(40);

    /// Returns a history in which the first process has gained shard 0, and its token.
    fn owned(check: &'static str) -> (Fixture, u64) {
        let owner = participant(1, GAINED_AT);
        let (_, token) = owner
            .shards("s")
            .and_then(|set| set.owned().next())
            .expect("the only participant owns both shards");
        let mut history = Fixture::with_leases(2, check);
        history.after(GAINED_AT).sets_node(0, owner).sets_node(1, participant(2, GAINED_AT));
        history.notices(0, &notice(ShardChange::Gained { token }));
        (history, token)
    }

    #[test]
    fn conflicting_grants_of_a_shard_are_detected() {
        let gained = |token| notice(ShardChange::Gained { token });
        let (mut history, token) = owned("CH1");
        history.notices(1, &gained(token + 9)).assert_violation("two owners");
        owned("CH1").0.after_secs(16).notices(1, &gained(token + 9)).assert_passes();
        owned("CH2").0.notices(1, &gained(token)).assert_violation("did not increase");
        owned("CH2").0.notices(1, &gained(token + 1)).assert_passes();
    }

    #[test]
    fn grant_of_a_crashed_process_is_not_attributed_to_its_successor() {
        let (mut history, token) = owned("CH1");
        history.crashes(0).sets_node(0, participant(1, GAINED_AT));
        history.notices(1, &notice(ShardChange::Gained { token: token + 9 })).assert_passes();
    }

    #[test]
    fn shard_gained_before_the_former_owner_could_stop_is_detected() {
        for (seconds, is_released, is_early) in [(1, false, true), (1, true, false), (5, false, false)] {
            let (mut history, token) = owned("CH3");
            history.notices(0, &notice(ShardChange::Lost { token })).after_secs(seconds);
            if is_released {
                history.receives_command(0, &Command::ReleaseShard { set: "s".into(), shard: 0, token });
            }
            history.notices(1, &notice(ShardChange::Gained { token: token + 9 }));
            if is_early { history.assert_violation("time to stop") } else { history.assert_passes() }
        }
    }
}
