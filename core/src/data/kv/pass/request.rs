//! The messages of one round of a pass (rule D18).

use alloc::vec::Vec;

use crate::api::config::Config;
use crate::base::id::NodeId;
use crate::transport::context::Ctx;
use crate::transport::reconcile::{KV_RECENT, Peer, position};
use crate::wire::{
    self, COMPARE_RANGE_BYTES, Compare, KeyRange, RECONCILE_BYTES, SUB_RANGES, SyncCredit, Want,
};

/// Real fingerprints are even, so this one makes the receiver describe a range.
pub(super) const DESCRIBE: u64 = 1;
/// The fingerprint of an empty range makes the receiver send its entries.
pub(super) const EMPTY: u64 = 0;

const ID_BYTES: usize = size_of::<u64>();
/// A round has one datagram of each kind of key for this many ranges of its window.
const RANGES_PER_KEY_DATAGRAM: usize = 4;
/// A datagram of a request has room for the headers of one message with ranges and one with keys.
const MESSAGES_PER_DATAGRAM: usize = 2;

/// What a round may ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Only descriptions, because entries are still on their way.
    Descriptions,
    /// Descriptions and entries.
    Entries,
    /// Little, and without relying on earlier descriptions, because the last rounds have achieved nothing.
    Recheck,
}

/// Collects the requests of one round, up to its limits.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) scope: Scope,
    window: usize,
    /// The bytes of one datagram, without the headers of two messages.
    room: usize,
    ranges: Vec<(KeyRange, [u64; SUB_RANGES])>,
    keys: Vec<NodeId>,
    /// The keys whose entries are requested together with their fingerprints.
    changing_keys: Vec<NodeId>,
}

impl Request {
    fn new(scope: Scope, window: usize, config: &Config) -> Self {
        let room = config.short_payload_max() - MESSAGES_PER_DATAGRAM * RECONCILE_BYTES;
        Self { scope, window, room, ranges: Vec::new(), keys: Vec::new(), changing_keys: Vec::new() }
    }

    pub(super) fn descriptions(window: usize, config: &Config) -> Self {
        Self::new(Scope::Descriptions, window, config)
    }

    pub(super) fn entries(window: usize, config: &Config) -> Self {
        Self::new(Scope::Entries, window, config)
    }

    /// The description of a single range always fits into the receiver's budget.
    pub(super) fn recheck(config: &Config) -> Self {
        Self::new(Scope::Recheck, 1, config)
    }

    pub(super) const fn has_room_for_range(&self) -> bool {
        self.ranges.len() < self.window
    }

    /// Whether the next range may ask for entries. Each message can cause a full response, so only one does.
    pub(super) fn may_fetch_range(&self) -> bool {
        self.scope == Scope::Entries && self.ranges.len() < self.window.min(self.room / COMPARE_RANGE_BYTES)
    }

    pub(super) fn has_range(&self, range: KeyRange) -> bool {
        self.ranges.iter().any(|(added, _)| *added == range)
    }

    pub(super) fn add_range(&mut self, range: KeyRange, parts: [u64; SUB_RANGES]) {
        self.ranges.push((range, parts));
    }

    pub(super) fn has_room_for_key(&self) -> bool {
        let datagrams = self.window.div_ceil(RANGES_PER_KEY_DATAGRAM);
        self.scope != Scope::Descriptions
            && self.keys.len() < datagrams * (self.room / ID_BYTES)
            && self.changing_keys.len() < datagrams * self.changing_keys_per_datagram()
    }

    const fn changing_keys_per_datagram(&self) -> usize {
        self.room / (COMPARE_RANGE_BYTES + ID_BYTES)
    }

    pub(super) fn add_key(&mut self, id: NodeId) {
        self.keys.push(id);
    }

    pub(super) fn add_changing_key(&mut self, id: NodeId) {
        self.changing_keys.push(id);
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.keys.iter().chain(&self.changing_keys).copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty() && self.ids().next().is_none()
    }

    /// Returns the ranges whose entries are requested.
    pub(super) fn fetched_ranges(&self) -> impl Iterator<Item = KeyRange> {
        self.ranges.iter().flat_map(|(range, parts)| {
            (0..).zip(parts).filter(|(_, part)| **part == EMPTY).map(|(index, _)| range.child(index))
        })
    }

    pub(super) fn fetches_entries(&self) -> bool {
        self.ids().next().is_some() || self.fetched_ranges().next().is_some()
    }

    pub(super) fn send(&self, to: Peer, cx: &mut Ctx<'_>) {
        // The receiver handles a datagram in one step, so it lists exactly the versions that it sends.
        for ids in self.changing_keys.chunks(self.changing_keys_per_datagram()) {
            let leaf = |id: &NodeId| (KeyRange::leaf(position(*id)), [DESCRIBE; SUB_RANGES]);
            send_datagram(&ids.iter().map(leaf).collect::<Vec<_>>(), ids, SyncCredit::Describe, to, cx);
        }
        for ids in self.keys.chunks(self.room / ID_BYTES) {
            send_datagram(&[], ids, SyncCredit::Describe, to, cx);
        }

        // The root goes last, because it also requests the summary that ends the round.
        for ranges in self.ranges.chunks(self.room / COMPARE_RANGE_BYTES).rev() {
            send_datagram(ranges, &[], SyncCredit::Describe, to, cx);
        }
        if self.ranges.first().is_none_or(|(range, _)| *range != KeyRange::ROOT) {
            send_datagram(&[(KeyRange::ROOT, [DESCRIBE; SUB_RANGES])], &[], SyncCredit::Summary, to, cx);
        }
    }
}

fn send_datagram(
    ranges: &[(KeyRange, [u64; SUB_RANGES])],
    ids: &[NodeId],
    credit: SyncCredit,
    to: Peer,
    cx: &mut Ctx<'_>,
) {
    let mut datagram = cx.short_datagram(to.addr, to.id);
    if !ranges.is_empty() {
        let mut bytes = Vec::new();
        for (range, parts) in ranges {
            wire::put_compare_range(&mut bytes, *range, parts);
        }
        datagram.push(&Compare::of(KV_RECENT, credit as u32, &bytes).into());
    }

    if !ids.is_empty() {
        let bytes: Vec<u8> = ids.iter().flat_map(|id| id.0.to_le_bytes()).collect();
        datagram.push(&Want::of(KV_RECENT, credit as u32, &bytes).into());
    }
    datagram.send();
}
