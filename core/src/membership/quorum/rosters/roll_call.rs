//! Fresh evidence that the next voters can form a majority (rule E32).
//!
//! The failure detector takes seconds to notice a crash. A change of the voters in that time can leave no
//! working majority, and therefore no leader that could revert the change.

use alloc::vec::Vec;

use serde::Serialize;

use super::Rosters;
use crate::api::error::Rejected;
use crate::api::roster::Roster;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::membership::swim::Peers;
use crate::transport::context::{Ctx, Signal};

/// The number of changes that can wait concurrently, so that a stuck vote removal does not block an operator.
const ROLL_CALLS_MAX: usize = 4;

/// How long an expired roll call is kept for a slow disk. A request has timed out by then.
const REMEMBERED_LEASES: u32 = 2;

/// What a roster change must know about the next voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// A majority of them is live in the local view, and is not known to be behind with the registers.
    View,
    /// A majority of them has also responded since the change was requested.
    RollCall,
}

/// The responses since a change of the voters was requested.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct RollCall {
    next_voters: Vec<NodeId>,
    started_at: Time,
    /// Register entries count from this time. A slow disk can need longer than one roll call, so a repeated
    /// one also accepts the entries of the preceding half lease.
    entries_from: Time,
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
        let lease = cx.config.election.lease;
        let is_open = |call: &RollCall| cx.now < call.started_at + cx.config.election.roll_call_duration();
        self.roll_calls.retain(|call| cx.now < call.started_at + lease * REMEMBERED_LEASES);

        let latest = self.roll_calls.iter().find(|call| call.next_voters == next_voters);
        let call = latest.filter(|call| is_open(call));
        let present = call.map_or(&[][..], |call| &call.present);
        let responses = next_voters.iter().filter(|id| **id == me || present.contains(id)).count();

        let entries_from = match (call, latest) {
            (Some(call), _) => call.entries_from,
            (None, Some(_)) => cx.now - cx.config.election.roll_call_duration(),
            (None, None) => cx.now,
        };
        if responses > next.voters().count() / 2
            && self.register_replicas.survive_change(next, entries_from, peers)
        {
            return Ok(());
        }

        // A voter that cannot store the latest entry would not store another one either.
        if call.is_some() || !self.register_replicas.survive_change(next, Time::ZERO, peers) {
            return Err(Rejected::AwaitingVoters);
        }

        self.roll_calls.retain(is_open);
        if self.roll_calls.len() < ROLL_CALLS_MAX {
            self.start_roll_call(next_voters, entries_from, peers, cx);
        }
        Err(Rejected::AwaitingVoters)
    }

    fn start_roll_call(
        &mut self,
        next_voters: Vec<NodeId>,
        entries_from: Time,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        // The current voters respond to a renewal. A new voter gets no renewals yet, so it is pinged.
        cx.signals.push(Signal::RollCall);
        for &id in &next_voters {
            if self.local.voters().all(|(voter, _)| voter != id)
                && let Some(addr) = peers.voter_addr(id)
            {
                cx.signals.push(Signal::PingVoter { id, addr });
            }
        }

        self.roll_calls.push(RollCall { next_voters, started_at: cx.now, entries_from, present: Vec::new() });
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
