//! The summary of the held locks, which lease messages carry after their fields (rule E24).

use alloc::vec::Vec;
use core::fmt;

use serde::Serialize;

use super::codec::Put as _;
use super::sizes::MESSAGE_BYTES;

/// The format that lists the index and the value of each counter that is not zero.
const SPARSE_FORMAT: u8 = 1;
/// The format that lists the values of all counters.
const DENSE_FORMAT: u8 = 2;
/// The format for saturated counters: their lowest value, and then the higher ones as in the sparse format.
const SATURATED_FORMAT: u8 = 3;
const SPARSE_ENTRY_BYTES: usize = 3;

/// The bytes after the fields of a lease message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseTrailer<'a> {
    /// In a vote, the voter's current cookie. In a request, the last cookie from that voter, or 0. A vote on
    /// a Prepare has the age of its summary instead, in milliseconds.
    pub cookie: u64,
    /// An encoded summary, or no bytes if the sender has none. A vote on a proposal may name the voter's
    /// previous lease instead (rule E37).
    pub summary: &'a [u8],
}

impl<'a> LeaseTrailer<'a> {
    pub(super) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (cookie, summary) = bytes.split_first_chunk()?;
        Some(Self { cookie: u64::from_le_bytes(*cookie), summary })
    }

    /// Calls `encode` to append a message to `out`, then appends this trailer and updates the message's
    /// length.
    pub(super) fn encode_after(&self, encode: impl FnOnce(&mut Vec<u8>), out: &mut Vec<u8>) {
        let start = out.len();
        encode(out);
        out.put_u64(self.cookie);
        out.put(self.summary);

        let len = u16::try_from(out.len() - start - MESSAGE_BYTES).expect("a summary fits in a datagram");
        out[start + 1..start + MESSAGE_BYTES].copy_from_slice(&len.to_le_bytes());
    }
}

impl fmt::Display for LeaseTrailer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(summary) = LockSummary::decode(self.summary) else { return Ok(()) };
        write!(f, ", locks: {}", summary.counters().map(|(_, counter)| u32::from(counter.count)).sum::<u32>())
    }
}

/// The summary of the locks whose names hash to the same index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Counter {
    /// The number of locks that may be held, up to [`SATURATED`](Self::SATURATED).
    pub(crate) count: u8,
    /// The longest time for which one of these locks stays reserved for its holder, in lease durations. It is
    /// rounded up, and ranges from 1 to 4.
    pub(crate) leases: u8,
}

impl Counter {
    /// The maximum count. The true number of locks may be higher, so a counter at this value is never
    /// decremented.
    pub(crate) const SATURATED: u8 = 63;

    const fn to_byte(self) -> u8 {
        if self.count == 0 { 0 } else { (self.leases - 1) << 6 | self.count }
    }

    const fn from_byte(byte: u8) -> Self {
        Self { count: byte & Self::SATURATED, leases: (byte >> 6) + 1 }
    }
}

/// A summary of the held locks, as one counter per hash bucket of lock names. The counters are stored as on
/// the wire, one byte each, so that the leader need not encode them again after each change.
///
/// Trailing zeros are omitted, which gives equal summaries equal bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct LockSummary(Vec<u8>);

impl LockSummary {
    pub(crate) const COUNTERS: u16 = 1_024;
    pub(crate) const BYTES_MAX: usize = 1 + Self::COUNTERS as usize;

    /// Returns the counters that are not zero, with their indexes.
    pub(crate) fn counters(&self) -> impl Iterator<Item = (u16, Counter)> {
        (0..)
            .zip(&self.0)
            .filter(|(_, byte)| **byte != 0)
            .map(|(index, byte)| (index, Counter::from_byte(*byte)))
    }

    fn get(&self, index: u16) -> Counter {
        Counter::from_byte(self.0.get(usize::from(index)).copied().unwrap_or(0))
    }

    fn set(&mut self, index: u16, counter: Counter) {
        let index = usize::from(index);
        self.0.resize(self.0.len().max(index + 1), 0);
        self.0[index] = counter.to_byte();

        let used = self.0.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        self.0.truncate(used);
    }

    /// Sets one counter to zero.
    pub(crate) fn reset(&mut self, index: u16) {
        if self.get(index).count > 0 {
            self.set(index, Counter::default());
        }
    }

    /// Adds `count` locks that are reserved for at most `leases` lease durations.
    pub(crate) fn add(&mut self, index: u16, count: u32, leases: u8) {
        let counter = self.get(index);
        let sum = u8::try_from(count).map_or(u8::MAX, |count| count.saturating_add(counter.count));
        self.set(index, Counter { count: sum.min(Counter::SATURATED), leases: counter.leases.max(leases) });
    }

    /// Declares that any lock of the first `len` counters may be held for `leases` lease durations.
    pub(crate) fn saturate(&mut self, len: u16, leases: u8) {
        let lowest = Counter { count: Counter::SATURATED, leases }.to_byte();
        self.0.resize(self.0.len().max(len.into()), 0);
        for byte in &mut self.0[..len.into()] {
            *byte = lowest.max(*byte | Counter::SATURATED);
        }
    }

    /// Returns the lease durations for which any lock may be held, if all counters are saturated.
    pub(crate) fn saturated_leases(&self) -> Option<u8> {
        let leases = |index| Some(self.get(index)).filter(|counter| counter.count == Counter::SATURATED);
        (0..Self::COUNTERS).try_fold(u8::MAX, |least, index| Some(least.min(leases(index)?.leases)))
    }

    /// Merges another summary by taking the maximum of each counter.
    pub(crate) fn merge(&mut self, other: &Self) {
        for (index, Counter { count, leases }) in other.counters() {
            let local = self.get(index);
            self.set(index, Counter { count: local.count.max(count), leases: local.leases.max(leases) });
        }
    }

    /// Returns the shortest encoding.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let is_saturated = self.0.len() == usize::from(Self::COUNTERS)
            && self.0.iter().all(|byte| byte & Counter::SATURATED == Counter::SATURATED);
        let base = if is_saturated { self.0.iter().copied().min().unwrap_or(0) } else { 0 };

        let used = self.0.iter().filter(|byte| **byte != base).count();
        if used * SPARSE_ENTRY_BYTES < usize::from(Self::COUNTERS) {
            let mut bytes =
                if is_saturated { Vec::from([SATURATED_FORMAT, base]) } else { Vec::from([SPARSE_FORMAT]) };
            for (index, counter) in self.counters().filter(|(_, counter)| counter.to_byte() != base) {
                bytes.put_u16(index);
                bytes.put_u8(counter.to_byte());
            }
            return bytes;
        }

        let mut bytes = alloc::vec![0; Self::BYTES_MAX];
        bytes[0] = DENSE_FORMAT;
        bytes[1..=self.0.len()].copy_from_slice(&self.0);
        bytes
    }

    /// Decodes a summary. Empty input, an unknown format and an invalid encoding all return `None`, which
    /// means that the held locks are unknown.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut summary = Self::default();
        if let [SATURATED_FORMAT, base, ..] = bytes {
            summary.saturate(Self::COUNTERS, Counter::from_byte(*base).leases);
        }

        let mut add = |index: u16, byte: u8| {
            let Counter { count, leases } = Counter::from_byte(byte);
            if count > 0 && index < Self::COUNTERS {
                summary.add(index, count.into(), leases);
            }
            (index < Self::COUNTERS).then_some(())
        };

        match bytes {
            [SPARSE_FORMAT, entries @ ..] | [SATURATED_FORMAT, _, entries @ ..]
                if entries.len().is_multiple_of(SPARSE_ENTRY_BYTES) =>
            {
                for entry in entries.as_chunks::<SPARSE_ENTRY_BYTES>().0 {
                    add(u16::from_le_bytes([entry[0], entry[1]]), entry[2])?;
                }
            }
            [DENSE_FORMAT, values @ ..] if bytes.len() == Self::BYTES_MAX => {
                for (index, byte) in (0..).zip(values) {
                    add(index, *byte)?;
                }
            }
            _ => return None,
        }
        Some(summary)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::wire::{Election, LeaseVote, Message, forwardable};

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn lock_summary_round_trips(
            locks in prop::collection::vec((0..1_024_u16, 1..99_u32, 1..=4_u8), 0..800),
        ) {
            let mut summary = LockSummary::default();
            for (index, count, leases) in locks {
                summary.add(index, count, leases);
            }

            let bytes = summary.encode();
            prop_assert!(bytes.len() <= LockSummary::BYTES_MAX);
            prop_assert_eq!(LockSummary::decode(&bytes), Some(summary));
        }
    }

    #[test]
    fn invalid_lock_summary_decodes_to_none() {
        for bytes in [&[][..], &[9], &[SPARSE_FORMAT, 0], &[SPARSE_FORMAT, 0, 4, 1], &[DENSE_FORMAT, 1]] {
            assert_eq!(LockSummary::decode(bytes), None, "{bytes:?}");
        }
    }

    #[test]
    fn lease_trailer_matches_golden_bytes() {
        let mut summary = LockSummary::default();
        summary.add(0x0102, 3, 4);
        summary.add(5, 99, 1);
        let vote = Election::LeaseVote(LeaseVote { ticket: 1, granted: true, promised: 2, wait: 0 });
        let mut bytes = Vec::new();
        Message::WithSummary(vote, LeaseTrailer { cookie: 0x0807, summary: &summary.encode() })
            .encode(&mut bytes);
        assert_eq!(bytes[..MESSAGE_BYTES], [113, 36, 0]);
        assert_eq!(bytes[MESSAGE_BYTES + 21..], [7, 8, 0, 0, 0, 0, 0, 0, 1, 5, 0, 0x3f, 2, 1, 0xc3]);

        for index in 6..400 {
            summary.add(index, 1, 2);
        }
        assert_eq!(summary.encode()[..8], [2, 0, 0, 0, 0, 0, 0x3f, 0x41]);
    }

    #[test]
    fn older_releases_ignore_a_lock_summary_appended_to_a_vote() {
        let vote = Election::LeaseVote(LeaseVote { ticket: 1, granted: true, promised: 2, wait: 0 });
        let summary = LockSummary::default().encode();
        let with_summary = Message::WithSummary(vote, LeaseTrailer { cookie: 7, summary: &summary });

        let mut plain = Vec::new();
        let mut bytes = Vec::new();
        Message::Election(vote).encode(&mut plain);
        with_summary.encode(&mut bytes);

        assert_eq!(bytes.len(), plain.len() + 9);
        assert_eq!(Message::decode(bytes[0], &bytes[MESSAGE_BYTES..]), Ok(Message::Election(vote)));
        assert_eq!(forwardable(&bytes), Some(with_summary));
    }

    #[test]
    fn saturated_summary_is_short_and_keeps_longer_reservations() {
        let mut summary = LockSummary::default();
        summary.add(7, 1, 4);
        summary.add(8, 1, 1);
        summary.saturate(LockSummary::COUNTERS, 2);

        assert_eq!(summary.encode(), [SATURATED_FORMAT, 0x7f, 7, 0, 0xff]);
        assert_eq!(LockSummary::decode(&summary.encode()), Some(summary));
    }
}
