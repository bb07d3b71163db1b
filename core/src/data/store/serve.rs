//! Responds to the pulls of other members (rules D1 and D3).

use alloc::vec::Vec;

use super::Store;
use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::data::broadcast::{Broadcast, StorePayload, has_delegates};
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;
use crate::wire::{Position, Segment, StoreWrite};

/// The maximum size of the response to one pull request, for all requested maps together.
const RESPONSE_BYTES_MAX: usize = 48 * 1_024;
/// The minimum share of one map in a response.
const SHARE_BYTES_MIN: usize = 1_024;

impl Store {
    /// Responds to a pull. Each requested map gets an equal share of the response.
    pub(super) fn serve(
        &mut self,
        to: NodeId,
        positions: &[Position],
        broadcast: &Broadcast,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let owed = self.owed_versions(to, broadcast, peers);
        let requests = || positions.iter().enumerate().filter(|(_, position)| !position.is_gap_end());
        let share = (RESPONSE_BYTES_MAX / requests().count().max(1)).max(SHARE_BYTES_MIN);

        for (index, &position) in requests() {
            if position.from == Position::WITHHELD {
                self.serve_withheld(to, position, share, peers, cx);
                continue;
            }

            let owed = owed.get(&position.owner).copied();
            if owed.is_some_and(|owed| owed <= position.from) {
                continue;
            }

            let gap_end = positions.get(index + 1).and_then(|next| next.gap_end_of(position));
            let gap_end = gap_end.into_iter().chain(owed).min();
            if let Some(bytes) = self.encode_response(position, gap_end, share, peers, cx) {
                let id = StoreWrite::for_content(position.owner, position.epoch, self.rng.next_u64(), &bytes);
                self.outgoing.push_back(StorePayload { id, to: Some(to), bytes });
                cx.stats.maps_served += 1;
            }
        }
    }

    /// Returns, for each map, the version after which this node's pushes to a member continue (rule C17).
    fn owed_versions(&self, to: NodeId, broadcast: &Broadcast, peers: Peers<'_>) -> SortedMap<NodeId, u64> {
        let mut owed = SortedMap::from_iter(self.local.unsent.then_some((self.me, self.local.sent)));
        for (owner, bytes) in broadcast.owed_store_payloads(to, peers) {
            if let Ok(Segment { from, .. }) = Segment::read(bytes) {
                owed.entry(owner).and_modify(|first| *first = from.min(*first)).or_insert(from);
            }
        }
        owed
    }

    /// Encodes about `limit` bytes of the versions that a member lacks, unless it gets no response.
    fn encode_response(
        &mut self,
        Position { owner, epoch, floor, from }: Position,
        gap_end: Option<u64>,
        limit: usize,
        peers: Peers<'_>,
        cx: &Ctx<'_>,
    ) -> Option<Vec<u8>> {
        let map = &self.maps.get(&owner)?.map;
        if map.epoch != epoch || map.version <= from {
            return None;
        }
        if owner == self.me
            && !self.local.admit_pull(from, has_delegates(owner, &cx.config.broadcast, peers), cx.now)
        {
            return None;
        }

        // Tombstones up to version `map.floor` are purged, so a reader that may have missed them must start
        // from the beginning (rule D1).
        if from < map.floor && floor != map.floor {
            return Some(map.encode_segment(0, limit, cx.now));
        }
        Some(map.encode_range(from, gap_end.unwrap_or(map.version), limit, cx.now))
    }
}
