//! The initial sync of the member maps, which a new member needs to be ready (rule D15).
//!
//! The maps of a busy cluster never match, so the member asks its partner what it has, and fetches that once.
//!
//! ```text
//! new member ── Want: all known members ─────────► partner
//!            ── Compare: the open ranges ────────►
//!     ◄── the versions of its maps, which are then pulled
//!     ◄── the owners in each range, or its sub-ranges
//! ```
//!
//! The lists of owners reveal lost responses. The first round also asks for all known members, which saves the
//! round trip that would follow the lists.

use alloc::boxed::Box;
use alloc::vec::Vec;

use serde::Serialize;

use super::{Store, Timer};
use crate::base::backoff::Backoff;
use crate::base::id::NodeId;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;
use crate::transport::reconcile::{MAP_VERSIONS, Peer};
use crate::wire::{
    self, COMPARE_RANGE_BYTES, Compare, KeyRange, MapVersion, RECONCILE_BYTES, Reconcile, SUB_RANGES, Want,
};

/// The partner is replaced after this many rounds without a response.
const UNANSWERED_ROUNDS_MAX: u8 = 3;

/// No range has this fingerprint, so the partner describes each range for which it is sent.
const UNKNOWN: u64 = 1;

/// What remains to be learned and fetched.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Checklist {
    partner: NodeId,
    unanswered_rounds: u8,
    /// The ranges of owners that the partner has not described.
    open_ranges: SortedSet<KeyRange>,
    /// The owners that the partner has listed, and whose versions it has not sent.
    listed: SortedSet<NodeId>,
    /// The members whose versions have been requested.
    asked: SortedSet<NodeId>,
    /// The first epoch and version that was offered for each map.
    offered: SortedMap<NodeId, (u64, u64)>,
    /// The size of the cluster when `asked` last covered it.
    asked_at_size: Option<usize>,
}

/// Whether a message asks for the descriptions of an initial sync.
pub(super) fn is_sync_request(message: &Reconcile<'_>) -> bool {
    let Reconcile::Compare(compare) = message else { return false };
    compare.ranges().any(|(_, parts)| parts.contains(&UNKNOWN))
}

fn sub_ranges(range: KeyRange) -> impl Iterator<Item = KeyRange> {
    (0..).take(SUB_RANGES).map(move |index| range.child(index))
}

impl Checklist {
    /// Returns the members whose versions the next round requests.
    fn take_wanted(&mut self, peers: Peers<'_>) -> Vec<NodeId> {
        let mut wanted: Vec<NodeId> = self.listed.iter().copied().collect();
        self.asked_at_size = Some(peers.others());

        // Only the descriptions prove that the partner receives the requests.
        if self.unanswered_rounds > 0 {
            self.asked.retain(|id| self.offered.contains_key(id));
        }
        wanted.extend(peers.receivers().filter(|id| self.asked.insert(*id) && !self.listed.contains(id)));
        wanted
    }

    /// Returns the fingerprints that make the partner describe the open parts of a range.
    ///
    /// The other parts are sent as empty, so that the partner does not describe them again. In a large cluster, a few
    /// ranges would otherwise stay open until the timeout.
    fn fingerprints(&self, range: KeyRange) -> [u64; SUB_RANGES] {
        let mut fingerprints = [0; SUB_RANGES];
        for (fingerprint, part) in fingerprints.iter_mut().zip(sub_ranges(range)) {
            if range == KeyRange::ROOT || self.open_ranges.contains(&part) {
                *fingerprint = UNKNOWN;
            }
        }
        fingerprints
    }

    /// Sends one round. Its descriptions are requested last, so that they also mark the end of the responses.
    fn send(&mut self, to: Peer, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let wanted = self.take_wanted(peers);
        if !wanted.is_empty() && self.open_ranges.is_empty() {
            self.open_ranges.insert(KeyRange::ROOT.child(0));
        }
        if !self.open_ranges.is_empty() {
            self.unanswered_rounds = self.unanswered_rounds.saturating_add(1);
        }

        let room = cx.config.short_payload_max() - RECONCILE_BYTES;
        let credit = cx.config.membership.reconcile_credit;
        for ids in wanted.chunks(room / size_of::<u64>()) {
            let bytes: Vec<u8> = ids.iter().flat_map(|id| id.0.to_le_bytes()).collect();
            let mut datagram = cx.short_datagram(to.addr, to.id);
            datagram.push(&Want::of(MAP_VERSIONS, credit, &bytes).into());
            datagram.send();
        }

        let mut parents: Vec<KeyRange> =
            self.open_ranges.iter().filter_map(|range| Some(range.parent()?.0)).collect();
        parents.sort_unstable();
        parents.dedup();
        for ranges in parents.chunks(room / COMPARE_RANGE_BYTES) {
            let mut bytes = Vec::new();
            for range in ranges {
                wire::put_compare_range(&mut bytes, *range, &self.fingerprints(*range));
            }

            let mut datagram = cx.short_datagram(to.addr, to.id);
            datagram.push(&Compare::of(MAP_VERSIONS, credit, &bytes).into());
            datagram.send();
        }
    }

    /// Records the sub-ranges or the owners of the open ranges in a message. Returns whether it had any.
    fn on_description(&mut self, message: &Reconcile<'_>, owners_max: usize) -> bool {
        let mut has_progress = false;

        match message {
            Reconcile::Compare(compare) => {
                for (range, parts) in
                    compare.ranges().filter(|(range, _)| range.depth() < KeyRange::DEPTH_MAX)
                {
                    if self.open_ranges.len() < owners_max && self.open_ranges.remove(&range) {
                        has_progress = true;
                        let used = sub_ranges(range).zip(parts).filter(|(_, fingerprint)| *fingerprint != 0);
                        self.open_ranges.extend(used.map(|(range, _)| range));
                    }
                }
            }
            Reconcile::Items(items) => {
                for list in items.ranges() {
                    if self.listed.len() < owners_max && self.open_ranges.remove(&list.range) {
                        has_progress = true;
                        self.listed.extend(
                            list.iter().map(|(id, _)| id).filter(|id| !self.offered.contains_key(id)),
                        );
                    }
                }
            }
            Reconcile::Want(_) | Reconcile::Delta(_) => {}
        }
        has_progress
    }
}

impl Store {
    pub(crate) const fn is_syncing(&self) -> bool {
        self.initial_sync.is_some()
    }

    /// Starts the sync with this member, or with a random one.
    pub(crate) fn start_sync(&mut self, partner: Option<NodeId>, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        self.initial_sync = Some(Box::new(Checklist {
            partner: partner.unwrap_or(NodeId::NOBODY),
            unanswered_rounds: 0,
            open_ranges: sub_ranges(KeyRange::ROOT).collect(),
            listed: SortedSet::new(),
            asked: SortedSet::new(),
            offered: SortedMap::new(),
            asked_at_size: None,
        }));
        self.send_sync_round(peers, cx);
    }

    pub(super) fn send_sync_round(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Some(checklist) = &mut self.initial_sync else { return };

        let current = peers.receiver(checklist.partner).map(|addr| Peer { id: checklist.partner, addr });
        let partner = current
            .filter(|_| checklist.unanswered_rounds < UNANSWERED_ROUNDS_MAX)
            .or_else(|| peers.random_peer(&mut self.rng, |id| peers.has_data(id)));
        let Some(partner) = partner else { return self.cancel_sync() };

        let settings = &cx.config.membership;
        let pause = Backoff::new(settings.reconcile_interval, settings.probe_interval);
        let due = cx.now + pause.nth(checklist.unanswered_rounds.min(8));
        self.deadlines.arm(Timer::Sync, due, cx.now);

        checklist.partner = partner.id;
        checklist.send(partner, peers, cx);
    }

    /// Handles a message that describes the partner's maps. Returns false for any other message.
    pub(super) fn on_description(&mut self, message: &Reconcile<'_>, cx: &Ctx<'_>) -> bool {
        let Some(checklist) = &mut self.initial_sync else { return false };
        if !checklist.on_description(message, cx.config.membership.members_max as usize + SUB_RANGES) {
            return false;
        }

        checklist.unanswered_rounds = 0;
        self.deadlines.arm_by(Timer::Sync, cx.now + cx.config.membership.reconcile_interval, cx.now);
        true
    }

    /// Records that a member has this version of a map.
    pub(super) fn on_offered(&mut self, map_version: MapVersion, peers: Peers<'_>) {
        let Some(checklist) = &mut self.initial_sync else { return };

        // The version is requested again if the owner's record has not arrived yet, or is outdated.
        if peers.store_epoch_of(map_version.owner).is_some_and(|epoch| epoch >= map_version.epoch) {
            checklist.listed.remove(&map_version.owner);
            checklist.offered.entry(map_version.owner).or_insert((map_version.epoch, map_version.version));
        } else if checklist.asked.remove(&map_version.owner) {
            checklist.asked_at_size = None;
        }
    }

    /// Ends the sync if nothing remains. Called at the end of each event.
    pub(crate) fn try_end_sync(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Some(checklist) = &self.initial_sync else { return };
        if !checklist.open_ranges.is_empty() || !peers.knows_cluster() {
            return;
        }
        if checklist.asked_at_size.is_some_and(|size| size < peers.others()) {
            return self.send_sync_round(peers, cx);
        }

        // Readers do not need the map of a member that has failed or left, or of a process that was replaced.
        let is_live = |owner: &NodeId| peers.receiver(*owner).is_some();
        let is_missing = |(owner, &(epoch, version)): (&NodeId, &(u64, u64))| {
            let replica = self.maps.get(owner).filter(|replica| replica.map.epoch == epoch);
            replica.map_or(0, |replica| replica.map.version) < version
                && is_live(owner)
                && peers.store_epoch_of(*owner) == Some(epoch)
        };

        // Members that join together count each other, so the size of the cluster does not prove that all are known.
        let is_awaited = |owner: &NodeId| is_live(owner) || !peers.knows(*owner);

        if checklist.asked_at_size.is_some()
            && !checklist.listed.iter().any(is_awaited)
            && !checklist.offered.iter().any(is_missing)
        {
            self.cancel_sync();
        }
    }

    /// Ends the sync, even if maps are missing, and notifies the application.
    pub(crate) fn complete_sync(&mut self) {
        self.cancel_sync();
        self.must_notify_synced = true;
    }

    pub(crate) fn cancel_sync(&mut self) {
        self.initial_sync = None;
        self.deadlines.cancel(Timer::Sync);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_open_parts_of_a_sub_range_are_requested_again() {
        let range = KeyRange::ROOT.child(3);
        let checklist = Checklist {
            partner: NodeId(1),
            unanswered_rounds: 1,
            open_ranges: SortedSet::from([range.child(5)]),
            listed: SortedSet::new(),
            asked: SortedSet::new(),
            offered: SortedMap::new(),
            asked_at_size: None,
        };

        let mut expected = [0; SUB_RANGES];
        expected[5] = UNKNOWN;
        assert_eq!(checklist.fingerprints(range), expected);
    }
}
