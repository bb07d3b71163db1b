//! Removes processes and operations from a run. Processes and partitions are numbered in creation order, so
//! the remaining ones must be renumbered.

use bruit_core::sorted::SortedMap;

use crate::base::Index;
use crate::faults::Act;
use crate::kernel::Op;
use crate::network::PartitionId;

/// Maps the old index of each remaining process to its new index.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct IndexMapping(SortedMap<Index, Index>);

impl IndexMapping {
    pub(crate) fn get(&self, node: Index) -> Option<Index> {
        self.0.get(&node).copied()
    }
}

/// Keeps the selected initial members and operations. `acts` must be sorted by time. Returns the new member
/// count, the index map and the renumbered operations.
pub(super) fn retain(
    members: u32,
    acts: &[Act],
    keeps_member: impl Fn(Index) -> bool,
    keeps_act: impl Fn(usize) -> bool,
) -> (u32, IndexMapping, Vec<Act>) {
    let mut map = IndexMapping::default();
    let mut next = 0;
    let mut add = |old: u32| {
        map.0.insert(Index(old), Index(next));
        next += 1;
    };

    for member in (0..members).filter(|member| keeps_member(Index(*member))) {
        add(member);
    }
    let remaining = u32::try_from((0..members).filter(|member| keeps_member(Index(*member))).count());

    // Processes that an operation spawns are kept together with that operation.
    let mut spawned = members;
    for (position, act) in acts.iter().enumerate() {
        let new_processes = spawned..spawned + act.op.births();
        spawned = new_processes.end;
        if keeps_act(position) {
            for process in new_processes {
                add(process);
            }
        }
    }

    let kept = acts.iter().enumerate().filter(|(position, _)| keeps_act(*position)).map(|(_, act)| act);
    let partition_ids = partition_ids(acts, &keeps_act);
    let acts = kept.filter_map(|act| Some(Act { at: act.at, op: renumber(&act.op, &map, &partition_ids)? }));
    (remaining.expect("the member count cannot grow"), map.clone(), acts.collect())
}

/// Maps the old id of each remaining partition to its new id.
fn partition_ids(acts: &[Act], keeps_act: &impl Fn(usize) -> bool) -> SortedMap<PartitionId, PartitionId> {
    let is_cut = |act: &Act| matches!(act.op, Op::Partition { .. });
    let kept =
        acts.iter().enumerate().filter(|(_, act)| is_cut(act)).map(|(position, _)| keeps_act(position));
    let mut next = 0;
    (1..)
        .zip(kept)
        .filter(|(_, is_kept)| *is_kept)
        .map(|(old, _)| {
            next += 1;
            (PartitionId(old), PartitionId(next))
        })
        .collect()
}

/// Renumbers an operation. Returns `None` if it affects only removed processes.
fn renumber(op: &Op, map: &IndexMapping, partition_ids: &SortedMap<PartitionId, PartitionId>) -> Option<Op> {
    let mut op = op.clone();
    let has_members = op.retain_members(&mut |node| map.get(*node).map(|new| *node = new).is_some());
    (has_members && renumber_heals(&mut op, partition_ids)).then_some(op)
}

/// Updates the partition that a `heal` names. Returns false if the operation has nothing left to do.
#[expect(clippy::wildcard_enum_match_arm, reason = "no other operation can contain a `heal`")]
fn renumber_heals(op: &mut Op, partition_ids: &SortedMap<PartitionId, PartitionId>) -> bool {
    match op {
        Op::Heal { cut } => partition_ids.get(cut).map(|new| *cut = *new).is_some(),
        Op::Every { ops, .. } => {
            ops.retain_mut(|op| renumber_heals(op, partition_ids));
            !ops.is_empty()
        }
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::network::Partition;

    fn acts(ops: impl IntoIterator<Item = Op>) -> Vec<Act> {
        ops.into_iter().map(|op| Act { at: Duration::from_secs(1), op }).collect()
    }

    #[test]
    fn spawned_processes_are_renumbered() {
        let spawn = Op::Spawn { count: 1, through: None, seeds: 1 };
        let crash = |node| Op::Crash { node: Index(node) };
        // The run starts with n1 to n3. The two spawn operations add n4 and n5.
        let all = acts([spawn.clone(), spawn.clone(), crash(1), crash(3), crash(4)]);
        let (members, _, remaining) = retain(3, &all, |member| member != Index(1), |act| act != 0);
        assert_eq!((members, remaining), (2, acts([spawn, crash(2)])));
    }

    #[test]
    fn heal_operations_are_updated_when_a_partition_is_removed() {
        let cut = |node| Op::Partition {
            cut: Partition::Isolate { nodes: vec![Index(node)] },
            in_flight: Default::default(),
            flap: None,
            lasts: None,
            gray: None,
        };
        let heal = |id| Op::Heal { cut: PartitionId(id) };
        let all = acts([cut(0), cut(1), heal(1), heal(2)]);

        let (_, _, remaining) = retain(3, &all, |_| true, |act| act != 0);
        assert_eq!(remaining, acts([cut(1), heal(1)]));
    }
}
