//! Restored entries that may belong to another cluster (rule E17).
//!
//! While the local roster is unverified, these entries have the version 0. Readers see them, but
//! they are no part of the map's segments or checksum, so new writes replicate as usual. Members of the same
//! origin request the entries from the owner, or from each other if they cannot reach the owner.
//!
//! ```text
//! disk ─► withheld ─┬─ the roster is verified ─────► reissued with new versions
//!                   └─ another origin replaces it ─► removed, below a new floor
//! ```

use alloc::boxed::Box;
use alloc::vec::Vec;

use serde::Serialize;

use super::entries::{Entry, WITHHELD};
use super::map::Map;
use super::replica::{ApplyResult, Replica};
use super::{REPLICA_QUOTAS_MAX, STALE_MAP_RETENTION, Store, Timer};
use crate::api::error::Misbehavior;
use crate::api::roster_ref::RosterRef;
use crate::base::id::NodeId;
use crate::base::key::Key;
use crate::base::sorted::SortedMap;
use crate::data::broadcast::StorePayload;
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;
use crate::wire::{Position, Pull, Segment, StoreWrite};

/// The number of owners that are asked in each probe interval. Each completed response causes another request.
const REQUESTS_PER_INTERVAL: usize = 4;

/// For at most this many probe intervals after an owner's restart, its new writes wait for its withheld entries.
const DEFERRAL_PERIODS: u32 = 5;

/// The state of the member maps while the local roster is unverified.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Withheld {
    roster_ref: RosterRef,
    /// The withheld entries of the local map, numbered for a transfer in parts. `None` if the disk had no map.
    local: Option<Map>,
    /// The partly received entries of other owners.
    incoming: SortedMap<NodeId, Replica>,
    /// The completely received entries. They keep the owner's numbers, so that a transfer can mix sources.
    copies: SortedMap<NodeId, Replica>,
}

impl Store {
    /// Withholds the restored map.
    pub(super) fn withhold(&mut self) {
        let local = self.maps.get_mut(&self.me).map(|replica| {
            let restored = core::mem::replace(&mut replica.map, Map::new(self.local.epoch, self.secret));
            replica.add_withheld(&restored);
            restored
        });

        self.local.disk.written = 0;
        self.local.unsent = false;
        self.withheld = Some(Box::new(Withheld {
            roster_ref: RosterRef::NONE,
            local,
            incoming: SortedMap::new(),
            copies: SortedMap::new(),
        }));
    }

    /// Handles new writes of these keys, which replace their withheld entries.
    pub(super) fn stop_withholding(&mut self, keys: &[Key]) {
        if let Some(Withheld { local: Some(local), .. }) = self.withheld.as_deref_mut() {
            for key in keys {
                local.remove(key);
            }
        }
    }

    /// Returns the number of withheld values in the local map.
    pub(crate) fn withheld_count(&self) -> usize {
        self.withheld.as_ref().and_then(|withheld| withheld.local.as_ref()).map_or(0, Map::len)
    }

    /// Publishes the restored entries once the local roster is verified.
    pub(crate) fn publish_if_verified(&mut self, roster_ref: RosterRef, cx: &Ctx<'_>) {
        let Some(withheld) = &mut self.withheld else { return };
        withheld.roster_ref = roster_ref;

        if roster_ref.is_verified
            && let Some(restored) = self.end_withholding()
        {
            self.reissue(&restored, cx);
        }
    }

    /// Returns the withheld entries of the local map, if the disk had a map.
    fn end_withholding(&mut self) -> Option<Map> {
        self.deadlines.cancel(Timer::Withheld);
        self.withheld.take()?.local
    }

    /// Gives the restored entries new versions. They keep their timestamps (rule D7).
    fn reissue(&mut self, restored: &Map, cx: &Ctx<'_>) {
        let Some(Replica { map, .. }) = self.maps.get_mut(&self.me).filter(|_| restored.len() > 0) else {
            return;
        };

        let is_stored = self.local.disk.written == map.version;
        for (key, entry) in restored.by_version() {
            map.version += 1;
            map.set(key.clone(), Entry { version: map.version, ..entry.clone() });
        }
        if is_stored {
            self.local.disk.written = map.version;
        }

        // This does not change the values that local readers see.
        self.on_local_change(&[], cx);
    }

    /// Removes the withheld entries of all maps, because they belong to another cluster. Returns the serial
    /// of the write that replaces the map on the disk, if there was one.
    pub(crate) fn discard_withheld(&mut self, cx: &mut Ctx<'_>) -> Option<u64> {
        for (owner, replica) in &mut self.maps {
            for key in replica.map.remove_withheld() {
                self.changes.push((*owner, key));
            }
        }
        self.end_withholding()?;

        // A replica below the floor is replaced as a whole, which removes its withheld entries (rule D1).
        let map = &mut self.maps.get_mut(&self.me)?.map;
        map.version += 1;
        map.raise_floor(map.version);

        self.on_local_change(&[], cx);
        self.write_snapshot(cx)
    }

    pub(super) fn arm_withheld(&mut self, cx: &Ctx<'_>) {
        if self.withheld.is_some() {
            self.deadlines.arm(Timer::Withheld, cx.now + cx.config.membership.probe_interval, cx.now);
        }
    }

    pub(super) fn on_withheld_due(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        if let Some(withheld) = &mut self.withheld {
            withheld.incoming.retain(|owner, _| peers.receiver(*owner).is_some());

            // A copy is not requested again while its entries are shown, so it must last as long as they do.
            withheld.copies.retain(|owner, copy| {
                self.maps.get(owner).is_some_and(|shown| shown.map.withheld_epoch == Some(copy.map.epoch))
            });
        }
        self.request_missing_withheld(REQUESTS_PER_INTERVAL, peers, cx);
        self.arm_withheld(cx);
    }

    /// Asks up to `count` random members of this origin for withheld entries that this node is missing.
    fn request_missing_withheld(&mut self, count: usize, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Some(withheld) = &self.withheld else { return };
        let is_missing = |owner| {
            let received = self.maps.get(&owner).and_then(|replica| replica.map.withheld_epoch);
            peers.roster_ref(owner).shares_withheld_with(withheld.roster_ref)
                && received != peers.store_epoch_of(owner)
        };

        let mut owners = Vec::new();
        peers.choose(count, &mut self.rng, &mut owners, is_missing);
        for owner in owners {
            self.request_withheld(owner, peers, cx);
        }
    }

    /// Responds to a request for an owner's withheld entries, with about `limit` bytes.
    pub(super) fn serve_withheld(
        &mut self,
        to: NodeId,
        Position { owner, epoch, floor: received, .. }: Position,
        limit: usize,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let Some(Withheld { roster_ref, local, copies, .. }) = self.withheld.as_deref_mut() else { return };
        if !roster_ref.shares_withheld_with(peers.roster_ref(to)) {
            return;
        }

        let entries = match (copies.get_mut(&owner), self.maps.get(&owner)) {
            _ if (owner, epoch) == (self.me, self.local.epoch) => local.as_ref(),
            (Some(copy), Some(shown))
                if shown.map.withheld_epoch == Some(epoch) && copy.map.version > received =>
            {
                remove_overwritten(&mut copy.map, &shown.map);
                Some(&copy.map)
            }
            _ => return,
        };
        let segment = match entries {
            Some(map) if map.version > received => map.encode_segment(received, limit, cx.now),
            // An empty response stops the requests.
            _ => Map::new(0, self.secret).encode_all(cx.now),
        };
        let bytes = [&Segment::WITHHELD_PREFIX[..], &segment].concat();
        let id = StoreWrite::for_content(owner, epoch, self.rng.next_u64(), &bytes);
        self.outgoing.push_back(StorePayload { id, to: Some(to), bytes });
        cx.stats.maps_served += 1;
    }

    /// Handles a part of an owner's withheld entries. They become visible atomically (rule D4).
    pub(super) fn on_withheld_segment(
        &mut self,
        from: NodeId,
        id: StoreWrite,
        segment: &Segment<'_>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let StoreWrite { owner, epoch, .. } = id;
        let is_known = self.maps.get(&owner).is_some_and(|replica| replica.map.withheld_epoch == Some(epoch));
        let is_usable = from == owner || accepts_copies(self.maps.get(&owner), epoch);
        let Some(withheld) = &mut self.withheld else { return };
        if is_known || !is_usable || !peers.accepts_withheld(id, withheld.roster_ref) {
            return;
        }

        let empty = || Replica::new(Map::new(0, self.secret));
        let incoming = withheld.incoming.entry(owner).or_insert_with(empty);
        if incoming.bytes() > cx.config.store.quota_bytes as usize * REPLICA_QUOTAS_MAX {
            incoming.abandon();
            return cx.stats.count_misbehavior(Misbehavior::Oversized);
        }

        match incoming.apply(epoch, segment, cx.now, cx.now) {
            ApplyResult::Known | ApplyResult::Gap => {}
            ApplyResult::Part => self.request_withheld(owner, peers, cx),
            ApplyResult::Complete(_) => {
                let replica = self.maps.entry(owner).or_insert_with(empty);
                let before = replica.map.epoch;
                let changed = replica.add_withheld(&incoming.map);
                replica.record_writer(peers.process(owner));
                self.has_new_epoch |= replica.map.epoch != before;
                withheld.copies.extend(withheld.incoming.remove_entry(&owner));

                self.on_changed(owner, &changed, cx);
                self.apply_deferred(owner, peers, cx);
                self.request_missing_withheld(1, peers, cx);
            }
        }
    }

    /// Whether this node shows the map of an owner's previous process, and expects the restored entries soon.
    fn awaits_withheld(&self, owner: NodeId, peers: Peers<'_>, cx: &Ctx<'_>) -> bool {
        let (Some(withheld), Some(replica)) = (&self.withheld, self.maps.get(&owner)) else { return false };
        let patience = cx.config.membership.probe_interval * DEFERRAL_PERIODS;

        replica.stale_until.is_some_and(|until| cx.now + STALE_MAP_RETENTION < until + patience)
            && replica.map.withheld_epoch != peers.store_epoch_of(owner)
            && peers.restored_stamp(owner) > 0
            && peers.receiver(owner).is_some()
            && peers.roster_ref(owner).shares_withheld_with(withheld.roster_ref)
    }

    /// Returns whether a segment must wait for its owner's withheld entries, and requests those for the first one.
    ///
    /// The segment would replace the previous map, so readers would see each restored key deleted, and then return.
    pub(super) fn defer_for_withheld(&mut self, owner: NodeId, peers: Peers<'_>, cx: &mut Ctx<'_>) -> bool {
        let must_wait = self.awaits_withheld(owner, peers, cx);
        if must_wait && self.maps.get(&owner).is_some_and(|replica| replica.buffered.bytes() == 0) {
            self.request_withheld(owner, peers, cx);
        }
        must_wait
    }

    /// Applies the segments that have waited for their owner's withheld entries, unless they must still wait.
    pub(super) fn apply_deferred(&mut self, owner: NodeId, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Some(epoch) = self.epoch_of(owner, peers) else { return };
        if self.awaits_withheld(owner, peers, cx) {
            return;
        }

        self.apply_buffered(owner, epoch, cx);
        if let Some(replica) = self.maps.get_mut(&owner) {
            replica.record_writer(peers.process(owner));
            self.pulls.on_version(owner, (replica.map.epoch, replica.map.version));
        }
    }

    /// Restarts the transfer of an owner's entries, because a purged tombstone may have masked a received one.
    pub(super) fn on_tombstones_purged(&mut self, owner: NodeId) {
        if let Some(withheld) = &mut self.withheld {
            withheld.incoming.remove(&owner);
        }
    }

    /// Requests the next part of an owner's withheld entries.
    fn request_withheld(&mut self, owner: NodeId, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Some(Withheld { roster_ref, incoming, .. }) = self.withheld.as_deref() else { return };
        let Some((addr, epoch)) = peers.receiver(owner).zip(peers.store_epoch_of(owner)) else { return };
        let (_, received) = incoming.get(&owner).map_or((0, 0), |incoming| incoming.position(epoch));

        let mut bytes = Vec::new();
        Position { owner, epoch, floor: received, from: Position::WITHHELD }.put(&mut bytes);
        cx.send(addr, owner, &Pull::of(&bytes).into());
        cx.stats.maps_pulled += 1;

        let may_have_copy = |id| id != owner && peers.roster_ref(id).shares_withheld_with(*roster_ref);
        if peers.intermediary_for(owner).is_some()
            && accepts_copies(self.maps.get(&owner), epoch)
            && let Some(other) = peers.random_peer(&mut self.rng, may_have_copy)
        {
            cx.send(other.addr, other.id, &Pull::of(&bytes).into());
        }
    }
}

/// Returns whether a replica may take withheld entries from another member than their owner. That member may
/// have missed a deletion, which only its tombstone can mask.
fn accepts_copies(replica: Option<&Replica>, epoch: u64) -> bool {
    replica.is_none_or(|replica| replica.map.epoch != epoch || replica.map.floor == 0)
}

/// Removes the entries that their owner has since written or deleted.
fn remove_overwritten(copy: &mut Map, shown: &Map) {
    let is_overwritten = |key: &&Key| shown.get(key.as_str()).is_none_or(|entry| entry.version != WITHHELD);
    let keys: Vec<Key> = copy.by_version().map(|(key, _)| key).filter(is_overwritten).cloned().collect();
    for key in keys {
        copy.remove(&key);
    }
}
