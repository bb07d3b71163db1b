//! Detects that the cluster may have forgotten a departed member before this node has caught up with it
//! (rule C19).
//!
//! Members stop sharing a sender's broadcasts when they retire its tombstone. A node that was out of contact
//! until then finds no gap, because it may never hear of that sender. It can only recognise the two causes of
//! a retirement: much time has passed, or many later departures have displaced the tombstone.

use core::time::Duration;

use serde::Serialize;

use super::Members;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::transport::context::{Ctx, Signal};

/// Departures that become known within this many probe intervals form one burst: a minute with `lan`.
const BURST_PERIODS: u32 = 70;
/// A tombstone is retired after half of `forget_after`. A quarter leaves a margin for detection and healing.
const ABSENCE_DIVISOR: u32 = 4;
/// A burst is suspicious at half of the tombstone limit, because the roster's tombstones can take the other
/// half.
const BURST_DIVISOR: usize = 2;

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct UnseenDepartures {
    /// When this node last started. It is owed no broadcast of a member that departed earlier.
    pub(super) started_at: Time,
    /// The departures of the current burst, and its end.
    burst: usize,
    burst_until: Time,
    /// The greatest epoch of any member that was forgotten while it was Down.
    forgotten_epoch: u64,
    /// Until this time, further evidence belongs to the last report.
    reported_until: Time,
}

impl UnseenDepartures {
    /// Handles the end of a pause, or the return of a process that was Down for the time `absence`.
    pub(super) fn on_contact_restored(&mut self, absence: Duration, cx: &mut Ctx<'_>) {
        if absence >= cx.config.membership.forget_after / ABSENCE_DIVISOR {
            self.report(cx);
        }
    }

    pub(super) fn on_failure_forgotten(&mut self, epoch: u64) {
        self.forgotten_epoch = self.forgotten_epoch.max(epoch);
    }

    /// Handles an unknown process. If it is as old as a forgotten one, a partition has outlasted its
    /// tombstone.
    pub(super) fn on_new_member(&mut self, epoch: u64, cx: &mut Ctx<'_>) {
        if epoch <= self.forgotten_epoch {
            self.report(cx);
        }
    }

    fn report(&mut self, cx: &mut Ctx<'_>) {
        if cx.now >= self.reported_until {
            self.reported_until = end_of_burst(cx);
            cx.signals.push(Signal::DeparturesUnseen);
        }
    }
}

fn end_of_burst(cx: &Ctx<'_>) -> Time {
    cx.now + cx.config.membership.probe_interval * BURST_PERIODS
}

impl Members {
    /// Counts a departure that has just become known.
    pub(super) fn count_departure(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        let Some(age) = self.table.get(id).map(|entry| Duration::from_nanos(entry.age(cx.now))) else {
            return;
        };
        let limit = self.shared_tombstones_max(cx.config);
        let unseen = &mut self.unseen;
        if age > cx.now.since(unseen.started_at) {
            return;
        }

        if cx.now >= unseen.burst_until {
            unseen.burst = 0;
        }
        // On a slow link, the departures that this node has missed can keep arriving for a long time.
        if unseen.burst == 0 || cx.now + age > end_of_burst(cx) {
            unseen.burst_until = end_of_burst(cx);
        }

        unseen.burst += 1;
        if unseen.burst > limit / BURST_DIVISOR {
            unseen.report(cx);
        }
    }
}
