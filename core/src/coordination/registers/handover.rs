//! Finds a successor for a leader whose own replica or link keeps it from serving (rule I13).

use alloc::vec::Vec;

use serde::Serialize;

use super::env::Env;
use super::rounds::Rounds;
use crate::base::id::NodeId;
use crate::base::time::Time;

/// The leader waits this many times as long as another voter has needed, so that equally slow disks do not
/// rotate the leadership.
const SLOWNESS_FACTOR: u32 = 3;

/// The minimum time between a node's handovers after failed transfers, in leases. The other links may be no
/// better.
const TRANSFER_HANDOVER_LEASES: u32 = 24;

/// Limits the handovers of a leader whose link passes votes, but not the data of the table.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct FailedTransfers {
    next_handover_at: Time,
    /// The earlier successors. Two leaders with such links would otherwise choose each other forever.
    tried: Vec<NodeId>,
}

impl FailedTransfers {
    /// Returns `source` if it should lead instead, because the download of its table takes long.
    pub(super) fn source_as_successor(
        &mut self,
        source: NodeId,
        rounds: &Rounds,
        env: &Env<'_>,
    ) -> Option<NodeId> {
        let others: Vec<NodeId> = responsive_others(rounds, env).collect();
        let can_lead = best_candidate(&others, env).is_some() && others.contains(&source);
        if env.now < self.next_handover_at || !can_lead || !env.voters.contains(&source) {
            return None;
        }

        env.directory.candidate_priority(source)?;
        self.next_handover_at = env.now + env.lease_duration * TRANSFER_HANDOVER_LEASES;
        Some(source)
    }

    /// Returns the candidate that should lead instead, because a transfer that the term needs has failed.
    pub(super) fn successor(&mut self, rounds: &Rounds, env: &Env<'_>) -> Option<NodeId> {
        if env.now < self.next_handover_at {
            return None;
        }

        let others: Vec<NodeId> = responsive_others(rounds, env).collect();
        let best = best_candidate(&others, env)?;

        let untried = others.iter().filter(|id| env.voters.contains(id) && !self.tried.contains(id));
        let successor = highest_priority(untried, env).unwrap_or_else(|| {
            self.tried.clear();
            best
        });
        self.tried.retain(|id| env.voters.contains(id));
        self.tried.push(successor);

        self.next_handover_at = env.now + env.lease_duration * TRANSFER_HANDOVER_LEASES;
        Some(successor)
    }
}

fn responsive_others(rounds: &Rounds, env: &Env<'_>) -> impl Iterator<Item = NodeId> {
    rounds.responsive().filter(|id| *id != env.me && env.reachable_boot(*id).is_some())
}

/// The voters that have stored this term's promise, each with the time from which it counts as a better
/// leader.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Successors(Vec<(NodeId, Time)>);

impl Successors {
    /// Returns the candidate that should lead instead, if this node cannot store its promise of
    /// `prepared_at`.
    pub(super) fn for_slow_disk(
        &mut self,
        rounds: &Rounds,
        prepared_at: Time,
        env: &mut Env<'_>,
    ) -> Option<NodeId> {
        for (id, _) in rounds.latest_acks() {
            if self.0.iter().all(|(known, _)| *known != id) {
                let wait = env.now.since(prepared_at).saturating_mul(SLOWNESS_FACTOR);
                self.0.push((id, env.now + wait.clamp(env.lease_duration / 2, env.lease_duration * 2)));
            }
        }

        let faster: Vec<NodeId> =
            self.0.iter().filter(|(_, from)| env.poll_deadline(*from)).map(|(id, _)| *id).collect();
        best_candidate(&faster, env)
    }
}

/// Returns the voter with the highest priority among those of `members` that stand for election.
///
/// Returns `None` unless `members` are a majority of the voters. The successor could otherwise neither serve
/// nor win without this node, and the locks would lose their leader too.
pub(super) fn best_candidate(members: &[NodeId], env: &Env<'_>) -> Option<NodeId> {
    let voters = members.iter().filter(|id| env.voters.contains(id));
    if voters.clone().count() <= env.voters.len() / 2 {
        return None;
    }
    highest_priority(voters, env)
}

fn highest_priority<'a>(voters: impl Iterator<Item = &'a NodeId>, env: &Env<'_>) -> Option<NodeId> {
    voters.filter_map(|id| Some((env.directory.candidate_priority(*id)?, *id))).max().map(|(_, id)| id)
}
