//! Locks during a leave (rule E19).
//!
//! A leave reports each held lock as lost. The lock is released when the application unlocks it or its grace
//! period has passed. The leave is announced afterwards, because members ignore a member that has left.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::counters::Reservation;
use super::succession::UnclaimedGrants;
use super::{LockState, Locks, Timer, stop_grace};
use crate::api::register::Fence;
use crate::base::time::Time;
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;

impl Locks {
    /// Starts to release all locks. Returns whether the leave must wait until they are released.
    pub(crate) fn begin_leave(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) -> bool {
        if self.are_released() {
            return false;
        }

        self.is_leaving = true;
        self.abandon_all(peers, cx);
        true
    }

    pub(crate) const fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    pub(crate) fn are_released(&self) -> bool {
        self.requests.is_empty()
    }

    /// Forgets all locks because the node stops. A lock that may be in use is not released: its reservation
    /// at the leader expires.
    pub(crate) fn on_stopped(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        self.abandon_all(peers, cx);
        self.requests.clear();
        self.is_leaving = false;
        self.unclaimed_grants = UnclaimedGrants::default();
        self.deadlines.clear();
    }

    /// Withdraws all waiting requests, and reports all held locks as lost.
    fn abandon_all(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        self.lose_all(cx);

        let retry_deadline = self.unlock_retry_deadline(cx);
        for request in self.requests.values_mut().filter(|request| !request.is_stopping()) {
            request.unlock(retry_deadline);
        }

        let names: Vec<String> = self.requests.keys().cloned().collect();
        self.send_now(&names, peers, cx);
    }

    /// Handles the switch to a different cluster of the same name, whose lock summary omits this node's locks
    /// and the grants that are on their way to it (rule E24).
    pub(crate) fn on_generation_replaced(&mut self, cx: &mut Ctx<'_>) {
        // The former leader stays known until the end of this event, and may get one more request.
        self.valid_from = cx.now + Duration::from_nanos(1);
        self.unclaimed_grants = UnclaimedGrants::default();
        self.lose_all(cx);
    }

    /// Reports all held locks as lost, and stops renewing them.
    fn lose_all(&mut self, cx: &mut Ctx<'_>) {
        for request in self.requests.values_mut() {
            request.released = None;
        }
        self.lose(&|_, _| true, cx);
    }

    /// Gives up a held lock whose token the registers refuse. The next grant has a higher token (rule I9).
    pub(crate) fn on_fenced(&mut self, fence: Fence, cx: &mut Ctx<'_>) {
        self.lose(&|name, token| token == fence.token && Fence::lock(name, token) == fence, cx);
    }

    fn lose(&mut self, is_affected: &dyn Fn(&str, u64) -> bool, cx: &mut Ctx<'_>) {
        for (name, request) in &mut self.requests {
            if let Some(LockState::Held { token }) = request.state
                && is_affected(name, token)
            {
                self.changes.report(name, request, LockState::Lost { token }, cx);
                request.stop(token, cx.now + stop_grace(request.ttl.min(self.ttl_limit.ttl)));
                self.deadlines.arm_by(Timer::Expire, request.deadline(), cx.now);
            }
        }
    }

    /// Returns the deadline for retransmitting an unlock that is sent now. The deadline is short while the
    /// node is leaving.
    pub(super) fn unlock_retry_deadline(&self, cx: &Ctx<'_>) -> Time {
        let settings = &cx.config.election;
        cx.now + if self.is_leaving() { settings.lease / 10 } else { Reservation::longest(settings).duration }
    }
}
