//! Fresh evidence of which voters this node reaches, and through whom (rules J9 and J10).

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::membership::swim::Membership;
use crate::transport::context::Ctx;

/// The paths on which a voter has responded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Reach {
    Silent,
    OnlyThrough(NodeId),
    /// Directly, or through two different members, so that no single stop cuts it off.
    Independent,
}

/// The calls of one job. They have a sequence number of their own, so no earlier response counts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Calls {
    seq: u32,
    voters: Vec<(NodeId, Reach)>,
    pub(super) rounds: u32,
    pub(super) next_round_at: Time,
}

impl Calls {
    /// Returns the calls in `slot`. They start afresh unless they concern exactly these voters.
    pub(super) fn of<'a>(
        slot: &'a mut Option<Self>,
        voters: &[NodeId],
        membership: &mut Membership,
    ) -> &'a mut Self {
        slot.take_if(|calls| !calls.voters.iter().map(|(id, _)| id).eq(voters));
        slot.get_or_insert_with(|| Self {
            seq: membership.begin_calls(),
            voters: voters.iter().map(|id| (*id, Reach::Silent)).collect(),
            rounds: 0,
            next_round_at: Time::ZERO,
        })
    }

    /// Calls the voters that are still in doubt, if a round is due. The next one follows after `interval`.
    /// The `sender` of the request always helps, because it may reach a voter that nobody else does.
    pub(super) fn repeat(
        &mut self,
        interval: Duration,
        sender: NodeId,
        membership: &mut Membership,
        cx: &mut Ctx<'_>,
    ) {
        if cx.now < self.next_round_at {
            return;
        }

        for (id, _) in self.voters.iter().filter(|(_, reach)| *reach != Reach::Independent) {
            membership.call(*id, self.seq, sender, cx);
        }
        self.rounds += 1;
        self.next_round_at = cx.now + interval;
    }

    /// Records an ack, and returns whether it belongs to these calls.
    pub(super) fn on_answer(&mut self, author: NodeId, seq: u32, helper: Option<NodeId>) -> bool {
        let voter = self.voters.iter_mut().find(|(id, _)| *id == author && seq == self.seq);
        let Some((_, reach)) = voter else { return false };

        *reach = match helper.map(Reach::OnlyThrough) {
            Some(path) if *reach == Reach::Silent || *reach == path => path,
            Some(_) | None => Reach::Independent,
        };
        true
    }

    pub(super) fn first_responder(&self) -> Option<NodeId> {
        self.voters.iter().find(|(_, reach)| *reach != Reach::Silent).map(|(id, _)| *id)
    }

    /// Returns a voter that this node would miss for a `majority` after the stop of a member.
    pub(super) fn missed_without(&self, stopped: NodeId, majority: usize) -> Option<NodeId> {
        let is_cut_off = |reach: Reach| reach == Reach::Silent || reach == Reach::OnlyThrough(stopped);
        let mut remaining = self.voters.iter().filter(|(id, _)| *id != stopped);

        // This node is a voter too.
        let reached = 1 + remaining.clone().filter(|(_, reach)| !is_cut_off(*reach)).count();
        remaining.find(|(_, reach)| reached < majority && is_cut_off(*reach)).map(|(id, _)| *id)
    }
}
