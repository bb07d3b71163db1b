//! Recognises the events after which the registers may lose acknowledged writes without an error.

use std::collections::{BTreeMap, BTreeSet};

use bruit_core::registers::{RegisterError, RegisterResponse, RequestId};
use bruit_core::{Answer, Command, Node, NodeId, Notice, Slot};

use crate::base::Index;
use crate::checks::nodes::Nodes;
use crate::kernel::{Happening, Memory};

/// The effect of an event on the guarantee of linearizability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exemption {
    /// The registers may return to an earlier state once, and are linearizable from there.
    NewHistory,
    /// Two versions of the registers may serve side by side, so no later result can be checked.
    RestOfRun,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    Wiped,
    Restored,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct DataLoss {
    /// The members that have lost data, and have not been admitted again.
    damaged: BTreeMap<NodeId, Damage>,
    /// The members with a stored table, each with the origin of the table's generation.
    holders: BTreeMap<NodeId, u64>,
    /// Every replica set that a member has stored, and the latest of them.
    replica_sets: BTreeSet<Vec<NodeId>>,
    latest_set: Vec<NodeId>,
    /// The origin, first ballot round and first replica set of each table that was created. The round alone is
    /// not unique, because the voters of two forced rosters need not overlap.
    creations: BTreeSet<(u64, u64, Vec<NodeId>)>,
    /// The processes that have completed a write of their log, and have not handled it yet.
    stored: BTreeSet<Index>,
    is_submitting_recovery: bool,
    /// The recoveries that are running or have an unknown outcome. They may take effect at any time.
    open_recoveries: Vec<(u64, RequestId)>,
}

impl DataLoss {
    pub(crate) fn observe(&mut self, event: &Happening<'_>, nodes: &dyn Nodes) -> Option<Exemption> {
        match *event {
            // A process that resumes from a snapshot reuses its request numbers, and has forgotten its
            // promises.
            Happening::Restarted { memory: Memory::Snapshot, .. } => return Some(Exemption::RestOfRun),
            Happening::Cloned { node, .. } if nodes.has_begun(node) => return Some(Exemption::RestOfRun),
            Happening::Restarted { node, memory } => return self.on_restart(nodes.node(node)?, memory),
            Happening::Durable { node, slot: Slot::RegistersLog, .. } => _ = self.stored.insert(node),
            Happening::Handled { node } if self.stored.remove(&node) => {
                return self.on_stored(nodes.node(node)?);
            }
            Happening::Command { command, .. } => {
                self.is_submitting_recovery = matches!(command, Command::RecoverRegisters(_));
            }
            Happening::Answered { node, answer: Ok(Answer::Requested(id)) }
                if self.is_submitting_recovery =>
            {
                self.open_recoveries.push((nodes.node(node)?.boot(), *id));
                return Some(Exemption::NewHistory);
            }
            Happening::Notice { notice: Notice::RegistersReplaced { .. }, .. } => {
                return (!self.open_recoveries.is_empty()).then_some(Exemption::NewHistory);
            }
            Happening::Notice { node, notice: Notice::Register { id, result } }
                if *result != Err(RegisterError::Unknown) =>
            {
                let request = (nodes.node(node)?.boot(), *id);
                self.open_recoveries.retain(|recovery| *recovery != request);
                return (*result == Ok(RegisterResponse::Recovered)).then_some(Exemption::NewHistory);
            }
            _ => {}
        }
        None
    }

    fn on_restart(&mut self, node: &Node, memory: Memory) -> Option<Exemption> {
        let damage = match memory {
            Memory::Disk => return None,
            Memory::StaleDisk | Memory::SavedDisk => Damage::Restored,
            _ => Damage::Wiped,
        };
        self.damaged.insert(node.id(), damage);

        let restored_set = node.registers().replica_set();
        let is_former_set_back =
            restored_set != self.latest_set && restored_set.iter().all(|id| self.damaged.contains_key(id));
        if restored_set.is_empty() {
            self.holders.remove(&node.id());
        } else if node.extended_config().registers.trust_disk || is_former_set_back {
            return Some(Exemption::RestOfRun);
        }

        let mut own_sets = self.replica_sets.iter().filter(|set| set.contains(&node.id()));
        own_sets.any(|set| self.may_hide_loss(set)).then_some(Exemption::NewHistory)
    }

    /// Returns whether every copy of a write may be gone, without a member that can notice it. A surviving
    /// member does notice a wiped majority (rule I2).
    fn may_hide_loss(&self, set: &[NodeId]) -> bool {
        let damages = || set.iter().filter_map(|id| self.damaged.get(id));
        let damaged = damages().count();
        let wiped = damages().filter(|damage| **damage == Damage::Wiped).count();
        damaged == set.len() || damaged > set.len() / 2 && wiped <= set.len() / 2
    }

    fn on_stored(&mut self, node: &Node) -> Option<Exemption> {
        let own = node.registers().replicas().into_iter().find(|replica| replica.id == node.id())?;
        let version = own.version.filter(|_| !own.is_foreign)?;
        let origin = node.quorum().life().origin();

        let creation = (origin, version.epoch, node.registers().replica_set());
        let is_new_table = version.number == 1 && !self.creations.contains(&creation);
        let exemption = if is_new_table { self.on_creation(node, origin, version.epoch) } else { None };

        self.holders.insert(node.id(), origin);
        self.latest_set = node.registers().replica_set();
        self.replica_sets.insert(self.latest_set.clone());
        if own.is_admitted {
            self.damaged.remove(&node.id());
        }
        exemption
    }

    /// Excuses a second table in one generation if no voter has the first, which looks like a new cluster.
    fn on_creation(&mut self, node: &Node, origin: u64, round: u64) -> Option<Exemption> {
        let is_first = self.creations.iter().all(|(other, ..)| *other != origin);
        self.creations.insert((origin, round, node.registers().replica_set()));

        let mut holders = self.holders.iter().filter(|(_, other)| **other == origin).map(|(id, _)| *id);
        if is_first || holders.clone().any(|id| node.quorum().votes(id)) {
            return None;
        }
        Some(if holders.next().is_some() { Exemption::RestOfRun } else { Exemption::NewHistory })
    }
}

#[cfg(test)]
mod tests {
    use super::Damage::{Restored, Wiped};
    use super::*;

    #[test]
    fn only_damage_that_no_replica_can_notice_is_exempt() {
        let set = [1, 2, 3].map(NodeId);
        let is_exempt = |damages: &[Damage]| {
            let damaged = set.into_iter().zip(damages.iter().copied()).collect();
            DataLoss { damaged, ..DataLoss::default() }.may_hide_loss(&set)
        };

        assert!(!is_exempt(&[Restored]));
        assert!(!is_exempt(&[Wiped, Wiped]));
        assert!(is_exempt(&[Wiped, Restored]));
        assert!(is_exempt(&[Wiped, Wiped, Wiped]));
    }
}
