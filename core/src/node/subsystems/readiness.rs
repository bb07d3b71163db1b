//! Readiness: whether a rolling restart may proceed to the next member (rule D15).

use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::Subsystems;
use crate::api::boot::Phase;
use crate::api::config::{Config, ElectionMode};
use crate::api::status::{QuorumState, Reason};
use crate::base::id::{MemberState, NodeId, Slot};
use crate::base::limits::OBITUARIES_MAX;
use crate::base::time::Time;

/// The number of probe intervals without traffic that count as isolation if `isolation_periods` is 0.
const DEFAULT_ISOLATION_PERIODS: u8 = 4;

/// The result of a readiness check, for readiness probes and rolling restarts.
///
/// If a member is not ready for several reasons, only the first is reported.
#[doc(alias("readiness probe", "health check", "rolling restart"))]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Readiness {
    /// The member has joined and is in sync. A rolling restart may stop the next member.
    Ready,
    /// The member has not started, or is still checking that no other process uses its id.
    NotStarted,
    /// The member has no quorum, has not reached another member, or has stopped.
    NotUp(Reason),
    /// Other members exist, but nothing has been received from them recently.
    Isolated {
        /// The time since the last datagram, or `None` if none has ever arrived.
        silence: Option<Duration>,
    },
    /// The member receives traffic, but most of its probes go unanswered. Its outgoing datagrams may be lost.
    Unanswered,
    /// The member expects other members ([`Command::ExpectMembers`](crate::Command::ExpectMembers)) or its
    /// named voters, and has not reached any yet.
    MetNobody,
    /// The initial KV sync is in progress ([`Keys::is_complete`](crate::kv::Keys::is_complete)). Stopping
    /// other members now could lose keys.
    LacksKeys,
    /// The driver has not confirmed a write to this slot for ten seconds, although a setting requires a disk.
    /// See [`Notice::Unstored`](crate::Notice::Unstored). A voter with `election.durable` also reports this
    /// until the first write after its start is confirmed.
    Unstored(Slot),
    /// The member is a voter, and abstains for one lease period after its start. Stopping another voter now
    /// could leave the leader without a majority.
    Abstaining,
    /// The member is a voter, and does not count towards the majority of the [registers](crate::registers)
    /// yet, or has not caught up since its start. Stopping another voter now could make them unavailable.
    NotAdmitted,
    /// The member is a voter that has started without a roster, and abstains until a majority of the voters
    /// confirms the roster that it has found. See `election.confirm_roster`.
    Unconfirmed,
    /// The roster gives this member a vote, but its `election.mode` is not `Lease`, so it never votes.
    NotVoting,
    /// The member is a voter, but the leader has not used its votes for two leases. Stopping another voter now
    /// could leave the leader without a majority.
    VotesIgnored,
    /// The member reports a [bad link](crate::Node::bad_link), so the others show it as Down.
    BadLink,
}

impl Readiness {
    /// Returns whether the member is [`Ready`](Self::Ready).
    #[must_use]
    pub const fn is_ready(self) -> bool {
        matches!(self, Self::Ready)
    }
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ready => f.write_str("ready"),
            Self::NotStarted => f.write_str("not joined yet: the log lists the seeds being contacted"),
            Self::NotUp(reason) => write!(f, "{reason}"),
            Self::Isolated { .. } => f.write_str(
                "isolated: nothing received from any other member; check for crashed members or a network partition",
            ),
            Self::Unanswered => f.write_str(
                "this member receives traffic, but few members respond to it: its outgoing datagrams may be lost",
            ),
            Self::MetNobody => f.write_str(
                "none of the expected members or named voters has been reached: check the seeds and the voters' \
                 names, and see the log",
            ),
            Self::BadLink => f.write_str("the other members hide this member, because its link is bad"),
            Self::LacksKeys => f.write_str("initial KV sync in progress"),
            Self::Unstored(slot) => {
                write!(f, "{} cannot be written to the state directory: see the log", slot.file_name())
            }
            Self::Abstaining => f.write_str("this voter abstains after its start, until its earlier votes have expired"),
            Self::NotAdmitted => f.write_str(
                "this voter's copy of the registers is not admitted: it does not count towards their majority yet, \
                 or has not caught up. Do not stop another voter, and see `bruit register status`",
            ),
            Self::Unconfirmed => f.write_str(
                "roster unconfirmed: this voter started without a roster, and abstains until a majority of the \
                 voters confirms it. If this persists, check that all voters run and reach each other. Only if half or \
                 more of them have lost their disks, or a crash of 0.1.5 or earlier has interrupted the first start, \
                 run `bruit roster set FILE --force` on one member",
            ),
            Self::NotVoting => f.write_str(
                "voter without leases: the roster gives this member a vote, but it does not vote; restart it with \
                 --voters or BRUIT_VOTERS",
            ),
            Self::VotesIgnored => f.write_str(
                "votes ignored: the leader does not count this voter's votes. Do not stop another voter. Check the link \
                 to the leader; if this host's clock has ever been past 2043, upgrade the leader to 0.1.6 or later",
            ),
        }
    }
}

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

        let count_peers = |is_alive| {
            members
                .undeparted_members()
                .filter(|member| member.state.is_live())
                .filter(|member| {
                    member.id != members.id() && (member.state == MemberState::Alive) == is_alive
                })
                .count()
        };
        if self.membership.health() >= config.membership.health_max && count_peers(false) > count_peers(true)
        {
            return Readiness::Unanswered;
        }
        if members.has_bad_link(members.id()) {
            return Readiness::BadLink;
        }

        if self.upper.get().quorum.lacks_named_voters(self.membership.peers()) {
            return Readiness::MetNobody;
        }
        match self.upper.get().kv.keys(&self.membership, last_event) {
            keys if keys.is_complete() || !self.layers.has_data() => {
                self.voter_readiness(config, last_event, now)
            }
            keys if keys.awaits_first_contact() => Readiness::MetNobody,
            _ => Readiness::LacksKeys,
        }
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
        let failures = members.departures(MemberState::Down, last_event).take(OBITUARIES_MAX);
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
