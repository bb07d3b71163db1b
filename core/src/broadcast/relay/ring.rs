//! The ring on which the members lie, and the way in which an arc of it is split among delegates (range-splitting broadcast:
//! El-Ansary, Alima, Brand, Haridi, IPTPS 2003).
//!
//! A position is a frozen hash of the zone, and behind it one of the id, so the members of a zone lie on one arc. Every node
//! computes the ring from its own view. The parts of a split cover the whole arc and not a list of members, so a member that the
//! splitting node does not know is reached if a delegate knows it.

use alloc::vec::Vec;

use smallvec::SmallVec;

use crate::base::id::{HASH_OF_NOTHING, NodeId, hash64};
use crate::membership::Peers;
use crate::wire::RingArc;

/// The number of bits of a position that the id takes; the zone takes the others.
const ID_BITS: u32 = 48;

/// The position of a member.
pub(in crate::broadcast) fn position(id: NodeId, zone: &str) -> u64 {
    let zone = if zone.is_empty() { HASH_OF_NOTHING } else { hash64(zone.as_bytes()) };
    zone >> ID_BITS << ID_BITS | hash64(&id.0.to_le_bytes()) >> (u64::BITS - ID_BITS)
}

/// The other members in the order of their positions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::broadcast) struct Ring {
    /// The version of the view that the ring was made from.
    version: Option<u64>,
    /// The position of this node, which is not among the members.
    own: u64,
    members: Vec<(u64, NodeId)>,
    /// The arc on which nobody was found last, and the version of the view then. The next message mostly comes with the same arc.
    empty: Option<(RingArc, u64)>,
    /// The arc that was split last, and its parts.
    split: Option<(RingArc, Split)>,
    parts: Vec<Part>,
}

/// A part of an arc, and the members on it, as places in the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::broadcast) struct Part {
    pub(in crate::broadcast) arc: RingArc,
    start: usize,
    end: usize,
}

/// How an arc is split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::broadcast) struct Split {
    /// A position that belongs to no part, beside that of the node that splits.
    pub(in crate::broadcast) around: Option<u64>,
    /// About how many parts there may be at most.
    pub(in crate::broadcast) parts: usize,
    /// Whether a part should lie in one zone.
    pub(in crate::broadcast) by_zone: bool,
}

/// The least number of parts with which `count` members are reached in as few steps as with `most` parts.
fn fan(count: usize, most: usize) -> usize {
    let most = most.max(2);
    let (mut depth, mut reach) = (1, most);
    while reach < count {
        reach = reach.saturating_mul(most);
        depth += 1;
    }
    (1..most).find(|parts| parts.saturating_pow(depth) >= count).unwrap_or(most)
}

impl Ring {
    #[cfg(test)]
    pub(in crate::broadcast) fn of(mut members: Vec<(u64, NodeId)>) -> Self {
        members.sort_unstable();
        Self { members, ..Self::default() }
    }

    /// Rebuilds the ring if the view has changed.
    #[inline]
    pub(in crate::broadcast) fn follow(&mut self, peers: Peers<'_>, me: NodeId) {
        if self.version != Some(peers.version()) {
            self.renew(peers, me);
        }
    }

    fn renew(&mut self, peers: Peers<'_>, me: NodeId) {
        self.own = position(me, peers.zone(me));
        self.version = Some(peers.version());
        self.members.clear();
        self.members.reserve_exact(peers.others());
        self.members.extend(peers.receivers_with_zones().map(|(id, zone)| (position(id, zone), id)));
        self.members.sort_unstable();
        self.split = None;
    }

    /// Whether no other member is known on an arc.
    #[inline]
    pub(in crate::broadcast) fn is_empty(&mut self, arc: RingArc, peers: Peers<'_>, me: NodeId) -> bool {
        self.empty == Some((arc, peers.version())) || self.find_empty(arc, peers, me)
    }

    /// Most members pass a message on to nobody. So the first question about a view is answered by a walk, and only the second one is
    /// worth the ring.
    fn find_empty(&mut self, arc: RingArc, peers: Peers<'_>, me: NodeId) -> bool {
        let version = peers.version();
        let is_first = self.version != Some(version) && self.empty.is_none_or(|(_, then)| then != version);
        let is_empty = if is_first {
            !peers.receivers_with_zones().any(|(id, zone)| arc.contains(position(id, zone)))
        } else {
            self.follow(peers, me);
            self.part(arc.first, arc.last).len() == 0
        };
        if is_empty {
            self.empty = Some((arc, version));
        }
        is_empty
    }

    /// Whether this node lies on an arc.
    pub(in crate::broadcast) const fn is_on(&self, arc: RingArc) -> bool {
        arc.contains(self.own)
    }

    /// The number of other members on an arc.
    pub(in crate::broadcast) fn count(&self, arc: RingArc) -> usize {
        self.part(arc.first, arc.last).len()
    }

    pub(in crate::broadcast) fn members(&self) -> &[(u64, NodeId)] {
        &self.members
    }

    fn part(&self, first: u64, last: u64) -> Part {
        let start = self.members.partition_point(|(position, _)| *position < first);
        let end = self.members.partition_point(|(position, _)| *position <= last);
        Part { arc: RingArc { first, last }, start, end: end.max(start) }
    }

    /// Splits an arc into [`parts`](Self::parts) of about equally many members. Parts without a known member are left out (rule C9).
    pub(in crate::broadcast) fn split(&mut self, arc: RingArc, cut: Split) {
        if self.split != Some((arc, cut)) {
            self.parts = self.compute(arc, cut);
            self.split = Some((arc, cut));
        }
    }

    /// The parts of the arc that was split last.
    pub(in crate::broadcast) fn parts(&self) -> &[Part] {
        &self.parts
    }

    fn compute(&self, arc: RingArc, cut: Split) -> Vec<Part> {
        let around = [Some(self.own), cut.around].into_iter().flatten();
        let mut around: SmallVec<[u64; 2]> = around.filter(|position| arc.contains(*position)).collect();
        around.sort_unstable();
        let (mut sides, mut first) = (SmallVec::<[Part; 3]>::new(), Some(arc.first));
        for position in around {
            if let Some(begin) = first.filter(|begin| *begin < position) {
                sides.push(self.part(begin, position - 1));
            }
            first = position.checked_add(1).filter(|next| *next <= arc.last);
        }
        sides.extend(first.map(|first| self.part(first, arc.last)));
        if cut.by_zone { self.split_zones(&sides, cut.parts) } else { self.balance(&sides, cut.parts) }
    }

    /// Splits each side into parts, in proportion to its members.
    fn balance(&self, sides: &[Part], most: usize) -> Vec<Part> {
        let count: usize = sides.iter().map(Part::len).sum();
        let parts = fan(count, most);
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
    fn split_zones(&self, sides: &[Part], most: usize) -> Vec<Part> {
        let own = self.own >> ID_BITS;
        let (mut near, mut far) = (Vec::new(), Vec::new());
        for side in sides {
            let mut start = side.start;
            while start < side.end {
                let zone = self.members[start].0 >> ID_BITS;
                let end =
                    self.members.partition_point(|(position, _)| position >> ID_BITS <= zone).min(side.end);
                let first = if start == side.start { side.arc.first } else { zone << ID_BITS };
                // What lies between two zones belongs to the former one.
                let last = self.members.get(end).filter(|_| end < side.end);
                let last = last.map_or(side.arc.last, |(next, _)| (next >> ID_BITS << ID_BITS) - 1);
                let part = Part { arc: RingArc { first, last }, start, end };
                if zone == own {
                    near.push(part)
                } else {
                    far.push(part)
                }
                start = end;
            }
        }
        let together = far.len().div_ceil(most.max(1)).max(1);
        let mut all = self.balance(&near, most);
        for zones in far.chunks(together) {
            // Zones with a position between them that belongs to no part stay apart.
            let mut joined = zones[0];
            for zone in &zones[1..] {
                if joined.arc.last.checked_add(1) == Some(zone.arc.first) {
                    (joined.arc.last, joined.end) = (zone.arc.last, zone.end);
                } else {
                    all.push(core::mem::replace(&mut joined, *zone));
                }
            }
            all.push(joined);
        }
        all
    }

    /// The delegate of a part: of its members one that `is_fit`, the first from a place that `draw` gives.
    pub(in crate::broadcast) fn delegate(
        &self,
        part: &Part,
        draw: u64,
        is_fit: impl Fn(NodeId) -> bool,
    ) -> NodeId {
        /// The number of members that are tried.
        const TRIES: usize = 8;
        let members = &self.members[part.start..part.end];
        let start =
            usize::try_from((u128::from(draw) * members.len() as u128) >> 64).expect("below the length");
        let from_there = |step: usize| members[(start + step) % members.len()].1;
        let mut tried = (0..members.len().min(TRIES)).map(from_there);
        tried.find(|id| is_fit(*id)).unwrap_or_else(|| from_there(0))
    }
}

impl Part {
    pub(in crate::broadcast) const fn len(&self) -> usize {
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
    fn a_split_takes_as_few_steps_as_the_widest_one_with_as_few_parts_as_possible() {
        assert_eq!(
            [1, 2, 12, 13, 144, 145, 1_000, 10_000].map(|count| fan(count, 12)),
            [1, 2, 12, 4, 12, 6, 10, 10]
        );
    }

    proptest! {
        // Rule C9.
        #[test]
        fn the_parts_cover_an_arc_once_except_for_the_positions_around_which_it_is_cut(
            members in 1..200_u64, zones in 1..9_u64, parts in 2..13_usize, ends in any::<(u64, u64)>(),
            cuts in (1..200_u64, prop::option::of(1..200_u64)), by_zone in any::<bool>()
        ) {
            let mut ring = ring(zones, members);
            let arc = RingArc { first: ends.0.min(ends.1), last: ends.0.max(ends.1) };
            let position_of = |id: u64| position(NodeId(id), &format!("zone {}", id % zones));
            let (own, around) = (position_of(cuts.0), cuts.1.map(position_of));
            // A node is not on its own ring.
            ring.own = own;
            ring.members.retain(|(position, _)| *position != own);
            ring.split(arc, Split { around, parts, by_zone });
            let split = ring.parts();
            for (position, id) in &ring.members {
                let holders = split.iter().filter(|part| part.arc.contains(*position)).count();
                let expected = arc.contains(*position) && around != Some(*position);
                prop_assert_eq!(holders, usize::from(expected), "{}", id);
            }
            for position in [Some(own), around].into_iter().flatten() {
                prop_assert!(split.iter().all(|part| !part.arc.contains(position)), "no part contains the node that splits");
            }
            prop_assert!(by_zone || split.len() <= parts + 3);
            for part in split {
                let delegate = ring.delegate(part, u64::MAX / 3, |_| false);
                let place = ring.members.iter().find(|(_, id)| *id == delegate).expect("a member");
                prop_assert!(part.arc.contains(place.0));
            }
        }
    }

    #[test]
    fn a_part_lies_in_one_zone_if_zones_are_preferred() {
        let mut ring = ring(5, 100);
        let own = ring.members.remove(0).0;
        ring.own = own;
        ring.split(RingArc::RING, Split { around: None, parts: 12, by_zone: true });
        let split = ring.parts();
        let zones_of = |part: &Part| {
            let mut zones: Vec<u64> =
                ring.members[part.start..part.end].iter().map(|(at, _)| at >> ID_BITS).collect();
            zones.dedup();
            zones
        };
        assert!(split.iter().all(|part| zones_of(part).len() == 1));
        assert_eq!(
            split.iter().filter(|part| zones_of(part) != [own >> ID_BITS]).count(),
            4,
            "one for each other zone"
        );
    }

    // Rule C11.
    #[test]
    fn a_delegate_is_fit_if_one_of_the_next_members_is() {
        let ring = ring(1, 20);
        let part = ring.part(0, u64::MAX);
        let chosen = ring.delegate(&part, 0, |id| id == ring.members[3].1);
        assert_eq!(chosen, ring.members[3].1);
    }
}
