//! Anti-entropy for the map versions (`MapVersion` on the wire) of all members (rule D2).

use alloc::vec::Vec;
use core::time::Duration;

use super::initial_sync::is_sync_request;
use super::replica::Replica;
use super::{Store, Timer};
use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::membership::swim::Peers;
use crate::transport::context::{Ctx, Signal};
use crate::transport::link::DatagramWriter;
use crate::transport::reconcile::{Peer, PushResult, Table, Tree};
use crate::wire::{Frontiers, MapVersion, Reconcile};

impl Store {
    /// Compares the local root hash of the map versions with the one in a member's ping or ack.
    pub(crate) fn on_root_hash(&mut self, from: Peer, root: u64, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let config = cx.config;
        let peer = || peers.receiver(from.id).filter(|_| peers.has_data(from.id)).map(|_| from);
        self.comparison.on_root_hash(from.id, root, peer, || peers.spread_time(config), cx);
    }

    /// Handles an anti-entropy message about map versions.
    ///
    /// Any version that this member reports can confirm a handover. While it is leaving, it therefore responds only
    /// to the handovers that it `may_confirm`.
    pub(crate) fn on_reconcile(
        &mut self,
        from: Peer,
        message: &Reconcile<'_>,
        may_confirm: bool,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        if self.on_description(message, cx) {
            return;
        }

        self.decline_departed_maps(from, message, peers, cx);
        let is_confirmation = may_confirm && self.take_over_maps(from.id, message, cx);
        if is_confirmation || !self.is_handing_over() {
            let changing = if is_sync_request(message) { self.changing_maps() } else { Tree::new() };
            self.comparison.on_message_including(&changing, &self.maps, from, message, cx);
        }
    }

    /// Returns the fingerprints of the maps that anti-entropy omits, because they have changed ever since their
    /// first write. A new member needs them too (rule D15).
    fn changing_maps(&self) -> Tree {
        let mut tree = Tree::new();
        for (owner, _) in self.comparison.recent_changes().iter() {
            if let Some(replica) = self.maps.get(&owner).filter(|_| self.comparison.leaf(owner).is_none()) {
                tree.set(owner, Some(replica.map.fingerprint(owner)));
            }
        }
        tree
    }

    /// Updates the fingerprints of the maps that have been unchanged for long enough.
    pub(super) fn on_debounce_due(&mut self, peers: Peers<'_>, cx: &Ctx<'_>) {
        for owner in self.comparison.take_quiet(cx) {
            self.update_fingerprint(owner, peers);
        }
        self.comparison.arm_debounce_timer(Timer::Debounce, &mut self.deadlines, cx);
    }

    /// Updates the fingerprint of a map. Only maps of their owner's current epoch are compared (rule D2).
    pub(super) fn update_fingerprint(&mut self, owner: NodeId, peers: Peers<'_>) {
        let epoch = self.epoch_of(owner, peers);
        let map = self.maps.get(&owner).map(|replica| &replica.map);
        let map = map.filter(|map| Some(map.epoch) == epoch && map.version > 0);
        self.comparison.set(owner, map.map(|map| map.fingerprint(owner)));
    }

    /// Handles the version that a peer reports for its replica of a map.
    pub(super) fn on_map_version(
        &mut self,
        from: Peer,
        map_version: MapVersion,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let MapVersion { owner, epoch, version, sum } = map_version;
        if map_version == MapVersion::declined(owner) {
            return self.on_declined(from.id, owner, peers, cx);
        }

        self.on_handed_over(map_version);
        if owner == self.me {
            return self.on_local_map_version(map_version, peers, cx);
        }

        self.on_offered(map_version, peers);
        if self.epoch_of(owner, peers) != Some(epoch) {
            return;
        }

        let local_map = self.maps.get(&owner).map(|replica| &replica.map).filter(|map| map.epoch == epoch);
        let local_version = local_map.map_or(0, |map| map.version);
        if version > local_version {
            self.pulls.schedule(owner, (epoch, version), from.id, Duration::ZERO, cx);
            self.arm_pull(cx);
            if !self.follows_pushes(owner, cx) {
                self.comparison.sync.on_difference_found(cx);
            }
        } else if local_map.is_some_and(|map| map.version == version && map.sum() != sum) {
            // Two processes with the owner's id wrote different contents under this version. The owner
            // resolves the conflict by moving to a new epoch.
            cx.stats.maps_divided += 1;
        }
    }

    /// Detects that a peer's replica of this member's map has writes that this process did not make (rule
    /// A1).
    fn on_local_map_version(&self, map_version: MapVersion, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let local_map = self.maps.get(&self.me).map(|replica| &replica.map);
        let (version, sum) = local_map.map_or((0, 0), |map| (map.version, map.sum()));
        let is_foreign =
            map_version.version > version || (map_version.version == version && map_version.sum != sum);
        if map_version.epoch >= self.local.epoch && is_foreign && peers.is_running() {
            cx.signals.push(Signal::EpochUsed(map_version.epoch));
        }
    }
}

impl Table for SortedMap<NodeId, Replica> {
    fn push_item(&self, id: NodeId, _: Time, datagram: &mut DatagramWriter<'_>) -> PushResult {
        let Some(replica) = self.get(&id) else { return PushResult::Empty };
        let mut bytes = Vec::new();
        replica.map.map_version(id).put(&mut bytes);
        if datagram.push(&Frontiers::of(&bytes).into()) { PushResult::Packed } else { PushResult::TooLong }
    }
}
