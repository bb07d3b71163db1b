//! Identifiers of members, incarnations, broadcasts, pings and durable slots.

use core::fmt;
use core::net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6};

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher24;

/// A member's permanent id, chosen by the user and unique in the cluster.
///
/// Zero is reserved, and [`Node::new`](crate::Node::new) rejects it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub u64);

impl NodeId {
    /// The reserved id. As a datagram's receiver, it means an unknown member or a multicast group.
    pub const NOBODY: Self = Self(0);

    /// Derives a member id from a name.
    ///
    /// The result is the same in every release: SipHash-2-4 of the UTF-8 bytes with an all-zero key, or 1 if
    /// that hash is zero.
    #[must_use]
    pub fn from_name(name: &str) -> Self {
        Self(hash64(name.as_bytes()).max(1))
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// Computes SipHash-2-4 with an all-zero key. This is the only hash function whose results are sent to other
/// members, as member ids, cluster tags and fingerprints.
pub(crate) fn hash64(bytes: &[u8]) -> u64 {
    SipHasher24::new().hash(bytes)
}

/// The [`hash64`] of the empty byte string.
pub(crate) const EMPTY_HASH: u64 = 0x1e92_4b9d_7377_00d7;

/// The version of a member's record, ordered by epoch and then by counter. The record contains the member's
/// address, name, zone, metadata and tags.
///
/// Each time the member starts, the driver picks an `epoch` above all of the member's earlier epochs. Only
/// the member itself increases `counter`, to refute a suspicion or to announce a changed record (SWIM §4.2,
/// rules A1 and A3).
///
/// The counter's upper bits hold the record number, and its lower 16 bits count the refutations since that
/// record was published. A refutation therefore does not require resending the record (rule B2).
///
/// An incarnation is displayed as `epoch.record+refutations`, such as `7.2+1`, or `7.2` without refutations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Incarnation {
    /// The epoch, which increases with each start of the member. It is below 2⁶³. A driver without a disk
    /// uses the wall clock in nanoseconds.
    pub epoch: u64,
    /// The counter within the epoch, below 2³¹: the record number in the upper bits, and refutations in the
    /// lower 16.
    pub counter: u32,
}

impl Incarnation {
    /// The exclusive upper bound for epochs. Larger values are protocol violations (rule A3).
    pub const EPOCH_END: u64 = 1 << 63;
    /// The exclusive upper bound for counters. Larger values are protocol violations (rule A3).
    pub const COUNTER_END: u32 = 1 << 31;

    /// The placeholder that a process sends in datagram headers until it has claimed its id and has an
    /// incarnation.
    pub(crate) const NONE: Self = Self { epoch: 0, counter: 0 };

    /// The bits of the counter that count refutations.
    const REFUTATION_MASK: u32 = 0xffff;

    /// Returns the first incarnation of an epoch, with counter 0.
    #[must_use]
    pub const fn first(epoch: u64) -> Self {
        Self { epoch, counter: 0 }
    }

    /// Returns whether the epoch and the counter are in range, as they are for any correct member (rule A3).
    #[must_use]
    pub const fn is_sane(self) -> bool {
        self.epoch < Self::EPOCH_END && self.counter < Self::COUNTER_END
    }

    /// Returns the incarnation at which the record was published, that is, without refutations.
    #[must_use]
    pub const fn published(self) -> Self {
        Self { epoch: self.epoch, counter: self.counter & !Self::REFUTATION_MASK }
    }

    /// Returns the record number within the epoch.
    #[must_use]
    pub const fn record(self) -> u32 {
        self.counter >> Self::REFUTATION_MASK.count_ones()
    }

    /// Returns the number of refutations since the record was published.
    #[must_use]
    pub const fn refutations(self) -> u32 {
        self.counter & Self::REFUTATION_MASK
    }

    /// Returns the incarnation for a changed record. It moves to the next epoch if the counter is exhausted
    /// (rule A1).
    #[must_use]
    pub const fn next(self) -> Self {
        let counter = (self.counter | Self::REFUTATION_MASK) + 1;
        if counter < Self::COUNTER_END {
            Self { epoch: self.epoch, counter }
        } else {
            Self::first(self.epoch + 1)
        }
    }

    /// Returns the incarnation for a refutation. It moves to the next record number if the refutation count
    /// is exhausted.
    #[must_use]
    pub const fn refuted(self) -> Self {
        if self.refutations() < Self::REFUTATION_MASK {
            Self { epoch: self.epoch, counter: self.counter + 1 }
        } else {
            self.next()
        }
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch, self.record())?;
        if self.refutations() > 0 { write!(f, "+{}", self.refutations()) } else { Ok(()) }
    }
}

/// The precedence of a process among all processes that use the same member id.
///
/// If two such processes are running, the process with the *smaller* rank survives (rule A2). Ranks compare
/// field by field. Once a process has reached a member, its rank changes only with its boot number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Rank {
    /// A smaller value means that this process or its predecessors have had the id for longer.
    ///
    /// The value is the seniority of the previous process with this id, minus one. If the id was unused, the
    /// value is this process's first epoch. A process that claimed the id without reaching a member adds the
    /// time that passed until it first reached a member.
    pub seniority: u64,
    /// How many times the process has picked a new boot number after detecting a clone of itself.
    pub draws: u16,
    /// The process's random boot number.
    pub boot: u64,
}

/// The state of a member in the local view.
///
/// The variants are ordered by precedence: for the same incarnation, the greater state wins (SWIM §4.2). A
/// graceful leave therefore overrides a presumed failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum MemberState {
    /// The member responds to probes, or has not been suspected.
    Alive,
    /// A probe of the member has failed. It still counts as a member, and has time to refute the suspicion.
    Suspect,
    /// The suspicion was not refuted in time, so the member is considered failed.
    #[doc(alias("dead", "failed"))]
    Down,
    /// The member has left, or an operator has removed it.
    Left,
}

impl MemberState {
    /// Returns whether the member is usable, that is, Alive or Suspect.
    #[must_use]
    pub const fn is_live(self) -> bool {
        matches!(self, Self::Alive | Self::Suspect)
    }

    /// Returns the lower-case name used in traces and commands.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Suspect => "suspect",
            Self::Down => "down",
            Self::Left => "left",
        }
    }
}

/// The cluster-wide id of a broadcast, ordered by origin, epoch and sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MessageId {
    /// The member that sent the broadcast.
    pub origin: NodeId,
    /// The sender's [epoch](Incarnation) when it sent the broadcast. Each restart uses a new epoch, so ids
    /// are not reused (rule A1).
    pub epoch: u64,
    /// The sequence number within the epoch. It starts at 1 and has no gaps. Queries to named members are
    /// numbered separately, from 2⁶³.
    pub seq: u64,
}

impl MessageId {
    /// The lowest sequence number of a query that is sent directly to named members.
    pub(crate) const DIRECT: u64 = 1 << 63;

    /// Returns whether this is the id of a query to named members, which is not a broadcast.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_direct(self) -> bool {
        self.seq >= Self::DIRECT
    }
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.origin, self.epoch, self.seq)
    }
}

/// A version of a member map or of a KV value. The greater version is the newer.
///
/// The field descriptions apply to member maps. For the KV store, see
/// [`Entry::version`](crate::kv::Entry::version).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Version {
    /// The map owner's [epoch](Incarnation) at the time of the write.
    pub epoch: u64,
    /// The sequence number of the write within that epoch.
    pub number: u64,
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch, self.number)
    }
}

/// A named piece of durable state.
///
/// The driver stores the latest bytes of each slot, and passes them back in
/// [`Boot::slot`](crate::Boot::slot) at the next start (rule G2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Slot {
    /// The highest epoch that this member has used: 8 bytes, little-endian.
    Epoch,
    /// The set of broadcasts that this member has delivered. The setting `broadcast.persist_seen` determines
    /// when the slot is written.
    SeenSet,
    /// A snapshot of this member's map, and its later changes. It is written `store.persist_after` after a change.
    Map,
    /// The roster and its version.
    Roster,
    /// An upper bound on the ballots that this voter has promised: 8 bytes, little-endian. It is written only
    /// with `election.durable` (rule E5).
    Ballot,
    /// The cluster and member that the other slots belong to, and the generations in which they were written.
    /// See [`Generations`](crate::Generations).
    #[serde(rename = "Life")]
    Generations,
    /// A snapshot of the KV store, and its later changes.
    Kv,
    /// KV changes that a release before 0.3 has stored. The node moves them to [`Slot::Kv`], and empties this slot.
    KvRecent,
    /// Like [`Slot::KvRecent`], for the latest of those changes.
    KvLatest,
    /// The ids and addresses of some members, which the node contacts after a restart in addition to its
    /// seeds (rule B25).
    Members,
    /// The summary of the held locks, which a sole voter writes when it leaves. It lets the next start skip
    /// the start-up wait, and is valid only once. **Do not restore it from a backup.**
    Locks,
    /// A snapshot of this member's copy of the [registers](crate::registers). **Restore it from a backup only
    /// if all voters are restored**, because an old copy can lose acknowledged writes.
    Registers,
    /// The changes since [`Slot::Registers`] was written, with the disk's id and the promised ballot. Commits
    /// wait for this slot. Keep or remove both slots together.
    RegistersLog,
    /// Whether the cluster has had registers. If so, lost copies need a
    /// [recovery](crate::Command::RecoverRegisters), instead of starting empty. A voter's first commit waits for
    /// this slot.
    RegisterUse,
    /// The `election.lease` and `election.drift_ppm` under which this member votes. After a start with a smaller
    /// value, the member abstains until the locks of the former lease have expired.
    Lease,
    /// The latest processes that have used this disk, and the founders of a first or forced roster.
    /// They let a voter confirm that roster after a crash.
    Founders,
    /// Changes that release 0.2 has stored. The node moves them to [`Slot::Map`], and empties this slot.
    MapRecent,
}

impl Slot {
    /// All slots. New slots are appended, so an index into this list is stable.
    pub const ALL: &[Self] = &[
        Self::Epoch,
        Self::SeenSet,
        Self::Roster,
        Self::Ballot,
        Self::Map,
        Self::Generations,
        Self::Kv,
        Self::KvRecent,
        Self::KvLatest,
        Self::Members,
        Self::Locks,
        Self::Registers,
        Self::RegistersLog,
        Self::RegisterUse,
        Self::Lease,
        Self::Founders,
        Self::MapRecent,
    ];

    /// Returns whether the node [appends](crate::Action::Append) to this slot, and not only to its draft.
    #[must_use]
    pub const fn is_log(self) -> bool {
        matches!(self, Self::Map | Self::Kv | Self::RegistersLog)
    }

    /// Returns whether only earlier releases store data in this slot. Its file may be deleted once it is empty.
    #[must_use]
    pub const fn is_retired(self) -> bool {
        matches!(self, Self::KvRecent | Self::KvLatest | Self::MapRecent)
    }

    /// Returns the file name that bruit's drivers use for this slot. Those files contain a header before the
    /// slot's bytes.
    #[must_use]
    pub const fn file_name(self) -> &'static str {
        match self {
            Self::Epoch => "epoch.slot",
            Self::SeenSet => "seen-set.slot",
            Self::Roster => "roster.slot",
            Self::Ballot => "ballot.slot",
            Self::Map => "map.slot",
            Self::Generations => "life.slot",
            Self::Kv => "kv.slot",
            Self::KvRecent => "kv-recent.slot",
            Self::KvLatest => "kv-latest.slot",
            Self::Members => "members.slot",
            Self::Locks => "locks.slot",
            Self::Registers => "registers.slot",
            Self::RegistersLog => "registers-log.slot",
            Self::RegisterUse => "register-use.slot",
            Self::Lease => "lease.slot",
            Self::Founders => "founders.slot",
            Self::MapRecent => "map-recent.slot",
        }
    }
}

/// Identifies one [`Command::Ping`](crate::Command::Ping) in the resulting notice. It is unique within a
/// boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PingId(pub u64);

/// Returns a synthetic address for a node that has no socket address, such as Maelstrom's `n0` or a node
/// behind HTTP.
///
/// The address embeds `number` in the unique-local block `fdb7:7569::/32`, with port 1. Different numbers
/// give different addresses.
#[must_use]
pub fn virtual_addr(number: u64) -> SocketAddr {
    let low = number.to_be_bytes();
    let [a, b, c, d] = [0, 2, 4, 6].map(|i| u16::from_be_bytes([low[i], low[i + 1]]));
    SocketAddr::V6(SocketAddrV6::new(Ipv6Addr::new(0xfdb7, 0x7569, 0, 0, a, b, c, d), 1, 0, 0))
}

/// Returns whether this is a multicast or broadcast address.
pub(crate) const fn is_multicast_or_broadcast(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_multicast() || ip.is_broadcast(),
        IpAddr::V6(ip) => ip.is_multicast(),
    }
}

/// Returns whether this is a valid unicast destination.
pub(crate) const fn is_reachable(addr: SocketAddr) -> bool {
    !addr.ip().is_unspecified() && !is_multicast_or_broadcast(addr.ip()) && addr.port() != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_derived_from_names_are_stable() {
        assert_eq!(NodeId::from_name(""), NodeId(0x1e92_4b9d_7377_00d7));
        assert_eq!(EMPTY_HASH, hash64(&[]));
        assert_eq!(NodeId::from_name("web-1"), NodeId(hash64(b"web-1")));
        assert_ne!(NodeId::from_name("web-1"), NodeId::from_name("web-2"));
    }

    #[test]
    fn exhausted_incarnation_counter_moves_to_the_next_epoch() {
        let last = Incarnation { epoch: 7, counter: Incarnation::COUNTER_END - 1 };
        assert!(last.is_sane());
        assert_eq!(last.next(), Incarnation::first(8));
        assert!(last < last.next());
    }

    #[test]
    fn virtual_addresses_are_distinct() {
        assert_ne!(virtual_addr(1), virtual_addr(1 << 32));
        assert_eq!(virtual_addr(258), "[fdb7:7569::102]:1".parse().expect("the address is valid"));
    }
}
