//! Restored entries that may belong to another cluster (rule E17).
//!
//! While the local roster is unverified, these entries are sent only to members of its origin, which withhold
//! them too. The fingerprints still include them, so neither an initial sync nor a handover can mistake a
//! table without them for a complete copy.

use alloc::vec::Vec;

use super::Kv;
use super::entry::Entry;
use crate::api::roster_ref::RosterRef;
use crate::base::id::NodeId;
use crate::base::key::Key;
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;

/// Selects the entries that a peer may receive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Audience {
    /// All entries.
    Trusted,
    /// No restored entries, because the peer may belong to another cluster.
    Untrusted,
}

impl Audience {
    pub(super) fn may_receive(self, entry: &Entry) -> bool {
        self == Self::Trusted || !entry.is_restored
    }
}

impl Kv {
    /// Publishes the restored entries once the local roster is verified.
    pub(crate) fn publish_if_verified(&mut self, roster_ref: RosterRef) {
        self.unverified = self.unverified.and(roster_ref.is_unverified().then_some(roster_ref));
    }

    pub(super) const fn is_withheld(&self, entry: &Entry) -> bool {
        entry.is_restored && self.unverified.is_some()
    }

    pub(super) fn audience(&self, id: NodeId, peers: Peers<'_>) -> Audience {
        if self.unverified.is_none_or(|local| local.shares_withheld_with(peers.roster_ref(id))) {
            Audience::Trusted
        } else {
            Audience::Untrusted
        }
    }

    /// Whether the table can become equal to a member's table. A verified roster spreads and ends the
    /// withholding, so only an unverified one keeps two tables different.
    pub(super) fn can_converge_with(&self, id: NodeId, peers: Peers<'_>) -> bool {
        let theirs = peers.roster_ref(id);
        self.unverified
            .map_or(!theirs.is_unverified(), |local| theirs.is_verified || local.shares_withheld_with(theirs))
    }

    /// Returns a member that may be withholding the cluster's keys, if this node has started with an empty disk.
    /// A conditional write could then replace one of those keys.
    pub(super) fn withholder(&self, peers: Peers<'_>) -> Option<NodeId> {
        let is_empty = !self.disk.is_restored && !peers.roster_ref(self.me).is_some();
        let mut members = peers.live_roster_refs();
        let (id, _) =
            members.find(|(id, theirs)| is_empty && theirs.is_unverified() && peers.keeps_kv(*id))?;
        Some(id)
    }

    /// Returns the number of withheld values.
    pub(crate) fn withheld_count(&self) -> usize {
        self.table.range("").filter(|(_, entry)| self.is_withheld(entry) && entry.is_value()).count()
    }

    /// Drops the withheld entries, because they belong to another cluster. If peers have any of their keys,
    /// anti-entropy fetches those again.
    pub(crate) fn discard_withheld(&mut self, cx: &mut Ctx<'_>) {
        let withheld = self.table.range("").filter(|(_, entry)| self.is_withheld(entry));
        let keys: Vec<Key> = withheld.map(|(key, _)| key.clone()).collect();

        self.unverified = None;
        // A pass may have checked these keys off.
        self.pass = None;
        self.erase(&keys, cx);
    }
}
