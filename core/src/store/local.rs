//! The local member map: applying, sending and persisting the application's writes.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::entries::Entry;
use super::map::Map;
use super::replica::Replica;
use super::{STAMP_END, Store, Timer};
use crate::api::command::{Answer, Unchanged, Write};
use crate::base::id::{Slot, Version};
use crate::base::key::{ENTRY_BYTES, Key};
use crate::base::limits::{KEY_BYTES_MAX, WRITE_BYTES_MAX};
use crate::base::time::Time;
use crate::broadcast::{Flow, Pace, StorePayload};
use crate::context::Ctx;
use crate::error::Rejected;
use crate::membership::Peers;
use crate::wire::{Segment, StoreWrite};

/// The bytes of one segment that is sent to all members.
const SEGMENT_BYTES: usize = 16 * 1_024;
/// So many keys are deleted in one version: a version travels in one piece, and that must not be too long.
const DELETED_MAX: usize = WRITE_BYTES_MAX / (KEY_BYTES_MAX + ENTRY_BYTES);

/// The state of the local map, apart from its contents.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LocalMap {
    /// The epoch in which this process writes.
    pub(super) epoch: u64,
    /// The version up to which the map was sent to all members, and whether there is more.
    sent: u64,
    unsent: bool,
    pace: Pace,
    /// The versions that the map had at some times, the first one first: deleted keys are forgotten after the grace.
    past: VecDeque<(Time, u64)>,
    /// The number of the latest write to disk.
    serial: u64,
    /// The version that was written.
    written: u64,
    /// The version up to which the entries come from the disk.
    restored: u64,
    /// Whether the map waits until it is known to which life this member belongs: its disk may be that of another cluster (rule E17).
    pub(super) waits: bool,
}

impl LocalMap {
    pub(super) fn new(epoch: u64) -> Self {
        Self {
            epoch,
            sent: 0,
            unsent: false,
            pace: Pace::default(),
            past: VecDeque::new(),
            serial: 0,
            written: 0,
            restored: 0,
            waits: false,
        }
    }
}

impl Store {
    /// Writes atomically to the local map (rule D8).
    pub(crate) fn write(
        &mut self,
        writes: &[Write],
        unchanged: Unchanged,
        peers: Peers<'_>,
        cx: &Ctx<'_>,
    ) -> Result<Answer, Rejected> {
        peers.may_write()?;
        let Self { me, maps, own, secret, stamp, .. } = self;
        let map = &mut maps.entry(*me).or_insert_with(|| Replica::new(Map::new(own.epoch, *secret))).map;
        let live = |key: &str| map.get(key).filter(|entry| entry.live(cx.now).is_some());
        let version = |key: &str| Some(Version { epoch: map.epoch, number: live(key)?.version });
        let mut last = Write::last_of_each(writes, version)?;
        // Nothing changes if there is nothing to delete.
        last.retain(|key, write| write.value.is_some() || live(key).is_some());
        if unchanged == Unchanged::Skip {
            // A restored value is rewritten, or it would be deleted with a disk of another cluster (rule E17).
            let written = |key: &str| live(key).filter(|entry| entry.version > own.restored);
            let current = |key: &str| written(key).and_then(|entry| Some((entry.live(cx.now)?, entry.ends)));
            last.retain(|key, write| write.value.is_none() || !write.repeats(current(key)));
        }
        let replaced = last.keys().filter_map(|key| Some(map.get(key)?.bytes(key.as_bytes())));
        let after = map.bytes() + Write::must_fit(last.values().copied())? - replaced.sum::<usize>();
        Write::must_have_room(map.bytes(), after, cx.config.store.quota_bytes as usize)?;
        if !last.is_empty() {
            (*stamp, map.version) = (*stamp + 1, map.version + 1);
        }
        let number = map.version;
        let mut changed = Vec::new();
        for (key, write) in last {
            let ends = write.ttl.map_or(Time::MAX, |ttl| cx.now + ttl);
            let value = write.value.as_deref().map(Into::into);
            let key = Key::from(key);
            changed.push(key.clone());
            map.set(key, Entry { version: number, stamp: *stamp, value, ends });
        }
        if !changed.is_empty() {
            self.on_own_changed(&changed, cx);
        }
        Ok(Answer::Written(Version { epoch: self.own.epoch, number }))
    }

    fn on_own_changed(&mut self, keys: &[Key], cx: &Ctx<'_>) {
        self.own.unsent = true;
        self.on_changed(self.me, keys, cx);
        self.arm_own(cx);
    }

    /// Deletes own keys, such as those whose values have ended (rule D5).
    pub(super) fn delete(&mut self, keys: &[Key], cx: &Ctx<'_>) {
        let Some(replica) = self.maps.get_mut(&self.me).filter(|_| !keys.is_empty()) else { return };
        let map = &mut replica.map;
        for some in keys.chunks(DELETED_MAX) {
            (self.stamp, map.version) = (self.stamp + 1, map.version + 1);
            for key in some {
                let entry = Entry { version: map.version, stamp: self.stamp, value: None, ends: Time::MAX };
                map.set(key.clone(), entry);
            }
        }
        self.on_own_changed(keys, cx);
    }

    /// Sets the timers that a change to the local map requires.
    pub(super) fn arm_own(&mut self, cx: &Ctx<'_>) {
        let Some(replica) = self.maps.get(&self.me) else { return };
        let settings = &cx.config.store;
        if settings.persist_after > Duration::ZERO && self.own.written != replica.map.version {
            self.deadlines.arm_by(Timer::Persist, cx.now + settings.persist_after, cx.now);
        }
        if replica.map.has_deleted() {
            self.deadlines.arm_by(Timer::Purge, cx.now + settings.grace / 2, cx.now);
        }
        if let Some(at) = replica.map.next_end() {
            self.deadlines.arm_by(Timer::End(self.me), at, cx.now);
        }
    }

    /// Sends what was written to all members, at the [pace](Pace::allows) that they can follow; called at the end of
    /// each event (rule D3).
    pub(crate) fn flush(&mut self, flow: Flow, peers: Peers<'_>, cx: &Ctx<'_>) {
        let Some(replica) = self.maps.get(&self.me).filter(|_| self.has_unsent()) else { return };
        if peers.may_publish().is_err() {
            return;
        }
        if peers.receivers().next().is_none() {
            // A member that joins later gets the changes through anti-entropy.
            (self.own.sent, self.own.unsent) = (replica.map.version, false);
            return;
        }
        if self.own.pace.allows(flow, cx.now) {
            let bytes = replica.map.cut(self.own.sent, SEGMENT_BYTES, cx.now);
            self.own.sent = Segment::read(&bytes).expect("it was just written").to;
            self.own.unsent = self.own.sent < replica.map.version;
            let id = StoreWrite::new(self.me, self.own.epoch, self.rng.next_u64());
            self.parcels.push_back(StorePayload { id, to: None, bytes });
        }
        if self.own.unsent {
            self.deadlines.arm_by(Timer::Spread, self.own.pace.next(flow, cx.now), cx.now);
        }
    }

    /// Whether something was written that was not sent yet.
    pub(super) const fn has_unsent(&self) -> bool {
        self.own.unsent && !self.own.waits
    }

    /// Writes in another epoch from here on: the whole map is issued again.
    pub(crate) fn on_new_epoch(&mut self, epoch: u64, peers: Peers<'_>, cx: &Ctx<'_>) {
        (self.own.epoch, self.own.sent) = (epoch, 0);
        if let Some(replica) = self.maps.get_mut(&self.me) {
            replica.map.use_epoch(epoch);
            self.own.unsent = replica.map.version > 0;
            self.compare(self.me, peers);
            self.arm_own(cx);
        }
    }

    /// Forgets the deleted keys that are older than the grace. The new floor is a write of its own, so that all copies at one version
    /// have forgotten the same (rule D1).
    pub(super) fn purge(&mut self, cx: &Ctx<'_>) {
        let Some(replica) = self.maps.get_mut(&self.me) else { return };
        let (map, past) = (&mut replica.map, &mut self.own.past);
        past.push_back((cx.now, map.version));
        let mut floor = 0;
        while let Some((_, version)) =
            past.front().filter(|(at, _)| cx.now.since(*at) >= cx.config.store.grace)
        {
            floor = *version;
            past.pop_front();
        }
        if map.has_deleted_up_to(floor) {
            map.version += 1;
            map.raise_floor(floor);
            self.on_own_changed(&[], cx);
        }
        self.arm_own(cx);
    }

    /// Writes the local map to disk, if it has changed.
    pub(super) fn persist(&mut self, cx: &mut Ctx<'_>) {
        let Some(replica) = self.maps.get(&self.me) else { return };
        let map = &replica.map;
        if cx.config.store.persist_after == Duration::ZERO || self.own.written == map.version {
            return;
        }
        self.write_map(cx);
    }

    /// Writes the local map to disk, and returns the serial number of the write.
    fn write_map(&mut self, cx: &mut Ctx<'_>) -> Option<u64> {
        let map = &self.maps.get(&self.me)?.map;
        (self.own.written, self.own.serial) = (map.version, self.own.serial + 1);
        cx.out.store(Slot::Map, self.own.serial, &map.cut(0, usize::MAX, cx.now));
        Some(self.own.serial)
    }

    /// Shows the others the map of the disk from now on, if it has waited.
    pub(crate) fn show_restored(&mut self, peers: Peers<'_>) {
        if core::mem::take(&mut self.own.waits) {
            self.compare(self.me, peers);
        }
    }

    /// The keys whose values come from the disk, and were not written since.
    pub(crate) fn restored(&self) -> Vec<Key> {
        let map = self.maps.get(&self.me).map(|replica| &replica.map);
        let entries = map.into_iter().flat_map(|map| map.range(""));
        let is_restored = |entry: &Entry| entry.version <= self.own.restored && entry.value.is_some();
        entries.filter(|(_, entry)| is_restored(entry)).map(|(key, _)| key.into()).collect()
    }

    /// Deletes what comes from the disk, because that belongs to another life, and writes the rest at once. Returns the number of that write;
    /// `None` if nothing came from the disk.
    pub(crate) fn leave_aside(&mut self, cx: &mut Ctx<'_>) -> Option<u64> {
        let keys = self.restored();
        if keys.is_empty() {
            return None;
        }
        self.delete(&keys, cx);
        if let Some(Replica { map, .. }) = self.maps.get_mut(&self.me).filter(|_| self.own.waits) {
            // Nobody has seen them, so nobody must hear that they are deleted.
            let floor = map.version;
            map.version += 1;
            map.raise_floor(floor);
        }
        self.write_map(cx)
    }

    /// Issues the entries of an earlier process again, as the first ones of this process (rule D7). `None` if they are not valid.
    pub(super) fn restore(&mut self, bytes: &[u8]) -> Option<()> {
        let segment = Segment::read(bytes).ok()?;
        let mut map = Map::new(self.own.epoch, self.secret);
        for part in segment.parts() {
            if part.stamp >= STAMP_END {
                return None;
            }
            self.stamp = self.stamp.max(part.stamp);
            // Nobody knows how long the process was away, so that a value with a time to live ends with it (rule D5).
            let Some(value) = part.value.filter(|_| part.life.is_none()) else { continue };
            map.version += 1;
            let entry =
                Entry { version: map.version, stamp: part.stamp, value: Some(value.into()), ends: Time::MAX };
            map.set(part.key.into(), entry);
        }
        (self.own.written, self.own.unsent) = (map.version, map.version > 0);
        self.own.restored = map.version;
        self.maps.insert(self.me, Replica::new(map));
        Some(())
    }
}
