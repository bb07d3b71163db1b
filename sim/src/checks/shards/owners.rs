//! CH1 to CH3: a shard has one owner at a time, its tokens increase, and an owner that loses it has time to stop
//! (rules H1 and H2).

use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::shards::ShardChange;
use bruit_core::{Command, Life, Notice, Time};

use crate::base::{Index, MILLION};
use crate::checks::changes::is_late;
use crate::checks::election::{are_judged, is_copy, life};
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// A shard of a set. Two clusters with the same name have their own shards until they meet.
type Key = (Life, String, u16);

/// Returns the process, the shard and the change that a happening reports, if locks guarantee anything in this run.
fn change(happening: &Happening<'_>, scene: &CheckContext<'_>) -> Option<(Index, Key, ShardChange)> {
    let Happening::Notice { node, notice: Notice::Shard { set, shard, change } } = *happening else {
        return None;
    };
    (are_judged(scene) && !is_copy(node, scene))
        .then(|| (node, (life(node, scene), set.to_string(), *shard), *change))
}

/// CH1: checked whenever a process gains a shard. A paused process owns its shards until its clock says otherwise.
#[derive(Clone, Debug, Default)]
pub(crate) struct OneOwner(BTreeMap<Key, (Index, u64)>);

impl Check<CheckContext<'_>> for OneOwner {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let Some((node, key, ShardChange::Gained { token })) = change(happening, scene) else {
            return Ok(());
        };
        scene.judges();
        let (_, set, shard) = &key;
        let owns = |(index, token): &(Index, u64)| {
            let view = scene.node(*index).and_then(|inside| inside.shards(set));
            *index != node
                && !is_copy(*index, scene)
                && view.and_then(|view| view.final_token(*shard, scene.nodes.local_now(*index)))
                    == Some(*token)
        };
        match self.0.insert(key.clone(), (node, token)).filter(owns) {
            Some((other, _)) => Err(scene
                .violation(node, format!("two owners: gains shard {shard} of {set}, which {other} owns"))),
            None => Ok(()),
        }
    }
}

/// CH2: checked whenever a process gains a shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct ShardTokens {
    highest: BTreeMap<Key, u64>,
}

impl Check<CheckContext<'_>> for ShardTokens {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let gained =
            change(happening, scene).filter(|_| !scene.world.voters.may_have_forgotten(scene.config));
        let Some((node, key, ShardChange::Gained { token })) = gained else { return Ok(()) };
        scene.judges();
        let shard = key.2;
        self.highest.insert(key, token).filter(|highest| token <= *highest).map_or(Ok(()), |highest| {
            let text =
                format!("fencing token did not increase: gains shard {shard} with {token}, after {highest}");
            Err(scene.violation(node, text))
        })
    }
}

/// CH3: checked whenever a process gains a shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct TimeToFinish {
    /// The latest owner of each shard, with its token. The key has the generation in which the shard was gained.
    owners: BTreeMap<Key, (Index, u64)>,
    /// The lost shards that were not released: their owner, its token, and until when it may be working.
    stopping: BTreeMap<Key, (Index, u64, Time)>,
    /// When each process last resumed or was ticked late. It may then report a loss late.
    delayed: BTreeMap<Index, Time>,
}

/// A tick may be this late without counting as late.
const LATENESS: Duration = Duration::from_millis(50);

impl Check<CheckContext<'_>> for TimeToFinish {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Resumed { node } => _ = self.delayed.insert(node, scene.at),
            Happening::Ticked { node }
            | Happening::Delivered { to: node, .. }
            | Happening::Command { node, .. }
                if is_late(node, scene.nodes) =>
            {
                self.delayed.insert(node, scene.at);
            }
            _ => {}
        }
        if let Happening::Command { node, command: Command::ReleaseShard { set, shard, token } } = *happening
        {
            self.stopping.retain(|key, (owner, held, _)| {
                (&key.1, key.2, *owner, *held) != (set, *shard, node, *token)
            });
        }
        match change(happening, scene) {
            Some((node, key, ShardChange::Lost { token })) if self.delayed.get(&node) != Some(&scene.at) => {
                let settings = &scene.config.election;
                let set = scene.node(node).and_then(|inside| inside.shards(&key.1));
                let time =
                    set.map_or(Duration::ZERO, |set| set.options().ttl.unwrap_or(settings.lock_ttl()) / 3);
                let time = (time / MILLION * (MILLION - settings.drift_ppm)).saturating_sub(LATENESS);
                // An owner that adopts another generation loses the shard of its former generation.
                let gained = self
                    .owners
                    .iter()
                    .find(|(of, owner)| **owner == (node, token) && (&of.1, of.2) == (&key.1, key.2));
                let key = gained.map_or(key, |(of, _)| of.clone());
                self.stopping.insert(key, (node, token, scene.at + time));
            }
            Some((node, key, ShardChange::Gained { token })) => {
                scene.judges();
                self.owners.retain(|of, (owner, _)| *owner != node || (&of.1, of.2) != (&key.1, key.2));
                self.owners.insert(key.clone(), (node, token));
                if let Some((former, _, until)) = self
                    .stopping
                    .remove(&key)
                    .filter(|(former, _, until)| scene.at < *until && !is_copy(*former, scene))
                {
                    let (shard, early) = (key.2, until.since(scene.at));
                    let text =
                        format!("gains shard {shard} {early:.1?} before {former} has had its time to stop");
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
    use super::super::fixture::{leased, notice, participant};
    use super::*;
    use crate::checks::fixture::Fixture;

    const AT: Duration = Duration::from_secs(40);

    /// A history in which the first process has gained shard 0, and its token.
    fn owned(check: &'static str) -> (Fixture, u64) {
        let owner = participant(1, AT);
        let (_, token) = owner.shards("s").and_then(|set| set.owned().next()).expect("it owns both shards");
        let mut history = Fixture::configured(2, check, leased());
        history.after(AT).becomes(0, owner).becomes(1, participant(2, AT));
        history.notices(0, &notice(ShardChange::Gained { token }));
        (history, token)
    }

    #[test]
    fn a_second_owner_and_a_falling_token_are_found() {
        let gained = |token| notice(ShardChange::Gained { token });
        let (mut history, token) = owned("CH1");
        history.notices(1, &gained(token + 9)).fires("two owners");
        owned("CH1").0.after(Duration::from_secs(16)).notices(1, &gained(token + 9)).is_silent();
        owned("CH2").0.notices(1, &gained(token)).fires("did not increase");
        owned("CH2").0.notices(1, &gained(token + 1)).is_silent();
    }

    #[test]
    fn a_shard_that_is_gained_while_its_former_owner_stops_is_found() {
        for (seconds, is_released, is_early) in [(1, false, true), (1, true, false), (5, false, false)] {
            let (mut history, token) = owned("CH3");
            history.notices(0, &notice(ShardChange::Lost { token })).after(Duration::from_secs(seconds));
            if is_released {
                history.commanded(0, &Command::ReleaseShard { set: "s".into(), shard: 0, token });
            }
            history.notices(1, &notice(ShardChange::Gained { token: token + 9 }));
            if is_early { history.fires("time to stop") } else { history.is_silent() }
        }
    }
}
