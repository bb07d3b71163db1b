//! CR8: a leader accepts no fenced write once it has granted the lock to a later holder, if that lock has a
//! fence or is still held (rule I9).
//!
//! Results arrive late, so the check compares versions: the entries that a leader appends in one event follow
//! all grants of its earlier events.

use bruit_core::registers::{Fence, RegisterResponse, RegisterState, RequestId};
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Answer, Command, Notice, Version};

use super::operation::RegisterResult;
use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::checks::election::{generation_of, token};
use crate::kernel::{Check, Happening, Violation};

/// Checks that replaced holders cannot write (CR8). The check runs at the result of each fenced write.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplacedHolders {
    /// The fence of the write whose answer comes next.
    submitted: Option<Fence>,
    pending: SortedMap<(Index, RequestId), PendingWrite>,
    leaders: SortedMap<Index, LeaderState>,
}

/// A leader after its latest event.
#[derive(Clone, Debug)]
struct LeaderState {
    lease: u64,
    /// The version of its table, if it serves.
    version: Option<Version>,
    /// The latest grant of each lock that is held or has a fence.
    grants: SortedMap<u64, Grant>,
}

#[derive(Clone, Copy, Debug)]
struct Grant {
    token: u64,
    has_fence: bool,
}

#[derive(Clone, Debug)]
struct PendingWrite {
    fence: Fence,
    forbidden: Vec<ForbiddenEntries>,
}

/// The entries that a leader has appended while it knew of a later holder.
#[derive(Clone, Copy, Debug)]
struct ForbiddenEntries {
    leader: Index,
    origin: u64,
    after: Version,
    last: Version,
    later_token: u64,
}

impl LeaderState {
    /// Returns the state of a process, if it leads a cluster with registers.
    fn of(index: Index, before: Option<&Self>, cx: &CheckContext<'_>) -> Option<Self> {
        let lease = token(index, cx)?;
        let node = cx.node(index).filter(|node| node.registers().is_in_use())?;
        let fenced: SortedSet<u64> = node.registers().fences().map(|fence| fence.lock).collect();

        // The grant of a free lock counts as long as the lock keeps its fence.
        let mut grants = before.map(|before| before.grants.clone()).unwrap_or_default();
        grants.retain(|lock, grant| grant.has_fence && fenced.contains(lock));

        let held = node.locks().granted().map(|(name, token)| Fence::lock(name, token));
        for Fence { lock, token, .. } in held.chain([Fence::leader(lease)]) {
            grants.insert(lock, Grant { token, has_fence: fenced.contains(&lock) });
        }

        // A stalled round does not end the service, but a takeover may still be downloading earlier entries.
        let served_epoch = before.and_then(|before| before.version).map(|version| version.epoch);
        let state = node.registers().state();
        let serves = |version: &Version| {
            state == Some(RegisterState::Serving)
                || matches!(state, Some(RegisterState::WaitingFor(_))) && served_epoch == Some(version.epoch)
        };
        Some(Self { lease, version: node.registers().version().filter(serves), grants })
    }
}

impl ReplacedHolders {
    fn observe_leader(&mut self, leader: Index, cx: &CheckContext<'_>) {
        let before = self.leaders.remove(&leader).filter(|before| Some(before.lease) == token(leader, cx));
        let Some(now) = LeaderState::of(leader, before.as_ref(), cx) else { return };

        if let Some(before) = before
            && let Some((after, last)) = before.version.zip(now.version)
            && after.epoch == last.epoch
            && after < last
        {
            let origin = generation_of(leader, cx).origin();
            for PendingWrite { fence, forbidden } in self.pending.values_mut() {
                // The event may have released the lock or granted it, so both states must show a later holder.
                let granted = |state: &LeaderState| state.grants.get(&fence.lock).map(|grant| grant.token);
                if let Some(later_token) = granted(&before).min(granted(&now))
                    && later_token > fence.token
                {
                    forbidden.push(ForbiddenEntries { leader, origin, after, last, later_token });
                }
            }
        }
        self.leaders.insert(leader, now);
    }

    fn on_result(
        &mut self,
        node: Index,
        id: RequestId,
        result: &RegisterResult,
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let Some(write) = self.pending.remove(&(node, id)) else { return Ok(()) };
        let Ok(RegisterResponse::Written(version)) = *result else { return Ok(()) };

        let origin = generation_of(node, cx).origin();
        let has_write = |entries: &&ForbiddenEntries| {
            entries.origin == origin && entries.after < version && version <= entries.last
        };
        let Some(entries) = write.forbidden.iter().find(has_write) else {
            cx.count_evaluation();
            return Ok(());
        };

        // A process that resumes from a snapshot reuses its versions and its request numbers.
        if !cx.finds(true, cx.snapshot(entries.leader).or(cx.snapshot(node))) {
            return Ok(());
        }
        let text = format!(
            "a write with token {} was accepted at {version}, after {} had granted its lock with token {}",
            write.fence.token, entries.leader, entries.later_token
        );
        cx.fail(node, text)
    }
}

impl Check<CheckContext<'_>> for ReplacedHolders {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Command { command, .. } => {
                self.submitted = match command {
                    Command::Register(request) | Command::RegisterWithin { request, .. } => {
                        request.fence.filter(|_| request.is_write())
                    }
                    _ => None,
                };
            }
            Happening::Answered { node, answer } => {
                if let (Some(fence), Ok(Answer::Requested(id))) = (self.submitted.take(), answer) {
                    self.pending.insert((node, *id), PendingWrite { fence, forbidden: Vec::new() });
                }
            }
            Happening::Notice { node, notice: Notice::Register { id, result } } => {
                // A sole voter can execute and complete its own request in one event.
                self.observe_leader(node, cx);
                return self.on_result(node, *id, result, cx);
            }
            Happening::Handled { node } => self.observe_leader(node, cx),
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                self.pending.retain(|(requester, _), _| *requester != node);
                self.leaders.remove(&node);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::{Event, Node, Time};

    use super::*;
    use crate::checks::election::fixture::leader;
    use crate::checks::registers::tests::histories::put;
    use crate::checks::tests::fixture::Fixture;

    /// A sole voter whose registers are in use. The results of its fenced writes are scripted.
    struct Story {
        history: Fixture,
        leader: Node,
        now: Time,
    }

    impl Story {
        fn new() -> Self {
            let (leader, at) = leader(1, Duration::from_secs(30));
            let mut story = Self { history: Fixture::with_leases(1, "CR8"), leader, now: Time::ZERO + at };
            story.history.after(at);
            story.executes(Command::Register(put("first")));
            story
        }

        fn executes(&mut self, command: Command) -> &mut Self {
            self.leader.handle(Event::Command(command), self.now);
            self.history.sets_node(0, self.leader.clone());
            self
        }

        fn acquires(&mut self) -> Fence {
            self.executes(Command::Lock("x".into()));
            Fence::lock("x", self.leader.locks().token("x", self.now).expect("the lock is free"))
        }

        fn releases(&mut self) -> &mut Self {
            self.executes(Command::Unlock("x".into()))
        }

        /// Appends an entry, and returns the result that a write would have if it had made that entry.
        fn appends(&mut self) -> RegisterResult {
            self.executes(Command::Register(put("other")));
            Ok(RegisterResponse::Written(self.leader.registers().version().expect("the table exists")))
        }

        fn accepts_write(&mut self, fence: Fence) -> &Fixture {
            self.history.submits(0, put("late").fenced(fence));
            let result = self.appends();
            self.history.completes(0, result)
        }
    }

    #[test]
    fn write_beside_a_later_holder_is_detected() {
        let mut story = Story::new();
        let earlier = story.acquires();
        let later = story.releases().acquires();

        story.accepts_write(later).assert_passes();
        story.accepts_write(earlier).assert_violation("had granted its lock");
    }

    #[test]
    fn write_after_a_later_holder_is_detected_only_if_the_lock_has_a_fence() {
        let mut story = Story::new();
        let earlier = story.acquires();
        story.releases().acquires();
        story.releases().accepts_write(earlier).assert_passes();

        story.executes(Command::Register(put("fenced").fenced(earlier))).acquires();
        story.releases().accepts_write(earlier).assert_violation("had granted its lock");
    }

    #[test]
    fn result_may_arrive_after_the_grant() {
        let mut story = Story::new();
        let earlier = story.acquires();
        story.history.submits(0, put("in time").fenced(earlier));
        let result = story.appends();

        story.releases().acquires();
        assert!(story.appends().is_ok());
        story.history.completes(0, result).assert_passes();
    }
}
