//! CE8: without a fault, the cluster has a leader that keeps its lease, holders keep their locks, and a free
//! lock is granted within two leases. Load and bridged links excuse nothing (rules B24 and E19 to E23).

use std::collections::BTreeMap;

use bruit_core::election::Leadership;
use bruit_core::locks::LockState;
use bruit_core::{Command, Notice, Time};

use super::leaders::Leaders;
use super::locks::{are_judged, has_tiny_limits, token};
use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::checks::steady::Steady;
use crate::kernel::{Check, Happening, Violation};

/// The leases that the cluster has after a fault: two to elect a leader, four in which that leader grants no
/// unclaimed lock, and two for retries.
const SETTLE: u32 = 8;

/// CE8: checked once per lease, and when a lock or a lease is lost.
#[derive(Clone, Debug, Default)]
pub(crate) struct LockProgress {
    next_poll: Time,
    leader: Option<Index>,
    elected: Time,
    /// When each process last requested each lock.
    requested: BTreeMap<(String, Index), Time>,
    /// When each lock was last known to be in use.
    used: BTreeMap<String, Time>,
}

/// Returns the steady period if it is long enough.
fn steady(scene: &CheckContext<'_>) -> Option<Steady> {
    let before = scene.at.since(Time::ZERO).checked_sub(scene.config.election.grant() * SETTLE)?;
    scene.steady_since(Time::ZERO + before)
}

impl LockProgress {
    /// With tiny limits, a request must be served only while it is in the table of an established leader. The
    /// wait of every other request starts again.
    fn excuse_rejected_requests(&mut self, scene: &CheckContext<'_>) {
        let established =
            self.leader.filter(|_| self.elected + scene.config.election.grant() * SETTLE <= scene.at);
        let leader = established.and_then(|leader| scene.node(leader));
        let entries = leader.map(|leader| leader.locks().table_entries()).unwrap_or_default();

        for ((name, node), requested) in &mut self.requested {
            if !entries.iter().any(|(queued, id)| queued == name && *id == scene.world.id(*node)) {
                *requested = scene.at;
            }
        }
    }

    fn poll(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let lease = scene.config.election.lease;
        self.next_poll = scene.at + lease / 2;
        for (name, used) in &mut self.used {
            if scene.world.indices().any(|index| token(index, name, scene).is_some()) {
                *used = scene.at;
            }
        }

        let is_tiny = scene.world.indices().any(|index| has_tiny_limits(index, scene));
        if is_tiny {
            self.excuse_rejected_requests(scene);
        }

        let Some(Steady { members, .. }) = steady(scene) else { return Ok(()) };
        if !is_tiny && !members.iter().any(|index| super::token(*index, scene).is_some()) {
            let text = "no leader without a fault, although this voter has a quorum";
            return Leaders::any_candidate(&members, scene)
                .map_or(Ok(()), |node| Err(scene.violation(node, text)));
        }
        scene.judges();
        for ((name, node), requested) in self.requested.iter().filter(|((_, node), _)| members.contains(node))
        {
            let state = scene.node(*node).and_then(|node| node.locks().state(name));
            let waited = scene.at.since(self.used.get(name).copied().unwrap_or_default().max(*requested));
            if matches!(state, Some(LockState::Waiting { .. })) && waited > lease * 2 {
                return Err(scene.violation(
                    *node,
                    format!("lock {name} is free but not granted after {waited:.1?} without a fault"),
                ));
            }
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for LockProgress {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if !are_judged(scene) {
            return Ok(());
        }
        let unless_disturbed = |node: Index, text: String| {
            let is_steady = steady(scene).is_some_and(|steady| steady.members.contains(&node));
            if is_steady && !has_tiny_limits(node, scene) { Err(scene.violation(node, text)) } else { Ok(()) }
        };
        match *happening {
            Happening::Command { node, command: Command::Lock(name) | Command::LockFor { name, .. } } => {
                self.requested.insert((name.clone(), node), scene.at);
            }
            Happening::Notice { notice: Notice::Lock { name, state: LockState::Held { .. } }, .. } => {
                self.used.insert(name.to_string(), scene.at);
            }
            Happening::Notice { node, notice: Notice::Lock { name, state: LockState::Lost { .. } } } => {
                return unless_disturbed(node, format!("lock {name} lost without a fault"));
            }
            Happening::Notice { node, notice: Notice::Leadership(Leadership::Leading { .. }) } => {
                self.leader = Some(node);
                self.elected = scene.at;
            }
            Happening::Notice { node, notice: Notice::Leadership(_) } if self.leader == Some(node) => {
                self.leader = None;
                return unless_disturbed(node, "lease lost without a fault".to_owned());
            }
            Happening::Crashed { node } => self.leader = self.leader.filter(|leader| *leader != node),
            Happening::Handled { .. } if scene.at >= self.next_poll => return self.poll(scene),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::super::fixture::{leader, leased};
    use super::*;
    use crate::checks::fixture::Fixture;

    #[test]
    fn a_lock_and_a_lease_that_are_lost_without_a_fault_are_found() {
        let history = |seconds, notice: Notice<'_>| {
            let (node, at) = leader(1, Duration::from_secs(seconds));
            let mut history = Fixture::configured(1, "CE8", leased());
            history
                .after(at)
                .becomes(0, node)
                .notices(0, &Notice::Leadership(Leadership::Leading { token: 1 }));
            history.notices(0, &notice);
            history
        };
        let lost = || Notice::Lock { name: "x".into(), state: LockState::Lost { token: 7 } };
        history(20, lost()).is_silent();
        history(60, lost()).fires("lock x lost without a fault");
        history(60, Notice::Leadership(Leadership::Vacant)).fires("lease lost without a fault");
    }
}
