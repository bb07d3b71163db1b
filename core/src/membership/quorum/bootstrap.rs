//! Creates the first roster of a cluster from a list of voters that is configured on every host (rule E17).
//!
//! Once all voters run, the first one in the list creates the roster. If no roster appears, the other voters take
//! over, one at a time.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use super::{Evidence, Quorum, Roster, RosterChange, Timer, View, Voters};
use crate::api::boot::Phase;
use crate::api::command::Answer;
use crate::api::config::{Config, ElectionMode};
use crate::api::error::{Field, Rejected};
use crate::api::notice::Notice;
use crate::api::status::{StartupWait, WaitReason};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;
use crate::wire::{Capability, Founders};

/// How many probe intervals the creation and announcement of a roster may take.
const ANNOUNCEMENT_PROBE_INTERVALS: u32 = 9;

/// The author of a first roster and the founders that it lists must be a majority (rule E33).
const FOUNDED_VOTERS_MAX: usize = 2 * (Founders::MAX + 1) - 1;

/// Returns how long a voter waits for the voter ahead of it to create the first roster. The wait has a
/// minimum, because a short `quorum.timeout` may leave too little time to create and announce a roster.
fn fallback_timeout(config: &Config) -> Duration {
    config
        .quorum
        .timeout
        .max(config.first_roster_delay() + config.membership.probe_interval * ANNOUNCEMENT_PROBE_INTERVALS)
}

/// Which member should create the first roster, when all members are configured with the same list of voters.
#[doc(alias = "bootstrap")]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FirstRoster {
    /// A roster already exists, and takes precedence over the list.
    Exists,
    /// Not all listed voters are running yet. The value names the missing ones, any of which may already have a
    /// roster.
    Waits(Vec<String>),
    /// This member should submit the given change, because it is the first voter in the list.
    Own(RosterChange),
    /// The given member will create the roster, because it precedes this node in the list.
    Other(NodeId),
}

impl View<'_> {
    /// Determines which member should create the first roster, given the list of voters that all members
    /// share.
    ///
    /// Use this to show which voters are missing. [`Command::NameVoters`](crate::Command::NameVoters) creates
    /// the roster itself, and lets another voter step in after a timeout, which this method does not show.
    #[must_use]
    pub fn first_roster(self, voters: &[String]) -> FirstRoster {
        let ids: Vec<NodeId> = voters.iter().map(|name| NodeId::from_name(name)).collect();
        match self.first_roster_of(&ids) {
            FirstRoster::Waits(_) => {
                let is_missing = |name: &&String| !self.is_running(NodeId::from_name(name));
                FirstRoster::Waits(voters.iter().filter(is_missing).cloned().collect())
            }
            FirstRoster::Own(_) => FirstRoster::Own(RosterChange::Replace(Roster::of_voters(voters))),
            first @ (FirstRoster::Exists | FirstRoster::Other(_)) => first,
        }
    }

    /// Works like [`first_roster`](Self::first_roster), for members whose ids are not derived from their
    /// names.
    #[must_use]
    pub fn first_roster_of(self, voters: &[NodeId]) -> FirstRoster {
        match self.quorum.creator(voters, self.membership.peers()) {
            Creator::Nobody => FirstRoster::Exists,
            Creator::Undecided => {
                let missing = voters.iter().filter(|id| !self.is_running(**id));
                FirstRoster::Waits(missing.map(NodeId::to_string).collect())
            }
            Creator::Other(id) => FirstRoster::Other(id),
            Creator::Me => {
                let voters = Voters::with_ids(voters.iter().map(|id| (*id, id.to_string())));
                FirstRoster::Own(RosterChange::Replace(voters.roster()))
            }
        }
    }

    fn is_running(self, id: NodeId) -> bool {
        self.quorum.is_running(id, self.membership.peers())
    }
}

/// Which of the named voters creates the first roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Creator {
    /// A roster exists.
    Nobody,
    /// Not all voters are running.
    Undecided,
    Other(NodeId),
    Me,
}

/// This node's part in creating the first roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum Role {
    /// This node must not create a roster.
    Passive,
    /// This node is the first voter in its list.
    First,
    /// This node creates the roster if no other voter does. It waits one timeout, plus one timeout for each
    /// voter with a lower id. The wait is limited because those voters may never take over, for example
    /// if they were given no list of voters.
    Fallback { since: Time, lower_ids: u32 },
}

/// The named voters of a node that has no roster yet.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Bootstrap {
    ids: Vec<NodeId>,
    roster: Roster,
    role: Role,
    /// When the first voter should create the roster, if all voters run.
    expected_at: Option<Time>,
    /// The version of the view when the creator was last determined, the phase, and whether this node had
    /// joined.
    inputs: Option<(u64, Phase, bool)>,
}

impl Quorum {
    pub(crate) fn name_voters(&mut self, voters: &Voters, config: &Config) -> Result<Answer, Rejected> {
        let roster = voters.roster();
        let roster = roster.with_change(RosterChange::Replace(roster.clone()), self.rosters.local.me)?;

        let is_needed = !roster.nodes.is_empty() && !self.has_roster();
        let len = roster.nodes.len();
        if is_needed && config.election.mode == ElectionMode::Lease && len > FOUNDED_VOTERS_MAX {
            return Err(Rejected::TooMany { what: Field::NamedVoters, len, max: FOUNDED_VOTERS_MAX });
        }

        self.rosters.name_voters(&roster);
        self.bootstrap = is_needed.then(|| Bootstrap {
            ids: voters.ids(),
            roster,
            role: Role::Passive,
            expected_at: None,
            inputs: None,
        });
        self.deadlines.cancel(Timer::FirstRoster);
        Ok(Answer::Done)
    }

    /// Whether this node is waiting for the named voters to create a roster.
    pub(crate) const fn is_bootstrapping(&self) -> bool {
        self.bootstrap.is_some()
    }

    /// Whether this node has no roster, is not among the named voters, and has reached none of them.
    pub(crate) fn lacks_named_voters(&self, peers: Peers<'_>) -> bool {
        self.bootstrap
            .as_ref()
            .is_some_and(|bootstrap| !bootstrap.ids.iter().any(|id| self.is_running(*id, peers)))
    }

    /// Starts or cancels the wait before this node creates the roster. Called at the end of each event.
    pub(crate) fn schedule_first_roster(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        if self.has_roster() {
            self.bootstrap = None;
        }
        let Some(mut bootstrap) = self.bootstrap.take() else {
            return self.deadlines.cancel(Timer::FirstRoster);
        };

        let inputs = Some((peers.version(), peers.phase(), peers.has_joined_or_is_alone()));
        if core::mem::replace(&mut bootstrap.inputs, inputs) != inputs {
            let role = self.role(&bootstrap, peers, cx.now);
            if core::mem::replace(&mut bootstrap.role, role) != role {
                self.deadlines.cancel(Timer::FirstRoster);
            }
            if let Some(due) = self.creation_time(role, cx) {
                self.deadlines.arm_by(Timer::FirstRoster, due, cx.now);
            }
            self.announce_delay(&mut bootstrap, peers, cx);
        }
        self.bootstrap = Some(bootstrap);
    }

    /// Notifies the application when the delay before the first roster starts.
    fn announce_delay(&self, bootstrap: &mut Bootstrap, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let has_creator = matches!(self.creator(&bootstrap.ids, peers), Creator::Me | Creator::Other(_));
        if !has_creator || self.is_new_cluster {
            bootstrap.expected_at = None;
        } else if bootstrap.expected_at.is_none() {
            let delay = cx.config.first_roster_delay();
            bootstrap.expected_at = Some(cx.now + delay);
            cx.out.notify(Notice::StartupWait(StartupWait::new(WaitReason::FirstRoster, delay)));
        }
    }

    /// Returns the rest of the delay before the first roster.
    pub(crate) fn first_roster_wait(&self, now: Time) -> Option<StartupWait> {
        let expected_at = self.bootstrap.as_ref()?.expected_at.filter(|at| now < *at)?;
        Some(StartupWait::new(WaitReason::FirstRoster, expected_at.since(now)))
    }

    /// Returns when this node creates the roster if it keeps its role.
    fn creation_time(&self, role: Role, cx: &Ctx<'_>) -> Option<Time> {
        let stable = cx.now + cx.config.first_roster_delay();
        match role {
            Role::Passive => None,
            // Nobody remembers a roster of a cluster that is declared to be new.
            Role::First => Some(if self.is_new_cluster { cx.now } else { stable }),
            Role::Fallback { since, lower_ids } => {
                Some(stable.max(since + fallback_timeout(cx.config) * (lower_ids + 1)))
            }
        }
    }

    pub(super) fn create_first_roster(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Some(mut bootstrap) = self.bootstrap.take() else { return };
        if self.role(&bootstrap, peers, cx.now) == bootstrap.role {
            // If the change is rejected, the wait starts again.
            let change = RosterChange::Replace(bootstrap.roster.clone());
            let _ = self.rosters.change(change, Evidence::View, None, peers, cx);
            bootstrap.role = Role::Passive;
        }

        bootstrap.inputs = None;
        self.is_new_cluster = false;
        self.bootstrap = Some(bootstrap);
    }

    fn role(&self, bootstrap: &Bootstrap, peers: Peers<'_>, now: Time) -> Role {
        // While another process holds this node's name, this node sees no members, and would take their cluster
        // for a new one.
        if peers.phase() == Phase::Waiting {
            return Role::Passive;
        }

        let voters = &bootstrap.ids;
        let may_take_over = match self.creator(voters, peers) {
            Creator::Me => return Role::First,
            Creator::Other(_) => true,
            Creator::Nobody => self.are_all_rosters_stale(voters, peers),
            Creator::Undecided => false,
        };

        let me = self.rosters.local.me;
        if !may_take_over || !voters.contains(&me) || !self.are_all_running(voters, peers) {
            return Role::Passive;
        }

        // Keep the original start time, so that a flapping voter cannot restart this node's wait.
        let since = if let Role::Fallback { since, .. } = bootstrap.role { since } else { now };
        let lower_ids =
            u32::try_from(voters.iter().filter(|id| **id < me).count()).expect("roster size is bounded");
        Role::Fallback { since, lower_ids }
    }

    /// Whether no live member has a verified roster, and no named voter is known to have any roster.
    fn are_all_rosters_stale(&self, voters: &[NodeId], peers: Peers<'_>) -> bool {
        let has_verified_roster =
            peers.live_roster_refs().any(|(_, roster_ref)| roster_ref.is_some() && roster_ref.is_verified);
        !self.has_roster() && !has_verified_roster && !voters.iter().any(|id| peers.roster_ref(*id).is_some())
    }

    /// Rejects a lock request if no leader can ever grant it, or if this node has not joined. With named
    /// voters, the request instead waits for the join and the roster.
    pub(crate) fn require_lock_support(&self, peers: Peers<'_>, cx: &Ctx<'_>) -> Result<(), Rejected> {
        match &self.bootstrap {
            Some(Bootstrap { ids, .. }) if !self.has_roster() => {
                if ids.contains(&self.rosters.local.me) && cx.config.election.mode != ElectionMode::Lease {
                    return Err(Rejected::NoLeases);
                }
            }
            Some(_) | None => self.rosters.require_leases()?,
        }

        match peers.may_publish() {
            Err(Rejected::NotJoined) if !self.rosters.named_voters.is_empty() => Ok(()),
            result => result,
        }
    }

    fn creator(&self, voters: &[NodeId], peers: Peers<'_>) -> Creator {
        let local = &self.rosters.local;
        if local.roster_ref.is_some() || peers.live_roster_refs().any(|(_, roster_ref)| roster_ref.is_some())
        {
            return Creator::Nobody;
        }

        // A majority is not enough: the one missing voter may be the only one that has kept its disk.
        match voters.first().filter(|_| self.are_all_running(voters, peers)) {
            Some(first) if *first == local.me => Creator::Me,
            Some(first) => Creator::Other(*first),
            None => Creator::Undecided,
        }
    }

    fn are_all_running(&self, voters: &[NodeId], peers: Peers<'_>) -> bool {
        voters.iter().all(|id| self.is_running(*id, peers))
    }

    /// Whether a voter runs, and would remain a founder through a crash (rule E33).
    fn is_running(&self, id: NodeId, peers: Peers<'_>) -> bool {
        let is_up =
            (id == self.rosters.local.me && peers.has_joined_or_is_alone()) || peers.voter_addr(id).is_some();
        is_up && !peers.supports(id, Capability::HasUnstoredBoot)
    }
}

#[cfg(test)]
mod tests;
