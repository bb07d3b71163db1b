//! The last write of a key, and which of two writes is the later one (rule D9).

use alloc::boxed::Box;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::{Version, hash64};
use crate::base::key::{ENTRY_BYTES, Key};
use crate::base::time::Time;
use crate::wire::{KvItem, KvState, life_of};

/// The first stamp that no correct member writes: the year 2116.
pub(super) const STAMP_END: u64 = 1 << 62;
/// No key is remembered for longer after its end, whatever another member says.
const REST_MAX: Duration = Duration::from_secs(400 * 24 * 3_600);
/// A value with a time to live ends before time itself does, which stands for values that stay.
pub(super) const LAST_END: Time = Time::from_nanos(u64::MAX - 1);
/// The bit of the hash that says that the value has a time to live, and one that no hash of a delete has.
const MORTAL: u64 = 1;
const HAS_VALUE: u64 = 2;

/// What a key has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum State {
    Value(Box<[u8]>),
    /// It was deleted.
    Deleted,
    /// Its value has ended.
    Ended,
    /// A value with a time to live that was read from the disk. Nobody knows how long the process was away, so it is hidden until
    /// another member confirms it (rule D11).
    Unsure,
}

/// The last write of one key that this node has seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) stamp: u64,
    /// Covers the value, and whether it has a time to live.
    pub(super) hash: u64,
    pub(super) state: State,
    /// The time at which the value ends, or at which the key is forgotten; the end of time for a value that stays.
    pub(super) until: Time,
    /// Whether it comes from the disk, and no other member has shown it.
    pub(super) is_restored: bool,
}

impl Entry {
    pub(super) fn put(stamp: u64, value: &[u8], until: Time) -> Self {
        let mortal = if until < Time::MAX { MORTAL } else { 0 };
        let hash = hash64(value) & !(MORTAL | HAS_VALUE) | HAS_VALUE | mortal;
        Self { stamp, hash, state: State::Value(value.into()), until, is_restored: false }
    }

    pub(super) const fn deleted(stamp: u64, until: Time) -> Self {
        Self { stamp, hash: 0, state: State::Deleted, until, is_restored: false }
    }

    /// Reads an entry of another member, or of the disk. Its times count from `now`.
    pub(super) fn read(item: &KvItem<'_>, now: Time) -> Self {
        let stamp = item.stamp;
        let after = |millis| now + Duration::from_millis(millis);
        let remembered = |rest| now + Duration::from_millis(rest).min(REST_MAX);
        let hidden = |hash, state, rest| {
            let hash = hash | HAS_VALUE | MORTAL;
            Self { stamp, hash, state, until: remembered(rest), is_restored: false }
        };
        match item.state {
            KvState::Deleted { rest } => Self::deleted(stamp, remembered(rest)),
            KvState::Ended { hash, rest } => hidden(hash, State::Ended, rest),
            KvState::Unsure { hash, rest } => hidden(hash, State::Unsure, rest),
            KvState::Value(value) => Self::put(stamp, value, Time::MAX),
            KvState::Mortal { value, life } => Self::put(stamp, value, after(life).min(LAST_END)),
        }
    }

    /// This entry for another member, or for the disk.
    pub(super) fn item<'a>(&'a self, key: &'a Key, now: Time) -> KvItem<'a> {
        let (hash, rest) = (self.hash, life_of(self.until.since(now)));
        let state = match &self.state {
            State::Deleted => KvState::Deleted { rest },
            State::Ended => KvState::Ended { hash, rest },
            State::Unsure => KvState::Unsure { hash, rest },
            State::Value(value) if self.until == Time::MAX => KvState::Value(value),
            State::Value(value) => KvState::Mortal { value, life: rest },
        };
        KvItem { stamp: self.stamp, key: key.as_str(), state }
    }

    /// The order of the writes of one key. A copy that is sure of a value with a time to live comes after one that is not.
    pub(super) fn rank(&self) -> (u64, u64, bool) {
        (self.stamp, self.hash, self.state != State::Unsure)
    }

    pub(super) const fn version(&self) -> Version {
        Version { epoch: self.stamp, number: self.hash }
    }

    /// Returns whether this entry must block older values although it has no value itself. That holds for a
    /// delete, and for an expired value that replaced a longer-lived one. The writer of a value with a TTL
    /// records this in the lowest bit of its timestamp.
    pub(super) const fn lasts(&self) -> bool {
        self.hash & MORTAL == 0 || self.stamp & 1 == 1
    }

    /// The value, unless there is none, or it has ended.
    pub(super) fn value(&self, now: Time) -> Option<&[u8]> {
        if let State::Value(value) = &self.state { Some(&**value).filter(|_| self.until > now) } else { None }
    }

    /// Whether there is a value, also one that is about to end.
    pub(super) const fn is_value(&self) -> bool {
        matches!(self.state, State::Value(_))
    }

    /// Takes the end of another copy of the same write, if that is earlier (rule D10).
    pub(super) fn end_with(&mut self, other: Self) {
        if self.is_value() && !other.is_value() {
            *self = other;
        } else if self.is_value() == other.is_value() {
            self.until = self.until.min(other.until);
        }
    }

    /// The bytes that a value counts against the quota.
    pub(super) fn bytes(&self, key: &Key) -> usize {
        if let State::Value(value) = &self.state {
            ENTRY_BYTES + key.as_bytes().len() + value.len()
        } else {
            0
        }
    }

    /// The fingerprint of the write. Times are not in it. It is even, so that the lowest bit of a root is free (rule D12).
    pub(super) fn fingerprint(&self, key: &Key) -> u64 {
        let words = [hash64(key.as_bytes()), self.stamp, self.hash, u64::from(self.state == State::Unsure)];
        let mut bytes = [0; 32];
        for (chunk, word) in bytes.chunks_exact_mut(8).zip(words) {
            chunk.copy_from_slice(&word.to_le_bytes());
        }
        hash64(&bytes) << 1
    }
}
