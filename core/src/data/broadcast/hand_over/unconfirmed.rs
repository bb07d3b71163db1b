//! The messages that a member must hand over before it leaves (rule C20).

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::data::broadcast::log::Log;
use crate::data::broadcast::log::seen::Ranges;
use crate::wire::Run;

/// An origin, and one of its epochs.
pub(super) type EpochId = (NodeId, u64);

/// The local messages that no other member is known to have, and those that this member has confirmed to a
/// leaving one. No entry is empty.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::data::broadcast) struct Unconfirmed(SortedMap<EpochId, Ranges>);

impl Unconfirmed {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn epochs(&self) -> impl Iterator<Item = EpochId> {
        self.0.keys().copied()
    }

    pub(super) fn get(&self, epoch: EpochId) -> Option<&Ranges> {
        self.0.get(&epoch)
    }

    /// Returns the shortest run that contains all messages of an epoch.
    pub(super) fn span(&self, (origin, epoch): EpochId) -> Option<Run> {
        let ranges = self.get((origin, epoch))?.as_slice();
        Some(Run { origin, epoch, first: ranges.first()?.0, last: ranges.last()?.1 })
    }

    pub(super) fn add(&mut self, Run { origin, epoch, first, last }: Run) {
        let ranges = self.0.entry((origin, epoch)).or_default();
        ranges.remove(first, last);
        ranges.add(first, last);
    }

    pub(super) fn remove(&mut self, Run { origin, epoch, first, last }: Run) {
        let Some(ranges) = self.0.get_mut(&(origin, epoch)) else { return };
        ranges.remove(first, last);
        if ranges.is_empty() {
            self.forget((origin, epoch));
        }
    }

    pub(in crate::data::broadcast) fn forget(&mut self, epoch: EpochId) {
        self.0.remove(&epoch);
    }

    pub(in crate::data::broadcast) fn forget_origin(&mut self, id: NodeId) {
        self.0.retain(|(origin, _), _| *origin != id);
    }

    /// Forgets the messages that precede the first cached one of their epoch.
    pub(super) fn forget_uncached(&mut self, log: &Log) {
        self.0.retain(|(origin, epoch), ranges| {
            let first = log.get(*origin, *epoch).and_then(|epoch| epoch.cached(0, u64::MAX).next());
            ranges.remove(0, first.map_or(u64::MAX, |(seq, _)| seq - 1));
            !ranges.is_empty()
        });
    }
}
