//! The handover of the local map before a leave (rule D15).
//!
//! Members ignore the writes of a member that has left. So the member first sends its last writes to all, and
//! tells one peer its version until that peer reports the same. That peer may leave too, and then hands over
//! the maps that it has confirmed together with its own. A member that keeps no maps of departed members
//! declines those.

use alloc::vec::Vec;

use serde::Serialize;

use super::{Store, Timer};
use crate::api::notice::Notice;
use crate::base::backoff::Backoff;
use crate::base::id::NodeId;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;
use crate::transport::reconcile::{MAP_VERSIONS, Peer};
use crate::wire::{Frontiers, MapVersion, Reconcile, Want};

/// A confirmed map joins a handover that starts within this many probe intervals. By then, anti-entropy has
/// spread it.
const CONFIRMATION_PERIODS: u32 = 10;

/// The offer of this many maps fits the minimum MTU.
const MAPS_PER_OFFER: usize = 16;

/// Each member that declines makes this many others get the offer, so that a large cluster is soon covered.
const OFFERS_PER_DECLINE: usize = 2;

/// The progress of a handover.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct HandOver {
    /// The version of each map that a peer must report.
    unconfirmed: SortedMap<NodeId, u64>,
    /// The maps of departed members that a peer does not keep, as pairs of owner and peer.
    declined: SortedSet<(NodeId, NodeId)>,
    attempts: u8,
}

impl HandOver {
    pub(super) fn forget(&mut self, owner: NodeId) {
        self.unconfirmed.remove(&owner);
    }

    /// Whether a peer may still confirm one of the maps.
    fn is_candidate(&self, id: NodeId, peers: Peers<'_>) -> bool {
        peers.has_data(id) && self.unconfirmed.keys().any(|owner| !self.declined.contains(&(*owner, id)))
    }
}

impl Store {
    /// Starts the handover. Returns whether the leave must wait for it.
    pub(crate) fn hand_over(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) -> bool {
        let retention = cx.config.membership.probe_interval * CONFIRMATION_PERIODS;
        let mut unconfirmed = SortedMap::new();

        for (owner, replica) in &self.maps {
            let is_relied_on = replica.confirmed_at.is_some_and(|at| cx.now.since(at) < retention);
            if (*owner == self.me || is_relied_on)
                && replica.map.version > 0
                && peers.has_joined_or_is_alone()
            {
                unconfirmed.insert(*owner, replica.map.version);
            }
        }

        self.hand_over = Some(HandOver { unconfirmed, declined: SortedSet::new(), attempts: 0 });
        self.has_failed_hand_over &= peers.is_joining();
        self.offer_maps(peers, cx);
        !self.has_handed_over()
    }

    /// Offers the unconfirmed maps to a random peer, and schedules the next attempt.
    pub(super) fn offer_maps(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let map_versions = self.unconfirmed_versions(peers);
        let Some(hand_over) = self.hand_over.as_mut().filter(|hand_over| !hand_over.unconfirmed.is_empty())
        else {
            return;
        };
        let peer = peers.random_peer(&mut self.rng, |id| hand_over.is_candidate(id, peers));
        let Some(peer) = peer.filter(|_| !map_versions.is_empty()) else {
            // Nobody reads the maps.
            return hand_over.unconfirmed.clear();
        };

        let settings = &cx.config.membership;
        let pause = Backoff::new(settings.reconcile_interval / 8, settings.reconcile_interval * 2);
        self.deadlines.arm(Timer::HandOver, cx.now + pause.nth(hand_over.attempts.min(8)), cx.now);
        hand_over.attempts = hand_over.attempts.saturating_add(1);

        // The peer would fetch the writes that are about to be sent to all.
        if self.local.unsent {
            return;
        }

        // A leaving peer takes the offer for a confirmation, so this member must hand over no less than it offers.
        hand_over.unconfirmed = map_versions.iter().map(|offer| (offer.owner, offer.version)).collect();
        for map_versions in map_versions.chunks(MAPS_PER_OFFER) {
            self.send_offer(map_versions, peer, cx);
        }
    }

    /// Returns the versions of the unconfirmed maps, except those that peers no longer accept (rule D2).
    fn unconfirmed_versions(&self, peers: Peers<'_>) -> Vec<MapVersion> {
        let owners = self.hand_over.iter().flat_map(|hand_over| hand_over.unconfirmed.keys());
        let versions = owners.filter_map(|owner| Some(self.maps.get(owner)?.map.map_version(*owner)));
        versions.filter(|version| self.epoch_of(version.owner, peers) == Some(version.epoch)).collect()
    }

    /// Tells a peer these versions, which makes it fetch what it lacks, and asks for the versions of its replicas.
    fn send_offer(&self, map_versions: &[MapVersion], to: Peer, cx: &mut Ctx<'_>) {
        // The sender's own id marks the request as a handover.
        let mut wanted = self.me.0.to_le_bytes().to_vec();
        let mut offered = Vec::new();
        for map_version in map_versions {
            map_version.put(&mut offered);
            if map_version.owner != self.me {
                wanted.extend(map_version.owner.0.to_le_bytes());
            }
        }

        let credit = cx.config.membership.reconcile_credit;
        let mut datagram = cx.short_datagram(to.addr, to.id);
        datagram.push(&Frontiers::of(&offered).into());
        datagram.push(&Want::of(MAP_VERSIONS, credit, &wanted).into());
        datagram.send();
    }

    /// Takes on the maps that a message asks about, if it belongs to a handover. Returns whether it does.
    pub(super) fn take_over_maps(&mut self, from: NodeId, message: &Reconcile<'_>, cx: &Ctx<'_>) -> bool {
        let Some(want) = as_offer(from, message) else { return false };

        for owner in want.ids() {
            let Some(replica) = self.maps.get_mut(&owner).filter(|replica| replica.map.version > 0) else {
                continue;
            };

            // A leaving member has no time for a pull that waits for its pushes.
            replica.pushed_at = None;
            replica.confirmed_at = Some(cx.now);
            if let Some(hand_over) = &mut self.hand_over {
                hand_over.unconfirmed.insert(owner, replica.map.version);
                self.deadlines.arm_by(
                    Timer::HandOver,
                    cx.now + cx.config.membership.reconcile_interval / 8,
                    cx.now,
                );
            }
        }
        true
    }

    /// Tells a leaving member which of its offered maps this member will not take, because their owners have
    /// left.
    pub(super) fn decline_departed_maps(
        &self,
        from: Peer,
        message: &Reconcile<'_>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let Some(want) = as_offer(from.id, message).filter(|_| !self.keeps_departed_maps) else { return };

        let mut bytes = Vec::new();
        for owner in want.ids().filter(|owner| peers.has_left(*owner)).take(MAPS_PER_OFFER) {
            MapVersion::declined(owner).put(&mut bytes);
        }
        if !bytes.is_empty() {
            cx.send_direct(from.addr, from.id, &Frontiers::of(&bytes).into());
        }
    }

    /// Records that a peer does not take a map, and asks the next ones without a pause.
    ///
    /// This member's own map cannot be declined, because all members read it until the leave is announced.
    pub(super) fn on_declined(&mut self, from: NodeId, owner: NodeId, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Some(hand_over) = &mut self.hand_over else { return };
        let is_offered = owner != self.me && hand_over.unconfirmed.contains_key(&owner);
        if !is_offered || !hand_over.declined.insert((owner, from)) || hand_over.is_candidate(from, peers) {
            return;
        }

        for _ in 0..OFFERS_PER_DECLINE {
            self.offer_maps(peers, cx);
        }
    }

    /// Checks a map off if a peer reports the version that the handover requires.
    pub(super) fn on_handed_over(&mut self, MapVersion { owner, epoch, version, .. }: MapVersion) {
        let Some(hand_over) = &mut self.hand_over else { return };
        let has_same_epoch = self.maps.get(&owner).is_some_and(|replica| replica.map.epoch == epoch);

        if has_same_epoch && hand_over.unconfirmed.get(&owner).is_some_and(|required| version >= *required) {
            hand_over.forget(owner);
        }
    }

    pub(crate) const fn is_handing_over(&self) -> bool {
        self.hand_over.is_some()
    }

    pub(crate) fn has_handed_over(&self) -> bool {
        self.hand_over.as_ref().is_none_or(|hand_over| hand_over.unconfirmed.is_empty())
    }

    /// Stops waiting for a confirmation, because the leave is announced now.
    pub(crate) fn close_hand_over(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        // A leave without any time has no handover, and sends only as many writes as the pace allows.
        let is_lost = if self.is_handing_over() { !self.has_handed_over() } else { self.local.unsent };
        let is_still_lost = self.has_failed_hand_over && (self.is_handing_over() || peers.is_joining());
        if is_still_lost || is_lost && peers.data_receivers().next().is_some() {
            self.has_failed_hand_over = true;
            cx.out.notify(Notice::MapNotHandedOver);
        }

        self.hand_over = None;
        self.deadlines.cancel(Timer::HandOver);
    }
}

/// Returns the request in a handover's offer, which names its sender.
fn as_offer<'a>(from: NodeId, message: &Reconcile<'a>) -> Option<Want<'a>> {
    let Reconcile::Want(want) = *message else { return None };
    want.ids().any(|id| id == from).then_some(want)
}
