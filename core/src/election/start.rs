//! The waits of a voter after a start or a rejoin, and the cases in which it can skip them (rules E3 and
//! E25).

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::Election;
use super::summary::Promises;
use crate::api::boot::{Boot, PLAUSIBLE_EPOCH_END};
use crate::base::id::Slot;
use crate::base::time::{Time, nanos};
use crate::config::{Config, ElectionMode};
use crate::context::Ctx;
use crate::quorum::RosterVersion;
use crate::wire::{LockSummary, Put as _, Reader};

/// The format marker in the first field of `locks.slot`. Version 0.1.2 expects its epoch in that field, so it
/// ignores a slot with this marker.
const SAVED_SUMMARY_FORMAT: u64 = u64::MAX;

/// How long a saved summary of held locks stays valid, in lease durations. A replacement process that runs
/// without this disk cannot grant a lock within this time: it abstains for one lease, and then waits four
/// leases for unknown locks to expire.
const SAVED_SUMMARY_LEASES: u32 = 5;

/// What a voter knows about the leases and locks that existed before it started. The voter uses this state
/// once, for its first roster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum PriorState {
    Unknown,
    /// The application has declared that the cluster is new.
    Empty,
    /// The previous process was the sole voter of this electorate, and has stopped gracefully.
    Saved {
        digest: u64,
        /// The wall clock at the stop, in nanoseconds.
        stopped_at: u64,
        summary: Vec<u8>,
    },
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
    /// Reads the saved lock summary, which is valid only if no process has started or voted since it was
    /// written. Both cases are detectable, because all versions store a greater epoch when they start and a
    /// greater ballot before they vote.
    pub(super) fn restore(boot: &Boot, stored_ballot: u64) -> Option<Self> {
        let slot = |wanted| boot.restored.iter().find(|(slot, _)| *slot == wanted).map(|(_, bytes)| &**bytes);
        let mut reader = Reader::new(slot(Slot::Locks)?);
        if reader.u64().ok()? != SAVED_SUMMARY_FORMAT {
            return None;
        }

        let epoch = reader.u64().ok()?;
        let ballot = reader.u64().ok()?;
        let digest = reader.u64().ok()?;
        let stopped_at = reader.u64().ok()?;

        // Reject the summary if the wall clock was set back, because the downtime is then unknown.
        let is_current = slot(Slot::Epoch)? == epoch.to_le_bytes() && ballot == stored_ballot;
        let is_valid = is_current && stopped_at <= boot.epoch;
        is_valid.then(|| Self::Saved { digest, stopped_at, summary: reader.rest().to_vec() })
    }
}

impl Election {
    /// Whether this or an earlier process has stored a ballot.
    pub(crate) fn has_ballot(&self) -> bool {
        self.ballot.written() != 0
    }

    pub(crate) fn declare_new_cluster(&mut self, now: Time) {
        self.prior_state = PriorState::Empty;
        self.acceptor.abstains_until = now;
        self.id_ownership = IdOwnership::Continuous;
    }

    /// Starts the period in which this voter abstains. The period begins when this process takes its id,
    /// because another process may have voted with the id until then (rule E3).
    pub(crate) fn on_started(&mut self, epoch: u64, cx: &Ctx<'_>) {
        let settings = &cx.config.election;
        let left_at = match core::mem::replace(&mut self.id_ownership, IdOwnership::Continuous) {
            IdOwnership::Left(at) => at,
            IdOwnership::Continuous => return,
            IdOwnership::New => {
                self.acceptor.abstains_until = cx.now + settings.grant();
                return;
            }
        };

        // If this process was away for less than a lease, no other process can have voted with its id,
        // because that process would still have been abstaining.
        let absence = cx.now.since(left_at);
        if settings.mode != ElectionMode::Lease || absence < settings.lease {
            return;
        }

        let floor = epoch.max(self.wall_clock.at(cx.now).min(PLAUSIBLE_EPOCH_END - 1));
        self.acceptor.floor = self.acceptor.floor.max(floor);
        self.proposer.observe_round(floor);

        if !self.is_sole_voter() || absence > settings.lease * SAVED_SUMMARY_LEASES {
            self.acceptor.abstains_until = cx.now + settings.grant();
            self.summary_store.reset();
        }
    }

    pub(crate) fn on_stopped(&mut self, now: Time) {
        if self.id_ownership == IdOwnership::Continuous {
            self.id_ownership = IdOwnership::Left(now);
        }
    }

    pub(crate) fn forget_prior_state(&mut self) {
        self.prior_state = PriorState::Unknown;
    }

    /// Drops the summary of held locks because the voters have changed. The summary is then initialised from
    /// `prior_state`, if that state applies to the new voters.
    pub(super) fn reset_summary(&mut self, roster: RosterVersion, cx: &Ctx<'_>) {
        self.summary_store.reset();

        // An election that continues with the new voters must not use the previous voters' lock summaries.
        self.promises = Promises::default();
        self.inherited = None;
        self.publisher.on_new_voters();

        if self.electorate.voters.is_empty() {
            return;
        }

        let valid_for = nanos(cx.config.election.lease * SAVED_SUMMARY_LEASES);
        let oldest_stop = self.wall_clock.at(cx.now).saturating_sub(valid_for);
        match core::mem::replace(&mut self.prior_state, PriorState::Unknown) {
            PriorState::Empty if roster.number() == 1 => {
                self.summary_store.assume(LockSummary::default().encode())
            }
            PriorState::Saved { digest, stopped_at, summary }
                if digest == self.electorate.digest && stopped_at >= oldest_stop =>
            {
                self.summary_store.assume(summary);
                self.acceptor.abstains_until = cx.now;
                self.id_ownership = IdOwnership::Continuous;
            }
            PriorState::Unknown | PriorState::Empty | PriorState::Saved { .. } => {}
        }
    }

    /// Whether this node is one of several voters that grant leases, and does not vote yet (rule E3).
    pub(crate) fn abstains(&self, config: &Config, now: Time) -> bool {
        self.is_voter(config) && !self.is_sole_voter() && now < self.acceptor.abstains_until
    }

    /// Whether this node takes part in granting leases.
    pub(crate) fn is_voter(&self, config: &Config) -> bool {
        config.election.mode == ElectionMode::Lease && self.electorate.has(self.me)
    }

    /// Whether this node is the only voter. Voters that were removed still count.
    pub(super) fn is_sole_voter(&self) -> bool {
        self.electorate.voters == [self.me] && self.electorate.majority == 1
    }

    /// Saves the summary of held locks to disk, when a sole voter is leaving and has released its lease.
    pub(crate) fn save_summary(&mut self, epoch: u64, cx: &mut Ctx<'_>) {
        if !cx.config.election.durable || !self.is_sole_voter() || self.summary_store.summary().is_empty() {
            return;
        }

        // Use up the rounds that the stored ballot covers. If this process rejoins, it must then store a
        // greater ballot before it votes, which invalidates the saved summary.
        let ballot = self.ballot.written();
        self.proposer.observe_round(ballot);
        self.acceptor.promised = self.acceptor.promised.max(ballot);

        let mut bytes = Vec::new();
        bytes.put_u64s([
            SAVED_SUMMARY_FORMAT,
            epoch,
            ballot,
            self.electorate.digest,
            self.wall_clock.at(cx.now),
        ]);
        bytes.put(self.summary_store.summary());
        self.summary_writes += 1;
        cx.out.store(Slot::Locks, self.summary_writes, &bytes);
    }
}
