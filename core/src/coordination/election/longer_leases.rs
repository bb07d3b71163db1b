//! The longer leases of other voters. A replaced voter must outwait such a lease, and a leader without a
//! summary its locks (rule E3).
//!
//! A voter that keeps its directory waits for its own former lease. A replaced or dropped voter cannot, so
//! each voter watches the leases that the voters advertise.

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::Election;
use super::stored_lease::FORMER_LEASES;
use crate::api::roster::Roster;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::membership::quorum::LocalRoster;
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct LongerLeases {
    /// The longest grant among the voters, if it exceeds this node's.
    longest: Option<Duration>,
    /// The voters and their boot numbers when such a grant was last seen.
    processes: Vec<(NodeId, Option<u64>)>,
    locks_end: Time,
}

impl Election {
    /// Notes the voters' leases. Returns when the last lock of a longer lease has expired, provided that the
    /// present processes elect this node.
    ///
    /// Those electors are a majority with this node's lease, so any longer lease predates the latest
    /// change of a process or of the voters.
    pub(crate) fn observe_leases(&mut self, local: &LocalRoster, peers: Peers<'_>, cx: &Ctx<'_>) -> Time {
        let voters = || local.roster.iter().flat_map(Roster::voters).map(|(id, _)| id);
        let longest = voters().filter_map(|id| peers.grant_of(id)).max();
        let longest = longest.filter(|grant| *grant > cx.config.election.advertised_grant());

        let may_lead = voters().filter(|id| peers.boot_of_left_member(*id).is_none());
        self.adjust_abstention(may_lead.filter_map(|id| peers.grant_of(id)), cx);

        let known = &mut self.longer_leases;
        if let Some(grant) = longest.max(known.longest) {
            let processes: Vec<_> = voters().map(|id| (id, peers.boot_of(id))).collect();
            if processes != known.processes || longest != known.longest {
                let locks_end = known.locks_end.max(cx.now + grant * FORMER_LEASES);
                *known = LongerLeases { longest, processes, locks_end };
            }
        }
        known.locks_end
    }

    /// Abstains for the longest of `grants`, because the predecessor may have given that one. The wait shrinks
    /// when the voter with that lease leaves or restarts with a shorter one, because either ends its leadership.
    /// That assumes that the replaced processes have stopped.
    fn adjust_abstention(&mut self, grants: impl Iterator<Item = Duration>, cx: &Ctx<'_>) {
        let Some(started) = self.unknown_votes_before else { return };
        let settings = &cx.config.election;
        let longer = grants.filter(|grant| *grant > settings.advertised_grant());
        let until = started + longer.fold(self.stored_lease.abstention(settings), Duration::max);

        if cx.now < until.max(self.acceptor.abstains_until) {
            self.acceptor.abstains_until = until;
        }
    }
}
