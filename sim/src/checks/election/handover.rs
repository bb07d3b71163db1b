//! CE9: after the leader of a steady cluster resigns, a lock that nobody has used is granted within a second
//! (rule E24). Every voter has a summary then, so the successor need not wait for the locks of its
//! predecessor.

use core::time::Duration;

use bruit_core::election::Leadership;
use bruit_core::locks::LockState;
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Command, Node, Notice, Time};

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// How many lease durations it takes after a cluster change until all voters know which locks are held. This
/// includes two for the election, and four in which the new leader waits before it grants locks.
const SETTLE_LEASES: u32 = 7;
const GRANT_TIME_MAX: Duration = Duration::from_secs(1);

/// Checks that after a leader resigns, its successor promptly grants locks that were never used (CE9). The
/// check runs after each event of a member that waits for such a lock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Handover {
    /// The time of the latest cluster change before the current event.
    changed_at: Time,
    /// The time at which the leader resigned, and the fencing token of its lease.
    resigned: Option<(Time, u64)>,
    used: SortedSet<String>,
    /// The first request for each unused lock, with the time at which the requester learned of the new
    /// leader.
    waiting: SortedMap<(Index, String), Option<Time>>,
}

impl Handover {
    fn on_resign(&mut self, node: Index, cx: &CheckContext<'_>) {
        let uses_summaries = |index: &Index| {
            let locks = cx.node(*index).map(Node::locks);
            locks.is_some_and(|locks| !locks.has_tiny_limits())
        };
        let is_steady = self.changed_at + cx.config.election.grant() * SETTLE_LEASES <= cx.at
            && cx
                .steady_since(cx.at)
                .is_some_and(|steady| !steady.has_broken_link && steady.members.iter().all(uses_summaries));

        self.resigned = if is_steady { super::token(node, cx).map(|token| (cx.at, token)) } else { None };
        self.waiting.clear();
    }

    fn on_request(&mut self, node: Index, name: &str, cx: &CheckContext<'_>) {
        let Some(locks) = cx.node(node).map(Node::locks) else { return };
        if self.resigned.is_some() && !self.used.iter().any(|used| locks.collide(used, name)) {
            self.waiting.insert((node, name.to_owned()), None);
        }
        self.used.insert(name.to_owned());
    }

    fn on_handled(&mut self, index: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        self.changed_at =
            cx.world.stable_since().map_or(cx.at, |stable_since| stable_since.max(cx.world.changes.latest));
        self.resigned = self.resigned.filter(|(at, _)| self.changed_at <= *at);
        let (Some((_, former)), Some(node)) = (self.resigned, cx.node(index)) else { return Ok(()) };

        for ((_, name), since) in self.waiting.iter_mut().filter(|((waiter, _), _)| *waiter == index) {
            let knows_successor = matches!(
                node.election().elected(),
                Leadership::Leading { token } | Leadership::Following { token, .. } if token != former
            );
            if knows_successor && matches!(node.locks().state(name), Some(LockState::Waiting { .. })) {
                cx.count_evaluation();
                let waited = cx.at.since(*since.get_or_insert(cx.at));
                if waited > GRANT_TIME_MAX {
                    let text = format!("unused lock {name} is not granted {waited:.1?} after a hand-over");
                    return cx.fail(index, text);
                }
            }
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for Handover {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if let Some((node, name)) = super::lock_request(event) {
            self.on_request(node, name, cx);
        }

        match *event {
            Happening::Command { node, command: Command::Resign } => self.on_resign(node, cx),
            Happening::Notice { notice: Notice::Lock { name, state: LockState::Held { .. } }, .. } => {
                self.waiting.retain(|(_, waited_for), _| waited_for != name);
            }
            Happening::Handled { node } => return self.on_handled(node, cx),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::Event;

    use super::super::fixture::{leader, leader_from};
    use super::*;
    use crate::checks::tests::fixture::Fixture;

    #[test]
    fn delayed_grant_of_an_unused_lock_after_handover_is_detected() {
        let (former, at) = leader(1, Duration::from_secs(60));
        // The new leader has just started, so it does not know which locks are held.
        let (mut successor, now) = leader_from(1, 1 << 40, at, at);
        let request = Command::Lock("x".to_owned());
        successor.handle(Event::Command(request.clone()), Time::ZERO + now);

        let mut history = Fixture::with_leases(1, "CE9");
        history
            .after(at)
            .sets_node(0, former)
            .receives_command(0, &Command::Resign)
            .receives_command(0, &request);
        history.after(now - at).sets_node(0, successor.clone()).assert_passes();
        history
            .after(Duration::from_millis(1_100))
            .sets_node(0, successor)
            .assert_violation("unused lock x is not granted");
    }
}
