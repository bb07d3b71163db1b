//! Which requests a majority round has covered, and the confirmations that wait for one (rule E38).
//!
//! ```text
//! request ─► next version ─► renewal with that version ─► majority ─► covered ─► grant or confirmation
//! ```
//!
//! A holder counts its lock from a covered request. The voters of that round have received a renewal since, so a
//! successor can count the reservation from the last renewal that its electors have received.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::Time;

/// The most datagrams that wait for a round. Further ones count as lost.
const WAITING_MAX: usize = 8_192;

/// A requesting process, and the send time of its request on its own clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Requester {
    pub(super) id: NodeId,
    pub(super) boot: u64,
    pub(super) sent: u64,
}

/// A request that waits for a round.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Uncovered {
    /// The version that the round must carry.
    version: u64,
    pub(super) requester: Requester,
    /// The encoded entries of each response that confirms locks.
    pub(super) confirmations: Vec<Vec<u8>>,
    /// Whether the request came through another member, so that its responses must be forwarded too (rule B24).
    pub(super) is_forwarded: bool,
}

/// The requests that one leader has received.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Coverage {
    waiting: VecDeque<Uncovered>,
    /// For each process, the send time of its latest covered request, and when that was covered.
    covered: SortedMap<(NodeId, u64), (u64, Time)>,
}

impl Coverage {
    pub(super) fn is_full(&self) -> bool {
        self.waiting.len() >= WAITING_MAX
    }

    /// Notes a request that has just arrived. Only later renewals may carry `version`.
    pub(super) fn on_request(&mut self, version: u64, requester: Requester, is_forwarded: bool) {
        self.waiting.push_back(Uncovered { version, requester, confirmations: Vec::new(), is_forwarded });
    }

    /// Holds responses to the latest request back until that is covered.
    pub(super) fn defer(&mut self, confirmations: Vec<Vec<u8>>) {
        if let Some(latest) = self.waiting.back_mut() {
            latest.confirmations = confirmations;
        }
    }

    /// Returns the requests that a majority has covered by acknowledging `version`.
    pub(super) fn take_covered(&mut self, version: u64, now: Time) -> Vec<Uncovered> {
        let len = self.waiting.partition_point(|request| request.version <= version);
        let requests: Vec<Uncovered> = self.waiting.drain(..len).collect();

        for Requester { id, boot, sent } in requests.iter().map(|request| request.requester) {
            let latest = self.covered.entry((id, boot)).or_insert((sent, now));
            *latest = (latest.0.max(sent), now);
        }
        requests
    }

    /// Returns the latest time up to `requester.sent` from which that process may count a lock.
    ///
    /// All requests of a process use one clock, so a covered one for any name will do.
    pub(super) fn covered(&self, requester: Requester) -> Option<Requester> {
        let (sent, _) = self.covered.get(&(requester.id, requester.boot))?;
        Some(Requester { sent: requester.sent.min(*sent), ..requester })
    }

    #[cfg(test)]
    #[cfg(any(clippy, not(debug_assertions)))]
    pub(super) fn forget_versions(&mut self) {
        let mut waiting = Vec::from(core::mem::take(&mut self.waiting));
        waiting.iter_mut().for_each(|request| request.version = 0);
        waiting.sort_by(|one, other| {
            (one.requester, &one.confirmations).cmp(&(other.requester, &other.confirmations))
        });
        waiting.dedup();
        self.waiting = waiting.into();

        // A process that is never forgotten can only get more grants.
        self.covered.values_mut().for_each(|(_, covered_at)| *covered_at = Time::MAX);
    }

    /// Forgets the processes that have sent nothing since `oldest`.
    pub(super) fn forget_before(&mut self, oldest: Time) {
        self.covered.retain(|_, (_, covered_at)| *covered_at >= oldest);
    }
}
