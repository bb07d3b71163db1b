//! Repeats the fragments of relayed payloads and repairs that a receipt shows to be lost (rule C16).
//!
//! A payload is useless until all its fragments arrive. The relay would need a timeout, an offer and a request
//! to find the missing ones, and the repair a timeout and another request.

use alloc::collections::VecDeque;

use serde::Serialize;

use super::transmission::Transmission;
use crate::base::id::NodeId;
use crate::base::limits::FRAGMENT_BYTES;
use crate::base::time::Time;
use crate::data::broadcast::log::cache::Cache;
use crate::transport::congestion::Path;
use crate::wire::Message;

/// A fragment that was lost this often is left to the relay, which can give up or choose another route.
const LOSSES_MAX: u8 = 3;

/// Some fragments of the transmission with this number, or 0 for a repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Part {
    pub(super) number: u64,
    pub(super) fragments: Transmission,
    pub(super) losses: u8,
}

/// The congestion window bounds both lists, because lost parts are sent before new ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Repeats {
    /// The parts in flight, each with the number of its record in the path.
    in_flight: VecDeque<(u64, Part)>,
    lost: VecDeque<Part>,
}

impl Repeats {
    pub(super) fn has_lost(&self) -> bool {
        !self.lost.is_empty()
    }

    /// Returns the record of the latest part in flight.
    pub(super) fn last_record(&self) -> Option<u64> {
        self.in_flight.back().map(|(record, _)| *record)
    }

    /// Whether a part of a transmission is in flight, or will be repeated.
    pub(super) fn contains(&self, number: u64) -> bool {
        self.lost.iter().chain(self.in_flight.iter().map(|(_, part)| part)).any(|part| part.number == number)
    }

    /// Adds what fits of a part to a datagram, and returns the rest.
    pub(super) fn send(
        &mut self,
        mut part: Part,
        to: NodeId,
        path: &mut Path,
        cache: &mut Cache,
        now: Time,
        push: &mut impl FnMut(&Message<'_>) -> bool,
    ) -> Option<Transmission> {
        let mut rest = part.fragments;
        let is_complete = rest.send(to, path, cache, now, push);

        part.fragments.fragment_mask &= !rest.fragment_mask;
        if part.fragments.fragment_mask != 0
            && rest.is_relayed_or_requested()
            && cache.get(rest.handle).is_some_and(|cached| cached.len() > FRAGMENT_BYTES)
        {
            self.in_flight.push_back((path.next_record(), part));
        }
        (!is_complete).then_some(rest)
    }

    /// Adds the lost parts to a datagram, and returns whether all have fitted.
    pub(super) fn pack(
        &mut self,
        to: NodeId,
        path: &mut Path,
        cache: &mut Cache,
        now: Time,
        push: &mut impl FnMut(&Message<'_>) -> bool,
    ) -> bool {
        while let Some(part) = self.lost.pop_front() {
            if let Some(fragments) = self.send(part, to, path, cache, now, push) {
                self.lost.push_front(Part { fragments, ..part });
                return false;
            }
        }
        true
    }

    /// Forgets the parts whose records the path has removed, except those of the `lost` records.
    pub(super) fn resolve(&mut self, path: &Path, lost: &[u64]) {
        while let Some(&(record, part)) = self.in_flight.front()
            && record < path.first_record()
        {
            self.in_flight.pop_front();
            let losses = part.losses + 1;
            if losses < LOSSES_MAX && lost.binary_search(&record).is_ok() {
                self.lost.push_back(Part { losses, ..part });
            }
        }

        // A node cannot afford these buffers for every member.
        if self.in_flight.is_empty() && self.lost.is_empty() {
            *self = Self::default();
        }
    }
}
