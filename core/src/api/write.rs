//! A change to one key. Plain data.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::api::error::{Field, Rejected};
use crate::api::expect::Expect;
use crate::api::value::Register;
use crate::base::id::Version;
use crate::base::key::ENTRY_BYTES;
use crate::base::limits::{KEY_BYTES_MAX, WRITE_BYTES_MAX};
use crate::base::sorted::SortedMap;
use crate::base::time::Time;

/// A change to one key, in this node's [member map](crate::Command::Write), the [KV store](crate::Command::Kv) or the
/// [registers](crate::registers::RegisterRequest::write).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "EncodedWrite", into = "EncodedWrite")]
#[non_exhaustive]
pub struct Write {
    /// The key, at most `limits::KEY_BYTES_MAX` (255) bytes of UTF-8.
    pub key: String,
    /// The new value; `None` deletes the key.
    pub value: Option<Vec<u8>>,
    /// The time to live (TTL), or `None` if the value never expires. In a member map, values with a TTL do
    /// not survive a restart, so the new process must write them again.
    pub ttl: Option<Duration>,
    /// A precondition on the key. If it fails, the whole command is rejected with
    /// [`Rejected::Conflict`](crate::Rejected::Conflict).
    pub expect: Expect,
    /// What the write does with its key. Only the registers take other kinds than a change.
    pub kind: WriteKind,
    /// Whether the value [ends with this process](Self::transient).
    pub is_transient: bool,
}

/// What a [`Write`] does with its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum WriteKind {
    /// Sets or deletes the key.
    Change,
    /// Only checks the condition of the key.
    Check,
    /// Deletes all keys that start with the key.
    DeletePrefix,
    /// Only checks that this many keys start with the key, and that none is later than the expected version.
    CheckPrefix(u32),
}

impl WriteKind {
    /// Returns whether the key of the write is a prefix.
    #[must_use]
    pub const fn is_prefix(self) -> bool {
        matches!(self, Self::DeletePrefix | Self::CheckPrefix(_))
    }
}

/// The condition and the kind of a write, in journals and messages. A change needs no room for its kind.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum EncodedCondition {
    Anything,
    Nothing,
    Version(Version),
    Of { kind: WriteKind, expect: Expect },
    Transient(Expect),
}

#[derive(Serialize, Deserialize)]
#[serde(rename = "Write")]
pub(crate) struct EncodedWrite {
    pub(crate) key: String,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) ttl: Option<Duration>,
    pub(crate) expect: EncodedCondition,
}

impl From<Write> for EncodedWrite {
    fn from(write: Write) -> Self {
        Self { expect: write.encoded_condition(), key: write.key, value: write.value, ttl: write.ttl }
    }
}

impl From<EncodedWrite> for Write {
    fn from(EncodedWrite { key, value, ttl, expect }: EncodedWrite) -> Self {
        let is_transient = matches!(expect, EncodedCondition::Transient(_));
        let (kind, expect) = match expect {
            EncodedCondition::Anything => (WriteKind::Change, Expect::Anything),
            EncodedCondition::Nothing => (WriteKind::Change, Expect::Nothing),
            EncodedCondition::Version(version) => (WriteKind::Change, Expect::Version(version)),
            EncodedCondition::Of { kind, expect } => (kind, expect),
            EncodedCondition::Transient(expect) => (WriteKind::Change, expect),
        };
        Self { key, value, ttl, expect, kind, is_transient }
    }
}

impl Write {
    /// Creates a write that sets a key.
    #[must_use]
    pub fn put(key: impl Into<String>, value: impl Into<Vec<u8>>) -> Self {
        Self { value: Some(value.into()), ..Self::delete(key) }
    }

    /// Creates a write that deletes a key. Deleting a missing key is not an error.
    #[must_use]
    pub fn delete(key: impl Into<String>) -> Self {
        Self {
            key: key.into(),
            value: None,
            ttl: None,
            expect: Expect::Anything,
            kind: WriteKind::Change,
            is_transient: false,
        }
    }

    /// Creates a write that sets a key to the JSON form of a value.
    ///
    /// # Errors
    /// The value has no JSON form.
    #[cfg(feature = "json")]
    pub fn put_json(key: impl Into<String>, value: &impl Serialize) -> Result<Self, serde_json::Error> {
        Ok(Self::put(key, serde_json::to_vec(value)?))
    }

    /// Creates a condition on a register that an [atomic write](crate::registers::RegisterRequest::write) does not
    /// change.
    #[doc(alias("compare", "guard"))]
    #[must_use]
    pub fn check(key: impl Into<String>, expect: Expect) -> Self {
        Self { kind: WriteKind::Check, expect, ..Self::delete(key) }
    }

    /// Creates the condition that the registers with a prefix are still those of a list: none was added, written
    /// or deleted. `listed` is the whole result of that list, or a snapshot of a watch.
    #[must_use]
    pub fn check_prefix<'a, K>(
        prefix: impl Into<String>,
        listed: impl IntoIterator<Item = (K, &'a Register)>,
    ) -> Self {
        let (count, latest) = listed.into_iter().fold((0_u32, None), |(count, latest), (_, register)| {
            (count.saturating_add(1), latest.max(Some(register.version)))
        });
        let expect = latest.map_or(Expect::Nothing, Expect::Version);
        Self { kind: WriteKind::CheckPrefix(count), expect, ..Self::delete(prefix) }
    }

    /// Creates a part of an [atomic write](crate::registers::RegisterRequest::write) that deletes all registers with
    /// a prefix. That happens before the other changes, so a write can replace the content of a prefix.
    #[must_use]
    pub fn delete_prefix(prefix: impl Into<String>) -> Self {
        Self { kind: WriteKind::DeletePrefix, ..Self::delete(prefix) }
    }

    pub(crate) const fn encoded_condition(&self) -> EncodedCondition {
        match (self.kind, self.expect) {
            (WriteKind::Change, expect) if self.is_transient => EncodedCondition::Transient(expect),
            (WriteKind::Change, Expect::Anything) => EncodedCondition::Anything,
            (WriteKind::Change, Expect::Nothing) => EncodedCondition::Nothing,
            (WriteKind::Change, Expect::Version(version)) => EncodedCondition::Version(version),
            (kind, expect) => EncodedCondition::Of { kind, expect },
        }
    }

    /// Returns whether this kind of write has a use for the condition and the value.
    pub(crate) fn fits_its_kind(&self) -> bool {
        let is_conditional = self.expect != Expect::Anything;
        match self.kind {
            WriteKind::Change => true,
            WriteKind::Check | WriteKind::CheckPrefix(_) => is_conditional && self.value.is_none(),
            WriteKind::DeletePrefix => !is_conditional && self.value.is_none(),
        }
    }

    /// Makes the value expire after `ttl`.
    #[doc(alias("expire", "expiry", "time to live"))]
    #[must_use]
    pub const fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self.is_transient = false;
        self
    }

    /// Makes a value of the member map end with this process: it is not saved, and every read omits it
    /// once the member is down or has restarted. Use it to announce a service. The KV store and the registers reject such a write.
    #[doc(alias("ephemeral", "publish"))]
    #[must_use]
    pub const fn transient(mut self) -> Self {
        self.ttl = None;
        self.is_transient = true;
        self
    }

    /// Makes the write conditional on the key's current state (compare-and-set). Except for a register, that is its
    /// state in the local replica.
    #[doc(alias("cas", "compare-and-set"))]
    #[must_use]
    pub const fn expect(mut self, expect: Expect) -> Self {
        self.expect = expect;
        self
    }

    /// Validates the writes and returns the last write to each key, which supersedes the earlier writes.
    /// `version` returns a key's current version (rule D8).
    ///
    /// # Errors
    /// Fails if a key is too long, or if the precondition of any write does not hold.
    pub(crate) fn last_per_key(
        writes: &[Self],
        version: impl Fn(&str) -> Option<Version>,
    ) -> Result<SortedMap<&str, &Self>, Rejected> {
        for write in writes {
            write.validate(version(&write.key))?;
        }
        Ok(writes.iter().map(|write| (write.key.as_str(), write)).collect())
    }

    /// Returns whether this write would change nothing. `current` is the key's value with its expiry time.
    pub(crate) fn is_no_op(&self, current: Option<(&[u8], Time)>) -> bool {
        match (&self.value, current) {
            (Some(new), Some((old, expires_at))) => {
                self.ttl.is_none() && !self.is_transient && expires_at == Time::MAX && new == old
            }
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        }
    }

    fn validate(&self, version: Option<Version>) -> Result<(), Rejected> {
        check_size(Field::Key, self.key.len(), KEY_BYTES_MAX)?;
        if self.kind != WriteKind::Change {
            return Err(Rejected::OnlyForRegisters);
        }

        if self.expect.holds(version) {
            Ok(())
        } else {
            Err(Rejected::Conflict { key: self.key.clone(), version })
        }
    }

    /// Checks the total size of the writes against `WRITE_BYTES_MAX`, and returns that size.
    pub(crate) fn check_total_size<'a>(writes: impl Iterator<Item = &'a Self>) -> Result<usize, Rejected> {
        let bytes = |write: &Self| ENTRY_BYTES + write.key.len() + write.value.as_ref().map_or(0, Vec::len);
        let total = writes.map(bytes).sum();
        check_size(Field::Value, total, WRITE_BYTES_MAX)?;
        Ok(total)
    }

    /// Checks a write against the quota of `max` bytes. `before` and `after` are the sizes of the member map
    /// or KV store without and with the write (rule D8).
    pub(crate) const fn check_quota(before: usize, after: usize, max: usize) -> Result<(), Rejected> {
        // A write that frees space must not be rejected.
        if after > max && after > before { Err(Rejected::OverQuota { bytes: after, max }) } else { Ok(()) }
    }
}

const fn check_size(what: Field, len: usize, max: usize) -> Result<(), Rejected> {
    if len > max { Err(Rejected::Oversized { what, len, max }) } else { Ok(()) }
}
