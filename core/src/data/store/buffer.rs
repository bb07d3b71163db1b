//! The segments of one map that have arrived before their predecessors (rule D3).
//!
//! While a busy map is pulled, its new writes collect here. The pull then only has to reach the first of them,
//! instead of chasing the owner.

use alloc::boxed::Box;
use core::time::Duration;

use serde::Serialize;

use crate::base::sorted::SortedMap;
use crate::base::time::Time;

/// The memory that a segment takes in addition to its bytes.
const OVERHEAD_BYTES: usize = 96;
/// A shorter run of segments is pulled again, which costs less than a round trip for the next gap.
const SPARED_RUN_BYTES_MIN: usize = 4 << 10;

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct ReceivedSegment {
    bytes: Box<[u8]>,
    received_at: Time,
    /// The time from which its TTLs count.
    encoded_at: Time,
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Buffer {
    /// The segments by their epoch and their range of versions.
    segments: SortedMap<(u64, u64, u64), ReceivedSegment>,
    bytes: usize,
}

impl Buffer {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns when the segment after the first gap was received, or `None` if there is no gap.
    pub(super) fn gap_found_at(&self) -> Option<Time> {
        self.segments.first_key_value().map(|(_, segment)| segment.received_at)
    }

    /// Returns the version at which a pull can stop, because a long unbroken run of segments follows it.
    pub(super) fn gap_end(&self, epoch: u64) -> Option<u64> {
        let mut run = 0..0;
        let mut run_bytes = 0;

        for (&(_, from, to), ReceivedSegment { bytes, .. }) in
            self.segments.range((epoch, 0, 0)..=(epoch, u64::MAX, u64::MAX))
        {
            if from > run.end {
                run.start = from;
                run_bytes = 0;
            }
            run.end = run.end.max(to);
            run_bytes += bytes.len();

            if run_bytes >= SPARED_RUN_BYTES_MIN {
                return Some(run.start);
            }
        }
        None
    }

    pub(super) fn insert(
        &mut self,
        epoch: u64,
        (from, to): (u64, u64),
        bytes: &[u8],
        age: Duration,
        now: Time,
    ) {
        self.segments.entry((epoch, from, to)).or_insert_with(|| {
            self.bytes += bytes.len() + OVERHEAD_BYTES;
            ReceivedSegment { bytes: bytes.into(), received_at: now, encoded_at: now - age }
        });
    }

    /// Removes a segment that begins at or before this version, and drops those of earlier epochs.
    pub(super) fn pop(&mut self, epoch: u64, version: u64) -> Option<(Box<[u8]>, Time)> {
        while self.segments.first_key_value().is_some_and(|((first_epoch, ..), _)| *first_epoch < epoch) {
            self.drop_earliest();
        }

        let first = self.segments.first_entry().filter(|first| *first.key() <= (epoch, version, u64::MAX))?;
        let ReceivedSegment { bytes, encoded_at, .. } = first.remove();
        self.bytes -= bytes.len() + OVERHEAD_BYTES;
        Some((bytes, encoded_at))
    }

    /// Drops the earliest segment, and returns the bytes that this has freed.
    pub(super) fn drop_earliest(&mut self) -> usize {
        let freed = self.segments.pop_first().map_or(0, |(_, segment)| segment.bytes.len() + OVERHEAD_BYTES);
        self.bytes -= freed;
        freed
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    /// Returns a buffer with segments of one version each, whose only byte is the version that precedes them.
    fn buffer(segments: &[(u64, u8)]) -> Buffer {
        let mut buffer = Buffer::default();
        for &(epoch, from) in segments {
            buffer.insert(epoch, (from.into(), u64::from(from) + 1), &[from], Duration::ZERO, Time::ZERO);
        }
        buffer
    }

    // Rule D3.
    #[test]
    fn pull_ends_before_the_first_long_run() {
        let mut buffer = Buffer::default();
        for (from, gap_end) in [(3, None), (7, None), (8, Some(7)), (4, Some(3))] {
            buffer.insert(1, (from, from + 1), &[0; SPARED_RUN_BYTES_MIN / 2], Duration::ZERO, Time::ZERO);
            assert_eq!(buffer.gap_end(1), gap_end);
        }
        assert_eq!(buffer.gap_end(2), None);
    }

    // Rule D3.
    #[test]
    fn segments_leave_in_order_up_to_the_first_gap() {
        let mut buffer = buffer(&[(2, 9), (2, 6), (1, 4), (2, 5), (2, 5), (3, 1)]);
        let popped: Vec<u8> = (5..).map_while(|version| Some(buffer.pop(2, version)?.0[0])).collect();

        assert_eq!(popped, [5, 6]);
        assert_eq!(buffer.bytes(), 2 * (1 + OVERHEAD_BYTES));
    }
}
