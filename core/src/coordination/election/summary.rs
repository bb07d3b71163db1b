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
use super::encoding::Report;
use super::proposer::OPEN_REQUESTS_MAX;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::wire::{LeaseTrailer, LockSummary, Step};

/// One wire field carries either a cookie or a [`Report`]. This bit is set if the value is a cookie.
const COOKIE_BIT: u64 = 1 << 63;

/// A longer summary is sent to each voter only until that voter has it (rule E38).
const REPEATED_BYTES_MAX: usize = 32;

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

/// Stands for a summary that the voter has, by the ticket of a renewal that has carried it (rule E38).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct SummaryName(pub(super) [u8; 9]);

impl SummaryName {
    /// The first byte, which is not the format of any summary.
    const MARKER: u8 = 0xff;

    fn new(ticket: u64) -> Self {
        let mut bytes = [Self::MARKER; 9];
        bytes[1..].copy_from_slice(&ticket.to_le_bytes());
        Self(bytes)
    }

    fn ticket_in(bytes: &[u8]) -> Option<u64> {
        bytes.strip_prefix(&[Self::MARKER])?.try_into().ok().map(u64::from_le_bytes)
    }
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

    pub(super) fn owner(self) -> Owner {
        let (numbers, _) = self.0[1..].as_chunks();
        Owner { id: NodeId(u64::from_le_bytes(numbers[1])), boot: u64::from_le_bytes(numbers[2]) }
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
    /// The name of `summary`, if that is long.
    name: Option<SummaryName>,
    /// When this voter has last received a proposal or a summary, and how long ago that was by then (rule E30).
    last_request: Option<(Time, Duration)>,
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
            name: None,
            last_request: None,
        }
    }

    /// Drops the summary, and ignores the summaries of all requests that were sent until now.
    pub(super) fn reset(&mut self) {
        self.lease = None;
        self.previous = None;
        self.name = None;
        self.cookie += 1;
        self.summary.clear();
    }

    /// Stores a lock summary that did not come from a leader. The first accepted request replaces it.
    pub(super) fn assume(&mut self, summary: Vec<u8>) {
        self.reset();
        self.summary = summary;
        self.last_request = None;
    }

    /// Stores the summary of this voter's previous process, which has stopped `pause` before `now`.
    pub(super) fn resume(&mut self, summary: Vec<u8>, pause: Duration, now: Time) {
        self.assume(summary);
        self.last_request = Some((now, pause));
    }

    /// Returns for how long this voter has received no proposal, or `None` if it never has.
    pub(super) fn silence(&self, now: Time) -> Option<Duration> {
        self.last_request.map(|(at, before)| now.since(at).saturating_add(before))
    }

    /// Returns for how long no lock of the summary has been renewed, if this voter has granted the last renewal.
    ///
    /// The leader of an exact summary needs a round for each confirmation. Any other could confirm locks until the
    /// end of a whole lease, which lasts for `grant` (rule E30).
    pub(super) fn age(&self, grant: Duration, now: Time) -> Duration {
        let unseen = if LockSummary::is_exact(&self.summary) { Duration::ZERO } else { grant };
        self.silence(now).unwrap_or_default().saturating_sub(unseen)
    }

    pub(super) fn summary(&self) -> &[u8] {
        &self.summary
    }

    pub(super) fn lease_name(&self) -> Option<LeaseName> {
        self.lease.map(|(owner, round)| LeaseName::new(owner, round))
    }

    /// Whether this is the latest lease that this voter has accepted, or the one before it.
    pub(super) fn knows(&self, lease: LeaseName) -> bool {
        [self.lease_name(), self.previous].contains(&Some(lease))
    }

    /// Handles a request. `is_accepted` is true if the voter has granted the request or is still abstaining.
    pub(super) fn on_request(
        &mut self,
        owner: Owner,
        vote_request: VoteRequest,
        is_accepted: bool,
        trailer: LeaseTrailer<'_>,
        now: Time,
    ) {
        if vote_request.step == Step::Propose || !trailer.summary.is_empty() {
            self.last_request = Some((now, Duration::ZERO));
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

        // The leader's summary has not changed from the named renewal to this one.
        let named = SummaryName::ticket_in(summary);
        let stored = self.name.and_then(|name| SummaryName::ticket_in(&name.0));
        if named.is_some() && named <= stored {
            return;
        }

        let summary = if named.is_some() { &[] } else { summary };
        self.summary.clear();
        self.summary.extend_from_slice(summary);
        self.name = (summary.len() > REPEATED_BYTES_MAX).then(|| SummaryName::new(ticket));
    }

    /// Returns the trailer of a vote on a proposal.
    pub(super) fn trailer(&self) -> LeaseTrailer<'_> {
        // A leader that has sent a summary has won its election, and no longer needs the previous lease.
        let previous = self.previous.as_ref().filter(|_| self.summary.is_empty()).map(|name| &name.0[..]);
        let name = self.name.as_ref().map(|name| &name.0[..]).or(previous);
        LeaseTrailer { cookie: self.cookie, summary: name.unwrap_or_default() }
    }
}

#[cfg(test)]
#[cfg(any(clippy, not(debug_assertions)))]
impl SummaryStore {
    /// Returns the trailer of a model's vote.
    pub(super) fn trailer_of(&self, step: Step, age: Duration) -> LeaseTrailer<'_> {
        let report =
            LeaseTrailer { cookie: Report { age, ..Report::default() }.encode(), summary: &self.summary };
        if step == Step::Propose { self.trailer() } else { report }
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

        self.age = self.age.min(Report::decode(trailer.cookie).age);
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
    /// The ticket of the first renewal with `summary`, and the voters that have stored it.
    first_ticket: Option<u64>,
    informed: SmallVec<NodeId, 4>,
    /// Whether the summary or a cookie has changed since the last renewal was sent.
    has_changed: bool,
    /// The renewals that are waiting for a majority, oldest first, as (ticket, summary version).
    in_flight: SmallVec<(u64, u64), 2>,
    /// The ticket of the latest renewal that has carried a new summary.
    news_ticket: u64,
    /// The greatest summary version that a majority of the voters has acknowledged.
    acknowledged: u64,
}

impl SummaryPublisher {
    pub(super) fn set(&mut self, version: u64, summary: Vec<u8>) {
        if self.summary != summary {
            self.has_changed = true;
            self.summary = summary;
            self.first_ticket = None;
            self.informed.clear();
        }
        self.has_changed |= self.version != version;
        self.version = version;
    }

    /// Lets the next renewal carry a later version of the same summary, without making that renewal due.
    pub(super) const fn raise_version(&mut self, version: u64) {
        self.version = version;
    }

    /// Records the trailer of a vote. An outdated one is harmless: the voter then stores no summary, and
    /// sends its cookie again.
    pub(super) fn on_vote(&mut self, voter: NodeId, LeaseTrailer { cookie, summary }: LeaseTrailer<'_>) {
        if cookie & COOKIE_BIT == 0 {
            return;
        }
        if !self.cookies.contains(&(voter, cookie)) {
            self.cookies.retain(|(id, _)| *id != voter);
            self.cookies.push((voter, cookie));
            self.has_changed |= !self.summary.is_empty();
        }

        let was_informed = self.informed.contains(&voter);
        let is_informed = self.first_ticket.is_some() && SummaryName::ticket_in(summary) >= self.first_ticket;
        self.informed.retain(|id| *id != voter);
        self.informed.extend(is_informed.then_some(voter));
        self.has_changed |= was_informed && !is_informed;
    }

    /// Returns what a renewal may carry in place of the summary, because `voter` has that already.
    pub(super) fn name_for(&self, voter: NodeId) -> Option<SummaryName> {
        self.first_ticket.filter(|_| self.informed.contains(&voter)).map(SummaryName::new)
    }

    /// Whether a renewal must be sent now. While a renewal is in flight, changes are batched for the next one. Only a
    /// new summary overtakes those that repeat the last, so that a grant does not wait for them.
    pub(super) fn is_due(&self) -> bool {
        let overtakes = |(ticket, _): &(u64, u64)| self.first_ticket.is_none() && *ticket != self.news_ticket;
        self.has_changed && self.in_flight.iter().all(overtakes)
    }

    /// Notes the first transmission of a renewal.
    pub(super) fn on_sent(&mut self, ticket: u64) {
        if self.in_flight.len() == OPEN_REQUESTS_MAX {
            self.in_flight.remove(0);
        }
        self.in_flight.push((ticket, self.version));
        self.news_ticket = *self.first_ticket.get_or_insert(ticket);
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
        self.informed.clear();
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

    // Rule E38.
    #[test]
    fn long_summary_is_named_only_while_the_voter_has_it() {
        const VOTER: NodeId = NodeId(2);
        let mut store = SummaryStore::new(7);
        let mut publisher = SummaryPublisher::default();
        let mut ticket = 0;
        let mut renew = |publisher: &mut SummaryPublisher, store: &mut SummaryStore| {
            ticket += 1;
            publisher.on_sent(ticket);
            let name = publisher.name_for(VOTER);
            let summary = name.as_ref().map_or(publisher.summary(), |name| &name.0);
            let renewal = VoteRequest { step: Step::Propose, ticket, round: 1, ended: 0, term: None };
            let trailer = LeaseTrailer { cookie: publisher.cookie(VOTER), summary };
            store.on_request(Owner { id: NodeId(1), boot: 1 }, renewal, true, trailer, Time::ZERO);
            publisher.on_vote(VOTER, store.trailer());
            (name.is_some(), store.summary().first().copied())
        };

        publisher.set(1, vec![1; 100]);
        let mut outcomes = Vec::from([(); 3].map(|()| renew(&mut publisher, &mut store)));
        publisher.set(2, vec![2; 100]);
        outcomes.extend([(); 2].map(|()| renew(&mut publisher, &mut store)));
        assert_eq!(
            outcomes,
            [(false, None), (false, Some(1)), (true, Some(1)), (false, Some(2)), (true, Some(2))]
        );

        // The name of a later summary must not preserve an earlier one.
        store.store(9, &SummaryName::new(8).0);
        assert!(store.summary().is_empty());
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
