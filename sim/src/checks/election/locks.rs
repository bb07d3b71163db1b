//! CE4 to CE6: a lock has one holder at a time, its fencing tokens increase, and every waiter eventually
//! acquires it (rules E19 to E22).

use std::collections::BTreeMap;

use bruit_core::locks::LockState;
use bruit_core::{Command, ElectionMode, Life, NodeId, Notice, Time};

use super::life;
use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};
use crate::process::Status;

/// Locks are given out by leases. Two processes of one voter can grant two.
pub(in crate::checks) fn are_judged(scene: &CheckContext<'_>) -> bool {
    scene.config.election.mode == ElectionMode::Lease && !scene.world.has_duplicate_voter()
}

/// Returns whether the member of a process has resumed from a snapshot. The copy shares the boot and the
/// locks of its original, so no leader can tell them apart.
pub(in crate::checks) fn is_copy(index: Index, scene: &CheckContext<'_>) -> bool {
    scene.world.is_copied(scene.world.id(index))
}

/// With tiny limits, a leader resigns and rejects requests under load by design.
pub(in crate::checks) fn has_tiny_limits(index: Index, scene: &CheckContext<'_>) -> bool {
    scene.node(index).is_some_and(|node| node.locks().has_tiny_limits())
}

/// Returns the entries of the leader's lock table, if it has no room for another request.
fn full_table(scene: &CheckContext<'_>) -> Option<Vec<(String, NodeId)>> {
    let mut tables = running(scene).filter_map(|index| Some(scene.node(index)?.locks()));
    Some(tables.find(|locks| locks.is_table_full())?.table_entries())
}

fn running<'a>(scene: &'a CheckContext<'_>) -> impl Iterator<Item = Index> + 'a {
    (0..scene.nodes.len()).map(Index::new).filter(|index| scene.nodes.status(*index) == Status::Running)
}

/// The token under which a process holds a name now, by its own clock.
pub(super) fn token(index: Index, name: &str, scene: &CheckContext<'_>) -> Option<u64> {
    scene.node(index)?.locks().token(name, scene.nodes.local_now(index))
}

/// CE4: judged whenever a process that holds a lock has handled something. A paused process has its locks until its clock says otherwise.
#[derive(Clone, Debug, Default)]
pub(crate) struct Holders {
    /// The processes that held each name when they last handled something, with the token and
    /// the generation of that grant.
    by_name: BTreeMap<String, BTreeMap<Index, (u64, Life)>>,
}

impl Check<CheckContext<'_>> for Holders {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if !are_judged(scene) {
            return Ok(());
        }
        let Happening::Handled { node } = *happening else { return Ok(()) };
        let Some(inside) = scene.node(node) else { return Ok(()) };
        for (name, _) in inside.locks().own().filter(|_| !is_copy(node, scene)) {
            let Some(own) = token(node, name, scene) else { continue };
            scene.judges();
            let holders = self.by_name.entry(name.to_owned()).or_default();
            holders.retain(|holder, (held, _)| {
                token(*holder, name, scene) == Some(*held) && !is_copy(*holder, scene)
            });
            let (_, won_in) = *holders.entry(node).or_insert_with(|| (own, life(node, scene)));

            // Two clusters of one name have a leader each until they have met.
            if let Some((other, _)) = holders.iter().find(|(other, (_, of))| **other != node && *of == won_in)
            {
                let text = format!(
                    "two holders: this member holds {name} with token {own}, and {other} holds it too"
                );
                return Err(scene.violation(node, text));
            }
        }
        Ok(())
    }
}

/// CE5: judged when a process is told that it holds a lock.
#[derive(Clone, Debug, Default)]
pub(crate) struct LockTokens {
    highest: BTreeMap<(Life, String), u64>,
}

impl Check<CheckContext<'_>> for LockTokens {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if !are_judged(scene) {
            return Ok(());
        }
        match happening {
            Happening::Notice { node, notice: Notice::Lock { name, state: LockState::Held { token } } }
                if !scene.world.voters.may_have_forgotten(scene.config) && !is_copy(*node, scene) =>
            {
                scene.judges();
                let highest = self.highest.entry((life(*node, scene), name.to_string())).or_default();
                if token <= highest {
                    let text = format!(
                        "fencing token did not increase: holds {name} with token {token}, but an \
                         earlier one was {highest}"
                    );
                    return Err(scene.violation(*node, text));
                }
                *highest = *token;
            }
            _ => {}
        }
        Ok(())
    }
}

/// CE6: judged at the end, and when a lock is lost.
#[derive(Clone, Debug, Default)]
pub(crate) struct LockLiveness {
    /// Since when each process wants each name.
    since: BTreeMap<(Index, String), Time>,
    /// When somebody was told to lead or not to lead, or the roster was changed.
    changed: Time,
    /// When a leader last had a full table, and so rejected new requests.
    full: Time,
}

impl LockLiveness {
    /// Whether a leader has led for so long that all former locks have ended.
    fn is_settled(&self, scene: &CheckContext<'_>) -> bool {
        let calm = scene.world.calm().map(|calm| calm.max(self.changed));
        let leads = || running(scene).any(|index| super::token(index, scene).is_some());
        calm.is_some_and(|calm| calm + scene.bounds.agreement + scene.config.election.grant() * 8 <= scene.at)
            && leads()
    }
}

impl Check<CheckContext<'_>> for LockLiveness {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if !are_judged(scene) {
            return Ok(());
        }
        match happening {
            Happening::Command { node, command: Command::Lock(name) | Command::LockFor { name, .. } } => {
                self.since.insert((*node, name.clone()), scene.at);
            }
            Happening::Handled { node } if scene.node(*node).is_some_and(|it| it.locks().is_table_full()) => {
                self.full = scene.at;
            }
            Happening::Command {
                command: Command::Leave { .. } | Command::LeavePermanently { .. }, ..
            } => self.changed = scene.at,
            Happening::Command {
                command: Command::SetPriority(_) | Command::Resign | Command::Stand | Command::ChangeRoster(_),
                ..
            } => self.changed = scene.at,
            Happening::Notice { node, notice: Notice::Lock { name, state: LockState::Lost { .. } } }
                if self.is_settled(scene) && !is_copy(*node, scene) =>
            {
                scene.judges();
                return Err(scene.violation(*node, format!("lost lock {name} long after the last change")));
            }
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if !are_judged(scene)
            || !self.is_settled(scene)
            || scene.world.sides().is_none_or(|sides| sides.len() != 1)
        {
            return Ok(());
        }

        // A full table excuses only the requests that it rejects, and only if all its entries are in use.
        let entries = full_table(scene).unwrap_or_default();
        let is_wanted = |(name, id): &(String, NodeId)| {
            scene
                .world
                .active(*id)
                .any(|index| scene.node(index).is_some_and(|it| it.locks().ttl(name).is_some()))
        };
        // A rejected request is repeated within a lease.
        let may_reject = self.full + scene.config.election.lease > scene.at && entries.iter().all(is_wanted);

        let wait = scene.config.election.grant() * 8;
        for ((node, name), since) in &self.since {
            let state = scene.node(*node).and_then(|node| node.locks().state(name));
            let Some(LockState::Waiting { .. }) = state else { continue };
            let is_rejected = may_reject && !entries.contains(&(name.clone(), scene.world.id(*node)));
            if *since + wait > scene.at || is_rejected {
                continue;
            }
            scene.judges();
            if !running(scene).any(|other| token(other, name, scene).is_some()) {
                return Err(scene.violation(*node, format!("still waiting for lock {name}, which is free")));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::locks::LockState;
    use bruit_core::{Command, Event, Node, Notice, Time};

    use super::super::fixture::{leader, leased};
    use crate::checks::fixture::{Fixture, node};

    /// A node that leads itself, and holds a lock after this time.
    fn holder(id: u64, seconds: u64) -> (Node, Duration) {
        let (mut node, at) = leader(id, Duration::from_secs(seconds));
        node.handle(Event::Command(Command::Lock("x".to_owned())), Time::ZERO + at);
        assert!(node.locks().token("x", Time::ZERO + at).is_some());
        (node, at)
    }

    #[test]
    fn two_holders_at_one_time_are_found() {
        let ((one, at), (other, _)) = (holder(1, 30), holder(2, 30));
        let mut history = Fixture::configured(2, "CE4", leased());
        history.after(at).becomes(0, one.clone()).is_silent();
        history.after(Duration::from_secs(20)).becomes(1, other.clone()).is_silent();
        let mut history = Fixture::configured(2, "CE4", leased());
        history.after(at).becomes(0, one).is_silent();
        history.becomes(1, other).fires("this member holds x with token");
    }

    #[test]
    fn a_token_that_falls_and_a_lock_that_is_lost_without_reason_are_found() {
        let told = |state| Notice::Lock { name: "x".into(), state };
        let mut history = Fixture::configured(2, "CE5", leased());
        history.notices(0, &told(LockState::Held { token: 7 })).is_silent();
        history.notices(1, &told(LockState::Held { token: 7 })).fires("an earlier one was 7");
        let lost = told(LockState::Lost { token: 7 });
        for (seconds, is_long) in [(30, false), (400, true)] {
            let (node, at) = holder(1, seconds);
            let mut history = Fixture::configured(1, "CE6", leased());
            history.after(at).becomes(0, node).notices(0, &lost);
            if is_long {
                history.fires("long after the last change")
            } else {
                history.is_silent()
            };
        }
    }

    #[test]
    fn two_holders_are_found_despite_a_duplicate_unless_it_is_a_voter() {
        let overlap = |duplicate| {
            let (one, at) = holder(1, 30);
            let mut history = Fixture::configured(3, "CE4", leased());
            history.cloned(duplicate).after(at).becomes(0, one).becomes(1, holder(2, 30).0);
            history
        };
        overlap(2).fires("two holders");
        overlap(0).is_silent();
    }

    #[test]
    fn a_token_that_falls_after_a_non_voter_has_lost_its_disk_is_found() {
        let held = |token| Notice::Lock { name: "x".into(), state: LockState::Held { token } };
        let mut history = Fixture::configured(2, "CE5", leased());
        history.notices(0, &held(7)).crashes(1).restarts(1, node(2, 2, leased()));
        history.notices(0, &held(6)).fires("an earlier one was 7");
    }
}
