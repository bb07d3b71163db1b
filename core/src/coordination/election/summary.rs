//! How the summary of the held locks passes from a leader through the voters to its successor (rule E24).
//!
//! ```text
//! lock table ─► `SummaryPublisher` ── renewal ─► `SummaryStore` of each voter
//!                                                   └── vote on Prepare ─► `Promises` ─► next lock table
//! ```
//!
//! A voter has either no summary, or one that is at least as recent as each renewal that it has granted. A
//! successor that gets a summary from every voter of its majority therefore knows all locks that may be held.

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;
use smallvec::SmallVec;

use super::acceptor::{Owner, VoteRequest};
use super::proposer::OPEN_REQUESTS_MAX;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::wire::{LeaseTrailer, LockSummary, Step};

/// One wire field carries either a cookie or the age of a lock summary in milliseconds. This bit is set if
/// the value is a cookie.
const COOKIE_BIT: u64 = 1 << 63;

/// Whether an exchange with the voters, which began at `sent`, has taken less than half a lease.
///
/// A renewal or an election may transfer the summary of held locks only if it is this fast. Otherwise a
/// candidate with a lower round could inherit an outdated summary:
///
/// 1. Voter A reports its summary to the candidate.
/// 2. Voters A and B grant a renewal that carries a newer summary.
/// 3. Voter B restarts, and elects the candidate.
fn is_within_half_lease(sent: Time, lease: Duration, now: Time) -> bool {
    now.since(sent) < lease / 2
}

fn saturating_millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

/// Identifies a lease in a vote, where it takes the place of a summary (rule E37).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct LeaseName([u8; 25]);

impl LeaseName {
    /// The first byte, which is not the format of any summary.
    const MARKER: u8 = 0;

    pub(super) fn new(owner: Owner, round: u64) -> Self {
        let mut bytes = [Self::MARKER; 25];
        bytes[1..].copy_from_slice([round, owner.id.0, owner.boot].map(u64::to_le_bytes).as_flattened());
        Self(bytes)
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }
}

/// A voter's copy of the leader's summary of held locks.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct SummaryStore {
    /// The owner and the round of the lease that the summary belongs to.
    lease: Option<(Owner, u64)>,
    /// The lease whose summary this voter had when it accepted `lease` (rule E37).
    previous: Option<LeaseName>,
    /// The ticket (sequence number) of the latest request for `lease`.
    ticket: u64,
    /// A number that changes whenever this store is reset. By echoing the number, a leader proves that it
    /// sent its request after the reset.
    cookie: u64,
    /// The encoded summary; empty if there is none.
    summary: Vec<u8>,
    /// The time from which the lock summary's age is measured. No request that this voter has received
    /// extends a lease beyond this time (rule E30).
    age_measured_from: Time,
    /// The age in milliseconds that the summary had reached by then, while this voter was stopped.
    initial_age: u32,
}

impl SummaryStore {
    /// Creates a voter without a summary. `random` must differ between processes.
    pub(super) const fn new(random: u64) -> Self {
        Self {
            lease: None,
            previous: None,
            ticket: 0,
            cookie: random >> 2 | COOKIE_BIT,
            summary: Vec::new(),
            age_measured_from: Time::MAX,
            initial_age: 0,
        }
    }

    /// Drops the summary, and ignores the summaries of all requests that were sent until now.
    pub(super) fn reset(&mut self) {
        self.lease = None;
        self.previous = None;
        self.cookie += 1;
        self.summary.clear();
    }

    /// Stores a lock summary that did not come from a leader. The first accepted request replaces it.
    pub(super) fn assume(&mut self, summary: Vec<u8>) {
        self.reset();
        self.summary = summary;
        self.age_measured_from = Time::MAX;
        self.initial_age = 0;
    }

    /// Stores the summary of this voter's previous process. It has the age `age` at the time `at`.
    pub(super) fn resume(&mut self, summary: Vec<u8>, at: Time, age: Duration) {
        self.assume(summary);
        self.age_measured_from = at;
        self.initial_age = saturating_millis(age);
    }

    pub(super) fn summary(&self) -> &[u8] {
        &self.summary
    }

    fn lease_name(&self) -> Option<LeaseName> {
        self.lease.map(|(owner, round)| LeaseName::new(owner, round))
    }

    /// Whether this is the latest lease that this voter has accepted, or the one before it.
    pub(super) fn knows(&self, lease: LeaseName) -> bool {
        [self.lease_name(), self.previous].contains(&Some(lease))
    }

    /// Handles a request. `is_accepted` is true if the voter has granted the request or is still abstaining.
    /// `grant_end` is the expiry time of a whole lease granted now.
    pub(super) fn on_request(
        &mut self,
        owner: Owner,
        vote_request: VoteRequest,
        is_accepted: bool,
        trailer: LeaseTrailer<'_>,
        grant_end: Time,
    ) {
        if vote_request.step == Step::Propose || !trailer.summary.is_empty() {
            self.age_measured_from = grant_end;
            self.initial_age = 0;
        }

        let is_same_lease = self.lease == Some((owner, vote_request.round));
        let is_fresh = trailer.cookie == self.cookie && trailer.summary.len() <= LockSummary::BYTES_MAX;

        // Store the summary even from a refused request, because this voter may elect the next leader. A
        // voter refuses the current leader for a while if it has promised a later round to a losing
        // candidate.
        let is_accepted = is_accepted || is_fresh;
        match vote_request.step {
            Step::Propose if is_accepted && !is_same_lease => {
                // Only a summary proves that the lease was running. A late proposal of any age can set
                // `lease`.
                let previous = self.lease_name().filter(|_| !self.summary.is_empty());
                self.reset();
                self.lease = Some((owner, vote_request.round));
                self.previous = previous;
                self.ticket = vote_request.ticket;
            }
            _ if !is_same_lease || vote_request.ticket <= self.ticket => {}
            Step::Propose if is_accepted => {
                self.store(vote_request.ticket, if is_fresh { trailer.summary } else { &[] })
            }
            // A Release without a summary leaves the stored summary unchanged. This is safe because no lock
            // grant depends on a Release.
            Step::Release if is_fresh => self.store(vote_request.ticket, trailer.summary),
            Step::PreVote | Step::Prepare | Step::Propose | Step::Release => {}
        }
    }

    fn store(&mut self, ticket: u64, summary: &[u8]) {
        self.ticket = ticket;
        self.summary.clear();
        self.summary.extend_from_slice(summary);
    }

    /// Returns the trailer to attach to a vote, if any.
    pub(super) fn trailer(&self, step: Step, is_granted: bool, now: Time) -> Option<LeaseTrailer<'_>> {
        match step {
            Step::Prepare if is_granted => {
                let age =
                    saturating_millis(now.since(self.age_measured_from)).saturating_add(self.initial_age);
                Some(LeaseTrailer { cookie: age.into(), summary: &self.summary })
            }
            Step::Propose => {
                // A leader that has sent a summary has won its election, and no longer needs the name.
                let previous = self.previous.as_ref().filter(|_| self.summary.is_empty());
                Some(LeaseTrailer { cookie: self.cookie, summary: previous.map_or(&[], |name| &name.0) })
            }
            Step::PreVote | Step::Prepare | Step::Release => None,
        }
    }
}

/// The merged summaries from the votes that granted one Prepare.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Promises {
    /// The ticket of the Prepare, and when it was sent.
    ticket: u64,
    sent: Time,
    /// The maximum of each counter over the voters' lock summaries, or `None` if any voter has no summary.
    merged: Option<LockSummary>,
    /// The minimum age of the summaries.
    age: Duration,
}

/// A new leader's knowledge of the locks that its predecessors granted.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Inherited {
    pub(crate) summary: LockSummary,
    /// No leader has granted or renewed a lock for at least this long.
    pub(crate) age: Duration,
}

impl Promises {
    pub(super) fn add(&mut self, ticket: u64, sent: Time, trailer: LeaseTrailer<'_>) {
        if self.ticket != ticket {
            *self = Self { ticket, sent, merged: Some(LockSummary::default()), age: Duration::MAX };
        }

        let millis = u32::try_from(trailer.cookie).unwrap_or(0);
        self.age = self.age.min(Duration::from_millis(millis.into()));
        match (&mut self.merged, LockSummary::decode(trailer.summary)) {
            (Some(merged), Some(summary)) => merged.merge(&summary),
            (merged, _) => *merged = None,
        }
    }

    /// Returns the summary that a lease won at `now` inherits. Without a summary, any lock may be held.
    pub(super) fn take(&mut self, lease: Duration, now: Time) -> Option<Inherited> {
        let summary = self.merged.take()?;

        // Compute the age as of the time when the Prepare was sent, because the voters measured it at
        // different times. Only an age that held on all voters at once proves that the previous lease had
        // ended (rule E30).
        let age = self.age.saturating_sub(now.since(self.sent));
        is_within_half_lease(self.sent, lease, now).then_some(Inherited { summary, age })
    }
}

/// The summary of held locks that a leader sends with its renewals. Each lease starts with a new publisher.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct SummaryPublisher {
    /// The encoded summary. Empty until the lock table has supplied one.
    summary: Vec<u8>,
    version: u64,
    cookies: SmallVec<(NodeId, u64), 4>,
    /// Whether the summary or a cookie has changed since the last renewal was sent.
    has_changed: bool,
    /// The renewals that are waiting for a majority, oldest first, as (ticket, summary version).
    in_flight: SmallVec<(u64, u64), 2>,
    /// The greatest summary version that a majority of the voters has acknowledged.
    acknowledged: u64,
}

impl SummaryPublisher {
    pub(super) fn set(&mut self, version: u64, summary: Vec<u8>) {
        self.has_changed |= (self.version, &self.summary) != (version, &summary);
        self.version = version;
        self.summary = summary;
    }

    /// Records the cookie from a vote. An outdated cookie is harmless: the voter then stores no summary, and
    /// sends its cookie again.
    pub(super) fn on_cookie(&mut self, voter: NodeId, cookie: u64) {
        if cookie & COOKIE_BIT != 0 && !self.cookies.contains(&(voter, cookie)) {
            self.cookies.retain(|(id, _)| *id != voter);
            self.cookies.push((voter, cookie));
            self.has_changed |= !self.summary.is_empty();
        }
    }

    /// Whether a renewal must be sent now. While a renewal is in flight, changes are batched for the next
    /// renewal.
    pub(super) fn is_due(&self) -> bool {
        self.has_changed && self.in_flight.is_empty()
    }

    /// Notes the first transmission of a renewal.
    pub(super) fn on_sent(&mut self, ticket: u64) {
        if self.in_flight.len() == OPEN_REQUESTS_MAX {
            self.in_flight.remove(0);
        }
        self.in_flight.push((ticket, self.version));
        self.has_changed = false;
    }

    /// Records that a majority has granted the request `ticket`, which was sent at `sent`.
    pub(super) fn on_granted(&mut self, ticket: u64, sent: Time, lease: Duration, now: Time) {
        let Some(&(_, version)) = self.in_flight.iter().find(|(pending, _)| *pending == ticket) else {
            return;
        };
        self.in_flight.retain(|(pending, _)| *pending > ticket);

        if is_within_half_lease(sent, lease, now) {
            self.acknowledged = version;
        } else {
            self.has_changed |= version != self.acknowledged;
        }
    }

    /// Forgets the cookies and the renewal in flight, because the voters have changed.
    pub(super) fn on_new_voters(&mut self) {
        self.cookies.clear();
        self.in_flight.clear();
        self.has_changed = !self.summary.is_empty();
    }

    pub(super) const fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    pub(super) fn summary(&self) -> &[u8] {
        &self.summary
    }

    pub(super) fn cookie(&self, voter: NodeId) -> u64 {
        self.cookies.iter().find(|(id, _)| *id == voter).map_or(0, |(_, cookie)| *cookie)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(4);

    // Rule E24.
    #[test]
    fn voter_stores_the_summary_of_a_renewal_that_it_refuses() {
        let mut store = SummaryStore::new(7);
        let summary = LockSummary::default().encode();

        for ticket in 1..=2 {
            let renewal = VoteRequest { step: Step::Propose, ticket, round: 1, ended: 0, term: None };
            let trailer = LeaseTrailer { cookie: store.cookie, summary: &summary };
            store.on_request(Owner { id: NodeId(1), boot: 1 }, renewal, false, trailer, Time::ZERO);
        }
        assert_eq!(store.summary(), summary);
    }

    // Rule E24.
    #[test]
    fn lock_summary_is_not_transferred_by_a_slow_election_or_renewal() {
        for (elapsed, is_within_half_lease) in [(1, true), (2, false)] {
            let summary = LockSummary::default().encode();
            let now = Time::from_secs(elapsed);
            let mut promises = Promises::default();
            promises.add(7, Time::ZERO, LeaseTrailer { cookie: 0, summary: &summary });
            assert_eq!(promises.take(LEASE, now).is_some(), is_within_half_lease);

            let mut publisher = SummaryPublisher::default();
            publisher.set(1, summary);
            publisher.on_sent(7);
            publisher.on_granted(7, Time::ZERO, LEASE, now);
            assert_eq!(
                (publisher.acknowledged() == 1, publisher.is_due()),
                (is_within_half_lease, !is_within_half_lease)
            );
        }
    }

    // Rule E24.
    #[test]
    fn new_leader_inherits_a_lock_summary_only_if_every_vote_carries_one() {
        let summary = LockSummary::default().encode();
        for votes in [[&summary[..], &[]], [&[], &summary]] {
            let mut promises = Promises::default();
            for summary in votes {
                promises.add(7, Time::ZERO, LeaseTrailer { cookie: 0, summary });
            }
            assert_eq!(promises.take(LEASE, Time::ZERO), None);
        }
    }
}
