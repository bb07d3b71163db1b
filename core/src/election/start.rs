//! The two cases in which a voter knows the past, and can skip the waits after its start (rule E25).

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::Election;
use super::summary::Promises;
use crate::api::boot::Boot;
use crate::base::id::Slot;
use crate::base::time::Time;
use crate::config::{Config, ElectionMode};
use crate::context::Ctx;
use crate::quorum::RosterVersion;
use crate::wire::{LockSummary, Put as _, Reader};

/// What a voter knows about the leases and locks from before its start, until it follows its first roster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Past {
    Unknown,
    /// The application has declared that the cluster is new.
    Empty,
    /// The previous process was the sole voter of this electorate, and has stopped gracefully.
    Saved {
        digest: u64,
        summary: Vec<u8>,
    },
}

impl Past {
    /// Reads the saved summary. It is valid only if no process has started or voted since it was written: every
    /// release stores a greater epoch at its start, and a greater ballot before it votes.
    pub(super) fn restore(boot: &Boot, ceiling: u64) -> Option<Self> {
        let slot = |wanted| boot.restored.iter().find(|(slot, _)| *slot == wanted).map(|(_, bytes)| &**bytes);
        let mut reader = Reader::new(slot(Slot::Locks)?);
        let (epoch, ballot, digest) = (reader.u64().ok()?, reader.u64().ok()?, reader.u64().ok()?);
        let is_current = slot(Slot::Epoch)? == epoch.to_le_bytes() && ballot == ceiling;
        is_current.then(|| Self::Saved { digest, summary: reader.rest().to_vec() })
    }
}

impl Election {
    /// Whether an earlier process has stored a ballot.
    pub(crate) const fn has_ballot(&self) -> bool {
        self.disk.ceiling != 0
    }

    pub(crate) fn declare_new_cluster(&mut self, now: Time) {
        self.past = Past::Empty;
        self.acceptor.votes_from = now;
    }

    pub(crate) fn forget_past(&mut self) {
        self.past = Past::Unknown;
    }

    /// Drops the summary because the electorate has changed, unless this is the one that the past belongs to.
    pub(super) fn reset_summary(&mut self, roster: RosterVersion, now: Time) {
        self.keeper.reset();
        // An attempt that continues with other voters must not inherit from the previous ones.
        (self.promises, self.inherited) = (Promises::default(), None);
        self.publisher.on_new_voters();
        if self.electorate.voters.is_empty() {
            return;
        }
        match core::mem::replace(&mut self.past, Past::Unknown) {
            Past::Empty if roster.number() == 1 => self.keeper.assume(LockSummary::default().encode()),
            Past::Saved { digest, summary } if digest == self.electorate.digest => {
                self.keeper.assume(summary);
                self.acceptor.votes_from = now;
            }
            Past::Unknown | Past::Empty | Past::Saved { .. } => {}
        }
    }

    /// Whether this node is one of several voters that grant leases, and does not vote yet (rule E3).
    pub(crate) fn abstains(&self, config: &Config, now: Time) -> bool {
        let is_voter = config.election.mode == ElectionMode::Lease && self.electorate.has(self.me);
        is_voter && !self.is_sole_voter() && now < self.acceptor.votes_from
    }

    /// Whether this node is the only voter. Voters that were removed still count.
    pub(super) fn is_sole_voter(&self) -> bool {
        self.electorate.voters == [self.me] && self.electorate.majority == 1
    }

    /// Saves the summary of a sole voter that has given up its lease, because it leaves.
    pub(crate) fn save_summary(&mut self, epoch: u64, cx: &mut Ctx<'_>) {
        if !cx.config.election.durable || !self.is_sole_voter() || self.keeper.summary().is_empty() {
            return;
        }
        // If this process joins again, it must invalidate the slot with a greater ballot before it votes.
        self.proposer.hear(self.disk.written);
        self.acceptor.promised = self.acceptor.promised.max(self.disk.written);
        let mut bytes = Vec::new();
        bytes.put_u64s([epoch, self.disk.written, self.electorate.digest]);
        bytes.put(self.keeper.summary());
        self.disk.saves += 1;
        cx.out.store(Slot::Locks, self.disk.saves, &bytes);
    }
}
