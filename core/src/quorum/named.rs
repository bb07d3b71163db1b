//! Voters that are named on every machine alike, for a cluster that has no roster yet.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use super::{Roster, RosterChange, Seat, View};
use crate::base::collections::one_by_one;
use crate::base::id::NodeId;

/// Who makes the first roster of the voters that all machines name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FirstRoster {
    /// There is a roster already. It counts, and not the list.
    Exists,
    /// No majority of the list runs yet: these are missing. A smaller part must not begin, because the others may have a roster.
    Waits(Vec<String>),
    /// This member makes it: of those in the list that run it stands first.
    Own(RosterChange),
    /// This member makes it, which stands before the own one.
    Other(NodeId),
}

impl View<'_> {
    /// Who makes the first roster, if all machines name these voters.
    ///
    /// Whoever finds that it is [`Own`](FirstRoster::Own) should give itself the change only if that stays so for some probe intervals: a member that has
    /// just started may not know all others.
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

    /// The same for members whose ids do not follow from their names.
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
