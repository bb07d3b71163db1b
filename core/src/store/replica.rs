//! The copy of one owner's map, and the segments that are to become part of it.
//!
//! A segment that is cut from a map at version `until` shows the map as it is *then*: what was overwritten since an earlier
//! version is not in it. So the segments up to `until` are collected, and become visible together (rules D1 and D4). A reader
//! never sees half of a write, and all copies at one version are equal.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::entries::Entry;
use super::map::Map;
use crate::base::key::Key;
use crate::base::time::Time;
use crate::wire::Segment;

/// The segments that wait for earlier ones: fresh writes overtake each other on the way.
const EARLY_MAX: usize = 16;
/// The most bytes of them.
const EARLY_BYTES_MAX: usize = 64 * 1_024;

/// The copy of one map.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Replica {
    /// The map that readers see.
    pub(super) map: Map,
    incoming: Option<Incoming>,
    early: VecDeque<Early>,
    /// The map is of a former process of its owner, and is dropped at this time unless a new one has come.
    pub(super) former_until: Option<Time>,
    /// An epoch of the map, and the boot number of the process that used that epoch.
    writer: Option<(u64, u64)>,
}

/// Entries that are not visible yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Incoming {
    epoch: u64,
    floor: u64,
    /// Whether they are the whole map, and not what follows the visible version.
    whole: bool,
    /// The version up to which they are complete, and the one at which they become visible.
    to: u64,
    until: u64,
    entries: BTreeMap<Key, Entry>,
    bytes: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Early {
    epoch: u64,
    from: u64,
    bytes: Box<[u8]>,
    /// The time at which it came: the lives in it count from then on.
    came: Time,
}

/// The result of applying a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ApplyResult {
    /// The copy has it already, or it is of an earlier epoch.
    Known,
    /// Versions before it are missing.
    Gap,
    /// Versions behind it are missing before anything becomes visible.
    Part,
    /// The map is at a new version. These keys have other entries than before.
    Complete(Vec<Key>),
}

impl Replica {
    pub(super) const fn new(map: Map) -> Self {
        Self { map, incoming: None, early: VecDeque::new(), former_until: None, writer: None }
    }

    /// Remembers which process wrote the map, if that is the owner's latest `process`: its epoch and boot number.
    pub(super) fn note_writer(&mut self, process: Option<(u64, u64)>) {
        let is_of_map = |(epoch, _): (u64, u64)| epoch == self.map.epoch;
        if process.is_some_and(is_of_map) && !self.writer.is_some_and(is_of_map) {
            self.writer = process;
        }
    }

    /// Returns whether this process published the map, in this epoch or in an earlier one (rule D17).
    pub(super) fn is_written_by(&self, (epoch, boot): (u64, u64)) -> bool {
        let writer = self.writer.filter(|(epoch, _)| *epoch == self.map.epoch);
        writer.map_or(epoch == self.map.epoch, |(_, writer)| writer == boot)
    }

    /// The epoch, the floor and the version from which the copy goes on.
    pub(super) fn position(&self, epoch: u64) -> (u64, u64) {
        match &self.incoming {
            Some(incoming) if incoming.epoch == epoch => (incoming.floor, incoming.to),
            _ if self.map.epoch == epoch => (self.map.floor, self.map.version),
            _ => (0, 0),
        }
    }

    /// The number of bytes, those that are not visible yet included.
    pub(super) fn bytes(&self) -> usize {
        self.map.bytes() + self.incoming.as_ref().map_or(0, |incoming| incoming.bytes)
    }

    /// Takes a segment of the map in this epoch, which `came` now or earlier.
    pub(super) fn take(&mut self, epoch: u64, segment: &Segment<'_>, came: Time, now: Time) -> ApplyResult {
        let is_behind =
            epoch < self.map.epoch || (epoch == self.map.epoch && segment.until <= self.map.version);
        if is_behind {
            return ApplyResult::Known;
        }
        let (floor, at) = self.position(epoch);
        let goes_on = segment.from <= at
            && (segment.floor == floor || at >= segment.floor)
            && epoch_is_held(self, epoch);
        if goes_on && segment.to <= at {
            return ApplyResult::Known;
        }
        if !goes_on && segment.from > 0 {
            return ApplyResult::Gap;
        }
        let begins = self.incoming.as_ref().is_none_or(|incoming| incoming.epoch != epoch) || !goes_on;
        if begins {
            // A whole map replaces the visible one; anything else follows it.
            let whole = !goes_on || epoch != self.map.epoch;
            let to = if whole { 0 } else { at };
            let (entries, bytes) = (BTreeMap::new(), 0);
            self.incoming = Some(Incoming { epoch, floor, whole, to, until: 0, entries, bytes });
        }
        let incoming = self.incoming.as_mut().expect("it has just begun, or goes on");
        for part in segment.parts().filter(|part| part.version > incoming.to) {
            let ends = part.life.map_or(Time::MAX, |life| came + Duration::from_millis(life));
            let entry =
                Entry { version: part.version, stamp: part.stamp, value: part.value.map(Into::into), ends };
            incoming.bytes += part.key.len() + part.value.map_or(0, <[u8]>::len);
            if let Some(before) = incoming.entries.insert(part.key.into(), entry) {
                incoming.bytes -= part.key.len() + before.value.map_or(0, |value| value.len());
            }
        }
        (incoming.floor, incoming.to) = (segment.floor, segment.to);
        incoming.until = incoming.until.max(segment.until);
        if incoming.to < incoming.until {
            ApplyResult::Part
        } else {
            ApplyResult::Complete(self.complete(now))
        }
    }

    /// Makes what has come visible.
    fn complete(&mut self, now: Time) -> Vec<Key> {
        let Some(Incoming { epoch, floor, whole, to, entries, .. }) = self.incoming.take() else {
            return Vec::new();
        };
        self.former_until = None;
        // Changes are told in the order in which they were written.
        let mut entries: Vec<(Key, Entry)> = entries.into_iter().collect();
        entries.sort_unstable_by(|one, other| (one.1.version, &one.0).cmp(&(other.1.version, &other.0)));
        let mut changed = Vec::new();
        if whole {
            let next = self.map.successor(epoch);
            let former = core::mem::replace(&mut self.map, next);
            for (key, mut entry) in entries {
                let before = former.get(key.as_str());
                if let Some(before) =
                    before.filter(|before| former.epoch == epoch && before.version == entry.version)
                {
                    // The same write: its end only ever moves forward in time (rule D5).
                    entry.ends = entry.ends.min(before.ends);
                }
                // For a restarted owner, report only what differs from its previous map (rule D4): values
                // that were rewritten, that have expired, or that replace a value whose expiry was not
                // reported yet. Values restored from disk keep their timestamps.
                let is_same = |before: &Entry| match former.epoch == epoch {
                    true => before.version == entry.version,
                    false => before.stamp == entry.stamp && before.live(now) == entry.live(now),
                };
                if !before.is_some_and(is_same) {
                    changed.push(key.clone());
                }
                self.map.set(key, entry);
            }
            changed.extend(
                former.range("").filter(|(key, _)| self.map.get(key).is_none()).map(|(key, _)| key.into()),
            );
        } else {
            for (key, entry) in entries {
                changed.push(key.clone());
                self.map.set(key, entry);
            }
        }
        self.map.version = to;
        self.map.raise_floor(floor);
        changed
    }

    /// Keeps a segment that has overtaken earlier ones (rule D3).
    pub(super) fn keep_early(&mut self, epoch: u64, from: u64, bytes: &[u8], came: Time) {
        self.early.push_back(Early { epoch, from, bytes: bytes.into(), came });
        let held = |early: &VecDeque<Early>| early.iter().map(|early| early.bytes.len()).sum::<usize>();
        while self.early.len() > EARLY_MAX || held(&self.early) > EARLY_BYTES_MAX {
            self.early.pop_front();
        }
    }

    /// Removes and returns a segment that was kept, and follows what the copy has now, with the time at which it came.
    pub(super) fn pop_early(&mut self, epoch: u64) -> Option<(Box<[u8]>, Time)> {
        let (_, at) = self.position(epoch);
        self.early.retain(|early| early.epoch >= epoch);
        let place = self.early.iter().position(|early| early.epoch == epoch && early.from <= at)?;
        self.early.remove(place).map(|early| (early.bytes, early.came))
    }

    /// Drops what is not visible yet.
    pub(super) fn abandon(&mut self) {
        self.incoming = None;
        self.early.clear();
    }

    /// Whether a part of the map in this epoch has come, and is not visible yet.
    pub(super) fn is_coming_in(&self, epoch: Option<u64>) -> bool {
        self.incoming.as_ref().is_some_and(|incoming| Some(incoming.epoch) == epoch)
    }
}

/// Whether the copy has anything of this epoch.
fn epoch_is_held(replica: &Replica, epoch: u64) -> bool {
    replica.map.epoch == epoch || replica.incoming.as_ref().is_some_and(|incoming| incoming.epoch == epoch)
}
