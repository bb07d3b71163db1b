//! A member that leaves hands over the keys that nobody else may have (rule D15).
//!
//! Before it announces its leave it asks another member the question of a newcomer (`initial_sync`). That one requests what it lacks, and says
//! at last that its table is equal. Members that leave at the same time could confirm each other, and all would go: so of two of them only
//! the one with the greater id answers, and goes later.

use serde::{Deserialize, Serialize};

use super::{Kv, Timer};
use crate::api::action::Notice;
use crate::base::id::NodeId;
use crate::context::Ctx;
use crate::membership::Peers;

/// The state of a hand-over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum HandOver {
    Running,
    Ended,
}

impl Kv {
    /// Begins to hand over before a leave. Returns whether the leave must wait for it.
    pub(crate) fn hand_over(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) -> bool {
        let may_have_others = self.compares_recent && peers.is_in_group() && peers.may_publish().is_ok();
        if self.table.len() == 0 || !may_have_others || !self.has_unshared() {
            return false;
        }
        if peers.receivers().any(|id| peers.keeps_kv(id) && !peers.compares_recent(id)) {
            // Members of earlier versions confirm nothing. They have all that the relay has brought them.
            return false;
        }
        self.hand_over = Some(HandOver::Running);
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
        if self.hand_over != Some(HandOver::Running) {
            return;
        }

        self.hand_over = Some(HandOver::Ended);
        self.deadlines.cancel(Timer::Ask);
        let keys = self.table.len() - self.table.remembered_len();
        if !is_confirmed && keys > 0 {
            cx.out.notify(Notice::KvNotHandedOver { keys });
        }
    }

    pub(crate) fn has_handed_over(&self) -> bool {
        self.hand_over == Some(HandOver::Ended)
    }

    /// Stops waiting for a confirmation, because the leave is announced now.
    pub(crate) fn close_hand_over(&mut self, cx: &mut Ctx<'_>) {
        self.end_hand_over(false, cx);
        self.hand_over = None;
    }
}
