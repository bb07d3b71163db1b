//! The comparison of a table whose items change all the time: the marks of the broadcast, the frontiers of
//! the store, the KV store (rule C3).
//!
//! The machine tells when an item [changes](Comparison::touch), and [sets](Comparison::set) its fingerprint once it has
//! been [quiet](Comparison::pop_quiet) for `quiet_after`. Until then the item takes part as it was before, or not at
//! all.

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::debounce::Debounce;
use super::{Fingerprints as _, Partner, Sync, Table, Tree};
use crate::base::deadlines::Deadlines;
use crate::base::id::NodeId;
use crate::base::time::{Time, nanos};
use crate::context::Ctx;
use crate::wire::Reconcile;

/// The comparison of one table with those of other members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Comparison {
    tree: Tree,
    pub(crate) sync: Sync,
    busy: Debounce,
}

impl Comparison {
    /// Makes the comparison of the table with this number.
    pub(crate) fn new(table: u8) -> Self {
        Self { tree: Tree::new(), sync: Sync::new(table), busy: Debounce::default() }
    }

    /// The fingerprint of the whole table, as pings and acks carry it.
    pub(crate) const fn root(&self) -> u64 {
        self.tree.root()
    }

    /// The fingerprint with which an item takes part.
    pub(crate) fn leaf(&self, id: NodeId) -> Option<u64> {
        self.tree.leaf(id)
    }

    /// The number of items that take part.
    pub(crate) fn len(&self) -> usize {
        self.tree.len()
    }

    /// Compares an item with this fingerprint from now on; without one it takes no part.
    pub(crate) fn set(&mut self, id: NodeId, fingerprint: Option<u64>) {
        self.tree.set(id, fingerprint);
    }

    /// The items that have changed since they were last quiet.
    pub(crate) const fn busy(&self) -> &Debounce {
        &self.busy
    }

    /// Shows `look` the table as if no item had changed lately: each takes part as it is `now` (rule D12).
    /// `look` also gets the items that have changed.
    pub(crate) fn with_recent<R>(
        &mut self,
        now: impl Fn(NodeId) -> Option<u64>,
        look: impl FnOnce(&Tree, &Debounce) -> R,
    ) -> R {
        let quiet: Vec<_> = self.busy.iter().map(|(id, _)| (id, self.tree.leaf(id))).collect();
        quiet.iter().for_each(|(id, _)| self.tree.set(*id, now(*id)));
        let seen = look(&self.tree, &self.busy);
        quiet.into_iter().for_each(|(id, fingerprint)| self.tree.set(id, fingerprint));
        seen
    }

    /// Notes that an item has changed. Returns whether it was quiet before; then a deadline is to be
    /// [armed](Self::arm_quiet).
    pub(crate) fn touch(&mut self, id: NodeId, now: Time) -> bool {
        self.busy.note(id, now)
    }

    /// Makes `timer` due when the next item may have been quiet for long enough, unless it has a deadline.
    pub(crate) fn arm_quiet<K: Copy + Ord>(&self, timer: K, deadlines: &mut Deadlines<K>, cx: &Ctx<'_>) {
        if let Some(noticed) = self.busy.noticed()
            && deadlines.at(timer).is_none()
        {
            deadlines.arm(timer, noticed + cx.config.broadcast.quiet_after, cx.now);
        }
    }

    /// Removes and returns an item that has been quiet for long enough. Its present state is to be compared.
    pub(crate) fn pop_quiet(&mut self, cx: &Ctx<'_>) -> Option<NodeId> {
        let after = nanos(cx.config.broadcast.quiet_after);
        self.busy.pop(Time::from_nanos(cx.now.as_nanos().saturating_sub(after)))
    }

    /// Compares the root that a member has sent with a ping or an ack, as [`Sync::on_root`] does.
    pub(crate) fn on_root(
        &mut self,
        sender: NodeId,
        root: u64,
        partner: impl FnOnce() -> Option<Partner>,
        spread_time: impl FnOnce() -> Duration,
        cx: &mut Ctx<'_>,
    ) {
        self.sync.on_root(&self.tree, sender, root, partner, spread_time, cx);
    }

    /// Handles a message of an exchange. `table` has the items.
    pub(crate) fn on_message(
        &mut self,
        table: &impl Table,
        from: Partner,
        message: &Reconcile<'_>,
        cx: &mut Ctx<'_>,
    ) {
        self.sync.on_message(&self.tree, table, from, message, cx);
    }

    /// Starts an exchange with a random member, which `partner` draws, if one is due.
    pub(crate) fn on_tick(&mut self, partner: impl FnOnce() -> Option<Partner>, cx: &mut Ctx<'_>) {
        let due = self.sync.next_wake().filter(|due| *due <= cx.now);
        if due.is_some_and(|due| self.sync.pop_due(due))
            && let Some(partner) = partner()
        {
            self.compare_now(partner, cx);
        }
    }

    /// Starts an exchange with this member at once.
    pub(crate) fn compare_now(&mut self, with: Partner, cx: &mut Ctx<'_>) {
        self.sync.go_on(&self.tree, with, cx);
    }
}
