//! Readiness: whether a rolling restart may proceed to the next member (rule D15).

use core::time::Duration;

use super::Subsystems;
use crate::api::boot::Phase;
use crate::api::config::{Config, ElectionMode};
use crate::api::readiness::{Readiness, Staleness};
use crate::api::status::QuorumState;
use crate::base::id::{MemberState, NodeId, Slot};
use crate::base::limits::FAILURE_REPORTS_MAX;
use crate::base::time::Time;
use crate::data::startup::Stage;

/// The number of probe intervals without traffic that count as isolation if `isolation_periods` is 0.
const DEFAULT_ISOLATION_PERIODS: u8 = 4;
/// For this many probe intervals after an isolation, a Down member may be running.
const REUNION_PERIODS: u32 = 10;

impl Subsystems {
    /// Returns the readiness at `now` of a node that has handled no event since `last_event`.
    pub(crate) fn readiness(&self, config: &Config, last_event: Time, now: Time) -> Readiness {
        let members = &self.membership.members;
        if matches!(members.phase(), Phase::Idle | Phase::Waiting) {
            return Readiness::NotStarted;
        }
        if let Some(slot) = self.unconfirmed.overdue(now) {
            return Readiness::Unstored(slot);
        }

        let quorum = self.quorum_view();
        if quorum.quorum_state() != QuorumState::Up {
            return Readiness::NotUp(quorum.reason());
        }

        let others = || self.expected_senders(last_event);
        let last_received = others().filter_map(|id| members.last_heard(id)).max();
        let silence = last_received.map(|at| now.since(at));
        if others().next().is_some() && silence.is_none_or(|silence| silence > isolation_timeout(config)) {
            return Readiness::Isolated { silence };
        }

        if self.is_unanswered(config) {
            return Readiness::Unanswered;
        }
        if members.has_bad_link(members.id()) {
            return Readiness::BadLink;
        }

        if self.upper.get().quorum.lacks_named_voters(self.membership.peers()) {
            return Readiness::MetNobody;
        }
        match self.upper.get().startup.stage() {
            Stage::Seeking => Readiness::MetNobody,
            Stage::Keys { .. } => Readiness::SyncingKv,
            Stage::Maps => Readiness::LacksMaps,
            Stage::Stopped | Stage::Synced => self.voter_readiness(config, last_event, now),
        }
    }

    fn is_unanswered(&self, config: &Config) -> bool {
        let members = &self.membership.members;
        let count_peers = |is_alive| {
            let peers = members
                .undeparted_members()
                .filter(|member| member.state.is_live() && member.id != members.id());
            peers.filter(|member| (member.state == MemberState::Alive) == is_alive).count()
        };
        self.membership.health() >= config.membership.health_max && count_peers(false) > count_peers(true)
    }

    /// Returns why the view of the members and their maps may lack running services (rule D19). While nothing is
    /// wrong, this takes constant time.
    pub(crate) fn staleness(&self, config: &Config, last_event: Time, now: Time) -> Option<Staleness> {
        let members = &self.membership.members;
        if matches!(members.phase(), Phase::Leaving | Phase::Left | Phase::Ended) {
            return Some(Staleness::Stopping);
        }
        let is_syncing = !matches!(self.upper.get().startup.stage(), Stage::Stopped | Stage::Synced);
        if is_syncing || matches!(members.phase(), Phase::Idle | Phase::Waiting) {
            return Some(Staleness::Syncing);
        }

        let peers = self.membership.peers();
        if peers.is_silent(now) && self.expected_senders(last_event).next().is_some()
            || self.is_unanswered(config)
        {
            return Some(Staleness::Isolated);
        }

        // The members that this node has marked Down meanwhile need time to refute that.
        let is_recent = |at| now.since(at) < config.membership.probe_interval * REUNION_PERIODS;
        let has_failures = || members.departures(MemberState::Down, last_event).next().is_some();
        (peers.reconnected_at().is_some_and(is_recent) && has_failures()).then_some(Staleness::Isolated)
    }

    /// Returns the members from which this node expects traffic. If they are all silent, this node may be
    /// isolated.
    ///
    /// Members that failed before the latest leave are omitted, so that the last member after a scale-down
    /// does not count as isolated.
    ///
    /// A forced removal looks like a leave, but can also happen on an isolated node. A failed member is
    /// therefore omitted only if a datagram has arrived since it went Down.
    fn expected_senders(&self, last_event: Time) -> impl Iterator<Item = NodeId> {
        let members = &self.membership.members;
        let since_leave =
            members.departures(MemberState::Left, last_event).next().map_or(Duration::MAX, |(_, age)| age);
        let silence = last_event.since(self.membership.peers().last_received());

        // Only a member with a failure report has a time of its last datagram.
        let failures = members.departures(MemberState::Down, last_event).take(FAILURE_REPORTS_MAX);
        let failed = failures.take_while(move |(_, age)| *age <= since_leave.max(silence)).map(|(id, _)| id);
        members.undeparted_members().map(|member| member.id).filter(|id| *id != members.id()).chain(failed)
    }

    /// Checks that a voter could take part in an election now.
    fn voter_readiness(&self, config: &Config, last_event: Time, now: Time) -> Readiness {
        let election = &self.upper.get().election;
        if election.abstains(config, now) {
            return Readiness::Abstaining;
        }
        if election.is_voter(config) && !self.upper.get().quorum.rosters.local.is_confirmed {
            return Readiness::Unconfirmed;
        }

        let local = &self.upper.get().quorum.rosters.local;
        let has_lease_vote = local.is_voter() && local.followed().is_some_and(|roster| roster.leased);
        if has_lease_vote && config.election.mode != ElectionMode::Lease {
            return Readiness::NotVoting;
        }
        if self.election_view(config, last_event).is_ignored(now) {
            return Readiness::VotesIgnored;
        }

        // Every start writes the epoch to disk. If that write is still unconfirmed, assume that the voter
        // could not persist a ballot either.
        let needs_disk = config.election.durable && election.is_voter(config);
        if needs_disk && self.unconfirmed.contains(Slot::Epoch) {
            return Readiness::Unstored(Slot::Epoch);
        }
        if self.register_view().awaits_admission() { Readiness::NotAdmitted } else { Readiness::Ready }
    }
}

fn isolation_timeout(config: &Config) -> Duration {
    let periods = match config.membership.isolation_periods {
        0 => DEFAULT_ISOLATION_PERIODS,
        periods => periods,
    };
    config.membership.probe_interval * u32::from(periods)
}
