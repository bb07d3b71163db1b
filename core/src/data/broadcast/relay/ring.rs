//! The ring of members, and the splitting of an arc among delegates (range-splitting broadcast: El-Ansary,
//! Alima, Brand, Haridi, IPTPS 2003).
//!
//! A position is a stable hash of the zone followed by a hash of the id, so each zone forms one arc. Every
//! node computes the ring from its own view. Parts are ranges of positions rather than lists of members, so a
//! member unknown to the splitting node is reached if a delegate knows it.

use alloc::vec::Vec;

use smallvec::SmallVec;

use crate::base::id::{EMPTY_HASH, NodeId, hash64};
use crate::membership::swim::Peers;
use crate::wire::RingArc;

/// The number of low bits of a position that come from the id. The rest come from the zone.
const ID_BITS: u32 = 48;

/// Returns the position of a member on the ring.
pub(in crate::data::broadcast) fn position(id: NodeId, zone: &str) -> u64 {
    let zone = if zone.is_empty() { EMPTY_HASH } else { hash64(zone.as_bytes()) };
    zone >> ID_BITS << ID_BITS | hash64(&id.0.to_le_bytes()) >> (u64::BITS - ID_BITS)
}

/// The other members in the order of their positions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::data::broadcast) struct Ring {
    /// The version of the view that the ring was made from.
    version: Option<u64>,
    /// The position of this node, which `members` does not include.
    local_position: u64,
    members: Vec<(u64, NodeId)>,
    /// The last ring range that was found to have no members, and the view version at that time. It is cached
    /// because the next message usually has the same range.
    empty: Option<(RingArc, u64)>,
    /// The arc that was split last, and its parts.
    split: Option<(RingArc, Split)>,
    parts: Vec<Part>,
}

/// A part of an arc (a range of ring positions), with the index range of its members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::data::broadcast) struct Part {
    pub(in crate::data::broadcast) arc: RingArc,
    start: usize,
    end: usize,
}

/// How an arc is split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::data::broadcast) struct Split {
    /// A position to exclude from all parts, in addition to this node's position.
    pub(in crate::data::broadcast) excluded_position: Option<u64>,
    /// The approximate maximum number of parts.
    pub(in crate::data::broadcast) parts: usize,
    /// Whether a part should lie in one zone.
    pub(in crate::data::broadcast) by_zone: bool,
}

/// Returns the smallest fan-out that reaches `count` members in as few steps as a fan-out of `parts_max`.
pub(super) fn min_fanout(count: usize, parts_max: usize) -> usize {
    let parts_max = parts_max.max(2);
    let mut depth = 1;
    let mut reach = parts_max;
    while reach < count {
        reach = reach.saturating_mul(parts_max);
        depth += 1;
    }
    (1..parts_max).find(|parts| parts.saturating_pow(depth) >= count).unwrap_or(parts_max)
}

impl Ring {
    #[cfg(test)]
    pub(in crate::data::broadcast) fn of(mut members: Vec<(u64, NodeId)>) -> Self {
        members.sort_unstable();
        Self { members, ..Self::default() }
    }

    /// Rebuilds the ring if the view has changed.
    #[inline]
    pub(in crate::data::broadcast) fn refresh(&mut self, peers: Peers<'_>, me: NodeId) {
        if self.version != Some(peers.version()) {
            self.rebuild(peers, me);
        }
    }

    fn rebuild(&mut self, peers: Peers<'_>, me: NodeId) {
        self.local_position = position(me, peers.zone(me));
        self.version = Some(peers.version());
        self.members.clear();
        self.members.reserve_exact(peers.others());
        self.members.extend(peers.receivers_with_zones().map(|(id, zone)| (position(id, zone), id)));
        self.members.sort_unstable();
        self.split = None;
    }

    /// Whether no other member is known on an arc.
    #[inline]
    pub(in crate::data::broadcast) fn is_empty(
        &mut self,
        arc: RingArc,
        peers: Peers<'_>,
        me: NodeId,
    ) -> bool {
        self.empty == Some((arc, peers.version())) || self.compute_is_empty(arc, peers, me)
    }

    /// Checks whether an arc has no members. Most nodes are leaves of the relay tree and need no ring, so the
    /// first check after a view change scans the member list, and only the second check builds the ring.
    fn compute_is_empty(&mut self, arc: RingArc, peers: Peers<'_>, me: NodeId) -> bool {
        let version = peers.version();
        let is_first = self.version != Some(version) && self.empty.is_none_or(|(_, then)| then != version);
        let is_empty = if is_first {
            !peers.receivers_with_zones().any(|(id, zone)| arc.contains(position(id, zone)))
        } else {
            self.refresh(peers, me);
            self.part(arc.first, arc.last).len() == 0
        };

        if is_empty {
            self.empty = Some((arc, version));
        }
        is_empty
    }

    /// Whether this node lies on an arc.
    pub(in crate::data::broadcast) const fn contains_local_node(&self, arc: RingArc) -> bool {
        arc.contains(self.local_position)
    }

    /// The number of other members on an arc.
    pub(in crate::data::broadcast) fn count(&self, arc: RingArc) -> usize {
        self.part(arc.first, arc.last).len()
    }

    pub(in crate::data::broadcast) fn members(&self) -> &[(u64, NodeId)] {
        &self.members
    }

    fn part(&self, first: u64, last: u64) -> Part {
        let start = self.members.partition_point(|(position, _)| *position < first);
        let end = self.members.partition_point(|(position, _)| *position <= last);
        Part { arc: RingArc { first, last }, start, end: end.max(start) }
    }

    /// Splits an arc into [`parts`](Self::parts) of similar size, omitting those without a known member (rule
    /// C9).
    pub(in crate::data::broadcast) fn split(&mut self, arc: RingArc, split: Split) {
        if self.split != Some((arc, split)) {
            self.parts = self.compute_parts(arc, split);
            self.split = Some((arc, split));
        }
    }

    /// The parts of the arc that was split last.
    pub(in crate::data::broadcast) fn parts(&self) -> &[Part] {
        &self.parts
    }

    fn compute_parts(&self, arc: RingArc, split: Split) -> Vec<Part> {
        let positions = [Some(self.local_position), split.excluded_position].into_iter().flatten();
        let mut excluded: SmallVec<u64, 2> = positions.filter(|position| arc.contains(*position)).collect();
        excluded.sort_unstable();

        let mut sides = SmallVec::<Part, 3>::new();
        let mut first = Some(arc.first);
        for position in excluded {
            if let Some(begin) = first.filter(|begin| *begin < position) {
                sides.push(self.part(begin, position - 1));
            }
            first = position.checked_add(1).filter(|next| *next <= arc.last);
        }
        sides.extend(first.map(|first| self.part(first, arc.last)));

        if split.by_zone { self.split_zones(&sides, split.parts) } else { self.balance(&sides, split.parts) }
    }

    /// Splits the ring ranges in `sides` into parts. A range with more members gets proportionally more
    /// parts.
    fn balance(&self, sides: &[Part], parts_max: usize) -> Vec<Part> {
        let count: usize = sides.iter().map(Part::len).sum();
        let parts = min_fanout(count, parts_max);

        let mut all = Vec::new();
        for side in sides.iter().filter(|side| side.len() > 0) {
            let share = ((parts * side.len() + count / 2) / count).clamp(1, side.len());
            let start = |part: usize| side.start + side.len() * part / share;
            for part in 0..share {
                let first = if part == 0 { side.arc.first } else { self.members[start(part)].0 };
                let last =
                    if part + 1 == share { side.arc.last } else { self.members[start(part + 1)].0 - 1 };
                let arc = RingArc { first, last: last.max(first) };
                all.push(Part { arc, start: start(part), end: start(part + 1) });
            }
        }
        all
    }

    /// Splits the local zone evenly, and makes one part of each other zone. If there are many zones,
    /// neighbours share a part.
    fn split_zones(&self, sides: &[Part], parts_max: usize) -> Vec<Part> {
        let local_position = self.local_position >> ID_BITS;
        let mut local_zone = Vec::new();
        let mut remote_zones = Vec::new();

        for side in sides {
            let mut start = side.start;
            while start < side.end {
                let zone = self.members[start].0 >> ID_BITS;
                let end =
                    self.members.partition_point(|(position, _)| position >> ID_BITS <= zone).min(side.end);
                let first = if start == side.start { side.arc.first } else { zone << ID_BITS };
                // The gap between two zones belongs to the preceding zone.
                let last = if end < side.end { self.members.get(end) } else { None };
                let last = last.map_or(side.arc.last, |(next, _)| (next >> ID_BITS << ID_BITS) - 1);

                let part = Part { arc: RingArc { first, last }, start, end };
                if zone == local_position {
                    local_zone.push(part)
                } else {
                    remote_zones.push(part)
                }
                start = end;
            }
        }

        let zones_per_part = remote_zones.len().div_ceil(parts_max.max(1)).max(1);
        let mut all = self.balance(&local_zone, parts_max);
        for zones in remote_zones.chunks(zones_per_part) {
            // Zones that are separated by an excluded position are not merged.
            let mut joined = zones[0];
            for zone in &zones[1..] {
                if joined.arc.last.checked_add(1) == Some(zone.arc.first) {
                    joined.arc.last = zone.arc.last;
                    joined.end = zone.end;
                } else {
                    all.push(core::mem::replace(&mut joined, *zone));
                }
            }
            all.push(joined);
        }
        all
    }

    /// Chooses the delegate of a part: the first reachable member, starting at an index derived from `random`.
    /// A member that is behind is chosen only if all reachable ones are.
    pub(in crate::data::broadcast) fn delegate(
        &self,
        part: &Part,
        random: u64,
        can_relay: impl Fn(NodeId) -> bool,
        is_reachable: impl Fn(NodeId) -> bool,
        is_behind: impl Fn(NodeId) -> bool,
    ) -> NodeId {
        /// The number of members that are tried.
        const CANDIDATES_MAX: usize = 8;
        let members = &self.members[part.start..part.end];
        let start = usize::try_from((u128::from(random) * members.len() as u128) >> 64)
            .expect("the index is below the length");
        let candidate = |step: usize| members[(start + step) % members.len()].1;
        if members.len() == 1 {
            return candidate(0);
        }

        let capable = || (0..members.len()).map(candidate).filter(|id| can_relay(*id));
        let reachable = || capable().take(CANDIDATES_MAX).filter(|id| is_reachable(*id));
        let eligible = reachable().find(|id| !is_behind(*id)).or_else(|| reachable().next());
        eligible.or_else(|| capable().next()).unwrap_or_else(|| candidate(0))
    }
}

impl Part {
    pub(in crate::data::broadcast) const fn len(&self) -> usize {
        self.end - self.start
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn ring(zones: u64, members: u64) -> Ring {
        let zone = |id: u64| format!("zone {}", id % zones);
        Ring::of((1..=members).map(NodeId).map(|id| (position(id, &zone(id.0)), id)).collect())
    }

    #[test]
    fn fanout_is_minimised_without_deepening_the_relay_tree() {
        assert_eq!(
            [1, 2, 12, 13, 144, 145, 1_000, 10_000].map(|count| min_fanout(count, 12)),
            [1, 2, 12, 4, 12, 6, 10, 10]
        );
    }

    proptest! {
        // Rule C9.
        #[test]
        fn each_member_of_a_split_range_is_in_exactly_one_part(
            members in 1..200_u64, zones in 1..9_u64, parts in 2..13_usize, ends in any::<(u64, u64)>(),
            excluded in (1..200_u64, prop::option::of(1..200_u64)), by_zone in any::<bool>()
        ) {
            let mut ring = ring(zones, members);
            let arc = RingArc { first: ends.0.min(ends.1), last: ends.0.max(ends.1) };
            let position_of = |id: u64| position(NodeId(id), &format!("zone {}", id % zones));
            let local_position = position_of(excluded.0);
            let excluded_position = excluded.1.map(position_of);

            // The ring lists only the other members, so none may have the local position.
            ring.local_position = local_position;
            ring.members.retain(|(position, _)| *position != local_position);
            ring.split(arc, Split { excluded_position, parts, by_zone });
            let split = ring.parts();

            for (position, id) in &ring.members {
                let holders = split.iter().filter(|part| part.arc.contains(*position)).count();
                let expected = arc.contains(*position) && excluded_position != Some(*position);
                prop_assert_eq!(holders, usize::from(expected), "{}", id);
            }
            for position in [Some(local_position), excluded_position].into_iter().flatten() {
                prop_assert!(split.iter().all(|part| !part.arc.contains(position)), "no part contains the node that splits");
            }
            prop_assert!(by_zone || split.len() <= parts + 3);

            for part in split {
                let delegate = ring.delegate(part, u64::MAX / 3, |_| true, |_| false, |_| false);
                let index = ring.members.iter().find(|(_, id)| *id == delegate).expect("a member");
                prop_assert!(part.arc.contains(index.0));
            }
        }
    }

    #[test]
    fn splitting_by_zone_keeps_each_part_within_one_zone() {
        let mut ring = ring(5, 100);
        let local_position = ring.members.remove(0).0;
        ring.local_position = local_position;
        ring.split(RingArc::RING, Split { excluded_position: None, parts: 12, by_zone: true });
        let split = ring.parts();

        let zones_of = |part: &Part| {
            let mut zones: Vec<u64> =
                ring.members[part.start..part.end].iter().map(|(at, _)| at >> ID_BITS).collect();
            zones.dedup();
            zones
        };
        assert!(split.iter().all(|part| zones_of(part).len() == 1));
        assert_eq!(
            split.iter().filter(|part| zones_of(part) != [local_position >> ID_BITS]).count(),
            4,
            "one for each other zone"
        );
    }

    // Rule C11.
    #[test]
    fn delegate_selection_skips_ineligible_members() {
        let ring = ring(1, 20);
        let part = ring.part(0, u64::MAX);
        let [first, second] = [3, 5].map(|index| ring.members[index].1);
        let is_reachable = |id| id == first || id == second;

        assert_eq!(ring.delegate(&part, 0, |_| true, is_reachable, |_| false), first);
        assert_eq!(ring.delegate(&part, 0, |_| true, is_reachable, |id| id == first), second);
        assert_eq!(
            ring.delegate(&part, 0, |_| true, is_reachable, |_| true),
            first,
            "slow is better than silent"
        );
    }
}
