//! Decides when a leader passes its lease to another voter although it could keep it (rules E18 and E27).
//!
//! A handover is an ordinary release with a named successor, so nothing here affects exclusion.

use serde::Serialize;

use super::Election;
use crate::base::backoff::Backoff;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;

/// After a handover, this node does not stand for half a lease, so that it does not compete with its
/// successor.
const PAUSE_DIVISOR: u32 = 2;
/// The leases between the first two handovers for a bad link. If the leadership has returned, the others may
/// be unable to win, and each further attempt costs an election.
const BAD_LINK_RETRY_LEASES: u32 = 2;
/// The limit of that wait, which doubles with each handover.
const BAD_LINK_RETRY_LEASES_MAX: u32 = 128;

/// The earlier handovers of this node, which limit further ones.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Handovers {
    /// Whether this node has handed over since it began to give up its vote.
    has_retired: bool,
    /// The number of handovers since this node has set the flag of its bad link.
    for_bad_link: u8,
    /// No handover for a bad link happens before this time.
    retry_at: Time,
}

impl Election {
    /// Passes the lease to `successor`, and gives the other voters half a lease before this node stands
    /// again.
    pub(crate) fn hand_over(&mut self, successor: NodeId, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        self.step_down_for(successor, peers, cx);
        self.defer_until(cx.now + cx.config.election.lease / PAUSE_DIVISOR, peers, cx);
    }

    /// Returns the successor if this leader should hand over now, and counts that handover.
    pub(crate) fn take_due_handover(&mut self, peers: Peers<'_>, cx: &Ctx<'_>) -> Option<NodeId> {
        self.try_retire(peers, cx).or_else(|| self.try_leave_bad_link(peers, cx))
    }

    /// Returns the successor of a leader that gives up its vote. If that leader removed its own vote, the
    /// voters would drop their lock summaries just before the election (rule E18).
    ///
    /// It tries only once, because the successor may be unable to win.
    fn try_retire(&mut self, peers: Peers<'_>, cx: &Ctx<'_>) -> Option<NodeId> {
        let is_retiring = peers.gives_up_vote(self.me);
        self.handovers.has_retired &= is_retiring;
        if !is_retiring || self.handovers.has_retired {
            return None;
        }

        let successor = self.best_successor(peers, cx)?;
        self.handovers.has_retired = true;
        Some(successor)
    }

    /// Returns the successor of a leader that the others hide for its bad link. Every lock and register request
    /// would otherwise cross that link.
    fn try_leave_bad_link(&mut self, peers: Peers<'_>, cx: &Ctx<'_>) -> Option<NodeId> {
        if !peers.reports_bad_link(self.me) {
            self.handovers.for_bad_link = 0;
            return None;
        }
        if !peers.has_bad_link(self.me) || cx.now < self.handovers.retry_at {
            return None;
        }

        let successor = self.best_successor(peers, cx).filter(|id| !peers.reports_bad_link(*id))?;

        let lease = cx.config.election.lease;
        let backoff = Backoff::new(lease * BAD_LINK_RETRY_LEASES, lease * BAD_LINK_RETRY_LEASES_MAX);
        self.handovers.retry_at = cx.now + backoff.nth(self.handovers.for_bad_link);
        self.handovers.for_bad_link = self.handovers.for_bad_link.saturating_add(1);
        Some(successor)
    }

    /// Returns the highest candidate that keeps its vote, if this node leads and an election could succeed.
    fn best_successor(&self, peers: Peers<'_>, cx: &Ctx<'_>) -> Option<NodeId> {
        self.proposer.leads(cx.now)?;

        // The election needs this node's vote unless the others are a majority, and that vote needs its disk.
        let others = self.electorate.voters.iter().filter(|id| peers.receiver(**id).is_some()).count();
        if self.is_impaired && others < self.electorate.majority {
            return None;
        }

        let staying = self.electorate.voters.iter().filter(|id| !peers.gives_up_vote(**id));
        let candidates =
            staying.filter_map(|id| peers.candidate(*id)).filter(|(_, _, candidacy)| candidacy.stands);
        candidates
            .map(|(id, _, candidacy)| self.rank(id, candidacy, peers, cx.config))
            .max()
            .map(|rank| rank.id)
    }
}
