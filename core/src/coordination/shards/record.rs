//! The record that each participant of a shard set publishes in its member map, and the names of keys and
//! locks.
//!
//! ```text
//! format u8  boot u64  count u16  weight u16  (shard u16)…  (0x7f  extension u8)…      (big-endian)
//! ```
//!
//! The top bit of a shard number is set if the member is waiting for that shard. Each byte of the
//! [`Extension`] is encoded as an out-of-range shard number.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Write;

use serde::{Deserialize, Serialize};

use super::extension::Extension;
use crate::api::member::Member;
use crate::api::register::Fence;
use crate::base::id::{MemberState, NodeId};
use crate::base::limits::SHARDS_MAX;
use crate::data::store::Maps;
use crate::membership::swim::Membership;

/// The format version. Records with a different version are ignored.
const FORMAT: u8 = 1;
const WAITING_BIT: u16 = 0x8000;
const HEADER_BYTES: usize = 13;
const EXTENSION_MARK: u8 = 0x7f;
pub(super) const KEY_PREFIX: &str = "bruit.shards/";
const LOCK_PREFIX: &str = "bruit.";

pub(super) fn key(set_name: &str) -> String {
    format!("{KEY_PREFIX}{set_name}")
}

pub(super) fn parse_set_name_from_key(key: &str) -> Option<&str> {
    key.strip_prefix(KEY_PREFIX)
}

pub(super) fn lock(set_name: &str, shard: u16) -> String {
    // Every request needs this name several times, and `format!` would reallocate it as it grows.
    let mut name = String::with_capacity(LOCK_PREFIX.len() + set_name.len() + "/65535".len());
    name.extend([LOCK_PREFIX, set_name, "/"]);
    write!(name, "{shard}").expect("a string accepts any text");
    name
}

impl Fence {
    /// Creates the fence of a shard that was gained with `token`.
    #[must_use]
    pub fn shard(set: &str, shard: u16, token: u64) -> Self {
        Self::lock(&lock(set, shard), token)
    }
}

pub(super) fn parse_lock(lock: &str) -> Option<(&str, u16)> {
    let (set_name, shard) = lock.strip_prefix(LOCK_PREFIX)?.rsplit_once('/')?;
    Some((set_name, shard.parse().ok()?))
}

pub(super) fn parse_set_name_from_lock(lock: &str) -> Option<&str> {
    parse_lock(lock).map(|(set_name, _)| set_name)
}

/// A member that has opened a shard set, as its member map describes it. This can lag behind the locks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Participant {
    /// The id of the member.
    pub id: NodeId,
    /// The state of the member in the local view, without flap damping. A member that is Down may still hold
    /// the locks of its shards.
    pub state: MemberState,
    /// The number of shards with which the member has opened the set.
    pub count: u16,
    /// The weight of the member; 0 if it is draining.
    pub weight: u16,
    /// The shards that the member owns, in ascending order.
    pub owned: Vec<u16>,
    /// The shards for which the member is queued behind their owners, in ascending order.
    pub awaited: Vec<u16>,
}

impl Participant {
    /// Returns the shard of a key, according to this member's number of shards.
    #[must_use]
    pub fn shard_of(&self, key: impl AsRef<[u8]>) -> u16 {
        crate::membership::placement::shard_of(key.as_ref(), self.count)
    }

    fn encode(&self, boot: u64) -> Vec<u8> {
        let mut entries: Vec<(u16, u16)> = self.owned.iter().map(|shard| (*shard, 0)).collect();
        entries.extend(self.awaited.iter().map(|shard| (*shard, WAITING_BIT)));
        entries.sort_unstable();

        let numbers =
            [self.count, self.weight].into_iter().chain(entries.iter().map(|(shard, flag)| shard | flag));
        [FORMAT].into_iter().chain(boot.to_be_bytes()).chain(numbers.flat_map(u16::to_be_bytes)).collect()
    }

    /// Decodes a record. Returns `None` if its format is unknown or it was not written by the process `boot`.
    fn decode(id: NodeId, state: MemberState, boot: u64, bytes: &[u8]) -> Option<Self> {
        let rest = bytes.strip_prefix(&[FORMAT])?.strip_prefix(&boot.to_be_bytes())?;
        let mut numbers = rest.as_chunks::<2>().0.iter().map(|pair| u16::from_be_bytes(*pair));
        let count = numbers.next().filter(|count| (1..=SHARDS_MAX).contains(&usize::from(*count)))?;

        let mut record =
            Self { id, state, count, weight: numbers.next()?, owned: Vec::new(), awaited: Vec::new() };
        for entry in numbers.take(count.into()).filter(|entry| entry & !WAITING_BIT < count) {
            let list = if entry & WAITING_BIT == 0 { &mut record.owned } else { &mut record.awaited };
            list.push(entry & !WAITING_BIT);
        }
        Some(record)
    }
}

/// The complete record of one process.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) participant: Participant,
    pub(super) boot: u64,
    /// Whether the member is Alive or Suspect, even if flap damping shows it as Down.
    pub(super) is_live: bool,
    pub(super) extension: Extension,
}

impl Record {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = self.participant.encode(self.boot);
        bytes.extend(self.extension.encode().into_iter().flat_map(|byte| [EXTENSION_MARK, byte]));
        bytes
    }
}

fn decode_extension(record: &[u8]) -> Option<Extension> {
    let entries = record.get(HEADER_BYTES..)?.as_chunks::<2>().0.iter();
    Extension::decode(entries.filter(|pair| pair[0] == EXTENSION_MARK).map(|pair| pair[1]))
}

/// Returns the records of the current processes of those `members` that have not left.
pub(super) fn records<'a>(
    set_name: &str,
    members: impl Iterator<Item = Member<'a>>,
    maps: Maps<'_>,
    membership: &Membership,
) -> Vec<Record> {
    let key = key(set_name);
    let members = members.filter(|member| member.state != MemberState::Left);
    let records = members.filter_map(|member| {
        let bytes = maps.get(member.id, &key)?.bytes;
        Some(Record {
            participant: Participant::decode(member.id, member.state, member.boot, &bytes)?,
            boot: member.boot,
            is_live: member.state.is_live() || membership.members.live_boot(member.id).is_some(),
            extension: decode_extension(&bytes).unwrap_or_default(),
        })
    });
    records.collect()
}

/// Returns the public part of the [`records`], with the liveness that the assignment uses.
pub(crate) fn participants(set_name: &str, maps: Maps<'_>, membership: &Membership) -> Vec<Participant> {
    let undamped = |Record { participant, is_live, .. }| {
        let is_damped = is_live && !participant.state.is_live();
        if is_damped { Participant { state: MemberState::Alive, ..participant } } else { participant }
    };
    records(set_name, membership.members.members(), maps, membership).into_iter().map(undamped).collect()
}

/// Returns the names of the sets that have a participant, in ascending order.
pub(crate) fn set_names<'a>(maps: Maps<'a>, membership: &Membership) -> Vec<&'a str> {
    let names = maps.keys(KEY_PREFIX).into_iter().filter_map(parse_set_name_from_key);
    names.filter(|name| !participants(name, maps, membership).is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shard_record_matches_golden_bytes() {
        let id = NodeId(1);
        let state = MemberState::Alive;
        let record = Participant { id, state, count: 64, weight: 2, owned: vec![1, 9], awaited: vec![3] };
        let bytes = record.encode(7);
        assert_eq!(bytes, [1, 0, 0, 0, 0, 0, 0, 0, 7, 0, 64, 0, 2, 0, 1, 0x80, 3, 0, 9]);

        assert_eq!(Participant::decode(id, state, 8, &bytes), None);
        let beyond_the_count = [&bytes[..], &[0, 64]].concat();
        assert_eq!(Participant::decode(id, state, 7, &beyond_the_count), Some(record));
    }

    #[test]
    fn record_extension_is_not_taken_for_shards() {
        let id = NodeId(1);
        let state = MemberState::Alive;
        for count in [1, 4_096] {
            let participant =
                Participant { id, state, count, weight: 0x7f00, owned: vec![0], awaited: vec![] };
            assert_eq!(decode_extension(&participant.encode(7)), None);

            let record = Record { participant, boot: 7, is_live: true, extension: Extension::default() };
            let bytes = record.encode();
            assert_eq!(bytes[HEADER_BYTES..], [0, 0, 0x7f, 0, 0x7f, 0, 0x7f, 0]);
            assert_eq!(decode_extension(&bytes), Some(record.extension));
            assert_eq!(Participant::decode(id, state, 7, &bytes), Some(record.participant));
        }
    }

    #[test]
    fn shard_set_name_may_contain_a_slash() {
        assert_eq!(parse_lock(&lock("a/1", 2)), Some(("a/1", 2)));
    }
}
