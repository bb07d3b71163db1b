//! The KV store as a reconciliation table (rule D9).

use alloc::vec::Vec;

use super::disk::Disk;
use super::entry::Entry;
use super::requested::RequestedKeys;
use super::send::pack;
use super::table;
use super::{Kv, Timer};
use crate::base::id::NodeId;
use crate::base::key::Key;
use crate::context::Ctx;
use crate::membership::Peers;
use crate::reconcile::Partner;
use crate::wire::{KvPurpose, Reconcile};

impl Kv {
    /// Handles a message of an exchange about these keys.
    pub(crate) fn on_reconcile(&mut self, from: Partner, message: &Reconcile<'_>, cx: &mut Ctx<'_>) {
        if !self.is_kept {
            cx.stats.ignored_unknown += 1;
            return;
        }
        if cx.now < self.full_until || self.is_postponed(cx.now) {
            return;
        }
        let handed = RequestedKeys::new(&self.table, |_| false);
        self.comparison.on_message(&handed, from, message, cx);
        let writers = self.pack_compared(&handed.into_entries(), cx.now);
        self.post_to(from.id, writers, cx);
    }

    /// Puts the keys that have been quiet for long enough into the comparison.
    pub(super) fn on_quiet_due(&mut self, cx: &Ctx<'_>) {
        while let Some(id) = self.comparison.pop_quiet(cx) {
            self.compare(id);
        }
        self.comparison.arm_quiet(Timer::Quiet, &mut self.deadlines, cx);
    }

    /// Compares the present entry of a key from now on, or none if there is none. What comes from a disk that may be of
    /// another cluster takes no part, and neither does what members of earlier versions have forgotten, as long as there are some.
    pub(super) fn compare(&mut self, id: NodeId) {
        let is_forgotten = |(key, entry): (&Key, &Entry)| self.table.is_earlier(key, entry);
        let sum = if self.has_elders && self.table.of_id(id).any(is_forgotten) {
            None
        } else {
            fingerprint_of(&self.table, &self.disk, id)
        };
        self.comparison.set(id, sum);
    }

    /// Looks whether there are members of earlier versions, as long as this node remembers more than they can (rule D10).
    pub(super) fn on_elders_due(&mut self, peers: Peers<'_>, cx: &Ctx<'_>) {
        let earlier: Vec<NodeId> = self.table.remembered.earlier().map(table::id_of).collect();
        if earlier.is_empty() {
            return;
        }
        self.deadlines.arm(Timer::Elders, cx.now + cx.config.membership.probe_interval, cx.now);
        let has_elders = peers.receivers().any(|id| peers.keeps_kv(id) && !peers.compares_recent(id));
        if core::mem::replace(&mut self.has_elders, has_elders) != has_elders {
            earlier.into_iter().for_each(|id| self.compare(id));
        }
    }

    /// Sends a member what it has missed: the deletes of the values that it has shown. No comparison would find them (rule D10).
    pub(super) fn answer_old(&mut self, to: NodeId, old: Vec<Key>, cx: &mut Ctx<'_>) {
        let is_forgotten =
            |key: &Key| self.table.get(key.as_str()).is_some_and(|entry| self.table.is_earlier(key, entry));
        let deletes: Vec<NodeId> = old.iter().filter(|key| is_forgotten(key)).map(table::id_of).collect();
        let entries = deletes.into_iter().flat_map(|id| self.table.of_id(id));
        let writers = pack(entries, KvPurpose::Repair { has_more: false }, cx.now);
        self.post_to(to, writers, cx);
    }
}

/// The fingerprint with which the present entry of a key is compared.
pub(super) fn fingerprint_of(table: &table::Table, disk: &Disk, id: NodeId) -> Option<u64> {
    let entries = table.of_id(id).filter(|(_, entry)| !(disk.waits && entry.is_restored));
    entries.map(|(key, entry)| entry.fingerprint(key)).reduce(u64::wrapping_add)
}
