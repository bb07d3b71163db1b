//! Leaving out processes and operations. Processes are numbered in the order in which they start, and cuts in the order in which
//! they are made, so what is left gets new numbers.

use std::collections::BTreeMap;

use crate::base::Index;
use crate::faults::Act;
use crate::kernel::{Assertion, Op};
use crate::network::{CutId, Lost, Partition};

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
    let one = |node: &mut Index| map.get(*node).map(|new| *node = new).is_some();
    let some = |nodes: &mut Vec<Index>| {
        *nodes = nodes.iter().filter_map(|node| map.get(*node)).collect();
        !nodes.is_empty()
    };
    let stays = match &mut op {
        Op::Crash { node }
        | Op::Restart { node, .. }
        | Op::Pause { node }
        | Op::Resume { node, .. }
        | Op::Move { node }
        | Op::Clone { node, .. }
        | Op::Save { node }
        | Op::Copy { node }
        | Op::WallClock { node, .. }
        | Op::Disk { node, .. }
        | Op::DiskDelay { node, .. }
        | Op::LinkRate { node, .. }
        | Op::EventCost { node, .. }
        | Op::Inbox { node, .. }
        | Op::ClockRate { node, .. }
        | Op::LateTicks { node, .. }
        | Op::Join { node }
        | Op::SetMeta { node, .. }
        | Op::Answers { node, .. }
        | Op::Leave { node, .. }
        | Op::Broadcast { node, .. }
        | Op::Write { node, .. }
        | Op::Kv { node, .. }
        | Op::Query { node, .. }
        | Op::Roster { node, .. }
        | Op::Command { node, .. }
        | Op::Slip { node }
        | Op::Rotate { node, .. }
        | Op::Translate { node, .. }
        | Op::Request { node, .. }
        | Op::Thief { node, .. }
        | Op::ToggleLock { node, .. }
        | Op::ShardWeight { node, .. }
        | Op::Expect { that: Assertion::Holds { node, .. } | Assertion::Leads(node), .. }
        | Op::Replace { former: node }
        | Op::Spawn { through: Some(node), .. }
        | Op::CrashLoop { node: Some(node), .. }
        | Op::KeyFile { node: Some(node), .. } => one(node),
        Op::AddPeer { node, peer: other }
        | Op::RemovePeer { node, peer: other }
        | Op::Admit { node, peer: other, .. }
        | Op::TakeOver { node, former: other }
        | Op::BreakLink { from: node, to: other, .. }
        | Op::Voters { node, first: other, .. } => one(node) && one(other),
        Op::Former { nodes }
        | Op::SetFor { nodes, .. }
        | Op::Face { nodes, .. }
        | Op::Service { nodes }
        | Op::Learn { nodes } => some(nodes),
        Op::QueryTo { node, to, .. } => one(node) && some(to),
        Op::Cut { cut, .. } => return renumber_cut(cut, map).then_some(op),
        Op::Heal { cut } => cuts.get(cut).map(|new| *cut = *new).is_some(),
        Op::Network { network } => {
            network.links.retain_mut(|pair| one(&mut pair.from) && one(&mut pair.to));
            true
        }
        Op::Lose { datagrams } => {
            datagrams.retain_mut(|Lost { from, to, .. }| one(from) && one(to));
            true
        }
        Op::Every { ops, .. } => {
            *ops = ops.iter().filter_map(|op| renumber(op, map, cuts)).collect();
            !ops.is_empty()
        }
        Op::Spawn { through: None, .. }
        | Op::PauseLeader { .. }
        | Op::Set { .. }
        | Op::TinyLimits
        | Op::NewCluster
        | Op::HandOver { .. }
        | Op::AwaitLeader { .. }
        | Op::CrashLoop { node: None, .. }
        | Op::Downgrades
        | Op::OpenShards { .. }
        | Op::NameVoters { .. }
        | Op::Expect { .. }
        | Op::KeyFile { node: None, .. }
        | Op::HealAll
        | Op::Leader { .. }
        | Op::Replay { .. } => true,
    };
    stays.then_some(op)
}

/// A cut without some processes. False if it cuts nothing any more.
fn renumber_cut(cut: &mut Partition, map: &Map) -> bool {
    let some = |nodes: &mut Vec<Index>| {
        *nodes = nodes.iter().filter_map(|node| map.get(*node)).collect();
        !nodes.is_empty()
    };
    match cut {
        Partition::Split { groups } => {
            groups.retain_mut(some);
            !groups.is_empty()
        }
        Partition::Isolate { nodes } | Partition::Egress { nodes } | Partition::Ingress { nodes } => {
            some(nodes)
        }
        Partition::OneWay { from: left, to: right } | Partition::Bridge { left, right } => {
            some(left) && some(right)
        }
        Partition::Pair { a, b } => match (map.get(*a), map.get(*b)) {
            (Some(new_a), Some(new_b)) => {
                (*a, *b) = (new_a, new_b);
                true
            }
            _ => false,
        },
        Partition::Zone { .. } => true,
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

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
