//! Creates the first roster of a cluster from a list of voters that is configured identically on every host.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use super::{Roster, RosterChange, Seat, View};
use crate::base::collections::one_by_one;
use crate::base::id::NodeId;

/// Which member should create the first roster, when all members are configured with the same list of voters.
#[doc(alias = "bootstrap")]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FirstRoster {
    /// A roster already exists, and takes precedence over the list.
    Exists,
    /// No majority of the listed voters is running yet. The value names the missing voters. A minority must
    /// not create a roster, because the missing voters may already have a roster.
    Waits(Vec<String>),
    /// This member should submit the given change, because this member is the first running voter in the
    /// list.
    Own(RosterChange),
    /// The given member will create the roster, because it precedes this node in the list.
    Other(NodeId),
}

impl View<'_> {
    /// Determines which member should create the first roster, given the list of voters that all members
    /// share.
    ///
    /// Submit the change in [`Own`](FirstRoster::Own) only after the result has been stable for a few probe
    /// intervals (bruit's drivers wait three). A member that has just started may not know all members yet.
    #[must_use]
    pub fn first_roster(self, voters: &[String]) -> FirstRoster {
        let ids: Vec<NodeId> = voters.iter().map(|name| NodeId::from_name(name)).collect();
        match self.first_roster_of(&ids) {
            FirstRoster::Waits(_) => {
                let misses = |name: &&String| !self.runs(NodeId::from_name(name));
                FirstRoster::Waits(voters.iter().filter(misses).cloned().collect())
            }
            FirstRoster::Own(_) => FirstRoster::Own(RosterChange::Replace(Roster::of_voters(voters))),
            first @ (FirstRoster::Exists | FirstRoster::Other(_)) => first,
        }
    }

    /// Works like [`first_roster`](Self::first_roster), for members whose ids are not derived from their
    /// names.
    #[must_use]
    pub fn first_roster_of(self, voters: &[NodeId]) -> FirstRoster {
        let (peers, own) = (self.membership.peers(), &self.quorum.rosters.own);
        if own.held.is_some() || peers.live_held().any(|(_, held)| held.is_some()) {
            return FirstRoster::Exists;
        }
        let (up, missing): (Vec<NodeId>, Vec<NodeId>) = voters.iter().partition(|id| self.runs(**id));
        match up.first() {
            Some(first) if up.len() > voters.len() / 2 => {
                if *first == own.me {
                    let nodes = one_by_one(voters.iter().map(|id| (*id, Seat::voter(id.to_string()))));
                    FirstRoster::Own(RosterChange::Replace(Roster { nodes, ..Roster::default() }))
                } else {
                    FirstRoster::Other(*first)
                }
            }
            _ => FirstRoster::Waits(missing.into_iter().map(|id| id.to_string()).collect()),
        }
    }

    fn runs(self, id: NodeId) -> bool {
        let peers = self.membership.peers();
        (id == self.quorum.rosters.own.me && peers.may_publish().is_ok()) || peers.live_addr(id).is_some()
    }
}
