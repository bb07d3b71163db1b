//! The command: writes of several keys, all of them or none (rule D12).

use alloc::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Kv;
use super::entry::{Entry, LAST_END, STAMP_END};
use crate::api::boot::EPOCH_CREDIBLE;
use crate::api::command::{Answer, Expect, Unchanged, Write};
use crate::base::collections::one_by_one;
use crate::base::id::Version;
use crate::base::key::Key;
use crate::base::time::{Time, WallClock};
use crate::context::Ctx;
use crate::error::Rejected;
use crate::membership::Peers;
use crate::wire::KvPurpose;

/// Generates write timestamps from the clock, always above every timestamp seen so far (rule D9).
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct TimestampSource {
    wall_clock: WallClock,
    /// The greatest stamp that was seen or given.
    last: u64,
}

impl TimestampSource {
    pub(super) fn new(epoch: u64, since: Time) -> Self {
        Self { wall_clock: WallClock::new(epoch.min(EPOCH_CREDIBLE), since), last: 0 }
    }

    /// The time of day in nanoseconds since 1970, as far as this process knows.
    pub(super) const fn clock(&self, now: Time) -> u64 {
        self.wall_clock.at(now)
    }

    /// Notes the stamp of another write.
    pub(super) fn see(&mut self, stamp: u64) {
        self.last = self.last.max(stamp.min(STAMP_END - 2));
    }

    /// The stamp of the next write. Its lowest bit says whether that [lasts](Entry::lasts).
    pub(super) fn next(&mut self, lasts: bool, now: Time) -> u64 {
        let next = self.clock(now).max(self.last + 1);
        let odd = u64::from(next & 1 == 1);
        self.last = (next + (odd ^ u64::from(lasts))).min(STAMP_END - 1);
        self.last
    }
}

impl Kv {
    /// Corrects the clock for later writes. Their timestamps keep increasing (rule D9).
    pub(crate) fn set_wall_clock(&mut self, nanos: u64, now: Time) -> Answer {
        self.stamps = TimestampSource { last: self.stamps.last, ..TimestampSource::new(nanos, now) };
        Answer::Done
    }

    /// Writes several keys: all of them, or none.
    pub(crate) fn write(
        &mut self,
        writes: &[Write],
        unchanged: Unchanged,
        peers: Peers<'_>,
        cx: &Ctx<'_>,
    ) -> Result<Answer, Rejected> {
        peers.may_write()?;
        if self.hands_over() {
            return Err(Rejected::Leaving);
        }
        let has_condition = writes.iter().any(|write| write.expect != Expect::Anything);
        if has_condition && !self.completeness.is_complete() {
            return Err(Rejected::Incomplete);
        }
        let value_of = |key: &str| self.table.get(key).filter(|entry| entry.value(cx.now).is_some());
        let mut last = Write::last_of_each(writes, |key| value_of(key).map(Entry::version))?;
        if unchanged == Unchanged::Skip {
            last.retain(|_, write| !self.is_repeated(write, cx.now));
            if last.is_empty() {
                return Ok(Answer::Kv { version: self.first_version(writes), replaced: 0 });
            }
        }
        Write::must_fit(last.values().copied())?;
        let replaced = last.keys().filter(|key| value_of(key).is_some()).count();
        // Who may lack keys does not know what it replaces.
        let lasts = !self.completeness.is_complete()
            || last.keys().any(|key| self.table.get(key).is_some_and(Entry::lasts));
        let stamp = self.stamps.next(lasts, cx.now);
        let entry_of = |write: &Write| match &write.value {
            Some(value) => {
                let ends = write.ttl.map_or(Time::MAX, |ttl| LAST_END.min(cx.now + ttl));
                Entry::put(stamp, value, ends)
            }
            None => Entry::deleted(stamp, cx.now + cx.config.store.kv_grace),
        };
        let entries: BTreeMap<Key, Entry> =
            one_by_one(last.into_iter().map(|(key, write)| (key.into(), entry_of(write))));
        self.must_have_room(&entries, cx.config.store.quota_bytes as usize)?;
        for (key, entry) in entries {
            // A delete is an entry also where the key has no value: one may be on its way (rule D10).
            self.table.set(&key, entry);
            self.changes.push(key.clone());
            self.on_changed(&key, KvPurpose::Fresh, cx);
            self.fresh.push(key);
        }
        self.has_written = true;
        self.arm_entries(cx);
        Ok(Answer::Kv { version: self.first_version(writes), replaced })
    }

    fn first_version(&self, writes: &[Write]) -> Version {
        let first = writes.first().and_then(|write| self.table.get(&write.key));
        first.map_or(Version { epoch: 0, number: 0 }, Entry::version)
    }

    /// Returns whether a write would change nothing. During the initial sync, and for an entry that only the
    /// disk has confirmed, the local replica may be stale, so the write counts as a change.
    fn is_repeated(&self, write: &Write, now: Time) -> bool {
        let entry = self.table.get(&write.key);
        let current = entry.and_then(|entry| Some((entry.value(now)?, entry.until)));
        self.completeness.is_complete()
            && !entry.is_some_and(|entry| entry.is_restored)
            && write.repeats(current)
    }

    fn must_have_room(&self, entries: &BTreeMap<Key, Entry>, max: usize) -> Result<(), Rejected> {
        let replaced = entries.keys().filter_map(|key| Some(self.table.get(key.as_str())?.bytes(key)));
        let new: usize = entries.iter().map(|(key, entry)| entry.bytes(key)).sum();
        let before = self.table.bytes();
        Write::must_have_room(before, before + new - replaced.sum::<usize>(), max)
    }
}
