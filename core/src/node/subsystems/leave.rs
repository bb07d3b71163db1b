//! The stages of a graceful leave (rule B28).
//!
//! ```text
//! LeavePermanently ─► RemovingVote ─┐
//!                           Leave ──┴─► DrainingShards ─► ReleasingLocks ─► HandingOverData
//!                                       ─► AwaitingUnlocks ─► FinishingRequests ─► ReleasingLease
//!                                       ─► announcement
//! ```
//!
//! The announcement comes last, because members ignore a member that has left. A stage without work is
//! skipped.

use core::time::Duration;

use serde::Serialize;

use super::{Subsystems, Work};
use crate::api::boot::Phase;
use crate::api::command::Answer;
use crate::api::error::Rejected;
use crate::base::time::Time;
use crate::transport::context::Ctx;

/// The time limit of the ordinary leave that follows the vote removal in a permanent leave.
const FINAL_LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait for requests. They may have no quorum or no owner, and must not hold up the leave.
const REQUESTS_WAIT_MAX: Duration = Duration::from_secs(1);
/// The longest wait for the unlocks of other members. Those that keep running keep their locks.
const UNLOCKS_WAIT_MAX: Duration = Duration::from_millis(500);
/// Draining and unlocking leave a quarter of the time, so that a stuck task cannot starve the later stages.
const RELEASE_RESERVE_DIVISOR: u32 = 4;
/// The handover of the data leaves only a fifth of the time, because the later stages send little data.
const HAND_OVER_RESERVE_DIVISOR: u32 = 5;
/// A shard waits half of the time for a successor, so that its last writes still fit into the stage.
const SUCCESSOR_WAIT_DIVISOR: u32 = 2;
/// Each of the last three stages takes at most half of the time, so that some remains for the announcement.
const FINAL_WAIT_DIVISOR: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum Stage {
    RemovingVote,
    DrainingShards,
    ReleasingLocks,
    HandingOverData,
    /// A voter keeps voting and serving the registers, so that members that stop at the same time can finish their
    /// work and release their locks (rule E25).
    AwaitingUnlocks,
    FinishingRequests,
    /// The leader has stepped down, but has not told the voters yet (rule E35).
    ReleasingLease,
}

/// What the coordination layer does when the node leaves or stops (rule B28).
#[derive(Clone, Copy, Debug)]
pub(super) enum LeaveStep {
    /// Runs the timers of the requests and the registers, which may complete the current stage.
    Poll,
    DrainShards,
    ReleaseLocks,
    FinishRequests,
    ReleaseLease,
    /// Sends the release of the lease, and saves the votes.
    Finish,
    /// Fails the requests that have not been sent, because the node stops without a leave.
    RejectUnsent,
}

/// A leave that is not announced yet.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Leave {
    stage: Stage,
    /// Never later than `deadline`, which is the end of the whole leave.
    stage_deadline: Time,
    deadline: Time,
}

impl Leave {
    /// Starts a stage, which may use a share of the remaining time.
    fn new(stage: Stage, within: Duration, now: Time) -> Self {
        let reserved = match stage {
            Stage::RemovingVote => FINAL_LEAVE_TIMEOUT,
            Stage::DrainingShards | Stage::ReleasingLocks => within / RELEASE_RESERVE_DIVISOR,
            Stage::HandingOverData => within / HAND_OVER_RESERVE_DIVISOR,
            Stage::FinishingRequests => within - REQUESTS_WAIT_MAX.min(within / FINAL_WAIT_DIVISOR),
            Stage::AwaitingUnlocks => within - UNLOCKS_WAIT_MAX.min(within / FINAL_WAIT_DIVISOR),
            Stage::ReleasingLease => within / FINAL_WAIT_DIVISOR,
        };
        Self { stage, stage_deadline: now + within.saturating_sub(reserved), deadline: now + within }
    }

    pub(super) fn next_wake(self) -> Option<Time> {
        Some(self.stage_deadline).filter(|at| *at < Time::MAX)
    }

    /// Whether the application's locks are being released. Earlier stages allow locks, because the final work
    /// on a shard may need them.
    pub(super) fn is_releasing_locks(self) -> bool {
        self.stage >= Stage::ReleasingLocks
    }
}

impl Subsystems {
    pub(super) fn leave_permanently(
        &mut self,
        within: Duration,
        cx: &mut Ctx<'_>,
    ) -> Result<Answer, Rejected> {
        if self.upper.get().leave.is_some_and(|leave| leave.stage != Stage::RemovingVote) {
            return Err(Rejected::Leaving);
        }

        self.upper.get().quorum.rosters.give_up_vote(self.membership.peers(), cx)?;
        self.drain_signals(cx);
        if !self.is_running() || self.membership.awaits_reseed() {
            return self.leave(FINAL_LEAVE_TIMEOUT, cx);
        }

        self.leave_step(LeaveStep::DrainShards, cx);
        self.enter(Stage::RemovingVote, within.saturating_add(FINAL_LEAVE_TIMEOUT), cx)
    }

    /// Starts a leave, or shortens a leave that is still removing its vote or draining its shards.
    pub(super) fn leave(&mut self, within: Duration, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        let current = self.upper.get().leave;
        if current.is_some_and(Leave::is_releasing_locks) {
            return Err(Rejected::Leaving);
        }
        if self.membership.awaits_reseed() {
            return self.membership.defer_leave(within);
        }

        let within = current.map_or(within, |leave| within.min(leave.deadline.since(cx.now)));
        if within.is_zero() || !self.is_running() {
            return self.release_lease(within, cx);
        }

        if self.leave_step(LeaveStep::DrainShards, cx) == Work::Done {
            return self.release_locks(within, cx);
        }

        self.upper.get_mut().shards.release_all_at(cx.now + within / SUCCESSOR_WAIT_DIVISOR, cx.now);
        self.enter(Stage::DrainingShards, within, cx)
    }

    /// Issues the delayed writes for a node that stops without a leave. Votes and registers have none that
    /// matter, because they are written before they are acknowledged.
    pub(super) fn persist_before_stop(&mut self, cx: &mut Ctx<'_>) -> Answer {
        if self.is_running() {
            self.membership.store_hints(cx);
        }

        self.layers.data.persist(self, cx);
        self.upper.get_mut().quorum.rosters.on_stopped(cx);
        self.leave_step(LeaveStep::RejectUnsent, cx);
        Answer::Done
    }

    /// Performs a step in the coordination layer. The leave must wait for pending work.
    fn leave_step(&mut self, step: LeaveStep, cx: &mut Ctx<'_>) -> Work {
        self.layers.coordination.leave(self, step, cx)
    }

    fn release_locks(&mut self, within: Duration, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        if self.leave_step(LeaveStep::ReleaseLocks, cx) == Work::Pending {
            return self.enter(Stage::ReleasingLocks, within, cx);
        }
        self.hand_over_data(within, cx)
    }

    /// Hands over the broadcasts, the KV store and the local map, including the final writes made under shards and locks.
    fn hand_over_data(&mut self, within: Duration, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        if !within.is_zero() && self.layers.data.begin_hand_over(self, cx) == Work::Pending {
            return self.enter(Stage::HandingOverData, within, cx);
        }
        self.await_unlocks(within, cx)
    }

    fn await_unlocks(&mut self, within: Duration, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        let election = &mut self.upper.get_mut().election;
        if !within.is_zero() && election.awaits_unlocks(cx) {
            election.stop_standing();
            return self.enter(Stage::AwaitingUnlocks, within, cx);
        }
        self.finish_requests(within, cx)
    }

    /// Lets the requests to shards and registers finish, so that none has an unknown outcome.
    fn finish_requests(&mut self, within: Duration, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        if !within.is_zero() && self.leave_step(LeaveStep::FinishRequests, cx) == Work::Pending {
            return self.enter(Stage::FinishingRequests, within, cx);
        }
        self.release_lease(within, cx)
    }

    fn release_lease(&mut self, within: Duration, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        let may_wait = !within.is_zero() && self.is_running();
        if self.leave_step(LeaveStep::ReleaseLease, cx) == Work::Pending && may_wait {
            self.upper.get_mut().election.stop_standing();
            return self.enter(Stage::ReleasingLease, within, cx);
        }
        self.announce_leave(within, cx)
    }

    fn announce_leave(&mut self, within: Duration, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        self.upper.get_mut().leave = None;
        self.layers.data.close_hand_over(self, cx);
        self.leave_step(LeaveStep::Finish, cx);
        self.drain_signals(cx);

        // Queued writes and broadcasts must arrive before the announcement (rule D15).
        self.layers.data.flush_all(self, cx);
        self.membership.leave(within, cx)
    }

    fn enter(&mut self, stage: Stage, within: Duration, cx: &Ctx<'_>) -> Result<Answer, Rejected> {
        let mut leave = Leave::new(stage, within, cx.now);

        // A repeated command must not extend the original deadlines.
        if let Some(current) = self.upper.get().leave.filter(|current| current.stage == stage) {
            leave.stage_deadline = leave.stage_deadline.min(current.stage_deadline);
            leave.deadline = leave.deadline.min(current.deadline);
        }

        self.upper.get_mut().leave = Some(leave);
        Ok(Answer::Done)
    }

    /// Advances past the stages that are complete or have timed out.
    pub(super) fn continue_leave(&mut self, cx: &mut Ctx<'_>) {
        while let Some(Leave { stage, stage_deadline, deadline }) = self.upper.get().leave
            && (stage_deadline <= cx.now || self.is_complete(stage, cx) || !self.is_running())
        {
            self.upper.get_mut().leave = None;
            let remaining = deadline.since(cx.now);

            // An error means that the node has stopped in the meantime.
            let _ = match stage {
                Stage::ReleasingLease => self.announce_leave(remaining, cx),
                _ if !self.is_running() => self.release_lease(remaining, cx),
                Stage::RemovingVote => self.leave(remaining.min(FINAL_LEAVE_TIMEOUT), cx),
                Stage::DrainingShards => self.release_locks(remaining, cx),
                Stage::ReleasingLocks => self.hand_over_data(remaining, cx),
                Stage::HandingOverData => self.await_unlocks(remaining, cx),
                Stage::AwaitingUnlocks => self.finish_requests(remaining, cx),
                Stage::FinishingRequests => self.release_lease(remaining, cx),
            };
            self.drain_signals(cx);
        }
    }

    fn is_complete(&self, stage: Stage, cx: &Ctx<'_>) -> bool {
        let upper = self.upper.get();
        match stage {
            Stage::RemovingVote => {
                let is_removing_vote = self.membership.peers().gives_up_vote(self.membership.members.id());
                let me = self.membership.members.id();
                let has_vote = upper.quorum.rosters.local.voters().any(|(id, _)| id == me);
                let is_leaving_replicas = !has_vote && upper.registers.replica_set().contains(&me);
                !is_removing_vote && !is_leaving_replicas && upper.shards.are_drained()
            }
            Stage::DrainingShards => upper.shards.are_drained(),
            Stage::ReleasingLocks => upper.locks().are_released(),
            Stage::HandingOverData => upper.has_handed_over(),
            Stage::FinishingRequests => {
                upper.registers.has_wound_down(cx.now) && upper.requests.has_wound_down()
            }
            Stage::AwaitingUnlocks => !upper.election.awaits_unlocks(cx),
            Stage::ReleasingLease => !upper.election.delays_release(),
        }
    }

    fn is_running(&self) -> bool {
        self.membership.members.phase() == Phase::Running
    }
}
