//! The ranges and keys that a pass has not verified yet (rule D18). Nothing returns to the list, so the work
//! is finite at any write rate.

use alloc::vec::Vec;

use serde::Serialize;

use super::StreamedKeys;
use super::request::{DESCRIBE, EMPTY, Request, Scope};
use crate::base::key::{ENTRY_BYTES, Key};
use crate::base::sorted::SortedMap;
use crate::data::kv::entry::{Entry, Rank};
use crate::data::kv::send::RESPONSE_BYTES_MAX;
use crate::data::kv::table::{Table, id_of};
use crate::transport::reconcile::{Fingerprints, id_at, position};
use crate::wire::{Compare, Items, KeyRange, RangeItems, SUB_RANGES};

/// At these sizes of the checklist, further descriptions are ignored, and requested again later.
const RANGES_MAX: usize = 4_096;
const KEYS_MAX: usize = 65_536;
/// The number of listed versions of one key that are remembered while their entries may be on their way.
const VERSIONS_MAX: usize = 16;

/// What a pass establishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::data::kv) enum Goal {
    /// This node has each version that the partner had at the start, or a later one.
    Receive,
    /// The partner has each version that this node had at the start, or a later one.
    Deliver,
}

/// The partner's fingerprints of the sub-ranges that are still open.
type OpenParts = [Option<u64>; SUB_RANGES];

/// A key of which this node may lack the partner's version.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Missing {
    /// The fingerprints that the partner has listed. Any other version could be a delayed, earlier one.
    listed: Vec<u64>,
    /// Whether another version has arrived, so that the partner probably no longer has a listed one.
    is_changing: bool,
}

/// A key of which the partner may lack this node's version.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Undelivered {
    rank: Rank,
    /// Whether the entry must be sent. Otherwise the partner is asked for its entry, as proof.
    is_unsent: bool,
}

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Checklist {
    pub(super) goal: Goal,
    /// The ranges with an open sub-range, in depth-first order.
    ranges: SortedMap<KeyRange, OpenParts>,
    /// For [`Goal::Receive`], by position.
    missing: SortedMap<u64, Missing>,
    /// For [`Goal::Deliver`].
    undelivered: SortedMap<Key, Undelivered>,
}

impl Goal {
    /// Closes the sub-ranges that are equal or have nothing to transfer. Returns the local fingerprints.
    fn close_parts(
        self,
        range: KeyRange,
        open: &mut OpenParts,
        tree: &impl Fingerprints,
    ) -> [u64; SUB_RANGES] {
        let local = tree.parts(range).map(|part| part.fingerprint);
        for (part, local) in open.iter_mut().zip(local) {
            part.take_if(|remote| {
                let source = if self == Self::Receive { *remote } else { local };
                *remote == local || source == EMPTY
            });
        }
        local
    }
}

fn is_closed(parts: &OpenParts) -> bool {
    parts.iter().all(Option::is_none)
}

impl Checklist {
    pub(super) fn new(goal: Goal, summary: [u64; SUB_RANGES]) -> Self {
        let mut ranges = SortedMap::new();
        ranges.insert(KeyRange::ROOT, summary.map(Some));
        Self { goal, ranges, missing: SortedMap::new(), undelivered: SortedMap::new() }
    }

    pub(super) fn is_done(&self) -> bool {
        self.ranges.is_empty() && self.key_count() == 0
    }

    fn key_count(&self) -> usize {
        self.missing.len() + self.undelivered.len()
    }

    /// Closes a range that the partner has described. Returns false if it was not open.
    fn close(&mut self, range: KeyRange) -> bool {
        let Some((parent, index)) = range.parent() else { return false };
        let Some(parts) = self.ranges.get_mut(&parent) else { return false };

        let was_open = parts[index].take().is_some();
        if is_closed(parts) {
            self.ranges.remove(&parent);
        }
        was_open
    }

    /// Replaces open ranges with their differing sub-ranges, except those that must stay whole. Returns whether any
    /// range was replaced.
    pub(super) fn on_fingerprints(
        &mut self,
        compare: Compare<'_>,
        tree: &impl Fingerprints,
        stays_whole: impl Fn(KeyRange) -> bool,
    ) -> bool {
        let mut has_progress = false;
        for (range, remote) in compare.ranges().filter(|(range, _)| !stays_whole(*range)) {
            if range.depth() == KeyRange::DEPTH_MAX || self.ranges.len() >= RANGES_MAX || !self.close(range) {
                continue;
            }

            has_progress = true;
            let mut parts = remote.map(Some);
            self.goal.close_parts(range, &mut parts, tree);
            if !is_closed(&parts) {
                self.ranges.insert(range, parts);
            }
        }
        has_progress
    }

    /// Replaces open ranges with their differing keys. Returns whether a range or a key was checked off.
    pub(super) fn on_lists(&mut self, items: Items<'_>, tree: &impl Fingerprints, table: &Table) -> bool {
        let mut has_progress = false;
        for list in items.ranges() {
            if self.key_count() < KEYS_MAX && self.close(list.range) {
                has_progress = true;
                match self.goal {
                    Goal::Receive => self.add_missing(list, tree),
                    Goal::Deliver => self.add_undelivered(list, tree, table),
                }
            } else if list.range.depth() == KeyRange::DEPTH_MAX {
                has_progress |= self.update_missing(list, tree);
            }
        }
        has_progress
    }

    fn add_missing(&mut self, list: RangeItems<'_>, tree: &impl Fingerprints) {
        for (id, listed) in list.iter().filter(|(id, listed)| tree.leaf(*id) != Some(*listed)) {
            self.missing.insert(position(id), Missing { listed: Vec::from([listed]), is_changing: false });
        }
    }

    fn add_undelivered(&mut self, list: RangeItems<'_>, tree: &impl Fingerprints, table: &Table) {
        for (id, local) in tree.items(list.range) {
            let remote = list.iter().find(|(listed, _)| *listed == id).map(|(_, remote)| remote);
            if remote == Some(local) {
                continue;
            }

            for (key, entry) in table.of_id(id) {
                let undelivered = Undelivered { rank: entry.rank(), is_unsent: remote.is_none() };
                self.undelivered.insert(key.clone(), undelivered);
            }
        }
    }

    /// Records the partner's current versions of missing keys. Returns whether any key is no longer missing,
    /// because this node has that version or the partner has dropped the tombstone.
    fn update_missing(&mut self, list: RangeItems<'_>, tree: &impl Fingerprints) -> bool {
        let mut done = Vec::new();
        for (at, missing) in self.missing.range_mut(list.range.first()..=list.range.last()) {
            match list.iter().find(|(id, _)| position(*id) == *at) {
                Some((id, listed)) if tree.leaf(id) != Some(listed) => {
                    missing.listed.insert(0, listed);
                    missing.listed.truncate(VERSIONS_MAX);
                }
                Some(_) | None => done.push(*at),
            }
        }

        for at in &done {
            self.missing.remove(at);
        }
        !done.is_empty()
    }

    /// Handles a received version of a key, and returns whether that checks the key off.
    pub(super) fn on_version(&mut self, key: &Key, entry: &Entry) -> bool {
        if let Some(undelivered) = self.undelivered.get_mut(key) {
            undelivered.is_unsent = entry.rank() < undelivered.rank;
            return !undelivered.is_unsent && self.undelivered.remove(key).is_some();
        }

        let at = position(id_of(key));
        let Some(missing) = self.missing.get_mut(&at) else { return false };
        missing.is_changing = !missing.listed.contains(&entry.fingerprint(key));
        !missing.is_changing && self.missing.remove(&at).is_some()
    }

    /// Returns the keys that the partner is missing, up to the size of one response, and counts them as sent.
    pub(super) fn take_unsent(&mut self, table: &Table) -> Vec<Key> {
        let mut keys = Vec::new();
        let mut bytes = 0;
        self.undelivered.retain(|key, undelivered| {
            if !undelivered.is_unsent || bytes >= RESPONSE_BYTES_MAX {
                return true;
            }

            // A tombstone that has been dropped here needs no handover.
            let Some(entry) = table.get(key.as_str()) else { return false };
            bytes += entry.bytes(key).max(ENTRY_BYTES + key.as_bytes().len());
            undelivered.is_unsent = false;
            keys.push(key.clone());
            true
        });
        keys
    }

    /// Adds the next ranges and keys to a request. Returns whether a range has become equal since the last one.
    ///
    /// Whole ranges go first, because under writes every round would have a few keys. A round has only one of
    /// the two, so that it causes one response.
    pub(super) fn fill(
        &mut self,
        request: &mut Request,
        tree: &impl Fingerprints,
        streamed: &StreamedKeys,
    ) -> bool {
        let mut has_progress = false;
        for is_fetching in [true, false] {
            self.ranges.retain(|range, open| {
                let has_room =
                    if is_fetching { request.may_fetch_range() } else { request.has_room_for_range() };
                if !has_room || request.has_range(*range) {
                    return true;
                }

                let before = *open;
                let local = self.goal.close_parts(*range, open, tree);
                has_progress |= *open != before;

                // The root must be the first range, because its response includes the summary.
                let unfetched = unfetched_parts(*range, open, tree, streamed);
                if !is_fetching || *range == KeyRange::ROOT || unfetched.contains(&true) {
                    request_parts(*range, open, local, unfetched, request);
                }
                !is_closed(open)
            });
        }

        if !request.fetches_entries() {
            self.fill_keys(request);
        }
        has_progress
    }

    fn fill_keys(&mut self, request: &mut Request) {
        let is_recheck = request.scope == Scope::Recheck;
        for (at, missing) in &self.missing {
            if !request.has_room_for_key() {
                return;
            }
            if missing.is_changing || is_recheck {
                request.add_changing_key(id_at(*at));
            } else {
                request.add_key(id_at(*at));
            }
        }

        for (key, undelivered) in self.undelivered.iter_mut().filter(|(_, key)| !key.is_unsent) {
            if !request.has_room_for_key() {
                return;
            }
            request.add_key(id_of(key));
            // A partner without the key does not respond, so the entry may have been lost.
            undelivered.is_unsent = is_recheck;
        }
    }
}

/// Returns which open sub-ranges have no local keys, except those that were written during the sync.
fn unfetched_parts(
    range: KeyRange,
    open: &OpenParts,
    tree: &impl Fingerprints,
    streamed: &StreamedKeys,
) -> [bool; SUB_RANGES] {
    let mut unfetched = [false; SUB_RANGES];
    for ((index, is_unfetched), remote) in (0..).zip(&mut unfetched).zip(open) {
        *is_unfetched = remote.is_some() && streamed.covers(range.child(index), tree);
    }
    unfetched
}

/// Asks for the entries of the unfetched sub-ranges, and for descriptions of the other open ones. The rest get
/// the fingerprint that the partner most probably has, so that they cause no response.
fn request_parts(
    range: KeyRange,
    open: &OpenParts,
    local: [u64; SUB_RANGES],
    unfetched: [bool; SUB_RANGES],
    request: &mut Request,
) {
    let mut parts = local;
    let mut is_needed = false;
    for ((part, remote), is_unfetched) in parts.iter_mut().zip(open).zip(unfetched) {
        match remote {
            None if *part == EMPTY => *part = DESCRIBE,
            None => {}
            Some(_) if !is_unfetched || request.scope == Scope::Recheck => {
                *part = DESCRIBE;
                is_needed = true;
            }
            Some(_) if request.may_fetch_range() => {
                *part = EMPTY;
                is_needed = true;
            }
            Some(remote) => *part = *remote,
        }
    }

    if is_needed {
        request.add_range(range, parts);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Time;
    use crate::wire::put_items_range;

    fn key() -> Key {
        "k".into()
    }

    fn version(stamp: u64) -> Entry {
        Entry::put(stamp, b"value", Time::MAX)
    }

    /// Passes on a list that has this version of the key, or omits the key.
    fn list(checklist: &mut Checklist, range: KeyRange, stamp: Option<u64>) {
        let item = stamp.map(|stamp| (id_of(&key()), version(stamp).fingerprint(&key())));
        let mut bytes = Vec::new();
        put_items_range(&mut bytes, range, item.as_slice());
        checklist.on_lists(
            Items::of(0, 0, &bytes),
            &crate::transport::reconcile::Tree::new(),
            &Table::default(),
        );
    }

    fn missing_version(stamp: u64) -> Checklist {
        let mut checklist = Checklist::new(Goal::Receive, [2; SUB_RANGES]);
        for index in 0..16 {
            let has_key = u64::from(index) == position(id_of(&key())) >> 60;
            list(&mut checklist, KeyRange::ROOT.child(index), has_key.then_some(stamp));
        }
        assert!(!checklist.is_done());
        checklist
    }

    // Rule D18.
    #[test]
    fn only_a_listed_version_checks_a_key_off() {
        let mut checklist = missing_version(5);
        assert!(!checklist.on_version(&key(), &version(4)));

        list(&mut checklist, KeyRange::leaf(position(id_of(&key()))), Some(9));
        assert!(checklist.on_version(&key(), &version(9)) && checklist.is_done());
    }

    #[test]
    fn key_that_the_partner_has_dropped_is_not_awaited() {
        let mut checklist = missing_version(5);
        list(&mut checklist, KeyRange::leaf(position(id_of(&key()))), None);
        assert!(checklist.is_done());
    }
}
