//! The replicated table: registers, fences and replica sets (rules I9 and I10).

use alloc::string::String;
use alloc::vec::Vec;

use serde::Serialize;

use super::codec::{Codec, codec};
use super::env::Env;
use super::list::{FrozenList, ListReader};
use super::message::{Change, Entry, Outcome, ReplicaSet, Stamp, are_valid_sets};
use crate::api::expect::Expect;
use crate::api::register::{Fence, Register, RegisterOp, RegisterRequest};
use crate::api::rows::{Rows, Size};
use crate::api::write::WriteKind;
use crate::base::id::Version;
use crate::base::limits::{FENCES_MAX, LOCK_TOKENS, REGISTERS_QUOTA_MAX, REGISTERS_RESERVE_BYTES};
use crate::base::sorted::SortedMap;
use crate::wire::Reader;

/// No correct leader makes a table larger (rule I19).
pub(super) const TABLE_BYTES_MAX: usize = (REGISTERS_QUOTA_MAX + REGISTERS_RESERVE_BYTES) as usize;

/// The overhead in bytes that each register counts towards the quota.
pub const ROW_BYTES: usize = 24;

/// The deletion of a prefix remembers at most this many of its keys, so that its cost stays small.
const DELETED_KEYS_MAX: usize = 8_192;
/// A reader copies what it decodes, and this much stays in the cache.
const DECODED_PIECE_BYTES: usize = 256 << 10;

/// The highest fencing token of one lock.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct StoredFence {
    token: u64,
    /// The index of the last log entry that used this fence. The least recently used fence is evicted first.
    used_at: u64,
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Table {
    /// The origin of the generation that this table belongs to.
    pub(super) origin: u64,
    pub(super) stamp: Stamp,
    pub(super) sets: Vec<ReplicaSet>,
    /// The highest token of any evicted fence. A lock without a fence needs at least this token.
    evicted_token: u64,
    fences: SortedMap<u64, StoredFence>,
    rows: Rows,
}

codec!(struct StoredFence { token, used_at });

/// An encoded table up to its rows.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct TableHead {
    /// The table without its rows.
    table: Table,
    bytes: usize,
    keys: usize,
}

impl TableHead {
    pub(super) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let table = Table {
            origin: Codec::read(reader)?,
            stamp: Codec::read(reader)?,
            sets: Codec::read(reader)?,
            evicted_token: Codec::read(reader)?,
            fences: Codec::read(reader)?,
            rows: Rows::default(),
        };
        Some(Self { table, bytes: Codec::read(reader)?, keys: Codec::read(reader)? })
    }

    pub(super) const fn stamp(&self) -> Stamp {
        self.table.stamp
    }

    /// Returns the table, if it is consistent.
    pub(super) fn with_rows(self, rows: Rows) -> Option<Table> {
        let table = Table { rows, ..self.table };
        (table.is_valid() && (table.bytes(), table.keys()) == (self.bytes, self.keys)).then_some(table)
    }
}

/// Returns what rows of this size count against the quota and the reserve.
pub(super) const fn rows_bytes(size: Size) -> usize {
    size.rows * ROW_BYTES + size.payload
}

pub(super) fn row_bytes(key: &str, value: Option<&[u8]>) -> usize {
    value.map_or(0, |value| ROW_BYTES + key.len() + value.len())
}

/// The latest entries of a table, which this process has proposed and not committed. No client has an
/// acknowledgement of them.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Proposals {
    after: Stamp,
    /// The versions that the entries have replaced or deleted, each with the index of its entry.
    overwritten: Vec<(String, Version, u64)>,
}

impl Proposals {
    /// Forgets the entries up to a committed stamp.
    pub(super) fn on_committed(&mut self, stamp: Stamp) {
        self.after = self.after.max(stamp);
        self.overwritten.retain(|(.., index)| *index > stamp.index);
    }
}

impl Table {
    pub(super) const fn exists(&self) -> bool {
        self.stamp.exists()
    }

    /// Returns whether this table is past its creation. An interrupted creation has acknowledged nothing, and
    /// can simply be repeated (rule I7).
    ///
    /// A set admits processes only after all voters have stored the first one. That usually precedes the first
    /// write.
    pub(super) fn is_established(&self) -> bool {
        let has_admission = self.sets.iter().flat_map(ReplicaSet::values).any(|process| process.boot != 0);
        has_admission || self.stamp.era > 0 || self.keys() > 0 || self.highest_token() > 0
    }

    pub(super) fn keys(&self) -> usize {
        self.rows.size().rows
    }

    pub(super) const fn rows(&self) -> &Rows {
        &self.rows
    }

    pub(super) fn bytes(&self) -> usize {
        rows_bytes(self.rows.size())
    }

    /// Returns an upper bound for the size of the encoded table.
    pub(super) fn snapshot_bytes(&self) -> usize {
        1_024 + self.bytes() + self.fences.len() * size_of::<(u64, StoredFence)>()
    }

    /// Returns a snapshot that later changes leave alone. Its rows are encoded only on demand.
    pub(super) fn freeze(&self) -> FrozenList {
        let mut head = Vec::new();
        self.origin.write(&mut head);
        self.stamp.write(&mut head);
        self.sets.write(&mut head);
        self.evicted_token.write(&mut head);
        self.fences.write(&mut head);
        self.bytes().write(&mut head);
        self.keys().write(&mut head);
        FrozenList::new(self.rows.clone()).preceded_by(head)
    }

    /// Decodes a whole snapshot, if it is consistent.
    pub(super) fn decode(snapshot: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(snapshot);
        let head = TableHead::read(&mut reader)?;

        let mut rows = ListReader::default();
        for piece in reader.rest().chunks(DECODED_PIECE_BYTES) {
            rows.push(piece)?;
        }
        head.with_rows(rows.finish()?)
    }

    /// Returns whether the table is larger than any correct leader would make it.
    pub(super) fn is_oversized(&self) -> bool {
        self.bytes() > TABLE_BYTES_MAX || self.fences.len() > FENCES_MAX
    }

    pub(super) fn is_valid(&self) -> bool {
        self.stamp.is_valid() && are_valid_sets(&self.sets)
    }

    /// Returns the id of the table, or 0 if a leader of 0.1.3 has created the table or evicted its id.
    pub(super) fn id(&self) -> u32 {
        self.fences.get(&Fence::TABLE_ID).and_then(|fence| fence.token.try_into().ok()).unwrap_or(0)
    }

    /// Returns the change that gives the table a new id, unless a table of 0.1.3 has no room for it.
    ///
    /// The id is stored and replicated as a fence. It is below every real token.
    pub(super) fn draw_id(&self, env: &mut Env<'_>) -> Option<Change> {
        let token = 1 + env.rng.next_u64() % (LOCK_TOKENS - 1);
        let has_room = self.id() != 0 || self.fences.len() < FENCES_MAX;
        has_room.then_some(Change::Fence(Fence { lock: Fence::TABLE_ID, token }))
    }

    pub(super) fn highest_token(&self) -> u64 {
        self.fences().map(|fence| fence.token).fold(self.evicted_token, u64::max)
    }

    /// Returns whether this copy evidently has changes that `next`, a copy with a later stamp, lacks. They
    /// are usually uncommitted, but restored voters can also outvote acknowledged writes. The copy is judged
    /// as it was before the `proposals`.
    pub(super) fn has_changes_beyond(&self, next: &Self, proposals: Option<&Proposals>) -> bool {
        if next.stamp.ballot == self.stamp.ballot {
            return false;
        }

        let overwritten = proposals.into_iter().flat_map(|proposals| &proposals.overwritten);
        let current = self.rows.iter().map(|row| (&row.key, row.register.version));
        let mut versions = current
            .chain(overwritten.map(|(key, version, _)| (key, *version)))
            .filter(|(_, version)| proposals.is_none_or(|proposals| *version <= proposals.after.version()));
        let is_set_back = |(key, version): (&String, Version)| {
            next.rows.get(key).is_some_and(|replacement| replacement.version < version)
        };

        // A missing key may also have been deleted since, so only the latest write counts.
        let latest = versions.clone().max_by_key(|(_, version)| *version);
        let lacks_latest = latest.is_some_and(|(key, _)| next.rows.get(key).is_none());

        let index = proposals.map_or(self.stamp, |proposals| proposals.after).index;
        let is_longer = next.stamp.index < index && !self.is_contained_in(next);
        is_longer || lacks_latest || versions.any(is_set_back)
    }

    /// Adds an entry that is about to be applied to the `earlier` proposals.
    pub(super) fn proposals_with(&self, earlier: Option<Proposals>, entry: &Entry) -> Proposals {
        let mut proposals = earlier.unwrap_or(Proposals { after: self.stamp, overwritten: Vec::new() });
        let replaced = entry.changes.iter().flat_map(|change| self.replaced_by(change));
        proposals
            .overwritten
            .extend(replaced.map(|(key, row)| (key.clone(), row.version, entry.stamp.index)));
        proposals
    }

    /// Returns the registers that a change overwrites or deletes, up to [`DELETED_KEYS_MAX`].
    pub(super) fn replaced_by<'a>(
        &'a self,
        change: &'a Change,
    ) -> impl Iterator<Item = (&'a String, &'a Register)> {
        let (single, prefix) = match change {
            Change::Row { key, .. } => (self.rows.get(key).map(|register| (key, register)), None),
            Change::DeletePrefix(prefix) => (None, Some(prefix)),
            Change::Fence(_) | Change::EvictFence(_) | Change::Sets(_) | Change::Origin(_) => (None, None),
        };
        let rows = prefix.into_iter().flat_map(|prefix| self.rows.with_prefix(prefix).take(DELETED_KEYS_MAX));
        single.into_iter().chain(rows.map(|row| (&row.key, &row.register)))
    }

    /// Returns whether `next` has every value, deletion and fence of this copy. The entries that only this
    /// copy has then contain nothing of a client, but for example the admission of a voter.
    fn is_contained_in(&self, next: &Self) -> bool {
        let is_changed_here = |(key, row): (&String, Option<&Register>)| {
            self.rows.get(key).is_some() || row.is_some_and(|row| row.version <= self.stamp.version())
        };
        let has_fence = |(lock, fence): (&u64, &StoredFence)| {
            next.fences.get(lock).is_some_and(|kept| kept.token >= fence.token)
        };

        !next.rows.changed_since(&self.rows).any(is_changed_here)
            && self.fences.range(..Fence::TABLE_ID).all(has_fence)
            && self.evicted_token <= next.evicted_token
    }

    pub(super) fn apply(&mut self, entry: Entry) {
        self.stamp = entry.stamp;

        for change in entry.changes {
            match change {
                Change::Row { key, value: Some(value) } => {
                    self.rows.insert(key, Register { value, version: self.stamp.version() });
                }
                Change::Row { key, value: None } => _ = self.rows.remove(&key),
                Change::DeletePrefix(prefix) => self.rows.remove_prefix(&prefix),
                Change::Fence(Fence { lock, token }) => {
                    self.fences.insert(lock, StoredFence { token, used_at: self.stamp.index });
                }
                Change::EvictFence(lock) => {
                    let token = self.fences.remove(&lock).map_or(0, |fence| fence.token);
                    self.evicted_token = self.evicted_token.max(token);
                }
                Change::Sets(sets) => self.sets = sets,
                Change::Origin(origin) => self.origin = origin,
            }
        }
    }

    pub(super) fn stored_bytes(&self, key: &str) -> usize {
        row_bytes(key, self.rows.get(key).map(|row| row.value.as_slice()))
    }

    /// Checks a fencing token, and returns the changes that record it, if it is new (rule I9).
    pub(super) fn check_fence(
        &self,
        fence: Fence,
        lease: u64,
        env: &Env<'_>,
    ) -> Result<Vec<Change>, Outcome> {
        // A mistyped token that is too high would lock out the real holders.
        let is_leader = fence.lock == Fence::LEADER;
        let last_issued = if is_leader { lease } else { env.directory.last_token(lease) };
        if fence.token > last_issued || fence.lock == Fence::TABLE_ID {
            return Err(Outcome::UnissuedToken(fence.token));
        }

        let lowest_allowed = self.lowest_token(fence.lock, lease);
        if fence.token < lowest_allowed {
            return Err(Outcome::Fenced(lowest_allowed));
        }
        Ok(self.record_fence(fence, env))
    }

    /// Returns the token that the table has stored for a lock.
    pub(super) fn fence(&self, lock: u64) -> Option<u64> {
        self.fences.get(&lock).map(|stored| stored.token)
    }

    /// Returns whether an entry after this index has recorded the fence of a lock.
    pub(super) fn has_used_fence_after(&self, lock: u64, index: u64) -> bool {
        self.fences.get(&lock).is_some_and(|stored| stored.used_at > index)
    }

    pub(super) fn fences(&self) -> impl Iterator<Item = Fence> {
        self.fences.range(..Fence::TABLE_ID).map(|(&lock, stored)| Fence { lock, token: stored.token })
    }

    /// Returns the lowest token that the table accepts for a lock.
    pub(super) fn lowest_token(&self, lock: u64, lease: u64) -> u64 {
        // The tokens of locks exceed that of their lease, so evicting them must not fence the current leader.
        let unrecorded =
            if lock == Fence::LEADER { self.evicted_token.min(lease) } else { self.evicted_token };
        self.fence(lock).unwrap_or(unrecorded)
    }

    /// Returns the changes that store a token which the table accepts.
    pub(super) fn record_fence(&self, fence: Fence, env: &Env<'_>) -> Vec<Change> {
        let stored = self.fence(fence.lock);

        let mut changes = Vec::new();
        if stored.is_none() && self.fences.len() >= env.limits.fences {
            changes.extend(self.fence_to_evict(env).map(Change::EvictFence));
        }
        if stored != Some(fence.token) {
            changes.push(Change::Fence(fence));
        }
        changes
    }

    /// Returns the least recently used fence of a named lock, preferably of one that nobody holds.
    fn fence_to_evict(&self, env: &Env<'_>) -> Option<u64> {
        let is_held = |lock: u64| env.directory.holder_token(lock).is_some();
        let named = self.fences.range(Fence::LEADER + 1..Fence::TABLE_ID);
        named.min_by_key(|(lock, stored)| (is_held(**lock), stored.used_at)).map(|(lock, _)| *lock)
    }

    /// Checks all conditions of a write against the current state.
    pub(super) fn check_conditions(&self, request: &RegisterRequest) -> Result<(), Outcome> {
        for (index, (key, kind, expect)) in request.parts().enumerate() {
            let (version, holds) = if let WriteKind::CheckPrefix(count) = kind {
                (None, self.is_as_listed(key, count as usize, expect))
            } else {
                let version = self.rows.get(key).map(|row| row.version);
                (version, expect.holds(version))
            };

            if !holds {
                let has_several = matches!(request.op, RegisterOp::Write(_));
                return Err(if has_several {
                    Outcome::ConflictAt { index, version }
                } else {
                    Outcome::Conflict(version)
                });
            }
        }
        Ok(())
    }

    /// Returns whether a prefix has the rows of a list with this count and latest version. Rows that are no later
    /// were all in that list, so the count shows whether one is missing (rule I17).
    fn is_as_listed(&self, prefix: &str, count: usize, latest: Expect) -> bool {
        let latest = if let Expect::Version(version) = latest { version } else { Version::default() };
        let earlier = Version { number: latest.number.saturating_sub(1), ..latest };

        // A recovery can bring back earlier rows, so the latest one must be there.
        let mut newest = self.rows.newer(prefix, earlier).map(|row| row.register.version).peekable();
        let has_latest = (count == 0 || newest.peek().is_some()) && newest.all(|version| version == latest);
        has_latest && self.rows.extent(prefix, usize::MAX).1.rows == count
    }

    pub(super) fn get(&self, key: &str) -> Option<&Register> {
        self.rows.get(key)
    }

    pub(super) fn bytes_with_prefix(&self, prefix: &str) -> usize {
        rows_bytes(self.rows.extent(prefix, usize::MAX).1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordination::registers::message::Ballot;

    impl Table {
        /// Returns this table after one entry for each change, all in the term `round`.
        fn after(&self, round: u64, changes: &[Change]) -> Self {
            let mut table = self.clone();
            for change in changes {
                let stamp = Stamp { era: 0, ballot: Ballot { round, boot: 1 }, index: table.stamp.index + 1 };
                table.apply(Entry { previous: table.stamp, stamp, changes: vec![change.clone()] });
            }
            table
        }
    }

    /// A change that no client has requested, such as the admission of a voter.
    const INTERNAL: Change = Change::Origin(0);

    fn put(key: &str) -> Change {
        Change::Row { key: key.into(), value: Some(Vec::new()) }
    }

    fn delete(key: &str) -> Change {
        Change::Row { key: key.into(), value: None }
    }

    #[test]
    fn a_longer_log_counts_only_if_it_has_a_change_of_a_client() {
        let common = Table::default().after(1, &[put("old"), put("latest")]);
        let next = common.after(2, &[put("other")]);
        let copy_with = |change| common.after(1, &[change, INTERNAL]);

        assert!(!copy_with(INTERNAL).has_changes_beyond(&next, None));
        let fence = Change::Fence(Fence { lock: 7, token: LOCK_TOKENS });
        for change in [put("old"), put("new"), put("other"), delete("old"), fence] {
            assert!(copy_with(change.clone()).has_changes_beyond(&next, None), "{change:?}");
        }
    }
}
