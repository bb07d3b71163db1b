//! Hidden methods, with which tests imitate earlier releases and reach limits.

use super::Node;
use crate::api::{register, request};
use crate::wire::Capability;

impl Node {
    /// Makes an idle node behave like a release without cluster generations, for rolling-upgrade tests.
    #[doc(hidden)]
    #[must_use]
    pub fn without_lives(mut self) -> Self {
        self.subsystems.membership.members.disable_generations();
        self.subsystems.upper.get_mut().quorum.rosters.disable_generations();
        self
    }

    /// Makes an idle node behave like a release without the KV store and queries, for rolling-upgrade tests.
    #[doc(hidden)]
    #[must_use]
    pub fn without_kv(mut self) -> Self {
        self.subsystems.membership.members.disable_capabilities_since(Capability::Kv);
        let upper = self.subsystems.upper.get_mut();
        upper.kv.disable();
        upper.broadcast.disable_queries();
        self.without_registers()
    }

    /// Makes an idle node behave like a release that cannot serve the initial KV sync, for rolling-upgrade
    /// tests.
    #[doc(hidden)]
    #[must_use]
    pub fn without_recent_keys(mut self) -> Self {
        self.subsystems.membership.members.disable_capabilities_since(Capability::RecentKvKeys);
        self.subsystems.upper.get_mut().kv.disable_initial_sync();
        self.without_registers()
    }

    /// Makes an idle node behave like a release without registers, for rolling-upgrade tests.
    #[doc(hidden)]
    #[must_use]
    pub fn without_registers(mut self) -> Self {
        self.subsystems.membership.members.disable_capabilities_since(Capability::Registers);
        self.subsystems.upper.get_mut().registers.disable();
        self
    }

    /// Makes an idle node send and receive requests like release 0.1.4, for rolling-upgrade tests.
    #[doc(hidden)]
    #[must_use]
    pub fn without_request_channels(mut self) -> Self {
        self.subsystems.membership.members.disable_capabilities_since(Capability::Requests);
        self
    }

    /// Makes an idle node announce only the capabilities before `first`.
    #[cfg(test)]
    pub(crate) fn without_capabilities_since(mut self, first: Capability) -> Self {
        self.subsystems.membership.members.disable_capabilities_since(first);
        self
    }

    /// Makes an idle node vote and lead like a release without lock summaries and TTLs, for rolling-upgrade
    /// tests.
    #[doc(hidden)]
    #[must_use]
    pub fn without_lock_summaries(mut self) -> Self {
        self.subsystems.upper.get_mut().drop_summaries();
        self
    }

    /// Empties the log of KV changes, as if it had overflowed.
    #[doc(hidden)]
    pub fn evict_kv_changes(&mut self) {
        self.subsystems.upper.get_mut().kv.changes.evict_all();
    }

    /// Empties the log of map changes, as if it had overflowed.
    #[doc(hidden)]
    pub fn evict_map_changes(&mut self) {
        self.subsystems.upper.get_mut().store.changes.evict_all();
    }

    /// Returns ids for a simulator's own results. The node counts its requests from 1, and never gets this
    /// far.
    #[doc(hidden)]
    #[must_use]
    pub fn unused_request_ids(&self, number: u64) -> (register::RequestId, request::RequestId) {
        let number = number | 1 << 62;
        (register::RequestId(number), request::RequestId { sender: self.id(), boot: self.boot(), number })
    }

    /// Limits an idle node to `deleted` KV tombstones, to test what happens at that limit.
    #[doc(hidden)]
    #[must_use]
    pub fn remembering(mut self, deleted: usize) -> Self {
        self.subsystems.upper.get_mut().kv.set_tombstone_limit(deleted);
        self
    }

    /// Shrinks limits that no setting controls, so that a simulation reaches them: the locks of a member and
    /// of a leader, the tokens of a lease, the queries of a member, the smallest slot and the tombstones
    /// of the KV store, and
    /// the registers' fences (to four), sessions, queue and log. The node must not have started.
    #[doc(hidden)]
    #[must_use]
    pub fn with_tiny_limits(mut self) -> Self {
        self.subsystems.upper.get_mut().shrink_limits();
        self
    }
}
