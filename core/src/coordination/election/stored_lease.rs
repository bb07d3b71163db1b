//! The contents of `lease.slot`: the lease under which this member votes (rule E3). A trial vote is a write of the
//! same slot, because that tests the disk and promises nothing (rule E32).

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::Election;
use super::waits::LeaseSettings;
use crate::api::boot::Boot;
use crate::api::config::{ElectionConfig, ElectionMode};
use crate::api::error::ConfigError;
use crate::base::id::{NodeId, Slot};
use crate::base::time::nanos;
use crate::membership::swim::{Attempt, Peers};
use crate::transport::context::{Ctx, SmallSlot};
use crate::transport::reconcile::Peer;
use crate::wire::{Reader, TrialVote};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct StoredLease {
    pub(super) slot: SmallSlot,
    trial: Option<Trial>,
}

/// The latest request for a trial vote.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Trial {
    leader: NodeId,
    ticket: u64,
    is_answered: bool,
    is_forwarded: bool,
}

impl StoredLease {
    /// Restores the slot, and returns it with the settings under which the directory may have voted.
    pub(super) fn restore(
        boot: &Boot,
        settings: &ElectionConfig,
    ) -> Result<(Self, Option<LeaseSettings>), ConfigError> {
        let slot = SmallSlot::restore(Slot::Lease, boot);
        let stored = if slot.bytes().is_empty() {
            // Earlier releases store no lease. They have no preset `fast` either, so its lease is probably new.
            let may_have_voted = boot.slot(Slot::Roster).is_some();
            (may_have_voted && settings.lease == ElectionConfig::FAST_LEASE)
                .then(|| LeaseSettings::of(&ElectionConfig::standard()))
        } else {
            Some(decode(slot.bytes()).ok_or(ConfigError::Restored { slot: Slot::Lease })?)
        };

        Ok((Self { slot, trial: None }, stored))
    }

    /// Whether a restart would know of a vote under these settings.
    pub(super) fn covers(&self, settings: &ElectionConfig) -> bool {
        !self.slot.is_pending() && self.slot.bytes() == encode(settings)
    }
}

impl Election {
    /// Stores the lease as soon as no former one matters, and casts a trial vote that has waited for this.
    pub(crate) fn store_lease(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let settings = &cx.config.election;
        if settings.mode != ElectionMode::Lease || !peers.is_running() {
            return;
        }

        self.waits.on_time_passed(cx.now);
        let abstains = self.waits.abstains(cx.now);
        let StoredLease { slot, trial } = &mut self.stored_lease;
        if !self.waits.has_former_lease() {
            slot.write(&encode(settings), cx);
        }

        let awaits_disk = settings.durable && slot.is_pending();
        if let Some(trial) = trial.as_mut().filter(|trial| !trial.is_answered && !abstains && !awaits_disk)
            && let Some(addr) = peers.live_addr(trial.leader)
        {
            trial.is_answered = true;
            let vote = TrialVote { ticket: trial.ticket }.into();
            let attempt = Attempt::retry_if(trial.is_forwarded);
            peers.send(Peer { id: trial.leader, addr }, &vote, attempt, &mut self.rng, cx);
        }
    }

    /// Tests the disk for a stop check, and returns the serial number to wait for (rule J9).
    pub(crate) fn start_test_write(&mut self, cx: &mut Ctx<'_>) -> u64 {
        if cx.config.election.durable { self.stored_lease.slot.rewrite(cx) } else { 0 }
    }

    pub(crate) const fn has_written(&self, serial: u64) -> bool {
        self.stored_lease.slot.has_written(serial)
    }

    /// Starts a trial vote. A repeated request needs no further write.
    pub(crate) fn on_trial_asked(&mut self, leader: NodeId, ticket: u64, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        if !self.electorate.has(leader) {
            return;
        }

        // The leader also forwards each request that it repeats, because the direct link may be broken.
        let is_repeated = self.stored_lease.trial.is_some_and(|trial| trial.ticket == ticket);
        if !is_repeated && cx.config.election.durable {
            self.stored_lease.slot.require_write();
        }
        self.stored_lease.trial =
            Some(Trial { leader, ticket, is_answered: false, is_forwarded: is_repeated });
        self.store_lease(peers, cx);
    }
}

fn encode(settings: &ElectionConfig) -> [u8; 12] {
    let mut bytes = [0; 12];
    bytes[..8].copy_from_slice(&nanos(settings.lease).to_le_bytes());
    bytes[8..].copy_from_slice(&settings.drift_ppm.to_le_bytes());
    bytes
}

/// Decodes the slot. Later releases may append fields.
fn decode(bytes: &[u8]) -> Option<LeaseSettings> {
    let mut reader = Reader::new(bytes);
    let lease = Duration::from_nanos(reader.u64().ok()?);
    let drift_ppm = reader.u32().ok()?;

    let settings = LeaseSettings { lease, drift_ppm };
    settings.config().validate(Duration::ZERO).is_ok().then_some(settings)
}
