//! Classifies notices by event name, subsystem and log level.

#![expect(clippy::wildcard_enum_match_arm, reason = "future variants are logged at INFO")]

use bruit_core::election::Leadership;
use bruit_core::locks::LockState;
use bruit_core::quorum::{QuorumState, Reason};
use bruit_core::registers::RegisterState;
use bruit_core::shards::{ShardChange, ShardsState};
use bruit_core::{MemberChange, Notice, broadcast::Reached};
use tracing::Level;

use crate::base::trouble::Trouble;
use crate::subscriptions::notices::DriverNotice;

/// The subsystem that a log event belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Area {
    /// Membership and reachability.
    Membership,
    /// Broadcasts and queries.
    Broadcast,
    /// The member maps, the KV store and the registers.
    Store,
    /// The roster and the quorum state.
    Quorum,
    /// Leader election.
    Election,
    /// Encryption keys.
    Encryption,
    /// The driver: disk, DNS and files.
    Driver,
}

/// The event name, subsystem and log level of a notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    /// The name of the event, such as `up` or `no-answer`.
    pub event: &'static str,
    /// The subsystem.
    pub area: Area,
    /// The log level: a warning needs an operator's attention, and an error stops or impairs the node.
    pub level: Level,
}

impl Kind {
    /// Classifies a notice.
    #[must_use]
    pub fn of(notice: &DriverNotice) -> Self {
        let (event, area, level) = match notice {
            DriverNotice::Node(notice) => classify(notice),
            DriverNotice::Trouble(Trouble::Warning { .. }) => ("health", Area::Driver, Level::WARN),
            DriverNotice::Trouble(Trouble::WarningEnded { .. }) => ("health", Area::Driver, Level::INFO),
            DriverNotice::Trouble(_) => ("trouble", Area::Driver, Level::WARN),
            DriverNotice::Lagged { .. } => ("lagged", Area::Driver, Level::WARN),
        };
        Self { event, area, level }
    }
}

type Classification = (&'static str, Area, Level);

fn classify(notice: &Notice<'_>) -> Classification {
    use Area::{Broadcast, Election, Encryption, Membership, Quorum, Store};
    const ERROR: Level = Level::ERROR;
    const WARN: Level = Level::WARN;
    const INFO: Level = Level::INFO;
    const DEBUG: Level = Level::DEBUG;

    match notice {
        Notice::Member { change, .. } => (change_name(*change), Membership, change_level(*change)),
        Notice::Joined { .. } => ("joined", Membership, INFO),
        Notice::SeedSilent { .. } => ("no-answer", Membership, WARN),
        Notice::SeedOfOtherCluster { .. } => ("no-member", Membership, WARN),
        Notice::BootMistake(_) => ("boot-mistake", Membership, WARN),
        Notice::ClusterFull { .. } => ("cluster-full", Membership, WARN),
        Notice::Unreached { .. } => ("unreached", Membership, WARN),
        Notice::ReachedAgain { .. } => ("reached", Membership, INFO),
        Notice::NotReachedBy { .. } => ("unreached-by", Membership, WARN),
        Notice::Elsewhere { .. } => ("elsewhere", Membership, WARN),
        Notice::AddressLearnt { .. } => ("address", Membership, INFO),
        Notice::Reincarnated { .. } => ("reincarnated", Membership, DEBUG),
        Notice::NameHeld { .. } => ("held", Membership, WARN),
        Notice::NameTaken { .. } => ("taken", Membership, ERROR),
        Notice::IdentityConflict { stopped: true, .. } => ("conflict", Membership, ERROR),
        Notice::IdentityConflict { .. } => ("conflict", Membership, WARN),
        Notice::Removed => ("removed", Membership, ERROR),
        Notice::Departed { .. } => ("departed", Membership, INFO),
        Notice::ConfigMismatch { .. } => ("mismatch", Membership, WARN),
        Notice::OtherProtocol { .. } => ("protocol", Membership, WARN),
        Notice::AdmissionAsked { .. } => ("admission", Membership, INFO),
        Notice::Pong { .. } => ("pong", Membership, DEBUG),
        Notice::PingFailed { .. } => ("ping-failed", Membership, DEBUG),
        Notice::Delivered { .. } => ("delivered", Broadcast, DEBUG),
        Notice::Datagram { .. } => ("datagram", Broadcast, DEBUG),
        Notice::PossiblyLost => ("possibly-lost", Broadcast, WARN),
        Notice::Lost { .. } => ("lost", Broadcast, WARN),
        Notice::Unstored { .. } => ("unstored", Broadcast, WARN),
        Notice::Pushed { .. } => ("pushed", Broadcast, DEBUG),
        Notice::Report { reached: Reached::TimedOut { .. }, .. } => ("spread", Broadcast, WARN),
        Notice::Report { .. } => ("spread", Broadcast, DEBUG),
        Notice::Query { .. } => ("query", Broadcast, DEBUG),
        Notice::Response { .. } | Notice::QueryEnded { .. } => ("response", Broadcast, DEBUG),
        Notice::StoreChanged => ("changed", Store, DEBUG),
        Notice::KvChanged => ("kv-changed", Store, DEBUG),
        Notice::KvReturned { .. } => ("kv-returned", Store, WARN),
        Notice::KvSyncTimedOut { .. } => ("kv-sync-timeout", Store, WARN),
        Notice::BroadcastsNotHandedOver => ("broadcasts-left", Broadcast, WARN),
        Notice::MapNotHandedOver => ("map-left", Store, WARN),
        Notice::KvNotHandedOver { .. } => ("kv-left", Store, WARN),
        Notice::KvForgetful { .. } => ("kv-forgetful", Store, WARN),
        Notice::RequestWaiting { .. }
        | Notice::RequestTaken(_)
        | Notice::RequestCancelled { .. }
        | Notice::RequestEnded { .. } => ("request", Store, DEBUG),
        Notice::Administered { .. } => ("request", Quorum, DEBUG),
        Notice::Register { .. } | Notice::RegistersChanged { .. } => ("register", Store, DEBUG),
        Notice::RegisterState(RegisterState::Serving) => ("registers", Store, INFO),
        Notice::RegisterState(_) => ("registers", Store, WARN),
        Notice::RegistersReplaced { .. } => ("registers-replaced", Store, WARN),
        Notice::QuorumState { standing: QuorumState::Up | QuorumState::Down, .. } => {
            ("standing", Quorum, INFO)
        }
        Notice::QuorumState { reason: Reason::NotRunning, .. } => ("standing", Quorum, DEBUG),
        Notice::QuorumState { .. } => ("standing", Quorum, WARN),
        Notice::NodeStatus { .. } => ("status", Quorum, INFO),
        Notice::Roster { .. } => ("roster", Quorum, INFO),
        Notice::RosterUnverified { .. } => ("roster-sleeps", Quorum, WARN),
        Notice::Archived { .. } => ("left-aside", Quorum, WARN),
        Notice::ClustersMerging { .. } => ("lives-met", Quorum, WARN),
        Notice::LeaveEndsQuorum { .. } => ("quorum-ends", Quorum, WARN),
        Notice::Leadership(Leadership::NoQuorum) => ("leader", Election, WARN),
        Notice::Leadership(_) => ("leader", Election, INFO),
        Notice::StartupWait(_) => ("waiting", Election, INFO),
        Notice::Lock { state: LockState::Lost { .. }, .. } => ("lock", Election, WARN),
        Notice::Lock { .. } => ("lock", Election, INFO),
        Notice::LockList { .. } => ("locks", Election, DEBUG),
        Notice::Shard { change: ShardChange::Lost { .. }, .. } => ("shard", Election, WARN),
        Notice::Shard { .. } => ("shard", Election, DEBUG),
        Notice::Shards {
            state:
                ShardsState::OtherCount { .. }
                | ShardsState::OverQuota
                | ShardsState::TooFewMembers { .. }
                | ShardsState::BackingOff { .. },
            ..
        } => ("shards", Election, WARN),
        Notice::Shards { .. } => ("shards", Election, INFO),
        Notice::NoSharedKey { .. } => ("no-shared-key", Encryption, WARN),
        Notice::UnknownKey { .. } => ("unknown-key", Encryption, WARN),
        Notice::Unsealed { .. } => ("unsealed", Encryption, WARN),
        _ => ("notice", Membership, INFO),
    }
}

/// Returns the event name of a member change, such as `up`.
#[must_use]
pub const fn change_name(change: MemberChange) -> &'static str {
    match change {
        MemberChange::Up => "up",
        MemberChange::Updated => "updated",
        MemberChange::Restarted => "restarted",
        MemberChange::Suspected => "suspected",
        MemberChange::Refuted => "refuted",
        MemberChange::Down => "down",
        MemberChange::Left => "left",
        MemberChange::Forgotten => "forgotten",
        _ => "changed",
    }
}

const fn change_level(change: MemberChange) -> Level {
    match change {
        MemberChange::Down => Level::WARN,
        MemberChange::Updated | MemberChange::Refuted | MemberChange::Forgotten => Level::DEBUG,
        _ => Level::INFO,
    }
}
