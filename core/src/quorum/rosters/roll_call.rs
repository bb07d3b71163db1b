//! Fresh evidence that the next voters can form a majority (rule E32).
//!
//! The failure detector takes seconds to notice a crash. A change of the voters in that time can leave no
//! working majority, and therefore no leader that could revert the change.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::Rosters;
use crate::api::roster::Roster;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::context::{Ctx, Signal};
use crate::error::Rejected;
use crate::membership::Peers;

/// The number of changes that can wait concurrently, so that a stuck vote removal does not block an operator.
const ROLL_CALLS_MAX: usize = 4;

/// What a roster change must know about the next voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// A majority of them is live in the local view, and is not known to be behind with the registers.
    View,
    /// A majority of them has also responded since the change was requested.
    RollCall,
}

/// The responses since a change of the voters was requested.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct RollCall {
    next_voters: Vec<NodeId>,
    started_at: Time,
    present: Vec<NodeId>,
}

impl Rosters {
    /// Rejects a change until a majority of its voters has responded, and works if the registers need
    /// that. The first call starts the roll call.
    pub(super) fn require_roll_call(
        &mut self,
        next: &Roster,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) -> Result<(), Rejected> {
        let me = self.local.me;
        let next_voters: Vec<NodeId> = next.usable_voters().collect();
        self.roll_calls.retain(|call| cx.now < call.started_at + cx.config.election.lease / 2);

        let call = self.roll_calls.iter().find(|call| call.next_voters == next_voters);
        let present = call.map_or(&[][..], |call| &call.present);
        let responses = next_voters.iter().filter(|id| **id == me || present.contains(id)).count();
        let started_at = call.map_or(cx.now, |call| call.started_at);
        if responses > next.voters().count() / 2 && self.register_replicas.survive_change(next, started_at) {
            return Ok(());
        }

        // A voter that cannot store the latest entry would not store another one either.
        let may_succeed = self.register_replicas.survive_change(next, Time::ZERO);
        if call.is_some() || self.roll_calls.len() == ROLL_CALLS_MAX || !may_succeed {
            return Err(Rejected::AwaitingVoters);
        }

        // The current voters respond to a renewal. A new voter gets no renewals yet, so it is pinged.
        cx.signals.push(Signal::RollCall);
        for &id in &next_voters {
            if self.local.voters().all(|(voter, _)| voter != id)
                && let Some(addr) = peers.live_addr(id)
            {
                cx.signals.push(Signal::PingVoter { id, addr });
            }
        }

        self.roll_calls.push(RollCall { next_voters, started_at, present: Vec::new() });
        Err(Rejected::AwaitingVoters)
    }

    /// Records that a member has responded to a request that was sent during the roll call.
    pub(crate) fn on_present(&mut self, id: NodeId) {
        for call in &mut self.roll_calls {
            if call.next_voters.contains(&id) && !call.present.contains(&id) {
                call.present.push(id);
            }
        }
    }
}
