//! Placement of keys on members: weighted, zone-aware rendezvous hashing.
//!
//! Members of all releases must compute the same results, so nothing in this file may change its output.

use alloc::vec::Vec;

use crate::base::id::{NodeId, hash64};
use crate::base::sorted::SortedMap;

/// Chooses members for keys, for example the servers of a cache or the replicas of a record.
///
/// Placement needs no voters and sends no messages. Members with the same view compute the same owners, in
/// every release. When a member joins or leaves, only the keys that it gains or loses move.
///
/// Placement is not exclusive: members with different views can choose different owners. For that, use
/// [shards](crate::shards).
///
/// ```
/// use bruit_core::{NodeId, Placement};
///
/// let zones = ["a", "b", "c"].into_iter().cycle();
/// let placement = Placement::new((1..=10).zip(zones).map(|(n, zone)| (NodeId(n.into()), zone, n)));
/// assert_eq!(placement.owners("apple", 3), [9, 5, 10].map(NodeId)); // one in each zone
/// ```
#[doc(alias("consistent hashing", "rendezvous hashing", "hash ring"))]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    candidates: Vec<Candidate>,
    zones: usize,
    /// Whether the members have different weights. If not, ranking them needs only their hashes.
    is_weighted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Candidate {
    id: NodeId,
    zone: usize,
    weight: u16,
}

impl Placement {
    /// Creates a placement over members, each given as its id, its zone and its weight.
    ///
    /// A member's share of the keys is proportional to its weight, and weight 0 excludes it. The empty zone
    /// counts as one zone. The order of the members does not matter.
    #[must_use]
    pub fn new<Z: Ord>(members: impl IntoIterator<Item = (NodeId, Z, u16)>) -> Self {
        let mut zones = SortedMap::new();
        let mut candidates = Vec::new();
        for (id, zone, weight) in members.into_iter().filter(|(_, _, weight)| *weight > 0) {
            let next = zones.len();
            candidates.push(Candidate { id, zone: *zones.entry(zone).or_insert(next), weight });
        }

        let is_weighted = candidates.windows(2).any(|pair| pair[0].weight != pair[1].weight);
        Self { candidates, zones: zones.len(), is_weighted }
    }

    /// Returns the first `n` owners of a key, or all members if there are fewer.
    ///
    /// The list contains the best member of each zone, then the second best of each, and so on. The result
    /// for `n` is therefore a prefix of the result for `n + 1`.
    #[must_use]
    pub fn owners(&self, key: impl AsRef<[u8]>, n: usize) -> Vec<NodeId> {
        self.owners_of_hash(hash64(key.as_ref()), n)
    }

    fn owners_of_hash(&self, key: u64, n: usize) -> Vec<NodeId> {
        type ScoredCandidate = (u64, u64, Candidate);
        let scored = self.candidates.iter().map(|candidate| -> ScoredCandidate {
            let score = mix(key ^ mix(candidate.id.0));
            (if self.is_weighted { distance(score) } else { 0 }, score, *candidate)
        });

        // Rank the members by `distance / weight`, lowest first. Cross-multiply to avoid rounding errors.
        let order = |a: &ScoredCandidate, b: &ScoredCandidate| {
            (a.0 * u64::from(b.2.weight)).cmp(&(b.0 * u64::from(a.2.weight))).then(b.1.cmp(&a.1))
        };
        if n == 1 {
            return scored.min_by(order).map(|(_, _, best)| best.id).into_iter().collect();
        }

        let mut ranked: Vec<ScoredCandidate> = scored.collect();
        ranked.sort_unstable_by(order);

        // Spread the owners over the zones: take the best member of every zone, then the second best, and so
        // on.
        let mut chosen_in_zone = alloc::vec![0; self.zones];
        let mut rounds = Vec::with_capacity(ranked.len());
        for (rank, (_, _, Candidate { id, zone, .. })) in ranked.into_iter().enumerate() {
            rounds.push((chosen_in_zone[zone], rank, id));
            chosen_in_zone[zone] += 1_usize;
        }
        rounds.sort_unstable();
        rounds.into_iter().take(n).map(|(_, _, id)| id).collect()
    }
}

/// Returns the shard of a key. Each shard is one range of hashes.
pub(crate) fn shard_of(key: &[u8], count: u16) -> u16 {
    u16::try_from((u128::from(hash64(key)) * u128::from(count)) >> 64).expect("the shard is below `count`")
}

/// The finalizer of `SplitMix64`.
pub(crate) const fn mix(mut x: u64) -> u64 {
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

/// Returns `-log2(score / 2^64)` with 32 fractional bits, rounded up. A higher score never gives a greater
/// result.
#[expect(clippy::cast_possible_truncation, reason = "the shifts leave at most 64 bits")]
fn distance(score: u64) -> u64 {
    let zeros = (score | 1).leading_zeros();
    let mut mantissa = (score | 1) << zeros;
    let mut fraction = 0;
    for _ in 0..32 {
        let square = u128::from(mantissa) * u128::from(mantissa);
        let bit = (square >> 127) as u64;
        mantissa = (square >> (63 + bit)) as u64;
        fraction = fraction << 1 | bit;
    }
    (u64::from(zeros + 1) << 32) - fraction
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placement(members: u16) -> Placement {
        Placement::new((1..=members).map(|n| (NodeId(n.into()), (n - 1) % 3, n)))
    }

    #[test]
    fn placement_matches_golden_values() {
        assert_eq!(placement(10).owners("apple", 4), [9, 5, 10, 2].map(NodeId));
        assert_eq!(placement(10).owners("beech", 4), [3, 5, 1, 6].map(NodeId));
        assert_eq!([shard_of(b"apple", 4_096), shard_of(b"beech", 4_096)], [154, 2_532]);
    }

    #[test]
    fn keys_are_distributed_in_proportion_to_member_weights() {
        let before = placement(4);
        let after = placement(5);
        let mut shares = [0_u32; 5];
        for key in (0..15_000_u32).map(u32::to_le_bytes) {
            let former = before.owners(key, 1)[0];
            let owner = after.owners(key, 1)[0];
            assert!(owner == former || owner == NodeId(5));
            shares[usize::try_from(owner.0 - 1).expect("five members")] += 1;
        }
        assert!((1..).zip(shares).all(|(weight, share)| share.abs_diff(weight * 1_000) < 150), "{shares:?}");
    }

    #[test]
    fn requesting_fewer_owners_returns_a_prefix_of_the_longer_list() {
        let all = placement(7).owners("key", usize::MAX);
        assert!(all.len() == 7 && (0..7).all(|n| placement(7).owners("key", n) == all[..n]));
        assert_eq!(Placement::new([(NodeId(1), "", 0)]).owners("key", 1), []);
    }
}
