//! The handover of the local map before a leave (rule D15).
//!
//! Members ignore the writes of a member that has left. So the member first sends its last writes to all, and
//! tells one peer its version until that peer reports the same.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{Store, Timer};
use crate::api::action::Notice;
use crate::base::backoff::Backoff;
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;
use crate::transport::reconcile::MAP_VERSIONS;
use crate::wire::{Frontiers, MapVersion, Want};

/// The progress of a handover.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct HandOver {
    /// The version that a peer must report. Later versions only delete expired values.
    version: u64,
    is_confirmed: bool,
    attempts: u8,
}

impl Store {
    /// Starts the handover. Returns whether the leave must wait for it.
    pub(crate) fn hand_over(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) -> bool {
        let version = self.maps.get(&self.me).map_or(0, |replica| replica.map.version);
        let is_confirmed = version == 0 || peers.may_publish().is_err();
        self.hand_over = Some(HandOver { version, is_confirmed, attempts: 0 });

        self.offer_local_map(peers, cx);
        !self.has_handed_over()
    }

    /// Tells a random peer the version of the local map, which makes it fetch what it lacks, and asks for the
    /// version of its replica.
    pub(super) fn offer_local_map(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Some(hand_over) = self.hand_over.as_mut().filter(|hand_over| !hand_over.is_confirmed) else {
            return;
        };
        let peer = peers.random_peer(&mut self.rng, |id| peers.has_data(id));
        let (Some(peer), Some(replica)) = (peer, self.maps.get(&self.me)) else {
            // Nobody reads the map.
            hand_over.is_confirmed = true;
            return;
        };

        let settings = &cx.config.membership;
        let pause = Backoff::new(settings.reconcile_interval / 8, settings.reconcile_interval * 2);
        self.deadlines.arm(Timer::HandOver, cx.now + pause.nth(hand_over.attempts.min(8)), cx.now);
        hand_over.attempts = hand_over.attempts.saturating_add(1);

        // The peer would fetch the writes that are about to be sent to all.
        if self.local.unsent {
            return;
        }

        let mut map_version = Vec::new();
        replica.map.map_version(self.me).put(&mut map_version);
        let credit = settings.reconcile_credit;

        let mut datagram = cx.short_datagram(peer.addr, peer.id);
        datagram.push(&Frontiers::of(&map_version).into());
        datagram.push(&Want::of(MAP_VERSIONS, credit, &self.me.0.to_le_bytes()).into());
        datagram.send();
    }

    /// Handles the version that a peer reports for its replica of the local map.
    pub(super) fn on_handed_over(&mut self, map_version: MapVersion) {
        if let Some(hand_over) = &mut self.hand_over {
            hand_over.is_confirmed |=
                map_version.epoch == self.local.epoch && map_version.version >= hand_over.version;
        }
    }

    pub(crate) const fn is_handing_over(&self) -> bool {
        self.hand_over.is_some()
    }

    pub(crate) fn has_handed_over(&self) -> bool {
        self.hand_over.is_none_or(|hand_over| hand_over.is_confirmed)
    }

    /// Stops waiting for a confirmation, because the leave is announced now.
    pub(crate) fn close_hand_over(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        // A leave without any time has no handover, and sends only as many writes as the pace allows.
        let is_lost = self.hand_over.map_or(self.local.unsent, |hand_over| !hand_over.is_confirmed);
        if is_lost && peers.data_receivers().next().is_some() {
            cx.out.notify(Notice::MapNotHandedOver);
        }

        self.hand_over = None;
        self.deadlines.cancel(Timer::HandOver);
    }
}
