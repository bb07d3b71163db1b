//! A member that leaves hands over the keys that nobody else may have (rule D15).
//!
//! Before it announces its leave it asks another member the question of a newcomer (`initial_sync`). That one requests what it lacks, and says
//! at last that its table is equal. Members that leave at the same time could confirm each other, and all would go: so of two of them only
//! the one with the greater id answers, and goes later.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Kv, Timer};
use crate::api::action::Notice;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::context::Ctx;
use crate::membership::Peers;

/// The part of the time of a leave, as a fraction, in which keys are handed over. The rest is for the leave itself.
const PART: (u32, u32) = (4, 5);

/// A leave that waits for the keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HandOver {
    /// The time at which the leave must have ended.
    until: Time,
    has_ended: bool,
}

impl Kv {
    /// Begins to hand over before a leave. Returns whether the leave must wait for [`take_leave`](Self::take_leave).
    pub(crate) fn hand_over(&mut self, within: Duration, peers: Peers<'_>, cx: &mut Ctx<'_>) -> bool {
        let may_have_others = self.compares_recent && peers.is_in_group() && peers.may_publish().is_ok();
        if self.table.len() == 0 || within.is_zero() || !may_have_others || !self.has_unshared() {
            return false;
        }
        if peers.receivers().any(|id| peers.keeps_kv(id) && !peers.compares_recent(id)) {
            // Members of earlier versions confirm nothing. They have all that the relay has brought them.
            return false;
        }
        self.hand_over = Some(HandOver { until: cx.now + within, has_ended: false });
        self.deadlines.arm(Timer::HandOver, cx.now + within.saturating_mul(PART.0) / PART.1, cx.now);
        self.start_asking(peers, cx);
        true
    }

    /// Whether this member may have something that no other one has. Who has just started, and has written nothing, has all from others or
    /// from its disk.
    fn has_unshared(&self) -> bool {
        self.completeness.is_complete() || self.has_written
    }

    pub(crate) const fn hands_over(&self) -> bool {
        self.hand_over.is_some()
    }

    /// Whether this member confirms that it has all keys of another one: not if both leave, and the other one would stay for longer.
    pub(super) fn may_confirm(&self, to: NodeId) -> bool {
        self.hand_over.is_none() || to < self.me
    }

    /// Ends the hand-over. If no member has confirmed it, the application is told.
    pub(super) fn end_hand_over(&mut self, is_confirmed: bool, cx: &mut Ctx<'_>) {
        let Some(HandOver { has_ended, .. }) = &mut self.hand_over else { return };
        *has_ended = true;
        self.deadlines.cancel(Timer::HandOver);
        self.deadlines.cancel(Timer::Ask);
        let keys = self.table.len() - self.table.remembered_len();
        if !is_confirmed && keys > 0 {
            cx.out.notify(Notice::KvNotHandedOver { keys });
        }
    }

    /// The time that is left for a leave whose keys are handed over. It is returned once.
    pub(crate) fn take_leave(&mut self, now: Time) -> Option<Duration> {
        let HandOver { until, .. } = self.hand_over.take_if(|it| it.has_ended)?;
        Some(until.since(now))
    }
}
