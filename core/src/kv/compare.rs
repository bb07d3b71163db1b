//! The KV store as a reconciliation table (rule D9).

use alloc::vec::Vec;
use core::cell::RefCell;

use super::disk::Disk;
use super::entry::Entry;
use super::table;
use super::{Kv, Timer};
use crate::base::id::NodeId;
use crate::base::key::Key;
use crate::base::time::Time;
use crate::context::Ctx;
use crate::link::DatagramWriter;
use crate::membership::Peers;
use crate::reconcile::{ItemFate, Partner, Table};
use crate::wire::{KvPurpose, Reconcile};

/// Collects the keys to transfer in an exchange. Their entries do not fit in datagrams and are sent as store
/// payloads.
#[derive(Debug, Default)]
pub(super) struct RequestedKeys(pub(super) RefCell<Vec<NodeId>>);

impl Table for RequestedKeys {
    fn push_item(&self, id: NodeId, _: Time, _: &mut DatagramWriter<'_>) -> ItemFate {
        self.0.borrow_mut().push(id);
        ItemFate::Empty
    }
}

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
        let handed = RequestedKeys::default();
        self.comparison.on_message(&handed, from, message, cx);
        self.serve(from.id, &handed.0.into_inner(), cx);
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
        let writers = self.parcels_of(deletes.into_iter(), KvPurpose::Repair { has_more: false }, cx.now);
        self.post_to(to, writers, cx);
    }
}

/// The fingerprint with which the present entry of a key is compared.
pub(super) fn fingerprint_of(table: &table::Table, disk: &Disk, id: NodeId) -> Option<u64> {
    let entries = table.of_id(id).filter(|(_, entry)| !(disk.waits && entry.is_restored));
    entries.map(|(key, entry)| entry.fingerprint(key)).reduce(u64::wrapping_add)
}
