//! The assignment: a pure function from the weights and the present owners to the target owners.

use alloc::vec;
use alloc::vec::Vec;

/// Returns the target owner of each shard, as an index into `weights`. If all weights are 0, there is none.
///
/// Every participant gets its exact share, rounded up or down, and as few shards as possible move. Carrying out any
/// part of the moves does not change the result, so members that see different progress agree (rule H7).
pub(super) fn targets(weights: &[u16], owners: &[Option<usize>]) -> Vec<Option<usize>> {
    let mut targets = vec![None; owners.len()];
    let mut room = quotas(weights, owners);
    for (target, owner) in targets.iter_mut().zip(owners) {
        if let Some(owner) = owner.filter(|owner| room[*owner] > 0) {
            room[owner] -= 1;
            *target = Some(owner);
        }
    }
    let takers = room.iter().enumerate().flat_map(|(member, room)| core::iter::repeat_n(member, *room));
    targets
        .iter_mut()
        .filter(|target| target.is_none())
        .zip(takers)
        .for_each(|(target, to)| *target = Some(to));
    targets
}

/// The number of shards for each participant. Shares are rounded up first for those that already own more.
fn quotas(weights: &[u16], owners: &[Option<usize>]) -> Vec<usize> {
    let total = weights.iter().copied().map(usize::from).sum::<usize>().max(1);
    let exact = |member: usize| owners.len() * usize::from(weights[member]);
    let mut quotas: Vec<usize> = (0..weights.len()).map(|member| exact(member) / total).collect();
    let mut owned = vec![0; weights.len()];
    owners.iter().flatten().for_each(|owner| owned[*owner] += 1);
    let inexact = (0..weights.len()).filter(|member| exact(*member) % total != 0);
    let (above, others): (Vec<usize>, Vec<usize>) =
        inexact.partition(|member| owned[*member] > quotas[*member]);
    let remaining = owners.len() - quotas.iter().sum::<usize>();
    above.into_iter().chain(others).take(remaining).for_each(|member| quotas[member] += 1);
    quotas
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        // Rule H7.
        #[test]
        fn shares_are_exact_and_any_part_of_the_moves_keeps_the_targets(
            weights in prop::collection::vec(0..4_u16, 1..8),
            shards in prop::collection::vec((0..9_usize, any::<bool>()), 1..60),
        ) {
            let owners: Vec<_> = shards.iter().map(|(owner, _)| Some(*owner).filter(|it| *it < weights.len())).collect();
            let wanted = targets(&weights, &owners);
            let total = weights.iter().copied().map(usize::from).sum::<usize>();
            prop_assert_eq!(wanted.iter().flatten().count(), if total == 0 { 0 } else { owners.len() });
            for (member, weight) in weights.iter().enumerate() {
                let count = |list: &[Option<usize>]| list.iter().filter(|it| **it == Some(member)).count();
                let (share, exact) = (count(&wanted), owners.len() * usize::from(*weight));
                prop_assert!((exact / total.max(1)..=exact.div_ceil(total.max(1))).contains(&share));
                let kept = owners.iter().zip(&wanted).filter(|(a, b)| a == b && **a == Some(member)).count();
                prop_assert_eq!(kept, share.min(count(&owners)), "no more shards move than must");
            }
            let moved = |(at, (_, has_moved)): (usize, &(usize, bool))| if *has_moved { wanted[at] } else { owners[at] };
            let later: Vec<_> = shards.iter().enumerate().map(moved).collect();
            prop_assert_eq!(targets(&weights, &later), wanted);
        }
    }
}
