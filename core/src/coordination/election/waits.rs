//! When this voter may vote, and when a leader without a summary may grant locks (rule E3).
//!
//! Both depend on leases that may still be valid, although no running process remembers them. [`Waits`] has the only
//! code that sets these times. It knows neither messages nor disks, so the models run it as it is.

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::api::config::ElectionConfig;
use crate::base::id::NodeId;
use crate::base::time::Time;

/// How many leases it takes until nothing of a lease remains. The lease itself lasts for one, and a lock that its
/// leader has granted is reserved for four more.
const LEASES_UNTIL_FREE: u32 = 5;

/// The settings that determine how long a vote lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct LeaseSettings {
    pub(super) lease: Duration,
    pub(super) drift_ppm: u32,
}

impl LeaseSettings {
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
}

/// The reason for a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum Cause {
    /// An earlier process may have granted the present lease.
    Start,
    /// This directory has voted under this lease, which was reduced since.
    FormerLease(Duration),
    /// This voter advertises a longer lease, or did so.
    LongerLease(NodeId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Wait {
    pub(super) until: Time,
    pub(super) cause: Cause,
}

/// The leases of other voters that exceed the local one. A voter that keeps its directory waits for its own former
/// lease. A replaced or dropped voter cannot, so each voter watches what the others advertise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct LongerLeases {
    /// The longest grant that is advertised now, and its voter.
    longest: Option<(Duration, NodeId)>,
    /// The voters and their boot numbers when such a grant was last seen.
    processes: Vec<(NodeId, Option<u64>)>,
    /// When the last lock of such a lease has expired.
    locks: Option<Wait>,
}

/// The waits of one voter.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Waits {
    local: LeaseSettings,
    /// The settings of an earlier process, while their locks may outlast the waits of the local ones.
    former: Option<LeaseSettings>,
    abstention: Wait,
    /// Before this time, another process with this id may have voted under an unknown lease. `None` once this
    /// voter has granted a lease, because a later increase elsewhere must not stop its renewals.
    unknown_votes_before: Option<Time>,
    /// Until this time, the votes of the previous process may make this voter refuse the current leader.
    resumed_votes_until: Time,
    longer: LongerLeases,
}

impl Waits {
    /// Creates the waits of a process whose directory has voted under the settings `stored`.
    pub(super) fn new(local: LeaseSettings, stored: Option<LeaseSettings>, now: Time) -> Self {
        let mut waits = Self {
            local,
            former: stored.filter(|stored| local.lease < stored.lease || local.drift_ppm < stored.drift_ppm),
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

    /// Whether the disk must keep the former settings, so that another restart waits for them again.
    pub(super) const fn has_former_lease(&self) -> bool {
        self.former.is_some()
    }

    /// Returns until when a leader that has no summary of the held locks must grant none, beyond its usual wait.
    ///
    /// Its electors are a majority with the local lease, so any longer lease predates the latest change of a
    /// process or of the voters.
    pub(super) const fn unknown_locks(&self) -> Option<Wait> {
        self.longer.locks
    }

    /// Returns the abstention that this directory requires of a process that takes its id at `start`.
    fn own_abstention(&self, start: Time) -> Wait {
        let usual = Wait { until: start + self.local.grant(), cause: Cause::Start };
        self.former.map_or(usual, |former| Wait {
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
        // A disk with a ballot also has its lease, unless a release before 0.1.6 wrote it.
        self.unknown_votes_before = (!has_ballot).then_some(now);
        self.abstention = self.own_abstention(now);
    }

    /// Abstains again after an absence, in which a stand-in may have voted from its own disk, under another lease.
    pub(super) fn on_rejoined(&mut self, now: Time) {
        self.on_started(false, now);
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

    /// Forgets a former lease that this voter has outwaited.
    pub(super) fn on_time_passed(&mut self, now: Time) {
        if !self.abstains(now) {
            self.former = None;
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

        let known = &mut self.longer;
        let longest = voters.iter().filter_map(longer).max();
        let Some((grant, voter)) = longest.max(known.longest) else { return };

        let processes: Vec<_> = voters.iter().map(|voter| (voter.id, voter.boot)).collect();
        let has_same_grant = longest.map(|(grant, _)| grant) == known.longest.map(|(grant, _)| grant);
        if processes != known.processes || !has_same_grant {
            let new = Wait { until: now + grant * LEASES_UNTIL_FREE, cause: Cause::LongerLease(voter) };
            let locks = Some(known.locks.filter(|locks| locks.until > new.until).unwrap_or(new));
            *known = LongerLeases { longest, processes, locks };
        }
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
