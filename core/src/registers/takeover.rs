//! Decides from the responses to a Prepare which table a new leader continues (rules I3 and I7).

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::env::Env;
use super::message::{Ack, Process, ReplicaSet, Stamp};
use super::quorum::{Quorum, count_responses};
use super::rounds::Rounds;
use crate::api::register::{Recovery, RegisterState};
use crate::base::id::NodeId;
use crate::base::limits::REPLICAS_MAX;

/// The table that a new leader continues.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Takeover {
    /// The member that has the table.
    pub(super) source: NodeId,
    pub(super) stamp: Stamp,
    pub(super) era: u64,
    /// The replica set to start with, if the table is created or recovered.
    pub(super) first_set: Option<ReplicaSet>,
}

/// The reason why a leader cannot take over.
#[derive(Debug)]
pub(super) enum Obstacle {
    /// More responses are needed.
    Waiting,
    /// An operator must act.
    Blocked(RegisterState),
    NothingToRecover,
}

/// Chooses the table. The requested recovery applies only if the registers cannot continue without it.
pub(super) fn choose_table(
    rounds: &mut Rounds,
    recovery: Option<Recovery>,
    env: &Env<'_>,
) -> Result<Takeover, Obstacle> {
    // Wait for a majority of the voters in any case. Former replicas that return after a recovery could
    // otherwise form a quorum among themselves.
    let has_answered = |id: &&NodeId| rounds.response(**id).is_some() || env.directory.has_old_release(**id);
    if rounds.response(env.me).is_none()
        || env.voters.iter().filter(has_answered).count() <= env.voters.len() / 2
    {
        return Err(Obstacle::Waiting);
    }

    let responses = rounds.latest_acks().filter(|(id, _)| rounds.response(*id).is_some());
    let latest =
        responses.max_by_key(|(_, ack)| ack.status.current_stamp()).map(|(id, ack)| (id, ack.clone()));
    let latest = latest.filter(|(_, ack)| ack.status.current_stamp().exists() && !ack.sets.is_empty());

    let result = match &latest {
        Some((source, ack)) => continue_table(rounds, *source, ack, env),
        None => create_table(rounds, env),
    };
    match (result, recovery) {
        (Err(_), Some(recovery)) => recover_table(rounds, recovery, latest.map(|(source, _)| source), env),
        (result, _) => result,
    }
}

/// Requires a quorum of the replica sets in the latest table, which may differ from the voters (rule I3).
fn continue_table(
    rounds: &mut Rounds,
    source: NodeId,
    latest: &Ack,
    env: &Env<'_>,
) -> Result<Takeover, Obstacle> {
    for id in latest.sets.iter().flat_map(ReplicaSet::keys) {
        rounds.add_follower(*id);
    }

    match count_responses(&latest.sets, |id| rounds.response(id)) {
        Quorum::Majority => {}
        Quorum::Lost(wiped) => return Err(Obstacle::Blocked(RegisterState::NeedsRecovery(wiped))),
        Quorum::NeedsAll(mut needed) => {
            // All replicas may have been restored from backups that predate a later replica set.
            needed.extend(env.voters);
            if !rounds.confirm_attendance(&needed) {
                return Err(Obstacle::Waiting);
            }
        }
    }

    let stamp = latest.status.stamp;
    Ok(Takeover { source, stamp, era: stamp.era, first_set: None })
}

/// Creates an empty table, unless any member may have the only copy of an earlier table (rule I7).
fn create_table(rounds: &mut Rounds, env: &Env<'_>) -> Result<Takeover, Obstacle> {
    let holders = env.directory.table_holders();
    for id in &holders {
        rounds.add_follower(*id);
    }
    let first_set = first_set(rounds, env)?;

    let has_foreign_table = rounds.latest_acks().any(|(_, ack)| ack.status.stamp.exists());
    if has_foreign_table || holders.iter().any(|id| rounds.response(*id).is_none()) {
        let has_no_table = |id: &NodeId| rounds.response(*id).is_some_and(|status| !status.stamp.has_data());
        let empty: Vec<NodeId> = env.voters.iter().copied().filter(has_no_table).collect();
        let lacking = if empty.is_empty() { env.voters.to_vec() } else { empty };
        return Err(Obstacle::Blocked(RegisterState::NeedsRecovery(lacking)));
    }

    Ok(Takeover { source: env.me, stamp: Stamp::default(), era: 0, first_set: Some(first_set) })
}

/// Starts a new era from the copy that the operator has chosen (rule I7).
fn recover_table(
    rounds: &mut Rounds,
    recovery: Recovery,
    latest_holder: Option<NodeId>,
    env: &Env<'_>,
) -> Result<Takeover, Obstacle> {
    if let Recovery::From(id) = recovery {
        rounds.add_follower(id);
    }
    let first_set = Some(first_set(rounds, env)?);
    let era = rounds.ballot.round;

    let source = match recovery {
        Recovery::Empty => return Ok(Takeover { source: env.me, stamp: Stamp::default(), era, first_set }),
        Recovery::Latest => latest_holder.ok_or(Obstacle::NothingToRecover)?,
        Recovery::From(id) => id,
    };
    let stamp = rounds.response(source).ok_or(Obstacle::Waiting)?.stamp;
    if stamp.has_data() {
        Ok(Takeover { source, stamp, era, first_set })
    } else {
        Err(Obstacle::NothingToRecover)
    }
}

/// Returns the first replica set of an era, once all voters and all live holders of a table have responded.
///
/// The set admits no process, so its first commit needs all voters too.
fn first_set(rounds: &mut Rounds, env: &Env<'_>) -> Result<ReplicaSet, Obstacle> {
    if env.voters.len() > REPLICAS_MAX {
        return Err(Obstacle::Blocked(RegisterState::TooManyVoters));
    }
    if rounds.missing().iter().any(|id| env.reachable_boot(*id).is_some())
        || !rounds.confirm_attendance(env.voters)
    {
        return Err(Obstacle::Waiting);
    }

    let mut set = ReplicaSet::new();
    for id in env.voters {
        let status = rounds.response(*id).ok_or(Obstacle::Waiting)?;
        set.insert(*id, Process { boot: 0, ..status.process });
    }
    Ok(set)
}
