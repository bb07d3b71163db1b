//! Leaving out processes and operations. Processes are numbered in the order in which they start, and cuts in the order in which
//! they are made, so what is left gets new numbers.

use std::collections::BTreeMap;

use crate::base::Index;
use crate::faults::Act;
use crate::kernel::Op;
use crate::network::CutId;

/// The new number of each process that is left.
#[derive(Clone, Debug, Default)]
pub(crate) struct Map(BTreeMap<Index, Index>);

impl Map {
    pub(crate) fn get(&self, node: Index) -> Option<Index> {
        self.0.get(&node).copied()
    }
}

/// Keeps some of the members that start, and some of the operations, which are in the order of their times. Returns the number
/// of members, the numbers of all processes, and the operations.
pub(super) fn keep(
    members: u32,
    acts: &[Act],
    keeps_member: impl Fn(Index) -> bool,
    keeps_act: impl Fn(usize) -> bool,
) -> (u32, Map, Vec<Act>) {
    let mut map = Map::default();
    let mut next = 0;
    let mut add = |old: u32| {
        map.0.insert(Index(old), Index(next));
        next += 1;
    };
    (0..members).filter(|member| keeps_member(Index(*member))).for_each(&mut add);
    let left = u32::try_from((0..members).filter(|member| keeps_member(Index(*member))).count());
    let mut born = members;
    for (place, act) in acts.iter().enumerate() {
        let births = born..born + act.op.births();
        born = births.end;
        if keeps_act(place) {
            births.for_each(&mut add);
        }
    }
    let kept = acts.iter().enumerate().filter(|(place, _)| keeps_act(*place)).map(|(_, act)| act);
    let cuts = cuts(acts, &keeps_act);
    let acts = kept.filter_map(|act| Some(Act { at: act.at, op: renumber(&act.op, &map, &cuts)? }));
    (left.expect("no more than before"), map.clone(), acts.collect())
}

/// The new number of each cut that is left.
fn cuts(acts: &[Act], keeps_act: &impl Fn(usize) -> bool) -> BTreeMap<CutId, CutId> {
    let is_cut = |act: &Act| matches!(act.op, Op::Cut { .. });
    let made = acts.iter().enumerate().filter(|(_, act)| is_cut(act)).map(|(place, _)| keeps_act(place));
    let mut next = 0;
    (1..)
        .zip(made)
        .filter(|(_, is_kept)| *is_kept)
        .map(|(old, _)| {
            next += 1;
            (CutId(old), CutId(next))
        })
        .collect()
}

/// The operation with the new numbers. `None` if it concerned only processes that are left out.
fn renumber(op: &Op, map: &Map, cuts: &BTreeMap<CutId, CutId>) -> Option<Op> {
    let mut op = op.clone();
    let has_members = op.retain_members(&mut |node| map.get(*node).map(|new| *node = new).is_some());
    (has_members && renumber_heals(&mut op, cuts)).then_some(op)
}

/// Updates the partition that a `heal` names. Returns false if the operation has nothing left to do.
#[expect(clippy::wildcard_enum_match_arm, reason = "no other operation can contain a `heal`")]
fn renumber_heals(op: &mut Op, cuts: &BTreeMap<CutId, CutId>) -> bool {
    match op {
        Op::Heal { cut } => cuts.get(cut).map(|new| *cut = *new).is_some(),
        Op::Every { ops, .. } => {
            ops.retain_mut(|op| renumber_heals(op, cuts));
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
    fn processes_that_start_later_get_new_numbers_as_well() {
        let spawn = Op::Spawn { count: 1, through: None, seeds: 1 };
        let crash = |node| Op::Crash { node: Index(node) };
        // n1 to n3 start, and then n4 and n5.
        let all = acts([spawn.clone(), spawn.clone(), crash(1), crash(3), crash(4)]);
        let (members, _, left) = keep(3, &all, |member| member != Index(1), |act| act != 0);
        assert_eq!((members, left), (2, acts([spawn, crash(2)])));
    }

    #[test]
    fn a_heal_goes_with_its_cut_and_follows_its_number() {
        let cut = |node| Op::Cut {
            cut: Partition::Isolate { nodes: vec![Index(node)] },
            in_flight: Default::default(),
            flap: None,
            lasts: None,
            gray: None,
        };
        let heal = |id| Op::Heal { cut: CutId(id) };
        let all = acts([cut(0), cut(1), heal(1), heal(2)]);
        let (_, _, left) = keep(3, &all, |_| true, |act| act != 0);
        assert_eq!(left, acts([cut(1), heal(1)]));
    }
}
