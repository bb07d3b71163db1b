//! The summary of the held locks, which lease messages carry after their fields (rule E24).

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use serde::Serialize;

use super::codec::Put as _;
use super::sizes::MESSAGE_BYTES;

/// The format that lists the index and the value of each counter that is not zero.
const SPARSE_FORMAT: u8 = 1;
/// The format that lists the values of all counters.
const DENSE_FORMAT: u8 = 2;
/// The format for saturated counters: their lowest value, and then the higher ones as in the sparse format.
const SATURATED_FORMAT: u8 = 3;
/// Marks the format of an exact summary. One byte for each class of reservations follows the format.
const EXACT_FLAG: u8 = 0x10;
const CLASSES: usize = 4;
const SPARSE_ENTRY_BYTES: usize = 3;
const DENSE_BYTES: usize = 1 + LockSummary::COUNTERS as usize;

/// The bytes after the fields of a lease message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseTrailer<'a> {
    /// In a vote, the voter's current cookie. In a request, the last cookie from that voter, or 0. A vote on
    /// a Prepare has the age of its summary instead, and the rest of the previous lease.
    pub cookie: u64,
    /// An encoded summary, or no bytes if the sender has none. A vote on a proposal may name the voter's
    /// previous lease instead (rule E37). It and a renewal may also name a summary that the voter has (rule E38).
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
pub(crate) struct LockSummary {
    counters: Vec<u8>,
    /// For each value of [`Counter::leases`], the longest reservation in 255ths of that many leases, or 0. Only a
    /// leader that follows rule E38 states them. A full summary leaves no room for more bytes.
    longest: Option<[u8; CLASSES]>,
}

impl LockSummary {
    pub(crate) const COUNTERS: u16 = 1_024;
    pub(crate) const BYTES_MAX: usize = CLASSES + DENSE_BYTES;

    /// Returns the summary by which any lock may be held for the longest reservation.
    pub(crate) fn unknown() -> Self {
        let mut summary = Self::default();
        summary.saturate(Self::COUNTERS, 4);
        summary
    }

    /// Whether an encoded summary is exact.
    pub(crate) const fn is_exact(bytes: &[u8]) -> bool {
        matches!(bytes, [format, ..] if *format & 0xf0 == EXACT_FLAG)
    }

    /// Makes this an exact summary, whose reservations must then be [noted](Self::note_reservation).
    pub(crate) const fn make_exact(&mut self) {
        self.longest = Some([0; CLASSES]);
    }

    /// Returns the summary for a release that cannot read an exact one.
    pub(crate) fn rounded(self) -> Self {
        Self { longest: None, ..self }
    }

    /// Notes that a reservation of the class `leases` lasts for `duration`. That many leases last for `rounded`.
    pub(crate) fn note_reservation(&mut self, leases: u8, duration: Duration, rounded: Duration) {
        if let Some(longest) = &mut self.longest {
            let share = (duration.as_nanos() * u128::from(u8::MAX)).div_ceil(rounded.as_nanos());
            let longest = &mut longest[usize::from(leases - 1)];
            *longest = u8::try_from(share).unwrap_or(u8::MAX).max(*longest);
        }
    }

    /// Returns how long the locks of the class `leases` are reserved. That many leases last for `rounded`.
    pub(crate) fn reservation(&self, leases: u8, rounded: Duration) -> Duration {
        let share = self.longest.map(|longest| longest[usize::from(leases - 1)]).filter(|share| *share != 0);
        share.map_or(rounded, |share| rounded * share.into() / u8::MAX.into())
    }

    /// Returns the counters that are not zero, with their indexes.
    pub(crate) fn counters(&self) -> impl Iterator<Item = (u16, Counter)> {
        (0..)
            .zip(&self.counters)
            .filter(|(_, byte)| **byte != 0)
            .map(|(index, byte)| (index, Counter::from_byte(*byte)))
    }

    fn get(&self, index: u16) -> Counter {
        Counter::from_byte(self.counters.get(usize::from(index)).copied().unwrap_or(0))
    }

    fn set(&mut self, index: u16, counter: Counter) {
        let index = usize::from(index);
        self.counters.resize(self.counters.len().max(index + 1), 0);
        self.counters[index] = counter.to_byte();

        let used = self.counters.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        self.counters.truncate(used);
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
        self.counters.resize(self.counters.len().max(len.into()), 0);
        for byte in &mut self.counters[..len.into()] {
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
        self.longest = match (self.longest, other.longest) {
            _ if self.counters.is_empty() => other.longest,
            _ if other.counters.is_empty() => self.longest,
            (Some(local), Some(other)) => Some(core::array::from_fn(|class| local[class].max(other[class]))),
            (None, _) | (_, None) => None,
        };

        for (index, Counter { count, leases }) in other.counters() {
            let local = self.get(index);
            self.set(index, Counter { count: local.count.max(count), leases: local.leases.max(leases) });
        }
    }

    /// Returns the shortest encoding.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = self.encode_counters();
        if let Some(longest) = self.longest {
            bytes[0] |= EXACT_FLAG;
            bytes.splice(1..1, longest);
        }
        bytes
    }

    fn encode_counters(&self) -> Vec<u8> {
        let is_saturated = self.counters.len() == usize::from(Self::COUNTERS)
            && self.counters.iter().all(|byte| byte & Counter::SATURATED == Counter::SATURATED);
        let base = if is_saturated { self.counters.iter().copied().min().unwrap_or(0) } else { 0 };

        let used = self.counters.iter().filter(|byte| **byte != base).count();
        if used * SPARSE_ENTRY_BYTES < usize::from(Self::COUNTERS) {
            let mut bytes =
                if is_saturated { Vec::from([SATURATED_FORMAT, base]) } else { Vec::from([SPARSE_FORMAT]) };
            for (index, counter) in self.counters().filter(|(_, counter)| counter.to_byte() != base) {
                bytes.put_u16(index);
                bytes.put_u8(counter.to_byte());
            }
            return bytes;
        }

        let mut bytes = alloc::vec![0; DENSE_BYTES];
        bytes[0] = DENSE_FORMAT;
        bytes[1..=self.counters.len()].copy_from_slice(&self.counters);
        bytes
    }

    /// Decodes a summary. Empty input, an unknown format and an invalid encoding all return `None`, which
    /// means that the held locks are unknown.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        if !Self::is_exact(bytes) {
            return Self::decode_counters(bytes);
        }

        let (longest, counters) = bytes[1..].split_first_chunk()?;
        let counters = [&[bytes[0] & !EXACT_FLAG], counters].concat();
        Some(Self { longest: Some(*longest), ..Self::decode_counters(&counters)? })
    }

    fn decode_counters(bytes: &[u8]) -> Option<Self> {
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
            [DENSE_FORMAT, values @ ..] if bytes.len() == DENSE_BYTES => {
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
            is_exact: bool,
        ) {
            let mut summary = LockSummary::default();
            if is_exact {
                summary.make_exact();
            }
            for (index, count, leases) in locks {
                summary.add(index, count, leases);
                summary.note_reservation(leases, Duration::from_millis(index.into()), Duration::from_secs(1));
            }

            let bytes = summary.encode();
            prop_assert!(bytes.len() <= LockSummary::BYTES_MAX);
            prop_assert_eq!(LockSummary::decode(&bytes), Some(summary));
        }
    }

    // Rule E30.
    #[test]
    fn merged_summary_is_exact_only_if_each_one_with_locks_is() {
        const ROUNDED: Duration = Duration::from_millis(510);
        let summary = |millis: Option<u64>| {
            let mut summary = LockSummary::default();
            summary.add(7, 1, 1);
            if let Some(millis) = millis {
                summary.make_exact();
                summary.note_reservation(1, Duration::from_millis(millis), ROUNDED);
            }
            summary
        };
        let merged = |summaries: &[LockSummary]| {
            let mut merged = LockSummary::default();
            summaries.iter().for_each(|summary| merged.merge(summary));
            merged.reservation(1, ROUNDED).as_millis()
        };

        assert_eq!(merged(&[summary(Some(39)), LockSummary::default(), summary(Some(30))]), 40);
        assert_eq!(merged(&[summary(Some(40)), summary(None)]), 510);
        assert_eq!(merged(&[summary(None), summary(Some(40))]), 510);
        assert_eq!(summary(Some(258)).encode(), [0x11, 129, 0, 0, 0, 7, 0, 1]);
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
