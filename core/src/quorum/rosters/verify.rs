//! Verification of a roster loaded from disk, and its replacement by another generation (rule E17).
//!
//! Stale state must not affect other members. A loaded roster is therefore visible and retained, but has no
//! effect until a majority of its voters are in contact again or a live member of the same generation has a
//! verified roster.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::{LocalRoster, RosterEvent, Rosters, Timer};
use crate::api::action::Notice;
use crate::api::boot::Phase;
use crate::api::roster::Seat;
use crate::api::roster_ref::RosterRef;
use crate::base::id::NodeId;
use crate::context::{Ctx, Signal};
use crate::membership::Peers;

impl Rosters {
    /// Handles the start of this node.
    pub(crate) fn on_started(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        if self.own.held.is_unverified() {
            self.deadlines.arm(Timer::Asleep, cx.now + cx.config.quorum.timeout, cx.now);
        }
        self.find_later(peers, cx);
    }

    /// Wakes the roster once its voters are together, or somebody is awake in its life.
    pub(super) fn wake_if_together(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let own = &self.own;
        if !own.held.is_unverified() || peers.phase() != Phase::Running || peers.may_publish().is_err() {
            return;
        }
        let knows_all = self.knows_all(peers);
        let is_woken =
            || peers.live_held().any(|(_, held)| held.is_verified && held.is_same_generation(own.held));
        let tally = own.together(peers);
        let is_together = tally.has_quorum() || tally.voters == 0;
        if knows_all && is_together && !own.is_stranger(peers) || is_woken() {
            self.wake(peers);
        } else if knows_all {
            // Members that know nothing of lives do not wait for this roster.
            self.find_later(peers, cx);
        }
    }

    /// Whether this node has had the time to learn which rosters the others hold, and reads none of them.
    fn knows_all(&self, peers: Peers<'_>) -> bool {
        let has_met_all = peers.is_settled() || peers.others() == 0;
        peers.may_publish().is_ok() && has_met_all && self.fetch.is_none()
    }

    fn wake(&mut self, peers: Peers<'_>) {
        let held = self.own.held;
        self.own.held.is_verified = true;
        self.news.get_or_insert(RosterEvent::Heard);
        self.deadlines.cancel(Timer::Asleep);
        if held.known_life().is_unknown() {
            let same = peers.live_held().filter(|(_, other)| other.version == held.version);
            let named = same.map(|(_, other)| other.known_life()).max().filter(|life| !life.is_unknown());
            self.own.held.life = Some(named.unwrap_or_else(|| self.own.life()));
        }
    }

    /// Reports the voters that an unverified roster is still waiting for, and stops delaying writes to the
    /// member map. The map from disk is archived if most members have a roster of a different origin.
    pub(super) fn on_long_sleep(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        if !self.trusts_disk && self.own.is_outnumbered(peers) {
            // Only the map is archived. The roster remains unverified.
            let other = peers.live_held().find(|(_, held)| held.is_foreign_to(self.own.held));
            if let Some((to, theirs)) = other {
                self.leave_aside(theirs, to, cx);
            }
        }
        self.trusts_disk = true;
        let back = self.own.back(peers);
        let name = |(id, seat): (NodeId, &Seat)| {
            if seat.name.is_empty() { id.to_string() } else { seat.name.clone() }
        };
        let missing: Vec<String> = self.own.awaited().filter(|(id, _)| !back(*id)).map(name).collect();
        cx.out.notify(Notice::RosterSleeps { tally: self.own.together(peers), missing });
    }

    /// Finds out whether the map of the disk may be shown. While the roster sleeps, most of those that hold
    /// one must hold one of this origin.
    pub(super) fn judge_disk(&mut self, peers: Peers<'_>) {
        let is_judged = !self.trusts_disk && self.own.held.is_unverified() && self.knows_all(peers);
        self.trusts_disk |= self.own.held.is_verified || is_judged && !self.own.is_outnumbered(peers);
    }

    /// Leaves the present roster aside if `theirs`, which the member `to` holds, is of another cluster.
    pub(super) fn leave_aside(&mut self, theirs: RosterRef, to: NodeId, cx: &mut Ctx<'_>) {
        if theirs.is_foreign_to(self.own.held) {
            self.left = Some((self.own.clone(), to));
            cx.signals.push(Signal::LifeLeft);
        }
    }

    /// Reports what was archived: the roster and, if it was unverified, `keys` keys of the map. Returns
    /// whether it was unverified.
    pub(crate) fn tell_left(&mut self, keys: usize, cx: &mut Ctx<'_>) -> bool {
        let Some((LocalRoster { roster: Some(roster), held, .. }, to)) = self.left.take() else {
            return false;
        };
        let keys = if held.is_unverified() { keys } else { 0 };
        let stays = held == self.own.held;
        if stays && keys == 0 {
            return false;
        }
        let (life, version) = (held.known_life(), held.version);
        cx.out.notify(Notice::LeftAside { life, version, roster, keys, to });
        held.is_unverified()
    }
}
