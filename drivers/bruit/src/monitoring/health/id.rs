//! The identities of health warnings.

use serde::{Deserialize, Serialize};

/// The condition that a [`HealthWarning`](crate::diagnostics::HealthWarning) reports. Unlike the text, it stays the same while
/// the condition lasts, and between releases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum WarningId {
    /// The running voters elect no leader.
    ElectionBlocked,
    /// The roster has no leases, although this voter grants them.
    RosterWithoutLeases,
    /// Running voters have other lease settings than this member.
    LeasesDiffer,
    /// A voter that is declared persistent stores no votes.
    DisklessVoter,
    /// The configured voters cannot create the first roster yet.
    NoVotersYet,
    /// Another member has a roster that this member has not adopted.
    RosterAwaited,
    /// The configured voters differ from the roster.
    VotersDiffer,
    /// The configured list of voters is invalid.
    VotersRefused,
    /// This member has not seen a voter since its start.
    VoterNotSeen,
    /// The registers are in use, but do not serve.
    RegistersUnavailable,
    /// The registers have conflicting histories.
    RegisterHistories,
    /// A voter keeps its copy of the registers only in memory.
    RegistersNotDurable,
    /// The registers are near their quota.
    RegistersNearlyFull,
    /// A wall clock is far ahead.
    ClockSkew,
    /// This host's wall clock has recently jumped.
    ClockStep,
    /// This member's writes reach no other member.
    ReplicationStalled,
    /// Data for some peers is backlogged.
    Congestion,
    /// This member is behind the others.
    Lag,
    /// The paths to some peers drop long datagrams.
    SmallMtu,
    /// Only some members have the data layer.
    MixedLayers,
    /// A voter has no coordination layer.
    VoterWithoutCoordination,
    /// The tasks of some shards take no requests.
    StuckShards,
    /// A task has recently failed.
    FailingTasks,
    /// The runtime runs no tasks.
    RuntimeBlocked,
    /// A table is nearly full.
    NearLimit,
    /// A full cluster refuses this member.
    ClusterFull,
    /// A seed belongs to another cluster.
    OtherCluster,
    /// A write to the state directory has failed or is overdue.
    WriteFailed,
    /// A state file was found damaged, or was archived.
    StateFile,
    /// The journal cannot be written.
    Journal,
    /// The key file cannot be used.
    KeyFileUnusable,
    /// A key rotation cannot write the key file.
    KeyFileNotUpdated,
    /// A peer has no address in this member's IP family.
    OtherFamily,
    /// The host no longer has this member's address.
    AddressGone,
    /// Another process was recently started with this member's name.
    NameWanted,
    /// The operating system supplies no random bytes.
    NoRandomness,
    /// A DNS name does not resolve, or the peers file is invalid.
    Discovery,
    /// The node cannot use all discovered peers.
    PeersUnused,
    /// A hook of the agent has recently failed.
    HookFailed,
    /// The member is not ready, for a lasting reason.
    NotReady,
    /// The member has stopped.
    Stopped,
    /// This member reports that its own link is bad.
    BadLink = 42,
    /// The state directory has an archived copy of the registers.
    RegisterArchive,
    /// A voter's longer lease delays elections or locks for more than five of this member's leases.
    LongWait,
    /// A shard set is open, but the cluster has no voters.
    ShardsWithoutVoters,
    /// A tag or a query hook in the agent's file is named like an option, which therefore is not set.
    MisplacedOption,
    /// A running voter's copy of the registers is far behind. Only the leader reports it.
    RegistersBehind,
    /// The initial KV sync has timed out, and the keys of its source may still be missing.
    KvSyncTimedOut,
    /// Sends to the multicast group keep failing.
    MulticastFailed,
    /// The TLS files have changed, and cannot be used.
    TlsFilesUnusable,
    /// This member's certificate or a CA expires soon, or has expired.
    CertificateExpiring,
    /// A peer has another transport, CA or server name.
    HandshakeFailed,
    /// A member opens connections, but responses cannot reach it.
    OneWayConnection,
    /// This member accepts a second transport.
    TransportMigration,
    /// The file system of the state directory has no birth times, so a restored backup would be trusted.
    CopiesUnrecognised,
    /// The state directory has the archived KV keys of an earlier cluster with this name.
    KvArchive,
    /// The warning was decoded from the output of another release.
    // Serde needs this variant last, and its released discriminant must not change.
    #[default]
    #[serde(other)]
    Unknown = 41,
}

impl WarningId {
    /// Returns the category, on which alert rules depend.
    pub(super) const fn kind(self) -> &'static str {
        match self {
            Self::ElectionBlocked
            | Self::RosterWithoutLeases
            | Self::LeasesDiffer
            | Self::DisklessVoter
            | Self::LongWait => "leader",
            Self::NoVotersYet
            | Self::RosterAwaited
            | Self::VotersDiffer
            | Self::VotersRefused
            | Self::ShardsWithoutVoters
            | Self::VoterNotSeen => "voters",
            Self::RegistersUnavailable
            | Self::RegisterHistories
            | Self::RegisterArchive
            | Self::RegistersBehind
            | Self::RegistersNotDurable
            | Self::RegistersNearlyFull => "registers",
            Self::ClockSkew => "clock",
            Self::ClockStep => "clock-step",
            Self::ReplicationStalled => "replication",
            Self::Congestion => "congestion",
            Self::Lag | Self::KvSyncTimedOut => "lag",
            Self::BadLink => "link",
            Self::SmallMtu => "mtu",
            Self::MixedLayers | Self::VoterWithoutCoordination => "layers",
            Self::StuckShards => "requests",
            Self::FailingTasks => "tasks",
            Self::RuntimeBlocked => "runtime",
            Self::NearLimit => "capacity",
            Self::ClusterFull => "cluster-full",
            Self::OtherCluster => "cluster",
            Self::WriteFailed | Self::StateFile | Self::CopiesUnrecognised | Self::KvArchive => "disk",
            Self::MisplacedOption => "options",
            Self::Journal => "journal",
            Self::KeyFileUnusable | Self::KeyFileNotUpdated => "key-file",
            Self::OtherFamily | Self::AddressGone | Self::MulticastFailed => "address",
            Self::TlsFilesUnusable | Self::CertificateExpiring => "certificate",
            Self::HandshakeFailed | Self::OneWayConnection | Self::TransportMigration => "transport",
            Self::NameWanted => "name",
            Self::NoRandomness => "randomness",
            Self::Discovery | Self::PeersUnused => "peers",
            Self::HookFailed => "command",
            Self::NotReady => "readiness",
            Self::Stopped => "stopped",
            Self::Unknown => "unknown",
        }
    }

    pub(super) const fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown)
    }
}
