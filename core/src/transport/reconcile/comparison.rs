//! Anti-entropy state for a table with frequently changing items: high-water marks, map versions or the KV
//! store (rule C3).
//!
//! The owning subsystem reports each [change](Comparison::touch), and [sets](Comparison::set) the item's
//! fingerprint once the item has been [unchanged](Comparison::take_quiet) for `quiet_after`. Until then, the
//! item keeps its previous fingerprint or is excluded.

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use super::debounce::Debounce;
use super::{Fingerprints as _, Peer, Sync, Table, Tree, Union};
use crate::base::deadlines::Deadlines;
use crate::base::id::NodeId;
use crate::base::time::{Time, nanos};
use crate::transport::context::Ctx;
use crate::wire::Reconcile;

/// The fingerprints and the exchange schedule of one table.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Comparison {
    tree: Tree,
    pub(crate) sync: Sync,
    recent_changes: Debounce,
}

impl Comparison {
    /// Creates the state for the table with this id.
    pub(crate) fn new(table: u8) -> Self {
        Self { tree: Tree::new(), sync: Sync::new(table), recent_changes: Debounce::default() }
    }

    /// The fingerprint of the whole table, as pings and acks carry it.
    pub(crate) const fn root(&self) -> u64 {
        self.tree.root()
    }

    /// Returns the fingerprint of an item, or `None` if the item is excluded from anti-entropy.
    pub(crate) fn leaf(&self, id: NodeId) -> Option<u64> {
        self.tree.leaf(id)
    }

    /// Returns the number of items that anti-entropy compares.
    pub(crate) fn len(&self) -> usize {
        self.tree.len()
    }

    /// Sets the fingerprint of an item. `None` excludes the item.
    pub(crate) fn set(&mut self, id: NodeId, fingerprint: Option<u64>) {
        self.tree.set(id, fingerprint);
    }

    /// Returns the recently changed items.
    pub(crate) const fn recent_changes(&self) -> &Debounce {
        &self.recent_changes
    }

    /// Returns the fingerprints of the table together with those of its `excluded` items (rule D12).
    pub(crate) const fn including<'a>(&'a self, excluded: &'a Tree) -> Union<'a> {
        Union(&self.tree, excluded)
    }

    /// Records a change to an item. Returns true if the item had no other recent change, in which case the
    /// caller must [arm the timer](Self::arm_debounce_timer).
    pub(crate) fn touch(&mut self, id: NodeId, now: Time) -> bool {
        self.recent_changes.record(id, now)
    }

    /// Arms `timer` for when the next item will have been unchanged for long enough to be compared. Does
    /// nothing if the timer is already armed.
    pub(crate) fn arm_debounce_timer<K: Copy + Ord>(
        &self,
        timer: K,
        deadlines: &mut Deadlines<K>,
        cx: &Ctx<'_>,
    ) {
        if let Some(first_change) = self.recent_changes.first_change()
            && deadlines.at(timer).is_none()
        {
            deadlines.arm(timer, first_change + cx.config.broadcast.quiet_after, cx.now);
        }
    }

    /// Removes and returns a bounded number of items that have been unchanged for long enough to be compared.
    /// The caller must update their fingerprints, and arm the timer for the rest.
    pub(crate) fn take_quiet(&mut self, cx: &Ctx<'_>) -> Vec<NodeId> {
        let after = nanos(cx.config.broadcast.quiet_after);
        self.recent_changes.take(Time::from_nanos(cx.now.as_nanos().saturating_sub(after)))
    }

    /// Compares the root that a member has sent with a ping or an ack, as [`Sync::on_root_hash`] does.
    pub(crate) fn on_root_hash(
        &mut self,
        sender: NodeId,
        root: u64,
        peer: impl FnOnce() -> Option<Peer>,
        spread_time: impl FnOnce() -> Duration,
        cx: &mut Ctx<'_>,
    ) {
        self.sync.set_has_busy_item(!self.recent_changes.is_empty());
        self.sync.on_root_hash(&self.tree, sender, root, peer, spread_time, cx);
    }

    /// Handles a message of an exchange, as [`Sync::on_message`] does. `table` has the items.
    pub(crate) fn on_message(
        &mut self,
        table: &impl Table,
        from: Peer,
        message: &Reconcile<'_>,
        cx: &mut Ctx<'_>,
    ) -> usize {
        self.sync.on_message(&self.tree, table, from, message, cx)
    }

    /// Handles a message as if anti-entropy also compared these `excluded` items.
    pub(crate) fn on_message_including(
        &mut self,
        excluded: &Tree,
        table: &impl Table,
        from: Peer,
        message: &Reconcile<'_>,
        cx: &mut Ctx<'_>,
    ) {
        self.sync.on_message(&Union(&self.tree, excluded), table, from, message, cx);
    }

    /// Starts an exchange if one is due. `peer` picks a random member.
    pub(crate) fn on_tick(&mut self, peer: impl FnOnce() -> Option<Peer>, cx: &mut Ctx<'_>) {
        let due = self.sync.repeats_at().filter(|due| *due <= cx.now);
        let is_repetition = due.is_some_and(|due| self.sync.pop_due(due));
        if !self.sync.pop_unprompted(cx) && !is_repetition {
            return;
        }

        match peer() {
            Some(peer) if is_repetition => self.compare_now(peer, cx),
            Some(peer) => self.sync.compare_with(&self.tree, peer, cx),
            None => {}
        }
    }

    /// Starts an exchange with this member immediately.
    pub(crate) fn compare_now(&mut self, with: Peer, cx: &mut Ctx<'_>) {
        self.sync.exchange_now(&self.tree, with, cx);
    }
}
