//! The parcels: fresh writes for all members, and what an exchange has found missing for one (rule D9).

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::entry::Entry;
use super::{Kv, Timer};
use crate::base::id::NodeId;
use crate::base::key::Key;
use crate::base::time::Time;
use crate::broadcast::{Flow, Pace, StorePayload};
use crate::context::Ctx;
use crate::membership::Peers;
use crate::wire::{KvPurpose, KvWriter, StoreWrite};

/// The bytes of one parcel, unless a single entry is longer.
const FRESH_BYTES: usize = 16 * 1_024;
const REPAIR_BYTES: usize = 32 * 1_024;
/// The most bytes that one message of an exchange brings. If there is more, the receiver compares again.
pub(super) const SERVED_BYTES: usize = 256 * 1_024;

/// A requested entry, with its id in the comparison.
pub(super) type Requested<'a> = (NodeId, (&'a Key, &'a Entry));

/// Keys that were written locally and have not been sent. Only the last write of each key is sent.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct UnsentWrites {
    keys: BTreeSet<Key>,
    /// The same keys in the order of their first unsent write, so that a busy key cannot starve the others.
    order: VecDeque<Key>,
    pace: Pace,
}

impl UnsentWrites {
    pub(super) fn push(&mut self, key: Key) {
        if self.keys.insert(key.clone()) {
            self.order.push_back(key);
        }
    }

    fn pop(&mut self) -> Option<Key> {
        self.order.pop_front().inspect(|key| _ = self.keys.remove(key))
    }
}

impl Kv {
    /// Whether the broadcast is to send something, or something was written that was not sent yet.
    pub(crate) fn has_to_send(&self) -> bool {
        !self.fresh.keys.is_empty() || !self.parcels.is_empty()
    }

    /// Whether local writes wait for so long, here or in the relay, that anti-entropy would send them too.
    pub(super) fn is_backlogged(&self, flow: Flow) -> bool {
        let is_compared = |key| !self.comparison.busy().has(super::table::id_of(key));
        self.fresh.order.front().is_some_and(is_compared) || flow.is_backlogged()
    }

    /// Removes and returns the next parcel that the broadcast is to send.
    pub(crate) fn pop_parcel(&mut self) -> Option<StorePayload> {
        self.parcels.pop_front()
    }

    /// Sends fresh writes to all members, at the [pace](Pace::allows) that they can follow; called at the end of each
    /// event.
    pub(crate) fn flush(&mut self, flow: Flow, peers: Peers<'_>, cx: &Ctx<'_>) {
        // Deleted keys can be forgotten before their turn. Without them, the table's quota bounds the backlog.
        if self.fresh.order.len() > 2 * (self.table.len() + self.table.remembered_len()) {
            self.fresh.keys.retain(|key| self.table.get(key.as_str()).is_some());
            self.fresh.order.retain(|key| self.fresh.keys.contains(key));
        }

        if self.fresh.keys.is_empty() || peers.may_publish().is_err() {
            return;
        }
        if peers.receivers().next().is_none() {
            // A member that joins later gets the entries through anti-entropy.
            self.fresh.order.clear();
            return self.fresh.keys.clear();
        }
        if self.fresh.pace.allows(flow, cx.now) {
            let writer = self.cut_fresh(cx.now);
            self.post(writer, None);
        }
        if !self.fresh.keys.is_empty() {
            self.deadlines.arm_by(Timer::Spread, self.fresh.pace.next(flow, cx.now), cx.now);
        }
    }

    /// Removes as many fresh writes as fit into a parcel.
    fn cut_fresh(&mut self, now: Time) -> KvWriter {
        let mut writer = KvWriter::new(KvPurpose::Fresh);
        while let Some(key) = self.fresh.pop() {
            if let Some(entry) = self.table.get(key.as_str()) {
                writer.push(&entry.item(&key, now));
            }
            let next = self.fresh.order.front().and_then(|key| Some((key, self.table.get(key.as_str())?)));
            if next.is_some_and(|(key, entry)| writer.len() + entry.bytes(key) > FRESH_BYTES) {
                break;
            }
        }
        writer
    }

    /// Packs the requested entries that take part in the comparison.
    pub(super) fn pack_compared(&self, requested: &[Requested<'_>], now: Time) -> Vec<KvWriter> {
        let compared = requested.iter().filter(|(id, _)| self.comparison.leaf(*id).is_some());
        pack(compared.map(|(_, entry)| *entry), KvPurpose::Repair { has_more: false }, now)
    }

    /// Packs the requested entries that have just changed. No member compares them yet, so they are sent as
    /// fresh writes.
    pub(super) fn pack_recent(&self, requested: &[Requested<'_>], now: Time) -> Vec<KvWriter> {
        let recent = requested.iter().filter(|(id, _)| self.comparison.busy().has(*id));
        let recent = recent.filter(|(id, _)| self.comparison.leaf(*id).is_none());
        pack(recent.map(|(_, entry)| *entry), KvPurpose::Fresh, now)
    }

    pub(super) fn post_to(&mut self, to: NodeId, writers: Vec<KvWriter>, cx: &mut Ctx<'_>) {
        for writer in writers {
            cx.stats.kv_served += 1;
            self.post(writer, Some(to));
        }
    }

    /// Sends a store payload under this node's id, regardless of who wrote its entries, so that receivers do
    /// not wait for the record of a departed writer.
    fn post(&mut self, writer: KvWriter, to: Option<NodeId>) {
        let id = StoreWrite::new(self.me, self.epoch, self.rng.next_u64());
        self.parcels.push_back(StorePayload { id, to, bytes: writer.finish() });
    }
}

/// Packs entries into the payloads of one response. They keep their order, so that those beyond the limit
/// form whole ranges, which the next comparison finds cheaply.
pub(super) fn pack<'a>(
    entries: impl Iterator<Item = (&'a Key, &'a Entry)>,
    purpose: KvPurpose,
    now: Time,
) -> Vec<KvWriter> {
    let new = || KvWriter::new(purpose);
    let (mut writers, mut full) = (Vec::new(), 0);
    let mut writer = new();
    for (key, entry) in entries {
        if full + writer.len() >= SERVED_BYTES {
            writer.announce_more();
            break;
        }
        if !writer.is_empty() && writer.len() + entry.bytes(key) > REPAIR_BYTES {
            full += writer.len();
            writers.push(core::mem::replace(&mut writer, new()));
        }
        writer.push(&entry.item(key, now));
    }
    writers.push(writer);
    writers.retain(|writer| !writer.is_empty());
    writers
}
