//! Errors caused by the caller ([`ConfigError`], [`Rejected`]) or by a peer ([`DecodeError`],
//! [`Misbehavior`]). A bug in this library causes a panic that states the violated assumption.

use alloc::format;
use alloc::string::String;
use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::api::status::{Tally, VerificationProgress};
use crate::base::id::{NodeId, Slot, Version};
use crate::base::limits::TAG_BYTES_MAX;
use crate::base::text::quoted;

pub use crate::wire::DecodeError;

/// Implements `Debug` as the variant name followed by the `Display` message, because Rust prints the `Debug`
/// form of an error that `main` returns.
macro_rules! debug_with_message {
    ($error:ident: $($variant:ident)*) => {
        impl fmt::Debug for $error {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let variant = match self {
                    $(Self::$variant { .. } => stringify!($variant),)*
                };
                write!(f, "{variant}: {self}")
            }
        }
    };
}

/// An invalid [`Config`](crate::Config) or [`Boot`](crate::Boot), returned by
/// [`Node::new`](crate::Node::new). It names the setting, its value and the limit.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConfigError {
    /// A number is out of range.
    OutOfRange {
        /// The name of the setting, such as `membership.health_max`.
        field: &'static str,
        /// The configured value.
        value: u64,
        /// The minimum allowed value.
        min: u64,
        /// The maximum allowed value.
        max: u64,
    },
    /// A duration exceeds its limit.
    Exceeds {
        /// The setting that is too long.
        field: &'static str,
        /// The configured value.
        value: Duration,
        /// The setting that acts as the limit, or a constant such as `one day`.
        limit_field: &'static str,
        /// The value of that limit.
        limit: Duration,
    },
    /// A byte string is too long, or is empty but required.
    Length {
        /// The name of the setting, such as `boot.name`.
        field: &'static str,
        /// Its length in bytes.
        len: usize,
        /// The minimum allowed length.
        min: usize,
        /// The maximum allowed length.
        max: usize,
    },
    /// A tag key is empty or contains `=`, or a tag key or value is longer than `limits::TAG_BYTES_MAX`.
    InvalidTag {
        /// The key of the tag.
        key: String,
    },
    /// The advertised address is a multicast or broadcast address.
    GroupAddress(SocketAddr),
    /// The node id is zero, which is reserved.
    NobodyId,
    /// The persisted state in a [slot](crate::Slot) is corrupt or was written by a different application.
    /// Restore a backup, or start without that state.
    Restored {
        /// The slot whose bytes are not valid.
        slot: Slot,
    },
    /// A [state file](crate::state_file) is damaged. Restore a backup, or move the file away to start without
    /// it.
    DamagedFile {
        /// The slot of the file.
        slot: Slot,
        /// What is wrong with the file.
        damage: Damage,
    },
    /// A member with a different id wrote a [state file](crate::state_file).
    OtherOwner {
        /// The slot of the file.
        slot: Slot,
        /// The member that wrote it.
        owner: NodeId,
    },
    /// The restored state belongs to a cluster with a different name. Its keys and its voters would spread
    /// into this cluster.
    OtherCluster {
        /// The cluster that the state belongs to.
        stored: String,
        /// The cluster in the node's settings.
        configured: String,
    },
    /// A setting needs the coordination [layer](crate::Layers), which the node does not run.
    MissingLayer {
        /// The name of the setting.
        setting: &'static str,
    },
    /// The restored state belongs to a [layer](crate::Layers) that the node does not run.
    StateOfMissingLayer {
        /// The slot of the state.
        slot: Slot,
    },
    /// A driver has used this state directory, and has not stopped cleanly. The registers are intact, but in a
    /// write-ahead log that only the drivers read.
    WriteAheadLog,
}

/// The reason why a [state file](crate::state_file) cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Damage {
    /// The file is shorter than a header and a checksum.
    TooShort,
    /// The file does not start with the signature of a state file.
    NotAStateFile,
    /// The checksum does not match.
    Checksum,
    /// The file is intact, but a later release wrote it in a different format.
    OtherFormat,
    /// The file contains a different slot.
    OtherSlot,
    /// The length in the header differs from the length of the content.
    Length,
}

impl Damage {
    /// Returns a short description, such as "the checksum does not match".
    #[must_use]
    pub const fn reason(self) -> &'static str {
        match self {
            Self::TooShort => "too short",
            Self::NotAStateFile => "not a state file",
            Self::Checksum => "the checksum does not match",
            Self::OtherFormat => "another format version",
            Self::OtherSlot => "another slot",
            Self::Length => "another length",
        }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.reason())
    }
}

impl core::error::Error for Damage {}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OutOfRange { field, value, min, max } => {
                write!(f, "{field} is {value}, but must lie between {min} and {max}")
            }
            Self::Exceeds { field, value, limit_field, limit } => {
                match (is_constant(field), is_constant(limit_field)) {
                    (true, _) => write!(f, "{limit_field} is {limit:?}, but must be at least {field}"),
                    (_, true) => write!(f, "{field} is {value:?}, but must not exceed {limit_field}"),
                    // Here, `field` describes a minimum for `limit_field`, such as "four times
                    // probe_timeout".
                    _ if field.contains(' ') => {
                        write!(
                            f,
                            "{limit_field} is {limit:?}, but must be at least {field}, which is {value:?}"
                        )
                    }
                    _ => write!(
                        f,
                        "{field} is {value:?}, but must not exceed {limit_field}, which is {limit:?}"
                    ),
                }
            }
            Self::Length { field, len, min, max } => {
                write!(f, "{field} has {len} bytes, but must have {min} to {max}")
            }
            Self::InvalidTag { key } => write!(f, "{}", invalid_tag_message(key)),
            Self::GroupAddress(addr) => {
                write!(f, "{addr} is a multicast or broadcast address; a member needs a unicast address")
            }
            Self::MissingLayer { setting } => {
                write!(
                    f,
                    "missing layer: {setting} needs Layers::ALL, because only such a member can vote or lead"
                )
            }
            Self::StateOfMissingLayer { slot } => write!(
                f,
                "missing layer: the state file {} belongs to a layer that this member does not run; choose the \
                 earlier layers, or use a new state directory",
                slot.file_name()
            ),
            Self::NobodyId => write!(f, "node id 0 is reserved; choose a different id"),
            Self::Restored { slot } => write!(f, "the restored bytes of slot {slot:?} are not valid"),
            Self::WriteAheadLog => f.write_str(
                "unclean stop: the registers are intact, but in a driver's registers-log.wal; keep all files, and start \
                 and stop that driver once",
            ),
            Self::DamagedFile { slot, damage: Damage::OtherFormat } => write!(
                f,
                "the state file {} is intact, but has the format of a later release; upgrade this member",
                slot.file_name()
            ),
            // `life.slot` names the cluster, so the other files cannot be verified without it.
            Self::DamagedFile { slot: Slot::Generations, damage } => write!(
                f,
                "the state file life.slot is damaged ({damage}); move the whole state directory away to start without it"
            ),
            Self::DamagedFile { slot, damage } => write!(
                f,
                "the state file {} is damaged ({damage}); move it away to start without it",
                slot.file_name()
            ),
            Self::OtherOwner { slot, owner } => write!(
                f,
                "the state file {} belongs to the member with the id {owner}; each member needs its own state",
                slot.file_name()
            ),
            Self::OtherCluster { stored, configured } => write!(
                f,
                "the restored state belongs to the cluster {}, not to {}; move it away, or correct the cluster name",
                quoted(stored),
                quoted(configured)
            ),
        }
    }
}

/// Returns whether a limit is a constant, such as `one day` or `40 days`, rather than a setting.
fn is_constant(limit: &str) -> bool {
    limit.starts_with("one ") || limit.starts_with(|c: char| c.is_ascii_digit())
}

debug_with_message! {
    ConfigError:
    OutOfRange Exceeds Length InvalidTag GroupAddress NobodyId Restored DamagedFile OtherOwner OtherCluster
    MissingLayer StateOfMissingLayer WriteAheadLog
}

impl core::error::Error for ConfigError {}

/// The reason why a command was rejected. A rejected command has no effect.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Rejected {
    /// The node has not started. Send [`Command::Join`](crate::Command::Join) first.
    NotStarted,
    /// The node is leaving.
    Leaving,
    /// The node has stopped: it left, was removed, or lost a conflict with another process that uses the same
    /// id.
    Stopped,
    /// A byte string is longer than its limit.
    Oversized {
        /// The part of the command that is too long.
        what: Field,
        /// Its length in bytes.
        len: usize,
        /// The limit in bytes.
        max: usize,
    },
    /// A tag key is empty or contains `=`, or a tag key or value is longer than `limits::TAG_BYTES_MAX`.
    InvalidTag {
        /// The key of the tag.
        key: String,
    },
    /// The command would exceed a limit on the number of entries.
    TooMany {
        /// The kind of entry.
        what: Field,
        /// The number of entries that the command would result in.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// The node has seeds but has not reached a member yet, so it cannot be sure that its
    /// [epoch](crate::Incarnation), which is part of every message id, is unused (rule A1).
    ///
    /// Retry after [`Notice::Joined`](crate::Notice::Joined). A node without seeds is a cluster of one and
    /// never returns this error.
    NotJoined,
    /// Too many bytes are waiting to be sent. Retry when [`Node::pending`](crate::Node::pending) has
    /// decreased.
    ///
    /// A KV delete is also refused while `store.quota_bytes` of earlier deletes may not have reached a member
    /// that responds. The fields then give their size and that quota. Retry after a pause.
    #[doc(alias = "backpressure")]
    Busy {
        /// The bytes of this node's pending broadcasts, including this one. If the cache limit was reached,
        /// this is instead the size of all broadcasts that cannot be evicted, including those waiting for a
        /// disk write or for in-order delivery.
        pending: usize,
        /// The limit: `broadcast.pending_bytes_max`, or half of `broadcast.cache_bytes_max`.
        max: usize,
    },
    /// The precondition of a write failed, and nothing was written.
    Conflict {
        /// The key.
        key: String,
        /// The key's current version, or `None` if it has no value.
        version: Option<Version>,
    },
    /// This node's member map or the KV store would exceed `store.quota_bytes`. In a member map, tombstones
    /// count until they expire. For registers, the limit is `registers.quota_bytes`.
    OverQuota {
        /// The size in bytes after the write.
        bytes: usize,
        /// The quota.
        max: usize,
    },
    /// A conditional write cannot be checked because the initial KV sync is in progress. The node has just
    /// started, or has not reached its seeds. Retry after [`Notice::KvChanged`](crate::Notice::KvChanged).
    Incomplete,
    /// The topic starts with `bruit.`, which is reserved for the library.
    ReservedTopic,
    /// No member with this id is known.
    UnknownMember(NodeId),
    /// The [roster](crate::quorum::Roster) has no node in this domain.
    UnknownDomain(String),
    /// The member cannot be admitted because the roster is closed and does not list it.
    Unlisted(NodeId),
    /// There is no [roster](crate::quorum::Roster) (list of nodes and voters) yet. Set a roster first.
    NoRoster,
    /// Other members have a newer roster that this node has not fetched yet. Retry shortly.
    RosterOutdated,
    /// The roster version has reached its limit of about a million changes, possibly through forgery. To get
    /// a new roster, create a cluster with a different name.
    RosterFinal,
    /// With leases, only the leader can change an existing roster. [`Node::explain`](crate::Node::explain)
    /// names the leader.
    NotLeader,
    /// After the change, the usable voters would not form a majority. A voter is usable if it is running, has
    /// not been removed and is in an active domain. While the registers serve, it must also store their entries.
    ///
    /// With leases, no leader could then be elected, and the roster could not be changed again. Without
    /// leases, a member that gives up its vote needs one other running voter to learn of the change.
    TooFewVoters,
    /// This node takes no part in elections because `election.mode` is `Off`.
    NoElection,
    /// With leases, a roster change may add or remove at most one voter.
    #[serde(rename = "VotersAtOnce")]
    SeveralVotersChanged,
    /// The previous change of voters is not committed yet. With leases, a majority of the voters must adopt
    /// this leader's roster, and then one lease duration must pass. If registers are in use, their replica
    /// set must also equal the voters. Retry shortly.
    #[serde(rename = "RosterUnsettled")]
    RosterUncommitted,
    /// Domains cannot be deactivated because the roster's rule is not
    /// [`Rule::ActiveDomains`](crate::quorum::Rule::ActiveDomains).
    DomainsUnused,
    /// This node's domain is inactive, so the node must not send.
    InactiveDomain,
    /// Adding or removing this node's vote would change the quorum size. Replace the whole roster instead.
    ChangesQuorum(NodeId),
    /// The command targets this node, but requires a different member.
    Oneself,
    /// The destination address is unspecified or has port 0.
    Unreachable(SocketAddr),
    /// The roster was loaded from disk and may be stale. The roster is unverified until a majority of its
    /// voters is reachable. If that majority is permanently lost, use
    /// [`RosterChange::Force`](crate::quorum::RosterChange::Force).
    #[doc(alias = "unverified roster")]
    #[serde(rename = "RosterSleeps")]
    RosterUnverified(Tally),
    /// The member has the roster of a different cluster or of an earlier [generation](crate::Generation). With
    /// leases, such a member cannot become a voter. The member will adopt the current roster within seconds.
    OtherRoster(NodeId),
    /// The only voter cannot give up its vote, because no member could then lead or change the roster.
    LastVoter,
    /// With leases, a node that has given up its vote must restart before it can become a voter again.
    GaveUpVote(NodeId),
    /// The query timeout is not between one millisecond and `limits::QUERY_TIME_MAX`.
    QueryTime,
    /// No query with this id is awaiting a response. The query's deadline has passed, or this node has
    /// already responded.
    NoQuery,
    /// Locks require voters whose `election.mode` is `Lease`.
    NoLeases,
    /// The TTL of a lock is out of range.
    LockTtl {
        /// The requested TTL.
        ttl: Duration,
        /// The minimum: four times `membership.probe_timeout`.
        min: Duration,
        /// The maximum: three times `election.lease`.
        max: Duration,
    },
    /// The cluster cannot be declared new, because this node has joined before or has restored a roster or a
    /// ballot.
    NotNew,
    /// The shard set is already open, with a different number of shards or through another handle.
    ShardsOpen {
        /// The name of the set.
        name: String,
        /// The number of shards with which it is open.
        count: u16,
    },
    /// A shard set needs at least one shard.
    NoShards,
    /// This lock name or map key belongs to a shard set.
    ReservedName(String),
    /// No leader has issued a fencing token this high.
    UnissuedToken(u64),
    /// Only the leader can recover the registers. [`Node::explain`](crate::Node::explain) names the leader.
    RecoveryNeedsLeader,
    /// The registers work without a recovery, or another recovery is in progress.
    RecoveryNotNeeded,
    /// The source of a recovery has no copy of the registers.
    NothingToRecover,
    /// The registers have several [histories](crate::registers::History), so a recovery must name its source.
    RecoveryAmbiguous,
    /// No majority of the next voters has responded since the roster change was first requested. While the
    /// registers serve, a removal also needs a new entry on the disks of that majority. An added voter must
    /// have the current roster, and must have cast a trial vote.
    AwaitingVoters,
    /// This member does not have the shard set open.
    ShardsClosed,
    /// This member cannot run the commands of other members, because it has no coordination layer.
    CannotForward(NodeId),
    /// The command belongs to a [layer](crate::Layers) that this node does not run.
    MissingLayer,
    /// The roster change would give a vote to this member, but the member is not running, grants no leases, or has
    /// other lease settings. [`Node::explain`](crate::Node::explain) names the cause.
    CannotVote(NodeId),
    /// A recovery from a lost majority would take the vote from this voter, which is alive.
    VoterAlive(NodeId),
    /// An application's datagram was dropped, because the acks of this node's probes are late.
    LinkCongested,
    /// A write of several registers has a condition or a value that it cannot use.
    InvalidRegisterWrite,
    /// A [transient](crate::Write::transient) value was written to the KV store.
    TransientValue,
    /// A check or a delete of a prefix was written to the KV store or a member map.
    OnlyForRegisters,
    /// A write of several registers changes none.
    EmptyRegisterWrite,
    /// A register was written with a TTL, or as transient.
    ExpiringRegister,
}

/// The part of a command that caused a [`Rejected`] error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Field {
    /// The metadata of this member.
    Meta,
    /// The tags of this member.
    Tags,
    /// The addresses to join through.
    Seeds,
    /// The peer addresses, whether added individually or from an external source.
    Peers,
    /// The pings in flight.
    Pings,
    /// The topic of a broadcast.
    Topic,
    /// The payload of a broadcast.
    Payload,
    /// The broadcasts that requested delivery reports.
    Reports,
    /// The key of a write.
    Key,
    /// The total size of a write's keys and values.
    Value,
    /// The name of a node in the roster.
    Name,
    /// The domain of a node in the roster.
    Domain,
    /// The whole roster.
    Roster,
    /// The lines of the key file.
    KeyFile,
    /// The name of a query.
    QueryName,
    /// The payload of a query.
    Query,
    /// The response to a query.
    Response,
    /// The queries in flight.
    Queries,
    /// The zone filter of a query.
    Zone,
    /// The locks that this node holds or is waiting for.
    Locks,
    /// The members that a query names.
    QueryMembers,
    /// The name and the payload of a query to named members, together.
    DirectQuery,
    /// The shards of one set, or of all open sets.
    Shards,
    /// The open shard sets.
    ShardSets,
    /// The keys and the values of a write to the registers, with 32 bytes for each key.
    Register,
    /// The register requests in flight.
    RegisterRequests,
    /// The voters of a cluster that uses registers.
    Replicas,
    /// The administrative requests in flight.
    AdminRequests,
    /// The voters of a first roster with leases.
    NamedVoters,
    /// The watched prefixes of the registers.
    RegisterWatches,
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Meta => "metadata",
            Self::Tags => "tags",
            Self::Seeds => "seeds",
            Self::Peers => "peers",
            Self::Pings => "pings in flight",
            Self::Topic => "topic",
            Self::Payload => "payload",
            Self::Reports => "broadcasts with reports",
            Self::Key => "key",
            Self::Value => "keys and values",
            Self::Name => "name",
            Self::Domain => "domain",
            Self::Roster => "roster",
            Self::KeyFile => "key file entries",
            Self::QueryName => "query name",
            Self::Query => "query",
            Self::Response => "response",
            Self::Queries => "queries in flight",
            Self::Zone => "zone",
            Self::Locks => "locks",
            Self::Shards => "shards",
            Self::ShardSets => "shard sets",
            Self::RegisterWatches => "watches of the registers",
            Self::Register => "write to the registers",
            Self::RegisterRequests => "register requests in flight",
            Self::AdminRequests => "administrative requests in flight",
            Self::Replicas => "voters of a cluster with registers",
            Self::NamedVoters => "voters of a new cluster",
            Self::QueryMembers => "members named in the query",
            Self::DirectQuery => "name and payload of a query to named members",
        })
    }
}

impl fmt::Display for Rejected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, &|id| format!("{id}"))
    }
}

impl Rejected {
    /// Returns the message, with a name in place of each member's id.
    pub(crate) fn describe(&self, name_of: &dyn Fn(NodeId) -> String) -> String {
        let mut text = String::new();
        self.write(&mut text, name_of).expect("printing into a string cannot fail");
        text
    }

    fn write(&self, f: &mut dyn fmt::Write, name_of: &dyn Fn(NodeId) -> String) -> fmt::Result {
        match self {
            Self::NotStarted => write!(f, "the node has not started yet; join first"),
            Self::Leaving => write!(f, "the node is leaving"),
            Self::ShardsClosed => {
                write!(f, "shard set not open: open it first, with weight 0 to only send requests")
            }
            Self::CannotVote(id) => write!(f, "member cannot vote: {}", name_of(*id)),
            Self::VoterAlive(id) => write!(
                f,
                "recovery refused: the voter {} is alive, and would lose its vote; stop it, or name it as a survivor",
                name_of(*id)
            ),
            Self::CannotForward(id) => {
                write!(f, "{} accepts no forwarded commands; it needs all layers", name_of(*id))
            }
            Self::MissingLayer => write!(
                f,
                "missing layer: broadcasts, queries, maps and the KV store need Layers::DATA, and elections, locks, \
                 shards, registers and roster changes need Layers::ALL"
            ),
            Self::Stopped => write!(f, "the node has stopped"),
            Self::Oversized { what, len: 0, max } => {
                write!(f, "{what}: empty, but must have 1 to {max} bytes")
            }
            Self::Oversized { what, len, max } => {
                write!(f, "{what}: {len} bytes, but the limit is {max}")
            }
            Self::InvalidTag { key } => write!(f, "{}", invalid_tag_message(key)),
            Self::TooMany { what, len, max } => write!(f, "{what}: {len}, but the limit is {max}"),
            Self::NotJoined => {
                write!(f, "this member has not joined yet: no member has responded, or its name is in use")
            }
            Self::LinkCongested => write!(f, "link congested: probes are late, so the datagram was dropped"),
            Self::Busy { pending, max } => {
                write!(
                    f,
                    "send queue full: {pending} bytes of broadcasts or KV deletes would be pending, but the limit is {max}; retry later"
                )
            }
            Self::Conflict { key, version: Some(version) } => {
                write!(f, "{} is at version {version}", quoted(key))
            }
            Self::Conflict { key, version: None } => write!(f, "{} has no value", quoted(key)),
            Self::OverQuota { bytes, max } => {
                write!(
                    f,
                    "quota exceeded: the data would take {bytes} bytes, but the quota is {max}; delete keys first"
                )
            }
            Self::Incomplete => write!(
                f,
                "initial KV sync in progress: this member has just started or has not reached another member; retry shortly"
            ),
            Self::ReservedTopic => write!(f, "topics that begin with \"bruit.\" are reserved"),
            Self::UnknownMember(id) => write!(f, "{} is not a known member", name_of(*id)),
            Self::UnknownDomain(domain) => {
                write!(f, "the roster has no node in the domain {}", quoted(domain))
            }
            Self::Unlisted(id) => write!(f, "the roster is closed and does not list {}", name_of(*id)),
            Self::NoRoster => write!(
                f,
                "there is no roster of voters yet; give all members the same BRUIT_VOTERS, or set a roster"
            ),
            Self::RosterOutdated => write!(f, "the local roster is outdated; retry shortly"),
            Self::RosterFinal => {
                write!(f, "the roster has reached its maximum version and cannot be changed")
            }
            Self::NotLeader => {
                write!(f, "only the leader can change the roster: send the command to the leader")
            }
            Self::TooFewVoters => {
                write!(f, "too few voters are running to elect a leader after this change; start them first")
            }
            Self::NoElection => write!(f, "leader election is disabled on this member"),
            Self::SeveralVotersChanged => {
                write!(f, "a change may add or remove only one voter, to prevent split brain")
            }
            Self::RosterUncommitted => {
                write!(f, "the previous change of voters is not committed yet; retry in a few seconds")
            }
            Self::DomainsUnused => {
                write!(f, "activating or deactivating a domain requires the rule active-domains")
            }
            Self::InactiveDomain => write!(f, "this member's domain is inactive"),
            Self::ChangesQuorum(id) => write!(
                f,
                "adding or removing the vote of {} changes the quorum size; replace the whole roster",
                name_of(*id)
            ),
            Self::Oneself => write!(f, "the target must be a member other than this one"),
            Self::Unreachable(addr) => write!(f, "{addr} is not a valid destination address"),
            Self::RosterUnverified(tally) => {
                write!(
                    f,
                    "{}; start the missing voters, and only if they are permanently lost, force a new roster",
                    VerificationProgress(tally)
                )
            }
            Self::OtherRoster(id) => write!(
                f,
                "{} cannot vote yet: it has not adopted the current roster; retry in a few seconds",
                name_of(*id)
            ),
            Self::LastVoter => {
                write!(f, "the only voter cannot give up its vote; add another voter first")
            }
            Self::GaveUpVote(id) => {
                write!(f, "{} has given up its vote; restart it before making it a voter again", name_of(*id))
            }
            Self::NoLeases => write!(f, "locks need voters that grant leases"),
            Self::LockTtl { ttl, min, max } => {
                write!(f, "the lock TTL is {ttl:?}, but must be between {min:?} and {max:?}")
            }
            Self::NotNew => write!(
                f,
                "the cluster is not new: this member has run before; declare a new cluster only at the first start"
            ),
            Self::ShardsOpen { name, count } => {
                write!(f, "the shard set {} is already open with {count} shards", quoted(name))
            }
            Self::NoShards => write!(f, "a shard set needs at least one shard"),
            Self::ReservedName(name) => write!(f, "the name {} is reserved for a shard set", quoted(name)),
            Self::UnissuedToken(token) => write!(f, "invalid fencing token: no leader has issued {token}"),
            Self::InvalidRegisterWrite => write!(
                f,
                "invalid write: each condition belongs to one key, and a check has a condition but no value"
            ),
            Self::EmptyRegisterWrite => write!(f, "empty write: it must change at least one register"),
            Self::ExpiringRegister => {
                write!(f, "registers do not expire; write a value with a TTL to the KV store")
            }
            Self::OnlyForRegisters => write!(f, "only the registers take checks, and deletes of a prefix"),
            Self::TransientValue => {
                write!(f, "the KV store has no transient values; write this one to the member map")
            }
            Self::RecoveryNeedsLeader => write!(f, "only the leader can recover the registers"),
            Self::RecoveryNotNeeded => {
                write!(f, "recovery refused: the registers have a quorum, or are already being recovered")
            }
            Self::AwaitingVoters => {
                write!(
                    f,
                    "no majority of the next voters has responded; check that they are running, and retry"
                )
            }
            Self::RecoveryAmbiguous => {
                write!(
                    f,
                    "the registers have several histories; list the copies, and name the member whose copy continues"
                )
            }
            Self::NothingToRecover => {
                write!(
                    f,
                    "the chosen source has no registers; list the copies, and name a member that has one"
                )
            }
            Self::QueryTime => {
                write!(f, "the query timeout must be between one millisecond and one hour")
            }
            Self::NoQuery => {
                write!(f, "no such open query: it has expired, or this member has already responded")
            }
        }
    }
}

/// Returns the error message for an invalid tag.
fn invalid_tag_message(key: &str) -> String {
    format!(
        "invalid tag {}: the key must be non-empty and without \"=\", and key and value may each have at most {TAG_BYTES_MAX} bytes",
        quoted(key)
    )
}

debug_with_message! {
    Rejected:
    NotStarted Leaving Stopped Oversized InvalidTag TooMany NotJoined Busy Conflict OverQuota Incomplete
    ReservedTopic UnknownMember UnknownDomain Unlisted NoRoster RosterOutdated RosterFinal NotLeader
    TooFewVoters NoElection SeveralVotersChanged RosterUncommitted DomainsUnused InactiveDomain ChangesQuorum
    Oneself Unreachable RosterUnverified OtherRoster LastVoter GaveUpVote QueryTime NoQuery NoLeases
    LockTtl NotNew ShardsOpen NoShards ReservedName
    UnissuedToken RecoveryNeedsLeader RecoveryNotNeeded NothingToRecover RecoveryAmbiguous AwaitingVoters
    ShardsClosed CannotForward MissingLayer CannotVote VoterAlive LinkCongested InvalidRegisterWrite
    TransientValue OnlyForRegisters EmptyRegisterWrite ExpiringRegister
}

impl core::error::Error for Rejected {}

/// Rejects a field that is longer than its limit.
pub(crate) const fn at_most(what: Field, len: usize, max: usize) -> Result<(), Rejected> {
    if len > max { Err(Rejected::Oversized { what, len, max }) } else { Ok(()) }
}

/// A protocol violation: a well-formed message that no correct peer would send, typically caused by a bug or
/// an attack.
///
/// The node counts and drops the message, and does not relay it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Misbehavior {
    /// An incarnation is out of range (rule A3).
    Incarnation,
    /// A broadcast is larger than `broadcast.payload_bytes_max`. This also occurs if members disagree on that
    /// setting.
    Oversized,
    /// The timestamp of a write is beyond the valid range (rule D6).
    Stamp,
    /// A roster does not match its version, or its version is too far ahead.
    Roster,
    /// Two records of one member have the same incarnation and boot number but different contents (rule B4).
    TwoContents,
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn error_debug_output_includes_the_display_message() {
        let printed = format!("{:?}", Rejected::NotStarted);
        assert_eq!(printed, "NotStarted: the node has not started yet; join first");

        let out_of_range = ConfigError::OutOfRange { field: "mtu", value: 9, min: 576, max: 1_200 };
        let printed = format!("{out_of_range:?}");
        assert_eq!(printed, "OutOfRange: mtu is 9, but must lie between 576 and 1200");
    }

    #[test]
    fn duration_error_starts_with_the_invalid_setting() {
        let exceeds = |field, value, limit_field, limit| {
            let [value, limit] = [value, limit].map(Duration::from_millis);
            ConfigError::Exceeds { field, value, limit_field, limit }.to_string()
        };

        let short = exceeds("one millisecond", 1, "store.grace", 0);
        assert_eq!(short, "store.grace is 0ns, but must be at least one millisecond");

        let long = exceeds("store.grace", 5_000, "one second", 1_000);
        assert_eq!(long, "store.grace is 5s, but must not exceed one second");

        let multiple = exceeds("four times probe_timeout", 800, "election.lease", 500);
        assert_eq!(
            multiple,
            "election.lease is 500ms, but must be at least four times probe_timeout, which is 800ms"
        );
    }
}
