//! CE7: a lock is not granted before its former holder has released it, or has had a third of its TTL to stop
//! its work (rule E19). This also applies if the holder's process has crashed, because its work may not have.
//! That time begins at the latest when the next process has proved the crash (rule E28).

use core::time::Duration;

use bruit_core::locks::LockState;
use bruit_core::sorted::SortedMap;
use bruit_core::{Command, Generation, Notice, Time};

use super::generation_of;
use crate::base::{Index, MILLION};
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that a lock holder has time to stop (CE7). The check runs at each grant.
#[derive(Clone, Debug, Default)]
pub(crate) struct TimeToStop {
    holders: SortedMap<(Generation, String), Holder>,
    /// The TTL of the latest request of each process for each lock.
    ttls: SortedMap<(Index, String), Duration>,
}

/// The latest holder of a lock, unless it has released the lock.
#[derive(Clone, Copy, Debug)]
struct Holder {
    node: Index,
    token: u64,
    ttl: Duration,
    has_crashed: bool,
    /// The global time until which the holder's work may continue.
    stops_by: Time,
}

/// Returns the earliest global time by which a holder must have stopped its work. `left` is the remaining
/// validity of its lock.
fn stops_by(left: Duration, ttl: Duration, cx: &CheckContext<'_>) -> Time {
    let settings = &cx.config.election;
    cx.at + (left + ttl / 3) / MILLION * (MILLION - settings.drift_ppm)
}

impl TimeToStop {
    fn held_by(&mut self, node: Index) -> impl Iterator<Item = (&str, &mut Holder)> {
        let all = self.holders.iter_mut().map(|((_, name), holder)| (name.as_str(), holder));
        all.filter(move |(_, holder)| holder.node == node && !holder.has_crashed)
    }

    fn on_grant(
        &mut self,
        node: Index,
        name: &str,
        token: u64,
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        cx.count_evaluation();
        let ttl = cx.granted_ttl(node, self.ttls.get(&(node, name.to_owned())).copied());
        let holder =
            Holder { node, token, ttl, has_crashed: false, stops_by: stops_by(Duration::ZERO, ttl, cx) };

        match self.holders.insert((generation_of(node, cx), name.to_owned()), holder) {
            Some(former) if cx.at < former.stops_by && (former.node != node || former.has_crashed) => {
                if cx.is_excused(cx.snapshot(former.node).or(cx.unknown_grants(node))) {
                    return Ok(());
                }
                let early = former.stops_by.since(cx.at);
                let former = former.node;
                cx.fail(
                    node,
                    format!("lock {name} granted {early:.1?} before {former} has had its time to stop"),
                )
            }
            _ => Ok(()),
        }
    }
}

impl Check<CheckContext<'_>> for TimeToStop {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Notice { node, notice: Notice::Lock { name, state: LockState::Held { token } } } => {
                return self.on_grant(node, name, *token, cx);
            }
            Happening::Notice { node, notice: Notice::Lock { name, state: LockState::Lost { .. } } } => {
                for (_, holder) in self.held_by(node).filter(|(held, _)| held == name) {
                    holder.stops_by = holder.stops_by.min(stops_by(Duration::ZERO, holder.ttl, cx));
                }
            }
            // A new request for the lock also ends the work under the previous grant.
            Happening::Command {
                node,
                command:
                    command @ (Command::Unlock(name)
                    | Command::Lock(name)
                    | Command::LockAsStandby(name)
                    | Command::LockFor { name, .. }),
            } => {
                if let Command::LockFor { ttl, .. } = command {
                    self.ttls.insert((node, name.clone()), *ttl);
                } else {
                    self.ttls.remove(&(node, name.clone()));
                }
                self.holders
                    .retain(|(_, held), holder| held != name || holder.node != node || holder.has_crashed);
            }
            Happening::Crashed { node } => {
                for (_, holder) in self.held_by(node) {
                    holder.has_crashed = true;
                }
            }
            Happening::Command { node, command: Command::PredecessorEnded { .. } } => {
                for holder in
                    self.holders.values_mut().filter(|holder| holder.node == node && holder.has_crashed)
                {
                    holder.stops_by = holder.stops_by.min(stops_by(Duration::ZERO, holder.ttl, cx));
                }
            }
            Happening::Handled { node } => {
                let Some(locks) = cx.node(node).map(bruit_core::Node::locks) else { return Ok(()) };
                let now = cx.nodes.local_now(node);
                for (name, holder) in
                    self.held_by(node).filter(|(name, holder)| locks.token(name, now) == Some(holder.token))
                {
                    holder.stops_by = stops_by(locks.left(name, now).unwrap_or_default(), holder.ttl, cx);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixture::lease_config;
    use super::*;
    use crate::checks::tests::fixture::Fixture;

    #[test]
    fn grant_before_the_former_holder_could_stop_is_detected() {
        let notice = |state| Notice::Lock { name: "x".into(), state };
        let history = |between: fn(&mut Fixture) -> &mut Fixture| {
            let mut history = Fixture::with_leases(2, "CE7");
            history
                .notices(0, &notice(LockState::Held { token: 7 }))
                .notices(0, &notice(LockState::Lost { token: 7 }));
            between(&mut history).notices(1, &notice(LockState::Held { token: 8 }));
            history
        };

        history(|history| history.after_secs(1)).assert_violation("before n1 has had its time to stop");
        history(|history| history.after(lease_config().election.lease)).assert_passes();
        history(|history| history.receives_command(0, &Command::Unlock("x".into()))).assert_passes();
    }
}
