//! The pure rules for quorums and replica sets (rules I1, I2 and I6).

use alloc::vec;
use alloc::vec::Vec;

use super::message::{Process, ReplicaSet, Status};
use crate::base::id::NodeId;
use crate::base::limits::REPLICAS_MAX;

impl Status {
    /// Returns whether this replica is known to have kept all data of the `listed` process (rule I1).
    fn is_admitted_as(&self, listed: Process) -> bool {
        let is_trusted = self.trusts_disk && self.process.disk == listed.disk;
        listed.boot != 0 && (self.process == listed || is_trusted)
    }

    /// Returns whether this replica counts towards the majority of every set.
    pub(super) fn is_admitted_by(&self, id: NodeId, sets: &[ReplicaSet]) -> bool {
        let admits = |set: &ReplicaSet| set.get(&id).is_some_and(|listed| self.is_admitted_as(*listed));
        !sets.is_empty() && sets.iter().all(admits)
    }
}

/// Whether the responses to one request form a quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Quorum {
    /// A majority of every set has responded from admitted processes.
    Majority,
    /// There is a quorum only if all of these members respond.
    NeedsAll(Vec<NodeId>),
    /// These members have lost their disks, and they are a majority.
    Lost(Vec<NodeId>),
}

/// Counts the responses of each replica set (rule I2).
pub(super) fn count_responses(sets: &[ReplicaSet], response: impl Fn(NodeId) -> Option<Status>) -> Quorum {
    let mut needed = Vec::new();

    for set in sets {
        let mut admitted = 0;
        let mut wiped = Vec::new();
        for (id, listed) in set {
            match response(*id) {
                Some(status) if status.is_admitted_as(*listed) => admitted += 1,
                Some(status) if status.process.disk != listed.disk => wiped.push(*id),
                Some(_) | None => {}
            }
        }

        if wiped.len() > set.len() / 2 {
            return Quorum::Lost(wiped);
        }
        if admitted <= set.len() / 2 {
            needed.extend(set.keys());
        }
    }

    if needed.is_empty() { Quorum::Majority } else { Quorum::NeedsAll(needed) }
}

/// Returns the replica sets to commit next, if they must change (rule I6). `working` returns a member's
/// current process if it has stored the latest entry.
pub(super) fn next_sets(
    sets: &[ReplicaSet],
    voters: &[NodeId],
    working: impl Fn(NodeId) -> Option<Process>,
) -> Option<Vec<ReplicaSet>> {
    let current = sets.last()?;
    if sets.len() > 1 {
        return Some(vec![current.clone()]);
    }

    // A new voter that has not caught up would count as a wiped disk, so the set omits it. Until all
    // have caught up, the set also keeps its former voters.
    let process = |id: NodeId| working(id).or_else(|| current.get(&id).copied());
    let is_ready = |id: &NodeId| current.contains_key(id) || working(*id).is_some();
    let follows_voters = voters.len() <= REPLICAS_MAX && voters.iter().all(is_ready);
    let kept = current.keys().filter(|_| !follows_voters);

    let mut next = ReplicaSet::new();
    for id in kept.chain(voters) {
        if let Some(process) = process(*id).filter(|_| next.len() < REPLICAS_MAX) {
            next.insert(*id, process);
        }
    }

    // Every request passes here, and `working` reads a member's record, so the usual case ends first.
    if next == *current {
        return None;
    }

    let has_majority = next.keys().filter(|id| working(**id).is_some()).count() > next.len() / 2;
    has_majority.then(|| vec![current.clone(), next])
}
