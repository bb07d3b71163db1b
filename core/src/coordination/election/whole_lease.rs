//! The application's leadership waits for the predecessor's whole lease (rule E39).
//!
//! A lease can end after its shorter term. Locks and registers then follow the successor, because each of their
//! results needs a round. The application's own work has no such check, so a paused machine could continue it.
//!
//! ```text
//! granted proposals ─► `WholeLeases` of each voter ── vote on Prepare ─► `Takeover` ─► token and notice
//! ```

use serde::Serialize;

use super::acceptor::{Grant, Owner, VoteRequest};
use super::encoding::Report;
use super::summary::LeaseName;
use crate::base::time::Time;
use crate::wire::Step;

/// When the leases that a voter has granted would end, if each renewal had requested the whole lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct WholeLeases {
    latest: Option<Grant>,
    /// The end of the earlier ones. A release of the latest lease thus passes the rest of its own wait on.
    earlier_end: Time,
}

impl WholeLeases {
    /// Handles a request. A whole lease that is granted now lasts until `until`.
    pub(super) fn on_request(&mut self, owner: Owner, request: VoteRequest, is_granted: bool, until: Time) {
        let VoteRequest { step, round, ended, .. } = request;
        let is_same = |latest: &Grant| (latest.owner, latest.round) == (owner, round);
        self.latest.take_if(|latest| match step {
            Step::Release => is_same(latest),
            Step::Prepare | Step::Propose => latest.round == ended,
            Step::PreVote => false,
        });

        if step == Step::Propose
            && is_granted
            && let Some(replaced) =
                self.latest.replace(Grant { owner, round, until }).filter(|it| !is_same(it))
        {
            self.extend_earlier(replaced.until);
        }
    }

    /// Ends the latest lease, if it belongs to a process that has left or exited.
    pub(super) fn on_ended(&mut self, owner: Owner) {
        self.latest.take_if(|latest| latest.owner == owner);
    }

    /// Notes that a lease of which this voter knows nothing else may last until `until`.
    pub(super) fn extend_earlier(&mut self, until: Time) {
        self.earlier_end = self.earlier_end.max(until);
    }

    pub(super) fn latest_owner(&self) -> Option<Owner> {
        self.latest.map(|latest| latest.owner)
    }

    /// Continues the grant of this voter's previous process.
    pub(super) const fn resume(&mut self, grant: Option<Grant>) {
        self.latest = grant;
    }

    /// Returns whether a lease other than the voter's valid `grant` has not ended.
    pub(super) fn outlast(&self, grant: Option<Time>, now: Time) -> bool {
        now < self.earlier_end || grant.is_none() && self.latest.is_some_and(|latest| now < latest.until)
    }

    /// Returns the report of a voter whose summary belongs to the lease `summarised`, without an age.
    pub(super) fn report(&self, summarised: Option<LeaseName>, now: Time) -> Report {
        let end = self.latest.map_or(self.earlier_end, |latest| latest.until.max(self.earlier_end));
        let latest = self.latest.map(|latest| LeaseName::new(latest.owner, latest.round));
        let is_of_latest_lease = self.earlier_end <= now && latest == summarised;
        Report { lease_rest: end.since(now), is_of_latest_lease, ..Report::default() }
    }
}

/// When the application of a candidate may start to lead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Takeover {
    /// The end of the latest leases of the electors, and that of all others.
    latest_end: Time,
    others_end: Time,
}

impl Takeover {
    /// Handles a vote that grants the Prepare.
    pub(super) fn on_vote(&mut self, report: Report, now: Time) {
        let end = if report.is_of_latest_lease { &mut self.latest_end } else { &mut self.others_end };
        *end = (*end).max(now + report.lease_rest);
    }

    /// Records that the lease which all electors have named as the previous one can no longer be in use.
    pub(super) const fn on_predecessor_ended(&mut self) {
        self.latest_end = Time::ZERO;
    }

    pub(super) fn begins_at(&self) -> Time {
        self.latest_end.max(self.others_end)
    }
}
