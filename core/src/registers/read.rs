//! The read-only view of the registers' state.

use alloc::vec::Vec;

use super::{Registers, Services};
use crate::api::register::RegisterState;
use crate::base::id::{NodeId, Version};

/// The state of the registers on one node, returned by [`Node::registers`](crate::Node::registers).
///
/// The view has no access to values, because the local copy may be stale or uncommitted.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    pub(crate) registers: &'a Registers,
    pub(crate) services: Services<'a>,
}

/// A member's copy of the registers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    /// Whether the copy belongs to another [generation](crate::Life).
    pub is_foreign: bool,
}

impl View<'_> {
    /// Returns whether this member or a voter has a copy of the registers.
    #[must_use]
    pub fn is_in_use(self) -> bool {
        self.registers.has_table() || self.services.has_voter_with_table()
    }

    /// Returns whether the registers serve requests.
    ///
    /// Only the leader always knows this. Another member learns it through its own requests, and returns
    /// `None` if it has not heard from the leader recently.
    #[must_use]
    pub fn state(self) -> Option<RegisterState> {
        let known = self.registers.active.as_ref().and_then(|active| active.protocol.state.clone());
        known.or_else(|| (!self.is_in_use()).then_some(RegisterState::Unused))
    }

    /// Returns the copies that this member knows, ordered by id. The leader returns the latest report of
    /// each member that it has asked. Another member returns only its own copy, if it has one.
    #[must_use]
    pub fn replicas(self) -> Vec<ReplicaStatus> {
        let Some(active) = &self.registers.active else { return Vec::new() };
        let table = &active.protocol.replica.table;

        let mut statuses = active.protocol.leader.statuses();
        if statuses.is_empty() && table.exists() {
            statuses.push((self.services.roster.me, active.protocol.replica.status()));
        }

        let replicas = statuses.into_iter().map(|(id, status)| ReplicaStatus {
            id,
            version: status.stamp.has_data().then(|| status.stamp.version()),
            is_admitted: status.is_admitted_by(id, &table.sets),
            has_disk: status.has_disk,
            is_foreign: status.is_foreign && status.stamp.has_data(),
        });
        replicas.collect()
    }

    /// Returns the members of the replica set, according to the local copy. During a change of the set, the
    /// result contains the members of both sets.
    #[must_use]
    pub fn replica_set(self) -> Vec<NodeId> {
        self.registers.replica_set()
    }

    /// Returns the number of registers in the local copy.
    #[must_use]
    pub fn keys(self) -> usize {
        self.registers.active.as_ref().map_or(0, |active| active.protocol.replica.table.keys())
    }

    /// Returns the size of the local copy, as counted against `registers.quota_bytes`.
    #[must_use]
    pub fn bytes(self) -> usize {
        self.registers.active.as_ref().map_or(0, |active| active.protocol.replica.table.bytes())
    }

    /// Returns the number of this member's requests that have no result yet.
    #[must_use]
    pub fn pending(self) -> usize {
        self.registers.active.as_ref().map_or(0, |active| active.protocol.client.len())
    }

    /// Returns whether this member is a voter that does not count towards the registers' majority yet.
    pub(crate) fn awaits_admission(self) -> bool {
        let me = self.services.roster.me;
        let is_admitted = self.registers.active.as_ref().is_some_and(|active| {
            let replica = &active.protocol.replica;
            replica.status().is_admitted_by(me, &replica.table.sets)
        });

        self.registers.is_supported && !is_admitted && self.is_in_use() && self.services.can_admit(me)
    }
}
