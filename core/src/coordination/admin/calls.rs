//! Fresh evidence of which voters this node reaches, and through whom (rules J9 and J10).

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::membership::swim::Membership;
use crate::transport::context::Ctx;

/// A voter must answer more than half of at least this many calls. One that loses 80 % rarely does.
const CALLS_MIN: usize = 10;
/// The most calls to one voter in one job.
const CALLS_MAX: u8 = 32;

/// The paths on which a voter has answered one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum Reach {
    Silent,
    OnlyThrough(NodeId),
    /// Directly, or through two different members, so that no single stop cuts it off.
    Independent,
}

/// A voter, and the result of each call to it.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Callee {
    id: NodeId,
    results: Vec<Reach>,
}

impl Callee {
    fn answered(&self, counts: impl Fn(Reach) -> bool) -> usize {
        self.results.iter().filter(|reach| counts(**reach)).count()
    }

    fn has_answered_most(&self, counts: impl Fn(Reach) -> bool) -> bool {
        self.answered(counts) * 2 > self.results.len().max(CALLS_MIN)
    }
}

/// A voter that has missed too many calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MissedCalls {
    pub(super) voter: NodeId,
    pub(super) answered: usize,
    pub(super) calls: usize,
}

/// The calls of one job. Each has a sequence number of its own, so no earlier response counts.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Calls {
    first_seq: u32,
    voters: Vec<Callee>,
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
        slot.take_if(|calls| !calls.voters.iter().map(|voter| &voter.id).eq(voters));
        slot.get_or_insert_with(|| Self {
            first_seq: membership.begin_calls(CALLS_MAX),
            voters: voters.iter().map(|id| Callee { id: *id, results: Vec::new() }).collect(),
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

        for voter in &mut self.voters {
            if voter.has_answered_most(|reach| reach == Reach::Independent) {
                continue;
            }

            // A long series reuses its last number, because a recovery must still notice any response.
            if voter.results.len() < CALLS_MAX.into() {
                voter.results.push(Reach::Silent);
            }
            let index = u32::try_from(voter.results.len() - 1).expect("the calls are bounded");
            membership.call(voter.id, self.first_seq.wrapping_add(index), sender, cx);
        }
        self.rounds += 1;
        self.next_round_at = cx.now + interval;
    }

    /// Returns how many rounds exceed those that every voter must get.
    pub(super) fn extra_rounds(&self) -> u32 {
        self.rounds.saturating_sub(u32::try_from(CALLS_MIN).expect("the constant is small"))
    }

    /// Records an ack, and returns whether it belongs to these calls.
    pub(super) fn on_answer(&mut self, author: NodeId, seq: u32, helper: Option<NodeId>) -> bool {
        let index = usize::try_from(seq.wrapping_sub(self.first_seq)).unwrap_or(usize::MAX);
        let voter = self.voters.iter_mut().find(|voter| voter.id == author);
        let Some(reach) = voter.and_then(|voter| voter.results.get_mut(index)) else { return false };

        *reach = match helper.map(Reach::OnlyThrough) {
            Some(path) if *reach == Reach::Silent || *reach == path => path,
            Some(_) | None => Reach::Independent,
        };
        true
    }

    pub(super) fn first_responder(&self) -> Option<NodeId> {
        self.voters
            .iter()
            .find(|voter| voter.answered(|reach| reach != Reach::Silent) > 0)
            .map(|voter| voter.id)
    }

    /// Returns a voter that this node would miss for a `majority` after the stop of a member.
    pub(super) fn missed_without(&self, stopped: NodeId, majority: usize) -> Option<MissedCalls> {
        let survives_stop = |reach: Reach| reach != Reach::Silent && reach != Reach::OnlyThrough(stopped);
        let remaining = || self.voters.iter().filter(|voter| voter.id != stopped);

        // This node is a voter too.
        let reached = 1 + remaining().filter(|voter| voter.has_answered_most(survives_stop)).count();
        if reached >= majority {
            return None;
        }

        let voter = remaining().find(|voter| !voter.has_answered_most(survives_stop))?;
        Some(MissedCalls {
            voter: voter.id,
            answered: voter.answered(survives_stop),
            calls: voter.results.len(),
        })
    }
}
