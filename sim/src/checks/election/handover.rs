//! CE9: after the leader of a steady cluster resigns, a lock that nobody has used is granted within a second
//! (rule E24). Every voter has a summary then, so the successor need not wait for the locks of its predecessor.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bruit_core::election::Leadership;
use bruit_core::locks::LockState;
use bruit_core::{Command, Node, Notice, Time};

use super::locks::are_judged;
use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// The leases after a change until all voters have a summary: two to elect a leader, and the four that it waits.
const SETTLE: u32 = 7;
const WITHIN: Duration = Duration::from_secs(1);

/// CE9: checked at each event of a member that waits for such a lock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Handover {
    /// The latest change in the cluster, as of the previous event.
    changed: Time,
    /// When the leader has resigned, and the token of its lease.
    resigned: Option<(Time, u64)>,
    used: BTreeSet<String>,
    /// The first requests of unused names, and since when their members have known the successor.
    waiting: BTreeMap<(Index, String), Option<Time>>,
}

impl Handover {
    fn on_resign(&mut self, node: Index, scene: &CheckContext<'_>) {
        let is_current = |index: &Index| {
            let locks = scene.node(*index).map(Node::locks);
            locks.is_some_and(|locks| !locks.has_tiny_limits() && !locks.imitates_earlier_release())
        };
        let is_steady = self.changed + scene.config.election.grant() * SETTLE <= scene.at
            && scene
                .steady_since(scene.at)
                .is_some_and(|it| !it.has_broken_link && it.members.iter().all(is_current));
        self.resigned = super::token(node, scene).filter(|_| is_steady).map(|token| (scene.at, token));
        self.waiting.clear();
    }

    fn on_request(&mut self, node: Index, name: &str, scene: &CheckContext<'_>) {
        let Some(locks) = scene.node(node).map(Node::locks) else { return };
        if self.resigned.is_some() && !self.used.iter().any(|used| locks.collide(used, name)) {
            self.waiting.insert((node, name.to_owned()), None);
        }
        self.used.insert(name.to_owned());
    }

    fn on_handled(&mut self, index: Index, scene: &CheckContext<'_>) -> Result<(), Violation> {
        self.changed = scene.world.calm().map_or(scene.at, |calm| calm.max(scene.world.changes.latest));
        self.resigned = self.resigned.filter(|(at, _)| self.changed <= *at);
        let (Some((_, former)), Some(node)) = (self.resigned, scene.node(index)) else { return Ok(()) };
        for ((_, name), since) in self.waiting.iter_mut().filter(|((of, _), _)| *of == index) {
            let knows_successor = matches!(
                node.election().leadership(),
                Leadership::Leading { token } | Leadership::Following { token, .. } if token != former
            );
            if knows_successor && matches!(node.locks().state(name), Some(LockState::Waiting { .. })) {
                scene.judges();
                let waited = scene.at.since(*since.get_or_insert(scene.at));
                if waited > WITHIN {
                    let text = format!("unused lock {name} is not granted {waited:.1?} after a hand-over");
                    return Err(scene.violation(index, text));
                }
            }
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for Handover {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if !are_judged(scene) {
            return Ok(());
        }
        match *happening {
            Happening::Command { node, command: Command::Resign } => self.on_resign(node, scene),
            Happening::Command { node, command: Command::Lock(name) | Command::LockFor { name, .. } } => {
                self.on_request(node, name, scene);
            }
            Happening::Notice { notice: Notice::Lock { name, state: LockState::Held { .. } }, .. } => {
                self.waiting.retain(|(_, waited_for), _| waited_for != name);
            }
            Happening::Handled { node } => return self.on_handled(node, scene),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::Event;

    use super::super::fixture::{leader, leader_from, leased};
    use super::*;
    use crate::checks::fixture::Fixture;

    #[test]
    fn a_successor_that_waits_for_an_unused_lock_is_found() {
        let (former, at) = leader(1, Duration::from_secs(60));
        // This successor has just started, so it has no summary.
        let (mut successor, now) = leader_from(1, 1 << 40, at, at);
        let request = Command::Lock("x".to_owned());
        successor.handle(Event::Command(request.clone()), Time::ZERO + now);
        let mut history = Fixture::configured(1, "CE9", leased());
        history.after(at).becomes(0, former).commanded(0, &Command::Resign).commanded(0, &request);
        history.after(now - at).becomes(0, successor.clone()).is_silent();
        history
            .after(Duration::from_millis(1_100))
            .becomes(0, successor)
            .fires("unused lock x is not granted");
    }
}
