//! Anti-entropy for the high-water marks of all origins (rule C3). Every ping carries the root fingerprint of
//! this table, so that even the loss of an idle origin's last message is detected.
//!
//! An origin's current mark is compared once the origin has been idle for `quiet_after`.

use alloc::vec::Vec;
use core::time::Duration;

use super::super::log::{Epoch, Log};
use super::super::{BroadcastCtx, Timer};
use super::{Repairs, state_of};
use crate::api::config::{FirstPhase, Repair};
use crate::base::id::{MemberState, NodeId};
use crate::base::time::Time;
use crate::transport::link::DatagramWriter;
use crate::transport::reconcile::{PushResult, Table};
use crate::wire::{Purpose, State, States};

impl Repairs {
    /// Records a change to an origin's high-water mark.
    pub(super) fn touch(&mut self, origin: NodeId, bcx: &mut BroadcastCtx<'_, '_>) {
        if self.marks.touch(origin, bcx.cx.now) {
            self.arm_debounce_timer(bcx);
        }
    }

    pub(super) fn arm_debounce_timer(&self, bcx: &mut BroadcastCtx<'_, '_>) {
        if !bcx.stopped {
            self.marks.arm_debounce_timer(Timer::Debounce, bcx.deadlines, bcx.cx);
        }
    }

    /// Updates the fingerprints of the origins that have been idle for long enough.
    pub(in crate::data::broadcast) fn on_debounce_due(&mut self, bcx: &mut BroadcastCtx<'_, '_>) {
        for origin in self.marks.take_quiet(bcx.cx) {
            self.update_fingerprint(origin, bcx.log);
        }
        self.announce_busy_origins(bcx);
        self.arm_debounce_timer(bcx);
    }

    /// Sends a digest of the origins that keep sending to one member, if nothing else would mention them to a
    /// member that misses all their messages. Anti-entropy cannot compare marks that keep changing.
    fn announce_busy_origins(&mut self, bcx: &mut BroadcastCtx<'_, '_>) {
        let settings = bcx.settings();
        let reaches_all =
            matches!(settings.first, FirstPhase::Relay { .. }) || settings.repair != Repair::None;
        if reaches_all || self.marks.recent_changes().is_empty() || bcx.cx.now < self.next_busy_digest_at {
            return;
        }

        self.next_busy_digest_at = bcx.cx.now + settings.quiet_after;
        if let Some(peer) = bcx.peers.random_peer(bcx.rng, |id| bcx.peers.has_data(id)) {
            self.send_recent_digest(peer.id, bcx);
        }
    }

    /// Includes an origin in anti-entropy, because it is a member again.
    pub(in crate::data::broadcast) fn include_origin(&mut self, origin: NodeId, log: &Log) {
        if !self.marks.recent_changes().has(origin) {
            self.update_fingerprint(origin, log);
        }
    }

    /// Updates the fingerprint of an origin's high-water mark.
    pub(super) fn update_fingerprint(&mut self, origin: NodeId, log: &Log) {
        self.marks.set(origin, log.fingerprint(origin));
    }

    /// Returns the digest entries of the origins that have changed within this time.
    pub(super) fn recent(
        &self,
        within: Duration,
        purpose: Purpose,
        bcx: &BroadcastCtx<'_, '_>,
    ) -> Vec<State> {
        let now = bcx.cx.now;
        let recent =
            self.marks.recent_changes().iter().filter(|(_, changed_at)| now.since(*changed_at) <= within);
        let known =
            recent.flat_map(|(origin, _)| bcx.log.published(origin).map(move |epoch| (origin, epoch)));

        // A new member has just learnt the marks of all departed origins. Anti-entropy spreads those.
        let is_current = |(origin, epoch): &(NodeId, &Epoch)| {
            epoch.ages.age_of(epoch.seen.top(), now) < bcx.settings().lost_after
                || bcx.peers.shown_state(*origin).is_none_or(MemberState::is_live)
        };
        known.filter(is_current).map(|(origin, epoch)| state_of(origin, epoch, purpose, now)).collect()
    }

    /// Checks that the high-water marks used by anti-entropy are consistent with the log.
    pub(in crate::data::broadcast) fn check(&self, log: &Log) {
        for (id, _) in log.all() {
            let is_idle = !self.marks.recent_changes().has(id);
            assert!(!is_idle || self.marks.leaf(id) == log.fingerprint(id), "the mark of {id} is current");
        }
        self.marks.recent_changes().check();
    }
}

impl Table for Log {
    fn push_item(&self, id: NodeId, now: Time, datagram: &mut DatagramWriter<'_>) -> PushResult {
        let mut bytes = Vec::new();
        for epoch in self.published(id) {
            epoch.state(id, 0, now).put(&mut bytes);
        }

        if bytes.is_empty() {
            PushResult::Empty
        } else if datagram.push(&States::of(Purpose::Tell, &bytes).into()) {
            PushResult::Packed
        } else {
            PushResult::TooLong
        }
    }
}
