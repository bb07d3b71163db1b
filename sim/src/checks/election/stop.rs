//! CE7: a lock is not granted before its former holder has released it, or has had a third of its TTL to stop its
//! work (rule E19). This also applies if the holder's process has crashed, because its work may not have.

use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::locks::LockState;
use bruit_core::{Command, Life, Notice, Time};

use super::life;
use super::locks::{are_judged, is_copy};
use crate::base::{Index, MILLION};
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// CE7: checked at each grant.
#[derive(Clone, Debug, Default)]
pub(crate) struct TimeToStop {
    holders: BTreeMap<(Life, String), Holder>,
    /// The TTL of the latest request of each process for each lock.
    ttls: BTreeMap<(Index, String), Duration>,
}

/// The latest holder of a lock, unless it has released the lock.
#[derive(Clone, Copy, Debug)]
struct Holder {
    node: Index,
    token: u64,
    ttl: Duration,
    has_crashed: bool,
    /// The true time until which its work may continue.
    stops_by: Time,
}

/// Returns the true time at which a holder's time to stop ends at the earliest, if its lock lasts for `left`.
fn stops_by(left: Duration, ttl: Duration, scene: &CheckContext<'_>) -> Time {
    let settings = &scene.config.election;
    scene.at + (left + ttl / 3) / MILLION * (MILLION - settings.drift_ppm)
}

impl TimeToStop {
    fn of(&mut self, node: Index) -> impl Iterator<Item = (&str, &mut Holder)> {
        let all = self.holders.iter_mut().map(|((_, name), holder)| (name.as_str(), holder));
        all.filter(move |(_, holder)| holder.node == node && !holder.has_crashed)
    }

    fn on_grant(
        &mut self,
        node: Index,
        name: &str,
        token: u64,
        scene: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        scene.judges();
        let ttl =
            self.ttls.get(&(node, name.to_owned())).copied().unwrap_or(scene.config.election.lock_ttl());
        let holder =
            Holder { node, token, ttl, has_crashed: false, stops_by: stops_by(Duration::ZERO, ttl, scene) };
        match self.holders.insert((life(node, scene), name.to_owned()), holder) {
            Some(former) if is_copy(former.node, scene) || is_copy(node, scene) => Ok(()),
            Some(former) if scene.at < former.stops_by && (former.node != node || former.has_crashed) => {
                let (early, former) = (former.stops_by.since(scene.at), former.node);
                Err(scene.violation(
                    node,
                    format!("lock {name} granted {early:.1?} before {former} has had its time to stop"),
                ))
            }
            _ => Ok(()),
        }
    }
}

impl Check<CheckContext<'_>> for TimeToStop {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if !are_judged(scene) {
            return Ok(());
        }
        match *happening {
            Happening::Notice { node, notice: Notice::Lock { name, state: LockState::Held { token } } } => {
                return self.on_grant(node, name, *token, scene);
            }
            Happening::Notice { node, notice: Notice::Lock { name, state: LockState::Lost { .. } } } => {
                for (_, holder) in self.of(node).filter(|(held, _)| held == name) {
                    holder.stops_by = holder.stops_by.min(stops_by(Duration::ZERO, holder.ttl, scene));
                }
            }
            // A new request also ends the former work.
            Happening::Command {
                node,
                command:
                    command @ (Command::Unlock(name) | Command::Lock(name) | Command::LockFor { name, .. }),
            } => {
                if let Command::LockFor { ttl, .. } = command {
                    self.ttls.insert((node, name.clone()), *ttl);
                } else {
                    self.ttls.remove(&(node, name.clone()));
                }
                self.holders
                    .retain(|(_, held), holder| held != name || holder.node != node || holder.has_crashed);
            }
            Happening::Crashed { node } => self.of(node).for_each(|(_, holder)| holder.has_crashed = true),
            Happening::Handled { node } => {
                let Some(locks) = scene.node(node).map(bruit_core::Node::locks) else { return Ok(()) };
                let now = scene.nodes.local_now(node);
                for (name, holder) in
                    self.of(node).filter(|(name, it)| locks.token(name, now) == Some(it.token))
                {
                    holder.stops_by = stops_by(locks.left(name, now).unwrap_or_default(), holder.ttl, scene);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixture::leased;
    use super::*;
    use crate::checks::fixture::Fixture;

    #[test]
    fn a_grant_within_the_time_to_stop_is_found() {
        let notice = |state| Notice::Lock { name: "x".into(), state };
        let history = |between: fn(&mut Fixture) -> &mut Fixture| {
            let mut history = Fixture::configured(2, "CE7", leased());
            history
                .notices(0, &notice(LockState::Held { token: 7 }))
                .notices(0, &notice(LockState::Lost { token: 7 }));
            between(&mut history).notices(1, &notice(LockState::Held { token: 8 }));
            history
        };
        history(|history| history.after(Duration::from_secs(1))).fires("before n1 has had its time to stop");
        history(|history| history.after(leased().election.lease)).is_silent();
        history(|history| history.commanded(0, &Command::Unlock("x".into()))).is_silent();
    }
}
