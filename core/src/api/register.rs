//! The requests, results and states of [registers](crate::registers). Plain data.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};

use crate::api::error::{Field, Rejected};
use crate::api::expect::Expect;
use crate::api::register_snapshot::RegisterSnapshot;
pub use crate::api::value::Register;
use crate::api::write::{Write, WriteKind};
use crate::base::id::{NodeId, Version, hash64};
use crate::base::key::ENTRY_BYTES;
use crate::base::limits::{KEY_BYTES_MAX, REGISTER_BYTES_MAX, REPLICAS_MAX, SHORT_REGISTER_BYTES};
use crate::base::text::join_names;

/// The most bytes that a message needs for one of several writes, besides its key and its value.
const ENCODED_WRITE_BYTES: usize = 7;
/// The further bytes of one that is no change of a single key.
const ENCODED_KIND_BYTES: usize = 6;

/// Identifies a request in its [`Notice::Register`](crate::Notice::Register). It is unique within a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RequestId(pub u64);

/// A fencing token, with the lock that it belongs to.
///
/// The registers refuse a token once its lock has a later holder.
#[doc(alias = "fencing token")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Fence {
    /// The hash of the lock's name, or 0 for the leader's lease.
    pub lock: u64,
    /// The fencing token.
    pub token: u64,
}

impl Fence {
    /// The `lock` of the leader's lease.
    pub(crate) const LEADER: u64 = 0;
    /// The `lock` of the reserved fence whose token is the id of the table (rule I12).
    pub(crate) const TABLE_ID: u64 = u64::MAX;

    /// Creates the fence of a named lock that is held with `token`.
    #[must_use]
    pub fn lock(name: &str, token: u64) -> Self {
        Self { lock: hash64(name.as_bytes()).clamp(Self::LEADER + 1, Self::TABLE_ID - 1), token }
    }

    /// Creates the fence of the leader whose lease has `token`.
    #[must_use]
    pub const fn leader(token: u64) -> Self {
        Self { lock: Self::LEADER, token }
    }
}

/// What a [`RegisterRequest`] does with its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RegisterOp {
    /// Reads the key.
    Get,
    /// Sets the key to this value.
    Put(Vec<u8>),
    /// Deletes the key. Deleting a missing key is not an error.
    Delete,
    /// Reads all registers that start with the key, as one atomic snapshot.
    List,
    /// Changes several registers atomically. The request's own key is not used.
    Write(Vec<Write>),
    /// Reads like [`List`](Self::List), but at most this many registers.
    ListFirst(u32),
    /// Reads like [`ListFirst`](Self::ListFirst), from the first key that follows this one.
    ListAfter {
        /// The last key of the previous page.
        after: String,
        /// The most registers to read.
        count: u32,
    },
    /// Reads like [`List`](Self::List), but returns a [`RegisterResponse::Snapshot`].
    Snapshot,
}

/// A request for [`Command::Register`](crate::Command::Register).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RegisterRequest {
    /// The key, or the prefix of a list. It has at most 255 bytes.
    pub key: String,
    /// The operation.
    pub op: RegisterOp,
    /// The precondition of a put or a delete. Reads ignore it.
    pub expect: Expect,
    /// The fence to check and record, if any.
    pub fence: Option<Fence>,
}

impl RegisterRequest {
    const fn new(key: String, op: RegisterOp) -> Self {
        Self { key, op, expect: Expect::Anything, fence: None }
    }

    /// Creates a read, which returns [`RegisterResponse::Value`].
    #[must_use]
    pub fn get(key: impl Into<String>) -> Self {
        Self::new(key.into(), RegisterOp::Get)
    }

    /// Creates a write, which returns [`RegisterResponse::Written`].
    #[must_use]
    pub fn put(key: impl Into<String>, value: impl Into<Vec<u8>>) -> Self {
        Self::new(key.into(), RegisterOp::Put(value.into()))
    }

    /// Creates a delete, which returns [`RegisterResponse::Written`].
    #[must_use]
    pub fn delete(key: impl Into<String>) -> Self {
        Self::new(key.into(), RegisterOp::Delete)
    }

    /// Creates a read of all keys with a prefix, which returns [`RegisterResponse::List`].
    #[must_use]
    pub fn list(prefix: impl Into<String>) -> Self {
        Self::new(prefix.into(), RegisterOp::List)
    }

    /// Like [`list`](Self::list), but returns a [`RegisterResponse::Snapshot`]. Use it for a large prefix: a list is
    /// copied within one call of the node, whereas a snapshot is complete once it has arrived.
    #[must_use]
    pub fn snapshot(prefix: impl Into<String>) -> Self {
        Self::new(prefix.into(), RegisterOp::Snapshot)
    }

    /// Creates a [list](Self::list) of at most `count` registers: those with the lowest keys.
    #[must_use]
    pub fn list_first(prefix: impl Into<String>, count: usize) -> Self {
        Self::new(prefix.into(), RegisterOp::ListFirst(count.try_into().unwrap_or(u32::MAX)))
    }

    /// Creates a [list](Self::list) of the next `count` registers after a key, which is usually the last one of the
    /// previous page. Each page is atomic, but writes can fall between two.
    #[doc(alias("page", "paginate"))]
    #[must_use]
    pub fn list_after(prefix: impl Into<String>, after: impl Into<String>, count: usize) -> Self {
        let count = count.try_into().unwrap_or(u32::MAX);
        Self::new(prefix.into(), RegisterOp::ListAfter { after: after.into(), count })
    }

    /// Creates an atomic delete of all registers with a prefix, which returns [`RegisterResponse::Written`].
    #[must_use]
    pub fn delete_prefix(prefix: impl Into<String>) -> Self {
        Self::write([Write::delete_prefix(prefix)])
    }

    /// Creates an atomic write of several registers, which returns [`RegisterResponse::Written`].
    ///
    /// Either all conditions hold and all changes happen, with one version, or nothing changes. The conditions
    /// see the earlier state, and the last write to a key wins. After a conflict,
    /// [`View::failed_key`](crate::registers::View::failed_key) returns the lowest key whose condition has failed, or a prefix.
    #[doc(alias("transaction", "txn"))]
    #[must_use]
    pub fn write(writes: impl IntoIterator<Item = Write>) -> Self {
        Self::new(String::new(), RegisterOp::Write(writes.into_iter().collect()))
    }

    /// Creates a [list](Self::list) for monitoring or a backup, which leaves unused registers unused.
    ///
    /// Any other request creates the table of the registers, which then needs a recovery if a majority of the voters
    /// loses its disks.
    #[must_use]
    pub fn inspect(prefix: impl Into<String>) -> Self {
        // The precondition marks the request, because a read has no other use for it.
        Self::list(prefix).expect(Expect::Nothing)
    }

    /// Whether the request comes from [`inspect`](Self::inspect).
    #[must_use]
    pub fn is_inspection(&self) -> bool {
        self.is_list() && self.expect == Expect::Nothing
    }

    /// Makes a put or a delete conditional on the key's current version (compare-and-set).
    #[doc(alias("cas", "compare-and-set"))]
    #[must_use]
    pub const fn expect(mut self, expect: Expect) -> Self {
        self.expect = expect;
        self
    }

    /// Makes the request fail if the leader or the registers know a higher token of the same lock. Otherwise
    /// the request records its token, even if it is a read or its precondition fails.
    #[must_use]
    pub const fn fenced(mut self, fence: Fence) -> Self {
        self.fence = Some(fence);
        self
    }

    /// Returns whether the request can change a value or a fence, and so must run at most once.
    #[must_use]
    pub const fn has_effect(&self) -> bool {
        self.fence.is_some() || self.is_write()
    }

    /// Returns whether the request can change a value.
    #[must_use]
    pub const fn is_write(&self) -> bool {
        matches!(self.op, RegisterOp::Put(_) | RegisterOp::Delete | RegisterOp::Write(_))
    }

    /// Returns whether the request reads the registers with a prefix.
    #[must_use]
    pub const fn is_list(&self) -> bool {
        matches!(
            self.op,
            RegisterOp::List | RegisterOp::Snapshot | RegisterOp::ListFirst(_) | RegisterOp::ListAfter { .. }
        )
    }

    /// Returns the key after which a list starts, if any, and the most registers that it returns.
    #[must_use]
    pub fn page(&self) -> (Option<&str>, usize) {
        match &self.op {
            RegisterOp::ListFirst(count) => (None, *count as usize),
            RegisterOp::ListAfter { after, count } => (Some(after), *count as usize),
            RegisterOp::Get
            | RegisterOp::Put(_)
            | RegisterOp::Delete
            | RegisterOp::List
            | RegisterOp::Snapshot
            | RegisterOp::Write(_) => (None, usize::MAX),
        }
    }

    /// Returns the parts of an [atomic write](Self::write), or nothing for another request.
    #[must_use]
    pub fn writes(&self) -> &[Write] {
        if let RegisterOp::Write(writes) = &self.op { writes } else { &[] }
    }

    /// Returns the prefixes that the request deletes.
    pub fn deleted_prefixes(&self) -> impl Iterator<Item = &str> + Clone {
        self.writes()
            .iter()
            .filter(|write| write.kind == WriteKind::DeletePrefix)
            .map(|write| write.key.as_str())
    }

    /// Returns each key or prefix that a write changes or checks, with its kind and its condition.
    pub(crate) fn parts(&self) -> impl Iterator<Item = (&str, WriteKind, Expect)> {
        let is_single = matches!(self.op, RegisterOp::Put(_) | RegisterOp::Delete);
        let several = self.writes().iter().map(|write| (write.key.as_str(), write.kind, write.expect));
        is_single.then_some((self.key.as_str(), WriteKind::Change, self.expect)).into_iter().chain(several)
    }

    /// Returns whether 0.2.0 lacks this kind of request.
    pub(crate) fn needs_current_release(&self) -> bool {
        self.page().0.is_some() || self.writes().iter().any(|write| write.kind != WriteKind::Change)
    }

    /// Returns each single key that the request sets or deletes, with its new value and its condition.
    pub fn changes(&self) -> impl Iterator<Item = (&str, Option<&[u8]>, Expect)> + Clone {
        let single = if let RegisterOp::Put(value) = &self.op {
            Some(Some(value.as_slice()))
        } else {
            (self.op == RegisterOp::Delete).then_some(None)
        };
        let several = self.writes().iter().filter(|write| write.kind == WriteKind::Change);
        let several = several.map(|write| (write.key.as_str(), write.value.as_deref(), write.expect));
        single.map(|value| (self.key.as_str(), value, self.expect)).into_iter().chain(several)
    }

    /// Returns the length of the keys and the values. That of several writes includes their encoding.
    pub(crate) fn payload_bytes(&self) -> usize {
        let encoded_bytes = |write: &Write| {
            let condition = if matches!(write.expect, Expect::Version(_)) { size_of::<Version>() } else { 0 };
            let kind = if write.kind == WriteKind::Change { 0 } else { ENCODED_KIND_BYTES };
            write.key.len()
                + write.value.as_ref().map_or(0, Vec::len)
                + condition
                + kind
                + ENCODED_WRITE_BYTES
        };

        self.key.len()
            + match &self.op {
                RegisterOp::Put(value) => value.len(),
                RegisterOp::Write(writes) => writes.iter().map(encoded_bytes).sum(),
                RegisterOp::ListAfter { after, .. } => after.len(),
                RegisterOp::Get
                | RegisterOp::Delete
                | RegisterOp::List
                | RegisterOp::Snapshot
                | RegisterOp::ListFirst(_) => 0,
            }
    }

    /// Checks the size and the form of the request. [`Command::Register`](crate::Command::Register) does so too.
    ///
    /// # Errors
    /// Fails with [`Rejected::Oversized`] if a key or the whole write is too long, and if a write of
    /// several registers is empty, has a TTL or is [otherwise invalid](Rejected::InvalidRegisterWrite).
    pub fn validate(&self) -> Result<(), Rejected> {
        let keys = self.parts().map(|(key, ..)| key).chain(self.page().0);
        let longest_key = keys.map(str::len).fold(self.key.len(), usize::max);
        if longest_key > KEY_BYTES_MAX {
            return Err(Rejected::Oversized { what: Field::Key, len: longest_key, max: KEY_BYTES_MAX });
        }

        let values = self.changes().filter_map(|(_, value, _)| value).map(<[u8]>::len);
        let len = self.parts().map(|(key, ..)| write_bytes(key, None)).chain(values).sum();
        if len > REGISTER_BYTES_MAX {
            return Err(Rejected::Oversized { what: Field::Register, len, max: REGISTER_BYTES_MAX });
        }

        let RegisterOp::Write(writes) = &self.op else { return Ok(()) };
        let has_unused_fields = self.expect != Expect::Anything || !self.key.is_empty();
        let has_change = self.changes().next().is_some() || self.deleted_prefixes().next().is_some();
        if writes.iter().any(|write| write.ttl.is_some() || write.is_transient) {
            return Err(Rejected::ExpiringRegister);
        }
        if has_unused_fields || !writes.iter().all(Write::fits_its_kind) {
            return Err(Rejected::InvalidRegisterWrite);
        }
        if !has_change {
            return Err(Rejected::EmptyRegisterWrite);
        }
        Ok(())
    }
}

/// Returns what one change counts towards [`REGISTER_BYTES_MAX`].
pub(crate) fn write_bytes(key: &str, value: Option<&[u8]>) -> usize {
    ENTRY_BYTES + key.len() + value.map_or(0, <[u8]>::len)
}

/// The result of a successful request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RegisterResponse {
    /// The register that a read found, if any.
    Value(Option<Register>),
    /// A majority of the replicas has stored the write, with this version.
    Written(Version),
    /// The registers with the prefix, ordered by key.
    List(Vec<(String, Register)>),
    /// The recovery has completed, and the registers serve requests again.
    Recovered,
    /// The result of [`RegisterRequest::snapshot`].
    Snapshot(RegisterSnapshot),
}

/// The reason why a request failed. Only after [`Unknown`](Self::Unknown) can a value have changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RegisterError {
    /// The precondition of a write does not hold.
    Conflict {
        /// The key's current version, or `None` if it has no value.
        version: Option<Version>,
    },
    /// The lock has a later holder. Stop the work under the lock. If this member still
    /// holds the lock with the refused token, it loses the lock.
    Fenced {
        /// The lowest token that the registers still accept.
        by: u64,
    },
    /// The request is invalid or exceeds a limit, or the node has stopped.
    Rejected(Rejected),
    /// The request timed out in this state. It has had no effect, and never will.
    Unavailable(RegisterState),
    /// The request was sent, but no result arrived. It may have taken effect.
    ///
    /// Read the key to find out. Once a later request of this process has succeeded, the write has either
    /// happened or never will. A rejoin counts as a new process. It is safe to repeat a fenced read.
    Unknown,
}

impl RegisterError {
    pub(crate) fn describe(&self, name_of: &dyn Fn(NodeId) -> String) -> String {
        match self {
            Self::Conflict { version: Some(version) } => {
                alloc::format!("conflict: the register is at version {version}")
            }
            Self::Conflict { version: None } => "conflict: the register has no value".into(),
            Self::Fenced { by } => alloc::format!(
                "fenced: the lock has a later holder, with token {by}; stop the work under this lock"
            ),
            Self::Rejected(rejected) => rejected.describe(name_of),
            Self::Unavailable(state) => alloc::format!("registers unavailable: {}", state.describe(name_of)),
            Self::Unknown => {
                "outcome unknown: the request was sent, but no result arrived; read the register \
                to see whether it took effect"
                    .into()
            }
        }
    }
}

impl fmt::Display for RegisterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe(&|id| id.to_string()))
    }
}

impl core::error::Error for RegisterError {}

impl From<Rejected> for RegisterError {
    fn from(rejected: Rejected) -> Self {
        Self::Rejected(rejected)
    }
}

/// Whether the registers serve requests, and if not, why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RegisterState {
    /// The cluster has no registers. The first write or fenced read creates them.
    #[default]
    Unused,
    /// The leader serves requests.
    Serving,
    /// There is no leader, or it is still taking over.
    NoLeader,
    /// The leader reports that it needs these members, which have not responded in time.
    WaitingFor(Vec<NodeId>),
    /// Acknowledged writes may be lost, because these replicas have lost their data or have
    /// [another history](crate::registers::History), or because the only copies belong to an earlier
    /// generation, to unreachable members or to former voters. See
    /// [`Command::RecoverRegisters`](crate::Command::RecoverRegisters).
    NeedsRecovery(Vec<NodeId>),
    /// The registers cannot be created, because there are more than `limits::REPLICAS_MAX` (15) voters.
    TooManyVoters,
    /// This leader has not responded in time. Nothing is known about the registers, which may serve other members.
    LeaderSilent(NodeId),
    /// This leader serves requests, but more were waiting than it could finish in time.
    Overloaded(NodeId),
    /// The request has waited on this member, which had more requests than it could have in flight.
    MemberBacklog,
    /// The request has waited on this member, behind earlier writes or updates of its key.
    KeyBacklog,
    /// A long value or a list has not crossed the link between this member and this leader in time.
    SlowTransfer(NodeId),
    /// This voter runs release 0.2.0, which lacks checks, deletes of a prefix and pages. As the leader, it exchanges
    /// no long values with this member either.
    OutdatedVoter(NodeId),
}

impl RegisterState {
    pub(crate) fn describe(&self, name_of: &dyn Fn(NodeId) -> String) -> String {
        let names = |ids: &[NodeId]| {
            let mut names: Vec<String> = ids.iter().map(|id| name_of(*id)).collect();
            names.sort();
            join_names(&names)
        };

        match self {
            Self::Unused => "not in use yet".into(),
            Self::Serving => "serving".into(),
            Self::NoLeader => {
                "no leader is serving them; check that a majority of the voters is running".into()
            }
            Self::WaitingFor(ids) => {
                alloc::format!("waiting for {}; check the process, its network and its disk", names(ids))
            }
            Self::LeaderSilent(leader) => alloc::format!(
                "waiting for {}: this leader has not responded in time; check its process, its load, and the \
                 network to it",
                name_of(*leader)
            ),
            Self::Overloaded(leader) => alloc::format!(
                "the leader {} is overloaded; send fewer requests, or allow them more time",
                name_of(*leader)
            ),
            Self::MemberBacklog => {
                "waiting in this member's queue of requests; send fewer from this member, or allow them more time"
                    .into()
            }
            Self::KeyBacklog => {
                "waiting behind this member's earlier writes to the key; write it less often, or allow more time"
                    .into()
            }
            Self::SlowTransfer(leader) => alloc::format!(
                "waiting for a long value or list on the link to the leader {}; check that link, transfer less \
                 at a time, or allow more time",
                name_of(*leader)
            ),
            Self::OutdatedVoter(voter) => alloc::format!(
                "outdated voter: values above {SHORT_REGISTER_BYTES} bytes, checks, pages and deletes of a prefix need a \
                 newer release on {}; upgrade it",
                name_of(*voter)
            ),
            Self::NeedsRecovery(ids) => alloc::format!(
                "recovery needed: the data is missing on {}, so writes may be lost; recover the registers",
                names(ids)
            ),
            Self::TooManyVoters => alloc::format!("too many voters; reduce them to {REPLICAS_MAX} or fewer"),
        }
    }
}

impl fmt::Display for RegisterState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe(&|id| id.to_string()))
    }
}

/// The data from which [`Command::RecoverRegisters`](crate::Command::RecoverRegisters) continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Recovery {
    /// The latest copy of this generation that a running member has.
    Latest,
    /// The copy of this member, even if it belongs to another generation or
    /// [history](crate::registers::History).
    From(NodeId),
    /// No data.
    Empty,
}

/// A member's copy of the registers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReplicaStatus {
    /// The member.
    pub id: NodeId,
    /// The version of the latest change in the copy, or `None` if the member has no copy.
    pub version: Option<Version>,
    /// Whether the member counts towards a majority.
    pub is_admitted: bool,
    /// Whether the member stores its copy. Otherwise it loses the copy at each restart.
    pub has_disk: bool,
    /// Whether the copy belongs to another [generation](crate::Generation).
    pub is_foreign: bool,
    /// The id of the copy's [`History`], or `None` if the member has no copy.
    pub history: Option<u32>,
}

/// The writes since one creation or recovery of the registers.
///
/// Members that do not know of each other can start two histories. bruit never merges them, and keeps both
/// until an operator chooses one with [`Recovery::From`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct History {
    /// A random number, or 0 if release 0.1.3 has stored the history.
    pub id: u32,
    /// The version of the latest known change.
    pub version: Version,
    /// The members that have a copy. The first one has the latest copy.
    pub holders: Vec<NodeId>,
}
