//! The replica of one member's map, and its partly received updates.
//!
//! A segment encoded at version `until` omits the entries that were overwritten before that version. The
//! segments up to `until` are therefore staged, and become visible atomically (rules D1 and D4). A reader
//! never sees a partial write, and all replicas at one version are equal.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use super::buffer::Buffer;
use super::entries::{Entry, WITHHELD};
use super::map::Map;
use crate::base::key::Key;
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::wire::Segment;

/// The replica of one map.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Replica {
    /// The map that readers see.
    pub(super) map: Map,
    incoming: Option<StagedEntries>,
    pub(super) buffered: Buffer,
    /// When the last segment arrived that the owner had sent to all members.
    pub(super) pushed_at: Option<Time>,
    /// The time at which the map is dropped unless it is replaced. Set only if a previous process of the
    /// owner wrote the map.
    pub(super) stale_until: Option<Time>,
    /// When this member last confirmed the map to a member that may be leaving (rule D15).
    pub(super) confirmed_at: Option<Time>,
    /// An epoch of the map, and the boot number of the process that used that epoch.
    writer: Option<(u64, u64)>,
}

/// Entries that are not visible yet.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct StagedEntries {
    epoch: u64,
    floor: u64,
    /// The version received so far, and the version at which the entries become visible.
    to: u64,
    until: u64,
    entries: Update,
    bytes: usize,
}

/// What staged entries do to the visible map.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum Update {
    Extension(SortedMap<Key, Entry>),
    /// The entries are indexed as they arrive, so that no single event has to build a whole map.
    Replacement(Box<Map>),
}

impl Update {
    fn insert(&mut self, key: Key, entry: Entry) -> Option<Entry> {
        match self {
            Self::Extension(entries) => entries.insert(key, entry),
            Self::Replacement(map) => map.set(key, entry),
        }
    }
}

/// The result of applying a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ApplyResult {
    /// The replica already has the segment, or has a later epoch.
    Known,
    /// Versions before the segment are missing.
    Gap,
    /// The segment was staged, and becomes visible once later segments arrive.
    Part,
    /// The map has a new version, in which these keys have changed.
    Complete(Vec<Key>),
}

impl Replica {
    pub(super) fn new(map: Map) -> Self {
        Self {
            map,
            incoming: None,
            buffered: Buffer::default(),
            pushed_at: None,
            stale_until: None,
            confirmed_at: None,
            writer: None,
        }
    }

    /// Records the owner's latest process as the map's writer, if it has the map's epoch. `process` is its
    /// epoch and boot number.
    pub(super) fn record_writer(&mut self, process: Option<(u64, u64)>) {
        let has_map_epoch = |(epoch, _): (u64, u64)| epoch == self.map.epoch;
        if process.is_some_and(has_map_epoch) && !self.writer.is_some_and(has_map_epoch) {
            self.writer = process;
        }
    }

    /// Returns whether the given process wrote the map, even if it has changed its epoch since (rule D17).
    pub(super) fn is_written_by(&self, (epoch, boot): (u64, u64)) -> bool {
        let writer = self.writer.filter(|(epoch, _)| *epoch == self.map.epoch);
        writer.map_or(epoch == self.map.epoch, |(_, writer)| writer == boot)
    }

    /// Returns where replication continues in this epoch: the version up to which tombstones are purged, and
    /// the last version received.
    pub(super) fn position(&self, epoch: u64) -> (u64, u64) {
        match &self.incoming {
            Some(incoming) if incoming.epoch == epoch => (incoming.floor, incoming.to),
            _ if self.map.epoch == epoch => (self.map.floor, self.map.version),
            _ => (0, 0),
        }
    }

    /// Whether the owner's pushes have been arriving without a gap, the last one within `pause_max`.
    pub(super) fn follows_pushes(&self, pause_max: Duration, now: Time) -> bool {
        self.buffered.gap_found_at().is_none() && self.pushed_at.is_some_and(|at| now.since(at) < pause_max)
    }

    /// Returns the size in bytes, including staged entries.
    pub(super) fn bytes(&self) -> usize {
        self.map.bytes() + self.incoming.as_ref().map_or(0, |incoming| incoming.bytes)
    }

    /// Applies a segment of this epoch. Its TTLs count from `received_at`.
    pub(super) fn apply(
        &mut self,
        epoch: u64,
        segment: &Segment<'_>,
        received_at: Time,
        now: Time,
    ) -> ApplyResult {
        let is_behind =
            epoch < self.map.epoch || (epoch == self.map.epoch && segment.until <= self.map.version);
        if is_behind {
            return ApplyResult::Known;
        }

        let (floor, at) = self.position(epoch);
        let continues =
            segment.from <= at && (segment.floor == floor || at >= segment.floor) && has_epoch(self, epoch);
        if continues && segment.to <= at {
            return ApplyResult::Known;
        }
        if !continues && segment.from > 0 {
            return ApplyResult::Gap;
        }

        let starts_update =
            self.incoming.as_ref().is_none_or(|incoming| incoming.epoch != epoch) || !continues;
        if starts_update {
            // A segment that does not continue the visible map starts a replacement for it.
            let (to, entries) = if !continues || epoch != self.map.epoch {
                (0, Update::Replacement(Box::new(self.map.successor(epoch))))
            } else {
                (at, Update::Extension(SortedMap::new()))
            };
            self.incoming = Some(StagedEntries { epoch, floor, to, until: 0, entries, bytes: 0 });
        }

        let incoming = self.incoming.as_mut().expect("an update is in progress");
        for part in segment.parts().filter(|part| part.version > incoming.to) {
            let expires_at = part.life.map_or(Time::MAX, |ttl| received_at + Duration::from_millis(ttl));
            let entry = Entry {
                version: part.version,
                stamp: part.stamp,
                value: part.value.map(Into::into),
                expires_at,
            };
            incoming.bytes += part.key.len() + part.value.map_or(0, <[u8]>::len);
            if let Some(before) = incoming.entries.insert(part.key.into(), entry) {
                incoming.bytes -= part.key.len() + before.value.map_or(0, |value| value.len());
            }
        }

        incoming.floor = segment.floor;
        incoming.to = segment.to;
        incoming.until = incoming.until.max(segment.until);
        if incoming.to < incoming.until { ApplyResult::Part } else { ApplyResult::Complete(self.commit(now)) }
    }

    /// Makes the staged entries visible, and returns the changed keys in the order of their writes.
    fn commit(&mut self, now: Time) -> Vec<Key> {
        let Some(StagedEntries { floor, to, entries, .. }) = self.incoming.take() else { return Vec::new() };
        self.stale_until = None;

        let changed = match entries {
            Update::Extension(entries) => self.extend(entries),
            Update::Replacement(map) => self.replace(*map, now),
        };

        self.map.version = to;
        self.map.raise_floor(floor);
        changed
    }

    fn extend(&mut self, entries: SortedMap<Key, Entry>) -> Vec<Key> {
        let mut entries: Vec<(Key, Entry)> = entries.into_iter().collect();
        entries.sort_unstable_by(|one, other| (one.1.version, &one.0).cmp(&(other.1.version, &other.0)));

        let changed = entries.iter().map(|(key, _)| key.clone()).collect();
        for (key, entry) in entries {
            self.map.set(key, entry);
        }
        changed
    }

    fn replace(&mut self, next: Map, now: Time) -> Vec<Key> {
        let previous = core::mem::replace(&mut self.map, next);
        let is_same_epoch = previous.epoch == self.map.epoch;
        let mut changed = Vec::new();
        let mut shortened = Vec::new();

        for (key, entry) in self.map.by_version() {
            match previous.get(key.as_str()) {
                // Another copy of the same write may only shorten its TTL (rule D5).
                Some(before) if is_same_epoch && before.version == entry.version => {
                    if before.expires_at < entry.expires_at {
                        shortened
                            .push((key.clone(), Entry { expires_at: before.expires_at, ..entry.clone() }));
                    }
                }
                // For a restarted owner, report only what differs from its previous map (rule D4): values that
                // were rewritten, that have expired, or that replace a value whose expiry was not reported
                // yet. Values restored from disk keep their timestamps.
                Some(before)
                    if !is_same_epoch
                        && before.stamp == entry.stamp
                        && before.live(now) == entry.live(now) => {}
                Some(_) | None => changed.push(key.clone()),
            }
        }

        for (key, entry) in shortened {
            self.map.set(key, entry);
        }
        changed.extend(
            previous.range("").filter(|(key, _)| self.map.get(key).is_none()).map(|(key, _)| key.into()),
        );
        changed
    }

    /// Adds the entries that the owner withholds, except for keys that it has written since. Returns the
    /// changed keys.
    pub(super) fn add_withheld(&mut self, withheld: &Map) -> Vec<Key> {
        let mut changed = Vec::new();

        // Without entries, the map of a previous process stays for its usual time (rule D4).
        if self.map.epoch < withheld.epoch && withheld.len() > 0 {
            changed.extend(self.map.by_version().map(|(key, _)| key.clone()));
            self.map = self.map.successor(withheld.epoch);
            self.stale_until = None;
        }

        for (key, entry) in withheld.by_version().filter(|(_, entry)| entry.value.is_some()) {
            if self.map.get(key.as_str()).is_none() {
                self.map.set(key.clone(), Entry { version: WITHHELD, ..entry.clone() });
                changed.push(key.clone());
            }
        }
        self.map.withheld_epoch = Some(withheld.epoch);
        changed
    }

    /// Removes a buffered segment that now follows without a gap, and returns it with its arrival time.
    pub(super) fn pop_buffered(&mut self, epoch: u64) -> Option<(Box<[u8]>, Time)> {
        let (_, at) = self.position(epoch);
        self.buffered.pop(epoch, at)
    }

    /// Drops all staged entries and buffered segments.
    pub(super) fn abandon(&mut self) {
        self.incoming = None;
        self.buffered = Buffer::default();
    }

    /// Whether entries of this epoch are staged.
    pub(super) fn has_staged(&self, epoch: Option<u64>) -> bool {
        self.incoming.as_ref().is_some_and(|incoming| Some(incoming.epoch) == epoch)
    }
}

/// Whether the replica has visible or staged data of this epoch.
fn has_epoch(replica: &Replica, epoch: u64) -> bool {
    replica.map.epoch == epoch || replica.incoming.as_ref().is_some_and(|incoming| incoming.epoch == epoch)
}
