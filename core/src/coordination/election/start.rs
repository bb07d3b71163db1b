//! The waits of a voter after a start or a rejoin, and the cases in which it can skip them (rules E3 and
//! E25).

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::Election;
use super::saved::{Proof, SavedState, SavedVotes};
use super::summary::Promises;
use super::waits::{Cause, SeenVoter, Wait};
use crate::api::action::Notice;
use crate::api::boot::Boot;
use crate::api::config::{Config, ElectionMode};
use crate::api::roster::Roster;
use crate::api::status::{StartupWait, WaitReason};
use crate::base::id::Slot;
use crate::base::time::{Time, nanos};
use crate::membership::quorum::LocalRoster;
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;
use crate::wire::LockSummary;

/// How long a sole voter's saved summary stays valid, in lease durations. A replacement process that runs
/// without this disk cannot grant a lock within this time: it abstains for one lease, and then waits four
/// leases for unknown locks to expire.
const SAVED_SUMMARY_LEASES: u32 = 5;

/// No wait exceeds this many of the local leases, unless a longer lease causes it.
pub(crate) const USUAL_WAIT_LEASES: u32 = 5;

/// What a voter knows about the leases and locks that existed before it started. The voter uses this state
/// once, for its first roster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum PriorState {
    Unknown,
    /// The application has declared that the cluster is new.
    Empty,
    /// The previous process has left gracefully, and no process has used the disk since.
    Saved(Box<Predecessor>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Predecessor {
    state: SavedState,
    /// The time of this process's first event.
    restored_at: Time,
    /// The time between the creation of the node and that event, which may or may not have passed.
    creation_delay: Duration,
    /// The predecessor had stopped at least this long before.
    stopped_for: Duration,
}

impl Predecessor {
    const fn votes(&self) -> Option<SavedVotes> {
        if let Proof::Votes(votes) = self.state.proof { Some(votes) } else { None }
    }
}

/// Whether this process owns its member id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum IdOwnership {
    /// The process has never owned the id.
    New,
    /// The process owns the id, or knows that no other process has voted with the id.
    Continuous,
    /// The process left the cluster at this time.
    Left(Time),
}

impl PriorState {
    /// Accepts a saved state only if no process has started or voted since it was written. Both cases are
    /// detectable, because all versions store a greater epoch when they start, and a greater ballot before they
    /// vote.
    pub(super) fn restore(state: SavedState, boot: &Boot, stored_ballot: u64, now: Time) -> Self {
        let stored_epoch = boot.restored.iter().find(|(slot, _)| *slot == Slot::Epoch);
        let has_same_epoch = stored_epoch.is_some_and(|(_, bytes)| *bytes == state.epoch.to_le_bytes());

        // If the wall clock was set back, the length of the stop is unknown.
        let is_set_back = matches!(state.proof, Proof::ShortStop { stopped_at } if stopped_at > boot.epoch);
        if !has_same_epoch || state.ballot != stored_ballot || is_set_back {
            return Self::Unknown;
        }
        Self::Saved(Box::new(Predecessor {
            state,
            restored_at: now,
            creation_delay: Duration::ZERO,
            stopped_for: Duration::ZERO,
        }))
    }
}

impl Election {
    /// Counts the wall clock and the pause of a saved state from the node's first event, `delay` after its creation.
    pub(crate) fn on_first_event(&mut self, delay: Duration, now: Time) {
        self.wall_clock.anchor(now);
        self.waits.on_first_event(delay);
        self.reports_no_quorum_from = self.reports_no_quorum_from + delay;

        if let PriorState::Saved(predecessor) = &mut self.prior_state {
            predecessor.restored_at = now;
            predecessor.creation_delay = delay;
        }
    }

    /// Whether this or an earlier process has stored a ballot.
    pub(crate) fn has_ballot(&self) -> bool {
        self.ballot.written() != 0
    }

    pub(crate) fn declare_new_cluster(&mut self, now: Time) {
        self.prior_state = PriorState::Empty;
        self.waits.on_past_known(now);
        self.id_ownership = IdOwnership::Continuous;
    }

    /// Returns the boot number of the previous process, if its saved votes show that it has left.
    pub(crate) fn saved_boot(&self) -> Option<u64> {
        let PriorState::Saved(predecessor) = &self.prior_state else { return None };
        predecessor.votes().map(|votes| votes.boot)
    }

    /// Counts the time for which the process that has saved its votes has been stopped.
    pub(crate) fn on_predecessor_ended(&mut self, boot: u64, stopped_for: Duration, now: Time) {
        if let PriorState::Saved(predecessor) = &mut self.prior_state
            && predecessor.votes().is_some_and(|votes| votes.boot == boot)
        {
            predecessor.stopped_for = stopped_for.saturating_sub(now.since(predecessor.restored_at));
        }
    }

    /// Whether this voter would skip the start-up waits if it were a founder. No process has then voted with its
    /// disk.
    pub(crate) fn may_be_founder(&self, cx: &Ctx<'_>) -> bool {
        self.is_in_first_run && cx.trusts_disk() && !self.has_ballot() && self.is_voter(cx.config)
    }

    /// Skips the start-up waits, because this process is older than every lease and lock of its generation.
    pub(crate) fn on_founded(&mut self, now: Time) {
        self.is_in_first_run = false;
        self.waits.on_founded(now);
        self.schedule.is_first_election = true;
        self.inputs = None;
        if self.summary_store.summary().is_empty() {
            self.summary_store.assume(LockSummary::default().encode());
        }
    }

    /// Starts the period in which this voter abstains. The period begins when this process takes its id,
    /// because another process may have voted with the id until then (rule E3).
    pub(crate) fn on_started(&mut self, epoch: u64, cx: &mut Ctx<'_>) {
        let settings = &cx.config.election;
        let left_at = match core::mem::replace(&mut self.id_ownership, IdOwnership::Continuous) {
            IdOwnership::Left(at) => at,
            IdOwnership::Continuous => return,
            IdOwnership::New => {
                self.waits.on_started(self.has_ballot(), cx.now);
                return self.apply_prior_state(cx);
            }
        };

        // If this process was away for less than a lease, no other process can have voted with its id,
        // because that process would still have been abstaining.
        let absence = cx.now.since(left_at);
        if settings.mode != ElectionMode::Lease || absence < settings.lease {
            return;
        }

        let floor = epoch.max(self.clock_round(cx.now));
        self.acceptor.floor = self.acceptor.floor.max(floor);
        self.proposer.observe_round(floor);

        if !self.is_sole_voter() || absence > settings.lease * SAVED_SUMMARY_LEASES {
            self.waits.on_rejoined(cx.now);
            self.summary_store.reset();

            // A restart must not resume the votes that the leave has saved. A greater ballot voids them (rule
            // E25).
            if self.summary_writes > 0 {
                self.ballot.cover(0, 0, cx);
            }
        }
    }

    /// Passes the leases that the voters advertise to the waits.
    pub(crate) fn on_voters_seen(&mut self, local: &LocalRoster, peers: Peers<'_>, now: Time) {
        let seen = |(id, _)| SeenVoter {
            id,
            boot: peers.boot_of(id),
            grant: peers.grant_of(id),
            has_left: peers.boot_of_left_member(id).is_some(),
            leads: peers.candidate(id).is_some_and(|(_, _, candidacy)| candidacy.leads != 0),
        };
        let voters: Vec<SeenVoter> = local.roster.iter().flat_map(Roster::voters).map(seen).collect();
        self.waits.on_voters_seen(&voters, now);
    }

    /// Returns when the locks have expired that voters with a longer lease may have granted. This node must have
    /// just won the lease.
    pub(crate) fn longer_leases_end(&self) -> Time {
        self.waits.unknown_locks(self.are_histories_complete).map_or(Time::ZERO, |wait| wait.until)
    }

    /// Names the voter whose longer lease has extended a leader's wait for unknown locks, if one has.
    pub(crate) fn explain_lock_wait(&self, wait: StartupWait, config: &Config) -> StartupWait {
        let is_extended = wait.remaining > config.election.grant() * USUAL_WAIT_LEASES;
        let cause = self.waits.unknown_locks(false).filter(|_| is_extended).map(|longer| longer.cause);
        StartupWait { voter: cause.and_then(|cause| cause.voter(self.me)), ..wait }
    }

    /// Returns the wait of another voter that keeps this one from being elected.
    pub(crate) fn announced_wait(&self, now: Time) -> Option<StartupWait> {
        let (voter, until) = self.health.announced_wait()?;
        Some(StartupWait {
            voter: Some(voter),
            ..StartupWait::new(WaitReason::AbstainingVoter, until.since(now))
        })
    }

    pub(crate) fn on_stopped(&mut self, now: Time) {
        self.is_in_first_run = false;
        self.is_leaving = false;
        if self.id_ownership == IdOwnership::Continuous {
            self.id_ownership = IdOwnership::Left(now);
        }
    }

    pub(crate) fn forget_prior_state(&mut self) {
        self.is_in_first_run = false;
        self.prior_state = PriorState::Unknown;
    }

    /// Drops the summary of held locks because the voters have changed. The summary is then initialised from
    /// `prior_state`, if that state applies to the new voters.
    pub(super) fn reset_summary(&mut self, cx: &Ctx<'_>) {
        self.summary_store.reset();

        // An election that continues with the new voters must not use the previous voters' lock summaries.
        self.promises = Promises::default();
        self.inherited = None;
        self.publisher.on_new_voters();
        self.apply_prior_state(cx);
    }

    /// Uses the prior state, as soon as the voters are known and this process has its id.
    fn apply_prior_state(&mut self, cx: &Ctx<'_>) {
        let Some((roster, generation)) = self.summary_roster else { return };
        if self.electorate.voters.is_empty() || self.id_ownership == IdOwnership::New {
            return;
        }

        match core::mem::replace(&mut self.prior_state, PriorState::Unknown) {
            PriorState::Empty if roster.number() == 1 => {
                self.summary_store.assume(LockSummary::default().encode())
            }
            PriorState::Saved(predecessor) if predecessor.state.digest == self.electorate.digest => {
                match predecessor.state.proof {
                    Proof::ShortStop { stopped_at } => self.resume_short_stop(*predecessor, stopped_at, cx),
                    Proof::Votes(votes) if cx.trusts_disk() && votes.generation == generation => {
                        self.resume_votes(*predecessor, votes, cx);
                    }
                    Proof::Votes(_) => {}
                }
            }
            PriorState::Unknown | PriorState::Empty | PriorState::Saved(_) => {}
        }
    }

    fn resume_short_stop(&mut self, predecessor: Predecessor, stopped_at: u64, cx: &Ctx<'_>) {
        let valid_for = nanos(cx.config.election.lease * SAVED_SUMMARY_LEASES);

        // Here the longer stop is the safe assumption.
        let latest_reading = self.wall_clock.at(cx.now + predecessor.creation_delay);
        if stopped_at >= latest_reading.saturating_sub(valid_for) {
            self.summary_store.assume(predecessor.state.summary);
            self.waits.on_past_known(cx.now);
        }
    }

    /// Continues like a process that was paused. If the pause was longer than this node knows, the voter is only
    /// stricter than necessary.
    fn resume_votes(&mut self, predecessor: Predecessor, votes: SavedVotes, cx: &Ctx<'_>) {
        let pause = predecessor.stopped_for.saturating_add(cx.now.since(predecessor.restored_at));
        let grant = cx.config.election.grant();
        let until = cx.now + grant.saturating_sub(pause);

        votes.resume(&mut self.acceptor, until);
        self.waits.on_votes_resumed(until, cx.now);
        self.summary_store.resume(predecessor.state.summary, until, pause.saturating_sub(grant));
    }

    /// Whether this node is one of several voters that grant leases, and may still refuse the leader because of
    /// its start (rule E3).
    pub(crate) fn abstains(&self, config: &Config, now: Time) -> bool {
        self.is_voter(config) && !self.is_sole_voter() && self.waits.may_refuse_leader(now)
    }

    /// Returns the wait that this voter's own state shows.
    pub(crate) fn startup_wait(&self, config: &Config, now: Time) -> Option<StartupWait> {
        if !self.is_voter(config) {
            return None;
        }
        if self.waits.abstains(now) {
            return Some(self.abstention(now));
        }

        // The summary is current only while a leader renews it.
        self.acceptor.granted_until(now)?;
        let leases = LockSummary::decode(self.summary_store.summary())?.saturated_leases()?;

        // It cannot express a wait for a longer lease, but this voter has seen what the leader has.
        let longer =
            self.waits.unknown_locks(self.waits.has_complete_history()).map(|wait| wait.until.since(now));
        let remaining = longer.unwrap_or_default().max(config.election.grant() * leases.into());
        Some(self.explain_lock_wait(StartupWait::new(WaitReason::UnknownLocks, remaining), config))
    }

    fn abstention(&self, now: Time) -> StartupWait {
        let Wait { until, cause } = self.waits.abstention();
        let former_lease = if let Cause::FormerLease(lease) = cause { Some(lease) } else { None };
        StartupWait {
            reason: WaitReason::Abstention,
            remaining: until.since(now),
            former_lease,
            voter: cause.voter(self.me),
        }
    }

    /// Notifies the application of each period in which this voter abstains, and again if its end moves.
    pub(crate) fn report_abstention(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let until = self.waits.abstention().until;
        let is_unreported = cx.now < until && self.reported_abstention != until;
        if is_unreported && peers.is_running() && self.is_voter(cx.config) {
            self.reported_abstention = until;
            cx.out.notify(Notice::StartupWait(self.abstention(cx.now)));
        }
    }

    /// Returns the token of this node's lease if it is valid now. A bully leader has no lease.
    pub(crate) fn lease_token(&self, cx: &Ctx<'_>) -> Option<u64> {
        if cx.config.election.mode == ElectionMode::Lease { self.leads(cx.config, cx.now) } else { None }
    }

    /// Whether this node takes part in granting leases.
    pub(crate) fn is_voter(&self, config: &Config) -> bool {
        config.election.mode == ElectionMode::Lease && self.electorate.has(self.me)
    }

    /// Whether this node is the only voter. Voters that were removed still count.
    pub(super) fn is_sole_voter(&self) -> bool {
        self.electorate.voters == [self.me] && self.electorate.majority == 1
    }

    /// Whether this voter would save its votes if it left now.
    fn saves_votes(&self, cx: &Ctx<'_>) -> bool {
        // An abstaining voter does not know what its predecessor has granted.
        cx.trusts_disk() && self.is_voter(cx.config) && self.is_confirmed && !self.waits.abstains(cx.now)
    }

    /// Whether a leave now would make locks wait after the next start. That is also so during an election,
    /// because a candidate that proposes its lease has dropped its summary, and needs a majority to get another.
    pub(crate) fn awaits_unlocks(&self, cx: &Ctx<'_>) -> bool {
        let may_know_locks = || self.summary_store.summary() != LockSummary::default().encode();
        self.saves_votes(cx) && (may_know_locks() || self.acceptor.awaits_proposal(cx.now))
    }

    /// Keeps this node from starting an election, which its leave would interrupt.
    pub(crate) const fn stop_standing(&mut self) {
        self.is_leaving = true;
    }

    /// Saves this voter's state to disk, when it is leaving and has released its lease.
    pub(crate) fn save_state(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let summary = self.summary_store.summary();
        let proof = if let Some((_, generation)) = self.summary_roster.filter(|_| self.saves_votes(cx)) {
            Proof::Votes(SavedVotes::of(&self.acceptor, generation, peers.boot(), cx.now))
        } else if cx.config.election.durable && self.is_sole_voter() && !summary.is_empty() {
            Proof::ShortStop { stopped_at: self.wall_clock.at(cx.now) }
        } else {
            return;
        };

        let ballot = self.ballot.written();
        let state = SavedState {
            epoch: peers.epoch(),
            ballot,
            digest: self.electorate.digest,
            proof,
            summary: summary.into(),
        };
        self.ballot.on_saved(ballot);
        self.summary_writes += 1;
        cx.out.store(Slot::Locks, self.summary_writes, &state.encode());
    }
}
