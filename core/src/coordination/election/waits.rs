//! When this voter may vote, and when a leader without a summary may grant locks (rule E3).
//!
//! Both depend on leases that may still be valid, although no running process remembers them. [`Waits`] has the only
//! code that sets these times. It knows neither messages nor disks, so the models run it as it is.

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use crate::api::config::ElectionConfig;
use crate::base::id::NodeId;
use crate::base::time::Time;

/// How many leases it takes until nothing of a lease remains. The lease itself lasts for one, and a lock that its
/// leader has granted is reserved for four more.
const LEASES_UNTIL_FREE: u32 = 5;

/// The settings that determine how long a vote lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct LeaseSettings {
    pub(super) lease: Duration,
    pub(super) drift_ppm: u32,
}

impl LeaseSettings {
    /// The settings of a directory that has never voted. No valid ones are shorter, so no release waits for them.
    pub(super) const UNUSED: Self = Self { lease: Duration::from_millis(1), drift_ppm: 0 };

    pub(super) const fn of(settings: &ElectionConfig) -> Self {
        Self { lease: settings.lease, drift_ppm: settings.drift_ppm }
    }

    pub(super) fn config(self) -> ElectionConfig {
        let Self { lease, drift_ppm } = self;
        ElectionConfig { lease, drift_ppm, patience: lease, ..ElectionConfig::standard() }
    }

    fn grant(self) -> Duration {
        self.config().grant()
    }
}

/// What the local view shows of one voter.
#[derive(Clone, Copy, Debug)]
pub(super) struct SeenVoter {
    pub(super) id: NodeId,
    pub(super) boot: Option<u64>,
    /// How long the voter honours a lease, if its record shows that.
    pub(super) grant: Option<Duration>,
    pub(super) has_left: bool,
    pub(super) leads: bool,
}

/// Identifies one set of voters: the version of the roster, and its generation.
pub(super) type VotersId = [u64; 2];

/// What a voter's directory must remember for its next process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct History {
    /// The settings of the latest vote, unless it has been outwaited.
    pub(super) voted_under: LeaseSettings,
    /// The voters for which the history is *complete*: no lock is left from a vote that this id or earlier voters
    /// have cast without this directory.
    pub(super) complete_for: Option<VotersId>,
}

/// The reason for a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) enum Cause {
    /// An earlier process may have granted the present lease.
    Start,
    /// This directory has voted under this lease, which was reduced since.
    FormerLease(Duration),
    /// This voter advertises a longer lease, or did so.
    LongerLease(NodeId),
}

impl Cause {
    /// Returns the voter whose longer lease is the cause, for the wait of the voter `me`.
    pub(super) const fn voter(self, me: NodeId) -> Option<NodeId> {
        match self {
            Self::Start => None,
            Self::FormerLease(_) => Some(me),
            Self::LongerLease(voter) => Some(voter),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Wait {
    pub(super) until: Time,
    pub(super) cause: Cause,
}

/// The leases of other voters that exceed the local one. A voter that keeps its directory waits for its own former
/// lease. A replaced or dropped voter cannot, so each voter watches what the others advertise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct LongerLeases {
    /// The longest grant that is advertised now, and its voter.
    longest: Option<(Duration, NodeId)>,
    /// The voters and their boot numbers when such a grant was last seen.
    processes: Vec<(NodeId, Option<u64>)>,
    /// When the last lock of such a lease has expired.
    locks: Option<Wait>,
    /// Whether a voter has been seen to lead under such a lease, which is then not merely advertised.
    is_used: bool,
}

impl LongerLeases {
    /// Restarts the wait for locks at each change of a process or of the longest lease.
    fn update(&mut self, voters: &[SeenVoter], longest: Option<(Duration, NodeId)>, now: Time) {
        if self.longest.is_none() && self.locks.is_some_and(|locks| locks.until <= now) {
            *self = Self::default();
        }
        let Some((grant, voter)) = longest.max(self.longest) else { return };

        let processes: Vec<_> = voters.iter().map(|voter| (voter.id, voter.boot)).collect();
        let has_same_grant = longest.map(|(grant, _)| grant) == self.longest.map(|(grant, _)| grant);
        if processes != self.processes || !has_same_grant {
            let new = Wait { until: now + grant * LEASES_UNTIL_FREE, cause: Cause::LongerLease(voter) };
            self.locks = Some(self.locks.filter(|locks| locks.until > new.until).unwrap_or(new));
            self.longest = longest;
            self.processes = processes;
        }
    }
}

/// The waits of one voter.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Waits {
    local: LeaseSettings,
    history: History,
    voters: Option<VotersId>,
    /// Since when this process has had its id and the same voters, and the longest grant that it has seen since.
    unchanged: (Time, Duration),
    abstention: Wait,
    /// Before this time, another process with this id may have voted under an unknown lease. `None` once this
    /// voter has granted a lease, because a later increase elsewhere must not stop its renewals.
    unknown_votes_before: Option<Time>,
    /// Until this time, the votes of the previous process may make this voter refuse the current leader.
    resumed_votes_until: Time,
    longer: LongerLeases,
}

impl Waits {
    pub(super) fn new(local: LeaseSettings, history: History, now: Time) -> Self {
        let mut waits = Self {
            local,
            history,
            voters: None,
            unchanged: (now, local.grant()),
            abstention: Wait { until: now, cause: Cause::Start },
            unknown_votes_before: None,
            resumed_votes_until: Time::ZERO,
            longer: LongerLeases::default(),
        };
        waits.abstention = waits.own_abstention(now);
        waits
    }

    /// Returns the period in which this voter refuses all requests.
    pub(super) const fn abstention(&self) -> Wait {
        self.abstention
    }

    pub(super) fn abstains(&self, now: Time) -> bool {
        now < self.abstention.until
    }

    /// Whether this voter may still refuse the current leader because of its start.
    pub(super) fn may_refuse_leader(&self, now: Time) -> bool {
        self.abstains(now) || now < self.resumed_votes_until
    }

    /// Returns what the disk must have.
    pub(super) const fn history(&self) -> History {
        self.history
    }

    /// Whether this voter may state in its votes that its history is complete.
    pub(super) fn has_complete_history(&self) -> bool {
        self.voters.is_some() && self.history.complete_for == self.voters
    }

    /// Returns the settings of an earlier process, while their locks may outlast the waits of the local ones.
    fn former(&self) -> Option<LeaseSettings> {
        let (local, former) = (self.local, self.history.voted_under);
        (local.lease < former.lease || local.drift_ppm < former.drift_ppm).then_some(former)
    }

    /// Returns until when a leader that has no summary of the held locks must grant none, beyond its usual wait.
    ///
    /// Its electors are a majority with the local lease, so any longer lease predates the latest change of a
    /// process or of the voters. One of them has also voted for that lease, if it was ever granted. With a
    /// complete history, that elector has already outwaited it.
    pub(super) fn unknown_locks(&self, are_histories_complete: bool) -> Option<Wait> {
        self.longer.locks.filter(|_| self.longer.is_used || !are_histories_complete)
    }

    /// Whether a voter has been seen to lead under a longer lease than the local one.
    pub(super) const fn is_longer_lease_used(&self) -> bool {
        self.longer.is_used
    }

    /// Returns the abstention that this directory requires of a process that takes its id at `start`.
    fn own_abstention(&self, start: Time) -> Wait {
        let usual = Wait { until: start + self.local.grant(), cause: Cause::Start };
        self.former().map_or(usual, |former| Wait {
            until: usual.until.max(start + former.grant() * LEASES_UNTIL_FREE),
            cause: Cause::FormerLease(former.lease),
        })
    }

    /// Counts the abstention from the node's first event, `delay` after its creation.
    pub(super) fn on_first_event(&mut self, delay: Duration) {
        self.abstention.until = self.abstention.until + delay;
    }

    /// Starts the abstention when this process takes its id, because another process may have voted until then.
    pub(super) fn on_started(&mut self, has_ballot: bool, now: Time) {
        // A disk with a ballot also has its lease, unless a release before 0.1.6 wrote it. If its history is
        // not complete, the previous process may have stopped while it outwaited the votes of a stand-in.
        let knows_votes = has_ballot && self.history.complete_for.is_some();
        self.unknown_votes_before = (!knows_votes).then_some(now);
        self.abstention = self.own_abstention(now);
        self.unchanged.0 = now;
    }

    /// Abstains again after an absence, in which a stand-in may have voted from its own disk, under another lease.
    pub(super) fn on_rejoined(&mut self, now: Time) {
        self.on_started(false, now);
        self.on_history_lost(now);
    }

    /// Records that another process may have voted with this id, unknown to this directory.
    pub(super) const fn on_history_lost(&mut self, now: Time) {
        self.history.complete_for = None;
        self.unchanged.0 = now;
    }

    pub(super) fn on_voters_changed(&mut self, voters: VotersId, now: Time) {
        self.voters = Some(voters);
        self.unchanged = (now, self.local.grant());
    }

    /// Whether this voter has outwaited all leases that it has seen, and so may complete its history.
    pub(super) fn may_complete_history(&self, now: Time) -> bool {
        let (since, longest) = self.unchanged;
        !self.has_complete_history() && now >= since + longest * LEASES_UNTIL_FREE
    }

    /// Records that the leader has ended its wait for unknown locks.
    ///
    /// Time alone does not complete the history. This process may have started after the last voter with a longer
    /// lease has restarted, and its statement would then cancel the wait of a leader that remembers that lease.
    pub(super) fn on_locks_known(&mut self, now: Time) {
        if self.may_complete_history(now) {
            self.history.complete_for = self.voters;
        }
    }

    /// Records that this voter is about to vote under the local settings, which the disk must have first.
    pub(super) const fn before_vote(&mut self) {
        self.history.voted_under = self.local;
    }

    /// Ends the abstention, because this process knows all earlier votes of its id (rule E25).
    pub(super) const fn on_past_known(&mut self, now: Time) {
        self.unknown_votes_before = None;
        self.abstention.until = now;
    }

    /// Like [`on_past_known`](Self::on_past_known), for a process that honours those votes until `until`.
    pub(super) const fn on_votes_resumed(&mut self, until: Time, now: Time) {
        self.on_past_known(now);
        self.resumed_votes_until = until;
    }

    /// Records that the lease that the previous process had granted has ended.
    pub(super) const fn on_resumed_lease_ended(&mut self) {
        self.resumed_votes_until = Time::ZERO;
    }

    pub(super) const fn on_lease_granted(&mut self) {
        self.resumed_votes_until = Time::ZERO;
        self.unknown_votes_before = None;
    }

    /// Forgets a former lease that this voter has outwaited, so that another restart does not wait again.
    pub(super) fn on_time_passed(&mut self, now: Time) {
        if !self.abstains(now) {
            let former = &mut self.history.voted_under;
            former.lease = former.lease.min(self.local.lease);
            former.drift_ppm = former.drift_ppm.min(self.local.drift_ppm);
        }
    }

    /// Adapts the waits to the leases that the voters advertise.
    pub(super) fn on_voters_seen(&mut self, voters: &[SeenVoter], now: Time) {
        let advertised = self.local.config().advertised_grant();
        let longer = |voter: &SeenVoter| Some((voter.grant.filter(|grant| *grant > advertised)?, voter.id));

        self.follow_longest_lease(
            voters.iter().filter(|voter| !voter.has_left).filter_map(longer).max(),
            now,
        );

        let longest = voters.iter().filter_map(longer).max();
        self.unchanged.1 = self.unchanged.1.max(longest.map_or(Duration::ZERO, |(grant, _)| grant));
        self.longer.update(voters, longest, now);
        self.longer.is_used |= voters.iter().any(|voter| voter.leads && longer(voter).is_some());
    }

    /// Abstains for the longest grant of a voter that may lead, because the predecessor may have given that one.
    ///
    /// The wait shrinks when that voter leaves or restarts with a shorter lease, because either ends its leadership.
    /// That assumes that the replaced processes have stopped.
    fn follow_longest_lease(&mut self, longest: Option<(Duration, NodeId)>, now: Time) {
        let Some(started) = self.unknown_votes_before else { return };
        let own = self.own_abstention(started);
        let longer =
            longest.map(|(grant, voter)| Wait { until: started + grant, cause: Cause::LongerLease(voter) });
        let needed = longer.filter(|longer| longer.until > own.until).unwrap_or(own);

        if now < needed.until.max(self.abstention.until) {
            self.abstention = needed;
        }
    }
}

#[cfg(test)]
#[cfg(any(clippy, not(debug_assertions)))]
impl Waits {
    /// Moves all times back by `by`, so that a model's clock can stand still.
    pub(super) fn rewind(&mut self, by: Duration, now: Time) {
        let rewind = |time: &mut Time| {
            *time = Time::from_nanos(time.as_nanos().saturating_sub(crate::base::time::nanos(by)))
        };
        let rewind_deadline = |time: &mut Time| *time = (*time - by.min(time.since(Time::ZERO))).max(now);

        rewind_deadline(&mut self.abstention.until);
        self.longer.locks.iter_mut().for_each(|locks| rewind_deadline(&mut locks.until));
        self.unknown_votes_before.iter_mut().for_each(rewind);
        rewind(&mut self.unchanged.0);

        // Without this, the model would distinguish states that behave alike.
        if self.has_complete_history() {
            self.unchanged = (Time::ZERO, self.unchanged.1);
        }
        let has_lapsed = |started: &Time| now.since(*started) >= self.unchanged.1.max(by * 3);
        if !self.abstains(now) && self.unknown_votes_before.as_ref().is_some_and(has_lapsed) {
            self.unknown_votes_before = None;
        }
    }
}
